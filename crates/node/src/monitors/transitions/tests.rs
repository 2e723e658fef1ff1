//! Tests the alerts about replication, faults and mfsmaster that depend on minutes or days, with a simulated clock.

use std::sync::Arc;
use std::sync::atomic::Ordering;

use failover_core::NodeObservation;

use super::*;
use crate::machine::drbd::parse_drbd8_state;

const SYNCED: &str = "cs:Connected ro:Primary/Secondary ds:UpToDate/UpToDate";
const OUTDATED: &str = "cs:WFConnection ro:Primary/Unknown ds:UpToDate/Outdated";
const CRASHED: &str = "cs:WFConnection ro:Primary/Unknown ds:UpToDate/DUnknown";
const STANDBY: &str = "cs:Connected ro:Secondary/Primary ds:UpToDate/UpToDate";
const DISCONNECTED_STANDBY: &str = "cs:WFConnection ro:Secondary/Unknown ds:UpToDate/DUnknown";

/// A node's state directory and flags, from which the reporters get their snapshots.
struct ReporterFixture {
    dir: tempfile::TempDir,
    settings: Arc<HaSettings>,
    replication: ReplicationReporter,
    votes: bool,
    healthy: bool,
    down: bool,
}

impl ReporterFixture {
    fn new() -> Self {
        let dir = tempfile::tempdir().unwrap();
        let text = format!("NODE=m1 PEER=m2 VIP=127.0.0.1 MASTER_PORT=1 RUN={0} ALERTS={0}", dir.path().display());
        let settings = Arc::new(HaSettings::parse(&text).unwrap());
        Self { dir, settings, replication: ReplicationReporter::default(), votes: false, healthy: true, down: false }
    }

    fn write_state_file(&self, name: &str, line: &str) {
        std::fs::write(self.dir.path().join(name), format!("{line}\n")).unwrap();
    }

    /// Calls `report` with a snapshot of the DRBD `state` at the uptime `now`, and returns the alerts that it raises, one per line.
    /// `peer_lost_for` is in seconds.
    fn collect_alerts(&self, now: u64, state: &str, peer_lost_for: Option<u64>, report: impl FnOnce(&TickContext)) -> String {
        let drbd_state = parse_drbd8_state(&format!(" 0: {state} C r-----"), "0");
        let (role, peer_role, disk, peer_disk) = (drbd_state.role(), drbd_state.peer_role(), drbd_state.disk(), drbd_state.peer_disk());
        report(&TickContext {
            now,
            settings: &self.settings,
            files: &StateFiles::new(&self.settings),
            volume: &drbd_state,
            observation: &NodeObservation { role, peer_role, link: drbd_state.link(), disk, peer_disk, ..NodeObservation::default() },
            requested_role: RequestedRole::Backup,
            healthy: self.healthy,
            problem: "new memory",
            has_votes: self.votes,
            stopped_on_purpose: self.down,
            peer_lost_for,
            busy: false,
        });
        crate::alert::RAISED_ALERTS.take().join("\n")
    }

    /// Runs the replication reporter once, and returns its alerts.
    fn replication_alerts(&mut self, now: u64, state: &str, peer_lost_for: Option<u64>) -> String {
        let mut replication = std::mem::take(&mut self.replication);
        let alerts = self.collect_alerts(now, state, peer_lost_for, |tick| replication.report_changes(tick, true));
        self.replication = replication;
        alerts
    }

    /// Shows the reporter the state `before`, and a second later the state `after` without the peer. Returns the alerts of the second call.
    fn lose_peer(&mut self, now: u64, before: &str, after: &str) -> String {
        self.replication_alerts(now, before, None);
        self.replication_alerts(now + 1, after, Some(0))
    }
}

