//! Output of `mfsctl top`: one line for each client, disk and node, within 80 columns.
//! [`render_top`] prints it once, and [`TopScreen`] is the live view.

mod screen;

use std::cmp::Reverse;
use std::collections::BTreeMap;

pub use screen::TopScreen;

use super::format::{format_bytes, format_number, sanitize_line};
use super::status::dash_cell;
use super::table::{CellTone, TableCell, plain_cell};
use super::watch::grid::{GridRow, TextGrid};
use crate::health::usage::{ClientUsage, ClusterUsage, DiskUsage, NodeUsage, ProgramUsage};

/// Maximum number of rows of a table that is printed once. The JSON document has all rows.
const MAX_ROWS: usize = 15;
/// Factor by which a disk must be slower than the others before that is shown.
const MIN_SLOWDOWN_SHOWN: f64 = 3.0;

/// A table column: its header, and a function that extracts its field from a row.
type TopColumn<T> = (&'static str, fn(&T) -> SortableField);

/// A cell together with the key by which it is sorted.
type SortableField = (TableCell, SortKey);

/// A sort key. Numbers sort in descending order, names in ascending order.
#[derive(Debug, PartialEq, PartialOrd)]
enum SortKey {
    Number(Reverse<f64>),
    Name(String),
}

const CLIENT_COLUMNS: [TopColumn<ClientUsage>; 8] = [
    ("client", |c| text_field(&c.client)),
    ("mount", |c| text_field(&c.mount)),
    ("ops/s", |c| count_field(c.operations_per_second)),
    ("bytes/s", |c| optional_field(c.bytes_per_second, throughput_field)),
    ("work", |c| percent_field(c.master_work_percent)),
    ("ping", |c| optional_field(c.ping_milliseconds, latency_field)),
    ("program", |c| text_field(&c.programs.first().map(program_label).unwrap_or_default())),
    ("in", |c| text_field(&c.programs.first().map(program_directory).unwrap_or_default())),
];

const DISK_COLUMNS: [TopColumn<DiskUsage>; 8] = [
    ("node", |d| text_field(&d.node)),
    ("disk", |d| text_field(&d.path)),
    ("read", |d| optional_field(d.read_milliseconds, latency_field)),
    ("write", |d| optional_field(d.write_milliseconds, latency_field)),
    ("fsync", |d| optional_field(d.fsync_milliseconds, latency_field)),
    ("longest", |d| {
        optional_field(Some(d.longest_milliseconds).filter(|ms| *ms > 0.0), latency_field)
    }),
    ("bytes/s", |d| throughput_field(d.bytes_per_second)),
    ("slower", |d| numeric_field(slowdown_cell(d), d.slower.as_ref().map_or(0.0, |s| s.factor))),
];

const NODE_COLUMNS: [TopColumn<NodeUsage>; 8] = [
    ("node", |n| text_field(&n.node)),
    ("busy", |n| percent_field(n.busy_percent)),
    ("disk", |n| percent_field(n.waiting_percent)),
    ("swap/s", |n| count_field(n.swapped_pages_per_second)),
    ("lost", |n| percent_field(n.lost_out_percent.max(n.lost_in_percent))),
    ("sent/s", |n| throughput_field(n.sent_bytes_per_second)),
    ("received/s", |n| throughput_field(n.received_bytes_per_second)),
    ("process", |n| match &n.process {
        Some((name, percent)) => {
            numeric_field(plain_cell(format!("{} {percent:.0} %", sanitize_line(name))), *percent)
        }
        None => numeric_field(plain_cell(""), 0.0),
    }),
];

/// Creates a field that shows sanitized text and sorts alphabetically.
fn text_field(text: &str) -> SortableField {
    (plain_cell(sanitize_line(text)), SortKey::Name(text.to_owned()))
}

/// Creates a field that shows `cell` and sorts by `value`, largest first.
fn numeric_field(cell: TableCell, value: f64) -> SortableField {
    (cell, SortKey::Number(Reverse(value)))
}

/// Creates a field from an optional value. An unknown value is shown as `-` and sorts last.
fn optional_field(value: Option<f64>, field: fn(f64) -> SortableField) -> SortableField {
    value.map_or_else(|| numeric_field(dash_cell(), -1.0), field)
}

/// Creates a field that shows a rounded number with thousands separators.
fn count_field(value: f64) -> SortableField {
    // `as` saturates
    numeric_field(plain_cell(format_number(value.round() as u64)), value)
}

/// Creates a field that shows a transfer rate in binary units.
fn throughput_field(bytes_per_second: f64) -> SortableField {
    numeric_field(plain_cell(format_bytes(bytes_per_second.round() as u64)), bytes_per_second)
}

/// Creates a field that shows a percentage without decimals.
fn percent_field(percent: f64) -> SortableField {
    numeric_field(plain_cell(format!("{percent:.0} %")), percent)
}

/// Creates a field that shows milliseconds, with one decimal below 10.
fn latency_field(ms: f64) -> SortableField {
    numeric_field(
        plain_cell(if ms < 10.0 { format!("{ms:.1} ms") } else { format!("{ms:.0} ms") }),
        ms,
    )
}

/// Returns the cell that names the operation in which a disk is much slower than the others, or an
/// empty cell.
fn slowdown_cell(disk: &DiskUsage) -> TableCell {
    let shown = disk.slower.as_ref().filter(|slower| slower.factor >= MIN_SLOWDOWN_SHOWN);
    shown.map_or_else(
        || plain_cell(""),
        |slower| (format!("{} {:.0}× longer", slower.operation, slower.factor), CellTone::Warn),
    )
}

/// Formats a client program as `PROCESS (USER)`.
fn program_label(program: &ProgramUsage) -> String {
    let process =
        if program.process.is_empty() { "short-lived processes" } else { &program.process };
    sanitize_line(&format!("{process} ({})", program.user))
}

/// Returns the directory in which a client program works, or an empty string if it is not known.
fn program_directory(program: &ProgramUsage) -> String {
    sanitize_line(program.directory.as_deref().unwrap_or_default())
}

/// Returns the rows sorted by the column named `sort_column`, or in their original order if there
/// is no such column.
fn sort_rows<'a, T>(
    columns: &[TopColumn<T>],
    rows: &'a [T],
    sort_column: Option<&str>,
) -> Vec<&'a T> {
    let mut rows: Vec<&T> = rows.iter().collect();
    if let Some((_, field)) = columns.iter().find(|(name, _)| Some(*name) == sort_column) {
        rows.sort_by(|a, b| {
            field(a).1.partial_cmp(&field(b).1).unwrap_or(std::cmp::Ordering::Equal)
        });
    }
    rows
}

