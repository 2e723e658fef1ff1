//! Probes the nodes for the requirements in the manual, and reports those that are not met. The
//! main type is [`RequirementReport`].

use std::collections::{BTreeMap, BTreeSet};
use std::net::Ipv4Addr;
use std::ops::RangeInclusive;
use std::time::Duration;

use remote::Transport;

use super::observe::unix_time_now;
use super::operation::Operation;
use super::package_offers::query_package_offers;
use crate::error::{Error, Result};
use crate::fact::ha_agent::configured_vip;
use crate::fact::port_filter::is_blocked;
use crate::fact::reachability::{
    PortReachability, ReachabilityByTarget, parse_reachability, patient_reachability_probe,
    reachability_probe, reachability_timeout,
};
use crate::fact::requirements::{RequirementFacts, parse_requirements, requirements_probe};
use crate::fact::{FactError, ShellProbe};
use crate::health::preflight::CheckName;
use crate::health::requirements::{self, UnmetRequirement};
use crate::inventory::model::{Cluster, Node, NodeRole};
use crate::playbook::plan::ClusterPlan;
use crate::plural::format_count;
use crate::step::os::package::missing_moosefs_packages;
use crate::step::os::repository::OfferQuery;
use crate::step::{ClusterState, RunOptions, StepView, facts_of};
use crate::survey::run_probes;

const PROBE_TIMEOUT: Duration = Duration::from_secs(60);

/// The result of the preflight checks of the nodes that a plan changes.
#[derive(Default)]
pub struct RequirementReport {
    pub unmet: Vec<UnmetRequirement>,
    node_count: usize,
    /// The ports by source node that cannot be tried yet, because the plan opens them.
    postponed_ports: PortsBySource,
}

type PortsBySource = BTreeMap<String, Vec<(Ipv4Addr, u16)>>;

impl RequirementReport {
    /// Checks the nodes that the plan changes or refuses. Every result is only a warning if the
    /// cluster exists already.
    pub fn collect(
        operation: &mut Operation,
        state: &ClusterState,
        plan: &ClusterPlan,
        accepted: &[CheckName],
    ) -> Self {
        let cluster = operation.cluster;
        let affected = plan
            .hosts
            .iter()
            .filter(|host| host.actions().next().is_some() || host.first_refusal().is_some());
        let affected: BTreeSet<String> = affected.map(|host| host.node.clone()).collect();
        let mut unmet = Vec::new();
        let mut clock_offsets = BTreeMap::new();
        for (name, answer) in operation
            .fleet
            .query_hosts(&affected, |node, transport| probe_node(cluster, node, transport))
        {
            let (Some(node), Some(facts)) = (cluster.node(&name), facts_of(state, &name)) else {
                continue;
            };
            match answer {
                Ok((probed, clock_offset)) => {
                    unmet.extend(requirements::check_node(cluster, node, &facts.system, &probed));
                    clock_offsets.insert(name, clock_offset);
                }
                Err(reason) => unmet.push(probe_failure(&name, &reason)),
            }
        }

        unmet.extend(requirements::check_clocks(&clock_offsets));
        let [ports, postponed_ports] = ports_to_try(cluster, state, plan);
        unmet.extend(try_ports(operation, &ports));
        unmet.extend(check_package_sources(operation, state, plan));

        let is_new_cluster = state.values().flatten().all(|facts| configured_vip(facts).is_none());
        unmet.iter_mut().for_each(|requirement| {
            requirement.blocks &= is_new_cluster && !accepted.contains(&requirement.name)
        });
        Self { unmet, node_count: affected.len(), postponed_ports }
    }

    /// Prints each unmet requirement, or one line if all are met.
    pub fn print(&self, operation: &Operation) {
        if self.unmet.is_empty() && self.node_count > 0 {
            let nodes = format_count(self.node_count, "node");
            operation.monitor.print_note(&format!(
                "preflight: checked programs, kernel, memory, free space, network and clock of \
                 {nodes}: ok"
            ));
        }
        print_unmet(operation, &self.unmet);
    }

