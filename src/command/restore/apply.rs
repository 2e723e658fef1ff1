//! The flow of a metadata restore, from the choice of the source to the report. The entry point is
//! [`repair_and_restore`].

use super::confirm::{confirm_restore, print_restore_plan, warn_if_space_is_short};
use super::execute::{POST_INSTALL_STAGES, RestoreOutcome, RestoreRun};
use super::outcome::finish_restore;
use super::rebuild::{self, RebuiltVolumes};
use super::repair::{self, RepairOutcome};
use super::sources::{self, RestoreSnapshot, UnfinishedRestore};
use super::target::{restore_check_context, select_target_master};
use super::volume_failure::offer_rebuild_after_failure;
use super::{RestoreMetaArgs, apply_before_change, observe_without_lock, require_restore_choice};
use crate::engine::run::HostResults;
use crate::error::Result;
use crate::fact::journal::RunResult;
use crate::health::preflight;
use crate::health::restore::{RestoreChoice, RestoreSource, RestoreSourceKind};
use crate::inventory::layout::moosefs as moosefs_layout;
use crate::inventory::model::{Cluster, Node, NodeRole};
use crate::playbook;
use crate::report;
use crate::step::lifecycle::restore::{MetadataBuildSpec, MetadataRestore, takes_part_in_restore};
use crate::workflow::change::{self, ensure_no_refused_or_unknown_hosts, ensure_preflight_passed};
use crate::workflow::operation::{Operation, ensure_no_unfinished_conversion};
use crate::workflow::outcome::finish_convergence;
use crate::workflow::rebuild::{end_unfinished, provision_masters};
use crate::workflow::restore_transfer;

/// Restores the metadata from the best source. If necessary, it first rebuilds both volumes, or with
/// `--repair-volume` repairs their file system. Takes the operator lock unless this is a dry run.
pub fn repair_and_restore(
    operation: &mut Operation,
    args: &RestoreMetaArgs,
    backups: &[RestoreSource],
) -> Result<()> {
    let cluster = operation.cluster;
    let snapshot = if args.dry_run {
        observe_without_lock(operation, backups)?
    } else {
        operation.acquire_lock_during("restore-meta", |fleet, locks, sink| {
            sources::observe_restore_sources(cluster, fleet, backups.to_vec(), Some(locks), sink)
        })??
    };
    ensure_no_unfinished_conversion("restore-meta", &snapshot.state)?;

    if let Some(reason) = rebuild::find_rebuild_reason(cluster, args, &snapshot)? {
        return rebuild_and_restore(operation, args, backups, &reason, Some(snapshot));
    }
    if args.repair_volume && repair::volume_needs_repair(&snapshot) {
        return restore_after_repair(operation, args, backups, &snapshot);
    }

    if args.repair_volume {
        report::print_message(
            "no master has recorded corruption of the volume: it needs no repair",
        );
    }
    restore_metadata(operation, args, backups, &snapshot, None)
}

/// The work on the volumes with which a run has begun.
#[derive(Clone, Copy)]
struct EarlierWork<'r> {
    results: &'r HostResults,
    /// After a rebuild, the metadata version that the operator has accepted.
    accepted_version: Option<u64>,
}

fn restore_after_repair(
    operation: &mut Operation,
    args: &RestoreMetaArgs,
    backups: &[RestoreSource],
    snapshot: &RestoreSnapshot,
) -> Result<()> {
    let repaired = match repair::repair_volume(operation, args, snapshot)? {
        RepairOutcome::DryRun => return Ok(()),
        RepairOutcome::Repaired(results) => results,
        RepairOutcome::Unrepairable(reason) => {
            return rebuild_and_restore(operation, args, backups, reason, None);
        }
    };

    operation.fleet.abandon_unreachable(&snapshot.state, |node| !takes_part_in_restore(node));
    let repair = EarlierWork { results: &repaired, accepted_version: None };
    let restored = observe_without_lock(operation, backups)
        .and_then(|snapshot| restore_metadata(operation, args, backups, &snapshot, Some(repair)));

    restored.map_err(|error| {
        if operation.is_end_journaled() {
            return error;
        }
        operation.journal_end_as(RunResult::Incomplete, &repaired);
        repair::reword_error_after_repair(error)
    })
}

