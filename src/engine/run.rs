//! Runs a plan: each host goes through its stages in order and waits only for the stages its own depend on.

use std::collections::{BTreeMap, BTreeSet};
use std::sync::{Condvar, Mutex, PoisonError};
use std::time::{Duration, Instant};

use tracing::debug;

use super::act::{self, Done};
use super::error::ActError;
use super::event::{Event, EventKind, Sink};
use super::fleet::{Fleet, Slot};
use super::interrupt::Interrupt;
use crate::inventory::model::Node;
use crate::playbook::Stage;
use crate::playbook::plan::{HostPlan, HostStage, Plan, PlannedStep};
use crate::remote::semaphore::Semaphore;
use crate::remote::{Connect, RemoteError};
use crate::step::{Action, Outcome};

/// What was done on each host.
pub type Results = BTreeMap<String, HostResult>;

#[derive(Debug, Clone, Default, PartialEq, Eq)]
pub struct HostResult {
    /// Titles of the actions carried out, with their stages.
    pub done: Vec<(String, String)>,
    /// Titles of actions whose guards said that they are not needed.
    pub skipped: Vec<(String, String)>,
    pub stopped: Option<Stopped>,
    /// Whether the step was done after which there is no way back.
    pub committed: bool,
}

impl HostResult {
    pub fn done(done: Vec<(String, String)>) -> Self {
        Self { done, ..Self::default() }
    }

    pub fn failed(stage: &str, reason: String) -> Self {
        Self { stopped: Some(Stopped::at(stage, StopKind::Failed, reason)), ..Self::default() }
    }
}

#[derive(Debug, Clone, PartialEq, Eq)]
pub struct Stopped {
    pub stage: String,
    /// The action's title, when one was running.
    pub action: Option<String>,
    pub reason: String,
    pub kind: StopKind,
}

impl Stopped {
    /// While no action was running.
    pub fn at(stage: &str, kind: StopKind, reason: impl Into<String>) -> Self {
        Self { stage: stage.to_owned(), action: None, reason: reason.into(), kind }
    }
}

/// Whether every host came to its end.
pub fn well(results: &Results) -> bool {
    results.values().all(|r| r.stopped.is_none())
}

/// Why hosts stopped, a line each; not those that only waited for another one.
pub fn stopped<'a>(results: impl IntoIterator<Item = (&'a String, &'a HostResult)>) -> Vec<String> {
    let line = |(node, r): (&String, &HostResult)| {
        let s = r.stopped.as_ref().filter(|s| s.kind != StopKind::Blocked)?;
        let action = s.action.as_deref().map(|a| format!(" ({a})")).unwrap_or_default();
        Some(format!("{node}: {}{action}: {}", s.stage, s.reason))
    };
    results.into_iter().filter_map(line).collect()
}

/// Adds one run to the total: actions add up, how a host stopped is what its last run says.
pub fn add(total: &mut Results, results: Results) {
    for (node, result) in results {
        let sum = total.entry(node).or_default();
        sum.done.extend(result.done);
        sum.skipped.extend(result.skipped);
        sum.stopped = result.stopped;
        sum.committed |= result.committed;
    }
}

#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum StopKind {
    Failed,
    Refused,
    Unknown,
    /// The connection died or the deadline passed: whether the action took effect is unknown.
    Unclear,
    /// Another host's stage failed.
    Blocked,
    Interrupted,
}

/// How stages have ended, by node and stage; with the reason where not well.
type Ended = BTreeMap<(String, String), Result<(), String>>;

/// A wait that is not worth filling with other work.
const MOMENT: Duration = Duration::from_millis(500);

struct Board<'a> {
    plan: &'a Plan,
    ended: Mutex<Ended>,
    changed: Condvar,
}

enum Ready {
    /// With what has failed before, where the host may go on despite that.
    Go(Option<String>),
    Wait(String),
    Blocked(String),
}

