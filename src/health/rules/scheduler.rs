//! The health rule for scheduled jobs: [`check_scheduled_jobs`].

use jobs::problems;

use super::shared::definition_of;
use crate::health::catalogue::scheduler;
use crate::health::job_status::JobStatus;
use crate::health::{CLUSTER, ClusterReport, Findings};
use crate::inventory::layout::scheduler::UNITS;
use crate::inventory::model::NodeRole;

/// Reports jobs that fail or are overdue, nodes that do not run their jobs, and an inventory
/// without backups.
pub fn check_scheduled_jobs(report: &ClusterReport, findings: &mut Findings) {
    let expected = "every job succeeds on schedule";
    let jobs = &report.inventory.jobs;
    if jobs.backup.is_none() && !jobs.external_backups {
        findings.add(
            &scheduler::JOBS_UNSCHEDULED,
            CLUSTER,
            "the inventory schedules no metadata backups",
            "a schedule in `jobs.backup`",
        );
    }

    for node in report.nodes.iter().filter(|node| !node.removed) {
        let Some(state) = &node.facts.jobs else { continue };
        if let Some(unit) = UNITS.into_iter().find(|unit| !node.facts.units.get(unit).is_active()) {
            findings.add(
                &scheduler::JOBS_STOPPED,
                &node.name,
                format!("{unit} is not active"),
                expected,
            );
        } else if let Err(reason) = state {
            findings.add(
                &scheduler::JOBS_STOPPED,
                &node.name,
                format!("the results of its jobs are unknown: {reason}"),
                expected,
            );
        }
    }

    let backup_nodes = report
        .inventory
        .backup_schedule()
        .into_iter()
        .flat_map(|backup| &backup.nodes)
        .filter_map(|name| report.node(name));
    let outside_masters: Vec<_> =
        backup_nodes.filter(|node| !node.has_role(NodeRole::Master)).collect();
    if let Some(first) =
        outside_masters.first().filter(|_| outside_masters.iter().all(|node| node.removed))
    {
        let message = "the node was removed, so no backup would survive the loss of both masters";
        let fix = "name another node in `jobs.backup.nodes`, and run `mfsctl provision`";
        findings.add_with_fix(&scheduler::JOBS_STOPPED, &first.name, message, expected, fix);
    }

    for node in report.nodes.iter().filter(|node| node.removed) {
        for snapshot in report.inventory.snapshots_copied_by(&node.name) {
            let message = format!("the node was removed, so {} is not copied", snapshot.path);
            let fix = "name another node in `after_node`, and run `mfsctl provision`";
            findings.add_with_fix(&scheduler::JOBS_STOPPED, &node.name, message, expected, fix);
        }
    }

    for JobStatus { job, record } in report.job_statuses() {
        let Some(record) = record else { continue };
        let now = report.observed_at;
        for problem in problems::check_job(&job, &record, now)
            .into_iter()
            .chain(problems::check_retention(&job, &record, now))
        {
            findings.add(
                definition_of(problem.kind),
                job.fixed_node().unwrap_or(CLUSTER),
                problem.message,
                expected,
            );
        }
    }

    if let Some(problem) = problems::check_pause(&report.merged_jobs_state().pause) {
        findings.add(
            definition_of(problem.kind),
            CLUSTER,
            problem.message,
            "old backups and snapshots expire",
        );
    }

    if findings.items.is_empty() {
        findings.add_ok(CLUSTER, "no scheduled job has failed or is overdue", expected);
    }
}

#[cfg(test)]
mod tests {
    use jobs::{JobRecord, JobResult, JobsState};

    use super::*;
    use crate::health::testing::{
        evaluate_without_release_notice, healthy_report, load_port_filters,
    };
    use crate::step::testing::reference_cluster_with_jobs;