/// Rebuilds both volumes, and restores the metadata on them. Without a current `snapshot`, it
/// observes the cluster first.
fn rebuild_and_restore(
    operation: &mut Operation,
    args: &RestoreMetaArgs,
    backups: &[RestoreSource],
    reason: &str,
    snapshot: Option<RestoreSnapshot>,
) -> Result<()> {
    let mut results = HostResults::new();
    let run = || {
        let snapshot = snapshot.map_or_else(|| observe_without_lock(operation, backups), Ok)?;
        let rebuilt =
            rebuild::rebuild_volumes(operation, args, backups, &snapshot, reason, &mut results)?;
        let Some(RebuiltVolumes { accepted_version, from }) = rebuilt else { return Ok(()) };

        let args = RestoreMetaArgs { from, ..args.clone() };
        let rebuild = EarlierWork { results: &results, accepted_version: Some(accepted_version) };
        let snapshot = observe_without_lock(operation, backups)?;
        restore_metadata(operation, &args, backups, &snapshot, Some(rebuild))
    };

    run().map_err(|error| match operation.changed {
        true => end_unfinished(operation, &results, error),
        false => error,
    })
}

/// Selects the source, asks for confirmation and restores the metadata, or resumes an unfinished
/// restore. Does nothing if a master is serving and `--from` is not given.
///
/// After `earlier` work, the run has already begun, and only a loss of changes that the operator has
/// not accepted yet needs a confirmation.
fn restore_metadata(
    operation: &mut Operation,
    args: &RestoreMetaArgs,
    backups: &[RestoreSource],
    snapshot: &RestoreSnapshot,
    earlier: Option<EarlierWork>,
) -> Result<()> {
    let cluster = operation.cluster;
    let playbook = playbook::load_embedded_playbook("restore-meta")?;
    let live_version = snapshot.live_version();
    let has_begun = earlier.is_some();
    let accepted_version = earlier.and_then(|earlier| earlier.accepted_version);
    let follows_rebuild = rebuild::is_unfinished(cluster, &snapshot.state);
    let keeps_live_metadata = live_version.is_some() && args.from.is_none();

    let may_resume = !args.start_over || has_begun;
    // An old restore is resumed only for its final stages, and only if a master is serving.
    let should_resume = |unfinished: &UnfinishedRestore| {
        may_resume && (!unfinished.is_stale || keeps_live_metadata)
    };
    let interrupted = sources::find_unfinished_restore(&snapshot.restore_facts);
    let is_resumed = interrupted.is_some();
    let unfinished = interrupted.filter(should_resume);
    let resumed_run = unfinished.as_ref().map(|unfinished| unfinished.run.clone());

    let target = select_target_master(cluster, snapshot)?;
    let run_id = resumed_run.clone().unwrap_or_else(|| operation.run_id.clone());
    let served_before_repair = repair::version_served_before_repair(snapshot, &run_id);
    let mut restore = RestoreRun {
        follows_repair: served_before_repair.is_some(),
        playbook,
        restoring: MetadataRestore {
            run_id,
            target: target.name.clone(),
            is_resumed,
            ..MetadataRestore::default()
        },
        follows_rebuild,
        results: earlier.map(|earlier| earlier.results.clone()).unwrap_or_default(),
        applied_plans: Vec::new(),
        unsaved_metaloggers: Vec::new(),
        metalogger_hints: unreachable_metalogger_hints(cluster, &snapshot.unreachable),
    };

    // Only the final stages remain if the metadata is installed, or if it is no longer needed: the
    // HA agent started a master by itself after the hold of an interrupted run expired.
    if unfinished.is_some_and(|unfinished| unfinished.installed || keeps_live_metadata) {
        return finish_earlier_restore(operation, args, snapshot, &mut restore);
    }
    if keeps_live_metadata && follows_rebuild {
        return finish_earlier_rebuild(operation, args);
    }
    if keeps_live_metadata && let Some(version) = live_version {
        operation.context.record_nothing_to_do();
        report::print_message(&format!("nothing to do: mfsmaster serves at version {version}"));
        report::print_message(
            "to go back to another state of the metadata, choose it with --from; --list shows all",
        );
        return Ok(());
    }

    let assessment = snapshot.assess_sources(args.from.as_deref())?;
    let choice = require_restore_choice(operation, snapshot, &assessment)?;
    let mut choice = apply_before_change(args, choice)?;
    if let Some(served_version) = served_before_repair {
        repair::add_lost_changes(&mut choice, served_version);
    }
    restore.restoring.build = provisional_build_spec(snapshot, &choice, &target.name);
    restore.restoring.required_copies = metaloggers_used_by(&choice, snapshot).collect();

    let check_context = restore_check_context(cluster, snapshot, target);
    let preflight = preflight::run_preflight_checks(&restore.playbook.gates, &check_context);
    let plan = restore.plan_stages(cluster, snapshot, &[])?;
    let resumed = resumed_run.as_deref().filter(|_| !has_begun);
    print_restore_plan(operation, args, snapshot, &assessment, &choice, &preflight, &plan, resumed);
    warn_if_space_is_short(snapshot, &choice, target);

    sources::ensure_running_metaloggers_readable(&snapshot.state, &snapshot.unreachable)?;
    ensure_preflight_passed(operation, &preflight, &[])?;
    ensure_no_refused_or_unknown_hosts(operation, &[&plan])?;
    if args.dry_run {
        return Ok(());
    }

    restore_transfer::ensure_local_backup_intact(operation, &snapshot.sources[choice.base])?;
    let is_accepted = accepted_version.is_some_and(|accepted| choice.next >= accepted);
    if !has_begun || (choice.loss.needs_acceptance() && !is_accepted) {
        confirm_restore(operation, args, snapshot, &choice)?;
    }
    if !has_begun {
        operation.journal_start()?;
    }

    // No master serves while the nodes are observed again, so unreachable nodes are not retried
    // unless they could provide a copy.
    operation.fleet.abandon_unreachable(&snapshot.state, |node| !takes_part_in_restore(node));
    let outcome = restore.apply_restore(operation, args, backups, snapshot, &choice);

    let may_rebuild = live_version.is_none() && !follows_rebuild;
    if may_rebuild
        && matches!(outcome, Ok(RestoreOutcome::RolledBack(_) | RestoreOutcome::Paused))
        && let Some(reason) = offer_rebuild_after_failure(operation, args, &restore.results)
    {
        return rebuild_and_restore(operation, args, backups, reason, None);
    }
    finish_restore(operation, &restore, outcome)
}

