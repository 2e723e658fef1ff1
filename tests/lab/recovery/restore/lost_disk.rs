//! Tests the loss of the active master's disk while the standby is shut down. The standby then has
//! stale metadata, and only a metalogger has the newest.

use std::fs;
use std::thread;
use std::time::Duration;

use super::{
    RESTORE, active_master, list_restore_sources, peer_of, restore_chosen_source, verify_files,
    wait_until_in_sync, write_files,
};
use crate::LabScenario;
use crate::chaos::standby::{FAIL_ACTIVE_DISK, HAS_STEPPED_DOWN};
use crate::harness::{LabWorld, replace_in_file};

/// The advice that mfsctl must give if the newest metadata was on the lost disk.
const LOST_DISK_ADVICE: &[&str] = &["reattach the missing disk", "`mfsctl restore-meta --list`"];

pub const SCENARIOS: &[LabScenario] = &[
    ("stale_metadata_is_not_copied_to_a_replacement_machine", |w| {
        // Add a metalogger that is not lost together with a master.
        w.edit_inventory("roles: [chunkserver]}", "roles: [chunkserver, metalogger]}");
        w.mfsctl(&["provision", "--yes"], 900).assert_exit(0);
        w.wait_until("cs", "[ -s /var/lib/mfs/metadata_ml.mfs.back ]", 120);

        let (lost, standby) = write_while_standby_is_down(w, "machine");
        replace_machine(w, &lost);
        w.lab().boot(standby).unwrap();
        w.wait_until(standby, "drbd; drbd | grep 'cs:WFConnection.* ds:Outdated'", 240);

        let advice = ["`mfsctl restore-meta --list`", "`mfsctl docs lost disk`"];
        w.mfsctl(&["provision", "--yes"], 600)
            .assert_exit(3)
            .assert_output(&["may have had newer metadata"])
            .assert_output(&advice);
        w.sh(&lost, "! test -e /etc/drbd.d/mfs.res && ! test -e /dev/vgdrbr/mfs");

        // The manual procedure: the new machine stays off in the meantime.
        w.lab().cut_power(&lost).unwrap();
        // The restore uses this metalogger's changes, and also its metadata if that is as recent as
        // the standby's.
        let told =
            w.mfsctl(&["restore-meta", "--list", "--format", "json"], 300).assert_exit(0).json();
        assert!(told["choice"]["from"] == "cs" || told["choice"]["with"] == "cs", "{told:#}");

        for command in
            ["hold 3600 restore-meta", "seize THE-PEER-IS-DEAD", "force-primary I-ACCEPT-THE-LOSS"]
        {
            let words =
                [&["exec", standby, "--", "mfs-ha"], &command.split(' ').collect::<Vec<_>>()[..]]
                    .concat();
            w.mfsctl(&words, 120).assert_exit(0);
        }

        let told =
            w.mfsctl(&["restore-meta", "--list", "--format", "json"], 300).assert_exit(0).json();
        restore_chosen_source(w, &told, &[]);
        w.lab().boot(&lost).unwrap();
        w.mfsctl(&["provision", "--yes"], 900).assert_exit(0);
        wait_until_in_sync(w, 300);
        verify_files(w, "a");
        verify_files(w, "machine");
    }),
    ("stale_metadata_is_not_served_and_the_newest_comes_from_a_metalogger", |w| {
        let (lost, standby) = write_while_standby_is_down(w, "alone");
        w.sh(&lost, FAIL_ACTIVE_DISK);
        w.wait_until(&lost, HAS_STEPPED_DOWN, 120);
        replace_disk(w, &lost);
        w.lab().boot(standby).unwrap();

        // Without its disk DRBD does not connect there.
        w.wait_until(&lost, "drbd; drbd | grep cs:Unconfigured", 240);
        w.mfsctl(&["status", "--format", "json"], 120).assert_output(LOST_DISK_ADVICE);
        assert_stale_data_unused_then_force_primary(w, standby);

        let listed = list_restore_sources(w);
        assert_eq!(listed["choice"]["from"], lost, "{listed:#}");
        restore_chosen_source(w, &listed, &[]);
        w.mfsctl(&["provision", "--yes"], 900).assert_exit(0);
        wait_until_in_sync(w, 300);
        verify_files(w, "a");
        verify_files(w, "alone");
    }),
    ("stale_metadata_is_not_served_if_the_disk_dies_in_a_power_cut", |w| {
        let (lost, standby) = write_while_standby_is_down(w, "cut");
        replace_disk(w, &lost);
        w.lab().boot(standby).unwrap();
        assert_stale_data_unused_then_force_primary(w, standby);
    }),
];

