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
    let numbers = Vec::from_iter(ports.iter().map(|port| port.number.to_string())).join(" ");
    ShellProbe { name: NAME.to_owned(), script: format!("set -- {numbers}\n{SCRIPT}") }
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

#[cfg(test)]
mod tests {
    use super::*;
    use crate::step::testing::{StepFixture, run_with_stubs};

    /// Runs the probe of node3 on a machine whose `ip` is this script. The machine has the
    /// configuration `9422 …` and `9522 …`, and a chunkserver that listens on any port.
    fn probe_with_ip(ip: &str) -> PortFilterFacts {
        let dir = tempfile::tempdir().unwrap();
        let config = dir.path().join("mfs-ports.conf");
        std::fs::write(&config, "# comment\n9422 10.0.0.0/24\n9522 10.0.0.0/24\n").unwrap();

        let cluster = StepFixture::new().cluster;
        let script = port_filter_probe(&cluster, cluster.node("node3").unwrap())
            .script
            .replace(CONFIG_FILE, config.to_str().unwrap())
            .replace("/usr/local/sbin/mfs-ports", "false");
        let argv = ["sh".to_owned(), "-c".to_owned(), format!("probe() {{\n{script}\n}}; probe")];
        let stubs = [("ip", ip), ("ss", r#"echo 'users:(("mfschunkserver",pid=7,fd=3))'"#)];

        parse_port_filter(&String::from_utf8_lossy(
            &run_with_stubs(dir.path(), &stubs, &argv).stdout,
        ))
    }

    #[test]
    fn the_probe_finds_the_filters_policies_and_its_former_ports() {
        let facts = probe_with_ip("echo 'dir in action block priority 2100009422 ptype main'");
        assert!(facts.has_policies);
        assert!(!facts.is_loaded);
        assert_eq!(facts.lingering_ports, [9522]);

        assert!(!probe_with_ip("echo 'dir in action block priority 0 ptype main'").has_policies);
    }

    #[test]
    fn a_failed_listing_is_not_taken_for_an_empty_one() {
        let facts = probe_with_ip("echo 'Protocol not supported' >&2; exit 1");
        assert_eq!(facts.failure.as_deref(), Some("Protocol not supported"));
    }
}
