//! How a takeover ended, by what is seen on the nodes.

use std::thread;
use std::time::{Duration, Instant};

use super::Direction;
use crate::engine::run::{self, Results};
use crate::fact::journal::RunResult;
use crate::health::gate::{Answer, Check};
use crate::playbook::Playbook;
use crate::report;
use crate::step;
use crate::step::takeover::SERVES_WITHIN;
use crate::workflow::observe::{ClusterSnapshot, look};
use crate::workflow::operation::Operation;

/// Longest time chunkservers and clients get to come back before it is said that they did not.
pub const BACK_WITHIN: Duration = Duration::from_secs(90);
/// Longest time masters that cannot be asked are asked again.
const SEEN_WITHIN: Duration = Duration::from_secs(60);

/// How it ended, by what is seen.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum End {
    Done,
    /// The service was not moved.
    RolledBack,
    /// It was, and not all is well.
    Incomplete,
    /// It cannot be seen.
    Unknown,
}

impl From<End> for RunResult {
    fn from(end: End) -> Self {
        match end {
            End::Done => Self::Done,
            End::RolledBack => Self::RolledBack,
            End::Incomplete => Self::Incomplete,
            End::Unknown => Self::Unknown,
        }
    }
}

/// Whether the target serves, without the other one.
pub fn serves(way: Direction, seen: &ClusterSnapshot) -> Vec<Answer> {
    way.verify(&[Check::OneMasterAnswers, Check::TargetIsActive], seen, seen)
}

/// Looks until these checks pass, or `within` is over, which begins when the new master has loaded its metadata.
pub fn until_passed(
    operation: &mut Operation,
    way: Direction,
    before: &ClusterSnapshot,
    checks: &[Check],
    within: Duration,
) -> Vec<Answer> {
    let began = Instant::now();
    let mut since = began;
    loop {
        let now = look(operation);
        let answers = way.verify(checks, before, &now);
        // The first tells whether it answers.
        let loads = answers.first().is_some_and(|a| !a.passed) && step::is_primary(way.cluster, &now.state, &way.to.name);
        if loads && began.elapsed() < SERVES_WITHIN {
            if since == began {
                operation.monitor.note(&format!("{} is active, but does not answer yet: waiting until it serves", way.to.name));
            }
            since = Instant::now();
        }
        show(operation, &answers);
        if answers.iter().all(|a| a.passed) || since.elapsed() > within || operation.interrupt.requested() {
            return answers;
        }
        thread::sleep(Duration::from_secs(1));
    }
}

/// Shows the first check that does not pass yet.
fn show(operation: &Operation, checks: &[Answer]) {
    if let Some(open) = checks.iter().find(|c| !c.passed) {
        operation.monitor.waits("all checks pass", &open.to_string());
    }
}

/// Observes the cluster until the switchover has succeeded or clearly failed. The state of the nodes decides, not `results`.
///
/// Returns how it ended, the reason if it did not succeed, and the last results of the checks.
pub fn await_switchover_result(
    operation: &mut Operation,
    playbook: &Playbook,
    way: Direction,
    before: &ClusterSnapshot,
    results: &Results,
) -> (End, String, Vec<Answer>) {
    let (began, mut stall) = (Instant::now(), Stall::default());
    loop {
        let now = look(operation);
        let checks = way.verify(&playbook.verify, before, &now);
        if checks.iter().all(|c| c.passed) {
            return (End::Done, String::new(), checks);
        }
        let held = serves(way.back(), &now).iter().all(|c| c.passed);
        // One that serves on although keepalived has elected the other steps down as soon as its time is over.
        let elected = step::facts_of(&now.state, &way.from.name).is_some_and(|f| f.takeover.wish.as_deref() == Some("master"));
        if held && elected {
            return (End::RolledBack, operation.masker.mask(&reason(results)), checks);
        }
        if is_saving_or_loading(way, &now) && began.elapsed() < SERVES_WITHIN && !operation.interrupt.requested() {
            stall.since = Instant::now();
        }
        let blind = [way.from, way.to].iter().all(|n| step::facts_of(&now.state, &n.name).is_none());
        let missing = now.report.master_report().map(|told| told.chunks.all.missing).filter(|_| !operation.interrupt.requested());
        let waited = stall.lasts(missing);
        if blind && waited > SEEN_WITHIN {
            return (End::Unknown, format!("neither {} nor {} can be reached", way.from.name, way.to.name), checks);
        }
        if !blind && waited > BACK_WITHIN {
            let failed = report::gate::failed(&checks);
            if step::is_primary(way.cluster, &now.state, &way.to.name) {
                return (End::Incomplete, failed, checks);
            }
            let why = match step::facts_of(&now.state, &way.to.name) {
                _ if held => format!("{} serves, but keepalived has elected the other master{failed}", way.from.name),
                None => format!("{} cannot be reached{failed}", way.to.name),
                Some(_) => format!("no node serves yet{failed}"),
            };
            return (End::Unknown, why, checks);
        }
        show(operation, &checks);
        thread::sleep(Duration::from_secs(1));
    }
}