/// Shuts the standby down and writes files that only the active master and the metaloggers know of.
/// Returns the active master and the standby.
#[track_caller]
pub fn write_while_standby_is_down(w: &LabWorld, name: &str) -> (String, &'static str) {
    let active = active_master(w);
    let standby = peer_of(&active);
    shut_down_standby(w, standby);
    write_files(w, name);
    // A metalogger learns of a change slightly after the client.
    thread::sleep(Duration::from_secs(3));
    (active, standby)
}

/// Takes DRBD down cleanly on the standby, which marks its data as outdated, and powers the node
/// off.
#[track_caller]
fn shut_down_standby(w: &LabWorld, standby: &str) {
    wait_until_in_sync(w, 300);
    w.sh(standby, "drbdadm down mfs");
    w.wait_until(peer_of(standby), "drbd | grep ds:UpToDate/Outdated", 30);
    w.lab().cut_power(standby).unwrap();
}

/// Powers a master off, replaces its data disk with an empty one, and boots it again.
pub fn replace_disk(w: &LabWorld, node: &str) {
    w.sh(node, "sync");
    w.lab().cut_power(node).unwrap();
    fs::remove_file(w.lab().dir().join("nodes").join(node).join("disk1.img")).unwrap();
    w.lab().boot(node).unwrap();
}

/// Replaces a node with a freshly installed machine that has an empty disk, and accepts its new
/// host key.
pub fn replace_machine(w: &LabWorld, node: &str) {
    w.sh(node, "sync");
    w.lab().cut_power(node).unwrap();
    let dir = w.lab().dir().join("nodes").join(node);
    let key = || {
        fs::read_to_string(dir.join("host-key"))
            .unwrap()
            .split_whitespace()
            .nth(1)
            .unwrap()
            .to_owned()
    };

    let before = key();
    fs::remove_file(dir.join("host-key")).unwrap();
    // Only masters and chunkservers have a second disk.
    if fs::exists(dir.join("disk1.img")).unwrap() {
        fs::remove_file(dir.join("disk1.img")).unwrap();
    }

    w.lab().boot(node).unwrap();
    replace_in_file(&w.lab().known_hosts_path(), &before, &key());
}

/// Asserts that the standby's stale data is neither served nor copied to the new disk. Then forces
/// the standby to Primary by hand, so that a restore can replace the data.
#[track_caller]
fn assert_stale_data_unused_then_force_primary(w: &LabWorld, standby: &str) {
    w.wait_until(standby, "drbd; drbd | grep 'cs:WFConnection.* ds:Outdated'", 240);
    // Wait long enough for a failover to have happened.
    thread::sleep(Duration::from_secs(60));
    assert_not_primary(w, standby);

    w.mfsctl(&["provision", "--yes"], 300)
        .assert_exit(3)
        .assert_output(&["served alone until it lost its disk"])
        .assert_output(LOST_DISK_ADVICE);
    w.mfsctl(RESTORE, 300).assert_exit(3).assert_output(&["is outdated", "add --erase"]);
    for node in ["m1", "m2"] {
        w.sh(node, "mfs-ha hold 3600 restore-meta");
    }

    w.sh(standby, "mfs-ha seize THE-PEER-IS-DEAD && mfs-ha force-primary I-ACCEPT-THE-LOSS");
    // A metalogger may lack the changes of the last second.
    w.mfsctl(RESTORE, 300).assert_exit(3).assert_output(&[
        "the volume does not show what the last change was",
        "--accept-rollback-to",
    ]);
}

#[track_caller]
fn assert_not_primary(w: &LabWorld, node: &str) {
    let (code, output) = w.try_sh(node, "drbd; ! drbd | grep -q ro:Primary", 20);
    assert!(code == 0, "{node} serves older metadata: {output}");
}
