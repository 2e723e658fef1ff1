//! `mfsctl top` for people: one line a client, a disk and a node, in 80 columns.

mod screen;

use std::cmp::Reverse;
use std::collections::BTreeMap;

use super::format::{bytes, clean, grouped};
use super::status::dash;
use super::table::{Cell, Tone, plain};
use super::watch::sheet::{Row, Sheet};
use crate::health::usage::{ClientUsage, DiskUsage, NodeUsage, Program, Usage};

pub use screen::Screen;

/// Rows of a table that is printed once; JSON has all.
const MOST: usize = 15;
/// How many times slower than others a disk is shown to be.
const SHOWN_SLOWER: f64 = 3.0;

/// A column of a table: its name, and what it has of a row.
type Column<T> = (&'static str, fn(&T) -> Field);

/// What is shown, and what it is sorted by.
type Field = (Cell, Key);

/// The largest first, names in their order.
#[derive(Debug, PartialEq, PartialOrd)]
enum Key {
    Number(Reverse<f64>),
    Name(String),
}

const CLIENTS: [Column<ClientUsage>; 8] = [
    ("client", |c| name(&c.client)),
    ("mount", |c| name(&c.mount)),
    ("ops/s", |c| count(c.operations_per_second)),
    ("bytes/s", |c| known(c.bytes_per_second, speed)),
    ("work", |c| share(c.master_work_percent)),
    ("ping", |c| known(c.ping_milliseconds, time)),
    ("program", |c| name(&c.programs.first().map(who).unwrap_or_default())),
    ("in", |c| name(&c.programs.first().map(place).unwrap_or_default())),
];

const DISKS: [Column<DiskUsage>; 8] = [
    ("node", |d| name(&d.node)),
    ("disk", |d| name(&d.path)),
    ("read", |d| known(d.read_milliseconds, time)),
    ("write", |d| known(d.write_milliseconds, time)),
    ("fsync", |d| known(d.fsync_milliseconds, time)),
    ("longest", |d| known(Some(d.longest_milliseconds).filter(|ms| *ms > 0.0), time)),
    ("bytes/s", |d| speed(d.bytes_per_second)),
    ("slower", |d| number(slower(d), d.slower.as_ref().map_or(0.0, |s| s.times))),
];

const NODES: [Column<NodeUsage>; 8] = [
    ("node", |n| name(&n.node)),
    ("busy", |n| share(n.busy_percent)),
    ("disk", |n| share(n.waiting_percent)),
    ("swap/s", |n| count(n.swapped_pages_per_second)),
    ("lost", |n| share(n.lost_out_percent.max(n.lost_in_percent))),
    ("sent/s", |n| speed(n.sent_bytes_per_second)),
    ("received/s", |n| speed(n.received_bytes_per_second)),
    ("process", |n| match &n.process {
        Some((name, percent)) => number(plain(format!("{} {percent:.0} %", clean(name))), *percent),
        None => number(plain(""), 0.0),
    }),
];

fn name(text: &str) -> Field {
    (plain(clean(text)), Key::Name(text.to_owned()))
}

fn number(cell: Cell, value: f64) -> Field {
    (cell, Key::Number(Reverse(value)))
}

/// What is not known comes last.
fn known(value: Option<f64>, field: fn(f64) -> Field) -> Field {
    value.map_or_else(|| number(dash(), -1.0), field)
}

fn count(value: f64) -> Field {
    // `as` saturates
    number(plain(grouped(value.round() as u64)), value)
}

fn speed(value: f64) -> Field {
    number(plain(bytes(value.round() as u64)), value)
}

fn share(percent: f64) -> Field {
    number(plain(format!("{percent:.0} %")), percent)
}

fn time(ms: f64) -> Field {
    number(plain(if ms < 10.0 { format!("{ms:.1} ms") } else { format!("{ms:.0} ms") }), ms)
}

fn slower(disk: &DiskUsage) -> Cell {
    let shown = disk.slower.as_ref().filter(|slower| slower.times >= SHOWN_SLOWER);
    shown.map_or_else(|| plain(""), |slower| (format!("{} {:.0}× longer", slower.operation, slower.times), Tone::Warn))
}

fn who(program: &Program) -> String {
    let process = if program.process.is_empty() { "short processes" } else { &program.process };
    clean(&format!("{process} ({})", program.user))
}

fn place(program: &Program) -> String {
    clean(program.folder.as_deref().unwrap_or_default())
}

/// Rows sorted by one of their columns; as they come without one.
fn sorted<'a, T>(columns: &[Column<T>], rows: &'a [T], by: Option<&str>) -> Vec<&'a T> {
    let mut rows: Vec<&T> = rows.iter().collect();
    if let Some((_, field)) = columns.iter().find(|(name, _)| Some(*name) == by) {
        rows.sort_by(|a, b| field(a).1.partial_cmp(&field(b).1).unwrap_or(std::cmp::Ordering::Equal));
    }
    rows
}

