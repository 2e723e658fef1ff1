//! Reads and atomically replaces small files that other processes may read at any moment: settings,
//! state files, and the health that keepalived tracks. Start with [`write_atomically`] and
//! [`read_optional`].

use std::fs::{self, File};
use std::io::{self, Write};
use std::os::unix::fs::{MetadataExt, PermissionsExt, lchown};
use std::path::{Path, PathBuf};
use std::sync::atomic::{AtomicU32, Ordering};
use std::time::{Duration, SystemTime};

use rustix::fs::{FlockOperation, flock};
use rustix::time::{ClockId, clock_gettime};

use super::wait;

/// Returns the current time of the clock that dates files. It lags behind [`SystemTime::now`] by
/// several milliseconds, so a file that is written after a call of that may appear to be older.
pub fn current_file_time() -> SystemTime {
    let since_epoch = Duration::try_from(clock_gettime(ClockId::RealtimeCoarse));
    since_epoch.map_or_else(|_| SystemTime::now(), |elapsed| SystemTime::UNIX_EPOCH + elapsed)
}

/// Reads a file that need not exist. Only a missing name is `None`: a read error, a dangling link
/// and anything but a regular file are errors.
pub fn read_optional(path: &Path) -> io::Result<Option<String>> {
    match fs::metadata(path) {
        Err(error) if error.kind() == io::ErrorKind::NotFound && !path.is_symlink() => {
            return Ok(None);
        }
        Err(error) => return Err(error),
        // A pipe would block its reader.
        Ok(meta) if !meta.is_file() => {
            return Err(io::Error::new(NOT_A_FILE, "it is not a regular file"));
        }
        Ok(_) => {}
    }
    match fs::read(path) {
        Err(error) if error.kind() == io::ErrorKind::NotFound => Ok(None),
        read => read.map(|text| Some(String::from_utf8_lossy(&text).into_owned())),
    }
}

/// The kind of error that [`read_optional`] returns for a directory, a pipe or a socket.
pub const NOT_A_FILE: io::ErrorKind = io::ErrorKind::InvalidInput;

/// Returns whether an error proves that nothing is at a path. Every other error leaves that
/// unknown.
pub fn means_absent(error: &io::Error) -> bool {
    matches!(error.kind(), io::ErrorKind::NotFound | io::ErrorKind::NotADirectory)
}

/// Returns whether a name exists, or an error hides whether it does. [`Path::exists`] is false
/// after an error.
pub fn may_exist(path: &Path) -> bool {
    !fs::symlink_metadata(path).is_err_and(|error| error.kind() == io::ErrorKind::NotFound)
}

/// Returns the first line of a file, or `None` if the file is missing or unreadable, or that line
/// is empty. Code that decides on a promotion, a vote or a deletion must use [`read_optional`]
/// instead.
pub fn read_first_line(path: &Path) -> Option<String> {
    let text = fs::read(path).ok()?;
    String::from_utf8_lossy(&text).lines().next().filter(|line| !line.is_empty()).map(str::to_owned)
}

/// Returns a temporary path next to `path` for its next content. Each call gives another one,
/// because commands and the HA agent's threads write the same files concurrently.
fn unique_temp_path(path: &Path) -> PathBuf {
    static NEXT_SEQUENCE_NUMBER: AtomicU32 = AtomicU32::new(0);
    let mut name = path.as_os_str().to_owned();
    name.push(format!(
        ".new.{}.{}",
        std::process::id(),
        NEXT_SEQUENCE_NUMBER.fetch_add(1, Ordering::Relaxed)
    ));
    name.into()
}

/// Replaces a file with `text` and a newline, so that a reader sees either the old or the new
/// content. The file is not synced.
///
/// If there is no space for a second file, the existing one is overwritten in place. That lets an
/// unhealthy master step down even when `/run` is full.
pub fn write_atomically(path: &Path, text: &str) -> io::Result<()> {
    let temp_path = unique_temp_path(path);
    let text = format!("{text}\n");
    fs::write(&temp_path, &text).and_then(|()| fs::rename(&temp_path, path)).or_else(|_| {
        let _ = fs::remove_file(&temp_path);
        let mut file = fs::OpenOptions::new().write(true).open(path)?;
        file.write_all(text.as_bytes())?;
        file.set_len(text.len() as u64)
    })
}

/// Atomically replaces a file with `text` and a newline, and syncs the file and its directory, so
/// that it survives a power cut. Unlike [`write_atomically`], it never overwrites in place.
pub fn write_durably(path: &Path, text: &str) -> io::Result<()> {
    write_bytes_durably(path, format!("{text}\n").as_bytes())
}

/// Works like [`write_durably`], with the exact `content`.
pub fn write_bytes_durably(path: &Path, content: &[u8]) -> io::Result<()> {
    let temp_path = unique_temp_path(path);
    let written = File::create(&temp_path).and_then(|mut file| {
        file.write_all(content)?;
        file.sync_all()?;
        fs::rename(&temp_path, path)
    });
    if written.is_err() {
        let _ = fs::remove_file(&temp_path);
    }
    written.and_then(|()| sync_parent_directory(path))
}

