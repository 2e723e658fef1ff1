//! The steps that apply `chunkservers.sync_writes`: they give the chunkservers the library for
//! chunk commit, or take it away. The entry point is [`STEPS`].

mod cleanup;

use std::time::Duration;

use crate::fact::HostFacts;
use crate::inventory::layout::chunkserver::Chunkserver;
use crate::inventory::layout::high_availability::HA_PROGRAM;
use crate::inventory::layout::moosefs::CHUNKSERVER_PROGRAM;
use crate::inventory::model::{Cluster, Node};
use crate::step::action::UnitOperation;
use crate::step::moosefs::chunkserver::{serialized_rejoin_action, unit_loads_library};
use crate::step::moosefs::daemon::script_command;
use crate::step::moosefs::departure;
use crate::step::node_program;
use crate::step::{HostAction, StepDefinition, StepOutcome, StepRefusal, StepView};

pub const STEPS: &[StepDefinition] = &[
    StepDefinition {
        name: "chunk-commit",
        description: "The library for durable writes works with this mfschunkserver",
        plan: |view| plan_library(view).into(),
    },
    StepDefinition {
        name: "chunk-commit-restart",
        description: "A running chunkserver restarts to follow sync_writes, if that is safe",
        plan: plan_restart,
    },
    StepDefinition {
        name: "chunk-commit-cleanup",
        description: "The data directories have nothing of an earlier setting of sync_writes",
        plan: cleanup::plan_cleanup,
    },
];

const TRIAL_SCRIPT: &str = include_str!("chunk_commit/trial.sh");
const TRIAL_TIMEOUT: Duration = Duration::from_secs(300);

/// Plans `chunk-commit`: installs the node program, and tests its library before a unit loads it.
fn plan_library(view: &StepView) -> Result<StepOutcome, StepRefusal> {
    if departure::stays_removed(view) {
        return Ok(StepOutcome::Unchanged(departure::NODE_REMOVED_REASON.to_owned()));
    }
    if !view.cluster.sync_writes {
        return Ok(StepOutcome::Unchanged("chunkservers.sync_writes is no".to_owned()));
    }

    let mut actions = Vec::from_iter(node_program::ensure_program_for_other_roles(view)?);
    let node = departure::node_after_departures(view);
    let is_new = node.chunkservers().any(|server| !unit_loads_library(view.facts, server));
    if is_new || !actions.is_empty() {
        actions.push(trial_action());
    }
    Ok(StepOutcome::from_actions(actions, "the library for durable writes is installed"))
}

/// Returns the action that installs the library and tests it with the installed mfschunkserver.
pub fn trial_action() -> HostAction {
    let command = script_command(TRIAL_SCRIPT, &[HA_PROGRAM, CHUNKSERVER_PROGRAM]);
    HostAction::run("test the library for durable writes", command).with_timeout(TRIAL_TIMEOUT)
}

/// Plans `chunk-commit-restart`. Only the command can tell whether a restart is safe, so it names
/// the nodes in its options.
fn plan_restart(view: &StepView) -> StepOutcome {
    if !view.options.restarting_nodes.contains(&view.node.name) {
        return StepOutcome::Unchanged("no restart is scheduled".to_owned());
    }

    let preposition = if view.cluster.sync_writes { "with" } else { "without" };
    let restart = |server: Chunkserver| {
        let title = format!(
            "restart {} {preposition} durable writes, and wait until its chunks are available again",
            server.files().unit_name()
        );
        serialized_rejoin_action(view, server, &title, "restart", &[])
            .with_unit_operation(UnitOperation::Restart)
    };
    let restarts = chunkservers_to_restart(view.cluster, view.node, view.facts).map(restart);
    StepOutcome::from_actions(restarts.collect(), "the running chunkservers follow sync_writes")
}

