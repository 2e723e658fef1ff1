//! The planned switchover: its direction, preflight checks, confirmation and result. The entry
//! point is [`run_switchover`]; the move itself is [`execute_switchover`].

mod execute;
mod gap_probe;
pub mod timings;
pub mod verify;
mod warm_wait;

use std::thread;
use std::time::{Duration, Instant};

pub use execute::{StopOnDrop, SwitchoverOutcome, execute_switchover, with_gap_measurement};
use remote::{CommandExit, CommandOutput, CommandRequest};
use serde_json::{Value, json};
use verify::{POLL_INTERVAL, RECONNECT_TIMEOUT, SwitchoverStatus, wait_for_checks};
pub use warm_wait::{WarmWaitOptions, wait_for_warm_standby};

use crate::cli::ChangeOptions;
use crate::context::CommandContext;
use crate::engine::act::execute_action;
use crate::engine::error::ActionError;
use crate::engine::event::{EngineEvent, EngineEventKind};
use crate::error::{Error, ErrorKind, Result};
use crate::fact::ha_report::MasterTrialResult;
use crate::fact::journal::RunResult;
use crate::health::preflight::{
    self, CheckContext, CheckName, CheckResult, PostChangeCheck, PreflightCheck,
};
use crate::health::warm_standby::WarmStandbyView;
use crate::inventory::layout::high_availability::HA_SCRIPT;
use crate::inventory::model::{Cluster, Node, NodeRole};
use crate::playbook::plan::{self, ClusterPlan, PlanScope};
use crate::playbook::{self, Playbook};
use crate::report;
use crate::step::{self, ClusterState, RunOptions};
use crate::workflow::change::{
    ensure_preflight_passed, parse_accepted_checks, print_preflight_results, print_preview,
};
use crate::workflow::nodes::require_master;
use crate::workflow::observe::{ClusterSnapshot, lock_and_take_snapshot, take_snapshot};
use crate::workflow::operation::{Operation, RunRecord};
use crate::workflow::outcome::{RunReport, finish_run};

/// Preflight checks that the operator may skip with `--accept`. Neither a permanently dead node,
/// nor one whose system offers no newer MooseFS, may pin the service to a failing master.
pub const ACCEPTABLE_CHECKS: &[CheckName] = &[
    CheckName::ChunkserversConnected,
    CheckName::MetaloggersCurrent,
    CheckName::ConfigurationTried,
    SAME_VERSIONS,
];
/// The check that both masters have the same MooseFS version. It cannot be accepted for a move to
/// an older master, which would not start with a newer one's metadata.
pub const SAME_VERSIONS: CheckName = CheckName::SameVersions;
/// Maximum time for mfsmaster to test its configuration.
const TRIAL_TIMEOUT: Duration = Duration::from_secs(300);

/// The master from which the service moves, and the master to which it moves.
#[derive(Clone, Copy)]
pub struct SwitchoverDirection<'a> {
    pub cluster: &'a Cluster,
    pub from: &'a Node,
    pub to: &'a Node,
}

impl<'a> SwitchoverDirection<'a> {
    /// Returns the direction from the active master to its peer.
    pub fn from_active(cluster: &'a Cluster, state: &ClusterState) -> Self {
        let from = step::active_master(cluster, state);
        Self { cluster, from, to: cluster.peer(from) }
    }

    pub fn reversed(self) -> Self {
        Self { from: self.to, to: self.from, ..self }
    }

