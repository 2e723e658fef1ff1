//! Opens the ports that a node's roles need in the firewall that is active there, both now and
//! after a reboot. The entry points are [`required_openings`] and the step in [`STEPS`].
//!
//! Ports that clients and chunkservers use are opened to everybody, because not all clients are in
//! the inventory. Traffic internal to the cluster (replication, VRRP, votes, and the metaloggers'
//! port, which requires no password) is allowed only from the nodes that need it. If the
//! administrator's own rules already admit all other nodes, nothing is opened to further hosts,
//! because the master's port requires no password either.

use std::collections::BTreeSet;
use std::fmt;
use std::net::Ipv4Addr;
use std::ops::RangeInclusive;

use indexmap::IndexSet;
use remote::shell;

use crate::fact::firewall::{FirewallBackend, FirewallFacts};
use crate::fact::ha_agent::master_client_port;
use crate::inventory::layout::high_availability::is_witness;
use crate::inventory::layout::moosefs as moosefs_layout;
use crate::inventory::layout::{NFTABLES_CONF, NFTABLES_CONF_EL};
use crate::inventory::model::{Cluster, Node, NodeRole};
use crate::inventory::rule::parse_network_range;
use crate::step::config::managed_block;
use crate::step::{ActionKind, HostAction, StepDefinition, StepOutcome, StepRefusal, StepView};

/// Name of mfsctl's block in the configuration file of nftables.
pub(in crate::step) const NFTABLES_BLOCK: &str = "firewall";

pub const STEPS: &[StepDefinition] = &[StepDefinition {
    name: "firewall",
    description: "The ports of the node's roles are open in its firewall",
    plan: plan_firewall,
}];

/// Incoming traffic that a node's firewall must allow.
#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord)]
pub struct FirewallOpening {
    /// The TCP port. `None` stands for VRRP.
    pub port: Option<u16>,
    /// The permitted source address. `None` permits every source.
    pub source: Option<Ipv4Addr>,
}

impl fmt::Display for FirewallOpening {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match self.port {
            Some(port) => write!(f, "{port}/tcp")?,
            None => f.write_str("vrrp")?,
        }
        self.source.map_or(Ok(()), |from| write!(f, " from {from}"))
    }
}

/// Returns all incoming traffic that must reach `node`, given its roles, sorted and without
/// duplicates.
pub fn required_openings(cluster: &Cluster, node: &Node) -> Vec<FirewallOpening> {
    let mut openings = BTreeSet::new();
    let addresses_with_role = |role: NodeRole| {
        cluster.nodes_with_role(role).filter(|n| n.name != node.name).map(|n| Some(n.address))
    };
    if node.has_role(NodeRole::Master) {
        openings.extend(
            [moosefs_layout::port_for_chunkservers(cluster), master_client_port(cluster)]
                .map(|port| FirewallOpening { port: Some(port), source: None }),
        );

        let metalogger_port = moosefs_layout::port_for_metaloggers(cluster);
        let downloads_metadata = |other: &&Node| {
            other.name != node.name
                && (other.has_role(NodeRole::Metalogger) || cluster.stores_backups(other))
        };
        let sources =
            cluster.nodes.iter().filter(downloads_metadata).map(|other| Some(other.address));
        openings
            .extend(sources.map(|source| FirewallOpening { port: Some(metalogger_port), source }));
        for peer in addresses_with_role(NodeRole::Master) {
            // The web monitor has no password, so it is opened only to the peer. Any further access
            // is the operator's decision. The HA agent answers its peer on the witness port, and a
            // warm standby connects to the metalogger port.
            let ports = [
                Some(cluster.drbd.port),
                Some(metalogger_port),
                Some(cluster.moosefs.cgi_port),
                Some(cluster.ha.witness_port),
                None,
            ];
            openings.extend(ports.map(|port| FirewallOpening { port, source: peer }));
        }
    }

    if node.has_role(NodeRole::Chunkserver) {
        openings.insert(FirewallOpening {
            port: Some(moosefs_layout::chunkserver_port(node)),
            source: None,
        });
    }

    if is_witness(cluster, node) {
        openings.extend(
            addresses_with_role(NodeRole::Master)
                .map(|from| FirewallOpening { port: Some(cluster.ha.witness_port), source: from }),
        );
    }

    if cluster.runs_jobs(node) {
        // The masters read the results of all jobs, and the other nodes ask the masters whether
        // expiry is paused.
        let connects = |other: &&Node| {
            other.has_role(NodeRole::Master)
                || (node.has_role(NodeRole::Master) && cluster.runs_jobs(other))
        };
        let sources = cluster.nodes.iter().filter(|other| other.name != node.name).filter(connects);
        openings.extend(sources.map(|other| FirewallOpening {
            port: Some(cluster.jobs_port()),
            source: Some(other.address),
        }));
    }
    openings.into_iter().collect()
}

/// Returns the name of the node's firewall, for messages, and the required openings that its
/// running rules do not allow. Returns `None` if no firewall is active or the node uses plain
/// iptables, whose rules mfsctl cannot interpret.
pub fn find_closed_openings(
    cluster: &Cluster,
    node: &Node,
    firewall_facts: &FirewallFacts,
) -> Option<(String, Vec<FirewallOpening>)> {
    find_closed_among(cluster, node, firewall_facts, required_openings(cluster, node))
}