    /// Refuses the run if a requirement blocks it.
    pub fn ensure_met(&self) -> Result<()> {
        let blocking: Vec<&UnmetRequirement> =
            self.unmet.iter().filter(|requirement| requirement.blocks).collect();
        if blocking.is_empty() {
            return Ok(());
        }

        let reasons: Vec<String> =
            blocking.iter().map(|unmet| format!("{}: {}", unmet.node, unmet.found)).collect();
        let flags: BTreeSet<String> =
            blocking.iter().map(|unmet| format!(" --accept {}", unmet.name)).collect();
        Err(Error::refused(format!(
            "the nodes do not meet the requirements\n{}",
            reasons.join("\n")
        ))
        .hint(format!(
            "fix what is shown above, or add{} to continue anyway",
            String::from_iter(flags)
        )))
    }

    /// Fails if a node cannot get its packages, unless that check is `accepted`. In an existing
    /// cluster, this refuses only a dry run: a real run still completes the other nodes.
    pub fn ensure_packages_offered(&self, accepted: &[CheckName]) -> Result<()> {
        let lacking = self.unmet.iter().filter(|unmet| unmet.name == CheckName::Packages);
        let nodes = Vec::from_iter(lacking.map(|unmet| unmet.node.as_str()));
        if nodes.is_empty() || accepted.contains(&CheckName::Packages) {
            return Ok(());
        }

        let message = format!("the packages cannot be installed on {}", nodes.join(", "));
        Err(Error::refused(message).hint("fix what is shown above"))
    }

    /// Tries the ports that the run has opened in a firewall, and warns about those that are still
    /// blocked.
    pub fn check_opened_ports(&self, operation: &mut Operation) {
        let unmet = try_ports(operation, &self.postponed_ports)
            .into_iter()
            .map(|unmet| UnmetRequirement { blocks: false, ..unmet });
        print_unmet(operation, &unmet.collect::<Vec<_>>());
    }
}

fn print_unmet(operation: &Operation, unmet: &[UnmetRequirement]) {
    for UnmetRequirement { name, node, found, fix, blocks } in unmet {
        operation.monitor.print_note(&format!(
            "{}: {node}: {found} [{name}]",
            if *blocks { "failed" } else { "warning" }
        ));
        operation.monitor.print_note(&format!("  fix: {fix}"));
    }
}

/// Returns the node's facts, and the range in which the offset of its clock lies.
fn probe_node(
    cluster: &Cluster,
    node: &Node,
    transport: &mut dyn Transport,
) -> std::result::Result<(RequirementFacts, RangeInclusive<f64>), String> {
    let needs_modules = node.has_role(NodeRole::Master) || !node.mounts.is_empty();
    let probe = requirements_probe(
        requirements::route_destinations(cluster, node).map(|other| other.address),
        needs_modules,
    );
    let sent_at = unix_time_now();
    let facts = run_probe(node, transport, probe, PROBE_TIMEOUT, parse_requirements)?;
    let offset = facts.clock - unix_time_now()..=facts.clock + 1.0 - sent_at;
    Ok((facts, offset))
}

/// Asks the inventory's package source on each node on which the plan installs MooseFS.
fn check_package_sources(
    operation: &mut Operation,
    state: &ClusterState,
    plan: &ClusterPlan,
) -> Vec<UnmetRequirement> {
    let cluster = operation.cluster;
    let options = RunOptions::default();
    let view_of = |name: &str| {
        let (node, facts) = (cluster.node(name)?, facts_of(state, name)?);
        Some(StepView::outside_plan(cluster, node, facts, state, &options))
    };
    let lacks_moosefs = |name: &String| {
        view_of(name).is_some_and(|view| !missing_moosefs_packages(&view).is_empty())
    };
    let installing = plan.hosts.iter().filter(|host| host.has_work_in_step("packages"));
    let nodes = installing.map(|host| host.node.clone()).filter(lacks_moosefs).collect();

    let answers = operation.fleet.query_hosts(&nodes, |node, transport| {
        let view = view_of(&node.name).ok_or("the node was not surveyed")?;
        let missing = missing_moosefs_packages(&view);
        let packages = Vec::from_iter(missing.iter().flat_map(|choice| choice.split('|')));
        query_package_offers(transport, OfferQuery::from_view(&view, &packages))
    });

    let check =
        |(name, offers): (String, _)| requirements::check_package_offers(&view_of(&name)?, offers);
    answers.into_iter().filter_map(check).collect()
}

