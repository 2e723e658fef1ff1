//! The directory backups are kept in: one writer at a time, whole backups only, the oldest given up.

use std::fs::{self, DirBuilder, File, OpenOptions};
use std::os::unix::fs::{DirBuilderExt, OpenOptionsExt};
use std::path::{Path, PathBuf};
use std::thread;
use std::time::Duration;

use rustix::fs::{FlockOperation, flock};

use super::{ArchiveError, MANIFEST, Manifest, Proof, SUMS, at, create, entries, json, sums, sync, write};

/// Beginning of the names of what is being written or given up; left behind by a cut only.
const HIDDEN: &str = ".mfsctl-partial-";
/// The file whose lock keeps a second writer out.
const LOCK: &str = ".mfsctl-backup.lock";

/// A directory of backups, locked.
#[derive(Debug)]
pub struct BackupStore {
    dir: PathBuf,
    lock: File,
}

/// In so many words: a program that another thread is starting has the lock, too, until it runs.
impl Drop for BackupStore {
    fn drop(&mut self) {
        let _ = flock(&self.lock, FlockOperation::Unlock);
    }
}

/// A whole backup.
struct Backup {
    /// Its directory.
    path: PathBuf,
    manifest: Manifest,
    proof: Option<Proof>,
}

impl Backup {
    /// Whether nothing was wrong when it was made, or a restore of it worked.
    fn is_sound(&self) -> bool {
        self.manifest.degraded.is_empty() || self.proof.is_some()
    }
}

/// A backup that is being written; gone when it is dropped before its end.
#[derive(Debug)]
pub struct Partial {
    path: PathBuf,
    kept: bool,
}

impl BackupStore {
    /// Takes the directory, made when it is missing, and removes what a cut run left.
    ///
    /// # Errors
    /// [`ArchiveError::Busy`] when another writes there.
    pub fn open(dir: &Path) -> Result<Self, ArchiveError> {
        DirBuilder::new().recursive(true).mode(0o700).create(dir).map_err(at(dir))?;
        let path = dir.join(LOCK);
        let lock = OpenOptions::new().create(true).truncate(false).write(true).mode(0o600).open(&path).map_err(at(&path))?;
        flock(&lock, FlockOperation::NonBlockingLockExclusive).map_err(|e| match e {
            rustix::io::Errno::WOULDBLOCK => ArchiveError::Busy(dir.to_owned()),
            other => at(&path)(other.into()),
        })?;
        for stale in entries(dir)?.iter().map(fs::DirEntry::path).filter(|path| name(path).starts_with(HIDDEN)) {
            // NFS keeps a directory of which somebody still reads a file. The next run removes it.
            let _ = fs::remove_dir_all(&stale);
        }
        Ok(Self { dir: dir.to_owned(), lock })
    }

    pub fn available(&self) -> Result<u64, ArchiveError> {
        super::available(&self.dir).map_err(at(&self.dir))
    }

    pub fn begin(&self) -> Result<Partial, ArchiveError> {
        let path = self.dir.join(format!("{HIDDEN}{:08x}", rand::random::<u32>()));
        DirBuilder::new().mode(0o700).create(&path).map_err(at(&path))?;
        Ok(Partial { path, kept: false })
    }

    /// Ends a backup: writes manifest and checksums, waits for the disk, and gives it its name.
    ///
    /// # Errors
    /// When something cannot be written; nothing is left then.
    pub fn finish(&self, mut partial: Partial, manifest: &Manifest) -> Result<PathBuf, ArchiveError> {
        write(&partial.path.join(MANIFEST), &json(manifest))?;
        write(&partial.path.join(SUMS), &sums::list(&partial.path)?)?;
        sync(&partial.path)?;
        loop {
            let path = self.dir.join(format!("{}-{}", manifest.cluster, jiff::Timestamp::now().strftime("%Y%m%dT%H%M%SZ")));
            if path.exists() {
                thread::sleep(Duration::from_millis(200));
                continue;
            }
            fs::rename(&partial.path, &path).map_err(at(&path))?;
            partial.kept = true;
            sync(&self.dir)?;
            return Ok(path);
        }
    }

