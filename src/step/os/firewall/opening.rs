//! The incoming traffic that a node's roles need. The main type is [`FirewallNeeds`].

use std::collections::BTreeSet;
use std::fmt;
use std::net::Ipv4Addr;

use ipnet::Ipv4Net;

use crate::fact::HostFacts;
use crate::fact::port_filter::{installed_rules, parse_prefix};
use crate::inventory::model::{Cluster, Node, NodeRole};
use crate::inventory::ports::PortService;
use crate::step::os::port_filter::{needed_ports, wanted_rules};

/// Incoming traffic that a node's firewall must allow.
#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord)]
pub struct FirewallOpening {
    /// The TCP port. `None` stands for VRRP.
    pub port: Option<u16>,
    /// The permitted source. `None` permits every source.
    pub source: Option<Ipv4Net>,
}

impl FirewallOpening {
    pub fn tcp(port: u16, source: Ipv4Net) -> Self {
        Self { port: Some(port), source: (source.prefix_len() > 0).then_some(source) }
    }

    /// Parses the form in which an opening is displayed.
    pub(super) fn parse(text: &str) -> Option<Self> {
        let (traffic, source) = match text.split_once(" from ") {
            Some((traffic, source)) => (traffic, Some(parse_prefix(source)?)),
            None => (text, None),
        };
        let port = match traffic {
            "vrrp" => None,
            _ => Some(traffic.strip_suffix("/tcp")?.parse().ok()?),
        };
        Some(Self { port, source })
    }

    /// Returns the source as firewalls print it: a single address has no prefix length.
    pub(super) fn source_text(&self) -> Option<String> {
        self.source.map(|source| source.to_string().trim_end_matches("/32").to_owned())
    }

    /// Returns whether this opening allows all the traffic of `other`.
    pub(super) fn includes(&self, other: &Self) -> bool {
        let everybody = Ipv4Net::default();
        self.port == other.port
            && self.source.unwrap_or(everybody).contains(&other.source.unwrap_or(everybody))
    }
}

impl fmt::Display for FirewallOpening {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match self.port {
            Some(port) => write!(f, "{port}/tcp")?,
            None => f.write_str("vrrp")?,
        }
        self.source_text().map_or(Ok(()), |from| write!(f, " from {from}"))
    }
}

/// What a node's firewall must allow, and what mfsctl may have opened in it before.
pub(super) struct FirewallNeeds {
    /// Sorted, and without duplicates.
    pub required: Vec<FirewallOpening>,
    /// The rules of ufw and firewalld do not say who has added them, so the sources in the port
    /// filter's configuration stand for mfsctl's.
    pub previous: Vec<FirewallOpening>,
    /// The node's own addresses, whose traffic needs no rule.
    pub own_addresses: Vec<Ipv4Addr>,
    /// The addresses that must be admitted for a port for everybody to count as open.
    pub other_nodes: Vec<Ipv4Addr>,
}

impl FirewallNeeds {
    pub fn new(cluster: &Cluster, node: &Node, facts: &HostFacts) -> Self {
        // In a cluster of two nodes, mfsctl's own ufw rule for VRRP, which admits all traffic from
        // the peer, would otherwise make every port count as open.
        let is_other = |other: &&Node| other.name != node.name || cluster.nodes.len() < 3;
        Self {
            required: required_openings(cluster, node, facts),
            previous: previous_openings(cluster, node, facts),
            own_addresses: cluster.source_addresses(node).collect(),
            other_nodes: cluster.nodes.iter().filter(is_other).map(|node| node.address).collect(),
        }
    }

    /// Returns whether mfsctl may have added a rule for exactly `opening`. A port that was open to
    /// everybody needed no narrower rule, so such a rule is the administrator's.
    pub fn may_have_opened(&self, opening: &FirewallOpening) -> bool {
        let accounts_for = |previous: &FirewallOpening| {
            previous == opening || (previous.source.is_some() && previous.includes(opening))
        };
        self.previous.iter().any(accounts_for)
    }
}

/// Returns all incoming traffic that must reach `node`.
fn required_openings(cluster: &Cluster, node: &Node, facts: &HostFacts) -> Vec<FirewallOpening> {
    let needed = needed_ports(cluster, node, facts);
    let filtered = wanted_rules(cluster, node, facts);
    let ports = (needed.iter().map(|port| (port.number, &port.sources)))
        .chain(filtered.iter().map(|rule| (rule.port, &rule.sources)));

    let mut openings = BTreeSet::new();
    for (port, sources) in ports {
        openings.extend(sources.iter().map(|source| FirewallOpening::tcp(port, *source)));
    }
    if node.has_role(NodeRole::Master) {
        let source = Some(cluster.peer(node).address.into());
        openings.insert(FirewallOpening { port: None, source });
    }

    let is_from_node_itself = |opening: &FirewallOpening| {
        cluster.source_addresses(node).any(|own| opening.source == Some(own.into()))
    };
    openings.into_iter().filter(|opening| !is_from_node_itself(opening)).collect()
}

/// Returns the openings for the sources of the installed port filter. A node without one may come
/// from a release that opened the ports for clients and chunkservers to everybody.
fn previous_openings(cluster: &Cluster, node: &Node, facts: &HostFacts) -> Vec<FirewallOpening> {
    let Some(rules) = installed_rules(facts) else {
        let was_public = [PortService::Clients, PortService::Chunkservers, PortService::Chunks];
        return needed_ports(cluster, node, facts)
            .iter()
            .filter(|port| was_public.contains(&port.service))
            .map(|port| FirewallOpening { port: Some(port.number), source: None })
            .collect();
    };

    let pairs = rules.iter().flat_map(|rule| rule.sources.iter().map(|from| (rule.port, *from)));
    pairs.map(|(port, source)| FirewallOpening::tcp(port, source)).collect()
}

/// Formats openings as a comma-separated list for messages.
pub fn format_openings(openings: &[FirewallOpening]) -> String {
    if openings.is_empty() {
        return "nothing, because nothing is needed".to_owned();
    }
    openings.iter().map(ToString::to_string).collect::<Vec<_>>().join(", ")
}
