//! `mfsctl node add` and `mfsctl disk add`: provision the node, update the masters, and wait until
//! the cluster uses the addition. The entry point is [`add_node_or_disk`].

use std::time::Duration;

use serde_json::json;

use super::{ScaleRequest, find_requested_node, print_scale_result};
use crate::cli::usage::NODE_ADD_TIP;
use crate::context::CommandContext;
use crate::engine::converge::PlaybookJob;
use crate::engine::run::{self, HostResults};
use crate::error::{Error, Result};
use crate::health::ClusterReport;
use crate::inventory::model::{Cluster, Node, NodeRole};
use crate::playbook;
use crate::playbook::plan::{self, ClusterPlan, PlanScope};
use crate::plural::format_count;
use crate::report;
use crate::step::config::fstab::is_same_mount_point;
use crate::step::moosefs::chunk_mounts;
use crate::step::moosefs::departure::{self, DepartureRequest};
use crate::step::{self, ClusterState, RunOptions};
use crate::workflow::access::{AccessConsent, ensure_nobody_is_locked_out};
use crate::workflow::change::{
    ensure_no_downgrade, ensure_no_refused_or_unknown_hosts, secret_replacement_warning,
};
use crate::workflow::copies::ensure_no_copy_loss;
use crate::workflow::inventory_copy::store_inventory_copy;
use crate::workflow::nodes::find_node_by_address;
use crate::workflow::observe::{start_operation_with_snapshot, take_snapshot_quietly};
use crate::workflow::operation::Operation;
use crate::workflow::outcome::unfinished_error;
use crate::workflow::vip_probe::ensure_changed_vip_is_free;
use crate::workflow::witnesses::{check_no_witness_abstains, wait_until_no_witness_abstains};

/// Maximum time for an added node or data directory to appear in the cluster.
const JOIN_TIMEOUT: Duration = Duration::from_secs(150);
/// Stages that run on the masters before the node is provisioned, so that its name resolves, and it
/// may connect and mount.
const MASTER_STAGES_BEFORE_NODE: &[&str] =
    &["names", "firewall", "master-config", "election", "serving"];
/// Stages that run on the masters after the node is provisioned, so that they can use it as a
/// witness and monitor it.
const MASTER_STAGES_AFTER_NODE: &[&str] = &["takeover", "election", "serving", "standby", "jobs"];
/// Stages that set up a data directory.
const DISK_STAGES: &[&str] = &["packages", "chunkservers"];

/// Returns the hosts and stages to provision, in order: the masters, the node and the masters
/// again, or only the node for a data directory.
fn provisioning_scopes(cluster: &Cluster, request: &ScaleRequest) -> Vec<PlanScope> {
    let node = [request.node.to_owned()];
    if request.disk.is_some() {
        return vec![PlanScope::for_hosts(node, DISK_STAGES)];
    }
    let masters = || cluster.names_with_role(NodeRole::Master);
    vec![
        PlanScope::for_hosts(masters(), MASTER_STAGES_BEFORE_NODE),
        PlanScope::for_hosts(node, &[]),
        PlanScope::for_hosts(masters(), MASTER_STAGES_AFTER_NODE),
    ]
}

/// Provisions the requested node or data directory after confirmation, and waits until the cluster
/// uses it. Cancels a started or completed removal of it first.
pub fn add_node_or_disk(context: &CommandContext, request: &ScaleRequest) -> Result<()> {
    let cluster = context.load_cluster()?;
    let is_unlisted = cluster.node(request.node).is_none()
        && find_node_by_address(&cluster, request.node).is_none();
    let node = find_requested_node(&cluster, request)
        .map_err(|error| if is_unlisted { error.hint(NODE_ADD_TIP) } else { error })?;
    let provision = playbook::load_embedded_playbook("provision")?;
    let (mut operation, mut observed) = start_operation_with_snapshot(
        context,
        &cluster,
        request.command_name,
        request.change.dry_run,
    )?;

    let (removal_to_cancel, options) =
        assume_removal_cancelled(request, node, &mut observed.state)?;
    let cancels_removal = removal_to_cancel.is_some();
    let scopes = provisioning_scopes(&cluster, request);
    let planned = |scope: &PlanScope| {
        plan::build_plan(&provision, &cluster, &observed.state, scope, &options)
    };
    let plans = scopes.iter().map(planned).collect::<Result<Vec<ClusterPlan>>>()?;
    check_addition_plans(&mut operation, request, node, &observed.state, &plans)?;

    let pending = find_join_problems(&observed.report, node, request.disk);
    let count = plans.iter().map(ClusterPlan::len).sum::<usize>() + usize::from(cancels_removal);
    let success_message = match request.disk {
        Some(path) => format!("{} uses {path}", node.name),
        None => format!("{} is part of the cluster, and seen by the master", node.name),
    };
    let adds_witness = request.disk.is_none() && cluster.ha.witnesses.contains(&node.name);
    if count == 0
        && pending.is_empty()
        && (!adds_witness
            || check_no_witness_abstains(&cluster.masters(), &mut operation.fleet).is_ok())
    {
        return print_scale_result(&operation, request, "nothing to do", &success_message, None);
    }

    print_addition_plans(&operation, request, node, &plans, cancels_removal);
    if request.change.dry_run {
        return Ok(());
    }

    if count > 0 {
        operation.confirm(request.change.yes, &format_count(count, "action"))?;
        operation.journal_start()?;
    }

    let mut results = HostResults::new();
    let outcome = apply_addition(
        &mut operation,
        scopes,
        removal_to_cancel,
        &options,
        observed.state,
        &mut results,
    );

    operation.journal_end(&results);
    let lines = run::format_stop_reasons(&results);
    if !lines.is_empty() || operation.interrupt.is_requested() {
        return Err(unfinished_error(&operation, &lines.join("\n")));
    }
    outcome?;
    store_inventory_copy(&mut operation);

    let observed = operation.wait_until(&success_message, JOIN_TIMEOUT, |operation, _| {
        let pending =
            find_join_problems(&take_snapshot_quietly(operation).report, node, request.disk);
        if pending.is_empty() { Ok(()) } else { Err(pending.join("; ")) }
    });
    observed.map_err(|reason| unfinished_error(&operation, &reason))?;
    if adds_witness {
        wait_until_no_witness_abstains(&mut operation, &cluster.masters())
            .map_err(|reason| unfinished_error(&operation, &reason))?;
    }
    print_scale_result(&operation, request, "done", &success_message, None)
}

