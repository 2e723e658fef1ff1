//! Putting the metadata in place: the old directory or the new one, never a mixture, and what was there stays.

use std::collections::BTreeMap;
use std::fs;
use std::path::Path;

use crate::sandbox::{Node, killed_at_every_step, version};

fn built() -> Node {
    built_on(Node::new())
}

fn built_on(node: Node) -> Node {
    node.with("metadata-dirs/m1.crash2", "data");
    fs::write(node.path("data/stats.mfs"), "statistics").unwrap();
    fs::write(node.path("data/metadata.mfs.empty"), "MFSM NEW").unwrap();
    node.restore(203, &["metadata.mfs.back"]).unwrap();
    node
}

fn files(dir: &Path) -> BTreeMap<String, Vec<u8>> {
    let Ok(all) = fs::read_dir(dir) else { return BTreeMap::new() };
    all.flatten().map(|e| (e.file_name().to_string_lossy().into_owned(), fs::read(e.path()).unwrap())).collect()
}

#[test]
fn the_new_one_has_the_metadata_alone_and_the_old_one_stays_whole() {
    let node = built();
    let old = files(&node.path("data"));
    assert_eq!(node.install().unwrap(), "installed=now\n");
    let names: Vec<String> = files(&node.path("data")).into_keys().collect();
    assert_eq!(names, ["metadata.mfs", "stats.mfs"]);
    assert_eq!(version(&node.path("data/metadata.mfs")), 203);
    assert_eq!(files(&node.path("archive/run/before")), old);
    // mfsmaster has renamed the file since.
    fs::rename(node.path("data/metadata.mfs"), node.path("data/metadata.mfs.back")).unwrap();
    assert_eq!(node.install().unwrap(), "installed=before\n");
    assert!(!node.path("data/metadata.mfs").exists());
}

#[test]
fn what_a_failed_install_left_alone_is_told_from_what_it_did() {
    let node = built();
    let untouched = || node.ran(&["untouched", &node.text("work"), &node.text("data"), &node.text("archive/run")]);
    node.full(true);
    assert!(node.install().is_err());
    untouched().unwrap();
    node.full(false);
    node.install().unwrap();
    assert!(untouched().unwrap_err().contains("has the restored metadata"));
    // Between the two renames.
    fs::remove_file(node.path("work/installed")).unwrap();
    fs::remove_dir_all(node.path("data")).unwrap();
    assert!(untouched().unwrap_err().contains("was moved to"));
}

#[test]
fn a_directory_that_is_gone_is_made() {
    let node = built();
    fs::remove_dir_all(node.path("data")).unwrap();
    node.install().unwrap();
    assert_eq!(version(&node.path("data/metadata.mfs")), 203);
    assert!(!node.path("archive/run/before").exists());
}

#[test]
fn refusals_change_nothing() {
    let node = built();
    let old = files(&node.path("data"));
    fs::write(node.path("proc/7/comm"), "mfsmaster\n").unwrap();
    assert!(node.install().unwrap_err().contains("mfsmaster runs here"));
    fs::remove_file(node.path("proc/7/comm")).unwrap();
    node.full(true);
    assert!(node.install().unwrap_err().contains("MiB are needed"));
    node.full(false);
    node.edit("work/result/metadata.mfs", |mut b| {
        b[99] ^= 1;
        b
    });
    assert!(node.install().unwrap_err().contains("is damaged"));
    fs::remove_dir_all(node.path("work/result")).unwrap();
    assert!(node.install().unwrap_err().contains("no metadata to install"));
    assert_eq!(files(&node.path("data")), old);
}

#[test]
fn the_reserve_on_a_full_volume_makes_room() {
    let Some((node, disk)) = Node::on_disk("8m") else { return };
    let node = built_on(node);
    fs::create_dir(node.path(".mfs-ha")).unwrap();
    fs::write(node.path(".mfs-ha/reserve"), vec![1; 3 << 20]).unwrap();
    disk.resize("3500k");
    node.full(true);
    assert!(node.install().is_err() && node.path(".mfs-ha/reserve").exists(), "it stays where it would not be enough");
    node.full(false);
    assert_eq!(node.install().unwrap(), "installed=now\n");
    assert!(!node.path(".mfs-ha/reserve").exists());
}

