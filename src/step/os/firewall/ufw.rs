//! Reads and formats the rules of ufw.

use std::net::Ipv4Addr;

use super::matching::{is_port_in_list, sources_cover_opening};
use super::opening::FirewallOpening;
use crate::step::HostAction;

/// Returns the action that deletes the ufw rule for `opening`.
pub(in crate::step) fn ufw_delete_action(opening: &FirewallOpening) -> HostAction {
    HostAction::run(
        format!("close in ufw: {opening}"),
        format!("ufw delete {}", format_ufw_rule(opening)).split(' '),
    )
}

/// Returns whether ufw has a rule for exactly the port and source of `opening`. Always false for
/// VRRP, because a rule that admits all traffic from another node may be the administrator's.
pub(in crate::step) fn ufw_has_mfsctl_rule(lines: &[String], opening: &FirewallOpening) -> bool {
    let Some(port) = opening.port else { return false };
    let source = opening.source.map_or_else(|| "Anywhere".to_owned(), |from| from.to_string());
    parse_ufw_allow_rules(lines).any(|(to, from)| to == format!("{port}/tcp") && from == source)
}

/// Returns the destination and source of each `TO  ALLOW  FROM` line of `ufw status`.
fn parse_ufw_allow_rules(lines: &[String]) -> impl Iterator<Item = (&str, &str)> {
    lines.iter().filter_map(|line| {
        match line.split_whitespace().filter(|w| *w != "IN").collect::<Vec<_>>()[..] {
            [to, "ALLOW", from, ..] => Some((to, from)),
            _ => None,
        }
    })
}

/// Formats the ufw arguments that allow `opening`. Older versions of ufw do not know VRRP, so for
/// VRRP all traffic from the source address is allowed.
pub(super) fn format_ufw_rule(opening: &FirewallOpening) -> String {
    match (opening.port, opening.source) {
        (Some(port), None) => format!("allow {port}/tcp"),
        (Some(port), Some(from)) => format!("allow proto tcp from {from} to any port {port}"),
        (None, Some(from)) => format!("allow from {from}"),
        (None, None) => "allow to 224.0.0.18".to_owned(),
    }
}

/// Returns whether the lines of `ufw status` allow `opening`.
pub(super) fn is_open_in_ufw(
    other_nodes: &[Ipv4Addr],
    lines: &[String],
    opening: &FirewallOpening,
) -> bool {
    let has_port = |to: &str| match (opening.port, to.split_once('/')) {
        (Some(port), None) => is_port_in_list(port, to),
        (Some(port), Some((ports, "tcp"))) => is_port_in_list(port, ports),
        _ => false,
    };
    let from: Vec<&str> = parse_ufw_allow_rules(lines)
        .filter_map(|(to, from)| (to == "Anywhere" || has_port(to)).then_some(from))
        .collect();
    // A source such as `10.0.0.0/24/tcp` allows all TCP traffic from that network.
    let sources = from
        .iter()
        .copied()
        .map(|from| from.strip_suffix("/tcp").filter(|_| opening.port.is_some()).unwrap_or(from));
    from.contains(&"Anywhere") || sources_cover_opening(other_nodes, opening, sources)
}
