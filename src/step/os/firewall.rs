//! What a node's roles need to be let in, opened in the firewall that is active there: now and after a boot.
//!
//! Ports that clients and chunkservers use are opened for everybody, as clients are not all in the inventory; what belongs to the
//! cluster alone (replication, VRRP, votes, and the metaloggers' port, which asks for no password) only for the nodes that need it.
//! Where somebody's own rules let in all other nodes, nothing is opened for others: the master's port asks for no password either.

use std::collections::BTreeSet;
use std::fmt;
use std::net::Ipv4Addr;
use std::ops::RangeInclusive;

use indexmap::IndexSet;

use crate::fact::firewall::{Firewall, Keeper};
use crate::fact::takeover::master_port;
use crate::inventory::layout::moosefs as mfs;
use crate::inventory::layout::takeover::is_witness;
use crate::inventory::layout::{NFTABLES_CONF, NFTABLES_CONF_EL};
use crate::inventory::model::{Cluster, Node, Role};
use crate::inventory::rule::network;
use crate::remote::shell;
use crate::step::config::managed;
use crate::step::{Action, ActionKind, Outcome, Refusal, StepDef, View};

/// Name of our block in nftables' file.
pub(in crate::step) const BLOCK: &str = "firewall";

pub const STEPS: &[StepDef] =
    &[StepDef { name: "firewall", about: "The ports of the node's roles are open in its firewall", plan: firewall }];

/// Something to be let in.
#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord)]
pub struct Opening {
    /// A TCP port; `None` is VRRP.
    pub port: Option<u16>,
    /// From where; `None` is from everywhere.
    pub from: Option<Ipv4Addr>,
}

impl fmt::Display for Opening {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match self.port {
            Some(port) => write!(f, "{port}/tcp")?,
            None => f.write_str("vrrp")?,
        }
        self.from.map_or(Ok(()), |from| write!(f, " from {from}"))
    }
}

/// Everything that must reach a node.
pub fn openings(cluster: &Cluster, node: &Node) -> Vec<Opening> {
    let mut all = BTreeSet::new();
    let others = |role: Role| cluster.with_role(role).filter(|n| n.name != node.name).map(|n| Some(n.address));
    if node.is(Role::Master) {
        all.extend([mfs::port_for_chunkservers(cluster), master_port(cluster)].map(|port| Opening { port: Some(port), from: None }));
        let loggers = mfs::port_for_metaloggers(cluster);
        all.extend(others(Role::Metalogger).map(|from| Opening { port: Some(loggers), from }));
        for peer in others(Role::Master) {
            // The web monitor has no password: who else may use it is the operator's to say.
            all.extend([Some(cluster.drbd.port), Some(cluster.moosefs.cgi_port), None].map(|port| Opening { port, from: peer }));
        }
    }
    if node.is(Role::Chunkserver) {
        all.insert(Opening { port: Some(mfs::chunkserver_port(node)), from: None });
    }
    if is_witness(cluster, node) {
        all.extend(others(Role::Master).map(|from| Opening { port: Some(cluster.ha.witness_port), from }));
    }
    all.into_iter().collect()
}

/// Who keeps a node's rules, and what they do not let in now; `None` where there is nobody that this program knows how to ask.
pub fn closed(cluster: &Cluster, node: &Node, found: &Firewall) -> Option<(String, Vec<Opening>)> {
    let (wanted, others) = (openings(cluster, node), others(cluster, node));
    Some(match &found.keeper {
        Keeper::Nobody | Keeper::Iptables => return None,
        Keeper::Firewalld(own) => {
            let zones = zones(cluster, found, own, &wanted);
            let used: Vec<&str> = zones.iter().filter(|(_, openings)| !openings.is_empty()).map(|(zone, _)| *zone).collect();
            let keeper = match used[..] {
                [] => format!("firewalld's zone {own}"),
                [zone] => format!("firewalld's zone {zone}"),
                _ => format!("firewalld's zones {}", used.join(" and ")),
            };
            let closed: BTreeSet<Opening> =
                zones.iter().flat_map(|(zone, here)| lacking(&others, part(&found.now, zone), here, in_zone)).collect();
            (keeper, closed.into_iter().collect())
        }
        Keeper::Ufw => ("ufw".to_owned(), lacking(&others, &found.now, &wanted, in_ufw)),
        Keeper::Nftables(chain) => (format!("nftables' {chain}"), lacking(&others, &found.now, &wanted, in_chain)),
    })
}

