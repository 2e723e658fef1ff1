//! Reads and changes the rules of ufw.

use super::matching::{AcceptedTraffic, AllowRule, RuleChanges, parse_port_list};
use super::opening::{FirewallNeeds, FirewallOpening};
use crate::step::HostAction;

/// Returns the actions that add the missing rules, and then delete the outdated ones.
pub(super) fn ufw_actions(changes: &RuleChanges) -> Vec<HostAction> {
    let action = |verb: &str, command: &str, opening: &FirewallOpening| {
        let command = format!("{command} {}", format_ufw_rule(opening));
        HostAction::run(format!("{verb} in ufw: {opening}"), command.split(' '))
    };

    let additions = changes.missing.iter().map(|opening| action("open", "ufw", opening));
    let deletions = changes.outdated.iter().map(|opening| action("close", "ufw delete", opening));
    additions.chain(deletions).collect()
}

/// Formats the ufw arguments that allow `opening`. Older versions of ufw do not know VRRP, so for
/// VRRP all traffic from the source address is allowed.
fn format_ufw_rule(opening: &FirewallOpening) -> String {
    match (opening.port, opening.source_text()) {
        (Some(port), None) => format!("allow {port}/tcp"),
        (Some(port), Some(from)) => format!("allow proto tcp from {from} to any port {port}"),
        (None, Some(from)) => format!("allow from {from}"),
        (None, None) => "allow to 224.0.0.18".to_owned(),
    }
}

/// Parses the `TO  ALLOW  FROM` lines of `ufw status`.
pub(super) fn parse_ufw_rules(needs: &FirewallNeeds, lines: &[String]) -> Vec<AllowRule> {
    let parse_line = |line: &String| match line
        .split_whitespace()
        .filter(|word| *word != "IN")
        .collect::<Vec<_>>()[..]
    {
        [to, "ALLOW", from, ..] => parse_ufw_rule(needs, to, from),
        _ => Vec::new(),
    };
    lines.iter().flat_map(parse_line).collect()
}

/// Parses one rule. One that admits all traffic from another node never counts as mfsctl's, because
/// it may be the administrator's.
fn parse_ufw_rule(needs: &FirewallNeeds, to: &str, from: &str) -> Vec<AllowRule> {
    let is_for_everybody = from == "Anywhere";
    let displayed = if is_for_everybody { to.to_owned() } else { format!("{to} from {from}") };
    if let Some(opening) = FirewallOpening::parse(&displayed).filter(|o| needs.may_have_opened(o)) {
        return vec![AllowRule::own(opening)];
    }

    // A source such as `10.0.0.0/24/tcp` allows all TCP traffic from that network.
    let tcp_source = from.strip_suffix("/tcp");
    let traffic = match to {
        "Anywhere" if tcp_source.is_some() => vec![AcceptedTraffic::Tcp(0..=u16::MAX)],
        "Anywhere" => vec![AcceptedTraffic::All],
        _ if to.contains('/') => to.strip_suffix("/tcp").map(parse_port_list).unwrap_or_default(),
        _ => parse_port_list(to),
    };
    let source = if is_for_everybody { "*" } else { tcp_source.unwrap_or(from) };
    traffic.into_iter().filter_map(|traffic| AllowRule::foreign(traffic, source)).collect()
}
