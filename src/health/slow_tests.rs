use super::super::usage::{DiskUsage, MasterUsage, Resync, Slower};
use super::*;
use crate::step::testing::cluster;

fn client(name: &str, operations: &[(&str, f64)], percent: f64, bytes: f64) -> ClientUsage {
    ClientUsage {
        client: name.to_owned(),
        operations: operations.iter().map(|(kind, rate)| ((*kind).to_owned(), *rate)).collect(),
        operations_per_second: operations.iter().map(|(_, rate)| rate).sum(),
        master_work_percent: percent,
        bytes_per_second: Some(bytes),
        ..ClientUsage::default()
    }
}

/// A cluster that has something to do, and is not slow.
fn quiet() -> Usage {
    let node =
        |name: &str| NodeUsage { node: name.to_owned(), processors: 1, busy_percent: 20.0, lost_out_percent: 0.1, ..NodeUsage::default() };
    let disk = |node: &str| DiskUsage {
        node: node.to_owned(),
        path: "/mnt/mfs1".to_owned(),
        fsync_milliseconds: Some(12.0),
        ..DiskUsage::default()
    };
    Usage {
        master: Some(MasterUsage {
            node: Some("node1".to_owned()),
            processor_percent: 9.0,
            copied_last_minute: Some(2),
            ..MasterUsage::default()
        }),
        clients: vec![client("node6", &[("lookup", 40.0)], 70.0, 1e6), client("node7", &[("getattr", 20.0)], 30.0, 2e5)],
        disks: ["node3", "node4", "node5"].map(disk).to_vec(),
        nodes: cluster().nodes.iter().map(|n| node(&n.name)).collect(),
        ..Usage::default()
    }
}

fn node<'a>(usage: &'a mut Usage, name: &str) -> &'a mut NodeUsage {
    usage.nodes.iter_mut().find(|node| node.node == name).unwrap()
}

/// What is found first, and about whom.
fn first(change: impl Fn(&mut Usage)) -> String {
    let mut usage = quiet();
    change(&mut usage);
    let found = judge(&cluster(), &usage);
    let first = found.first().unwrap_or_else(|| panic!("nothing found: {usage:?}"));
    format!("{} {}: {}", first.id.unwrap(), first.subject, first.message)
}

#[test]
fn a_quiet_cluster_has_no_cause() {
    assert_eq!(judge(&cluster(), &quiet()), []);
    assert_eq!(judge(&cluster(), &Usage::default()), []);
}

#[test]
fn faults_of_a_machine_come_first() {
    let under_load = |fault: &dyn Fn(&mut Usage)| {
        first(|usage| {
            usage.clients[0] = client("node6", &[("lookup", 4000.0)], 95.0, 5e7);
            usage.master.as_mut().unwrap().processor_percent = 99.0;
            fault(usage);
        })
    };
    let swaps = under_load(&|usage| node(usage, "node4").swapped_pages_per_second = 512.0);
    assert_eq!(swaps, "slow-swap node4: it moves 2.0 MiB a second between memory and swap space");
    assert_eq!(under_load(&|usage| node(usage, "node7").lost_in_percent = 6.0), "slow-network node7: 6 % of the packets to it are lost");
    let slower = Slower { operation: "fsync".to_owned(), times: 75.0, milliseconds: 900.0, others_milliseconds: 12.0 };
    let disk = under_load(&|usage| usage.disks[1].slower = Some(slower.clone()));
    assert_eq!(disk, "disk-slow node4: /mnt/mfs1 takes 900 ms for a fsync, the other disks 12 ms");
}

#[test]
fn a_full_processor_counts_where_it_is_somebody_elses_and_a_server_s() {
    let full = |name: &'static str, process: &'static str| {
        move |usage: &mut Usage| {
            let node = node(usage, name);
            (node.busy_percent, node.process) = (99.0, Some((process.to_owned(), 97.0)));
        }
    };
    assert_eq!(first(full("node3", "sha256sum")), "slow-processor node3: its processors are 99 % busy, sha256sum takes 97 % of one");
    for (name, process) in [("node3", "mfschunkserver"), ("node1", "drbd_r_mfs"), ("node6", "sha256sum")] {
        let mut usage = quiet();
        full(name, process)(&mut usage);
        assert_eq!(judge(&cluster(), &usage), [], "{name} {process}");
    }
}

