//! The settings of the takeover script, and how its witnesses change without anybody's votes counting twice.

use std::collections::BTreeSet;
use std::net::Ipv4Addr;
use std::time::Duration;

use ipnet::Ipv4Net;
use serde_json::json;

use super::voters::voters;
use super::{keepalived, port, seal};
use crate::fact::HostFacts;
use crate::fact::drbd_status::DrbdResource;
use crate::fact::takeover::master_port;
use crate::inventory::layout::takeover as at;
use crate::inventory::model::{Cluster, Node, Role};
use crate::remote::shell::quote;
use crate::step::config::file::{ManagedFile, assigned};
use crate::step::config::template;
use crate::step::{self, Refusal, View};

const CONF: &str = include_str!("../../../../playbooks/files/mfs-ha.conf");
/// A list of before without any witness.
const NONE: &str = "none";
/// The bits of `takeover::Witnesses`.
const MOST_WITNESSES: usize = 128;

type List = BTreeSet<String>;

/// Whom a master asks for its votes, as the settings on it say.
struct Asked {
    witnesses: List,
    /// Lists of before: a majority of each is needed too.
    earlier: BTreeSet<List>,
}

impl Asked {
    /// `None` where there are no settings.
    fn found(facts: &HostFacts) -> Option<Self> {
        Self::read(facts.files.content(at::HA_CONF)?)
    }

    /// `None` where the text names no witnesses, not even none.
    fn read(text: &str) -> Option<Self> {
        let lists = assigned(text, "EARLIER=").unwrap_or_default().split(';').map(str::trim).filter(|l| !l.is_empty());
        Some(Self { witnesses: list(assigned(text, "WITNESSES=")?), earlier: lists.map(list).collect() })
    }
}

/// The lists of before whose majorities this master needs too. While the witnesses change those are needed until the other
/// master asks the new ones as well: two masters with different lists could each win their own.
fn earlier(view: &View, wanted: &List) -> Result<BTreeSet<List>, Refusal> {
    let Some(mut found) = Asked::found(view.facts) else { return Ok(BTreeSet::new()) };
    if found.witnesses != *wanted && !only_moved(view, &found.witnesses) {
        if let Some(why) = unsettled(view.cluster, view.facts) {
            return Err(Refusal {
                found: format!("the witnesses cannot be changed while {why}: the other master could get the votes of the new ones"),
                fix: "wait until `mfsctl ha status` shows that both are up to date and no master holds the votes, then run this again; if \
                      they do not connect, run `mfsctl provision --limit masters --only drbd` first"
                    .to_owned(),
            });
        }
        found.earlier.insert(found.witnesses);
        found.earlier.remove(wanted);
    } else if unsettled(view.cluster, view.facts).is_none() && peer_asks(view, wanted) {
        found.earlier.clear();
    }
    Ok(found.earlier)
}

fn list(words: &str) -> List {
    words.split_whitespace().filter(|w| *w != NONE).map(str::to_owned).collect()
}

/// Why nothing may change about whom a master asks.
fn unsettled(cluster: &Cluster, master: &HostFacts) -> Option<&'static str> {
    if !master.drbd.resource(cluster).is_some_and(DrbdResource::in_sync) {
        return Some("replication is not in sync");
    }
    master.takeover.holding.then_some("this node holds the votes of the current witnesses")
}

/// The address at which a witness answers, by its own unit; after a move that is the earlier one until `provision` changes it.
fn listens_at(witness: &HostFacts) -> Option<String> {
    let stream = witness.files.content(at::WITNESS_SOCKET_FILE)?.lines().find_map(|line| line.strip_prefix("ListenStream="))?;
    stream.rsplit_once(':').map(|(address, _)| address.to_owned())
}

/// Whether a list has the very machines of the inventory by their earlier addresses. They keep their votes: two majorities of them have one
/// in common, whichever addresses each master uses.
fn only_moved(view: &View, found: &List) -> bool {
    let before = |node: &Node| listens_at(step::facts_of(view.state, &node.name)?);
    voters(view).map(before).collect::<Option<List>>().is_some_and(|before| before == *found)
}