/// The nodes that must get through where something is for everybody. In a cluster of two both count: one rule of ours in ufw, that for VRRP,
/// lets in all of the other one.
fn others(cluster: &Cluster, node: &Node) -> Vec<Ipv4Addr> {
    let counts = |other: &&Node| other.name != node.name || cluster.nodes.len() < 3;
    cluster.nodes.iter().filter(counts).map(|other| other.address).collect()
}

/// Whether the lines of a firewall let something in; the first argument is [`others`].
type IsOpen = fn(&[Ipv4Addr], &[String], &Opening) -> bool;

/// Those that no rule lets in.
fn lacking(others: &[Ipv4Addr], lines: &[String], wanted: &[Opening], is_open: IsOpen) -> Vec<Opening> {
    wanted.iter().filter(|opening| !is_open(others, lines, opening)).copied().collect()
}

/// Whether it is enough to let in these networks and addresses. Of what is for everybody, those of the other nodes are: whoever limits it
/// to them says who may come.
fn are_enough<'a>(others: &[Ipv4Addr], opening: &Opening, from: impl Iterator<Item = &'a str>) -> bool {
    let networks: Vec<(u32, u32)> = from.filter_map(network).collect();
    let is_in = |address: &Ipv4Addr| networks.iter().any(|(first, last)| (*first..=*last).contains(&u32::from(*address)));
    match &opening.from {
        Some(own) => is_in(own),
        None => others.iter().all(is_in),
    }
}

/// What is to be open in which of firewalld's zones; that of the node's interface, `own`, comes first. One that is bound to the network
/// of a sender gets its packets before that. Clients come from the networks of the exports; an export to everybody names none.
pub(in crate::step) fn zones<'a>(cluster: &Cluster, found: &'a Firewall, own: &'a str, wanted: &[Opening]) -> Vec<(&'a str, Vec<Opening>)> {
    let mut bound: Vec<(&str, (u32, u32))> = Vec::new();
    let mut zone = "";
    for line in &found.now {
        if is_head(line) {
            zone = line.split_whitespace().next().unwrap_or_default();
        } else if let Some(sources) = line.trim_start().strip_prefix("sources:") {
            bound.extend(sources.split_whitespace().filter_map(network).map(|net| (zone, net)));
        }
    }
    let host = |address: Ipv4Addr| (u32::from(address), u32::from(address));
    let clients = cluster.exports.iter().filter_map(|e| network(&e.network)).filter(|net| *net != (0, u32::MAX));
    let all: Vec<(u32, u32)> = cluster.nodes.iter().map(|node| host(node.address)).chain(clients).collect();
    let is_for = |zone: &str, opening: &Opening| {
        let senders = opening.from.map_or_else(|| all.clone(), |from| vec![host(from)]);
        senders.iter().any(|(first, last)| {
            let holders: Vec<&str> = bound.iter().filter(|(_, net)| net.0 <= *first && *last <= net.1).map(|(zone, _)| *zone).collect();
            holders.contains(&zone) || (holders.is_empty() && zone == own)
        })
    };
    let names: IndexSet<&str> = [own].into_iter().chain(bound.iter().map(|(zone, _)| *zone)).collect();
    let here = |zone: &'a str| (zone, wanted.iter().filter(|opening| is_for(zone, opening)).copied().collect::<Vec<Opening>>());
    names.into_iter().map(here).filter(|(zone, openings)| *zone == own || !openings.is_empty()).collect()
}

/// Whether a line of `--list-all-zones` begins a zone: `public (active)`.
fn is_head(line: &str) -> bool {
    line.starts_with(|c: char| !c.is_whitespace())
}

/// One zone's lines of `--list-all-zones`.
pub(in crate::step) fn part<'a>(lines: &'a [String], zone: &str) -> &'a [String] {
    let mut parts = lines.chunk_by(|_, next| !is_head(next));
    parts.find(|part| is_head(&part[0]) && part[0].split_whitespace().next() == Some(zone)).unwrap_or_default()
}

