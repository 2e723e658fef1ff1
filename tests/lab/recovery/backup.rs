//! Tests metadata backups while a client writes: the real mfsmaster can restore them, and a damaged
//! backup is refused.

use std::fs;
use std::path::{Path, PathBuf};
use std::process::Command;
use std::thread;
use std::time::{Duration, Instant};

use mfsctl::archive::BackupStore;

use crate::LabScenario;
use crate::harness::LabWorld;
use crate::recovery::restore::{self, live_metadata_version};

/// Creates and removes files at a rate at which the nodes of a busy host stay responsive. Reading
/// changelogs has the lowest priority on a node, so a client without pauses would starve it.
const LOAD_SCRIPT: &str = "n=0; while [ ! -e /root/stop ]; do n=$((n + 1)); echo $n \
                           >/mnt/mfs/load-$((n % 50)); [ $((n % 7)) -ne 0 ] || rm -f \
                           /mnt/mfs/load-$((n % 50)); sleep 0.1; done";
/// The time that a backup or its verification may take on a busy host.
const BACKUP_TIMEOUT_SECS: u64 = 600;

pub const SCENARIOS: &[LabScenario] = &[
    ("cluster_is_provisioned_and_a_client_writes", |w| {
        w.start_cluster();
        w.sh("cl", "rm -f /root/stop; for i in 1 2 3; do echo kept$i >/mnt/mfs/kept$i; done; sync");
        w.sh("cl", &format!("setsid sh -c '{LOAD_SCRIPT}' >/dev/null 2>&1 </dev/null &"));
        w.wait_until("cl", "[ -e /mnt/mfs/load-10 ]", 60);
    }),
    ("a_backup_under_load_restores", |w| {
        let served = active_master_and_start_time(w);
        let before = live_metadata_version(w);
        let made = w
            .mfsctl(
                &["backup-meta", "--to", &backup_dir(w), "--format", "json"],
                BACKUP_TIMEOUT_SECS,
            )
            .assert_exit(0)
            .json();
        let reached = made["version"].as_u64().unwrap();
        assert!(reached >= before, "{reached} is behind {before}: {made:#}");
        assert_eq!(
            (&made["degraded"], made["role"].as_str()),
            (&serde_json::json!([]), Some("master"))
        );
        println!("  version {reached}, {} bytes, {} s", made["bytes"], made["seconds"]);
        let path = made["backup"].as_str().unwrap();
        assert!(
            Command::new("sha256sum")
                .args(["--quiet", "-c", "SHA256SUMS"])
                .current_dir(path)
                .status()
                .unwrap()
                .success()
        );

        let proved = w
            .mfsctl(&["backup-meta", "--verify", path, "--format", "json"], BACKUP_TIMEOUT_SECS)
            .assert_exit(0)
            .json();
        assert_eq!(proved["restored"]["version"].as_u64(), Some(reached));
        assert_ne!(proved["restored"]["node"], served.0.as_str(), "the standby does it");
        // Verification also works on the active master's node and does not disturb it.
        let there =
            w.mfsctl(&["backup-meta", "--verify", path, "--on", &served.0], BACKUP_TIMEOUT_SECS);
        match there.code {
            Some(0) => there.assert_output(&["matching the manifest"]),
            // The machine is small and may have too little memory next to a running master.
            _ => there.assert_exit(1).assert_output(&["bytes of memory are free"]),
        };
        assert_eq!(active_master_and_start_time(w), served);
        for node in ["m1", "m2"] {
            w.wait_until(
                node,
                "! ls -d /var/tmp/mfsctl-verify-* 2>/dev/null && ! ls -A /data/drbd/mfs \
                 2>/dev/null | grep mfsctl",
                20,
            );
        }
        w.mfsctl(&["history"], 30).assert_exit(0).assert_output(&["backup-meta", "done"]);
    }),
    ("repeated_backups_under_load_are_all_complete", |w| {
        for _ in 0..8 {
            let before = live_metadata_version(w);
            let run = w
                .mfsctl(
                    &["backup-meta", "--to", &backup_dir(w), "--keep", "3", "--format", "json"],
                    BACKUP_TIMEOUT_SECS,
                )
                .assert_exit(0);
            let made = run.json();
            println!("  {:.1} s, {} bytes", run.elapsed.as_secs_f64(), made["bytes"]);
            assert!(made["version"].as_u64().unwrap() >= before);
        }
        assert_eq!(list_backups(w).len(), 4, "three, and the one that was proved");
        w.mfsctl(&["backup-meta", "--verify", &newest_backup(w), "--quiet"], BACKUP_TIMEOUT_SECS)
            .assert_exit(0);
    }),
    restore::QUICK_BACKUP_SCENARIOS[0],
    ("killed_and_concurrent_backups_leave_no_partial_backup", |w| {
        let to = backup_dir(w);
        let before = list_backups(w);
        for wait in [300, 900, 1500, 2500] {
            let mut child = w.spawn_mfsctl(&w.inventory_arg(), &["backup-meta", "--to", &to]);
            thread::sleep(Duration::from_millis(wait));
            let _ = child.kill();
            let _ = child.wait();
        }

        for path in list_backups(w) {
            assert!(
                before.contains(&path) || path.join("SHA256SUMS").is_file(),
                "{}",
                path.display()
            );
        }

        let other = BackupStore::open(Path::new(&to)).unwrap();
        w.mfsctl(&["backup-meta", "--to", &to], 60)
            .assert_exit(5)
            .assert_output(&["another backup is being written to this directory"]);
        drop(other);
        w.mfsctl(&["backup-meta", "--to", &to, "--quiet"], BACKUP_TIMEOUT_SECS).assert_exit(0);

        let left = fs::read_dir(&to)
            .unwrap()
            .flatten()
            .filter(|f| f.file_name().to_string_lossy().starts_with(".mfsctl-partial"));
        assert_eq!(left.count(), 0);
    }),
    ("a_script_can_tell_that_the_earlier_backups_are_gone", |w| {
        let directory = w.state_dir().join("removable");
        let missing_disk = |exit_code| {
            let args = ["backup-meta", "--to", directory.to_str().unwrap(), "--json"];
            w.mfsctl(&args, BACKUP_TIMEOUT_SECS).assert_exit(exit_code).json()["missing_disk"]
                .take()
        };
        assert!(missing_disk(0).is_null());

        fs::remove_dir_all(&directory).unwrap();
        assert!(missing_disk(4).as_str().unwrap().contains("earlier backups are no longer in"));
        assert!(missing_disk(0).is_null());
    }),
    ("a_metalogger_is_copied_too", |w| {
        let run = w
            .mfsctl(
                &[
                    "backup-meta",
                    "--to",
                    &backup_dir(w),
                    "--from",
                    "metalogger",
                    "--format",
                    "json",
                ],
                BACKUP_TIMEOUT_SECS,
            )
            .assert_exit(0);
        assert_eq!(run.json()["role"], "metalogger");

        w.mfsctl(&["backup-meta", "--verify", &newest_backup(w)], BACKUP_TIMEOUT_SECS)
            .assert_exit(0);
    }),
    ("a_metalogger_is_copied_when_no_master_answers", |w| {
        let (node, _) = active_master_and_start_time(w);
        w.mfsctl(
            &["ha", "hold", "--for", "10m", "--reason", "no master for a while"],
            BACKUP_TIMEOUT_SECS,
        )
        .assert_exit(0);
        w.sh(&node, "pkill -9 -x mfsmaster");
        w.mfsctl(&["backup-meta", "--to", &backup_dir(w)], BACKUP_TIMEOUT_SECS)
            .assert_exit(1)
            .assert_output(&["no master to copy from", "--from metalogger"]);

        let kept = w
            .mfsctl(
                &["backup-meta", "--to", &backup_dir(w), "--from", "metalogger", "--quiet"],
                BACKUP_TIMEOUT_SECS,
            )
            .assert_exit(4);
        kept.assert_output(&["is kept, but", "no master could report its metadata version"]);
        w.mfsctl(&["backup-meta", "--verify", &newest_backup(w), "--quiet"], BACKUP_TIMEOUT_SECS)
            .assert_exit(0);
        w.mfsctl(&["ha", "release", "--yes"], BACKUP_TIMEOUT_SECS).assert_exit(0);
    }),
    ("full_disk_or_unreachable_masters_leave_no_partial_backup", |w| {
        let small = w.state_dir().join("small");
        fs::create_dir_all(&small).unwrap();
        let mount = Command::new("mount")
            .args(["-t", "tmpfs", "-o", "size=64k", "tmpfs"])
            .arg(&small)
            .status()
            .unwrap();
        assert!(mount.success());
        let full = w.mfsctl(&["backup-meta", "--to", small.to_str().unwrap()], BACKUP_TIMEOUT_SECS);
        let left: Vec<_> = fs::read_dir(&small).unwrap().flatten().map(|f| f.file_name()).collect();
        assert!(Command::new("umount").arg(&small).status().unwrap().success());
        full.assert_exit(1).assert_output(&["are free on the control node"]);
        assert_eq!(left, [".mfsctl-backup.lock"]);

        let before = list_backups(w);
        for node in ["m1", "m2"] {
            w.lab().cut_power(node).unwrap();
        }
        w.mfsctl(&["backup-meta", "--to", &backup_dir(w)], BACKUP_TIMEOUT_SECS)
            .assert_exit(1)
            .assert_output(&["no master to copy from", "--from metalogger"]);
        assert_eq!(list_backups(w), before);
    }),
];

