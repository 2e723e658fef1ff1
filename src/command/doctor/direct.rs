//! Tests the servers' port filters from the control node. The entry points are [`find_routes`] and
//! [`try_filtered_ports`].

use std::collections::{BTreeMap, BTreeSet};
use std::panic::resume_unwind;
use std::thread;
use std::time::Duration;

use remote::ssh::{DirectAttempt, DirectRoute};
use remote::threads;

use crate::engine::fleet::Fleet;
use crate::fact::reachability::PortReachability;
use crate::health::ClusterReport;
use crate::health::ports::outside::{ControlRoute, probes_from_control_node};
use crate::health::ports::{ExpectedPortState, PortProbe};
use crate::inventory::model::Cluster;
use crate::inventory::ports::node_ports;

/// A lost SYN is sent again after one second, so two may be lost.
const CONNECT_TIMEOUT: Duration = Duration::from_secs(4);
const MAX_PARALLEL_ATTEMPTS: usize = 64;

/// Returns the routes to those of the `reachable` servers that the control node reaches directly.
pub fn find_routes(
    cluster: &Cluster,
    fleet: &mut Fleet,
    reachable: &BTreeSet<String>,
) -> BTreeMap<String, DirectRoute> {
    let has_filtered_port = |name: &&String| {
        let mut ports = cluster.node(name).into_iter().flat_map(|node| node_ports(cluster, node));
        ports.any(|port| port.is_filtered(cluster))
    };
    let servers = reachable.iter().filter(has_filtered_port).cloned().collect();

    let answers = fleet.query_hosts(&servers, |_, transport| Ok(transport.direct_route()));
    answers.into_iter().filter_map(|(name, route)| Some((name, route.ok()??))).collect()
}

/// Connects to each filtered port that should not admit the control node, and returns the probes
/// with their results. `others` are the probes that the nodes run.
pub fn try_filtered_ports(
    cluster: &Cluster,
    report: &ClusterReport,
    routes: &BTreeMap<String, DirectRoute>,
    others: &[PortProbe],
) -> Vec<PortProbe> {
    let mut probes = Vec::new();
    for server in &cluster.nodes {
        let route = routes
            .get(&server.name)
            .map(|route| ControlRoute { source: route.source, destination: route.destination });
        probes.extend(probes_from_control_node(cluster, report, server, route, others));
    }

    let mut testable: Vec<&mut PortProbe> =
        probes.iter_mut().filter(|probe| probe.expected == ExpectedPortState::Filtered).collect();
    for batch in testable.chunks_mut(MAX_PARALLEL_ATTEMPTS) {
        thread::scope(|scope| {
            let attempts = Vec::from_iter(batch.iter_mut().map(|probe| {
                threads::spawn_scoped(scope, move || {
                    probe.actual = routes.get(&probe.to).map(|route| connect(route, probe.port));
                })
            }));
            for attempt in attempts {
                attempt.join().unwrap_or_else(|panic| resume_unwind(panic));
            }
        });
    }
    probes
}

fn connect(route: &DirectRoute, port: u16) -> PortReachability {
    match route.connect(port, CONNECT_TIMEOUT) {
        DirectAttempt::Accepted => PortReachability::Open,
        DirectAttempt::Refused => PortReachability::Refused,
        DirectAttempt::TimedOut => PortReachability::Timeout,
        DirectAttempt::Rejected => PortReachability::Unreachable,
        DirectAttempt::Failed => PortReachability::Unknown,
    }
}
