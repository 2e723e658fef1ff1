//! Tests what the HA agent repairs by itself: a DRBD resource that is down, a disk that is not
//! attached, and a lost notification of keepalived.
//!
//! The agent waits before each repair, so the cases of a test run at the same time. That a node
//! does nothing is checked after a node that started later has acted.

use crate::ha::sandbox::{ChildGuard, MasterSandbox};

const DISKLESS: &str = "cs:Connected ro:Secondary/Secondary ds:Diskless/UpToDate C r-----";

/// Returns whether `drbdadm adjust` was run on the node.
fn was_adjusted(node: &MasterSandbox) -> bool {
    node.read("calls").contains("drbdadm adjust mfs")
}

/// Starts the HA agent on a node whose DRBD resource is up, calls `prepare`, and then takes the
/// resource down.
fn node_with_resource_taken_down(prepare: impl Fn(&MasterSandbox)) -> (MasterSandbox, ChildGuard) {
    let node = MasterSandbox::without_witnesses("node1");
    let service = node.spawn_agent();
    node.wait_until("it was up", |n| n.exists("run/was-up"));
    prepare(&node);
    node.set_drbd_state("cs:Unconfigured");
    (node, service)
}

/// Writes a dpkg log with an upgrade of drbd-utils from `old_version`.
fn log_drbd_utils_upgrade(node: &MasterSandbox, old_version: &str) {
    let lines = format!(
        "2026-01-02 03:04:05 upgrade drbd-utils:amd64 {old_version} 9.35.0-1\n\
         2026-01-02 03:04:06 status unpacked drbd-utils\n"
    );
    node.write("dpkg.log", &lines);
}

#[test]
fn a_resource_that_did_not_come_up_at_boot_is_brought_up() {
    let node = MasterSandbox::without_witnesses("node1");
    node.set_drbd_state("cs:Unconfigured");
    let _service = node.spawn_agent();
    node.wait_until("it is brought up", was_adjusted);
}

#[test]
fn bring_up_that_fails_before_connecting_is_retried() {
    let node = MasterSandbox::without_witnesses("node1");
    node.set_drbd_state("cs:Unconfigured");
    node.fake_program(
        "drbdadm",
        r#"[ "$1" = adjust ] && echo " 0: cs:StandAlone ro:Secondary/Unknown ds:UpToDate/DUnknown" >"$S/proc/drbd"; exit 20"#,
    );
    let _service = node.spawn_agent();
    node.wait_until("it is tried again", |n| {
        n.read("calls").matches("drbdadm adjust mfs").count() > 1
    });
}

#[test]
fn resource_is_brought_up_again_unless_an_operator_took_it_down() {
    let (by_hand, _service) = node_with_resource_taken_down(|_| ());
    by_hand.wait_until("it is judged", |n| n.read("run/was-up") == "taken down\n");
    log_drbd_utils_upgrade(&by_hand, "9.34.3-1");
    let (harmless, _service) =
        node_with_resource_taken_down(|n| log_drbd_utils_upgrade(n, "9.22.0-1"));
    let (package, _service) =
        node_with_resource_taken_down(|n| log_drbd_utils_upgrade(n, "9.34.3-1"));
    package.wait_until("it is judged", |n| {
        n.read("log").contains("taken down by an upgrade of drbd-utils: bringing it up again")
    });

    let (unit, _service) = node_with_resource_taken_down(|n| n.write("unit-failed", ""));
    assert!(!was_adjusted(&package), "dpkg is not ready yet");
    package.wait_until("it is brought up", was_adjusted);
    unit.wait_until("it is brought up, and a person can take it down again", |n| {
        was_adjusted(n) && !n.exists("unit-failed")
    });

    // On Enterprise Linux 7 one unit has all resources.
    assert!(unit.read("calls").contains("is-failed drbd@mfs.service drbd.service"));
    assert!(!was_adjusted(&by_hand), "somebody took it down, then upgraded");
    assert!(!was_adjusted(&harmless), "that one takes nothing down");

    by_hand.set_in_sync("Secondary/Secondary");
    by_hand.wait_until("the next time is judged anew", |n| {
        n.exists("run/was-up") && n.read("run/was-up").trim().is_empty()
    });
}

/// On Enterprise Linux 7 DRBD may start before LVM has found its volume.
#[test]
fn late_backing_disk_is_attached_once_but_a_dropped_one_is_not() {
    let diskless = |before: &dyn Fn(&MasterSandbox)| {
        let node = MasterSandbox::without_witnesses("node1");
        node.fake_program("drbdadm", r#"[ "$1" != sh-ll-dev ] || echo "$S/volume""#);
        node.write("volume", "");
        node.set_drbd_state(DISKLESS);
        before(&node);
        let service = node.spawn_agent();
        node.wait_until("it has looked", |n| n.exists("run/was-up"));
        (node, service)
    };

    let (dropped, _service) = diskless(&|n| n.set_in_sync("Secondary/Secondary"));
    dropped.wait_until("it is healthy", |n| n.read("run/health") == "0\n");
    dropped.set_drbd_state(DISKLESS);
    let (dropped_earlier, _service) = diskless(&|n| n.write("run/was-up", ""));
    let (held, _service) = diskless(&|n| n.write("run/hold", "999999999 a person works\n"));
    let (present, _service) = diskless(&|_| ());
    let (late, _service) = diskless(&|n| std::fs::remove_file(n.path("volume")).unwrap());
    present.wait_until("it is attached", was_adjusted);
    std::thread::sleep(std::time::Duration::from_secs(3));
    assert!(!was_adjusted(&late), "the volume is not there yet");

    late.write("volume", "");
    late.wait_until("it is attached", was_adjusted);
    assert_eq!(present.read("calls").matches("drbdadm adjust").count(), 1, "one attempt");
    assert_eq!([&dropped, &dropped_earlier, &held].map(was_adjusted), [false; 3]);
}

/// keepalived's notifications are processes, so a later one may overtake an earlier one. keepalived
/// 1 also removes its address neither when it is killed nor when it starts again.
#[test]
fn election_address_corrects_a_lost_notification_unless_the_peer_is_primary() {
    let with = |requested_role: &str, roles: &str, address: &str| {
        let node = MasterSandbox::without_witnesses("node1");
        node.add_settings("ELECTED=127.77.0.51");
        node.set_in_sync(roles);
        node.write("run/wish", &format!("{requested_role}\n"));
        node.write(
            "addresses",
            &format!("{}1: lo inet {address}/32 scope global lo\n", node.read("addresses")),
        );
        let service = node.spawn_agent();
        node.wait_until("it has looked", |n| n.exists("run/was-up"));
        (node, service)
    };

    let (unelected, _service) = with("backup", "Secondary/Secondary", "127.77.0.52");
    let (stopped, _service) = with("stop", "Secondary/Secondary", "127.77.0.51");
    let (stale_address, _service) = with("backup", "Secondary/Primary", "127.77.0.51");
    let (overtaken, _service) = with("backup", "Secondary/Secondary", "127.77.0.51");
    assert_eq!(overtaken.read("run/wish"), "backup\n", "one look may fall between");

    overtaken.wait_until("it is put right", |n| {
        n.read("log").contains("its message was lost: requested role backup -> master")
    });
    stale_address.wait_until("it is removed", |n| !n.read("addresses").contains("127.77.0.51"));
    assert_eq!(
        [&overtaken, &stale_address, &stopped, &unelected].map(|n| n.status_value("wish")),
        ["master", "backup", "stop", "backup"]
    );
}