/// Returns the ports of a master that hand out metadata without a password, and that are not known
/// to be closed to all machines that do not need them.
pub fn find_exposed_metadata_ports(
    cluster: &Cluster,
    master: &Node,
    firewall_facts: &FirewallFacts,
) -> Vec<u16> {
    // This address is reserved for documentation, so only a rule for everybody admits it.
    const STRANGER: Ipv4Addr = Ipv4Addr::new(203, 0, 113, 1);
    let required = required_openings(cluster, master);
    let others = cluster
        .nodes
        .iter()
        .filter(|node| node.name != master.name)
        .map(|node| node.address)
        .chain([STRANGER]);

    let is_exposed = |port: &u16| {
        let openings = others
            .clone()
            .map(|address| FirewallOpening { port: Some(*port), source: Some(address) });
        let unneeded: Vec<_> = openings.filter(|opening| !required.contains(opening)).collect();
        find_closed_among(cluster, master, firewall_facts, unneeded.clone())
            .is_none_or(|(_, closed)| closed.len() < unneeded.len())
    };
    [moosefs_layout::port_for_metaloggers(cluster), cluster.moosefs.cgi_port]
        .into_iter()
        .filter(is_exposed)
        .collect()
}

/// Works like [`find_closed_openings`] for any openings.
fn find_closed_among(
    cluster: &Cluster,
    node: &Node,
    firewall_facts: &FirewallFacts,
    required: Vec<FirewallOpening>,
) -> Option<(String, Vec<FirewallOpening>)> {
    let other_nodes = other_node_addresses(cluster, node);
    Some(match &firewall_facts.backend {
        FirewallBackend::Inactive | FirewallBackend::Iptables => return None,
        FirewallBackend::Firewalld(interface_zone) => {
            let zones = openings_by_zone(cluster, firewall_facts, interface_zone, &required);
            let used: Vec<&str> = zones
                .iter()
                .filter(|(_, openings)| !openings.is_empty())
                .map(|(zone, _)| *zone)
                .collect();
            let firewall_name = match used[..] {
                [] => format!("firewalld's zone {interface_zone}"),
                [zone] => format!("firewalld's zone {zone}"),
                _ => format!("firewalld's zones {}", used.join(" and ")),
            };
            let closed: BTreeSet<FirewallOpening> = zones
                .iter()
                .flat_map(|(zone, zone_openings)| {
                    missing_openings(
                        &other_nodes,
                        lines_of_zone(&firewall_facts.runtime_rules, zone),
                        zone_openings,
                        is_open_in_zone,
                    )
                })
                .collect();
            (firewall_name, closed.into_iter().collect())
        }
        FirewallBackend::Ufw => (
            "ufw".to_owned(),
            missing_openings(
                &other_nodes,
                &firewall_facts.runtime_rules,
                &required,
                is_open_in_ufw,
            ),
        ),
        FirewallBackend::Nftables(chain) => (
            format!("nftables' {chain}"),
            missing_openings(
                &other_nodes,
                &firewall_facts.runtime_rules,
                &required,
                is_open_in_nft_chain,
            ),
        ),
    })
}

/// Returns the addresses that must be admitted for a public port to count as open: those of all
/// other nodes.
///
/// In a cluster of two nodes the node's own address is included too. Otherwise mfsctl's own ufw
/// rule for VRRP, which admits all traffic from the peer, would make every port count as open.
fn other_node_addresses(cluster: &Cluster, node: &Node) -> Vec<Ipv4Addr> {
    let is_included = |other: &&Node| other.name != node.name || cluster.nodes.len() < 3;
    cluster.nodes.iter().filter(is_included).map(|other| other.address).collect()
}

/// A function that decides whether the listed rules of a firewall allow an opening. Its first
/// argument is the result of [`other_node_addresses`].
type OpeningPredicate = fn(&[Ipv4Addr], &[String], &FirewallOpening) -> bool;

/// Returns those of the `required` openings that, according to `is_open`, no rule in `lines`
/// allows.
fn missing_openings(
    other_nodes: &[Ipv4Addr],
    lines: &[String],
    required: &[FirewallOpening],
    is_open: OpeningPredicate,
) -> Vec<FirewallOpening> {
    required.iter().filter(|opening| !is_open(other_nodes, lines, opening)).copied().collect()
}

/// Returns whether `allowed_sources` (networks and addresses) include every sender that `opening`
/// needs.
///
/// For a public port it is enough that all other nodes are included: an administrator who restricts
/// the port to them has decided who may connect.
fn sources_cover_opening<'a>(
    other_nodes: &[Ipv4Addr],
    opening: &FirewallOpening,
    allowed_sources: impl Iterator<Item = &'a str>,
) -> bool {
    let networks: Vec<(u32, u32)> = allowed_sources.filter_map(parse_network_range).collect();
    let is_allowed = |address: &Ipv4Addr| {
        networks.iter().any(|(first, last)| (*first..=*last).contains(&u32::from(*address)))
    };
    match &opening.source {
        Some(source) => is_allowed(source),
        None => other_nodes.iter().all(is_allowed),
    }
}

