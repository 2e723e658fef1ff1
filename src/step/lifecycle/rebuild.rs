//! Steps that save and erase a master's metadata volume, so that it can be provisioned like a new
//! one. The entry point is [`STEPS`], and [`VolumeRebuild`] says which volumes they erase.

use std::collections::BTreeSet;

use remote::shell::shell_join;

use super::restore::{HOLD_REASON, RESTORE_STEP_TIMEOUT, restore_work_dir};
use crate::fact::HostFacts;
use crate::fact::node_program::{metadata_command, node_program_call};
use crate::inventory::layout::high_availability::{
    HA_AGENT_UNIT, HA_UNIT, KEEPALIVED_UNIT, VOLUME_ERASE_MARKER, VOLUME_REBUILD_MARKER,
};
use crate::inventory::layout::{PENDING_DIR, moosefs as moosefs_layout};
use crate::inventory::model::{DiskLayout, MasterStorage, Node};
use crate::step::ha_agent::split_brain::{IMAGE_DIRECTORY, IMAGE_TIMEOUT};
use crate::step::moosefs::daemon::script_command;
use crate::step::storage::lvm::is_disk_in_group;
use crate::step::{
    ActionImpact, ActionKind, HostAction, StepDefinition, StepOutcome, StepView, ha_agent,
};

pub const STEPS: &[StepDefinition] = &[
    StepDefinition {
        name: "rebuild-record",
        description: "The master records that both volumes are being rebuilt",
        plan: plan_record,
    },
    StepDefinition {
        name: "rebuild-stop",
        description: "Nothing uses the volume that is rebuilt",
        plan: |view| plan_on_erased_master(view, stop_actions),
    },
    StepDefinition {
        name: "rebuild-save",
        description: "The volume's files are saved, or else a block image",
        plan: |view| plan_on_erased_master(view, save_actions),
    },
    StepDefinition {
        name: "rebuild-erase",
        description: "The logical volume and the HA agent's state are removed",
        plan: |view| plan_on_erased_master(view, erase_actions),
    },
    StepDefinition {
        name: "rebuild-start",
        description: "The HA agent runs, but starts no master before the restore",
        plan: plan_start_paused,
    },
    StepDefinition {
        name: "rebuild-finish",
        description: "No rebuild is recorded as unfinished",
        plan: plan_finish,
    },
];

/// The stages of `provision` that would create metadata, or that need a serving master.
pub const STAGES_SKIPPED_BEFORE_RESTORE: [&str; 9] = [
    "metadata",
    "serving",
    "standby",
    "metaloggers",
    "joined",
    "protection",
    "in-sync",
    "rebuilt",
    "tenants",
];

const REBUILD_SCRIPT: &str = concat!(
    include_str!("../../../playbooks/files/examine.sh"),
    include_str!("../../../playbooks/files/master-pids.sh"),
    include_str!("../../../playbooks/files/mfs-rebuild.sh")
);
/// Archives everything on the volume except the data directory `$1` and the directory `$2` as `$3`.
/// It runs under `mfs-ha view`.
const SAVE_OTHER_FILES_SCRIPT: &str = r#"umask 077
tar -C "${VIEW%/"$1"}" --anchored --exclude="./$1" --exclude="./$2" -cf "$3.new" . || { rm -f "$3.new"; exit 1; }
sync && mv "$3.new" "$3""#;
/// The name of an erased volume's metadata in the run's working directory.
const SAVED_METADATA: &str = "volume-erased";
/// The archive of the volume's other files. It is written last, so it shows that all were saved.
const SAVED_OTHER_FILES: &str = "other-files.tar";

/// A rebuild of one or both metadata volumes that the operator has confirmed.
#[derive(Debug, Clone, Default, PartialEq, Eq)]
pub struct VolumeRebuild {
    /// The name of the working directory that gets the saved files.
    pub run_id: String,
    /// The masters whose volumes are erased.
    pub erased: BTreeSet<String>,
    /// Whether the other master keeps serving.
    pub is_standby_only: bool,
    /// Whether a volume whose files cannot be read is erased without a block image.
    pub skips_image: bool,
}

/// Returns whether a master has a logical volume, or may have one. Even one with new DRBD metadata
/// can hold a file system.
pub fn has_volume(master: &Node, facts: &HostFacts) -> bool {
    let is_listed =
        |storage: &MasterStorage| facts.blocks.logical_volume(&storage.vg, &storage.lv).is_some();
    facts.blocks.lvm_failed || master.storage.as_ref().is_some_and(is_listed)
}

/// Returns the directory in which the run `run_id` saves the metadata of an erased volume.
pub fn saved_metadata_dir(run_id: &str) -> String {
    format!("{}/{SAVED_METADATA}", restore_work_dir(run_id))
}

/// Plans the actions of `make_actions` on a master whose volume is erased, and nothing elsewhere.
fn plan_on_erased_master(
    view: &StepView,
    make_actions: fn(&StepView, &VolumeRebuild, &MasterStorage) -> Vec<HostAction>,
) -> StepOutcome {
    let Some(rebuild) = &view.options.rebuild else {
        let fix = "run `mfsctl node rebuild NODE` or `mfsctl restore-meta`";
        return StepOutcome::refused("the volume to rebuild is not specified", fix);
    };

    let storage = view.node.storage.as_ref().filter(|_| rebuild.erased.contains(&view.node.name));
    let actions = storage.map(|storage| make_actions(view, rebuild, storage));
    StepOutcome::from_actions(actions.unwrap_or_default(), "it has no old volume to erase")
}

