//! Collects the data for `mfsctl doctor`. The entry point is [`examine_cluster`].
//!
//! It collects the survey and the master's report as `status` does, the status of the HA agents,
//! and, in a second round trip to each node, the facts that only `doctor` needs. An unreachable
//! node is tried only once, and does not delay the others.

use std::collections::{BTreeMap, BTreeSet};
use std::panic::resume_unwind;
use std::thread;
use std::time::Duration;

use remote::{CommandRequest, Transport, threads};

use super::direct;
use crate::engine::fleet::Fleet;
use crate::error::Result;
use crate::fact::checkup::{self, CheckupFacts};
use crate::fact::drbd;
use crate::fact::reachability::{self, ReachabilityByTarget};
use crate::health::Finding;
use crate::health::doctor::{DoctorContext, InventoryDrift, evaluate_doctor_rules};
use crate::health::node_view::clock_offset_ms;
use crate::health::ports::{self, PortProbe, outside};
use crate::inventory::model::{Cluster, Node};
use crate::playbook;
use crate::playbook::plan::{self, HostPlan, PlanScope};
use crate::step::{ClusterState, RunOptions, StepOutcome};
use crate::survey;
use crate::workflow::master;
use crate::workflow::observe::{self, unix_time_now};
use crate::workflow::{ha_agent, vip_probe};

/// Maximum time for one reading of a node's clock.
const CLOCK_READ_TIMEOUT: Duration = Duration::from_secs(10);
/// Number of readings of a node's clock. The one with the shortest round trip is used.
const CLOCK_READINGS: usize = 3;
/// Maximum time for the examination of a node, in addition to the time for its port probes.
const CHECKUP_TIMEOUT: Duration = Duration::from_secs(30);

/// The result of the second round trip to a node: its clock offset in milliseconds, and its checkup
/// facts and port probe results.
type NodeExamination =
    (Option<i64>, std::result::Result<(CheckupFacts, ReachabilityByTarget), String>);

/// Collects all facts that `doctor` needs and evaluates them. Returns the findings, most severe
/// first, and the port probes that were attempted.
pub fn examine_cluster(
    cluster: &Cluster,
    fleet: &mut Fleet,
) -> Result<(Vec<Finding>, Vec<PortProbe>)> {
    let (mut report, state) =
        observe::observe_cluster(cluster, fleet, &observe::survey_node, None, &|_| {});
    for view in report.nodes.iter().filter(|n| !n.reachable) {
        // This node has already been waited for until its timeout, so do not try it again.
        fleet
            .slot(&view.name)
            .abandon(view.unreachable_reason.as_deref().unwrap_or("it did not answer"));
    }

    let mut attempts = ports::required_port_probes(cluster, &report);
    attempts.extend(outside::probes_from_other_nodes(cluster, &report));
    let targets = ports::probe_targets_by_node(&attempts);
    let reachable: BTreeSet<String> =
        report.nodes.iter().filter(|n| n.reachable).map(|n| n.name.clone()).collect();
    let (examinations, control_attempts) = thread::scope(|scope| {
        // Both kinds of connection wait for a timeout, so they run side by side.
        let routes = direct::find_routes(cluster, fleet, &reachable);
        let (report, attempts) = (&report, &attempts);
        let from_control_node = threads::spawn_scoped(scope, move || {
            direct::try_filtered_ports(cluster, report, &routes, attempts)
        });

        let examinations = fleet.query_hosts(&reachable, |node, transport| {
            let targets = targets.get(&node.name).map_or(&[][..], Vec::as_slice);
            Ok(examine_node(cluster, node, transport, targets))
        });
        (examinations, from_control_node.join().unwrap_or_else(|panic| resume_unwind(panic)))
    });

    let layers = ha_agent::query_ha_reports_rechecking_quorum(cluster, fleet);
    let mut examined = BTreeMap::new();
    let mut reached = BTreeMap::new();
    for (name, examination) in examinations {
        let (clock, probed) = examination.unwrap_or_else(|reason| (None, Err(reason)));
        if let Some(view) = report.nodes.iter_mut().find(|view| view.name == name) {
            view.clock_offset_ms = clock.or(view.clock_offset_ms);
        }
        let checkup = probed.map(|(checkup, ports)| {
            reached.insert(name.clone(), ports);
            checkup
        });
        examined.insert(name, checkup);
    }

    ports::record_probe_results(&mut attempts, &reached);
    attempts.extend(control_attempts);
    let drift = compute_drift(cluster, &state)?;
    let memory_growth =
        report.master_report().and_then(|_| master::query_memory_growth(cluster, fleet));
    let vip_usage = vip_probe::probe_vip_from_masters(cluster, fleet, &state);
    let context = DoctorContext {
        cluster,
        report: &report,
        state: &state,
        agent_reports: &layers,
        checkups: &examined,
        port_probes: &attempts,
        drift: &drift,
        memory_growth,
        vip_usage: &vip_usage,
    };
    Ok((evaluate_doctor_rules(&context), attempts))
}

