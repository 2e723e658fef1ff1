//! Executes a plan once. Each host runs its stages in order and waits only for the stages that they
//! depend on. The entry point is [`execute_plan`].

mod board;
mod results;
mod worker;

use std::collections::BTreeSet;

use tracing::debug;

use self::board::StageBoard;
pub use self::results::{
    HostResult, HostResults, HostStop, StopKind, all_succeeded, format_stop_reasons, merge_results,
};
use self::worker::HostWorker;
use super::event::{EngineEvent, EngineEventKind, EventSink};
use super::fleet::Fleet;
use super::interrupt::InterruptFlag;
use crate::playbook::PlaybookStage;
use crate::playbook::plan::{ClusterPlan, HostPlan, HostStage};

/// Executes a plan once on all its hosts in parallel and returns the result of each host.
pub fn execute_plan(
    plan: &ClusterPlan,
    fleet: &mut Fleet,
    interrupt: &InterruptFlag,
    sink: EventSink,
) -> HostResults {
    let hosts: BTreeSet<String> = plan.hosts.iter().map(|h| h.node.clone()).collect();
    let board = StageBoard::new(plan);
    let connector = fleet.connector();

    fleet.for_each_host(&hosts, |node, slot, semaphore| {
        let Some(host) = plan.host(&node.name) else { return HostResult::default() };
        let worker =
            HostWorker { board: &board, node, host, connector, semaphore, interrupt, sink };
        let result = worker.run_stages(slot);
        sink(EngineEvent { node: node.name.clone(), kind: EngineEventKind::Finished });
        result
    })
}

/// Runs the undo steps of every stage that `results` show as begun, last stage first. Each stage
/// ends, successfully or not, before the preceding one is undone. Must not be called for a run that
/// has passed its point of no return.
pub fn roll_back_plan(
    plan: &ClusterPlan,
    results: &HostResults,
    fleet: &mut Fleet,
    sink: EventSink,
) -> HostResults {
    // A lost connection or an expired lock must not prevent the rollback. Dead connections are
    // dropped here, and a new one takes the lock again.
    for host in &plan.hosts {
        let _ = fleet.slot(&host.node).keep_alive();
    }

    let mut total = HostResults::new();
    for stage in plan.stages.iter().rev().filter(|s| !s.undo.is_empty()) {
        let undo_plan = plan_undo(plan, stage, results);
        debug!(target: "stage", stage = stage.id, "rolling back on the hosts that began it");

        // An interrupt that stopped the run must not stop the rollback halfway.
        for (node, result) in execute_plan(&undo_plan, fleet, &InterruptFlag::default(), sink) {
            let sum = total.entry(node).or_default();
            sum.done.extend(result.done);
            sum.stopped = result.stopped.or(sum.stopped.take());
        }
    }
    total
}

/// Returns a plan with the undo steps of `stage`, for the hosts that have begun it.
fn plan_undo(plan: &ClusterPlan, stage: &PlaybookStage, results: &HostResults) -> ClusterPlan {
    let id = format!("undo {}", stage.id);
    let plan_host = |host: &HostPlan| {
        let steps = host.stages.iter().find(|s| s.id == stage.id)?.undo.clone();
        let has_begun = results.get(&host.node)?.has_begun(&stage.id);
        has_begun.then(|| HostPlan {
            node: host.node.clone(),
            unknown: None,
            stages: vec![HostStage { id: id.clone(), steps, undo: Vec::new() }],
        })
    };
    let hosts = plan.hosts.iter().filter_map(plan_host).collect();

    let undo_stage =
        PlaybookStage { id, title: stage.title.clone(), on: stage.on, ..PlaybookStage::default() };
    ClusterPlan {
        playbook: plan.playbook.clone(),
        stages: vec![undo_stage],
        hosts,
        ..ClusterPlan::default()
    }
}