/// Assigns the `required` openings to the firewalld zones that receive their senders' packets.
/// `interface_zone`, the zone of the node's interface, is always the first in the result.
///
/// A zone that is bound to a sender's network takes precedence over the interface's zone. Clients
/// are assumed to come from the networks of the exports; an export to everybody contributes no
/// network.
pub(in crate::step) fn openings_by_zone<'a>(
    cluster: &Cluster,
    firewall_facts: &'a FirewallFacts,
    interface_zone: &'a str,
    required: &[FirewallOpening],
) -> Vec<(&'a str, Vec<FirewallOpening>)> {
    let mut zone_sources: Vec<(&str, (u32, u32))> = Vec::new();
    let mut zone = "";
    for line in &firewall_facts.runtime_rules {
        if is_zone_header(line) {
            zone = line.split_whitespace().next().unwrap_or_default();
        } else if let Some(sources) = line.trim_start().strip_prefix("sources:") {
            zone_sources.extend(
                sources.split_whitespace().filter_map(parse_network_range).map(|net| (zone, net)),
            );
        }
    }

    let host = |address: Ipv4Addr| (u32::from(address), u32::from(address));
    let clients = cluster
        .exports
        .iter()
        .filter_map(|e| parse_network_range(&e.network))
        .filter(|net| *net != (0, u32::MAX));
    let all_senders: Vec<(u32, u32)> =
        cluster.nodes.iter().map(|node| host(node.address)).chain(clients).collect();
    let applies_to_zone = |zone: &str, opening: &FirewallOpening| {
        let senders = opening.source.map_or_else(|| all_senders.clone(), |from| vec![host(from)]);
        senders.iter().any(|(first, last)| {
            let matching_zones: Vec<&str> = zone_sources
                .iter()
                .filter(|(_, net)| net.0 <= *first && *last <= net.1)
                .map(|(zone, _)| *zone)
                .collect();
            matching_zones.contains(&zone) || (matching_zones.is_empty() && zone == interface_zone)
        })
    };

    let names: IndexSet<&str> =
        [interface_zone].into_iter().chain(zone_sources.iter().map(|(zone, _)| *zone)).collect();
    let with_openings = |zone: &'a str| {
        (
            zone,
            required
                .iter()
                .filter(|opening| applies_to_zone(zone, opening))
                .copied()
                .collect::<Vec<FirewallOpening>>(),
        )
    };

    names
        .into_iter()
        .map(with_openings)
        .filter(|(zone, openings)| *zone == interface_zone || !openings.is_empty())
        .collect()
}

/// Returns whether a line of `firewall-cmd --list-all-zones` starts a zone, as `public (active)`
/// does.
fn is_zone_header(line: &str) -> bool {
    line.starts_with(|c: char| !c.is_whitespace())
}

/// Returns the lines of `firewall-cmd --list-all-zones` that describe `zone`. The slice is empty if
/// the zone is not listed.
pub(in crate::step) fn lines_of_zone<'a>(lines: &'a [String], zone: &str) -> &'a [String] {
    let mut parts = lines.chunk_by(|_, next| !is_zone_header(next));
    parts
        .find(|part| is_zone_header(&part[0]) && part[0].split_whitespace().next() == Some(zone))
        .unwrap_or_default()
}

/// Plans the step `firewall`, which opens the ports of the node's roles. With `firewall: no` in the
/// inventory it changes nothing and only reports the commands that would open them.
fn plan_firewall(view: &StepView) -> StepOutcome {
    let required = required_openings(view.cluster, view.node);
    let firewall_facts = &view.facts.firewall;
    let Some((firewall_name, closed)) =
        find_closed_openings(view.cluster, view.node, firewall_facts)
    else {
        return StepOutcome::Unchanged(match firewall_facts.backend {
            FirewallBackend::Iptables => {
                format!(
                    "mfsctl does not change plain iptables rules; they must allow {}",
                    format_openings(&required)
                )
            }
            _ => "found no firewall that drops packets by default".to_owned(),
        });
    };

    match opening_actions(view, &required, &firewall_name, &closed) {
        Err(refusal) => StepOutcome::Refused(refusal),
        Ok(actions) if !view.cluster.firewall && !actions.is_empty() => {
            StepOutcome::Unchanged(format!(
                "with `firewall: no` mfsctl does not change {firewall_name}; these commands would \
                 open the ports: {}",
                format_commands(&actions)
            ))
        }
        Ok(actions) => StepOutcome::from_actions(
            actions,
            format!("{firewall_name} allows {}", format_openings(&required)),
        ),
    }
}

/// Formats openings as a comma-separated list for messages.
pub fn format_openings(openings: &[FirewallOpening]) -> String {
    if openings.is_empty() {
        return "nothing, because nothing is needed".to_owned();
    }
    openings.iter().map(ToString::to_string).collect::<Vec<_>>().join(", ")
}

