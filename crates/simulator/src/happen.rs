//! How faults begin and end, and what people do.

use takeover::{Disk, Input, Link, Lists, Ms, Person, Role, Wish};

use crate::drbd::Platter;
use crate::faults::{Fault, Who, all_links_of};
use crate::keepalived::Vrrp;
use crate::verdict::Kind;
use crate::{Event, Here, MACHINES, MASTERS, NAMES, Planned, WITNESSES, World, tell};

/// The person who moves the master.
#[derive(Clone, Copy, Debug)]
pub struct Mover {
    from: usize,
    until: Ms,
    /// How many faults there were, where it began with a sound pair.
    sound: Option<u32>,
    /// mfsctl lives to tell the end of the move.
    ends: bool,
}

impl World {
    fn which(&self, who: Who) -> usize {
        let active = self.client.served_by.unwrap_or(0);
        match who {
            Who::Master(node) => node,
            Who::Active => active,
            Who::Standby => 1 - active,
        }
    }
    /// The same fault, of the masters that it meets now.
    fn resolved(&self, fault: &Fault) -> Fault {
        let which = |who: &Who| self.which(*who);
        let at = |who: &Who| Who::Master(which(who));
        let others = |node: usize| (0..MACHINES).filter(move |other| *other != node);
        match fault {
            Fault::Power(who) => Fault::Power(at(who)),
            Fault::CutOff(who) => Fault::Links(all_links_of(which(who))),
            Fault::MastersCut => Fault::Links(vec![(0, 1), (1, 0)]),
            Fault::NotHeard(who) => Fault::Links(others(which(who)).map(|other| (which(who), other)).collect()),
            Fault::Adverts(who) => Fault::Adverts(at(who)),
            Fault::Disk(who) => Fault::Disk(at(who)),
            Fault::Detached(who) => Fault::Detached(at(who)),
            Fault::DiskHangs(who) => Fault::DiskHangs(at(who)),
            Fault::FileSystem(who) => Fault::FileSystem(at(who)),
            Fault::Frozen(who, clock) => Fault::Frozen(at(who), *clock),
            Fault::CannotStart(who) => Fault::CannotStart(at(who)),
            Fault::StartsLate(who, by) => Fault::StartsLate(at(who), *by),
            Fault::ForeignData(who) => Fault::ForeignData(at(who)),
            Fault::ProgramKilled(who) => Fault::ProgramKilled(at(who)),
            Fault::KeepalivedKilled(who) => Fault::KeepalivedKilled(at(who)),
            Fault::KeepalivedDeaf(who) => Fault::KeepalivedDeaf(at(who)),
            Fault::RolledBack(who, ago, whole) => Fault::RolledBack(at(who), *ago, *whole),
            Fault::CleanStop(who) => Fault::CleanStop(at(who)),
            Fault::Hold(who) => Fault::Hold(at(who)),
            Fault::StayDown(who) => Fault::StayDown(at(who)),
            Fault::Cable(who) => Fault::Cable(at(who)),
            Fault::Outranked(who) => Fault::Outranked(at(who)),
            Fault::TakenDown(who, whole) => Fault::TakenDown(at(who), *whole),
            other => other.clone(),
        }
    }
    fn person(&mut self, node: usize, person: Person) {
        if self.nodes[node].on && !self.nodes[node].frozen_machine {
            tell!(self, "person", "{}: {person:?}", NAMES[node]);
            self.feed(node, Input::Person(person));
        }
    }

    fn changes(&mut self, fault: &Fault) {
        self.last_change = self.now;
        if !matches!(fault, Fault::Cable(_) | Fault::Outranked(_) | Fault::KeepalivedDeaf(_)) {
            self.disturbed = self.disturbed.max(self.now);
        }
    }

