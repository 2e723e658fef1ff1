//! Finds the causes of a slow cluster for `mfsctl doctor slow`. The entry point is
//! [`diagnose_slowness`].
//!
//! Faults of a machine are listed before heavy load, because a fault explains the symptoms that
//! follow from it.

use super::catalogue::{moosefs, slow};
use super::usage::{ClientUsage, ClusterUsage, NodeUsage, ProgramUsage};
use super::{Finding, Findings, Severity};
use crate::inventory::model::{Cluster, Durability, NodeRole};
use crate::plural::format_count;

const SLOW_RULE: &str = "slow";

/// The rate of swapping that is reported: half a MiB per second.
const SWAP_PAGES_PER_SECOND: f64 = 128.0;
/// The packet loss that is reported. With more, TCP's throughput drops to a fraction.
const PACKET_LOSS_PERCENT: f64 = 2.0;
/// The share of a server's processors that a process outside MooseFS must use to be reported.
const FOREIGN_CPU_PERCENT: f64 = 40.0;
/// How busy the server's processors must be in total for such a process to be reported.
const CPU_SATURATED_PERCENT: f64 = 90.0;
/// By what factor, and by at least how many milliseconds, a disk must be slower than the others to
/// be reported.
const SLOW_DISK_FACTOR_AND_MS: (f64, f64) = (4.0, 20.0);
/// The mean flush time of the metadata volume that is reported. A hard disk needs at least this
/// long, and a server's SSD a tenth.
const SLOW_FLUSH_MS: f64 = 8.0;
/// The mean flush time of a chunkserver that is reported. A hard disk that does nothing else is
/// faster.
const SLOW_CHUNK_FLUSH_MS: f64 = 30.0;
/// With fewer flushes of a chunkserver between the samples, single outliers decide their average.
const MIN_CHUNK_FLUSHES: u64 = 10;
/// The share of its time that mfsmaster must wait for faster flushes for them to be the limit.
const FLUSH_WAIT_PERCENT: f64 = 50.0;
/// The number of files in one minute's snapshots that is reported. mfsmaster copies about 500,000
/// per second.
const SNAPSHOT_FILES_PER_MINUTE: u64 = 50_000;
/// The share of one processor at which mfsmaster delays its clients.
const MASTER_SATURATED_PERCENT: f64 = 80.0;
/// While mfsmaster uses less of a processor than this, a busy client is only a notice.
const MASTER_BUSY_PERCENT: f64 = 40.0;
/// The share of one processor at which mfsmount delays the programs on its client.
const MOUNT_BUSY_PERCENT: f64 = 40.0;
/// The rate of operations at which a client is worth reporting.
const BUSY_OPERATIONS_PER_SECOND: f64 = 100.0;
/// The rate of created, deleted and renamed files at which a client is worth reporting. A small
/// file takes six changes, and without group commit each is flushed before the next, so this is a
/// third of what a spinning disk can do.
const BUSY_CHANGES_PER_SECOND: f64 = 5.0;
/// The data rate at which a client is worth reporting.
const BUSY_BYTES_PER_SECOND: f64 = 4e6;
/// The share of the total load that one client must have to count as the cause.
const DOMINANT_CLIENT_PERCENT: f64 = 50.0;
/// The rate of chunk replication that is reported.
const REPLICATED_CHUNKS_PER_MINUTE: u64 = 60;

/// The name prefixes of the processes that use processor time on behalf of MooseFS, its volume and
/// its clients' files.
const CLUSTER_PROCESS_PREFIXES: [&str; 10] =
    ["mfs", "drbd", "kworker", "ksoftirqd", "xfs", "jbd2", "kswapd", "sshd", "keepalived", "ksmd"];

/// Returns the causes of slowness, the most fundamental first. It is empty if nothing is slow.
pub fn diagnose_slowness(cluster: &Cluster, usage: &ClusterUsage) -> Vec<Finding> {
    let mut findings = Findings { rule: SLOW_RULE, items: Vec::new() };
    usage.nodes.iter().for_each(|node| check_swap_and_cpu(cluster, node, &mut findings));
    check_packet_loss(usage, &mut findings);
    check_disk_latency(usage, &mut findings);
    check_background_work(usage, &mut findings);
    check_client_load(usage, &mut findings);
    // A resync or a busy master slows the flushes too, so these come last.
    check_metadata_volume(cluster, usage, &mut findings);
    check_chunk_flushes(usage, &mut findings);
    findings.items
}

