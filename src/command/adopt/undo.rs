//! `mfsctl adopt --undo`: reverts an adoption, which is possible until the switchover. The entry
//! point is [`run_adopt_undo`].

use super::verify::AdoptionVerifier;
use super::{AdoptArgs, adoption_run_options};
use crate::engine::run::{self, HostResults};
use crate::error::{Error, ErrorKind, Result};
use crate::fact::adoption::{AdoptionStage, ReformatPhase, adoption_stage, needs_reformat};
use crate::fact::journal::RunResult;
use crate::health::adoption::RemainingAdoptionWork;
use crate::inventory::daemon::MooseFsDaemon;
use crate::inventory::layout::high_availability::HA_CONF;
use crate::inventory::model::{Cluster, Node, NodeRole};
use crate::playbook;
use crate::playbook::plan::{self, ClusterPlan, PlanScope};
use crate::report;
use crate::step::{ClusterState, facts_of};
use crate::workflow::discard::{ensure_peer_is_not_newer, is_live_replica};
use crate::workflow::operation::Operation;
use crate::workflow::switchover::SwitchoverDirection;

/// Restores the saved files and the old failover setup of a partly adopted cluster, after
/// confirmation. Refuses once the service has moved.
pub fn run_adopt_undo(
    operation: &mut Operation,
    args: &AdoptArgs,
    remaining: RemainingAdoptionWork,
    state: &ClusterState,
) -> Result<()> {
    let passed_step = match remaining {
        RemainingAdoptionWork::Everything(..)
        | RemainingAdoptionWork::Reformat(ReformatPhase::Begun) => None,
        RemainingAdoptionWork::Reformat(_) => Some("the volume has been reformatted"),
        _ => Some("the switchover is done"),
    };
    if let Some(step) = passed_step {
        let message = format!("{step}, so the old failover setup cannot be restored");
        return Err(Error::refused(message).hint("`mfsctl adopt` finishes the adoption"));
    }

    let SwitchoverDirection { from, to, .. } =
        SwitchoverDirection::from_active(operation.cluster, state);
    if [from, to].iter().all(|n| {
        facts_of(state, &n.name)
            .is_some_and(|facts| adoption_stage(facts) == AdoptionStage::NotStarted)
    }) {
        operation.context.record_nothing_to_do();
        report::print_message("nothing to undo: no adoption was started");
        return Ok(());
    }

    // The old setup has no fencing, so it would let a master write that has lost its quorum.
    let has_agent = |node: &Node| {
        facts_of(state, &node.name).is_some_and(|facts| facts.files.content(HA_CONF).is_some())
    };
    // A volume with ext4 gets its HA agent only after the conversion, so there is no quorum yet.
    let awaits_reformat = matches!(remaining, RemainingAdoptionWork::Reformat(_))
        || facts_of(state, &from.name)
            .is_some_and(|facts| needs_reformat(facts, &operation.cluster.mount_point));
    let is_replicated =
        facts_of(state, &to.name).is_some_and(|facts| is_live_replica(operation.cluster, facts));
    if has_agent(from) && has_agent(to) && !awaits_reformat && !is_replicated {
        ensure_peer_is_not_newer(operation, state, from)?;
    }

    let plan = plan_undo(operation.cluster, state)?;
    let description = format!(
        "the saved files and the old failover setup will be restored on {} and {}; {} keeps \
         serving",
        from.name, to.name, from.name
    );

    if args.dry_run {
        report::print_planned_steps(&description);
        return Ok(());
    }

    operation.confirm(args.yes, &description)?;
    operation.journal_start()?;
    let results = undo_preparation(operation, &plan, from, to);
    let failures = run::format_stop_reasons(&results);
    operation.journal_end(&results);
    if failures.is_empty() {
        report::print_message("done: the old failover setup is restored");
        return Ok(());
    }

    Err(Error::new(ErrorKind::Incomplete, operation.masker.mask(&failures.join("\n")))
        .hint("fix what is shown above, then run this again"))
}

