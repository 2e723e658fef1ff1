//! DRBD 8.4 and 9: protocol C, `fencing resource-and-stonith`, `on-io-error detach`.

use takeover::{Disk, Input, Link, Role, Step};

use crate::odds;
use crate::records::Records;
use crate::{Here, NAMES, World, tell};

/// What a master's disk keeps without power: the client's records, and what DRBD notes about them.
#[derive(Clone, Default, Debug)]
pub struct Platter {
    pub records: Records,
    /// Rolled back, it lacks these, and neither side's bitmap says so.
    pub lacks: Records,
    /// DRBD's identifiers: of the data, of what the peer had when it was lost, and older ones.
    pub current: u64,
    pub bitmap: u64,
    pub history: Vec<u64>,
    pub state: Disk,
    pub peer_outdated: bool,
    /// It was Primary when it was last written to.
    pub primary: bool,
    /// The core's count of this node's minutes.
    pub age: u64,
}
impl Platter {
    pub fn blank() -> Platter {
        Platter { current: 1, state: Disk::UpToDate, ..Platter::default() }
    }
}

impl World {
    /// Whether DRBD gets its answers from the peer in time.
    pub fn both_ways(&self, node: usize) -> bool {
        let run = self.nodes.iter().all(|node| node.on && !node.frozen_machine);
        run && self.delay < 250 && self.reaches(node, 1 - node) && self.reaches(1 - node, node)
    }

    pub fn drbd_starts(&mut self, node: usize) {
        let this = &mut self.nodes[node];
        if std::mem::replace(&mut this.up, true) {
            return;
        }
        (this.role, this.link) = (Role::Secondary, Link::Connecting);
        this.peer_disk = if this.platter.peer_outdated { Disk::Outdated } else { Disk::Unknown };
        this.disk = match this.platter.state {
            Disk::Inconsistent | Disk::Outdated => this.platter.state,
            _ if this.platter.peer_outdated => Disk::UpToDate,
            _ => Disk::Consistent,
        };
        self.drbd_wakes();
    }
    /// Beside a Primary it notes that its data get old, and the other side knows it.
    pub fn drbd_goes_down(&mut self, node: usize) {
        let (peer, session) = (1 - node, self.nodes[node].session);
        if !self.nodes[node].up {
            return;
        }
        if self.nodes[node].role == Role::Secondary && self.nodes[peer].role == Role::Primary && self.seen(node).in_sync() {
            self.nodes[node].disk = Disk::Outdated;
            self.tell_peer(node);
        }
        self.note_state(node);
        let this = &mut self.nodes[node];
        (this.up, this.session, this.link, this.role) = (false, 0, Link::Connecting, Role::Unknown);
        if session != 0 && self.nodes[peer].session == session {
            self.connection_lost(peer);
        }
    }
    /// DRBD keeps its state on the disk, as far as that takes it.
    pub fn note_state(&mut self, node: usize) {
        let this = &mut self.nodes[node];
        if this.up && this.disk != Disk::Missing {
            this.platter.state = this.disk;
            this.platter.peer_outdated = matches!(this.peer_disk, Disk::Inconsistent | Disk::Outdated);
            this.platter.primary = this.role == Role::Primary;
        }
    }
    /// The peer sees this side's role and disk, as long as they are connected.
    pub fn tell_peer(&mut self, node: usize) {
        let (role, disk, session) = (self.nodes[node].role, self.nodes[node].disk, self.nodes[node].session);
        let heard = self.both_ways(node);
        let peer = &mut self.nodes[1 - node];
        if session != 0 && peer.session == session && heard {
            let alone = disk == Disk::Missing && peer.peer_disk != Disk::Missing && peer.disk == Disk::UpToDate;
            (peer.peer_role, peer.peer_disk) = (role, disk);
            if alone && (role == Role::Primary || peer.role == Role::Primary) {
                self.new_generation(1 - node);
            }
        }
    }
    /// From here on this side has changes that the peer does not get.
    pub fn new_generation(&mut self, node: usize) {
        let id = self.random.draw();
        let this = &mut self.nodes[node];
        if this.platter.bitmap == 0 && this.disk >= Disk::Consistent {
            (this.platter.bitmap, this.platter.current) = (this.platter.current, id);
        }
    }

