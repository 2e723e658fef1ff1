//! The step that installs the timer which limits how long a chunkserver stays in maintenance mode.
//! The entry point is [`STEPS`].
//!
//! The master keeps maintenance mode in its metadata indefinitely. A timer on both masters ends it,
//! so that a maintenance that was forgotten, or begun by an mfsctl that then died, does not hold
//! back replication.

use crate::fact::node_program;
use crate::inventory::layout::maintenance as maintenance_layout;
use crate::step::config::file::{self, ManagedFile};
use crate::step::moosefs::daemon;
use crate::step::{HostAction, StepDefinition, StepOutcome, StepRefusal, StepView};

pub const STEPS: &[StepDefinition] = &[StepDefinition {
    name: "maintenance-limit",
    description: "A timer that ends the maintenance of chunkservers",
    plan: |v| plan_maintenance_timer(v).into(),
}];

pub const SCRIPT: &str = include_str!("../../../playbooks/files/mfs-maintenance");
const SERVICE: &str = include_str!("../../../playbooks/files/mfs-maintenance.service");
const TIMER: &str = include_str!("../../../playbooks/files/mfs-maintenance.timer");

/// Plans `maintenance-limit`: installs the timer with its service, its script and its own copy of
/// the node program, and starts it.
fn plan_maintenance_timer(view: &StepView) -> Result<StepOutcome, StepRefusal> {
    let files = vec![
        ManagedFile::new(maintenance_layout::SCRIPT, SCRIPT).with_mode(0o755),
        ManagedFile::new(maintenance_layout::SERVICE_UNIT_FILE, SERVICE),
        ManagedFile::new(maintenance_layout::TIMER_UNIT_FILE, TIMER),
    ];
    let mut actions = Vec::new();

    // The node program is installed first, because the script calls it.
    let installed_version = view.facts.node_program.timer_version.as_deref();
    if installed_version != Some(node_program::VERSION) {
        let verb = if installed_version.is_none() { "write" } else { "change" };
        actions.push(HostAction::run(
            format!("{verb} {}", maintenance_layout::PROGRAM),
            node_program::node_program_call([
                "maintenance",
                "install",
                maintenance_layout::PROGRAM,
            ]),
        ));
    }

    actions.extend(file::ensure_files(view, files)?);
    actions.extend(daemon::daemon_reload_if_needed(
        view,
        &[maintenance_layout::TIMER_UNIT, maintenance_layout::SERVICE_UNIT],
        &actions,
    ));

    let timer = view.facts.units.get(maintenance_layout::TIMER_UNIT);
    if !timer.is_enabled()
        || !timer.is_active()
        || daemon::writes_file(&actions, maintenance_layout::TIMER_UNIT_FILE)
    {
        actions.push(HostAction::run(
            "start the timer at boot",
            ["systemctl", "enable", maintenance_layout::TIMER_UNIT],
        ));
        actions.push(HostAction::run(
            "start the timer",
            ["systemctl", "restart", maintenance_layout::TIMER_UNIT],
        ));
    }
    Ok(StepOutcome::from_actions(actions, "the timer runs"))
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::step::testing::{StepFixture, action_argv, planned_actions};

    #[test]
    fn the_timer_gets_a_program_of_its_own_before_the_script_calls_it() {
        assert!(SCRIPT.contains(&format!("exec {} maintenance ", maintenance_layout::PROGRAM)));
        let mut world = StepFixture::new();
        let outcome = world.plan("node1", plan_maintenance_timer);
        assert_eq!(
            action_argv(&planned_actions(&outcome)[0]),
            [
                node_program::PLACEHOLDER_COMMAND,
                "maintenance",
                "install",
                maintenance_layout::PROGRAM
            ]
        );

        world.facts_mut("node1").node_program.timer_version =
            Some(node_program::VERSION.to_owned());
        assert!(
            !planned_actions(&world.plan("node1", plan_maintenance_timer))
                .iter()
                .any(HostAction::calls_node_program)
        );
    }

    #[test]
    fn log_filter_for_systemd_messages_keeps_the_script_output() {
        let level = |key: &str| SERVICE.lines().find_map(|line| line.strip_prefix(key));
        assert_eq!(
            (level("SyslogLevel="), level("LogLevelMax=")),
            (Some("notice"), Some("notice"))
        );
    }
}
