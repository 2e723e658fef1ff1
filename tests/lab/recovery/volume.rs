//! Tests failures of the file system on the metadata volume of a real cluster: it shuts down, fills
//! up, or becomes corrupt.

use std::time::{Duration, Instant};

use serde_json::Value;

use crate::LabScenario;
use crate::harness::LabWorld;
use crate::monitoring::doctor::active_master;
use crate::monitoring::remedies::apply_remedy;
use crate::recovery::restore::{
    RESTORE_TIMEOUT_SECS, assert_nothing_lost, assert_writes_resume, crash_service_under_hold,
    peer_of, run_on_mounted_volume, start_recorder, verify_files, wait_until_in_sync, write_files,
};

const REPAIR: &[&str] = &["restore-meta", "--repair-volume", "--yes"];

pub const SHUTDOWN_SCENARIOS: &[LabScenario] = &[
    ("a_healthy_volume_needs_no_repair", |w| {
        w.mfsctl(REPAIR, 300).assert_exit(0).assert_output(&["needs no repair", "nothing to do"]);
    }),
    ("a_shutdown_of_the_file_system_during_the_save_ends_the_demotion", |w| {
        wait_until_in_sync(w, 300);
        let first = active_master(w);
        // Without file descriptors each attempt to save fails, so that the shutdown falls into the
        // demotion.
        w.sh(
            &first,
            "systemctl stop --no-block keepalived; until [ -e /run/mfs-ha/stopping ] || ! pgrep -x \
             mfsmaster; do prlimit --nofile=3 --pid $(pgrep -ox mfsmaster); done; sleep 5; pgrep \
             -x mfsmaster && xfs_io -x -c shutdown /data/drbd",
        );

        let shut_down = Instant::now();
        w.wait_until(
            peer_of(&first),
            "mfs-ha wait-serving 1 && mfs-ha status | grep -qx role=Primary",
            400,
        );
        println!(
            "  the other master served {:.1} s after the shutdown",
            shut_down.elapsed().as_secs_f64()
        );
        assert!(shut_down.elapsed() < Duration::from_secs(30));

        w.sh(&first, "systemctl start keepalived");
        verify_files(w, "a");
        // A shutdown alone is no corruption.
        wait_until_recovered(w);
    }),
];

