//! The directory in which backups are kept. It has one writer at a time, contains only complete backups, and prunes the oldest. The entry
//! point is [`BackupStore`].

use std::fs::{self, DirBuilder, File, OpenOptions};
use std::os::unix::fs::{DirBuilderExt, OpenOptionsExt};
use std::path::{Path, PathBuf};
use std::thread;
use std::time::Duration;

use rustix::fs::{FlockOperation, flock};

use super::{
    ArchiveError, BackupManifest, CHECKSUMS_FILE, MANIFEST_FILE, RestoreProof, checksums, create_private_file, io_error_at, list_directory,
    sync_directory, to_pretty_json, write_private_file,
};

/// Name prefix of directories that are being written or removed. Only an interrupted run leaves one behind.
const PARTIAL_PREFIX: &str = ".mfsctl-partial-";
/// The file whose lock keeps a second writer out.
const LOCK_FILE: &str = ".mfsctl-backup.lock";

/// A directory of backups, locked against other writers until this value is dropped.
#[derive(Debug)]
pub struct BackupStore {
    dir: PathBuf,
    lock: File,
}

/// Unlocks explicitly: a child process that another thread is spawning shares the lock until it calls `exec`.
impl Drop for BackupStore {
    fn drop(&mut self) {
        let _ = flock(&self.lock, FlockOperation::Unlock);
    }
}

/// A complete backup that was found in the store.
struct StoredBackup {
    /// The backup's directory.
    path: PathBuf,
    manifest: BackupManifest,
    proof: Option<RestoreProof>,
}

impl StoredBackup {
    /// Returns whether the backup was not degraded when it was made, or has since been restored successfully.
    fn is_sound(&self) -> bool {
        self.manifest.degraded.is_empty() || self.proof.is_some()
    }
}

/// A backup that is being written. Its directory is removed on drop unless [`BackupStore::finish_backup`] has completed it.
#[derive(Debug)]
pub struct PartialBackup {
    path: PathBuf,
    finished: bool,
}

impl BackupStore {
    /// Locks the directory, creating it if necessary, and removes partial backups that an interrupted run left.
    ///
    /// # Errors
    /// Returns [`ArchiveError::Busy`] if another process holds the lock.
    pub fn open(dir: &Path) -> Result<Self, ArchiveError> {
        DirBuilder::new().recursive(true).mode(0o700).create(dir).map_err(io_error_at(dir))?;
        let path = dir.join(LOCK_FILE);
        let lock = OpenOptions::new().create(true).truncate(false).write(true).mode(0o600).open(&path).map_err(io_error_at(&path))?;
        flock(&lock, FlockOperation::NonBlockingLockExclusive).map_err(|e| match e {
            rustix::io::Errno::WOULDBLOCK => ArchiveError::Busy(dir.to_owned()),
            other => io_error_at(&path)(other.into()),
        })?;
        for stale in list_directory(dir)?.iter().map(fs::DirEntry::path).filter(|path| file_name(path).starts_with(PARTIAL_PREFIX)) {
            // NFS does not remove a directory while one of its files is open. The next run removes it.
            let _ = fs::remove_dir_all(&stale);
        }
        Ok(Self { dir: dir.to_owned(), lock })
    }

    /// Returns the free space of the store's file system, in bytes.
    pub fn available_space(&self) -> Result<u64, ArchiveError> {
        super::available_space(&self.dir).map_err(io_error_at(&self.dir))
    }

    /// Creates an empty hidden directory for a new backup.
    pub fn begin_backup(&self) -> Result<PartialBackup, ArchiveError> {
        let path = self.dir.join(format!("{PARTIAL_PREFIX}{:08x}", rand::random::<u32>()));
        DirBuilder::new().mode(0o700).create(&path).map_err(io_error_at(&path))?;
        Ok(PartialBackup { path, finished: false })
    }

    /// Completes a backup: writes the manifest and the checksums, syncs them, and renames the directory to `CLUSTER-TIMESTAMP`. Returns
    /// that path.
    ///
    /// # Errors
    /// Fails if something cannot be written. The partial backup is removed in that case.
    pub fn finish_backup(&self, mut partial: PartialBackup, manifest: &BackupManifest) -> Result<PathBuf, ArchiveError> {
        write_private_file(&partial.path.join(MANIFEST_FILE), &to_pretty_json(manifest))?;
        write_private_file(&partial.path.join(CHECKSUMS_FILE), &checksums::build_checksum_list(&partial.path)?)?;
        sync_directory(&partial.path)?;
        loop {
            let path = self.dir.join(format!("{}-{}", manifest.cluster, jiff::Timestamp::now().strftime("%Y%m%dT%H%M%SZ")));
            if path.exists() {
                thread::sleep(Duration::from_millis(200));
                continue;
            }
            fs::rename(&partial.path, &path).map_err(io_error_at(&path))?;
            partial.finished = true;
            sync_directory(&self.dir)?;
            return Ok(path);
        }
    }

