//! Manages a lab's network: a namespace with one bridge, a tap for each node and no route to the
//! outside. Start with [`create_network`] and [`apply_network_faults`].
//!
//! A node is disconnected by taking its tap off the bridge. Two nodes are disconnected from each
//! other by bridge rules that drop the traffic between them.

use std::collections::BTreeSet;
use std::net::Ipv4Addr;

use super::error::Result;
use super::host_command::HostCommand;
use super::namespace;
use super::spec::LabSpec;

pub const BRIDGE: &str = "br0";
const NFT_TABLE: &str = "mfslab";

/// Returns the name of the tap of the node with this address. It is unique for each address and
/// fits the kernel's limit of 15 characters.
pub fn tap_name(address: Ipv4Addr) -> String {
    format!("tap{:08x}", u32::from(address))
}

/// Derives a node's locally administered MAC address from its IP address, so that it is the same at
/// every boot.
pub fn mac_address(address: Ipv4Addr) -> String {
    let [a, b, c, d] = address.octets();
    format!("02:6d:{a:02x}:{b:02x}:{c:02x}:{d:02x}")
}

/// Returns whether the lab's network namespace exists and can be entered.
pub fn network_exists(lab: &str) -> bool {
    // A killed `ip netns add` leaves a plain file where the namespace should be mounted.
    let path = namespace::namespace_path(lab);
    path.exists() && namespace::run_in_namespace(&path, || Ok(())).is_ok()
}

/// Creates the lab's namespace, bridge and taps. Those that exist already are kept.
pub fn create_network(spec: &LabSpec) -> Result<()> {
    let name = namespace::namespace_name(&spec.name);
    if !network_exists(&spec.name) {
        remove_network(&spec.name)?;
        HostCommand::new("ip").args(["netns", "add", &name]).run()?;
    }

    let present =
        HostCommand::new("ip").args(["-n", &name, "-o", "link", "show"]).run()?.stdout_text();
    let has_link = |link: &str| {
        present
            .lines()
            .any(|l| l.split(": ").nth(1).is_some_and(|n| n.split('@').next() == Some(link)))
    };
    let mut batch = String::new();
    if !has_link(BRIDGE) {
        batch += &format!(
            "link set lo up\n\
             link add {BRIDGE} type bridge forward_delay 0 mcast_snooping 0\n"
        );
        batch += &format!(
            "addr add {}/{} dev {BRIDGE}\nlink set {BRIDGE} up\n",
            spec.gateway, spec.prefix
        );
    }

    for tap in spec.nodes.iter().map(|n| tap_name(n.address)).filter(|t| !has_link(t)) {
        batch += &format!("tuntap add dev {tap} mode tap\nlink set {tap} master {BRIDGE} up\n");
    }
    if !batch.is_empty() {
        HostCommand::new("ip").args(["-n", &name, "-batch", "-"]).stdin(batch).run()?;
    }
    Ok(())
}

/// Deletes the lab's network namespace, with its bridge and taps, if it exists.
pub fn remove_network(lab: &str) -> Result<()> {
    if namespace::namespace_path(lab).exists() {
        HostCommand::new("ip").args(["netns", "delete", &namespace::namespace_name(lab)]).run()?;
    }
    Ok(())
}

/// The injected network faults that are in effect.
#[derive(Debug, Clone, Default, PartialEq, Eq, serde::Serialize, serde::Deserialize)]
pub struct NetworkFaults {
    /// The nodes that are disconnected from the whole network.
    pub nodes: BTreeSet<String>,
    /// The pairs of nodes that cannot reach each other, each sorted by name.
    pub pairs: BTreeSet<(String, String)>,
}

impl NetworkFaults {
    /// Records that two nodes cannot reach each other.
    pub fn disconnect_pair(&mut self, a: &str, b: &str) {
        let (first, second) = if a < b { (a, b) } else { (b, a) };
        self.pairs.insert((first.to_owned(), second.to_owned()));
    }

    /// Removes all faults that involve `node`.
    pub fn reconnect(&mut self, node: &str) {
        self.nodes.remove(node);
        self.pairs.retain(|(a, b)| a != node && b != node);
    }
}

