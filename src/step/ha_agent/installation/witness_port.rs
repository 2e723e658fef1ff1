//! Changes the witnesses' port without losing a request, in the same three phases as their secret
//! (see [`super::witness_secret`]). The entry points are [`port_for_master`] and
//! [`ports_for_witness`].

use std::collections::BTreeSet;

use super::witness_secret::{both_masters_use, have_witnesses_switched, read_setting};
use crate::fact::HostFacts;
use crate::inventory::layout::high_availability as ha_layout;
use crate::step::StepView;

/// Returns the ports on which a witness listens, according to its socket unit.
fn listening_ports(facts: &HostFacts) -> impl Iterator<Item = u16> {
    let unit = facts.files.content(ha_layout::WITNESS_SOCKET_FILE).unwrap_or_default();
    unit.lines()
        .filter_map(|line| line.strip_prefix("ListenStream=")?.rsplit_once(':')?.1.parse().ok())
}

/// Returns the witness port in a master's current settings.
fn configured_witness_port(facts: &HostFacts) -> Option<u16> {
    read_setting(facts, ha_layout::HA_CONF, "WITNESS_PORT")?.parse().ok()
}

/// Returns the witness port to write into this master's settings: its current one until the
/// witnesses listen on the inventory's port, and then that.
///
/// The current port is also kept if `has_old_witnesses` is set: former witnesses are still queried
/// then, and they never get the new port.
pub fn port_for_master(view: &StepView, has_old_witnesses: bool) -> u16 {
    let inventory_port = view.cluster.ha.witness_port;
    let listens = |facts: &HostFacts| {
        listening_ports(facts).any(|port| port == inventory_port)
            && !facts.pending.contains(ha_layout::WITNESS_RESTART_MARKER)
    };
    configured_witness_port(view.facts)
        .filter(|_| has_old_witnesses || !have_witnesses_switched(view, listens))
        .unwrap_or(inventory_port)
}

/// Returns the ports on which this witness must listen: the inventory's port and, until both
/// masters use that, the old one. A new witness takes the old port from the masters' settings.
///
/// A witness whose socket is not active drops the old port at once, because another program may be
/// using it.
pub fn ports_for_witness(view: &StepView) -> BTreeSet<u16> {
    let inventory_port = view.cluster.ha.witness_port;
    let master_ports = view.master_facts().filter_map(configured_witness_port);
    let is_new = view.facts.files.content(ha_layout::WITNESS_SOCKET_FILE).is_none();
    let keeps_old_ports = is_new || view.facts.units.get(ha_layout::WITNESS_SOCKET).is_active();
    let old = listening_ports(view.facts).chain(master_ports.filter(|_| is_new));
    old.filter(|_| {
        keeps_old_ports && !both_masters_use(view, "WITNESS_PORT", &inventory_port.to_string())
    })
    .chain([inventory_port])
    .collect()
}
