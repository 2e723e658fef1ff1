//! Explains why chunks lack replicas, and whether waiting helps. Findings, preflight checks and
//! waits all use it. Start with [`find_replication_obstacle`].

use moosefs::protocol::{
    ChunkLoop, ChunkPlacement, ChunkserverDisk, ChunkserverInfo, MaintenanceMode, MasterReport,
    StorageClass,
};

use super::ClusterReport;
use super::replicas::{Shortfall, ShortfallCause, find_shortfall};
use crate::inventory::model::NodeRole;
use crate::plural::format_count;

/// Something that keeps the master from creating the missing replicas.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct ReplicationObstacle {
    /// The obstacle and its remedy.
    pub explanation: String,
    /// Whether it lasts until somebody changes the cluster or the classes.
    pub is_permanent: bool,
}

/// Returns what keeps the master from creating the missing replicas, or `None` if nothing is known
/// to.
pub fn find_replication_obstacle(
    report: &ClusterReport,
    master_report: &MasterReport,
) -> Option<ReplicationObstacle> {
    if let Some(explanation) = explain_maintenance_delay(report, master_report) {
        return Some(ReplicationObstacle { explanation, is_permanent: false });
    }

    let shortfall = find_shortfall_of_incomplete_chunks(master_report)?;
    let name = |server: &ChunkserverInfo| report.chunkserver_name(server);
    let is_permanent = match &shortfall.cause {
        ShortfallCause::TooFewChunkservers(_) | ShortfallCause::Labels => true,
        ShortfallCause::Unavailable(servers) => {
            servers.iter().all(|server| has_only_dead_disks(report, server))
        }
    };
    Some(ReplicationObstacle { explanation: shortfall.explain(&name), is_permanent })
}

/// Explains what keeps the master from creating the missing replicas, or else what it was seen to
/// do.
pub fn explain_replication(report: &ClusterReport, master_report: &MasterReport) -> String {
    if let Some(obstacle) = find_replication_obstacle(report, master_report) {
        return obstacle.explanation;
    }

    let progress = describe_last_chunk_loop(master_report);
    match join_names(report, master_report, |server| !server.connected) {
        offline if offline.is_empty() => format!("all chunkservers are connected: {progress}"),
        offline => format!("bring {offline} back; otherwise {progress}"),
    }
}

/// Returns the remedy for a command that is refused because chunks lack replicas.
pub fn incomplete_chunks_fix(report: &ClusterReport) -> String {
    match report.master_report() {
        None => "see `mfsctl status`".to_owned(),
        Some(master_report) if master_report.chunks.all.missing > 0 => {
            missing_chunks_fix(report, master_report).to_owned()
        }
        Some(master_report) => format!(
            "{}; run this again when `mfsctl status` shows no chunk under goal",
            explain_replication(report, master_report)
        ),
    }
}

/// Returns the remedy for missing chunks. It advises a repair only when all chunkservers are
/// connected and their chunks are counted.
pub fn missing_chunks_fix(report: &ClusterReport, master_report: &MasterReport) -> &'static str {
    let disks =
        || report.with_role(NodeRole::Chunkserver).filter_map(|node| node.disks.as_ref()).flatten();
    // As after each start of mfsmaster, and after a power cut.
    let counting = !master_report.chunks.progress.is_settled() || disks().any(|disk| disk.scanning);

    if master_report.chunkservers.iter().any(|s| !s.connected) {
        "bring the missing chunkservers back; do not repair or delete files before all of them are \
         connected"
    } else if counting {
        "all chunkservers are connected, but not all of their chunks are counted yet: check again \
         in a minute; do not repair or delete files until then"
    } else if disks().any(is_dead) {
        "the chunks may be on the damaged disks: bring those back first; only if they are lost for \
         good, `mfsctl file repair --all` lists the damaged files, and asks before it discards \
         their chunks"
    } else {
        "all chunkservers are connected: `mfsctl file repair --all` lists the damaged files, and \
         asks before it recovers or discards their chunks"
    }
}

