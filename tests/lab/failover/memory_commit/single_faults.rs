//! Tests that no single fault loses a change that was acknowledged from memory.

use super::directories::DirectoryLoad;
use super::{
    LOAD_WRITERS, enable_memory_commit, provision_without_metaloggers,
    wait_for_session_on_slow_disks, wait_for_state,
};
use crate::LabScenario;
use crate::chaos::assert_runner_loses_nothing;
use crate::chaos::runner::{ChaosRunner, FailoverExpectation, FaultScenario, RolesBeforeFault};
use crate::chaos::scenarios::{InjectionResult, fault_scenario, find_fault, power_off, power_on};
use crate::chaos::warm::enable_warm_standby;
use crate::harness::LabWorld;

const SAME_MASTER_RETURNS: FaultScenario = fault_scenario(
    "same-master-returns",
    "the active node loses power while the standby may not take over, and serves again",
    FailoverExpectation::Forbidden,
    180,
    |runner, roles| cut_power_during_pause(runner, roles, ""),
);

pub const SINGLE_FAULT_SETUP: &[LabScenario] = &[("a_new_cluster_commits_to_memory", |w| {
    enable_memory_commit(w);
    provision_without_metaloggers(w);

    wait_for_state(w, "m1", "active");
    wait_for_state(w, "m2", "ready");
    w.mfsctl(&["provision", "--yes"], 120).assert_exit(0).assert_nothing_to_do();
})];

pub const SINGLE_FAULT_SCENARIOS: &[LabScenario] = &[
    ("single_faults_lose_nothing_with_a_cold_standby", |w| {
        let faults = [
            "master-killed",
            "active-power-cut",
            "active-cut-off",
            "standby-power-cut",
            "disk-fails",
            "planned-switchover",
        ];
        let last = [SAME_MASTER_RETURNS, find_fault("active-power-cut")];
        assert_no_loss(w, &[&faults.map(find_fault)[..], &last].concat());
    }),
    ("single_faults_lose_nothing_with_a_warm_standby", |w| {
        enable_warm_standby(w);
        w.mfsctl(&["provision", "--yes"], 300).assert_exit(0);

        let faults = [
            "agent-killed",
            "warm-power-cut",
            "masters-cut",
            "active-rebooted",
            "master-killed-twice",
            "planned-switchover",
            "warm-power-cut",
        ];
        assert_no_loss(w, &faults.map(find_fault));
        w.assert_files_are_declared();
    }),
];

/// Injects each fault during a session, under load and while one process makes directories.
fn assert_no_loss(w: &LabWorld, faults: &[FaultScenario]) {
    let mut runner = ChaosRunner::new(w);
    runner.load_writers = LOAD_WRITERS;
    runner.before_fault = |world| drop(wait_for_session_on_slow_disks(world));
    let directories = DirectoryLoad::start(w);

    assert_runner_loses_nothing(&runner, faults);

    assert_eq!(directories.finish(), [0; 0]);
}

/// Cuts the active master's power while the standby is paused, runs `on_standby`
/// once that has saved its tail, and lets the same master serve again.
pub fn cut_power_during_pause(
    runner: &ChaosRunner,
    roles: &RolesBeforeFault,
    on_standby: &str,
) -> InjectionResult {
    runner.sh(&roles.standby, "mfs-ha hold 600")?;
    wait_for_state(runner.world, &roles.active, "active");
    let id = runner.sh(&roles.active, "cat /data/drbd/.mfs-ha/memory-session")?;

    power_off(runner, &roles.active)?;
    let is_saved = format!("test -e /var/lib/mfs-ha/tails/{}", id.trim());
    runner.world.wait_until(&roles.standby, &is_saved, 30);
    runner.sh(&roles.standby, &format!(":; {on_standby}"))?;

    power_on(runner, &roles.active)?;
    let has_returned = runner.wait_until_serving(&roles.active, 180);
    runner.sh(&roles.standby, "mfs-ha unhold")?;
    has_returned
}
