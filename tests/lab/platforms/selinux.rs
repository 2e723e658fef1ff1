//! Tests a cluster whose machines enforce SELinux: with Debian's policy, or with the archive that
//! [`POLICY_ENV_VAR`] names.

use crate::LabScenario;
use crate::failover::group_commit::assert_group_commit_active;
use crate::failover::three_machines::{assert_survives_power_cut, write_files};
use crate::harness::LabWorld;
use crate::monitoring::doctor::{active_master, finding_ids, standby_master};

const POLICY_ENV_VAR: &str = "MFSCTL_TEST_SELINUX_POLICY";
const NODES: [&str; 4] = ["m1", "m2", "cs", "cl"];
/// What Debian's policy denies to Debian's own programs: at every boot, and when a package adds a
/// user while its output goes to a file.
const DEBIAN_DENIALS: [(&str, &str); 5] = [
    ("{ relabelfrom }", "comm=\"systemd-tmpfile\""),
    (":sysctl_fs_t:", ":udev_t:"),
    ("{ setrlimit }", ":udev_t:"),
    ("{ ioctl }", "comm=\"useradd\""),
    ("{ ioctl }", "comm=\"groupadd\""),
];

pub const SCENARIOS: &[LabScenario] = &[
    ("machines_boot_with_selinux_enforcing", |w| {
        match std::env::var(POLICY_ENV_VAR) {
            Ok(archive) => w.boot_lab_with(&["--selinux-policy", &archive]),
            Err(_) => w.boot_lab_with(&["--selinux"]),
        };
    }),
    ("selinux_allows_provision_and_two_switchovers", |w| {
        w.mfsctl(&["provision", "--yes"], 1800)
            .assert_exit(0)
            .assert_output(&["SELinux policy module", "the failover test passed"]);
        w.mfsctl(&["provision", "--yes"], 300).assert_exit(0).assert_nothing_to_do();
        assert_nothing_denied(w);
    }),
    ("selinux_allows_the_failover_after_a_power_cut", |w| {
        assert_survives_power_cut(w, &active_master(w), &standby_master(w));
        assert_group_commit_active(w, "cl");
        assert_nothing_denied(w);
    }),
    ("selinux_allows_the_failover_after_a_network_cut", |w| {
        let active = active_master(w);
        let standby = standby_master(w);
        w.lab().disconnect(&active, &[]).unwrap();
        w.wait_until(&standby, "mfs-ha await serving 5", 120);
        write_files(w, "network-cut");
        w.lab().reconnect(None).unwrap();
        w.wait_until_healthy(400);
        assert_nothing_denied(w);
    }),
    ("a_standby_without_the_selinux_module_is_not_ready", |w| {
        let standby = standby_master(w);
        assert_eq!(w.try_sh(&standby, "semodule -r mfsctl", 600).0, 0);
        w.sh(&standby, "mfs-ha prove | grep 'without the policy module'");
        w.mfsctl(&["provision", "--dry-run", "-v"], 120)
            .assert_exit(0)
            .assert_output(&["load the SELinux policy module"]);
    }),
    ("remove_cluster_removes_the_selinux_module", |w| {
        w.mfsctl(&["remove-cluster", "--yes"], 900).assert_exit(0);
        for node in NODES {
            assert!(!w.sh(node, "semodule -l").contains("mfsctl"), "{node}");
        }
    }),
];

/// Asserts that SELinux is enforcing and has denied nothing but [`DEBIAN_DENIALS`].
#[track_caller]
fn assert_nothing_denied(w: &LabWorld) {
    for node in NODES {
        assert_eq!(w.sh(node, "getenforce").trim(), "Enforcing");
        let log = w.sh(node, "cat /var/log/audit/audit.log && dmesg");
        let is_debians = |line: &&str| {
            DEBIAN_DENIALS
                .iter()
                .any(|(access, program)| line.contains(access) && line.contains(program))
        };
        let denials: Vec<&str> =
            log.lines().filter(|line| line.contains("avc:  denied") && !is_debians(line)).collect();
        assert!(denials.is_empty(), "{node}:\n{}", denials.join("\n"));
    }
    assert!(!finding_ids(w, "doctor").contains("selinux-denies"));
}
