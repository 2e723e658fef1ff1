//! Selects lab tests and runs them with libtest-mimic, two at a time. The entry point is [`run`].

mod command_coverage;
pub mod group;
mod results;
mod worker;

use std::cmp::Reverse;
use std::fs::{self, File};
use std::path::PathBuf;
use std::process::{Command, ExitCode};
use std::sync::{Arc, PoisonError, RwLock};
use std::time::Instant;

use clap::Parser;
use group::{EVERY_COMMAND, LabTest, ScenarioGroup};
use libtest_mimic::{Arguments, Completion, Failed, Trial};
use results::{ResultsFile, TestOutcome, TestResult};

use crate::harness::{COMMAND_LOG_ENV_VAR, KERNEL_ENV_VAR};

/// The group that runs if none is named, as in `make test`.
const DEFAULT_GROUP: &str = "smoke";
const DEFAULT_CONCURRENT_LABS: usize = 2;

#[derive(Parser)]
struct RunnerOptions {
    #[command(flatten)]
    libtest: Arguments,
    /// Further filters. Each filter is GROUP, the beginning of GROUP::SCENARIO, or every-command
    more_filters: Vec<String>,
    /// Run all tests that have not passed on the current code, those with the oldest pass first
    #[arg(long)]
    pending: bool,
    /// Write the results to tests/lab/results.csv
    #[arg(long)]
    record: bool,
    /// Run this test in the current process
    #[arg(long, hide = true)]
    worker: Option<String>,
}

/// The state that the tests of one run share.
struct TestRun {
    results: ResultsFile,
    /// The commit under which results are recorded, if they are.
    commit: Option<String>,
    has_filters: bool,
    captures_output: bool,
    /// A timed test holds this lock exclusively, and the others share it.
    host: RwLock<()>,
}

/// Runs the tests of `groups` that the command line selects.
pub fn run(groups: &'static [ScenarioGroup]) -> ExitCode {
    let mut options = RunnerOptions::parse();
    let filters: Vec<String> =
        options.libtest.filter.take().into_iter().chain(options.more_filters.clone()).collect();
    options.libtest.test_threads.get_or_insert(if worker::existing_lab().is_some() {
        1
    } else {
        DEFAULT_CONCURRENT_LABS
    });

    let all_tests: Vec<LabTest> = groups.iter().flat_map(ScenarioGroup::tests).collect();
    let names = all_tests.iter().map(|test| test.name.clone()).collect();
    let results = ResultsFile { checkout: env!("CARGO_MANIFEST_DIR").into(), tests: names };
    let mut tests = select_tests(all_tests, &filters, &options);
    if let Some(name) = &options.worker {
        return worker::run_scenarios(tests.iter().find(|test| test.name == *name).unwrap());
    }

    schedule_tests(&mut tests, &results, options.pending);
    // The log of a skipped test is from an earlier run.
    let is_skipped =
        |test: &LabTest| options.libtest.skip.iter().any(|pattern| test.name.contains(pattern));
    let command_logs: Vec<PathBuf> = tests
        .iter()
        .filter(|test| !is_skipped(test))
        .map(|test| log_path(test, "commands"))
        .collect();
    let test_run = Arc::new(TestRun {
        commit: options.record.then(|| results.current_commit()),
        results,
        has_filters: !filters.is_empty(),
        captures_output: !options.libtest.nocapture,
        host: RwLock::new(()),
    });
    let to_trial = |test: LabTest| {
        let test_run = Arc::clone(&test_run);
        Trial::ignorable_test(test.name.clone(), move || test_run.run_test(&test))
    };
    let conclusion =
        libtest_mimic::run(&options.libtest, tests.into_iter().map(to_trial).collect());

    if conclusion.has_failed() || !filters.iter().any(|filter| filter == EVERY_COMMAND) {
        return conclusion.exit_code();
    }
    let coverage = Trial::test("every_command_that_changes_a_cluster_has_run", move || {
        check_command_coverage(&command_logs)
    });
    libtest_mimic::run(&options.libtest, vec![coverage]).exit_code()
}

