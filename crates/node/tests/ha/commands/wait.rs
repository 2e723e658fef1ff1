//! `await`: what it waits for, and when it gives up.

use std::time::Duration;

use super::{does, with_master};
use crate::sandbox::{Node, text};

fn awaited(node: &Node, state: &str, seconds: &str) -> (i32, String) {
    let out = node.ha(&["await", state, seconds]);
    (out.status.code().unwrap(), text(&out.stdout).trim().to_owned())
}

fn reached(node: &Node) -> Vec<&'static str> {
    ["elected", "primary", "serving", "standby", "down"].into_iter().filter(|state| awaited(node, state, "0").0 == 0).collect()
}

#[test]
fn each_state_needs_all_its_signs() {
    let node = Node::alone("node1");
    assert_eq!(reached(&node), ["standby"]);
    assert_eq!(awaited(&node, "primary", "0"), (1, "not primary: requested role none, Secondary, Connected, UpToDate/UpToDate".into()));
    does(&node, &["stay-down", "0"]);
    assert_eq!(reached(&node), ["standby", "down"]);
    node.write("run/busy", "");
    assert_eq!(reached(&node), ["standby"]);
    node.serving();
    let node = with_master(node);
    node.notify("master");
    assert_eq!(reached(&node), ["elected", "primary"], "the promotion is not over");
    std::fs::remove_file(node.path("run/busy")).unwrap();
    assert_eq!(reached(&node), ["elected", "primary", "serving"]);
    node.in_sync("Secondary/Secondary");
    assert_eq!(reached(&node), ["elected"], "the volume, the address and mfsmaster are still there");
    assert_eq!([["sideways", "1"], ["serving", "soon"]].map(|[state, seconds]| awaited(&node, state, seconds).0), [64, 64]);
}

#[test]
fn a_master_that_listens_and_does_not_answer_does_not_serve() {
    let listener = std::net::TcpListener::bind("127.0.0.1:0").unwrap();
    let node = Node::active();
    node.serves_at(listener.local_addr().unwrap().port());
    std::thread::spawn(move || listener.incoming().for_each(drop));
    assert_eq!(awaited(&node, "serving", "0").0, 1);
}

#[test]
fn a_fault_ends_the_wait_for_a_role_that_it_prevents() {
    let node = Node::active();
    node.in_sync("Secondary/Secondary");
    node.write("run/fault", "99999999 promotion failed: mount\n");
    assert_eq!(awaited(&node, "primary", "60"), (3, "fault: promotion failed: mount".into()));
    assert_eq!(awaited(&node, "standby", "0").0, 1);
}

/// mfsctl lost sight of the node that takes over, and asks the old one to serve on: that never comes.
#[test]
fn who_waits_for_the_old_one_to_serve_is_told_that_the_other_is_primary() {
    let node = Node::alone("node1");
    node.in_sync("Secondary/Primary");
    assert_eq!(awaited(&node, "serving", "5"), (3, "node2 is Primary".into()));
    node.in_sync("Secondary/Secondary");
    assert_eq!(awaited(&node, "serving", "1").0, 1);
}

#[test]
fn it_ends_when_the_state_comes_and_starts_no_process() {
    let node = Node::alone("node1");
    let mut waiting = node.spawn(&["await", "primary", "60"]);
    std::thread::sleep(Duration::from_millis(700));
    assert!(waiting.0.try_wait().unwrap().is_none());
    node.in_sync("Primary/Secondary");
    assert!(waiting.0.wait().unwrap().success());
    assert_eq!(node.read("calls"), "");
}

#[test]
fn drbd_9_is_asked_seldom() {
    let node = Node::alone("node1");
    node.write("proc/drbd", "version: 9.2.8 (api:2/proto:86-122)\n");
    node.fake("drbdsetup", "echo \"exists resource name:mfs role:$(cat \"$S/role\") suspended:no\"");
    node.write("role", "Secondary");
    assert_eq!(awaited(&node, "primary", "1").0, 1);
    assert!(node.read("calls").lines().count() <= 7, "{}", node.read("calls"));
    let mut waiting = node.spawn(&["await", "primary", "60"]);
    node.write("calls", "");
    node.until("it has asked twice", |n| n.read("calls").lines().count() >= 2);
    node.write("role", "Primary");
    assert!(waiting.0.wait().unwrap().success());
}
