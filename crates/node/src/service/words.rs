//! What the core says, in the words of the journal, of faults and of alerts. Released versions of mfsctl and of this program still interpret some of them.

use agent_status::{FaultKind, UnhealthyReason};
use takeover::{Disk, FaultCause, HealthProblem, Role, StatusEvent, Wish};

use super::Service;
use crate::alert::{Severity, alert};
use crate::machine::uptime;
use crate::steps::StepError;
use crate::watch::ballots::Count;
use crate::watch::transitions;
use crate::{log, look};

/// What the core does not know of its reasons.
#[derive(Default)]
pub struct Told {
    /// Why the last step failed.
    pub failed: Option<StepError>,
    pub declined: String,
    /// How mfsmaster ended, where systemd has told that.
    pub ended: Option<String>,
    /// DRBD's question is not in the journal yet.
    pub fence_asked: bool,
}

impl Told {
    /// Returns the message of the last step's error, which is empty if that step succeeded.
    pub fn step_error_message(&self) -> String {
        self.failed.as_ref().map(StepError::to_string).unwrap_or_default()
    }
}

impl Service {
    /// Returns the core's current health problem and its message, which is empty for a healthy node.
    pub(super) fn what_is_wrong(&self) -> (Option<HealthProblem>, String) {
        let (settings, now, problem) = (&self.settings, uptime(), self.core.what_is_wrong());
        let message = match problem {
            None => String::new(),
            Some(HealthProblem::PeerHasNewerData) => self.older(),
            Some(HealthProblem::VotesSeized) => format!("the witnesses name {}: a person let it take over", settings.peer),
            Some(HealthProblem::FileSystemShutDown) => {
                format!("the file system on {} is shut down after an error: what mfsmaster writes is lost", settings.mount_point)
            }
            // The words must not change with each look.
            Some(HealthProblem::MasterUnresponsive) if self.health_problem == problem => self.why.clone(),
            Some(HealthProblem::MasterUnresponsive) => format!("mfsmaster has not answered since uptime {}", self.silent_since()),
            Some(_) => transitions::why(&self.core, settings, &self.files, &self.volume, now / 1000),
        };
        (problem, message)
    }

    /// Returns the status code that mfsctl gets for a health problem.
    pub(super) fn classify_health_problem(&self, problem: HealthProblem) -> UnhealthyReason {
        match problem {
            HealthProblem::PeerHasNewerData => UnhealthyReason::PeerHasNewerData,
            // The message names the unreadable file instead of the problem.
            _ if transitions::overriding_state_error(&self.files, &self.volume).is_some() => UnhealthyReason::Other,
            HealthProblem::StoppedByOperator => UnhealthyReason::StoppedByOperator,
            HealthProblem::FaultActive => UnhealthyReason::Fault(self.files.fault_kind()),
            HealthProblem::Switchover => UnhealthyReason::Switchover,
            HealthProblem::NoQuorum => UnhealthyReason::NoQuorum,
            _ => UnhealthyReason::Other,
        }
    }

    fn older(&self) -> String {
        format!("the disk of {} has newer data than this one", self.settings.peer)
    }

    fn silent_since(&self) -> u64 {
        uptime().saturating_sub(self.sense.pulse.silent()) / 1000
    }

    fn master_hangs(&self) -> String {
        format!("mfsmaster hangs: it listens, but has not answered since uptime {}", self.silent_since())
    }

    fn master_ended(&self) -> String {
        format!("mfsmaster stopped unexpectedly ({})", self.told.ended.as_deref().unwrap_or("unknown"))
    }

    /// Returns the kind and the message of a fault that the core has just raised.
    pub(super) fn describe_fault(&self, cause: FaultCause) -> (FaultKind, String) {
        let (peer, failed) = (&self.settings.peer, self.told.step_error_message());
        let (kind, why) = match cause {
            FaultCause::Declined => return (FaultKind::Other, format!("declined: {}", self.told.declined)),
            FaultCause::MasterHung => return (FaultKind::Other, self.master_hangs()),
            FaultCause::MasterExited => return (FaultKind::Other, self.master_ended()),
            FaultCause::RestartFailed => return (FaultKind::Other, format!("{}: {failed}", cause.message())),
            FaultCause::PromotionStepFailed if self.seen.role == Role::Unknown => {
                (FaultKind::PromotionFailed, format!("resource {} is not up", self.settings.resource))
            }
            FaultCause::PromotionStepFailed if matches!(self.told.failed, Some(StepError::PeerLost(_))) => (FaultKind::PeerLost, failed),
            FaultCause::PromotionStepFailed => (FaultKind::PromotionFailed, failed),
            FaultCause::PeerStaysPrimary => (FaultKind::PeerStaysPrimary, "the peer stays primary".to_owned()),
            FaultCause::LocalDataStale if self.seen.disk <= Disk::Inconsistent => {
                (FaultKind::DataMayBeStale, format!("the disk is {}", self.volume.disk))
            }
            FaultCause::LocalDataStale => (FaultKind::PeerHasNewerData, self.older()),
            FaultCause::VotesDenied => {
                let named = self.around.claimed(self.lists).is_some_and(|count| count.verdict.refused);
                let advice = "the data here may be older. Repair that disk; if it is lost, run mfsctl restore-meta --list";
                match (self.seen.connected(), named) {
                    (false, _) => (FaultKind::DataMayBeStale, format!("the witnesses name {peer}, which may serve already")),
                    (true, true) => (FaultKind::PeerDiskMissing, format!("the witnesses name {peer}, which has no disk now: {advice}")),
                    (true, false) => {
                        (FaultKind::DataMayBeStale, format!("the witnesses do not answer, and {peer} has no disk now: {advice}"))
                    }
                }
            }
        };
        (kind, format!("promotion failed: {why}"))
    }

