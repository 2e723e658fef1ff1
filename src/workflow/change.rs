//! The phase of a change before anything is touched: refusing unsafe plans, showing the plan, and
//! obtaining confirmation. Start with [`confirm_and_apply`].

use serde_json::Value;

use crate::engine::converge::PlaybookJob;
use crate::engine::run::HostResults;
use crate::error::{Error, ErrorKind, Result, quote_if_needed};
use crate::fact::cluster::is_waiting_for_quorum;
use crate::health::preflight::{CheckName, CheckResult};
use crate::health::quorum_wait::QUORUM_WAIT_FIX;
use crate::inventory::layout::SIGNATURE;
use crate::inventory::layout::high_availability::{
    KEEPALIVED_CONF, WITNESS_CONF, drbd_resource_file,
};
use crate::inventory::layout::moosefs::{EXPORTS_CFG, MASTER_CFG, MOUNTS_DIR};
use crate::inventory::model::{Cluster, NodeRole};
use crate::playbook::plan::{ClusterPlan, HostPlan};
use crate::plural::format_count;
use crate::report;
use crate::step::config::file::ManagedFile;
use crate::step::ha_agent::installation;
use crate::step::lifecycle::removal;
use crate::step::moosefs::exports::replaces_export_password;
use crate::step::{ClusterState, facts_of};
use crate::workflow::operation::Operation;

/// Prints the preflight results and the plan of a dry run. In JSON mode it prints the document that
/// `build_document` makes from the plan instead.
pub fn print_preview(
    operation: &Operation,
    checks: &[CheckResult],
    plan: &ClusterPlan,
    diff: bool,
    build_document: impl FnOnce(Value) -> Value,
) {
    if operation.context.is_json() {
        let plan_json = report::plan::plan_json(plan, diff, &operation.masker);
        return report::print_json(&build_document(plan_json));
    }

    if !checks.is_empty() {
        report::print_data(&render_preflight_results(operation, checks));
    }
    report::print_data(&operation.render_plan(plan, diff));
}

/// Prints the plan of a command that has no other work, without running it. Returns an error if a
/// host would refuse it or could not be reached.
pub fn report_dry_run(operation: &Operation, plan: &ClusterPlan, diff: bool) -> Result<()> {
    if plan.is_empty() {
        operation.context.record_nothing_to_do();
    }
    report_partial_dry_run(operation, plan, diff)
}

/// Prints a plan like [`report_dry_run`], for a command that changes something even if the plan is
/// empty.
pub fn report_partial_dry_run(operation: &Operation, plan: &ClusterPlan, diff: bool) -> Result<()> {
    print_preview(operation, &[], plan, diff, |plan| plan);
    ensure_plan_would_run(operation, plan)
}

/// Returns the error with which a dry run ends if a host would refuse the plan or could not be
/// reached.
pub fn ensure_plan_would_run(operation: &Operation, plan: &ClusterPlan) -> Result<()> {
    let refused = plan.hosts.iter().filter(|host| host.first_refusal().is_some()).count();
    let unknown: Vec<&str> = plan
        .hosts
        .iter()
        .filter(|host| host.unknown.is_some())
        .map(|host| host.node.as_str())
        .collect();

    let error = if refused > 0 {
        let message = format!("{} would be refused", format_count(refused, "host"));
        Error::new(ErrorKind::Refused, message).nothing_changed()
    } else if !unknown.is_empty() {
        let message = format!("{} could not be reached", format_count(unknown.len(), "host"));
        Error::new(ErrorKind::Incomplete, message)
    } else {
        return Ok(());
    };
    Err(error.with_hints(operation.monitor.hints_for(unknown.into_iter())))
}

/// Shows the plan, prompts for confirmation unless `yes` is set, and writes the start of the run to
/// the journal. Does nothing if the plan has no actions.
pub fn confirm_and_begin(
    operation: &mut Operation,
    plan: &ClusterPlan,
    diff: bool,
    yes: bool,
    prompt: &str,
) -> Result<()> {
    if plan.is_empty() {
        return Ok(());
    }
    confirm_plan(operation, plan, diff, yes, prompt)
}

/// Shows the plan, asks the operator to confirm it, and records the beginning of the run. It asks
/// even if the plan is empty.
pub fn confirm_plan(
    operation: &mut Operation,
    plan: &ClusterPlan,
    diff: bool,
    yes: bool,
    prompt: &str,
) -> Result<()> {
    report::print_message(&operation.render_plan(plan, diff));
    operation.confirm(yes, prompt)?;
    operation.journal_start()
}

/// Asks the operator to confirm the job's plan, unless it is empty, and applies it until the hosts
/// have converged or can go no further. Returns the result of each host.
pub fn confirm_and_apply(
    operation: &mut Operation,
    job: PlaybookJob,
    diff: bool,
    yes: bool,
    prompt: &str,
) -> Result<HostResults> {
    confirm_and_begin(operation, &job.plan, diff, yes, prompt)?;
    operation.converge(job)
}

