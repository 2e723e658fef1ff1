//! Tests the rates that are computed from two samples of the cluster's counters.

use moosefs::protocol::{DiskIoStats, OperationCounters};

use super::*;
use crate::fact::load::{LoadSample, TcpSegmentCounts};
use crate::health::testing;
use crate::step::testing::reference_cluster;

/// Returns two samples of the reference cluster, ten seconds apart. node6 makes many lookups, node7 writes, and all other nodes are idle.
pub fn reference_samples() -> (UsageSample, UsageSample) {
    let counters = |uptime: f64| LoadSample { uptime, processors: 2, total: uptime * 2.0, busy: uptime / 5.0, ..LoadSample::default() };
    let sample = |at: f64| {
        let mut sample = UsageSample::default();
        for node in reference_cluster().nodes {
            sample.loads.insert(node.name.clone(), counters(1000.0 + at));
        }
        let session = |last: u8, lookups: u32, deletions: u32| {
            let mut this_hour = vec![0; 16];
            (this_hour[3], this_hour[9]) = (lookups, deletions);
            (
                testing::client_session(Ipv4Addr::new(172, 16, 0, 10 + last), last.into()),
                OperationCounters { this_hour, last_hour: vec![0; 16] },
            )
        };
        let now = at > 0.0;
        let sessions = vec![session(1, if now { 9000 } else { 1000 }, 0), session(2, 100, if now { 20 } else { 0 })];
        let activity = MasterActivity { info: testing::healthy_master_report().info, sessions, copied: Some(3), deleted: None };
        sample.master = Some((at, activity));
        sample.drbd.insert("node1".to_owned(), testing::drbd_resource("cs:Connected ro:Primary/Secondary ds:UpToDate/UpToDate C r-----"));
        let mfsmaster = ("mfsmaster".to_owned(), if now { 57.0 } else { 50.0 });
        sample.loads.get_mut("node1").unwrap().processes.insert(42, mfsmaster);
        for (node, bytes) in [("node6", 0), ("node7", if now { 50_000_000 } else { 0 })] {
            let mount = MountLoad { pid: Some(7), bytes: Some(bytes), from_master: Some(0), ping: Some(350) };
            let load = sample.loads.get_mut(node).unwrap();
            load.processes.insert(7, ("mfsmount".to_owned(), if now { 9.0 } else { 4.0 }));
            load.mounts.insert("/mnt/mfs".to_owned(), mount);
        }
        for node in ["node3", "node4", "node5"] {
            let fsync = |millis: u64| LatencyStats { count: 20, sum: 20 * millis * 1000, longest: 950_000 };
            let work =
                DiskIoStats { fsync: fsync(if node == "node4" { 900 } else { 12 }), bytes_written: 6_000_000, ..DiskIoStats::default() };
            sample.disks.insert(node.to_owned(), vec![ChunkserverDisk { last_minute_io: work, ..testing::healthy_disk("/mnt/mfs1/") }]);
        }
        sample
    };
    (sample(0.0), sample(10.0))
}

#[test]
fn operations_and_transfers_are_attributed_to_clients() {
    let (before, now) = reference_samples();
    let usage = compute_usage(&reference_cluster(), &before, &now);
    let master = usage.master.as_ref().unwrap();
    assert_eq!((master.node.as_deref(), master.processor_percent.round(), master.copied_last_minute), (Some("node1"), 70.0, Some(3)));
    let [first, second] = &usage.clients[..] else { panic!("{:?}", usage.clients) };
    assert_eq!((first.client.as_str(), first.operations_per_second, first.master_work_percent.round()), ("node6", 800.0, 100.0));
    assert_eq!((&first.operations, first.processor_percent), (&BTreeMap::from([("lookup".to_owned(), 800.0)]), Some(50.0)));
    assert_eq!((second.bytes_per_second, second.operations["unlink"], second.ping_milliseconds), (Some(5e6), 2.0, Some(0.35)));
}

#[test]
fn new_session_from_unknown_machine_is_counted() {
    let (mut before, mut now) = reference_samples();
    before.master.as_mut().unwrap().1.sessions.clear();
    now.master.as_mut().unwrap().1.sessions[0].0.address = Ipv4Addr::new(10, 9, 9, 9);
    let usage = compute_usage(&reference_cluster(), &before, &now);
    let first = &usage.clients[0];
    assert_eq!((first.client.as_str(), first.operations_per_second, first.bytes_per_second), ("10.9.9.9", 900.0, None));
}

