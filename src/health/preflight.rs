//! Preflight checks ("pre-checks" on the screen), which run before a change touches anything, and post-change checks, which must pass
//! afterwards. The entry points are [`run_preflight_checks`] and [`run_post_change_checks`].
//!
//! Each [`CheckResult`] states what was measured, what is expected and how to correct the difference.

mod after_switchover;
mod before_switchover;
pub mod classes;
mod name;
pub mod removal;
mod restore;
mod stop;

use std::borrow::Borrow;
use std::fmt;

pub use before_switchover::{check_metadata_format_reversible, target_can_take_over, version_differences};
use moosefs::protocol::{ChunkserverInfo, MaintenanceMode, MasterReport};
pub use name::CheckName;
use serde::{Deserialize, Serialize};

use super::{ClusterReport, MasterQueryResult, NodeView};
use crate::error::quote_if_needed;
use crate::fact::HostFacts;
use crate::inventory::model::{Cluster, Node};
use crate::step::{self, ClusterState};

/// The input of a check: a snapshot of the cluster, and the direction in which the service moves.
#[derive(Clone, Copy)]
pub struct CheckContext<'a> {
    pub cluster: &'a Cluster,
    /// The cluster's state, derived from the facts and the master's report.
    pub report: &'a ClusterReport,
    pub state: &'a ClusterState,
    /// The master that is active before the change.
    pub from: &'a Node,
    /// The master that is active after the change.
    pub to: &'a Node,
}

/// The result of a preflight check, a post-change check, or a check of whether nodes may be stopped.
#[derive(Debug, Clone, Default, PartialEq, Eq, Serialize)]
pub struct CheckResult {
    pub name: CheckName,
    /// Whether it lets the operation pass.
    pub passed: bool,
    /// Whether the check failed because the relevant state could not be determined.
    #[serde(skip)]
    pub inconclusive: bool,
    pub measured: String,
    /// `measured` without the figures that change with every write, if it has any. Results from different times are compared by this.
    #[serde(skip)]
    pub stable_measurement: Option<String>,
    /// The expected state or threshold.
    #[serde(rename = "wanted")]
    pub expected: String,
    /// The suggested remedy. Empty if the check passed.
    pub fix: String,
}

impl fmt::Display for CheckResult {
    fn fmt(&self, f: &mut fmt::Formatter) -> fmt::Result {
        write!(f, "{}: {} (wanted: {})", self.name, self.measured, self.expected)
    }
}

impl CheckResult {
    /// Creates a result that has no name yet. `fix` is discarded if the check passed.
    pub(super) fn new(passed: bool, measured: impl Into<String>, expected: impl Into<String>, fix: impl Into<String>) -> Self {
        let fix = if passed { String::new() } else { fix.into() };
        Self {
            name: CheckName::Unnamed,
            passed,
            inconclusive: false,
            measured: measured.into(),
            stable_measurement: None,
            expected: expected.into(),
            fix,
        }
    }

    /// Creates a failed result that is flagged as inconclusive, because the relevant state could not be determined.
    pub(super) fn inconclusive(measured: impl Into<String>, expected: impl Into<String>, fix: impl Into<String>) -> Self {
        Self { inconclusive: true, ..Self::new(false, measured, expected, fix) }
    }

    /// Creates a result that passes with `ok_message` if there are no `offenders`. Otherwise it fails and lists them after `label`.
    pub(super) fn fail_if_any(
        label: &str,
        offenders: &[impl Borrow<str>],
        ok_message: impl Into<String>,
        expected: impl Into<String>,
        fix: impl Into<String>,
    ) -> Self {
        let measured = if offenders.is_empty() { ok_message.into() } else { format!("{label}: {}", offenders.join(", ")) };
        Self::new(offenders.is_empty(), measured, expected, fix)
    }

    /// Creates a result that passes with `ok_message` if there are no `faults`. Otherwise it fails and lists them; each fault is a complete
    /// clause.
    pub(super) fn from_faults(
        faults: &[String],
        ok_message: impl Into<String>,
        expected: impl Into<String>,
        fix: impl Into<String>,
    ) -> Self {
        Self::new(faults.is_empty(), if faults.is_empty() { ok_message.into() } else { faults.join("; ") }, expected, fix)
    }

    /// Checks that none of these chunkservers was put into maintenance mode.
    pub(super) fn check_none_in_maintenance<'a>(report: &ClusterReport, others: impl Iterator<Item = &'a ChunkserverInfo>) -> Self {
        let in_maintenance: Vec<String> =
            others.filter(|s| s.maintenance == MaintenanceMode::On).map(|s| report.describe_maintenance(s)).collect();
        let fix = "wait until that work is done, then `mfsctl maintenance off NODE`";
        Self::new(in_maintenance.is_empty(), join_or_none(&in_maintenance), "no other chunkserver in maintenance", fix)
    }

    /// Creates the failed result for a node that could not be surveyed.
    fn unreachable(name: &str, expected: &str) -> Self {
        Self::unknown(name, expected, "fix the connection to it first")
    }

    /// Creates a failed result with the message that `what` is not known.
    fn unknown(what: &str, expected: impl Into<String>, fix: impl Into<String>) -> Self {
        Self::new(false, format!("{what} is not known"), expected, fix)
    }

    /// Completes the result of a check with its name, and writes it to the debug log.
    pub(super) fn with_name(self, name: CheckName) -> Self {
        tracing::debug!(target: "check", %name, passed = self.passed, measured = self.measured, wanted = self.expected, "evaluated");
        Self { name, ..self }
    }
}

