//! Where a master's data may be older than what the other one has: it must not serve only because it is the one that is left.

use super::catalogue::{Entry, pair};
use super::view::HOLDS_VOTES;
use super::{ClusterReport, NodeView};
use crate::inventory::model::Role;
use crate::step::storage::drbd::{FIND_DISK, lacks_newest};

/// What the agent says of a master whose data may be older than those on the disk that the other one lost.
const DISK_MISSING: &str = "which has no disk now";
/// What it says of one whose own disk failed while the other one's went on, as long as that cannot be reached.
const NEWER_THERE: &str = "has newer data than this one";

const KEEP_DISK: &str = "bring back the other master with its disk, and keep that: it has the newest metadata; if it is lost, \
                         `mfsctl restore-meta --list` shows who has a copy, and `mfsctl failover --force --dry-run` what would be lost \
                         without one";

/// What to do where an agent refuses to serve for that.
pub fn fix(note: &str) -> Option<&'static str> {
    if note.contains(DISK_MISSING) {
        Some(FIND_DISK)
    } else if note.contains(NEWER_THERE) {
        Some(KEEP_DISK)
    } else {
        None
    }
}

/// Whether older data would count if that node, with such a finding, got a new disk.
pub fn would_count(entry: &Entry, report: &ClusterReport, node: &NodeView) -> bool {
    // It served alone until its disk failed, and nobody has let the other one's data count since.
    let has_votes = |node: &NodeView| node.agent.as_ref().is_some_and(|agent| agent.note.contains(HOLDS_VOTES));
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