    pub fn fault_begins(&mut self, number: usize) {
        self.causes |= self.schedule[number].fault.is_a_cause();
        let fault = self.resolved(&self.schedule[number].fault);
        let time = self.schedule[number].time;
        tell!(self, "FAULT", "{fault:?} for {}.{:03} s", time / 1_000, time % 1_000);
        self.schedule[number].fault = fault.clone();
        let active = self.which(Who::Active);
        self.may_move = self.causes && (self.faults > 0 || !fault.is_mild(active));
        self.faults_now += 1;
        self.faults += 1;
        self.changes(&fault);
        match fault {
            Fault::Power(Who::Master(node)) | Fault::RolledBack(Who::Master(node), ..) => self.power_fails(node),
            Fault::Force => {
                let standby = 1 - active;
                // A person forces only what had all data.
                if self.green(standby) && self.green(active) {
                    self.at(self.now + 10_000, Event::Forced(standby));
                    if self.random.one_in(2) {
                        self.add_fault(Planned { at: self.now, fault: Fault::WitnessesOff((0..WITNESSES).collect()), time });
                    }
                }
                self.schedule[number].fault = Fault::Power(Who::Master(active));
                self.power_fails(active);
            }
            Fault::Links(links) => {
                links.iter().for_each(|&(from, to)| self.cut[from][to] += 1);
                for node in 0..MASTERS {
                    let told = (MASTERS..MACHINES).any(|witness| self.reaches(node, witness) && self.reaches(witness, node));
                    if !told {
                        self.verdict.falls_silent(self.now, node);
                    }
                }
            }
            Fault::Adverts(Who::Master(node)) => self.adverts_cut[node] += 1,
            Fault::SlowNetwork(delay) => self.delay += delay,
            Fault::LostPackets(one_in) => self.lost_packets = one_in,
            Fault::SlowWitnesses(slow) => slow.iter().for_each(|&witness| self.witnesses[witness].slow += 1),
            Fault::WitnessesOff(off) => off.iter().for_each(|&witness| {
                let this = &mut self.witnesses[witness];
                (this.on, this.boot) = (false, this.boot + 1);
            }),
            Fault::WitnessForgets(witness) => {
                let this = &mut self.witnesses[witness];
                (this.on, this.boot) = (false, this.boot + 1);
                this.forget();
            }
            Fault::Disk(Who::Master(node)) | Fault::Detached(Who::Master(node)) => {
                self.verdict.disk_fails(self.now, node);
                self.disk_fails(node);
            }
            Fault::FileSystem(Who::Master(node)) => {
                self.nodes[node].writable = false;
                self.nodes[node].write = None;
            }
            Fault::DiskHangs(Who::Master(node)) => {
                let this = &mut self.nodes[node];
                this.stuck = true;
                this.hangs_since = this.runs.then_some(self.now);
            }
            Fault::Frozen(Who::Master(node), _) if self.nodes[node].on => {
                self.verdict.freezes(self.now, node);
                self.one_is_lost(node, self.faults_now - 1);
                self.nodes[node].frozen_machine = true;
            }
            Fault::MasterEnds => self.master_ends(active),
            Fault::MasterHangs(sleeps) if self.nodes[active].listens => {
                (self.nodes[active].hangs_since, self.nodes[active].sleeps) = (Some(self.now), sleeps);
            }
            Fault::CannotStart(Who::Master(node)) => self.nodes[node].cannot_start += 1,
            Fault::StartsLate(Who::Master(node), by) => self.nodes[node].starts_late += by,
            Fault::ForeignData(Who::Master(node)) => {
                self.drbd_goes_down(node);
                let platter = &mut self.nodes[node].platter;
                *platter = Platter { current: self.random.draw(), age: platter.age, ..Platter::blank() };
                self.drbd_starts(node);
            }
            Fault::ProgramKilled(Who::Master(node)) => self.program_ends(node),
            Fault::KeepalivedKilled(Who::Master(node)) if self.nodes[node].on => self.keepalived_is_killed(node),
            Fault::KeepalivedDeaf(Who::Master(node)) | Fault::Cable(Who::Master(node)) => {
                self.nodes[node].deaf = true;
                self.keepalived_hears(node);
            }
            Fault::Outranked(Who::Master(node)) => {
                for after in (0..time).step_by(1_000) {
                    self.after(node, after, Here::Advert { priority: 255 });
                }
            }
            // Only where all is well.
            Fault::TakenDown(Who::Master(node), whole) if self.faults_now == 1 && self.all_is_well() => {
                self.drbd_goes_down(node);
                if !whole {
                    self.drbd_starts(node);
                    self.nodes[node].link = Link::StandAlone;
                }
                self.nodes[node].taken_down = true;
            }
            Fault::AddressRemoved => self.nodes[active].address = false,
            Fault::AddressDoubled => self.nodes[1 - active].address = true,
            Fault::CleanStop(Who::Master(node)) => self.shut_down(node),
            Fault::MoveCutOff(false) => self.person(active, Person::Yield(time)),
            Fault::PlannedMove | Fault::MoveCutOff(true) => {
                let this = &self.nodes[active];
                let sound = self.green(0) && self.green(1) && self.faults_now == 1 && this.listens && !this.core.paused();
                let (before, fit) = (this.core.memory.yield_until, self.seen(active).in_sync() && this.role == Role::Primary);
                self.person(active, Person::Yield(time));
                if !fit && self.nodes[active].core.memory.yield_until > before {
                    self.violation(Kind::Misplaced, "a planned move begins without a standby");
                }
                self.serves_on = sound.then_some((active, self.faults));
                self.yields = self.serves_on.filter(|_| fault != Fault::PlannedMove);
                let (sound, ends) = (sound.then_some(self.faults), fault == Fault::PlannedMove);
                self.at(self.now + 100, Event::Mover(Mover { from: active, until: self.now + time, sound, ends }));
            }
            Fault::Hold(Who::Master(node)) => self.person(node, Person::Hold(time)),
            Fault::Restart => self.person(active, Person::Restart),
            Fault::StayDown(Who::Master(node)) => self.person(node, Person::StayDown),
            // Only while both have all data; one master after the other.
            Fault::NewWitnesses(lists) if self.green(0) && self.green(1) && self.lists.before.is_none() => self.tell_lists(lists),
            _ => {}
        }
        // Neither is a cause alone.
        if !self.reaches(0, 1) && !self.majority_votes() {
            (self.causes, self.may_move) = (true, true);
        }
        self.drbd_wakes();
    }

