//! From the active node to the standby.

use std::fs;
use std::os::unix::fs::symlink;
use std::process::Command;
use std::time::{Duration, Instant};

use super::{PASSIVE, calls, does, first, logs, remove, state, timeline};
use crate::sandbox::{Node, Running};

#[test]
fn any_other_wish_makes_it_passive_master_first_then_the_address() {
    for wish in ["fault", "stop"] {
        let node = Node::active();
        node.notify(wish);
        let _service = node.service();
        logs(&node, "demote: done [+");
        assert_eq!(state(&node), PASSIVE);
        node.called_in_order(&["systemctl stop", "ip addr del", "umount", "drbdadm secondary"]);
        let steps = ["begin", "mfsmaster stopped", "127.0.0.9 removed", "/data unmounted", "secondary", "done"];
        assert_eq!(timeline(&node), steps.map(|step| format!("demote: {step}")));
    }
}

#[test]
fn a_demotion_starts_no_program_twice() {
    let node = Node::active();
    does(&node, "demote");
    assert_eq!(["systemctl", "ip addr", "umount", "drbdadm"].map(|program| calls(&node, program)), [1; 4], "{}", node.read("calls"));
    assert!(!node.exists("var/stored"), "it was not stopped on purpose");
}

/// An unmount may not take as long as gigabytes of metadata on a slow disk or line.
#[test]
fn a_demotion_writes_the_stored_metadata_for_as_long_as_they_get_through() {
    let node = Node::active();
    // Whoever opens it waits, as for a disk.
    assert!(Command::new("mkfifo").arg(node.path("data/mfs/metadata.mfs")).status().unwrap().success());
    let mut demotion = node.spawn(&["demote"]);
    logs(&node, "127.0.0.9 removed");
    let began = Instant::now();
    while began.elapsed() < Duration::from_secs(8) {
        node.write("proc/diskstats", &format!("147 0 drbd0 1 1 1 1 1 1 {} 1 0 1 1\n", began.elapsed().as_millis()));
        std::thread::sleep(Duration::from_millis(200));
    }
    assert_eq!(calls(&node, "umount"), 0, "{}", node.read("log"));
    logs(&node, "demote: the stored metadata do not get to the disk");
    assert!(demotion.0.wait().unwrap().success() && state(&node) == PASSIVE);
}

/// Large metadata are not stored within `stop_wait`.
#[test]
fn half_stored_metadata_are_not_written_before_the_unmount() {
    let whole = "MFSM 2.0\0\0\0\0\0\0\0\u{7}\0\0\0\0\0\0\0\u{1}[MFS EOF MARKER]";
    for (stored, stays) in [("MFSM 2.0\0\0\0\0\0\0\0\u{7}\0\0\0\0\0\0\0\u{1}SESS 1.5", false), (whole, true)] {
        let node = Node::active();
        node.write("data/mfs/metadata.mfs.back.tmp", stored);
        does(&node, "demote");
        assert_eq!(node.exists("data/mfs/metadata.mfs.back.tmp"), stays);
    }
}

#[test]
fn a_node_that_cannot_let_go_fences_itself() {
    let node = Node::active();
    node.write("secondary-fails", "");
    node.notify("fault");
    let _service = node.service();
    logs(&node, "unmounted");
    node.until("it reboots", |n| n.read("proc/sysrq-trigger") == "b\n" && n.read("var/self-fence.log").contains("held open"));
}

#[test]
fn a_private_mount_of_the_volume_does_not_hold_the_device() {
    let node = Node::active();
    // No processes have these numbers; the second is in the program's own namespace.
    for (pid, space) in [("999999999", "mnt:[2]"), ("999999998", "mnt:[1]"), ("self", "mnt:[1]")] {
        fs::create_dir_all(node.path(&format!("proc/{pid}/ns"))).unwrap();
        symlink(space, node.path(&format!("proc/{pid}/ns/mnt"))).unwrap();
        node.write(&format!("proc/{pid}/mountinfo"), "88 77 147:0 / /rootfs/data/drbd ro - xfs /dev/drbd0 ro\n");
        node.write(&format!("proc/{pid}/cmdline"), "cadvisor\0-logtostderr");
    }
    node.write("secondary-fails", "");
    let mut demotion = node.spawn(&["demote"]);
    logs(&node, "killing process 999999999 (cadvisor -logtostderr)");
    remove(&node, "secondary-fails");
    assert!(demotion.0.wait().unwrap().success() && state(&node) == PASSIVE);
    assert!(!node.read("log").contains("999999998"), "{}", node.read("log"));
}

#[test]
fn a_second_mount_of_the_volume_goes_too() {
    let node = Node::active();
    node.write("proc/mounts", &(node.read("proc/mounts") + "/dev/drbd0 /mfs/old\\040place xfs rw 0 0\n/dev/drbd01 /other xfs rw 0 0\n"));
    does(&node, "demote");
    assert_eq!((calls(&node, "umount /mfs/old place"), calls(&node, "umount")), (1, 2), "{}", node.read("calls"));
}

#[test]
fn holders_of_the_volume_are_named_and_killed() {
    let node = Node::active();
    fs::create_dir(node.path("data2")).unwrap();
    let [mut holder, mut beside] = ["data/mfs", "data2"].map(|dir| {
        let process = Running(Command::new("sleep").arg("60").current_dir(node.path(dir)).spawn().unwrap());
        symlink(format!("/proc/{}", process.0.id()), node.path(&format!("proc/{}", process.0.id()))).unwrap();
        process
    });
    first(&node, "umount", "grep -q killing \"$S/log\" || exit 32");
    does(&node, "demote");
    assert!(!holder.0.wait().unwrap().success() && beside.0.try_wait().unwrap().is_none());
    assert!(node.read("log").contains(&format!("killing process {} (sleep 60 )", holder.0.id())), "{}", node.read("log"));
}

/// The other one can only take over when this one lets go.
#[test]
fn a_full_run_keeps_no_master_from_stepping_down() {
    let node = Node::active();
    assert_eq!(node.with_full_run(":", "$HA demote; echo $?"), "0\n", "{}", node.read("log"));
    assert_eq!(state(&node), PASSIVE);
}
