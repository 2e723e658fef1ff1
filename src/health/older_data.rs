//! Where a master's data may be older than what the other one has: it must not serve only because it is the one that is left.

use agent_status::{FaultKind, UnhealthyReason};

use super::catalogue::{Entry, pair};
use super::{ClusterReport, NodeView};
use crate::inventory::model::Role;
use crate::step::storage::drbd::{FIND_DISK, lacks_newest};

const KEEP_DISK: &str = "bring back the other master with its disk, and keep that: it has the newest metadata; if it is lost, \
                         `mfsctl restore-meta --list` shows who has a copy, and `mfsctl failover --force --dry-run` what would be lost \
                         without one";

/// What to do where an agent refuses to serve for that.
pub fn fix(reason: UnhealthyReason) -> Option<&'static str> {
    match reason {
        UnhealthyReason::Fault(FaultKind::PeerDiskMissing) => Some(FIND_DISK),
        UnhealthyReason::PeerHasNewerData | UnhealthyReason::Fault(FaultKind::PeerHasNewerData) => Some(KEEP_DISK),
        _ => None,
    }
}

/// Whether older data would count if that node, with such a finding, got a new disk.
pub fn would_count(entry: &Entry, report: &ClusterReport, node: &NodeView) -> bool {
    // It served alone until its disk failed, and nobody has let the other one's data count since.
    let has_votes = |node: &NodeView| node.agent.as_ref().is_some_and(|agent| agent.holds_votes);
    let serves = |node: &NodeView| node.is_primary() == Some(true) && node.master_running == Some(true);
    let is_newest = match *entry {
        // Without its peer it takes DRBD down.
        pair::DRBD_DISKLESS | pair::DRBD_DISK_FAILED | pair::DRBD_DOWN | pair::DRBD_UNCONFIGURED if has_votes(node) => true,
        // As after a boot. `provision` refuses a new disk then.
        pair::DRBD_DOWN | pair::DRBD_STANDALONE | pair::DRBD_UNCONFIGURED | pair::DRBD_DISKLESS => {
            report.wanted(node).is_some_and(|master| lacks_newest(master, &node.facts))
        }
        _ => false,
    };
    is_newest && !report.with_role(Role::Master).any(|other| other.name != node.name && (has_votes(other) || serves(other)))
}
