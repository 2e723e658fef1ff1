//! Health rules for the security mechanisms of a node, and what they leave open: its firewall and
//! SELinux. The entry points are [`check_firewall_and_selinux`] and [`check_unfiltered_ports`].

use std::collections::BTreeMap;
use std::net::Ipv4Addr;

use super::super::catalogue::{moosefs, node as node_findings};
use super::super::{CLUSTER, Findings};
use super::DoctorContext;
use crate::fact::checkup::CheckupFacts;
use crate::inventory::model::{Node, NodeRole, VersionLine};
use crate::inventory::ports::{NodePort, PortService, node_ports};
use crate::step::facts_of;
use crate::step::os::firewall;

/// Reports SELinux denials on a node, and ports that its roles need but its firewall blocks.
pub fn check_firewall_and_selinux(
    context: &DoctorContext,
    node: &Node,
    checkup: &CheckupFacts,
    findings: &mut Findings,
) {
    for denial in &checkup.selinux_denials {
        findings.add(
            &node_findings::SELINUX_DENIES,
            &node.name,
            format!("SELinux denied {denial}"),
            "nothing denied",
        );
    }

    let Some(facts) = facts_of(context.state, &node.name) else { return };
    match firewall::find_closed_openings(context.cluster, node, facts) {
        // For a firewall that mfsctl does not understand, only search the rules for VRRP and the
        // peer.
        None if node.has_role(NodeRole::Master) => {
            check_vrrp_allowed(context, node, checkup, findings)
        }
        None => {}
        Some((backend, closed)) if closed.is_empty() => findings.add_ok(
            &node.name,
            format!("{backend} allows the ports that its roles need"),
            "open ports",
        ),
        Some((backend, closed)) => {
            let message = format!("{backend} blocks {}", firewall::format_openings(&closed));
            let fix = if context.cluster.firewall {
                format!("run `mfsctl provision --limit {} --only firewall`", node.name)
            } else {
                "open the ports on the node; `mfsctl provision --dry-run --verbose` shows the \
                 commands (with `firewall: no` mfsctl never changes firewalls)"
                    .to_owned()
            };
            findings.add_with_fix(
                &node_findings::FIREWALL_CLOSED,
                &node.name,
                message,
                "the ports of its roles are open",
                fix,
            );
        }
    }
}

/// Reports the ports without a password that neither the inventory's port filter nor a known
/// firewall rule closes to other machines.
pub fn check_unfiltered_ports(context: &DoctorContext, findings: &mut Findings) {
    let cluster = context.cluster;
    let needs_no_password = |port: &NodePort| {
        use PortService::{Chunks, Clients, Metaloggers, WebMonitor};
        matches!(port.service, Clients | Metaloggers | Chunks)
            || (port.service == WebMonitor && cluster.moosefs.cgi_public)
    };

    let mut exposed = BTreeMap::new();
    for node in &cluster.nodes {
        let Some(facts) = facts_of(context.state, &node.name) else { continue };
        let is_exposed = |port: &NodePort| {
            !port.is_filtered(cluster) && !firewall::is_closed_to_others(cluster, node, facts, port)
        };
        for port in node_ports(cluster, node).into_iter().filter(needs_no_password) {
            if is_exposed(&port) {
                exposed.insert(port.number, port.service);
            }
        }
    }

    let expected = "reached only by the machines that need them";
    if !exposed.is_empty() {
        let ports = exposed.iter().map(|(port, service)| format!("{port} ({})", service.label()));
        let message = format!(
            "nothing that mfsctl knows keeps other machines from using {}",
            Vec::from_iter(ports).join(", ")
        );
        findings.add(&moosefs::PROTOCOL_OPEN, CLUSTER, message, expected);
    }

    let port = cluster.moosefs.cgi_port;
    if cluster.moosefs.version == VersionLine::V4 && exposed.contains_key(&port) {
        let message =
            format!("the web monitor on port {port} can change the cluster without a password");
        findings.add(&moosefs::GUI_OPEN, CLUSTER, message, expected);
    }
}

/// Reports a master whose firewall rules seem to drop the VRRP adverts of its peer.
fn check_vrrp_allowed(
    context: &DoctorContext,
    node: &Node,
    checkup: &CheckupFacts,
    findings: &mut Findings,
) {
    let peer = context.cluster.peer(node);
    if seems_to_block_vrrp(&checkup.firewall, peer.address) {
        let fix = format!(
            "allow protocol 112 from {}: e.g. `iptables -I INPUT -p vrrp -s {} -j ACCEPT`, and \
             save the rule",
            peer.name, peer.address
        );
        let message = "its firewall drops everything that is not allowed, and allows neither VRRP \
                       nor the other master";
        findings.add_with_fix(
            &node_findings::VRRP_FILTERED,
            &node.name,
            message,
            "VRRP advertisements allowed",
            fix,
        );
    }
}

/// Returns whether these iptables or nftables rules drop packets by default and accept neither
/// VRRP, its multicast group nor the peer's address. This is a heuristic; more complex rule sets
/// are left to the operator.
pub fn seems_to_block_vrrp(rules: &[String], peer: Ipv4Addr) -> bool {
    let drops = |line: &String| {
        let line = line.trim();
        let policy = line == "-P INPUT DROP"
            || (line.contains("hook input") && line.contains("policy drop"));
        let final_drop = ["-A INPUT -j DROP", "-A INPUT -j REJECT", "reject with icmp"]
            .iter()
            .any(|start| line.starts_with(start));
        policy || final_drop
    };

    let allows = |line: &String| {
        let accept = line.contains("ACCEPT") || line.contains("accept");
        let protocol =
            ["vrrp", "-p 112", "protocol 112", "224.0.0.18"].iter().any(|p| line.contains(p));
        let mut networks = line.split([' ', ',', '{', '}']).filter(|w| w.contains('.'));
        let from_peer = networks.any(|w| match w.parse::<ipnet::Ipv4Net>() {
            Ok(net) => net.contains(&peer),
            Err(_) => w.parse() == Ok(peer),
        });
        let everything = line.trim() == "-A INPUT -j ACCEPT";
        accept && (protocol || from_peer || everything)
    };
    rules.iter().any(drops) && !rules.iter().any(allows)
}
