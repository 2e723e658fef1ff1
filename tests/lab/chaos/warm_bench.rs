//! Implements `scripts/bench-warm`, which measures the longest wait of a client with a warm standby. The entry point is
//! [`run_warm_benchmark`].

use std::collections::BTreeMap;

use super::bench::{BenchAction, BenchLimit, POWER_CUT, RESTART_IN_PLACE, SWITCHOVER, measure_round};
use super::many_files::{grow_to_file_count, provision_for_file_count};
use super::report::median;
use super::runner::{ChaosRunner, READER_NODE};
use super::{env_number, warm};
use crate::harness::LabWorld;

const SMALL: u64 = 20_000;
/// The size at which the waits are compared with a cold restart.
const MEDIUM: u64 = 2_000_000;
const LARGE: u64 = 10_000_000;
const MAX_SWITCHOVER_TO_RESTART: f64 = 0.25;
const MAX_POWER_CUT_TO_RESTART: f64 = 0.40;
const MAX_LARGE_TO_SMALL: f64 = 1.5;

/// The baseline: a cold restart in place. Meanwhile `ip xfrm` fails, so that clients are not held back.
const RESTART_WITHOUT_HOLD: BenchAction = |runner, active| {
    let wrapper = r#"'#!/bin/sh' '[ "$1" != xfrm ] && exec /usr/bin/ip "$@"'"#;
    runner.sh(active, &format!("mv /usr/sbin/ip /root/ip && printf '%s\\n' {wrapper} >/usr/sbin/ip && chmod 755 /usr/sbin/ip"))?;
    let restarted = RESTART_IN_PLACE(runner, active);
    let check = "journalctl -t mfs-ha -g 'clients (are not held|admitted)' -n 1 | grep 'not held back'";
    runner.sh(active, &format!("mv /root/ip /usr/sbin/ip && sync && {check}")).and(restarted)
};

/// Grows one lab through the sizes in `FILES`, measures `ROUNDS` rounds at each, and prints the ratios. Returns whether all limits for which
/// the sizes suffice are met.
pub fn run_warm_benchmark() -> bool {
    let sizes: Vec<u64> = std::env::var("FILES").unwrap_or_default().split_whitespace().map(|size| size.parse().unwrap()).collect();
    let (sizes, rounds) = (if sizes.is_empty() { vec![SMALL, MEDIUM, LARGE] } else { sizes }, env_number("ROUNDS", 5));
    let mut world = LabWorld::new("warm-bench", include_str!("../chaos.yaml"));
    warm::enable_warm_standby(&world);
    provision_for_file_count(&mut world, sizes.iter().copied().max().unwrap());
    let runner = ChaosRunner::new(&world);
    let mut waits: BTreeMap<(u64, &str), Vec<f64>> = BTreeMap::new();
    for files in sizes.iter().copied() {
        grow_to_file_count(&world, files);
        let baseline = (files == MEDIUM).then_some(("restart", RESTART_WITHOUT_HOLD));
        let actions: Vec<(&str, BenchAction)> =
            [("planned move", SWITCHOVER), ("power cut", POWER_CUT)].into_iter().chain(baseline).collect();
        for (name, action) in (0..rounds).flat_map(|_| &actions) {
            let wait =
                measure_longest_wait(&runner, name, *action).unwrap_or_else(|e| panic!("{name}: {e}\n{}", runner.collect_diagnostics()));
            println!("{name}, {files} files: {wait:.2} s");
            waits.entry((files, name)).or_default().push(wait);
        }
    }
    let wait = |files: u64, name: &str| median(waits.get(&(files, name)).into_iter().flatten().copied());
    let limit = |files: u64, name: &str, baseline, maximum| BenchLimit {
        title: format!("warm {name}, {files} files"),
        required_rounds: &[],
        measured: wait(files, name),
        baseline: Some(baseline),
        maximum,
    };
    let mut limits = Vec::new();
    for (name, maximum) in [("planned move", MAX_SWITCHOVER_TO_RESTART), ("power cut", MAX_POWER_CUT_TO_RESTART)] {
        if sizes.contains(&MEDIUM) {
            limits.push(limit(MEDIUM, name, ("cold restart in place", wait(MEDIUM, "restart")), maximum));
        }
        if sizes.contains(&SMALL) && sizes.contains(&LARGE) {
            limits.push(limit(LARGE, name, ("with 20,000 files", wait(SMALL, name)), MAX_LARGE_TO_SMALL));
        }
    }
    let met: Vec<bool> = limits.iter().map(|limit| limit.print_and_check(rounds as usize)).collect();
    !met.is_empty() && !met.contains(&false)
}

/// Performs `action` with a warm standby, and returns the longest that a read or a write has taken, in seconds. Another client writes
/// records meanwhile, none of which may be lost.
fn measure_longest_wait(runner: &ChaosRunner, name: &str, action: BenchAction) -> Result<f64, String> {
    let active = runner.wait_until_stable(180)?;
    let standby = ChaosRunner::peer_of(&active);
    runner.wait_until_warm(standby)?;
    runner.sh(
        READER_NODE,
        "rm -f /run/probe.*; setsid sh -c 'recorder probe /mnt/mfs/probe /run/probe.stop >/run/probe.out 2>&1' >/dev/null 2>&1 </dev/null &",
    )?;
    let round = || measure_round(runner, name, action).map(drop);
    if name == "restart" { round() } else { warm::expect_warm_promotion(runner, standby, round) }?;
    let output = runner.sh(READER_NODE, ": >/run/probe.stop; until [ -s /run/probe.out ]; do sleep 0.2; done; cat /run/probe.out")?;
    println!("  longest read and write: {}", output.trim());
    let waits: Result<Vec<f64>, _> = output.split_whitespace().map(str::parse).collect();
    waits.ok().and_then(|waits| waits.into_iter().reduce(f64::max)).ok_or(output)
}
