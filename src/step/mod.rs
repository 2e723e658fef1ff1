//! What can be changed: a folder a subject, with a file for each part. A step is pure: facts → actions,
//! "nothing to do: why", or "refused: why".

#![cfg_attr(not(test), deny(clippy::disallowed_methods, clippy::disallowed_types))]

pub mod action;
pub mod config;
pub mod lifecycle;
pub mod moosefs;
pub mod os;
pub mod storage;
pub mod takeover;
#[cfg(test)]
pub mod testing;

use std::collections::BTreeSet;

use serde::Serialize;

use crate::fact::HostFacts;
pub use crate::fact::cluster::{ClusterState, active_master, earlier_vip, facts_of, is_primary, vip_elsewhere, why_unknown};
use crate::inventory::model::{Cluster, Node, Role};
pub use action::{Action, ActionKind, Guard, Otherwise, Progress, Run};

/// A named step of a playbook.
#[derive(Clone, Copy)]
pub struct StepDef {
    /// Name used in playbooks, `drbd-metadata`.
    pub name: &'static str,
    /// One line for people.
    pub about: &'static str,
    pub plan: fn(&View) -> Outcome,
}

/// What a step sees.
pub struct View<'a> {
    pub cluster: &'a Cluster,
    pub node: &'a Node,
    pub facts: &'a HostFacts,
    /// Facts of all nodes.
    pub state: &'a ClusterState,
    /// Marks pending on this node: those found there, and those that earlier steps of this plan set.
    pub pending: &'a BTreeSet<String>,
    /// What this run was asked to do, and may do.
    pub options: &'a RunOptions,
}

/// What the operator asked of this run beyond the inventory, and allowed in so many words.
#[derive(Debug, Clone, Default)]
pub struct RunOptions {
    /// Disks, as `node:/dev/sdb`, that may be overwritten though they hold something.
    pub overwrite: BTreeSet<String>,
    /// Split brain: the master whose data stay; the other one's changes are discarded.
    pub keep: Option<String>,
    /// What is to be done with the side that is not kept, where it is rebuilt.
    pub foreign: Option<Foreign>,
    /// The restore of the metadata that was agreed to.
    pub restore: Option<lifecycle::restore::Restoring>,
    /// The stop that was agreed to.
    pub stopping: Option<lifecycle::start_stop::Stopping>,
    /// How the metadata volume is to grow.
    pub growing: Option<storage::grow::Growing>,
    /// What is to leave the cluster, or to stay after all.
    pub leaving: Option<moosefs::leaving::LeaveRequest>,
    /// What is to be unmounted, and whether though it is in use.
    pub unmount: moosefs::unmount::UnmountRequest,
    /// The removal of the cluster that was agreed to.
    pub removal: Option<lifecycle::removal::Removal>,
    /// Folder of a tenant whose data the operator gave up.
    pub delete_folder: Option<String>,
    /// The release to upgrade to, and what of it is missing where.
    pub upgrade: Option<lifecycle::upgrade::Upgrading>,
    /// A takeover that was built by hand makes way for mfsctl's.
    pub adopting: bool,
    /// A release of MooseFS may start whose metadata the one before cannot read.
    pub new_release: bool,
    /// Who started the run, `user@host`; empty where it does not matter.
    pub operator: String,
}

/// A side of the replicated volume that never belonged to the other, or whose file system may be damaged: it gets a full copy of the other.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub struct Foreign {
    /// How it is saved first.
    pub saved_as: SideBackup,
}

/// How the discarded side of a split brain is saved. There is no variant for "not at all".
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum SideBackup {
    /// Its metadata files and changelogs, on its node and on the operator's machine.
    Files,
    /// A block image of its volume, on its node.
    Image,
}

/// What a step decided for one host.
#[derive(Debug, Clone, PartialEq)]
pub enum Outcome {
    /// These actions, in this order.
    Do(Vec<Action>),
    /// Nothing to do, and why.
    Unchanged(String),
    /// It must not be done: nothing on this host after this step is done either.
    Refused(Refusal),
}

/// Why a step will not act.
#[derive(Debug, Clone, PartialEq, Eq, Serialize)]
pub struct Refusal {
    /// What was found, with the value measured.
    pub found: String,
    /// What to do about it.
    pub fix: String,
}

impl Outcome {
    /// Actions, or `Unchanged` with the reason when there are none.
    pub fn from_actions(actions: Vec<Action>, unchanged: impl Into<String>) -> Self {
        if actions.is_empty() { Self::Unchanged(unchanged.into()) } else { Self::Do(actions) }
    }

    /// What was planned, or why nothing is.
    pub fn planned(actions: Result<impl IntoIterator<Item = Action>, Refusal>, unchanged: impl Into<String>) -> Self {
        actions.map(|actions| Self::from_actions(actions.into_iter().collect(), unchanged)).into()
    }

    pub fn refused(found: impl Into<String>, fix: impl Into<String>) -> Self {
        Self::Refused(Refusal { found: found.into(), fix: fix.into() })
    }

    /// None where nothing is to be done, or nothing may be.
    pub fn actions(&self) -> &[Action] {
        if let Self::Do(actions) = self { actions } else { &[] }
    }
}

/// For steps that end at the first refusal with `?`.
impl From<Result<Outcome, Refusal>> for Outcome {
    fn from(planned: Result<Self, Refusal>) -> Self {
        planned.unwrap_or_else(Self::Refused)
    }
}

pub fn find(name: &str) -> Option<&'static StepDef> {
    ALL.iter().flat_map(|group| group.iter()).find(|s| s.name == name)
}

