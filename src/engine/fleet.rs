//! One connection a host, kept through observing, acting and observing again.

use std::collections::{BTreeMap, BTreeSet};
use std::sync::{Condvar, Mutex, PoisonError};
use std::thread;
use std::time::{Duration, Instant};

use super::event::{Event, EventKind, Sink};
use super::lock::Locks;
pub use super::slot::{Slot, target, without_name};
use crate::fact::HostFacts;
use crate::inventory::model::{Cluster, Node};
use crate::remote::semaphore::Semaphore;
use crate::remote::{Connect, Output, RemoteError, Request, Transport};
use crate::step::{ClusterState, facts_of};
use crate::survey;

/// Longest time a lock may take to be free: a busy node may write its journal for seconds.
const FREE_WITHIN: Duration = Duration::from_secs(15);

pub struct Fleet<'a> {
    cluster: &'a Cluster,
    connector: &'a dyn Connect,
    jobs: Semaphore,
    slots: BTreeMap<String, Slot>,
}

impl<'a> Fleet<'a> {
    /// A fleet without connections yet; at most `jobs` hosts are worked on at once.
    pub fn new(cluster: &'a Cluster, connector: &'a dyn Connect, jobs: usize) -> Self {
        Self { cluster, connector, jobs: Semaphore::new(jobs.max(1)), slots: BTreeMap::new() }
    }

    /// Runs `work` on every named host at once, each on a thread of its own, and collects the results. Connections of
    /// hosts that are done, or that nothing is asked of, are kept alive until the last one is done: locks live on them.
    pub fn each<T: Send>(
        &mut self,
        hosts: &BTreeSet<String>,
        work: impl Fn(&Node, &mut Slot, &Semaphore) -> T + Sync,
    ) -> BTreeMap<String, T> {
        let nodes: Vec<&Node> = self.cluster.nodes.iter().filter(|n| hosts.contains(&n.name)).collect();
        let mut taken: Vec<(&Node, Slot)> = nodes.into_iter().map(|n| (n, self.slots.remove(&n.name).unwrap_or_default())).collect();
        let (work, gate) = (&work, &self.jobs);
        let busy = &Busy { count: Mutex::new(taken.len()), done: Condvar::new() };
        let idle = &mut self.slots;
        let start = &Start::default();
        let results = thread::scope(|scope| {
            let held = start.0.lock();
            let mut workers = Vec::new();
            for (node, slot) in &mut taken {
                workers.push(scope.spawn(move || {
                    start.wait();
                    (node.name.clone(), busy.until_all(slot, |slot| work(node, slot, gate)))
                }));
            }
            if idle.values_mut().any(|slot| slot.open().is_some()) {
                scope.spawn(move || busy.keep_alive(idle.values_mut()));
            }
            drop(held);
            workers.into_iter().map(|worker| worker.join().unwrap_or_else(|panic| std::panic::resume_unwind(panic))).collect()
        });
        self.slots.extend(taken.into_iter().map(|(node, slot)| (node.name.clone(), slot)));
        results
    }

    /// Runs `work` on one host as [`Fleet::each`] does: however long it takes, the operator lock on the other master's connection stays.
    /// `None` when the cluster has no such host.
    pub fn one<T: Send>(&mut self, host: &str, work: impl Fn(&mut Slot) -> T + Sync) -> Option<T> {
        self.each(&[host.to_owned()].into(), |_, slot, _| work(slot)).into_values().next()
    }

    /// As [`Fleet::one`], over the host's connection, made where there is none.
    pub fn on<T: Send>(&mut self, host: &str, work: impl Fn(&mut dyn Transport) -> Result<T, String> + Sync) -> Result<T, String> {
        let done = self.ask(&[host.to_owned()].into(), |_, transport| work(transport));
        done.into_values().next().unwrap_or_else(|| Err(format!("{host}: no such node")))
    }

