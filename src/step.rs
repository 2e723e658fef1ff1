//! The steps that playbooks are made of, with a directory for each subject and a file for each part
//! of it.
//!
//! A step is a pure function from the facts of a node ([`StepView`]) to a [`StepOutcome`]: actions
//! to run, a reason why nothing has to be done, or a refusal. The entry point is [`plan_step`], and
//! [`ALL_STEPS`] lists every step.

#![cfg_attr(not(test), deny(clippy::disallowed_methods, clippy::disallowed_types))]

pub mod action;
pub mod config;
mod failure_detection;
pub mod ha_agent;
pub mod lifecycle;
pub mod moosefs;
pub mod node_program;
pub mod os;
pub mod rollback;
pub mod storage;
#[cfg(test)]
pub mod testing;

use std::collections::BTreeSet;

pub use action::{
    ActionCommand, ActionGuard, ActionImpact, ActionKind, ActionProgress, GuardFailurePolicy,
    HostAction,
};
use serde::Serialize;

use crate::fact::HostFacts;
use crate::fact::cluster::is_waiting_for_quorum;
pub use crate::fact::cluster::{
    ClusterState, active_master, facts_of, is_primary, non_master_with_vip, previous_vip_in_use,
    survey_failure_reason,
};
use crate::inventory::model::{Cluster, Node, NodeRole};

/// A named step that playbooks can refer to, with the function that plans it.
#[derive(Clone, Copy)]
pub struct StepDefinition {
    /// The name used in playbooks, such as `drbd-metadata`.
    pub name: &'static str,
    /// A one-line description for the operator.
    pub description: &'static str,
    /// Plans the step for one node.
    pub plan: fn(&StepView) -> StepOutcome,
}

/// The read-only input from which a step plans its actions for one node.
pub struct StepView<'a> {
    pub cluster: &'a Cluster,
    /// The node that is being planned.
    pub node: &'a Node,
    /// The facts of that node.
    pub facts: &'a HostFacts,
    /// Facts of all nodes.
    pub state: &'a ClusterState,
    /// The markers that are pending on this node: those found there, and those that earlier steps
    /// of this plan set.
    pub pending_markers: &'a BTreeSet<String>,
    /// The text of `/etc/fstab` as an earlier step of this plan writes it, if one does. Several
    /// steps edit that file.
    pub planned_fstab: Option<&'a str>,
    /// The nodes that refuse a step of this plan, and so will not finish it.
    pub refused_nodes: &'a [String],
    /// What the operator requested and permitted for this run.
    pub options: &'a RunOptions,
}

impl<'a> StepView<'a> {
    /// Returns the view of a node for a question that is asked before any plan exists.
    pub fn outside_plan(
        cluster: &'a Cluster,
        node: &'a Node,
        facts: &'a HostFacts,
        state: &'a ClusterState,
        options: &'a RunOptions,
    ) -> Self {
        let pending_markers = &facts.pending;
        Self {
            cluster,
            node,
            facts,
            state,
            pending_markers,
            planned_fstab: None,
            refused_nodes: &[],
            options,
        }
    }
}