/// Reports a node that swaps, and a master or chunkserver whose processors are saturated by a
/// process outside MooseFS.
fn check_swap_and_cpu(cluster: &Cluster, usage: &NodeUsage, findings: &mut Findings) {
    let name = &usage.node;
    if usage.swapped_pages_per_second >= SWAP_PAGES_PER_SECOND {
        let speed = usage.swapped_pages_per_second / 256.0;
        findings.add(
            &slow::SLOW_SWAP,
            name,
            format!("the node is swapping {speed:.1} MiB/s"),
            "none",
        );
    }

    // A saturated client only slows itself down.
    let serves = cluster.node(name).is_some_and(|node| {
        node.has_role(NodeRole::Master) || node.has_role(NodeRole::Chunkserver)
    });
    if let Some((process, percent)) = usage.process.as_ref().filter(|(process, _)| {
        !CLUSTER_PROCESS_PREFIXES.iter().any(|prefix| process.starts_with(prefix))
    }) && serves
        && usage.busy_percent >= CPU_SATURATED_PERCENT
        && *percent >= FOREIGN_CPU_PERCENT * f64::from(usage.processors)
    {
        let message = format!(
            "the CPUs are {:.0} % busy, {process} uses {percent:.0} % of one CPU",
            usage.busy_percent
        );
        findings.add(&slow::SLOW_PROCESSOR, name, message, "CPU time for MooseFS's daemons");
    }
}

/// Reports the nodes that lose packets.
///
/// A bad link shows at both ends, and so on every node that talks to the affected one. The
/// direction of loss that fewer nodes report therefore identifies the culprit.
fn check_packet_loss(usage: &ClusterUsage, findings: &mut Findings) {
    let losing = |lost: fn(&NodeUsage) -> f64| -> Vec<(&String, f64)> {
        usage
            .nodes
            .iter()
            .map(|node| (&node.node, lost(node)))
            .filter(|(_, lost)| *lost >= PACKET_LOSS_PERCENT)
            .collect()
    };
    let from = losing(|node| node.lost_out_percent);
    let to = losing(|node| node.lost_in_percent);
    let (direction, nodes) = if from.is_empty() || (!to.is_empty() && to.len() < from.len()) {
        ("to", to)
    } else {
        ("from", from)
    };

    for (node, lost) in nodes {
        findings.add(
            &slow::SLOW_NETWORK,
            node,
            format!("{lost:.0} % of the packets {direction} this node are lost"),
            format!("fewer than {PACKET_LOSS_PERCENT:.0} %"),
        );
    }
}

/// Reports disks that are much slower than the other disks of the cluster.
fn check_disk_latency(usage: &ClusterUsage, findings: &mut Findings) {
    for disk in &usage.disks {
        let Some(slower) = &disk.slower else { continue };
        if slower.factor >= SLOW_DISK_FACTOR_AND_MS.0
            && slower.milliseconds - slower.others_milliseconds >= SLOW_DISK_FACTOR_AND_MS.1
        {
            let own = slower.milliseconds;
            let others = slower.others_milliseconds;
            let message = format!(
                "{} takes {own:.0} ms for a {}, the other disks {others:.0} ms",
                disk.path, slower.operation
            );
            findings.add(&moosefs::DISK_SLOW, &disk.node, message, "as fast as the others");
        }
    }
}

