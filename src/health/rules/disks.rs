//! Health rules for the chunkservers' disks ([`check_chunkserver_disks`]) and the space on them
//! ([`check_cluster_space`]).

use ::moosefs::protocol::files::CHUNK_SIZE;
use ::moosefs::protocol::{ChunkserverDisk, ChunkserverInfo};
use jobs::problems::{self, SPACE_CRITICAL_PERCENT, SPACE_WARNING_PERCENT};

use remote::shell::shell_quote;

use super::super::catalogue::moosefs;
use super::super::local::configured_disk_paths;
use super::super::{CLUSTER, ChunkserverView, ClusterReport, Findings, NodeView};
use super::identity;
use super::shared::definition_of;
use crate::fact::capability::INVALID_DISKS;
use crate::inventory::model::NodeRole;
use crate::plural::format_count;

/// The number of reads per hour that makes their average time meaningful. On a disk that was spun
/// down, a few reads take seconds.
const MIN_READS_FOR_AVERAGE: u32 = 1000;
/// An average read time that a healthy disk only reaches with about a hundred reads queued.
const SLOW_READ_MS: u64 = 1000;
/// The expected state in the findings about disks.
const ALL_DISKS_OK: &str = "every disk ok";

/// Reports chunkserver disks that are damaged, had I/O errors, are being scanned or emptied, are
/// very slow, are unused, or whose state is unknown.
pub fn check_chunkserver_disks(report: &ClusterReport, findings: &mut Findings) {
    let slow = find_slow_disk(report);
    for node in report.with_role(NodeRole::Chunkserver) {
        let Some(disks) = &node.disks else {
            if let Some(reason) = &node.disks_unknown_reason {
                let message = problems::disks_unknown(reason).message;
                findings.add(&moosefs::DISKS_UNKNOWN, &node.name, message, ALL_DISKS_OK);
            }
            continue;
        };

        for disk in disks {
            check_disk_state(report, node, disks, disk, slow, findings);
        }
        for server in
            report.chunkservers_of(node).filter(|server| server.is_running() != Some(false))
        {
            check_unused_disks(server, disks, findings);
        }
        findings.add_ok_if_none(
            &node.name,
            format!("{} ok", format_count(disks.len(), "disk")),
            ALL_DISKS_OK,
        );
    }
}

/// Reports the most serious problem of `disk`, which is one of the node's `disks`. `slow` is the
/// result of [`find_slow_disk`].
fn check_disk_state(
    report: &ClusterReport,
    node: &NodeView,
    disks: &[ChunkserverDisk],
    disk: &ChunkserverDisk,
    slow: Option<(&ChunkserverDisk, u64)>,
    findings: &mut Findings,
) {
    let message = format!("disk {} is {}", disk.path, disk.state_label());

    if let Some(problem) = problems::check_disk(disk) {
        let definition = definition_of(problem.kind);
        let fix = damaged_disk_fix(report, node, disk).replace("NODE", &node.name);
        let fix = report.advice_for_disk(node, &disk.path, &fix);
        findings.add_with_fix(definition, &node.name, problem.message, ALL_DISKS_OK, fix);
    } else if let Some(error) = disk.last_error {
        let time = jiff::Timestamp::from_second(error.time.into()).unwrap_or_default();
        let message = format!(
            "disk {} had an I/O error at {}, on chunk {:016X}",
            disk.path,
            time.strftime("%F %R UTC"),
            error.chunk
        );
        let fix = moosefs::DISK_ERROR.fix_for_node(&node.name) + restart_caveat(report);
        let fix = report.advice_for_disk(node, &disk.path, &fix);
        findings.add_with_fix(&moosefs::DISK_ERROR, &node.name, message, ALL_DISKS_OK, fix);
    } else if disk.marked_for_removal && !disk.scanning {
        // The removal mark stays if no mfsctl run waits for the removal to finish.
        let fix = unfinished_removal_fix(node, disks, disk);
        findings.add_with_fix(&moosefs::DISK_BUSY, &node.name, message, ALL_DISKS_OK, fix);
    } else if disk.scanning {
        findings.add(&moosefs::DISK_BUSY, &node.name, message, ALL_DISKS_OK);
    } else if let Some((_, others)) = slow.filter(|(slow, _)| std::ptr::eq(*slow, disk)) {
        let average = disk.earlier_reads.average_ms();
        let path = shell_quote(disk.path.trim_end_matches('/'));
        let message = format!(
            "a read from disk {path} takes {average} ms on average, from every other disk {others} \
             ms or less"
        );
        let first = if disks.len() > 1 { "" } else { "add another disk to the node, then " };
        let fix = format!(
            "check the disk (kernel log, SMART); if it is failing, {first}`mfsctl disk remove {} \
             {path}` moves its chunks elsewhere",
            node.name
        );
        findings.add_with_fix(&moosefs::DISK_SLOW, &node.name, message, ALL_DISKS_OK, fix);
    }
}

