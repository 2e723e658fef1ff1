//! Interrupts a restore at ten points, alternately by dropping its connections and by SIGKILL. Each
//! run must continue from the previous one. The entry point is [`interrupt_at_every_point`].

use std::sync::mpsc::{Receiver, RecvTimeoutError};
use std::time::{Duration, Instant};

use super::{RESTORE, RESTORE_TIMEOUT_SECS};
use crate::harness::{LabWorld, stream_lines, wait_for_exit};

/// A way to interrupt a restore.
#[derive(Debug, Clone, Copy)]
enum RestoreInterruption {
    /// Sends SIGKILL to mfsctl.
    Kill,
    /// Closes all connections to the masters and lets mfsctl react.
    DropConnections,
}

/// The interruptions, each with the output texts of which the first to appear triggers it. Every
/// run repeats the steps that come before the new metadata is installed.
const INTERRUPTION_POINTS: &[(&[&str], RestoreInterruption)] = &[
    (&["hold: record"], RestoreInterruption::DropConnections),
    (&["hold: pause"], RestoreInterruption::Kill),
    (&["keep: copy"], RestoreInterruption::DropConnections),
    (&["let-go: "], RestoreInterruption::Kill),
    (&["open: become Primary"], RestoreInterruption::DropConnections),
    // Nothing is sent if the node with the copy has become Primary in the meantime.
    (&["sending ", "build: pause"], RestoreInterruption::Kill),
    (&["build: pause"], RestoreInterruption::DropConnections),
    (&["build: build"], RestoreInterruption::Kill),
    (&["install: replace"], RestoreInterruption::DropConnections),
    (&["release: resume automatic failover"], RestoreInterruption::Kill),
];

/// Interrupts a restore at each point in turn, then lets one run finish. `version` is the metadata
/// version that the restore reaches.
pub fn interrupt_at_every_point(w: &LabWorld, version: u64) {
    let accepted = version.to_string();
    let args = [RESTORE, &["--accept-rollback-to", &accepted]].concat();
    for (point, interruption) in INTERRUPTION_POINTS {
        w.wait_until_unlocked(["m1", "m2"]);
        let mut child = w.spawn_mfsctl(&w.inventory_arg(), &args);
        let lines = stream_lines(child.stderr.take().unwrap());
        let (reached, mut output) = wait_for_any_line(&lines, point);
        match interruption {
            RestoreInterruption::Kill => {
                let _ = child.kill();
            }
            RestoreInterruption::DropConnections => ["m1", "m2"].iter().for_each(|node| {
                // This also kills the connection of this very command.
                w.try_sh(node, "pkill -9 -f '^sshd: .*(@notty|\\[priv\\])'", 60);
            }),
        }

        let code = wait_for_exit(child, Duration::from_secs(RESTORE_TIMEOUT_SECS), &args).code;
        output.extend(lines.try_iter());
        println!(
            "  {interruption:?} after {point:?}: {}",
            code.map_or_else(|| "killed".to_owned(), |code| format!("it ended with {code}"))
        );
        assert!(reached, "it never came to {point:?}:\n{}", output.join("\n"));

        if let RestoreInterruption::DropConnections = interruption {
            // The restore was rolled back or must be run again. It never crashes and always prints
            // a hint.
            assert!(matches!(code, Some(0 | 1 | 4 | 6 | 7)), "{code:?}:\n{}", output.join("\n"));
            assert!(
                code == Some(0) || output.iter().any(|l| l.starts_with("hint: ")),
                "{}",
                output.join("\n")
            );
        }
    }

    w.wait_until_unlocked(["m1", "m2"]);
    let done = w.mfsctl(&args, RESTORE_TIMEOUT_SECS).assert_exit(0);
    println!("  the last run: {:.1} s", done.elapsed.as_secs_f64());
}

/// Reads lines until one contains any of `patterns`. Returns whether that happened before the run
/// ended or timed out, and the lines read.
fn wait_for_any_line(lines: &Receiver<String>, patterns: &[&str]) -> (bool, Vec<String>) {
    let begin = Instant::now();
    let mut output = Vec::new();
    while begin.elapsed() < Duration::from_secs(RESTORE_TIMEOUT_SECS) {
        match lines.recv_timeout(Duration::from_millis(200)) {
            Ok(line) => {
                output.push(line);
                if output.last().is_some_and(|line| patterns.iter().any(|p| line.contains(p))) {
                    return (true, output);
                }
            }
            Err(RecvTimeoutError::Disconnected) => break,
            Err(RecvTimeoutError::Timeout) => {}
        }
    }
    (false, output)
}
