//! Performs a metadata restore: confirmation, the playbook in two parts with the source selected
//! again in between, and verification. The entry point is [`repair_and_restore`].

use std::thread;
use std::time::Duration;

use remote::CommandRequest;
use serde_json::json;

use super::repair;
use super::sources::{self, RestoreSnapshot, UnfinishedRestore};
use super::target::{plan_on_reachable_nodes, restore_check_context, select_target_master};
use super::transfer::{self, transfer_source};
use super::{RestoreMetaArgs, apply_before_change, observe_without_lock, require_restore_choice};
use crate::engine::run::{self, HostResult, HostResults, HostStop, StopKind};
use crate::error::{Error, ErrorKind, Result};
use crate::fact::journal::RunResult;
use crate::fact::node_program::metadata_command;
use crate::health::ClusterReport;
use crate::health::preflight::{self, CheckContext, CheckResult};
use crate::health::restore::{RestoreAssessment, RestoreChoice, RestoreSource, RestoreSourceKind};
use crate::inventory::layout::moosefs as moosefs_layout;
use crate::inventory::model::{Cluster, Node, NodeRole};
use crate::playbook::plan::ClusterPlan;
use crate::playbook::{self, Playbook};
use crate::report;
use crate::step;
use crate::step::lifecycle::restore::{
    MetadataBuildSpec, MetadataRestore, replaced_metadata_dir, restore_work_dir,
    takes_part_in_restore,
};
use crate::workflow::change::{self, ensure_no_refused_or_unknown_hosts, ensure_preflight_passed};
use crate::workflow::observe;
use crate::workflow::operation::{Operation, RunRecord};
use crate::workflow::outcome::{RERUN_HINT, RunReport, finish_run};
use crate::workflow::switchover::verify::StallTimer;

/// Stages that stop the service and save all copies. They run before the source is finally
/// selected.
const PREPARATION_STAGES: &[&str] = &["hold", "keep", "let-go", "open"];
/// Stages that run after the final selection of the source: they build, install and serve the
/// metadata.
const INSTALL_STAGES: &[&str] =
    &["build", "install", "release", "serving", "metaloggers", "finish"];
/// Stages that remain once the restored metadata is installed.
const POST_INSTALL_STAGES: &[&str] = &["release", "serving", "metaloggers", "finish"];
/// Maximum time to check that the volume is unchanged, which computes a checksum of all metadata.
const UNTOUCHED_CHECK_TIMEOUT: Duration = Duration::from_secs(1800);
/// Maximum time without a decrease in missing chunks after the master has started.
const CHUNK_RETURN_STALL_TIMEOUT: Duration = Duration::from_secs(150);

/// Restores the metadata from the best source, after repairing the volume's file system if
/// `--repair-volume` is given and a repair is needed. Takes the operator lock unless this is a dry
/// run.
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
    if !args.repair_volume || !repair::volume_needs_repair(&snapshot) {
        if args.repair_volume {
            report::print_message(
                "no master has recorded corruption of the volume: it needs no repair",
            );
        }
        return restore_metadata(operation, args, backups, &snapshot, None);
    }

    let Some(repaired) = repair::repair_volume(operation, args, &snapshot)? else { return Ok(()) };
    operation.fleet.abandon_unreachable(&snapshot.state, |node| !takes_part_in_restore(node));
    let restored = observe_without_lock(operation, backups).and_then(|snapshot| {
        restore_metadata(operation, args, backups, &snapshot, Some(&repaired))
    });
    restored.map_err(|error| {
        if operation.is_end_journaled() {
            return error;
        }
        operation.journal_end_as(RunResult::Incomplete, &repaired);
        repair::reword_error_after_repair(error)
    })
}

