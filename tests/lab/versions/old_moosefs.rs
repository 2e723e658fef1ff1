//! Tests a MooseFS that is older than the distribution's, installed from a directory of packages.
//! It is provisioned, operated, restored, and upgraded to the distribution's version while a client
//! writes.

use std::collections::BTreeSet;
use std::time::Duration;

use lab::overlay_path;
use mfsctl::fact::capability::{self, Capability};

use crate::LabScenario;
use crate::chaos::client::{self, RecorderRun};
use crate::failover::group_commit::assert_group_commit_active;
use crate::harness::{LabWorld, replace_in_file};
use crate::monitoring::doctor::{PERMANENT_FINDINGS, active_master, standby_master};

/// The environment variable that names the directory with the older packages.
pub const PACKAGES_ENV_VAR: &str = "MFSCTL_TEST_PACKAGES";
/// The variant of other groups that use these packages.
pub const OLD_PACKAGES_VARIANT: &str = "old-packages";
const VIP: &str = "172.16.18.47";
const NODES: [&str; 5] = ["m1", "m2", "cs1", "cs2", "cl"];
/// Makes a node prefer the packages from that directory to any others.
const PIN_OLD_PACKAGES: &str = "printf 'Package: moosefs-*\\nPin: release c=extra\\nPin-Priority: \
                                1001\\n' >/etc/apt/preferences.d/older";
/// Long enough for a heavily loaded host.
const TIMEOUT_SECS: u64 = 1500;
/// The capabilities whose absence mfsctl must report for this inventory, in which cs1 has two
/// disks. Group commit makes up for the missing flush.
const REPORTED_CAPABILITIES: [&Capability; 1] = [&capability::INVALID_DISKS];

/// Boots a lab whose `nodes` install the older packages.
pub fn boot_lab_with_old_packages(w: &mut LabWorld, nodes: &[&str]) {
    let packages = std::env::var(PACKAGES_ENV_VAR).unwrap();
    w.boot_lab_with(&["--packages", &packages]);
    nodes.iter().for_each(|node| drop(w.sh(node, PIN_OLD_PACKAGES)));
}

pub const SCENARIOS: &[LabScenario] = &[
    ("old_version_is_provisioned_and_its_limitations_are_reported", |w| {
        boot_lab_with_old_packages(w, &NODES);
        replace_in_file(&overlay_path(&w.name), "components: [main]", "components: [main, extra]");
        let first = w.mfsctl(&["provision", "--yes"], TIMEOUT_SECS).assert_exit(0);
        let lacks = expected_limitations(w);
        let lacks: Vec<&str> = lacks.iter().map(String::as_str).collect();
        println!("  lacks: {lacks:#?}");
        first.assert_output(&lacks);
        w.mfsctl(&["provision", "--yes"], 400)
            .assert_exit(0)
            .assert_nothing_to_do()
            .assert_output(&lacks);
        w.mfsctl(&["provision", "--dry-run"], 400).assert_exit(0).assert_output(&lacks);
    }),
    ("status_and_doctor_work_with_old_version", |w| {
        w.sh("cl", "echo seen >/mnt/mfs/seen && sync /mnt/mfs/seen");
        let shelf = w.state_dir().join("shelf");
        w.mfsctl(&["backup-meta", "--to", shelf.to_str().unwrap()], 300).assert_exit(0);
        assert_group_commit_active(w, "cl");

        for command in ["status", "doctor"] {
            let told = w.mfsctl(&[command, "--format", "json"], 300).json();
            let findings = told["findings"].as_array().unwrap();
            let found = findings
                .iter()
                .filter_map(|f| f["id"].as_str())
                .filter(|id| !PERMANENT_FINDINGS.contains(id));
            let found: BTreeSet<&str> = found.collect();
            assert!(found.is_empty(), "{command}: {findings:#?}");
        }

        w.mfsctl(&["status", "-v"], 120).assert_output(&[
            &installed_version(w),
            "cs1",
            "cs2",
            "/mnt/mfs2",
        ]);
        w.sh(
            "m1",
            &format!(
                "curl -fsS http://{VIP}:9425/mfs.cgi?masterhost=mfsmaster | grep -q 'MooseFS'"
            ),
        );
    }),
    ("no_user_can_change_a_snapshot_of_the_old_version", |w| {
        w.sh("cl", "install -d -o 1501 /mnt/mfs/own");
        let as_owner = "cd /mnt/mfs && setpriv --reuid 1501 --regid 1501 --clear-groups";
        w.sh("cl", &format!("{as_owner} touch own/file"));

        w.mfsctl(&["snapshot", "create", "/own", "--to", "/.snapshots/own"], 120).assert_exit(0);

        w.wait_until("cl", "test -e /mnt/mfs/.snapshots/own/file", 10);
        assert_ne!(w.try_sh("cl", &format!("{as_owner} rm -f .snapshots/own/file"), 60).0, 0);
        w.mfsctl(&["snapshot", "remove", "/.snapshots/own", "--yes"], 120).assert_exit(0);
    }),
    ("old_version_switches_over_while_a_client_writes", |w| {
        client::install_recorder(w, &["cl"], VIP, &["m1", "m2"]);
        let client = RecorderRun::start(w, "cl", "cl", "moved".to_owned());
        let serves = active_master(w);
        w.mfsctl(&["failover", "--yes"], 400).assert_exit(0);
        assert_ne!(active_master(w), serves);
        w.mfsctl(&["failover", "--yes"], 400).assert_exit(0);
        client.finish_and_assert_no_loss("two moves");
    }),
    // With both masters off, their metaloggers cannot supply what the volume lacks.
    ("old_version_loses_nothing_when_both_masters_lose_power_under_load", |w| {
        let client = RecorderRun::start_with_load(w, "cl", "cl", "power-cut".to_owned(), 16);
        for master in &[active_master(w), standby_master(w)] {
            w.lab().cut_power(master).unwrap();
        }
        for master in ["m1", "m2"] {
            w.lab().boot(master).unwrap();
        }

        assert!(client.wait_for_progress(Duration::from_secs(180)));
        client.finish_and_assert_no_loss("the power cut");
        w.wait_until_healthy(420);
    }),
    ("old_version_verifies_backups_and_rehearses_a_restore", |w| {
        let shelf = w.state_dir().join("shelf");
        let made = w
            .mfsctl(&["backup-meta", "--to", shelf.to_str().unwrap(), "--format", "json"], 300)
            .assert_exit(0)
            .json();
        let proved = w
            .mfsctl(
                &["backup-meta", "--verify", made["backup"].as_str().unwrap(), "--format", "json"],
                600,
            )
            .assert_exit(0)
            .json();

        assert_eq!(proved["restored"]["version"], made["version"], "{proved:#}");
        let rehearsed = w
            .mfsctl(&["restore-meta", "--rehearse", "--format", "json"], 600)
            .assert_exit(0)
            .json();
        assert_eq!(rehearsed["as_live"], true, "{rehearsed:#}");
    }),
];

