//! The TCP connections that the roles need: which node must reach which port, which ports are
//! expected to be closed now, and the results of probing them. Start with [`required_port_probes`]
//! and [`evaluate_port_probes`].

pub mod outside;

use std::collections::{BTreeMap, BTreeSet};
use std::net::Ipv4Addr;

use serde::Serialize;

use super::catalogue::{FindingDefinition, node};
use super::{ClusterReport, Finding, Findings, NodeView};
use crate::fact::drbd_status::DrbdConnectionState;
use crate::fact::reachability::{PortReachability, ReachabilityByTarget};
use crate::inventory::layout::chunkserver::Chunkserver;
use crate::inventory::layout::moosefs;
use crate::inventory::model::{Cluster, Node, NodeRole};

/// The state that a port should have at this moment.
#[derive(Debug, Clone, PartialEq, Eq, Serialize)]
#[serde(rename_all = "lowercase", tag = "state", content = "why")]
pub enum ExpectedPortState {
    /// A daemon must accept the connection.
    Open,
    /// Nothing listens now, for the given reason. The machine must still refuse the connection
    /// instead of dropping it.
    Closed(String),
    /// The source is not admitted, so its connection must get no answer or be rejected.
    Filtered,
    /// The expected state is unknown, for the given reason.
    Either(String),
    /// The port is not probed, because an established connection proves that it works.
    InUse,
}

/// One connection from a node to a port that must be tested, with its expected and actual result.
#[derive(Debug, Clone, PartialEq, Eq, Serialize)]
pub struct PortProbe {
    pub from: String,
    /// The target node's name, or the name of the virtual IP, such as `mfsmaster`.
    pub to: String,
    pub address: Ipv4Addr,
    pub port: u16,
    pub service: &'static str,
    pub expected: ExpectedPortState,
    /// The result of the probe. `None` if it was not run.
    #[serde(rename = "found")]
    pub actual: Option<PortReachability>,
}

impl PortProbe {
    /// Returns whether the result matches the expectation, or `None` if that cannot be decided.
    pub fn is_as_expected(&self) -> Option<bool> {
        match (&self.expected, self.actual) {
            (ExpectedPortState::InUse, _) => Some(true),
            (_, None | Some(PortReachability::Unknown)) | (ExpectedPortState::Either(_), _) => None,
            (ExpectedPortState::Open, Some(actual)) => Some(actual == PortReachability::Open),
            // A port without a listener refuses a connection, and so do some firewalls.
            (ExpectedPortState::Filtered, Some(PortReachability::Refused)) => None,
            (ExpectedPortState::Filtered, Some(actual)) => Some(actual != PortReachability::Open),
            // Something else listens there, which is not a matter for this rule.
            (ExpectedPortState::Closed(_), Some(PortReachability::Open)) => None,
            (ExpectedPortState::Closed(_), Some(actual)) => {
                Some(actual == PortReachability::Refused)
            }
        }
    }
}