/// Formats the size of a plan: `12 actions on 3 hosts`.
pub fn format_plan_size(plan: &ClusterPlan) -> String {
    let busy = plan.hosts.iter().filter(|host| host.actions().next().is_some()).count();
    format!("{} on {}", format_count(plan.len(), "action"), format_count(busy, "host"))
}

/// Describes the refusal in a host's plan and its remedy, or returns `None` if no step refuses.
pub fn describe_refusal(host: &HostPlan) -> Option<String> {
    let (_, step, refusal) = host.first_refusal()?;
    Some(format!("{}: {step}: {}\n  fix: {}", host.node, refusal.found, refusal.fix))
}

/// Refuses the change if, in any of the plans, a host refuses a step or its state is not known.
pub fn ensure_no_refused_or_unknown_hosts(
    operation: &Operation,
    plans: &[&ClusterPlan],
) -> Result<()> {
    let describe_obstacle = |host: &HostPlan| match &host.unknown {
        Some(reason) => Some(format!("{}: not known: {reason}", host.node)),
        None => describe_refusal(host),
    };
    let hosts = plans.iter().flat_map(|plan| &plan.hosts);
    refuse_for_reasons(operation, hosts.filter_map(describe_obstacle).collect())
}

/// Refuses the change if a master refuses a step, since everything else depends on the masters, or
/// if a host refuses and the plan has no actions at all. Other refusals let the run proceed.
pub fn ensure_no_blocking_refusal(operation: &Operation, plan: &ClusterPlan) -> Result<()> {
    let masters = operation.cluster.names_with_role(NodeRole::Master);
    let master_refuses = plan
        .hosts
        .iter()
        .any(|host| host.first_refusal().is_some() && masters.contains(&host.node));
    if master_refuses || plan.is_empty() { ensure_no_refusal(operation, plan) } else { Ok(()) }
}

/// Refuses the change if any host refuses a step.
pub fn ensure_no_refusal(operation: &Operation, plan: &ClusterPlan) -> Result<()> {
    refuse_for_reasons(operation, plan.hosts.iter().filter_map(describe_refusal).collect())
}

/// Refuses the change if a master waits for a quorum, because its volume cannot be accessed.
pub fn ensure_no_quorum_wait(cluster: &Cluster, state: &ClusterState) -> Result<()> {
    for master in cluster.masters() {
        if is_waiting_for_quorum(cluster, state, &master.name) {
            let message = format!("{} has lost its peer and waits for a quorum", master.name);
            return Err(Error::refused(message).hint(QUORUM_WAIT_FIX));
        }
    }
    Ok(())
}

/// Refuses a non-empty change if a newer mfsctl provisioned the cluster. This version would restore
/// older files, with defects that have been fixed since.
pub fn ensure_no_downgrade(
    operation: &Operation,
    state: &ClusterState,
    plans: &[&ClusterPlan],
) -> Result<()> {
    let names = operation.cluster.nodes.iter().map(|node| node.name.as_str());
    let newer: Vec<&str> = names
        .filter(|name| facts_of(state, name).is_some_and(installation::has_newer_scripts))
        .collect();
    if newer.is_empty() || plans.iter().all(|plan| plan.is_empty()) {
        return Ok(());
    }

    let reachable_master = operation
        .cluster
        .nodes_with_role(NodeRole::Master)
        .find(|master| facts_of(state, &master.name).is_some());
    let journal_node = reachable_master.map_or("NODE", |master| master.name.as_str());

    let message =
        format!("this mfsctl is older than the one that provisioned {}", newer.join(", "));
    let upgrade_hint = format!(
        "use that version or a newer one: `mfsctl history --from {journal_node}` shows who ran it, \
         and on which control node"
    );
    let downgrade_hint =
        "to downgrade the nodes to this version's older files: `mfsctl provision --accept-older`";
    Err(Error::refused(message).hint(upgrade_hint).hint(downgrade_hint))
}

/// Returns a refusal that lists `reasons` with secrets masked, or `Ok` if there are none.
fn refuse_for_reasons(operation: &Operation, reasons: Vec<String>) -> Result<()> {
    if reasons.is_empty() {
        return Ok(());
    }
    Err(Error::refused(operation.masker.mask(&format!("\n{}", reasons.join("\n")))))
}

/// Parses the values of `--accept`. Rejects any that does not name a preflight check in
/// `skippable`.
pub fn parse_accepted_checks(values: &[String], skippable: &[CheckName]) -> Result<Vec<CheckName>> {
    let parse = |text: &String| {
        skippable.iter().copied().find(|name| name.as_str() == text).ok_or_else(|| {
            let names: Vec<&str> = skippable.iter().map(|name| name.as_str()).collect();
            Error::input(format!(
                "--accept {}: this preflight check cannot be skipped",
                quote_if_needed(text)
            ))
            .hint(format!("you can skip only {}", names.join(", ")))
        })
    };
    values.iter().map(parse).collect()
}

