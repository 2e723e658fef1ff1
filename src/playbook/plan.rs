//! Computes the plan: the exact, ordered actions for each host. `--dry-run` prints the same value
//! that the engine executes. The entry point is [`build_plan`].

use std::collections::BTreeSet;
use std::time::Duration;

use super::{Playbook, PlaybookStage};
use crate::error::{Error, Result, quote_if_needed};
use crate::inventory::layout::storage::FSTAB;
use crate::inventory::model::{Cluster, Node, NodeRole};
use crate::inventory::ports;
use crate::plural::format_count;
use crate::step::config::file::ManagedFile;
use crate::step::os::port_filter;
use crate::step::{
    self, ActionCommand, ClusterState, HostAction, RunOptions, StepOutcome, StepRefusal, StepView,
};

/// The longest time that a site-specific command (`run`) may take.
const SITE_COMMAND_TIMEOUT: Duration = Duration::from_secs(600);

/// Restricts a plan to some nodes and stages.
#[derive(Debug, Clone, Default)]
pub struct PlanScope {
    /// The nodes to plan for, or `None` for all.
    pub hosts: Option<BTreeSet<String>>,
    /// The stages to run, or empty for all.
    pub only: Vec<String>,
    /// The stages to leave out.
    pub skip: Vec<String>,
}

impl PlanScope {
    /// Returns the scope of the given stages on the given hosts. An empty `stages` means all
    /// stages.
    pub fn for_hosts(hosts: impl IntoIterator<Item = String>, stages: &[&str]) -> Self {
        Self { hosts: Some(hosts.into_iter().collect()), ..Self::for_stages(stages) }
    }

    /// Returns the scope of the given stages on all nodes.
    pub fn for_stages(stages: &[&str]) -> Self {
        Self { only: stages.iter().map(|s| (*s).to_owned()).collect(), ..Self::default() }
    }

    /// Returns the nodes whose facts are needed: those in scope, and the masters, on which
    /// everything else depends.
    pub fn hosts_to_observe(&self, cluster: &Cluster) -> BTreeSet<String> {
        match &self.hosts {
            None => cluster.all_names(),
            Some(hosts) => {
                hosts.iter().cloned().chain(cluster.names_with_role(NodeRole::Master)).collect()
            }
        }
    }
}

/// The actions that a playbook has to execute on each host, with the stages that order them.
#[derive(Debug, Clone, Default)]
pub struct ClusterPlan {
    pub playbook: String,
    pub stages: Vec<PlaybookStage>,
    /// One entry for each node in scope, in inventory order.
    pub hosts: Vec<HostPlan>,
    /// Notes about what the installed versions lack, which no action of the plan can fix.
    pub notes: Vec<String>,
    /// The servers whose ports must admit new nodes or networks before the plan runs.
    pub admitting_servers: BTreeSet<String>,
}

/// The part of a plan that concerns one host.
#[derive(Debug, Clone)]
pub struct HostPlan {
    pub node: String,
    /// The reason why the host's facts are unknown, in which case nothing is planned for it.
    pub unknown: Option<String>,
    pub stages: Vec<HostStage>,
}

/// The planned steps of one stage on one host, and the steps that undo them.
#[derive(Debug, Clone)]
pub struct HostStage {
    pub id: String,
    pub steps: Vec<PlannedStep>,
    pub undo: Vec<PlannedStep>,
}

/// A step with the outcome of planning it for one host.
#[derive(Debug, Clone)]
pub struct PlannedStep {
    pub name: &'static str,
    pub outcome: StepOutcome,
}

impl HostPlan {
    /// Returns all planned actions of the host in order, without the undo steps.
    pub fn actions(&self) -> impl Iterator<Item = &HostAction> {
        self.stages.iter().flat_map(|s| &s.steps).flat_map(|s| s.outcome.actions())
    }

    /// Returns the files that the plan writes on the host.
    pub fn files_to_write(&self) -> impl Iterator<Item = &ManagedFile> {
        self.actions().filter_map(HostAction::file)
    }