    pub fn fault_ends(&mut self, number: usize) {
        let fault = self.schedule[number].fault.clone();
        tell!(self, "FAULT", "over: {fault:?}");
        self.faults_now -= 1;
        self.changes(&fault);
        match fault {
            Fault::Power(Who::Master(node)) | Fault::RolledBack(Who::Master(node), ..) => {
                self.unplugged[node] -= 1;
                if let Fault::RolledBack(_, _, whole) = fault
                    && !self.nodes[node].on
                {
                    self.roll_back(node, whole);
                }
                self.switch_on(node);
            }
            Fault::Links(links) => links.iter().for_each(|&(from, to)| self.cut[from][to] -= 1),
            Fault::Adverts(Who::Master(node)) => self.adverts_cut[node] -= 1,
            Fault::SlowNetwork(delay) => self.delay -= delay,
            Fault::LostPackets(_) => self.lost_packets = 0,
            Fault::SlowWitnesses(slow) => slow.iter().for_each(|&witness| self.witnesses[witness].slow -= 1),
            Fault::WitnessesOff(off) => off.iter().for_each(|&witness| self.witnesses[witness].on = true),
            Fault::WitnessForgets(witness) => self.witnesses[witness].on = true,
            // Where it has not rebooted by itself, a person does it.
            Fault::DiskHangs(Who::Master(node)) if self.nodes[node].on && self.nodes[node].stuck => {
                tell!(self, "person", "reboots {}, for its disk", NAMES[node]);
                self.power_off(node);
                self.switch_on(node);
            }
            Fault::KeepalivedKilled(Who::Master(node)) if self.nodes[node].on && self.nodes[node].vrrp == Vrrp::Off => {
                self.keepalived_starts(node)
            }
            Fault::Disk(Who::Master(node)) | Fault::Detached(Who::Master(node)) => {
                let attached = matches!(fault, Fault::Detached(_)) && self.disk_is_back(node);
                if !attached && self.nodes[node].on && self.nodes[node].disk == Disk::Missing {
                    tell!(self, "person", "reboots {}, for its disk", NAMES[node]);
                    self.power_off(node);
                    self.switch_on(node);
                }
            }
            // Mounted anew it is sound.
            Fault::FileSystem(Who::Master(node)) if self.nodes[node].on && self.nodes[node].mounted && !self.nodes[node].writable => {
                self.power_off(node);
                self.switch_on(node);
            }
            Fault::Frozen(Who::Master(node), clock_stops) => {
                let this = &mut self.nodes[node];
                if this.frozen_machine {
                    this.frozen_machine = false;
                    if clock_stops {
                        this.booted_at += self.schedule[number].time;
                    }
                    for what in std::mem::take(&mut self.nodes[node].missed) {
                        self.after(node, 0, what);
                    }
                }
            }
            Fault::CannotStart(Who::Master(node)) => self.nodes[node].cannot_start -= 1,
            Fault::StartsLate(Who::Master(node), by) => self.nodes[node].starts_late -= by,
            // `mfsctl split-brain resolve`
            Fault::ForeignData(Who::Master(node)) => {
                self.drbd_goes_down(node);
                self.renew(node);
                self.nodes[1 - node].link = Link::Connecting;
            }
            Fault::ProgramKilled(Who::Master(node)) if self.nodes[node].on => self.after(node, 0, Here::ProgramStarts),
            Fault::CleanStop(Who::Master(node)) => {
                self.unplugged[node] -= 1;
                self.switch_on(node);
            }
            Fault::Hold(Who::Master(node)) => self.person(node, Person::Release),
            Fault::Cable(Who::Master(node)) => {
                self.nodes[node].deaf = false;
                self.keepalived_hears(node);
            }
            Fault::TakenDown(Who::Master(node), _) if self.nodes[node].taken_down => {
                self.nodes[node].taken_down = false;
                if !self.nodes[node].up {
                    self.drbd_starts(node);
                } else if self.nodes[node].link == Link::StandAlone {
                    self.nodes[node].link = Link::Connecting;
                }
            }
            Fault::MoveCutOff(_) => self.yields = None,
            Fault::StayDown(Who::Master(node)) => self.comes_back(node),
            Fault::NewWitnesses(_) if self.lists.before.is_some() => self.forget_old_lists(),
            _ => {}
        }
        self.drbd_wakes();
    }

