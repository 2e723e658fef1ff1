//! The steps that restore the metadata. The entry point is [`STEPS`], and [`MetadataRestore`]
//! describes what to restore.
//!
//! Everything that could be lost is backed up first. mfsmaster itself then builds the metadata in a
//! scratch directory, and the result replaces the old metadata only if it is as expected. Finally
//! the HA agent starts mfsmaster as usual.

use std::collections::BTreeSet;
use std::time::Duration;

use crate::fact::file::FileFact;
use crate::fact::node_program::metadata_command;
use crate::inventory::layout::high_availability as ha_layout;
use crate::inventory::layout::moosefs as moosefs_layout;
use crate::inventory::model::{Cluster, Node, NodeRole};
use crate::step::moosefs::daemon::{CHECK_NO_MASTER_RUNS, script_command};
use crate::step::moosefs::metalogger;
use crate::step::rollback;
use crate::step::{HostAction, StepDefinition, StepOutcome, StepView, ha_agent};

pub const STEPS: &[StepDefinition] = &[
    StepDefinition {
        name: "restore-begin",
        description: "The node records that a restore is running",
        plan: |v| plan_with_restore(v, record_start_actions),
    },
    StepDefinition {
        name: "restore-hold",
        description: "Automatic failover is paused: no master promotes or demotes itself",
        plan: plan_pause_ha_agent,
    },
    StepDefinition {
        name: "metalogger-quiet",
        description: "The metalogger is stopped: a restored master would make it delete its copy",
        plan: plan_stop_metalogger,
    },
    StepDefinition {
        name: "metalogger-keep",
        description: "The metalogger's copy is saved",
        plan: |v| plan_with_restore(v, metalogger_backup_actions),
    },
    StepDefinition {
        name: "restore-let-go",
        description: "This master does not serve",
        plan: plan_demote_master,
    },
    StepDefinition {
        name: "volume-open",
        description: "The volume is mounted on the node that restores; the witnesses vote as usual",
        plan: |v| plan_on_restore_target(v, open_volume_actions),
    },
    StepDefinition {
        name: "volume-keep",
        description: "The content of the volume is saved",
        plan: |v| plan_on_restore_target(v, volume_backup_actions),
    },
    StepDefinition {
        name: "restore-build",
        description: "mfsmaster builds the metadata in a scratch directory; version and id are \
                      checked",
        plan: |v| plan_on_restore_target(v, build_metadata_actions),
    },
    StepDefinition {
        name: "restore-install",
        description: "The new directory replaces the old one, which is kept: the point of no \
                      return",
        plan: |v| plan_on_restore_target(v, install_metadata_actions),
    },
    StepDefinition {
        name: "volume-close",
        description: "The volume is released",
        plan: |v| plan_on_restore_target(v, close_volume_actions),
    },
    StepDefinition {
        name: "faults-forgotten",
        description: "Earlier faults no longer prevent the election of a master",
        plan: plan_clear_faults,
    },
    StepDefinition {
        name: "restore-release",
        description: "Automatic failover is resumed",
        plan: plan_resume_ha_agent,
    },
    StepDefinition {
        name: "restore-serving",
        description: "mfsmaster answers at the virtual IP",
        plan: plan_wait_for_master,
    },
    StepDefinition {
        name: "metalogger-again",
        description: "The metalogger runs and has downloaded the restored metadata",
        plan: |v| plan_with_restore(v, metalogger_resync_actions),
    },
    StepDefinition {
        name: "metalogger-back",
        description: "The metalogger runs as it did before",
        plan: plan_resume_metalogger,
    },
    StepDefinition {
        name: "restore-finish",
        description: "The node records that the restore is finished; the copies stay",
        plan: |v| plan_with_restore(v, record_finished_actions),
    },
    StepDefinition {
        name: "restore-undone",
        description: "The node records that the restore changed nothing; the copies stay",
        plan: |v| plan_with_restore(v, record_undone_actions),
    },
];

