//! Tests that the cluster's ports are closed to a machine outside the inventory. That machine is the
//! lab's bridge, which is also the control node.

use std::collections::BTreeSet;
use std::fs::File;
use std::net::{SocketAddr, TcpStream};
use std::os::fd::AsFd;
use std::path::Path;
use std::sync::atomic::{AtomicBool, Ordering};
use std::thread;
use std::time::Duration;

use mfsctl::inventory::ports::node_ports;
use rustix::thread::{LinkNameSpaceType, move_into_link_name_space};

use crate::LabScenario;
use crate::harness::LabWorld;
use crate::monitoring::doctor::{active_master, finding_ids};
use crate::monitoring::remedies::apply_remedy;

const VIP: &str = "172.16.1.47";
const TIMEOUT_SECS: u64 = 240;
/// Long enough for a busy machine to accept a connection.
const CONNECT_TIMEOUT: Duration = Duration::from_secs(3);
/// The timeout while the ports are scanned again and again.
const SCAN_TIMEOUT: Duration = Duration::from_millis(250);

pub const SCENARIOS: &[LabScenario] = &[
    ("an_outside_machine_reaches_none_of_the_ports", |w| {
        assert_eq!(open_ports(w), BTreeSet::new());

        let ssh = ["172.16.1.41:22".parse().unwrap()];
        assert_eq!(scan(&w.lab().namespace_path(), &ssh, CONNECT_TIMEOUT).len(), 1);
        w.mfsctl(&["provision", "--yes"], TIMEOUT_SECS).assert_exit(0).assert_nothing_to_do();
    }),
    ("a_node_reaches_only_the_ports_of_its_roles", |w| {
        let connect = |port: u16| format!("timeout 3 bash -c ': </dev/tcp/{VIP}/{port}'");
        w.sh("cl", &connect(9421));
        w.sh("cs", &connect(9420));
        w.sh("m2", &connect(9425));

        for (node, port) in [("cl", 9419), ("cl", 9420), ("cs", 9425)] {
            assert_eq!(w.try_sh(node, &connect(port), 20).0, 124, "{node} to {port}");
        }
    }),
    ("doctor_tests_every_port_from_outside", |w| {
        let report = w.mfsctl(&["doctor", "--format", "json"], TIMEOUT_SECS).json();
        let probes = report["ports"].as_array().unwrap();

        let cluster = w.load_cluster();
        for node in &cluster.nodes {
            for port in node_ports(&cluster, node) {
                let is_seen_closed = |probe: &serde_json::Value| {
                    probe["from"] == "control node"
                        && probe["to"] == node.name.as_str()
                        && probe["port"] == port.number
                        && probe["as_expected"] == true
                };
                assert!(probes.iter().any(is_seen_closed), "{}:{}", node.name, port.number);
            }
        }
    }),
    ("the_ports_stay_closed_during_a_failover_and_a_boot", |w| {
        assert_closed_during_failover_and_boot(w);
    }),
    ("flushed_policies_are_reported_and_loaded_again", |w| {
        w.sh("cs", "ip xfrm policy flush");
        assert!(open_ports(w).contains("172.16.1.43:9422"));
        assert!(finding_ids(w, "status").contains("port-filter-off"));
        apply_remedy(w, "port-filter-off");

        w.sh("cs", "ip xfrm policy flush");
        apply_remedy(w, "port-exposed");
        assert_eq!(open_ports(w), BTreeSet::new());
    }),
    ("the_inventory_names_who_sees_the_web_monitor", |w| {
        let gateway = w.lab().spec().gateway;
        w.edit_inventory("small-auth-code", &format!("small-auth-code, cgi_networks: {gateway}"));
        apply_remedy(w, "port-filter-outdated");

        let monitors = ["172.16.1.41", "172.16.1.42", VIP].map(|host| format!("{host}:9425"));
        assert_eq!(open_ports(w), BTreeSet::from(monitors));
    }),
    ("firewall_no_removes_the_filter", |w| {
        w.edit_inventory("name: small", "name: small\nfirewall: no");
        w.mfsctl(&["provision", "--yes"], TIMEOUT_SECS).assert_exit(0);

        assert!(open_ports(w).contains(&format!("{VIP}:9419")));
        for server in ["m1", "m2", "cs"] {
            let leftovers = "ip xfrm policy; find /etc /usr/local -name 'mfs-ports*'";
            assert_eq!(w.sh(server, leftovers).trim(), "", "{server}");
        }
        w.mfsctl(&["provision", "--yes"], TIMEOUT_SECS).assert_exit(0).assert_nothing_to_do();
    }),
];

