//! Tests the diagnosis of a slow cluster.

use super::super::usage::{DiskSlowdown, DiskUsage, MasterUsage, ResyncUsage};
use super::*;
use crate::step::testing::reference_cluster;

fn client_usage(name: &str, operations: &[(&str, f64)], percent: f64, bytes: f64) -> ClientUsage {
    ClientUsage {
        client: name.to_owned(),
        operations: operations.iter().map(|(kind, rate)| ((*kind).to_owned(), *rate)).collect(),
        operations_per_second: operations.iter().map(|(_, rate)| rate).sum(),
        master_work_percent: percent,
        bytes_per_second: Some(bytes),
        ..ClientUsage::default()
    }
}

/// Returns the usage of a cluster that has some work but is not slow.
fn quiet_usage() -> ClusterUsage {
    let node =
        |name: &str| NodeUsage { node: name.to_owned(), processors: 1, busy_percent: 20.0, lost_out_percent: 0.1, ..NodeUsage::default() };
    let disk = |node: &str| DiskUsage {
        node: node.to_owned(),
        path: "/mnt/mfs1".to_owned(),
        fsync_milliseconds: Some(12.0),
        ..DiskUsage::default()
    };
    ClusterUsage {
        master: Some(MasterUsage {
            node: Some("node1".to_owned()),
            processor_percent: 9.0,
            copied_last_minute: Some(2),
            ..MasterUsage::default()
        }),
        clients: vec![client_usage("node6", &[("lookup", 40.0)], 70.0, 1e6), client_usage("node7", &[("getattr", 20.0)], 30.0, 2e5)],
        disks: ["node3", "node4", "node5"].map(disk).to_vec(),
        nodes: reference_cluster().nodes.iter().map(|n| node(&n.name)).collect(),
        ..ClusterUsage::default()
    }
}

fn node_usage_mut<'a>(usage: &'a mut ClusterUsage, name: &str) -> &'a mut NodeUsage {
    usage.nodes.iter_mut().find(|node| node.node == name).unwrap()
}

/// Applies `change` to a quiet cluster and returns the first finding as `ID SUBJECT: MESSAGE`.
fn first_cause(change: impl Fn(&mut ClusterUsage)) -> String {
    let mut usage = quiet_usage();
    change(&mut usage);
    let findings = diagnose_slowness(&reference_cluster(), &usage);
    let first = findings.first().unwrap_or_else(|| panic!("nothing found: {usage:?}"));
    format!("{} {}: {}", first.id.unwrap(), first.subject, first.message)
}

#[test]
fn a_quiet_cluster_has_no_cause() {
    assert_eq!(diagnose_slowness(&reference_cluster(), &quiet_usage()), []);
    assert_eq!(diagnose_slowness(&reference_cluster(), &ClusterUsage::default()), []);
}

#[test]
fn faults_of_a_machine_come_first() {
    let under_load = |fault: &dyn Fn(&mut ClusterUsage)| {
        first_cause(|usage| {
            usage.clients[0] = client_usage("node6", &[("lookup", 4000.0)], 95.0, 5e7);
            usage.master.as_mut().unwrap().processor_percent = 99.0;
            fault(usage);
        })
    };
    let swaps = under_load(&|usage| node_usage_mut(usage, "node4").swapped_pages_per_second = 512.0);
    assert_eq!(swaps, "slow-swap node4: it moves 2.0 MiB a second between memory and swap space");
    assert_eq!(
        under_load(&|usage| node_usage_mut(usage, "node7").lost_in_percent = 6.0),
        "slow-network node7: 6 % of the packets to it are lost"
    );
    let slower = DiskSlowdown { operation: "fsync".to_owned(), factor: 75.0, milliseconds: 900.0, others_milliseconds: 12.0 };
    let disk = under_load(&|usage| usage.disks[1].slower = Some(slower.clone()));
    assert_eq!(disk, "disk-slow node4: /mnt/mfs1 takes 900 ms for a fsync, the other disks 12 ms");
}

#[test]
fn saturated_cpu_counts_only_for_foreign_process_on_a_server() {
    let full = |name: &'static str, process: &'static str| {
        move |usage: &mut ClusterUsage| {
            let node = node_usage_mut(usage, name);
            (node.busy_percent, node.process) = (99.0, Some((process.to_owned(), 97.0)));
        }
    };
    assert_eq!(first_cause(full("node3", "sha256sum")), "slow-processor node3: its processors are 99 % busy, sha256sum takes 97 % of one");
    for (name, process) in [("node3", "mfschunkserver"), ("node1", "drbd_r_mfs"), ("node6", "sha256sum")] {
        let mut usage = quiet_usage();
        full(name, process)(&mut usage);
        assert_eq!(diagnose_slowness(&reference_cluster(), &usage), [], "{name} {process}");
    }
}

