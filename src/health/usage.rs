//! Computes who uses the cluster and for what, by turning two samples of its counters into rates.
//! All functions are pure. The entry point is [`compute_usage`].

use std::collections::BTreeMap;
use std::net::Ipv4Addr;

use moosefs::protocol::{ChunkserverDisk, ClientSession, LatencyStats, MasterActivity};
use serde::{Deserialize, Serialize};

use crate::fact::chunk_commit::ChunkCommitStates;
use crate::fact::drbd_status::{DrbdConnectionState, DrbdResource, DrbdResourceRole};
use crate::fact::load::{LoadSample, MountLoad};
use crate::fact::oplog::OperationRate;
use crate::inventory::layout::chunkserver::Chunkserver;
use crate::inventory::layout::moosefs::ADMIN_MOUNT;
use crate::inventory::model::{Cluster, relative_path};

/// The counters of the nodes and the master at one moment.
#[derive(Debug, Clone, Default)]
pub struct UsageSample {
    pub loads: BTreeMap<String, LoadSample>,
    pub drbd: BTreeMap<String, DrbdResource>,
    pub disks: BTreeMap<String, Vec<ChunkserverDisk>>,
    /// The states of durable writes, by node.
    pub chunk_commit: BTreeMap<String, ChunkCommitStates>,
    /// The time of the master's report, in seconds on a monotonic clock, and the report.
    pub master: Option<(f64, MasterActivity)>,
    /// The nodes that could not be probed, with the reasons.
    pub unknown: BTreeMap<String, String>,
}

/// The rates between two samples. Its serialised form is the output of
/// `mfsctl top --once --format json`.
#[derive(Debug, Clone, Default, PartialEq, Serialize, Deserialize)]
pub struct ClusterUsage {
    pub master: Option<MasterUsage>,
    /// The mounts, those that cause the most work for the master first.
    pub clients: Vec<ClientUsage>,
    pub disks: Vec<DiskUsage>,
    /// The chunkservers with durable writes that have flushed between the samples.
    #[serde(skip_serializing_if = "Vec::is_empty", default)]
    pub chunk_flushes: Vec<ChunkFlushUsage>,
    pub nodes: Vec<NodeUsage>,
    /// What DRBD copies between the masters; `None` without a resync.
    pub resync: Option<ResyncUsage>,
    /// The nodes that could not be probed, with the reasons.
    pub unknown: BTreeMap<String, String>,
}

/// The load of mfsmaster.
#[derive(Debug, Clone, Default, PartialEq, Serialize, Deserialize)]
pub struct MasterUsage {
    /// The node on which it runs.
    pub node: Option<String>,
    /// mfsmaster's processor time, in percent of one processor. It cannot use more than one.
    pub processor_percent: f64,
    pub memory_bytes: u64,
    pub operations_per_second: f64,
    /// Chunks that were copied and deleted in the last full minute.
    pub copied_last_minute: Option<u64>,
    pub deleted_last_minute: Option<u64>,
    /// The files and directories that snapshots copied in the last minute. `None` if that was not
    /// queried.
    pub snapshot_files_last_minute: Option<u64>,
    /// The mean duration of the changelog's flushes in the last minute. `None` without group
    /// commit, or with too few flushes.
    #[serde(skip_serializing_if = "Option::is_none", default)]
    pub flush_milliseconds: Option<f64>,
    /// The share of the time between the samples in which mfsmaster waited for those flushes.
    /// `None` without group commit.
    #[serde(skip_serializing_if = "Option::is_none", default)]
    pub flush_wait_percent: Option<f64>,
    /// Whether mfsmaster acknowledges changes from the standby's memory.
    #[serde(skip_serializing_if = "std::ops::Not::not", default)]
    pub commits_to_memory: bool,
}

/// The load that one client mount causes.
#[derive(Debug, Clone, Default, PartialEq, Serialize, Deserialize)]
pub struct ClientUsage {
    /// Its node, or its address where the inventory has none.
    pub client: String,
    pub mount: String,
    /// The MooseFS directory that is mounted.
    #[serde(rename = "folder")]
    pub directory: String,
    pub tenant: Option<String>,
    pub operations_per_second: f64,
    /// The operations per second by kind, under MooseFS's names.
    pub operations: BTreeMap<String, f64>,
    /// Share of the master's work, percent.
    pub master_work_percent: f64,
    /// The processor time of its mfsmount, in percent of one processor. `None` on machines outside
    /// the inventory.
    pub processor_percent: Option<f64>,
    /// Bytes of files read and written.
    pub bytes_per_second: Option<f64>,
    /// The round-trip time of its last request to the master.
    pub ping_milliseconds: Option<f64>,
    /// The activity of its programs, the busiest first. It is only collected for the busiest
    /// clients.
    #[serde(skip_serializing_if = "Vec::is_empty", default)]
    pub programs: Vec<ProgramUsage>,
}