    /// Returns the input of preflight and verification checks for this direction and snapshot.
    pub fn check_context(self, snapshot: &'a ClusterSnapshot) -> CheckContext<'a> {
        CheckContext {
            cluster: self.cluster,
            report: &snapshot.report,
            state: &snapshot.state,
            from: self.from,
            to: self.to,
        }
    }

    /// Evaluates the given preflight checks against a snapshot.
    pub fn run_preflight_checks(
        self,
        checks: &[PreflightCheck],
        snapshot: &ClusterSnapshot,
    ) -> Vec<CheckResult> {
        preflight::run_preflight_checks(checks, &self.check_context(snapshot))
    }

    /// Evaluates the given verification checks, which compare the snapshots from before and after
    /// the move.
    pub fn run_verification_checks(
        self,
        checks: &[PostChangeCheck],
        before: &ClusterSnapshot,
        now: &ClusterSnapshot,
    ) -> Vec<CheckResult> {
        preflight::run_post_change_checks(
            checks,
            &self.check_context(before),
            &self.check_context(now),
        )
    }
}

/// The options of a switchover.
#[derive(Default)]
pub struct SwitchoverRequest {
    /// The command's name, which is shown to operators who find the lock taken.
    pub command_name: &'static str,
    /// The master to move to, or `None` for the current standby.
    pub to: Option<String>,
    /// Whether to wait for a running resync instead of refusing.
    pub wait_for_resync: bool,
    pub warm_wait: WarmWaitOptions,
    /// Preflight checks that are not evaluated, because they examine the very change of which this
    /// switchover is a part.
    pub skipped_checks: &'static [PreflightCheck],
    /// The values of `--accept`: preflight checks that may fail.
    pub accept: Vec<String>,
    /// Whether the switchover is a part of another command, whose result must be the only JSON
    /// document.
    pub is_nested: bool,
    /// The `--dry-run` and `--yes` options.
    pub change: ChangeOptions,
}

/// Performs a switchover to `to` as a part of another command, which has already obtained
/// confirmation. It takes the operator lock itself, and waits for a running resync.
pub fn perform_nested_switchover(
    context: &CommandContext,
    command_name: &'static str,
    to: &Node,
    skipped_checks: &'static [PreflightCheck],
    warm_wait: WarmWaitOptions,
) -> Result<()> {
    let to = Some(to.name.clone());
    let change = ChangeOptions { dry_run: false, yes: true };
    run_switchover(
        context,
        &SwitchoverRequest {
            command_name,
            to,
            wait_for_resync: true,
            warm_wait,
            skipped_checks,
            accept: Vec::new(),
            is_nested: true,
            change,
        },
    )
}

/// Performs a planned switchover: takes the operator lock, runs the preflight checks, prompts,
/// moves the service, and prints and journals the result.
///
/// A dry run only prints the checks, the plan and the expected pause. If the target is already
/// Primary, nothing is moved, and an unfinished earlier switchover is completed.
pub fn run_switchover(context: &CommandContext, request: &SwitchoverRequest) -> Result<()> {
    let accepted = parse_accepted_checks(&request.accept, ACCEPTABLE_CHECKS)?;
    let cluster = context.load_cluster()?;
    let mut playbook = playbook::load_embedded_playbook("failover")?;
    playbook.gates.retain(|check| !request.skipped_checks.contains(check));

    let mut operation = Operation::new(context, &cluster)?;
    if let Some(name) = &request.to {
        require_master(&cluster, "--promote", name)?;
    }

    let mut snapshot =
        lock_and_take_snapshot(&mut operation, request.command_name, request.change.dry_run)?;
    let direction = choose_direction(&cluster, request, &snapshot.state);
    if !request.change.dry_run {
        snapshot = wait_for_running_switchover(&mut operation, direction, snapshot);
        refresh_configuration_trial(&mut operation, direction, &mut snapshot);
    }
    if step::is_primary(&cluster, &snapshot.state, &direction.to.name) {
        return finish_when_already_active(&mut operation, request, direction, &snapshot);
    }

    let acceptable: Vec<CheckName> = accepted
        .into_iter()
        .filter(|name| can_accept_failure(*name, direction, &snapshot))
        .collect();
    let preflight = wait_for_standby_and_evaluate(
        &mut operation,
        &playbook,
        request,
        direction,
        &acceptable,
        &mut snapshot,
    )?;

    let past_timings = operation.past_switchover_timings();
    let forecast = timings::describe_expected_pause(&past_timings, Some(&snapshot.report));
    if request.change.dry_run {
        let plan = plan_switchover(&playbook, direction, &snapshot)?;
        print_dry_run(&operation, direction, &snapshot, &preflight, &plan, &forecast);
        return ensure_preflight_passed(&operation, &preflight, &acceptable);
    }

    print_preflight_results(&operation, &preflight);
    ensure_preflight_passed(&operation, &preflight, &acceptable)?;
    let prompt =
        format!("{} takes over from {}: {forecast}", direction.to.name, direction.from.name);
    operation.confirm(request.change.yes, &prompt)?;
    operation.journal_start()?;
    operation.fleet.abandon_unreachable(&snapshot.state, |node| !node.has_role(NodeRole::Master));

    let outcome = execute_switchover(&mut operation, &playbook, direction, &snapshot)?;
    let record = RunRecord {
        receipt: outcome.timings.as_ref(),
        ..RunRecord::new(outcome.status.into(), &outcome.results)
    };
    finish_run(&mut operation, &record, |operation| {
        Ok(switchover_report(operation, request, direction, &outcome))
    })
}

/// Evaluates the preflight checks, and waits for a resync and for the warm standby if the request
/// allows it. Each wait updates `snapshot` and the returned results.
fn wait_for_standby_and_evaluate(
    operation: &mut Operation,
    playbook: &Playbook,
    request: &SwitchoverRequest,
    direction: SwitchoverDirection,
    acceptable: &[CheckName],
    snapshot: &mut ClusterSnapshot,
) -> Result<Vec<CheckResult>> {
    let mut preflight = evaluate_preflight(playbook, request, direction, snapshot);
    if request.wait_for_resync && is_blocked_only_by_resync(&preflight, acceptable) {
        wait_for_resync(operation, direction)?;
        *snapshot = take_snapshot(operation);
        preflight = evaluate_preflight(playbook, request, direction, snapshot);
    }

    let can_move = preflight.iter().all(|check| check.passed || acceptable.contains(&check.name));
    if can_move && !request.change.dry_run && !request.warm_wait.cold {
        wait_for_warm_standby(operation, snapshot)?;
        preflight = evaluate_preflight(playbook, request, direction, snapshot);
    }
    Ok(preflight)
}

/// Prints the preflight results, the plan and the expected pause.
fn print_dry_run(
    operation: &Operation,
    direction: SwitchoverDirection,
    snapshot: &ClusterSnapshot,
    preflight: &[CheckResult],
    plan: &ClusterPlan,
    forecast: &str,
) {
    let document = |plan: Value| {
        json!({
            "from": direction.from.name,
            "to": direction.to.name,
            "gates": preflight,
            "forecast": forecast,
            "warm_standby": WarmStandbyView::of_standby(&snapshot.report),
            "plan": plan,
        })
    };
    print_preview(operation, preflight, plan, false, document);

    if !operation.context.is_json() {
        let from = &direction.from.name;
        let to = &direction.to.name;
        report::print_data(&format!(
            "switchover {from} → {to}: {forecast}\ndry run: nothing was changed"
        ));
    }
}

/// Returns whether the operator may skip the failed preflight check `name`. A version mismatch is
/// acceptable only if the target can take over.
fn can_accept_failure(
    name: CheckName,
    direction: SwitchoverDirection,
    snapshot: &ClusterSnapshot,
) -> bool {
    ACCEPTABLE_CHECKS.contains(&name)
        && (name != SAME_VERSIONS
            || preflight::target_can_take_over(&direction.check_context(snapshot)))
}

/// Evaluates the playbook's preflight checks. Unless the switchover is nested, the remedy of each
/// acceptable failure also mentions `--accept`.
fn evaluate_preflight(
    playbook: &Playbook,
    request: &SwitchoverRequest,
    direction: SwitchoverDirection,
    snapshot: &ClusterSnapshot,
) -> Vec<CheckResult> {
    let mut preflight = direction.run_preflight_checks(&playbook.gates, snapshot);
    for result in &mut preflight {
        let suggests_accept = !result.passed
            && !request.is_nested
            && can_accept_failure(result.name, direction, snapshot);
        if suggests_accept {
            result.fix += &format!("; if that cannot be done now, add `--accept {}`", result.name);
        }
    }
    preflight
}

/// Determines the direction of the switchover. The target is the requested node, or else that of an
/// unfinished earlier switchover, or else the standby.
fn choose_direction<'a>(
    cluster: &'a Cluster,
    request: &SwitchoverRequest,
    state: &ClusterState,
) -> SwitchoverDirection<'a> {
    let masters: Vec<&Node> = cluster.nodes_with_role(NodeRole::Master).collect();
    let recorded_target = |n: &&Node| {
        step::facts_of(state, &n.name).and_then(|f| f.ha_agent.switchover_target.clone())
    };
    let unfinished_target = masters
        .iter()
        .find_map(recorded_target)
        .filter(|name| masters.iter().any(|n| n.name == *name));

    if let Some(unfinished_target) = &unfinished_target
        && request.to.is_none()
    {
        report::print_message(&format!(
            "an earlier switchover to {unfinished_target} was not finished: continuing it"
        ));
    }

    let direction = SwitchoverDirection::from_active(cluster, state);
    let target = request.to.clone().or(unfinished_target);
    let targets_active = target.is_some_and(|name| name == direction.from.name);
    if targets_active { direction.reversed() } else { direction }
}

