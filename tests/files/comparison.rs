//! Tests that `file check --compare` finds replicas that differ, and that `file repair --keep` makes
//! them identical.

use std::fs;
use std::process::Stdio;

use serde_json::{Value, json};

use super::harness::{MooseFsSandbox, holds_eventually};
use super::recovery::PREAMBLE;

/// Shell functions with which a chunkserver loses acknowledged writes, as in a power cut.
///
/// `remember SERVER FILE` copies a replica as it is on the disk. `cut_power SERVER` kills the
/// chunkserver, puts those copies back, and starts it again.
const FUNCTIONS: &str = r#"
replica() { echo disk$1/??/chunk_$(mfsfileinfo mnt/$2 | grep -oE '[0-9A-F]{16}_' | head -n 1)*.mfs; }
replicas() { until [ $(mfsfileinfo mnt/$2 | grep -cw VALID) = $1 ]; do sleep 0.1; done; }
remember() {
    until mfschunktool $(replica $1 $2) >/dev/null 2>&1; do sleep 0.1; done
    mkdir -p flushed$1; cp -p $(replica $1 $2) flushed$1/$2
}
cut_power() {
    for file in $(ls flushed$1); do
        for copy in $(replica '*' $file); do until mfschunktool $copy >/dev/null 2>&1; do sleep 0.1; done; done
    done
    chunkserver kill $1
    for file in $(ls flushed$1); do cp -p flushed$1/$file $(replica $1 $file); done
    chunkserver start $1
}
goal() { (cd mnt; mfsscadmin create -K $1 goal$1 || :; mfssetsclass goal$1 "${@:2}"); }
overwrite() { printf $2 | dd of=mnt/$1 conv=notrunc,fsync status=none; }
create() { for file; do { echo old; seq 30000; } >mnt/$file; sync mnt/$file; done; }
"#;

/// Runs `script` in the cluster's directory, with [`FUNCTIONS`].
fn run(cluster: &MooseFsSandbox, script: &str) -> String {
    cluster.run_shell(&format!("{PREAMBLE}\n{FUNCTIONS}\n{script}"))
}

/// Starts a cluster, runs `script`, and waits until all chunkservers have reported their chunks.
fn cluster_after(script: &str) -> MooseFsSandbox {
    let cluster = MooseFsSandbox::start();
    run(&cluster, script);
    wait_until_settled(&cluster);
    cluster
}

fn wait_until_settled(cluster: &MooseFsSandbox) {
    cluster.run_shell("mkdir -p empty");
    assert!(holds_eventually(|| compare(cluster, "/empty").0 == 0));
}

/// Starts a cluster in which `/file` begins with `new` on node3, and with `old` on node4.
fn cluster_with_lost_write() -> MooseFsSandbox {
    cluster_after("create file; remember 44 file; overwrite file new; cut_power 44")
}

/// Makes `systemctl stop` run `commands` first, in the cluster's directory.
fn before_each_stop(cluster: &MooseFsSandbox, commands: &str) {
    let line = format!("[ \\$1 != stop ] || (cd $PWD; {commands})");
    run(cluster, &format!("sed -i \"2i {line}\" /usr/local/sbin/systemctl"));
}

fn compare(cluster: &MooseFsSandbox, path: &str) -> (i32, Value) {
    cluster.run_json(&["file", "check", "--compare", path])
}

fn listed_paths(document: &Value) -> Vec<&str> {
    let files = document["files"].as_array().unwrap();
    files.iter().map(|file| file["path"].as_str().unwrap()).collect()
}

/// Waits until `file` has `count` replicas, and asserts that each begins with `expected`.
fn assert_replicas_begin_with(cluster: &MooseFsSandbox, file: &str, count: usize, expected: &str) {
    let at_goal = format!("[ $(mfsfileinfo {file} | grep -cw VALID) = {count} ]");
    assert!(holds_eventually(|| cluster.try_run_shell(&at_goal).status.success()));

    let read = "dd if=$copy bs=1 skip=8192 count=3 status=none";
    let beginnings = run(cluster, &format!("for copy in $(replica '*' {file}); do {read}; done"));
    assert_eq!(beginnings, expected.repeat(count));
}

/// Asserts that `file repair` refuses with `arguments`, and touches no chunkserver.
fn assert_refused(cluster: &MooseFsSandbox, arguments: &str, status: i32, reason: &str) {
    let state = || cluster.run_shell("pgrep -x mfschunkserver; ls -d ../disk4?/mfsctl-saved || :");
    let before = state();

    let command = format!("file repair {arguments}");
    let (actual, _, err) = cluster.run_mfsctl(&Vec::from_iter(command.split(' ')));

    assert_eq!(actual, status, "{err}");
    assert!(err.contains(reason), "{err}");
    assert_eq!(state(), before);
}

