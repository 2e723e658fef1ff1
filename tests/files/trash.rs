//! Tests the trash commands: deleted files and directories are restored whatever their names are,
//! and nothing that exists is replaced.

use super::harness::{MooseFsSandbox, args_from_bytes, quote_for_bash};
use super::{awkward_file_names, harness};

/// Prints one checksum of the file contents under `b`, and one of the types, modes, owners, sizes
/// and names.
const CHECKSUM_SCRIPT: &str = "find b -type f -print0 | sort -z | xargs -0 sha256sum -z | \
                               sha256sum; find b -printf '%y %m %U:%G %s %p\\0' | sort -z | \
                               sha256sum";

/// The number of characters before the path in a line of `trash list`.
const PATH_COLUMN: usize = 68;

/// Creates `b/db` with each awkward name as a file, and as a directory that holds a file.
fn create_awkward_tree(cluster: &MooseFsSandbox) {
    let names = awkward_file_names();
    let lines = names.iter().enumerate().map(|(at, name)| {
        let name = quote_for_bash(name);
        format!(
            "echo file {at} >b/db/{name}; mkdir b/db/dirs/{name}; echo inside {at} \
             >b/db/dirs/{name}/x{at}\n"
        )
    });
    let script = lines.collect::<String>();
    cluster.run_shell(&format!(
        "mkdir -p b/db/dirs; chown -R 1000:1001 b; chmod 0750 b\n\
         {script}chown -R 1000:1001 b; chmod 0640 b/db/plain; chmod -R u=rwX,g=rX,o= b/db"
    ));
}

#[test]
fn a_directory_with_awkward_names_is_restored_identically() {
    let cluster = MooseFsSandbox::start();
    create_awkward_tree(&cluster);
    // Nothing tells how open the deleted directories were, so they come back private.
    cluster.run_shell("find b/db -type d -exec chmod 700 {} +");
    let before = cluster.run_shell(CHECKSUM_SCRIPT);
    cluster.run_shell("rm -rf b/db");

    let (_, listed) = cluster.run_json(&["trash", "list", "/b/db"]);
    assert_eq!(listed["files"].as_array().unwrap().len(), 2 * awkward_file_names().len());
    let (status, document) = cluster.run_json(&["trash", "restore", "/b/db"]);
    assert_eq!(
        (status, &document["restored"], &document["folders_made"]),
        (0, &(2 * awkward_file_names().len()).into(), &(2 + awkward_file_names().len()).into())
    );
    assert_eq!(
        cluster.run_shell(CHECKSUM_SCRIPT),
        before,
        "contents, owners, permissions and names are as they were"
    );
    assert_eq!(
        cluster.run_mfsctl(&["trash", "restore", "/b/db"]).0,
        1,
        "nothing is left of it in the trash"
    );
}

#[test]
fn each_name_can_be_selected_and_is_printed_with_shell_quoting() {
    let cluster = MooseFsSandbox::start();
    create_awkward_tree(&cluster);
    cluster.run_shell("rm -rf b/db");
    for name in awkward_file_names() {
        let path = [b"/b/db/", name.as_slice()].concat();
        let out = cluster.run_ok(&args_from_bytes(&[b"trash", b"list", &path]));
        assert_eq!(out.lines().count(), 1, "{out}");
        let shown: String = out.trim_end_matches('\n').chars().skip(PATH_COLUMN).collect();
        if shown.starts_with(['$', '\'']) {
            assert_eq!(cluster.try_run_shell(&format!("printf %s {shown}")).stdout, path);
        } else {
            assert_eq!(shown.as_bytes(), path);
        }

        cluster.run_ok(&args_from_bytes(&[b"trash", b"restore", &path]));
        let elsewhere = [b"/else/", name.as_slice()].concat();
        cluster.run_ok(&args_from_bytes(&[
            b"trash",
            b"restore",
            &[b"/b/db/dirs/", name.as_slice()].concat(),
            b"--to",
            &elsewhere,
        ]));
        cluster.run_shell(&format!(
            "test -f b/db/{0}; cat else/{0}/x*; rm b/db/{0}",
            quote_for_bash(&name)
        ));
        cluster.run_ok(&args_from_bytes(&[b"trash", b"purge", b"--yes", &path]));
        assert_eq!(cluster.run_ok(&args_from_bytes(&[b"trash", b"list", &path])), "");
    }
}