/// Builds a table of `rows` with these columns, sorted by the column named `sort_column`.
fn build_grid<T>(columns: &[TopColumn<T>], rows: &[T], sort_column: Option<&str>) -> TextGrid {
    let row = |row: &T| GridRow {
        cells: columns.iter().map(|(_, field)| field(row).0).collect(),
        ..GridRow::default()
    };
    TextGrid {
        headers: columns.iter().map(|(name, _)| *name).collect(),
        rows: sort_rows(columns, rows, sort_column).into_iter().map(row).collect(),
    }
}

/// Returns the column names that `--sort` accepts, without duplicates.
pub fn sortable_column_names() -> impl Iterator<Item = &'static str> {
    let mut seen = std::collections::BTreeSet::new();
    let all = CLIENT_COLUMNS
        .iter()
        .map(|c| c.0)
        .chain(DISK_COLUMNS.iter().map(|c| c.0))
        .chain(NODE_COLUMNS.iter().map(|c| c.0));
    all.filter(move |name| seen.insert(*name))
}

/// Merges the clients of each tenant into one row, sorted by their load on the master. Clients
/// without a tenant form one more row.
pub fn aggregate_by_tenant(clients: &[ClientUsage]) -> Vec<ClientUsage> {
    let mut tenants: BTreeMap<Option<&String>, ClientUsage> = BTreeMap::new();
    for client in clients {
        let name = client.tenant.as_deref().unwrap_or("no tenant");
        let sum = tenants
            .entry(client.tenant.as_ref())
            .or_insert_with(|| ClientUsage { client: name.to_owned(), ..ClientUsage::default() });
        sum.tenant.clone_from(&client.tenant);
        sum.operations_per_second += client.operations_per_second;
        sum.master_work_percent += client.master_work_percent;
        sum.bytes_per_second =
            sum.bytes_per_second.into_iter().chain(client.bytes_per_second).reduce(|a, b| a + b);
        sum.ping_milliseconds =
            sum.ping_milliseconds.into_iter().chain(client.ping_milliseconds).reduce(f64::max);
        client
            .operations
            .iter()
            .for_each(|(kind, rate)| *sum.operations.entry(kind.clone()).or_default() += rate);
        sum.programs.extend(client.programs.iter().cloned());
    }

    let mut tenants: Vec<ClientUsage> = tenants.into_values().collect();
    tenants.sort_by(|a, b| b.master_work_percent.total_cmp(&a.master_work_percent));
    tenants
}

