//! What people want: pauses, planned moves, stops, and to take over by force.

use crate::Core;
use crate::events::{FaultCause, StatusEvent};
use crate::fault::Reason;
use crate::seen::{Disk, Role};
use crate::votes::Why;
use crate::words::{Action, Person, Step, Verb};
use crate::work::Job;

impl Core {
    pub fn paused(&self) -> bool {
        self.stands_back || self.now < self.memory.hold_until || self.now < self.memory.restarting_until
    }

    /// A refusal changes nothing.
    pub(crate) fn person(&mut self, person: Person) {
        let (now, seen) = (self.now, self.seen);
        let moves = seen.primary() && seen.in_sync() && !self.paused() && self.job.is_none() && !self.notes.down;
        let allowed = match person {
            Person::Yield(_) => moves,
            Person::LetGo => now < self.memory.yield_until && seen.beside_good_peer(),
            Person::Decline => !seen.primary(),
            Person::Restart => seen.primary() && self.job.is_none(),
            Person::StayDown => !self.paused(),
            // One without a disk can serve nobody, and may still have the votes.
            Person::Seize | Person::Alone => !seen.connected() || (seen.peer_role != Role::Primary && seen.beside_missing_disk()),
            Person::AcceptLoss => !seen.connected(),
            Person::Restored => seen.disk == Disk::UpToDate,
            Person::GiveBack => seen.in_sync(),
            Person::Moved | Person::Hold(_) | Person::Release | Person::ComeBack => true,
        };
        if !allowed {
            return self.act(Action::Tell(StatusEvent::CommandRefused));
        }
        match person {
            Person::Yield(time) => {
                (self.memory.yield_until, self.memory.serve_on_until) = (now + time, now + time + self.times.elected_again());
                self.set_healthy(false);
            }
            Person::LetGo => {
                self.memory.serve_on_until = 0;
                self.reconcile();
            }
            Person::Moved => {
                self.memory.yield_until = 0;
                // Where nobody was elected it serves until keepalived has elected it again.
                self.memory.serve_on_until = if now < self.memory.serve_on_until { now + self.times.elected_again() } else { 0 };
            }
            Person::Decline => self.set_fault(Reason::Other, FaultCause::Declined),
            Person::Hold(time) => self.memory.hold_until = now + time,
            Person::Release => {
                self.memory.hold_until = 0;
                self.reconcile();
            }
            Person::Restart => {
                self.memory.restarting_until = now + self.times.stop + 330_000;
                self.job = Some(Job::Restart(Step::Stop));
                self.act(Action::Do(Step::Stop));
            }
            Person::StayDown | Person::ComeBack => {
                self.notes.down = person == Person::StayDown;
                self.act(Action::Keep);
                if self.notes.down {
                    self.set_healthy(false);
                } else {
                    self.memory.fault = None;
                }
                self.reconcile();
            }
            Person::Seize => self.seize(),
            Person::GiveBack => self.give_back(),
            Person::Alone => {
                (self.refused_until, self.memory.fault, self.notes.forced) = (0, None, true);
                let token = self.claim_token();
                self.note_votes(token);
                if self.fence.is_some() {
                    self.end_fence(true);
                }
            }
            Person::AcceptLoss | Person::Restored => {
                (self.notes.older, self.notes.unsure, self.notes.rolled_back) = (false, false, false);
                self.act(Action::Keep);
                if seen.beside_missing_disk() {
                    self.seize();
                }
            }
        }
    }
    fn seize(&mut self) {
        (self.refused_until, self.memory.fault) = (0, None);
        let token = self.claim_token();
        self.untidy();
        self.ask(Why::Seize, Verb::Seize, token, 0, self.times.witness);
    }

    /// Whether this node still makes way for its peer. Once the peer is Primary, lost or behind, this node must be healthy again: it is the
    /// standby, or the only one that can serve.
    pub(crate) fn yields(&self) -> bool {
        let waits = self.seen.beside_good_peer() && self.seen.peer_role != Role::Primary;
        self.now < self.memory.yield_until && waits
    }
    pub(crate) fn end_yield(&mut self) {
        if !self.yields() {
            self.memory.yield_until = 0;
        }
    }
}
