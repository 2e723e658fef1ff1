//! `mfsctl restart`: restarts services one at a time, and waits for each to come back. The entry
//! point is [`run_restart`].

use std::collections::{BTreeMap, BTreeSet};

use moosefs::protocol::MaintenanceMode;

use super::common::{self, ServiceCommand, finish_service_command};
use super::selection::ServiceSelection;
use super::{RestartArgs, StartArgs, StopArgs, start, stop};
use crate::cli::ChangeOptions;
use crate::context::CommandContext;
use crate::engine::act;
use crate::engine::converge::PlaybookJob;
use crate::engine::run::HostResult;
use crate::error::{Error, ErrorKind, Result};
use crate::health::ClusterReport;
use crate::health::ok_to_stop::{StopAssessment, StopSafety};
use crate::health::preflight::{CheckName, CheckResult};
use crate::inventory::daemon::MooseFsDaemon;
use crate::inventory::layout::high_availability::HA_SCRIPT;
use crate::inventory::model::{Cluster, NodeRole};
use crate::playbook;
use crate::playbook::plan;
use crate::plural::format_count;
use crate::report;
use crate::step::ha_agent::MASTER_RESTART_TIMEOUT;
use crate::step::{self, HostAction, RunOptions};
use crate::workflow::observe::{ClusterSnapshot, start_operation_with_snapshot, take_snapshot};
use crate::workflow::operation::Operation;
use crate::workflow::rolling_restart::{
    REPLICATION_STALL_TIMEOUT, transient_blockers, wait_until_stoppable,
};

/// Explains the effect of a restart of mfsmaster on clients.
const MASTER_RESTART_NOTE: &str = "clients wait until it has loaded its metadata, which can take \
                                   most of an hour with very many files";
/// The order of the roles. A service is restarted only after the services that it depends on.
const RESTART_ORDER: [NodeRole; 4] =
    [NodeRole::Master, NodeRole::Metalogger, NodeRole::Chunkserver, NodeRole::Client];

/// Runs `mfsctl restart`: restarts the selected services one at a time, and stops at the first one
/// that does not come back. Without a selection, it stops and then starts the whole cluster.
pub fn run_restart(context: &CommandContext, args: &RestartArgs) -> Result<()> {
    if args.what.is_empty() {
        return restart_whole_cluster(context, args);
    }
    let cluster = context.load_cluster()?;
    let selection = ServiceSelection::parse(&cluster, &args.what)?;
    common::validate_unsafe_flag(&selection, args.accept.as_deref())?;

    let (mut operation, service_checks) =
        start_operation_with_snapshot(context, &cluster, "restart", args.change.dry_run)?;
    common::find_skipped_nodes(
        ServiceCommand::Restart,
        &selection,
        &cluster,
        &service_checks.state,
        false,
    )?;
    common::ensure_restart_is_not_an_upgrade(&operation, &selection, &service_checks)?;

    let services = sort_left_stopped_first(
        list_services_to_restart(&cluster, &selection, &service_checks),
        &service_checks.report,
    );
    let note = |node: &str, role| match role {
        NodeRole::Master => format!(" ({MASTER_RESTART_NOTE})"),
        _ if is_service_stopped(&service_checks.report, node, role) => " (not running)".to_owned(),
        _ => String::new(),
    };
    let lines: String = services
        .iter()
        .map(|(node, role)| format!("\n{node}: {}{}", role.as_str(), note(node, *role)))
        .collect();

    if args.change.dry_run {
        report::record_planned_steps(&lines);
    }
    if !context.is_json() {
        report::print_message(&format!("one at a time:{lines}"));
    }

    ensure_each_can_stop(&mut operation, args, &selection, &services, &service_checks)?;
    if args.change.dry_run {
        if services.is_empty() {
            context.record_nothing_to_do();
        }
        return Ok(());
    }

    operation.confirm(
        args.change.yes,
        &format!(
            "restart {}: {}, one at a time",
            selection.name,
            format_count(services.len(), "service")
        ),
    )?;
    operation.journal_start()?;

    let mut results = BTreeMap::<String, HostResult>::new();
    let mut checks = Vec::new();
    let mut baseline = BTreeMap::new();
    let mut finished = 0;
    for (node, role) in &services {
        let attempt = restart_service(&mut operation, args, node, *role, &mut baseline);
        let (service_result, service_checks) =
            attempt.unwrap_or_else(|error| (failed_restart_result(error.message()), Vec::new()));
        let succeeded = service_result.stopped.is_none() && service_checks.iter().all(|c| c.passed);
        let host_result = results.entry(node.clone()).or_default();
        host_result.done.extend(service_result.done);
        host_result.stopped = service_result.stopped;
        checks = service_checks;
        finished += usize::from(succeeded);
        // Leave the remaining services alone, so that at most one is down.
        if !succeeded || operation.interrupt.is_requested() {
            break;
        }
    }

    let resume_hint =
        (services.len() > 1).then(|| format_resume_hint(&cluster, &selection, &services, finished));
    finish_service_command(
        &mut operation,
        ("restart", &selection.name),
        &results,
        &checks,
        resume_hint,
    )
}

