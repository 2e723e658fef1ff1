//! Tests the metadata check before each start, on data directories that real masters of MooseFS
//! 3.0.117 left behind. Start with [`run_start_check`].

use std::fs;
use std::net::SocketAddrV4;
use std::path::Path;

use crate::ha::sandbox::{MasterSandbox, lossy_text};

/// Returns a promoted master whose mfsmaster is not started yet, with the data directory `fixture`
/// from `tests/fixtures/metadata-dirs`.
pub fn master_with_fixture(fixture: &str) -> MasterSandbox {
    with_metadata_fixture(MasterSandbox::without_witnesses("node1"), fixture)
}

/// Like [`master_with_fixture`], but for an existing sandbox.
pub fn with_metadata_fixture(node: MasterSandbox, fixture: &str) -> MasterSandbox {
    node.set_serving();
    node.write("unit", "inactive\n");
    let from = Path::new(env!("CARGO_MANIFEST_DIR"))
        .join("../../tests/fixtures/metadata-dirs")
        .join(fixture);
    for entry in fs::read_dir(from).unwrap() {
        let entry = entry.unwrap();
        fs::write(node.path("data/mfs").join(entry.file_name()), fs::read(entry.path()).unwrap())
            .unwrap();
    }
    node
}

/// Runs `mfs-ha before-master`. Returns mfsmaster's start option, which is empty for a plain start,
/// or the reason why the start is refused.
pub fn run_start_check(node: &MasterSandbox) -> Result<String, String> {
    let out = node.run_ha(&["before-master"]);
    if out.status.success() {
        Ok(node.read("run/start-option").trim().to_owned())
    } else {
        Err(node.read("run/refused"))
    }
}

/// Replaces the content of `file` in mfsmaster's data directory with the result of `edit`.
pub fn edit_data_file(node: &MasterSandbox, file: &str, edit: impl Fn(Vec<u8>) -> Vec<u8>) {
    let path = node.path("data/mfs").join(file);
    fs::write(&path, edit(fs::read(&path).unwrap())).unwrap();
}

/// Replaces the chunkservers of the fixture `m1.crash2` with `servers`. A start asks them about
/// operations in progress, and the fixture's own addresses are not on this machine.
pub fn set_known_chunkservers(node: &MasterSandbox, servers: &[SocketAddrV4]) {
    edit_data_file(node, "metadata.mfs.back", |all| {
        let at = all.windows(8).position(|w| w == b"CSDB 1.3").unwrap() + 8;
        let length =
            usize::try_from(u64::from_be_bytes(all[at..at + 8].try_into().unwrap())).unwrap();
        let mut section = u32::try_from(servers.len()).unwrap().to_be_bytes().to_vec();
        for (id, server) in (1_u16..).zip(servers) {
            section.extend(server.ip().octets());
            section.extend(server.port().to_be_bytes());
            section.extend(id.to_be_bytes());
            section.extend([0; 5]);
        }

        [&all[..at], &(section.len() as u64).to_be_bytes(), &section, &all[at + 8 + length..]]
            .concat()
    });

    let log = node.read("data/mfs/changelog.0.mfs");
    let kept = |l: &str| {
        l.split_once("|CSDBOP(").map_or(l.to_owned(), |(head, _)| format!("{head}|IDLE()"))
    };
    node.write(
        "data/mfs/changelog.0.mfs",
        &log.lines().map(|l| kept(l) + "\n").collect::<String>(),
    );
}

/// Returns the sorted names of the files in all quarantine directories on the volume.
pub fn quarantined_files(node: &MasterSandbox) -> Vec<String> {
    let Ok(sets) = fs::read_dir(node.path("data/.mfs-ha")) else { return Vec::new() };
    let files = sets
        .flatten()
        .filter(|set| set.path().is_dir())
        .flat_map(|set| fs::read_dir(set.path()).unwrap().flatten());
    let mut names: Vec<String> =
        files.map(|f| f.file_name().to_string_lossy().into_owned()).collect();
    names.sort();
    names
}

/// Runs `mfs-ha exec-master`, and returns the arguments that mfsmaster gets after its configuration
/// file.
fn mfsmaster_arguments(node: &MasterSandbox) -> String {
    let output = node.ha_stdout(&["exec-master"]);
    let prefix = format!("mfsmaster -c {} ", node.path("etc/mfsmaster.cfg").display());
    output.trim().strip_prefix(&prefix).unwrap_or_else(|| panic!("{output}")).to_owned()
}

