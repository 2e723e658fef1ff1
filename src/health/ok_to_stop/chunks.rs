//! Checks a stop of chunkservers: bounds for the effect on chunks, and whether the master
//! replicates meanwhile. The entry point is [`check_chunkserver_stop`].

use moosefs::protocol::{ChunkserverInfo, MaintenanceMode, MasterReport, ReleaseVersion};
use serde::Serialize;

use super::{CheckResult, StopImpact, StopRequest, join_or_none};
use crate::health::copy_loss::{self, CopyLoss};
use crate::health::preflight::{CheckName, classes};
use crate::health::replication::incomplete_chunks_fix;
use crate::health::{ClusterReport, NodeView};
use crate::inventory::model::NodeRole;
use crate::plural::{format_all, format_count};

/// How long the master does not replace the copies of a chunkserver that was stopped cleanly
/// (3.0.117 and 4.59.2).
const CLEAN_STOP_REPLICATION_DELAY_SECS: u32 = 1800;
/// The first version that delays replication after a clean stop.
const REPLICATION_DELAY_SINCE: ReleaseVersion = ReleaseVersion::new(3, 0, 75);

/// The lower and upper bound of a count that is not known exactly.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Default, Serialize)]
pub struct CountBounds {
    /// The lower bound, which holds however the chunks are distributed.
    #[serde(rename = "least")]
    pub min: u64,
    /// The upper bound.
    #[serde(rename = "most")]
    pub max: u64,
}

/// How many chunks would be affected while the chunkservers are stopped.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Default, Serialize)]
pub struct ChunksAtRisk {
    /// Chunks that cannot be read, because all their copies are on the stopped chunkservers.
    pub missing: CountBounds,
    /// Those of the missing chunks that have goal 1.
    pub single_copy: CountBounds,
    /// The upper bound for chunks that have a higher goal but only one copy left.
    #[serde(rename = "endangered_most")]
    pub max_endangered: u64,
    /// The upper bound for chunks below their goal, including the endangered ones.
    #[serde(rename = "undergoal_most")]
    pub max_undergoal: u64,
}

/// Evaluates the checks for the chunkservers that `request` stops, and records the effect on chunks
/// in `impact`. Returns no results if no chunkserver stops.
pub(super) fn check_chunkserver_stop(
    report: &ClusterReport,
    request: &StopRequest,
    impact: &mut StopImpact,
) -> Vec<CheckResult> {
    let stopping_nodes: Vec<&NodeView> =
        report.nodes.iter().filter(|n| request.stops_role(n, NodeRole::Chunkserver)).collect();
    let Some(master_report) = report.master_report() else {
        let fix = "see `mfsctl status`: while the master does not answer, it is not known which \
                   chunks the chunkservers have";
        let silent = CheckResult::inconclusive(
            "the MooseFS master does not answer",
            "0 missing, endangered or under goal",
            fix,
        )
        .with_name(CheckName::Chunks);
        return if stopping_nodes.is_empty() { Vec::new() } else { vec![silent] };
    };
    let is_stopped = |server: &ChunkserverInfo| {
        stopping_nodes.iter().any(|n| report.is_source_address(n, server.address))
    };
    let (affected, staying): (Vec<ChunkserverInfo>, Vec<ChunkserverInfo>) =
        master_report.chunkservers.iter().cloned().partition(is_stopped);
    impact.chunkservers_left = staying.iter().filter(|s| s.connected).count();
    if stopping_nodes.is_empty() {
        return Vec::new();
    }
    let stopping: Vec<&ChunkserverInfo> = affected.iter().filter(|s| s.connected).collect();
    // The copies of a chunkserver that is not running are already unavailable.
    let is_down = stopping_nodes.iter().all(|node| {
        report
            .chunkservers_of(node)
            .any(|server| server.is_running() == Some(false) && !server.is_connected())
    });
    let (risk, shared_note) =
        estimate_risk_by_machine(report, master_report, &stopping_nodes, &stopping);
    impact.chunks = Some(risk);
    impact.has_replicas_on_one_machine = shared_note.is_some();
    // The master delays replication while every disconnected server is in maintenance mode
    // (`csdb_replicate_undergoals`). A clean stop starts that mode.
    let other_is_disconnected =
        staying.iter().any(|s| !s.connected && s.maintenance == MaintenanceMode::Off);
    impact.replication_held_seconds = (!other_is_disconnected
        && master_report.version >= REPLICATION_DELAY_SINCE)
        .then_some(CLEAN_STOP_REPLICATION_DELAY_SECS);
    impact.in_maintenance = !other_is_disconnected
        && affected.iter().all(|s| s.maintenance == MaintenanceMode::On)
        && !stopping.is_empty();

    let mut results = vec![
        check_chunks_before_stop(report, master_report, is_down).with_name(CheckName::Chunks),
        check_other_chunkservers_connected(report, request).with_name(CheckName::OtherChunkservers),
    ];
    // A chunkserver that an operator has put into maintenance mode may be stopped at any moment.
    let maintenance_check =
        CheckResult::check_none_in_maintenance(report, staying.iter().filter(|s| s.connected))
            .with_name(CheckName::Maintenance);
    results.extend((!maintenance_check.passed).then_some(maintenance_check));
    results.push(
        check_no_chunk_unreadable(master_report, risk, shared_note)
            .with_name(CheckName::ChunksLost),
    );
    results.push(
        check_chunkservers_remain(master_report, &staying).with_name(CheckName::ChunkserversLeft),
    );
    results.push(check_no_disk_being_emptied(report, master_report).with_name(CheckName::Removal));
    results
}

