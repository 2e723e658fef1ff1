//! The directory in which backups are kept. It has one writer at a time, contains only complete
//! backups, and prunes the oldest. The entry point is [`BackupStore`].

use std::collections::BTreeSet;
use std::fs::{self, DirBuilder, File, OpenOptions};
use std::os::unix::fs::{DirBuilderExt, OpenOptionsExt};
use std::path::{Path, PathBuf};
use std::thread;
use std::time::Duration;

use rustix::fs::{FlockOperation, flock};

use crate::checksums::{self, CHECKSUMS_FILE};
use crate::files::{
    ArchiveError, create_private_file, io_error_at, list_directory, sync_directory, to_pretty_json,
    write_private_file,
};
use crate::manifest::{BackupManifest, MANIFEST_FILE, RestoreProof};

/// Name prefix of directories that are being written or removed. Only an interrupted run leaves one
/// behind.
const PARTIAL_PREFIX: &str = ".mfsctl-partial-";
/// The file whose lock keeps a second writer out.
const LOCK_FILE: &str = ".mfsctl-backup.lock";

/// A directory of backups, locked against other writers until this value is dropped.
#[derive(Debug)]
pub struct BackupStore {
    dir: PathBuf,
    lock: File,
}

/// Unlocks explicitly: a child process that another thread is spawning shares the lock until it
/// calls `exec`.
impl Drop for BackupStore {
    fn drop(&mut self) {
        let _ = flock(&self.lock, FlockOperation::Unlock);
    }
}

/// A complete backup that was found in the store.
pub struct StoredBackup {
    /// The backup's directory.
    pub path: PathBuf,
    pub manifest: BackupManifest,
    proof: Option<RestoreProof>,
}

impl StoredBackup {
    /// Returns whether the backup was not degraded when it was made, or has since been restored
    /// successfully.
    pub fn is_sound(&self) -> bool {
        self.manifest.degraded.is_empty() || self.proof.is_some()
    }
}

/// A backup that is being written. Its directory is removed on drop unless
/// [`BackupStore::finish_backup`] has completed it.
#[derive(Debug)]
pub struct PartialBackup {
    path: PathBuf,
    finished: bool,
}

