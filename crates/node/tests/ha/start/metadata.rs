//! The metadata check before every start, on directories that real masters left (3.0.117).

use std::fs;
use std::path::Path;

use crate::sandbox::{Node, text};

/// A node that serves but for its mfsmaster, with the metadata of that state.
pub fn node_with(state: &str) -> Node {
    filled(Node::alone("node1"), state)
}

/// The same of a node that is there.
pub fn filled(node: Node, state: &str) -> Node {
    node.serving();
    node.write("unit", "inactive\n");
    let from = Path::new(env!("CARGO_MANIFEST_DIR")).join("../../tests/fixtures/metadata-dirs").join(state);
    for entry in fs::read_dir(from).unwrap() {
        let entry = entry.unwrap();
        fs::write(node.path("data/mfs").join(entry.file_name()), fs::read(entry.path()).unwrap()).unwrap();
    }
    node
}

/// The start option found, or why it must not start.
pub fn check(node: &Node) -> Result<String, String> {
    let out = node.ha(&["before-master"]);
    if out.status.success() { Ok(node.read("run/start-option").trim().to_owned()) } else { Err(node.read("run/refused")) }
}

pub fn change(node: &Node, file: &str, edit: impl Fn(Vec<u8>) -> Vec<u8>) {
    let path = node.path("data/mfs").join(file);
    fs::write(&path, edit(fs::read(&path).unwrap())).unwrap();
}

pub fn kept(node: &Node) -> Vec<String> {
    let Ok(sets) = fs::read_dir(node.path("data/.mfs-ha")) else { return Vec::new() };
    let files = sets.flatten().filter(|set| set.path().is_dir()).flat_map(|set| fs::read_dir(set.path()).unwrap().flatten());
    let mut names: Vec<String> = files.map(|f| f.file_name().to_string_lossy().into_owned()).collect();
    names.sort();
    names
}

/// With what mfsmaster is started, after its configuration.
fn started(node: &Node) -> String {
    let said = node.tells(&["exec-master"]);
    let own = format!("mfsmaster -c {} ", node.path("etc/mfsmaster.cfg").display());
    said.trim().strip_prefix(&own).unwrap_or_else(|| panic!("{said}")).to_owned()
}

#[test]
fn after_a_clean_stop_a_plain_start() {
    let node = node_with("m1.clean1");
    assert_eq!(check(&node), Ok(String::new()));
    assert_eq!(kept(&node), Vec::<String>::new());
    assert_eq!(started(&node), "-f start");
}

/// What a package brings in place of a lost configuration: mfsmaster would serve an empty file system.
#[test]
fn a_configuration_with_another_directory_starts_nothing() {
    let node = node_with("m1.clean1");
    let cfg = node.read("etc/mfsmaster.cfg");
    for other in ["# DATA_PATH = /var/lib/mfs\n", "DATA_PATH = /var/lib/mfs\n", ""] {
        node.write("etc/mfsmaster.cfg", other);
        let why = check(&node).unwrap_err();
        assert!(why.contains("would serve another file system"), "{other}: {why}");
    }
    std::os::unix::fs::symlink(node.path("data/mfs"), node.path("link")).unwrap();
    for same in ["data/mfs/", "data//mfs", "data/mfs\r", "link"] {
        let written = cfg.replacen("data/mfs\n", &format!("{same}\n"), 1);
        node.write("etc/mfsmaster.cfg", &written);
        assert!(written != cfg && check(&node) == Ok(String::new()), "{same:?}: {}", node.read("run/refused"));
    }
}

/// Some other program may have filled it.
#[test]
fn with_a_full_run_it_starts_as_it_must() {
    for (state, option) in [("m1.clean1", ""), ("m1.crash1", "-a ")] {
        let node = node_with(state);
        let said = node.with_full_run("", "$HA before-master && $HA exec-master");
        assert_eq!(said, format!("mfsmaster -c {} {option}-f start\n", node.path("etc/mfsmaster.cfg").display()), "{state}");
    }
}

