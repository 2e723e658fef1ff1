//! What people are told of the takeover: each change once, with its reason. Nothing waits for it.

use std::net::{IpAddr, SocketAddr};
use std::process::Command;
use std::sync::Arc;
use std::sync::atomic::{AtomicBool, Ordering};
use std::time::Duration;

use takeover::{Core, Ms, Wish};

use crate::alert::{Severity, alert};
use crate::ballots::Count;
use crate::drbd::Volume;
use crate::keep::Files;
use crate::look::{Look, Task};
use crate::machine::{UNIT, uptime};
use crate::program::run;
use crate::settings::Settings;
use crate::{files, log, pulse};

const DAY: u64 = 86_400;
/// A node that boots gets that to find its peer; one that was shut down gets it to come back.
const BOOTS: u64 = 60;
const REBOOTS: u64 = 900;
const MUTE: Ms = 45_000;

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
    other_at: u64,
    other_serves: Arc<AtomicBool>,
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
        if state == before {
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

/// mfsmaster, ended or silent.
#[derive(Default)]
pub struct Master {
    ran: bool,
    answers: bool,
    restarted: Option<Ms>,
    task: Task,
}

impl Master {
    /// `restarted` is when the core last had it started again, `silent` for how long it has not answered.
    pub fn look(&mut self, at: &Look, restarted: Option<Ms>, silent: Ms) {
        let ended = std::mem::replace(&mut self.ran, at.seen.runs) && !at.seen.runs;
        let again = std::mem::replace(&mut self.restarted, restarted) != restarted;
        let asked = || {
            at.down || at.wish != Wish::Master || ["stopping", "restarting"].iter().any(|name| at.files.in_force(name, at.now).is_some())
        };
        if ended && (again || at.held().is_some()) && !asked() {
            let (held, settings, now) = (at.held(), Arc::clone(at.settings), at.now);
            self.task.run(move || {
                let how = how_it_ended(&settings, now);
                let what = format!("mfsmaster stopped unexpectedly ({how})");
                match held {
                    // People pause the takeover to stop mfsmaster by hand.
                    Some(_) if matches!(how.split(' ').next(), Some("success" | "timeout" | "unknown")) => {}
                    Some(held) => unserved("master-ended", &what, &held),
                    None => alert(Severity::Warning, "master-ended", &format!("{what}: starting it again on this node")),
                }
            });
        }
        if silent < 2_000 {
            if !std::mem::replace(&mut self.answers, true) {
                at.files.forget("mute");
            }
            return;
        }
        self.answers = false;
        if let Some(held) = at.held()
            && silent >= MUTE
            && !at.settings.run.join("mute").exists()
        {
            at.files.put("mute", &at.now.to_string());
            unserved("master-hangs", &format!("mfsmaster has not answered for {} s", silent / 1000), &held);
        }
    }
}

/// For the command that systemd runs after mfsmaster: how that ended. Its unit forgets it when it is started again.
pub fn note_end(settings: &Settings) {
    let word = |name: &str| std::env::var(name).unwrap_or_default();
    let (result, code, status) = (word("SERVICE_RESULT"), word("EXIT_CODE"), word("EXIT_STATUS"));
    if !result.is_empty() {
        let slash = if status.is_empty() { "" } else { "/" };
        let _ = files::put(&settings.run.join("ended"), &format!("{} {result} {code}{slash}{status}", uptime() / 1000));
    }
}

/// That command may come a moment after the look. systemd before 232 (EL7) tells it nothing.
fn how_it_ended(settings: &Settings, seen_at: u64) -> String {
    let note = settings.run.join("ended");
    for _ in 0..20 {
        if let Some((at, how)) = files::first_line(&note).as_deref().and_then(|line| line.split_once(' '))
            && at.parse().is_ok_and(|at: u64| seen_at <= at + 5)
        {
            let _ = files::remove(&note);
            return how.to_owned();
        }
        std::thread::sleep(Duration::from_millis(100));
    }
    let said = run(Duration::from_secs(5), Command::new("systemctl").args(["show", "-p", "Result", UNIT])).unwrap_or_default();
    said.lines().find_map(|line| line.strip_prefix("Result=")).unwrap_or("unknown").to_owned()
}

/// For what nothing mends before a person's pause is over: the seconds left of it, and its reason.
fn unserved(kind: &str, what: &str, (left, reason): &(u64, String)) {
    log(&format!("{what}: the takeover is paused ({reason})"));
    let words = format!("{what}: nobody serves, and the takeover is paused for another {left} s ({reason}); mfsctl ha release ends that");
    alert(Severity::Critical, kind, &words);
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
    let words = core.what_is_wrong().unwrap_or_default();
    let reason = |name: &str| files.in_force(name, now).map(|(_, why)| why);
    match words {
        "stopped on purpose" => stopped(settings),
        "a fault keeps it from serving for a while" => format!("fault: {}", reason("fault").unwrap_or_default()),
        "planned move to the peer" => format!("planned switchover to {} ({})", settings.peer, reason("yield").unwrap_or_default()),
        "the disk is missing" => format!("the disk is {}", volume.disk),
        "the disk, or replication, is not fit to take over" if volume.connection == "StandAlone" => "replication is StandAlone".to_owned(),
        "the disk, or replication, is not fit to take over" => format!("the disk is {}", volume.disk),
        "DRBD is not up" => format!("resource {} is not up", settings.resource),
        _ => words.to_owned(),
    }
}

/// Since when, by whom and why.
fn stopped(settings: &Settings) -> String {
    let text = std::fs::read_to_string(settings.var.join("down")).unwrap_or_default();
    let mut lines = text.lines();
    let (since, why) = lines.next().and_then(|line| line.split_once(' ')).unwrap_or_default();
    let by = lines.next().filter(|by| !by.is_empty()).unwrap_or("nobody known");
    let time = since.parse().ok().and_then(|seconds| jiff::Timestamp::from_second(seconds).ok());
    let since = time.map_or_else(|| since.to_owned(), |time| time.strftime("%Y-%m-%dT%H:%M:%SZ").to_string());
    format!("stopped on purpose since {since} by {by}: {why}")
}

#[cfg(test)]
mod tests {
    use takeover::Seen;

    use super::*;
    use crate::drbd::of_eight;

    struct World {
        dir: tempfile::TempDir,
        settings: Arc<Settings>,
        replication: Replication,
        votes: bool,
        healthy: bool,
    }

    /// All tests share one place for alerts: each has a peer of its own.
    fn beside(peer: &str) -> World {
        let dir = tempfile::tempdir().unwrap();
        let target = std::path::Path::new(env!("CARGO_MANIFEST_DIR")).join("../../target/tmp");
        let inbox = target.join(format!("alerts-{}/in", std::process::id()));
        std::fs::create_dir_all(&inbox).unwrap();
        let text = format!("NODE=m1 PEER={peer} VIP=127.0.0.1 MASTER_PORT=1 RUN={} ALERTS={}", dir.path().display(), inbox.display());
        let settings = Arc::new(Settings::parse(&text).unwrap());
        crate::alert::places(&settings);
        World { dir, settings, replication: Replication::default(), votes: false, healthy: true }
    }

    impl World {
        /// What is told of this state, where the peer was lost so many seconds ago.
        fn look(&mut self, now: u64, state: &str, lost: Option<u64>) -> String {
            let volume = of_eight(&format!(" 0: {state} C r-----"), "0");
            let (files, link) = (Files::new(&self.settings), volume.link());
            let seen = Seen {
                role: volume.role(),
                peer_role: volume.peer_role(),
                link,
                disk: volume.disk(),
                peer_disk: volume.peer_disk(),
                ..Seen::default()
            };
            let at = Look {
                now,
                settings: &self.settings,
                files: &files,
                volume: &volume,
                seen: &seen,
                wish: Wish::Backup,
                healthy: self.healthy,
                why: "new memory",
                votes: self.votes,
                down: false,
                lost,
                busy: false,
            };
            self.replication.look(&at, true);
            let mut told = Vec::new();
            for file in std::fs::read_dir(&self.settings.alerts).unwrap().flatten() {
                let text = std::fs::read_to_string(file.path()).unwrap_or_default();
                if text.contains(&self.settings.peer) {
                    std::fs::remove_file(file.path()).unwrap();
                    told.push(text.lines().take(3).collect::<Vec<_>>().join(" "));
                }
            }
            told.join("; ")
        }
    }

    const SYNCED: &str = "cs:Connected ro:Primary/Secondary ds:UpToDate/UpToDate";
    const OUTDATED: &str = "cs:WFConnection ro:Primary/Unknown ds:UpToDate/Outdated";

    /// Planned work wakes nobody; a node that does not come back from it does.
    #[test]
    fn a_peer_that_was_shut_down_gets_a_quarter_of_an_hour() {
        let mut world = beside("m2-planned");
        assert_eq!(world.look(100, SYNCED, None), "");
        assert!(world.look(101, OUTDATED, Some(1)).starts_with("notice replication-lost m2-planned was shut down: "));
        // The active node takes the votes all the same.
        world.votes = true;
        assert_eq!(world.look(990, OUTDATED, Some(890)), "");
        assert!(world.look(1000, OUTDATED, Some(900)).starts_with("warning replication-lost m2-planned was shut down and is not back"));
        assert_eq!(world.look(1001, OUTDATED, Some(901)), "");
        world.votes = false;
        world.look(1100, SYNCED, None);
        // One that crashed is outdated by the votes.
        let lost = world.look(1200, "cs:WFConnection ro:Primary/Unknown ds:UpToDate/DUnknown", Some(0));
        assert!(lost.starts_with("warning replication-lost replication lost: m2-planned cannot be seen"), "{lost}");
        world.votes = true;
        assert_eq!(world.look(1201, OUTDATED, Some(1)), "");
    }

    /// Nobody else can tell it: the active node is gone, and this one is sick or paused.
    #[test]
    fn a_standby_that_does_not_take_over_says_so() {
        let mut world = beside("m2-active");
        let lose = |world: &mut World, now: u64| {
            world.look(now, "cs:Connected ro:Secondary/Primary ds:UpToDate/UpToDate", None);
            world.look(now + 1, "cs:WFConnection ro:Secondary/Unknown ds:UpToDate/DUnknown", Some(0))
        };
        let told = lose(&mut world, 100);
        assert!(told.starts_with("warning ") && told.contains("this standby takes over"), "{told}");
        world.healthy = false;
        let told = lose(&mut world, 200);
        assert!(told.contains("critical replication-lost") && told.contains("This standby does not take over: new memory"), "{told}");
        world.healthy = true;
        std::fs::write(world.dir.path().join("hold"), "9999 new switch\n").unwrap();
        assert!(!lose(&mut world, 300).contains("replication-lost"), "the other one may serve: it is asked first");
        while world.replication.other_serves.load(Ordering::Relaxed) {
            std::thread::yield_now();
        }
        let told = world.look(302, "cs:WFConnection ro:Secondary/Unknown ds:UpToDate/DUnknown", Some(1));
        assert!(told.starts_with("critical ") && told.contains("the takeover is paused for another 9697 s (new switch)"), "{told}");
    }
}
