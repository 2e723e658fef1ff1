//! Gates ("pre-checks" on the screen), asked before a change touches anything, and checks, which must hold after it. Each says
//! what it measured, what is wanted and what to do about the difference.

mod after;
mod before;
pub mod classes;
pub mod leave;
mod name;
mod restore;
mod stop;

use std::borrow::Borrow;
use std::fmt;

pub use before::{can_take_over, no_way_back, other_versions};
pub use name::CheckName;
use serde::{Deserialize, Serialize};

use super::{ClusterReport, MasterAnswer, NodeView};
use crate::error::word;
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
    pub name: CheckName,
    /// Whether it lets the operation pass.
    pub passed: bool,
    /// It did not pass because what matters could not be learnt.
    #[serde(skip)]
    pub unsure: bool,
    pub measured: String,
    /// `measured` without the figures that change with every write, if it has any. Results from different times are compared by this.
    #[serde(skip)]
    pub stable_measurement: Option<String>,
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
        Self {
            name: CheckName::Unnamed,
            passed,
            unsure: false,
            measured: measured.into(),
            stable_measurement: None,
            wanted: wanted.into(),
            fix,
        }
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

    /// Completes the result of a check with its name, and writes it to the debug log.
    pub(super) fn named(self, name: CheckName) -> Self {
        tracing::debug!(target: "check", %name, passed = self.passed, measured = self.measured, wanted = self.wanted, "evaluated");
        Self { name, ..self }
    }
}

/// Names for people.
pub(super) fn list(names: &[impl Borrow<str>]) -> String {
    if names.is_empty() { "none".to_owned() } else { names.join(", ") }
}

/// Declares an enum of the checks that playbooks can name. Each variant has the [`CheckName`] of the same identifier and a function that
/// evaluates it. Deserializing any other name fails.
macro_rules! playbook_checks {
    ($(#[$doc:meta])* $kind:ident, $noun:literal, $function:ty { $($variant:ident => $evaluate:path,)* }) => {
        $(#[$doc])*
        #[derive(Debug, Clone, Copy, PartialEq, Eq, Serialize, Deserialize)]
        #[serde(into = "CheckName", try_from = "String")]
        pub enum $kind {
            $($variant,)*
        }

        impl $kind {
            pub const ALL: &[Self] = &[$(Self::$variant,)*];

            fn evaluator(self) -> $function {
                match self {
                    $(Self::$variant => $evaluate,)*
                }
            }
        }

        impl From<$kind> for CheckName {
            fn from(check: $kind) -> Self {
                match check {
                    $($kind::$variant => Self::$variant,)*
                }
            }
        }

        impl TryFrom<String> for $kind {
            type Error = String;

            fn try_from(name: String) -> Result<Self, String> {
                let known = Self::ALL.iter().copied().find(|check| CheckName::from(*check).as_str() == name);
                known.ok_or_else(|| format!("there is no {} {}", $noun, word(&name)))
            }
        }
    };
}

playbook_checks! {
    /// A pre-check that a playbook can list under `gates`.
    Gate, "pre-check", fn(&GateContext) -> Answer {
        MasterAnswers => before::master_answers,
        OneActive => before::one_active,
        StandbyReady => before::standby_ready,
        ReplicationInSync => before::in_sync,
        TakeoverRuns => before::takeover_runs,
        StandbyClean => before::standby_clean,
        SameVersions => before::same_versions,
        SameConfiguration => before::same_configuration,
        ConfigurationTried => before::configuration_tried,
        VolumeSpace => before::volume_space,
        MetadataStored => before::metadata_stored,
        ChunkserversConnected => before::chunkservers,
        MetaloggersCurrent => before::metaloggers,
        RestoreTargetUsable => restore::target,
        RestoreNoSplitBrain => restore::one_history,
        RestoreTakeoverRuns => restore::takeover,
    }
}

playbook_checks! {
    /// A check that a playbook can list under `verify`. It compares the state before the change with the current one.
    Check, "check", fn(&GateContext, &GateContext) -> Answer {
        OneMasterAnswers => after::one_answers,
        TargetIsActive => after::target_active,
        OldMasterInactive => after::old_inactive,
        MetadataIdSame => after::same_id,
        MetadataVersionNotLower => after::version_not_lower,
        ChunkserversBack => after::chunkservers,
        SessionsBack => after::sessions,
        ChunksNotWorse => after::chunks,
        ReplicationInSyncAgain => after::in_sync,
        EveryChunkserverConnected => restore::chunkservers,
        NoChunkMissing => restore::chunks,
        MetadataStoredWhole => stop::whole,
    }
}

/// Evaluates the pre-checks and returns one answer for each.
pub fn ask(gates: &[Gate], context: &GateContext) -> Vec<Answer> {
    gates.iter().map(|&gate| gate.evaluator()(context).named(gate.into())).collect()
}

/// Evaluates the checks against the state before the change and the current one, and returns one answer for each.
pub fn verify(checks: &[Check], before: &GateContext, now: &GateContext) -> Vec<Answer> {
    checks.iter().map(|&check| check.evaluator()(before, now).named(check.into())).collect()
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