/// The reason that a restore gives when it pauses the HA agent. A pause with another reason belongs
/// to somebody else.
pub const HOLD_REASON: &str = "restore-meta";
/// The timeout for copying a directory, and for mfsmaster to read and write the metadata.
pub const RESTORE_STEP_TIMEOUT: Duration = Duration::from_secs(7500);
/// How many seconds a metalogger's download may make no progress, including one restart.
const DOWNLOAD_STALL_TIMEOUT_SECS: &str = "120";

/// Succeeds if the HA agent is paused, this node is Primary with the volume mounted, and no
/// mfsmaster runs.
const CHECK_READY_TO_INSTALL: &str = concat!(
    include_str!("../../../playbooks/files/master-pids.sh"),
    r#"said=$(/usr/local/sbin/mfs-ha status) || exit 1
for word in role=Primary mounted=yes listening=no; do
  echo "$said" | grep -qx "$word" || { echo "not $word" >&2; exit 1; }
done
echo "$said" | grep -q '^hold=.' || { echo 'automatic failover is not paused' >&2; exit 1; }
[ -z "$(master_pids)" ] || { echo 'mfsmaster runs' >&2; exit 1; }"#
);
/// Succeeds if the HA agent was paused by the restore.
const CHECK_HOLD_IS_OURS: &str = r"/usr/local/sbin/mfs-ha status | grep -qx 'hold=restore-meta'";

/// A metadata restore that the operator confirmed: where it runs, and what it builds.
#[derive(Debug, Clone, Default, PartialEq, Eq)]
pub struct MetadataRestore {
    /// The name of the restore's working directory on every node.
    pub run_id: String,
    /// The master on which the metadata is built and installed.
    pub target: String,
    /// Whether this run follows an interrupted restore.
    pub is_resumed: bool,
    /// For a repair of the volume, the metadata version that mfsmaster served before the repair.
    pub served_version: Option<u64>,
    pub build: MetadataBuildSpec,
    /// Whether changes are or may be lost, so that every client must mount again.
    pub is_rewind: bool,
    /// The nodes whose metalogger copy the build needs.
    pub required_copies: BTreeSet<String>,
}

/// The inputs from which mfsmaster builds the restored metadata, and the expected result.
#[derive(Debug, Clone, Default, PartialEq, Eq)]
pub struct MetadataBuildSpec {
    /// The names of the metadata files to try, in order.
    pub metadata_files: Vec<String>,
    /// The copy that holds these files, named as in the restore's working directory on the target.
    pub base: String,
    /// Another copy whose changelogs continue those of the base.
    pub extension: Option<String>,
    /// The expected id of the file system, or `None` for a new file system.
    pub id: Option<u64>,
    /// The minimum metadata version that the result must reach.
    pub version: u64,
    /// Whether changes after `version` are left out.
    pub stop_at_version: bool,
}

/// Returns the path of a restore's working directory on a node.
pub fn restore_work_dir(run_id: &str) -> String {
    format!("{}/{run_id}", moosefs_layout::RESTORE_DIR)
}

/// Returns the call of the node program that builds the metadata in the restore's working directory
/// and checks its id and version.
pub fn build_command(run_id: &str, build: &MetadataBuildSpec) -> Vec<String> {
    let id = build.id.map_or_else(|| "-".to_owned(), |id| format!("{id:016x}"));
    let work_dir = restore_work_dir(run_id);
    let version = format!("{}{}", if build.stop_at_version { "=" } else { "" }, build.version);
    let extension = build.extension.as_deref().unwrap_or("-");
    let mut arguments =
        vec!["build", &work_dir, moosefs_layout::MASTER_CFG, &id, &version, &build.base, extension];
    arguments.extend(build.metadata_files.iter().map(String::as_str));
    metadata_command(&arguments)
}

/// Plans the actions that `make_actions` returns for the confirmed restore. Refuses if the run has
/// no restore.
fn plan_with_restore(
    view: &StepView,
    make_actions: fn(&StepView, &MetadataRestore) -> Vec<HostAction>,
) -> StepOutcome {
    match &view.options.restore {
        Some(restore) => StepOutcome::Actions(make_actions(view, restore)),
        None => StepOutcome::refused(
            "the copy to restore is not specified",
            "run `mfsctl restore-meta`",
        ),
    }
}