/// Describes how many replicas mfsmaster created in its last check of all chunks.
pub fn describe_last_chunk_loop(master_report: &MasterReport) -> String {
    match master_report.optional_stats.chunk_loop {
        Some(ChunkLoop { ended: Some(_), copied: 0, .. }) => {
            "mfsmaster created no replica in its last check of all chunks, which takes 5 minutes \
             or more; if the count is unchanged after the next one, run `mfsctl doctor`"
                .to_owned()
        }
        Some(ChunkLoop { ended: Some(_), copied, .. }) => {
            format!(
                "wait for mfsmaster's next check of all chunks, which takes 5 minutes or more; it \
                 created {} in the last one",
                format_count(copied, "replica")
            )
        }
        _ => "wait for mfsmaster's first check of all chunks, which takes 5 minutes or more"
            .to_owned(),
    }
}

/// Explains which chunkserver's maintenance mode delays the replication.
fn explain_maintenance_delay(
    report: &ClusterReport,
    master_report: &MasterReport,
) -> Option<String> {
    // mfsmaster only delays replication while every disconnected server is in maintenance (csdb.c).
    // A connected server in maintenance just gets no new copies.
    let servers = &master_report.chunkservers;
    if servers.iter().any(|s| !s.connected && s.maintenance == MaintenanceMode::Off) {
        return None;
    }

    // mfsmaster treats a clean stop as a maintenance of half an hour.
    let was_stopped = |s: &&ChunkserverInfo| {
        !s.connected && matches!(s.maintenance, MaintenanceMode::Temporary(_))
    };
    let stopped = join_names(report, master_report, was_stopped);
    if !stopped.is_empty() {
        let start = start_chunkservers_advice(report, servers.iter().filter(was_stopped));
        return Some(format!(
            "no replicas are created yet because {stopped} was stopped cleanly: {start}"
        ));
    }

    let is_in_maintenance = |s: &&ChunkserverInfo| s.maintenance != MaintenanceMode::Off;
    let in_maintenance = join_names(report, master_report, is_in_maintenance);
    let what = if servers.iter().all(|server| server.connected) {
        format!("created on {in_maintenance} while it")
    } else {
        format!("created while {in_maintenance}")
    };
    let commands = end_maintenance_commands(report, servers.iter().filter(is_in_maintenance));
    (!in_maintenance.is_empty())
        .then(|| format!("no replicas are {what} is in maintenance: {commands}"))
}

/// Returns the shortfall of a class whose chunks lack replicas, or would without the disks that are
/// marked for removal.
fn find_shortfall_of_incomplete_chunks(master_report: &MasterReport) -> Option<Shortfall> {
    let is_incomplete = |class: &&StorageClass| {
        class.under > 0 || (master_report.chunks.needs_marked_disks && class.is_used())
    };
    let listed = master_report.optional_stats.classes.iter().flatten().filter(is_incomplete);

    // The classes may be unknown, and every chunk that lacks a replica needs at least two.
    let goal = find_highest_unmet_goal(master_report).clamp(2, 9).to_string();
    let of_goal = ChunkPlacement::parse(&goal).ok().map(|on| StorageClass::new(goal, on));

    let shortfalls = listed.chain(&of_goal);
    shortfalls
        .filter_map(|class| find_shortfall(class, &master_report.chunkservers))
        .find(Shortfall::lacks_replicas)
}

/// Returns the highest goal among the chunks that lack copies, or 0 if there are none.
fn find_highest_unmet_goal(master_report: &MasterReport) -> usize {
    let mut rows = master_report.chunks.table.iter().enumerate();
    rows.rposition(|(goal, row)| row.iter().take(goal).skip(1).any(|count| *count > 0)).unwrap_or(0)
}

fn has_only_dead_disks(report: &ClusterReport, server: &ChunkserverInfo) -> bool {
    let disks = report.chunkserver_with_entry(server).and_then(|known| known.node.disks.as_ref());
    server.connected && disks.is_some_and(|disks| !disks.is_empty() && disks.iter().all(is_dead))
}

fn is_dead(disk: &ChunkserverDisk) -> bool {
    disk.damaged || disk.invalid
}

