//! Output of the commands that work on files, quotas and the trash. Each function is independent;
//! [`render_file_chunks`] is a typical one.

use std::fmt::Write as _;
use std::net::Ipv4Addr;

use jiff::ZonedDateTime;
use moosefs::protocol::files::{
    ChunkCopies, ChunkCopy, CopyHistogram, CopyState, DirStats, DirectoryEntry, QuotaState,
    StoragePolicy,
};
use moosefs::protocol::{
    ChunkserverInfo, ClassFulfillment, QuotaPressure, QuotaResource, StorageClass,
};

use super::format;
use super::table::{self, CellTone, TableCell, plain_cell};
use crate::files::path;
use crate::files::trash::SelectedTrashFile;
use crate::health::replicas::find_shortfall;
use crate::plural::format_count;

/// Formats a Unix time from the master as date and time in the time zone of `zone`.
pub fn format_master_time(seconds: u32, zone: &ZonedDateTime) -> String {
    let at = jiff::Timestamp::from_second(i64::from(seconds))
        .map(|t| t.to_zoned_datetime(zone.time_zone().clone()));
    at.map_or_else(|_| "-".to_owned(), |t| t.strftime("%Y-%m-%d %H:%M:%S").to_string())
}

/// Formats a duration as a whole number of one unit, such as `6d`, `36h` or `5min`.
pub fn format_short_duration(seconds: u64) -> String {
    match seconds {
        0..=59 => format!("{seconds}s"),
        60..=5999 => format!("{}min", seconds / 60),
        6000..=172_799 => format!("{}h", seconds / 3600),
        _ => format!("{}d", seconds / 86_400),
    }
}

/// Renders deleted files, one per line, with the time until each expires. It is not a table,
/// because one with a hundred thousand rows would be slow and unreadable.
pub fn render_trash_list(files: &[SelectedTrashFile], now: &ZonedDateTime) -> String {
    let mut out = String::new();
    for SelectedTrashFile { file, .. } in files {
        let left = file.expires_at().saturating_sub(now.timestamp().as_second().unsigned_abs());
        let left = if left == 0 {
            "now".to_owned()
        } else {
            format!("in {}", format_short_duration(left))
        };
        let number = format!("id:{}", file.inode.0);
        let deleted = format_master_time(file.attr.changed, now);
        let size = format::format_bytes(file.attr.length);
        let _ = writeln!(
            out,
            "{number:<13} deleted {deleted}  gone {left:<8} {size:>9}  {}",
            path::display_path(&file.path)
        );
    }
    out
}

/// Returns a table cell that shows whether there are enough chunkservers to fulfil a storage class.
pub fn class_fulfillment_cell(class: &StorageClass, servers: &[ChunkserverInfo]) -> TableCell {
    match find_shortfall(class, servers) {
        Some(shortfall) if shortfall.lacks_replicas() => (shortfall.summary(), CellTone::Bad),
        Some(shortfall) => (shortfall.summary(), CellTone::Warn),
        None if class.keep_fulfillment == ClassFulfillment::Overloaded => {
            ("overloaded".to_owned(), CellTone::Warn)
        }
        None => ("enough".to_owned(), CellTone::Good),
    }
}

/// Returns a table cell that shows whether a quota blocks writes.
pub fn quota_state_cell(pressure: Option<QuotaPressure>) -> TableCell {
    match pressure {
        None => ("ok".to_owned(), CellTone::Good),
        Some(QuotaPressure::NearlyFull) => ("nearly full".to_owned(), CellTone::Warn),
        Some(QuotaPressure::InGrace(seconds)) => {
            (format!("writes fail in {}", format::format_duration(seconds.into())), CellTone::Warn)
        }
        Some(QuotaPressure::Full) => ("FULL: writes fail".to_owned(), CellTone::Bad),
    }
}

/// Renders a table of deleted files that are still open. Each row is the path, the length, the
/// inode number and the clients that hold the file.
pub fn render_sustained_files(
    rows: &[(Vec<u8>, u64, u32, Vec<String>)],
    color: bool,
    width: Option<u16>,
) -> String {
    let rows: Vec<_> = rows
        .iter()
        .map(|(file, length, _, holders)| {
            vec![
                plain_cell(path::display_path(file)),
                plain_cell(format::format_bytes(*length)),
                plain_cell(holders.join("\n")),
            ]
        })
        .collect();

    table::render_table_within(
        "Deleted files that are still open",
        &["path", "size", "open on"],
        &rows,
        color,
        width,
    )
}

/// Renders a table of usage and limits by directory. A directory with a quota shows only the
/// limited resources, any other shows all.
pub fn render_quotas(quotas: &[(Vec<u8>, QuotaState)], color: bool, width: Option<u16>) -> String {
    let mut rows = Vec::new();
    for (directory, quota) in quotas {
        let bytes: fn(u64) -> String = format::format_bytes;
        let resources = [
            ("size", QuotaResource::Size, quota.size, bytes),
            ("length", QuotaResource::Length, quota.length, bytes),
            ("all replicas", QuotaResource::RealSize, quota.real_size, bytes),
            (
                "files and directories",
                QuotaResource::Inodes,
                quota.inodes,
                format::format_number as fn(u64) -> String,
            ),
        ];
        let limited = resources
            .iter()
            .filter(|(_, _, bound, _)| !quota.has_limits() || bound.soft.or(bound.hard).is_some());

        for (label, resource, bound, show) in limited {
            let limit = |limit: Option<u64>| plain_cell(limit.map_or_else(|| "-".to_owned(), show));
            let state = match quota.pressure_on(*resource) {
                None | Some(QuotaPressure::NearlyFull)
                    if bound.soft.is_some_and(|soft| bound.used > soft) =>
                {
                    ("over the soft limit".to_owned(), CellTone::Warn)
                }
                pressure => quota_state_cell(pressure),
            };
            rows.push(vec![
                plain_cell(path::display_path(directory)),
                plain_cell(*label),
                plain_cell(show(bound.used)),
                limit(bound.soft),
                limit(bound.hard),
                state,
            ]);
        }
    }

    table::render_table_within(
        "Quotas",
        &["directory", "resource", "used", "soft limit", "hard limit", "state"],
        &rows,
        color,
        width,
    )
}

