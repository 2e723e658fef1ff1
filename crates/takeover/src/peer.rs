//! The peer: whether it is there, and what has to be known about its data.

use crate::Core;
use crate::seen::{Disk, Link, Ms, Role};
use crate::votes::Why;
use crate::words::{Action, Step, Verb};

/// What this node's disk had at the last look.
#[derive(Clone, Copy, PartialEq, Eq, Default, Debug)]
pub enum Data {
    /// Nobody has looked since the boot.
    #[default]
    Unknown,
    InSync,
    /// The peer is lost, or lacks something.
    Alone,
    Missing,
}

#[derive(Default)]
pub(crate) struct Peer {
    /// This program has seen DRBD's state before.
    watched: bool,
    was_connected: bool,
    /// Right after a loss the question about it is under way: a majority counts as seen.
    grace_until: Ms,
    quorum_at: Ms,
    hold_at: Ms,
    outlive_at: Ms,
    /// DRBD waited for it, before it gave up.
    pub waited: bool,
    connect_at: Option<Ms>,
    connect_tries: u32,
}

impl Core {
    pub(crate) fn watch_peer(&mut self) {
        let (now, seen) = (self.now, self.seen);
        self.note_missing_changes();
        self.memory.was_up = true;
        self.grow_older();
        if seen.connected() {
            self.peer.waited = false;
            self.peer.connect_tries = 0;
            (self.peer.was_connected, self.memory.lost, self.memory.quorum) = (true, None, None);
            if core::mem::take(&mut self.notes.forced) {
                // It is not dead any more.
                self.act(Action::Keep);
            }
            if seen.in_sync() {
                self.end_refusal();
                if self.memory.peer_named && seen.role == Role::Secondary && !self.votes_busy() {
                    self.ask(Why::Named, Verb::Get, 0, 0, 2_000);
                }
                self.tidy_votes();
            } else {
                self.untidy();
                self.memory.peer_named = self.lists.all() != 0;
                if (seen.beside_missing_disk() && !self.lacks_changes()) || self.lost_newest() {
                    self.outlive();
                }
            }
            return;
        }
        self.untidy();
        if seen.link == Link::StandAlone {
            self.connect_again();
        } else {
            self.peer.waited = true;
        }
        self.memory.lost.get_or_insert(now);
        // The newest data may be on the disk that is missing. Connected to it, a peer that was frozen would go on with its older ones.
        if seen.disk == Disk::Missing && seen.role == Role::Secondary && self.notes.votes.is_some() && self.job.is_none() {
            return self.act(Action::Do(Step::Down));
        }
        if self.peer.was_connected {
            // DRBD's question is the one that matters: it does not wait for ours.
            (self.peer.grace_until, self.peer.quorum_at, self.peer.hold_at) = (now + 15_000, now + 12_000, now + 15_000);
        }
        self.peer.was_connected = false;
        if (seen.peer_known_older() && (seen.primary() || seen.disk == Disk::Missing)) || self.lost_newest() {
            // DRBD did not ask. Whoever has the newest data has the votes all the same.
            self.outlive();
        }
        if now < self.peer.quorum_at || self.votes_busy() {
            return;
        }
        self.peer.quorum_at = now + 5_000;
        match self.notes.votes {
            Some(token) if seen.primary() && (now >= self.peer.hold_at || !self.quorum_seen()) => {
                self.peer.hold_at = now + 30_000;
                self.claim(Why::HoldAll, token, 0, self.times.witness);
            }
            _ => self.ask(Why::Quorum, Verb::Get, 0, 0, self.times.witness),
        }
    }

    /// The newest data are on the disk that is missing here, and no votes tell it.
    fn lost_newest(&self) -> bool {
        self.seen.disk == Disk::Missing && self.notes.newest && !self.notes.older
    }
    /// Takes the votes before anybody asks: as long as both are connected DRBD does not.
    fn outlive(&mut self) {
        if self.notes.votes.is_none() && self.fence.is_none() && !self.votes_busy() && self.now >= self.peer.outlive_at {
            self.peer.outlive_at = self.now + 5_000;
            let token = self.claim_token();
            self.claim(Why::Outlive, token, 0, self.times.witness);
        }
    }