/// Reports a metadata volume whose flushes delay the clients. Fast flushes are reported only if
/// they are the limit, and memory commit could avoid them.
fn check_metadata_volume(cluster: &Cluster, usage: &ClusterUsage, findings: &mut Findings) {
    let Some(master) = &usage.master else { return };
    let Some(milliseconds) = master.flush_milliseconds else { return };
    if master.commits_to_memory {
        return;
    }

    let node = master.node.as_deref().unwrap_or(super::CLUSTER);
    let advice = memory_commit_advice(cluster, node);
    let wait_percent = master.flush_wait_percent.unwrap_or(0.0);

    if milliseconds >= SLOW_FLUSH_MS {
        let message = format!("a flush of the metadata volume takes {milliseconds:.0} ms");
        let expected = format!("less than {SLOW_FLUSH_MS:.0} ms");
        let mut fixes = vec![slow::SLOW_METADATA_VOLUME.fix_for_node(node)];
        fixes.extend(advice);
        findings.add_with_fix(
            &slow::SLOW_METADATA_VOLUME,
            node,
            message,
            expected,
            fixes.join("; "),
        );
    } else if wait_percent >= FLUSH_WAIT_PERCENT
        && let Some(advice) = advice
    {
        let message = format!(
            "mfsmaster waits for flushes of {milliseconds:.1} ms for {wait_percent:.0} % of its time"
        );
        let expected = format!("less than {FLUSH_WAIT_PERCENT:.0} %");
        findings.add_with_fix(&slow::SLOW_FLUSHES, node, message, expected, advice);
    }
}

/// Reports the chunkservers whose flushes delay durable writes.
fn check_chunk_flushes(usage: &ClusterUsage, findings: &mut Findings) {
    for server in &usage.chunk_flushes {
        if server.flushes >= MIN_CHUNK_FLUSHES && server.flush_milliseconds >= SLOW_CHUNK_FLUSH_MS {
            let message = format!(
                "a flush of {} takes {:.0} ms, and covers {:.1} writes",
                server.chunkserver, server.flush_milliseconds, server.writes_per_flush
            );
            let expected = format!("less than {SLOW_CHUNK_FLUSH_MS:.0} ms");
            findings.add(&slow::SLOW_CHUNK_FLUSHES, &server.node, message, expected);
        }
    }
}

/// Returns the advice about memory commit for a master that waits for its flushes, or `None` if the
/// inventory rules it out.
fn memory_commit_advice(cluster: &Cluster, node: &str) -> Option<String> {
    match cluster.ha.durability {
        Durability::Memory => Some(
            "memory commit would avoid the wait, but is not working: `mfsctl status` says why"
                .to_owned(),
        ),
        Durability::Disks if cluster.memory_commit_conflict().is_some() => None,
        Durability::Disks => Some(slow::SLOW_FLUSHES.fix_for_node(node)),
    }
}

/// Reports a DRBD resync, large snapshots and heavy chunk replication.
fn check_background_work(usage: &ClusterUsage, findings: &mut Findings) {
    if let Some(sync) = &usage.resync {
        let speed = sync.bytes_per_second / f64::from(1 << 20);
        let message = format!(
            "a resync copies {speed:.1} MiB/s, {:.0} % of the network between the masters; {:.0} % \
             is done",
            sync.network_percent, sync.done_percent
        );
        findings.add(&slow::SLOW_RESYNC, &sync.from, message, "no resync");
    }

    let Some(master) = &usage.master else { return };
    let name = master.node.as_deref().unwrap_or(super::CLUSTER);
    if let Some(files) =
        master.snapshot_files_last_minute.filter(|files| *files >= SNAPSHOT_FILES_PER_MINUTE)
    {
        findings.add(
            &slow::SLOW_SNAPSHOT,
            name,
            format!("snapshots of {files} files and directories within a minute"),
            "smaller snapshots",
        );
    }

    if let Some(copied) =
        master.copied_last_minute.filter(|copied| *copied >= REPLICATED_CHUNKS_PER_MINUTE)
    {
        findings.add(
            &slow::SLOW_COPIES,
            name,
            format!("{} replicated in the last minute", format_count(copied, "chunk was")),
            "little replication",
        );
    }
}

