//! Tests Debian 11, whose systemd, keepalived, FUSE and MooseFS are older than those of the other
//! groups.

use crate::LabScenario;
use crate::failover::group_commit::assert_group_commit_active;
use crate::failover::three_machines::assert_survives_power_cut;
use crate::monitoring::doctor::{active_master, standby_master};
use crate::recovery::restore::{
    RESTORE_TIMEOUT_SECS, crash_service_under_hold, create_backup, run_on_mounted_volume,
    verify_files, write_files,
};

const PROVISION: &[&str] = &["provision", "--yes"];
const PRINT_VERSIONS: &str = "dpkg-query -W systemd keepalived drbd-utils moosefs-master";

pub const SCENARIOS: &[LabScenario] = &[
    ("provision_succeeds_and_is_idempotent", |w| {
        w.boot_lab_with(&["--suite", "bullseye"]);
        w.sh("m1", "grep -x VERSION_CODENAME=bullseye /etc/os-release");

        w.mfsctl(PROVISION, 1500).assert_exit(0);
        println!("{}", w.sh("m1", PRINT_VERSIONS));

        w.mfsctl(PROVISION, 300).assert_exit(0).assert_nothing_to_do();
        w.wait_until_healthy(180);
        assert_group_commit_active(w, "cl");
    }),
    ("cluster_switches_over", |w| {
        let standby = standby_master(w);
        write_files(w, "switched");

        w.mfsctl(&["switchover", "--yes"], 600).assert_exit(0);

        assert_eq!(active_master(w), standby);
        verify_files(w, "switched");
    }),
    ("cluster_survives_a_power_cut_of_the_active_master", |w| {
        w.wait_until_healthy(180);
        assert_survives_power_cut(w, &active_master(w), &standby_master(w));
    }),
    ("client_mounts_at_boot", |w| {
        w.lab().reboot("cl").unwrap();
        verify_files(w, "switched");
    }),
    ("destroyed_metadata_is_restored_from_a_backup", |w| {
        write_files(w, "saved");
        let backup = create_backup(w);
        let active = crash_service_under_hold(w);
        run_on_mounted_volume(w, &active, "rm -rf /data/drbd/mfs");

        let restore = ["restore-meta", "--from", backup.to_str().unwrap(), "--yes"];
        let dry_run = [&restore[..], &["--dry-run", "--format", "json"]].concat();
        let plan = w.mfsctl(&dry_run, 300).assert_exit(0).json();
        let version = plan["choice"]["restores_to"].to_string();
        let accepted = [&restore[..], &["--accept-rollback-to", &version]].concat();
        w.mfsctl(&accepted, RESTORE_TIMEOUT_SECS)
            .assert_exit(0)
            .assert_output(&["done: the metadata is restored"]);

        verify_files(w, "saved");
        w.wait_until_healthy(300);
    }),
];