/// Runs the final stages of an earlier restore whose metadata is already installed or served,
/// verifies the cluster and reports the result.
fn finish_earlier_restore(
    operation: &mut Operation,
    args: &RestoreMetaArgs,
    snapshot: &RestoreSnapshot,
    restore: &mut RestoreRun,
) -> Result<()> {
    let plan = restore.plan_stages(operation.cluster, snapshot, POST_INSTALL_STAGES)?;

    let how = if snapshot.live_version().is_some() {
        "mfsmaster serves again"
    } else {
        "its metadata is in place"
    };
    report::print_message(&format!(
        "the restore {} was not finished, but {how}: doing the remaining steps",
        restore.restoring.run_id
    ));
    if let Some(unused) = ignored_flags_note(args) {
        report::print_message(&unused);
    }
    if args.dry_run {
        return change::report_partial_dry_run(operation, &plan, false);
    }

    if !operation.changed {
        operation.journal_start()?;
    }
    let outcome = restore.apply_final_stages(operation, snapshot);
    finish_restore(operation, restore, outcome)
}

/// Completes the provisioning after a rebuild whose restore has finished.
fn finish_earlier_rebuild(operation: &mut Operation, args: &RestoreMetaArgs) -> Result<()> {
    let steps = "the restored metadata is served; the masters will be provisioned";
    if args.dry_run {
        report::print_planned_steps(steps);
        return Ok(());
    }

    report::print_message(steps);
    operation.journal_start()?;
    let mut results = HostResults::new();
    match provision_masters(operation, &[], &mut results) {
        Ok(()) => finish_convergence(operation, &results, "in sync"),
        Err(error) => Err(end_unfinished(operation, &results, error)),
    }
}

/// Returns the nodes whose metalogger's copy is a part of `choice`.
fn metaloggers_used_by(
    choice: &RestoreChoice,
    snapshot: &RestoreSnapshot,
) -> impl Iterator<Item = String> {
    std::iter::once(choice.base)
        .chain(choice.extension)
        .map(|index| &snapshot.sources[index])
        .filter(|source| source.kind == RestoreSourceKind::Metalogger)
        .filter_map(|source| source.node.clone())
}

