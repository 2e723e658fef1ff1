//! The health rule for missing and under-replicated chunks: [`check_chunks`].

use ::moosefs::protocol::{ChunkLoop, ChunkserverInfo, MaintenanceMode, MasterReport};
use jobs::problems;

use super::super::catalogue::moosefs;
use super::super::{CLUSTER, ClusterReport, Findings};
use super::chunkservers::end_maintenance_commands;
use super::shared::definition_of;
use crate::inventory::model::NodeRole;
use crate::plural::format_count;

/// Reports chunks that are missing, endangered, below their goal or kept in one copy only, and
/// counters that have not settled.
pub fn check_chunks(report: &ClusterReport, findings: &mut Findings) {
    let Some(master_report) = report.master_report() else { return };
    let totals = &master_report.chunks.all;
    if !master_report.chunks.progress.is_settled() {
        let message = "chunkservers are connecting or disconnecting: the master is still counting \
                       chunks";
        findings.add(&moosefs::CHUNKS_COUNTING, CLUSTER, message, "settled counters");
    }

    if let Some(problem) = problems::check_missing_chunks(totals) {
        let message = problem.message + &missing_files_hint(master_report);
        let fix = missing_chunks_fix(report, master_report);
        findings.add_with_fix(definition_of(problem.kind), CLUSTER, message, "0 missing", fix);
    }

    if let Some(problem) = problems::check_endangered_chunks(totals) {
        let fix = format!(
            "do not stop any chunkserver now; {}",
            explain_replication_progress(report, master_report)
        );
        findings.add_with_fix(
            definition_of(problem.kind),
            CLUSTER,
            problem.message,
            "0 endangered",
            fix,
        );
    }

    if totals.undergoal > 0 {
        let message =
            format!("{} fewer replicas than the goal", format_count(totals.undergoal, "chunk has"));
        findings.add_with_fix(
            &moosefs::CHUNKS_UNDERGOAL,
            CLUSTER,
            message,
            "0 under goal",
            explain_replication_progress(report, master_report),
        );
    }

    if totals.single_copy > 0 {
        let message = format!(
            "{} goal 1, and cannot be read while the only replica is offline",
            format_count(totals.single_copy, "chunk has")
        );
        findings.add(
            &moosefs::CHUNKS_SINGLE,
            CLUSTER,
            message,
            "2 or more replicas of every chunk",
        );
    }

    if totals.below_goal() == 0 {
        findings.add_ok(
            CLUSTER,
            format!("{}, fully replicated", format_count(totals.live_chunks(), "chunk")),
            "0 missing, endangered or under goal",
        );
    }
}

/// Returns the end of the message about missing chunks, which says how to find the affected files.
fn missing_files_hint(master_report: &MasterReport) -> String {
    match master_report.optional_stats.missing_files.first() {
        Some(file) => format!(", among them {file}; `mfsctl file check` names all"),
        // Only files in the trash.
        None if master_report.optional_stats.missing.as_ref().is_some_and(|m| m.listed > 0) => {
            "; `mfsctl file check` names them".to_owned()
        }
        None => "; `mfsctl file check /` names them".to_owned(),
    }
}

/// Returns the remedy for missing chunks. It advises a repair only when all chunkservers are
/// connected and their chunks are counted.
fn missing_chunks_fix(report: &ClusterReport, master_report: &MasterReport) -> &'static str {
    let mut disks =
        report.with_role(NodeRole::Chunkserver).filter_map(|node| node.disks.as_ref()).flatten();
    // As after each start of mfsmaster, and after a power cut.
    let counting = !master_report.chunks.progress.is_settled() || disks.any(|disk| disk.scanning);

    if master_report.chunkservers.iter().any(|s| !s.connected) {
        "bring the missing chunkservers back; do not repair or delete files before all of them are \
         connected"
    } else if counting {
        "all chunkservers are connected, but not all of their chunks are counted yet: check again \
         in a minute; do not repair or delete files until then"
    } else {
        "all chunkservers are connected: `mfsctl file repair --all` lists the damaged files, and \
         asks before it recovers or discards their chunks"
    }
}