/// Returns the running chunkservers of `node` that lack the library although `sync_writes` is on, or
/// have it although that is off. An outdated library is as safe as the current one.
pub fn chunkservers_to_restart<'a>(
    cluster: &Cluster,
    node: &'a Node,
    facts: &HostFacts,
) -> impl Iterator<Item = Chunkserver<'a>> {
    node.chunkservers().filter(|server| {
        let has_library = facts.chunk_commit_state(*server).activity().is_some();
        facts.is_chunkserver_running(*server)
            && !departure::has_chunkserver_left(facts, *server)
            && has_library != cluster.sync_writes
    })
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::fact::chunk_commit::ChunkCommitState;
    use crate::step::lifecycle::conversion::ConversionOptions;
    use crate::step::testing::{
        INSTANCE_NODE, StepFixture, action_argv, action_titles, active_chunk_commit,
        cluster_with_node3, run_with_stubs, step_planner,
    };

    const TRIAL: &str = "test the library for durable writes";

    fn write_units(world: &mut StepFixture) {
        world.plan_and_apply("node3", step_planner("chunkserver-config"));
    }

    fn units_with_library(world: &StepFixture) -> usize {
        let view = world.view("node3");
        view.node.chunkservers().filter(|server| unit_loads_library(view.facts, *server)).count()
    }

    #[test]
    fn the_trial_is_repeated_until_every_unit_loads_the_library() {
        let mut world = StepFixture::for_cluster(cluster_with_node3(INSTANCE_NODE));
        let first = world.plan_and_apply("node3", plan_library);
        assert_eq!(action_titles(&first), [&format!("write {HA_PROGRAM}"), TRIAL]);
        assert_eq!(action_titles(&world.plan("node3", plan_library)), [TRIAL]);

        write_units(&mut world);
        assert_eq!(units_with_library(&world), 2);
        assert_eq!(world.plan("node3", plan_library).actions(), []);

        world.facts_mut("node3").node_program.version = Some("older".to_owned());
        let update = world.plan("node3", plan_library);
        assert_eq!(action_titles(&update), [&format!("change {HA_PROGRAM}"), TRIAL]);
    }

    #[test]
    fn without_sync_writes_nothing_is_installed_and_the_units_lose_the_library() {
        let mut world = StepFixture::for_cluster(cluster_with_node3(INSTANCE_NODE));
        write_units(&mut world);

        world.cluster.sync_writes = false;
        write_units(&mut world);

        assert_eq!(world.plan("node3", plan_library).actions(), []);
        assert_eq!(units_with_library(&world), 0);
    }

    #[test]
    fn a_failed_trial_gives_the_reason_and_the_way_out() {
        let directory = tempfile::tempdir().unwrap();
        let trial = trial_action();
        let argv = action_argv(&trial).iter().map(|word| word.replace(HA_PROGRAM, "program"));
        let argv = Vec::from_iter(argv);
        let run = |program| run_with_stubs(directory.path(), &[("program", program)], &argv);

        assert!(run("exit 0").status.success());
        for program in ["echo the reason; exit 1", "echo the reason >&2; exit 3"] {
            let output = run(program);
            let message = String::from_utf8(output.stderr).unwrap();
            assert!(!output.status.success());
            assert!(message.contains("the reason"), "{message}");
            assert!(message.contains("`chunkservers.sync_writes: no`"), "{message}");
        }
    }

    #[test]
    fn only_the_instance_without_the_library_restarts_and_only_when_it_is_scheduled() {
        let mut world = StepFixture::for_cluster(cluster_with_node3(INSTANCE_NODE));
        world.run_chunkservers("node3", &active_chunk_commit());
        let states = &mut world.facts_mut("node3").chunk_commit;
        states.insert("moosefs-chunkserver@ssd".to_owned(), ChunkCommitState::Inactive);
        assert_eq!(world.plan("node3", plan_restart).actions(), []);

        world.options.restarting_nodes.insert("node3".to_owned());
        let outcome = world.plan("node3", plan_restart);

        let [restart] = outcome.actions() else { panic!("{outcome:?}") };
        assert_eq!(action_argv(restart)[7..9], ["moosefs-chunkserver@ssd.service", "restart"]);
    }

    #[test]
    fn a_conversion_neither_adds_nor_removes_the_library() {
        let mut world = StepFixture::new();
        for expected in [0, 1] {
            world.options.conversion = Some(ConversionOptions {
                may_remount: false,
                release: None,
                start_timeout: Duration::ZERO,
            });
            write_units(&mut world);
            assert_eq!(units_with_library(&world), expected);

            world.options.conversion = None;
            write_units(&mut world);
        }
    }
}
