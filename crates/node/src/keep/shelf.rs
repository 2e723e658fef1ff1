//! The small files of one directory. The service looks at dozens of them each second, so it reads one again only where the kernel tells of a change.

use std::collections::BTreeMap;
use std::io;
use std::path::{Path, PathBuf};
use std::sync::{Mutex, MutexGuard, PoisonError};

use nix::sys::inotify::{AddWatchFlags as Change, InitFlags, Inotify};

use crate::files;

/// The first line of a file, if there is one.
type Text = Option<String>;

pub struct Shelf {
    dir: PathBuf,
    known: Mutex<Known>,
}

#[derive(Default)]
struct Known {
    bell: Option<Inotify>,
    /// Without that every file is read each time.
    watched: bool,
    texts: BTreeMap<String, Text>,
    /// What each file had when it was last read successfully. That counts while it cannot be read.
    last_read: BTreeMap<String, Text>,
    /// Why the last read of a file failed.
    errors: BTreeMap<String, io::Error>,
    /// What a full file system did not take, and what the file had then. It counts until somebody else changes the file.
    unwritten: BTreeMap<String, (String, Text)>,
}

impl Shelf {
    pub fn new(dir: &Path) -> Self {
        Self { dir: dir.to_owned(), known: Mutex::default() }
    }

