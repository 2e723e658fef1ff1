//! Keeps one connection per host across observing, acting and observing again, and runs work on
//! hosts in parallel. Start with [`Fleet`].

mod workers;

use std::collections::{BTreeMap, BTreeSet};
use std::thread;
use std::time::{Duration, Instant};

use remote::semaphore::Semaphore;
use remote::{CommandOutput, CommandRequest, Connector, RemoteError, Transport};

use super::event::{EngineEvent, EngineEventKind, EventSink};
use super::lock::OperatorLocks;
pub use super::slot::{ConnectionSlot, ssh_target, strip_node_prefix};
use crate::fact::HostFacts;
use crate::inventory::model::{Cluster, Node};
use crate::step::{ClusterState, facts_of};
use crate::survey;

/// How long to wait for released locks to become free. A busy node may need seconds to write its
/// journal.
const LOCK_RELEASE_TIMEOUT: Duration = Duration::from_secs(15);
const LOCK_RELEASE_POLL_INTERVAL: Duration = Duration::from_millis(5);

/// The connections to the nodes of a cluster, with a limit on how many hosts are worked on at once.
pub struct Fleet<'a> {
    cluster: &'a Cluster,
    connector: &'a dyn Connector,
    jobs: Semaphore,
    slots: BTreeMap<String, ConnectionSlot>,
}

impl<'a> Fleet<'a> {
    /// Creates a fleet without any connections. At most `jobs` hosts are worked on at once.
    pub fn new(cluster: &'a Cluster, connector: &'a dyn Connector, jobs: usize) -> Self {
        Self { cluster, connector, jobs: Semaphore::new(jobs.max(1)), slots: BTreeMap::new() }
    }

    /// Runs `work` for all named hosts in parallel, one thread each, and returns the results by
    /// host name. `work` receives the semaphore that limits concurrent jobs and must acquire it
    /// itself.
    ///
    /// The connections of finished and uninvolved hosts are kept alive until the last host is done,
    /// because the operator locks depend on them.
    pub fn for_each_host<T: Send>(
        &mut self,
        hosts: &BTreeSet<String>,
        work: impl Fn(&Node, &mut ConnectionSlot, &Semaphore) -> T + Sync,
    ) -> BTreeMap<String, T> {
        let nodes: Vec<&Node> =
            self.cluster.nodes.iter().filter(|n| hosts.contains(&n.name)).collect();
        let mut taken: Vec<(&Node, ConnectionSlot)> = nodes
            .into_iter()
            .map(|n| (n, self.slots.remove(&n.name).unwrap_or_default()))
            .collect();

        let connector = self.connector;
        let semaphore = &self.jobs;
        let work = &|node: &Node, slot: &mut ConnectionSlot| {
            slot.reconnect_if_needed(connector, node);
            let result = work(node, slot, semaphore);
            // The operator lock would expire on a broken connection while the other hosts work.
            slot.reconnect_if_needed(connector, node);
            result
        };

        let results = workers::run_workers(&mut taken, &mut self.slots, work);
        self.slots.extend(taken.into_iter().map(|(node, slot)| (node.name.clone(), slot)));
        results
    }

    /// Runs `work` on the connection slot of one host, in the manner of [`Fleet::for_each_host`]:
    /// the operator lock on the other master stays alive however long the work takes. Returns
    /// `None` if the cluster has no such host.
    pub fn with_slot<T: Send>(
        &mut self,
        host: &str,
        work: impl Fn(&mut ConnectionSlot) -> T + Sync,
    ) -> Option<T> {
        self.for_each_host(&[host.to_owned()].into(), |_, slot, _| work(slot)).into_values().next()
    }

    /// Runs `work` on the connection of one host, connecting first if necessary. The other
    /// connections are kept alive meanwhile.
    pub fn with_connection<T: Send>(
        &mut self,
        host: &str,
        work: impl Fn(&mut dyn Transport) -> Result<T, String> + Sync,
    ) -> Result<T, String> {
        let results = self.query_hosts(&[host.to_owned()].into(), |_, transport| work(transport));
        results.into_values().next().unwrap_or_else(|| Err(format!("{host}: no such node")))
    }

