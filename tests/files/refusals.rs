//! Tests that commands on files refuse what could lose data or cannot be done, and give the reason
//! and a remedy.

use super::awkward_file_names;
use super::harness::{MooseFsSandbox, args_from_bytes, holds_eventually, quote_for_bash};

#[test]
fn a_repair_is_refused_while_a_chunkserver_or_disk_is_absent() {
    let cluster = MooseFsSandbox::start();
    cluster.run_ok(&["goal", "set", "1", "/", "--yes"]);
    let names = awkward_file_names();
    cluster.run_shell(&format!(
        "mkdir a; {}",
        names.iter().map(|n| format!("echo content >a/{};", quote_for_bash(n))).collect::<String>()
    ));

    let paths: Vec<Vec<u8>> = names.iter().map(|n| [b"/a/", n.as_slice()].concat()).collect();
    let repair = |words: &[&str]| {
        let all = ["file", "repair"]
            .iter()
            .chain(words)
            .map(|w| w.as_bytes())
            .chain(paths.iter().map(Vec::as_slice));
        args_from_bytes(&all.collect::<Vec<_>>())
    };

    assert_eq!(cluster.run_mfsctl(&repair(&["--yes"])).0, 0, "nothing is missing");
    let dir = cluster.dir().display();
    let stop = format!("kill -KILL $(cat {dir}/chunkserver44.pid)");
    let start = format!(
        "mfschunkserver -c {dir}/mfschunkserver44.cfg -f start >/dev/null 2>&1 </dev/null & echo \
         $! >{dir}/chunkserver44.pid"
    );
    cluster.run_shell(&stop);
    assert!(
        holds_eventually(|| cluster.run_json(&["file", "check", "/a"]).0 == 1),
        "some files are only there"
    );

    // The master's own list of missing files comes up to an hour later. Until then mfsctl names the
    // command that finds them.
    assert!(holds_eventually(|| cluster
        .run_mfsctl(&["file", "check"])
        .2
        .contains("`mfsctl file check /` checks every file now")));
    assert!(
        cluster
            .run_mfsctl(&["status"])
            .1
            .replace("\n  ", " ")
            .contains("`mfsctl file check /` names them")
    );

    let (status, _, err) = cluster.run_mfsctl(&repair(&["--yes"]));
    assert!(
        status == 3
            && err.contains("the chunkserver node4 is offline")
            && err.contains("nothing was changed"),
        "{err}"
    );

    cluster.run_shell(&start);
    assert!(
        holds_eventually(|| cluster.run_json(&["file", "check", "/a"]).0 == 0),
        "nothing was lost"
    );

    cluster.run_shell("mfscli -n -H 172.31.0.47 -CM1/172.31.0.44/9422");
    let (status, _, err) = cluster.run_mfsctl(&repair(&["--yes"]));
    assert!(status == 3 && err.contains("node4 is in maintenance"), "{err}");
    cluster.run_shell("mfscli -n -H 172.31.0.47 -CM0/172.31.0.44/9422");

    // Loses chunks for good: they are deleted from the disk, and the chunkserver reports that.
    cluster.run_shell(&format!(
        "{stop}; sleep 1; find {dir}/disk44 '(' -name 'chunk_*' -o -name .chunkdb ')' -delete"
    ));
    cluster.run_shell(&start);

    let missing =
        || cluster.run_json(&["file", "check", "/a"]).1["files"].as_array().unwrap().len();
    assert!(holds_eventually(|| {
        let zeros = cluster.run_mfsctl(&repair(&["--dry-run"])).2.matches("becomes zeros").count();
        zeros > 0 && zeros == missing()
    }));

    let missing = missing();
    // A disk that is not mounted is not used, although its chunkserver is connected.
    let inventory = cluster.dir().join("inventory.yaml");
    let text = std::fs::read_to_string(&inventory).unwrap();
    std::fs::write(&inventory, text.replace("/disk44]", "/disk44, /mnt/mfs9]")).unwrap();

    let (status, _, err) = cluster.run_mfsctl(&repair(&["--yes"]));
    assert!(status == 3 && err.contains("the disk node4:/mnt/mfs9 is not used"), "{err}");
    assert_eq!(cluster.run_mfsctl(&repair(&["--dry-run", "--without", "node4:/mnt/mfs9"])).0, 0);
    std::fs::write(&inventory, text).unwrap();

    let prompt = format!("{missing} chunks of {missing} files will be discarded permanently");
    assert!(
        holds_eventually(|| cluster.run_mfsctl(&repair(&[])).2.contains(&prompt)),
        "it asks, and there is nobody to answer"
    );

    let (status, document) = cluster.run_json(&repair(&["--yes"]));
    let repaired = document["files"].as_array().unwrap();
    assert_eq!(
        (status, repaired.len(), repaired.iter().all(|f| f["chunks"]["erased"] == 1)),
        (0, missing, true)
    );
    assert_eq!(cluster.run_json(&["file", "check", "/a"]).0, 0);
    assert_eq!(
        cluster.run_shell("cat a/* a/.hidden | grep -ac content").trim(),
        (names.len() - missing).to_string()
    );
}

