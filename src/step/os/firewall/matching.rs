//! Matches the ports and sources of firewall rules against openings, for all kinds of firewall.

use std::net::Ipv4Addr;
use std::ops::RangeInclusive;

use super::opening::FirewallOpening;
use crate::inventory::model::{Cluster, Node};
use crate::inventory::rule::parse_network_range;

/// Returns the addresses that must be admitted for a public port to count as open: those of all
/// other nodes.
///
/// In a cluster of two nodes the node's own address is included too. Otherwise mfsctl's own ufw
/// rule for VRRP, which admits all traffic from the peer, would make every port count as open.
pub(super) fn other_node_addresses(cluster: &Cluster, node: &Node) -> Vec<Ipv4Addr> {
    let is_included = |other: &&Node| other.name != node.name || cluster.nodes.len() < 3;
    cluster.nodes.iter().filter(is_included).map(|other| other.address).collect()
}

/// A function that decides whether the listed rules of a firewall allow an opening. Its first
/// argument is the result of [`other_node_addresses`].
type OpeningPredicate = fn(&[Ipv4Addr], &[String], &FirewallOpening) -> bool;

/// Returns those of the `required` openings that, according to `is_open`, no rule in `lines`
/// allows.
pub(super) fn missing_openings(
    other_nodes: &[Ipv4Addr],
    lines: &[String],
    required: &[FirewallOpening],
    is_open: OpeningPredicate,
) -> Vec<FirewallOpening> {
    required.iter().filter(|opening| !is_open(other_nodes, lines, opening)).copied().collect()
}

/// Returns whether `allowed_sources` (networks and addresses) include every sender that `opening`
/// needs.
///
/// For a public port it is enough that all other nodes are included: an administrator who restricts
/// the port to them has decided who may connect.
pub(super) fn sources_cover_opening<'a>(
    other_nodes: &[Ipv4Addr],
    opening: &FirewallOpening,
    allowed_sources: impl Iterator<Item = &'a str>,
) -> bool {
    let networks: Vec<(u32, u32)> = allowed_sources.filter_map(parse_network_range).collect();
    let is_allowed = |address: &Ipv4Addr| {
        networks.iter().any(|(first, last)| (*first..=*last).contains(&u32::from(*address)))
    };
    match &opening.source {
        Some(source) => is_allowed(source),
        None => other_nodes.iter().all(is_allowed),
    }
}

/// Parses a range such as `9420-9421`, or a single port.
pub(super) fn parse_port_range(text: &str) -> Option<RangeInclusive<u16>> {
    let (from, to) = text.split_once('-').unwrap_or((text, text));
    Some(from.parse().ok()?..=to.parse().ok()?)
}

/// Returns whether `port` is in a list of ports and ranges, such as `9419-9421, 9425` or ufw's
/// `9419:9421,9425`.
pub(super) fn is_port_in_list(port: u16, list: &str) -> bool {
    list.replace(':', "-")
        .split(',')
        .filter_map(|part| parse_port_range(part.trim()))
        .any(|range| range.contains(&port))
}