/// Returns the directory to which the scenarios write backups.
fn backup_dir(w: &LabWorld) -> String {
    w.state_dir().join("backups-made").display().to_string()
}

/// Returns the finished backups, oldest first.
fn list_backups(w: &LabWorld) -> Vec<PathBuf> {
    let mut paths: Vec<PathBuf> =
        fs::read_dir(backup_dir(w)).unwrap().flatten().map(|f| f.path()).collect();
    paths.retain(|p| !p.file_name().unwrap().to_string_lossy().starts_with('.'));
    paths.sort();
    paths
}

fn newest_backup(w: &LabWorld) -> String {
    list_backups(w).last().unwrap().display().to_string()
}

/// Waits until a master serves, and returns its name and the start time of its mfsmaster.
fn active_master_and_start_time(w: &LabWorld) -> (String, String) {
    let start_time_command = "cut -d' ' -f22 /proc/$(pgrep -xo mfsmaster)/stat";
    let is_serving = |node: &str| {
        w.try_sh(node, "ip -o -4 addr | grep -q '172.16.1.47/' && pgrep -x mfsmaster", 30).0 == 0
    };
    // A node of a busy host may not answer at once.
    let begin = Instant::now();
    let node = loop {
        match ["m1", "m2"].into_iter().find(|n| is_serving(n)) {
            Some(node) => break node,
            None => assert!(begin.elapsed() < Duration::from_secs(300), "no master serves"),
        }
    };
    (node.to_owned(), w.sh(node, start_time_command))
}
