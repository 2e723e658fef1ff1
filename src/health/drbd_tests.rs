//! Tests the findings of `mfsctl status` for DRBD 9: in every state that 9.1 to 9.3 can report, and in the states recorded in the lab.

use serde_json::{Value, json};

use super::testing::{drbd_resource, healthy_report};
use super::*;
use crate::fact::drbd_status::{self, DrbdResource};

const DRBD_RULES: [&str; 3] = ["drbd-connection", "drbd-disk", "drbd-io"];

/// Returns the problems that the DRBD rules find on a node.
fn drbd_problems(report: &ClusterReport, node: &str) -> Vec<Finding> {
    evaluate_health(report).into_iter().filter(|f| f.subject == node && DRBD_RULES.contains(&f.rule) && f.id.is_some()).collect()
}

/// Returns the status of a healthy DRBD 9 Primary with some values changed. `changes` is a list of `key=value` with the keys of `drbdsetup
/// status --json`.
fn drbd9_resource(changes: &str) -> DrbdResource {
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
    drbd_status::parse_drbd_status("version: 9.3.3 (api:2/proto:118-124)\n", &text).unwrap().resources.remove(0)
}

/// Test cases: the changed values, the words that replace `*` in them one at a time, the expected finding, and a part of its message or
/// fix.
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
fn every_drbd9_state_is_rated_and_explained() {
    for (values, words, expected, part) in STATES {
        for changes in words.split(' ').map(|word| values.replace('*', word)) {
            let mut report = healthy_report();
            report.node_mut("node1").drbd = Some(drbd9_resource(&changes));
            let findings = drbd_problems(&report, "node1");
            let ids: Vec<String> = findings.iter().map(|f| format!("{} {}", f.severity.as_str(), f.id.unwrap())).collect();
            assert_eq!(ids.join(", "), *expected, "{changes}");
            assert!(findings.iter().all(|f| f.message.contains(part) || f.fix.contains(part)), "{changes}: {findings:?}");
        }
    }
}

#[test]
fn drbd9_roles_determine_the_primary_finding() {
    for (own, peer, expected) in [
        ("Primary", "Secondary", None),
        ("Secondary", "Secondary", Some("drbd-no-primary")),
        ("Secondary", "Unknown", Some("drbd-no-primary")),
        ("Secondary", "Primary", Some("drbd-primary-unseen")),
    ] {
        let mut report = healthy_report();
        report.node_mut("node1").drbd = Some(drbd9_resource(&format!("role={own} peer-role={peer}")));
        report.node_mut("node2").drbd = Some(drbd9_resource("role=Secondary peer-role=Unknown"));
        assert_eq!(evaluate_health(&report).iter().find(|f| f.rule == "drbd-primary").unwrap().id, expected, "{own}/{peer}");
    }
}

#[test]
fn drbd8_and_drbd9_report_the_same_pause_reasons() {
    for (flags, reasons) in [("r-----", "no"), ("r---a-", "no"), ("rapu--", "user"), ("r-p---", "peer"), ("rap---", "dependency")] {
        let eight = drbd_resource(&format!("cs:PausedSyncS ro:Primary/Secondary ds:UpToDate/Inconsistent C {flags}"));
        assert_eq!(eight.paused_by, drbd9_resource(&format!("resync-suspended={reasons}")).paused_by, "{flags}");
    }
}

#[test]
fn refusal_with_known_cause_is_not_reported_as_split_brain() {
    for (log, module, expected) in [
        ("incompatible DRBD dialects: I support 110-121, peer supports 86-101", "8.4.11", "drbd-versions-refuse"),
        ("", "9.1.7", "drbd-versions-refuse"),
        ("The peer's device size is too small! (8 < 16 sectors); demote me first!", "8.4.11", "drbd-peer-too-small"),
        ("incompatible protocol settings", "8.4.11", "drbd-standalone"),
        ("Split-Brain detected during attach but unresolved, dropping connection!", "8.4.11", "split-brain"),
        ("", "8.4.11", "split-brain"),
    ] {
        let mut report = healthy_report();
        for node in ["node1", "node2"] {
            report.node_mut(node).drbd = Some(drbd9_resource("connection-state=StandAlone replication-state=Off"));
        }
        let node = report.node_mut("node2");
        node.drbd_log = (!log.is_empty()).then(|| log.to_owned());
        node.local.as_mut().unwrap().drbd_version = Some(module.to_owned());
        for findings in [drbd_problems(&report, "node1"), drbd_problems(&report, "node2")] {
            assert_eq!(findings[0].id, Some(expected), "{log}");
            assert_eq!(findings[0].message.contains("may be a split brain"), expected == "split-brain", "{findings:?}");
        }
    }
}

/// Each file holds the output of `drbdsetup status --json` on a master with DRBD 9.3.3. The other master is assumed to be healthy.
#[test]
fn every_recorded_state_of_nine() {
    let dir = std::fs::read_dir(concat!(env!("CARGO_MANIFEST_DIR"), "/tests/fixtures/drbd/9.3.3")).unwrap();
    let mut table = String::new();
    for path in dir.map(|entry| entry.unwrap().path()).collect::<std::collections::BTreeSet<_>>() {
        let resource = drbd_status::parse_drbd_status("", &std::fs::read_to_string(&path).unwrap()).unwrap().resources.pop();
        let node = if resource.as_ref().is_some_and(|r| r.role == drbd_status::DrbdResourceRole::Primary) { "node1" } else { "node2" };
        table +=
            &format!("{}: in sync: {}\n", path.file_stem().unwrap().display(), resource.as_ref().is_some_and(DrbdResource::is_in_sync));
        let mut report = healthy_report();
        report.node_mut(node).drbd = resource;
        for finding in drbd_problems(&report, node) {
            table += &format!("  {} {}: {}\n", finding.severity.as_str(), finding.id.unwrap(), finding.message);
        }
    }
    insta::assert_snapshot!(table);
}
