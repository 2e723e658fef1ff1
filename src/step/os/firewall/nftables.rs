//! Reads and changes the rules of an nftables chain, and the file that creates it at boot.

use std::net::Ipv4Addr;

use super::matching::{is_port_in_list, sources_cover_opening};
use super::opening::{FirewallOpening, format_openings};
use crate::inventory::layout::{NFTABLES_CONF, NFTABLES_CONF_EL};
use crate::step::config::managed_block;
use crate::step::{HostAction, StepRefusal, StepView};

/// Name of mfsctl's block in the configuration file of nftables.
pub(in crate::step) const NFTABLES_BLOCK: &str = "firewall";

/// Returns the actions that add the `closed` openings to `chain`, and that keep mfsctl's rules in
/// the file that nftables loads at boot.
pub(super) fn nftables_opening_actions(
    view: &StepView,
    chain: &str,
    required: &[FirewallOpening],
    firewall_name: &str,
    closed: &[FirewallOpening],
) -> Result<Vec<HostAction>, StepRefusal> {
    let firewall_facts = &view.facts.firewall;
    let file = nftables_boot_file(view, chain);
    let mut actions = Vec::new();
    if !closed.is_empty() {
        let rules: String = closed.iter().map(|o| format_nft_rule(chain, o) + "\n").collect();
        let boot_note = if file.is_some() {
            ""
        } else {
            "; only until the next boot: add these rules where that chain is defined"
        };
        actions.push(
            HostAction::run(
                format!("open in {firewall_name}: {}{boot_note}", format_openings(closed)),
                ["nft", "-f", "-"],
            )
            .with_stdin(rules),
        );
    }

    if let Some((path, text)) = file {
        let needed = required.iter().filter(|o| {
            closed.contains(o) || nft_has_mfsctl_rule(&firewall_facts.runtime_rules, o)
        });
        let rules: Vec<String> = needed.map(|o| format_nft_rule(chain, o)).collect();
        let edited = managed_block::replace_block(path, text, NFTABLES_BLOCK, &rules)?;
        actions.extend(managed_block::ensure_edited_file(view, path, text, edited, None)?);
    }
    Ok(actions)
}

/// Formats the nftables command that inserts an accept rule for `opening` into `chain`. The rule's
/// comment identifies it later.
fn format_nft_rule(chain: &str, opening: &FirewallOpening) -> String {
    let from = opening.source.map(|from| format!("ip saddr {from} ")).unwrap_or_default();
    let protocol_match = opening
        .port
        .map_or_else(|| "ip protocol 112".to_owned(), |port| format!("tcp dport {port}"));
    format!("insert rule {chain} {from}{protocol_match} accept comment \"mfsctl: {opening}\"")
}

/// Returns whether the rules of an nftables chain allow `opening`, through mfsctl's rule or one of
/// the administrator's.
pub(super) fn is_open_in_nft_chain(
    other_nodes: &[Ipv4Addr],
    lines: &[String],
    opening: &FirewallOpening,
) -> bool {
    let from = lines
        .iter()
        .filter_map(|line| nft_rule_sources(line, opening.port))
        .flat_map(|from| from.split(", "));
    nft_has_mfsctl_rule(lines, opening) || sources_cover_opening(other_nodes, opening, from)
}

/// Returns whether an nftables chain has mfsctl's rule for `opening`, recognised by its comment.
fn nft_has_mfsctl_rule(lines: &[String], opening: &FirewallOpening) -> bool {
    let comment = format!("comment \"mfsctl: {opening}\"");
    lines.iter().any(|line| line.contains(&comment))
}

/// Returns the source addresses of an nftables rule if it accepts all traffic, or TCP to `port`,
/// with no further condition. An example is `ip saddr { 10.0.0.0/24, 10.1.0.0/24 } tcp dport
/// 9419-9422 accept`.
fn nft_rule_sources(rule: &str, port: Option<u16>) -> Option<&str> {
    let mut from = None;
    let mut rest = rule.split(" comment ").next()?;
    while rest != "accept" {
        let (selector, after) = rest.split_at(rest.match_indices(' ').nth(1)?.0);
        let after = after.trim_start();
        let (value, after) = after
            .strip_prefix("{ ")
            .map_or_else(|| after.split_once(' '), |set| set.split_once(" } "))?;
        match selector {
            "ip saddr" => from = Some(value),
            "tcp dport" if port.is_some_and(|port| is_port_in_list(port, value)) => {}
            "ct state" if value == "new" => {}
            _ => return None,
        }
        rest = after;
    }
    from
}

/// Returns the path and content of the file that nftables loads at boot, provided that this file
/// creates `chain`. mfsctl's rules are appended to it. A rule for a chain that is created elsewhere
/// would make the whole file fail to load.
fn nftables_boot_file<'a>(view: &StepView<'a>, chain: &str) -> Option<(&'static str, &'a str)> {
    let [family, table, name] = chain.split(' ').collect::<Vec<_>>()[..] else { return None };
    let (path, text) = [NFTABLES_CONF_EL, NFTABLES_CONF]
        .into_iter()
        .find_map(|path| Some((path, view.facts.files.content(path)?)))?;
    let tokens: Vec<&str> = text.split_whitespace().collect();
    let is_defined_here = tokens.windows(3).any(|w| w == ["table", family, table])
        && tokens.windows(2).any(|w| w == ["chain", name]);
    // Enterprise Linux ships this chain in a separate file, which the main file may include.
    let included = chain == "inet nftables_svc INPUT"
        && text.lines().any(|line| line.trim() == r#"include "/etc/nftables/main.nft""#);
    (is_defined_here || included).then_some((path, text))
}