/// What the operator requested for this run beyond the inventory, and what they explicitly
/// permitted.
#[derive(Debug, Clone, Default)]
pub struct RunOptions {
    /// Disks, written as `node:/dev/sdb`, that may be overwritten although they hold data.
    pub overwrite: BTreeSet<String>,
    /// In a split brain, the master whose data is kept. The other master's changes are discarded.
    pub surviving_master: Option<String>,
    /// Set if the discarded side of the volume has to be rebuilt with a full resync.
    pub side_rebuild: Option<SideRebuild>,
    /// The metadata restore that the operator confirmed.
    pub restore: Option<lifecycle::restore::MetadataRestore>,
    /// The stop that the operator confirmed.
    pub stop: Option<lifecycle::start_stop::StopOptions>,
    /// How the metadata volume is to grow.
    pub volume_growth: Option<storage::grow::VolumeGrowth>,
    /// The node or disk that is to leave the cluster, or whose removal is cancelled.
    pub departure: Option<moosefs::departure::DepartureRequest>,
    /// Which mounts to unmount, and whether to detach those that are in use.
    pub unmount: moosefs::unmount::UnmountRequest,
    /// Whether remounts are left to a later run, because the operator has not agreed to them.
    pub defers_remounts: bool,
    /// Whether the root directory keeps its mode, because its file system was just converted.
    pub keeps_root_mode: bool,
    /// The nodes whose chunkservers may restart in order to follow `chunkservers.sync_writes`.
    pub restarting_nodes: BTreeSet<String>,
    /// The removal of the cluster that the operator confirmed.
    pub removal: Option<lifecycle::removal::ClusterRemovalOptions>,
    /// Whether a removal leaves MooseFS's daemons, their configuration and the mounts in place.
    pub keeps_moosefs: bool,
    /// The directory of a tenant whose data the operator agreed to delete.
    pub tenant_directory_to_delete: Option<String>,
    /// The release to upgrade to, and what each node still needs for it.
    pub upgrade: Option<lifecycle::upgrade::UpgradeTarget>,
    /// Whether this run adopts an unmanaged cluster, replacing its hand-built failover setup with
    /// the HA agent.
    pub adopting: bool,
    /// Set if this run erases a metadata volume in order to rebuild it.
    pub rebuild: Option<lifecycle::rebuild::VolumeRebuild>,
    /// Set if this run converts a single master into a master pair.
    pub conversion: Option<lifecycle::conversion::ConversionOptions>,
    /// The nodes whose programs move from a source build to the packages.
    pub package_moves: lifecycle::source_build::PackageMoves,
    /// The directory for the metadata, if this run turns the pair into a single master.
    pub single_master_directory: Option<String>,
    /// Whether a MooseFS release may start even though the previous release cannot read the
    /// metadata that it writes.
    pub allow_new_release: bool,
    /// Who started the run, as `user@host`. Empty where it does not matter.
    pub operator: String,
}

/// A request to rebuild one side of the replicated volume with a full resync from the other. It
/// applies to a side whose data is unrelated to its peer's, or whose file system may be damaged.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub struct SideRebuild {
    /// How the side is backed up before it is overwritten.
    pub backup: SideBackup,
}

/// How the discarded side of a split brain is backed up. There is deliberately no variant for
/// skipping the backup.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum SideBackup {
    /// Its metadata files and changelogs, on its node and on the operator's machine.
    Files,
    /// A block image of its volume, on its node.
    Image,
}

/// The result of planning one step for one host.
#[derive(Debug, Clone, PartialEq)]
pub enum StepOutcome {
    /// These actions have to run, in this order.
    Actions(Vec<HostAction>),
    /// Nothing has to be done. The text gives the reason.
    Unchanged(String),
    /// The step must not run. All later steps on this host are skipped as well.
    Refused(StepRefusal),
}

/// The reason why a step refuses to act, and the remedy.
#[derive(Debug, Clone, PartialEq, Eq, Serialize)]
pub struct StepRefusal {
    /// The problem that was found, with the measured value.
    pub found: String,
    /// What the operator can do about it.
    pub fix: String,
}

impl StepOutcome {
    /// Returns an outcome with `actions`, or `Unchanged` with the given reason if there are none.
    pub fn from_actions(actions: Vec<HostAction>, unchanged_reason: impl Into<String>) -> Self {
        if actions.is_empty() {
            Self::Unchanged(unchanged_reason.into())
        } else {
            Self::Actions(actions)
        }
    }

    /// Like [`Self::from_actions`], but turns an error into `Refused`.
    pub fn from_result(
        actions: Result<impl IntoIterator<Item = HostAction>, StepRefusal>,
        unchanged_reason: impl Into<String>,
    ) -> Self {
        actions
            .map(|actions| Self::from_actions(actions.into_iter().collect(), unchanged_reason))
            .into()
    }

    /// Returns a refusal that describes the problem (`found`) and its remedy (`fix`).
    pub fn refused(found: impl Into<String>, fix: impl Into<String>) -> Self {
        Self::Refused(StepRefusal { found: found.into(), fix: fix.into() })
    }