    /// The core hears at once that DRBD's state has changed.
    pub fn drbd_tells(&mut self, node: usize) {
        let delay = self.random.range(20, 100);
        self.after(node, delay, Here::Input(Input::Changed));
    }
    /// Something changed that DRBD may notice: it looks, and goes on looking until all is well.
    pub fn drbd_wakes(&mut self) {
        for node in 0..2 {
            if self.nodes[node].on && self.nodes[node].up && !self.nodes[node].polls {
                self.nodes[node].polls = true;
                self.nodes[node].heard = self.now;
                let delay = self.random.range(1, 500);
                self.after(node, delay, Here::Drbd);
            }
        }
    }
    pub fn drbd_looks(&mut self, node: usize) {
        let peer = 1 - node;
        if !self.nodes[node].up {
            self.nodes[node].polls = false;
            return;
        }
        let reachable = self.both_ways(node);
        let (session, peer_session) = (self.nodes[node].session, self.nodes[peer].session);
        if session != 0 {
            if reachable && peer_session == session {
                // What a short cut of the line has kept from it.
                self.tell_peer(node);
                self.settle(peer);
                self.nodes[node].polls = false;
                return;
            }
            if reachable || self.now >= self.nodes[node].heard + 2_000 {
                self.connection_lost(node);
            }
        } else if self.nodes[node].link == Link::Connecting
            && reachable
            && self.nodes[peer].up
            && (self.nodes[peer].link, peer_session) == (Link::Connecting, 0)
            && self.random.one_in(4)
        {
            self.connect(node);
        }
        self.after(node, 500, Here::Drbd);
    }

    pub fn connection_lost(&mut self, node: usize) {
        let peer_role = if self.drbd_9 { Role::Secondary } else { Role::Unknown };
        let this = &mut self.nodes[node];
        (this.session, this.link, this.peer_role) = (0, Link::Connecting, peer_role);
        if this.peer_disk == Disk::Missing || this.peer_disk > Disk::Unknown {
            this.peer_disk = Disk::Unknown;
        }
        tell!(self, NAMES[node], "DRBD: the peer is lost");
        self.drbd_tells(node);
        self.drbd_wakes();
        let this = &mut self.nodes[node];
        if this.role != Role::Primary {
            return;
        }
        if this.disk < Disk::Consistent {
            // DRBD asks nobody, and its file system gets errors.
            self.settle(node);
        } else if this.peer_disk == Disk::Unknown {
            this.frozen = true;
            self.ask_core(node);
        } else {
            self.new_generation(node);
            self.settle(node);
        }
    }
    fn ask_core(&mut self, node: usize) {
        self.nodes[node].asked_at = self.nodes[node].connections;
        self.nodes[node].asks = true;
        let delay = self.between(odds::HANDLER_BEGINS);
        self.after(node, delay, Here::Input(Input::Fence));
    }
    /// With yes DRBD takes the peer's data for outdated, unless there was a connection meanwhile.
    pub fn fenced(&mut self, node: usize, go_on: bool) {
        let this = &mut self.nodes[node];
        if !this.asks {
            return;
        }
        this.asks = false;
        let counts = go_on && this.session == 0 && this.asked_at == this.connections;
        tell!(self, NAMES[node], "DRBD asked whether it may go on alone: {}", if go_on { "yes" } else { "no" });
        let this = &mut self.nodes[node];
        if this.promoting {
            this.promoting = false;
            let counts = counts && this.disk >= Disk::Consistent;
            if counts {
                (this.disk, this.peer_disk) = (Disk::UpToDate, Disk::Outdated);
                self.now_primary(node);
            }
            self.after(node, 1, Here::Input(Input::Done { step: Step::Primary, ok: counts }));
        } else if counts && this.role == Role::Primary {
            (this.peer_disk, this.frozen) = (Disk::Outdated, false);
            self.new_generation(node);
            self.settle(node);
        }
    }
    /// `drbdadm primary`: None while the core is asked.
    pub fn become_primary(&mut self, node: usize) -> Option<bool> {
        let this = &mut self.nodes[node];
        let ok = if this.role == Role::Primary {
            true
        } else if this.session != 0 {
            this.peer_role != Role::Primary && (this.disk == Disk::UpToDate || this.peer_disk == Disk::UpToDate)
        } else if this.disk < Disk::Consistent {
            false
        } else if this.peer_disk == Disk::Unknown {
            this.promoting = true;
            self.ask_core(node);
            return None;
        } else {
            true
        };
        if ok {
            self.now_primary(node);
        }
        Some(ok)
    }
    fn now_primary(&mut self, node: usize) {
        let this = &mut self.nodes[node];
        this.role = Role::Primary;
        if this.session == 0 || this.peer_disk == Disk::Missing {
            self.new_generation(node);
        } else if this.disk == Disk::Missing {
            self.new_generation(1 - node);
        }
        self.tell_peer(node);
    }
}
