//! The health rule for group commit. The entry point is [`check_group_commit`].

use agent_status::GroupCommitState;

use crate::health::catalogue::ha_agent::GROUP_COMMIT_OFF;
use crate::health::{ClusterReport, Findings};
use crate::inventory::model::GroupCommitMode;

const EXPECTED: &str = "one flush for all pending changes";

/// Reports a master that does not use group commit, or would not after a promotion, although the
/// inventory asks for it.
pub fn check_group_commit(report: &ClusterReport, findings: &mut Findings) {
    if report.inventory.ha.group_commit == GroupCommitMode::No {
        return;
    }

    for (node, status) in report.group_commit_statuses() {
        let fix = match status.state {
            GroupCommitState::Active | GroupCommitState::Ready => {
                findings.add_ok(
                    node,
                    format!("group commit is {}", status.state.as_str()),
                    EXPECTED,
                );
                continue;
            }
            // Somebody has chosen this. `changelog-mode` reports a setting that can lose changes.
            GroupCommitState::Disabled => continue,
            GroupCommitState::RestartPending => {
                "run `mfsctl switchover` when clients can pause for a few seconds".to_owned()
            }
            GroupCommitState::WaitingForPeer => "run `mfsctl provision --limit masters`".to_owned(),
            GroupCommitState::Untested | GroupCommitState::Unsupported => {
                GROUP_COMMIT_OFF.fix_for_node(node)
            }
        };

        findings.add_with_fix(
            &GROUP_COMMIT_OFF,
            node,
            format!("group commit is off: {}", status.reason),
            EXPECTED,
            fix,
        );
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::health::testing::{evaluate_without_release_notice, healthy_report};

    #[test]
    fn group_commit_that_is_wanted_but_off_is_a_notice_with_its_reason() {
        use GroupCommitState::{Active, Disabled, Ready};
        let problems = |report: &ClusterReport| -> String {
            let findings = evaluate_without_release_notice(report).into_iter();
            findings
                .filter_map(|finding| {
                    Some(format!(
                        "{} {}: {}",
                        finding.severity.as_str(),
                        finding.id?,
                        finding.message
                    ))
                })
                .collect()
        };

        for state in GroupCommitState::ALL {
            let mut report = healthy_report();
            report.set_group_commit_state("node1", state);
            let is_fine = matches!(state, Active | Ready | Disabled);
            assert_eq!(
                problems(&report),
                if is_fine {
                    ""
                } else {
                    "notice group-commit-off: group commit is off: the reason"
                }
            );

            report.inventory.ha.group_commit = GroupCommitMode::No;
            assert_eq!(problems(&report), "");
        }
    }
}