fn join_names(
    report: &ClusterReport,
    master_report: &MasterReport,
    is_selected: impl Fn(&&ChunkserverInfo) -> bool,
) -> String {
    let selected = master_report.chunkservers.iter().filter(is_selected);
    Vec::from_iter(selected.map(|server| report.name_of(server.address))).join(", ")
}

/// Returns the commands that end the maintenance mode of these chunkservers. mfsctl only handles
/// those in the inventory; the others need `mfscli`.
pub(super) fn end_maintenance_commands<'a>(
    report: &ClusterReport,
    servers: impl Iterator<Item = &'a ChunkserverInfo>,
) -> String {
    let mut managed = Vec::new();
    let mut unmanaged = Vec::new();
    for server in servers {
        let name = report.name_of(server.address);
        match report.node(&name) {
            Some(_) if managed.contains(&name) => {}
            Some(_) => managed.push(name),
            None => unmanaged.push(format!(
                "`mfscli -H {} -CM0/{}/{}` on a master",
                report.vip, server.registered_address, server.port
            )),
        }
    }
    let mfsctl_command =
        (!managed.is_empty()).then(|| format!("`mfsctl maintenance off {}`", managed.join(" ")));
    mfsctl_command.into_iter().chain(unmanaged).collect::<Vec<_>>().join("; ")
}

/// Returns advice on how to start these stopped chunkservers. mfsctl only starts those in the
/// inventory.
fn start_chunkservers_advice<'a>(
    report: &ClusterReport,
    servers: impl Iterator<Item = &'a ChunkserverInfo>,
) -> String {
    let (managed, unmanaged): (Vec<String>, Vec<String>) = servers
        .map(|server| report.name_of(server.address))
        .partition(|name| report.node(name).is_some());
    let mfsctl_command =
        (!managed.is_empty()).then(|| format!("`mfsctl start {}`", managed.join(" ")));
    let unmanaged = (!unmanaged.is_empty())
        .then(|| format!("start the chunkserver on {}", unmanaged.join(" and on ")));
    mfsctl_command.into_iter().chain(unmanaged).collect::<Vec<_>>().join("; ")
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::health::testing::healthy_report;

    /// Returns a cluster whose class has three replicas, and in which node5 reports no space.
    fn report_without_space_on_node5() -> ClusterReport {
        let mut report = healthy_report();
        let master_report = report.master_report_mut();
        let three = StorageClass::new("3", ChunkPlacement::parse("3").unwrap());
        master_report.optional_stats.classes = Some(vec![StorageClass { under: 9, ..three }]);
        master_report.chunks.all.undergoal = 9;
        master_report.chunkservers[2].total = 0;
        report
    }

    fn obstacle(report: &ClusterReport) -> ReplicationObstacle {
        find_replication_obstacle(report, report.master_report().unwrap()).unwrap()
    }

    #[test]
    fn a_dead_only_disk_is_a_permanent_obstacle_but_a_scan_is_not() {
        let mut report = report_without_space_on_node5();
        let disks = report.node_mut("node5").disks.as_mut().unwrap();
        disks.iter_mut().for_each(|disk| disk.scanning = true);
        assert!(!obstacle(&report).is_permanent);

        let disks = report.node_mut("node5").disks.as_mut().unwrap();
        disks.iter_mut().for_each(|disk| (disk.scanning, disk.damaged) = (false, true));
        assert!(obstacle(&report).is_permanent);

        let fix = incomplete_chunks_fix(&report);
        assert!(fix.contains("node5 is without a usable disk: give node5 a working disk"), "{fix}");
    }

    #[test]
    fn advice_does_not_wait_for_lost_chunks() {
        let mut report = healthy_report();
        report.master_report_mut().chunks.all.endangered = 2;
        assert!(incomplete_chunks_fix(&report).contains("run this again when"));

        report.master_report_mut().chunks.all.missing = 1;
        assert!(incomplete_chunks_fix(&report).contains("`mfsctl file repair --all`"));

        report.master_report_mut().chunks.progress.connecting = true;
        assert!(incomplete_chunks_fix(&report).contains("do not repair"));
    }
}