/// Checks that no chunk is missing, endangered or below its goal before the stop. If the affected
/// chunkservers are already down (`is_down`), only missing chunks count.
fn check_chunks_before_stop(
    report: &ClusterReport,
    master_report: &MasterReport,
    is_down: bool,
) -> CheckResult {
    let totals = &master_report.chunks.all;
    let expected = "0 missing, endangered or under goal";
    if !master_report.chunks.progress.is_settled() {
        let fix = "try again in a few seconds: a chunkserver is connecting or disconnecting";
        return CheckResult::inconclusive("the master is still counting chunks", expected, fix);
    }

    let at_risk = format!("{} missing, {} endangered", totals.missing, totals.endangered);
    let measured = format!("{at_risk}, {} under goal", totals.undergoal);
    if is_down && totals.missing == 0 {
        return CheckResult::new(
            true,
            format!("{measured}; its chunkserver does not run"),
            "0 missing",
            "",
        );
    }

    CheckResult {
        stable_measurement: Some(at_risk),
        ..CheckResult::new(
            totals.below_goal() == 0,
            measured,
            expected,
            incomplete_chunks_fix(report),
        )
    }
}

/// Checks that all chunkservers that are not to be stopped are connected.
fn check_other_chunkservers_connected(
    report: &ClusterReport,
    request: &StopRequest,
) -> CheckResult {
    let stays = |n: &&NodeView| !request.stops_role(n, NodeRole::Chunkserver);
    let count = report.with_role(NodeRole::Chunkserver).filter(stays).count();
    let mut disconnected: Vec<String> =
        report.disconnected_chunkservers().filter(stays).map(|n| n.name.clone()).collect();

    // Chunkservers that only the master knows count too, because their chunks are unavailable.
    disconnected.extend(
        report.unknown_chunkservers().filter(|s| !s.connected).map(|s| s.address.to_string()),
    );

    let fix = "bring it back first (`mfsctl start NODE`); if it is permanently lost, remove it \
               (`mfsctl node remove NODE`)";
    CheckResult::fail_if_any(
        "not connected",
        &disconnected,
        format_all(count, "other"),
        "every other chunkserver connected",
        fix,
    )
}

