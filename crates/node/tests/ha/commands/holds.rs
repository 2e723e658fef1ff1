//! Holds with a name and an end.

use super::{does, served, stays, telling, told, value, with_master};
use crate::sandbox::Node;

/// Why, by whom, and the seconds left.
fn hold(node: &Node) -> (String, String, Option<u64>) {
    let report = node.tells(&["report"]);
    (value(&report, "hold"), value(&report, "hold_by"), value(&report, "hold_left").parse().ok())
}

#[test]
fn a_hold_names_who_set_it_and_when_it_ends() {
    let node = telling(Node::alone("node1"));
    does(&node, &["hold", "600", "new switch", "ann@desk"]);
    let (why, by, left) = hold(&node);
    assert_eq!((why.as_str(), by.as_str()), ("new switch", "ann@desk"));
    assert!((540..=600).contains(&left.unwrap()), "{left:?}");
    // Again: a new end.
    does(&node, &["hold", "60"]);
    let (why, by, left) = hold(&node);
    assert_eq!((why.as_str(), by.as_str(), left.unwrap() <= 60), ("by hand", "root@node1", true));
    does(&node, &["unhold"]);
    assert_eq!(hold(&node), (String::new(), String::new(), None));
    let log = node.read("log");
    assert!(log.starts_with("takeover paused for 600 s: new switch (ann@desk)\n") && log.contains("pause of the takeover ended"), "{log}");
    for wrong in ["3601", "tomorrow", "", "+5", "99999999999999999999999"] {
        assert_eq!(node.status(&["hold", wrong]), 64, "{wrong}");
    }
    let alerts = [
        "notice hold: takeover paused for 600 s: new switch",
        "notice hold: takeover paused for 60 s: by hand",
        "notice hold-released: the pause of the takeover has ended",
    ];
    assert_eq!(told(&node), alerts, "what was refused is not told");
}

#[test]
fn a_reason_of_several_lines_stays_one() {
    let node = Node::alone("node1");
    does(&node, &["hold", "600", "one\ntwo=\u{7}three", "ann\n@desk"]);
    let (why, by, _) = hold(&node);
    assert_eq!((why.as_str(), by.as_str()), ("one two= three", "ann @desk"));
    // An account of Windows, and a path there.
    does(&node, &["hold", "600", r"from \\nas\new\cold", r"CORP\nina@desk"]);
    let (why, by, _) = hold(&node);
    assert_eq!((why.as_str(), by.as_str()), (r"from \\nas\new\cold", r"CORP\nina@desk"));
}

#[test]
fn a_hold_is_over_by_itself() {
    let node = telling(with_master(Node::alone("node1")));
    node.write("run/hold", "1 long ago\nann@desk\n");
    assert_eq!(hold(&node), (String::new(), String::new(), None));
    let _service = node.service();
    let expired = "warning hold-expired: the pause of the takeover has ended, this node acts by itself again (long ago)".to_owned();
    node.until("its end is told", |n| told(n).contains(&expired));
}

#[test]
fn a_hold_that_cannot_be_noted_is_refused() {
    let node = Node::alone("node1");
    let said = node.with_full_run("$HA prepare", "$HA hold 60 2>&1; echo $?; ls \"$S/run\" | grep -c hold");
    assert!(said.ends_with("cannot be written: is it full?\n1\n0\n"), "{said}");
}

#[test]
fn a_restart_of_the_master_leaves_a_persons_hold_alone() {
    let (node, _service) = served();
    does(&node, &["hold", "600", "new switch", "ann@desk"]);
    does(&node, &["restart-master"]);
    assert_eq!(hold(&node).0, "new switch");
    assert!(!node.exists("run/restarting"));
}

#[test]
fn held_in_every_layer() {
    let (node, _service) = served();
    does(&node, &["hold", "600", "test"]);
    does(&node, &["master-exited"]);
    // keepalived stops, or wishes otherwise: nothing moves.
    for (word, argument) in [("stop-all", ""), ("notify", "backup"), ("notify", "fault")] {
        does(&node, &[word, argument]);
        does(&node, &["reconcile"]);
        assert_eq!(["role", "mounted", "fault"].map(|key| node.says(key)), ["Primary", "yes", ""], "{word} {argument}");
    }
    // keepalived hears of no change, for the worse or the better.
    node.drbd("cs:StandAlone ro:Primary/Unknown ds:Diskless/Outdated C r-----");
    stays(&node, "it is healthy", |n| n.read("run/health") == "0\n");
    node.write("run/health", "1\n");
    node.in_sync("Secondary/Primary");
    stays(&node, "it is unhealthy", |n| n.read("run/health") == "1\n");
    does(&node, &["unhold"]);
    node.until("it is healthy", |n| n.read("run/health") == "0\n");
}

/// People pause the takeover, and mfsmaster dies meanwhile.
#[test]
fn what_was_left_undone_in_a_pause_is_done_after_it() {
    let (node, _service) = served();
    does(&node, &["hold", "600", "new switch"]);
    node.write("unit", "failed\n");
    node.write("proc/net/tcp", "  sl\n");
    std::fs::remove_dir_all(node.path("proc/5000000")).unwrap();
    stays(&node, "nothing is started", |n| !n.read("calls").contains("systemctl start"));
    does(&node, &["unhold"]);
    node.until("it is started", |n| n.read("calls").contains("systemctl start moosefs-master"));
    assert_eq!(node.says("role"), "Primary", "{}", node.read("log"));
}

#[test]
fn a_node_stands_for_election_only_on_hold() {
    let node = with_master(Node::alone("node2"));
    node.drbd("cs:WFConnection ro:Secondary/Unknown ds:Outdated/DUnknown C r-----");
    let _service = node.service();
    node.until("it has looked", |n| !n.read("run/why").trim().is_empty());
    node.refuses(&["stand"], "only while the takeover is paused");
    does(&node, &["hold", "60", "forced takeover"]);
    does(&node, &["stand"]);
    stays(&node, "the service does not take it back on hold", |n| n.read("run/health") == "0\n");
    does(&node, &["unhold"]);
    node.until("it is unfit again", |n| n.read("run/health") == "1\n");
    does(&node, &["stay-down", "0"]);
    does(&node, &["hold", "60"]);
    node.refuses(&["stand"], "stopped on purpose");
}
