//! The master pair in `mfsctl status`: both masters side by side, the progress of DRBD replication,
//! and whether the standby is warm. The entry point is [`master_pair_rows`].

use agent_status::{GroupCommitStatus, MemoryCommitState, MemoryCommitStatus};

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
        ("virtual IP", vip_cell),
        ("DRBD role", |_, n| drbd_cell(n, |d| text_cell(d.role.as_str(), CellTone::Plain))),
        ("DRBD data", |_, n| drbd_cell(n, drbd_data_cell)),
        ("DRBD connection", |_, n| drbd_cell(n, drbd_connection_cell)),
        ("metadata volume", |_, n| metadata_volume_cell(n)),
        ("MooseFS master", |_, n| mfsmaster_cell(n)),
        ("metadata version", metadata_version_cell),
        ("HA agent", |_, n| {
            n.agent.as_ref().map_or_else(unknown_cell, |a| {
                text_cell(&a.summary, if a.is_ready() { CellTone::Good } else { CellTone::Bad })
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
    let memory_commit_rows: [(&str, PairCellReader); 2] = [
        ("memory commit", |_, n| {
            memory_commit_cell(n, |status| Some(status.state.as_str().replace('-', " ")))
        }),
        ("confirmation latency", |_, n| {
            memory_commit_cell(n, |status| Some(format!("{:.2} ms", status.recent.latency_ms()?)))
        }),
    ];

    let is_group_commit_known = report.group_commit_statuses().next().is_some();
    let uses_memory_commit = report
        .memory_commit_statuses()
        .any(|(_, status)| status.state != MemoryCommitState::Disabled);

    let mut rows = rows.to_vec();
    if is_group_commit_known {
        rows.extend(group_commit_rows);
    }
    if uses_memory_commit {
        rows.extend(memory_commit_rows);
    }
    rows.iter()
        .map(|(name, cell)| named_row(name, masters.iter().map(|n| cell(report, n))))
        .collect()
}

/// Returns the cell that shows the virtual IP on its holder. It is marked as bad on a Secondary.
fn vip_cell(report: &ClusterReport, node: &NodeView) -> TableCell {
    match node.vip_present {
        Some(true) => text_cell(
            report.vip.to_string(),
            if node.is_primary() == Some(false) { CellTone::Bad } else { CellTone::Good },
        ),
        Some(false) => dash_cell(),
        None => unknown_cell(),
    }
}

fn drbd_data_cell(resource: &DrbdResource) -> TableCell {
    let severity = drbd::explain_disk_state(&resource.disk).severity;
    text_cell(resource.disk.as_str(), severity_tone(severity))
}

fn drbd_connection_cell(resource: &DrbdResource) -> TableCell {
    let severity = drbd::explain_connection_state(&resource.connection).severity;
    text_cell(drbd::format_connection_state(resource), severity_tone(severity))
}

/// Returns the cell that shows whether the metadata volume is mounted, and its free space.
fn metadata_volume_cell(node: &NodeView) -> TableCell {
    let (text, tone) =
        boolean_cell(node.volume_mounted, "mounted", "not mounted", node.is_primary());
    let space = node.agent.as_ref().and_then(|agent| agent.space.as_ref());
    let Some(space) = space.filter(|_| node.volume_mounted == Some(true)) else {
        return (text, tone);
    };

    let text = format!("{text}, {} MiB free", space.free_mib);
    match space.state {
        SpaceState::Ok => (text, tone),
        SpaceState::Low => text_cell(text, CellTone::Warn),
        SpaceState::Full => text_cell(format!("{text}: FULL"), CellTone::Bad),
    }
}

/// Returns the cell that shows whether mfsmaster runs. It is marked as bad if it starts at boot.
fn mfsmaster_cell(node: &NodeView) -> TableCell {
    let cell = boolean_cell(node.master_running, "running", "stopped", node.is_primary());
    if node.master_enabled == Some(true) {
        text_cell(cell.0 + ", starts at boot", CellTone::Bad)
    } else {
        cell
    }
}

/// Returns the cell with the metadata version, or a dash for a master that does not serve.
fn metadata_version_cell(report: &ClusterReport, node: &NodeView) -> TableCell {
    match report.master_report() {
        Some(master) if node.master_running == Some(true) && node.vip_present != Some(false) => {
            text_cell(format_number(master.info.metadata_version), CellTone::Plain)
        }
        _ => dash_cell(),
    }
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

/// Works like [`group_commit_cell`] for a property of memory commit.
fn memory_commit_cell(
    node: &NodeView,
    describe: fn(&MemoryCommitStatus) -> Option<String>,
) -> TableCell {
    let Some(status) = &node.facts.ha_agent.memory_commit else { return unknown_cell() };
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

    // Each resync has its own total, which a reconnection changes.
    let total = sync.total_kib.map(|kib| format!(" of {}", format_bytes(kib.saturating_mul(1024))));
    let total = total.unwrap_or_default();
    let mut text = format!("{description}: {:.1} %{total} done", sync.percent);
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
    let basis = if standby.is_downtime_measured { ", as in the last switchover" } else { "" };
    let downtime = standby
        .expected_downtime_ms
        .map(|ms| format!("; expected downtime {:.0} s{basis}", ms as f64 / 1000.0));
    Some(sanitize_line(&format!("{standby}{}", downtime.unwrap_or_default())))
}