#[test]
fn after_a_crash_minus_a_with_copies_kept() {
    for state in ["m1.crash1", "m1.crash2"] {
        let node = node_with(state);
        assert_eq!(check(&node), Ok("-a".to_owned()), "{state}");
        assert!(kept(&node).contains(&"changelog.0.mfs".to_owned()) && kept(&node).contains(&"metadata.mfs.back".to_owned()));
        assert_eq!(started(&node), "-a -f start");
    }
    let node = node_with("m1.crash2");
    let out = node.ha(&["before-master"]);
    assert!(text(&out.stderr).contains("metadata.mfs.back at version 125 and changelogs up to version 203"), "{}", text(&out.stderr));
}

#[test]
fn an_old_metadata_file_beside_newer_changelogs_is_not_started_plainly() {
    let node = node_with("m1.crash2");
    let old = fs::read(node.path("data/mfs/metadata.mfs.back")).unwrap();
    fs::write(node.path("data/mfs/metadata.mfs"), old).unwrap();
    assert_eq!(check(&node), Ok("-a".to_owned()));
}

#[test]
fn the_newest_whole_metadata_counts_whatever_lies_beside_it() {
    let node = node_with("m1.crash2");
    let whole = fs::read(node.path("data/mfs/metadata.mfs.back")).unwrap();
    let version = |bytes: &[u8], version: u64| [&bytes[..8], &version.to_be_bytes(), &bytes[16..]].concat();
    let starts_from = |from: &str| {
        let said = text(&node.ha(&["before-master"]).stderr);
        assert!(said.contains(&format!("metadata: {from} and changelogs up to ")), "{from}: {said}");
    };
    let put = |name: &str, bytes: &[u8]| fs::write(node.path("data/mfs").join(name), bytes).unwrap();
    put("metadata.mfs.back.1", &version(&whole, 120));
    put("metadata.mfs.back.2", &version(&whole, 1 << 40));
    starts_from("metadata.mfs.back.2 at version 1099511627776");
    // Torn: whatever it says at its beginning.
    put("metadata.mfs.back.2", &version(&whole, 1 << 40)[..whole.len() - 1]);
    starts_from("metadata.mfs.back at version 125");
    put("metadata.mfs", &version(&whole, 130));
    for short in [&b""[..], b"MFSM", b"MFSM 2.0\0\0\0\0\0\0\x01", b"MFSM NEW"] {
        put("metadata.mfs.back.2", short);
        starts_from("metadata.mfs at version 130");
    }
}

#[test]
fn only_the_last_three_sets_of_copies_are_kept() {
    let node = node_with("m1.crash2");
    for set in ["20200101T000001", "20200101T000002", "20200101T000003"] {
        fs::create_dir_all(node.path("data/.mfs-ha").join(set)).unwrap();
    }
    node.write("data/.mfs-ha/20200101Txyz", "not one of them");
    node.write("data/.mfs-ha/reserve", "");
    assert_eq!(check(&node), Ok("-a".to_owned()));
    let sets = node.names("data/.mfs-ha");
    assert_eq!(sets.len(), 6, "{sets:?}");
    assert_eq!(&sets[..3], ["20200101T000002", "20200101T000003", "20200101Txyz"]);
    // The clock went back: the set that is just being made has the oldest name, and stays.
    let node = node_with("m1.crash2");
    let later = ["29990101T000001", "29990101T000002", "29990101T000003"];
    later.iter().for_each(|set| fs::create_dir_all(node.path("data/.mfs-ha").join(set)).unwrap());
    assert_eq!(check(&node), Ok("-a".to_owned()));
    assert!(kept(&node).contains(&"changelog.0.mfs".to_owned()) && node.exists("data/.mfs-ha/29990101T000003"));
}

/// With large metadata its room is what the next full hour needs.
#[test]
fn half_a_file_of_metadata_is_not_kept() {
    let node = node_with("m1.crash2");
    node.write("data/mfs/metadata.mfs.back.tmp", "MFSM 2.0");
    assert_eq!(check(&node), Ok("-a".to_owned()));
    assert_eq!(kept(&node), ["changelog.0.mfs", "metadata.mfs.back", "metadata.mfs.back.1"]);
}

