//! Tests goals, trash times, extra attributes, quotas, storage classes and snapshots. They are set
//! on awkward file names and read back.

use super::awkward_file_names;
use super::harness::{MooseFsSandbox, args_from_bytes, holds_eventually, quote_for_bash};

#[test]
fn every_setting_works_on_every_name() {
    let cluster = MooseFsSandbox::start();
    let names = awkward_file_names();
    cluster.run_shell(&format!(
        "mkdir q; {}",
        names
            .iter()
            .map(|n| format!("mkdir q/{0}; echo x >q/{0}/f;", quote_for_bash(n)))
            .collect::<String>()
    ));

    let paths: Vec<Vec<u8>> = names.iter().map(|n| [b"/q/", n.as_slice()].concat()).collect();
    let args_with_paths = |words: &[&str]| {
        let all: Vec<&[u8]> =
            words.iter().map(|w| w.as_bytes()).chain(paths.iter().map(Vec::as_slice)).collect();
        args_from_bytes(&all)
    };
    let assert_for_each_path = |words: &[&str], pointer: &str, expected: serde_json::Value| {
        let (status, document) = cluster.run_json(&args_with_paths(words));
        assert_eq!(status, 0, "{words:?}");
        let list = document["paths"].as_array().unwrap();
        assert_eq!(list.len(), names.len());
        list.iter().for_each(|entry| {
            assert_eq!(entry.pointer(pointer), Some(&expected), "{words:?} {entry}")
        });
    };

    assert_for_each_path(
        &["goal", "set", "1", "-r", "--accept", "storage-classes", "--yes"],
        "/changed",
        2.into(),
    );
    assert_for_each_path(&["goal", "get", "-r"], "/settings/0/files", 1.into());
    assert_for_each_path(&["trashtime", "set", "36h", "-r"], "/changed", 2.into());
    assert_for_each_path(&["trashtime", "get", "-r"], "/settings/0/trashtime", 129_600.into());
    assert_for_each_path(&["eattr", "set", "noowner,nodatacache"], "/changed", 1.into());
    assert_for_each_path(&["eattr", "delete", "noowner"], "/changed", 1.into());
    assert_for_each_path(&["eattr", "get"], "/settings/0/eattr", ["nodatacache"].as_slice().into());
    assert_for_each_path(
        &["quota", "set", "--size", "1GiB", "--soft-inodes", "100"],
        "/quota/size/hard",
        (1_u64 << 30).into(),
    );
    assert_for_each_path(&["quota", "get"], "/quota/inodes/soft", 100.into());

    let sorted = |mut document: serde_json::Value| {
        let mut paths: Vec<String> =
            document["paths"].as_array_mut().unwrap().iter().map(ToString::to_string).collect();
        paths.sort();
        paths
    };
    assert_eq!(
        sorted(cluster.run_json(&["quota", "get"]).1),
        sorted(cluster.run_json(&args_with_paths(&["quota", "get"])).1),
        "without paths: all of them"
    );
    assert_for_each_path(&["quota", "delete"], "/quota/size/hard", serde_json::Value::Null);
    assert_for_each_path(&["dir", "info"], "/sums/files", 1.into());

    let files: Vec<Vec<u8>> = paths.iter().map(|p| [p.as_slice(), b"/f"].concat()).collect();
    let all: Vec<&[u8]> =
        [&b"file"[..], b"info"].into_iter().chain(files.iter().map(Vec::as_slice)).collect();
    let (status, document) = cluster.run_json(&args_from_bytes(&all));
    assert_eq!(
        (status, document["files"][0]["chunks"][0]["copies"].as_array().unwrap().is_empty()),
        (0, false)
    );
    assert_eq!(cluster.run_json(&args_with_paths(&["file", "check"])).0, 0);
    assert_eq!(
        cluster.run_json(&args_with_paths(&["file", "repair", "--yes"])).0,
        2,
        "folders are not repaired"
    );

    let repaired: Vec<&[u8]> = [&b"file"[..], b"repair", b"--yes"]
        .into_iter()
        .chain(files.iter().map(Vec::as_slice))
        .collect();
    assert_eq!(cluster.run_json(&args_from_bytes(&repaired)).0, 0);

    cluster.run_shell("mkdir s joined");
    let mut copies = vec![b"snapshot".to_vec(), b"remove".to_vec(), b"--yes".to_vec()];
    for (name, path) in names.iter().zip(&paths) {
        cluster.run_ok(&args_from_bytes(&[b"snapshot", b"create", path]));
        copies.push([b"/s/", name.as_slice()].concat());
        cluster.run_ok(&args_from_bytes(&[
            b"snapshot",
            b"create",
            path,
            b"--to",
            &copies[copies.len() - 1],
        ]));
        cluster.run_ok(&args_from_bytes(&[
            b"append-chunks",
            &[b"/joined/", name.as_slice()].concat(),
            &[path.as_slice(), b"/f"].concat(),
        ]));
    }

    assert_eq!(
        cluster.run_shell(
            "find s -name f -printf 'x\n\
             ' | wc -l; find joined -type f -exec cat {} + | grep -c x"
        ),
        format!("{0}\n{0}\n", names.len())
    );

    let copies: Vec<&[u8]> = copies.iter().map(Vec::as_slice).collect();
    cluster.run_ok(&args_from_bytes(&copies));
    assert_eq!(cluster.run_shell("ls -A s"), "");
    let (_, document) = cluster.run_json(&["snapshot", "list", "/q"]);
    let snapshots = document["snapshots"].as_array().unwrap();
    assert_eq!(snapshots.len(), names.len());
    assert_eq!(
        cluster.run_shell("find q/.snapshots -name f -exec cat {} + | sort | uniq -c").trim(),
        format!("{} x", names.len())
    );
}

