//! The plan: the exact, ordered actions for each host. `--dry-run` prints it, the engine runs it: one value.

use std::collections::BTreeSet;
use std::time::Duration;

use super::{Playbook, Stage};
use crate::error::{Error, Result, word};
use crate::inventory::model::{Cluster, Node, Role, Tenant};
use crate::step::config::file::ManagedFile;
use crate::step::{self, Action, ClusterState, Outcome, Refusal, Run, RunOptions, View};

/// Longest time a site's own command may take.
const SITE_COMMAND: Duration = Duration::from_secs(600);
/// The stage, and its step, that makes the folders of tenants through the first client.
const TENANTS: &str = "tenants";

#[derive(Debug, Clone, Default)]
pub struct Scope {
    /// Nodes; all when `None`.
    pub hosts: Option<BTreeSet<String>>,
    /// Stages; all when empty.
    pub only: Vec<String>,
    pub skip: Vec<String>,
}

impl Scope {
    /// These stages on these nodes; all stages when none is named.
    pub fn of(hosts: impl IntoIterator<Item = String>, only: &[&str]) -> Self {
        Self { hosts: Some(hosts.into_iter().collect()), ..Self::only(only) }
    }

    /// These stages on all nodes.
    pub fn only(stages: &[&str]) -> Self {
        Self { only: stages.iter().map(|s| (*s).to_owned()).collect(), ..Self::default() }
    }

    /// Nodes whose facts are needed: those in scope, and the masters, which all else depends on.
    pub fn observed(&self, cluster: &Cluster) -> BTreeSet<String> {
        match &self.hosts {
            None => cluster.all_names(),
            Some(hosts) => hosts.iter().cloned().chain(cluster.names(Role::Master)).collect(),
        }
    }
}

#[derive(Debug, Clone)]
pub struct Plan {
    pub playbook: String,
    pub stages: Vec<Stage>,
    /// One entry a node in scope, in inventory order.
    pub hosts: Vec<HostPlan>,
    /// What no action of it can fix: what the installed versions lack.
    pub notes: Vec<String>,
}

#[derive(Debug, Clone)]
pub struct HostPlan {
    pub node: String,
    /// Why nothing is known of it, hence nothing planned.
    pub unknown: Option<String>,
    pub stages: Vec<HostStage>,
}

#[derive(Debug, Clone)]
pub struct HostStage {
    pub id: String,
    pub steps: Vec<PlannedStep>,
    pub undo: Vec<PlannedStep>,
}

#[derive(Debug, Clone)]
pub struct PlannedStep {
    pub name: &'static str,
    pub outcome: Outcome,
}

impl HostPlan {
    pub fn actions(&self) -> impl Iterator<Item = &Action> {
        self.stages.iter().flat_map(|s| &s.steps).flat_map(|s| s.outcome.actions())
    }

    /// The files that it is to get.
    pub fn writes(&self) -> impl Iterator<Item = &ManagedFile> {
        self.actions().filter_map(Action::file)
    }

    /// Whether the step of that name has something to do.
    pub fn does(&self, name: &str) -> bool {
        self.stages.iter().flat_map(|stage| &stage.steps).any(|step| step.name == name && matches!(step.outcome, Outcome::Do(_)))
    }

    fn outcomes_in(&self, stage: &str) -> impl Iterator<Item = &Outcome> {
        self.stages.iter().filter(move |s| s.id == stage).flat_map(|s| &s.steps).map(|step| &step.outcome)
    }

    pub fn acts_in(&self, stage: &str) -> bool {
        self.outcomes_in(stage).any(|outcome| matches!(outcome, Outcome::Do(_)))
    }

    /// What it has to do in that stage that must not run on several hosts at the same time.
    pub fn turns_in(&self, stage: &str) -> impl Iterator<Item = &Run> {
        self.outcomes_in(stage).flat_map(Outcome::actions).filter_map(Action::command).filter(|run| run.in_turn)
    }

    pub fn takes_turns_in(&self, stage: &str) -> bool {
        self.turns_in(stage).next().is_some()
    }

    /// The first refusal, with stage and step.
    pub fn refusal(&self) -> Option<(&str, &'static str, &Refusal)> {
        self.stages.iter().find_map(|stage| {
            stage.steps.iter().find_map(|step| match &step.outcome {
                Outcome::Refused(refusal) => Some((stage.id.as_str(), step.name, refusal)),
                _ => None,
            })
        })
    }
}

impl Plan {
    pub fn len(&self) -> usize {
        self.hosts.iter().map(|h| h.actions().count()).sum()
    }

    pub fn is_empty(&self) -> bool {
        self.len() == 0
    }

    pub fn host(&self, node: &str) -> Option<&HostPlan> {
        self.hosts.iter().find(|h| h.node == node)
    }
}

