//! Asking a whole cluster at once: each node over its connection, and its MooseFS daemons.

use std::collections::BTreeSet;
use std::sync::mpsc::{self, RecvTimeoutError};
use std::sync::{Mutex, PoisonError};
use std::thread;
use std::time::{Duration, Instant};

use crate::context::Context;
use crate::engine::event::Sink;
use crate::engine::fleet::{self, Fleet, without_name};
use crate::engine::lock::Locks;
use crate::error::{self, Error};
use crate::fact::HostFacts;
use crate::health::{ClusterReport, MasterAnswer, MasterQueryError, MasterReply, NodeView, clients};
use crate::inventory::model::{Cluster, Node, Role};
use crate::protocol::MasterReport;
use crate::remote::{Connect, RemoteError, Transport};
use crate::report::say;
use crate::step::ClusterState;
pub use crate::survey::{judged, observe as survey};
use crate::workflow::daemons::{ask_disks, ask_master};
use crate::workflow::operation::Operation;

/// How a node's facts are learnt.
pub type Observe<'a> = dyn Fn(&Cluster, &Node, &mut dyn Transport) -> Result<HostFacts, String> + Sync + 'a;

/// What was seen at one moment.
pub struct ClusterSnapshot {
    pub report: ClusterReport,
    pub state: ClusterState,
}

/// How long a person at a terminal waits for a report without a word.
const PATIENCE: Duration = Duration::from_secs(5);

/// Asks everybody at once for a report, and says on a terminal whom it waits for.
pub fn gather_for(context: &Context, cluster: &Cluster) -> ClusterReport {
    let (connector, jobs) = (context.connector(), usize::from(context.global.jobs));
    if !context.interactive {
        return gather(cluster, connector, jobs, &judged);
    }
    naming_slow_nodes(&judged, PATIENCE, say, |observe| gather(cluster, connector, jobs, observe))
}

/// Does `work` with a way to observe that notes who is at it, and says once who is after that time.
fn naming_slow_nodes<T>(observe: &Observe, patience: Duration, say: impl Fn(&str) + Send, work: impl FnOnce(&Observe) -> T) -> T {
    let asked = Mutex::new(BTreeSet::new());
    let noted = |cluster: &Cluster, node: &Node, transport: &mut dyn Transport| {
        asked.lock().unwrap_or_else(PoisonError::into_inner).insert(node.name.clone());
        let facts = observe(cluster, node, transport);
        asked.lock().unwrap_or_else(PoisonError::into_inner).remove(&node.name);
        facts
    };
    let (working, ended) = mpsc::channel::<()>();
    thread::scope(|scope| {
        let asked = &asked;
        scope.spawn(move || {
            while ended.recv_timeout(patience) == Err(RecvTimeoutError::Timeout) {
                let late: Vec<String> = asked.lock().unwrap_or_else(PoisonError::into_inner).iter().cloned().collect();
                if !late.is_empty() {
                    return say(&format!("waiting for {}: the login works, but no answer yet", late.join(", ")));
                }
            }
        });
        let done = work(&noted);
        drop(working);
        done
    })
}

/// Asks everybody at once, at most `jobs` nodes at a time.
pub fn gather(cluster: &Cluster, connector: &dyn Connect, jobs: usize, observe: &Observe) -> ClusterReport {
    observe_cluster(cluster, &mut Fleet::new(cluster, connector, jobs), observe, None, &|_| {}).0
}