/// Explains whether the master is making the missing copies by itself, or what prevents that and
/// how to fix it.
fn explain_replication_progress(report: &ClusterReport, master_report: &MasterReport) -> String {
    let names = |predicate: &dyn Fn(&&ChunkserverInfo) -> bool| {
        master_report
            .chunkservers
            .iter()
            .filter(predicate)
            .map(|s| report.name_of(s.address))
            .collect::<Vec<_>>()
            .join(", ")
    };

    let disconnected = names(&|s| !s.connected);
    // mfsmaster treats a clean stop as a maintenance of half an hour.
    let was_stopped = |s: &&ChunkserverInfo| {
        !s.connected && matches!(s.maintenance, MaintenanceMode::Temporary(_))
    };
    let is_in_maintenance =
        |s: &&ChunkserverInfo| s.maintenance != MaintenanceMode::Off && !was_stopped(s);
    let stopped = names(&was_stopped);
    let in_maintenance = names(&is_in_maintenance);

    // mfsmaster only delays replication while every disconnected server is in maintenance (csdb.c).
    // A connected server in maintenance just gets no new copies.
    let is_delayed = master_report
        .chunkservers
        .iter()
        .all(|s| s.connected || s.maintenance != MaintenanceMode::Off);

    // A copy needs a server that has none yet.
    let accepting = master_report.chunkservers.iter().filter(|s| s.accepts_copies()).count();
    let highest_unmet_goal = find_highest_unmet_goal(master_report);
    let servers = master_report.chunkservers.len();

    if is_delayed && !stopped.is_empty() {
        let stopped_servers = master_report.chunkservers.iter().filter(was_stopped);
        let start = start_chunkservers_advice(report, stopped_servers);
        format!("no replicas are created yet because {stopped} was stopped cleanly: {start}")
    } else if is_delayed && !in_maintenance.is_empty() {
        let what = if disconnected.is_empty() {
            format!("created on {in_maintenance} while it")
        } else {
            format!("created while {in_maintenance}")
        };
        let affected_servers = master_report.chunkservers.iter().filter(is_in_maintenance);
        let commands = end_maintenance_commands(report, affected_servers);
        format!("no replicas are {what} is in maintenance: {commands}")
    } else if accepting < 2 {
        format!(
            "no replicas can be created: {} free space, two \
             are needed; bring one back or add one",
            format_count(accepting, "connected chunkserver has")
        )
    } else if !disconnected.is_empty() {
        format!(
            "replicas are being created on the connected chunkservers; bring {disconnected} back"
        )
    } else if highest_unmet_goal > servers {
        format!(
            "some files need {}, each on a different chunkserver, but \
             the cluster has {servers}: add a chunkserver, or lower the goal (`mfsctl goal set \
             {servers} PATH --recursive`)",
            format_count(highest_unmet_goal, "replica")
        )
    } else {
        let done = describe_last_chunk_loop(master_report);
        format!("all chunkservers are connected and have free space: {done}")
    }
}

/// Returns the highest goal among the chunks that lack copies, or 0 if there are none.
fn find_highest_unmet_goal(master_report: &MasterReport) -> usize {
    let mut rows = master_report.chunks.table.iter().enumerate();
    rows.rposition(|(goal, row)| row.iter().take(goal).skip(1).any(|count| *count > 0)).unwrap_or(0)
}

/// Describes how many replicas mfsmaster created in its last check of all chunks.
fn describe_last_chunk_loop(master_report: &MasterReport) -> String {
    match master_report.optional_stats.chunk_loop {
        Some(ChunkLoop { ended: Some(_), copied: 0, .. }) => {
            "but mfsmaster created no replica in its last check of all chunks; if the count is \
             unchanged after the next check, see `mfsctl logs` and the chunkservers' disks"
                .to_owned()
        }
        Some(ChunkLoop { ended: Some(_), copied, .. }) => {
            format!("mfsmaster creates the replicas, {copied} in its last check of all chunks")
        }
        _ => "mfsmaster creates the replicas during its regular check of all chunks (every 300 s \
              or more)"
            .to_owned(),
    }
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
