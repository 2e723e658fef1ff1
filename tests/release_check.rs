//! Tests the bookkeeping of `scripts/release-check` in a small repository. `make` is a stub that
//! records its calls.

mod lab_bookkeeping;

use std::fs;
use std::process::Command;

/// Runs `$DURING_TEST` as the check `test`, and `$DURING_SIMULATION` as the check `simulate`.
const MAKE_STUB: &str = r#"echo "$*${MFSCTL_LAB_KERNEL-}${MFSCTL_TEST_UNTIL-}" >>../calls
[ "$*" != test ] || eval "${DURING_TEST-}"
[ "$*" != "simulate RUNS=1000000" ] || eval "${DURING_SIMULATION-}""#;
const SIMULATION_CALL: &str = "simulate RUNS=1000000";
const ALL_CALLS: [&str; 11] = [
    "lint",
    "test",
    "test-lab LAB=every-command",
    "test-lab LAB=main-faults",
    "test-lab LAB=memory-faults::single_faults_lose_nothing_with_a_cold_standby",
    "test-lab LAB=convert",
    "test-lab LAB=upgrade-from-b4481836",
    "dist",
    "static-build",
    SIMULATION_CALL,
    "simulate UPGRADE=1 RUNS=300000",
];
/// Waits until the other check has created `../started`.
const WAIT_FOR_START: &str = "timeout 120 sh -c \"until [ -s ../started ]; do sleep 0.1; done\"";

struct Checkout(tempfile::TempDir);

impl Checkout {
    fn new() -> Self {
        let dir = tempfile::tempdir().unwrap();
        fs::create_dir_all(dir.path().join("tree/scripts")).unwrap();
        let script = dir.path().join("tree/scripts/release-check");
        let original = which::which("scripts/release-check").expect("it must be executable");
        fs::copy(original, &script).unwrap();
        test_executable::make_executable(script);
        fs::write(dir.path().join("make"), format!("#!/bin/sh\n{MAKE_STUB}\n")).unwrap();
        test_executable::make_executable(dir.path().join("make"));
        let checkout = Self(dir);
        checkout.commit(
            "git init -q && git config user.name test && git config user.email test@example.org",
        );
        checkout
    }

    /// Runs a shell line in the repository, and asserts its exit code and its calls of `make`.
    /// Returns the output with single spaces.
    #[track_caller]
    fn assert_run(&self, line: &str, exit_code: i32, calls: &[&str]) -> String {
        let dir = self.0.path();
        fs::write(dir.join("calls"), "").unwrap();
        let mut shell = Command::new("sh");
        shell.args(["-c", line]).current_dir(dir.join("tree"));
        let output = shell
            .env_clear()
            .env("HOME", dir)
            .env("PATH", format!("{}:/usr/bin:/bin", dir.display()))
            .output()
            .unwrap();
        let text = String::from_utf8([output.stdout, output.stderr].concat()).unwrap();
        assert_eq!(output.status.code(), Some(exit_code), "{text}");

        // The background checks run at any time, so they are listed last.
        let log = fs::read_to_string(dir.join("calls")).unwrap();
        let mut actual_calls: Vec<&str> = log.lines().collect();
        actual_calls.sort_by_key(|call| ALL_CALLS[8..].contains(call));
        assert_eq!(actual_calls, calls, "{text}");
        text.split_whitespace().collect::<Vec<_>>().join(" ")
    }

    fn commit(&self, edit: &str) {
        self.assert_run(&format!("{edit} && git add . && git commit -qm edit"), 0, &[]);
    }
}

#[test]
fn results_survive_a_change_of_the_docs_but_not_of_the_code() {
    let checkout = Checkout::new();
    assert!(
        checkout
            .assert_run("scripts/release-check", 0, &ALL_CALLS)
            .contains("11 of 11 checks have passed")
    );

    checkout
        .commit("mkdir -p docs tests/lab && touch tests/lab/results.csv README.md docs/figure.svg");
    checkout.assert_run("scripts/release-check", 0, &[]);
    checkout.commit("touch tests/expected.md");
    assert!(
        checkout
            .assert_run("scripts/release-check --table", 1, &[])
            .contains("0 of 11 checks have passed")
    );
    checkout.assert_run("scripts/release-check", 0, &ALL_CALLS);
}

