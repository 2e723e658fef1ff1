//! The invariants that a run must not violate, and the circumstances that excuse a violation. The main types are [`ViolationKind`] and
//! [`SimulationOutcome`].

use failover_core::{DrbdLinkState, HealthProblem, Millis};

use crate::limitations::Limitation;
use crate::{MACHINE_NAMES, MASTER_COUNT, Simulation, log_timeline};

/// The invariant that a run has violated. [`Self::ALL`] describes each one.
#[derive(Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Debug)]
pub enum ViolationKind {
    TwoWriters,
    RecordLost,
    StaleDataServed,
    StandbyDidNotTakeOver,
    ActiveStopped,
    NobodyServes,
    UnjustifiedMove,
    SwitchoverFailed,
    DuplicateVip,
    StandbyNotRecovered,
    SplitBrain,
    OperatorNeeded,
    ForbiddenAction,
    MissingAction,
    ExcessiveActivity,
    Panic,
}

impl ViolationKind {
    /// Every kind with its description.
    pub const ALL: [(ViolationKind, &str); 16] = [
        (ViolationKind::TwoWriters, "two masters take writes at once"),
        (ViolationKind::RecordLost, "an acknowledged record is lost, though a disk has it"),
        (ViolationKind::StaleDataServed, "older data are served in silence"),
        (ViolationKind::StandbyDidNotTakeOver, "a green standby does not serve within a minute"),
        (ViolationKind::ActiveStopped, "the active master stops when its standby is lost"),
        (ViolationKind::NobodyServes, "the service does not come back by itself"),
        (ViolationKind::UnjustifiedMove, "the service moves without a cause"),
        (ViolationKind::SwitchoverFailed, "a planned move does not happen"),
        (ViolationKind::DuplicateVip, "both masters keep the address"),
        (ViolationKind::StandbyNotRecovered, "the standby does not come back by itself"),
        (ViolationKind::SplitBrain, "DRBD refuses to connect the masters for good"),
        (ViolationKind::OperatorNeeded, "a rolled-back master is not repaired automatically"),
        (ViolationKind::ForbiddenAction, "a master does something at the wrong time"),
        (ViolationKind::MissingAction, "a master leaves something undone"),
        (ViolationKind::ExcessiveActivity, "a master finds no rest"),
        (ViolationKind::Panic, "the core or the simulator panics"),
    ];

    /// Returns the sentence by which the manual guarantees that this violation does not occur. Returns `None` for the kinds that clients
    /// do not notice.
    pub fn guarantee(self) -> Option<&'static str> {
        Some(match self {
            Self::TwoWriters => "Two masters never accept changes at the same time.",
            Self::RecordLost => "An acknowledged change is lost only if no master's disk holds it any more.",
            Self::StaleDataServed => "A master serves only if it has all acknowledged changes.",
            Self::StandbyDidNotTakeOver => {
                "If a healthy cluster loses its active master, the standby serves within a minute plus the time to load the metadata."
            }
            Self::ActiveStopped => "If a healthy cluster loses its standby, the active master keeps serving.",
            Self::NobodyServes => "Once all failed machines and links work again, a master serves again automatically.",
            Self::UnjustifiedMove => "The service moves to the other master only after a failure or an operator's command.",
            Self::SwitchoverFailed => "A switchover in a healthy cluster succeeds.",
            Self::DuplicateVip => "If both masters have the virtual IP and can reach each other, one gives it up within a minute.",
            Self::StandbyNotRecovered => "Once all failed machines and links work again, the standby recovers automatically.",
            Self::SplitBrain => "Failures do not leave DRBD in a split brain.",
            Self::OperatorNeeded => "A master that was restored from a snapshot is repaired automatically.",
            Self::ForbiddenAction | Self::MissingAction | Self::ExcessiveActivity | Self::Panic => return None,
        })
    }
}

