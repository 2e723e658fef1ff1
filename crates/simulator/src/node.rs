//! One master: what the core sees there, and how its actions are carried out.

use takeover::{Action, Core, Data, Disk, Input, Link, Lists, Memory, Ms, Notes, Reply, Role, Seen, Step, Wish};

use crate::conduct::Conduct;
use crate::drbd::Platter;
use crate::earlier;
use crate::keepalived::Vrrp;
use crate::odds;
use crate::pace::Pace;
use crate::undone::Undone;
use crate::verdict::Kind;
use crate::{Ask, Event, Here, NAMES, World, tell};

pub struct Write {
    pub record: u32,
    pub here: bool,
    pub there: bool,
}

#[derive(Default)]
pub struct Node {
    pub on: bool,
    pub booted_at: Ms,
    pub boot: u32,
    /// The machine stands still; what happens to it waits in `missed`.
    pub frozen_machine: bool,
    pub missed: Vec<Here>,

    pub core: Core,
    pub conduct: Conduct,
    pub pace: Pace,
    pub undone: Undone,
    pub looked_at: Ms,
    /// How often the program has started.
    starts: u32,
    pub program_runs: bool,
    unread: Option<Wish>,
    /// What the system's disk has of the core's notes.
    kept: Notes,
    old: Option<(Platter, Notes)>,

    // DRBD.
    pub platter: Platter,
    pub up: bool,
    /// By a person, or disconnected by one.
    pub taken_down: bool,
    pub role: Role,
    pub link: Link,
    pub disk: Disk,
    pub peer_role: Role,
    pub peer_disk: Disk,
    /// Both ends of a connection have the same number; 0 is none.
    pub session: u64,
    pub heard: Ms,
    /// DRBD holds back what is written.
    pub frozen: bool,
    /// How many connections there were, now and when DRBD asked.
    pub connections: u32,
    pub asked_at: u32,
    /// DRBD waits for the core's answer.
    pub asks: bool,
    /// `drbdadm primary` waits for it, too.
    pub promoting: bool,
    pub polls: bool,
    /// How often the program has had it connect again, since it saw DRBD wait for the peer.
    pub reconnects: Option<u32>,
    /// The disk under it does not answer.
    pub stuck: bool,

    // mfsmaster and its volume.
    pub address: bool,
    pub mounted: bool,
    pub writable: bool,
    pub runs: bool,
    pub listens: bool,
    pub hangs_since: Option<Ms>,
    pub sleeps: bool,
    pub cannot_start: u8,
    pub starts_late: Ms,
    pub write: Option<Write>,
    /// How many acknowledged records its data lacked when mfsmaster read them, until the first client is served.
    pub lacked: Option<u32>,
    /// Only the newest step counts.
    step: u32,

    // keepalived.
    pub vrrp: Vrrp,
    pub vrrp_at: Ms,
    pub vrrp_due: Option<Ms>,
    pub vrrp_turn: u32,
    /// When its last word was heard.
    pub heard_vrrp: Ms,
    pub deaf: bool,
    pub healthy: bool,
    pub serving: bool,
}

impl Node {
    fn old_age(&self) -> u64 {
        self.old.as_ref().map_or(0, |(platter, _)| platter.age)
    }
    pub fn new(node: usize, lists: Lists) -> Node {
        let core = Core::new(node as u8, 0, lists, Notes::default(), Memory::default());
        Node { core, platter: Platter::blank(), ..Node::default() }
    }
}

impl World {
    pub fn uptime(&self, node: usize) -> Ms {
        self.now.saturating_sub(self.nodes[node].booted_at)
    }
    pub fn feed(&mut self, node: usize, input: Input) {
        if !self.nodes[node].program_runs {
            // What keepalived said last is read when the program starts.
            if let Input::Wish(wish) = input {
                self.nodes[node].unread = Some(wish);
            }
            return;
        }
        if self.earlier == Some(node) {
            earlier::forget(&mut self.nodes[node].core);
        }
        let (now, call) = (self.uptime(node), self.call(node, input));
        let seen = call.seen;
        self.nodes[node].pace.hears(&input);
        if matches!(input, Input::Look | Input::Changed) && seen.role != Role::Unknown && seen.link != Link::StandAlone {
            let tries = &mut self.nodes[node].reconnects;
            *tries = (seen.link == Link::Connecting).then(|| tries.unwrap_or(0));
        }
        let mut actions = Vec::new();
        self.nodes[node].core.step(now, &seen, input, &mut actions);
        for action in &actions {
            self.judge_action(node, &call, action);
            self.act(node, *action);
            if !self.nodes[node].on {
                return;
            }
        }
        self.judge_call(node, &call, &actions);
    }

