//! Adopts a hand-built pair that Pacemaker, Heartbeat or UCARP manages, while a client writes. The
//! group's variant names the manager. See [`SETUP`] and [`SCENARIOS`].

use std::time::Duration;

use super::adopt::{assert_all_writes_present, install_runbook_files};
use super::source_build::{RUNTIME_PACKAGES, assert_daemons_are_packaged, install_source_build};
use super::speed_notes::assert_speed_is_measured;
use super::unmanaged::{
    adopted_inventory_path, install_packages, on_nodes_in_parallel, run_as_operator,
    run_runbook_part, spawn_as_operator, start_writer,
};
use crate::LabScenario;
use crate::harness::{LabWorld, wait_for_exit};

/// The variant with UCARP, XFS, and a MooseFS that was built from source.
pub const SOURCE_VARIANT: &str = "source";

const MASTERS: [&str; 2] = ["node1", "node2"];
const ADDRESSES: [&str; 4] = ["172.16.0.41", "172.16.0.42", "172.16.0.43", "172.16.0.11"];
/// The files that the masters get in `/root`.
const FILES: [(&str, &str); 3] = [
    ("build.sh", include_str!("adopt_managers/build.sh")),
    ("cib.xml", include_str!("adopt_managers/cib.xml")),
    ("ucarp.py", include_str!("adopt_managers/ucarp.py")),
];
const STORAGE_PACKAGES: &str = "drbd-utils lvm2 fdisk";
/// Moves the runbook's files to where a source build expects them, and leaves the rest to its
/// defaults.
const USE_SOURCE_BUILD: &str = r#". /root/build.env && rm -f /etc/rc.local
    [ "$etc" = /etc/mfs ] || [ ! -d /etc/mfs ] || { mv /etc/mfs/* "$etc" && rmdir /etc/mfs; }
    find "$etc" -name '*.cfg' -exec sed -i -E '/^WORKING_|_FILENAME|= .var.lib.mfs/d' {} +"#;

const SERVES: &str =
    "ip -o -4 addr | grep -q ' 172.16.0.47/' && ss -Hltn 'sport = :9421' | grep -q .";
/// Follows `cat`, and prints what an undo must leave as it was. Heartbeat's preferred node is not part of it.
const PRINT_SETUP: &str = "/etc/drbd.d/* /usr/local/sbin/[uv]* /etc/keepalived/*.conf 2>/dev/null | sha256sum; \
    ip -o -4 addr | sed 's/ brd [0-9.]*//'; find /etc/systemd/system -name '*drbd*' ! -type d -o -name 'zz-*' | sort; \
    cibadmin --query --scope crm_config 2>/dev/null | grep -E 'maintenance|-enabled'; :";

/// How the test deals with one manager.
struct ManagerCommands {
    process: &'static str,
    packages: &'static str,
    file_system: &'static str,
    /// Adds another service on node1, and removes it.
    other_service: [&'static str; 2],
    /// Runs on node1, and makes the manager move the service to node2.
    move_service: &'static str,
    /// Starts the manager as a boot or an operator would.
    start: &'static str,
}

fn commands(w: &LabWorld) -> ManagerCommands {
    match w.variant {
        "pacemaker" => ManagerCommands {
            process: "pacemakerd",
            packages: "pacemaker pacemaker-cli-utils corosync resource-agents psmisc",
            file_system: "xfs",
            other_service: [
                r#"cibadmin --create --scope resources --xml-text '<primitive id="web" class="ocf" provider="pacemaker" type="Dummy"/>'"#,
                r#"cibadmin --delete --xml-text '<primitive id="web"/>'"#,
            ],
            move_service: "crm_resource --resource service --move --node node2",
            start: "systemctl start pacemaker",
        },
        "heartbeat" => ManagerCommands {
            process: "heartbeat",
            packages: "heartbeat",
            file_system: "ext4",
            other_service: [
                "echo 'node1 cron' >>/etc/ha.d/haresources",
                "sed -i '$d' /etc/ha.d/haresources",
            ],
            move_service: "/usr/share/heartbeat/hb_standby all",
            start: "/etc/init.d/heartbeat start",
        },
        _ => ManagerCommands {
            process: "ucarp",
            packages: "iputils-arping",
            file_system: if w.variant == SOURCE_VARIANT { "xfs" } else { "ext4" },
            other_service: [
                "mkdir -p /etc/network && echo 'ucarp-vip 172.16.0.50' >/etc/network/interfaces",
                "rm /etc/network/interfaces",
            ],
            move_service: "kill $(pgrep -x ucarp); while pgrep -x ucarp; do sleep 0.2; done; \
                           until bash -c '</dev/tcp/172.16.0.47/9421'; do sleep 1; done; sleep 3; \
                           /etc/rc.local >/dev/null 2>&1",
            start: "[ -e /run/rc-local-finished ] && /etc/rc.local",
        },
    }
}

/// Builds the pair, and ends with an adoption that was undone.
pub const SETUP: &[LabScenario] = &[
    ("machines_have_their_packages_and_the_volume", |w| {
        w.boot_lab();
        on_nodes_in_parallel(&["node1", "node2", "node3", "node6"], |node| install(w, node));
        on_nodes_in_parallel(&MASTERS, |node| run_runbook_part(w, node, "volume", 120));
        w.wait_until("node1", "drbd | grep -q cs:Connected", 60);
        build(w, "node1", &format!("first_metadata {}", commands(w).file_system));
    }),
    ("manager_starts_the_service", |w| {
        start_manager(w);
        on_nodes_in_parallel(&MASTERS, |node| run_runbook_part(w, node, "metalogger", 120));
        run_runbook_part(w, "node3", "chunkserver", 120);
        w.wait_until("node1", "grep -q ':24CC .* 01 ' /proc/net/tcp", 90);
        run_runbook_part(w, "node6", "client", 180);
        start_writer(w, "node6", "/data/upload");
    }),
    ("manager_with_another_service_is_refused", |w| {
        let output = adopted_inventory_path(w);
        let _ = std::fs::remove_file(&output);
        let discovery = [&["adopt"], &ADDRESSES[..], &["--output", &output]].concat();
        let run = run_as_operator(w, &discovery, 180).assert_exit(0);
        println!("{}{}", run.stdout, run.stderr);
        assert!(!run.stdout.contains("carp-password"), "a secret is printed");
        run.assert_output(&["can never start again", "shows the adoption plan"]);

        let [add, remove] = commands(w).other_service;
        w.sh("node1", add);
        let run = run_as_operator(w, &["adopt", "--yes"], 180);
        w.sh("node1", remove);
        run.assert_exit(3).assert_output(&["also manages"]);
        on_masters(w, "[ ! -e /var/lib/mfsctl/adopted ] && ! command -v keepalived");
    }),
    ("interrupted_adoption_is_undone_without_a_restart", |w| {
        // As after a failover, the active master is not the one that Heartbeat prefers.
        on_masters(w, "sed -i 's/^node1/node2/' /etc/ha.d/haresources 2>/dev/null; :");
        // The packages and their files stay.
        let files =
            if w.variant == SOURCE_VARIANT { "" } else { "/etc/mfs/*.cfg /usr/local/sbin/*" };
        let print_setup = format!("cat {files} {PRINT_SETUP}");
        let state = || {
            (MASTERS.map(|node| w.sh(node, &print_setup)), w.sh("node1", "pgrep -o -x mfsmaster"))
        };
        let before = state();

        let mut child = spawn_as_operator(w, &["adopt", "--yes"]);
        // On ext4, the HA agent starts only after the point of no return.
        let is_prepared = match commands(w).file_system {
            "xfs" => "systemctl -q is-active mfs-ha-agent",
            _ => "[ -e /etc/mfs-ha.conf ]",
        };
        w.wait_until("node1", is_prepared, 300);
        child.kill().unwrap();
        wait_for_exit(child, Duration::from_secs(10), &["adopt"]);
        on_masters(w, &format!("! pgrep -x {}", commands(w).process));

        w.wait_until_unlocked(MASTERS);
        run_as_operator(w, &["adopt", "--undo", "--yes"], 600).assert_exit(0);
        assert_eq!(state(), before);
        on_masters(w, "[ ! -e /var/lib/mfsctl/adopted ] && [ ! -e /root/fenced ]");
    }),
];

/// Lets the manager move the service to node2.
pub const MOVE_SCENARIOS: &[LabScenario] = &[("manager_is_in_control_again", |w| {
    w.sh("node1", commands(w).move_service);
    w.wait_until("node2", SERVES, 120);
    wait_for_next_write(w);
    w.wait_until("node2", "[ $(grep -c ':24CB .* 01 ' /proc/net/tcp) -ge 2 ]", 90);
})];

/// Makes the conversion of node2's ext4 fail before its point of no return, and cuts the power after
/// that point. A program in `/usr/sbin` replaces the `diff` that verifies each copy.
pub const REFORMAT_FAULT_SCENARIOS: &[LabScenario] = &[
    ("copy_that_differs_leaves_the_old_setup_serving", |w| {
        replace_diff(w, "exit 1");
        run_as_operator(w, &["adopt", "--yes"], 600)
            .assert_exit(6)
            .assert_output(&["differs from /data/drbd"]);

        w.sh("node2", &format!("{SERVES} && grep -q '/data/drbd ext4 rw' /proc/mounts"));
        on_masters(w, "pgrep -x ucarp && [ ! -e /var/lib/mfsctl/adopted ]");
        wait_for_next_write(w);
    }),
    ("power_fails_while_the_new_file_system_is_incomplete", |w| {
        replace_diff(
            w,
            r#"case $* in *conversion) touch /run/filling; sleep 600 ;; esac; exec /usr/bin/diff "$@""#,
        );
        let child = spawn_as_operator(w, &["adopt", "--yes"]);
        w.wait_until("node2", "[ -e /run/filling ] && rm /usr/sbin/diff && sync", 300);
        w.sh("node1", "blockdev --flushbufs /dev/vgdrbr/mfs && blkid -p -n ext4 /dev/vgdrbr/mfs");

        w.lab().cut_power("node2").unwrap();
        w.lab().boot("node2").unwrap();
        wait_for_exit(child, Duration::from_secs(120), &["adopt"]);
        w.wait_until_unlocked(MASTERS);

        on_masters(w, "! pgrep -x 'mfsmaster|ucarp|keepalived' && ! mountpoint -q /data/drbd");
        run_as_operator(w, &["adopt", "--undo", "--yes"], 120).assert_exit(3);
    }),
];

pub const SCENARIOS: &[LabScenario] = &[
    ("pair_is_adopted_while_the_client_writes", |w| {
        w.sh("node6", "rm -f /root/longest");
        let run = run_as_operator(w, &["adopt", "--yes"], 900);
        println!("{}{}", run.stdout, run.stderr);
        let run = run.assert_exit(0);
        // With UCARP, this run only completes the reformat that a power cut has interrupted.
        if w.variant != "ucarp" {
            assert_speed_is_measured(&run);
        }

        wait_for_next_write(w);
        w.sh(active_and_standby(w)[0], "grep -q '/data/drbd xfs' /proc/mounts");
        on_masters(w, "[ ! -e /root/fenced ]");
        assert_daemons_are_packaged(w, &["node1", "node2", "node3"]);
        w.assert_files_are_declared();
    }),
    ("cluster_survives_a_power_cut_of_the_active_master", |w| {
        let [active, standby] = active_and_standby(w);
        w.sh("node6", "rm -f /root/longest");
        w.lab().cut_power(active).unwrap();
        w.wait_until(standby, SERVES, 120);
        wait_for_next_write(w);

        w.lab().boot(active).unwrap();
        w.wait_until(active, "drbd | grep -q 'ro:Secondary/Primary ds:UpToDate/UpToDate'", 240);
        w.wait_until(active, "mfs-ha check", 120);
        w.wait_for_config_trial(active);
    }),
    ("manager_never_starts_again", |w| {
        let ManagerCommands { start, process, .. } = commands(w);
        on_masters(
            w,
            &format!("{start} && sleep 2 && ! pgrep -x {process} && [ ! -e /root/fenced ]"),
        );
    }),
    ("provision_and_adopt_have_nothing_left_to_do", |w| {
        run_as_operator(w, &["provision", "--yes"], 600).assert_exit(0).assert_nothing_to_do();
        run_as_operator(w, &["adopt", "--yes"], 300).assert_exit(0).assert_nothing_to_do();

        w.sh("node6", "touch /root/stop");
        w.drop_page_cache("node6");
        assert_all_writes_present(w);
    }),
];

fn on_masters(w: &LabWorld, line: &str) {
    on_nodes_in_parallel(&MASTERS, |node| drop(w.sh(node, line)));
}

fn replace_diff(w: &LabWorld, script: &str) {
    let install = "cat >/usr/sbin/diff && chmod 755 /usr/sbin/diff";
    let (code, output) =
        w.try_sh_with_input("node2", install, format!("#!/bin/sh\n{script}\n").as_bytes(), 30);
    assert_eq!(code, 0, "{output}");
}

fn active_and_standby(w: &LabWorld) -> [&'static str; 2] {
    if w.try_sh("node1", SERVES, 30).0 == 0 { MASTERS } else { ["node2", "node1"] }
}

/// Installs the node's packages and files. The masters get no keepalived.
fn install(w: &LabWorld, node: &str) {
    let packages = match node {
        _ if w.variant == SOURCE_VARIANT => RUNTIME_PACKAGES,
        "node3" => "moosefs-chunkserver",
        "node6" => "moosefs-client fuse3",
        _ => "moosefs-master moosefs-metalogger",
    };
    let ManagerCommands { packages: of_manager, file_system, .. } = commands(w);
    let xfs_tools = if file_system == "xfs" { "xfsprogs" } else { "" };
    let of_masters = format!("{STORAGE_PACKAGES} {xfs_tools} {of_manager}");
    let further = if MASTERS.contains(&node) { of_masters.as_str() } else { "" };
    install_packages(w, node, &format!("{packages} {further}"));

    install_runbook_files(w, node);
    if w.variant == SOURCE_VARIANT {
        install_source_build(w, node);
        w.sh(node, USE_SOURCE_BUILD);
    }
    if node == "node6" {
        // With the default, a write fails if a master has to boot in the middle of the conversion.
        w.sh(node, "sed -i 's/mfsmaster=/mfsioretries=100,&/' /etc/fstab");
    }

    if MASTERS.contains(&node) {
        w.sh(node, "rm -r /etc/keepalived && systemctl -q disable moosefs-master");
        for (name, text) in FILES {
            let (code, output) =
                w.try_sh_with_input(node, &format!("cat >/root/{name}"), text.as_bytes(), 30);
            assert_eq!(code, 0, "{node}: {name}: {output}");
        }
    }
}

#[track_caller]
fn build(w: &LabWorld, node: &str, step: &str) {
    let (code, output) = w.try_sh(node, &format!("bash /root/build.sh {step}"), 180);
    assert_eq!(code, 0, "{node}: {step}: {output}");
}

/// Starts the manager on both masters, and waits until node1 serves.
fn start_manager(w: &LabWorld) {
    if commands(w).process == "ucarp" {
        build(w, "node1", "ucarp");
        w.wait_until("node1", SERVES, 60);
        return build(w, "node2", "ucarp");
    }

    let step = format!("{} {}", w.variant, commands(w).file_system);
    on_nodes_in_parallel(&MASTERS, |node| build(w, node, &step));
    if w.variant == "pacemaker" {
        w.wait_until("node1", "[ $(cibadmin --query | grep -c 'join=\"member\"') = 2 ]", 120);
        build(w, "node1", "pacemaker_resources");
    }
    w.wait_until("node1", SERVES, 180);
}

/// Waits until the client has completed a write, prints its longest one, and checks all of them.
fn wait_for_next_write(w: &LabWorld) {
    w.sh("node6", "cp /root/written /root/before");
    w.wait_until("node6", "! cmp -s /root/written /root/before && [ -s /root/longest ]", 120);
    let hundredths: f64 = w.sh("node6", "cat /root/longest").trim().parse().unwrap();
    println!("  the longest write took {:.1} s", hundredths / 100.0);
    assert_all_writes_present(w);
}
