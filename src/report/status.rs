//! Output of `mfsctl status`, and table cells that other reports share. The entry points are [`render_status`] and [`status_json`].

pub(super) mod members;
pub(super) mod optional_stats;
pub(super) mod pair;
pub(super) mod records;
pub(super) mod storage;

use serde_json::{Value, json};

use super::format::{format_duration, sanitize_line, wrap_paragraph};
use super::table::{CellTone, TableCell, render_table_within};
use crate::health::catalogue::takeover::STOPPED_ON_PURPOSE;
use crate::health::{self, ClusterReport, Finding, NodeView, Severity};
use crate::inventory::model::NodeRole;

/// Version of the JSON format. It is incremented when a field changes its meaning or is removed.
const JSON_FORMAT_VERSION: u32 = 1;

/// Builds the JSON document of `mfsctl status`, which is described in docs/reference.md.
pub fn status_json(report: &ClusterReport, findings: &[Finding]) -> Value {
    json!({ "format": JSON_FORMAT_VERSION, "healthy": health::is_healthy(findings), "findings": findings, "report": report })
}

/// Summarizes the findings in one line: `healthy` or `NOT HEALTHY`, with their numbers by severity.
pub fn health_headline(findings: &[Finding]) -> String {
    let count = |severity| findings.iter().filter(|f| f.severity == severity).count();
    let (critical, warnings, notices) = (count(Severity::Critical), count(Severity::Warning), count(Severity::Notice));
    let mut parts = Vec::new();
    for (number, singular, plural) in
        [(critical, "critical", "critical"), (warnings, "warning", "warnings"), (notices, "notice", "notices")]
    {
        if number > 0 {
            parts.push(format!("{number} {}", if number == 1 { singular } else { plural }));
        }
    }
    let state = if critical + warnings == 0 { "healthy" } else { "NOT HEALTHY" };
    // If both masters were stopped on purpose, the other findings are consequences of that.
    let stopped = findings.iter().filter(|f| f.id == Some(STOPPED_ON_PURPOSE.id)).count() > 1;
    let explanation = if stopped { ": stopped on purpose, `mfsctl start` starts it" } else { "" };
    if parts.is_empty() { state.to_owned() } else { format!("{state} ({}){explanation}", parts.join(", ")) }
}

/// Terminal width from which tables have additional columns.
const WIDE_LAYOUT_MIN_WIDTH: u16 = 120;

/// Renders the complete status of the cluster. `verbose` adds the goal matrix, storage classes, quotas, the master's own checks and every
/// disk.
///
/// Tables are at most `width` columns wide (60 at the least), or as wide as they need if it is `None`. From a width of 120 they have
/// additional columns.
pub fn render_status(report: &ClusterReport, findings: &[Finding], color: bool, width: Option<u16>, verbose: bool) -> String {
    let width = width.map(|w| w.max(60));
    let wide = width.is_none_or(|w| w >= WIDE_LAYOUT_MIN_WIDTH);
    let wrap_width = usize::from(width.unwrap_or(100));
    let table = |title: &str, headers: &[&str], rows: &[Vec<TableCell>]| render_table_within(title, headers, rows, color, width);
    let masters: Vec<&NodeView> = report.with_role(NodeRole::Master).collect();
    let mut names = vec!["HA pair"];
    names.extend(masters.iter().map(|n| n.name.as_str()));

    let mut out = format!("{}: {}\n\n", sanitize_line(&report.cluster), health_headline(findings));
    out += &table("", &names, &pair::master_pair_rows(report, &masters));
    if let Some(text) = pair::describe_running_sync(report) {
        out += &wrap_paragraph("Replication: ", &text, wrap_width);
    }
    out += "\n";
    out += &table("Chunkservers", storage::chunkserver_headers(wide), &storage::chunkserver_rows(report, wide));
    out += &wrap_paragraph("Chunks: ", &storage::summarize_chunks(report), wrap_width);
    out += &wrap_paragraph("Space: ", &storage::summarize_space(report), wrap_width);
    let disks = storage::disk_rows(report, verbose, wide);
    if !disks.is_empty() {
        out += "\n";
        out += &table("Disks", storage::DISK_HEADERS, &disks);
    }
    out += "\n";
    out += &table("Metaloggers", members::METALOGGER_HEADERS, &members::metalogger_rows(report, wide));
    out += "\n";
    out += &table("Clients", members::client_headers(wide), &members::client_rows(report, wide));
    if verbose {
        out += &optional_stats::render_optional_stats(report, color, width);
    }
    if let Some(records) = &report.records {
        out += "\n";
        for (title, text) in records::describe_records(records, report.observed_at) {
            out += &wrap_paragraph(title, &text, wrap_width);
        }
    }
    out += &render_findings(findings, color, wrap_width);
    out
}