/// Plans the actions that `make_actions` returns on the master that performs the restore, and
/// nothing on the other master.
pub(super) fn plan_on_restore_target(
    view: &StepView,
    make_actions: fn(&StepView, &MetadataRestore) -> Vec<HostAction>,
) -> StepOutcome {
    match &view.options.restore {
        Some(MetadataRestore { target, .. }) if *target != view.node.name => {
            StepOutcome::Unchanged(format!(
                "the restore runs on {target}; {} replicates the data from that node",
                view.node.name
            ))
        }
        _ => plan_with_restore(view, make_actions),
    }
}

/// Returns the action that records on the node that a restore is running, with its target and its
/// operator.
fn record_start_actions(view: &StepView, restore: &MetadataRestore) -> Vec<HostAction> {
    let text = format!("target={}\noperator={}", restore.target, view.options.operator);
    vec![HostAction::run(
        "record that a restore is running",
        metadata_command(&["begin", moosefs_layout::RESTORE_DIR, &restore.run_id, &text]),
    )]
}

/// Plans `restore-hold`: pauses the HA agent. Refuses if it is already paused for another reason.
fn plan_pause_ha_agent(view: &StepView) -> StepOutcome {
    if let Some(hold) = view.facts.ha_agent.hold.as_ref().filter(|hold| hold.reason != HOLD_REASON)
    {
        return StepOutcome::refused(
            format!(
                "automatic failover is paused by {} for another {}: {}",
                hold.set_by,
                hold.format_remaining(),
                hold.reason
            ),
            "wait until the pause ends (an hour at most), or end it with `mfsctl ha resume`",
        );
    }
    StepOutcome::Actions(vec![ha_agent::pause_failover_action(view, HOLD_REASON)])
}

/// Plans `metalogger-quiet`: stops the metalogger, because a restored master would make it delete
/// its copy.
fn plan_stop_metalogger(view: &StepView) -> StepOutcome {
    if !view.facts.units.get(moosefs_layout::METALOGGER_UNIT).is_active()
        && !view.facts.moosefs.is_running("mfsmetalogger")
    {
        return StepOutcome::Unchanged("the metalogger does not run".to_owned());
    }
    let stop = HostAction::run(
        "stop moosefs-metalogger",
        ["systemctl", "stop", moosefs_layout::METALOGGER_UNIT],
    );
    StepOutcome::Actions(vec![stop.with_timeout(Duration::from_secs(180))])
}

/// Plans `metalogger-back`: starts the metalogger again if it was running before the restore.
fn plan_resume_metalogger(view: &StepView) -> StepOutcome {
    // If an earlier run was interrupted, that run has stopped the metalogger.
    let is_resumed = view.options.restore.as_ref().is_some_and(|r| r.is_resumed);
    if !view.facts.units.get(moosefs_layout::METALOGGER_UNIT).is_active() && !is_resumed {
        return StepOutcome::Unchanged("the metalogger did not run".to_owned());
    }
    StepOutcome::Actions(vec![HostAction::run(
        "start moosefs-metalogger",
        ["systemctl", "start", moosefs_layout::METALOGGER_UNIT],
    )])
}

/// Returns the action that copies the metalogger's directory into the restore's working directory.
fn metalogger_backup_actions(view: &StepView, restore: &MetadataRestore) -> Vec<HostAction> {
    // A metalogger with a small disk must not stop a restore that does not need its copy.
    let copy_mode =
        if restore.required_copies.contains(&view.node.name) { "still-or-none" } else { "spare" };
    vec![directory_backup_action(
        &restore.run_id,
        moosefs_layout::metalogger_dir(view.node),
        "metalogger",
        copy_mode,
    )]
}

