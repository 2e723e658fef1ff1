//! A metalogger after a restore: its copy starts over, and what it had is kept.

use std::fs;

use crate::sandbox::{Node, killed_at_every_step};

/// Starts by downloading what is served; whatever changes come then go behind those of the file that is there.
const SYSTEMCTL: &str = r#"#!/bin/sh
dir=${0%/bin/*}
echo "$*" >>"$dir/told"
case $1 in restart)
	[ ! -e "$dir/silent" ] || exit 0
	sleep 0.1; cp "$dir/served" "$dir/ml/metadata_ml.mfs.back"; echo '3684: 1|ACCESS(1)' >>"$dir/ml/changelog_ml.0.mfs" ;;
esac
"#;

fn metalogger() -> Node {
    as_metalogger(Node::new())
}

fn as_metalogger(node: Node) -> Node {
    node.with("metadata-dirs/m1.crash2", "data");
    fs::copy(node.path("data/metadata.mfs.back"), node.path("served")).unwrap();
    fs::copy(node.path("data/metadata.mfs.back"), node.path("ml/metadata_ml.mfs.back")).unwrap();
    fs::write(node.path("ml/changelog_ml.0.mfs"), "4789: 1|ACCESS(1)\n4790: 1|ACCESS(1)\n").unwrap();
    fs::write(node.path("ml/changelog_ml_back.0.mfs"), "4700: 1|ACCESS(1)\n").unwrap();
    fs::write(node.path("ml/metadata.mfs.empty"), "MFSM NEW").unwrap();
    node.program("systemctl", SYSTEMCTL);
    node
}

fn follow_words(node: &Node) -> Vec<String> {
    ["follow", &node.text("work"), "moosefs-metalogger", &node.text("ml"), "4"].map(str::to_owned).to_vec()
}

fn follow(node: &Node) -> Result<String, String> {
    node.ran(&follow_words(node))
}

#[test]
fn changes_that_were_given_up_and_those_after_the_restore_are_never_in_one_file() {
    let node = metalogger();
    follow(&node).unwrap();
    assert_eq!(fs::read_to_string(node.path("ml/changelog_ml.0.mfs")).unwrap(), "3684: 1|ACCESS(1)\n");
    assert!(!node.path("ml/changelog_ml_back.0.mfs").exists());
    assert!(node.path("ml/metadata.mfs.empty").exists());
    assert!(fs::read_to_string(node.path("work/metalogger/changelog_ml.0.mfs")).unwrap().starts_with("4789: "));
    assert!(node.path("work/metalogger/SHA256SUMS").exists() && node.path("work/metalogger/changelog_ml_back.0.mfs").exists());
}

#[test]
fn a_copy_kept_earlier_stays_beside_one_of_what_came_since() {
    let node = metalogger();
    node.keep("ml", "metalogger").unwrap();
    fs::write(node.path("ml/changelog_ml.0.mfs"), "4789: 1|ACCESS(1)\n4790: 1|ACCESS(1)\n4791: 1|ACCESS(1)\n").unwrap();
    follow(&node).unwrap();
    assert_eq!(fs::read_to_string(node.path("work/metalogger/changelog_ml.0.mfs")).unwrap().lines().count(), 3);
    assert_eq!(fs::read_to_string(node.path("work/metalogger-1/changelog_ml.0.mfs")).unwrap().lines().count(), 2);
}

#[test]
fn what_was_downloaded_since_is_not_begun_anew_by_a_second_run() {
    let node = metalogger();
    fs::write(node.path("silent"), "").unwrap();
    assert!(follow(&node).unwrap_err().contains("was not downloaded: nothing arrived for 4 s"));
    fs::remove_file(node.path("silent")).unwrap();
    follow(&node).unwrap();
    follow(&node).unwrap();
    assert_eq!(fs::read_to_string(node.path("ml/changelog_ml.0.mfs")).unwrap(), "3684: 1|ACCESS(1)\n3684: 1|ACCESS(1)\n");
    assert_eq!(fs::read_to_string(node.path("told")).unwrap().matches("stop").count(), 1);
}

/// By `start` or `provision`, after a restore that was cut off.
#[test]
fn a_copy_that_has_started_over_stays_when_the_restore_goes_on() {
    let node = metalogger();
    fs::write(node.path("missed"), "before\n").unwrap();
    node.ran(&["afresh", &node.text("work"), "moosefs-metalogger", &node.text("ml")]).unwrap();
    assert!(!node.path("missed").exists(), "no earlier restore matters any more");
    assert!(!node.path("ml/changelog_ml.0.mfs").exists() && !node.path("ml/metadata_ml.mfs.back").exists());
    assert!(fs::read_to_string(node.path("work/metalogger/changelog_ml.0.mfs")).unwrap().starts_with("4789: "));
    fs::write(node.path("ml/changelog_ml.0.mfs"), "3683: 1|ACCESS(1)\n").unwrap();
    follow(&node).unwrap();
    assert_eq!(fs::read_to_string(node.path("ml/changelog_ml.0.mfs")).unwrap(), "3683: 1|ACCESS(1)\n3684: 1|ACCESS(1)\n");
}

/// Longer than it may be silent.
#[test]
fn a_long_download_is_waited_for_and_not_begun_anew() {
    let node = metalogger();
    let slow = r#"#!/bin/sh
dir=${0%/bin/*}
echo "$*" >>"$dir/told"
[ "$1" = restart ] || exit 0
{
	for _ in 1 2 3 4 5 6 7 8 9 10 11 12; do echo more >>"$dir/ml/metadata_ml.tmp"; sleep 0.5; done
	cp "$dir/served" "$dir/ml/metadata_ml.tmp"; mv "$dir/ml/metadata_ml.tmp" "$dir/ml/metadata_ml.mfs.back"
} >/dev/null 2>&1 &
"#;
    node.program("systemctl", slow);
    follow(&node).unwrap();
    assert_eq!(fs::read_to_string(node.path("told")).unwrap().matches("restart").count(), 1);
}

/// A small disk must not stop a restore that does not need its copy.
#[test]
fn without_room_for_a_copy_the_newest_stays_beside_the_new_one() {
    let node = metalogger();
    fs::write(node.path("ml/metadata_ml.mfs.back.1"), "older").unwrap();
    node.full(true);
    assert!(node.keep("ml", "metalogger").unwrap_err().contains("MiB are needed: free space there"));
    assert_eq!(node.ran(&["keep", &node.text("work"), &node.text("ml"), "metalogger", "spare"]).unwrap(), "saved=\n");
    assert!(fs::read_to_string(node.path("work/passed")).unwrap().contains("MiB are needed"));
    follow(&node).unwrap();
    let aside = node.path("ml/.mfsctl-restore/work");
    assert!(fs::read_to_string(aside.join("changelog_ml.0.mfs")).unwrap().starts_with("4789: "));
    assert!(aside.join("metadata_ml.mfs.back").exists() && aside.join("changelog_ml_back.0.mfs").exists());
    assert!(!node.path("ml/metadata_ml.mfs.back.1").exists() && !aside.join("metadata_ml.mfs.back.1").exists());
    assert_eq!(fs::read_to_string(node.path("ml/changelog_ml.0.mfs")).unwrap(), "3684: 1|ACCESS(1)\n");
}

#[test]
fn what_cannot_be_copied_stays_beside_the_new_copy() {
    let node = metalogger();
    node.ran_with_bad_block("ml/changelog_ml.0.mfs", 1, &follow_words(&node)).unwrap();
    assert!(fs::read_to_string(node.path("work/passed")).unwrap().contains("changelog_ml.0.mfs cannot be copied: Input/output error"));
    let aside = fs::read_to_string(node.path("ml/.mfsctl-restore/work/changelog_ml.0.mfs")).unwrap();
    assert!(aside.starts_with("4789: "), "{aside}");
}

/// By `provision` after a restore that was cut off, then by that restore.
#[test]
fn a_copy_that_starts_over_twice_leaves_both_old_ones() {
    let node = metalogger();
    node.full(true);
    follow(&node).unwrap();
    fs::remove_file(node.path("work/afresh")).unwrap();
    follow(&node).unwrap();
    let kept = |run: &str| fs::read_to_string(node.path("ml/.mfsctl-restore").join(run).join("changelog_ml.0.mfs")).unwrap();
    assert!(kept("work").starts_with("4789: ") && kept("work+").starts_with("3684: "));
}

/// Hundreds of gigabytes on a slow disk take hours, in which nobody is served.
#[test]
fn a_large_copy_that_is_not_needed_is_waited_for_by_nobody() {
    let Some((node, _disk)) = Node::on_disk("100g") else { return };
    let node = as_metalogger(node);
    fs::File::create(node.path("ml/metadata_ml.mfs.back.1")).unwrap().set_len(21 << 30).unwrap();
    assert_eq!(node.ran(&["keep", &node.text("work"), &node.text("ml"), "metalogger", "spare"]).unwrap(), "saved=\n");
    assert!(fs::read_to_string(node.path("work/passed")).unwrap().contains("would take too long"));
    follow(&node).unwrap();
    assert!(node.path("ml/.mfsctl-restore/work/metadata_ml.mfs.back").exists());
    assert!(node.path("ml/.mfsctl-restore/work/metadata_ml.mfs.back.1").exists(), "there is room for it");
}

#[test]
fn nothing_is_removed_before_it_is_kept() {
    let steps = killed_at_every_step(metalogger, follow_words, |node, step| {
        let old = |file: &str| fs::read_to_string(node.path(file)).is_ok_and(|text| text.starts_with("4789: "));
        assert!(old("ml/changelog_ml.0.mfs") || node.path("work/metalogger/SHA256SUMS").exists(), "{step}");
        follow(node).unwrap_or_else(|why| panic!("{step}: {why}"));
        assert_eq!(fs::read_to_string(node.path("ml/changelog_ml.0.mfs")).unwrap(), "3684: 1|ACCESS(1)\n", "{step}");
        assert!(old("work/metalogger/changelog_ml.0.mfs") || old("work/metalogger-1/changelog_ml.0.mfs"), "{step}");
    });
    assert!(steps > 5, "{steps}");
}

/// Started beside its old files, it would overwrite the only copy of them.
#[test]
fn a_metalogger_whose_directory_cannot_be_listed_is_not_started() {
    let node = metalogger();
    let keep = ["keep", &node.text("work"), &node.text("ml"), "metalogger", "still-or-none"];
    assert!(node.ran_with_unlistable("ml", &keep).unwrap_err().contains("cannot be listed"));
    assert!(node.ran_with_unlistable("ml", &follow_words(&node)).unwrap_err().contains("cannot be listed"));
    assert!(!fs::read_to_string(node.path("told")).unwrap().contains("restart") && !node.path("work/afresh").exists());
}
