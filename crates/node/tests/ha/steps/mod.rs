//! The steps of a promotion and a demotion, by hand and by the service.

mod address;
mod by_hand;
mod connections;
mod deadline;
mod demotion;
mod promotion;
mod start;
mod stop;
mod unstored;

use std::fs;

use crate::sandbox::{Node, text};

/// The number of the sandbox's mfsmaster, which no process has.
const MASTER: &str = "proc/5000000";
const LISTENS: &str = "  sl\n0: 00000000:24CD 00000000:0000 0A x\n";

fn calls(node: &Node, call: &str) -> usize {
    node.read("calls").lines().filter(|line| line.starts_with(call)).count()
}

/// `mfs-ha COMMAND` ends well.
fn does(node: &Node, command: &str) {
    let out = node.ha(&[command]);
    assert!(out.status.success(), "{command}: {}{}", text(&out.stderr), node.read("log"));
}

fn has(node: &Node, address: &str) -> bool {
    node.read("addresses").contains(&format!(" {address}/"))
}

/// Whether it is Primary, has something at the mount point, has the virtual address, and mfsmaster listens.
fn state(node: &Node) -> [bool; 4] {
    [
        node.read("proc/drbd").contains("ro:Primary/"),
        node.read("proc/mounts").contains(&format!(" {} ", node.path("data").display())),
        has(node, "127.0.0.9"),
        node.read("proc/net/tcp").contains(":24CD"),
    ]
}

const ACTIVE: [bool; 4] = [true; 4];
const PASSIVE: [bool; 4] = [false; 4];

fn logs(node: &Node, words: &str) {
    node.until(words, |node| node.read("log").contains(words));
}

fn remove(node: &Node, name: &str) {
    fs::remove_file(node.path(name)).unwrap();
}

/// Has a fake program do this first.
fn first(node: &Node, program: &str, what: &str) {
    let name = format!("bin/{program}");
    node.write(&name, &node.read(&name).replacen(">>\"$S/calls\"\n", &format!(">>\"$S/calls\"\n{what}\n"), 1));
}

/// mfsmaster serves outside its unit.
fn started_by_hand(node: &Node) {
    node.serving();
    node.write("unit", "inactive\n");
    fs::remove_dir_all(node.path(MASTER)).unwrap();
}

fn timeline(node: &Node) -> Vec<String> {
    let point = node.path("data").display().to_string();
    node.read("run/timeline").lines().map(|line| line.split_once(' ').unwrap().1.replace(&point, "/data")).collect()
}
