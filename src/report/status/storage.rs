//! The sections of `mfsctl status` about chunkservers, disks, chunks and space. Start with
//! [`chunkserver_rows`].

use moosefs::protocol::{ChunkserverDisk, ChunkserverInfo, ChunkserverLoad, MaintenanceMode};

use super::{TableCell, dash_cell, format_time_ago, text_cell, unknown_cell};
use crate::fact::chunk_commit::ChunkCommitState;
use crate::health::ChunkserverView;
use crate::health::{ClusterReport, NodeView, SPACE_CRITICAL_PERCENT, SPACE_WARNING_PERCENT};
use crate::report::format::{format_bytes, format_duration, format_number, format_percent};
use crate::report::table::CellTone;

pub const DISK_HEADERS: &[&str] =
    &["node", "disk", "state", "used", "size", "chunks", "last error"];
pub const FLUSH_HEADERS: &[&str] =
    &["node", "state", "flush latency", "writes per flush", "flush errors"];

/// Up to this many disks are always listed. Of more, only those with a problem are, unless all are
/// requested.
const MAX_DISKS_SHOWN_IN_FULL: usize = 12;

/// Returns the column headers of the chunkserver table, in the wide or the narrow layout.
pub fn chunkserver_headers(wide: bool) -> &'static [&'static str] {
    const ALL: &[&str] = &[
        "node", "id", "version", "state", "disks", "used", "chunks", "errors", "queue", "address",
    ];
    if wide { ALL } else { &ALL[..7] }
}

/// Renders `part` of `whole` as a bar of `width` characters: `██░░░░░░░░`. Any usage above zero
/// fills at least one character.
pub fn render_usage_bar(part: u64, whole: u64, width: usize) -> String {
    let share = if whole == 0 { 0.0 } else { (part as f64 / whole as f64).clamp(0.0, 1.0) };
    // `as` saturates
    let full = ((share * width as f64).round() as usize).clamp(usize::from(share > 0.0), width);
    "█".repeat(full) + &"░".repeat(width - full)
}

/// Returns the tone for `part` of `whole` being used, according to the warning and critical
/// thresholds for space.
pub fn usage_tone(part: u64, whole: u64) -> CellTone {
    let share = if whole == 0 { 0.0 } else { part as f64 / whole as f64 };
    match share {
        s if s >= f64::from(SPACE_CRITICAL_PERCENT) / 100.0 => CellTone::Bad,
        s if s >= f64::from(SPACE_WARNING_PERCENT) / 100.0 => CellTone::Warn,
        _ => CellTone::Plain,
    }
}

/// Returns a table row for each disk. If there are many and `show_all` is not set, only disks with
/// a problem are included.
pub fn disk_rows(report: &ClusterReport, show_all: bool, wide: bool) -> Vec<Vec<TableCell>> {
    let every: Vec<(&NodeView, &ChunkserverDisk)> =
        report.nodes.iter().flat_map(|n| n.disks.iter().flatten().map(move |d| (n, d))).collect();
    let show_all = show_all || every.len() <= MAX_DISKS_SHOWN_IN_FULL;
    every
        .into_iter()
        .filter(|(_, d)| show_all || !d.is_ok())
        .map(|(n, d)| disk_row(report, &n.name, d, wide))
        .collect()
}

/// Returns the row of one disk: its state, usage, number of chunks and last error.
fn disk_row(
    report: &ClusterReport,
    node: &str,
    disk: &ChunkserverDisk,
    wide: bool,
) -> Vec<TableCell> {
    let state = if disk.invalid || disk.damaged {
        CellTone::Bad
    } else if disk.marked_for_removal || disk.scanning || disk.last_error.is_some() {
        CellTone::Warn
    } else {
        CellTone::Good
    };

    let error = disk.last_error.map_or_else(dash_cell, |e| {
        let when = format_time_ago(report.observed_at, i64::from(e.time))
            .unwrap_or_else(|| format!("{} (epoch)", e.time));
        text_cell(
            if wide { format!("{when}, chunk {:016X}", e.chunk) } else { when },
            CellTone::Warn,
        )
    });
    let (used, total) = match disk.scanned_percent {
        Some(scanned) => (text_cell(format!("{scanned} % read"), CellTone::Plain), dash_cell()),
        None => {
            let used = format!(
                "{} {}",
                render_usage_bar(disk.used, disk.total, if wide { 10 } else { 6 }),
                format_percent(disk.used, disk.total)
            );
            (
                (used, usage_tone(disk.used, disk.total)),
                text_cell(format_bytes(disk.total), CellTone::Plain),
            )
        }
    };

    vec![
        text_cell(node, CellTone::Plain),
        text_cell(&disk.path, CellTone::Plain),
        text_cell(disk.state_label(), state),
        used,
        total,
        text_cell(format_number(u64::from(disk.chunks)), CellTone::Plain),
        error,
    ]
}

