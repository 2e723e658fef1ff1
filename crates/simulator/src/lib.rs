//! Plays schedules of faults against the takeover: two masters, their witnesses, the network between them, and people.
//! A seed gives the same run on every machine. `make simulate` runs many, and tells one as a timeline.
//!
//! Here is the world, and the order in which things happen in it.
#![forbid(unsafe_code)]

mod client;
mod conduct;
mod drbd;
mod earlier;
pub mod faults;
mod happen;
mod keepalived;
mod meetings;
mod node;
mod odds;
mod pace;
pub mod random;
mod records;
mod resync;
mod undone;
mod verdict;
mod witness;

use std::cmp::Reverse;
use std::collections::BinaryHeap;

use takeover::{Input, Lists, Ms, Step, Token, Verb, Witnesses};

pub use verdict::{Kind, Violation};

use client::Client;
use faults::{Fault, Who};
use happen::Mover;
use node::Node;
use random::Random;
use verdict::Verdict;
use witness::Witness;

pub const MASTERS: usize = 2;
pub const WITNESSES: usize = 5;
pub const MACHINES: usize = MASTERS + WITNESSES;
/// The others wait until the witnesses change.
pub const FIRST_WITNESSES: Witnesses = 0b0_0111;
pub const NAMES: [&str; MACHINES] = ["node1", "node2", "witness1", "witness2", "witness3", "witness4", "witness5"];

/// Faults begin after this.
pub const CALM_START: Ms = 40_000;

/// Far more than any run has.
const MOST_EVENTS: u64 = 1_000_000;

/// A question on its way to a witness.
#[derive(Clone, Copy, Debug)]
pub struct Ask {
    pub question: u64,
    pub witness: u8,
    pub verb: Verb,
    pub token: Token,
    /// Only while the peer is lost.
    pub if_lost: bool,
    /// Who does not know it yet: asked with a secret of before the change.
    pub patience: Ms,
}

/// What happens on a master that is on.
#[derive(Clone, Copy, Debug)]
pub enum Here {
    DrbdStarts,
    KeepalivedStarts,
    Look,
    /// DRBD looks whether its peer is there.
    Drbd,
    /// keepalived's next turn, if no other was made since.
    Vrrp(u32),
    Advert {
        priority: u32,
    },
    Input(Input),
    Connects(Ask),
    Asks(Ask),
    StepEnds {
        step: Step,
        number: u32,
        waited: Ms,
    },
    Acknowledged {
        session: u64,
        record: u32,
    },
    Kept,
    ProgramStarts,
}

#[derive(Clone, Copy, Debug)]
pub enum Event {
    /// Of one boot of a master: what is under way when the power goes never happens.
    Here(usize, u32, Here),
    PowerOn(usize, u32),
    Asked {
        from: usize,
        boot: u32,
        ask: Ask,
    },
    Written {
        from: usize,
        boot: u32,
        witness_boot: u32,
        ask: Ask,
        vote: Option<(usize, Token)>,
    },
    Copy {
        from: usize,
        session: u64,
        record: u32,
    },
    /// The peer has all data; then this side hears of it.
    Synced {
        source: usize,
        session: u64,
    },
    SyncHeard {
        source: usize,
        session: u64,
    },
    Client,
    Snapshot(usize),
    Begins(usize),
    Ends(usize),
    /// The person who moves the master looks whether the other one was elected.
    Mover(Mover),
    ComesBack(usize),
    Forced(usize),
    /// A person said that this one goes on alone: the other machine stays off until the witnesses know.
    Heard(usize),
    /// A person looks after a master that was rolled back.
    Chosen,
    /// A master that is being shut down is off as soon as everything has stopped.
    Halts {
        node: usize,
        boot: u32,
        until: Ms,
    },
    WitnessesKnown(usize, Lists),
    OldLists,
    /// By now this master has to serve, unless there was another fault.
    Due {
        other: usize,
        faults: u32,
        kind: Kind,
    },
}

struct Entry {
    at: Ms,
    serial: u64,
    event: Event,
}
impl PartialEq for Entry {
    fn eq(&self, other: &Self) -> bool {
        self.serial == other.serial
    }
}
impl Eq for Entry {}
impl PartialOrd for Entry {
    fn partial_cmp(&self, other: &Self) -> Option<std::cmp::Ordering> {
        Some(self.cmp(other))
    }
}
impl Ord for Entry {
    fn cmp(&self, other: &Self) -> std::cmp::Ordering {
        (self.at, self.serial).cmp(&(other.at, other.serial))
    }
}

/// A fault, when it begins, and for how long.
#[derive(Clone, Debug)]
pub struct Planned {
    pub at: Ms,
    pub fault: Fault,
    pub time: Ms,
}

