//! What a node sees, what it would do if the other master died now, and why.

use super::{does, uptime};
use crate::sandbox::Node;
use crate::witnesses::Witnesses;

fn would(node: &Node) -> String {
    let told = node.tells(&["explain"]);
    told.split_once(" died now, it would ").unwrap_or_else(|| panic!("{told}")).1.trim().to_owned()
}

fn standby(node: Node) -> Node {
    node.in_sync("Secondary/Primary");
    node.write("run/wish", "backup\n");
    node.write("run/health", "0\n");
    node
}

fn active(node: Node) -> Node {
    node.serving();
    node.write("run/wish", "master\n");
    node.write("run/health", "0\n");
    node
}

fn name(witnesses: &Witnesses, holder: &str) {
    for witness in ["w1", "w2"] {
        std::fs::create_dir_all(witnesses.path(witness)).unwrap();
        std::fs::write(witnesses.path(witness).join("mfs"), format!("{holder} some-token\n")).unwrap();
    }
}

#[test]
fn it_tells_what_it_sees_and_changes_nothing() {
    let witnesses = Witnesses::new(3);
    let node = standby(witnesses.node("node2"));
    witnesses.deafen(3, true);
    let expected = "node2 does not serve: it is Secondary in DRBD, Connected; its disk is UpToDate, that of node1 UpToDate\n\
                    keepalived requests the role backup; this node is healthy\n\
                    witnesses that would agree: 2 of 3\n  127.0.0.1 names nobody\n  127.0.0.2 names nobody\n  127.0.0.3 does not answer\n\
                    if node1 died now, it would take over: it has all data, and a majority of the witnesses would agree\n";
    assert_eq!(node.tells(&["explain"]), expected);
    assert_eq!(node.tells(&["explain"]), expected, "nobody got a vote");
    assert!(node.names("var").is_empty() && node.read("calls").lines().all(|call| call.starts_with("systemctl is-active")));
}

#[test]
fn the_witnesses_decide_for_both() {
    let witnesses = Witnesses::new(3);
    let (one, two) = (active(witnesses.node("node1")), standby(witnesses.node("node2")));
    assert_eq!(would(&one), "go on serving: it has all data, and a majority of the witnesses would agree");
    name(&witnesses, "node1");
    assert_eq!(would(&two), "NOT take over: the witnesses name node1, which may have newer data");
    name(&witnesses, "node2");
    assert_eq!(would(&one), "NOT go on serving, and would reboot: the witnesses name node2, which may have newer data");
    witnesses.deafen(1, true);
    witnesses.deafen(2, true);
    assert_eq!(would(&one), "NOT go on serving, and would reboot: 1 of 3 witnesses answer, no majority");
    assert_eq!(would(&two), "NOT take over: 1 of 3 witnesses answer, no majority");
}

#[test]
fn one_that_is_alone_already_goes_on() {
    let witnesses = Witnesses::new(3);
    let node = active(witnesses.node("node1"));
    node.drbd("cs:WFConnection ro:Primary/Unknown ds:UpToDate/Outdated C r-----");
    assert_eq!(would(&node), "go on serving: the data of node2 are known to be older");
    node.lost("Primary");
    node.write("var/holding", "some-token\n");
    witnesses.deafen_all(true);
    assert_eq!(would(&node), "go on serving: it has the votes");
}

#[test]
fn without_witnesses_the_one_that_serves_goes_on_and_nobody_takes_over() {
    assert_eq!(would(&active(Node::alone("node1"))), "go on serving: without witnesses the one that serves goes on");
    assert!(would(&standby(Node::alone("node2"))).starts_with("NOT take over: there are no witnesses"));
}

#[test]
fn what_keeps_a_standby_from_it_is_named() {
    let witnesses = Witnesses::new(3);
    let after = |change: &dyn Fn(&Node), expected: &str| {
        let node = standby(witnesses.node("node2"));
        change(&node);
        assert!(would(&node).starts_with(expected), "{}", node.tells(&["explain"]));
    };
    after(&|n| does(n, &["hold", "600", "new switch"]), "NOT take over: the takeover is paused for another ");
    after(&|n| does(n, &["hold", "40", "new switch"]), "take over only after about ");
    after(&|n| does(n, &["stay-down", "0"]), "NOT take over: stopped on purpose since ");
    after(&|n| n.write("run/fault", &format!("{} declined: x\n", uptime() + 300)), "NOT take over: fault: declined: x");
    after(&|n| n.drbd("cs:SyncTarget ro:Secondary/Primary ds:Inconsistent/UpToDate C r-----"), "NOT take over: the disk is Inconsistent");
    after(&|n| n.drbd("cs:Unconfigured"), "NOT take over: resource mfs is not up");
    after(&|n| n.write("unit-keepalived", "inactive\n"), "NOT take over: keepalived.service does not run here");
    after(&|n| n.write("unit-mfs-ha", "failed\n"), "NOT take over: mfs-ha.service does not run here");
    after(&|n| n.write("run/ready", "1\nport 9421 is taken\n"), "try to take over, and may fail: 9421 is taken");
}
