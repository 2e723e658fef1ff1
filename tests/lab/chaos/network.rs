//! Network faults that must not reset a master: silent switch ports, carrier losses and the loss of
//! the quorum. The faults are [`NETWORK_FAULTS`], and the lab groups run them under load.

use std::thread;
use std::time::{Duration, Instant};

use super::client::OperationKind::{self, Rename, Write};
use super::runner::FailoverExpectation::{self, Allowed, Forbidden, Required};
use super::runner::{
    ChaosRunner, ClusterLayout, FaultInjector, FaultScenario, MASTERS, RolesBeforeFault, WITNESSES,
    warnings_and_criticals,
};
use super::scenarios::{InjectionResult, fault_scenario, find_fault, power_off, power_on};
use super::standby::PRINT_JOURNAL_CURSOR;
use super::switch::{PREPARATION_TIME, silence_ports};
use super::{assert_batch_loses_nothing, assert_faults_under_load_lose_nothing, client};
use crate::LabScenario;
use crate::harness::{LabWorld, MfsctlRun};

const LOAD_WRITERS: u64 = 16;
/// The time from a port's return until `mfsctl status` must report a healthy cluster.
const HEALTHY_LIMIT: Duration = Duration::from_secs(60);
/// The time from the switch's return until a client's write must be acknowledged.
const CLIENT_LIMIT: Duration = Duration::from_secs(10);
/// The same after a silence of 90 seconds: 30 % more than release 1.0.0 needed.
const LONG_SILENCE_CLIENT_LIMIT: Duration = Duration::from_millis(28_600);
/// The longest wait for a recovery. It exceeds the limits, so that a late recovery is measured too.
const RECOVERY_TIMEOUT_SECS: u64 = 180;
/// The time within which a failover would begin after a fault that must move nothing.
const OBSERVATION_SECS: u64 = 8;
/// A time without a quorum after which the waiting master has reported itself unhealthy.
const LONG_WAIT_SECS: u64 = 20;
const FENCE_WAIT_SECS: u64 = 10;
/// The lengths of the flaps, which end before, during and after the phases of a failover.
const FLAP_LENGTHS_MS: [u64; 10] = [500, 1500, 2000, 2500, 3000, 4000, 9000, 1000, 6000, 3500];
const FLAP_PERIOD: Duration = Duration::from_secs(12);

pub const SILENCE_SCENARIOS: &[LabScenario] =
    &[("silent_port_or_switch_causes_no_reset", |world| {
        let faults = ["port-silent-4s", "port-silent-60s", "switch-silent-25s"];
        assert_survives(world, &faults)
    })];

/// The scenarios that `network-faults` runs, but not its variants for other clusters.
pub const TIMER_SCENARIOS: &[LabScenario] = &[
    ("tolerated_silence_causes_no_failover", |world| {
        assert_survives(world, &["port-silent-tolerated"])
    }),
    ("flapping_port_causes_no_reset_or_split_brain", |world| {
        assert_survives(world, &["port-flaps"])
    }),
    ("power_cut_causes_a_failover", |world| {
        let fault = FaultScenario { compares_replicas: true, ..find_fault("active-power-cut") };
        assert_batch_loses_nothing(world, LOAD_WRITERS, &[fault])
    }),
];

pub const EDGE_CASE_SCENARIOS: &[LabScenario] = &[
    ("carrier_loss_moves_nothing", |world| assert_survives(world, &["carrier-lost"])),
    ("step_down_survives_a_killed_agent", |world| {
        assert_survives(world, &["agent-killed-stepping-down", "agent-killed-detached"])
    }),
    ("waiting_survives_a_killed_agent", |world| assert_survives(world, &["agent-killed-waiting"])),
    ("fence_wait_ends_the_wait_without_a_reset", |world| {
        assert_survives(world, &["fence-wait-expires"])
    }),
    ("forced_failover_lets_the_waiting_master_continue", |world| {
        assert_survives(world, &["forced-while-waiting"])
    }),
];