    fn finding_ids(report: &ClusterReport) -> Vec<&'static str> {
        evaluate_without_release_notice(report).iter().filter_map(|finding| finding.id).collect()
    }

    /// The demo ends with `status`, which must have nothing to say about the demo's own inventory.
    #[test]
    fn the_inventory_of_the_demo_causes_no_finding() {
        let text = include_str!("../../../inventory/lab.yaml");
        let inventory = crate::inventory::parse_inventory_text("lab.yaml", text).unwrap().cluster;
        let mut report = ClusterReport { inventory, ..healthy_report() };
        load_port_filters(&mut report);

        assert_eq!(finding_ids(&report), [""; 0]);
    }

    /// Returns a cluster in which only a master knows the hourly backup of node3.
    fn report_with_backup(age_minutes: i64, failures: u32) -> ClusterReport {
        let mut report = ClusterReport {
            inventory: reference_cluster_with_jobs("{backup: {nodes: [node3]}}"),
            ..healthy_report()
        };
        load_port_filters(&mut report);

        let last_success =
            Some(JobResult { time: report.observed_at - 60 * age_minutes, ..JobResult::default() });
        let record = JobRecord {
            last_success,
            failures,
            error: (failures > 0).then(|| "no space".to_owned()),
            ..JobRecord::default()
        };

        report.facts_mut("node1").jobs = Some(Ok(JobsState {
            records: [("backup@node3".to_owned(), record)].into(),
            ..JobsState::default()
        }));
        UNITS.into_iter().for_each(|unit| report.set_unit("node1", unit, "active"));
        report
    }

    #[test]
    fn a_backup_is_reported_after_its_second_failure_or_when_it_is_half_an_hour_late() {
        assert_eq!(finding_ids(&report_with_backup(90, 1)), [""; 0]);
        assert_eq!(finding_ids(&report_with_backup(91, 0)), ["backup-overdue"]);
        assert_eq!(finding_ids(&report_with_backup(91, 2)), ["backup-failed"]);
    }

    #[test]
    fn a_pause_a_full_disk_and_copies_from_the_future_are_reported() {
        let mut report = report_with_backup(0, 0);
        let now = report.observed_at;
        let state = report.facts_mut("node1").jobs.as_mut().unwrap().as_mut().unwrap();
        state.pause.since = Some(now);
        let record = state.records.get_mut("backup@node3").unwrap();
        record.future_copies = 7;
        record.made_room_at = Some(now);

        let mut ids = finding_ids(&report);
        ids.sort_unstable();
        assert_eq!(ids, ["backup-disk-full", "copies-in-future", "expiry-paused"]);
    }

    #[test]
    fn other_jobs_do_not_hide_a_missing_backup_schedule() {
        for jobs in ["{backup: never}", "{backup: no, verify: monthly}"] {
            let report =
                ClusterReport { inventory: reference_cluster_with_jobs(jobs), ..healthy_report() };
            assert_eq!(finding_ids(&report), ["jobs-unscheduled"]);
        }
    }

    #[test]
    fn the_removal_of_the_last_backup_node_is_reported() {
        let mut report = report_with_backup(0, 0);
        report.node_mut("node3").removed = true;
        assert!(finding_ids(&report).contains(&"jobs-stopped"));
    }

    #[test]
    fn a_removed_node_that_should_copy_snapshots_is_reported() {
        let inventory = reference_cluster_with_jobs(
            "{external_backups: true, snapshots: [{path: /a, schedule: daily, keep: 1, after: up}]}",
        );
        let mut report = ClusterReport { inventory, ..healthy_report() };
        load_port_filters(&mut report);
        assert_eq!(finding_ids(&report), [""; 0]);

        report.node_mut("node3").removed = true;
        assert!(finding_ids(&report).contains(&"jobs-stopped"));
    }

    #[test]
    fn a_stopped_timer_and_an_inventory_without_jobs_are_reported() {
        let mut report = report_with_backup(0, 0);
        report.set_unit("node1", UNITS[0], "inactive");
        report.inventory.jobs.backup = None;
        assert_eq!(finding_ids(&report), ["jobs-stopped", "jobs-unscheduled"]);
    }
}
