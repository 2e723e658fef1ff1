//! `restore-meta --repair-volume`: repairs the file system on the metadata volume before the
//! restore. The entry point is [`repair_volume`].
//!
//! `xfs_repair` knows nothing about the content of files. So the repair is the first part of a
//! restore, which then has mfsmaster load the metadata, and takes from the metaloggers what the
//! volume has lost.

use moosefs::metadata::ChangeRange;
use serde_json::json;

use super::sources::{self, RestoreSnapshot};
use super::target::{plan_on_reachable_nodes, restore_check_context, select_target_master};
use super::volume_failure::offer_rebuild_after_failure;
use super::{RestoreMetaArgs, apply_before_change};
use crate::engine::run::{self, HostResults};
use crate::error::{Error, ErrorKind, Result};
use crate::fact::journal::RunResult;
use crate::health::preflight;
use crate::health::restore::{RestoreChoice, RestoreSourceKind};
use crate::inventory::model::{Cluster, NodeRole};
use crate::playbook::{self, plan::ClusterPlan};
use crate::report;
use crate::step::facts_of;
use crate::step::lifecycle::restore::MetadataRestore;
use crate::workflow::change::{self, ensure_no_refused_or_unknown_hosts, ensure_preflight_passed};
use crate::workflow::operation::Operation;
use crate::workflow::outcome::RERUN_HINT;

/// Returns the metadata version that was served before the restore `run_id` repaired the volume, or
/// 0 if it is unknown. Returns `None` if that restore did not begin with a repair.
pub fn version_served_before_repair(snapshot: &RestoreSnapshot, run_id: &str) -> Option<u64> {
    let states = snapshot
        .restore_facts
        .values()
        .map(|site| &site.state)
        .filter(|state| state.run.as_deref() == Some(run_id));
    states.filter_map(|state| state.served_before_repair).max()
}

/// Extends the loss recorded in `choice` by the changes that were served before the repair but are
/// no longer in any source.
pub fn add_lost_changes(choice: &mut RestoreChoice, served_version: u64) {
    if served_version > choice.next {
        let last = choice.loss.changes.map_or(0, |lost| lost.to).max(served_version - 1);
        choice.loss.changes = Some(ChangeRange { from: choice.next, to: last });
    }
}

/// Returns whether a master has recorded corruption, or no master serves and the volume is
/// unreadable on all of them.
pub fn volume_needs_repair(snapshot: &RestoreSnapshot) -> bool {
    let recorded = snapshot
        .restore_facts
        .keys()
        .filter_map(|node| facts_of(&snapshot.state, node))
        .any(|facts| facts.ha_agent.corruption.is_some());
    let readable = snapshot
        .sources
        .iter()
        .any(|source| source.kind == RestoreSourceKind::Volume && source.contents.is_ok());
    recorded || (snapshot.live_version().is_none() && !readable)
}

