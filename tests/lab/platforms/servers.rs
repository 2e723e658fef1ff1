//! Tests servers as they are installed today: NetworkManager, a bond with a VLAN for storage, host
//! names on the management network, the LVM devices file, and automatic updates.

use std::fs;

use crate::LabScenario;
use crate::failover::three_machines::{assert_survives_power_cut, write_files};
use crate::harness::LabWorld;
use crate::monitoring::doctor::{active_master, apply_nft_rules, standby_master};
use crate::monitoring::remedies::apply_remedy;

/// Each node with the last number of its addresses.
const NODES: [(&str, u8); 4] = [("m1", 41), ("m2", 42), ("cs", 43), ("cl", 11)];
const PROVISION: &[&str] = &["provision", "--yes"];
const HELPER_PARAMETER: &str = "/sys/module/drbd/parameters/usermode_helper";
const SERVICE_PIDS: &str = "systemctl show -p MainPID keepalived mfs-ha mfs-ha-agent mfs-warm \
                            moosefs-master moosefs-chunkserver";

pub const SCENARIOS: &[LabScenario] = &[
    ("servers_have_a_bond_with_a_storage_vlan", |w| {
        w.boot_lab_with(&["--install", "network-manager,needrestart,unattended-upgrades"]);
        let overlay_path = w.lab().dir().join("overlay.yaml");
        let mut overlay = fs::read_to_string(&overlay_path).unwrap() + "nodes:\n";
        for (node, number) in NODES {
            w.sh(node, &format!("set -- {number}\n{}", include_str!("servers.sh")));
            overlay += &format!("  {node}: {{ssh: {{host: 172.16.31.{number}}}}}\n");
        }
        fs::write(overlay_path, overlay).unwrap();
        w.edit_inventory("172.16.31.", "10.31.0.");
        for (node, _) in NODES {
            w.wait_until(node, "ping -c 1 -W 1 10.31.0.41", 120);
        }
    }),
    ("one_preflight_report_names_all_problems_before_any_change", |w| {
        block_witness_port(w);
        w.sh(
            "cl",
            "mkdir -p /run/systemd; echo lxc >/run/systemd/container; mv /dev/fuse /dev/fuse.away",
        );
        w.sh("m2", "ip addr change 10.31.0.42/24 dev storage valid_lft 9000 preferred_lft 9000");
        w.mfsctl(PROVISION, 120).assert_exit(3).assert_output(&[
            "failed: m1: the node cannot connect to 10.31.0.43:9479: timed out",
            "failed: cl: a client needs /dev/fuse",
            "warning: m2: its address 10.31.0.42 comes from DHCP",
            "--accept kernel --accept ports",
        ]);
        NODES.iter().for_each(|(node, _)| {
            drop(w.sh(node, "! grep mfsctl /etc/hosts && test ! -e /var/lib/mfsctl"))
        });
        apply_nft_rules(w, "delete table bridge site");
        w.sh("cl", "rm /run/systemd/container; mv /dev/fuse.away /dev/fuse");
        w.sh(
            "m2",
            "ip addr change 10.31.0.42/24 dev storage valid_lft forever preferred_lft forever",
        );
    }),
    ("a_broken_fence_handler_fails_provision", |w| {
        w.sh("m2", "modprobe drbd usermode_helper=/bin/true");
        w.mfsctl(PROVISION, 1200)
            .assert_exit(4)
            .assert_output(&["m2: test the fence handler", "/bin/true fence-peer"]);
        w.sh(
            "cl",
            "mkdir /mnt/mfs/still-served && rmdir /mnt/mfs/still-served && mountpoint /mnt/mfs",
        );
    }),
    ("the_failover_test_does_not_begin_without_a_quorum", |w| {
        w.sh("m2", &format!("printf /sbin/drbdadm >{HELPER_PARAMETER}"));
        w.wait_until("m2", "drbd | grep -q UpToDate/UpToDate", 120);
        block_witness_port(w);
        w.mfsctl(PROVISION, 600).assert_exit(4).assert_output(&["0 of 1 witness"]);
        apply_nft_rules(w, "delete table bridge site");
    }),
    ("a_killed_failover_test_reconnects_and_is_repeated", |w| {
        let standby = standby_master(w);
        let mut provision = w.spawn_mfsctl(&w.inventory_arg(), PROVISION);
        assert_eq!(
            w.try_sh(
                &standby,
                "until [ -e /run/systemd/transient/mfs-fence-test.service ]; do sleep 0.05; done",
                300
            )
            .0,
            0
        );

        provision.kill().unwrap();
        provision.wait().unwrap();
        w.wait_until(
            &standby,
            "! systemctl -q is-active mfs-fence-test && drbd | grep -q UpToDate/UpToDate",
            60,
        );
        w.wait_until_unlocked(["m1", "m2"]);
        apply_remedy(w, "failover-untested");
        w.mfsctl(PROVISION, 120).assert_exit(0).assert_nothing_to_do();
        w.wait_until_healthy(120);
        w.sh(
            "m1",
            "ip -o addr show dev storage | grep 10.31.0.47 && grep ubdb \
             /etc/lvm/devices/system.devices",
        );
        assert!(
            w.sh("m1", "getent ahostsv4 m1").lines().all(|line| line.starts_with("172.16.31.41"))
        );
    }),
    ("a_standby_with_a_broken_fence_path_is_not_ready", |w| {
        w.sh("m2", &format!("printf disabled >{HELPER_PARAMETER}; ! mfs-ha prove"));
        w.mfsctl(&["status", "--format", "json"], 120)
            .assert_exit(1)
            .assert_output(&["could not call the fence handler"]);
        w.sh("m2", &format!("printf /sbin/drbdadm >{HELPER_PARAMETER}; mfs-ha prove"));
    }),
    ("automatic_updates_restart_no_service_of_the_cluster", |w| {
        let pids = w.sh("m1", SERVICE_PIDS);
        let replace_libc = "cd /usr/lib/x86_64-linux-gnu && cp -p libc.so.6 libc.new && mv \
                            libc.new libc.so.6";
        let restarted = run_slow_command(w, &format!("{replace_libc} && needrestart -l -r a"));
        assert!(
            restarted
                .split_once("deferred")
                .is_some_and(|(_, deferred)| deferred.contains("keepalived")),
            "{restarted}"
        );

        let offer_next_release =
            "sed 's/ main$/ next/' mfsctl-moosefs.list >next.list && apt-get -q update";
        run_slow_command(
            w,
            &format!(
                "cd /etc/apt/sources.list.d && {offer_next_release} && apt list --upgradable | \
                 grep moosefs-master"
            ),
        );

        let log =
            run_slow_command(w, "unattended-upgrade -v; rm /etc/apt/sources.list.d/next.list");
        assert!(
            log.contains("moosefs-master")
                && w.sh("m1", "dpkg-query -W moosefs-master").contains("3.0.117"),
            "{log}"
        );
        assert_eq!(w.sh("m1", SERVICE_PIDS), pids);
    }),
    ("the_virtual_ip_survives_network_manager", |w| {
        for command in [
            "systemctl restart NetworkManager",
            "nm-online -s && nmcli device reapply storage",
            "nmcli connection up storage",
        ] {
            w.sh(&active_master(w), command);
            write_files(w, command.split(' ').next().unwrap());
            w.wait_until_healthy(300);
        }
    }),
    ("a_server_with_a_bond_returns_after_a_power_cut", |w| {
        assert_survives_power_cut(w, &active_master(w), &standby_master(w))
    }),
];

/// Runs a command on m1 that may take minutes, and returns its output.
#[track_caller]
fn run_slow_command(w: &LabWorld, command: &str) -> String {
    let (code, output) = w.try_sh("m1", command, 600);
    assert!(code == 0, "{command}: {output}");
    output
}

fn block_witness_port(w: &LabWorld) {
    let chain = "add table bridge site; add chain bridge site filter { type filter hook forward \
                 priority 0; }";
    apply_nft_rules(
        w,
        &format!("{chain}; add rule bridge site filter ip daddr 10.31.0.43 tcp dport 9479 drop"),
    );
}