/// Selects the source, asks for confirmation and restores the metadata, or resumes an unfinished
/// restore. Does nothing if a master is serving and `--from` is not given.
///
/// `repair_results` is set after a repair of the volume. The run has then already begun, and only a
/// loss of changes needs the operator's confirmation.
fn restore_metadata(
    operation: &mut Operation,
    args: &RestoreMetaArgs,
    backups: &[RestoreSource],
    snapshot: &RestoreSnapshot,
    repair_results: Option<&HostResults>,
) -> Result<()> {
    let cluster = operation.cluster;
    let playbook = playbook::load_embedded_playbook("restore-meta")?;
    let live_version = snapshot.live_version();

    // An old restore is resumed only for its final stages, and only if a master is serving.
    let should_resume = |unfinished: &UnfinishedRestore| {
        (!args.start_over || repair_results.is_some())
            && (!unfinished.is_stale || (live_version.is_some() && args.from.is_none()))
    };
    let interrupted = sources::find_unfinished_restore(&snapshot.restore_facts);
    let continues = interrupted.is_some();
    let unfinished = interrupted.filter(should_resume);
    let resumed_run = unfinished.as_ref().map(|unfinished| unfinished.run.clone());
    let target = select_target_master(cluster, snapshot)?;
    let run = resumed_run.clone().unwrap_or_else(|| operation.run_id.clone());
    let served_before_repair = repair::version_served_before_repair(snapshot, &run);
    let mut restore = RestoreRun {
        follows_repair: served_before_repair.is_some(),
        playbook,
        restoring: MetadataRestore {
            run_id: run,
            target: target.name.clone(),
            is_resumed: continues,
            ..MetadataRestore::default()
        },
        results: repair_results.cloned().unwrap_or_default(),
        applied_plans: Vec::new(),
        unsaved_metaloggers: Vec::new(),
        metalogger_hints: unreachable_metalogger_hints(cluster, &snapshot.unreachable),
    };

    // Only the final stages remain if the metadata is installed, or if it is no longer needed: the
    // HA agent started a master by itself after the hold of an interrupted run expired.
    if unfinished.is_some_and(|unfinished| {
        unfinished.installed || (live_version.is_some() && args.from.is_none())
    }) {
        return restore.finish_earlier_restore(operation, args, snapshot);
    }
    if let (Some(version), None) = (live_version, &args.from) {
        report::print_message(&format!("nothing to do: mfsmaster serves at version {version}"));
        report::print_message(
            "to go back to another state of the metadata, choose it with --from; --list shows all",
        );
        return Ok(());
    }

    let assessment = snapshot.assess_sources(args.from.as_deref())?;
    let mut choice =
        apply_before_change(args, require_restore_choice(operation, snapshot, &assessment)?)?;
    if let Some(served_version) = served_before_repair {
        repair::add_lost_changes(&mut choice, served_version);
    }

    restore.restoring.build = provisional_build_spec(snapshot, &choice, &target.name);
    let used =
        [Some(choice.base), choice.extension].into_iter().flatten().map(|n| &snapshot.sources[n]);
    restore.restoring.required_copies = used
        .filter(|source| source.kind == RestoreSourceKind::Metalogger)
        .filter_map(|source| source.node.clone())
        .collect();

    let preflight = preflight::run_preflight_checks(
        &restore.playbook.gates,
        &restore_check_context(cluster, snapshot, target),
    );
    let full_plan = restore.plan_stages(cluster, snapshot, &[])?;
    print_restore_plan(
        operation,
        args,
        snapshot,
        &assessment,
        &choice,
        &preflight,
        &full_plan,
        resumed_run.as_deref().filter(|_| repair_results.is_none()),
    );

    // This is only a warning: a resumed restore already has some of the copies, and a separate disk
    // may be mounted on that directory.
    let needed_space = choice.required_space(&snapshot.sources, &target.name);
    if let Some(free) = step::facts_of(&snapshot.state, &target.name)
        .map(|facts| facts.system.free_var)
        .filter(|free| *free < needed_space)
    {
        let node = &target.name;
        let dir = moosefs_layout::RESTORE_DIR;
        let [free, needed_space] = [free, needed_space].map(report::format::format_bytes);
        report::print_message(&format!(
            "warning: {node}: the restore needs about {needed_space} in {dir}, and /var has {free} \
             free: free some space first"
        ));
    }

    sources::ensure_running_metaloggers_readable(&snapshot.state, &snapshot.unreachable)?;
    ensure_preflight_passed(operation, &preflight, &[])?;
    ensure_no_refused_or_unknown_hosts(operation, &[&full_plan])?;
    if args.dry_run {
        return Ok(());
    }

    transfer::ensure_local_backup_intact(operation, &snapshot.sources[choice.base])?;
    if repair_results.is_none() || choice.loss.needs_acceptance() {
        confirm_restore(operation, args, snapshot, &choice)?;
    }
    if repair_results.is_none() {
        operation.journal_start()?;
    }

    // No master serves while the nodes are observed again, so unreachable nodes are not retried
    // unless they could provide a copy.
    operation.fleet.abandon_unreachable(&snapshot.state, |node| !takes_part_in_restore(node));
    let outcome = restore.apply_restore(operation, args, backups, snapshot, &choice);
    restore.finish_restore(operation, outcome)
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

/// Prints the restore sources, the preflight results and the plan. JSON is printed only for a dry
/// run. `resumed_run` names the unfinished restore that this one continues.
#[allow(clippy::too_many_arguments)]
fn print_restore_plan(
    operation: &Operation,
    args: &RestoreMetaArgs,
    snapshot: &RestoreSnapshot,
    assessment: &RestoreAssessment,
    choice: &RestoreChoice,
    preflight: &[CheckResult],
    plan: &ClusterPlan,
    resumed_run: Option<&str>,
) {
    let context = operation.context;
    if context.is_json() {
        if args.dry_run {
            let choice = report::restore::restore_choice_json(assessment, choice);
            let plan = report::plan::plan_json(plan, false, &operation.masker);
            report::print_json(&json!({
                "choice": choice,
                "gates": preflight,
                "goes_on": resumed_run,
                "plan": plan,
            }));
        }
        return;
    }

    let mut text = report::restore::render_restore_sources(
        operation.cluster,
        assessment,
        context.color,
        report::table::terminal_width(),
    );
    text.push_str(&report::preflight::render_preflight_results(
        "Preflight checks",
        preflight,
        context.global.verbose > 0,
        context.color,
    ));
    text.push_str(&operation.render_plan(plan, false));
    if let Some(run) = resumed_run {
        text.push_str(&format!("The restore {run} was not finished: resuming it.\n"));
    }
    for (node, reason) in &snapshot.unreachable {
        text.push_str(&format!(
            "{node} could not be reached ({reason}): its copies are not used, and not saved.\n"
        ));
    }
    if args.dry_run { report::print_data(&text) } else { report::print_message(text.trim_end()) }
}

/// Asks the operator to confirm the restore. If changes will or may be lost, the resulting version
/// must be typed or given with `--accept-rollback-to`.
fn confirm_restore(
    operation: &mut Operation,
    args: &RestoreMetaArgs,
    snapshot: &RestoreSnapshot,
    choice: &RestoreChoice,
) -> Result<()> {
    let loss = report::restore::describe_restore_loss(&choice.loss);
    let serves = if snapshot.live_version().is_some() {
        "; mfsmaster is serving, and its clients will hang until the restore is done"
    } else {
        ""
    };
    let prompt = format!("restore the metadata to version {}{serves}. Lost: {loss}", choice.next);
    if !choice.loss.needs_acceptance() {
        return operation.confirm(args.yes, &prompt);
    }

    let accepted = args.accept_rollback_to.map(|version| version.to_string());
    operation.confirm_by_typing(
        &choice.next.to_string(),
        accepted.as_deref(),
        "--accept-rollback-to",
        &prompt,
    )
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
    stall.update_and_elapsed(
        report.master_report().map(|master_report| master_report.chunks.all.missing),
    ) > CHUNK_RETURN_STALL_TIMEOUT
}

/// The state in which a restore ended.
enum RestoreOutcome {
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
struct RestoreRun {
    /// Whether the volume was repaired for this restore.
    follows_repair: bool,
    playbook: Playbook,
    restoring: MetadataRestore,
    results: HostResults,
    /// The plans that were run and their results, oldest first, for the rollback.
    applied_plans: Vec<(ClusterPlan, HostResults)>,
    /// Nodes on which the metalogger's copy was not saved.
    unsaved_metaloggers: Vec<String>,
    /// Instructions for the operator about metaloggers that were unreachable.
    metalogger_hints: Vec<String>,
}

impl RestoreRun {
    /// Plans the given stages of the restore, or all if `stages` is empty, for the reachable
    /// masters and metaloggers.
    fn plan_stages(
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
    fn apply_restore(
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
                    let stage = "build".to_owned();
                    let action = Some("select the restore source".to_owned());
                    let stopped =
                        HostStop { stage, action, reason: error.message(), kind: StopKind::Failed };
                    self.results.entry(self.restoring.target.clone()).or_default().stopped =
                        Some(stopped);
                    return Ok(self.roll_back(operation));
                }
            };

        let succeeded = self.apply_stages(operation, &current, INSTALL_STAGES)?;
        if !succeeded
            && (!self.results.values().any(may_have_installed)
                || self.is_volume_untouched(operation))
        {
            return Ok(self.roll_back(operation));
        }

        if !succeeded {
            return Ok(RestoreOutcome::Incomplete);
        }
        Ok(RestoreOutcome::Serving(self.verify_cluster(operation, snapshot)))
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
        for (node, reason) in current.restore_facts.iter().filter_map(|(node, restore_facts)| {
            Some((node, restore_facts.state.metalogger_save_skipped.as_ref()?))
        }) {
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
        let until = args.before_change.is_some();
        self.restoring.build = MetadataBuildSpec {
            metadata_files: choice.metadata,
            base,
            extension,
            id: choice.id,
            version: choice.next,
            stop_at_version: until,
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
            let undo_results = operation.undo_plan(plan, results);
            failures.extend(
                undo_results.iter().filter_map(|(node, r)| {
                    Some(format!("{node}: {}", r.stopped.as_ref()?.reason))
                }),
            );
        }
        RestoreOutcome::RolledBack(failures)
    }

    /// Runs the final stages of an earlier restore whose metadata is already installed or served,
    /// verifies the cluster and reports the result.
    fn finish_earlier_restore(
        &mut self,
        operation: &mut Operation,
        args: &RestoreMetaArgs,
        snapshot: &RestoreSnapshot,
    ) -> Result<()> {
        let plan = self.plan_stages(operation.cluster, snapshot, POST_INSTALL_STAGES)?;
        let how = if snapshot.live_version().is_some() {
            "mfsmaster serves again"
        } else {
            "its metadata is in place"
        };
        report::print_message(&format!(
            "the restore {} was not finished, but {how}: doing the remaining steps",
            self.restoring.run_id
        ));
        if let Some(unused) = ignored_flags_note(args) {
            report::print_message(&unused);
        }
        if args.dry_run {
            return change::report_dry_run(operation, &plan, false);
        }

        operation.journal_start()?;
        let outcome = self.apply_stages(operation, snapshot, POST_INSTALL_STAGES);
        let outcome = outcome.map(|succeeded| {
            if succeeded {
                RestoreOutcome::Serving(self.verify_cluster(operation, snapshot))
            } else {
                RestoreOutcome::Incomplete
            }
        });
        self.finish_restore(operation, outcome)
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

            if checks.iter().all(|a| a.passed)
                || has_chunk_return_stalled(&mut stall, &report)
                || operation.interrupt.is_requested()
            {
                return checks;
            }
            thread::sleep(Duration::from_secs(2));
        }
    }

    /// Records and reports the end of the restore. An error in `outcome` is recorded as incomplete,
    /// and returned without a report.
    fn finish_restore(
        &self,
        operation: &mut Operation,
        outcome: Result<RestoreOutcome>,
    ) -> Result<()> {
        let result = match &outcome {
            Ok(RestoreOutcome::Serving(answers)) if answers.iter().all(|a| a.passed) => {
                RunResult::Done
            }
            Ok(RestoreOutcome::RolledBack(left)) if left.is_empty() => RunResult::RolledBack,
            _ => RunResult::Incomplete,
        };
        finish_run(operation, &RunRecord::new(result, &self.results), |operation| {
            let outcome = outcome?;
            let restoring = &self.restoring;
            let copies = restore_work_dir(&restoring.run_id);
            let stopped = run::format_stop_reasons(&self.results).join("\n");
            let checks = if let RestoreOutcome::Serving(answers) = &outcome {
                answers.as_slice()
            } else {
                &[]
            };
            let document = json!({
                "run": operation.run_id,
                "result": result,
                "seconds": operation.elapsed_seconds(),
                "restore": restoring.run_id,
                "on": restoring.target,
                "version": restoring.build.version,
                "checks": checks,
                "stopped": stopped,
                "copies": copies,
            });

            Ok(RunReport {
                document: Some(document),
                text: Vec::new(),
                verdict: self.restore_verdict(operation, outcome, &copies, &stopped),
            })
        })
    }

    /// Returns the closing lines of a restore that succeeded, or the error that says in which state
    /// it has left the metadata.
    ///
    /// `copies` is the directory with the old metadata, and `stopped` says where hosts have
    /// stopped.
    fn restore_verdict(
        &self,
        operation: &Operation,
        outcome: RestoreOutcome,
        copies: &str,
        stopped: &str,
    ) -> Result<Vec<String>> {
        let without = if self.unsaved_metaloggers.is_empty() {
            String::new()
        } else {
            format!(" (not on {})", self.unsaved_metaloggers.join(", "))
        };
        let copies = format!(
            "the old metadata is saved in {copies} on masters and metaloggers{without}, and on the \
             volume"
        );

        match outcome {
            RestoreOutcome::Serving(checks) if checks.iter().all(|a| a.passed) => {
                let summary = format!(
                    "done: the metadata is restored and served ({} s); {copies}",
                    operation.elapsed_seconds()
                );
                Ok([summary].into_iter().chain(self.metalogger_hints.clone()).collect())
            }
            RestoreOutcome::Serving(checks) => {
                let message = format!(
                    "the metadata is restored and served, but there are problems{}; {copies}",
                    report::preflight::format_failed_checks(&checks)
                );
                let failed = checks
                    .into_iter()
                    .filter(|a| !a.passed)
                    .map(|a| format!("{}: {}", a.name, a.fix));
                Err(failed
                    .chain(self.metalogger_hints.clone())
                    .fold(Error::new(ErrorKind::Incomplete, message), Error::hint))
            }
            RestoreOutcome::RolledBack(left) if left.is_empty() => {
                let kind = if operation.interrupt.is_requested() {
                    ErrorKind::Interrupted
                } else {
                    ErrorKind::RolledBack
                };
                let message = operation.masker.mask(&format!(
                    "{stopped}\n\
                     the metadata was not replaced, everything is as before; {copies}"
                ));
                Err(Error::new(kind, message.trim().to_owned())
                    .hint(RERUN_HINT)
                    .hint("to use another source, name it with --from"))
            }
            RestoreOutcome::RolledBack(left) => {
                let message = format!(
                    "{stopped}\n\
                     the metadata was not replaced, but not everything could be undone:\n\
                     {}",
                    left.join("\n")
                );
                Err(Error::new(ErrorKind::Incomplete, operation.masker.mask(message.trim()))
                    .hint(RERUN_HINT)
                    .hint("automatic failover resumes within an hour"))
            }
            RestoreOutcome::Paused => {
                let kind = if operation.interrupt.is_requested() {
                    ErrorKind::Interrupted
                } else {
                    ErrorKind::Incomplete
                };
                let state = "the metadata on the repaired volume is not verified yet: no master is \
                             active, and automatic failover is paused for up to an hour";
                let error =
                    Error::new(kind, operation.masker.mask(format!("{stopped}\n{state}").trim()));
                Err(error.hint(RERUN_HINT).hint("to use another source, name it with --from"))
            }
            RestoreOutcome::Incomplete => {
                let unseen = self
                    .results
                    .values()
                    .filter_map(|r| r.stopped.as_ref())
                    .any(|s| s.kind == StopKind::Unclear);
                let kind = if unseen { ErrorKind::Unknown } else { ErrorKind::Incomplete };
                let place = if unseen {
                    "it is not known whether the restored metadata is in place"
                } else {
                    "the restored metadata is in place"
                };
                let message = format!("{stopped}\n{place}, and the restore is not finished");
                let error =
                    Error::new(kind, operation.masker.mask(message.trim())).hint(RERUN_HINT);
                let instead = "to restore from the copies again instead, add --start-over";
                Err(if self.restoring.is_resumed { error.hint(instead) } else { error })
            }
        }
    }
}

#[cfg(test)]
mod tests {
    use std::time::Instant;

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