impl Limitation {
    /// Returns whether a violation of this kind can be a consequence of the limitation.
    pub fn can_cause(self, kind: ViolationKind) -> bool {
        use ViolationKind::*;
        match self {
            Self::DiskFailsWithSecondFailure => matches!(kind, RecordLost | StaleDataServed | SplitBrain),
            Self::MasterLostBeforeRelease => matches!(kind, StandbyDidNotTakeOver | ActiveStopped),
            Self::PrimaryBesideDisklessHolder => kind == SplitBrain,
            Self::NotProvablyOlder | Self::NoQuorum => kind == OperatorNeeded,
            Self::OnlyCopyRolledBack | Self::BothMastersRolledBack => matches!(kind, OperatorNeeded | SplitBrain),
            Self::RecentSnapshot
            | Self::RollbackWithoutEvidence
            | Self::WitnessForgotUnnoticed
            | Self::ForcedFailoverUnrecorded
            | Self::OlderRelease => {
                matches!(kind, TwoWriters | RecordLost | StaleDataServed | SplitBrain | OperatorNeeded)
            }
        }
    }
}

/// The first violation of one invariant in a run.
#[derive(Clone, Debug)]
pub struct InvariantViolation {
    pub kind: ViolationKind,
    pub at: Millis,
    pub message: String,
}

/// The violations of one run, and the times of the failures that may excuse them.
#[derive(Default)]
pub struct SimulationOutcome {
    pub violations: Vec<InvariantViolation>,
    /// The limitations that have come into play, other than the two that follow from the times below.
    pub limitations: Vec<(Millis, Limitation)>,
    /// When which master lost its disk.
    disk_failures: Vec<(Millis, usize)>,
    /// When which master became unable to inform anybody, because it lost power or was cut off.
    contact_losses: Vec<(Millis, usize)>,
    suspensions: Vec<(Millis, usize)>,
    /// When a witness held a vote that nobody needed: the masters had just got in sync again, or a slow witness had just written it.
    leftover_vote_times: Vec<Millis>,
}

impl SimulationOutcome {
    pub fn record_disk_failure(&mut self, now: Millis, node: usize) {
        self.disk_failures.push((now, node));
    }
    /// Records that a master can no longer inform anybody, because it has lost power or is cut off.
    pub fn record_contact_loss(&mut self, now: Millis, node: usize) {
        self.contact_losses.push((now, node));
    }
    pub fn record_suspension(&mut self, now: Millis, node: usize) {
        self.suspensions.push((now, node));
    }
    /// Records a moment at which the witnesses may hold a vote that nobody needs.
    pub fn record_leftover_vote(&mut self, now: Millis) {
        self.leftover_vote_times.push(now);
    }
    /// Records that a slow witness has written a vote that its master no longer needs. If that master is not running, the vote counts as
    /// left over since the time of its loss.
    pub fn record_late_vote(&mut self, now: Millis, node: usize, is_running: bool) {
        let lost =
            self.contact_losses.iter().chain(&self.suspensions).filter(|(_, lost)| !is_running && *lost == node).map(|(at, _)| *at).max();
        self.leftover_vote_times.push(lost.unwrap_or(now));
    }
    /// Returns the documented limitation that preceded `violation` and can cause it, if there is one.
    pub fn excuse_for(&self, violation: &InvariantViolation) -> Option<Limitation> {
        let coincide = |first: Millis, second: Millis| first.abs_diff(second) <= 1_000 && first.max(second) <= violation.at;
        let has_occurred = |limitation: Limitation| match limitation {
            // The only disk with the newest data failed before anybody could record or report that it was the only one.
            Limitation::DiskFailsWithSecondFailure => self.disk_failures.iter().any(|(at, node)| {
                let other_disk = self.disk_failures.iter().filter(|(_, second)| second != node);
                other_disk.chain(&self.contact_losses).any(|(then, _)| coincide(*at, *then))
            }),
            Limitation::MasterLostBeforeRelease => {
                let mut lost = self.contact_losses.iter().chain(&self.suspensions).chain(&self.disk_failures);
                lost.any(|(at, _)| self.leftover_vote_times.iter().any(|since| coincide(*at, *since)))
            }
            _ => self.limitations.iter().any(|(at, recorded)| *recorded == limitation && *at <= violation.at),
        };
        Limitation::ALL.into_iter().find(|limitation| limitation.can_cause(violation.kind) && has_occurred(*limitation))
    }
    /// Returns the violations that no limitation excuses.
    pub fn avoidable_violations(&self) -> impl Iterator<Item = &InvariantViolation> {
        self.violations.iter().filter(|violation| self.excuse_for(violation).is_none())
    }
}

