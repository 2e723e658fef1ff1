//! A whole cluster of real machines on one computer, under User-Mode Linux.
//!
//! What hurts in production (DRBD refusing, a busy mount, a virtual address on two
//! nodes) shows only on real kernels. A lab is a set of virtual machines in a network
//! namespace of their own; nothing leaves it. This module knows no inventory: it makes
//! what a [`LabSpec`] says.

mod cache;
mod debian;
mod down;
mod enterprise;
mod error;
mod faults;
mod host;
mod http;
mod image;
mod inventory;
mod kernel;
mod lived_in;
mod machine;
mod namespace;
mod network;
mod packages;
mod process;
mod progress;
mod repository;
mod server;
mod spec;
mod ssh;
mod tool;
mod up;

use std::fs::{self, File};
use std::io::ErrorKind;
use std::net::Ipv4Addr;
use std::path::{Path, PathBuf};
use std::time::{Duration, Instant};

use rustix::fs::{FlockOperation, flock};
use serde::{Deserialize, Serialize};

pub use debian::Suite;
pub use down::down;
pub use enterprise::rpm_repository;
pub use error::{LabError, Result};
pub use faults::{InvalidClockShift, parse_shift};
pub use inventory::{Source, inventory_path, overlay_path};
pub use progress::{Event, Progress, silent, step};
pub use server::{PORT, serve};
pub use spec::{
    CHUNK_DISK, DiskSpec, InvalidLabName, LabSpec, MASTER_DISK, MASTER_MEMORY, NODE_MEMORY, NodeSpec, check_name, free_address,
    inventory_option, up_command,
};
pub use tool::Output;
pub use up::{Up, UpOptions, up};

use machine::{BOOT_DEADLINE, Machine};

#[derive(Debug, Clone, PartialEq, Eq)]
pub struct Dirs {
    /// Kernel, image and packages; may be removed when no lab is there.
    pub cache: PathBuf,
    /// One directory for each lab: disks, keys, records. Not under `/run`: disks there would live in memory.
    pub state: PathBuf,
}

impl Dirs {
    /// From `MFSCTL_LAB_CACHE` and `MFSCTL_LAB_STATE`; else `/var/cache/mfsctl` (or `$XDG_CACHE_HOME/mfsctl`) and `/var/lib/mfsctl/lab`.
    pub fn from_env() -> Self {
        let path = |name: &str| std::env::var_os(name).filter(|v| !v.is_empty()).map(PathBuf::from);
        Self {
            cache: path("MFSCTL_LAB_CACHE")
                .or_else(|| path("XDG_CACHE_HOME").map(|p| p.join("mfsctl")))
                .unwrap_or_else(|| PathBuf::from("/var/cache/mfsctl")),
            state: path("MFSCTL_LAB_STATE").unwrap_or_else(|| PathBuf::from("/var/lib/mfsctl/lab")),
        }
    }

    pub fn lab(&self, name: &str) -> PathBuf {
        self.state.join(name)
    }

    pub fn labs(&self) -> Result<Vec<String>> {
        let entries = fs::read_dir(&self.state);
        if entries.as_ref().is_err_and(|e| e.kind() == ErrorKind::PermissionDenied) {
            return Err(LabError::NotRoot);
        }
        let entries = entries.into_iter().flatten().flatten();
        // A lab that only root may look into is there, too.
        let there = |path: PathBuf| path.join(RECORD).try_exists().unwrap_or_else(|e| e.kind() == ErrorKind::PermissionDenied);
        let mut names: Vec<String> = entries.filter(|e| there(e.path())).filter_map(|e| e.file_name().into_string().ok()).collect();
        names.sort();
        Ok(names)
    }
}

const RECORD: &str = "lab.json";

#[derive(Debug, Clone, Serialize, Deserialize)]
struct Record {
    spec: LabSpec,
    image: PathBuf,
    /// The program of the machines' kernel; empty for a lab of before, which must be recreated.
    #[serde(default)]
    kernel: PathBuf,
    repository: PathBuf,
    #[serde(default)]
    suite: Suite,
    /// Stands for the packages that were added to the repository.
    #[serde(default)]
    packages: Option<String>,
    #[serde(default)]
    lived_in: bool,
}

#[derive(Debug, Clone, Serialize)]
pub struct NodeState {
    pub name: String,
    pub address: Ipv4Addr,
    pub memory_mb: u32,
    /// Leading process on the host while it runs.
    pub pid: Option<u32>,
    /// Taken off the network altogether.
    pub cut: bool,
    pub cut_from: Vec<String>,
}

#[derive(Debug, Clone)]
pub struct Lab {
    dirs: Dirs,
    dir: PathBuf,
    record: Record,
}

impl Lab {
    pub fn open_in(dirs: &Dirs, name: &str) -> Result<Self> {
        check_name(name).map_err(|fault| LabError::Spec { name: name.into(), faults: vec![fault.to_string()] })?;
        let dir = dirs.lab(name);
        let path = dir.join(RECORD);
        let text = match fs::read(&path) {
            Err(e) if e.kind() == ErrorKind::NotFound => return Err(LabError::NoLab { name: name.into(), path: dir }),
            Err(e) if e.kind() == ErrorKind::PermissionDenied => return Err(LabError::NotRoot),
            other => other.map_err(LabError::io(&path))?,
        };
        let record = serde_json::from_slice(&text).map_err(|e| LabError::Broken { path, reason: e.to_string() })?;
        Ok(Self { dirs: dirs.clone(), dir, record })
    }