#[test]
fn changing_only_the_grace_period_is_written_to_the_changelog() {
    let cluster = MooseFsSandbox::start();
    cluster.run_shell("mkdir a");
    assert_eq!(
        cluster.run_mfsctl(&["quota", "set", "/a", "--grace", "7d"]).0,
        2,
        "there is no soft limit"
    );

    cluster.run_ok(&["quota", "set", "/a", "--soft-size", "1GiB"]);
    cluster.run_ok(&["quota", "set", "/a", "--grace", "6d"]);
    let read_changes = format!("cat {}/master/changelog.*.mfs", cluster.dir().display());
    assert!(holds_eventually(|| cluster.run_shell(&read_changes).contains(",518400)")));

    let (status, _, err) = cluster.run_mfsctl(&["quota", "set", "/a", "--grace", "0"]);
    assert!(
        status == 0
            && (err.contains("exceeded for 7d")
                || err.contains("exceeded for the master's default grace period")),
        "{err}"
    );
}

#[test]
fn a_trash_time_without_a_unit_causes_a_warning() {
    let cluster = MooseFsSandbox::start();
    let (status, _, err) = cluster.run_mfsctl(&["trashtime", "set", "7", "/", "--yes"]);
    assert!(
        status == 0
            && err.contains("7 has no unit: it is 7 seconds")
            && err.contains("write 7d for days"),
        "{err}"
    );
    assert_eq!(
        cluster.run_json(&["trashtime", "get", "/"]).1["paths"][0]["settings"][0]["trashtime"],
        3600
    );
}

#[test]
fn raising_a_goal_can_wait_for_the_copies() {
    let cluster = MooseFsSandbox::start();
    let (status, _, err) = cluster.run_mfsctl(&["goal", "set", "1", "/", "--yes"]);
    assert!(
        status == 0 && err.contains("with one replica, these files are lost if a disk fails"),
        "{err}"
    );

    cluster.run_shell("mkdir a; for i in $(seq 20); do echo $i >a/$i; done");
    let (status, _, err) = cluster.run_mfsctl(&["goal", "set", "2", "/a", "--wait"]);
    assert!(
        status == 2 && err.contains("add --recursive"),
        "its files would keep one copy for ever: {err}"
    );

    let (status, _, err) = cluster.run_mfsctl(&["goal", "set", "2", "/a", "--recursive", "--wait"]);
    assert_eq!(status, 0, "{err}");
    assert!(err.contains("all 20 chunks have 2 replicas"), "{err}");
    assert!(
        err.contains("the replicas need ") && err.contains(" more; "),
        "the space is told first: {err}"
    );
    assert_eq!(cluster.run_json(&["file", "check", "/a"]).1["counts"]["by_copies"][2], 20);

    let (status, _, err) = cluster.run_mfsctl(&["goal", "set", "3", "/a", "-r"]);
    assert!(
        status == 0
            && err.contains(
                "need 3 replicas, each on a different chunkserver, but the cluster has 2"
            ),
        "{err}"
    );

    let (status, _, err) = cluster.run_mfsctl(&["goal", "set", "3", "/a", "-r", "--wait"]);
    assert!(status == 3 && err.contains("nothing to wait for"), "{err}");
}

