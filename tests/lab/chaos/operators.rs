//! Faults that involve operators: two concurrent switchovers, a killed mfsctl, a switchover at the
//! wrong moment, and a crash during a hold.

use std::sync::atomic::{AtomicUsize, Ordering};
use std::time::Duration;

use super::runner::{ChaosRunner, MASTER_LISTENS, RolesBeforeFault};
use super::scenarios::{InjectionResult, clear_restart_marker};
use crate::harness::{OPERATOR_LOCK_IS_FREE, wait_for_exit};

/// The time that a switchover may take on a busy host before it counts as stuck.
const SWITCHOVER_TIMEOUT_SECS: u64 = 300;

/// Runs `mfsctl switchover --yes` and returns its output. Fails unless it exits with
/// `expected_code`.
fn run_switchover(runner: &ChaosRunner, expected_code: i32) -> Result<String, String> {
    let run = runner.world.mfsctl(&["failover", "--yes"], SWITCHOVER_TIMEOUT_SECS);
    let output = format!("{} {}", run.stdout, run.stderr);
    if run.code == Some(expected_code) {
        Ok(output)
    } else {
        Err(format!("mfsctl switchover: exit {:?}, not {expected_code}: {output}", run.code))
    }
}

pub fn planned_switchover(runner: &ChaosRunner, roles: &RolesBeforeFault) -> InjectionResult {
    wait_until_ready_to_take_over(runner, &roles.standby)?;
    run_switchover(runner, 0).map(drop)
}

/// Waits until `mfs-ha check` passes on a node. A failure during the previous fault can bar the
/// node from taking over for a few minutes, and every switchover would be refused until then.
fn wait_until_ready_to_take_over(runner: &ChaosRunner, node: &str) -> InjectionResult {
    runner.wait_until(&format!("{node} is ready to take over"), 330, || {
        runner.sh(node, "mfs-ha check").is_ok()
    })
}

/// Starts two switchovers at once. The first must succeed, and the second must be refused with a
/// message that names the first.
pub fn two_operators(runner: &ChaosRunner, roles: &RolesBeforeFault) -> InjectionResult {
    wait_until_ready_to_take_over(runner, &roles.standby)?;
    let first = runner.world.spawn_mfsctl(&runner.world.inventory_arg(), &["failover", "--yes"]);
    let locked = runner.wait_until("the first run is at work", 60, || {
        runner.sh("m1", "[ -s /run/lock/mfsctl-operator.lock.holder ]").is_ok()
    });
    let second = run_switchover(runner, 5);
    let first = wait_for_exit(first, Duration::from_secs(SWITCHOVER_TIMEOUT_SECS), &["failover"]);
    locked?;

    let output = second?;
    if !output.contains("another operator holds the lock") || !output.contains("switchover, since")
    {
        return Err(format!("the second run does not name the first: {output}"));
    }
    if first.code == Some(0) {
        Ok(())
    } else {
        Err(format!("the first run: exit {:?}: {} {}", first.code, first.stdout, first.stderr))
    }
}

/// A moment of a switchover, defined by a shell condition that holds from then on.
struct SwitchoverPhase {
    name: &'static str,
    /// Whether the condition is checked on the target instead of the active master.
    on_target: bool,
    condition: &'static str,
}

const KILL_POINTS: [SwitchoverPhase; 10] = [
    SwitchoverPhase {
        name: "while the gates are asked",
        on_target: false,
        condition: "! flock -n /run/lock/mfsctl-operator.lock true",
    },
    SwitchoverPhase {
        name: "while the active node yields",
        on_target: false,
        condition: "[ -e /run/mfs-ha/yield ]",
    },
    SwitchoverPhase {
        name: "when the target is elected",
        on_target: true,
        condition: "grep -q master /run/mfs-ha/wish",
    },
    SwitchoverPhase {
        name: "when the active node lets go",
        on_target: false,
        condition: "grep -q 'demote: begin' /run/mfs-ha/timeline",
    },
    SwitchoverPhase {
        name: "when mfsmaster has stopped",
        on_target: false,
        condition: "! pgrep -x mfsmaster",
    },
    SwitchoverPhase {
        name: "when the volume is unmounted",
        on_target: false,
        condition: "! mountpoint -q /data/drbd",
    },
    SwitchoverPhase {
        name: "when the old active is Secondary",
        on_target: false,
        condition: "drbd | grep -q ' ro:Secondary/'",
    },
    SwitchoverPhase {
        name: "when the target is Primary",
        on_target: true,
        condition: "drbd | grep -q ' ro:Primary/'",
    },
    SwitchoverPhase {
        name: "when the target has mounted the volume",
        on_target: true,
        condition: "mountpoint -q /data/drbd",
    },
    SwitchoverPhase { name: "when the target serves", on_target: true, condition: MASTER_LISTENS },
];