    /// Returns whether the step with this name has something to do on the host.
    pub fn has_work_in_step(&self, step_name: &str) -> bool {
        self.stages
            .iter()
            .flat_map(|stage| &stage.steps)
            .any(|step| step.name == step_name && matches!(step.outcome, StepOutcome::Actions(_)))
    }

    /// Returns the planning outcomes of the host's steps in a stage.
    fn outcomes_in(&self, stage: &str) -> impl Iterator<Item = &StepOutcome> {
        self.stages
            .iter()
            .filter(move |s| s.id == stage)
            .flat_map(|s| &s.steps)
            .map(|step| &step.outcome)
    }

    /// Returns whether the host has something to do in a stage.
    pub fn has_work_in_stage(&self, stage: &str) -> bool {
        self.outcomes_in(stage).any(|outcome| matches!(outcome, StepOutcome::Actions(_)))
    }

    /// Returns the host's commands in a stage that must not run on several hosts at the same time.
    pub fn exclusive_commands_in(&self, stage: &str) -> impl Iterator<Item = &ActionCommand> {
        self.outcomes_in(stage)
            .flat_map(StepOutcome::actions)
            .filter_map(HostAction::command)
            .filter(|run| run.serialized)
    }

    /// Returns whether the host has a command in a stage that must not run on several hosts at the
    /// same time.
    pub fn has_exclusive_commands_in(&self, stage: &str) -> bool {
        self.exclusive_commands_in(stage).next().is_some()
    }

    /// Returns the first refusal, together with the id of its stage and the name of its step.
    pub fn first_refusal(&self) -> Option<(&str, &'static str, &StepRefusal)> {
        self.stages.iter().find_map(|stage| {
            stage.steps.iter().find_map(|step| match &step.outcome {
                StepOutcome::Refused(refusal) => Some((stage.id.as_str(), step.name, refusal)),
                _ => None,
            })
        })
    }
}

impl ClusterPlan {
    /// Returns the total number of actions on all hosts.
    pub fn len(&self) -> usize {
        self.hosts.iter().map(|h| h.actions().count()).sum()
    }

    /// Returns whether no host has any action. There may still be refusals or unknown hosts.
    pub fn is_empty(&self) -> bool {
        self.len() == 0
    }

    /// Returns the plan of the named host, if it is in scope.
    pub fn host(&self, node: &str) -> Option<&HostPlan> {
        self.hosts.iter().find(|h| h.node == node)
    }
}

/// Plans a playbook for the nodes and stages in `scope`, given the observed `state`. Fails only if
/// `scope` names an unknown stage; refusals and unknown hosts are part of the plan.
pub fn build_plan(
    playbook: &Playbook,
    cluster: &Cluster,
    state: &ClusterState,
    scope: &PlanScope,
    options: &RunOptions,
) -> Result<ClusterPlan> {
    let known = |id: &String| playbook.stages.iter().any(|s| s.id == *id);
    if let Some(unknown) = scope.only.iter().chain(&scope.skip).find(|id| !known(id)) {
        let all: Vec<&str> = playbook.stages.iter().map(|s| s.id.as_str()).collect();
        let message = format!(
            "there is no stage {} in {}; its stages are: {}",
            quote_if_needed(unknown),
            playbook.name,
            all.join(", ")
        );
        return Err(Error::input(message));
    }

    let is_selected = |s: &&PlaybookStage| {
        (scope.only.is_empty() || scope.only.contains(&s.id)) && !scope.skip.contains(&s.id)
    };
    let stages: Vec<PlaybookStage> = playbook.stages.iter().filter(is_selected).cloned().collect();
    let in_scope = |n: &&Node| scope.hosts.as_ref().is_none_or(|hosts| hosts.contains(&n.name));
    let plan_hosts = |refused_nodes: &[String]| -> Vec<HostPlan> {
        cluster
            .nodes
            .iter()
            .filter(in_scope)
            .map(|n| build_host_plan(&stages, cluster, state, options, refused_nodes, n))
            .collect()
    };

    let mut hosts = plan_hosts(&[]);
    let refused_nodes: Vec<String> = hosts
        .iter()
        .filter(|host| host.first_refusal().is_some())
        .map(|host| host.node.clone())
        .collect();
    if !refused_nodes.is_empty() {
        // Plan again, so that the other nodes do not wait for these.
        hosts = plan_hosts(&refused_nodes);
    }

    let mut notes = if playbook.name == "provision" {
        step::moosefs::version_limits::version_limit_notes(cluster, state)
    } else {
        Vec::new()
    };
    let admitting_servers = find_admitting_servers(playbook, cluster, state, scope, &hosts);
    if !admitting_servers.is_empty() {
        notes.push(format!(
            "first, the ports of {} will admit the inventory's new nodes and networks",
            format_count(admitting_servers.len(), "other server")
        ));
    }

    let plan =
        ClusterPlan { playbook: playbook.name.clone(), stages, hosts, notes, admitting_servers };
    tracing::debug!(
        target: "plan",
        playbook = plan.playbook,
        hosts = plan.hosts.len(),
        actions = plan.len(),
        "plan complete"
    );
    Ok(plan)
}