#[test]
fn disk_is_compared_with_the_others() {
    let (before, now) = reference_samples();
    let usage = compute_usage(&reference_cluster(), &before, &now);
    let [first, rest @ ..] = &usage.disks[..] else { panic!("no disks") };
    assert_eq!((first.node.as_str(), first.path.as_str(), first.fsync_milliseconds), ("node4", "/mnt/mfs1", Some(900.0)));
    assert_eq!(first.slower.as_ref().map(|s| (s.operation.as_str(), s.factor, s.others_milliseconds)), Some(("fsync", 75.0, 12.0)));
    assert!(rest.len() == 2 && rest.iter().all(|disk| disk.slower.is_none()), "{rest:?}");
    assert_eq!((first.longest_milliseconds, first.bytes_per_second), (950.0, 100_000.0));
}

#[test]
fn single_stall_does_not_make_a_disk_slower() {
    let (before, mut now) = reference_samples();
    now.disks.get_mut("node4").unwrap()[0].last_minute_io.fsync = LatencyStats { count: 30, sum: 6_000_000, longest: 5_700_000 };
    let disks = compute_usage(&reference_cluster(), &before, &now).disks;
    assert!(disks.iter().all(|disk| disk.slower.is_none()), "{disks:?}");
    assert!(disks.iter().any(|disk| disk.longest_milliseconds >= 5700.0), "it is still shown: {disks:?}");
}

#[test]
fn stolen_time_is_excluded_from_node_usage() {
    let (before, mut now) = reference_samples();
    let load = now.loads.get_mut("node3").unwrap();
    // Two processors for ten seconds: the hypervisor stole half of that, and nine seconds were work.
    (load.stolen, load.busy) = (10.0, load.busy - 2.0 + 9.0);
    (load.swapped_in, load.swapped_out) = (2000, 3000);
    load.tcp = TcpSegmentCounts { sent: 1000, retransmitted: 50, received: 100, out_of_order: 90 };
    load.processes = [(7, ("backup".to_owned(), 3.0)), (8, ("backup".to_owned(), 4.0)), (9, ("sh".to_owned(), 5.0))].into();
    now.loads.get_mut("node5").unwrap().uptime = 3.0;
    let usage = compute_usage(&reference_cluster(), &before, &now);
    let node = usage.nodes.iter().find(|node| node.node == "node3").unwrap();
    assert_eq!((node.busy_percent.round(), node.swapped_pages_per_second), (90.0, 500.0));
    assert_eq!((node.lost_out_percent, node.lost_in_percent), (5.0, 0.0), "a hundred packets say nothing");
    assert_eq!(node.process, Some(("backup".to_owned(), 140.0)), "of the five seconds that a processor had");
    assert!(!usage.nodes.iter().any(|node| node.node == "node5"), "it was started again");
}

#[test]
fn programs_are_grouped_by_name_and_user() {
    let row = |process: &str, operation: &str, operations: f64, bytes: f64| OperationRate {
        user: "www".to_owned(),
        process: process.to_owned(),
        operation: operation.to_owned(),
        operations,
        bytes,
        inodes: vec![7],
    };
    let rows = [row("find", "lookup", 90.0, 0.0), row("find", "getattr", 60.0, 0.0), row("cp", "write", 20.0, 2e7)];
    let programs = busiest_programs(&rows);
    let shown: Vec<_> = programs.iter().map(|p| (p.process.as_str(), p.operation.as_str(), p.operations_per_second)).collect();
    assert_eq!(shown, [("cp", "write", 20.0), ("find", "lookup", 150.0)]);
    assert!(programs[1].inodes[0].1 && !programs[0].inodes[0].1);
}

#[test]
fn common_directory_contains_all_paths() {
    let common = |paths: &[&str], are_folders| common_directory(paths.iter().map(|path| (*path, are_folders)));
    assert_eq!(common(&["/", "/shop", "/shop/cache"], true).as_deref(), Some("/shop/cache"), "each name of a path is looked up");
    assert_eq!(common(&["/shop/cache/a", "/shop/cache/b/c"], true).as_deref(), Some("/shop/cache"));
    assert_eq!(common(&["/shop/cache/a"], false).as_deref(), Some("/shop/cache"));
    assert_eq!(common(&["/shop/a", "/home"], true).as_deref(), Some("/"));
    assert_eq!(common(&["/shop/cache-old", "/shop/cache"], true).as_deref(), Some("/shop"));
    assert_eq!(common(&[], true), None);
}