#[test]
fn start_after_a_clean_stop_needs_no_option() {
    let node = master_with_fixture("m1.clean1");
    assert_eq!(run_start_check(&node), Ok(String::new()));
    assert_eq!(quarantined_files(&node), Vec::<String>::new());
    assert_eq!(mfsmaster_arguments(&node), "-f start");
}

/// A package installs such a file in place of a lost configuration. mfsmaster would then serve an
/// empty file system.
#[test]
fn start_is_refused_if_the_configuration_names_another_data_directory() {
    let node = master_with_fixture("m1.clean1");
    let cfg = node.read("etc/mfsmaster.cfg");
    for other in ["# DATA_PATH = /var/lib/mfs\n", "DATA_PATH = /var/lib/mfs\n", ""] {
        node.write("etc/mfsmaster.cfg", other);
        let refusal = run_start_check(&node).unwrap_err();
        assert!(refusal.contains("would serve another file system"), "{other}: {refusal}");
    }

    std::os::unix::fs::symlink(node.path("data/mfs"), node.path("link")).unwrap();
    for same in ["data/mfs/", "data//mfs", "data/mfs\r", "link"] {
        let written = cfg.replacen("data/mfs\n", &format!("{same}\n"), 1);
        node.write("etc/mfsmaster.cfg", &written);
        assert!(written != cfg, "{same:?}: {}", node.read("run/refused"));
        assert!(
            run_start_check(&node) == Ok(String::new()),
            "{same:?}: {}",
            node.read("run/refused")
        );
    }
}

/// Another program may have filled it.
#[test]
fn start_option_is_correct_although_the_run_directory_is_full() {
    for (state, option) in [("m1.clean1", ""), ("m1.crash1", "-a ")] {
        let node = master_with_fixture(state);
        let output = node.run_with_full_run_dir("", "$HA before-master && $HA exec-master");
        assert_eq!(
            output,
            format!("mfsmaster -c {} {option}-f start\n", node.path("etc/mfsmaster.cfg").display()),
            "{state}"
        );
    }
}

#[test]
fn start_after_a_crash_uses_option_a_and_keeps_copies() {
    for state in ["m1.crash1", "m1.crash2"] {
        let node = master_with_fixture(state);
        assert_eq!(run_start_check(&node), Ok("-a".to_owned()), "{state}");
        assert!(quarantined_files(&node).contains(&"changelog.0.mfs".to_owned()));
        assert!(quarantined_files(&node).contains(&"metadata.mfs.back".to_owned()));
        assert_eq!(mfsmaster_arguments(&node), "-a -f start");
    }

    let node = master_with_fixture("m1.crash2");
    let out = node.run_ha(&["before-master"]);
    assert!(
        lossy_text(&out.stderr)
            .contains("metadata.mfs.back at version 125 and changelogs up to version 203"),
        "{}",
        lossy_text(&out.stderr)
    );
}

#[test]
fn old_metadata_with_newer_changelogs_are_started_with_option_a() {
    let node = master_with_fixture("m1.crash2");
    let old = fs::read(node.path("data/mfs/metadata.mfs.back")).unwrap();
    fs::write(node.path("data/mfs/metadata.mfs"), old).unwrap();
    assert_eq!(run_start_check(&node), Ok("-a".to_owned()));
}

#[test]
fn newest_complete_metadata_file_is_chosen() {
    let node = master_with_fixture("m1.crash2");
    let whole = fs::read(node.path("data/mfs/metadata.mfs.back")).unwrap();
    let version =
        |bytes: &[u8], version: u64| [&bytes[..8], &version.to_be_bytes(), &bytes[16..]].concat();
    let starts_from = |from: &str| {
        let output = lossy_text(&node.run_ha(&["before-master"]).stderr);
        assert!(
            output.contains(&format!("metadata: {from} and changelogs up to ")),
            "{from}: {output}"
        );
    };

    let put =
        |name: &str, bytes: &[u8]| fs::write(node.path("data/mfs").join(name), bytes).unwrap();
    put("metadata.mfs.back.1", &version(&whole, 120));
    put("metadata.mfs.back.2", &version(&whole, 1 << 40));
    starts_from("metadata.mfs.back.2 at version 1099511627776");

    // A torn file is ignored, whatever version its header has.
    put("metadata.mfs.back.2", &version(&whole, 1 << 40)[..whole.len() - 1]);
    starts_from("metadata.mfs.back at version 125");
    put("metadata.mfs", &version(&whole, 130));
    for short in [&b""[..], b"MFSM", b"MFSM 2.0\0\0\0\0\0\0\x01", b"MFSM NEW"] {
        put("metadata.mfs.back.2", short);
        starts_from("metadata.mfs at version 130");
    }
}

