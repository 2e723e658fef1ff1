//! Tests `metadata follow` and `metadata afresh`, which make a metalogger start over after a
//! restore and keep what it had.

use std::fs;

use crate::restore::sandbox::{RestoreSandbox, kill_at_every_step};

/// A fake `systemctl`. On a restart, its metalogger downloads the file `served` and appends a new
/// change to whatever changelog exists.
const FAKE_SYSTEMCTL: &str = r#"#!/bin/sh
dir=${0%/bin/*}
echo "$*" >>"$dir/told"
case $1 in restart)
	[ ! -e "$dir/silent" ] || exit 0
	sleep 0.1; cp "$dir/served" "$dir/ml/metadata_ml.mfs.back"; echo '3684: 1|ACCESS(1)' >>"$dir/ml/changelog_ml.0.mfs" ;;
esac
"#;

/// Returns a new sandbox that is set up by [`as_metalogger`].
fn metalogger_sandbox() -> RestoreSandbox {
    as_metalogger(RestoreSandbox::new())
}

/// Gives `node` a metalogger with metadata and changelogs from before a restore, and a fake
/// `systemctl`.
fn as_metalogger(node: RestoreSandbox) -> RestoreSandbox {
    node.copy_fixture("metadata-dirs/m1.crash2", "data");
    fs::copy(node.path("data/metadata.mfs.back"), node.path("served")).unwrap();
    fs::copy(node.path("data/metadata.mfs.back"), node.path("ml/metadata_ml.mfs.back")).unwrap();
    fs::write(node.path("ml/changelog_ml.0.mfs"), "4789: 1|ACCESS(1)\n4790: 1|ACCESS(1)\n")
        .unwrap();
    fs::write(node.path("ml/changelog_ml_back.0.mfs"), "4700: 1|ACCESS(1)\n").unwrap();
    fs::write(node.path("ml/metadata.mfs.empty"), "MFSM NEW").unwrap();
    node.fake_program("systemctl", FAKE_SYSTEMCTL);
    node
}

/// Returns the arguments of `metadata follow` for the sandbox's metalogger, with a timeout of four
/// seconds without progress.
fn follow_args(node: &RestoreSandbox) -> Vec<String> {
    ["follow", &node.path_string("work"), "moosefs-metalogger", &node.path_string("ml"), "4"]
        .map(str::to_owned)
        .to_vec()
}

/// Runs `metadata follow`, and returns its standard output or its error message.
fn run_follow(node: &RestoreSandbox) -> Result<String, String> {
    node.run_metadata(&follow_args(node))
}

#[test]
fn abandoned_changes_and_new_changes_never_share_a_changelog() {
    let node = metalogger_sandbox();
    run_follow(&node).unwrap();
    assert_eq!(
        fs::read_to_string(node.path("ml/changelog_ml.0.mfs")).unwrap(),
        "3684: 1|ACCESS(1)\n"
    );
    assert!(!node.path("ml/changelog_ml_back.0.mfs").exists());
    assert!(node.path("ml/metadata.mfs.empty").exists());
    assert!(
        fs::read_to_string(node.path("work/metalogger/changelog_ml.0.mfs"))
            .unwrap()
            .starts_with("4789: ")
    );
    assert!(node.path("work/metalogger/SHA256SUMS").exists());
    assert!(node.path("work/metalogger/changelog_ml_back.0.mfs").exists());
}

#[test]
fn earlier_copy_is_kept_next_to_a_copy_with_later_changes() {
    let node = metalogger_sandbox();
    node.run_keep("ml", "metalogger").unwrap();
    fs::write(
        node.path("ml/changelog_ml.0.mfs"),
        "4789: 1|ACCESS(1)\n4790: 1|ACCESS(1)\n4791: 1|ACCESS(1)\n",
    )
    .unwrap();
    run_follow(&node).unwrap();
    assert_eq!(
        fs::read_to_string(node.path("work/metalogger/changelog_ml.0.mfs"))
            .unwrap()
            .lines()
            .count(),
        3
    );
    assert_eq!(
        fs::read_to_string(node.path("work/metalogger-1/changelog_ml.0.mfs"))
            .unwrap()
            .lines()
            .count(),
        2
    );
}

#[test]
fn second_run_keeps_what_was_downloaded_since() {
    let node = metalogger_sandbox();
    fs::write(node.path("silent"), "").unwrap();
    assert!(run_follow(&node).unwrap_err().contains("was not downloaded: nothing arrived for 4 s"));
    fs::remove_file(node.path("silent")).unwrap();
    run_follow(&node).unwrap();
    run_follow(&node).unwrap();
    assert_eq!(
        fs::read_to_string(node.path("ml/changelog_ml.0.mfs")).unwrap(),
        "3684: 1|ACCESS(1)\n3684: 1|ACCESS(1)\n"
    );
    assert_eq!(fs::read_to_string(node.path("told")).unwrap().matches("stop").count(), 1);
}

/// `start` or `provision` makes it start over after an interrupted restore.
#[test]
fn metalogger_that_has_already_started_over_is_not_reset_again() {
    let node = metalogger_sandbox();
    fs::write(node.path("missed"), "before\n").unwrap();
    node.run_metadata(&[
        "afresh",
        &node.path_string("work"),
        "moosefs-metalogger",
        &node.path_string("ml"),
    ])
    .unwrap();
    assert!(!node.path("missed").exists(), "no earlier restore matters any more");
    assert!(!node.path("ml/changelog_ml.0.mfs").exists());
    assert!(!node.path("ml/metadata_ml.mfs.back").exists());
    assert!(
        fs::read_to_string(node.path("work/metalogger/changelog_ml.0.mfs"))
            .unwrap()
            .starts_with("4789: ")
    );

    fs::write(node.path("ml/changelog_ml.0.mfs"), "3683: 1|ACCESS(1)\n").unwrap();
    run_follow(&node).unwrap();
    assert_eq!(
        fs::read_to_string(node.path("ml/changelog_ml.0.mfs")).unwrap(),
        "3683: 1|ACCESS(1)\n3684: 1|ACCESS(1)\n"
    );
}

/// The download takes longer than the timeout, but keeps making progress.
#[test]
fn long_download_is_awaited_and_not_restarted() {
    let node = metalogger_sandbox();
    let slow = r#"#!/bin/sh
dir=${0%/bin/*}
echo "$*" >>"$dir/told"
[ "$1" = restart ] || exit 0
{
	for _ in 1 2 3 4 5 6 7 8 9 10 11 12; do echo more >>"$dir/ml/metadata_ml.tmp"; sleep 0.5; done
	cp "$dir/served" "$dir/ml/metadata_ml.tmp"; mv "$dir/ml/metadata_ml.tmp" "$dir/ml/metadata_ml.mfs.back"
} >/dev/null 2>&1 &
"#;
    node.fake_program("systemctl", slow);
    run_follow(&node).unwrap();
    assert_eq!(fs::read_to_string(node.path("told")).unwrap().matches("restart").count(), 1);
}

/// A small disk must not stop a restore that does not need this metalogger's files.
#[test]
fn newest_files_are_moved_aside_if_there_is_no_space_for_a_copy() {
    let node = metalogger_sandbox();
    fs::write(node.path("ml/metadata_ml.mfs.back.1"), "older").unwrap();
    node.simulate_full_disk(true);
    assert!(
        node.run_keep("ml", "metalogger").unwrap_err().contains("MiB are needed: free space there")
    );
    assert_eq!(
        node.run_metadata(&[
            "keep",
            &node.path_string("work"),
            &node.path_string("ml"),
            "metalogger",
            "spare"
        ])
        .unwrap(),
        "saved=\n"
    );
    assert!(fs::read_to_string(node.path("work/passed")).unwrap().contains("MiB are needed"));

    run_follow(&node).unwrap();
    let aside = node.path("ml/.mfsctl-restore/work");
    assert!(fs::read_to_string(aside.join("changelog_ml.0.mfs")).unwrap().starts_with("4789: "));
    assert!(aside.join("metadata_ml.mfs.back").exists());
    assert!(aside.join("changelog_ml_back.0.mfs").exists());
    assert!(!node.path("ml/metadata_ml.mfs.back.1").exists());
    assert!(!aside.join("metadata_ml.mfs.back.1").exists());
    assert_eq!(
        fs::read_to_string(node.path("ml/changelog_ml.0.mfs")).unwrap(),
        "3684: 1|ACCESS(1)\n"
    );
}

#[test]
fn files_that_cannot_be_copied_are_moved_aside() {
    let node = metalogger_sandbox();
    node.run_with_read_error("ml/changelog_ml.0.mfs", 1, &follow_args(&node)).unwrap();
    let passed = fs::read_to_string(node.path("work/passed")).unwrap();
    let line = passed.lines().find(|line| line.contains("changelog_ml.0.mfs cannot be copied: "));
    assert!(line.is_some_and(|line| line.contains("(os error 5)")), "{passed}");
    let aside =
        fs::read_to_string(node.path("ml/.mfsctl-restore/work/changelog_ml.0.mfs")).unwrap();
    assert!(aside.starts_with("4789: "), "{aside}");
}

/// First `provision` makes it start over after an interrupted restore, and then that restore does.
#[test]
fn starting_over_twice_keeps_both_old_sets_of_files() {
    let node = metalogger_sandbox();
    node.simulate_full_disk(true);
    run_follow(&node).unwrap();
    fs::remove_file(node.path("work/afresh")).unwrap();
    run_follow(&node).unwrap();
    let kept = |run: &str| {
        fs::read_to_string(node.path("ml/.mfsctl-restore").join(run).join("changelog_ml.0.mfs"))
            .unwrap()
    };
    assert!(kept("work").starts_with("4789: "));
    assert!(kept("work+").starts_with("3684: "));
}

/// Copying hundreds of gigabytes on a slow disk takes hours, during which no client is served.
#[test]
fn large_unneeded_files_are_moved_aside_instead_of_copied() {
    let (node, _disk) = RestoreSandbox::on_tmpfs("100g");
    let node = as_metalogger(node);
    fs::File::create(node.path("ml/metadata_ml.mfs.back.1")).unwrap().set_len(21 << 30).unwrap();
    assert_eq!(
        node.run_metadata(&[
            "keep",
            &node.path_string("work"),
            &node.path_string("ml"),
            "metalogger",
            "spare"
        ])
        .unwrap(),
        "saved=\n"
    );
    assert!(fs::read_to_string(node.path("work/passed")).unwrap().contains("would take too long"));

    run_follow(&node).unwrap();
    assert!(node.path("ml/.mfsctl-restore/work/metadata_ml.mfs.back").exists());
    assert!(
        node.path("ml/.mfsctl-restore/work/metadata_ml.mfs.back.1").exists(),
        "there is room for it"
    );
}

#[test]
fn nothing_is_removed_before_it_is_copied() {
    let steps = kill_at_every_step(metalogger_sandbox, follow_args, |node, step| {
        let old = |file: &str| {
            fs::read_to_string(node.path(file)).is_ok_and(|text| text.starts_with("4789: "))
        };
        assert!(
            old("ml/changelog_ml.0.mfs") || node.path("work/metalogger/SHA256SUMS").exists(),
            "{step}"
        );

        run_follow(node).unwrap_or_else(|error| panic!("{step}: {error}"));
        assert_eq!(
            fs::read_to_string(node.path("ml/changelog_ml.0.mfs")).unwrap(),
            "3684: 1|ACCESS(1)\n",
            "{step}"
        );
        assert!(
            old("work/metalogger/changelog_ml.0.mfs")
                || old("work/metalogger-1/changelog_ml.0.mfs"),
            "{step}"
        );
    });
    assert!(steps > 5, "{steps}");
}

/// If it started next to its old files, it would overwrite the only copy of them.
#[test]
fn a_metalogger_whose_directory_cannot_be_listed_is_not_started() {
    let node = metalogger_sandbox();
    let keep =
        ["keep", &node.path_string("work"), &node.path_string("ml"), "metalogger", "still-or-none"];
    assert!(node.run_with_unlistable_dir("ml", &keep).unwrap_err().contains("cannot be listed"));
    assert!(
        node.run_with_unlistable_dir("ml", &follow_args(&node))
            .unwrap_err()
            .contains("cannot be listed")
    );
    assert!(!fs::read_to_string(node.path("told")).unwrap().contains("restart"));
    assert!(!node.path("work/afresh").exists());
}