#[test]
fn restore_never_replaces_an_existing_file() {
    let cluster = MooseFsSandbox::start();
    cluster.run_shell("mkdir a; echo old >a/f; rm a/f; echo new >a/f; rm a/f; echo newest >a/f");
    let (status, document) = cluster.run_json(&["trash", "restore", "/a/f"]);
    assert_eq!(
        (status, &document["files"][0]["restored_to"], &document["older_left"]),
        (0, &"/a/f.restored".into(), &1.into())
    );
    assert_eq!(cluster.run_shell("cat a/f a/f.restored"), "newest\nnew\n");

    let (_, listed) = cluster.run_json(&["trash", "list", "f"]);
    let id = format!("id:{}", listed["files"][0]["id"]);
    cluster.run_ok(&["trash", "restore", &id]);
    assert_eq!(cluster.run_shell("cat a/f a/f.restored a/f.restored-2"), "newest\nnew\nold\n");

    // A file is where a directory is needed. The deleted file stays in the trash and can be
    // restored elsewhere.
    cluster.run_shell("mkdir -p d/e; echo x >d/e/f; rm -r d; echo file >d");
    let (status, _, err) = cluster.run_mfsctl(&["trash", "restore", "/d"]);
    assert_eq!(status, 4, "{err}");
    assert!(
        err.contains("/d/e/f: a path component is not a directory") && err.contains("--to"),
        "{err}"
    );

    cluster.run_ok(&["trash", "restore", "/d", "--to", "/rescued"]);
    assert_eq!(cluster.run_shell("cat rescued/e/f d"), "x\nfile\n");
}

#[test]
fn restore_to_another_path_places_files_as_cp_would() {
    let cluster = MooseFsSandbox::start();
    let delete = "mkdir -p a/sub there; echo 1 >a/x; echo 2 >a/sub/y; rm -r a";
    cluster.run_shell(delete);
    cluster.run_ok(&["trash", "restore", "/a", "--to", "/new/name", "--dry-run"]);
    assert!(!cluster.run_shell("ls").contains("new"));
    cluster.run_ok(&["trash", "restore", "/a", "--to", "/new/name", "--yes"]);
    assert_eq!(cluster.run_shell("cat new/name/x new/name/sub/y"), "1\n2\n");
    cluster.run_shell(delete);
    cluster.run_ok(&["trash", "restore", "/a", "--to", "/there"]);
    assert_eq!(cluster.run_shell("cat there/a/x there/a/sub/y"), "1\n2\n");
    cluster.run_shell("rm there/a/x");
    cluster.run_ok(&["trash", "restore", "x", "--to", "/there/z"]);
    assert_eq!(cluster.run_shell("cat there/z"), "1\n");
}

#[test]
fn a_file_with_a_truncated_path_is_restored_only_to_another_path() {
    let cluster = MooseFsSandbox::start();
    cluster.run_shell(
        "name=$(printf %0250d 0); for _ in 1 2 3 4 5; do mkdir $name; cd $name; done; echo kept \
         >deep; rm deep",
    );
    let (status, document) = cluster.run_json(&["trash", "restore", "deep", "--dry-run"]);
    assert_eq!((status, &document["files"][0]["failed"]), (0, &"name or path is too long".into()));
    let (status, _, err) = cluster.run_mfsctl(&["trash", "restore", "deep"]);
    assert!(status == 4 && err.contains("add --to PATH"), "{err}");
    assert_eq!(cluster.run_shell("ls | wc -l").trim(), "1", "no folder of half a path");
    cluster.run_ok(&["trash", "restore", "deep", "--to", "/back"]);
    assert_eq!(cluster.run_shell("cat back"), "kept\n");
}

