//! Files and directories of a restore: one command at a time, room before, and on the disk after.

use std::fs::{self, File};
use std::io::{self, Read};
use std::path::{Path, PathBuf};
use std::time::{Duration, SystemTime, UNIX_EPOCH};

use moosefs::metadata::checksum_of;
use rustix::fs::{Mode, statvfs};
use rustix::io::{FdFlags, fcntl_setfd};
use rustix::process::umask;

use super::Result;
use crate::files;

/// Seconds that a command waits for the one before.
const WAIT: u64 = 120;
/// MiB that stay free, so that the node itself stays usable.
const MARGIN: u64 = 64;

/// Says what failed, of which file, and why.
pub trait Failed<T> {
    fn of(self, path: &Path, what: &str) -> Result<T>;
}

impl<T> Failed<T> for io::Result<T> {
    fn of(self, path: &Path, what: &str) -> Result<T> {
        self.map_err(|error| format!("{} {what}: {error}", path.display()))
    }
}

fn setting(name: &str, usual: u64) -> u64 {
    std::env::var(name).ok().and_then(|text| text.parse().ok()).unwrap_or(usual)
}

/// One command at a time in that directory, also when the one before lost its operator. A program it started keeps the lock.
pub fn alone<T>(work: &str, command: impl FnOnce(&Path) -> Result<T>) -> Result<T> {
    let work = Path::new(work);
    make_passable(work)?;
    let lock = File::create(work.join(".lock")).of(work, "cannot be written")?;
    fcntl_setfd(&lock, FdFlags::empty()).map_err(io::Error::from).of(work, "cannot be locked")?;
    if !files::locks(&lock, Duration::from_secs(setting("MFS_RESTORE_WAIT", WAIT))) {
        return Err(format!("an earlier run still works in {}: wait until it has ended", work.display()));
    }
    command(work)
}

/// mfsmaster's account has to get through to its scratch directory.
pub fn make_passable(dir: &Path) -> Result<()> {
    let before = umask(Mode::from_raw_mode(0o066));
    let made = make(dir);
    umask(before);
    made
}

pub fn make(dir: &Path) -> Result<()> {
    fs::create_dir_all(dir).of(dir, "cannot be made")
}

/// An empty directory, in place of what a run that was cut off left.
pub fn make_empty(dir: &Path) -> Result<()> {
    remove(dir)?;
    make(dir)
}

/// A file, or a directory with all in it; also where there is none. No link is followed.
pub fn remove(path: &Path) -> Result<()> {
    let is_dir = fs::symlink_metadata(path).is_ok_and(|about| about.is_dir());
    if is_dir { fs::remove_dir_all(path) } else { files::remove(path) }.of(path, "cannot be removed")
}

/// The path with more at the end of its name.
pub fn beside(path: &Path, end: &str) -> PathBuf {
    let mut name = path.as_os_str().to_owned();
    name.push(end);
    name.into()
}

pub fn parent(path: &Path) -> &Path {
    path.parent().unwrap_or(path)
}

/// All names in a directory, sorted. A directory that does not exist has none; one that cannot be listed to its end is an error.
pub fn names(dir: &Path) -> Result<Vec<String>> {
    let entries = match fs::read_dir(dir) {
        Err(error) if files::means_absent(&error) => return Ok(Vec::new()),
        entries => entries.and_then(Iterator::collect::<io::Result<Vec<_>>>).of(dir, "cannot be listed")?,
    };
    let mut names: Vec<String> = entries.iter().filter_map(|entry| entry.file_name().into_string().ok()).collect();
    names.sort();
    Ok(names)
}

/// Whether a path is a regular file, or cannot be examined and so may be one. A link is followed, as mfsmaster follows it.
pub fn may_be_file(path: &Path) -> bool {
    fs::metadata(path).map_or_else(|error| !files::means_absent(&error), |about| about.is_file())
}

