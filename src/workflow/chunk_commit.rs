//! Restarts the chunkservers whose processes do not follow `chunkservers.sync_writes` yet, one node
//! at a time. Start with [`ChunkserverRestarts::schedule`].
//!
//! The restarts are shown in the plan of `provision`, but run after it. Each one needs a new
//! assessment by the checks of `ok-to-stop`, which no step can make.

use std::collections::{BTreeMap, BTreeSet};
use std::time::Duration;

use super::observe::take_snapshot;
use super::operation::Operation;
use super::rolling_restart::{
    REPLICATION_STALL_TIMEOUT, assess_service_stop, may_clear_by_waiting,
    wait_until_replicas_replaced, wait_until_stoppable,
};
use super::single_action::capture_output;
use crate::engine::converge::PlaybookJob;
use crate::engine::run::{self, HostResult, HostResults};
use crate::error::Result;
use crate::fact::HostFacts;
use crate::fact::chunk_commit::ChunkCommitState;
use crate::health::ok_to_stop::{StopAssessment, StopSafety};
use crate::inventory::model::{Cluster, Node, NodeRole};
use crate::playbook::plan::{HostPlan, PlanScope};
use crate::step::moosefs::chunk_commit::{chunkservers_to_restart, trial_action};
use crate::step::moosefs::chunkserver::unit_loads_library;
use crate::step::{ClusterState, RunOptions, facts_of, survey_failure_reason};

/// The stage of `provision` with the restarts, and with the cleanup that follows them.
const STAGE: &str = "durable-writes";
/// How long the first restart waits for the cluster to settle after the other changes of its run.
const SETTLE_TIMEOUT: Duration = Duration::from_secs(30);

/// The restarts that a run has yet to make.
#[derive(Default)]
pub struct ChunkserverRestarts {
    /// The nodes whose chunkservers restart, if `ok-to-stop` allows it at their turn.
    scheduled: BTreeSet<String>,
    /// The nodes that `ok-to-stop` has refused, each with the failed checks.
    refused: BTreeMap<String, Vec<String>>,
}

impl ChunkserverRestarts {
    /// Finds the restarts that are due after `job` of the playbook `provision`, and adds those to
    /// its plan that can be expected to be safe.
    pub fn schedule(operation: &mut Operation, job: &mut PlaybookJob) -> Result<Self> {
        let cluster = operation.cluster;
        let is_due = |host: &&HostPlan| is_restart_due_after(cluster, &job.state, host);
        let due = Vec::from_iter(job.plan.hosts.iter().filter(is_due).map(|host| &host.node));
        let mut restarts = Self::default();
        if due.is_empty() {
            return Ok(restarts);
        }

        let mut report = take_snapshot(operation).report;
        for node in due {
            let assessment =
                assess_service_stop(operation, &mut report, node, NodeRole::Chunkserver);
            // The other changes may remove the obstacle, for example by starting a daemon.
            let may_become_safe = !job.plan.is_empty() && may_clear_by_waiting(&assessment);
            if is_safe(&assessment) || may_become_safe {
                restarts.scheduled.insert(node.clone());
            } else {
                let failed_checks = assessment.failed_checks().map(ToString::to_string);
                restarts.refused.insert(node.clone(), failed_checks.collect());
            }
        }

        job.change_options(|options| options.restarting_nodes.clone_from(&restarts.scheduled))?;
        Ok(restarts)
    }

    /// Schedules every chunkserver that needs a restart at the end of an adoption.
    pub fn for_adoption(cluster: &Cluster) -> Self {
        let scheduled = cluster.nodes_with_role(NodeRole::Chunkserver).map(|n| n.name.clone());
        Self { scheduled: scheduled.collect(), ..Self::default() }
    }

    /// Takes the restarts out of the plan of `job` again, so that it can be applied.
    pub fn remove_from_plan(&self, job: &mut PlaybookJob) -> Result<()> {
        if self.scheduled.is_empty() {
            return Ok(());
        }
        job.change_options(|options| options.restarting_nodes.clear())
    }

    /// Describes for the plan what the scheduled restarts mean for clients.
    pub fn describe_scheduled(&self) -> Option<String> {
        let note = "chunkservers.sync_writes needs a restart of the chunkservers: they restart one \
                    at a time, each only if `mfsctl ok-to-stop` allows it; writes may stall for up \
                    to 10 seconds";
        (!self.scheduled.is_empty()).then(|| note.to_owned())
    }