/// Returns a hint on how to restart only the services after the first `finished` ones, because a
/// new restart knows nothing about this one.
///
/// A node's name selects all of its services, so no command is suggested if it would restart more
/// than the remaining ones.
fn format_resume_hint(
    cluster: &Cluster,
    selection: &ServiceSelection,
    services: &[(String, NodeRole)],
    finished: usize,
) -> String {
    let (done, remaining) = services.split_at(finished);
    let mut names: Vec<&str> = Vec::new();
    for (node, _) in remaining {
        if !names.contains(&node.as_str()) {
            names.push(node);
        }
    }

    let would_restart_more = |name: &&str| {
        done.iter().any(|(node, _)| node == name)
            || cluster.node(name).is_some_and(|node| !node.roles.is_subset(&selection.roles))
    };
    if names.is_empty() {
        return "all were restarted".to_owned();
    }
    if names.iter().any(would_restart_more) {
        return format!(
            "not restarted yet: {}; the same command would restart all of them again",
            names.join(", ")
        );
    }

    format!(
        "to restart only the rest: `mfsctl restart {}`; the same command would restart all of them \
         again",
        names.join(" ")
    )
}

/// Stops the whole cluster and starts it again. Only the stop asks for confirmation.
fn restart_whole_cluster(context: &CommandContext, args: &RestartArgs) -> Result<()> {
    let stop_args = StopArgs {
        what: Vec::new(),
        change: args.change,
        lazy: false,
        reason: "restart of the whole cluster".to_owned(),
        accept: args.accept.clone(),
        skip_unreachable: false,
    };
    stop::stop_services(context, &stop_args, ServiceCommand::Restart)?;
    if args.change.dry_run {
        let steps = "then: mfsctl start";
        report::print_message(steps);
        report::record_planned_steps(steps);
        return Ok(());
    }

    let change = ChangeOptions { dry_run: false, yes: true };
    start::run_start(
        context,
        &StartArgs { what: Vec::new(), change, skip_unreachable: false, accept: Vec::new() },
    )
}

/// Returns the selected services as pairs of node and role, in restart order. The standby master is
/// left out, because it runs no mfsmaster.
fn list_services_to_restart(
    cluster: &Cluster,
    selection: &ServiceSelection,
    snapshot: &ClusterSnapshot,
) -> Vec<(String, NodeRole)> {
    let has_service = |name: &str, role: NodeRole| {
        role != NodeRole::Master || step::is_primary(cluster, &snapshot.state, name)
    };
    let services_of_role = |role: NodeRole| {
        let nodes = cluster
            .nodes_with_role(role)
            .filter(move |n| selection.nodes.contains(&n.name) && has_service(&n.name, role));
        nodes.map(move |n| (n.name.clone(), role))
    };
    RESTART_ORDER
        .into_iter()
        .filter(|role| selection.roles.contains(role))
        .flat_map(services_of_role)
        .collect()
}