/// Returns the action that copies a metalogger's directory for a run that does not need the copy. A
/// later restore lists it.
pub fn spare_metalogger_action(node: &Node, run_id: &str) -> HostAction {
    directory_backup_action(run_id, moosefs_layout::metalogger_dir(node), "metalogger", "spare")
}

/// Returns the action that copies `dir` to `name` in the restore's working directory. `copy_mode`
/// is `still-or-none` for a required copy of a directory that may be empty, or `spare` for a copy
/// that may be skipped.
fn directory_backup_action(run_id: &str, dir: &str, name: &str, copy_mode: &str) -> HostAction {
    let work_dir = restore_work_dir(run_id);
    HostAction::run(
        format!("copy {dir} to {work_dir}/{name}"),
        metadata_command(&["keep", &work_dir, dir, name, copy_mode]),
    )
    .with_timeout(RESTORE_STEP_TIMEOUT)
}

/// Plans `restore-let-go`: demotes this master if it serves, and verifies that no mfsmaster runs.
fn plan_demote_master(view: &StepView) -> StepOutcome {
    let demote = ha_agent::holds_active_resources(view)
        .then(|| ha_agent::demote_action("stop mfsmaster, unmount, become secondary"));
    let check = HostAction::run(
        "check that no mfsmaster runs",
        script_command::<&str>(CHECK_NO_MASTER_RUNS, &[]),
    );
    StepOutcome::Actions(demote.into_iter().chain([check]).collect())
}

/// Returns the action that promotes this node to Primary and mounts the volume without starting
/// mfsmaster.
fn open_volume_actions(view: &StepView, _: &MetadataRestore) -> Vec<HostAction> {
    let timeout =
        view.cluster.ha.promote_wait + view.cluster.ha.stop_wait + Duration::from_secs(180);
    let title = format!("become Primary and mount {}, without serving", view.cluster.mount_point);
    vec![
        rollback::unless_rolled_back(HostAction::run(title, [ha_layout::HA_SCRIPT, "open-volume"]))
            .with_timeout(timeout),
    ]
}

/// Returns the action that copies the master's data directory into the restore's working directory.
fn volume_backup_actions(view: &StepView, restore: &MetadataRestore) -> Vec<HostAction> {
    vec![directory_backup_action(
        &restore.run_id,
        &view.cluster.data_path(),
        "volume",
        "still-or-none",
    )]
}

/// Returns the action that builds the restored metadata in a scratch directory.
fn build_metadata_actions(_: &StepView, restore: &MetadataRestore) -> Vec<HostAction> {
    let build = &restore.build;
    let title = format!(
        "build the metadata at version {} from {}/{}",
        build.version,
        build.base,
        build.metadata_files.join(" or ")
    );
    vec![
        HostAction::run(title, build_command(&restore.run_id, build))
            .with_timeout(RESTORE_STEP_TIMEOUT),
    ]
}

/// Returns the directory to which a restore moves the old data directory. It is on the same volume,
/// so that a rename is enough.
pub fn replaced_metadata_dir(cluster: &Cluster, run_id: &str) -> String {
    format!("{}/{}/{run_id}", cluster.mount_point, moosefs_layout::VOLUME_REPLACED_DIR)
}

/// Returns the action that replaces the data directory with the built metadata and keeps the old
/// one. This is the point of no return.
fn install_metadata_actions(view: &StepView, restore: &MetadataRestore) -> Vec<HostAction> {
    let work_dir = restore_work_dir(&restore.run_id);
    let data = view.cluster.data_path();
    let archive = replaced_metadata_dir(view.cluster, &restore.run_id);
    let setting = |key: &str| view.cluster.moosefs.master.get(key).map_or("mfs", String::as_str);
    let arguments =
        ["install", &work_dir, &data, &archive, setting("WORKING_USER"), setting("WORKING_GROUP")];
    let action = HostAction::run(
        format!("replace {data} with the new directory; the old one moves to {archive}"),
        metadata_command(&arguments),
    )
    .with_timeout(RESTORE_STEP_TIMEOUT);

    let mark = restore.is_rewind.then(|| ha_agent::rewind::mark_volume_action(view.cluster));
    let require_ready = |action: HostAction| {
        action.require(
            "paused, Primary, mounted, and no mfsmaster runs",
            script_command::<&str>(CHECK_READY_TO_INSTALL, &[]),
        )
    };
    mark.into_iter().chain([action]).map(require_ready).collect()
}

