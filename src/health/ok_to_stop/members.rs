//! Checks a stop of metaloggers ([`check_metalogger_stop`]) and of clients ([`check_client_stop`]).

use super::{CheckResult, StopImpact, StopRequest};
use crate::health::{ClusterReport, NodeView};
use crate::inventory::model::NodeRole;
use crate::plural::format_count;

/// Returns the inconclusive result for a master that does not answer.
fn silent_master_result(expected: &str) -> CheckResult {
    CheckResult::inconclusive("the MooseFS master does not answer", expected, "see `mfsctl status`")
}

/// Checks that a connected metalogger remains, and records their number in `impact`. Returns `None`
/// if no connected metalogger stops.
pub(super) fn check_metalogger_stop(
    report: &ClusterReport,
    request: &StopRequest,
    impact: &mut StopImpact,
) -> Option<CheckResult> {
    let expected = "at least 1 connected, for a copy of every change outside the two masters";
    if report.master_report().is_none() {
        return report
            .nodes
            .iter()
            .any(|n| request.stops_role(n, NodeRole::Metalogger))
            .then(|| silent_master_result(expected));
    }

    let connected: Vec<&NodeView> =
        report.with_role(NodeRole::Metalogger).filter(|n| report.metalogger(n).is_some()).collect();
    let remaining =
        connected.iter().filter(|n| !request.stops_role(n, NodeRole::Metalogger)).count();
    impact.metaloggers_left = remaining;

    let fix = "start another metalogger first, or stop fewer at once";
    (remaining < connected.len()).then(|| {
        CheckResult::new(
            remaining > 0,
            format!("{remaining} of {} are left", connected.len()),
            expected,
            fix,
        )
    })
}

/// Checks that no file is open on the clients that stop, and records their mounts in `impact`.
/// Returns `None` if no client stops.
///
/// Stopping a client only affects its own users, but programs there lose their open files.
pub(super) fn check_client_stop(
    report: &ClusterReport,
    request: &StopRequest,
    impact: &mut StopImpact,
) -> Option<CheckResult> {
    let stopping: Vec<&NodeView> =
        report.nodes.iter().filter(|n| request.stops_role(n, NodeRole::Client)).collect();
    for node in &stopping {
        let mounted = node.mounts.iter().filter(|m| m.mounted == Some(true));
        impact.mounts.extend(mounted.map(|m| format!("{}:{}", node.name, m.path)));
    }
    if stopping.is_empty() {
        return None;
    }

    let expected = "no file open through its mounts";
    if report.master_report().is_none() {
        return Some(silent_master_result(expected));
    }

    impact.open_files = stopping
        .iter()
        .filter(|node| !node.facts.mounts_idle)
        .map(|node| report.open_file_count(node))
        .sum();

    let mounts = impact.mounts.len();
    let measured = format!("{}, files open: {}", format_count(mounts, "mount"), impact.open_files);
    let fix = "stop the processes that use the mounts first (`mfsctl stop NODE` lists them), or \
               accept that their open files fail";
    Some(CheckResult::new(impact.open_files == 0, measured, expected, fix))
}