/// Renders a table with the counts and sizes below each directory. `stats` is in the order of
/// `paths`.
pub fn render_directory_stats(
    paths: &[Vec<u8>],
    stats: &[DirStats],
    color: bool,
    width: Option<u16>,
) -> String {
    let count = |n: u32| plain_cell(format::format_number(u64::from(n)));
    let row = |(directory, s): (&Vec<u8>, &DirStats)| {
        let bytes = [s.length, s.size, s.real_size].map(|b| plain_cell(format::format_bytes(b)));
        [
            vec![
                plain_cell(path::display_path(directory)),
                count(s.files),
                count(s.directories),
                count(s.chunks),
            ],
            bytes.to_vec(),
        ]
        .concat()
    };

    let rows: Vec<_> = paths.iter().zip(stats).map(row).collect();
    table::render_table_within(
        "Directories",
        &["path", "files", "directories", "chunks", "length", "size", "all replicas"],
        &rows,
        color,
        width,
    )
}

/// Renders a table of how many chunks have each number of copies.
pub fn render_copy_counts(counts: &CopyHistogram, color: bool) -> String {
    let row = |(copies, count): (usize, &u32)| {
        let label = match copies {
            0 => "missing".to_owned(),
            10 => "10 or more replicas".to_owned(),
            n => format_count(n, "replica"),
        };
        let tone = [CellTone::Bad, CellTone::Warn].get(copies).copied().unwrap_or(CellTone::Plain);
        vec![(label, tone), plain_cell(format::format_number(u64::from(*count)))]
    };
    let rows: Vec<_> =
        counts.by_copies.iter().enumerate().filter(|(_, count)| **count > 0).map(row).collect();
    table::render_table("Chunks", &["replicas", "chunks"], &rows, color)
}

/// Renders a file's attributes and a table of its chunks with the location of each copy.
/// `node_name` maps a chunkserver's address to its node.
pub fn render_file_chunks(
    path: &[u8],
    entry: &DirectoryEntry,
    policy: Option<&StoragePolicy>,
    chunks: &[ChunkCopies],
    node_name: &dyn Fn(Ipv4Addr) -> Option<String>,
    zone: &ZonedDateTime,
    color: bool,
) -> String {
    let attr = &entry.attr;
    let goal = match policy {
        Some(StoragePolicy::Goal(goal)) => format!("goal {goal}"),
        Some(StoragePolicy::Class(class)) => format!("class {}", format::sanitize_line(class)),
        None => "no goal".to_owned(),
    };
    let size = format::format_bytes(attr.length);
    let changed = format_master_time(attr.modified, zone);
    let title = format!(
        "{}\n  {size}, {goal}, {}:{} {:04o}, changed {changed}",
        path::display_path(path),
        attr.uid,
        attr.gid,
        attr.mode
    );

    let row = |chunk: &ChunkCopies| {
        let copy = |copy: &ChunkCopy| {
            let state = match copy.state {
                CopyState::Valid => "",
                CopyState::MarkedForRemoval => " (disk marked for removal)",
                CopyState::Outdated | CopyState::OutdatedMarkedForRemoval => " (older version)",
                CopyState::Invalid => " (damaged)",
            };
            let part = copy
                .erasure_part()
                .map(|(number, of)| format!(" part {number} ({of} are needed)"))
                .unwrap_or_default();
            format!(
                "{}{part}{state}",
                node_name(copy.address).unwrap_or_else(|| copy.address.to_string())
            )
        };

        let copies: Vec<String> = chunk.copies.iter().map(copy).collect();
        let (label, tone) = match (chunk.chunk, chunk.is_readable()) {
            (0, _) => ("zeros, takes no space".to_owned(), CellTone::Dim),
            (_, false) if copies.is_empty() => ("MISSING".to_owned(), CellTone::Bad),
            (_, false) => (format!("MISSING; {}", copies.join(", ")), CellTone::Bad),
            (_, true) => (copies.join(", "), CellTone::Plain),
        };
        let place = match chunk.span {
            1 => chunk.index.to_string(),
            places => format!("{}-{}", chunk.index, chunk.index + (places - 1)),
        };
        vec![plain_cell(place), plain_cell(format!("{:016X}", chunk.chunk)), (label, tone)]
    };
    let rows: Vec<_> = chunks.iter().map(row).collect();
    table::render_table(&title, &["index", "chunk", "replicas on"], &rows, color)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn short_durations_use_one_unit() {
        assert_eq!(
            [5, 300, 7200, 86_400, 172_800, 604_800].map(format_short_duration),
            ["5s", "5min", "2h", "24h", "2d", "7d"]
        );
    }
}
