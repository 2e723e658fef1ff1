//! Tests the steps of a promotion and a demotion, run by an operator's command and by the HA agent.
//! This file holds their shared helpers.

mod client_hold;
mod connections;
mod deadline;
mod demotion;
mod manual;
mod master_start;
mod master_stop;
mod promotion;
mod skip_save;
mod vip;

use std::fs;

use crate::ha::sandbox::{MasterSandbox, lossy_text};

/// The `/proc` directory of the fake mfsmaster, whose PID no real process can have.
const MFSMASTER_PROC_DIR: &str = "proc/5000000";
/// The content of `/proc/net/tcp` while mfsmaster listens on port 9421.
const LISTENING_TCP_TABLE: &str = "  sl\n0: 00000000:24CD 00000000:0000 0A x\n";

/// Returns how many calls of the fake programs began with `prefix`.
fn count_calls(node: &MasterSandbox, prefix: &str) -> usize {
    node.read("calls").lines().filter(|line| line.starts_with(prefix)).count()
}

/// Runs `mfs-ha COMMAND` and asserts that it succeeds.
fn assert_succeeds(node: &MasterSandbox, command: &str) {
    let out = node.run_ha(&[command]);
    assert!(out.status.success(), "{command}: {}{}", lossy_text(&out.stderr), node.read("log"));
}

/// Returns whether the node has `address` on any interface.
fn has_address(node: &MasterSandbox, address: &str) -> bool {
    node.read("addresses").contains(&format!(" {address}/"))
}

/// Returns, in this order, whether the node is Primary, has something mounted at the mount point,
/// has the virtual IP, and has a listening mfsmaster.
fn held_resources(node: &MasterSandbox) -> [bool; 4] {
    [
        node.read("proc/drbd").contains("ro:Primary/"),
        node.read("proc/mounts").contains(&format!(" {} ", node.path("data").display())),
        has_address(node, "127.0.0.9"),
        node.read("proc/net/tcp").contains(":24CD"),
    ]
}

const ACTIVE: [bool; 4] = [true; 4];
const PASSIVE: [bool; 4] = [false; 4];

/// Waits until the node's log contains `message`.
fn wait_for_log(node: &MasterSandbox, message: &str) {
    node.wait_until(message, |node| node.read("log").contains(message));
}

/// Removes a file from the sandbox. Panics if it does not exist.
fn remove_sandbox_file(node: &MasterSandbox, name: &str) {
    fs::remove_file(node.path(name)).unwrap();
}

/// Makes the fake `program` run the shell commands `script` before its usual behaviour.
fn prepend_to_fake(node: &MasterSandbox, program: &str, script: &str) {
    let name = format!("bin/{program}");
    node.write(
        &name,
        &node.read(&name).replacen(">>\"$S/calls\"\n", &format!(">>\"$S/calls\"\n{script}\n"), 1),
    );
}

/// Sets the state of a serving master whose mfsmaster was started by hand, so that its systemd unit
/// is inactive.
fn set_serving_outside_unit(node: &MasterSandbox) {
    node.set_serving();
    node.write("unit", "inactive\n");
    fs::remove_dir_all(node.path(MFSMASTER_PROC_DIR)).unwrap();
}

/// Returns the steps in the node's timeline without their times, and with the mount point shortened
/// to `/data`.
fn timeline_steps(node: &MasterSandbox) -> Vec<String> {
    let point = node.path("data").display().to_string();
    node.read("run/timeline")
        .lines()
        .map(|line| line.split_once(' ').unwrap().1.replace(&point, "/data"))
        .collect()
}
