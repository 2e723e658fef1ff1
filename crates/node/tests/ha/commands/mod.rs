//! What people, mfsctl and keepalived ask of a master.

mod down;
mod explain;
mod holds;
mod image;
mod keepalived;
mod report;
mod side;
mod switchover;
mod view;
mod wait;

use std::io::{Read, Write};
use std::net::TcpListener;

use crate::sandbox::{Node, Running, text};

/// What answers for its mfsmaster at the virtual address, on a port of its own.
fn with_master(node: Node) -> Node {
    let listener = TcpListener::bind("127.0.0.9:0").unwrap();
    let port = listener.local_addr().unwrap().port();
    std::thread::spawn(move || {
        for mut stream in listener.incoming().flatten() {
            let _ = stream.read_exact(&mut [0; 8]).and_then(|()| stream.write_all(&[0, 0, 0, 11, 0, 0, 0, 0]));
        }
    });
    node.set(&format!("MASTER_PORT={port} INTERFACE=lo PEER_ADDRESS=127.0.0.9"));
    for file in ["bin/systemctl", "proc/net/tcp"] {
        node.write(file, &node.read(file).replace(":24CD", &format!(":{port:04X}")));
    }
    node
}

/// An elected node that serves, and its service, which has found it healthy.
fn served() -> (Node, Running) {
    let node = with_master(Node::active());
    node.notify("master");
    let service = node.service();
    node.until("it is healthy", |n| n.read("run/health") == "0\n");
    (node, service)
}

/// The command succeeds.
fn does(node: &Node, args: &[&str]) {
    let out = node.ha(args);
    assert!(out.status.success(), "{args:?}: {}{}{}", text(&out.stdout), text(&out.stderr), node.read("log"));
}

/// For as long as the service needs to change its mind, and a look more.
fn stays(node: &Node, what: &str, holds: impl Fn(&Node) -> bool) {
    for _ in 0..70 {
        assert!(holds(node), "{what}: not for long; log:\n{}", node.read("log"));
        std::thread::sleep(std::time::Duration::from_millis(50));
    }
}

/// Values of a key of `key=value` lines.
fn values(lines: &str, key: &str) -> Vec<String> {
    lines.lines().filter_map(|line| line.strip_prefix(key)?.strip_prefix('=').map(str::to_owned)).collect()
}

fn value(lines: &str, key: &str) -> String {
    values(lines, key).pop().unwrap_or_else(|| panic!("no {key} in {lines}"))
}

fn uptime() -> u64 {
    std::fs::read_to_string("/proc/uptime").unwrap().split('.').next().unwrap().parse().unwrap()
}

/// A node whose alerts are taken by nobody: they stay to be read.
fn telling(node: Node) -> Node {
    std::fs::create_dir_all(node.path("alerts")).unwrap();
    node
}

/// `severity kind: text` of each alert, in order.
fn told(node: &Node) -> Vec<String> {
    let read = |name: &String| {
        let alert = node.read(&format!("alerts/{name}"));
        let lines: Vec<&str> = alert.lines().collect();
        (lines.len() == 4).then(|| format!("{} {}: {}", lines[0], lines[1], lines[2]))
    };
    node.names("alerts").iter().filter_map(read).collect()
}
