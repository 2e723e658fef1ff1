//! Small files that others read at any moment: settings, notes, and what keepalived hears.

use std::fs::{self, File};
use std::io::{self, Write};
use std::os::unix::fs::{MetadataExt, PermissionsExt, chown};
use std::path::{Path, PathBuf};
use std::sync::atomic::{AtomicU32, Ordering};
use std::time::{Duration, Instant};

use rustix::fs::{FlockOperation, flock};

/// Reads a file that need not exist. Only a missing name is `None`: a read error, a dangling link and anything but a regular file are errors.
pub fn read_optional(path: &Path) -> io::Result<Option<String>> {
    match fs::metadata(path) {
        Err(error) if error.kind() == io::ErrorKind::NotFound && !path.is_symlink() => return Ok(None),
        Err(error) => return Err(error),
        // A pipe would block its reader.
        Ok(meta) if !meta.is_file() => return Err(io::Error::new(NOT_A_FILE, "it is not a regular file")),
        Ok(_) => {}
    }
    match fs::read(path) {
        Err(error) if error.kind() == io::ErrorKind::NotFound => Ok(None),
        read => read.map(|text| Some(String::from_utf8_lossy(&text).into_owned())),
    }
}

/// The kind of error that [`read_optional`] returns for a directory, a pipe or a socket.
pub const NOT_A_FILE: io::ErrorKind = io::ErrorKind::InvalidInput;

/// Whether an error proves that nothing is at a path. Every other error leaves that unknown.
pub fn means_absent(error: &io::Error) -> bool {
    matches!(error.kind(), io::ErrorKind::NotFound | io::ErrorKind::NotADirectory)
}

/// Whether a name exists, or an error hides whether it does. [`Path::exists`] is false after an error.
pub fn may_exist(path: &Path) -> bool {
    !fs::symlink_metadata(path).is_err_and(|error| error.kind() == io::ErrorKind::NotFound)
}

/// The first line; `None` if the file is missing, empty or unreadable. What decides on a promotion, a vote or a deletion uses [`read_optional`].
pub fn first_line(path: &Path) -> Option<String> {
    let text = fs::read(path).ok()?;
    String::from_utf8_lossy(&text).lines().next().filter(|line| !line.is_empty()).map(str::to_owned)
}

/// Where its next text is written first. Commands and the service's threads write the same files at once.
fn draft(path: &Path) -> PathBuf {
    static NUMBER: AtomicU32 = AtomicU32::new(0);
    let mut name = path.as_os_str().to_owned();
    name.push(format!(".new.{}.{}", std::process::id(), NUMBER.fetch_add(1, Ordering::Relaxed)));
    name.into()
}

/// A reader sees the old text or the new one. Where there is no room for a second file it is written in place: with a full /run a sick master
/// still steps down.
pub fn put(path: &Path, text: &str) -> io::Result<()> {
    let (new, text) = (draft(path), format!("{text}\n"));
    fs::write(&new, &text).and_then(|()| fs::rename(&new, path)).or_else(|_| {
        let _ = fs::remove_file(&new);
        let mut file = fs::OpenOptions::new().write(true).open(path)?;
        file.write_all(text.as_bytes())?;
        file.set_len(text.len() as u64)
    })
}

/// As [`put`], and it survives a power cut, by its name too.
pub fn put_durable(path: &Path, text: &str) -> io::Result<()> {
    let new = draft(path);
    let written = File::create(&new).and_then(|mut file| {
        file.write_all(format!("{text}\n").as_bytes())?;
        file.sync_all()?;
        fs::rename(&new, path)
    });
    if written.is_err() {
        let _ = fs::remove_file(&new);
    }
    written.and_then(|()| sync_name(path))
}

/// Puts on the disk that there is such a file, or none any more.
pub fn sync_name(path: &Path) -> io::Result<()> {
    path.parent().map_or(Ok(()), |parent| File::open(parent)?.sync_all())
}

/// A lock that others take with `flock`, held until the file is dropped; `None` where it is not had within that time.
pub fn lock(path: &Path, patience: Duration) -> Option<File> {
    File::create(path).ok().filter(|file| locks(file, patience))
}

/// The same with a file that is open.
pub fn locks(file: &File, patience: Duration) -> bool {
    let (begin, mut nap) = (Instant::now(), Duration::from_millis(1));
    while flock(file, FlockOperation::NonBlockingLockExclusive).is_err() {
        if begin.elapsed() >= patience {
            return false;
        }
        std::thread::sleep(nap);
        nap = (nap * 2).min(Duration::from_millis(50));
    }
    true
}

/// Removes it, also where there is none.
pub fn remove(path: &Path) -> io::Result<()> {
    fs::remove_file(path).or_else(|error| if error.kind() == io::ErrorKind::NotFound { Ok(()) } else { Err(error) })
}

/// A directory that only root enters.
pub fn make_private(dir: &Path) -> io::Result<()> {
    fs::create_dir_all(dir)?;
    fs::set_permissions(dir, PermissionsExt::from_mode(0o700))
}

/// Gives a file the owner of another.
pub fn own_like(file: &Path, other: &Path) -> io::Result<()> {
    let owner = fs::metadata(other)?;
    chown(file, Some(owner.uid()), Some(owner.gid()))
}

/// For a file or a message that is read by lines.
pub fn one_line(text: &str) -> String {
    text.replace(char::is_control, " ")
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn what_is_put_is_read_and_can_be_removed_twice() {
        let dir = tempfile::tempdir().unwrap();
        let file = dir.path().join("health");
        for put in [put, put_durable] {
            assert_eq!(first_line(&file), None);
            put(&file, "1").unwrap();
            put(&file, "0 why\nmore").unwrap();
            assert_eq!(first_line(&file).as_deref(), Some("0 why"));
            remove(&file).unwrap();
            remove(&file).unwrap();
        }
        assert!(put_durable(&dir.path().join("none/file"), "").is_err());
        assert_eq!(fs::read_dir(dir.path()).unwrap().count(), 0);
    }

    #[test]
    fn only_a_missing_name_or_a_file_in_place_of_a_directory_means_absent() {
        let dir = tempfile::tempdir().unwrap();
        fs::write(dir.path().join("file"), "").unwrap();
        std::os::unix::fs::symlink("loop", dir.path().join("loop")).unwrap();
        let is_absent = |name: &str| means_absent(&fs::metadata(dir.path().join(name)).unwrap_err());
        assert_eq!(["missing", "file/child", "loop"].map(is_absent), [true, true, false]);
    }

    #[test]
    fn two_writers_never_show_a_reader_half_a_text() {
        let dir = tempfile::tempdir().unwrap();
        let file = &dir.path().join("wish");
        put(file, "stop").unwrap();
        std::thread::scope(|scope| {
            for word in ["stop", "undecided"] {
                scope.spawn(move || {
                    for _ in 0..300 {
                        put(file, word).unwrap();
                        let seen = fs::read_to_string(file).unwrap();
                        assert!(seen == "stop\n" || seen == "undecided\n", "{seen:?}");
                    }
                });
            }
        });
    }
}
