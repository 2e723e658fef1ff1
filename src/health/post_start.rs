//! Checks after a start that each service is running on its node and known to the master. The entry
//! point is [`check_services_started`].

use std::collections::BTreeSet;

use super::preflight::{CheckName, CheckResult};
use super::{ClusterReport, MountView, NodeView};
use crate::inventory::model::NodeRole;

/// Checks that these roles are up on these nodes. It returns one result for each role that has a
/// reachable node among them; unreachable nodes are left out.
pub fn check_services_started(
    report: &ClusterReport,
    nodes: &BTreeSet<String>,
    roles: &BTreeSet<NodeRole>,
) -> Vec<CheckResult> {
    let nodes_with = |role: NodeRole| -> Vec<&NodeView> {
        let is_selected = roles.contains(&role);
        report
            .with_role(role)
            .filter(|n| is_selected && n.reachable && nodes.contains(&n.name))
            .collect()
    };
    let serves = |n: &NodeView| n.vip_present == Some(true) && n.master_running == Some(true);
    let is_fit = |n: &NodeView| serves(n) || n.agent.as_ref().is_some_and(|a| a.healthy);
    let is_logging = |n: &NodeView| report.metalogger(n).is_some();

    // A mount that the master rejects responds too. A missing session alone proves nothing, because
    // the master may see the client at another address.
    let is_rejected = |n: &NodeView, m: &MountView| {
        !n.facts.mounts.has_automount_at(&m.path)
            && !m.served
            && report.session(n, &m.path).is_none_or(|s| s.connections == 0)
    };
    let mounts_respond = |n: &NodeView| {
        n.mounts
            .iter()
            .all(|m| m.mounted == Some(true) && m.responds != Some(false) && !is_rejected(n, m))
    };
    let is_connected = |n: &NodeView| report.is_chunkserver_connected(n);
    let results = [
        check_all_up(
            CheckName::MastersFit,
            &nodes_with(NodeRole::Master),
            "serving, or ready to take over",
            &is_fit,
        ),
        check_all_up(
            CheckName::ChunkserversSeen,
            &nodes_with(NodeRole::Chunkserver),
            "connected to the master",
            &is_connected,
        ),
        check_all_up(
            CheckName::MetaloggersSeen,
            &nodes_with(NodeRole::Metalogger),
            "connected to the master",
            &is_logging,
        ),
        check_all_up(
            CheckName::MountsAnswer,
            &nodes_with(NodeRole::Client),
            "mounted and answering",
            &mounts_respond,
        ),
    ];
    results.into_iter().flatten().collect()
}

/// Returns the result of the check `name`, which passes if every node satisfies `is_up`. Returns
/// `None` if there are no nodes.
fn check_all_up(
    name: CheckName,
    nodes: &[&NodeView],
    expected: &str,
    is_up: &dyn Fn(&NodeView) -> bool,
) -> Option<CheckResult> {
    if nodes.is_empty() {
        return None;
    }
    let missing: Vec<&str> = nodes.iter().filter(|n| !is_up(n)).map(|n| n.name.as_str()).collect();
    let fix = "see `mfsctl status`, and the journal of its unit on that node";
    Some(
        CheckResult::fail_if_any("not", &missing, format!("all {}", nodes.len()), expected, fix)
            .with_name(name),
    )
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::health::testing::healthy_report;

    #[test]
    fn started_services_pass_and_missing_ones_are_named() {
        let mut report = healthy_report();
        let nodes: BTreeSet<String> = report.nodes.iter().map(|n| n.name.clone()).collect();
        let roles = BTreeSet::from([
            NodeRole::Master,
            NodeRole::Metalogger,
            NodeRole::Chunkserver,
            NodeRole::Client,
        ]);
        assert!(
            check_services_started(&report, &nodes, &roles).iter().all(|a| a.passed),
            "{:?}",
            check_services_started(&report, &nodes, &roles)
        );

        report.master_report_mut().chunkservers[1].connected = false;
        report.master_report_mut().metaloggers.pop();
        report.node_mut("node7").mounts[0].mounted = Some(false);
        report.agent_mut("node2").healthy = false;

        let messages: Vec<String> = check_services_started(&report, &nodes, &roles)
            .into_iter()
            .map(|a| a.measured)
            .collect();
        assert_eq!(messages, ["not: node2", "not: node4", "not: node2", "not: node7"]);

        report.make_unreachable("node4");
        let one = check_services_started(
            &report,
            &["node4".to_owned()].into(),
            &[NodeRole::Chunkserver].into(),
        );
        assert!(one.is_empty(), "one that cannot be asked was left out");
    }

    #[test]
    fn mount_rejected_by_the_master_fails_the_check() {
        let mut report = healthy_report();
        let nodes = BTreeSet::from(["node7".to_owned()]);
        let passes = |report: &ClusterReport| {
            check_services_started(report, &nodes, &[NodeRole::Client].into())[0].passed
        };
        assert!(passes(&report), "there may be no chunkserver");
        report.master_report_mut().sessions[1].connections = 0;
        assert!(!passes(&report), "no export allows it");
        report.node_mut("node7").mounts[0].served = true;
        assert!(passes(&report), "its session may come from another address");
    }
}