/// Returns a probe without a result for every connection that the reachable nodes need, in the
/// order of the nodes.
pub fn required_port_probes(cluster: &Cluster, report: &ClusterReport) -> Vec<PortProbe> {
    let mut probes = Vec::new();
    for node in &cluster.nodes {
        let Some(view) = report.node(&node.name).filter(|v| v.reachable) else { continue };
        let mut add = |to: &str,
                       address: Ipv4Addr,
                       port: u16,
                       service: &'static str,
                       expected: ExpectedPortState| {
            probes.push(PortProbe {
                from: node.name.clone(),
                to: to.to_owned(),
                address,
                port,
                service,
                expected,
                actual: None,
            });
        };

        for (role, key, default, service) in MASTER_PORTS {
            if node.has_role(role) {
                let port = moosefs::master_port(cluster, key, default);
                add(&cluster.vip.name, cluster.vip.address, port, service, expected_at_vip(report));
                // If the standby refuses the connection, the port is not filtered and will work
                // after a failover.
                for standby in known_standbys(cluster, report).filter(|s| s.name != node.name) {
                    add(
                        &standby.name,
                        standby.address,
                        port,
                        service,
                        ExpectedPortState::Closed("no master runs on the standby".to_owned()),
                    );
                }
            }
        }

        if node.has_role(NodeRole::Master) {
            let peer = cluster.peer(node);
            add(
                &peer.name,
                peer.address,
                cluster.drbd.port,
                "replication",
                expected_at_drbd_port(report, view, peer),
            );
            if cluster.moosefs.cgi_public && view.vip_present != Some(true) {
                add(
                    &cluster.vip.name,
                    cluster.vip.address,
                    cluster.moosefs.cgi_port,
                    "web monitor",
                    expected_at_vip(report),
                );
            }
        }

        if node.has_role(NodeRole::Client) || node.has_role(NodeRole::Chunkserver) {
            for server in cluster.chunkservers().filter(|server| server.node.name != node.name) {
                let endpoint = server.endpoint(cluster);
                let expected = expected_at_chunkserver(report, server);
                add(&server.node.name, *endpoint.ip(), endpoint.port(), "chunks", expected);
            }
        }
    }
    probes
}

/// The master's ports: the role that connects, the name of the setting, its default (man
/// mfsmaster.cfg), and a label.
const MASTER_PORTS: [(NodeRole, &str, u16, &str); 3] = [
    (NodeRole::Metalogger, "MATOML_LISTEN_PORT", 9419, "metaloggers"),
    (NodeRole::Chunkserver, "MATOCS_LISTEN_PORT", 9420, "chunkservers"),
    (NodeRole::Client, "MATOCL_LISTEN_PORT", moosefs::CLIENT_PORT, "clients"),
];

/// Returns the expected state of the master's ports at the virtual IP: open if its holder runs
/// mfsmaster, otherwise unknown.
fn expected_at_vip(report: &ClusterReport) -> ExpectedPortState {
    let holder = report.with_role(NodeRole::Master).find(|n| n.vip_present == Some(true));
    match holder {
        Some(holder) if holder.master_running == Some(true) => ExpectedPortState::Open,
        Some(holder) => {
            ExpectedPortState::Either(format!("no MooseFS master runs on {}", holder.name))
        }
        None => {
            ExpectedPortState::Either("it is not known which node holds the virtual IP".to_owned())
        }
    }
}

/// Returns the masters that are known to hold no virtual IP and to run no mfsmaster.
fn known_standbys<'a>(
    cluster: &'a Cluster,
    report: &'a ClusterReport,
) -> impl Iterator<Item = &'a Node> {
    let is_passive = |v: &NodeView| v.vip_present == Some(false) && v.master_running == Some(false);
    cluster
        .nodes_with_role(NodeRole::Master)
        .filter(move |n| report.node(&n.name).is_some_and(is_passive))
}

/// Returns the expected state of the peer's DRBD port, as seen from the master `view`.
fn expected_at_drbd_port(
    report: &ClusterReport,
    view: &NodeView,
    peer: &Node,
) -> ExpectedPortState {
    if view.drbd.as_ref().is_some_and(|d| d.connection.is_connected()) {
        return ExpectedPortState::InUse;
    }
    match report.node(&peer.name).filter(|p| p.reachable) {
        None => ExpectedPortState::Either(format!("{} cannot be reached", peer.name)),
        // DRBD 8.4 listens only while it waits for its peer (drbd_receiver.c, conn_connect).
        Some(peer) => match &peer.drbd {
            Some(drbd) if drbd.connection == DrbdConnectionState::WFConnection => {
                ExpectedPortState::Open
            }
            Some(drbd) => {
                ExpectedPortState::Closed(format!("DRBD on {} is {}", peer.name, drbd.connection))
            }
            None => ExpectedPortState::Closed(format!("DRBD is not up on {}", peer.name)),
        },
    }
}

