//! Who uses the cluster, and for what: two looks at its counters become rates. Pure.

use std::collections::BTreeMap;
use std::net::Ipv4Addr;

use serde::{Deserialize, Serialize};

use crate::fact::drbd_status::{Connection, DrbdResource, DrbdRole};
use crate::fact::load::{Load, MountLoad};
use crate::fact::oplog::Doing;
use crate::inventory::layout::moosefs::ADMIN_MOUNT;
use crate::inventory::model::{Cluster, below};
use crate::protocol::{Activity, Disk, Session, Timed};

/// What was counted at one moment.
#[derive(Debug, Clone, Default)]
pub struct Sample {
    pub loads: BTreeMap<String, Load>,
    pub drbd: BTreeMap<String, DrbdResource>,
    pub disks: BTreeMap<String, Vec<Disk>>,
    /// What the master told, and when: seconds on a clock that is never set.
    pub master: Option<(f64, Activity)>,
    /// Who could not be asked, and why.
    pub unknown: BTreeMap<String, String>,
}

/// Rates between two samples. Its serialised form is that of `mfsctl top --once --format json`.
#[derive(Debug, Clone, Default, PartialEq, Serialize, Deserialize)]
pub struct Usage {
    pub master: Option<MasterUsage>,
    /// Mounts, those with most work for the master first.
    pub clients: Vec<ClientUsage>,
    pub disks: Vec<DiskUsage>,
    pub nodes: Vec<NodeUsage>,
    /// What DRBD copies between the masters; `None` without a resync.
    pub resync: Option<Resync>,
    /// Who could not be asked, and why.
    pub unknown: BTreeMap<String, String>,
}

#[derive(Debug, Clone, Default, PartialEq, Serialize, Deserialize)]
pub struct MasterUsage {
    /// Where it runs.
    pub node: Option<String>,
    /// Time of mfsmaster, percent of one processor: it uses no more than one.
    pub processor_percent: f64,
    pub memory_bytes: u64,
    pub operations_per_second: f64,
    /// Chunks that were copied and deleted in the last full minute.
    pub copied_last_minute: Option<u64>,
    pub deleted_last_minute: Option<u64>,
    /// Files and folders that snapshots copied in the last minute; `None` where that was not asked.
    pub snapshot_files_last_minute: Option<u64>,
}

#[derive(Debug, Clone, Default, PartialEq, Serialize, Deserialize)]
pub struct ClientUsage {
    /// Its node, or its address where the inventory has none.
    pub client: String,
    pub mount: String,
    /// Folder of the file system that is mounted.
    pub folder: String,
    pub tenant: Option<String>,
    pub operations_per_second: f64,
    /// The same by kind, in MooseFS's words.
    pub operations: BTreeMap<String, f64>,
    /// Share of the master's work, percent.
    pub master_work_percent: f64,
    /// Time of its mfsmount, percent of one processor; `None` on machines that the inventory does not have.
    pub processor_percent: Option<f64>,
    /// Bytes of files read and written.
    pub bytes_per_second: Option<f64>,
    /// The last time that a question to the master took.
    pub ping_milliseconds: Option<f64>,
    /// What its programs do, the busiest first; only of the busiest clients.
    #[serde(skip_serializing_if = "Vec::is_empty", default)]
    pub programs: Vec<Program>,
}

/// Programs of one name and one user.
#[derive(Debug, Clone, Default, PartialEq, Serialize, Deserialize)]
pub struct Program {
    /// Empty where the processes ended too soon to be looked up.
    pub process: String,
    pub user: String,
    /// The folder that all it does is in, as far as it was seen.
    pub folder: Option<String>,
    /// What it does most, in MooseFS's word.
    pub operation: String,
    pub operations_per_second: f64,
    pub bytes_per_second: f64,
    /// Some of the inodes that it used, and whether it did something in them: then they are folders.
    #[serde(skip)]
    pub inodes: Vec<(u32, bool)>,
}