/// The activity on a client of all processes with the same name and user.
#[derive(Debug, Clone, Default, PartialEq, Serialize, Deserialize)]
pub struct ProgramUsage {
    /// The process name. Empty if the processes exited before they could be looked up.
    pub process: String,
    pub user: String,
    /// The directory that contains all of the observed activity.
    #[serde(rename = "folder")]
    pub directory: Option<String>,
    /// The most frequent operation, under MooseFS's name.
    pub operation: String,
    pub operations_per_second: f64,
    pub bytes_per_second: f64,
    /// Some of the inodes that it used, each with whether the operation was inside the inode, which
    /// makes it a directory.
    #[serde(skip)]
    pub inodes: Vec<(u32, bool)>,
}

/// The activity of a disk in the last full minute, as its chunkserver measured it. Times are
/// averages.
#[derive(Debug, Clone, Default, PartialEq, Serialize, Deserialize)]
pub struct DiskUsage {
    pub node: String,
    pub path: String,
    pub read_milliseconds: Option<f64>,
    pub write_milliseconds: Option<f64>,
    pub fsync_milliseconds: Option<f64>,
    pub longest_milliseconds: f64,
    pub bytes_per_second: f64,
    /// The kind of operation in which the disk lags furthest behind the cluster's other disks, if
    /// it is slower at all.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub slower: Option<DiskSlowdown>,
}

/// The flushes of a chunkserver with durable writes between two samples.
#[derive(Debug, Clone, Default, PartialEq, Serialize, Deserialize)]
pub struct ChunkFlushUsage {
    pub node: String,
    /// The node's name, followed by `@` and the name of an instance.
    pub chunkserver: String,
    pub flushes: u64,
    pub flush_milliseconds: f64,
    pub writes_per_flush: f64,
}

/// How much slower a disk is than the median of the other disks for one kind of operation.
#[derive(Debug, Clone, PartialEq, Serialize, Deserialize)]
pub struct DiskSlowdown {
    pub operation: String,
    #[serde(rename = "times")]
    pub factor: f64,
    pub milliseconds: f64,
    pub others_milliseconds: f64,
}

/// The load of a machine by its own counters. Time that a hypervisor stole from it does not count.
#[derive(Debug, Clone, Default, PartialEq, Serialize, Deserialize)]
pub struct NodeUsage {
    pub node: String,
    pub processors: u32,
    pub busy_percent: f64,
    pub waiting_percent: f64,
    pub swapped_pages_per_second: f64,
    /// The share of TCP segments that it retransmitted.
    pub lost_out_percent: f64,
    /// The share of TCP segments that it received out of order.
    pub lost_in_percent: f64,
    pub sent_bytes_per_second: f64,
    pub received_bytes_per_second: f64,
    /// The process that uses the most processor time, and its percentage of one processor.
    pub process: Option<(String, f64)>,
}

/// The progress and network load of a running DRBD resync.
#[derive(Debug, Clone, Default, PartialEq, Serialize, Deserialize)]
pub struct ResyncUsage {
    pub from: String,
    pub done_percent: f64,
    pub bytes_per_second: f64,
    /// The resync's share of everything that the source node sends.
    pub network_percent: f64,
}

/// The bytes of replies that cost the master about as much as one operation. This makes long
/// directory listings count.
const BYTES_PER_OPERATION: f64 = 4096.0;
/// With fewer TCP segments between two samples, a loss rate is meaningless.
const MIN_SEGMENTS_FOR_SHARE: u64 = 200;
/// The amount of work that counts as none. Even an idle mount sends something every minute.
const IDLE_WORK_PER_SECOND: f64 = 1.0;
/// With fewer operations in a minute, an average time is meaningless.
const MIN_OPERATIONS_FOR_AVERAGE: u32 = 5;
/// With fewer flushes in a minute, hardly anybody waits for them, and single outliers decide their
/// average.
const MIN_FLUSHES_FOR_AVERAGE: u64 = 60;

