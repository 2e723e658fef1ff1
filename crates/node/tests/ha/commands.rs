//! Tests the `mfs-ha` commands that operators, mfsctl and keepalived run on a master. This file
//! holds their shared helpers.

mod down;
mod explain;
mod holds;
mod image;
mod keepalived;
mod report;
mod side;
mod switchover;
mod volume_view;
mod wait;

use std::io::{Read, Write};
use std::net::TcpListener;

use crate::ha::sandbox::{ChildGuard, MasterSandbox, lossy_text};

/// Starts a server on a free port of the virtual IP that answers as mfsmaster does, and configures
/// `node` to use that port.
fn with_fake_mfsmaster(node: MasterSandbox) -> MasterSandbox {
    let listener = TcpListener::bind("127.0.0.9:0").unwrap();
    let port = listener.local_addr().unwrap().port();
    std::thread::spawn(move || {
        for mut stream in listener.incoming().flatten() {
            let _ = stream
                .read_exact(&mut [0; 8])
                .and_then(|()| stream.write_all(&[0, 0, 0, 11, 0, 0, 0, 0]));
        }
    });
    node.add_settings(&format!("MASTER_PORT={port} INTERFACE=lo PEER_ADDRESS=127.0.0.9"));
    for file in ["bin/systemctl", "proc/net/tcp"] {
        node.write(file, &node.read(file).replace(":24CD", &format!(":{port:04X}")));
    }
    node
}

/// Returns an elected, serving master and its HA agent, once the agent has found it healthy.
fn start_healthy_active_master() -> (MasterSandbox, ChildGuard) {
    let node = with_fake_mfsmaster(MasterSandbox::active_master());
    node.notify("master");
    let service = node.spawn_agent();
    node.wait_until("it is healthy", |n| n.read("run/health") == "0\n");
    (node, service)
}

/// Runs `mfs-ha ARGS` and asserts that it succeeds.
fn assert_succeeds(node: &MasterSandbox, args: &[&str]) {
    let out = node.run_ha(args);
    assert!(
        out.status.success(),
        "{args:?}: {}{}{}",
        lossy_text(&out.stdout),
        lossy_text(&out.stderr),
        node.read("log")
    );
}

/// Asserts that `condition` remains true for 3.5 seconds. That is as long as the HA agent needs to
/// change a decision, plus one tick.
fn assert_stays_true(
    node: &MasterSandbox,
    description: &str,
    condition: impl Fn(&MasterSandbox) -> bool,
) {
    for _ in 0..70 {
        assert!(condition(node), "{description}: not for long; log:\n{}", node.read("log"));
        std::thread::sleep(std::time::Duration::from_millis(50));
    }
}

/// Returns all values of `key` in `key=value` lines.
fn values_of_key(lines: &str, key: &str) -> Vec<String> {
    lines
        .lines()
        .filter_map(|line| line.strip_prefix(key)?.strip_prefix('=').map(str::to_owned))
        .collect()
}

/// Returns the last value of `key` in `key=value` lines. Panics if there is none.
fn value_of_key(lines: &str, key: &str) -> String {
    values_of_key(lines, key).pop().unwrap_or_else(|| panic!("no {key} in {lines}"))
}

/// Returns this machine's uptime in whole seconds.
fn uptime_seconds() -> u64 {
    std::fs::read_to_string("/proc/uptime").unwrap().split('.').next().unwrap().parse().unwrap()
}

/// Creates the node's alert inbox. No sender empties it, so a test can read the alerts.
fn with_alert_inbox(node: MasterSandbox) -> MasterSandbox {
    std::fs::create_dir_all(node.path("alerts")).unwrap();
    node
}

/// Returns each complete alert in the inbox as `severity kind: text`, ordered by file name.
fn raised_alerts(node: &MasterSandbox) -> Vec<String> {
    let read = |name: &String| {
        let alert = node.read(&format!("alerts/{name}"));
        let lines: Vec<&str> = alert.lines().collect();
        (lines.len() == 4).then(|| format!("{} {}: {}", lines[0], lines[1], lines[2]))
    };
    node.list_dir("alerts").iter().filter_map(read).collect()
}