#[test]
fn purge_needs_confirmation_and_deletes_only_matching_files() {
    let cluster = MooseFsSandbox::start();
    cluster.run_shell("mkdir a; for i in 1 2 3; do echo $i >a/$i; echo $i >a/keep$i; done; rm a/*");
    let (status, _, err) = cluster.run_mfsctl(&["trash", "purge", "/a/[0-9]"]);
    assert_eq!(status, 3, "{err}");
    assert!(
        err.contains("3 files, 6 B will be deleted permanently") && err.contains("--yes"),
        "{err}"
    );

    let (status, document) = cluster.run_json(&["trash", "purge", "/a/[0-9]", "--yes"]);
    assert_eq!((status, &document["purged"]), (0, &3.into()));
    assert_eq!(cluster.run_json(&["trash", "list"]).1["files"].as_array().unwrap().len(), 3);
    let (status, _, err) = cluster.run_mfsctl(&["trash", "empty", "--older-than", "1d", "--yes"]);
    assert!(status == 0 && err.contains("--older-than 0 removes everything"), "{err}");
    assert_eq!(
        cluster.run_json(&["trash", "list"]).1["files"].as_array().unwrap().len(),
        3,
        "nothing is that old"
    );

    let (status, _, err) = cluster.run_mfsctl(&["trash", "empty", "--older-than", "0", "--yes"]);
    assert!(status == 0 && err.contains("is freed in the background"), "{err}");
    assert!(cluster.run_ok(&["trash", "list"]).is_empty());
    for wrong in [
        &["trash", "purge", "a/b", "--yes"][..],
        &["trash", "empty", "--older-than", "soon"],
        &["trash", "restore", "/a", "--to", "x"],
    ] {
        assert_eq!(cluster.run_mfsctl(wrong).0, 2, "{wrong:?}");
    }
}

#[test]
fn times_limit_what_is_listed_and_restored() {
    let cluster = MooseFsSandbox::start();
    cluster.run_shell("mkdir a; echo 1 >a/f; rm a/f");
    let listed = |flag: &str| {
        cluster.run_json(&["trash", "list", flag, "1h"]).1["files"].as_array().unwrap().len()
    };
    assert_eq!((listed("--since"), listed("--until")), (1, 0));
    let (status, _, err) = cluster.run_mfsctl(&["trash", "restore", "/a", "--until", "1h"]);
    assert!(status == 1 && err.contains("try without --since and --until"), "{err}");
    cluster.run_ok(&["trash", "restore", "/a", "--since", "1h"]);
    assert_eq!(cluster.run_shell("cat a/f"), "1\n");
}

#[test]
fn a_long_list_is_sorted_and_survives_a_closed_pipe() {
    let cluster = MooseFsSandbox::start();
    cluster.run_shell(
        "mkdir a; cd a; seq 8200 | xargs truncate -s 10; cd ..; rm -r a; mkdir a; echo new >a/77; \
         rm a/77",
    );

    let out = cluster.run_ok(&["trash", "list"]);
    let paths: Vec<&str> =
        out.lines().filter_map(|line| line.split_once("  /a/")).map(|(_, name)| name).collect();
    assert_eq!((paths.len(), paths.is_sorted()), (8201, true));

    let (status, _, err) = cluster.run_mfsctl(&["trash", "restore", "77"]);
    assert!(
        status == 0 && cluster.run_shell("cat a/77") == "new\n",
        "the newest of a path comes first: {err}"
    );

    let mut command = cluster.mfsctl_command(&["trash", "list"]);
    let mut child = command
        .stdout(std::process::Stdio::piped())
        .stderr(std::process::Stdio::piped())
        .spawn()
        .unwrap();
    drop(child.stdout.take());

    let output = child.wait_with_output().unwrap();
    assert!(output.status.success(), "{}", String::from_utf8_lossy(&output.stderr));
}