/// Returns the lines above the tables: the master's load and background work, any resync between
/// the masters, and the nodes that could not be measured.
pub fn summary_lines(usage: &ClusterUsage) -> Vec<String> {
    let mut lines = Vec::new();
    if let Some(master) = &usage.master {
        lines.push(format!(
            "mfsmaster on {}: {:.0} % of a CPU, {} of memory, {} operations/s",
            master.node.as_deref().unwrap_or("?"),
            master.processor_percent,
            format_bytes(master.memory_bytes),
            format_number(master.operations_per_second.round() as u64)
        ));
        let counted = |value: Option<u64>| value.map_or_else(|| "?".to_owned(), format_number);
        let copied = counted(master.copied_last_minute);
        let deleted = counted(master.deleted_last_minute);
        lines.push(format!("Chunks in the last minute: {copied} replicated, {deleted} deleted"));
    }

    lines.push(match &usage.resync {
        Some(sync) => format!(
            "Between the masters: resync from {}, {:.0} % done, {}/s, {:.0} % of its outgoing \
             traffic",
            sync.from,
            sync.done_percent,
            format_bytes(sync.bytes_per_second.round() as u64),
            sync.network_percent
        ),
        None if usage.master.as_ref().is_some_and(|master| master.node.is_some()) => {
            "Between the masters: no resync".to_owned()
        }
        None => "Between the masters: not known".to_owned(),
    });
    lines.extend(
        usage.unknown.iter().map(|(node, reason)| format!("{node}: {}", sanitize_line(reason))),
    );
    lines
}

/// Renders the summary and the tables of clients, disks and nodes for a single printout.
pub fn render_top(usage: &ClusterUsage, sort_column: Option<&str>, width: usize) -> String {
    let mut out = summary_lines(usage).join("\n") + "\n";
    let tables = [
        ("Clients", build_grid(&CLIENT_COLUMNS, &usage.clients, sort_column)),
        ("Disks in the last minute", build_grid(&DISK_COLUMNS, &usage.disks, sort_column)),
        ("Nodes", build_grid(&NODE_COLUMNS, &usage.nodes, sort_column)),
    ];
    for (title, sheet) in tables {
        out += &format!("\n{title}\n{}", render_grid(sheet, width));
    }
    out
}

/// Renders a table as indented lines within `width`. Rows beyond [`MAX_ROWS`] are only counted.
fn render_grid(mut grid: TextGrid, width: usize) -> String {
    if grid.rows.is_empty() {
        return "  (none)\n".to_owned();
    }
    let more = grid.rows.len().saturating_sub(MAX_ROWS);
    grid.rows.truncate(MAX_ROWS);
    let out: String = grid
        .render_lines(width.saturating_sub(2))
        .iter()
        .map(|line| format!("  {line}").trim_end().to_owned() + "\n")
        .collect();
    match more {
        0 => out,
        more => out + &format!("  and {more} more (`--format json` has them)\n"),
    }
}

#[cfg(test)]
mod tests {
    //! Tests of the one-time output and the live view of `mfsctl top`.

    use super::*;
    use crate::health::usage::{DiskSlowdown, MasterUsage};

    fn sample_usage() -> ClusterUsage {
        let program = ProgramUsage {
            process: "backup".to_owned(),
            user: "www".to_owned(),
            directory: Some("/shop/\u{1b}[2Jcache".to_owned()),
            ..ProgramUsage::default()
        };
        let client =
            |name: &str, operations: f64, bytes: Option<f64>, tenant: Option<&str>| ClientUsage {
                client: name.to_owned(),
                mount: "/mnt/mfs".to_owned(),
                operations_per_second: operations,
                master_work_percent: operations / 50.0,
                bytes_per_second: bytes,
                tenant: tenant.map(str::to_owned),
                ..ClientUsage::default()
            };

        let slower = Some(DiskSlowdown {
            operation: "fsync".to_owned(),
            factor: 75.0,
            milliseconds: 900.0,
            others_milliseconds: 12.0,
        });
        ClusterUsage {
            master: Some(MasterUsage {
                node: Some("node1".to_owned()),
                processor_percent: 71.2,
                memory_bytes: 1 << 30,
                ..MasterUsage::default()
            }),
            clients: vec![
                ClientUsage {
                    programs: vec![program],
                    ..client("web3", 4000.0, Some(1000.0), Some("shop"))
                },
                client("web2", 1000.0, Some(5e6), Some("shop")),
                client("10.9.9.9", 0.0, None, None),
            ],
            disks: vec![DiskUsage {
                node: "node4".to_owned(),
                path: "/mnt/mfs2".to_owned(),
                fsync_milliseconds: Some(900.0),
                slower,
                ..DiskUsage::default()
            }],
            nodes: vec![NodeUsage {
                node: "node4".to_owned(),
                process: Some(("mfschunkserver".to_owned(), 12.3)),
                ..NodeUsage::default()
            }],
            ..ClusterUsage::default()
        }
    }

