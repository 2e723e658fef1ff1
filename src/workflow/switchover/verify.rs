//! Determines how a switchover or failover ended, from the state that is observed on the nodes. The
//! entry point is [`await_switchover_result`].

use std::thread;
use std::time::{Duration, Instant};

use super::SwitchoverDirection;
use crate::engine::run::{self, HostResults};
use crate::fact::journal::RunResult;
use crate::health::preflight::{CheckResult, PostChangeCheck};
use crate::playbook::Playbook;
use crate::report;
use crate::step;
use crate::step::ha_agent::SERVING_TIMEOUT;
use crate::workflow::observe::{ClusterSnapshot, take_snapshot};
use crate::workflow::operation::Operation;

/// Time within which chunkservers and clients must reconnect before that is reported as a problem.
pub const RECONNECT_TIMEOUT: Duration = Duration::from_secs(90);
/// Time for which observing is retried while neither master is reachable.
const UNREACHABLE_TIMEOUT: Duration = Duration::from_secs(60);
/// Time between two observations of the cluster.
pub(super) const POLL_INTERVAL: Duration = Duration::from_secs(1);

/// How a switchover ended, according to the state of the nodes.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum SwitchoverStatus {
    Done,
    /// The service was not moved.
    RolledBack,
    /// The service was moved, but some checks fail.
    Incomplete,
    /// The outcome could not be determined.
    Unknown,
}

impl From<SwitchoverStatus> for RunResult {
    fn from(end: SwitchoverStatus) -> Self {
        match end {
            SwitchoverStatus::Done => Self::Done,
            SwitchoverStatus::RolledBack => Self::RolledBack,
            SwitchoverStatus::Incomplete => Self::Incomplete,
            SwitchoverStatus::Unknown => Self::Unknown,
        }
    }
}

/// Evaluates the checks that exactly one master responds and that the target is the active one.
pub fn check_target_serves(
    direction: SwitchoverDirection,
    snapshot: &ClusterSnapshot,
) -> Vec<CheckResult> {
    direction.run_verification_checks(
        &[PostChangeCheck::OneMasterAnswers, PostChangeCheck::TargetIsActive],
        snapshot,
        snapshot,
    )
}

/// Observes the cluster every second until all `checks` pass, the timeout expires, or the operator
/// interrupts. Returns the last results.
///
/// The first check must be the one that the master responds. While it fails on a promoted target,
/// which is loading its metadata, the timeout does not run, for at most [`SERVING_TIMEOUT`].
pub fn wait_for_checks(
    operation: &mut Operation,
    direction: SwitchoverDirection,
    before: &ClusterSnapshot,
    checks: &[PostChangeCheck],
    timeout: Duration,
) -> Vec<CheckResult> {
    let started = Instant::now();
    let mut timeout_start = started;
    operation.monitor.reset_waiting();
    loop {
        let now = take_snapshot(operation);
        let results = direction.run_verification_checks(checks, before, &now);

        // The first check shows whether the master responds.
        let is_loading = results.first().is_some_and(|check| !check.passed)
            && step::is_primary(direction.cluster, &now.state, &direction.to.name);
        if is_loading && started.elapsed() < SERVING_TIMEOUT {
            let is_first_restart = timeout_start == started;
            if is_first_restart {
                operation.monitor.print_note(&format!(
                    "{} is active, but does not answer yet: waiting until it serves",
                    direction.to.name
                ));
            }
            timeout_start = Instant::now();
        }

        show_pending_check(operation, &results);
        let all_passed = results.iter().all(|check| check.passed);
        if all_passed || timeout_start.elapsed() > timeout || operation.interrupt.is_requested() {
            return results;
        }
        thread::sleep(POLL_INTERVAL);
    }
}

/// Shows the first check that does not pass yet as the reason for waiting.
fn show_pending_check(operation: &Operation, checks: &[CheckResult]) {
    if let Some(pending) = checks.iter().find(|check| !check.passed) {
        operation.monitor.show_waiting("all checks pass", &pending.to_string());
    }
}

