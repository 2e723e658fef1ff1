//! Reading a side for a restore, and opening its volume: only where nobody writes, only on hold.

use super::{does, with_master};
use crate::sandbox::{Node, text};

#[test]
fn a_mounted_volume_is_read_where_it_is() {
    let node = Node::active();
    let out = node.ha(&["view", "sh", "-c", "echo \"$VIEW|$VIEW_HOW\""]);
    assert_eq!(text(&out.stdout).trim(), format!("{}|the mounted volume", node.path("data/mfs").display()));
    assert_eq!(node.status(&["view"]), 64);
    node.refuses(&["view", "false"], "mfs-ha: view: it cannot be read");
    node.write("proc/mounts", &format!("/dev/sdb {} xfs rw 0 0\n", node.path("data").display()));
    node.refuses(&["view", "true"], "/dev/sdb is mounted on");
}

/// Programs with which a second mapping of the volume seems to be made: the view is the sandbox's data directory.
pub fn mappable(node: &Node, while_read: &str) {
    node.fake(
        "drbdadm",
        "echo 'DRBD module version: 8.4.11' >&2; [ $1 != get-gi ] || exec echo 8E7B13C2A0F6AF8A:0D0A4B3E5C6F7A80:0000000000000004:0000000000000000:1:1
        echo \"$S/lv\"",
    );
    node.fake("blockdev", "echo 2048");
    node.fake("dmsetup", "case $1 in table) echo '0 2048 linear 8:1 0' ;; info) exit 1 ;; esac");
    node.fake("losetup", "echo /dev/loop9");
    node.fake("modprobe", ":");
    node.fake("mount", "cp -r \"$S/data/mfs\" \"$S/run/view/\" && echo \"/dev/mapper/v $S/run/view xfs ro 0 0\" >>\"$PROC/mounts\"");
    node.fake("umount", "rm -r \"$S/run/view/mfs\" && sed -i '/run.view/d' \"$PROC/mounts\"");
    node.fake("reader", &format!("ls \"$VIEW\"; {while_read}"));
}

#[test]
fn two_secondaries_are_read_and_whoever_receives_is_not() {
    let node = Node::alone("node1");
    mappable(&node, ":");
    node.write("data/mfs/metadata.mfs", "x");
    let out = node.ha(&["view", "reader"]);
    assert_eq!((out.status.code(), text(&out.stdout).trim()), (Some(0), "metadata.mfs"), "{}", text(&out.stderr));
    assert!(node.read("calls").contains(&format!("blockdev --getsz {}\n", node.path("lv").display())), "without drbdadm's warning");
    for state in [
        "cs:Connected ro:Secondary/Primary ds:UpToDate/UpToDate C r-----",
        "cs:SyncTarget ro:Secondary/Secondary ds:Inconsistent/UpToDate C r-----",
    ] {
        node.drbd(state);
        node.refuses(&["view", "reader"], "it receives the peer's writes");
    }
}

#[test]
fn what_was_written_to_meanwhile_does_not_count() {
    for change in ["s|ro:Secondary/Secondary|ro:Secondary/Primary|", "s|nr:0|nr:4|"] {
        let node = Node::alone("node1");
        mappable(&node, &format!("sed -i '{change}' \"$PROC/drbd\""));
        node.refuses(&["view", "reader"], "became Primary while it was read");
    }
}

/// As Ctrl-C, or a connection that breaks, does it: to the command and to its reader.
#[test]
fn an_interrupted_view_is_taken_down() {
    let node = Node::alone("node1");
    mappable(&node, "kill -TERM $PPID $$; touch \"$S/went-on\"");
    assert_ne!(node.status(&["view", "reader"]), 0);
    assert!(node.read("calls").contains("reader") && !node.exists("went-on"));
    assert!(!node.exists("run/view") && !node.read("proc/mounts").contains("view"), "{}", node.read("calls"));
}

#[test]
fn without_room_for_the_view_that_is_the_reason() {
    let node = Node::alone("node1");
    mappable(&node, ":");
    let said = node.with_full("var", 64, "$HA view reader 2>&1");
    assert!(said.contains("has 0 MiB free, 16 MiB are needed"), "{said}");
}

#[test]
fn the_volume_is_opened_on_hold_only_and_without_address_and_master() {
    let node = with_master(Node::alone("node1"));
    let _service = node.service();
    node.refuses(&["open-volume"], "only while the takeover is paused");
    assert_eq!(node.says("role"), "Secondary");
    does(&node, &["hold", "600", "restore-meta", "test"]);
    does(&node, &["open-volume"]);
    assert_eq!(["role", "mounted", "vip", "listening"].map(|key| node.says(key)), ["Primary", "yes", "no", "no"]);
    // Again is no harm, and demote ends it.
    does(&node, &["open-volume"]);
    does(&node, &["demote"]);
    assert_eq!(["role", "mounted"].map(|key| node.says(key)), ["Secondary", "no"]);
    // The votes decide as ever.
    node.write("primary-fails", "no majority");
    node.refuses(&["open-volume"], "no majority");
    std::fs::remove_file(node.path("primary-fails")).unwrap();
    node.write("unit", "active\n");
    node.refuses(&["open-volume"], "mfsmaster runs here");
}

/// Neither master can mount it, and nothing else says what to do.
#[test]
fn a_damaged_file_system_is_reported_with_the_command_that_repairs_it() {
    let node = with_master(Node::alone("node1"));
    does(&node, &["hold", "600", "restore-meta", "test"]);
    let beginning_lost = "wrong fs type, bad option, bad superblock on /dev/drbd0, missing codepage or helper program, or other error.";
    for said in ["mount(2) system call failed: Structure needs cleaning.", beginning_lost] {
        node.fake("mount", &format!("echo 'mount: /data/drbd: {said}' >&2; exit 32"));
        node.refuses(&["open-volume"], "open-volume: the file system is damaged, run `mfsctl restore-meta --repair-volume`: mount ");
    }
}

#[test]
fn a_connected_side_is_not_read_without_drbds_counter() {
    let node = Node::alone("node1");
    mappable(&node, ":");
    node.write("proc/drbd", &node.read("proc/drbd").replace("nr:0", ""));
    node.refuses(&["view", "reader"], "count of received data cannot be read");
}