pub const NETWORK_FAULTS: &[FaultScenario] = &[
    network_fault(
        "port-silent-4s",
        "the active master's port is silent for 4 s",
        Allowed,
        |runner, roles| port_silent(runner, roles, 4),
    ),
    FaultScenario {
        silences_chunkserver: ClusterLayout::masters_are_chunkservers,
        ..network_fault(
            "port-silent-60s",
            "the active master's port is silent for 60 s",
            Required,
            |runner, roles| port_silent(runner, roles, 60),
        )
    },
    FaultScenario {
        silences_chunkserver: |_| true,
        ..network_fault(
            "port-silent-60s-baseline",
            "a chunkserver's port is silent for 60 s, so that only MooseFS reacts",
            Forbidden,
            chunkserver_port_silent,
        )
    },
    network_fault(
        "port-silent-tolerated",
        "the active master's port is silent five times for 4 s, with 10 s tolerated",
        Forbidden,
        port_silent_tolerated,
    ),
    network_fault(
        "switch-silent-25s",
        "the whole switch is silent for 25 s",
        Allowed,
        |runner, _| switch_silent(runner, &[], 25, CLIENT_LIMIT),
    ),
    network_fault(
        "switch-silent-90s",
        "the whole switch is silent for 90 s",
        Allowed,
        |runner, _| switch_silent(runner, &[], 90, LONG_SILENCE_CLIENT_LIMIT),
    ),
    network_fault(
        "switch-silent-90s-baseline",
        "all ports but the masters' are silent for 90 s, so that only MooseFS reacts",
        Forbidden,
        |runner, _| switch_silent(runner, &MASTERS, 90, LONG_SILENCE_CLIENT_LIMIT),
    ),
    network_fault(
        "port-flaps",
        "the active master's port flaps ten times in two minutes",
        Allowed,
        port_flaps,
    ),
    network_fault(
        "carrier-lost",
        "the active master loses its carrier for 0.2 s, then for 0.9 s",
        Forbidden,
        carrier_lost,
    ),
    network_fault(
        "agent-killed-stepping-down",
        "the HA agent gets SIGKILL as it begins to step down",
        Required,
        |runner, roles| agent_killed_stepping_down(runner, roles, ""),
    ),
    network_fault(
        "agent-killed-detached",
        "the HA agent gets SIGKILL when it has detached the disk to step down",
        Required,
        |runner, roles| agent_killed_stepping_down(runner, roles, "ds:Diskless"),
    ),
    network_fault(
        "agent-killed-waiting",
        "the HA agent gets SIGKILL while it waits for the quorum",
        Forbidden,
        agent_killed_waiting,
    ),
    network_fault(
        "fence-wait-expires",
        "the active master has no quorum for longer than ha.fence_wait",
        Allowed,
        fence_wait_expires,
    ),
    network_fault(
        "forced-while-waiting",
        "mfsctl failover --force while the standby and the witnesses are gone",
        Forbidden,
        forced_while_waiting,
    ),
];

/// Builds a scenario after which the replicas are compared.
const fn network_fault(
    name: &'static str,
    description: &'static str,
    failover: FailoverExpectation,
    inject: FaultInjector,
) -> FaultScenario {
    FaultScenario {
        compares_replicas: true,
        ..fault_scenario(name, description, failover, 60, inject)
    }
}

fn assert_survives(world: &LabWorld, faults: &[&str]) {
    assert_faults_under_load_lose_nothing(world, LOAD_WRITERS, faults);
}

fn port_silent(runner: &ChaosRunner, roles: &RolesBeforeFault, seconds: u64) -> InjectionResult {
    expect_no_reset(runner, &MASTERS, || {
        let returned_at = silence_ports(runner, &[&roles.active], Duration::from_secs(seconds))?;
        check_healthy_in_time(runner, returned_at)
    })
}

