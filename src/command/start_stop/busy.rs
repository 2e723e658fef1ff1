//! Finds the processes that keep mounts busy, on all clients before anything is stopped. The entry
//! point is [`find_busy_mounts`].

use std::collections::BTreeSet;

use crate::fact::holder;
use crate::inventory::model::NodeRole;
use crate::step::lifecycle::start_stop::mounted_inventory_paths;
use crate::step::{ClusterState, facts_of};
use crate::workflow::operation::Operation;

/// Probes the clients among `nodes` for processes that use their MooseFS mounts.
///
/// Returns one line for each, such as `NODE: PATH: less (pid 12, ann) has PATH/x open`, and one
/// line for each client on which the probe failed.
pub fn find_busy_mounts(
    operation: &mut Operation,
    nodes: &BTreeSet<String>,
    state: &ClusterState,
) -> Vec<String> {
    let cluster = operation.cluster;
    let clients = cluster
        .nodes_with_role(NodeRole::Client)
        .map(|n| &n.name)
        .filter(|name| nodes.contains(*name));
    let mut client_state: ClusterState = clients
        .filter_map(|name| facts_of(state, name).map(|facts| (name.clone(), Ok(facts.clone()))))
        .collect();
    operation
        .fleet
        .observe_mount_holders(&client_state.keys().cloned().collect(), &mut client_state);

    let mut lines = Vec::new();
    for node in &cluster.nodes {
        match client_state.get(&node.name) {
            Some(Ok(facts)) => {
                let mount_points = mounted_inventory_paths(node, facts);
                for path in &mount_points {
                    let holders = facts.holders.get(*path).map(Vec::as_slice).unwrap_or_default();
                    lines.extend(
                        holder::holders_after_unmount(holders, &mount_points)
                            .map(|holder| format!("{}: {path}: {holder}", node.name)),
                    );
                }
            }
            Some(Err(reason)) => {
                lines.push(format!("{}: it is not known who uses its mounts: {reason}", node.name))
            }
            None => {}
        }
    }
    lines
}