/// Whether the other master asks those witnesses, and all of it that runs there knows.
fn peer_asks(view: &View, wanted: &List) -> bool {
    let peer = view.peer_facts();
    peer.is_some_and(|facts| !facts.pending.contains(at::MARK_HA) && Asked::found(facts).is_some_and(|asked| asked.witnesses == *wanted))
}

/// Whether surely no master asks this node for its votes, nor what runs there, nor needs them. Not where one cannot be seen, or none has
/// settings yet.
pub fn is_asked_by_nobody(view: &View) -> bool {
    let addresses: List = listens_at(view.facts).into_iter().chain([view.node.address.to_string()]).collect();
    let masters = view.cluster.with_role(Role::Master).map(|master| step::facts_of(view.state, &master.name));
    let Some(masters) = masters.collect::<Option<Vec<&HostFacts>>>() else { return false };
    let asked: Vec<Asked> = masters.iter().filter_map(|facts| Asked::found(facts)).collect();
    let named = asked.iter().any(|a| a.earlier.iter().chain([&a.witnesses]).any(|list| !list.is_disjoint(&addresses)));
    // A witness that has another address is named by none of them, and may have given the vote that counts.
    let settled = |facts: &&HostFacts| unsettled(view.cluster, facts).is_none() && !facts.pending.contains(at::MARK_HA);
    !asked.is_empty() && !named && masters.iter().all(settled)
}

/// Whether settings name witnesses of before, so that they are written once more at the end of the change.
pub fn names_earlier(text: &str) -> bool {
    Asked::read(text).is_some_and(|asked| !asked.earlier.is_empty())
}

/// What there is to say of settings that are as they should be.
pub fn words(view: &View) -> &'static str {
    match Asked::found(view.facts) {
        Some(asked) if !asked.earlier.is_empty() => {
            "up to date; a majority of the old witnesses is needed too, until both masters are in sync and use the new ones"
        }
        _ if seal::of_master(view, false) != view.cluster.ha.witness_secret => {
            "up to date; the old secret of the witnesses until they know the new one"
        }
        _ if port::of_master(view, false) != view.cluster.ha.witness_port => {
            "up to date; the old port of the witnesses until they listen at the new one"
        }
        _ => "up to date",
    }
}

/// The virtual address, with its prefix, that the settings on a master name and the inventory no longer has, while it is there.
pub fn earlier_address(view: &View) -> Option<String> {
    let text = view.facts.files.content(at::HA_CONF)?;
    let value = |key: &str| text.lines().find_map(|l| l.strip_prefix(key));
    let (address, prefix) = (value("VIP=")?, value("VIP_PREFIX=")?);
    let there = address.parse().is_ok_and(|a: Ipv4Addr| a != view.cluster.vip.address && view.facts.network.has(a));
    there.then(|| format!("{address}/{prefix}"))
}

/// The prefix of the virtual address: that of the node's own beside it. With another one the kernel makes a second network of it, and
/// connects to all who are in that from the virtual address (net/ipv4/fib_frontend.c, `fib_add_ifaddr`). Witnesses and firewalls know
/// masters by their own only. Where that is one of 32, as in some clouds, a router leads to all neighbours, and a network would lead past it.
/// What an active master has stays until it steps down.
pub fn vip_prefix(view: &View) -> u8 {
    let vip = &view.cluster.vip;
    let own = view.facts.network.addresses.iter().find(|found| found.address == view.node.address);
    let own = own.filter(|own| vip.interface.as_ref().is_none_or(|name| *name == own.interface));
    if !vip.has_prefix && own.is_some_and(|own| own.prefix == 32) {
        return 32;
    }
    let beside = own.filter(|own| Ipv4Net::new(own.address, own.prefix).is_ok_and(|network| network.contains(&vip.address)));
    // One of 32 makes no network.
    beside.filter(|_| vip.prefix < 32).map_or(vip.prefix, |own| own.prefix)
}

