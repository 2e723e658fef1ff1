//! What ends the maintenance of chunkservers in time. The master keeps a maintenance for ever, in its metadata; a timer on
//! both masters ends it, so that one begun and forgotten (or begun by a mfsctl that died) does not hold replication back.

use crate::fact::program;
use crate::inventory::layout::maintenance as at;
use crate::step::config::file::{self, ManagedFile};
use crate::step::moosefs::daemon;
use crate::step::{Action, Outcome, Refusal, StepDef, View};

pub const STEPS: &[StepDef] =
    &[StepDef { name: "maintenance-limit", about: "A timer that ends the maintenance of chunkservers", plan: |v| plan(v).into() }];

pub const SCRIPT: &str = include_str!("../../../playbooks/files/mfs-maintenance");
const SERVICE: &str = include_str!("../../../playbooks/files/mfs-maintenance.service");
const TIMER: &str = include_str!("../../../playbooks/files/mfs-maintenance.timer");

fn plan(view: &View) -> Result<Outcome, Refusal> {
    let files = vec![
        ManagedFile::new(at::SCRIPT, SCRIPT).mode(0o755),
        ManagedFile::new(at::SERVICE_UNIT_FILE, SERVICE),
        ManagedFile::new(at::TIMER_UNIT_FILE, TIMER),
    ];
    let mut actions = Vec::new();
    // The script calls it: it comes first.
    let found = view.facts.program.of_timer.as_deref();
    if found != Some(program::VERSION) {
        let verb = if found.is_none() { "write" } else { "change" };
        actions.push(Action::run(format!("{verb} {}", at::PROGRAM), program::call(["maintenance", "install", at::PROGRAM])));
    }
    actions.extend(file::actions(view, files)?);
    actions.extend(daemon::read_again(view, &[at::TIMER_UNIT, at::SERVICE_UNIT], &actions));
    let timer = view.facts.units.get(at::TIMER_UNIT);
    if !timer.is_enabled() || !timer.is_active() || daemon::wrote(&actions, at::TIMER_UNIT_FILE) {
        actions.push(Action::run("start the timer at boot", ["systemctl", "enable", at::TIMER_UNIT]));
        actions.push(Action::run("start the timer", ["systemctl", "restart", at::TIMER_UNIT]));
    }
    Ok(Outcome::from_actions(actions, "the timer runs"))
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::step::testing::{World, actions, argv};

    #[test]
    fn the_timer_gets_a_program_of_its_own_before_the_script_calls_it() {
        assert!(SCRIPT.contains(&format!("exec {} maintenance ", at::PROGRAM)));
        let mut world = World::new();
        let outcome = world.plan("node1", plan);
        assert_eq!(argv(&actions(&outcome)[0]), [program::CALL, "maintenance", "install", at::PROGRAM]);
        world.facts("node1").program.of_timer = Some(program::VERSION.to_owned());
        assert!(!actions(&world.plan("node1", plan)).iter().any(Action::calls_program));
    }

    #[test]
    fn what_the_script_says_is_not_left_out_with_what_systemd_says() {
        let level = |key: &str| SERVICE.lines().find_map(|line| line.strip_prefix(key));
        assert_eq!((level("SyslogLevel="), level("LogLevelMax=")), (Some("notice"), Some("notice")));
    }
}
