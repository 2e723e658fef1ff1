//! Tests what the masters report about faults during a hold, and how to recover. No receiver
//! accepts the alerts, so they stay queued on the masters and are counted there.

use std::thread;
use std::time::Duration;

use crate::LabScenario;
use crate::harness::LabWorld;
use crate::monitoring::alerts::start_cluster_with_alerts;
use crate::monitoring::doctor::{active_master, standby_master};
use crate::monitoring::remedies::{DRBD_CONNECTED_AND_IN_SYNC, apply_remedy};

/// The reason for the hold, which critical alerts during the hold must name.
const HOLD_REASON: &str = "new switch";
/// Prints the queued alerts of a master, one on each line (severity, kind, text), and deletes them.
const DRAIN_ALERT_QUEUE: &str =
    r#"for f in /run/mfs-alert/queue/*; do [ ! -f "$f" ] || { cut -f 2- "$f"; rm "$f"; }; done"#;
const WAIT_SERVING: &str = "mfs-ha wait-serving 5";

pub const SCENARIOS: &[LabScenario] = &[
    ("cluster_is_provisioned_with_unreachable_alert_receivers", |w| {
        w.remove_from_inventory("  ca: PEM", "chunkservers:");
        start_cluster_with_alerts(w);
        w.wait_until("m1", DRBD_CONNECTED_AND_IN_SYNC, 180);
    }),
    // This must run soon after the first alert, because ten minutes of failed deliveries cause the
    // same finding.
    ("a_sender_that_is_stopped_is_found_and_started", |w| {
        w.sh(&standby_master(w), "systemctl stop mfs-alert.path");
        apply_remedy(w, "alerts-unsent");
    }),
    ("disconnected_standby_raises_no_critical_alert", |w| {
        let active = active_master(w);
        let standby = standby_master(w);
        hold_and_clear_alerts(w);
        w.sh(&standby, "drbdadm disconnect mfs");
        w.wait_until(&active, "grep replication-lost /run/mfs-alert/queue/*", 60);
        // The standby first checks whether its peer is serving.
        thread::sleep(Duration::from_secs(15));
        let alerts = ["m1", "m2"].map(|node| w.sh(node, DRAIN_ALERT_QUEUE)).concat();
        assert!(!alerts.contains("critical\t"), "{alerts}");
        w.sh(&active, WAIT_SERVING);
        w.sh(&standby, "drbdadm connect mfs");
        w.wait_until(&standby, DRBD_CONNECTED_AND_IN_SYNC, 120);
    }),
    ("hung_master_is_reported_once_and_resumes", |w| {
        let active = active_master(w);
        hold_and_clear_alerts(w);
        w.sh(&active, "pkill -STOP -x mfsmaster");
        expect_single_critical_alert(w, &active, &["master-hangs", HOLD_REASON], 150);
        w.sh(&active, "pkill -CONT -x mfsmaster");
        w.wait_until(&active, WAIT_SERVING, 60);
    }),
    ("a_master_that_dies_is_reported_and_one_that_is_stopped_is_not", |w| {
        let active = active_master(w);
        hold_and_clear_alerts(w);
        w.sh(&active, "systemctl stop moosefs-master && systemctl start moosefs-master");
        w.wait_until(&active, WAIT_SERVING, 120);
        w.sh(&active, "pkill -SEGV -x mfsmaster");
        expect_single_critical_alert(w, &active, &["master-ended", "SEGV", HOLD_REASON], 60);
        w.mfsctl(&["ha", "release", "--yes"], 180).assert_exit(0);
        w.wait_until(&active, WAIT_SERVING, 180);
    }),
    ("the_active_master_loses_power_and_the_release_lets_the_other_one_serve", |w| {
        let lost = active_master(w);
        let standby = standby_master(w);
        w.wait_until(&standby, &format!("mfs-ha check && {DRBD_CONNECTED_AND_IN_SYNC}"), 180);
        hold_and_clear_alerts(w);
        w.lab().cut_power(&lost).unwrap();
        expect_single_critical_alert(
            w,
            &standby,
            &["replication-lost", HOLD_REASON, "mfsctl ha resume"],
            90,
        );

        let way_out = format!(
            "automatic failover is paused on {standby}, so no master takes over: `mfsctl ha resume`"
        );
        w.mfsctl(&["status", "--format", "json"], 120).assert_output(&[&way_out]);

        // The release is only partial, because the other master is unreachable.
        w.mfsctl(&["ha", "release", "--yes"], 180)
            .assert_exit(4)
            .assert_output(&[&format!("{standby}: resumed")]);
        w.wait_until(&standby, WAIT_SERVING, 180);
    }),
];

/// Puts automatic failover on hold and discards the alerts queued so far.
#[track_caller]
fn hold_and_clear_alerts(w: &LabWorld) {
    w.mfsctl(&["ha", "hold", "--reason", HOLD_REASON], 180).assert_exit(0);
    for node in ["m1", "m2"] {
        w.sh(node, DRAIN_ALERT_QUEUE);
    }
}

/// Waits for a critical alert on a master. Asserts that ten seconds later it is still the only one
/// and contains all of `expected_parts`.
#[track_caller]
fn expect_single_critical_alert(w: &LabWorld, node: &str, expected_parts: &[&str], seconds: u64) {
    w.wait_until(
        node,
        "grep critical /run/mfs-alert/queue/* || { cat /run/mfs-alert/queue/*; false; }",
        seconds,
    );
    thread::sleep(Duration::from_secs(10));
    let alerts = w.sh(node, DRAIN_ALERT_QUEUE);
    let critical: Vec<&str> =
        alerts.lines().filter(|line| line.starts_with("critical\t")).collect();
    assert!(
        critical.len() == 1 && expected_parts.iter().all(|word| critical[0].contains(word)),
        "{node}: not one with {expected_parts:?}:\n{alerts}"
    );
}