/// Reports the client that transfers most of the data, clients that cause most of the master's work
/// or saturate their own mfsmount, and a saturated mfsmaster.
fn check_client_load(usage: &ClusterUsage, findings: &mut Findings) {
    let master_cpu_percent = usage.master.as_ref().map_or(0.0, |master| master.processor_percent);
    let total_bytes: f64 = usage.clients.iter().filter_map(|client| client.bytes_per_second).sum();
    let bytes = |client: &ClientUsage| client.bytes_per_second.unwrap_or(0.0);
    let top_transfer = usage.clients.iter().max_by(|a, b| bytes(a).total_cmp(&bytes(b)));
    if let Some(client) = top_transfer.filter(|client| {
        bytes(client) >= BUSY_BYTES_PER_SECOND.max(total_bytes * DOMINANT_CLIENT_PERCENT / 100.0)
    }) {
        let program =
            client.programs.iter().max_by(|a, b| a.bytes_per_second.total_cmp(&b.bytes_per_second));
        let percent = 100.0 * bytes(client) / total_bytes;
        let message = format!(
            "{}: {:.0} MB/s, {percent:.0} % of all data",
            describe_program(program),
            bytes(client) / 1e6
        );
        findings.add(
            &slow::SLOW_TRANSFER,
            &client.client,
            message,
            "capacity left for other clients",
        );
    }

    // The first client causes the most work for the master, but a slow client may be saturated with
    // less.
    let dominates_master = |client: &&ClientUsage| {
        let changes: f64 =
            MODIFYING_OPERATIONS.iter().map(|(_, kinds)| operation_rate(client, kinds)).sum();
        client.master_work_percent >= DOMINANT_CLIENT_PERCENT
            && (client.operations_per_second >= BUSY_OPERATIONS_PER_SECOND
                || changes >= BUSY_CHANGES_PER_SECOND)
    };

    let is_saturated = |client: &&ClientUsage| {
        client.processor_percent.is_some_and(|percent| percent >= MOUNT_BUSY_PERCENT)
    };
    let reported_client = findings
        .items
        .last()
        .filter(|last| last.id == Some(slow::SLOW_TRANSFER.id))
        .map(|last| last.subject.clone());
    for client in usage.clients.iter().filter(|c| {
        (dominates_master(c) || is_saturated(c)) && reported_client.as_ref() != Some(&c.client)
    }) {
        let mut message = format!(
            "{}: {}, {:.0} % of the master's work",
            describe_program(client.programs.first()),
            describe_client_operations(client),
            client.master_work_percent
        );
        if let Some(percent) = client.processor_percent.filter(|_| is_saturated(&client)) {
            message += &format!("; its mfsmount uses {percent:.0} % of a CPU");
        }

        findings.add(
            &slow::SLOW_CLIENT,
            &client.client,
            message,
            "capacity left for other clients",
        );
        if master_cpu_percent < MASTER_BUSY_PERCENT && !is_saturated(&client) {
            findings.cap_last_severity(Severity::Notice);
        }
    }

    if let Some(master) =
        usage.master.as_ref().filter(|_| master_cpu_percent >= MASTER_SATURATED_PERCENT)
    {
        let message =
            format!("mfsmaster uses {master_cpu_percent:.0} % of the only CPU that it can use");
        findings.add(
            &slow::SLOW_MASTER,
            master.node.as_deref().unwrap_or(super::CLUSTER),
            message,
            format!("less than {MASTER_SATURATED_PERCENT:.0} %"),
        );
    }
}

/// Describes a client's program, for example `backup (user www) in /shop/cache`.
fn describe_program(program: Option<&ProgramUsage>) -> String {
    let Some(program) = program else { return "processes on the client".to_owned() };
    let process =
        if program.process.is_empty() { "short-lived processes" } else { &program.process };
    let location =
        program.directory.as_ref().map_or_else(String::new, |directory| format!(" in {directory}"));
    format!("{process} (user {}){location}", program.user)
}

/// The operations that modify files, grouped by the verb that describes them.
const MODIFYING_OPERATIONS: [(&str, &[&str]); 3] = [
    ("deleted", &["unlink", "rmdir"]),
    ("created", &["mknod", "create", "mkdir", "symlink", "link"]),
    ("renamed", &["rename"]),
];