#[test]
fn a_master_that_was_started_while_it_copied_keeps_its_directory() {
    let node = built();
    let old = files(&node.path("data"));
    node.program("chown", "#!/bin/sh\necho mfsmaster >\"${0%/bin/*}/proc/7/comm\"\nexec /bin/chown \"$@\"\n");
    assert!(node.install().unwrap_err().contains("mfsmaster was started meanwhile: nothing was changed"));
    assert_eq!(files(&node.path("data")), old);
    assert!(!node.path("data.mfsctl-new").exists());
}

#[test]
fn killed_at_every_step_it_is_the_old_one_or_none_or_the_new_one() {
    let old = files(&built().path("data"));
    let steps = killed_at_every_step(built, Node::install_words, |node, step| {
        let now = files(&node.path("data"));
        let new = now.contains_key("metadata.mfs") && now.len() == 2;
        assert!(now == old || now.is_empty() || new, "{step}: {:?}", now.keys());
        node.install().unwrap_or_else(|e| panic!("{step}: {e}"));
        assert_eq!(version(&node.path("data/metadata.mfs")), 203);
        assert_eq!(files(&node.path("archive/run/before")), old, "{step}");
    });
    assert!(steps > 8, "it was cut off {steps} times only");
}

#[test]
fn a_rehearsal_leaves_nothing_and_only_a_rehearsal_is_forgotten() {
    let node = Node::new();
    let home = node.text("home");
    fs::create_dir_all(node.path("home/rehearsal-20260101T000000-ab12-77/scratch")).unwrap();
    fs::create_dir_all(node.path("home/20260101T000000-ab12")).unwrap();
    // One that was killed yesterday, and one of somebody else.
    for (left, age) in [("rehearsal-a", "2 days ago"), ("rehearsal-b", "1 hour ago")] {
        fs::create_dir_all(node.path("home").join(left).join("volume")).unwrap();
        std::process::Command::new("touch").args(["-d", age]).arg(node.path("home").join(left)).status().unwrap();
    }
    node.ran(&["forget", &home, "rehearsal-20260101T000000-ab12-77"]).unwrap();
    assert!(!node.path("home/rehearsal-20260101T000000-ab12-77").exists());
    assert!(!node.path("home/rehearsal-a").exists() && node.path("home/rehearsal-b").exists());
    for wrong in ["20260101T000000-ab12", "rehearsal-../20260101T000000-ab12", "rehearsal-x/..", ""] {
        assert!(node.ran(&["forget", &home, wrong]).is_err(), "{wrong}");
    }
    assert!(node.path("home/20260101T000000-ab12").exists());
}

#[test]
fn a_copy_sent_in_pieces_arrives_whole_or_not_at_all() {
    let node = Node::new();
    let work = node.text("work");
    assert_eq!(node.ran(&["receive", &work, "brought-1", "10"]).unwrap(), "saved=\n");
    let part = node.path("work/brought-1.new");
    fs::write(part.join("metadata.mfs"), "abc").unwrap();
    fs::write(part.join("SHA256SUMS"), "0000  metadata.mfs\n").unwrap();
    assert!(node.ran(&["arrived", &work, "brought-1"]).unwrap_err().contains("is incomplete"));
    let sum = "ba7816bf8f01cfea414140de5dae2223b00361a396177a9cb410ff61f20015ad";
    fs::write(part.join("SHA256SUMS"), format!("{sum}  metadata.mfs\n")).unwrap();
    node.ran(&["arrived", &work, "brought-1"]).unwrap();
    assert!(node.ran(&["receive", &work, "brought-1", "10"]).unwrap().contains(&format!("file={sum} 3 metadata.mfs")));
}

#[test]
fn nothing_is_installed_while_it_is_unknown_whether_a_master_runs() {
    let node = built();
    let old = files(&node.path("data"));
    assert!(node.ran_with_unlistable("proc", &node.install_words()).unwrap_err().contains("cannot be listed"));
    assert_eq!(files(&node.path("data")), old);
}