/// Makes the target's mfsmaster test its configuration now, and stores the result in `snapshot`.
/// Host names and accounts may come from a server, whose changes no node notices.
fn refresh_configuration_trial(
    operation: &mut Operation,
    direction: SwitchoverDirection,
    snapshot: &mut ClusterSnapshot,
) {
    let Some(Ok(facts)) = snapshot.state.get_mut(&direction.to.name) else { return };
    // An older script does not support the trial.
    if facts.ha_agent.trial.is_none() {
        return;
    }

    let trial = CommandRequest::new([HA_SCRIPT, "trial"]).with_timeout(TRIAL_TIMEOUT);
    let output = operation.fleet.with_connection(&direction.to.name, |transport| {
        transport.run(&trial).map_err(|error| error.to_string())
    });
    let Ok(CommandOutput { exit: CommandExit::Code(status), stdout, .. }) = output else { return };

    let stdout = String::from_utf8_lossy(&stdout);
    if let Some(result) = MasterTrialResult::from_command_output(status, &stdout) {
        facts.ha_agent.trial = Some(result);
    }
}

/// Waits until a switchover that was started earlier has settled on one master, or until a timeout,
/// and returns the latest snapshot.
///
/// The nodes continue such a switchover by themselves, and nothing can be evaluated while the
/// service is between them.
fn wait_for_running_switchover(
    operation: &mut Operation,
    direction: SwitchoverDirection,
    mut snapshot: ClusterSnapshot,
) -> ClusterSnapshot {
    let deadline = Instant::now()
        + direction.cluster.ha.stop_wait
        + direction.cluster.ha.promote_wait
        + RECONNECT_TIMEOUT;
    let serving_checks = [PreflightCheck::OneActive, PreflightCheck::MasterAnswers];
    let mut announced = false;

    while is_switchover_unfinished(&snapshot, direction) {
        let is_settled = step::is_primary(direction.cluster, &snapshot.state, &direction.to.name)
            || direction
                .run_preflight_checks(&serving_checks, &snapshot)
                .iter()
                .all(|check| check.passed);
        if is_settled || operation.interrupt.is_requested() || Instant::now() > deadline {
            break;
        }

        if !announced {
            operation.monitor.print_note(&format!(
                "{} is taking over: waiting until it has finished",
                direction.to.name
            ));
            announced = true;
        }
        thread::sleep(POLL_INTERVAL);
        snapshot = take_snapshot(operation);
    }
    snapshot
}