/// Returns how many operations of these kinds the client performs per second.
fn operation_rate(client: &ClientUsage, kinds: &[&str]) -> f64 {
    kinds.iter().filter_map(|kind| client.operations.get(*kind)).sum()
}

/// Describes a client's requests to the master. Modifications are named if they make up a tenth or
/// more, because they are expensive and more informative than the lookups around them.
fn describe_client_operations(client: &ClientUsage) -> String {
    let total = client.operations_per_second;
    match MODIFYING_OPERATIONS
        .iter()
        .find(|(_, kinds)| total > 0.0 && operation_rate(client, kinds) * 10.0 >= total)
    {
        Some((verb, kinds)) => {
            format!(
                "{} {verb} per second",
                format_count(format!("{:.0}", operation_rate(client, kinds)), "file")
            )
        }
        None => format!("{} per second", format_count(format!("{total:.0}"), "metadata request")),
    }
}

#[cfg(test)]
mod tests {
    //! Tests the diagnosis of a slow cluster.

    use super::super::usage::{DiskSlowdown, DiskUsage, MasterUsage, ResyncUsage};
    use super::*;
    use crate::step::testing::reference_cluster;

    fn client_usage(
        name: &str,
        operations: &[(&str, f64)],
        percent: f64,
        bytes: f64,
    ) -> ClientUsage {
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
        let node = |name: &str| NodeUsage {
            node: name.to_owned(),
            processors: 1,
            busy_percent: 20.0,
            lost_out_percent: 0.1,
            ..NodeUsage::default()
        };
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
            clients: vec![
                client_usage("node6", &[("lookup", 40.0)], 70.0, 1e6),
                client_usage("node7", &[("getattr", 20.0)], 30.0, 2e5),
            ],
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
    fn a_slow_metadata_volume_is_named() {
        for (milliseconds, expected) in [
            (None, ""),
            (Some(2.0), ""),
            (Some(17.2), "a flush of the metadata volume takes 17 ms"),
        ] {
            let mut usage = quiet_usage();
            usage.master.get_or_insert_default().flush_milliseconds = milliseconds;

            let messages: String = diagnose_slowness(&reference_cluster(), &usage)
                .into_iter()
                .map(|finding| finding.message)
                .collect();
            assert_eq!(messages, expected);
        }
    }

    /// Returns the causes if flushes take `milliseconds` each, and `wait_percent` of the time.
    fn flush_causes(cluster: &Cluster, milliseconds: f64, wait_percent: f64) -> Vec<Finding> {
        let mut usage = quiet_usage();
        let master = usage.master.get_or_insert_default();
        master.flush_milliseconds = Some(milliseconds);
        master.flush_wait_percent = Some(wait_percent);
        diagnose_slowness(cluster, &usage)
    }

    #[test]
    fn memory_commit_is_named_with_its_risk_if_flushes_are_the_limit() {
        let cluster = reference_cluster();
        for (milliseconds, id, severity) in [
            (17.0, "slow-metadata-volume", Severity::Warning),
            (1.0, "slow-flushes", Severity::Notice),
        ] {
            let causes = flush_causes(&cluster, milliseconds, 75.0);
            assert_eq!(causes.len(), 1, "{causes:?}");
            assert_eq!(causes[0].id, Some(id));
            assert_eq!(causes[0].severity, severity);
            assert!(causes[0].fix.contains("`ha.durability: memory`"), "{causes:?}");
            assert!(causes[0].fix.contains("power cut of both masters"), "{causes:?}");
        }
        assert_eq!(flush_causes(&cluster, 1.0, 20.0), []);
    }

    #[test]
    fn only_a_chunkservers_flushes_between_the_samples_count() {
        use agent_status::FlushCounters;

        use crate::fact::chunk_commit::{ChunkCommitActivity, ChunkCommitState};
        use crate::health::usage::{UsageSample, compute_usage};

        let sample = |pid, flushes, milliseconds: u64| {
            let counters =
                FlushCounters { changes: flushes, flushes, microseconds: 1000 * milliseconds };
            let activity = ChunkCommitActivity { pid, counters, ..ChunkCommitActivity::default() };
            let states = [("moosefs-chunkserver".to_owned(), ChunkCommitState::Active(activity))];
            UsageSample {
                chunk_commit: [("node3".to_owned(), states.into())].into(),
                ..UsageSample::default()
            }
        };
        let cluster = reference_cluster();
        let is_reported = |now: UsageSample| {
            let usage = compute_usage(&cluster, &sample(7, 1000, 1000), &now);
            diagnose_slowness(&cluster, &usage).iter().any(|f| f.id == Some("slow-chunk-flushes"))
        };

        assert!(is_reported(sample(7, 1100, 5000)));
        assert!(!is_reported(sample(7, 1100, 2000)), "they are fast");
        assert!(!is_reported(sample(7, 1002, 5000)), "they are too few");
        assert!(!is_reported(sample(8, 1100, 5000)), "the chunkserver has restarted");
    }

    #[test]
    fn memory_commit_is_not_recommended_if_it_would_be_refused() {
        let conflicts: [fn(&mut Cluster); 3] = [
            |cluster| cluster.drbd.protocol = 'A',
            |cluster| cluster.drbd.protocol = 'B',
            |cluster| cluster.ha.group_commit = crate::inventory::model::GroupCommitMode::No,
        ];
        for add_conflict in conflicts {
            let mut cluster = reference_cluster();
            add_conflict(&mut cluster);

            assert_eq!(flush_causes(&cluster, 1.0, 75.0), []);
            let causes = flush_causes(&cluster, 17.0, 75.0);
            assert!(!causes[0].fix.contains("durability"), "{causes:?}");
        }
    }

    #[test]
    fn flushes_are_blamed_only_while_memory_commit_does_not_work() {
        let mut cluster = reference_cluster();
        cluster.ha.durability = Durability::Memory;
        for milliseconds in [1.0, 17.0] {
            let causes = flush_causes(&cluster, milliseconds, 75.0);
            assert!(causes[0].fix.contains("`mfsctl status` says why"), "{causes:?}");
        }

        let mut usage = quiet_usage();
        let master = usage.master.get_or_insert_default();
        master.flush_milliseconds = Some(17.0);
        master.flush_wait_percent = Some(75.0);
        master.commits_to_memory = true;
        assert_eq!(diagnose_slowness(&cluster, &usage), []);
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
        let swaps =
            under_load(&|usage| node_usage_mut(usage, "node4").swapped_pages_per_second = 512.0);
        assert_eq!(swaps, "slow-swap node4: the node is swapping 2.0 MiB/s");
        assert_eq!(
            under_load(&|usage| node_usage_mut(usage, "node7").lost_in_percent = 6.0),
            "slow-network node7: 6 % of the packets to this node are lost"
        );

        let slower = DiskSlowdown {
            operation: "fsync".to_owned(),
            factor: 75.0,
            milliseconds: 900.0,
            others_milliseconds: 12.0,
        };
        let disk = under_load(&|usage| usage.disks[1].slower = Some(slower.clone()));
        assert_eq!(
            disk,
            "disk-slow node4: /mnt/mfs1 takes 900 ms for a fsync, the other disks 12 ms"
        );
    }

    #[test]
    fn saturated_cpu_counts_only_for_foreign_process_on_a_server() {
        let full = |name: &'static str, process: &'static str| {
            move |usage: &mut ClusterUsage| {
                let node = node_usage_mut(usage, name);
                node.busy_percent = 99.0;
                node.process = Some((process.to_owned(), 97.0));
            }
        };
        assert_eq!(
            first_cause(full("node3", "sha256sum")),
            "slow-processor node3: the CPUs are 99 % busy, sha256sum uses 97 % of one CPU"
        );

        for (name, process) in
            [("node3", "mfschunkserver"), ("node1", "drbd_r_mfs"), ("node6", "sha256sum")]
        {
            let mut usage = quiet_usage();
            full(name, process)(&mut usage);
            assert_eq!(diagnose_slowness(&reference_cluster(), &usage), [], "{name} {process}");
        }
    }

    #[test]
    fn background_work_is_reported() {
        let resync = first_cause(|usage| {
            usage.resync = Some(ResyncUsage {
                from: "node1".to_owned(),
                done_percent: 34.0,
                bytes_per_second: 41.0 * 1_048_576.0,
                network_percent: 80.0,
            });
        });
        assert!(
            resync.starts_with(
                "slow-resync node1: a resync copies 41.0 MiB/s, 80 % of the network between the \
                 masters"
            ),
            "{resync}"
        );
        assert!(
            first_cause(
                |usage| usage.master.as_mut().unwrap().snapshot_files_last_minute = Some(240_000)
            )
            .starts_with("slow-snapshot ")
        );
        assert!(
            first_cause(|usage| usage.master.as_mut().unwrap().copied_last_minute = Some(500))
                .starts_with("slow-copies ")
        );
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
            usage.clients[0] = ClientUsage {
                programs: vec![program],
                ..client_usage("node6", operations, 71.0, bytes)
            };
        };

        let cause_for = |operations: &[(&str, f64)], bytes: f64| {
            first_cause(|usage| with(usage, operations, bytes))
        };
        let expected = "slow-client node6: backup (user www) in /shop/cache: 4000 metadata \
                        requests per second, 71 % of the master's work";
        assert_eq!(cause_for(&[("lookup", 3000.0), ("readdir", 1000.0)], 0.0), expected);
        assert!(
            cause_for(&[("lookup", 300.0), ("unlink", 150.0)], 0.0)
                .contains(": 150 files deleted per second, ")
        );
        assert!(
            cause_for(&[("lookup", 30.0), ("mknod", 5.0)], 0.0)
                .contains(": 5 files created per second, "),
            "each change is written to disks"
        );
        assert!(
            cause_for(&[("lookup", 300.0), ("mknod", 150.0), ("setattr", 150.0)], 0.0)
                .contains(": 150 files created per second, ")
        );

        let moves = cause_for(&[("writechunk", 2.0)], 5e7);
        assert_eq!(
            moves,
            "slow-transfer node6: backup (user www) in /shop/cache: 50 MB/s, 100 % of all data"
        );
    }