    pub fn seen(&self, node: usize) -> Seen {
        let this = &self.nodes[node];
        Seen {
            role: if this.up { this.role } else { Role::Unknown },
            peer_role: this.peer_role,
            link: this.link,
            disk: this.disk,
            peer_disk: this.peer_disk,
            address: this.address,
            mounted: this.mounted,
            writable: this.writable,
            runs: this.runs,
            listens: this.listens,
            silent: this.hangs_since.map_or(0, |since| self.now - since),
            sleeps: this.sleeps && this.hangs_since.is_some_and(|since| self.now > since + 2_000),
        }
    }

    fn act(&mut self, node: usize, action: Action) {
        match action {
            Action::Ask { question, witness, verb, token, after, patience } => {
                let delay = after.saturating_sub(self.uptime(node));
                let verb = if self.earlier == Some(node) { earlier::verb(verb) } else { verb };
                self.after(node, delay, Here::Connects(Ask { question, witness, verb, token, if_lost: after > 0, patience }));
                self.after(node, delay + patience, Here::Input(Input::Answer { question, witness, reply: Reply::Silent }));
            }
            Action::Fenced(go_on) => self.fenced(node, go_on),
            Action::Do(step) => self.step_begins(node, step),
            Action::Reboot(cause) => {
                tell!(self, NAMES[node], "reboots itself: {}", cause.message());
                self.one_is_lost(node, self.faults_now);
                self.power_off(node);
                let boot = self.nodes[node].boot;
                self.at(self.now + 1, Event::PowerOn(node, boot));
            }
            Action::Healthy(healthy) => {
                tell!(self, NAMES[node], "{}", if healthy { "healthy" } else { "not healthy" });
                self.nodes[node].healthy = healthy;
                self.keepalived_hears(node);
            }
            Action::Serving(serving) => self.nodes[node].serving = serving,
            Action::Keep => {
                let time = self.between(odds::NOTES_WRITTEN);
                self.after(node, time, Here::Kept);
            }
            Action::Tell(event) => tell!(self, NAMES[node], "{}", event.message()),
        }
    }
    pub fn notes_kept(&mut self, node: usize) {
        let this = &mut self.nodes[node];
        this.kept = this.core.notes.clone();
        if this.disk != Disk::Missing {
            this.platter.age = this.kept.age;
        }
    }

    fn step_begins(&mut self, node: usize, step: Step) {
        match step {
            Step::Reconnect => {
                tell!(self, NAMES[node], "DRBD tries to connect again");
                let this = &mut self.nodes[node];
                (this.link, this.reconnects) = (Link::Connecting, this.reconnects.map(|tries| tries + 1));
                return self.drbd_wakes();
            }
            Step::Kill => {
                tell!(self, NAMES[node], "mfsmaster is killed");
                return self.master_ends(node);
            }
            Step::Elect => {
                tell!(self, NAMES[node], "keepalived is started again");
                self.nodes[node].deaf = false;
                return self.keepalived_starts(node);
            }
            Step::Renew => return self.renew(node),
            Step::Down => return self.drbd_goes_down(node),
            Step::Up => {
                let time = self.between(odds::DRBD_UP);
                return self.after(node, time, Here::DrbdStarts);
            }
            _ => {}
        }
        // The address comes and goes beside what else is under way.
        self.nodes[node].step += u32::from(!matches!(step, Step::Address | Step::DropAddress));
        let number = self.nodes[node].step;
        tell!(self, NAMES[node], "{}", doing(step));
        let time = match step {
            Step::Start => {
                self.nodes[node].runs = true;
                self.loading + self.nodes[node].starts_late
            }
            Step::Stop => {
                self.nodes[node].listens = false;
                // It stores its metadata, as long as it may.
                self.between(odds::STOP) + (self.loading / 4).min(45_000)
            }
            _ => self.between(odds::STEP),
        };
        self.after(node, time, Here::StepEnds { step, number, waited: 0 });
    }

