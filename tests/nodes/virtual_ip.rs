//! Tests the ARP probe for the virtual IP, on bare nodes that share a bridge with a host that is
//! not in the inventory.

use std::process::{Command, Output};

use crate::nodes::node::{NamespaceCluster, NamespaceNode, combined_output};

const VIP: &str = "172.16.0.47";
const ROUTER_MAC: &str = "02:00:00:00:00:fe";
const PROVISION: [&str; 4] = ["provision", "--only", "names", "--yes"];

/// Boots two masters and a chunkserver, and connects them to a router that has `address`.
fn cluster_with_router(address: &str) -> (NamespaceCluster, NamespaceNode) {
    let cluster = NamespaceCluster::boot(&[("mount -t tmpfs tmpfs /dev/shm", ""); 3], "/dev/sdb");
    let router = cluster.connect_nodes(address, ROUTER_MAC);
    (cluster, router)
}

/// Asserts that the command was refused for `reason`, with a hint at `--accept virtual-ip`.
fn assert_refused(output: &Output, reason: &str) {
    let text = combined_output(output);
    assert!(
        output.status.code() == Some(3)
            && text.contains(reason)
            && text.contains("--accept virtual-ip"),
        "{text}"
    );
}

#[test]
fn provision_refuses_the_address_of_another_host() {
    let (cluster, _router) = cluster_with_router(VIP);
    assert_refused(&cluster.run_mfsctl(&["provision", "--only", "names", "--dry-run"]), ROUTER_MAC);
    assert_refused(&cluster.run_mfsctl(&PROVISION), ROUTER_MAC);
    assert_refused(
        &cluster.run_mfsctl(&["provision", "--only", "names", "--limit", "node3", "--yes"]),
        ROUTER_MAC,
    );
    assert_eq!(
        cluster.run_on_node(
            0,
            "grep mfsctl /etc/hosts; find /dev/shm /run -maxdepth 1 -name 'mfsctl-program*'"
        ),
        ""
    );

    let accepted = cluster.run_ok(&[&PROVISION[..], &["--accept", "virtual-ip"]].concat());
    assert!(
        accepted.contains("warning: another host answers")
            && cluster.run_on_node(0, "cat /etc/hosts").contains(VIP),
        "{accepted}"
    );
}

#[test]
fn doctor_distinguishes_a_master_from_a_foreign_host_with_the_virtual_ip() {
    let (cluster, router) = cluster_with_router("172.16.0.1");
    cluster.run_ok(&PROVISION);
    let finding = || {
        let report: serde_json::Value =
            serde_json::from_slice(&cluster.run_mfsctl(&["doctor", "--format", "json"]).stdout)
                .unwrap();
        let is_about_probe = |finding: &&serde_json::Value| {
            finding["id"] == "vip-conflict" || finding["id"] == "vip-not-probed"
        };
        report["findings"].as_array().unwrap().iter().find(is_about_probe).map(ToString::to_string)
    };

    cluster.nodes[0].run_ip(&format!("addr add {VIP}/24 dev eth0"));
    assert_eq!(finding(), None);
    router.run_ip(&format!("addr add {VIP}/24 dev switch"));
    let conflict = finding().unwrap();
    assert!(
        conflict.contains(&format!("hardware address {ROUTER_MAC}\""))
            && conflict.contains("critical"),
        "{conflict}"
    );
}

#[test]
fn a_probe_that_cannot_run_is_not_a_free_address() {
    let no_arp = "ip link set eth0 arp off";
    let cluster = NamespaceCluster::boot(
        &[(no_arp, ""), ("ip link set cable down", ""), ("", "")],
        "/dev/sdb",
    );
    let output = cluster.run_mfsctl(&PROVISION);
    assert_refused(
        &output,
        "node1: eth0 does not use ARP over Ethernet; node2: eth0 is down or has no carrier",
    );
    cluster.run_ok(&[&PROVISION[..], &["--accept", "virtual-ip"]].concat());
}

/// A master has the address, so the plan does not introduce it. A probe would fail here.
#[test]
fn the_plan_of_a_running_cluster_is_not_probed_until_the_address_changes() {
    let no_arp = "ip link set eth0 arp off";
    let cluster = NamespaceCluster::boot(
        &[(&format!("{no_arp}; ip addr add {VIP}/32 dev eth0"), ""), (no_arp, ""), ("", "")],
        "/dev/sdb",
    );
    cluster.run_ok(&PROVISION);
    let inventory = cluster.home.path().join("inventory.yaml");
    std::fs::write(
        &inventory,
        std::fs::read_to_string(&inventory).unwrap().replace(VIP, "172.16.0.48"),
    )
    .unwrap();
    assert_refused(&cluster.run_mfsctl(&PROVISION), "172.16.0.48");
}

#[test]
fn inventory_init_refuses_the_address_of_the_router() {
    let (cluster, _router) = cluster_with_router("172.16.0.1");
    let init = |arguments: &str| {
        let mut command = Command::new("nsenter");
        command
            .arg(format!("--net={}", cluster.nodes[2].netns_path().display()))
            .arg(env!("CARGO_BIN_EXE_mfsctl"));
        command.args(
            "-i new.yaml inventory init root@172.16.0.41 root@172.16.0.42 root@172.16.0.43 --disk \
             /dev/sdb --dry-run"
                .split(' '),
        );
        command.args(arguments.split(' ')).current_dir(cluster.home.path());
        command.env("HOME", cluster.home.path()).env_remove("SSH_AUTH_SOCK").output().unwrap()
    };

    assert_refused(&init("--vip 172.16.0.1"), ROUTER_MAC);
    for arguments in ["--vip 172.16.0.47", "--vip 172.16.0.1 --accept virtual-ip"] {
        let output = init(arguments);
        assert!(output.status.success(), "{arguments}: {}", combined_output(&output));
    }
}