impl BackupStore {
    /// Locks the directory, creating it if necessary, and removes partial backups that an
    /// interrupted run left.
    ///
    /// # Errors
    /// Returns [`ArchiveError::Busy`] if another process holds the lock.
    pub fn open(dir: &Path) -> Result<Self, ArchiveError> {
        DirBuilder::new().recursive(true).mode(0o700).create(dir).map_err(io_error_at(dir))?;
        let path = dir.join(LOCK_FILE);
        let lock = OpenOptions::new()
            .create(true)
            .truncate(false)
            .write(true)
            .mode(0o600)
            .open(&path)
            .map_err(io_error_at(&path))?;

        flock(&lock, FlockOperation::NonBlockingLockExclusive).map_err(|e| match e {
            rustix::io::Errno::WOULDBLOCK => ArchiveError::Busy(dir.to_owned()),
            other => io_error_at(&path)(other.into()),
        })?;
        for stale in list_directory(dir)?
            .iter()
            .map(fs::DirEntry::path)
            .filter(|path| file_name(path).starts_with(PARTIAL_PREFIX))
        {
            // NFS does not remove a directory while one of its files is open. The next run removes
            // it.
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
        let path =
            self.dir.join(format!("{PARTIAL_PREFIX}{:x}", jiff::Timestamp::now().as_nanosecond()));
        DirBuilder::new().mode(0o700).create(&path).map_err(io_error_at(&path))?;
        Ok(PartialBackup { path, finished: false })
    }

    /// Completes a backup: writes the manifest and the checksums, syncs them, and renames the
    /// directory to `CLUSTER-TIMESTAMP`. Returns that path.
    ///
    /// # Errors
    /// Fails if something cannot be written. The partial backup is removed in that case.
    pub fn finish_backup(
        &self,
        mut partial: PartialBackup,
        manifest: &BackupManifest,
    ) -> Result<PathBuf, ArchiveError> {
        write_private_file(&partial.path.join(MANIFEST_FILE), &to_pretty_json(manifest))?;
        write_private_file(
            &partial.path.join(CHECKSUMS_FILE),
            &checksums::build_checksum_list(&partial.path)?,
        )?;
        sync_directory(&partial.path)?;
        loop {
            let path = self.dir.join(format!(
                "{}-{}",
                manifest.cluster,
                jiff::Timestamp::now().strftime("%Y%m%dT%H%M%SZ")
            ));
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

    /// Removes all but the newest `keep` backups of a cluster, with the exceptions of
    /// [`Self::find_expired_backups`]. Returns the removed directories.
    pub fn prune_backups(
        &self,
        cluster: &str,
        keep: usize,
        just_created: &Path,
    ) -> Result<Vec<PathBuf>, ArchiveError> {
        let expired = self.find_expired_backups(cluster, just_created, |backups| {
            (0..backups.len()).rev().take(keep).collect()
        })?;
        self.remove_backups(&expired)?;
        Ok(expired)
    }

    /// Returns the backups of a cluster that `select` does not choose, with the oldest first.
    /// `select` gets the backups with the oldest first, and returns the indices of those to keep.
    /// The newest one is always kept.
    ///
    /// The newest sound backup and the newest one that passed a test restore are kept regardless of
    /// their age, because a master may save damaged metadata for days and only a restore detects
    /// it. Backups that are dated after `just_created` are kept and not counted, because it is
    /// unknown which of the two clocks was wrong.
    ///
    /// Backups of another file system are kept. A new file system that replaces a lost one under
    /// the same name must not displace its backups.
    pub fn find_expired_backups(
        &self,
        cluster: &str,
        just_created: &Path,
        select: impl FnOnce(&[StoredBackup]) -> BTreeSet<usize>,
    ) -> Result<Vec<PathBuf>, ArchiveError> {
        let mut backups = list_backups(&self.dir, cluster)?;
        let newest = backups.iter().find(|backup| backup.path == just_created);
        let (id, scheduled) = newest
            .map(|backup| (backup.manifest.id.clone(), backup.manifest.scheduled))
            .unwrap_or_default();
        backups.retain(|backup| backup.manifest.scheduled == scheduled && !backup.manifest.pinned);
        // A new file system has no id until its metadata is saved.
        backups.retain(|backup| backup.manifest.id.is_none() || backup.manifest.id == id);
        backups.retain(|backup| backup.path.as_path() <= just_created);

        let protected = [
            backups.len().checked_sub(1),
            backups.iter().rposition(StoredBackup::is_sound),
            backups.iter().rposition(|backup| backup.proof.is_some()),
            // A proof that cannot be read now may be the newest one.
            backups.iter().rposition(|backup| RestoreProof::may_exist(&backup.path)),
        ];
        let selected = select(&backups);
        let is_expired =
            |index: &usize| !selected.contains(index) && !protected.contains(&Some(*index));
        Ok((0..backups.len()).filter(is_expired).map(|index| backups[index].path.clone()).collect())
    }

    /// Removes these backups. Each is renamed first, so that a half-removed directory is never
    /// mistaken for a backup.
    pub fn remove_backups(&self, backups: &[PathBuf]) -> Result<(), ArchiveError> {
        for backup in backups {
            let hidden = self.dir.join(format!("{PARTIAL_PREFIX}{}", file_name(backup)));
            fs::rename(backup, &hidden).map_err(io_error_at(backup))?;
            fs::remove_dir_all(&hidden).map_err(io_error_at(&hidden))?;
        }
        Ok(())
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
/// Only directories that mfsctl created count: they are named after the cluster and a timestamp,
/// and contain checksums and a manifest of that cluster.
pub fn list_backups(dir: &Path, cluster: &str) -> Result<Vec<StoredBackup>, ArchiveError> {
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
mod tests {
    //! Tests of creating, locking and pruning backups in a [`BackupStore`].

    use std::os::unix::fs::PermissionsExt;

    use super::*;
    use crate::testing::{
        create_sample_backup, empty_store, sample_manifest, sample_proof, sorted_file_names,
    };
    use crate::verify_checksums;

    /// Creates a backup with the given timestamp in its name, so that no test has to wait for the
    /// next second.
    fn create_backup_at(store: &BackupStore, time: &str, manifest: BackupManifest) -> PathBuf {
        let path = store.dir.join(format!("{}-{time}", manifest.cluster));
        fs::rename(create_sample_backup(store, &manifest), &path).unwrap();
        path
    }

    fn degraded_manifest() -> BackupManifest {
        BackupManifest { degraded: vec!["behind".to_owned()], ..sample_manifest() }
    }

    #[test]
    fn backup_is_complete_private_and_verifiable_by_sha256sum() {
        let dir = tempfile::tempdir().unwrap();
        let store = BackupStore::open(&dir.path().join("a/b")).unwrap();
        let path = create_sample_backup(&store, &sample_manifest());
        assert!(is_backup_timestamp(file_name(&path).strip_prefix("prod-").unwrap()));
        for (file, mode) in [
            ("", 0o700),
            ("metadata.mfs.back", 0o600),
            (MANIFEST_FILE, 0o600),
            (CHECKSUMS_FILE, 0o600),
        ] {
            assert_eq!(
                fs::metadata(path.join(file)).unwrap().permissions().mode() & 0o777,
                mode,
                "{file}"
            );
        }
        let checked = std::process::Command::new("sha256sum")
            .args(["--quiet", "-c", CHECKSUMS_FILE])
            .current_dir(&path)
            .status()
            .unwrap();
        assert!(checked.success());
        verify_checksums(&path).unwrap();
        assert_eq!(BackupManifest::read(&path).unwrap(), sample_manifest());

        // The restore proof is not part of the backup, but a foreign changelog would be taken for a
        // part of it.
        sample_proof().write(&path).unwrap();
        verify_checksums(&path).unwrap();
        assert_eq!(list_backups(&store.dir, "prod").unwrap()[0].proof, Some(sample_proof()));
        fs::write(path.join("changelog.9.mfs"), b"").unwrap();
        assert!(
            verify_checksums(&path).unwrap_err().to_string().contains("not part of the backup")
        );
        fs::remove_file(path.join("changelog.9.mfs")).unwrap();

        for file in ["metadata.mfs.back", MANIFEST_FILE] {
            let mut bytes = fs::read(path.join(file)).unwrap();
            bytes[5] ^= 1;
            fs::write(path.join(file), &bytes).unwrap();
            assert!(
                verify_checksums(&path).unwrap_err().to_string().contains("has changed since"),
                "{file}"
            );
            bytes[5] ^= 1;
            fs::write(path.join(file), &bytes).unwrap();
        }
        fs::remove_file(path.join("metadata.mfs.back")).unwrap();
        assert!(verify_checksums(&path).is_err());
    }

    #[test]
    fn store_has_one_writer_and_removes_interrupted_backups() {
        let (dir, store) = empty_store();
        assert!(matches!(BackupStore::open(dir.path()), Err(ArchiveError::Busy(_))));
        let partial = store.begin_backup().unwrap();
        partial.create_file("x").unwrap();
        assert_eq!(sorted_file_names(dir.path()).len(), 2, "beside the lock");

        drop(partial);
        assert_eq!(sorted_file_names(dir.path()), [LOCK_FILE], "given up in order");
        let interrupted = store.begin_backup().unwrap();
        interrupted.create_file("x").unwrap();
        std::mem::forget(interrupted);
        drop(store);
        fs::create_dir(dir.path().join("prod-20261123T120000Z")).unwrap();
        BackupStore::open(dir.path()).unwrap();
        assert_eq!(
            sorted_file_names(dir.path()),
            [LOCK_FILE, "prod-20261123T120000Z"],
            "cut off without a chance, then removed by the next"
        );

        // Not a directory: it cannot be removed as one.
        fs::write(dir.path().join(format!("{PARTIAL_PREFIX}busy")), b"").unwrap();
        BackupStore::open(dir.path()).expect("what cannot be removed now stops no backup");
    }

    #[test]
    fn pruning_removes_oldest_and_keeps_newest_sound_backup() {
        let (dir, store) = empty_store();
        let day = |day: u32| format!("202611{day:02}T120000Z");
        let old = create_backup_at(&store, &day(1), sample_manifest());
        let sound = create_backup_at(&store, &day(2), sample_manifest());
        let behind = [3, 4, 5].map(|n| create_backup_at(&store, &day(n), degraded_manifest()));
        // None of these is a backup of that cluster made by mfsctl.
        create_backup_at(
            &store,
            &day(1),
            BackupManifest { cluster: "prod-2".into(), ..sample_manifest() },
        );
        create_backup_at(
            &store,
            &day(1),
            BackupManifest { cluster: "test".into(), ..sample_manifest() },
        );
        fs::create_dir(dir.path().join(format!("prod-{}", day(6)))).unwrap();
        fs::create_dir(dir.path().join("prod-by-hand")).unwrap();
        fs::write(dir.path().join(format!("prod-{}", day(7))), b"a file").unwrap();
        std::os::unix::fs::symlink(&old, dir.path().join(format!("prod-{}", day(8)))).unwrap();

        let [first, _, made] = behind;
        assert_eq!(store.prune_backups("prod", 2, &made).unwrap(), [old, first]);
        assert!(sound.is_dir());
        assert_eq!(list_backups(dir.path(), "prod").unwrap().len(), 3);
        assert_eq!(sorted_file_names(dir.path()).len(), 3 + 6 + 1, "with the others and the lock");
        assert!(
            store.prune_backups("prod", 2, &made).unwrap().is_empty()
                && store.prune_backups("prod", 0, &made).unwrap().len() == 1
        );
        assert!(sound.is_dir(), "0 keeps the newest and the newest sound one");
        // The others were named by a clock that was ahead.
        let now = create_backup_at(&store, &day(1), sample_manifest());
        store.prune_backups("prod", 1, &now).unwrap();
        assert!(now.is_dir());
    }

    #[test]
    fn pruning_keeps_newest_restored_backup() {
        let (_dir, store) = empty_store();
        let all: Vec<PathBuf> = (1..=5)
            .map(|day| {
                create_backup_at(&store, &format!("2026110{day}T120000Z"), sample_manifest())
            })
            .collect();
        sample_proof().write(&all[0]).unwrap();
        sample_proof().write(&all[1]).unwrap();
        assert_eq!(
            store.prune_backups("prod", 2, &all[4]).unwrap(),
            [all[0].clone(), all[2].clone()]
        );
        assert!(all[1].is_dir());
    }

    #[test]
    fn pinned_backups_and_those_from_the_future_are_kept_and_displace_none() {
        let (_dir, store) = empty_store();
        let all: Vec<PathBuf> = (1..=8)
            .map(|day| {
                create_backup_at(
                    &store,
                    &format!("2026110{day}T120000Z"),
                    BackupManifest { pinned: day % 2 == 0, ..sample_manifest() },
                )
            })
            .collect();
        assert_eq!(store.prune_backups("prod", 2, &all[4]).unwrap(), all[..1]);
    }

    #[test]
    fn new_file_system_does_not_displace_backups_of_the_old_one() {
        let (_dir, store) = empty_store();
        let old = create_backup_at(&store, "20261123T120000Z", sample_manifest());
        let place_new = |time: &str, id: Option<&str>| {
            create_backup_at(
                &store,
                time,
                BackupManifest { id: id.map(str::to_owned), version: 1, ..sample_manifest() },
            )
        };
        let first = place_new("20261123T130000Z", None);
        assert!(store.prune_backups("prod", 1, &first).unwrap().is_empty());
        let second = place_new("20261123T140000Z", Some("445091340b495209"));
        assert_eq!(store.prune_backups("prod", 1, &second).unwrap(), [first]);
        assert!(old.is_dir() && second.is_dir());
    }

    #[test]
    fn a_backup_whose_proof_cannot_be_read_is_not_pruned() {
        let (_dir, store) = empty_store();
        let all: Vec<PathBuf> = (1..=4)
            .map(|day| {
                create_backup_at(&store, &format!("2026110{day}T120000Z"), sample_manifest())
            })
            .collect();
        sample_proof().write(&all[0]).unwrap();
        fs::create_dir(all[1].join(crate::manifest::PROOF_FILE)).unwrap();
        assert_eq!(store.prune_backups("prod", 1, &all[3]).unwrap(), [all[2].clone()]);
    }

    #[test]
    fn scheduled_and_manual_backups_do_not_prune_each_other() {
        let (_dir, store) = empty_store();
        let [manual, old, new] = [false, true, true].map(|scheduled| {
            create_sample_backup(&store, &BackupManifest { scheduled, ..sample_manifest() })
        });
        assert!(store.prune_backups("prod", 1, &manual).unwrap().is_empty());
        assert_eq!(store.prune_backups("prod", 1, &new).unwrap(), [old]);
    }
}