/// Silences the last chunkserver, which is not a master in any layout.
fn chunkserver_port_silent(runner: &ChaosRunner, roles: &RolesBeforeFault) -> InjectionResult {
    let chunkserver = runner.layout.chunkservers.last().unwrap().as_str();

    expect_nothing_moves(runner, &roles.active, || {
        let returned_at = silence_ports(runner, &[chunkserver], Duration::from_secs(60))?;
        check_healthy_in_time(runner, returned_at)
    })
}

fn port_silent_tolerated(runner: &ChaosRunner, roles: &RolesBeforeFault) -> InjectionResult {
    expect_nothing_moves(runner, &roles.active, || {
        with_ha_setting(runner, "tolerated_silence: 10s", || {
            for _ in 0..5 {
                silence_ports(runner, &[&roles.active], Duration::from_secs(4))?;
                runner.sleep_secs(OBSERVATION_SECS);
            }
            Ok(())
        })
    })
}

/// Silences all ports but those of `spared`, and requires that writes continue within `limit`.
fn switch_silent(
    runner: &ChaosRunner,
    spared: &[&str],
    seconds: u64,
    limit: Duration,
) -> InjectionResult {
    let nodes = runner.world.lab().spec().nodes.iter().map(|node| node.name.as_str());
    let nodes: Vec<&str> = nodes.filter(|node| !spared.contains(node)).collect();

    expect_no_reset(runner, &MASTERS, || {
        let returned_at = silence_ports(runner, &nodes, Duration::from_secs(seconds))?;
        let delay_of = |kind| time_to_next(runner, kind, returned_at);

        // A login would take the processor from the recovery that is being measured.
        thread::sleep(CLIENT_LIMIT);
        let rename_delay = delay_of(Rename)?;
        let write_delay = delay_of(Write)?;
        println!("  first rename after {rename_delay:.1?}, first write after {write_delay:.1?}");

        check_delay("writes continued", write_delay, limit)
    })
}

fn time_to_next(
    runner: &ChaosRunner,
    kind: OperationKind,
    since: Instant,
) -> Result<Duration, String> {
    let writer = runner.layout.writer;
    client::time_to_next_operation(runner.world, writer, kind, since, RECOVERY_TIMEOUT_SECS)
}

/// Silences the same port ten times, even if the service moves to the other master.
fn port_flaps(runner: &ChaosRunner, roles: &RolesBeforeFault) -> InjectionResult {
    expect_no_reset(runner, &MASTERS, || {
        for length in FLAP_LENGTHS_MS.map(Duration::from_millis) {
            silence_ports(runner, &[&roles.active], length)?;
            thread::sleep(FLAP_PERIOD - PREPARATION_TIME - length);
        }
        Ok(())
    })
}

fn carrier_lost(runner: &ChaosRunner, roles: &RolesBeforeFault) -> InjectionResult {
    upload(runner, &roles.active, "/run/carrier_loss.py", include_str!("carrier_loss.py"))?;

    expect_nothing_moves(runner, &roles.active, || {
        for seconds in ["0.2", "0.9"] {
            let command = format!("python3 /run/carrier_loss.py {seconds}");
            let measured = runner.sh(&roles.active, &command)?;
            println!("  {}: no carrier for {} s", roles.active, measured.trim());
            runner.sleep_secs(OBSERVATION_SECS);
        }
        Ok(())
    })
}

/// Makes the active master lose the votes, and kills its agent during the step-down, as soon as
/// `/proc/drbd` contains `drbd_state`.
fn agent_killed_stepping_down(
    runner: &ChaosRunner,
    roles: &RolesBeforeFault,
    drbd_state: &str,
) -> InjectionResult {
    let script = include_str!("kill_stepping_down_agent.py");
    upload(runner, &roles.active, "/run/kill_agent.py", script)?;
    let start_killer = format!(
        "rm -f /run/agent-killed; systemd-run -q --collect -p RuntimeMaxSec=120 python3 \
         /run/kill_agent.py '{drbd_state}'"
    );
    runner.sh(&roles.active, &start_killer)?;

    port_silent(runner, roles, 15)?;
    runner.sh(&roles.active, "rm /run/agent-killed").map(drop)
}

