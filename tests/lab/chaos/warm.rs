//! The faults that need a warm standby. The catalogue is [`WARM_FAULTS`].

use super::runner::{ChaosRunner, FailoverExpectation, FaultScenario, RolesBeforeFault};
use super::scenarios::{InjectionResult, active_power_cut, fault_scenario};
use crate::harness::LabWorld;

/// Sets `$warm` to the pid of the warm mfsmaster.
const SET_WARM_PID: &str = "warm=$(sed -n 's/^pid=//p' /run/mfs-ha/warm-standby)";

pub const WARM_FAULTS: &[FaultScenario] = &[
    warm_fault(
        "warm-power-cut",
        "the active node loses power, and the warm process takes over",
        |runner, roles| {
            expect_warm_promotion(runner, &roles.standby, || active_power_cut(runner, roles))
        },
    ),
    warm_fault(
        "warm-full-hour",
        "the active node loses power while it saves at the full hour; the warm process takes over",
        at_the_full_hour,
    ),
    warm_fault(
        "warm-process-killed",
        "the warm process gets SIGKILL, and the active node loses power",
        |runner, roles| {
            power_cut_after(runner, roles, &format!("{SET_WARM_PID}; kill -KILL $warm"))
        },
    ),
    warm_fault(
        "warm-process-frozen",
        "the warm process gets SIGSTOP, and the active node loses power",
        |runner, roles| {
            power_cut_after(runner, roles, &format!("{SET_WARM_PID}; kill -STOP $warm"))
        },
    ),
    warm_fault(
        "warm-feeder-killed",
        "the feeder gets SIGKILL, and the active node loses power",
        |runner, roles| {
            power_cut_after(runner, roles, "systemctl kill --kill-who=main -s KILL mfs-warm")
        },
    ),
    warm_fault(
        "warm-feeder-frozen",
        "the feeder gets SIGSTOP, and the active node loses power",
        |runner, roles| {
            power_cut_after(runner, roles, "systemctl kill --kill-who=main -s STOP mfs-warm")
        },
    ),
];

const fn warm_fault(
    name: &'static str,
    description: &'static str,
    inject: super::runner::FaultInjector,
) -> FaultScenario {
    fault_scenario(name, description, FailoverExpectation::Required, 150, inject)
}

/// Sets `ha.warm_standby: yes` in the inventory `chaos.yaml`.
pub fn enable_warm_standby(world: &LabWorld) {
    world.edit_inventory("ha: {", "ha: {warm_standby: yes, ");
}

/// Runs `promote`, and fails unless the process that was warm on `standby` is then the main process
/// of mfsmaster's unit.
pub fn expect_warm_promotion(
    runner: &ChaosRunner,
    standby: &str,
    promote: impl FnOnce() -> InjectionResult,
) -> InjectionResult {
    let warm_pid = runner.sh(standby, &format!("{SET_WARM_PID}; echo $warm"))?;
    promote()?;
    let is_main = format!("[ $(systemctl show -P MainPID moosefs-master) = {} ]", warm_pid.trim());
    runner
        .sh(standby, &format!("{is_main} || ! journalctl -n 8 --no-pager -g 'warm standby'"))
        .map(drop)
}

/// Runs `command` on the standby, and then cuts the active master's power.
fn power_cut_after(
    runner: &ChaosRunner,
    roles: &RolesBeforeFault,
    command: &str,
) -> InjectionResult {
    runner.sh(&roles.standby, command)?;
    active_power_cut(runner, roles)
}

/// Sets the active master's clock to shortly before the full hour, and cuts its power as soon as it
/// has rotated its changelogs. The boot corrects the clock.
///
/// The previous hour passes first, and its save reaches the disk as it would within a real hour.
/// Otherwise a power cut soon after a real full hour would destroy two saves.
fn at_the_full_hour(runner: &ChaosRunner, roles: &RolesBeforeFault) -> InjectionResult {
    let rotate = "cd /data/drbd/mfs; current=$(stat -c %i changelog.0.mfs); date -s @$((($(date \
                  +%s) + 9) / 3600 * 3600 + 3598)); until [ \"$(stat -c %i changelog.1.mfs)\" = \
                  $current ]; do sleep 0.05; done";
    let complete_previous_hour = format!(
        "save=/data/drbd/mfs/metadata.mfs.back; old=$(stat -c %i $save); {rotate}; until find $save \
         ! -inum $old | grep -q .; do sleep 0.2; done; sync $save"
    );

    expect_warm_promotion(runner, &roles.standby, || {
        runner.sh(&roles.active, &complete_previous_hour)?;
        runner.sh(&roles.active, rotate)?;
        active_power_cut(runner, roles)
    })
}