/// Returns the action that unmounts the volume and demotes this node to Secondary.
fn close_volume_actions(_: &StepView, _: &MetadataRestore) -> Vec<HostAction> {
    vec![ha_agent::demote_action("unmount the volume, become secondary")]
}

/// Plans `faults-forgotten`: clears the HA agent's recorded faults, so that they do not prevent the
/// election of a master.
fn plan_clear_faults(_: &StepView) -> StepOutcome {
    StepOutcome::Actions(vec![HostAction::run(
        "clear earlier faults",
        [ha_layout::HA_SCRIPT, "clear-fault", "restored"],
    )])
}

/// Plans `restore-release`: ends the pause of the HA agent, if the restore started it.
fn plan_resume_ha_agent(_: &StepView) -> StepOutcome {
    let action = HostAction::run("resume automatic failover", [ha_layout::HA_SCRIPT, "unhold"]);
    StepOutcome::Actions(vec![action.only_if(
        "the pause belongs to this restore",
        script_command::<&str>(CHECK_HOLD_IS_OURS, &[]),
    )])
}

/// Plans `restore-serving`: waits until a master serves at the virtual IP.
fn plan_wait_for_master(view: &StepView) -> StepOutcome {
    StepOutcome::Actions(vec![ha_agent::wait_until_any_master_serves(view.cluster)])
}

/// Returns the actions that delete the metalogger's old copy, start the metalogger and wait until
/// it has downloaded the restored metadata.
fn metalogger_resync_actions(view: &StepView, restore: &MetadataRestore) -> Vec<HostAction> {
    let work_dir = restore_work_dir(&restore.run_id);
    let dir = moosefs_layout::metalogger_dir(view.node);
    let arguments =
        ["follow", &work_dir, moosefs_layout::METALOGGER_UNIT, dir, DOWNLOAD_STALL_TIMEOUT_SECS];
    let title = "delete moosefs-metalogger's old copy and wait for a new download";
    let mut actions = missing_metalogger_config_actions(view);
    actions.push(
        HostAction::run(title, metadata_command(&arguments)).with_timeout(RESTORE_STEP_TIMEOUT),
    );
    actions
}

/// Returns the action that writes `mfsmetalogger.cfg` if the file is missing or holds only
/// comments.
///
/// A reinstalled machine may have only the package's sample file. Its metalogger would look for the
/// master in the wrong place, and the restore would wait for it in vain.
fn missing_metalogger_config_actions(view: &StepView) -> Vec<HostAction> {
    let is_set = |line: &str| !line.trim_start().starts_with('#') && !line.trim().is_empty();
    let is_unconfigured = match view.facts.files.get(moosefs_layout::METALOGGER_CFG) {
        Some(FileFact::Missing) => true,
        Some(FileFact::Regular { content, .. }) => !content.lines().any(is_set),
        _ => false,
    };
    metalogger::metalogger_cfg_action(view)
        .ok()
        .flatten()
        .filter(|_| is_unconfigured)
        .into_iter()
        .collect()
}

/// Returns the action that records on the node that the restore is finished. The backups are kept.
fn record_finished_actions(_: &StepView, restore: &MetadataRestore) -> Vec<HostAction> {
    let title = format!(
        "record that the restore is finished; the copies stay in {}",
        restore_work_dir(&restore.run_id)
    );
    vec![HostAction::run(
        title,
        metadata_command(&["finish", moosefs_layout::RESTORE_DIR, &restore.run_id, "ended"]),
    )]
}

