//! A state file that cannot be read never counts as absent.

use super::*;
use crate::sandbox::UNREADABLE_FILES;

#[test]
fn a_standby_with_an_unreadable_state_file_is_not_promoted() {
    let [io_error, directory, link_loop] = UNREADABLE_FILES;
    for (name, (kind, make_unreadable)) in [
        ("var/older", io_error),
        ("var/older", directory),
        ("var/unsure", link_loop),
        ("var/down", link_loop),
        ("var/holding", io_error),
        ("run/hold", io_error),
    ] {
        let node = Node::alone("node1");
        make_unreadable(&node.path(name));
        let _service = started(&node);
        node.wish("master");
        assert_eq!((role(&node).as_str(), calls(&node, "drbdadm primary")), ("Secondary", 0), "{name}, {kind}: {}", node.read("log"));
        let cause = format!("cannot read {}", node.path(name).display());
        node.until("the cause is shown", |n| n.says("why").starts_with(&cause));
        assert_eq!(node.says("health"), "1");
        node.notify("fault");
        node.refuses(&["promote"], &cause);
    }
}

#[test]
fn it_claims_no_votes_and_recovers_when_the_file_is_readable() {
    both_ways(|start| {
        let (witnesses, node) = without_its_peer("Secondary");
        UNREADABLE_FILES[0].1(&node.path("var/older"));
        let _service = start(&node);
        fences(&node, 1);
        assert!((1..=3).all(|witness| witnesses.holder(witness) != "node1"));
        std::fs::remove_file(node.path("var/older")).unwrap();
        node.until("it gets the votes", |n| n.status(&["fence"]) == 4);
    });
}

#[test]
fn the_active_master_keeps_serving_and_reports_the_cause() {
    let (_witnesses, node, _service) = with_votes();
    UNREADABLE_FILES[0].1(&node.path("var/holding"));
    UNREADABLE_FILES[1].1(&node.path("var/down"));
    let cause = format!("cannot read {}", node.path("var/holding").display());
    logs(&node, &cause);
    looks(&node, 5);
    assert!(node.read("run/state-error").starts_with(&cause));
    assert!(node.says("state_error").starts_with(&cause) && node.tells(&["explain"]).contains(&cause));
    assert_eq!((role(&node).as_str(), node.says("health").as_str(), node.says("listening").as_str()), ("Primary", "0", "yes"));
    assert!(has_address(&node), "{}", node.read("log"));
}
