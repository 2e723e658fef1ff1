//! Tests the two readers of metadata directories, the library and the node program, on directories
//! that real masters and metaloggers of MooseFS 3.0.117 left. Both must agree, also on damaged
//! directories. Start with [`read_with_both`].

use std::fs;
use std::os::unix::fs::FileExt;
use std::path::{Path, PathBuf};
use std::process::Command;

use mfsctl::archive::read_metadata_directory;
use mfsctl::workflow::backup::download::scan_metadata_directory;
use moosefs::metadata::{
    ChangeRange, ChangelogTail, FileSummary, MetadataDirectory, MetadataFileKind,
    best_restore_source,
};
use proptest::prelude::*;
use proptest::test_runner::FileFailurePersistence;
use remote::local::LocalTransport;
use tempfile::TempDir;

/// The metadata id of the cluster from which the fixtures come.
const METADATA_ID: u64 = 0x6b02_c020_d883_eb1c;

fn fixture_dir(name: &str) -> PathBuf {
    Path::new(env!("CARGO_MANIFEST_DIR")).join("tests/fixtures/metadata-dirs").join(name)
}

/// Copies a fixture into a temporary directory, where a test can damage it.
fn copy_fixture(name: &str) -> TempDir {
    let dir = tempfile::tempdir().unwrap();
    for entry in fs::read_dir(fixture_dir(name)).unwrap() {
        let entry = entry.unwrap();
        fs::write(dir.path().join(entry.file_name()), fs::read(entry.path()).unwrap()).unwrap();
    }
    dir
}

/// Reads a metadata directory by running the node program.
fn read_with_node_program(dir: &Path) -> MetadataDirectory {
    scan_metadata_directory(&mut LocalTransport::new("n"), dir.to_str().unwrap()).unwrap()
}

/// Reads a metadata directory with the library and with the node program, asserts that they agree,
/// and returns the result.
fn read_with_both(dir: &Path) -> MetadataDirectory {
    let read = read_metadata_directory(dir).unwrap();
    assert_eq!(read_with_node_program(dir), read);
    read
}

#[test]
fn the_program_and_the_library_agree() {
    for name in ["m1.clean1", "m1.crash1", "m1.crash2", "ml1.crash2", "ml2.crash2"] {
        assert!(read_with_both(&fixture_dir(name)).present, "{name}");
    }
    assert!(!read_with_both(Path::new("/no/such/directory")).present);
}

#[test]
fn shellcheck_finds_nothing() {
    let dir = Path::new(env!("CARGO_MANIFEST_DIR")).join("playbooks/files/mfs-metadata");
    for (script, shell) in
        [("program.sh", "sh"), ("scratch.sh", "sh"), ("state.sh", "sh"), ("pin.sh", "bash")]
    {
        let out = Command::new("shellcheck")
            .args(["-s", shell])
            .arg(dir.join(script))
            .output()
            .expect("shellcheck: install the package shellcheck");
        assert!(out.status.success(), "{}", String::from_utf8_lossy(&out.stdout));
    }
}

#[test]
fn real_directories_restore_to_the_expected_versions() {
    for (name, base, version, next) in [
        ("m1.clean1", "metadata.mfs", 125, 125),
        ("m1.crash1", "metadata.mfs.back", 1, 123),
        ("m1.crash2", "metadata.mfs.back", 125, 203),
        ("ml2.crash2", "metadata_ml.mfs.back", 125, 203),
    ] {
        let best = read_with_both(&fixture_dir(name)).best_candidate().unwrap();
        assert_eq!(
            (best.base.as_str(), best.version, best.next_version),
            (base, version, next),
            "{name}"
        );
        assert!(
            best.contiguous
                && best.torn.is_empty()
                && best.doubtful.is_empty()
                && best.missing.is_none(),
            "{name}"
        );
        assert_eq!(best.id, Some(METADATA_ID), "{name}");
    }

    // The metalogger of a new cluster has every change, but no metadata to begin from.
    let without = read_with_both(&fixture_dir("ml1.crash2"));
    assert_eq!(without.best_candidate(), None);
    assert_eq!(without.scanned_changelogs().map(|(_, log)| log.lines).sum::<u64>(), 202);
}

