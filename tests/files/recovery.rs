//! Tests that `file repair` saves and recovers damaged replicas before it discards anything.

use super::harness::{MooseFsSandbox, holds_eventually};

/// Shell functions for these tests. Each node's `systemctl` controls that node's chunkserver.
pub const PREAMBLE: &str = r#"cd ..
chunkserver() { for server in $2; do mfschunkserver -c $PWD/mfschunkserver$server.cfg $1; done; }
mount -t tmpfs tmpfs /usr/local/sbin; ln -s "$(command -v mfschunktool)" "$(command -v mfschunkserver)" /usr/local/sbin
echo '#!/bin/sh
    set -- $1 $SSH_CONNECTION; exec mfschunkserver -c '$PWD'/mfschunkserver${4##*.}.cfg $1' >/usr/local/sbin/systemctl
chmod +x /usr/local/sbin/systemctl"#;
/// Overwrites the checksum of the second block of `$replica`.
const SPOIL_CHECKSUM: &str = "printf xxxx | dd of=$replica bs=1 seek=4100 conv=notrunc";

/// Starts a cluster and runs `script`, which damages replicas. Returns when the master knows
/// `damaged_count` damaged replicas of each of `files`.
fn cluster_after(script: &str, files: &[&str], damaged_count: u8) -> MooseFsSandbox {
    let cluster = MooseFsSandbox::start();
    cluster.run_shell(&format!(
        "{PREAMBLE}\n{script}\nmkdir reader; mfsmount reader -H 172.31.0.47 -o mfsnice=0,mfsioretries=2"
    ));

    for file in files {
        let is_noticed = format!(
            "timeout 5 cat ../reader/{file} >/dev/null || :; [ $(mfsfileinfo {file} | grep -c \
             INVALID) = {damaged_count} ]"
        );
        assert!(holds_eventually(|| cluster.try_run_shell(&is_noticed).status.success()));

        let dry_run = ["file", "repair", &format!("/{file}"), "--dry-run"];
        assert!(holds_eventually(|| cluster.run_mfsctl(&dry_run).2.contains("chunk 0")));
    }
    cluster
}

/// Starts a cluster with the file `/file`, and runs `damage` on each `$replica` of it while the
/// chunkservers are stopped. Returns when the master knows that both are damaged.
fn cluster_with_damaged_file(damage: &str) -> MooseFsSandbox {
    let script = format!(
        "seq 30000 >mnt/file; sync mnt/file; chunkserver stop '43 44'
        for replica in $(grep -l 29999 disk4?/*/chunk_*); do {damage}; sha256sum <$replica >>damaged; done
        chunkserver start '43 44'"
    );
    cluster_after(&script, &["file"], 2)
}

/// Starts a cluster in which `/file` has 1,000 records on node3. On node4, it has 30,000 records in
/// a later version, and `damage` was done to that `$replica`.
fn cluster_with_outdated_and_damaged_replica(damage: &str) -> MooseFsSandbox {
    let script = format!(
        "seq 1000 >mnt/file; sync mnt/file; chunkserver stop 43
        seq 1001 30000 >>mnt/file; sync mnt/file; chunkserver stop 44
        replica=$(grep -l 29999 disk44/*/chunk_*); {damage}
        for replica in $(grep -l 999 disk4?/*/chunk_*); do sha256sum <$replica >>damaged; done
        chunkserver start 44
        until mfsfileinfo mnt/file | grep -q 172.31.0.44; do sleep 0.2; done
        mkdir first; mfsmount first -H 172.31.0.47 -o mfsnice=0,mfsioretries=2
        until mfsfileinfo mnt/file | grep -q INVALID; do timeout 5 cat first/file >/dev/null || :; done
        chunkserver start 43
        until mfsfileinfo mnt/file | grep -q 172.31.0.43; do sleep 0.2; done"
    );
    cluster_after(&script, &["file"], 1)
}

/// Runs `script` in a new mount, which has nothing in its caches.
fn run_in_new_mount(cluster: &MooseFsSandbox, script: &str) {
    cluster.run_shell(&format!(
        "cd ..; mkdir new; mfsmount new -H 172.31.0.47 -o mfsnice=0; cd new; {script}"
    ));
}

fn assert_both_replicas_were_saved(cluster: &MooseFsSandbox) {
    cluster.run_shell(
        "cd ..; for copy in disk4?/mfsctl-saved/*; do sha256sum <$copy; done | cmp - damaged",
    );
}

#[test]
fn the_less_damaged_replica_is_recovered_byte_for_byte() {
    let cluster = cluster_with_damaged_file(
        "printf xxxx | dd of=$replica bs=1 seek=4100 conv=notrunc
        case $replica in disk43/*) printf xxxx | dd of=$replica bs=1 seek=9000 conv=notrunc; esac",
    );

    let (status, _, err) = cluster.run_mfsctl(&["file", "repair", "/file"]);
    assert!(
        status == 3
            && err.contains("unverified")
            && err.contains("on node4, whose chunkserver will be restarted"),
        "{err}"
    );
    cluster.run_shell("! ls -d ../disk4?/mfsctl-saved");

    let (status, document) = cluster.run_json(&["file", "repair", "/file", "--yes"]);
    assert!(
        status == 0
            && document["files"][0]["recovered"] == 1
            && document["files"][0]["chunks"]["erased"] == 0,
        "{document}"
    );
    run_in_new_mount(&cluster, "seq 30000 | cmp - file");
    assert_both_replicas_were_saved(&cluster);
}

#[test]
fn a_truncated_replica_is_saved_and_gives_way_to_zeros_only_on_request() {
    let cluster = cluster_with_damaged_file("truncate -s 100000 $replica");

    let (status, _, err) = cluster.run_mfsctl(&["file", "repair", "/file", "--yes"]);
    assert!(status == 3 && err.contains("--zeros") && err.contains("nothing was changed"), "{err}");

    let (status, document) = cluster.run_json(&["file", "repair", "/file", "--yes", "--zeros"]);
    assert!(status == 0 && document["files"][0]["chunks"]["erased"] == 1, "{document}");
    assert_both_replicas_were_saved(&cluster);
}

#[test]
fn no_chunkserver_is_restarted_while_another_operator_holds_the_lock() {
    let cluster = cluster_with_damaged_file(SPOIL_CHECKSUM);
    cluster.run_shell(
        "mkdir -p /run/lock; exec 9>/run/lock/mfsctl-operator.lock; flock 9; sleep 300 >/dev/null \
         2>&1 &",
    );

    let (status, _, err) = cluster.run_mfsctl(&["file", "repair", "/file", "--yes"]);

    assert!(status == 5 && err.contains("another operator"), "{err}");
    cluster.run_shell("! ls -d ../disk4?/mfsctl-saved");
}

#[test]
fn a_block_that_a_power_cut_left_without_its_padding_is_recovered() {
    let cluster = cluster_with_damaged_file("echo unacknowledged >>$replica");

    let (status, document) = cluster.run_json(&["file", "repair", "--all", "--yes"]);

    assert!(
        status == 0
            && document["files"][0]["path"] == "/file"
            && document["files"][0]["recovered"] == 1,
        "{document}"
    );
    run_in_new_mount(&cluster, "seq 30000 | cmp - file");
    assert_both_replicas_were_saved(&cluster);
}

#[test]
fn all_includes_deleted_files_and_gives_up_replicas_without_data() {
    let cluster = cluster_with_damaged_file("truncate -s 20 $replica");
    cluster.run_shell("rm file");

    let (status, _, err) = cluster.run_mfsctl(&["file", "repair", "--all", "--yes"]);
    assert!(status == 0 && err.contains("/file (deleted): 1 chunk was zeroed"), "{err}");

    let (status, _, err) = cluster.run_mfsctl(&["file", "repair", "--all", "--yes"]);
    assert!(status == 0 && err.contains("nothing is missing"), "{err}");
}

#[test]
fn the_current_replica_with_stale_checksums_is_preferred_to_an_outdated_one() {
    let cluster = cluster_with_outdated_and_damaged_replica(SPOIL_CHECKSUM);

    let (status, _, err) = cluster.run_mfsctl(&["file", "repair", "/file", "--yes"]);

    assert_eq!(status, 0, "{err}");
    run_in_new_mount(&cluster, "seq 30000 | cmp - file");
    assert!(err.contains("only saved: version 1 on node3, 64 KiB, intact"), "{err}");
    assert!(err.contains("used: version 2 on node4, 192 KiB, 1 wrong checksum"), "{err}");
    assert_both_replicas_were_saved(&cluster);
}

#[test]
fn an_outdated_replica_replaces_a_newer_one_only_on_request() {
    let cluster = cluster_with_outdated_and_damaged_replica("truncate -s 100000 $replica");

    let (status, _, err) = cluster.run_mfsctl(&["file", "repair", "/file", "--yes"]);
    assert_eq!(status, 3, "{err}");
    assert!(err.contains("version 2 on node4, 128 KiB, incomplete"), "{err}");
    assert!(err.contains("add --older"), "{err}");

    let (status, document) = cluster.run_json(&["file", "repair", "/file", "--yes", "--older"]);
    assert_eq!(status, 0, "{document}");
    assert_eq!(document["files"][0]["chunks"]["older"], 1, "{document}");
    run_in_new_mount(&cluster, "head -n 1000 file | cmp - <(seq 1000)");
    assert_both_replicas_were_saved(&cluster);
}

/// A power cut has kept the last block of `a` only on node3, and that of `b` only on node4.
#[test]
fn each_chunk_is_recovered_from_its_longest_replica() {
    let script = format!(
        "for file in a b; do seq -f $file%g 30000 >mnt/$file; sync mnt/$file; done
        chunkserver stop '43 44'
        for replica in $(grep -l 29999 disk4?/*/chunk_*); do {SPOIL_CHECKSUM}; done
        for replica in $(grep -l a29999 disk44/*/chunk_*) $(grep -l b29999 disk43/*/chunk_*); do
            truncate -s -65536 $replica
            dd if=/dev/zero of=$replica bs=1 seek=4108 count=4 conv=notrunc
        done
        chunkserver start '43 44'"
    );
    let cluster = cluster_after(&script, &["a", "b"], 2);

    let (status, _, err) = cluster.run_mfsctl(&["file", "repair", "--all", "--yes"]);

    assert_eq!(status, 0, "{err}");
    run_in_new_mount(&cluster, "for file in a b; do seq -f $file%g 30000 | cmp - $file; done");
}