/// Measures one node's clock offset, collects its checkup facts, and tests whether it can connect
/// to each of `targets`.
fn examine_node(
    cluster: &Cluster,
    node: &Node,
    transport: &mut dyn Transport,
    targets: &[(std::net::Ipv4Addr, u16)],
) -> NodeExamination {
    let clock = measure_clock_offset(transport);
    let probes = [checkup::checkup_probe(cluster, node), reachability::reachability_probe(targets)];

    // The DRBD probe keeps the checkup from reading a frozen volume.
    let drbd_probe = drbd::drbd_probe(cluster, node);
    let all_probes: Vec<_> = drbd_probe.into_iter().chain(probes.iter().cloned()).collect();
    let probed = survey::run_probes(
        node,
        transport,
        &all_probes,
        CHECKUP_TIMEOUT + reachability::reachability_timeout(targets.len()),
    )
    .and_then(|outputs| {
        let output = |index: usize| {
            outputs.get(&probes[index].name).map(|output| output.text.as_str()).unwrap_or_default()
        };
        let checkup = checkup::parse_checkup(output(0)).map_err(|e| e.to_string())?;
        Ok((checkup, reachability::parse_reachability(output(1)).map_err(|e| e.to_string())?))
    });
    (clock, probed)
}

/// Returns by how many milliseconds the node's clock is certainly off, using the reading with the
/// shortest round trip. Returns `None` if a reading fails.
fn measure_clock_offset(transport: &mut dyn Transport) -> Option<i64> {
    let mut best: Option<(f64, i64)> = None;
    for _ in 0..CLOCK_READINGS {
        let sent = unix_time_now();
        let output = transport
            .run(&CommandRequest::new(["date", "+%s.%N"]).with_timeout(CLOCK_READ_TIMEOUT))
            .ok()?;
        let received = unix_time_now();
        let node_time: f64 = output.stdout_text().trim().parse().ok()?;
        let round_trip = received - sent;
        if best.is_none_or(|(shortest, _)| round_trip < shortest) {
            best = Some((round_trip, clock_offset_ms(node_time, sent, received)));
        }
    }
    best.map(|(_, offset)| offset)
}

/// Returns, for each host whose facts are known, what `mfsctl provision` would still change.
fn compute_drift(cluster: &Cluster, state: &ClusterState) -> Result<Vec<InventoryDrift>> {
    let playbook = playbook::load_embedded_playbook("provision")?;
    let plan =
        plan::build_plan(&playbook, cluster, state, &PlanScope::default(), &RunOptions::default())?;
    Ok(plan.hosts.iter().filter(|h| h.unknown.is_none()).map(drift_from_host_plan).collect())
}

/// Summarises a host's plan as drift: the titles of its pending actions by stage, and its refusal,
/// if any.
fn drift_from_host_plan(host: &HostPlan) -> InventoryDrift {
    let titles = |outcome: &StepOutcome| match outcome {
        StepOutcome::Actions(actions) => {
            actions.iter().map(|a| a.title.clone()).collect::<Vec<_>>()
        }
        _ => Vec::new(),
    };
    let stages = host.stages.iter().map(|s| {
        (s.id.clone(), s.steps.iter().flat_map(|step| titles(&step.outcome)).collect::<Vec<_>>())
    });
    InventoryDrift {
        node: host.node.clone(),
        stages: stages.filter(|(_, actions)| !actions.is_empty()).collect(),
        refusal: host.first_refusal().map(|(_, _, refusal)| refusal.clone()),
    }
}
