//! The script by which mfsctl runs its program on a node, and sends it where there is none.

use std::fs::{self, File};
use std::process::Command;
use std::time::{Duration, SystemTime};

use moosefs::metadata::checksum;

use crate::sandbox::Node;

const SCRIPT: &str = include_str!("../../../../playbooks/files/mfs-metadata/program.sh");
const PROGRAM: &str = "#!/bin/sh\n[ \"$1\" != version ] || exec echo v1\necho \"$0 $*\"\n";

/// With `first` and `second` as its places.
fn run(node: &Node, version: &str, words: &[&str]) -> Result<String, String> {
    fs::write(node.path("input"), PROGRAM).unwrap();
    let mut sh = Command::new("sh");
    sh.args(["-c", SCRIPT, version]).args(words).stdin(File::open(node.path("input")).unwrap());
    let out = sh.env("MFS_RESTORE_PLACES", format!("{} {}", node.text("first"), node.text("second"))).output().unwrap();
    let text = |bytes: Vec<u8>| String::from_utf8(bytes).unwrap();
    if out.status.success() { Ok(text(out.stdout)) } else { Err(text(out.stderr)) }
}

fn send(node: &Node, version: &str, size: usize, words: &[&str]) -> Result<String, String> {
    let said = run(node, version, &["--sent", &checksum(PROGRAM.as_bytes()), &size.to_string()])?;
    if words.is_empty() { Ok(said) } else { run(node, version, words) }
}

fn names(node: &Node, place: &str) -> Vec<String> {
    let mut names: Vec<String> = fs::read_dir(node.path(place)).unwrap().map(|e| e.unwrap().file_name().into_string().unwrap()).collect();
    names.sort();
    names
}

#[test]
fn it_is_sent_once_and_those_of_other_versions_go_when_nobody_uses_them() {
    let node = Node::new();
    assert_eq!(run(&node, "v1", &["--lacks"]).unwrap().trim(), std::env::consts::ARCH);
    assert!(run(&node, "v1", &["gather", "/x"]).unwrap_err().contains("is not on this machine"));
    assert!(!node.path("first").exists());
    fs::create_dir(node.path("first")).unwrap();
    for (name, hours) in [("old", 25), ("in-use", 1)] {
        File::create(node.path("first").join(name)).unwrap().set_modified(SystemTime::now() - Duration::from_secs(hours * 3600)).unwrap();
    }
    let ran = format!("{} gather a b\n", node.text("first/v1"));
    assert_eq!(send(&node, "v1", 99, &["gather", "a b"]).unwrap(), ran);
    assert_eq!(send(&node, "v1", 99, &[]).unwrap(), "");
    assert_eq!((run(&node, "v1", &["--lacks"]).unwrap(), run(&node, "v1", &["gather", "a b"]).unwrap()), (String::new(), ran));
    assert_eq!(names(&node, "first"), ["in-use", "v1"]);
    // As a power cut leaves it.
    fs::write(node.path("first/v1"), "").unwrap();
    assert_ne!(run(&node, "v1", &["--lacks"]).unwrap(), "");
}

#[test]
fn one_that_is_damaged_or_does_not_run_is_not_kept() {
    let node = Node::new();
    assert!(run(&node, "v1", &["--sent", &checksum(b"other"), "99"]).unwrap_err().contains("arrived damaged"));
    assert!(send(&node, "v2", 99, &["gather"]).unwrap_err().contains("does not run here: v1"));
    assert!(names(&node, "first").is_empty());
}

#[test]
fn a_place_that_cannot_be_written_is_passed_over() {
    let node = Node::new();
    fs::write(node.path("first"), "no directory").unwrap();
    assert!(send(&node, "v1", 99, &["gather"]).unwrap().starts_with(&node.text("second/v1")));
    let Some((node, _disk)) = Node::on_disk("1m") else { return };
    assert!(send(&node, "v1", 2 << 20, &["gather"]).unwrap_err().contains("free 3 MiB in one of them"));
    assert!(names(&node, "first").is_empty() && names(&node, "second").is_empty());
    // Nothing is run from, or put into, a directory of somebody else.
    send(&node, "v1", 99, &[]).unwrap();
    std::os::unix::fs::chown(node.path("first"), Some(65_534), None).unwrap();
    assert!(send(&node, "v1", 99, &["gather"]).unwrap().starts_with(&node.text("second/v1")));
}
