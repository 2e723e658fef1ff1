//! Tests of the Prometheus output, and of the dashboard and alert rules that depend on it.

use std::collections::BTreeSet;

use super::*;
use crate::health::testing::healthy_report;
use crate::health::{MasterQueryResult, evaluate_health};

/// Parses metrics text as a scraper does and returns its series. Asserts that each family appears once, with help and type before its
/// samples, and that no series is repeated.
fn parse_series(text: &str) -> BTreeSet<String> {
    let (mut families, mut series) = (BTreeSet::new(), BTreeSet::new());
    let mut family = "";
    for line in text.lines() {
        if let Some(rest) = line.strip_prefix("# HELP ") {
            family = rest.split(' ').next().unwrap();
            assert!(families.insert(family.to_owned()), "{family} stands twice");
            assert!(rest.ends_with('.'), "{line}");
        } else if let Some(rest) = line.strip_prefix("# TYPE ") {
            assert_eq!(rest, format!("{family} gauge"));
        } else {
            let (labelled, value) = line.rsplit_once(' ').unwrap();
            let (name, labels) = labelled.split_once('{').unwrap();
            assert_eq!(name, family, "a sample outside its family");
            assert!(labels.ends_with('}') && labels.starts_with("cluster=\""), "{line}");
            value.parse::<f64>().unwrap();
            assert!(series.insert(labelled.to_owned()), "{labelled} stands twice");
        }
    }
    series
}

/// Renders the metrics of `report`, and asserts that a scraper can parse them.
fn render_valid_metrics(report: &ClusterReport) -> String {
    let text = render_metrics(report, &evaluate_health(report));
    parse_series(&text);
    text
}

#[test]
fn a_healthy_cluster() {
    let text = render_valid_metrics(&healthy_report());
    insta::assert_snapshot!(text);
}

#[test]
fn unknown_values_have_no_sample() {
    let mut report = healthy_report();
    report.make_unreachable("node2");
    report.make_unreachable("node7");
    report.master = MasterQueryResult::silent("connection refused");
    let text = render_valid_metrics(&report);
    let series = parse_series(&text);
    let of = |name: &str| series.iter().filter(|s| s.starts_with(&format!("{name}{{"))).count();
    assert_eq!((of("mfs_node_reachable"), of("mfs_vip_present"), of("mfs_drbd_primary"), of("mfs_mount_up")), (8, 1, 1, 2));
    assert_eq!((of("mfs_chunks_missing"), of("mfs_metadata_version"), of("mfs_metalogger_connected")), (0, 0, 0));
    assert!(text.contains("mfs_master_up{cluster=\"reference\"} 0"), "{text}");
    assert!(text.contains("rule=\"node-reachable\",severity=\"critical\",subject=\"node2\"} 1"), "{text}");
}

