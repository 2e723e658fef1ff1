//! Executes a plan once. Each host runs its stages in order and waits only for the stages that they
//! depend on. The entry point is [`execute_plan`].

use std::collections::{BTreeMap, BTreeSet};
use std::sync::{Condvar, Mutex, PoisonError};
use std::time::{Duration, Instant};

use remote::semaphore::Semaphore;
use remote::{Connector, RemoteError};
use tracing::debug;

use super::act::{self, ActionOutcome};
use super::error::ActionError;
use super::event::{EngineEvent, EngineEventKind, EventSink};
use super::fleet::{ConnectionSlot, Fleet};
use super::interrupt::InterruptFlag;
use crate::inventory::model::Node;
use crate::playbook::PlaybookStage;
use crate::playbook::plan::{ClusterPlan, HostPlan, HostStage, PlannedStep};
use crate::step::{HostAction, StepOutcome};

/// The result of a run for each host, by host name.
pub type HostResults = BTreeMap<String, HostResult>;

/// What a run did on one host, and why it stopped if it did not finish.
#[derive(Debug, Clone, Default, PartialEq, Eq)]
pub struct HostResult {
    /// The stage and title of each executed action.
    pub done: Vec<(String, String)>,
    /// The stage and title of each action that its guard skipped.
    pub skipped: Vec<(String, String)>,
    /// Why the host stopped early, or `None` if it finished.
    pub stopped: Option<HostStop>,
    /// Whether the host has passed the point of no return.
    pub committed: bool,
}

impl HostResult {
    /// Returns a successful result with the given executed actions, each as stage and title.
    pub fn done(done: Vec<(String, String)>) -> Self {
        Self { done, ..Self::default() }
    }

    /// Returns a result that failed in `stage` without any executed action.
    pub fn failed(stage: &str, reason: String) -> Self {
        Self {
            stopped: Some(HostStop::in_stage(stage, StopKind::Failed, reason)),
            ..Self::default()
        }
    }
}

/// Where and why a host stopped before the end of its plan.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct HostStop {
    pub stage: String,
    /// The title of the action that was running, if any.
    pub action: Option<String>,
    pub reason: String,
    pub kind: StopKind,
}

impl HostStop {
    /// Creates a stop in `stage` that occurred while no action was running.
    pub fn in_stage(stage: &str, kind: StopKind, reason: impl Into<String>) -> Self {
        Self { stage: stage.to_owned(), action: None, reason: reason.into(), kind }
    }
}

/// Returns whether every host finished its plan.
pub fn all_succeeded(results: &HostResults) -> bool {
    results.values().all(|r| r.stopped.is_none())
}

/// Returns one line for each host that stopped, with the stage, action and reason. Hosts that were
/// merely blocked by another host are omitted.
pub fn format_stop_reasons<'a>(
    results: impl IntoIterator<Item = (&'a String, &'a HostResult)>,
) -> Vec<String> {
    let line = |(node, r): (&String, &HostResult)| {
        let s = r.stopped.as_ref().filter(|s| s.kind != StopKind::Blocked)?;
        let action = s.action.as_deref().map(|a| format!(" ({a})")).unwrap_or_default();
        Some(format!("{node}: {}{action}: {}", s.stage, s.reason))
    };
    results.into_iter().filter_map(line).collect()
}

/// Merges the results of one run into `total`. Actions accumulate, whereas a host's stop is
/// replaced by that of the latest run.
pub fn merge_results(total: &mut HostResults, results: HostResults) {
    for (node, result) in results {
        let sum = total.entry(node).or_default();
        sum.done.extend(result.done);
        sum.skipped.extend(result.skipped);
        sum.stopped = result.stopped;
        sum.committed |= result.committed;
    }
}

/// The category of reason for which a host stopped.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum StopKind {
    /// An action failed.
    Failed,
    /// A step refused to plan its change.
    Refused,
    /// The host's facts are not known, so nothing was planned for it.
    Unknown,
    /// The connection was lost or timed out, so it is unknown whether the action took effect.
    Unclear,
    /// A stage that this host depends on failed.
    Blocked,
    /// The operator interrupted the run.
    Interrupted,
}