/// Seconds in which keepalived elects somebody: three adverts missed, the skew, and some slack for slow machines.
pub fn settle(cluster: &Cluster) -> u64 {
    // Adverts are seconds, far below any precision limit; inventories allow at most 255.
    #[allow(clippy::cast_possible_truncation, clippy::cast_sign_loss)]
    let election = (cluster.keepalived.advert_interval.max(0.0) * 4.0).ceil() as u64;
    election + 4
}

/// The settings of the takeover script for one master.
///
/// # Errors
/// When the witnesses change while not both masters are in sync, or with votes held: a majority of the new ones need not know who has those
/// of the old ones.
pub fn file(view: &View) -> Result<ManagedFile, Refusal> {
    let cluster = view.cluster;
    let peer = cluster.peer(view.node);
    let spelled = |list: &List| if list.is_empty() { NONE.to_owned() } else { list.iter().cloned().collect::<Vec<_>>().join(" ") };
    let witnesses: Vec<String> = voters(view).map(|node| node.address.to_string()).collect();
    let earlier: Vec<String> = earlier(view, &witnesses.iter().cloned().collect())?.iter().map(spelled).collect();
    let all: BTreeSet<&str> = witnesses.iter().chain(&earlier).flat_map(|list| list.split(' ')).filter(|word| *word != NONE).collect();
    if all.len() > MOST_WITNESSES {
        return Err(Refusal {
            found: format!("the masters would ask {} witnesses, with those of before, and can count {MOST_WITNESSES}", all.len()),
            fix: "name five or seven of the present ones in `ha.witnesses`; where more than that limit vote already, run `provision` with the \
                  mfsctl of before first"
                .to_owned(),
        });
    }
    let secret = seal::of_master(view, !earlier.is_empty());
    // In whole seconds, and never none: `timeout 0` has no limit, and a primary that tries for votes 0 s long fences itself at once.
    let seconds = |wait: Duration| wait.as_millis().div_ceil(1000);
    // Until the other master has a changed virtual address, all nodes look for the service at the earlier one: a takeover must bring that.
    let earlier_vip = step::earlier_vip(cluster, view.state).filter(|old| !view.facts.network.has(*old));
    let present = view.facts.files.content(at::HA_CONF).filter(|_| earlier_vip.is_some()).unwrap_or_default();
    let kept = |key: &str, new: String| present.lines().find_map(|line| line.strip_prefix(key)).map_or(new, str::to_owned);
    // And the new one, too: node after node is told that, and only then the standby.
    let next = earlier_vip.map_or_else(String::new, |_| format!("{}/{}", cluster.vip.address, vip_prefix(view)));
    let context = json!({
        "node": quote(&view.node.name), "peer": quote(&peer.name),
        "address": view.node.address, "peer_address": peer.address,
        "resource": quote(&cluster.drbd.resource), "device": quote(&cluster.drbd.device), "minor": cluster.drbd.minor(),
        "mount_point": quote(&cluster.mount_point), "data_path": quote(&cluster.data_path()),
        "vip": earlier_vip.unwrap_or(cluster.vip.address), "vip_prefix": kept("VIP_PREFIX=", vip_prefix(view).to_string()),
        "next_vip": next,
        "interface": kept("INTERFACE=", quote(cluster.vip.interface.as_deref().unwrap_or_default())),
        "master_port": master_port(cluster),
        "witnesses": quote(&witnesses.join(" ")), "earlier": quote(&earlier.join("; ")),
        "witness_port": port::of_master(view, !earlier.is_empty()),
        "witness_secret": quote(secret.expose()),
        "drbd_port": cluster.drbd.port, "elected": keepalived::elected(cluster),
        "promote_wait": seconds(cluster.ha.promote_wait), "stop_wait": seconds(cluster.ha.stop_wait),
        "fence_wait": seconds(cluster.ha.fence_wait), "fence_handicap_centis": cluster.ha.fence_handicap.as_millis() / 10,
        "settle": settle(cluster), "reserve": cluster.ha.reserve_mib.map_or_else(String::new, |mib| mib.to_string()),
    });
    let content = template::render("mfs-ha.conf", CONF, context)?;
    Ok(ManagedFile::new(at::HA_CONF, content).mode(0o600).secret(&secret).marks(at::MARK_HA))
}
