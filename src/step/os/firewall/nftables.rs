//! Reads and changes the rules of an nftables chain, and the file that creates it at boot.

use std::collections::BTreeSet;

use super::matching::{AcceptedTraffic, AllowRule, RuleChanges, parse_port_list};
use super::opening::{FirewallOpening, format_openings};
use crate::inventory::layout::{NFTABLES_CONF, NFTABLES_CONF_EL};
use crate::step::config::managed_block;
use crate::step::moosefs::daemon::script_command;
use crate::step::{HostAction, StepRefusal, StepView};

/// Name of mfsctl's block in the configuration file of nftables.
pub(super) const NFTABLES_BLOCK: &str = "firewall";

/// Deletes the rules that contain one of the lines of the standard input. Arguments: the family,
/// the table and the chain.
const DELETE_RULES: &str = r#"comments=$(cat) && rules=$(nft -a list chain "$@") || exit
printf '%s\n' "$rules" | grep -F -e "$comments" | sed -n 's/.*# handle \([0-9]*\)$/\1/p' |
while read -r handle; do nft delete rule "$@" handle "$handle" || exit; done"#;

/// Returns the actions that apply `changes` to `chain`, and that keep mfsctl's rules in the file
/// that nftables loads at boot.
pub(super) fn nftables_actions(
    view: &StepView,
    chain: &str,
    changes: &RuleChanges,
) -> Result<Vec<HostAction>, StepRefusal> {
    let RuleChanges { missing, outdated } = changes;
    let file = nftables_boot_file(view, chain);
    let mut actions = Vec::new();
    if !missing.is_empty() {
        let rules: String = missing.iter().map(|o| format_nft_rule(chain, o) + "\n").collect();
        let boot_note = if file.is_some() {
            ""
        } else {
            "; only until the next boot: add these rules where that chain is defined"
        };
        let title = format!("open in nftables' {chain}: {}{boot_note}", format_openings(missing));
        actions.push(HostAction::run(title, ["nft", "-f", "-"]).with_stdin(rules));
    }
    actions.extend(nftables_deletion(chain, outdated));

    if let Some((path, text)) = file {
        let loaded = parse_nft_rules(&view.facts.firewall.runtime_rules);
        let kept = loaded.iter().filter_map(|rule| rule.opening).filter(|o| !outdated.contains(o));
        let openings: BTreeSet<FirewallOpening> = kept.chain(missing.iter().copied()).collect();

        let rules: Vec<String> = openings.iter().map(|o| format_nft_rule(chain, o)).collect();
        let edited = managed_block::replace_block(path, text, NFTABLES_BLOCK, &rules)?;
        actions.extend(managed_block::ensure_edited_file(view, path, text, edited, None)?);
    }
    Ok(actions)
}

/// Returns the action that deletes mfsctl's rules for `openings` from `chain`, if there are any.
pub(super) fn nftables_deletion(chain: &str, openings: &[FirewallOpening]) -> Option<HostAction> {
    if openings.is_empty() {
        return None;
    }

    let title = format!("close in nftables' {chain}: {}", format_openings(openings));
    let command = script_command(DELETE_RULES, &Vec::from_iter(chain.split(' ')));
    let comments: String = openings.iter().map(|opening| format_comment(opening) + "\n").collect();
    Some(HostAction::run(title, command).with_stdin(comments))
}

/// Formats the nftables command that inserts an accept rule for `opening` into `chain`.
fn format_nft_rule(chain: &str, opening: &FirewallOpening) -> String {
    let from = opening.source_text().map(|from| format!("ip saddr {from} ")).unwrap_or_default();
    let protocol_match = opening
        .port
        .map_or_else(|| "ip protocol 112".to_owned(), |port| format!("tcp dport {port}"));
    format!("insert rule {chain} {from}{protocol_match} accept {}", format_comment(opening))
}

/// Formats the comment that identifies mfsctl's rule for `opening`.
fn format_comment(opening: &FirewallOpening) -> String {
    format!("comment \"mfsctl: {opening}\"")
}

/// Parses the rules of a chain: mfsctl's by their comments, and those of the administrator's that
/// mfsctl understands.
pub(super) fn parse_nft_rules(lines: &[String]) -> Vec<AllowRule> {
    let parse_own = |line: &str| {
        let (text, _) = line.split_once("comment \"mfsctl: ")?.1.split_once('"')?;
        Some(vec![AllowRule::own(FirewallOpening::parse(text)?)])
    };
    let parsed = lines.iter().filter_map(|line| parse_own(line).or_else(|| parse_foreign(line)));
    parsed.flatten().collect()
}

/// Parses a rule that accepts all traffic or TCP ports from some sources, with no further
/// condition. An example is `ip saddr { 10.0.0.0/24, 10.1.0.0/24 } tcp dport 9419-9422 accept`.
fn parse_foreign(rule: &str) -> Option<Vec<AllowRule>> {
    let mut sources = None;
    let mut traffic = vec![AcceptedTraffic::All];
    let mut rest = rule.split(" comment ").next()?;
    while rest != "accept" {
        let (selector, after) = rest.split_at(rest.match_indices(' ').nth(1)?.0);
        let after = after.trim_start();
        let (value, after) = after
            .strip_prefix("{ ")
            .map_or_else(|| after.split_once(' '), |set| set.split_once(" } "))?;
        match selector {
            "ip saddr" => sources = Some(value),
            "tcp dport" => traffic = parse_port_list(value),
            "ct state" if value == "new" => {}
            _ => return None,
        }
        rest = after;
    }

    let rules_of =
        |source| traffic.iter().filter_map(move |t| AllowRule::foreign(t.clone(), source));
    Some(sources?.split(", ").flat_map(rules_of).collect())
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
