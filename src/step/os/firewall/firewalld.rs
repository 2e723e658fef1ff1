//! Reads and changes the rules of firewalld's zones.

use indexmap::IndexSet;

use super::matching::{
    AcceptedTraffic, AddressRange, AllowRule, EVERYBODY, RuleChanges, address_range, host_range,
    is_covered, parse_port_range,
};
use super::opening::{FirewallNeeds, FirewallOpening, format_openings};
use crate::fact::firewall::FirewallFacts;
use crate::fact::port_filter::parse_prefix;
use crate::inventory::rule::parse_network_range;
use crate::step::HostAction;

const PERMANENT: &str = "--permanent";

/// How one zone differs from what a node needs.
pub(super) struct ZoneChanges<'a> {
    pub zone: &'a str,
    /// Whether the zone receives any traffic that the node needs.
    pub is_used: bool,
    pub runtime: RuleChanges,
    pub permanent: RuleChanges,
}

/// Compares each zone that can receive the node's traffic with `needs`, beginning with
/// `interface_zone`, the zone of the node's interface.
pub(super) fn compare_zones<'a>(
    needs: &FirewallNeeds,
    facts: &'a FirewallFacts,
    interface_zone: &'a str,
    withdraws: bool,
) -> Vec<ZoneChanges<'a>> {
    let bindings = source_bindings(&facts.runtime_rules);
    let zones: IndexSet<&str> =
        [interface_zone].into_iter().chain(bindings.iter().map(|(zone, _)| *zone)).collect();

    // A zone that is bound to a sender's address takes precedence over the interface's zone.
    let receives = |zone: &str, (first, last): AddressRange| {
        let overlaps = |source: &AddressRange| source.0 <= last && first <= source.1;
        let own = needs.own_addresses.iter().copied().map(host_range);
        let bound = bindings.iter().map(|(_, source)| *source).chain(own);

        bindings.iter().any(|(name, source)| *name == zone && overlaps(source))
            || (zone == interface_zone && !is_covered((first, last), bound))
    };
    // An export to everybody adds no zone to those of the nodes.
    let arrives_in = |zone: &str, opening: &FirewallOpening| match opening.source {
        Some(source) => receives(zone, address_range(source)),
        None => needs.other_nodes.iter().any(|node| receives(zone, host_range(*node))),
    };

    let compare = |zone: &'a str| {
        let openings: Vec<FirewallOpening> =
            needs.required.iter().filter(|opening| arrives_in(zone, opening)).copied().collect();
        let [runtime, permanent] = [&facts.runtime_rules, &facts.permanent_rules].map(|lines| {
            let rules = parse_zone_rules(needs, lines_of_zone(lines, zone));
            RuleChanges::new(needs, &openings, &rules, withdraws)
        });
        ZoneChanges { zone, is_used: !openings.is_empty(), runtime, permanent }
    };
    zones.into_iter().map(compare).collect()
}

/// Returns the networks that are bound to a zone, each with the zone's name.
fn source_bindings(lines: &[String]) -> Vec<(&str, AddressRange)> {
    let mut bindings = Vec::new();
    let mut zone = "";
    for line in lines {
        if is_zone_header(line) {
            zone = line.split_whitespace().next().unwrap_or_default();
        } else if let Some(sources) = line.trim_start().strip_prefix("sources:") {
            bindings.extend(
                sources.split_whitespace().filter_map(parse_network_range).map(|net| (zone, net)),
            );
        }
    }
    bindings
}

/// Returns whether a line of `firewall-cmd --list-all-zones` starts a zone, as `public (active)`
/// does.
fn is_zone_header(line: &str) -> bool {
    line.starts_with(|c: char| !c.is_whitespace())
}

/// Returns the lines of `firewall-cmd --list-all-zones` that describe `zone`. The slice is empty if
/// the zone is not listed.
fn lines_of_zone<'a>(lines: &'a [String], zone: &str) -> &'a [String] {
    let mut parts = lines.chunk_by(|_, next| !is_zone_header(next));
    parts
        .find(|part| is_zone_header(&part[0]) && part[0].split_whitespace().next() == Some(zone))
        .unwrap_or_default()
}

/// Returns the actions that add the missing rules to a zone, and then remove the outdated ones.
pub(super) fn zone_actions(changes: &ZoneChanges) -> Vec<HostAction> {
    let ZoneChanges { zone, runtime, permanent, .. } = changes;
    let place = format!("in firewalld's zone {zone}");
    let calls = [
        (format!("open {place}"), "add", None, &runtime.missing),
        (format!("keep open {place} after a reload"), "add", Some(PERMANENT), &permanent.missing),
        (format!("close {place}"), "remove", None, &runtime.outdated),
        (format!("close {place} for good"), "remove", Some(PERMANENT), &permanent.outdated),
    ];

    let to_actions = |(title, verb, option, openings): (String, _, _, &Vec<FirewallOpening>)| {
        firewall_cmd_calls(zone, verb, option, openings, &title)
    };
    calls.into_iter().flat_map(to_actions).collect()
}