/// The number of the kill point for the next run of `mfsctl-killed`.
static NEXT_KILL_POINT: AtomicUsize = AtomicUsize::new(0);

/// Makes `mfsctl-killed` continue after the kill points of `runs` earlier runs.
pub fn set_completed_kill_runs(runs: usize) {
    NEXT_KILL_POINT.store(runs, Ordering::Relaxed);
}

/// Kills mfsctl at the next kill point of a switchover, then runs it again, which must succeed.
pub fn mfsctl_killed(runner: &ChaosRunner, roles: &RolesBeforeFault) -> InjectionResult {
    let point = &KILL_POINTS[NEXT_KILL_POINT.fetch_add(1, Ordering::Relaxed) % KILL_POINTS.len()];
    let node = if point.on_target { &roles.standby } else { &roles.active };
    wait_until_ready_to_take_over(runner, &roles.standby)?;
    runner.sh(&roles.active, "rm -f /run/mfs-ha/timeline")?;

    let mut child =
        runner.world.spawn_mfsctl(&runner.world.inventory_arg(), &["failover", "--yes"]);
    // The node itself polls ten times a second, because the phases are short.
    let wait = format!(
        "for i in $(seq 900); do ( {} ) >/dev/null 2>&1 && exit 0; sleep 0.1; done; exit 1",
        point.condition
    );
    let (code, output) = runner.world.try_sh(node, &wait, 120);
    let _ = child.kill();
    let killed = wait_for_exit(child, Duration::from_secs(10), &["failover"]);

    if code != 0 {
        return Err(format!(
            "{}: never came: {output} {} {}",
            point.name, killed.stdout, killed.stderr
        ));
    }

    for master in [&roles.active, &roles.standby] {
        runner.wait_until("the killed run's lock is gone", 60, || {
            runner.sh(master, OPERATOR_LOCK_IS_FREE).is_ok()
        })?;
    }

    println!("  killed {}: exit {:?}", point.name, killed.code);
    run_switchover(runner, 0).map(drop).map_err(|e| format!("killed {}: {e}", point.name))
}

/// Attempts a switchover during a resync, which must be refused. A few megabytes at a low rate make
/// the resync last long enough.
pub fn switchover_during_resync(runner: &ChaosRunner, roles: &RolesBeforeFault) -> InjectionResult {
    for node in [&roles.active, &roles.standby] {
        runner.sh(node, "drbdadm disk-options --c-plan-ahead=0 --resync-rate=200k mfs")?;
    }
    runner.sh(&roles.standby, "drbdadm disconnect mfs")?;

    let written = runner.sh(
        &roles.active,
        "dd if=/dev/urandom of=/data/drbd/.chaos bs=1M count=8 conv=fsync status=none",
    );
    runner.sh(&roles.standby, "drbdadm connect mfs")?;

    let resyncs = runner.wait_until("the resync runs", 60, || {
        runner.sh(&roles.active, "drbd | grep -q 'cs:SyncSource'").is_ok()
    });
    let refused = written.and(resyncs).and_then(|()| run_switchover(runner, 3));
    for node in [&roles.active, &roles.standby] {
        runner.sh(node, "drbdadm adjust mfs")?;
    }

    runner.sh(&roles.active, "rm -f /data/drbd/.chaos")?;
    let output = refused?;
    if output.contains("replication-in-sync") && output.contains("nothing was changed") {
        Ok(())
    } else {
        Err(format!("the refusal does not say why: {output}"))
    }
}

/// Kills mfsmaster during a hold and checks that nothing moves, and that releasing the hold
/// restarts it.
pub fn master_killed_during_hold(
    runner: &ChaosRunner,
    roles: &RolesBeforeFault,
) -> InjectionResult {
    let run_mfsctl = |args: &[&str]| {
        let run = runner.world.mfsctl(args, 120);
        if run.code == Some(0) {
            Ok(())
        } else {
            Err(format!("mfsctl {args:?}: exit {:?}: {} {}", run.code, run.stdout, run.stderr))
        }
    };
    clear_restart_marker(runner, &roles.active)?;
    run_mfsctl(&["ha", "hold", "--for", "5m", "--reason", "chaos"])?;
    runner.sh(&roles.active, "pkill -KILL -x mfsmaster")?;
    runner.sleep_secs(8);

    let nothing_moves =
        runner.sh(&roles.active, "drbd | grep -q ' ro:Primary/' && ! pgrep -x mfsmaster").map(drop);
    run_mfsctl(&["ha", "release", "--yes"])?;
    nothing_moves.and_then(|()| runner.wait_until_serving(&roles.active, 90))
}