    /// Describes the restarts that `ok-to-stop` has refused, and how to make up for them.
    pub fn describe_refused(&self) -> Option<String> {
        let lines = self.refused.iter().flat_map(|(node, failed_checks)| {
            failed_checks.iter().map(move |check| format!("\n  {node}: {check}"))
        });
        (!self.refused.is_empty()).then(|| {
            format!(
                "chunkservers.sync_writes needs a restart of these chunkservers, which is not safe \
                 now:{}\n  fix that and run `mfsctl provision` again, or accept an outage with \
                 `mfsctl restart chunkservers --unsafe chunkservers`",
                lines.collect::<String>()
            )
        })
    }

    /// Makes the scheduled restarts unless a chunkserver has already failed in `results`, and adds
    /// them there. A restart that is not safe is reported, but is no failure.
    pub fn run(mut self, operation: &mut Operation, results: &mut HostResults) -> Result<()> {
        let cluster = operation.cluster;
        let may_continue = |operation: &Operation, results: &HostResults| {
            let mut chunkservers = cluster.nodes_with_role(NodeRole::Chunkserver);
            let has_failed =
                |node: &Node| results.get(&node.name).is_some_and(|host| host.stopped.is_some());
            !chunkservers.any(has_failed) && !operation.interrupt.is_requested()
        };
        let mut due = Vec::new();
        if !self.scheduled.is_empty() && may_continue(operation, results) {
            due = self.prepare(operation, results);
        }

        let mut restarted = BTreeSet::new();
        let mut last_restart = None;
        let mut stall_timeout = SETTLE_TIMEOUT;
        for node in due {
            if !may_continue(operation, results) {
                break;
            }
            let role = NodeRole::Chunkserver;
            match wait_until_stoppable(operation, &node.name, role, stall_timeout, |stop, _| {
                is_safe(stop)
            }) {
                Ok(snapshot) => {
                    restart_node(operation, node, snapshot.state, results)?;
                    restarted.insert(node.name.clone());
                    last_restart = Some((node, snapshot.report));
                    stall_timeout = REPLICATION_STALL_TIMEOUT;
                }
                Err(failed_checks) => {
                    self.refused.insert(node.name.clone(), failed_checks);
                    // Waiting would not help the next node either.
                    stall_timeout = Duration::ZERO;
                }
            }
        }

        // No further restart waits for the chunks that were written during the last one.
        if let Some((node, before)) = last_restart
            && may_continue(operation, results)
            && let Err(reason) = wait_until_replicas_replaced(operation, &before)
        {
            record_failure(results, node, reason);
        }

        // The cleanup can take hours, so no restart waits for it.
        if !restarted.is_empty() && may_continue(operation, results) {
            let state = operation.observe_hosts(&restarted);
            let scope = PlanScope::for_hosts(restarted, &[STAGE]);
            let job = PlaybookJob::new("provision", cluster, scope, RunOptions::default(), state)?;
            run::merge_results(results, operation.converge(job)?);
        }

        if let Some(note) = self.describe_refused() {
            operation.monitor.print_note(&format!("warning: {note}"));
        }
        Ok(())
    }

    /// Returns the scheduled nodes that still need their restart, and runs the trial on each.
    /// Failures are added to `results`.
    fn prepare<'a>(
        &self,
        operation: &mut Operation<'a>,
        results: &mut HostResults,
    ) -> Vec<&'a Node> {
        let cluster = operation.cluster;
        let state = operation.observe_hosts(&self.scheduled);

        let mut due = Vec::new();
        for node in cluster.nodes.iter().filter(|node| self.scheduled.contains(&node.name)) {
            let Some(facts) = facts_of(&state, &node.name) else {
                record_failure(results, node, survey_failure_reason(&state, &node.name).to_owned());
                continue;
            };
            if !needs_restart(cluster, node, facts) || !are_units_current(cluster, node, facts) {
                continue;
            }

            if cluster.sync_writes
                && let Err(error) = capture_output(operation, node, &trial_action())
            {
                record_failure(results, node, error.message());
            }
            due.push(node);
        }
        due
    }
}

