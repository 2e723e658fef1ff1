//! Tests the bookkeeping of `scripts/release-check` in a small repository. `make` is a stub that records its calls.

mod lab_bookkeeping;

use std::fs::{self, Permissions};
use std::os::unix::fs::PermissionsExt;
use std::process::Command;

/// Runs `$DURING_SIMULATION` as the check `simulate`.
const MAKE_STUB: &str = r#"echo "$*${MFSCTL_LAB_KERNEL-}${MFSCTL_TEST_UNTIL-}" >>../calls
[ "$*" != "simulate RUNS=1000000" ] || eval "${DURING_SIMULATION-}""#;
const ALL_CALLS: [&str; 8] = [
    "lint",
    "test",
    "simulate RUNS=1000000",
    "simulate UPGRADE=1 RUNS=300000",
    "test-lab LAB=every-command",
    "test-lab LAB=main-faults",
    "test-lab LAB=upgrade-from-9266a11f",
    "dist",
];

struct Checkout(tempfile::TempDir);

impl Checkout {
    fn new() -> Self {
        let dir = tempfile::tempdir().unwrap();
        fs::create_dir_all(dir.path().join("tree/scripts")).unwrap();
        fs::copy("scripts/release-check", dir.path().join("tree/scripts/release-check")).unwrap();
        fs::write(dir.path().join("make"), format!("#!/bin/sh\n{MAKE_STUB}\n")).unwrap();
        fs::set_permissions(dir.path().join("make"), Permissions::from_mode(0o755)).unwrap();
        let checkout = Self(dir);
        checkout.commit("git init -q && git config user.name test && git config user.email test@example.org");
        checkout
    }

    /// Runs a shell line in the repository, and asserts its exit code and its calls of `make`. Returns the output with single spaces.
    #[track_caller]
    fn assert_run(&self, line: &str, exit_code: i32, calls: &[&str]) -> String {
        let dir = self.0.path();
        fs::write(dir.join("calls"), "").unwrap();
        let mut shell = Command::new("sh");
        shell.args(["-c", line]).current_dir(dir.join("tree"));
        let output = shell.env_clear().env("HOME", dir).env("PATH", format!("{}:/usr/bin:/bin", dir.display())).output().unwrap();
        let text = String::from_utf8([output.stdout, output.stderr].concat()).unwrap();
        assert_eq!(output.status.code(), Some(exit_code), "{text}");
        assert_eq!(fs::read_to_string(dir.join("calls")).unwrap().lines().collect::<Vec<_>>(), calls, "{text}");
        text.split_whitespace().collect::<Vec<_>>().join(" ")
    }

    fn commit(&self, edit: &str) {
        self.assert_run(&format!("{edit} && git add . && git commit -qm edit"), 0, &[]);
    }
}

#[test]
fn results_survive_a_change_of_the_docs_but_not_of_the_code() {
    let checkout = Checkout::new();
    assert!(checkout.assert_run("scripts/release-check", 0, &ALL_CALLS).contains("8 of 8 checks have passed"));
    checkout.commit("mkdir -p docs tests/lab && touch tests/lab/results.csv README.md docs/figure.svg");
    checkout.assert_run("scripts/release-check", 0, &[]);
    checkout.commit("touch tests/expected.md");
    assert!(checkout.assert_run("scripts/release-check --table", 1, &[]).contains("0 of 8 checks have passed"));
    checkout.assert_run("scripts/release-check", 0, &ALL_CALLS);
}

#[test]
fn a_failed_check_is_repeated_and_stays_on_record() {
    let checkout = Checkout::new();
    checkout.assert_run("DURING_SIMULATION=false scripts/release-check", 1, &ALL_CALLS);
    let table = checkout.assert_run("scripts/release-check", 0, &ALL_CALLS[2..3]);
    assert!(regex::Regex::new(r"simulate passed \d+ 1 simulate-upgrade").unwrap().is_match(&table), "{table}");
}

#[test]
fn an_interrupted_run_continues_with_the_interrupted_check() {
    let checkout = Checkout::new();
    checkout.assert_run("DURING_SIMULATION='kill -TERM $PPID $$' scripts/release-check", 130, &ALL_CALLS[..3]);
    assert!(checkout.assert_run("scripts/release-check --table", 1, &[]).contains("simulate not run"));
    checkout.assert_run("scripts/release-check", 0, &ALL_CALLS[2..]);
}

#[test]
fn uncommitted_code_gets_no_result() {
    let checkout = Checkout::new();
    checkout.assert_run("DURING_SIMULATION='touch new.rs' scripts/release-check", 2, &ALL_CALLS[..3]);
    assert!(checkout.assert_run("scripts/release-check", 2, &[]).contains("new.rs"));
    checkout.assert_run("rm new.rs && scripts/release-check", 0, &ALL_CALLS[2..]);
}

#[test]
fn the_environment_cannot_shorten_a_check_or_change_its_kernel() {
    let line = "MFSCTL_TEST_UNTIL=1 MFSCTL_LAB_KERNEL=/kernel scripts/release-check main-faults";
    let table = Checkout::new().assert_run(line, 1, &["test-lab LAB=main-faults"]);
    assert!(table.contains("upgrade not run") && table.contains("1 of 8"), "{table}");
}

#[test]
fn checks_that_pass_too_slowly_fail_the_release_check() {
    let checkout = Checkout::new();
    checkout.assert_run("scripts/release-check", 0, &ALL_CALLS);

    let slow_down = "echo passed 9001 | tee ~/.local/state/mfsctl/release-check/*/dist.attempts";
    let table = checkout.assert_run(&format!("{slow_down} && scripts/release-check --table"), 1, &[]);
    assert!(table.contains("8 of 8") && table.contains("151 of at most 150 minutes"), "{table}");
}

#[test]
fn unknown_checks_and_concurrent_runs_are_refused() {
    let checkout = Checkout::new();
    assert!(checkout.assert_run("scripts/release-check lint main-fault", 2, &[]).contains("unknown check main-fault"));
    let line = "DURING_SIMULATION='scripts/release-check lint 2>../refusal' scripts/release-check simulate; cat ../refusal";
    assert!(checkout.assert_run(line, 0, &ALL_CALLS[2..3]).contains("another release check is running"));
}