/// Whether the move is still under way: nobody answers, and mfsmaster runs on the old master, which is stepping down, or on the promoted
/// target. Either can take much longer than [`BACK_WITHIN`], and the outcome is open until then.
fn is_saving_or_loading(way: Direction, now: &ClusterSnapshot) -> bool {
    let runs_master = |name: &str| now.report.node(name).is_some_and(|node| node.master_running == Some(true));
    let steps_down = step::facts_of(&now.state, &way.from.name).is_some_and(|f| f.takeover.wish.as_deref() != Some("master"));
    let is_promoted = now.report.node(&way.to.name).is_some_and(|node| node.is_primary() == Some(true));
    now.report.master_report().is_none() && ((steps_down && runs_master(&way.from.name)) || (is_promoted && runs_master(&way.to.name)))
}

/// For how long nothing got better: a new master counts chunks as missing until chunkservers have told it of them, which takes minutes for
/// hundreds of millions.
pub struct Stall {
    pub since: Instant,
    /// The fewest seen.
    pub missing: u64,
}

impl Default for Stall {
    fn default() -> Self {
        Self { since: Instant::now(), missing: u64::MAX }
    }
}

impl Stall {
    /// Gives that time, with how many are missing now, where it is known.
    pub fn lasts(&mut self, missing: Option<u64>) -> Duration {
        if let Some(missing) = missing.filter(|missing| *missing < self.missing) {
            *self = Self { since: Instant::now(), missing };
        }
        self.since.elapsed()
    }
}

/// Why the run stopped, of all hosts.
fn reason(results: &Results) -> String {
    let lines = run::stopped(results);
    if lines.is_empty() {
        "the takeover was undone on the nodes: `mfsctl logs masters --unit ha` says why".to_owned()
    } else {
        lines.join("\n")
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::health::testing::healthy;
    use crate::remote::fake::FakeConnector;
    use crate::step::testing::World;
    use crate::workflow::testing::operation;

    #[test]
    fn the_check_that_is_waited_for_is_shown() {
        let (world, mut operation) = (World::new(), operation(&FakeConnector::new()));
        let before = ClusterSnapshot { report: healthy(), state: world.state.clone() };
        let way = Direction::away(&world.cluster, &before.state);
        let answers = until_passed(&mut operation, way, &before, &[Check::OneMasterAnswers], Duration::ZERO);
        assert!(!answers[0].passed && operation.monitor.has_line("waiting until all checks pass"));
    }

    #[test]
    fn the_outcome_is_open_while_the_old_master_still_saves() {
        let mut world = World::new();
        world.facts("node1").takeover.wish = Some("fault".to_owned());
        let node = |name: &str| world.cluster.node(name).unwrap();
        let way = Direction { cluster: &world.cluster, from: node("node1"), to: node("node2") };
        let mut now = ClusterSnapshot { report: healthy(), state: world.state.clone() };
        assert!(!is_saving_or_loading(way, &now), "it answers");
        now.report.master = crate::health::MasterAnswer::silent("refused");
        assert!(is_saving_or_loading(way, &now));
        now.report.node_mut("node1").master_running = Some(false);
        assert!(!is_saving_or_loading(way, &now), "no mfsmaster runs");
    }

    #[test]
    fn only_fewer_than_at_any_time_before_is_progress() {
        let mut stall = Stall::default();
        let mut heals = |missing: u64| {
            let before = stall.since;
            stall.lasts(Some(missing));
            stall.since > before
        };
        assert_eq!([900, 900, 400, 700, 400, 0].map(&mut heals), [true, false, true, false, false, true]);
    }

    #[test]
    fn as_long_as_chunks_come_back_the_others_have_time() {
        let mut stall = Stall { since: Instant::now().checked_sub(BACK_WITHIN * 2).unwrap(), missing: 5 };
        assert!(stall.lasts(Some(5)) > BACK_WITHIN && stall.lasts(None) > BACK_WITHIN);
        assert!(stall.lasts(Some(4)) < BACK_WITHIN);
    }
}