/// Each start that fails makes one more, and the first ones are as the crash left them.
#[test]
fn all_sets_stay_while_mfsmaster_cannot_start() {
    let node = node_with("m1.crash2");
    let sets = ["20200101T000001", "20200101T000002", "20200101T000003"];
    sets.iter().for_each(|set| fs::create_dir_all(node.path("data/.mfs-ha").join(set)).unwrap());
    node.write("data/.mfs-ha/unreadable", "");
    assert_eq!(check(&node), Ok("-a".to_owned()));
    assert!(sets.iter().all(|set| node.path("data/.mfs-ha").join(set).exists()));
}

#[test]
fn a_new_file_system_starts_plainly() {
    let node = Node::active();
    node.write("data/mfs/metadata.mfs", "MFSM NEW");
    assert_eq!(check(&node), Ok(String::new()));
}

#[test]
fn torn_tails_are_cut_and_kept() {
    for torn in [&b"203: 17953424"[..], b"\0\0\0\0\0\0", b"203: 1795342444|CRE\0\0\0", b"203: 1795342444|WRI\0\0TE(1)\n", b"garbage\n"] {
        let node = node_with("m1.crash2");
        let whole = fs::read(node.path("data/mfs/changelog.0.mfs")).unwrap();
        change(&node, "changelog.0.mfs", |mut bytes| {
            bytes.extend(torn);
            bytes
        });
        let result = check(&node);
        if torn.windows(2).any(|w| w == b"\0\0") && torn.ends_with(b")\n") {
            // Its NULs are inside a line that otherwise looks whole: it must go as well.
            assert_eq!(fs::read(node.path("data/mfs/changelog.0.mfs")).unwrap(), whole, "{torn:?}");
        }
        assert_eq!(result, Ok("-a".to_owned()), "{torn:?}: {}", node.read("run/refused"));
        assert_eq!(fs::read(node.path("data/mfs/changelog.0.mfs")).unwrap(), whole);
        let cut = kept(&node).into_iter().find(|n| n.contains(".cut-at-")).expect("the tail is kept");
        assert_eq!(cut, format!("changelog.0.mfs.cut-at-{}", whole.len()));
        let found = fs::read_dir(node.path("data/.mfs-ha")).unwrap().flatten().find_map(|d| fs::read(d.path().join(&cut)).ok());
        assert_eq!(found.unwrap(), torn);
    }
}

#[test]
fn only_the_empty_file_or_nothing_at_all_is_refused() {
    let node = Node::active();
    assert!(check(&node).unwrap_err().contains("no valid metadata"));
    node.write("data/mfs/metadata.mfs.empty", "MFSM NEW");
    assert!(check(&node).unwrap_err().contains("EMPTY file system"));
}

#[test]
fn the_empty_file_beside_real_metadata_is_moved_away() {
    let node = node_with("m1.crash2");
    node.write("data/mfs/metadata.mfs.empty", "MFSM NEW");
    assert_eq!(check(&node), Ok("-a".to_owned()));
    assert!(!node.exists("data/mfs/metadata.mfs.empty"));
    assert!(kept(&node).contains(&"metadata.mfs.empty".to_owned()));
}

#[test]
fn a_torn_metadata_file_gives_way_to_the_one_before() {
    let node = node_with("m1.crash2");
    let back = fs::read(node.path("data/mfs/metadata.mfs.back")).unwrap();
    fs::write(node.path("data/mfs/metadata.mfs"), &back[..back.len() / 2]).unwrap();
    assert_eq!(check(&node), Ok("-a".to_owned()));
    assert!(!node.exists("data/mfs/metadata.mfs"));
    assert!(kept(&node).contains(&"metadata.mfs".to_owned()));
}

