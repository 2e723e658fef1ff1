//! Probes the network for the virtual IP before the masters start to use it. [`crate::health::vip_conflict`] evaluates the result.

use std::collections::BTreeSet;

use super::copies::refuse;
use super::operation::Operation;
use crate::engine::fleet::Fleet;
use crate::engine::program::run_without_installing;
use crate::error::Result;
use crate::fact::HostFacts;
use crate::fact::arp::{ArpProbeRequest, ArpProbeResult};
use crate::fact::takeover::brings;
use crate::health::gate::CheckName;
use crate::health::vip_conflict::VipUsage;
use crate::inventory::model::{Cluster, Role};
use crate::playbook::plan::Plan;
use crate::remote::Transport;
use crate::step::{ClusterState, facts_of};

/// Runs the ARP probe on one machine. It takes about a second and leaves nothing behind.
pub fn run_probe(node: &str, transport: &mut dyn Transport, request: &ArpProbeRequest) -> std::result::Result<ArpProbeResult, String> {
    let output = run_without_installing(transport, &request.arguments()).map_err(|error| format!("{node}: {error}"))?;
    if !output.success() {
        return Err(format!("{node}: {}", (output.text() + &output.error_text()).trim()));
    }
    request.parse_output(&output.text()).map_err(|error| format!("{node}: {error}"))
}

/// Probes the virtual IP from all reachable masters at once.
pub fn probe_from_masters(cluster: &Cluster, fleet: &mut Fleet, state: &ClusterState) -> VipUsage {
    let reachable: BTreeSet<String> = cluster.names(Role::Master).into_iter().filter(|name| facts_of(state, name).is_some()).collect();
    VipUsage::from_probes(&fleet.ask(&reachable, |node, transport| {
        let interface = cluster.vip.interface.clone().unwrap_or_else(|| node.address.to_string());
        run_probe(&node.name, transport, &ArpProbeRequest { interface, vip: cluster.vip.address, peer: cluster.peer(node).address })
    }))
}

/// Refuses unless the probe shows that no other host uses the virtual IP, or the pre-check is accepted. The hint names `accept_command`.
pub fn refuse_vip_conflict(operation: &mut Operation, state: &ClusterState, accept_command: &str, accepted: &[CheckName]) -> Result<()> {
    let usage = probe_from_masters(operation.cluster, &mut operation.fleet, state);
    refuse(&usage.to_answer(operation.cluster.vip.address, accept_command), accepted)
}

/// The pre-check of `provision`. A cluster in which a master has the virtual IP is not probed: the plan does not introduce the address there.
pub fn refuse_conflict_of_unassigned_vip(
    operation: &mut Operation,
    state: &ClusterState,
    plan: &Plan,
    accepted: &[CheckName],
) -> Result<()> {
    let vip = operation.cluster.vip.address;
    if plan.is_empty() || !no_master_matches(operation.cluster, state, |facts| facts.network.has(vip)) {
        return Ok(());
    }
    refuse_vip_conflict(operation, state, "provision", accepted)
}

/// The pre-check of commands that run some stages of `provision`, and would apply a virtual IP that was changed in the inventory.
pub fn refuse_conflict_of_changed_vip(operation: &mut Operation, state: &ClusterState, plans: &[&Plan]) -> Result<()> {
    let vip = operation.cluster.vip.address;
    let is_configured = |facts: &HostFacts| facts.network.has(vip) || brings(facts, vip);
    if plans.iter().all(|plan| plan.is_empty()) || !no_master_matches(operation.cluster, state, is_configured) {
        return Ok(());
    }
    refuse_vip_conflict(operation, state, "provision", &[])
}

/// Whether some master is reachable, and none of those matches. Without a reachable master no plan can assign the address.
fn no_master_matches(cluster: &Cluster, state: &ClusterState, matches: impl Fn(&HostFacts) -> bool) -> bool {
    let mut masters = cluster.with_role(Role::Master).filter_map(|node| facts_of(state, &node.name)).peekable();
    masters.peek().is_some() && !masters.any(matches)
}
