//! The port of the witnesses. It changes as their secret does: see [`super::seal`].

use std::collections::BTreeSet;

use super::seal::{masters_use, value, witnesses_have};
use crate::fact::HostFacts;
use crate::inventory::layout::takeover as at;
use crate::step::View;

/// Where a witness listens, by its socket's unit.
fn listened(facts: &HostFacts) -> impl Iterator<Item = u16> {
    let unit = facts.files.content(at::WITNESS_SOCKET_FILE).unwrap_or_default();
    unit.lines().filter_map(|line| line.strip_prefix("ListenStream=")?.rsplit_once(':')?.1.parse().ok())
}

/// Where a master asks now.
fn asked(facts: &HostFacts) -> Option<u16> {
    value(facts, at::HA_CONF, "WITNESS_PORT")?.parse().ok()
}

/// Where a master asks; `others`: whether witnesses of before are asked too, which nobody tells a new port.
pub fn of_master(view: &View, others: bool) -> u16 {
    let wanted = view.cluster.ha.witness_port;
    let listens = |facts: &HostFacts| listened(facts).any(|port| port == wanted) && !facts.pending.contains(at::MARK_WITNESS);
    asked(view.facts).filter(|_| others || !witnesses_have(view, listens)).unwrap_or(wanted)
}

/// Where a witness listens: at the inventory's port and, until both masters ask there, at the old one, which a new witness knows from them.
/// Where its socket does not run it leaves the old one at once: another program may have that.
pub fn of_witness(view: &View) -> BTreeSet<u16> {
    let wanted = view.cluster.ha.witness_port;
    let masters = view.master_facts().filter_map(asked);
    let is_new = view.facts.files.content(at::WITNESS_SOCKET_FILE).is_none();
    let stays = is_new || view.facts.units.get(at::WITNESS_SOCKET).is_active();
    let old = listened(view.facts).chain(masters.filter(|_| is_new));
    old.filter(|_| stays && !masters_use(view, "WITNESS_PORT", &wanted.to_string())).chain([wanted]).collect()
}
