//! Runs the restore playbook in two parts, with the source selected again in between, and then
//! verifies the cluster or rolls back. The entry point is [`RestoreRun::apply_restore`].

use std::thread;
use std::time::Duration;

use remote::CommandRequest;

use super::sources::{self, RestoreSnapshot};
use super::target::{plan_on_reachable_nodes, restore_check_context};
use super::{RestoreMetaArgs, apply_before_change, observe_without_lock};
use crate::engine::run::{self, HostResult, HostResults, HostStop, StopKind};
use crate::error::{Error, Result};
use crate::fact::node_program::metadata_command;
use crate::health::ClusterReport;
use crate::health::preflight::{self, CheckContext, CheckResult};
use crate::health::restore::{RestoreChoice, RestoreSource};
use crate::inventory::model::Cluster;
use crate::playbook::Playbook;
use crate::playbook::plan::ClusterPlan;
use crate::report;
use crate::step::lifecycle::restore::{
    MetadataBuildSpec, MetadataRestore, replaced_metadata_dir, restore_work_dir,
};
use crate::workflow::observe;
use crate::workflow::operation::Operation;
use crate::workflow::rebuild::provision_masters;
use crate::workflow::restore_transfer::transfer_source;
use crate::workflow::switchover::verify::StallTimer;

/// Stages that stop the service and save all copies. They run before the source is finally
/// selected.
const PREPARATION_STAGES: &[&str] = &["hold", "keep", "let-go", "open"];
/// Stages that run after the final selection of the source: they build, install and serve the
/// metadata.
const INSTALL_STAGES: &[&str] =
    &["build", "install", "release", "serving", "metaloggers", "finish"];
/// Stages that remain once the restored metadata is installed.
pub const POST_INSTALL_STAGES: &[&str] = &["release", "serving", "metaloggers", "finish"];
/// Maximum time to check that the volume is unchanged, which computes a checksum of all metadata.
const UNTOUCHED_CHECK_TIMEOUT: Duration = Duration::from_secs(1800);
/// Maximum time without a decrease in missing chunks after the master has started.
const CHUNK_RETURN_STALL_TIMEOUT: Duration = Duration::from_secs(150);
/// Time between two rounds of the verification checks.
const VERIFY_INTERVAL: Duration = Duration::from_secs(2);

/// The state in which a restore ended.
pub enum RestoreOutcome {
    /// The restored metadata is being served. Holds the results of the verification checks, which
    /// may include failures.
    Serving(Vec<CheckResult>),
    /// Nothing was installed, and the preparation was undone. Holds one message for each undo that
    /// failed.
    RolledBack(Vec<String>),
    /// Nothing was installed, and automatic failover stays on hold: after a repair, the volume's
    /// metadata must not be served unverified.
    Paused,
    /// The metadata is or may be installed, and the restore then failed.
    Incomplete,
}

/// The state of a metadata restore while it runs.
pub struct RestoreRun {
    /// Whether the volume was repaired for this restore.
    pub follows_repair: bool,
    /// Whether both volumes were rebuilt for this restore, so the masters are not complete yet.
    pub follows_rebuild: bool,
    pub playbook: Playbook,
    pub restoring: MetadataRestore,
    pub results: HostResults,
    /// The plans that were run and their results, oldest first, for the rollback.
    pub applied_plans: Vec<(ClusterPlan, HostResults)>,
    /// Nodes on which the metalogger's copy was not saved.
    pub unsaved_metaloggers: Vec<String>,
    /// Instructions for the operator about metaloggers that were unreachable.
    pub metalogger_hints: Vec<String>,
}

impl RestoreRun {
    /// Plans the given stages of the restore, or all if `stages` is empty, for the reachable
    /// masters and metaloggers.
    pub fn plan_stages(
        &self,
        cluster: &Cluster,
        snapshot: &RestoreSnapshot,
        stages: &[&str],
    ) -> Result<ClusterPlan> {
        plan_on_reachable_nodes(&self.playbook, cluster, snapshot, &self.restoring, stages)
    }

    /// Plans and runs the given stages, and records them for a rollback. Returns `false` if a host
    /// has stopped.
    fn apply_stages(
        &mut self,
        operation: &mut Operation,
        snapshot: &RestoreSnapshot,
        stages: &[&str],
    ) -> Result<bool> {
        let plan = self.plan_stages(operation.cluster, snapshot, stages)?;
        let results = operation.run_plan(&plan);
        run::merge_results(&mut self.results, results.clone());
        self.applied_plans.push((plan, results));
        Ok(run::all_succeeded(&self.results))
    }

