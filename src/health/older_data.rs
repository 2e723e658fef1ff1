//! Recognizes when a master's data may be older than its peer's, so that no advice makes it serve
//! only because it is the last one left. Start with [`older_data_fix`].

use agent_status::{FaultKind, UnhealthyReason};

use super::catalogue::{FindingDefinition, pair};
use super::{ClusterReport, NodeView};
use crate::inventory::model::NodeRole;
use crate::step::storage::drbd::{MISSING_DISK_REMEDY, is_newest_disk_missing};

const KEEP_PEER_DISK_FIX: &str = "bring back the other master with its disk, and keep that disk: \
                                  it has the newest metadata; if it is lost, `mfsctl restore-meta \
                                  --list` shows which nodes have a copy, and `mfsctl failover \
                                  --force --dry-run` what would be lost without one";

/// Returns advice if the HA agent's `note` shows that it refuses to serve because its data may be
/// older.
pub fn older_data_fix(reason: UnhealthyReason) -> Option<&'static str> {
    match reason {
        UnhealthyReason::Fault(FaultKind::PeerDiskMissing) => Some(MISSING_DISK_REMEDY),
        UnhealthyReason::PeerHasNewerData | UnhealthyReason::Fault(FaultKind::PeerHasNewerData) => {
            Some(KEEP_PEER_DISK_FIX)
        }
        _ => None,
    }
}

/// Returns advice if the master `node` does not serve because its data may be older. Its state
/// files show that even while the HA agent gives another reason first, such as DRBD being down
/// after a boot.
pub fn older_data_fix_for_master(node: &NodeView) -> Option<&'static str> {
    let by_reason = node.agent.as_ref().and_then(|agent| older_data_fix(agent.unhealthy_reason?));
    by_reason.or_else(|| node.facts.ha_agent.has_older_data().then_some(KEEP_PEER_DISK_FIX))
}

/// Returns whether giving `node` a new disk, as the advice for this finding normally does, would
/// make its peer's older data authoritative.
pub fn new_disk_would_lose_newest_data(
    definition: &FindingDefinition,
    report: &ClusterReport,
    node: &NodeView,
) -> bool {
    // A node that holds the votes served alone until its disk failed, and nobody has accepted the
    // peer's data since.
    let has_votes = |node: &NodeView| node.agent.as_ref().is_some_and(|agent| agent.holds_votes);
    let serves =
        |node: &NodeView| node.is_primary() == Some(true) && node.master_running == Some(true);
    let had_newest_data = match *definition {
        // Without its peer, the node takes DRBD down.
        pair::DRBD_DISKLESS
        | pair::DRBD_DISK_FAILED
        | pair::DRBD_DOWN
        | pair::DRBD_UNCONFIGURED
            if has_votes(node) =>
        {
            true
        }
        // This is the state after a boot. `provision` refuses a new disk in that state.
        pair::DRBD_DOWN | pair::DRBD_STANDALONE | pair::DRBD_UNCONFIGURED | pair::DRBD_DISKLESS => {
            report
                .inventory_node(node)
                .is_some_and(|master| is_newest_disk_missing(master, &node.facts))
        }
        _ => false,
    };
    had_newest_data
        && !report
            .with_role(NodeRole::Master)
            .any(|other| other.name != node.name && (has_votes(other) || serves(other)))
}