/// Metaloggers and the warm standby can download only `metadata.mfs.back`.
#[test]
fn the_previous_save_replaces_one_that_a_power_cut_has_torn() {
    let node = master_with_fixture("m1.crash2");
    let last = node.path("data/mfs/metadata.mfs.back");
    let previous = node.path("data/mfs/metadata.mfs.back.1");
    let whole = fs::read(&last).unwrap();
    fs::write(&previous, &whole).unwrap();
    fs::write(&last, &whole[..whole.len() / 2]).unwrap();
    assert_eq!(run_start_check(&node), Ok("-a".to_owned()));
    assert!(fs::read(last).unwrap() == whole);
    assert!(fs::read(previous).unwrap() == whole);
    assert!(quarantined_files(&node).contains(&"metadata.mfs.back".to_owned()));
}

#[test]
fn only_the_last_three_sets_of_copies_are_kept() {
    let node = master_with_fixture("m1.crash2");
    for set in ["20200101T000001", "20200101T000002", "20200101T000003"] {
        fs::create_dir_all(node.path("data/.mfs-ha").join(set)).unwrap();
    }

    node.write("data/.mfs-ha/20200101Txyz", "not one of them");
    node.write("data/.mfs-ha/reserve", "");
    assert_eq!(run_start_check(&node), Ok("-a".to_owned()));
    let sets = node.list_dir("data/.mfs-ha");
    assert_eq!(sets.len(), 6, "{sets:?}");
    assert_eq!(&sets[..3], ["20200101T000002", "20200101T000003", "20200101Txyz"]);

    // The clock has gone back, so the new set has the oldest name. It is kept nevertheless.
    let node = master_with_fixture("m1.crash2");
    let later = ["29990101T000001", "29990101T000002", "29990101T000003"];
    later.iter().for_each(|set| fs::create_dir_all(node.path("data/.mfs-ha").join(set)).unwrap());
    assert_eq!(run_start_check(&node), Ok("-a".to_owned()));
    assert!(quarantined_files(&node).contains(&"changelog.0.mfs".to_owned()));
    assert!(node.exists("data/.mfs-ha/29990101T000003"));
}

/// With large metadata, the next hourly save needs the space that this file takes.
#[test]
fn partly_saved_metadata_file_is_not_kept() {
    let node = master_with_fixture("m1.crash2");
    node.write("data/mfs/metadata.mfs.back.tmp", "MFSM 2.0");
    assert_eq!(run_start_check(&node), Ok("-a".to_owned()));
    assert_eq!(
        quarantined_files(&node),
        ["changelog.0.mfs", "metadata.mfs.back", "metadata.mfs.back.1"]
    );
}

/// Each failed start creates another set, and only the first ones show the files as the crash left
/// them.
#[test]
fn no_set_of_copies_is_removed_while_mfsmaster_cannot_start() {
    let node = master_with_fixture("m1.crash2");
    let sets = ["20200101T000001", "20200101T000002", "20200101T000003"];
    sets.iter().for_each(|set| fs::create_dir_all(node.path("data/.mfs-ha").join(set)).unwrap());
    node.write("data/.mfs-ha/unreadable", "");
    assert_eq!(run_start_check(&node), Ok("-a".to_owned()));
    assert!(sets.iter().all(|set| node.path("data/.mfs-ha").join(set).exists()));
}

#[test]
fn new_file_system_needs_no_start_option() {
    let node = MasterSandbox::active_master();
    node.write("data/mfs/metadata.mfs", "MFSM NEW");
    assert_eq!(run_start_check(&node), Ok(String::new()));
}

#[test]
fn torn_tails_are_cut_and_kept() {
    for torn in [
        &b"203: 17953424"[..],
        b"\0\0\0\0\0\0",
        b"203: 1795342444|CRE\0\0\0",
        b"203: 1795342444|WRI\0\0TE(1)\n",
        b"garbage\n",
    ] {
        let node = master_with_fixture("m1.crash2");
        let whole = fs::read(node.path("data/mfs/changelog.0.mfs")).unwrap();
        edit_data_file(&node, "changelog.0.mfs", |mut bytes| {
            bytes.extend(torn);
            bytes
        });

        let result = run_start_check(&node);
        if torn.windows(2).any(|w| w == b"\0\0") && torn.ends_with(b")\n") {
            // The NULs are inside a line that otherwise looks complete, and that line must be cut
            // too.
            assert_eq!(fs::read(node.path("data/mfs/changelog.0.mfs")).unwrap(), whole, "{torn:?}");
        }

        assert_eq!(result, Ok("-a".to_owned()), "{torn:?}: {}", node.read("run/refused"));
        assert_eq!(fs::read(node.path("data/mfs/changelog.0.mfs")).unwrap(), whole);
        let cut = quarantined_files(&node)
            .into_iter()
            .find(|n| n.contains(".cut-at-"))
            .expect("the tail is kept");
        assert_eq!(cut, format!("changelog.0.mfs.cut-at-{}", whole.len()));

        let saved_tail = fs::read_dir(node.path("data/.mfs-ha"))
            .unwrap()
            .flatten()
            .find_map(|d| fs::read(d.path().join(&cut)).ok());
        assert_eq!(saved_tail.unwrap(), torn);
    }
}

