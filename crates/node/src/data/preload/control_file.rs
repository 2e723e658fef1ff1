//! The node program's side of the file that it shares with the library. The main type is
//! [`ControlFile`].

use std::fs::{self, File};
use std::io::{self, Write};
use std::os::fd::AsRawFd;
use std::os::unix::fs::{FileExt, OpenOptionsExt};
use std::path::{Path, PathBuf};
use std::time::Duration;

use agent_status::FlushCounters;
use group_commit::MappedTail;
use group_commit::control::{CONTROL_WORDS, ControlField};
use group_commit::tail::{SessionPhase, SharedTail};
use rustix::io::Errno;
use rustix::process::{FlockType, fcntl_getlk};

use crate::host::files;
use crate::host::machine::uptime_ms;

const WORD_BYTES: usize = size_of::<u64>();
/// How long the permission to batch lasts unless the HA agent renews it. It thus ends after a
/// downgrade to an agent that cannot recover a torn batch.
const BATCHING_LEASE_MS: u64 = 300_000;

/// An open control file of one daemon.
pub struct ControlFile(File);

impl ControlFile {
    /// Creates a new control file that does not allow batching yet. If the file system is nearly
    /// full, it has no space for a tail.
    pub fn create(path: &Path, lacks_fsync: bool) -> io::Result<Self> {
        let Self(mut file) = Self::create_without_tail(path)?;
        let header_bytes = file.metadata()?.len();
        let mut zeros = io::Read::take(io::repeat(0), SharedTail::FILE_BYTES - header_bytes);
        if io::copy(&mut zeros, &mut file).is_err() {
            file.set_len(header_bytes)?;
        }

        let control = Self(file);
        control.write(ControlField::LacksFsync, lacks_fsync.into())?;
        Ok(control)
    }

    /// Creates a new control file in which all words are 0.
    pub fn create_without_tail(path: &Path) -> io::Result<Self> {
        // A process gets SIGBUS if its mapped file is truncated, or has a hole on a full file
        // system.
        Self::retire(path)?;
        let mut file =
            File::options().read(true).write(true).create_new(true).mode(0o600).open(path)?;
        file.write_all(&[0; CONTROL_WORDS * WORD_BYTES])?;
        Ok(Self(file))
    }

    /// Removes the control file of a process that has ended. If it has the tail of a session that
    /// was not closed, it is kept at [`retired_path`].
    pub fn retire(path: &Path) -> io::Result<()> {
        let tail = match Self::open(path) {
            Err(error) if files::means_absent(&error) => return Ok(()),
            opened => opened?.map_tail()?,
        };

        if tail.is_some_and(|tail| tail.session().phase != SessionPhase::Closed) {
            fs::rename(path, retired_path(path))
        } else {
            files::remove_if_exists(path)
        }
    }

    /// Opens an existing control file, whose process may have ended.
    pub fn open(path: &Path) -> io::Result<Self> {
        File::options().read(true).write(true).open(path).map(Self)
    }

    /// Returns the pid of the running process whose library uses this file.
    pub fn attached_pid(&self) -> Option<u32> {
        let lock = fcntl_getlk(&self.0, &FlockType::WriteLock.into()).ok()??;
        Some(lock.pid?.as_raw_nonzero().get().cast_unsigned())
    }

    /// Maps the tail of memory commit. Returns `None` if the file has no space for one.
    pub fn map_tail(&self) -> io::Result<Option<MappedTail>> {
        if self.0.metadata()?.len() < SharedTail::FILE_BYTES {
            return Ok(None);
        }
        MappedTail::new(self.0.as_raw_fd()).map(Some).ok_or_else(io::Error::last_os_error)
    }

    /// Renews or withdraws the permission to batch.
    pub fn allow_batching(&self, is_allowed: bool) -> io::Result<()> {
        self.write(
            ControlField::BatchUntil,
            if is_allowed { uptime_ms() + BATCHING_LEASE_MS } else { 0 },
        )
    }

    /// Returns the flushes since the start of the process.
    pub fn counters(&self) -> io::Result<FlushCounters> {
        Ok(FlushCounters {
            changes: self.read(ControlField::Changes)?,
            flushes: self.read(ControlField::Flushes)?
                + self.read(ControlField::BackgroundFlushes)?,
            microseconds: self.read(ControlField::FlushMicroseconds)?
                + self.read(ControlField::BackgroundFlushMicroseconds)?,
        })
    }

    /// Adds a flush of memory commit to the counters.
    pub fn count_background_flush(&self, duration: Duration) {
        let increase = |field, amount: u64| self.write(field, self.read(field)? + amount);
        let _ = increase(ControlField::BackgroundFlushes, 1);
        let _ = increase(ControlField::BackgroundFlushMicroseconds, duration.as_micros() as u64);
    }

    /// Records that a flush of memory commit has failed.
    pub fn record_flush_error(&self, error: &io::Error) -> io::Result<()> {
        let errno = error.raw_os_error().unwrap_or(Errno::IO.raw_os_error());
        self.write(ControlField::FlushError, errno.unsigned_abs().into())
    }

    /// Returns the error of the flush after which the library has ended the process.
    pub fn flush_error(&self) -> Option<io::Error> {
        let errno = self.read(ControlField::FlushError).ok().filter(|errno| *errno != 0)?;
        Some(io::Error::from_raw_os_error(errno.try_into().ok()?))
    }

    /// Reads one word.
    pub fn read(&self, field: ControlField) -> io::Result<u64> {
        let mut word = [0; WORD_BYTES];
        self.0.read_exact_at(&mut word, offset_of(field))?;
        Ok(u64::from_ne_bytes(word))
    }

    /// Writes one word.
    pub fn write(&self, field: ControlField, value: u64) -> io::Result<()> {
        self.0.write_all_at(&value.to_ne_bytes(), offset_of(field))
    }
}

/// Returns where the control file at `path` is kept if its tail may still be needed.
pub fn retired_path(path: &Path) -> PathBuf {
    path.with_extension("retired")
}

fn offset_of(field: ControlField) -> u64 {
    (field as usize * WORD_BYTES) as u64
}
