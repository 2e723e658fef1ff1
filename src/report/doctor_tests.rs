//! Tests of the text and JSON output of `mfsctl doctor`.

use super::*;
use crate::health::evaluate_health;
use crate::health::ports::required_port_probes;
use crate::health::testing::healthy_report;

/// Returns the findings and port tests of a cluster with a duplicate virtual IP, two lesser problems and a blocked port.
fn sample_diagnosis() -> (Vec<Finding>, Vec<PortProbe>) {
    let mut report = healthy_report();
    report.node_mut("node2").vip_present = Some(true);
    report.node_mut("node2").master_enabled = Some(true);
    report.node_mut("node3").local.as_mut().unwrap().pending_markers.insert("drbd:adjust".to_owned());
    let mut attempts = required_port_probes(&crate::step::testing::reference_cluster(), &healthy_report());
    for attempt in &mut attempts {
        attempt.actual = Some(if attempt.port == 9422 { PortReachability::Timeout } else { PortReachability::Open });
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
    assert!(!short.contains("why:") && short.contains("`mfsctl doctor --fix` repairs 1 of these"), "{short}");
    let order: Vec<usize> = ["CRITICAL (", "WARNING (", "NOTICE ("].iter().map(|w| short.find(w).unwrap()).collect();
    assert!(order.is_sorted());
}

#[test]
fn json_names_ids_hosts_and_ports() {
    let (findings, attempts) = sample_diagnosis();
    let document = diagnosis_json("reference", &findings, &attempts, &[("node2".to_owned(), "did it".to_owned())]);
    let first = &document["findings"][0];
    assert_eq!((first["id"].as_str(), first["host"].as_str()), (Some("vip-two"), Some("cluster")));
    assert!(first["why"].as_str().unwrap().len() > 10 && first["threshold"] == "exactly one holder");
    assert_eq!(document["summary"]["warning"], 1);
    assert_eq!(document["fixed"][0]["node"], "node2");
    let blocked = document["ports"].as_array().unwrap().iter().find(|p| p["port"] == 9422).unwrap();
    assert_eq!((blocked["found"].as_str(), blocked["as_expected"].as_bool()), (Some("timeout"), Some(false)));
}

#[test]
fn the_catalogue_fits_the_terminal() {
    let text = render_finding_catalogue(false, Some(80));
    assert!(text.lines().all(|l| l.chars().count() <= 80), "{text}");
    for entry in catalogue::all_definitions() {
        assert!(render_finding_explanation(entry, 80).lines().all(|l| l.chars().count() <= 80));
    }
}
