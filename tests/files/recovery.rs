//! Tests that `file repair` saves and recovers damaged replicas before it discards anything.

use super::harness::{MooseFsSandbox, holds_eventually};

/// Starts a cluster with the file `/file`, and runs `damage` on each `$replica` of it while the
/// chunkservers are stopped. Returns when the master knows that both are damaged.
fn cluster_with_damaged_file(damage: &str) -> MooseFsSandbox {
    let cluster = MooseFsSandbox::start();
    let dir = cluster.dir().display();
    // Each node's `systemctl` restarts that node's chunkserver.
    cluster.run_shell(&format!(
        r#"seq 30000 >file; sync file; cd {dir}
        mount -t tmpfs tmpfs /usr/local/sbin; ln -s "$(command -v mfschunktool)" "$(command -v mfschunkserver)" /usr/local/sbin
        echo '#!/bin/sh
            set -- $SSH_CONNECTION; exec mfschunkserver -c {dir}/mfschunkserver${{3##*.}}.cfg restart' >/usr/local/sbin/systemctl
        chmod +x /usr/local/sbin/systemctl
        for server in 43 44; do mfschunkserver -c {dir}/mfschunkserver$server.cfg stop; done
        for replica in $(grep -l 29999 disk4?/*/chunk_*); do {damage}; sha256sum <$replica >>damaged; done
        for server in 43 44; do mfschunkserver -c {dir}/mfschunkserver$server.cfg start; done
        mkdir reader; mfsmount reader -H 172.31.0.47 -o mfsnice=0,mfsioretries=2"#
    ));

    let is_noticed = "timeout 5 cat ../reader/file >/dev/null || :; [ $(mfsfileinfo file | grep -c \
                      INVALID) = 2 ]";
    assert!(holds_eventually(|| cluster.try_run_shell(is_noticed).status.success()));
    assert!(holds_eventually(|| cluster
        .run_mfsctl(&["file", "repair", "/file", "--dry-run"])
        .2
        .contains("chunk 0")));
    cluster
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
    cluster.run_shell(
        "cd ..; mkdir new; mfsmount new -H 172.31.0.47 -o mfsnice=0; seq 30000 | cmp - new/file",
    );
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
    let cluster =
        cluster_with_damaged_file("printf xxxx | dd of=$replica bs=1 seek=4100 conv=notrunc");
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
    cluster.run_shell(
        "cd ..; mkdir new; mfsmount new -H 172.31.0.47 -o mfsnice=0; seq 30000 | cmp - new/file",
    );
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