    pub fn spec(&self) -> &LabSpec {
        &self.record.spec
    }

    pub fn suite(&self) -> Suite {
        self.record.suite
    }

    /// Whether its machines are as people have them. Root's login may greet then, and have a shell that is not `sh`.
    pub fn lived_in(&self) -> bool {
        self.record.lived_in
    }

    pub fn dir(&self) -> &Path {
        &self.dir
    }

    /// The inventory it is a twin of; [`overlay_path`] has what belongs over it.
    pub fn inventory(&self) -> PathBuf {
        inventory::real(&self.dir)
    }

    pub fn namespace(&self) -> PathBuf {
        namespace::path(&self.record.spec.name)
    }

    fn node(&self, name: &str) -> Result<&NodeSpec> {
        self.record.spec.node(name).ok_or_else(|| LabError::NoNode {
            lab: self.record.spec.name.clone(),
            node: name.into(),
            known: self.record.spec.nodes.iter().map(|n| n.name.as_str()).collect::<Vec<_>>().join(", "),
        })
    }

    fn machine<'a>(&'a self, node: &'a NodeSpec) -> Machine<'a> {
        Machine::new(&self.record.spec, node, &self.dir)
    }

    pub fn nodes(&self) -> Vec<NodeState> {
        let cuts = self.cuts();
        let state = |node: &NodeSpec| NodeState {
            name: node.name.clone(),
            address: node.address,
            memory_mb: node.memory_mb,
            pid: self.machine(node).running().map(|leader| leader.pid),
            cut: cuts.nodes.contains(&node.name),
            cut_from: cuts
                .pairs
                .iter()
                .filter_map(|(a, b)| if *a == node.name { Some(b) } else { (*b == node.name).then_some(a) })
                .cloned()
                .collect(),
        };
        self.record.spec.nodes.iter().map(state).collect()
    }

    /// File with all a node said on its console since it was powered on.
    pub fn console(&self, node: &str) -> Result<PathBuf> {
        Ok(self.machine(self.node(node)?).console())
    }

    /// Power cut. Gives the number of host processes ended; 0 when it was off.
    pub fn crash(&self, node: &str) -> Result<usize> {
        let _lock = lock(&self.dirs, &self.record.spec.name, FlockOperation::LockShared, &silent)?;
        self.machine(self.node(node)?).cut_power()
    }

    /// Powers a node on with its disks and waits until it answers ssh. `false` when it was on.
    pub fn boot(&self, node: &str) -> Result<bool> {
        let _lock = lock(&self.dirs, &self.record.spec.name, FlockOperation::LockShared, &silent)?;
        let machine = self.machine(self.node(node)?);
        if machine.running().is_some() {
            return Ok(false);
        }
        if !network::exists(&self.record.spec.name) {
            return Err(LabError::NotRunning { name: self.record.spec.name.clone() });
        }
        machine.start(&self.record.kernel, &self.record.image, &self.ensure_key()?)?;
        machine.wait_ready(1, Instant::now() + BOOT_DEADLINE)?;
        Ok(true)
    }

    /// Restarts a node the clean way, as `reboot` does, and waits until it answers ssh again.
    pub fn reboot(&self, node: &str) -> Result<()> {
        let machine = self.machine(self.node(node)?);
        let before = machine.boots();
        // The connection may die before the answer.
        let _ = self.exec(node, &["systemctl", "reboot"], Duration::from_secs(20));
        machine.wait_ready(before + 1, Instant::now() + BOOT_DEADLINE)
    }
}

/// Holds a lab against changes by others: shared for one node's power, exclusive for `up` and `down`.
fn lock(dirs: &Dirs, name: &str, operation: FlockOperation, progress: Progress<'_>) -> Result<File> {
    fs::create_dir_all(&dirs.state).map_err(LabError::io(&dirs.state))?;
    hold(&dirs.state.join(format!(".{name}.lock")), operation, &format!("another mfsctl is changing lab {name}"), progress)
}

/// Takes a lock. Reports a wait when another process has it.
fn hold(path: &Path, operation: FlockOperation, other: &str, progress: Progress<'_>) -> Result<File> {
    let file = File::create(path).map_err(LabError::io(path))?;
    let at_once = match operation {
        FlockOperation::LockShared => FlockOperation::NonBlockingLockShared,
        _ => FlockOperation::NonBlockingLockExclusive,
    };
    if flock(&file, at_once).is_err() {
        progress(Event::Note(&format!("{other}: waiting for it")));
        flock(&file, operation).map_err(|e| LabError::Io { what: path.display().to_string(), source: e.into() })?;
    }
    Ok(file)
}

#[cfg(test)]
mod tests {
    use super::*;
    use std::sync::Mutex;

    /// The lock is released as soon as the wait is reported; without a report this test would not end.
    #[test]
    fn a_wait_for_another_mfsctl_is_reported() {
        let dir = tempfile::tempdir().unwrap();
        let dirs = Dirs { cache: dir.path().into(), state: dir.path().into() };
        for operation in [FlockOperation::LockShared, FlockOperation::LockExclusive] {
            let other = Mutex::new(Some(lock(&dirs, "twin", FlockOperation::LockExclusive, &silent).unwrap()));
            let tell = |event: Event<'_>| {
                assert_eq!(event, Event::Note("another mfsctl is changing lab twin: waiting for it"));
                *other.lock().unwrap() = None;
            };
            lock(&dirs, "twin", operation, &tell).unwrap();
            assert!(other.lock().unwrap().is_none());
        }
    }
}
