//! Runs a whole cluster of virtual machines on one computer, under User-Mode Linux. Start with
//! [`bring_up_lab`] and [`Lab`].
//!
//! The problems that matter in production (DRBD refusing an operation, a busy mount, a virtual IP
//! on two nodes) only show on real kernels. A lab is a set of virtual machines in their own network
//! namespace, which no traffic leaves. This crate does not parse inventories: it builds what a
//! [`LabSpec`] describes.

mod cache;
mod debian;
mod down;
mod error;
mod faults;
mod foreign_image;
mod host;
mod host_command;
mod http;
mod image;
mod inventory;
mod kernel;
mod lived_in;
mod machine;
mod namespace;
mod network;
mod package_server;
mod packages;
mod process;
mod progress;
mod repository;
mod rpm_stubs;
mod selinux;
mod spec;
mod ssh;
mod up;

use std::fs::{self, File};
use std::io::ErrorKind;
use std::net::Ipv4Addr;
use std::path::{Path, PathBuf};
use std::time::{Duration, Instant};

pub use debian::DebianSuite;
pub use down::tear_down_lab;
pub use error::{LabError, Result};
pub use foreign_image::ensure_repository_for_image;
pub use host_command::HostCommandOutput;
pub use http::serve_directory;
pub use image::ImageVariant;
pub use inventory::{LabInventorySource, inventory_path, overlay_path};
use machine::{BOOT_TIMEOUT, VirtualMachine};
pub use package_server::{PACKAGE_SERVER_PORT, serve_packages};
pub use progress::{LabEvent, ProgressCallback, ignore_progress, run_with_progress};
pub use repository::ensure_upgrade_repository;
pub use rpm_stubs::build_rpm_repository;
use rustix::fs::{FlockOperation, flock};
pub use selinux::SelinuxPolicy;
use serde::{Deserialize, Serialize};
pub use spec::{
    CHUNK_DISK_BYTES, InvalidLabName, LabDiskSpec, LabNodeSpec, LabSpec, MASTER_DISK_BYTES,
    MASTER_MEMORY_MIB, NODE_MEMORY_MIB, highest_free_address, inventory_option, lab_up_command,
    validate_lab_name,
};
pub use up::{LabUpOptions, LabUpOutcome, bring_up_lab};

/// The host directories in which labs are stored.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct LabDirs {
    /// Holds the kernel, the images and the packages. It may be deleted when no lab exists.
    pub cache: PathBuf,
    /// Holds one directory for each lab, with its disks, keys and records. It is not under `/run`,
    /// where the disks would occupy memory.
    pub state: PathBuf,
}

impl LabDirs {
    /// Reads the directories from `MFSCTL_LAB_CACHE` and `MFSCTL_LAB_STATE`. The cache defaults to
    /// `$XDG_CACHE_HOME/mfsctl` or else `/var/cache/mfsctl`, and the state to
    /// `/var/lib/mfsctl/lab`.
    pub fn from_env() -> Self {
        let path = |name: &str| std::env::var_os(name).filter(|v| !v.is_empty()).map(PathBuf::from);
        Self {
            cache: path("MFSCTL_LAB_CACHE")
                .or_else(|| path("XDG_CACHE_HOME").map(|p| p.join("mfsctl")))
                .unwrap_or_else(|| PathBuf::from("/var/cache/mfsctl")),
            state: path("MFSCTL_LAB_STATE").unwrap_or_else(|| PathBuf::from("/var/lib/mfsctl/lab")),
        }
    }

    /// Returns the directory of the named lab, whether or not it exists.
    pub fn lab_dir(&self, name: &str) -> PathBuf {
        self.state.join(name)
    }

    /// Returns the sorted names of the existing labs.
    pub fn list_labs(&self) -> Result<Vec<String>> {
        let entries = fs::read_dir(&self.state);
        if entries.as_ref().is_err_and(|e| e.kind() == ErrorKind::PermissionDenied) {
            return Err(LabError::NotRoot);
        }

        let entries = entries.into_iter().flatten().flatten();
        // A lab that only root can read still counts.
        let is_lab = |path: PathBuf| {
            path.join(RECORD_FILE)
                .try_exists()
                .unwrap_or_else(|e| e.kind() == ErrorKind::PermissionDenied)
        };
        let mut names: Vec<String> = entries
            .filter(|e| is_lab(e.path()))
            .filter_map(|e| e.file_name().into_string().ok())
            .collect();
        names.sort();
        Ok(names)
    }
}

const RECORD_FILE: &str = "lab.json";

