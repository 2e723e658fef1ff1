//! Silences ports of the lab's switch for an exact time. The entry point is [`silence_ports`].

use std::io::Write;
use std::process::{Child, Command, Stdio};
use std::thread;
use std::time::{Duration, Instant};

use lab::Lab;

use super::runner::{ChaosRunner, MASTERS};

const PORT_DISABLED: u8 = 0;
const PORT_FORWARDING: u8 = 3;
/// The time that `bridge` gets to start, before the silence begins.
pub const PREPARATION_TIME: Duration = Duration::from_millis(500);
/// The largest accepted difference between the requested and the measured length of a silence.
const MAX_TIMING_ERROR: Duration = Duration::from_millis(200);

/// Drops all frames from and to these nodes for `length`, while their carrier stays up. Returns the
/// time at which the ports were enabled again.
pub fn silence_ports(
    runner: &ChaosRunner,
    nodes: &[&str],
    length: Duration,
) -> Result<Instant, String> {
    let set_unreachable = |is_unreachable| {
        for master in MASTERS.into_iter().filter(|master| nodes.contains(master)) {
            runner.timeline.set_unreachable(master, is_unreachable);
        }
    };
    let disable = PortChange::prepare(runner.world.lab(), nodes, PORT_DISABLED);
    let enable = PortChange::prepare(runner.world.lab(), nodes, PORT_FORWARDING);
    thread::sleep(PREPARATION_TIME);

    let returns_at = Instant::now() + length;
    let disabled_at = disable.apply();
    set_unreachable(true);
    thread::sleep(returns_at.saturating_duration_since(Instant::now()));
    set_unreachable(false);
    let enabled_at = enable.apply()?;

    let measured = enabled_at - disabled_at?;
    println!("  {}: silent for {measured:.2?}", nodes.join(", "));
    if measured.abs_diff(length) > MAX_TIMING_ERROR {
        return Err(format!("the silence lasted {measured:.2?} instead of {length:?}"));
    }
    Ok(returns_at)
}

/// A change of port states whose `bridge` process is already running, so that it applies at once.
struct PortChange {
    bridge: Child,
    commands: String,
}

impl PortChange {
    fn prepare(lab: &Lab, nodes: &[&str], state: u8) -> Self {
        let mut commands = String::new();
        for node in nodes {
            let address = u32::from(lab.spec().node(node).unwrap().address);
            commands += &format!("link set dev tap{address:08x} state {state}\n");
        }

        let bridge = Command::new("nsenter")
            .arg(format!("--net={}", lab.namespace_path().display()))
            .args(["nice", "-n", "-20", "bridge", "-batch", "-"])
            .stdin(Stdio::piped())
            .spawn()
            .unwrap();
        Self { bridge, commands }
    }

    /// Applies the change, and returns the time of its completion.
    fn apply(mut self) -> Result<Instant, String> {
        let written = self.bridge.stdin.take().unwrap().write_all(self.commands.as_bytes());
        let status = self.bridge.wait().unwrap();

        if written.is_err() || !status.success() {
            return Err(format!("bridge failed with {status}: {}", self.commands));
        }
        Ok(Instant::now())
    }
}
