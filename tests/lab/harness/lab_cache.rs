//! A cache of the disks of provisioned labs, with a limit on its size. See [`LabCache`].

use std::cmp::Reverse;
use std::fs::{self, File};
use std::os::unix::fs::{DirBuilderExt, MetadataExt};
use std::path::{Path, PathBuf};
use std::process::Command;
use std::time::SystemTime;

use rustix::fs::{FlockOperation, flock};

/// The subdirectory of an entry that holds the complete copy.
const COMPLETE: &str = "lab";

/// A directory with one entry for each saved lab. Several processes may use it at once.
pub struct LabCache {
    pub dir: PathBuf,
    pub budget_bytes: u64,
}

/// The place of one saved lab, which may be empty. It is locked until this value is dropped.
pub struct CacheEntry {
    dir: PathBuf,
    _lock: ExclusiveLock,
}

/// A locked file that is unlocked when it is dropped. Closing it would not be enough, because a
/// process that another thread has just forked shares the lock until it executes its program.
struct ExclusiveLock(File);

impl ExclusiveLock {
    fn acquire(path: &Path) -> Self {
        let file = File::open(path).unwrap();
        flock(&file, FlockOperation::LockExclusive).unwrap();
        Self(file)
    }

    fn try_acquire(path: &Path) -> Option<Self> {
        let file = File::open(path).unwrap();
        flock(&file, FlockOperation::NonBlockingLockExclusive).ok().map(|()| Self(file))
    }
}

impl Drop for ExclusiveLock {
    fn drop(&mut self) {
        let _ = flock(&self.0, FlockOperation::Unlock);
    }
}

impl LabCache {
    /// Locks the entry for `key`, and marks it as the most recently used. Waits while another test
    /// is filling it.
    pub fn lock_entry(&self, key: &str) -> CacheEntry {
        let dir = self.dir.join(key);
        loop {
            // A lab contains its SSH key.
            fs::DirBuilder::new().recursive(true).mode(0o700).create(&dir).unwrap();
            let lock = ExclusiveLock::acquire(&dir);

            let was_evicted = lock.0.metadata().unwrap().nlink() == 0;
            if !was_evicted {
                lock.0.set_modified(SystemTime::now()).unwrap();
                return CacheEntry { dir, _lock: lock };
            }
        }
    }

    /// Deletes the least recently used entries that exceed the budget, except those that are
    /// locked.
    pub fn evict(&self) {
        let _cache_lock = ExclusiveLock::acquire(&self.dir);

        let mut entries: Vec<PathBuf> =
            fs::read_dir(&self.dir).unwrap().map(|entry| entry.unwrap().path()).collect();
        entries.sort_by_cached_key(|dir| Reverse(fs::metadata(dir).unwrap().modified().unwrap()));

        let mut used_bytes = 0;
        for dir in entries {
            used_bytes += allocated_bytes(&dir);
            if used_bytes > self.budget_bytes
                && let Some(_lock) = ExclusiveLock::try_acquire(&dir)
            {
                fs::remove_dir_all(&dir).unwrap();
            }
        }
    }
}

impl CacheEntry {
    /// Returns whether the entry holds a lab that can boot. Its system disks are overlays, which a
    /// rebuilt image makes useless.
    pub fn is_usable(&self) -> bool {
        let record_path = self.dir.join(COMPLETE).join("lab.json");
        let modified =
            |path: &Path| fs::metadata(path).and_then(|metadata| metadata.modified()).ok();
        let Some(saved_at) = modified(&record_path) else { return false };

        let record: serde_json::Value =
            serde_json::from_slice(&fs::read(&record_path).unwrap()).unwrap();
        let is_unchanged = |key: &str| {
            modified(Path::new(record[key].as_str().unwrap()))
                .is_some_and(|built_at| built_at <= saved_at)
        };
        ["image", "kernel", "repository"].into_iter().all(is_unchanged)
    }

    /// Replaces the entry with a copy of a lab whose machines are off. An interrupted copy is never
    /// used.
    pub fn save(&self, lab_dir: &Path) {
        for old_copy in fs::read_dir(&self.dir).unwrap() {
            fs::remove_dir_all(old_copy.unwrap().path()).unwrap();
        }

        let partial = self.dir.join("partial");
        copy_sparse(lab_dir, &partial);
        fs::rename(partial, self.dir.join(COMPLETE)).unwrap();
    }

    /// Creates `lab_dir` as a copy of the saved lab.
    pub fn restore(&self, lab_dir: &Path) {
        copy_sparse(&self.dir.join(COMPLETE), lab_dir);
    }
}

/// Copies a directory and flushes the copy. Otherwise a machine's first flush would have to write
/// its whole disk.
fn copy_sparse(from: &Path, to: &Path) {
    let status = Command::new("cp")
        .args(["--archive", "--sparse=always", "--no-target-directory"])
        .args([from, to])
        .status()
        .unwrap();
    assert!(status.success(), "{} cannot be copied to {}", from.display(), to.display());

    rustix::fs::syncfs(File::open(to).unwrap()).unwrap();
}

/// Returns the disk space of the files at or below `path`. Another test may be renaming them, in
/// which case they do not count.
fn allocated_bytes(path: &Path) -> u64 {
    match fs::symlink_metadata(path) {
        Ok(metadata) if metadata.is_dir() => fs::read_dir(path)
            .into_iter()
            .flatten()
            .flatten()
            .map(|entry| allocated_bytes(&entry.path()))
            .sum(),
        Ok(metadata) => metadata.blocks() * 512,
        Err(_) => 0,
    }
}