/// Returns the servers whose ports must admit new nodes or networks before the plan of these `hosts`
/// runs, because that plan leaves their ports out.
///
/// The set is empty unless an observed port filter lacks a source. The masters are always observed,
/// and their filters list every node and every export.
fn find_admitting_servers(
    playbook: &Playbook,
    cluster: &Cluster,
    state: &ClusterState,
    scope: &PlanScope,
    hosts: &[HostPlan],
) -> BTreeSet<String> {
    let lacks_source = |node: &Node| {
        step::facts_of(state, &node.name)
            .is_some_and(|facts| port_filter::widened_rules(cluster, node, facts).is_some())
    };
    let mut steps = playbook.stages.iter().flat_map(|stage| &stage.steps);
    let may_connect_newcomer = steps.any(|step| step == "client-mounts")
        && !scope.skip.iter().any(|stage| stage == ports::STAGE)
        && hosts.iter().any(|host| host.actions().next().is_some());
    if !may_connect_newcomer || !cluster.nodes.iter().any(lacks_source) {
        return BTreeSet::new();
    }

    let is_planned = |node: &Node| {
        let host = hosts.iter().find(|host| host.node == node.name);
        host.is_some_and(|host| host.stages.iter().any(|stage| stage.id == ports::STAGE))
    };
    let others = cluster.nodes.iter().filter(|node| !is_planned(node));
    let servers = others.filter(|node| !ports::node_ports(cluster, node).is_empty());
    servers.map(|node| node.name.clone()).collect()
}

/// Writes what a step has decided to the debug log.
fn log_outcome(node: &str, stage: &str, step: &str, outcome: &StepOutcome) {
    match outcome {
        StepOutcome::Unchanged(reason) => tracing::trace!(
            target: "plan",
            node,
            stage,
            step,
            reason,
            "nothing to do"
        ),
        StepOutcome::Refused(refusal) => tracing::debug!(
            target: "plan",
            node,
            stage,
            step,
            reason = refusal.found,
            "refused"
        ),
        StepOutcome::Actions(actions) => actions.iter().for_each(|action| {
            tracing::debug!(
                target: "plan",
                node,
                stage,
                step,
                action = action.title,
                "planned"
            )
        }),
    }
}

