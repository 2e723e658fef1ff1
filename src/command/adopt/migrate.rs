//! Adopts an unmanaged cluster: both masters are prepared while the cluster serves, the service
//! moves in one switchover, and the other nodes follow. The entry point is [`adopt_cluster`].

use std::ops::ControlFlow;
use std::thread;
use std::time::{Duration, Instant};

use remote::CommandRequest;
use serde_json::json;

use super::examine::examine_cluster;
use super::source_builds::SourceBuildPlan;
use super::verify::record_baseline;
use super::{AdoptArgs, adoption_run_options, convert, finish, reformat, refusal_error, undo};
use crate::context::CommandContext;
use crate::engine::converge::PlaybookJob;
use crate::engine::run::{self, HostResults};
use crate::error::{Error, ErrorKind, Result};
use crate::fact::adoption::{AdoptionStage, adoption_stage, needs_reformat};
use crate::fact::journal::RunResult;
use crate::health::adoption::{self, RemainingAdoptionWork};
use crate::health::conversion::remaining_conversion_work;
use crate::health::preflight::{CheckName, PreflightCheck};
use crate::health::requirements::BLOCKING_CHECKS;
use crate::health::unmanaged;
use crate::inventory::layout::high_availability::HA_SCRIPT;
use crate::inventory::model::{Node, NodeRole};
use crate::playbook::plan::{ClusterPlan, PlanScope};
use crate::playbook::{self, Playbook};
use crate::report;
use crate::step::moosefs::master;
use crate::step::{ClusterState, StepRefusal, facts_of};
use crate::survey;
use crate::workflow::change;
use crate::workflow::chunk_commit::describe_adoption_cost;
use crate::workflow::commit_speed::{measure_commit_speed, preview_commit_speed};
use crate::workflow::observe::{ClusterSnapshot, take_snapshot};
use crate::workflow::operation::{Operation, RunRecord};
use crate::workflow::outcome::{RunReport, finish_run, hosts_json, hosts_table, unfinished_error};
use crate::workflow::switchover::timings::describe_expected_pause;
use crate::workflow::switchover::verify::SwitchoverStatus;
use crate::workflow::switchover::{self, SwitchoverDirection, SwitchoverOutcome};
use crate::workflow::vip_probe::ensure_no_vip_conflict;

/// Stages of the `adopt` playbook that run before the switchover.
const PREPARATION_STAGES: [&str; 9] =
    ["packages", "kept", "barred", "witnesses", "standby", "serving", "joins", "copies", "retry"];
/// Stages of the `adopt` playbook that perform the switchover.
const SWITCHOVER_STAGES: [&str; 5] = ["elect", "elected", "release", "take-over", "settle"];
/// Maximum time for the prepared standby to become ready to take over. It includes the wait for
/// metaloggers that download all metadata.
const STANDBY_READY_TIMEOUT: Duration = Duration::from_secs(300);
const REFORMAT_FORECAST: &str =
    "clients wait while mfsmaster restarts, and while the volume's files are copied twice";