fn agent_killed_waiting(runner: &ChaosRunner, roles: &RolesBeforeFault) -> InjectionResult {
    let active = &roles.active;
    let pid = read_master_pid(runner, active)?;

    expect_no_reset(runner, &MASTERS, || {
        without_quorum(runner, roles, || {
            runner.sh(active, "systemctl kill -s KILL mfs-ha")?;
            check_keeps_waiting(runner, active, LONG_WAIT_SECS)?;

            control_witnesses(runner, "start")?;
            let returned_at = Instant::now();
            runner.wait_until_serving(active, 60)?;
            println!("  {active} served {:.1?} after the witnesses' return", returned_at.elapsed());
            Ok(())
        })
    })?;
    check_master_pid(runner, active, &pid)
}

fn fence_wait_expires(runner: &ChaosRunner, roles: &RolesBeforeFault) -> InjectionResult {
    let active = &roles.active;
    let wait_for_step_down = || {
        let begin = Instant::now();
        // The wait began a few seconds before the virtual IP was seen to be gone.
        check_keeps_waiting(runner, active, FENCE_WAIT_SECS / 2)?;
        runner.wait_until("the waiting master steps down", FENCE_WAIT_SECS + 20, || {
            let sample = runner.timeline.latest_sample(active);
            sample.is_some_and(|sample| sample.role == "Secondary" && !sample.listens)
        })?;

        println!("  {active} was Secondary {:.1?} after removing the virtual IP", begin.elapsed());
        Ok(())
    };

    with_ha_setting(runner, &format!("fence_wait: {FENCE_WAIT_SECS}s"), || {
        expect_no_reset(runner, &MASTERS, || without_quorum(runner, roles, wait_for_step_down))
    })
}

fn forced_while_waiting(runner: &ChaosRunner, roles: &RolesBeforeFault) -> InjectionResult {
    let active = roles.active.as_str();
    let pid = read_master_pid(runner, active)?;
    let force_failover = || {
        power_off(runner, &roles.standby)?;
        wait_until_waiting(runner, active)?;
        check_keeps_waiting(runner, active, LONG_WAIT_SECS)?;

        let run = run_mfsctl(
            runner,
            &["failover", "--force", "--dead", &roles.standby, "--keep-mounts", "--yes"],
        )?;
        println!("  the forced failover took {:.1?}", run.elapsed);
        client::time_to_next_operation(
            runner.world,
            runner.layout.writer,
            Write,
            Instant::now(),
            60,
        )
    };

    expect_no_reset(runner, &[active], || {
        control_witnesses(runner, "stop")?;
        let forced = force_failover();
        let started = control_witnesses(runner, "start");
        let booted = power_on(runner, &roles.standby);
        forced.and(started).and(booted)
    })?;
    check_master_pid(runner, active, &pid)
}

/// Stops the witnesses, disconnects the standby, and runs `while_waiting` once the active master
/// waits. Restores both whatever the result.
fn without_quorum(
    runner: &ChaosRunner,
    roles: &RolesBeforeFault,
    while_waiting: impl FnOnce() -> InjectionResult,
) -> InjectionResult {
    let lab = runner.world.lab();
    control_witnesses(runner, "stop")?;
    lab.disconnect(&roles.standby, &[]).map_err(|e| e.to_string())?;

    let result = wait_until_waiting(runner, &roles.active).and_then(|()| while_waiting());

    let reconnected = lab.reconnect(None).map_err(|e| e.to_string());
    let started = control_witnesses(runner, "start");
    result.and(reconnected).and(started)
}

