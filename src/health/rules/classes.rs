//! The health rule for storage classes, [`check_storage_classes`].

use ::moosefs::protocol::ChunkserverInfo;

use super::super::catalogue::moosefs;
use super::super::replicas::{ALL_LABELS, find_shortfall};
use super::super::{CLUSTER, ClusterReport, Findings, Severity, copy_loss};
use crate::inventory::daemon;
use crate::plural::format_count;

/// Reports storage classes in use for which chunkservers with the required labels are missing. It
/// is only a notice if such chunkservers exist but cannot take copies at the moment, or if files
/// keep their full replicas instead of being erasure-coded.
///
/// The rule for chunks reports a class that just needs more chunkservers.
pub fn check_storage_classes(report: &ClusterReport, findings: &mut Findings) {
    let Some(master_report) = report.master_report() else { return };
    let expected = "chunkservers with the labels of each storage class";
    let current = &master_report.chunkservers;
    let name = |server: &ChunkserverInfo| report.chunkserver_name(server);
    let all_available = chunkservers_at_best(report, false);
    let with_inventory_labels = chunkservers_at_best(report, true);
    let with_known_labels =
        Vec::from_iter(current.iter().zip(&all_available).map(|(server, best)| ChunkserverInfo {
            labels: best.labels.clone(),
            ..server.clone()
        }));
    let used =
        || master_report.optional_stats.classes.iter().flatten().filter(|class| class.is_used());
    for class in used() {
        if let Some(loss) = copy_loss::loss_from_class_labels(class, &all_available) {
            let fix = match copy_loss::loss_from_class_labels(class, &with_inventory_labels) {
                None => "`mfsctl provision --only chunkservers` gives the chunkservers the labels \
                         of the inventory"
                    .to_owned(),
                Some(_) => moosefs::CLASS_UNFULFILLED.fix_for_node(CLUSTER),
            };
            findings.add_with_fix(
                &moosefs::CLASS_UNFULFILLED,
                CLUSTER,
                format!("storage class {loss}"),
                expected,
                fix,
            );
        } else if let Some(shortfall) = find_shortfall(class, &with_known_labels)
            && (shortfall.is_erasure_coding()
                || copy_loss::loss_from_class_labels(class, current).is_some())
        {
            let (message, fix) = (shortfall.describe(&name), shortfall.remedy(&name));
            findings.add_with_fix(&moosefs::CLASS_UNFULFILLED, CLUSTER, message, expected, fix);
            findings.cap_last_severity(Severity::Notice);
        }
    }

    let is_fulfilled = |class| find_shortfall(class, current).is_none();
    if master_report.optional_stats.known_classes().is_ok() && used().all(is_fulfilled) {
        let classes = format_count(used().count(), "storage class");
        let message = format!("{classes} in use, with enough chunkservers");
        findings.add_ok_if_none(CLUSTER, message, expected);
    }
}

/// Returns all chunkservers as if each were connected and had free space. Disconnected ones get
/// their labels from the inventory, and so do all others if `use_inventory_labels` is set.
fn chunkservers_at_best(
    report: &ClusterReport,
    use_inventory_labels: bool,
) -> Vec<ChunkserverInfo> {
    let servers =
        report.master_report().map(|servers| servers.chunkservers.as_slice()).unwrap_or_default();
    let ready = |server: &ChunkserverInfo| {
        let labels = match report.chunkserver_with_entry(server) {
            Some(known) if use_inventory_labels || !server.connected => {
                daemon::normalize_labels(known.definition.setting("LABELS").unwrap_or_default())
            }
            None if !server.connected => ALL_LABELS.to_owned(),
            _ => server.labels.clone(),
        };
        ChunkserverInfo { labels, ..server.as_connected_and_empty() }
    };
    servers.iter().map(ready).collect()
}

#[cfg(test)]
mod tests {
    use ::moosefs::protocol::{ChunkPlacement, LabelMode};

    use super::*;
    use crate::health::testing::healthy_report;

    #[test]
    fn missing_label_is_distinguished_from_disconnected_chunkserver() {
        let mut report = healthy_report();
        let faults = |report: &ClusterReport| {
            let mut findings = Findings { rule: "storage-classes", items: Vec::new() };
            check_storage_classes(report, &mut findings);
            let one = findings.items.remove(0);
            (one.severity, one.message, one.fix)
        };
        report.master_report_mut().optional_stats.classes.as_mut().unwrap()[0].keep_on =
            ChunkPlacement::parse("A,S").unwrap();

        let (severity, message, fix) = faults(&report);
        assert_eq!(severity, Severity::Warning);
        assert_eq!(
            message,
            "storage class 2: 1 instead of 2 replicas on chunkservers with its labels, missing: S \
             (1900 files)"
        );
        assert!(fix.starts_with("assign these labels to chunkservers"), "{fix}");

        // The inventory gives them already.
        for (node, label) in report.inventory.nodes[2..].iter_mut().zip(["A", "A", "S"]) {
            node.chunkserver.insert("LABELS".into(), label.into());
        }

        assert!(faults(&report).2.starts_with("`mfsctl provision --only chunkservers`"));
        report.master_report_mut().chunkservers[2].labels = "S".to_owned();
        assert_eq!(faults(&report).0, Severity::Ok);

        // The master has forgotten the labels of one that is away.
        let away = &mut report.master_report_mut().chunkservers[2];
        away.connected = false;
        away.labels = String::new();

        let (severity, message, fix) = faults(&report);
        assert_eq!((severity, fix.as_str()), (Severity::Notice, "bring node5 back"));
        assert!(message.ends_with("but node5 is offline"), "{message}");

        report.master_report_mut().optional_stats.classes.as_mut().unwrap()[0].modes =
            [LabelMode::Strict; 4];
        assert!(faults(&report).1.ends_with("but node5 is offline"));
        report.master_report_mut().optional_stats.classes.as_mut().unwrap()[0].files = 0;
        report.master_report_mut().optional_stats.classes.as_mut().unwrap()[0].exact = 0;
        assert_eq!(faults(&report).0, Severity::Ok, "nothing uses it");
    }
}
