//! Tests Debian with the programs in which Ubuntu differs from it: the Rust coreutils, sudo-rs,
//! netplan and multipathd. The group's variant is the Debian release.

use std::fs;

use crate::LabScenario;
use crate::failover::three_machines::{assert_survives_power_cut, write_files};
use crate::harness::replace_in_file;
use crate::monitoring::doctor::{active_master, standby_master};
use crate::provisioning::unmanaged::on_nodes_in_parallel;
use crate::recovery::restore::start_recorder;

const PACKAGES: &str = "rust-coreutils,sudo-rs,netplan.io,multipath-tools";
const CHECK_PROGRAMS: &str = "readlink /usr/bin/dd /usr/bin/stat /usr/bin/sudo | grep -c cargo | grep -x 3 && \
                              systemctl is-active multipathd && networkctl list vec0 | grep -w 'configur..*'";

pub const SETUP: &[LabScenario] = &[("machines_use_the_programs_of_ubuntu", |w| {
    w.boot_lab_with(&["--suite", w.variant, "--install", PACKAGES]);
    let spec = w.lab().spec();
    let nodes = Vec::from_iter(spec.nodes.iter().map(|node| node.name.as_str()));

    on_nodes_in_parallel(&nodes, |node| {
        let address = format!("{}/{}", spec.node(node).unwrap().address, spec.prefix);
        let script = include_bytes!("ubuntu_tools.sh");
        let (code, output) = w.try_sh_with_input(node, &format!("sh -s {address}"), script, 600);
        assert_eq!(code, 0, "{node}: {output}");

        w.lab().reboot(node).unwrap();
        w.wait_until(node, CHECK_PROGRAMS, 180);
    });
    println!("{}", w.sh(nodes[0], "dd --version && sudo --version"));
})];

pub const SCENARIOS: &[LabScenario] = &[
    ("cluster_is_provisioned_through_sudo", |w| {
        w.edit_inventory("\nmoosefs:\n", "\nmoosefs:\n  version: 4\n");
        let overlay = w.lab().dir().join("overlay.yaml");
        replace_in_file(&overlay, "user: root", "user: admin");
        w.mfsctl(&["provision", "--yes"], 1800).assert_exit(0);

        // Only this run uses a password, because a lab machine needs seconds to check one.
        let password_file = w.lab().dir().join("password");
        fs::write(&password_file, "operator").unwrap();
        let login = format!("user: operator\n  sudo_password: !file {}", password_file.display());
        w.mfsctl_with_file_edit(&overlay, "user: admin", &login, &["provision", "--yes"], 300)
            .assert_exit(0)
            .assert_nothing_to_do();
        w.wait_until_healthy(180);
    }),
    ("netplan_apply_on_the_active_master_loses_no_write", |w| {
        let client = start_recorder(w, "netplan");
        for command in ["netplan apply", "systemctl restart systemd-networkd"] {
            w.sh(&active_master(w), command);
            write_files(w, command.split(' ').next().unwrap());
            w.wait_until_healthy(300);
        }
        client.finish_and_assert_no_loss("netplan apply");
    }),
    ("cluster_survives_a_power_cut_of_the_active_master", |w| {
        assert_survives_power_cut(w, &active_master(w), &standby_master(w))
    }),
];
