//! What the core wants tried again, or waited for, as far as only programs and the peer can tell whether that makes sense.

use std::net::{SocketAddr, TcpStream};
use std::process::Command;
use std::sync::{Arc, Mutex};
use std::time::Duration;

use takeover::{Input, Ms, News, Step};

use super::work::Take;
use super::{Event, Service};
use crate::look::Task;
use crate::machine::{pulse, uptime};
use crate::settings::Settings;
use crate::steps::StepError;
use crate::{files, log, program, view};

#[derive(Default)]
pub struct Again {
    elect: Pauses,
    /// When the kernel's log is read next while DRBD stands alone.
    log_at: Ms,
    log: Task,
    /// When the peer is looked at next, and what had come from it by the last look.
    store_at: Ms,
    store: Task,
    received: Arc<Mutex<Option<String>>>,
}

/// A minute, then twice as long each time, up to an hour. What another fault of the network took long ago does not count against this one.
#[derive(Default)]
struct Pauses {
    until: Ms,
    last: Ms,
}

impl Pauses {
    fn is_over(&mut self, now: Ms) -> bool {
        if now < self.until {
            return false;
        }
        self.last = if now >= self.until + 900_000 { 60_000 } else { (self.last * 2).clamp(60_000, 3_600_000) };
        // The core asks once a minute, and a look may be a moment early.
        self.until = now + self.last - 1_000;
        true
    }
}

impl Service {
    pub(super) fn is_due(&mut self, step: Step) -> bool {
        match step {
            Step::Up => !self.core.paused(),
            // Without the node's address another start is in vain, and the pauses would be long when it is back.
            Step::Elect => self.machine.has_address(&self.settings.address) && self.again.elect.is_over(uptime()),
            _ => true,
        }
    }

    /// A line that came back while the peer, about to fence itself, was Primary too was refused by both: the one with the votes connects again where the
    /// peer waits for it. So do both after their addresses were gone. A split brain is a person's, and so is what a person has disconnected.
    pub(super) fn only_if_wanted(&self, step: Step, take: Take) -> Take {
        if !matches!(step, Step::Up | Step::Reconnect) {
            return take;
        }
        let (settings, votes) = (Arc::clone(&self.settings), self.core.notes.votes.is_some());
        let connection = if self.volume.connection.is_empty() { "not configured".to_owned() } else { self.volume.connection.clone() };
        Box::new(move || {
            if step == Step::Reconnect && !(votes && peer_waits(&settings)) && !address_was_gone(&settings) {
                return Err(StepError::Skipped);
            }
            log(&format!("resource {} is {connection}: trying again", settings.resource));
            match take() {
                Ok(()) => drop(files::remove(&settings.run.join("gave-up"))),
                Err(error) => log(&error.to_string()),
            }
            Ok(())
        })
    }

    /// Why DRBD gave up is noted at once: the kernel's log may have forgotten it when the address is back.
    pub(super) fn watch_connection(&mut self) {
        let now = uptime();
        if self.volume.connection != "StandAlone" {
            self.again.log_at = 0;
            if self.seen.connected() {
                self.files.forget("gave-up");
            }
        } else if now >= self.again.log_at {
            self.again.log_at = now + 600_000;
            let (settings, events) = (Arc::clone(&self.settings), self.events.clone());
            self.again.log.run(move || {
                if address_was_gone(&settings) {
                    let _ = files::put(&settings.run.join("gave-up"), "bind before connect failed");
                    let _ = events.send(Event::Input(Input::Learnt(News::GaveUp)));
                }
            });
        }
    }

    /// A peer that has stopped serving, and from which data still come, stores its metadata: that takes as long as it takes.
    pub(super) fn watch_peer_store(&mut self) {
        let now = uptime();
        if !self.core.waits_for_peer() {
            self.again.store_at = now + 2_000;
            self.again.received.lock().into_iter().for_each(|mut received| *received = None);
        } else if now >= self.again.store_at {
            self.again.store_at = now + 5_000;
            let (settings, events, known) = (Arc::clone(&self.settings), self.events.clone(), Arc::clone(&self.again.received));
            self.again.store.run(move || {
                let received = view::received(&settings);
                let before = known.lock().ok().and_then(|mut known| known.replace(received.clone()));
                let serves = || settings.vip.parse().is_ok_and(|vip| pulse::answers(SocketAddr::new(vip, settings.master_port)));
                if before.is_some_and(|before| before != received) && !serves() {
                    let _ = events.send(Event::Input(Input::Learnt(News::PeerStores)));
                }
            });
        }
    }
}

/// Whether the peer's DRBD takes connections: after a split brain it does not.
fn peer_waits(settings: &Settings) -> bool {
    let peer = settings.peer_address.parse().ok().zip(settings.drbd_port).map(|(address, port)| SocketAddr::new(address, port));
    peer.is_some_and(|peer| TcpStream::connect_timeout(&peer, Duration::from_secs(2)).is_ok())
}

/// DRBD gives up for good when it cannot bind to the node's own address, and says so last. A disconnection by hand, or a refusal after a split brain,
/// is logged after that.
fn address_was_gone(settings: &Settings) -> bool {
    let said = program::run(Duration::from_secs(10), &mut Command::new("dmesg")).unwrap_or_default();
    let tells = |line: &&str| {
        let after = |arrow: &str| ["Connected ", "WFConnection ", "Connecting "].iter().any(|state| arrow.trim_start().starts_with(state));
        let words = ["bind before connect failed", "bind before listen failed", "Split-Brain detected", "nrelated data"];
        line.contains("drbd") && (words.iter().any(|word| line.contains(word)) || line.split("->").skip(1).any(after))
    };
    let last = said.lines().rfind(tells).map(str::to_owned).or_else(|| files::first_line(&settings.run.join("gave-up")));
    last.is_some_and(|last| last.contains("bind before "))
}

#[cfg(test)]
mod tests {
    use super::*;

    /// A switch that restarts now and then, for months, must not make the pauses longer and longer.
    #[test]
    fn a_keepalived_that_was_well_for_a_while_is_soon_started_again() {
        let mut pauses = Pauses::default();
        let looks = [1015, 1073, 1075, 1135, 1195, 3000, 3058, 3060];
        assert_eq!(Vec::from_iter(looks.into_iter().filter(|now| pauses.is_over(now * 1000))), [1015, 1075, 1195, 3000, 3060]);
    }
}
