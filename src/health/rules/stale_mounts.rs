//! The health rule for mounts that the master refuses. The entry point is [`check_stale_mounts`].

use crate::health::catalogue::ha_agent;
use crate::health::{CLUSTER, ClusterReport, Findings};
use crate::inventory::model::NodeRole;

const EXPECTED: &str = "the master admits every mount";

/// Reports the addresses whose mounts are from before a rewind.
pub fn check_stale_mounts(report: &ClusterReport, findings: &mut Findings) {
    let masters = report.nodes.iter().filter(|node| node.has_role(NodeRole::Master));
    let addresses: Vec<&str> =
        masters.flat_map(|node| &node.facts.ha_agent.stale_mounts).map(String::as_str).collect();

    if !addresses.is_empty() {
        let message = format!("the master refuses stale mounts of {}", addresses.join(", "));
        findings.add(&ha_agent::STALE_MOUNTS, CLUSTER, message, EXPECTED);
    } else if report.has_surveyed_both_masters() {
        findings.add_ok(CLUSTER, "the master refuses no mount as stale", EXPECTED);
    }
}
