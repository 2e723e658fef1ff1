//! May these nodes stop, all of them together? What speaks against it, and what would suffer meanwhile.
//!
//! The master tells how many chunks have how many copies, and how many copies each chunkserver has, but not which
//! chunk lies where (neither 3.0 nor 4.x tells it, and a chunkserver does not know how many copies a chunk has
//! elsewhere). So harm to chunks is told as bounds, and judged by the worst.

mod chunks;
mod members;
mod pair;

use std::collections::BTreeSet;

use serde::{Serialize, Serializer};
use serde_json::json;

use super::gate::{Answer, CheckName, list};
use super::{ClusterReport, NodeView};
use crate::inventory::model::{Cluster, Role};

pub use chunks::{AtRisk, Between};
pub use pair::Votes;

#[derive(Debug, Clone)]
pub struct StopRequest<'a> {
    nodes: &'a BTreeSet<String>,
    roles: Option<BTreeSet<Role>>,
}

impl<'a> StopRequest<'a> {
    /// Whole machines: all that runs there, the votes of witnesses included.
    pub fn machines(nodes: &'a BTreeSet<String>) -> Self {
        Self { nodes, roles: None }
    }

    /// Only the MooseFS services of these roles there; the machines run on, and hold their votes.
    pub fn services(nodes: &'a BTreeSet<String>, roles: impl IntoIterator<Item = Role>) -> Self {
        Self { nodes, roles: Some(roles.into_iter().collect()) }
    }

    /// Whether what this node does in that role ends.
    pub fn ends(&self, node: &NodeView, role: Role) -> bool {
        node.is(role) && self.nodes.contains(&node.name) && self.roles.as_ref().is_none_or(|r| r.contains(&role))
    }

    /// Whether the whole machine goes.
    fn machine(&self, name: &str) -> bool {
        self.roles.is_none() && self.nodes.contains(name)
    }
}

/// What a reason comes to.
#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Serialize)]
#[serde(rename_all = "lowercase")]
pub enum Verdict {
    /// Nothing speaks against it.
    Safe,
    /// What matters could not be learnt.
    Unknown,
    /// It must not be done now.
    Unsafe,
}

impl Verdict {
    pub fn of(reason: &Answer) -> Self {
        match (reason.passed, reason.unsure) {
            (true, _) => Self::Safe,
            (false, true) => Self::Unknown,
            (false, false) => Self::Unsafe,
        }
    }
}

/// What would suffer while they are away.
#[derive(Debug, Clone, Default, PartialEq, Eq, Serialize)]
pub struct Impact {
    /// Chunks, when the master told of them.
    pub chunks: Option<AtRisk>,
    /// Connected chunkservers that stay.
    pub chunkservers_left: usize,
    /// For how long no copies are made for those that stop, seconds; `None` when copies are made at once, or it is not known.
    pub replication_held_seconds: Option<u32>,
    /// Whether all chunkservers that stop are in maintenance: no copies are made until that ends, whatever they stop from.
    pub in_maintenance: bool,
    /// Votes of witnesses that stay.
    pub votes: Votes,
    /// Connected metaloggers that stay.
    pub metaloggers_left: usize,
    /// Mounts that go away, `NODE:PATH`.
    pub mounts: Vec<String>,
    pub open_files: u32,
}

/// May these stop?
#[derive(Debug, Clone, PartialEq, Eq, Serialize)]
pub struct Judgement {
    /// The nodes asked about, in inventory order.
    pub nodes: Vec<String>,
    /// The worst of the reasons.
    pub verdict: Verdict,
    /// All reasons, those that speak for it too.
    #[serde(serialize_with = "with_verdicts")]
    pub reasons: Vec<Answer>,
    pub suffers: Impact,
}

impl Judgement {
    /// The same without one reason, where its matter is looked at more closely elsewhere.
    pub fn without(mut self, name: CheckName) -> Self {
        self.reasons.retain(|r| r.name != name);
        self.verdict = worst(&self.reasons);
        self
    }

    /// The reasons that speak against it.
    pub fn against(&self) -> impl Iterator<Item = &Answer> {
        self.reasons.iter().filter(|r| !r.passed)
    }
}

/// A reason in JSON has a verdict, where a gate says whether it passed.
fn with_verdicts<S: Serializer>(reasons: &[Answer], to: S) -> Result<S::Ok, S::Error> {
    to.collect_seq(
        reasons
            .iter()
            .map(|a| json!({ "name": a.name, "verdict": Verdict::of(a), "measured": a.measured, "wanted": a.wanted, "fix": a.fix })),
    )
}

/// Judges whether all that is to stop may stop, together and now.
pub fn judge(cluster: &Cluster, report: &ClusterReport, request: &StopRequest) -> Judgement {
    let mut impact = Impact::default();
    let mut reasons = chunks::judge(report, request, &mut impact);
    reasons.extend(pair::judge(cluster, report, request, &mut impact));
    reasons.extend(members::metaloggers(report, request, &mut impact).map(|reason| reason.named(CheckName::MetaloggersLeft)));
    reasons.extend(members::clients(report, request, &mut impact).map(|reason| reason.named(CheckName::Clients)));
    let verdict = worst(&reasons);
    let nodes = report.nodes.iter().filter(|n| request.nodes.contains(&n.name)).map(|n| n.name.clone()).collect();
    Judgement { nodes, verdict, reasons, suffers: impact }
}

fn worst(reasons: &[Answer]) -> Verdict {
    reasons.iter().map(Verdict::of).max().unwrap_or(Verdict::Safe)
}

#[cfg(test)]
#[path = "ok_to_stop/tests.rs"]
mod tests;
