//! Renders the HA agent's settings, and changes the set of witnesses in such a way that the two
//! masters can never both win a quorum. The entry point is [`render_agent_settings`].

use std::collections::BTreeSet;
use std::net::Ipv4Addr;
use std::time::Duration;

use ipnet::Ipv4Net;
use remote::shell::shell_quote;
use serde_json::json;

use super::voters::voting_witnesses;
use super::{keepalived, witness_epoch, witness_port, witness_secret};
use crate::fact::HostFacts;
use crate::fact::drbd_status::DrbdResource;
use crate::fact::ha_agent::master_client_port;
use crate::inventory::layout::high_availability as ha_layout;
use crate::inventory::model::MAX_WITNESSES;
use crate::inventory::model::{Cluster, Durability, Node, NodeRole};
use crate::step::config::file::{ManagedFile, assigned_value};
use crate::step::config::template;
use crate::step::failure_detection::standard_advert_interval;
use crate::step::{self, StepRefusal, StepView};

const CONFIG_TEMPLATE: &str = include_str!("../../../../playbooks/files/mfs-ha.conf");
/// How the settings spell a former witness set that was empty.
const EMPTY_WITNESS_SET: &str = "none";

/// The addresses of one set of witnesses.
type WitnessAddresses = BTreeSet<String>;

/// The witnesses from which a master requests votes, according to the settings on it.
struct ConfiguredWitnesses {
    witnesses: WitnessAddresses,
    /// Former witness sets. The master needs a majority of each of them too.
    old_sets: BTreeSet<WitnessAddresses>,
}

impl ConfiguredWitnesses {
    /// Reads the witnesses from a master's surveyed settings. Returns `None` if it has no settings.
    fn from_facts(facts: &HostFacts) -> Option<Self> {
        Self::parse(facts.files.content(ha_layout::HA_CONF)?)
    }

    /// Parses the text of a settings file. Returns `None` if it has no `WITNESSES=` line; an empty
    /// value is an empty set.
    fn parse(text: &str) -> Option<Self> {
        let lists = assigned_value(text, "EARLIER=")
            .unwrap_or_default()
            .split(';')
            .map(str::trim)
            .filter(|l| !l.is_empty());
        Some(Self {
            witnesses: parse_witness_addresses(assigned_value(text, "WITNESSES=")?),
            old_sets: lists.map(parse_witness_addresses).collect(),
        })
    }
}

/// Returns the former witness sets of which this master needs a majority, in addition to `new_set`.
///
/// During a change of witnesses they are needed until the peer uses the new set too, because two
/// masters with different sets could each win a majority of their own.
///
/// # Errors
/// Refuses a change of witnesses while DRBD is not in sync or this master holds the votes.
fn required_old_witness_sets(
    view: &StepView,
    new_set: &WitnessAddresses,
) -> Result<BTreeSet<WitnessAddresses>, StepRefusal> {
    let Some(mut configured) = ConfiguredWitnesses::from_facts(view.facts) else {
        return Ok(BTreeSet::new());
    };
    if has_different_witnesses(view, view.facts) {
        if let Some(reason) = witness_change_blocker(view.cluster, view.facts) {
            return Err(StepRefusal {
                found: format!(
                    "the witnesses cannot be changed while {reason}: the other master could get a \
                     quorum of the new witnesses"
                ),
                fix: "wait until `mfsctl ha status` shows that both masters are up to date and \
                      neither holds the votes, then run this again; if they do not connect, run \
                      `mfsctl provision --limit masters --only drbd` first"
                    .to_owned(),
            });
        }
        configured.old_sets.insert(configured.witnesses);
        configured.old_sets.remove(new_set);
    } else if witness_change_blocker(view.cluster, view.facts).is_none()
        && peer_uses_witnesses(view, new_set)
    {
        configured.old_sets.clear();
    }
    Ok(configured.old_sets)
}

/// Returns whether a master has settings that name other witnesses than the inventory does. New
/// addresses alone are no difference.
fn has_different_witnesses(view: &StepView, master: &HostFacts) -> bool {
    let wanted: WitnessAddresses =
        voting_witnesses(view).map(|node| node.address.to_string()).collect();
    ConfiguredWitnesses::from_facts(master).is_some_and(|configured| {
        configured.witnesses != wanted && !is_same_set_at_old_addresses(view, &configured.witnesses)
    })
}

