//! The health rule for the clients' mounts: [`check_client_mounts`].

use ::moosefs::protocol::ClientSession;

use super::super::catalogue::moosefs;
use super::super::{ClusterReport, Findings, MountView, NodeView};
use crate::fact::ha_agent::master_client_port;
use crate::files::path;
use crate::inventory::model::NodeRole;

/// Reports expected client mounts that are missing, hang, or have no connected session on the
/// master.
pub fn check_client_mounts(report: &ClusterReport, findings: &mut Findings) {
    for node in report.with_role(NodeRole::Client) {
        for mount in &node.mounts {
            if node.facts.mounts.has_automount_at(&mount.path) {
                let message = format!("{} is mounted on first access", mount.path);
                findings.add_ok(&node.name, message, "mounted, with a session");
            } else if mount.responds == Some(false) {
                add_unresponsive_mount_finding(report, node, mount, findings);
            } else {
                check_mount_session(report, node, mount, findings);
            }
        }
    }
}

/// Adds the finding for a mount that hangs, or whose directory was deleted.
fn add_unresponsive_mount_finding(
    report: &ClusterReport,
    node: &NodeView,
    mount: &MountView,
    findings: &mut Findings,
) {
    let path = &mount.path;
    if report.session(node, path).is_some_and(ClientSession::is_directory_deleted) {
        let message = format!(
            "the directory mounted at {path} was deleted: processes see no files until it is \
             remounted"
        );
        // Without the directory the mount would only be unmounted, and programs would write
        // to the system disk.
        let directory = path::quote_path(mount.directory.as_bytes());
        let fix = format!(
            "if {directory} is still missing, run `mfsctl trash restore {directory}`; then `mfsctl \
             client mount {}`",
            node.name
        );
        findings.add_with_fix(&moosefs::MOUNT_HANGS, &node.name, message, "an answer", fix);
    } else {
        let message = format!("{path} is mounted but does not answer: processes that use it hang");
        findings.add(&moosefs::MOUNT_HANGS, &node.name, message, "an answer");
    }
}

/// Reports a mount that is missing, or has no connected session on the master.
fn check_mount_session(
    report: &ClusterReport,
    node: &NodeView,
    mount: &MountView,
    findings: &mut Findings,
) {
    let path = &mount.path;
    let session = report.session(node, path);
    let is_connected = session.is_some_and(|s| s.connections > 0);

    match (mount.mounted, report.master_report().is_some()) {
        (Some(false), _) => findings.add(
            &moosefs::MOUNT_MISSING,
            &node.name,
            format!("{path} is not mounted"),
            "mounted",
        ),
        (None, true) if !is_connected => {
            // The state of the mount is unknown, so do not advise unmounting it. It may be
            // absent, or it may work.
            let fix = "check that the node is up and has it mounted";
            let message = format!("the master sees no session of {path}");
            findings.add_with_fix(
                &moosefs::MOUNT_NO_SESSION,
                &node.name,
                message,
                "a session with a connection",
                fix,
            );
        }
        (Some(true), true) if session.is_none() && mount.served => {
            let message = format!(
                "{path} is mounted and served by the master, which sees {} at another address",
                node.name
            );
            findings.add_ok(&node.name, message, "mounted, with a session");
        }
        (Some(true), true) if !is_connected => {
            let message = format!(
                "{path} is mounted, but the master sees no connection from it: it hangs, or \
                 belongs to another cluster"
            );
            let configured = report
                .inventory_node(node)
                .and_then(|node| node.mounts.iter().find(|mount| mount.path == *path));
            let port = configured
                .map_or_else(|| master_client_port(&report.inventory), |mount| mount.port);
            let fix = format!(
                "if the node reaches the virtual IP on port {port}, run `mfsctl client umount {0} \
                 --path {path} && mfsctl client mount {0}`",
                node.name
            );
            findings.add_with_fix(
                &moosefs::MOUNT_NO_SESSION,
                &node.name,
                message,
                "a session with a connection",
                fix,
            );
        }
        (Some(true), true) => findings.add_ok(
            &node.name,
            format!("{path} is mounted and seen by the master"),
            "mounted, with a session",
        ),
        (None, _) | (Some(true), false) => {}
    }
}
