//! Tests that no default and no recovery loses or mixes data. See [`CLIENT_SCENARIOS`] and
//! [`MASTER_SCENARIOS`].

use std::thread;
use std::time::Duration;

use super::restore::{RESTORE_TIMEOUT_SECS, create_backup, peer_of, wait_until_in_sync};
use crate::LabScenario;
use crate::harness::LabWorld;
use crate::monitoring::doctor::active_master;

const CLIENT: &str = "cl";
/// A machine whose mounts are not in the inventory.
const OUTSIDER: &str = "m2";
const TIMEOUT_SECS: u64 = 300;
/// With MooseFS's default, a mount gives up after 138 seconds of refused connections.
const LONG_OUTAGE: Duration = Duration::from_secs(170);

/// Opens the file `$1`, waits for `/run/go`, and writes to it. Its result appears in `/run/result`.
const HOLD_FILE: &str = r#"open F, "+>", $ARGV[0] or die; open R, ">/run/opened";
    sleep 1 until -e "/run/go";
    require IO::Handle; $ok = syswrite(F, "intruder") && F->sync;
    open R, ">/run/result"; print R $ok ? "written" : "failed""#;

pub const CLIENT_SCENARIOS: &[LabScenario] = &[
    ("every_cluster_has_backups_and_a_test_restore", |w| {
        for node in ["m1", "m2", "cs"] {
            w.wait_until(node, "ls /var/backups/mfs/small-*/manifest.json", TIMEOUT_SECS);
        }
        w.mfsctl(&["jobs", "list"], 60).assert_exit(0).assert_output(&["test-restore", "verify"]);
    }),
    ("an_unmounted_mount_point_accepts_no_writes", |w| {
        w.mfsctl(&["client", "umount", CLIENT, "--yes"], 120).assert_exit(0);
        w.sh(CLIENT, "! touch /mnt/mfs/hidden");

        w.mfsctl(&["client", "mount", CLIENT, "--yes"], 120).assert_exit(0);
        w.sh(CLIENT, "touch /mnt/mfs/visible");
    }),
    ("concurrent_writers_find_a_small_cluster_full_only_if_it_is", |w| {
        w.sh(CLIENT, "mfssetgoal -r 1 /mnt/mfs");
        let write = "seq 32 | xargs -P 32 -I N dd if=/dev/zero of=/mnt/mfs/small-N bs=1M count=2 \
                     conv=fsync status=none";
        assert_eq!(w.try_sh(CLIENT, write, TIMEOUT_SECS), (0, String::new()));

        w.sh("cs", "fallocate -l $(df -B1 --output=avail /mnt/mfs1 | awk 'NR == 2 { print $1 - 2^26 }' OFMT=%d) /mnt/mfs1/filler");
        let fill = "while dd if=/dev/zero of=/mnt/mfs/full-$((n += 1)) bs=4k count=1 conv=fsync \
                    status=none; do sleep 1; done 2>&1";
        assert!(w.try_sh(CLIENT, fill, 120).1.contains("No space left on device"));

        w.sh("cs", "rm /mnt/mfs1/filler");
        w.sh(CLIENT, "rm /mnt/mfs/full-* /mnt/mfs/small-*");
        w.wait_until(CLIENT, "echo again | dd of=/mnt/mfs/again conv=fsync", 120);
    }),
    ("a_write_outlasts_a_long_outage", |w| {
        let active = active_master(w);
        hold_file(w, CLIENT, "/mnt/mfs/patient");
        w.mfsctl(&["ha", "pause", "--for", "10m"], 60).assert_exit(0);
        w.sh(&active, "systemctl stop moosefs-master");

        w.sh(CLIENT, "touch /run/go");
        thread::sleep(LONG_OUTAGE);
        w.mfsctl(&["ha", "resume", "--yes"], 60).assert_exit(0);

        assert_eq!(wait_for_result(w, CLIENT), "written");
        w.drop_page_cache(CLIENT);
        assert_eq!(w.sh(CLIENT, "cat /mnt/mfs/patient"), "intruder");
        w.wait_until_healthy(TIMEOUT_SECS);
    }),
    ("no_descriptor_from_before_a_restore_reaches_another_file", |w| {
        w.sh(OUTSIDER, "DEBIAN_FRONTEND=noninteractive apt-get -qy install moosefs-client fuse3 && modprobe fuse");
        w.sh(OUTSIDER, "mkdir /mnt/own && systemd-run -q -p Type=forking mfsmount /mnt/own -H mfsmaster -o mfsioretries=12");
        let backup = create_backup(w);
        hold_file(w, CLIENT, "/mnt/mfs/managed");
        hold_file(w, OUTSIDER, "/mnt/own/unmanaged");
        let inodes = w.sh(CLIENT, "stat -c %i /mnt/mfs/managed /mnt/mfs/unmanaged");

        // The managed client learns of the restore only afterwards.
        w.sh(CLIENT, "ip route add blackhole 172.16.1.47");
        let restore = ["restore-meta", "--from", backup.to_str().unwrap(), "--yes"];
        let plan =
            w.mfsctl(&[&restore[..], &["--dry-run", "--format", "json"]].concat(), 300).json();
        let version = plan["choice"]["restores_to"].to_string();
        w.mfsctl(
            &[&restore[..], &["--accept-rollback-to", &version]].concat(),
            RESTORE_TIMEOUT_SECS,
        )
        .assert_exit(0)
        .assert_output(&["mount MooseFS again on 172.16.1.42"]);
        w.sh(CLIENT, "ip route del blackhole 172.16.1.47");

        w.wait_until(CLIENT, "journalctl -u mfs-mount-guard | grep 'mounted again'", 60);
        let create = "cd /mnt/mfs && umask 077 && echo secret >a && echo secret >b";
        w.wait_until(CLIENT, create, 60);
        assert_eq!(w.sh(CLIENT, "stat -c %i /mnt/mfs/a /mnt/mfs/b"), inodes);

        for node in [CLIENT, OUTSIDER] {
            w.sh(node, "touch /run/go");
            assert_eq!(wait_for_result(w, node), "failed", "{node}");
        }
        w.drop_page_cache(CLIENT);
        assert_eq!(w.sh(CLIENT, "cat /mnt/mfs/a /mnt/mfs/b"), "secret\nsecret\n");

        w.mfsctl(&["goal", "get", "/a"], 60).assert_exit(0);
        w.mfsctl(&["status"], 60).assert_exit(1).assert_output(&["stale-mounts", "172.16.1.42"]);
        w.sh(OUTSIDER, "umount -f -l -c /mnt/own; pkill -KILL -x mfsmount; :");
        w.wait_until_healthy(600);
    }),
    ("the_new_mount_keeps_its_files_through_a_switchover", |w| {
        hold_file(w, CLIENT, "/mnt/mfs/kept");
        w.mfsctl(&["switchover", "--yes"], TIMEOUT_SECS).assert_exit(0);

        w.sh(CLIENT, "touch /run/go");
        assert_eq!(wait_for_result(w, CLIENT), "written");
        w.mfsctl(&["provision", "--yes"], TIMEOUT_SECS).assert_exit(0).assert_nothing_to_do();
        w.assert_files_are_declared();
    }),
];

