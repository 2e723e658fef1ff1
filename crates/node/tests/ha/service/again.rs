//! What is tried again: DRBD's connection, and keepalived. Each has its time first, so all cases of a kind run at once.

use std::net::TcpListener;

use super::*;

const STANDS_ALONE: &str = "cs:StandAlone ro:Secondary/Unknown ds:UpToDate/DUnknown   r-----";
const GAVE_UP: &str = "drbd mfs: conn( Unconnected -> WFConnection )\ndrbd mfs: bind before connect failed, err = -99\n\
    drbd mfs: conn( WFConnection -> Disconnecting )\n";

fn standby() -> Node {
    let node = Node::alone("node1");
    node.fake("dmesg", "cat \"$S/kernel\"");
    node.write("kernel", "");
    node.write("addresses", &node.read("addresses"));
    node
}

/// When those that call it have done so, and a while later, the others have not.
fn only_these_call(call: &str, cases: &[(&str, bool, Node, Running)]) {
    for (what, _, node, _) in cases.iter().filter(|(_, does, ..)| *does) {
        looks(node, 1);
        node.until(what, |n| calls(n, call) > 0);
        looks(node, 3);
    }
    for (what, does, node, _) in cases {
        assert_eq!(calls(node, call), usize::from(*does), "{what}: {}", node.read("log"));
    }
}

/// A line that came back while the peer, about to fence itself, was Primary too was refused by both.
#[test]
fn the_one_with_the_votes_connects_again_where_its_peer_waits() {
    let peer = TcpListener::bind("127.0.0.1:0").unwrap();
    let waits = peer.local_addr().unwrap().port();
    let cases = [
        ("without the votes", false, "", waits, true, ""),
        ("somebody disconnected it", false, "token", waits, false, ""),
        ("a split brain is a person's", false, "token", 1, true, ""),
        ("on hold", false, "token", waits, true, "999999999 a person works"),
        ("it connects", true, "token", waits, true, ""),
    ];
    let cases = cases.map(|(what, connects, votes, port, waited, hold)| {
        let node = standby();
        node.set(&format!("PEER_ADDRESS=127.0.0.1 DRBD_PORT={port}"));
        node.write("var/holding", votes);
        node.write("run/hold", hold);
        if waited {
            node.lost("Secondary")
        } else {
            node.drbd(&STANDS_ALONE.replace("StandAlone", "Disconnecting"))
        }
        let service = started(&node);
        looks(&node, 1);
        node.drbd(STANDS_ALONE);
        (what, connects, node, service)
    });
    only_these_call("drbdadm adjust mfs", &cases);
}

/// On some systems a switch that is off takes the addresses of both masters away, and DRBD 8 gives up on both.
#[test]
fn both_connect_again_when_their_addresses_are_back_however_late() {
    let later = format!("{GAVE_UP}drbd mfs: conn( WFReportParams -> Connected )\n");
    let cases = [
        ("its address is not there yet", false, GAVE_UP, GAVE_UP, false),
        ("somebody disconnected it later", false, GAVE_UP, &later, true),
        ("the kernel has forgotten it meanwhile", true, GAVE_UP, "", true),
        ("it connects", true, GAVE_UP, GAVE_UP, true),
    ];
    let cases = cases.map(|(what, connects, first, then, back)| {
        let node = standby();
        let addresses = node.read("addresses");
        node.write("addresses", "");
        node.write("kernel", first);
        node.drbd(STANDS_ALONE);
        let service = started(&node);
        node.until("it is noted", |n| n.exists("run/gave-up"));
        drop(service);
        node.write("kernel", then);
        node.write("addresses", if back { &addresses } else { "" });
        let service = started(&node);
        (what, connects, node, service)
    });
    only_these_call("drbdadm adjust mfs", &cases);
}

/// It binds to the node's address once; where that came later it stays in FAULT for good.
#[test]
fn a_keepalived_that_elects_nobody_is_started_again_but_only_on_a_healthy_standby() {
    let cases = [
        ("it has its role", false, ("run/wish", "backup")),
        ("not healthy", false, ("run/fault", "99999999 something")),
        ("somebody stopped it", false, ("unit-keepalived", "inactive")),
        ("on hold", false, ("run/hold", "99999999 a person works")),
        ("the node's address is away", false, ("addresses", "")),
        ("it has ended", true, ("run/wish", "stop")),
        ("it is deaf", true, ("run/wish", "fault")),
    ];
    let cases = cases.map(|(what, restarts, (file, text))| {
        let node = standby();
        node.write("run/wish", "fault\n");
        node.write(file, &format!("{text}\n"));
        let service = started(&node);
        (what, restarts, node, service)
    });
    only_these_call("systemctl restart keepalived", &cases);
}

/// Gigabytes of metadata take longer than any time of the settings.
#[test]
fn an_elected_standby_waits_for_a_peer_only_while_that_stores() {
    let node = standby();
    node.set("PROMOTE_WAIT=2 STOP_WAIT=10");
    let receives = |count: usize| {
        let state = "cs:Connected ro:Secondary/Primary ds:UpToDate/UpToDate C r-----";
        node.write("proc/drbd", &format!("version: 8.4.11 (api:1/proto:86-101)\n 0: {state}\n    ns:0 nr:{count}\n"));
    };
    receives(0);
    let _service = started(&node);
    node.notify("master");
    for count in 1..16 {
        receives(count);
        looks(&node, 1);
    }
    assert_eq!(node.says("fault"), "");
    logs(&node, "promotion failed: the peer stays primary");
    node.expect_code("run/fault", FaultKind::PeerStaysPrimary);
}
