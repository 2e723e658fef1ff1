//! Observes the whole cluster in parallel: each node's facts over its SSH connection, and its
//! MooseFS daemons. The entry point is [`observe_cluster`].

use std::collections::BTreeSet;
use std::sync::mpsc::{self, RecvTimeoutError};
use std::sync::{Mutex, PoisonError};
use std::thread;
use std::time::{Duration, Instant};

use indexmap::{IndexMap, IndexSet};
use moosefs::protocol::MasterReport;
use remote::{Connector, RemoteError, Transport, threads};

use crate::context::CommandContext;
use crate::engine::event::EventSink;
use crate::engine::fleet::{self, Fleet, strip_node_prefix};
use crate::engine::lock::OperatorLocks;
use crate::error::{self, Error};
use crate::fact::HostFacts;
use crate::health::{
    ClusterReport, MasterQueryError, MasterQueryResult, MasterReply, NodeView, clients,
};
use crate::inventory::model::{Cluster, Node, NodeRole};
use crate::report::print_message;
use crate::step::ClusterState;
pub use crate::survey::{survey_for_health, survey_node};
use crate::workflow::daemons::{query_disks_of, query_master, without_dismissed_errors};
use crate::workflow::operation::{Operation, ensure_no_unfinished_conversion};

/// A function that collects the facts of one node.
pub type CollectFactsFn<'a> =
    dyn Fn(&Cluster, &Node, &mut dyn Transport) -> Result<HostFacts, String> + Sync + 'a;

/// The state of the cluster at one moment: the health report, and the facts on which it is based.
pub struct ClusterSnapshot {
    pub report: ClusterReport,
    pub state: ClusterState,
}

/// Time after which an operator at a terminal is shown which nodes delay a report.
const SLOW_NODE_NOTICE_DELAY: Duration = Duration::from_secs(5);

/// Collects a report from all nodes in parallel, with only the facts that health checks need. On a
/// terminal it names nodes that are slow to respond.
pub fn collect_status_report(context: &CommandContext, cluster: &Cluster) -> ClusterReport {
    let connector = context.connector();
    let jobs = usize::from(context.global.jobs);
    if !context.interactive {
        return collect_cluster_report(cluster, connector, jobs, &survey_for_health);
    }
    with_slow_node_notice(&survey_for_health, SLOW_NODE_NOTICE_DELAY, print_message, |observe| {
        collect_cluster_report(cluster, connector, jobs, observe)
    })
}

/// Returns an error that groups the nodes by the reason why they are unreachable, or `None` if any
/// node is reachable.
pub fn all_nodes_unreachable_error(report: &ClusterReport) -> Option<Error> {
    if report.nodes.iter().any(|node| node.reachable) {
        return None;
    }

    let mut reasons: IndexMap<&str, Vec<&str>> = IndexMap::new();
    for node in &report.nodes {
        let reason = node.unreachable_reason.as_deref().unwrap_or("no reason known");
        reasons.entry(reason).or_default().push(&node.name);
    }

    let lines: Vec<String> =
        reasons.iter().map(|(reason, nodes)| format!("{}: {reason}", nodes.join(", "))).collect();
    let error =
        Error::failed(format!("{}: no node can be asked\n{}", report.cluster, lines.join("\n")));
    let fixes: IndexSet<&str> =
        report.nodes.iter().filter_map(|node| node.unreachable_fix.as_deref()).collect();
    Some(fixes.into_iter().fold(error, Error::hint))
}

/// Runs `work` with a wrapper of `observe` that tracks the nodes being probed. If some are still
/// pending after `delay`, `print` is called once with their names.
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
        threads::spawn_scoped(scope, move || {
            while ended.recv_timeout(delay) == Err(RecvTimeoutError::Timeout) {
                let late: Vec<String> = pending
                    .lock()
                    .unwrap_or_else(PoisonError::into_inner)
                    .iter()
                    .cloned()
                    .collect();
                if !late.is_empty() {
                    return print(&format!(
                        "waiting for {}: the login works, but no answer yet",
                        late.join(", ")
                    ));
                }
            }
        });

        let result = work(&tracked);
        drop(working);
        result
    })
}