#[test]
fn both_readers_detect_the_same_changelog_damage() {
    let whole = fs::read(fixture_dir("m1.crash2").join("changelog.0.mfs")).unwrap();
    let cut = whole.len();
    let with = |tail: &[u8]| [&whole[..], tail].concat();
    let without_line = |number: usize| {
        let lines: Vec<&[u8]> = whole.split_inclusive(|b| *b == b'\n').collect();
        [&lines[..number - 1], &lines[number..]].concat().concat()
    };
    let log = |bytes: &[u8]| {
        let dir = copy_fixture("m1.crash2");
        fs::write(dir.path().join("changelog.0.mfs"), bytes).unwrap();
        let read = read_with_both(dir.path());
        let FileSummary::Changelog(log) = read.file("changelog.0.mfs").unwrap().content.clone()
        else {
            panic!("no changelog")
        };
        (log, read.best_candidate().unwrap())
    };

    for (tail, kind) in [
        (&b"203: 17953424"[..], ChangelogTail::Torn),
        (b"203: 1795342444|WRITE(1)", ChangelogTail::Torn),
        (b"garbage\n", ChangelogTail::Torn),
        (b"\n", ChangelogTail::Torn),
        (b"\0\0\0\0", ChangelogTail::Nul),
        (b"203: 1795342444|WRI\0\0TE(1)\n", ChangelogTail::Nul),
        (b"203: 1795342444|WRITE(1,\0\0)\n", ChangelogTail::Nul),
        (b"gar\0bage\n203: 1", ChangelogTail::Nul),
    ] {
        let (log, best) = log(&with(tail));
        assert_eq!(
            (log.tail, log.valid_length, log.last.unwrap().id),
            (kind, cut as u64, 202),
            "{}",
            String::from_utf8_lossy(tail)
        );
        assert_eq!((best.next_version, best.torn), (203, vec!["changelog.0.mfs".to_owned()]));
    }

    let (torn, best) = log(&whole[..whole.len() - 1]);
    assert_eq!(
        (torn.tail, torn.last.unwrap().id, best.next_version),
        (ChangelogTail::Torn, 201, 202)
    );

    let (gap, best) = log(&without_line(150));
    assert_eq!(
        (gap.gaps, gap.missing, best.next_version),
        (1, vec![ChangeRange { from: 150, to: 150 }], 150)
    );
    assert_eq!(
        (best.contiguous, best.missing, best.last),
        (false, Some(ChangeRange { from: 150, to: 150 }), None)
    );

    let (inside, best) = log(&[&whole[..5300], b"\0\0\0", &whole[5303..]].concat());
    assert_eq!((inside.damaged, inside.gaps, inside.tail), (1, 1, ChangelogTail::Clean));
    assert_eq!(best.doubtful, ["changelog.0.mfs"]);
    let (twice, best) = log(&[&whole[..], &whole[..]].concat());
    assert_eq!((twice.disordered, twice.blocks.len(), twice.lines), (1, 2, 404));
    assert_eq!(best.doubtful, ["changelog.0.mfs"]);

    let (_, best) = log(&[&whole[..], &whole[..], b"203: 17"].concat());
    assert_eq!((best.doubtful.len(), best.torn.len()), (1, 1), "the end hides nothing before it");
    let (empty, best) = log(b"");
    assert_eq!((empty.first, empty.tail, best.next_version), (None, ChangelogTail::Clean, 125));

    let (long, _) =
        log(&with(format!("203: 1|WRITE({})\n204: 1|WRITE(1)\n", "x".repeat(200_100)).as_bytes()));
    assert_eq!((long.damaged, long.last.unwrap().id, long.gaps), (1, 204, 1));
}

/// A 64 KiB extended attribute is written as up to 196,608 characters.
#[test]
fn a_line_with_a_large_attribute_is_valid_but_a_longer_one_is_not() {
    let dir = tempfile::tempdir().unwrap();
    let line = |id: u64, length: usize| {
        format!("{id}: 1795342444|SETXATTR(1,user.a,{},0)\n", "%00".repeat(length / 3))
    };
    let read = |text: &str| {
        fs::write(dir.path().join("changelog.0.mfs"), text).unwrap();
        match &read_with_both(dir.path()).files[0].content {
            FileSummary::Changelog(log) => log.clone(),
            other => panic!("{other:?}"),
        }
    };
    let long = read(&(line(7, 96_000) + &line(8, 196_608) + &line(9, 3)));
    assert_eq!((long.lines, long.damaged, long.gaps), (3, 0, 0));
    assert_eq!(read(&(line(7, 3) + &line(8, 200_100) + &line(9, 3))).lines, 2);
}

