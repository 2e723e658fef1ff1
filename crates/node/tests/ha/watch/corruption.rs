//! Corruption that XFS reports in the kernel log is remembered until the volume is repaired.

use std::fs;
use std::io::Write;

use super::told::{nth, of_kinds, told_to};
use crate::sandbox::Node;

const OWN: &str = "var/corruption";
const ON_VOLUME: &str = "data/.mfs-ha/corruption";
const REPORT: &str = "XFS (drbd0): Metadata corruption detected at xfs_dinode_verify+0x2a0/0x6f0 [xfs], inode 0x83 dinode";

fn active() -> Node {
    let node = told_to(Node::active());
    node.write("run/wish", "master\n");
    fs::create_dir(node.path("dev")).unwrap();
    node.write("dev/kmsg", "6,1,9,-;XFS (drbd0): Ending clean mount\n");
    node
}

fn kernel_reports(node: &Node, sequence: u64) {
    let mut log = fs::File::options().append(true).open(node.path("dev/kmsg")).unwrap();
    log.write_all(format!("1,{sequence},9,-;{REPORT}\n").as_bytes()).unwrap();
}

/// Pauses the takeover and stops mfsmaster, as mfsctl does before a repair.
fn prepare_repair(node: &Node, xfs_repair: &str) {
    node.fake("xfs_repair", xfs_repair);
    assert_eq!([node.status(&["hold", "600"]), node.status(&["demote"])], [0, 0]);
}

#[test]
fn it_is_recorded_on_the_node_and_on_the_volume_and_alerted_after_each_boot() {
    let node = active();
    let service = node.service();
    kernel_reports(&node, 2);
    assert!(nth(&node, &["volume-corrupt"], 0).starts_with("critical volume-corrupt: "));
    node.until("the volume has the record", |n| n.exists(ON_VOLUME));
    assert!(node.read(OWN).ends_with(&format!(" node1 {REPORT}\n")) && node.read(OWN) == node.read(ON_VOLUME));
    drop(service);
    fs::remove_dir_all(node.path("run")).unwrap();
    node.write("dev/kmsg", "");
    let _service = node.service();
    assert!(nth(&node, &["volume-corrupt"], 1).contains("mfsctl restore-meta --repair-volume"));
}

#[test]
fn the_master_that_takes_over_copies_the_record_from_the_volume() {
    let node = active();
    fs::create_dir(node.path("data/.mfs-ha")).unwrap();
    node.write(ON_VOLUME, &format!("1795342933 node2 {REPORT}\n"));
    let _service = node.service();
    assert!(nth(&node, &["volume-corrupt"], 0).contains("node2"));
    assert_eq!(node.read(OWN), node.read(ON_VOLUME));
}

#[test]
fn a_file_system_that_has_shut_down_is_mounted_once_more_for_the_record() {
    let node = active();
    kernel_reports(&node, 2);
    fs::remove_dir_all(node.path("data")).unwrap();
    assert_eq!(node.status(&["demote"]), 0, "{}", node.read("log"));
    node.called_in_order(&["umount", "mount", "drbdadm secondary"]);
    assert!(node.read(ON_VOLUME).contains(REPORT) && node.says("mounted") == "no");
}

#[test]
fn a_repair_ends_it_and_only_a_later_report_brings_it_back() {
    let node = active();
    kernel_reports(&node, 2);
    let service = node.service();
    node.until("the volume has the record", |n| n.exists(ON_VOLUME));
    node.refuses(&["repair-volume"], "only while the takeover is paused");
    prepare_repair(&node, r#"! grep -q drbd0 "$PROC/mounts" || exit 1; [ "$1" != /dev/drbd0 ] || grep -q ^mount "$S/calls" || exit 2"#);
    assert_eq!(node.status(&["repair-volume"]), 0, "{}", node.read("log"));
    node.called_in_order(&["xfs_repair /dev/drbd0", "mount", "xfs_repair -n /dev/drbd0"]);
    assert!(!node.read("calls").contains("xfs_repair -L"), "the mount has replayed the log");
    assert!(!node.exists(OWN) && !node.exists(ON_VOLUME) && of_kinds(&node, &["volume-repaired"]).len() == 1);
    drop(service);
    node.write("dev/kmsg", &node.read("dev/kmsg").replace("0x83", "0x84"));
    kernel_reports(&node, 3);
    let _service = node.service();
    node.until("it is recorded again", |n| n.exists(OWN));
    assert!(node.read(OWN).contains("0x83"), "the report from before the repair counts: {}", node.read(OWN));
}

#[test]
fn a_repair_leaves_a_record_unless_its_final_check_passes() {
    for (xfs_repair, error) in [
        ("echo 'could not find valid secondary superblock'; exit 1", "xfs_repair failed (exit status 1): could not find"),
        (r#"[ "$1" != -n ]"#, "still corrupt after xfs_repair"),
    ] {
        let node = active();
        prepare_repair(&node, xfs_repair);
        node.refuses(&["repair-volume"], error);
        assert!(node.exists(OWN) && !node.read("calls").contains("xfs_repair -L"));
    }
}

#[test]
fn the_log_is_discarded_only_if_damage_prevents_its_replay() {
    for (error, is_discarded) in [("Structure needs cleaning", true), ("Cannot allocate memory", false)] {
        let node = active();
        prepare_repair(&node, r#"[ "$1" != /dev/drbd0 ] || exit 2"#);
        node.fake("mount", &format!("echo 'mount(2) system call failed: {error}.' >&2; exit 32"));
        node.refuses(&["repair-volume"], error);
        assert_eq!(node.read("calls").contains("xfs_repair -L"), is_discarded, "{error}");
    }
}