#[test]
fn background_work_is_reported() {
    let resync = first_cause(|usage| {
        usage.resync =
            Some(ResyncUsage { from: "node1".to_owned(), done_percent: 34.0, bytes_per_second: 41.0 * 1_048_576.0, network_percent: 80.0 });
    });
    assert!(
        resync.starts_with("slow-resync node1: a resync copies 41.0 MiB a second, 80 % of the network between the masters"),
        "{resync}"
    );
    assert!(first_cause(|usage| usage.master.as_mut().unwrap().snapshot_files_last_minute = Some(240_000)).starts_with("slow-snapshot "));
    assert!(first_cause(|usage| usage.master.as_mut().unwrap().copied_last_minute = Some(500)).starts_with("slow-copies "));
}

#[test]
fn program_that_causes_the_load_is_named() {
    let with = |usage: &mut ClusterUsage, operations: &[(&str, f64)], bytes: f64| {
        let program = ProgramUsage {
            process: "backup".to_owned(),
            user: "www".to_owned(),
            directory: Some("/shop/cache".to_owned()),
            ..ProgramUsage::default()
        };
        usage.clients[0] = ClientUsage { programs: vec![program], ..client_usage("node6", operations, 71.0, bytes) };
    };
    let cause_for = |operations: &[(&str, f64)], bytes: f64| first_cause(|usage| with(usage, operations, bytes));
    let expected = "slow-client node6: backup (user www) in /shop/cache: 4000 questions about files a second, 71 % of the master's work";
    assert_eq!(cause_for(&[("lookup", 3000.0), ("readdir", 1000.0)], 0.0), expected);
    assert!(cause_for(&[("lookup", 300.0), ("unlink", 150.0)], 0.0).contains(": 150 files deleted a second, "));
    assert!(
        cause_for(&[("lookup", 30.0), ("mknod", 5.0)], 0.0).contains(": 5 files created a second, "),
        "each change is written to disks"
    );
    assert!(cause_for(&[("lookup", 300.0), ("mknod", 150.0), ("setattr", 150.0)], 0.0).contains(": 150 files created a second, "));
    let moves = cause_for(&[("writechunk", 2.0)], 5e7);
    assert_eq!(moves, "slow-transfer node6: backup (user www) in /shop/cache: 50 MB a second, 100 % of all data");
}

/// Listing a large directory takes few operations, but can saturate a slow machine.
#[test]
fn client_with_saturated_mfsmount_is_reported() {
    let message = first_cause(|usage| {
        usage.clients[1] = ClientUsage { processor_percent: Some(73.0), ..client_usage("node7", &[("readdir", 3.0)], 80.0, 5e5) };
    });
    assert!(message.starts_with("slow-client node7: "), "{message}");
    assert!(message.ends_with("3 questions about files a second, 80 % of the master's work; mfsmount there takes 73 % of a processor"));
}

/// If a client loses a tenth of the packets that it sends, its chunkservers see the same loss on their side.
#[test]
fn packet_loss_is_attributed_to_the_common_node() {
    for (out, by) in [(true, "from"), (false, "to")] {
        let message = first_cause(|usage| {
            for (name, percent) in [("node7", 10.0), ("node3", 10.0), ("node4", 3.0)] {
                let node = node_usage_mut(usage, name);
                let (sent, received) = (&mut node.lost_out_percent, &mut node.lost_in_percent);
                *(if out == (name == "node7") { sent } else { received }) = percent;
            }
        });
        assert_eq!(message, format!("slow-network node7: 10 % of the packets {by} it are lost"));
    }
}

/// A busy client is only a notice while mfsmaster has time for the others.
#[test]
fn severity_of_a_busy_client_depends_on_master_load() {
    for (percent, severity, causes) in [(10.0, Severity::Notice, 1), (60.0, Severity::Warning, 1), (97.0, Severity::Warning, 2)] {
        let mut usage = quiet_usage();
        usage.clients[0] = client_usage("node6", &[("lookup", 4000.0)], 95.0, 0.0);
        usage.master.as_mut().unwrap().processor_percent = percent;
        let findings = diagnose_slowness(&reference_cluster(), &usage);
        assert_eq!((findings[0].severity, findings.len()), (severity, causes), "{findings:?}");
    }
}

#[test]
fn the_stated_limit_of_packet_loss_is_the_one_that_applies() {
    let limits = |percent: f64| -> Vec<String> {
        let mut usage = quiet_usage();
        node_usage_mut(&mut usage, "node3").lost_out_percent = percent;
        diagnose_slowness(&reference_cluster(), &usage).into_iter().map(|finding| finding.expected).collect()
    };
    assert!(limits(1.9).is_empty());
    assert_eq!(limits(2.0), ["fewer than 2 %"]);
}