    /// Returns the planned actions. The slice is empty if the step is unchanged or refused.
    pub fn actions(&self) -> &[HostAction] {
        if let Self::Actions(actions) = self { actions } else { &[] }
    }
}

/// Lets a planning function return its first refusal with `?`.
impl From<Result<StepOutcome, StepRefusal>> for StepOutcome {
    fn from(planned: Result<Self, StepRefusal>) -> Self {
        planned.unwrap_or_else(Self::Refused)
    }
}

/// Returns the step with this playbook name, or `None` if there is no such step.
pub fn find_step(name: &str) -> Option<&'static StepDefinition> {
    ALL_STEPS.iter().flat_map(|group| group.iter()).find(|s| s.name == name)
}

/// All steps, grouped by the file that defines them.
pub const ALL_STEPS: &[&[StepDefinition]] = &[
    os::host_names::STEPS,
    os::repository::STEPS,
    os::package::STEPS,
    os::firewall::STEPS,
    os::port_filter::STEPS,
    os::selinux::STEPS,
    storage::lvm::STEPS,
    storage::filesystem::STEPS,
    storage::drbd::STEPS,
    ha_agent::installation::STEPS,
    ha_agent::switchover::STEPS,
    moosefs::master::STEPS,
    moosefs::exports::STEPS,
    moosefs::first_metadata::STEPS,
    moosefs::cgi::STEPS,
    ha_agent::alerts::STEPS,
    moosefs::metalogger::STEPS,
    moosefs::chunk_disk::STEPS,
    moosefs::chunk_commit::STEPS,
    moosefs::chunkserver::STEPS,
    moosefs::protection::STEPS,
    moosefs::tenant::STEPS,
    moosefs::client::STEPS,
    moosefs::unmount::STEPS,
    ha_agent::rewind::STEPS,
    ha_agent::split_brain::STEPS,
    lifecycle::restore::STEPS,
    lifecycle::repair_volume::STEPS,
    lifecycle::start_stop::STEPS,
    lifecycle::maintenance::STEPS,
    lifecycle::scheduler::STEPS,
    storage::grow::STEPS,
    moosefs::departure::STEPS,
    lifecycle::removal::STEPS,
    lifecycle::upgrade::STEPS,
    lifecycle::adopt::STEPS,
    lifecycle::conversion::STEPS,
    lifecycle::source_build::STEPS,
    lifecycle::rebuild::STEPS,
    lifecycle::doctor::STEPS,
];

/// The steps whose plan depends on the content of disks.
const DISK_DEPENDENT_STEPS: &[&[StepDefinition]] = &[
    storage::lvm::STEPS,
    storage::filesystem::STEPS,
    storage::drbd::STEPS,
    storage::grow::STEPS,
    moosefs::first_metadata::STEPS,
    moosefs::chunk_disk::STEPS,
    lifecycle::removal::STEPS,
];

/// Plans `step` for the node of `view`, applying the checks that all steps share.
///
/// A step that depends on the content of disks is refused while a disk of the node hangs, because
/// data that cannot be seen would be treated as missing. On a master the peer's disks count too,
/// because a master's volume is modelled on its peer's.
pub fn plan_step(step: &StepDefinition, view: &StepView) -> StepOutcome {
    let is_relevant = |node: &&Node| {
        node.name == view.node.name
            || (node.has_role(NodeRole::Master) && view.node.has_role(NodeRole::Master))
    };
    let has_hung_disk =
        |node: &&Node| facts_of(view.state, &node.name).is_some_and(|facts| facts.blocks.timed_out);
    let depends_on_disks = DISK_DEPENDENT_STEPS
        .iter()
        .flat_map(|group| group.iter())
        .any(|candidate| candidate.name == step.name);

    match view
        .cluster
        .nodes
        .iter()
        .filter(is_relevant)
        .find(has_hung_disk)
        .filter(|_| depends_on_disks)
    {
        Some(node) if is_waiting_for_quorum(view.cluster, view.state, &node.name) => {
            StepOutcome::refused(
                format!("{} waits for a quorum, so its disks cannot be examined", node.name),
                "`mfsctl status` says how to end the wait; then run this again",
            )
        }
        Some(node) => {
            let serves = is_primary(view.cluster, view.state, &node.name);
            let failover_advice =
                if serves { "switch over with `mfsctl switchover`, then " } else { "" };
            StepOutcome::refused(
                format!("a disk of {} does not answer", node.name),
                format!(
                    "identify the disk in the node's kernel log (`dmesg`); {failover_advice}remove \
                     the disk or reboot the node, and run this again"
                ),
            )
        }
        None => require_node_program((step.plan)(view), view),
    }
}

