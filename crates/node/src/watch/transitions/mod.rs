//! What people are told of the takeover: each change once, with its reason. Nothing waits for it.

mod master;
mod replication;

use takeover::{Core, HealthProblem, Ms, Role, Wish};

pub use self::master::{Master, note_end};
pub use self::replication::Replication;
use crate::alert::{Severity, alert};
use crate::keep::Files;
use crate::log;
use crate::look::Look;
use crate::machine::drbd::Volume;
use crate::machine::uptime;
use crate::settings::Settings;
use crate::watch::ballots::Count;

/// This node, active and passive.
#[derive(Default)]
pub struct Moves {
    /// When it began to become active, and why; a peer that is there reports by itself whether anything is wrong.
    began: Option<(Ms, Severity, String)>,
    active: bool,
}

impl Moves {
    pub fn look(&mut self, at: &Look, paused: bool) {
        let (seen, now) = (at.seen, uptime());
        let serves = seen.primary() && seen.mounted && seen.address && seen.listens && !at.busy;
        let wanted = at.wish == Wish::Master && !at.down && !paused;
        if serves {
            if let Some((began, severity, why)) = self.began.take() {
                let took = now.saturating_sub(began) / 100;
                alert(severity, "active", &format!("became the active master in {}.{} s: {why}", took / 10, took % 10));
                // What it steps down for later has another reason.
                if at.files.in_force("yield", at.now).is_none() {
                    at.files.forget("switchover");
                }
            }
            self.active = true;
        } else if wanted && at.files.in_force("fault", at.now).is_none() {
            // Where keepalived was faster than DRBD the peer looked as if it stepped down.
            if self.began.is_none() || (!seen.primary() && !seen.connected()) {
                let since = self.began.take().map_or(now, |(since, ..)| since);
                let (severity, why) = reason(at);
                self.began = Some((since, severity, why));
            }
        } else {
            self.began = None;
        }
        if self.active && !at.busy && !seen.primary() && !seen.mounted && !seen.runs {
            self.active = false;
            alert(Severity::Notice, "passive", &format!("stepped down: {}", self.passive_why(at)));
        }
    }

    fn passive_why(&self, at: &Look) -> String {
        if at.down {
            at.why.to_owned()
        } else if let Some(fault) = at.files.said("fault") {
            fault.split_once(' ').map_or(fault.clone(), |(_, why)| why.to_owned())
        } else if let Some(peer) = at.files.said("switchover") {
            format!("planned switchover to {}", peer.split(' ').next().unwrap_or_default())
        } else {
            format!("keepalived requests the role {}", at.files.said("wish").unwrap_or_default())
        }
    }
}

/// Why this node is to become active, as far as it can know: the one that died reports nothing.
fn reason(at: &Look) -> (Severity, String) {
    let (seen, peer) = (at.seen, &at.settings.peer);
    if seen.primary() {
        let why = if !seen.mounted {
            "the volume was not mounted here".to_owned()
        } else if seen.listens {
            format!("the address {} was missing here", at.settings.vip)
        } else {
            "mfsmaster had stopped here".to_owned()
        };
        (Severity::Warning, why)
    } else if !seen.connected() {
        let connection = if at.volume.connection.is_empty() { "down" } else { &at.volume.connection };
        let since = at.lost.map(|seconds| format!(", for {seconds} s")).unwrap_or_default();
        (Severity::Warning, format!("{peer} cannot be seen (replication {connection}{since}). Clients are served, without a standby"))
    } else if at.volume.peer_role == "Primary" {
        (Severity::Notice, format!("{peer} steps down"))
    } else {
        (Severity::Notice, format!("{peer} is connected and does not serve"))
    }
}

/// A standby that is cut off from the active node is elected, and refused, every few minutes for as long as that lasts: the same reason is told three
/// times, then about once an hour.
pub fn fault(at: &Look, count: u32, seconds: u64, why: &str) {
    log(&format!("fault for {seconds} s: {why}"));
    let what = why.lines().next().unwrap_or_default();
    if at.files.said("told-fault").as_deref() == Some(what) && count > 3 && count % 10 != 1 {
        return at.files.put("untold-fault", "");
    }
    at.files.put("told-fault", what);
    at.files.forget("untold-fault");
    alert(Severity::Critical, "fault", &format!("neither serves nor takes over for {seconds} s: {why}"));
}

