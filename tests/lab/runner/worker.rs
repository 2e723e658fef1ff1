//! Runs the scenarios of one test, in a process of its own. The entry point is [`run_scenarios`].

use std::fs::OpenOptions;
use std::io::Write;
use std::panic::{AssertUnwindSafe, catch_unwind};
use std::path::PathBuf;
use std::process::ExitCode;
use std::time::Instant;

use super::group::LabTest;
use crate::harness::LabWorld;

/// The exit code of a test that has reached the deadline before its last scenario.
pub const OUT_OF_TIME: u8 = 77;

/// Returns the directory with each test's log, and with `durations.tsv`.
pub fn log_dir() -> PathBuf {
    PathBuf::from(env!("CARGO_TARGET_TMPDIR")).join("lab")
}

/// Returns the value of an environment variable, unless it is unset or empty.
pub fn env_value(name: &str) -> Option<String> {
    std::env::var(name).ok().filter(|value| !value.is_empty())
}

/// Returns the running lab on which the selected scenarios are to run.
pub fn existing_lab() -> Option<String> {
    env_value("MFSCTL_TEST_LAB")
}

pub fn is_past_deadline() -> bool {
    let deadline = env_value("MFSCTL_TEST_UNTIL")
        .map(|time| time.parse().expect("MFSCTL_TEST_UNTIL is in seconds since 1970"));
    deadline.is_some_and(|deadline| jiff::Timestamp::now().as_second() > deadline)
}

/// Runs the scenarios in order until one fails, or with `MFSCTL_TEST_KEEP_GOING` until two in a row
/// have failed.
pub fn run_scenarios(test: &LabTest) -> ExitCode {
    let mut world = existing_lab().map_or_else(
        || LabWorld::new(&test.lab_name, test.group.inventory),
        |lab| LabWorld::attach(&lab),
    );
    world.variant = test.group.variant;

    let keeps_going = env_value("MFSCTL_TEST_KEEP_GOING").is_some();
    let mut has_previous_passed = existing_lab().is_some();
    for (name, scenario) in &test.scenarios {
        if is_past_deadline() {
            return if world.has_failed { ExitCode::FAILURE } else { ExitCode::from(OUT_OF_TIME) };
        }

        let begin = Instant::now();
        let has_passed = catch_unwind(AssertUnwindSafe(|| scenario(&mut world))).is_ok();
        report_scenario(
            &format!("{}::{name}", test.group.name),
            has_passed,
            begin.elapsed().as_secs(),
        );

        if !has_passed {
            world.has_failed = true;
            world.print_node_diagnostics();
            if !(keeps_going && has_previous_passed) {
                break;
            }
        }
        has_previous_passed = has_passed;
    }
    ExitCode::from(u8::from(world.has_failed))
}

/// Prints the result and the duration of a scenario, and appends them to `durations.tsv`.
fn report_scenario(name: &str, has_passed: bool, seconds: u64) {
    let result = if has_passed { "passed" } else { "FAILED" };
    println!("scenario {name} {result} in {seconds} s");

    let mut durations =
        OpenOptions::new().create(true).append(true).open(log_dir().join("durations.tsv")).unwrap();
    durations.write_all(format!("{seconds}\t{result}\t{name}\n").as_bytes()).unwrap();
}
