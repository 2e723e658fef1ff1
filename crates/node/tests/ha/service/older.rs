//! Disks that fail, and data that are older than the peer's.

use super::*;

const ALONE_AGAIN: &str = "cs:WFConnection ro:Secondary/Unknown ds:Consistent/DUnknown C r-----";
const BESIDE_NONE: &str = "cs:Connected ro:Secondary/Secondary ds:UpToDate/Diskless C r-----";

/// What comes of its election in this state: why it fails, or nothing.
fn promoted(node: &Node, state: &str) -> String {
    node.write("run/wish", "fault\n");
    ends(node, &["reconcile"], 0);
    ends(node, &["clear-fault"], 0);
    node.write("calls", "");
    node.drbd(state);
    node.wish("master");
    let fault = node.says("fault");
    assert_eq!(calls(node, "mount") > 0, fault.is_empty(), "{}", node.read("log"));
    fault.trim_start_matches("promotion failed: ").to_owned()
}

/// Connected as they are nobody asks for votes; but the other disk has data that look new when it comes back.
#[test]
fn beside_a_peer_without_a_disk_either_role_takes_the_votes_until_both_are_in_sync() {
    for (roles, peer_disk) in [("Primary/Secondary", "Failed"), ("Secondary/Primary", "Diskless")] {
        let witnesses = Witnesses::new(3);
        let (one, two) = (witnesses.node("node1"), witnesses.node("node2"));
        one.drbd(&format!("cs:Connected ro:{roles} ds:UpToDate/{peer_disk} C r-----"));
        one.write("run/hold", "999999999 a person works\n");
        let _service = started(&one);
        witnesses.until_all_name(&one, "node1");
        logs(&one, &format!("the newest data are on this node's disk only (UpToDate, the peer's {peer_disk})"));
        two.drbd(ALONE_AGAIN);
        fences(&two, 1);
        one.drbd(&format!("cs:SyncSource ro:{roles} ds:UpToDate/Inconsistent C r-----"));
        looks(&one, 2);
        assert!(one.exists("var/holding"));
        one.in_sync(roles);
        witnesses.until_all_name(&one, "-");
    }
}

/// mfsctl makes no new volume here then. Enterprise Linux 7 connects DRBD at boot even without its disk.
#[test]
fn without_witnesses_at_hand_it_is_noted_who_went_on_and_the_votes_are_taken_later() {
    let witnesses = Witnesses::new(3);
    let one = witnesses.node("node1");
    witnesses.deafen_all(true);
    one.drbd("cs:WFConnection ro:Primary/Unknown ds:UpToDate/Outdated C r-----");
    let service = started(&one);
    has(&one, "var/newest", "node2 has older data");
    drop(service);
    std::fs::remove_dir_all(one.path("run")).unwrap();
    witnesses.deafen_all(false);
    one.drbd("cs:Connected ro:Secondary/Secondary ds:Diskless/UpToDate C r-----");
    let _service = started(&one);
    witnesses.until_all_name(&one, "node1");
    assert!(one.exists("var/newest") && !one.exists("var/older"));
    one.in_sync("Secondary/Secondary");
    one.until("both have the newest", |n| !n.exists("var/newest") && !n.exists("var/holding"));
}

/// From then on only the peer's disk takes the writes. With the votes this node would serve what its disk has when that is back.
#[test]
fn a_disk_that_fails_at_the_end_of_a_resync_keeps_no_votes() {
    let (witnesses, one, _service) = with_votes();
    one.drbd("cs:SyncSource ro:Primary/Secondary ds:UpToDate/Inconsistent C r-----");
    looks(&one, 1);
    one.drbd("cs:Connected ro:Primary/Secondary ds:Diskless/UpToDate C r-----");
    witnesses.until_all_name(&one, "-");
    one.until("its data are older", |n| n.exists("var/older") && !n.exists("var/holding"));
}

/// The standby went on with its own disk, and lost power before it had the votes. The failed disk works again after a boot.
fn with_older_data() -> (Witnesses, Node) {
    let witnesses = Witnesses::new(3);
    let one = witnesses.node("node1");
    one.drbd("cs:Connected ro:Primary/Secondary ds:Diskless/UpToDate C r-----");
    let service = started(&one);
    has(&one, "var/older", "node2 has newer data");
    drop(service);
    std::fs::remove_dir_all(one.path("run")).unwrap();
    std::fs::create_dir(one.path("run")).unwrap();
    one.drbd(ALONE_AGAIN);
    (witnesses, one)
}