/// The result of each finished stage, by node and stage id. An error holds the reason.
type StageResults = BTreeMap<(String, String), Result<(), String>>;

/// A wait up to this length is not worth filling with other work.
const SHORT_WAIT: Duration = Duration::from_millis(500);

/// The record of finished stages that all host workers share and wait on.
struct StageBoard<'a> {
    plan: &'a ClusterPlan,
    ended: Mutex<StageResults>,
    changed: Condvar,
}

/// Whether a host may begin a stage.
enum StageReadiness {
    /// The stage may begin. Holds an earlier host's failure in this stage, if the host may continue
    /// despite it.
    Ready(Option<String>),
    /// The described dependency has not finished yet.
    Waiting(String),
    /// The described dependency has failed.
    Blocked(String),
}

impl<'a> StageBoard<'a> {
    /// Returns the hosts that take part in a stage.
    fn hosts_of(&self, stage: &'a str) -> impl Iterator<Item = &'a HostPlan> {
        self.plan.hosts.iter().filter(move |h| h.stages.iter().any(|s| s.id == stage))
    }

    /// Records the result of a stage on a node and wakes the waiting workers.
    fn finish_stage(&self, node: &str, stage: &str, result: Result<(), String>) {
        self.ended
            .lock()
            .unwrap_or_else(PoisonError::into_inner)
            .insert((node.to_owned(), stage.to_owned()), result);
        self.changed.notify_all();
    }

    /// Decides whether `host` may begin `stage`, given the stages that have ended. It considers
    /// `after`, `after_any` and the order of hosts that take turns.
    fn readiness(
        &self,
        ended: &StageResults,
        stage: &'a PlaybookStage,
        host: &HostPlan,
    ) -> StageReadiness {
        // An action on something that clients use waits for all other hosts in its stage, because
        // the only other copy of a chunk may be on a host that is being restarted.
        let in_turn = !stage.one_by_one && host.has_exclusive_commands_in(&stage.id);
        let tolerates_failures = in_turn
            && host.exclusive_commands_in(&stage.id).all(|run| !run.continue_condition.is_empty());
        let mut failed = None;
        let mut earlier = true;
        let before =
            self.hosts_of(&stage.id).take_while(|_| stage.one_by_one || in_turn).filter(|other| {
                earlier &= other.node != host.node;
                (earlier || (in_turn && !other.has_exclusive_commands_in(&stage.id)))
                    && other.has_work_in_stage(&stage.id)
            });

        let before = before.map(|host| (&stage.id, host));
        let after = stage.after.iter().flat_map(|id| self.hosts_of(id).map(move |host| (id, host)));
        for (id, host) in before.chain(after) {
            match ended.get(&(host.node.clone(), id.clone())) {
                Some(Ok(())) => {}
                Some(Err(reason)) => {
                    let by = format!("{id} on {}: {reason}", host.node);
                    if !tolerates_failures || *id != stage.id {
                        return StageReadiness::Blocked(by);
                    }
                    failed.get_or_insert(by);
                }
                None => return StageReadiness::Waiting(format!("{id} on {}", host.node)),
            }
        }

        for id in &stage.after_any {
            let mut reasons = Vec::new();
            let mut succeeded = 0;
            for host in self.hosts_of(id) {
                match ended.get(&(host.node.clone(), id.clone())) {
                    Some(Ok(())) => succeeded += 1,
                    Some(Err(reason)) => reasons.push(format!("{id} on {}: {reason}", host.node)),
                    None => return StageReadiness::Waiting(format!("{id} on {}", host.node)),
                }
            }
            if succeeded == 0 && !reasons.is_empty() {
                return StageReadiness::Blocked(reasons.join("; "));
            }
        }
        StageReadiness::Ready(failed)
    }

    /// Waits up to [`SHORT_WAIT`] and returns whether the stage is still waiting. Filling a shorter
    /// wait is not worthwhile: other work takes seconds, and other hosts may wait for this one.
    fn is_long_wait(&self, stage: &'a PlaybookStage, host: &HostPlan) -> bool {
        let waits = |ended: &mut StageResults| {
            matches!(self.readiness(ended, stage, host), StageReadiness::Waiting(_))
        };
        let ended = self.ended.lock().unwrap_or_else(PoisonError::into_inner);
        let ended = self
            .changed
            .wait_timeout_while(ended, SHORT_WAIT, waits)
            .unwrap_or_else(PoisonError::into_inner);
        ended.1.timed_out()
    }

    /// Blocks until a stage may begin, keeping the connection alive and calling `on_waiting` for
    /// each new dependency. Returns a tolerated failure of another host, if any. An error means
    /// that the stage is blocked, the operator interrupted, or the connection was lost.
    fn wait_until_ready(
        &self,
        stage: &'a PlaybookStage,
        host: &HostPlan,
        slot: &mut ConnectionSlot,
        interrupt: &InterruptFlag,
        on_waiting: impl Fn(String),
    ) -> Result<Option<String>, (StopKind, String)> {
        let mut reported = String::new();
        loop {
            let ended = self.ended.lock().unwrap_or_else(PoisonError::into_inner);
            match self.readiness(&ended, stage, host) {
                StageReadiness::Ready(failed) => return Ok(failed),
                StageReadiness::Blocked(by) => return Err((StopKind::Blocked, by)),
                StageReadiness::Waiting(dependency) if dependency != reported => {
                    on_waiting(dependency.clone());
                    reported = dependency;
                }
                StageReadiness::Waiting(_) => {}
            }

            if interrupt.is_requested() {
                return Err((StopKind::Interrupted, "stopped by the operator".to_owned()));
            }
            let waited = self
                .changed
                .wait_timeout(ended, Duration::from_secs(1))
                .unwrap_or_else(PoisonError::into_inner);
            drop(waited);
            slot.keep_alive().map_err(|error| (StopKind::Unclear, error.to_string()))?;
        }
    }
}

/// Executes a plan once on all its hosts in parallel and returns the result of each host.
pub fn execute_plan(
    plan: &ClusterPlan,
    fleet: &mut Fleet,
    interrupt: &InterruptFlag,
    sink: EventSink,
) -> HostResults {
    let hosts: BTreeSet<String> = plan.hosts.iter().map(|h| h.node.clone()).collect();
    let board = StageBoard { plan, ended: Mutex::default(), changed: Condvar::new() };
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
    let begun = |node: &str, stage: &str| {
        results.get(node).is_some_and(|r| {
            r.done.iter().any(|(s, _)| s == stage)
                || r.stopped.as_ref().is_some_and(|s| {
                    s.stage == stage && s.action.is_some() && s.kind != StopKind::Refused
                })
        })
    };

    // A lost connection or an expired lock must not prevent the rollback. Dead connections are
    // dropped here, and a new one takes the lock again.
    for host in &plan.hosts {
        let _ = fleet.slot(&host.node).keep_alive();
    }

    let mut total = HostResults::new();
    for stage in plan.stages.iter().rev().filter(|s| !s.undo.is_empty()) {
        let id = format!("undo {}", stage.id);
        let back = |host: &HostPlan| {
            let steps = host.stages.iter().find(|s| s.id == stage.id)?.undo.clone();
            begun(&host.node, &stage.id).then(|| HostPlan {
                node: host.node.clone(),
                unknown: None,
                stages: vec![HostStage { id: id.clone(), steps, undo: Vec::new() }],
            })
        };

        let hosts = plan.hosts.iter().filter_map(back).collect();
        debug!(target: "stage", stage = stage.id, "rolling back on the hosts that began it");
        let alone = PlaybookStage {
            id: id.clone(),
            title: stage.title.clone(),
            on: stage.on,
            ..PlaybookStage::default()
        };
        let back = ClusterPlan {
            playbook: plan.playbook.clone(),
            stages: vec![alone],
            hosts,
            notes: Vec::new(),
        };

        // An interrupt that stopped the run must not stop the rollback halfway.
        for (node, result) in execute_plan(&back, fleet, &InterruptFlag::default(), sink) {
            let sum = total.entry(node).or_default();
            sum.done.extend(result.done);
            sum.stopped = result.stopped.or(sum.stopped.take());
        }
    }
    total
}

/// The results of stages that ran early, by stage id. A result only counts when the stage's turn
/// comes, so that its failure does not stop the stages before it.
type EarlyStageResults = BTreeMap<String, Result<(), HostStop>>;

/// Writes the progress of a host's stages to the debug log.
fn log_event(node: &str, event: &EngineEventKind) {
    match event {
        EngineEventKind::Waiting { stage, dependency: for_ } => {
            debug!(target: "stage", node, stage, waits_for = for_, "waiting")
        }
        EngineEventKind::Started { stage, title } => {
            debug!(target: "stage", node, stage, action = title, "action started")
        }
        EngineEventKind::Done { stage, title, skipped: None, elapsed } => {
            debug!(
                target: "stage",
                node,
                stage,
                action = title,
                elapsed_ms = elapsed.as_millis(),
                "action done"
            );
        }
        EngineEventKind::Done { stage, title, skipped: Some(guard), .. } => {
            debug!(target: "stage", node, stage, action = title, guard, "action skipped")
        }
        EngineEventKind::Failed { stage, title, reason } => {
            debug!(target: "stage", node, stage, action = title, failure = reason, "failed")
        }
        EngineEventKind::Blocked { stage, by } => {
            debug!(target: "stage", node, stage, by, "blocked")
        }
        EngineEventKind::Unknown(reason) => {
            debug!(target: "stage", node, reason, "not started: the host's state is not known")
        }
        _ => {}
    }
}

/// Executes the plan of one host on its own thread.
struct HostWorker<'a> {
    board: &'a StageBoard<'a>,
    node: &'a Node,
    host: &'a HostPlan,
    connector: &'a dyn Connector,
    semaphore: &'a Semaphore,
    interrupt: &'a InterruptFlag,
    sink: EventSink<'a>,
}