    /// Stops the service, selects the source again, builds and installs the metadata, and verifies
    /// the cluster. Rolls back after a failure if the old metadata is certainly still in place.
    pub fn apply_restore(
        &mut self,
        operation: &mut Operation,
        args: &RestoreMetaArgs,
        backups: &[RestoreSource],
        snapshot: &RestoreSnapshot,
        choice: &RestoreChoice,
    ) -> Result<RestoreOutcome> {
        if !self.apply_stages(operation, snapshot, PREPARATION_STAGES)? {
            return Ok(self.roll_back(operation));
        }

        let current =
            match self.reselect_and_transfer_source(operation, args, backups, snapshot, choice) {
                Ok(current) => current,
                Err(error) => {
                    self.record_selection_failure(&error);
                    return Ok(self.roll_back(operation));
                }
            };

        if self.apply_stages(operation, &current, INSTALL_STAGES)? {
            return self.complete_and_verify(operation, snapshot);
        }

        let is_old_metadata_in_place =
            !self.results.values().any(may_have_installed) || self.is_volume_untouched(operation);
        if is_old_metadata_in_place {
            return Ok(self.roll_back(operation));
        }
        Ok(RestoreOutcome::Incomplete)
    }

    /// Records in the target's result that the source could not be selected or transferred.
    fn record_selection_failure(&mut self, error: &Error) {
        let result = self.results.entry(self.restoring.target.clone()).or_default();
        result.stopped = Some(HostStop {
            stage: "build".to_owned(),
            action: Some("select the restore source".to_owned()),
            reason: error.message(),
            kind: StopKind::Failed,
            exit_code: None,
        });
    }

    /// Selects the source again now that the stopped services no longer change it, copies it to the
    /// target master, and returns the new snapshot.
    ///
    /// Fails if the new selection belongs to another file system or reaches an older version than
    /// the one the operator `confirmed`.
    fn reselect_and_transfer_source(
        &mut self,
        operation: &mut Operation,
        args: &RestoreMetaArgs,
        backups: &[RestoreSource],
        snapshot: &RestoreSnapshot,
        confirmed: &RestoreChoice,
    ) -> Result<RestoreSnapshot> {
        let mut current = observe_without_lock(operation, backups)?;
        sources::carry_over_current_flags(&mut current.sources, &snapshot.sources);

        for (node, facts) in &current.restore_facts {
            let Some(reason) = &facts.state.metalogger_save_skipped else { continue };
            operation.monitor.print_note(&format!(
                "warning: {node}: the metalogger's copy is not saved, and not needed: {reason}"
            ));
            self.unsaved_metaloggers.push(node.clone());
        }

        let assessment = current.assess_sources(args.from.as_deref())?;
        let choice = assessment
            .choice
            .clone()
            .ok_or_else(|| Error::failed("there is nothing left to restore from"))?;
        let choice = apply_before_change(args, choice)?;
        if choice.next < confirmed.next || choice.id != confirmed.id {
            let best = report::restore::describe_restore_choice(&assessment, &choice);
            return Err(Error::failed(format!(
                "the best source has changed since you confirmed. It is now: {best}"
            )));
        }

        let MetadataRestore { run_id: run, target, .. } = &self.restoring;
        let mut transfer = |n: usize| {
            transfer_source(operation, &current.sources[n], run, target).map_err(Error::failed)
        };
        let base = transfer(choice.base)?;
        let extension = choice.extension.map(transfer).transpose()?;

        self.restoring.is_rewind = [confirmed, &choice].iter().any(|c| c.loss.needs_acceptance());
        self.restoring.build = MetadataBuildSpec {
            metadata_files: choice.metadata,
            base,
            extension,
            id: choice.id,
            version: choice.next,
            stop_at_version: args.before_change.is_some(),
        };
        Ok(current)
    }

    /// Returns whether the target master confirms that the metadata on the volume is unchanged,
    /// although the install step was started.
    fn is_volume_untouched(&self, operation: &mut Operation) -> bool {
        let MetadataRestore { run_id: run, target, .. } = &self.restoring;
        let work = restore_work_dir(run);
        let data = operation.cluster.data_path();
        let archive = replaced_metadata_dir(operation.cluster, run);
        let request = CommandRequest::new(metadata_command(&["untouched", &work, &data, &archive]))
            .with_timeout(UNTOUCHED_CHECK_TIMEOUT);

        let output = operation.fleet.with_slot(target, |slot| {
            slot.transport()
                .is_some_and(|node| node.run(&request).is_ok_and(|output| output.success()))
        });
        output == Some(true)
    }

