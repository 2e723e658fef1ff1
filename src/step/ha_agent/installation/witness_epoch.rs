//! Numbers the sets of witnesses, so that a master with an outdated set can be recognised. The
//! entry point is [`epoch_for_master`].

use super::witness_secret::read_setting;
use crate::fact::HostFacts;
use crate::inventory::layout::high_availability as ha_layout;
use crate::step::{StepView, facts_of};

/// Returns the witness epoch in a master's current settings, or 0 if they have none.
fn configured_epoch(master: &HostFacts) -> u64 {
    read_setting(master, ha_layout::HA_CONF, "WITNESS_EPOCH")
        .and_then(|epoch| epoch.parse().ok())
        .unwrap_or_default()
}

/// Returns the witness epoch to write into this master's settings: the highest one that the masters
/// and witnesses know, plus one if the inventory's set of witnesses has no number yet.
/// `has_different_witnesses` tells whether a master's settings name another set.
///
/// One change gets one number, whether both masters are updated in one run or one after the other.
pub fn epoch_for_master(
    view: &StepView,
    has_different_witnesses: impl Fn(&HostFacts) -> bool,
) -> u64 {
    let own = configured_epoch(view.facts);
    let witnesses = view.cluster.ha.witnesses.iter().filter_map(|name| facts_of(view.state, name));
    let known_to_masters = view
        .master_facts()
        .flat_map(|master| [configured_epoch(master), master.ha_agent.peer_witness_epoch]);
    let highest = known_to_masters
        .chain(witnesses.map(|facts| facts.witness.highest_epoch))
        .fold(own, u64::max);
    let needs_new_number = match view.peer_facts().filter(|peer| configured_epoch(peer) > own) {
        // The peer's settings are the later ones. They have numbered either the inventory's set, or
        // another one that is replaced now.
        Some(peer) => has_different_witnesses(peer),
        None => has_different_witnesses(view.facts),
    };
    highest.saturating_add(needs_new_number.into())
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::fact::file::FileFact;
    use crate::step::testing::{StepFixture, step_planner};

    const IN_SYNC: &str =
        include_str!("../../../../tests/fixtures/drbd/proc/connected-primary-secondary.node1.txt");
    const MASTERS: [&str; 2] = ["node1", "node2"];

    fn provisioned() -> StepFixture {
        let mut world = StepFixture::new();
        for witness in ["node3", "node4", "node5"] {
            world.plan_and_apply(witness, step_planner("witness"));
        }
        MASTERS.iter().for_each(|master| world.set_proc_drbd(master, IN_SYNC));
        assert_eq!(provision(&mut world, &MASTERS), [0, 0]);
        world
    }

    /// Plans for `masters` from the same facts, as one pass of `provision` does, applies the plans,
    /// and returns both masters' epochs.
    fn provision(world: &mut StepFixture, masters: &[&str]) -> [u64; 2] {
        let plans: Vec<_> = masters
            .iter()
            .map(|master| (master, world.plan(master, step_planner("ha-files"))))
            .collect();
        plans.iter().for_each(|(master, plan)| world.apply_writes(master, plan));
        MASTERS.map(|master| configured_epoch(world.facts_mut(master)))
    }

    #[test]
    fn one_change_gets_one_number_in_any_order() {
        let mut world = provisioned();
        world.cluster.ha.witnesses.pop();
        (0..3).for_each(|_| assert_eq!(provision(&mut world, &MASTERS), [1, 1]));
        world.cluster.ha.witnesses.pop();
        (0..2).for_each(|_| assert_eq!(provision(&mut world, &["node2"]), [1, 2]));
        (0..3).for_each(|_| assert_eq!(provision(&mut world, &MASTERS), [2, 2]));
    }

    #[test]
    fn undoing_an_unfinished_change_gets_a_new_number() {
        let mut world = provisioned();
        let removed = world.cluster.ha.witnesses.pop().unwrap();
        assert_eq!(provision(&mut world, &["node1"]), [1, 0]);
        world.cluster.ha.witnesses.push(removed);
        (0..3).for_each(|_| assert_eq!(provision(&mut world, &MASTERS), [2, 2]));
    }

    #[test]
    fn a_new_address_is_no_change() {
        let mut world = provisioned();
        world.node_mut("node3").address = [10, 1, 0, 53].into();
        (0..2).for_each(|_| assert_eq!(provision(&mut world, &MASTERS), [0, 0]));
    }

    #[test]
    fn the_highest_known_epoch_is_kept() {
        let mut world = provisioned();
        world.facts_mut("node4").witness.highest_epoch = 7;
        assert_eq!(provision(&mut world, &MASTERS), [7, 7]);
        world.facts_mut("node4").witness.highest_epoch = 0;
        world.facts_mut("node2").files.insert(ha_layout::HA_CONF, FileFact::Missing);
        assert_eq!(provision(&mut world, &MASTERS), [7, 7]);
        world.facts_mut("node1").ha_agent.peer_witness_epoch = 9;
        assert_eq!(provision(&mut world, &MASTERS), [9, 9]);
    }
}