/// The files of a directory with such names as MooseFS gives, including those that cannot be examined.
pub fn plain_files(dir: &Path) -> Result<Vec<String>> {
    let plain = |name: &str| !name.starts_with('.') && name.bytes().all(|byte| byte.is_ascii_alphanumeric() || b"._-".contains(&byte));
    Ok(names(dir)?.into_iter().filter(|name| plain(name) && may_be_file(&dir.join(name))).collect())
}

/// 0 of one that is not there.
pub fn size(file: &Path) -> u64 {
    fs::metadata(file).map_or(0, |about| about.len())
}

/// Empty of one that is not there.
pub fn text(file: &Path) -> String {
    String::from_utf8_lossy(&fs::read(file).unwrap_or_default()).into_owned()
}

pub fn sha256(file: &Path) -> io::Result<String> {
    checksum_of(File::open(file)?, &mut || ())
}

pub fn now() -> u64 {
    SystemTime::now().duration_since(UNIX_EPOCH).map_or(0, |since| since.as_secs())
}

/// A reader sees the old text or the new one, also after a power cut.
pub fn put(file: &Path, text: &str) -> Result<()> {
    files::put_durable(file, text).of(file, "cannot be written")
}

/// A file, or the names in a directory. Never all file systems of the machine: the volume's I/O may be frozen.
pub fn flush(path: &Path) -> Result<()> {
    File::open(path).and_then(|file| file.sync_all()).of(path, "cannot be written to the disk")
}

/// A directory and its files.
pub fn flush_all(dir: &Path) -> Result<()> {
    names(dir)?.iter().try_for_each(|name| flush(&dir.join(name)))?;
    flush(dir)
}

/// `DIR.new`, which is whole and on the disk, becomes `DIR`.
pub fn take_name(dir: &Path) -> Result<()> {
    fs::rename(beside(dir, ".new"), dir).of(dir, "cannot be made")?;
    flush(parent(dir))
}

/// With its mode and time.
pub fn copy(from: &Path, to: &Path) -> io::Result<()> {
    let about = fs::metadata(from)?;
    let (mut source, mut copy) = (File::open(from)?, File::create(to)?);
    io::copy(&mut source, &mut copy)?;
    copy.set_permissions(about.permissions())?;
    copy.set_modified(about.modified()?)
}

/// Whether so many bytes fit; the error says how many do.
pub fn roomy(dir: &Path, bytes: u64) -> Result<()> {
    would_be_roomy(dir, bytes, 0)
}

/// The same, once so many bytes are freed.
pub fn would_be_roomy(dir: &Path, bytes: u64, freed: u64) -> Result<()> {
    let about = statvfs(dir).map_err(io::Error::from).of(dir, "cannot be read")?;
    let free = about.f_bavail.saturating_mul(about.f_frsize).saturating_add(freed) >> 20;
    let need = (bytes >> 20).saturating_add(setting("MFS_RESTORE_MARGIN", MARGIN));
    if free >= need { Ok(()) } else { Err(format!("{} has {free} MiB free, {need} MiB are needed", dir.display())) }
}

/// Refuses where so many bytes do not fit.
pub fn room(dir: &Path, bytes: u64) -> Result<()> {
    roomy(dir, bytes).map_err(|why| format!("{why}: free space there"))
}

/// A file that ends where its disk fails, as at a bad block.
pub struct UpToFault {
    file: Option<File>,
}

impl UpToFault {
    pub fn open(path: &Path) -> Self {
        Self { file: File::open(path).ok() }
    }

    pub fn failed(&self) -> bool {
        self.file.is_none()
    }
}

impl Read for UpToFault {
    fn read(&mut self, buffer: &mut [u8]) -> io::Result<usize> {
        match self.file.as_mut().map_or(Ok(0), |file| file.read(buffer)) {
            Err(error) if error.kind() != io::ErrorKind::Interrupted => {
                self.file = None;
                Ok(0)
            }
            read => read,
        }
    }
}
