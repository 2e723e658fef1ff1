//! Implements `lab down`, which removes all processes, the namespace, the taps and the files of a
//! lab, even if its records are lost. The entry point is [`tear_down_lab`].

use std::fs;
use std::path::Path;

use rustix::fs::FlockOperation;

use super::error::{LabError, Result};
use super::process::ProcessFilter;
use super::progress::ProgressCallback;
use super::spec::validate_lab_name;
use super::{LabDirs, lock_lab, network, package_server, process};

/// Stops a lab and deletes its files. Returns whether the lab existed.
///
/// With `keep_disks` the files stay, and the next `lab up` boots the same machines again.
pub fn tear_down_lab(
    dirs: &LabDirs,
    name: &str,
    keep_disks: bool,
    progress: ProgressCallback<'_>,
) -> Result<bool> {
    validate_lab_name(name).map_err(|fault| LabError::InvalidSpec {
        name: name.into(),
        problems: vec![fault.to_string()],
    })?;
    if !rustix::process::geteuid().is_root() {
        return Err(LabError::NotRoot);
    }

    let _lock = lock_lab(dirs, name, FlockOperation::LockExclusive, progress)?;
    let dir = dirs.lab_dir(name);
    let existed = dir.exists() || network::network_exists(name);
    if keep_disks {
        stop_lab(name, &dir)?;
    } else {
        stop_and_delete_lab(name, &dir)?;
    }
    Ok(existed)
}

/// Stops a lab and deletes its directory. The caller holds the lab's lock.
pub(super) fn stop_and_delete_lab(name: &str, dir: &Path) -> Result<()> {
    stop_lab(name, dir)?;
    if dir.exists() {
        fs::remove_dir_all(dir).map_err(LabError::io(dir))?;
    }
    Ok(())
}

/// Kills the machines and the package server of a lab and removes its network.
fn stop_lab(name: &str, dir: &Path) -> Result<()> {
    // All machines of a lab boot from disks below its directory; no record is needed to find them.
    let machines = ProcessFilter {
        program_prefix: "linux".into(),
        argument_prefix: format!("ubd0={}/nodes/", dir.display()),
        leader: None,
    };
    process::kill_processes(&format!("lab {name}"), &machines)?;
    process::kill_processes(
        &format!("lab {name}: package server"),
        &package_server::package_server_filter(dir),
    )?;
    network::remove_network(name)
}