/// Computes the rates of the master, clients, disks and nodes between two samples.
pub fn compute_usage(cluster: &Cluster, before: &UsageSample, now: &UsageSample) -> ClusterUsage {
    let nodes: Vec<NodeUsage> = now
        .loads
        .iter()
        .filter_map(|(name, load)| compute_node_usage(name, before.loads.get(name)?, load))
        .collect();
    let clients = compute_client_usage(cluster, before, now);
    let active = now
        .drbd
        .iter()
        .find(|(_, drbd)| drbd.role == DrbdResourceRole::Primary)
        .map(|(name, _)| name.clone());
    let master = now.master.as_ref().map(|(_, activity)| {
        let loads =
            active.as_ref().and_then(|name| Some((before.loads.get(name)?, now.loads.get(name)?)));
        let measured = loads.and_then(|(before, now)| {
            elapsed_seconds(before, now)?;
            let spent =
                cpu_seconds_by_process(before, now).get("mfsmaster").copied().unwrap_or(0.0);
            Some(100.0 * spent / available_cpu_seconds(before, now))
        });
        let group_commit = loads.and_then(|(_, now)| now.group_commit.as_ref());
        let flushes = group_commit.map(|status| status.recent).unwrap_or_default();
        MasterUsage {
            node: active.clone(),
            // mfsmaster's own figure covers the last minute.
            processor_percent: measured
                .unwrap_or(activity.info.cpu_system_percent + activity.info.cpu_user_percent),
            memory_bytes: activity.info.memory,
            operations_per_second: sum_rates(
                clients.iter().map(|client| &client.operations_per_second),
            ),
            copied_last_minute: activity.copied,
            deleted_last_minute: activity.deleted,
            snapshot_files_last_minute: None,
            flush_milliseconds: flushes
                .latency_ms()
                .filter(|_| flushes.flushes >= MIN_FLUSHES_FOR_AVERAGE),
            flush_wait_percent: loads.and_then(|(before, now)| flush_wait_percent(before, now)),
            commits_to_memory: loads.is_some_and(|(_, now)| now.commits_to_memory),
        }
    });

    ClusterUsage {
        master,
        clients,
        disks: compute_disk_usage(&now.disks),
        chunk_flushes: cluster
            .chunkservers()
            .filter_map(|server| compute_chunk_flushes(server, before, now))
            .collect(),
        resync: compute_resync_usage(now, &nodes),
        nodes,
        unknown: now.unknown.clone(),
    }
}

/// Returns the share of the time between two samples of a master that its flushes took. Returns
/// `None` unless the HA agent has updated the counters in between.
fn flush_wait_percent(before: &LoadSample, now: &LoadSample) -> Option<f64> {
    let before = before.group_commit.as_ref()?;
    let now = now.group_commit.as_ref()?;
    let seconds = now.updated_at.saturating_sub(before.updated_at);
    let flush_seconds = now.total.since(before.total).microseconds as f64 / 1e6;

    // The times of the updates are whole seconds, so the quotient can exceed one.
    (seconds > 0).then(|| (100.0 * flush_seconds / seconds as f64).min(100.0))
}

/// Computes a chunkserver's flushes between two samples. Returns `None` if it made none, or has
/// restarted meanwhile.
fn compute_chunk_flushes(
    server: Chunkserver,
    before: &UsageSample,
    now: &UsageSample,
) -> Option<ChunkFlushUsage> {
    let unit_name = server.files().unit_name();
    let [before, now] = [before, now]
        .map(|sample| sample.chunk_commit.get(&server.node.name)?.get(&unit_name)?.activity());
    let (before, now) = before.zip(now).filter(|(before, now)| before.pid == now.pid)?;

    let counters = now.counters.since(before.counters);
    Some(ChunkFlushUsage {
        node: server.node.name.clone(),
        chunkserver: server.name(),
        flushes: counters.flushes,
        flush_milliseconds: counters.latency_ms()?,
        writes_per_flush: counters.changes_per_flush()?,
    })
}

/// Adds up rates. `Iterator::sum` returns -0 for no values, which would be printed with its sign.
fn sum_rates<'a>(rates: impl Iterator<Item = &'a f64>) -> f64 {
    rates.fold(0.0, |sum, rate| sum + rate)
}

/// Returns the seconds that each processor was available between two samples. A virtual machine may
/// get only a small part of the elapsed time.
fn available_cpu_seconds(before: &LoadSample, now: &LoadSample) -> f64 {
    ((now.total - now.stolen) - (before.total - before.stolen)).max(0.01)
        / f64::from(now.processors.max(1))
}

/// Returns the seconds between two samples of a node, or `None` if it rebooted meanwhile or almost
/// no time has passed.
fn elapsed_seconds(before: &LoadSample, now: &LoadSample) -> Option<f64> {
    Some(now.uptime - before.uptime).filter(|seconds| *seconds > 0.1)
}

/// Returns the processor time that was used between two samples, by process name.
fn cpu_seconds_by_process<'a>(before: &LoadSample, now: &'a LoadSample) -> BTreeMap<&'a str, f64> {
    let mut times = BTreeMap::new();
    for (pid, (name, time)) in &now.processes {
        *times.entry(name.as_str()).or_default() +=
            (time - before.processes.get(pid).map_or(0.0, |(_, before)| *before)).max(0.0);
    }
    times
}

