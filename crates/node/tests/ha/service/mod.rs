//! The service decides: votes, fences and roles.

mod again;
mod by_hand;
mod fence;
mod older;
mod restarts;
mod roles;
mod unreadable;

use agent_status::{FaultKind, UnhealthyReason};

use crate::sandbox::{Node, Running};
use crate::witnesses::Witnesses;

/// The service, once it takes questions.
fn started(node: &Node) -> Running {
    let begins = |node: &Node| node.read("log").lines().filter(|line| *line == "begins").count();
    let (before, service) = (begins(node), node.service());
    node.until("the service begins", |n| begins(n) > before);
    service
}

type Start<'a> = &'a dyn Fn(&Node) -> Option<Running>;

/// The commands do the same with a service and without one.
fn both_ways(test: impl Fn(Start)) {
    test(&|node| Some(started(node)));
    test(&|_| None);
}

/// Three witnesses, and node1, which had this role when its peer was lost.
fn without_its_peer(role: &str) -> (Witnesses, Node) {
    let witnesses = Witnesses::new(3);
    let node = witnesses.node("node1");
    node.lost(role);
    (witnesses, node)
}

/// The same, when it is elected and serves, and all of them name it.
fn with_votes() -> (Witnesses, Node, Running) {
    with_votes_after(|_| {})
}

/// The same, changed like this before its service begins.
fn with_votes_after(change: impl FnOnce(&Node)) -> (Witnesses, Node, Running) {
    let witnesses = Witnesses::new(3);
    let node = witnesses.node("node1");
    node.serving();
    node.write("run/wish", "master\n");
    change(&node);
    let service = started(&node);
    has(&node, "run/health", "0");
    node.lost("Primary");
    fences(&node, 4);
    witnesses.until_all_name(&node, "node1");
    node.until("the votes are noted", |n| n.exists("var/holding"));
    (witnesses, node, service)
}

/// node2, a standby whose peer is lost.
fn other(witnesses: &Witnesses) -> Node {
    let node = witnesses.node("node2");
    node.lost("Secondary");
    node
}

#[track_caller]
fn fences(node: &Node, status: i32) {
    ends(node, &["fence"], status);
}

#[track_caller]
fn ends(node: &Node, args: &[&str], status: i32) {
    assert_eq!(node.status(args), status, "{args:?}: {}", node.read("log"));
}

fn has(node: &Node, file: &str, line: &str) {
    node.until(&format!("{line:?} in {file}"), |n| n.read(file).trim_end() == line);
}

fn logs(node: &Node, words: &str) {
    node.until(words, |n| n.read("log").contains(words));
}

fn calls(node: &Node, call: &str) -> usize {
    node.read("calls").lines().filter(|line| line.starts_with(call)).count()
}

fn has_address(node: &Node) -> bool {
    node.read("addresses").contains("127.0.0.9/")
}

fn role(node: &Node) -> String {
    node.says("role")
}

/// Seconds.
fn uptime(node: &Node) -> u64 {
    node.read("proc/uptime").split('.').next().unwrap().parse().unwrap()
}

/// Returns when the service has looked so many more times: each look removes what is over.
fn looks(node: &Node, count: usize) {
    for _ in 0..count {
        node.write("run/stopping", "1 long ago\n");
        node.until("it looks", |n| !n.exists("run/stopping"));
    }
}

const SEIZE: [&str; 2] = ["seize", "THE-PEER-IS-DEAD"];
const ALONE: [&str; 3] = ["seize", "THE-PEER-IS-DEAD", "WITHOUT-WITNESSES"];
