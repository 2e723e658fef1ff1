//! A client that writes numbered records, and remembers which were acknowledged.

use takeover::{Disk, Ms, Role};

use crate::node::{Node, Write};
use crate::records::Records;
use crate::verdict::Kind;
use crate::{Event, Here, MASTERS, NAMES, World, tell};

#[derive(Default)]
pub struct Client {
    next: u32,
    pub promised: Records,
    pub served_by: Option<usize>,
    pub served_at: Ms,
    /// The longest time without service since the first fault.
    pub gap: Ms,
    /// Who served when the first fault came.
    pub first: Option<usize>,
}

impl World {
    /// Whether a client's write would be acknowledged here now.
    pub fn takes_writes(&self, node: usize) -> bool {
        let (this, peer) = (&self.nodes[node], &self.nodes[1 - node]);
        let serves = this.on && !this.frozen_machine && this.listens && this.writable && this.hangs_since.is_none();
        let alone = this.session == 0 && this.peer_disk <= Disk::Outdated && this.disk >= Disk::Consistent;
        let together = this.session != 0 && this.session == peer.session;
        serves && this.role == Role::Primary && !this.frozen && !this.stuck && (alone || together)
    }

    /// It tries both masters, whichever has the address: the worst that clients could do.
    pub fn client_writes(&mut self) {
        let has_it = |node: &Node| node.program_runs && !node.frozen_machine && node.address && !node.core.paused();
        let doubled = self.both_ways(0) && self.nodes.iter().all(has_it);
        self.doubled = doubled.then(|| self.doubled.unwrap_or(self.now));
        if self.doubled.is_some_and(|since| self.now > since + 60_000) {
            self.violation(Kind::TwoAddresses, "both masters have the address");
        }
        for node in 0..MASTERS {
            let this = &self.nodes[node];
            let serves = this.on && !this.frozen_machine && this.listens && this.hangs_since.is_none();
            if !serves || this.stuck || !this.writable || this.write.is_some() {
                continue;
            }
            self.client.next += 1;
            let record = self.client.next;
            let this = &mut self.nodes[node];
            let here = this.disk != Disk::Missing && !this.frozen;
            if here {
                this.platter.records.add(record);
            }
            this.write = Some(Write { record, here, there: false });
            let session = this.session;
            if session != 0 {
                let way = self.way();
                self.at(self.now + way, Event::Copy { from: node, session, record });
            }
            self.settle(node);
        }
        let calm = self.faults_now == 0 && self.now > self.last_change + 20_000;
        let pause = if calm { self.random.range(300, 1_500) } else { self.random.range(100, 300) };
        self.at(self.now + pause, Event::Client);
    }
    /// A write arrives at the peer.
    pub fn copy(&mut self, from: usize, session: u64, record: u32) {
        if self.nodes[from].session != session {
            return;
        }
        if !self.both_ways(from) {
            return self.at(self.now + 200, Event::Copy { from, session, record });
        }
        let peer = &mut self.nodes[1 - from];
        if peer.session == session {
            if peer.disk == Disk::UpToDate {
                peer.platter.records.add(record);
            } else {
                // Its answer says that it has not written it.
                self.tell_peer(1 - from);
            }
            let way = self.way();
            self.after(from, way, Here::Acknowledged { session, record });
        }
    }
    pub fn copied(&mut self, node: usize, session: u64, record: u32) {
        let this = &mut self.nodes[node];
        if let Some(write) = &mut this.write
            && this.session == session
            && write.record == record
        {
            write.there = true;
            self.settle(node);
        }
    }

    /// Ends the write that is under way, if DRBD would.
    pub fn settle(&mut self, node: usize) {
        let this = &mut self.nodes[node];
        if this.role == Role::Primary && this.disk < Disk::Consistent && !this.frozen {
            let peer_has_data = this.session != 0 && this.peer_disk == Disk::UpToDate;
            if !peer_has_data {
                // The file system shuts down.
                (this.writable, this.write) = (false, None);
            }
        }
        let Some(write) = &mut this.write else { return };
        if this.frozen || this.stuck || this.role != Role::Primary {
            return;
        }
        if !write.here && this.disk != Disk::Missing {
            this.platter.records.add(write.record);
            write.here = true;
        }
        let needs_peer = this.session != 0 && this.peer_disk != Disk::Missing;
        if needs_peer && !write.there {
            return;
        }
        let record = write.record;
        this.write = None;
        self.acknowledged(node, record);
    }

    fn acknowledged(&mut self, node: usize, record: u32) {
        // Without the address no client hears of it.
        if !self.nodes[node].address {
            return;
        }
        self.client.promised.add(record);
        if self.takes_writes(1 - node) && self.takes_writes(node) {
            self.violation(Kind::TwoWriters, "both masters take writes");
        }
        if let Some(lacks) = self.nodes[node].lacked.take() {
            tell!(self, NAMES[node], "serves: clients' changes are acknowledged");
            if lacks > 0 {
                self.violation(Kind::OlderServed, &format!("{} lacks {lacks} acknowledged records", NAMES[node]));
            }
        }
        let Client { served_by, served_at, gap, .. } = self.client;
        // A planned move that nobody ended runs out by itself.
        let planned = (0..MASTERS).any(|node| self.uptime(node) < self.nodes[node].core.memory.serve_on_until + 60_000);
        let calm = self.faults_now == 0 && self.last_change + 60_000 < served_at && !planned;
        if served_by.is_some_and(|by| by != node) && (calm || !self.may_move) {
            self.violation(Kind::Moved, &format!("to {}", NAMES[node]));
        }
        let gap = if self.faults == 0 { 0 } else { gap.max(self.now - served_at) };
        (self.client.served_by, self.client.served_at, self.client.gap) = (Some(node), self.now, gap);
        if self.faults == 0 {
            self.client.first = Some(node);
        }
    }
    /// How many acknowledged records the data that this node serves do not have.
    pub fn lacks(&self, node: usize) -> u32 {
        let read_from = if self.nodes[node].disk == Disk::UpToDate { node } else { 1 - node };
        self.client.promised.without(&self.nodes[read_from].platter.records).count()
    }
}
