//! Tests the reference's promises about JSON and exit codes on every command. Start with
//! [`json_promises_hold_for_every_command`].

use serde_json::Value;

use super::scripting::{COMMAND_LINES, accepts, document_of, run, without_scenario};
use super::{cluster, run_command, run_command_in, run_command_on};
use crate::cli::flags::leaf_commands;

/// The commands that contact nodes, beyond those in [`COMMAND_LINES`].
const OTHER_CLUSTER_LINES: &str = "doctor; failover --force; restart; restore-meta --list; upgrade \
                                   drbd; exec -- true; ssh m1 -- true; logs; inventory recover m1 \
                                   --output new.yaml";
/// The commands that contact no node. The exporter cannot listen on that address, so it ends.
const LOCAL_LINES: &str = "inventory check; inventory show; inventory show --node m1; inventory \
                           schema; -i new.yaml inventory init; playbook list; playbook show \
                           upgrade; playbook check PLAYBOOK; doctor --list; doctor --explain \
                           vip-two; history; docs; docs install; completions bash; man .; version; \
                           exporter --listen 192.0.2.1:9426; drill --lab";
/// The subcommands of `lab`, which get a lab that does not exist. `up` fails before it boots.
const LAB_LINES: &str = "up --spare nowhere:/dev/ubdc; down; list; ssh m1; exec m1 true; crash m1; \
                         boot m1; reboot m1; cut m1; heal; console m1; fill m1 /; clock m1 +1s";

/// The commands whose documents were released as arrays.
const ARRAYS: [&str; 5] =
    ["playbook list", "doctor --list", "history", "lab list", "upgrade masters --dry-run"];

/// The `kind` of an error for each exit code.
const ERROR_KINDS: [&str; 8] =
    ["", "failed", "input", "refused", "incomplete", "locked", "rolled-back", "unknown"];

fn cluster_lines() -> impl Iterator<Item = &'static str> {
    COMMAND_LINES.split("; ").chain(OTHER_CLUSTER_LINES.split("; "))
}

fn all_lines() -> Vec<String> {
    let in_lab = |line: &str| {
        let (name, arguments) = line.split_once(' ').unwrap_or((line, ""));
        let place = "--name no-such-lab --state labs --cache labs";
        format!("lab {name} {place} {arguments}").trim_end().to_owned()
    };
    let playbook = concat!(env!("CARGO_MANIFEST_DIR"), "/playbooks/upgrade.yaml");
    let lines = cluster_lines().chain(LOCAL_LINES.split("; "));
    let lines = lines.map(|line| line.replace("PLAYBOOK", playbook));
    lines.chain(LAB_LINES.split("; ").map(in_lab)).collect()
}

/// Returns `line` with `flag` appended, or `None` if its command has no such flag.
fn with_flag(line: &str, flag: &str) -> Option<String> {
    let has_own_arguments = line.contains(" -- ") || line.starts_with("lab exec");
    Some(format!("{line} {flag}")).filter(|line| !has_own_arguments && accepts(line))
}

/// Returns `line` with a global option before the command.
fn with_option(line: &str, option: &str) -> String {
    let command = without_scenario(line);
    format!("{}{option} {command}", line.strip_suffix(command).unwrap())
}

fn exit_code(transcript: &str) -> usize {
    transcript.lines().next().unwrap().trim_start_matches("exit ").parse().unwrap()
}

fn stdout(transcript: &str) -> &str {
    transcript.split_once("\n\n").unwrap().1.split_once("\n--- said").unwrap().0
}

/// Returns the first promise that the transcript of a run with `--json` breaks.
fn find_broken_promise(line: &str, transcript: &str) -> Option<&'static str> {
    let command = without_scenario(line);
    let code = exit_code(transcript);
    let document = document_of(transcript);

    if command == "logs" {
        let is_log_line =
            |text| serde_json::from_str(text).is_ok_and(|v: Value| v["node"].is_string());
        return (!stdout(transcript).lines().all(is_log_line)).then_some("one object per line");
    }
    if command == "inventory schema" {
        return (!document["$schema"].is_string()).then_some("a JSON Schema");
    }
    if command.starts_with("ssh ") && code == 0 {
        return (!stdout(transcript).is_empty()).then_some("only the remote command's output");
    }
    if document.is_array() {
        return (!ARRAYS.iter().any(|name| command.starts_with(name))).then_some("an object");
    }

    let error = &document["error"];
    let prints_only_text = command.starts_with("docs") || command.starts_with("completions");
    let message = error["message"].as_str().unwrap_or_default();
    let promises = [
        ("one document", document.is_object()),
        ("the field format", document["format"] == 1),
        ("fields instead of text", document["text"].is_string() == prints_only_text),
        ("an error exactly if the command fails", error.is_object() == (code != 0)),
        ("the kind of the exit code", code == 0 || error["kind"] == ERROR_KINDS[code.min(7)]),
        ("a list of hints", code == 0 || error["hints"].is_array()),
        ("the error on stderr", code == 0 || transcript.contains(&format!("error: {message}"))),
    ];
    promises.into_iter().find(|(_, holds)| !holds).map(|(promise, _)| promise)
}

