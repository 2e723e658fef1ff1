//! The work: this node becomes what keepalived wants, step by step.

use crate::Core;
use crate::events::{FaultCause, RebootCause, StatusEvent};
use crate::fault::Reason;
use crate::seen::{Disk, Ms, Role};
use crate::votes::Why;
use crate::words::{Action, Step, Wish};

/// A peer that was seen to store its metadata gets that much more.
const STORES_ON: Ms = 20_000;

/// What is under way.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub(crate) enum Job {
    /// The next step, and whether it, or a question before it, has begun.
    Promote(Step, bool),
    Demote(Step),
    /// mfsmaster alone, for a person.
    Restart(Step),
}

/// keepalived gives way to a node that may not be able to serve.
#[derive(Clone, Copy, PartialEq, Eq, Default, Debug)]
pub(crate) enum Rival {
    #[default]
    No,
    Asked,
    /// This node serves on until then: it may be elected again. Only once: an election ends this.
    Until(Ms),
}

impl Core {
    /// A promotion, a demotion or a restart is under way.
    pub fn works(&self) -> bool {
        self.job.is_some()
    }
    /// mfsmaster is being started, and that is still wanted.
    pub fn starts(&self) -> bool {
        matches!(self.job, Some(Job::Promote(Step::Start, true) | Job::Restart(Step::Start)))
    }
    /// Elected, it waits for the peer to step down.
    pub fn waits_for_peer(&self) -> bool {
        self.job == Some(Job::Promote(Step::Primary, false)) && self.seen.connected() && self.seen.peer_role == Role::Primary
    }
    /// Not elected, it serves on for a while.
    pub fn outlasts(&self) -> bool {
        matches!(self.rival, Rival::Until(until) if self.now < until)
    }
    pub(crate) fn wait_for_peer(&mut self) {
        if self.waits_for_peer() {
            self.promote_since = self.promote_since.max((self.now + STORES_ON).saturating_sub(self.times.promote + self.times.stop));
        }
    }
    /// The next look begins anew.
    pub(crate) fn give_up_demotion(&mut self) {
        self.job = self.job.filter(|job| !matches!(job, Job::Demote(_)));
    }

    pub(crate) fn wished(&mut self, wish: Wish) {
        // keepalived begins as backup before anybody was elected.
        let begins = wish == Wish::Backup && matches!(self.memory.wish, Wish::Nothing | Wish::Stop | Wish::Undecided);
        self.memory.wish = if begins { Wish::Undecided } else { wish };
        self.wished_at = self.now;
        if wish == Wish::Master {
            self.rival = Rival::No;
        }
        self.stop_loading();
        self.reconcile();
    }
    /// Loading the metadata takes minutes. It ends when nobody wants it any more.
    pub(crate) fn stop_loading(&mut self) {
        let loads = self.job == Some(Job::Promote(Step::Start, true));
        if loads && (self.notes.down || (self.memory.wish != Wish::Master && !self.outlasts_rival())) {
            self.job = None;
            self.reconcile();
        }
    }

    /// A mfsmaster that died is not missing here: see `watch_master`.
    pub fn is_as_requested(&self) -> bool {
        let serves = self.seen.primary() || self.seen.mounted;
        match self.memory.wish {
            _ if self.notes.down => !serves,
            Wish::Nothing => true,
            Wish::Master => self.seen.primary() && self.seen.mounted,
            Wish::Undecided => !self.seen.primary(),
            Wish::Backup | Wish::Fault | Wish::Stop => !serves,
        }
    }

    pub(crate) fn reconcile(&mut self) {
        if self.job.is_some() || self.paused() {
            return;
        }
        match self.memory.wish {
            _ if self.notes.down => self.demote(),
            Wish::Nothing => {}
            Wish::Master => {
                let serves = self.seen.primary() && self.seen.mounted && self.seen.listens;
                if !serves && !self.just_failed() {
                    (self.promote_since, self.cleared) = (self.now, false);
                    self.job = Some(Job::Promote(Step::Primary, false));
                    self.promote();
                }
            }
            // Whoever serves gets the time of an election to be confirmed.
            Wish::Undecided if self.seen.primary() && self.now < self.wished_at + self.times.settle => {}
            Wish::Undecided => {
                self.memory.wish = Wish::Backup;
                self.reconcile();
            }
            Wish::Backup | Wish::Fault => {
                let serves_on = self.seen.primary() && self.now < self.memory.serve_on_until;
                if !serves_on && !self.outlasts_rival() {
                    self.demote();
                }
            }
            Wish::Stop => self.demote(),
        }
    }

    /// Without its peer, a master that serves by right does not step down at once: nobody else could serve, and large metadata take minutes to load.
    fn outlasts_rival(&mut self) -> bool {
        // One that was started by hand only listens.
        let alone = self.seen.primary() && !self.seen.connected() && (self.seen.runs || self.seen.listens);
        if self.rival == Rival::No && alone {
            if self.memory.wish == Wish::Fault {
                // Only keepalived sees a fault, as of a cable that is out for a moment.
                self.rival_waited_for(self.memory.healthy && self.by_right() && self.confirmed());
            } else if let Some(token) = self.notes.votes {
                self.rival = Rival::Asked;
                self.claim(Why::Rival, token, 0, 2_000);
            }
        }
        match self.rival {
            Rival::No => false,
            Rival::Asked => true,
            Rival::Until(until) => self.now < until,
        }
    }
    fn rival_waited_for(&mut self, by_right: bool) {
        self.rival = Rival::Until(if by_right { self.now + self.times.elected_again() } else { self.now });
    }
    pub(crate) fn rival_judged(&mut self, agreed: bool) {
        // Else this node was elected again meanwhile.
        if self.rival == Rival::Asked {
            self.rival_waited_for(agreed);
        }
        self.stop_loading();
        self.reconcile();
    }

