//! `mfsctl failover --force`: promotes one master while the other one is unreachable. The entry
//! point is [`run_forced_failover`].

mod awaited_tail;

use std::time::{Duration, Instant};

use serde_json::json;

use self::awaited_tail::{PromotionAttempt, run_plan_despite_awaited_tail};
use super::FailoverArgs;
use crate::context::CommandContext;
use crate::engine::run::{HostStop, all_succeeded};
use crate::error::{Error, ErrorKind, Result};
use crate::fact::HostFacts;
use crate::fact::cluster::is_waiting_for_quorum;
use crate::fact::drbd_status::DrbdResourceRole;
use crate::fact::journal::RunResult;
use crate::health::forced_failover::{self, ForcedFailoverAssessment, TAIL_LOSS};
use crate::health::preflight::CheckResult;
use crate::inventory::model::{Cluster, Durability, Node, NodeRole};
use crate::playbook::plan::{ClusterPlan, HostPlan, HostStage, PlannedStep};
use crate::playbook::{PlaybookStage, StageSelector};
use crate::report;
use crate::step::ha_agent::switchover::{AcceptedLosses, ForceLevel, end_quorum_wait_actions};
use crate::step::lifecycle::restore::spare_metalogger_action;
use crate::step::{self, ClusterState, StepOutcome};
use crate::workflow::ha_agent::ensure_not_rolled_back;
use crate::workflow::nodes::{masters_hint, require_master};
use crate::workflow::observe::{ClusterSnapshot, start_operation_with_snapshot, take_snapshot};
use crate::workflow::operation::{Operation, RunRecord};
use crate::workflow::outcome::{RunReport, finish_run};
use crate::workflow::resync_source::query_witness_votes;
use crate::workflow::rewind::{REMOUNT_NOTICE, report_stale_mounts};
use crate::workflow::switchover::SwitchoverDirection;
use crate::workflow::switchover::verify::{SwitchoverStatus, check_target_serves};

/// Maximum time until the promoted master is observed to be active, after it has reported that it
/// serves.
const VERIFY_TIMEOUT: Duration = Duration::from_secs(60);
/// Time between two observations of the promoted master.
const POLL_INTERVAL: Duration = Duration::from_secs(1);

/// Runs `mfsctl failover --force`: chooses the master to promote, prints what is known and what may
/// be lost, obtains the operator's consent, and promotes that master without its peer. A master
/// that waits for a quorum needs no promotion, and continues with its running mfsmaster.
pub fn run_forced_failover(context: &CommandContext, args: &FailoverArgs) -> Result<()> {
    let cluster = context.load_cluster()?;
    let requested = target_from_flags(&cluster, args)?;
    let (mut operation, snapshot) =
        start_operation_with_snapshot(context, &cluster, "failover --force", args.change.dry_run)?;

    let node = choose_target_master(&cluster, args, requested, &snapshot.state)?;
    let peer = cluster.peer(node);
    let direction = SwitchoverDirection { cluster: &cluster, from: peer, to: node };
    ensure_not_rolled_back(&snapshot.state, node)?;
    check_peer_is_not_waiting(direction, &snapshot.state)?;
    check_peer_is_not_primary(&cluster, peer, &snapshot)?;

    let facts = step::facts_of(&snapshot.state, &node.name);
    let has_vip = facts.is_some_and(|facts| facts.network.has_address(cluster.vip.address));
    let is_waiting = is_waiting_for_quorum(&cluster, &snapshot.state, &node.name);
    // A start that waits for the tail has the role and the address for the time of each attempt.
    let is_blocked = is_waiting || facts.is_some_and(|facts| facts.ha_agent.awaits_tail());
    if step::is_primary(&cluster, &snapshot.state, &node.name) && has_vip && !is_blocked {
        context.record_nothing_to_do();
        return report_already_primary(direction, &snapshot);
    }

    let assessment = query_votes_and_assess(&mut operation, args, direction, facts)?;
    let mut plan = plan_forced_failover(&cluster, args, node, &assessment, is_waiting);
    if assessment.may_lose_changes() {
        add_metalogger_stage(&mut plan, &cluster, &snapshot.state, &operation.run_id);
    }
    print_assessment_and_plan(&operation, args, node, peer, &assessment, &plan);
    if args.change.dry_run {
        return Ok(());
    }

    confirm_forced_failover(&mut operation, args, node, peer, &assessment)?;
    operation.journal_start()?;
    operation.fleet.abandon_unreachable(&snapshot.state, |node| !node.has_role(NodeRole::Master));
    let is_rewind = assessment.may_lose_changes() && !args.keep_mounts;
    apply_forced_failover(&mut operation, args, direction, &plan, is_rewind)
}