/// Returns the ports to try before the run and after it. Only connections from or to a node that
/// gets packages or firewall rules are tried, and those that a port filter has yet to admit. A DRBD
/// that is up is left alone, because it would take the attempt for its peer.
fn ports_to_try(cluster: &Cluster, state: &ClusterState, plan: &ClusterPlan) -> [PortsBySource; 2] {
    let nodes_with_work = |step| {
        plan.hosts
            .iter()
            .filter(|host| host.has_work_in_step(step))
            .map(|host| &host.node)
            .collect::<BTreeSet<_>>()
    };
    let new = nodes_with_work("packages");
    let opening = nodes_with_work("firewall");
    let [mut before, mut after] = [PortsBySource::new(), PortsBySource::new()];

    for source in cluster.nodes.iter().filter(|node| facts_of(state, &node.name).is_some()) {
        for (target, port) in requirements::port_destinations(cluster, source) {
            let Some(facts) = facts_of(state, &target.name) else { continue };
            let is_postponed =
                opening.contains(&target.name) || is_blocked(facts, port, source.address);
            let is_running_drbd = port == cluster.drbd.port
                && (is_postponed || facts.drbd.resource(cluster).is_some());
            // A node that this run leaves out may still need its firewall opened.
            let is_relevant = plan.host(&target.name).is_some()
                && (is_postponed || new.contains(&source.name) || new.contains(&target.name));
            if is_relevant && !is_running_drbd {
                if is_postponed { &mut after } else { &mut before }
                    .entry(source.name.clone())
                    .or_default()
                    .push((target.address_for_port(cluster, port), port));
            }
        }
    }
    [before, after]
}

fn try_ports(operation: &mut Operation, ports: &PortsBySource) -> Vec<UnmetRequirement> {
    let answers =
        operation.fleet.query_hosts(&ports.keys().cloned().collect(), |node, transport| {
            let targets = ports.get(&node.name).map(Vec::as_slice).unwrap_or_default();
            Ok(requirements::check_ports(node, &connect_to(node, transport, targets)?))
        });

    answers
        .into_iter()
        .flat_map(|(name, answer)| {
            answer.unwrap_or_else(|reason| vec![probe_failure(&name, &reason)])
        })
        .collect()
}

/// Connects from `node` to each target. Those that time out get a second, longer attempt, so that a
/// slow machine is not taken for a firewall.
fn connect_to(
    node: &Node,
    transport: &mut dyn Transport,
    targets: &[(Ipv4Addr, u16)],
) -> std::result::Result<ReachabilityByTarget, String> {
    let timeout = reachability_timeout(targets.len());
    let mut attempts =
        run_probe(node, transport, reachability_probe(targets), timeout, parse_reachability)?;

    let silent = attempts.iter().filter(|(_, result)| **result == PortReachability::Timeout);
    let silent = Vec::from_iter(silent.map(|(target, _)| *target));
    if !silent.is_empty() {
        let (probe, timeout) = patient_reachability_probe(&silent);
        attempts.extend(run_probe(node, transport, probe, timeout, parse_reachability)?);
    }
    Ok(attempts)
}

fn run_probe<T>(
    node: &Node,
    transport: &mut dyn Transport,
    probe: ShellProbe,
    timeout: Duration,
    parse: fn(&str) -> std::result::Result<T, FactError>,
) -> std::result::Result<T, String> {
    let output =
        run_probes(node, transport, &[probe], timeout)?.into_values().next().ok_or("no answer")?;
    parse(&output.text).map_err(|error| error.to_string())
}

fn probe_failure(node: &str, reason: &str) -> UnmetRequirement {
    let found = format!("its requirements could not be checked: {reason}");
    UnmetRequirement {
        blocks: true,
        ..UnmetRequirement::warning(CheckName::Programs, node, found, "run the command again")
    }
}