    /// Begins the next step of a promotion, where none is under way.
    pub(crate) fn promote(&mut self) {
        let Some(Job::Promote(step, false)) = self.job else { return };
        if self.memory.wish != Wish::Master || self.notes.down {
            self.job = None;
            return self.reconcile();
        }
        let seen = self.seen;
        if step == Step::Primary && !seen.primary() {
            if seen.connected() && seen.peer_role == Role::Primary {
                // The peer steps down: it gets the time it may need for that.
                if self.now >= self.promote_since + self.times.promote + self.times.stop {
                    self.promotion_failed(Reason::PeerStays, FaultCause::PeerStaysPrimary);
                }
                return;
            }
            if !seen.connected() {
                self.memory.lost.get_or_insert(self.now);
            }
        }
        if matches!(step, Step::Primary | Step::Mount | Step::Start) {
            // Through the peer's disk it could serve, but that one may be the older.
            // DRBD also promotes the target of a resync, which may have begun after the election.
            let is_behind = seen.connected() && matches!(seen.disk, Disk::Inconsistent | Disk::Outdated);
            if self.lacks_changes() || seen.disk == Disk::Missing || is_behind {
                return self.promotion_failed(Reason::PeerHasVotes, FaultCause::LocalDataStale);
            }
            // DRBD asks for no votes where it takes the peer's data for older, nor beside a peer without a disk. That one may have connected while
            // this node became Primary.
            let unasked = seen.beside_missing_disk() || (!seen.connected() && seen.peer_known_older());
            if unasked && !(self.cleared && self.surely_newest()) && self.lists.all() != 0 {
                self.job = Some(Job::Promote(step, true));
                let token = self.claim_token();
                return self.claim(Why::Promote, token, 0, self.times.witness);
            }
        }
        let step = if step == Step::Primary && seen.primary() { Step::Address } else { step };
        self.job = Some(Job::Promote(step, true));
        self.act(Action::Do(step));
    }
    pub(crate) fn promotion_judged(&mut self, agreed: bool, refused: bool) {
        let Some(Job::Promote(step, true)) = self.job else { return };
        // A standby that was shut down cleanly needs no witnesses. Beside a disk that is missing they alone know whose data are newer.
        if agreed || (!refused && !self.seen.connected()) {
            self.cleared = true;
            self.job = Some(Job::Promote(step, false));
            self.promote();
        } else {
            self.promotion_failed(Reason::PeerHasVotes, FaultCause::VotesDenied);
        }
    }
    fn promotion_failed(&mut self, reason: Reason, cause: FaultCause) {
        self.job = None;
        self.set_fault(reason, cause);
        self.demote();
    }

    fn demote(&mut self) {
        if self.seen.primary() || self.seen.mounted || self.seen.runs {
            if self.fence.is_some() {
                // What DRBD holds back must not be acknowledged when the peer is back, which may have served meanwhile.
                self.act(Action::Do(Step::Kill));
            }
            self.job = Some(Job::Demote(Step::Stop));
            self.act(Action::Do(Step::Stop));
        }
    }

    pub(crate) fn done(&mut self, step: Step, ok: bool) {
        match self.job {
            _ if step == Step::Renew => self.renewed(ok),
            _ if step == Step::Reconnect && !ok => self.not_connected(),
            Some(Job::Promote(at, true)) if at == step => self.promoted(step, ok),
            Some(Job::Demote(at)) if at == step => {
                if !ok {
                    // It must not stand in the peer's way.
                    self.act(Action::Reboot(RebootCause::DemotionFailed));
                } else if step == Step::Secondary {
                    self.job = None;
                    self.act(Action::Tell(StatusEvent::Demoted));
                    self.reconcile();
                } else {
                    let next = after(step);
                    self.job = Some(Job::Demote(next));
                    self.act(Action::Do(next));
                }
            }
            Some(Job::Restart(at)) if at == step => {
                if ok && step == Step::Stop {
                    self.job = Some(Job::Restart(Step::Start));
                    return self.act(Action::Do(Step::Start));
                }
                (self.job, self.memory.restarting_until) = (None, 0);
                self.ran = ok;
                if !ok {
                    self.set_fault(Reason::Other, FaultCause::RestartFailed);
                }
                self.reconcile();
            }
            _ => {}
        }
    }
    fn promoted(&mut self, step: Step, ok: bool) {
        if ok && step == Step::Start {
            self.job = None;
            self.act(Action::Tell(StatusEvent::Promoted));
            self.reconcile();
        } else if ok {
            self.job = Some(Job::Promote(after(step), false));
            self.promote();
        } else if step == Step::Primary && self.now < self.promote_since + self.times.promote {
            // Again at the next look.
            self.job = Some(Job::Promote(step, false));
        } else {
            let lost = step == Step::Primary && !self.seen.connected();
            self.promotion_failed(if lost { Reason::PeerLost } else { Reason::Other }, FaultCause::PromotionStepFailed);
        }
    }
}

/// The address goes after the master: what is in flight to the chunkservers still needs it.
fn after(step: Step) -> Step {
    match step {
        Step::Primary => Step::Address,
        Step::Address => Step::Mount,
        Step::Mount => Step::Start,
        Step::Stop => Step::DropAddress,
        Step::DropAddress => Step::Unmount,
        _ => Step::Secondary,
    }
}
