//! The sections that `status -v` adds: the goal matrix, storage classes, quotas and the master's
//! own checks. The entry point is [`render_optional_stats`].

use moosefs::protocol::{
    ChunkMatrix, DirectoryQuota, MasterReport, MissingChunks, OptionalStats, QuotaUsage,
    StorageClass,
};

use super::storage::{render_usage_bar, usage_tone};
use super::{TableCell, dash_cell, format_time_ago, text_cell};
use crate::health::ClusterReport;
use crate::report::files::{class_fulfillment_cell, quota_state_cell};
use crate::report::format::{format_bytes, format_duration, format_number, wrap_paragraph};
use crate::report::table::{CellTone, named_row, render_table_within};

const MAX_LISTED_MISSING_CHUNKS: usize = 5;

/// Renders all sections that `status -v` adds. Returns an empty string if the master did not
/// respond.
pub fn render_optional_stats(report: &ClusterReport, color: bool, width: Option<u16>) -> String {
    let Some(master) = report.master_report() else { return String::new() };
    let wrap_width = usize::from(width.unwrap_or(100));
    let table = |title: &str, headers: &[&str], rows: &[Vec<TableCell>]| {
        format!("\n{}", render_table_within(title, headers, rows, color, width))
    };

    let (headers, rows) = goal_matrix_table(&master.chunks);
    let headers: Vec<&str> = headers.iter().map(String::as_str).collect();
    let mut out = table("Chunks by goal (rows) and existing replicas (columns)", &headers, &rows);
    out += &wrap_paragraph("  ", &describe_counting_progress(master), wrap_width);

    let OptionalStats { quotas, classes, .. } = &master.optional_stats;
    if let Some(classes) = classes {
        let used = classes
            .iter()
            .filter(|c| c.files > 0 || c.directories > 0 || c.under + c.exact + c.over > 0);
        let rows: Vec<Vec<TableCell>> =
            used.map(|class| storage_class_row(class, master)).collect();
        let headers =
            ["class", "replicas", "chunkservers", "files", "directories", "under", "exact", "over"];
        out += &table("Storage classes in use", &headers, &rows);
    }

    if let Some(quotas) = quotas.as_ref().filter(|q| !q.is_empty()) {
        let rows: Vec<Vec<TableCell>> = quotas.iter().map(quota_row).collect();
        out += &table(
            "Quotas",
            &["directory", "nearest limit", "inodes", "length", "size", "all replicas", "state"],
            &rows,
        );
    }

    out + "\n" + &render_master_checks(&master.optional_stats, report.observed_at, wrap_width)
}

/// Returns the row of one storage class: its replicas, whether the chunkservers suffice, and its usage.
fn storage_class_row(class: &StorageClass, master: &MasterReport) -> Vec<TableCell> {
    let replicas = match class.archive_ec {
        Some(erasure_code) => format!("{}, archived {erasure_code}", class.copies),
        None => class.copies.to_string(),
    };
    let under_goal_tone = if class.under == 0 { CellTone::Plain } else { CellTone::Warn };

    vec![
        text_cell(&class.name, CellTone::Plain),
        text_cell(replicas, CellTone::Plain),
        class_fulfillment_cell(class, &master.chunkservers),
        text_cell(format_number(u64::from(class.files)), CellTone::Plain),
        text_cell(format_number(u64::from(class.directories)), CellTone::Plain),
        text_cell(format_number(class.under), under_goal_tone),
        text_cell(format_number(class.exact), CellTone::Plain),
        text_cell(format_number(class.over), CellTone::Plain),
    ]
}

/// Renders the results of the master's own checks, and the statistics that could not be decoded.
fn render_master_checks(stats: &OptionalStats, now: i64, width: usize) -> String {
    let mut out =
        wrap_paragraph("Check of all files: ", &describe_file_check_loop(stats, now), width);
    out += &wrap_paragraph("Chunk replication: ", &describe_chunk_loop(stats, now), width);

    if let Some(missing) = &stats.missing {
        out += &wrap_paragraph("Missing chunks: ", &describe_missing_chunks(missing), width);
    }

    if !stats.missing_files.is_empty() {
        let files = stats.missing_files.join(", ");
        out += &wrap_paragraph(
            "Files with missing chunks: ",
            &format!("{files}; `mfsctl file check` names all"),
            width,
        );
    }

    for reason in &stats.decode_errors {
        out += &wrap_paragraph("Could not decode: ", reason, width);
    }
    out
}

/// Names the first missing chunks, and counts the rest.
fn describe_missing_chunks(missing: &MissingChunks) -> String {
    let named: Vec<String> = missing
        .first
        .iter()
        .take(MAX_LISTED_MISSING_CHUNKS)
        .map(|m| format!("{:016X} (inode {}, index {})", m.chunk, m.inode, m.index))
        .collect();
    let rest = if missing.listed > MAX_LISTED_MISSING_CHUNKS {
        format!(" and {} more", missing.listed - MAX_LISTED_MISSING_CHUNKS)
    } else {
        String::new()
    };

    if named.is_empty() {
        "none listed yet: the check of all files has not reached them".to_owned()
    } else {
        named.join(", ") + &rest
    }
}