    fn known(&self) -> MutexGuard<'_, Known> {
        self.known.lock().unwrap_or_else(PoisonError::into_inner)
    }

    /// Begins to watch the directory, or does so anew: somebody may have replaced it, or mounted another over it.
    pub fn watch(&self) {
        let mut known = self.known();
        if known.bell.is_none() {
            known.bell = Inotify::init(InitFlags::IN_NONBLOCK | InitFlags::IN_CLOEXEC).ok();
        }
        let changes = Change::IN_MODIFY | Change::IN_CREATE | Change::IN_DELETE | Change::IN_MOVE;
        known.watched = known.bell.as_ref().is_some_and(|bell| bell.add_watch(&self.dir, changes).is_ok());
        known.texts.clear();
    }

    /// From now on all counts that was written until now.
    pub fn refresh(&self) {
        let known = &mut *self.known();
        while let Some(changes) = known.bell.as_ref().and_then(|bell| bell.read_events().ok()) {
            for change in changes {
                match change.name {
                    Some(name) => drop(known.texts.remove(&*name.to_string_lossy())),
                    // Too many changes, or the end of the directory.
                    None => known.watched = false,
                }
            }
        }
    }

    /// Reads a file. After an error it returns what the file had before, and records the error for [`Self::read_error`].
    fn load(&self, known: &mut Known, name: &str) -> Text {
        let (found, cacheable) = match files::read_optional(&self.dir.join(name)) {
            Ok(text) => {
                let found = text.map(|text| text.lines().next().unwrap_or_default().to_owned());
                known.errors.remove(name);
                known.last_read.insert(name.to_owned(), found.clone());
                (found, true)
            }
            Err(error) => {
                // The kernel reports when a directory or a socket is replaced, but not when a disk works again.
                let cacheable = error.kind() == files::NOT_A_FILE;
                known.errors.insert(name.to_owned(), error);
                (known.last_read.get(name).cloned().flatten(), cacheable)
            }
        };
        if cacheable {
            known.texts.insert(name.to_owned(), found.clone());
        }
        found
    }

    /// Why a file cannot be read, with its path. A missing file is no error.
    pub fn read_error(&self, name: &str) -> Option<String> {
        self.text(name);
        self.known().errors.get(name).map(|error| format!("cannot read {}: {error}", self.dir.join(name).display()))
    }

    /// Whether the name exists, also as a pipe or a socket.
    pub fn exists(&self, name: &str) -> bool {
        self.text(name).is_some() || self.known().errors.get(name).is_some_and(|error| error.kind() == files::NOT_A_FILE)
    }

    /// The first line of a file, as it was last read successfully.
    pub fn text(&self, name: &str) -> Text {
        let mut known = self.known();
        let cached = known.texts.get(name).filter(|_| known.watched).cloned();
        let found = cached.unwrap_or_else(|| self.load(&mut known, name));
        match known.unwritten.get(name) {
            Some((meant, then)) if *then == found => return Some(meant.clone()),
            Some(_) => drop(known.unwritten.remove(name)),
            None => {}
        }
        found
    }

    pub fn said(&self, name: &str) -> Option<String> {
        self.text(name).filter(|line| !line.is_empty())
    }

    pub fn put(&self, name: &str, text: &str) {
        let written = files::put(&self.dir.join(name), text).is_ok();
        let mut known = self.known();
        known.texts.remove(name);
        known.unwritten.remove(name);
        let line = text.lines().next().unwrap_or_default().to_owned();
        if written {
            known.last_read.insert(name.to_owned(), Some(line));
        } else {
            let found = self.load(&mut known, name);
            known.unwritten.insert(name.to_owned(), (line, found));
        }
    }

    pub fn forget(&self, name: &str) {
        if self.text(name).is_some() || self.known().errors.contains_key(name) {
            let _ = files::remove(&self.dir.join(name));
            let mut known = self.known();
            known.last_read.remove(name);
            known.texts.remove(name);
            known.unwritten.remove(name);
        }
    }

    /// There may be room again.
    pub fn catch_up(&self) {
        let names: Vec<String> = self.known().unwritten.keys().cloned().collect();
        for name in names {
            if let Some(text) = self.text(&name).filter(|_| self.known().unwritten.contains_key(&name)) {
                self.put(&name, &text);
            }
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_file_is_read_again_when_somebody_has_changed_it() {
        let dir = tempfile::tempdir().unwrap();
        let (shelf, file) = (Shelf::new(dir.path()), dir.path().join("hold"));
        shelf.watch();
        let changes: [(&dyn Fn() -> std::io::Result<()>, _); 3] =
            [(&|| files::put(&file, "1"), Some("1")), (&|| std::fs::write(&file, "2"), Some("2")), (&|| files::remove(&file), None)];
        for (change, then) in changes {
            let before = shelf.text("hold");
            change().unwrap();
            assert_eq!(shelf.text("hold"), before, "it was read without need");
            shelf.refresh();
            assert_eq!(shelf.text("hold").as_deref(), then);
        }
    }

    #[test]
    fn an_unreadable_file_keeps_its_last_value_and_reports_the_error() {
        let dir = tempfile::tempdir().unwrap();
        let (shelf, file) = (Shelf::new(dir.path()), dir.path().join("holding"));
        assert_eq!(shelf.read_error("holding"), None);
        files::put(&file, "token").unwrap();
        assert_eq!(shelf.said("holding").as_deref(), Some("token"));
        files::remove(&file).unwrap();
        std::fs::create_dir(&file).unwrap();
        assert_eq!(shelf.said("holding").as_deref(), Some("token"));
        assert!(shelf.read_error("holding").is_some());
        std::fs::remove_dir(&file).unwrap();
        assert_eq!((shelf.said("holding"), shelf.read_error("holding")), (None, None));
    }

    #[test]
    fn what_could_not_be_written_counts_and_is_written_later() {
        let dir = tempfile::tempdir().unwrap();
        let run = dir.path().join("run");
        let shelf = Shelf::new(&run);
        shelf.put("fault", "9 ours");
        shelf.put("wish", "backup");
        assert_eq!(shelf.said("fault").as_deref(), Some("9 ours"));
        std::fs::create_dir(&run).unwrap();
        std::fs::write(run.join("wish"), "master\n").unwrap();
        shelf.catch_up();
        assert_eq!(["fault", "wish"].map(|name| files::first_line(&run.join(name)).unwrap()), ["9 ours", "master"]);
    }
}
