//! How a master behaves while clients notice nothing yet: what it must not do, what it must not leave for long, how often it asks.

use takeover::{Action, Disk, Link, Ms, Reason, Role, Step, Wish};

use crate::keepalived::Vrrp;
use crate::verdict::Kind;
use crate::{MASTERS, NAMES, World};

/// Questions to the witnesses in a minute: at any time, and when all has been well for two minutes.
const QUESTIONS: (u32, u32) = (70, 5);

#[derive(Default)]
pub struct Conduct {
    /// Since when each of `left_undone` is so.
    since: [Option<Ms>; 7],
    /// When the minute began, how many questions it has had, and the last one.
    questions: (Ms, u32, u64),
    unwell_at: Ms,
    /// When mfsmaster was last started again in place.
    restarted: Option<Ms>,
}

impl World {
    pub fn judge_action(&mut self, node: usize, action: &Action) {
        let (this, seen) = (&self.nodes[node], self.seen(node));
        let paused = self.uptime(node) < this.core.memory.hold_until;
        let busy = seen.primary() || seen.mounted || seen.runs;
        let wrong = match *action {
            Action::Ask { question, .. } => return self.count_question(node, question),
            Action::Do(Step::Up) => this.up || (self.witnesses_answer(node) && self.known_older(node)),
            Action::Do(Step::Down) => seen.primary(),
            Action::Do(Step::Reconnect) => seen.link != Link::StandAlone || paused,
            Action::Do(Step::Elect) => matches!(this.core.memory.wish, Wish::Master | Wish::Backup) || paused || seen.primary(),
            Action::Do(Step::Kill) => !this.asks && (this.hangs_since.is_none() || paused),
            Action::Do(Step::Primary) => {
                seen.primary() || seen.disk == Disk::Missing || (seen.connected() && seen.peer_role == Role::Primary)
            }
            Action::Do(Step::Address) => !seen.primary(),
            Action::Do(Step::Mount) => seen.disk == Disk::Missing || !this.core.surely_newest(),
            Action::Do(Step::Stop) => !busy || self.serves_on == Some((node, self.faults)),
            Action::Do(Step::DropAddress) => !busy && !seen.address,
            Action::Serving(serving) => serving == this.serving,
            Action::Tell(text) if text.starts_with("mfsmaster ended") => {
                let (again, unwanted) = (text.ends_with("again here"), paused || this.core.memory.wish != Wish::Master);
                let sound = seen.disk == Disk::UpToDate && seen.writable;
                let now = self.uptime(node);
                let last = if again { self.nodes[node].conduct.restarted.replace(now) } else { None };
                unwanted || (again && (!sound || (seen.beside_good_peer() && last.is_some_and(|at| now < at + 600_000))))
            }
            Action::Do(Step::Renew) => self.asked_witnesses().all(|witness| witness.vote.is_none_or(|(holder, _)| holder == node)),
            _ => false,
        };
        if wrong {
            self.violation(Kind::Misplaced, &format!("{}: {action:?}", NAMES[node]));
        }
    }

    /// At each look of a program that runs.
    pub fn judge_look(&mut self, node: usize) {
        if !self.all_is_well() {
            self.nodes[node].conduct.unwell_at = self.now;
        }
        let now = self.uptime(node);
        for (number, (is, patience, what)) in self.left_undone(node).into_iter().enumerate() {
            let this = &mut self.nodes[node];
            let since = &mut this.conduct.since[number];
            *since = (is && this.program_runs && !this.core.paused()).then(|| since.unwrap_or(now));
            if since.is_some_and(|since| now > since + patience) {
                self.violation(Kind::LeftUndone, &format!("{} {what}", NAMES[node]));
            }
        }
    }

    /// Whether it is so, for how long it may be, and what.
    fn left_undone(&self, node: usize) -> [(bool, Ms, &'static str); 7] {
        let (this, seen) = (&self.nodes[node], self.seen(node));
        let (notes, memory) = (&this.core.notes, &this.core.memory);
        let elected = this.vrrp == Vrrp::Master;
        let asks = self.witnesses_answer(node);
        let votes = self.asked_witnesses().filter(|witness| witness.vote.is_some_and(|(holder, _)| holder == node)).count();
        let named = votes * 2 > self.asked_witnesses().count();
        let free = self.asked_witnesses().all(|witness| witness.vote.is_none());
        let serves = seen.primary() && seen.listens && elected && !this.frozen;
        let failed = memory.fault.is_some_and(|(_, reason)| matches!(reason, Reason::Other | Reason::PeerStays));
        let standby = seen.role == Role::Secondary && seen.in_sync() && seen.peer_role == Role::Primary && !notes.down && !failed;
        [
            (this.serving && !elected, 5_000, "says that it serves, and is not elected"),
            (serves && !this.serving && (seen.connected() || (named && asks)), 45_000, "serves, and does not say so"),
            (standby && asks && free && !this.healthy, 30_000, "has all data, and stays out"),
            (
                serves && asks && !seen.connected() && !named && !memory.taken && seen.peer_known_older(),
                60_000,
                "serves alone without the votes",
            ),
            (serves && asks && notes.forced, 60_000, "does not tell the witnesses of a person's word"),
            (
                this.up && asks && seen.role == Role::Secondary && seen.disk != Disk::Missing && self.known_older(node),
                90_000,
                "has DRBD up with a disk that was rolled back",
            ),
            (
                this.up && seen.link == Link::StandAlone && this.reconnects.is_some_and(|tries| tries < 5),
                60_000,
                "does not try to connect again",
            ),
        ]
    }

    /// All of them answer this master at once.
    fn witnesses_answer(&self, node: usize) -> bool {
        let near = (MASTERS..MASTERS + self.witnesses.len()).all(|machine| self.reaches(node, machine) && self.reaches(machine, node));
        let quick = self.delay == 0 && self.lost_packets == 0 && self.lists.before.is_none();
        near && quick && self.witnesses.iter().all(|witness| witness.on && witness.slow == 0) && self.now > self.last_change + 10_000
    }
    /// The witnesses knew it older than it takes itself for.
    fn known_older(&self, node: usize) -> bool {
        self.asked_witnesses().all(|witness| witness.ages[node] > self.nodes[node].core.notes.age)
    }

    fn count_question(&mut self, node: usize, question: u64) {
        let (now, conduct) = (self.now, &mut self.nodes[node].conduct);
        let (began, count, last) = &mut conduct.questions;
        if now > *began + 60_000 {
            (*began, *count) = (now, 0);
        }
        *count += u32::from(std::mem::replace(last, question) != question);
        let calm = self.faults_now == 0 && *began > conduct.unwell_at.max(self.last_change) + 60_000;
        if *count > if calm { QUESTIONS.1 } else { QUESTIONS.0 } {
            self.violation(Kind::Restless, &format!("{} asks the witnesses too often", NAMES[node]));
        }
    }
}
