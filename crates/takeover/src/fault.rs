//! What keeps a node from serving for a while, and mfsmaster's ends, of which not each is a fault.

use crate::Core;
use crate::events::{FaultCause, StatusEvent};
use crate::seen::{Disk, Ms, Role};
use crate::words::{Action, Step, Wish};

/// Why a node does not serve for a while.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub enum Reason {
    PeerLost,
    /// The peer did not step down.
    PeerStays,
    PeerHasVotes,
    Other,
}

const HEARD_WITHIN: Ms = 5_000;
const FORGOTTEN_AFTER: Ms = 900_000;
/// mfsmaster is started again where it ended, but not twice within this time.
const RESTART_AGAIN: Ms = 600_000;
const RESTART_AGAIN_ALONE: Ms = 20_000;

impl Core {
    /// Longer each time, so that two failing nodes do not spin.
    pub(crate) fn set_fault(&mut self, reason: Reason, cause: FaultCause) {
        let (count, at) = self.memory.faults;
        let count = if self.now < at + FORGOTTEN_AFTER { count } else { 0 };
        self.memory.faults = (count + 1, self.now);
        self.memory.fault = Some((self.now + (20_000 << count.min(4)), reason));
        self.act(Action::Tell(StatusEvent::FaultRaised(cause)));
        self.set_healthy(false);
    }
    pub(crate) fn is_faulty(&self) -> bool {
        self.memory.fault.is_some_and(|(until, _)| self.now < until)
    }
    /// keepalived has yet to hear of the fault. Each promotion until then would make it twice as long.
    pub(crate) fn just_failed(&self) -> bool {
        self.is_faulty() && self.now < self.memory.faults.1 + HEARD_WITHIN
    }
    /// A standby that was refused must be there as soon as it is in sync, or the next loss of the active node finds nobody.
    pub(crate) fn end_refusal(&mut self) {
        let over = match self.memory.fault {
            Some((_, Reason::PeerLost | Reason::PeerHasVotes)) => true,
            Some((_, Reason::PeerStays)) => self.seen.peer_role == Role::Secondary,
            _ => false,
        };
        if over {
            self.memory.fault = None;
        }
    }

    pub(crate) fn watch_master(&mut self) {
        let ended = self.ran && !self.seen.runs;
        self.ran = self.seen.runs;
        if self.memory.wish != Wish::Master || self.job.is_some() || self.paused() || self.notes.down {
            return;
        }
        if ended {
            if self.may_restart() {
                self.memory.restarted = Some(self.now);
                self.act(Action::Tell(StatusEvent::MasterRestarting));
                self.reconcile();
            } else if !self.is_faulty() {
                self.set_fault(Reason::Other, FaultCause::MasterExited);
            }
        } else if self.seen.runs && self.seen.sleeps && !self.is_faulty() {
            if self.may_restart() {
                self.act(Action::Tell(StatusEvent::MasterHangs));
            } else {
                self.set_fault(Reason::Other, FaultCause::MasterHung);
            }
            self.act(Action::Do(Step::Kill));
        }
    }
    /// Only where nothing else is wrong. Where nobody could take over it is tried sooner.
    pub fn may_restart(&self) -> bool {
        let seen = self.seen;
        let pause = if seen.beside_good_peer() { RESTART_AGAIN } else { RESTART_AGAIN_ALONE };
        let sound = seen.primary() && seen.disk == Disk::UpToDate && seen.mounted && seen.writable;
        sound && self.memory.restarted.is_none_or(|at| self.now >= at + pause)
    }
    /// Where it ended a moment ago and is about to be started: a busy machine needs more than one look for that.
    pub(crate) fn starts_again(&self) -> bool {
        self.memory.restarted.is_some_and(|at| self.now < at + 5_000)
    }
}