pub const MASTER_SCENARIOS: &[LabScenario] = &[
    ("a_standby_with_a_full_system_disk_takes_over", |w| {
        w.sh(CLIENT, "mfssetgoal -r 1 /mnt/mfs");
        let active = active_master(w);
        let standby = peer_of(&active);
        w.sh(standby, "fallocate -l $(df -B1 --output=avail / | tail -n 1) /filler; cat /dev/zero >>/filler; ! mkdir /tmp/room");

        w.lab().cut_power(&active).unwrap();
        w.wait_until(standby, "mfs-ha await serving 5", 120);

        w.sh(standby, "rm /filler");
        w.lab().boot(&active).unwrap();
        w.wait_until_healthy(600);
    }),
    ("a_master_that_loses_power_during_a_pause_serves_again", |w| {
        let active = active_master(w);
        w.mfsctl(&["ha", "pause", "--for", "20m"], 60).assert_exit(0);

        w.lab().cut_power(&active).unwrap();
        w.lab().boot(&active).unwrap();
        w.wait_until(&active, "mfs-ha await serving 5", 120);

        w.mfsctl(&["ha", "resume", "--yes"], 60).assert_exit(0);
        w.wait_until_healthy(600);
        assert_eq!(active_master(w), active);
    }),
    ("a_restore_includes_the_saved_tail", |w| {
        w.edit_inventory("ha: {", "ha: {durability: memory, ");
        w.mfsctl(&["provision", "--yes"], TIMEOUT_SECS).assert_exit(0);
        let active = active_master(w);
        let standby = peer_of(&active);
        w.wait_until(&active, "grep state=active /run/mfs-ha/memory-commit", 120);

        // Without its session's process, the active master flushes nothing.
        for node in ["m1", "m2"] {
            w.sh(node, "systemctl stop moosefs-metalogger");
        }
        w.sh(standby, "mfs-ha hold 1200 restore-meta");
        w.sh(&active, "pkill -STOP -f 'memory-session [0-9]'");
        w.sh(CLIENT, "mkdir /mnt/mfs/tail-1 /mnt/mfs/tail-2");
        w.lab().cut_power(&active).unwrap();
        w.wait_until(standby, "grep -rq tail-2 /var/lib/mfs-ha/tails", 30);

        w.mfsctl(&["restore-meta", "--yes"], RESTORE_TIMEOUT_SECS).assert_exit(0);
        w.lab().boot(&active).unwrap();

        w.drop_page_cache(CLIENT);
        w.sh(CLIENT, "ls -d /mnt/mfs/tail-1 /mnt/mfs/tail-2");
        w.sh(CLIENT, "! journalctl -u mfs-mount-guard | grep 'mounted again'");
        w.edit_inventory("durability: memory, ", "");
        w.mfsctl(&["provision", "--yes"], TIMEOUT_SECS).assert_exit(0);
        w.wait_until_healthy(600);
    }),
    ("a_forced_failover_keeps_the_lost_changes_and_refuses_their_mounts", |w| {
        let active = active_master(w);
        let standby = peer_of(&active);
        wait_until_in_sync(w, TIMEOUT_SECS);
        w.sh(standby, "drbdadm down mfs");
        hold_file(w, CLIENT, "/mnt/mfs/given-up");
        w.wait_until(standby, "grep -q given-up /var/lib/mfs/changelog_ml.0.mfs", 30);
        w.lab().cut_power(&active).unwrap();
        w.sh(standby, "mfs-ha bring-up");

        let force = ["failover", "--force", "--use-outdated-data", "--dead", &active];
        w.mfsctl(&force, 600).assert_exit(0).assert_output(&["every client must mount again"]);
        w.sh(standby, "grep -q given-up /var/lib/mfsctl-restore/*/metalogger/changelog_ml.0.mfs");
        w.sh(CLIENT, "touch /run/go");
        assert_eq!(wait_for_result(w, CLIENT), "failed");

        // The mounts from after the forced failover have seen nothing of the discarded side.
        w.wait_until(CLIENT, "touch /mnt/mfs/afterwards", 60);
        hold_file(w, CLIENT, "/mnt/mfs/afterwards");
        w.lab().boot(&active).unwrap();
        w.wait_until(standby, "dmesg | grep 'Split-Brain detected'", TIMEOUT_SECS);
        let resolve = ["split-brain", "resolve", "--keep", standby, "--discard", &active, "--yes"];
        w.mfsctl(&resolve, 600).assert_exit(0);
        w.sh(CLIENT, "touch /run/go");
        assert_eq!(wait_for_result(w, CLIENT), "written");
        w.wait_until_healthy(600);
    }),
    ("promote_refuses_outdated_data_beside_a_diskless_peer", |w| {
        let active = active_master(w);
        let standby = peer_of(&active);
        wait_until_in_sync(w, TIMEOUT_SECS);
        w.sh(standby, "mfs-ha hold 600 && drbdadm down mfs");
        w.sh(CLIENT, "mkdir /mnt/mfs/newest");

        // A running agent would take DRBD down, to hide the failed disk.
        w.sh(&active, "mfs-ha hold 600 && mfs-ha demote");
        w.sh(&active, "systemctl stop mfs-ha-agent mfs-ha && drbdadm detach mfs");
        w.sh(standby, "mfs-ha bring-up");
        w.wait_until(standby, "drbd | grep 'cs:Connected.*/Diskless'", 60);
        let (code, output) = w.try_sh(standby, "mfs-ha promote", 120);
        assert!(code != 0 && output.contains("newer data"), "{output}");
        w.sh(standby, "drbd | grep ro:Secondary");
    }),
];

/// Starts [`HOLD_FILE`], and waits until it has opened `path`.
fn hold_file(w: &LabWorld, node: &str, path: &str) {
    w.sh(node, "rm -f /run/opened /run/go /run/result");
    w.sh(node, &format!("setsid -f perl -e '{HOLD_FILE}' {path} >/dev/null 2>&1 </dev/null"));
    w.wait_until(node, "test -e /run/opened", 60);
}

fn wait_for_result(w: &LabWorld, node: &str) -> String {
    w.wait_until(node, "test -s /run/result", TIMEOUT_SECS);
    w.sh(node, "cat /run/result")
}