impl HostWorker<'_> {
    /// Emits an event for this host.
    fn emit(&self, kind: EngineEventKind) {
        log_event(&self.node.name, &kind);
        (self.sink)(EngineEvent { node: self.node.name.clone(), kind });
    }

    /// Runs the host's stages in order until one fails, and records each result on the board.
    fn run_stages(&self, slot: &mut ConnectionSlot) -> HostResult {
        let mut result = HostResult::default();
        let mut ahead = EarlyStageResults::new();
        for (index, planned) in self.host.stages.iter().enumerate() {
            let ended = ahead
                .remove(&planned.id)
                .unwrap_or_else(|| self.run_stage(index, &mut ahead, slot, &mut result));
            if let Err(stopped) = ended {
                self.report_stop(&stopped);
                // Fail this stage and all later ones on the board, so that other hosts do not wait
                // for them forever.
                for stage in self.host.stages.iter().skip(index) {
                    self.board.finish_stage(
                        &self.node.name,
                        &stage.id,
                        Err(stopped.reason.lines().next().unwrap_or_default().to_owned()),
                    );
                }
                result.stopped = Some(stopped);
                break;
            }

            debug!(target: "stage", node = self.node.name, stage = planned.id, "finished");
            self.board.finish_stage(&self.node.name, &planned.id, Ok(()));
        }
        result
    }

    /// Emits the event that corresponds to a stop.
    fn report_stop(&self, stopped: &HostStop) {
        let stage = stopped.stage.clone();
        self.emit(match stopped.kind {
            StopKind::Blocked => EngineEventKind::Blocked { stage, by: stopped.reason.clone() },
            StopKind::Unknown => EngineEventKind::Unknown(stopped.reason.clone()),
            _ => EngineEventKind::Failed {
                stage,
                title: stopped.action.clone().unwrap_or_default(),
                reason: stopped.reason.clone(),
            },
        });
    }

    /// Returns the playbook's definition of the stage with this id.
    fn stage_definition(&self, stage: &str) -> Option<&PlaybookStage> {
        self.board.plan.stages.iter().find(|s| s.id == stage)
    }

    /// Runs the host's stage at `index`: first the steps before `wait_before`, then the wait for
    /// its dependencies, then the remaining steps.
    fn run_stage(
        &self,
        index: usize,
        ahead: &mut EarlyStageResults,
        slot: &mut ConnectionSlot,
        result: &mut HostResult,
    ) -> Result<(), HostStop> {
        let Some(planned) = self.host.stages.get(index) else { return Ok(()) };
        if let Some(reason) = &self.host.unknown {
            return Err(HostStop::in_stage(&planned.id, StopKind::Unknown, reason));
        }
        debug!(target: "stage", node = self.node.name, stage = planned.id, "started");
        let waits_at =
            self.stage_definition(&planned.id).and_then(|stage| stage.wait_before.as_deref());
        let waits_at =
            planned.steps.iter().position(|step| waits_at == Some(step.name)).unwrap_or_default();
        let (before, after) = planned.steps.split_at(waits_at);
        self.run_steps(planned, before, slot, result)?;
        self.wait_for_dependencies(index, ahead, slot, result)?;
        self.run_steps(planned, after, slot, result)
    }

    /// Waits for the dependencies of the stage at `index`, and meanwhile runs later stages that are
    /// marked `aside`. If another host's failure is tolerated, it checks the conditions for
    /// continuing.
    fn wait_for_dependencies(
        &self,
        index: usize,
        ahead: &mut EarlyStageResults,
        slot: &mut ConnectionSlot,
        result: &mut HostResult,
    ) -> Result<(), HostStop> {
        let Some((planned, later)) =
            self.host.stages.get(index..).and_then(<[HostStage]>::split_first)
        else {
            return Ok(());
        };

        let Some(stage) = self.stage_definition(&planned.id) else { return Ok(()) };
        for other in later
            .iter()
            .filter(|other| self.stage_definition(&other.id).is_some_and(|stage| stage.aside))
        {
            if ahead.contains_key(&other.id) {
                continue;
            }
            if !self.board.is_long_wait(stage, self.host) {
                break;
            }

            debug!(
                target: "stage",
                node = self.node.name,
                stage = other.id,
                waiting = planned.id,
                "started ahead of its turn"
            );

            let ended = self.run_steps(other, &other.steps, slot, result);
            // On a new connection, a master would continue without the operator lock.
            if ended.is_err() && (slot.transport().is_none() || self.interrupt.is_requested()) {
                return ended;
            }
            ahead.insert(other.id.clone(), ended);
        }

        let waiting = |dependency: String| {
            self.emit(EngineEventKind::Waiting { stage: planned.id.clone(), dependency })
        };
        let stop =
            |(kind, reason): (StopKind, String)| HostStop::in_stage(&planned.id, kind, reason);
        let Some(by) = self
            .board
            .wait_until_ready(stage, self.host, slot, self.interrupt, waiting)
            .map_err(stop)?
        else {
            return Ok(());
        };

        let conditions: BTreeSet<&[String]> = self
            .host
            .exclusive_commands_in(&planned.id)
            .map(|run| run.continue_condition.as_slice())
            .collect();
        for condition in conditions {
            let check = [HostAction::run(
                "check whether this stage can run although another host has failed",
                condition.iter().cloned(),
            )];
            self.run_batch(&planned.id, &check, slot, result).map_err(|stopped| {
                match stopped.kind {
                    StopKind::Failed => {
                        stop((StopKind::Blocked, format!("{by}; {}", stopped.reason)))
                    }
                    _ => stopped,
                }
            })?;
        }
        Ok(())
    }

    /// Executes the actions of the given steps in batches, and records when the point of no return
    /// is passed. Stops at the first refusal or failure.
    fn run_steps(
        &self,
        planned: &HostStage,
        steps: &[PlannedStep],
        slot: &mut ConnectionSlot,
        result: &mut HostResult,
    ) -> Result<(), HostStop> {
        let commit = self.stage_definition(&planned.id).and_then(|stage| stage.commit.as_deref());
        for step in steps {
            match &step.outcome {
                StepOutcome::Unchanged(_) => {}
                StepOutcome::Refused(refusal) => {
                    let reason =
                        format!("{}: {}\n    fix: {}", step.name, refusal.found, refusal.fix);
                    return Err(HostStop::in_stage(&planned.id, StopKind::Refused, reason));
                }
                StepOutcome::Actions(actions) => {
                    let mut left = actions.as_slice();
                    while !left.is_empty() {
                        let (now, later) = left.split_at(act::batch_len(left));
                        self.run_batch(&planned.id, now, slot, result)?;
                        left = later;
                    }
                }
            }

            if commit == Some(step.name) {
                debug!(
                    target: "stage",
                    node = self.node.name,
                    stage = planned.id,
                    step = step.name,
                    "passed the point of no return"
                );
                result.committed = true;
            }
        }
        Ok(())
    }

    /// Executes one action, or several that share one remote command, and records and reports their
    /// outcomes.
    fn run_batch(
        &self,
        stage: &str,
        actions: &[HostAction],
        slot: &mut ConnectionSlot,
        result: &mut HostResult,
    ) -> Result<(), HostStop> {
        let title = |index: usize| {
            actions.get(index).map(|action| action.title.clone()).unwrap_or_default()
        };
        let stop = |index: usize, kind, reason: String| HostStop {
            stage: stage.to_owned(),
            action: Some(title(index)),
            reason,
            kind,
        };

        // The connection is checked even if there was no wait: while mfsctl is suspended (Ctrl-Z)
        // or its computer sleeps, the operator lock expires although the connection survives.
        let permit = self
            .semaphore
            .acquire(|| slot.keep_alive())
            .and_then(|permit| slot.keep_alive().map(|()| permit));
        let permit = permit.map_err(|error| stop(0, StopKind::Unclear, error.to_string()))?;
        if self.interrupt.is_requested() {
            return Err(stop(
                0,
                StopKind::Interrupted,
                "stopped by the operator before this action".to_owned(),
            ));
        }

        let begin = Instant::now();
        self.emit(EngineEventKind::Started { stage: stage.to_owned(), title: title(0) });
        let (done, error) = match slot.connect(self.connector, self.node) {
            Ok(transport) => {
                let progress =
                    |progress| self.emit(EngineEventKind::Progress { title: title(0), progress });
                act::execute_batch(actions, transport, self.interrupt, &progress)
            }
            Err(error) => (Vec::new(), Some(error.into())),
        };

        drop(permit);
        let time_per_action =
            begin.elapsed() / u32::try_from(done.len()).unwrap_or(u32::MAX).max(1);
        let count = done.len();
        for (index, done) in done.into_iter().enumerate() {
            let (list, skipped) = match done {
                ActionOutcome::Changed => (&mut result.done, None),
                ActionOutcome::Skipped(because) => (&mut result.skipped, Some(because)),
            };
            list.push((stage.to_owned(), title(index)));
            self.emit(EngineEventKind::Done {
                stage: stage.to_owned(),
                title: title(index),
                skipped,
                elapsed: time_per_action,
            });
        }

        let Some(error) = error else { return Ok(()) };
        let kind = match &error {
            ActionError::Interrupted => StopKind::Interrupted,
            ActionError::Remote(RemoteError::Timeout { .. } | RemoteError::Lost { .. }) => {
                StopKind::Unclear
            }
            _ => StopKind::Failed,
        };
        if matches!(error, ActionError::Remote(_)) {
            slot.close();
        }
        Err(stop(count, kind, error.to_string()))
    }
}
