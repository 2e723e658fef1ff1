//! Tests scheduled backups and test restores with the real mfsmaster.

use std::fs;

use backup::{BackupManifest, RestoreProof};
use jobs::{BackupTask, JobTask, Retention};
use rustix::process::Signal;

use super::{assert_jobs_command, configure_jobs, saved_state};
use crate::ha::real_mfsmaster::RealMfsmaster;
use crate::ha::warm::pair::WarmPair;
use crate::node_binary::program_path;

fn configure_backups(pair: &WarmPair, after: &str) {
    let directory = pair.node.path("backups");
    let jobs = [
        ("backup", JobTask::Backup(BackupTask { directory: directory.clone(), keep: Retention { last: 2, ..Retention::default() } })),
        ("backup-check", JobTask::BackupCheck(directory.clone())),
        ("test-restore", JobTask::TestRestore(directory)),
    ];
    configure_jobs(&pair.node, &jobs, |config| config.after_backup_secret = Some(after.to_owned()));
    // The test restore hands its files to another account.
    pair.sh("rm -f bin/chown bin/id && mkdir -p var/lib && chmod go+x . var var/lib");
}

#[track_caller]
fn run_job(pair: &WarmPair, name: &str, status: i32, message: &str) {
    assert_jobs_command(&pair.node, pair.command("env"), &format!("run {name}"), status, message);
}

#[test]
fn backups_are_tested_pruned_and_checked_on_each_version() {
    let versions = RealMfsmaster::find_all();
    for mfsmaster in versions {
        let pair = WarmPair::new(&mfsmaster);
        configure_backups(&pair, r#"printf %s "$MFS_BACKUP" >uploaded"#);
        run_job(&pair, "test-restore", 75, "no backup yet");
        let make_backup = || {
            pair.sh("mktemp -p mnt");
            run_job(&pair, "backup", 0, "has succeeded");
            pair.node.path(&pair.node.read("uploaded"))
        };
        let tested = make_backup();
        run_job(&pair, "test-restore", 0, tested.to_str().unwrap());
        let [pruned, older, newest] = [(); 3].map(|()| make_backup());
        assert_eq!([&tested, &pruned, &older, &newest].map(|path| path.exists()), [true, false, true, true]);
        assert!(BackupManifest::read(&newest).unwrap().version > RestoreProof::read(&tested).unwrap().version);
        run_job(&pair, "backup-check", 0, "");

        fs::write(newest.join("changelog.0.mfs"), "").unwrap();
        run_job(&pair, "backup-check", 1, "checksum");
        run_job(&pair, "test-restore", 1, "checksum");
        let offered = pair.sh(&format!("{} metadata backups {} prod -", program_path().display(), pair.node.path("backups").display()));
        assert_eq!([&tested, &older, &newest].map(|path| offered.contains(path.to_str().unwrap())), [false, true, true]);
        assert_eq!(offered.matches("\ndamaged|").count(), 1, "{offered}");

        configure_jobs(&pair.node, &[("test-restore", JobTask::TestRestore(pair.node.path("elsewhere")))], |_| {});
        run_job(&pair, "test-restore", 0, "has succeeded");
        assert!(!pair.node.exists("elsewhere") && !pair.node.exists("var/lib/mfs-jobs/test-restore"));
    }
}

#[test]
fn a_full_disk_and_a_failing_command_are_failures_but_an_outage_is_not() {
    let mfsmaster = RealMfsmaster::find_all().remove(0);
    let mut pair = WarmPair::new(&mfsmaster);
    configure_backups(&pair, "echo the-secret; false; true");
    pair.sh("mkdir backups && /bin/mount -t tmpfs -o size=200m tmpfs backups");
    run_job(&pair, "backup", 1, "needed with the reserve");
    assert_eq!(pair.sh("ls -A backups && /bin/umount backups"), ".mfsctl-backup.lock\n");
    (0..2).for_each(|_| run_job(&pair, "backup", 1, "is stored, but the `after` command ended"));
    assert_eq!(pair.sh("ls backups | wc -l"), "1\n", "retries must not displace older backups");
    assert_eq!(pair.sh("cd var/lib/mfs-jobs && stat -c %a after.log && cat after.log"), "600\nthe-secret\n");
    pair.stop_active(Signal::TERM);
    run_job(&pair, "backup", 75, "the master does not answer");
    let record = &saved_state(&pair.node).records["backup"];
    assert!(record.failures == 3 && record.last_success.is_none() && !record.error.as_ref().unwrap().contains("the-secret"), "{record:?}");
}