    fn power_fails(&mut self, node: usize) {
        self.verdict.falls_silent(self.now, node);
        if self.nodes[node].on {
            self.one_is_lost(node, self.faults_now - 1);
            self.power_off(node);
        }
        self.unplugged[node] += 1;
    }
    fn switch_on(&mut self, node: usize) {
        let boot = self.nodes[node].boot;
        self.power_on(node, boot);
    }

    /// Everything is stopped in its order, which may take a while.
    fn shut_down(&mut self, node: usize) {
        self.unplugged[node] += 1;
        if self.nodes[node].on && !self.nodes[node].frozen_machine {
            self.verdict.falls_silent(self.now, node);
            self.one_is_lost(node, self.faults_now - 1);
            self.keepalived_stops(node);
            self.at(self.now + 100, Event::Halts { node, boot: self.nodes[node].boot, until: self.now + 100_000 });
        }
    }
    pub fn halts(&mut self, node: usize, boot: u32, until: Ms) {
        let this = &self.nodes[node];
        if !this.on || this.boot != boot {
            return;
        }
        if (this.role == Role::Primary || this.mounted) && self.now < until {
            return self.at(self.now + 100, Event::Halts { node, boot, until });
        }
        self.drbd_goes_down(node);
        tell!(self, NAMES[node], "is shut down");
        self.power_off(node);
        self.switch_on(node);
    }

