//! Output of `mfsctl status`, and table cells that other reports share. The entry points are
//! [`render_status`] and [`status_json`].

pub(super) mod members;
pub mod node;
pub(super) mod optional_stats;
pub(super) mod pair;
mod problems;
pub(super) mod records;
pub(super) mod storage;
mod summary;

use serde_json::{Value, json};

use super::JSON_FORMAT_VERSION;
use super::format::{format_duration, sanitize_line, wrap_paragraph};
use super::table::{CellTone, TableCell, render_table_within};
use crate::fact::chunk_commit::ChunkCommitState;
use crate::health::catalogue::ha_agent::STOPPED_ON_PURPOSE;
use crate::health::warm_standby::WarmStandbyView;
use crate::health::{self, ClusterReport, Finding, NodeView, Severity};
use crate::inventory::model::NodeRole;
use crate::plural::format_count;

/// Builds the JSON document of `mfsctl status`, which is described in docs/reference.md.
pub fn status_json(report: &ClusterReport, findings: &[Finding]) -> Value {
    json!({
        "format": JSON_FORMAT_VERSION,
        "healthy": health::is_healthy(findings),
        "findings": findings,
        "report": report,
        "warm_standby": WarmStandbyView::of_standby(report),
        "group_commit": group_commit_json(report),
        "memory_commit": memory_commit_json(report),
        "sync_writes": sync_writes_json(report),
    })
}

/// Returns the state of group commit and its figures of the last minute, by master.
fn group_commit_json(report: &ClusterReport) -> Value {
    let describe = |status: &agent_status::GroupCommitStatus| {
        json!({
            "state": status.state.as_str(),
            "reason": status.reason,
            "flush_ms": status.recent.latency_ms(),
            "changes_per_flush": status.recent.changes_per_flush(),
        })
    };
    report.group_commit_statuses().map(|(node, status)| (node, describe(status))).collect()
}

/// Returns the state of durable writes and the figures since its start, by running chunkserver.
fn sync_writes_json(report: &ClusterReport) -> Value {
    let describe = |state: &ChunkCommitState| {
        let activity = state.activity();
        json!({
            "state": state.as_str(),
            "reason": if let ChunkCommitState::Unsupported(reason) = state { reason } else { "" },
            "outdated": activity.map(|activity| activity.is_outdated),
            "recovering_disks": activity.map(|activity| activity.recovering_disks),
            "flush_ms": activity.and_then(|activity| activity.counters.latency_ms()),
            "writes_per_flush": activity.and_then(|activity| activity.counters.changes_per_flush()),
            "flush_errors": activity.map(|activity| activity.flush_errors),
        })
    };
    let states = report.chunk_commit_states();
    states.map(|(server, state)| (server.definition.name(), describe(state))).collect()
}

/// Returns the state of memory commit and its figures of the last minute, by master.
fn memory_commit_json(report: &ClusterReport) -> Value {
    let describe = |status: &agent_status::MemoryCommitStatus| {
        json!({
            "state": status.state.as_str(),
            "reason": status.reason,
            "confirmation_ms": status.recent.latency_ms(),
            "changes_per_confirmation": status.recent.changes_per_flush(),
        })
    };
    report.memory_commit_statuses().map(|(node, status)| (node, describe(status))).collect()
}

/// Summarizes the findings in one line: `healthy` or `NOT HEALTHY`, with their numbers by severity.
pub fn health_headline(findings: &[Finding]) -> String {
    let count = |severity| findings.iter().filter(|f| f.severity == severity).count();
    let critical = count(Severity::Critical);
    let warnings = count(Severity::Warning);
    let notices = count(Severity::Notice);
    let mut parts = Vec::new();
    if critical > 0 {
        parts.push(format!("{critical} critical"));
    }
    for (number, noun) in [(warnings, "warning"), (notices, "notice")] {
        if number > 0 {
            parts.push(format_count(number, noun));
        }
    }

    let state = if critical + warnings == 0 { "healthy" } else { "NOT HEALTHY" };
    // If both masters were stopped on purpose, the other findings are consequences of that.
    let stopped = findings.iter().filter(|f| f.id == Some(STOPPED_ON_PURPOSE.id)).count() > 1;
    let explanation = if stopped { ": stopped on purpose, `mfsctl start` starts it" } else { "" };
    if parts.is_empty() {
        state.to_owned()
    } else {
        format!("{state} ({}){explanation}", parts.join(", "))
    }
}

