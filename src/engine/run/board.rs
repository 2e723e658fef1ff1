//! Records which stages have ended on which hosts, and decides when a host may begin a stage. The
//! main type is [`StageBoard`].

use std::collections::BTreeMap;
use std::sync::{Condvar, Mutex, MutexGuard, PoisonError};
use std::time::Duration;

use super::results::{HostStop, StopKind};
use crate::engine::interrupt::InterruptFlag;
use crate::engine::slot::{ConnectionSlot, KEEP_ALIVE_INTERVAL};
use crate::playbook::PlaybookStage;
use crate::playbook::plan::{ClusterPlan, HostPlan};

/// The result of each finished stage, by node and stage id. An error holds the reason.
type StageResults = BTreeMap<(String, String), Result<(), String>>;

/// A wait up to this length is not worth filling with other work.
const SHORT_WAIT: Duration = Duration::from_millis(500);

/// The record of finished stages that all host workers share and wait on.
pub(super) struct StageBoard<'a> {
    pub(super) plan: &'a ClusterPlan,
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
    pub(super) fn new(plan: &'a ClusterPlan) -> Self {
        Self { plan, ended: Mutex::default(), changed: Condvar::new() }
    }

    fn lock_results(&self) -> MutexGuard<'_, StageResults> {
        self.ended.lock().unwrap_or_else(PoisonError::into_inner)
    }

    /// Returns the hosts that take part in a stage.
    fn hosts_of(&self, stage: &'a str) -> impl Iterator<Item = &'a HostPlan> {
        self.plan.hosts.iter().filter(move |h| h.stages.iter().any(|s| s.id == stage))
    }

    /// Records the result of a stage on a node and wakes the waiting workers.
    pub(super) fn finish_stage(&self, node: &str, stage: &str, result: Result<(), String>) {
        self.lock_results().insert((node.to_owned(), stage.to_owned()), result);
        self.changed.notify_all();
    }

    /// Returns the hosts that must end `stage` before `host` may begin it.
    fn hosts_ahead_of(&self, stage: &'a PlaybookStage, host: &HostPlan) -> Vec<&'a HostPlan> {
        let is_exclusive = needs_exclusive_turn(stage, host);
        if !stage.one_by_one && !is_exclusive {
            return Vec::new();
        }

        let mut ahead = Vec::new();
        let mut is_earlier_in_plan = true;
        for other in self.hosts_of(&stage.id) {
            if other.node == host.node {
                is_earlier_in_plan = false;
            }
            let goes_first =
                is_earlier_in_plan || (is_exclusive && !other.has_exclusive_commands_in(&stage.id));
            if goes_first && other.has_work_in_stage(&stage.id) {
                ahead.push(other);
            }
        }
        ahead
    }

    /// Decides whether `host` may begin `stage`, given the stages that have ended. It considers
    /// `after`, `after_any` and the order of hosts that take turns.
    fn readiness(
        &self,
        ended: &StageResults,
        stage: &'a PlaybookStage,
        host: &HostPlan,
    ) -> StageReadiness {
        let tolerates_failures = needs_exclusive_turn(stage, host)
            && host.exclusive_commands_in(&stage.id).all(|run| !run.continue_condition.is_empty());
        let in_same_stage =
            self.hosts_ahead_of(stage, host).into_iter().map(|host| (&stage.id, host));
        let in_earlier_stages =
            stage.after.iter().flat_map(|id| self.hosts_of(id).map(move |host| (id, host)));

        let mut tolerated_failure = None;
        for (id, host) in in_same_stage.chain(in_earlier_stages) {
            match ended.get(&(host.node.clone(), id.clone())) {
                Some(Ok(())) => {}
                Some(Err(reason)) => {
                    let failure = format!("{id} on {}: {reason}", host.node);
                    let is_tolerated = tolerates_failures && *id == stage.id;
                    if !is_tolerated {
                        return StageReadiness::Blocked(failure);
                    }
                    tolerated_failure.get_or_insert(failure);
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

            let have_all_failed = succeeded == 0 && !reasons.is_empty();
            if have_all_failed {
                return StageReadiness::Blocked(reasons.join("; "));
            }
        }
        StageReadiness::Ready(tolerated_failure)
    }

    /// Returns whether everything that `stage` waits for on `host` has already succeeded.
    pub(super) fn is_ready(&self, stage: &'a PlaybookStage, host: &HostPlan) -> bool {
        matches!(self.readiness(&self.lock_results(), stage, host), StageReadiness::Ready(None))
    }

    /// Waits up to [`SHORT_WAIT`] and returns whether the stage is still waiting. Filling a shorter
    /// wait is not worthwhile: other work takes seconds, and other hosts may wait for this one.
    pub(super) fn is_long_wait(&self, stage: &'a PlaybookStage, host: &HostPlan) -> bool {
        let waits = |ended: &mut StageResults| {
            matches!(self.readiness(ended, stage, host), StageReadiness::Waiting(_))
        };
        let ended = self.lock_results();
        let (_ended, wait) = self
            .changed
            .wait_timeout_while(ended, SHORT_WAIT, waits)
            .unwrap_or_else(PoisonError::into_inner);
        wait.timed_out()
    }

    /// Blocks until a stage may begin, keeping the connection alive and calling `on_waiting` for
    /// each new dependency. Returns a tolerated failure of another host, if any. An error means
    /// that the stage is blocked, the operator interrupted, or the connection was lost.
    pub(super) fn wait_until_ready(
        &self,
        stage: &'a PlaybookStage,
        host: &HostPlan,
        slot: &mut ConnectionSlot,
        interrupt: &InterruptFlag,
        on_waiting: impl Fn(String),
    ) -> Result<Option<String>, HostStop> {
        let stop = |kind, reason: String| HostStop::in_stage(&stage.id, kind, reason);
        let mut reported = String::new();
        loop {
            let ended = self.lock_results();
            match self.readiness(&ended, stage, host) {
                StageReadiness::Ready(tolerated_failure) => return Ok(tolerated_failure),
                StageReadiness::Blocked(by) => return Err(stop(StopKind::Blocked, by)),
                StageReadiness::Waiting(dependency) if dependency != reported => {
                    on_waiting(dependency.clone());
                    reported = dependency;
                }
                StageReadiness::Waiting(_) => {}
            }

            if interrupt.is_requested() {
                return Err(stop(StopKind::Interrupted, "stopped by the operator".to_owned()));
            }

            let waited = self
                .changed
                .wait_timeout(ended, KEEP_ALIVE_INTERVAL)
                .unwrap_or_else(PoisonError::into_inner);
            drop(waited);
            slot.keep_alive().map_err(|error| stop(StopKind::Unclear, error.to_string()))?;
        }
    }
}

/// Returns whether `host` must run a stage alone that hosts otherwise run in parallel.
///
/// An action on something that clients use waits for all other hosts in its stage, because the only
/// other copy of a chunk may be on a host that is being restarted.
fn needs_exclusive_turn(stage: &PlaybookStage, host: &HostPlan) -> bool {
    !stage.one_by_one && host.has_exclusive_commands_in(&stage.id)
}