/// Returns the action that records on the node that the restore was undone. The backups are kept.
fn record_undone_actions(_: &StepView, restore: &MetadataRestore) -> Vec<HostAction> {
    let title = format!(
        "record that the restore is undone; the copies stay in {}",
        restore_work_dir(&restore.run_id)
    );
    vec![HostAction::run(
        title,
        metadata_command(&["finish", moosefs_layout::RESTORE_DIR, &restore.run_id, "undone"]),
    )]
}

/// Returns whether a restore involves `node`, which is the case for masters and metaloggers.
pub fn takes_part_in_restore(node: &crate::inventory::model::Node) -> bool {
    node.has_role(NodeRole::Master) || node.has_role(NodeRole::Metalogger)
}

#[cfg(test)]
mod tests {
    //! Tests the plan of the `restore-meta` playbook.

    use super::*;
    use crate::fact::HostFacts;
    use crate::fact::file::FileAttributes;
    use crate::fact::ha_report::TimedSuspension;
    use crate::playbook;
    use crate::playbook::plan::{self, ClusterPlan, PlanScope};
    use crate::report::mask::SecretMasker;
    use crate::step::testing::{action_argv, assert_in_order};
    use crate::step::{ClusterState, GuardFailurePolicy, RunOptions};

    /// Returns the options of a restore on node1 that needs the metalogger copy of node2.
    fn restore_options() -> RunOptions {
        let build = MetadataBuildSpec {
            metadata_files: vec!["metadata.mfs.back".into(), "metadata.mfs.back.1".into()],
            base: "volume".into(),
            extension: Some("brought-1".into()),
            id: Some(0x6b02_c020_d883_eb1c),
            version: 203,
            stop_at_version: false,
        };
        let restore = MetadataRestore {
            run_id: "20260101T000000Z".into(),
            target: "node1".into(),
            is_resumed: false,
            served_version: None,
            is_rewind: false,
            build,
            required_copies: ["node2".to_owned()].into(),
        };
        RunOptions { restore: Some(restore), operator: "ann@desk".into(), ..RunOptions::default() }
    }

    /// Plans `restore-meta` for both masters, with default facts that `modify_facts` has adjusted.
    fn plan_restore(modify_facts: impl Fn(&mut HostFacts), options: &RunOptions) -> ClusterPlan {
        let cluster = crate::step::testing::reference_cluster();
        let mut facts = HostFacts::default();
        modify_facts(&mut facts);
        let state: ClusterState =
            cluster.nodes.iter().map(|n| (n.name.clone(), Ok(facts.clone()))).collect();
        let hosts = Some(["node1", "node2"].map(str::to_owned).into());
        let playbook = playbook::load_embedded_playbook("restore-meta").unwrap();
        plan::build_plan(
            &playbook,
            &cluster,
            &state,
            &PlanScope { hosts, ..PlanScope::default() },
            options,
        )
        .unwrap()
    }

    #[test]
    fn the_plan_of_a_pair_that_is_down() {
        let cluster = crate::step::testing::reference_cluster();
        let plan = plan_restore(|f| f.moosefs.processes.clear(), &restore_options());
        insta::assert_snapshot!(crate::report::plan::render_plan(
            &plan,
            false,
            false,
            &SecretMasker::new(&cluster)
        ));
    }

    #[test]
    fn metadata_is_replaced_only_after_backup_and_build() {
        let plan = plan_restore(|_| (), &restore_options());
        let titles: Vec<&str> =
            plan.host("node1").unwrap().actions().map(|a| a.title.as_str()).collect();
        assert_in_order(
            &titles,
            &[
                "pause automatic failover",
                "/metalogger",
                "no mfsmaster runs",
                "become Primary",
                "/volume",
                "build the metadata",
            ],
        );
        assert_in_order(
            &titles,
            &[
                "build the metadata",
                "replace ",
                "resume automatic failover",
                "a master serves",
                "delete moosefs-metalogger",
            ],
        );

        let action = plan
            .host("node1")
            .unwrap()
            .actions()
            .find(|a| a.title.contains("replace "))
            .unwrap()
            .clone();
        assert_eq!(action.guards.first().map(|g| g.on_failure), Some(GuardFailurePolicy::Stop));

        // Only the target touches the volume.
        let other: Vec<&str> =
            plan.host("node2").unwrap().actions().map(|a| a.title.as_str()).collect();
        assert!(
            !other.iter().any(|t| t.contains("become Primary")
                || t.contains("build")
                || t.contains("place")),
            "{other:?}"
        );
    }

