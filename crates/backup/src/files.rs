//! Private and durable files, and their error type [`ArchiveError`].

use std::fs::{self, DirBuilder, File, OpenOptions};
use std::io::{self, Read, Write};
use std::os::unix::fs::{DirBuilderExt, OpenOptionsExt};
use std::path::{Path, PathBuf};

/// The maximum size of a manifest, a list of checksums or a similar record. Real ones have a few
/// kilobytes.
const MAX_RECORD_MIB: u64 = 8;

/// Opens a regular file. Anything else is refused, because a named pipe would block for ever, and a
/// device may never end.
pub fn open_regular_file(path: &Path) -> io::Result<File> {
    if fs::metadata(path)?.is_file() {
        File::open(path)
    } else {
        Err(io::Error::other("it is not a regular file"))
    }
}

/// Reads a small text file that describes a backup.
pub fn read_record(path: &Path) -> io::Result<Vec<u8>> {
    let mut content = Vec::new();
    if open_regular_file(path)?.take((MAX_RECORD_MIB << 20) + 1).read_to_end(&mut content)? as u64
        > MAX_RECORD_MIB << 20
    {
        return Err(io::Error::other(format!("it exceeds the limit of {MAX_RECORD_MIB} MiB")));
    }
    Ok(content)
}

/// An error while writing or reading a backup or a support bundle.
#[derive(Debug, thiserror::Error)]
#[non_exhaustive]
pub enum ArchiveError {
    /// Another process is writing into the same directory.
    #[error("{}: another backup is being written to this directory", .0.display())]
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

/// Returns the number of bytes that an unprivileged user can still write to the file system that
/// holds `path`.
pub fn available_space(path: &Path) -> io::Result<u64> {
    let space = rustix::fs::statvfs(path)?;
    Ok(space.f_bavail.saturating_mul(space.f_frsize))
}

/// Returns the directory that contains `path`, or `.` for a bare file name.
pub fn parent_directory(path: &Path) -> &Path {
    path.parent().filter(|p| !p.as_os_str().is_empty()).unwrap_or(Path::new("."))
}

/// Returns all entries of `dir`, in no particular order.
pub fn list_directory(dir: &Path) -> Result<Vec<fs::DirEntry>, ArchiveError> {
    fs::read_dir(dir).and_then(Iterator::collect).map_err(io_error_at(dir))
}

/// Creates or truncates a file and opens it for writing. A new file gets mode 0600.
pub fn create_private_file(path: &Path) -> Result<File, ArchiveError> {
    OpenOptions::new()
        .create(true)
        .write(true)
        .truncate(true)
        .mode(0o600)
        .open(path)
        .map_err(io_error_at(path))
}

/// Writes `text` to a file, which is created with mode 0600, and syncs it to disk.
pub fn write_private_file(path: &Path, text: &str) -> Result<(), ArchiveError> {
    let mut file = create_private_file(path)?;
    file.write_all(text.as_bytes()).and_then(|()| file.sync_all()).map_err(io_error_at(path))
}

/// Serializes `value` as indented JSON with a final newline.
pub fn to_pretty_json(value: &impl serde::Serialize) -> String {
    serde_json::to_string_pretty(value).unwrap_or_default() + "\n"
}

/// Syncs a directory's entries to disk. `EINVAL` is ignored, because some network file systems
/// cannot sync directories, such as SMB before Linux 4.17.
pub fn sync_directory(dir: &Path) -> Result<(), ArchiveError> {
    match File::open(dir).and_then(|dir| dir.sync_all()) {
        Err(e) if e.kind() == io::ErrorKind::InvalidInput => Ok(()),
        result => result.map_err(io_error_at(dir)),
    }
}

/// Returns a closure for `map_err` that wraps an I/O error and `path` in [`ArchiveError::Io`].
pub fn io_error_at(path: &Path) -> impl FnOnce(io::Error) -> ArchiveError {
    let path = path.to_owned();
    move |source| ArchiveError::Io { path, source }
}

/// Creates an [`ArchiveError::Damaged`] for `path`.
pub fn damaged_error(path: &Path, reason: impl Into<String>) -> ArchiveError {
    ArchiveError::Damaged { path: path.to_owned(), reason: reason.into() }
}

/// Writes `value` as JSON to `path` atomically, and creates the parent directory if necessary.
pub fn write_json_atomically(
    path: &Path,
    value: &impl serde::Serialize,
) -> Result<(), ArchiveError> {
    let parent = path.parent().unwrap_or(Path::new("."));
    DirBuilder::new().recursive(true).mode(0o700).create(parent).map_err(io_error_at(parent))?;
    let mut name = path.file_name().unwrap_or_default().to_owned();
    name.push(".new");
    let temp_path = path.with_file_name(name);
    write_private_file(&temp_path, &to_pretty_json(value))?;
    fs::rename(&temp_path, path).map_err(io_error_at(path))?;
    sync_directory(parent)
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