    /// Asks the named hosts something at once, over their connections, made where there are none.
    pub fn ask<T: Send>(
        &mut self,
        hosts: &BTreeSet<String>,
        question: impl Fn(&Node, &mut dyn Transport) -> Result<T, String> + Sync,
    ) -> BTreeMap<String, Result<T, String>> {
        let connector = self.connector;
        self.each(hosts, |node, slot, gate| gate.pass(|| question(node, slot.connect(connector, node).map_err(|e| e.to_string())?)))
    }

    /// Runs a command on this thread, over the connection that a host has; `None` where it has none.
    pub fn run(&mut self, node: &str, request: &Request) -> Option<Result<Output, RemoteError>> {
        self.slot(node).open().map(|transport| transport.run(request))
    }

    /// The slot of one host, for work on this thread.
    pub fn slot(&mut self, node: &str) -> &mut Slot {
        self.slots.entry(node.to_owned()).or_default()
    }

    /// Connects no more to those of these hosts that could not be observed: each further look would wait for them as long again.
    pub fn leave_unknown(&mut self, state: &ClusterState, hosts: impl Fn(&Node) -> bool) {
        let cluster = self.cluster;
        for node in cluster.nodes.iter().filter(|node| hosts(node)) {
            if let Some(Err(reason)) = state.get(&node.name) {
                self.slot(&node.name).leave_alone(&without_name(node, reason));
            }
        }
    }

    pub fn connector(&self) -> &'a dyn Connect {
        self.connector
    }

    /// Observes the named hosts, connecting where needed.
    pub fn observe(&mut self, hosts: &BTreeSet<String>, sink: Sink) -> ClusterState {
        let (cluster, connector) = (self.cluster, self.connector);
        self.each(hosts, |node, slot, gate| {
            gate.pass(|| reach(connector, node, slot, sink).and_then(|()| survey(cluster, node, slot, sink)))
        })
    }

    /// Asks who holds the MooseFS mounts of the named hosts, and notes it in their facts. Where that cannot be asked
    /// the host's facts are no longer known: nothing is to be unmounted there.
    pub fn see_holders(&mut self, hosts: &BTreeSet<String>, state: &mut ClusterState) {
        let points = |name: &str| -> Vec<String> {
            facts_of(state, name).map(|f| f.mounts.of_moosefs().into_iter().map(str::to_owned).collect()).unwrap_or_default()
        };
        let paths: BTreeMap<String, Vec<String>> = hosts.iter().map(|n| (n.clone(), points(n))).filter(|(_, p)| !p.is_empty()).collect();
        let names = paths.keys().cloned().collect();
        let seen = self.ask(&names, |node, transport| {
            let asked = paths.get(&node.name).map(Vec::as_slice).unwrap_or_default();
            survey::holders(node, transport, asked)
        });
        for (node, holders) in seen {
            match (holders, state.get_mut(&node)) {
                (Ok(holders), Some(Ok(facts))) => facts.holders = holders,
                (Err(reason), Some(facts)) => *facts = Err(reason),
                _ => {}
            }
        }
    }

    /// Gives the locks back, and returns when they are free: the next command may come at once. After a run that changed nothing it
    /// need not observe twice.
    pub fn release(&mut self, nodes: &[String], changed: bool) {
        let until = Instant::now() + FREE_WITHIN;
        for node in nodes {
            tracing::debug!(target: "lock", node, changed, "releasing the operator lock");
            // A connection that is gone has given it back.
            let _ = self.slot(node).open().map(|transport| transport.send_line(if changed { "end" } else { "unchanged" }));
        }
        for node in nodes {
            let slot = self.slot(node);
            while Instant::now() < until && slot.open().is_some_and(|transport| transport.keep_alive().is_ok()) {
                thread::sleep(Duration::from_millis(5));
            }
            slot.close();
        }
    }

    /// Observes the named hosts while the operator lock is taken on the masters among them, which costs no time then. Where somebody else
    /// may have had the lock meanwhile, they are observed again: facts that are acted on are as if they were read under it.
    pub fn observe_locking(&mut self, hosts: &BTreeSet<String>, locks: &Locks, sink: Sink) -> ClusterState {
        let (cluster, connector) = (self.cluster, self.connector);
        let mut state = self.each(hosts, |node, slot, gate| {
            let reached = gate.pass(|| reach(connector, node, slot, sink));
            if !locks.names(&node.name) {
                reached?;
                return gate.pass(|| survey(cluster, node, slot, sink));
            }
            let begin = Instant::now();
            let begun = slot.open().map(|transport| survey::begin(cluster, node, transport));
            locks.take(&node.name, slot)?;
            reached?;
            let begun = begun.ok_or("the connection is lost")?;
            gate.pass(|| observed(node, slot, begin, sink, |transport| begun?.end(cluster, node, transport)))
        });
        if locks.are_disturbed() {
            tracing::debug!(target: "lock", "observing again: another operator may have held the lock meanwhile");
            // A master whose connection is gone has no lock any more: nothing is to be done there.
            let again = hosts.iter().filter(|name| !locks.names(name) || matches!(state.get(*name), Some(Ok(_)))).cloned().collect();
            state.extend(self.observe(&again, sink));
        }
        state
    }
}