#[test]
fn start_is_refused_without_metadata_or_with_only_the_empty_template() {
    let node = MasterSandbox::active_master();
    assert!(run_start_check(&node).unwrap_err().contains("no valid metadata"));
    assert!(node.read("run/refused.codes").starts_with("restore-metadata no valid metadata"));
    node.write("data/mfs/metadata.mfs.empty", "MFSM NEW");
    assert!(run_start_check(&node).unwrap_err().contains("EMPTY file system"));
}

#[test]
fn empty_template_next_to_real_metadata_is_quarantined() {
    let node = master_with_fixture("m1.crash2");
    node.write("data/mfs/metadata.mfs.empty", "MFSM NEW");
    assert_eq!(run_start_check(&node), Ok("-a".to_owned()));
    assert!(!node.exists("data/mfs/metadata.mfs.empty"));
    assert!(quarantined_files(&node).contains(&"metadata.mfs.empty".to_owned()));
}

#[test]
fn torn_metadata_file_is_quarantined_and_the_previous_one_is_used() {
    let node = master_with_fixture("m1.crash2");
    let back = fs::read(node.path("data/mfs/metadata.mfs.back")).unwrap();
    fs::write(node.path("data/mfs/metadata.mfs"), &back[..back.len() / 2]).unwrap();
    assert_eq!(run_start_check(&node), Ok("-a".to_owned()));
    assert!(!node.exists("data/mfs/metadata.mfs"));
    assert!(quarantined_files(&node).contains(&"metadata.mfs".to_owned()));
}

/// Each case is a version of mfsmaster, changes that it writes but cannot replay, and their
/// corrected form.
const UNREPLAYABLE_CHANGES: &[(&str, &[&str], &[&str])] = &[
    ("3.0.118", &["REPAIR(37,0):1", "REPAIR(36,0):0"], &["ACCESS(37)", "REPAIR(36,0):0"]),
    ("3.0.115", &["SESDEL(1)", "FLOCK(37,1,5,U)"], &["FLOCK(37,1,5,U)", "SESDEL(1)"]),
    (
        "4.59.2",
        &["POSIXLOCK(37,2,6,W,0,9,9)", "SESDEL(1)"],
        &["SESDEL(1)", "POSIXLOCK(37,2,6,W,0,9,9)"],
    ),
    (
        "3.0.117",
        &["SNAPSHOT(3,4,[5],0,0,500,[100,0,20],18):3,0,0,0,0,2", "ACCESS(1)"],
        &["SNAPSHOT(3,4,[5],0,0,500,[0100,0,020],18):3,0,0,0,0,2", "ACCESS(1)"],
    ),
    // A file is repaired and then replaced. The deletion of its chunk names the version that the
    // repair set.
    (
        "3.0.114",
        &[
            "CHUNKDEL(17,1)",
            "REPAIR(37,0):1",
            "CHUNKDEL(18,1)",
            "CHUNKADD(18,1,1795942933)",
            "CHUNKADD(19,1,1795942933)",
        ],
        &["CHUNKDEL(17,1)", "ACCESS(37)", "ACCESS(1)", "ACCESS(1)", "CHUNKADD(19,1,1795942933)"],
    ),
    (
        "4.59.2",
        &["POSIXLOCK(37,2,6,W,0,9,9)", "FLOCK(36,1,5,U)", "SESDEL(1)"],
        &["FLOCK(36,1,5,U)", "SESDEL(1)", "POSIXLOCK(37,2,6,W,0,9,9)"],
    ),
    // A client that has gone held both kinds of lock.
    (
        "3.0.118",
        &["FLOCK(37,1,5,U)", "POSIXLOCK(38,2,6,W,0,9,9)", "FLOCK(39,1,5,U)", "SESDEL(1)"],
        &["FLOCK(37,1,5,U)", "FLOCK(39,1,5,U)", "SESDEL(1)", "POSIXLOCK(38,2,6,W,0,9,9)"],
    ),
    (
        "3.0.97",
        &["SESDEL(1)", "FLOCK(37,1,5,U)", "POSIXLOCK(38,2,6,W,0,9,9)", "FLOCK(39,1,5,U)"],
        &["FLOCK(37,1,5,U)", "FLOCK(39,1,5,U)", "SESDEL(1)", "POSIXLOCK(38,2,6,W,0,9,9)"],
    ),
    (
        "4.57.5",
        &[
            "FLOCK(37,1,5,W)",
            "ACCESS(1)",
            "FLOCK(37,2,6,R)",
            "FLOCK(37,1,5,U)",
            "FLOCK(37,2,6,U)",
            "FLOCK(37,1,5,W)",
        ],
        &[
            "FLOCK(37,1,5,R)",
            "ACCESS(1)",
            "FLOCK(37,2,6,R)",
            "FLOCK(37,1,5,U)",
            "FLOCK(37,2,6,U)",
            "FLOCK(37,1,5,W)",
        ],
    ),
    (
        "3.0.103",
        &["CHUNKADD(99,0,0)", "CHUNKDEL(99,0)", "SETFILECHUNK(37,0,0)"],
        &["1795342932|CHUNKADD(99,0,1795342932)", "CHUNKDEL(99,0)", "REPAIR(37,0):0"],
    ),
    ("2.0.91", &["SETFILECHUNK(37,0,0)"], &["REPAIR(37,0):0"]),
    (
        "3.0.97",
        &["ARCHCHG(37,0,1):1,1,0", "ARCHCHG(36,0,1):2,0,0"],
        &["ACCESS(1)", "ARCHCHG(36,0,1):2,0,0"],
    ),
];

