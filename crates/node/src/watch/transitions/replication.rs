//! What people are told of replication.

use std::net::{IpAddr, SocketAddr};
use std::sync::Arc;
use std::sync::atomic::{AtomicBool, Ordering};

use crate::alert::{Severity, alert};
use crate::look::{Look, Task};
use crate::machine::pulse;

const DAY: u64 = 86_400;
/// A node that boots gets that to find its peer; one that was shut down gets it to come back.
const BOOTS: u64 = 60;
const REBOOTS: u64 = 900;

/// The other master, lost and in sync again.
#[derive(Default)]
pub struct Replication {
    /// A master without a standby serves as if nothing were wrong, and the first alert may have been overlooked for months.
    remind_at: Option<u64>,
    absent: Option<u64>,
    peer_was: String,
    /// The peer was shut down: its data were outdated before anybody had votes.
    left: Option<bool>,
    /// Then its note need not be read at each look.
    told_synced: bool,
    other: Task,
    pub(super) other_at: u64,
    pub(super) other_serves: Arc<AtomicBool>,
}

impl Replication {
    pub fn look(&mut self, at: &Look, witnesses: bool) {
        let (now, seen) = (at.now, at.seen);
        self.remind(at);
        if seen.connected() {
            at.volume.peer_role.clone_into(&mut self.peer_was);
            (self.left, self.other_at) = (None, 0);
            if !seen.in_sync() || self.told_synced {
                return;
            }
        }
        let before = at.files.said("told-replication").unwrap_or_default();
        let outdated = seen.primary() && at.volume.peer_disk == "Outdated" && witnesses;
        // A service that begins finds the votes that were taken after the peer had left.
        let unasked = !at.votes || (before == "away" && self.peer_was.is_empty());
        let left = !seen.in_sync() && *self.left.get_or_insert(outdated && unasked) && outdated;
        let back_by = at.lost.is_some_and(|ago| ago >= REBOOTS);
        let state = match (seen.in_sync(), before.as_str()) {
            (true, _) => "synced",
            (_, "synced") if left => "away",
            // One that came back and crashed was not shut down again.
            (_, "away") if left && !back_by => "away",
            _ => "lost",
        };
        self.told_synced = state == "synced" && state == before;
        // A loss that nobody can be told of is told when alerts are installed.
        if state == before || (state != "synced" && !at.settings.alerts.is_dir()) {
            return;
        }
        let up = !at.volume.role.is_empty();
        if before.is_empty() && state == "lost" {
            let absent = if up { at.lost } else { Some(now - *self.absent.get_or_insert(now)) };
            if absent.is_none_or(|seconds| seconds < BOOTS) {
                return;
            }
        }
        // Whoever pauses the takeover may work on this standby. As long as the other one serves, that one reports the loss.
        let standby = at.volume.role == "Secondary" && self.peer_was == "Primary" && state == "lost";
        if standby && at.held().is_some() && self.other_master_serves(at) {
            return;
        }
        at.files.put("told-replication", state);
        let (severity, next) = self.judge_loss(at);
        let (peer, shown) = (&at.settings.peer, at.state());
        let lost = |words: &str| alert(severity, "replication-lost", words);
        match (before.as_str(), state) {
            ("", "lost") if !up => lost(&format!(
                "this master cannot take over: resource {} is not up since it was started (mfsctl status shows what to do)",
                at.settings.resource
            )),
            ("", "lost") => lost(&format!("no replication since this node was started{next} {shown}")),
            ("away", "lost") if left => {
                lost(&format!("{peer} was shut down and is not back after a quarter of an hour: there is no standby"));
            }
            (_, "lost") => lost(&format!("replication lost: {peer} cannot be seen{next} {shown}")),
            (_, "away") => {
                let words = format!("{peer} was shut down: until it is back there is no standby");
                alert(Severity::Notice, "replication-lost", &words);
            }
            ("", _) => {}
            _ => {
                let words = format!("replication is back in sync ({}, {}/{})", at.volume.role, at.volume.disk, at.volume.peer_disk);
                alert(Severity::Notice, "replication-synced", &words);
            }
        }
    }

    fn remind(&mut self, at: &Look) {
        if at.seen.in_sync() {
            self.remind_at = None;
        } else if at.now >= *self.remind_at.get_or_insert(at.now + DAY) && at.seen.primary() {
            self.remind_at = Some(at.now + DAY);
            let (peer, volume) = (&at.settings.peer, at.volume);
            let words = format!(
                "there has been no standby for a day or longer: replication with {peer} is {}, {}/{} (mfsctl status shows what to do)",
                volume.connection, volume.disk, volume.peer_disk
            );
            alert(Severity::Warning, "replication-lost", &words);
        }
    }

    /// Asked aside, every ten seconds. Until the first answer it passes for one that serves.
    fn other_master_serves(&mut self, at: &Look) -> bool {
        let first = self.other_at == 0;
        if first {
            self.other_serves.store(true, Ordering::Relaxed);
        }
        if at.now >= self.other_at
            && let Ok(vip) = at.settings.vip.parse::<IpAddr>()
        {
            self.other_at = at.now + 10;
            let (serves, master) = (Arc::clone(&self.other_serves), SocketAddr::new(vip, at.settings.master_port));
            self.other.run(move || serves.store(pulse::answers(master), Ordering::Relaxed));
        }
        self.other_serves.load(Ordering::Relaxed)
    }

    /// Where the peer served, a standby that is unhealthy, paused or never elected is the only one left to report that nobody does. After
    /// `mfsctl stop` the machines are often switched off.
    fn judge_loss(&self, at: &Look) -> (Severity, String) {
        let peer = &at.settings.peer;
        if at.volume.role != "Secondary" || self.peer_was != "Primary" {
            return (if at.down { Severity::Notice } else { Severity::Warning }, String::new());
        }
        // What else it lacks shows when it tries, and is reported then.
        let unelected = || {
            let text = std::fs::read_to_string(at.settings.run.join("ready")).unwrap_or_default();
            let lacks: Vec<&str> =
                text.lines().filter_map(|line| line.strip_prefix("worker ").or_else(|| line.strip_prefix("keepalived "))).collect();
            (!lacks.is_empty()).then(|| lacks.join(";"))
        };
        let why = if !at.healthy {
            Some(if at.why.is_empty() { "not healthy" } else { at.why }.to_owned())
        } else if let Some((left, reason)) = at.held() {
            Some(format!("the takeover is paused for another {left} s ({reason}); mfsctl ha release ends that"))
        } else {
            unelected()
        };
        match why {
            None => (Severity::Warning, format!(". If {peer} no longer serves, this standby takes over and says so next")),
            Some(why) => {
                let words = format!(". If {peer} no longer serves, nobody does. This standby does not take over: {why}");
                (Severity::Critical, words)
            }
        }
    }
}
