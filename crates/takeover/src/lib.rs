#![doc = include_str!("../README.md")]
#![no_std]
#![forbid(unsafe_code)]
#![deny(clippy::indexing_slicing, clippy::unwrap_used, clippy::expect_used, clippy::panic, clippy::unreachable)]

extern crate alloc;

mod age;
mod events;
mod fault;
mod fence;
mod health;
mod lists;
mod peer;
mod person;
mod seen;
mod times;
mod votes;
mod words;
mod work;

use alloc::vec::Vec;

pub use events::{FaultCause, HealthProblem, RebootCause, StatusEvent};
pub use fault::Reason;
pub use lists::{Lists, Token, Verdict, Witnesses};
pub use peer::Data;
pub use seen::{Disk, Link, Ms, Role, Seen};
pub use times::Times;
pub use words::{Action, Input, News, Person, Reply, Step, Verb, Wish};

/// Kept over a reboot, on the system's disk.
#[derive(Clone, Default, PartialEq, Eq, Debug)]
pub struct Notes {
    /// The votes that this node has, until both masters are in sync.
    pub votes: Option<Token>,
    /// A person gave them, and the witnesses do not know yet.
    pub forced: bool,
    /// The peer's disk has changes that this one lacks.
    pub older: bool,
    /// The disk failed while this program did not run: the peer may have gone on since. The votes stay, so that nobody serves before both have met.
    pub unsure: bool,
    /// This node went on beside an outdated peer, and no witness knows of it. Whoever calls the core notes that.
    pub newest: bool,
    /// Stopped on purpose.
    pub down: bool,
    /// The minutes that this node has lived. On the disk under the volume: where that is rolled back, so is this.
    pub age: u64,
    /// The witnesses knew it older.
    pub rolled_back: bool,
}

/// Kept until the next boot, also where the program that holds the core ends. Times are uptimes.
#[derive(Clone, Default, Debug)]
pub struct Memory {
    pub wish: Wish,
    pub healthy: bool,
    pub serving: bool,
    /// Since when the peer is lost.
    pub lost: Option<Ms>,
    /// When the witnesses were asked last, and whether a majority answered.
    pub quorum: Option<(Ms, bool)>,
    /// In sync again, the peer may still have the votes: without it this node would be refused.
    pub peer_named: bool,
    /// A majority names the peer for the votes that this node had.
    pub taken: bool,
    pub fault: Option<(Ms, Reason)>,
    /// How many faults there were, and when the last one was.
    pub faults: (u32, Ms),
    /// When mfsmaster was started again after it had ended by itself.
    pub restarted: Option<Ms>,
    pub hold_until: Ms,
    pub restarting_until: Ms,
    pub yield_until: Ms,
    pub serve_on_until: Ms,
    /// The witnesses were asked how old this node is; a majority answered.
    pub age_asked: bool,
    pub age_known: bool,
    pub data: Data,
    /// DRBD was up since the boot.
    pub was_up: bool,
}

#[derive(Default)]
pub struct Core {
    pub notes: Notes,
    pub memory: Memory,
    pub times: Times,
    /// Somebody else promotes or demotes this node: as a pause.
    pub stands_back: bool,
    /// A file with notes or memory cannot be read, so they may lack a reason not to serve. A standby is unhealthy then, and claims no votes.
    pub state_unreadable: bool,
    /// The witnesses keep no age, so none is counted: a disk that was rolled back is not noticed.
    pub ageless: bool,
    lists: Lists,
    // The call that is under way.
    now: Ms,
    seen: Seen,
    out: Vec<Action>,
    // The peer and the witnesses.
    peer: peer::Peer,
    votes: votes::Votes,
    fence: Option<fence::Fence>,
    refused_until: Ms,
    age: age::Age,
    renews: bool,
    // The work.
    job: Option<work::Job>,
    rival: work::Rival,
    wished_at: Ms,
    promote_since: Ms,
    /// The witnesses agreed to this promotion.
    cleared: bool,
    /// mfsmaster ran at the last look.
    ran: bool,
    bad: u32,
    good: u32,
    deaf_since: Option<Ms>,
    elect_at: Ms,
}

const WITHDRAW_AFTER: Ms = 3_000;

impl Core {
    /// `me` differs on each master; `boot` grows with each start of the program, within a boot at least.
    pub fn new(me: u8, boot: u32, lists: Lists, notes: Notes, memory: Memory) -> Core {
        Core { notes, memory, lists, votes: votes::Votes::new(me, boot), ..Core::default() }
    }

    /// What the questions are about: `what_is_wrong`, `serves`, `by_right` and others.
    pub fn see(&mut self, now: Ms, seen: &Seen) {
        (self.now, self.seen) = (now, *seen);
    }

    /// Takes the uptime, what the node shows, and what happened; adds what is to be done.
    pub fn step(&mut self, now: Ms, seen: &Seen, input: Input, actions: &mut Vec<Action>) {
        // A look comes each second: more is time in which this machine got none.
        self.stood_still(now.saturating_sub(self.now + 2_000));
        self.see(now, seen);
        match input {
            Input::Look => self.look(),
            Input::Changed if seen.role != Role::Unknown => self.watch_peer(),
            Input::Changed => {}
            Input::Woken => self.woken(),
            Input::Learnt(news) => self.learn(news),
            Input::Wish(wish) => self.wished(wish),
            Input::Fence => self.fence(),
            Input::Answer { question, witness, reply } => self.answer(question, witness, reply),
            Input::Done { step, ok } => self.done(step, ok),
            Input::Person(person) => self.person(person),
            Input::Witnesses(lists) => self.lists = lists,
        }
        actions.append(&mut self.out);
    }

    fn look(&mut self) {
        self.end_yield();
        self.publish_serving();
        if self.seen.role == Role::Unknown {
            self.bring_up();
        } else {
            self.watch_peer();
        }
        self.fence_goes_on();
        self.watch_master();
        self.watch_address();
        self.woken();
        self.judge_health();
        self.watch_election();
    }

    fn woken(&mut self) {
        self.promote();
        self.stop_loading();
        if !self.is_as_requested() {
            self.reconcile();
        }
    }

    fn learn(&mut self, news: News) {
        match news {
            News::Ended => {
                // A look may have seen it first.
                self.ran |= !self.is_faulty();
                self.watch_master();
            }
            News::Stopped => self.ran = false,
            News::PeerStores => self.wait_for_peer(),
            News::NoReboot => self.give_up_demotion(),
            News::GaveUp => self.peer.waited = true,
        }
    }

    /// Somebody may remove the address from the active node, or add it to the standby.
    fn watch_address(&mut self) {
        // Cut off from everybody: nobody shall meet two masters with the address when the line is back.
        let cut_off = !self.by_right() && self.memory.lost.is_some_and(|at| self.now >= at + WITHDRAW_AFTER);
        if cut_off && self.seen.address {
            return self.act(Action::Do(Step::DropAddress));
        }
        if self.paused() {
            return;
        }
        let idle = self.job.is_none() && self.fence.is_none();
        let serves = idle && self.memory.wish == Wish::Master && self.seen.listens && self.by_right() && self.surely_newest();
        match self.seen.role {
            Role::Primary if serves && !self.seen.address => self.act(Action::Do(Step::Address)),
            // With the volume mounted it is Primary, also where DRBD could not be asked.
            Role::Unknown if self.seen.mounted => {}
            Role::Secondary | Role::Unknown if self.seen.address => self.act(Action::Do(Step::DropAddress)),
            _ => {}
        }
    }

    fn act(&mut self, action: Action) {
        self.out.push(action);
    }
}