/// Held while threads are made: hosts wait for each other, so none begins before all are there. Where the system gives too few
/// (`ulimit -u`, a container's limit), making one panics, which ends those that wait here.
#[derive(Default)]
struct Start(Mutex<()>);

impl Start {
    fn wait(&self) {
        if self.0.lock().is_err() {
            std::panic::resume_unwind(Box::new("not all threads could be made"));
        }
    }
}

struct Busy {
    count: Mutex<usize>,
    done: Condvar,
}

/// Counts one host down, also when its work panics.
struct Leaves<'a>(&'a Busy);

impl Drop for Leaves<'_> {
    fn drop(&mut self) {
        let mut count = self.0.count.lock().unwrap_or_else(PoisonError::into_inner);
        *count -= 1;
        // Those that are done wait for the last one. Woken by each, they would take time as the square of the hosts.
        if *count == 0 {
            self.0.done.notify_all();
        }
    }
}

impl Busy {
    /// Does one host's work, then keeps its connection alive until the others are done too.
    fn until_all<T>(&self, slot: &mut Slot, work: impl FnOnce(&mut Slot) -> T) -> T {
        let leaves = Leaves(self);
        let result = work(slot);
        drop(leaves);
        self.keep_alive([slot]);
        result
    }

    /// Keeps connections alive until no host is worked on any more.
    fn keep_alive<'s>(&self, slots: impl IntoIterator<Item = &'s mut Slot>) {
        let mut slots: Vec<&mut Slot> = slots.into_iter().collect();
        let mut count = self.count.lock().unwrap_or_else(PoisonError::into_inner);
        while *count > 0 {
            count = self.done.wait_timeout(count, Duration::from_secs(1)).unwrap_or_else(PoisonError::into_inner).0;
            drop(count);
            for slot in &mut slots {
                // A connection found dead is noticed by whoever uses it next.
                let _ = slot.open().map(|transport| transport.keep_alive());
            }
            count = self.count.lock().unwrap_or_else(PoisonError::into_inner);
        }
    }
}

fn survey(cluster: &Cluster, node: &Node, slot: &mut Slot, sink: Sink) -> Result<HostFacts, String> {
    observed(node, slot, Instant::now(), sink, |transport| survey::observe(cluster, node, transport))
}

fn observed(
    node: &Node,
    slot: &mut Slot,
    begin: Instant,
    sink: Sink,
    read: impl FnOnce(&mut dyn Transport) -> Result<HostFacts, String>,
) -> Result<HostFacts, String> {
    let transport = slot.open().ok_or("the connection is lost")?;
    let facts = read(transport);
    report_facts(node, slot, begin, sink, &facts);
    facts
}

