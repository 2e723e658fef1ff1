//! The checks of a rolling reboot: whether a node may reboot ([`check_before_reboot`],
//! [`check_next_kernel`]), and whether the cluster has recovered ([`check_node_returned`],
//! [`check_cluster_recovered`]).

use std::collections::BTreeSet;

use super::catalogue::pair;
use super::ok_to_stop::{StopRequest, assess_stop};
use super::post_start::check_services_started;
use super::preflight::{
    CheckContext, CheckName, CheckResult, PreflightCheck, run_preflight_checks,
};
use super::{ClusterReport, Finding, Severity, evaluate_health};
use crate::fact::boot::BootFacts;
use crate::inventory::model::{Cluster, Node, NodeRole};

/// The checks that show that one master serves and the other could take over.
const MASTER_PAIR_CHECKS: &[PreflightCheck] = &[
    PreflightCheck::MasterAnswers,
    PreflightCheck::OneActive,
    PreflightCheck::ReplicationInSync,
    PreflightCheck::StandbyReady,
    PreflightCheck::TakeoverRuns,
];

/// The ids and subjects of the warnings and critical findings of a cluster.
pub type KnownProblems = BTreeSet<(String, String)>;

/// Returns whether `node` has no other role than that of a client.
pub fn is_only_client(node: &Node) -> bool {
    node.roles == BTreeSet::from([NodeRole::Client])
}

fn is_only_metalogger(cluster: &Cluster, node: &Node) -> bool {
    node.has_role(NodeRole::Metalogger)
        && cluster.nodes_with_role(NodeRole::Metalogger).count() == 1
}

/// Describes the protection that the cluster unavoidably lacks while `node` reboots. The operator
/// has to confirm it.
pub fn describe_unavoidable_risks(cluster: &Cluster, node: &Node) -> Vec<String> {
    let name = &node.name;
    let witnesses = &cluster.ha.witnesses;
    let mut risks = Vec::new();
    if witnesses.contains(name) && witnesses.len() <= 2 {
        risks.push(format!(
            "the witnesses have no quorum without {name}: if a master fails during its reboot, \
             clients wait"
        ));
    }
    if is_only_metalogger(cluster, node) {
        risks.push(format!(
            "{name} is the only metalogger: during its reboot, only the masters record changes"
        ));
    }
    risks
}

/// Evaluates the checks of `ok-to-stop` for `node` and, for a server, those of the master pair. An
/// active master passes, because a switchover precedes its reboot.
pub fn check_before_reboot(context: &CheckContext, node: &Node) -> Vec<CheckResult> {
    let mut checks = check_stop_and_master_pair(context, node);
    checks.retain(|check| match check.name {
        CheckName::Master => node.name != context.from.name,
        CheckName::MetaloggersLeft => !is_only_metalogger(context.cluster, node),
        _ => true,
    });
    checks
}

fn check_stop_and_master_pair(context: &CheckContext, node: &Node) -> Vec<CheckResult> {
    let mut checks = vec![check_reachable(context.report, node)];
    if !is_only_client(node) {
        checks.extend(run_preflight_checks(MASTER_PAIR_CHECKS, context));
    }
    checks.extend(
        assess_stop(
            context.cluster,
            context.report,
            &StopRequest::machines(&[node.name.clone()].into()),
        )
        .checks,
    );
    checks
}

/// Returns whether the failed `check`, one of `checks`, is expected to pass when a running
/// replication or resync has finished.
pub fn may_pass_by_waiting(check: &CheckResult, checks: &[CheckResult]) -> bool {
    let has_failed = |name| checks.iter().any(|other| other.name == name && !other.passed);
    match check.name {
        CheckName::Chunks | CheckName::ReplicationInSync => true,
        CheckName::ChunksLost | CheckName::Removal => has_failed(CheckName::Chunks),
        CheckName::StandbyReady | CheckName::Witnesses => has_failed(CheckName::ReplicationInSync),
        _ => false,
    }
}

fn check_reachable(report: &ClusterReport, node: &Node) -> CheckResult {
    let reason = report
        .node(&node.name)
        .and_then(|view| view.unreachable_reason.as_ref())
        .map(|reason| format!("{}: {reason}", node.name));
    CheckResult::from_faults(
        reason.as_slice(),
        "reachable",
        "an answer over SSH",
        "bring the node back, or name only the other nodes",
    )
    .with_name(CheckName::NodesReachable)
}

/// Checks that the next kernel of a master has DRBD, in the major version that runs now. The
/// metadata of 8 and 9 are incompatible. Returns `None` for any other node.
pub fn check_next_kernel(
    report: &ClusterReport,
    node: &Node,
    boot: &BootFacts,
) -> Option<CheckResult> {
    let master = report.with_role(NodeRole::Master).find(|view| view.name == node.name)?;
    let major = if master.facts.drbd.is_drbd9() == Some(true) { "9" } else { "8" };
    let name = &node.name;
    let kernel = &boot.next_kernel;
    let version = boot.next_drbd_version.as_deref();
    let module =
        version.map_or_else(|| "no DRBD module".to_owned(), |version| format!("DRBD {version}"));
    let next_major = version.and_then(|version| version.split('.').next());
    let fix = match next_major {
        Some("9") => "run `mfsctl upgrade drbd` first".to_owned(),
        _ => format!(
            "on {name}, install the module of DRBD {major} for kernel {kernel}, or remove that \
             kernel"
        ),
    };

    let measured = format!("{name} would boot kernel {kernel}, which has {module}");
    Some(
        CheckResult::new(next_major == Some(major), measured, format!("DRBD {major}"), fix)
            .with_name(CheckName::NextKernel),
    )
}