/// Describes the cost of durable writes for the plan of an adoption, unless they are turned off.
pub fn describe_adoption_cost(cluster: &Cluster) -> Option<String> {
    let note = "the chunkservers get durable writes: a new file then waits for two flushes of their \
                disks, and a large file for few; they restart one at a time for that, and writes \
                may stall for up to 10 seconds; `chunkservers.sync_writes: no` avoids both, but a \
                power cut can then corrupt files (`mfsctl docs guarantee#durable-writes`)";
    cluster.sync_writes.then(|| note.to_owned())
}

/// Returns whether `ok-to-stop` allows a restart of the chunkservers of `node` at this moment.
pub fn may_restart_now(operation: &mut Operation, node: &Node) -> bool {
    let mut report = take_snapshot(operation).report;
    is_safe(&assess_service_stop(operation, &mut report, &node.name, NodeRole::Chunkserver))
}

fn is_safe(assessment: &StopAssessment) -> bool {
    assessment.safety == StopSafety::Safe
}

fn needs_restart(cluster: &Cluster, node: &Node, facts: &HostFacts) -> bool {
    chunkservers_to_restart(cluster, node, facts).next().is_some()
}

/// Returns whether a restart would give the node's chunkservers the inventory's setting.
fn are_units_current(cluster: &Cluster, node: &Node, facts: &HostFacts) -> bool {
    chunkservers_to_restart(cluster, node, facts)
        .all(|server| unit_loads_library(facts, server) == cluster.sync_writes)
}

/// Returns whether the plan of `host` includes the restarts, and prepares the host for one.
fn is_restart_due_after(cluster: &Cluster, state: &ClusterState, host: &HostPlan) -> bool {
    let (Some(node), Some(facts)) = (cluster.node(&host.node), facts_of(state, &host.node)) else {
        return false;
    };
    let has_stage = host.stages.iter().any(|stage| stage.id == STAGE && !stage.steps.is_empty());
    let gets_units =
        host.has_work_in_step("chunkserver-config") || are_units_current(cluster, node, facts);

    has_stage && gets_units && needs_restart(cluster, node, facts)
}

/// Restarts the chunkservers of `node` once, and checks that they follow the setting afterwards.
fn restart_node(
    operation: &mut Operation,
    node: &Node,
    state: ClusterState,
    results: &mut HostResults,
) -> Result<()> {
    let cluster = operation.cluster;
    let hosts = BTreeSet::from([node.name.clone()]);
    let scope = PlanScope::for_hosts(hosts.clone(), &[STAGE]);
    let options = RunOptions { restarting_nodes: hosts.clone(), ..RunOptions::default() };
    let job = PlaybookJob::new("provision", cluster, scope, options, state)?;

    let restart = operation.run_plan(&job.plan);
    let has_succeeded = run::all_succeeded(&restart);
    run::merge_results(results, restart);
    if !has_succeeded {
        return Ok(());
    }

    let state = operation.observe_hosts(&hosts);
    let problem = match facts_of(&state, &node.name) {
        Some(facts) => describe_failed_restart(cluster, node, facts),
        None => Some(survey_failure_reason(&state, &node.name).to_owned()),
    };
    if let Some(reason) = problem {
        record_failure(results, node, reason);
    }
    Ok(())
}

/// Explains why a restarted chunkserver of `node` still lacks the setting, if one does.
fn describe_failed_restart(cluster: &Cluster, node: &Node, facts: &HostFacts) -> Option<String> {
    let server = chunkservers_to_restart(cluster, node, facts).next()?;
    let noun = server.noun();
    let unit = server.files().unit_name();

    let cause = match facts.chunk_commit_state(server) {
        ChunkCommitState::Active(_) => {
            return Some(format!(
                "the {noun} has loaded the library for durable writes again\n  fix: remove the \
                 setting that `systemctl cat {unit}` shows for it"
            ));
        }
        ChunkCommitState::Unsupported(reason) => reason,
        ChunkCommitState::Inactive => "a noexec mount or a security policy may prevent that",
        ChunkCommitState::Unknown => "the node program does not report on it",
    };
    Some(format!(
        "the {noun} has not loaded the library for durable writes: {cause}\n  fix: see \
         `journalctl -u {unit}` on the node, or set `chunkservers.sync_writes: no`, with which a \
         power cut can corrupt files"
    ))
}

fn record_failure(results: &mut HostResults, node: &Node, reason: String) {
    run::merge_results(results, [(node.name.clone(), HostResult::failed(STAGE, reason))].into());
}
