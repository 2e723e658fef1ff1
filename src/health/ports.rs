//! The TCP connections that the roles need: which node must reach which port, which ports are expected to be closed now, and the results of
//! probing them. Start with [`required_port_probes`] and [`evaluate_port_probes`].

use std::collections::{BTreeMap, BTreeSet};
use std::net::Ipv4Addr;

use serde::Serialize;

use super::catalogue::{FindingDefinition, node};
use super::{ClusterReport, Finding, Findings, NodeView};
use crate::fact::drbd_status::DrbdConnectionState;
use crate::fact::reachability::{PortReachability, ReachabilityByTarget};
use crate::inventory::layout::moosefs;
use crate::inventory::model::{Cluster, Node, NodeRole};

/// The state that a port should have at this moment.
#[derive(Debug, Clone, PartialEq, Eq, Serialize)]
#[serde(rename_all = "lowercase", tag = "state", content = "why")]
pub enum ExpectedPortState {
    /// A daemon must accept the connection.
    Open,
    /// Nothing listens now, for the given reason. The machine must still refuse the connection instead of dropping it.
    Closed(String),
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
            // Something else listens there, which is not a matter for this rule.
            (ExpectedPortState::Closed(_), Some(PortReachability::Open)) => None,
            (ExpectedPortState::Closed(_), Some(actual)) => Some(actual == PortReachability::Refused),
        }
    }
}

/// Returns a probe without a result for every connection that the reachable nodes need, in the order of the nodes.
pub fn required_port_probes(cluster: &Cluster, report: &ClusterReport) -> Vec<PortProbe> {
    let mut probes = Vec::new();
    for node in &cluster.nodes {
        let Some(view) = report.node(&node.name).filter(|v| v.reachable) else { continue };
        let mut add = |to: &str, address: Ipv4Addr, port: u16, service: &'static str, expected: ExpectedPortState| {
            probes.push(PortProbe { from: node.name.clone(), to: to.to_owned(), address, port, service, expected, actual: None });
        };
        for (role, key, default, service) in MASTER_PORTS {
            if node.has_role(role) {
                let port = moosefs::master_port(cluster, key, default);
                add(&cluster.vip.name, cluster.vip.address, port, service, expected_at_vip(report));
                // If the standby refuses the connection, the port is not filtered and will work after a failover.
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
            add(&peer.name, peer.address, cluster.drbd.port, "replication", expected_at_drbd_port(report, view, peer));
            if view.vip_present != Some(true) {
                add(&cluster.vip.name, cluster.vip.address, cluster.moosefs.cgi_port, "web monitor", expected_at_vip(report));
            }
        }
        if node.has_role(NodeRole::Client) || node.has_role(NodeRole::Chunkserver) {
            for server in cluster.nodes_with_role(NodeRole::Chunkserver).filter(|s| s.name != node.name) {
                add(&server.name, server.address, moosefs::chunkserver_port(server), "chunks", expected_at_chunkserver(report, server));
            }
        }
    }
    probes
}

/// The master's ports: the role that connects, the name of the setting, its default (man mfsmaster.cfg), and a label.
const MASTER_PORTS: [(NodeRole, &str, u16, &str); 3] = [
    (NodeRole::Metalogger, "MATOML_LISTEN_PORT", 9419, "metaloggers"),
    (NodeRole::Chunkserver, "MATOCS_LISTEN_PORT", 9420, "chunkservers"),
    (NodeRole::Client, "MATOCL_LISTEN_PORT", moosefs::CLIENT_PORT, "clients"),
];

/// Returns the expected state of the master's ports at the virtual IP: open if its holder runs mfsmaster, otherwise unknown.
fn expected_at_vip(report: &ClusterReport) -> ExpectedPortState {
    let holder = report.with_role(NodeRole::Master).find(|n| n.vip_present == Some(true));
    match holder {
        Some(holder) if holder.master_running == Some(true) => ExpectedPortState::Open,
        Some(holder) => ExpectedPortState::Either(format!("no MooseFS master runs on {}", holder.name)),
        None => ExpectedPortState::Either("it is not known who holds the virtual address".to_owned()),
    }
}

/// Returns the masters that are known to hold no virtual IP and to run no mfsmaster.
fn known_standbys<'a>(cluster: &'a Cluster, report: &'a ClusterReport) -> impl Iterator<Item = &'a Node> {
    let is_passive = |v: &NodeView| v.vip_present == Some(false) && v.master_running == Some(false);
    cluster.nodes_with_role(NodeRole::Master).filter(move |n| report.node(&n.name).is_some_and(is_passive))
}

