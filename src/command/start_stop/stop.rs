//! `mfsctl stop`: stops services in the safe order, unless that endangers data or interrupts
//! clients. The entry point is [`stop_services`].

use serde_json::{Value, json};

use super::StopArgs;
use super::busy::find_busy_mounts;
use super::common::{self, ServiceCommand, finish_service_command};
use super::selection::ServiceSelection;
use crate::context::CommandContext;
use crate::engine::converge::PlaybookJob;
use crate::engine::run::all_succeeded;
use crate::error::{Error, Result};
use crate::fact::cluster::is_waiting_for_quorum;
use crate::health::ok_to_stop::{self, StopAssessment, StopRequest, StopSafety};
use crate::health::preflight::{CheckName, CheckResult};
use crate::inventory::model::{Cluster, NodeRole};
use crate::playbook::plan::{ClusterPlan, HostPlan};
use crate::playbook::{self, Playbook};
use crate::plural::format_count;
use crate::report;
use crate::step::lifecycle::start_stop::StopOptions;
use crate::step::{self, RunOptions};
use crate::workflow::change;
use crate::workflow::observe::{ClusterSnapshot, start_operation_with_snapshot, take_snapshot};
use crate::workflow::operation::{self, Operation};
use crate::workflow::shared_chunks::count_shared_chunks;
use crate::workflow::switchover::SwitchoverDirection;

/// The results of all checks that can prevent a stop.
#[derive(Default)]
pub struct StopBlockers {
    /// The playbook's preflight results, if the stop ends the active mfsmaster.
    preflight: Vec<CheckResult>,
    /// The `ok-to-stop` assessment, unless the whole cluster is stopped.
    assessment: Option<StopAssessment>,
    busy_mounts: Vec<String>,
    /// The active master, if it would be stopped without its peer.
    lone_active_master: Option<String>,
}

/// Returns the stages of the `stop` playbook that stop the service of `role`.
pub fn stop_stages(role: NodeRole) -> &'static [&'static str] {
    match role {
        NodeRole::Master => &["standby", "master"],
        NodeRole::Metalogger => &["metaloggers"],
        NodeRole::Chunkserver => &["chunkservers"],
        NodeRole::Client => &["clients"],
    }
}

/// Returns the run options for the `stop` playbook, with the master's current metadata version.
/// `reason` is shown in the status, and `lazy` detaches mounts that are in use.
pub fn stop_run_options(snapshot: &ClusterSnapshot, lazy: bool, reason: &str) -> RunOptions {
    let version = snapshot.report.master_report().map_or(0, |t| t.info.metadata_version);
    let stopping = StopOptions {
        lazy,
        reason: reason.to_owned(),
        metadata_version: version,
        is_restart: false,
    };
    RunOptions {
        stop: Some(stopping),
        operator: operation::operator_identity(),
        ..RunOptions::default()
    }
}

/// Stops the selected services after safety checks and confirmation. This is all of `mfsctl stop`,
/// and the first half of a restart of the whole cluster; `command` specifies which.
pub fn stop_services(
    context: &CommandContext,
    args: &StopArgs,
    command: ServiceCommand,
) -> Result<()> {
    let cluster = context.load_cluster()?;
    let selection = ServiceSelection::parse(&cluster, &args.what)?;
    common::validate_unsafe_flag(&selection, args.accept.as_deref())?;
    let playbook = playbook::load_embedded_playbook("stop")?;
    let (mut operation, snapshot) =
        start_operation_with_snapshot(context, &cluster, "stop", args.change.dry_run)?;
    let excluded_nodes = common::find_skipped_nodes(
        command,
        &selection,
        &cluster,
        &snapshot.state,
        args.skip_unreachable,
    )?;

    if command == ServiceCommand::Restart {
        common::ensure_restart_is_not_an_upgrade(&operation, &selection, &snapshot)?;
    }
    let options = stop_run_options(&snapshot, args.lazy, &args.reason);
    let job = PlaybookJob::new(
        "stop",
        &cluster,
        selection.scope(stop_stages, &excluded_nodes),
        options,
        snapshot.state.clone(),
    )?;

    let blockers = collect_stop_blockers(
        &mut operation,
        &playbook,
        &selection,
        &snapshot,
        &job.plan,
        args.lazy,
    );
    if args.change.dry_run {
        let StopBlockers { preflight, assessment, busy_mounts, .. } = &blockers;
        let safe = assessment.as_ref().is_none_or(|j| j.safety == StopSafety::Safe);
        let document = |plan: Value| {
            json!({
                "gates": preflight,
                "safe": safe,
                "ok_to_stop": assessment,
                "busy": busy_mounts,
                "plan": plan,
            })
        };
        change::print_preview(&operation, preflight, &job.plan, false, document);
    }

    ensure_safe_to_stop(context, command, args.accept.as_deref(), &selection, &blockers)?;
    if args.change.dry_run {
        if command == ServiceCommand::Stop && job.plan.is_empty() {
            context.record_nothing_to_do();
        }
        return Ok(());
    }

    // A master that waits for a quorum cannot save its metadata, so there is no save to verify.
    let master_stop =
        direction_if_master_stops(&cluster, &snapshot, &job.plan).filter(|direction| {
            !is_waiting_for_quorum(&cluster, &snapshot.state, &direction.from.name)
        });
    let question = format!("stop {}: {}", selection.name, format_count(job.plan.len(), "action"));
    let results =
        change::confirm_and_apply(&mut operation, job, false, args.change.yes, &question)?;
    let mut checks = Vec::new();
    if let Some(direction) = master_stop.filter(|_| all_succeeded(&results)) {
        checks = direction.run_verification_checks(
            &playbook.verify,
            &snapshot,
            &take_snapshot(&mut operation),
        );
    }
    finish_service_command(&mut operation, ("stop", &selection.name), &results, &checks, None)
}

