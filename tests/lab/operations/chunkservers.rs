//! Tests adding and removing chunkservers and their disks while a client writes. The operations are
//! refused, cancelled, or killed and run again, and no file may be damaged.

use std::time::Duration;
use std::{thread, time::Instant};

use crate::LabScenario;
use crate::harness::{LabWorld, wait_for_exit};
use crate::operations::grow::{self, FOURTH_CHUNKSERVER, verify_written_files};

const SECOND_CHUNKSERVER: &str = "  cs2: {address: 172.16.6.44, roles: [chunkserver]}\n";
const TWO_DISKS: &str = ", disks: [{path: /mnt/mfs1, device: /dev/ubdb, fs: xfs}, {path: \
                         /mnt/mfs2, device: /dev/ubdc, fs: xfs}]";

pub const SCENARIOS: &[LabScenario] = &[
    grow::SCENARIOS[0],
    ("unsafe_removals_are_refused", |w| {
        w.mfsctl(&["node", "remove", "m1", "--yes"], 120)
            .assert_exit(2)
            .assert_output(&["m1 is a master"]);
        w.mfsctl(&["disk", "remove", "cs2", "/mnt/mfs9", "--yes"], 120)
            .assert_exit(2)
            .assert_output(&["it has /mnt/mfs1"]);
        w.mfsctl(&["disk", "remove", "cs2", "/mnt/mfs1", "--yes"], 120)
            .assert_exit(3)
            .assert_output(&["another-disk", "mfsctl node remove cs2"]);
        w.mfsctl(&["node", "remove", "cs2", "--yes"], 120)
            .assert_exit(3)
            .assert_output(&["2 witnesses remain", "--accept witnesses"]);
        w.mfsctl(&["node", "remove", "cs2", "--accept", "space-elsewhere", "--yes"], 60)
            .assert_exit(2)
            .assert_output(&["cannot be skipped"]);
        w.sh(
            "cl",
            "mkdir -p /mnt/mfs/three && mfssetgoal 3 /mnt/mfs/three && head -c 100000 /dev/urandom \
             >/mnt/mfs/three/file && sync",
        );
        wait_until_fully_replicated(w);

        let refused = w
            .mfsctl(&["node", "remove", "cs2", "--accept", "witnesses", "--yes"], 120)
            .assert_exit(3);
        refused.assert_output(&["enough-chunkservers", "3, the highest goal in use"]);
        assert_eq!(
            w.sh("cs2", "grep -c '^\\*' /etc/mfs/mfshdd.cfg || :").trim(),
            "0",
            "a refusal changes nothing"
        );
    }),
    ("a_fourth_chunkserver_is_added", |w| {
        w.edit_inventory("  cl: {address", &format!("{FOURTH_CHUNKSERVER}  cl: {{address"));
        w.mfsctl(&["node", "add", "cs4", "--dry-run"], 120)
            .assert_exit(0)
            .assert_output(&["cs4", "m1"]);
        w.mfsctl(&["node", "add", "cs4", "--yes"], 900)
            .assert_exit(0)
            .assert_output(&["done: cs4 is part of the cluster, and seen by the master"]);
        w.mfsctl(&["node", "add", "cs4", "--yes"], 120).assert_exit(0).assert_nothing_to_do();
        w.mfsctl(&["provision", "--yes"], 600).assert_exit(0).assert_nothing_to_do();
    }),
    ("disk_removal_is_cancelled_and_then_completed", |w| {
        wait_until_fully_replicated(w);
        let remove = ["disk", "remove", "cs1", "/mnt/mfs2", "--yes"];
        let mut child = w.spawn_mfsctl(&w.inventory_arg(), &remove);
        w.wait_until("cs1", "grep -q '^\\*/mnt/mfs2' /etc/mfs/mfshdd.cfg", 120);

        // Other operators can work while the data moves.
        w.wait_until_unlocked(["m1", "m2"]);
        assert!(child.try_wait().unwrap().is_none(), "it has ended");
        w.mfsctl(&["history", "--from", "m1", "-n", "1"], 60)
            .assert_exit(0)
            .assert_output(&["incomplete"]);
        w.mfsctl(&["provision", "--yes"], 300).assert_exit(0);
        w.sh("cs1", "grep -q '^\\*/mnt/mfs2' /etc/mfs/mfshdd.cfg");
        w.mfsctl(&["disk", "add", "cs1", "/mnt/mfs2", "--yes"], 300)
            .assert_exit(0)
            .assert_output(&["done: cs1 uses /mnt/mfs2"]);
        wait_for_exit(child, Duration::from_secs(60), &remove)
            .assert_exit(4)
            .assert_output(&["somebody has cancelled its removal"]);
        assert_eq!(w.sh("cs1", "grep -c '^\\*' /etc/mfs/mfshdd.cfg || :").trim(), "0");

        wait_until_fully_replicated(w);
        let ran = w.mfsctl(&["disk", "remove", "cs1", "/mnt/mfs2", "--yes"], 1500).assert_exit(0);
        let ran = ran.assert_output(&[
            "done: cs1:/mnt/mfs2 has left",
            "delete /mnt/mfs2 from the disks of cs1",
        ]);
        println!("  the disk left in {:.0} s", ran.elapsed.as_secs_f64());
        w.sh(
            "cs1",
            "! grep -q /mnt/mfs2 /etc/mfs/mfshdd.cfg && ! grep -q /mnt/mfs2 /etc/fstab && ! \
             mountpoint -q /mnt/mfs2",
        );
        w.mfsctl(&["provision", "--yes"], 300)
            .assert_exit(3)
            .assert_output(&["mfsctl disk add cs1 /mnt/mfs2"]);
        w.edit_inventory(TWO_DISKS, "");

        // The node remembers the disk's mount point for as long as the inventory lists the disk.
        w.mfsctl(&["provision", "--yes"], 300)
            .assert_exit(0)
            .assert_output(&["change /etc/mfs/chunk-mounts", "done: 1 action on 1 host"]);
        w.mfsctl(&["provision", "--yes"], 300).assert_exit(0).assert_nothing_to_do();
    }),
    ("chunkserver_removal_survives_being_killed", |w| {
        w.sh("cs3", "systemctl stop moosefs-chunkserver");
        w.mfsctl(&["node", "remove", "cs2", "--yes"], 120)
            .assert_exit(3)
            .assert_output(&["not connected: cs3"]);
        w.sh("cs3", "systemctl start moosefs-chunkserver");
        wait_until_fully_replicated(w);

        let mut child = w.spawn_mfsctl(&w.inventory_arg(), &["node", "remove", "cs2", "--yes"]);
        w.wait_until("cs2", "grep -q '^\\*/mnt/mfs1' /etc/mfs/mfshdd.cfg", 120);
        child.kill().unwrap();
        child.wait().unwrap();

        let mut child = w.spawn_mfsctl(&w.inventory_arg(), &["node", "remove", "cs2", "--yes"]);
        let begin = Instant::now();
        while w.try_sh("cs2", "systemctl is-active -q moosefs-chunkserver", 20).0 == 0 {
            assert!(begin.elapsed() < Duration::from_secs(1500), "its data do not go elsewhere");
            thread::sleep(Duration::from_secs(1));
        }

        println!("  its data were elsewhere after {:.0} s", begin.elapsed().as_secs_f64());
        child.kill().unwrap();
        child.wait().unwrap();
        let mut child = w.spawn_mfsctl(&w.inventory_arg(), &["node", "remove", "cs2", "--yes"]);
        w.wait_until("m1", "grep -q '^EARLIER=.*172.16.6.44' /etc/mfs-ha.conf", 300);
        child.kill().unwrap();
        child.wait().unwrap();
        w.sh("cs2", "grep -q '^SECRET=' /etc/mfs-witness.conf");
        w.mfsctl(&["node", "remove", "cs2", "--yes"], 600)
            .assert_exit(0)
            .assert_output(&["cs2 has left the cluster", "delete cs2 from the inventory"]);
        assert_eq!(
            w.sh("m1", "mfscli -H 172.16.6.47 -SCS -s '|' -n | grep -c 172.16.6.44 || :").trim(),
            "0",
            "the master forgot it"
        );

        w.sh("cs2", "! systemctl is-enabled -q moosefs-chunkserver");
        w.sh(
            "cs2",
            "! systemctl is-active -q mfs-witness.socket && [ ! -e /var/lib/mfs-witness ] && ! ls \
             /etc/mfs-witness* /etc/mfs/mfschunkserver.cfg*",
        );
        w.sh("cs2", "! grep -rl 'SECRET=\\|AUTH_CODE *=' /etc");
        for master in ["m1", "m2"] {
            w.sh(master, "! grep -q 172.16.6.44 /etc/mfs-ha.conf");
        }

        w.mfsctl(&["node", "remove", "cs2", "--yes"], 120).assert_exit(0).assert_nothing_to_do();
        w.mfsctl(&["provision", "--yes"], 300)
            .assert_exit(3)
            .assert_output(&["cs2 was removed from the cluster"]);
        w.mfsctl(&["provision", "--only", "chunkservers", "--yes"], 300).assert_exit(0);
        w.sh("cs2", "! systemctl is-active -q moosefs-chunkserver");
        w.mfsctl(&["start", "cs2", "--yes"], 120)
            .assert_exit(3)
            .assert_output(&["mfsctl node add cs2"]);
        println!("  {} files as they were written", verify_written_files(w));
        w.edit_inventory(SECOND_CHUNKSERVER, "");
        w.mfsctl(&["provision", "--yes"], 600).assert_exit(0);
        w.mfsctl(&["provision", "--yes"], 300).assert_exit(0).assert_nothing_to_do();
    }),
    ("removed_chunkserver_can_be_added_again", |w| {
        w.edit_inventory("  cs3: {address", &format!("{SECOND_CHUNKSERVER}  cs3: {{address"));
        w.mfsctl(&["node", "add", "cs2", "--yes"], 600)
            .assert_exit(0)
            .assert_output(&["seen by the master"]);
        w.sh(
            "m1",
            "grep -q '^WITNESSES=.*172.16.6.44' /etc/mfs-ha.conf && mfs-ha votes | grep -q \
             '^172.16.6.44: nobody'",
        );
        w.mfsctl(&["provision", "--yes"], 300).assert_exit(0).assert_nothing_to_do();
        println!("  {} files as they were written", verify_written_files(w));
    }),
];

/// Waits until every chunk has all its copies and no chunkserver is connecting or disconnecting.
pub fn wait_until_fully_replicated(w: &LabWorld) {
    let begin = Instant::now();
    loop {
        let run = w.mfsctl(&["status", "--format", "json"], 120);
        let chunks = &run.json()["report"]["master"]["report"]["chunks"];
        let lacking = ["missing", "endangered", "undergoal"]
            .map(|k| chunks["all"][k].as_u64().unwrap_or(u64::MAX));
        let settled = chunks["progress"]["connecting"] == false
            && chunks["progress"]["disconnecting"] == false;
        if settled && lacking == [0, 0, 0] {
            return;
        }
        assert!(begin.elapsed() < Duration::from_secs(900), "chunks lack copies: {chunks}");
        thread::sleep(Duration::from_secs(3));
    }
}