/// Formats `changes` as changelog lines that follow those of the fixture `m1.crash2`.
fn number_changes(changes: &[&str]) -> String {
    let line = |(n, change): (u32, &&str)| {
        format!("{n}: {}{change}\n", if change.contains('|') { "" } else { "1795342933|" })
    };
    (203..).zip(changes).map(line).collect()
}

/// Returns a master with the fixture `m1.crash2` followed by `changes`, whose mfsmaster reports
/// `version`.
fn crashed_master_with_changes(version: &str, changes: &[&str]) -> MasterSandbox {
    let node = master_with_fixture("m1.crash2");
    node.write("bin/mfsmaster", &format!("#!/bin/sh\necho 'version: {version}-1 ; build: 1341'\n"));
    edit_data_file(&node, "changelog.0.mfs", |log| {
        [&log[..], number_changes(changes).as_bytes()].concat()
    });
    node
}

#[test]
fn changes_that_mfsmaster_cannot_replay_are_corrected_after_a_refusal() {
    for (version, changes, corrected) in UNREPLAYABLE_CHANGES {
        let node = crashed_master_with_changes(version, changes);
        let before = node.read("data/mfs/changelog.0.mfs");
        assert_eq!(run_start_check(&node), Ok("-a".to_owned()), "{version}");
        assert_eq!(
            node.read("data/mfs/changelog.0.mfs"),
            before,
            "mfsmaster has not refused it yet"
        );

        node.write("data/.mfs-ha/unreadable", "");
        assert_eq!(run_start_check(&node), Ok("-a".to_owned()), "{version}");
        let log = node.read("data/mfs/changelog.0.mfs");
        assert!(log.ends_with(&number_changes(corrected)), "{version}: {log}");
        assert!(quarantined_files(&node).contains(&"changelog.0.mfs.unmended".to_owned()));

        // Another start finds nothing to do.
        assert_eq!(run_start_check(&node), Ok("-a".to_owned()), "{version}");
        assert_eq!(node.read("data/mfs/changelog.0.mfs"), log);
    }
}

/// An example is the end of a write to a chunk that was deleted in the meantime.
#[test]
fn refused_change_without_a_known_correction_is_left_out() {
    for change in ["UNLOCK(99)", "ARCHCHG(37,0,1):1,0,0", "FLOCK(37,2,6,R)"] {
        let node =
            crashed_master_with_changes("3.0.118", &["REPAIR(37,0):1", change, "UNLOCK(98)"]);
        for left in [change, "ACCESS(1)"] {
            // Quarantine directories are named after the current second.
            fs::remove_dir_all(node.path("data/.mfs-ha")).unwrap_or_default();
            fs::create_dir(node.path("data/.mfs-ha")).unwrap();
            node.write("data/.mfs-ha/unreadable", &format!("204: 1795342933|{change}\n"));
            assert_eq!(run_start_check(&node), Ok("-a".to_owned()), "{change}");
            let log = node.read("data/mfs/changelog.0.mfs");
            assert!(log.ends_with(&number_changes(&["ACCESS(37)", left, "UNLOCK(98)"])), "{log}");
        }
    }
}