impl<'a> Board<'a> {
    fn hosts_of(&self, stage: &'a str) -> impl Iterator<Item = &'a HostPlan> {
        self.plan.hosts.iter().filter(move |h| h.stages.iter().any(|s| s.id == stage))
    }

    fn end(&self, node: &str, stage: &str, how: Result<(), String>) {
        self.ended.lock().unwrap_or_else(PoisonError::into_inner).insert((node.to_owned(), stage.to_owned()), how);
        self.changed.notify_all();
    }

    fn ready(&self, ended: &Ended, stage: &'a Stage, host: &HostPlan) -> Ready {
        // What clients use waits for all else in its stage: of a chunk there, the only other copy may be on what is started again.
        let in_turn = !stage.one_by_one && host.takes_turns_in(&stage.id);
        let goes_on = in_turn && host.turns_in(&stage.id).all(|run| !run.despite.is_empty());
        let mut failed = None;
        let mut earlier = true;
        let before = self.hosts_of(&stage.id).take_while(|_| stage.one_by_one || in_turn).filter(|other| {
            earlier &= other.node != host.node;
            (earlier || (in_turn && !other.takes_turns_in(&stage.id))) && other.acts_in(&stage.id)
        });
        let before = before.map(|host| (&stage.id, host));
        let after = stage.after.iter().flat_map(|id| self.hosts_of(id).map(move |host| (id, host)));
        for (id, host) in before.chain(after) {
            match ended.get(&(host.node.clone(), id.clone())) {
                Some(Ok(())) => {}
                Some(Err(reason)) => {
                    let by = format!("{id} on {}: {reason}", host.node);
                    if !goes_on || *id != stage.id {
                        return Ready::Blocked(by);
                    }
                    failed.get_or_insert(by);
                }
                None => return Ready::Wait(format!("{id} on {}", host.node)),
            }
        }
        for id in &stage.after_any {
            let mut reasons = Vec::new();
            let mut well = 0;
            for host in self.hosts_of(id) {
                match ended.get(&(host.node.clone(), id.clone())) {
                    Some(Ok(())) => well += 1,
                    Some(Err(reason)) => reasons.push(format!("{id} on {}: {reason}", host.node)),
                    None => return Ready::Wait(format!("{id} on {}", host.node)),
                }
            }
            if well == 0 && !reasons.is_empty() {
                return Ready::Blocked(reasons.join("; "));
            }
        }
        Ready::Go(failed)
    }

    /// Whether a stage must wait for longer than a moment: what is begun meanwhile takes seconds, and others may wait for this host.
    fn must_wait(&self, stage: &'a Stage, host: &HostPlan) -> bool {
        let waits = |ended: &mut Ended| matches!(self.ready(ended, stage, host), Ready::Wait(_));
        let ended = self.ended.lock().unwrap_or_else(PoisonError::into_inner);
        let ended = self.changed.wait_timeout_while(ended, MOMENT, waits).unwrap_or_else(PoisonError::into_inner);
        ended.1.timed_out()
    }

    /// Waits until a stage may begin, and tells what has failed before; `Err` names what blocks it.
    fn wait(
        &self,
        stage: &'a Stage,
        host: &HostPlan,
        slot: &mut Slot,
        interrupt: &Interrupt,
        waiting: impl Fn(String),
    ) -> Result<Option<String>, (StopKind, String)> {
        let mut told = String::new();
        loop {
            let ended = self.ended.lock().unwrap_or_else(PoisonError::into_inner);
            match self.ready(&ended, stage, host) {
                Ready::Go(failed) => return Ok(failed),
                Ready::Blocked(by) => return Err((StopKind::Blocked, by)),
                Ready::Wait(what) if what != told => {
                    waiting(what.clone());
                    told = what;
                }
                Ready::Wait(_) => {}
            }
            if interrupt.requested() {
                return Err((StopKind::Interrupted, "stopped by the operator".to_owned()));
            }
            let waited = self.changed.wait_timeout(ended, Duration::from_secs(1)).unwrap_or_else(PoisonError::into_inner);
            drop(waited);
            slot.keep_alive().map_err(|error| (StopKind::Unclear, error.to_string()))?;
        }
    }
}

pub fn run(plan: &Plan, fleet: &mut Fleet, interrupt: &Interrupt, sink: Sink) -> Results {
    let hosts: BTreeSet<String> = plan.hosts.iter().map(|h| h.node.clone()).collect();
    let board = Board { plan, ended: Mutex::default(), changed: Condvar::new() };
    let connector = fleet.connector();
    fleet.each(&hosts, |node, slot, gate| {
        let Some(host) = plan.host(&node.name) else { return HostResult::default() };
        let worker = Worker { board: &board, node, host, connector, gate, interrupt, sink };
        let result = worker.run(slot);
        sink(Event { node: node.name.clone(), what: EventKind::Finished });
        result
    })
}

/// Undoes what the results of a run say was begun, last stage first, each ended before the one before it, well or not.
/// Not for a run that passed its point of no return.
pub fn undo(plan: &Plan, results: &Results, fleet: &mut Fleet, sink: Sink) -> Results {
    let begun = |node: &str, stage: &str| {
        results.get(node).is_some_and(|r| {
            r.done.iter().any(|(s, _)| s == stage)
                || r.stopped.as_ref().is_some_and(|s| s.stage == stage && s.action.is_some() && s.kind != StopKind::Refused)
        })
    };
    // A connection or a lock that has ended must not stop the way back: on a new connection the lock is taken again.
    for host in &plan.hosts {
        let _ = fleet.slot(&host.node).keep_alive();
    }
    let mut total = Results::new();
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
        let alone = Stage { id: id.clone(), title: stage.title.clone(), on: stage.on, ..Stage::default() };
        let back = Plan { playbook: plan.playbook.clone(), stages: vec![alone], hosts, notes: Vec::new() };
        // What was asked to stop must not stop halfway back.
        for (node, result) in run(&back, fleet, &Interrupt::default(), sink) {
            let sum = total.entry(node).or_default();
            sum.done.extend(result.done);
            sum.stopped = result.stopped.or(sum.stopped.take());
        }
    }
    total
}

