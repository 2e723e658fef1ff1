//! Metaloggers and clients that stop.

use super::{Answer, Impact, StopRequest};
use crate::health::{ClusterReport, NodeView};
use crate::inventory::model::Role;

fn silent(wanted: &str) -> Answer {
    Answer::unsure("the MooseFS master does not answer", wanted, "see `mfsctl status`")
}

pub(super) fn metaloggers(report: &ClusterReport, request: &StopRequest, impact: &mut Impact) -> Option<Answer> {
    let wanted = "at least 1 connected, for a copy of every change outside the two masters";
    if report.master_report().is_none() {
        return report.nodes.iter().any(|n| request.ends(n, Role::Metalogger)).then(|| silent(wanted));
    }
    let all: Vec<&NodeView> = report.with_role(Role::Metalogger).filter(|n| report.metalogger(n).is_some()).collect();
    let left = all.iter().filter(|n| !request.ends(n, Role::Metalogger)).count();
    impact.metaloggers_left = left;
    let fix = "start another metalogger first, or stop fewer at once";
    (left < all.len()).then(|| Answer::when(left > 0, format!("{left} of {} are left", all.len()), wanted, fix))
}

/// A client's end hurts its own users only, but a program with an open file there loses it.
pub(super) fn clients(report: &ClusterReport, request: &StopRequest, impact: &mut Impact) -> Option<Answer> {
    let ending: Vec<&NodeView> = report.nodes.iter().filter(|n| request.ends(n, Role::Client)).collect();
    for node in &ending {
        let mounted = node.mounts.iter().filter(|m| m.mounted == Some(true));
        impact.mounts.extend(mounted.map(|m| format!("{}:{}", node.name, m.path)));
    }
    if ending.is_empty() {
        return None;
    }
    let wanted = "no file open through its mounts";
    let Some(told) = report.master_report() else { return Some(silent(wanted)) };
    // Masters' own sessions come from the virtual address; those are not a client's.
    let from = |address| ending.iter().any(|n| report.comes_from(n, address));
    impact.open_files = told.sessions.iter().filter(|s| s.connections > 0 && from(s.address)).map(|s| s.open_files).sum();
    let mounts = impact.mounts.len();
    let measured = format!("{mounts} mounts, {} files open", impact.open_files);
    let fix = "end the programs that use them first (`mfsctl stop NODE` lists them), or accept that their open files fail";
    Some(Answer::when(impact.open_files == 0, measured, wanted, fix))
}
