//! Two million files, or MFSCTL_TEST_FILES: what commands cost at that size, and the takeover.

use std::thread;
use std::time::{Duration, Instant};

use crate::Scenario;
use crate::chaos::arena::{Arena, MASTERS, WRITER};
use crate::chaos::bench::{RESTART, SWITCHOVER, round};
use crate::chaos::files::{grow_to, provision_for};
use crate::chaos::{loses_nothing, setting};
use crate::doctor::active;
use crate::harness::{Ran, World, finish};

/// What the others are compared with.
const FEW: u64 = 20_000;
const USUAL: u64 = 2_000_000;
/// MiB that mfsctl may need more for many files than for few: far less than their metadata.
const MORE_MEMORY: u64 = 30;

fn files() -> u64 {
    setting("MFSCTL_TEST_FILES", USUAL)
}

pub const SCENARIOS: &[Scenario] = &[
    ("the_masters_have_room_for_millions", |w| {
        provision_for(w, files());
        // The copies of a restore may be larger than the system's disk.
        let room = "lvcreate -y -l 100%FREE -n restore vgdrbr && mkfs.xfs -q /dev/vgdrbr/restore && \
            mkdir -p /var/lib/mfsctl-restore && mount /dev/vgdrbr/restore /var/lib/mfsctl-restore";
        for master in MASTERS {
            w.sh(master, room);
        }
    }),
    ("no_command_grows_faster_than_the_files", |w| {
        let mut sizes = vec![FEW, USUAL.min(files()), files()];
        sizes.dedup();
        let costs: Vec<(u64, Vec<Cost>)> = sizes.into_iter().map(|files| (files, costs_with(w, files))).collect();
        for pair in costs.windows(2) {
            let ((fewer, before), (more, after)) = (&pair[0], &pair[1]);
            for (before, after) in before.iter().zip(after) {
                // Twice that: the machines share their processors.
                let most = 2.0 * before.seconds * (more / fewer) as f64;
                assert!(after.seconds <= most && after.mib <= before.mib + MORE_MEMORY, "{fewer}: {before:?}, {more}: {after:?}");
            }
        }
    }),
    ("a_planned_move_stores_nothing_and_loses_nothing", |w| {
        let arena = Arena::new(w);
        let restarted = round(&arena, "floor", RESTART).unwrap();
        let from = active(w);
        let moved = round(&arena, "planned", SWITCHOVER).unwrap();
        println!("  restarted in place: {restarted:?}\n  moved: {moved:?}");
        w.sh(&from, "journalctl -t mfs-ha --since -10min | grep 'mfsmaster ended without a store'");
        w.sh(Arena::other(&from), "journalctl | grep 'start option:' | tail -n 1 | grep 'start option: -a'");
    }),
    ("a_move_back_and_a_power_cut_lose_nothing", |w| loses_nothing(w, &["planned-switchover", "active-power-cut"])),
    ("all_files_in_one_snapshot_end_no_master", |w| {
        let running = || MASTERS.map(|master| w.try_sh(master, "pgrep -x mfsmaster", 60).1);
        let before = running();
        let (code, said) = w.try_sh(WRITER, "mfsmakesnapshot /mnt/mfs/many /mnt/mfs/copy", 900);
        // A client that gets no answer for ten seconds asks again, and finds its own snapshot.
        assert!(code == 0 || said.contains("copy: File exists"), "{said}");
        has_files(w, "copy", files());
        assert_eq!(running(), before);
    }),
];

#[derive(Debug)]
struct Cost {
    what: &'static str,
    seconds: f64,
    /// The most memory that mfsctl had.
    mib: u64,
}

/// The commands that look at all files. The last one restores the backup: what was made after it is gone.
fn costs_with(w: &World, files: u64) -> Vec<Cost> {
    grow_to(w, files);
    let mut costs = Vec::new();
    let mut run = |what: &'static str, more: &[&str]| {
        let (ran, mib) = watched(w, &what.split(' ').chain(more.iter().copied()).collect::<Vec<_>>());
        let cost = Cost { what, seconds: ran.elapsed.as_secs_f64(), mib };
        println!("  {files:>9} files: {:<24} {:6.1} s {mib:4} MiB", cost.what, cost.seconds);
        costs.push(cost);
        ran.ends(0)
    };
    for what in ["status", "trash list", "file check", "restore-meta --list", "restore-meta --rehearse"] {
        run(what, &[]);
    }
    let to = w.state().join("backups").display().to_string();
    let made = run("backup-meta", &["--to", &to, "--format", "json"]).json();
    let backup = made["backup"].as_str().unwrap();
    w.sh(WRITER, "mkdir /mnt/mfs/later");
    w.mfsctl(&["stop", "clients", "--yes"], 300).ends(0);
    let planned = w.mfsctl(&["restore-meta", "--dry-run", "--format", "json", "--from", backup], 600).ends(0).json();
    run("restore-meta", &["--yes", "--from", backup, "--accept-loss", &planned["choice"]["restores_to"].to_string()]);
    w.mfsctl(&["start", "clients", "--yes"], 300).ends(0);
    w.sh(WRITER, "! test -e /mnt/mfs/later");
    has_files(w, "many", files);
    costs
}

fn has_files(w: &World, folder: &str, files: u64) {
    w.sh(WRITER, &format!("mfsdirinfo -f /mnt/mfs/{folder} | grep -w {files}"));
}

/// Runs mfsctl; also gives the most memory that it had, MiB.
fn watched(w: &World, args: &[&str]) -> (Ran, u64) {
    let child = w.start(&w.inventory(), args);
    let (status, limit) = (format!("/proc/{}/status", child.id()), Duration::from_secs(3600));
    let watch = thread::spawn(move || {
        let (begin, mut most) = (Instant::now(), 0);
        let peak = |text: String| text.split_once("VmHWM:")?.1.split_whitespace().next()?.parse::<u64>().ok();
        while let Some(kib) = std::fs::read_to_string(&status).ok().and_then(peak).filter(|_| begin.elapsed() < limit) {
            most = kib / 1024;
            thread::sleep(Duration::from_millis(20));
        }
        most
    });
    (finish(child, limit, args), watch.join().unwrap())
}
