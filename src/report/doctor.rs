//! Output of `mfsctl doctor`. The entry points are [`render_diagnosis`] and [`diagnosis_json`].

use std::collections::BTreeMap;

use serde_json::{Value, json};

use super::JSON_FORMAT_VERSION;
use super::format::{sanitize_line, wrap_paragraph};
use super::status::{colorize_by_severity, health_headline, severity_tone};
use super::table::{CellTone, TableCell, plain_cell, render_table_within};
use crate::fact::reachability::PortReachability;
use crate::health::catalogue::{self, FindingDefinition};
use crate::health::doctor::is_auto_fixable;
use crate::health::ports::{ExpectedPortState, PortProbe};
use crate::health::usage::ClusterUsage;
use crate::health::{Finding, Severity, is_healthy};
use crate::plural::format_count;

/// Renders the findings by severity, each with its remedy, followed by the port tests and a
/// summary. `verbose` adds why each finding matters and a table of all port tests.
pub fn render_diagnosis(
    cluster: &str,
    findings: &[Finding],
    attempts: &[PortProbe],
    verbose: bool,
    color: bool,
    width: Option<u16>,
) -> String {
    let wrap_width = usize::from(width.unwrap_or(100).max(60));
    let mut out = String::new();
    for severity in [Severity::Critical, Severity::Warning, Severity::Notice] {
        let matching: Vec<&Finding> = findings.iter().filter(|f| f.severity == severity).collect();
        if matching.is_empty() {
            continue;
        }

        out += &format!(
            "{}\n",
            colorize_by_severity(
                &format!("{} ({})", severity.as_str().to_uppercase(), matching.len()),
                severity,
                color
            )
        );
        for finding in matching {
            out += &render_finding(finding, verbose, wrap_width);
        }
        out += "\n";
    }

    if verbose {
        out += &render_table_within(
            "Ports",
            &["from", "to", "port", "for", "expected", "found"],
            &port_test_rows(attempts),
            color,
            width,
        );
        out += "\n";
    }

    out += &wrap_paragraph("Ports: ", &summarize_port_tests(attempts, verbose), wrap_width);
    let checked = findings.iter().filter(|f| f.severity == Severity::Ok).count();
    out += &wrap_paragraph("Checks: ", &format!("{checked} found nothing wrong"), wrap_width);
    let repairable =
        findings.iter().filter(|f| f.severity > Severity::Ok && is_auto_fixable(f)).count();
    if repairable > 0 {
        out += &wrap_paragraph(
            "Repair: ",
            &format!("`mfsctl doctor --fix` repairs {repairable} of these (--dry-run shows how)"),
            wrap_width,
        );
    }

    if findings.iter().any(|f| f.severity > Severity::Ok) {
        out += &wrap_paragraph(
            "More: ",
            "`mfsctl doctor --explain ID` explains a finding",
            wrap_width,
        );
    }
    out + &format!("{}: {}\n", sanitize_line(cluster), health_headline(findings))
}

/// Renders the causes of a slow cluster in the given order, and the nodes that could not be
/// measured (`unknown`, with the reasons).
pub fn render_slowness_causes(
    cluster: &str,
    causes: &[Finding],
    unknown: &BTreeMap<String, String>,
    color: bool,
    width: Option<u16>,
) -> String {
    let wrap_width = usize::from(width.unwrap_or(100).max(60));
    let mut out = String::new();
    for cause in causes {
        out += &format!(
            "{} · {}\n",
            colorize_by_severity(cause.id.unwrap_or(cause.rule), cause.severity, color),
            sanitize_line(&cause.subject)
        );
        out += &wrap_paragraph("    ", &sanitize_line(&cause.message), wrap_width);
        out += &wrap_paragraph("    fix: ", &sanitize_line(&cause.fix), wrap_width);
    }

    for (node, reason) in unknown {
        out += &wrap_paragraph(
            "not known: ",
            &sanitize_line(&format!("{node}: {reason}")),
            wrap_width,
        );
    }

    let conclusion = match causes.len() {
        0 if unknown.is_empty() => "nothing is slow here".to_owned(),
        0 => "nothing slow was found".to_owned(),
        number => format!("{}, most important first", format_count(number, "cause")),
    };
    out + &format!("{}: {conclusion}\n", sanitize_line(cluster))
}