#[test]
fn truncated_metadata_and_unrelated_files_are_ignored() {
    let dir = copy_fixture("m1.crash2");
    let back = fs::read(dir.path().join("metadata.mfs.back")).unwrap();
    fs::write(dir.path().join("metadata.mfs"), &back[..back.len() - 1]).unwrap();
    fs::write(dir.path().join("metadata.mfs.empty"), b"MFSM NEW").unwrap();
    fs::write(dir.path().join("metadata.mfs.back.tmp"), &back).unwrap();
    fs::write(dir.path().join("metadata with spaces|and\nmore"), b"x").unwrap();
    fs::write(dir.path().join("metadata.crc"), b"HEAD").unwrap();
    fs::create_dir(dir.path().join("changelog.7.mfs")).unwrap();
    let read = read_with_both(dir.path());
    assert_eq!(read.restore_candidates().len(), 2);
    assert_eq!(read.best_candidate().unwrap().base, "metadata.mfs.back");
    assert_eq!(read.file("metadata.mfs.empty").unwrap().kind, MetadataFileKind::Empty);
}

#[test]
fn a_sparse_file_of_terabytes_is_not_read() {
    let dir = copy_fixture("m1.crash2");
    let file = fs::OpenOptions::new().write(true).open(dir.path().join("changelog.0.mfs")).unwrap();
    file.set_len(4 << 40).unwrap_or_else(|_| file.set_len(9 << 30).unwrap());
    let started = std::time::Instant::now();
    for read in [read_with_node_program(dir.path()), read_metadata_directory(dir.path()).unwrap()] {
        assert!(
            matches!(read.file("changelog.0.mfs").unwrap().content, FileSummary::Unread(_)),
            "{read:?}"
        );
        assert_eq!(read.best_candidate().unwrap().doubtful, ["changelog.0.mfs"]);
    }
    assert!(started.elapsed().as_secs() < 60);
}

/// ZFS compresses, and reports fewer blocks than the size of a changelog needs. Holes have the same
/// effect here.
#[test]
fn a_changelog_with_fewer_blocks_than_bytes_is_read() {
    let dir = copy_fixture("m1.crash2");
    let path = dir.path().join("changelog.0.mfs");
    let whole = fs::metadata(&path).unwrap().len();
    let file = fs::OpenOptions::new().write(true).open(&path).unwrap();
    for hole in 1..=1200 {
        file.write_all_at(b"\n", whole + hole * 65_536).unwrap();
    }
    let read = read_with_both(dir.path());
    let FileSummary::Changelog(log) = &read.file("changelog.0.mfs").unwrap().content else {
        panic!("{read:?}")
    };
    assert_eq!((log.valid_length, log.tail), (whole, ChangelogTail::Nul));
    assert_eq!(read.best_candidate().unwrap().next_version, 203);
}

#[test]
fn a_metalogger_agrees_with_its_master_but_a_diverged_copy_does_not() {
    let master = read_with_both(&fixture_dir("m1.crash2"));
    let logger = read_with_both(&fixture_dir("ml2.crash2"));
    // The master has changes 1 to 202 in one file, the metalogger 1 to 124 and 125 to 202.
    assert!(!master.conflicts_with(&logger, 1) && !master.conflicts_with(&master, 125));

    let other = copy_fixture("m1.crash2");
    let text = fs::read_to_string(other.path().join("changelog.0.mfs")).unwrap();
    fs::write(other.path().join("changelog.0.mfs"), text.replace("150: ", "150: 1")).unwrap();
    assert!(master.conflicts_with(&read_with_both(other.path()), 125));
    // A start of the master may have omitted the end of a write.
    let with = |change: &str| {
        fs::write(
            other.path().join("changelog.0.mfs"),
            text.replace("|UNLOCK(16)\n", &format!("|{change}\n")),
        )
        .unwrap();
        read_with_both(other.path())
    };
    assert!(!master.conflicts_with(&with("ACCESS(1)"), 125));
    // It may also have omitted a chunk that it learnt of.
    assert!(!with("CHUNKADD(16,1,1795947733)").conflicts_with(&with("ACCESS(1)"), 125));
}

