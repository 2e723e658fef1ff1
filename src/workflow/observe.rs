//! Observes the whole cluster in parallel: each node's facts over its SSH connection, and its MooseFS daemons. The entry point is
//! [`observe_cluster`].

use std::collections::BTreeSet;
use std::sync::mpsc::{self, RecvTimeoutError};
use std::sync::{Mutex, PoisonError};
use std::thread;
use std::time::{Duration, Instant};

use moosefs::protocol::MasterReport;
use remote::{Connector, RemoteError, Transport};

use crate::context::CommandContext;
use crate::engine::event::EventSink;
use crate::engine::fleet::{self, Fleet, strip_node_prefix};
use crate::engine::lock::OperatorLocks;
use crate::error::{self, Error};
use crate::fact::HostFacts;
use crate::health::{ClusterReport, MasterQueryError, MasterQueryResult, MasterReply, NodeView, clients};
use crate::inventory::model::{Cluster, Node, NodeRole};
use crate::report::print_message;
use crate::step::ClusterState;
pub use crate::survey::{survey_for_health, survey_node};
use crate::workflow::daemons::{query_chunkserver_disks, query_master};
use crate::workflow::operation::Operation;

/// A function that collects the facts of one node.
pub type CollectFactsFn<'a> = dyn Fn(&Cluster, &Node, &mut dyn Transport) -> Result<HostFacts, String> + Sync + 'a;

/// The state of the cluster at one moment: the health report, and the facts on which it is based.
pub struct ClusterSnapshot {
    pub report: ClusterReport,
    pub state: ClusterState,
}

/// Time after which an operator at a terminal is shown which nodes delay a report.
const SLOW_NODE_NOTICE_DELAY: Duration = Duration::from_secs(5);

/// Collects a report from all nodes in parallel, with only the facts that health checks need. On a terminal it names nodes that are slow to
/// respond.
pub fn collect_status_report(context: &CommandContext, cluster: &Cluster) -> ClusterReport {
    let (connector, jobs) = (context.connector(), usize::from(context.global.jobs));
    if !context.interactive {
        return collect_cluster_report(cluster, connector, jobs, &survey_for_health);
    }
    with_slow_node_notice(&survey_for_health, SLOW_NODE_NOTICE_DELAY, print_message, |observe| {
        collect_cluster_report(cluster, connector, jobs, observe)
    })
}

/// Runs `work` with a wrapper of `observe` that tracks the nodes being probed. If some are still pending after `delay`, `print` is called
/// once with their names.
fn with_slow_node_notice<T>(
    observe: &CollectFactsFn,
    delay: Duration,
    print: impl Fn(&str) + Send,
    work: impl FnOnce(&CollectFactsFn) -> T,
) -> T {
    let pending = Mutex::new(BTreeSet::new());
    let tracked = |cluster: &Cluster, node: &Node, transport: &mut dyn Transport| {
        pending.lock().unwrap_or_else(PoisonError::into_inner).insert(node.name.clone());
        let facts = observe(cluster, node, transport);
        pending.lock().unwrap_or_else(PoisonError::into_inner).remove(&node.name);
        facts
    };
    let (working, ended) = mpsc::channel::<()>();
    thread::scope(|scope| {
        let pending = &pending;
        scope.spawn(move || {
            while ended.recv_timeout(delay) == Err(RecvTimeoutError::Timeout) {
                let late: Vec<String> = pending.lock().unwrap_or_else(PoisonError::into_inner).iter().cloned().collect();
                if !late.is_empty() {
                    return print(&format!("waiting for {}: the login works, but no answer yet", late.join(", ")));
                }
            }
        });
        let result = work(&tracked);
        drop(working);
        result
    })
}

/// Collects a report from all nodes over new connections, at most `jobs` nodes at a time.
pub fn collect_cluster_report(cluster: &Cluster, connector: &dyn Connector, jobs: usize, observe: &CollectFactsFn) -> ClusterReport {
    observe_cluster(cluster, &mut Fleet::new(cluster, connector, jobs), observe, None, &|_| {}).0
}

