//! What `status` says of DRBD 9: in every state that 9.1 to 9.3 have a word for, and in those recorded on the lab.

use serde_json::{Value, json};

use super::testing::{drbd, healthy};
use super::*;
use crate::fact::drbd_status::{self, DrbdResource};

const RULES: [&str; 3] = ["drbd-connection", "drbd-disk", "drbd-io"];

/// The faults that DRBD's rules find of a node.
fn faults(report: &ClusterReport, node: &str) -> Vec<Finding> {
    judge(report).into_iter().filter(|f| f.subject == node && RULES.contains(&f.rule) && f.id.is_some()).collect()
}

/// A healthy Primary's answer with other values: `key=value …`, by the keys of `drbdsetup status --json`.
fn nine(changes: &str) -> DrbdResource {
    let mut text = json!([{
        "name": "mfs", "role": "Primary", "suspended": false, "suspended-user": false, "suspended-no-data": false,
        "suspended-fencing": false, "suspended-quorum": false, "force-io-failures": false,
        "devices": [{ "volume": 0, "minor": 0, "disk-state": "UpToDate", "quorum": true }],
        "connections": [{
            "name": "node2", "connection-state": "Connected", "peer-role": "Secondary",
            "peer_devices": [{
                "volume": 0, "replication-state": "Established", "peer-disk-state": "UpToDate", "resync-suspended": "no",
                "out-of-sync": 0, "percent-resync-done": 50.0,
            }],
        }],
    }]);
    for (key, value) in changes.split_whitespace().map(|change| change.split_once('=').unwrap()) {
        let places = ["", "/devices/0", "/connections/0", "/connections/0/peer_devices/0"].map(|place| format!("/0{place}/{key}"));
        let place = places.iter().find(|place| text.pointer(place).is_some()).unwrap();
        *text.pointer_mut(place).unwrap() = serde_json::from_str::<Value>(value).unwrap_or_else(|_| json!(value));
    }
    let text = format!("{text:#}").replace("\"-inf\"", "-inf").replace("\"-nan\"", "-nan");
    drbd_status::parse("version: 9.3.3 (api:2/proto:118-124)\n", &text).unwrap().resources.remove(0)
}

/// Values, in which `*` stands for each of the words that follow; then the one finding, and a part of its message or fix.
const STATES: &[(&str, &str, &str, &str)] = &[
    ("connection-state=*", "Connected", "", ""),
    ("connection-state=* replication-state=Off", "StandAlone", "critical drbd-standalone", "does not try to connect"),
    ("connection-state=* replication-state=Off", "Connecting", "warning drbd-waiting", "waits for the peer"),
    (
        "connection-state=* replication-state=Off",
        "Disconnecting Unconnected Timeout BrokenPipe NetworkFailure ProtocolError TearDown Connected",
        "warning drbd-changing",
        "being closed or opened",
    ),
    ("replication-state=*", "Established VerifyS VerifyT", "", ""),
    ("replication-state=*", "StartingSyncS StartingSyncT WFBitMapS WFBitMapT WFSyncUUID", "warning drbd-syncing", "about to start"),
    ("replication-state=*", "SyncSource", "warning drbd-syncing", "50.0 % done: this node sends"),
    ("replication-state=*", "SyncTarget", "warning drbd-syncing", "50.0 % done: this node receives"),
    ("replication-state=SyncSource percent-resync-done=*", "1.7e15 -inf -nan", "warning drbd-syncing", ", 0.0 % done"),
    ("replication-state=*", "Ahead Behind", "warning drbd-congested", "falls behind"),
    ("replication-state=*", "PausedSyncS PausedSyncT", "warning drbd-sync-paused", "a resync is paused"),
    (
        "replication-state=PausedSyncS resync-suspended=*",
        "user user,peer user,dependency user,max-parallel user,peer,dependency,max-parallel",
        "warning drbd-sync-paused",
        "`drbdadm resume-sync mfs`",
    ),
    ("replication-state=PausedSyncS resync-suspended=*", "peer", "warning drbd-sync-paused", "the other master paused it"),
    (
        "replication-state=PausedSyncS resync-suspended=*",
        "dependency max-parallel peer,dependency peer,max-parallel dependency,max-parallel",
        "warning drbd-sync-paused",
        "goes on by itself",
    ),
    ("resync-suspended=*", "user", "notice drbd-sync-paused", "the next resync would be paused"),
    ("resync-suspended=*", "no peer dependency max-parallel", "", ""),
    ("disk-state=*", "Attaching Detaching Negotiating", "warning drbd-changing", "attached or detached"),
    ("disk-state=*", "Diskless", "critical drbd-diskless", "no backing device"),
    ("disk-state=*", "Failed", "critical drbd-disk-failed", "failed"),
    ("disk-state=*", "Inconsistent", "critical drbd-inconsistent", "not usable"),
    ("disk-state=*", "Outdated", "critical drbd-outdated", "older than the peer's"),
    ("disk-state=*", "Consistent DUnknown", "warning drbd-unsure", "known"),
    ("out-of-sync=*", "8", "warning drbd-verify-differs", "8 KiB differ"),
    ("suspended=true suspended-*=true", "user", "critical drbd-frozen", "`drbdadm resume-io mfs`"),
    ("suspended=true suspended-*=true", "no-data", "critical drbd-frozen", "neither side has data"),
    ("suspended=true suspended-*=true", "fencing", "critical drbd-frozen", "witnesses"),
    ("suspended=true suspended-*=true quorum=false", "quorum", "critical drbd-frozen", "has no quorum"),
    ("quorum=*", "false", "critical drbd-no-quorum", "has no quorum"),
    ("role=Secondary force-io-failures=*", "true", "critical drbd-frozen", "made Secondary by force"),
    ("*=Later", "connection-state replication-state disk-state", "notice drbd-state-unknown", "does not know"),
];