/// Edits `state` as if a recorded removal of the node or disk were already cancelled. Returns the
/// request that cancels it, if there is one, and the options for provisioning.
fn assume_removal_cancelled(
    request: &ScaleRequest,
    node: &Node,
    state: &mut ClusterState,
) -> Result<(Option<DepartureRequest>, RunOptions)> {
    let leave = DepartureRequest {
        node: node.name.clone(),
        disk: request.disk.map(str::to_owned),
        target_stage: None,
    };
    let departure =
        step::facts_of(state, &node.name).map(departure::recorded_departures).unwrap_or_default();
    let cancels_removal = departure.stage(request.disk).is_some();

    if request.disk.is_some() && departure.stage(None).is_some() {
        return Err(Error::refused(format!(
            "{} and all its disks are being removed, or have been removed",
            node.name
        ))
        .hint(format!("to keep it: `mfsctl node add {}`", node.name)));
    }

    let mut options = RunOptions::default();
    if cancels_removal && let Some(Ok(facts)) = state.get_mut(&node.name) {
        let has_left = |path: &str| {
            request.disk.is_none_or(|disk| is_same_mount_point(disk, path))
                && departure.stage(request.disk) == Some(departure::DepartureStage::Left)
        };
        options.overwrite =
            chunk_mounts::overwrite_entries_for_readded_disks(node, facts, has_left);
        departure::apply_request_to_facts(facts, &leave);
    }
    Ok((cancels_removal.then_some(leave), options))
}

/// Refuses unsafe plans, and warns if they would replace secrets.
fn check_addition_plans(
    operation: &mut Operation,
    request: &ScaleRequest,
    node: &Node,
    state: &ClusterState,
    plans: &[ClusterPlan],
) -> Result<()> {
    let cluster = operation.cluster;
    let all: Vec<&ClusterPlan> = plans.iter().collect();
    ensure_no_downgrade(operation, state, &all)?;
    ensure_no_copy_loss(operation, state, &all, request.accepted_checks)?;

    let refused = ensure_no_refused_or_unknown_hosts(operation, &all);
    refused.map_err(|error| {
        unreachable_master_hint(cluster, plans, &node.name).into_iter().fold(error, Error::hint)
    })?;
    ensure_changed_vip_is_free(operation, state, &all)?;
    ensure_nobody_is_locked_out(operation, cluster, state, &all, &AccessConsent::default())?;

    if let Some(warning) = plans.iter().find_map(|plan| secret_replacement_warning(cluster, plan)) {
        operation.monitor.print_note(&warning);
    }
    Ok(())
}

/// Prints the plans, and in a dry run with JSON output also their document.
fn print_addition_plans(
    operation: &Operation,
    request: &ScaleRequest,
    node: &Node,
    plans: &[ClusterPlan],
    cancels_removal: bool,
) {
    for plan in plans.iter().filter(|p| !p.is_empty()) {
        report::print_message(operation.render_plan(plan, false).trim_end());
    }
    if cancels_removal {
        report::print_message(&format!("{}: cancel its removal", node.name));
    }

    if request.change.dry_run && operation.context.is_json() {
        let plans: Vec<_> =
            plans.iter().map(|p| report::plan::plan_json(p, false, &operation.masker)).collect();
        report::print_json(&json!({
            "node": node.name,
            "disk": request.disk,
            "taken_back": cancels_removal,
            "plans": plans,
        }));
    }
}