/// Upgrades a cluster whose metadata was restored to the distribution's version.
pub const UPGRADE_SCENARIOS: &[LabScenario] =
    &[("an_older_version_is_upgraded_while_a_client_writes", |w| {
        let before = installed_version(w);
        NODES.iter().for_each(|node| drop(w.sh(node, "rm -f /etc/apt/preferences.d/older")));
        client::install_recorder(w, &["cl"], VIP, &["m1", "m2"]);
        let client = RecorderRun::start(w, "cl", "cl", "upgraded".to_owned());
        let upgrade = ["upgrade", "all", "--yes"];

        // The client's mount is in use, so every node except the client is upgraded.
        let ran =
            w.mfsctl(&upgrade, 2 * TIMEOUT_SECS).assert_exit(4).assert_output(&["cl: ", "in use"]);
        println!("  {:.0} s", ran.elapsed.as_secs_f64());
        client.finish_and_assert_no_loss("the upgrade");
        w.mfsctl(&upgrade, TIMEOUT_SECS).assert_exit(0);
        assert_ne!(installed_version(w), before);

        w.mfsctl(&["provision", "--yes"], TIMEOUT_SECS).assert_exit(0);
        let last = w.mfsctl(&["provision", "--yes"], 400).assert_exit(0).assert_nothing_to_do();
        assert!(
            expected_limitations(w).is_empty() && !last.stderr.contains("cannot"),
            "{}",
            last.stderr
        );

        w.sh(
            "cl",
            "grep -qx seen /mnt/mfs/seen && cd /mnt/mfs/told && sha256sum -c --quiet \
             /root/sums.told",
        );
        w.mfsctl(&["failover", "--yes"], 400).assert_exit(0);
        w.sh("cl", "grep -qx seen /mnt/mfs/seen");
    })];

/// Returns the version of MooseFS that is installed on m1.
fn installed_version(w: &LabWorld) -> String {
    let package = w.sh("m1", "dpkg-query -W -f '${Version}' moosefs-master");
    capability::parse_package_version(&package).unwrap().to_string()
}

/// Returns the messages that mfsctl must print about what the installed version cannot do.
fn expected_limitations(w: &LabWorld) -> Vec<String> {
    let version = capability::parse_package_version(
        &w.sh("m1", "dpkg-query -W -f '${Version}' moosefs-master"),
    )
    .unwrap();
    REPORTED_CAPABILITIES
        .iter()
        .filter_map(|capability| capability.missing_in(version))
        .map(|lack| lack.to_string())
        .collect()
}
