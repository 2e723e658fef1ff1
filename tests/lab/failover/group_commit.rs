//! Tests group commit under systemd and DRBD: what `status` shows, and the bursts of changes that
//! mfsmaster writes in one loop.

use crate::LabScenario;
use crate::chaos::client::install_recorder;
use crate::chaos::many_chunks::add_chunks;
use crate::chaos::runner::{READER_NODE, VIP, WRITER_NODE};
use crate::chaos::throughput_bench::create_files;
use crate::harness::LabWorld;
use crate::monitoring::doctor::active_master;

/// The number of changes in each burst.
const BURST_CHANGES: u64 = 8000;
/// The number of closed files that mfsmount does not release (`ACQFILES_LRU_LIMIT`).
const FILES_KEPT_BY_MOUNT: u64 = 5000;
/// The longest that a burst may delay another client.
const MAX_STALL_SECS: f64 = 2.0;
/// How long a burst may take to occur. mfsmaster looks at each deleted file that was in use only
/// every 256 seconds.
const BURST_TIMEOUT_SECS: u64 = 700;
/// The chunkserver that returns with chunks that were deleted.
const RETURNING_NODE: &str = "cs3";

pub const SCENARIOS: &[LabScenario] = &[
    ("a_new_cluster_uses_group_commit_from_its_first_start", |w| {
        // With these, mfsmaster deletes all unused chunks within a minute, which is faster than by
        // default.
        let settings = "REPLICATIONS_DELAY_INIT: 5, CHUNKS_LOOP_MIN_TIME: 60, \
                        CHUNKS_SOFT_DEL_LIMIT: 9000, CHUNKS_HARD_DEL_LIMIT: 9000";
        w.edit_inventory(
            "auth: chaos-auth-code",
            &format!("auth: chaos-auth-code, master: {{{settings}}}"),
        );
        w.boot_lab();
        w.mfsctl(&["provision", "--yes", "--no-failover-test"], 1200).assert_exit(0);
        w.mfsctl(&["provision", "--yes"], 120).assert_exit(0).assert_nothing_to_do();

        assert_group_commit_active(w, WRITER_NODE);
        install_recorder(w, &[WRITER_NODE, READER_NODE], VIP, &[]);
    }),
    ("burst_of_deleted_chunks_stalls_nobody", |w| {
        // Each chunkserver gets two thirds of the chunks.
        let chunks = BURST_CHANGES * 3 / 2;
        add_chunks(w, &active_master(w), chunks);
        w.sh(RETURNING_NODE, "cd /mnt/mfs1 && mkdir saved && cp -al [0-9A-F][0-9A-F] saved");
        // A mount holds on to the files that it has used, and mfsmaster then keeps their chunks.
        for client in [WRITER_NODE, READER_NODE] {
            w.sh(client, "umount /mnt/mfs && mount /mnt/mfs");
        }

        assert_burst_stalls_nobody(
            w,
            "CHUNKDEL",
            chunks,
            WRITER_NODE,
            "mfssettrashtime -r 0 /mnt/mfs/chunks && rm -r /mnt/mfs/chunks",
        );
    }),
    ("burst_of_unknown_chunks_stalls_nobody", |w| {
        w.sh(
            RETURNING_NODE,
            "systemctl stop moosefs-chunkserver && cd /mnt/mfs1 && rm -f .chunkdb",
        );
        w.sh(RETURNING_NODE, "cd /mnt/mfs1 && cp -aln saved/* . && rm -r saved");

        assert_burst_stalls_nobody(
            w,
            "CHUNKADD",
            BURST_CHANGES,
            RETURNING_NODE,
            "systemctl start moosefs-chunkserver",
        );
    }),
    ("burst_of_released_files_stalls_nobody", |w| {
        let open_files = format!(
            "perl -e 'open($files[$_], \">\", $_) or die $! for 1 .. {}'",
            BURST_CHANGES + FILES_KEPT_BY_MOUNT
        );
        let command =
            format!("mkdir /mnt/mfs/open && cd /mnt/mfs/open && ulimit -n 20000 && {open_files}");

        assert_burst_stalls_nobody(w, "RELEASE", BURST_CHANGES, WRITER_NODE, &command);
    }),
    ("status_shows_the_flushes_and_doctor_names_a_slow_volume", slow_volume_is_reported),
    ("group_commit_is_turned_off_at_once_and_on_at_the_next_start", |w| {
        let active = active_master(w);
        w.mfsctl_with_inventory_edit(
            "ha: {",
            "ha: {group_commit: no, ",
            &["provision", "--yes"],
            300,
        )
        .assert_exit(0);
        wait_for_state(w, &active, "disabled");
        w.sh(&active, "mfs-ha restart-master");

        let pid = w.sh(&active, "systemctl show -P MainPID moosefs-master");
        w.mfsctl(&["provision", "--yes"], 300)
            .assert_exit(0)
            .assert_output(&["next switchover or restart"]);
        wait_for_state(w, &active, "restart-pending");
        assert_eq!(w.sh(&active, "systemctl show -P MainPID moosefs-master"), pid);
        w.mfsctl(&["status"], 60).assert_output(&["group-commit-off"]);

        w.mfsctl(&["switchover", "--yes"], 300).assert_exit(0);
        assert_group_commit_active(w, WRITER_NODE);
    }),
];