/// Parses a space-separated list of witness addresses. `none` is the empty set.
fn parse_witness_addresses(text: &str) -> WitnessAddresses {
    text.split_whitespace().filter(|w| *w != EMPTY_WITNESS_SET).map(str::to_owned).collect()
}

/// Returns why a master's witnesses must not change now: DRBD is not in sync, or the master holds
/// the votes. Returns `None` if they may change.
fn witness_change_blocker(cluster: &Cluster, master: &HostFacts) -> Option<&'static str> {
    if !master.drbd.resource(cluster).is_some_and(DrbdResource::is_in_sync) {
        return Some("replication is not in sync");
    }
    master.ha_agent.holds_votes.then_some("this node holds the votes of the current witnesses")
}

/// Returns the address on which a witness listens, according to its socket unit. After a change of
/// address this is the old one until `provision` updates the unit.
fn witness_listen_address(witness: &HostFacts) -> Option<String> {
    let stream = witness
        .files
        .content(ha_layout::WITNESS_SOCKET_FILE)?
        .lines()
        .find_map(|line| line.strip_prefix("ListenStream="))?;
    stream.rsplit_once(':').map(|(address, _)| address.to_owned())
}

/// Returns whether `configured` lists exactly the inventory's witnesses, by the addresses on which
/// they still listen.
///
/// That is no change of witnesses. The machines keep their votes, so any two majorities overlap,
/// whichever addresses each master uses.
fn is_same_set_at_old_addresses(view: &StepView, configured: &WitnessAddresses) -> bool {
    let old_address = |node: &Node| witness_listen_address(step::facts_of(view.state, &node.name)?);
    voting_witnesses(view)
        .map(old_address)
        .collect::<Option<WitnessAddresses>>()
        .is_some_and(|old_address| old_address == *configured)
}

/// Returns whether the peer's settings name exactly `witnesses` and its HA agent has no restart
/// pending.
fn peer_uses_witnesses(view: &StepView, witnesses: &WitnessAddresses) -> bool {
    let peer = view.peer_facts();
    peer.is_some_and(|facts| {
        !facts.pending.contains(ha_layout::HA_RESTART_MARKER)
            && ConfiguredWitnesses::from_facts(facts)
                .is_some_and(|configured| configured.witnesses == *witnesses)
    })
}

/// Returns whether it is certain that no master, including its running HA agent, requests or
/// depends on this node's vote. It is false if a master is unreachable or neither has settings yet.
pub fn is_witness_unused(view: &StepView) -> bool {
    let addresses: WitnessAddresses = witness_listen_address(view.facts)
        .into_iter()
        .chain([view.node.address.to_string()])
        .collect();
    let masters = view
        .cluster
        .nodes_with_role(NodeRole::Master)
        .map(|master| step::facts_of(view.state, &master.name));
    let Some(masters) = masters.collect::<Option<Vec<&HostFacts>>>() else { return false };
    let configured: Vec<ConfiguredWitnesses> =
        masters.iter().filter_map(|facts| ConfiguredWitnesses::from_facts(facts)).collect();
    let is_listed = configured
        .iter()
        .any(|a| a.old_sets.iter().chain([&a.witnesses]).any(|list| !list.is_disjoint(&addresses)));

    // A witness whose address has changed is in none of the lists, yet it may have cast the
    // deciding vote.
    let is_settled = |facts: &&HostFacts| {
        witness_change_blocker(view.cluster, facts).is_none()
            && !facts.pending.contains(ha_layout::HA_RESTART_MARKER)
    };
    !configured.is_empty() && !is_listed && masters.iter().all(is_settled)
}

/// Returns whether the settings `text` list former witness sets, in which case they are written
/// again at the end of the change.
pub fn lists_old_witnesses(text: &str) -> bool {
    ConfiguredWitnesses::parse(text).is_some_and(|configured| !configured.old_sets.is_empty())
}

/// Returns the message for settings that need no change. It mentions an unfinished change of the
/// witnesses, their secret or their port.
pub fn describe_up_to_date_settings(view: &StepView) -> &'static str {
    match ConfiguredWitnesses::from_facts(view.facts) {
        Some(configured) if !configured.old_sets.is_empty() => {
            "up to date; a quorum of the old witnesses is needed too, until both masters are in \
             sync and use the new ones"
        }
        _ if witness_secret::secret_for_master(view, false) != view.cluster.ha.witness_secret => {
            "up to date; the old witness secret is used until the witnesses have the new one"
        }
        _ if witness_port::port_for_master(view, false) != view.cluster.ha.witness_port => {
            "up to date; the old witness port is used until the witnesses listen on the new one"
        }
        _ => "up to date",
    }
}