/// Describes whether the master has finished counting chunks, or is still processing chunkservers
/// that connect or disconnect.
fn describe_counting_progress(master: &MasterReport) -> String {
    let progress = master.chunks.progress;
    let mut text = match (progress.disconnecting, progress.connecting) {
        (false, false) => "counting is finished".to_owned(),
        (true, false) => "still counting: a chunkserver is disconnecting".to_owned(),
        (false, true) => "still counting: a chunkserver is connecting".to_owned(),
        (true, true) => "still counting: chunkservers are connecting and disconnecting".to_owned(),
    };
    if master.version.major >= 4 {
        text += "; chunks in EC format are counted as redundancy levels + 1";
    }
    text
}

/// Returns the headers and rows of the chunk matrix: a row for each goal that has chunks, and a
/// column for each number of copies up to the highest needed. Goal 0 is shown as `deleted`.
pub fn goal_matrix_table(chunks: &ChunkMatrix) -> (Vec<String>, Vec<Vec<TableCell>>) {
    let table = &chunks.table;
    let last =
        (0..table.len()).rev().find(|copies| table.iter().any(|row| row[*copies] > 0)).unwrap_or(0);
    let max_copies = last.max(chunks.highest_goal()).max(1);
    let top = table.len() - 1;
    let number = |n: usize| if n == top { format!("{n}+") } else { n.to_string() };
    let mut headers = vec!["goal".to_owned()];
    headers.extend((0..=max_copies).map(number));

    let cell = |goal: usize, copies: usize, count: u32| {
        if count == 0 {
            return dash_cell();
        }
        let tone = match goal {
            1.. if copies == 0 => CellTone::Bad,
            2.. if copies < goal => CellTone::Warn,
            1.. if copies == goal => CellTone::Good,
            _ => CellTone::Plain,
        };
        text_cell(format_number(u64::from(count)), tone)
    };

    let rows = table.iter().enumerate().filter(|(_, row)| row.iter().any(|n| *n > 0)).map(
        |(goal, row)| {
            let name = if goal == 0 { "deleted".to_owned() } else { number(goal) };
            let cells = row
                .iter()
                .take(max_copies + 1)
                .enumerate()
                .map(|(copies, n)| cell(goal, copies, *n));
            named_row(&name, cells)
        },
    );
    (headers, rows.collect())
}

/// Returns the row of one quota: how close it is to a limit, the usage of each resource, and
/// whether writes are blocked.
fn quota_row(quota: &DirectoryQuota) -> Vec<TableCell> {
    let usage_cell = |bound: &QuotaUsage, format: fn(u64) -> String| {
        let limits: Vec<String> = bound
            .soft
            .map(|s| format!("soft {}", format(s)))
            .into_iter()
            .chain(bound.hard.map(&format))
            .collect();
        let limits =
            if limits.is_empty() { String::new() } else { format!(" of {}", limits.join(", ")) };
        text_cell(format(bound.used) + &limits, CellTone::Plain)
    };

    let share = quota.state.max_used_fraction().unwrap_or(0.0);
    let percent = (share * 100.0).round() as u64;
    vec![
        text_cell(&quota.path, CellTone::Plain),
        (format!("{} {percent} %", render_usage_bar(percent, 100, 8)), usage_tone(percent, 100)),
        usage_cell(&quota.state.inodes, format_number),
        usage_cell(&quota.state.length, format_bytes),
        usage_cell(&quota.state.size, format_bytes),
        usage_cell(&quota.state.real_size, format_bytes),
        quota_state_cell(quota.pressure().map(|(_, pressure)| pressure)),
    ]
}

/// Describes when a background loop of the master last finished and how long it took. All arguments
/// are Unix times.
fn describe_loop_timing(started: Option<u32>, ended: Option<u32>, now: i64) -> String {
    let Some(ended) = ended else { return "none finished since the master started".to_owned() };
    let when = format_time_ago(now, i64::from(ended))
        .map_or_else(|| "ended".to_owned(), |a| format!("ended {a}"));
    match started {
        Some(started) => {
            format!("{when}, took {}", format_duration(u64::from(ended.saturating_sub(started))))
        }
        None => when,
    }
}

/// Summarizes the master's last check of all files: its timing, and the files and chunks that were
/// under goal or missing.
fn describe_file_check_loop(stats: &OptionalStats, now: i64) -> String {
    let Some(check) = &stats.check_loop else { return "not known".to_owned() };
    if check.ended.is_none() || check.files == 0 {
        return "no full check finished since the master started".to_owned();
    }

    let text = if check.messages.is_empty() {
        String::new()
    } else {
        format!(" · it says: {}", check.messages.join("; "))
    };
    format!(
        "{} · files {}, under goal {}, missing {} · chunks {}, under goal {}, missing {}{text}",
        describe_loop_timing(check.started, check.ended, now),
        format_number(u64::from(check.files)),
        format_number(u64::from(check.undergoal_files)),
        format_number(u64::from(check.missing_files)),
        format_number(u64::from(check.chunks)),
        format_number(u64::from(check.undergoal_chunks)),
        format_number(u64::from(check.missing_chunks))
    )
}

/// Summarizes the master's last pass over all chunks: its timing, and how many chunks it copied,
/// moved and deleted.
fn describe_chunk_loop(stats: &OptionalStats, now: i64) -> String {
    let Some(work) = &stats.chunk_loop else { return "not known".to_owned() };
    let undone =
        work.left_undone.map_or_else(String::new, |n| format!(", not done {}", format_number(n)));
    let when = describe_loop_timing(work.started, work.ended, now);
    format!(
        "{when} · copied {}, moved {}, deleted {}{undone}",
        format_number(work.copied),
        format_number(work.moved),
        format_number(work.deleted)
    )
}