/// Observes the cluster until the switchover has succeeded or clearly failed. The state of the
/// nodes decides, not `results`.
///
/// Returns how it ended, the reason if it did not succeed, and the last results of the checks.
pub fn await_switchover_result(
    operation: &mut Operation,
    playbook: &Playbook,
    direction: SwitchoverDirection,
    before: &ClusterSnapshot,
    results: &HostResults,
) -> (SwitchoverStatus, String, Vec<CheckResult>) {
    let started = Instant::now();
    let mut stall = StallTimer::default();
    operation.monitor.reset_waiting();
    loop {
        let now = take_snapshot(operation);
        let checks = direction.run_verification_checks(&playbook.verify, before, &now);
        if checks.iter().all(|check| check.passed) {
            return (SwitchoverStatus::Done, String::new(), checks);
        }

        let source_serves =
            check_target_serves(direction.reversed(), &now).iter().all(|check| check.passed);
        // A master that still serves although keepalived has elected its peer steps down when its
        // timeout expires, so that is not a rollback.
        let is_source_elected = step::facts_of(&now.state, &direction.from.name)
            .is_some_and(|f| f.ha_agent.requested_role.as_deref() == Some("master"));
        if source_serves && is_source_elected {
            let reason = operation.masker.mask(&rollback_reason(results));
            return (SwitchoverStatus::RolledBack, reason, checks);
        }

        let is_moving =
            is_saving_or_loading(direction, &now) && started.elapsed() < SERVING_TIMEOUT;
        if is_moving && !operation.interrupt.is_requested() {
            stall.last_progress = Instant::now();
        }
        let missing = now
            .report
            .master_report()
            .map(|report| report.chunks.all.missing)
            .filter(|_| !operation.interrupt.is_requested());
        let waited = stall.update_and_elapsed(missing);

        let both_unreachable = [direction.from, direction.to]
            .iter()
            .all(|n| step::facts_of(&now.state, &n.name).is_none());
        if both_unreachable && waited > UNREACHABLE_TIMEOUT {
            let reason =
                format!("neither {} nor {} can be reached", direction.from.name, direction.to.name);
            return (SwitchoverStatus::Unknown, reason, checks);
        }
        if !both_unreachable && waited > RECONNECT_TIMEOUT {
            let (status, reason) = classify_stalled_move(direction, &now, &checks, source_serves);
            return (status, reason, checks);
        }

        show_pending_check(operation, &checks);
        thread::sleep(POLL_INTERVAL);
    }
}

/// Returns the status and the reason for a switchover whose checks did not pass in time.
fn classify_stalled_move(
    direction: SwitchoverDirection,
    now: &ClusterSnapshot,
    checks: &[CheckResult],
    source_serves: bool,
) -> (SwitchoverStatus, String) {
    let failed = report::preflight::format_failed_checks(checks);
    if step::is_primary(direction.cluster, &now.state, &direction.to.name) {
        return (SwitchoverStatus::Incomplete, failed);
    }

    let reason = if source_serves {
        format!(
            "{} serves, but keepalived has elected the other master{failed}",
            direction.from.name
        )
    } else if step::facts_of(&now.state, &direction.to.name).is_none() {
        format!("{} cannot be reached{failed}", direction.to.name)
    } else {
        format!("no node serves yet{failed}")
    };
    (SwitchoverStatus::Unknown, reason)
}

/// Returns whether the move is still in progress: no master responds, and mfsmaster runs either on
/// the old master, which is stepping down, or on the promoted target.
///
/// Saving and loading can both take much longer than [`RECONNECT_TIMEOUT`], and the outcome is open
/// until they end.
fn is_saving_or_loading(direction: SwitchoverDirection, now: &ClusterSnapshot) -> bool {
    let runs_master =
        |name: &str| now.report.node(name).is_some_and(|node| node.master_running == Some(true));
    let steps_down = step::facts_of(&now.state, &direction.from.name)
        .is_some_and(|f| f.ha_agent.requested_role.as_deref() != Some("master"));
    let is_promoted =
        now.report.node(&direction.to.name).is_some_and(|node| node.is_primary() == Some(true));

    let is_saving = steps_down && runs_master(&direction.from.name);
    let is_loading = is_promoted && runs_master(&direction.to.name);
    now.report.master_report().is_none() && (is_saving || is_loading)
}