/// Queries the witnesses, and assesses the risks of promoting the target, which has these `facts`.
/// Refuses if it cannot take over.
fn query_votes_and_assess(
    operation: &mut Operation,
    args: &FailoverArgs,
    direction: SwitchoverDirection,
    facts: Option<&HostFacts>,
) -> Result<ForcedFailoverAssessment> {
    let SwitchoverDirection { cluster, from: peer, to: node } = direction;
    let votes = query_witness_votes(operation, node)?;

    let drbd = facts.and_then(|f| f.drbd.resource(cluster));
    let has_older_data = facts.is_some_and(|f| f.ha_agent.has_older_data());
    let mut assessment = forced_failover::assess_forced_failover(
        &node.name,
        &peer.name,
        drbd,
        has_older_data,
        &votes,
    )
    .map_err(|(reason, fix)| Error::new(ErrorKind::Refused, reason).nothing_changed().hint(fix))?;

    if drbd.is_some_and(|drbd| drbd.is_waiting_for_quorum()) {
        let note = format!("{} waits for a quorum; its mfsmaster will continue", node.name);
        assessment.known.push(note);
    }
    if let Some(hold) = facts.and_then(|f| f.ha_agent.hold.as_ref()) {
        let note =
            format!("{} is {}; the forced failover ends the pause", node.name, hold.describe());
        assessment.known.push(note);
    }

    if let Some(reason) = facts.and_then(|f| f.ha_agent.tail_wait_reason()) {
        assessment.add_awaited_tail(&node.name, reason);
    } else if args.use_outdated_data && cluster.ha.durability == Durability::Memory {
        assessment.add_possibly_lost_tail(&node.name);
    }

    if args.keep_mounts && assessment.has_peer_served_alone {
        let message = format!("--keep-mounts: {} may have served alone", peer.name);
        return Err(Error::refused(message).hint("leave the flag out"));
    }
    if assessment.may_lose_changes() && !args.keep_mounts {
        assessment.known.push(REMOUNT_NOTICE.to_owned());
    }
    Ok(assessment)
}

/// Handles a target that is already Primary and has the virtual IP, so that there is nothing to
/// take over. Succeeds if it serves, and refuses otherwise.
fn report_already_primary(
    direction: SwitchoverDirection,
    snapshot: &ClusterSnapshot,
) -> Result<()> {
    let node = direction.to;
    let checks = check_target_serves(direction, snapshot);
    if checks.iter().all(|check| check.passed) {
        report::print_message(&format!("nothing to do: {} is active", node.name));
        return Ok(());
    }

    let message =
        format!("{} is already Primary and has the virtual IP, but does not serve", node.name);
    Err(Error::new(ErrorKind::Refused, message)
        .nothing_changed()
        .with_details(&report::preflight::format_failed_checks(&checks))
        .hint(format!(
            "it may still be loading the metadata: `mfsctl logs {} --unit ha --unit master`",
            node.name
        )))
}

/// Returns the master that the flags select for promotion: the one given with `--promote`, or the
/// peer of the one given with `--dead`. Returns `None` if neither flag is given.
fn target_from_flags<'a>(cluster: &'a Cluster, args: &FailoverArgs) -> Result<Option<&'a Node>> {
    let resolve = |flag: &str, name: &Option<String>| {
        name.as_deref().map(|name| require_master(cluster, flag, name)).transpose()
    };
    let to = resolve("--promote", &args.to)?;
    let dead = resolve("--dead", &args.dead)?;

    if let Some(to) = to
        && args.to == args.dead
    {
        let message =
            format!("--promote {0} --dead {0}: a node that is dead cannot take over", to.name);
        return Err(Error::input(message).hint(masters_hint(cluster)));
    }
    Ok(to.or(dead.map(|dead| cluster.peer(dead))))
}