/// Collects a report from all nodes over new connections, at most `jobs` nodes at a time.
pub fn collect_cluster_report(
    cluster: &Cluster,
    connector: &dyn Connector,
    jobs: usize,
    observe: &CollectFactsFn,
) -> ClusterReport {
    observe_cluster(cluster, &mut Fleet::new(cluster, connector, jobs), observe, None, &|_| {}).0
}

/// Observes all nodes in parallel over the fleet's connections, opening them where necessary.
/// Returns the cluster report and the facts on which it is based.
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
    let unreachable = |node: &Node, reason: &str| {
        (NodeView::unreachable(node, strip_node_prefix(node, reason)), None, Err(reason.to_owned()))
    };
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
    let mut nodes = Vec::new();
    let mut master_replies = Vec::new();
    for node in &cluster.nodes {
        if let Some((view, master_reply, facts)) = observations.remove(&node.name) {
            state.insert(node.name.clone(), facts);
            master_replies.extend(master_reply.map(|w| (node.name.clone(), view.vip_present, w)));
            nodes.push(view);
        }
    }
    let master = MasterQueryResult::from_replies(master_replies)
        .unwrap_or_else(|| query_master_from_other_nodes(cluster, &nodes, fleet));
    let mut report = ClusterReport::new(cluster, nodes, master);
    report.observed_at = unix_time_now() as i64;
    clients::mark_mounts_of_deleted_directories(&mut report, &mut state);
    (report, state)
}

/// Collects one node's facts and queries its daemons. Returns the node's view, the master's reply
/// if it was queried from there, and the facts.
///
/// If the facts cannot be collected, the view is that of an unreachable node, and the reason takes
/// the place of the facts.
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
                "the login works: run this again; `mfsctl exec --timeout 10s {} -- true` shows \
                 whether commands run there",
                node.name
            );
            let view = NodeView {
                unreachable_fix: Some(fix),
                ..NodeView::unreachable(node, strip_node_prefix(node, &reason))
            };
            return (view, None, Err(reason));
        }
    };

    let mut view = NodeView::from_facts(cluster, node, &facts, sent, unix_time_now());
    let mut master_reply = None;
    if node.has_role(NodeRole::Master)
        && (view.vip_present == Some(true) || view.master_running == Some(true))
    {
        // Use only addresses that the node has. Connecting to an unassigned address takes seconds
        // to fail, and breaks the SSH connection together with any lock that it holds.
        let candidates = [cluster.vip.address, node.address];
        let addresses =
            if view.vip_present == Some(true) { &candidates[..] } else { &candidates[1..] };
        master_reply = Some(query_master(cluster, addresses, transport));
    }

    if node.has_role(NodeRole::Chunkserver) && view.chunkserver_running != Some(false) {
        let running = node.chunkservers().filter(|server| facts.is_chunkserver_running(*server));
        match query_disks_of(running, transport) {
            Ok(disks) => {
                view.disks =
                    Some(without_dismissed_errors(disks, &facts.moosefs.dismissed_disk_errors))
            }
            Err(reason) => view.disks_unknown_reason = Some(reason),
        }
    }
    (view, master_reply, Ok(facts))
}

/// Number of nodes that query the virtual IP when no master can. One is not enough, because it may
/// have no route there.
const MAX_FALLBACK_NODES: usize = 3;

