//! The local state file that lets an interrupted `mfsctl trash restore` resume. The entry point is
//! [`TrashRestoreState`].
//!
//! Without it, files that are already restored would look like any other file, and the older
//! versions of their paths would look like the newest.

use std::collections::BTreeSet;
use std::fs;
use std::hash::{DefaultHasher, Hash, Hasher};
use std::path::{Path, PathBuf};
use std::time::Duration;

use moosefs::protocol::files::TrashFile;
use serde::{Deserialize, Serialize};

use crate::engine::history;
use crate::error::{Error, Result};
use crate::files::trash::SelectedTrashFile;

/// Age after which a state file is ignored, so that the same command starts a new restore.
const MAX_STATE_AGE: Duration = Duration::from_secs(86_400);
/// Prefix of the names of the state files.
const STATE_FILE_PREFIX: &str = "trash-restore";

/// The decisions of an unfinished trash restore, which a rerun of the same command must repeat.
#[derive(Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct TrashRestoreState {
    /// Whether the files are restored into the directory `--to`.
    pub into: bool,
    /// The latest deletion time among the files that were found, in Unix seconds.
    pub until: u32,
    /// Inode numbers of the older versions, which stay in the trash.
    pub older: BTreeSet<u32>,
}

impl TrashRestoreState {
    /// Returns the state of a restore of the `newest` files that leaves the `older` versions in the
    /// trash.
    pub fn new(
        into_directory: bool,
        newest: &[SelectedTrashFile],
        older: &[SelectedTrashFile],
    ) -> Self {
        let until =
            newest.iter().chain(older).map(|p| p.file.attr.changed).max().unwrap_or_default();
        Self { into: into_directory, until, older: older.iter().map(|p| p.file.inode.0).collect() }
    }

    /// Returns the path of the state file for `command`. Each command has its own, because several
    /// restores may run at once.
    pub fn path_for_command(command: &str) -> Result<PathBuf> {
        let mut hash = DefaultHasher::new();
        command.hash(&mut hash);
        history::state_dir()
            .map(|dir| dir.join(format!("{STATE_FILE_PREFIX}-{:016x}.json", hash.finish())))
            .map_err(Error::failed)
    }

    /// Loads the state of an interrupted restore. Returns `None` if the file is missing, invalid or
    /// older than [`MAX_STATE_AGE`].
    pub fn load(path: &Path) -> Option<Self> {
        let age =
            fs::metadata(path).and_then(|file| file.modified()).ok()?.elapsed().unwrap_or_default();
        let state = serde_json::from_slice(&fs::read(path).ok()?).ok()?;
        (age < MAX_STATE_AGE).then_some(state)
    }

    /// Writes the state to `path`, replacing an earlier one, and deletes expired state files in the
    /// same directory.
    pub fn save(&self, path: &Path) -> Result<()> {
        for file in
            path.parent().and_then(|dir| fs::read_dir(dir).ok()).into_iter().flatten().flatten()
        {
            let modified = file.metadata().and_then(|metadata| metadata.modified());
            let is_expired =
                modified.is_ok_and(|at| at.elapsed().is_ok_and(|age| age >= MAX_STATE_AGE));
            if is_expired && file.file_name().to_string_lossy().starts_with(STATE_FILE_PREFIX) {
                // An expired file is harmless, so a failure is ignored.
                let _ = fs::remove_file(file.path());
            }
        }
        let written = serde_json::to_vec(self)
            .map_err(std::io::Error::from)
            .and_then(|text| fs::write(path, text));
        written.map_err(|e| Error::failed(format!("{}: {e}", path.display())).nothing_changed())
    }

    /// Returns whether `file` is one of the older versions that this restore leaves in the trash,
    /// and has not been deleted again since.
    pub fn is_older_version(&self, file: &TrashFile) -> bool {
        file.attr.changed <= self.until && self.older.contains(&file.inode.0)
    }
}

#[cfg(test)]
mod tests {
    use moosefs::protocol::files::{Inode, InodeAttributes, InodeKind};

    use super::*;

    #[test]
    fn state_applies_to_the_same_command_for_one_day() {
        let dir = tempfile::tempdir().unwrap();
        let path = dir.path().join("x");
        let state = TrashRestoreState { into: true, until: 20, older: BTreeSet::from([1]) };
        assert_eq!(TrashRestoreState::load(&path), None);

        state.save(&path).unwrap();
        assert_eq!(TrashRestoreState::load(&path), Some(state));
        let file = fs::File::options().write(true).open(&path).unwrap();
        file.set_modified(std::time::SystemTime::now() - MAX_STATE_AGE).unwrap();
        assert_eq!(TrashRestoreState::load(&path), None);

        fs::write(&path, "{\"into\":true,").unwrap();
        assert_eq!(TrashRestoreState::load(&path), None, "cut off while it was written");
        assert_ne!(
            TrashRestoreState::path_for_command("a").unwrap(),
            TrashRestoreState::path_for_command("b").unwrap(),
            "two at once keep theirs"
        );
    }

    #[test]
    fn saving_deletes_expired_state_files() {
        let dir = tempfile::tempdir().unwrap();
        let state = TrashRestoreState { into: true, until: 20, older: BTreeSet::new() };
        for (name, age) in [
            ("trash-restore.json", MAX_STATE_AGE),
            ("trash-restore-1.json", MAX_STATE_AGE / 2),
            ("history.jsonl", MAX_STATE_AGE),
        ] {
            fs::write(dir.path().join(name), "{}").unwrap();
            let file = fs::File::options().write(true).open(dir.path().join(name)).unwrap();
            file.set_modified(std::time::SystemTime::now() - age).unwrap();
        }

        state.save(&dir.path().join("trash-restore-2.json")).unwrap();
        let exists = |name: &str| dir.path().join(name).exists();
        assert!(
            !exists("trash-restore.json")
                && exists("trash-restore-1.json")
                && exists("trash-restore-2.json")
                && exists("history.jsonl")
        );
    }

    #[test]
    fn older_files_stay_unless_they_were_deleted_again() {
        let state = TrashRestoreState { into: false, until: 20, older: BTreeSet::from([1]) };
        let file = |inode, changed| {
            let attr = InodeAttributes {
                kind: InodeKind::File,
                mode: 0,
                uid: 0,
                gid: 0,
                accessed: 0,
                modified: 0,
                changed,
                links: 0,
                length: 0,
            };
            TrashFile { inode: Inode(inode), path: b"/a".to_vec(), attr, trash_time: 0 }
        };

        assert_eq!(
            [(1, 20), (2, 20), (1, 21)]
                .map(|(inode, changed)| state.is_older_version(&file(inode, changed))),
            [true, false, false]
        );
    }
}