/// Observes all nodes in parallel over the fleet's connections, opening them where necessary. Returns the cluster report and the facts on
/// which it is based.
///
/// `locks`, if given, are taken on the masters after connecting and before probing.
pub fn observe_cluster(
    cluster: &Cluster,
    fleet: &mut Fleet,
    observe: &CollectFactsFn,
    locks: Option<&OperatorLocks>,
    sink: EventSink,
) -> (ClusterReport, ClusterState) {
    let connector = fleet.connector();
    let unreachable =
        |node: &Node, reason: &str| (NodeView::unreachable(node, strip_node_prefix(node, reason)), None, Err(reason.to_owned()));
    let mut observations = fleet.for_each_host(&cluster.all_names(), |node, slot, semaphore| {
        let connected = semaphore.with_permit(|| slot.connect(connector, node).map(|_| ()));
        let unreachable_fix = connected.as_ref().err().and_then(RemoteError::hint);
        let locked = locks.map_or(Ok(()), |locks| locks.acquire_in_order(&node.name, slot));
        if let Err(reason) = locked.and(connected.map_err(|e| e.to_string())) {
            let (view, master_reply, facts) = unreachable(node, &reason);
            return (NodeView { unreachable_fix, ..view }, master_reply, facts);
        }
        semaphore.with_permit(|| {
            let begin = Instant::now();
            let observation = match slot.transport() {
                Some(transport) => observe_node(cluster, node, transport, observe),
                None => unreachable(node, "the connection is lost"),
            };
            fleet::report_facts(node, slot, begin, sink, &observation.2);
            observation
        })
    });

    let mut state = ClusterState::new();
    let (mut nodes, mut master_replies) = (Vec::new(), Vec::new());
    for node in &cluster.nodes {
        if let Some((view, master_reply, facts)) = observations.remove(&node.name) {
            state.insert(node.name.clone(), facts);
            master_replies.extend(master_reply.map(|w| (node.name.clone(), view.vip_present, w)));
            nodes.push(view);
        }
    }
    let master = MasterQueryResult::from_replies(master_replies).unwrap_or_else(|| query_master_from_other_nodes(cluster, &nodes, fleet));
    let mut report = ClusterReport::new(cluster, nodes, master);
    report.observed_at = unix_time_now() as i64;
    clients::mark_mounts_of_deleted_directories(&mut report, &mut state);
    (report, state)
}

/// Collects one node's facts and queries its daemons. Returns the node's view, the master's reply if it was queried from there, and the
/// facts.
///
/// If the facts cannot be collected, the view is that of an unreachable node, and the reason takes the place of the facts.
pub fn observe_node(
    cluster: &Cluster,
    node: &Node,
    transport: &mut dyn Transport,
    observe: &CollectFactsFn,
) -> (NodeView, Option<MasterReply>, Result<HostFacts, String>) {
    let sent = unix_time_now();
    let facts = match observe(cluster, node, transport) {
        Ok(facts) => facts,
        Err(reason) => {
            let fix = format!(
                "the login works: run this again; `mfsctl exec --timeout 10s {} -- true` shows whether commands run there",
                node.name
            );
            let view = NodeView { unreachable_fix: Some(fix), ..NodeView::unreachable(node, strip_node_prefix(node, &reason)) };
            return (view, None, Err(reason));
        }
    };
    let mut view = NodeView::from_facts(cluster, node, &facts, sent, unix_time_now());
    let mut master_reply = None;
    if node.has_role(NodeRole::Master) && (view.vip_present == Some(true) || view.master_running == Some(true)) {
        // Use only addresses that the node has. Connecting to an unassigned address takes seconds to fail, and breaks the SSH connection
        // together with any lock that it holds.
        let candidates = [cluster.vip.address, node.address];
        let addresses = if view.vip_present == Some(true) { &candidates[..] } else { &candidates[1..] };
        master_reply = Some(query_master(cluster, addresses, transport));
    }
    if node.has_role(NodeRole::Chunkserver) && view.chunkserver_running != Some(false) {
        match query_chunkserver_disks(node, transport) {
            Ok(disks) => view.disks = Some(disks),
            Err(reason) => view.disks_unknown_reason = Some(reason),
        }
    }
    (view, master_reply, Ok(facts))
}

/// Number of nodes that query the virtual IP when no master can. One is not enough, because it may have no route there.
const MAX_FALLBACK_NODES: usize = 3;