/// Returns a table row with the flushes of each running chunkserver since its start. Without
/// `sync_writes`, only those that still have durable writes are listed.
pub fn flush_rows(report: &ClusterReport) -> Vec<Vec<TableCell>> {
    report
        .chunk_commit_states()
        .filter(|(_, state)| report.wants_sync_writes() || state.activity().is_some())
        .map(|(server, state)| flush_row(&server.definition.name(), state))
        .collect()
}

fn flush_row(name: &str, state: &ChunkCommitState) -> Vec<TableCell> {
    let name = text_cell(name, CellTone::Plain);
    let Some(activity) = state.activity() else {
        let state = text_cell(state.as_str(), CellTone::Warn);
        return vec![name, state, dash_cell(), dash_cell(), dash_cell()];
    };

    let state = match activity.recovering_disks {
        0 => text_cell(state.as_str(), CellTone::Good),
        _ => text_cell("recovering", CellTone::Warn),
    };
    let figure = |value: Option<f64>, unit: &str| {
        value
            .map_or_else(dash_cell, |value| text_cell(format!("{value:.1}{unit}"), CellTone::Plain))
    };
    let error_tone = if activity.flush_errors > 0 { CellTone::Warn } else { CellTone::Plain };
    vec![
        name,
        state,
        figure(activity.counters.latency_ms(), " ms"),
        figure(activity.counters.changes_per_flush(), ""),
        text_cell(format_number(activity.flush_errors), error_tone),
    ]
}

/// Returns a table row for each chunkserver of the inventory, followed by those that only the
/// master knows.
pub fn chunkserver_rows(report: &ClusterReport, wide: bool) -> Vec<Vec<TableCell>> {
    let mut rows: Vec<Vec<TableCell>> = report
        .chunkservers()
        .map(|known| {
            chunkserver_row(report, &known.definition.name(), Some(known), known.entry, wide)
        })
        .collect();
    rows.extend(
        report
            .unknown_chunkservers()
            .map(|s| chunkserver_row(report, &report.name_of(s.address), None, Some(s), wide)),
    );
    rows
}

/// Returns the row of one chunkserver. `known` is `None` if it is not in the inventory, and
/// `server` is `None` if it is not in the master's list.
fn chunkserver_row(
    report: &ClusterReport,
    name: &str,
    known: Option<ChunkserverView>,
    server: Option<&ChunkserverInfo>,
    wide: bool,
) -> Vec<TableCell> {
    let disks = known.map_or_else(unknown_cell, disk_health_cell);
    let state = chunkserver_state_cell(report, known, server);
    let Some(server) = server else {
        let mut row =
            vec![text_cell(name, CellTone::Plain), dash_cell(), dash_cell(), state, disks];
        row.resize_with(chunkserver_headers(wide).len(), dash_cell);
        return row;
    };

    let master = report.master_report().map(|t| t.version);
    let version = server.version.map_or_else(dash_cell, |v| {
        let same = master == Some(v);
        text_cell(v.to_string(), if same { CellTone::Plain } else { CellTone::Warn })
    });
    let used =
        format!("{} of {}", format_percent(server.used, server.total), format_bytes(server.total));
    let usage = if wide {
        let bar = render_usage_bar(server.used, server.total, 10);
        (format!("{bar} {used}"), usage_tone(server.used, server.total))
    } else {
        text_cell(used, CellTone::Plain)
    };

    let mut row = vec![
        text_cell(name, CellTone::Plain),
        text_cell(format!("{} {}", server.id, server.labels).trim_end(), CellTone::Plain),
        version,
        state,
        disks,
        usage,
        text_cell(format_number(u64::from(server.chunks)), CellTone::Plain),
    ];

    if wide {
        let warn_if = |condition| if condition { CellTone::Warn } else { CellTone::Plain };
        let is_overloaded = server.load == ChunkserverLoad::Overloaded;
        row.push(text_cell(server.errors.to_string(), warn_if(server.errors > 0)));
        row.push(text_cell(describe_load(server), warn_if(is_overloaded)));
        row.push(text_cell(server.address.to_string(), CellTone::Dim));
    }
    row
}