    pub fn step_ends(&mut self, node: usize, step: Step, number: u32, waited: Ms) {
        let this = &mut self.nodes[node];
        if this.step != number && step != Step::DropAddress {
            return;
        }
        // Whatever touches the volume waits while DRBD holds it back, or the disk hangs.
        if (this.frozen || this.stuck) && this.mounted && matches!(step, Step::Start | Step::Stop | Step::Unmount) {
            // A process that waits for a disk that hangs outlives being killed.
            if waited < if this.stuck { 12_000 } else { 55_000 } {
                return self.after(node, 500, Here::StepEnds { step, number, waited: waited + 500 });
            }
            return self.feed(node, Input::Done { step, ok: false });
        }
        let ok = match step {
            Step::Primary => match self.become_primary(node) {
                Some(ok) => ok,
                None => return,
            },
            Step::Address | Step::DropAddress => {
                this.address = step == Step::Address;
                true
            }
            Step::Mount => {
                this.mounted = this.role == Role::Primary && (this.disk != Disk::Missing || this.session != 0);
                this.writable = this.mounted;
                this.mounted
            }
            Step::Start => {
                // It may have been killed while it loaded.
                let starts = this.writable && this.runs && this.cannot_start == 0;
                (this.listens, this.runs) = (starts, starts);
                (this.hangs_since, this.sleeps) = (None, false);
                self.nodes[node].lacked = Some(self.lacks(node));
                starts
            }
            Step::Stop => {
                self.master_ends(node);
                true
            }
            Step::Unmount => {
                this.mounted = false;
                true
            }
            Step::Secondary => {
                (this.role, this.frozen) = (Role::Secondary, false);
                self.tell_peer(node);
                true
            }
            Step::Kill | Step::Reconnect | Step::Up | Step::Down | Step::Renew | Step::Elect => true,
        };
        self.feed(node, Input::Done { step, ok });
    }
    pub fn master_ends(&mut self, node: usize) {
        let this = &mut self.nodes[node];
        (this.runs, this.listens, this.write) = (false, false, None);
        (this.hangs_since, this.sleeps) = (None, false);
    }

    // ---- power ----

    pub fn power_on(&mut self, node: usize, boot: u32) {
        let this = &self.nodes[node];
        if this.on || this.boot != boot || self.unplugged[node] > 0 {
            return;
        }
        tell!(self, NAMES[node], "boots");
        // The first time the cluster is made, not found.
        let wait = if boot == 0 { 500 * node as Ms } else { self.between(odds::BOOT) };
        let old = std::mem::take(&mut self.nodes[node]);
        let notes = Notes { age: old.platter.age, ..old.kept.clone() };
        self.nodes[node] = Node {
            on: true,
            booted_at: self.now,
            boot: boot + 1,
            starts: old.starts,
            kept: notes.clone(),
            core: Core::new(node as u8, old.starts, self.lists, notes, Memory::default()),
            platter: old.platter,
            old: old.old,
            cannot_start: old.cannot_start,
            starts_late: old.starts_late,
            ..Node::default()
        };
        self.after(node, wait, Here::ProgramStarts);
        self.after(node, wait, Here::Look);
        self.after(node, wait + 500, Here::KeepalivedStarts);
    }
    pub fn power_off(&mut self, node: usize) {
        self.note_state(node);
        let this = &mut self.nodes[node];
        // For a program that was dead in between, the disk and the power go at the same moment.
        if this.up && !this.program_runs && this.disk == Disk::Missing && this.core.memory.data != Data::Missing {
            self.verdict.disk_fails(self.now, node);
            self.verdict.falls_silent(self.now, node);
        }
        (this.on, this.up, this.program_runs, this.session) = (false, false, false, 0);
        (this.role, this.vrrp, this.address) = (Role::Unknown, Vrrp::Off, false);
        (this.frozen_machine, this.missed) = (false, Vec::new());
        self.master_ends(node);
        self.drbd_wakes();
    }

