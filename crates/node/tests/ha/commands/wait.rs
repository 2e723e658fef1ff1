//! Tests `mfs-ha await`: which conditions make up each state, and when it gives up.

use std::time::Duration;

use super::{assert_succeeds, with_fake_mfsmaster};
use crate::ha::sandbox::{MasterSandbox, lossy_text};

/// Runs `mfs-ha await STATE SECONDS`, and returns its exit status and its trimmed output.
fn run_await(node: &MasterSandbox, state: &str, seconds: &str) -> (i32, String) {
    let out = node.run_ha(&["await", state, seconds]);
    (out.status.code().unwrap(), lossy_text(&out.stdout).trim().to_owned())
}

/// Returns the states for which `mfs-ha await` succeeds at once.
fn reached_states(node: &MasterSandbox) -> Vec<&'static str> {
    ["elected", "primary", "serving", "standby", "down"]
        .into_iter()
        .filter(|state| run_await(node, state, "0").0 == 0)
        .collect()
}

#[test]
fn each_state_requires_all_of_its_conditions() {
    let node = MasterSandbox::without_witnesses("node1");
    assert_eq!(reached_states(&node), ["standby"]);
    assert_eq!(
        run_await(&node, "primary", "0"),
        (1, "not primary: requested role none, Secondary, Connected, UpToDate/UpToDate".into())
    );
    assert_succeeds(&node, &["stay-down", "0"]);
    assert_eq!(reached_states(&node), ["standby", "down"]);

    node.write("run/busy", "");
    assert_eq!(reached_states(&node), ["standby"]);
    node.set_serving();
    let node = with_fake_mfsmaster(node);
    node.notify("master");
    assert_eq!(reached_states(&node), ["elected", "primary"], "the promotion is not over");

    std::fs::remove_file(node.path("run/busy")).unwrap();
    assert_eq!(reached_states(&node), ["elected", "primary", "serving"]);
    node.set_in_sync("Secondary/Secondary");
    assert_eq!(
        reached_states(&node),
        ["elected"],
        "the volume, the address and mfsmaster are still there"
    );
    assert_eq!(
        [["sideways", "1"], ["serving", "soon"]]
            .map(|[state, seconds]| run_await(&node, state, seconds).0),
        [64, 64]
    );
}

#[test]
fn a_master_that_listens_and_does_not_answer_does_not_serve() {
    let listener = std::net::TcpListener::bind("127.0.0.1:0").unwrap();
    let node = MasterSandbox::active_master();
    node.set_listening_on(listener.local_addr().unwrap().port());
    std::thread::spawn(move || listener.incoming().for_each(drop));
    assert_eq!(run_await(&node, "serving", "0").0, 1);
}

#[test]
fn a_fault_ends_the_wait_for_a_role_that_it_prevents() {
    let node = MasterSandbox::active_master();
    node.set_in_sync("Secondary/Secondary");
    node.write("run/fault", "99999999 promotion failed: mount\n");
    assert_eq!(run_await(&node, "primary", "60"), (3, "fault: promotion failed: mount".into()));
    assert_eq!(run_await(&node, "standby", "0").0, 1);
}

/// mfsctl has lost contact with the node that takes over, and waits for the old master to serve
/// again, which will never happen.
#[test]
fn await_serving_fails_early_if_the_peer_is_primary() {
    let node = MasterSandbox::without_witnesses("node1");
    node.set_in_sync("Secondary/Primary");
    assert_eq!(run_await(&node, "serving", "5"), (3, "node2 is Primary".into()));
    node.set_in_sync("Secondary/Secondary");
    assert_eq!(run_await(&node, "serving", "1").0, 1);
}

#[test]
fn await_returns_when_the_state_is_reached_and_starts_no_process() {
    let node = MasterSandbox::without_witnesses("node1");
    let mut waiting = node.spawn_ha(&["await", "primary", "60"]);
    std::thread::sleep(Duration::from_millis(700));
    assert!(waiting.0.try_wait().unwrap().is_none());
    node.set_in_sync("Primary/Secondary");
    assert!(waiting.0.wait().unwrap().success());
    assert_eq!(node.read("calls"), "");
}

#[test]
fn await_polls_drbd_9_at_a_limited_rate() {
    let node = MasterSandbox::without_witnesses("node1");
    node.write("proc/drbd", "version: 9.2.8 (api:2/proto:86-122)\n");
    node.fake_program(
        "drbdsetup",
        "echo \"exists resource name:mfs role:$(cat \"$S/role\") suspended:no\"",
    );
    node.write("role", "Secondary");
    assert_eq!(run_await(&node, "primary", "1").0, 1);
    assert!(node.read("calls").lines().count() <= 7, "{}", node.read("calls"));
    let mut waiting = node.spawn_ha(&["await", "primary", "60"]);
    node.write("calls", "");
    node.wait_until("it has asked twice", |n| n.read("calls").lines().count() >= 2);
    node.write("role", "Primary");
    assert!(waiting.0.wait().unwrap().success());
}