/// Replaces `outcome` with a refusal if its actions call the node program, which is not installed
/// and of which mfsctl has no build for this node. The problem then shows in the plan and not in
/// the middle of a run.
fn require_node_program(outcome: StepOutcome, view: &StepView) -> StepOutcome {
    use node_program::{is_installed, require_embedded_binary};
    let calls = outcome.actions().iter().any(HostAction::calls_node_program);
    let needs_upload =
        calls && !view.facts.node_program.architecture.is_empty() && !is_installed(view);
    if needs_upload && let Err(refusal) = require_embedded_binary(view) {
        return StepOutcome::Refused(refusal);
    }
    outcome
}

impl<'a> StepView<'a> {
    /// Returns the master that is active or is to become active. See [`active_master`].
    pub fn active_master(&self) -> &'a Node {
        active_master(self.cluster, self.state)
    }

    /// Returns whether this node is the one that [`Self::active_master`] returns.
    pub fn is_active(&self) -> bool {
        self.active_master().name == self.node.name
    }

    /// Returns the facts of the other master, or `None` if it was not surveyed.
    pub fn peer_facts(&self) -> Option<&'a HostFacts> {
        facts_of(self.state, &self.cluster.peer(self.node).name)
    }

    /// Returns the facts of the masters that could be surveyed, in inventory order.
    pub fn master_facts(&self) -> impl Iterator<Item = &'a HostFacts> {
        self.cluster
            .nodes_with_role(NodeRole::Master)
            .filter_map(|node| facts_of(self.state, &node.name))
    }
}

#[cfg(test)]
mod tests {
    use crate::step::testing::{StepFixture, expect_refusal};
    use crate::step::*;

    /// Data on an unreadable disk would appear to be missing, and would be created again.
    #[test]
    fn disk_dependent_steps_are_refused_while_a_disk_hangs() {
        let mut world = StepFixture::new();
        for name in ["node1", "node3"] {
            world.facts_mut(name).blocks.timed_out = true;
        }

        let planned =
            |node: &str, step: &str| plan_step(find_step(step).unwrap(), &world.view(node));
        for (node, step, whose) in [
            ("node1", "lvm", "node1"),
            ("node2", "lvm", "node1"),
            ("node3", "chunk-disks", "node3"),
        ] {
            assert!(
                expect_refusal(&planned(node, step)).found.contains(&format!("a disk of {whose} ")),
                "{node} {step}"
            );
        }

        assert!(!matches!(planned("node4", "chunk-disks"), StepOutcome::Refused(_)));
        assert!(!matches!(planned("node3", "chunkserver-running"), StepOutcome::Refused(_)));
        assert!(
            !matches!(planned("node1", "takeover-yield"), StepOutcome::Refused(_)),
            "the service can leave such a master"
        );

        let leaves = |world: &StepFixture| {
            expect_refusal(&plan_step(find_step("lvm").unwrap(), &world.view("node1")))
                .fix
                .contains("`mfsctl switchover`")
        };
        assert!(!leaves(&world));

        world.add_mount("node1", "/dev/drbd0", "/data/drbd", "xfs");
        assert!(leaves(&world));
    }

    #[test]
    fn step_names_are_unique() {
        let mut names: Vec<&str> =
            ALL_STEPS.iter().flat_map(|group| group.iter()).map(|s| s.name).collect();
        names.sort_unstable();
        let twice: Vec<&&str> = names.windows(2).filter(|w| w[0] == w[1]).map(|w| &w[0]).collect();
        assert!(twice.is_empty(), "{twice:?}");
    }
}
