//! Faults that overload a master with a hundred busy processes or exhaust its memory.

use super::runner::{ChaosRunner, MASTER_LISTENS, RolesBeforeFault};
use super::scenarios::{InjectionResult, power_off, power_on};

/// The shell commands that overload a node.
struct OverloadScript {
    /// Starts the load in the background and creates `/run/loaded` just before it takes effect.
    start: &'static str,
    /// A condition that holds once the load has reached its intended level, and for a while
    /// afterwards.
    verify: &'static str,
}

const CPU_OVERLOAD: OverloadScript = OverloadScript {
    start: "for i in $(seq 100); do nice -n 20 sh -c 'kill -STOP $$; while :; do :; done' & done; \
            sleep 5; : >/run/loaded; kill -CONT 0",
    // The kernel's one-minute load average rises slowly.
    verify: "cat /proc/loadavg; [ $(cut -d. -f1 /proc/loadavg) -ge 15 ]",
};

/// Runs `tail` on an endless line until the OOM killer kills it. Its OOM score is reset, because as
/// a child of sshd it would be spared. The kill recurs every few seconds, since a deleted file
/// occupies most of what mfsmaster leaves of the machine's 1 GiB.
const MEMORY_EXHAUSTION: OverloadScript = OverloadScript {
    start: "exec 9>/dev/shm/load; rm /dev/shm/load; fallocate -l 300M /proc/self/fd/9; : \
            >/run/loaded; sleep 2; (echo 0 >/proc/self/oom_score_adj; while :; do nice -n 20 tail \
            /dev/zero; echo $? >>/run/loaded; done) & :",
    verify: "cat /run/loaded; [ $(grep -c 137 /run/loaded) -ge 2 ]",
};

/// Starts a load on a node and waits until it begins. The load stops by itself when
/// `stop_condition` holds or after `seconds`, because a login takes minutes in the meantime.
fn start_overload(
    runner: &ChaosRunner,
    node: &str,
    load: &OverloadScript,
    stop_condition: &str,
    seconds: u64,
) -> InjectionResult {
    let script = format!(
        "{}; now() {{ read -r now _ </proc/uptime; now=${{now%.*}}; }}; now; end=$((now + \
         {seconds})); until [ $now -ge $end ] || {{ {stop_condition}; }}; do sleep 1; now; done; \
         kill 0",
        load.start
    );
    let start = "cat >/run/load; rm -f /run/loaded; nice -n -20 setsid sh /run/load >/dev/null \
                 2>&1 </dev/null & exec nice -n -20 sh -c 'until [ -e /run/loaded ]; do sleep 0.2; \
                 done'";
    match runner.world.try_sh_with_input(node, start, script.as_bytes(), 120) {
        (0, _) => Ok(()),
        (code, output) => Err(format!("{node}: exit {code}: {output}")),
    }
}

/// Checks that the load reached its intended level. It retries, because a login may fail in the
/// load's last seconds.
fn verify_overload(runner: &ChaosRunner, node: &str, load: &OverloadScript) -> InjectionResult {
    runner.wait_until(load.verify, 90, || runner.sh(node, load.verify).is_ok())
}

/// Overloads the active master for 40 s.
fn overload_active(
    runner: &ChaosRunner,
    roles: &RolesBeforeFault,
    load: &OverloadScript,
) -> InjectionResult {
    start_overload(runner, &roles.active, load, "false", 40)?;
    runner.sleep_secs(40);
    verify_overload(runner, &roles.active, load)
}

/// Overloads the standby, cuts the active master's power, and waits until the standby serves
/// despite the load.
fn fail_over_to_overloaded_standby(
    runner: &ChaosRunner,
    roles: &RolesBeforeFault,
    load: &OverloadScript,
) -> InjectionResult {
    start_overload(
        runner,
        &roles.standby,
        load,
        &format!("{MASTER_LISTENS} && {{ {}; }}", load.verify),
        240,
    )?;
    power_off(runner, &roles.active)?;
    let took_over = runner
        .wait_until_serving(&roles.standby, 200)
        .and_then(|()| verify_overload(runner, &roles.standby, load));
    power_on(runner, &roles.active)?;
    took_over
}

pub fn active_overloaded(runner: &ChaosRunner, roles: &RolesBeforeFault) -> InjectionResult {
    overload_active(runner, roles, &CPU_OVERLOAD)
}

pub fn standby_overloaded(runner: &ChaosRunner, roles: &RolesBeforeFault) -> InjectionResult {
    fail_over_to_overloaded_standby(runner, roles, &CPU_OVERLOAD)
}

pub fn active_out_of_memory(runner: &ChaosRunner, roles: &RolesBeforeFault) -> InjectionResult {
    overload_active(runner, roles, &MEMORY_EXHAUSTION)
}

pub fn standby_out_of_memory(runner: &ChaosRunner, roles: &RolesBeforeFault) -> InjectionResult {
    fail_over_to_overloaded_standby(runner, roles, &MEMORY_EXHAUSTION)
}