fn firewall(view: &View) -> Outcome {
    let wanted = openings(view.cluster, view.node);
    let found = &view.facts.firewall;
    let Some((keeper, closed)) = closed(view.cluster, view.node, found) else {
        return Outcome::Unchanged(match found.keeper {
            Keeper::Iptables => format!("mfsctl does not change plain iptables rules; they must allow {}", list(&wanted)),
            _ => "no firewall blocks anything here".to_owned(),
        });
    };
    match actions(view, &wanted, &keeper, &closed) {
        Err(refusal) => Outcome::Refused(refusal),
        Ok(actions) if !view.cluster.firewall && !actions.is_empty() => Outcome::Unchanged(format!(
            "with `firewall: no` mfsctl does not change {keeper}; these commands would open the ports: {}",
            commands(&actions)
        )),
        Ok(actions) => Outcome::from_actions(actions, format!("{keeper} allows {}", list(&wanted))),
    }
}

/// Openings for people.
pub fn list(openings: &[Opening]) -> String {
    if openings.is_empty() {
        return "nothing, because nothing is needed".to_owned();
    }
    openings.iter().map(ToString::to_string).collect::<Vec<_>>().join(", ")
}

/// The commands of actions, for people.
fn commands(actions: &[Action]) -> String {
    let command = |action: &Action| match &action.kind {
        ActionKind::Run(run) => format!("`{}{}`", shell::join(&run.argv), input(&run.stdin)),
        ActionKind::Write(write) => format!("the same lines at the end of {}", write.path),
    };
    actions.iter().map(command).collect::<Vec<_>>().join("; ")
}

fn input(stdin: &[u8]) -> String {
    if stdin.is_empty() { String::new() } else { format!(" <<< {}", shell::quote(String::from_utf8_lossy(stdin).trim_end())) }
}

fn actions(view: &View, wanted: &[Opening], keeper: &str, closed: &[Opening]) -> Result<Vec<Action>, Refusal> {
    let found = &view.facts.firewall;
    Ok(match &found.keeper {
        Keeper::Nobody | Keeper::Iptables => Vec::new(),
        Keeper::Firewalld(own) => {
            let (mut actions, others) = (Vec::new(), others(view.cluster, view.node));
            for (zone, here) in zones(view.cluster, found, own, wanted) {
                let [now, kept] = [&found.now, &found.kept].map(|lines| lacking(&others, part(lines, zone), &here, in_zone));
                actions.extend(firewalld(zone, "add", &[], &now, &format!("open in firewalld's zone {zone}")));
                let title = format!("keep open in firewalld's zone {zone} after a reload");
                actions.extend(firewalld(zone, "add", &["--permanent"], &kept, &title));
            }
            actions
        }
        Keeper::Ufw => closed.iter().map(|o| Action::run(format!("open in ufw: {o}"), format!("ufw {}", ufw_rule(o)).split(' '))).collect(),
        Keeper::Nftables(chain) => {
            let file = nftables_file(view, chain);
            let mut actions = Vec::new();
            if !closed.is_empty() {
                let rules: String = closed.iter().map(|o| nft(chain, o) + "\n").collect();
                let until = if file.is_some() { "" } else { "; only until the next boot: add these rules where that chain is made" };
                actions.push(Action::run(format!("open in {keeper}: {}{until}", list(closed)), ["nft", "-f", "-"]).input(rules));
            }
            if let Some((path, text)) = file {
                let needed = wanted.iter().filter(|o| closed.contains(o) || has_own(&found.now, o));
                let rules: Vec<String> = needed.map(|o| nft(chain, o)).collect();
                let edited = managed::with_block(path, text, BLOCK, &rules)?;
                actions.extend(managed::edit(view, path, text, edited, None)?);
            }
            actions
        }
    })
}

/// Opens (`add`) or closes (`remove`) in a zone. firewalld takes one kind of rule a call, and as many of it as one likes.
pub(in crate::step) fn firewalld(zone: &str, verb: &str, how: &[&str], openings: &[Opening], title: &str) -> Vec<Action> {
    let (plain, rich): (Vec<Opening>, Vec<Opening>) = openings.iter().partition(|o| o.port.is_some() && o.from.is_none());
    let option = |opening: &Opening| match (opening.port, opening.from) {
        (Some(_), None) => format!("--{verb}-port={opening}"),
        _ => format!("--{verb}-rich-rule={}", rich_rule(opening)),
    };
    let command = |openings: Vec<Opening>| {
        let head = ["firewall-cmd"].into_iter().chain(how.iter().copied()).map(str::to_owned);
        let argv = head.chain([format!("--zone={zone}")]).chain(openings.iter().map(option));
        Action::run(format!("{title}: {}", list(&openings)), argv)
    };
    [plain, rich].into_iter().filter(|openings| !openings.is_empty()).map(command).collect()
}