/// Chooses the master to promote: `requested` if it is given, otherwise the only reachable master,
/// otherwise one of two that hold the same data. Fails if the choice is unreachable or ambiguous.
fn choose_target_master<'a>(
    cluster: &'a Cluster,
    args: &FailoverArgs,
    requested: Option<&'a Node>,
    state: &ClusterState,
) -> Result<&'a Node> {
    let is_reachable = |node: &Node| step::facts_of(state, &node.name).is_some();
    if let Some(node) = requested {
        let name = &node.name;
        let peer = cluster.peer(node);
        if is_reachable(node) {
            return Ok(node);
        }

        let reason = step::survey_failure_reason(state, name);
        if args.to.is_some() {
            return Err(Error::new(ErrorKind::Refused, format!("{name}: {reason}"))
                .nothing_changed()
                .hint("only a node that can be reached can take over"));
        }
        if is_reachable(peer) {
            let message =
                format!("--dead {0}: {0} answers, and {name} does not: {reason}", peer.name);
            return Err(Error::input(message)
                .nothing_changed()
                .hint(format!("the node that must be dead is {name}")));
        }
    }

    let reachable: Vec<&Node> =
        cluster.nodes_with_role(NodeRole::Master).filter(|node| is_reachable(node)).collect();
    match reachable[..] {
        [only] => Ok(only),
        [] => Err(Error::new(ErrorKind::Refused, "no master can be reached")
            .nothing_changed()
            .hint("bring one of them back; `mfsctl status` shows why they cannot be reached")),
        _ => choose_among_synced_secondaries(cluster, state)
            .ok_or_else(|| ambiguous_target_error(cluster, state, &reachable)),
    }
}

/// Builds the refusal for two reachable masters, neither of which is the obvious target.
fn ambiguous_target_error(cluster: &Cluster, state: &ClusterState, reachable: &[&Node]) -> Error {
    let has_primary = reachable.iter().any(|node| step::is_primary(cluster, state, &node.name));
    let has_waiting_master =
        reachable.iter().any(|node| is_waiting_for_quorum(cluster, state, &node.name));

    let hint = if has_waiting_master {
        "one of them waits for a quorum: repair the network between them; or power off the master \
         that is not to serve, then run this again"
    } else if has_primary {
        "`mfsctl switchover` does a planned switchover; to force one of them to take over, name it \
         with --promote NODE"
    } else {
        "neither master is serving, and they are not in sync: `mfsctl split-brain show` compares \
         their data; then name one with --promote NODE"
    };
    Error::new(ErrorKind::Refused, "both masters can be reached").nothing_changed().hint(hint)
}

/// Chooses a master if both are Secondary and in sync, so that either may serve: a healthy one if
/// there is one, otherwise the preferred one. Returns `None` in any other state.
fn choose_among_synced_secondaries<'a>(
    cluster: &'a Cluster,
    state: &ClusterState,
) -> Option<&'a Node> {
    let facts = |node: &Node| step::facts_of(state, &node.name);
    let is_synced_secondary = |node: &&Node| {
        let drbd = facts(node).and_then(|facts| facts.drbd.resource(cluster));
        drbd.is_some_and(|drbd| {
            drbd.is_in_sync()
                && drbd.role == DrbdResourceRole::Secondary
                && drbd.peer_role == DrbdResourceRole::Secondary
        })
    };

    let masters = cluster.masters();
    let is_unfit = |node: &&Node| {
        facts(node).is_some_and(|facts| {
            facts.ha_agent.planned_stop.is_some() || facts.ha_agent.healthy == Some(false)
        })
    };
    if masters.iter().all(is_synced_secondary) {
        masters.into_iter().min_by_key(is_unfit)
    } else {
        None
    }
}

/// Refuses if the peer waits for a quorum. It would continue as a second active master if it
/// obtained the votes later.
fn check_peer_is_not_waiting(direction: SwitchoverDirection, state: &ClusterState) -> Result<()> {
    let peer = &direction.from.name;
    let target = &direction.to.name;
    if !is_waiting_for_quorum(direction.cluster, state, peer) {
        return Ok(());
    }

    let message = format!("{peer} is still Primary and waits for a quorum: it is not dead");
    let error = Error::new(ErrorKind::Refused, message).nothing_changed();
    if step::is_primary(direction.cluster, state, target) {
        return Err(error.hint(format!(
            "{target} has already taken over; {peer} becomes the standby when its network is back"
        )));
    }
    Err(error
        .hint("the service continues automatically when the masters or the witnesses are connected")
        .hint(format!("to promote {target} now, power off {peer}, then run this again")))
}