/// Returns whether an interrupted restart left this service stopped, as its marker on the node
/// shows, and it has not been put into maintenance since.
///
/// A service that an operator stopped has no marker, so the others are not restarted while it is
/// down.
fn was_left_stopped(report: &ClusterReport, node: &str, role: NodeRole) -> bool {
    let Some(view) = report.with_role(role).find(|view| view.name == node) else { return false };
    let (marker, in_maintenance) = match report.chunkservers_of(view).last() {
        Some(last) if role == NodeRole::Chunkserver => (
            last.definition.files().marker("restart"),
            last.entry.is_none_or(|entry| entry.maintenance == MaintenanceMode::On),
        ),
        _ if role == NodeRole::Metalogger => (MooseFsDaemon::Metalogger.restart_marker(), false),
        _ => return false,
    };

    let marked = view.local.as_ref().is_some_and(|local| local.pending_markers.contains(&marker));
    marked && !in_maintenance && is_service_stopped(report, node, role)
}

/// Sorts the services so that, within each role, those that an interrupted restart left stopped
/// come first. No other may be stopped until they are back.
fn sort_left_stopped_first(
    mut services: Vec<(String, NodeRole)>,
    report: &ClusterReport,
) -> Vec<(String, NodeRole)> {
    services.sort_by_key(|(node, role)| {
        (
            RESTART_ORDER.iter().position(|other| other == role),
            !was_left_stopped(report, node, *role),
        )
    });
    services
}

/// Returns the services that must be safe to stop before the restart begins. Masters are left out,
/// and so is every role with a service that was left stopped: its other services are checked once
/// that one is back.
fn services_to_check_first<'a>(
    services: &'a [(String, NodeRole)],
    report: &ClusterReport,
) -> Vec<&'a (String, NodeRole)> {
    let stopped: BTreeSet<NodeRole> = services
        .iter()
        .filter(|(node, role)| was_left_stopped(report, node, *role))
        .map(|(_, role)| *role)
        .collect();
    services
        .iter()
        .filter(|(_, role)| *role != NodeRole::Master && !stopped.contains(role))
        .collect()
}

/// Refuses unless each service from [`services_to_check_first`] can be stopped safely on its own in
/// the current state. `--unsafe` overrides failed safety checks.
fn ensure_each_can_stop(
    operation: &mut Operation,
    args: &RestartArgs,
    selection: &ServiceSelection,
    services: &[(String, NodeRole)],
    snapshot: &ClusterSnapshot,
) -> Result<()> {
    let playbook = playbook::load_embedded_playbook("stop")?;
    for (node, role) in services_to_check_first(services, &snapshot.report) {
        let single_service = ServiceSelection {
            name: selection.name.clone(),
            ..ServiceSelection::single_service(node, *role)
        };
        let scope = single_service.scope(stop::stop_stages, &BTreeSet::new());
        let options = stop::stop_run_options(snapshot, false, "restart");
        let plan =
            plan::build_plan(&playbook, operation.cluster, &snapshot.state, &scope, &options)?;
        let blockers = stop::collect_stop_blockers(
            operation,
            &playbook,
            &single_service,
            snapshot,
            &plan,
            false,
        );

        stop::ensure_safe_to_stop(
            operation.context,
            ServiceCommand::Restart,
            args.accept.as_deref(),
            &single_service,
            &blockers,
        )?;
    }
    Ok(())
}

