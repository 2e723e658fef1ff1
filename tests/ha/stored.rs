//! A planned move in which mfsmaster need not store its metadata: the last store and the changes since have all of them.

use std::sync::atomic::Ordering;

use crate::sandbox::{Node, text};
use crate::space::{changes, telling};

/// A master with large metadata, whose process answers SIGTERM with a store that never ends, at version 21.
const MASTER: &str = r#"trap 'printf "MFSM 2.0\0\0\0\0\0\0\0\25" >"$DATA_PATH/metadata.mfs.back.tmp"; while :; do sleep 0.1; done' TERM
while :; do sleep 0.1; done"#;

/// The active node of a planned move: 20 changes since the last store, which took two minutes.
fn moving(moved_by: &str) -> Node {
    let node = Node::active();
    let version = telling(&node, 120_000);
    version.store(21, Ordering::Relaxed);
    changes(&node, 20, 0..0);
    node.master_cfg("CHANGELOG_SAVE_MODE = 2\n");
    node.write("run/switchover", &format!("node2 {moved_by}\n"));
    node
}

/// What the worker does to end it, and whether it was to be killed.
fn ends(node: &Node) -> (String, bool) {
    let script = format!(
        r#"prepare; sh -c '{}' & PID=$!
        mkdir -p "$PROC/$PID"; printf '#!/bin/sh\necho version: ${{RELEASED:-3.0.117}}-1\n' >"$PROC/$PID/exe"; chmod +x "$PROC/$PID/exe"
        echo "$PID" >"$S/main-pid"; sleep 0.3
        metadata_size() {{ METADATA_MIB=${{MIB:-1000}}; }}
        needs_no_store || {{ kill -9 "$PID"; echo stores; exit; }}
        kill "$PID"
        (sleep 8; rm -rf "$PROC/$PID") &
        end_before_store
        kill -0 "$PID" 2>/dev/null && kill -9 "$PID" && echo lives"#,
        MASTER.replace('\'', r"'\''")
    );
    let out = node.shell(&format!("export DATA_PATH; {script}"));
    (text(&out.stdout) + &text(&out.stderr), node.read("log").contains("ended without a store"))
}

#[test]
fn it_ends_as_soon_as_it_begins_to_store() {
    let node = moving("mfsctl");
    let (said, killed) = ends(&node);
    assert!(killed && !said.contains("stores"), "{said} {}", node.read("log"));
    assert!(node.read("log").contains("metadata.mfs.back and the changes up to version 21 are on the volume"));
}

#[test]
fn a_store_that_was_quicker_is_not_said_to_be_saved() {
    let node = moving("mfsctl");
    node.write("data/mfs/metadata.mfs.back.tmp", "MFSM 2.0");
    let stores = "follow_to() { mv \"$half\" \"$DATA_PATH/metadata.mfs\"; }";
    node.prints(&format!("prepare; sleep 30 & PID=$! half=$DATA_PATH/metadata.mfs.back.tmp; {stores}; end_before_store"));
    assert!(node.exists("data/mfs/metadata.mfs") && !node.read("log").contains("without a store"), "{}", node.read("log"));
}

/// Whatever is not certain, or costs the next start more, leaves it to its store.
#[test]
fn it_stores_all_where_the_volume_may_lack_something() {
    type Change = fn(&Node);
    let cases: [(&str, Change); 9] = [
        ("no planned move", |n| n.write("run/switchover", "")),
        ("another release takes over", |n| n.write("run/switchover", "node2 mfsctl store\n")),
        ("the volume was full", |n| n.write("run/was-full", "0\n")),
        ("changes are not flushed", |n| n.master_cfg("CHANGELOG_SAVE_MODE = 1\n")),
        ("this release cannot flush them", |n| n.set("export RELEASED=3.0.103")),
        ("a change is missing", |n| changes(n, 20, 8..9)),
        ("the last change is missing", |n| changes(n, 19, 0..0)),
        ("small metadata", |n| n.set("MIB=50")),
        ("a store is under way", |n| n.write("data/mfs/metadata.mfs.back.tmp", "MFSM 2.0")),
    ];
    for (what, change) in cases {
        let node = moving("mfsctl");
        change(&node);
        let (said, killed) = ends(&node);
        assert!(!killed && said.contains("stores"), "{what}: {said}{}", node.read("log"));
    }
}

/// Written between the look and the end, as by a disk that fills up just then.
#[test]
fn a_change_that_does_not_reach_the_volume_at_the_last_moment_is_stored() {
    let node = moving("mfsctl");
    let says = |version: u64, end: &str| {
        let lines = format!("EXPECTED={version}; printf '{end}' >>\"$DATA_PATH/changelog.0.mfs\"; follow_to 23 && echo whole");
        node.prints(&lines).contains("whole")
    };
    assert!(!says(21, "21: 1795|CREATE(1,f21)\\n"), "change 22 is missing");
    assert!(says(21, "22: 1795|CREATE(1,f22)\\n"));
    assert!(!says(21, "23: 1795|CREA"), "and one is half written");
}
