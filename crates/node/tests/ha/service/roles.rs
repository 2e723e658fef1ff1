//! What the service makes of keepalived's wishes, of mfsmaster's end, and of faults.

use super::*;

/// It is elected, serves, and is healthy.
pub fn elected(settings: &str) -> (Node, Running) {
    let node = Node::active();
    node.set(settings);
    node.write("run/wish", "master\n");
    let service = started(&node);
    has(&node, "run/health", "0");
    (node, service)
}

/// As systemd tells it.
pub fn dies(node: &Node) {
    node.write("unit", "failed\n");
    node.write("proc/net/tcp", "  sl\n");
    std::fs::remove_dir_all(node.path("proc/5000000")).unwrap();
    let mut exited = node.command("sh");
    exited.arg(node.path("mfs-ha")).arg("master-exited").envs([
        ("SERVICE_RESULT", "signal"),
        ("EXIT_CODE", "killed"),
        ("EXIT_STATUS", "KILL"),
    ]);
    assert!(exited.status().unwrap().success());
}

#[test]
fn whoever_serves_gets_the_time_of_an_election_when_keepalived_begins() {
    for (settle, confirmed) in [(60, true), (2, false)] {
        let node = Node::active();
        node.set(&format!("SETTLE={settle}"));
        let _service = started(&node);
        ends(&node, &["reconcile"], 0);
        assert_eq!(role(&node), "Primary", "without a wish nothing changes");
        node.notify("backup");
        if confirmed {
            looks(&node, 10);
            node.wish("master");
            assert_eq!(calls(&node, "systemctl stop"), 0);
            // After that it is an order.
            node.notify("backup");
        }
        node.until("it steps down", |n| role(n) == "Secondary");
        assert_eq!(node.says("wish"), "backup");
    }
}

#[test]
fn stop_all_returns_when_the_node_is_passive_but_stops_nothing_on_hold() {
    both_ways(|start| {
        let node = Node::active();
        node.write("run/wish", "master\n");
        let _service = start(&node);
        ends(&node, &["hold", "600", "test"], 0);
        node.wish("fault");
        ends(&node, &["stop-all"], 0);
        ends(&node, &["check"], 0);
        assert_eq!(role(&node), "Primary");
        logs(&node, "reconcile: the takeover is paused (test)");
        logs(&node, "stop-all: the takeover is paused (test): nothing is stopped");
        node.notify("master");
        ends(&node, &["unhold"], 0);
        ends(&node, &["stop-all"], 0);
        assert_eq!(["role", "mounted", "vip", "wish"].map(|key| node.says(key)), ["Secondary", "no", "no", "stop"]);
        assert!(!node.exists("run/busy"));
    });
}

#[test]
fn what_was_left_undone_in_a_pause_is_done_at_its_end_and_no_wake_up_is_needed() {
    let (node, _service) = elected("");
    node.write("run/hold", "999999999 a person works\n");
    node.write("run/wish", "fault\n");
    looks(&node, 2);
    assert_eq!(role(&node), "Primary");
    node.write("run/hold", "1 a person works\n");
    node.until("it steps down", |n| role(n) == "Secondary");
    logs(&node, "hold is over (a person works)");
}

#[test]
fn a_master_that_ended_is_started_again_once_where_it_is() {
    let (node, _service) = elected("");
    dies(&node);
    node.until("it serves again", |n| n.read("log").contains("promote: this node is active"));
    logs(&node, "mfsmaster stopped unexpectedly (signal killed/KILL): starting it again here");
    assert_eq!(["systemctl start moosefs-master", "drbdadm", "mount"].map(|call| calls(&node, call)), [1, 0, 0]);
    assert_eq!((node.says("fault").as_str(), node.read("run/health").as_str()), ("", "0\n"));
    dies(&node);
    assert_eq!(node.says("fault"), "mfsmaster stopped unexpectedly (signal killed/KILL)");
    assert_eq!(node.read("run/health"), "1\n");
    looks(&node, 7);
    assert_eq!(calls(&node, "systemctl start"), 1, "nobody starts it behind the election's back");
    assert_eq!(node.read("log").matches("fault for").count(), 1);
}