/// Each file's steps.
pub const ALL: &[&[StepDef]] = &[
    os::names::STEPS,
    os::repository::STEPS,
    os::package::STEPS,
    os::firewall::STEPS,
    storage::lvm::STEPS,
    storage::filesystem::STEPS,
    storage::drbd::STEPS,
    takeover::ha::STEPS,
    takeover::switchover::STEPS,
    moosefs::master::STEPS,
    moosefs::exports::STEPS,
    moosefs::metadata::STEPS,
    moosefs::cgi::STEPS,
    takeover::alerts::STEPS,
    moosefs::metalogger::STEPS,
    moosefs::chunk_disk::STEPS,
    moosefs::chunkserver::STEPS,
    moosefs::tenant::STEPS,
    moosefs::client::STEPS,
    moosefs::unmount::STEPS,
    takeover::split_brain::STEPS,
    lifecycle::restore::STEPS,
    lifecycle::repair_volume::STEPS,
    lifecycle::start_stop::STEPS,
    lifecycle::maintenance::STEPS,
    storage::grow::STEPS,
    moosefs::leaving::STEPS,
    lifecycle::removal::STEPS,
    lifecycle::upgrade::STEPS,
    lifecycle::adopt::STEPS,
    lifecycle::doctor::STEPS,
];

/// Steps that go by what lies on disks.
const OF_DISKS: &[&[StepDef]] = &[
    storage::lvm::STEPS,
    storage::filesystem::STEPS,
    storage::drbd::STEPS,
    storage::grow::STEPS,
    moosefs::metadata::STEPS,
    moosefs::chunk_disk::STEPS,
    lifecycle::removal::STEPS,
];

/// Plans a step. One that goes by what lies on disks is refused where one of them hangs: what cannot be seen would be taken for missing. A
/// master's volume is made after that of its peer.
pub fn plan(step: &StepDef, view: &View) -> Outcome {
    let counts = |node: &&Node| node.name == view.node.name || (node.is(Role::Master) && view.node.is(Role::Master));
    let hangs = |node: &&Node| facts_of(view.state, &node.name).is_some_and(|facts| facts.blocks.hangs);
    let goes_by_disks = OF_DISKS.iter().flat_map(|group| group.iter()).any(|one| one.name == step.name);
    match view.cluster.nodes.iter().filter(counts).find(hangs).filter(|_| goes_by_disks) {
        Some(node) => {
            let serves = is_primary(view.cluster, view.state, &node.name);
            let first = if serves { "move the service away with `mfsctl failover`, then " } else { "" };
            Outcome::refused(
                format!("a disk of {} does not answer", node.name),
                format!("find it in the kernel's log there (`dmesg`); {first}pull it out or restart the machine, and run this again"),
            )
        }
        None => with_program((step.plan)(view), view),
    }
}

/// What calls the program is refused in the plan where there is none for the node, not in the middle of a run.
fn with_program(outcome: Outcome, view: &View) -> Outcome {
    use takeover::ha::program::{carried, is_installed};
    let calls = outcome.actions().iter().any(Action::calls_program);
    let needs_it = calls && !view.facts.program.machine.is_empty() && !is_installed(view);
    if needs_it && let Err(refusal) = carried(view) {
        return Outcome::Refused(refusal);
    }
    outcome
}

impl<'a> View<'a> {
    /// See [`active_master`].
    pub fn active(&self) -> &'a Node {
        active_master(self.cluster, self.state)
    }

    /// Whether this node is that one.
    pub fn is_active(&self) -> bool {
        self.active().name == self.node.name
    }

    /// Facts of the other master, where it could be asked.
    pub fn peer_facts(&self) -> Option<&'a HostFacts> {
        facts_of(self.state, &self.cluster.peer(self.node).name)
    }

    /// Facts of the masters that could be asked, in inventory order.
    pub fn master_facts(&self) -> impl Iterator<Item = &'a HostFacts> {
        self.cluster.with_role(Role::Master).filter_map(|node| facts_of(self.state, &node.name))
    }
}

#[cfg(test)]
mod tests {
    use crate::step::testing::{World, refused};
    use crate::step::*;

    /// On a disk that nobody can look at, data would be missing, and made again.
    #[test]
    fn nothing_is_made_on_disks_while_one_hangs() {
        let mut world = World::new();
        for name in ["node1", "node3"] {
            world.facts(name).blocks.hangs = true;
        }
        let planned = |node: &str, step: &str| plan(find(step).unwrap(), &world.view(node));
        for (node, step, whose) in [("node1", "lvm", "node1"), ("node2", "lvm", "node1"), ("node3", "chunk-disks", "node3")] {
            assert!(refused(&planned(node, step)).found.contains(&format!("a disk of {whose} ")), "{node} {step}");
        }
        assert!(!matches!(planned("node4", "chunk-disks"), Outcome::Refused(_)));
        assert!(!matches!(planned("node3", "chunkserver-running"), Outcome::Refused(_)));
        assert!(!matches!(planned("node1", "takeover-yield"), Outcome::Refused(_)), "the service can leave such a master");
        let leaves = |world: &World| refused(&plan(find("lvm").unwrap(), &world.view("node1"))).fix.contains("`mfsctl failover`");
        assert!(!leaves(&world));
        world.mounted("node1", "/dev/drbd0", "/data/drbd", "xfs");
        assert!(leaves(&world));
    }

    #[test]
    fn no_two_steps_have_one_name() {
        let mut names: Vec<&str> = ALL.iter().flat_map(|group| group.iter()).map(|s| s.name).collect();
        names.sort_unstable();
        let twice: Vec<&&str> = names.windows(2).filter(|w| w[0] == w[1]).map(|w| &w[0]).collect();
        assert!(twice.is_empty(), "{twice:?}");
    }
}