/// The saved description of a lab, in `lab.json`.
#[derive(Debug, Clone, Serialize, Deserialize)]
struct LabRecord {
    spec: LabSpec,
    image: PathBuf,
    /// The executable of the machines' kernel. It is empty for a lab of an older mfsctl, which must
    /// be recreated.
    #[serde(default)]
    kernel: PathBuf,
    repository: PathBuf,
    #[serde(default)]
    suite: DebianSuite,
    /// The digest of the extra packages that were added to the repository.
    #[serde(default)]
    packages: Option<String>,
    #[serde(default)]
    lived_in: bool,
    /// The Debian packages that were added to the image.
    #[serde(default)]
    preinstalled: Vec<String>,
    /// The id of the SELinux policy that the machines enforce.
    #[serde(default)]
    selinux_policy: Option<String>,
}

/// The power and network status of one node of a lab.
#[derive(Debug, Clone, Serialize)]
pub struct LabNodeStatus {
    pub name: String,
    pub address: Ipv4Addr,
    pub memory_mb: u32,
    /// The host process that leads the machine's session, or `None` if the machine is off.
    pub pid: Option<u32>,
    /// Whether the node is disconnected from the whole network.
    pub cut: bool,
    /// The nodes from which this node is disconnected individually.
    pub cut_from: Vec<String>,
}

/// A handle to an existing lab, which may or may not be running.
#[derive(Debug, Clone)]
pub struct Lab {
    dirs: LabDirs,
    dir: PathBuf,
    record: LabRecord,
}

impl Lab {
    /// Loads the named lab from its record. Does not start it.
    pub fn open(dirs: &LabDirs, name: &str) -> Result<Self> {
        validate_lab_name(name).map_err(|fault| LabError::InvalidSpec {
            name: name.into(),
            problems: vec![fault.to_string()],
        })?;

        let dir = dirs.lab_dir(name);
        let path = dir.join(RECORD_FILE);
        let text = match fs::read(&path) {
            Err(e) if e.kind() == ErrorKind::NotFound => {
                return Err(LabError::LabNotFound { name: name.into(), path: dir });
            }
            Err(e) if e.kind() == ErrorKind::PermissionDenied => return Err(LabError::NotRoot),
            other => other.map_err(LabError::io(&path))?,
        };
        let record = serde_json::from_slice(&text)
            .map_err(|e| LabError::BadFile { path, reason: e.to_string() })?;
        Ok(Self { dirs: dirs.clone(), dir, record })
    }

    pub fn spec(&self) -> &LabSpec {
        &self.record.spec
    }

    pub fn suite(&self) -> DebianSuite {
        self.record.suite
    }

    /// Returns whether the machines imitate long-used servers (`--lived-in`). Root's login may then
    /// print a greeting and use a shell other than `sh`.
    pub fn is_lived_in(&self) -> bool {
        self.record.lived_in
    }

    pub fn dir(&self) -> &Path {
        &self.dir
    }

    /// Returns the directory that the package server serves.
    pub fn repository_dir(&self) -> &Path {
        &self.record.repository
    }

    /// Returns the path of the inventory from which the lab was created. [`overlay_path`] has the
    /// settings that go on top of it.
    pub fn inventory_file(&self) -> PathBuf {
        inventory::resolve_inventory_path(&self.dir)
    }

    /// Returns the path of the lab's network namespace.
    pub fn namespace_path(&self) -> PathBuf {
        namespace::namespace_path(&self.record.spec.name)
    }

    /// Looks up a node by name. The error lists the nodes that exist.
    fn node_spec(&self, name: &str) -> Result<&LabNodeSpec> {
        self.record.spec.node(name).ok_or_else(|| LabError::NodeNotFound {
            lab: self.record.spec.name.clone(),
            node: name.into(),
            known: self
                .record
                .spec
                .nodes
                .iter()
                .map(|n| n.name.as_str())
                .collect::<Vec<_>>()
                .join(", "),
        })
    }

    /// Returns the handle to a node's virtual machine.
    fn machine<'a>(&'a self, node: &'a LabNodeSpec) -> VirtualMachine<'a> {
        VirtualMachine::new(&self.record.spec, node, &self.dir)
            .with_selinux(self.record.selinux_policy.is_some())
    }

    /// Returns the current power and network status of every node.
    pub fn node_statuses(&self) -> Vec<LabNodeStatus> {
        let faults = self.network_faults();
        let state = |node: &LabNodeSpec| LabNodeStatus {
            name: node.name.clone(),
            address: node.address,
            memory_mb: node.memory_mb,
            pid: self.machine(node).running_leader().map(|leader| leader.pid),
            cut: faults.nodes.contains(&node.name),
            cut_from: faults
                .pairs
                .iter()
                .filter_map(
                    |(a, b)| if *a == node.name { Some(b) } else { (*b == node.name).then_some(a) },
                )
                .cloned()
                .collect(),
        };
        self.record.spec.nodes.iter().map(state).collect()
    }

