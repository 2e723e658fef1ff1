//! Why a chunkserver is not let in, or lets none of its disks in: ids that belong elsewhere.

use super::super::catalogue::{Entry, moosefs};
use super::super::{ClusterReport, NodeView};
use crate::inventory::model::Role;

/// What is wrong with a chunkserver that is not connected: the finding, and its message.
pub fn explain(report: &ClusterReport, node: &NodeView) -> Option<(&'static Entry, String)> {
    let connected: Vec<&NodeView> = report.with_role(Role::Chunkserver).filter(|node| report.serves_chunks(node)).collect();
    let ours = connected.iter().find_map(|node| node.facts.identity.metadata)?;
    let own = &node.facts.identity;
    let foreign = own.disks.iter().find(|(_, id)| **id != ours).map(|(path, id)| (path.as_str(), *id));
    let served = own.metadata.filter(|id| *id != ours).map(|id| ("the chunkserver's own file", id));
    if let Some((place, theirs)) = foreign.or(served) {
        let message = format!("{place} belongs to another MooseFS (metadata id {theirs:016X}, this cluster has {ours:016X})");
        return Some((&moosefs::CHUNKS_OF_ANOTHER, message));
    }
    let twin = connected.iter().find(|other| own.server.is_some() && other.facts.identity.server == own.server)?;
    let message = format!("it was cloned from {}: both have the server id {}", twin.name, own.server.unwrap_or_default());
    Some((&moosefs::CHUNKSERVER_CLONED, message))
}

/// Whether a disk that its chunkserver gave up only has another size than before: a tenth makes it do so (hddspacemgr.c).
pub fn was_resized(total: u64, now: Option<u64>) -> bool {
    now.is_some_and(|now| total > 0 && (total / 10 > now / 9 || now / 10 > total / 9))
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_tenth_more_or_less_is_another_size() {
        let tera = 1_u64 << 40;
        let resized = [tera * 2, tera / 2, tera, tera * 21 / 20, tera * 20 / 21].map(|now| was_resized(tera, Some(now)));
        assert_eq!((resized, was_resized(0, Some(tera)), was_resized(tera, None)), ([true, true, false, false, false], false, false));
    }
}