    /// Faults and changes of health have their own lines.
    pub(super) fn tell(&mut self, event: StatusEvent) {
        match event {
            StatusEvent::Promoted => log(&format!("promote: {}", event.message())),
            StatusEvent::MasterRestarting => log(&format!("{}: starting it again here", self.master_ended())),
            // One that waits for a disk in the kernel outlives its kill, and gets another each second.
            StatusEvent::MasterHangs if look::due(&self.settings.run.join("told-hangs"), uptime() / 1000, 600, "hangs") => {
                let words = self.master_hangs();
                log(&words);
                alert(Severity::Critical, "master-hangs", &words);
            }
            _ => {}
        }
        if matches!(event, StatusEvent::MasterRestarting | StatusEvent::FaultRaised(FaultCause::MasterExited)) {
            self.told.ended = None;
            self.files.forget("told-hangs");
        }
    }

    pub(super) fn tell_fenced(&self, go_on: bool) {
        let words = match (go_on, self.lists.all() == 0) {
            (true, _) if self.core.notes.forced => "a person has confirmed that the peer is dead".to_owned(),
            (true, true) => return,
            (true, false) => "this node has the votes".to_owned(),
            (false, true) => "refused: there are no witnesses, so only a person can know that the peer is dead".to_owned(),
            (false, false) if self.seen.connected() => format!("the peer is back ({})", self.volume.connection),
            (false, false) => format!("no majority of the witnesses for this {}", self.volume.role),
        };
        log(&format!("fence: {words}"));
    }

    pub(super) fn tell_release(&self, question: u64, count: &Count) {
        if self.asking.release == Some(question) {
            log(&format!("votes released ({} of {})", count.agreed, count.total));
        } else if count.agreed > 0 && self.seen.in_sync() {
            log(&format!("a left-over vote was released ({})", count.agreed));
        }
    }

    /// What the last step has changed. Before it this node had no votes; it did not serve on without being elected.
    pub(super) fn tell_changes(&mut self, had_no_votes: bool, elected: bool) {
        let (peer, volume, seen) = (&self.settings.peer, &self.volume, self.seen);
        let (before, memory) = (self.files.before(), &self.core.memory);
        if std::mem::take(&mut self.told.fence_asked) {
            log(&format!("fence: asked as {}, {}, {}", volume.role, volume.connection, volume.disk));
        }
        if before.fault.is_some() && memory.fault.is_none() && seen.in_sync() {
            log(&format!("fault is over: in sync with {peer} again"));
        }
        if before.yield_until > 0 && memory.yield_until == 0 {
            let connected = if seen.peer_role == Role::Primary { "primary" } else { &volume.peer_disk };
            log(&format!("yield: {peer} is {}", if seen.connected() { connected } else { "lost" }));
        }
        if memory.taken && !before.taken {
            log(&format!("a majority of the witnesses names {peer} now"));
        }
        let only_here = seen.beside_missing_disk() || seen.disk == Disk::Missing || seen.peer_known_older();
        if had_no_votes && self.core.notes.votes.is_some() && only_here {
            let disks = format!("{}, the peer's {}", volume.disk, volume.peer_disk);
            log(&format!("the newest data are on this node's disk only ({disks}): it holds the votes until both are in sync again"));
        }
        if elected && self.core.outlasts() {
            let why = match self.wish {
                Wish::Fault => format!("keepalived sees a fault, but this node is healthy and {peer} is away"),
                _ => format!("keepalived gives way to {peer}, which the witnesses do not name"),
            };
            log(&format!("reconcile: {why}: serving on for {} s at most", self.core.times.elected_again() / 1000));
        }
    }
}