/// A disk in the last full minute, as its chunkserver measured it. Times are averages.
#[derive(Debug, Clone, Default, PartialEq, Serialize, Deserialize)]
pub struct DiskUsage {
    pub node: String,
    pub path: String,
    pub read_milliseconds: Option<f64>,
    pub write_milliseconds: Option<f64>,
    pub fsync_milliseconds: Option<f64>,
    pub longest_milliseconds: f64,
    pub bytes_per_second: f64,
    /// The kind of operation in which it differs most from the cluster's other disks, how many times it takes longer, and what they take.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub slower: Option<Slower>,
}

#[derive(Debug, Clone, PartialEq, Serialize, Deserialize)]
pub struct Slower {
    pub operation: String,
    pub times: f64,
    pub milliseconds: f64,
    pub others_milliseconds: f64,
}

/// A machine by its own figures: what the machine below took from it counts for nothing.
#[derive(Debug, Clone, Default, PartialEq, Serialize, Deserialize)]
pub struct NodeUsage {
    pub node: String,
    pub processors: u32,
    pub busy_percent: f64,
    pub waiting_percent: f64,
    pub swapped_pages_per_second: f64,
    /// Segments that it had to send again, and those that came out of order.
    pub lost_out_percent: f64,
    pub lost_in_percent: f64,
    pub sent_bytes_per_second: f64,
    pub received_bytes_per_second: f64,
    /// The process that takes most of a processor, and how much.
    pub process: Option<(String, f64)>,
}

#[derive(Debug, Clone, Default, PartialEq, Serialize, Deserialize)]
pub struct Resync {
    pub from: String,
    pub done_percent: f64,
    pub bytes_per_second: f64,
    /// Its share of all that the node sends.
    pub network_percent: f64,
}

/// Bytes from the master that cost it about as much as an operation: so long lists count.
const BYTES_OF_OPERATION: f64 = 4096.0;
/// Segments in a look below which a share of them says nothing.
const FEW_SEGMENTS: u64 = 200;
/// Work a second that is none: each mount says something every minute.
const IDLE: f64 = 1.0;
/// Operations in a minute below which an average time says nothing.
const FEW_OPERATIONS: u32 = 5;

/// What happened between two samples.
pub fn usage(cluster: &Cluster, before: &Sample, now: &Sample) -> Usage {
    let nodes: Vec<NodeUsage> = now.loads.iter().filter_map(|(name, load)| node(name, before.loads.get(name)?, load)).collect();
    let clients = clients(cluster, before, now);
    let active = now.drbd.iter().find(|(_, drbd)| drbd.role == DrbdRole::Primary).map(|(name, _)| name.clone());
    let master = now.master.as_ref().map(|(_, told)| {
        let loads = active.as_ref().and_then(|name| Some((before.loads.get(name)?, now.loads.get(name)?)));
        let measured = loads.and_then(|(before, now)| {
            span(before, now)?;
            let spent = process_times(before, now).get("mfsmaster").copied().unwrap_or(0.0);
            Some(100.0 * spent / own_time(before, now))
        });
        MasterUsage {
            node: active.clone(),
            // Its own figure is that of the last minute.
            processor_percent: measured.unwrap_or(told.info.cpu_system_percent + told.info.cpu_user_percent),
            memory_bytes: told.info.memory,
            operations_per_second: total(clients.iter().map(|client| &client.operations_per_second)),
            copied_last_minute: told.copied,
            deleted_last_minute: told.deleted,
            snapshot_files_last_minute: None,
        }
    });
    Usage { master, clients, disks: disks(&now.disks), resync: resync(now, &nodes), nodes, unknown: now.unknown.clone() }
}

/// `sum` gives -0 for nothing, and so it would be printed.
fn total<'a>(rates: impl Iterator<Item = &'a f64>) -> f64 {
    rates.fold(0.0, |sum, rate| sum + rate)
}