/// Adopts the cluster of the inventory, resuming where an earlier run stopped. With `--undo` it
/// reverts the preparation instead.
pub fn adopt_cluster(context: &CommandContext, args: &AdoptArgs) -> Result<()> {
    let mut skippable = vec![CheckName::VirtualIp, CheckName::OutsideClients];
    skippable.extend(BLOCKING_CHECKS);
    // The names of differences have a colon.
    let checks = Vec::from_iter(args.accept.iter().filter(|name| !name.contains(':')).cloned());
    let accepted = change::parse_accepted_checks(&checks, &skippable)?;

    let cluster = context.load_cluster()?;
    let mut operation = Operation::new(context, &cluster)?;
    let state = operation.lock_and_observe("adopt", args.dry_run, &cluster.all_names())?;
    let conversion =
        remaining_conversion_work(&cluster, &state).map_err(|refusal| refusal_error(&[refusal]))?;
    if let Some(remaining) = conversion {
        return convert::convert_cluster(&mut operation, args, &accepted, remaining, state);
    }

    let remaining = adoption::remaining_adoption_work(&cluster, &state)
        .map_err(|refusal| refusal_error(&[refusal]))?;
    if args.undo {
        return undo::run_adopt_undo(&mut operation, args, remaining, &state);
    }

    let mut results = HostResults::new();
    let mut timings = None;
    match remaining {
        RemainingAdoptionWork::Nothing => {
            context.record_nothing_to_do();
            report::print_message(
                "nothing to do: there is no unmanaged failover setup to adopt; `mfsctl provision` \
                 applies the inventory to the cluster",
            );
            return Ok(());
        }
        RemainingAdoptionWork::AfterSwitchover | RemainingAdoptionWork::Reformat(_) => {
            let reformats = matches!(remaining, RemainingAdoptionWork::Reformat(_));
            let steps = if reformats {
                "the conversion to XFS has begun; remaining work: the rest of it, old scripts, \
                 mounts, chunkservers one by one, then `mfsctl provision`"
            } else {
                "the switchover is already done; remaining work: old scripts, mounts, \
                 chunkservers one by one, then `mfsctl provision`"
            };
            report::print_message(steps);
            if args.dry_run {
                report::record_planned_steps(steps);
                return Ok(());
            }
            operation
                .confirm(args.yes, "finish the adoption; the active master does not change")?;
            operation.journal_start()?;
            if reformats {
                reformat_and_equalize(&mut operation, &mut results)?;
            }
        }
        RemainingAdoptionWork::Everything(from, to) => {
            let direction = SwitchoverDirection { cluster: &cluster, from, to };
            let ControlFlow::Continue(switchover_outcome) = prepare_and_switch_over(
                &mut operation,
                args,
                &accepted,
                direction,
                state,
                &mut results,
            )?
            else {
                return Ok(());
            };
            timings = switchover_outcome.and_then(|outcome| outcome.timings);
        }
    }

    let failures = finish::finish_adoption(&mut operation, &args.accept, &mut results)?;
    let record = RunRecord {
        receipt: timings.as_ref(),
        ..RunRecord::new(operation.run_result(failures.is_empty()), &results)
    };
    finish_run(&mut operation, &record, |operation| {
        Ok(adoption_report(operation, &record, &failures))
    })
}

/// Checks the preconditions, asks for confirmation, prepares both masters and performs the
/// switchover. A conversion to XFS replaces the switchover, and has no outcome. A dry run breaks.
fn prepare_and_switch_over(
    operation: &mut Operation,
    args: &AdoptArgs,
    accepted: &[CheckName],
    direction: SwitchoverDirection,
    mut state: ClusterState,
    results: &mut HostResults,
) -> Result<ControlFlow<(), Option<SwitchoverOutcome>>> {
    // Once the masters have been prepared, they no longer look as the discovery expects.
    let is_untouched =
        state.values().flatten().all(|facts| adoption_stage(facts) == AdoptionStage::NotStarted);
    let examination =
        is_untouched.then(|| examine_cluster(operation, args, &state, None)).transpose()?;
    let (baseline, source_builds) = examination
        .map(|examination| (Some(examination.baseline), examination.source_builds))
        .unwrap_or_default();
    source_builds.assume_installed(direction.cluster, &mut state);

    let mut refusals = adoption::find_adoption_blockers(direction.cluster, &state, direction.from);
    refusals.extend(check_master_files(operation, direction)?);
    if !refusals.is_empty() {
        return Err(refusal_error(&refusals));
    }

    let moves_metadata = master::data_path_if_mount_point(direction.cluster, &state).is_some();
    let reformats = facts_of(&state, &direction.from.name)
        .is_some_and(|facts| needs_reformat(facts, &direction.cluster.mount_point));
    let mut job = PlaybookJob::new(
        "adopt",
        direction.cluster,
        PlanScope::for_stages(&PREPARATION_STAGES),
        adoption_run_options(),
        state,
    )?;
    job.plan.notes.extend(preview_commit_speed(operation, &job.state));
    job.plan.notes.extend(describe_adoption_cost(operation.cluster));

    let forecast = match reformats {
        true => REFORMAT_FORECAST.to_owned(),
        false => describe_expected_pause(&operation.past_switchover_timings(), None),
    };
    print_adoption_plan(
        operation,
        args,
        direction,
        (&source_builds, &job.plan),
        &forecast,
        reformats,
    );
    change::ensure_no_refused_or_unknown_hosts(operation, &[&job.plan])?;
    ensure_no_vip_conflict(operation, &job.state, "adopt", accepted)?;
    if args.dry_run {
        return Ok(ControlFlow::Break(()));
    }

    let change = match reformats {
        true => format!("{} converts the volume to XFS", direction.from.name),
        false => format!("{} takes over from {}", direction.to.name, direction.from.name),
    };
    operation.confirm(args.yes, &format!("{change}: {forecast}"))?;
    operation.journal_start()?;
    move_to_packages(operation, &source_builds, &mut job, results)?;
    if let Some(baseline) = &baseline {
        record_baseline(operation, baseline)?;
    }
    measure_commit_speed(operation);
    let job = install_packages(operation, job, results)?;
    prepare_masters(operation, job, direction, results)?;
    if reformats {
        reformat_and_equalize(operation, results)?;
        return Ok(ControlFlow::Continue(None));
    }

    equalize_replicas(operation, direction, results)?;
    let switchover_outcome = switch_over_when_ready(operation, direction, moves_metadata, results)?;
    run::merge_results(results, switchover_outcome.results.clone());
    if let Err(error) = switchover_outcome.to_result(direction) {
        operation.record_end(&RunRecord {
            receipt: switchover_outcome.timings.as_ref(),
            ..RunRecord::new(switchover_outcome.status.into(), results)
        });
        return Err(match switchover_outcome.status {
            SwitchoverStatus::RolledBack => {
                error.hint("`mfsctl adopt --undo` restores the old failover setup")
            }
            _ => error.hint("then `mfsctl adopt` finishes the adoption"),
        });
    }
    Ok(ControlFlow::Continue(Some(switchover_outcome)))
}

