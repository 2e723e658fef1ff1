//! Tests a Primary that has neither its peer nor the votes: its wait for a quorum, and the forced
//! demotion by which it steps down without a reboot.

use std::fs;
use std::io::Write;

use super::*;
use crate::ha::monitors::alert_inbox::{alerts_of_kinds, wait_for_alert, with_alert_inboxes};

const DEMOTION_MARKER: &str = "run/stepping-down";
const WAIT_MARKER: &str = "run/quorum-wait";
const UNLIMITED_WAIT: &str = "FENCE_WAIT=3 WAIT_FOR_QUORUM=yes";

/// More ticks than the 15 seconds for which a master otherwise outlasts a lost election.
const TICKS_BEYOND_REELECTION_GRACE: usize = 18;

/// A fake `drbdsetup` of DRBD 9, which reports the state that the fake `drbdadm` keeps.
const DRBD9_DRBDSETUP: &str = r#"case $* in *events2*--now*) ;; *) exit 1 ;; esac
set -- $(sed -n 's|WFConnection|Connecting|; s|[:/]| |g; s|^ 0  cs ||p' "$PROC/drbd")
[ "$1" != Unconfigured ] || exit 0
echo "exists resource name:mfs role:$3"
echo "exists connection name:mfs conn-name:node2 connection:$1 role:$4"
echo "exists device name:mfs disk:$6"
[ "$1" = Connected ] && replication=Established || replication=Off
echo "exists peer-device name:mfs conn-name:node2 replication:$replication peer-disk:$7""#;

/// Returns three witnesses, a healthy active master with additional `settings`, and its HA agent.
/// A forced demotion pauses at the `Failed` disk until [`complete_detach`] is called.
fn start_active_master(settings: &str) -> (WitnessSandbox, MasterSandbox, ChildGuard) {
    let witnesses = WitnessSandbox::new(3);
    let node = with_alert_inboxes(witnesses.create_master("node1"));
    node.add_settings(settings);
    node.set_serving();
    node.write("run/wish", "master\n");
    node.write("detach-waits", "");

    fs::create_dir(node.path("dev")).unwrap();
    node.write("dev/kmsg", "6,1,9,-;XFS (drbd0): Ending clean mount\n");

    let agent = start_agent(&node);
    wait_for_file_content(&node, "run/health", "0");
    (witnesses, node, agent)
}

/// Lets the peer win the votes, and has the node's fence request refused.
fn lose_votes_to_peer(witnesses: &WitnessSandbox, node: &MasterSandbox, drbd_version: &str) {
    assert_fence_status(&standby_with_lost_peer(witnesses), 4);

    node.set_peer_lost("Primary");
    node.set_drbd_version(drbd_version);
    assert_fence_status(node, 1);
}

/// Cuts the node off from its peer and all witnesses. Returns its fence handler once it waits.
fn begin_quorum_wait(witnesses: &WitnessSandbox, node: &MasterSandbox) -> ChildGuard {
    witnesses.set_all_unreachable(true);
    node.set_peer_lost("Primary");

    let handler = node.spawn_ha(&["fence"]);
    node.wait_until("it waits without the virtual IP", |n| n.exists(WAIT_MARKER) && !has_vip(n));
    handler
}

/// Waits until the fence handler exits, and asserts its status.
#[track_caller]
fn expect_handler_status(node: &MasterSandbox, handler: ChildGuard, status: i32) {
    let handler = std::cell::RefCell::new(handler);
    let exit_status = || handler.borrow_mut().0.try_wait().unwrap();

    node.wait_until("the fence handler exits", |_| exit_status().is_some());
    assert_eq!(exit_status().unwrap().code(), Some(status), "{}", node.read("log"));
}

fn wait_for_failed_disk(node: &MasterSandbox) {
    node.wait_until("the disk is being detached", |n| n.read("proc/drbd").contains("ds:Failed/"));
}

/// Reports keepalived's reaction to the forced demotion, and lets the disk become `Diskless`.
fn complete_detach(node: &MasterSandbox) {
    wait_for_failed_disk(node);
    assert_eq!(node.read("run/health"), "1\n");

    node.notify("fault");
    fs::remove_file(node.path("detach-waits")).unwrap();
}

/// Waits until DRBD is up again, and asserts that the demotion has left no trace of a failure.
#[track_caller]
fn expect_clean_standby(node: &MasterSandbox) {
    node.wait_until("DRBD is up again", |n| n.read("proc/drbd").contains("ds:Consistent/"));
    wait_for_ticks(node, 3);

    let state = ["role", "mounted", "vip", "fault"].map(|key| node.status_value(key));
    assert_eq!(state, ["Secondary", "no", "no", ""], "{}", node.read("log"));

    for file in [
        DEMOTION_MARKER,
        WAIT_MARKER,
        "var/older",
        "var/unsure",
        "var/corruption",
        "var/holding",
        "proc/sysrq-trigger",
        "unblocked-with-disk",
    ] {
        assert!(!node.exists(file), "{file} exists: {}", node.read("log"));
    }
}