/// Builds the JSON document of the causes of slowness, with the measurements behind them. It is
/// described in docs/reference.md.
pub fn slowness_json(cluster: &str, causes: &[Finding], usage: &ClusterUsage) -> Value {
    let entries = causes.iter().map(|f| {
        let title = f.id.and_then(catalogue::find_definition).map(|entry| entry.title);
        json!({
            "id": f.id,
            "severity": f.severity,
            "host": f.subject,
            "title": title,
            "measured": f.message,
            "threshold": f.expected,
            "fix": f.fix,
        })
    });

    json!({
        "format": JSON_FORMAT_VERSION,
        "cluster": cluster,
        "causes": entries.collect::<Vec<_>>(),
        "unknown": usage.unknown,
        "usage": usage,
    })
}

/// Renders one finding: its id and subject, the measured and the expected value, and the remedy.
/// `verbose` adds why it matters.
fn render_finding(finding: &Finding, verbose: bool, width: usize) -> String {
    let id = finding.id.unwrap_or(finding.rule);
    let mut out =
        wrap_paragraph("  ", &format!("{id} · {}", sanitize_line(&finding.subject)), width);
    out += &wrap_paragraph("    measured: ", &sanitize_line(&finding.message), width);
    out += &wrap_paragraph("    wanted: ", &sanitize_line(&finding.expected), width);
    out += &wrap_paragraph("    fix: ", &sanitize_line(&finding.fix), width);
    if let Some(entry) = catalogue::find_definition(id).filter(|_| verbose) {
        out += &wrap_paragraph("    why: ", entry.why, width);
    }
    out
}

/// Returns one line with the numbers of port tests that gave the expected result, gave another one,
/// or could not be run.
fn summarize_port_tests(attempts: &[PortProbe], verbose: bool) -> String {
    if attempts.is_empty() {
        return "none could be tested".to_owned();
    }
    let passed = attempts.iter().filter(|a| a.is_as_expected() == Some(true)).count();
    let failed = attempts.iter().filter(|a| a.is_as_expected() == Some(false)).count();
    let unknown = attempts.len() - passed - failed;
    let mut text = format!("{passed} of {} as expected", attempts.len());
    if failed > 0 {
        text += &format!(", {failed} NOT");
    }
    if unknown > 0 {
        text += &format!(", {unknown} cannot be tested now");
    }
    if verbose { text } else { text + " (-v lists them)" }
}

/// Returns one table row for each port test.
fn port_test_rows(attempts: &[PortProbe]) -> Vec<Vec<TableCell>> {
    let row = |a: &PortProbe| {
        let tone = match a.is_as_expected() {
            Some(true) => CellTone::Good,
            Some(false) => CellTone::Bad,
            None => CellTone::Dim,
        };
        let expected = match &a.expected {
            ExpectedPortState::Open | ExpectedPortState::InUse => "open".to_owned(),
            ExpectedPortState::Filtered => "filtered".to_owned(),
            ExpectedPortState::Closed(why) => format!("closed: {why}"),
            ExpectedPortState::Either(why) => format!("?: {why}"),
        };
        let found = match (&a.expected, a.actual) {
            (ExpectedPortState::InUse, _) => "in use",
            (_, found) => found.map_or("not tried", PortReachability::description),
        };
        vec![
            plain_cell(&a.from),
            plain_cell(&a.to),
            plain_cell(a.port.to_string()),
            plain_cell(a.service),
            plain_cell(expected),
            (found.to_owned(), tone),
        ]
    };
    attempts.iter().map(row).collect()
}

/// Builds the JSON document of `mfsctl doctor`, which is described in docs/reference.md. `fixed`
/// lists the repairs that were made beforehand, as pairs of node and action.
pub fn diagnosis_json(
    cluster: &str,
    findings: &[Finding],
    attempts: &[PortProbe],
    fixed: &[(String, String)],
) -> Value {
    let count = |severity| findings.iter().filter(|f| f.severity == severity).count();
    let entries = findings.iter().filter(|f| f.severity > Severity::Ok).map(|f| {
        let entry = f.id.and_then(catalogue::find_definition);
        json!({
            "id": f.id, "severity": f.severity, "host": f.subject, "rule": f.rule,
            "title": entry.map(|e| e.title), "measured": f.message, "threshold": f.expected,
            "why": entry.map(|e| e.why), "fix": f.fix, "fixable": is_auto_fixable(f),
        })
    });

    let ports = attempts.iter().map(|a| {
        json!({
            "from": a.from,
            "to": a.to,
            "address": a.address,
            "port": a.port,
            "service": a.service,
            "expected": a.expected,
            "found": a.actual,
            "as_expected": a.is_as_expected(),
        })
    });

    let fixed = fixed.iter().map(|(node, action)| json!({ "node": node, "action": action }));
    json!({
        "format": JSON_FORMAT_VERSION,
        "cluster": cluster,
        "healthy": is_healthy(findings),
        "summary": {
            "critical": count(Severity::Critical),
            "warning": count(Severity::Warning),
            "notice": count(Severity::Notice),
            "ok": count(Severity::Ok),
        },
        "findings": entries.collect::<Vec<_>>(),
        "ports": ports.collect::<Vec<_>>(),
        "fixed": fixed.collect::<Vec<_>>(),
    })
}