/// Makes the running network match `faults`: replaces the bridge rules in one transaction, and
/// attaches or detaches each tap.
pub fn apply_network_faults(spec: &LabSpec, faults: &NetworkFaults) -> Result<()> {
    let name = namespace::namespace_name(&spec.name);
    let path = namespace::namespace_path(&spec.name);
    let rules = render_nft_ruleset(spec, faults);
    namespace::run_in_namespace(&path, || {
        HostCommand::new("nft").args(["-f", "-"]).stdin(rules).run()
    })?;
    HostCommand::new("ip")
        .args(["-n", &name, "-batch", "-"])
        .stdin(render_link_commands(spec, faults))
        .run()
        .map(drop)
}

/// Renders the `ip -batch` commands that attach each node's tap to the bridge, or detach it if the
/// node is disconnected.
fn render_link_commands(spec: &LabSpec, faults: &NetworkFaults) -> String {
    let line = |node: &super::spec::LabNodeSpec| {
        let attachment = if faults.nodes.contains(&node.name) {
            "nomaster".into()
        } else {
            format!("master {BRIDGE}")
        };
        format!("link set {} {attachment}\n", tap_name(node.address))
    };
    spec.nodes.iter().map(line).collect()
}

/// Renders the nftables script that replaces the lab's table with rules that drop the traffic
/// between disconnected pairs.
fn render_nft_ruleset(spec: &LabSpec, faults: &NetworkFaults) -> String {
    let mut text = format!("add table bridge {NFT_TABLE}\ndelete table bridge {NFT_TABLE}\n");
    if faults.pairs.is_empty() {
        return text;
    }

    text += &format!(
        "table bridge {NFT_TABLE} {{\n chain forward {{\n  type filter hook forward priority 0; \
         policy accept;\n"
    );
    for (a, b) in &faults.pairs {
        if let (Some(a), Some(b)) = (spec.node(a), spec.node(b)) {
            let a = tap_name(a.address);
            let b = tap_name(b.address);
            text += &format!(
                "  iifname \"{a}\" oifname \"{b}\" drop\n  iifname \"{b}\" oifname \"{a}\" drop\n"
            );
        }
    }
    text + " }\n}\n"
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn tap_name_and_mac_address_derive_from_ip_address() {
        assert_eq!(tap_name(Ipv4Addr::new(172, 16, 0, 41)), "tapac100029");
        assert!(tap_name(Ipv4Addr::BROADCAST).len() <= 15);
        assert_eq!(mac_address(Ipv4Addr::new(172, 16, 0, 41)), "02:6d:ac:10:00:29");
    }

    #[test]
    fn pair_is_blocked_both_ways_and_isolated_node_leaves_bridge() {
        let spec = LabSpec::reference("lab");
        let mut faults = NetworkFaults::default();
        faults.disconnect_pair("node2", "node1");
        faults.disconnect_pair("node1", "node2");
        faults.nodes.insert("node3".into());
        assert_eq!(faults.pairs.len(), 1);
        let rules = render_nft_ruleset(&spec, &faults);
        assert!(rules.contains("iifname \"tapac100029\" oifname \"tapac10002a\" drop"), "{rules}");
        assert!(rules.contains("iifname \"tapac10002a\" oifname \"tapac100029\" drop"), "{rules}");
        let links = render_link_commands(&spec, &faults);
        assert!(
            links.contains("link set tapac10002b nomaster\n")
                && links.contains("link set tapac100029 master br0\n"),
            "{links}"
        );
    }

    #[test]
    fn reconnecting_a_node_removes_all_its_faults() {
        let mut faults = NetworkFaults::default();
        faults.disconnect_pair("a", "b");
        faults.disconnect_pair("b", "c");
        faults.nodes.insert("a".into());
        faults.reconnect("a");
        assert_eq!(faults.pairs.len(), 1);
        faults.reconnect("b");
        assert_eq!(faults, NetworkFaults::default());
        assert_eq!(render_nft_ruleset(&LabSpec::reference("lab"), &faults).lines().count(), 2);
    }
}
