//! The planned switchover as the nodes see it: who yields, when that ends, and what is told of the times.

use std::time::{Duration, Instant};

use super::{does, served, stays};
use crate::sandbox::{Node, text};

fn serves(node: &Node) -> bool {
    node.read("unit") == "active\n" && node.read("proc/drbd").contains("ro:Primary")
}

fn step_down(node: &Node) {
    node.notify("fault");
    does(node, &["let-go"]);
    does(node, &["await", "standby", "30"]);
}

#[test]
fn an_active_node_in_sync_yields_at_once_until_the_peer_is_primary() {
    let (node, _service) = served();
    does(&node, &["yield", "60", "run-7"]);
    assert_eq!(node.read("run/health"), "1\n", "keepalived sees it without waiting for a look");
    stays(&node, "the service leaves it unfit", |n| n.read("run/health") == "1\n");
    let told = node.ha(&["check"]);
    assert!(!told.status.success() && text(&told.stdout).contains("planned switchover to node2 (run-7)"), "{}", text(&told.stdout));
    assert_eq!(["yield", "switchover"].map(|key| node.says(key)), ["run-7", "node2 run-7"]);
    node.expect_code("run/why", agent_status::UnhealthyReason::Switchover);
    step_down(&node);
    assert_ne!(node.status(&["check"]), 0, "its peer is about to take over");
    node.in_sync("Secondary/Primary");
    node.until("it is healthy as a standby", |n| n.read("run/health") == "0\n" && !n.exists("run/yield"));
    assert_eq!(node.says("switchover"), "node2 run-7", "the marker stays");
    does(&node, &["unyield"]);
    assert_eq!(node.says("switchover"), "");
}

/// It loses power in the middle of the move: nobody may wait for the end of the time that it was given.
#[test]
fn a_node_that_stepped_down_may_serve_again_when_its_peer_is_lost() {
    let (node, _service) = served();
    does(&node, &["yield", "60", "x"]);
    step_down(&node);
    node.lost("Secondary");
    node.write("var/holding", "token\n");
    node.until("it is healthy", |n| n.read("run/health") == "0\n" && !n.exists("run/yield"));
}

#[test]
fn without_a_peer_that_takes_it_the_node_serves_on() {
    let (node, _service) = served();
    does(&node, &["yield", "60", "x", "store"]);
    node.wish("master");
    assert_eq!(node.says("switchover"), "node2 x store", "an earlier message of keepalived's");
    node.notify("fault");
    node.write("run/yield", "1 x\n");
    node.until("it ended by itself", |n| n.read("run/health") == "0\n");
    node.notify("master");
    node.until("it is elected again", |n| !n.exists("run/switchover"));
    assert!(!node.read("calls").contains("systemctl stop"), "{}", node.read("log"));
}

#[test]
fn yielding_is_refused_where_it_would_harm() {
    let refused = |node: &Node, why: &str| {
        node.refuses(&["yield", "60", "x"], why);
        assert!(!node.exists("run/yield") && !node.exists("run/switchover"));
    };
    let node = Node::alone("node1");
    refused(&node, "this node is Secondary, not Primary");
    node.serving();
    node.drbd("cs:SyncSource ro:Primary/Secondary ds:UpToDate/Inconsistent C r-----");
    refused(&node, "replication is SyncSource UpToDate/Inconsistent");
    node.lost("Primary");
    refused(&node, "WFConnection");
    node.serving();
    node.write("run/busy", "");
    refused(&node, "a promotion or demotion is in progress");
    std::fs::remove_file(node.path("run/busy")).unwrap();
    does(&node, &["hold", "60", "patching"]);
    refused(&node, "the takeover is paused (patching)");
    does(&node, &["unhold"]);
    for seconds in ["", "x", "601", "-1"] {
        assert_eq!(node.status(&["yield", seconds, "x"]), 64);
    }
    // Unhealthy without the note that it serves on, it would step down before the peer is elected.
    let said = node.with_full_run("echo 0 >\"$S/run/health\"", "$HA yield 60 x; echo $?; cat \"$S/run/health\"");
    assert_eq!(said, "1\n0\n");
}

/// A short network cut after `yield` has left the peer behind.
#[test]
fn a_node_does_not_step_down_for_a_peer_that_has_fallen_behind() {
    let (node, _service) = served();
    does(&node, &["yield", "60", "x"]);
    node.wish("fault");
    node.drbd("cs:SyncSource ro:Primary/Secondary ds:UpToDate/Inconsistent C r-----");
    node.refuses(&["let-go"], "replication is SyncSource UpToDate/Inconsistent");
    node.until("keepalived may elect it again", |n| n.read("run/health") == "0\n" && !n.exists("run/yield"));
    node.wish("master");
    assert!(serves(&node) && !node.read("calls").contains("systemctl stop"), "{}", node.read("log"));
}

