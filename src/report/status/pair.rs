//! The master pair in `mfsctl status`: both masters side by side, the progress of DRBD replication,
//! and whether the standby is warm. The entry point is [`master_pair_rows`].

use agent_status::GroupCommitStatus;

use super::{TableCell, boolean_cell, dash_cell, severity_tone, text_cell, unknown_cell};
use crate::fact::drbd_status::{DrbdResource, SyncKind, SyncProgress};
use crate::fact::ha_report::SpaceState;
use crate::health::warm_standby::WarmStandbyView;
use crate::health::{ClusterReport, NodeView, drbd};
use crate::inventory::model::NodeRole;
use crate::report::format::{format_bytes, format_duration, format_number, sanitize_line};
use crate::report::table::{CellTone, named_row};

/// Returns the rows of the master pair's table: one for each property, with a column for each of
/// `masters`.
pub fn master_pair_rows(report: &ClusterReport, masters: &[&NodeView]) -> Vec<Vec<TableCell>> {
    /// Renders one property of one master.
    type PairCellReader = fn(&ClusterReport, &NodeView) -> TableCell;
    let rows: [(&str, PairCellReader); 9] = [
        ("reachable", |_, n| boolean_cell(Some(n.reachable), "yes", "NO", Some(true))),
        ("virtual IP", |r, n| match n.vip_present {
            Some(true) => text_cell(
                r.vip.to_string(),
                if n.is_primary() == Some(false) { CellTone::Bad } else { CellTone::Good },
            ),
            Some(false) => dash_cell(),
            None => unknown_cell(),
        }),
        ("DRBD role", |_, n| drbd_cell(n, |d| text_cell(d.role.as_str(), CellTone::Plain))),
        ("DRBD data", |_, n| {
            drbd_cell(n, |d| {
                text_cell(
                    d.disk.as_str(),
                    severity_tone(drbd::explain_disk_state(&d.disk).severity),
                )
            })
        }),
        ("DRBD connection", |_, n| {
            drbd_cell(n, |d| {
                text_cell(
                    drbd::format_connection_state(d),
                    severity_tone(drbd::explain_connection_state(&d.connection).severity),
                )
            })
        }),
        ("metadata volume", |_, n| {
            let cell = boolean_cell(n.volume_mounted, "mounted", "not mounted", n.is_primary());
            let Some(space) = n
                .agent
                .as_ref()
                .and_then(|a| a.space.as_ref())
                .filter(|_| n.volume_mounted == Some(true))
            else {
                return cell;
            };
            let text = format!("{}, {} MiB free", cell.0, space.free_mib);
            match space.state {
                SpaceState::Ok => (text, cell.1),
                SpaceState::Low => text_cell(text, CellTone::Warn),
                SpaceState::Full => text_cell(format!("{text}: FULL"), CellTone::Bad),
            }
        }),
        ("MooseFS master", |_, n| {
            let cell = boolean_cell(n.master_running, "running", "stopped", n.is_primary());
            if n.master_enabled == Some(true) {
                text_cell(cell.0 + ", starts at boot", CellTone::Bad)
            } else {
                cell
            }
        }),
        ("metadata version", |r, n| match r.master_report() {
            Some(master) if n.master_running == Some(true) && n.vip_present != Some(false) => {
                text_cell(format_number(master.info.metadata_version), CellTone::Plain)
            }
            _ => dash_cell(),
        }),
        ("HA agent", |_, n| {
            n.agent.as_ref().map_or_else(unknown_cell, |a| {
                text_cell(&a.note, if a.is_ready() { CellTone::Good } else { CellTone::Bad })
            })
        }),
    ];
    let group_commit_rows: [(&str, PairCellReader); 3] = [
        ("group commit", |_, n| {
            group_commit_cell(n, |status| Some(status.state.as_str().replace('-', " ")))
        }),
        ("flush latency", |_, n| {
            group_commit_cell(n, |status| Some(format!("{:.1} ms", status.recent.latency_ms()?)))
        }),
        ("changes per flush", |_, n| {
            group_commit_cell(n, |status| {
                Some(format!("{:.1}", status.recent.changes_per_flush()?))
            })
        }),
    ];

    let is_group_commit_known = report.group_commit_statuses().next().is_some();
    let rows = rows.iter().chain(group_commit_rows.iter().filter(|_| is_group_commit_known));
    rows.map(|(name, cell)| named_row(name, masters.iter().map(|n| cell(report, n)))).collect()
}