#[test]
fn a_killed_restore_to_elsewhere_leaves_files_findable_by_their_old_paths() {
    let cluster = MooseFsSandbox::start();
    cluster.run_shell(
        "mkdir -p a t; cd a; seq 2000 | xargs truncate -s 10; cd ..; mfsmakesnapshot a t/a; rm -r \
         a",
    );
    for wait in [200, 400, 800] {
        let mut command =
            cluster.mfsctl_command(&["trash", "restore", "/a", "--to", "/t"]).spawn().unwrap();
        std::thread::sleep(std::time::Duration::from_millis(wait));
        command.kill().unwrap();
        command.wait().unwrap();
    }

    let strays = cluster.run_json(&["trash", "list", "/t"]).1["files"].as_array().unwrap().len();
    assert!(strays <= 3, "one each time at most: {strays}");
    cluster.run_mfsctl(&["trash", "restore", "/a", "--to", "/t"]);
    assert_eq!(cluster.run_shell("ls t/a | wc -l").trim(), (4000 - strays).to_string());
}

#[test]
fn the_same_command_finishes_an_interrupted_restore() {
    let cluster = MooseFsSandbox::start();
    // Two versions of each file, the newer one longer.
    cluster.run_shell(
        "for size in 1 10; do mkdir db; (cd db; seq 3000 | xargs truncate -s $size); rm -r db; \
         sleep 1; done",
    );

    let restore = ["trash", "restore", "/db", "--to", "/back"];
    // The master is suspended until the command is dead. It then executes what it had been sent by
    // that time. No program is started on the mount meanwhile, because it would wait for the master
    // that it is meant to wake.
    let master = cluster.dir().join("master.pid");
    let watcher_started = cluster.dir().join("looks");
    let hold = format!(
        "m=$(cat {}); : >{}; until set -- back/*; [ -e $1 ]; do [ $SECONDS -lt 60 ]; done; cd /; \
         kill -STOP $m; (sleep 5; kill -CONT $m) >/dev/null 2>&1 &",
        master.display(),
        watcher_started.display()
    );

    let mut command = std::thread::scope(|scope| {
        let held = scope.spawn(|| cluster.run_shell(&hold));
        assert!(
            harness::holds_eventually(|| watcher_started.exists()),
            "nobody looks for the first file"
        );
        let command = cluster.mfsctl_command(&restore).spawn().unwrap();
        held.join().unwrap();
        command
    });

    command.kill().unwrap();
    assert!(!command.wait().unwrap().success(), "it had ended");
    let (status, document) = cluster.run_json(&restore);
    assert_eq!((status, &document["older_left"]), (0, &3000.into()), "{document}");
    assert!(document["restored"].as_u64().unwrap() < 3000, "{}", document["restored"]);

    // One file may have been in flight. It is then in the trash under its new path.
    let back: usize = cluster.run_shell("find back -type f | wc -l").trim().parse().unwrap();
    assert!((2999..=3000).contains(&back), "{back}");
    assert_eq!(
        cluster.run_shell("ls back | grep -cx '[0-9]*'").trim(),
        back.to_string(),
        "nothing beside another, and no folder in the folder"
    );
    assert_eq!(cluster.run_shell("find back -type f -size -10c"), "", "no older version");

    let mut state_files = std::fs::read_dir(cluster.dir().join("state/mfsctl"))
        .unwrap()
        .map(|file| file.unwrap().file_name());
    assert!(
        !state_files.any(|name| name.to_string_lossy().starts_with("trash-restore")),
        "it has ended"
    );
}

