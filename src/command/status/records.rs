//! Finds the latest backup, restore rehearsal, switchover and drill of a cluster. The entry point
//! is [`load_recent_records`].

use crate::archive;
use crate::engine::history::{self, RecordedRun, state_dir};
use crate::fact::journal::{LastDrill, LastSwitchover, RunEnd};
use crate::health::{ClusterReport, OperationRecords};
use crate::inventory::model::NodeRole;

/// How much of the end of the local history is searched for the last switchover and drill. It
/// covers most of a year of hourly jobs.
const MAX_HISTORY_SCAN_BYTES: u64 = 16 << 20;

/// Returns the latest backup and rehearsal recorded on this machine, and the latest switchover and
/// drill from the local history and the masters' journals. The results of scheduled jobs come from
/// the nodes.
///
/// Unreadable records count as unknown. The result lists the places that were searched, so that the
/// reader can judge what a missing record means.
pub fn load_recent_records(report: &ClusterReport) -> OperationRecords {
    let mut records =
        OperationRecords { jobs: report.job_statuses(), ..OperationRecords::default() };
    let mut switchovers: Vec<LastSwitchover> = Vec::new();
    let mut drills: Vec<LastDrill> = Vec::new();

    match state_dir() {
        Ok(state) => {
            records.backup = archive::read_last_backup(&state, &report.cluster);
            records.rehearsal = archive::read_last_rehearsal(&state, &report.cluster);
            records.backup_location = state.display().to_string();
        }
        Err(reason) => records.backup_location = reason,
    }

    let has_switchover_and_drill = |runs: &[RecordedRun]| {
        run_ends_newest_first(runs, &report.cluster).any(|end| end.timings.is_some())
            && run_ends_newest_first(runs, &report.cluster).any(|end| end.drill.is_some())
    };
    let local_runs = history::history_path().map(|journal| {
        history::read_recent_runs(&journal, MAX_HISTORY_SCAN_BYTES, has_switchover_and_drill)
    });
    match local_runs {
        Ok(Ok(runs)) => {
            let run_ends = || run_ends_newest_first(&runs, &report.cluster);
            switchovers.extend(run_ends().find_map(RunEnd::switchover));
            drills.extend(run_ends().find_map(RunEnd::last_drill));
            records.switchover_sources.push("this machine".to_owned());
        }
        Ok(Err(error)) => records.switchover_sources.push(format!("this machine ({error})")),
        // This error is already recorded above, because the history is in the same state directory.
        Err(_) => {}
    }

    for node in report.with_role(NodeRole::Master).filter(|n| n.reachable) {
        records.switchover_sources.push(node.name.clone());
        switchovers.extend(node.switchover.clone());
        drills.extend(node.drill.clone());
    }

    records.switchover =
        switchovers.into_iter().max_by_key(|s| s.time.parse::<jiff::Timestamp>().ok());
    records.drill = drills.into_iter().max_by_key(|d| d.time.parse::<jiff::Timestamp>().ok());
    records
}

/// Returns the end records of the runs of one cluster, newest first.
fn run_ends_newest_first<'a>(
    runs: &'a [RecordedRun],
    cluster_name: &'a str,
) -> impl Iterator<Item = &'a RunEnd> {
    runs.iter()
        .rev()
        .filter(move |run| run.begin.cluster == cluster_name)
        .filter_map(|run| run.end.as_ref())
}

#[cfg(test)]
mod tests {
    use std::collections::BTreeMap;

    use super::*;
    use crate::fact::journal::{RunBegin, SwitchoverTimings};

    /// Returns the end record of a run that switched over to the node `to`.
    fn switchover_end_record(time: &str, to: &str) -> RunEnd {
        let receipt = Some(SwitchoverTimings { to: to.into(), ..SwitchoverTimings::default() });
        RunEnd {
            run: "r".into(),
            time: time.into(),
            result: "done".into(),
            seconds: 1,
            hosts: BTreeMap::new(),
            timings: receipt,
            drill: None,
        }
    }

    #[test]
    fn only_a_switchover_of_this_cluster_counts() {
        let text = |s: &str| s.to_owned();
        let begin = RunBegin {
            run: text("r"),
            time: text("t"),
            operator: text("a@b"),
            cluster: text("c"),
            command: text("x"),
            version: text("0"),
        };

        let changed = RunEnd { timings: None, ..switchover_end_record("t", "node2") };
        let runs = [Some(switchover_end_record("t", "node2")), Some(changed), None]
            .map(|end| RecordedRun { begin: begin.clone(), end });
        assert_eq!(
            run_ends_newest_first(&runs, "c").find_map(RunEnd::switchover).map(|s| s.to),
            Some(text("node2"))
        );
        assert_eq!(
            (
                run_ends_newest_first(&runs, "c").count(),
                run_ends_newest_first(&runs, "other").count()
            ),
            (2, 0)
        );
    }

    #[test]
    fn newest_switchover_in_the_masters_journals_is_reported() {
        let mut report = crate::health::testing::healthy_report();
        report.cluster = "no-such-cluster-here".to_owned();
        report.node_mut("node1").switchover =
            switchover_end_record("2026-11-22T12:00:00+02:00", "node2").switchover();
        report.node_mut("node2").switchover =
            switchover_end_record("2026-11-22T11:00:00Z", "node1").switchover();
        let records = load_recent_records(&report);
        assert_eq!(records.switchover.map(|s| s.to), Some("node1".to_owned()));
        assert_eq!((records.backup, records.rehearsal), (None, None));
        assert!(records.switchover_sources.contains(&"node2".to_owned()));
        report.make_unreachable("node2");
        assert!(!load_recent_records(&report).switchover_sources.contains(&"node2".to_owned()));
    }
}