/// Of mfsmaster's version: changes that it wrote, and those that it can read in their place.
const UNREADABLE: &[(&str, &[&str], &[&str])] = &[
    ("3.0.118", &["REPAIR(37,0):1", "REPAIR(36,0):0"], &["ACCESS(37)", "REPAIR(36,0):0"]),
    ("3.0.115", &["SESDEL(1)", "FLOCK(37,1,5,U)"], &["FLOCK(37,1,5,U)", "SESDEL(1)"]),
    ("4.59.2", &["POSIXLOCK(37,2,6,W,0,9,9)", "SESDEL(1)"], &["SESDEL(1)", "POSIXLOCK(37,2,6,W,0,9,9)"]),
    (
        "3.0.117",
        &["SNAPSHOT(3,4,[5],0,0,500,[100,0,20],18):3,0,0,0,0,2", "ACCESS(1)"],
        &["SNAPSHOT(3,4,[5],0,0,500,[0100,0,020],18):3,0,0,0,0,2", "ACCESS(1)"],
    ),
    // A file is repaired and then replaced: the chunk's end names the version that it was repaired to.
    (
        "3.0.114",
        &["CHUNKDEL(17,1)", "REPAIR(37,0):1", "CHUNKDEL(18,1)", "CHUNKADD(18,1,1795942933)", "CHUNKADD(19,1,1795942933)"],
        &["CHUNKDEL(17,1)", "ACCESS(37)", "ACCESS(1)", "ACCESS(1)", "CHUNKADD(19,1,1795942933)"],
    ),
    (
        "4.59.2",
        &["POSIXLOCK(37,2,6,W,0,9,9)", "FLOCK(36,1,5,U)", "SESDEL(1)"],
        &["FLOCK(36,1,5,U)", "SESDEL(1)", "POSIXLOCK(37,2,6,W,0,9,9)"],
    ),
    // A client that is gone had locks of both kinds.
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
        &["FLOCK(37,1,5,W)", "ACCESS(1)", "FLOCK(37,2,6,R)", "FLOCK(37,1,5,U)", "FLOCK(37,2,6,U)", "FLOCK(37,1,5,W)"],
        &["FLOCK(37,1,5,R)", "ACCESS(1)", "FLOCK(37,2,6,R)", "FLOCK(37,1,5,U)", "FLOCK(37,2,6,U)", "FLOCK(37,1,5,W)"],
    ),
    (
        "3.0.103",
        &["CHUNKADD(99,0,0)", "CHUNKDEL(99,0)", "SETFILECHUNK(37,0,0)"],
        &["1795342932|CHUNKADD(99,0,1795342932)", "CHUNKDEL(99,0)", "REPAIR(37,0):0"],
    ),
    ("2.0.91", &["SETFILECHUNK(37,0,0)"], &["REPAIR(37,0):0"]),
    ("3.0.97", &["ARCHCHG(37,0,1):1,1,0", "ARCHCHG(36,0,1):2,0,0"], &["ACCESS(1)", "ARCHCHG(36,0,1):2,0,0"]),
];

/// They follow those of the state `m1.crash2`.
fn lines(changes: &[&str]) -> String {
    let line = |(n, change): (u32, &&str)| format!("{n}: {}{change}\n", if change.contains('|') { "" } else { "1795342933|" });
    (203..).zip(changes).map(line).collect()
}

fn with_changes(version: &str, changes: &[&str]) -> Node {
    let node = node_with("m1.crash2");
    node.write("bin/mfsmaster", &format!("#!/bin/sh\necho 'version: {version}-1 ; build: 1341'\n"));
    change(&node, "changelog.0.mfs", |log| [&log[..], lines(changes).as_bytes()].concat());
    node
}

#[test]
fn changes_that_mfsmaster_cannot_read_again_are_replaced() {
    for (version, changes, mended) in UNREADABLE {
        let node = with_changes(version, changes);
        let before = node.read("data/mfs/changelog.0.mfs");
        assert_eq!(check(&node), Ok("-a".to_owned()), "{version}");
        assert_eq!(node.read("data/mfs/changelog.0.mfs"), before, "mfsmaster has not refused it yet");
        node.write("data/.mfs-ha/unreadable", "");
        assert_eq!(check(&node), Ok("-a".to_owned()), "{version}");
        let log = node.read("data/mfs/changelog.0.mfs");
        assert!(log.ends_with(&lines(mended)), "{version}: {log}");
        assert!(kept(&node).contains(&"changelog.0.mfs.unmended".to_owned()));
        // Another start finds nothing to do.
        assert_eq!(check(&node), Ok("-a".to_owned()), "{version}");
        assert_eq!(node.read("data/mfs/changelog.0.mfs"), log);
    }
}