#[test]
fn chunks_of_a_dead_chunkserver_are_given_up_only_if_it_is_named() {
    let cluster = MooseFsSandbox::start();
    cluster.run_ok(&["goal", "set", "1", "/", "--yes"]);
    cluster.run_shell("mkdir a; for i in $(seq 20); do echo content >a/$i; done");
    cluster.run_shell(&format!("kill -KILL $(cat {}/chunkserver44.pid)", cluster.dir().display()));
    assert!(holds_eventually(|| cluster.run_json(&["file", "check", "/a"]).0 == 1));

    let paths: Vec<String> = (1..=20).map(|i| format!("/a/{i}")).collect();
    let repair = |more: &[&str]| {
        let words = ["file", "repair", "--yes"]
            .iter()
            .chain(more)
            .copied()
            .chain(paths.iter().map(String::as_str));
        cluster.run_mfsctl(&words.collect::<Vec<_>>())
    };

    let (status, _, err) = repair(&[]);
    assert!(status == 3 && err.contains("--without NODE"), "{err}");
    assert_eq!(repair(&["--without", "node3"]).0, 3, "that one is connected");
    cluster.run_ok(&["snapshot", "create", "/a", "--to", "/b"]);
    assert!(holds_eventually(|| repair(&["--without", "node4"]).0 == 0));
    assert_eq!(cluster.run_json(&["file", "check", "/a"]).0, 0);

    let dir = cluster.dir().display();
    cluster.run_shell(&format!(
        "mfschunkserver -c {dir}/mfschunkserver44.cfg -f start >/dev/null 2>&1 </dev/null &"
    ));
    assert!(
        holds_eventually(|| cluster.run_json(&["file", "check", "/b"]).0 == 0),
        "it was not dead: the snapshot has everything"
    );
    assert_eq!(cluster.run_shell("cat b/* | grep -ac content").trim(), "20");
}

#[test]
fn missing_chunks_of_deleted_files_are_reported_separately() {
    let cluster = MooseFsSandbox::start();
    cluster.run_ok(&["goal", "set", "1", "/", "--yes"]);
    cluster.run_shell("mkdir a; for i in $(seq 20); do echo content >a/$i; done; rm a/*");
    cluster.run_shell(&format!("kill -KILL $(cat {}/chunkserver44.pid)", cluster.dir().display()));
    assert!(holds_eventually(|| {
        let (status, _, err) = cluster.run_mfsctl(&["file", "check", "/"]);
        status == 0 && err.contains("missing chunks are in deleted files")
    }));
}

#[test]
fn no_command_depends_on_the_users_exports() {
    let restrictions = "mingoal=2,maxtrashtime=2d,disable=unlink:rmdir:snapshot";
    let cluster =
        MooseFsSandbox::with_exports(&format!("* / rw,mapall=1500:1500,{restrictions}\n"));
    cluster.run_shell("mkdir a; echo x >a/f");

    for line in [
        "trash list",
        "quota set /a --size 1GiB",
        "goal set 1 /a --yes",
        "trashtime set 3d /a",
        "snapshot create /a --to /b",
        "snapshot remove /b --yes",
        "eattr set immutable /a/f",
    ] {
        cluster.run_ok(&Vec::from_iter(line.split(' ')));
    }
    assert!(!cluster.try_run_shell("rm a/f").status.success());
    assert!(cluster.run_shell("mfscli -n -H 172.31.0.47 -SMS -p").contains("1500"));
}