    /// Runs `query` on the connections of all named hosts in parallel, connecting where necessary,
    /// and returns the results by host name.
    pub fn query_hosts<T: Send>(
        &mut self,
        hosts: &BTreeSet<String>,
        query: impl Fn(&Node, &mut dyn Transport) -> Result<T, String> + Sync,
    ) -> BTreeMap<String, Result<T, String>> {
        let connector = self.connector;
        self.for_each_host(hosts, |node, slot, semaphore| {
            semaphore.with_permit(|| {
                let transport = slot.connect(connector, node).map_err(|error| error.to_string())?;
                query(node, transport)
            })
        })
    }

    /// Runs a request on the calling thread over the host's existing connection. Returns `None` if
    /// the host is not connected.
    pub fn run_if_connected(
        &mut self,
        node: &str,
        request: &CommandRequest,
    ) -> Option<Result<CommandOutput, RemoteError>> {
        self.slot(node).transport().map(|transport| transport.run(request))
    }

    /// Returns the connection slot of a host, for work on the calling thread.
    pub fn slot(&mut self, node: &str) -> &mut ConnectionSlot {
        let slot = self.slots.entry(node.to_owned()).or_default();
        if let Some(node) = self.cluster.node(node) {
            slot.reconnect_if_needed(self.connector, node);
        }
        slot
    }

    /// Stops connecting to the selected hosts that could not be observed in `state`. Each further
    /// observation would otherwise wait for their connection timeout again.
    pub fn abandon_unreachable(
        &mut self,
        state: &ClusterState,
        is_selected: impl Fn(&Node) -> bool,
    ) {
        let cluster = self.cluster;
        for node in cluster.nodes.iter().filter(|node| is_selected(node)) {
            if let Some(Err(reason)) = state.get(&node.name) {
                self.slot(&node.name).abandon(&strip_node_prefix(node, reason));
            }
        }
    }

    pub fn connector(&self) -> &'a dyn Connector {
        self.connector
    }

    /// Collects the facts of the named hosts in parallel, connecting where necessary.
    pub fn observe(&mut self, hosts: &BTreeSet<String>, sink: EventSink) -> ClusterState {
        let cluster = self.cluster;
        let connector = self.connector;
        self.for_each_host(hosts, |node, slot, semaphore| {
            semaphore.with_permit(|| {
                ensure_connected(connector, node, slot, sink)?;
                survey_host(cluster, node, slot, sink)
            })
        })
    }

    /// Probes which processes hold the MooseFS mounts of the named hosts, and adds them to the
    /// facts in `state`. If the probe fails, the host's facts are replaced by the error, so that
    /// nothing is unmounted there.
    pub fn observe_mount_holders(&mut self, hosts: &BTreeSet<String>, state: &mut ClusterState) {
        let points = |name: &str| -> Vec<String> {
            facts_of(state, name)
                .map(|f| f.mounts.moosefs_mount_points().into_iter().map(str::to_owned).collect())
                .unwrap_or_default()
        };
        let paths: BTreeMap<String, Vec<String>> =
            hosts.iter().map(|n| (n.clone(), points(n))).filter(|(_, p)| !p.is_empty()).collect();

        let names = paths.keys().cloned().collect();
        let results = self.query_hosts(&names, |node, transport| {
            let mount_points = paths.get(&node.name).map(Vec::as_slice).unwrap_or_default();
            survey::survey_mount_holders(node, transport, mount_points)
        });

        for (node, holders) in results {
            match (holders, state.get_mut(&node)) {
                (Ok(holders), Some(Ok(facts))) => facts.holders = holders,
                (Err(reason), Some(facts)) => *facts = Err(reason),
                _ => {}
            }
        }
    }

    /// Releases the operator lock on the given nodes, closes their connections and waits until the
    /// locks are free, so that the next command can start at once. If `changed` is false, that
    /// command does not have to observe twice.
    pub fn release_locks(&mut self, nodes: &[String], changed: bool) {
        let deadline = Instant::now() + LOCK_RELEASE_TIMEOUT;
        let command = if changed { "end" } else { "unchanged" };
        for node in nodes {
            tracing::debug!(target: "lock", node, changed, "releasing the operator lock");
            // A lost connection has already released its lock.
            let _ = self.slot(node).transport().map(|transport| transport.send_line(command));
        }

        let lock_script_answers = |slot: &mut ConnectionSlot| {
            slot.transport().is_some_and(|transport| transport.keep_alive().is_ok())
        };
        for node in nodes {
            let slot = self.slot(node);
            while Instant::now() < deadline && lock_script_answers(slot) {
                thread::sleep(LOCK_RELEASE_POLL_INTERVAL);
            }
            slot.close();
        }
    }

    /// Observes the named hosts while taking the operator lock on the masters among them, so that
    /// locking costs no extra time.
    ///
    /// If another operator may have held the lock meanwhile, the hosts are observed again. The
    /// facts are therefore as reliable as if they had been read under the lock.
    pub fn observe_and_lock(
        &mut self,
        hosts: &BTreeSet<String>,
        locks: &OperatorLocks,
        sink: EventSink,
    ) -> ClusterState {
        let cluster = self.cluster;
        let connector = self.connector;

        let mut state = self.for_each_host(hosts, |node, slot, semaphore| {
            let reached = semaphore.with_permit(|| ensure_connected(connector, node, slot, sink));
            if !locks.includes(&node.name) {
                reached?;
                return semaphore.with_permit(|| survey_host(cluster, node, slot, sink));
            }

            let begin = Instant::now();
            let pending_survey =
                slot.transport().map(|transport| survey::start_survey(cluster, node, transport));
            locks.acquire_in_order(&node.name, slot)?;
            reached?;

            let pending_survey = pending_survey.ok_or("the connection is lost")?;
            semaphore.with_permit(|| {
                read_and_report_facts(node, slot, begin, sink, |transport| {
                    pending_survey?.finish(cluster, node, transport)
                })
            })
        });

        if locks.is_contended() {
            tracing::debug!(
                target: "lock",
                "observing again: another operator may have held the lock meanwhile"
            );
            // A master whose connection is lost no longer has the lock, so nothing may be done
            // there.
            let has_lost_lock =
                |name: &str| locks.includes(name) && !matches!(state.get(name), Some(Ok(_)));
            let to_observe = hosts.iter().filter(|name| !has_lost_lock(name)).cloned().collect();
            state.extend(self.observe(&to_observe, sink));
        }
        state
    }
}

