//! Tests the upgrade of a cluster whose earlier release runs a warm standby and scheduled jobs. See
//! [`SCENARIOS`].

use std::collections::BTreeSet;

use serde_json::Value;

use super::{
    CLOSE_EXPORTS, TIMEOUT_SECS, VIP, assert_provision_without_outage, backup_dir,
    build_earlier_release,
};
use crate::LabScenario;
use crate::chaos::client::{RecorderRun, install_recorder};
use crate::chaos::warm::enable_warm_standby;
use crate::failover::switchover::serving_master;
use crate::harness::LabWorld;
use crate::recovery::restore::peer_of;

/// The retention outlasts the test, so a missing backup or snapshot was lost by the upgrade.
const JOBS: &str = "jobs:
  backup: {schedule: every 2m, keep: 100}
  verify: monthly
  snapshots: [{path: /data, schedule: every 2m, keep: 100}]
";
/// The jobs that run once after `provision`, and are not due again during the test.
const RARE_JOBS: [&str; 2] = ["verify", "test-restore"];
/// The nodes and directories that receive backups or snapshots.
const COPY_DIRECTORIES: [(&str, &str); 4] = [
    ("m1", "/var/backups/mfs"),
    ("m2", "/var/backups/mfs"),
    ("cs", "/var/backups/mfs"),
    ("cl", "/mnt/mfs/.snapshots"),
];

pub const SCENARIOS: &[LabScenario] = &[
    ("earlier_release_runs_a_warm_standby_and_jobs", |w| {
        let earlier = build_earlier_release(w);
        let current = std::mem::replace(&mut w.program, earlier);
        enable_warm_standby(w);
        // The test restore needs memory beside the warm standby.
        w.boot_lab_with(&["--master-memory", "2048"]);
        w.mfsctl(&["provision", "--yes"], TIMEOUT_SECS).assert_exit(0);

        w.sh("cl", "mkdir /mnt/mfs/data && echo kept >/mnt/mfs/data/file");
        w.mfsctl(&["backup-meta", "--to", backup_dir(w).to_str().unwrap()], 300).assert_exit(0);
        w.mfsctl(&["switchover", "--yes"], 400).assert_exit(0);
        w.edit_inventory("clients:", &format!("{JOBS}clients:"));
        w.mfsctl(&["provision", "--yes"], TIMEOUT_SECS).assert_exit(0);
        w.program = current;

        wait_for_new_copies(w);
        for job in RARE_JOBS {
            let has_succeeded = format!(
                "python3 -c 'import json, sys; assert json.load(sys.stdin)[\"records\"][\"{job}\"]\
                 [\"last_success\"]' </run/mfs-jobs/state.json"
            );
            w.wait_until(&serving_master(w), &has_succeeded, 600);
        }
        wait_for_warm_process(w);
    }),
    ("upgrade_keeps_the_backups_snapshots_and_job_records", |w| {
        let copies = list_copies(w);
        let results = read_results_of_rare_jobs(w);

        install_recorder(w, &["cl"], VIP, &["m1", "m2"]);
        assert_provision_without_outage(w, CLOSE_EXPORTS);
        wait_for_new_copies(w);

        let current_copies = list_copies(w);
        assert!(current_copies.is_superset(&copies), "{copies:?} became {current_copies:?}");
        assert_eq!(read_results_of_rare_jobs(w), results);
        w.sh("cl", "for at in /mnt/mfs/.snapshots/*; do grep -x kept $at/file || exit; done");
        w.sh("cl", "for at in /mnt/mfs/.snapshots/*; do ! touch $at/file || exit; done");
    }),
    ("warm_standby_takes_over_after_a_power_cut", |w| {
        let active = serving_master(w);
        let standby = peer_of(&active);
        let warm_process = wait_for_warm_process(w);
        let client = RecorderRun::start_with_load(w, "cl", "cl", "power-cut".into(), 16);

        w.lab().cut_power(&active).unwrap();
        w.wait_until(standby, "mfs-ha await serving 5", 120);
        client.finish_and_assert_no_loss("power cut");
        assert_eq!(w.sh(standby, "systemctl show -P MainPID moosefs-master"), warm_process);

        w.lab().boot(&active).unwrap();
        wait_for_new_copies(w);
        wait_for_warm_process(w);
    }),
];

/// Waits until the standby is warm, and returns the process ID of its mfsmaster.
fn wait_for_warm_process(w: &LabWorld) -> String {
    let standby = peer_of(&serving_master(w));
    w.wait_until(standby, "grep -x state=warm /run/mfs-ha/warm-standby", 400);
    w.sh(standby, "sed -n 's/^pid=//p' /run/mfs-ha/warm-standby")
}

/// Waits until each node has made another backup, and the active master another snapshot.
fn wait_for_new_copies(w: &LabWorld) {
    let conditions = COPY_DIRECTORIES.map(|(node, directory)| {
        let count = format!("ls {directory} 2>/dev/null | wc -l");
        (node, format!("[ $({count}) -gt {} ]", w.sh(node, &count).trim()))
    });

    for (node, has_grown) in conditions {
        w.wait_until(node, &has_grown, 300);
    }
}

/// Returns the node and the name of each backup and snapshot.
fn list_copies(w: &LabWorld) -> BTreeSet<(&'static str, String)> {
    let mut copies = BTreeSet::new();
    for (node, directory) in COPY_DIRECTORIES {
        let names = w.sh(node, &format!("ls {directory}"));
        copies.extend(names.lines().map(|name| (node, name.to_owned())));
    }
    copies
}

fn read_results_of_rare_jobs(w: &LabWorld) -> [Value; 2] {
    let state = w.sh(&serving_master(w), "cat /run/mfs-jobs/state.json");
    let state: Value = serde_json::from_str(&state).unwrap();
    RARE_JOBS.map(|job| state["records"][job]["last_success"].clone())
}