/// Returns the remedy for a disk that the chunkserver reports as damaged.
fn damaged_disk_fix(
    report: &ClusterReport,
    node: &NodeView,
    disk: &ChunkserverDisk,
) -> &'static str {
    let directory = node.facts.moosefs.disks.get(disk.path.trim_end_matches('/'));
    let current_size = directory.and_then(|directory| Some(directory.space?.total));

    if identity::was_resized(disk.total, current_size) {
        "only its size changed: run `systemctl restart moosefs-chunkserver` on the node"
    } else if needs_all_disks(report, node) {
        "see the chunkserver's log; replace the disk, or repair it and restart the chunkserver: \
         this version does not start while a disk cannot be used, unless that disk is commented \
         out in mfshdd.cfg"
    } else {
        "see `mfsctl logs NODE`; replace the disk (`mfsctl docs A disk of a chunkserver is failing \
         or dead`), or first repair it and then run `systemctl restart moosefs-chunkserver` on the node"
    }
}

/// Returns advice on how to finish or cancel the removal of a disk, or of the whole node if all of
/// its `disks` are marked for removal.
fn unfinished_removal_fix(
    node: &NodeView,
    disks: &[ChunkserverDisk],
    disk: &ChunkserverDisk,
) -> String {
    let (what, which) = match disks.iter().all(|disk| disk.marked_for_removal) {
        true => ("node", node.name.clone()),
        false => {
            ("disk", format!("{} {}", node.name, shell_quote(disk.path.trim_end_matches('/'))))
        }
    };
    format!(
        "`mfsctl {what} remove {which}` finishes its removal; `mfsctl {what} add {which}` cancels \
         it"
    )
}

/// Reports disks of the inventory that are not among the `disks` that the chunkserver uses.
fn check_unused_disks(server: ChunkserverView, disks: &[ChunkserverDisk], findings: &mut Findings) {
    let node = server.node;
    for path in server.expected_disks() {
        if disks.iter().any(|disk| disk.is_at(path)) {
            continue;
        }

        let is_configured = configured_disk_paths(&node.facts, server.definition)
            .any(|named| named == path)
            && node.local.as_ref().is_some_and(|l| !l.unmounted_disks.contains(path));
        // Before 3.0.104 a reload would delete the chunks of such a disk
        // (`capability::RELOAD_KEEPS_CHUNKS`).
        let damaged_disk = disks.iter().find(|d| d.damaged && d.chunks > 0);
        let fix = match (is_configured, damaged_disk) {
            (true, None) => format!(
                "run `systemctl reload {}` on the node; if the problem persists, see the chunkserver's log",
                server.definition.files().unit_name()
            ),
            (true, Some(other)) => {
                format!(
                    "repair {} first, and restart the chunkserver: a reload may delete the chunks \
                     of that disk",
                    other.path
                )
            }
            (false, _) => {
                format!("run `mfsctl provision --limit {} --only chunkservers`", node.name)
            }
        };

        findings.add_with_fix(
            &moosefs::DISK_UNUSED,
            &node.name,
            format!("disk {path} is not used by the {}", server.definition.noun()),
            "every disk of the inventory used",
            fix,
        );
    }
}

