//! What a restore keeps on this computer until it has ended, so that the same command can go on after an interruption: what is
//! back already looks like any file then, and the older versions of its path like the newest.

use std::collections::BTreeSet;
use std::fs;
use std::hash::{DefaultHasher, Hash, Hasher};
use std::path::{Path, PathBuf};
use std::time::Duration;

use serde::{Deserialize, Serialize};

use crate::engine::history;
use crate::error::{Error, Result};
use crate::files::trash::Pick;
use crate::protocol::files::TrashFile;

/// After that the same words mean another restore.
const LONGEST: Duration = Duration::from_secs(86_400);
/// How the names of these files begin.
const NAME: &str = "trash-restore";

#[derive(Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct Unfinished {
    /// Whether the files go into the folder `--to`.
    pub into: bool,
    /// When the last of the files found was deleted.
    pub until: u32,
    /// Numbers of older versions, which stay in the trash.
    pub older: BTreeSet<u32>,
}

impl Unfinished {
    /// A restore of these files, which leaves older ones where they are.
    pub fn new(into: bool, picks: &[Pick], older: &[Pick]) -> Self {
        let until = picks.iter().chain(older).map(|p| p.file.attr.changed).max().unwrap_or_default();
        Self { into, until, older: older.iter().map(|p| p.file.inode.0).collect() }
    }

    /// Where that of a command is kept: several people may restore at once.
    pub fn place(command: &str) -> Result<PathBuf> {
        let mut hash = DefaultHasher::new();
        command.hash(&mut hash);
        history::state_dir().map(|dir| dir.join(format!("{NAME}-{:016x}.json", hash.finish()))).map_err(Error::failed)
    }

    /// One that was interrupted.
    pub fn read(place: &Path) -> Option<Self> {
        let age = fs::metadata(place).and_then(|file| file.modified()).ok()?.elapsed().unwrap_or_default();
        let found = serde_json::from_slice(&fs::read(place).ok()?).ok()?;
        (age < LONGEST).then_some(found)
    }

    /// Keeps it, in place of an earlier one; those that mean nothing any more are removed.
    pub fn write(&self, place: &Path) -> Result<()> {
        for file in place.parent().and_then(|dir| fs::read_dir(dir).ok()).into_iter().flatten().flatten() {
            let modified = file.metadata().and_then(|about| about.modified());
            let is_over = modified.is_ok_and(|at| at.elapsed().is_ok_and(|age| age >= LONGEST));
            if is_over && file.file_name().to_string_lossy().starts_with(NAME) {
                // It does no harm if it stays.
                let _ = fs::remove_file(file.path());
            }
        }
        let written = serde_json::to_vec(self).map_err(std::io::Error::from).and_then(|text| fs::write(place, text));
        written.map_err(|e| Error::failed(format!("{}: {e}", place.display())).nothing_changed())
    }

    /// Whether it leaves this file in the trash.
    pub fn leaves(&self, file: &TrashFile) -> bool {
        file.attr.changed <= self.until && self.older.contains(&file.inode.0)
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::protocol::files::{Attr, Inode, Kind};

    #[test]
    fn it_is_for_the_same_command_and_for_a_day() {
        let dir = tempfile::tempdir().unwrap();
        let place = dir.path().join("x");
        let one = Unfinished { into: true, until: 20, older: BTreeSet::from([1]) };
        assert_eq!(Unfinished::read(&place), None);
        one.write(&place).unwrap();
        assert_eq!(Unfinished::read(&place), Some(one));
        let file = fs::File::options().write(true).open(&place).unwrap();
        file.set_modified(std::time::SystemTime::now() - LONGEST).unwrap();
        assert_eq!(Unfinished::read(&place), None);
        fs::write(&place, "{\"into\":true,").unwrap();
        assert_eq!(Unfinished::read(&place), None, "cut off while it was written");
        assert_ne!(Unfinished::place("a").unwrap(), Unfinished::place("b").unwrap(), "two at once keep theirs");
    }

    #[test]
    fn those_that_nobody_finished_do_not_pile_up() {
        let dir = tempfile::tempdir().unwrap();
        let one = Unfinished { into: true, until: 20, older: BTreeSet::new() };
        for (name, age) in [("trash-restore.json", LONGEST), ("trash-restore-1.json", LONGEST / 2), ("history.jsonl", LONGEST)] {
            fs::write(dir.path().join(name), "{}").unwrap();
            let file = fs::File::options().write(true).open(dir.path().join(name)).unwrap();
            file.set_modified(std::time::SystemTime::now() - age).unwrap();
        }
        one.write(&dir.path().join("trash-restore-2.json")).unwrap();
        let there = |name: &str| dir.path().join(name).exists();
        assert!(!there("trash-restore.json") && there("trash-restore-1.json") && there("trash-restore-2.json") && there("history.jsonl"));
    }

    #[test]
    fn older_files_stay_unless_they_were_deleted_again() {
        let begun = Unfinished { into: false, until: 20, older: BTreeSet::from([1]) };
        let file = |inode, changed| {
            let attr = Attr { kind: Kind::File, mode: 0, uid: 0, gid: 0, accessed: 0, modified: 0, changed, links: 0, length: 0 };
            TrashFile { inode: Inode(inode), path: b"/a".to_vec(), attr, stays: 0 }
        };
        assert_eq!([(1, 20), (2, 20), (1, 21)].map(|(inode, changed)| begun.leaves(&file(inode, changed))), [true, false, false]);
    }
}
