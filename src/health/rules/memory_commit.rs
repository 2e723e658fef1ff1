//! The health rule for memory commit. The entry point is [`check_memory_commit`].

use agent_status::MemoryCommitState;

use crate::health::catalogue::ha_agent;
use crate::health::{CLUSTER, ClusterReport, Findings, NodeView};
use crate::inventory::model::{Durability, NodeRole};

const EXPECTED: &str = "changes are acknowledged from the memory of both masters";
const PROVISION_FIX: &str = "run `mfsctl provision --limit masters`";

/// Reports a master that waits for the last changes from its peer, and one that keeps memory commit
/// from working although the inventory asks for it.
pub fn check_memory_commit(report: &ClusterReport, findings: &mut Findings) {
    check_no_tail_is_awaited(report, findings);

    let masters = || report.with_role(NodeRole::Master);
    let is_serving = masters().any(|node| node.master_running == Some(true));
    if report.inventory.ha.durability == Durability::Memory && is_serving {
        masters().for_each(|node| check_master_takes_part(node, findings));
    }
}

/// Reports each master that does not start mfsmaster, because its peer may have later changes.
fn check_no_tail_is_awaited(report: &ClusterReport, findings: &mut Findings) {
    let expected = "every acknowledged change is available";
    let waiting: Vec<_> = report
        .memory_commit_statuses()
        .filter(|(_, status)| status.state == MemoryCommitState::AwaitingTail)
        .collect();

    if waiting.is_empty() && report.has_surveyed_both_masters() {
        findings.add_ok(CLUSTER, "no master waits for changes from its peer", expected);
    }
    for (node, status) in waiting {
        let message = format!("mfsmaster does not start: {}", status.reason);
        findings.add(&ha_agent::AWAITING_TAIL, node, message, expected);
    }
}

/// Reports an active master that does not commit to memory, or a standby that does not confirm.
fn check_master_takes_part(node: &NodeView, findings: &mut Findings) {
    let agent = &node.facts.ha_agent;
    let Some(status) = &agent.memory_commit else {
        // Other rules report an agent that does not run.
        if agent.healthy.is_some() {
            let reason = "this master's HA agent is too old for memory commit";
            add_notice(node, reason, PROVISION_FIX.to_owned(), findings);
        }
        return;
    };

    let is_active_master = node.master_running == Some(true);
    let expected_state =
        if is_active_master { MemoryCommitState::Active } else { MemoryCommitState::Ready };
    let state = format!("memory commit is {}", status.state.as_str());
    if status.state == expected_state {
        findings.add_ok(&node.name, state, EXPECTED);
        return;
    }

    let fix = match status.state {
        MemoryCommitState::AwaitingTail => return,
        MemoryCommitState::Disabled => PROVISION_FIX.to_owned(),
        MemoryCommitState::RestartPending => {
            "run `mfsctl switchover` when clients can pause for a few seconds".to_owned()
        }
        MemoryCommitState::Suspended | MemoryCommitState::Active | MemoryCommitState::Ready => {
            ha_agent::MEMORY_COMMIT_OFF.fix_for_node(&node.name)
        }
    };
    let reason = if status.reason.is_empty() { &state } else { &status.reason };
    add_notice(node, reason, fix, findings);
}

fn add_notice(node: &NodeView, reason: &str, fix: String, findings: &mut Findings) {
    let message = format!("mfsmaster waits for the disks: {reason}");
    findings.add_with_fix(&ha_agent::MEMORY_COMMIT_OFF, &node.name, message, EXPECTED, fix);
}

#[cfg(test)]
mod tests {
    use MemoryCommitState::{AwaitingTail, Disabled, Ready, RestartPending, Suspended};

    use super::*;
    use crate::health::testing::{
        evaluate_without_release_notice, healthy_report, memory_commit_report,
    };
    use crate::health::{Finding, Severity, is_healthy};

    fn problems(report: &ClusterReport) -> Vec<Finding> {
        evaluate_without_release_notice(report)
            .into_iter()
            .filter(|finding| finding.id.is_some())
            .collect()
    }

    fn only_problem(report: &ClusterReport) -> Finding {
        let mut problems = problems(report);
        assert_eq!(problems.len(), 1, "{problems:?}");
        problems.remove(0)
    }

    #[test]
    fn an_active_master_with_a_ready_standby_has_no_problem() {
        assert_eq!(problems(&memory_commit_report()), []);
    }

    #[test]
    fn every_other_state_is_a_notice_with_its_reason_and_its_fix() {
        for (node, state, fix) in [
            ("node1", Suspended, "mfsctl logs node1"),
            ("node1", Ready, "mfsctl logs node1"),
            ("node1", RestartPending, "mfsctl switchover"),
            ("node1", Disabled, "mfsctl provision"),
            ("node2", Suspended, "mfsctl logs node2"),
        ] {
            let mut report = memory_commit_report();
            report.set_memory_commit_state(node, state);

            let problem = only_problem(&report);
            assert_eq!(problem.id, Some("memory-commit-off"));
            assert_eq!(problem.subject, node);
            assert_eq!(problem.message, "mfsmaster waits for the disks: the reason");
            assert!(problem.fix.contains(fix), "{problem:?}");
            assert!(is_healthy(&[problem]));

            report.inventory.ha.durability = Durability::Disks;
            assert_eq!(problems(&report), []);
        }
    }

    #[test]
    fn an_agent_without_a_status_needs_provision() {
        let mut report = memory_commit_report();
        report.facts_mut("node2").ha_agent.memory_commit = None;
        report.facts_mut("node2").ha_agent.healthy = Some(true);

        let problem = only_problem(&report);
        assert!(problem.message.contains("too old"), "{problem:?}");
        assert!(problem.fix.contains("mfsctl provision"), "{problem:?}");
    }

    #[test]
    fn an_awaited_tail_is_critical_with_either_setting() {
        for mut report in [healthy_report(), memory_commit_report()] {
            report.set_memory_commit_state("node2", AwaitingTail);

            let problem = only_problem(&report);
            assert_eq!(problem.id, Some("awaiting-tail"));
            assert_eq!(problem.severity, Severity::Critical);
        }
    }
}