/// Joins names with commas for display, or returns `none` if there are none.
pub(super) fn join_or_none(names: &[impl Borrow<str>]) -> String {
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
                known.ok_or_else(|| format!("there is no {} {}", $noun, quote_if_needed(&name)))
            }
        }
    };
}

playbook_checks! {
    /// A preflight check that a playbook can list under `gates`.
    PreflightCheck, "pre-check", fn(&CheckContext) -> CheckResult {
        MasterAnswers => before_switchover::check_master_answers,
        OneActive => before_switchover::check_single_active_master,
        StandbyReady => before_switchover::check_standby_ready,
        ReplicationInSync => before_switchover::check_replication_in_sync,
        TakeoverRuns => before_switchover::check_ha_agents_running,
        StandbyClean => before_switchover::check_standby_mount_point_empty,
        SameVersions => before_switchover::check_compatible_versions,
        SameConfiguration => before_switchover::check_same_configuration,
        ConfigurationTried => before_switchover::check_standby_configuration_accepted,
        VolumeSpace => before_switchover::check_volume_space,
        MetadataStored => before_switchover::check_last_metadata_save,
        ChunkserversConnected => before_switchover::check_chunkservers_connected,
        MetaloggersCurrent => before_switchover::check_metaloggers_current,
        RestoreTargetUsable => restore::check_restore_target_usable,
        RestoreNoSplitBrain => restore::check_no_split_brain,
        RestoreTakeoverRuns => restore::check_target_ha_agent_running,
    }
}

playbook_checks! {
    /// A check that a playbook can list under `verify`. It compares the state before the change with the current one.
    PostChangeCheck, "check", fn(&CheckContext, &CheckContext) -> CheckResult {
        OneMasterAnswers => after_switchover::check_master_answers_at_vip,
        TargetIsActive => after_switchover::check_target_is_active,
        OldMasterInactive => after_switchover::check_old_master_is_standby,
        MetadataIdSame => after_switchover::check_metadata_id_unchanged,
        MetadataVersionNotLower => after_switchover::check_metadata_version_not_lower,
        ChunkserversBack => after_switchover::check_chunkservers_reconnected,
        SessionsBack => after_switchover::check_sessions_reconnected,
        ChunksNotWorse => after_switchover::check_missing_chunks_not_increased,
        ReplicationInSyncAgain => after_switchover::check_replication_in_sync_again,
        EveryChunkserverConnected => restore::check_reachable_chunkservers_connected,
        NoChunkMissing => restore::check_no_chunk_missing,
        MetadataStoredWhole => stop::check_metadata_saved_completely,
    }
}

/// Evaluates the preflight checks and returns one result for each.
pub fn run_preflight_checks(checks: &[PreflightCheck], context: &CheckContext) -> Vec<CheckResult> {
    checks.iter().map(|&check| check.evaluator()(context).with_name(check.into())).collect()
}

/// Evaluates the post-change checks, which compare the state `before` a change with the state `now`, and returns one result for each.
pub fn run_post_change_checks(checks: &[PostChangeCheck], before: &CheckContext, now: &CheckContext) -> Vec<CheckResult> {
    checks.iter().map(|&check| check.evaluator()(before, now).with_name(check.into())).collect()
}

impl CheckContext<'_> {
    /// Returns the snapshot of this node.
    fn node_view(&self, node: &Node) -> Option<&NodeView> {
        self.report.node(&node.name)
    }

    /// Returns the node's facts, or `None` if it could not be surveyed.
    fn facts(&self, node: &Node) -> Option<&HostFacts> {
        step::facts_of(self.state, &node.name)
    }

    /// Returns the MooseFS master's report, or `None` if it did not answer.
    fn master_report(&self) -> Option<&MasterReport> {
        self.report.master_report()
    }

    /// Returns the id of the file system. MooseFS 4 reports it; otherwise it comes from the header of the metadata on the volume that
    /// `node` has mounted.
    fn metadata_id(&self, node: &Node) -> Option<u64> {
        let on_volume = || self.facts(node).and_then(|f| f.moosefs.data.filesystem_id());
        self.master_report().and_then(|t| t.info.metadata_id).or_else(on_volume)
    }
}

#[cfg(test)]
#[path = "preflight/tests.rs"]
mod tests;