    #[test]
    fn one_line_each_within_80_columns() {
        let text = render_top(&sample_usage(), None, 80);
        assert!(text.lines().all(|line| line.chars().count() <= 80), "{text}");
        assert_eq!(text.lines().filter(|line| line.contains("web3")).count(), 1, "{text}");
        for part in [
            "mfsmaster on node1: 71 % of a CPU",
            "backup (www)",
            "/shop/?[2Jcache",
            "fsync 75× longer",
            "900 ms",
            "no resync",
        ] {
            assert!(text.contains(part), "{part}:\n{text}");
        }
    }

    #[test]
    fn tables_are_sorted_by_the_named_column() {
        let order = |by| {
            let rows = build_grid(&CLIENT_COLUMNS, &sample_usage().clients, by).rows;
            rows.into_iter().map(|row| row.cells[0].0.clone()).collect::<Vec<_>>()
        };
        assert_eq!(order(None), ["web3", "web2", "10.9.9.9"]);
        assert_eq!(order(Some("bytes/s")), ["web2", "web3", "10.9.9.9"]);
        assert_eq!(order(Some("client")), ["10.9.9.9", "web2", "web3"]);
        assert!(
            sortable_column_names().any(|name| name == "fsync")
                && sortable_column_names().filter(|name| *name == "node").count() == 1
        );
    }

    #[test]
    fn clients_of_a_tenant_are_one_row() {
        let tenants = aggregate_by_tenant(&sample_usage().clients);
        let shown: Vec<_> = tenants
            .iter()
            .map(|t| (t.client.as_str(), t.operations_per_second, t.bytes_per_second))
            .collect();
        assert_eq!(shown, [("shop", 5000.0, Some(5_001_000.0)), ("no tenant", 0.0, None)]);
    }

    #[test]
    fn the_live_screen_has_a_table_at_a_time() {
        use ratatui::{Terminal, backend::TestBackend};

        use crate::report::watch::{DashboardEffect, KeyAction};
        let mut screen = TopScreen::new("prod", sample_usage(), false);
        let drawn = |screen: &TopScreen| {
            let mut terminal = Terminal::new(TestBackend::new(80, 24)).unwrap();
            terminal.draw(|frame| screen.draw(frame)).unwrap();
            terminal.backend().to_string()
        };
        let first = drawn(&screen);
        assert!(
            first.contains("prod: [Clients]") && first.contains("web3") && !first.contains("node4"),
            "{first}"
        );
        assert_eq!(screen.handle_key(KeyAction::Open), DashboardEffect::None);
        assert!(drawn(&screen).contains("master operations: nothing"), "{}", drawn(&screen));
        // Sorted by name, the other machine comes first and is therefore selected.
        screen.handle_key(KeyAction::Sort);
        assert!(
            drawn(&screen).contains("by client") && drawn(&screen).contains("10.9.9.9 "),
            "{}",
            drawn(&screen)
        );
        screen.handle_key(KeyAction::Next);
        let disks = drawn(&screen);
        assert!(disks.contains("[Disks]") && disks.contains("fsync 75× longer"), "{disks}");
        screen.handle_key(KeyAction::Previous);
        screen.handle_key(KeyAction::Bottom);
        screen.handle_key(KeyAction::RowDown);
        assert!(drawn(&screen).contains("[Clients]"));
        assert_eq!(
            [
                screen.handle_key(KeyAction::Pause),
                screen.handle_key(KeyAction::Refresh),
                screen.handle_key(KeyAction::Quit)
            ],
            [DashboardEffect::Pause(true), DashboardEffect::Refresh, DashboardEffect::Quit]
        );
        assert!(drawn(&screen).contains("PAUSED"));
    }
}