/// Terminal width from which tables have additional columns.
const WIDE_LAYOUT_MIN_WIDTH: u16 = 120;

/// The lines of a standard terminal that are left below the command and above the next prompt.
const SCREEN_LINES: usize = 22;

/// Renders the status of the cluster: a summary, the findings and the verdict. For a healthy
/// cluster, that fits on one screen. `verbose` adds the tables of the nodes, all statistics, and the
/// details of past runs.
///
/// Tables are at most `width` columns wide (60 at the least), or as wide as they need if it is
/// `None`. From a width of 120 they have additional columns.
pub fn render_status(
    report: &ClusterReport,
    findings: &[Finding],
    color: bool,
    width: Option<u16>,
    verbose: bool,
) -> String {
    let width = width.map(|w| w.max(60));
    let wrap_width = usize::from(width.unwrap_or(100));
    let mut out = summary::render_summary(report, wrap_width);
    let verdict = format!("\n{}", render_verdict(report, findings));

    if !verbose && health::is_healthy(findings) {
        let free_lines = SCREEN_LINES.saturating_sub(out.lines().count() + verdict.lines().count());
        return out + &render_notices(findings, color, wrap_width, free_lines) + &verdict;
    }

    if !verbose {
        return out + &problems::render_problems(findings, color, wrap_width, None) + &verdict;
    }

    out += &render_tables(report, None, color, width, true);
    out += &optional_stats::render_optional_stats(report, color, width);
    if let Some(records) = &report.records {
        for (title, text) in records::describe_records(records, report.observed_at) {
            out += &wrap_paragraph(title, &text, wrap_width);
        }
    }
    out + &render_findings(findings, color, wrap_width) + &verdict
}

/// Renders the status of an unhealthy cluster for a terminal. The findings and the verdict fit on
/// its screen.
pub fn render_unhealthy_on_screen(
    report: &ClusterReport,
    findings: &[Finding],
    color: bool,
    width: u16,
) -> String {
    let width = usize::from(width.max(60));
    let verdict = format!("\n{}", render_verdict(report, findings));
    let max_lines = SCREEN_LINES - verdict.lines().count();

    summary::render_summary(report, width)
        + &problems::render_problems(findings, color, width, Some(max_lines))
        + &verdict
}

fn render_verdict(report: &ClusterReport, findings: &[Finding]) -> String {
    format!("{}: {}\n", sanitize_line(&report.cluster), health_headline(findings))
}

/// Renders the tables of masters, chunkservers, disks, metaloggers and clients, for all nodes or
/// for `only_node`. Empty tables are omitted. `is_detailed` adds all disks, and the flushes.
fn render_tables(
    report: &ClusterReport,
    only_node: Option<&str>,
    color: bool,
    width: Option<u16>,
    is_detailed: bool,
) -> String {
    let wide = width.is_none_or(|w| w >= WIDE_LAYOUT_MIN_WIDTH);
    // The row of an instance begins with `NODE@NAME`.
    let is_shown = |name: &str| only_node.is_none_or(|only| name.split('@').next() == Some(only));
    let masters: Vec<&NodeView> =
        report.with_role(NodeRole::Master).filter(|node| is_shown(&node.name)).collect();
    let mut tables = Vec::new();
    if !masters.is_empty() {
        let headers: Vec<&str> =
            ["master"].into_iter().chain(masters.iter().map(|node| node.name.as_str())).collect();
        let rows = pair::master_pair_rows(report, &masters);
        tables.push(render_table_within("", &headers, &rows, color, width));
    }

    let flush_rows = if is_detailed { storage::flush_rows(report) } else { Vec::new() };
    for (title, headers, mut rows) in [
        (
            "Chunkservers",
            storage::chunkserver_headers(wide),
            storage::chunkserver_rows(report, wide),
        ),
        ("Disks", storage::DISK_HEADERS, storage::disk_rows(report, is_detailed, wide)),
        ("Durable writes", storage::FLUSH_HEADERS, flush_rows),
        ("Metaloggers", members::METALOGGER_HEADERS, members::metalogger_rows(report, wide)),
        ("Clients", members::client_headers(wide), members::client_rows(report, wide)),
    ] {
        rows.retain(|row| row.first().is_some_and(|(node, _)| is_shown(node)));
        if !rows.is_empty() {
            tables.push(render_table_within(title, headers, &rows, color, width));
        }
    }
    tables.iter().flat_map(|table| ["\n", table]).collect()
}