/// Computes a node's load between two samples, or returns `None` if it rebooted meanwhile.
fn compute_node_usage(name: &str, before: &LoadSample, now: &LoadSample) -> Option<NodeUsage> {
    let seconds = elapsed_seconds(before, now)?;
    let available = available_cpu_seconds(before, now);
    let percent_of_all_cpus = |spent: f64| {
        (100.0 * spent / available / f64::from(now.processors.max(1))).clamp(0.0, 100.0)
    };
    let increase = |count: fn(&LoadSample) -> u64| count(now).saturating_sub(count(before));
    let share = |part: u64, whole: u64| {
        if whole < MIN_SEGMENTS_FOR_SHARE { 0.0 } else { 100.0 * part as f64 / whole as f64 }
    };
    let times = cpu_seconds_by_process(before, now)
        .into_iter()
        .map(|(name, spent)| (name.to_owned(), 100.0 * spent / available));
    Some(NodeUsage {
        node: name.to_owned(),
        processors: now.processors,
        busy_percent: percent_of_all_cpus(now.busy - before.busy),
        waiting_percent: percent_of_all_cpus(now.io_wait - before.io_wait),
        swapped_pages_per_second: (increase(|l| l.swapped_in) + increase(|l| l.swapped_out)) as f64
            / seconds,
        lost_out_percent: share(increase(|l| l.tcp.retransmitted), increase(|l| l.tcp.sent)),
        lost_in_percent: share(increase(|l| l.tcp.out_of_order), increase(|l| l.tcp.received)),
        sent_bytes_per_second: increase(|l| l.interfaces.values().map(|(_, sent)| sent).sum())
            as f64
            / seconds,
        received_bytes_per_second: increase(|l| {
            l.interfaces.values().map(|(received, _)| received).sum()
        }) as f64
            / seconds,
        process: times.max_by(|a, b| a.1.total_cmp(&b.1)).filter(|(_, percent)| *percent >= 1.0),
    })
}

/// Computes the load of each connected mount between two samples, the one with the most work for
/// the master first. It is empty unless the master answered both times.
fn compute_client_usage(
    cluster: &Cluster,
    before: &UsageSample,
    now: &UsageSample,
) -> Vec<ClientUsage> {
    let (Some((earlier, earlier_activity)), Some((later, activity))) =
        (&before.master, &now.master)
    else {
        return Vec::new();
    };

    let seconds = (later - earlier).max(0.1);
    let earlier_counters: BTreeMap<u32, _> = earlier_activity
        .sessions
        .iter()
        .map(|(session, operations)| (session.id, operations))
        .collect();
    let none = moosefs::protocol::OperationCounters::default();
    let mut all: Vec<(f64, ClientUsage)> = Vec::new();
    for (session, operations) in
        activity.sessions.iter().filter(|(s, _)| s.connections > 0 && s.mount_point != ADMIN_MOUNT)
    {
        // A session that is new since the first sample starts from zero. Counters that are
        // inconsistent with the earlier ones are ignored.
        let increase = operations
            .counts_since(earlier_counters.get(&session.id).copied().unwrap_or(&none))
            .unwrap_or_default();
        let operations: BTreeMap<String, f64> = increase
            .into_iter()
            .map(|(kind, count)| (kind.to_owned(), count as f64 / seconds))
            .collect();
        let node = node_name_at(cluster, now, session.address);
        let mounts = node.and_then(|node| Some((before.loads.get(node)?, now.loads.get(node)?)));
        let mount = mounts.and_then(|(b, n)| {
            Some((
                b.mounts.get(&session.mount_point)?,
                n.mounts.get(&session.mount_point)?,
                elapsed_seconds(b, n)?,
            ))
        });

        let rate = |count: fn(&MountLoad) -> Option<u64>| {
            let (before, now, seconds) = mount?;
            Some(count(now)?.checked_sub(count(before)?)? as f64 / seconds)
        };
        let processor = || {
            let loads = mounts?;
            let (_, mount, _) = mount?;
            let time = |load: &LoadSample| {
                load.processes.get(&u32::try_from(mount.pid?).ok()?).map(|(_, time)| *time)
            };
            Some(
                100.0 * (time(loads.1)? - time(loads.0).unwrap_or(0.0)).max(0.0)
                    / available_cpu_seconds(loads.0, loads.1),
            )
        };

        let operations_per_second = sum_rates(operations.values());
        let work =
            operations_per_second + rate(|m| m.from_master).unwrap_or(0.0) / BYTES_PER_OPERATION;
        let usage = ClientUsage {
            client: node.cloned().unwrap_or_else(|| session.address.to_string()),
            mount: session.mount_point.clone(),
            directory: session.directory.clone(),
            tenant: tenant_of_session(cluster, session),
            operations_per_second,
            operations,
            master_work_percent: 0.0,
            processor_percent: processor(),
            bytes_per_second: rate(|m| m.bytes),
            ping_milliseconds: mount
                .and_then(|(_, now, _)| now.ping)
                .map(|micros| micros as f64 / 1000.0),
            programs: Vec::new(),
        };
        all.push((work, usage));
    }

    let sum: f64 = all.iter().map(|(work, _)| work).sum();
    all.sort_by(|(a, _), (b, _)| b.total_cmp(a));
    let share = |(work, usage)| ClientUsage {
        master_work_percent: if sum > IDLE_WORK_PER_SECOND { 100.0 * work / sum } else { 0.0 },
        ..usage
    };
    all.into_iter().map(share).collect()
}