    /// `mfsctl start`, again and again until that master hears it.
    pub fn comes_back(&mut self, node: usize) {
        if self.nodes[node].program_runs && !self.nodes[node].frozen_machine {
            self.person(node, Person::ComeBack);
        } else {
            self.at(self.now + 5_000, Event::ComesBack(node));
        }
    }

    /// Only when both have all data again, and ask both lists.
    pub fn forget_old_lists(&mut self) {
        if self.green(0) && self.green(1) {
            self.tell_lists(Lists { before: None, ..self.lists });
        } else {
            self.at(self.now + 10_000, Event::OldLists);
        }
    }
    fn tell_lists(&mut self, lists: Lists) {
        for node in 0..MASTERS {
            let delay = self.random.below(3_000);
            self.at(self.now + delay, Event::WitnessesKnown(node, lists));
        }
    }
    pub fn witnesses_known(&mut self, node: usize, lists: Lists) {
        self.lists = lists;
        tell!(self, "person", "{} asks other witnesses now", NAMES[node]);
        self.feed(node, Input::Witnesses(lists));
    }

    /// Waits until the peer is elected, then lets this one go.
    pub fn mover(&mut self, mover: Mover) {
        let Mover { from, until, sound, ends } = mover;
        if self.nodes[1 - from].core.memory.wish == Wish::Master {
            self.serves_on = None;
            let this = &self.nodes[from];
            let (held_until, peer_has_data) = (this.core.memory.serve_on_until, this.session != 0 && this.peer_disk == Disk::UpToDate);
            self.person(from, Person::LetGo);
            if !peer_has_data && self.nodes[from].core.memory.serve_on_until < held_until {
                self.violation(Kind::Misplaced, "a planned move goes on, although the peer lacks data");
            }
        } else if self.now < until {
            return self.at(self.now + 200, Event::Mover(mover));
        } else if sound == Some(self.faults) {
            self.violation(Kind::NotMoved, &format!("{} still serves", NAMES[from]));
        }
        self.serves_on = None;
        if ends {
            self.person(from, Person::Moved);
        }
    }
    /// Where the only disk with the newest data was rolled back, nobody serves, and somebody has to choose from what is left.
    pub fn chosen(&mut self) {
        let rolled_back = |node: usize| self.nodes[node].core.notes.rolled_back;
        if !(0..MASTERS).any(rolled_back) || self.client.served_at + 60_000 > self.now || self.faults_now > 0 {
            return self.at(self.now + 30_000, Event::Chosen);
        }
        let whole = |node: usize| self.nodes[node].platter.state >= Disk::Outdated && self.nodes[node].disk != Disk::Inconsistent;
        let node = (0..MASTERS).find(|node| !rolled_back(*node) && whole(*node)).or_else(|| (0..MASTERS).find(|node| whole(*node)));
        if let Some(node) = node {
            self.client.promised = self.client.promised.and(&self.nodes[node].platter.records);
            // `drbdadm primary --force`
            let this = &mut self.nodes[node];
            this.platter.state = Disk::Consistent;
            if this.session == 0 && this.up && this.disk < Disk::Consistent {
                this.disk = Disk::Consistent;
            }
            self.person(node, Person::AcceptLoss);
            self.person(node, Person::Seize);
        }
        self.at(self.now + 120_000, Event::Chosen);
    }
    /// `mfsctl failover --force`: the active master is off.
    pub fn forced(&mut self, node: usize) {
        if self.nodes[1 - node].on {
            return;
        }
        if self.witnesses.iter().any(|witness| witness.on) {
            self.person(node, Person::Seize);
        } else {
            if self.faults == 2 {
                self.at(self.now + 30_000 + self.loading, Event::Due { other: node, faults: self.faults, kind: Kind::StandbyIdle });
            }
            self.person(node, Person::Alone);
            self.unplugged[1 - node] += 1;
            self.heard(node);
        }
    }
    pub fn heard(&mut self, node: usize) {
        let notes = &self.nodes[node].core.notes;
        if notes.forced && !notes.rolled_back {
            return self.at(self.now + 2_000, Event::Heard(node));
        }
        self.unplugged[1 - node] -= 1;
        self.switch_on(1 - node);
    }
}