/// Collects all facts of a connected host and reports the result as an event.
fn survey_host(
    cluster: &Cluster,
    node: &Node,
    slot: &mut ConnectionSlot,
    sink: EventSink,
) -> Result<HostFacts, String> {
    read_and_report_facts(node, slot, Instant::now(), sink, |transport| {
        survey::survey_node(cluster, node, transport)
    })
}

/// Reads a host's facts with `read` over its open connection and reports the result as an event.
/// `begin` is when the survey started.
fn read_and_report_facts(
    node: &Node,
    slot: &mut ConnectionSlot,
    begin: Instant,
    sink: EventSink,
    read: impl FnOnce(&mut dyn Transport) -> Result<HostFacts, String>,
) -> Result<HostFacts, String> {
    let transport = slot.transport().ok_or("the connection is lost")?;
    let facts = read(transport);
    report_facts(node, slot, begin, sink, &facts);
    facts
}

/// Emits the event for a finished survey. If the survey failed, the connection is closed so that it
/// is not used again.
pub fn report_facts(
    node: &Node,
    slot: &mut ConnectionSlot,
    begin: Instant,
    sink: EventSink,
    facts: &Result<HostFacts, String>,
) {
    let kind = match facts {
        Ok(_) => EngineEventKind::Observed(begin.elapsed()),
        Err(reason) => {
            slot.close();
            EngineEventKind::SurveyFailed(reason.clone())
        }
    };
    sink(EngineEvent { node: node.name.clone(), kind });
}

/// Connects to a host unless it is already connected, and reports the attempt as events.
fn ensure_connected(
    connector: &dyn Connector,
    node: &Node,
    slot: &mut ConnectionSlot,
    sink: EventSink,
) -> Result<(), String> {
    if slot.transport().is_some() {
        return Ok(());
    }

    let emit = |kind| sink(EngineEvent { node: node.name.clone(), kind });
    emit(EngineEventKind::Connecting);
    let begin = Instant::now();
    if let Err(error) = slot.connect(connector, node) {
        emit(EngineEventKind::Unknown(error.to_string()));
        if let Some(hint) = error.hint() {
            emit(EngineEventKind::Hint(hint));
        }
        return Err(error.to_string());
    }

    emit(EngineEventKind::Connected(begin.elapsed()));
    Ok(())
}