fn control_witnesses(runner: &ChaosRunner, verb: &str) -> InjectionResult {
    let command = format!("systemctl {verb} mfs-witness.socket");
    WITNESSES.iter().try_for_each(|witness| runner.sh(witness, &command).map(drop))
}

fn wait_until_waiting(runner: &ChaosRunner, node: &str) -> InjectionResult {
    runner.wait_until(&format!("{node} waits without the virtual IP"), 15, || {
        runner.timeline.latest_sample(node).is_some_and(|sample| sample.is_waiting())
    })
}

/// Watches a waiting master for `seconds`, and fails if it does anything else.
fn check_keeps_waiting(runner: &ChaosRunner, node: &str, seconds: u64) -> InjectionResult {
    let begin = Instant::now();
    runner.sleep_secs(seconds);

    let samples = runner.timeline.history(node).samples;
    match samples.iter().find(|sample| sample.at >= begin && !sample.is_waiting()) {
        Some(sample) => Err(format!("{node} waited only {:.1?}: {sample:?}", sample.at - begin)),
        None => Ok(()),
    }
}

/// Provisions an additional key of `ha`, runs `inject`, and provisions the original inventory
/// whatever the result.
fn with_ha_setting(
    runner: &ChaosRunner,
    setting: &str,
    inject: impl FnOnce() -> InjectionResult,
) -> InjectionResult {
    let original = "ha: {";
    let changed = format!("{original}{setting}, ");

    runner.world.edit_inventory(original, &changed);
    let result = provision_change(runner).and_then(|()| inject());

    runner.world.edit_inventory(&changed, original);
    result.and(provision_change(runner))
}

/// Provisions twice, and fails unless the first run changes something and the second does not.
fn provision_change(runner: &ChaosRunner) -> InjectionResult {
    let first = run_mfsctl(runner, &["provision", "--yes"])?;
    println!("  the setting was provisioned in {:.1?}", first.elapsed);
    if first.had_nothing_to_do() {
        return Err("provision ignored the changed setting".into());
    }

    let second = run_mfsctl(runner, &["provision", "--yes"])?;
    if !second.had_nothing_to_do() {
        return Err(format!("the second provision had work: {}{}", second.stdout, second.stderr));
    }
    Ok(())
}

/// Runs mfsctl, and fails unless it exits with 0.
fn run_mfsctl(runner: &ChaosRunner, args: &[&str]) -> Result<MfsctlRun, String> {
    let run = runner.world.mfsctl(args, 900);
    match run.code {
        Some(0) => Ok(run),
        code => Err(format!("mfsctl {args:?}: exit {code:?}: {}{}", run.stdout, run.stderr)),
    }
}

fn upload(runner: &ChaosRunner, node: &str, path: &str, content: &str) -> InjectionResult {
    match runner.world.try_sh_with_input(node, &format!("cat >{path}"), content.as_bytes(), 60) {
        (0, _) => Ok(()),
        (_, output) => Err(format!("{node}: cannot write {path}: {output}")),
    }
}

/// Runs `inject`, waits until the pair is stable, and checks each of `masters` against its
/// [`MasterBaseline`]. The error lists all failures.
fn expect_no_reset(
    runner: &ChaosRunner,
    masters: &[&str],
    inject: impl FnOnce() -> InjectionResult,
) -> InjectionResult {
    let baselines = masters.iter().map(|node| MasterBaseline::read(runner, node));
    let baselines = baselines.collect::<Result<Vec<_>, _>>()?;

    let mut failures: Vec<String> = Vec::new();
    failures.extend(inject().err());
    failures.extend(runner.wait_until_stable(RECOVERY_TIMEOUT_SECS).err());
    failures.extend(baselines.iter().filter_map(|baseline| baseline.check(runner).err()));

    if failures.is_empty() { Ok(()) } else { Err(failures.join("; ")) }
}