/// Whether a zone has an opening in just the form in which mfsctl makes it: lines of `--list-all`. firewalld joins neighbouring ports to
/// one range (since 0.9): one of nothing but `ours` is.
pub(in crate::step) fn is_zones_own(lines: &[String], opening: &Opening, ours: &[Opening]) -> bool {
    let rule = rich_rule(opening);
    let is_ours = |port: u16| ours.contains(&Opening { port: Some(port), from: None });
    match (opening.port, opening.from) {
        (Some(port), None) => {
            let ports = lines.iter().find_map(|l| l.trim_start().strip_prefix("ports:")).unwrap_or_default();
            let mut ranges = ports.split_whitespace().filter_map(range);
            ranges.any(|mut range| range.contains(&port) && range.all(is_ours))
        }
        _ => lines.iter().any(|l| l.trim() == rule),
    }
}

/// `9420-9421/tcp`, or a single port.
fn range(word: &str) -> Option<RangeInclusive<u16>> {
    ports(word.strip_suffix("/tcp")?)
}

/// `9420-9421`, or a single port.
fn ports(text: &str) -> Option<RangeInclusive<u16>> {
    let (from, to) = text.split_once('-').unwrap_or((text, text));
    Some(from.parse().ok()?..=to.parse().ok()?)
}

/// Whether a port is in a list: `9419-9421, 9425`, or `9419:9421,9425` as ufw writes it.
fn is_among(port: u16, list: &str) -> bool {
    list.replace(':', "-").split(',').filter_map(|part| ports(part.trim())).any(|range| range.contains(&port))
}

/// Deletes an opening of a port from ufw.
pub(in crate::step) fn close_ufw(opening: &Opening) -> Action {
    Action::run(format!("close in ufw: {opening}"), format!("ufw delete {}", ufw_rule(opening)).split(' '))
}

/// Whether ufw has an opening of just this port; what lets in all of another node may be somebody's own.
pub(in crate::step) fn is_ufws_own(lines: &[String], opening: &Opening) -> bool {
    let Some(port) = opening.port else { return false };
    let source = opening.from.map_or_else(|| "Anywhere".to_owned(), |from| from.to_string());
    allowed(lines).any(|(to, from)| to == format!("{port}/tcp") && from == source)
}

/// Where to and from where the lines of `ufw status` let something in: `TO  ALLOW  FROM`.
fn allowed(lines: &[String]) -> impl Iterator<Item = (&str, &str)> {
    lines.iter().filter_map(|line| match line.split_whitespace().filter(|w| *w != "IN").collect::<Vec<_>>()[..] {
        [to, "ALLOW", from, ..] => Some((to, from)),
        _ => None,
    })
}

/// As firewalld prints it again.
fn rich_rule(opening: &Opening) -> String {
    let from = opening.from.map(|from| format!("family=\"ipv4\" source address=\"{from}\" ")).unwrap_or_default();
    match opening.port {
        Some(port) => format!("rule {from}port port=\"{port}\" protocol=\"tcp\" accept"),
        None => format!("rule {from}protocol value=\"vrrp\" accept"),
    }
}

/// Whether firewalld's zone lets it in: lines of `--list-all`.
fn in_zone(others: &[Ipv4Addr], lines: &[String], opening: &Opening) -> bool {
    let words = |key: &str| lines.iter().find_map(|l| l.trim_start().strip_prefix(key)).unwrap_or_default().split_whitespace();
    let plain = match opening.port {
        Some(port) => words("ports:").filter_map(range).any(|range| range.contains(&port)),
        None => words("protocols:").any(|word| word == "vrrp"),
    };
    let rule = rich_rule(opening);
    let open = plain || words("target:").any(|word| word == "ACCEPT") || lines.iter().any(|l| l.trim() == rule);
    open || are_enough(others, opening, lines.iter().filter_map(|l| accepted(l.trim(), opening.port)))
}

/// From where a rich rule lets in everything, or TCP to this port.
fn accepted(rule: &str, port: Option<u16>) -> Option<&str> {
    let (from, what) = rule.strip_prefix("rule family=\"ipv4\" source address=\"")?.split_once("\" ")?;
    let ports = what.strip_prefix("port port=\"").and_then(|what| what.strip_suffix("\" protocol=\"tcp\" accept"));
    (what == "accept" || port.zip(ports).is_some_and(|(port, ports)| is_among(port, ports))).then_some(from)
}

