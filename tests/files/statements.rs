//! Tests that the file commands say only what they have seen, and name the real obstacle.

use super::harness::{MooseFsSandbox, holds_eventually};
use super::recovery::PREAMBLE;

#[test]
fn file_check_reports_no_check_that_has_not_run() {
    let cluster = MooseFsSandbox::start();

    let (status, _, err) = cluster.run_mfsctl(&["file", "check"]);

    assert!(status == 0 && err.contains("has not finished a check of all files"), "{err}");
}

/// MooseFS 4.59.3 omits such files from `MASS_RESOLVE_PATHS`.
#[test]
fn damaged_and_deleted_files_with_long_paths_are_listed() {
    let cluster = MooseFsSandbox::start();
    cluster.run_shell(&format!(
        r#"name=$(printf 'n%.0s' $(seq 60)); seq 30000 >file; sync file
        for link in $(seq 20); do ln file $name$link; done
        deep=$(printf "$name/%.0s" $(seq 16)); mkdir -p $deep; long=$(printf 'x%.0s' $(seq 40))
        echo text >$deep$long; rm $deep$long
        {PREAMBLE}
        chunkserver stop '43 44'; rm $(grep -l 29999 disk4?/*/chunk_*) disk4?/.chunkdb
        chunkserver start '43 44'"#
    ));

    let lists_the_file = || {
        let (_, out, err) = cluster.run_mfsctl(&["file", "repair", "--all", "--dry-run"]);
        (out + &err).contains("chunk 0")
    };
    assert!(holds_eventually(lists_the_file));
    assert!(cluster.run_ok(&["trash", "list"]).contains("xxxxxxxxxx"));

    let (status, _, err) = cluster.run_mfsctl(&["file", "check", "/file"]);
    assert!(status == 1 && err.contains("all chunkservers are connected"), "{err}");
}

#[test]
fn a_quota_without_room_for_a_chunk_is_shown_as_full() {
    let cluster = MooseFsSandbox::start();
    cluster.run_shell("mkdir small large; seq 100000 >small/file; sync small/file");
    cluster.run_ok(&["quota", "set", "/small", "--size", "40MiB"]);
    cluster.run_ok(&["quota", "set", "/large", "--size", "100MiB"]);

    for (directory, is_full) in [("small", true), ("large", false)] {
        let write = format!("dd if=/dev/zero of={directory}/new bs=1k count=1 conv=fsync");
        assert_eq!(!cluster.try_run_shell(&write).status.success(), is_full, "{directory}");

        let table = cluster.run_ok(&["quota", "get", &format!("/{directory}")]);
        assert_eq!(table.contains("FULL"), is_full, "{table}");
    }

    cluster.run_ok(&["quota", "set", "/small", "--size", "100MiB"]);
    cluster.run_shell("dd if=/dev/zero of=small/later bs=1k count=1 conv=fsync");
}

#[test]
fn a_wait_for_replicas_on_an_offline_chunkserver_is_refused_with_its_name() {
    let cluster = MooseFsSandbox::start();
    cluster.run_shell(&format!("echo 1 >file; sync file\n{PREAMBLE}\nchunkserver stop 44"));

    let is_refused = || {
        let (status, _, err) = cluster.run_mfsctl(&["goal", "set", "2", "/file", "--wait"]);
        status == 3 && err.contains("but node4 is offline") && err.contains("bring node4 back")
    };
    assert!(holds_eventually(is_refused));
}

#[test]
fn class_list_judges_the_archive_too() {
    let cluster = MooseFsSandbox::start();
    let archive = if cluster.is_moosefs_4() { "-A @4+1 -o F -d 24" } else { "-A 3 -d 1" };
    let command = if cluster.is_moosefs_4() { "mfscreatesclass" } else { "mfsscadmin create" };
    cluster.run_shell(&format!("{command} -K 2 {archive} cold"));

    let table = cluster.run_ok(&["class", "list"]);

    let row = table.lines().find(|line| line.contains("cold")).unwrap();
    assert!(row.contains("too few for"), "{row}");
    assert_eq!(row.contains("at once"), cluster.is_moosefs_4(), "{row}");
}

#[test]
fn the_history_records_a_refusal_as_such() {
    let cluster = MooseFsSandbox::start();
    cluster.run_ok(&["class", "create", "twice", "2"]);
    assert_eq!(cluster.run_mfsctl(&["class", "create", "twice", "2"]).0, 3);

    let history = cluster.run_ok(&["history"]);

    assert!(history.contains("refused") && !history.contains("incomplete"), "{history}");
}
