//! Injects faults into a cluster under load and checks the same invariants after each: no
//! acknowledged write is lost, there are never two active masters, and the cluster recovers by
//! itself.
//!
//! The entry points are [`run_chaos`] for `make chaos` and [`assert_faults_lose_nothing`] for the
//! lab tests.

// Two test programs share this module, and each uses only a part of it.
#![allow(dead_code)]

pub mod bench;
pub mod client;
pub mod many_chunks;
pub mod many_files;
pub mod memory_commit;
pub mod network;
pub mod operators;
pub mod overload;
pub mod remote_watch;
pub mod report;
pub mod runner;
pub mod saved_runs;
pub mod scenarios;
pub mod standby;
pub mod switch;
pub mod throughput_bench;
pub mod timeline;
pub mod warm;
pub mod warm_bench;

use std::path::{Path, PathBuf};
use std::time::{Duration, Instant};

use rand::SeedableRng;
use rand::rngs::StdRng;
use rand::seq::IndexedRandom;
use runner::{ChaosRunner, FaultOutcome, FaultScenario};

use crate::harness::LabWorld;

/// The most important faults, which run under one shared client load. The others take hours.
const KEY_FAULTS: [&str; 8] = [
    "master-killed",
    "planned-switchover",
    "master-hangs",
    "active-power-cut",
    "active-cut-off",
    "keepalived-killed",
    "disk-fails",
    "both-power-cut",
];

/// The scenarios of the group `main-faults`, which check that the most important faults lose no
/// data.
pub const KEY_FAULT_SCENARIOS: &[crate::LabScenario] =
    &[("key_faults_under_load_lose_no_data", |world| {
        assert_faults_under_load_lose_nothing(world, 16, &KEY_FAULTS);
        world.assert_files_are_declared();
    })];

/// The scenarios of the group `smoke`: a cluster is provisioned on bare machines and checked, then
/// goes through a switchover and a power cut of its active master.
pub const SMOKE_SCENARIOS: &[crate::LabScenario] = &[
    ("provision_makes_a_healthy_cluster_and_then_finds_nothing_to_do", |world| {
        world.boot_lab();
        world.mfsctl(&["provision", "--yes"], 1200).assert_exit(0);
        world
            .mfsctl(&["provision", "--yes"], 120)
            .assert_exit(0)
            .assert_output(&["nothing to do: all 7 hosts"]);
        world.wait_until_healthy(60);
    }),
    ("switchover_and_power_cut_lose_no_data", |world| {
        assert_faults_lose_nothing(world, &["planned-switchover", "active-power-cut"])
    }),
    ("all_files_of_mfsctl_are_declared", |world| world.assert_files_are_declared()),
];

/// Injects the named faults one after another while a client writes, and asserts that all of them
/// ran and violated no invariant.
pub fn assert_faults_lose_nothing(world: &LabWorld, faults: &[&str]) {
    assert_faults_under_load_lose_nothing(world, 0, faults);
}

/// Works like [`assert_faults_lose_nothing`], with `load_writers` more writers that create, rename
/// and delete files.
pub fn assert_faults_under_load_lose_nothing(world: &LabWorld, load_writers: u64, faults: &[&str]) {
    let faults: Vec<FaultScenario> =
        faults.iter().map(|name| scenarios::find_fault(name)).collect();
    assert_batch_loses_nothing(world, load_writers, &faults);
}

/// Works like [`assert_faults_under_load_lose_nothing`], with the faults instead of their names.
fn assert_batch_loses_nothing(world: &LabWorld, load_writers: u64, faults: &[FaultScenario]) {
    let mut runner = ChaosRunner::new(world);
    runner.load_writers = load_writers;
    assert_runner_loses_nothing(&runner, faults);
}

/// Works like [`assert_batch_loses_nothing`], with a runner that the caller has configured.
/// Returns the outcome of each fault.
pub fn assert_runner_loses_nothing(
    runner: &ChaosRunner,
    faults: &[FaultScenario],
) -> Vec<FaultOutcome> {
    let outcomes = runner.run_batch(faults);
    print_outcomes(&outcomes);

    // The failures are repeated in full at the end, because the preceding output is long and people
    // read its tail.
    let failures = outcomes.iter().filter(|o| !o.violations.is_empty());
    let failures: Vec<String> = failures
        .map(|o| format!("{}: {}\n{}", o.scenario, o.violations.join("; "), o.metadata_log))
        .collect();
    assert!(
        failures.is_empty() && outcomes.len() == faults.len(),
        "{} faults; wrong: {}",
        outcomes.len(),
        failures.join("\n")
    );
    outcomes
}

