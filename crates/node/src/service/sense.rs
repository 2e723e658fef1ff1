//! What the core is shown before each step: the machine, mfsmaster's pulse, and the files.

use std::net::{IpAddr, SocketAddr};

use takeover::{Disk, Input, Link, Ms, Wish};

use super::{Duty, Service};
use crate::machine::pulse::Pulse;
use crate::machine::uptime;
use crate::steps;

/// Less than the time between two looks.
const TOLD_WITHIN: Ms = 900;

#[derive(Default)]
pub struct Sense {
    pub pulse: Pulse,
    /// For how long mfsmaster has neither answered nor worked; also in a person's pause, in which that is no matter of the core.
    pub idle: Ms,
    held: bool,
    /// Whether the node had no address when DRBD gave up.
    lacked_address: Option<bool>,
    ran: bool,
    ends_at: Option<Ms>,
}

impl Sense {
    pub fn knows_end(&mut self) {
        self.ran = false;
    }
}

impl Service {
    pub(super) fn prepare(&mut self, input: Input) {
        // With DRBD 9 a fresh look costs a process.
        let idle = matches!(input, Input::Look | Input::Changed | Input::Answer { .. }) && !self.work.is_under_way();
        self.volume = if idle { self.machine.known_volume(&self.settings) } else { self.machine.volume(&self.settings) };
        if !idle {
            self.machine.forget_tables();
        }
        self.seen = self.machine.look(&self.settings, &self.volume);
        // After the machine: who changes that has written before why.
        self.files.read(&mut self.core, &self.tokens);
        let by_hand = !self.work.changes_role() && self.files.exists("busy") && steps::by_hand(&self.settings);
        self.core.stands_back = by_hand || self.duty == Duty::Votes;
        self.asking.sees_peer(self.seen.connected());
        self.wait_for_address();
        self.wait_for_word_of_end();
        if self.duty == Duty::Service {
            self.take_pulse();
        }
        self.note_newest();
        // A person's word is of that moment. After a boot, or long after it, a standby needs the witnesses again: they may name the peer by now.
        self.core.notes.forced &= self.seen.primary() || self.files.in_force("alone", uptime() / 1000).is_some();
    }

    fn take_pulse(&mut self) {
        let (now, memory) = (uptime(), &self.core.memory);
        // When a pause begins or ends it has its time again.
        let held = std::mem::replace(&mut self.sense.held, now < memory.hold_until);
        let busy = self.core.works() || self.core.stands_back || now < memory.restarting_until;
        let asked = memory.wish == Wish::Master && self.seen.listens && !busy && held == self.sense.held;
        if let Ok(vip) = self.settings.vip.parse::<IpAddr>() {
            let (idle, sleeps) = self.sense.pulse.take(&mut self.machine, SocketAddr::new(vip, self.settings.master_port), asked);
            self.sense.idle = idle;
            if !self.sense.held {
                (self.seen.silent, self.seen.sleeps) = (idle, sleeps);
            }
        }
    }

    /// Without the node's own address, which a switch that is off may take away, DRBD 8 gives up at once. That is no refusal, and nobody's wish: it goes
    /// on waiting for its peer, and connects again when the address is back.
    fn wait_for_address(&mut self) {
        if self.seen.link != Link::StandAlone {
            self.sense.lacked_address = None;
        } else if !self.machine.has_address(&self.settings.address) && *self.sense.lacked_address.get_or_insert(true) {
            self.seen.link = Link::Connecting;
        } else {
            self.sense.lacked_address.get_or_insert(false);
        }
    }

    /// How mfsmaster ended, and whether the system is shutting down, systemd tells a moment after its end. Until then it passes for running.
    fn wait_for_word_of_end(&mut self) {
        let (now, sense) = (uptime(), &mut self.sense);
        let watched = self.wish == Wish::Master && !self.core.works() && !self.core.stands_back;
        if self.seen.runs || !sense.ran || !watched {
            sense.ends_at = None;
        } else {
            self.seen.runs = now < *sense.ends_at.get_or_insert(now + TOLD_WITHIN);
        }
        sense.ran = self.seen.runs;
    }

    /// Where no witness tells that this Primary went on beside an outdated peer, mfsctl must know it: it makes no new volume here then, to which the
    /// older data would be copied.
    fn note_newest(&mut self) {
        let (seen, notes) = (self.seen, &mut self.core.notes);
        let alone = seen.primary() && (seen.disk, seen.peer_disk) == (Disk::UpToDate, Disk::Outdated);
        notes.newest = !seen.in_sync() && (notes.newest || (alone && notes.votes.is_none() && !notes.older));
    }
}
