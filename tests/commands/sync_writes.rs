//! Tests how `provision` applies `chunkservers.sync_writes` to running chunkservers.
//! [`simulate_chunk_commit`] adds the library to the fake cluster.

use std::collections::BTreeMap;
use std::sync::{Arc, Mutex};

use remote::fake::{FakeHost, FakeReply, fake_output};
use remote::{CommandExit, CommandRequest};

use super::cluster::INVENTORY;
use super::{run_command, run_command_on};

const PROVISION: &str = "provision --only chunkservers,durable-writes";
const ACTIVE: &str = "state=active\npid=7\nlibrary=outdated\nrecovering=0\nacknowledgements=0\n\
                      flushes=0\nflush_microseconds=0\nflush_errors=0\n";
const INACTIVE: &str = "state=inactive\n";
const WAY_OUT: &str = "`mfsctl restart chunkservers --unsafe chunkservers`";

/// What `chunk-commit status` prints on each node. A node without an entry has the library.
#[derive(Clone, Default)]
pub struct LibraryStates(Arc<Mutex<BTreeMap<&'static str, &'static str>>>);

impl LibraryStates {
    pub fn status_of(&self, node: &str) -> &'static str {
        self.0.lock().unwrap().get(node).copied().unwrap_or(ACTIVE)
    }

    fn set(&self, node: &'static str, status: &'static str) {
        self.0.lock().unwrap().insert(node, status);
    }
}

/// Makes a restart of the chunkserver on `host` change its state. It begins without the library,
/// and `variant` is one of:
/// - `on`: it begins with the library instead, and loses it;
/// - `single`, also after `on`: the chunks have only one replica;
/// - `incompatible`: the trial fails on `c3`;
/// - `unloadable`: the trial passes, but a restart does not load the library;
/// - `lost`: `c1` does not come back.
pub fn simulate_chunk_commit(
    host: &FakeHost,
    node: &'static str,
    variant: &str,
    states: &LibraryStates,
) {
    let mentions = |text: &'static str| {
        move |request: &CommandRequest| request.argv.iter().any(|word| word.contains(text))
    };
    let (before, after) = match variant {
        "on" => (ACTIVE, INACTIVE),
        "unloadable" => (INACTIVE, INACTIVE),
        _ => (INACTIVE, ACTIVE),
    };
    states.set(node, before);

    if (variant, node) == ("incompatible", "c3") {
        host.on(mentions("chunk-commit trial"), FakeReply::exit(1, "the reason"));
    }

    let states = states.clone();
    let exit_code = i32::from((variant, node) == ("lost", "c1"));
    let restart = move |_: &CommandRequest| {
        states.set(node, after);
        fake_output(CommandExit::Code(exit_code), Vec::new(), Vec::new())
    };
    let is_restart = move |request: &CommandRequest| {
        request.argv.join(" ").contains("moosefs-chunkserver.service restart")
    };
    host.on(is_restart, FakeReply::from_fn(restart));
}

/// Asserts the exit status of a transcript, and returns the node of each restart.
#[track_caller]
fn restarted_nodes(transcript: &str, status: u8) -> Vec<&str> {
    assert!(transcript.starts_with(&format!("exit {status}\n")), "{transcript}");
    let sent = transcript.split_once("--- sent\n").unwrap().1;
    let restarts = sent.lines().filter(|line| line.contains("moosefs-chunkserver.service restart"));
    restarts.map(|line| line.split_once(':').unwrap().0).collect()
}

#[test]
fn each_chunkserver_without_the_library_restarts_once() {
    let transcript = run_command(&format!("library: {PROVISION} --yes"));

    assert_eq!(restarted_nodes(&transcript, 0), ["c1", "c2", "c3"]);
    assert!(!transcript.contains(WAY_OUT), "{transcript}");
}

#[test]
fn the_dry_run_shows_the_restarts() {
    let transcript = run_command(&format!("library: {PROVISION} --dry-run -v"));

    assert_eq!(restarted_nodes(&transcript, 0), [""; 0]);
    assert!(transcript.contains("restart moosefs-chunkserver with durable writes"), "{transcript}");
    assert!(transcript.contains("writes may stall"), "{transcript}");
}

#[test]
fn nothing_restarts_for_an_outdated_library_or_outside_the_selection() {
    for command_line in [
        format!("{PROVISION} --yes"),
        "library: provision --only chunkservers --yes".to_owned(),
        // The units would not load the library.
        "library: provision --only durable-writes --yes".to_owned(),
    ] {
        assert_eq!(restarted_nodes(&run_command(&command_line), 0), [""; 0], "{command_line}");
    }

    let limited = run_command(&format!("library: {PROVISION} --yes --limit c2"));
    assert_eq!(restarted_nodes(&limited, 0), ["c2"]);
}

#[test]
fn turning_it_off_restarts_too() {
    let inventory = INVENTORY.replace("chunkservers: {", "chunkservers: {sync_writes: no, ");

    let transcript = run_command_on(&inventory, &format!("library on: {PROVISION} --yes"));

    assert_eq!(restarted_nodes(&transcript, 0), ["c1", "c2", "c3"]);
}

#[test]
fn an_unsafe_restart_is_left_to_the_operator_and_is_no_work() {
    let transcript = run_command(&format!("library single: {PROVISION} --yes"));
    assert_eq!(restarted_nodes(&transcript, 0), [""; 0]);
    assert!(transcript.contains(WAY_OUT), "{transcript}");

    // Here the units already have the setting, as after that run.
    let inventory = INVENTORY.replace("chunkservers: {", "chunkservers: {sync_writes: no, ");
    for flags in ["--yes", "--dry-run --detailed-exitcode"] {
        let command_line = format!("library on single: provision --only durable-writes {flags}");
        let again = run_command_on(&inventory, &command_line);
        assert_eq!(restarted_nodes(&again, 0), [""; 0]);
        assert!(again.contains("nothing to do") && again.contains(WAY_OUT), "{again}");
    }
}

#[test]
fn a_failed_trial_on_one_node_prevents_every_restart() {
    let transcript = run_command(&format!("library incompatible: {PROVISION} --yes"));

    assert_eq!(restarted_nodes(&transcript, 4), [""; 0]);
    assert!(transcript.contains("the reason"), "{transcript}");
}

#[test]
fn the_restarts_end_at_the_first_one_that_fails() {
    for variant in ["unloadable", "lost"] {
        let transcript = run_command(&format!("library {variant}: {PROVISION} --yes"));
        assert_eq!(restarted_nodes(&transcript, 4), ["c1"], "{variant}");
    }
}