/// Installs the packages that replace source builds, restarts the metaloggers, and plans the
/// preparation again. After a failure, it ends the operation.
fn move_to_packages(
    operation: &mut Operation,
    source_builds: &SourceBuildPlan,
    job: &mut PlaybookJob,
    results: &mut HostResults,
) -> Result<()> {
    if source_builds.moves.is_empty() {
        return Ok(());
    }

    source_builds
        .install(operation, results)
        .and_then(|()| source_builds.restart_metaloggers(operation))
        .inspect_err(|error| operation.journal_end_as(error.kind.into(), results))?;
    job.replan(operation.observe_hosts(&operation.cluster.all_names()))
}

/// Converts the volume to XFS, and then makes both replicas identical.
fn reformat_and_equalize(operation: &mut Operation, results: &mut HostResults) -> Result<()> {
    reformat::reformat_volume(operation, results)?;

    let cluster = operation.cluster;
    let state = operation.observe_hosts(&cluster.names_with_role(NodeRole::Master));
    equalize_replicas(operation, SwitchoverDirection::from_active(cluster, &state), results)
}

/// Inspects the files of both masters again, and returns the obstacles to adoption that they
/// contain now. `mfsctl adopt --output` listed the same kind of obstacles when it wrote the
/// inventory.
fn check_master_files(
    operation: &mut Operation,
    direction: SwitchoverDirection,
) -> Result<Vec<StepRefusal>> {
    let mut refusals = Vec::new();
    for node in direction.cluster.masters() {
        let machine = operation
            .fleet
            .with_connection(&node.name, |transport| {
                survey::unmanaged::survey_unmanaged_machine(node, transport)
            })
            .map_err(Error::failed)?;
        let node_refusals = unmanaged::find_boot_and_cron_conflicts(
            &machine,
            &direction.cluster.drbd.device,
            &direction.cluster.mount_point,
        );
        refusals.extend(node_refusals.into_iter().map(|refusal| StepRefusal {
            found: format!("{}: {}", node.name, refusal.found),
            ..refusal
        }));
    }
    Ok(refusals)
}

/// Prints the phases of the adoption, with the plan for the preparation and the forecast of
/// the client pause. JSON is printed only for a dry run.
fn print_adoption_plan(
    operation: &Operation,
    args: &AdoptArgs,
    direction: SwitchoverDirection,
    (source_builds, plan): (&SourceBuildPlan, &ClusterPlan),
    forecast: &str,
    reformats: bool,
) {
    let from = &direction.from.name;
    let to = &direction.to.name;
    if operation.context.is_json() {
        if args.dry_run {
            let plan = report::plan::plan_json(plan, args.diff, &operation.masker);
            let document = json!({
                "from": from,
                "to": if reformats { from } else { to },
                "forecast": forecast,
                "source_builds": source_builds.to_json(),
                "plan": plan,
            });
            report::print_json(&document);
        }
        return;
    }

    let compare =
        "Compare both replicas of the volume, and copy the active master's if they differ";
    let downtime = format!("THE ONLY DOWNTIME; {forecast}");
    let (middle_phases, standby) = match reformats {
        true => (format!("2. Convert the volume to XFS on {from}: {downtime}\n3. {compare}"), to),
        false => (format!("2. {compare}\n3. Switch over from {from} to {to}: {downtime}"), from),
    };
    let restarts = "The metaloggers restart first, mfsmaster in its only downtime, and the \
                    chunkservers one by one afterwards";
    let text = source_builds.render(operation, args.diff, restarts)
        + &format!(
            "1. Prepare both masters; clients notice nothing, and everything can be undone. Automatic \
         failover is unavailable for about a minute:\n\n\
         {}\n\
         {middle_phases}\n\
         4. Configure the rest, as `mfsctl provision` does: {standby} as standby, chunkservers one \
         by one, mounts without unmounting",
            operation.render_plan(plan, args.diff),
        );
    if args.dry_run { report::print_data(&text) } else { report::print_message(&text) }
}