#[test]
fn lost_writes_are_listed_with_the_node_and_the_time_of_each_replica() {
    let cluster = cluster_after(
        "create overwritten appended intact; mkdir mnt/other; create other/intact
        for file in overwritten appended; do remember 44 $file; done
        touch -d @1700000000 flushed44/overwritten
        overwrite overwritten new; seq 50000 >>mnt/appended; sync mnt/appended
        cut_power 44; mfsmakesnapshot mnt/overwritten mnt/snapshot",
    );
    cluster.run_ok(&["file", "check", "/"]);

    let (status, document) = compare(&cluster, "/");

    assert_eq!(status, 1, "{document}");
    assert_eq!(listed_paths(&document), ["/appended", "/overwritten", "/snapshot"]);
    assert_eq!(document["comparison"]["different"], 2);
    assert_eq!(document["comparison"]["identical"], 2);
    let replicas = &document["files"][1]["different"][0]["replicas"];
    assert_eq!([&replicas[0]["node"], &replicas[1]["node"]], ["node3", "node4"]);
    assert_eq!([&replicas[0]["variant"], &replicas[1]["variant"]], [1, 2]);
    assert_eq!(replicas[1]["modified"], 1_700_000_000);

    let (status, out, _) = cluster.run_mfsctl(&["file", "check", "--compare"]);
    assert_eq!(status, 1);
    assert!(out.contains("/overwritten:\n  chunk 0 "), "{out}");
    assert!(out.contains("node4, modified 2023-11-1"), "{out}");

    assert_eq!(compare(&cluster, "/other").0, 0);
    assert_eq!(compare(&cluster, "/snapshot").0, 1);
}

#[test]
fn a_replica_that_has_lost_blocks_but_not_their_checksums_is_noticed() {
    let cluster = cluster_after(
        "create file; remember 44 file; truncate -s -65536 flushed44/file; cut_power 44",
    );

    let (status, document) = compare(&cluster, "/");

    if cluster.is_moosefs_4() {
        // The chunkserver notices it when it is asked, and the master replaces the replica.
        let is_replaced = "[ $(grep -l 29999 ../disk4?/??/chunk_* | wc -l) = 2 ]";
        assert!(holds_eventually(|| cluster.try_run_shell(is_replaced).status.success()));
    } else {
        assert_eq!((status, listed_paths(&document)), (1, vec!["/file"]), "{document}");
    }
}

#[test]
fn replicas_that_read_the_same_are_identical_however_they_were_made() {
    let cluster = cluster_after(
        "touch mnt/{replicated,grown,single}; goal 1 replicated grown single
        create replicated grown single truncated original zeros
        goal 2 replicated grown; replicas 2 replicated; replicas 2 grown
        truncate -s 1M mnt/grown; truncate -s 70000 mnt/truncated
        mfsmakesnapshot mnt/original mnt/duplicated; overwrite duplicated new
        mfsmakesnapshot mnt/replicated mnt/extended; truncate -s 2M mnt/extended
        echo end | dd of=mnt/sparse bs=1M seek=200 conv=fsync status=none; touch mnt/no-chunks
        remember 44 zeros; head -c 200000 /dev/zero >>mnt/zeros; sync mnt/zeros; cut_power 44
        [ $(stat -c %s $(replica 43 zeros)) -gt $(stat -c %s $(replica 44 zeros)) ]",
    );

    let (status, document) = compare(&cluster, "/");

    assert_eq!(status, 0, "{document}");
    let totals = json!({
        "identical": 8, "different": 0, "not_compared": 0, "single_replica": 1, "erasure_coded": 0,
    });
    assert_eq!(document["comparison"], totals);
}