/// Queries the virtual IP through other nodes when no master node has supplied a reply. This is
/// done only if a master is unreachable, since that one may hold the address.
fn query_master_from_other_nodes(
    cluster: &Cluster,
    nodes: &[NodeView],
    fleet: &mut Fleet,
) -> MasterQueryResult {
    let (masters, others): (Vec<_>, Vec<_>) =
        nodes.iter().partition(|n| n.roles.contains(&NodeRole::Master));
    if masters.iter().all(|n| n.reachable) {
        return MasterQueryResult::silent(format!(
            "no master has the address {} or runs mfsmaster",
            cluster.vip.address
        ));
    }

    // A failed tunnel may break the SSH connection, and a master's connection holds the operator
    // lock. So a master is used only if no other node is reachable.
    let reachable = |of: Vec<&NodeView>| {
        of.into_iter()
            .filter(|n| n.reachable)
            .map(|n| n.name.clone())
            .take(MAX_FALLBACK_NODES)
            .collect()
    };

    let candidates: BTreeSet<String> = Some(reachable(others))
        .filter(|some: &BTreeSet<_>| !some.is_empty())
        .unwrap_or_else(|| reachable(masters));
    let mut last_error = MasterQueryError::Failed("no node could be reached".to_owned());
    let connector = fleet.connector();
    let reply = fleet.for_each_host(&candidates, |node, slot, _| {
        let transport = slot
            .transport()
            .ok_or_else(|| MasterQueryError::Failed("the connection is lost".to_owned()))?;
        let reply = query_master(cluster, &[cluster.vip.address], transport);
        // The node answered a moment ago. If it now counted as unreachable, a restore would leave
        // out its copy of the metadata.
        if slot.keep_alive().is_err() {
            let _ = slot.connect(connector, node);
        }
        reply
    });

    for (through, response) in reply {
        match response {
            Ok((address, report)) => {
                return MasterQueryResult::Answered { through, address, report };
            }
            Err(reason) => last_error = reason,
        }
    }
    MasterQueryResult::Silent { reason: last_error }
}

