//! Installs and starts the service of the warm standby on a master. The entry point is
//! [`plan_warm_standby`].
//!
//! The service runs on both masters, whatever `ha.warm_standby` says. It restarts by itself when
//! the node program, its settings or mfsmaster change, so only a new unit file needs a restart
//! here. It cannot work with cgroup v1, where it is therefore not enabled.

use crate::inventory::layout::high_availability::{WARM_RESTART_MARKER, WARM_UNIT, WARM_UNIT_FILE};
use crate::step::config::file::{self, ManagedFile};
use crate::step::moosefs::daemon;
use crate::step::{HostAction, StepOutcome, StepRefusal, StepView};

const UNIT_TEXT: &str = include_str!("../../../../playbooks/files/mfs-warm.service");

/// Plans the step `warm-standby`, which writes the unit file, and enables and starts the unit.
/// Refuses if the unit is masked.
pub fn plan_warm_standby(view: &StepView) -> Result<StepOutcome, StepRefusal> {
    if view.facts.system.uses_cgroup_v1 {
        return Ok(plan_disabled_unit(view));
    }

    daemon::refusal_if_masked(view, WARM_UNIT).map_or(Ok(()), Err)?;
    let unit = view.facts.units.get(WARM_UNIT);
    let mut actions = Vec::from_iter(file::ensure_file(
        view,
        ManagedFile::new(WARM_UNIT_FILE, UNIT_TEXT).with_marker(WARM_RESTART_MARKER),
    )?);
    let has_changed = actions.iter().any(|action| action.sets_marker(WARM_RESTART_MARKER))
        || view.pending_markers.contains(WARM_RESTART_MARKER);
    if unit.is_enabled() {
        actions.extend(daemon::daemon_reload_if_needed(view, &[WARM_UNIT], &actions));
    } else {
        // Enabling a unit also makes systemd reload all unit files.
        actions.push(HostAction::run(
            format!("start {WARM_UNIT} at boot"),
            ["systemctl", "enable", WARM_UNIT],
        ));
    }

    // The program exits on purpose after a change, and systemd starts it again two seconds later.
    let is_running = unit.is_active() || unit.active == "activating";
    if has_changed || !is_running {
        let title = format!("{} {WARM_UNIT}", if is_running { "restart" } else { "start" });
        actions.push(
            HostAction::run(title, ["systemctl", "restart", WARM_UNIT])
                .clears_marker(WARM_RESTART_MARKER),
        );
    }
    Ok(StepOutcome::from_actions(actions, format!("{WARM_UNIT} runs and is enabled at boot")))
}

/// Plans to stop and disable a unit that an earlier run has enabled.
fn plan_disabled_unit(view: &StepView) -> StepOutcome {
    let unit = view.facts.units.get(WARM_UNIT);
    let is_in_use = unit.is_enabled() || unit.is_active() || unit.active == "activating";
    let disable = HostAction::run(
        format!("stop and disable {WARM_UNIT}, which needs cgroup v2"),
        daemon::disable_and_stop_command(&[WARM_UNIT]),
    );

    let actions = Vec::from_iter(is_in_use.then(|| disable.clears_marker(WARM_RESTART_MARKER)));
    StepOutcome::from_actions(actions, "a warm standby needs cgroup v2")
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::inventory::layout::high_availability::HA_RESTART_MARKER;
    use crate::step::testing::{StepFixture, action_titles, planned_actions, step_planner};

    /// Returns a cluster in which node1 has the current unit file, and the unit is enabled and in
    /// the state `active`.
    fn fixture_with_unit(active: &str) -> StepFixture {
        let mut world = StepFixture::new();
        world.set_file("node1", WARM_UNIT_FILE, UNIT_TEXT, 0o644);
        world.set_unit("node1", WARM_UNIT, active, "enabled");
        world
    }

    #[test]
    fn a_new_master_gets_the_unit_enabled_and_started() {
        let outcome = StepFixture::new().plan("node1", plan_warm_standby);
        assert!(planned_actions(&outcome)[0].writes_file(WARM_UNIT_FILE));
        assert_eq!(
            action_titles(&outcome)[1..],
            ["start mfs-warm.service at boot", "start mfs-warm.service"]
        );
    }

    #[test]
    fn a_unit_that_runs_or_restarts_by_itself_is_left_alone() {
        for (active, expected) in [("active", 0), ("activating", 0), ("inactive", 1), ("failed", 1)]
        {
            let mut world = fixture_with_unit(active);
            world.pending_markers.insert(HA_RESTART_MARKER.to_owned());
            assert_eq!(
                planned_actions(&world.plan("node1", plan_warm_standby)).len(),
                expected,
                "{active}"
            );
        }
    }

    #[test]
    fn a_changed_unit_file_restarts_the_unit_even_after_an_interruption() {
        let mut world = fixture_with_unit("active");
        world.set_file("node1", WARM_UNIT_FILE, "# Written by mfsctl.\n", 0o644);
        let outcome = world.plan("node1", plan_warm_standby);
        assert_eq!(planned_actions(&outcome)[0].file().unwrap().markers, [WARM_RESTART_MARKER]);
        assert_eq!(
            action_titles(&outcome)[1..],
            ["reload systemd's unit files", "restart mfs-warm.service"]
        );
        let mut interrupted = fixture_with_unit("active");
        interrupted.pending_markers.insert(WARM_RESTART_MARKER.to_owned());
        assert_eq!(
            planned_actions(&interrupted.plan("node1", plan_warm_standby))[0].cleared_markers,
            [WARM_RESTART_MARKER]
        );
    }

    #[test]
    fn removing_the_cluster_stops_the_unit() {
        let world = fixture_with_unit("activating");
        assert_eq!(
            action_titles(&world.plan("node1", step_planner("removal-units"))),
            ["stop and disable mfs-warm.service"]
        );
    }

    #[test]
    fn changed_comment_does_not_restart_the_warm_standby() {
        let mut world = StepFixture::new();
        let plan = |view: &StepView| StepOutcome::from(plan_warm_standby(view));
        world.plan_and_apply("node1", plan);
        world.set_unit("node1", WARM_UNIT, "active", "enabled");

        let path = WARM_UNIT_FILE;
        let installed = world.view("node1").facts.files.content(path).unwrap().to_owned();
        world.set_file("node1", path, &format!("{installed}# Old.\n"), 0o644);

        let outcome = world.plan("node1", plan);
        let titles = action_titles(&outcome);
        assert_eq!(
            titles[titles.len() - 2..],
            [format!("change {path}").as_str(), "reload systemd's unit files"]
        );
    }

    #[test]
    fn the_unit_is_not_enabled_with_cgroup_v1() {
        let titles_with_cgroup_v1 = |mut world: StepFixture| {
            world.facts_mut("node1").system.uses_cgroup_v1 = true;
            action_titles(&world.plan("node1", plan_warm_standby)).join(", ")
        };

        assert_eq!(titles_with_cgroup_v1(StepFixture::new()), "");
        assert_eq!(
            titles_with_cgroup_v1(fixture_with_unit("activating")),
            "stop and disable mfs-warm.service, which needs cgroup v2"
        );
    }
}
