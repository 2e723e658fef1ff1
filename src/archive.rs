//! Metadata backups and support bundles on the operator's machine. Start with [`BackupStore`], which creates and prunes backups, and
//! [`SupportBundle`].
//!
//! Each backup has a [`BackupManifest`] that describes it and, after a successful test restore, a [`RestoreProof`].

mod bundle;
mod checksums;
mod manifest;
mod read;
mod records;
mod store;
#[cfg(test)]
pub mod testing;

use std::fs::{self, File, OpenOptions};
use std::io::{self, Write};
use std::os::unix::fs::OpenOptionsExt;
use std::path::{Path, PathBuf};

pub use bundle::{BundleManifest, SupportBundle};
pub use checksums::{CHECKSUMS_FILE, file_sha256, file_sha256_with_keepalive, verify_checksums};
pub use manifest::{BackupManifest, BackupSourceRole, ChangeTime, MANIFEST_FILE, RestoreProof};
pub use read::{find_conflicting_changelogs, is_metadata_or_changelog, is_safe_file_name, read_metadata_directory};
pub use records::{LastBackup, LastRehearsal, read_last_backup, read_last_rehearsal, record_last_backup, record_last_rehearsal};
pub use store::{BackupStore, PartialBackup};

/// An error while writing or reading a backup or a support bundle.
#[derive(Debug, thiserror::Error)]
#[non_exhaustive]
pub enum ArchiveError {
    /// Another mfsctl process is writing into the same directory.
    #[error("{}: another backup is being written there", .0.display())]
    Busy(PathBuf),
    /// A file system operation failed.
    #[error("{}: {source}", .path.display())]
    Io {
        path: PathBuf,
        #[source]
        source: io::Error,
    },
    /// The file is invalid, or has changed since it was written.
    #[error("{}: {reason}", .path.display())]
    Damaged { path: PathBuf, reason: String },
}

/// Returns the number of bytes that an unprivileged user can still write to the file system that holds `path`.
pub fn available_space(path: &Path) -> io::Result<u64> {
    let space = rustix::fs::statvfs(path)?;
    Ok(space.f_bavail.saturating_mul(space.f_frsize))
}

/// Returns the directory that contains `path`, or `.` for a bare file name.
pub fn parent_directory(path: &Path) -> &Path {
    path.parent().filter(|p| !p.as_os_str().is_empty()).unwrap_or(Path::new("."))
}

/// Returns all entries of `dir`, in no particular order.
fn list_directory(dir: &Path) -> Result<Vec<fs::DirEntry>, ArchiveError> {
    fs::read_dir(dir).and_then(Iterator::collect).map_err(io_error_at(dir))
}

/// Creates or truncates a file and opens it for writing. A new file gets mode 0600.
fn create_private_file(path: &Path) -> Result<File, ArchiveError> {
    OpenOptions::new().create(true).write(true).truncate(true).mode(0o600).open(path).map_err(io_error_at(path))
}

/// Writes `text` to a file, which is created with mode 0600, and syncs it to disk.
fn write_private_file(path: &Path, text: &str) -> Result<(), ArchiveError> {
    let mut file = create_private_file(path)?;
    file.write_all(text.as_bytes()).and_then(|()| file.sync_all()).map_err(io_error_at(path))
}

/// Serializes `value` as indented JSON with a final newline.
fn to_pretty_json(value: &impl serde::Serialize) -> String {
    serde_json::to_string_pretty(value).unwrap_or_default() + "\n"
}

/// Syncs a directory's entries to disk. `EINVAL` is ignored, because some network file systems cannot sync directories, such as SMB before
/// Linux 4.17.
fn sync_directory(dir: &Path) -> Result<(), ArchiveError> {
    match File::open(dir).and_then(|dir| dir.sync_all()) {
        Err(e) if e.kind() == io::ErrorKind::InvalidInput => Ok(()),
        result => result.map_err(io_error_at(dir)),
    }
}

/// Returns a closure for `map_err` that wraps an I/O error and `path` in [`ArchiveError::Io`].
fn io_error_at(path: &Path) -> impl FnOnce(io::Error) -> ArchiveError {
    let path = path.to_owned();
    move |source| ArchiveError::Io { path, source }
}

/// Creates an [`ArchiveError::Damaged`] for `path`.
fn damaged_error(path: &Path, reason: impl Into<String>) -> ArchiveError {
    ArchiveError::Damaged { path: path.to_owned(), reason: reason.into() }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn sync_tolerates_file_systems_that_cannot_sync_directories() {
        let refused = File::open("/proc").unwrap().sync_all().unwrap_err();
        assert_eq!(refused.kind(), io::ErrorKind::InvalidInput);
        sync_directory(Path::new("/proc")).unwrap();
        assert!(sync_directory(Path::new("/no/such")).is_err());
    }
}
