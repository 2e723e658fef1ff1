//! The rule about storage classes: there are chunkservers with their labels.

use super::super::catalogue::moosefs;
use super::super::{CLUSTER, ClusterReport, Found, Severity, copies};
use crate::inventory::daemon;
use crate::protocol::{Chunkserver, StorageClass};

/// Labels of one that is away and not in the inventory: the master tells those of connected ones alone.
const ANY: &str = "ABCDEFGHIJKLMNOPQRSTUVWXYZ";

pub fn fulfilled(report: &ClusterReport, found: &mut Found) {
    let Some(told) = report.master_report() else { return };
    let wanted = "chunkservers with the labels of each storage class";
    let (now, back, planned) = (&told.chunkservers, back(report, false), back(report, true));
    let used = || told.further.classes.iter().flatten().filter(|class| class.is_used());
    for class in used() {
        if let Some(loss) = copies::by_labels(class, &back) {
            let fix = match copies::by_labels(class, &planned) {
                None => "`mfsctl provision --only chunkservers` gives the chunkservers the labels of the inventory".to_owned(),
                Some(_) => moosefs::CLASS_UNFULFILLED.fix_on(CLUSTER),
            };
            found.tell(&moosefs::CLASS_UNFULFILLED, CLUSTER, format!("storage class {loss}"), wanted, fix);
        } else if let Some(loss) = copies::by_labels(class, now) {
            let names = missed(report, class, now, &back);
            let message = format!("storage class {loss}, until {names} can take copies again");
            found.tell(&moosefs::CLASS_UNFULFILLED, CLUSTER, message, wanted, format!("bring {names} back, or make room there"));
            found.milder(Severity::Notice);
        }
    }
    found.else_ok(CLUSTER, format!("{} storage classes in use have their chunkservers", used().count()), wanted);
}

/// All chunkservers, as if each were connected and had room: with their labels, or with those that the inventory gives them.
fn back(report: &ClusterReport, planned: bool) -> Vec<Chunkserver> {
    let told = report.master_report().map(|told| told.chunkservers.as_slice()).unwrap_or_default();
    let ready = |server: &Chunkserver| {
        let node = report.inventory.node(&report.name_of(server.address));
        let labels = match node {
            Some(node) if planned || !server.connected => {
                node.chunkserver.get("LABELS").map(|value| daemon::labels(value)).unwrap_or_default()
            }
            None if !server.connected => ANY.to_owned(),
            _ => server.labels.clone(),
        };
        Chunkserver { labels, ..server.at_best() }
    };
    told.iter().map(ready).collect()
}

/// Those that take no copies now, and would make a difference.
fn missed(report: &ClusterReport, class: &StorageClass, now: &[Chunkserver], back: &[Chunkserver]) -> String {
    let names = back.iter().enumerate().filter(|(at, _)| !now[*at].takes_copies()).filter_map(|(at, server)| {
        let mut with = now.to_vec();
        with[at] = server.clone();
        (class.fits(&with) != class.fits(now)).then(|| report.name_of(server.address))
    });
    names.collect::<Vec<_>>().join(", ")
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::health::testing::healthy;
    use crate::protocol::{Mode, Places};

    #[test]
    fn a_label_that_nobody_has_is_told_apart_from_a_chunkserver_that_is_away() {
        let mut report = healthy();
        let faults = |report: &ClusterReport| {
            let mut found = Found { rule: "storage-classes", findings: Vec::new() };
            fulfilled(report, &mut found);
            let one = found.findings.remove(0);
            (one.severity, one.message, one.fix)
        };
        report.master_report_mut().further.classes.as_mut().unwrap()[0].keep_on = Places::parse("A,S").unwrap();
        let (severity, message, fix) = faults(&report);
        assert_eq!(severity, Severity::Warning);
        assert_eq!(message, "storage class 2: 1 instead of 2 copies on chunkservers with its labels, missing: S (1900 files)");
        assert!(fix.starts_with("give chunkservers these labels"), "{fix}");
        // The inventory gives them already.
        for (node, label) in report.inventory.nodes[2..].iter_mut().zip(["A", "A", "S"]) {
            node.chunkserver.insert("LABELS".into(), label.into());
        }
        assert!(faults(&report).2.starts_with("`mfsctl provision --only chunkservers`"));
        report.master_report_mut().chunkservers[2].labels = "S".to_owned();
        assert_eq!(faults(&report).0, Severity::Ok);
        // The master has forgotten the labels of one that is away.
        let away = &mut report.master_report_mut().chunkservers[2];
        (away.connected, away.labels) = (false, String::new());
        let (severity, message, fix) = faults(&report);
        assert_eq!((severity, fix.as_str()), (Severity::Notice, "bring node5 back, or make room there"));
        assert!(message.ends_with("until node5 can take copies again"), "{message}");
        report.master_report_mut().further.classes.as_mut().unwrap()[0].modes = [Mode::Strict; 4];
        assert!(faults(&report).1.contains("1 instead of 2 copies"));
        report.master_report_mut().further.classes.as_mut().unwrap()[0].files = 0;
        report.master_report_mut().further.classes.as_mut().unwrap()[0].exact = 0;
        assert_eq!(faults(&report).0, Severity::Ok, "nothing uses it");
    }
}