/// Returns the expected state of a chunkserver's port, depending on whether its daemon runs.
fn expected_at_chunkserver(report: &ClusterReport, server: Chunkserver) -> ExpectedPortState {
    let name = &server.node.name;
    let mut views = report.node(name).into_iter().flat_map(|node| report.chunkservers_of(node));
    let view = views.find(|view| view.definition.files() == server.files());

    match view.and_then(|view| view.is_running()) {
        Some(true) => ExpectedPortState::Open,
        Some(false) => {
            ExpectedPortState::Closed(format!("the {} on {name} does not run", server.noun()))
        }
        None => ExpectedPortState::Either(format!("{name} cannot be reached")),
    }
}

/// Returns the distinct addresses and ports that each node must probe. Connections that are in use
/// are left out.
pub fn probe_targets_by_node(probes: &[PortProbe]) -> BTreeMap<String, Vec<(Ipv4Addr, u16)>> {
    let mut by_node: BTreeMap<String, BTreeSet<(Ipv4Addr, u16)>> = BTreeMap::new();
    for probe in probes.iter().filter(|a| a.expected != ExpectedPortState::InUse) {
        by_node.entry(probe.from.clone()).or_default().insert((probe.address, probe.port));
    }
    by_node.into_iter().map(|(node, targets)| (node, targets.into_iter().collect())).collect()
}

/// Stores the results that the nodes reported in the matching probes.
pub fn record_probe_results(
    probes: &mut [PortProbe],
    results: &BTreeMap<String, ReachabilityByTarget>,
) {
    for probe in probes {
        probe.actual =
            results.get(&probe.from).and_then(|r| r.get(&(probe.address, probe.port)).copied());
    }
}

/// Returns one finding for each port and kind of failure, naming all nodes that cannot reach the
/// port.
pub fn evaluate_port_probes(report: &ClusterReport, probes: &[PortProbe]) -> Vec<Finding> {
    let mut findings = Findings { rule: "ports", items: Vec::new() };
    outside::report_exposed_ports(probes, &mut findings);

    let mut groups: BTreeMap<(&str, Ipv4Addr, u16), Vec<&PortProbe>> = BTreeMap::new();
    for probe in probes {
        groups.entry((&probe.to, probe.address, probe.port)).or_default().push(probe);
    }
    for ((to, address, port), group) in groups {
        let failing_nodes = |reach: PortReachability| -> Vec<&str> {
            let fails_so =
                |a: &&&PortProbe| a.is_as_expected() == Some(false) && a.actual == Some(reach);
            group.iter().filter(fails_so).map(|a| a.from.as_str()).collect()
        };
        let service = group.first().map_or("", |a| a.service);
        let rows: [(&FindingDefinition, PortReachability, &str); 3] = [
            (&node::PORT_CLOSED, PortReachability::Refused, "is refused"),
            (&node::PORT_BLOCKED, PortReachability::Timeout, "gets no answer"),
            (&node::PORT_BLOCKED, PortReachability::Unreachable, "finds no route"),
        ];

        // A finding about the virtual IP is attributed to its holder.
        let holder = report
            .nodes
            .iter()
            .find(|n| address == report.vip && n.vip_present == Some(true))
            .map(|n| n.name.as_str());
        let subject = holder.unwrap_or(to);
        for (definition, reach, how) in rows {
            let from = failing_nodes(reach);
            if from.is_empty() {
                continue;
            }

            let closed = group.iter().any(|a| {
                from.contains(&a.from.as_str())
                    && matches!(a.expected, ExpectedPortState::Closed(_))
            });
            let later = if closed {
                "; nothing listens there now, but the port would be blocked when it is needed"
            } else {
                ""
            };
            let message =
                format!("{} {how} at {address}:{port} ({service}){later}", from.join(", "));
            let expected =
                if closed { "refused now, open when the node is active" } else { "open" };
            let allow = format!(
                "allow {} to connect to {address} port {port}/tcp in the firewalls between them, \
                 also for outgoing packets (on {subject} and the sender: `iptables -S`, `nft list \
                 ruleset`)",
                from.join(", ")
            );
            let fix = match reach {
                PortReachability::Refused => {
                    format!(
                        "on {subject}: `ss -ltnp | grep :{port}`; start the daemon, or make it \
                         listen on {address}"
                    )
                }
                PortReachability::Timeout => {
                    format!("{allow}; an overloaded machine can also cause this timeout")
                }
                _ => allow,
            };
            findings.add_with_fix(definition, subject, message, expected, fix);
        }
    }
    findings.items
}