/// Checks that all services of `node` are up, and that its chunkserver has scanned its disks.
pub fn check_node_returned(report: &ClusterReport, node: &Node) -> Vec<CheckResult> {
    let mut checks = vec![check_reachable(report, node)];
    checks.extend(check_services_started(report, &[node.name.clone()].into(), &node.roles));
    let disks = report.node(&node.name).and_then(|view| view.disks.as_deref()).unwrap_or_default();
    let scanning: Vec<&str> =
        disks.iter().filter(|disk| disk.scanning).map(|disk| disk.path.as_str()).collect();
    let scanned = CheckResult::fail_if_any(
        "being scanned",
        &scanning,
        "all",
        "all disks scanned",
        "wait until the scan has finished",
    );
    checks.push(scanned.with_name(CheckName::DisksScanned));
    checks
}

/// Returns the cluster's current problems, so that a reboot does not wait for their end.
pub fn list_known_problems(report: &ClusterReport) -> KnownProblems {
    evaluate_health(report).iter().filter_map(problem_key).collect()
}

fn problem_key(finding: &Finding) -> Option<(String, String)> {
    finding
        .id
        .filter(|_| finding.severity > Severity::Notice)
        .map(|id| (id.to_owned(), finding.subject.clone()))
}

/// Checks that the redundancy that `node` provides is restored, and that the cluster has no
/// problems besides the `known` ones.
pub fn check_cluster_recovered(
    context: &CheckContext,
    node: &Node,
    known: &KnownProblems,
) -> Vec<CheckResult> {
    let mut checks = check_stop_and_master_pair(context, node);
    checks.retain(|check| {
        check.name == CheckName::Chunks
            || MASTER_PAIR_CHECKS.iter().any(|of_pair| check.name == (*of_pair).into())
    });
    checks.push(check_no_new_problems(context.report, known));
    checks
}

fn check_no_new_problems(report: &ClusterReport, known: &KnownProblems) -> CheckResult {
    // These last until the second master is updated too. The switchover checks that the versions
    // are compatible.
    let expected_ids = [pair::MASTER_PACKAGES_DIFFER.id, pair::DRBD_VERSIONS_DIFFER.id];
    let describe_if_new = |finding: &Finding| {
        let (id, subject) = problem_key(finding)
            .filter(|key| !known.contains(key) && !expected_ids.contains(&key.0.as_str()))?;
        Some(format!("{subject}: {} ({id})", finding.message))
    };
    let problems: Vec<String> =
        evaluate_health(report).iter().filter_map(describe_if_new).collect();
    CheckResult::from_faults(
        &problems,
        "none",
        "no new warning",
        "`mfsctl status` shows the remedy",
    )
    .with_name(CheckName::NoNewProblems)
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::health::testing::healthy_report;
    use crate::step::testing::reference_cluster;

    #[test]
    fn a_master_needs_the_running_major_version_of_drbd_in_its_next_kernel() {
        let cluster = reference_cluster();
        let mut report = healthy_report();
        for (running, next, passes) in [
            ("8.4.11", Some("8.4.12"), true),
            ("9.2.19", Some("9.3.3"), true),
            ("8.4.11", None, false),
            ("8.4.11", Some("9.3.3"), false),
            ("9.3.3", Some("8.4.11"), false),
        ] {
            report.facts_mut("node2").drbd.status.version = Some(running.to_owned());
            let boot =
                BootFacts { next_drbd_version: next.map(str::to_owned), ..BootFacts::default() };
            let check = |name| {
                check_next_kernel(&report, cluster.node(name).unwrap(), &boot)
                    .map(|check| check.passed)
            };
            assert_eq!(
                (check("node2"), check("node3")),
                (Some(passes), None),
                "{running} to {next:?}"
            );
        }
    }

    #[test]
    fn a_node_has_not_returned_while_it_is_unreachable_disconnected_or_scanning() {
        let cluster = reference_cluster();
        let failed_checks = |change: fn(&mut ClusterReport)| -> Vec<CheckName> {
            let mut report = healthy_report();
            change(&mut report);
            check_node_returned(&report, cluster.node("node3").unwrap())
                .iter()
                .filter(|check| !check.passed)
                .map(|check| check.name)
                .collect()
        };

        assert_eq!(failed_checks(|_| {}), []);
        assert_eq!(
            failed_checks(|report| report.make_unreachable("node3")),
            [CheckName::NodesReachable]
        );
        assert_eq!(
            failed_checks(|report| report.master_report_mut().chunkservers[0].connected = false),
            [CheckName::ChunkserversSeen]
        );
        assert_eq!(
            failed_checks(
                |report| report.node_mut("node3").disks.as_mut().unwrap()[0].scanning = true
            ),
            [CheckName::DisksScanned]
        );
    }

    #[test]
    fn only_a_problem_that_is_new_stops_the_reboots() {
        let mut report = healthy_report();
        report.node_mut("node3").disks.as_mut().unwrap()[0].damaged = true;
        let known = list_known_problems(&report);
        assert!(check_no_new_problems(&report, &known).passed);
        report.node_mut("node4").disks.as_mut().unwrap()[0].damaged = true;
        let check = check_no_new_problems(&report, &known);
        assert!(
            !check.passed
                && check.measured.starts_with("node4: ")
                && !check.measured.contains("node3"),
            "{check}"
        );
    }
}