/// Installs the packages that the masters lack, and plans the preparation again, because
/// keepalived's configuration depends on its version. After a failure, it ends the operation.
fn install_packages<'a>(
    operation: &mut Operation,
    mut job: PlaybookJob<'a>,
    results: &mut HostResults,
) -> Result<PlaybookJob<'a>> {
    let scope = PlanScope::for_stages(&["packages"]);
    let installation = PlaybookJob::new(
        "adopt",
        operation.cluster,
        scope,
        adoption_run_options(),
        job.state.clone(),
    )?;
    if installation.plan.is_empty() {
        return Ok(job);
    }

    let stage_results = operation.converge(installation)?;
    let failures = run::format_stop_reasons(&stage_results);
    run::merge_results(results, stage_results);
    if !failures.is_empty() || operation.interrupt.is_requested() {
        operation.journal_end_as(RunResult::Incomplete, results);
        let reason = format!(
            "the packages are not installed\n{}",
            operation.masker.mask(&failures.join("\n"))
        );
        return Err(unfinished_error(operation, reason.trim_end()));
    }

    let masters = operation.cluster.names_with_role(NodeRole::Master);
    job.replan(operation.observe_hosts(&masters))?;
    Ok(job)
}

/// Runs the preparation stages. If they fail or are interrupted, undoes them, ends the operation
/// and returns an error.
fn prepare_masters(
    operation: &mut Operation,
    job: PlaybookJob,
    direction: SwitchoverDirection,
    results: &mut HostResults,
) -> Result<()> {
    let undo_plan = undo::plan_undo(operation.cluster, &job.state)?;
    let stage_results = operation.converge(job)?;
    let failures = run::format_stop_reasons(&stage_results);
    run::merge_results(results, stage_results);
    if failures.is_empty() && !operation.interrupt.is_requested() {
        return Ok(());
    }

    let outcome = "the old failover setup is restored, and clients noticed nothing";
    Err(undo::roll_back(operation, &undo_plan, direction, failures, outcome, results))
}

/// Makes the standby's replica identical to the active master's, before the service moves there.
fn equalize_replicas(
    operation: &mut Operation,
    direction: SwitchoverDirection,
    results: &mut HostResults,
) -> Result<()> {
    let cluster = direction.cluster;
    let scope = PlanScope::for_hosts([direction.to.name.clone()], &["compare"]);
    let state = operation.observe_hosts(&scope.hosts_to_observe(cluster));
    let job = PlaybookJob::new("adopt", cluster, scope, adoption_run_options(), state)?;

    let stage_results = operation.run_plan(&job.plan);
    let failures = run::format_stop_reasons(&stage_results);
    run::merge_results(results, stage_results);
    if failures.is_empty() && !operation.interrupt.is_requested() {
        return Ok(());
    }

    let reason = format!("the replicas may differ\n{}", failures.join("\n"));
    let fix = "check the masters with `mfsctl status`".to_owned();
    Err(stop_before_switchover(operation, direction, results, reason.trim_end(), fix))
}

/// Ends the operation, and returns the error of an adoption whose standby is prepared but not ready.
fn stop_before_switchover(
    operation: &mut Operation,
    direction: SwitchoverDirection,
    results: &HostResults,
    reason: &str,
    fix: String,
) -> Error {
    let kind = if operation.interrupt.is_requested() {
        ErrorKind::Interrupted
    } else {
        ErrorKind::Incomplete
    };
    let reason =
        [vec![reason.to_owned()], undo::bring_back_metaloggers(operation)].concat().join("\n");
    operation.journal_end_as(kind.into(), results);

    let message = format!(
        "{} is prepared and serves; {} cannot take over yet: {}",
        direction.from.name,
        direction.to.name,
        operation.masker.mask(&reason)
    );
    Error::new(kind, message).hint(fix).hint(
        "then run the same command again; `mfsctl adopt --undo` restores the old failover \
             setup",
    )
}