/// At a shutdown keepalived's end makes this node step down.
#[test]
fn the_masters_end_at_a_shutdown_is_no_fault() {
    let (node, _service) = elected("");
    let systemctl = node.read("bin/systemctl").replace("-q)", "is-system-running) echo stopping; exit 1 ;;\n-q)");
    node.write("bin/systemctl", &systemctl);
    ends(&node, &["master-exited"], 0);
    dies(&node);
    has(&node, "run/why", "mfsmaster does not listen");
    has(&node, "run/health", "1");
    assert_eq!((calls(&node, "systemctl start"), node.says("fault").as_str()), (0, ""));
}

/// Each try would double its time.
#[test]
fn a_promotion_that_failed_is_not_repeated_before_keepalived_has_heard_of_it() {
    let node = Node::alone("node1");
    node.write("mount-fails", "");
    let _service = started(&node);
    node.wish("master");
    assert_eq!((calls(&node, "mount"), role(&node).as_str()), (1, "Secondary"));
    logs(&node, "fault for 20 s: promotion failed: mount /dev/drbd0: wrong fs type");
    logs(&node, "fault for 40 s");
}

#[test]
fn where_it_may_not_reboot_it_goes_on_trying_to_let_go() {
    let (node, _service) = elected("SELF_FENCE=no");
    node.write("secondary-fails", "");
    node.wish("fault");
    logs(&node, "SELF-FENCE: cannot release the volume: drbdadm secondary: Device is held open");
    std::fs::remove_file(node.path("secondary-fails")).unwrap();
    node.until("it steps down", |n| role(n) == "Secondary");
    assert!(!node.exists("proc/sysrq-trigger"));
}

/// A master that was suspended goes on as it was, and keepalived gives way to it where its address is the higher one.
#[test]
fn the_one_with_the_votes_serves_on_until_it_is_elected_again() {
    let (witnesses, one, _service) = with_votes();
    // Or its cable is out for a moment.
    for (wish, why) in [("backup", "which the witnesses do not name"), ("fault", "this node is healthy and node2 is away")] {
        one.notify(wish);
        logs(&one, &format!("{why}: serving on for 15 s at most"));
        one.wish("master");
    }
    assert_eq!(calls(&one, "systemctl stop"), 0);
    // Not where it is the one that was suspended.
    ends(&other(&witnesses), &SEIZE, 0);
    one.wish("backup");
    assert_eq!((role(&one).as_str(), one.read("log").matches("serving on for").count()), ("Secondary", 2));
}

/// As in an adoption, before its move.
#[test]
fn so_does_a_master_that_was_started_by_hand() {
    let (_witnesses, one, _service) = with_votes_after(|node| node.write("proc/5000000/cgroup", "0::/system.slice/ssh.service\n"));
    one.notify("fault");
    logs(&one, "this node is healthy and node2 is away: serving on for 15 s at most");
}

/// Where the masters do not see each other for long, the standby is out for minutes at a time. The active one may die as soon as they do.
#[test]
fn the_fault_of_a_standby_that_was_refused_ends_when_its_reason_does() {
    let node = Node::alone("node2");
    let _service = started(&node);
    let in_sync = "Connected ro:Secondary/Primary ds:UpToDate/UpToDate";
    for (why, state, stays) in [
        ("the peer is lost: drbdadm primary: Refusing", "SyncTarget ro:Secondary/Primary ds:Inconsistent/UpToDate", true),
        ("the peer is lost: drbdadm primary: Refusing", in_sync, false),
        ("the witnesses name node1, which may serve already", in_sync, false),
        ("the disk is Diskless", in_sync, false),
        ("mount /dev/drbd0: bad superblock", in_sync, true),
        ("the peer stays primary", in_sync, true),
        ("the peer stays primary", "Connected ro:Secondary/Secondary ds:UpToDate/UpToDate", false),
    ] {
        node.drbd(&format!("cs:{state} C r-----"));
        node.write("run/fault", &format!("99999999 promotion failed: {why}\n"));
        looks(&node, 2);
        assert_eq!(node.exists("run/fault"), stays, "{why}: {state}");
    }
    logs(&node, "fault is over: in sync with node1 again");
}

