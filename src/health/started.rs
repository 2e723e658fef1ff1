//! Whether what was started is seen where it belongs: by the master, and on its own node.

use std::collections::BTreeSet;

use super::gate::{Answer, CheckName};
use super::{ClusterReport, MountView, NodeView};
use crate::inventory::model::Role;

/// Judges these roles of these nodes, as far as the nodes can be asked.
pub fn judge(report: &ClusterReport, nodes: &BTreeSet<String>, roles: &BTreeSet<Role>) -> Vec<Answer> {
    let of = |role: Role| -> Vec<&NodeView> {
        let wanted = roles.contains(&role);
        report.with_role(role).filter(|n| wanted && n.reachable && nodes.contains(&n.name)).collect()
    };
    let serves = |n: &NodeView| n.vip_present == Some(true) && n.master_running == Some(true);
    let fit = |n: &NodeView| serves(n) || n.agent.as_ref().is_some_and(|a| a.healthy);
    let logs = |n: &NodeView| report.metalogger(n).is_some();
    // One that the master refuses answers too. The lack of a session alone proves nothing: the master may see another address than ours.
    let refused = |n: &NodeView, m: &MountView| {
        !n.facts.mounts.waits_at(&m.path) && !m.served && report.session(n, &m.path).is_none_or(|s| s.connections == 0)
    };
    let answers = |n: &NodeView| n.mounts.iter().all(|m| m.mounted == Some(true) && m.answers != Some(false) && !refused(n, m));
    let seen = |n: &NodeView| report.serves_chunks(n);
    let rows = [
        row(CheckName::MastersFit, &of(Role::Master), "serving, or ready to take over", &fit),
        row(CheckName::ChunkserversSeen, &of(Role::Chunkserver), "connected to the master", &seen),
        row(CheckName::MetaloggersSeen, &of(Role::Metalogger), "connected to the master", &logs),
        row(CheckName::MountsAnswer, &of(Role::Client), "mounted and answering", &answers),
    ];
    rows.into_iter().flatten().collect()
}

fn row(name: CheckName, all: &[&NodeView], wanted: &str, up: &dyn Fn(&NodeView) -> bool) -> Option<Answer> {
    if all.is_empty() {
        return None;
    }
    let missing: Vec<&str> = all.iter().filter(|n| !up(n)).map(|n| n.name.as_str()).collect();
    let fix = "see `mfsctl status`, and the journal of its unit there";
    Some(Answer::unless("not", &missing, format!("all {}", all.len()), wanted, fix).named(name))
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::health::testing::healthy;

    #[test]
    fn what_is_up_passes_and_what_is_not_is_named() {
        let mut report = healthy();
        let nodes: BTreeSet<String> = report.nodes.iter().map(|n| n.name.clone()).collect();
        let roles = BTreeSet::from([Role::Master, Role::Metalogger, Role::Chunkserver, Role::Client]);
        assert!(judge(&report, &nodes, &roles).iter().all(|a| a.passed), "{:?}", judge(&report, &nodes, &roles));
        report.master_report_mut().chunkservers[1].connected = false;
        report.master_report_mut().metaloggers.pop();
        report.node_mut("node7").mounts[0].mounted = Some(false);
        report.agent_mut("node2").healthy = false;
        let said: Vec<String> = judge(&report, &nodes, &roles).into_iter().map(|a| a.measured).collect();
        assert_eq!(said, ["not: node2", "not: node4", "not: node2", "not: node7"]);
        report.lose("node4");
        let one = judge(&report, &["node4".to_owned()].into(), &[Role::Chunkserver].into());
        assert!(one.is_empty(), "one that cannot be asked was left out");
    }

    #[test]
    fn a_mount_that_the_master_refuses_is_told_from_one_that_works() {
        let mut report = healthy();
        let nodes = BTreeSet::from(["node7".to_owned()]);
        let passes = |report: &ClusterReport| judge(report, &nodes, &[Role::Client].into())[0].passed;
        assert!(passes(&report), "there may be no chunkserver");
        report.master_report_mut().sessions[1].connections = 0;
        assert!(!passes(&report), "no export allows it");
        report.node_mut("node7").mounts[0].served = true;
        assert!(passes(&report), "its session may come from another address");
    }
}
