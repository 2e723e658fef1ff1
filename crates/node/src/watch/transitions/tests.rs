//! What takes minutes or days, on a clock of the test's own.

use std::sync::Arc;
use std::sync::atomic::Ordering;

use takeover::Seen;

use super::*;
use crate::machine::drbd::of_eight;

const SYNCED: &str = "cs:Connected ro:Primary/Secondary ds:UpToDate/UpToDate";
const OUTDATED: &str = "cs:WFConnection ro:Primary/Unknown ds:UpToDate/Outdated";
const CRASHED: &str = "cs:WFConnection ro:Primary/Unknown ds:UpToDate/DUnknown";
const STANDBY: &str = "cs:Connected ro:Secondary/Primary ds:UpToDate/UpToDate";
const ALONE: &str = "cs:WFConnection ro:Secondary/Unknown ds:UpToDate/DUnknown";

struct World {
    dir: tempfile::TempDir,
    settings: Arc<Settings>,
    replication: Replication,
    votes: bool,
    healthy: bool,
    down: bool,
}

impl World {
    fn new() -> Self {
        let dir = tempfile::tempdir().unwrap();
        let text = format!("NODE=m1 PEER=m2 VIP=127.0.0.1 MASTER_PORT=1 RUN={0} ALERTS={0}", dir.path().display());
        let settings = Arc::new(Settings::parse(&text).unwrap());
        Self { dir, settings, replication: Replication::default(), votes: false, healthy: true, down: false }
    }

    fn write(&self, name: &str, line: &str) {
        std::fs::write(self.dir.path().join(name), format!("{line}\n")).unwrap();
    }

    /// What `looks` tells of this state, where the peer was lost so many seconds ago.
    fn told(&self, now: u64, state: &str, lost: Option<u64>, looks: impl FnOnce(&Look)) -> String {
        let volume = of_eight(&format!(" 0: {state} C r-----"), "0");
        let (role, peer_role, disk, peer_disk) = (volume.role(), volume.peer_role(), volume.disk(), volume.peer_disk());
        looks(&Look {
            now,
            settings: &self.settings,
            files: &Files::new(&self.settings),
            volume: &volume,
            seen: &Seen { role, peer_role, link: volume.link(), disk, peer_disk, ..Seen::default() },
            wish: Wish::Backup,
            healthy: self.healthy,
            why: "new memory",
            votes: self.votes,
            down: self.down,
            lost,
            busy: false,
        });
        crate::alert::TOLD.take().join("\n")
    }

    fn look(&mut self, now: u64, state: &str, lost: Option<u64>) -> String {
        let mut replication = std::mem::take(&mut self.replication);
        let told = self.told(now, state, lost, |at| replication.look(at, true));
        self.replication = replication;
        told
    }

    /// The peer was in sync, and is gone.
    fn lose(&mut self, now: u64, before: &str, after: &str) -> String {
        self.look(now, before, None);
        self.look(now + 1, after, Some(0))
    }
}

#[test]
fn a_node_that_boots_gives_its_peer_a_minute() {
    let mut world = World::new();
    assert_eq!(world.look(100, ALONE, Some(30)), "");
    assert!(world.look(131, ALONE, Some(61)).contains("no replication since this node was started"));
    assert_eq!(world.look(132, ALONE, Some(62)), "");
}

/// After an update the kernel may have no DRBD: the other master has told only that this one was gone, as at every boot.
#[test]
fn a_master_that_boots_without_its_volume_is_told() {
    let mut world = World::new();
    assert_eq!([100, 159, 160, 161].map(|now| world.look(now, "", None).contains("resource mfs is not up")), [false, false, true, false]);
}

/// Planned work wakes nobody; a node that does not come back from it does.
#[test]
fn a_peer_that_was_shut_down_gets_a_quarter_of_an_hour() {
    let (mut world, lost) = (World::new(), "warning replication-lost: replication lost: m2 cannot be seen");
    assert_eq!(world.look(100, SYNCED, None), "");
    assert!(world.look(101, OUTDATED, Some(1)).starts_with("notice replication-lost: m2 was shut down: "));
    // The active node takes the votes all the same, and its service may begin anew.
    world.votes = true;
    assert_eq!(world.look(500, OUTDATED, Some(400)), "");
    world.replication = Replication::default();
    assert_eq!(world.look(990, OUTDATED, Some(890)), "");
    assert!(world.look(1000, OUTDATED, Some(900)).starts_with("warning replication-lost: m2 was shut down and is not back"));
    assert_eq!(world.look(1001, OUTDATED, Some(901)), "");
    world.votes = false;
    // One that comes back and crashes, again and again, is never gone for so long.
    assert!(world.lose(1100, SYNCED, OUTDATED).starts_with("notice"));
    assert!(world.look(1102, &OUTDATED.replace("Outdated", "Inconsistent"), Some(1)).starts_with(lost));
    assert!(world.look(1103, SYNCED, None).starts_with("notice replication-synced"));
    // One that crashed is outdated by the votes, whichever look sees it first.
    assert!(world.lose(1200, SYNCED, CRASHED).starts_with(lost));
    world.votes = true;
    assert_eq!(world.look(1202, OUTDATED, Some(1)), "");
    assert!(world.lose(1300, SYNCED, OUTDATED).starts_with(lost));
    // Switched off after `mfsctl stop`.
    world.down = true;
    let told = world.lose(1400, &STANDBY.replace("/Primary", "/Secondary"), ALONE);
    assert!(told.starts_with("notice replication-lost: replication lost: m2 cannot be seen (Secondary"), "{told}");
}