fn wait_for_state(w: &LabWorld, master: &str, state: &str) {
    w.wait_until(
        master,
        &format!("cat /run/mfs-ha/group-commit && grep -qx state={state} /run/mfs-ha/group-commit"),
        30,
    );
}

/// Makes a change on `client`, and asserts that the active master flushes with group commit.
pub fn assert_group_commit_active(w: &LabWorld, client: &str) {
    let active = active_master(w);
    w.sh(client, "touch /mnt/mfs/.");

    wait_for_state(w, &active, "active");
    w.wait_until(&active, "grep '^total=[1-9]' /run/mfs-ha/group-commit", 15);
}

/// Runs `command` on `node`, and waits until the changelog has `count` more lines of `operation`.
/// Another client writes all that time.
fn assert_burst_stalls_nobody(
    w: &LabWorld,
    operation: &str,
    count: u64,
    node: &str,
    command: &str,
) {
    let active = active_master(w);
    let count_lines = format!("cat /data/drbd/mfs/changelog.*.mfs | grep -cF '|{operation}('");
    let expected = count + w.try_sh(&active, &count_lines, 60).1.trim().parse::<u64>().unwrap();
    w.sh(READER_NODE, "rm -f /run/probe.stop");

    let (burst, probe) = std::thread::scope(|scope| {
        let probe = scope.spawn(|| {
            w.try_sh(
                READER_NODE,
                &format!("recorder probe /mnt/mfs/{operation} /run/probe.stop"),
                2 * BURST_TIMEOUT_SECS,
            )
        });
        w.wait_until(READER_NODE, &format!("test -s /mnt/mfs/{operation}/written"), 60);

        let mut burst = w.try_sh(node, command, BURST_TIMEOUT_SECS);
        if burst.0 == 0 {
            burst = w.try_sh(
                &active,
                &format!("until [ $({count_lines}) -ge {expected} ]; do sleep 3; done"),
                BURST_TIMEOUT_SECS,
            );
        }
        w.sh(READER_NODE, "touch /run/probe.stop");
        (burst, probe.join().unwrap())
    });
    assert!(burst.0 == 0 && probe.0 == 0, "{burst:?} {probe:?}");

    let stall = probe
        .1
        .split_whitespace()
        .map(|seconds| seconds.parse::<f64>().unwrap())
        .reduce(f64::max)
        .unwrap();
    println!("  {count} {operation}: longest wait {stall:.2} s");
    assert!(stall <= MAX_STALL_SECS, "another client waited for {stall:.1} s");
}

/// Delays each write to the standby's disk by 40 ms, and checks what the operator sees.
fn slow_volume_is_reported(w: &mut LabWorld) {
    let standby = crate::monitoring::doctor::standby_master(w);
    let volume = w.sh(&standby, "drbdadm sh-ll-dev mfs").trim().to_owned();
    let table =
        w.sh(&standby, &format!("modprobe dm-delay && dmsetup table {volume}")).trim().to_owned();
    let load_table = |table: &str| {
        w.sh(
            &standby,
            &format!("dmsetup load {volume} --table '{table}' && dmsetup resume {volume}"),
        )
    };
    load_table(&format!("{} 40", table.replace("linear", "delay")));

    // The figures cover a minute, so the fast flushes of the earlier scenarios must leave it first.
    let is_reported = (0..12).any(|_| {
        create_files(w, 16);
        w.mfsctl(&["doctor", "slow"], 120).stdout.contains("slow-metadata-volume")
    });
    let status = w.mfsctl(&["status", "--format", "json"], 60).json();
    w.mfsctl(&["status", "-v"], 60).assert_output(&["changes per flush"]);
    w.mfsctl(&["status", "--format", "prometheus"], 60)
        .assert_output(&["mfs_changelog_flush_seconds{"]);
    load_table(&table);

    assert!(is_reported, "{}", status["group_commit"]);
    let figures = &status["group_commit"][active_master(w)];
    assert!(
        figures["flush_ms"].as_f64() > Some(5.0)
            && figures["changes_per_flush"].as_f64() > Some(2.0),
        "{figures}"
    );
}
