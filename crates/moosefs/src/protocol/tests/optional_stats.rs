//! Tests the decoders of a master's supplementary data: storage classes, quotas, loops and missing chunks.

use super::super::{classes, loops, missing, quotas};
use super::*;

/// Returns the captured response to a request with this command and an empty payload.
fn captured_response_to(version: &str, state: &str, command: u64) -> Vec<u8> {
    let replay = ReplayPeer::new(version, state);
    let found = replay.messages.iter().find(|m| m["command"] == command && m["payload"] == "").unwrap();
    decode_hex(found["data"].as_str().unwrap())
}

#[test]
fn every_capture_is_decoded() {
    for_each_report(|version, state, report| {
        let stats = &report.optional_stats;
        assert_eq!(stats.decode_errors, [] as [&str; 0], "{version} {state}");
        assert_eq!(stats.quotas, Some(vec![]), "{version} {state}");
        assert!(stats.check_loop.is_some() && stats.chunk_loop.is_some(), "{version} {state}");
        // The list is queried only if the matrix counts missing chunks. In the captures, the check of all files had not listed them yet.
        let missing = (report.chunks.all.missing > 0).then(MissingChunks::default);
        assert_eq!(stats.missing, missing, "{version} {state}");
    });
}

#[test]
fn storage_classes_match_mfscli() {
    for_each_report(|version, state, report| {
        let classes = report.optional_stats.classes.unwrap();
        let lines = read_mfscli_rows(version, &format!("{state}.SC.txt"));
        let word = |fulfilled| if fulfilled == ClassFulfillment::Yes { "YES" } else { "NO" };
        if version.starts_with('3') {
            assert_eq!(classes.len(), lines.len(), "{version} {state}");
            for (class, line) in classes.iter().zip(&lines) {
                let mine = format!(
                    "{}|{}|{}|STD|{}|{}",
                    class.id,
                    class.name,
                    format_admin_only(class.admin_only),
                    class.files,
                    class.directories
                );
                assert_eq!(mine, line[1..7].join("|"), "{state}");
                let number = |at: usize| line[at].parse::<u64>().unwrap_or(0);
                assert_eq!((class.under, class.exact + class.over), (number(7), number(8) + number(9) + number(10)), "{state} {line:?}");
                // three sets of labels: to create, to keep, to archive
                assert_eq!(
                    [word(class.keep_fulfillment), &class.copies.to_string()],
                    [line[16].as_str(), line[17].as_str()],
                    "{state} {line:?}"
                );
                assert_eq!((class.keep_on.to_string(), &class.archive), (class.copies.to_string(), &None), "{state}");
            }
            return;
        }
        let common: Vec<&Vec<String>> = lines.iter().filter(|l| l[1] == "COMMON").collect();
        assert_eq!(classes.len(), common.len(), "{version} {state}");
        for (class, line) in classes.iter().zip(common) {
            let mine = format!("{}|{}|{}|{}", class.id, class.name, class.files, class.directories);
            assert_eq!(mine, [&line[2], &line[3], &line[12], &line[13]].map(String::as_str).join("|"), "{state}");
            let keep = lines.iter().find(|l| l[1] == "KEEP" && l[2] == class.id.to_string()).unwrap();
            let sum = |from: usize| keep[from].parse::<u64>().unwrap() + keep[from + 1].parse::<u64>().unwrap();
            assert_eq!((class.under, class.exact, class.over), (sum(3), sum(5), sum(7)), "{state} {keep:?}");
            assert_eq!(word(class.keep_fulfillment), keep[9], "{state} {keep:?}");
            assert!(keep[11].starts_with(&format!("COPIES: {}", class.copies)), "{state} {keep:?}");
            assert_eq!(class.keep_on, ChunkPlacement::parse(&keep[12]).unwrap(), "{state} {keep:?}");
            let archive = lines.iter().find(|l| l[1] == "ARCH" && l[2] == class.id.to_string());
            let archive = archive.map(|l| (l[11].replace("EC ", "EC"), line[9].clone()));
            assert_eq!(class.archive.as_ref().map(|a| (a.placement.to_string(), format!("{}h", a.after_hours))), archive, "{state}");
            let named = class.name.strip_prefix("EC").map(str::to_owned);
            assert_eq!(class.archive_ec.map(|ec| ec.to_string()), named, "{state}");
        }
    });
}