#[test]
fn a_node_that_boots_gives_its_peer_a_minute() {
    let mut fixture = ReporterFixture::new();
    assert_eq!(fixture.replication_alerts(100, DISCONNECTED_STANDBY, Some(30)), "");
    assert!(fixture.replication_alerts(131, DISCONNECTED_STANDBY, Some(61)).contains("no replication since this node was started"));
    assert_eq!(fixture.replication_alerts(132, DISCONNECTED_STANDBY, Some(62)), "");
}

/// After an update the kernel may lack DRBD. The other master has only reported that this one was gone, as it does at every reboot.
#[test]
fn a_master_that_boots_without_drbd_raises_an_alert() {
    let mut fixture = ReporterFixture::new();
    assert_eq!(
        [100, 159, 160, 161].map(|now| fixture.replication_alerts(now, "", None).contains("resource mfs is not up")),
        [false, false, true, false]
    );
}

/// Planned work raises only a notice, but a node that does not come back from it raises a warning.
#[test]
fn a_peer_that_was_shut_down_gets_a_quarter_of_an_hour() {
    let (mut fixture, lost) = (ReporterFixture::new(), "warning replication-lost: replication lost: m2 cannot be seen");
    assert_eq!(fixture.replication_alerts(100, SYNCED, None), "");
    assert!(fixture.replication_alerts(101, OUTDATED, Some(1)).starts_with("notice replication-lost: m2 was shut down: "));
    // The active master claims the votes all the same, and its HA agent may be restarted.
    fixture.votes = true;
    assert_eq!(fixture.replication_alerts(500, OUTDATED, Some(400)), "");
    fixture.replication = ReplicationReporter::default();
    assert_eq!(fixture.replication_alerts(990, OUTDATED, Some(890)), "");
    assert!(
        fixture.replication_alerts(1000, OUTDATED, Some(900)).starts_with("warning replication-lost: m2 was shut down and is not back")
    );
    assert_eq!(fixture.replication_alerts(1001, OUTDATED, Some(901)), "");
    fixture.votes = false;
    // A peer that keeps coming back and crashing is never gone for that long.
    assert!(fixture.lose_peer(1100, SYNCED, OUTDATED).starts_with("notice"));
    assert!(fixture.replication_alerts(1102, &OUTDATED.replace("Outdated", "Inconsistent"), Some(1)).starts_with(lost));
    assert!(fixture.replication_alerts(1103, SYNCED, None).starts_with("notice replication-synced"));
    // A crashed peer becomes outdated through the votes, whichever state is observed first.
    assert!(fixture.lose_peer(1200, SYNCED, CRASHED).starts_with(lost));
    fixture.votes = true;
    assert_eq!(fixture.replication_alerts(1202, OUTDATED, Some(1)), "");
    assert!(fixture.lose_peer(1300, SYNCED, OUTDATED).starts_with(lost));
    // Switched off after `mfsctl stop`.
    fixture.down = true;
    let alerts = fixture.lose_peer(1400, &STANDBY.replace("/Primary", "/Secondary"), DISCONNECTED_STANDBY);
    assert!(alerts.starts_with("notice replication-lost: replication lost: m2 cannot be seen (Secondary"), "{alerts}");
}