/// Formats actions as shell commands that the operator can run by hand.
fn format_commands(actions: &[HostAction]) -> String {
    let command = |action: &HostAction| match &action.kind {
        ActionKind::Run(run) => {
            format!("`{}{}`", shell::shell_join(&run.argv), format_here_string(&run.stdin))
        }
        ActionKind::Write(write) => format!("the same lines at the end of {}", write.path),
    };
    actions.iter().map(command).collect::<Vec<_>>().join("; ")
}

/// Formats a command's standard input as a shell here-string (`<<< '...'`), or as an empty string
/// if there is no input.
fn format_here_string(stdin: &[u8]) -> String {
    if stdin.is_empty() {
        String::new()
    } else {
        format!(" <<< {}", shell::shell_quote(String::from_utf8_lossy(stdin).trim_end()))
    }
}

/// Returns the actions that add the missing openings to firewalld, ufw or nftables, in the running
/// rules and in the permanent configuration. `closed` holds those of `required` that the running
/// rules block.
fn opening_actions(
    view: &StepView,
    required: &[FirewallOpening],
    firewall_name: &str,
    closed: &[FirewallOpening],
) -> Result<Vec<HostAction>, StepRefusal> {
    let firewall_facts = &view.facts.firewall;
    Ok(match &firewall_facts.backend {
        FirewallBackend::Inactive | FirewallBackend::Iptables => Vec::new(),
        FirewallBackend::Firewalld(interface_zone) => {
            let mut actions = Vec::new();
            let other_nodes = other_node_addresses(view.cluster, view.node);
            for (zone, zone_openings) in
                openings_by_zone(view.cluster, firewall_facts, interface_zone, required)
            {
                let [now, permanent] =
                    [&firewall_facts.runtime_rules, &firewall_facts.permanent_rules].map(|lines| {
                        missing_openings(
                            &other_nodes,
                            lines_of_zone(lines, zone),
                            &zone_openings,
                            is_open_in_zone,
                        )
                    });

                actions.extend(firewalld_actions(
                    zone,
                    "add",
                    &[],
                    &now,
                    &format!("open in firewalld's zone {zone}"),
                ));

                let title = format!("keep open in firewalld's zone {zone} after a reload");
                actions.extend(firewalld_actions(
                    zone,
                    "add",
                    &["--permanent"],
                    &permanent,
                    &title,
                ));
            }
            actions
        }
        FirewallBackend::Ufw => closed
            .iter()
            .map(|o| {
                HostAction::run(
                    format!("open in ufw: {o}"),
                    format!("ufw {}", format_ufw_rule(o)).split(' '),
                )
            })
            .collect(),
        FirewallBackend::Nftables(chain) => {
            let file = nftables_boot_file(view, chain);
            let mut actions = Vec::new();
            if !closed.is_empty() {
                let rules: String =
                    closed.iter().map(|o| format_nft_rule(chain, o) + "\n").collect();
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
            actions
        }
    })
}

/// Returns the `firewall-cmd` calls that open (`verb` is `add`) or close (`remove`) `openings` in
/// `zone`. firewalld accepts any number of rules per call but only of one kind, so ports and rich
/// rules get a call each.
pub(in crate::step) fn firewalld_actions(
    zone: &str,
    verb: &str,
    extra_options: &[&str],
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
        let head =
            ["firewall-cmd"].into_iter().chain(extra_options.iter().copied()).map(str::to_owned);
        let argv = head.chain([format!("--zone={zone}")]).chain(openings.iter().map(option));
        HostAction::run(format!("{title}: {}", format_openings(&openings)), argv)
    };
    [plain, rich].into_iter().filter(|openings| !openings.is_empty()).map(command).collect()
}

/// Returns whether a firewalld zone has `opening` in exactly the form that mfsctl creates. `lines`
/// is the zone's output of `--list-all`.
///
/// Since 0.9 firewalld merges adjacent ports into a range. Such a range counts if each of its ports
/// is in `all_openings`.
pub(in crate::step) fn zone_has_mfsctl_rule(
    lines: &[String],
    opening: &FirewallOpening,
    all_openings: &[FirewallOpening],
) -> bool {
    let rule = format_rich_rule(opening);
    let is_ours =
        |port: u16| all_openings.contains(&FirewallOpening { port: Some(port), source: None });
    match (opening.port, opening.source) {
        (Some(port), None) => {
            let ports = lines
                .iter()
                .find_map(|l| l.trim_start().strip_prefix("ports:"))
                .unwrap_or_default();
            let mut ranges = ports.split_whitespace().filter_map(parse_tcp_port_range);
            ranges.any(|mut range| range.contains(&port) && range.all(is_ours))
        }
        _ => lines.iter().any(|l| l.trim() == rule),
    }
}

/// Parses `9420-9421/tcp` or `9420/tcp`. Returns `None` for other protocols.
fn parse_tcp_port_range(token: &str) -> Option<RangeInclusive<u16>> {
    parse_port_range(token.strip_suffix("/tcp")?)
}