/// As the end of a write to a chunk that was deleted meanwhile.
#[test]
fn a_refused_change_is_left_out_where_nothing_is_to_be_corrected() {
    for change in ["UNLOCK(99)", "ARCHCHG(37,0,1):1,0,0", "FLOCK(37,2,6,R)"] {
        let node = with_changes("3.0.118", &["REPAIR(37,0):1", change, "UNLOCK(98)"]);
        for left in [change, "ACCESS(1)"] {
            // Sets are named after the second.
            fs::remove_dir_all(node.path("data/.mfs-ha")).unwrap_or_default();
            fs::create_dir(node.path("data/.mfs-ha")).unwrap();
            node.write("data/.mfs-ha/unreadable", &format!("204: 1795342933|{change}\n"));
            assert_eq!(check(&node), Ok("-a".to_owned()), "{change}");
            let log = node.read("data/mfs/changelog.0.mfs");
            assert!(log.ends_with(&lines(&["ACCESS(37)", left, "UNLOCK(98)"])), "{log}");
        }
    }
}

#[test]
fn a_changelog_that_finds_no_room_to_be_corrected_stays_as_it_is() {
    let node = with_changes("3.0.118", &["REPAIR(37,0):1"]);
    let log = node.read("data/mfs/changelog.0.mfs");
    let refused =
        "mkdir \"$S/data/.mfs-ha\"; : >\"$S/data/.mfs-ha/unreadable\"; $HA before-master 2>&1; cat \"$S/data/mfs/changelog.0.mfs\"";
    let said = node.with_full("data", 256, refused);
    assert!(said.contains("cannot be rewritten") && said.ends_with(&log), "{said}");
}

#[test]
fn changes_that_it_can_read_stay() {
    let chunks = ["REPAIR(37,0):1", "CHUNKDEL(18,1)", "CHUNKADD(99,0,0)", "SETFILECHUNK(36,0,0)", "ARCHCHG(35,0,1):1,1,0"];
    let copies = ["SNAPSHOT(3,4,x,0,0,500,[100],18):3,0,0,0,0,2", "SNAPSHOT(3,4,y,0,0,0,[0],18):3,0,0,0,0,2"];
    let locks = ["POSIXLOCK(37,2,6,W,0,9,9)", "FLOCK(37,1,5,W)", "FLOCK(37,1,5,U)", "FLOCK(37,2,6,R)", "FLOCK(37,3,7,R)"];
    for (version, changes) in [("4.57.5", &chunks[..]), ("4.57.5", &copies[..]), ("3.0.117", &copies[1..]), ("3.0.117", &locks[..])] {
        let node = with_changes(version, changes);
        let log = node.read("data/mfs/changelog.0.mfs");
        assert_eq!(check(&node), Ok("-a".to_owned()), "{version}");
        node.write("data/.mfs-ha/unreadable", "");
        assert_eq!(check(&node), Ok("-a".to_owned()), "{version}");
        assert_eq!(node.read("data/mfs/changelog.0.mfs"), log, "{version}");
        assert!(!kept(&node).contains(&"changelog.0.mfs.unmended".to_owned()));
    }
}

/// mfsmaster -a cannot start from metadata whose version 2497 divides.
#[test]
fn metadata_at_which_mfsmaster_divides_by_zero_gives_way_to_the_one_before() {
    let at = |node: &Node, file: &str, version: u64| {
        change(node, file, |mut b| {
            b[8..16].copy_from_slice(&version.to_be_bytes());
            b
        });
    };
    // What was 125 becomes 2497.
    let node = node_with("m1.crash2");
    change(&node, "changelog.0.mfs", |log| {
        let later = |line: &str| line.split_once(": ").map(|(n, rest)| format!("{}: {rest}\n", n.parse::<u64>().unwrap() + 2372)).unwrap();
        String::from_utf8(log).unwrap().lines().map(later).collect::<String>().into_bytes()
    });
    at(&node, "metadata.mfs.back", 2497);
    fs::remove_file(node.path("data/mfs/metadata.mfs.back.1")).unwrap();
    let refused = check(&node).unwrap_err();
    assert!(
        refused.contains("version 2497") && refused.contains("mfsctl restore-meta") && node.exists("data/mfs/metadata.mfs.back"),
        "{refused}"
    );
    fs::copy(node.path("data/mfs/metadata.mfs.back"), node.path("data/mfs/metadata.mfs.back.1")).unwrap();
    at(&node, "metadata.mfs.back.1", 2400);
    let out = node.ha(&["before-master"]);
    assert!(text(&out.stderr).contains("metadata.mfs.back.1 at version 2400 and changelogs up to version 2575"), "{}", text(&out.stderr));
    assert_eq!(fs::read(node.path("data/mfs/metadata.mfs.back")).unwrap()[8..16], 2400_u64.to_be_bytes());
    assert!(kept(&node).contains(&"metadata.mfs.back".to_owned()));
    // Cut off there, the next start does the same.
    assert_eq!(check(&node), Ok("-a".to_owned()));
}