/// Renders the catalogue entry of a finding for `--explain`: its title, why it matters, and the
/// remedy.
pub fn render_finding_explanation(entry: &FindingDefinition, width: usize) -> String {
    let mut out = format!("{} ({})\n", entry.id, entry.severity.as_str());
    out += &wrap_paragraph("  ", entry.title, width.max(60));
    out += &wrap_paragraph("  why: ", entry.why, width.max(60));
    out + &wrap_paragraph("  fix: ", entry.fix, width.max(60))
}

/// Renders all findings that mfsctl knows, one table for each group.
pub fn render_finding_catalogue(color: bool, width: Option<u16>) -> String {
    let mut out = String::new();
    for (title, entries) in catalogue::GROUPS {
        let row = |e: &&FindingDefinition| {
            vec![
                plain_cell(e.id),
                (e.severity.as_str().to_owned(), severity_tone(e.severity)),
                plain_cell(e.title),
            ]
        };
        let rows: Vec<Vec<TableCell>> = entries.iter().map(row).collect();
        out += &render_table_within(title, &["id", "severity", "finding"], &rows, color, width);
        out += "\n";
    }
    out.trim_end().to_owned() + "\n"
}

#[cfg(test)]
mod tests {
    //! Tests of the text and JSON output of `mfsctl doctor`.

    use super::*;
    use crate::health::evaluate_health;
    use crate::health::ports::required_port_probes;
    use crate::health::testing::healthy_report;

    /// Returns the findings and port tests of a cluster with a duplicate virtual IP, two lesser
    /// problems and a blocked port.
    fn sample_diagnosis() -> (Vec<Finding>, Vec<PortProbe>) {
        let mut report = healthy_report();
        report.node_mut("node2").vip_present = Some(true);
        report.node_mut("node2").master_enabled = Some(true);
        report
            .node_mut("node3")
            .local
            .as_mut()
            .unwrap()
            .pending_markers
            .insert("drbd:adjust".to_owned());

        let mut attempts =
            required_port_probes(&crate::step::testing::reference_cluster(), &healthy_report());
        for attempt in &mut attempts {
            attempt.actual = Some(if attempt.port == 9422 {
                PortReachability::Timeout
            } else {
                PortReachability::Open
            });
        }
        (evaluate_health(&report), attempts)
    }

    #[test]
    fn findings_are_ordered_by_severity_and_fit_the_terminal() {
        let (findings, attempts) = sample_diagnosis();
        let text = render_diagnosis("reference", &findings, &attempts, true, false, Some(80));
        assert!(text.lines().all(|l| l.chars().count() <= 80), "{text}");
        insta::assert_snapshot!("verbose", text);
        let short = render_diagnosis("reference", &findings, &attempts, false, false, Some(80));
        assert!(
            !short.contains("why:") && short.contains("`mfsctl doctor --fix` repairs 1 of these"),
            "{short}"
        );
        let order: Vec<usize> = ["CRITICAL (", "WARNING (", "NOTICE ("]
            .iter()
            .map(|w| short.find(w).unwrap())
            .collect();
        assert!(order.is_sorted());
    }

    #[test]
    fn json_names_ids_hosts_and_ports() {
        let (findings, attempts) = sample_diagnosis();
        let document = diagnosis_json(
            "reference",
            &findings,
            &attempts,
            &[("node2".to_owned(), "did it".to_owned())],
        );
        let first = &document["findings"][0];
        assert_eq!(
            (first["id"].as_str(), first["host"].as_str()),
            (Some("vip-two"), Some("cluster"))
        );
        assert!(
            first["why"].as_str().unwrap().len() > 10 && first["threshold"] == "exactly one holder"
        );
        assert_eq!(document["summary"]["warning"], 1);
        assert_eq!(document["fixed"][0]["node"], "node2");

        let blocked =
            document["ports"].as_array().unwrap().iter().find(|p| p["port"] == 9422).unwrap();
        assert_eq!(
            (blocked["found"].as_str(), blocked["as_expected"].as_bool()),
            (Some("timeout"), Some(false))
        );
    }

    #[test]
    fn the_catalogue_fits_the_terminal() {
        let text = render_finding_catalogue(false, Some(80));
        assert!(text.lines().all(|l| l.chars().count() <= 80), "{text}");
        for entry in catalogue::all_definitions() {
            assert!(render_finding_explanation(entry, 80).lines().all(|l| l.chars().count() <= 80));
        }
    }
}