    /// Listing a large directory takes few operations, but can saturate a slow machine.
    #[test]
    fn client_with_saturated_mfsmount_is_reported() {
        let message = first_cause(|usage| {
            usage.clients[1] = ClientUsage {
                processor_percent: Some(73.0),
                ..client_usage("node7", &[("readdir", 3.0)], 80.0, 5e5)
            };
        });
        assert!(message.starts_with("slow-client node7: "), "{message}");
        assert!(message.ends_with(
            "3 metadata requests per second, 80 % of the master's work; its mfsmount uses 73 % of \
             a CPU"
        ));
    }

    /// If a client loses a tenth of the packets that it sends, its chunkservers see the same loss
    /// on their side.
    #[test]
    fn packet_loss_is_attributed_to_the_common_node() {
        for (out, by) in [(true, "from"), (false, "to")] {
            let message = first_cause(|usage| {
                for (name, percent) in [("node7", 10.0), ("node3", 10.0), ("node4", 3.0)] {
                    let node = node_usage_mut(usage, name);
                    let sent = &mut node.lost_out_percent;
                    let received = &mut node.lost_in_percent;
                    *(if out == (name == "node7") { sent } else { received }) = percent;
                }
            });
            assert_eq!(
                message,
                format!("slow-network node7: 10 % of the packets {by} this node are lost")
            );
        }
    }

    /// A busy client is only a notice while mfsmaster has time for the others.
    #[test]
    fn severity_of_a_busy_client_depends_on_master_load() {
        for (percent, severity, causes) in [
            (10.0, Severity::Notice, 1),
            (60.0, Severity::Warning, 1),
            (97.0, Severity::Warning, 2),
        ] {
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
            diagnose_slowness(&reference_cluster(), &usage)
                .into_iter()
                .map(|finding| finding.expected)
                .collect()
        };
        assert!(limits(1.9).is_empty());
        assert_eq!(limits(2.0), ["fewer than 2 %"]);
    }
}