/// Formats the time from `then` to `now` (both Unix times) as `3:12 ago`. Returns `None` if `now` is 0, which means unknown.
pub(super) fn format_time_ago(now: i64, then: i64) -> Option<String> {
    (now > 0).then(|| format!("{} ago", format_duration(u64::try_from(now.saturating_sub(then)).unwrap_or(0))))
}

/// Creates a table cell from untrusted text, whose control characters are replaced.
pub(super) fn text_cell(text: impl AsRef<str>, tone: CellTone) -> TableCell {
    (sanitize_line(text.as_ref()), tone)
}

/// Returns a dimmed `?`, for a value that is not known.
pub(super) fn unknown_cell() -> TableCell {
    text_cell("?", CellTone::Dim)
}

/// Returns a dimmed `-`, for a value that does not apply.
pub(super) fn dash_cell() -> TableCell {
    text_cell("-", CellTone::Dim)
}

/// Returns the tone in which a severity is shown.
pub(super) fn severity_tone(severity: Severity) -> CellTone {
    match severity {
        Severity::Ok => CellTone::Good,
        Severity::Notice => CellTone::Plain,
        Severity::Warning => CellTone::Warn,
        Severity::Critical => CellTone::Bad,
    }
}

/// Returns a cell with the text `yes` or `no`, or `?` if `value` is `None`. It is marked good or bad by comparison with `expected`, and
/// plain if that is `None`.
pub(super) fn boolean_cell(value: Option<bool>, yes: &str, no: &str, expected: Option<bool>) -> TableCell {
    let Some(value) = value else { return unknown_cell() };
    let tone = if expected == Some(value) { CellTone::Good } else { CellTone::Bad };
    text_cell(if value { yes } else { no }, if expected.is_none() { CellTone::Plain } else { tone })
}

/// Renders the findings that are not ok, in the given order, each with its expected value and remedy. Returns an empty string if there are
/// none.
pub(super) fn render_findings(findings: &[Finding], color: bool, width: usize) -> String {
    let problems: Vec<&Finding> = findings.iter().filter(|f| f.severity > Severity::Ok).collect();
    if problems.is_empty() {
        return String::new();
    }
    let mut out = "\nFindings\n".to_owned();
    for finding in problems {
        let label = finding.severity.as_str().to_uppercase();
        let text = wrap_paragraph(
            "  ",
            &format!("{label} {}: {} [{}]", finding.subject, sanitize_line(&finding.message), finding.id.unwrap_or(finding.rule)),
            width,
        );
        out += &text.replacen(&label, &colorize_by_severity(&label, finding.severity, color), 1);
        out += &wrap_paragraph("    wanted: ", &sanitize_line(&finding.expected), width);
        out += &wrap_paragraph("    fix: ", &sanitize_line(&finding.fix), width);
    }
    out
}

/// Wraps `label` in the ANSI colour (ECMA-48 SGR) of a severity if `color` is set.
pub(super) fn colorize_by_severity(label: &str, severity: Severity, color: bool) -> String {
    let code = match severity {
        Severity::Critical => "1;31",
        Severity::Warning => "33",
        Severity::Notice | Severity::Ok => "36",
    };
    if color { format!("\u{1b}[{code}m{label}\u{1b}[0m") } else { label.to_owned() }
}

#[cfg(test)]
#[path = "status_tests.rs"]
mod tests;
