//! The part of an adoption that follows the switchover. It does not affect the active master.
//! The entry point is [`finish_adoption`].

use std::time::Duration;

use super::adoption_run_options;
use super::verify::{AdoptionVerifier, forget_baseline};
use crate::engine::converge::PlaybookJob;
use crate::engine::run::{self, HostResults};
use crate::error::Result;
use crate::health::preflight::PostChangeCheck;
use crate::inventory::model::NodeRole;
use crate::playbook::plan::PlanScope;
use crate::step::RunOptions;
use crate::workflow::chunk_commit::{ChunkserverRestarts, may_restart_now};
use crate::workflow::observe::{ClusterSnapshot, observe_until, take_snapshot};
use crate::workflow::operation::Operation;
use crate::workflow::rolling_restart::wait_until_replicas_replaced;
use crate::workflow::switchover::SwitchoverDirection;

/// Maximum time for a restarted chunkserver to report its chunks to the master.
const CHUNKSERVER_RETURN_TIMEOUT: Duration = Duration::from_secs(600);

/// Runs the stages that follow the switchover: the old failover scripts, the mounts, each
/// chunkserver, and then a full provisioning. Verifies the result, except for the `accepted` names.
///
/// Adds what was done to `results`. Returns one line for each problem; the list is empty on success,
/// and may be empty after an interrupt.
pub fn finish_adoption(
    operation: &mut Operation,
    accepted: &[String],
    results: &mut HostResults,
) -> Result<Vec<String>> {
    let verifier = AdoptionVerifier::load(operation, accepted)?;
    let scope = PlanScope::for_stages(&["old-takeover", "mounts"]);
    let mut failures = apply_stages(operation, "adopt", scope, results)?;
    let before = take_snapshot(operation);
    failures.extend(adopt_chunkservers(operation, &before, results)?);
    if failures.is_empty() && !operation.interrupt.is_requested() {
        failures = apply_stages(operation, "provision", PlanScope::default(), results)?;
    }
    if failures.is_empty() {
        failures = restart_with_durable_writes(operation, results)?;
    }
    if failures.is_empty() && !operation.interrupt.is_requested() {
        let failure = wait_for_chunkservers(operation, &before);
        failures.extend(
            failure.or_else(|| wait_until_replicas_replaced(operation, &before.report).err()),
        );
    }

    if !operation.interrupt.is_requested() {
        failures.extend(verifier.verify(operation));
    }
    if !failures.is_empty() || operation.interrupt.is_requested() {
        return Ok(failures);
    }

    forget_baseline(operation)?;
    apply_stages(operation, "adopt", PlanScope::for_stages(&["finished"]), results)
}

/// Provisions the chunkservers one at a time, so that no two are offline together. Stops after the
/// first one that fails, and returns the reasons.
fn adopt_chunkservers(
    operation: &mut Operation,
    before: &ClusterSnapshot,
    results: &mut HostResults,
) -> Result<Vec<String>> {
    let cluster = operation.cluster;
    for node in cluster.nodes_with_role(NodeRole::Chunkserver) {
        if let Err(reason) = wait_until_replicas_replaced(operation, &before.report) {
            return Ok(vec![format!("{}: {reason}", node.name)]);
        }

        // Each absence outdates replicas, so the restart for durable writes also does the
        // reconnection.
        let mut options = adoption_run_options();
        if cluster.sync_writes && may_restart_now(operation, node) {
            options.restarting_nodes.insert(node.name.clone());
        }

        let scope = PlanScope::for_hosts([node.name.clone()], &["names", "chunkservers"]);
        let mut failures = apply_stages_with(operation, "provision", scope, options, results)?;
        if failures.is_empty() && !operation.interrupt.is_requested() {
            failures.extend(
                wait_for_chunkservers(operation, before)
                    .map(|reason| format!("{}: {reason}", node.name)),
            );
        }
        if !failures.is_empty() || operation.interrupt.is_requested() {
            return Ok(failures);
        }
    }
    Ok(Vec::new())
}

/// Waits until every chunkserver of `before` is connected and no more chunks are missing or
/// endangered than before. Returns `None` on success, or the check that still fails when the wait ends.
fn wait_for_chunkservers(operation: &mut Operation, before: &ClusterSnapshot) -> Option<String> {
    let direction = SwitchoverDirection::from_active(operation.cluster, &before.state);
    let checks = [PostChangeCheck::ChunkserversBack, PostChangeCheck::ChunksNotWorse];
    observe_until(operation, CHUNKSERVER_RETURN_TIMEOUT, |now| {
        let results = direction.run_verification_checks(&checks, before, now);
        let first_failed = results.iter().find(|result| !result.passed);
        (first_failed.is_none(), first_failed.map(ToString::to_string))
    })
}

/// Restarts the chunkservers that still run without durable writes, as `provision` does. Adds that
/// to `results`, and returns one line for each host that failed.
pub fn restart_with_durable_writes(
    operation: &mut Operation,
    results: &mut HostResults,
) -> Result<Vec<String>> {
    let mut restarts = HostResults::new();
    ChunkserverRestarts::for_adoption(operation.cluster).run(operation, &mut restarts)?;
    Ok(merge_and_list_failures(operation, results, restarts))
}

/// Works like [`apply_stages_with`], with the options of an adoption.
fn apply_stages(
    operation: &mut Operation,
    playbook: &str,
    scope: PlanScope,
    results: &mut HostResults,
) -> Result<Vec<String>> {
    apply_stages_with(operation, playbook, scope, adoption_run_options(), results)
}

/// Observes the hosts of `scope`, applies that part of the playbook, and adds the outcome to
/// `results`. Returns one line, with secrets masked, for each host that stopped.
pub fn apply_stages_with(
    operation: &mut Operation,
    playbook: &str,
    scope: PlanScope,
    options: RunOptions,
    results: &mut HostResults,
) -> Result<Vec<String>> {
    let state = operation.observe_hosts(&scope.hosts_to_observe(operation.cluster));
    let stage_results = operation.converge(PlaybookJob::new(
        playbook,
        operation.cluster,
        scope,
        options,
        state,
    )?)?;
    Ok(merge_and_list_failures(operation, results, stage_results))
}

/// Adds `stage_results` to `results`, and returns one masked line for each host that has stopped.
fn merge_and_list_failures(
    operation: &Operation,
    results: &mut HostResults,
    stage_results: HostResults,
) -> Vec<String> {
    let failures = run::format_stop_reasons(&stage_results)
        .iter()
        .map(|line| operation.masker.mask(line))
        .collect();
    run::merge_results(results, stage_results);
    failures
}