/// Plans the stages that apply to one node. After the first refusal no further steps are planned,
/// and a node without facts gets stages without steps.
fn build_host_plan(
    stages: &[PlaybookStage],
    cluster: &Cluster,
    state: &ClusterState,
    options: &RunOptions,
    refused_nodes: &[String],
    node: &Node,
) -> HostPlan {
    let applicable = stages.iter().filter(|s| s.on.matches(cluster, state, node));
    let Some(facts) = step::facts_of(state, &node.name) else {
        let unknown = Some(step::survey_failure_reason(state, &node.name).to_owned());
        let stages = applicable
            .map(|s| HostStage { id: s.id.clone(), steps: Vec::new(), undo: Vec::new() })
            .collect();
        return HostPlan { node: node.name.clone(), unknown, stages };
    };

    let mut pending = facts.pending.clone();
    let mut fstab: Option<String> = None;
    let mut refused = false;
    let plan_stage = |stage: &PlaybookStage| {
        let mut steps = Vec::new();
        for definition in stage.steps.iter().filter_map(|name| step::find_step(name)) {
            if refused {
                break;
            }
            let view = StepView {
                cluster,
                node,
                facts,
                state,
                pending_markers: &pending,
                planned_fstab: fstab.as_deref(),
                refused_nodes,
                options,
            };

            let outcome = step::plan_step(definition, &view);
            log_outcome(&node.name, &stage.id, definition.name, &outcome);
            refused = matches!(outcome, StepOutcome::Refused(_));
            update_pending_markers(outcome.actions(), &mut pending);
            if let Some(write) = outcome
                .actions()
                .iter()
                .filter_map(HostAction::file)
                .rfind(|write| write.path == FSTAB)
            {
                fstab = Some(write.content.clone());
            }
            steps.push(PlannedStep { name: definition.name, outcome });
        }

        if !stage.run.is_empty() && !refused {
            let action = HostAction::run(
                format!("run {}", remote::shell::shell_join(&stage.run)),
                stage.run.iter().cloned(),
            );
            steps.push(PlannedStep {
                name: "run",
                outcome: StepOutcome::Actions(vec![action.with_timeout(SITE_COMMAND_TIMEOUT)]),
            });
        }

        let undo = |definition: &'static step::StepDefinition| {
            let outcome = (definition.plan)(&StepView {
                cluster,
                node,
                facts,
                state,
                pending_markers: &pending,
                planned_fstab: None,
                refused_nodes,
                options,
            });
            PlannedStep { name: definition.name, outcome }
        };
        let undo = stage.undo.iter().filter_map(|name| step::find_step(name)).map(undo).collect();
        HostStage { id: stage.id.clone(), steps, undo }
    };
    let stages = applicable.map(plan_stage).collect();
    HostPlan { node: node.name.clone(), unknown: None, stages }
}

