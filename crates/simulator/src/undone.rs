//! What a master must not leave undone for long.

use takeover::{Disk, Link, Ms, Reason, Role, Step, Wish};

use crate::keepalived::Vrrp;
use crate::verdict::Kind;
use crate::{MASTERS, NAMES, World};

const RULES: usize = 20;

/// Since when each is so.
pub type Undone = [Option<Ms>; RULES];

impl World {
    /// At each look.
    pub fn judge_look(&mut self, node: usize) {
        if !self.all_is_well() {
            self.nodes[node].pace.unwell_at = self.now;
        }
        let now = self.uptime(node);
        let this = &mut self.nodes[node];
        // Time that a machine stood still does not count.
        let watched = this.program_runs && !this.core.paused() && now <= std::mem::replace(&mut this.looked_at, now) + 2_000;
        if this.serving && this.vrrp == Vrrp::Master {
            this.conduct.served = Some(now);
        }
        for (number, (is, patience, what)) in self.left_undone(node).into_iter().enumerate() {
            let since = &mut self.nodes[node].undone[number];
            *since = (is && watched).then(|| since.unwrap_or(now));
            if since.is_some_and(|since| now > since + patience) {
                self.violation(Kind::LeftUndone, &format!("{} {what}", NAMES[node]));
            }
        }
    }

    /// Whether it is so, for how long it may be, and what.
    fn left_undone(&self, node: usize) -> [(bool, Ms, &'static str); RULES] {
        let (this, seen) = (&self.nodes[node], self.seen(node));
        let (notes, memory) = (&this.core.notes, &this.core.memory);
        let elected = this.vrrp == Vrrp::Master;
        let (asks, named) = (self.witnesses_answer(node), self.is_named(node));
        let votes = self.votes_for(node);
        let free = self.asked_witnesses().all(|witness| witness.vote.is_none());
        let unheard = self.answering(node) * 2 < self.asked_witnesses().count() && self.lists.before.is_none();
        let alone = !seen.connected();
        let serves = seen.primary() && seen.listens && elected && !this.frozen;
        let failed = memory.fault.is_some_and(|(_, reason)| matches!(reason, Reason::Other | Reason::PeerStays));
        let standby = seen.role == Role::Secondary && seen.in_sync() && seen.peer_role == Role::Primary && !notes.down && !failed;
        let down = !this.up && !this.taken_down && !memory.was_up && !notes.rolled_back;
        let unwanted = !matches!(memory.wish, Wish::Master | Wish::Nothing) && self.uptime(node) >= memory.serve_on_until;
        let idle = this.conduct.step.is_none_or(|step| step == Step::Start);
        let waits = this.conduct.fence.is_some();
        let may_vote = self.asked_witnesses().all(|witness| !witness.new) && self.votes_for(1 - node) == 0;
        let rolled_back = this.up && seen.role == Role::Secondary && seen.disk != Disk::Missing && self.known_older(node);
        let lost_with_votes = this.up && alone && seen.disk == Disk::Missing && seen.role == Role::Secondary && notes.votes.is_some();
        let needs_votes = may_vote && ((alone && seen.peer_known_older()) || (seen.beside_missing_disk() && !notes.older));
        let peer_stays = memory.wish == Wish::Master && this.healthy && seen.connected() && seen.peer_role == Role::Primary;
        let quick_majority = self.answering(node) * 2 > self.asked_witnesses().count() && self.is_quick() && may_vote;
        [
            (this.serving && !elected, 5_000, "says that it serves, and is not elected"),
            (this.serving && alone && unheard && notes.votes.is_some() && !notes.forced, 45_000, "says that it serves, and cannot know"),
            (serves && !this.serving && (!alone || (named && asks) || notes.forced), 45_000, "serves, and does not say so"),
            (standby && asks && free && !this.healthy, 12_000, "has all data, and stays out"),
            (serves && asks && !named && needs_votes, 45_000, "has the only newest data, and not the votes"),
            (serves && asks && alone && named && may_vote && votes < self.asked_witnesses().count(), 60_000, "leaves a witness untold"),
            (serves && asks && notes.forced, 60_000, "does not tell the witnesses of a person's word"),
            (notes.forced && !alone, 2_000, "takes a peer for dead that is connected"),
            (seen.in_sync() && asks && votes > 0, 20_000, "keeps a vote that it does not need"),
            (waits && quick_majority, 3_000, "lets DRBD wait for a witness that is not needed"),
            (waits && seen.primary(), 25_000, "lets DRBD wait for ever"),
            (seen.address && alone && !this.core.by_right(), 6_000, "keeps the address while it is cut off"),
            (down && asks, 15_000, "does not bring DRBD up"),
            (down, 135_000, "waits for the witnesses for ever"),
            (rolled_back && asks, 90_000, "has DRBD up with a disk that was rolled back"),
            (lost_with_votes && idle, 5_000, "has DRBD up with the votes, and with neither its disk nor its peer"),
            (this.up && seen.link == Link::StandAlone && this.reconnects.is_some_and(|tries| tries < 5), 60_000, "does not connect again"),
            ((seen.primary() || seen.mounted) && idle && unwanted, 30_000, "keeps the volume, and is not elected"),
            ((seen.primary() || seen.mounted) && idle && notes.down, 15_000, "keeps the volume, and is stopped on purpose"),
            (peer_stays && seen.role == Role::Secondary, 90_000, "stays elected beside a peer that does not step down"),
        ]
    }

    fn votes_for(&self, node: usize) -> usize {
        self.asked_witnesses().filter(|witness| witness.vote.is_some_and(|(holder, _)| holder == node)).count()
    }
    pub fn is_named(&self, node: usize) -> bool {
        self.votes_for(node) * 2 > self.asked_witnesses().count()
    }
    /// How many of those that are asked can answer this master at all.
    fn answering(&self, node: usize) -> usize {
        let near = |number: usize| self.reaches(node, MASTERS + number) && self.reaches(MASTERS + number, node);
        (0..self.witnesses.len()).filter(|number| self.lists.now >> number & 1 == 1 && self.witnesses[*number].on && near(*number)).count()
    }
    /// Neither the network nor a witness is slow, and nothing has happened to them for a while.
    fn is_quick(&self) -> bool {
        let quick = self.delay == 0 && self.lost_packets == 0 && self.witnesses.iter().all(|witness| witness.slow == 0);
        quick && self.lists.before.is_none() && self.now > self.disturbed + 10_000
    }
    /// All of them answer this master at once.
    pub fn witnesses_answer(&self, node: usize) -> bool {
        self.is_quick() && self.answering(node) == self.asked_witnesses().count()
    }
    /// The witnesses knew it older than it takes itself for.
    pub fn known_older(&self, node: usize) -> bool {
        self.asked_witnesses().all(|witness| witness.ages[node] > self.nodes[node].core.notes.age)
    }
}
