//! Provides the inventory that `mfsctl -i lab` loads: the inventory from which the lab was created,
//! plus an overlay with the lab's SSH and repository settings. The entry point is
//! [`write_inventory_files`].

use std::os::unix::fs::symlink;
use std::path::{Path, PathBuf};

use super::error::{LabError, Result};
use super::machine::write_file_atomically;
use super::package_server::PACKAGE_SERVER_PORT;
use super::repository::MAIN_COMPONENT;
use super::{Lab, LabDirs};

pub(super) const INVENTORY_FILE: &str = "inventory.yaml";
pub(super) const REPOSITORY_KEY_FILE: &str = "repository.asc";
const OVERLAY_FILE: &str = "overlay.yaml";

/// The inventory from which a lab is created.
#[derive(Debug, Clone, PartialEq, Eq)]
pub enum LabInventorySource {
    /// The text of an inventory, which is saved in the lab's directory.
    Text(String),
    /// The absolute path of an inventory file, which stays where it is.
    File(PathBuf),
}

/// Returns the path of the inventory that `-i lab` loads for the named lab, with symbolic links
/// resolved.
pub fn inventory_path(name: &str) -> PathBuf {
    resolve_inventory_path(&LabDirs::from_env().lab_dir(name))
}

/// Returns the path of the named lab's inventory overlay, which holds its SSH login and package
/// repository.
pub fn overlay_path(name: &str) -> PathBuf {
    LabDirs::from_env().lab_dir(name).join(OVERLAY_FILE)
}

/// Returns the path of the inventory in a lab's directory, with symbolic links resolved if the file
/// exists.
pub(super) fn resolve_inventory_path(dir: &Path) -> PathBuf {
    let path = dir.join(INVENTORY_FILE);
    std::fs::canonicalize(&path).unwrap_or(path)
}

/// Renders the top-level inventory keys that point into the lab: how to log in and where packages
/// come from.
fn render_overlay(lab: &Lab) -> String {
    let dir = lab.dir.display();
    format!(
        "ssh:\n  user: root\n  identities: [{key}]\n  known_hosts: {known}\n  netns: {netns}\n\
         repositories:\n  moosefs:\n    mirror:\n      url: \
         http://{gateway}:{PACKAGE_SERVER_PORT}/debian\n      suite: {suite}\n      components: \
         [{MAIN_COMPONENT}]\n      key: !file {dir}/{REPOSITORY_KEY_FILE}\n      exclusive: true\n",
        key = lab.ssh_key_path().display(),
        known = lab.known_hosts_path().display(),
        netns = lab.namespace_path().display(),
        gateway = lab.record.spec.gateway,
        suite = lab.record.suite,
    )
}

/// Writes the overlay and the inventory into the lab's directory. An inventory file is linked
/// rather than copied, so that relative paths in it keep their meaning.
pub(super) fn write_inventory_files(lab: &Lab, source: &LabInventorySource) -> Result<()> {
    write_file_atomically(&lab.dir.join(OVERLAY_FILE), render_overlay(lab).as_bytes())?;
    let path = lab.dir.join(INVENTORY_FILE);
    match source {
        LabInventorySource::Text(text) => write_file_atomically(&path, text.as_bytes()),
        LabInventorySource::File(file) => {
            let temporary_link = lab.dir.join("inventory.new");
            let _ = std::fs::remove_file(&temporary_link);
            symlink(file, &temporary_link)
                .and_then(|()| std::fs::rename(&temporary_link, &path))
                .map_err(LabError::io(&path))
        }
    }
}