/// Parses a range such as `9420-9421`, or a single port.
fn parse_port_range(text: &str) -> Option<RangeInclusive<u16>> {
    let (from, to) = text.split_once('-').unwrap_or((text, text));
    Some(from.parse().ok()?..=to.parse().ok()?)
}

/// Returns whether `port` is in a list of ports and ranges, such as `9419-9421, 9425` or ufw's
/// `9419:9421,9425`.
fn is_port_in_list(port: u16, list: &str) -> bool {
    list.replace(':', "-")
        .split(',')
        .filter_map(|part| parse_port_range(part.trim()))
        .any(|range| range.contains(&port))
}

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

/// Formats `opening` as a firewalld rich rule, exactly as firewalld prints it back.
fn format_rich_rule(opening: &FirewallOpening) -> String {
    let from = opening
        .source
        .map(|from| format!("family=\"ipv4\" source address=\"{from}\" "))
        .unwrap_or_default();
    match opening.port {
        Some(port) => format!("rule {from}port port=\"{port}\" protocol=\"tcp\" accept"),
        None => format!("rule {from}protocol value=\"vrrp\" accept"),
    }
}

/// Returns whether a firewalld zone allows `opening`. `lines` is the zone's output of `--list-all`.
fn is_open_in_zone(other_nodes: &[Ipv4Addr], lines: &[String], opening: &FirewallOpening) -> bool {
    let values_of = |key: &str| {
        lines
            .iter()
            .find_map(|l| l.trim_start().strip_prefix(key))
            .unwrap_or_default()
            .split_whitespace()
    };
    let plain = match opening.port {
        Some(port) => {
            values_of("ports:").filter_map(parse_tcp_port_range).any(|range| range.contains(&port))
        }
        None => values_of("protocols:").any(|token| token == "vrrp"),
    };

    let rule = format_rich_rule(opening);
    let open = plain
        || values_of("target:").any(|token| token == "ACCEPT")
        || lines.iter().any(|l| l.trim() == rule);
    open || sources_cover_opening(
        other_nodes,
        opening,
        lines.iter().filter_map(|l| rich_rule_source(l.trim(), opening.port)),
    )
}

/// Returns the source address of a firewalld rich rule if the rule accepts all traffic, or TCP to
/// `port`.
fn rich_rule_source(rule: &str, port: Option<u16>) -> Option<&str> {
    let (from, remainder) =
        rule.strip_prefix("rule family=\"ipv4\" source address=\"")?.split_once("\" ")?;
    let ports = remainder
        .strip_prefix("port port=\"")
        .and_then(|remainder| remainder.strip_suffix("\" protocol=\"tcp\" accept"));
    (remainder == "accept"
        || port.zip(ports).is_some_and(|(port, ports)| is_port_in_list(port, ports)))
    .then_some(from)
}

/// Formats the ufw arguments that allow `opening`. Older versions of ufw do not know VRRP, so for
/// VRRP all traffic from the source address is allowed.
fn format_ufw_rule(opening: &FirewallOpening) -> String {
    match (opening.port, opening.source) {
        (Some(port), None) => format!("allow {port}/tcp"),
        (Some(port), Some(from)) => format!("allow proto tcp from {from} to any port {port}"),
        (None, Some(from)) => format!("allow from {from}"),
        (None, None) => "allow to 224.0.0.18".to_owned(),
    }
}

