//! Rules about metaloggers and clients.

use super::super::catalogue::moosefs;
use super::super::{ClusterReport, Found};
use crate::fact::takeover::master_port;
use crate::files::path;
use crate::inventory::layout::moosefs::{RESTORE_UNDER_WAY, port_for_metaloggers};
use crate::inventory::model::Role;
use crate::protocol::Session;

pub fn metaloggers(report: &ClusterReport, found: &mut Found) {
    if report.master_report().is_none() {
        return;
    }
    let wanted = "connected to the master";
    let finish =
        "if nobody works on that any more, run `mfsctl restore-meta` again: it does the remaining steps, and starts the metalogger";
    for node in report.with_role(Role::Metalogger) {
        let restoring = node.facts.files.content(RESTORE_UNDER_WAY).is_some();
        if let Some(logger) = report.metalogger(node) {
            if restoring {
                // As a boot starts it. Or `provision` did, with a new copy: then only the mark is left.
                let message = "a restore of the metadata is not finished there: its copy may have changes that were given up";
                found.tell(&moosefs::METALOGGER_BEHIND, &node.name, message, "a copy of what is served", finish);
            }
            found.ok(&node.name, format!("metalogger {} is connected", logger.version), wanted);
            continue;
        }
        let message = "its metalogger is not connected: its copy of the metadata gets older and older";
        if node.metalogger_running == Some(true) {
            let port = port_for_metaloggers(&report.inventory);
            let fix = format!(
                "its daemon runs: see its log, and check that it reaches the virtual address on port {port}; if it hangs, run \
                 `systemctl restart moosefs-metalogger` there"
            );
            found.tell(&moosefs::METALOGGER_AWAY, &node.name, message, wanted, fix);
        } else if restoring {
            // Started by hand, it would write the restored file system's changes behind those that were given up.
            let message = "a restore of the metadata has stopped its metalogger, and is not finished";
            found.tell(&moosefs::METALOGGER_AWAY, &node.name, message, wanted, finish);
        } else if !node.reachable {
            let fix = "bring the node back: its metalogger then connects by itself";
            found.tell(&moosefs::METALOGGER_AWAY, &node.name, message, wanted, fix);
        } else {
            found.say(&moosefs::METALOGGER_AWAY, &node.name, message, wanted);
        }
    }
}

/// Seconds after which a change the master has made should long have reached a connected metalogger.
const LAG: i64 = 60;
/// The master is asked after the metalogger: what was just changed, after a quiet time, seems to be missing as long as that. So a few
/// changes count only after the hour within which a metalogger downloads everything again.
const FEW: u64 = 100;
const LONG: i64 = 3600;
/// Seconds from a full copy to the oldest changelog after which changes between them must have been deleted. A metalogger gets a full copy
/// at least once a day, and deletes changelogs after 50 hours. An old copy alone is no fault: after a stop of days the changes are as old.
const GAP: i64 = 24 * 3600;

pub fn copies(report: &ClusterReport, found: &mut Found) {
    let Some(told) = report.master_report() else { return };
    let wanted = "the master's version, and a full copy of the metadata";
    for node in report.with_role(Role::Metalogger) {
        let Some(copy) = node.metalogger_copy.as_ref().filter(|_| report.metalogger(node).is_some()) else { continue };
        let behind = copy.behind(told.info.metadata_version);
        let full_copy_age = copy.saved_age.unwrap_or(0);
        let has_gap = copy.oldest_age.is_some_and(|oldest| full_copy_age - oldest >= GAP);
        match (behind, copy.change_age, copy.saved_version) {
            (Some(behind), Some(age @ LAG..), _) if behind >= FEW || (behind > 0 && age >= LONG) => {
                let message =
                    format!("its copy of the metadata is {behind} changes behind the master, and has received nothing for {age} s");
                found.say(&moosefs::METALOGGER_BEHIND, &node.name, message, wanted);
            }
            (_, _, None) => {
                let message = "its metalogger has no full copy of the metadata yet: nothing can be restored from it alone";
                found.say(&moosefs::METALOGGER_NO_BASE, &node.name, message, wanted);
            }
            _ if has_gap => {
                let hours = full_copy_age / 3600;
                let message = format!(
                    "its full copy of the metadata is {hours} hours old, and the changes after it are deleted: no later state can be \
                     restored from it"
                );
                found.say(&moosefs::METALOGGER_BEHIND, &node.name, message, wanted);
            }
            (Some(behind), _, Some(_)) => found.ok(&node.name, format!("its copy of the metadata is {behind} changes behind"), wanted),
            (None, _, Some(_)) => {}
        }
    }
}

pub fn clients(report: &ClusterReport, found: &mut Found) {
    for node in report.with_role(Role::Client) {
        for mount in &node.mounts {
            let path = &mount.path;
            if node.facts.mounts.waits_at(path) {
                found.ok(&node.name, format!("{path} is mounted as soon as somebody looks"), "mounted, with a session");
                continue;
            }
            let session = report.session(node, path);
            let live = session.is_some_and(|s| s.connections > 0);
            if mount.answers == Some(false) && session.is_some_and(Session::has_lost_folder) {
                let message = format!("the folder mounted at {path} was deleted: until it is mounted again, programs find nothing there");
                // Without the folder it would only be unmounted, and programs would write to the system disk.
                let folder = path::word(mount.folder.as_bytes());
                let fix =
                    format!("if {folder} is still missing, run `mfsctl trash restore {folder}`; then `mfsctl client mount {}`", node.name);
                found.tell(&moosefs::MOUNT_HANGS, &node.name, message, "an answer", fix);
                continue;
            }
            if mount.answers == Some(false) {
                let message = format!("{path} is mounted but does not answer: programs that use it hang");
                found.say(&moosefs::MOUNT_HANGS, &node.name, message, "an answer");
                continue;
            }
            match (mount.mounted, report.master_report().is_some()) {
                (Some(false), _) => found.say(&moosefs::MOUNT_MISSING, &node.name, format!("{path} is not mounted"), "mounted"),
                (None, true) if !live => {
                    // Nothing is to be unmounted there: it may not be mounted, or work.
                    let fix = "check that the node is up and has it mounted";
                    let message = format!("the master sees no session of {path}");
                    found.tell(&moosefs::MOUNT_NO_SESSION, &node.name, message, "a session with a connection", fix);
                }
                (Some(true), true) if session.is_none() && mount.served => {
                    let message = format!("{path} is mounted and served by the master, which sees {} at another address", node.name);
                    found.ok(&node.name, message, "mounted, with a session");
                }
                (Some(true), true) if !live => {
                    let message =
                        format!("{path} is mounted, but the master sees no connection from it: it hangs, or belongs to another cluster");
                    let configured = report.wanted(node).and_then(|node| node.mounts.iter().find(|mount| mount.path == *path));
                    let port = configured.map_or_else(|| master_port(&report.inventory), |mount| mount.port);
                    let fix = format!(
                        "if the node reaches the virtual address on port {port}, run `mfsctl client umount {0} --path {path} && mfsctl \
                         client mount {0}`",
                        node.name
                    );
                    found.tell(&moosefs::MOUNT_NO_SESSION, &node.name, message, "a session with a connection", fix);
                }
                (Some(true), true) => found.ok(&node.name, format!("{path} is mounted and seen by the master"), "mounted, with a session"),
                (None, _) | (Some(true), false) => {}
            }
        }
    }
}
