//! Tests machines with the legacy cgroup hierarchy, which Enterprise Linux 7 and 8 use.

use crate::LabScenario;
use crate::failover::three_machines::{assert_survives_power_cut, write_files};
use crate::monitoring::doctor::{active_master, standby_master, wait_for_finding};
use crate::provisioning::unmanaged::on_nodes_in_parallel;

/// Makes systemd read these options in place of the kernel's command line.
const USE_CGROUP_V1: &str = r#"rm /sbin/init && cat >/sbin/init <<'END' && chmod +x /sbin/init
#!/bin/sh
export SYSTEMD_PROC_CMDLINE='quiet systemd.unified_cgroup_hierarchy=0 systemd.legacy_systemd_cgroup_controller=1'
exec /lib/systemd/systemd
END"#;

pub const SCENARIOS: &[LabScenario] = &[
    ("machines_boot_with_cgroup_v1", |w| {
        w.boot_lab();
        on_nodes_in_parallel(&["m1", "m2", "cs", "cl"], |node| {
            w.sh(node, USE_CGROUP_V1);
            w.lab().reboot(node).unwrap();
            w.sh(
                node,
                "grep ' - cgroup .*name=systemd' /proc/1/mountinfo && ! grep cgroup2 /proc/mounts",
            );
        });
    }),
    ("cluster_is_provisioned_without_a_warm_standby", |w| {
        w.mfsctl(&["provision", "--yes"], 1200).assert_exit(0);
        w.mfsctl(&["provision", "--yes"], 300).assert_exit(0).assert_nothing_to_do();
        w.wait_until_healthy(180);

        for master in ["m1", "m2"] {
            w.sh(master, "! systemctl is-enabled mfs-warm && ! systemctl is-active mfs-warm");
        }
    }),
    ("request_for_a_warm_standby_is_a_finding", |w| {
        w.edit_inventory("ha: {", "ha: {warm_standby: yes, ");
        wait_for_finding(w, "standby-cold", 60);
        w.mfsctl(&["status"], 120).assert_exit(1).assert_output(&["needs cgroup v2"]);
        w.edit_inventory("warm_standby: yes, ", "");
    }),
    ("cluster_switches_over", |w| {
        w.mfsctl(&["switchover", "--yes"], 600).assert_exit(0);
        write_files(w, "switched");
    }),
    ("cluster_survives_a_power_cut_of_the_active_master", |w| {
        assert_survives_power_cut(w, &active_master(w), &standby_master(w))
    }),
    ("mfsmaster_logs_each_line_once", |w| {
        let journal = "journalctl -b -q -o cat _PID=$(pgrep -xo mfsmaster)";
        let log = w.sh(&active_master(w), journal);
        assert_eq!(log.matches("exports file has been loaded").count(), 1, "{log}");
    }),
];