#[test]
fn emergency_metadata_that_found_no_room_on_the_volume_gives_it_back() {
    let node = node_with("m1.crash2");
    let whole = fs::read(node.path("data/mfs/metadata.mfs.back")).unwrap();
    fs::write(node.path("data/mfs/metadata.mfs.emergency"), &whole[..whole.len() - 40]).unwrap();
    assert_eq!(check(&node), Ok("-a".to_owned()));
    assert!(!node.exists("data/mfs/metadata.mfs.emergency"));
    fs::write(node.path("data/mfs/metadata.mfs.emergency"), &whole).unwrap();
    assert_eq!(check(&node), Ok("-a".to_owned()));
    assert!(node.exists("data/mfs/metadata.mfs.emergency"));
}

#[test]
fn a_hole_in_the_changelogs_is_named() {
    let node = node_with("m1.crash2");
    change(&node, "changelog.0.mfs", |bytes| {
        let lines = text(&bytes);
        lines.lines().filter(|l| !l.starts_with("150:") && !l.starts_with("151:")).flat_map(|l| format!("{l}\n").into_bytes()).collect()
    });
    let why = check(&node).unwrap_err();
    assert!(why.contains("changes 150 to 151 are missing"), "{why}");
}

#[test]
fn changelogs_are_read_oldest_first() {
    let node = node_with("m1.crash2");
    let lines = node.read("data/mfs/changelog.0.mfs");
    let (old, new): (Vec<&str>, Vec<&str>) = lines.lines().partition(|l| l.split(':').next().unwrap().parse::<u32>().unwrap() < 160);
    node.write("data/mfs/changelog.10.mfs", &(old.join("\n") + "\n"));
    node.write("data/mfs/changelog.2.mfs", &(new.join("\n") + "\n"));
    node.write("data/mfs/changelog.0.mfs", "203: 1795342444|ACCESS(1)\n");
    let out = node.ha(&["before-master"]);
    assert!(text(&out.stderr).contains("up to version 204"), "{}{}", text(&out.stderr), node.read("run/refused"));
}

#[test]
fn locks_of_writes_under_way_are_given_back_once() {
    let node = node_with("m1.crash2");
    let whole = node.read("data/mfs/changelog.0.mfs");
    // A file just made is no exception: whether its chunk is anywhere, nothing here tells.
    let more = "203: 1795342500|WRITE(5,0,1,0):7\n204: 1795342500|CREATE(1,f,1,438,18,0,0,0):6\n205: 1795342500|WRITE(6,0,1,0):8\n\
                206: 1795342501|UNLOCK(7)\n207: 1795342501|TRUNC(9,0):10\n208: 1795342502|WRITE(7,0,1,0):11\n209: 1795342502|CHUNKDEL(11,1)\n\
                210: 1795342503|WRITE(8,0,0,0):0\n";
    node.write("data/mfs/changelog.0.mfs", &format!("{whole}{more}"));
    let out = node.ha(&["before-master"]);
    assert!(text(&out.stderr).contains("2 writes were in progress"), "{}", text(&out.stderr));
    let after = node.read("data/mfs/changelog.0.mfs");
    let added: Vec<&str> = after.strip_prefix(&format!("{whole}{more}")).unwrap().lines().collect();
    assert_eq!(added.len(), 2);
    for (number, chunk) in [8, 10].iter().enumerate() {
        assert!(added.iter().any(|l| l.ends_with(&format!("1795342503|UNLOCK({chunk})"))), "{added:?}");
        assert!(added[number].starts_with(&format!("{}: ", 211 + number)), "{added:?}");
    }
    assert!(text(&out.stderr).contains("up to version 213"));
    // Another start finds nothing to do.
    assert_eq!(check(&node), Ok("-a".to_owned()));
    assert_eq!(node.read("data/mfs/changelog.0.mfs"), after);
}