    /// Removes all but the newest `keep` backups of a cluster, and returns the removed directories.
    ///
    /// The newest sound backup and the newest one that passed a test restore are kept regardless of their age, because a master may save
    /// damaged metadata for days and only a restore detects it. No backup counts as newer than `just_created`: later names come from a
    /// clock that was ahead, and count as the oldest.
    ///
    /// Backups of another file system are kept. A new file system that replaces a lost one under the same name must not displace its
    /// backups.
    pub fn prune_backups(&self, cluster: &str, keep: usize, just_created: &Path) -> Result<Vec<PathBuf>, ArchiveError> {
        let mut backups = list_backups(&self.dir, cluster)?;
        let id = backups.iter().find(|backup| backup.path == just_created).and_then(|backup| backup.manifest.id.clone());
        // A new file system has no id until its metadata is saved.
        backups.retain(|backup| backup.manifest.id.is_none() || backup.manifest.id == id);
        backups.sort_by_key(|backup| backup.path.as_path() <= just_created);
        let protected = [
            backups.iter().rposition(StoredBackup::is_sound),
            backups.iter().rposition(|backup| backup.proof.is_some()),
            // A proof that cannot be read now may be the newest one.
            backups.iter().rposition(|backup| RestoreProof::may_exist(&backup.path)),
        ];
        let excess = backups.len().saturating_sub(keep.max(1));
        let mut removed = Vec::new();
        for (_, backup) in backups.iter().enumerate().take(excess).filter(|(n, _)| !protected.contains(&Some(*n))) {
            // Rename first, so that a half-removed directory is never mistaken for a backup.
            let hidden = self.dir.join(format!("{PARTIAL_PREFIX}{}", file_name(&backup.path)));
            fs::rename(&backup.path, &hidden).map_err(io_error_at(&backup.path))?;
            fs::remove_dir_all(&hidden).map_err(io_error_at(&hidden))?;
            removed.push(backup.path.clone());
        }
        Ok(removed)
    }
}

impl PartialBackup {
    /// Returns the backup's temporary directory.
    pub fn path(&self) -> &Path {
        &self.path
    }

    /// Creates a file in the backup and opens it for writing.
    pub fn create_file(&self, name: &str) -> Result<File, ArchiveError> {
        create_private_file(&self.path.join(name))
    }
}

impl Drop for PartialBackup {
    fn drop(&mut self) {
        if !self.finished {
            let _ = fs::remove_dir_all(&self.path);
        }
    }
}

/// Lists a cluster's complete backups in `dir`, oldest first.
///
/// Only directories that mfsctl created count: they are named after the cluster and a timestamp, and contain checksums and a manifest of
/// that cluster.
fn list_backups(dir: &Path, cluster: &str) -> Result<Vec<StoredBackup>, ArchiveError> {
    let mut backups = Vec::new();
    for entry in list_directory(dir)? {
        let path = entry.path();
        let time = file_name(&path).strip_prefix(&format!("{cluster}-")).map(str::to_owned);
        if !entry.file_type().map_err(io_error_at(&path))?.is_dir()
            || !time.is_some_and(|t| is_backup_timestamp(&t))
            || !path.join(CHECKSUMS_FILE).is_file()
        {
            continue;
        }
        if let Ok(manifest) = BackupManifest::read(&path)
            && manifest.cluster == cluster
        {
            backups.push(StoredBackup { proof: RestoreProof::read(&path), path, manifest });
        }
    }
    backups.sort_by(|a, b| a.path.cmp(&b.path));
    Ok(backups)
}

/// Returns whether `text` has the form `20261123T221500Z`.
fn is_backup_timestamp(text: &str) -> bool {
    text.len() == 16
        && text.bytes().enumerate().all(|(index, b)| match index {
            8 => b == b'T',
            15 => b == b'Z',
            _ => b.is_ascii_digit(),
        })
}

/// Returns the last component of `path`, or an empty string if there is none or it is not UTF-8.
fn file_name(path: &Path) -> &str {
    path.file_name().and_then(|n| n.to_str()).unwrap_or_default()
}

#[cfg(test)]
#[path = "store_tests.rs"]
mod tests;
