//! Tests the decisions of the HA agent on votes, fencing and roles. This file holds their shared
//! helpers.

mod fence;
mod lost_quorum;
mod operator;
mod operator_requests;
mod restarts;
mod retry;
mod roles;
mod rollback;
mod stale_data;
mod supervision;
mod unreadable;
mod witness_state;

use agent_status::{FaultKind, UnhealthyReason};

use crate::ha::sandbox::{ChildGuard, MasterSandbox};
use crate::ha::witnesses::WitnessSandbox;

/// Starts the HA agent and waits until it accepts requests.
fn start_agent(node: &MasterSandbox) -> ChildGuard {
    let begins =
        |node: &MasterSandbox| node.read("log").lines().filter(|line| *line == "begins").count();
    let before = begins(node);
    let service = node.spawn_agent();
    node.wait_until("the service begins", |n| begins(n) > before);
    service
}

/// Gives two masters addresses on which their HA agents reach each other.
fn connect_peer_channel(first: &MasterSandbox, second: &MasterSandbox) {
    first.add_settings("ADDRESS=127.0.0.101 PEER_ADDRESS=127.0.0.102");
    second.add_settings("ADDRESS=127.0.0.102 PEER_ADDRESS=127.0.0.101");
}

/// A function that either starts the HA agent on a node or does nothing.
type AgentStarter<'a> = &'a dyn Fn(&MasterSandbox) -> Option<ChildGuard>;

/// Runs `test` twice, with a starter that starts the HA agent and with one that does not. The
/// commands must behave the same in both cases.
fn with_and_without_agent(test: impl Fn(AgentStarter)) {
    test(&|node| Some(start_agent(node)));
    test(&|_| None);
}

/// Returns three witnesses and `node1`, which has lost its peer while in the DRBD role `role`.
fn master_with_lost_peer(role: &str) -> (WitnessSandbox, MasterSandbox) {
    let witnesses = WitnessSandbox::new(3);
    let node = witnesses.create_master("node1");
    node.set_peer_lost(role);
    (witnesses, node)
}

/// Returns three witnesses, `node1` and its HA agent. The node is elected and serving, has lost its
/// peer, and holds all votes.
fn active_master_with_votes() -> (WitnessSandbox, MasterSandbox, ChildGuard) {
    active_master_with_votes_after(|_| {})
}

/// Like [`active_master_with_votes`], but calls `prepare` on the node before its HA agent starts.
fn active_master_with_votes_after(
    prepare: impl FnOnce(&MasterSandbox),
) -> (WitnessSandbox, MasterSandbox, ChildGuard) {
    let witnesses = WitnessSandbox::new(3);
    let node = witnesses.create_master("node1");
    node.set_serving();
    node.write("run/wish", "master\n");
    prepare(&node);
    let service = start_agent(&node);
    wait_for_file_content(&node, "run/health", "0");
    node.set_peer_lost("Primary");
    assert_fence_status(&node, 4);
    witnesses.wait_until_all_vote_for(&node, "node1");
    node.wait_until("the votes are noted", |n| n.exists("var/holding"));
    (witnesses, node, service)
}

/// Returns `node2`, a standby that has lost its peer.
fn standby_with_lost_peer(witnesses: &WitnessSandbox) -> MasterSandbox {
    let node = witnesses.create_master("node2");
    node.set_peer_lost("Secondary");
    node
}

/// Runs `mfs-ha fence`, DRBD's fence-peer handler, and asserts its exit status: 4 lets the node
/// proceed without its peer, and 1 refuses that.
#[track_caller]
fn assert_fence_status(node: &MasterSandbox, status: i32) {
    assert_exit_status(node, &["fence"], status);
}

/// Runs `mfs-ha ARGS` and asserts that it exits with `status`.
#[track_caller]
fn assert_exit_status(node: &MasterSandbox, args: &[&str], status: i32) {
    assert_eq!(node.ha_exit_status(args), status, "{args:?}: {}", node.read("log"));
}

/// Waits until `file` holds exactly `content`, apart from trailing whitespace.
fn wait_for_file_content(node: &MasterSandbox, file: &str, content: &str) {
    node.wait_until(&format!("{content:?} in {file}"), |n| n.read(file).trim_end() == content);
}

/// Waits until the node's log contains `message`.
fn wait_for_log(node: &MasterSandbox, message: &str) {
    node.wait_until(message, |n| n.read("log").contains(message));
}

/// Returns how many calls of the fake programs began with `prefix`. The query for the backing disk
/// changes nothing, and does not count.
fn count_calls(node: &MasterSandbox, prefix: &str) -> usize {
    node.read("calls")
        .lines()
        .filter(|line| line.starts_with(prefix) && !line.starts_with("drbdadm sh-ll-dev"))
        .count()
}

/// Returns whether the node has the virtual IP.
fn has_vip(node: &MasterSandbox) -> bool {
    node.read("addresses").contains("127.0.0.9/")
}

/// Returns the DRBD role that `mfs-ha status` reports.
fn drbd_role(node: &MasterSandbox) -> String {
    node.status_value("role")
}

/// Returns the node's uptime in whole seconds.
fn uptime_seconds(node: &MasterSandbox) -> u64 {
    node.read("proc/uptime").split('.').next().unwrap().parse().unwrap()
}

/// Waits for `count` more ticks of the HA agent. It detects a tick by writing an expired marker,
/// which each tick removes.
fn wait_for_ticks(node: &MasterSandbox, count: usize) {
    for _ in 0..count {
        node.write("run/stopping", "1 long ago\n");
        node.wait_until("it looks", |n| !n.exists("run/stopping"));
    }
}

const SEIZE: [&str; 2] = ["seize", "THE-PEER-IS-DEAD"];
const SEIZE_WITHOUT_WITNESSES: [&str; 3] = ["seize", "THE-PEER-IS-DEAD", "WITHOUT-WITNESSES"];
