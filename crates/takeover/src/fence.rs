//! DRBD's question: may this node go on, or become Primary, without its peer?

use crate::Core;
use crate::events::{RebootCause, StatusEvent};
use crate::lists::Token;
use crate::seen::Ms;
use crate::votes::Why;
use crate::words::Action;

/// DRBD asks several times for one promotion. A refusal holds for all of them.
const REFUSED_FOR: Ms = 3_000;

/// DRBD waits for an answer.
pub(crate) struct Fence {
    token: Token,
    began: Ms,
    until: Ms,
    /// The last try was in vain: again at the next look.
    again: bool,
    /// Time is over. What this claim got is given back, and must not count any more.
    given_up: bool,
}

impl Core {
    /// DRBD waits for an answer.
    pub fn asks(&self) -> bool {
        self.fence.is_some()
    }

    pub(crate) fn fence(&mut self) {
        let serves = self.seen.primary();
        if !serves && self.state_unreadable {
            return self.act(Action::Fenced(false));
        }
        if self.notes.forced || self.lists.all() == 0 {
            // Nobody can judge, but a person. The one that serves goes on, the other one never takes over by itself.
            return self.act(Action::Fenced(serves || self.notes.forced));
        }
        if !serves && self.now < self.refused_until {
            return self.act(Action::Fenced(false));
        }
        let token = self.claim_token();
        self.fence = Some(Fence { token, began: self.now, until: self.now + self.times.fence, again: false, given_up: false });
        let after = if serves { 0 } else { *self.memory.lost.get_or_insert(self.now) + self.times.head_start };
        self.claim(Why::Fence, token, after, self.times.witness);
    }

    /// A machine that stood still could not ask. That time does not count, as long again as the whole at most.
    pub(crate) fn stood_still(&mut self, time: Ms) {
        if let Some(fence) = &mut self.fence {
            fence.until = (fence.until + time).min(fence.began + 2 * self.times.fence);
        }
    }

    /// A look while DRBD waits.
    pub(crate) fn fence_goes_on(&mut self) {
        let now = self.now;
        let Some(fence) = &mut self.fence else { return };
        if self.seen.connected() {
            let token = fence.token;
            return self.peer_is_back(token);
        }
        // Votes were won meanwhile: by a person, or by DRBD's handler while this program stood still.
        if self.notes.votes.is_some_and(|votes| votes != fence.token) {
            return self.end_fence(true);
        }
        let (token, again, left) = (fence.token, fence.again, fence.until.saturating_sub(now));
        fence.again = false;
        if self.seen.primary() && left == 0 {
            self.give_up();
        } else if again {
            self.claim(Why::Fence, token, 0, left.max(2_000).min(self.times.witness));
        }
    }

    /// A claim for DRBD's question has ended.
    pub(crate) fn fence_claimed(&mut self, token: Token, agreed: bool, refused: bool) {
        let Some(fence) = self.fence.as_mut().filter(|fence| fence.token == token && !fence.given_up) else {
            // Of an earlier loss of the peer, or too late. Votes that nobody needs any more could outlive a disk that fails next.
            return self.give_up_claim(token);
        };
        if self.seen.connected() {
            self.peer_is_back(token);
        } else if agreed {
            self.note_votes(token);
            // After a yes DRBD takes the peer's data for older, as if it had asked nobody.
            self.cleared = true;
            self.act(Action::Tell(StatusEvent::VotesWon));
            self.end_fence(true);
        } else if !self.seen.primary() {
            self.refused_until = self.now + REFUSED_FOR;
            self.give_up_claim(token);
            self.end_fence(false);
        } else if refused {
            self.end_fence(false);
            self.act(Action::Reboot(RebootCause::PeerHoldsVotes));
        } else {
            fence.again = true;
        }
    }
    fn peer_is_back(&mut self, token: Token) {
        self.act(Action::Tell(StatusEvent::PeerReturned));
        self.give_up_claim(token);
        self.end_fence(false);
    }
    /// At the first look after its time this Primary gives back what it got; at the next one it reboots.
    fn give_up(&mut self) {
        let Some(fence) = &mut self.fence else { return };
        let (token, given_up) = (fence.token, core::mem::replace(&mut fence.given_up, true));
        if given_up {
            self.end_fence(false);
            self.act(Action::Reboot(RebootCause::QuorumTimeout));
        } else {
            self.give_up_claim(token);
        }
    }
    pub(crate) fn end_fence(&mut self, go_on: bool) {
        self.fence = None;
        self.act(Action::Fenced(go_on));
    }
}

#[cfg(test)]
mod tests {
    use alloc::vec::Vec;

    use crate::{Action, Core, Disk, Input, Lists, Memory, Notes, Reply, Role, Seen, Step, Wish};

    fn step(core: &mut Core, seen: &Seen, input: Input) -> Vec<Action> {
        let mut actions = Vec::new();
        core.step(1_000, seen, input, &mut actions);
        actions
    }

    #[test]
    fn a_takeover_asks_the_witnesses_once() {
        let mut core = Core::new(1, 1, Lists { now: 1, ..Lists::default() }, Notes::default(), Memory::default());
        let lost = Seen { role: Role::Secondary, disk: Disk::UpToDate, ..Seen::default() };
        assert_eq!(step(&mut core, &lost, Input::Wish(Wish::Master)), [Action::Do(Step::Primary)]);
        let yes = Reply::Says { yes: true, own: None, other: false, age: 0 };
        let mut answered = Vec::new();
        for action in step(&mut core, &lost, Input::Fence) {
            if let Action::Ask { question, witness, .. } = action {
                answered.extend(step(&mut core, &lost, Input::Answer { question, witness, reply: yes }));
            }
        }
        assert_eq!(answered.last(), Some(&Action::Fenced(true)));
        let primary = Seen { role: Role::Primary, peer_disk: Disk::Outdated, ..lost };
        for (done, next) in [(Step::Primary, Step::Address), (Step::Address, Step::Mount), (Step::Mount, Step::Start)] {
            assert_eq!(step(&mut core, &primary, Input::Done { step: done, ok: true }), [Action::Do(next)]);
        }
    }
}