/// Waits for a switchover that an interrupted run has left to the nodes, and removes its record.
/// Returns the state in which it has ended.
pub fn settle_earlier_switchover(operation: &mut Operation) -> ClusterSnapshot {
    let snapshot = take_snapshot(operation);
    let direction =
        choose_direction(operation.cluster, &SwitchoverRequest::default(), &snapshot.state);
    let snapshot = wait_for_running_switchover(operation, direction, snapshot);
    remove_switchover_records(operation, direction, &snapshot);
    snapshot
}

/// Marks the switchover as finished on each master that has a record of it in `snapshot`.
fn remove_switchover_records(
    operation: &mut Operation,
    direction: SwitchoverDirection,
    snapshot: &ClusterSnapshot,
) {
    for master in [direction.from, direction.to] {
        if has_unfinished_switchover(snapshot, master) {
            execute::mark_switchover_finished(operation, master);
        }
    }
}

/// Returns whether either master has the record of an unfinished switchover.
fn is_switchover_unfinished(snapshot: &ClusterSnapshot, direction: SwitchoverDirection) -> bool {
    has_unfinished_switchover(snapshot, direction.from)
        || has_unfinished_switchover(snapshot, direction.to)
}

/// Returns whether `node` has the record of a switchover that was started and not yet marked as
/// finished.
fn has_unfinished_switchover(snapshot: &ClusterSnapshot, node: &Node) -> bool {
    step::facts_of(&snapshot.state, &node.name)
        .is_some_and(|f| f.ha_agent.switchover_target.is_some())
}

