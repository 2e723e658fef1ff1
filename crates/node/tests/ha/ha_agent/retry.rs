//! Tests that the HA agent reconnects DRBD and restarts keepalived. It waits before either, so all
//! cases of a test run at the same time.

use super::*;
use crate::ha::monitors::alert_inbox::{raised_alerts, with_alert_inboxes};

const STANDALONE_SECONDARY: &str =
    "cs:StandAlone ro:Secondary/Unknown ds:UpToDate/DUnknown   r-----";
const BIND_FAILED_KERNEL_LOG: &str = "drbd mfs: conn( Unconnected -> WFConnection )\n\
                                      drbd mfs: bind before connect failed, err = -99\n\
                                      drbd mfs: conn( WFConnection -> Disconnecting )\n";
const REFUSED_KERNEL_LOG: &str = "drbd mfs: conn( Unconnected -> WFConnection )\n\
                                  drbd mfs: conn( WFConnection -> WFReportParams )\n\
                                  drbd mfs: conn( WFReportParams -> Disconnecting )\n\
                                  drbd mfs: error receiving ReportState, e: -5 l: 0!\n";
const SPLIT_BRAIN_KERNEL_LOG: &str = "drbd mfs: conn( Unconnected -> WFConnection )\n\
                                      drbd mfs: conn( WFConnection -> WFReportParams )\n\
                                      block drbd0: Split-Brain detected but unresolved, dropping \
                                      connection!\n\
                                      drbd mfs: conn( WFReportParams -> Disconnecting )\n";
const DISCONNECTED_KERNEL_LOG: &str = "drbd mfs: conn( WFReportParams -> Connected )\n\
                                       drbd mfs: conn( Connected -> Disconnecting )\n";
const DISCONNECTED_WHILE_WAITING_KERNEL_LOG: &str = "drbd mfs: conn( Unconnected -> WFConnection \
                                                     )\n\
                                                     drbd mfs: conn( WFConnection -> Disconnecting \
                                                     )\n\
                                                     drbd mfs: Discarding network configuration.\n";

/// Returns a standby without witnesses whose `dmesg` prints the file `kernel`.
fn standby_with_kernel_log() -> MasterSandbox {
    let node = MasterSandbox::without_witnesses("node1");
    node.fake_program("dmesg", "cat \"$S/kernel\"");
    node.write("kernel", "");
    node.write("addresses", &node.read("addresses"));
    node
}

/// Asserts that `call` is made once on each node whose flag is set, and on no other. It waits for
/// the expected calls and for three more ticks first.
fn assert_called_only_where_expected(
    call: &str,
    cases: &[(&str, bool, MasterSandbox, ChildGuard)],
) {
    for (description, _, node, _) in cases.iter().filter(|(_, is_expected, ..)| *is_expected) {
        wait_for_ticks(node, 1);
        node.wait_until(description, |n| count_calls(n, call) > 0);
        wait_for_ticks(node, 3);
    }
    for (description, is_expected, node, _) in cases {
        assert_eq!(
            count_calls(node, call),
            usize::from(*is_expected),
            "{description}: {}",
            node.read("log")
        );
    }
}

/// If the link returns while the peer is still Primary and about to fence itself, both nodes refuse
/// the connection.
#[test]
fn drbd_is_reconnected_after_a_refusal_but_not_after_an_operators_disconnect() {
    let cases = [
        ("without the votes", true, "", REFUSED_KERNEL_LOG, true, ""),
        ("somebody disconnected it", false, "token", DISCONNECTED_KERNEL_LOG, false, ""),
        (
            "somebody disconnected it while it waited",
            false,
            "token",
            DISCONNECTED_WHILE_WAITING_KERNEL_LOG,
            true,
            "",
        ),
        ("the cause is unknown", false, "token", "", true, ""),
        ("after a split brain", true, "token", SPLIT_BRAIN_KERNEL_LOG, true, ""),
        ("on hold", false, "token", REFUSED_KERNEL_LOG, true, "999999999 a person works"),
        ("it connects", true, "token", REFUSED_KERNEL_LOG, true, ""),
    ];

    let cases = cases.map(|(description, connects, votes, kernel_log, waited, hold)| {
        let node = standby_with_kernel_log();
        node.write("kernel", kernel_log);
        node.write("var/holding", votes);
        node.write("run/hold", hold);
        if waited {
            node.set_peer_lost("Secondary")
        } else {
            node.set_drbd_state(&STANDALONE_SECONDARY.replace("StandAlone", "Disconnecting"))
        }
        let service = start_agent(&node);
        wait_for_ticks(&node, 1);
        node.set_drbd_state(STANDALONE_SECONDARY);
        (description, connects, node, service)
    });
    assert_called_only_where_expected("drbdadm adjust mfs", &cases);
}

#[test]
fn a_restarted_agent_still_knows_that_no_operator_has_disconnected_drbd() {
    let node = standby_with_kernel_log();
    node.write("kernel", REFUSED_KERNEL_LOG);
    node.set_drbd_state(STANDALONE_SECONDARY);
    let service = start_agent(&node);
    node.wait_until("the cause is saved", |n| n.exists("run/gave-up"));
    drop(service);
    node.write("kernel", "");
    let service = start_agent(&node);
    assert_called_only_where_expected(
        "drbdadm adjust mfs",
        &[("it connects", true, node, service)],
    );
}