/// Returns the name of the node with this address. The virtual IP belongs to the DRBD Primary.
fn node_name_at<'a>(
    cluster: &'a Cluster,
    now: &UsageSample,
    address: Ipv4Addr,
) -> Option<&'a String> {
    let is_primary =
        |name: &str| now.drbd.get(name).is_some_and(|drbd| drbd.role == DrbdResourceRole::Primary);
    cluster
        .nodes
        .iter()
        .find(|n| n.has_address(address) || (address == cluster.vip.address && is_primary(&n.name)))
        .map(|n| &n.name)
}

/// Returns the name of the tenant whose directory, or a subdirectory of it, the session has
/// mounted.
fn tenant_of_session(cluster: &Cluster, session: &ClientSession) -> Option<String> {
    let owner = cluster
        .tenants
        .iter()
        .find(|tenant| relative_path(&session.directory, &tenant.folder).is_some());
    owner.map(|tenant| tenant.name.clone())
}

/// The name of a kind of disk operation, and the function that reads its timings from a disk.
type DiskOperationKind = (&'static str, fn(&ChunkserverDisk) -> LatencyStats);

/// Computes the activity of each disk and compares it with the other disks. The disk with the
/// highest latency comes first.
fn compute_disk_usage(all: &BTreeMap<String, Vec<ChunkserverDisk>>) -> Vec<DiskUsage> {
    const KINDS: [DiskOperationKind; 3] = [
        ("read", |d| d.last_minute_io.read),
        ("write", |d| d.last_minute_io.write),
        ("fsync", |d| d.last_minute_io.fsync),
    ];

    let milliseconds = |timed: LatencyStats| {
        timed
            .average_micros()
            .filter(|_| timed.count >= MIN_OPERATIONS_FOR_AVERAGE)
            .map(|micros| micros as f64 / 1000.0)
    };
    let every: Vec<(&String, &ChunkserverDisk)> =
        all.iter().flat_map(|(node, disks)| disks.iter().map(move |disk| (node, disk))).collect();

    // Sort the times of each kind once for all disks.
    let sorted = KINDS.map(|(_, timed)| {
        let mut times: Vec<f64> =
            every.iter().filter_map(|(_, disk)| milliseconds(timed(disk))).collect();
        times.sort_by(f64::total_cmp);
        times
    });
    let slower = |disk: &ChunkserverDisk| {
        let compared = KINDS.iter().zip(&sorted).filter_map(|((operation, timed), all)| {
            // A single stall that took most of the time does not make a disk slow.
            let own = milliseconds(timed(disk))
                .filter(|_| u64::from(timed(disk).longest) <= timed(disk).sum / 2)?;
            // The median of the other disks.
            let middle = (all.len() - 1) / 2;
            let own_place = all.partition_point(|time| *time < own);
            let others = *all.get(if middle < own_place { middle } else { middle + 1 })?;
            Some(DiskSlowdown {
                operation: (*operation).to_owned(),
                factor: own / others.max(0.1),
                milliseconds: own,
                others_milliseconds: others,
            })
        });

        // Compare by the time that programs lose instead of the factor, because a cache answers in
        // microseconds.
        let lost = |slower: &DiskSlowdown| slower.milliseconds - slower.others_milliseconds;
        compared.max_by(|a, b| lost(a).total_cmp(&lost(b))).filter(|slower| slower.factor > 1.0)
    };

    let row = |(node, disk): &(&String, &ChunkserverDisk)| DiskUsage {
        node: (*node).clone(),
        path: disk.path.trim_end_matches('/').to_owned(),
        read_milliseconds: milliseconds(disk.last_minute_io.read),
        write_milliseconds: milliseconds(disk.last_minute_io.write),
        fsync_milliseconds: milliseconds(disk.last_minute_io.fsync),
        longest_milliseconds: KINDS
            .iter()
            .map(|(_, timed)| f64::from(timed(disk).longest) / 1000.0)
            .fold(0.0, f64::max),
        bytes_per_second: (disk.last_minute_io.bytes_read + disk.last_minute_io.bytes_written)
            as f64
            / 60.0,
        slower: slower(disk),
    };
    let mut rows: Vec<DiskUsage> = every.iter().map(row).collect();
    rows.sort_by(|a, b| b.latency().total_cmp(&a.latency()));
    rows
}

impl DiskUsage {
    /// Returns the largest of the disk's average read, write and fsync times, in milliseconds.
    pub fn latency(&self) -> f64 {
        [self.read_milliseconds, self.write_milliseconds, self.fsync_milliseconds]
            .into_iter()
            .flatten()
            .fold(0.0, f64::max)
    }
}

/// Returns the progress and network share of the running DRBD resync, if there is one.
fn compute_resync_usage(now: &UsageSample, nodes: &[NodeUsage]) -> Option<ResyncUsage> {
    let (from, drbd) =
        now.drbd.iter().find(|(_, drbd)| drbd.connection == DrbdConnectionState::SyncSource)?;
    let sync = drbd.sync.as_ref()?;
    let bytes_per_second = sync.speed_kib_s.unwrap_or(0) as f64 * 1024.0;
    let sent =
        nodes.iter().find(|node| node.node == *from).map_or(0.0, |node| node.sent_bytes_per_second);
    let network_percent =
        if sent > 0.0 { (100.0 * bytes_per_second / sent).min(100.0) } else { 0.0 };
    Some(ResyncUsage {
        from: from.clone(),
        done_percent: sync.percent,
        bytes_per_second,
        network_percent,
    })
}

/// Groups a client's operations by process and user, and returns the five busiest programs. Their
/// directories are not resolved yet; only the inodes are set.
pub fn busiest_programs(rows: &[OperationRate]) -> Vec<ProgramUsage> {
    let mut programs: BTreeMap<(&str, &str), ProgramUsage> = BTreeMap::new();
    // The most frequent operation comes first.
    for row in rows {
        let program = programs.entry((&row.process, &row.user)).or_insert_with(|| ProgramUsage {
            process: row.process.clone(),
            user: row.user.clone(),
            operation: row.operation.clone(),
            ..ProgramUsage::default()
        });
        program
            .inodes
            .extend(row.inodes.iter().map(|inode| (*inode, row.is_directory_operation())));
        program.operations_per_second += row.operations;
        program.bytes_per_second += row.bytes;
    }

    let mut programs: Vec<ProgramUsage> = programs.into_values().collect();
    let weight =
        |program: &ProgramUsage| program.operations_per_second + program.bytes_per_second / 65536.0;
    programs.sort_by(|a, b| weight(b).total_cmp(&weight(a)));
    programs.truncate(5);
    programs
}

/// Returns the deepest directory that contains all of these paths, or `None` if there are none.
/// Each path comes with whether it is a directory itself.
///
/// A path that is an ancestor of another one is ignored, because it was only traversed.
pub fn common_directory<'a>(paths: impl Iterator<Item = (&'a str, bool)>) -> Option<String> {
    let parts = |(path, is_directory): (&'a str, bool)| {
        let directory = if is_directory {
            path
        } else {
            path.rsplit_once('/').map_or("", |(directory, _)| directory)
        };
        directory.split('/').filter(|part| !part.is_empty()).collect::<Vec<_>>()
    };
    let all: Vec<Vec<&str>> = paths.map(parts).collect();
    let deepest = all
        .iter()
        .filter(|path_parts| {
            !all.iter().any(|other| other.len() > path_parts.len() && other.starts_with(path_parts))
        })
        .cloned();
    let common = deepest.reduce(|a, b| {
        a.into_iter().zip(b).take_while(|(a, b)| a == b).map(|(a, _)| a).collect()
    })?;
    Some(format!("/{}", common.join("/")))
}