fn sheet<T>(columns: &[Column<T>], rows: &[T], by: Option<&str>) -> Sheet {
    let row = |row: &T| Row { cells: columns.iter().map(|(_, field)| field(row).0).collect(), ..Row::default() };
    Sheet { headers: columns.iter().map(|(name, _)| *name).collect(), rows: sorted(columns, rows, by).into_iter().map(row).collect() }
}

/// The columns that `--sort` takes.
pub fn columns() -> impl Iterator<Item = &'static str> {
    let mut seen = std::collections::BTreeSet::new();
    let all = CLIENTS.iter().map(|c| c.0).chain(DISKS.iter().map(|c| c.0)).chain(NODES.iter().map(|c| c.0));
    all.filter(move |name| seen.insert(*name))
}

/// The clients of each tenant as one row; what belongs to no tenant is one too.
pub fn by_tenant(clients: &[ClientUsage]) -> Vec<ClientUsage> {
    let mut tenants: BTreeMap<Option<&String>, ClientUsage> = BTreeMap::new();
    for client in clients {
        let name = client.tenant.as_deref().unwrap_or("no tenant");
        let sum =
            tenants.entry(client.tenant.as_ref()).or_insert_with(|| ClientUsage { client: name.to_owned(), ..ClientUsage::default() });
        sum.tenant.clone_from(&client.tenant);
        sum.operations_per_second += client.operations_per_second;
        sum.master_work_percent += client.master_work_percent;
        sum.bytes_per_second = sum.bytes_per_second.into_iter().chain(client.bytes_per_second).reduce(|a, b| a + b);
        sum.ping_milliseconds = sum.ping_milliseconds.into_iter().chain(client.ping_milliseconds).reduce(f64::max);
        client.operations.iter().for_each(|(kind, rate)| *sum.operations.entry(kind.clone()).or_default() += rate);
        sum.programs.extend(client.programs.iter().cloned());
    }
    let mut tenants: Vec<ClientUsage> = tenants.into_values().collect();
    tenants.sort_by(|a, b| b.master_work_percent.total_cmp(&a.master_work_percent));
    tenants
}

/// What stands above the tables: the master, what it has done in the background, and the way between the masters.
pub fn head(usage: &Usage) -> Vec<String> {
    let mut lines = Vec::new();
    if let Some(master) = &usage.master {
        lines.push(format!(
            "mfsmaster on {}: {:.0} % of a processor, {} of memory, {} operations/s",
            master.node.as_deref().unwrap_or("?"),
            master.processor_percent,
            bytes(master.memory_bytes),
            grouped(master.operations_per_second.round() as u64)
        ));
        let counted = |value: Option<u64>| value.map_or_else(|| "?".to_owned(), grouped);
        let (copied, deleted) = (counted(master.copied_last_minute), counted(master.deleted_last_minute));
        lines.push(format!("Chunks in the last minute: {copied} copied, {deleted} deleted"));
    }
    lines.push(match &usage.resync {
        Some(sync) => format!(
            "Between the masters: resync from {}, {:.0} % done, {}/s, {:.0} % of what it sends",
            sync.from,
            sync.done_percent,
            bytes(sync.bytes_per_second.round() as u64),
            sync.network_percent
        ),
        None if usage.master.as_ref().is_some_and(|master| master.node.is_some()) => "Between the masters: no resync".to_owned(),
        None => "Between the masters: not known".to_owned(),
    });
    lines.extend(usage.unknown.iter().map(|(node, reason)| format!("{node}: {}", clean(reason))));
    lines
}

/// Everything, once.
pub fn render(usage: &Usage, by: Option<&str>, width: usize) -> String {
    let mut out = head(usage).join("\n") + "\n";
    let tables = [
        ("Clients", sheet(&CLIENTS, &usage.clients, by)),
        ("Disks in the last minute", sheet(&DISKS, &usage.disks, by)),
        ("Nodes", sheet(&NODES, &usage.nodes, by)),
    ];
    for (title, sheet) in tables {
        out += &format!("\n{title}\n{}", text(sheet, width));
    }
    out
}

fn text(mut sheet: Sheet, width: usize) -> String {
    if sheet.rows.is_empty() {
        return "  (none)\n".to_owned();
    }
    let more = sheet.rows.len().saturating_sub(MOST);
    sheet.rows.truncate(MOST);
    let out: String = sheet.lines(width.saturating_sub(2)).iter().map(|line| format!("  {line}").trim_end().to_owned() + "\n").collect();
    match more {
        0 => out,
        more => out + &format!("  and {more} more (`--format json` has them)\n"),
    }
}

#[cfg(test)]
#[path = "top_tests.rs"]
mod tests;
