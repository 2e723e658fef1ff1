//! Explains why the master rejects a chunkserver, or a chunkserver rejects its disks, because of
//! foreign or duplicate ids. The entry point is [`diagnose_identity_conflict`].

use super::super::catalogue::{FindingDefinition, moosefs};
use super::super::{ClusterReport, NodeView};
use crate::inventory::model::NodeRole;

/// Returns a finding and its message if a disconnected chunkserver belongs to another MooseFS or
/// has the server id of a connected one. Otherwise returns `None`.
pub fn diagnose_identity_conflict(
    report: &ClusterReport,
    node: &NodeView,
) -> Option<(&'static FindingDefinition, String)> {
    let connected: Vec<&NodeView> = report
        .with_role(NodeRole::Chunkserver)
        .filter(|node| report.is_chunkserver_connected(node))
        .collect();
    let cluster_id = connected.iter().find_map(|node| node.facts.identity.metadata_id)?;
    let identity = &node.facts.identity;
    let foreign = identity
        .disks
        .iter()
        .find(|(_, id)| **id != cluster_id)
        .map(|(path, id)| (path.as_str(), *id));
    let served = identity
        .metadata_id
        .filter(|id| *id != cluster_id)
        .map(|id| ("the chunkserver's own file", id));

    if let Some((location, foreign_id)) = foreign.or(served) {
        let message = format!(
            "{location} belongs to another MooseFS (metadata id {foreign_id:016X}, this cluster \
             has {cluster_id:016X})"
        );
        return Some((&moosefs::CHUNKS_OF_ANOTHER, message));
    }

    let twin = connected.iter().find(|other| {
        identity.server_id.is_some() && other.facts.identity.server_id == identity.server_id
    })?;
    let message = format!(
        "the chunkserver was cloned from {}: both have the server id {}",
        twin.name,
        identity.server_id.unwrap_or_default()
    );
    Some((&moosefs::CHUNKSERVER_CLONED, message))
}

/// Returns whether a disk's size has changed by about a tenth or more. That alone makes its
/// chunkserver stop using it (hddspacemgr.c).
pub fn was_resized(previous_total: u64, current_total: Option<u64>) -> bool {
    current_total.is_some_and(|current_total| {
        previous_total > 0
            && (previous_total / 10 > current_total / 9 || current_total / 10 > previous_total / 9)
    })
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn size_change_of_a_tenth_counts_as_resize() {
        let tera = 1_u64 << 40;
        let resized = [tera * 2, tera / 2, tera, tera * 21 / 20, tera * 20 / 21]
            .map(|now| was_resized(tera, Some(now)));
        assert_eq!(
            (resized, was_resized(0, Some(tera)), was_resized(tera, None)),
            ([true, true, false, false, false], false, false)
        );
    }
}