#[cfg(test)]
mod tests {
    //! Tests the rates that are computed from two samples of the cluster's counters.

    use moosefs::protocol::{DiskIoStats, OperationCounters};

    use super::*;
    use crate::fact::load::{LoadSample, TcpSegmentCounts};
    use crate::health::testing;
    use crate::step::testing::reference_cluster;

    /// Returns two samples of the reference cluster, ten seconds apart. node6 makes many lookups,
    /// node7 writes, and all other nodes are idle.
    pub fn reference_samples() -> (UsageSample, UsageSample) {
        let counters = |uptime: f64| LoadSample {
            uptime,
            processors: 2,
            total: uptime * 2.0,
            busy: uptime / 5.0,
            ..LoadSample::default()
        };
        let sample = |at: f64| {
            let mut sample = UsageSample::default();
            for node in reference_cluster().nodes {
                sample.loads.insert(node.name.clone(), counters(1000.0 + at));
            }

            let session = |last: u8, lookups: u32, deletions: u32| {
                let mut this_hour = vec![0; 16];
                this_hour[3] = lookups;
                this_hour[9] = deletions;
                (
                    testing::client_session(Ipv4Addr::new(172, 16, 0, 10 + last), last.into()),
                    OperationCounters { this_hour, last_hour: vec![0; 16] },
                )
            };

            let now = at > 0.0;
            let sessions = vec![
                session(1, if now { 9000 } else { 1000 }, 0),
                session(2, 100, if now { 20 } else { 0 }),
            ];
            let activity = MasterActivity {
                info: testing::healthy_master_report().info,
                sessions,
                copied: Some(3),
                deleted: None,
            };

            sample.master = Some((at, activity));
            sample.drbd.insert(
                "node1".to_owned(),
                testing::drbd_resource(
                    "cs:Connected ro:Primary/Secondary ds:UpToDate/UpToDate C r-----",
                ),
            );

            let mfsmaster = ("mfsmaster".to_owned(), if now { 57.0 } else { 50.0 });
            sample.loads.get_mut("node1").unwrap().processes.insert(42, mfsmaster);
            for (node, bytes) in [("node6", 0), ("node7", if now { 50_000_000 } else { 0 })] {
                let mount = MountLoad {
                    pid: Some(7),
                    bytes: Some(bytes),
                    from_master: Some(0),
                    ping: Some(350),
                };
                let load = sample.loads.get_mut(node).unwrap();
                load.processes.insert(7, ("mfsmount".to_owned(), if now { 9.0 } else { 4.0 }));
                load.mounts.insert("/mnt/mfs".to_owned(), mount);
            }

            for node in ["node3", "node4", "node5"] {
                let fsync = |millis: u64| LatencyStats {
                    count: 20,
                    sum: 20 * millis * 1000,
                    longest: 950_000,
                };
                let work = DiskIoStats {
                    fsync: fsync(if node == "node4" { 900 } else { 12 }),
                    bytes_written: 6_000_000,
                    ..DiskIoStats::default()
                };
                sample.disks.insert(
                    node.to_owned(),
                    vec![ChunkserverDisk {
                        last_minute_io: work,
                        ..testing::healthy_disk("/mnt/mfs1/")
                    }],
                );
            }
            sample
        };
        (sample(0.0), sample(10.0))
    }