/// Handles a target that is already Primary: verifies the cluster, completes an unfinished earlier
/// switchover, and prints the result. Fails if a check does not pass.
fn finish_when_already_active(
    operation: &mut Operation,
    request: &SwitchoverRequest,
    direction: SwitchoverDirection,
    snapshot: &ClusterSnapshot,
) -> Result<()> {
    let checks = [
        PostChangeCheck::OneMasterAnswers,
        PostChangeCheck::TargetIsActive,
        PostChangeCheck::OldMasterInactive,
        PostChangeCheck::ChunkserversBack,
        PostChangeCheck::ReplicationInSyncAgain,
    ];
    let mut results = direction.run_verification_checks(&checks, snapshot, snapshot);
    let unfinished = is_switchover_unfinished(snapshot, direction);

    if !unfinished {
        operation.context.record_nothing_to_do();
    } else if !request.change.dry_run {
        if results.iter().any(|check| !check.passed) {
            results = wait_for_checks(operation, direction, snapshot, &checks, RECONNECT_TIMEOUT);
        }
        operation.changed = true;
        remove_switchover_records(operation, direction, snapshot);
    }

    report_already_active(operation.context, request, direction, &results, unfinished)
}

/// Prints the result for a target that was already active, and fails if a check did not pass.
/// `unfinished` is whether an earlier switchover had left its record.
fn report_already_active(
    context: &CommandContext,
    request: &SwitchoverRequest,
    direction: SwitchoverDirection,
    results: &[CheckResult],
    unfinished: bool,
) -> Result<()> {
    let passed = results.iter().all(|check| check.passed);
    let result = match (passed, unfinished) {
        (false, _) => RunResult::Incomplete,
        (true, true) => RunResult::Done,
        (true, false) => RunResult::NothingToDo,
    };

    if context.is_json() && !request.is_nested {
        report::print_json(
            &json!({ "result": result, "active": direction.to.name, "checks": results }),
        );
    } else if !context.is_json() && !passed {
        report::print_data(&report::preflight::render_check_results(
            "Checks",
            results,
            context.is_verbose(),
            context.color,
        ));
    }

    if !passed {
        let message = format!(
            "{} is active already, but there are problems{}",
            direction.to.name,
            report::preflight::format_failed_checks(results)
        );
        return Err(
            Error::new(ErrorKind::Incomplete, message).hint("`mfsctl status` shows what to do")
        );
    }

    report::print_message(&match unfinished {
        true => {
            format!("done: {} is active; the earlier switchover is finished", direction.to.name)
        }
        false => format!("nothing to do: {} is active", direction.to.name),
    });
    Ok(())
}