/// The number of faults under one client load. Reading the data back takes as long as a fault.
const FAULTS_PER_BATCH: usize = 8;

/// Reads a number from an environment variable, or returns `default` if it is unset or empty.
/// Panics on any other value.
pub fn env_number(name: &str, default: u64) -> u64 {
    std::env::var(name)
        .ok()
        .filter(|v| !v.is_empty())
        .map_or(default, |v| v.parse().unwrap_or_else(|_| panic!("{name} is not a number: {v}")))
}

/// Returns whether `KEEP` is set, so that the runs of earlier invocations are kept and counted.
fn keeps_earlier_runs() -> bool {
    env_number("KEEP", 0) > 0
}

/// Skips the kill points that the recorded runs of `mfsctl-killed` have used, so that each run
/// kills mfsctl at another point, also across invocations.
fn skip_used_kill_points<'a>(recorded: impl Iterator<Item = &'a FaultOutcome>) {
    operators::set_completed_kill_runs(recorded.filter(|o| o.scenario == "mfsctl-killed").count());
}

/// Returns the running lab that `CHAOS_LAB` names. Otherwise provisions a new one and fills it with
/// as many files as `FILES` specifies.
pub fn provision_or_attach() -> LabWorld {
    if let Some(name) = std::env::var("CHAOS_LAB").ok().filter(|n| !n.is_empty()) {
        return LabWorld::attach(&name);
    }
    let mut world = LabWorld::new("chaos-hours", include_str!("inventories/chaos.yaml"));
    let file_count = env_number("FILES", 0);
    if env_number("WARM", 0) > 0 {
        warm::enable_warm_standby(&world);
    } else if file_count > 0 {
        // With many files, the default would start a warm standby.
        world.edit_inventory("ha: {", "ha: {warm_standby: no, ");
    }

    many_files::provision_for_file_count(&mut world, file_count);
    if file_count > 0 {
        many_files::grow_to_file_count(&world, file_count);
    }
    world
}

/// Runs the faults that the environment selects and updates the report. Returns `true` if at least
/// one fault ran and none failed.
///
/// `RUNS`, `ONLY` and `KEEP` select scenarios, or `FAULTS` and `SEED` a random sequence. `MINUTES`
/// limits the time. With `RUNS=0` the report is only regenerated from the recorded runs, and the
/// result is `true`. `LOAD` is the number of load writers.
pub fn run_chaos() -> bool {
    let report_path = std::env::var_os("REPORT").map_or_else(
        || PathBuf::from(env!("CARGO_MANIFEST_DIR")).join("tests/lab/chaos/results/faults.md"),
        PathBuf::from,
    );
    if env_number("RUNS", 10) == 0 {
        let random_runs =
            saved_runs::load_outcomes(&report_path, saved_runs::RANDOM_RUNS_EXTENSION);
        write_scenarios_section(
            &report_path,
            &saved_runs::load_outcomes(&report_path, saved_runs::SELECTED_RUNS_EXTENSION),
            &random_runs,
        );
        write_random_section(
            &report_path,
            &random_runs,
            env_number("FAULTS", 300),
            env_number("SEED", 1),
        );
        return true;
    }

    let world = provision_or_attach();
    let mut runner = ChaosRunner::new(&world);
    runner.load_writers = env_number("LOAD", 0);
    let deadline = Instant::now() + Duration::from_secs(60 * env_number("MINUTES", 120));
    let outcomes = if env_number("FAULTS", 0) > 0 {
        run_random_faults(
            &runner,
            env_number("FAULTS", 0),
            env_number("SEED", 1),
            deadline,
            &report_path,
        )
    } else {
        run_selected_scenarios(&runner, env_number("RUNS", 10), deadline, &report_path)
    };

    let failed = outcomes.iter().filter(|o| !o.violations.is_empty()).count();
    println!(
        "\n{} faults, {failed} with something wrong; {}",
        outcomes.len(),
        report_path.display()
    );
    failed == 0 && !outcomes.is_empty()
}

/// Prints a summary line for each outcome, followed by its diagnostics if it has any.
fn print_outcomes(outcomes: &[FaultOutcome]) {
    for outcome in outcomes {
        println!("{}", report::format_outcome(outcome));
        if !outcome.diagnostics.is_empty() {
            println!("{}", outcome.diagnostics);
        }
    }
}