/// Since 4.53 copies that are created, kept or archived may have a label mode of their own.
#[test]
fn label_mode_of_a_phase_overrides_that_of_the_class() {
    let bytes = captured_response("4.59.2", "SCLASS", "05");
    let description = 4 + usize::from(bytes[3]);
    let counters = description + 1 + usize::from(bytes[description]);
    let modes = |class: u8, keep: u8| {
        let mut bytes = bytes.clone();
        (bytes[counters + 158], bytes[counters + 185]) = (class, keep);
        classes::decode_classes(ReleaseVersion::new(4, 59, 2), &bytes).unwrap()[0].modes
    };
    let (standard, strict) = (LabelMode::Standard, LabelMode::Strict);
    let keep = [modes(1, 0xFF), modes(2, 0xFF), modes(1, 2), modes(2, 0)].map(|modes| modes[0]);
    assert_eq!(keep, [standard, strict, strict, LabelMode::Loose]);
    assert_eq!(modes(2, 0)[1..], [strict; 3], "what is created, archived and deleted has that of the class");
}

fn format_admin_only(only: bool) -> &'static str {
    if only { "YES" } else { "NO" }
}

#[test]
fn loops_of_all_versions_are_decoded() {
    let idle = loops::decode_chunk_loop(&captured_response_to("3.0.117", "healthy", 514)).unwrap();
    assert_eq!(idle, ChunkLoop { started: None, ended: None, copied: 0, moved: 0, deleted: 0, left_undone: Some(0) });
    let busy = loops::decode_chunk_loop(&captured_response_to("3.0.117", "one-stopped-one-killed", 514)).unwrap();
    assert_eq!((busy.ended, busy.deleted, busy.moved, busy.left_undone), (Some(1_795_346_838), 2, 2, Some(9)));
    // fields in the order of MooseFS's own ChunkTestInfo96, each with its place as value
    let numbered: Vec<u8> = (0..24_u32).flat_map(u32::to_be_bytes).collect();
    let four = loops::decode_chunk_loop(&numbered).unwrap();
    assert_eq!((four.ended, four.deleted, four.copied, four.moved), (Some(1), (4..=11).sum(), (12..=20).sum(), 23));
    assert!(loops::decode_chunk_loop(&numbered[..92]).is_err());
    let two = loops::decode_chunk_loop(&numbered[..60]).unwrap();
    assert_eq!((two.copied, two.moved, two.deleted, two.left_undone), (10, 12, 2 + 4 + 6 + 8, Some(3 + 5 + 7 + 9 + 11)));

    let check = loops::decode_file_check_loop(&captured_response_to("4.59.2", "healthy", 512)).unwrap();
    assert_eq!((check.started, check.ended, check.files, check.messages.len()), (None, Some(1_795_346_853), 0, 0));
    let mut payload: Vec<u8> = (1..=8_u32).flat_map(u32::to_be_bytes).collect();
    let words = "currently unavailable chunk\n".repeat(30);
    payload.extend(u32::try_from(words.len()).unwrap().to_be_bytes());
    payload.extend(words.as_bytes());
    let check = loops::decode_file_check_loop(&payload).unwrap();
    assert_eq!((check.files, check.missing_files, check.chunks, check.missing_chunks, check.messages.len()), (3, 5, 6, 8, 20));
}

