//! The health rule for what would not survive a reboot or was left unfinished:
//! [`check_boot_readiness`].

use ::moosefs::metadata::estimate_restart_seconds;

use super::super::catalogue::node;
use super::super::local::NodeLocalState;
use super::super::{ClusterReport, Findings, NodeView};
use super::versions;
use crate::inventory::layout::REBOOT_MARKER;

/// Reports what would not survive a reboot or was left unfinished: units that are not enabled or
/// not reloaded, daemons started by hand, DRBD module problems, pending markers and temporary
/// files.
pub fn check_boot_readiness(report: &ClusterReport, findings: &mut Findings) {
    for (view, local) in report.local_states() {
        check_systemd_units(report, view, local, findings);
        versions::check_drbd_module_at_next_boot(view, local, findings);
        check_unfinished_work(view, local, findings);

        findings.add_ok_if_none(
            &view.name,
            "everything that runs starts at boot, nothing is unfinished",
            "enabled, nothing unfinished",
        );
    }
}

/// Reports units that are not enabled or not reloaded, and daemons that run outside their unit.
fn check_systemd_units(
    report: &ClusterReport,
    view: &NodeView,
    local: &NodeLocalState,
    findings: &mut Findings,
) {
    let name = &view.name;
    for unit in &local.not_at_boot {
        let fix = format!("`systemctl enable {unit}` on the node (`mfsctl doctor --fix` does it)");
        findings.add_with_fix(
            &node::NOT_AT_BOOT,
            name,
            format!("{unit} is running but is not enabled at boot"),
            "enabled",
            fix,
        );
    }

    for stray in &local.stray_daemons {
        let message = format!(
            "{} was started by hand (process {}), not by {}",
            stray.process, stray.pid, stray.unit
        );
        findings.add_with_fix(
            &node::DAEMON_OUTSIDE_UNIT,
            name,
            message,
            "started by its unit",
            stray_daemon_fix(report, view, &stray.process),
        );
    }

    if !local.stale_units.is_empty() {
        let message = format!("changed, but not read by systemd: {}", local.stale_units.join(", "));
        findings.add(&node::UNITS_STALE, name, message, "systemd uses the files on disk");
    }
}

/// Reports the markers and temporary files of operations that have not finished.
fn check_unfinished_work(view: &NodeView, local: &NodeLocalState, findings: &mut Findings) {
    let name = &view.name;
    if !local.pending_markers.is_empty() {
        let markers: Vec<&str> = local.pending_markers.iter().map(String::as_str).collect();
        findings.add(
            &node::WORK_UNFINISHED,
            name,
            format!("started, but not finished: {}", markers.join(", ")),
            "nothing unfinished",
        );
    }

    if view.facts.pending.contains(crate::inventory::layout::FAILOVER_TEST_MARKER) {
        findings.add(
            &node::FAILOVER_UNTESTED,
            name,
            "the failover test of the new cluster has not passed",
            "it has passed",
        );
    }

    if view.facts.pending.contains(REBOOT_MARKER) {
        findings.add(
            &node::REBOOT_UNFINISHED,
            name,
            "a rolling reboot is running, or has stopped before finishing",
            "nothing unfinished",
        );
    }

    for path in &local.leftovers {
        let fix = format!("`rm {path}` on the node (`mfsctl doctor --fix` does it)");
        findings.add_with_fix(
            &node::LEFTOVERS,
            name,
            format!("{path} was left by an interrupted run"),
            "no such file",
            fix,
        );
    }
}

/// Returns advice on how to replace a daemon that was started by hand with its systemd unit.
fn stray_daemon_fix(report: &ClusterReport, view: &NodeView, process: &str) -> String {
    let serves = view.is_primary() == Some(true) && view.master_running == Some(true);
    let provision = |stage: &str| {
        format!(
            "`mfsctl provision --limit {} --only {stage}` stops it and starts the unit",
            view.name
        )
    };
    match process {
        "keepalived" if serves => {
            format!(
                "`mfsctl switchover`, because the service moves when keepalived stops; then {}",
                provision("standby")
            )
        }
        "mfsmaster" if serves => {
            let downtime_secs = estimate_restart_seconds(
                report.master_report().map_or(0, |master_report| master_report.info.inodes.into()),
            );
            format!(
                "{}: clients wait about {downtime_secs} s; the next `mfsctl switchover` does it \
                 too",
                provision("serving")
            )
        }
        "mfsmaster" | "keepalived" => provision("standby"),
        "mfschunkserver" => provision("chunkservers"),
        "mfsmetalogger" => provision("metaloggers"),
        _ => provision("cgi"),
    }
}