/// How stages ended that were done before their turn. It counts when that comes: what failed stops nothing that comes before it.
type Ahead = BTreeMap<String, Result<(), Stopped>>;

/// Writes the progress of a host's stages to the debug log.
fn log_event(node: &str, event: &EventKind) {
    match event {
        EventKind::Waiting { stage, for_ } => debug!(target: "stage", node, stage, waits_for = for_, "waiting"),
        EventKind::Started { stage, title } => debug!(target: "stage", node, stage, action = title, "action started"),
        EventKind::Done { stage, title, skipped: None, elapsed } => {
            debug!(target: "stage", node, stage, action = title, elapsed_ms = elapsed.as_millis(), "action done");
        }
        EventKind::Done { stage, title, skipped: Some(guard), .. } => {
            debug!(target: "stage", node, stage, action = title, guard, "action skipped")
        }
        EventKind::Failed { stage, title, reason } => debug!(target: "stage", node, stage, action = title, failure = reason, "failed"),
        EventKind::Blocked { stage, by } => debug!(target: "stage", node, stage, by, "blocked"),
        EventKind::Unknown(reason) => debug!(target: "stage", node, reason, "not started: the host's state is not known"),
        _ => {}
    }
}

struct Worker<'a> {
    board: &'a Board<'a>,
    node: &'a Node,
    host: &'a HostPlan,
    connector: &'a dyn Connect,
    gate: &'a Semaphore,
    interrupt: &'a Interrupt,
    sink: Sink<'a>,
}