/// Returns the virtual IP in this master's settings, as `address/prefix`, if the inventory now has
/// a different one and the old one is still assigned to the node.
pub fn old_vip_in_settings(view: &StepView) -> Option<String> {
    let text = view.facts.files.content(ha_layout::HA_CONF)?;
    let value = |key: &str| text.lines().find_map(|l| l.strip_prefix(key));
    let address = value("VIP=")?;
    let prefix = value("VIP_PREFIX=")?;
    let is_old_and_assigned = address.parse().is_ok_and(|a: Ipv4Addr| {
        a != view.cluster.vip.address && view.facts.network.has_address(a)
    });
    is_old_and_assigned.then(|| format!("{address}/{prefix}"))
}

/// Returns the prefix length with which to add the virtual IP: that of the node's own address if
/// both are in the same network, and otherwise the inventory's.
///
/// With a different prefix the kernel creates a second network, and connects to all hosts in it
/// from the virtual IP (net/ipv4/fib_frontend.c, `fib_add_ifaddr`). Witnesses and firewalls know
/// the masters only by their own addresses.
///
/// If the node's address is a /32, as in some clouds, all neighbours are reached through a router,
/// which a network route would bypass. The result is then 32 unless the inventory gives a prefix.
/// An active master keeps its current prefix until it steps down.
pub fn effective_vip_prefix(view: &StepView) -> u8 {
    let vip = &view.cluster.vip;
    let node_address =
        view.facts.network.addresses.iter().find(|address| address.address == view.node.address);
    let node_address = node_address.filter(|node_address| {
        vip.interface.as_ref().is_none_or(|name| *name == node_address.interface)
    });
    if !vip.has_prefix && node_address.is_some_and(|node_address| node_address.prefix == 32) {
        return 32;
    }
    let same_network = node_address.filter(|node_address| {
        Ipv4Net::new(node_address.address, node_address.prefix)
            .is_ok_and(|network| network.contains(&vip.address))
    });
    // A /32 creates no network, so it can stay as it is.
    same_network.filter(|_| vip.prefix < 32).map_or(vip.prefix, |node_address| node_address.prefix)
}

/// Returns the seconds that keepalived needs to elect a master: three missed adverts, the skew, and
/// some slack for slow machines. This also covers an election with `down_timer_adverts`.
pub fn election_seconds(cluster: &Cluster) -> u64 {
    // The interval is in seconds and at most 255 in a valid inventory, so the cast loses nothing.
    #[allow(clippy::cast_possible_truncation, clippy::cast_sign_loss)]
    let election = (standard_advert_interval(cluster).max(0.0) * 4.0).ceil() as u64;
    election + 4
}

