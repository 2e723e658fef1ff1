//! Health rules for mfsmaster: whether it answers, and which release line it runs.

use super::super::catalogue::moosefs;
use super::super::{CLUSTER, ClusterReport, Findings, MasterQueryError, MasterQueryResult};
use super::failover;
use crate::fact::ha_agent::master_client_port;
use crate::inventory::model::VersionLine;

/// Reports if the MooseFS master does not answer, or answers but does not serve.
pub fn check_master_answers(report: &ClusterReport, findings: &mut Findings) {
    let expected = &format!("an answer on port {}", master_client_port(&report.inventory));
    match &report.master {
        MasterQueryResult::Answered { address, report, .. } => {
            let message = format!(
                "the MooseFS master answers at {address}, metadata version {}",
                report.info.metadata_version
            );
            if report.info.serving {
                findings.add_ok(CLUSTER, message, expected);
            } else {
                findings.add(
                    &moosefs::MASTER_NOT_SERVING,
                    CLUSTER,
                    format!("{message}, but does not serve"),
                    "a serving master",
                );
            }

            for error in &report.optional_stats.decode_errors {
                findings.add(&moosefs::MASTER_ANSWER_UNREAD, CLUSTER, error, "a known format");
            }
        }
        MasterQueryResult::Silent { reason } => {
            // The master may be healthy, but neither sshd's forwarding nor bash on the nodes can
            // connect mfsctl to it.
            let (problem, remedy) = if matches!(reason, MasterQueryError::ForwardingForbidden(_)) {
                let remedy = "install `bash` on the nodes; or allow forwarding in sshd_config \
                              (`AllowTcpForwarding yes`, no `DisableForwarding`), and reload sshd";
                ("mfsctl cannot query the MooseFS master", remedy.to_owned())
            } else {
                ("the MooseFS master does not answer", moosefs::MASTER_SILENT.fix_for_node(CLUSTER))
            };

            let fix = failover::outage_recovery_fix(report).unwrap_or(remedy);
            findings.add_with_fix(
                &moosefs::MASTER_SILENT,
                CLUSTER,
                format!("{problem}: {reason}"),
                expected,
                fix,
            );
        }
    }
}

/// Reports if the master runs another MooseFS release line than the inventory specifies.
pub fn check_master_release_line(report: &ClusterReport, findings: &mut Findings) {
    let Some(master_report) = report.master_report() else { return };
    let (major, line) = match report.version_line {
        VersionLine::V2 => (2, "2.0"),
        VersionLine::V3 => (3, "3.0"),
        VersionLine::V4 => (4, "4"),
    };
    let message = format!("the master runs MooseFS {}", master_report.version);
    if master_report.version.major == major {
        findings.add_ok(CLUSTER, message, format!("line {line}"));
    } else {
        let running_major = master_report.version.major;
        let edit_inventory = format!("set moosefs.version to {running_major} in the inventory");
        let fix = if running_major < major {
            format!("run `mfsctl upgrade all --to-version {line}`, or {edit_inventory}")
        } else {
            edit_inventory
        };
        let expected = format!("line {line}, as the inventory says");
        findings.add_with_fix(&moosefs::MASTER_LINE, CLUSTER, message, expected, fix);
    }
}