#[test]
fn changelog_is_unchanged_if_there_is_no_space_to_correct_it() {
    let node = crashed_master_with_changes("3.0.118", &["REPAIR(37,0):1"]);
    let log = node.read("data/mfs/changelog.0.mfs");
    let refused = "mkdir \"$S/data/.mfs-ha\"; : >\"$S/data/.mfs-ha/unreadable\"; $HA before-master \
                   2>&1; cat \"$S/data/mfs/changelog.0.mfs\"";
    let output = node.run_with_full_dir("data", 256, refused);
    assert!(output.contains("cannot be rewritten"), "{output}");
    assert!(output.ends_with(&log), "{output}");
}

#[test]
fn changes_that_mfsmaster_can_replay_are_not_corrected() {
    let chunks = [
        "REPAIR(37,0):1",
        "CHUNKDEL(18,1)",
        "CHUNKADD(99,0,0)",
        "SETFILECHUNK(36,0,0)",
        "ARCHCHG(35,0,1):1,1,0",
    ];
    let copies = [
        "SNAPSHOT(3,4,x,0,0,500,[100],18):3,0,0,0,0,2",
        "SNAPSHOT(3,4,y,0,0,0,[0],18):3,0,0,0,0,2",
    ];
    let locks = [
        "POSIXLOCK(37,2,6,W,0,9,9)",
        "FLOCK(37,1,5,W)",
        "FLOCK(37,1,5,U)",
        "FLOCK(37,2,6,R)",
        "FLOCK(37,3,7,R)",
    ];

    for (version, changes) in [
        ("4.57.5", &chunks[..]),
        ("4.57.5", &copies[..]),
        ("3.0.117", &copies[1..]),
        ("3.0.117", &locks[..]),
    ] {
        let node = crashed_master_with_changes(version, changes);
        let log = node.read("data/mfs/changelog.0.mfs");
        assert_eq!(run_start_check(&node), Ok("-a".to_owned()), "{version}");
        node.write("data/.mfs-ha/unreadable", "");
        assert_eq!(run_start_check(&node), Ok("-a".to_owned()), "{version}");
        assert_eq!(node.read("data/mfs/changelog.0.mfs"), log, "{version}");
        assert!(!quarantined_files(&node).contains(&"changelog.0.mfs.unmended".to_owned()));
    }
}

/// `mfsmaster -a` cannot start from metadata whose version is a multiple of 2497.
#[test]
fn metadata_version_that_makes_mfsmaster_divide_by_zero_is_replaced_by_the_previous_one() {
    let at = |node: &MasterSandbox, file: &str, version: u64| {
        edit_data_file(node, file, |mut b| {
            b[8..16].copy_from_slice(&version.to_be_bytes());
            b
        });
    };

    // Shift all IDs so that version 125 becomes 2497.
    let node = master_with_fixture("m1.crash2");
    edit_data_file(&node, "changelog.0.mfs", |log| {
        let later = |line: &str| {
            line.split_once(": ")
                .map(|(n, rest)| format!("{}: {rest}\n", n.parse::<u64>().unwrap() + 2372))
                .unwrap()
        };
        String::from_utf8(log).unwrap().lines().map(later).collect::<String>().into_bytes()
    });
    at(&node, "metadata.mfs.back", 2497);
    fs::remove_file(node.path("data/mfs/metadata.mfs.back.1")).unwrap();

    let refused = run_start_check(&node).unwrap_err();
    assert!(refused.contains("version 2497"), "{refused}");
    assert!(refused.contains("mfsctl restore-meta"), "{refused}");
    assert!(node.exists("data/mfs/metadata.mfs.back"), "{refused}");

    fs::copy(node.path("data/mfs/metadata.mfs.back"), node.path("data/mfs/metadata.mfs.back.1"))
        .unwrap();
    at(&node, "metadata.mfs.back.1", 2400);
    let out = node.run_ha(&["before-master"]);
    assert!(
        lossy_text(&out.stderr)
            .contains("metadata.mfs.back.1 at version 2400 and changelogs up to version 2575"),
        "{}",
        lossy_text(&out.stderr)
    );
    assert_eq!(
        fs::read(node.path("data/mfs/metadata.mfs.back")).unwrap()[8..16],
        2400_u64.to_be_bytes()
    );
    assert!(quarantined_files(&node).contains(&"metadata.mfs.back".to_owned()));

    // If the start is interrupted here, the next one does the same.
    assert_eq!(run_start_check(&node), Ok("-a".to_owned()));
}