    /// The program that holds the core starts; it finds its notes, and what it remembered if this is no boot.
    pub fn program_starts(&mut self, node: usize) {
        let lists = self.lists;
        let this = &mut self.nodes[node];
        this.starts += 1;
        let core = std::mem::take(&mut this.core);
        this.core = Core::new(node as u8, this.starts, lists, core.notes, core.memory);
        (this.program_runs, this.reconnects) = (true, None);
        (this.conduct, this.pace, this.undone) = Default::default();
        let asks = this.asks;
        if let Some(wish) = this.unread.take() {
            self.feed(node, Input::Wish(wish));
        }
        if asks {
            self.after(node, 10, Here::Input(Input::Fence));
        }
    }
    pub fn program_ends(&mut self, node: usize) {
        self.nodes[node].program_runs = false;
    }

    pub fn snapshot(&mut self, node: usize) {
        self.note_state(node);
        let this = &mut self.nodes[node];
        this.old = Some((this.platter.clone(), this.kept.clone()));
    }
    /// The disk of a node that is off is as it was.
    pub fn roll_back(&mut self, node: usize, whole: bool) {
        // See `age.rs` of the core: a snapshot of the last minute is not noticed.
        let known = self.witnesses.iter().filter(|witness| witness.ages[node] > self.nodes[node].old_age()).count();
        let peer_has_data = self.nodes[1 - node].platter.state != Disk::Inconsistent && self.nodes[1 - node].disk != Disk::Inconsistent;
        let this = &mut self.nodes[node];
        // Two halves of a resync are a case for the backup.
        if known < 3 || this.old.as_ref().is_some_and(|(platter, _)| platter.state == Disk::Inconsistent && !peer_has_data) {
            this.old = None;
        }
        if let Some((platter, notes)) = this.old.take() {
            let lacks = this.platter.records.without(&platter.records);
            // What only this disk had is gone for good.
            let gone = lacks.without(&self.nodes[1 - node].platter.records);
            self.client.promised = self.client.promised.without(&gone);
            self.at(self.now + 60_000, Event::Chosen);
            let this = &mut self.nodes[node];
            this.platter = Platter { lacks, ..platter };
            if whole {
                this.kept = notes;
            }
        }
    }

    /// Where one of a green pair is lost, and nothing else is wrong, the other one has to serve soon, or still.
    pub fn one_is_lost(&mut self, node: usize, other_faults: u32) {
        let other = 1 - node;
        let served = self.takes_writes(node) || self.takes_writes(other);
        if self.green(node) && self.green(other) && served && other_faults == 0 && self.majority_votes() {
            let kind = if self.takes_writes(node) { Kind::StandbyIdle } else { Kind::ActiveStops };
            tell!(self, NAMES[node], "is lost while both were green");
            self.at(self.now + 60_000 + self.loading, Event::Due { other, faults: self.faults, kind });
        }
    }
    pub fn green(&self, node: usize) -> bool {
        let this = &self.nodes[node];
        let (elected, wish) = if this.role == Role::Primary { (Vrrp::Master, Wish::Master) } else { (Vrrp::Backup, Wish::Backup) };
        let memory = &this.core.memory;
        // `mfsctl status` warns of a pause.
        let works = this.on && !this.frozen_machine && memory.healthy && self.uptime(node) >= memory.hold_until;
        works && this.vrrp == elected && memory.wish == wish && self.seen(node).in_sync()
    }
}

fn doing(step: Step) -> &'static str {
    match step {
        Step::Primary => "becomes Primary",
        Step::Address => "takes the address",
        Step::Mount => "mounts the volume",
        Step::Start => "starts mfsmaster",
        Step::Stop => "stops mfsmaster",
        Step::DropAddress => "gives up the address",
        Step::Unmount => "unmounts the volume",
        Step::Secondary => "becomes Secondary",
        Step::Kill | Step::Reconnect | Step::Up | Step::Down | Step::Renew | Step::Elect => "",
    }
}
