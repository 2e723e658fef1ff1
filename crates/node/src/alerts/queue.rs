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
//! | `RUN/way/WAY` | see [`Way`] |

use std::fs::{self, File};
use std::path::{Path, PathBuf};

use rustix::fs::{FlockOperation, flock};

use super::Failure;
use super::conf::Conf;
use super::disk::{self, Job};
use super::text::clean;
use super::way::Way;
use crate::files;

/// Bytes of an alert's text.
pub const LONGEST_TEXT: usize = 1000;

#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord)]
pub enum Severity {
    Notice,
    Warning,
    Critical,
}

impl Severity {
    pub fn parse(word: &str) -> Option<Self> {
        [Self::Notice, Self::Warning, Self::Critical].into_iter().find(|severity| severity.word() == word)
    }

    pub fn word(self) -> &'static str {
        match self {
            Self::Notice => "notice",
            Self::Warning => "warning",
            Self::Critical => "critical",
        }
    }
}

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

/// Makes the directories.
pub fn prepare(conf: &Conf) -> Result<(), Failure> {
    let common = ["in", "queue", "done", "way", "tried", "heard"].map(|dir| conf.run.join(dir));
    let of_ways = Way::all(conf).flat_map(|way| ["way", "done"].map(|dir| conf.run.join(dir).join(way.name)));
    let make = |dir: PathBuf| fs::create_dir_all(&dir).map_err(|error| Failure::Other(format!("{}: {error}", dir.display())));
    common.into_iter().chain(of_ways).try_for_each(make)
}

/// The copy goes first: one that is left alone would come again after the next boot.
fn forget(conf: &Conf, gone: &[String]) {
    if !gone.is_empty() {
        disk::run(Job::Forget, gone);
    }
    for name in gone {
        let _ = fs::remove_file(file(conf, name));
    }
}

/// Drops some when too many wait, and keeps count of them. First those that a way has sent, for one receiver who refuses everything must
/// not cost the others what is new; of these and of the rest the least grave first, then the oldest.
pub fn bound(conf: &Conf) {
    let overflow = conf.run.join("overflow");
    let before = fs::read(&overflow).map_or(0, |lines| count(&lines));
    let _ = fs::remove_file(overflow);
    let mut gone = names(conf);
    let too_many = gone.len().saturating_sub(conf.most);
    if too_many > 0 {
        gone.sort_by_cached_key(|name| (!Way::all(conf).any(|way| way.is_done(name)), Alert::read(conf, name).map(|alert| alert.severity)));
    }
    gone.truncate(too_many);
    let dropped = before + count(&gone);
    if dropped == 0 {
        return;
    }
    // Ways that had sent them lost nothing.
    let had: Vec<(Way, Vec<&String>)> = Way::all(conf).map(|way| (way, gone.iter().filter(|name| way.is_done(name)).collect())).collect();
    forget(conf, &gone);
    add(&conf.run.join("dropped"), dropped);
    had.iter().for_each(|(way, names)| way.count_as_told(count(names)));
    conf.log(&format!("{dropped} alerts dropped, the least grave and oldest ones: more than {} were waiting", conf.most));
}

/// Removes what every way is done with. True where nothing is left.
pub fn sweep(conf: &Conf) -> bool {
    let (gone, left): (Vec<String>, Vec<String>) = names(conf).into_iter().partition(|name| Way::all(conf).all(|way| way.is_done(name)));
    forget(conf, &gone);
    for mark in [entries_below(&conf.run.join("done")), entries(&conf.run.join("tried"))].concat() {
        if !file(conf, &name_of(&mark)).exists() {
            let _ = fs::remove_file(mark);
        }
    }
    left.is_empty() && !entries(&conf.run.join("in")).iter().any(|path| path.is_file())
}
