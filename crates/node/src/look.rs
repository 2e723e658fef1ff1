//! One look of the service, for those who do what the core does not know of, and what they do aside.

use std::path::Path;
use std::sync::Arc;
use std::sync::atomic::{AtomicBool, Ordering};
use std::thread;

use takeover::{Seen, Wish};

use crate::files;
use crate::keep::Files;
use crate::machine::drbd::Volume;
use crate::settings::Settings;

pub struct Look<'a> {
    /// Uptime in seconds.
    pub now: u64,
    pub settings: &'a Arc<Settings>,
    pub files: &'a Files,
    pub volume: &'a Volume,
    pub seen: &'a Seen,
    pub wish: Wish,
    pub healthy: bool,
    /// What is wrong with this node; empty where nothing is.
    pub why: &'a str,
    /// It has the votes.
    pub votes: bool,
    pub down: bool,
    /// Seconds since the peer was lost.
    pub lost: Option<u64>,
    /// A promotion or demotion is under way.
    pub busy: bool,
}

impl Look<'_> {
    /// In DRBD's words, as each alert ends.
    pub fn state(&self) -> String {
        let Volume { connection, role, disk, peer_disk, .. } = self.volume;
        format!("({role}, {connection}, {disk}/{peer_disk})")
    }

    /// The seconds left of a person's pause, and its reason.
    pub fn held(&self) -> Option<(u64, String)> {
        self.files.in_force("hold", self.now)
    }
}

/// What may take long, or wait for a disk: aside, and not again while it is under way.
#[derive(Clone, Default)]
pub struct Task(Arc<AtomicBool>);

struct Ends(Arc<AtomicBool>);

impl Drop for Ends {
    fn drop(&mut self) {
        self.0.store(false, Ordering::Release);
    }
}

impl Task {
    pub fn run(&self, work: impl FnOnce() + Send + 'static) {
        if !self.0.swap(true, Ordering::Acquire) {
            let ends = Ends(Arc::clone(&self.0));
            // Without a thread it is for the next look.
            let _ = thread::Builder::new().spawn(move || {
                let _ends = ends;
                work();
            });
        }
    }
}

/// Whether to send `what` now: it is not what was sent last, or that was so many seconds ago. With /run full the note is empty, and it is sent once.
pub fn due(note: &Path, now: u64, seconds: u64, what: &str) -> bool {
    if note.exists() {
        let told = files::first_line(note).unwrap_or_default();
        let (at, before) = told.split_once(' ').unwrap_or_default();
        if before == what && at.parse().is_ok_and(|at: u64| now < at + seconds) || told.is_empty() {
            return false;
        }
    }
    if files::put(note, &format!("{now} {what}")).is_err() {
        let _ = std::fs::write(note, "");
    }
    true
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn the_same_is_told_once_in_its_time_and_another_thing_at_once() {
        let dir = tempfile::tempdir().unwrap();
        let note = dir.path().join("told");
        let due = |now, what| due(&note, now, 3600, what);
        assert_eq!([due(100, "a"), due(3699, "a"), due(3700, "a"), due(3701, "b"), due(3702, "b")], [true, false, true, true, false]);
        std::fs::write(&note, "").unwrap();
        assert!(!due(9_999_999, "c"));
    }

    #[test]
    fn what_is_under_way_is_not_begun_again() {
        let (task, begun) = (Task::default(), Arc::new(AtomicBool::new(false)));
        let (first, second) = (Arc::clone(&begun), Arc::clone(&begun));
        task.run(move || {
            while !first.load(Ordering::Relaxed) {
                thread::yield_now();
            }
        });
        task.run(move || second.store(true, Ordering::Relaxed));
        assert!(!begun.load(Ordering::Relaxed));
        begun.store(true, Ordering::Relaxed);
        while task.0.load(Ordering::Acquire) {
            thread::yield_now();
        }
    }
}
