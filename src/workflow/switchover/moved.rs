//! One move of the service: the plan carried out while the gap is measured, and how it ended.

use std::sync::atomic::{AtomicBool, Ordering};
use std::sync::{Mutex, PoisonError};
use std::thread;
use std::time::{Duration, Instant};

use super::verdict::{End, await_switchover_result};
use super::{Direction, plan, probe, receipt};
use crate::engine::event::{Event, EventKind};
use crate::engine::run::{self, Results, well};
use crate::error::{Error, Kind, Result};
use crate::fact::drbd_status::DrbdRole;
use crate::fact::journal::Receipt;
use crate::fact::takeover::master_port;
use crate::health::gate::Answer;
use crate::inventory::layout::takeover::HA_SCRIPT;
use crate::inventory::model::{Cluster, Node, Role};
use crate::playbook::Playbook;
use crate::playbook::plan::Plan;
use crate::remote::Request;
use crate::step::{self, ClusterState};
use crate::workflow::observe::{ClusterSnapshot, look};
use crate::workflow::operation::Operation;

/// What a move came to.
pub struct Moved {
    pub end: End,
    /// Why it is not as wanted.
    pub why: String,
    pub checks: Vec<Answer>,
    /// What it took, where the service moved.
    pub receipt: Option<Receipt>,
    pub results: Results,
}

impl Moved {
    /// Nothing, where it is as wanted.
    pub fn judged(&self, way: Direction) -> Result<()> {
        let why = &self.why;
        match self.end {
            End::Done => Ok(()),
            End::RolledBack => Err(Error::new(Kind::RolledBack, format!("{why}\n{} serves as before", way.from.name))
                .hint("fix what is shown above, then run the same command again")),
            End::Incomplete => Err(Error::new(Kind::Incomplete, format!("{} has taken over, but there are problems{why}", way.to.name))
                .hint("this is not undone automatically: fix what is shown above; `mfsctl status` shows the current state")),
            End::Unknown => Err(Error::new(Kind::Unknown, format!("the result is not known: {why}")).hint(
                "the nodes continue by themselves; check with `mfsctl status`, or run the same command again: it continues from there",
            )),
        }
    }
}

/// Runs the switchover playbook while it measures the downtime, undoes a failed attempt, and waits until the result is clear.
pub fn perform_switchover(operation: &mut Operation, playbook: &Playbook, way: Direction, before: &ClusterSnapshot) -> Result<Moved> {
    let plan = plan(playbook, way, before)?;
    let began = Instant::now();
    let ((mut results, undo, (end, why, checks)), gap) = measured(operation, before, |operation| {
        let results = operation.run(&plan);
        let undo = UndoAttempt::run_if_needed(operation, way, &plan, &results);
        let outcome = await_switchover_result(operation, playbook, way, before, &results);
        (results, undo, outcome)
    });
    let moved = matches!(end, End::Done | End::Incomplete);
    // The nodes have completed the move by themselves, so the plan's last stage did not run.
    if moved && !well(&results) {
        mark_finished(operation, way.from);
    }
    if let Some(undo) = undo {
        undo.report(operation, way, moved, &mut results);
    }
    let receipt = moved.then(|| receipt::receipt(&mut operation.fleet, way, began, gap, &before.report));
    Ok(Moved { end, why, checks, receipt, results })
}

/// Tells threads to end, also when what they accompany panics: their scope waits for them.
pub struct StopOnDrop<'a>(pub &'a AtomicBool);

impl Drop for StopOnDrop<'_> {
    fn drop(&mut self) {
        self.0.store(true, Ordering::Relaxed);
    }
}

/// Does something while another node asks the master again and again; gives the longest time without an answer, too, in milliseconds.
pub fn measured<T>(operation: &mut Operation, before: &ClusterSnapshot, work: impl FnOnce(&mut Operation) -> T) -> (T, Option<u64>) {
    let stop = AtomicBool::new(false);
    let (cluster, connector) = (operation.cluster, operation.fleet.connector());
    let observer = observer(cluster, before);
    let (vip, port) = (cluster.vip.address.to_string(), master_port(cluster));
    thread::scope(|scope| {
        let probe = observer.map(|node| scope.spawn(|| probe::gap(connector, node, &vip, port, &stop)));
        let until_done = StopOnDrop(&stop);
        let done = work(operation);
        drop(until_done);
        (done, probe.and_then(|p| p.join().ok()).flatten())
    })
}

/// A node that is no master and could be asked: it sees the gap as clients do.
fn observer<'a>(cluster: &'a Cluster, seen: &ClusterSnapshot) -> Option<&'a Node> {
    let reachable = |node: &&Node| !node.is(Role::Master) && step::facts_of(&seen.state, &node.name).is_some();
    cluster.nodes.iter().filter(reachable).max_by_key(|n| n.is(Role::Client))
}

/// Removes a master's record of the switchover. As long as it has one, the next run completes this move instead of starting another, so an
/// interrupted run leaves it.
pub(super) fn mark_finished(operation: &mut Operation, master: &Node) {
    let forget = Request::new([HA_SCRIPT, "unyield"]).within(Duration::from_secs(30));
    if !operation.interrupt.requested()
        && let Some(Err(error)) = operation.fleet.run(&master.name, &forget)
    {
        operation.monitor.note(&format!("warning: {error}"));
    }
}

/// An attempt to undo a switchover. The nodes may still complete the move meanwhile, so its failures count only if the target does not take over.
struct UndoAttempt {
    results: Results,
    /// Failures that have not been shown yet.
    failures: Vec<Event>,
}

impl UndoAttempt {
    /// Undoes a plan that failed before the point of no return. Returns `None` if there is nothing to undo.
    fn run_if_needed(operation: &mut Operation, way: Direction, plan: &Plan, results: &Results) -> Option<Self> {
        let committed = results.values().any(|r| r.committed);
        if committed || well(results) || taken(way, &look(operation).state) {
            return None;
        }
        operation.monitor.note("not finished; undoing it");
        let (monitor, failures) = (&operation.monitor, Mutex::new(Vec::new()));
        let results = run::undo(plan, results, &mut operation.fleet, &|event| match event.what {
            EventKind::Failed { .. } => failures.lock().unwrap_or_else(PoisonError::into_inner).push(event),
            _ => monitor.show(&event),
        });
        Some(Self { results, failures: failures.into_inner().unwrap_or_else(PoisonError::into_inner) })
    }

    /// Adds its actions to `results`, and reports either its failures or that the target took over.
    fn report(self, operation: &Operation, way: Direction, target_took_over: bool, results: &mut Results) {
        if target_took_over {
            operation.monitor.note(&format!("{} took over after all: the switchover was not undone", way.to.name));
        } else {
            self.failures.iter().for_each(|event| operation.monitor.show(event));
        }
        for (node, back) in self.results {
            let result = results.entry(node).or_default();
            result.done.extend(back.done);
            result.stopped = result.stopped.take().or(back.stopped.filter(|_| !target_took_over));
        }
    }
}

/// Whether the target is Primary, by what either node sees: whoever lost sight of it at that moment must not go back.
fn taken(way: Direction, state: &ClusterState) -> bool {
    let told = step::facts_of(state, &way.from.name).and_then(|f| f.drbd.resource(way.cluster));
    step::is_primary(way.cluster, state, &way.to.name) || told.is_some_and(|r| r.peer_role == DrbdRole::Primary)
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
