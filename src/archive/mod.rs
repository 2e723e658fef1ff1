//! Backups of metadata on this machine: what each holds and proves, how a new one comes to be, which ones stay; and archives
//! of what somebody needs who is to help.

mod bundle;
mod last;
mod manifest;
mod read;
mod store;
mod sums;
#[cfg(test)]
pub mod testing;

use std::fs::{self, File, OpenOptions};
use std::io::{self, Write};
use std::os::unix::fs::OpenOptionsExt;
use std::path::{Path, PathBuf};

pub use bundle::{Bundle, Contents};
pub use last::{LastBackup, LastRehearsal, last_backup, last_rehearsal, record, record_rehearsal};
pub use manifest::{ChangeTime, MANIFEST, Manifest, Proof, Role};
pub use read::{differing, is_metadata_or_changelog, is_plain_name, read_directory};
pub use store::{BackupStore, Partial};
pub use sums::{SUMS, check, sha256, sha256_while};

/// Why a backup could not be written or read.
#[derive(Debug, thiserror::Error)]
#[non_exhaustive]
pub enum ArchiveError {
    /// Another mfsctl writes into the same directory.
    #[error("{}: another backup is being written there", .0.display())]
    Busy(PathBuf),
    /// The system said no.
    #[error("{}: {source}", .path.display())]
    Io {
        path: PathBuf,
        #[source]
        source: io::Error,
    },
    /// It is not, or no longer, what was written.
    #[error("{}: {reason}", .path.display())]
    Damaged { path: PathBuf, reason: String },
}

/// Bytes that can be written to the file system of a path.
pub fn available(path: &Path) -> io::Result<u64> {
    let space = rustix::fs::statvfs(path)?;
    Ok(space.f_bavail.saturating_mul(space.f_frsize))
}

/// The directory that a file lies in: of a bare name the present one.
pub fn directory_of(path: &Path) -> &Path {
    path.parent().filter(|p| !p.as_os_str().is_empty()).unwrap_or(Path::new("."))
}

fn entries(dir: &Path) -> Result<Vec<fs::DirEntry>, ArchiveError> {
    fs::read_dir(dir).and_then(Iterator::collect).map_err(at(dir))
}

/// An empty file that only its owner may read.
fn create(path: &Path) -> Result<File, ArchiveError> {
    OpenOptions::new().create(true).write(true).truncate(true).mode(0o600).open(path).map_err(at(path))
}

/// Writes such a file, and waits until it is on the disk.
fn write(path: &Path, text: &str) -> Result<(), ArchiveError> {
    let mut file = create(path)?;
    file.write_all(text.as_bytes()).and_then(|()| file.sync_all()).map_err(at(path))
}

fn json(value: &impl serde::Serialize) -> String {
    serde_json::to_string_pretty(value).unwrap_or_default() + "\n"
}

/// Waits until the names in a directory are on the disk. Some shares cannot be asked to, as SMB before Linux 4.17: EINVAL.
fn sync(dir: &Path) -> Result<(), ArchiveError> {
    match File::open(dir).and_then(|dir| dir.sync_all()) {
        Err(e) if e.kind() == io::ErrorKind::InvalidInput => Ok(()),
        done => done.map_err(at(dir)),
    }
}

fn at(path: &Path) -> impl FnOnce(io::Error) -> ArchiveError {
    let path = path.to_owned();
    move |source| ArchiveError::Io { path, source }
}

fn damaged(path: &Path, reason: impl Into<String>) -> ArchiveError {
    ArchiveError::Damaged { path: path.to_owned(), reason: reason.into() }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_file_system_that_cannot_flush_directories_will_do() {
        let refused = File::open("/proc").unwrap().sync_all().unwrap_err();
        assert_eq!(refused.kind(), io::ErrorKind::InvalidInput);
        sync(Path::new("/proc")).unwrap();
        assert!(sync(Path::new("/no/such")).is_err());
    }
}