/// Returns whether the lines of `ufw status` allow `opening`.
fn is_open_in_ufw(other_nodes: &[Ipv4Addr], lines: &[String], opening: &FirewallOpening) -> bool {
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
fn is_open_in_nft_chain(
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

#[cfg(test)]
mod tests {
    //! Tests the planning of the `firewall` step for firewalld, ufw and nftables.

    use super::*;
    use crate::step::testing::{StepFixture, action_argv, planned_actions, render_outcome};

    /// Returns a cluster without witnesses whose node3 has nothing open in the nftables chain
    /// `chain`.
    fn fixture_with_nftables(chain: &str) -> StepFixture {
        let mut world = StepFixture::new();
        world.cluster.ha.witnesses.clear();
        world.facts_mut("node3").firewall.backend = FirewallBackend::Nftables(chain.into());
        world
    }

    /// Returns the lines that firewalld prints for the zone `public` with these ports and rich
    /// rules.
    fn zone_listing(ports: &str, rules: &[String]) -> Vec<String> {
        let head = ["public (active)", "  target: default", "  services: dhcpv6-client ssh"]
            .map(str::to_owned);
        let rest =
            [format!("  ports: {ports}"), "  protocols: ".to_owned(), "  rich rules: ".to_owned()];
        head.into_iter().chain(rest).chain(rules.iter().map(|r| format!("\t{r}"))).collect()
    }

    #[test]
    fn each_role_gets_its_openings() {
        let mut world = StepFixture::new();
        world.cluster.ha.witnesses = vec!["node4".into()];
        let openings_of = |node: &str| {
            format_openings(&required_openings(&world.cluster, world.cluster.node(node).unwrap()))
        };
        assert_eq!(
            openings_of("node1"),
            "vrrp from 172.16.0.42, 7788/tcp from 172.16.0.42, 7799/tcp from 172.16.0.42, 9419/tcp \
             from 172.16.0.42, 9420/tcp, 9421/tcp, 9425/tcp from 172.16.0.42"
        );
        assert_eq!(openings_of("node3"), "9422/tcp");

        let port = world.cluster.ha.witness_port;
        assert!(
            openings_of("node4").contains(&format!("{port}/tcp from 172.16.0.41"))
                && openings_of("node4").contains("9422/tcp")
        );
        assert_eq!(openings_of("node6"), "nothing, because nothing is needed");
    }

    #[test]
    fn without_a_firewall_nothing_is_done() {
        assert!(
            matches!(StepFixture::new().plan("node1", plan_firewall), StepOutcome::Unchanged(reason) if reason == "found no firewall that drops packets by default")
        );
    }

    #[test]
    fn firewalld_gets_runtime_and_permanent_rules_once() {
        let mut world = StepFixture::new();
        world.facts_mut("node1").firewall = FirewallFacts {
            backend: FirewallBackend::Firewalld("public".into()),
            runtime_rules: zone_listing("", &[]),
            permanent_rules: zone_listing("", &[]),
        };

        let outcome = world.plan("node1", plan_firewall);
        let argv: Vec<&[String]> = planned_actions(&outcome).iter().map(action_argv).collect();
        assert_eq!(
            argv[0][..],
            ["firewall-cmd", "--zone=public", "--add-port=9420/tcp", "--add-port=9421/tcp"]
        );
        assert_eq!(
            argv[2][..4],
            ["firewall-cmd", "--permanent", "--zone=public", "--add-port=9420/tcp"]
        );

        let rules: Vec<String> = argv[1]
            .iter()
            .filter_map(|w| w.strip_prefix("--add-rich-rule="))
            .map(str::to_owned)
            .collect();
        assert_eq!(rules.len(), 5);
        assert!(rules.contains(&r#"rule family="ipv4" source address="172.16.0.42" port port="7788" protocol="tcp" accept"#.to_owned()));

        let after = zone_listing("9000-9420/tcp 9421/tcp", &rules);
        world.facts_mut("node1").firewall.runtime_rules.clone_from(&after);
        assert_eq!(
            planned_actions(&world.plan("node1", plan_firewall)).len(),
            2,
            "what is not kept is missing after the next boot"
        );

        world.facts_mut("node1").firewall.permanent_rules = after;
        assert!(matches!(world.plan("node1", plan_firewall), StepOutcome::Unchanged(_)));
    }

    #[test]
    fn port_range_merged_by_firewalld_is_recognised_as_mfsctls() {
        let ours = [9420, 9421].map(|port| FirewallOpening { port: Some(port), source: None });
        let count_recognised = |ports: &str| {
            ours.iter()
                .filter(|opening| zone_has_mfsctl_rule(&zone_listing(ports, &[]), opening, &ours))
                .count()
        };
        assert_eq!(
            [
                count_recognised("9420-9421/tcp"),
                count_recognised("22/tcp 9421/tcp"),
                count_recognised("9420-9422/tcp"),
                count_recognised("")
            ],
            [2, 1, 0, 0]
        );
    }

    #[test]
    fn zone_that_accepts_everything_is_unchanged() {
        let mut world = StepFixture::new();
        let all = vec!["trusted (active)".to_owned(), "  target: ACCEPT".to_owned()];
        world.facts_mut("node1").firewall = FirewallFacts {
            backend: FirewallBackend::Firewalld("trusted".into()),
            runtime_rules: all.clone(),
            permanent_rules: all,
        };
        assert!(matches!(world.plan("node1", plan_firewall), StepOutcome::Unchanged(_)));
    }

    #[test]
    fn source_zone_takes_precedence_over_interface_zone() {
        let mut world = StepFixture::new();
        world.cluster.ha.witnesses.clear();
        let open = |world: &mut StepFixture, internal: &str, public: &str| {
            let text = format!(
                "block\n  target: %%REJECT%%\n  sources: \n\n\
                 internal (active)\n  target: default\n  sources: ipset:nodes\n  sources: \
                 172.16.0.0/24 \n  ports: {internal}\n\n\
                 public (active)\n  target: default\n  interfaces: vec0\n  sources: \n  ports: \
                 {public}\n"
            );
            let now: Vec<String> = text.lines().map(str::to_owned).collect();
            world.facts_mut("node3").firewall = FirewallFacts {
                backend: FirewallBackend::Firewalld("public".into()),
                permanent_rules: now.clone(),
                runtime_rules: now,
            };

            let node = world.cluster.node("node3").unwrap();
            let (keeper, closed) = find_closed_openings(
                &world.cluster,
                node,
                &world.state["node3"].as_ref().unwrap().firewall,
            )
            .unwrap();
            (keeper, format_openings(&closed), render_outcome(&world.plan("node3", plan_firewall)))
        };

        let (keeper, closed, shown) = open(&mut world, "", "9422/tcp");
        assert_eq!((keeper.as_str(), closed.as_str()), ("firewalld's zone internal", "9422/tcp"));
        assert!(
            shown.contains("firewall-cmd --permanent --zone=internal --add-port=9422/tcp")
                && !shown.contains("public"),
            "{shown}"
        );
        assert!(open(&mut world, "9422/tcp", "").2.starts_with("unchanged"));

        world.cluster.exports[0].network = "*".into();
        assert!(
            open(&mut world, "9422/tcp", "").2.starts_with("unchanged"),
            "the zone of all nodes is enough"
        );

        // Clients may come from elsewhere too.
        world.cluster.exports[0].network = "10.9.0.0/16".into();
        let (keeper, closed, shown) = open(&mut world, "9422/tcp", "");
        assert_eq!(
            (keeper.as_str(), closed.as_str()),
            ("firewalld's zones public and internal", "9422/tcp")
        );
        assert!(
            shown.contains("firewall-cmd --zone=public --add-port=9422/tcp")
                && !shown.contains("zone=internal"),
            "{shown}"
        );
    }

    #[test]
    fn firewall_no_changes_nothing_and_reports_the_commands() {
        let mut world = StepFixture::new();
        world.cluster.firewall = false;
        world.facts_mut("node3").firewall = FirewallFacts {
            backend: FirewallBackend::Ufw,
            runtime_rules: vec!["Status: active".into()],
            permanent_rules: Vec::new(),
        };
        let StepOutcome::Unchanged(reason) = world.plan("node3", plan_firewall) else {
            panic!("it acts")
        };
        assert!(reason.ends_with("`ufw allow 9422/tcp`"), "{reason}");
    }

    #[test]
    fn ufw_rules_are_planned_from_its_status() {
        let mut world = StepFixture::new();
        let status = |lines: &[&str]| FirewallFacts {
            backend: FirewallBackend::Ufw,
            runtime_rules: lines.iter().map(|l| (*l).to_owned()).collect(),
            permanent_rules: Vec::new(),
        };
        world.facts_mut("node1").firewall =
            status(&["Status: active", "9420/tcp                   ALLOW       Anywhere"]);

        let shown = render_outcome(&world.plan("node1", plan_firewall));
        assert!(
            !shown.contains("9420")
                && shown.contains("ufw allow 9421/tcp")
                && shown.contains("ufw allow from 172.16.0.42"),
            "{shown}"
        );

        let all = [
            "9420:9421/tcp ALLOW Anywhere",
            "9420/tcp ALLOW Anywhere",
            "9421 ALLOW Anywhere",
            "Anywhere ALLOW 172.16.0.42",
        ];
        world.facts_mut("node1").firewall = status(&all);
        assert!(
            matches!(world.plan("node1", plan_firewall), StepOutcome::Unchanged(_)),
            "{}",
            render_outcome(&world.plan("node1", plan_firewall))
        );
    }

    /// The master's port requires no password, and the first release left all firewalls to their
    /// administrators.
    #[test]
    fn port_restricted_to_the_nodes_is_not_opened_further() {
        let mut world = StepFixture::new();
        world.cluster.ha.witnesses.clear();
        let mut check = |keeper: FirewallBackend, now: Vec<String>, enough: bool| {
            let kept = if matches!(keeper, FirewallBackend::Firewalld(_)) {
                now.clone()
            } else {
                Vec::new()
            };
            world.facts_mut("node3").firewall = FirewallFacts {
                backend: keeper,
                runtime_rules: now.clone(),
                permanent_rules: kept,
            };
            assert_eq!(
                matches!(world.plan("node3", plan_firewall), StepOutcome::Unchanged(_)),
                enough,
                "{now:?}"
            );
        };

        // The list lacks node3's own address, because no administrator adds a rule for a node on
        // that node itself.
        let others = [41, 42, 44, 45, 11, 12, 13]
            .map(|last| format!("Anywhere ALLOW 172.16.0.{last}"))
            .join("\n");
        let others = others.as_str();
        let but_one = others.rsplit_once('\n').unwrap().0;
        for (rule, enough) in [
            ("Anywhere ALLOW 172.16.0.0/24", true),
            ("Anywhere ALLOW 172.16.0.0/24/tcp", true),
            ("Anywhere ALLOW 0.0.0.0/0", true),
            ("9419:9422/tcp ALLOW 172.16.0.0/24", true),
            ("9419:9420,9422/tcp ALLOW 172.16.0.0/24", true),
            ("9421,9422/udp ALLOW 172.16.0.0/24", false),
            ("9421/tcp ALLOW 172.16.0.0/24", false),
            ("Anywhere ALLOW 172.16.0.8/29\n9422 ALLOW 172.16.0.40/29", true),
            ("Anywhere ALLOW 172.16.0.8/29\n9421 ALLOW 172.16.0.40/29", false),
            ("Anywhere ALLOW 172.16.0.40/30", false),
            ("Anywhere ALLOW 172.16.0.42", false),
            (others, true),
            (but_one, false),
        ] {
            check(FirewallBackend::Ufw, rule.lines().map(str::to_owned).collect(), enough);
        }

        for (what, enough) in [
            ("accept", true),
            (r#"port port="9419-9422" protocol="tcp" accept"#, true),
            (r#"port port="9421" protocol="tcp" accept"#, false),
            (r#"service name="ssh" accept"#, false),
            ("drop", false),
        ] {
            let rule = format!(r#"rule family="ipv4" source address="172.16.0.0/24" {what}"#);
            check(FirewallBackend::Firewalld("public".into()), zone_listing("", &[rule]), enough);
        }

        for (rule, enough) in [
            ("ip saddr 172.16.0.0/24 accept", true),
            ("ip saddr 172.16.0.0/24 accept comment \"cluster\"", true),
            (
                "ip saddr { 172.16.0.8/29, 172.16.0.40/29 } tcp dport { 9419-9422, 9425 } accept",
                true,
            ),
            ("ct state new tcp dport 9422 ip saddr 172.16.0.0/24 accept", true),
            ("ip saddr 172.16.0.0/24 tcp dport 9421 accept", false),
            ("ip saddr 172.16.0.0/24 udp dport 9422 accept", false),
            ("ip saddr != 172.16.0.0/24 accept", false),
            ("iifname \"eth1\" ip saddr 172.16.0.0/24 accept", false),
        ] {
            check(
                FirewallBackend::Nftables("inet filter input".into()),
                vec![rule.to_owned()],
                enough,
            );
        }
    }

    #[test]
    fn nftables_rules_are_persisted_only_if_the_file_defines_the_chain() {
        let mut world = fixture_with_nftables("inet filter input");
        world.set_file("node3", NFTABLES_CONF, "include \"/etc/site.nft\"\n", 0o755);
        assert_eq!(
            planned_actions(&world.plan("node3", plan_firewall)).len(),
            1,
            "a rule for a chain that is made elsewhere would break the file"
        );
        assert!(
            planned_actions(&world.plan("node3", plan_firewall))[0]
                .title
                .contains("only until the next boot")
        );

        let chain = "chain input {\n\t\ttype filter hook input priority 0; policy drop;\n\t}\n";
        let rules =
            format!("#!/usr/sbin/nft -f\nflush ruleset\ntable inet filter {{\n\t{chain}}}\n");
        world.set_file("node3", NFTABLES_CONF, &rules, 0o755);

        let outcome = world.plan("node3", plan_firewall);
        let rule = "insert rule inet filter input tcp dport 9422 accept comment \"mfsctl: \
                    9422/tcp\"";
        assert!(render_outcome(&outcome).contains(rule), "{}", render_outcome(&outcome));
        assert_eq!(planned_actions(&outcome).len(), 2);

        world.apply_writes("node3", &outcome);
        world.facts_mut("node3").firewall.runtime_rules =
            vec!["tcp dport 9422 accept comment \"mfsctl: 9422/tcp\"".into()];
        assert!(matches!(world.plan("node3", plan_firewall), StepOutcome::Unchanged(_)));
    }

    #[test]
    fn rules_are_persisted_for_the_chain_included_on_enterprise_linux() {
        let mut world = fixture_with_nftables("inet nftables_svc INPUT");
        world.set_file("node3", NFTABLES_CONF_EL, "# include \"/etc/nftables/main.nft\"\n", 0o600);
        assert_eq!(
            planned_actions(&world.plan("node3", plan_firewall)).len(),
            1,
            "it is not included"
        );
        world.set_file("node3", NFTABLES_CONF_EL, "include \"/etc/nftables/main.nft\"\n", 0o600);
        let outcome = world.plan("node3", plan_firewall);
        assert!(
            planned_actions(&outcome).len() == 2
                && !planned_actions(&outcome)[0].title.contains("boot"),
            "{}",
            render_outcome(&outcome)
        );
    }

    #[test]
    fn the_peer_reaches_the_metalogger_port_without_a_metalogger_role() {
        let mut world = StepFixture::new();
        world.node_mut("node2").roles.remove(&NodeRole::Metalogger);
        let openings = format_openings(&required_openings(
            &world.cluster,
            world.cluster.node("node1").unwrap(),
        ));
        assert!(openings.contains("9419/tcp from 172.16.0.42"), "{openings}");
    }

    #[test]
    fn metadata_ports_are_exposed_unless_the_firewall_admits_only_their_users() {
        let cluster = crate::step::testing::reference_cluster();
        let [master, peer] = cluster.masters();
        let exposed = |backend, rule: &str| {
            let facts = FirewallFacts {
                backend,
                runtime_rules: vec![rule.to_owned()],
                ..FirewallFacts::default()
            };
            find_exposed_metadata_ports(&cluster, master, &facts)
        };

        assert_eq!(exposed(FirewallBackend::Inactive, ""), [9419, 9425]);
        assert_eq!(exposed(FirewallBackend::Ufw, "9419/tcp ALLOW Anywhere"), [9419]);
        assert_eq!(
            exposed(
                FirewallBackend::Ufw,
                &format!("9425/tcp ALLOW {}", cluster.node("node6").unwrap().address)
            ),
            [9425]
        );
        assert_eq!(
            exposed(FirewallBackend::Ufw, &format!("9419/tcp ALLOW {}", peer.address)),
            [0_u16; 0]
        );
    }
}