#[test]
fn two_concurrent_restores_restore_each_file_once() {
    let cluster = MooseFsSandbox::start();
    cluster.run_shell("mkdir a; cd a; seq 3000 | xargs truncate -s 10; cd ..; rm -r a");
    let restore = || cluster.mfsctl_command(&["trash", "restore", "/a"]).spawn().unwrap();
    for mut child in [restore(), restore()] {
        // Status 1 means that it started so late that nothing was left in the trash.
        assert!(matches!(child.wait().unwrap().code(), Some(0 | 1)));
    }
    assert_eq!(cluster.run_shell("ls a | wc -l").trim(), "3000");
}

#[test]
fn repeating_a_restore_recovers_the_files_that_failed() {
    let cluster = MooseFsSandbox::start();
    cluster.run_shell(
        "for size in 1 10; do mkdir a b; truncate -s $size a/f b/f; rm -r a b; sleep 1; done; echo \
         file >b",
    );
    let restore = ["trash", "restore", "/a", "/b"];
    assert_eq!(cluster.run_mfsctl(&restore).0, 4, "a file is where the folder was");
    cluster.run_shell("mv b c");
    cluster.run_ok(&restore);
    assert_eq!(
        cluster.run_shell("find a b -type f -printf '%p %s\n' | sort"),
        "a/f 10\nb/f 10\n",
        "no older version"
    );
}

/// Prints the figures of docs/develop/tested.md.
#[test]
#[ignore = "takes minutes"]
#[allow(clippy::print_stderr)]
fn the_first_of_a_hundred_thousand_rows_come_within_two_seconds() {
    use std::io::{BufRead, BufReader};
    let cluster = MooseFsSandbox::start();
    cluster.run_shell(
        "mkdir -p a/1; cd a/1; seq 1000 | xargs truncate -s 1000; cd ..; for d in $(seq 2 100); do \
         mfsmakesnapshot 1 $d; done; cd ..; rm -r a",
    );

    let seconds = |began: std::time::Instant| began.elapsed().as_secs_f64();
    for _ in 0..5 {
        let began = std::time::Instant::now();
        let mut child = cluster
            .mfsctl_command(&["trash", "list"])
            .stdout(std::process::Stdio::piped())
            .spawn()
            .unwrap();
        let mut rows = BufReader::new(child.stdout.take().unwrap()).lines();
        assert!(rows.next().unwrap().unwrap().contains("/a/1/1"));

        let first = seconds(began);
        assert_eq!(rows.count(), 99_999);
        assert!(child.wait().unwrap().success());
        eprintln!(
            "trash list of 100,000: first row after {first:.1} s, all after {:.1} s",
            seconds(began)
        );
        assert!(first < 2.0);
    }

    let began = std::time::Instant::now();
    cluster.run_ok(&["trash", "restore", "/a/[1-9]", "/a/10"]);
    eprintln!("trash restore of 10,000: {:.1} s", seconds(began));
    assert_eq!(cluster.run_shell("find a -type f | wc -l"), "10000\n");
}

#[test]
fn sustained_files_are_listed_with_the_mounts_that_hold_them() {
    let cluster = MooseFsSandbox::start();
    cluster.run_shell(
        "mfssettrashtime 0 . >/dev/null; mkdir s; echo x >'s/a|b'; exec 9<'s/a|b'; rm 's/a|b'; \
         (sleep 120 <&9 >/dev/null 2>&1 &) ; exec 9<&-",
    );
    let (status, document) = cluster.run_json(&["sustained", "list"]);
    let file = document["files"].as_array().unwrap().iter().find(|f| f["path"] == "/s/a|b");
    let holder = file.and_then(|f| f["open_by"][0].as_str()).unwrap_or_default();
    assert!(status == 0 && holder.ends_with("/mnt"), "{document}");
}