/// Refuses if the peer is reachable and still Primary. Such a peer must be asked to step down, and
/// is never overridden by force.
fn check_peer_is_not_primary(
    cluster: &Cluster,
    peer: &Node,
    snapshot: &ClusterSnapshot,
) -> Result<()> {
    if !step::is_primary(cluster, &snapshot.state, &peer.name) {
        return Ok(());
    }

    let message = format!("{} can be reached and is Primary: it is not dead", peer.name);
    Err(Error::new(ErrorKind::Refused, message)
        .nothing_changed()
        .hint("`mfsctl switchover` does a planned switchover")
        .hint(format!(
            "if its mfsmaster hangs: on {}, run `mfs-ha demote`, then `mfs-ha decline`; or power \
             it off; then run this again",
            peer.name
        )))
}

/// Builds the single-stage plan, with its undo actions, that makes `node` serve without its peer.
fn plan_forced_failover(
    cluster: &Cluster,
    args: &FailoverArgs,
    node: &Node,
    assessment: &ForcedFailoverAssessment,
    is_waiting: bool,
) -> ClusterPlan {
    let losses = AcceptedLosses {
        older_data: assessment.older_data,
        tail: assessment.awaits_tail || args.use_outdated_data,
        keeps_mounts: args.keep_mounts,
    };
    let (actions, undo) = if is_waiting {
        (end_quorum_wait_actions(assessment.force_level, losses), Vec::new())
    } else {
        step::ha_agent::switchover::forced_failover_actions(cluster, assessment.force_level, losses)
    };

    let as_steps = |actions| {
        vec![PlannedStep { name: "forced-takeover", outcome: StepOutcome::Actions(actions) }]
    };
    let stage = PlaybookStage {
        id: "force".to_owned(),
        title: format!("{} takes over alone", node.name),
        on: StageSelector::Masters,
        undo: vec!["forced-takeover".to_owned()],
        ..PlaybookStage::default()
    };

    let host = HostStage { id: stage.id.clone(), steps: as_steps(actions), undo: as_steps(undo) };
    let hosts = vec![HostPlan { node: node.name.clone(), unknown: None, stages: vec![host] }];
    ClusterPlan {
        playbook: "failover --force".to_owned(),
        stages: vec![stage],
        hosts,
        ..ClusterPlan::default()
    }
}

/// Makes the reachable metaloggers save their copies before the promotion. They delete the changes
/// that the new master lacks.
fn add_metalogger_stage(
    plan: &mut ClusterPlan,
    cluster: &Cluster,
    state: &ClusterState,
    run_id: &str,
) {
    let stage = PlaybookStage {
        id: "keep".to_owned(),
        title: "The metaloggers' copies are saved".to_owned(),
        on: StageSelector::Metaloggers,
        ..PlaybookStage::default()
    };

    let metaloggers = cluster.nodes_with_role(NodeRole::Metalogger);
    for node in metaloggers.filter(|node| step::facts_of(state, &node.name).is_some()) {
        let outcome = StepOutcome::Actions(vec![spare_metalogger_action(node, run_id)]);
        let steps = vec![PlannedStep { name: "metalogger-keep", outcome }];
        let saving = HostStage { id: stage.id.clone(), steps, undo: Vec::new() };

        match plan.hosts.iter_mut().find(|host| host.node == node.name) {
            Some(host) => host.stages.insert(0, saving),
            None => plan.hosts.push(HostPlan {
                node: node.name.clone(),
                unknown: None,
                stages: vec![saving],
            }),
        }
    }

    plan.stages[0].after.push(stage.id.clone());
    plan.stages.insert(0, stage);
}

/// Prints what is known, what is not known, what may be lost, and the plan. JSON is printed only
/// for a dry run.
fn print_assessment_and_plan(
    operation: &Operation,
    args: &FailoverArgs,
    node: &Node,
    peer: &Node,
    assessment: &ForcedFailoverAssessment,
    plan: &ClusterPlan,
) {
    if operation.context.is_json() {
        if args.change.dry_run {
            let plan = report::plan::plan_json(plan, false, &operation.masker);
            report::print_json(&json!({
                "to": node.name,
                "without": peer.name,
                "judgement": assessment,
                "plan": plan,
            }));
        }
        return;
    }

    let mut text = format!("{} takes over without {}\n", node.name, peer.name);
    assessment.known.iter().for_each(|line| text.push_str(&format!("  known:      {line}\n")));
    assessment.unknown.iter().for_each(|line| text.push_str(&format!("  unknown:    {line}\n")));
    text.push_str(&format!("  may be lost: {}\n", assessment.loss));
    if args.change.dry_run && assessment.lacks_changes() && !args.use_outdated_data {
        text.push_str("  to accept this loss, add --use-outdated-data\n");
    }
    text.push_str(&operation.render_plan(plan, false));

    if args.change.dry_run {
        report::print_data(&text)
    } else {
        report::print_message(text.trim_end())
    }
}

