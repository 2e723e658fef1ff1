//! The metalogger and client tables of `mfsctl status`. See [`metalogger_rows`] and
//! [`client_rows`].

use moosefs::protocol::ClientSession;

use super::{TableCell, boolean_cell, dash_cell, text_cell, unknown_cell};
use crate::health::{ClusterReport, MountView, NodeView};
use crate::inventory::model::NodeRole;
use crate::report::format::{format_duration, format_number};
use crate::report::table::CellTone;

/// A metalogger that lags is not highlighted if it has received a change within this time.
const RECENT_CHANGE_SECS: i64 = 60;

pub const METALOGGER_HEADERS: &[&str] =
    &["node", "daemon", "connected", "version", "behind", "last change", "full copy"];

/// Returns the column headers of the client table, in the wide or the narrow layout.
pub fn client_headers(wide: bool) -> &'static [&'static str] {
    if wide {
        &[
            "node",
            "mount",
            "directory",
            "mounted",
            "session",
            "version",
            "seen",
            "ops last hour",
            "ops this hour",
            "open files",
            "address",
        ]
    } else {
        &["node", "mount", "directory", "mounted", "version", "seen", "ops/h"]
    }
}

/// Returns a table row for each metalogger of the inventory.
pub fn metalogger_rows(report: &ClusterReport, wide: bool) -> Vec<Vec<TableCell>> {
    report.with_role(NodeRole::Metalogger).map(|node| metalogger_row(report, node, wide)).collect()
}

/// Returns the row of one metalogger: whether it runs and is connected, how far it lags behind the
/// master, when it last received a change, and its last full copy.
pub fn metalogger_row(report: &ClusterReport, node: &NodeView, wide: bool) -> Vec<TableCell> {
    let connection = report.master_report().map(|_| report.metalogger(node));
    let copy = node.metalogger_copy.as_ref();
    let age = |seconds: i64| format_duration(u64::try_from(seconds).unwrap_or(0));

    let changes_behind =
        copy.and_then(|copy| copy.changes_behind(report.master_report()?.info.metadata_version));
    let behind = match (changes_behind, copy) {
        (Some(0), _) => text_cell("0", CellTone::Good),
        (Some(changes), Some(copy)) => {
            let is_receiving = copy.change_age.is_some_and(|age| age < RECENT_CHANGE_SECS);
            let tone = if is_receiving { CellTone::Plain } else { CellTone::Warn };
            text_cell(format_number(changes), tone)
        }
        (None, Some(copy)) if copy.next_change.is_none() => text_cell("no copy", CellTone::Warn),
        _ => unknown_cell(),
    };

    let saved = copy.map_or_else(unknown_cell, |c| match (c.saved_version, c.saved_age) {
        (Some(_), Some(seconds)) if !wide => {
            text_cell(format!("{} old", age(seconds)), CellTone::Plain)
        }
        (Some(version), Some(seconds)) => {
            text_cell(format!("{}, {} old", format_number(version), age(seconds)), CellTone::Plain)
        }
        (Some(version), None) => text_cell(format_number(version), CellTone::Plain),
        (None, _) => text_cell("none", CellTone::Warn),
    });

    vec![
        text_cell(&node.name, CellTone::Plain),
        boolean_cell(node.metalogger_running, "running", "stopped", Some(true)),
        boolean_cell(connection.map(|s| s.is_some()), "yes", "NO", Some(true)),
        connection
            .flatten()
            .map_or_else(dash_cell, |m| text_cell(m.version.to_string(), CellTone::Plain)),
        behind,
        copy.map_or_else(unknown_cell, |c| {
            c.change_age
                .map_or_else(dash_cell, |a| text_cell(format!("{} ago", age(a)), CellTone::Plain))
        }),
        saved,
    ]
}

/// Returns a table row for each mount of the inventory, with its session on the master.
pub fn client_rows(report: &ClusterReport, wide: bool) -> Vec<Vec<TableCell>> {
    let mut rows = Vec::new();
    for node in report.with_role(NodeRole::Client) {
        for mount in &node.mounts {
            rows.push(client_row(report, node, mount, wide));
        }
    }
    rows
}

/// Returns the row of one mount of a client.
fn client_row(
    report: &ClusterReport,
    node: &NodeView,
    mount: &MountView,
    wide: bool,
) -> Vec<TableCell> {
    let session = report.session(node, &mount.path);
    let id = match session {
        None if report.master_report().is_none() => unknown_cell(),
        // The mount works, but the master sees its client at another address.
        None if mount.served => dash_cell(),
        None => text_cell("NONE", CellTone::Bad),
        Some(s) => text_cell(
            s.id.to_string(),
            if s.connections == 0 { CellTone::Warn } else { CellTone::Good },
        ),
    };

    let session_cell = |format: fn(&ClientSession) -> String| {
        session.map_or_else(dash_cell, |s| text_cell(format(s), CellTone::Plain))
    };
    let mut row = vec![
        text_cell(&node.name, CellTone::Plain),
        text_cell(&mount.path, CellTone::Plain),
        text_cell(&mount.directory, CellTone::Plain),
        mount_state_cell(mount),
        session_cell(|s| s.version.to_string()),
        match session {
            Some(s) => last_seen_cell(report, s),
            // The narrow layout has no session column, so this cell shows the missing
            // session.
            None => id.clone(),
        },
        session_cell(|s| format_number(s.operations.1)),
    ];

    if wide {
        row.insert(4, id);
        row.push(session_cell(|s| format_number(s.operations.0)));
        row.push(session_cell(|s| format_number(u64::from(s.open_files))));
        row.push(text_cell(node.address.to_string(), CellTone::Dim));
    }
    row
}

/// Returns the cell that shows whether a mount is mounted, missing or hanging.
pub fn mount_state_cell(mount: &MountView) -> TableCell {
    if mount.responds == Some(false) {
        text_cell("HANGS", CellTone::Bad)
    } else {
        boolean_cell(mount.mounted, "yes", "NO", Some(true))
    }
}

/// Returns the cell that shows when the master last saw a client.
///
/// The master keeps a disconnected client's session for a fixed time and reports the remainder,
/// from which the age is derived.
pub fn last_seen_cell(report: &ClusterReport, session: &ClientSession) -> TableCell {
    if session.connections > 0 {
        return text_cell("now", CellTone::Good);
    }
    match report.session_sustain.checked_sub(session.expires) {
        Some(away) => {
            text_cell(format!("{} ago", format_duration(u64::from(away))), CellTone::Warn)
        }
        None => text_cell("offline", CellTone::Warn),
    }
}
