//! Probes whether a node's port filter is loaded, and reads its configuration. The entry points are
//! [`port_filter_probe`] and [`installed_rules`].

use std::net::Ipv4Addr;

use ipnet::Ipv4Net;

use super::{HostFacts, ShellProbe};
use crate::inventory::layout::port_filter::CONFIG_FILE;
use crate::inventory::model::{Cluster, Node};
use crate::inventory::ports::node_ports;

/// The probe's name.
pub const NAME: &str = "ports";

const SCRIPT: &str = include_str!("port_filter/probe.sh");

/// The state of the port filter in a node's kernel.
#[derive(Debug, Clone, Default, PartialEq, Eq)]
pub struct PortFilterFacts {
    /// Why the kernel's policies cannot be listed.
    pub failure: Option<String>,
    /// Whether the kernel has any policy of the filter.
    pub has_policies: bool,
    /// Whether the policies match the configuration file.
    pub is_loaded: bool,
    /// The filtered ports that the inventory no longer has, but on which MooseFS still listens.
    pub lingering_ports: Vec<u16>,
}

/// One line of the filter's configuration.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct PortRule {
    pub port: u16,
    /// The admitted networks. `0.0.0.0/0` leaves the port unfiltered.
    pub sources: Vec<Ipv4Net>,
}

impl PortRule {
    pub fn admits(&self, network: Ipv4Net) -> bool {
        self.sources.iter().any(|source| source.contains(&network))
    }
}

/// Builds the probe. On a node that neither needs nor has a filter, it starts no process.
pub fn port_filter_probe(cluster: &Cluster, node: &Node) -> ShellProbe {
    let ports = if cluster.firewall { node_ports(cluster, node) } else { Vec::new() };
    let numbers: String = ports.iter().map(|port| format!(" {}", port.number)).collect();
    ShellProbe { name: NAME.to_owned(), script: format!("set --{numbers}\n{SCRIPT}") }
}

/// Parses the output of [`port_filter_probe`].
pub fn parse_port_filter(output: &str) -> PortFilterFacts {
    let mut facts = PortFilterFacts::default();
    for line in output.lines() {
        match line.split_once(' ').unwrap_or((line, "")) {
            ("failed", reason) => facts.failure = Some(reason.to_owned()),
            ("policies", _) => facts.has_policies = true,
            ("loaded", _) => facts.is_loaded = true,
            ("lingering", port) => facts.lingering_ports.extend(port.parse::<u16>()),
            _ => {}
        }
    }
    facts
}

/// Returns the rules in a node's configuration file, or `None` if it has none.
pub fn installed_rules(facts: &HostFacts) -> Option<Vec<PortRule>> {
    let parse_line = |line: &str| {
        let mut words = line.split('#').next()?.split_whitespace();
        let port = words.next()?.parse().ok()?;
        let sources = words.filter_map(parse_prefix).collect();
        Some(PortRule { port, sources: Ipv4Net::aggregate(&sources) })
    };
    Some(facts.files.content(CONFIG_FILE)?.lines().filter_map(parse_line).collect())
}

/// Returns whether the filter that is loaded on a node keeps `source` from reaching `port`.
pub fn is_blocked(facts: &HostFacts, port: u16, source: Ipv4Addr) -> bool {
    let blocks = |rule: &PortRule| rule.port == port && !rule.admits(source.into());
    facts.port_filter.has_policies && installed_rules(facts).iter().flatten().any(blocks)
}

/// Parses `a.b.c.d/len`, or a single address.
pub fn parse_prefix(text: &str) -> Option<Ipv4Net> {
    text.parse().ok().or_else(|| text.parse::<Ipv4Addr>().ok().map(Ipv4Net::from))
}