/// Returns a hint on how to provision `node_name` alone if one of `plans` has an unreachable
/// master, which may stay down for days.
fn unreachable_master_hint(
    cluster: &Cluster,
    plans: &[ClusterPlan],
    node_name: &str,
) -> Option<String> {
    let is_master = |node_name: &str| {
        cluster.node(node_name).is_some_and(|node| node.has_role(NodeRole::Master))
    };
    let unreachable = plans
        .iter()
        .flat_map(|plan| &plan.hosts)
        .find(|host| host.unknown.is_some() && is_master(&host.node))?;
    Some(format!(
        "if {} stays offline for now: `mfsctl provision --limit {node_name}` sets up {node_name} \
         alone; run `mfsctl provision` when that master is online",
        unreachable.node
    ))
}

/// Clears the removal marker if there is a `removal_to_cancel`, and then provisions each scope in
/// order. Adds the outcomes to `results`, and returns early with `Ok` once a host has stopped.
fn apply_addition(
    operation: &mut Operation,
    scopes: Vec<PlanScope>,
    removal_to_cancel: Option<DepartureRequest>,
    options: &RunOptions,
    mut state: ClusterState,
    results: &mut HostResults,
) -> Result<()> {
    let cluster = operation.cluster;
    if let Some(removal_to_cancel) = removal_to_cancel {
        let scope = PlanScope::for_hosts([removal_to_cancel.node.clone()], &["back"]);
        let options = RunOptions { departure: Some(removal_to_cancel), ..RunOptions::default() };
        let job = PlaybookJob::new(
            "leave",
            cluster,
            scope,
            options,
            take_snapshot_quietly(operation).state,
        )?;
        run::merge_results(results, operation.run_plan(&job.plan));
        if !run::all_succeeded(results) {
            return Ok(());
        }
        state = take_snapshot_quietly(operation).state;
    }

    for scope in scopes {
        state.extend(operation.observe_hosts(&scope.hosts_to_observe(cluster)));
        run::merge_results(
            results,
            operation.converge(PlaybookJob::new(
                "provision",
                cluster,
                scope,
                options.clone(),
                state.clone(),
            )?)?,
        );
        if !run::all_succeeded(results) {
            return Ok(());
        }
    }
    Ok(())
}

/// Returns a message for each service, data directory or mount of `node` that is not yet active in
/// the cluster. With `disk`, only the chunkserver and that directory are checked.
fn find_join_problems(report: &ClusterReport, node: &Node, disk: Option<&str>) -> Vec<String> {
    if report.master_report().is_none() {
        return vec!["the master does not answer".to_owned()];
    }
    let Some(view) = report.node(&node.name) else { return Vec::new() };
    let mut problems = Vec::new();
    if node.has_role(NodeRole::Chunkserver) {
        if !report.is_chunkserver_connected(view) {
            problems.push("the chunkserver is not connected".to_owned());
        }
        let is_in_use = |path: &str| {
            let found = view.disks.as_ref().and_then(|disks| disks.iter().find(|d| d.is_at(path)));
            found.is_some_and(|d| !d.marked_for_removal && !d.invalid && !d.damaged)
        };
        let expected =
            node.disks.iter().filter(|d| !d.mark.is_for_removal).map(|d| d.path.as_str());
        let unused = expected
            .filter(|p| disk.is_none_or(|requested| requested == p.trim_end_matches('/')))
            .filter(|p| !is_in_use(p));
        problems.extend(unused.map(|path| format!("the chunkserver does not use {path}")));
    }

    if disk.is_some() {
        return problems;
    }
    if node.has_role(NodeRole::Metalogger) && report.metalogger(view).is_none() {
        problems.push("the metalogger is not connected".to_owned());
    }

    problems.extend(
        view.mounts
            .iter()
            .filter(|m| m.mounted != Some(true))
            .map(|m| format!("{} is not mounted", m.path)),
    );
    problems
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::health::testing::healthy_report;
    use crate::step::testing::StepFixture;

    #[test]
    fn a_chunkserver_need_not_wait_for_a_master_that_is_off() {
        let mut world = StepFixture::new();
        let provision = playbook::load_embedded_playbook("provision").unwrap();
        let hint = |world: &StepFixture| {
            let scope = PlanScope::for_hosts(
                world.cluster.names_with_role(NodeRole::Master),
                MASTER_STAGES_BEFORE_NODE,
            );
            let plan = plan::build_plan(
                &provision,
                &world.cluster,
                &world.state,
                &scope,
                &RunOptions::default(),
            )
            .unwrap();
            unreachable_master_hint(&world.cluster, &[plan], "node3")
        };

        assert_eq!(hint(&world), None);
        world.state.insert("node2".to_owned(), Err("no route".to_owned()));
        assert!(
            hint(&world)
                .unwrap()
                .starts_with("if node2 stays offline for now: `mfsctl provision --limit node3`")
        );
    }

    #[test]
    fn a_damaged_disk_is_not_in_use() {
        let cluster = crate::step::testing::reference_cluster();
        let mut report = healthy_report();
        let node = cluster.node("node3").unwrap();
        assert!(find_join_problems(&report, node, Some("/mnt/mfs1")).is_empty());
        report.node_mut("node3").disks.as_mut().unwrap()[0].damaged = true;
        assert_eq!(
            find_join_problems(&report, node, Some("/mnt/mfs1")),
            ["the chunkserver does not use /mnt/mfs1"]
        );
    }
}