impl Worker<'_> {
    fn emit(&self, what: EventKind) {
        log_event(&self.node.name, &what);
        (self.sink)(Event { node: self.node.name.clone(), what });
    }

    fn run(&self, slot: &mut Slot) -> HostResult {
        let mut result = HostResult::default();
        let mut ahead = Ahead::new();
        for (at, planned) in self.host.stages.iter().enumerate() {
            let ended = ahead.remove(&planned.id).unwrap_or_else(|| self.stage(at, &mut ahead, slot, &mut result));
            if let Err(stopped) = ended {
                self.report_stop(&stopped);
                // Whoever waits for this stage, or a later one of this host, waits for nothing.
                for stage in self.host.stages.iter().skip(at) {
                    self.board.end(&self.node.name, &stage.id, Err(stopped.reason.lines().next().unwrap_or_default().to_owned()));
                }
                result.stopped = Some(stopped);
                break;
            }
            debug!(target: "stage", node = self.node.name, stage = planned.id, "finished");
            self.board.end(&self.node.name, &planned.id, Ok(()));
        }
        result
    }

    fn report_stop(&self, stopped: &Stopped) {
        let stage = stopped.stage.clone();
        self.emit(match stopped.kind {
            StopKind::Blocked => EventKind::Blocked { stage, by: stopped.reason.clone() },
            StopKind::Unknown => EventKind::Unknown(stopped.reason.clone()),
            _ => EventKind::Failed { stage, title: stopped.action.clone().unwrap_or_default(), reason: stopped.reason.clone() },
        });
    }

    fn definition(&self, stage: &str) -> Option<&Stage> {
        self.board.plan.stages.iter().find(|s| s.id == stage)
    }

    fn stage(&self, at: usize, ahead: &mut Ahead, slot: &mut Slot, result: &mut HostResult) -> Result<(), Stopped> {
        let Some(planned) = self.host.stages.get(at) else { return Ok(()) };
        if let Some(reason) = &self.host.unknown {
            return Err(Stopped::at(&planned.id, StopKind::Unknown, reason));
        }
        debug!(target: "stage", node = self.node.name, stage = planned.id, "started");
        let waits_at = self.definition(&planned.id).and_then(|stage| stage.wait_before.as_deref());
        let waits_at = planned.steps.iter().position(|step| waits_at == Some(step.name)).unwrap_or_default();
        let (before, after) = planned.steps.split_at(waits_at);
        self.steps(planned, before, slot, result)?;
        self.wait(at, ahead, slot, result)?;
        self.steps(planned, after, slot, result)
    }

    /// Waits for the stages that a stage names. Meanwhile the later ones are done that need nobody.
    fn wait(&self, at: usize, ahead: &mut Ahead, slot: &mut Slot, result: &mut HostResult) -> Result<(), Stopped> {
        let Some((planned, later)) = self.host.stages.get(at..).and_then(<[HostStage]>::split_first) else { return Ok(()) };
        let Some(stage) = self.definition(&planned.id) else { return Ok(()) };
        for other in later.iter().filter(|other| self.definition(&other.id).is_some_and(|stage| stage.aside)) {
            if ahead.contains_key(&other.id) {
                continue;
            }
            if !self.board.must_wait(stage, self.host) {
                break;
            }
            debug!(target: "stage", node = self.node.name, stage = other.id, waiting = planned.id, "started ahead of its turn");
            let ended = self.steps(other, &other.steps, slot, result);
            // On another connection a master would go on without the operator lock.
            if ended.is_err() && (slot.open().is_none() || self.interrupt.requested()) {
                return ended;
            }
            ahead.insert(other.id.clone(), ended);
        }
        let waiting = |for_: String| self.emit(EventKind::Waiting { stage: planned.id.clone(), for_ });
        let stop = |(kind, reason): (StopKind, String)| Stopped::at(&planned.id, kind, reason);
        let Some(by) = self.board.wait(stage, self.host, slot, self.interrupt, waiting).map_err(stop)? else { return Ok(()) };
        let conditions: BTreeSet<&[String]> = self.host.turns_in(&planned.id).map(|run| run.despite.as_slice()).collect();
        for condition in conditions {
            let check = [Action::run("see whether this can be done though another host has failed", condition.iter().cloned())];
            self.actions(&planned.id, &check, slot, result).map_err(|stopped| match stopped.kind {
                StopKind::Failed => stop((StopKind::Blocked, format!("{by}; {}", stopped.reason))),
                _ => stopped,
            })?;
        }
        Ok(())
    }

    fn steps(&self, planned: &HostStage, steps: &[PlannedStep], slot: &mut Slot, result: &mut HostResult) -> Result<(), Stopped> {
        let commit = self.definition(&planned.id).and_then(|stage| stage.commit.as_deref());
        for step in steps {
            match &step.outcome {
                Outcome::Unchanged(_) => {}
                Outcome::Refused(refusal) => {
                    let reason = format!("{}: {}\n    fix: {}", step.name, refusal.found, refusal.fix);
                    return Err(Stopped::at(&planned.id, StopKind::Refused, reason));
                }
                Outcome::Do(actions) => {
                    let mut left = actions.as_slice();
                    while !left.is_empty() {
                        let (now, later) = left.split_at(act::together(left));
                        self.actions(&planned.id, now, slot, result)?;
                        left = later;
                    }
                }
            }
            if commit == Some(step.name) {
                debug!(target: "stage", node = self.node.name, stage = planned.id, step = step.name, "passed the point of no return");
                result.committed = true;
            }
        }
        Ok(())
    }

    /// Does one action, or several that one command does.
    fn actions(&self, stage: &str, actions: &[Action], slot: &mut Slot, result: &mut HostResult) -> Result<(), Stopped> {
        let title = |at: usize| actions.get(at).map(|action| action.title.clone()).unwrap_or_default();
        let stop = |at: usize, kind, reason: String| Stopped { stage: stage.to_owned(), action: Some(title(at)), reason, kind };
        // Also without a wait: while mfsctl is stopped (Ctrl-Z) or its computer sleeps, the operator lock ends on a connection that lives.
        let place = self.gate.enter(|| slot.keep_alive()).and_then(|place| slot.keep_alive().map(|()| place));
        let place = place.map_err(|error| stop(0, StopKind::Unclear, error.to_string()))?;
        if self.interrupt.requested() {
            return Err(stop(0, StopKind::Interrupted, "stopped by the operator before this".to_owned()));
        }
        let begin = Instant::now();
        self.emit(EventKind::Started { stage: stage.to_owned(), title: title(0) });
        let (done, error) = match slot.connect(self.connector, self.node) {
            Ok(transport) => {
                let progress = |progress| self.emit(EventKind::Progress { title: title(0), progress });
                act::act_all(actions, transport, self.interrupt, &progress)
            }
            Err(error) => (Vec::new(), Some(error.into())),
        };
        drop(place);
        let each = begin.elapsed() / u32::try_from(done.len()).unwrap_or(u32::MAX).max(1);
        let count = done.len();
        for (at, done) in done.into_iter().enumerate() {
            let (list, skipped) = match done {
                Done::Changed => (&mut result.done, None),
                Done::Skipped(because) => (&mut result.skipped, Some(because)),
            };
            list.push((stage.to_owned(), title(at)));
            self.emit(EventKind::Done { stage: stage.to_owned(), title: title(at), skipped, elapsed: each });
        }
        let Some(error) = error else { return Ok(()) };
        let kind = match &error {
            ActError::Interrupted => StopKind::Interrupted,
            ActError::Remote(RemoteError::Timeout { .. } | RemoteError::Lost { .. }) => StopKind::Unclear,
            _ => StopKind::Failed,
        };
        if matches!(error, ActError::Remote(_)) {
            slot.close();
        }
        Err(stop(count, kind, error.to_string()))
    }
}
