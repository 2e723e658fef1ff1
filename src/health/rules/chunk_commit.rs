//! The health rule for durable writes. The entry point is [`check_chunk_commit`].

use crate::fact::chunk_commit::{ChunkCommitActivity, ChunkCommitState};
use crate::health::catalogue::moosefs;
use crate::health::{ChunkserverView, ClusterReport, Findings};
use crate::plural::format_count;

const EXPECTED: &str = "writes are on disk before they are acknowledged";

/// Reports a running chunkserver that lacks durable writes although the inventory asks for them,
/// and the recovery and the failed flushes of one that has them.
pub fn check_chunk_commit(report: &ClusterReport, findings: &mut Findings) {
    for (server, state) in report.chunk_commit_states() {
        let noun = server.definition.noun();
        let message = match state {
            ChunkCommitState::Active(activity) => {
                check_activity(report, server, activity, findings);
                continue;
            }
            ChunkCommitState::Inactive => format!("the {noun} runs without durable writes"),
            ChunkCommitState::Unsupported(reason) => {
                format!("the {noun} runs without durable writes, whose trial has failed: {reason}")
            }
            ChunkCommitState::Unknown => format!(
                "the {noun} is not known to have durable writes: the node program is missing, is \
                 old, or does not answer"
            ),
        };

        if report.wants_sync_writes() {
            findings.add(&moosefs::SYNC_WRITES_OFF, &server.node.name, message, EXPECTED);
        }
    }
}

fn check_activity(
    report: &ClusterReport,
    server: ChunkserverView,
    activity: &ChunkCommitActivity,
    findings: &mut Findings,
) {
    let node = &server.node.name;
    let noun = server.definition.noun();

    if activity.flush_errors > 0 {
        let errors = format_count(activity.flush_errors, "flush error");
        let message = format!("the {noun} has had {errors} since its start");
        findings.add(&moosefs::FLUSH_ERRORS, node, message, "no failed flush");
    } else {
        findings.add_ok(node, format!("the {noun} has durable writes"), EXPECTED);
    }

    if activity.recovering_disks > 0 {
        let disks = format_count(activity.recovering_disks, "disk");
        let mut message = format!("the {noun} is recovering {disks} after a crash");
        if report.master_report().is_none() {
            message += ", and waits for the master";
        }
        findings.add(&moosefs::DISK_RECOVERING, node, message, "no recovery");
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::health::testing::{healthy_report, report_with_instance};
    use crate::health::{Finding, Severity, evaluate_health};

    fn problems(report: &ClusterReport) -> Vec<Finding> {
        let findings = evaluate_health(report).into_iter();
        findings.filter(|f| f.rule == "sync-writes" && f.severity != Severity::Ok).collect()
    }

    fn ids(report: &ClusterReport) -> Vec<&'static str> {
        problems(report).iter().filter_map(|finding| finding.id).collect()
    }

    #[test]
    fn a_chunkserver_without_the_library_is_a_warning_that_names_the_command() {
        let unsupported = ChunkCommitState::Unsupported("the reason".to_owned());
        for state in [ChunkCommitState::Inactive, ChunkCommitState::Unknown, unsupported.clone()] {
            let mut report = healthy_report();
            report.set_chunk_commit_state("node3", &state);

            let [finding] = &problems(&report)[..] else { panic!("{state:?}") };
            assert_eq!(finding.id, Some("sync-writes-off"));
            assert_eq!(finding.severity, Severity::Warning);
            assert_eq!(finding.subject, "node3");
            assert!(finding.fix.contains("`mfsctl provision`"));
            assert_eq!(finding.message.contains("the reason"), state == unsupported);

            report.inventory.sync_writes = false;
            assert_eq!(problems(&report), []);
        }
    }

    #[test]
    fn each_instance_is_checked_but_no_stopped_chunkserver() {
        let mut report = report_with_instance();
        assert_eq!(problems(&report), []);

        report.set_chunk_commit_state("node3", &ChunkCommitState::Inactive);
        assert_eq!(ids(&report), ["sync-writes-off"; 2]);

        report.node_mut("node3").chunkserver_running = Some(false);
        assert_eq!(problems(&report), []);
    }

    #[test]
    fn recovery_and_failed_flushes_are_reported_but_not_an_outdated_library() {
        let ids_with = |activity| {
            let mut report = healthy_report();
            report.set_chunk_commit_state("node3", &ChunkCommitState::Active(activity));
            ids(&report)
        };
        let idle = ChunkCommitActivity { pid: 77, ..ChunkCommitActivity::default() };

        assert_eq!(ids_with(ChunkCommitActivity { is_outdated: true, ..idle }), [""; 0]);
        assert_eq!(ids_with(ChunkCommitActivity { flush_errors: 1, ..idle }), ["flush-errors"]);
        assert_eq!(
            ids_with(ChunkCommitActivity { recovering_disks: 2, ..idle }),
            ["disk-recovering"]
        );
    }
}