#[test]
fn work_in_the_background() {
    let resync = first(|usage| {
        usage.resync =
            Some(Resync { from: "node1".to_owned(), done_percent: 34.0, bytes_per_second: 41.0 * 1_048_576.0, network_percent: 80.0 });
    });
    assert!(
        resync.starts_with("slow-resync node1: a resync copies 41.0 MiB a second, 80 % of the network between the masters"),
        "{resync}"
    );
    assert!(first(|usage| usage.master.as_mut().unwrap().snapshot_files_last_minute = Some(240_000)).starts_with("slow-snapshot "));
    assert!(first(|usage| usage.master.as_mut().unwrap().copied_last_minute = Some(500)).starts_with("slow-copies "));
}

#[test]
fn the_program_behind_a_load() {
    let with = |usage: &mut Usage, operations: &[(&str, f64)], bytes: f64| {
        let program =
            Program { process: "backup".to_owned(), user: "www".to_owned(), folder: Some("/shop/cache".to_owned()), ..Program::default() };
        usage.clients[0] = ClientUsage { programs: vec![program], ..client("node6", operations, 71.0, bytes) };
    };
    let told = |operations: &[(&str, f64)], bytes: f64| first(|usage| with(usage, operations, bytes));
    let wanted = "slow-client node6: backup (user www) in /shop/cache: 4000 questions about files a second, 71 % of the master's work";
    assert_eq!(told(&[("lookup", 3000.0), ("readdir", 1000.0)], 0.0), wanted);
    assert!(told(&[("lookup", 300.0), ("unlink", 150.0)], 0.0).contains(": 150 files deleted a second, "));
    assert!(told(&[("lookup", 30.0), ("mknod", 5.0)], 0.0).contains(": 5 files created a second, "), "each change is written to disks");
    assert!(told(&[("lookup", 300.0), ("mknod", 150.0), ("setattr", 150.0)], 0.0).contains(": 150 files created a second, "));
    let moves = told(&[("writechunk", 2.0)], 5e7);
    assert_eq!(moves, "slow-transfer node6: backup (user www) in /shop/cache: 50 MB a second, 100 % of all data");
}

/// The lists of a large folder are few operations for a slow machine.
#[test]
fn a_client_that_is_full_by_itself() {
    let message = first(|usage| {
        usage.clients[1] = ClientUsage { processor_percent: Some(73.0), ..client("node7", &[("readdir", 3.0)], 80.0, 5e5) };
    });
    assert!(message.starts_with("slow-client node7: "), "{message}");
    assert!(message.ends_with("3 questions about files a second, 80 % of the master's work; mfsmount there takes 73 % of a processor"));
}

/// As a client that loses a tenth of what it sends was seen by all: its chunkservers miss as much.
#[test]
fn a_bad_link_is_the_fault_of_the_node_that_all_see_it_with() {
    for (out, by) in [(true, "from"), (false, "to")] {
        let message = first(|usage| {
            for (name, percent) in [("node7", 10.0), ("node3", 10.0), ("node4", 3.0)] {
                let node = node(usage, name);
                let (sent, received) = (&mut node.lost_out_percent, &mut node.lost_in_percent);
                *(if out == (name == "node7") { sent } else { received }) = percent;
            }
        });
        assert_eq!(message, format!("slow-network node7: 10 % of the packets {by} it are lost"));
    }
}

/// It is only worth knowing while mfsmaster has time for others.
#[test]
fn a_busy_client_is_as_bad_as_the_master_is_full() {
    for (percent, severity, causes) in [(10.0, Severity::Notice, 1), (60.0, Severity::Warning, 1), (97.0, Severity::Warning, 2)] {
        let mut usage = quiet();
        usage.clients[0] = client("node6", &[("lookup", 4000.0)], 95.0, 0.0);
        usage.master.as_mut().unwrap().processor_percent = percent;
        let found = judge(&cluster(), &usage);
        assert_eq!((found[0].severity, found.len()), (severity, causes), "{found:?}");
    }
}

#[test]
fn the_stated_limit_of_packet_loss_is_the_one_that_applies() {
    let limits = |percent: f64| -> Vec<String> {
        let mut usage = quiet();
        node(&mut usage, "node3").lost_out_percent = percent;
        judge(&cluster(), &usage).into_iter().map(|finding| finding.wanted).collect()
    };
    assert!(limits(1.9).is_empty());
    assert_eq!(limits(2.0), ["fewer than 2 %"]);
}