/// Returns the cell for a property of group commit: a dash if it has no value, and `?` if the node
/// reports nothing.
fn group_commit_cell(
    node: &NodeView,
    describe: fn(&GroupCommitStatus) -> Option<String>,
) -> TableCell {
    let Some(status) = &node.facts.ha_agent.group_commit else { return unknown_cell() };
    describe(status).map_or_else(dash_cell, |text| text_cell(text, CellTone::Plain))
}

/// Returns the cell for a property of the node's DRBD resource: `not up` if it has none, and `?` if
/// the node is unreachable.
fn drbd_cell(node: &NodeView, cell: fn(&DrbdResource) -> TableCell) -> TableCell {
    node.drbd.as_ref().map_or_else(
        || if node.reachable { text_cell("not up", CellTone::Bad) } else { unknown_cell() },
        cell,
    )
}

/// Returns a master that reports a DRBD resync or online verification, with its resource and
/// progress. The resync target is preferred, because it knows best how much is left.
pub fn find_running_sync(
    report: &ClusterReport,
) -> Option<(&NodeView, &DrbdResource, &SyncProgress)> {
    let candidates = report
        .with_role(NodeRole::Master)
        .filter_map(|n| Some((n, n.drbd.as_ref()?, n.drbd.as_ref()?.sync.as_ref()?)));
    candidates.max_by_key(|(_, drbd, sync)| {
        (sync.kind == SyncKind::Resync, drbd.connection.as_str() == "SyncTarget")
    })
}

/// Describes a running resync or online verification: its direction, the remaining data, the speed
/// and the estimated time. Returns `None` if there is none.
pub fn describe_running_sync(report: &ClusterReport) -> Option<String> {
    let (node, drbd, sync) = find_running_sync(report)?;
    let peer = report
        .with_role(NodeRole::Master)
        .find(|n| n.name != node.name)
        .map_or("its peer", |n| n.name.as_str());
    let description = match (sync.kind, drbd.connection.as_str()) {
        (SyncKind::Verify, _) => "both copies are being compared".to_owned(),
        (_, "SyncTarget" | "PausedSyncT") => {
            format!(
                "{} receives missing data from {peer}; until that ends, it cannot take over",
                node.name
            )
        }
        _ => format!(
            "{} sends missing data to {peer}; until that ends, {peer} cannot take over",
            node.name
        ),
    };

    let mut text = format!("{description}: {:.1} % done", sync.percent);
    if let Some(left) = sync.left_kib {
        text += &format!(", {} left", format_bytes(left.saturating_mul(1024)));
    }
    match sync.speed_kib_s {
        Some(0) | None => text += ", paused",
        Some(speed) => text += &format!(" at {}/s", format_bytes(speed.saturating_mul(1024))),
    }
    if let Some(seconds) = sync.finish_seconds {
        text += &format!(", about {} to go", format_duration(seconds));
    }
    Some(text)
}

/// Describes whether the standby is warm or cold, why, and how long clients would wait for it.
/// Returns `None` if there is no standby, it has not reported its state, or it could not take over
/// anyway.
pub fn describe_warm_standby(report: &ClusterReport) -> Option<String> {
    let standby = WarmStandbyView::of_standby(report).filter(WarmStandbyView::is_worth_showing)?;
    report.node(&standby.node)?.agent.as_ref().filter(|agent| agent.is_ready())?;
    let downtime = standby
        .expected_downtime_ms
        .map(|ms| format!("; expected downtime {:.0} s", ms as f64 / 1000.0));
    Some(sanitize_line(&format!("{standby}{}", downtime.unwrap_or_default())))
}