/// ufw knows no VRRP in older versions: everything is let in from that address then.
fn ufw_rule(opening: &Opening) -> String {
    match (opening.port, opening.from) {
        (Some(port), None) => format!("allow {port}/tcp"),
        (Some(port), Some(from)) => format!("allow proto tcp from {from} to any port {port}"),
        (None, Some(from)) => format!("allow from {from}"),
        (None, None) => "allow to 224.0.0.18".to_owned(),
    }
}

fn in_ufw(others: &[Ipv4Addr], lines: &[String], opening: &Opening) -> bool {
    let has_port = |to: &str| match (opening.port, to.split_once('/')) {
        (Some(port), None) => is_among(port, to),
        (Some(port), Some((ports, "tcp"))) => is_among(port, ports),
        _ => false,
    };
    let from: Vec<&str> = allowed(lines).filter_map(|(to, from)| (to == "Anywhere" || has_port(to)).then_some(from)).collect();
    // `10.0.0.0/24/tcp` is all of TCP from there.
    let sources = from.iter().copied().map(|from| from.strip_suffix("/tcp").filter(|_| opening.port.is_some()).unwrap_or(from));
    from.contains(&"Anywhere") || are_enough(others, opening, sources)
}

/// The rule for nftables; its comment is how it is found again.
fn nft(chain: &str, opening: &Opening) -> String {
    let from = opening.from.map(|from| format!("ip saddr {from} ")).unwrap_or_default();
    let what = opening.port.map_or_else(|| "ip protocol 112".to_owned(), |port| format!("tcp dport {port}"));
    format!("insert rule {chain} {from}{what} accept comment \"mfsctl: {opening}\"")
}

fn in_chain(others: &[Ipv4Addr], lines: &[String], opening: &Opening) -> bool {
    let from = lines.iter().filter_map(|line| let_in(line, opening.port)).flat_map(|from| from.split(", "));
    has_own(lines, opening) || are_enough(others, opening, from)
}

/// Whether nftables has our rule for it.
fn has_own(lines: &[String], opening: &Opening) -> bool {
    let comment = format!("comment \"mfsctl: {opening}\"");
    lines.iter().any(|line| line.contains(&comment))
}

/// From where a rule of nftables lets in everything, or TCP to this port, on no other condition:
/// `ip saddr { 10.0.0.0/24, 10.1.0.0/24 } tcp dport 9419-9422 accept`.
fn let_in(rule: &str, port: Option<u16>) -> Option<&str> {
    let (mut from, mut rest) = (None, rule.split(" comment ").next()?);
    while rest != "accept" {
        let (what, after) = rest.split_at(rest.match_indices(' ').nth(1)?.0);
        let after = after.trim_start();
        let (value, after) = after.strip_prefix("{ ").map_or_else(|| after.split_once(' '), |set| set.split_once(" } "))?;
        match what {
            "ip saddr" => from = Some(value),
            "tcp dport" if port.is_some_and(|port| is_among(port, value)) => {}
            "ct state" if value == "new" => {}
            _ => return None,
        }
        rest = after;
    }
    from
}

/// The file that nftables loads at boot, if the chain is made there: our rules come at its end. One for a chain that is made elsewhere
/// would keep the whole file from being loaded.
fn nftables_file<'a>(view: &View<'a>, chain: &str) -> Option<(&'static str, &'a str)> {
    let [family, table, name] = chain.split(' ').collect::<Vec<_>>()[..] else { return None };
    let (path, text) = [NFTABLES_CONF_EL, NFTABLES_CONF].into_iter().find_map(|path| Some((path, view.facts.files.content(path)?)))?;
    let words: Vec<&str> = text.split_whitespace().collect();
    let here = words.windows(3).any(|w| w == ["table", family, table]) && words.windows(2).any(|w| w == ["chain", name]);
    // Enterprise Linux brings this chain in a file to be included.
    let included = chain == "inet nftables_svc INPUT" && text.lines().any(|line| line.trim() == r#"include "/etc/nftables/main.nft""#);
    (here || included).then_some((path, text))
}

#[cfg(test)]
#[path = "firewall_tests.rs"]
mod tests;
