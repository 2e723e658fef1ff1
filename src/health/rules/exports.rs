//! The health rule for exports that admit every address. The entry point is [`check_open_exports`].

use crate::health::catalogue::moosefs;
use crate::health::{CLUSTER, ClusterReport, Findings};
use crate::inventory::model::META_PATH;

const EXPECTED: &str = "every export names a network";

/// Reports each export of the inventory for `*`.
pub fn check_open_exports(report: &ClusterReport, findings: &mut Findings) {
    let exports = report.inventory.exports.iter();
    let open = Vec::from_iter(exports.filter(|export| export.network == "*"));
    if open.is_empty() {
        findings.add_ok(CLUSTER, "no export admits every address", EXPECTED);
    }

    for export in open {
        let path = export.path.as_str();
        let finding = match (path, &export.password) {
            ("/", None) => &moosefs::ROOT_EXPORT_OPEN,
            (META_PATH, None) => &moosefs::META_EXPORT_OPEN,
            _ => &moosefs::EXPORT_OPEN,
        };
        let password = if export.password.is_some() { "" } else { ", without a password" };
        let message = format!("the export `{path}` admits every address{password}");
        findings.add(finding, CLUSTER, message, EXPECTED);
    }
}
