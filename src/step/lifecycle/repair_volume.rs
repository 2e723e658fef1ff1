//! The steps that repair the file system on the metadata volume. They run as the first part of a
//! restore. The entry point is [`STEPS`].

use super::restore::{
    MetadataRestore, RESTORE_STEP_TIMEOUT, plan_on_restore_target, restore_work_dir,
};
use crate::fact::node_program;
use crate::step::{HostAction, StepDefinition, StepOutcome, StepView};

pub const STEPS: &[StepDefinition] = &[
    StepDefinition {
        name: "volume-salvage",
        description: "The metadata on the damaged volume is saved, as a block image if its files \
                      cannot be read",
        plan: |view| plan_on_restore_target(view, salvage_actions),
    },
    StepDefinition {
        name: "volume-repair",
        description: "xfs_repair repairs the file system on the volume: the point of no return",
        plan: |view| plan_on_restore_target(view, repair_actions),
    },
    StepDefinition {
        name: "corruption-forgotten",
        description: "The master no longer reports the corruption that was repaired",
        plan: plan_clear_corruption,
    },
];

/// Returns the action that backs up the metadata on the damaged volume, as a block image if its
/// files cannot be read.
fn salvage_actions(_: &StepView, request: &MetadataRestore) -> Vec<HostAction> {
    let command = node_program::node_program_call([
        "salvage-volume",
        &restore_work_dir(&request.run_id),
        &request.served_version.unwrap_or(0).to_string(),
    ]);
    vec![
        HostAction::run(
            "save the content of the volume under /var/lib/mfs-ha/split-brain",
            command,
        )
        .with_timeout(RESTORE_STEP_TIMEOUT),
    ]
}

/// Returns the action that runs `xfs_repair` on the DRBD device and checks the result.
fn repair_actions(view: &StepView, _: &MetadataRestore) -> Vec<HostAction> {
    let title = format!("run xfs_repair on {}, and check the result", view.cluster.drbd.device);
    vec![
        HostAction::run(title, node_program::node_program_call(["repair-volume"]))
            .with_timeout(RESTORE_STEP_TIMEOUT),
    ]
}

/// Plans `corruption-forgotten`: removes the master's record of the corruption that was repaired.
fn plan_clear_corruption(_: &StepView) -> StepOutcome {
    StepOutcome::Actions(vec![HostAction::run(
        "remove the record of the corruption",
        node_program::node_program_call(["forget-corruption"]),
    )])
}
