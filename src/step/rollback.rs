//! Keeps mfsctl from bringing DRBD up on a master whose disk was rolled back, as to a snapshot. The entry points are
//! [`refuse_if_rolled_back`] and [`unless_rolled_back`].
//!
//! DRBD would take such a disk for current, and copy only the latest changes to it.

use crate::fact::HostFacts;
use crate::inventory::layout::high_availability::ROLLED_BACK_MARKER;
use crate::step::{HostAction, StepRefusal};

/// Returns the remedy for the master `node`, whose DRBD disk was rolled back.
pub fn rollback_remedy(node: &str) -> String {
    format!(
        "do not bring DRBD up there: the takeover resyncs {node} in full, starting within about a minute once the other master serves; \
         if it does not, this copy is not provably older, or both were rolled back: on {node}, run `mfs-ha rollback discard I-ACCEPT-THE-LOSS` \
         to give this copy up, or `mfs-ha rollback keep I-ACCEPT-THE-LOSS` to use it"
    )
}

/// Refuses if the DRBD disk of the master `node`, which has these facts, was rolled back.
pub fn refuse_if_rolled_back(node: &str, facts: &HostFacts) -> Result<(), StepRefusal> {
    if !facts.ha_agent.is_disk_rolled_back {
        return Ok(());
    }
    Err(StepRefusal { found: format!("the DRBD disk of {node} was rolled back to an older state"), fix: rollback_remedy(node) })
}

/// Adds a guard that stops the run if the HA agent has detected a rollback of the disk since the survey.
pub fn unless_rolled_back(action: HostAction) -> HostAction {
    action.require("its disk was not rolled back", ["test", "!", "-e", ROLLED_BACK_MARKER])
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::step::testing::{StepFixture, expect_refusal, planned_actions, step_planner};

    #[test]
    fn steps_that_bring_drbd_up_are_guarded_and_refuse() {
        for (step, title) in [("drbd-up", "bring up resource"), ("ha-units", "start DRBD")] {
            let mut world = StepFixture::new();
            let outcome = world.plan("node1", step_planner(step));
            let action = planned_actions(&outcome).iter().find(|action| action.title.starts_with(title)).unwrap();
            assert!(action.guards.iter().any(|guard| guard.argv.last().unwrap() == ROLLED_BACK_MARKER), "{step}");
            world.facts_mut("node1").ha_agent.is_disk_rolled_back = true;
            assert_eq!(expect_refusal(&world.plan("node1", step_planner(step))).fix, rollback_remedy("node1"), "{step}");
        }
    }

    #[test]
    fn start_waits_only_if_a_master_can_serve() {
        let mut world = StepFixture::new();
        world.facts_mut("node1").ha_agent.is_disk_rolled_back = true;
        assert!(!planned_actions(&world.plan("node1", step_planner("master-serves"))).is_empty());
        world.facts_mut("node2").ha_agent.is_disk_rolled_back = true;
        assert_eq!(expect_refusal(&world.plan("node1", step_planner("master-serves"))).fix, rollback_remedy("node1"));
    }
}
