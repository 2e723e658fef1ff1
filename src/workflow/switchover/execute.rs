//! Executes one move of the service: runs the plan, measures the service gap, and determines the
//! outcome. The entry point is [`execute_switchover`].

use std::sync::atomic::{AtomicBool, Ordering};
use std::sync::{Mutex, PoisonError};
use std::thread;
use std::time::{Duration, Instant};

use remote::CommandRequest;
use remote::threads;

use super::verify::{SwitchoverStatus, await_switchover_result};
use super::{SwitchoverDirection, gap_probe, plan_switchover, timings};
use crate::engine::event::{EngineEvent, EngineEventKind};
use crate::engine::run::{self, HostResults, all_succeeded};
use crate::error::{Error, ErrorKind, Result};
use crate::fact::drbd_status::DrbdResourceRole;
use crate::fact::ha_agent::master_client_port;
use crate::fact::journal::SwitchoverTimings;
use crate::health::preflight::CheckResult;
use crate::inventory::layout::high_availability::HA_SCRIPT;
use crate::inventory::model::{Cluster, Node, NodeRole};
use crate::playbook::Playbook;
use crate::playbook::plan::ClusterPlan;
use crate::step::{self, ClusterState};
use crate::workflow::observe::{ClusterSnapshot, take_snapshot};
use crate::workflow::operation::Operation;

/// Maximum time to remove a master's record of the switchover.
const UNYIELD_TIMEOUT: Duration = Duration::from_secs(30);

/// The outcome of one move of the service.
pub struct SwitchoverOutcome {
    pub status: SwitchoverStatus,
    /// Why the move did not succeed; empty if it did.
    pub reason: String,
    pub checks: Vec<CheckResult>,
    /// The timings, if the service moved.
    pub timings: Option<SwitchoverTimings>,
    pub results: HostResults,
}

impl SwitchoverOutcome {
    /// Returns `Ok` if the move succeeded, and otherwise the error for a move that was rolled back,
    /// is incomplete, or has an unknown outcome.
    pub fn to_result(&self, direction: SwitchoverDirection) -> Result<()> {
        let reason = &self.reason;
        match self.status {
            SwitchoverStatus::Done => Ok(()),
            SwitchoverStatus::RolledBack => {
                let message = format!("{reason}\n{} serves as before", direction.from.name);
                Err(Error::new(ErrorKind::RolledBack, message)
                    .hint("fix what is shown above, then run the same command again"))
            }
            SwitchoverStatus::Incomplete => {
                let message =
                    format!("{} has taken over, but there are problems{reason}", direction.to.name);
                Err(Error::new(ErrorKind::Incomplete, message).hint(
                    "this is not undone automatically: fix what is shown above; `mfsctl status` \
                     shows the current state",
                ))
            }
            SwitchoverStatus::Unknown => {
                let message = format!("the result is not known: {reason}");
                Err(Error::new(ErrorKind::Unknown, message).hint(
                    "the nodes continue by themselves; check with `mfsctl status`, or run the same \
                     command again: it resumes the switchover",
                ))
            }
        }
    }
}

/// Runs the switchover playbook while measuring the service gap, undoes it if it fails before the
/// point of no return, and observes the cluster until the outcome is clear.
pub fn execute_switchover(
    operation: &mut Operation,
    playbook: &Playbook,
    direction: SwitchoverDirection,
    before: &ClusterSnapshot,
) -> Result<SwitchoverOutcome> {
    let plan = plan_switchover(playbook, direction, before)?;
    let began = Instant::now();

    let ((mut results, undo, outcome), gap) =
        with_gap_measurement(operation, before, |operation| {
            let results = operation.run_plan(&plan);
            let undo = UndoAttempt::run_if_needed(operation, direction, &plan, &results);
            let outcome = await_switchover_result(operation, playbook, direction, before, &results);
            (results, undo, outcome)
        });
    let (status, reason, checks) = outcome;

    let moved = matches!(status, SwitchoverStatus::Done | SwitchoverStatus::Incomplete);
    // The nodes have completed the move by themselves, so the plan's last stage did not run.
    if moved && !all_succeeded(&results) {
        mark_switchover_finished(operation, direction.from);
    }
    if let Some(undo) = undo {
        undo.merge_and_report(operation, direction, moved, &mut results);
    }

    let receipt = moved.then(|| {
        timings::collect_switchover_timings(
            &mut operation.fleet,
            direction,
            began,
            gap,
            &before.report,
        )
    });
    Ok(SwitchoverOutcome { status, reason, checks, timings: receipt, results })
}

/// Sets a stop flag on drop. Helper threads thus also end if the work that they accompany panics,
/// which matters because their scope waits for them.
pub struct StopOnDrop<'a>(pub &'a AtomicBool);

impl Drop for StopOnDrop<'_> {
    fn drop(&mut self) {
        self.0.store(true, Ordering::Relaxed);
    }
}