/// Cuts the power of the active master, boots it and the chunkserver, and scans all ports meanwhile.
pub fn assert_closed_during_failover_and_boot(w: &LabWorld) {
    let active = active_master(w);
    let standby = if active == "m1" { "m2" } else { "m1" };

    let opened = scan_during(w, || {
        w.lab().cut_power(&active).unwrap();
        w.wait_until(standby, "mountpoint -q /data/drbd && mfs-ha wait-serving 5", 180);
        w.lab().boot(&active).unwrap();
        w.wait_until(standby, "drbdadm dstate all | grep -qx UpToDate/UpToDate", 180);

        w.lab().reboot("cs").unwrap();
        w.wait_until("cs", "ss -Hltn 'sport = :9422' | grep -q .", 120);
        w.wait_until("cl", "echo data | dd of=/mnt/mfs/after-the-boots conv=fsync", 120);
    });
    assert_eq!(opened, BTreeSet::new());
}

/// Returns every port of the cluster, at each address of its node.
fn all_ports(w: &LabWorld) -> Vec<SocketAddr> {
    let cluster = w.load_cluster();
    let mut targets = BTreeSet::new();
    for node in &cluster.nodes {
        for port in node_ports(&cluster, node) {
            let at_port = |address| SocketAddr::from((address, port.number));
            targets.extend(cluster.source_addresses(node).map(at_port));
        }
    }
    targets.into_iter().collect()
}

/// Returns the ports that a machine outside the inventory reaches.
pub fn open_ports(w: &LabWorld) -> BTreeSet<String> {
    scan(&w.lab().namespace_path(), &all_ports(w), CONNECT_TIMEOUT)
}

/// Returns the `targets` that accept a connection from the lab's bridge.
fn scan(namespace: &Path, targets: &[SocketAddr], timeout: Duration) -> BTreeSet<String> {
    let namespace = File::open(namespace).unwrap();
    let connect = |target: &SocketAddr| {
        move_into_link_name_space(namespace.as_fd(), Some(LinkNameSpaceType::Network)).unwrap();
        TcpStream::connect_timeout(target, timeout).ok().map(|_| target.to_string())
    };

    thread::scope(|scope| {
        let attempts = Vec::from_iter(targets.iter().map(|to| scope.spawn(move || connect(to))));
        attempts.into_iter().filter_map(|attempt| attempt.join().unwrap()).collect()
    })
}

/// Returns the ports that have accepted a connection at any time during `work`.
fn scan_during(w: &LabWorld, work: impl FnOnce()) -> BTreeSet<String> {
    /// Ends the scan even if `work` panics.
    struct StopOnDrop<'a>(&'a AtomicBool);
    impl Drop for StopOnDrop<'_> {
        fn drop(&mut self) {
            self.0.store(true, Ordering::SeqCst);
        }
    }

    let namespace = w.lab().namespace_path();
    let targets = all_ports(w);
    let is_done = AtomicBool::new(false);
    let scan_until_done = || {
        let mut opened = BTreeSet::new();
        while !is_done.load(Ordering::SeqCst) {
            opened.extend(scan(&namespace, &targets, SCAN_TIMEOUT));
            thread::sleep(Duration::from_millis(50));
        }
        opened
    };

    thread::scope(|scope| {
        let scanner = scope.spawn(scan_until_done);
        let stop = StopOnDrop(&is_done);
        work();
        drop(stop);
        scanner.join().unwrap()
    })
}