impl Simulation {
    /// Records a violation at the current time, unless one of this kind is recorded already.
    pub fn record_violation(&mut self, kind: ViolationKind, message: &str) {
        if self.outcome.violations.iter().all(|known| known.kind != kind) {
            log_timeline!(self, "*****", "{message}");
            self.outcome.violations.push(InvariantViolation { kind, at: self.now, message: message.to_owned() });
        }
    }

    /// Records a violation for the first of a master's `rules` that is broken. Each rule consists of that flag and its description.
    pub fn record_first_broken_rule(&mut self, node: usize, rules: &[(bool, &str)]) {
        if let Some((_, description)) = rules.iter().find(|(is_broken, _)| *is_broken) {
            self.record_violation(ViolationKind::MissingAction, &format!("{} {description}", MACHINE_NAMES[node]));
        }
    }

    /// Records that a documented limitation has come into play.
    pub fn record_limitation(&mut self, limitation: Limitation) {
        log_timeline!(self, "limit", "{limitation:?}");
        self.outcome.limitations.push((self.now, limitation));
    }

    /// Records a violation of `kind` if no write was acknowledged in the last five seconds, unless another fault has begun since the
    /// deadline was set.
    pub fn check_service_deadline(&mut self, node: usize, fault_count: u32, kind: ViolationKind) {
        if self.fault_count == fault_count && self.client.served_at + 5_000 < self.now {
            self.record_violation(kind, &format!("{} does not serve", MACHINE_NAMES[node]));
        }
    }

    /// Returns whether clients are being served, both masters are green, and no votes remain to be released.
    pub fn is_cluster_healthy(&self) -> bool {
        let served = self.client.served_at + 3_000 > self.now;
        let nobody_has_votes = self.current_witnesses().all(|witness| witness.vote().is_none());
        served
            && nobody_has_votes
            && (0..MASTER_COUNT).all(|node| self.is_green(node) && self.nodes[node].core.persistent.held_votes.is_none())
    }

    /// Checks at the end of a run that the service is back with all acknowledged records, and that the standby has recovered with
    /// all of them too.
    pub fn check_final_state(&mut self) {
        if !self.is_cluster_healthy() {
            for (node, name) in MACHINE_NAMES.iter().enumerate().take(MASTER_COUNT) {
                let (observed, core) = (self.observe(node), &self.nodes[node].core);
                let problem = core.health_problem().map_or("nothing is wrong", HealthProblem::message);
                log_timeline!(
                    self,
                    name,
                    "{:?}, {:?}/{:?}, {:?}, keepalived wants {:?}: {problem}",
                    observed.role,
                    observed.disk,
                    observed.peer_disk,
                    observed.link,
                    core.runtime.requested_role
                );
            }
        }
        if self.client.served_at + 10_000 < self.now {
            self.record_violation(ViolationKind::NobodyServes, "all machines work, but nobody serves");
        } else if let Some(node) = self.client.served_by {
            let missing = self.count_missing_records(node);
            if missing > 0 {
                self.record_violation(
                    ViolationKind::RecordLost,
                    &format!("{} lacks {missing} acknowledged records at the end", MACHINE_NAMES[node]),
                );
            }
            let standby = &self.nodes[1 - node];
            let missing = self.client.acknowledged.difference(&standby.backing_disk.records).count();
            if missing > 0 && self.observe(node).is_in_sync() && self.observe(1 - node).is_in_sync() {
                let message = format!("{} is in sync, and lacks {missing} acknowledged records", MACHINE_NAMES[1 - node]);
                self.record_violation(ViolationKind::RecordLost, &message);
            }
            if self.nodes.iter().any(|node| node.link == DrbdLinkState::StandAlone) {
                self.record_violation(ViolationKind::SplitBrain, "a master ends StandAlone");
            } else if !self.is_cluster_healthy() {
                self.record_violation(
                    ViolationKind::StandbyNotRecovered,
                    "all machines work, but there is no standby, or somebody still has votes",
                );
            }
        }
    }
}