#[test]
fn incomplete_emergency_metadata_on_the_volume_are_deleted() {
    let node = master_with_fixture("m1.crash2");
    let whole = fs::read(node.path("data/mfs/metadata.mfs.back")).unwrap();
    fs::write(node.path("data/mfs/metadata.mfs.emergency"), &whole[..whole.len() - 40]).unwrap();
    assert_eq!(run_start_check(&node), Ok("-a".to_owned()));
    assert!(!node.exists("data/mfs/metadata.mfs.emergency"));
    fs::write(node.path("data/mfs/metadata.mfs.emergency"), &whole).unwrap();
    assert_eq!(run_start_check(&node), Ok("-a".to_owned()));
    assert!(node.exists("data/mfs/metadata.mfs.emergency"));
}

#[test]
fn refusal_names_the_gap_in_the_changelogs() {
    let node = master_with_fixture("m1.crash2");
    edit_data_file(&node, "changelog.0.mfs", |bytes| {
        let lines = lossy_text(&bytes);
        lines
            .lines()
            .filter(|l| !l.starts_with("150:") && !l.starts_with("151:"))
            .flat_map(|l| format!("{l}\n").into_bytes())
            .collect()
    });
    let refusal = run_start_check(&node).unwrap_err();
    assert!(refusal.contains("changes 150 to 151 are missing"), "{refusal}");
}

#[test]
fn changelogs_are_read_oldest_first() {
    let node = master_with_fixture("m1.crash2");
    let lines = node.read("data/mfs/changelog.0.mfs");
    let (old, new): (Vec<&str>, Vec<&str>) =
        lines.lines().partition(|l| l.split(':').next().unwrap().parse::<u32>().unwrap() < 160);
    node.write("data/mfs/changelog.10.mfs", &(old.join("\n") + "\n"));
    node.write("data/mfs/changelog.2.mfs", &(new.join("\n") + "\n"));
    node.write("data/mfs/changelog.0.mfs", "203: 1795342444|ACCESS(1)\n");
    let out = node.run_ha(&["before-master"]);
    assert!(
        lossy_text(&out.stderr).contains("up to version 204"),
        "{}{}",
        lossy_text(&out.stderr),
        node.read("run/refused")
    );
}

#[test]
fn locks_of_writes_in_progress_are_released_once() {
    let node = master_with_fixture("m1.crash2");
    set_known_chunkservers(&node, &[]);
    let whole = node.read("data/mfs/changelog.0.mfs");
    // A new file is no exception: without chunkservers, nothing shows whether its chunk exists.
    let more = "203: 1795342500|WRITE(5,0,1,0):7\n\
                204: 1795342500|CREATE(1,f,1,438,18,0,0,0):6\n\
                205: 1795342500|WRITE(6,0,1,0):8\n\
                206: 1795342501|UNLOCK(7)\n\
                207: 1795342501|TRUNC(9,0):10\n\
                208: 1795342502|WRITE(7,0,1,0):11\n\
                209: 1795342502|CHUNKDEL(11,1)\n\
                210: 1795342503|WRITE(8,0,0,0):0\n";

    node.write("data/mfs/changelog.0.mfs", &format!("{whole}{more}"));
    let out = node.run_ha(&["before-master"]);
    assert!(
        lossy_text(&out.stderr).contains("2 writes were in progress"),
        "{}",
        lossy_text(&out.stderr)
    );

    let after = node.read("data/mfs/changelog.0.mfs");
    let added: Vec<&str> = after.strip_prefix(&format!("{whole}{more}")).unwrap().lines().collect();
    assert_eq!(added.len(), 2);
    for (number, chunk) in [8, 10].iter().enumerate() {
        assert!(
            added.iter().any(|l| l.ends_with(&format!("1795342503|UNLOCK({chunk})"))),
            "{added:?}"
        );
        assert!(added[number].starts_with(&format!("{}: ", 211 + number)), "{added:?}");
    }

    assert!(lossy_text(&out.stderr).contains("up to version 213"));
    // Another start finds nothing to do.
    assert_eq!(run_start_check(&node), Ok("-a".to_owned()));
    assert_eq!(node.read("data/mfs/changelog.0.mfs"), after);
}