#[cfg(test)]
mod tests {
    //! Tests which ports are probed, and the findings that the results produce.

    use super::*;
    use crate::health::testing::healthy_report;
    use crate::step::testing;

    fn probes_with_results(
        report: &ClusterReport,
        result_of: impl Fn(&PortProbe) -> PortReachability,
    ) -> Vec<PortProbe> {
        let mut all = required_port_probes(&testing::reference_cluster(), report);
        for probe in &mut all {
            probe.actual = (probe.expected != ExpectedPortState::InUse).then(|| result_of(probe));
        }
        all
    }

    fn expected_result(probe: &PortProbe) -> PortReachability {
        match probe.expected {
            ExpectedPortState::Open | ExpectedPortState::InUse | ExpectedPortState::Either(_) => {
                PortReachability::Open
            }
            ExpectedPortState::Closed(_) => PortReachability::Refused,
            ExpectedPortState::Filtered => PortReachability::Timeout,
        }
    }

    fn describe_findings(report: &ClusterReport, probes: &[PortProbe]) -> Vec<String> {
        evaluate_port_probes(report, probes)
            .iter()
            .map(|f| format!("{} {}: {}", f.id.unwrap(), f.subject, f.message))
            .collect()
    }

    #[test]
    fn reference_cluster_requires_these_connections() {
        let report = healthy_report();
        let all = probes_with_results(&report, expected_result);
        assert_eq!(describe_findings(&report, &all), Vec::<String>::new());
        assert!(all.iter().all(|a| a.is_as_expected() == Some(true)));

        let has = |from: &str, to: &str, port: u16| {
            all.iter().find(|a| a.from == from && a.to == to && a.port == port).map(|a| &a.expected)
        };
        assert_eq!(has("node3", "mfsmaster", 9420), Some(&ExpectedPortState::Open));
        assert!(matches!(has("node6", "node2", 9421), Some(ExpectedPortState::Closed(_))));
        assert_eq!(has("node6", "node5", 9422), Some(&ExpectedPortState::Open));
        assert_eq!(has("node3", "node4", 9422), Some(&ExpectedPortState::Open));
        assert_eq!(has("node3", "node3", 9422), None);
        assert_eq!(has("node1", "node2", 7788), Some(&ExpectedPortState::InUse));
        assert_eq!(has("node2", "mfsmaster", 9425), Some(&ExpectedPortState::Open));
        assert_eq!(has("node2", "mfsmaster", 9419), Some(&ExpectedPortState::Open));
        assert_eq!(has("node3", "mfsmaster", 9421), None);

        let targets = probe_targets_by_node(&all);
        assert!(
            !targets["node1"].contains(&([172, 16, 0, 42].into(), 7788)),
            "a connection in use is not touched"
        );
        assert_eq!(targets["node6"].len(), 5);
    }

    #[test]
    fn ports_come_from_the_inventory() {
        let mut cluster = testing::reference_cluster();
        cluster.moosefs.master.insert("MATOCS_LISTEN_PORT".into(), "9520".into());
        cluster.nodes[3].chunkserver.insert("CSSERV_LISTEN_PORT".into(), "9522".into());
        let all = required_port_probes(&cluster, &healthy_report());
        assert!(all.iter().any(|a| a.port == 9520) && !all.iter().any(|a| a.port == 9420));
        assert!(all.iter().any(|a| a.to == "node4" && a.port == 9522));
    }