/// Returns whether replication is not in sync, and every other failed check is either the standby's
/// readiness or accepted, so that waiting may be enough.
fn is_blocked_only_by_resync(preflight: &[CheckResult], accepted: &[CheckName]) -> bool {
    let resync_checks = [CheckName::ReplicationInSync, CheckName::StandbyReady];
    let may_fail =
        |check: &CheckResult| resync_checks.contains(&check.name) || accepted.contains(&check.name);

    let is_out_of_sync =
        preflight.iter().any(|check| !check.passed && check.name == CheckName::ReplicationInSync);
    is_out_of_sync && preflight.iter().all(|check| check.passed || may_fail(check))
}

/// Waits on the active master until DRBD is in sync, and shows the progress.
fn wait_for_resync(operation: &mut Operation, direction: SwitchoverDirection) -> Result<()> {
    let action = step::storage::drbd::wait_until_in_sync(direction.cluster, "synchronise");
    let monitor = &operation.monitor;
    let interrupt = &operation.interrupt;
    let node = &direction.from.name;
    let progress = |progress| {
        monitor.show_event(&EngineEvent {
            node: node.clone(),
            kind: EngineEventKind::Progress { title: action.title.clone(), progress },
        })
    };

    let waited = operation.fleet.with_slot(node, |slot| {
        let transport =
            slot.transport().ok_or_else(|| Error::failed(format!("{node}: no connection")))?;
        match execute_action(&action, transport, interrupt, &progress) {
            Ok(_) => Ok(()),
            Err(ActionError::Interrupted) => Err(Error::interrupted_before_change()),
            Err(error) => {
                let message = format!("{node}: {}: {error}", action.title);
                Err(Error::new(ErrorKind::Refused, message).nothing_changed())
            }
        }
    });
    waited.unwrap_or(Ok(()))
}

/// Plans the playbook for the two masters.
fn plan_switchover(
    playbook: &Playbook,
    direction: SwitchoverDirection,
    snapshot: &ClusterSnapshot,
) -> Result<ClusterPlan> {
    let scope = PlanScope::for_hosts([direction.from.name.clone(), direction.to.name.clone()], &[]);
    plan::build_plan(playbook, direction.cluster, &snapshot.state, &scope, &RunOptions::default())
}

/// Builds the report of a switchover: its checks and timings.
fn switchover_report(
    operation: &Operation,
    request: &SwitchoverRequest,
    direction: SwitchoverDirection,
    moved: &SwitchoverOutcome,
) -> RunReport {
    let verbose = operation.context.is_verbose();
    let color = operation.context.color;
    let SwitchoverOutcome { status, checks, timings: receipt, .. } = moved;
    let document = json!({
        "run": operation.run_id,
        "result": RunResult::from(*status),
        "from": direction.from.name,
        "to": direction.to.name,
        "seconds": operation.elapsed_seconds(),
        "checks": checks,
        "receipt": receipt,
    });

    let checks = (*status != SwitchoverStatus::RolledBack)
        .then(|| report::preflight::render_check_results("Checks", checks, verbose, color));
    let timings = receipt
        .as_ref()
        .map(|receipt| report::switchover::render_switchover_timings(receipt, verbose, color));
    RunReport {
        document: (!request.is_nested).then_some(document),
        text: checks.into_iter().chain(timings).collect(),
        verdict: moved.to_result(direction).map(|()| Vec::new()),
    }
}
