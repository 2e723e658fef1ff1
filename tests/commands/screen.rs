//! Tests that the screen is calm when all is well.

use regex::Regex;

use super::run_command;

/// What no successful command may print without `-v`: alarms, keepalived's names for its states,
/// rows of passed checks, and the table of timings.
const NOISE: &str = r"NOT healthy|requested role\W+(master|backup|fault)|┆ ok +┆.*┆.*│|^Timings";

/// Commands that succeed on the in-memory nodes.
const SUCCESSFUL_COMMANDS: &[&str] = &[
    "provision --only names --yes",
    "switchover --yes",
    "failback --yes",
    "ok-to-stop c1",
    "stop --yes",
    "restart masters --yes",
    "grow --size 768MiB --yes",
    "node list",
];

#[test]
fn successful_commands_print_no_noise() {
    let noise = Regex::new(NOISE).unwrap();
    for line in SUCCESSFUL_COMMANDS {
        let transcript = run_command(line);
        let (screen, _) = transcript.split_once("--- sent").unwrap();

        let is_noisy = screen.lines().any(|printed| noise.is_match(printed));
        assert!(screen.starts_with("exit 0\n") && !is_noisy, "{line}:\n{screen}");
    }
}

#[test]
fn a_verbose_switchover_has_the_tables() {
    let transcript = run_command("switchover --yes -v");
    for part in ["│ one-active", "│ target-is-active", "\nTimings\n", "m2 serves instead of m1"]
    {
        assert!(transcript.contains(part), "{part}:\n{transcript}");
    }
}