/// Returns the `firewall-cmd` calls that open (`verb` is `add`) or close (`remove`) `openings` in
/// `zone`. firewalld accepts any number of rules per call but only of one kind, so ports and rich
/// rules get a call each.
fn firewall_cmd_calls(
    zone: &str,
    verb: &str,
    extra_option: Option<&str>,
    openings: &[FirewallOpening],
    title: &str,
) -> Vec<HostAction> {
    let (plain, rich): (Vec<FirewallOpening>, Vec<FirewallOpening>) =
        openings.iter().partition(|o| o.port.is_some() && o.source.is_none());
    let option = |opening: &FirewallOpening| match (opening.port, opening.source) {
        (Some(_), None) => format!("--{verb}-port={opening}"),
        _ => format!("--{verb}-rich-rule={}", format_rich_rule(opening)),
    };
    let command = |openings: Vec<FirewallOpening>| {
        let head = ["firewall-cmd"].into_iter().chain(extra_option).map(str::to_owned);
        let argv = head.chain([format!("--zone={zone}")]).chain(openings.iter().map(option));
        HostAction::run(format!("{title}: {}", format_openings(&openings)), argv)
    };
    [plain, rich].into_iter().filter(|openings| !openings.is_empty()).map(command).collect()
}

/// Formats `opening` as a firewalld rich rule, exactly as firewalld prints it back.
fn format_rich_rule(opening: &FirewallOpening) -> String {
    let from = opening
        .source_text()
        .map(|from| format!("family=\"ipv4\" source address=\"{from}\" "))
        .unwrap_or_default();
    match opening.port {
        Some(port) => format!("rule {from}port port=\"{port}\" protocol=\"tcp\" accept"),
        None => format!("rule {from}protocol value=\"vrrp\" accept"),
    }
}

/// Parses a zone's output of `--list-all`.
fn parse_zone_rules(needs: &FirewallNeeds, lines: &[String]) -> Vec<AllowRule> {
    let for_everybody = |traffic| AllowRule { traffic, source: EVERYBODY, opening: None };
    let mut rules = Vec::new();
    for line in lines.iter().map(|line| line.trim()) {
        let mut words = line.split_whitespace();
        match words.next() {
            Some("target:") if words.any(|word| word == "ACCEPT") => {
                rules.push(for_everybody(AcceptedTraffic::All));
            }
            Some("protocols:") if words.any(|word| word == "vrrp") => {
                rules.push(for_everybody(AcceptedTraffic::Vrrp));
            }
            Some("ports:") => rules.extend(words.flat_map(|ports| parse_ports(needs, ports))),
            Some("rule") => rules.extend(parse_rich_rule(needs, line)),
            _ => {}
        }
    }
    rules
}

/// Parses `9420/tcp` or `9420-9421/tcp`. Since 0.9 firewalld merges adjacent ports into a range,
/// which counts as mfsctl's if each of its ports does.
fn parse_ports(needs: &FirewallNeeds, text: &str) -> Vec<AllowRule> {
    let Some(ports) = text.strip_suffix("/tcp").and_then(parse_port_range) else {
        return Vec::new();
    };

    let openings = ports.clone().map(|port| FirewallOpening { port: Some(port), source: None });
    if openings.clone().all(|opening| needs.may_have_opened(&opening)) {
        return openings.map(AllowRule::own).collect();
    }
    vec![AllowRule { traffic: AcceptedTraffic::Tcp(ports), source: EVERYBODY, opening: None }]
}

/// Parses a rich rule that accepts all traffic, TCP ports or VRRP from a source.
fn parse_rich_rule(needs: &FirewallNeeds, rule: &str) -> Option<AllowRule> {
    let (from, remainder) =
        rule.strip_prefix("rule family=\"ipv4\" source address=\"")?.split_once("\" ")?;
    let (traffic, port) = match remainder {
        "accept" => (AcceptedTraffic::All, None),
        "protocol value=\"vrrp\" accept" => (AcceptedTraffic::Vrrp, None),
        _ => {
            let ports = remainder.strip_prefix("port port=\"")?;
            let ports = parse_port_range(ports.strip_suffix("\" protocol=\"tcp\" accept")?)?;
            (AcceptedTraffic::Tcp(ports.clone()), Some(*ports.start()))
        }
    };

    let opening = FirewallOpening { port, source: parse_prefix(from) };
    if format_rich_rule(&opening) == rule && needs.may_have_opened(&opening) {
        return Some(AllowRule::own(opening));
    }
    AllowRule::foreign(traffic, from)
}
