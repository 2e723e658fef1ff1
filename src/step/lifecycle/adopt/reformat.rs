//! Replaces ext4 on the metadata volume with XFS, instead of an adoption's switchover. The entry
//! points are [`plan_hold`], [`plan_reformat`] and [`plan_abandon`].

use std::time::Duration;

use crate::fact::adoption::{ReformatPhase, needs_reformat, reformat_phase};
use crate::inventory::layout::high_availability as ha_layout;
use crate::step::moosefs::daemon::script_command;
use crate::step::storage::filesystem::metadata_mkfs_command;
use crate::step::{ActionImpact, HostAction, StepOutcome, StepView};

const SCRIPT: &str = concat!(
    include_str!("../../../../playbooks/files/examine.sh"),
    include_str!("../../../../playbooks/files/replace.sh"),
    include_str!("../../../../playbooks/files/master-pids.sh"),
    include_str!("../../../../playbooks/files/single-master.sh"),
    include_str!("../../../../playbooks/files/mfs-reformat.sh")
);
/// The time for saving the metadata and copying the volume twice. Each command may have to wait for
/// that of an interrupted run.
const TIMEOUT: Duration = Duration::from_secs(4 * 3600);

/// Returns the command line that runs `command` of the script.
fn reformat_command(view: &StepView, command: &str) -> Vec<String> {
    let drbd = &view.cluster.drbd;
    let mut arguments = vec![command, &drbd.resource, &drbd.device, &view.cluster.mount_point];
    arguments.extend(metadata_mkfs_command(view, &["-f"]));
    script_command(SCRIPT, &arguments)
}

fn reformat_action(view: &StepView, title: impl Into<String>, command: &str) -> HostAction {
    HostAction::run(title, reformat_command(view, command)).with_timeout(TIMEOUT)
}

/// Returns `action` with the guard that this master's volume can be reformatted, if it has to be.
pub(super) fn require_possible_reformat(view: &StepView, action: HostAction) -> HostAction {
    if !needs_reformat(view.facts, &view.cluster.mount_point) {
        return action;
    }
    action.require("the volume can be converted to XFS", reformat_command(view, "check"))
}

/// Plans `adopt-reformat-hold`: keeps both masters from mounting a volume that is incomplete.
pub(super) fn plan_hold(view: &StepView) -> StepOutcome {
    if !view.master_facts().any(|facts| needs_reformat(facts, &view.cluster.mount_point)) {
        return StepOutcome::Unchanged("the volume has XFS".to_owned());
    }
    StepOutcome::Actions(vec![reformat_action(view, "keep the HA agent from starting", "hold")])
}

/// Plans `adopt-reformat` on the master that has the volume, or the copy of its files.
pub(super) fn plan_reformat(view: &StepView) -> StepOutcome {
    if !needs_reformat(view.facts, &view.cluster.mount_point) {
        return StepOutcome::Unchanged("there is nothing to convert on this master".to_owned());
    }

    let title = "stop mfsmaster, copy its files to a new XFS, and start the HA agent; clients wait";
    let action = reformat_action(view, title, "run").with_impact(ActionImpact::Formats);

    // These programs start afterwards, and so have their current settings.
    let markers = [
        ha_layout::MASTER_RESTART_MARKER,
        ha_layout::MASTER_RELOAD_MARKER,
        ha_layout::HA_RESTART_MARKER,
        ha_layout::KEEPALIVED_RELOAD_MARKER,
    ];
    StepOutcome::Actions(vec![markers.into_iter().fold(action, HostAction::clears_marker)])
}

/// Plans `adopt-reformat-undo`, which fails if an interrupted run has erased the volume meanwhile.
pub(super) fn plan_abandon(view: &StepView) -> StepOutcome {
    let is_concerned = needs_reformat(view.facts, &view.cluster.mount_point)
        || reformat_phase(view.facts) == Some(ReformatPhase::Done);
    if !is_concerned {
        return StepOutcome::Unchanged("nothing was converted on this master".to_owned());
    }
    StepOutcome::Actions(vec![reformat_action(view, "keep the old file system", "abandon")])
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::step::testing::{StepFixture, planned_actions, render_outcome, step_planner};

    fn adopting_cluster() -> StepFixture {
        let mut world = StepFixture::new();
        world.options.adopting = true;
        world
    }

    #[test]
    fn no_ha_agent_starts_while_the_volume_has_ext4() {
        let mut world = adopting_cluster();
        world.add_mount("node1", "/dev/drbd0", "/data/drbd", "ext4");

        for node in ["node1", "node2"] {
            assert!(matches!(
                world.plan(node, step_planner("ha-units")),
                StepOutcome::Unchanged(_)
            ));
            assert_eq!(planned_actions(&world.plan(node, plan_hold)).len(), 1);
        }
        assert_eq!(planned_actions(&world.plan("node1", plan_reformat)).len(), 1);
        assert!(matches!(world.plan("node2", plan_reformat), StepOutcome::Unchanged(_)));
    }

    #[test]
    fn only_the_master_with_the_copy_continues_after_a_power_cut() {
        let mut world = adopting_cluster();
        world.set_file("node2", ha_layout::REFORMAT_PHASE_FILE, "saved\n", 0o644);

        assert!(matches!(world.plan("node1", plan_reformat), StepOutcome::Unchanged(_)));
        assert_eq!(planned_actions(&world.plan("node2", plan_reformat)).len(), 1);

        let provision = render_outcome(&world.plan("node1", step_planner("filesystem")));
        assert!(provision.contains("has not finished converting"), "{provision}");

        world.set_file("node2", ha_layout::REFORMAT_PHASE_FILE, "done\n", 0o644);
        assert!(matches!(world.plan("node2", plan_reformat), StepOutcome::Unchanged(_)));
    }
}