    /// Returns the file with a node's console output since it was last powered on.
    pub fn console_log_path(&self, node: &str) -> Result<PathBuf> {
        Ok(self.machine(self.node_spec(node)?).console_log_path())
    }

    /// Simulates a power cut of a node. Returns the number of host processes killed, which is 0 if
    /// the node was off.
    pub fn cut_power(&self, node: &str) -> Result<usize> {
        let _lock = lock_lab(
            &self.dirs,
            &self.record.spec.name,
            FlockOperation::LockShared,
            &ignore_progress,
        )?;
        self.machine(self.node_spec(node)?).cut_power()
    }

    /// Powers a node on with its existing disks and waits until its SSH server is ready. Returns
    /// `false` if it was already running.
    pub fn boot(&self, node: &str) -> Result<bool> {
        let _lock = lock_lab(
            &self.dirs,
            &self.record.spec.name,
            FlockOperation::LockShared,
            &ignore_progress,
        )?;
        let machine = self.machine(self.node_spec(node)?);
        if machine.running_leader().is_some() {
            return Ok(false);
        }
        if !network::network_exists(&self.record.spec.name) {
            return Err(LabError::NotRunning { name: self.record.spec.name.clone() });
        }

        machine.power_on(&self.record.kernel, &self.record.image, &self.ensure_ssh_key()?)?;
        machine.wait_until_ready(1, Instant::now() + BOOT_TIMEOUT)?;
        Ok(true)
    }

    /// Reboots a node cleanly with `systemctl reboot` and waits until its SSH server is ready
    /// again.
    pub fn reboot(&self, node: &str) -> Result<()> {
        let machine = self.machine(self.node_spec(node)?);
        let before = machine.boot_count();
        // The connection may close before the command returns.
        let _ = self.exec(node, &["systemctl", "reboot"], Duration::from_secs(20));
        machine.wait_until_ready(before + 1, Instant::now() + BOOT_TIMEOUT)
    }
}

/// Locks a lab against changes by other processes until the returned file is dropped. Powering a
/// node on or off takes a shared lock; `up`, `down` and network faults take an exclusive one.
fn lock_lab(
    dirs: &LabDirs,
    name: &str,
    operation: FlockOperation,
    progress: ProgressCallback<'_>,
) -> Result<File> {
    fs::create_dir_all(&dirs.state).map_err(LabError::io(&dirs.state))?;
    acquire_file_lock(
        &dirs.state.join(format!(".{name}.lock")),
        operation,
        &format!("another mfsctl is changing lab {name}"),
        progress,
    )
}

/// Locks the file at `path` until the returned file is dropped. If another process holds the lock,
/// reports `busy_message` and waits.
fn acquire_file_lock(
    path: &Path,
    operation: FlockOperation,
    busy_message: &str,
    progress: ProgressCallback<'_>,
) -> Result<File> {
    let file = File::create(path).map_err(LabError::io(path))?;
    let non_blocking = match operation {
        FlockOperation::LockShared => FlockOperation::NonBlockingLockShared,
        _ => FlockOperation::NonBlockingLockExclusive,
    };
    if flock(&file, non_blocking).is_err() {
        progress(LabEvent::Note(&format!("{busy_message}: waiting for it")));
        flock(&file, operation)
            .map_err(|e| LabError::Io { what: path.display().to_string(), source: e.into() })?;
    }
    Ok(file)
}

#[cfg(test)]
mod tests {
    use std::sync::Mutex;

    use super::*;

    /// The other lock is released as soon as the wait is reported, so this test would hang without
    /// the report.
    #[test]
    fn a_wait_for_another_mfsctl_is_reported() {
        let dir = tempfile::tempdir().unwrap();
        let dirs = LabDirs { cache: dir.path().into(), state: dir.path().into() };
        for operation in [FlockOperation::LockShared, FlockOperation::LockExclusive] {
            let other = Mutex::new(Some(
                lock_lab(&dirs, "twin", FlockOperation::LockExclusive, &ignore_progress).unwrap(),
            ));
            let on_event = |event: LabEvent<'_>| {
                assert_eq!(
                    event,
                    LabEvent::Note("another mfsctl is changing lab twin: waiting for it")
                );
                *other.lock().unwrap() = None;
            };
            lock_lab(&dirs, "twin", operation, &on_event).unwrap();
            assert!(other.lock().unwrap().is_none());
        }
    }
}