    /// A majority of the witnesses answered not long ago.
    pub fn quorum_seen(&self) -> bool {
        self.lists.all() != 0
            && (self.now <= self.peer.grace_until || self.memory.quorum.is_some_and(|(at, quorate)| quorate && self.now <= at + 25_000))
    }
    /// Without its peer a Primary serves by right only with the votes, or when that one's data are older for sure.
    pub fn by_right(&self) -> bool {
        self.seen.connected() || self.notes.votes.is_some() || self.lists.all() == 0 || self.seen.peer_known_older()
    }
    /// Beside a disk that is missing the votes are on their way, or the peer has them: it may have served meanwhile.
    pub fn surely_newest(&self) -> bool {
        !self.seen.beside_missing_disk() || self.notes.votes.is_some() || self.lists.all() == 0
    }
    /// Whether its votes still count: one that was cut off does not know who got them meanwhile.
    pub fn confirmed(&self) -> bool {
        let alone = self.notes.votes.is_some() && self.lists.all() != 0 && !self.notes.forced;
        !alone || self.seen.connected() || self.peer.was_connected || self.quorum_seen()
    }

    /// The disk fails, and the peer's, which had all data, may go on: right after that no votes tell yet whose data are newer. Or the disk is
    /// outdated, which DRBD 8 forgets beside a peer without a disk.
    fn note_missing_changes(&mut self) {
        let seen = self.seen;
        let now = match seen.disk {
            Disk::Missing => Data::Missing,
            _ if seen.in_sync() => Data::InSync,
            _ => Data::Alone,
        };
        let before = core::mem::replace(&mut self.memory.data, now);
        let unseen = !core::mem::replace(&mut self.peer.watched, true);
        let fails = |from: Data| now == Data::Missing && before == from;
        // DRBD connects a Primary without its disk only to the data that it had. A peer that is Primary may still be refused by the votes.
        let only_there = now == Data::Missing && seen.beside_good_peer();
        let lags = (fails(Data::InSync) && !seen.peer_known_older()) || (only_there && seen.primary());
        if lags {
            self.give_back();
        }
        let behind = lags || (only_there && seen.peer_role == Role::Primary) || seen.disk == Disk::Outdated;
        let older = (self.notes.older || behind) && !seen.in_sync();
        let unsure = (self.notes.unsure || (fails(Data::Alone) && unseen)) && !seen.in_sync();
        if (older, unsure) != (self.notes.older, self.notes.unsure) {
            (self.notes.older, self.notes.unsure) = (older, unsure);
            self.act(Action::Keep);
        }
    }
    /// This node must not serve its own data now. Votes are with the newest data, or a person gave them.
    pub fn lacks_changes(&self) -> bool {
        let newer_elsewhere = self.notes.unsure || (self.notes.older && self.notes.votes.is_none());
        self.notes.rolled_back || (newer_elsewhere && !matches!(self.seen.peer_disk, Disk::UpToDate | Disk::Inconsistent))
    }

    /// A connection was refused, as while both were Primary. It is tried again: five times, then every ten minutes. The handshake judges, and
    /// overwrites nothing by itself. Who was disconnected by a person has not waited for the peer before.
    fn connect_again(&mut self) {
        let at = *self.peer.connect_at.get_or_insert(self.now + 20_000);
        if self.paused() || self.now < at || (self.peer.connect_tries >= 5 && self.now < at + 570_000) {
            return;
        }
        self.peer.connect_at = Some(self.now + 30_000);
        if self.peer.waited {
            self.peer.connect_tries += 1;
            self.act(Action::Do(Step::Reconnect));
        }
    }
    /// It was not tried, as where the peer takes no connections yet: that does not count.
    pub(crate) fn not_connected(&mut self) {
        self.peer.connect_tries = self.peer.connect_tries.saturating_sub(1);
    }
}