/// No other node can report it: the active master is gone, and this one is unhealthy, paused or never elected.
#[test]
fn a_standby_that_will_not_take_over_raises_a_critical_alert() {
    let mut fixture = ReporterFixture::new();
    let alerts = fixture.lose_peer(100, STANDBY, DISCONNECTED_STANDBY);
    assert!(alerts.starts_with("warning ") && alerts.contains("this standby takes over"), "{alerts}");
    fixture.healthy = false;
    let alerts = fixture.lose_peer(200, STANDBY, DISCONNECTED_STANDBY);
    assert!(alerts.starts_with("critical replication-lost") && alerts.contains("This standby does not take over: new memory"), "{alerts}");
    fixture.healthy = true;
    fixture.write_state_file("ready", "1\nkeepalived keepalived is inactive: nobody would elect this node");
    let alerts = fixture.lose_peer(220, STANDBY, DISCONNECTED_STANDBY);
    assert!(alerts.starts_with("critical replication-lost") && alerts.contains("does not take over: keepalived is inactive"), "{alerts}");
    fixture.write_state_file("ready", "1\nmount the kernel cannot load XFS");
    assert!(
        fixture.lose_peer(240, STANDBY, DISCONNECTED_STANDBY).starts_with("warning replication-lost: "),
        "it tries, and that is told next"
    );
    fixture.write_state_file("hold", "9999 new switch");
    assert_eq!(fixture.lose_peer(300, STANDBY, DISCONNECTED_STANDBY), "", "the other one may serve: it is asked first");
    assert_eq!(fixture.replication.next_peer_probe_at, 311, "and seldom: work on this one may take an hour");
    while fixture.replication.peer_serving.load(Ordering::Relaxed) {
        std::thread::yield_now();
    }
    let alerts = fixture.replication_alerts(302, DISCONNECTED_STANDBY, Some(1));
    assert!(alerts.starts_with("critical ") && alerts.contains("the takeover is paused for another 9697 s (new switch)"), "{alerts}");
}

/// A mail on a Saturday is easily overlooked, and clients notice nothing until the other master is lost too.
#[test]
fn a_missing_standby_is_alerted_again_each_day() {
    for (state, before, times) in [(CRASHED, "lost", 2), (SYNCED, "synced", 0)] {
        let mut fixture = ReporterFixture::new();
        fixture.write_state_file("told-replication", before);
        let alerts = [0, 86_400, 86_400, 172_800, 172_800].map(|now| fixture.replication_alerts(100 + now, state, Some(now))).concat();
        assert_eq!(alerts.matches("warning replication-lost: there has been no standby for a day").count(), times, "{alerts}");
    }
}

/// A standby that is cut off from the active node is elected and refused every few minutes, for as long as that lasts.
#[test]
fn alerts_for_a_repeated_fault_and_its_end_are_rate_limited() {
    let fixture = ReporterFixture::new();
    let alerts = fixture.collect_alerts(100, DISCONNECTED_STANDBY, None, |tick| {
        for count in 1..=21 {
            report_fault(tick, count, 20, "promotion failed: refused");
            report_health_change(tick);
        }
    });
    assert_eq!((alerts.matches("critical fault").count(), alerts.matches("notice healthy").count()), (5, 5), "{alerts}");
    assert!(
        fixture
            .collect_alerts(100, DISCONNECTED_STANDBY, None, |tick| report_fault(tick, 22, 20, "promotion failed: another reason"))
            .starts_with("critical fault")
    );
}

#[test]
fn a_master_that_hangs_during_a_hold_is_alerted_once() {
    let (fixture, mut master) = (ReporterFixture::new(), MasterFailureReporter::default());
    fixture.write_state_file("hold", "9999 new switch");
    let mut alerts_after =
        |seconds: u64| fixture.collect_alerts(100 + seconds, SYNCED, None, |tick| master.report_changes(tick, None, seconds * 1000));
    assert_eq!([alerts_after(0), alerts_after(44)], ["", ""]);
    assert!(alerts_after(45).starts_with("critical master-hangs: mfsmaster has not answered for 45 s: nobody serves"));
    assert_eq!([alerts_after(46), alerts_after(145), alerts_after(0)], ["", "", ""]);
    assert!(!fixture.dir.path().join("mute").exists());
}

#[test]
fn an_earlier_loss_is_alerted_once_alerts_are_installed() {
    let mut fixture = ReporterFixture::new();
    let installed = Arc::clone(&fixture.settings);
    fixture.settings = Arc::new(HaSettings { alert_inbox: fixture.dir.path().join("none"), ..HaSettings::clone(&installed) });
    assert_eq!(fixture.lose_peer(100, SYNCED, CRASHED), "");
    fixture.settings = installed;
    assert!(fixture.replication_alerts(200, CRASHED, Some(99)).contains("replication lost: m2 cannot be seen"));
}
