//! The connections that test the port filters from outside. The entry points are
//! [`probes_from_other_nodes`] and [`probes_from_control_node`].

use std::collections::BTreeMap;
use std::net::Ipv4Addr;

use super::super::catalogue::node;
use super::super::{ClusterReport, Findings};
use super::{ExpectedPortState, PortProbe};
use crate::inventory::model::{Cluster, Node};
use crate::inventory::ports::NodePort;
use crate::step::os::port_filter::needed_ports;

/// The name of the operator's computer as the source of a probe.
pub const CONTROL_NODE: &str = "control node";

/// The addresses of the control node's direct connection to a node.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub struct ControlRoute {
    /// The control node's address, as the node sees it.
    pub source: Ipv4Addr,
    pub destination: Ipv4Addr,
}

/// Returns the ports that the filter of a reachable `server` should close to somebody.
fn filtered_ports(cluster: &Cluster, report: &ClusterReport, server: &Node) -> Vec<NodePort> {
    let Some(view) = report.node(&server.name).filter(|view| view.reachable) else {
        return Vec::new();
    };
    let mut ports = needed_ports(cluster, server, &view.facts);
    ports.retain(|port| port.is_filtered(cluster));
    ports
}

fn outside_probe(from: &str, server: &Node, address: Ipv4Addr, port: &NodePort) -> PortProbe {
    PortProbe {
        from: from.to_owned(),
        to: server.name.clone(),
        address,
        port: port.number,
        service: port.service.label(),
        expected: ExpectedPortState::Filtered,
        actual: None,
    }
}

/// Returns a probe for each filtered port that some reachable node may not use, from that node.
pub fn probes_from_other_nodes(cluster: &Cluster, report: &ClusterReport) -> Vec<PortProbe> {
    let is_reachable = |node: &&Node| report.node(&node.name).is_some_and(|view| view.reachable);
    let mut probes = Vec::new();

    for server in &cluster.nodes {
        for port in filtered_ports(cluster, report, server) {
            let is_outsider = |other: &&Node| {
                other.name != server.name
                    && !cluster.source_addresses(other).any(|address| port.admits(address))
            };
            if let Some(outsider) = cluster.nodes.iter().filter(is_reachable).find(is_outsider) {
                let address = server.address_for_port(cluster, port.number);
                probes.push(outside_probe(&outsider.name, server, address, &port));
            }
        }
    }
    probes
}

/// Returns the probes of the filtered ports of `server` from the control node.
///
/// A port that the control node cannot test is included with the reason, unless one of the `others`
/// tests it. The summary then does not count it as passed.
pub fn probes_from_control_node(
    cluster: &Cluster,
    report: &ClusterReport,
    server: &Node,
    route: Option<ControlRoute>,
    others: &[PortProbe],
) -> Vec<PortProbe> {
    let is_tested_by_node = |port: &NodePort| {
        let mut outside = others.iter().filter(|p| p.expected == ExpectedPortState::Filtered);
        outside.any(|probe| probe.to == server.name && probe.port == port.number)
    };

    let probe = |port: &NodePort| {
        let reason = match route {
            None => "no direct connection from outside",
            Some(route) if port.admits(route.source) || is_on_server(server, route) => {
                "the control node is admitted"
            }
            Some(route) => {
                return Some(outside_probe(CONTROL_NODE, server, route.destination, port));
            }
        };
        let expected = ExpectedPortState::Either(reason.to_owned());
        let untested = outside_probe(CONTROL_NODE, server, server.address, port);
        (!is_tested_by_node(port)).then_some(PortProbe { expected, ..untested })
    };
    filtered_ports(cluster, report, server).iter().filter_map(probe).collect()
}

/// Returns whether mfsctl runs on the server itself, whose own connections are never filtered.
fn is_on_server(server: &Node, route: ControlRoute) -> bool {
    route.source == route.destination
        || route.source.is_loopback()
        || server.has_address(route.source)
}

/// Adds one finding for each server that has accepted a connection from outside.
pub(super) fn report_exposed_ports(probes: &[PortProbe], findings: &mut Findings) {
    let mut exposed: BTreeMap<&str, Vec<String>> = BTreeMap::new();
    for probe in probes.iter().filter(|probe| probe.expected == ExpectedPortState::Filtered) {
        if probe.is_as_expected() == Some(false) {
            let PortProbe { from, address, port, service, .. } = probe;
            let connection = format!("{from} reaches {address}:{port} ({service})");
            exposed.entry(&probe.to).or_default().push(connection);
        }
    }

    for (server, connections) in exposed {
        findings.add(&node::PORT_EXPOSED, server, connections.join("; "), "no answer");
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::fact::reachability::PortReachability;
    use crate::health::ports::evaluate_port_probes;
    use crate::health::testing::healthy_report;

    /// Returns the ports of node1 that the control node tests, with `true`, or leaves untested.
    fn control_probes(report: &ClusterReport, source: Option<[u8; 4]>) -> Vec<(u16, bool)> {
        let cluster = &report.inventory;
        let master = cluster.node("node1").unwrap();
        let route =
            source.map(|from| ControlRoute { source: from.into(), destination: master.address });

        let others = probes_from_other_nodes(cluster, report);
        let probes = probes_from_control_node(cluster, report, master, route, &others);
        probes.iter().map(|p| (p.port, p.expected == ExpectedPortState::Filtered)).collect()
    }

    #[test]
    fn a_port_is_tried_from_a_reachable_node_that_it_does_not_admit() {
        let mut report = healthy_report();
        report.make_unreachable("node3");

        let probes = probes_from_other_nodes(&report.inventory, &report);
        let source =
            |port| probes.iter().find(|p| p.to == "node1" && p.port == port).map(|p| &p.from);
        assert_eq!(source(9419).unwrap(), "node4");
        assert_eq!(source(9420).unwrap(), "node2");
        assert_eq!(source(9421), None);
    }

    #[test]
    fn the_control_node_tests_only_from_outside() {
        let report = healthy_report();
        assert!(control_probes(&report, Some([10, 9, 0, 1])).contains(&(9421, true)));
        assert!(control_probes(&report, Some([172, 16, 0, 200])).contains(&(9421, false)));
        assert_eq!(control_probes(&report, Some([172, 16, 0, 41])), [(9421, false)]);
        assert_eq!(control_probes(&report, None), [(9421, false)]);
    }

    #[test]
    fn only_a_connection_that_was_seen_to_fail_passes() {
        let report = healthy_report();
        let probe = probes_from_other_nodes(&report.inventory, &report).remove(0);

        for (actual, verdict) in [
            (Some(PortReachability::Timeout), Some(true)),
            (Some(PortReachability::Unreachable), Some(true)),
            (Some(PortReachability::Open), Some(false)),
            (Some(PortReachability::Refused), None),
            (Some(PortReachability::Unknown), None),
            (None, None),
        ] {
            let probe = PortProbe { actual, ..probe.clone() };
            assert_eq!(probe.is_as_expected(), verdict, "{actual:?}");

            let findings = evaluate_port_probes(&report, &[probe]);
            let ids = Vec::from_iter(findings.iter().filter_map(|finding| finding.id));
            assert_eq!(ids, Vec::from_iter((verdict == Some(false)).then_some("port-exposed")));
        }
    }
}
