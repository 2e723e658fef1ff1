//! Editing of the inventory file: read it, validate a draft, and replace it atomically. Start with
//! [`read_inventory_for_edit`] and [`replace_inventory`].

use std::fs;
use std::io::Write;
use std::os::unix::fs::{MetadataExt, PermissionsExt, fchown};
use std::path::{Path, PathBuf};

use crate::archive::parent_directory;
use crate::context::{CommandContext, inventory_error};
use crate::error::{Error, Result};
use crate::inventory::model::Cluster;
use crate::inventory::{
    Diagnostic, LoadOptions, LoadedInventory, load_inventory_text, workstation,
};
use crate::report;

/// Loads and validates `text` as a draft of the inventory at `path`. An invalid draft is an error.
pub fn load_draft(context: &CommandContext, path: &Path, text: String) -> Result<LoadedInventory> {
    load_draft_or_diagnostics(context, path, text)?
        .map_err(|diagnostics| inventory_error(&diagnostics))
}

/// Loads a draft like [`load_draft`], but returns the diagnostics of an invalid draft as the inner
/// error.
pub fn load_draft_or_diagnostics(
    context: &CommandContext,
    path: &Path,
    text: String,
) -> Result<std::result::Result<LoadedInventory, Vec<Diagnostic>>> {
    let (_, overlays) = context.resolve_inventory()?;
    let options = LoadOptions {
        overlays,
        age_identities: context.global.age_identity.clone(),
        draft: true,
        ..LoadOptions::default()
    };
    Ok(load_inventory_text(path, text, &options))
}

/// Returns the canonical path and the text of the inventory file. Fails if the inventory comes from
/// standard input.
pub fn read_inventory_for_edit(context: &CommandContext) -> Result<(PathBuf, String)> {
    let (path, _) = context.resolve_inventory()?;
    if path == Path::new(workstation::STDIN) {
        return Err(Error::input(
            "the inventory comes from standard input, so it cannot be changed",
        )
        .hint("name its file with -i FILE"));
    }
    // Resolve symbolic links, so that the file is replaced and not a link to it.
    let path = fs::canonicalize(&path).unwrap_or(path);
    let text = workstation::read_inventory_file(&path)
        .map_err(|diagnostic| inventory_error(&[*diagnostic]))?;
    Ok((path, text))
}

/// Fails if the file no longer has `original_text`, so that a draft does not overwrite edits that
/// were made while a prompt was open.
pub fn ensure_not_edited(path: &Path, original_text: &str) -> Result<()> {
    if workstation::read_inventory_file(path).is_ok_and(|current| current == original_text) {
        return Ok(());
    }
    Err(Error::input(format!(
        "{} was edited in the meantime, and was not overwritten",
        path.display()
    ))
    .hint("run the same command again"))
}

/// Returns whether two cluster definitions are equal, ignoring the values of secrets.
pub fn clusters_are_equal(a: &Cluster, b: &Cluster) -> bool {
    matches!((serde_json::to_value(a), serde_json::to_value(b)), (Ok(a), Ok(b)) if a == b)
}

/// Replaces the inventory file atomically, keeping its mode, and prints that it changed.
///
/// # Errors
/// Fails if the file cannot be written. It is unchanged in that case.
pub fn replace_inventory(path: &Path, text: &str) -> Result<()> {
    replace_inventory_quietly(path, text)?;
    report::print_message(&format!("changed {}", path.display()));
    Ok(())
}

/// Replaces the inventory file like [`replace_inventory`], without printing a message.
pub fn replace_inventory_quietly(path: &Path, text: &str) -> Result<()> {
    let mode = fs::metadata(path).map(|m| m.permissions().mode() & 0o777).unwrap_or(0o600);
    write_file_atomically(path, text, mode)
        .map_err(|e| Error::input(format!("{}: {e}", path.display())))
}

/// Writes a file atomically with the given mode, by syncing a temporary file and renaming it.
///
/// A replaced file keeps its owner and group as far as this user may set them, because the
/// exporter's user also reads the inventory.
pub fn write_file_atomically(path: &Path, text: &str, mode: u32) -> std::io::Result<()> {
    let mut temp_file =
        tempfile::Builder::new().prefix(".mfsctl-").tempfile_in(parent_directory(path))?;
    temp_file.write_all(text.as_bytes())?;
    if let Ok(old) = fs::metadata(path) {
        let change_owner = |owner| fchown(temp_file.as_file(), owner, Some(old.gid()));
        let _ = change_owner(Some(old.uid())).or_else(|_| change_owner(None));
    }
    temp_file
        .as_file()
        .set_permissions(fs::Permissions::from_mode(mode))
        .or_else(ignore_unsupported_chmod)?;
    temp_file.as_file().sync_all()?;
    temp_file.persist(path).map(drop).map_err(|e| e.error)
}

/// Treats a permission error from setting the mode of a new file as success.
///
/// Windows drives have no modes: under WSL they ignore them or reject them with `EPERM`. Elsewhere
/// the mode of a newly created file can always be set.
fn ignore_unsupported_chmod(error: std::io::Error) -> std::io::Result<()> {
    if error.kind() == std::io::ErrorKind::PermissionDenied { Ok(()) } else { Err(error) }
}

#[cfg(test)]
mod tests {
    use std::os::unix::fs::chown;

    use super::*;

    #[test]
    fn only_eperm_from_chmod_is_ignored() {
        let refused = |errno| ignore_unsupported_chmod(std::io::Error::from_raw_os_error(errno));
        // EPERM, EIO, ENOSPC.
        assert!(refused(1).is_ok() && refused(5).is_err() && refused(28).is_err());
    }

    #[test]
    fn atomic_write_sets_the_mode_and_keeps_the_owner() {
        let dir = tempfile::tempdir().unwrap();
        let path = dir.path().join("x");
        for mode in [0o600, 0o640] {
            write_file_atomically(&path, "text", mode).unwrap();
            assert_eq!(fs::metadata(&path).unwrap().permissions().mode() & 0o777, mode);
        }
        assert_eq!(fs::read_dir(dir.path()).unwrap().count(), 1);
        // Only root may do that.
        if chown(&path, Some(1), Some(2)).is_ok() {
            write_file_atomically(&path, "text", 0o640).unwrap();
            let kept = fs::metadata(&path).unwrap();
            assert_eq!((kept.uid(), kept.gid(), kept.permissions().mode() & 0o777), (1, 2, 0o640));
        }
    }
}