pub fn plan(playbook: &Playbook, cluster: &Cluster, state: &ClusterState, scope: &Scope, options: &RunOptions) -> Result<Plan> {
    let known = |id: &String| playbook.stages.iter().any(|s| s.id == *id);
    if let Some(unknown) = scope.only.iter().chain(&scope.skip).find(|id| !known(id)) {
        let all: Vec<&str> = playbook.stages.iter().map(|s| s.id.as_str()).collect();
        let message = format!("there is no stage {} in {}; its stages are: {}", word(unknown), playbook.name, all.join(", "));
        return Err(Error::input(message));
    }
    let wanted = |s: &&Stage| (scope.only.is_empty() || scope.only.contains(&s.id)) && !scope.skip.contains(&s.id);
    let mut stages: Vec<Stage> = playbook.stages.iter().filter(wanted).cloned().collect();
    let in_scope = |n: &&Node| scope.hosts.as_ref().is_none_or(|hosts| hosts.contains(&n.name));
    let hosts: Vec<HostPlan> = cluster.nodes.iter().filter(in_scope).map(|n| host_plan(&stages, cluster, state, options, n)).collect();
    let folders_first = playbook.name != "provision" || makes_folders(cluster, state, &hosts);
    for stage in &mut stages {
        // Else nobody would mount while the first client is switched off.
        stage.after.retain(|id| id != TENANTS || folders_first);
    }
    let notes = if playbook.name == "provision" { step::moosefs::lacking::notes(cluster, state) } else { Vec::new() };
    let plan = Plan { playbook: playbook.name.clone(), stages, hosts, notes };
    tracing::debug!(target: "plan", playbook = plan.playbook, hosts = plan.hosts.len(), actions = plan.len(), "plan complete");
    Ok(plan)
}

/// Whether folders of tenants are to be made, or may have to be. Where the first client does not answer, those in use are there.
fn makes_folders(cluster: &Cluster, state: &ClusterState, hosts: &[HostPlan]) -> bool {
    let mut steps = hosts.iter().flat_map(|host| &host.stages).flat_map(|stage| &stage.steps);
    match steps.find(|step| step.name == TENANTS) {
        Some(step) => !matches!(step.outcome, Outcome::Unchanged(_)),
        None => !cluster.tenants.iter().all(|tenant| is_in_use(state, tenant)),
    }
}

fn is_in_use(state: &ClusterState, tenant: &Tenant) -> bool {
    let mut clients = tenant.clients.iter().filter_map(|name| step::facts_of(state, name));
    clients.any(|facts| matches!(facts.moosefs.answers.get(&tenant.mount), Some(Some(_))))
}

/// Writes what a step has decided to the debug log.
fn log_outcome(node: &str, stage: &str, step: &str, outcome: &Outcome) {
    match outcome {
        Outcome::Unchanged(reason) => tracing::trace!(target: "plan", node, stage, step, reason, "nothing to do"),
        Outcome::Refused(refusal) => tracing::debug!(target: "plan", node, stage, step, reason = refusal.found, "refused"),
        Outcome::Do(actions) => {
            actions.iter().for_each(|action| tracing::debug!(target: "plan", node, stage, step, action = action.title, "planned"))
        }
    }
}

fn host_plan(stages: &[Stage], cluster: &Cluster, state: &ClusterState, options: &RunOptions, node: &Node) -> HostPlan {
    let mine = stages.iter().filter(|s| s.on.matches(cluster, state, node));
    let Some(facts) = step::facts_of(state, &node.name) else {
        let unknown = Some(step::why_unknown(state, &node.name).to_owned());
        let stages = mine.map(|s| HostStage { id: s.id.clone(), steps: Vec::new(), undo: Vec::new() }).collect();
        return HostPlan { node: node.name.clone(), unknown, stages };
    };
    let mut pending = facts.pending.clone();
    let mut refused = false;
    let plan_stage = |stage: &Stage| {
        let mut steps = Vec::new();
        for definition in stage.steps.iter().filter_map(|name| step::find(name)) {
            if refused {
                break;
            }
            let outcome = step::plan(definition, &View { cluster, node, facts, state, pending: &pending, options });
            log_outcome(&node.name, &stage.id, definition.name, &outcome);
            refused = matches!(outcome, Outcome::Refused(_));
            carry_marks(outcome.actions(), &mut pending);
            steps.push(PlannedStep { name: definition.name, outcome });
        }
        if !stage.run.is_empty() && !refused {
            let action = Action::run(format!("run {}", crate::remote::shell::join(&stage.run)), stage.run.iter().cloned());
            steps.push(PlannedStep { name: "run", outcome: Outcome::Do(vec![action.within(SITE_COMMAND)]) });
        }
        let undo = |definition: &'static step::StepDef| {
            let outcome = (definition.plan)(&View { cluster, node, facts, state, pending: &pending, options });
            PlannedStep { name: definition.name, outcome }
        };
        let undo = stage.undo.iter().filter_map(|name| step::find(name)).map(undo).collect();
        HostStage { id: stage.id.clone(), steps, undo }
    };
    let stages = mine.map(plan_stage).collect();
    HostPlan { node: node.name.clone(), unknown: None, stages }
}

