//! Health rules for the metaloggers: [`check_metaloggers_connected`] and
//! [`check_metalogger_copies`].

use super::super::catalogue::moosefs;
use super::super::{ClusterReport, Findings};
use crate::inventory::layout::moosefs::{RESTORE_IN_PROGRESS_FILE, port_for_metaloggers};
use crate::inventory::model::NodeRole;
use crate::plural::format_count;

/// Reports metaloggers that are not connected to the master, or on which a restore of the metadata
/// is unfinished.
pub fn check_metaloggers_connected(report: &ClusterReport, findings: &mut Findings) {
    if report.master_report().is_none() {
        return;
    }
    let expected = "connected to the master";
    let finish_restore_fix = "if the restore is no longer running, run `mfsctl restore-meta` \
                              again: it completes the remaining steps, and starts the metalogger";
    for node in report.with_role(NodeRole::Metalogger) {
        let restoring = node.facts.files.content(RESTORE_IN_PROGRESS_FILE).is_some();
        if let Some(logger) = report.metalogger(node) {
            if restoring {
                // A reboot starts the metalogger despite the marker. If `provision` started it with
                // a new copy, only the marker is left over.
                let message = "a restore of the metadata is not finished on this node: its copy \
                               may contain discarded changes";
                findings.add_with_fix(
                    &moosefs::METALOGGER_BEHIND,
                    &node.name,
                    message,
                    "a copy of the current metadata",
                    finish_restore_fix,
                );
            }

            findings.add_ok(
                &node.name,
                format!("metalogger {} is connected", logger.version),
                expected,
            );
            continue;
        }

        let message = jobs::problems::metalogger_away().message;
        if node.metalogger_running == Some(true) {
            let port = port_for_metaloggers(&report.inventory);
            let fix = format!(
                "the daemon is running: see its log, and check that it can reach the virtual IP on \
                 port {port}; if it hangs, run `systemctl restart moosefs-metalogger` on the node"
            );
            findings.add_with_fix(&moosefs::METALOGGER_AWAY, &node.name, message, expected, fix);
        } else if restoring {
            // If it were started by hand, it would append the restored file system's changes to the
            // abandoned ones.
            let message = "a restore of the metadata has stopped its metalogger, and is not \
                           finished";
            findings.add_with_fix(
                &moosefs::METALOGGER_AWAY,
                &node.name,
                message,
                expected,
                finish_restore_fix,
            );
        } else {
            findings.add(&moosefs::METALOGGER_AWAY, &node.name, message, expected);
        }
    }
}

/// The time after which a change on the master must have reached a connected metalogger.
const MAX_CHANGE_DELAY_SECS: i64 = 60;
/// A lag of fewer changes than this only counts after [`SMALL_LAG_GRACE_SECS`]. The master is
/// queried after the metalogger, so a change that follows a quiet period seems to have been missing
/// for that whole period.
const MIN_SIGNIFICANT_LAG_CHANGES: u64 = 100;
/// How long a small lag is tolerated: the hour within which a metalogger downloads everything
/// again.
const SMALL_LAG_GRACE_SECS: i64 = 3600;
/// If the oldest changelog is this much newer than the full copy, changes between them must have
/// been deleted.
///
/// A metalogger downloads a full copy at least once a day, and deletes changelogs after 50 hours.
/// An old copy alone is not a fault, because after a stop of several days the changelogs are
/// equally old.
const CHANGELOG_GAP_SECS: i64 = 24 * 3600;

/// Reports connected metaloggers whose copy lags behind the master, has no full metadata, or has a
/// gap after its full metadata.
pub fn check_metalogger_copies(report: &ClusterReport, findings: &mut Findings) {
    let Some(master_report) = report.master_report() else { return };
    let expected = "the master's version, and a full copy of the metadata";
    for node in report.with_role(NodeRole::Metalogger) {
        let Some(copy) =
            node.metalogger_copy.as_ref().filter(|_| report.metalogger(node).is_some())
        else {
            continue;
        };

        let behind = copy.changes_behind(master_report.info.metadata_version);
        let full_copy_age = copy.saved_age.unwrap_or(0);
        let has_gap =
            copy.oldest_age.is_some_and(|oldest| full_copy_age - oldest >= CHANGELOG_GAP_SECS);
        let is_lagging = |behind: u64, age: i64| {
            let is_significant = behind >= MIN_SIGNIFICANT_LAG_CHANGES;
            let has_outlasted_grace = behind > 0 && age >= SMALL_LAG_GRACE_SECS;
            age >= MAX_CHANGE_DELAY_SECS && (is_significant || has_outlasted_grace)
        };

        match (behind, copy.change_age, copy.saved_version) {
            (Some(behind), Some(age), _) if is_lagging(behind, age) => {
                let message = format!(
                    "its copy of the metadata is {} behind the master, and has \
                     received nothing for {age} s",
                    format_count(behind, "change")
                );
                findings.add(&moosefs::METALOGGER_BEHIND, &node.name, message, expected);
            }
            (_, _, None) => {
                let message = "its metalogger has no full copy of the metadata yet: nothing can be \
                               restored from it alone";
                findings.add(&moosefs::METALOGGER_NO_BASE, &node.name, message, expected);
            }
            _ if has_gap => {
                let hours = full_copy_age / 3600;
                let message = format!(
                    "its full copy of the metadata is {} old, and the changes after it \
                     are deleted: no later state can be restored from it",
                    format_count(hours, "hour")
                );
                findings.add(&moosefs::METALOGGER_BEHIND, &node.name, message, expected);
            }
            (Some(behind), _, Some(_)) => findings.add_ok(
                &node.name,
                format!("its copy of the metadata is {} behind", format_count(behind, "change")),
                expected,
            ),
            (None, _, Some(_)) => {}
        }
    }
}
