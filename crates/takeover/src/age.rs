//! A disk that was rolled back to a snapshot looks in sync to DRBD, which copies only what changed since the peer was lost. So a master counts its
//! minutes, on the disk under the volume and with the witnesses, and asks them before DRBD comes up. One that is younger than they remember was
//! rolled back. A snapshot of the last minute is not noticed.

use crate::Core;
use crate::events::StatusEvent;
use crate::seen::{Disk, Ms, Role};
use crate::votes::Why;
use crate::words::{Action, Step, Verb};

/// After a power cut of everything the witnesses may be the last to be back. Without them DRBD comes up after this uptime.
const WAITS_FOR_WITNESSES: Ms = 120_000;
const GROWS_EVERY: Ms = 60_000;

#[derive(Default)]
pub(crate) struct Age {
    grows_at: Ms,
    tell: bool,
    /// When DRBD is brought up again, or the witnesses are asked who serves.
    up_at: Ms,
    /// What each witness knew last of the peer, and when one knew it older than before.
    peer: [Option<u64>; 16],
    peer_grew: Option<Ms>,
}

impl Age {
    pub(crate) fn peer_is(&mut self, now: Ms, witness: u8, age: u64) {
        let known = self.peer.get_mut(usize::from(witness)).and_then(|known| known.replace(age));
        if known.is_some_and(|before| age > before) {
            self.peer_grew = Some(now);
        }
    }
}

impl Core {
    /// DRBD is not up. One that was taken down since the boot was so by somebody, who has reasons.
    pub(crate) fn bring_up(&mut self) {
        if self.memory.was_up || self.votes_busy() || self.now < self.age.up_at {
            return;
        }
        if !self.memory.age_known && self.lists.all() != 0 && self.now < WAITS_FOR_WITNESSES {
            self.ask(Why::Age, Verb::Age, self.notes.age, 0, 3_000);
        } else if self.notes.rolled_back {
            // Connected it would pass for good.
            self.age.up_at = self.now + 5_000;
            self.ask(Why::Renew, Verb::Get, 0, 0, self.times.witness);
        } else {
            self.age.up_at = self.now + 30_000;
            self.act(Action::Do(Step::Up));
        }
    }

    pub(crate) fn grow_older(&mut self) {
        if self.notes.rolled_back {
            // Noticed late: the witnesses were away at the boot. Connected it would pass for good.
            if self.seen.role == Role::Secondary && self.job.is_none() {
                self.memory.was_up = false;
                self.act(Action::Do(Step::Down));
            }
        } else if self.ageless || self.seen.disk == Disk::Missing {
            // Nobody takes a note.
        } else if self.age.tell || !self.memory.age_known {
            // By now the disk has it: the witnesses never know more than an honest one.
            if !self.votes_busy() {
                self.age.tell = false;
                self.ask(Why::Age, Verb::Age, self.notes.age, 0, self.times.witness);
            }
        } else if self.now >= self.age.grows_at && self.seen.disk >= Disk::Consistent {
            (self.age.grows_at, self.age.tell) = (self.now + GROWS_EVERY, true);
            self.notes.age += 1;
            self.act(Action::Keep);
        }
    }
    /// What a majority does not know is asked again before it grows.
    pub(crate) fn aged(&mut self, told: u64, known: u64, quorate: bool) {
        self.memory.age_asked = true;
        self.memory.age_known = quorate;
        if known > told && !self.notes.rolled_back {
            (self.notes.rolled_back, self.notes.age, self.age.up_at) = (true, known, 0);
            self.act(Action::Keep);
            self.act(Action::Tell(StatusEvent::DiskRolledBack));
        }
    }
    /// Copying all from the peer ends what this node has. So the peer must have the votes, and grow older, which only one with sound data does.
    /// Both may have been rolled back: then a person has to choose.
    pub(crate) fn peer_judged(&mut self, named: bool) {
        let lives = self.age.peer_grew.is_some_and(|at| self.now < at + GROWS_EVERY);
        if named && lives && self.job.is_none() && !self.renews {
            self.renews = true;
            self.act(Action::Do(Step::Renew));
        }
    }
    pub(crate) fn renewed(&mut self, ok: bool) {
        self.renews = false;
        if ok {
            self.notes.rolled_back = false;
            self.act(Action::Keep);
        }
    }
}