/// Returns a plan with the undo actions of all stages before the switchover.
pub fn plan_undo(cluster: &Cluster, state: &ClusterState) -> Result<ClusterPlan> {
    let scope =
        PlanScope::for_stages(&["kept", "barred", "standby", "serving", "retry", "reformat"]);
    let playbook = playbook::load_embedded_playbook("adopt")?;
    plan::build_plan(&playbook, cluster, state, &scope, &adoption_run_options())
}

/// Undoes an adoption that has stopped with `failures`, ends the operation, and returns its error.
/// `outcome` describes the state after a successful undo.
pub fn roll_back(
    operation: &mut Operation,
    plan: &ClusterPlan,
    direction: SwitchoverDirection,
    mut failures: Vec<String>,
    outcome: &str,
    results: &mut HostResults,
) -> Error {
    operation.monitor.print_note("not finished; undoing it");
    let undo_results = undo_preparation(operation, plan, direction.from, direction.to);
    let undo_failures = run::format_stop_reasons(&undo_results);
    failures.extend(bring_back_metaloggers(operation));
    run::merge_results(results, undo_results);
    operation.journal_end_as(
        if undo_failures.is_empty() { RunResult::RolledBack } else { RunResult::Incomplete },
        results,
    );

    let reason = if failures.is_empty() {
        "stopped by the operator".to_owned()
    } else {
        operation.masker.mask(&failures.join("\n"))
    };
    if !undo_failures.is_empty() {
        let message = format!(
            "{reason}\nnot everything could be undone:\n{}",
            operation.masker.mask(&undo_failures.join("\n"))
        );
        return Error::new(ErrorKind::Incomplete, message)
            .hint("`mfsctl adopt --undo` retries the rollback");
    }

    Error::new(ErrorKind::RolledBack, format!("{reason}\n{outcome}"))
        .hint("fix what is shown above, then run the same command again")
}

/// Gives the metaloggers that have failed in the preparation their original files. Returns one line
/// for each.
pub fn bring_back_metaloggers(operation: &mut Operation) -> Vec<String> {
    match AdoptionVerifier::load(operation, &[]) {
        Ok(mut verifier) => {
            verifier.bring_back(operation, &[MooseFsDaemon::Metalogger]);
            verifier.into_problems()
        }
        Err(error) => vec![error.to_string()],
    }
}

/// Runs the undo actions of the stages that prepared the masters and chunkservers, whichever run
/// began them, and returns the result for each host.
///
/// Of the two masters, the active one (`from`) is restored first, so that it wins the election
/// again. Pacemaker, Heartbeat or UCARP starts only when the HA agent is gone from both.
fn undo_preparation(
    operation: &mut Operation,
    plan: &ClusterPlan,
    from: &Node,
    to: &Node,
) -> HostResults {
    let chunkservers =
        operation.cluster.nodes_with_role(NodeRole::Chunkserver).map(|node| (node, "retry"));
    let mut results = undo_stages(operation, plan, &Vec::from_iter(chunkservers));

    let rounds: [&[(&Node, &str)]; 5] = [
        &[(from, "reformat"), (to, "reformat")],
        &[(from, "serving"), (to, "standby")],
        &[(from, "barred")],
        &[(to, "barred")],
        &[(from, "kept"), (to, "kept")],
    ];
    for round in rounds {
        let round_results = undo_stages(operation, plan, round);
        let has_failed = !run::format_stop_reasons(&round_results).is_empty();
        for (node, result) in round_results {
            let total = results.entry(node).or_default();
            total.done.extend(result.done);
            total.stopped = result.stopped.or(total.stopped.take());
        }
        if has_failed {
            break;
        }
    }
    results
}

/// Runs the undo actions of each stage on its node, in the reverse order of the playbook.
fn undo_stages(
    operation: &mut Operation,
    plan: &ClusterPlan,
    stages: &[(&Node, &str)],
) -> HostResults {
    let mut begun = HostResults::new();
    for &(node, stage) in stages {
        begun.entry(node.name.clone()).or_default().done.push((stage.to_owned(), String::new()));
    }
    operation.undo_plan(plan, &begun)
}
