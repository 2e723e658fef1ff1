//! Tests `mfsctl reboot` against the fake cluster. [`simulate_reboots`] adds the behaviour of nodes
//! that reboot.

use std::sync::atomic::{AtomicU32, Ordering};
use std::sync::{Arc, Mutex};

use remote::fake::{FakeHost, FakeReply, fake_output};
use remote::{CommandExit, CommandRequest};

use super::run_command;

/// Makes `host` answer the commands of a rolling reboot. Only `l1` needs a reboot, and the hook
/// `false` fails. `variant` is one of:
/// - `no-drbd`: the next kernel has no DRBD module;
/// - `local`: mfsctl runs on this node;
/// - `interrupted`: an earlier run has finished `k1` and rebooted `l1`, and has recorded the latter
///   only on `m2`;
/// - `damaged`: the record of an earlier run is not valid.
pub fn simulate_reboots(host: &FakeHost, node: &'static str, variant: &str) {
    let mentions = |text: &'static str| {
        move |request: &CommandRequest| request.argv.iter().any(|word| word.contains(text))
    };
    let print = |text: String| fake_output(CommandExit::Code(0), text.into_bytes(), Vec::new());
    let boot_count = Arc::new(AtomicU32::new(1));
    let current_boot = Arc::clone(&boot_count);
    let drbd = if variant == "no-drbd" { "" } else { "8.4.11" };
    let own_id = (variant == "local")
        .then(|| std::fs::read_to_string(mfsctl::fact::boot::BOOT_ID_FILE).unwrap());
    let print_boot_facts = move |_: &CommandRequest| {
        let id = own_id.clone().unwrap_or_else(|| current_boot.load(Ordering::Relaxed).to_string());
        print(format!(
            "id={id}\nnext=6.1\ndrbd={drbd}\nreason={}\n",
            if node == "l1" { "a package has requested it" } else { "" }
        ))
    };
    host.on(mentions("mfsctl-boot"), FakeReply::from_fn(print_boot_facts));
    host.on(
        mentions("systemctl reboot"),
        FakeReply::from_fn(move |_| print(boot_count.fetch_add(1, Ordering::Relaxed).to_string())),
    );
    host.on(
        |request| request.argv.last().is_some_and(|hook| hook == "false"),
        FakeReply::exit(1, "the hook has failed"),
    );

    let (revision, phase) =
        if node == "m2" { (7, r#"{"reboot":"0"}"#) } else { (6, r#""prepare""#) };
    let record = Arc::new(Mutex::new(match variant {
        "interrupted" => format!(
            r#"{{"revision":{revision},"started_at":0,"nodes":["k1","l1","m2"],"finished":["k1"],"current":["l1",{phase}],"hook_flags":["--before","--after"],"known_problems":{KNOWN_PROBLEMS}}}"#
        ),
        "damaged" => "{".to_owned(),
        _ => String::new(),
    }));
    let access_record = move |request: &CommandRequest| {
        let mut record = record.lock().unwrap();
        if !mentions("read-progress")(request) {
            *record = String::from_utf8(request.stdin.clone()).unwrap();
        }
        print(record.clone())
    };
    host.on(mentions("-progress"), FakeReply::from_fn(access_record));
}

/// The warnings that the fake cluster always has.
const KNOWN_PROBLEMS: &str = r#"[["disk-unused","c1"],["disk-unused","c2"],["disk-unused","c3"],["master-at-boot","m1"],["master-at-boot","m2"]]"#;

/// Runs a command, asserts its exit status and a part of its output, and returns the steps that it
/// has announced.
#[track_caller]
fn announced_steps(command_line: &str, status: u8, message: &str) -> Vec<String> {
    let transcript = run_command(command_line);
    assert!(
        transcript.starts_with(&format!("exit {status}\n")) && transcript.contains(message),
        "{transcript}"
    );
    let has_changed = transcript.contains("save-progress");
    assert!(matches!(status, 0 | 4) || !has_changed, "{transcript}");
    assert_eq!(transcript.contains("remove-progress"), status == 0 && has_changed, "{transcript}");
    let step =
        regex::Regex::new(r"(?m)^(\w+): (?:running the )?(--before|--after|rebooting|switching)")
            .unwrap();
    step.captures_iter(&transcript).map(|found| format!("{} {}", &found[1], &found[2])).collect()
}

#[test]
fn the_default_plan_has_all_servers_with_the_active_master_last() {
    let plan = "  c1: reboot\n  c2: reboot\n  c3: reboot\n  l1: reboot\n  m2: reboot\n  m1: switch \
                over to m2, reboot\n\
                warning: l1 is the only";
    assert_eq!(announced_steps("reboot: reboot --dry-run --accept chunks-lost", 0, plan), [""; 0]);
}

#[test]
fn the_active_master_is_switched_over_before_its_update() {
    assert_eq!(
        announced_steps(
            "reboot: reboot masters --yes --before true --after true --wait 1m",
            0,
            "done: "
        ),
        [
            "m2 --before",
            "m2 rebooting",
            "m2 --after",
            "m1 switching",
            "m1 --before",
            "m1 rebooting",
            "m1 --after"
        ]
    );
}

#[test]
fn if_needed_skips_reboots_and_the_switchover_but_not_an_update() {
    assert_eq!(announced_steps("reboot: reboot masters --if-needed", 0, "nothing to do"), [""; 0]);
    assert_eq!(
        announced_steps("reboot: reboot masters l1 --if-needed --yes --after true", 0, "done: "),
        ["l1 rebooting", "l1 --after"]
    );
    assert_eq!(
        announced_steps(
            "reboot: reboot m2 --if-needed --yes --before true --after true",
            0,
            "done: "
        ),
        ["m2 --before", "m2 --after"]
    );
}

#[test]
fn the_first_failure_stops_the_run() {
    assert_eq!(
        announced_steps("reboot: reboot l1 m2 --yes --before false", 4, "the hook has failed"),
        ["l1 --before"]
    );
    assert_eq!(
        announced_steps("reboot: reboot l1 m2 --yes --after false", 4, "not finished: l1, m2"),
        ["l1 rebooting", "l1 --after"]
    );
    assert_eq!(
        announced_steps(
            "reboot no-drbd: reboot masters --yes --before true",
            4,
            "has no DRBD module"
        ),
        ["m2 --before"]
    );
}

#[test]
fn an_interrupted_run_continues_from_the_newer_record_and_repeats_no_reboot() {
    assert_eq!(
        announced_steps(
            "reboot interrupted: reboot k1 l1 m2 --yes --before true --after true --wait 1m",
            0,
            "1 of 3 nodes finished"
        ),
        ["l1 --after", "m2 --before", "m2 rebooting", "m2 --after"]
    );
}

#[test]
fn a_run_that_cannot_begin_changes_nothing() {
    for (command_line, status, message) in [
        ("reboot: reboot l1", 3, "no terminal to ask on"),
        ("reboot: reboot l1 --yes --accept witnesses", 2, "cannot be skipped"),
        (
            "reboot no-drbd: reboot l1 masters --yes",
            3,
            "m2 would boot kernel 6.1, which has no DRBD module",
        ),
        ("reboot local: reboot l1 --yes", 3, "mfsctl is running on l1"),
        ("reboot interrupted: reboot l1 --yes", 3, "`mfsctl reboot k1 l1 m2`"),
        ("reboot interrupted: reboot k1 l1 m2 --yes --after true", 3, "was started with --before"),
        ("reboot damaged: reboot l1 --yes", 1, "`mfsctl reboot --forget`"),
    ] {
        assert_eq!(announced_steps(command_line, status, message), [""; 0]);
    }
}