#[derive(Default)]
pub struct World {
    pub random: Random,
    pub now: Ms,
    pub serial: u64,
    queue: BinaryHeap<Reverse<Entry>>,
    pub nodes: [Node; MASTERS],
    pub witnesses: [Witness; WITNESSES],
    pub lists: Lists,

    /// How many faults cut the way from one machine to another.
    pub cut: [[u8; MACHINES]; MACHINES],
    pub adverts_cut: [u8; MASTERS],
    pub unplugged: [u8; MASTERS],
    pub delay: Ms,
    pub lost_packets: u64,

    pub drbd_9: bool,
    /// This master has the scripts of the version before: see `earlier.rs`.
    pub earlier: Option<usize>,
    pub loading: Ms,

    pub schedule: Vec<Planned>,
    /// Those under way, those that have begun, and when the last change was.
    pub faults_now: u32,
    pub faults: u32,
    pub last_change: Ms,
    /// The same of those that are not keepalived's alone; or until when a slow witness writes.
    pub disturbed: Ms,
    /// One of them can be a cause for the service to move; and it is no mild one that came alone.
    pub causes: bool,
    pub may_move: bool,
    /// The master that a person has not let go yet in a planned move, and how many faults there were then.
    pub serves_on: Option<(usize, u32)>,
    /// The same until the move has run out.
    pub yields: Option<(usize, u32)>,
    /// When the last fault ends, and when the run does.
    over: Ms,
    pub end: Ms,
    watched: bool,

    /// Since when both masters have the address, although they reach each other.
    pub doubled: Option<Ms>,
    pub client: Client,
    pub verdict: Verdict,
    /// What happened, if anybody wants to read it.
    pub timeline: Option<Vec<String>>,
    said: Vec<((String, String), Ms)>,
}

/// `tell!(world, who, "…")` adds a line to the timeline, if it is wanted.
#[macro_export]
macro_rules! tell {
    ($world:expr, $who:expr, $($text:tt)*) => {
        if $world.timeline.is_some() {
            let line = format!($($text)*);
            $world.add_line($who, &line);
        }
    };
}

impl World {
    /// The cluster of a seed, with its faults.
    pub fn new(seed: u64) -> World {
        let mut world = World::with(Random(seed), Vec::new());
        world.plan();
        world
    }
    /// A cluster with these faults. What else is random comes from the seed.
    pub fn with(mut random: Random, schedule: Vec<Planned>) -> World {
        let (least, most) = random.weighted(odds::LOADING);
        let loading = random.range(least, most);
        let drbd_9 = random.one_in(odds::DRBD_9);
        let lists = Lists { now: FIRST_WITNESSES, ..Lists::default() };
        let mut world = World { random, loading, drbd_9, lists, ..World::default() };
        for witness in &mut world.witnesses {
            witness.on = true;
        }
        for (node, this) in world.nodes.iter_mut().enumerate() {
            *this = Node::new(node, lists);
        }
        for node in 0..MASTERS {
            world.at(0, Event::PowerOn(node, 0));
        }
        world.at(0, Event::Client);
        schedule.into_iter().for_each(|planned| world.add_fault(planned));
        world
    }

    fn plan(&mut self) {
        let mut at = CALM_START + self.loading + self.random.below(10_000);
        let mut count = self.random.weighted(odds::COUNT);
        if self.random.one_in(odds::MEETING) {
            let mut meetings = meetings::all();
            let millis = |seconds: f64| (seconds * 1000.0) as Ms;
            for (after, fault, time) in meetings.swap_remove(self.random.index(meetings.len())) {
                self.add_fault(Planned { at: at + millis(after), fault, time: millis(time) });
            }
            count = 0;
        }
        for _ in 0..count {
            let (fault, time) = Fault::any(&mut self.random);
            if let Fault::RolledBack(_, ago, _) = fault {
                at = at.max(CALM_START + self.loading + ago);
            }
            self.add_fault(Planned { at, fault, time });
            let pause = self.random.weighted(odds::PAUSE);
            at += self.random.below(pause);
        }
        if !self.random.one_in(odds::NO_LAST_LOSS) {
            let (at, time) = (self.over + self.random.range(15_000, 250_000), self.random.range(70_000, 100_000));
            self.add_fault(Planned { at, fault: Fault::Power(Who::Active), time: time + self.loading });
        }
        self.watched = self.random.one_in(odds::WATCHED);
    }
    pub fn add_fault(&mut self, planned: Planned) {
        let number = self.schedule.len();
        if let Fault::RolledBack(Who::Master(node), ago, _) = planned.fault {
            self.at(planned.at.saturating_sub(ago), Event::Snapshot(node));
        }
        self.at(planned.at, Event::Begins(number));
        self.at(planned.at + planned.time, Event::Ends(number));
        self.over = self.over.max(planned.at + planned.time);
        // A node that failed often is out for minutes, and mfsmaster may have to load twice.
        self.end = self.over + 600_000 + 3 * self.loading;
        self.schedule.push(planned);
    }

