//! Tests how the HA agent reacts to the roles that keepalived requests, to an exit of mfsmaster,
//! and to faults.

use super::*;

/// Returns an elected, serving master with additional `settings` and its HA agent, once the agent
/// has found it healthy.
pub fn start_elected_master(settings: &str) -> (MasterSandbox, ChildGuard) {
    let node = MasterSandbox::active_master();
    node.add_settings(settings);
    node.write("run/wish", "master\n");
    let service = start_agent(&node);
    wait_for_file_content(&node, "run/health", "0");
    (node, service)
}

/// Makes the fake mfsmaster disappear, and reports its death by SIGKILL with
/// `mfs-ha master-exited`, as systemd does.
pub fn simulate_mfsmaster_crash(node: &MasterSandbox) {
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
fn active_master_waits_for_one_election_after_keepalived_starts() {
    for (settle, confirmed) in [(60, true), (2, false)] {
        let node = MasterSandbox::active_master();
        node.add_settings(&format!("SETTLE={settle}"));
        let _service = start_agent(&node);
        assert_exit_status(&node, &["reconcile"], 0);
        assert_eq!(drbd_role(&node), "Primary", "without a wish nothing changes");
        node.notify("backup");
        if confirmed {
            wait_for_ticks(&node, 10);
            node.notify_and_reconcile("master");
            assert_eq!(count_calls(&node, "systemctl stop"), 0);
            // After an election, the backup state is a request to step down.
            node.notify("backup");
        }
        node.wait_until("it steps down", |n| drbd_role(n) == "Secondary");
        assert_eq!(node.status_value("wish"), "backup");
    }
}

#[test]
fn stop_all_returns_when_the_node_is_passive_but_stops_nothing_on_hold() {
    with_and_without_agent(|start| {
        let node = MasterSandbox::active_master();
        node.write("run/wish", "master\n");
        let _service = start(&node);
        assert_exit_status(&node, &["hold", "600", "test"], 0);

        node.notify_and_reconcile("fault");
        assert_exit_status(&node, &["stop-all"], 0);
        assert_exit_status(&node, &["check"], 0);
        assert_eq!(drbd_role(&node), "Primary");

        wait_for_log(&node, "reconcile: automatic failover is paused (test)");
        wait_for_log(&node, "stop-all: automatic failover is paused (test): nothing is stopped");
        node.notify("master");
        assert_exit_status(&node, &["unhold"], 0);
        assert_exit_status(&node, &["stop-all"], 0);
        assert_eq!(
            ["role", "mounted", "vip", "wish"].map(|key| node.status_value(key)),
            ["Secondary", "no", "no", "stop"]
        );
        assert!(!node.exists("run/busy"));
    });
}

#[test]
fn role_requested_during_a_hold_is_applied_when_it_expires_without_a_wakeup() {
    let (node, _service) = start_elected_master("");
    node.write("run/hold", "999999999 a person works\n");
    node.write("run/wish", "fault\n");
    wait_for_ticks(&node, 2);
    assert_eq!(drbd_role(&node), "Primary");
    node.write("run/hold", "1 a person works\n");
    node.wait_until("it steps down", |n| drbd_role(n) == "Secondary");
    wait_for_log(&node, "hold is over (a person works)");
}

#[test]
fn crashed_mfsmaster_is_restarted_in_place_only_once() {
    let (node, _service) = start_elected_master("");
    simulate_mfsmaster_crash(&node);
    node.wait_until("it serves again", |n| n.read("log").contains("promote: this node is active"));
    wait_for_log(
        &node,
        "mfsmaster stopped unexpectedly (signal killed/KILL): starting it again here",
    );
    assert_eq!(
        ["systemctl start moosefs-master", "drbdadm", "mount"].map(|call| count_calls(&node, call)),
        [1, 0, 0]
    );
    assert_eq!(
        (node.status_value("fault").as_str(), node.read("run/health").as_str()),
        ("", "0\n")
    );

    simulate_mfsmaster_crash(&node);
    assert_eq!(node.status_value("fault"), "mfsmaster stopped unexpectedly (signal killed/KILL)");
    assert_eq!(node.read("run/health"), "1\n");
    wait_for_ticks(&node, 7);
    assert_eq!(
        count_calls(&node, "systemctl start"),
        1,
        "nobody starts it behind the election's back"
    );
    assert_eq!(node.read("log").matches("fault for").count(), 1);
}

/// During a shutdown, the node steps down because keepalived stops.
#[test]
fn exit_of_mfsmaster_during_a_shutdown_is_no_fault() {
    let (node, _service) = start_elected_master("");
    let systemctl = node
        .read("bin/systemctl")
        .replace("-q)", "is-system-running) echo stopping; exit 1 ;;\n-q)");
    node.write("bin/systemctl", &systemctl);
    assert_exit_status(&node, &["master-exited"], 0);
    simulate_mfsmaster_crash(&node);
    wait_for_file_content(&node, "run/why", "mfsmaster does not listen");
    wait_for_file_content(&node, "run/health", "1");
    assert_eq!(
        (count_calls(&node, "systemctl start"), node.status_value("fault").as_str()),
        (0, "")
    );
}

/// Each attempt would double the duration of the fault.
#[test]
fn failed_promotion_is_not_retried_before_keepalived_has_seen_the_fault() {
    let node = MasterSandbox::without_witnesses("node1");
    node.write("mount-fails", "");
    let _service = start_agent(&node);
    node.notify_and_reconcile("master");
    assert_eq!((count_calls(&node, "mount"), drbd_role(&node).as_str()), (1, "Secondary"));
    wait_for_log(&node, "fault for 20 s: promotion failed: mount /dev/drbd0: wrong fs type");
    wait_for_log(&node, "fault for 40 s");
}

#[test]
fn failed_demotion_is_retried_if_self_fence_is_off() {
    let (node, _service) = start_elected_master("SELF_FENCE=no");
    node.write("secondary-fails", "");
    node.notify_and_reconcile("fault");
    wait_for_log(
        &node,
        "SELF-FENCE: cannot release the volume: drbdadm secondary: Device is held open",
    );
    std::fs::remove_file(node.path("secondary-fails")).unwrap();
    node.wait_until("it steps down", |n| drbd_role(n) == "Secondary");
    assert!(!node.exists("proc/sysrq-trigger"));
}

/// A suspended master resumes in its old state, and keepalived gives way to it if its address is
/// the higher one.
#[test]
fn vote_holder_keeps_serving_until_it_is_elected_again() {
    let (witnesses, node1, _service) = active_master_with_votes();
    node1.set_peer_fenced();

    // The second case is a cable that is unplugged for a moment.
    for (requested_role, reason) in [
        ("backup", "which the witnesses do not name"),
        ("fault", "this node is healthy and node2 is away"),
    ] {
        node1.notify(requested_role);
        wait_for_log(&node1, &format!("{reason}: serving on for 15 s at most"));
        node1.notify_and_reconcile("master");
    }

    assert_eq!(count_calls(&node1, "systemctl stop"), 0);
    // It does step down if it was the suspended master and its peer has the votes.
    assert_exit_status(&standby_with_lost_peer(&witnesses), &SEIZE, 0);
    node1.notify_and_reconcile("backup");
    assert_eq!(
        (drbd_role(&node1).as_str(), node1.read("log").matches("serving on for").count()),
        ("Secondary", 2)
    );
}

/// This is the state during an adoption, before its switchover.
#[test]
fn vote_holder_with_a_manually_started_mfsmaster_keeps_serving() {
    let (_witnesses, node1, _service) = active_master_with_votes_after(|node| {
        node.write("proc/5000000/cgroup", "0::/system.slice/ssh.service\n")
    });
    node1.set_peer_fenced();

    node1.notify("fault");
    wait_for_log(&node1, "this node is healthy and node2 is away: serving on for 15 s at most");
}

/// During a long partition, the standby is faulty for minutes at a time. The active master may die
/// as soon as the two are connected again.
#[test]
fn fault_from_a_refused_promotion_is_cleared_when_its_cause_ends() {
    let node = MasterSandbox::without_witnesses("node2");
    let _service = start_agent(&node);
    let in_sync = "Connected ro:Secondary/Primary ds:UpToDate/UpToDate";
    for (reason, state, stays) in [
        (
            "the peer is lost: drbdadm primary: Refusing",
            "SyncTarget ro:Secondary/Primary ds:Inconsistent/UpToDate",
            true,
        ),
        ("the peer is lost: drbdadm primary: Refusing", in_sync, false),
        ("the witnesses name node1, which may serve already", in_sync, false),
        ("the disk is Diskless", in_sync, false),
        ("mount /dev/drbd0: bad superblock", in_sync, true),
        ("the peer stays primary", in_sync, true),
        ("the peer stays primary", "Connected ro:Secondary/Secondary ds:UpToDate/UpToDate", false),
    ] {
        node.set_drbd_state(&format!("cs:{state} C r-----"));
        node.write("run/fault", &format!("99999999 promotion failed: {reason}\n"));
        wait_for_ticks(&node, 2);
        assert_eq!(node.exists("run/fault"), stays, "{reason}: {state}");
    }
    wait_for_log(&node, "fault is over: in sync with node1 again");
}

#[test]
fn a_fault_ends_early_by_its_code_and_not_by_its_message() {
    let node = MasterSandbox::without_witnesses("node2");
    node.set_in_sync("Secondary/Primary");
    let _service = start_agent(&node);
    for (token, message, stays) in [
        ("other", "promotion failed: the disk is Diskless", true),
        ("peer-lost", "any wording", false),
    ] {
        node.write("run/fault.codes", &format!("{token} {message}\n"));
        node.write("run/fault", &format!("99999999 {message}\n"));
        wait_for_ticks(&node, 2);
        assert_eq!(node.exists("run/fault"), stays, "{token}");
    }
}

#[test]
fn a_promotion_that_drbd_refuses_without_the_peer_is_recorded_as_a_lost_peer() {
    let node = MasterSandbox::without_witnesses("node1");
    node.add_settings("PROMOTE_WAIT=1");
    node.set_peer_lost("Secondary");
    node.write("primary-fails", "Need access to UpToDate data\n");
    let _service = start_agent(&node);
    node.expect_code("run/why", UnhealthyReason::NoQuorum);
    node.notify("master");
    node.expect_code("run/fault", FaultKind::PeerLost);
    node.set_in_sync("Secondary/Primary");
    node.notify("backup");
    wait_for_log(&node, "fault is over: in sync with node2 again");
    node.wait_until("the code goes with its message", |n| {
        n.read("run/health") == "0\n" && !n.exists("run/why.codes")
    });
}

#[test]
fn check_reports_the_health_for_each_drbd_state() {
    let cut_off = "neither the peer nor a majority of the witnesses can be reached";
    with_and_without_agent(|start| {
        for (witness, state, reason) in [
            ("", "Connected ro:Secondary/Primary ds:UpToDate/UpToDate", ""),
            (
                "",
                "SyncTarget ro:Secondary/Primary ds:Inconsistent/UpToDate",
                "the disk is Inconsistent",
            ),
            (
                "",
                "StandAlone ro:Secondary/Unknown ds:UpToDate/DUnknown",
                "replication is StandAlone",
            ),
            ("", "Connected ro:Secondary/Primary ds:Outdated/UpToDate", "the disk is Outdated"),
            // mfsctl recognises this reason and advises keeping the other disk.
            (
                "",
                "WFConnection ro:Secondary/Unknown ds:Outdated/DUnknown",
                "the disk of node2 has newer data than this one",
            ),
            ("", "WFConnection ro:Secondary/Unknown ds:UpToDate/DUnknown", cut_off),
            ("", "Connected ro:Primary/Secondary ds:Diskless/UpToDate", "the disk is Diskless"),
            ("", "Connected ro:Primary/Secondary ds:UpToDate/UpToDate", ""),
            ("", "Unconfigured", "resource mfs is not up"),
            // No witness responds. A peer that was shut down cleanly cannot take over, but one that
            // was lost may have done so.
            ("127.0.0.1", "WFConnection ro:Primary/Unknown ds:UpToDate/Outdated", ""),
            ("127.0.0.1", "WFConnection ro:Primary/Unknown ds:UpToDate/DUnknown", cut_off),
        ] {
            let node = MasterSandbox::new("node1", witness, 1);
            node.fake_program("dmesg", ":");
            node.write("addresses", &node.read("addresses"));
            node.set_drbd_state(&format!("cs:{state} C r-----"));

            // The HA agent writes this marker on its first tick.
            if state.contains("ds:Outdated") {
                node.write("var/older", "yes\n");
            }

            let _service = start(&node);
            let out = node.run_ha(&["check"]);
            let expected = if reason.is_empty() {
                (0, String::new())
            } else {
                (1, format!("not healthy: {reason}\n"))
            };
            assert_eq!(
                (out.status.code().unwrap(), crate::ha::sandbox::lossy_text(&out.stdout)),
                expected,
                "{state}"
            );
        }
    });
}

/// Commands write these files too.
#[test]
fn agent_corrects_the_files_that_keepalived_tracks_whoever_wrote_them() {
    let (node, _service) = start_elected_master("");
    wait_for_file_content(&node, "run/serving", "1");
    for (file, wrong, right) in [("run/health", "1\n", "0"), ("run/serving", "0\n", "1")] {
        node.write(file, wrong);
        wait_for_file_content(&node, file, right);
    }
    node.write("proc/net/tcp", "  sl\n");
    wait_for_file_content(&node, "run/health", "1");
    node.write("run/health", "0\n");
    wait_for_file_content(&node, "run/health", "1");
}

#[test]
fn standby_unmounts_any_file_system_at_the_mount_point() {
    let node = MasterSandbox::without_witnesses("node2");
    node.write("run/wish", "backup\n");
    node.write("proc/mounts", &format!("tmpfs {} tmpfs rw 0 0\n", node.path("data").display()));
    let _service = node.spawn_agent();
    node.wait_until("it is unmounted", |node| node.read("proc/mounts").is_empty());
}