/// Rewrites the report's table of scenarios from both the selected and the random runs.
fn write_scenarios_section(
    report_path: &Path,
    recorded: &[FaultOutcome],
    random_runs: &[FaultOutcome],
) {
    let all: Vec<FaultOutcome> = recorded.iter().chain(random_runs).cloned().collect();
    let has_warm_faults = all
        .iter()
        .any(|outcome| warm::WARM_FAULTS.iter().any(|fault| fault.name == outcome.scenario));
    report::write_report_section(
        report_path,
        "Scenarios",
        &report::render_scenario_table(&scenarios::catalogue(has_warm_faults), &all),
    );
}

/// Rewrites the report's table of random faults.
fn write_random_section(report_path: &Path, recorded: &[FaultOutcome], faults: u64, seed: u64) {
    report::write_report_section(
        report_path,
        "Random faults",
        &format!(
            "Seed {seed}, {faults} faults wanted.\n\n{}",
            report::render_fault_table(recorded)
        ),
    );
}

/// Runs the scenarios of `ONLY`, or all, until each has `runs` runs or the deadline passes. Returns
/// the new outcomes.
///
/// The scenarios with the fewest runs go first, so that invocations on several days add up. With
/// `KEEP`, recorded random runs count too.
fn run_selected_scenarios(
    runner: &ChaosRunner,
    runs: u64,
    deadline: Instant,
    report_path: &Path,
) -> Vec<FaultOutcome> {
    let only = std::env::var("ONLY").unwrap_or_default();
    let only: Vec<&str> = only.split([',', ' ']).filter(|w| !w.is_empty()).collect();
    let selected: Vec<FaultScenario> = match only.as_slice() {
        [] => scenarios::catalogue(runner.has_warm_standby),
        names => names.iter().map(|name| scenarios::find_fault(name)).collect(),
    };

    // The results of scenarios that are not run now stay in the report.
    let mut recorded = saved_runs::load_outcomes(report_path, saved_runs::SELECTED_RUNS_EXTENSION);
    recorded.retain(|o| keeps_earlier_runs() || !selected.iter().any(|s| s.name == o.scenario));
    let random_runs = if keeps_earlier_runs() {
        saved_runs::load_outcomes(report_path, saved_runs::RANDOM_RUNS_EXTENSION)
    } else {
        Vec::new()
    };
    skip_used_kill_points(recorded.iter().chain(&random_runs));

    let mut outcomes = Vec::new();
    while Instant::now() < deadline {
        let count = |s: &FaultScenario| {
            recorded.iter().chain(&random_runs).filter(|o| o.scenario == s.name).count() as u64
        };
        let mut least_run: Vec<FaultScenario> =
            selected.iter().filter(|s| count(s) < runs).copied().collect();
        least_run.sort_by_key(count);
        least_run.truncate(FAULTS_PER_BATCH);
        if least_run.is_empty() {
            break;
        }

        let batch = runner.run_batch(&least_run);
        print_outcomes(&batch);
        recorded.extend(batch.iter().cloned());
        outcomes.extend(batch);
        saved_runs::save_outcomes(report_path, saved_runs::SELECTED_RUNS_EXTENSION, &recorded);
        write_scenarios_section(report_path, &recorded, &random_runs);
    }
    outcomes
}

/// Runs a random sequence of `faults` faults until it is complete or the deadline passes. Returns
/// the new outcomes.
///
/// Each fault is determined by the seed and its position. With `KEEP`, an interrupted sequence
/// continues, even if scenarios were added since.
fn run_random_faults(
    runner: &ChaosRunner,
    faults: u64,
    seed: u64,
    deadline: Instant,
    report_path: &Path,
) -> Vec<FaultOutcome> {
    let rng_at = |at| StdRng::seed_from_u64(seed << 32 | at);
    let catalogue = scenarios::catalogue(runner.has_warm_standby);
    let selected: Vec<FaultScenario> =
        (0..faults).map(|at| *catalogue.choose(&mut rng_at(at)).unwrap()).collect();
    let mut recorded = if keeps_earlier_runs() {
        saved_runs::load_outcomes(report_path, saved_runs::RANDOM_RUNS_EXTENSION)
    } else {
        Vec::new()
    };
    skip_used_kill_points(recorded.iter());

    let mut outcomes: Vec<FaultOutcome> = Vec::new();
    while recorded.len() < selected.len() && Instant::now() < deadline {
        let batch = runner.run_batch(
            &selected[recorded.len()..selected.len().min(recorded.len() + FAULTS_PER_BATCH)],
        );
        print_outcomes(&batch);
        recorded.extend(batch.iter().cloned());
        outcomes.extend(batch);
        saved_runs::save_outcomes(report_path, saved_runs::RANDOM_RUNS_EXTENSION, &recorded);
        write_random_section(report_path, &recorded, faults, seed);
    }
    outcomes
}