/// Prints the results of the preflight checks on standard error, except in JSON mode.
pub fn print_preflight_results(operation: &Operation, checks: &[CheckResult]) {
    if !operation.context.is_json() && !checks.is_empty() {
        report::print_message(render_preflight_results(operation, checks).trim_end());
    }
}

/// Renders the results of the preflight checks with the run's verbosity and colors.
pub fn render_preflight_results(operation: &Operation, checks: &[CheckResult]) -> String {
    let context = operation.context;
    let is_verbose = context.is_verbose();
    report::preflight::render_check_results("Preflight checks", checks, is_verbose, context.color)
}

/// Refuses the change if a preflight check failed that is not in `accepted`.
pub fn ensure_preflight_passed(
    operation: &Operation,
    checks: &[CheckResult],
    accepted: &[CheckName],
) -> Result<()> {
    let failed: Vec<&CheckResult> =
        checks.iter().filter(|check| !check.passed && !accepted.contains(&check.name)).collect();
    if failed.is_empty() {
        return Ok(());
    }

    let mut message =
        format!("{} of {} failed", failed.len(), format_count(checks.len(), "preflight check"));
    if operation.context.is_json() {
        message.push_str(&report::preflight::format_failed_checks(checks));
    }
    let hints = failed.iter().map(|check| format!("{}: {}", check.name, check.fix));
    Err(Error::refused(message).with_hints(hints))
}

/// Returns a warning if the plan would replace secrets on nodes, because an inventory from before
/// the last rotation would restore the old ones.
pub fn secret_replacement_warning(cluster: &Cluster, plan: &ClusterPlan) -> Option<String> {
    let resource = drbd_resource_file(cluster);
    // Other files also get new secrets when an entry is merely added to them.
    let is_relevant = |path: &str| {
        [MASTER_CFG, KEEPALIVED_CONF, WITNESS_CONF, &resource].contains(&path)
            || path.starts_with(MOUNTS_DIR)
    };
    let replaces_secret = |write: &ManagedFile| {
        let Some(before) = write.previous_content.as_deref() else { return false };
        if write.path == EXPORTS_CFG {
            return before.contains(SIGNATURE) && replaces_export_password(before, &write.content);
        }

        let has_new_secret =
            || write.secrets.iter().any(|secret| !before.contains(secret.expose()));
        is_relevant(&write.path) && has_managed_secret(before) && has_new_secret()
    };

    let names: Vec<&str> = plan
        .hosts
        .iter()
        .filter(|host| host.files_to_write().any(replaces_secret))
        .map(|host| host.node.as_str())
        .collect();
    (!names.is_empty()).then(|| {
        format!(
            "the secrets on {} differ from this inventory: if somebody else changed them, stop \
             here and get the inventory with the new ones",
            names.join(", ")
        )
    })
}

/// Returns whether mfsctl wrote the file with this content, and it contains a secret.
fn has_managed_secret(content: &str) -> bool {
    // A file without a secret only gets its first one, as on the masters at the end of a change of
    // `moosefs.auth`.
    const SECRET_PREFIXES: [&str; 6] =
        ["AUTH_CODE = ", "auth_pass ", "shared-secret ", "SECRET=", "mfspassword=", "mfsmd5pass="];

    content.contains(SIGNATURE) && SECRET_PREFIXES.iter().any(|prefix| content.contains(prefix))
}

/// Returns a warning if a master was set up for a cluster with another name. A copied inventory may
/// still have the original's addresses.
pub fn foreign_cluster_warning(cluster: &Cluster, state: &ClusterState) -> Option<String> {
    let is_master =
        |name: &str| cluster.node(name).is_some_and(|node| node.has_role(NodeRole::Master));
    let (master, name) = removal::nodes_of_other_clusters(cluster, state)
        .into_iter()
        .find(|(node, _)| is_master(node))?;
    Some(format!(
        "{master} belongs to the cluster {name}, but this is the inventory of {}: unless somebody \
         renamed the cluster, stop here and correct the addresses in the inventory",
        cluster.name
    ))
}

/// Returns a warning if the last run that applied an inventory was by someone other than
/// `operator`, in which case the local inventory may be outdated.
pub fn other_operator_warning(
    cluster: &Cluster,
    state: &ClusterState,
    operator: &str,
) -> Option<String> {
    let runs = cluster.nodes_with_role(NodeRole::Master).filter_map(|master| {
        let run = facts_of(state, &master.name)?.last_applied.as_ref()?;
        Some((run.time.parse::<jiff::Timestamp>().ok()?, run))
    });
    let (time, run) = runs.max_by_key(|(time, _)| *time)?;
    if run.operator == operator {
        return None;
    }

    let who = report::format::sanitize_line(&run.operator);
    let command = report::format::sanitize_line(&run.command);
    let time = time.strftime("%Y-%m-%d %H:%M UTC");
    Some(format!(
        "{who} was the last to change this cluster, on {time} with `{command}`: if this inventory \
         is older, stop here and get theirs"
    ))
}