/// Renders the HA agent's settings file for this master.
///
/// # Errors
/// Refuses a change of witnesses while the masters are not in sync or votes are held, because a
/// majority of the new witnesses need not know who holds the votes of the old ones. It also refuses
/// more witnesses than the HA agent can count.
pub fn render_agent_settings(view: &StepView) -> Result<ManagedFile, StepRefusal> {
    let cluster = view.cluster;
    let peer = cluster.peer(view.node);
    let format_set = |list: &WitnessAddresses| {
        if list.is_empty() {
            EMPTY_WITNESS_SET.to_owned()
        } else {
            list.iter().cloned().collect::<Vec<_>>().join(" ")
        }
    };

    let witnesses: Vec<String> =
        voting_witnesses(view).map(|node| node.address.to_string()).collect();
    let old_sets: Vec<String> =
        required_old_witness_sets(view, &witnesses.iter().cloned().collect())?
            .iter()
            .map(format_set)
            .collect();
    check_witness_count(&witnesses, &old_sets)?;

    let secret = witness_secret::secret_for_master(view, !old_sets.is_empty());
    // Timeouts are rounded up to whole seconds, so that none becomes 0: `timeout 0` has no limit,
    // and a Primary that tries to get votes for 0 s fences itself at once.
    let seconds = |wait: Duration| wait.as_millis().div_ceil(1000);

    // Until the peer has a changed virtual IP, all nodes look for the service at the old one, so a
    // failover must bring up the old one.
    let earlier_vip = step::previous_vip_in_use(cluster, view.state)
        .filter(|old| !view.facts.network.has_address(*old));
    let current_settings = view
        .facts
        .files
        .content(ha_layout::HA_CONF)
        .filter(|_| earlier_vip.is_some())
        .unwrap_or_default();

    let current_or = |key: &str, new: String| {
        current_settings.lines().find_map(|line| line.strip_prefix(key)).map_or(new, str::to_owned)
    };

    // It must bring up the new one too, because the nodes get that one by one, before the standby's
    // settings are updated.
    let next_vip = earlier_vip.map_or_else(String::new, |_| {
        format!("{}/{}", cluster.vip.address, effective_vip_prefix(view))
    });

    let interface = shell_quote(cluster.vip.interface.as_deref().unwrap_or_default());
    let epoch =
        witness_epoch::epoch_for_master(view, |master| has_different_witnesses(view, master));
    let context = json!({
        "node": shell_quote(&view.node.name),
        "peer": shell_quote(&peer.name),
        "address": view.node.address,
        "peer_address": peer.address,
        "resource": shell_quote(&cluster.drbd.resource),
        "device": shell_quote(&cluster.drbd.device),
        "minor": cluster.drbd.minor(),
        "mount_point": shell_quote(&cluster.mount_point),
        "data_path": shell_quote(&cluster.data_path()),
        "vip": earlier_vip.unwrap_or(cluster.vip.address),
        "vip_prefix": current_or("VIP_PREFIX=", effective_vip_prefix(view).to_string()),
        "next_vip": next_vip,
        "interface": current_or("INTERFACE=", interface),
        "master_port": master_client_port(cluster),
        "witnesses": shell_quote(&witnesses.join(" ")),
        "earlier": shell_quote(&old_sets.join("; ")),
        "witness_epoch": epoch,
        "witness_port": witness_port::port_for_master(view, !old_sets.is_empty()),
        "witness_secret": shell_quote(secret.expose()),
        "drbd_port": cluster.drbd.port,
        "elected": keepalived::election_address(cluster),
        "promote_wait": seconds(cluster.ha.promote_wait),
        "stop_wait": seconds(cluster.ha.stop_wait),
        "fence_wait": seconds(cluster.ha.fence_timeout()),
        "fence_handicap_centis": cluster.ha.fence_handicap.as_millis() / 10,
        "settle": election_seconds(cluster),
        "tolerated_silence_ms": cluster.ha.tolerated_silence.as_millis(),
        "wait_for_quorum": if cluster.ha.wait_for_quorum { "yes" } else { "no" },
        "reserve": cluster.ha.reserve_mib.map_or_else(String::new, |mib| mib.to_string()),
        "vip_command": ha_layout::VIP_COMMAND_FILE,
        "vip_command_wait": cluster.vip.command.as_ref().map(|command| command.timeout_seconds),
        "watchdog": cluster.ha.watchdog,
        "warm_standby": cluster.ha.warm_standby.as_str(),
        "group_commit": cluster.ha.group_commit.as_str(),
        "commits_to_memory": cluster.ha.durability == Durability::Memory,
        "has_ip_map": !cluster.ipmap.is_empty(),
    });

    let content = template::render_template("mfs-ha.conf", CONFIG_TEMPLATE, context)?;
    Ok(ManagedFile::new(ha_layout::HA_CONF, content)
        .with_mode(0o600)
        .with_secret(&secret)
        .with_marker(ha_layout::HA_RESTART_MARKER))
}

/// Refuses if the current and former witnesses together are more than the HA agent can count.
fn check_witness_count(witnesses: &[String], old_sets: &[String]) -> Result<(), StepRefusal> {
    let all_addresses: BTreeSet<&str> = witnesses
        .iter()
        .chain(old_sets)
        .flat_map(|list| list.split(' '))
        .filter(|address| *address != EMPTY_WITNESS_SET)
        .collect();

    if all_addresses.len() > MAX_WITNESSES {
        return Err(StepRefusal {
            found: format!(
                "the masters would query {} witnesses, including the old ones, but the limit is \
                 {MAX_WITNESSES}",
                all_addresses.len()
            ),
            fix: "list five or seven of the current witnesses in `ha.witnesses`; if the current \
                  witnesses already exceed the limit, first run `provision` with the previous \
                  version of mfsctl"
                .to_owned(),
        });
    }
    Ok(())
}
