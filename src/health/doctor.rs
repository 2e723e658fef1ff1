//! The diagnosis of `mfsctl doctor`. The entry point is [`evaluate_doctor_rules`].
//!
//! It merges the findings of `status` and of the HA agents without duplicates, and adds rules for what only `doctor` probes: names, ports,
//! MTU, the effective unit settings, and what `provision` would still change.

mod extra_rules;
mod growth;
mod security;

use std::collections::BTreeMap;

use super::catalogue::{node, pair, takeover};
use super::ha_agent::NamedAgentReport;
use super::ports::PortProbe;
use super::vip_conflict::VipUsage;
use super::{ClusterReport, Finding, Findings, Severity};
use crate::fact::checkup::CheckupFacts;
use crate::inventory::model::Cluster;
use crate::step::{ClusterState, StepRefusal};

const DOCTOR_RULE: &str = "doctor";

/// How a node differs from the inventory: what `mfsctl provision` would still do there.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct InventoryDrift {
    pub node: String,
    /// The stages that have work to do, each with the descriptions of its actions.
    pub stages: Vec<(String, Vec<String>)>,
    /// Why `provision` would refuse the node.
    pub refusal: Option<StepRefusal>,
}

/// Everything that `mfsctl doctor` has observed.
pub struct DoctorContext<'a> {
    pub cluster: &'a Cluster,
    /// The snapshot that `mfsctl status` uses too.
    pub report: &'a ClusterReport,
    /// The survey's facts.
    pub state: &'a ClusterState,
    /// The reports of the HA agents on both masters.
    pub agent_reports: &'a [NamedAgentReport],
    /// The facts that only `doctor` collects, by node, or the reason why they could not be collected.
    pub checkups: &'a BTreeMap<String, Result<CheckupFacts, String>>,
    pub port_probes: &'a [PortProbe],
    /// What `provision` would still do on each node.
    pub drift: &'a [InventoryDrift],
    /// Bytes by which mfsmaster's memory grows a day.
    pub memory_growth: Option<u64>,
    /// The result of the ARP probes for the virtual IP.
    pub vip_usage: &'a VipUsage,
}

/// Applies all rules of `mfsctl doctor` and returns the findings without duplicates, the most severe first.
pub fn evaluate_doctor_rules(context: &DoctorContext) -> Vec<Finding> {
    let mut findings = super::evaluate_health(context.report);
    let agent_findings = super::ha_agent::evaluate_agent_reports(context.agent_reports);
    let additional: Vec<Finding> =
        agent_findings.into_iter().filter(|f| !findings.iter().any(|known| is_duplicate_finding(known, f))).collect();
    findings.extend(additional);
    // A node with a checkup has resolved the virtual IP's name itself, and that result replaces the survey's.
    findings.retain(|f| f.id != Some(node::VIP_NAME_WRONG.id) || !matches!(context.checkups.get(&f.subject), Some(Ok(_))));
    findings.extend(super::ports::evaluate_port_probes(context.report, context.port_probes));
    findings.extend(evaluate_extra_rules(context));
    findings.sort_by_key(|f| std::cmp::Reverse(f.severity));
    findings
}

/// Returns whether a finding from an HA agent's report repeats one from the survey: the same id for the same subject, or another finding
/// about the same DRBD connection, unreachable master or full volume.
fn is_duplicate_finding(survey_finding: &Finding, agent_finding: &Finding) -> bool {
    let connection = survey_finding.rule == "drbd-connection" && survey_finding.severity > Severity::Ok;
    let of_drbd = agent_finding.id.is_some_and(|id| id.starts_with("drbd-"));
    let unreachable = survey_finding.id == Some(node::MASTER_UNREACHABLE.id) && agent_finding.id == Some(takeover::TAKEOVER_UNASKED.id);
    // Only the survey knows how much space the next metadata save needs.
    let space = survey_finding.id == Some(takeover::VOLUME_FULL.id) && agent_finding.id == Some(takeover::VOLUME_LOW.id);
    survey_finding.subject == agent_finding.subject
        && (survey_finding.id == agent_finding.id || (connection && of_drbd) || unreachable || space)
}

/// Returns whether `mfsctl doctor --fix` repairs this finding. The steps of the playbook `doctor-fix` act on the survey's facts, so
/// findings that come from a checkup do not qualify.
pub fn is_auto_fixable(finding: &Finding) -> bool {
    let ids = [pair::MASTER_AT_BOOT, node::NOT_AT_BOOT, node::UNITS_STALE, node::SECRET_READABLE, node::LEFTOVERS].map(|e| e.id);
    finding.rule != DOCTOR_RULE && finding.id.is_some_and(|id| ids.contains(&id))
}

/// Applies the rules that only `doctor` has, except those for ports.
fn evaluate_extra_rules(context: &DoctorContext) -> Vec<Finding> {
    let mut findings = Findings { rule: DOCTOR_RULE, items: Vec::new() };
    for (name, result) in context.checkups {
        match result {
            Ok(checkup) => {
                let Some(node) = context.cluster.node(name) else { continue };
                extra_rules::check_node(context, node, checkup, &mut findings);
                security::check_firewall_and_selinux(context, node, checkup, &mut findings);
            }
            Err(reason) => {
                findings.add(&node::NOT_EXAMINED, name, format!("could not be examined: {reason}"), "an answer");
            }
        }
    }
    extra_rules::check_mtu(context, &mut findings);
    context.vip_usage.add_finding(context.cluster.vip.address, &mut findings);
    extra_rules::check_unauthenticated_access(context, &mut findings);
    extra_rules::check_inventory_drift(context, &mut findings);
    growth::check_capacity_forecast(context, &mut findings);
    findings.items
}

#[cfg(test)]
#[path = "doctor/tests.rs"]
mod tests;