#[test]
fn a_fault_ends_early_by_its_code_and_not_by_its_message() {
    let node = Node::alone("node2");
    node.in_sync("Secondary/Primary");
    let _service = started(&node);
    for (token, message, stays) in [("other", "promotion failed: the disk is Diskless", true), ("peer-lost", "any wording", false)] {
        node.write("run/fault.codes", &format!("{token} {message}\n"));
        node.write("run/fault", &format!("99999999 {message}\n"));
        looks(&node, 2);
        assert_eq!(node.exists("run/fault"), stays, "{token}");
    }
}

#[test]
fn a_promotion_that_drbd_refuses_without_the_peer_is_recorded_as_a_lost_peer() {
    let node = Node::alone("node1");
    node.set("PROMOTE_WAIT=1");
    node.lost("Secondary");
    node.write("primary-fails", "Need access to UpToDate data\n");
    let _service = started(&node);
    node.expect_code("run/why", UnhealthyReason::NoQuorum);
    node.notify("master");
    node.expect_code("run/fault", FaultKind::PeerLost);
    node.in_sync("Secondary/Primary");
    node.notify("backup");
    logs(&node, "fault is over: in sync with node2 again");
    node.until("the code goes with its message", |n| n.read("run/health") == "0\n" && !n.exists("run/why.codes"));
}

#[test]
fn health_by_state() {
    let cut_off = "neither the peer nor a majority of the witnesses can be reached";
    both_ways(|start| {
        for (witness, state, why) in [
            ("", "Connected ro:Secondary/Primary ds:UpToDate/UpToDate", ""),
            ("", "SyncTarget ro:Secondary/Primary ds:Inconsistent/UpToDate", "the disk is Inconsistent"),
            ("", "StandAlone ro:Secondary/Unknown ds:UpToDate/DUnknown", "replication is StandAlone"),
            ("", "Connected ro:Secondary/Primary ds:Outdated/UpToDate", "the disk is Outdated"),
            // mfsctl advises by this reason to keep the other disk.
            ("", "WFConnection ro:Secondary/Unknown ds:Outdated/DUnknown", "the disk of node2 has newer data than this one"),
            ("", "WFConnection ro:Secondary/Unknown ds:UpToDate/DUnknown", cut_off),
            ("", "Connected ro:Primary/Secondary ds:Diskless/UpToDate", "the disk is Diskless"),
            ("", "Connected ro:Primary/Secondary ds:UpToDate/UpToDate", ""),
            ("", "Unconfigured", "resource mfs is not up"),
            // No witness answers: a peer that was shut down cleanly cannot take over, one that was lost could have.
            ("127.0.0.1", "WFConnection ro:Primary/Unknown ds:UpToDate/Outdated", ""),
            ("127.0.0.1", "WFConnection ro:Primary/Unknown ds:UpToDate/DUnknown", cut_off),
        ] {
            let node = Node::new("node1", witness, 1);
            node.fake("dmesg", ":");
            node.write("addresses", &node.read("addresses"));
            node.drbd(&format!("cs:{state} C r-----"));
            // As the service notes it at its first look.
            if state.contains("ds:Outdated") {
                node.write("var/older", "yes\n");
            }
            let _service = start(&node);
            let out = node.ha(&["check"]);
            let expected = if why.is_empty() { (0, String::new()) } else { (1, format!("not healthy: {why}\n")) };
            assert_eq!((out.status.code().unwrap(), crate::sandbox::text(&out.stdout)), expected, "{state}");
        }
    });
}

/// Commands write there, too.
#[test]
fn what_keepalived_hears_is_corrected_whoever_wrote_it() {
    let (node, _service) = elected("");
    has(&node, "run/serving", "1");
    for (file, wrong, right) in [("run/health", "1\n", "0"), ("run/serving", "0\n", "1")] {
        node.write(file, wrong);
        has(&node, file, right);
    }
    node.write("proc/net/tcp", "  sl\n");
    has(&node, "run/health", "1");
    node.write("run/health", "0\n");
    has(&node, "run/health", "1");
}

#[test]
fn a_standby_unmounts_whatever_is_in_the_place_of_the_volume() {
    let node = Node::alone("node2");
    node.write("run/wish", "backup\n");
    node.write("proc/mounts", &format!("tmpfs {} tmpfs rw 0 0\n", node.path("data").display()));
    let _service = node.service();
    node.until("it is unmounted", |node| node.read("proc/mounts").is_empty());
}