/// An UNLOCK of a chunk that was deleted in between would keep every master from starting.
#[test]
fn a_lock_from_before_missing_changes_is_left_alone() {
    for (first, locked) in [(300, 1), (203, 0)] {
        let node = node_with("m1.crash2");
        change(&node, "metadata.mfs.back", |whole| [&whole[..8], &301_u64.to_be_bytes(), &whole[16..]].concat());
        let log = format!("{first}: 1795473221|WRITE(5,0,1,0):4011\n301: 1795473221|ACCESS(1)\n");
        node.write("data/mfs/changelog.0.mfs", &log);
        assert_eq!(check(&node), Ok("-a".to_owned()));
        assert_eq!(node.read("data/mfs/changelog.0.mfs").matches("UNLOCK(4011)").count(), locked, "{log}");
    }
}

#[test]
fn locks_long_over_and_those_before_the_last_changes_are_left() {
    let node = node_with("m1.crash2");
    let whole = node.read("data/mfs/changelog.0.mfs");
    let more = "203: 1795342500|WRITE(5,0,1,0):7\n204: 1795342700|ACCESS(1)\n";
    node.write("data/mfs/changelog.0.mfs", &format!("{whole}{more}"));
    assert_eq!(check(&node), Ok("-a".to_owned()));
    assert_eq!(node.read("data/mfs/changelog.0.mfs"), format!("{whole}{more}"));
    // Changelogs that end before the metadata begins must not get a hole.
    let node = node_with("m1.clean1");
    node.write("data/mfs/changelog.0.mfs", "1: 1795342500|WRITE(5,0,1,0):7\n");
    assert_eq!(check(&node), Ok(String::new()));
    assert_eq!(node.read("data/mfs/changelog.0.mfs"), "1: 1795342500|WRITE(5,0,1,0):7\n");
}

#[test]
fn it_refuses_anywhere_but_on_the_mounted_primary() {
    let node = node_with("m1.clean1");
    node.in_sync("Secondary/Primary");
    assert!(check(&node).unwrap_err().contains("Secondary"));
    node.serving();
    node.write("proc/mounts", "/dev/sda1 / ext4 rw 0 0\n");
    assert!(check(&node).unwrap_err().contains("nothing is mounted on"));
    let data = node.path("data");
    node.write("proc/mounts", &format!("/dev/sdb1 {} xfs rw 0 0\n", data.display()));
    assert!(check(&node).unwrap_err().contains("/dev/sdb1 is mounted on"));
    node.write("proc/mounts", &format!("/dev/drbd0 {0} xfs rw 0 0\ntmpfs {0}/mfs tmpfs rw 0 0\n", data.display()));
    assert!(check(&node).unwrap_err().contains("a separate mount"));
    node.serving();
    fs::remove_dir_all(node.path("data/mfs")).unwrap();
    assert!(check(&node).unwrap_err().contains("no directory"));
}

/// mfsmaster would skip a rotated changelog with an incomplete last line, although the next one continues it.
#[test]
fn the_end_of_every_needed_changelog_is_repaired() {
    let whole = node_with("m1.crash2").read("data/mfs/changelog.0.mfs");
    let (older, newer) = whole.split_at(whole.find("\n160: ").unwrap() + 1);
    for end in ["160: 17953", "\0\0\0", "\n", &"junk\n".repeat(40)] {
        let node = node_with("m1.crash2");
        node.write("data/mfs/changelog.1.mfs", &format!("{older}{end}"));
        // Its last line is longer than what is read first, but whole.
        let newer = format!("{newer}203: 1795342444|CREATE(1,{})\n", "x".repeat(9000));
        node.write("data/mfs/changelog.0.mfs", &newer);
        assert_eq!(check(&node), Ok("-a".to_owned()), "{end:?}");
        assert_eq!([1, 0].map(|number| node.read(&format!("data/mfs/changelog.{number}.mfs"))), [older, &newer], "{end:?}");
    }
}