    /// Gives up a cluster's backups but the newest `keep`; the newest sound one stays whatever its age, and the newest that was restored for
    /// trial: a master may store damage for days that only a restore finds. None is newer than the one just `made`: names that seem so are of
    /// a clock that was ahead, and count as the oldest. Gives the directories removed.
    ///
    /// Those of another file system stay. One that took the place of a lost one, under the same name, must not use up its backups.
    pub fn keep(&self, cluster: &str, keep: usize, made: &Path) -> Result<Vec<PathBuf>, ArchiveError> {
        let mut all = backups(&self.dir, cluster)?;
        let id = all.iter().find(|backup| backup.path == made).and_then(|backup| backup.manifest.id.clone());
        // A new file system has no id until its metadata is stored.
        all.retain(|backup| backup.manifest.id.is_none() || backup.manifest.id == id);
        all.sort_by_key(|backup| backup.path.as_path() <= made);
        let needed = [
            all.iter().rposition(Backup::is_sound),
            all.iter().rposition(|backup| backup.proof.is_some()),
            // A proof that cannot be read now may be the newest one.
            all.iter().rposition(|backup| Proof::may_exist(&backup.path)),
        ];
        let old = all.len().saturating_sub(keep.max(1));
        let mut removed = Vec::new();
        for (_, backup) in all.iter().enumerate().take(old).filter(|(n, _)| !needed.contains(&Some(*n))) {
            // Under its hidden name a half removed one is nobody's backup.
            let hidden = self.dir.join(format!("{HIDDEN}{}", name(&backup.path)));
            fs::rename(&backup.path, &hidden).map_err(at(&backup.path))?;
            fs::remove_dir_all(&hidden).map_err(at(&hidden))?;
            removed.push(backup.path.clone());
        }
        Ok(removed)
    }
}

impl Partial {
    /// Its directory.
    pub fn path(&self) -> &Path {
        &self.path
    }

    /// A new file in it, for writing.
    pub fn create(&self, name: &str) -> Result<File, ArchiveError> {
        create(&self.path.join(name))
    }
}

impl Drop for Partial {
    fn drop(&mut self) {
        if !self.kept {
            let _ = fs::remove_dir_all(&self.path);
        }
    }
}

/// A cluster's whole backups in a directory, the oldest first. Only what mfsctl made itself counts: a directory
/// named by the cluster and a time, with checksums and a manifest of that cluster.
fn backups(dir: &Path, cluster: &str) -> Result<Vec<Backup>, ArchiveError> {
    let mut found = Vec::new();
    for entry in entries(dir)? {
        let path = entry.path();
        let time = name(&path).strip_prefix(&format!("{cluster}-")).map(str::to_owned);
        if !entry.file_type().map_err(at(&path))?.is_dir() || !time.is_some_and(|t| is_time(&t)) || !path.join(SUMS).is_file() {
            continue;
        }
        if let Ok(manifest) = Manifest::read(&path)
            && manifest.cluster == cluster
        {
            found.push(Backup { proof: Proof::read(&path), path, manifest });
        }
    }
    found.sort_by(|a, b| a.path.cmp(&b.path));
    Ok(found)
}

/// `20261123T221500Z`
fn is_time(text: &str) -> bool {
    text.len() == 16
        && text.bytes().enumerate().all(|(at, b)| match at {
            8 => b == b'T',
            15 => b == b'Z',
            _ => b.is_ascii_digit(),
        })
}

fn name(path: &Path) -> &str {
    path.file_name().and_then(|n| n.to_str()).unwrap_or_default()
}

#[cfg(test)]
#[path = "store_tests.rs"]
mod tests;