fn rebuild_command(view: &StepView, storage: &MasterStorage, command: [&str; 2]) -> Vec<String> {
    let cluster = view.cluster;
    let volume = [&cluster.drbd.resource, &cluster.mount_point, &storage.vg, &storage.lv];
    script_command(REBUILD_SCRIPT, &[&volume.map(String::as_str)[..], &command].concat())
}

/// Plans `rebuild-record`: sets the markers from which an interrupted restore continues.
fn plan_record(view: &StepView) -> StepOutcome {
    let rebuild = view.options.rebuild.as_ref();
    let is_erased = rebuild.is_some_and(|rebuild| rebuild.erased.contains(&view.node.name));

    let mut arguments = vec![PENDING_DIR, VOLUME_REBUILD_MARKER];
    arguments.extend(is_erased.then_some(VOLUME_ERASE_MARKER));
    let script = r#"mkdir -p "$1" && chmod 700 "$1" && cd "$1" && shift && touch "$@" && sync"#;
    let record = HostAction::run("record the rebuild", script_command(script, &arguments));
    StepOutcome::Actions(vec![record])
}

fn stop_actions(
    view: &StepView,
    rebuild: &VolumeRebuild,
    storage: &MasterStorage,
) -> Vec<HostAction> {
    let role = if rebuild.is_standby_only { "standby" } else { "any" };
    let command = rebuild_command(view, storage, ["stop", role]);
    let stop = HostAction::run("stop the HA agent, and take DRBD down", command);
    let stop = stop.with_timeout(RESTORE_STEP_TIMEOUT);
    if !rebuild.skips_image {
        return vec![stop];
    }

    // Without an image, only the archive keeps the volume's other files.
    vec![stop.require("tar is installed", script_command::<&str>("command -v tar", &[]))]
}

/// Returns the actions that save the volume's files, and a block image if that fails.
fn save_actions(view: &StepView, rebuild: &VolumeRebuild, _: &MasterStorage) -> Vec<HostAction> {
    if !has_volume(view.node, view.facts) {
        return Vec::new();
    }
    let work_dir = restore_work_dir(&rebuild.run_id);
    let archive = format!("{work_dir}/{SAVED_OTHER_FILES}");

    let save_metadata =
        metadata_command(&["keep", &work_dir, "@VIEW", SAVED_METADATA, "still-or-none"]);
    let save_others = script_command(
        SAVE_OTHER_FILES_SCRIPT,
        &[&view.cluster.moosefs.data_dir, moosefs_layout::VOLUME_REPLACED_DIR, &archive],
    );
    let both = format!("{} && {}", shell_join(&save_metadata), shell_join(&save_others));
    let mut save_files = HostAction::run(
        format!("save the files of the volume in {work_dir}, if they are readable"),
        node_program_call(["view", "--detached", "sh", "-c", &both]),
    );
    if let ActionKind::Run(run) = &mut save_files.kind {
        run.success_codes = vec![0, 1];
    }

    let save_image = HostAction::run(
        format!("save a block image of the volume under {IMAGE_DIRECTORY}"),
        node_program_call(["save-image", "--detached"]),
    );
    let save_image = save_image.only_if("not all files were saved", ["test", "!", "-e", &archive]);

    let mut actions = vec![save_files.with_timeout(RESTORE_STEP_TIMEOUT)];
    actions.extend((!rebuild.skips_image).then(|| save_image.with_timeout(IMAGE_TIMEOUT)));
    actions
}

fn erase_actions(view: &StepView, _: &VolumeRebuild, storage: &MasterStorage) -> Vec<HostAction> {
    // The group is created again if the inventory names a new disk.
    let disk = view.facts.blocks.scans.get(&storage.disk);
    let has_new_disk = storage.layout != DiskLayout::ExistingVg
        && disk.is_some_and(|disk| !is_disk_in_group(view, &storage.vg, disk));
    let group = if has_new_disk { "remove" } else { "keep" };

    let title = format!("ERASE {}, and the HA agent's state", storage.lv_path());
    let erase = HostAction::run(title, rebuild_command(view, storage, ["erase", group]));
    vec![erase.with_impact(ActionImpact::ErasesData).clears_marker(VOLUME_ERASE_MARKER)]
}

/// Plans `rebuild-start`. keepalived starts last, so that no master is elected before the pause.
fn plan_start_paused(view: &StepView) -> StepOutcome {
    StepOutcome::Actions(vec![
        HostAction::run("start the HA agent", ["systemctl", "start", HA_AGENT_UNIT, HA_UNIT]),
        ha_agent::pause_failover_action(view, HOLD_REASON),
        HostAction::run("start keepalived", ["systemctl", "start", KEEPALIVED_UNIT]),
    ])
}

/// Plans `rebuild-finish`: removes the markers.
fn plan_finish(view: &StepView) -> StepOutcome {
    let finish = view.facts.pending.contains(VOLUME_REBUILD_MARKER).then(|| {
        HostAction::run("record that the rebuild is finished", ["true"])
            .clears_marker(VOLUME_ERASE_MARKER)
            .clears_marker(VOLUME_REBUILD_MARKER)
    });
    StepOutcome::from_actions(finish.into_iter().collect(), "no rebuild is in progress")
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::step::testing::{StepFixture, render_outcome};

    #[test]
    fn a_rebuild_without_an_image_needs_tar_before_it_stops_anything() {
        let stop = STEPS.iter().find(|step| step.name == "rebuild-stop").unwrap();

        for skips_image in [false, true] {
            let mut world = StepFixture::new();
            world.options.rebuild = Some(VolumeRebuild {
                run_id: "run".to_owned(),
                erased: ["node2".to_owned()].into(),
                is_standby_only: true,
                skips_image,
            });

            let plan = render_outcome(&world.plan("node2", stop.plan));
            assert_eq!(plan.contains("tar is installed"), skips_image, "{plan}");
        }
    }
}