/// Returns the disk whose reads are far slower than those of all others although it is not busier,
/// together with the next slowest disk's average in milliseconds.
///
/// Only a single outlier counts, because several slow disks may just be busy or of another type
/// than the rest.
fn find_slow_disk(report: &ClusterReport) -> Option<(&ChunkserverDisk, u64)> {
    let all =
        report.with_role(NodeRole::Chunkserver).filter_map(|node| node.disks.as_ref()).flatten();
    let mut busy: Vec<&ChunkserverDisk> =
        all.filter(|disk| disk.earlier_reads.count >= MIN_READS_FOR_AVERAGE).collect();
    busy.sort_by_key(|disk| std::cmp::Reverse(disk.earlier_reads.average_ms()));
    let [slowest, next, _, ..] = busy[..] else { return None };

    let total_reads: u64 = busy.iter().map(|disk| u64::from(disk.earlier_reads.count)).sum();
    let average_reads = total_reads / busy.len() as u64;
    let is_busier_than_average = u64::from(slowest.earlier_reads.count) > average_reads;

    let next_slowest_ms = next.earlier_reads.average_ms();
    let limit = SLOW_READ_MS.max(10 * next_slowest_ms);
    // A disk that stalled briefly is slow in only one of the two periods. The few reads of one
    // minute vary, so their limit is lower to keep the finding from flapping.
    let is_slow = slowest.earlier_reads.average_ms() >= limit
        && slowest.last_minute_reads.average_ms() >= limit / 4;
    (is_slow && !is_busier_than_average).then_some((slowest, next_slowest_ms))
}

/// Returns a warning to append to advice to restart a chunkserver while chunks are endangered,
/// because it may hold their last copy. Otherwise returns an empty string.
pub fn restart_caveat(report: &ClusterReport) -> &'static str {
    let endangered =
        report.master_report().is_some_and(|master_report| master_report.chunks.all.endangered > 0);
    if endangered {
        "; not while chunks are endangered: their last replicas may be on this node"
    } else {
        ""
    }
}

/// Returns whether a chunkserver has several disks and a version that does not start if one of them
/// is unusable.
pub fn needs_all_disks(report: &ClusterReport, node: &NodeView) -> bool {
    !node.facts.has_capability(&INVALID_DISKS)
        && report.inventory_node(node).is_some_and(|node| node.disks.len() > 1)
}

/// Reports if the cluster's space is nearly used up, or if single chunkservers are full.
pub fn check_cluster_space(report: &ClusterReport, findings: &mut Findings) {
    let Some(master_report) = report.master_report() else { return };
    let Some(used) = problems::used_space_percent(&master_report.info) else { return };
    if let Some(problem) = problems::check_space(used) {
        let limit =
            if problem.kind.is_critical() { SPACE_CRITICAL_PERCENT } else { SPACE_WARNING_PERCENT };
        findings.add(
            definition_of(problem.kind),
            CLUSTER,
            problem.message,
            format!("below {limit} %"),
        );
    } else {
        findings.add_ok(
            CLUSTER,
            format!("{used:.0} % of the space is used"),
            format!("below {SPACE_WARNING_PERCENT} %"),
        );
    }

    for server in &master_report.chunkservers {
        if let Some(problem) = problems::check_chunkserver_space(server, used) {
            let name = report.name_of(server.address);
            let definition = definition_of(problem.kind);
            let fix = if is_filled_by_other_files(server) {
                other_files_fix(report, &name)
            } else {
                definition.fix_for_node(&name)
            };
            findings.add_with_fix(definition, &name, problem.message, "more than 1 % free", fix);
        }
    }
}

/// Returns the remedy for a chunkserver whose disks are filled by other files than chunks.
fn other_files_fix(report: &ClusterReport, node: &str) -> String {
    let disks = report.node(node).into_iter().flat_map(|node| node.disks.iter().flatten());
    let paths = Vec::from_iter(disks.map(|disk| shell_quote(disk.path.trim_end_matches('/'))));
    let paths = if paths.is_empty() { "DISK".to_owned() } else { paths.join(" ") };

    format!(
        "remove the other files that fill its disks: `du -xah -d1 {paths} | sort -h | tail` on \
         {node} lists the largest; keep MooseFS's directories 00 to FF, .chunkdb, .lock, .metaid and .write-intents; \
         the master notices the space within two minutes"
    )
}

/// Returns whether most of the used space would remain even if all chunks had the maximum size.
fn is_filled_by_other_files(server: &ChunkserverInfo) -> bool {
    u64::from(server.chunks) * CHUNK_SIZE < server.used / 2
}
