//! The parts of a volume rebuild that `node rebuild` and `restore-meta` share. Start with
//! [`apply_stages`] and [`provision_masters`].

use super::inventory_copy::store_inventory_copy;
use super::operation::Operation;
use super::outcome::{RERUN_HINT, unfinished_error};
use crate::engine::converge::PlaybookJob;
use crate::engine::run::{self, HostResults};
use crate::error::{Error, Result};
use crate::fact::journal::RunResult;
use crate::health::rebuild::ObservedMaster;
use crate::inventory::model::{Cluster, NodeRole};
use crate::playbook::plan::PlanScope;
use crate::step::{ClusterState, RunOptions, facts_of, survey_failure_reason};

pub const PLAYBOOK: &str = "rebuild-volume";

/// Returns both masters with their facts. Refuses if one cannot be reached, because it may still
/// serve or have the newest metadata.
pub fn require_reachable_masters<'a>(
    cluster: &'a Cluster,
    state: &'a ClusterState,
) -> Result<[ObservedMaster<'a>; 2]> {
    let [first, second] = cluster.masters().map(|node| {
        facts_of(state, &node.name).map(|facts| (node, facts)).ok_or_else(|| {
            let reason = survey_failure_reason(state, &node.name);
            Error::refused(format!("{} cannot be reached: {reason}", node.name)).hint(format!(
                "a rebuild needs both masters; if you have reinstalled this one, run `ssh-keygen -R \
                 {}`, and add --accept-new-host-keys",
                node.address
            ))
        })
    });
    Ok([first?, second?])
}

/// Observes `hosts`, and runs these stages of [`PLAYBOOK`] on them once.
pub fn apply_stages(
    operation: &mut Operation,
    hosts: &[String],
    stages: &[&str],
    options: &RunOptions,
    results: &mut HostResults,
) -> Result<()> {
    let cluster = operation.cluster;
    let scope = PlanScope::for_hosts(hosts.iter().cloned(), stages);
    let state = operation.observe_hosts(&scope.hosts_to_observe(cluster));
    let job = PlaybookJob::new(PLAYBOOK, cluster, scope, options.clone(), state)?;

    let stage_results = operation.run_plan(&job.plan);
    merge_and_check(operation, results, stage_results).map_err(|error| {
        match stages.contains(&"save") {
            true => error.hint(
                "the HA agent and DRBD are stopped, and nothing was erased: free space if that is \
                 the cause; with --no-image, the volume is erased even if nothing can be saved",
            ),
            false => error,
        }
    })
}

/// Plans the provisioning of both masters, without the `skipped` stages. It creates no tenant's
/// directory, which may only be missing until a restore has finished.
pub fn provision_masters_job<'a>(
    cluster: &'a Cluster,
    state: ClusterState,
    skipped: &[&str],
) -> Result<PlaybookJob<'a>> {
    let scope = PlanScope {
        skip: skipped.iter().chain(&["tenants"]).map(|stage| (*stage).to_owned()).collect(),
        ..PlanScope::for_hosts(cluster.names_with_role(NodeRole::Master), &[])
    };
    PlaybookJob::new("provision", cluster, scope, RunOptions::default(), state)
}

/// Provisions both masters, without the `skipped` stages. It observes all nodes, because only the
/// witnesses may know their current epoch.
pub fn provision_masters(
    operation: &mut Operation,
    skipped: &[&str],
    results: &mut HostResults,
) -> Result<()> {
    let cluster = operation.cluster;
    let state = operation.observe_hosts(&cluster.all_names());
    let provisioned = operation.converge(provision_masters_job(cluster, state, skipped)?)?;
    merge_and_check(operation, results, provisioned)?;

    store_inventory_copy(operation);
    Ok(())
}

fn merge_and_check(
    operation: &Operation,
    results: &mut HostResults,
    new_results: HostResults,
) -> Result<()> {
    let failures = run::format_stop_reasons(&new_results);
    run::merge_results(results, new_results);

    if failures.is_empty() && !operation.interrupt.is_requested() {
        return Ok(());
    }
    Err(unfinished_error(operation, &failures.join("\n")))
}

/// Records the end of a rebuild that has failed after its first change, and returns the error to
/// report.
pub fn end_unfinished(operation: &mut Operation, results: &HostResults, error: Error) -> Error {
    if operation.is_end_journaled() {
        return error;
    }
    operation.journal_end_as(RunResult::Incomplete, results);

    let error = error.after_changes("the rebuild has begun");
    if error.hints.is_empty() { error.hint(RERUN_HINT) } else { error }
}
