//! Stopped on purpose: durable, obeyed by every layer, and ended only by word.

use std::fs;
use std::path::Path;

use super::{does, served, stays, telling, told};
use crate::sandbox::Node;

#[test]
fn a_serving_node_lets_go_though_keepalived_wishes_it_to_serve() {
    let (node, service) = served();
    does(&node, &["stay-down", "12", "new rack", "ann@desk"]);
    assert_eq!(node.read("run/health"), "1\n", "unfit at once");
    node.expect_code("run/why", agent_status::UnhealthyReason::StoppedByOperator);
    does(&node, &["await", "down", "30"]);
    assert_eq!(["role", "mounted", "vip", "master"].map(|key| node.says(key)), ["Secondary", "no", "no", "inactive"]);
    // Elected again, asked again, looked at again: it stays down, and says who and why.
    node.wish("master");
    stays(&node, "it is unfit", |n| n.read("run/health") == "1\n");
    assert_eq!(node.says("role"), "Secondary");
    let why = node.says("why");
    assert!(why.starts_with("stopped on purpose since 20") && why.ends_with(" by ann@desk: new rack"), "{why}");
    // A boot takes /run away, not the word.
    drop(service);
    fs::remove_dir_all(node.path("run")).unwrap();
    let _service = node.service();
    node.until("it has looked", |n| n.read("run/why").starts_with("stopped on purpose"));
    node.wish("master");
    assert_eq!(node.says("role"), "Secondary");
    does(&node, &["come-back"]);
    does(&node, &["come-back"]);
    does(&node, &["await", "serving", "30"]);
    node.until("it is healthy", |n| n.read("run/health") == "0\n");
}

#[test]
fn the_first_who_stopped_it_stays_named_and_a_hold_comes_first() {
    let node = telling(Node::alone("node2"));
    does(&node, &["hold", "600", "work", "bob@desk"]);
    node.refuses(&["stay-down", "0", "x", "ann@desk"], "stay-down: refused: the takeover is paused (work)");
    assert!(!node.exists("var/down"));
    does(&node, &["unhold"]);
    node.write("var/stored", "whole 3 of an earlier stop\n");
    does(&node, &["stay-down", "7", "one\ntwo", "ann@desk"]);
    does(&node, &["stay-down", "0", "later", "bob@desk"]);
    assert!(node.says("why").ends_with(" by ann@desk: one two"), "{}", node.says("why"));
    assert!(node.read("var/down").ends_with(" one two\nann@desk\n7\n") && !node.exists("var/stored"));
    for wrong in ["", "x", "-1"] {
        assert_eq!(node.status(&["stay-down", wrong]), 64, "{wrong}");
    }
    node.write("run/fault", "99999999 promotion failed\n");
    node.write("run/faults", "3 17\n");
    does(&node, &["come-back"]);
    assert!(!node.exists("run/fault") && !node.exists("run/faults") && !node.exists("var/down"));
    let alerts = told(&node);
    assert!(alerts[2].starts_with("notice stopped: stopped on purpose since 20"), "{alerts:?}");
    assert_eq!(alerts[3..], ["notice come-back: no longer stopped: this node may serve and take over again"]);
}

#[test]
fn a_disk_that_takes_no_word_of_it_is_told_and_the_service_goes_on() {
    let node = Node::active();
    node.write("run/health", "0\n");
    let said = node.with_full("var", 64, "$HA stay-down 12 2>&1; echo $?; ls \"$S/var\"");
    assert!(said.ends_with("is the disk full?\n1\nfiller\n"), "{said}");
    assert_eq!(node.read("run/health"), "0\n");
}

#[test]
fn one_that_cannot_come_back_says_why() {
    let node = Node::alone("node1");
    does(&node, &["stay-down", "0", "new rack", "ann@desk"]);
    let said = node.with_full("var", 64, "mount -o remount,bind,ro \"$S/var\"; $HA come-back 2>&1; echo $?");
    assert!(said.ends_with("is the disk read-only?\n1\n"), "{said}");
    assert!(!node.read("log").contains("may serve"), "{}", node.read("log"));
}

#[test]
fn what_was_stored_is_looked_at_before_the_volume_goes() {
    let stored = |state: &str, version: &str| {
        let (node, _service) = served();
        for entry in fs::read_dir(Path::new(env!("CARGO_MANIFEST_DIR")).join("../../tests/fixtures/metadata-dirs").join(state)).unwrap() {
            let entry = entry.unwrap();
            fs::copy(entry.path(), node.path("data/mfs").join(entry.file_name())).unwrap();
        }
        does(&node, &["stay-down", version, "x", "y"]);
        does(&node, &["await", "down", "30"]);
        node.read("var/stored")
    };
    let whole = stored("m1.clean1", "1");
    let words: Vec<&str> = whole.split_whitespace().collect();
    assert_eq!((words[0], words.len(), words[2].len()), ("whole", 3, 16), "{whole}");
    let version: u64 = words[1].parse().unwrap();
    assert_eq!(stored("m1.clean1", &version.to_string()), whole);
    assert!(stored("m1.clean1", &(version + 1).to_string()).starts_with("torn metadata.mfs has version"));
    assert!(stored("m1.crash1", "1").starts_with("torn metadata.mfs is missing"));
}

#[test]
fn an_end_of_mfsmaster_is_no_fault_then() {
    let (node, _service) = served();
    does(&node, &["stay-down", "1"]);
    does(&node, &["master-exited"]);
    does(&node, &["await", "down", "30"]);
    stays(&node, "it has no fault", |n| !n.exists("run/fault") && !n.exists("run/restarted"));
}