/// Asks everybody at once over a fleet's connections, made where there are none: the judged report, and the facts
/// it stands on. `locks` are taken on the masters between connecting and asking.
pub fn observe_cluster(
    cluster: &Cluster,
    fleet: &mut Fleet,
    observe: &Observe,
    locks: Option<&Locks>,
    sink: Sink,
) -> (ClusterReport, ClusterState) {
    let connector = fleet.connector();
    let unreachable = |node: &Node, reason: &str| (NodeView::unreachable(node, without_name(node, reason)), None, Err(reason.to_owned()));
    let mut seen = fleet.each(&cluster.all_names(), |node, slot, gate| {
        let connected = gate.pass(|| slot.connect(connector, node).map(|_| ()));
        let unreachable_fix = connected.as_ref().err().and_then(RemoteError::hint);
        let locked = locks.map_or(Ok(()), |locks| locks.take(&node.name, slot));
        if let Err(reason) = locked.and(connected.map_err(|e| e.to_string())) {
            let (view, word, facts) = unreachable(node, &reason);
            return (NodeView { unreachable_fix, ..view }, word, facts);
        }
        gate.pass(|| {
            let begin = Instant::now();
            let looked = match slot.open() {
                Some(transport) => look_at(cluster, node, transport, observe),
                None => unreachable(node, "the connection is lost"),
            };
            fleet::report_facts(node, slot, begin, sink, &looked.2);
            looked
        })
    });

    let mut state = ClusterState::new();
    let (mut nodes, mut answers) = (Vec::new(), Vec::new());
    for node in &cluster.nodes {
        if let Some((view, word, facts)) = seen.remove(&node.name) {
            state.insert(node.name.clone(), facts);
            answers.extend(word.map(|w| (node.name.clone(), view.vip_present, w)));
            nodes.push(view);
        }
    }
    let master = MasterAnswer::choose(answers).unwrap_or_else(|| from_elsewhere(cluster, &nodes, fleet));
    let mut report = ClusterReport::new(cluster, nodes, master);
    report.asked_at = now() as i64;
    clients::note_lost_folders(&mut report, &mut state);
    (report, state)
}

/// Looks at one node: what it is like, and the daemons asked from there.
///
/// A node that cannot be asked is the view of one, and the reason in place of its facts.
pub fn look_at(
    cluster: &Cluster,
    node: &Node,
    transport: &mut dyn Transport,
    observe: &Observe,
) -> (NodeView, Option<MasterReply>, Result<HostFacts, String>) {
    let sent = now();
    let facts = match observe(cluster, node, transport) {
        Ok(facts) => facts,
        Err(reason) => {
            let fix = format!(
                "the login works: run this again; `mfsctl exec --timeout 10s {} -- true` shows whether commands run there",
                node.name
            );
            let view = NodeView { unreachable_fix: Some(fix), ..NodeView::unreachable(node, without_name(node, &reason)) };
            return (view, None, Err(reason));
        }
    };
    let mut view = NodeView::from_facts(cluster, node, &facts, sent, now());
    let mut word = None;
    if node.is(Role::Master) && (view.vip_present == Some(true) || view.master_running == Some(true)) {
        // Only addresses the node has: a connection to one that nobody has is answered after seconds, and costs the
        // ssh connection with what it holds.
        let own = [cluster.vip.address, node.address];
        let addresses = if view.vip_present == Some(true) { &own[..] } else { &own[1..] };
        word = Some(ask_master(cluster, addresses, transport));
    }
    if node.is(Role::Chunkserver) && view.chunkserver_running != Some(false) {
        match ask_disks(node, transport) {
            Ok(disks) => view.disks = Some(disks),
            Err(reason) => view.disks_reason = Some(reason),
        }
    }
    (view, word, Ok(facts))
}

/// How many nodes ask the virtual address where no master can: one of them may lack the way there.
const ELSEWHERE: usize = 3;

