//! What a start finds beside its metadata: files of another number of the same account, and what an earlier mfsmaster left in an emergency.

use std::fs;
use std::os::unix::fs::MetadataExt;

use super::metadata::{check, node_with};
use crate::sandbox::{epoch, text};

const LEFT: &str = "emergency/metadata.mfs.emergency";

/// With -a mfsmaster would take it by its higher version, whatever was changed since.
#[test]
fn metadata_left_in_an_emergency_by_another_history_are_set_aside_and_told() {
    for place in ["emergency", "home"] {
        let node = node_with("m1.crash1");
        fs::create_dir_all(node.path("run/mfs-alert")).unwrap();
        let uid = fs::metadata(node.path("data/mfs")).unwrap().uid();
        node.write(
            "etc/passwd",
            &format!("other:x:4711:1::/nowhere:/bin/sh\nmfs:x:{uid}:1:MooseFS:{}:/bin/sh\n", node.path("home").display()),
        );
        node.write(&format!("{place}/metadata.mfs.emergency"), "MFSM 2.0 of a day long gone");
        assert_eq!(check(&node), Ok("-a".to_owned()), "{}", node.read("log"));
        let left = node.names(place);
        assert!(left.len() == 1 && left[0].starts_with("metadata.mfs.emergency.aside-"), "{left:?}");
    }
    // A plain start reads nothing but metadata.mfs.
    let node = node_with("m1.clean1");
    node.write(LEFT, "x");
    assert_eq!(check(&node), Ok(String::new()));
    assert!(node.exists(LEFT));
}

/// It may hold acknowledged changes that found no room in the changelog.
#[test]
fn what_the_last_mfsmaster_here_left_counts_until_the_other_node_has_served() {
    let node = node_with("m1.crash1");
    assert_eq!(check(&node), Ok("-a".to_owned()));
    assert_eq!(node.read("var/served"), node.read("data/.mfs-ha/served"));
    std::thread::sleep(std::time::Duration::from_millis(20));
    node.write(LEFT, "stored when the volume was full");
    assert_eq!(check(&node), Ok("-a".to_owned()));
    assert!(node.exists(LEFT), "{}", node.read("log"));
    // That start may have been cut off before it stored them on the volume.
    assert_eq!(check(&node), Ok("-a".to_owned()));
    assert!(node.exists(LEFT), "{}", node.read("log"));
    node.write(LEFT, "stored when the volume was full");
    node.write("data/.mfs-ha/served", "the other node's start\n");
    assert_eq!(check(&node), Ok("-a".to_owned()));
    assert!(!node.exists(LEFT), "somebody else changed the metadata since");
}

/// A master that still has the first release notes no start; what it changed tells of it.
#[test]
fn what_was_changed_on_the_volume_without_a_note_counts_more_than_an_emergency() {
    for (what, lost, stores, used) in [
        ("this mfsmaster went on from them", 0, false, true),
        ("another one went on without them", 1000, false, false),
        ("another one stored its own", 1000, true, false),
    ] {
        let node = node_with("m1.crash2");
        assert_eq!(check(&node), Ok("-a".to_owned()));
        let log = node.read("data/mfs/changelog.0.mfs");
        let next = log.lines().last().unwrap().split(':').next().unwrap().parse::<u64>().unwrap() + 1;
        let whole = fs::read(node.path("data/mfs/metadata.mfs.back")).unwrap();
        std::thread::sleep(std::time::Duration::from_millis(20));
        fs::write(node.path(LEFT), [&whole[..8], &(next + lost).to_be_bytes(), &whole[16..]].concat()).unwrap();
        assert_eq!(check(&node), Ok("-a".to_owned()));
        assert!(node.exists(LEFT), "{what}: {}", node.read("log"));
        std::thread::sleep(std::time::Duration::from_millis(20));
        if stores {
            fs::write(node.path("data/mfs/metadata.mfs.back"), &whole).unwrap();
        } else {
            node.write("data/mfs/changelog.0.mfs", &format!("{log}{next}: {}|ACCESS(1)\n", epoch() + 5));
        }
        assert_eq!(check(&node), Ok("-a".to_owned()));
        assert_eq!(node.exists(LEFT), used, "{what}: {}", node.read("log"));
    }
}

/// The first release noted no start, and `provision` leaves its mfsmaster running.
#[test]
fn what_an_mfsmaster_taken_over_while_it_runs_leaves_counts_too() {
    let node = node_with("m1.crash1");
    node.serving();
    node.write("run/wish", "master\n");
    let service = node.service();
    node.until("it is noted", |n| n.exists("var/served") && n.exists("data/.mfs-ha/served"));
    let note = node.read("var/served");
    assert!(!note.is_empty() && note == node.read("data/.mfs-ha/served"), "{}", node.read("log"));
    assert_eq!(node.status(&["reconcile"]), 0);
    assert_eq!(node.read("var/served"), note, "one note for one start");
    drop(service);
    std::thread::sleep(std::time::Duration::from_millis(20));
    node.write("unit", "failed\n");
    node.write(LEFT, "stored when the volume was full");
    assert_eq!(check(&node), Ok("-a".to_owned()));
    assert!(node.exists(LEFT), "{}", node.read("log"));
}

/// Packages give the account of mfsmaster the next free number, which differs from machine to machine.
#[test]
fn files_on_the_volume_are_given_to_the_account_that_starts() {
    let node = node_with("m1.clean1");
    let file = node.path("data/mfs/metadata.mfs");
    if fs::metadata(&file).unwrap().uid() != 0 {
        return; // only root gives files away
    }
    node.master_cfg("# WORKING_USER = other\nWORKING_USER = #4711\nWORKING_GROUP=#4712\n");
    let says = || text(&node.ha(&["before-master"]).stderr);
    let said = says();
    let owner = fs::metadata(&file).unwrap();
    assert_eq!((owner.uid(), owner.gid()), (4711, 4712), "{said}");
    assert!(said.contains("owner changed to 4711:4712"), "{said}");
    assert!(!says().contains("owner changed to"));
    node.master_cfg("WORKING_USER = nobody-of-that-name\n");
    assert!(check(&node).unwrap_err().contains("nobody-of-that-name"), "{}", text(&node.ha(&["before-master"]).stderr));
}