/// mfsmaster would ignore the changes that undo them without `-a`.
#[test]
fn postponed_operations_are_examined_after_a_clean_stop_too() {
    let node = master_with_fixture("m1.clean1");
    fs::create_dir_all(node.path("data/.mfs-ha")).unwrap();
    // This one is older than the changelogs.
    node.write("data/.mfs-ha/postponed-operations", "0 1795342500 7 1 0 0 5 0\n");

    assert_eq!(run_start_check(&node), Ok("-a".to_owned()));
    assert!(!node.exists("data/.mfs-ha/postponed-operations"));
    assert_eq!(run_start_check(&node), Ok(String::new()));
}

/// An UNLOCK of a chunk that was deleted in between would keep every master from starting.
#[test]
fn a_lock_from_before_missing_changes_is_left_alone() {
    for (first, locked) in [(300, 1), (203, 0)] {
        let node = master_with_fixture("m1.crash2");
        edit_data_file(&node, "metadata.mfs.back", |whole| {
            [&whole[..8], &301_u64.to_be_bytes(), &whole[16..]].concat()
        });
        let log = format!("{first}: 1795473221|WRITE(5,0,1,0):4011\n301: 1795473221|ACCESS(1)\n");
        node.write("data/mfs/changelog.0.mfs", &log);
        assert_eq!(run_start_check(&node), Ok("-a".to_owned()));
        assert_eq!(
            node.read("data/mfs/changelog.0.mfs").matches("UNLOCK(4011)").count(),
            locked,
            "{log}"
        );
    }
}

#[test]
fn expired_locks_and_locks_older_than_the_metadata_are_not_released() {
    let node = master_with_fixture("m1.crash2");
    let whole = node.read("data/mfs/changelog.0.mfs");
    let more = "203: 1795342500|WRITE(5,0,1,0):7\n204: 1795342700|ACCESS(1)\n";
    node.write("data/mfs/changelog.0.mfs", &format!("{whole}{more}"));
    assert_eq!(run_start_check(&node), Ok("-a".to_owned()));
    assert_eq!(node.read("data/mfs/changelog.0.mfs"), format!("{whole}{more}"));
    // Appending to a changelog that ends before the metadata's version would create a gap.
    let node = master_with_fixture("m1.clean1");
    node.write("data/mfs/changelog.0.mfs", "1: 1795342500|WRITE(5,0,1,0):7\n");
    assert_eq!(run_start_check(&node), Ok(String::new()));
    assert_eq!(node.read("data/mfs/changelog.0.mfs"), "1: 1795342500|WRITE(5,0,1,0):7\n");
}

#[test]
fn start_is_refused_except_on_the_primary_with_the_volume_mounted() {
    let node = master_with_fixture("m1.clean1");
    node.set_in_sync("Secondary/Primary");
    assert!(run_start_check(&node).unwrap_err().contains("Secondary"));
    node.set_serving();
    node.write("proc/mounts", "/dev/sda1 / ext4 rw 0 0\n");
    assert!(run_start_check(&node).unwrap_err().contains("nothing is mounted on"));

    let data = node.path("data");
    node.write("proc/mounts", &format!("/dev/sdb1 {} xfs rw 0 0\n", data.display()));
    assert!(run_start_check(&node).unwrap_err().contains("/dev/sdb1 is mounted on"));
    node.write(
        "proc/mounts",
        &format!("/dev/drbd0 {0} xfs rw 0 0\ntmpfs {0}/mfs tmpfs rw 0 0\n", data.display()),
    );
    assert!(run_start_check(&node).unwrap_err().contains("a separate mount"));

    node.set_serving();
    fs::remove_dir_all(node.path("data/mfs")).unwrap();
    assert!(run_start_check(&node).unwrap_err().contains("no directory"));
}

/// mfsmaster would skip a rotated changelog with an incomplete last line, although the next one
/// continues it.
#[test]
fn the_end_of_every_needed_changelog_is_repaired() {
    let whole = master_with_fixture("m1.crash2").read("data/mfs/changelog.0.mfs");
    let (older, newer) = whole.split_at(whole.find("\n160: ").unwrap() + 1);
    for end in ["160: 17953", "\0\0\0", "\n", &"junk\n".repeat(40)] {
        let node = master_with_fixture("m1.crash2");
        node.write("data/mfs/changelog.1.mfs", &format!("{older}{end}"));
        // The last line is longer than the first block that is read, but it is complete.
        let newer = format!("{newer}203: 1795342444|CREATE(1,{})\n", "x".repeat(9000));
        node.write("data/mfs/changelog.0.mfs", &newer);
        assert_eq!(run_start_check(&node), Ok("-a".to_owned()), "{end:?}");
        assert_eq!(
            [1, 0].map(|number| node.read(&format!("data/mfs/changelog.{number}.mfs"))),
            [older, &newer],
            "{end:?}"
        );
    }
}