#[test]
fn a_split_brain_is_alerted_once_while_the_standby_keeps_reconnecting() {
    let witnesses = WitnessSandbox::new(3);
    let node = with_alert_inboxes(witnesses.create_master("node1"));
    node.fake_program("dmesg", ":");
    let wait_for_health = |health: &str| {
        node.wait_until("the health changes", |n| n.read("run/health").trim() == health)
    };
    let count_alerts = |kind: &str| {
        raised_alerts(&node)
            .iter()
            .filter(|alert| alert.split([' ', ':']).nth(1) == Some(kind))
            .count()
    };
    let refuse_and_reconnect = || {
        assert_eq!(node.ha_exit_status(&["drbd-event", "split-brain"]), 0);
        node.set_drbd_state(STANDALONE_SECONDARY);
        wait_for_health("1");
        node.set_peer_lost("Secondary");
        wait_for_health("0");
        wait_for_ticks(&node, 2);
    };
    node.set_in_sync("Secondary/Primary");
    let _service = start_agent(&node);
    wait_for_health("0");
    wait_for_ticks(&node, 2);
    let unhealthy = count_alerts("unhealthy");
    let healthy = count_alerts("healthy");
    let new_alerts = || {
        [
            count_alerts("split-brain"),
            count_alerts("unhealthy") - unhealthy,
            count_alerts("healthy") - healthy,
        ]
    };

    node.set_drbd_state(STANDALONE_SECONDARY);
    wait_for_health("1");
    (0..3).for_each(|_| refuse_and_reconnect());
    assert_eq!(new_alerts(), [1, 1, 0], "{:?}", raised_alerts(&node));
    node.set_in_sync("Secondary/Primary");
    node.wait_until("the recovery is alerted", |_| new_alerts()[2] > 0);
    wait_for_ticks(&node, 2);
    refuse_and_reconnect();
    assert_eq!(count_alerts("split-brain"), 2, "{:?}", raised_alerts(&node));
}

/// On some systems a powered-off switch removes the addresses of both masters, and DRBD 8 then
/// gives up connecting on both.
#[test]
fn drbd_is_reconnected_when_the_node_address_returns_however_late() {
    let later = format!("{BIND_FAILED_KERNEL_LOG}drbd mfs: conn( WFReportParams -> Connected )\n");
    let cases = [
        (
            "its address is not there yet",
            false,
            BIND_FAILED_KERNEL_LOG,
            BIND_FAILED_KERNEL_LOG,
            false,
        ),
        ("somebody disconnected it later", false, BIND_FAILED_KERNEL_LOG, &later, true),
        ("the kernel has forgotten it meanwhile", true, BIND_FAILED_KERNEL_LOG, "", true),
        ("it connects", true, BIND_FAILED_KERNEL_LOG, BIND_FAILED_KERNEL_LOG, true),
    ];

    let cases = cases.map(|(description, connects, first, then, back)| {
        let node = standby_with_kernel_log();
        let addresses = node.read("addresses");
        node.write("addresses", "");
        node.write("kernel", first);
        node.set_drbd_state(STANDALONE_SECONDARY);
        let service = start_agent(&node);
        node.wait_until("it is noted", |n| n.exists("run/gave-up"));
        drop(service);
        node.write("kernel", then);
        node.write("addresses", if back { &addresses } else { "" });
        let service = start_agent(&node);
        (description, connects, node, service)
    });
    assert_called_only_where_expected("drbdadm adjust mfs", &cases);
}

/// keepalived binds to the node's address only once. If the address appears later, it stays in the
/// FAULT state for ever.
#[test]
fn stuck_keepalived_is_restarted_only_on_a_healthy_standby() {
    let cases = [
        ("it has its role", false, ("run/wish", "backup")),
        ("not healthy", false, ("run/fault", "99999999 something")),
        ("somebody stopped it", false, ("unit-keepalived", "inactive")),
        ("on hold", false, ("run/hold", "99999999 a person works")),
        ("the node's address is away", false, ("addresses", "")),
        ("it has ended", true, ("run/wish", "stop")),
        ("it is deaf", true, ("run/wish", "fault")),
    ];

    let cases = cases.map(|(description, restarts, (file, text))| {
        let node = standby_with_kernel_log();
        node.write("run/wish", "fault\n");
        node.write(file, &format!("{text}\n"));
        let service = start_agent(&node);
        (description, restarts, node, service)
    });
    assert_called_only_where_expected("systemctl restart keepalived", &cases);
}

/// Saving gigabytes of metadata takes longer than any timeout in the settings.
#[test]
fn elected_standby_waits_for_its_peer_only_while_the_peer_saves_metadata() {
    let node = standby_with_kernel_log();
    node.add_settings("PROMOTE_WAIT=2 STOP_WAIT=10");
    let receives = |count: usize| {
        let state = "cs:Connected ro:Secondary/Primary ds:UpToDate/UpToDate C r-----";
        node.write(
            "proc/drbd",
            &format!("version: 8.4.11 (api:1/proto:86-101)\n 0: {state}\n    ns:0 nr:{count}\n"),
        );
    };

    receives(0);
    let _service = start_agent(&node);
    node.notify("master");
    for count in 1..16 {
        receives(count);
        wait_for_ticks(&node, 1);
    }

    assert_eq!(node.status_value("fault"), "");
    wait_for_log(&node, "promotion failed: the peer stays primary");
    node.expect_code("run/fault", FaultKind::PeerStaysPrimary);
}
