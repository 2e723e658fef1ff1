//! Decides whether a set of nodes may stop together, and what would be affected meanwhile. The entry point is [`assess_stop`].
//!
//! The master reports how many chunks have how many copies, and how many copies each chunkserver has, but not which chunk is stored where.
//! Neither 3.0 nor 4.x reports that, and a chunkserver does not know how many copies a chunk has elsewhere. So the effect on chunks is
//! given as bounds, and the worst case decides.

mod chunks;
mod members;
mod pair;

use std::collections::BTreeSet;

pub use chunks::{ChunksAtRisk, CountBounds};
pub use pair::RemainingVotes;
use serde::{Serialize, Serializer};
use serde_json::json;

use super::preflight::{CheckName, CheckResult, join_or_none};
use super::{ClusterReport, NodeView};
use crate::inventory::model::{Cluster, NodeRole};

/// What is to be stopped: whole machines, or only some MooseFS services on them.
#[derive(Debug, Clone)]
pub struct StopRequest<'a> {
    nodes: &'a BTreeSet<String>,
    roles: Option<BTreeSet<NodeRole>>,
}

impl<'a> StopRequest<'a> {
    /// Creates a request to stop whole machines, including the vote service of any witness among them.
    pub fn machines(nodes: &'a BTreeSet<String>) -> Self {
        Self { nodes, roles: None }
    }

    /// Creates a request to stop only the MooseFS services of these roles. The machines keep running and keep their votes.
    pub fn services(nodes: &'a BTreeSet<String>, roles: impl IntoIterator<Item = NodeRole>) -> Self {
        Self { nodes, roles: Some(roles.into_iter().collect()) }
    }

    /// Returns whether the request stops this node's service for `role`.
    pub fn stops_role(&self, node: &NodeView, role: NodeRole) -> bool {
        node.has_role(role) && self.nodes.contains(&node.name) && self.roles.as_ref().is_none_or(|r| r.contains(&role))
    }

    /// Returns whether the request stops the whole machine with this name.
    fn stops_machine(&self, name: &str) -> bool {
        self.roles.is_none() && self.nodes.contains(name)
    }
}

/// Whether a stop is safe, in ascending order of risk.
#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Serialize)]
#[serde(rename_all = "lowercase")]
pub enum StopSafety {
    /// No check objects to the stop.
    Safe,
    /// The relevant state could not be determined.
    Unknown,
    /// The stop must not happen now.
    Unsafe,
}

impl StopSafety {
    /// Classifies the result of one check.
    pub fn from_result(result: &CheckResult) -> Self {
        match (result.passed, result.inconclusive) {
            (true, _) => Self::Safe,
            (false, true) => Self::Unknown,
            (false, false) => Self::Unsafe,
        }
    }
}

/// What would be affected while the nodes are stopped.
#[derive(Debug, Clone, Default, PartialEq, Eq, Serialize)]
pub struct StopImpact {
    /// The effect on chunks. `None` if no chunkserver stops, or the master did not answer.
    pub chunks: Option<ChunksAtRisk>,
    /// The number of connected chunkservers that keep running.
    pub chunkservers_left: usize,
    /// For how many seconds the master does not replace the copies of the stopped chunkservers. `None` if it starts at once, or if that is
    /// unknown.
    pub replication_held_seconds: Option<u32>,
    /// Whether all chunkservers that stop are in maintenance mode. No copies are made until that mode ends, regardless of how they stop.
    pub in_maintenance: bool,
    /// The witness votes that remain available.
    pub votes: RemainingVotes,
    /// The number of connected metaloggers that keep running.
    pub metaloggers_left: usize,
    /// The mounts that disappear, as `NODE:PATH`.
    pub mounts: Vec<String>,
    pub open_files: u32,
}

/// The answer to whether some nodes may stop, with the reasons and the expected impact.
#[derive(Debug, Clone, PartialEq, Eq, Serialize)]
pub struct StopAssessment {
    /// The nodes of the request, in inventory order.
    pub nodes: Vec<String>,
    /// The worst rating among the checks.
    #[serde(rename = "verdict")]
    pub safety: StopSafety,
    /// The results of all checks, including those that passed.
    #[serde(serialize_with = "serialize_with_verdicts")]
    #[serde(rename = "reasons")]
    pub checks: Vec<CheckResult>,
    #[serde(rename = "suffers")]
    pub impact: StopImpact,
}

impl StopAssessment {
    /// Removes the result of one check and recomputes the rating. Callers use it when they examine that matter more closely themselves.
    pub fn without_check(mut self, name: CheckName) -> Self {
        self.checks.retain(|r| r.name != name);
        self.safety = worst_safety(&self.checks);
        self
    }

    /// Returns the results of the checks that object to the stop.
    pub fn failed_checks(&self) -> impl Iterator<Item = &CheckResult> {
        self.checks.iter().filter(|r| !r.passed)
    }
}

/// Serializes the results with a `verdict` field instead of the `passed` field that preflight checks have.
fn serialize_with_verdicts<S: Serializer>(results: &[CheckResult], serializer: S) -> Result<S::Ok, S::Error> {
    serializer.collect_seq(results.iter().map(
        |a| json!({ "name": a.name, "verdict": StopSafety::from_result(a), "measured": a.measured, "wanted": a.expected, "fix": a.fix }),
    ))
}

/// Decides whether everything in `request` may stop now and at the same time.
pub fn assess_stop(cluster: &Cluster, report: &ClusterReport, request: &StopRequest) -> StopAssessment {
    let mut impact = StopImpact::default();
    let mut results = chunks::check_chunkserver_stop(report, request, &mut impact);
    results.extend(pair::check_master_and_witness_stop(cluster, report, request, &mut impact));
    results.extend(members::check_metalogger_stop(report, request, &mut impact).map(|result| result.with_name(CheckName::MetaloggersLeft)));
    results.extend(members::check_client_stop(report, request, &mut impact).map(|result| result.with_name(CheckName::Clients)));
    let safety = worst_safety(&results);
    let nodes = report.nodes.iter().filter(|n| request.nodes.contains(&n.name)).map(|n| n.name.clone()).collect();
    StopAssessment { nodes, safety, checks: results, impact }
}

/// Returns the worst rating among the results, or `Safe` if there are none.
fn worst_safety(results: &[CheckResult]) -> StopSafety {
    results.iter().map(StopSafety::from_result).max().unwrap_or(StopSafety::Safe)
}

#[cfg(test)]
#[path = "ok_to_stop/tests.rs"]
mod tests;
