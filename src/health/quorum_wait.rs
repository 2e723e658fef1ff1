//! Findings and advice for a master that has lost its peer and waits for a quorum.

use super::catalogue::{ha_agent, moosefs, pair};
use super::{CLUSTER, Finding, Findings};

/// The remedy for a master that waits for a quorum.
pub const QUORUM_WAIT_FIX: &str = "bring back the network, the other master or the witnesses: the \
                                   waiting master then continues or becomes the standby \
                                   automatically; if they are gone for good, see `mfsctl failover \
                                   --force --dry-run`";

/// Adds the finding that `node` waits for a quorum.
pub(super) fn add_quorum_wait_finding(findings: &mut Findings, node: &str) {
    findings.add_with_fix(
        &pair::DRBD_FROZEN,
        node,
        "this master has lost its peer and waits for a quorum: I/O on the metadata volume is \
         frozen",
        "I/O running, quorum held",
        QUORUM_WAIT_FIX,
    );
}

/// Replaces the remedies of the findings that are consequences of the wait of `node`. Their usual
/// remedies would restart or demote a master that can still continue.
pub(super) fn redirect_remedies_to_quorum_wait(findings: &mut [Finding], node: &str) {
    let consequences = [
        ha_agent::AGENT_UNFIT.id,
        moosefs::MASTER_SILENT.id,
        pair::DRBD_TWO_PRIMARIES.id,
        pair::MASTER_WITHOUT_VIP.id,
        pair::VIP_NOWHERE.id,
        pair::VIP_UNSEEN.id,
    ];

    for finding in findings {
        let is_consequence = finding.id.is_some_and(|id| consequences.contains(&id));
        if is_consequence && (finding.subject == node || finding.subject == CLUSTER) {
            finding.fix =
                format!("{node} waits for a quorum: see the finding {}", pair::DRBD_FROZEN.id);
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::health::evaluate_health;
    use crate::health::ha_agent::evaluate_agent_reports;
    use crate::health::testing::{healthy_agent_reports, healthy_report};

    fn fix_of<'a>(findings: &'a [Finding], id: &str) -> Option<&'a str> {
        findings.iter().find(|finding| finding.id == Some(id)).map(|finding| finding.fix.as_str())
    }

    #[test]
    fn status_names_the_wait_as_the_cause_of_the_outage() {
        let mut report = healthy_report();
        let waiting = "cs:WFConnection ro:Primary/Unknown ds:UpToDate/DUnknown C s---d-";
        report.set_drbd_state("node1", waiting);
        report.node_mut("node1").vip_present = Some(false);

        let findings = evaluate_health(&report);
        assert_eq!(fix_of(&findings, pair::DRBD_FROZEN.id), Some(QUORUM_WAIT_FIX));
        assert!(fix_of(&findings, pair::VIP_NOWHERE.id).unwrap().starts_with("node1 waits"));
    }

    #[test]
    fn ha_status_names_the_wait_and_predicts_no_demotion() {
        let (mut active, _) = healthy_agent_reports("node1", "node2");
        active.connection = "WFConnection".to_owned();
        active.requested_role = "fault".to_owned();
        active.vip = false;
        active.healthy = Some(false);
        active.unhealthy_reason =
            "neither the peer nor a majority of the witnesses can be reached".to_owned();

        let findings = evaluate_agent_reports(&[("node1".to_owned(), Ok(active))]);
        assert_eq!(fix_of(&findings, pair::DRBD_FROZEN.id), Some(QUORUM_WAIT_FIX));
        assert_eq!(fix_of(&findings, ha_agent::WISH_DISAGREES.id), None);
    }
}