pub fn health(at: &Look) {
    let state = at.state();
    log(&format!("health {}{}{} {state}", u8::from(!at.healthy), if at.why.is_empty() { "" } else { ": " }, at.why));
    if at.down {
        return;
    }
    if !at.healthy {
        let planned = at.settings.run.join("yield").exists();
        let severity = if planned { Severity::Notice } else { Severity::Warning };
        alert(severity, "unhealthy", &format!("not healthy: {} {state}", at.why));
    } else if at.settings.run.join("untold-fault").exists() {
        // The end of a fault is told only if the fault was.
        at.files.forget("untold-fault");
    } else {
        alert(Severity::Notice, "healthy", &format!("healthy again {state}"));
    }
}

/// Reports a state file that cannot be read, once for each error, and in `state-error` for `mfsctl status`. On the
/// active master nothing else would show it.
#[derive(Default)]
pub struct StateFileErrors {
    reported: Option<String>,
}

impl StateFileErrors {
    pub fn look(&mut self, at: &Look) {
        let error = at.files.unreadable_state();
        at.files.set("state-error", error.as_deref());
        if error == self.reported {
            return;
        }
        match &error {
            Some(error) => {
                let message = format!("this node cannot be promoted: {error}");
                log(&message);
                alert(Severity::Critical, "state-unreadable", &message);
            }
            None => log("the state files can be read again"),
        }
        self.reported = error;
    }
}

/// What came of DRBD's question. The same answer to a standby is told once for a loss of its peer.
pub fn fenced(at: &Look, goes_on: bool, count: Option<&Count>) {
    let (peer, role, connection) = (&at.settings.peer, &at.volume.role, &at.volume.connection);
    let Some(count) = count else { return };
    if goes_on {
        let words = format!("this node has the witnesses' votes and continues without {peer} ({role}, {connection})");
        return alert(Severity::Warning, "votes-won", &words);
    }
    let refused = count.verdict.refused;
    if !at.seen.primary() {
        let told = format!("{} {refused}", at.files.said("lost").unwrap_or_default());
        if at.files.said("told-refused").as_ref() == Some(&told) {
            return;
        }
        at.files.put("told-refused", &told);
        if refused {
            let advice = "If clients are served, this can wait; if they hang: mfsctl failover --force --dry-run";
            let words = format!("this standby cannot see {peer} and does not take over: the witnesses name {peer}. {advice}");
            return alert(Severity::Critical, "votes-lost", &words);
        }
    }
    let Count { agreed, seen, total, .. } = count;
    let words = format!("no majority of the witnesses for this node ({role}, {connection}): {agreed} of {total}, {seen} answered");
    alert(Severity::Critical, "votes-lost", &words);
}

/// What is wrong with this node, for people: the core's reason, with who and why where a person or a fault is behind it.
pub fn why(core: &Core, settings: &Settings, files: &Files, volume: &Volume, now: u64) -> String {
    let Some(problem) = core.what_is_wrong() else { return String::new() };
    let reason = |name: &str| files.in_force(name, now).map(|(_, why)| why);
    if let Some(error) = overriding_state_error(files, volume) {
        return error;
    }
    match problem {
        HealthProblem::StoppedByOperator => stopped(settings),
        HealthProblem::FaultActive => format!("fault: {}", reason("fault").unwrap_or_default()),
        HealthProblem::Switchover => format!("planned switchover to {} ({})", settings.peer, reason("yield").unwrap_or_default()),
        HealthProblem::ReplicaNotPromotable if volume.connection == "StandAlone" => "replication is StandAlone".to_owned(),
        HealthProblem::DiskMissing | HealthProblem::ReplicaNotPromotable => format!("the disk is {}", volume.disk),
        HealthProblem::DrbdDown => format!("resource {} is not up", settings.resource),
        _ => problem.message().to_owned(),
    }
}

/// Returns the error of an unreadable state file if this node is a standby. [`why`] reports it in place of the health problem, which may only be
/// a consequence of it.
pub fn overriding_state_error(files: &Files, volume: &Volume) -> Option<String> {
    files.unreadable_state().filter(|_| volume.role() == Role::Secondary)
}

/// Since when, by whom and why.
pub fn stopped(settings: &Settings) -> String {
    let text = std::fs::read_to_string(settings.var.join("down")).unwrap_or_default();
    let mut lines = text.lines();
    let (since, why) = lines.next().and_then(|line| line.split_once(' ')).unwrap_or_default();
    let by = lines.next().filter(|by| !by.is_empty()).unwrap_or("nobody known");
    let time = since.parse().ok().and_then(|seconds| jiff::Timestamp::from_second(seconds).ok());
    let since = time.map_or_else(|| since.to_owned(), |time| time.strftime("%Y-%m-%dT%H:%M:%SZ").to_string());
    format!("stopped on purpose since {since} by {by}: {why}")
}

#[cfg(test)]
mod tests;