#[test]
fn storage_classes_are_created_and_assigned() {
    let cluster = MooseFsSandbox::start();
    cluster.run_shell("mkdir a");
    cluster.run_ok(&["class", "create", "two anywhere", "2"]);
    assert_eq!(cluster.run_mfsctl(&["class", "create", "two anywhere", "2"]).0, 3);
    assert_eq!(cluster.run_mfsctl(&["class", "create", "x", "nonsense"]).0, 2);

    cluster.run_ok(&["class", "set", "two anywhere", "/a"]);
    assert_eq!(
        cluster.run_json(&["goal", "get", "/a"]).1["paths"][0]["settings"][0]["goal"],
        "two anywhere"
    );

    let (_, document) = cluster.run_json(&["class", "list"]);
    assert!(
        document["classes"]
            .as_array()
            .unwrap()
            .iter()
            .any(|c| c["name"] == "two anywhere" && c["copies"] == 2)
    );

    let (status, _, err) = cluster.run_mfsctl(&["goal", "set", "nothing", "/a"]);
    assert!(status == 2 && err.contains("two anywhere"), "{err}");
}

#[test]
fn storage_classes_support_bracketed_labels_and_create_and_archive_rules() {
    let cluster = MooseFsSandbox::start();
    let archive = ["--archive", "3", "--archive-after", "30d"];
    let mixed = [&["class", "create", "mixed", "A,B[X+Y]", "--create", "2"], &archive[..]].concat();
    let (status, _, err) = cluster.run_mfsctl(&mixed);
    assert!(
        status == 3
            && err.contains(
                "0 instead of 2 replicas on chunkservers with its labels, missing: A, B[X+Y]"
            ),
        "{err}"
    );

    cluster.run_ok(&[&mixed[..], &["--accept", "storage-classes"]].concat());
    let class = |name: &str| {
        let (_, document) = cluster.run_json(&["class", "list"]);
        document["classes"]
            .as_array()
            .unwrap()
            .iter()
            .find(|c| c["name"] == name)
            .cloned()
            .unwrap_or_default()
    };

    let is_moosefs_4 = cluster.is_moosefs_4();
    let mixed = class("mixed");
    assert_eq!(mixed["keep_on"], if is_moosefs_4 { "A,B[X+Y]" } else { "A,BX+BY" });
    assert_eq!(
        (&mixed["create_on"], &mixed["archive"]),
        (&"2".into(), &serde_json::json!({ "on": "3", "after_hours": 720 }))
    );

    let (status, _, err) = cluster.run_mfsctl(&[
        "class",
        "create",
        "cold",
        "2",
        "--archive",
        "EC4+1",
        "--archive-after",
        "2d",
    ]);

    if is_moosefs_4 {
        assert!(
            status == 0 && err.contains("need 6 chunkservers for EC4+1, but the cluster has 2"),
            "{err}"
        );
        assert_eq!(
            class("cold")["archive"],
            serde_json::json!({ "on": "EC4+1", "after_hours": 48 })
        );

        let (status, _, err) = cluster.run_mfsctl(&[
            "class",
            "create",
            "x",
            "2",
            "--archive",
            "EC8+2",
            "--archive-after",
            "2d",
        ]);
        assert!(status == 2 && err.contains("MooseFS Pro"), "{err}");
    } else {
        assert!(status == 2 && err.contains("needs MooseFS 4"), "{err}");
        assert_eq!(class("cold"), serde_json::Value::Null);
    }

    for wrong in [
        &["EC4+1"][..],
        &["A["],
        &["2", "--archive", "3"],
        &["2", "--archive", "3", "--archive-after", "90s"],
    ] {
        assert_eq!(
            cluster.run_mfsctl(&[&["class", "create", "x"], wrong].concat()).0,
            2,
            "{wrong:?}"
        );
    }
}