    #[test]
    fn refused_and_blocked_ports_get_separate_findings() {
        let report = healthy_report();
        let all = probes_with_results(&report, |a| match (a.to.as_str(), a.port) {
            ("node4", 9422) if a.from != "node3" => PortReachability::Timeout,
            ("mfsmaster", 9421) => PortReachability::Refused,
            ("node2", 9420) => PortReachability::Unreachable,
            _ => expected_result(a),
        });
        let problems = describe_findings(&report, &all);
        assert_eq!(problems.len(), 3, "{problems:#?}");
        assert!(
            problems[0].starts_with(
                "port-closed node1: node6, node7, node8 is refused at 172.16.0.47:9421"
            ),
            "{problems:#?}"
        );
        assert!(
            problems[1].starts_with("port-blocked node2: node3, node4, node5 finds no route")
                && problems[1].contains("when it is needed")
        );
        assert!(
            problems[2].starts_with(
                "port-blocked node4: node5, node6, node7, node8 gets no answer at 172.16.0.44:9422"
            ),
            "{problems:#?}"
        );

        let fixes: Vec<String> =
            evaluate_port_probes(&report, &all).into_iter().map(|f| f.fix).collect();
        assert!(
            fixes[0].contains("`ss -ltnp | grep :9421`")
                && fixes[2].contains("to 172.16.0.44 port 9422/tcp"),
            "{fixes:#?}"
        );

        // Enterprise Linux 7 has no nft.
        let blocked: Vec<Finding> = evaluate_port_probes(&report, &all)
            .into_iter()
            .filter(|f| f.id == Some("port-blocked"))
            .collect();
        assert!(
            blocked
                .iter()
                .all(|f| f.fix.contains("`iptables -S`") && f.fix.contains("outgoing packets")),
            "{blocked:#?}"
        );
    }

    #[test]
    fn stopped_daemons_and_unreachable_nodes_cause_no_port_finding() {
        let mut report = healthy_report();
        report.make_unreachable("node5");
        report.node_mut("node4").chunkserver_running = Some(false);
        report.node_mut("node1").master_running = Some(false);
        let all = probes_with_results(&report, |a| {
            if a.to == "node5" { PortReachability::Timeout } else { PortReachability::Refused }
        });
        let problems = describe_findings(&report, &all);
        assert!(
            problems.iter().all(|t| t.contains("9422") && t.contains("node3")),
            "only node3's chunkserver runs and refuses: {problems:#?}"
        );
        assert_eq!(problems.len(), 1);
        assert!(all.iter().all(|a| a.from != "node5"));
    }

    #[test]
    fn replication_is_tried_only_while_it_is_not_connected() {
        let mut report = healthy_report();
        for node in ["node1", "node2"] {
            report.set_drbd_state(
                node,
                "cs:WFConnection ro:Primary/Unknown ds:UpToDate/DUnknown C r-----",
            );
        }

        let all = probes_with_results(&report, |a| {
            if a.port == 7788 { PortReachability::Timeout } else { expected_result(a) }
        });
        let problems = describe_findings(&report, &all);
        assert_eq!(problems.len(), 2, "{problems:#?}");
        assert!(
            problems[0].contains("172.16.0.41:7788 (replication)")
                || problems[1].contains("172.16.0.41:7788 (replication)"),
            "{problems:#?}"
        );

        report.set_drbd_state(
            "node2",
            "cs:StandAlone ro:Secondary/Unknown ds:UpToDate/DUnknown   r-----",
        );

        let expected = required_port_probes(&testing::reference_cluster(), &report)
            .into_iter()
            .find(|a| a.from == "node1" && a.port == 7788)
            .unwrap()
            .expected;
        assert!(matches!(expected, ExpectedPortState::Closed(why) if why.contains("StandAlone")));
    }
}