/// Nobody else can tell it: the active node is gone, and this one is sick, paused or never elected.
#[test]
fn a_standby_that_does_not_take_over_says_so() {
    let mut world = World::new();
    let told = world.lose(100, STANDBY, ALONE);
    assert!(told.starts_with("warning ") && told.contains("this standby takes over"), "{told}");
    world.healthy = false;
    let told = world.lose(200, STANDBY, ALONE);
    assert!(told.starts_with("critical replication-lost") && told.contains("This standby does not take over: new memory"), "{told}");
    world.healthy = true;
    world.write("ready", "1\nkeepalived keepalived is inactive: nobody would elect this node");
    let told = world.lose(220, STANDBY, ALONE);
    assert!(told.starts_with("critical replication-lost") && told.contains("does not take over: keepalived is inactive"), "{told}");
    world.write("ready", "1\nmount the kernel cannot load XFS");
    assert!(world.lose(240, STANDBY, ALONE).starts_with("warning replication-lost: "), "it tries, and that is told next");
    world.write("hold", "9999 new switch");
    assert_eq!(world.lose(300, STANDBY, ALONE), "", "the other one may serve: it is asked first");
    assert_eq!(world.replication.other_at, 311, "and seldom: work on this one may take an hour");
    while world.replication.other_serves.load(Ordering::Relaxed) {
        std::thread::yield_now();
    }
    let told = world.look(302, ALONE, Some(1));
    assert!(told.starts_with("critical ") && told.contains("the takeover is paused for another 9697 s (new switch)"), "{told}");
}

/// A mail of a Saturday is easily overlooked, and clients notice nothing until the other master is lost, too.
#[test]
fn a_missing_standby_is_told_again_each_day() {
    for (state, before, times) in [(CRASHED, "lost", 2), (SYNCED, "synced", 0)] {
        let mut world = World::new();
        world.write("told-replication", before);
        let told = [0, 86_400, 86_400, 172_800, 172_800].map(|now| world.look(100 + now, state, Some(now))).concat();
        assert_eq!(told.matches("warning replication-lost: there has been no standby for a day").count(), times, "{told}");
    }
}

/// A standby that is cut off from the active node is elected and refused every few minutes, for as long as that lasts.
#[test]
fn the_same_fault_again_and_again_is_told_less_often_and_so_is_its_end() {
    let world = World::new();
    let told = world.told(100, ALONE, None, |at| {
        for count in 1..=21 {
            fault(at, count, 20, "promotion failed: refused");
            health(at);
        }
    });
    assert_eq!((told.matches("critical fault").count(), told.matches("notice healthy").count()), (5, 5), "{told}");
    assert!(world.told(100, ALONE, None, |at| fault(at, 22, 20, "promotion failed: another reason")).starts_with("critical fault"));
}

#[test]
fn a_master_that_hangs_in_a_pause_is_told_once() {
    let (world, mut master) = (World::new(), Master::default());
    world.write("hold", "9999 new switch");
    let mut silent = |seconds: u64| world.told(100 + seconds, SYNCED, None, |at| master.look(at, None, seconds * 1000));
    assert_eq!([silent(0), silent(44)], ["", ""]);
    assert!(silent(45).starts_with("critical master-hangs: mfsmaster has not answered for 45 s: nobody serves"));
    assert_eq!([silent(46), silent(145), silent(0)], ["", "", ""]);
    assert!(!world.dir.path().join("mute").exists());
}

#[test]
fn a_loss_from_before_alerts_were_installed_is_told_then() {
    let mut world = World::new();
    let installed = Arc::clone(&world.settings);
    world.settings = Arc::new(Settings { alerts: world.dir.path().join("none"), ..Settings::clone(&installed) });
    assert_eq!(world.lose(100, SYNCED, CRASHED), "");
    world.settings = installed;
    assert!(world.look(200, CRASHED, Some(99)).contains("replication lost: m2 cannot be seen"));
}