#[test]
fn the_service_returns_to_a_node_that_stepped_down_when_its_peer_falls_behind() {
    let (node, _service) = served();
    does(&node, &["yield", "600", "x"]);
    step_down(&node);
    node.drbd("cs:SyncSource ro:Secondary/Secondary ds:UpToDate/Inconsistent C r-----");
    node.until("keepalived may elect it again", |n| n.read("run/health") == "0\n" && !n.exists("run/yield"));
    node.notify("master");
    node.until("it serves again", serves);
}

/// DRBD would promote it, because the peer has good data.
#[test]
fn an_elected_node_that_has_fallen_behind_is_not_promoted() {
    let node = Node::alone("node1");
    node.in_sync("Secondary/Primary");
    let _service = node.service();
    node.until("it is healthy", |n| n.read("run/health") == "0\n");
    node.notify("master");
    node.drbd("cs:SyncTarget ro:Secondary/Secondary ds:Inconsistent/UpToDate C r-----");
    node.until("it has decided", |n| n.exists("run/fault") || n.read("calls").contains("drbdadm primary"));
    assert!(!node.read("calls").contains("drbdadm primary"), "{}", node.read("log"));
    assert_eq!(node.says("fault"), "promotion failed: the disk is Inconsistent");
    node.notify("fault");
    node.in_sync("Secondary/Primary");
    node.until("it is a standby again after the resync", |n| n.read("run/health") == "0\n");
}

#[test]
fn the_timeline_names_every_step_in_order() {
    let (node, _service) = served();
    does(&node, &["yield", "60", "x"]);
    step_down(&node);
    node.until("it is done", |n| !n.exists("run/busy"));
    let timeline = node.tells(&["timeline"]);
    let mut lines = timeline.lines();
    let now: u64 = lines.next().unwrap().strip_prefix("now ").unwrap().parse().unwrap();
    let marks: Vec<(u64, &str)> = lines.map(|l| l.split_once(' ').unwrap()).map(|(at, what)| (at.parse().unwrap(), what)).collect();
    assert!(marks.is_sorted_by_key(|(at, _)| *at) && marks.last().unwrap().0 <= now);
    let words: Vec<&str> = marks.iter().map(|(_, what)| *what).collect();
    let expected = ["yield: begin", "demote: begin", "demote: mfsmaster stopped", "demote: 127.0.0.9 removed"];
    assert_eq!(words[..4], expected, "{timeline}");
    assert_eq!(words.last(), Some(&"demote: done"));
}

/// Clients wait meanwhile, and the service looks only once a second.
#[test]
fn let_go_does_not_wait_for_the_next_look() {
    let is_quick = || {
        let (node, _service) = served();
        does(&node, &["yield", "60", "x"]);
        node.wish("fault");
        does(&node, &["let-go"]);
        let asked = Instant::now();
        node.until("it begins", |n| n.read("run/timeline").contains("demote: begin"));
        asked.elapsed() < Duration::from_millis(150)
    };
    // A busy machine may be late once, and a look may come by chance once.
    assert!((0..6).filter(|_| is_quick()).take(3).count() == 3);
}

#[test]
fn a_node_that_yields_serves_on_until_it_is_told_or_the_time_is_over() {
    let (node, _service) = served();
    node.refuses(&["let-go"], "there is no switchover");
    does(&node, &["yield", "60", "x"]);
    for state in ["fault", "backup"] {
        node.wish(state);
        stays(&node, state, serves);
    }
    node.write("run/serve-on", "1 long ago\n");
    does(&node, &["await", "standby", "30"]);
}

#[test]
fn keepaliveds_own_end_is_not_waited_out() {
    let (node, _service) = served();
    does(&node, &["yield", "600", "x"]);
    node.notify("stop");
    does(&node, &["await", "standby", "30"]);
}

/// Also where the service had no look in between.
#[test]
fn what_is_undone_serves_on_until_it_is_elected_again() {
    let (node, _service) = served();
    does(&node, &["yield", "60", "x"]);
    node.notify("fault");
    does(&node, &["unyield"]);
    node.until("keepalived may elect it", |n| n.read("run/health") == "0\n");
    node.wish("master");
    assert!(serves(&node) && !node.read("calls").contains("systemctl stop"), "{}", node.read("log"));
}

/// With long times between its adverts keepalived takes longer, and clients must not wait for it.
#[test]
fn the_time_to_serve_on_is_that_of_two_elections() {
    let node = Node::active();
    node.set("SETTLE=100");
    let end = |file: &str| -> u64 { node.read(file).split(' ').next().unwrap().parse().unwrap() };
    does(&node, &["yield", "60", "x"]);
    let began = end("run/yield") - 60;
    assert!(end("run/serve-on") >= began + 260);
    does(&node, &["unyield"]);
    assert!((began + 200..began + 260).contains(&end("run/serve-on")));
}