#[test]
fn every_state_of_nine_is_judged_and_explained() {
    for (values, words, wanted, part) in STATES {
        for changes in words.split(' ').map(|word| values.replace('*', word)) {
            let mut report = healthy();
            report.node_mut("node1").drbd = Some(nine(&changes));
            let found = faults(&report, "node1");
            let ids: Vec<String> = found.iter().map(|f| format!("{} {}", f.severity.word(), f.id.unwrap())).collect();
            assert_eq!(ids.join(", "), *wanted, "{changes}");
            assert!(found.iter().all(|f| f.message.contains(part) || f.fix.contains(part)), "{changes}: {found:?}");
        }
    }
}

#[test]
fn the_roles_of_nine_say_who_serves() {
    for (own, peer, wanted) in [
        ("Primary", "Secondary", None),
        ("Secondary", "Secondary", Some("drbd-no-primary")),
        ("Secondary", "Unknown", Some("drbd-no-primary")),
        ("Secondary", "Primary", Some("drbd-primary-unseen")),
    ] {
        let mut report = healthy();
        report.node_mut("node1").drbd = Some(nine(&format!("role={own} peer-role={peer}")));
        report.node_mut("node2").drbd = Some(nine("role=Secondary peer-role=Unknown"));
        assert_eq!(judge(&report).iter().find(|f| f.rule == "drbd-primary").unwrap().id, wanted, "{own}/{peer}");
    }
}

#[test]
fn eight_tells_the_same_reasons_for_a_pause() {
    for (flags, reasons) in [("r-----", "no"), ("r---a-", "no"), ("rapu--", "user"), ("r-p---", "peer"), ("rap---", "dependency")] {
        let eight = drbd(&format!("cs:PausedSyncS ro:Primary/Secondary ds:UpToDate/Inconsistent C {flags}"));
        assert_eq!(eight.paused_by, nine(&format!("resync-suspended={reasons}")).paused_by, "{flags}");
    }
}

#[test]
fn masters_that_refuse_each_other_for_a_known_reason_have_no_split_brain() {
    for (log, module, wanted) in [
        ("incompatible DRBD dialects: I support 110-121, peer supports 86-101", "8.4.11", "drbd-versions-refuse"),
        ("", "9.1.7", "drbd-versions-refuse"),
        ("The peer's device size is too small! (8 < 16 sectors); demote me first!", "8.4.11", "drbd-peer-too-small"),
        ("incompatible protocol settings", "8.4.11", "drbd-standalone"),
        ("Split-Brain detected during attach but unresolved, dropping connection!", "8.4.11", "split-brain"),
        ("", "8.4.11", "split-brain"),
    ] {
        let mut report = healthy();
        for node in ["node1", "node2"] {
            report.node_mut(node).drbd = Some(nine("connection-state=StandAlone replication-state=Off"));
        }
        let node = report.node_mut("node2");
        node.drbd_log = (!log.is_empty()).then(|| log.to_owned());
        node.local.as_mut().unwrap().drbd_version = Some(module.to_owned());
        for found in [faults(&report, "node1"), faults(&report, "node2")] {
            assert_eq!(found[0].id, Some(wanted), "{log}");
            assert_eq!(found[0].message.contains("may be a split brain"), wanted == "split-brain", "{found:?}");
        }
    }
}

/// Each file is what `drbdsetup status --json` printed on a master with 9.3.3; the other master is taken for healthy.
#[test]
fn every_recorded_state_of_nine() {
    let dir = std::fs::read_dir(concat!(env!("CARGO_MANIFEST_DIR"), "/tests/fixtures/drbd/9.3.3")).unwrap();
    let mut table = String::new();
    for path in dir.map(|entry| entry.unwrap().path()).collect::<std::collections::BTreeSet<_>>() {
        let told = drbd_status::parse("", &std::fs::read_to_string(&path).unwrap()).unwrap().resources.pop();
        let node = if told.as_ref().is_some_and(|r| r.role == drbd_status::DrbdRole::Primary) { "node1" } else { "node2" };
        table += &format!("{}: in sync: {}\n", path.file_stem().unwrap().display(), told.as_ref().is_some_and(DrbdResource::in_sync));
        let mut report = healthy();
        report.node_mut(node).drbd = told;
        for found in faults(&report, node) {
            table += &format!("  {} {}: {}\n", found.severity.word(), found.id.unwrap(), found.message);
        }
    }
    insta::assert_snapshot!(table);
}
