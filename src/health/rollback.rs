//! Reports a master that was rolled back to an older state, and withdraws advice that would bring
//! its DRBD up. The entry point is [`add_rollback_finding`].

use super::catalogue::ha_agent;
use super::{Finding, Findings, Severity};
use crate::fact::ha_report::{CheckpointFailure, RollbackExtent};
use crate::step::rollback::rollback_remedy;

/// Adds the finding that the master `node` was rolled back.
pub(super) fn add_rollback_finding(findings: &mut Findings, node: &str, extent: RollbackExtent) {
    let definition = &ha_agent::MASTER_ROLLED_BACK;
    let expected = "its latest state";
    match extent {
        RollbackExtent::Disk => {
            let message = "its DRBD disk was rolled back to an older state, so the HA agent does \
                           not use it";
            findings.add_with_fix(definition, node, message, expected, rollback_remedy(node));
        }
        RollbackExtent::System => {
            let message = "its system disk was rolled back to an older state";
            findings.add_with_fix(
                definition,
                node,
                message,
                expected,
                "wait: this clears automatically when both masters are in sync",
            );
            findings.cap_last_severity(Severity::Warning);
        }
    }
}

/// Adds the finding that the master `node` would not detect or repair a rollback.
pub(super) fn add_checkpoint_finding(
    findings: &mut Findings,
    node: &str,
    failure: CheckpointFailure,
) {
    let message = match failure {
        CheckpointFailure::DiskUnreadable => {
            "the HA agent cannot read the DRBD disk, so it would not detect a rollback"
        }
        CheckpointFailure::PeerSilent => {
            "the other master does not answer its checkpoints, so a rollback would not be repaired"
        }
    };
    findings.add(&ha_agent::CHECKPOINTS_FAILING, node, message, "a checkpoint twice a minute");
}

/// Replaces the remedies of the findings that are consequences of a rolled-back DRBD disk. Their
/// usual remedies may bring DRBD up.
pub(super) fn redirect_remedies_to_rollback(findings: &mut [Finding]) {
    let is_disk_rollback = |finding: &&Finding| {
        finding.id == Some(ha_agent::MASTER_ROLLED_BACK.id)
            && finding.severity == Severity::Critical
    };
    let masters: Vec<String> =
        findings.iter().filter(is_disk_rollback).map(|finding| finding.subject.clone()).collect();
    let is_consequence = |id: &str| {
        id.starts_with("drbd-")
            || [ha_agent::AGENT_UNFIT.id, ha_agent::STANDBY_UNREADY.id].contains(&id)
    };

    for finding in findings.iter_mut().filter(|finding| {
        masters.contains(&finding.subject) && finding.id.is_some_and(is_consequence)
    }) {
        finding.fix = format!(
            "see the finding {} about {}",
            ha_agent::MASTER_ROLLED_BACK.id,
            finding.subject
        );
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::health::evaluate_health;
    use crate::health::ha_agent::evaluate_agent_reports;
    use crate::health::testing::{healthy_agent_reports, healthy_report};

    #[test]
    fn no_remedy_brings_drbd_up_on_a_rolled_back_disk() {
        for is_peer_reachable in [true, false] {
            let mut report = healthy_report();
            report.node_mut("node2").drbd = None;
            report.facts_mut("node2").ha_agent.is_disk_rolled_back = true;
            if !is_peer_reachable {
                report.make_unreachable("node1");
            }

            let findings = evaluate_health(&report);
            let find = |id| findings.iter().find(|finding| finding.id == Some(id)).unwrap();
            assert_eq!(
                (find("master-rolled-back").severity, &find("master-rolled-back").fix),
                (Severity::Critical, &rollback_remedy("node2"))
            );
            assert_eq!(find("drbd-down").fix, "see the finding master-rolled-back about node2");
            assert!(
                findings
                    .iter()
                    .all(|finding| !finding.fix.contains(",drbd")
                        && !finding.fix.contains("--force")),
                "{findings:#?}"
            );
        }
    }

    #[test]
    fn failing_checkpoints_are_a_warning() {
        let (active, mut standby) = healthy_agent_reports("m1", "m2");
        standby.checkpoint_failure = Some(CheckpointFailure::PeerSilent);
        let findings =
            evaluate_agent_reports(&[("m1".into(), Ok(active)), ("m2".into(), Ok(standby))]);
        assert_eq!(
            findings.iter().map(|f| (f.id, f.severity)).collect::<Vec<_>>(),
            [(Some("checkpoints-failing"), Severity::Warning)]
        );
    }

    #[test]
    fn the_severity_depends_on_what_was_rolled_back() {
        for (extent, severity) in [
            (RollbackExtent::Disk, Severity::Critical),
            (RollbackExtent::System, Severity::Warning),
        ] {
            let (active, mut standby) = healthy_agent_reports("m1", "m2");
            standby.rolled_back = Some(extent);
            let findings =
                evaluate_agent_reports(&[("m1".into(), Ok(active)), ("m2".into(), Ok(standby))]);
            assert_eq!(
                findings.iter().map(|f| (f.id, f.severity)).collect::<Vec<_>>(),
                [(Some("master-rolled-back"), severity)]
            );
        }
    }
}
