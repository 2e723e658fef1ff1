//! Implements `recorder watch`, which prints a master's own state to its console about twice a
//! second. The entry point is [`run_watch`].

use std::fs;
use std::io::{self, Write};
use std::process::Command;
use std::thread;
use std::time::Duration;

/// The pause between two samples.
const SAMPLE_INTERVAL: Duration = Duration::from_millis(400);

/// Reads a file as text. Returns an empty string on any error.
fn read_text_or_empty(path: &str) -> String {
    fs::read(path).map(|b| String::from_utf8_lossy(&b).into_owned()).unwrap_or_default()
}

/// Formats DRBD's role, connection state and disk states, and whether I/O is frozen. They come from
/// the state line of `/proc/drbd`, which DRBD 9 no longer has.
fn format_drbd_state() -> String {
    let drbd = read_text_or_empty("/proc/drbd");
    if drbd.starts_with("version: 9") {
        return format_drbd9_state();
    }

    let line = drbd.lines().find(|l| l.trim_start().starts_with("0: ")).unwrap_or_default();
    let field = |key: &str| {
        line.split_whitespace().find_map(|w| w.strip_prefix(key)).unwrap_or("-/-").to_owned()
    };

    // The first of the flags after the protocol is r for running or s for suspended.
    let frozen = line
        .split_whitespace()
        .next_back()
        .is_some_and(|flags| flags.len() >= 6 && flags.starts_with('s'));
    let role = field("ro:");
    format!(
        "role={} cs={} ds={} frozen={}",
        role.split('/').next().unwrap_or("-"),
        field("cs:"),
        field("ds:"),
        u8::from(frozen)
    )
}

/// Formats the same fields for DRBD 9, from `drbdsetup status`.
fn format_drbd9_state() -> String {
    let status = Command::new("drbdsetup")
        .args(["status", "mfs", "--verbose"])
        .output()
        .map(|out| out.stdout)
        .unwrap_or_default();
    let status = String::from_utf8_lossy(&status);
    let field = |key: &str| {
        status.split_whitespace().find_map(|word| word.strip_prefix(key)).unwrap_or("-")
    };
    let frozen = !matches!(field("suspended:"), "no" | "-");
    let [role, cs, disk, peer_disk] = ["role:", "connection:", "disk:", "peer-disk:"].map(field);
    format!("role={role} cs={cs} ds={disk}/{peer_disk} frozen={}", u8::from(frozen))
}

/// Writes a sample of the node's state to `console` every 0.4 s until the process is killed.
pub fn run_watch(vip: &str, mut console: impl Write) -> io::Result<()> {
    let address = format!("-- {vip}\n");
    let mut number = 0_u64;
    loop {
        let has_vip = read_text_or_empty("/proc/net/fib_trie").contains(&address);
        let listens = read_text_or_empty("/proc/net/tcp")
            .lines()
            .any(|l| l.contains(":24CD 00000000:0000 0A"));
        let mounted =
            read_text_or_empty("/proc/mounts").lines().any(|l| l.starts_with("/dev/drbd0 "));
        let uptime = read_text_or_empty("/proc/uptime");
        let uptime = uptime.split(' ').next().unwrap_or("0");
        number += 1;

        let line = format!(
            "\nchaos-watch {number} up={uptime} {} vip={} listens={} mounted={} .\n",
            format_drbd_state(),
            u8::from(has_vip),
            u8::from(listens),
            u8::from(mounted)
        );
        console.write_all(line.as_bytes())?;
        thread::sleep(SAMPLE_INTERVAL);
    }
}