/// Obtains the operator's consent to the forced failover.
///
/// Outdated data and an awaited tail require `--use-outdated-data`. An ordinary confirmation is
/// enough only if the disk is current and the witnesses can exclude the peer; otherwise the operator
/// must type the peer's name or give it with `--dead`.
fn confirm_forced_failover(
    operation: &mut Operation,
    args: &FailoverArgs,
    node: &Node,
    peer: &Node,
    assessment: &ForcedFailoverAssessment,
) -> Result<()> {
    if assessment.lacks_changes() && !args.use_outdated_data {
        let message = format!("{}'s data is not up to date", node.name);
        return Err(Error::new(ErrorKind::Refused, message)
            .nothing_changed()
            .hint(format!("what would be lost: {}", assessment.loss))
            .hint(accept_loss_hint(assessment.awaits_tail)));
    }

    let witnesses_can_fence_peer = assessment.force_level == ForceLevel::Claim;
    if witnesses_can_fence_peer && !assessment.older_data {
        let prompt =
            format!("{} takes over from {}. Lost: {}", node.name, peer.name, assessment.loss);
        return operation.confirm(args.change.yes, &prompt);
    }

    let message = format!(
        "{} must be off and stay off: two masters at once destroy data. May be lost: {}",
        peer.name, assessment.loss
    );
    operation.confirm_by_typing(&peer.name, args.dead.as_deref(), "--dead", &message)
}

/// Returns the advice for a target that lacks changes. A peer that has lost its memory too does not
/// have the tail either.
fn accept_loss_hint(awaits_tail: bool) -> String {
    let outlook = if awaits_tail { "it may still have those changes" } else { "nothing is lost" };
    format!(
        "to accept this loss, add --use-outdated-data; if you can bring the other node back, \
         {outlook}"
    )
}

/// Runs the plan and undoes it if it fails, then observes the target until the outcome is clear or
/// [`VERIFY_TIMEOUT`] has passed, and records and reports that outcome.
fn apply_forced_failover(
    operation: &mut Operation,
    args: &FailoverArgs,
    direction: SwitchoverDirection,
    plan: &ClusterPlan,
    is_rewind: bool,
) -> Result<()> {
    let SwitchoverDirection { from: peer, to: node, .. } = direction;
    let PromotionAttempt { results, needs_consent } =
        run_plan_despite_awaited_tail(operation, node, plan, args.use_outdated_data);
    let failure = results.values().find_map(|r| r.stopped.clone());
    let mut undone = false;
    if failure.is_some() {
        operation.monitor.print_note("not finished; rolling back as far as possible");
        undone = all_succeeded(&operation.undo_plan(plan, &results));
    }

    // A peer without a connection was unreachable at the start. Every observation would wait just
    // as long for it again.
    let slot = operation.fleet.slot(&peer.name);
    let is_peer_unreachable = slot.transport().is_none();
    if is_peer_unreachable {
        slot.abandon("unreachable at the start, and not retried");
    }

    let (outcome, checks) = await_outcome(operation, direction, undone);
    let mut verdict = forced_failover_verdict(
        operation,
        direction,
        outcome,
        failure,
        &checks,
        is_peer_unreachable,
    );
    if needs_consent {
        let cause = format!("mfsmaster does not start, because {} lacks {TAIL_LOSS}", node.name);
        verdict = verdict.map_err(|error| error.hint(cause).hint(accept_loss_hint(true)));
    }

    let result = RunResult::from(outcome);
    finish_run(operation, &RunRecord::new(result, &results), |operation| {
        let has_rewound = is_rewind && outcome == SwitchoverStatus::Done;
        let stale_mounts = has_rewound.then(|| report_stale_mounts(operation));
        let document = json!({
            "run": operation.run_id,
            "stale_mounts": stale_mounts.unwrap_or_default(),
            "result": result,
            "to": node.name,
            "without": peer.name,
            "seconds": operation.elapsed_seconds(),
            "checks": checks,
        });
        Ok(RunReport { document: Some(document), text: Vec::new(), verdict })
    })
}