/// Returns, for each unreachable metalogger, the commands with which the operator must reset its
/// copy when it is back.
///
/// Without a reset, it would append the changes of the restored metadata after the discarded ones,
/// under the same numbers, and its copy would be useless after the next crash.
fn unreachable_metalogger_hints(
    cluster: &Cluster,
    unreachable: &[(String, String)],
) -> Vec<String> {
    let nodes = unreachable
        .iter()
        .filter_map(|(name, _)| cluster.node(name))
        .filter(|node| node.has_role(NodeRole::Metalogger));
    let format_hint = |node: &Node| {
        let unit = moosefs_layout::METALOGGER_UNIT.trim_end_matches(".service");
        let dir = moosefs_layout::metalogger_dir(node);
        format!(
            "{} was offline, and its metalogger still has the old changes. When the node is \
             online, run on it: systemctl stop {unit} && mkdir -p {dir}/old && mv {dir}/*_ml* \
             {dir}/old && systemctl start {unit}",
            node.name
        )
    };
    nodes.map(format_hint).collect()
}

/// Returns the description of the metadata build for the displayed plan, as far as it is known
/// before the sources are copied to `target`.
fn provisional_build_spec(
    snapshot: &RestoreSnapshot,
    choice: &RestoreChoice,
    target: &str,
) -> MetadataBuildSpec {
    let name = |n: usize| {
        let source = &snapshot.sources[n];
        match (&source.kind, source.node.as_deref()) {
            (RestoreSourceKind::Volume, _) => "volume".to_owned(),
            (RestoreSourceKind::Metalogger, Some(node)) if node == target => {
                "metalogger".to_owned()
            }
            (RestoreSourceKind::SavedCopy, _) => format!("the {}", source.describe_location()),
            _ => format!("a copy of the {}", source.describe_location()),
        }
    };

    MetadataBuildSpec {
        metadata_files: choice.metadata.clone(),
        base: name(choice.base),
        extension: choice.extension.map(name),
        id: choice.id,
        version: choice.next,
        stop_at_version: false,
    }
}

/// Returns a note about the flags that have no effect when only the final stages of an earlier
/// restore remain, or `None` if none was given.
fn ignored_flags_note(args: &RestoreMetaArgs) -> Option<String> {
    if let Some(from) = &args.from {
        return Some(format!(
            "{from} is not restored again; to repeat the restore, add --start-over"
        ));
    }

    let backups = args.backups.iter().map(|dir| format!("--backups {}", dir.display()));
    let unused: Vec<String> = backups
        .chain(args.before_change.map(|change| format!("--before-change {change}")))
        .collect();
    (!unused.is_empty()).then(|| {
        format!(
            "not used for these steps: {}; to restore another copy, name it with --from and add \
             --start-over",
            unused.join(" ")
        )
    })
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn unreachable_metaloggers_get_reset_instructions() {
        let unreachable = ["node2", "node3"].map(|name| (name.to_owned(), "no route".to_owned()));
        let hints =
            unreachable_metalogger_hints(&crate::step::testing::reference_cluster(), &unreachable);
        assert_eq!(hints.len(), 1, "node3 has no metalogger: {hints:?}");
        assert!(
            hints[0].starts_with("node2 was offline")
                && hints[0].contains("mv /var/lib/mfs/*_ml* /var/lib/mfs/old &&"),
            "{hints:?}"
        );
    }

    #[test]
    fn flags_ignored_by_a_resumed_restore_are_reported() {
        use clap::Parser;
        #[derive(Parser)]
        struct TestCli {
            #[command(flatten)]
            args: RestoreMetaArgs,
        }

        let note_for = |flags: &str| {
            ignored_flags_note(
                &TestCli::parse_from(["restore-meta"].into_iter().chain(flags.split_whitespace()))
                    .args,
            )
        };
        assert_eq!(note_for("--yes"), None);
        assert!(
            note_for("--from node2 --backups /b")
                .unwrap()
                .starts_with("node2 is not restored again")
        );

        let other = note_for("--backups /b/1 --backups /b/2 --before-change 7").unwrap();
        assert!(
            other.contains("--backups /b/1 --backups /b/2 --before-change 7;")
                && other.ends_with("--from and add --start-over"),
            "{other}"
        );
    }
}
