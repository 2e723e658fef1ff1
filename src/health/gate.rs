//! Gates ("pre-checks" on the screen), asked before a change touches anything, and checks, which must hold after it. Each says
//! what it measured, what is wanted and what to do about the difference.

mod after;
mod before;
pub mod classes;
pub mod leave;
mod restore;
mod stop;

use std::borrow::Borrow;
use std::fmt;

pub use before::{can_take_over, no_way_back, other_versions};
use serde::Serialize;

use super::{ClusterReport, MasterAnswer, NodeView};
use crate::fact::HostFacts;
use crate::inventory::model::{Cluster, Node};
use crate::protocol::{Chunkserver, Maintenance, MasterReport};
use crate::step::{self, ClusterState};

/// What was seen of the cluster at one moment, and which way the service is to move.
#[derive(Clone, Copy)]
pub struct GateContext<'a> {
    pub cluster: &'a Cluster,
    /// Its state, judged from facts and an answer of the master.
    pub report: &'a ClusterReport,
    pub state: &'a ClusterState,
    /// The node that serves before.
    pub from: &'a Node,
    /// The node that serves after.
    pub to: &'a Node,
}

/// What a gate or check found, or what speaks for or against a stop.
#[derive(Debug, Clone, Default, PartialEq, Eq, Serialize)]
pub struct Answer {
    pub name: &'static str,
    /// Whether it lets the operation pass.
    pub passed: bool,
    /// It did not pass because what matters could not be learnt.
    #[serde(skip)]
    pub unsure: bool,
    pub measured: String,
    /// The threshold.
    pub wanted: String,
    /// What to do; empty when it passed.
    pub fix: String,
}

impl fmt::Display for Answer {
    fn fmt(&self, f: &mut fmt::Formatter) -> fmt::Result {
        write!(f, "{}: {} (wanted: {})", self.name, self.measured, self.wanted)
    }
}

impl Answer {
    /// An answer that has no name yet.
    pub(super) fn when(passed: bool, measured: impl Into<String>, wanted: impl Into<String>, fix: impl Into<String>) -> Self {
        let fix = if passed { String::new() } else { fix.into() };
        Self { name: "", passed, unsure: false, measured: measured.into(), wanted: wanted.into(), fix }
    }

    pub(super) fn unsure(measured: impl Into<String>, wanted: impl Into<String>, fix: impl Into<String>) -> Self {
        Self { unsure: true, ..Self::when(false, measured, wanted, fix) }
    }

    /// One that passes when nothing is `wrong`; `word` says what that is.
    pub(super) fn unless(
        word: &str,
        wrong: &[impl Borrow<str>],
        fine: impl Into<String>,
        wanted: impl Into<String>,
        fix: impl Into<String>,
    ) -> Self {
        let measured = if wrong.is_empty() { fine.into() } else { format!("{word}: {}", wrong.join(", ")) };
        Self::when(wrong.is_empty(), measured, wanted, fix)
    }

    /// One that passes without faults; each is a sentence of its own.
    pub(super) fn faultless(faults: &[String], fine: impl Into<String>, wanted: impl Into<String>, fix: impl Into<String>) -> Self {
        Self::when(faults.is_empty(), if faults.is_empty() { fine.into() } else { faults.join("; ") }, wanted, fix)
    }

    /// That none of these chunkservers was put into maintenance.
    pub(super) fn no_maintenance<'a>(report: &ClusterReport, others: impl Iterator<Item = &'a Chunkserver>) -> Self {
        let kept: Vec<String> = others.filter(|s| s.maintenance == Maintenance::On).map(|s| report.kept(s)).collect();
        let fix = "wait until that work is done, then `mfsctl maintenance off NODE`";
        Self::when(kept.is_empty(), list(&kept), "no other chunkserver in maintenance", fix)
    }

    /// Of a node that could not be asked.
    fn unreached(name: &str, wanted: &str) -> Self {
        Self::unknown(name, wanted, "fix the connection to it first")
    }

    fn unknown(what: &str, wanted: impl Into<String>, fix: impl Into<String>) -> Self {
        Self::when(false, format!("{what} is not known"), wanted, fix)
    }

    pub(super) fn named(self, name: &'static str) -> Self {
        Self { name, ..self }
    }
}

/// Names for people.
pub(super) fn list(names: &[impl Borrow<str>]) -> String {
    if names.is_empty() { "none".to_owned() } else { names.join(", ") }
}

/// A gate: its name in playbooks, and what it asks.
pub type Gate = (&'static str, fn(&GateContext) -> Answer);
/// A check: its name in playbooks, and what it asks of the time before and of now.
pub type Check = (&'static str, fn(&GateContext, &GateContext) -> Answer);

/// All gates: of a switchover, and of a restore.
pub const GATES: [&[Gate]; 2] = [before::GATES, restore::GATES];
pub const CHECKS: [&[Check]; 3] = [after::CHECKS, restore::CHECKS, stop::CHECKS];

pub fn gate(name: &str) -> Option<&'static Gate> {
    GATES.into_iter().flatten().find(|(known, _)| *known == name)
}

pub fn check(name: &str) -> Option<&'static Check> {
    CHECKS.into_iter().flatten().find(|(known, _)| *known == name)
}

/// Asks the named gates, all of them.
pub fn ask(names: &[String], context: &GateContext) -> Vec<Answer> {
    names.iter().filter_map(|n| gate(n)).map(|&(name, ask)| ask(context).named(name)).collect()
}

/// Asks the named checks, all of them: how it was before, and is now.
pub fn verify(names: &[String], before: &GateContext, now: &GateContext) -> Vec<Answer> {
    names.iter().filter_map(|n| check(n)).map(|&(name, ask)| ask(before, now).named(name)).collect()
}

impl GateContext<'_> {
    fn view(&self, node: &Node) -> Option<&NodeView> {
        self.report.node(&node.name)
    }

    fn facts(&self, node: &Node) -> Option<&HostFacts> {
        step::facts_of(self.state, &node.name)
    }

    fn master_report(&self) -> Option<&MasterReport> {
        self.report.master_report()
    }

    /// Id of the file system: an answer of the master (4.x), else the header of its metadata on the mounted volume.
    fn metadata_id(&self, node: &Node) -> Option<u64> {
        let on_volume = || self.facts(node).and_then(|f| f.moosefs.data.id());
        self.master_report().and_then(|t| t.info.metadata_id).or_else(on_volume)
    }
}

#[cfg(test)]
#[path = "gate/tests.rs"]
mod tests;