    pub fn run(&mut self) {
        while let Some(Reverse(Entry { at, event, .. })) = self.queue.pop() {
            if at > self.end {
                break;
            }
            if self.serial > MOST_EVENTS {
                return self.violation(Kind::Restless, "the run does not end");
            }
            self.now = at;
            self.handle(event);
            if matches!(event, Event::Client) && !self.watched && self.now > self.over + 20_000 && self.all_is_well() {
                break;
            }
        }
        self.judge_the_end();
    }

    pub fn at(&mut self, at: Ms, event: Event) {
        self.serial += 1;
        self.queue.push(Reverse(Entry { at, serial: self.serial, event }));
    }
    pub fn after(&mut self, node: usize, delay: Ms, what: Here) {
        let boot = self.nodes[node].boot;
        self.at(self.now + delay, Event::Here(node, boot, what));
    }
    pub fn between(&mut self, (least, most): (Ms, Ms)) -> Ms {
        self.random.range(least, most)
    }
    pub fn add_line(&mut self, who: &str, what: &str) {
        let (minutes, seconds) = (self.now / 60_000, self.now % 60_000);
        // What is tried again and again is told once.
        let said = self.said.iter_mut().find(|(known, _)| known.0 == who && known.1 == what);
        let again = said.is_some_and(|(_, at)| std::mem::replace(at, self.now) + 5_000 > self.now);
        if again {
            return;
        }
        self.said.push(((who.to_owned(), what.to_owned()), self.now));
        if let Some(lines) = &mut self.timeline {
            lines.push(format!("{minutes:>3}:{:02}.{:03}  {who:<8}  {what}", seconds / 1_000, seconds % 1_000));
        }
    }

    fn handle(&mut self, event: Event) {
        match event {
            Event::Here(node, boot, what) => {
                let this = &mut self.nodes[node];
                if this.boot == boot && this.on {
                    if this.frozen_machine {
                        this.missed.push(what);
                    } else {
                        self.happen(node, what);
                    }
                }
            }
            Event::PowerOn(node, boot) => self.power_on(node, boot),
            Event::Asked { from, boot, ask } => self.asked(from, boot, ask),
            Event::Written { from, boot, witness_boot, ask, vote } => self.written(from, boot, witness_boot, ask, vote),
            Event::Copy { from, session, record } => self.copy(from, session, record),
            Event::Synced { source, session } => self.synced(source, session),
            Event::SyncHeard { source, session } => self.sync_heard(source, session),
            Event::Client => self.client_writes(),
            Event::Snapshot(node) => self.snapshot(node),
            Event::Begins(number) => self.fault_begins(number),
            Event::Ends(number) => self.fault_ends(number),
            Event::Mover(mover) => self.mover(mover),
            Event::ComesBack(node) => self.comes_back(node),
            Event::Forced(node) => self.forced(node),
            Event::Heard(node) => self.heard(node),
            Event::Chosen => self.chosen(),
            Event::Halts { node, boot, until } => self.halts(node, boot, until),
            Event::OldLists => self.forget_old_lists(),
            Event::WitnessesKnown(node, lists) => self.witnesses_known(node, lists),
            Event::Due { other, faults, kind } => self.due(other, faults, kind),
        }
    }

    fn happen(&mut self, node: usize, what: Here) {
        match what {
            Here::DrbdStarts => self.drbd_starts(node),
            Here::KeepalivedStarts => self.keepalived_starts(node),
            Here::Look => {
                self.feed(node, Input::Look);
                self.judge_look(node);
                self.after(node, 1_000, Here::Look);
            }
            Here::Drbd => self.drbd_looks(node),
            Here::Vrrp(turn) => self.vrrp_turn(node, turn),
            Here::Advert { priority } => self.vrrp_hears(node, priority),
            Here::Input(input) => self.feed(node, input),
            Here::Connects(ask) => self.connects(node, ask),
            Here::Asks(ask) => self.asks(node, ask),
            Here::StepEnds { step, number, waited } => self.step_ends(node, step, number, waited),
            Here::Acknowledged { session, record } => self.copied(node, session, record),
            Here::Kept => self.notes_kept(node),
            Here::ProgramStarts => self.program_starts(node),
        }
    }
}