/// Runs `work` while another node polls the master at the virtual IP. Returns its result and the
/// longest gap in the master's responses, in milliseconds, if one was measured.
pub fn with_gap_measurement<T>(
    operation: &mut Operation,
    before: &ClusterSnapshot,
    work: impl FnOnce(&mut Operation) -> T,
) -> (T, Option<u64>) {
    let stop = AtomicBool::new(false);
    let cluster = operation.cluster;
    let connector = operation.fleet.connector();
    let observer = choose_gap_observer(cluster, before);
    let vip = cluster.vip.address.to_string();
    let port = master_client_port(cluster);

    thread::scope(|scope| {
        let probe = observer.map(|node| {
            threads::spawn_scoped(scope, || {
                gap_probe::measure_gap(connector, node, &vip, port, &stop)
            })
        });
        let stop_guard = StopOnDrop(&stop);
        let result = work(operation);
        drop(stop_guard);

        let gap = probe.and_then(|probe| probe.join().ok()).flatten();
        (result, gap)
    })
}

/// Returns a reachable node that is not a master, preferably a client, so that it sees the gap as
/// clients do.
fn choose_gap_observer<'a>(cluster: &'a Cluster, snapshot: &ClusterSnapshot) -> Option<&'a Node> {
    let reachable = |node: &&Node| {
        !node.has_role(NodeRole::Master) && step::facts_of(&snapshot.state, &node.name).is_some()
    };
    cluster.nodes.iter().filter(reachable).max_by_key(|n| n.has_role(NodeRole::Client))
}

/// Removes a master's record of the switchover. As long as it has one, the next run completes this
/// move instead of starting another, so an interrupted run leaves it.
pub(super) fn mark_switchover_finished(operation: &mut Operation, master: &Node) {
    if operation.interrupt.is_requested() {
        return;
    }

    let request = CommandRequest::new([HA_SCRIPT, "unyield"]).with_timeout(UNYIELD_TIMEOUT);
    if let Some(Err(error)) = operation.fleet.run_if_connected(&master.name, &request) {
        operation.monitor.print_note(&format!("warning: {error}"));
    }
}

/// An attempt to undo a switchover. The nodes may still complete the move meanwhile, so its
/// failures count only if the target does not take over.
struct UndoAttempt {
    results: HostResults,
    /// Failures that have not been shown yet.
    failures: Vec<EngineEvent>,
}

impl UndoAttempt {
    /// Undoes a plan that failed before the point of no return. Returns `None` if there is nothing
    /// to undo.
    fn run_if_needed(
        operation: &mut Operation,
        direction: SwitchoverDirection,
        plan: &ClusterPlan,
        results: &HostResults,
    ) -> Option<Self> {
        let committed = results.values().any(|r| r.committed);
        if committed || all_succeeded(results) {
            return None;
        }
        let snapshot = take_snapshot(operation);
        if target_is_primary(direction, &snapshot.state) {
            return None;
        }

        operation.monitor.print_note("not finished; rolling back");
        let monitor = &operation.monitor;
        let failures = Mutex::new(Vec::new());
        let results =
            run::roll_back_plan(plan, results, &mut operation.fleet, &|event| match event.kind {
                EngineEventKind::Failed { .. } => {
                    failures.lock().unwrap_or_else(PoisonError::into_inner).push(event)
                }
                _ => monitor.show_event(&event),
            });
        Some(Self {
            results,
            failures: failures.into_inner().unwrap_or_else(PoisonError::into_inner),
        })
    }

    /// Adds the actions of the undo to `results`, and shows either its failures or that the target
    /// took over after all.
    fn merge_and_report(
        self,
        operation: &Operation,
        direction: SwitchoverDirection,
        target_took_over: bool,
        results: &mut HostResults,
    ) {
        if target_took_over {
            operation.monitor.print_note(&format!(
                "{} took over after all: the switchover was not rolled back",
                direction.to.name
            ));
        } else {
            self.failures.iter().for_each(|event| operation.monitor.show_event(event));
        }

        for (node, undone) in self.results {
            let result = results.entry(node).or_default();
            result.done.extend(undone.done);
            if result.stopped.is_none() && !target_took_over {
                result.stopped = undone.stopped;
            }
        }
    }
}

/// Returns whether either master sees the target as Primary. The switchover must not be undone
/// merely because the target is unreachable at that moment.
fn target_is_primary(direction: SwitchoverDirection, state: &ClusterState) -> bool {
    let source_resource = step::facts_of(state, &direction.from.name)
        .and_then(|f| f.drbd.resource(direction.cluster));
    step::is_primary(direction.cluster, state, &direction.to.name)
        || source_resource.is_some_and(|r| r.peer_role == DrbdResourceRole::Primary)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_probe_ends_when_the_work_panics() {
        let stop = AtomicBool::new(false);
        let worked = std::panic::catch_unwind::<_, ()>(|| {
            let _until_done = StopOnDrop(&stop);
            std::panic::resume_unwind(Box::new("no more threads"))
        });
        assert!(worked.is_err() && stop.into_inner());
    }
}
