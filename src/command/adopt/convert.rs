//! Converts a single master into a master pair. The entry point is [`convert_cluster`];
//! `docs/develop/conversion.md` explains the phases.

mod cutover;
mod inspect;
mod packaging;
mod rollback;
mod staging;

use std::time::Duration;

use moosefs::metadata::estimate_restart_seconds;
use serde_json::json;

use self::inspect::OldMasterStatus;
use super::examine::{Examination, examine_cluster};
use super::finish::{apply_stages_with, restart_with_durable_writes};
use super::source_builds::SourceBuildPlan;
use super::verify::{AdoptionVerifier, forget_baseline, record_baseline};
use super::{AdoptArgs, refusal_error};
use crate::engine::converge::PlaybookJob;
use crate::engine::run::{self, HostResults};
use crate::error::{Error, ErrorKind, Result};
use crate::fact::conversion::{ConversionPhase, conversion_phase, find_old_master};
use crate::fact::journal::RunResult;
use crate::health::conversion::{
    ClientAtRisk, ClientRisk, ConversionRoute, RemainingConversionWork, find_conversion_blockers,
};
use crate::health::preflight::CheckName;
use crate::inventory::daemon::MooseFsDaemon;
use crate::inventory::model::Cluster;
use crate::playbook::plan::{ClusterPlan, PlanScope};
use crate::report;
use crate::step::lifecycle::conversion::{
    ConversionOptions, CrashRecovery, new_master_action, release_old_master_action,
    serve_old_master_action,
};
use crate::step::{ClusterState, RunOptions, facts_of, survey_failure_reason};
use crate::workflow::change;
use crate::workflow::chunk_commit::describe_adoption_cost;
use crate::workflow::commit_speed::{measure_commit_speed, preview_commit_speed};
use crate::workflow::inventory_copy::store_inventory_copy;
use crate::workflow::operation::{Operation, RunRecord};
use crate::workflow::outcome::{RunReport, finish_run, hosts_json, hosts_table, unfinished_error};
use crate::workflow::requirements::RequirementReport;
use crate::workflow::single_action::capture_output;
use crate::workflow::vip_probe::ensure_no_vip_conflict;

const PLAYBOOK: &str = "convert";
/// The stages that run after the old master has stopped.
const LATER_STAGES: [&str; 4] = ["reconnect", "serving", "retired", "finished"];
/// The seconds that the transfer of the last changes and the first election add to a restart.
const CUTOVER_SECONDS: u64 = 10;
/// The time that the first master gets for its start, besides the loading of the metadata.
const START_TIMEOUT: Duration = Duration::from_secs(60);

/// One run of a conversion.
struct ConversionRun<'r, 'a> {
    operation: &'r mut Operation<'a>,
    args: &'r AdoptArgs,
    accepted: &'r [CheckName],
    results: HostResults,
    /// The time from the old master's stop until the first master served, if this run saw both.
    downtime: Option<Duration>,
    old_master_recovery: CrashRecovery,
}

/// Converts the cluster of the inventory, continuing with the `remaining` work. With `--undo` it
/// reverts the preparation instead.
pub fn convert_cluster<'a>(
    operation: &mut Operation<'a>,
    args: &AdoptArgs,
    accepted: &[CheckName],
    remaining: RemainingConversionWork<'a>,
    state: ClusterState,
) -> Result<()> {
    operation.summarizes_plans = true;
    let old = match remaining {
        RemainingConversionWork::Everything(route) => Some(route.old),
        RemainingConversionWork::Start { old, .. } => old,
        RemainingConversionWork::Finish => None,
    };
    let old_facts = old.and_then(|old| facts_of(&state, &old.name));
    let mut run = ConversionRun {
        operation,
        args,
        accepted,
        results: HostResults::new(),
        downtime: None,
        old_master_recovery: CrashRecovery::for_node(old_facts),
    };

    let outcome = if args.undo { run.undo(old, &state) } else { run.convert(remaining, state) };
    if args.dry_run || !run.operation.changed {
        return outcome;
    }
    run.report(outcome)
}