/// Passes if the estimate `risk` shows that no chunk can have all its copies on the chunkservers to
/// be stopped. `master_report` only supplies a count for the message, and `shared_note` explains
/// a risk from replicas on one machine.
fn check_no_chunk_unreadable(
    master_report: &MasterReport,
    risk: ChunksAtRisk,
    shared_note: Option<String>,
) -> CheckResult {
    let single = master_report.chunks.all.single_copy;
    let format_bounds = |b: CountBounds| {
        if b.min == b.max { b.max.to_string() } else { format!("{} to {}", b.min, b.max) }
    };
    let measured = match (risk.missing.max, risk.single_copy.max) {
        (0, _) if single > 0 => {
            format!("none; {} elsewhere with goal 1", format_count(single, "chunk is"))
        }
        (0, _) => "none: every chunk has a replica elsewhere".to_owned(),
        (_, 0) => format!(
            "{} may have every replica on the chunkservers to be stopped",
            format_count(format_bounds(risk.missing), "chunk")
        ),
        _ => format!(
            "{}, {} of them with goal 1 (the master does not report on which server these \
             are)",
            format_count(format_bounds(risk.missing), "chunk"),
            format_bounds(risk.single_copy)
        ),
    };

    let fix = if risk.single_copy.max > 0 {
        "give files with goal 1 a second replica (`mfsctl goal set 2 PATH --recursive --wait`), or \
         accept that they cannot be read meanwhile"
    } else if shared_note.is_some() {
        "wait until the master has moved those replicas to other machines; it needs MooseFS 3.0.104 \
         or later, and as many machines as replicas"
    } else {
        "stop fewer chunkservers at once"
    };

    let measured = [measured].into_iter().chain(shared_note).collect::<Vec<_>>().join(": ");
    CheckResult::new(risk.missing.max == 0, measured, "every chunk has a replica elsewhere", fix)
}

/// Checks that clients can still write: a chunkserver must remain, with the labels that strict
/// storage classes require for new files.
fn check_chunkservers_remain(
    master_report: &MasterReport,
    remaining: &[ChunkserverInfo],
) -> CheckResult {
    let count = remaining.iter().filter(|s| s.connected).count();
    let known_classes = match master_report.optional_stats.known_classes() {
        Ok(known) => known,
        Err(reason) => return classes::unknown_classes(reason),
    };

    let losses = copy_loss::losses_from_chunkserver_change(
        known_classes,
        &master_report.chunkservers,
        remaining,
    );
    let first = losses.iter().find(|loss| loss.leaves_no_copies()).or(losses.first());
    let measured = match first {
        _ if count == 0 => "no chunkserver would be left".to_owned(),
        Some(loss) => format!(
            "{count} are left: until the others are back, new chunks get fewer replicas: {loss}"
        ),
        None => format!("{count} remain"),
    };

    CheckResult::new(
        count > 0 && !first.is_some_and(CopyLoss::leaves_no_copies),
        measured,
        "at least 1 for each storage class, so that clients can write",
        "leave one running, or stop the whole cluster with `mfsctl stop`",
    )
}

/// Checks that no disk that is marked for removal is still being emptied.
fn check_no_disk_being_emptied(
    report: &ClusterReport,
    master_report: &MasterReport,
) -> CheckResult {
    let marked: Vec<String> = master_report
        .chunkservers
        .iter()
        .filter(|s| master_report.is_draining(s))
        .map(|s| {
            format!("{} ({})", report.name_of(s.address), format_count(s.removal_chunks, "chunk"))
        })
        .collect();
    let fix = "wait until its marked disks are empty (`mfsctl status`), or cancel the removal \
               (`mfsctl disk add`, `mfsctl node add`)";
    CheckResult::new(
        marked.is_empty(),
        format!("being emptied: {}", join_or_none(&marked)),
        "no disk being emptied",
        fix,
    )
}

/// Computes bounds for the chunks that are affected if the `stopping` chunkservers of `nodes` stop.
/// Several chunkservers count as one machine only if they are known to share no chunk. Returns a note
/// if that makes a difference.
fn estimate_risk_by_machine(
    report: &ClusterReport,
    master_report: &MasterReport,
    nodes: &[&NodeView],
    stopping: &[&ChunkserverInfo],
) -> (ChunksAtRisk, Option<String>) {
    let mut machines = stopping.len();
    let mut proven_machines = stopping.len();
    let mut notes = Vec::new();
    for node in nodes {
        let further =
            report.entries_at(node).filter(|entry| entry.connected).count().saturating_sub(1);
        let are_all_listed = report
            .entries_at(node)
            .all(|entry| !entry.connected || report.chunkserver_with_entry(entry).is_some());
        machines = machines.saturating_sub(further);

        match node.shared_chunks.filter(|_| are_all_listed) {
            _ if further == 0 => {}
            Some(0) => proven_machines = proven_machines.saturating_sub(further),
            Some(count) => notes.push(format!(
                "{} on several chunkservers of {}",
                format_count(count, "chunk is"),
                node.name
            )),
            None => notes.push(format!(
                "the chunks of the chunkservers of {} could not be compared",
                node.name
            )),
        }
    }

    let risk = estimate_chunks_at_risk(master_report, stopping, proven_machines);
    let is_due_to_sharing =
        risk.missing.max > estimate_chunks_at_risk(master_report, stopping, machines).missing.max;
    (risk, is_due_to_sharing.then(|| notes.join(", ")))
}