#[track_caller]
fn assert_master_untouched(node: &MasterSandbox) {
    for call in ["systemctl kill", "systemctl stop", "umount", "drbdadm disconnect"] {
        assert_eq!(count_calls(node, call), 0, "{call}: {}", node.read("log"));
    }
}

/// Waits for a reboot whose recorded reason contains `reason`.
fn expect_reboot(node: &MasterSandbox, reason: &str) {
    node.wait_until("it reboots", |n| {
        n.read("proc/sysrq-trigger") == "b\n" && n.read("var/self-fence.log").contains(reason)
    });
}

#[test]
fn forced_demotion_unblocks_the_writes_only_when_mfsmaster_and_the_disk_are_gone() {
    for (version, unblock_call) in
        [("8.4.11", "drbdadm resume-io mfs"), ("9.2.8", "drbdadm secondary --force mfs")]
    {
        let (witnesses, node, _agent) = start_active_master("");
        node.fake_program("drbdsetup", DRBD9_DRBDSETUP);
        lose_votes_to_peer(&witnesses, &node, version);

        wait_for_failed_disk(&node);
        wait_for_ticks(&node, 2);
        assert_eq!(count_calls(&node, unblock_call), 0, "{version}");

        complete_detach(&node);
        expect_clean_standby(&node);
        node.assert_call_order(&[
            "ip addr del",
            "systemctl kill -s KILL",
            "drbdadm disconnect --force mfs",
            "drbdadm detach --force mfs",
            unblock_call,
            "umount",
            "drbdadm down mfs",
            "drbdadm adjust mfs",
        ]);
    }
}

#[test]
fn errors_that_a_forced_demotion_causes_raise_no_alert() {
    const DRBD_EVENT: [&str; 2] = ["drbd-event", "pri-on-incon-degr"];
    let (witnesses, node, _agent) = start_active_master("");
    lose_votes_to_peer(&witnesses, &node, "8.4.11");
    wait_for_failed_disk(&node);

    assert_exit_status(&node, &DRBD_EVENT, 0);
    let mut kernel_log = fs::File::options().append(true).open(node.path("dev/kmsg")).unwrap();
    kernel_log.write_all(b"1,2,9,-;XFS (drbd0): Corruption of in-memory data detected\n").unwrap();
    wait_for_ticks(&node, 2);

    complete_detach(&node);
    expect_clean_standby(&node);
    let false_alerts = alerts_of_kinds(&node, &["pri-on-incon-degr", "volume-corrupt"]);
    assert!(false_alerts.is_empty(), "{false_alerts:?}");
    assert_eq!(alerts_of_kinds(&node, &["forced-demotion"]).len(), 1);

    // Later errors count again.
    assert_exit_status(&node, &DRBD_EVENT, 0);
    kernel_log.write_all(b"1,3,9,-;XFS (drbd0): Metadata corruption detected\n").unwrap();
    wait_for_alert(&node, &["pri-on-incon-degr"], 0);
    wait_for_alert(&node, &["volume-corrupt"], 0);
}

#[test]
fn restarted_agent_completes_a_forced_demotion() {
    let (witnesses, node, agent) = start_active_master("");
    lose_votes_to_peer(&witnesses, &node, "8.4.11");
    wait_for_failed_disk(&node);

    drop(agent);
    assert!(node.exists(DEMOTION_MARKER));
    let _agent = start_agent(&node);
    wait_for_ticks(&node, 2);

    complete_detach(&node);
    expect_clean_standby(&node);
    assert_eq!(count_calls(&node, "drbdadm resume-io"), 1);
}

#[test]
fn node_reboots_if_its_drbd_cannot_drop_suspended_writes() {
    let (witnesses, node, _agent) = start_active_master("");
    lose_votes_to_peer(&witnesses, &node, "8.4.6");

    expect_reboot(&node, "this release of DRBD cannot drop suspended writes");
    assert_eq!(count_calls(&node, "drbdadm detach"), 0);
    assert_eq!(count_calls(&node, "drbdadm resume-io"), 0);

    // SysRq has no effect in the sandbox.
    node.wait_until("it runs reboot", |n| count_calls(n, "reboot -f -f") > 0);
}

/// The peer serves by now, so clients must not find this node.
#[test]
fn node_that_can_neither_step_down_nor_reboot_ends_its_service() {
    let (witnesses, node, _agent) = start_active_master("SELF_FENCE=no");
    lose_votes_to_peer(&witnesses, &node, "8.4.6");

    wait_for_log(&node, "SELF-FENCE: switched off by the settings");
    node.wait_until("the service ends", |n| !has_vip(n) && count_calls(n, "systemctl kill") > 0);
}

#[test]
fn node_reboots_if_a_forced_demotion_cannot_unmount_the_volume() {
    let (witnesses, node, _agent) = start_active_master("");
    node.write("umount-fails", "");
    lose_votes_to_peer(&witnesses, &node, "8.4.11");

    complete_detach(&node);
    node.wait_until("the unmount is repeated", |n| count_calls(n, "umount") > 1);

    expect_reboot(&node, "target is busy");
    assert_eq!(count_calls(&node, "drbdadm down"), 0);
}