#[test]
fn a_nonexistent_path_prevents_all_changes() {
    let cluster = MooseFsSandbox::start();
    cluster.run_shell("mkdir a; mfssettrashtime 3600 a >/dev/null");
    let (status, _, err) = cluster.run_mfsctl(&["trashtime", "set", "7d", "/a", "/mnt/mfs/a"]);
    assert!(
        status == 1
            && err.contains("/mnt/mfs/a: no such file")
            && err.contains("not the one on a client"),
        "{err}"
    );
    assert_eq!(
        cluster.run_json(&["trashtime", "get", "/a"]).1["paths"][0]["settings"][0]["trashtime"],
        3600
    );
}

#[test]
fn invalid_requests_are_rejected_with_their_reason() {
    let cluster = MooseFsSandbox::start();
    cluster.run_shell("mkdir a; echo x >a/f; ln -s a link");
    for (line, reason) in [
        ("file info /link/f", "\"link\" is a symbolic link"),
        ("goal set 1 /link", "/link: a symbolic link"),
        ("trashtime get /link", "/link: a symbolic link"),
        ("goal get a", "give an absolute path"),
        ("goal set 10 /a", "no storage class of that name"),
        ("trashtime set 1x /a", "not a duration"),
        ("trashtime set 2731d /a", "out of range\nhint: from 0s to 2730d"),
        ("eattr set none /a", "not an extra attribute"),
        ("quota set /a", "no limit is given"),
        ("file info /a", "mfsctl dir info"),
        ("quota get /a/f", "only directories have quotas"),
        ("quota set /a/f --size 1GiB", "only directories have quotas"),
        ("quota set /a --size 60", "the number has no unit"),
        ("quota set /a --soft-size 1GiB --grace soon", "not a duration"),
        ("quota set /a --soft-size 1GiB --grace 36500d", "out of range\nhint: from 0s to 24855d"),
        ("snapshot create /", "would contain itself"),
        ("snapshot create /a --to /", "already exists"),
        ("append-chunks /all /a", "/a: not a file"),
        ("append-chunks /a /a/f", "/a: not a file"),
        ("class create x\u{1} 2", "cannot be the name"),
    ] {
        let (status, _, err) = cluster.run_mfsctl(&line.split(' ').collect::<Vec<_>>());
        assert!(status == 2 && err.contains(reason), "{line}: {status} {err}");
    }
    assert_eq!(cluster.run_shell("ls"), "a\nlink\n");
}

#[test]
fn a_master_without_mfsctls_own_export_is_reported() {
    let cluster = MooseFsSandbox::with_exports("* / rw,alldirs,maproot=0:0\n");
    let inventory = cluster.dir().join("inventory.yaml");
    let text = std::fs::read_to_string(&inventory).unwrap();
    std::fs::write(&inventory, text.replace("some-drbd-secret", "another-drbd-secret")).unwrap();

    for line in super::FILE_COMMANDS {
        let (status, _, err) = cluster.run_mfsctl(&Vec::from_iter(line.split(' ')));
        assert!(status == 3 && err.contains("`mfsctl provision` adds it"), "{line}: {err}");
    }
}

#[test]
fn a_refusal_names_the_attribute_or_the_quota_that_causes_it() {
    let cluster = MooseFsSandbox::start();
    cluster.run_shell("mkdir a q; echo x >a/f; echo x >a/g");
    cluster.run_ok(&["eattr", "set", "immutable", "/a/f"]);
    cluster.run_ok(&["quota", "set", "/q", "--inodes", "1"]);

    for (line, expected_status, cause) in [
        ("trashtime set 3d /a/f", 1, "`mfsctl eattr delete immutable /a/f`"),
        ("goal set 1 /a/f --yes", 1, "`mfsctl eattr delete immutable /a/f`"),
        ("trashtime set 3d /a --recursive", 4, "whether they are immutable"),
        ("snapshot create /a --to /q/copy", 1, "`mfsctl quota get`"),
    ] {
        let (status, _, err) = cluster.run_mfsctl(&line.split(' ').collect::<Vec<_>>());
        assert_eq!(status, expected_status, "{line}: {err}");
        assert!(err.contains(cause), "{line}: {err}");
    }
}