/// Returns the direction from the active master to its peer if `plan` stops the active mfsmaster,
/// and otherwise `None`.
fn direction_if_master_stops<'a>(
    cluster: &'a Cluster,
    snapshot: &ClusterSnapshot,
    plan: &ClusterPlan,
) -> Option<SwitchoverDirection<'a>> {
    let direction = SwitchoverDirection::from_active(cluster, &snapshot.state);
    let acts = |host: &HostPlan| {
        host.stages.iter().any(|s| s.id == "master" && host.actions().next().is_some())
    };
    let stops = step::is_primary(cluster, &snapshot.state, &direction.from.name)
        && plan.host(&direction.from.name).is_some_and(acts);
    stops.then_some(direction)
}

/// Runs every check that can prevent the stop: the preflight checks, the `ok-to-stop` assessment,
/// and the search for busy mounts. Runs none if `plan` is empty.
pub fn collect_stop_blockers(
    operation: &mut Operation,
    playbook: &Playbook,
    selection: &ServiceSelection,
    snapshot: &ClusterSnapshot,
    plan: &ClusterPlan,
    lazy: bool,
) -> StopBlockers {
    let cluster = operation.cluster;
    let mut blockers = StopBlockers::default();
    if plan.is_empty() {
        return blockers;
    }

    let master_stop = direction_if_master_stops(cluster, snapshot, plan);
    if let Some(direction) = master_stop {
        blockers.preflight = direction.run_preflight_checks(&playbook.gates, snapshot);
    }
    if !selection.is_whole_cluster {
        let peer_keeps_running =
            cluster.nodes_with_role(NodeRole::Master).any(|n| !selection.nodes.contains(&n.name));
        // A master that waits for a quorum serves no client, and cannot switch over.
        blockers.lone_active_master = master_stop
            .filter(|_| peer_keeps_running)
            .map(|direction| direction.from.name.clone())
            .filter(|name| !is_waiting_for_quorum(cluster, &snapshot.state, name));

        let mut report = snapshot.report.clone();
        if selection.roles.contains(&NodeRole::Chunkserver) {
            count_shared_chunks(&mut operation.fleet, &mut report, &selection.nodes);
        }
        let assessment = ok_to_stop::assess_stop(
            cluster,
            &report,
            &StopRequest::services(&selection.nodes, selection.roles.iter().copied()),
        );
        // The users of a mount are determined on the client itself, below.
        blockers.assessment = Some(assessment.without_check(CheckName::Clients));
    }

    if selection.roles.contains(&NodeRole::Client) && !lazy {
        blockers.busy_mounts = find_busy_mounts(operation, &selection.nodes, &snapshot.state);
    }
    blockers
}

/// Refuses if `blockers` forbid the stop, and lists the reasons.
///
/// `--unsafe` turns failed checks into a warning. It overrides neither busy mounts nor stopping the
/// active master without its peer.
pub fn ensure_safe_to_stop(
    context: &CommandContext,
    command: ServiceCommand,
    unsafe_value: Option<&str>,
    selection: &ServiceSelection,
    blockers: &StopBlockers,
) -> Result<()> {
    if let Some(active) = &blockers.lone_active_master {
        let error =
            Error::refused(format!("{active} is active, and the other master would take over"));
        return Err(
            error.hint(format!("first switch over with `mfsctl switchover`; then stop {active}"))
        );
    }

    if !blockers.busy_mounts.is_empty() {
        let message = format!("mounts are in use\n{}", blockers.busy_mounts.join("\n"));
        return Err(Error::refused(message).hint(match command {
            ServiceCommand::Restart => {
                "stop these processes, or detach the mounts: `mfsctl client umount NODE --lazy`; \
                 then run this again"
            }
            _ => "stop these processes, or detach the mounts with --lazy",
        }));
    }

    let failed_preflight = blockers.preflight.iter().filter(|g| !g.passed);
    let failed: Vec<&CheckResult> = failed_preflight
        .chain(blockers.assessment.iter().flat_map(StopAssessment::failed_checks))
        .collect();
    if failed.is_empty() {
        return Ok(());
    }

    let lines: String = failed.iter().map(|check| format!("\n{check}")).collect();
    if unsafe_value.is_some() {
        report::print_message(&format!("continuing although it is not safe:{lines}"));
        return Ok(());
    }
    if let Some(assessment) = blockers.assessment.as_ref().filter(|_| !context.is_json()) {
        report::print_message(
            report::ok_to_stop::render_stop_assessment(
                assessment,
                context.is_verbose(),
                context.color,
            )
            .trim_end(),
        );
    }

    let error = failed
        .iter()
        .fold(Error::refused(lines), |error, a| error.hint(format!("{}: {}", a.name, a.fix)));
    Err(error.hint(format!("to do it anyway: --unsafe {}", selection.name)))
}