/// Works like [`expect_no_reset`], and also fails unless `active` keeps its mfsmaster process and
/// the virtual IP throughout.
fn expect_nothing_moves(
    runner: &ChaosRunner,
    active: &str,
    inject: impl FnOnce() -> InjectionResult,
) -> InjectionResult {
    let pid = read_master_pid(runner, active)?;
    let begin = Instant::now();
    expect_no_reset(runner, &MASTERS, inject)?;

    let samples = runner.timeline.history(active).samples;
    if let Some(sample) = samples.iter().find(|sample| sample.at >= begin && !sample.vip) {
        return Err(format!("{active} lost the virtual IP after {:.1?}", sample.at - begin));
    }
    check_master_pid(runner, active, &pid)
}

/// A master's boot and journal position before a fault.
struct MasterBaseline {
    node: String,
    boot_id: String,
    journal_cursor: String,
}

impl MasterBaseline {
    fn read(runner: &ChaosRunner, node: &str) -> Result<Self, String> {
        let command = format!("cat /proc/sys/kernel/random/boot_id; {PRINT_JOURNAL_CURSOR}");
        let output = runner.sh(node, &command)?;

        let mut lines = output.lines().map(str::to_owned);
        let boot_id = lines.next().ok_or("no boot id")?;
        let journal_cursor = lines.next().ok_or("no journal cursor")?;
        Ok(Self { node: node.to_owned(), boot_id, journal_cursor })
    }

    /// Fails if the master has since been reset, has seen a split brain, has a corruption record or
    /// has not finished a step-down.
    fn check(&self, runner: &ChaosRunner) -> InjectionResult {
        let Self { node, boot_id, journal_cursor } = self;
        let print_problems = format!(
            "grep -qx {boot_id} /proc/sys/kernel/random/boot_id || echo 'it was reset'
            journalctl -q --after-cursor='{journal_cursor}' | grep -i 'split-brain detected'
            for dir in /var/lib/mfs-ha /run/mfs-ha /data/drbd/.mfs-ha; do
                grep -sH '' $dir/corruption
            done
            [ ! -e /run/mfs-ha/stepping-down ] || echo 'it is still stepping down'"
        );

        let problems = runner.sh(node, &print_problems)?;
        if problems.is_empty() { Ok(()) } else { Err(format!("{node}: {}", problems.trim())) }
    }
}

fn read_master_pid(runner: &ChaosRunner, node: &str) -> Result<String, String> {
    let output = runner.sh(node, "pgrep --oldest -x mfsmaster")?;
    Ok(output.trim().to_owned())
}

fn check_master_pid(runner: &ChaosRunner, node: &str, expected: &str) -> InjectionResult {
    let pid = read_master_pid(runner, node)?;
    if pid != expected {
        return Err(format!("{node}: mfsmaster was restarted: pid {pid} instead of {expected}"));
    }
    Ok(())
}

/// Waits until `mfsctl status` exits with 0, and fails if that is later than [`HEALTHY_LIMIT`].
fn check_healthy_in_time(runner: &ChaosRunner, returned_at: Instant) -> InjectionResult {
    let active = runner.wait_until_stable(RECOVERY_TIMEOUT_SECS)?;
    println!("  {active} had a stable standby {:.1?} after the return", returned_at.elapsed());

    runner.wait_until("the cluster is healthy", RECOVERY_TIMEOUT_SECS, || {
        let run = runner.world.mfsctl(&["status", "--format", "json"], 120);
        for finding in warnings_and_criticals(&run.stdout) {
            println!("  after {:.1?}: {finding}", returned_at.elapsed());
        }
        run.code == Some(0)
    })?;
    check_delay("the cluster was healthy", returned_at.elapsed(), HEALTHY_LIMIT)
}

/// Prints the delay of an event after the network's return, and fails if it exceeds `limit`.
fn check_delay(event: &str, delay: Duration, limit: Duration) -> InjectionResult {
    let message = format!("{event} {delay:.1?} after the network's return (limit: {limit:?})");
    println!("  {message}");
    if delay <= limit { Ok(()) } else { Err(message) }
}
