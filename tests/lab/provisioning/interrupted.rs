//! Interrupts one provisioning ten times, by signals, power cuts and network faults. Each run must
//! continue from the previous one, and the last must finish.

use std::io::BufRead;
use std::process::Child;
use std::sync::{Arc, Mutex};
use std::thread;
use std::time::{Duration, Instant};

use crate::LabScenario;
use crate::harness::{LabWorld, wait_for_exit};

const PROVISION: &[&str] = &["provision", "--yes"];

/// The interruptions, each with the number of finished actions of its run after which it happens.
const INTERRUPTIONS: &[(usize, ProvisionInterruption)] = &[
    (3, ProvisionInterruption::Signal("INT")),
    (6, ProvisionInterruption::Signal("KILL")),
    (5, ProvisionInterruption::CutPower("m2")),
    (8, ProvisionInterruption::Disconnect("m1")),
    (10, ProvisionInterruption::Signal("KILL")),
    (9, ProvisionInterruption::CutPower("m1")),
    (12, ProvisionInterruption::Signal("TERM")),
    (11, ProvisionInterruption::Disconnect("m2")),
    (10, ProvisionInterruption::Signal("KILL")),
    (8, ProvisionInterruption::CutPower("cs")),
];

/// A way to interrupt a run of `provision`.
enum ProvisionInterruption {
    /// Sends this signal to mfsctl.
    Signal(&'static str),
    /// Cuts this node's power in the middle of a command.
    CutPower(&'static str),
    /// Disconnects this node from the network until the run ends.
    Disconnect(&'static str),
}

pub const SCENARIOS: &[LabScenario] = &[
    ("the_lab_comes_up", |w| {
        w.boot_lab();
    }),
    ("ten_interruptions", |w| {
        for (number, (after, interruption)) in INTERRUPTIONS.iter().enumerate() {
            let ended = run_and_interrupt(w, *after, interruption);
            println!(
                "  interruption {}: after {after} actions: {} (exit {ended:?})",
                number + 1,
                interruption.description()
            );
        }
    }),
    ("the_next_run_finishes", |w| {
        let run = w.mfsctl(PROVISION, 600);
        assert!(run.code == Some(0), "{:?}\n{}\n{}", run.code, run.stdout, run.stderr);
    }),
    ("another_run_has_nothing_to_do", |w| {
        w.mfsctl(PROVISION, 120).assert_exit(0).assert_output(&["nothing to do: all 4 hosts"]);
    }),
    ("repeated_steps_left_no_duplicates_or_temporary_files", |w| {
        // Expect one volume group, one logical volume, one block in /etc/hosts, and no markers or
        // temporary files.
        for node in ["m1", "m2"] {
            assert_eq!(w.sh(node, "vgs --noheadings -o vg_name | wc -l").trim(), "1");
            assert_eq!(w.sh(node, "lvs --noheadings -o lv_name | wc -l").trim(), "1");
            assert_eq!(w.sh(node, "ls -A /var/lib/mfsctl/pending 2>/dev/null | wc -l").trim(), "0");
            let left = w.sh(node, "find /etc /usr/local/sbin -name '.mfsctl.*'");
            assert_eq!(left, "", "{node}: temporary files stay");
            assert_eq!(w.sh(node, "grep -c 'mfsctl begin' /etc/hosts").trim(), "1");
            assert_eq!(w.sh(node, "ls /usr/sbin/policy-rc.d 2>/dev/null | wc -l").trim(), "0");
        }

        w.sh(
            "cl",
            "echo whole >/mnt/mfs/file && sync /mnt/mfs/file && grep -q whole /mnt/mfs/file",
        );

        // One chunkserver cannot hold the two copies of the default goal, so a warning is
        // acceptable.
        let status =
            w.mfsctl(&["status"], 120).assert_output(&["Primary", "UpToDate", "missing 0"]);
        assert!(
            matches!(status.code, Some(0 | 1)),
            "{:?}\n{}\n{}",
            status.code,
            status.stdout,
            status.stderr
        );
    }),
];

/// Starts `provision`, interrupts it once it has finished `after_actions` actions, and waits for it
/// to end. Returns its exit code, or `None` if a signal killed it.
fn run_and_interrupt(
    w: &LabWorld,
    after_actions: usize,
    interruption: &ProvisionInterruption,
) -> Option<i32> {
    w.wait_until_unlocked(["m1", "m2"]);
    let mut child = w.spawn_mfsctl(&w.inventory_arg(), PROVISION);
    let lines = collect_stderr_lines(&mut child);
    let actions =
        || lines.lock().unwrap().iter().filter(|line| line.trim_end().ends_with(" s)")).count();
    let begin = Instant::now();
    while actions() < after_actions && begin.elapsed() < Duration::from_secs(240) {
        if let Some(status) = child.try_wait().unwrap() {
            println!("  it ended by itself, before the strike:");
            lines
                .lock()
                .unwrap()
                .iter()
                .rev()
                .take(12)
                .rev()
                .for_each(|line| println!("    {line}"));
            return status.code();
        }
        thread::sleep(Duration::from_millis(20));
    }

    match interruption {
        ProvisionInterruption::Signal(signal) => {
            let sent = std::process::Command::new("kill")
                .args(["-s", signal, &child.id().to_string()])
                .status()
                .unwrap();
            assert!(sent.success());
            wait_for_exit(child, Duration::from_secs(400), PROVISION).code
        }
        ProvisionInterruption::CutPower(node) => {
            w.lab().cut_power(node).unwrap();
            let ended = wait_for_exit(child, Duration::from_secs(400), PROVISION);
            w.lab().boot(node).unwrap();
            ended.code
        }
        ProvisionInterruption::Disconnect(node) => {
            w.lab().disconnect(node, &[]).unwrap();
            let ended = wait_for_exit(child, Duration::from_secs(400), PROVISION);
            w.lab().reconnect(None).unwrap();
            w.lab().wait_for_ssh(node, Duration::from_secs(90)).unwrap();
            ended.code
        }
    }
}

/// Collects a child's stderr on a background thread, and returns the growing list of lines.
pub fn collect_stderr_lines(child: &mut Child) -> Arc<Mutex<Vec<String>>> {
    let lines = Arc::new(Mutex::new(Vec::new()));
    let shared = Arc::clone(&lines);
    let stderr = child.stderr.take().unwrap();
    thread::spawn(move || {
        for line in std::io::BufReader::new(stderr).lines().map_while(Result::ok) {
            shared.lock().unwrap().push(line);
        }
    });
    lines
}

impl ProvisionInterruption {
    fn description(&self) -> String {
        match self {
            Self::Signal(signal) => format!("SIG{signal} to mfsctl"),
            Self::CutPower(node) => format!("power of {node} cut"),
            Self::Disconnect(node) => format!("{node} cut off the network"),
        }
    }
}
