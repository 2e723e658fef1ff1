//! Decides when the next service of a rolling restart may stop. Start with
//! [`wait_until_stoppable`].

use std::collections::BTreeSet;
use std::thread;
use std::time::Duration;

use super::observe::{ClusterSnapshot, take_snapshot};
use super::operation::Operation;
use super::shared_chunks::count_shared_chunks;
use super::switchover::verify::StallTimer;
use crate::health::ClusterReport;
use crate::health::ok_to_stop::{self, StopAssessment, StopRequest};
use crate::health::preflight::CheckName;
use crate::health::replication::{ReplicationObstacle, find_replication_obstacle};
use crate::inventory::model::NodeRole;

/// Maximum time without a decrease in the chunks that lack copies, after a chunkserver came back.
pub const REPLICATION_STALL_TIMEOUT: Duration = Duration::from_secs(900);

/// Evaluates the checks of `ok-to-stop` for the service of one role on one node.
pub fn assess_service_stop(
    operation: &mut Operation,
    report: &mut ClusterReport,
    node: &str,
    role: NodeRole,
) -> StopAssessment {
    let nodes = BTreeSet::from([node.to_owned()]);
    if role == NodeRole::Chunkserver {
        count_shared_chunks(&mut operation.fleet, report, &nodes);
    }
    ok_to_stop::assess_stop(operation.cluster, report, &StopRequest::services(&nodes, [role]))
        .without_check(CheckName::Clients)
}

/// Observes the cluster until `may_stop` accepts the stop of a service, because the previously
/// restarted one may still be recovering. Returns that snapshot.
///
/// # Errors
/// Returns the failed checks if waiting cannot help, replication makes no progress for
/// `stall_timeout`, or the operator interrupts.
pub fn wait_until_stoppable(
    operation: &mut Operation,
    node: &str,
    role: NodeRole,
    stall_timeout: Duration,
    mut may_stop: impl FnMut(&StopAssessment, &ClusterReport) -> bool,
) -> Result<ClusterSnapshot, Vec<String>> {
    let mut stall = StallTimer::default();
    loop {
        let mut snapshot = take_snapshot(operation);
        let assessment = assess_service_stop(operation, &mut snapshot.report, node, role);
        if may_stop(&assessment, &snapshot.report) {
            return Ok(snapshot);
        }

        let obstacle = find_obstacle(&snapshot.report);
        let is_hopeless = obstacle.as_ref().is_some_and(|obstacle| obstacle.is_permanent)
            && assessment.failed_checks().all(|check| check.name == CheckName::Chunks)
            && count_endangered(&snapshot.report) == Some(0);
        let mut lines: Vec<String> = assessment.failed_checks().map(ToString::to_string).collect();
        lines.extend(obstacle.map(|obstacle| obstacle.explanation));

        if is_hopeless
            || !may_clear_by_waiting(&assessment)
            || time_without_replication(&mut stall, &snapshot.report) >= stall_timeout
            || operation.interrupt.is_requested()
        {
            return Err(lines);
        }

        operation.monitor.show_waiting(&format!("{node} can be stopped safely"), &lines.join("; "));
        thread::sleep(Duration::from_secs(2));
    }
}

/// Observes the cluster until no more chunks are endangered than `before`. A chunk that was written
/// while a chunkserver was away has lost its replica there, until the master replaces it.
///
/// # Errors
/// Returns the reason if replication makes no progress, or the operator interrupts.
pub fn wait_until_replicas_replaced(
    operation: &mut Operation,
    before: &ClusterReport,
) -> Result<(), String> {
    let accepted = count_endangered(before).unwrap_or(0);

    let mut stall = StallTimer::default();
    loop {
        let report = take_snapshot(operation).report;
        let mut state = match count_endangered(&report) {
            Some(count) if count <= accepted => return Ok(()),
            Some(count) => {
                format!("chunks with only one replica left: {count}, and {accepted} before")
            }
            None => "the master does not answer".to_owned(),
        };
        state.extend(find_obstacle(&report).map(|obstacle| format!("; {}", obstacle.explanation)));

        if time_without_replication(&mut stall, &report) >= REPLICATION_STALL_TIMEOUT
            || operation.interrupt.is_requested()
        {
            return Err(state);
        }

        operation.monitor.show_waiting("the master has replaced the outdated replicas", &state);
        thread::sleep(Duration::from_secs(2));
    }
}

fn count_endangered(report: &ClusterReport) -> Option<u64> {
    report.master_report().map(|master_report| master_report.chunks.all.endangered)
}

/// Returns what keeps chunks from getting the replicas that they lack.
fn find_obstacle(report: &ClusterReport) -> Option<ReplicationObstacle> {
    let master_report =
        report.master_report().filter(|master| master.chunks.all.below_goal() > 0)?;
    find_replication_obstacle(report, master_report)
}

/// Returns the failed checks, with their measurements, that can clear once a previously restarted
/// service is back.
///
/// The number of chunks under goal is removed from the measurements: if a goal exceeds the number
/// of chunkservers, every write changes that number, and each such chunk still has two copies.
pub fn transient_blockers(assessment: &StopAssessment) -> BTreeSet<(CheckName, String)> {
    let transient_checks =
        [CheckName::Chunks, CheckName::OtherChunkservers, CheckName::MetaloggersLeft];
    assessment
        .failed_checks()
        .filter(|r| transient_checks.contains(&r.name))
        .map(|r| (r.name, r.stable_measurement.as_ref().unwrap_or(&r.measured).clone()))
        .collect()
}

/// Returns whether any blocker may clear by itself. That includes disks marked for removal, whose
/// copies are needed again until a chunkserver that missed changes has caught up, and replicas on
/// one machine, which the master moves apart.
pub fn may_clear_by_waiting(assessment: &StopAssessment) -> bool {
    !transient_blockers(assessment).is_empty()
        || assessment.impact.has_replicas_on_one_machine
        || assessment.failed_checks().any(|r| r.name == CheckName::Removal)
}

/// Updates `stall`, and returns for how long the number of chunks that lack copies has not
/// decreased.
///
/// The total time is not limited, because replicating what was written while a chunkserver was down
/// may take hours.
fn time_without_replication(stall: &mut StallTimer, report: &ClusterReport) -> Duration {
    stall.update_and_elapsed(
        report.master_report().map(|master_report| master_report.chunks.all.below_goal()),
    )
}

#[cfg(test)]
mod tests {
    use std::time::Instant;

    use super::*;
    use crate::health::testing::healthy_report;

    #[test]
    fn restart_waits_while_replication_progresses() {
        let mut report = healthy_report();
        let mut stall = StallTimer {
            last_progress: Instant::now().checked_sub(REPLICATION_STALL_TIMEOUT * 2).unwrap(),
            fewest_missing: 900,
        };
        let mut stuck = |undergoal: u64| {
            report.master_report_mut().chunks.all.undergoal = undergoal;
            time_without_replication(&mut stall, &report) > REPLICATION_STALL_TIMEOUT
        };
        assert_eq!([900, 400, 900].map(&mut stuck), [true, false, false]);
    }
}