/// Observes the target until the outcome is clear or [`VERIFY_TIMEOUT`] has passed. Returns the
/// outcome and the last results of the checks.
fn await_outcome(
    operation: &mut Operation,
    direction: SwitchoverDirection,
    was_undone: bool,
) -> (SwitchoverStatus, Vec<CheckResult>) {
    let SwitchoverDirection { cluster, to: node, .. } = direction;
    let started_at = Instant::now();

    loop {
        let snapshot = take_snapshot(operation);
        let checks = check_target_serves(direction, &snapshot);
        let facts = step::facts_of(&snapshot.state, &node.name);
        let is_primary = facts.map(|_| step::is_primary(cluster, &snapshot.state, &node.name));
        let holds_votes = facts.is_some_and(|facts| facts.ha_agent.holds_votes);
        let outcome = classify_outcome(is_primary, holds_votes, &checks, was_undone);

        // A node that is Primary continues by itself, even if an action appeared to fail.
        let is_final = matches!(outcome, SwitchoverStatus::Done | SwitchoverStatus::RolledBack);
        if is_final || started_at.elapsed() > VERIFY_TIMEOUT {
            return (outcome, checks);
        }
        std::thread::sleep(POLL_INTERVAL);
    }
}

/// Returns the closing line of a forced failover, or the error that describes the target's state.
fn forced_failover_verdict(
    operation: &Operation,
    direction: SwitchoverDirection,
    outcome: SwitchoverStatus,
    failure: Option<HostStop>,
    checks: &[CheckResult],
    is_peer_unreachable: bool,
) -> Result<Vec<String>> {
    let SwitchoverDirection { from: peer, to: node, .. } = direction;
    let reason = failure
        .map(|s| format!("\n{}: {}", s.action.unwrap_or(s.stage), s.reason))
        .unwrap_or_default();
    let failed = report::preflight::format_failed_checks(checks);
    let log_hint = format!(
        "see `mfsctl logs {} --unit ha`; fix the reported problem, then run the same command again",
        node.name
    );
    let error = |kind, message: String| Error::new(kind, operation.masker.mask(&message));

    match outcome {
        SwitchoverStatus::Done => {
            let later = if is_peer_unreachable {
                format!("; when {} comes back, it becomes the standby automatically", peer.name)
            } else {
                String::new()
            };
            Ok(vec![format!("done: {} serves{later}", node.name)])
        }
        SwitchoverStatus::RolledBack => {
            let message = format!("{} has not taken over and is not Primary{reason}", node.name);
            Err(error(ErrorKind::RolledBack, message).hint(log_hint))
        }
        SwitchoverStatus::Incomplete => {
            let message = format!("{} does not serve{reason}{failed}", node.name);
            let peer_hint = format!(
                "{} may still take over automatically: until it serves, leave {} as it is",
                node.name, peer.name
            );
            Err(error(ErrorKind::Incomplete, message).hint(log_hint).hint(peer_hint))
        }
        SwitchoverStatus::Unknown => {
            let message =
                format!("the result is not known: {} cannot be reached{reason}", node.name);
            let hint = format!(
                "{} continues on its own; check with `mfsctl status`, or run the same command \
                 again to resume",
                node.name
            );
            Err(error(ErrorKind::Unknown, message).hint(hint))
        }
    }
}