#[test]
fn a_killed_command_leaves_no_mount_and_no_connection() {
    let cluster = MooseFsSandbox::start();
    cluster.run_shell("mkdir a; for i in $(seq 500); do : >a/$i; done; rm -r a");
    for wait in [20, 60, 120, 250] {
        let mut command = cluster.mfsctl_command(&["trash", "restore", "/a"]).spawn().unwrap();
        std::thread::sleep(std::time::Duration::from_millis(wait));
        command.kill().unwrap();
        command.wait().unwrap();
    }

    let (status, _) = cluster.run_json(&["trash", "restore", "/a"]);
    assert!(status == 0 || status == 1, "run again it ends well: {status}");
    assert_eq!(cluster.run_shell("ls a | wc -l"), "500\n");
    let mounts = cluster.run_shell("grep -c fuse /proc/mounts; ls /run | grep -c mfsctl || :");
    assert_eq!(mounts, "1\n0\n", "only the world's own mount");
    assert!(
        harness::holds_eventually(|| cluster
            .run_shell("ss -tnH state established dport = 9421 | wc -l")
            .trim()
            == "1"),
        "only the mount is connected"
    );
}

#[test]
fn times_are_shown_as_understood_and_a_future_clock_time_purges_nothing() {
    let cluster = MooseFsSandbox::start();
    cluster.run_shell("mkdir a; echo x >a/f; rm a/f");
    let hour_in_utc = jiff::tz::Offset::UTC.to_datetime(jiff::Timestamp::now()).hour();
    let assert_at_one_in_the_morning = |line: &str, status, expected: &[&str]| {
        let mut command = cluster.mfsctl_command(&line.split(' ').collect::<Vec<_>>());
        let output = command.env("TZ", format!("LOCAL{}", hour_in_utc - 1)).output().unwrap();
        let messages = String::from_utf8_lossy(&output.stderr);
        assert!(
            output.status.code() == Some(status)
                && expected.iter().all(|text| messages.contains(text)),
            "{line}: {messages}"
        );
    };

    assert_at_one_in_the_morning(
        "trash purge /a --until 23:30 --yes",
        3,
        &["for yesterday", "for today", "nothing was changed"],
    );
    assert_at_one_in_the_morning(
        "trash list --since 23:30",
        0,
        &["warning: --since 23:30 is in the future"],
    );
    assert_at_one_in_the_morning(
        "trash purge /a --since 00:30 --yes",
        0,
        &["deleted after 2", " 00:30:00 LOCAL", "1 file"],
    );
    assert_at_one_in_the_morning(
        "trashtime set 6m /a --yes",
        0,
        &["/a: 24h → 1h", "write 6mo for months"],
    );
}

#[test]
fn a_recreated_directory_is_private_to_the_owner_of_all_its_files_or_to_root() {
    let cluster = MooseFsSandbox::start();
    cluster.run_shell(
        "mkdir -p top/deep home/user/mail team/plans; chmod 770 team
        for file in top/deep/1 home/user/{notes,mail/1} team/plans/1; do echo x >$file; done
        chown -R 1000:1001 top home/user team/plans; echo x >home/user/of-root
        rm -r top home/user team/plans",
    );

    let (status, _, err) = cluster.run_mfsctl(&["trash", "restore", "/"]);

    assert_eq!(status, 0, "{err}");
    let listed = "  0700 0:0 /home/user\n  0700 1000:1001 /home/user/mail\n  \
                  0700 1000:1001 /team/plans\n  0700 1000:1001 /top\n";
    assert!(err.contains(listed), "{err}");
    assert_eq!(
        cluster.run_shell("stat -c '%a %u' top top/deep home/user home/user/mail team team/plans"),
        "700 1000\n700 1000\n700 0\n700 1000\n770 0\n700 1000\n"
    );
}

#[test]
fn the_master_never_recreates_a_directory_that_a_quota_has_refused() {
    let cluster = MooseFsSandbox::start();
    cluster.run_shell("mkdir -p q/private; touch q/other; echo x >q/private/file; rm -r q/private");
    cluster.run_ok(&["quota", "set", "/q", "--inodes", "1"]);

    let (status, _, err) = cluster.run_mfsctl(&["trash", "restore", "/q/private"]);

    assert_eq!(status, 4, "{err}");
    assert_eq!(cluster.run_shell("ls q"), "other\n");
}
