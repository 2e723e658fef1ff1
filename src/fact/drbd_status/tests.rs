//! Tests the parsers of DRBD's status against captures from 8.4 and 9.

use super::*;

const FIXTURES: &str = concat!(env!("CARGO_MANIFEST_DIR"), "/tests/fixtures/drbd");

fn read_fixture(path: &str) -> String {
    std::fs::read_to_string(format!("{FIXTURES}/{path}")).unwrap()
}

fn fixture_names(dir: &str) -> Vec<String> {
    let mut names: Vec<String> =
        std::fs::read_dir(format!("{FIXTURES}/{dir}")).unwrap().map(|e| e.unwrap().file_name().into_string().unwrap()).collect();
    names.sort();
    names
}

/// Formats a resource as one line of the snapshot.
fn format_resource(r: &DrbdResource) -> String {
    let sync = r.sync.as_ref().map_or(String::new(), |s| {
        format!(
            " {:?} {}% left={} of={} finish={} speed={}",
            s.kind,
            s.percent,
            s.left_kib.unwrap(),
            s.total_kib.unwrap(),
            s.finish_seconds.unwrap(),
            s.speed_kib_s.unwrap()
        )
    });
    format!(
        "{} {}/{} {}/{} {} {:?} oos={}{sync}",
        r.connection,
        r.role,
        r.peer_role,
        r.disk,
        r.peer_disk,
        r.protocol.unwrap_or('-'),
        r.flags,
        r.out_of_sync_kib,
    )
}

#[test]
fn every_captured_state_of_8_4() {
    let mut table = String::new();
    for name in fixture_names("proc") {
        let status = parse_drbd_status(&read_fixture(&format!("proc/{name}")), "").unwrap();
        assert_eq!(status.version.as_deref(), Some("8.4.11"), "{name}");
        let lines: Vec<String> = status.resources.iter().map(format_resource).collect();
        table += &format!("{}: {}\n", name.trim_end_matches(".txt"), lines.join(" + "));
    }
    insta::assert_snapshot!(table);
}

#[test]
fn parses_drbd9_json_with_a_tiebreaker() {
    let status = parse_drbd_status(
        "version: 9.1.16 (api:2/proto:110-121)\nTransports (api:18): tcp (1.0.0)\n",
        &read_fixture("json/sync-with-tiebreaker.json"),
    )
    .unwrap();
    assert_eq!(status.version.as_deref(), Some("9.1.16"));
    let r = status.resource("mfs", 0).unwrap();
    assert_eq!(r.peer_name.as_deref(), Some("node2"));
    assert_eq!((&r.connection, &r.peer_disk, r.quorum), (&DrbdConnectionState::SyncSource, &DrbdDataState::Inconsistent, Some(true)));
    assert_eq!(r.other_peers.len(), 1);
    assert_eq!((r.other_peers[0].name.as_str(), &r.other_peers[0].disk), ("node3", &DrbdDataState::Diskless));
    let sync = r.sync.clone().unwrap();
    assert_eq!(
        sync,
        SyncProgress {
            kind: SyncKind::Resync,
            percent: 3.35,
            left_kib: Some(20_267_580),
            total_kib: Some(20_970_204),
            finish_seconds: Some(213),
            speed_kib_s: Some(88_965)
        }
    );
    assert!(!r.is_in_sync());
}

#[test]
fn parses_drbd9_json_without_peer_or_statistics() {
    let waiting = parse_drbd_status("", &read_fixture("json/connecting.json")).unwrap();
    let r = &waiting.resources[0];
    assert_eq!((&r.connection, r.suspended, r.quorum, r.out_of_sync_kib), (&DrbdConnectionState::WFConnection, true, Some(false), 40));
    assert_eq!(r.sync, None);

    let healthy = parse_drbd_status("", &read_fixture("json/connected.json")).unwrap();
    assert!(healthy.resources[0].is_in_sync());
}

#[test]
fn drbd9_resource_in_proc_does_not_hide_those_in_json() {
    let proc = "version: 9.3.3 (api:2/proto:118-124) (compat 8.4)\n\n 7: cs:StandAlone ro:Primary/Unknown ds:UpToDate/DUnknown C r-----\n";
    assert!(parse_drbd_status(proc, &read_fixture("json/connected.json")).unwrap().resource("mfs", 0).unwrap().is_in_sync());
    assert_eq!(parse_drbd_status(proc, "").unwrap().resource("mfs", 7).unwrap().connection, DrbdConnectionState::StandAlone);
}

#[test]
fn parses_progress_in_mib_for_large_volumes() {
    let text = "version: 8.4.11\n 0: cs:SyncTarget ro:Secondary/Primary ds:Inconsistent/UpToDate C s-----\n    \
        oos:25165824\n\t[=>..] sync'ed: 12.5% (24576/28086)M\n\tfinish: 1:02:03 speed: 1,234,567 (9) want: 0 K/sec (stalled)\n";
    let r = parse_drbd_status(text, "").unwrap().resources.remove(0);
    let sync = r.sync.unwrap();
    assert!(r.suspended);
    assert_eq!((sync.left_kib, sync.total_kib), (Some(25_165_824), Some(28_760_064)));
    assert_eq!((sync.finish_seconds, sync.speed_kib_s), (Some(3723), Some(1_234_567)));
}

#[test]
fn nothing_loaded_is_an_empty_status() {
    assert_eq!(parse_drbd_status("", "").unwrap(), DrbdStatus::default());
    assert!(
        parse_drbd_status("version: 8.4.11 (api:1/proto:86-101)\n", "# No currently configured DRBD found.\n")
            .unwrap()
            .resources
            .is_empty()
    );
}

#[test]
fn malformed_output_is_quoted_in_the_error() {
    for (proc, setup) in [("", "[{]"), ("", "drbdsetup: not found"), (" 0: cs:X ro:Primary", "")] {
        let error = parse_drbd_status(proc, setup).unwrap_err();
        assert!(!error.found.is_empty(), "{error}");
    }
}

proptest::proptest! {
    #[test]
    fn arbitrary_text_never_panics(proc in "(.{0,40}\n){0,6}", setup in "(.{0,40}\n){0,6}") {
        let _ = parse_drbd_status(&proc, &setup);
    }

    #[test]
    fn damaged_captures_never_panic(cut in 0_usize..400, byte in proptest::prelude::any::<u8>()) {
        let mut text = read_fixture("proc/initial-sync.node2.txt").into_bytes();
        let at = cut % text.len();
        text[at] = byte;
        let _ = parse_drbd_status(&String::from_utf8_lossy(&text), "");
        let mut json = read_fixture("json/sync-with-tiebreaker.json").into_bytes();
        let at = (cut * 7) % json.len();
        json[at] = byte;
        let _ = parse_drbd_status("", &String::from_utf8_lossy(&json));
    }
}
