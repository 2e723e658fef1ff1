//! Asks clients whether the files that the master counts as open are still in use. The entry point
//! is [`mark_idle_clients`].

use std::collections::BTreeSet;
use std::sync::Arc;

use crate::engine::fleet::Fleet;
use crate::health::ClusterReport;
use crate::inventory::model::NodeRole;
use crate::survey::survey_mounts_idle;

/// Records in `report` which clients among `nodes` use no file, although the master counts some. If
/// a client cannot tell, the master's count stands.
pub fn mark_idle_clients(fleet: &mut Fleet, report: &mut ClusterReport, nodes: &BTreeSet<String>) {
    let clients = report
        .with_role(NodeRole::Client)
        .filter(|view| view.reachable && nodes.contains(&view.name));

    // The probe sees neither a mount that was detached lazily, nor a program that uses MooseFS
    // without a mount.
    let clients = clients.filter(|view| {
        report.connected_sessions(view).count() <= view.facts.mounts.moosefs_mount_points().len()
    });
    let in_doubt = clients
        .filter(|view| report.open_file_count(view) > 0)
        .map(|view| view.name.clone())
        .collect();
    let answers = fleet.query_hosts(&in_doubt, |node, transport| {
        let mount_points = report
            .node(&node.name)
            .into_iter()
            .flat_map(|view| view.facts.mounts.moosefs_mount_points());
        survey_mounts_idle(node, transport, &mount_points.map(str::to_owned).collect::<Vec<_>>())
    });
    for view in report.nodes.iter_mut().filter(|view| answers.get(&view.name) == Some(&Ok(true))) {
        Arc::make_mut(&mut view.facts).mounts_idle = true;
    }
}
