//! The health rule for missing and under-replicated chunks: [`check_chunks`].

use ::moosefs::protocol::MasterReport;
use jobs::problems;

use super::super::catalogue::moosefs;
use super::super::replication::{explain_replication, missing_chunks_fix};
use super::super::{CLUSTER, ClusterReport, Findings};
use super::shared::definition_of;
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
            explain_replication(report, master_report)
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
            explain_replication(report, master_report),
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
