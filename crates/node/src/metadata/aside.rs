//! Where files go that must not be used, and links to all as they were before a recovery.

use std::fs;
use std::io;
use std::path::{Path, PathBuf};

use moosefs::metadata::Metadata;

use crate::files;

/// Sets that stay: they take no space until mfsmaster has replaced the files.
const SETS: usize = 3;

/// A directory named after this start, made when something goes there.
pub struct Aside {
    dir: PathBuf,
}

impl Aside {
    /// `home` is private to root; `name` a time, so that the oldest come first.
    pub fn new(home: &Path, name: &str) -> Self {
        Self { dir: home.join(name) }
    }

    pub fn dir(&self) -> &Path {
        &self.dir
    }

    pub fn make(&self) -> io::Result<()> {
        let home = self.dir.parent().unwrap_or(&self.dir);
        if !home.is_dir() {
            files::make_private(home)?;
        }
        fs::create_dir_all(&self.dir)
    }

    /// Moves a file there, if it is there at all.
    pub fn take(&self, file: &Path) -> Result<(), String> {
        if !files::may_exist(file) {
            return Ok(());
        }
        let name = file.file_name().unwrap_or_default();
        let moved = self.make().and_then(|()| {
            let to = self.dir.join(name);
            // On another disk where the volume has no room for a name.
            fs::rename(file, &to).or_else(|_| fs::copy(file, &to).and_then(|_| fs::remove_file(file)))
        });
        moved.map_err(|e| format!("cannot move {} away: {e}", file.display()))
    }

    /// Links to the metadata and changelogs; `drops` the older sets. From when mfsmaster refuses them all stay: each start makes one more, and the
    /// first ones are as the crash left them.
    pub fn keep_links(&self, data: &Path, drops: bool) {
        if self.make().is_err() {
            return;
        }
        for entry in fs::read_dir(data).into_iter().flatten().flatten() {
            let name = entry.file_name().to_string_lossy().into_owned();
            let changelog = name.starts_with("changelog.") && Path::new(&name).extension().is_some_and(|end| end == "mfs");
            if !(name.starts_with("metadata.mfs") || changelog) {
                continue;
            }
            // What was half stored when mfsmaster ended: it removes that itself, but not the room that it takes here.
            let half = name == "metadata.mfs.back.tmp"
                && fs::File::open(entry.path()).and_then(Metadata::read).is_ok_and(|m| m.version().is_none());
            if !half {
                let _ = fs::hard_link(entry.path(), self.dir.join(&name));
            }
        }
        if drops {
            self.drop_sets();
        }
    }

    fn drop_sets(&self) {
        let sets = sets(self.dir.parent().unwrap_or(&self.dir));
        let surplus = sets.len().saturating_sub(SETS);
        // The one just made may not be the newest by name: clocks jump.
        for set in sets.iter().take(surplus).filter(|set| **set != self.dir) {
            let _ = fs::remove_dir_all(set).or_else(|_| files::remove(set));
        }
    }
}

/// Those of all starts, oldest first.
pub fn sets(home: &Path) -> Vec<PathBuf> {
    let entries = fs::read_dir(home).into_iter().flatten().flatten().map(|entry| entry.path());
    let of_a_time = |path: &PathBuf| {
        let name = path.file_name().unwrap_or_default().to_string_lossy();
        path.is_dir() && name.contains('T') && name.bytes().all(|byte| byte.is_ascii_digit() || byte == b'T')
    };
    let mut sets: Vec<PathBuf> = entries.filter(of_a_time).collect();
    sets.sort();
    sets
}