pub const SCENARIOS: &[LabScenario] = &[
    ("a_master_with_unsaved_changes_on_a_full_volume_is_not_killed", |w| {
        let first = active_master(w);
        let fill = "for size in 1M 4k; do dd if=/dev/zero bs=$size oflag=append conv=notrunc,fsync \
                    of=/data/drbd/filler 2>/dev/null; done; :";
        w.wait_until(
            &first,
            &format!("{fill}; [ -e /run/mfs-ha/was-full ] && [ ! -e /data/drbd/.mfs-ha/reserve ]"),
            120,
        );

        // The truncation releases the space that is allocated ahead of the changelog. The agent may
        // be quicker to take it again.
        let nothing_ahead = "[ $(($(stat -c '%b * 512 - %s' $log))) -lt 8192 ]";
        w.wait_until(
            &first,
            &format!(
                "log=/data/drbd/mfs/changelog.0.mfs; truncate -s $(stat -c %s $log) $log; {fill}; \
                 sleep 6; {fill}; {nothing_ahead}"
            ),
            120,
        );
        w.sh(
            "cl",
            "mkdir /mnt/mfs/unsaved && cd /mnt/mfs/unsaved && seq -f %0200.0f 600 | xargs mkdir",
        );
        w.sh(
            &first,
            &format!("{fill}; ! grep -q $(printf %0200d 600) /data/drbd/mfs/changelog.0.mfs"),
        );

        let master = w.sh(&first, "pgrep -ox mfsmaster");
        w.sh(&first, "systemctl stop --no-block keepalived");
        // Past `stop_wait`, and past the deadline of the demotion.
        std::thread::sleep(Duration::from_secs(85));
        assert_eq!(w.try_sh(&first, "pgrep -ox mfsmaster", 30).1, master, "it was killed");
        assert!(has_critical_finding(w, "volume-full"));

        w.sh(&first, "rm /data/drbd/filler");
        w.wait_until(
            peer_of(&first),
            "mfs-ha wait-serving 1 && mfs-ha status | grep -qx role=Primary",
            300,
        );
        w.wait_until("cl", "[ $(timeout 15 ls /mnt/mfs/unsaved | wc -l) = 600 ]", 120);
        w.sh(&first, "systemctl start keepalived");
        wait_until_recovered(w);
    }),
    ("corruption_is_remembered_until_one_command_repairs_it", |w| {
        let first = crash_service_under_hold(w);
        run_on_mounted_volume(
            w,
            &first,
            "echo x >/data/drbd/victim && stat -c %i /data/drbd/victim >/root/inode",
        );
        run_on_raw_device(
            w,
            &first,
            "xfs_db -x -c \"inode $(cat /root/inode)\" -c 'write -d core.mode 0177777' /dev/drbd0",
        );
        release_hold_and_wait(w);

        let first = active_master(w);
        w.sh(&first, "! cat /data/drbd/victim");
        w.wait_until(
            &first,
            "[ -s /var/lib/mfs-ha/corruption ] && [ -s /data/drbd/.mfs-ha/corruption ]",
            30,
        );

        // The only master that has seen it loses power.
        w.lab().cut_power(&first).unwrap();
        w.wait_until(
            peer_of(&first),
            "mfs-ha wait-serving 5 && [ -s /var/lib/mfs-ha/corruption ]",
            300,
        );
        assert!(has_critical_finding(w, "volume-corrupt"));

        w.lab().boot(&first).unwrap();
        wait_until_in_sync(w, 300);
        let client = start_recorder(w, "repair");
        w.mfsctl(&["restore-meta", "--repair-volume", "--dry-run"], 300)
            .assert_exit(0)
            .assert_output(&["run xfs_repair on /dev/drbd0"]);
        w.mfsctl(REPAIR[..2].as_ref(), 300).assert_exit(3);
        w.mfsctl(&[REPAIR, &["--from", "no-such-node"]].concat(), 300).assert_exit(2);
        w.sh(peer_of(&first), "mfs-ha wait-serving 1");
        apply_remedy(w, "volume-corrupt");
        assert_writes_resume(&client);
        assert_nothing_lost(&client.finish());

        verify_files(w, "a");
        w.sh(
            &active_master(w),
            "! ls /data/drbd | grep -x victim && ls /var/lib/mfs-ha/split-brain/*/SHA256SUMS",
        );

        // The report is still in the kernel log of a master that was not rebooted.
        for master in ["m1", "m2"] {
            w.sh(master, "systemctl restart mfs-ha");
        }

        wait_until_recovered(w);
        w.mfsctl(REPAIR, 300).assert_exit(0).assert_nothing_to_do();
    }),
    ("a_volume_that_cannot_be_mounted_is_saved_as_an_image_and_repaired", |w| {
        write_files(w, "b");
        let first = crash_service_under_hold(w);
        run_on_raw_device(w, &first, "dd if=/dev/zero of=/dev/drbd0 bs=4k count=1 conv=fsync");

        // A repair whose final check fails leaves the takeover paused, and the next run continues.
        let on_both =
            |line: &str| ["m1", "m2"].into_iter().for_each(|master| drop(w.sh(master, line)));
        on_both(
            "printf '#!/bin/sh\\n[ $1 != -n ] && exec /sbin/xfs_repair \"$@\"\\n' \
             >/usr/local/sbin/xfs_repair; chmod +x /usr/local/sbin/xfs_repair",
        );
        w.mfsctl(REPAIR, RESTORE_TIMEOUT_SECS)
            .assert_exit(4)
            .assert_output(&["still corrupt after xfs_repair", "no master is active"]);
        on_both("rm /usr/local/sbin/xfs_repair; mfs-ha status | grep -qx hold=restore-meta");
        assert!(has_critical_finding(w, "volume-corrupt"));

        let done = w
            .mfsctl(REPAIR, RESTORE_TIMEOUT_SECS)
            .assert_exit(0)
            .assert_output(&["done: the metadata is restored"]);
        println!("  repaired in {:.1} s", done.elapsed.as_secs_f64());

        let has_image = |master: &&str| {
            w.try_sh(master, "ls /var/lib/mfs-ha/split-brain/images/*/volume.img", 30).0 == 0
        };
        assert!(["m1", "m2"].iter().any(has_image));

        verify_files(w, "b");
        wait_until_recovered(w);
    }),
];

/// Returns whether `status` reports a critical finding with this id.
fn has_critical_finding(w: &LabWorld, id: &str) -> bool {
    let status = w.mfsctl(&["status", "--format", "json"], 240).json();
    status["findings"]
        .as_array()
        .unwrap()
        .iter()
        .any(|finding| finding["id"] == id && finding["severity"] == "critical")
}

/// Promotes a master while nobody serves, runs a command on the unmounted DRBD device, and demotes
/// the master again.
fn run_on_raw_device(w: &LabWorld, master: &str, command: &str) {
    w.sh(
        master,
        &format!(
            "drbdadm primary mfs && {command} && udevadm settle; status=$?; mfs-ha demote; exit \
             $status"
        ),
    );
}

/// Releases the hold on both masters and waits until one of them serves.
fn release_hold_and_wait(w: &LabWorld) {
    for master in ["m1", "m2"] {
        w.sh(master, "mfs-ha unhold");
    }
    w.wait_until("m1", "mfs-ha wait-serving 5", 300);
}

/// Waits until `status` has only the warnings that a cluster with one chunkserver always has.
#[track_caller]
fn wait_until_recovered(w: &LabWorld) {
    let began = Instant::now();
    loop {
        let status = w.mfsctl(&["status", "--format", "json"], 240).json();
        let is_fault = |finding: &&Value| {
            (finding["severity"] == "warning" || finding["severity"] == "critical")
                && finding["id"] != "chunks-endangered"
        };
        let faults: Vec<&Value> =
            status["findings"].as_array().unwrap().iter().filter(is_fault).collect();
        if faults.is_empty() {
            return;
        }
        assert!(began.elapsed() < Duration::from_secs(180), "{faults:#?}");
        std::thread::sleep(Duration::from_secs(2));
    }
}