/// Uses the layout that the length and the start of a capture prove: two quotas, on `/proj` and `/ec`, take 212 bytes. The first is in its
/// grace period.
#[test]
fn soft_and_hard_quotas_are_decoded() {
    let mut payload = Vec::new();
    for (path, grace, flags, over, left) in
        [("/proj", 604_800_u32, 0b0101_0001_u8, 0, 604_793_u32), ("/ec", 0, 0, 0, u32::MAX), ("/full", 60, 1, 3, 0)]
    {
        payload.extend(2_u32.to_be_bytes());
        payload.extend(u32::try_from(path.len()).unwrap().to_be_bytes());
        payload.extend(path.as_bytes());
        payload.extend(grace.to_be_bytes());
        payload.extend([over, flags]);
        payload.extend(left.to_be_bytes());
        for base in [10_u32, 20, 15] {
            payload.extend(base.to_be_bytes());
            payload.extend((1..=3_u64).flat_map(|n| (u64::from(base) * 10 + n).to_be_bytes()));
        }
    }
    assert_eq!(payload.len(), 212 + 107);
    let quotas = quotas::decode_quotas(&payload, Some(1_000_000)).unwrap();
    assert_eq!(quotas.iter().map(|q| q.path.as_str()).collect::<Vec<_>>(), ["/ec", "/full", "/proj"]);
    assert_eq!(
        (quotas[0].state.grace, quotas[0].since, quotas[0].exceeded, quotas[0].state.max_used_fraction()),
        (None, None, false, None)
    );
    assert_eq!((quotas[1].blocked_in, quotas[1].since, quotas[1].exceeded), (Some(0), None, true));
    assert_eq!(quotas[1].state.grace, None, "that is the master's own");
    let proj = &quotas[2];
    assert_eq!((proj.state.grace, proj.since, proj.exceeded, proj.blocked_in), (Some(604_800), Some(999_993), true, Some(604_793)));
    assert_eq!(proj.state.inodes, QuotaUsage { used: 15, soft: Some(10), hard: Some(20) });
    assert_eq!(proj.state.length, QuotaUsage { used: 151, soft: None, hard: None });
    assert_eq!(proj.state.size, QuotaUsage { used: 152, soft: None, hard: Some(202) });
    assert_eq!(proj.state.max_used_fraction(), Some(1.5));
}

#[test]
fn only_the_first_missing_chunks_are_retained() {
    let entry: Vec<u8> = [7_u64.to_be_bytes().as_slice(), &8_u32.to_be_bytes(), &9_u32.to_be_bytes()].concat();
    let many = missing::decode_missing_summary(&entry.repeat(250)).unwrap();
    assert_eq!((many.listed, many.first.len()), (250, 100));
    assert_eq!(many.first[99], MissingChunk { chunk: 7, inode: 8, index: 9 });
    assert!(missing::decode_missing_summary(&entry[..15]).is_err());
}

#[test]
fn missing_chunks_name_their_files() {
    for version in VERSIONS {
        let mut replay = ReplayPeer::new(version, "one-stopped-one-killed");
        let entry = |chunk: u64, inode: u32| [chunk.to_be_bytes().as_slice(), &inode.to_be_bytes(), &[0; 4]].concat();
        let place = |inode: u32, path: &[u8]| {
            let sizes = [inode, path.len() as u32 + 4, path.len() as u32];
            [sizes.map(u32::to_be_bytes).concat(), path.to_vec()].concat()
        };
        let hex = |bytes: Vec<u8>| bytes.iter().map(|b| format!("{b:02x}")).collect::<String>();
        replay.messages.retain(|m| m["command"] != 544);
        for (command, request, response) in [
            (544, String::new(), [entry(7, 5), entry(8, 5), entry(9, 6)].concat()),
            (536, "0000000500000006".to_owned(), [place(5, b"db/two\nlines"), place(6, b"./TRASH (db/old)")].concat()),
        ] {
            replay.messages.push(serde_json::json!({ "command": command, "payload": request, "data": hex(response) }));
        }
        let stats = MasterClient::query_report(&mut replay).unwrap().optional_stats;
        assert_eq!(stats.missing.unwrap().listed, 3, "{version}");
        assert_eq!(stats.missing_files, ["/db/two?lines"], "each once, without what is deleted: {version}");
    }
}

#[test]
fn unknown_layout_is_recorded_and_the_rest_is_reported() {
    let mut replay = ReplayPeer::new("3.0.117", "healthy");
    for m in replay.messages.iter_mut().filter(|m| m["command"] == 514) {
        m["data"] = "0102".into();
    }
    let report = MasterClient::query_report(&mut replay).unwrap();
    assert_eq!(report.optional_stats.decode_errors, ["CHUNKSTEST_INFO: cannot read the answer of 2 bytes: 60, 72 or 96 bytes expected"]);
    assert!(report.optional_stats.chunk_loop.is_none() && report.optional_stats.classes.is_some());
}