/// Waits until every preflight check passes, and then performs the adoption's single switchover.
fn switch_over_when_ready(
    operation: &mut Operation,
    direction: SwitchoverDirection,
    moves_metadata: bool,
    results: &HostResults,
) -> Result<SwitchoverOutcome> {
    let mut switchover_playbook = playbook::load_embedded_playbook("adopt")?;
    switchover_playbook.stages.retain(|stage| SWITCHOVER_STAGES.contains(&stage.id.as_str()));
    // If the metadata is relocated, the old master keeps its old configuration until the
    // switchover.
    if moves_metadata {
        switchover_playbook.gates.retain(|check| *check != PreflightCheck::SameConfiguration);
    }
    let snapshot = wait_for_standby(operation, &switchover_playbook, direction, results)?;
    switchover::execute_switchover(operation, &switchover_playbook, direction, &snapshot)
}

/// Waits until the preflight checks and the standby's own self-test pass, and returns the last
/// snapshot. On a timeout or an interrupt, ends the operation and returns an error.
fn wait_for_standby(
    operation: &mut Operation,
    playbook: &Playbook,
    direction: SwitchoverDirection,
    results: &HostResults,
) -> Result<ClusterSnapshot> {
    let deadline = Instant::now() + STANDBY_READY_TIMEOUT;
    let mut last_reason = String::new();
    loop {
        let snapshot = take_snapshot(operation);
        let preflight = direction.run_preflight_checks(&playbook.gates, &snapshot);
        let first_failed = preflight
            .iter()
            .find(|g| !g.passed)
            .map(|g| (format!("{}: {}", g.name, g.measured), g.fix.clone()));
        let Some((reason, fix)) =
            first_failed.or_else(|| run_standby_self_test(operation, direction.to))
        else {
            return Ok(snapshot);
        };

        if operation.interrupt.is_requested() || Instant::now() > deadline {
            return Err(stop_before_switchover(operation, direction, results, &reason, fix));
        }

        if reason != last_reason {
            operation.monitor.print_note(&format!("waiting for {}: {reason}", direction.to.name));
            last_reason = reason;
        }
        thread::sleep(Duration::from_secs(1));
    }
}

/// Runs `mfs-ha prove` on the standby, so that it tests its readiness now instead of within the
/// next minute. Returns `None` if it is ready, otherwise the reason and the fix.
fn run_standby_self_test(operation: &mut Operation, standby: &Node) -> Option<(String, String)> {
    let prove = CommandRequest::new([HA_SCRIPT, "prove"]).with_timeout(Duration::from_secs(60));
    let reason = match operation.fleet.run_if_connected(&standby.name, &prove) {
        Some(Ok(output)) if output.success() => return None,
        Some(Ok(output)) => output.stdout_text().trim().to_owned(),
        Some(Err(error)) => error.to_string(),
        None => "the connection is lost".to_owned(),
    };
    Some((reason, "correct the problem on the standby first".to_owned()))
}

/// Builds the report of an adoption whose master has moved. `failures` describes where the
/// remaining work has stopped.
fn adoption_report(operation: &Operation, record: &RunRecord, failures: &[String]) -> RunReport {
    let RunRecord { result, hosts, receipt, .. } = *record;
    let seconds = operation.elapsed_seconds();
    let document = json!({
        "run": operation.run_id,
        "result": result,
        "seconds": seconds,
        "receipt": receipt,
        "hosts": hosts_json(operation, hosts),
    });

    let timings = receipt.map(|receipt| {
        let context = operation.context;
        report::switchover::render_switchover_timings(receipt, context.is_verbose(), context.color)
    });
    let verdict = if result == RunResult::Done {
        Ok(vec![format!(
            "done in {seconds} s: mfsctl now manages this cluster; check it with `mfsctl status`"
        )])
    } else {
        let reason = format!(
            "the HA agent is in control, but the adoption is not finished\n{}",
            failures.join("\n")
        );
        Err(unfinished_error(operation, reason.trim_end()))
    };

    RunReport {
        document: Some(document),
        text: timings.into_iter().chain([hosts_table(operation, hosts)]).collect(),
        verdict,
    }
}

#[cfg(test)]
mod tests {
    use remote::fake::{FakeConnector, FakeReply};

    use super::*;

    #[test]
    fn a_master_that_cannot_be_examined_does_not_count_as_free_of_obstacles() {
        let fake = FakeConnector::new();
        fake.host("node1").set_default_reply(FakeReply::lose_connection());
        let mut operation = crate::workflow::testing::fake_operation(&fake);
        let direction = SwitchoverDirection::from_active(operation.cluster, &ClusterState::new());
        assert!(check_master_files(&mut operation, direction).is_err());
        assert_eq!(fake.host("node1").connection_count(), 1);
    }
}
