//! What must never happen, and what nothing could have helped.

use takeover::{HealthProblem, Link, Ms};

use crate::{MASTERS, NAMES, World, tell};

#[derive(Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Debug)]
pub enum Kind {
    TwoWriters,
    RecordLost,
    OlderServed,
    StandbyIdle,
    ActiveStops,
    NobodyServes,
    Moved,
    NotMoved,
    TwoAddresses,
    NotReady,
    Misplaced,
    LeftUndone,
    Restless,
}

impl Kind {
    pub const ALL: [(Kind, &str); 13] = [
        (Kind::TwoWriters, "two masters take writes at once"),
        (Kind::RecordLost, "an acknowledged record is lost, though a disk has it"),
        (Kind::OlderServed, "older data are served in silence"),
        (Kind::StandbyIdle, "a green standby does not serve within a minute"),
        (Kind::ActiveStops, "the active master stops when its standby is lost"),
        (Kind::NobodyServes, "the service does not come back by itself"),
        (Kind::Moved, "the service moves without a cause"),
        (Kind::NotMoved, "a planned move does not happen"),
        (Kind::TwoAddresses, "both masters keep the address"),
        (Kind::NotReady, "the standby does not come back by itself"),
        (Kind::Misplaced, "a master does something at the wrong time"),
        (Kind::LeftUndone, "a master leaves something undone"),
        (Kind::Restless, "a master finds no rest"),
    ];
}

#[derive(Clone, Debug)]
pub struct Violation {
    pub kind: Kind,
    pub at: Ms,
    pub why: String,
}

#[derive(Default)]
pub struct Verdict {
    pub violations: Vec<Violation>,
    /// When which master lost its disk, or could tell nobody any more: without power, or cut off.
    disks: Vec<(Ms, usize)>,
    silent: Vec<(Ms, usize)>,
    frozen: Vec<(Ms, usize)>,
    /// When a witness had a vote that nobody needs: the masters were in sync again, or a slow one had just written it.
    left_over: Vec<Ms>,
}

impl Verdict {
    pub fn disk_fails(&mut self, now: Ms, node: usize) {
        self.disks.push((now, node));
    }
    pub fn falls_silent(&mut self, now: Ms, node: usize) {
        self.silent.push((now, node));
    }
    pub fn freezes(&mut self, now: Ms, node: usize) {
        self.frozen.push((now, node));
    }
    pub fn left_over(&mut self, now: Ms) {
        self.left_over.push(now);
    }
    /// A slow witness writes down what this master does not need any more, or has not needed since before it was lost.
    pub fn voted_late(&mut self, now: Ms, node: usize, runs: bool) {
        let lost = self.silent.iter().chain(&self.frozen).filter(|(_, lost)| !runs && *lost == node).map(|(at, _)| *at).max();
        self.left_over.push(lost.unwrap_or(now));
    }
    /// Whether nothing could have helped: it is what two failures within a second lead to, and came after them.
    pub fn helpless(&self, violation: &Violation) -> bool {
        let meet = |one: Ms, other: Ms| one.abs_diff(other) <= 1_000 && one.max(other) <= violation.at;
        match violation.kind {
            // The only disk with the newest data failed before anybody could note, or tell, that it was the only one.
            Kind::RecordLost | Kind::OlderServed => self.disks.iter().any(|(at, node)| {
                let other_disk = self.disks.iter().filter(|(_, other)| other != node);
                other_disk.chain(&self.silent).any(|(then, _)| meet(*at, *then))
            }),
            // A master was lost just before its votes were released.
            Kind::StandbyIdle | Kind::ActiveStops => {
                let mut lost = self.silent.iter().chain(&self.frozen).chain(&self.disks);
                lost.any(|(at, _)| self.left_over.iter().any(|since| meet(*at, *since)))
            }
            _ => false,
        }
    }
    /// What went wrong, and need not have.
    pub fn faults(&self) -> impl Iterator<Item = &Violation> {
        self.violations.iter().filter(|violation| !self.helpless(violation))
    }
}

impl World {
    pub fn violation(&mut self, kind: Kind, why: &str) {
        if self.verdict.violations.iter().all(|known| known.kind != kind) {
            tell!(self, "*****", "{why}");
            self.verdict.violations.push(Violation { kind, at: self.now, why: why.to_owned() });
        }
    }

    pub fn due(&mut self, other: usize, faults: u32, kind: Kind) {
        if self.faults == faults && self.client.served_at + 5_000 < self.now {
            self.violation(kind, &format!("{} does not serve", NAMES[other]));
        }
    }

    /// Both masters are as they should be, and nobody has votes that he would have to give back.
    pub fn all_is_well(&self) -> bool {
        let served = self.client.served_at + 3_000 > self.now;
        let nobody_has_votes = self.asked_witnesses().all(|witness| witness.vote.is_none());
        served && nobody_has_votes && (0..MASTERS).all(|node| self.green(node) && self.nodes[node].core.notes.votes.is_none())
    }

    pub fn judge_the_end(&mut self) {
        if !self.all_is_well() {
            for (node, name) in NAMES.iter().enumerate().take(MASTERS) {
                let (seen, core) = (self.seen(node), &self.nodes[node].core);
                let wrong = core.what_is_wrong().map_or("nothing is wrong", HealthProblem::message);
                tell!(
                    self,
                    name,
                    "{:?}, {:?}/{:?}, {:?}, keepalived wants {:?}: {wrong}",
                    seen.role,
                    seen.disk,
                    seen.peer_disk,
                    seen.link,
                    core.memory.wish
                );
            }
        }
        if self.client.served_at + 10_000 < self.now {
            self.violation(Kind::NobodyServes, "all machines work, but nobody serves");
        } else if let Some(node) = self.client.served_by {
            let lacks = self.lacks(node);
            if lacks > 0 {
                self.violation(Kind::RecordLost, &format!("{} lacks {lacks} acknowledged records at the end", NAMES[node]));
            }
            // After a split brain a person chooses a side, and starts a master whose snapshot was taken while it was stopped.
            let left_to_people = self.nodes.iter().any(|node| node.link == Link::StandAlone || node.core.notes.down);
            if !left_to_people && !self.all_is_well() {
                self.violation(Kind::NotReady, "all machines work, but there is no standby, or somebody still has votes");
            }
        }
    }
}