#[test]
fn label_values_are_escaped() {
    let mut report = healthy_report();
    report.node_mut("node3").disks.as_mut().unwrap()[0].path = "/a\"} 1\nevil{x=\"\\".to_owned();
    let text = render_valid_metrics(&report);
    assert!(text.contains(r#"path="/a\"} 1\nevil{x=\"\\"} 1"#), "{text}");
}

#[test]
fn findings_of_one_rule_and_subject_are_one_series() {
    let mut report = healthy_report();
    let disks = report.node_mut("node3").disks.as_mut().unwrap();
    disks.push(disks[0].clone());
    disks.iter_mut().for_each(|d| d.damaged = true);
    disks[1].path = "/mnt/mfs2/".to_owned();
    let text = render_valid_metrics(&report);
    assert!(text.contains("rule=\"disks\",severity=\"critical\",subject=\"node3\"} 2"), "{text}");
}

#[test]
fn exporter_renders_its_own_statistics() {
    let stats = exporter::ExporterStats {
        cluster: "a\"b".into(),
        snapshot_age: Some(1.5),
        snapshot_time: Some(1e9),
        collection_duration: None,
        collections: 3,
        interval: 60.0,
    };
    let text = exporter::render_exporter_metrics(&stats);
    assert!(text.contains("# TYPE mfs_exporter_gathers_total counter\nmfs_exporter_gathers_total{cluster=\"a\\\"b\"} 3\n"), "{text}");
    assert!(text.contains("mfs_exporter_snapshot_age_seconds{cluster=\"a\\\"b\"} 1.5\n") && !text.contains("gather_duration"), "{text}");
}

/// Returns every metric name that appears in the source code of the metrics.
fn declared_metric_names() -> BTreeSet<String> {
    let source = concat!(include_str!("metrics.rs"), include_str!("metrics/exporter.rs"));
    source.split('"').filter(|part| is_metric_name(part)).map(str::to_owned).collect()
}

fn is_metric_name(word: &str) -> bool {
    word.strip_prefix("mfs_").is_some_and(|rest| rest.chars().all(|c| c.is_ascii_lowercase() || c == '_' || c.is_ascii_digit()))
}

/// Returns the metric names that a PromQL expression uses.
fn metric_names_in(expression: &str) -> Vec<String> {
    let words = expression.split(|c: char| !(c.is_ascii_alphanumeric() || c == '_'));
    words.filter(|w| is_metric_name(w)).map(str::to_owned).collect()
}

#[test]
fn shipped_dashboard_and_rules_use_only_existing_metrics() {
    let declared = declared_metric_names();
    let emitted: BTreeSet<String> =
        parse_series(&render_valid_metrics(&healthy_report())).iter().map(|s| s.split('{').next().unwrap().to_owned()).collect();
    assert!(emitted.len() > 40 && emitted.is_subset(&declared), "{:?}", emitted.difference(&declared).collect::<Vec<_>>());

    let dashboard: serde_json::Value = serde_json::from_str(include_str!("../../monitoring/grafana/mfsctl.json")).unwrap();
    let panels = dashboard["panels"].as_array().unwrap();
    // With a range query these panels would show the last value, however long ago the exporter stopped.
    for panel in panels.iter().filter(|p| matches!(p["type"].as_str(), Some("stat" | "bargauge" | "table"))) {
        assert!(panel["targets"].as_array().unwrap().iter().all(|t| t["instant"] == true), "{}", panel["title"]);
    }
    let targets = panels.iter().flat_map(|p| p["targets"].as_array().into_iter().flatten());
    let mut expressions: Vec<String> = targets.map(|t| t["expr"].as_str().unwrap().to_owned()).collect();
    expressions
        .extend(dashboard["templating"]["list"].as_array().unwrap().iter().filter_map(|v| Some(v["definition"].as_str()?.to_owned())));
    let ids: BTreeSet<u64> = panels.iter().map(|p| p["id"].as_u64().unwrap()).collect();
    assert_eq!(ids.len(), panels.len(), "ids of panels are unique");
    let shown: BTreeSet<String> = expressions.iter().flat_map(|e| metric_names_in(e)).collect();
    assert!(expressions.iter().all(|e| !metric_names_in(e).is_empty()) && shown.len() > 30, "{shown:?}");

    let rules: serde_yaml::Value = serde_yaml::from_str(include_str!("../../monitoring/prometheus/mfsctl.rules.yml")).unwrap();
    let rules = rules["groups"][0]["rules"].as_sequence().unwrap();
    let mut names = BTreeSet::new();
    let mut alerted = BTreeSet::new();
    for rule in rules {
        let name = rule["alert"].as_str().unwrap();
        assert!(names.insert(name), "{name} stands twice");
        assert!(matches!(rule["labels"]["severity"].as_str(), Some("critical" | "warning")), "{name}");
        assert!(rule["annotations"]["summary"].as_str().is_some_and(|s| !s.is_empty()), "{name}");
        let expression = rule["expr"].as_str().unwrap();
        let used = metric_names_in(expression);
        // Two exporters, or one exporter and a textfile, collect at different times.
        assert!(!expression.contains("sum by (cluster)"), "{name}: nodes are summed within one exporter");
        // `MfsctlFileOld` uses a metric of the node exporter, to detect that the textfile is no longer written.
        assert!(!used.is_empty() || name == "MfsctlFileOld", "{name}");
        if used.iter().any(|metric| metric == "mfs_master_up" || metric == "mfs_vip_present") {
            assert_eq!(rule["for"].as_str(), Some("2m"), "{name}: a gathering in a takeover is shown for a minute and longer");
        }
        if name == "MooseFSMetadataWentBack" {
            assert!(expression.contains("[1h]"), "an outage before it is longer than a few minutes");
        }
        alerted.extend(used);
    }
    for name in shown.iter().chain(&alerted) {
        assert!(declared.contains(name), "{name} is no metric of ours");
    }
}