/// Reports how reading a host's facts went; one that does not answer is not asked again on this connection.
pub fn report_facts(node: &Node, slot: &mut Slot, begin: Instant, sink: Sink, facts: &Result<HostFacts, String>) {
    let what = match facts {
        Ok(_) => EventKind::Observed(begin.elapsed()),
        Err(reason) => {
            slot.close();
            EventKind::Unread(reason.clone())
        }
    };
    sink(Event { node: node.name.clone(), what });
}

fn reach(connector: &dyn Connect, node: &Node, slot: &mut Slot, sink: Sink) -> Result<(), String> {
    if slot.open().is_some() {
        return Ok(());
    }
    let emit = |what| sink(Event { node: node.name.clone(), what });
    emit(EventKind::Connecting);
    let begin = Instant::now();
    if let Err(error) = slot.connect(connector, node) {
        emit(EventKind::Unknown(error.to_string()));
        error.hint().into_iter().for_each(|hint| emit(EventKind::Advice(hint)));
        return Err(error.to_string());
    }
    emit(EventKind::Connected(begin.elapsed()));
    Ok(())
}

#[cfg(test)]
mod tests {
    use std::sync::atomic::{AtomicBool, Ordering};

    use super::*;
    use crate::remote::fake::{Call, FakeConnector};
    use crate::step::testing::cluster;

    #[test]
    fn connections_nothing_is_asked_of_live_on_while_others_work() {
        let (cluster, fake) = (cluster(), FakeConnector::new());
        let mut fleet = Fleet::new(&cluster, &fake, 4);
        for name in ["node1", "node2", "node3"] {
            fleet.slot(name).connect(&fake, cluster.node(name).unwrap()).unwrap();
        }
        let kept = AtomicBool::new(false);
        let breaths = |name: &str| fake.host(name).breaths();
        // The work lasts until both others were spoken to, ten seconds at most.
        fleet.each(&BTreeSet::from(["node3".to_owned()]), |_, _, _| {
            let end = Instant::now() + Duration::from_secs(10);
            while Instant::now() < end && !kept.load(Ordering::SeqCst) {
                kept.store(breaths("node1") > 0 && breaths("node2") > 0, Ordering::SeqCst);
                thread::sleep(Duration::from_millis(20));
            }
        });
        assert!(kept.into_inner(), "the locks of node1 and node2 would have ended");
        // They are the same connections, not new ones.
        assert!(fleet.slot("node1").open().is_some());
        assert!(!fake.host("node1").history().iter().any(|call| matches!(call, Call::Close)));
    }

    #[test]
    fn nothing_begins_where_one_host_gets_no_thread() {
        let (start, begun) = (Start::default(), AtomicBool::new(false));
        let made = std::panic::catch_unwind(std::panic::AssertUnwindSafe(|| {
            thread::scope(|scope| {
                let _held = start.0.lock();
                scope.spawn(|| {
                    start.wait();
                    begun.store(true, Ordering::SeqCst);
                });
                if !begun.load(Ordering::SeqCst) {
                    std::panic::resume_unwind(Box::new("no more threads"));
                }
            });
        }));
        assert!(made.is_err() && !begun.into_inner());
    }

    #[test]
    fn a_host_that_is_done_is_not_woken_by_each_of_the_others() {
        let (cluster, fake) = (cluster(), FakeConnector::new());
        let mut fleet = Fleet::new(&cluster, &fake, 8);
        let all: BTreeSet<String> = cluster.nodes.iter().map(|node| node.name.clone()).collect();
        let begin = Instant::now();
        fleet.each(&all, |node, slot, _| {
            slot.connect(&fake, node).unwrap();
            let turn = all.iter().position(|name| *name == node.name).unwrap();
            thread::sleep(Duration::from_millis(40) * u32::try_from(turn).unwrap());
        });
        let (first, seconds) = (all.first().unwrap(), usize::try_from(begin.elapsed().as_secs()).unwrap());
        let breaths = fake.host(first).breaths();
        assert!(all.len() > 4 && breaths <= 2 + seconds, "{breaths} for {} hosts in {seconds} s", all.len());
    }
}