    #[test]
    fn the_wait_for_flushes_is_measured_between_two_updates_of_the_counters() {
        let sample = |updated_at: u64, microseconds: u64| {
            let status = format!(
                "state=active\nreason=\nupdated_at={updated_at}\ntotal=9 9 {microseconds}\n\
                 recent=0 0 0"
            );
            let group_commit = agent_status::GroupCommitStatus::parse(&status, updated_at);
            LoadSample { group_commit, ..LoadSample::default() }
        };
        let before = sample(100, 1_000_000);

        assert_eq!(flush_wait_percent(&before, &sample(105, 5_000_000)), Some(80.0));
        assert_eq!(flush_wait_percent(&before, &sample(105, 0)), Some(0.0), "after a restart");
        assert_eq!(flush_wait_percent(&before, &before), None);
        assert_eq!(flush_wait_percent(&before, &LoadSample::default()), None);
    }

    #[test]
    fn operations_and_transfers_are_attributed_to_clients() {
        let (before, now) = reference_samples();
        let usage = compute_usage(&reference_cluster(), &before, &now);
        let master = usage.master.as_ref().unwrap();
        assert_eq!(
            (master.node.as_deref(), master.processor_percent.round(), master.copied_last_minute),
            (Some("node1"), 70.0, Some(3))
        );

        let [first, second] = &usage.clients[..] else { panic!("{:?}", usage.clients) };
        assert_eq!(
            (first.client.as_str(), first.operations_per_second, first.master_work_percent.round()),
            ("node6", 800.0, 100.0)
        );
        assert_eq!(
            (&first.operations, first.processor_percent),
            (&BTreeMap::from([("lookup".to_owned(), 800.0)]), Some(50.0))
        );
        assert_eq!(
            (second.bytes_per_second, second.operations["unlink"], second.ping_milliseconds),
            (Some(5e6), 2.0, Some(0.35))
        );
    }