impl<'a> ConversionRun<'_, 'a> {
    fn convert(
        &mut self,
        remaining: RemainingConversionWork<'a>,
        state: ClusterState,
    ) -> Result<()> {
        match remaining {
            RemainingConversionWork::Everything(route) => {
                self.prepare_and_cut_over(route, state)?
            }
            RemainingConversionWork::Start { old, first } => {
                let steps = format!("the old master has stopped; {} will serve", first.name);
                if self.confirm_resumption(&steps)? {
                    self.resume_start(old, first, state)?;
                }
            }
            RemainingConversionWork::Finish => {
                self.confirm_resumption("the pair serves; the other nodes will be provisioned")?;
            }
        }

        if self.args.dry_run { Ok(()) } else { self.finish() }
    }

    /// Asks the operator to confirm the `steps` with which an interrupted conversion continues.
    /// Returns false in a dry run, which only prints them.
    fn confirm_resumption(&mut self, steps: &str) -> Result<bool> {
        if self.args.dry_run {
            report::print_planned_steps(steps);
            return Ok(false);
        }

        self.operation.confirm(self.args.yes, steps)?;
        self.begin_changes()?;
        Ok(true)
    }

    fn begin_changes(&mut self) -> Result<()> {
        if self.operation.changed { Ok(()) } else { self.operation.journal_start() }
    }

    /// Prepares the pair while the old master serves, and then moves the service.
    fn prepare_and_cut_over(
        &mut self,
        route: ConversionRoute<'a>,
        state: ClusterState,
    ) -> Result<()> {
        let Some(mut state) = self.ensure_old_master_serves(route, state)? else { return Ok(()) };
        let cluster = self.operation.cluster;
        let Examination { baseline, source_builds } =
            examine_cluster(self.operation, self.args, &state, Some(route.old))?;
        let mut status = self.inspect_old_master(route.old, &state)?;
        packaging::assume_moved(&source_builds, cluster, route.old, &mut state, &mut status)?;

        // The plan assumes the records that the run writes first.
        let has_vip = has_vip(cluster, &state, route);
        assume_phase(&mut state, &route.old.name, ConversionPhase::OldServing);
        assume_phase(&mut state, &route.first.name, ConversionPhase::NewPrepared);

        let options = self.run_options(Some(&status));
        let skip = LATER_STAGES.into_iter().chain([packaging::CHUNKSERVER_STAGE]);
        let scope = PlanScope { skip: skip.map(str::to_owned).collect(), ..PlanScope::default() };
        let mut job = PlaybookJob::new(PLAYBOOK, cluster, scope, options.clone(), state)?;
        job.plan.notes.extend(preview_commit_speed(self.operation, &job.state));
        job.plan.notes.extend(describe_adoption_cost(self.operation.cluster));
        self.print_plan(route, &job.plan, &status, &source_builds);
        self.run_preflight_checks(route, &job, &status, has_vip)?;
        if self.args.dry_run {
            return Ok(());
        }

        let prompt = format!("{} takes over: {}", route.first.name, forecast_stall(&status));
        self.operation.confirm(self.args.yes, &prompt)?;
        self.begin_changes()?;
        source_builds.install(self.operation, &mut self.results)?;
        record_baseline(self.operation, &baseline)?;
        self.prepare(route, job, &source_builds)?;
        self.restart_packaged_chunkservers(&source_builds, options)?;
        measure_commit_speed(self.operation);

        let staged = self.stage_metadata(route)?;
        self.cut_over(route, staged)
    }

    /// Brings back an old master that an interrupted run or a crash has left stopped. Returns the
    /// current state, or `None` if a dry run cannot continue.
    fn ensure_old_master_serves(
        &mut self,
        route: ConversionRoute<'a>,
        state: ClusterState,
    ) -> Result<Option<ClusterState>> {
        let old = route.old;
        let is_running =
            facts_of(&state, &old.name).is_some_and(|f| f.moosefs.is_running("mfsmaster"));
        let is_retired = conversion_phase(&state, old) == Some(ConversionPhase::OldRetired);
        if is_running && !is_retired {
            return Ok(Some(state));
        }

        let steps = format!("the old master on {} will be started, then converted", old.name);
        if !self.confirm_resumption(&steps)? {
            return Ok(None);
        }
        self.bring_back_old_master(old, is_retired)?;
        self.wait_for_chunkservers(old);
        Ok(Some(self.observe_all()))
    }

    fn observe_all(&mut self) -> ClusterState {
        self.operation.observe_hosts(&self.operation.cluster.all_names())
    }

    /// Returns the options for the steps. Without the old master's `status`, the size of the
    /// metadata is unknown, and a start may take as long as it needs.
    fn run_options(&self, status: Option<&OldMasterStatus>) -> RunOptions {
        let load_timeout = status.map_or(Duration::from_secs(3 * 3600), |status| {
            10 * Duration::from_secs(estimate_restart_seconds(status.report.info.inodes.into()))
        });
        let conversion = ConversionOptions {
            may_remount: self.args.remount,
            release: status.map(|status| status.report.version),
            start_timeout: START_TIMEOUT + load_timeout,
        };
        RunOptions { conversion: Some(conversion), ..RunOptions::default() }
    }

    /// Refuses the conversion if a check fails, or if a step would refuse now or after the cutover.
    fn run_preflight_checks(
        &mut self,
        route: ConversionRoute,
        job: &PlaybookJob,
        status: &OldMasterStatus,
        has_vip: bool,
    ) -> Result<()> {
        let cluster = self.operation.cluster;
        let PlaybookJob { state, plan, .. } = job;
        let mut blockers = find_conversion_blockers(cluster, state, route.old, &status.report);
        blockers.extend(status.blockers.iter().cloned());
        if !blockers.is_empty() {
            return Err(refusal_error(&blockers));
        }

        let scope = PlanScope::for_stages(&["master-config", "takeover"]);
        let options = self.run_options(Some(status));
        let later = PlaybookJob::new("provision", cluster, scope, options, state.clone())?;
        change::ensure_no_refused_or_unknown_hosts(self.operation, &[plan, &later.plan])?;

        let requirements = RequirementReport::collect(self.operation, state, plan, self.accepted);
        requirements.print(self.operation);
        requirements.ensure_met()?;

        if has_vip {
            return Ok(());
        }
        ensure_no_vip_conflict(self.operation, state, "adopt", self.accepted)
    }

    /// Prints the phases of the conversion, the plan of its preparation, and the clients that need
    /// attention. JSON is printed only for a dry run.
    fn print_plan(
        &self,
        route: ConversionRoute,
        plan: &ClusterPlan,
        status: &OldMasterStatus,
        source_builds: &SourceBuildPlan,
    ) {
        let operation = &*self.operation;
        let forecast = forecast_stall(status);
        if operation.context.is_json() {
            if self.args.dry_run {
                report::print_json(&json!({
                    "from": route.old.name,
                    "to": route.first.name,
                    "forecast": forecast,
                    "clients": status.clients,
                    "source_builds": source_builds.to_json(),
                    "plan": report::plan::plan_json(plan, self.args.diff, &operation.masker),
                }));
            }
            return;
        }

        let (restarts, downtime) = packaging::describe_restarts(source_builds, route.old);
        let mut text = source_builds.render(operation, self.args.diff, restarts);
        text += &format!(
            "1. Prepare the pair while {old} serves, from now on also at {vip}:\n\n{plan}\n\
             2. Back up the metadata, and restore it on {first} as a test\n\
             3. Stop {old}, and start {first}: {downtime}; {forecast}\n\
             4. Configure the rest, as `mfsctl provision` does",
            old = route.old.name,
            first = route.first.name,
            vip = operation.cluster.vip.address,
            plan = operation.render_plan(plan, self.args.diff),
        );
        text += &report::adopt::render_clients_at_risk(&status.clients);

        let is_settled = |client: &ClientAtRisk| {
            !self.blocks_cutover(client)
                || (client.risk == ClientRisk::CannotFollow && self.args.remount)
        };
        if !status.clients.iter().all(is_settled) {
            text += "\nThe conversion pauses after step 1 until these clients can follow.";
        }
        if self.args.dry_run { report::print_data(&text) } else { report::print_message(&text) }
    }

    /// Returns whether the old master must keep serving for this client.
    fn blocks_cutover(&self, client: &ClientAtRisk) -> bool {
        match client.risk {
            ClientRisk::CannotFollow => true,
            ClientRisk::MayNotFollow => !self.accepted.contains(&CheckName::OutsideClients),
            ClientRisk::NotInInventory => false,
        }
    }

    /// Records the conversion, gives the old master the virtual IP, and applies the preparation.
    fn prepare(
        &mut self,
        route: ConversionRoute,
        mut job: PlaybookJob,
        source_builds: &SourceBuildPlan,
    ) -> Result<()> {
        let cluster = self.operation.cluster;
        let begin = new_master_action(cluster, "record the conversion", &["begin"]);
        capture_output(self.operation, route.first, &begin)?;
        let serve = serve_old_master_action(cluster, route.old, self.old_master_recovery);
        capture_output(self.operation, route.old, &serve)?;

        if !source_builds.moves.is_empty() {
            self.restart_packaged_master(source_builds, route.old)?;
            source_builds.restart_metaloggers(self.operation)?;
            job.replan(self.observe_all())?;
        }

        let results = self.operation.converge(job)?;
        let failures = run::format_stop_reasons(&results);
        run::merge_results(&mut self.results, results);
        self.ensure_no_failures(&failures)
    }

    /// Observes again, and fails unless the old master may be stopped now.
    fn check_ready_for_cutover(
        &mut self,
        route: ConversionRoute,
    ) -> Result<(ClusterState, OldMasterStatus)> {
        let cluster = self.operation.cluster;
        let state = self.observe_all();
        let status = self.inspect_old_master(route.old, &state)?;

        let blockers = find_conversion_blockers(cluster, &state, route.old, &status.report);
        let mut problems = Vec::from_iter(blockers.iter().map(|blocker| blocker.found.clone()));
        let mut hints = Vec::from_iter(blockers.into_iter().map(|blocker| blocker.fix));
        for client in status.clients.iter().filter(|client| self.blocks_cutover(client)) {
            problems.push(report::adopt::describe_client_at_risk(client));
            if client.risk == ClientRisk::MayNotFollow {
                hints.push(format!(
                    "when the names of all other clients resolve to {}, add `--accept \
                     outside-clients`",
                    cluster.vip.address
                ));
            }
        }
        if problems.is_empty() {
            return Ok((state, status));
        }

        hints.dedup();
        let message = format!(
            "the pair is prepared, and {} still serves\n{}",
            route.old.name,
            problems.join("\n")
        );
        let error = Error::new(ErrorKind::Incomplete, message).with_hints(hints);
        Err(error.hint("then run `mfsctl adopt` again"))
    }

    /// Provisions everything that the cutover did not need, verifies the result, and removes the
    /// records.
    fn finish(&mut self) -> Result<()> {
        let cluster = self.operation.cluster;
        let state = self.observe_all();

        if let Some(old) = find_old_master(cluster, &state) {
            capture_output(self.operation, old, &release_old_master_action(cluster))?;
        }

        // The standby cannot take over yet, so clients may be waiting for the operator.
        self.ensure_no_failures(&describe_unreachable_masters(cluster, &state))?;

        // Clients cannot wait for the provisioning if a chunkserver has not come back.
        let mut verifier = AdoptionVerifier::load(self.operation, &self.args.accept)?;
        verifier.bring_back(self.operation, &[MooseFsDaemon::Chunkserver]);

        let is_complete = verifier.restored_nodes.is_empty();
        let hosts = (!is_complete).then(|| &cluster.all_names() - &verifier.restored_nodes);
        let scope = PlanScope { hosts, ..PlanScope::default() };
        let options =
            RunOptions { defers_remounts: true, keeps_root_mode: true, ..RunOptions::default() };
        let mut failures =
            apply_stages_with(self.operation, "provision", scope, options, &mut self.results)?;
        if failures.is_empty() && is_complete {
            failures = restart_with_durable_writes(self.operation, &mut self.results)?;
        }
        failures.extend(verifier.verify(self.operation));
        self.ensure_no_failures(&failures)?;

        store_inventory_copy(self.operation);
        forget_baseline(self.operation)?;
        self.apply_stages(
            PLAYBOOK,
            PlanScope::for_stages(&LATER_STAGES[2..]),
            RunOptions::default(),
        )
    }

    fn apply_stages(
        &mut self,
        playbook: &str,
        scope: PlanScope,
        options: RunOptions,
    ) -> Result<()> {
        let failures =
            apply_stages_with(self.operation, playbook, scope, options, &mut self.results)?;
        self.ensure_no_failures(&failures)
    }

    fn ensure_no_failures(&self, failures: &[String]) -> Result<()> {
        if failures.is_empty() && !self.operation.interrupt.is_requested() {
            return Ok(());
        }
        Err(unfinished_error(self.operation, &failures.join("\n")))
    }

    /// Records the end of the run, and prints its result.
    fn report(self, outcome: Result<()>) -> Result<()> {
        let Self { operation, args, results, downtime, .. } = self;
        let outcome = outcome.map_err(|error| error.after_changes("the conversion has begun"));
        let result = match &outcome {
            Ok(()) => RunResult::Done,
            Err(error) => error.kind.into(),
        };

        finish_run(operation, &RunRecord::new(result, &results), |operation| {
            let seconds = operation.elapsed_seconds();
            let document = json!({
                "run": operation.run_id,
                "result": result,
                "seconds": seconds,
                "downtime_seconds": downtime.map(|downtime| downtime.as_secs_f64()),
                "hosts": hosts_json(operation, &results),
            });
            let conclusion = if args.undo {
                "the single master serves, and keeps the virtual IP as a second address"
            } else {
                "mfsctl now manages this cluster; check it with `mfsctl status`"
            };
            Ok(RunReport {
                document: Some(document),
                text: vec![hosts_table(operation, &results)],
                verdict: outcome.map(|()| vec![format!("done in {seconds} s: {conclusion}")]),
            })
        })
    }
}

/// Returns whether the old master has the virtual IP already.
fn has_vip(cluster: &Cluster, state: &ClusterState, route: ConversionRoute) -> bool {
    facts_of(state, &route.old.name).is_some_and(|facts| {
        facts.moosefs.has_vip || facts.network.has_address(cluster.vip.address)
    })
}

fn describe_unreachable_masters(cluster: &Cluster, state: &ClusterState) -> Vec<String> {
    let names = cluster.masters().into_iter().map(|master| &master.name);
    names
        .filter(|name| facts_of(state, name).is_none())
        .map(|name| format!("{name} cannot be examined: {}", survey_failure_reason(state, name)))
        .collect()
}

fn assume_phase(state: &mut ClusterState, node: &str, phase: ConversionPhase) {
    if let Some(Ok(facts)) = state.get_mut(node) {
        facts.conversion = Some(phase);
    }
}

/// Describes how long clients will wait during the cutover.
fn forecast_stall(status: &OldMasterStatus) -> String {
    let info = &status.report.info;
    let save_seconds = u64::from(info.last_save_duration_ms) / 1000;
    let seconds = save_seconds + estimate_restart_seconds(info.inodes.into()) + CUTOVER_SECONDS;
    format!("clients wait about {seconds} s")
}