    #[test]
    fn restore_is_refused_during_a_foreign_pause_or_without_confirmation() {
        let held = |f: &mut HostFacts| {
            f.ha_agent.hold = Some(TimedSuspension {
                seconds_left: 100,
                reason: "new switch".into(),
                set_by: "bob@desk".into(),
            })
        };
        let plan = plan_restore(held, &restore_options());
        assert!(
            plan.host("node1").unwrap().first_refusal().unwrap().2.found.contains("new switch")
        );

        let own = |f: &mut HostFacts| {
            f.ha_agent.hold = Some(TimedSuspension {
                seconds_left: 100,
                reason: HOLD_REASON.into(),
                set_by: "ann@desk".into(),
            })
        };
        assert!(
            plan_restore(own, &restore_options()).host("node1").unwrap().first_refusal().is_none()
        );

        let plan = plan_restore(|_| (), &RunOptions::default());
        assert!(plan.hosts.iter().all(|h| h.first_refusal().is_some() && h.actions().count() == 0));
    }

    /// The case of a lost master that has been given only the volume and the HA agent again.
    #[test]
    fn unconfigured_metalogger_is_configured_before_the_wait() {
        let titles = |content: &str| {
            let meta = FileAttributes { mode: 0o644, owner: "root".into(), group: "root".into() };
            let file = FileFact::Regular { content: content.to_owned(), meta };
            let plan = plan_restore(
                |f| f.files.insert(moosefs_layout::METALOGGER_CFG, file.clone()),
                &restore_options(),
            );
            let stage = plan
                .host("node1")
                .unwrap()
                .stages
                .iter()
                .find(|stage| stage.id == "metaloggers")
                .unwrap()
                .clone();
            let actions = stage.steps.into_iter().flat_map(|s| {
                if let StepOutcome::Actions(actions) = s.outcome { actions } else { Vec::new() }
            });
            actions.map(|a| a.title).collect::<Vec<String>>()
        };

        let bare = titles("# MASTER_HOST = mfsmaster\n\n");
        assert!(
            bare[0].contains(moosefs_layout::METALOGGER_CFG)
                && bare[1].starts_with("delete moosefs-metalogger"),
            "{bare:?}"
        );

        // Any other settings are left alone until the next provisioning run.
        assert!(titles("MASTER_HOST = elsewhere\n")[0].starts_with("delete moosefs-metalogger"));
    }

    #[test]
    fn only_required_metalogger_copies_need_free_space() {
        let plan = plan_restore(|_| (), &restore_options());
        for (node, copy_mode) in [("node1", "spare"), ("node2", "still-or-none")] {
            let keep = plan
                .host(node)
                .unwrap()
                .actions()
                .find(|action| action.title.ends_with("/metalogger"))
                .unwrap();
            assert_eq!(action_argv(keep)[8..], ["metalogger", copy_mode], "{node}");
        }
    }

    #[test]
    fn build_command_passes_the_expected_id_and_version() {
        let plan = plan_restore(|_| (), &restore_options());
        let action = plan
            .host("node1")
            .unwrap()
            .actions()
            .find(|a| a.title.contains("build the metadata"))
            .unwrap()
            .clone();
        let expected = [
            "build",
            "/var/lib/mfsctl-restore/20260101T000000Z",
            "/etc/mfs/mfsmaster.cfg",
            "6b02c020d883eb1c",
            "203",
            "volume",
            "brought-1",
        ];
        assert_eq!(action_argv(&action)[5..12], expected);
        assert_eq!(action_argv(&action)[12..], ["metadata.mfs.back", "metadata.mfs.back.1"]);
    }
}