/// Queries the virtual IP through other nodes when no master node has supplied a reply. This is done only if a master is unreachable, since
/// that one may hold the address.
fn query_master_from_other_nodes(cluster: &Cluster, nodes: &[NodeView], fleet: &mut Fleet) -> MasterQueryResult {
    let (masters, others): (Vec<_>, Vec<_>) = nodes.iter().partition(|n| n.roles.contains(&NodeRole::Master));
    if masters.iter().all(|n| n.reachable) {
        return MasterQueryResult::silent(format!("no master has the address {} or runs mfsmaster", cluster.vip.address));
    }
    // A failed tunnel may break the SSH connection, and a master's connection holds the operator lock. So a master is used only if no other
    // node is reachable.
    let reachable = |of: Vec<&NodeView>| of.into_iter().filter(|n| n.reachable).map(|n| n.name.clone()).take(MAX_FALLBACK_NODES).collect();
    let candidates: BTreeSet<String> =
        Some(reachable(others)).filter(|some: &BTreeSet<_>| !some.is_empty()).unwrap_or_else(|| reachable(masters));
    let mut last_error = MasterQueryError::Failed("no node could be reached".to_owned());
    let connector = fleet.connector();
    let reply = fleet.for_each_host(&candidates, |node, slot, _| {
        let transport = slot.transport().ok_or_else(|| MasterQueryError::Failed("the connection is lost".to_owned()))?;
        let reply = query_master(cluster, &[cluster.vip.address], transport);
        // Reconnect, so that later code does not take this node for unreachable: a restore would leave out its copy.
        if slot.keep_alive().is_err() {
            let _ = slot.connect(connector, node);
        }
        reply
    });
    for (through, response) in reply {
        match response {
            Ok((address, report)) => return MasterQueryResult::Answered { through, address, report },
            Err(reason) => last_error = reason,
        }
    }
    MasterQueryResult::Silent { reason: last_error }
}

/// Returns the master's report, or a refusal if the master did not respond, because nothing may be changed without it.
pub fn require_master_report(report: &ClusterReport) -> error::Result<&MasterReport> {
    match &report.master {
        MasterQueryResult::Answered { report, .. } => Ok(report),
        MasterQueryResult::Silent { reason } => {
            Err(Error::refused(format!("the master does not answer: {reason}")).hint("`mfsctl status` shows what to do about it"))
        }
    }
}

/// Returns the operator's clock, in seconds since the Unix epoch.
pub fn unix_time_now() -> f64 {
    jiff::Timestamp::now().as_microsecond() as f64 / 1e6
}

/// Observes all nodes and shows the progress.
pub fn take_snapshot(operation: &mut Operation) -> ClusterSnapshot {
    let (report, state) =
        observe_cluster(operation.cluster, &mut operation.fleet, &survey_node, None, &|e| operation.monitor.show_event(&e));
    ClusterSnapshot { report, state }
}

/// Observes all nodes without showing any progress.
pub fn take_snapshot_quietly(operation: &mut Operation) -> ClusterSnapshot {
    let (report, state) = observe_cluster(operation.cluster, &mut operation.fleet, &survey_node, None, &|_| {});
    ClusterSnapshot { report, state }
}

/// Observes the cluster every second until `evaluate` returns `true`, the timeout expires, or the operator interrupts. Returns the value
/// from the last evaluation.
pub fn observe_until<T>(operation: &mut Operation, timeout: Duration, evaluate: impl Fn(&ClusterSnapshot) -> (bool, T)) -> T {
    let deadline = Instant::now() + timeout;
    loop {
        let (satisfied, result) = evaluate(&take_snapshot(operation));
        if satisfied || Instant::now() > deadline || operation.interrupt.is_requested() {
            return result;
        }
        thread::sleep(Duration::from_secs(1));
    }
}

/// Creates an operation, observes all nodes, and takes the operator lock unless this is a dry run.
pub fn start_operation_with_snapshot<'a>(
    context: &'a CommandContext,
    cluster: &'a Cluster,
    command_name: &str,
    dry_run: bool,
) -> error::Result<(Operation<'a>, ClusterSnapshot)> {
    let mut operation = Operation::new(context, cluster)?;
    let snapshot = lock_and_take_snapshot(&mut operation, command_name, dry_run)?;
    Ok((operation, snapshot))
}

/// Observes all nodes before a change, and takes the operator lock on the masters unless this is a dry run. `command_name` is shown to
/// operators who find the lock taken.
pub fn lock_and_take_snapshot(operation: &mut Operation, command_name: &str, dry_run: bool) -> error::Result<ClusterSnapshot> {
    if dry_run {
        return Ok(take_snapshot(operation));
    }
    let cluster = operation.cluster;
    let (report, state) = operation
        .acquire_lock_during(command_name, |fleet, locks, sink| observe_cluster(cluster, fleet, &survey_node, Some(locks), sink))?;
    Ok(ClusterSnapshot { report, state })
}

#[cfg(test)]
#[path = "observe_tests.rs"]
mod tests;