#[cfg(test)]
mod tests {
    use std::sync::atomic::{AtomicBool, Ordering};

    use remote::fake::{FakeConnector, RecordedCall};

    use super::*;
    use crate::step::testing::reference_cluster;

    #[test]
    fn idle_connections_are_kept_alive_while_other_hosts_work() {
        let cluster = reference_cluster();
        let fake = FakeConnector::new();
        let mut fleet = Fleet::new(&cluster, &fake, 4);
        for name in ["node1", "node2", "node3"] {
            fleet.slot(name).connect(&fake, cluster.node(name).unwrap()).unwrap();
        }

        let kept_alive = AtomicBool::new(false);
        let keep_alives = |name: &str| fake.host(name).keepalive_count();
        // The work lasts until both other hosts have received a keep-alive, for ten seconds at
        // most.
        fleet.for_each_host(&BTreeSet::from(["node3".to_owned()]), |_, _, _| {
            let end = Instant::now() + Duration::from_secs(10);
            while Instant::now() < end && !kept_alive.load(Ordering::SeqCst) {
                kept_alive
                    .store(keep_alives("node1") > 0 && keep_alives("node2") > 0, Ordering::SeqCst);
                thread::sleep(Duration::from_millis(20));
            }
        });
        assert!(kept_alive.into_inner(), "the locks of node1 and node2 would have ended");

        // They are the same connections, not new ones.
        assert!(fleet.slot("node1").transport().is_some());
        assert!(
            !fake.host("node1").history().iter().any(|call| matches!(call, RecordedCall::Close))
        );
    }

    #[test]
    fn a_connection_that_a_tunnel_broke_is_replaced_with_its_lock() {
        let cluster = reference_cluster();
        let fake = FakeConnector::new();
        let mut fleet = Fleet::new(&cluster, &fake, 4);
        fleet.slot("node1").connect(&fake, cluster.node("node1").unwrap()).unwrap();
        fleet.slot("node1").set_relock(Box::new(|_, transport| {
            transport.start_held_command(&CommandRequest::new(["lock"])).map(drop)
        }));
        let break_connection = |slot: &mut ConnectionSlot| {
            fake.host("node1").time_out_next_tunnel();
            assert!(
                slot.transport().unwrap().open_tcp("172.16.0.47", 9421, Duration::ZERO).is_err()
            );
        };
        let holds_lock =
            |slot: &mut ConnectionSlot| slot.transport().unwrap().send_line("alive").is_ok();

        break_connection(fleet.slot("node1"));
        assert!(holds_lock(fleet.slot("node1")));
        break_connection(fleet.slot("node1"));
        assert_eq!(fleet.with_slot("node1", holds_lock), Some(true));
        fleet.with_slot("node1", break_connection);
        assert!(
            holds_lock(fleet.slots.get_mut("node1").unwrap()),
            "the lock must be taken again before the next use"
        );
    }

    #[test]
    fn finished_host_is_not_woken_by_every_other_host() {
        let cluster = reference_cluster();
        let fake = FakeConnector::new();
        let mut fleet = Fleet::new(&cluster, &fake, 8);
        let all: BTreeSet<String> = cluster.nodes.iter().map(|node| node.name.clone()).collect();
        let begin = Instant::now();
        fleet.for_each_host(&all, |node, slot, _| {
            slot.connect(&fake, node).unwrap();
            let turn = all.iter().position(|name| *name == node.name).unwrap();
            thread::sleep(Duration::from_millis(40) * u32::try_from(turn).unwrap());
        });

        let first = all.first().unwrap();
        let seconds = usize::try_from(begin.elapsed().as_secs()).unwrap();
        let keep_alives = fake.host(first).keepalive_count();
        assert!(
            all.len() > 4 && keep_alives <= 2 + seconds,
            "{keep_alives} for {} hosts in {seconds} s",
            all.len()
        );
    }
}