/// Restarts one service once it is safe to stop, and waits until it is up. Returns the host's
/// result and the checks made after the start; mfsmaster is restarted in place and has no such
/// checks.
fn restart_service(
    operation: &mut Operation,
    args: &RestartArgs,
    node: &str,
    role: NodeRole,
    baseline: &mut BlockerBaseline,
) -> Result<(HostResult, Vec<CheckResult>)> {
    if role == NodeRole::Master {
        return Ok((restart_master_in_place(operation, node), Vec::new()));
    }
    let selection = ServiceSelection::single_service(node, role);
    let snapshot = wait_until_safe_to_stop(operation, args, node, role, baseline)?;
    let no_exclusions = BTreeSet::new();
    let mut options = stop::stop_run_options(&snapshot, false, "restart");
    if let Some(stopping) = &mut options.stop {
        stopping.is_restart = true;
    }

    let job = PlaybookJob::new(
        "stop",
        operation.cluster,
        selection.scope(stop::stop_stages, &no_exclusions),
        options,
        snapshot.state,
    )?;
    let mut result = operation.converge(job)?.remove(node).unwrap_or_default();

    // Start the service even if stopping it failed or the operator has interrupted, so that it is
    // not left down.
    let saved_interrupt = std::mem::take(&mut operation.interrupt);
    let current = take_snapshot(operation);
    let job = PlaybookJob::new(
        "start",
        operation.cluster,
        selection.scope(start::start_stages, &no_exclusions),
        RunOptions::default(),
        current.state,
    );

    let started = job.and_then(|job| operation.converge(job));
    operation.interrupt = saved_interrupt;
    let started = started?.remove(node).unwrap_or_default();
    result.done.extend(started.done);
    result.stopped = result.stopped.or(started.stopped);

    let checks = if result.stopped.is_none() {
        start::wait_until_started(operation, &selection)?
    } else {
        Vec::new()
    };
    Ok((result, checks))
}

/// For each role, the transient blockers that already existed before its first service was
/// restarted.
type BlockerBaseline = BTreeMap<NodeRole, BTreeSet<(CheckName, String)>>;

/// Returns the transient blockers that `--unsafe` accepts at the first service of a role. If that
/// service `is_stopped`, chunks that lack copies are not included, because starting it brings them
/// back.
fn baseline_blockers(
    assessment: &StopAssessment,
    is_stopped: bool,
) -> BTreeSet<(CheckName, String)> {
    transient_blockers(assessment)
        .into_iter()
        .filter(|reason| !(is_stopped && reason.0 == CheckName::Chunks))
        .collect()
}

/// Returns whether a service may be stopped now: it is safe, or `--unsafe` was given and all
/// transient blockers are in `baseline`.
///
/// Blockers that existed before the first restart were accepted with it and may never clear, as
/// when another chunkserver is dead.
fn can_proceed(
    assessment: &StopAssessment,
    is_unsafe_accepted: bool,
    baseline: &BTreeSet<(CheckName, String)>,
) -> bool {
    assessment.safety == StopSafety::Safe
        || (is_unsafe_accepted && transient_blockers(assessment).is_subset(baseline))
}

/// Returns whether a chunkserver or metalogger is known not to run, as after an interrupted
/// restart. It then only needs to be started, and its chunks lack copies until then.
fn is_service_stopped(report: &ClusterReport, node: &str, role: NodeRole) -> bool {
    report.node(node).is_some_and(|node| match role {
        NodeRole::Chunkserver => node.chunkserver_running == Some(false),
        NodeRole::Metalogger => node.metalogger_running == Some(false),
        NodeRole::Master | NodeRole::Client => false,
    })
}

/// Waits until the service can be stopped safely, because the previously restarted one may still be
/// recovering, and returns the last snapshot. Fails if waiting cannot help, progress stalls, or the
/// operator interrupts.
fn wait_until_safe_to_stop(
    operation: &mut Operation,
    args: &RestartArgs,
    node: &str,
    role: NodeRole,
    baseline: &mut BlockerBaseline,
) -> Result<ClusterSnapshot> {
    let may_stop = |assessment: &StopAssessment, report: &ClusterReport| {
        let is_stopped = is_service_stopped(report, node, role);
        let role_baseline =
            baseline.entry(role).or_insert_with(|| baseline_blockers(assessment, is_stopped));
        is_stopped || can_proceed(assessment, args.accept.is_some(), role_baseline)
    };

    wait_until_stoppable(operation, node, role, REPLICATION_STALL_TIMEOUT, may_stop).map_err(
        |failed_checks| {
            let message = format!(
                "{node} cannot be stopped safely now; it and the rest were not restarted\n{}",
                failed_checks.join("\n")
            );
            Error::new(ErrorKind::Incomplete, message)
        },
    )
}

