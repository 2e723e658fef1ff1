//! Fault injection: network partitions, full disks and wrong clocks. Start with
//! [`Lab::disconnect`].

use std::fs;
use std::time::Duration;

use rustix::fs::FlockOperation;

use super::error::{LabError, Result};
use super::machine::write_json_atomically;
use super::network::{self, NetworkFaults};
use super::progress::ignore_progress;
use super::{Lab, lock_lab};

/// The name of the file that fills a file system. It is created in the requested directory.
const FILLER_FILE: &str = ".mfsctl-lab-fill";

/// Fills a file system: most of it at once with `fallocate` where that is supported, and the rest
/// with ever smaller writes.
const FILL_SCRIPT: &str = include_str!("faults/fill.sh");

impl Lab {
    /// Reads the network faults that are in effect. A missing or unreadable record means that there
    /// are none.
    pub(super) fn network_faults(&self) -> NetworkFaults {
        fs::read(self.dir.join("cuts.json"))
            .ok()
            .and_then(|t| serde_json::from_slice(&t).ok())
            .unwrap_or_default()
    }

    /// Disconnects a node from `peers`, or from the whole network if `peers` is empty.
    pub fn disconnect(&self, node: &str, peers: &[&str]) -> Result<()> {
        self.node_spec(node)?;
        peers.iter().try_for_each(|other| self.node_spec(other).map(drop))?;
        self.update_network_faults(|faults| {
            if peers.is_empty() {
                faults.nodes.insert(node.to_owned());
            }
            peers
                .iter()
                .filter(|other| **other != node)
                .for_each(|other| faults.disconnect_pair(node, other));
        })
    }

    /// Undoes all disconnections that involve `node`, or those of all nodes for `None`.
    pub fn reconnect(&self, node: Option<&str>) -> Result<()> {
        if let Some(node) = node {
            self.node_spec(node)?;
        }
        self.update_network_faults(|faults| match node {
            Some(node) => faults.reconnect(node),
            None => *faults = NetworkFaults::default(),
        })
    }

    /// Edits the network faults under the lab's lock, applies them to the running network and saves
    /// them.
    fn update_network_faults(&self, edit: impl FnOnce(&mut NetworkFaults)) -> Result<()> {
        let name = &self.record.spec.name;
        let _lock = lock_lab(&self.dirs, name, FlockOperation::LockExclusive, &ignore_progress)?;
        if !network::network_exists(name) {
            return Err(LabError::NotRunning { name: name.clone() });
        }
        let mut faults = self.network_faults();
        edit(&mut faults);
        network::apply_network_faults(&self.record.spec, &faults)?;
        write_json_atomically(&self.dir.join("cuts.json"), &faults)
    }

    /// Fills the file system that contains `directory` on a node. With `undo`, frees that space
    /// again.
    pub fn fill_file_system(&self, node: &str, directory: &str, undo: bool) -> Result<()> {
        let file = format!("{}/{FILLER_FILE}", directory.trim_end_matches('/'));
        let timeout = Duration::from_secs(300);
        if undo {
            return self.run_as_root(node, &["rm", "-f", &file], "", timeout);
        }
        self.run_as_root(node, &["test", "-d", directory], "", timeout)?;
        self.run_as_root(node, &["sh", "-c", FILL_SCRIPT, "fill", &file], "", timeout)
    }

    /// Moves a node's clock forward by `seconds`, or back if the value is negative.
    pub fn shift_clock(&self, node: &str, seconds: i64) -> Result<()> {
        let script = r#"date -s "@$(($(date +%s) + $1))""#;
        self.run_as_root(
            node,
            &["sh", "-c", script, "clock", &seconds.to_string()],
            "",
            Duration::from_secs(30),
        )
    }

    /// Runs a command as root on a node, with `input` on stdin. A non-zero exit status is an error.
    pub(super) fn run_as_root(
        &self,
        node: &str,
        argv: &[&str],
        input: &str,
        timeout: Duration,
    ) -> Result<()> {
        let output = self.exec_as("root", node, argv, input.as_bytes(), timeout)?;
        if output.success() {
            return Ok(());
        }
        let status = output.code.map_or_else(|| "killed".into(), |c| format!("exit {c}"));
        let shown_argv: Vec<&str> = argv.iter().copied().filter(|w| !w.contains('\n')).collect();
        Err(LabError::CommandFailed {
            command: format!("{node}: {}", shown_argv.join(" ")),
            status,
            stderr: output.stderr_text(),
        })
    }
}