    #[test]
    fn new_session_from_unknown_machine_is_counted() {
        let (mut before, mut now) = reference_samples();
        before.master.as_mut().unwrap().1.sessions.clear();
        now.master.as_mut().unwrap().1.sessions[0].0.address = Ipv4Addr::new(10, 9, 9, 9);
        let usage = compute_usage(&reference_cluster(), &before, &now);
        let first = &usage.clients[0];
        assert_eq!(
            (first.client.as_str(), first.operations_per_second, first.bytes_per_second),
            ("10.9.9.9", 900.0, None)
        );
    }

    #[test]
    fn disk_is_compared_with_the_others() {
        let (before, now) = reference_samples();
        let usage = compute_usage(&reference_cluster(), &before, &now);
        let [first, rest @ ..] = &usage.disks[..] else { panic!("no disks") };
        assert_eq!(
            (first.node.as_str(), first.path.as_str(), first.fsync_milliseconds),
            ("node4", "/mnt/mfs1", Some(900.0))
        );
        assert_eq!(
            first.slower.as_ref().map(|s| (s.operation.as_str(), s.factor, s.others_milliseconds)),
            Some(("fsync", 75.0, 12.0))
        );
        assert!(rest.len() == 2 && rest.iter().all(|disk| disk.slower.is_none()), "{rest:?}");
        assert_eq!((first.longest_milliseconds, first.bytes_per_second), (950.0, 100_000.0));
    }

    #[test]
    fn single_stall_does_not_make_a_disk_slower() {
        let (before, mut now) = reference_samples();
        now.disks.get_mut("node4").unwrap()[0].last_minute_io.fsync =
            LatencyStats { count: 30, sum: 6_000_000, longest: 5_700_000 };
        let disks = compute_usage(&reference_cluster(), &before, &now).disks;
        assert!(disks.iter().all(|disk| disk.slower.is_none()), "{disks:?}");
        assert!(
            disks.iter().any(|disk| disk.longest_milliseconds >= 5700.0),
            "it is still shown: {disks:?}"
        );
    }

    #[test]
    fn stolen_time_is_excluded_from_node_usage() {
        let (before, mut now) = reference_samples();
        let load = now.loads.get_mut("node3").unwrap();
        // Two processors for ten seconds: the hypervisor stole half of that, and nine seconds were
        // work.
        load.stolen = 10.0;
        load.busy = load.busy - 2.0 + 9.0;
        load.swapped_in = 2000;
        load.swapped_out = 3000;
        load.tcp =
            TcpSegmentCounts { sent: 1000, retransmitted: 50, received: 100, out_of_order: 90 };
        load.processes = [
            (7, ("backup".to_owned(), 3.0)),
            (8, ("backup".to_owned(), 4.0)),
            (9, ("sh".to_owned(), 5.0)),
        ]
        .into();
        now.loads.get_mut("node5").unwrap().uptime = 3.0;

        let usage = compute_usage(&reference_cluster(), &before, &now);
        let node = usage.nodes.iter().find(|node| node.node == "node3").unwrap();
        assert_eq!((node.busy_percent.round(), node.swapped_pages_per_second), (90.0, 500.0));
        assert_eq!(
            (node.lost_out_percent, node.lost_in_percent),
            (5.0, 0.0),
            "a hundred packets say nothing"
        );
        assert_eq!(
            node.process,
            Some(("backup".to_owned(), 140.0)),
            "of the five seconds that a processor had"
        );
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
        let rows = [
            row("find", "lookup", 90.0, 0.0),
            row("find", "getattr", 60.0, 0.0),
            row("cp", "write", 20.0, 2e7),
        ];
        let programs = busiest_programs(&rows);
        let shown: Vec<_> = programs
            .iter()
            .map(|p| (p.process.as_str(), p.operation.as_str(), p.operations_per_second))
            .collect();
        assert_eq!(shown, [("cp", "write", 20.0), ("find", "lookup", 150.0)]);
        assert!(programs[1].inodes[0].1 && !programs[0].inodes[0].1);
    }

    #[test]
    fn common_directory_contains_all_paths() {
        let common = |paths: &[&str], are_folders| {
            common_directory(paths.iter().map(|path| (*path, are_folders)))
        };
        assert_eq!(
            common(&["/", "/shop", "/shop/cache"], true).as_deref(),
            Some("/shop/cache"),
            "each name of a path is looked up"
        );
        assert_eq!(
            common(&["/shop/cache/a", "/shop/cache/b/c"], true).as_deref(),
            Some("/shop/cache")
        );
        assert_eq!(common(&["/shop/cache/a"], false).as_deref(), Some("/shop/cache"));
        assert_eq!(common(&["/shop/a", "/home"], true).as_deref(), Some("/"));
        assert_eq!(common(&["/shop/cache-old", "/shop/cache"], true).as_deref(), Some("/shop"));
        assert_eq!(common(&[], true), None);
    }
}