/// How a repair has ended, unless it has ended the run.
pub enum RepairOutcome {
    DryRun,
    Repaired(HostResults),
    /// The volume cannot be repaired, for this reason, and the operator may confirm a rebuild.
    Unrepairable(&'static str),
}

/// Shows the plan, asks for confirmation, stops the service and repairs the volume's file system.
/// Automatic failover stays on hold for the restore that follows.
pub fn repair_volume(
    operation: &mut Operation,
    args: &RestoreMetaArgs,
    snapshot: &RestoreSnapshot,
) -> Result<RepairOutcome> {
    let cluster = operation.cluster;
    let playbook = playbook::load_embedded_playbook("repair-volume")?;

    // Report invalid flags before the service is stopped.
    if let Some(choice) = snapshot.assess_sources(args.from.as_deref())?.choice {
        apply_before_change(args, choice)?;
    }

    let target = select_target_master(cluster, snapshot)?;
    let restoring = new_or_resumed_restore(operation, args, snapshot, &target.name);
    let is_resumed = version_served_before_repair(snapshot, &restoring.run_id).is_some();

    let plan = plan_on_reachable_nodes(&playbook, cluster, snapshot, &restoring, &[])?;
    let preflight = preflight::run_preflight_checks(
        &playbook.gates,
        &restore_check_context(cluster, snapshot, target),
    );
    if args.dry_run {
        change::print_preview(
            operation,
            &preflight,
            &plan,
            false,
            |plan| json!({ "gates": preflight, "plan": plan }),
        );
    } else {
        change::print_preflight_results(operation, &preflight);
    }

    sources::ensure_running_metaloggers_readable(&snapshot.state, &snapshot.unreachable)?;
    ensure_preflight_passed(operation, &preflight, &[])?;
    ensure_no_refused_or_unknown_hosts(operation, &[&plan])?;
    warn_about_unreachable_masters(cluster, snapshot);

    if args.dry_run {
        let steps = "after the repair, the metadata is restored from the best copy";
        report::print_message(steps);
        report::record_planned_steps(steps);
        return Ok(RepairOutcome::DryRun);
    }

    let question = "repair the file system on the metadata volume, then restore the metadata from \
                    the best copy; clients wait meanwhile";
    change::confirm_and_begin(operation, &plan, false, args.yes, question)?;

    let results = operation.run_plan(&plan);
    if run::all_succeeded(&results) {
        return Ok(RepairOutcome::Repaired(results));
    }
    if let Some(reason) = offer_rebuild_after_failure(operation, args, &results) {
        return Ok(RepairOutcome::Unrepairable(reason));
    }
    Err(abort_failed_repair(operation, &plan, &results, is_resumed))
}

/// Returns the restore that the repair belongs to: an unfinished one that can be resumed, or else
/// a new one.
pub fn new_or_resumed_restore(
    operation: &Operation,
    args: &RestoreMetaArgs,
    snapshot: &RestoreSnapshot,
    target: &str,
) -> MetadataRestore {
    let unfinished = sources::find_unfinished_restore(&snapshot.restore_facts);
    let is_resumed = unfinished.is_some();
    let may_resume = !args.start_over && snapshot.live_version().is_none();
    let resumable = unfinished.filter(|run| may_resume && !run.installed && !run.is_stale);

    MetadataRestore {
        run_id: resumable.map_or_else(|| operation.run_id.clone(), |unfinished| unfinished.run),
        target: target.to_owned(),
        is_resumed,
        served_version: snapshot.live_version(),
        ..MetadataRestore::default()
    }
}

/// Warns that each unreachable master may report the corruption again after the repair.
fn warn_about_unreachable_masters(cluster: &Cluster, snapshot: &RestoreSnapshot) {
    let unreachable = cluster
        .nodes_with_role(NodeRole::Master)
        .filter(|master| !snapshot.restore_facts.contains_key(&master.name));
    for master in unreachable {
        report::print_message(&format!(
            "warning: {} cannot be reached: if it has recorded the corruption, it reports it again \
             later",
            master.name
        ));
    }
}

/// Ends the operation after a failed repair, and returns the error to report.
///
/// The service is brought back only if `xfs_repair` was never started, which is not certain if an
/// earlier run began the repair (`is_resumed`). Otherwise automatic failover stays on hold.
fn abort_failed_repair(
    operation: &mut Operation,
    plan: &ClusterPlan,
    results: &HostResults,
    is_resumed: bool,
) -> Error {
    let stopped = operation.masker.mask(&run::format_stop_reasons(results).join("\n"));
    let began_repair = |result: &run::HostResult| {
        result.committed
            || result
                .stopped
                .as_ref()
                .is_some_and(|stopped| stopped.stage == "repair" && stopped.action.is_some())
    };

    let can_undo = !is_resumed && !results.values().any(began_repair);
    let undone = can_undo && run::all_succeeded(&operation.undo_plan(plan, results));
    let result = if undone { RunResult::RolledBack } else { RunResult::Incomplete };
    operation.journal_end_as(result, results);

    let kind = match (operation.interrupt.is_requested(), undone) {
        (true, _) => ErrorKind::Interrupted,
        (false, true) => ErrorKind::RolledBack,
        (false, false) => ErrorKind::Incomplete,
    };
    if undone {
        return Error::new(
            kind,
            format!("{stopped}\nthe file system was not repaired, and everything is as before"),
        )
        .hint(RERUN_HINT);
    }

    Error::new(
        kind,
        format!(
            "{stopped}\n\
             the repair is not finished: no master is active, and automatic failover is paused for \
             up to an hour"
        ),
    )
    .hint(RERUN_HINT)
    .hint("if xfs_repair cannot repair it, `mfsctl restore-meta --rebuild-volumes` creates new volumes")
}

/// Rewords an error that ended the restore before its first action. After a repair the service is
/// down, so such an error is not a refusal without consequences.
pub fn reword_error_after_repair(error: Error) -> Error {
    let kind = if error.kind == ErrorKind::Interrupted {
        ErrorKind::Interrupted
    } else {
        ErrorKind::Incomplete
    };
    let message = format!(
        "the file system is repaired, but no master is active yet, because the restore did not \
         begin:\n\
         {}",
        error.message()
    );
    error.with_kind(kind).with_message(message).hint(
        "`mfsctl restore-meta` resumes the restore; automatic failover is paused for up to an hour",
    )
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::health::restore::RestoreLoss;

    #[test]
    fn changes_that_were_served_and_that_no_source_has_are_a_loss() {
        let lost = |served_version| {
            let mut choice = RestoreChoice {
                base: 0,
                extension: None,
                metadata: Vec::new(),
                versions: Vec::new(),
                id: None,
                version: 1,
                next: 100,
                last: None,
                loss: RestoreLoss::default(),
            };
            add_lost_changes(&mut choice, served_version);
            choice.loss.changes
        };
        assert_eq!([0, 100, 103].map(lost), [None, None, Some(ChangeRange { from: 100, to: 102 })]);
    }

    #[test]
    fn metaloggers_receive_every_change_before_they_are_stopped() {
        let playbook = playbook::load_embedded_playbook("repair-volume").unwrap();
        assert_eq!(
            playbook.stages.iter().find(|stage| stage.id == "keep").unwrap().after,
            ["let-go"]
        );
    }
}