/// Measures the time since the number of missing chunks last reached a new minimum.
///
/// A new master counts chunks as missing until the chunkservers have registered them, which takes
/// minutes for hundreds of millions.
pub struct StallTimer {
    pub last_progress: Instant,
    /// The lowest number of missing chunks so far.
    pub fewest_missing: u64,
}

impl Default for StallTimer {
    fn default() -> Self {
        Self { last_progress: Instant::now(), fewest_missing: u64::MAX }
    }
}

impl StallTimer {
    /// Records the current number of missing chunks, if it is known, and returns the time since the
    /// last progress.
    pub fn update_and_elapsed(&mut self, missing: Option<u64>) -> Duration {
        if let Some(missing) = missing.filter(|missing| *missing < self.fewest_missing) {
            *self = Self { last_progress: Instant::now(), fewest_missing: missing };
        }
        self.last_progress.elapsed()
    }
}

/// Returns why the run stopped on each host, or a pointer to the logs if the nodes undid the move
/// by themselves.
fn rollback_reason(results: &HostResults) -> String {
    let lines = run::format_stop_reasons(results);
    if lines.is_empty() {
        "the switchover was rolled back on the nodes: `mfsctl logs masters --unit ha` says why"
            .to_owned()
    } else {
        lines.join("\n")
    }
}

#[cfg(test)]
mod tests {
    use remote::fake::FakeConnector;

    use super::*;
    use crate::health::testing::healthy_report;
    use crate::step::testing::StepFixture;
    use crate::workflow::testing::fake_operation;

    #[test]
    fn the_check_that_is_waited_for_is_shown() {
        let world = StepFixture::new();
        let mut operation = fake_operation(&FakeConnector::new());
        let before = ClusterSnapshot { report: healthy_report(), state: world.state.clone() };
        let direction = SwitchoverDirection::from_active(&world.cluster, &before.state);
        let results = wait_for_checks(
            &mut operation,
            direction,
            &before,
            &[PostChangeCheck::OneMasterAnswers],
            Duration::ZERO,
        );
        assert!(!results[0].passed && operation.monitor.has_line("waiting until all checks pass"));
    }

    #[test]
    fn the_outcome_is_open_while_the_old_master_still_saves() {
        let mut world = StepFixture::new();
        world.facts_mut("node1").ha_agent.requested_role = Some("fault".to_owned());
        let node = |name: &str| world.cluster.node(name).unwrap();
        let direction =
            SwitchoverDirection { cluster: &world.cluster, from: node("node1"), to: node("node2") };
        let mut now = ClusterSnapshot { report: healthy_report(), state: world.state.clone() };
        assert!(!is_saving_or_loading(direction, &now), "it answers");
        now.report.master = crate::health::MasterQueryResult::silent("refused");
        assert!(is_saving_or_loading(direction, &now));
        now.report.node_mut("node1").master_running = Some(false);
        assert!(!is_saving_or_loading(direction, &now), "no mfsmaster runs");
    }

    #[test]
    fn only_a_new_minimum_of_missing_chunks_is_progress() {
        let mut stall = StallTimer::default();
        let mut heals = |missing: u64| {
            let before = stall.last_progress;
            stall.update_and_elapsed(Some(missing));
            stall.last_progress > before
        };
        assert_eq!(
            [900, 900, 400, 700, 400, 0].map(&mut heals),
            [true, false, true, false, false, true]
        );
    }

    #[test]
    fn timeout_restarts_while_chunks_come_back() {
        let mut stall = StallTimer {
            last_progress: Instant::now().checked_sub(RECONNECT_TIMEOUT * 2).unwrap(),
            fewest_missing: 5,
        };
        assert!(
            stall.update_and_elapsed(Some(5)) > RECONNECT_TIMEOUT
                && stall.update_and_elapsed(None) > RECONNECT_TIMEOUT
        );
        assert!(stall.update_and_elapsed(Some(4)) < RECONNECT_TIMEOUT);
    }
}