    /// Undoes the applied stages in reverse order, and keeps the saved copies. After a volume
    /// repair it undoes nothing and returns [`RestoreOutcome::Paused`].
    fn roll_back(&mut self, operation: &mut Operation) -> RestoreOutcome {
        if self.follows_repair {
            return RestoreOutcome::Paused;
        }

        operation.monitor.print_note("not finished; rolling back");
        let mut failures = Vec::new();
        for (plan, results) in std::mem::take(&mut self.applied_plans).iter().rev() {
            for (node, undone) in operation.undo_plan(plan, results) {
                if let Some(stop) = undone.stopped {
                    failures.push(format!("{node}: {}", stop.reason));
                }
            }
        }
        RestoreOutcome::RolledBack(failures)
    }

    /// Runs the stages that follow the installation, and verifies the cluster.
    pub fn apply_final_stages(
        &mut self,
        operation: &mut Operation,
        snapshot: &RestoreSnapshot,
    ) -> Result<RestoreOutcome> {
        if !self.apply_stages(operation, snapshot, POST_INSTALL_STAGES)? {
            return Ok(RestoreOutcome::Incomplete);
        }
        self.complete_and_verify(operation, snapshot)
    }

    fn complete_and_verify(
        &mut self,
        operation: &mut Operation,
        before: &RestoreSnapshot,
    ) -> Result<RestoreOutcome> {
        if self.follows_rebuild {
            provision_masters(operation, &[], &mut self.results)?;
        }
        Ok(RestoreOutcome::Serving(self.verify_cluster(operation, before)))
    }

    /// Repeats the playbook's checks of the service, as clients see it, until all pass, the return
    /// of chunks stalls, or the operator interrupts. Returns the last results.
    fn verify_cluster(
        &self,
        operation: &mut Operation,
        before: &RestoreSnapshot,
    ) -> Vec<CheckResult> {
        let mut stall = StallTimer::default();
        loop {
            let cluster = operation.cluster;
            let Some(target) = cluster.node(&self.restoring.target) else { return Vec::new() };
            let observe::ClusterSnapshot { report, state } =
                observe::take_snapshot_quietly(operation);
            let from = cluster.peer(target);
            let now = CheckContext { cluster, report: &report, state: &state, from, to: target };
            let checks = preflight::run_post_change_checks(
                &self.playbook.verify,
                &restore_check_context(cluster, before, target),
                &now,
            );

            if checks.iter().all(|check| check.passed)
                || has_chunk_return_stalled(&mut stall, &report)
                || operation.interrupt.is_requested()
            {
                return checks;
            }
            thread::sleep(VERIFY_INTERVAL);
        }
    }
}

/// Returns whether the old metadata may have been replaced on this host. A node finishes the
/// command it was running even if the connection is lost.
fn may_have_installed(result: &HostResult) -> bool {
    let stopped = result
        .stopped
        .as_ref()
        .filter(|stopped| stopped.stage == "install" && stopped.action.is_some());
    result.committed || stopped.is_some_and(|stopped| stopped.kind != StopKind::Interrupted)
}

/// Updates `stall`, and returns whether the number of missing chunks has not decreased for
/// [`CHUNK_RETURN_STALL_TIMEOUT`].
///
/// The total time is not limited, because chunkservers take minutes to report hundreds of millions
/// of chunks to a new master.
fn has_chunk_return_stalled(stall: &mut StallTimer, report: &ClusterReport) -> bool {
    let missing = report.master_report().map(|master_report| master_report.chunks.all.missing);
    stall.update_and_elapsed(missing) > CHUNK_RETURN_STALL_TIMEOUT
}

#[cfg(test)]
mod tests {
    use std::time::Instant;

    use super::*;

    #[test]
    fn verification_waits_while_missing_chunks_decrease() {
        let mut report = crate::health::testing::healthy_report();
        let mut stall = StallTimer {
            last_progress: Instant::now().checked_sub(CHUNK_RETURN_STALL_TIMEOUT * 2).unwrap(),
            fewest_missing: 900,
        };
        let mut stuck = |missing: u64| {
            report.master_report_mut().chunks.all.missing = missing;
            has_chunk_return_stalled(&mut stall, &report)
        };
        assert_eq!([900, 400, 400].map(&mut stuck), [true, false, false]);
    }

    #[test]
    fn install_with_unknown_outcome_may_have_replaced_the_metadata() {
        let result = |stage: &str, kind, action: Option<&str>| HostResult {
            stopped: Some(HostStop {
                stage: stage.to_owned(),
                action: action.map(str::to_owned),
                reason: String::new(),
                kind,
                exit_code: None,
            }),
            ..HostResult::default()
        };
        assert!(may_have_installed(&result("install", StopKind::Unclear, Some("replace"))));
        assert!(may_have_installed(&result("install", StopKind::Failed, Some("replace"))));
        assert!(may_have_installed(&HostResult { committed: true, ..HostResult::default() }));
        assert!(!may_have_installed(&result("build", StopKind::Unclear, Some("build"))));
        assert!(!may_have_installed(&result("install", StopKind::Blocked, None)));
    }
}