#[test]
fn a_label_that_would_drop_copies_requires_accept() {
    let cluster = MooseFsSandbox::start();
    cluster.run_shell("mkdir a; for i in $(seq 5); do echo $i >a/$i; done");
    let assert_refused = |args: &[&str], reason: &str| {
        let (status, _, err) = cluster.run_mfsctl(args);
        assert!(
            status == 3 && err.contains(reason) && err.contains("--accept storage-classes"),
            "{args:?} {status}\n{err}"
        );
    };

    let copies = |count: usize| {
        cluster.run_json(&["file", "check", "/a"]).1["counts"]["by_copies"][count].as_u64()
    };
    assert_refused(
        &["class", "create", "fast", "SSD"],
        "SSD is one replica, on a chunkserver that has all of the labels S and D",
    );
    assert_refused(
        &["class", "create", "rooms", "S,*"],
        "rooms: 1 instead of 2 replicas on chunkservers with its labels, missing: S",
    );

    cluster.run_ok(&["class", "create", "fast", "SSD", "--accept", "storage-classes"]);
    // MooseFS 3 stores the labels as a set.
    let labels = if cluster.is_moosefs_4() { "SSD" } else { "DS" };
    assert_refused(
        &["class", "set", "fast", "/a", "-r"],
        &format!("1 instead of 2 replicas, missing: {labels} (5 files)"),
    );
    assert_eq!(copies(2), Some(5));

    // This is the loss that the refusal prevents.
    cluster.run_ok(&["class", "set", "fast", "/a", "-r", "--accept", "storage-classes", "--yes"]);
    assert!(holds_eventually(|| copies(1) == Some(5)));
    cluster.run_shell(
        "cd ..; echo 'LABELS = S' >>mfschunkserver43.cfg; kill -HUP $(cat chunkserver43.pid)",
    );
    assert!(holds_eventually(|| cluster.run_mfsctl(&["class", "create", "rooms", "S,*"]).0 == 0));

    cluster.run_ok(&["class", "set", "rooms", "/a", "-r", "--wait"]);
    assert_eq!(copies(2), Some(5));
    cluster.run_ok(&["goal", "set", "1", "/a", "-r", "--yes"]);
    assert!(holds_eventually(|| copies(1) == Some(5)), "so many copies as were typed");
}

#[test]
fn snapshots_keep_their_content_and_remove_deletes_only_snapshots() {
    let cluster = MooseFsSandbox::start();
    cluster.run_shell("mkdir -p a/sub; echo 1 >a/sub/f");
    cluster.run_ok(&["snapshot", "create", "/a", "--to", "/b"]);
    cluster.run_shell("echo 2 >a/sub/f; mkdir -p x/y");
    cluster.run_ok(&["snapshot", "create", "/a", "--to", "/x/y/z"]);

    let listed = |folder: &str| cluster.run_ok(&["snapshot", "list", folder]).contains("/x/y/z");
    assert!(listed("/x") && !listed("/"), "one level below, and no folder of a deeper one is read");
    assert_eq!(cluster.run_shell("cat b/sub/f"), "1\n");
    assert_eq!(
        cluster.run_mfsctl(&["snapshot", "create", "/a", "--to", "/b"]).0,
        3,
        "what exists is not replaced"
    );
    assert_eq!(cluster.run_mfsctl(&["snapshot", "create", "/a", "--to", "/a/sub/c"]).0, 2);
    assert_eq!(cluster.run_mfsctl(&["snapshot", "remove", "/a", "--yes"]).0, 3, "no snapshot");
    assert_eq!(cluster.run_mfsctl(&["snapshot", "remove", "/b"]).0, 3, "no terminal to ask on");

    cluster.run_shell("echo mine >b/sub/new");
    assert_eq!(
        cluster.run_mfsctl(&["snapshot", "remove", "/b", "--yes"]).0,
        3,
        "somebody's file is in it"
    );

    cluster.run_shell("test -f b/sub/f; rm -r b");
    cluster.run_ok(&["snapshot", "create", "/a", "--to", "/b"]);
    cluster.run_ok(&["snapshot", "remove", "/b", "--yes"]);
    cluster.run_shell("test ! -e b");
    cluster.run_ok(&["append-chunks", "/all", "/a/sub/f", "/a/sub/f"]);
    assert_eq!(
        cluster.run_shell("stat -c %s all; tr -d '\\0' <all"),
        format!("{}\n2\n2\n", (64 << 20) + 2)
    );
}