#[test]
fn older_data_are_not_served_after_a_disk_failed_and_came_back() {
    let (witnesses, one) = with_older_data();
    let _service = started(&one);
    // DRBD 8 takes any data for the newest beside a peer without a disk.
    for state in [ALONE_AGAIN, BESIDE_NONE] {
        assert_eq!(promoted(&one, state), "the disk of node2 has newer data than this one");
        one.expect_code("run/fault", FaultKind::PeerHasNewerData);
    }
    one.write("run/wish", "fault\n");
    ends(&one, &["clear-fault"], 0);
    assert_eq!(one.tells(&["check"]), "not healthy: the disk of node2 has newer data than this one\n");
    one.expect_code("run/why", UnhealthyReason::PeerHasNewerData);
    assert_eq!(witnesses.holders(), ["-"; 3]);
    one.in_sync("Secondary/Secondary");
    one.until("it has all data", |n| !n.exists("var/older"));
    assert_eq!(promoted(&one, ALONE_AGAIN), "");
}

/// The disk with the newest data is lost for good.
#[test]
fn a_person_lets_older_data_count() {
    let restored = ["clear-fault", "restored"];
    let alone = "cs:WFConnection ro:Secondary/Unknown ds:UpToDate/DUnknown C r-----";
    for (way, state) in [(&SEIZE[..], ALONE_AGAIN), (&ALONE, ALONE_AGAIN), (&restored, alone), (&restored, BESIDE_NONE)] {
        let (_witnesses, one) = with_older_data();
        one.drbd(state);
        let _service = started(&one);
        ends(&one, way, 0);
        assert_eq!(promoted(&one, state), "", "{way:?}");
    }
}

/// One served alone and lost its disk. The other was away meanwhile, and DRBD calls its old data the newest as soon as they are connected.
#[test]
fn old_data_are_not_served_because_the_peer_has_no_disk() {
    let (witnesses, _one, _) = with_votes();
    let two = other(&witnesses);
    let _service = started(&two);
    assert!(promoted(&two, BESIDE_NONE).starts_with("the witnesses name node1, which has no disk now"), "{}", two.read("log"));
    two.expect_code("run/fault", FaultKind::PeerDiskMissing);
    two.expect_code("run/why", UnhealthyReason::Fault(FaultKind::PeerDiskMissing));
    assert_eq!(calls(&two, "drbdadm primary"), 0);
    two.write("run/wish", "fault\n");
    two.drbd(&BESIDE_NONE.replace("/Secondary", "/Primary"));
    two.refuses(&SEIZE, "the peer is connected");
    two.drbd(BESIDE_NONE);
    ends(&two, &["clear-fault"], 0);
    assert_eq!(witnesses.holders(), ["node1"; 3]);
    ends(&two, &["clear-fault", "restored"], 0);
    assert_eq!(witnesses.holders(), ["node2"; 3]);
    assert_eq!(promoted(&two, BESIDE_NONE), "");
}

/// It was away when this node asked whether it may become Primary.
#[test]
fn old_data_are_not_served_where_a_peer_without_a_disk_connects_at_that_moment() {
    let (witnesses, _one, _) = with_votes();
    let two = other(&witnesses);
    let beside_none = "s|cs:.*|cs:Connected ro:Primary/Secondary ds:UpToDate/Diskless C r-----|";
    two.fake(
        "drbdadm",
        &format!(
            "case $1 in primary) sed -i '{beside_none}' \"$PROC/drbd\" ;; *) sed -i s/ro:Primary/ro:Secondary/ \"$PROC/drbd\" ;; esac"
        ),
    );
    assert!(promoted(&two, ALONE_AGAIN).starts_with("the witnesses name node1, which has no disk now"), "{}", two.read("log"));
    assert_eq!(role(&two), "Secondary");
}

/// DRBD on the node that served before holds the data of the other for older, and asks nobody.
#[test]
fn one_that_comes_back_does_not_serve_beside_the_one_that_was_forced() {
    let (witnesses, one) = without_its_peer("Secondary");
    ends(&other(&witnesses), &SEIZE, 0);
    let _service = started(&one);
    let outdated = "cs:WFConnection ro:Secondary/Unknown ds:UpToDate/Outdated C r-----";
    assert_eq!(promoted(&one, outdated), "the witnesses name node2, which may serve already");
    // A standby that was shut down is no reason to wait for witnesses.
    witnesses.deafen_all(true);
    assert_eq!(promoted(&one, outdated), "");
}

/// Its last disk may have newer data than the peer's, through which it would serve.
#[test]
fn a_master_without_its_disk_is_not_promoted() {
    let node = Node::alone("node1");
    for disk in ["Diskless", "Failed"] {
        assert_eq!(
            promoted(&node, &format!("cs:Connected ro:Secondary/Secondary ds:{disk}/UpToDate C r-----")),
            format!("the disk is {disk}")
        );
        assert_eq!(calls(&node, "drbdadm primary"), 0);
    }
}