#[test]
fn the_best_of_several_directories_is_chosen() {
    let crash = read_with_both(&fixture_dir("m1.crash2"));
    let clean = read_with_both(&fixture_dir("m1.clean1"));
    let logger = read_with_both(&fixture_dir("ml2.crash2"));
    let all = [clean.clone(), crash.clone(), logger.clone()];
    let (from, restore_point) = best_restore_source(&all, Some(METADATA_ID)).unwrap();
    assert_eq!((from.path.as_str(), restore_point.next_version), (crash.path.as_str(), 203));
    assert!(best_restore_source(&all, Some(1)).is_none());
    // An incomplete last line counts against a copy, because it is unknown what was cut off.
    let torn = copy_fixture("m1.crash2");
    let mut bytes = fs::read(torn.path().join("changelog.0.mfs")).unwrap();
    bytes.extend(b"203: 17");
    fs::write(torn.path().join("changelog.0.mfs"), bytes).unwrap();
    let all = [read_with_both(torn.path()), logger.clone()];
    assert_eq!(best_restore_source(&all, Some(METADATA_ID)).unwrap().0.path, logger.path);
}

/// The changelogs have several thousand lines and cross block boundaries. An old one need not be
/// read.
#[test]
fn long_changelogs_are_split_into_blocks_and_unneeded_ones_are_skipped() {
    let dir = copy_fixture("m1.crash2");
    let line =
        |id: u64| format!("{id}: {}|WRITE({},0,1,{id},0):{id}\n", 1_795_342_932 + id / 50, id % 97);
    let write = |name: &str, ids: std::ops::RangeInclusive<u64>| {
        fs::write(dir.path().join(name), ids.map(line).collect::<String>()).unwrap()
    };
    write("changelog.1.mfs", 203..=3_456);
    write("changelog.0.mfs", 3_457..=9_999);
    let read = read_with_both(dir.path());
    assert_eq!(read.best_candidate().unwrap().next_version, 125, "what was in changelog.0 is gone");
    let blocks: Vec<ChangeRange> =
        read.scanned_changelogs().flat_map(|(_, log)| log.blocks.iter().map(|b| b.range)).collect();
    assert_eq!(blocks.len(), 7 + 4);
    assert_eq!(
        (blocks[0], blocks[1]),
        (ChangeRange { from: 3_457, to: 3_999 }, ChangeRange { from: 4_000, to: 4_999 })
    );

    let mut newer = fs::read(dir.path().join("metadata.mfs.back")).unwrap();
    newer.splice(8..16, 9_000_u64.to_be_bytes());
    fs::write(dir.path().join("metadata.mfs.back"), newer).unwrap();
    let needed = read_with_node_program(dir.path());
    assert_eq!(
        needed.file("changelog.1.mfs").unwrap().content,
        FileSummary::EndsOnly(ChangeRange { from: 203, to: 3_456 })
    );
    let best = needed.best_candidate().unwrap();
    assert_eq!(
        (best.version, best.next_version, best.changelogs),
        (9_000, 10_000, vec!["changelog.0.mfs".to_owned()])
    );
}

/// Generates a fragment of a changelog: mostly a valid line, and otherwise random bytes, NUL bytes
/// or a malformed line.
fn changelog_fragment() -> impl Strategy<Value = Vec<u8>> {
    prop_oneof![
        6 => (1_u64..60, 0_u64..3, "[A-Z]{1,6}", "[a-z0-9,]{0,9}").prop_map(|(id, time, op, args)| format!("{id}: {time}|{op}({args})\n").into_bytes()),
        2 => Just(b"7: 1|SETMETAID(7710936759315720988)\n".to_vec()),
        1 => prop::collection::vec(any::<u8>(), 0..12),
        1 => Just(vec![0; 5]),
        1 => "[0-9]{1,17}: [0-9]{1,17}\\|A\\(\\)\n?".prop_map(String::into_bytes),
        1 => "[0-9:| A(\n]{0,14}".prop_map(String::into_bytes),
    ]
}

proptest! {
    #![proptest_config(ProptestConfig {
        cases: 64,
        max_shrink_iters: 200,
        failure_persistence: Some(Box::new(FileFailurePersistence::WithSource("proptest-regressions"))),
        ..ProptestConfig::default()
    })]
    #[test]
    fn both_readers_agree_on_any_changelog(pieces in prop::collection::vec(changelog_fragment(), 0..12), header in prop::collection::vec(any::<u8>(), 0..40)) {
        let dir = tempfile::tempdir().unwrap();
        fs::write(dir.path().join("changelog.3.mfs"), pieces.concat()).unwrap();
        fs::write(dir.path().join("metadata.mfs"), header).unwrap();
        read_with_both(dir.path());
    }
}