/// Reads a random number from the kernel.
pub fn random_number() -> io::Result<u64> {
    let mut bytes = [0; 8];
    io::Read::read_exact(&mut File::open("/dev/urandom")?, &mut bytes)?;
    Ok(u64::from_ne_bytes(bytes))
}

/// Syncs the directory that contains `path`, which makes the creation, renaming or removal of that
/// name durable.
pub fn sync_parent_directory(path: &Path) -> io::Result<()> {
    path.parent().map_or(Ok(()), |parent| File::open(parent)?.sync_all())
}

/// Creates a file and takes an exclusive `flock` on it, which is held until the returned file is
/// dropped. Returns `None` if the file cannot be created, or cannot be locked within `timeout`.
pub fn acquire_lock_file(path: &Path, timeout: Duration) -> Option<File> {
    File::create(path).ok().filter(|file| try_lock_within(file, timeout))
}

/// Takes an exclusive `flock` on an open file. Returns false if that does not succeed within
/// `timeout`.
pub fn try_lock_within(file: &File, timeout: Duration) -> bool {
    // Each pause doubles the time that has been waited.
    let pause =
        |waited: Duration| waited.clamp(Duration::from_millis(1), Duration::from_millis(50));
    let try_lock = || flock(file, FlockOperation::NonBlockingLockExclusive).ok();
    wait::poll(timeout, pause, try_lock).is_some()
}

/// Removes a file. It is no error if the file does not exist.
pub fn remove_if_exists(path: &Path) -> io::Result<()> {
    fs::remove_file(path)
        .or_else(|error| if error.kind() == io::ErrorKind::NotFound { Ok(()) } else { Err(error) })
}

/// Creates a directory with its parents if necessary, and sets its mode to 0700, so that only root
/// can enter it.
pub fn create_private_directory(dir: &Path) -> io::Result<()> {
    fs::create_dir_all(dir)?;
    fs::set_permissions(dir, PermissionsExt::from_mode(0o700))
}

/// Gives `file` the owner and the group of `reference`. If `file` is a link, its target stays as it
/// is.
pub fn copy_ownership(file: &Path, reference: &Path) -> io::Result<()> {
    let owner = fs::metadata(reference)?;
    lchown(file, Some(owner.uid()), Some(owner.gid()))
}

/// Replaces all control characters with spaces, so that `text` fits into a file or a message that
/// is read line by line.
pub fn to_single_line(text: &str) -> String {
    text.replace(char::is_control, " ")
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_new_file_is_dated_at_or_just_after_the_current_file_time() {
        let dir = tempfile::tempdir().unwrap();
        for name in 0..100 {
            let before = current_file_time();
            let file = File::create(dir.path().join(name.to_string())).unwrap();

            let delay = file.metadata().unwrap().modified().unwrap().duration_since(before);
            assert!(delay.unwrap() < Duration::from_secs(60));
        }
    }

    #[test]
    fn written_file_is_read_back_and_removal_is_idempotent() {
        let dir = tempfile::tempdir().unwrap();
        let file = dir.path().join("health");
        for write in [write_atomically, write_durably] {
            assert_eq!(read_first_line(&file), None);
            write(&file, "1").unwrap();
            write(&file, "0 why\nmore").unwrap();
            assert_eq!(read_first_line(&file).as_deref(), Some("0 why"));
            remove_if_exists(&file).unwrap();
            remove_if_exists(&file).unwrap();
        }
        assert!(write_durably(&dir.path().join("none/file"), "").is_err());
        assert_eq!(fs::read_dir(dir.path()).unwrap().count(), 0);
    }

    #[test]
    fn only_a_missing_name_or_a_file_in_place_of_a_directory_means_absent() {
        let dir = tempfile::tempdir().unwrap();
        fs::write(dir.path().join("file"), "").unwrap();
        std::os::unix::fs::symlink("loop", dir.path().join("loop")).unwrap();
        let is_absent =
            |name: &str| means_absent(&fs::metadata(dir.path().join(name)).unwrap_err());
        assert_eq!(["missing", "file/child", "loop"].map(is_absent), [true, true, false]);
    }

    #[test]
    fn concurrent_writers_never_expose_partial_content() {
        let dir = tempfile::tempdir().unwrap();
        let file = &dir.path().join("wish");
        write_atomically(file, "stop").unwrap();
        std::thread::scope(|scope| {
            for word in ["stop", "undecided"] {
                scope.spawn(move || {
                    for _ in 0..300 {
                        write_atomically(file, word).unwrap();
                        let content = fs::read_to_string(file).unwrap();
                        assert!(content == "stop\n" || content == "undecided\n", "{content:?}");
                    }
                });
            }
        });
    }
}