/// Formats a chunkserver's queue length, and whether it is recovering, rebalancing or overloaded.
fn describe_load(server: &ChunkserverInfo) -> String {
    match server.load {
        ChunkserverLoad::Normal => format!("{}", server.queue),
        ChunkserverLoad::Grace(left) => format!("{}, recovering for {left} s", server.queue),
        ChunkserverLoad::FastRebalance | ChunkserverLoad::Rebalance => {
            format!("{}, rebalancing", server.queue)
        }
        ChunkserverLoad::Overloaded => format!("{}, OVERLOADED", server.queue),
    }
}

/// Returns the cell for a chunkserver's state as the master sees it. If the master did not respond,
/// it shows whether the daemon runs.
pub fn chunkserver_state_cell(
    report: &ClusterReport,
    known: Option<ChunkserverView>,
    server: Option<&ChunkserverInfo>,
) -> TableCell {
    let Some(server) = server else {
        return match known.and_then(ChunkserverView::is_running) {
            _ if report.master_report().is_some() => text_cell("never seen", CellTone::Bad),
            Some(true) => text_cell("running", CellTone::Plain),
            Some(false) => text_cell("stopped", CellTone::Bad),
            None => unknown_cell(),
        };
    };

    match (server.connected, server.maintenance) {
        (true, MaintenanceMode::Off) => text_cell("connected", CellTone::Good),
        (true, _) => text_cell("maintenance", CellTone::Warn),
        (false, MaintenanceMode::Off) => text_cell("OFFLINE", CellTone::Bad),
        (false, MaintenanceMode::Temporary(Some(left))) => {
            text_cell(format!("offline, {} left", format_duration(u64::from(left))), CellTone::Warn)
        }
        (false, _) => text_cell("offline, maintenance", CellTone::Warn),
    }
}

/// Returns the cell that shows how many of a chunkserver's disks are ok. It is marked as bad if a
/// disk has a problem or an expected disk is absent.
pub fn disk_health_cell(server: ChunkserverView) -> TableCell {
    let Some(disks) = server.disks() else { return unknown_cell() };
    let good = disks.iter().filter(|d| d.is_ok()).count();
    let missing = server.expected_disks().any(|w| !disks.iter().any(|d| d.is_at(w)));
    let all = disks.len().max(server.expected_disks().count());
    if good == disks.len() && !missing {
        text_cell(format!("{good} ok"), CellTone::Good)
    } else {
        text_cell(format!("{good} of {all} ok"), CellTone::Bad)
    }
}

/// Returns one line with the number of chunks, and how many are missing, endangered, under goal and
/// over goal.
pub fn summarize_chunks(report: &ClusterReport) -> String {
    let Some(master) = report.master_report() else {
        return "not known, the MooseFS master does not answer".to_owned();
    };
    let sum = &master.chunks.all;
    let settled = if master.chunks.progress.is_settled() {
        ""
    } else {
        " (still counting: chunkservers are connecting or disconnecting)"
    };
    format!(
        "{} · missing {} · endangered {} · under goal {} · over goal {}{settled}",
        format_number(sum.live_chunks()),
        format_number(sum.missing),
        format_number(sum.endangered),
        format_number(sum.undergoal),
        format_number(sum.overgoal)
    )
}

/// Returns one line with the used space, the size of the trash, and the numbers of files and
/// directories.
pub fn summarize_space(report: &ClusterReport) -> String {
    let Some(master) = report.master_report() else { return "not known".to_owned() };
    let info = &master.info;
    let used = info.total_space.saturating_sub(info.free_bytes());
    format!(
        "{} of {} used ({}) · trash {} (files: {}) · files {} · directories {}",
        format_bytes(used),
        format_bytes(info.total_space),
        format_percent(used, info.total_space),
        format_bytes(info.trash_space),
        format_number(u64::from(info.trash_files)),
        format_number(u64::from(info.files)),
        format_number(u64::from(info.directories))
    )
}