/// Seconds that each of its processors had between two looks: a virtual machine may get little of the time that passes.
fn own_time(before: &Load, now: &Load) -> f64 {
    ((now.passed - now.stolen) - (before.passed - before.stolen)).max(0.01) / f64::from(now.processors.max(1))
}

/// Seconds between two looks at a node; `None` when it was started again meanwhile.
fn span(before: &Load, now: &Load) -> Option<f64> {
    Some(now.uptime - before.uptime).filter(|seconds| *seconds > 0.1)
}

/// Processor time between two looks, by the names of the processes.
fn process_times<'a>(before: &Load, now: &'a Load) -> BTreeMap<&'a str, f64> {
    let mut times = BTreeMap::new();
    for (pid, (name, time)) in &now.processes {
        *times.entry(name.as_str()).or_default() += (time - before.processes.get(pid).map_or(0.0, |(_, before)| *before)).max(0.0);
    }
    times
}

fn node(name: &str, before: &Load, now: &Load) -> Option<NodeUsage> {
    let seconds = span(before, now)?;
    let own = own_time(before, now);
    let of_all = |spent: f64| (100.0 * spent / own / f64::from(now.processors.max(1))).clamp(0.0, 100.0);
    let grown = |count: fn(&Load) -> u64| count(now).saturating_sub(count(before));
    let share = |part: u64, whole: u64| if whole < FEW_SEGMENTS { 0.0 } else { 100.0 * part as f64 / whole as f64 };
    let times = process_times(before, now).into_iter().map(|(name, spent)| (name.to_owned(), 100.0 * spent / own));
    Some(NodeUsage {
        node: name.to_owned(),
        processors: now.processors,
        busy_percent: of_all(now.busy - before.busy),
        waiting_percent: of_all(now.waiting - before.waiting),
        swapped_pages_per_second: (grown(|l| l.swapped_in) + grown(|l| l.swapped_out)) as f64 / seconds,
        lost_out_percent: share(grown(|l| l.tcp.sent_again), grown(|l| l.tcp.sent)),
        lost_in_percent: share(grown(|l| l.tcp.out_of_order), grown(|l| l.tcp.received)),
        sent_bytes_per_second: grown(|l| l.interfaces.values().map(|(_, sent)| sent).sum()) as f64 / seconds,
        received_bytes_per_second: grown(|l| l.interfaces.values().map(|(received, _)| received).sum()) as f64 / seconds,
        process: times.max_by(|a, b| a.1.total_cmp(&b.1)).filter(|(_, percent)| *percent >= 1.0),
    })
}

fn clients(cluster: &Cluster, before: &Sample, now: &Sample) -> Vec<ClientUsage> {
    let (Some((earlier, then)), Some((later, told))) = (&before.master, &now.master) else { return Vec::new() };
    let seconds = (later - earlier).max(0.1);
    let known: BTreeMap<u32, _> = then.sessions.iter().map(|(session, operations)| (session.id, operations)).collect();
    let none = crate::protocol::Operations::default();
    let mut all: Vec<(f64, ClientUsage)> = Vec::new();
    for (session, operations) in told.sessions.iter().filter(|(s, _)| s.connections > 0 && s.mount_point != ADMIN_MOUNT) {
        // One that came meanwhile had asked for nothing; counters that fit nothing say nothing.
        let grown = operations.since(known.get(&session.id).copied().unwrap_or(&none)).unwrap_or_default();
        let operations: BTreeMap<String, f64> = grown.into_iter().map(|(kind, count)| (kind.to_owned(), count as f64 / seconds)).collect();
        let node = node_at(cluster, now, session.address);
        let mounts = node.and_then(|node| Some((before.loads.get(node)?, now.loads.get(node)?)));
        let mount = mounts.and_then(|(b, n)| Some((b.mounts.get(&session.mount_point)?, n.mounts.get(&session.mount_point)?, span(b, n)?)));
        let rate = |count: fn(&MountLoad) -> Option<u64>| {
            let (before, now, seconds) = mount?;
            Some(count(now)?.checked_sub(count(before)?)? as f64 / seconds)
        };
        let processor = || {
            let (loads, (_, mount, _)) = (mounts?, mount?);
            let time = |load: &Load| load.processes.get(&u32::try_from(mount.pid?).ok()?).map(|(_, time)| *time);
            Some(100.0 * (time(loads.1)? - time(loads.0).unwrap_or(0.0)).max(0.0) / own_time(loads.0, loads.1))
        };
        let operations_per_second = total(operations.values());
        let work = operations_per_second + rate(|m| m.from_master).unwrap_or(0.0) / BYTES_OF_OPERATION;
        let usage = ClientUsage {
            client: node.cloned().unwrap_or_else(|| session.address.to_string()),
            mount: session.mount_point.clone(),
            folder: session.folder.clone(),
            tenant: tenant(cluster, session),
            operations_per_second,
            operations,
            master_work_percent: 0.0,
            processor_percent: processor(),
            bytes_per_second: rate(|m| m.bytes),
            ping_milliseconds: mount.and_then(|(_, now, _)| now.ping).map(|micros| micros as f64 / 1000.0),
            programs: Vec::new(),
        };
        all.push((work, usage));
    }
    let sum: f64 = all.iter().map(|(work, _)| work).sum();
    all.sort_by(|(a, _), (b, _)| b.total_cmp(a));
    let share = |(work, usage)| ClientUsage { master_work_percent: if sum > IDLE { 100.0 * work / sum } else { 0.0 }, ..usage };
    all.into_iter().map(share).collect()
}

