//! Tests the cost of commands, and switchover and failover, with two million files or the number in
//! `MFSCTL_TEST_FILES`.

use std::thread;
use std::time::{Duration, Instant};

use crate::LabScenario;
use crate::chaos::bench::{RESTART_IN_PLACE, SWITCHOVER, measure_round};
use crate::chaos::many_files::{grow_to_file_count, provision_for_file_count};
use crate::chaos::runner::{ChaosRunner, MASTERS, WRITER_NODE};
use crate::chaos::{assert_faults_lose_nothing, env_number};
use crate::harness::{LabWorld, MfsctlRun, wait_for_exit};
use crate::monitoring::doctor::active_master;

/// The number of files with which the larger sizes are compared.
const BASELINE_FILE_COUNT: u64 = 20_000;
const DEFAULT_FILE_COUNT: u64 = 2_000_000;
/// The additional memory that mfsctl may use for more files. It is far less than the size of their
/// metadata.
const MAX_MEMORY_GROWTH_MIB: u64 = 30;

/// Returns the number of files to test with.
fn file_count() -> u64 {
    env_number("MFSCTL_TEST_FILES", DEFAULT_FILE_COUNT)
}

pub const SCENARIOS: &[LabScenario] = &[
    ("the_masters_have_room_for_millions", |w| {
        provision_for_file_count(w, file_count());
        // The copies that a restore makes may be larger than the system disk.
        let room = "lvcreate -y -l 100%FREE -n restore vgdrbr && mkfs.xfs -q /dev/vgdrbr/restore \
                    && mkdir -p /var/lib/mfsctl-restore && mount /dev/vgdrbr/restore \
                    /var/lib/mfsctl-restore";
        for master in MASTERS {
            w.sh(master, room);
        }
    }),
    ("command_cost_grows_at_most_linearly_with_files", |w| {
        let mut sizes =
            vec![BASELINE_FILE_COUNT, DEFAULT_FILE_COUNT.min(file_count()), file_count()];
        sizes.dedup();
        let costs: Vec<(u64, Vec<CommandCost>)> =
            sizes.into_iter().map(|files| (files, measure_command_costs(w, files))).collect();
        for pair in costs.windows(2) {
            let (fewer, before) = &pair[0];
            let (more, after) = &pair[1];
            for (before, after) in before.iter().zip(after) {
                // Allow twice the linear time, because the machines share their CPUs.
                let most = 2.0 * before.seconds * (more / fewer) as f64;
                assert!(
                    after.seconds <= most
                        && after.peak_memory_mib <= before.peak_memory_mib + MAX_MEMORY_GROWTH_MIB,
                    "{fewer}: {before:?}, {more}: {after:?}"
                );
            }
        }
    }),
    ("switchover_skips_saving_metadata_and_loses_no_data", |w| {
        let arena = ChaosRunner::new(w);
        let restarted = measure_round(&arena, "floor", RESTART_IN_PLACE).unwrap();
        let from = active_master(w);
        let moved = measure_round(&arena, "planned", SWITCHOVER).unwrap();
        println!("  restarted in place: {restarted:?}\n  moved: {moved:?}");
        w.sh(&from, "journalctl -t mfs-ha --since -10min | grep 'mfsmaster ended without a store'");
        w.sh(
            ChaosRunner::peer_of(&from),
            "journalctl | grep 'start option:' | tail -n 1 | grep 'start option: -a'",
        );
    }),
    ("switchover_back_and_power_cut_lose_no_data", |w| {
        assert_faults_lose_nothing(w, &["planned-switchover", "active-power-cut"])
    }),
    ("snapshot_of_all_files_does_not_kill_mfsmaster", |w| {
        // The warm standby's process does not count: it may start at any time after the reboot, and
        // ends if memory runs short.
        let list_masters = "for pid in $(pgrep -x mfsmaster); do grep -qs /mfs-warm.service \
                            /proc/$pid/cgroup || [ ! -e /proc/$pid ] || echo $pid; done";
        let running = || MASTERS.map(|master| w.sh(master, list_masters));
        let before = running();
        assert!(before.iter().any(|pids| !pids.is_empty()), "no mfsmaster runs");
        let (code, said) =
            w.try_sh(WRITER_NODE, "mfsmakesnapshot /mnt/mfs/many /mnt/mfs/copy", 900);
        // A client that gets no reply for ten seconds retries and then finds its own snapshot.
        assert!(code == 0 || said.contains("copy: File exists"), "{said}");
        assert_file_count(w, "copy", file_count());
        assert_eq!(running(), before);
    }),
];