/// Renders the notices of a healthy cluster in at most `max_lines`. If they do not fit with their
/// remedies, it shows as many messages as fit, and refers to `-v`.
fn render_notices(findings: &[Finding], color: bool, width: usize, max_lines: usize) -> String {
    let complete = render_findings(findings, color, width);
    if complete.lines().count() <= max_lines {
        return complete;
    }

    let mut out = "\n".to_owned();
    let mut omitted = 0;
    for notice in findings.iter().filter(|finding| finding.severity > Severity::Ok) {
        let message = render_finding_message(notice, color, width);
        if out.lines().count() + message.lines().count() < max_lines {
            out += &message
        } else {
            omitted += 1
        }
    }

    let more = if omitted > 0 {
        format!(" and {}", format_count(omitted, "more notice"))
    } else {
        String::new()
    };
    out + &format!("  `mfsctl status -v` shows the fixes{more}.\n")
}

/// Formats the time from `then` to `now` (both Unix times) as `3 min 12 s ago`. Returns `None` if
/// `now` is 0, which means unknown.
pub(super) fn format_time_ago(now: i64, then: i64) -> Option<String> {
    (now > 0).then(|| {
        format!("{} ago", format_duration(u64::try_from(now.saturating_sub(then)).unwrap_or(0)))
    })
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

/// Returns a cell with the text `yes` or `no`, or `?` if `value` is `None`. It is marked good or
/// bad by comparison with `expected`, and plain if that is `None`.
pub(super) fn boolean_cell(
    value: Option<bool>,
    yes: &str,
    no: &str,
    expected: Option<bool>,
) -> TableCell {
    let Some(value) = value else { return unknown_cell() };
    let tone = match expected {
        None => CellTone::Plain,
        Some(expected) if expected == value => CellTone::Good,
        Some(_) => CellTone::Bad,
    };
    text_cell(if value { yes } else { no }, tone)
}

/// Renders the findings that are not ok, in the given order, each with its expected value and
/// remedy. Returns an empty string if there are none.
pub(super) fn render_findings(findings: &[Finding], color: bool, width: usize) -> String {
    let problems: Vec<&Finding> = findings.iter().filter(|f| f.severity > Severity::Ok).collect();
    if problems.is_empty() {
        return String::new();
    }
    let mut out = "\nFindings\n".to_owned();
    for finding in problems {
        out += &render_finding_message(finding, color, width);
        out += &wrap_paragraph("    wanted: ", &sanitize_line(&finding.expected), width);
        out += &wrap_paragraph("    fix: ", &sanitize_line(&finding.fix), width);
    }
    out
}

/// Renders the severity, the subject, the message and the id of a finding.
fn render_finding_message(finding: &Finding, color: bool, width: usize) -> String {
    let label = finding.severity.as_str().to_uppercase();
    let text = format!(
        "{label} {}: {} [{}]",
        finding.subject,
        sanitize_line(&finding.message),
        finding.id.unwrap_or(finding.rule)
    );
    let colored_label = colorize_by_severity(&label, finding.severity, color);
    wrap_paragraph("  ", &text, width).replacen(&label, &colored_label, 1)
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
mod tests {
    //! Tests of the text and JSON output of `mfsctl status`, mostly against snapshots.

    use moosefs::protocol::{
        ChunkLoop, DirectoryQuota, FileCheckLoop, MaintenanceMode, MissingChunk, MissingChunks,
        QuotaState, QuotaUsage,
    };

    use super::*;
    use crate::archive::LastBackup;
    use crate::fact::journal::LastSwitchover;
    use crate::health::OperationRecords;
    use crate::health::testing::{drbd_resource, healthy_report};
    use crate::health::{MasterQueryResult, evaluate_health};

    fn render_at_80_columns(report: &ClusterReport) -> String {
        render_within_width(report, 80, false)
    }

    /// Renders the status, and asserts that no line is wider than `width`.
    fn render_within_width(report: &ClusterReport, width: u16, verbose: bool) -> String {
        let text = render_status(report, &evaluate_health(report), false, Some(width), verbose);
        for line in text.lines() {
            assert!(
                line.chars().count() <= usize::from(width),
                "{} columns: {line}",
                line.chars().count()
            );
        }
        text
    }

    /// Returns a report with many problems at once.
    fn unhealthy_report() -> ClusterReport {
        let mut report = healthy_report();
        report.make_unreachable("node5");
        report.node_mut("node1").drbd =
            Some(drbd_resource("cs:StandAlone ro:Primary/Unknown ds:UpToDate/DUnknown   r-----"));
        report.node_mut("node2").drbd = Some(drbd_resource(
            "cs:WFConnection ro:Secondary/Unknown ds:Outdated/DUnknown C r-----",
        ));
        report.node_mut("node2").master_enabled = Some(true);
        report.node_mut("node2").agent.as_mut().unwrap().healthy = false;
        report.node_mut("node2").agent.as_mut().unwrap().summary =
            "fault: disk is Outdated".to_owned();
        report.node_mut("node4").disks.as_mut().unwrap()[0].damaged = true;
        report.node_mut("node7").mounts[0].mounted = Some(false);

        let master = report.master_report_mut();
        master.sessions.remove(1);
        master.sessions[1].connections = 0;
        master.metaloggers.remove(1);
        master.chunks.all.missing = 3;
        master.chunks.all.endangered = 12_345;

        let server = &mut master.chunkservers[2];
        server.connected = false;
        server.version = None;
        server.maintenance = MaintenanceMode::Temporary(Some(1792));
        report
    }

    /// Returns an unhealthy report that also has all optional statistics and records of past
    /// operations.
    fn detailed_report() -> ClusterReport {
        let mut report = unhealthy_report();
        report.observed_at = 1_795_346_900;
        let backup = LastBackup {
            path: "/var/backups/mfs/reference-20261122T100000Z".into(),
            time: "2026-11-22T10:00:00Z".to_owned(),
            node: "node1".to_owned(),
            version: 10_120,
            degraded: vec!["the last change is not in it".to_owned()],
        };

        let switchover = LastSwitchover {
            time: "2026-11-21T04:05:06Z".to_owned(),
            run: "r".to_owned(),
            result: "done".to_owned(),
            from: "node2".to_owned(),
            to: "node1".to_owned(),
            gap_ms: Some(5240),
            total_ms: 17_300,
            was_warm: false,
        };

        let drill = crate::fact::journal::LastDrill {
            time: "2026-11-10T04:05:06Z".to_owned(),
            run: "d".to_owned(),
            result: "done".to_owned(),
            crash: true,
            gap_ms: Some(4810),
        };
        let looked = vec!["this machine".to_owned(), "node1".to_owned()];
        report.records = Some(OperationRecords {
            jobs: Vec::new(),
            backup: Some(backup),
            rehearsal: None,
            switchover: Some(switchover),
            drill: Some(drill),
            backup_location: "/root/.local/state/mfsctl".to_owned(),
            switchover_sources: looked,
        });
        report.node_mut("node3").disks.as_mut().unwrap()[0].last_error =
            Some(moosefs::protocol::DiskError { chunk: 77, time: 1_795_346_800 });
        report.node_mut("node1").metalogger_copy.as_mut().unwrap().next_change = Some(10_000);
        report.node_mut("node1").metalogger_copy.as_mut().unwrap().change_age = Some(700);

        let master = report.master_report_mut();
        master.sessions[1].expires = 85_000;
        let table = &mut master.chunks.table;
        table[1][1] = 4;
        table[2][0] = 3;
        table[2][1] = 12_345;
        table[2][2] = 1200;
        table[0][2] = 9;
        table[10][10] = 1;
        master.chunks.progress.disconnecting = true;

        let bound = QuotaUsage { used: 70, soft: Some(50), hard: Some(100) };
        let none = QuotaUsage { used: 7_000_000, soft: None, hard: None };
        let size = QuotaUsage { used: 7_000_000, soft: None, hard: Some(9_000_000) };
        master.optional_stats.quotas = Some(vec![DirectoryQuota {
            path: "/business1".to_owned(),
            inode: 2,
            exceeded: true,
            since: Some(1_795_340_000),
            blocked_in: Some(587_800),
            state: QuotaState {
                grace: Some(604_800),
                inodes: bound,
                length: none,
                size,
                real_size: none,
            },
        }]);

        let words = vec!["currently unavailable chunk 000000000000004D".to_owned()];
        master.optional_stats.check_loop = Some(FileCheckLoop {
            started: Some(1_795_346_000),
            ended: Some(1_795_346_300),
            files: 1900,
            undergoal_files: 2,
            missing_files: 3,
            chunks: 13_582,
            undergoal_chunks: 2,
            missing_chunks: 3,
            messages: words,
        });
        master.optional_stats.chunk_loop = Some(ChunkLoop {
            started: None,
            ended: Some(1_795_346_000),
            copied: 12,
            moved: 1,
            deleted: 0,
            left_undone: Some(5),
        });

        let chunk = |chunk| MissingChunk { chunk, inode: 12, index: 0 };
        master.optional_stats.missing =
            Some(MissingChunks { listed: 7, first: (77..84).map(chunk).collect() });
        master.optional_stats.missing_files =
            vec!["/business1/db/orders.ibd".to_owned(), "/business1/a b".to_owned()];
        master.optional_stats.decode_errors =
            vec!["SCLASS_INFO: cannot read the answer of 2 bytes: more expected".to_owned()];
        report
    }

    #[test]
    fn verbose_status_shows_every_section() {
        for width in [80, 140] {
            insta::assert_snapshot!(
                format!("everything_at_{width}_columns"),
                render_within_width(&detailed_report(), width, true)
            );
        }
    }

    #[test]
    fn missing_records_name_where_they_were_searched() {
        let mut report = healthy_report();
        let looked_for_switchovers = vec!["this machine".to_owned(), "node1".to_owned()];
        report.records = Some(OperationRecords {
            backup_location: "/s".to_owned(),
            switchover_sources: looked_for_switchovers,
            ..OperationRecords::default()
        });

        let text = render_within_width(&report, 80, true);
        assert!(
            text.contains(
                "Last backup: none known (only backups made on this machine are known: /s"
            ),
            "{text}"
        );
        assert!(
            text.contains("Last switchover: none known in the history of this machine, node1"),
            "{text}"
        );
    }

    #[test]
    fn of_many_disks_only_the_bad_ones_are_shown_unless_asked() {
        let mut report = healthy_report();
        let disks = report.node_mut("node3").disks.as_mut().unwrap();
        *disks =
            (0..20).map(|n| crate::health::testing::healthy_disk(&format!("/mnt/d{n}/"))).collect();
        disks[7].damaged = true;
        assert_eq!(storage::disk_rows(&report, false, true).len(), 1);
        assert_eq!(storage::disk_rows(&report, true, true).len(), 22);
    }

    #[test]
    fn usage_bars_are_clamped_and_show_any_usage() {
        for (part, whole, bar) in
            [(0, 10, "░░░░"), (1, 100, "█░░░"), (5, 10, "██░░"), (20, 10, "████"), (1, 0, "░░")]
        {
            assert_eq!(storage::render_usage_bar(part, whole, bar.chars().count()), bar);
        }
    }

    #[test]
    fn healthy_cluster() {
        insta::assert_snapshot!(render_at_80_columns(&healthy_report()));
    }

    #[test]
    fn silent_master_and_a_sync() {
        let mut report = healthy_report();
        report.master = MasterQueryResult::silent("172.16.0.47:9421: connection refused");
        let text =
            include_str!("../../tests/fixtures/drbd/proc/connected-secondary-primary.node2.txt");
        report.node_mut("node2").drbd = Some(
            crate::fact::drbd_status::parse_drbd_status(text, "").unwrap().resources.remove(0),
        );
        insta::assert_snapshot!(render_at_80_columns(&report));
    }

    #[test]
    fn lost_standby() {
        let mut report = healthy_report();
        report.make_unreachable("node2");
        report.node_mut("node1").drbd =
            Some(drbd_resource("cs:WFConnection ro:Primary/Unknown ds:UpToDate/DUnknown C r-----"));
        report.node_mut("node6").mounts[0].responds = Some(false);
        insta::assert_snapshot!(render_at_80_columns(&report));
    }

    #[test]
    fn colour_changes_nothing_but_colour() {
        let report = unhealthy_report();
        let findings = evaluate_health(&report);
        let plain = render_status(&report, &findings, false, Some(80), true);
        let colored = render_status(&report, &findings, true, Some(80), true);
        let stripped =
            regex::Regex::new("\u{1b}[^m]*m").unwrap().replace_all(&colored, "").into_owned();
        assert_ne!(plain, colored);
        assert_eq!(plain, stripped);
    }

    #[test]
    fn text_from_nodes_cannot_inject_escape_sequences() {
        let mut report = healthy_report();
        report.node_mut("node1").agent.as_mut().unwrap().summary = "\u{1b}]0;x\u{7}".to_owned();
        report.node_mut("node3").disks.as_mut().unwrap()[0].path = "/a\u{1b}[2J".to_owned();
        assert!(!render_within_width(&report, 80, true).contains('\u{1b}'));
    }

    #[test]
    fn json_has_the_documented_form() {
        let mut report = healthy_report();
        let mut findings = evaluate_health(&report);
        // The other nodes, and further findings of a rule, have the same form.
        let is_shown = |name: &str| !["node2", "node4", "node5", "node7", "node8"].contains(&name);
        report.nodes.retain(|node| is_shown(&node.name));
        findings.retain(|finding| is_shown(&finding.subject));
        findings.dedup_by_key(|finding| finding.rule);
        insta::assert_snapshot!("json_healthy", format!("{:#}", status_json(&report, &findings)));

        // Cover what a healthy cluster lacks: a finding with an id, and a temporary maintenance.
        let mut ill = unhealthy_report();
        ill.nodes.truncate(1);
        let wrong: Vec<Finding> = evaluate_health(&ill)
            .into_iter()
            .filter(|finding| finding.severity > Severity::Ok)
            .collect();
        insta::assert_snapshot!(
            "json_ill",
            serde_json::to_string_pretty(&(wrong, &ill.master_report_mut().chunkservers[2]))
                .unwrap()
        );
    }

    /// Collects the names of fields whose number exceeds the precision of a 64-bit float, which is
    /// how many programs read JSON numbers.
    fn collect_large_number_fields<'v>(name: &'v str, value: &'v Value, found: &mut Vec<&'v str>) {
        match value {
            Value::Object(fields) => fields
                .iter()
                .for_each(|(name, value)| collect_large_number_fields(name, value, found)),
            Value::Array(items) => {
                items.iter().for_each(|value| collect_large_number_fields(name, value, found))
            }
            Value::Number(number) if number.as_u64().is_some_and(|n| n > 1 << 53) => {
                found.push(name)
            }
            _ => {}
        }
    }

    #[test]
    fn reference_documents_textual_times_and_oversized_numbers() {
        let page = include_str!("../../docs/reference.md");
        let mut report = detailed_report();
        report.master_report_mut().info.metadata_id = Some(u64::MAX);
        let json = status_json(&report, &[]);
        let time = json["report"]["records"]["backup"]["time"].as_str().unwrap();
        assert!(page.contains(&format!("`{time}`")), "{time}");
        let mut found = Vec::new();
        collect_large_number_fields("", &json, &mut found);
        assert_eq!(found.len(), 2, "{found:?}");
        assert!(found.iter().all(|name| page.contains(&format!("`{name}`"))), "{found:?}");
    }

    #[test]
    fn headline_counts_findings_and_explains_a_deliberate_stop() {
        assert_eq!(health_headline(&evaluate_health(&healthy_report())), "healthy (1 notice)");
        assert_eq!(health_headline(&[]), "healthy");
        assert_eq!(
            health_headline(&evaluate_health(&unhealthy_report())),
            "NOT HEALTHY (4 critical, 9 warnings, 2 notices)"
        );

        let mut stopped = healthy_report();
        for node in ["node1", "node2"] {
            let agent = stopped.node_mut(node).agent.as_mut().unwrap();
            agent.healthy = false;
            agent.summary = "stopped on purpose: new rack".to_owned();
            agent.unhealthy_reason = Some(agent_status::UnhealthyReason::StoppedByOperator);
        }

        assert!(
            health_headline(&evaluate_health(&stopped))
                .ends_with(": stopped on purpose, `mfsctl start` starts it"),
            "{}",
            health_headline(&evaluate_health(&stopped))
        );
    }

    #[test]
    fn the_standby_is_shown_as_warm_or_cold_with_the_expected_downtime() {
        use agent_status::WarmStandbyState::{LacksResources, NotNeeded, Warm};
        let mut report = healthy_report();
        let line_count_before = render_at_80_columns(&report).lines().count();
        for (state, load_ms, line) in [
            (
                LacksResources,
                13_000,
                "Failover:       node2 is cold (the reason); expected downtime 19 s\n",
            ),
            (
                NotNeeded,
                900,
                "Failover:       node2 is cold (loading is fast enough); expected downtime 7 s\n",
            ),
            (Warm, 13_000, "Failover:       node2 is warm; expected downtime 6 s\n"),
        ] {
            report.set_warm_status("node2", state, Some(load_ms));
            let text = render_at_80_columns(&report);
            assert!(text.contains(line), "{text}");
            assert!(
                state == LacksResources || text.lines().count() == line_count_before + 1,
                "{text}"
            );
        }

        let expected = json!({
            "node": "node2",
            "warm": true,
            "state": "warm",
            "reason": "the reason",
            "load_ms": 13_000,
            "expected_downtime_ms": 6_000,
        });
        assert_eq!(status_json(&report, &[])["warm_standby"], expected);

        report.agent_mut("node2").healthy = false;
        assert!(
            !render_at_80_columns(&report).contains("expected downtime"),
            "it would not take over"
        );
    }

    #[test]
    fn the_flush_latency_and_the_changes_per_flush_are_shown() {
        let report = healthy_report();

        let rows = pair::master_pair_rows(
            &report,
            &report.with_role(NodeRole::Master).collect::<Vec<_>>(),
        );
        let rows: Vec<String> = rows
            .iter()
            .map(|row| row.iter().map(|cell| cell.0.as_str()).collect::<Vec<_>>().join("|"))
            .collect();
        assert_eq!(
            rows[rows.len() - 3..],
            ["group commit|active|ready", "flush latency|1.5 ms|-", "changes per flush|12.0|-"]
        );

        let expected = json!({
            "state": "active",
            "reason": "the reason",
            "flush_ms": 1.5,
            "changes_per_flush": 12.0,
        });
        assert_eq!(status_json(&report, &[])["group_commit"]["node1"], expected);
    }

    #[test]
    fn memory_commit_is_shown_unless_it_is_disabled() {
        let last_rows = |report: &ClusterReport| -> Vec<String> {
            let masters: Vec<_> = report.with_role(NodeRole::Master).collect();
            let rows = pair::master_pair_rows(report, &masters);
            rows[rows.len() - 2..]
                .iter()
                .map(|row| row.iter().map(|cell| cell.0.as_str()).collect::<Vec<_>>().join("|"))
                .collect()
        };
        let mut report = crate::health::testing::memory_commit_report();
        let shown = ["memory commit|active|ready", "confirmation latency|0.25 ms|-"];
        assert_eq!(last_rows(&report), shown);

        let expected = json!({
            "state": "active",
            "reason": "the reason",
            "confirmation_ms": 0.25,
            "changes_per_confirmation": 2.0,
        });
        assert_eq!(status_json(&report, &[])["memory_commit"]["node1"], expected);

        for node in ["node1", "node2"] {
            report.set_memory_commit_state(node, agent_status::MemoryCommitState::Disabled);
        }
        assert_eq!(last_rows(&report), last_rows(&healthy_report()));
    }

    #[test]
    fn a_healthy_status_fits_the_screen_with_any_number_of_notices() {
        let mut report = healthy_report();
        report.records = detailed_report().records;
        let notice = evaluate_health(&unhealthy_report())
            .into_iter()
            .find(|finding| finding.severity == Severity::Notice)
            .unwrap();
        for count in [0, 1, 2, 3, 50] {
            let text = render_status(&report, &vec![notice.clone(); count], false, Some(80), false);
            assert!(
                text.lines().count() <= 22 && text.lines().all(|line| line.chars().count() <= 80),
                "{text}"
            );
            assert!(
                text.contains("Active master:  node1") && text.contains("Standby master: node2"),
                "{text}"
            );
            assert!(text.lines().last().unwrap().starts_with("reference: healthy"), "{text}");
            let shown = text.matches("NOTICE").count();
            assert!(
                shown == count || text.contains(&format!("and {} more notice", count - shown)),
                "{text}"
            );
        }
    }

    #[test]
    fn nodes_are_listed_and_shown_one_by_one() {
        let report = unhealthy_report();
        let findings = evaluate_health(&report);
        let list = node::render_node_list(
            &crate::step::testing::reference_cluster(),
            &report,
            &findings,
            false,
        );
        let nodes = ["node2", "node4", "node6"].map(|name| {
            node::render_node_status(&report, report.node(name).unwrap(), &findings, false, 80)
        });
        insta::assert_snapshot!("nodes", list + &nodes.join("\n"));
    }
}