/// A new command fails this test until one of the tables has a line for it.
#[test]
fn json_promises_hold_for_every_command() {
    let lines = all_lines();
    for (name, command) in leaf_commands() {
        let runs_it = |line: &String| {
            let line = without_scenario(line).trim_start_matches("-i new.yaml ");
            format!("{line} ").starts_with(&format!("{name} "))
        };
        let is_internal = name.starts_with("lab ") && command.is_hide_set();
        assert!(is_internal || lines.iter().any(runs_it), "no line runs `{name}`");
    }

    let mut failures = String::new();
    for line in lines {
        let line =
            with_flag(&line, "--dry-run").or_else(|| with_flag(&line, "--yes")).unwrap_or(line);
        let table = run(&line);
        let json = run(&with_option(&line, "--json"));

        let has_same_code = exit_code(&table) == exit_code(&json);
        let broken = find_broken_promise(&line, &json);
        if let Some(promise) = broken.or((!has_same_code).then_some("the same exit code")) {
            failures += &format!("{line}: expected {promise}\n{json:.600}\n\n");
        }
    }
    assert!(failures.is_empty(), "{failures}");
}

#[test]
fn no_command_succeeds_or_is_partly_done_if_no_node_answers() {
    let documented_codes = [
        ("node list", 0),
        ("jobs list", 4),
        ("logs", 4),
        ("notify test", 4),
        ("maintenance show", 3),
        ("upgrade masters --dry-run", 1),
        ("support-bundle", 1),
        ("provision --only names --dry-run", 3),
        ("provision --only names --yes", 3),
    ];

    let mut failures = String::new();
    for line in cluster_lines().map(without_scenario) {
        let real_run = with_flag(line, "--yes").unwrap_or_else(|| line.to_owned());
        for line in with_flag(line, "--dry-run").into_iter().chain([real_run]) {
            let transcript = run(&format!("offline: {line}"));
            let code = exit_code(&transcript);
            let is_right = match documented_codes.iter().find(|(other, _)| *other == line) {
                Some((_, documented)) => code == *documented,
                None if line.starts_with("exec ") => code == 255,
                None => code == 1 || code == 3,
            };
            if !is_right {
                failures += &format!("{line}: {transcript:.600}\n\n");
            }
        }
    }
    assert!(failures.is_empty(), "{failures}");

    let without_clients = cluster::INVENTORY.replace("roles: [client]", "roles: [metalogger]");
    for line in ["offline: client list", "offline: tenant list"] {
        let transcript = run_command_on(&without_clients, line);
        assert_eq!(exit_code(&transcript), 1, "{transcript}");
    }
}

#[test]
fn detailed_exitcode_tells_whether_a_dry_run_has_found_changes() {
    let without_changes = ["failback", "adopt", "restore-meta"];

    let mut failures = String::new();
    let mut drift_count = 0;
    for line in cluster_lines() {
        let Some(dry_run) = with_flag(line, "--dry-run") else { continue };
        let plain = run(&dry_run);
        let detailed = run(&format!("{dry_run} --detailed-exitcode"));

        let expected = match exit_code(&plain) {
            0 if !without_changes.contains(&line) => 8,
            code => code,
        };
        drift_count += usize::from(expected == 8);
        if exit_code(&detailed) != expected || stdout(&detailed) != stdout(&plain) {
            failures += &format!("{line}: expected {expected}: {detailed:.600}\n\n");
        }
    }
    assert!(failures.is_empty(), "{failures}");
    assert!(drift_count > 10, "only {drift_count} dry runs have found changes");
}

#[test]
fn drift_is_neither_an_error_nor_claimed_for_unknown_nodes() {
    let check = "provision --dry-run --detailed-exitcode --json --only";

    let drifted = run_command(&format!("{check} names"));
    assert_eq!(exit_code(&drifted), 8, "{drifted}");
    assert_eq!(document_of(&drifted)["error"], Value::Null, "{drifted}");

    let converged = run_command(&format!("{check} drbd --limit k1"));
    assert_eq!(exit_code(&converged), 0, "{converged}");

    let inventory = format!("{}{}", cluster::INVENTORY, cluster::DEAD_CHUNKSERVER);
    let unknown = run_command_on(&inventory, &format!("{check} names"));
    assert_eq!(exit_code(&unknown), 4, "{unknown}");

    for line in ["provision --yes --detailed-exitcode", "status --detailed-exitcode"] {
        let refused = run_command(line);
        assert_eq!(exit_code(&refused), 2, "{refused}");
        assert!(refused.ends_with("--- sent\n"), "{refused}");
    }
}

#[test]
fn a_quiet_backup_warns_if_the_earlier_backups_are_gone() {
    let home = tempfile::tempdir().unwrap();
    let back_up =
        || run_command_in(home.path(), cluster::INVENTORY, "backup-meta --to usb --quiet");
    let warning = "warning: the earlier backups are no longer in";
    assert!(!back_up().contains(warning));

    let last = mfsctl::archive::LastBackup {
        path: home.path().canonicalize().unwrap().join("usb/fake-20261123T221500Z"),
        time: "2026-11-23T22:15:00Z".to_owned(),
        node: "m1".to_owned(),
        version: 4711,
        degraded: Vec::new(),
    };
    let state_dir = home.path().join(".local/state/mfsctl");
    mfsctl::archive::record_last_backup(&state_dir, "fake", &last).unwrap();

    let transcript = back_up();
    assert!(transcript.contains(warning), "{transcript}");
}