/// The time and memory that one mfsctl command used.
#[derive(Debug)]
struct CommandCost {
    command: &'static str,
    seconds: f64,
    /// The peak resident memory of mfsctl.
    peak_memory_mib: u64,
}

/// Grows the file system to `files` files and measures the commands that look at all of them. The
/// last one restores a backup, which discards what was created after it.
fn measure_command_costs(w: &LabWorld, files: u64) -> Vec<CommandCost> {
    grow_to_file_count(w, files);
    let mut costs = Vec::new();
    let mut measure = |command: &'static str, extra_args: &[&str]| {
        let (finished, mib) = run_with_peak_memory(
            w,
            &command.split(' ').chain(extra_args.iter().copied()).collect::<Vec<_>>(),
        );
        let cost =
            CommandCost { command, seconds: finished.elapsed.as_secs_f64(), peak_memory_mib: mib };
        println!("  {files:>9} files: {:<24} {:6.1} s {mib:4} MiB", cost.command, cost.seconds);
        costs.push(cost);
        finished.assert_exit(0)
    };

    for command in
        ["status", "trash list", "file check", "restore-meta --list", "restore-meta --rehearse"]
    {
        measure(command, &[]);
    }

    let to = w.state_dir().join("backups").display().to_string();
    let made = measure("backup-meta", &["--to", &to, "--format", "json"]).json();
    let backup = made["backup"].as_str().unwrap();
    w.sh(WRITER_NODE, "mkdir /mnt/mfs/later");
    w.mfsctl(&["stop", "clients", "--yes"], 300).assert_exit(0);

    let planned = w
        .mfsctl(&["restore-meta", "--dry-run", "--format", "json", "--from", backup], 600)
        .assert_exit(0)
        .json();
    measure(
        "restore-meta",
        &[
            "--yes",
            "--from",
            backup,
            "--accept-rollback-to",
            &planned["choice"]["restores_to"].to_string(),
        ],
    );
    w.mfsctl(&["start", "clients", "--yes"], 300).assert_exit(0);
    w.sh(WRITER_NODE, "! test -e /mnt/mfs/later");
    assert_file_count(w, "many", files);
    costs
}

/// Asserts that a directory of the mount contains this number of files.
fn assert_file_count(w: &LabWorld, directory: &str, files: u64) {
    w.sh(WRITER_NODE, &format!("mfsdirinfo -f /mnt/mfs/{directory} | grep -w {files}"));
}

/// Runs mfsctl and returns the run with its peak resident memory in MiB.
fn run_with_peak_memory(w: &LabWorld, args: &[&str]) -> (MfsctlRun, u64) {
    let child = w.spawn_mfsctl(&w.inventory_arg(), args);
    let status = format!("/proc/{}/status", child.id());
    let limit = Duration::from_secs(3600);
    let watch = thread::spawn(move || {
        let begin = Instant::now();
        let mut peak_mib = 0;
        let peak = |text: String| {
            text.split_once("VmHWM:")?.1.split_whitespace().next()?.parse::<u64>().ok()
        };
        while let Some(kib) =
            std::fs::read_to_string(&status).ok().and_then(peak).filter(|_| begin.elapsed() < limit)
        {
            peak_mib = kib / 1024;
            thread::sleep(Duration::from_millis(20));
        }
        peak_mib
    });
    (wait_for_exit(child, limit, args), watch.join().unwrap())
}