#[test]
fn waiting_master_outlasts_a_fault_and_continues_when_the_witnesses_return() {
    let (witnesses, node, _agent) = start_active_master(UNLIMITED_WAIT);
    let handler = begin_quorum_wait(&witnesses, &node);

    node.notify("fault");
    wait_for_ticks(&node, TICKS_BEYOND_REELECTION_GRACE);
    wait_for_file_content(&node, "run/health", "1");
    assert!(!has_vip(&node));

    witnesses.set_all_unreachable(false);
    expect_handler_status(&node, handler, 4);
    node.set_peer_fenced();
    node.wait_until("the virtual IP is back before the election", has_vip);
    wait_for_file_content(&node, "run/health", "0");

    node.notify("master");
    node.wait_until("the wait is over", |n| !n.exists(WAIT_MARKER));
    assert_master_untouched(&node);
    node.assert_call_order(&["ip xfrm policy update", "ip addr add"]);
    assert_eq!(alerts_of_kinds(&node, &["quorum-wait"]).len(), 1);
}

/// That vote could deny the peer its quorum.
#[test]
fn waiting_master_releases_a_minority_vote() {
    let (witnesses, node, _agent) = start_active_master("FENCE_WAIT=8 WAIT_FOR_QUORUM=yes");
    witnesses.set_unreachable(2, true);
    witnesses.set_unreachable(3, true);

    node.set_peer_lost("Primary");
    let mut handler = node.spawn_ha(&["fence"]);
    node.wait_until("it has one vote", |_| witnesses.vote_holder(1) == "node1");
    node.wait_until("it waits", |n| n.exists(WAIT_MARKER));

    wait_for_ticks(&node, 2);
    witnesses.wait_until_all_vote_for(&node, "-");
    wait_for_ticks(&node, 4);
    assert_eq!(witnesses.vote_holders(), ["-"; 3], "the vote is not claimed again");
    assert!(handler.0.try_wait().unwrap().is_none());
    assert_master_untouched(&node);
}

#[test]
fn settings_of_an_older_release_limit_the_wait() {
    let (witnesses, node, _agent) = start_active_master("FENCE_WAIT=3");
    witnesses.set_all_unreachable(true);
    node.set_peer_lost("Primary");

    let started_at = uptime_seconds(&node);
    expect_handler_status(&node, node.spawn_ha(&["fence"]), 1);
    assert!(uptime_seconds(&node) >= started_at + 3);
    wait_for_log(&node, "neither the peer nor a quorum was reached in time");

    complete_detach(&node);
    expect_clean_standby(&node);
    assert!(alerts_of_kinds(&node, &["quorum-wait"]).is_empty());
}

#[test]
fn fence_handler_hands_the_wait_back_to_a_restarted_agent() {
    let count_requests = |node: &MasterSandbox| node.read("log").matches("fence: asked as").count();
    let (witnesses, node, agent) = start_active_master(UNLIMITED_WAIT);
    let handler = begin_quorum_wait(&witnesses, &node);

    drop(agent);
    node.wait_until("the handler stands in", |n| count_requests(n) > 1);
    let _agent = start_agent(&node);
    wait_for_ticks(&node, 7);

    // A handler that still stood in would repeat its request after each `FENCE_WAIT`.
    let requests = count_requests(&node);
    wait_for_ticks(&node, 7);
    assert_eq!(count_requests(&node), requests, "{}", node.read("log"));

    witnesses.set_all_unreachable(false);
    expect_handler_status(&node, handler, 4);
    node.set_peer_fenced();
    node.wait_until("the virtual IP is back", has_vip);
    assert_master_untouched(&node);
}

#[test]
fn stay_down_ends_the_wait_with_a_forced_demotion() {
    let (witnesses, node, _agent) = start_active_master(UNLIMITED_WAIT);
    let handler = begin_quorum_wait(&witnesses, &node);

    assert_exit_status(&node, &["stay-down", "0"], 0);
    expect_handler_status(&node, handler, 1);
    wait_for_log(&node, "this node must stop serving while its writes are suspended");

    complete_detach(&node);
    expect_clean_standby(&node);
    node.expect_code("run/why", UnhealthyReason::StoppedByOperator);
}

#[test]
fn shutdown_ends_the_wait_even_during_a_hold() {
    let (witnesses, node, _agent) = start_active_master(UNLIMITED_WAIT);
    assert_exit_status(&node, &["hold", "600", "new switch"], 0);
    let handler = begin_quorum_wait(&witnesses, &node);

    let systemctl = node
        .read("bin/systemctl")
        .replace("-q)", "is-system-running) echo stopping; exit 1 ;;\n-q)");
    node.write("bin/systemctl", &systemctl);
    let _stop_all = node.spawn_ha(&["stop-all"]);

    expect_handler_status(&node, handler, 1);
    complete_detach(&node);
    expect_clean_standby(&node);
}