/// Marks that planned writes will set, and planned commands will clear, as later steps must see them.
fn carry_marks(actions: &[Action], pending: &mut BTreeSet<String>) {
    for action in actions {
        pending.extend(action.file().into_iter().flat_map(|file| file.marks.iter().cloned()));
        for mark in &action.clears {
            pending.remove(mark);
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::fact::moosefs::Space;
    use crate::step::testing::World;

    impl World {
        /// The plan of a playbook of mfsctl's; the tests of steps use it too.
        pub fn playbook(&self, name: &str, scope: &Scope) -> Plan {
            plan(&crate::playbook::embedded(name).unwrap(), &self.cluster, &self.state, scope, &self.options).unwrap()
        }
    }

    /// The plan of `start` for chunkservers that run, are in use, and have to restart.
    fn restart_of(world: &mut World, names: &[&str]) -> Plan {
        world.joined(names);
        for name in names {
            world.unit(name, "moosefs-chunkserver.service", "active", "enabled");
            world.facts(name).pending.insert("moosefs-chunkserver:restart".to_owned());
        }
        world.playbook("start", &Scope::only(&["chunkservers"]))
    }

    #[test]
    fn chunkservers_that_clients_use_restart_one_after_the_other() {
        for names in [&["node3"][..], &["node3", "node4"]] {
            let plan = restart_of(&mut World::new(), names);
            let hosts = plan.hosts.iter().filter(|host| host.takes_turns_in("chunkservers"));
            assert_eq!(hosts.map(|host| host.node.as_str()).collect::<Vec<_>>(), names);
        }
    }

    /// The program waits for a chunkserver's turn.
    #[test]
    fn what_calls_the_program_is_refused_on_a_machine_without_one() {
        let mut world = World::new();
        world.facts("node4").program.machine = "s390x".to_owned();
        let plan = restart_of(&mut world, &["node3", "node4"]);
        let refused = plan.hosts.iter().filter_map(|host| Some(host.refusal()?.2.found.as_str()));
        assert_eq!(refused.collect::<Vec<_>>(), ["node4 is a machine of the type s390x, and this mfsctl has no program for that type"]);
    }

    /// Else clients would be mounted while nobody serves yet.
    #[test]
    fn a_start_without_the_preferred_master_waits_for_the_other_one() {
        let mut world = World::new();
        let waits = |world: &World, hosts: &[&str]| {
            let plan = world.playbook("start", &Scope::of(hosts.iter().map(|name| (*name).to_owned()), &[]));
            plan.host("node2").is_some_and(|host| host.acts_in("serving") && host.acts_in("connected"))
        };
        assert!(!waits(&world, &["node1", "node2"]), "node1 waits");
        world.state.insert("node1".to_owned(), Err("no route".to_owned()));
        assert!(waits(&world, &["node2"]));
    }

    /// It may be a computer that is switched off at night.
    #[test]
    fn clients_wait_for_the_first_one_only_for_folders_of_tenants() {
        let mut world = World::new();
        let waits = |world: &World| {
            let plan = world.playbook("provision", &Scope::default());
            let clients = plan.stages.iter().find(|stage| stage.id == "clients").unwrap();
            assert!(clients.after.iter().any(|id| id == "serving"));
            clients.after.iter().any(|id| id == TENANTS)
        };
        world.state.insert("node6".to_owned(), Err("no route".to_owned()));
        assert!(!waits(&world), "there are none");
        let clients = vec!["node7".into()];
        world.cluster.tenants.push(Tenant { name: "a".into(), folder: "/a".into(), mount: "/mnt/a".into(), clients, ..Tenant::default() });
        assert!(waits(&world), "nobody knows whether its folder is there");
        world.facts("node7").moosefs.answers.insert("/mnt/a".into(), Some(Space::default()));
        assert!(!waits(&world), "somebody uses it");
    }

    /// Nobody serves before a restore: what waits for that would fail.
    #[test]
    fn bare_masters_are_made_ready_for_a_restore_without_a_master_that_serves() {
        let manual = include_str!("../../docs/disasters.md");
        let skipped = manual.split_once("--limit masters --skip ").unwrap().1.lines().next().unwrap();
        let hosts = Some(["node1".to_owned(), "node2".to_owned()].into());
        let scope = Scope { hosts, skip: skipped.split(',').map(str::to_owned).collect(), ..Scope::default() };
        let plan = World::new().playbook("provision", &scope);
        let waits = |stage: &&Stage| stage.after.iter().any(|id| id == "serving" || id == "standby");
        let acts = |stage: &&Stage| plan.hosts.iter().any(|host| host.acts_in(&stage.id));
        let wrong: Vec<&str> = plan.stages.iter().filter(waits).filter(acts).map(|stage| stage.id.as_str()).collect();
        assert!(wrong.is_empty(), "{wrong:?}");
    }
}
