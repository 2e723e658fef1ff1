//! What `doctor` finds beyond `status`: every rule of the survey and of the takeover's layers told once, and rules about
//! what only it asks: clocks, ports, MTU, units in force, what provision would still change.

mod beyond;
mod growth;
mod guards;

use std::collections::BTreeMap;

use super::catalogue::{node, pair, takeover};
use super::ports::Attempt;
use super::takeover::Layers;
use super::vip_conflict::VipUsage;
use super::{ClusterReport, Finding, Found, Severity};
use crate::fact::checkup::Checkup;
use crate::inventory::model::Cluster;
use crate::step::{ClusterState, Refusal};

const RULE: &str = "doctor";

/// What provision would still do on a node.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct Drift {
    pub node: String,
    /// Stages with something to do, and what, in words.
    pub stages: Vec<(String, Vec<String>)>,
    /// Why it would not go on.
    pub refused: Option<Refusal>,
}

pub struct DoctorContext<'a> {
    pub cluster: &'a Cluster,
    /// What `status` knows.
    pub report: &'a ClusterReport,
    /// The survey's facts.
    pub state: &'a ClusterState,
    /// The takeover's layers on both masters.
    pub layers: &'a [Layers],
    /// What only doctor asked, by node, or why it could not.
    pub examined: &'a BTreeMap<String, Result<Checkup, String>>,
    pub attempts: &'a [Attempt],
    /// What provision would do.
    pub drift: &'a [Drift],
    /// Bytes by which mfsmaster's memory grows a day.
    pub memory_growth: Option<u64>,
    /// The result of the ARP probes for the virtual IP.
    pub vip_usage: &'a VipUsage,
}

/// All findings, the worst first; nothing is told twice.
pub fn judge(seen: &DoctorContext) -> Vec<Finding> {
    let mut all = super::judge(seen.report);
    let layers = super::takeover::judge(seen.layers);
    let new: Vec<Finding> = layers.into_iter().filter(|f| !all.iter().any(|known| same(known, f))).collect();
    all.extend(new);
    // Each node that was examined has looked the name up.
    all.retain(|f| f.id != Some(node::VIP_NAME_WRONG.id) || !matches!(seen.examined.get(&f.subject), Some(Ok(_))));
    all.extend(super::ports::judge(seen.report, seen.attempts));
    all.extend(beyond(seen));
    all.sort_by_key(|f| std::cmp::Reverse(f.severity));
    all
}

/// Whether the takeover's layers tell what the survey told: the same of the same subject, or another word for the same
/// connection of DRBD.
fn same(known: &Finding, layer: &Finding) -> bool {
    let connection = known.rule == "drbd-connection" && known.severity > Severity::Ok;
    let of_drbd = layer.id.is_some_and(|id| id.starts_with("drbd-"));
    let off = known.id == Some(node::MASTER_UNREACHABLE.id) && layer.id == Some(takeover::TAKEOVER_UNASKED.id);
    // Only the survey knows how much room the next metadata needs.
    let space = known.id == Some(takeover::VOLUME_FULL.id) && layer.id == Some(takeover::VOLUME_LOW.id);
    known.subject == layer.subject && (known.id == layer.id || (connection && of_drbd) || off || space)
}

/// Whether `--fix` repairs it: the steps of playbook doctor-fix act on what the survey saw.
pub fn fixable(finding: &Finding) -> bool {
    let ids = [pair::MASTER_AT_BOOT, node::NOT_AT_BOOT, node::UNITS_STALE, node::SECRET_READABLE, node::LEFTOVERS].map(|e| e.id);
    finding.rule != RULE && finding.id.is_some_and(|id| ids.contains(&id))
}

fn beyond(seen: &DoctorContext) -> Vec<Finding> {
    let mut found = Found { rule: RULE, findings: Vec::new() };
    for (name, examined) in seen.examined {
        match examined {
            Ok(checkup) => {
                let Some(node) = seen.cluster.node(name) else { continue };
                beyond::node(seen, node, checkup, &mut found);
                guards::node(seen, node, checkup, &mut found);
            }
            Err(reason) => {
                found.say(&node::NOT_EXAMINED, name, format!("could not be examined: {reason}"), "an answer");
            }
        }
    }
    beyond::network(seen, &mut found);
    seen.vip_usage.add_finding(seen.cluster.vip.address, &mut found);
    beyond::exposed(seen, &mut found);
    beyond::drift(seen, &mut found);
    growth::ends(seen, &mut found);
    found.findings
}

#[cfg(test)]
#[path = "doctor/tests.rs"]
mod tests;
