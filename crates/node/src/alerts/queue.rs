//! What waits to be sent. Other versions read and write the same files.
//!
//! | file | what |
//! |---|---|
//! | `RUN/in` | alerts as they were dropped; `VAR/in`: by a node that was about to reboot |
//! | `RUN/heard` | those of `VAR/in` that were taken in |
//! | `RUN/queue` | a file an alert, whose name sorts by time; `VAR/queue`: copies that survive a reboot |
//! | `RUN/done/WAY` | what a way has sent or given up; `VAR/done/WAY`: the same of copies that another way has still to send |
//! | `RUN/tried` | when an alert failed first |
//! | `RUN/dropped` | how many were too many since the boot; `RUN/overflow`: a line for each that `mfs-ha` took out of `RUN/in` |
//! | `RUN/way/WAY` | see way.rs |

use std::fs::{self, File};
use std::path::{Path, PathBuf};

use rustix::fs::{FlockOperation, flock};

use super::conf::Conf;
use super::text::clean;
use crate::alert::Severity;
use crate::files;

/// Bytes of an alert's text.
pub const LONGEST_TEXT: usize = 1000;

/// A file of the queue: `EPOCH TAB SEVERITY TAB KIND TAB TEXT`.
pub struct Alert {
    pub time: i64,
    pub severity: Severity,
    pub kind: String,
    pub text: String,
}

impl Alert {
    /// `None` where it is gone, or damaged.
    pub fn read(conf: &Conf, name: &str) -> Option<Self> {
        let bytes = fs::read(file(conf, name)).ok()?;
        let line = bytes.split(|byte| *byte == b'\n').next()?;
        let mut fields = line.splitn(4, |byte| *byte == b'\t').map(|field| clean(field, LONGEST_TEXT));
        let (time, severity) = (fields.next()?.parse().ok()?, Severity::parse(&fields.next()?)?);
        Some(Self { time, severity, kind: fields.next()?, text: fields.next()? })
    }

    pub fn line(&self) -> String {
        format!("{}\t{}\t{}\t{}\n", self.time, self.severity.word(), self.kind, self.text)
    }
}

/// Held until it is dropped.
pub struct Lock(File);

impl Lock {
    pub fn try_take(path: &Path) -> Option<Self> {
        let file = File::create(path).ok()?;
        flock(&file, FlockOperation::NonBlockingLockExclusive).ok().map(|()| Self(file))
    }
}

impl Drop for Lock {
    /// Closing is not enough: a child that is stuck before its `exec` has the file open too.
    fn drop(&mut self) {
        let _ = flock(&self.0, FlockOperation::Unlock);
    }
}

/// What is in a directory and not hidden, sorted.
pub fn entries(dir: &Path) -> Vec<PathBuf> {
    let all = fs::read_dir(dir).into_iter().flatten().flatten();
    let mut paths: Vec<PathBuf> = all.map(|entry| entry.path()).filter(|path| !name_of(path).starts_with('.')).collect();
    paths.sort();
    paths
}

/// What is in the directories of a directory.
pub fn entries_below(dir: &Path) -> Vec<PathBuf> {
    entries(dir).iter().flat_map(|dir| entries(dir)).collect()
}

pub fn name_of(path: &Path) -> String {
    path.file_name().unwrap_or_default().to_string_lossy().into_owned()
}

pub fn number(path: &Path) -> Option<i64> {
    files::first_line(path)?.trim().parse().ok()
}

/// Changes the count in a file.
pub fn add(path: &Path, more: i64) {
    let _ = files::put(path, &(number(path).unwrap_or(0) + more).to_string());
}

pub fn count<T>(all: &[T]) -> i64 {
    i64::try_from(all.len()).unwrap_or(i64::MAX)
}

pub fn file(conf: &Conf, name: &str) -> PathBuf {
    conf.run.join("queue").join(name)
}

/// Of all that wait, the oldest first.
pub fn names(conf: &Conf) -> Vec<String> {
    entries(&conf.run.join("queue")).iter().filter(|path| path.is_file()).map(|path| name_of(path)).collect()
}