#[test]
fn a_failed_check_is_repeated_and_stays_on_record() {
    let checkout = Checkout::new();
    checkout.assert_run("DURING_SIMULATION=false scripts/release-check", 1, &ALL_CALLS);
    let table = checkout.assert_run("scripts/release-check", 0, &[SIMULATION_CALL]);
    assert!(
        regex::Regex::new(r"simulate passed \d+ 1 simulate-upgrade").unwrap().is_match(&table),
        "{table}"
    );
}

#[test]
fn an_interrupted_run_continues_with_the_interrupted_checks() {
    let checkout = Checkout::new();
    let checks = format!(
        "DURING_SIMULATION='echo >../started; sleep 120' DURING_TEST='{WAIT_FOR_START}; kill -TERM \
         $PPID $$'"
    );
    checkout.assert_run(
        &format!("{checks} scripts/release-check"),
        130,
        &["lint", "test", "static-build", SIMULATION_CALL],
    );

    let table = checkout.assert_run("scripts/release-check --table", 1, &[]);
    assert!(table.contains("test not run") && table.contains("simulate not run"), "{table}");
    checkout.assert_run("scripts/release-check", 0, &[&ALL_CALLS[1..8], &ALL_CALLS[9..]].concat());
}

#[test]
fn simulations_run_beside_the_tests_at_idle_priority() {
    let checks = format!(
        "DURING_SIMULATION='chrt --pid $$ >../started' DURING_TEST='{WAIT_FOR_START} && grep \
         SCHED_IDLE ../started'"
    );
    Checkout::new().assert_run(&format!("{checks} scripts/release-check"), 0, &ALL_CALLS);
}

#[test]
fn uncommitted_code_gets_no_result() {
    for (variable, check, call) in
        [("DURING_TEST", "test", "test"), ("DURING_SIMULATION", "simulate", SIMULATION_CALL)]
    {
        let checkout = Checkout::new();
        checkout.assert_run(
            &format!("{variable}='touch new.rs' scripts/release-check {check}"),
            2,
            &[call],
        );
        assert!(checkout.assert_run("scripts/release-check", 2, &[]).contains("new.rs"));
        checkout.assert_run("rm new.rs && scripts/release-check", 0, &ALL_CALLS);
    }
}

#[test]
fn the_environment_cannot_shorten_a_check_or_change_its_kernel() {
    let line = "MFSCTL_TEST_UNTIL=1 MFSCTL_LAB_KERNEL=/kernel scripts/release-check main-faults";
    let table = Checkout::new().assert_run(line, 1, &["test-lab LAB=main-faults"]);
    assert!(table.contains("upgrade not run") && table.contains("1 of 11"), "{table}");
}

#[test]
fn checks_that_pass_too_slowly_fail_the_release_check() {
    let checkout = Checkout::new();
    checkout.assert_run("scripts/release-check", 0, &ALL_CALLS);

    let slow_down = "echo passed 8000 | tee ~/.local/state/mfsctl/release-check/*/dist.attempts";
    let wait_longer = "printf '1000\\n1\\n' | tee ~/.local/state/mfsctl/release-check/*/waits";
    let table = checkout.assert_run(
        &format!("{slow_down} && {wait_longer} && scripts/release-check --table"),
        1,
        &[],
    );
    assert!(table.contains("11 of 11") && table.contains("151 of at most 150 minutes"), "{table}");
}

#[test]
fn unknown_checks_and_concurrent_runs_are_refused() {
    let checkout = Checkout::new();
    assert!(
        checkout
            .assert_run("scripts/release-check lint main-fault", 2, &[])
            .contains("unknown check main-fault")
    );
    let line = "DURING_SIMULATION='scripts/release-check lint 2>../refusal' scripts/release-check \
                simulate; cat ../refusal";
    assert!(
        checkout
            .assert_run(line, 0, &[SIMULATION_CALL])
            .contains("another release check is running")
    );
}
