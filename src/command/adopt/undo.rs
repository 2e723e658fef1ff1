//! `mfsctl adopt --undo`: reverts an adoption, which is possible until the switchover. The entry
//! point is [`run_adopt_undo`].

use super::{AdoptArgs, adoption_run_options};
use crate::engine::run::{self, HostResults};
use crate::error::{Error, ErrorKind, Result};
use crate::fact::adoption::{AdoptionStage, adoption_stage};
use crate::health::adoption::RemainingAdoptionWork;
use crate::inventory::layout::high_availability::{HA_CONF, HA_UNIT};
use crate::inventory::model::{Node, NodeRole};
use crate::playbook;
use crate::playbook::plan::{self, ClusterPlan, PlanScope};
use crate::report;
use crate::step::{ClusterState, facts_of};
use crate::workflow::discard::{ensure_peer_is_not_newer, is_live_replica};
use crate::workflow::operation::Operation;

/// Restores the saved files and the old failover setup of a partly adopted cluster, after
/// confirmation. Refuses once the service has moved.
pub fn run_adopt_undo(
    operation: &mut Operation,
    args: &AdoptArgs,
    remaining: RemainingAdoptionWork,
    state: &ClusterState,
) -> Result<()> {
    let RemainingAdoptionWork::Everything(from, to) = remaining else {
        let message = "the switchover is done, so the old failover setup cannot be restored";
        return Err(Error::refused(message).hint("`mfsctl adopt` finishes the adoption"));
    };
    if [from, to].iter().all(|n| {
        facts_of(state, &n.name)
            .is_some_and(|facts| adoption_stage(facts) == AdoptionStage::NotStarted)
    }) {
        report::print_message("nothing to undo: no adoption was started");
        return Ok(());
    }

    // The old setup has no fencing, so it would let a master write that has lost its quorum.
    let has_agent = |node: &Node| {
        facts_of(state, &node.name).is_some_and(|facts| facts.files.content(HA_CONF).is_some())
    };
    // Before the HA agent's first start, there is no quorum, and nothing has promoted a master.
    let was_agent_started =
        [from, to].iter().filter_map(|node| facts_of(state, &node.name)).any(|facts| {
            let unit = facts.units.get(HA_UNIT);
            unit.is_enabled() || unit.is_active()
        });
    let is_replicated =
        facts_of(state, &to.name).is_some_and(|facts| is_live_replica(operation.cluster, facts));
    if has_agent(from) && has_agent(to) && was_agent_started && !is_replicated {
        ensure_peer_is_not_newer(operation, state, from)?;
    }

    let scope = PlanScope::for_stages(&["kept", "barred", "standby", "serving", "retry"]);
    let plan = plan::build_plan(
        &playbook::load_embedded_playbook("adopt")?,
        operation.cluster,
        state,
        &scope,
        &adoption_run_options(),
    )?;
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

/// Runs the undo actions of the stages that prepared the masters and chunkservers, whichever run
/// began them, and returns the result for each host.
///
/// Of the two masters, the active one (`from`) is restored first, so that it wins the election
/// again. Pacemaker, Heartbeat or UCARP starts only when the HA agent is gone from both.
pub fn undo_preparation(
    operation: &mut Operation,
    plan: &ClusterPlan,
    from: &Node,
    to: &Node,
) -> HostResults {
    let chunkservers =
        operation.cluster.nodes_with_role(NodeRole::Chunkserver).map(|node| (node, "retry"));
    let mut results = undo_stages(operation, plan, &Vec::from_iter(chunkservers));

    let rounds: [&[(&Node, &str)]; 4] = [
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