/// Restarts mfsmaster on the active master `node` with `mfs-ha restart-master`, without a failover.
fn restart_master_in_place(operation: &mut Operation, node: &str) -> HostResult {
    operation.monitor.print_note(&format!("{node}: mfsmaster restarts; {MASTER_RESTART_NOTE}"));
    let action = HostAction::run(
        "restart mfsmaster in place, without a failover",
        [HA_SCRIPT, "restart-master"],
    )
    .with_timeout(MASTER_RESTART_TIMEOUT);
    let interrupt = &operation.interrupt;
    let result = operation.fleet.with_slot(node, |slot| {
        let Some(transport) = slot.transport() else {
            return failed_restart_result(format!("{node}: the connection is lost"));
        };
        match act::execute_action(&action, transport, interrupt, &|_| {}) {
            Ok(_) => HostResult::done(vec![("master".to_owned(), action.title.clone())]),
            Err(error) => failed_restart_result(format!("{}: {error}", action.title)),
        }
    });
    result.unwrap_or_else(|| failed_restart_result(format!("{node}: no such node")))
}

/// Returns the result of a host whose restart failed for `reason`.
fn failed_restart_result(reason: String) -> HostResult {
    HostResult::failed("restart", reason)
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::health::ok_to_stop::StopImpact;
    use crate::health::testing::healthy_report;
    use crate::workflow::rolling_restart::may_clear_by_waiting;

    #[test]
    fn service_counts_as_stopped_only_if_known_not_to_run() {
        let mut report = healthy_report();
        assert!(
            !is_service_stopped(&report, "node3", NodeRole::Chunkserver)
                && !is_service_stopped(&report, "node2", NodeRole::Metalogger)
        );
        report.node_mut("node3").chunkserver_running = Some(false);
        report.node_mut("node2").metalogger_running = Some(false);
        assert!(
            is_service_stopped(&report, "node3", NodeRole::Chunkserver)
                && is_service_stopped(&report, "node2", NodeRole::Metalogger)
        );
        assert!(!is_service_stopped(&report, "node4", NodeRole::Chunkserver), "another one runs");
        report.node_mut("node3").chunkserver_running = None;
        assert!(!is_service_stopped(&report, "node3", NodeRole::Chunkserver), "it is not known");
    }

    /// The earlier restart was killed while the second of three chunkservers was stopped.
    #[test]
    fn service_left_stopped_comes_first_and_does_not_block_the_restart() {
        let mut report = healthy_report();
        let all = ["node3", "node4", "node5"]
            .map(|node| (node.to_owned(), NodeRole::Chunkserver))
            .to_vec();
        let order = |report: &ClusterReport| -> Vec<String> {
            sort_left_stopped_first(all.clone(), report).into_iter().map(|(node, _)| node).collect()
        };
        assert_eq!(
            (order(&report), services_to_check_first(&all, &report).len()),
            (vec!["node3".to_owned(), "node4".to_owned(), "node5".to_owned()], 3)
        );

        report.node_mut("node4").chunkserver_running = Some(false);
        report.master_report_mut().chunkservers[1].connected = false;
        report.master_report_mut().chunkservers[1].maintenance = MaintenanceMode::Temporary(None);
        assert_eq!(
            (order(&report)[0].as_str(), services_to_check_first(&all, &report).len()),
            ("node3", 3),
            "`mfsctl stop` leaves no mark"
        );

        report
            .node_mut("node4")
            .local
            .as_mut()
            .unwrap()
            .pending_markers
            .insert("moosefs-chunkserver:restart".to_owned());
        assert_eq!(
            (order(&report), services_to_check_first(&all, &report).len()),
            (vec!["node4".to_owned(), "node3".to_owned(), "node5".to_owned()], 0)
        );

        report.master_report_mut().chunkservers[1].maintenance = MaintenanceMode::On;
        assert_eq!(
            (order(&report)[0].as_str(), services_to_check_first(&all, &report).len()),
            ("node3", 3),
            "somebody works there"
        );
    }

    #[test]
    fn resume_hint_names_the_remaining_nodes() {
        let cluster = crate::step::testing::reference_cluster();
        let hint = |words: &[&str], nodes: &[&str], role: NodeRole, finished: usize| {
            let selection = ServiceSelection::parse(
                &cluster,
                &words.iter().map(|w| (*w).to_owned()).collect::<Vec<_>>(),
            )
            .unwrap();
            format_resume_hint(
                &cluster,
                &selection,
                &nodes.iter().map(|node| ((*node).to_owned(), role)).collect::<Vec<_>>(),
                finished,
            )
        };

        let servers = ["node3", "node4", "node5"];
        assert!(
            hint(&["chunkservers"], &servers, NodeRole::Chunkserver, 1)
                .contains("`mfsctl restart node4 node5`")
        );
        assert_eq!(
            hint(&["chunkservers"], &servers, NodeRole::Chunkserver, 3),
            "all were restarted"
        );

        // Naming the node would restart mfsmaster there too.
        let loggers = hint(&["metaloggers"], &["node1", "node2"], NodeRole::Metalogger, 1);
        assert!(
            loggers.starts_with("not restarted yet: node2;") && !loggers.contains('`'),
            "{loggers}"
        );

        // Each node has two services, and the first of each has been restarted.
        let services = [
            ("node1", NodeRole::Metalogger),
            ("node2", NodeRole::Metalogger),
            ("node1", NodeRole::Client),
            ("node2", NodeRole::Client),
        ];
        let services = services.map(|(node, role)| (node.to_owned(), role));
        let selection =
            ServiceSelection::parse(&cluster, &["node1".to_owned(), "node2".to_owned()]).unwrap();
        assert!(
            format_resume_hint(&cluster, &selection, &services, 2)
                .starts_with("not restarted yet: node1, node2;")
        );
        assert!(
            format_resume_hint(&cluster, &selection, &services, 0)
                .contains("`mfsctl restart node1 node2`")
        );
    }

    #[test]
    fn restart_waits_for_new_blockers_but_not_for_accepted_ones() {
        let blocked_by = |name, measured: &str| {
            let reason =
                CheckResult { name, measured: measured.to_owned(), ..CheckResult::default() };
            StopAssessment {
                nodes: Vec::new(),
                safety: StopSafety::Unsafe,
                checks: vec![reason],
                impact: StopImpact::default(),
            }
        };

        let dead = blocked_by(CheckName::OtherChunkservers, "not connected: d");
        let more = blocked_by(CheckName::OtherChunkservers, "not connected: a, d");
        let baseline = transient_blockers(&dead);
        assert!(
            can_proceed(&dead, true, &baseline)
                && !can_proceed(&more, true, &baseline)
                && !can_proceed(&dead, false, &baseline)
        );

        let chunks = |endangered: u32, under_goal: u32| {
            let at_risk = format!("0 missing, {endangered} endangered");
            let mut assessment =
                blocked_by(CheckName::Chunks, &format!("{at_risk}, {under_goal} under goal"));
            assessment.checks[0].stable_measurement = Some(at_risk);
            assessment
        };
        let lacking = chunks(0, 9);
        assert!(
            can_proceed(&lacking, true, &baseline_blockers(&lacking, false))
                && !can_proceed(&lacking, true, &baseline_blockers(&lacking, true)),
            "its start heals them"
        );

        let proceeds =
            |assessment| can_proceed(&assessment, true, &baseline_blockers(&lacking, false));
        assert!(proceeds(chunks(0, 12)), "clients go on writing");
        assert!(
            !proceeds(chunks(1, 9))
                && !proceeds(blocked_by(CheckName::Chunks, "the master is still counting chunks"))
        );

        let single = blocked_by(CheckName::ChunksLost, "1 to 3 chunks");
        assert!(can_proceed(&single, true, &baseline) && !can_proceed(&single, false, &baseline));
        assert!(
            may_clear_by_waiting(&dead)
                && may_clear_by_waiting(&blocked_by(
                    CheckName::Removal,
                    "being emptied: c (9 chunks)"
                ))
                && !may_clear_by_waiting(&single)
        );
    }
}
