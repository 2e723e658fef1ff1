//! The health rule for the witnesses: [`check_witnesses`].

use agent_status::UnhealthyReason;

use super::super::catalogue::ha_agent;
use super::super::{CLUSTER, ClusterReport, Findings, NodeView, Severity};
use crate::inventory::layout::high_availability::WITNESS_SOCKET;
use crate::inventory::model::NodeRole;
use crate::plural::format_count;

/// Returns whether a witness's vote service is installed but not running.
pub fn is_vote_service_stopped(witness: &NodeView) -> bool {
    let socket = witness.facts.units.get(WITNESS_SOCKET);
    socket.exists() && !socket.is_active()
}

/// Reports stopped vote services, a master that reaches no majority of the witnesses, and
/// fewer than three witnesses.
pub fn check_witnesses(report: &ClusterReport, findings: &mut Findings) {
    check_witness_services(report, findings);
    check_masters_reach_quorum(report, findings);
    check_witness_count(report, findings);
}

/// Reports witnesses whose vote service is stopped.
fn check_witness_services(report: &ClusterReport, findings: &mut Findings) {
    let witnesses =
        report.nodes.iter().filter(|node| report.inventory.ha.witnesses.contains(&node.name));
    for node in witnesses.filter(|node| is_vote_service_stopped(node)) {
        let message = "its witness service (mfs-witness.socket) is not running";
        let fix = format!("run `mfsctl provision --limit {} --only witnesses`", node.name);
        findings.add_with_fix(
            &ha_agent::WITNESS_SILENT,
            &node.name,
            message,
            "running on every witness",
            fix,
        );
    }
}

/// Returns how many witnesses have recently answered a master, and how many there are, if that is no
/// majority.
pub fn witness_minority(master: &NodeView) -> Option<(u64, u64)> {
    master
        .facts
        .ha_agent
        .witnesses
        .filter(|(answering, total)| *total > 0 && answering * 2 <= *total)
}

/// Reports each master that reaches no majority of the witnesses.
fn check_masters_reach_quorum(report: &ClusterReport, findings: &mut Findings) {
    for node in report.with_role(NodeRole::Master).filter(|node| node.reachable) {
        let reason = node.agent.as_ref().and_then(|agent| agent.unhealthy_reason);
        let answers = match witness_minority(node) {
            Some((answering, total)) if node.facts.ha_agent.majority_in_doubt => {
                format!("{answering} of {} answered its last query", format_count(total, "witness"))
            }
            Some((answering, total)) => {
                format!("{answering} of {}", format_count(total, "witness answers"))
            }
            // A Primary that waits for a quorum has a finding of its own.
            None if reason == Some(UnhealthyReason::NoQuorum) && !node.is_waiting_for_quorum() => {
                "too few witnesses answer".to_owned()
            }
            None => continue,
        };

        let message = format!("{answers}, no quorum: without its peer, this master cannot serve");
        let fix = lost_quorum_fix(report, &node.name);
        let expected = "enough witnesses for quorum";
        findings.add_with_fix(&ha_agent::WITNESS_MAJORITY_LOST, &node.name, message, expected, fix);
    }
}

/// Returns the remedy for a master that reaches too few witnesses.
pub fn lost_quorum_fix(report: &ClusterReport, master: &str) -> String {
    let mut witnesses =
        report.nodes.iter().filter(|node| report.inventory.ha.witnesses.contains(&node.name));
    if witnesses.all(|node| node.reachable && !is_vote_service_stopped(node)) {
        format!(
            "the witnesses run, so repair the network between {master} and them: `mfsctl ha status` \
             names those that do not answer, and `mfsctl doctor` tests the ports"
        )
    } else {
        ha_agent::WITNESS_MAJORITY_LOST.fix_for_node(master)
    }
}

/// Reports a cluster without witnesses as a warning. One or two witnesses are enough for the loss
/// of any one machine, so they only get a notice that says what a second failure would do.
fn check_witness_count(report: &ClusterReport, findings: &mut Findings) {
    let (count, witness) = match report.witnesses {
        0 => {
            let message = "there are no witnesses: if the active master fails, the standby does \
                           not take over automatically";
            return findings.add(&ha_agent::WITNESSES_FEW, CLUSTER, message, "1 or more");
        }
        1 => ("there is 1 witness", "the witness"),
        2 => ("there are 2 witnesses", "a witness"),
        count => {
            return findings.add_ok(
                CLUSTER,
                format!("there are {}", format_count(count, "witness")),
                "3 or more",
            );
        }
    };

    let message = format!(
        "{count}: a master keeps serving if any one machine fails; if a master and {witness} are \
         down together, the other master may stop until one of them is back"
    );
    findings.add(&ha_agent::WITNESSES_FEW, CLUSTER, message, "3 or more, to survive that too");
    findings.cap_last_severity(Severity::Notice);
}
