//! One change of the role at a time, whether the service makes it or a person's command.

use std::fs::File;

use rustix::fs::{FlockOperation, flock};
use rustix::io::{Errno, retry_on_intr};

use super::job::within;
use crate::settings::Settings;

pub const ROLE: &str = "lock";

/// Held until it is dropped. Where not even its file can be made nobody has it, and the work is done all the same.
pub struct Lock {
    file: Option<File>,
    waited: bool,
}

impl Lock {
    fn open(settings: &Settings, name: &str) -> Self {
        Self { file: File::options().append(true).create(true).open(settings.run.join(name)).ok(), waited: false }
    }

    fn gets(&self) -> bool {
        self.file.as_ref().is_none_or(|file| flock(file, FlockOperation::NonBlockingLockExclusive) != Err(Errno::WOULDBLOCK))
    }

    pub fn wait(settings: &Settings, name: &str) -> Self {
        let mut lock = Self::open(settings, name);
        lock.waited = !lock.gets();
        if let Some(file) = lock.file.as_ref().filter(|_| lock.waited) {
            let _ = retry_on_intr(|| flock(file, FlockOperation::LockExclusive));
        }
        lock
    }

    pub fn within(settings: &Settings, name: &str, seconds: u64) -> Option<Self> {
        let lock = Self::open(settings, name);
        within(seconds, || lock.gets()).then_some(lock)
    }

    pub fn waited(&self) -> bool {
        self.waited
    }
}

impl Drop for Lock {
    /// A program that another thread is just starting has the file open, too.
    fn drop(&mut self) {
        if let Some(file) = &self.file {
            let _ = flock(file, FlockOperation::Unlock);
        }
    }
}

/// For the service, while it takes no step itself: whether a person's command does.
pub fn by_hand(settings: &Settings) -> bool {
    settings.run.join("busy").exists() && !Lock::open(settings, ROLE).gets()
}