/// The name of the node that has an address.
fn node_at<'a>(cluster: &'a Cluster, now: &Sample, address: Ipv4Addr) -> Option<&'a String> {
    let is_primary = |name: &str| now.drbd.get(name).is_some_and(|drbd| drbd.role == DrbdRole::Primary);
    cluster.nodes.iter().find(|n| n.address == address || (address == cluster.vip.address && is_primary(&n.name))).map(|n| &n.name)
}

/// The tenant whose folder a session has mounted.
fn tenant(cluster: &Cluster, session: &Session) -> Option<String> {
    let of = cluster.tenants.iter().find(|tenant| below(&session.folder, &tenant.folder).is_some());
    of.map(|tenant| tenant.name.clone())
}

/// A kind of operation, and how long it took.
type Kind = (&'static str, fn(&Disk) -> Timed);

fn disks(all: &BTreeMap<String, Vec<Disk>>) -> Vec<DiskUsage> {
    const KINDS: [Kind; 3] = [("read", |d| d.work.read), ("write", |d| d.work.write), ("fsync", |d| d.work.fsync)];
    let milliseconds = |timed: Timed| timed.average().filter(|_| timed.count >= FEW_OPERATIONS).map(|micros| micros as f64 / 1000.0);
    let every: Vec<(&String, &Disk)> = all.iter().flat_map(|(node, disks)| disks.iter().map(move |disk| (node, disk))).collect();
    // In order, once for all disks.
    let sorted = KINDS.map(|(_, timed)| {
        let mut times: Vec<f64> = every.iter().filter_map(|(_, disk)| milliseconds(timed(disk))).collect();
        times.sort_by(f64::total_cmp);
        times
    });
    let slower = |disk: &Disk| {
        let compared = KINDS.iter().zip(&sorted).filter_map(|((operation, timed), all)| {
            // One stall that took most of the time makes no slow disk.
            let own = milliseconds(timed(disk)).filter(|_| u64::from(timed(disk).longest) <= timed(disk).sum / 2)?;
            // The one in the middle of the others.
            let (middle, own_place) = ((all.len() - 1) / 2, all.partition_point(|time| *time < own));
            let others = *all.get(if middle < own_place { middle } else { middle + 1 })?;
            Some(Slower {
                operation: (*operation).to_owned(),
                times: own / others.max(0.1),
                milliseconds: own,
                others_milliseconds: others,
            })
        });
        // By the time that programs lose, not by the factor: a cache answers in microseconds.
        let lost = |slower: &Slower| slower.milliseconds - slower.others_milliseconds;
        compared.max_by(|a, b| lost(a).total_cmp(&lost(b))).filter(|slower| slower.times > 1.0)
    };
    let row = |(node, disk): &(&String, &Disk)| DiskUsage {
        node: (*node).clone(),
        path: disk.path.trim_end_matches('/').to_owned(),
        read_milliseconds: milliseconds(disk.work.read),
        write_milliseconds: milliseconds(disk.work.write),
        fsync_milliseconds: milliseconds(disk.work.fsync),
        longest_milliseconds: KINDS.iter().map(|(_, timed)| f64::from(timed(disk).longest) / 1000.0).fold(0.0, f64::max),
        bytes_per_second: (disk.work.bytes_read + disk.work.bytes_written) as f64 / 60.0,
        slower: slower(disk),
    };
    let mut rows: Vec<DiskUsage> = every.iter().map(row).collect();
    rows.sort_by(|a, b| b.latency().total_cmp(&a.latency()));
    rows
}

impl DiskUsage {
    /// The longest of its average times, milliseconds.
    pub fn latency(&self) -> f64 {
        [self.read_milliseconds, self.write_milliseconds, self.fsync_milliseconds].into_iter().flatten().fold(0.0, f64::max)
    }
}

fn resync(now: &Sample, nodes: &[NodeUsage]) -> Option<Resync> {
    let (from, drbd) = now.drbd.iter().find(|(_, drbd)| drbd.connection == Connection::SyncSource)?;
    let sync = drbd.sync.as_ref()?;
    let bytes_per_second = sync.speed_kib_s.unwrap_or(0) as f64 * 1024.0;
    let sent = nodes.iter().find(|node| node.node == *from).map_or(0.0, |node| node.sent_bytes_per_second);
    let network_percent = if sent > 0.0 { (100.0 * bytes_per_second / sent).min(100.0) } else { 0.0 };
    Some(Resync { from: from.clone(), done_percent: sync.percent, bytes_per_second, network_percent })
}

/// What a client's programs do, by process and user: the busiest first. Folders are still inodes.
pub fn programs(rows: &[Doing]) -> Vec<Program> {
    let mut programs: BTreeMap<(&str, &str), Program> = BTreeMap::new();
    // The most frequent operation comes first.
    for row in rows {
        let program = programs.entry((&row.process, &row.user)).or_insert_with(|| Program {
            process: row.process.clone(),
            user: row.user.clone(),
            operation: row.operation.clone(),
            ..Program::default()
        });
        program.inodes.extend(row.inodes.iter().map(|inode| (*inode, row.is_in_folder())));
        program.operations_per_second += row.operations;
        program.bytes_per_second += row.bytes;
    }
    let mut programs: Vec<Program> = programs.into_values().collect();
    let weight = |program: &Program| program.operations_per_second + program.bytes_per_second / 65536.0;
    programs.sort_by(|a, b| weight(b).total_cmp(&weight(a)));
    programs.truncate(5);
    programs
}

/// The folder that holds all of these paths, each with whether it is a folder itself. Those above another one are only the way there.
pub fn common_folder<'a>(paths: impl Iterator<Item = (&'a str, bool)>) -> Option<String> {
    let parts = |(path, is_folder): (&'a str, bool)| {
        let folder = if is_folder { path } else { path.rsplit_once('/').map_or("", |(folder, _)| folder) };
        folder.split('/').filter(|part| !part.is_empty()).collect::<Vec<_>>()
    };
    let all: Vec<Vec<&str>> = paths.map(parts).collect();
    let deepest = all.iter().filter(|one| !all.iter().any(|other| other.len() > one.len() && other.starts_with(one))).cloned();
    let common = deepest.reduce(|a, b| a.into_iter().zip(b).take_while(|(a, b)| a == b).map(|(a, _)| a).collect())?;
    Some(format!("/{}", common.join("/")))
}

#[cfg(test)]
#[path = "usage_tests.rs"]
mod tests;
