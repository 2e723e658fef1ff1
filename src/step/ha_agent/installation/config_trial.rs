//! Has mfsmaster test its configuration on both masters with `mfs-ha trial`, because the next start
//! may be on either. The entry point is [`plan_config_trial`].

use std::time::Duration;

use crate::inventory::layout::high_availability as ha_layout;
use crate::inventory::model::{Durability, GroupCommitMode};
use crate::step::config::file::assigned_value;
use crate::step::moosefs::{exports::plan_exports, master};
use crate::step::node_program;
use crate::step::{HostAction, StepOutcome, StepRefusal, StepView};

/// Runs the trial. Exit status 3 means that no trial is possible, which counts as success.
const TRIAL_SCRIPT: &str = r#""$1" trial >&2 || [ $? -eq 3 ]"#;
/// Tests group commit. mfsmaster also runs without it, so no result is an error.
const GROUP_COMMIT_TRIAL_SCRIPT: &str = r#""$1" trial group-commit >&2 || true"#;

/// Returns the action that tests group commit, if this run turns on group commit or memory commit,
/// or installs another library. A new cluster thus has it from its first start. After an
/// interrupted run, the HA agent runs the test by itself.
pub fn test_group_commit(view: &StepView) -> Option<HostAction> {
    let settings = view.facts.files.content(ha_layout::HA_CONF).unwrap_or_default();
    let was_enabled = assigned_value(settings, "GROUP_COMMIT=") == Some("auto");
    let enables_memory_commit = view.cluster.ha.durability == Durability::Memory
        && assigned_value(settings, "DURABILITY=") != Some("memory");
    let is_unchanged = was_enabled && !enables_memory_commit && node_program::is_installed(view);
    if view.cluster.ha.group_commit == GroupCommitMode::No || is_unchanged {
        return None;
    }

    // A running mfsmaster keeps its library. With a current agent, that may still be an older one.
    let is_running = view.facts.units.get(ha_layout::MASTER_UNIT).is_active();
    let has_older_agent = view.facts.ha_agent.memory_commit.is_none();
    let title = if is_running && enables_memory_commit && (has_older_agent || !was_enabled) {
        "test group commit; memory commit begins with the next switchover or restart"
    } else if is_running && enables_memory_commit {
        "test group commit; `mfsctl status` shows whether memory commit needs a switchover"
    } else if is_running && !was_enabled {
        "test group commit, which begins with the next switchover or restart"
    } else {
        "test group commit"
    };
    let command = ["sh", "-c", GROUP_COMMIT_TRIAL_SCRIPT, "mfsctl", ha_layout::HA_SCRIPT];
    Some(HostAction::run(title, command).with_timeout(Duration::from_secs(300)))
}

/// Plans the step `configuration-tried`, which has mfsmaster test its configuration unless that is
/// unchanged and passed the last trial.
pub fn plan_config_trial(view: &StepView) -> Result<StepOutcome, StepRefusal> {
    let changes = [master::plan_master_config(view)?, plan_exports(view)?]
        .iter()
        .any(|outcome| matches!(outcome, StepOutcome::Actions(_)));
    if !changes
        && view.facts.ha_agent.trial.as_ref().is_some_and(|tried| tried.rejections.is_empty())
    {
        return Ok(StepOutcome::Unchanged("mfsmaster accepts its configuration".to_owned()));
    }
    let trial = HostAction::run(
        "test mfsmaster's configuration",
        ["sh", "-c", TRIAL_SCRIPT, "mfsctl", ha_layout::HA_SCRIPT],
    );
    Ok(StepOutcome::Actions(vec![trial.with_timeout(Duration::from_secs(300))]))
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::fact::ha_report::MasterTrialResult;
    use crate::step::testing::{StepFixture, render_outcome};

    #[test]
    fn group_commit_is_tested_once_and_a_running_master_is_told_when_it_begins() {
        let mut world = StepFixture::new();
        world.set_unit("node1", ha_layout::MASTER_UNIT, "active", "disabled");
        let apply = |world: &mut StepFixture| {
            render_outcome(&world.plan_and_apply("node1", super::super::plan_ha_files))
        };

        world.cluster.ha.group_commit = GroupCommitMode::No;
        assert!(!apply(&mut world).contains("test group commit"));

        world.cluster.ha.group_commit = GroupCommitMode::Auto;
        assert!(
            apply(&mut world)
                .contains("test group commit, which begins with the next switchover or restart")
        );
        assert!(!apply(&mut world).contains("test group commit"));
    }

    #[test]
    fn a_running_master_is_told_once_when_memory_commit_begins() {
        let current_status = "state=disabled\nreason=\nupdated_at=0\ntotal=0 0 0\nrecent=0 0 0";
        for (status, expected) in [
            ("", "memory commit begins with the next switchover or restart"),
            (current_status, "shows whether memory commit needs a switchover"),
        ] {
            let mut world = StepFixture::new();
            world.set_unit("node1", ha_layout::MASTER_UNIT, "active", "disabled");
            world.facts_mut("node1").ha_agent.memory_commit =
                agent_status::MemoryCommitStatus::parse(status, 0);
            let apply = |world: &mut StepFixture| {
                render_outcome(&world.plan_and_apply("node1", super::super::plan_ha_files))
            };
            assert!(!apply(&mut world).contains("memory commit"));

            world.cluster.ha.durability = Durability::Memory;
            assert!(apply(&mut world).contains(expected), "{expected}");
            assert!(!apply(&mut world).contains("test group commit"));
        }
    }

    #[test]
    fn trial_runs_after_a_change_and_while_the_configuration_is_rejected() {
        let mut world = StepFixture::new();
        let tries = |world: &StepFixture| {
            render_outcome(&world.plan("node2", plan_config_trial)).contains("mfs-ha")
        };
        assert!(tries(&world), "nobody has tried it");
        world.facts_mut("node2").ha_agent.trial = Some(MasterTrialResult::default());
        assert!(tries(&world), "its files are not written yet");
        world.plan_and_apply("node2", master::plan_master_config);
        world.plan_and_apply("node2", plan_exports);
        assert!(!tries(&world));
        world.facts_mut("node2").ha_agent.trial = Some(MasterTrialResult {
            skipped_reason: None,
            rejections: vec!["mfsmaster would not start".to_owned()],
        });
        assert!(tries(&world));
    }
}