#[test]
fn writes_in_progress_neither_cause_nor_hide_a_difference() {
    let cluster = cluster_with_lost_write();
    run(
        &cluster,
        "mkdir mnt/busy
        keep_writing() { setsid bash -c \"while :; do $1; done\" >/dev/null 2>&1 </dev/null & }
        keep_writing 'dd if=/dev/urandom of=mnt/busy/rewritten bs=4k count=2000 conv=notrunc oflag=sync'
        keep_writing 'dd if=/dev/urandom of=mnt/busy/replaced bs=64k count=100 oflag=sync'
        keep_writing 'dd if=/dev/urandom of=mnt/file bs=64k seek=1 count=100 conv=notrunc oflag=sync'
        until [ -s mnt/busy/rewritten ]; do sleep 0.1; done",
    );

    for _ in 0..5 {
        let (status, document) = compare(&cluster, "/busy");
        assert_eq!(status, 0, "{document}");
    }
    let (status, document) = compare(&cluster, "/");
    assert_eq!(status, 1, "{document}");
    assert_eq!(listed_paths(&document), ["/file"]);
}

#[test]
fn a_write_during_the_repair_is_kept_and_reported() {
    let cluster = cluster_with_lost_write();
    before_each_stop(&cluster, "echo last >>mnt/file; sync mnt/file");

    let (status, _, err) =
        cluster.run_mfsctl(&["file", "repair", "/file", "--keep", "node3", "--yes"]);

    assert_eq!(status, 0, "{err}");
    assert!(err.contains("/file is being written"), "{err}");
    assert_replicas_begin_with(&cluster, "file", 2, "new");
    run(&cluster, "grep -q last $(replica 44 file); grep -q old disk44/mfsctl-saved/*");
}

#[test]
fn every_snapshot_of_a_large_tree_is_listed_and_its_chunks_count_once() {
    let cluster = cluster_with_lost_write();
    run(
        &cluster,
        "mkdir -p mnt/tree/0; mv mnt/file mnt/tree/0; for n in {1..99}; do echo $n >mnt/tree/0/$n; done
        for n in {1..299}; do mfsmakesnapshot mnt/tree/0 mnt/tree/$n; done",
    );

    let (status, document) = compare(&cluster, "/tree");

    assert_eq!(status, 1);
    assert_eq!(listed_paths(&document).len(), 300);
    assert_eq!(document["counts"]["by_copies"][2], 30_000);
    assert_eq!(document["comparison"]["identical"], 99);
    assert_eq!(document["comparison"]["different"], 1);
}

#[test]
fn a_replica_that_cannot_be_asked_is_not_compared() {
    let cluster = cluster_with_lost_write();

    // The chunkserver of node4 keeps running, but the node's host key no longer matches.
    let known_hosts = cluster.dir().join("known_hosts");
    let original = fs::read_to_string(&known_hosts).unwrap();
    run(
        &cluster,
        "sed -i '/^172.31.0.44/d' known_hosts; echo 172.31.0.44 $(cat id.pub) >>known_hosts",
    );
    let (status, document) = compare(&cluster, "/");
    assert_eq!(status, 4, "{document}");
    assert_eq!(document["comparison"]["identical"], 0);
    assert_eq!(document["files"][0]["not_compared"][0]["index"], 0, "{document}");
    fs::write(known_hosts, original).unwrap();

    run(&cluster, "chunkserver stop 44; replicas 1 file");
    let (status, document) = compare(&cluster, "/");
    assert_eq!(status, 4, "{document}");
    assert!(document["unavailable"].to_string().contains("node4 is offline"), "{document}");
    assert_refused(&cluster, "/file --keep node3 --yes", 3, "node4 is offline");
}

#[test]
fn the_named_replica_is_kept_for_all_clients_and_snapshots() {
    let cluster = cluster_after(
        "create file; remember 44 file; overwrite file new; cut_power 44; replicas 2 file
        mfsmakesnapshot mnt/file mnt/snapshot; touch -d @1700000000 mnt/file

        # Two clients cache the old contents, and one of them keeps the file open.
        chunkserver stop 43
        for client in closed open; do mkdir $client; mfsmount $client -H 172.31.0.47 -o mfsnice=0; done
        for file in closed/{file,snapshot}; do cat $file >/dev/null; [ $(head -n 1 $file) = old ]; done
        mkfifo go result
        setsid perl -e 'open F, \"open/file\"; sysread F, $_, 3; open R, \">result\"; print R; close R;
            open G, \"go\"; sysseek F, 0, 0; sysread F, $_, 3; open R, \">result\"; print R' \\
            >/dev/null 2>&1 </dev/null &
        [ $(cat result) = old ]
        chunkserver start 43",
    );
    let repair = ["file", "repair", "/file", "--keep", "node3", "--yes"];

    let (status, document) = cluster.run_json(&repair);

    assert_eq!(status, 0, "{document}");
    assert_eq!(run(&cluster, ": >go; cat result; head -qc 3 closed/{file,snapshot}"), "newnewnew");
    let set_aside = &document["files"][0]["set_aside"][0];
    assert_eq!(set_aside["node"], "node4");
    run(&cluster, &format!("cmp flushed44/file {}", set_aside["file"]));
    assert_replicas_begin_with(&cluster, "file", 2, "new");
    assert_replicas_begin_with(&cluster, "snapshot", 2, "new");
    assert_eq!(cluster.run_shell("stat -c %Y file"), "1700000000\n");

    wait_until_settled(&cluster);
    assert_eq!(compare(&cluster, "/").0, 0);
    let (status, document) = cluster.run_json(&repair);
    assert_eq!((status, listed_paths(&document).len()), (0, 0), "{document}");
}

#[test]
fn a_refused_repair_changes_nothing() {
    let cluster = cluster_with_lost_write();

    assert_refused(&cluster, "/file --keep node3", 3, "set aside: node4");
    assert_refused(&cluster, "/file --keep node4 --dry-run", 0, "set aside: node3");
    assert_refused(&cluster, "/file --keep node6 --yes", 2, "no such chunkserver");
    assert_refused(&cluster, "/file --keep node3 --zeros --yes", 2, "--zeros");

    run(&cluster, "printf torn | dd of=$(replica 44 file) bs=1 seek=9000 conv=notrunc");
    assert_refused(&cluster, "/file --keep node4 --yes", 3, "does not match its checksums");

    run(
        &cluster,
        "mkdir -p /run/lock; exec 9>/run/lock/mfsctl-operator.lock; flock 9
        sleep 300 >/dev/null 2>&1 &",
    );
    assert_refused(&cluster, "/file --keep node3 --yes", 5, "another operator");
}

#[test]
fn a_killed_repair_leaves_the_chunkserver_running_and_can_be_repeated() {
    let cluster = cluster_with_lost_write();
    before_each_stop(&cluster, "touch stopping; sleep 2");
    let repair = ["file", "repair", "/file", "--keep", "node3", "--yes"];

    let mut first = cluster.mfsctl_command(&repair).stderr(Stdio::null()).spawn().unwrap();
    assert!(holds_eventually(|| cluster.dir().join("stopping").exists()));
    first.kill().unwrap();
    first.wait().unwrap();

    assert!(holds_eventually(|| cluster.dir().join("disk44/mfsctl-saved").exists()));
    assert!(holds_eventually(|| cluster.run_mfsctl(&repair).0 == 0));
    assert_replicas_begin_with(&cluster, "file", 2, "new");
    run(&cluster, "cmp flushed44/file disk44/mfsctl-saved/*");
}

/// `a` has lost a write on node4 and node6, and `b` on node4 only. `c` has no replica on node3.
#[test]
fn all_files_are_repaired_on_several_chunkservers() {
    let cluster = cluster_after("");
    run(
        &cluster,
        "mkdir disk11 chunkserver11; echo $PWD/disk11 >mfshdd11.cfg
        echo 'LABELS = A' >>mfschunkserver44.cfg
        sed -E 's/(chunkserver|mfshdd|0\\.)44/\\111/' mfschunkserver44.cfg >mfschunkserver11.cfg
        sed -i \"s|roles: .client.|roles: [client, chunkserver], disks: [$PWD/disk11]|\" inventory.yaml
        chunkserver restart 44; chunkserver start 11",
    );
    wait_until_settled(&cluster);
    run(
        &cluster,
        "touch mnt/{a,b,c}; goal 3 a b; goal 2A c; create a b c; replicas 3 a; replicas 3 b
        until [ $(mfsfileinfo mnt/c | grep -cE '0\\.(11|44):') = 2 ]; do sleep 0.1; done; replicas 2 c",
    );
    run(
        &cluster,
        "for file in a b c; do overwrite $file old; remember 44 $file; done; remember 11 a
        for file in a b c; do overwrite $file new; done
        chunkserver stop 43; cut_power 44; cut_power 11; chunkserver start 43",
    );
    wait_until_settled(&cluster);

    assert_refused(&cluster, "--all --keep node3 --yes", 3, "/c: chunk 0 has replicas only on");
    cluster.run_ok(&["file", "repair", "--all", "--keep", "node3", "--keep", "node6", "--yes"]);

    assert_replicas_begin_with(&cluster, "a", 3, "new");
    assert_replicas_begin_with(&cluster, "b", 3, "new");
    assert_replicas_begin_with(&cluster, "c", 2, "new");
    assert_eq!(cluster.run_shell("ls -d ../disk*/mfsctl-saved | wc -l"), "2\n");
}
