//! What the service puts right by itself: DRBD's resource, its disk, and a message of keepalived that was lost. It waits before each, so the cases of a
//! test run side by side, and what must not happen is judged when a node that began later has acted.

use crate::sandbox::{Node, Running};

const DISKLESS: &str = "cs:Connected ro:Secondary/Secondary ds:Diskless/UpToDate C r-----";

fn adjusted(node: &Node) -> bool {
    node.read("calls").contains("drbdadm adjust mfs")
}

/// Its resource was up, and goes down after `before`.
fn taken_down(before: impl Fn(&Node)) -> (Node, Running) {
    let node = Node::alone("node1");
    let service = node.service();
    node.until("it was up", |n| n.exists("run/was-up"));
    before(&node);
    node.drbd("cs:Unconfigured");
    (node, service)
}

fn upgrade(node: &Node, version: &str) {
    let lines =
        format!("2026-01-02 03:04:05 upgrade drbd-utils:amd64 {version} 9.35.0-1\n2026-01-02 03:04:06 status unpacked drbd-utils\n");
    node.write("dpkg.log", &lines);
}

#[test]
fn a_resource_that_did_not_come_up_at_boot_is_brought_up() {
    let node = Node::alone("node1");
    node.drbd("cs:Unconfigured");
    let _service = node.service();
    node.until("it is brought up", adjusted);
}

#[test]
fn a_bring_up_that_fails_before_it_connects_is_not_left_so() {
    let node = Node::alone("node1");
    node.drbd("cs:Unconfigured");
    node.fake("drbdadm", r#"echo " 0: cs:StandAlone ro:Secondary/Unknown ds:UpToDate/DUnknown" >"$S/proc/drbd"; exit 20"#);
    let _service = node.service();
    node.until("it is tried again", |n| n.read("calls").matches("drbdadm adjust mfs").count() > 1);
}

#[test]
fn a_resource_that_a_package_or_its_unit_took_down_is_brought_up_but_not_a_persons() {
    let (by_hand, _service) = taken_down(|_| ());
    by_hand.until("it is judged", |n| n.read("run/was-up") == "taken down\n");
    upgrade(&by_hand, "9.34.3-1");
    let (harmless, _service) = taken_down(|n| upgrade(n, "9.22.0-1"));
    let (package, _service) = taken_down(|n| upgrade(n, "9.34.3-1"));
    package.until("it is judged", |n| n.read("log").contains("taken down by an upgrade of drbd-utils: bringing it up again"));
    let (unit, _service) = taken_down(|n| n.write("unit-failed", ""));
    assert!(!adjusted(&package), "dpkg is not ready yet");
    package.until("it is brought up", adjusted);
    unit.until("it is brought up, and a person can take it down again", |n| adjusted(n) && !n.exists("unit-failed"));
    // On Enterprise Linux 7 one unit has all resources.
    assert!(unit.read("calls").contains("is-failed drbd@mfs.service drbd.service"));
    assert!(!adjusted(&by_hand), "somebody took it down, then upgraded");
    assert!(!adjusted(&harmless), "that one takes nothing down");
    by_hand.in_sync("Secondary/Secondary");
    by_hand.until("the next time is judged anew", |n| n.exists("run/was-up") && n.read("run/was-up").trim().is_empty());
}

/// On Enterprise Linux 7 DRBD may start before LVM has found its volume.
#[test]
fn a_disk_that_came_after_drbd_is_attached_once_but_not_one_that_was_dropped() {
    let diskless = |before: &dyn Fn(&Node)| {
        let node = Node::alone("node1");
        node.fake("drbdadm", r#"[ "$1" != sh-ll-dev ] || echo "$S/volume""#);
        node.write("volume", "");
        node.drbd(DISKLESS);
        before(&node);
        let service = node.service();
        node.until("it has looked", |n| n.exists("run/was-up"));
        (node, service)
    };
    let (dropped, _service) = diskless(&|n| n.in_sync("Secondary/Secondary"));
    dropped.until("it is healthy", |n| n.read("run/health") == "0\n");
    dropped.drbd(DISKLESS);
    let (dropped_earlier, _service) = diskless(&|n| n.write("run/was-up", ""));
    let (held, _service) = diskless(&|n| n.write("run/hold", "999999999 a person works\n"));
    let (there, _service) = diskless(&|_| ());
    let (late, _service) = diskless(&|n| std::fs::remove_file(n.path("volume")).unwrap());
    there.until("it is attached", adjusted);
    std::thread::sleep(std::time::Duration::from_secs(3));
    assert!(!adjusted(&late), "the volume is not there yet");
    late.write("volume", "");
    late.until("it is attached", adjusted);
    assert_eq!(there.read("calls").matches("drbdadm adjust").count(), 1, "one attempt");
    assert_eq!([&dropped, &dropped_earlier, &held].map(adjusted), [false; 3]);
}

/// keepalived's messages are processes: the later one may be first. And keepalived 1 removes its address neither when it is killed nor when it starts again.
#[test]
fn keepaliveds_own_address_decides_unless_the_peer_serves() {
    let with = |wish: &str, roles: &str, address: &str| {
        let node = Node::alone("node1");
        node.set("ELECTED=127.77.0.51");
        node.in_sync(roles);
        node.write("run/wish", &format!("{wish}\n"));
        node.write("addresses", &format!("{}1: lo inet {address}/32 scope global lo\n", node.read("addresses")));
        let service = node.service();
        node.until("it has looked", |n| n.exists("run/was-up"));
        (node, service)
    };
    let (unelected, _service) = with("backup", "Secondary/Secondary", "127.77.0.52");
    let (stopped, _service) = with("stop", "Secondary/Secondary", "127.77.0.51");
    let (left, _service) = with("backup", "Secondary/Primary", "127.77.0.51");
    let (overtaken, _service) = with("backup", "Secondary/Secondary", "127.77.0.51");
    assert_eq!(overtaken.read("run/wish"), "backup\n", "one look may fall between");
    overtaken.until("it is put right", |n| n.read("log").contains("its message was lost: requested role backup -> master"));
    left.until("it is removed", |n| !n.read("addresses").contains("127.77.0.51"));
    assert_eq!([&overtaken, &left, &stopped, &unelected].map(|n| n.says("wish")), ["master", "backup", "stop", "backup"]);
}