/// Returns the master's report, or a refusal if the master did not respond, because nothing may be
/// changed without it.
pub fn require_master_report(report: &ClusterReport) -> error::Result<&MasterReport> {
    match &report.master {
        MasterQueryResult::Answered { report, .. } => Ok(report),
        MasterQueryResult::Silent { reason } => {
            Err(Error::refused(format!("the master does not answer: {reason}"))
                .hint("`mfsctl status` shows what to do about it"))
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
        observe_cluster(operation.cluster, &mut operation.fleet, &survey_node, None, &|e| {
            operation.monitor.show_event(&e)
        });
    ClusterSnapshot { report, state }
}

/// Observes all nodes without showing any progress.
pub fn take_snapshot_quietly(operation: &mut Operation) -> ClusterSnapshot {
    let (report, state) =
        observe_cluster(operation.cluster, &mut operation.fleet, &survey_node, None, &|_| {});
    ClusterSnapshot { report, state }
}

/// Observes the cluster every second until `evaluate` returns `true`, the timeout expires, or the
/// operator interrupts. Returns the value from the last evaluation.
pub fn observe_until<T>(
    operation: &mut Operation,
    timeout: Duration,
    evaluate: impl Fn(&ClusterSnapshot) -> (bool, T),
) -> T {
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

/// Observes all nodes before a change, and takes the operator lock on the masters unless this is a
/// dry run. `command_name` is shown to operators who find the lock taken.
pub fn lock_and_take_snapshot(
    operation: &mut Operation,
    command_name: &str,
    dry_run: bool,
) -> error::Result<ClusterSnapshot> {
    let snapshot = if dry_run {
        take_snapshot(operation)
    } else {
        let cluster = operation.cluster;
        let (report, state) = operation
            .acquire_lock_during(command_name, |fleet, locks, sink| {
                observe_cluster(cluster, fleet, &survey_node, Some(locks), sink)
            })?;
        ClusterSnapshot { report, state }
    };

    ensure_no_unfinished_conversion(command_name, &snapshot.state)?;
    Ok(snapshot)
}

#[cfg(test)]
mod tests {
    //! Tests of observing a cluster of fake nodes, above all of the route by which the master is
    //! queried.

    use std::net::Ipv4Addr;

    use remote::CommandRequest;
    use remote::fake::{FakeConnector, FakeReply, RecordedCall};

    use super::*;
    use crate::fact::moosefs::DaemonProcess;
    use crate::fact::network::InterfaceAddress;
    use crate::health::{Severity, evaluate_health};
    use crate::step::testing::reference_cluster;
    use crate::workflow::testing;

    /// Responds to requests with the captured replies of a healthy master or chunkserver.
    fn serve_healthy_capture(requests: &[u8]) -> Vec<u8> {
        testing::respond_to_frames(requests, |command, payload| {
            testing::captured_reply("healthy", command, payload)
        })
    }

    /// Returns a node's facts in the reference cluster, in which node1 is active.
    fn reference_facts(
        cluster: &Cluster,
        node: &Node,
        _: &mut dyn Transport,
    ) -> Result<HostFacts, String> {
        let mut facts = HostFacts::default();
        facts.system.hostname.clone_from(&node.name);
        facts.system.epoch = unix_time_now();
        if node.name == "node1" {
            facts.network.addresses.push(InterfaceAddress {
                interface: "vec0".into(),
                address: cluster.vip.address,
                prefix: 32,
            });
        }

        if node.has_role(NodeRole::Chunkserver) {
            facts.moosefs.processes.push(DaemonProcess {
                pid: 7,
                name: "mfschunkserver".into(),
                age: 60.0,
            });
        }
        Ok(facts)
    }

    fn tcp_calls(fake: &FakeConnector, node: &str) -> Vec<(String, u16)> {
        let tcp = |call: &RecordedCall| {
            if let RecordedCall::Tcp(host, port) = call {
                Some((host.clone(), *port))
            } else {
                None
            }
        };
        fake.host(node).history().iter().filter_map(tcp).collect()
    }

    fn master_silence_reason(report: &ClusterReport) -> String {
        match &report.master {
            MasterQueryResult::Silent { reason } => reason.to_string(),
            MasterQueryResult::Answered { .. } => "it answered".to_owned(),
        }
    }

    #[test]
    fn a_node_that_loses_its_connection_while_it_queries_the_vip_is_reconnected() {
        let cluster = reference_cluster();
        let fake = FakeConnector::new();
        fake.host("node1").set_down(Some(RemoteError::Unreachable {
            node: "node1".to_owned(),
            reason: "no route".to_owned(),
        }));
        fake.host("node3").on_command("reset", FakeReply::lose_connection());

        let observe_then_reset = |cluster: &Cluster, node: &Node, transport: &mut dyn Transport| {
            let _ = transport.run(&CommandRequest::new(["reset"]));
            reference_facts(cluster, node, transport)
        };
        collect_cluster_report(&cluster, &fake, 32, &observe_then_reset);
        assert_eq!(
            (fake.host("node3").connection_count(), fake.host("node4").connection_count()),
            (2, 1)
        );
    }

    #[test]
    fn master_is_queried_through_the_holder_of_the_vip() {
        let cluster = reference_cluster();
        let fake = FakeConnector::new();
        fake.host("node1").serve_tcp(9421, serve_healthy_capture);
        for node in ["node3", "node4", "node5"] {
            fake.host(node).serve_tcp(9422, serve_healthy_capture);
        }

        let report = collect_cluster_report(&cluster, &fake, 32, &reference_facts);
        let MasterQueryResult::Answered { through, address, report: master_report } =
            &report.master
        else {
            unreachable!("{}", master_silence_reason(&report))
        };

        assert_eq!((through.as_str(), *address), ("node1", cluster.vip.address));
        assert_eq!(master_report.chunkservers.len(), 3);
        assert_eq!(tcp_calls(&fake, "node1"), [("172.16.0.47".to_owned(), 9421)]);
        assert_eq!(tcp_calls(&fake, "node2"), []);
        assert_eq!(
            report.nodes.iter().map(|n| n.name.as_str()).collect::<Vec<_>>(),
            cluster.nodes.iter().map(|n| n.name.as_str()).collect::<Vec<_>>()
        );
        assert!(report.nodes.iter().all(|n| n.reachable && n.clock_offset_ms == Some(0)));
        assert_eq!(
            report
                .with_role(NodeRole::Chunkserver)
                .filter(|n| n.disks.as_ref().is_some_and(|d| d.len() == 1))
                .count(),
            3
        );
    }

    #[test]
    fn the_nodes_own_address_is_tried_when_the_virtual_one_fails() {
        let cluster = reference_cluster();
        let fake = FakeConnector::new();
        let mut node = fake.connect(&crate::engine::fleet::ssh_target(&cluster.nodes[0])).unwrap();
        let reason = query_master(
            &cluster,
            &[cluster.vip.address, Ipv4Addr::new(172, 16, 0, 41)],
            node.as_mut(),
        )
        .unwrap_err()
        .to_string();
        assert_eq!(tcp_calls(&fake, "node1").len(), 2);
        assert!(
            reason.contains("172.16.0.47:9421: ") && reason.contains("; 172.16.0.41:9421: "),
            "{reason}"
        );
    }

    #[test]
    fn a_node_that_forbids_forwarding_is_distinguished_from_a_silent_master() {
        let cluster = reference_cluster();
        let fake = FakeConnector::new();
        let mut node = fake.connect(&crate::engine::fleet::ssh_target(&cluster.nodes[0])).unwrap();
        let mut query =
            || query_master(&cluster, &[cluster.vip.address], node.as_mut()).unwrap_err();
        assert!(matches!(query(), MasterQueryError::Failed(_)));
        fake.host("node1").forbid_forwarding();
        assert!(matches!(
            query(),
            MasterQueryError::ForwardingForbidden(message)
                if message.starts_with("172.16.0.47:9421: node1: ")
        ));
    }

    #[test]
    fn configured_master_port_is_used() {
        let mut cluster = reference_cluster();
        let fake = FakeConnector::new();
        cluster.moosefs.master.insert("MATOCL_LISTEN_PORT".into(), "19421".into());
        fake.host("node1").serve_tcp(19421, serve_healthy_capture);
        let report = collect_cluster_report(&cluster, &fake, 32, &reference_facts);
        assert!(report.master_report().is_some(), "{}", master_silence_reason(&report));
    }

    #[test]
    fn another_node_queries_the_master_if_both_masters_are_unreachable() {
        let cluster = reference_cluster();
        let fake = FakeConnector::new();
        for node in ["node1", "node2"] {
            let error =
                RemoteError::Unreachable { node: node.into(), reason: "no route to host".into() };
            fake.host(node).set_down(Some(error));
        }

        // The first node has no route to the virtual IP, which says nothing about the master.
        fake.host("node4").serve_tcp(9421, serve_healthy_capture);
        let report = collect_cluster_report(&cluster, &fake, 32, &reference_facts);
        let MasterQueryResult::Answered { through, .. } = &report.master else {
            unreachable!("{}", master_silence_reason(&report))
        };

        assert_eq!(through, "node4");
        assert_eq!(tcp_calls(&fake, "node3").iter().filter(|(_, port)| *port == 9421).count(), 1);
        assert_eq!(
            report.nodes[0].unreachable_reason.as_deref(),
            Some("unreachable: no route to host")
        );
        assert!(evaluate_health(&report).iter().any(|f| f.rule == "node-reachable"
            && f.severity == Severity::Critical
            && f.subject == "node1"));
    }

    #[test]
    fn unassigned_vip_is_not_connected_to() {
        let cluster = reference_cluster();
        let fake = FakeConnector::new();
        let nowhere = |cluster: &Cluster, node: &Node, transport: &mut dyn Transport| {
            reference_facts(cluster, node, transport).map(|mut facts| {
                facts.network.addresses.clear();
                facts
            })
        };
        let report = collect_cluster_report(&cluster, &fake, 32, &nowhere);
        assert!(
            master_silence_reason(&report).contains("no master has the address 172.16.0.47"),
            "{}",
            master_silence_reason(&report)
        );

        for node in &cluster.nodes {
            assert!(
                !tcp_calls(&fake, &node.name).iter().any(|(_, port)| *port == 9421),
                "{}",
                node.name
            );
        }

        // A master that runs without the virtual IP is queried at its own address.
        let alone = |cluster: &Cluster, node: &Node, transport: &mut dyn Transport| {
            nowhere(cluster, node, transport).map(|mut facts| {
                if node.name == "node2" {
                    facts.moosefs.processes.push(DaemonProcess {
                        pid: 8,
                        name: "mfsmaster".into(),
                        age: 60.0,
                    });
                }
                facts
            })
        };
        let _ = collect_cluster_report(&cluster, &fake, 32, &alone);
        assert_eq!(tcp_calls(&fake, "node2"), [("172.16.0.42".to_owned(), 9421)]);
        assert_eq!(tcp_calls(&fake, "node1"), []);
    }

    #[test]
    fn report_is_built_when_all_nodes_are_down() {
        let cluster = reference_cluster();
        let fake = FakeConnector::new();
        for node in &cluster.nodes {
            fake.host(&node.name).set_down(Some(RemoteError::Unreachable {
                node: node.name.clone(),
                reason: "down".into(),
            }));
        }

        let report = collect_cluster_report(&cluster, &fake, 2, &reference_facts);
        assert_eq!(master_silence_reason(&report), "no node could be reached");
        assert!(report.nodes.iter().all(|n| !n.reachable));

        // The report can still be rendered.
        let _ = crate::report::status::render_status(
            &report,
            &evaluate_health(&report),
            false,
            Some(80),
            false,
        );
    }

    #[test]
    fn garbage_on_the_port_is_a_reason_not_a_crash() {
        let cluster = reference_cluster();
        let fake = FakeConnector::new();
        fake.host("node1").serve_tcp(9421, |_| b"HTTP/1.1 400 Bad Request\r\n\r\n".to_vec());
        let report = collect_cluster_report(&cluster, &fake, 32, &reference_facts);
        assert!(
            master_silence_reason(&report).contains("is over the limit"),
            "{}",
            master_silence_reason(&report)
        );
    }

    #[test]
    fn chunkserver_disks_are_queried_through_its_own_node() {
        let cluster = reference_cluster();
        let fake = FakeConnector::new();
        let node = cluster.node("node3").unwrap();
        fake.host("node3").serve_tcp(9422, serve_healthy_capture);
        let mut transport = fake.connect(&crate::engine::fleet::ssh_target(node)).unwrap();
        let disks = query_disks_of(node.chunkservers(), transport.as_mut()).unwrap();
        assert_eq!(disks[0].path, "/lab/wire/3.0.117/hdd2/");
        assert_eq!(tcp_calls(&fake, "node3"), [("172.16.0.43".to_owned(), 9422)]);
    }

    /// For a changed host key, advice to check whether the machine is running would not help.
    #[test]
    fn remedy_matches_the_reason_why_a_node_is_unreachable() {
        let cluster = reference_cluster();
        let fake = FakeConnector::new();
        let address = "172.16.0.45:22".to_owned();
        let known_hosts = "/root/.ssh/known_hosts".to_owned();
        let changed = RemoteError::HostKeyChanged {
            node: "node5".into(),
            address,
            fingerprint: "SHA256:x".into(),
            known_hosts,
        };

        fake.host("node5").set_down(Some(changed));
        let report =
            collect_cluster_report(&cluster, &fake, 8, &|cluster, node, transport| match node
                .name
                .as_str()
            {
                "node6" => Err("node6: the output of the survey is malformed".to_owned()),
                _ => reference_facts(cluster, node, transport),
            });

        let fix = |name: &str| {
            evaluate_health(&report)
                .into_iter()
                .find(|f| f.subject == name && f.rule == "node-reachable")
                .unwrap()
                .fix
        };
        assert!(
            fix("node5").contains("`ssh-keygen -f /root/.ssh/known_hosts -R 172.16.0.45`"),
            "{}",
            fix("node5")
        );
        assert!(
            fix("node6").contains("`mfsctl exec --timeout 10s node6 -- true`"),
            "{}",
            fix("node6")
        );
    }

    /// In an emergency, `status` is the first command that operators run.
    #[test]
    fn slow_node_is_named_once() {
        let cluster = reference_cluster();
        let fake = FakeConnector::new();
        let slow = |cluster: &Cluster, node: &Node, transport: &mut dyn Transport| {
            if node.name == "node4" {
                thread::sleep(Duration::from_millis(1500));
            }
            reference_facts(cluster, node, transport)
        };
        let printed = Mutex::new(Vec::new());
        let print = |line: &str| printed.lock().unwrap().push(line.to_owned());
        let report = with_slow_node_notice(&slow, Duration::from_millis(300), print, |observe| {
            collect_cluster_report(&cluster, &fake, 8, observe)
        });
        let printed = printed.into_inner().unwrap();
        assert!(
            report.nodes.iter().all(|n| n.reachable)
                && printed.len() == 1
                && printed[0].contains("node4"),
            "{printed:?}"
        );
    }
}