/// No master node said anything: other nodes may reach the virtual address, if it is with one that could not be asked.
fn from_elsewhere(cluster: &Cluster, nodes: &[NodeView], fleet: &mut Fleet) -> MasterAnswer {
    let (masters, others): (Vec<_>, Vec<_>) = nodes.iter().partition(|n| n.roles.contains(&Role::Master));
    if masters.iter().all(|n| n.reachable) {
        return MasterAnswer::silent(format!("no master has the address {} or runs mfsmaster", cluster.vip.address));
    }
    // A connection that fails may cost the ssh connection, and a master's holds the operator lock: it is asked when there is no other.
    let reachable = |of: Vec<&NodeView>| of.into_iter().filter(|n| n.reachable).map(|n| n.name.clone()).take(ELSEWHERE).collect();
    let asked: BTreeSet<String> =
        Some(reachable(others)).filter(|some: &BTreeSet<_>| !some.is_empty()).unwrap_or_else(|| reachable(masters));
    let mut silent = MasterQueryError::Failed("no node could be reached".to_owned());
    let connector = fleet.connector();
    let said = fleet.each(&asked, |node, slot, _| {
        let transport = slot.open().ok_or_else(|| MasterQueryError::Failed("the connection is lost".to_owned()))?;
        let said = ask_master(cluster, &[cluster.vip.address], transport);
        // Who goes on with this node must not take it for unreachable: a restore would leave its copy out.
        if slot.keep_alive().is_err() {
            let _ = slot.connect(connector, node);
        }
        said
    });
    for (through, answer) in said {
        match answer {
            Ok((address, report)) => return MasterAnswer::Answered { through, address, report },
            Err(reason) => silent = reason,
        }
    }
    MasterAnswer::Silent { reason: silent }
}

/// What the master tells; without it nothing is to be changed.
pub fn answered(report: &ClusterReport) -> error::Result<&MasterReport> {
    match &report.master {
        MasterAnswer::Answered { report, .. } => Ok(report),
        MasterAnswer::Silent { reason } => {
            Err(Error::refused(format!("the master does not answer: {reason}")).hint("`mfsctl status` shows what to do about it"))
        }
    }
}

/// The operator's clock, seconds since 1970.
pub fn now() -> f64 {
    jiff::Timestamp::now().as_microsecond() as f64 / 1e6
}

/// Looks at every node.
pub fn look(operation: &mut Operation) -> ClusterSnapshot {
    let (report, state) = observe_cluster(operation.cluster, &mut operation.fleet, &survey, None, &|e| operation.monitor.show(&e));
    ClusterSnapshot { report, state }
}

/// Looks at every node again, and says nothing of it.
pub fn look_again(operation: &mut Operation) -> ClusterSnapshot {
    let (report, state) = observe_cluster(operation.cluster, &mut operation.fleet, &survey, None, &|_| {});
    ClusterSnapshot { report, state }
}

/// Looks every second until what is judged of it is well, the time is over, or the operator stops it; gives the last judgement.
pub fn look_until<T>(operation: &mut Operation, within: Duration, judge: impl Fn(&ClusterSnapshot) -> (bool, T)) -> T {
    let end = Instant::now() + within;
    loop {
        let (well, judged) = judge(&look(operation));
        if well || Instant::now() > end || operation.interrupt.requested() {
            return judged;
        }
        thread::sleep(Duration::from_secs(1));
    }
}

/// Begins an operation with a look at every node; a dry run takes no operator lock.
pub fn begin<'a>(context: &'a Context, cluster: &'a Cluster, what: &str, dry_run: bool) -> error::Result<(Operation<'a>, ClusterSnapshot)> {
    let mut operation = Operation::new(context, cluster)?;
    let seen = first_look(&mut operation, what, dry_run)?;
    Ok((operation, seen))
}

/// Looks at every node before a change, and takes the operator lock on the masters; a dry run takes none.
pub fn first_look(operation: &mut Operation, what: &str, dry_run: bool) -> error::Result<ClusterSnapshot> {
    if dry_run {
        return Ok(look(operation));
    }
    let cluster = operation.cluster;
    let (report, state) = operation.locked(what, |fleet, locks, sink| observe_cluster(cluster, fleet, &survey, Some(locks), sink))?;
    Ok(ClusterSnapshot { report, state })
}

#[cfg(test)]
#[path = "observe_tests.rs"]
mod tests;