#[test]
fn a_modified_snapshot_does_not_break_the_list_of_snapshots() {
    let cluster = MooseFsSandbox::start();
    cluster.run_shell("mkdir a; echo 1 >a/f; ln -s f a/link");
    cluster.run_ok(&["snapshot", "create", "/a", "--to", "/copy"]);

    // From now on only the directory's entries are marked as snapshots. The master has no
    // statistics for a symbolic link.
    cluster.run_shell("echo 2 >copy/new");
    let (status, document) = cluster.run_json(&["snapshot", "list"]);
    let paths: Vec<_> = document["snapshots"]
        .as_array()
        .unwrap()
        .iter()
        .map(|snapshot| snapshot["path"].clone())
        .collect();
    assert_eq!((status, paths), (0, vec!["/copy/f".into(), "/copy/link".into()]));

    cluster.run_ok(&["snapshot", "remove", "/copy/link", "--yes"]);
    cluster.run_shell("test ! -L copy/link");
}

#[test]
fn a_partial_failure_reports_the_progress_and_the_command_for_the_rest() {
    let cluster = MooseFsSandbox::start();
    cluster.run_shell("mkdir -p a/sub q; echo 1 >a/sub/f");
    for copy in ["/1", "/2", "/3"] {
        cluster.run_ok(&["snapshot", "create", "/a", "--to", copy]);
    }

    cluster.run_shell("echo mine >2/sub/new");
    let (status, _, err) = cluster.run_mfsctl(&["snapshot", "remove", "/1", "/2", "/3", "--yes"]);
    assert!(
        status == 4
            && err.contains("already removed: /1")
            && err.contains("`mfsctl snapshot remove /2 /3`"),
        "{err}"
    );
    assert_eq!(cluster.run_shell("ls"), "2\n3\na\nq\n");

    cluster.run_ok(&["quota", "set", "/q", "--length", "100MiB"]);
    let (status, _, err) =
        cluster.run_mfsctl(&["append-chunks", "/q/all", "/a/sub/f", "/a/sub/f", "/a/sub/f"]);
    assert!(
        status == 1 && err.contains("continue with `mfsctl append-chunks /q/all /a/sub/f`"),
        "{err}"
    );
    assert_eq!(cluster.run_shell("tr -d '\\0' <q/all"), "1\n1\n");
}

#[test]
fn creating_a_snapshot_warns_that_it_counts_against_a_quota() {
    let cluster = MooseFsSandbox::start();
    cluster.run_shell("mkdir -p q/a; truncate -s 60M q/a/f");
    assert!(!cluster.run_mfsctl(&["snapshot", "create", "/q/a"]).2.contains("quota"));
    cluster.run_ok(&["quota", "set", "/q", "--length", "200MiB"]);
    let (status, _, err) = cluster.run_mfsctl(&["snapshot", "create", "/q/a", "--to", "/q/b"]);
    assert!(
        status == 0 && err.contains("`mfsctl quota get /q` shows the remaining quota"),
        "{err}"
    );
    let (status, _, err) = cluster.run_mfsctl(&["snapshot", "create", "/q/a", "--to", "/q/c"]);
    assert!(status == 1 && err.contains("quota exceeded"), "{err}");
}

#[test]
fn a_snapshots_time_is_when_it_was_made() {
    let cluster = MooseFsSandbox::start();
    cluster.run_shell("mkdir a; echo 1 >a/f; sleep 2");
    let before = cluster.run_shell("date +%s").trim().parse::<u64>().unwrap();
    cluster.run_ok(&["snapshot", "create", "/a"]);
    let (_, document) = cluster.run_json(&["snapshot", "list"]);
    assert!(document["snapshots"][0]["made"].as_u64().unwrap() >= before, "{document}");
}