/// Adds the markers that the planned writes will set to `pending`, and removes those that the
/// actions will clear, so that later steps plan with them.
fn update_pending_markers(actions: &[HostAction], pending: &mut BTreeSet<String>) {
    for action in actions {
        pending.extend(action.file().into_iter().flat_map(|file| file.markers.iter().cloned()));
        for marker in &action.cleared_markers {
            pending.remove(marker);
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::step::testing::StepFixture;

    impl StepFixture {
        /// Plans a built-in playbook for this world. The tests of the steps use it too.
        pub fn plan_playbook(&self, name: &str, scope: &PlanScope) -> ClusterPlan {
            build_plan(
                &crate::playbook::load_embedded_playbook(name).unwrap(),
                &self.cluster,
                &self.state,
                scope,
                &self.options,
            )
            .unwrap()
        }
    }

    /// Plans `start` for chunkservers that are running, are in use and need a restart.
    fn plan_chunkserver_restart(world: &mut StepFixture, names: &[&str]) -> ClusterPlan {
        world.connect_chunkservers(names);
        for name in names {
            world.set_unit(name, "moosefs-chunkserver.service", "active", "enabled");
            world.facts_mut(name).pending.insert("moosefs-chunkserver:restart".to_owned());
        }
        world.plan_playbook("start", &PlanScope::for_stages(&["chunkservers"]))
    }

    #[test]
    fn chunkservers_that_clients_use_restart_one_after_the_other() {
        for names in [&["node3"][..], &["node3", "node4"]] {
            let plan = plan_chunkserver_restart(&mut StepFixture::new(), names);
            let hosts =
                plan.hosts.iter().filter(|host| host.has_exclusive_commands_in("chunkservers"));
            assert_eq!(hosts.map(|host| host.node.as_str()).collect::<Vec<_>>(), names);
        }
    }

    /// The restart needs the node program, which waits for the chunkserver's turn.
    #[test]
    fn step_that_needs_the_node_program_is_refused_on_an_unsupported_architecture() {
        let mut world = StepFixture::new();
        world.facts_mut("node4").node_program.architecture = "s390x".to_owned();
        let plan = plan_chunkserver_restart(&mut world, &["node3", "node4"]);
        let refused =
            plan.hosts.iter().filter_map(|host| Some(host.first_refusal()?.2.found.as_str()));
        assert_eq!(
            refused.collect::<Vec<_>>(),
            ["node4 has the CPU architecture s390x, for which this mfsctl has no node program"]
        );
    }

    #[test]
    fn the_master_does_not_wait_for_a_chunkserver_whose_plan_is_refused() {
        let mut world = StepFixture::new();
        world.node_mut("node4").disks[0].device = Some("/dev/missing".into());
        let plan =
            world.plan_playbook("provision", &PlanScope::for_stages(&["chunkservers", "joined"]));
        assert!(plan.host("node4").unwrap().first_refusal().is_some());
        let wait = format!("{:?}", plan.host("node1").unwrap().stages[0].steps[0].outcome);
        assert!(wait.contains("node3=") && !wait.contains("node4="), "{wait}");
    }

    /// Otherwise clients would be mounted before any master is active.
    #[test]
    fn a_start_without_the_preferred_master_waits_for_the_other_one() {
        let mut world = StepFixture::new();
        let waits = |world: &StepFixture, hosts: &[&str]| {
            let plan = world.plan_playbook(
                "start",
                &PlanScope::for_hosts(hosts.iter().map(|name| (*name).to_owned()), &[]),
            );
            plan.host("node2").is_some_and(|host| {
                host.has_work_in_stage("serving") && host.has_work_in_stage("connected")
            })
        };
        assert!(!waits(&world, &["node1", "node2"]), "node1 waits");
        world.state.insert("node1".to_owned(), Err("no route".to_owned()));
        assert!(waits(&world, &["node2"]));
    }

    /// No master is active before a restore, so a stage that waits for one would fail.
    #[test]
    fn provision_before_a_restore_needs_no_active_master() {
        let hosts = Some(["node1".to_owned(), "node2".to_owned()].into());
        let scope = PlanScope {
            hosts,
            skip: crate::step::lifecycle::rebuild::STAGES_SKIPPED_BEFORE_RESTORE
                .map(str::to_owned)
                .into(),
            ..PlanScope::default()
        };
        let plan = StepFixture::new().plan_playbook("provision", &scope);
        let waits = |stage: &&PlaybookStage| {
            stage.after.iter().any(|id| id == "serving" || id == "standby")
        };
        let acts = |stage: &&PlaybookStage| {
            plan.hosts.iter().any(|host| host.has_work_in_stage(&stage.id))
        };
        let wrong: Vec<&str> =
            plan.stages.iter().filter(waits).filter(acts).map(|stage| stage.id.as_str()).collect();
        assert!(wrong.is_empty(), "{wrong:?}");
    }

    #[test]
    fn three_machines_are_provisioned_as_chunkservers_with_one_witness() {
        let inventory = "name: small\n\
                         vip: 172.16.0.47\n\
                         masters: {disk: /dev/ubdb}\n\
                         drbd: {secret: drbd-secret}\n\
                         moosefs: {auth: auth-code}\n\
                         ha: {witness_secret: witness-secret}\n\
                         chunkservers: {disks: [/mnt/mfs1]}\n\
                         nodes:\n  a: {address: 172.16.0.41, roles: [master, metalogger, \
                         chunkserver]}\n  b: {address: 172.16.0.42, roles: [master, metalogger, \
                         chunkserver]}\n  c: {address: 172.16.0.43, roles: [chunkserver]}\n";

        let world = StepFixture::for_cluster(
            crate::inventory::parse_inventory_text("small.yaml", inventory).unwrap().cluster,
        );
        assert_eq!(world.cluster.ha.witnesses, ["c"]);

        for host in world.plan_playbook("provision", &PlanScope::default()).hosts {
            assert!(host.first_refusal().is_none(), "{:?}", host.first_refusal());
            assert!(host.has_work_in_step("chunkserver-running"), "{}", host.node);
            assert_eq!(host.has_work_in_step("witness"), host.node == "c");
        }
    }
}
