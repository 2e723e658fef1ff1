//! Output of `mfsctl status --check`: one line and an exit status for Nagios, Icinga and compatible
//! systems. The entry point is [`render_plugin_output`].
//!
//! It follows the Monitoring Plugins Development Guidelines: 0 is ok, 1 warning, 2 critical and 3
//! unknown, and performance data has the form `| label=value;warn;crit;min;max`.

use super::format::sanitize_line;
use super::status::health_headline;
use crate::health::{
    ClusterReport, Finding, SPACE_CRITICAL_PERCENT, SPACE_WARNING_PERCENT, Severity,
};
use crate::inventory::model::NodeRole;

/// The result of a monitoring plugin. The discriminants are the conventional exit statuses.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum PluginStatus {
    /// Nothing worse than a notice.
    Ok = 0,
    /// Safety or redundancy is reduced.
    Warning = 1,
    /// Data or service is lost, or will be with the next failure.
    Critical = 2,
    Unknown = 3,
}

impl PluginStatus {
    pub fn exit_code(self) -> u8 {
        self as u8
    }

    /// Returns the upper-case name that appears in the plugin's output.
    fn label(self) -> &'static str {
        match self {
            Self::Ok => "OK",
            Self::Warning => "WARNING",
            Self::Critical => "CRITICAL",
            Self::Unknown => "UNKNOWN",
        }
    }
}

/// Number of findings that the line spells out. The rest are only counted and listed by id.
const MAX_LISTED_FINDINGS: usize = 3;

/// Returns the plugin status and the output line with its performance data. The worst finding
/// decides; the status is unknown if no node is reachable.
pub fn render_plugin_output(
    report: &ClusterReport,
    findings: &[Finding],
) -> (PluginStatus, String) {
    let status = if report.nodes.iter().all(|n| !n.reachable) {
        PluginStatus::Unknown
    } else {
        match findings.iter().map(|f| f.severity).max() {
            Some(Severity::Critical) => PluginStatus::Critical,
            Some(Severity::Warning) => PluginStatus::Warning,
            _ => PluginStatus::Ok,
        }
    };

    let problems: Vec<&Finding> =
        findings.iter().filter(|f| f.severity > Severity::Notice).collect();
    let id = |f: &Finding| f.id.unwrap_or(f.rule);
    let mut parts = vec![health_headline(findings)];
    parts.extend(
        problems
            .iter()
            .take(MAX_LISTED_FINDINGS)
            .map(|f| format!("{}: {} [{}]", f.subject, f.message, id(f))),
    );
    if problems.len() > MAX_LISTED_FINDINGS {
        let mut rest: Vec<&str> = problems[MAX_LISTED_FINDINGS..].iter().map(|f| id(f)).collect();
        rest.dedup();
        parts.push(format!(
            "and {} more: {}",
            problems.len() - MAX_LISTED_FINDINGS,
            rest.join(", ")
        ));
    }

    // `|` separates the text from the performance data, so the text must not contain one.
    let summary = sanitize_line(&parts.join("; ")).replace('|', "/");
    (
        status,
        format!(
            "MFS {} - {}: {summary} | {}",
            status.label(),
            sanitize_line(&report.cluster).replace('|', "/"),
            performance_data(report).join(" ")
        ),
    )
}

/// Returns the status and the output line for a check that could not be run at all.
pub fn render_unknown_plugin_output(reason: &str) -> (PluginStatus, String) {
    let words: Vec<&str> = reason.split_whitespace().collect();
    (
        PluginStatus::Unknown,
        format!(
            "MFS {} - {}",
            PluginStatus::Unknown.label(),
            sanitize_line(&words.join(" ")).replace('|', "/")
        ),
    )
}

/// Returns the `label=value;warn;crit;min;max` items of the performance data. Unknown values are
/// omitted.
fn performance_data(report: &ClusterReport) -> Vec<String> {
    let reachable = report.nodes.iter().filter(|n| n.reachable).count();
    let mut out = vec![format!("nodes={reachable};{all}:;;0;{all}", all = report.nodes.len())];
    let Some(master) = report.master_report() else { return out };
    let expected = report.with_role(NodeRole::Chunkserver).count();
    let connected = report
        .with_role(NodeRole::Chunkserver)
        .filter(|n| report.is_chunkserver_connected(n))
        .count();
    let total = master.info.total_space;
    let free = master.info.free_bytes();
    let sum = &master.chunks.all;
    out.push(format!("chunkservers={connected};;{expected}:;0;{expected}"));
    out.push(format!("chunks={};;;0", sum.live_chunks()));
    out.push(format!("missing={};;0;0", sum.missing));
    out.push(format!("endangered={};0;;0", sum.endangered));
    out.push(format!("undergoal={};0;;0", sum.undergoal));

    let [warning, critical] = [SPACE_WARNING_PERCENT, SPACE_CRITICAL_PERCENT]
        .map(|percent| total / 100 * u64::from(percent));
    out.push(format!("used={}B;{warning};{critical};0;{total}", total.saturating_sub(free)));
    out.push(format!("files={};;;0", master.info.files));
    out.push(format!(
        "sessions={};;;0",
        master.sessions.iter().filter(|s| s.connections > 0).count()
    ));
    out.push(format!("metadata_version={}c", master.info.metadata_version));
    out
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::health::testing::healthy_report;
    use crate::health::{MasterQueryResult, evaluate_health};

    /// Renders the plugin output for `report`, and asserts that it is one line with one separator.
    fn run_check(report: &ClusterReport) -> (PluginStatus, String) {
        let (status, line) = render_plugin_output(report, &evaluate_health(report));
        assert_eq!(line.matches('|').count(), 1, "{line}");
        assert!(!line.contains('\n'), "{line}");
        (status, line)
    }

    #[test]
    fn a_healthy_cluster_is_ok() {
        let (status, line) = run_check(&healthy_report());
        assert_eq!(status, PluginStatus::Ok);
        insta::assert_snapshot!(line);
    }

    #[test]
    fn the_worst_finding_decides_and_the_first_three_are_named() {
        let mut report = healthy_report();
        report.master_report_mut().chunks.all.endangered = 2;
        let (status, line) = run_check(&report);
        assert_eq!((status.exit_code(), line.starts_with("MFS WARNING - ")), (1, true), "{line}");
        assert!(
            line.contains("endangered=2;0;;0") && line.contains("2 chunks are endangered"),
            "{line}"
        );

        report.make_unreachable("node3");
        report.make_unreachable("node4");
        report.make_unreachable("node2");
        report.master_report_mut().chunks.all.missing = 7;
        let (status, line) = run_check(&report);
        assert_eq!((status.exit_code(), status.label()), (2, "CRITICAL"), "{line}");
        assert!(line.contains("and 2 more") && line.contains("nodes=5;8:;;0;8"), "{line}");
    }

    #[test]
    fn unreachable_cluster_is_unknown_and_silent_master_is_critical() {
        let mut report = healthy_report();
        report.master = MasterQueryResult::silent("refused | by \u{1b}[2J\nall");
        assert_eq!(run_check(&report).0, PluginStatus::Critical);
        for node in report.nodes.iter().map(|n| n.name.clone()).collect::<Vec<_>>() {
            report.make_unreachable(&node);
        }
        assert_eq!(run_check(&report).0.exit_code(), 3);
        assert_eq!(render_unknown_plugin_output("a\nb | c").1, "MFS UNKNOWN - a b / c");
    }
}
