//! The checks after a switchover, which compare the current state with the state before it. They
//! are called through [`super::run_post_change_checks`].

use super::{CheckContext, CheckResult, NodeView};
use crate::inventory::model::NodeRole;

const SEE_STATUS_AND_LOGS: &str = "see `mfsctl status`, and `mfsctl logs masters --unit ha`";

/// Checks that the MooseFS master answers at the virtual IP.
pub(super) fn check_master_answers_at_vip(_: &CheckContext, now: &CheckContext) -> CheckResult {
    let expected = "an answer at the virtual IP";
    match &now.report.master {
        super::MasterQueryResult::Answered { address, report, .. } => {
            let is_vip = *address == now.report.vip;
            CheckResult::new(
                is_vip,
                format!("MooseFS {} answers at {address}", report.version_text),
                expected,
                SEE_STATUS_AND_LOGS,
            )
        }
        super::MasterQueryResult::Silent { reason } => {
            CheckResult::new(false, format!("no answer: {reason}"), expected, SEE_STATUS_AND_LOGS)
        }
    }
}

/// Returns the four things that make a master active, each with whether this node has it: the
/// Primary role, the mounted volume, the virtual IP and a running mfsmaster.
fn active_role_parts(view: &NodeView) -> [(&'static str, bool); 4] {
    [
        ("Primary", view.is_primary() == Some(true)),
        ("mounted", view.volume_mounted == Some(true)),
        ("address", view.vip_present == Some(true)),
        ("mfsmaster", view.master_running == Some(true)),
    ]
}

/// Checks that the switchover's target is Primary, has mounted the volume, holds the virtual IP and
/// runs mfsmaster.
pub(super) fn check_target_is_active(_: &CheckContext, now: &CheckContext) -> CheckResult {
    let expected = format!(
        "{} is Primary, has the volume mounted, holds the virtual IP and serves clients",
        now.to.name
    );
    let Some(view) = now.node_view(now.to).filter(|v| v.reachable) else {
        return CheckResult::unknown(&now.to.name, expected, SEE_STATUS_AND_LOGS);
    };
    let missing: Vec<&str> = active_role_parts(view)
        .into_iter()
        .filter(|(_, present)| !present)
        .map(|(part, _)| part)
        .collect();
    CheckResult::fail_if_any("not", &missing, "all of these", expected, SEE_STATUS_AND_LOGS)
}

/// Checks that the previously active master has given up every part of the active role, and that
/// its HA agent is healthy.
pub(super) fn check_old_master_is_standby(_: &CheckContext, now: &CheckContext) -> CheckResult {
    let expected = format!(
        "{} runs no master, has no mount and no virtual IP, and is ready to take over",
        now.from.name
    );
    let Some(view) = now.node_view(now.from).filter(|v| v.reachable) else {
        return CheckResult::unknown(&now.from.name, expected, SEE_STATUS_AND_LOGS);
    };

    let unfit = ("unfit", !view.agent.as_ref().is_some_and(|a| a.healthy));
    let remaining: Vec<&str> = active_role_parts(view)
        .into_iter()
        .chain([unfit])
        .filter(|(_, present)| *present)
        .map(|(part, _)| part)
        .collect();
    CheckResult::fail_if_any(
        "still",
        &remaining,
        "it is the standby",
        expected,
        SEE_STATUS_AND_LOGS,
    )
}

/// Checks that the new master serves the same file system as the old one. It passes if only the old
/// id is unknown.
pub(super) fn check_metadata_id_unchanged(
    before: &CheckContext,
    now: &CheckContext,
) -> CheckResult {
    let old = before.metadata_id(before.from);
    let new = now.metadata_id(now.to);
    let expected = old.map_or_else(|| "known".to_owned(), |id| format!("{id:016X} as before"));
    let Some(new) = new else {
        return CheckResult::unknown("the id of the file system", expected, SEE_STATUS_AND_LOGS);
    };
    let fix = "STOP: this is another file system; run `mfsctl stop clients`, then read `mfsctl \
               docs metadata-id-same`";
    CheckResult::new(old.is_none_or(|old| old == new), format!("{new:016X}"), expected, fix)
}

/// Checks that the metadata version has not decreased, which would mean that changes were lost.
pub(super) fn check_metadata_version_not_lower(
    before: &CheckContext,
    now: &CheckContext,
) -> CheckResult {
    let version = |context: &CheckContext| context.master_report().map(|t| t.info.metadata_version);
    let fix = "STOP: changes were lost; keep both copies of the metadata and read `mfsctl docs \
               metadata-version-not-lower`";
    match (version(before), version(now)) {
        (Some(old), Some(new)) => {
            CheckResult::new(new >= old, new.to_string(), format!("at least {old}"), fix)
        }
        (None, Some(new)) => {
            CheckResult::new(true, format!("{new} (not known before)"), "known", "")
        }
        (_, None) => CheckResult::unknown("the metadata version", "known", SEE_STATUS_AND_LOGS),
    }
}

/// Checks that every chunkserver that was connected before is connected again.
pub(super) fn check_chunkservers_reconnected(
    before: &CheckContext,
    now: &CheckContext,
) -> CheckResult {
    let connected = |context: &CheckContext| -> Vec<String> {
        let all = context.report.with_role(NodeRole::Chunkserver);
        all.filter(|n| context.report.is_chunkserver_connected(n)).map(|n| n.name.clone()).collect()
    };
    let old = connected(before);
    let new = connected(now);
    let missing: Vec<&str> = old.iter().filter(|n| !new.contains(n)).map(String::as_str).collect();
    let expected = format!("the {} from before", old.len());
    CheckResult::fail_if_any(
        "not reconnected",
        &missing,
        format!("{} connected", new.len()),
        expected,
        "see the journal of mfschunkserver on those nodes",
    )
}

/// Checks that every client session that was connected before is connected again. That of a copy
/// job does not count, because it ends with the copy.
pub(super) fn check_sessions_reconnected(before: &CheckContext, now: &CheckContext) -> CheckResult {
    let connected = |context: &CheckContext| -> Vec<(u32, String)> {
        let all = context.master_report().map(|t| t.sessions.as_slice()).unwrap_or_default();
        all.iter()
            .filter(|s| s.connections > 0 && s.mount_point != node_files::scheduler::COPY_MOUNT)
            .map(|s| (s.id, format!("{} on {}", s.mount_point, context.report.name_of(s.address))))
            .collect()
    };
    let old = connected(before);
    let new = connected(now);
    let missing: Vec<&str> = old
        .iter()
        .filter(|(id, _)| !new.iter().any(|(n, _)| n == id))
        .map(|(_, name)| name.as_str())
        .collect();
    let expected = format!("the {} from before", old.len());
    CheckResult::fail_if_any(
        "not reconnected",
        &missing,
        format!("{} connected", new.len()),
        expected,
        "check whether those clients reach the virtual IP",
    )
}

/// Checks that no more chunks are missing than before.
pub(super) fn check_missing_chunks_not_increased(
    before: &CheckContext,
    now: &CheckContext,
) -> CheckResult {
    let missing = |context: &CheckContext| context.master_report().map(|t| t.chunks.all.missing);
    match (missing(before), missing(now)) {
        (Some(old), Some(new)) => CheckResult::new(
            new <= old,
            format!("{new} missing"),
            format!("at most {old}, as before"),
            "see `mfsctl status`",
        ),
        (None, Some(new)) => {
            CheckResult::new(true, format!("{new} missing (not known before)"), "known", "")
        }
        (_, None) => CheckResult::unknown("the chunks' state", "known", SEE_STATUS_AND_LOGS),
    }
}

/// Checks that the new active master reports DRBD as connected and up to date on both sides.
pub(super) fn check_replication_in_sync_again(_: &CheckContext, now: &CheckContext) -> CheckResult {
    let expected = "Connected, UpToDate on both";
    let Some(drbd) = now.node_view(now.to).and_then(|v| v.drbd.as_ref()) else {
        return CheckResult::unknown("replication", expected, SEE_STATUS_AND_LOGS);
    };
    CheckResult::new(
        drbd.is_in_sync(),
        format!("{} {}/{}", drbd.connection, drbd.disk, drbd.peer_disk),
        expected,
        "see `mfsctl docs drbd states`",
    )
}