/// Classifies a forced failover by the current state of the target. `is_primary` is `None` if the
/// target is unreachable.
///
/// It counts as rolled back only if the undo succeeded and the target holds no votes. If nothing
/// could be undone because the connection was lost, the target takes over by itself when its pause
/// ends. So does a target that holds the votes, because no undo action gives them back.
fn classify_outcome(
    is_primary: Option<bool>,
    holds_votes: bool,
    checks: &[CheckResult],
    was_undone: bool,
) -> SwitchoverStatus {
    match is_primary {
        _ if checks.iter().all(|check| check.passed) => SwitchoverStatus::Done,
        None => SwitchoverStatus::Unknown,
        Some(false) if was_undone && !holds_votes => SwitchoverStatus::RolledBack,
        Some(_) => SwitchoverStatus::Incomplete,
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::cli::ChangeOptions;

    #[test]
    fn only_a_wrong_node_name_is_an_input_error() {
        let cluster = crate::step::testing::reference_cluster();
        let taker = |to: Option<&str>, dead: Option<&str>, answering: &[&str]| {
            let to = to.map(str::to_owned);
            let dead = dead.map(str::to_owned);
            let args = FailoverArgs {
                warm_wait: Default::default(),
                to,
                accept: Vec::new(),
                change: ChangeOptions::default(),
                force: true,
                dead,
                use_outdated_data: false,
                keep_mounts: false,
            };

            let facts = |name: &str| {
                if answering.contains(&name) {
                    Ok(HostFacts::default())
                } else {
                    Err("no route".to_owned())
                }
            };
            let state: ClusterState =
                ["node1", "node2"].map(|name| (name.to_owned(), facts(name))).into();
            let taken =
                choose_target_master(&cluster, &args, target_from_flags(&cluster, &args)?, &state);
            taken.map(|node| node.name.clone())
        };

        let kind = |taken: Result<String>| taken.unwrap_err().kind;
        for (to, dead, answering) in [
            (None, None, &["node1"][..]),
            (None, Some("node2"), &["node1"]),
            (None, Some("node2"), &["node1", "node2"]),
            (Some("node1"), None, &["node1", "node2"]),
        ] {
            assert_eq!(taker(to, dead, answering).unwrap(), "node1", "{to:?} {dead:?}");
        }

        assert_eq!(kind(taker(None, Some("node2"), &["node2"])), ErrorKind::Input);
        // A script that retries until a master is back must not mistake this for an error in its
        // arguments.
        assert_eq!(kind(taker(None, Some("node2"), &[])), ErrorKind::Refused);
        assert_eq!(kind(taker(Some("node1"), None, &["node2"])), ErrorKind::Refused);
        assert_eq!(kind(taker(None, None, &["node1", "node2"])), ErrorKind::Refused);
    }

    #[test]
    fn outcome_follows_the_observed_state() {
        let answers = |passed| {
            vec![CheckResult {
                name: crate::health::preflight::CheckName::TargetIsActive,
                passed,
                ..CheckResult::default()
            }]
        };
        for (primary, votes, passed, undone, expected) in [
            (Some(true), true, true, true, SwitchoverStatus::Done),
            (Some(true), true, false, true, SwitchoverStatus::Incomplete),
            (Some(false), false, false, true, SwitchoverStatus::RolledBack),
            (Some(false), true, false, true, SwitchoverStatus::Incomplete),
            (Some(false), false, false, false, SwitchoverStatus::Incomplete),
            (None, false, false, true, SwitchoverStatus::Unknown),
        ] {
            assert!(
                classify_outcome(primary, votes, &answers(passed), undone) == expected,
                "{primary:?} {votes} {passed} {undone}"
            );
        }
    }

    #[test]
    fn a_waiting_master_overrides_the_witnesses_only_as_far_as_needed() {
        for (force_level, seizes, ignores_witnesses) in [
            (ForceLevel::Claim, false, false),
            (ForceLevel::Seize, true, false),
            (ForceLevel::WithoutWitnesses, true, true),
        ] {
            let actions =
                format!("{:?}", end_quorum_wait_actions(force_level, AcceptedLosses::default()));
            assert_eq!(actions.contains("THE-PEER-IS-DEAD"), seizes, "{actions}");
            assert_eq!(actions.contains("WITHOUT-WITNESSES"), ignores_witnesses, "{actions}");
        }
    }

    #[test]
    fn the_standby_is_not_promoted_beside_a_waiting_master() {
        let mut world = crate::step::testing::StepFixture::new();
        let waiting = "cs:WFConnection ro:Primary/Unknown ds:UpToDate/DUnknown C s---d-";
        world.facts_mut("node1").drbd.status.resources =
            vec![crate::health::testing::drbd_resource(waiting)];

        let cluster = &world.cluster;
        let check_target = |name: &str| {
            let to = cluster.node(name).unwrap();
            let direction = SwitchoverDirection { cluster, from: cluster.peer(to), to };
            check_peer_is_not_waiting(direction, &world.state)
        };
        assert_eq!(check_target("node2").unwrap_err().kind, ErrorKind::Refused);
        assert!(check_target("node1").is_ok());
    }
}
