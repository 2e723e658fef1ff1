//! Tests that the screen is calm when all is well.

use regex::Regex;

use super::run_command;
use super::scripting::{COMMAND_LINES, accepts, run};

/// What no successful command may print without `-v`: alarms, keepalived's names for its states,
/// rows of passed checks, and the table of timings.
const NOISE: &str = r"NOT healthy|requested role\W+(master|backup|fault)|┆ ok +┆.*┆.*│|^Timings";

#[test]
fn successful_commands_print_no_noise() {
    let noise = Regex::new(NOISE).unwrap();
    let mut failures = String::new();
    let mut successful_count = 0;
    for line in COMMAND_LINES.split("; ") {
        let confirmed = Some(format!("{line} --yes")).filter(|line| accepts(line));
        let transcript = run(confirmed.as_deref().unwrap_or(line));
        if !transcript.starts_with("exit 0\n") {
            continue;
        }

        successful_count += 1;
        let (screen, _) = transcript.split_once("--- sent").unwrap();
        for noisy in screen.lines().filter(|printed| noise.is_match(printed)) {
            failures += &format!("{line}: {noisy}\n");
        }
    }

    assert!(failures.is_empty(), "{failures}");
    assert!(successful_count > 15, "only {successful_count} commands succeeded");
}

#[test]
fn a_verbose_switchover_has_the_tables() {
    let transcript = run_command("switchover --yes -v");
    for part in ["│ one-active", "│ target-is-active", "\nTimings\n", "m2 serves instead of m1"]
    {
        assert!(transcript.contains(part), "{part}:\n{transcript}");
    }
}