/// Returns the expected state of the peer's DRBD port, as seen from the master `view`.
fn expected_at_drbd_port(report: &ClusterReport, view: &NodeView, peer: &Node) -> ExpectedPortState {
    if view.drbd.as_ref().is_some_and(|d| d.connection.is_connected()) {
        return ExpectedPortState::InUse;
    }
    match report.node(&peer.name).filter(|p| p.reachable) {
        None => ExpectedPortState::Either(format!("{} cannot be reached", peer.name)),
        // DRBD 8.4 listens only while it waits for its peer (drbd_receiver.c, conn_connect).
        Some(peer) => match &peer.drbd {
            Some(drbd) if drbd.connection == DrbdConnectionState::WFConnection => ExpectedPortState::Open,
            Some(drbd) => ExpectedPortState::Closed(format!("DRBD on {} is {}", peer.name, drbd.connection)),
            None => ExpectedPortState::Closed(format!("DRBD is not up on {}", peer.name)),
        },
    }
}

/// Returns the expected state of a chunkserver's port, depending on whether its daemon runs.
fn expected_at_chunkserver(report: &ClusterReport, server: &Node) -> ExpectedPortState {
    match report.node(&server.name).and_then(|v| v.chunkserver_running) {
        Some(true) => ExpectedPortState::Open,
        Some(false) => ExpectedPortState::Closed(format!("the chunkserver on {} does not run", server.name)),
        None => ExpectedPortState::Either(format!("{} cannot be reached", server.name)),
    }
}

/// Returns the distinct addresses and ports that each node must probe. Connections that are in use are left out.
pub fn probe_targets_by_node(probes: &[PortProbe]) -> BTreeMap<String, Vec<(Ipv4Addr, u16)>> {
    let mut by_node: BTreeMap<String, BTreeSet<(Ipv4Addr, u16)>> = BTreeMap::new();
    for probe in probes.iter().filter(|a| a.expected != ExpectedPortState::InUse) {
        by_node.entry(probe.from.clone()).or_default().insert((probe.address, probe.port));
    }
    by_node.into_iter().map(|(node, targets)| (node, targets.into_iter().collect())).collect()
}

/// Stores the results that the nodes reported in the matching probes.
pub fn record_probe_results(probes: &mut [PortProbe], results: &BTreeMap<String, ReachabilityByTarget>) {
    for probe in probes {
        probe.actual = results.get(&probe.from).and_then(|r| r.get(&(probe.address, probe.port)).copied());
    }
}

/// Returns one finding for each port and kind of failure, naming all nodes that cannot reach the port.
pub fn evaluate_port_probes(report: &ClusterReport, probes: &[PortProbe]) -> Vec<Finding> {
    let mut findings = Findings { rule: "ports", items: Vec::new() };
    let mut groups: BTreeMap<(&str, Ipv4Addr, u16), Vec<&PortProbe>> = BTreeMap::new();
    for probe in probes {
        groups.entry((&probe.to, probe.address, probe.port)).or_default().push(probe);
    }
    for ((to, address, port), group) in groups {
        let failing_nodes = |reach: PortReachability| -> Vec<&str> {
            let fails_so = |a: &&&PortProbe| a.is_as_expected() == Some(false) && a.actual == Some(reach);
            group.iter().filter(fails_so).map(|a| a.from.as_str()).collect()
        };
        let service = group.first().map_or("", |a| a.service);
        let rows: [(&FindingDefinition, PortReachability, &str); 3] = [
            (&node::PORT_CLOSED, PortReachability::Refused, "is refused"),
            (&node::PORT_BLOCKED, PortReachability::Timeout, "gets no answer"),
            (&node::PORT_BLOCKED, PortReachability::Unreachable, "finds no route"),
        ];
        // A finding about the virtual IP is attributed to its holder.
        let holder = report.nodes.iter().find(|n| address == report.vip && n.vip_present == Some(true)).map(|n| n.name.as_str());
        let subject = holder.unwrap_or(to);
        for (definition, reach, how) in rows {
            let from = failing_nodes(reach);
            if from.is_empty() {
                continue;
            }
            let closed = group.iter().any(|a| from.contains(&a.from.as_str()) && matches!(a.expected, ExpectedPortState::Closed(_)));
            let later = if closed { "; nothing listens there now, but the port would be blocked when it is needed" } else { "" };
            let message = format!("{} {how} at {address}:{port} ({service}){later}", from.join(", "));
            let expected = if closed { "refused now, open when the node serves" } else { "open" };
            let fix = match reach {
                PortReachability::Refused => {
                    format!("on {subject}: `ss -ltnp | grep :{port}`; start the daemon, or make it listen on {address}")
                }
                _ => format!(
                    "allow {} to connect to {address} port {port}/tcp in the firewalls between them, also for outgoing packets (on {subject} \
                     and the sender: `iptables -S`, `nft list ruleset`)",
                    from.join(", ")
                ),
            };
            findings.add_with_fix(definition, subject, message, expected, fix);
        }
    }
    findings.items
}

#[cfg(test)]
#[path = "ports_tests.rs"]
mod tests;