/// Returns the tests that the filters select.
fn select_tests(
    mut tests: Vec<LabTest>,
    filters: &[String],
    options: &RunnerOptions,
) -> Vec<LabTest> {
    if filters.is_empty() {
        tests.retain(|test| options.pending || options.libtest.list || test.name == DEFAULT_GROUP);
        return tests;
    }

    // `cargo test NAME` passes its filter to every test program, so only a recorded run rejects an
    // unknown name.
    for filter in filters.iter().filter(|_| options.record) {
        let is_known = tests.iter().any(|test| {
            test.scenarios.iter().any(|(scenario, _)| test.group.selects(filter, scenario))
        });
        assert!(
            is_known,
            "there is no lab test {filter}: `cargo test --test lab -- --list` lists them"
        );
    }
    tests
        .into_iter()
        .filter_map(|test| test.select(filters, worker::existing_lab().is_some()))
        .collect()
}

/// Orders the tests so that both labs stay busy: the longest first, and the timed ones last. With
/// `only_pending`, removes the tests that have passed on the current code, and gives precedence to
/// those with the oldest pass.
fn schedule_tests(tests: &mut Vec<LabTest>, results: &ResultsFile, only_pending: bool) {
    let latest = results.read();
    tests.sort_by_key(|test| (test.group.is_timed, Reverse(latest[&test.name].seconds)));

    if only_pending {
        tests.retain(|test| !results.has_passed_on_current_code(&latest[&test.name]));
        tests.sort_by_key(|test| {
            (latest[&test.name].result == TestOutcome::Passed).then_some(&latest[&test.name].date)
        });
    }
}

impl TestRun {
    /// Runs a test as soon as the host is free for it, and records its result.
    fn run_test(&self, test: &LabTest) -> Result<Completion, Failed> {
        if let Some(variable) =
            test.group.required_variable.filter(|variable| worker::env_value(variable).is_none())
        {
            let reason = format!("{variable} is not set: see docs/develop/lab-tests.md");
            return if self.has_filters {
                Err(reason.into())
            } else {
                Ok(Completion::ignored_with(reason))
            };
        }

        let _exclusive =
            test.group.is_timed.then(|| self.host.write().unwrap_or_else(PoisonError::into_inner));
        let _shared = (!test.group.is_timed)
            .then(|| self.host.read().unwrap_or_else(PoisonError::into_inner));
        if worker::is_past_deadline() {
            return Ok(Completion::ignored_with("not started before MFSCTL_TEST_UNTIL"));
        }

        let begin = Instant::now();
        let status = self.worker_command(test)?.status()?;
        if status.code() == Some(worker::OUT_OF_TIME.into()) {
            return Ok(Completion::ignored_with("not finished before MFSCTL_TEST_UNTIL"));
        }

        if let Some(commit) = self.commit.clone().filter(|_| !test.is_partial) {
            self.results.record(TestResult {
                test: test.name.clone(),
                result: if status.success() { TestOutcome::Passed } else { TestOutcome::Failed },
                commit,
                date: jiff::Timestamp::now().strftime("%F").to_string(),
                seconds: Some(begin.elapsed().as_secs()),
            });
        }
        if status.success() {
            Ok(Completion::Completed)
        } else {
            Err(fs::read_to_string(log_path(test, "log"))?.into())
        }
    }

    /// Empties the logs of a test, and returns the command that runs it. A process of its own keeps
    /// its output apart from the other lab's.
    fn worker_command(&self, test: &LabTest) -> std::io::Result<Command> {
        fs::create_dir_all(worker::log_dir())?;
        let log = File::create(log_path(test, "log"))?;
        File::create(log_path(test, "commands"))?;

        // This path stays valid when a build replaces the test program.
        let mut command = Command::new("/proc/self/exe");
        command
            .args(std::env::args_os().skip(1))
            .args(["--worker", &test.name])
            .env(COMMAND_LOG_ENV_VAR, log_path(test, "commands"));
        if self.captures_output {
            command.stdout(log.try_clone()?).stderr(log);
        }
        // A recorded result stands for the group's usual kernel.
        if self.commit.is_some() && test.group.required_variable != Some(KERNEL_ENV_VAR) {
            command.env_remove(KERNEL_ENV_VAR);
        }
        Ok(command)
    }
}

fn log_path(test: &LabTest, extension: &str) -> PathBuf {
    worker::log_dir().join(&test.lab_name).with_extension(extension)
}

/// Fails if a command that changes a cluster is in none of these logs.
fn check_command_coverage(command_logs: &[PathBuf]) -> Result<(), Failed> {
    let command_lines =
        command_logs.iter().map(fs::read_to_string).collect::<Result<String, _>>()?;
    let untested = command_coverage::untested_commands(&command_lines);

    if untested.is_empty() {
        Ok(())
    } else {
        Err(format!("no group of {EVERY_COMMAND} has run {untested:?}").into())
    }
}