/// Computes bounds for the chunks that are affected if these connected chunkservers stop, which have
/// at most `stopped_count` copies of any chunk.
fn estimate_chunks_at_risk(
    master_report: &MasterReport,
    stopping: &[&ChunkserverInfo],
    stopped_count: usize,
) -> ChunksAtRisk {
    let table = &master_report.chunks.table;
    let copies: u64 = stopping.iter().map(|s| u64::from(s.chunks)).sum();
    let counted: u64 = master_report
        .chunkservers
        .iter()
        .filter(|s| s.connected)
        .map(|s| u64::from(s.chunks))
        .sum();

    let in_table: u64 =
        chunk_matrix_cells(table).map(|(_, present, count)| present as u64 * count).sum();
    // A server that has just connected reports no chunks for a while, so its count cannot be
    // trusted.
    let counts_are_current = master_report.chunks.progress.is_settled() && counted >= in_table;
    let budget = if counts_are_current { copies } else { u64::MAX };
    if stopped_count == 0 {
        return ChunksAtRisk::default();
    }

    let is_in_use = |goal: usize| goal > 0;
    // Copies on the stopping servers that cannot belong to other chunks must be the only copies of
    // their chunks.
    let elsewhere: u64 = chunk_matrix_cells(table)
        .map(|(_, present, count)| present.min(stopped_count) as u64 * count)
        .sum();
    let lower_bound = |goal_one: bool| {
        let single_copy_chunks: u64 = chunk_matrix_cells(table)
            .filter(|(w, p, _)| is_in_use(*w) && *p == 1 && (!goal_one || *w == 1))
            .map(|(_, _, n)| n)
            .sum();
        if counts_are_current {
            copies.saturating_sub(elsewhere - single_copy_chunks).min(single_copy_chunks)
        } else {
            0
        }
    };

    let upper_bound = |losses: &dyn Fn(usize, usize) -> Option<usize>| {
        max_affected_chunks(table, stopped_count, budget, losses)
    };
    ChunksAtRisk {
        missing: CountBounds {
            min: lower_bound(false),
            max: upper_bound(&|w, p| (is_in_use(w) && p > 0).then_some(p)),
        },
        single_copy: CountBounds {
            min: lower_bound(true),
            max: upper_bound(&|w, p| (w == 1 && p == 1).then_some(1)),
        },
        max_endangered: upper_bound(&|w, p| (w > 1 && p > 1).then(|| p - 1)),
        max_undergoal: upper_bound(&|w, p| {
            (w > 1 && p > 1).then(|| (p + 1).saturating_sub(w).max(1))
        }),
    }
}

/// Iterates over the master's chunk matrix as (goal, copies present, number of chunks).
fn chunk_matrix_cells(table: &[[u32; 11]; 11]) -> impl Iterator<Item = (usize, usize, u64)> + '_ {
    table.iter().enumerate().flat_map(|(goal, row)| {
        row.iter().enumerate().map(move |(present, n)| (goal, present, u64::from(*n)))
    })
}

/// Returns the largest number of chunks that can be affected if `stopped_count` servers with
/// `budget` copies in total stop.
///
/// `copies_to_lose` maps a chunk's goal and present copies to the number of copies that it must
/// lose to be affected, or to `None` if it cannot be. The chunks that need the fewest losses are
/// counted first.
fn max_affected_chunks(
    table: &[[u32; 11]; 11],
    stopped_count: usize,
    budget: u64,
    copies_to_lose: &dyn Fn(usize, usize) -> Option<usize>,
) -> u64 {
    let mut needs: Vec<(usize, u64)> = chunk_matrix_cells(table)
        .filter_map(|(w, p, n)| {
            copies_to_lose(w, p).filter(|l| *l <= stopped_count && n > 0).map(|l| (l, n))
        })
        .collect();
    needs.sort_unstable();
    let mut remaining = budget;
    let mut sum = 0;
    for (need, count) in needs {
        let taken = count.min(remaining / need as u64);
        sum += taken;
        remaining -= taken * need as u64;
    }
    sum
}
