//! A cache for the artifacts that take about a minute to build: the kernel, the disk image and the
//! package repository. The entry point is [`BuildCache::get_or_build`].
//!
//! An entry is a directory named after a digest of everything that defines it. It is built under a
//! temporary name and renamed when complete. A manifest lists its files with their size and
//! modification time, so that a half-built or damaged entry is detected and rebuilt.

use std::collections::BTreeMap;
use std::fs;
use std::os::unix::fs::MetadataExt;
use std::path::{Path, PathBuf};

use rustix::fs::FlockOperation;
use serde::{Deserialize, Serialize};
use sha2::{Digest, Sha256};

use super::acquire_file_lock;
use super::error::{LabError, Result};
use super::progress::{LabEvent, ProgressCallback};

const MANIFEST_FILE: &str = "stamp.json";

/// A file's size in bytes and its modification time in nanoseconds since 1970.
#[derive(Debug, PartialEq, Eq, Serialize, Deserialize)]
struct FileFingerprint(u64, i128);

/// The fingerprints of the files of a cache entry, by path relative to the entry.
type CacheManifest = BTreeMap<PathBuf, FileFingerprint>;

/// A directory of build artifacts that all labs share.
#[derive(Debug, Clone)]
pub struct BuildCache {
    root: PathBuf,
}

impl BuildCache {
    pub fn new(root: PathBuf) -> Self {
        Self { root }
    }

    /// Returns the directory of the entry with this kind and definition, whether or not it exists.
    pub fn entry_path(&self, kind: &str, definition: &[&str]) -> PathBuf {
        self.root.join(format!("{kind}-{}", definition_digest(definition)))
    }

    /// Returns whether the entry with this kind and definition exists and is intact.
    pub fn contains(&self, kind: &str, definition: &[&str]) -> bool {
        is_entry_intact(&self.entry_path(kind, definition))
    }

    /// Returns the directory of a cache entry, building the entry first if it is missing or
    /// damaged.
    ///
    /// `build` fills the temporary directory that it receives. Two builds of the same kind exclude
    /// each other, also across processes.
    pub fn get_or_build(
        &self,
        kind: &str,
        definition: &[&str],
        progress: ProgressCallback<'_>,
        build: impl FnOnce(&Path) -> Result<()>,
    ) -> Result<PathBuf> {
        let path = self.entry_path(kind, definition);
        if is_entry_intact(&path) {
            return Ok(path);
        }

        fs::create_dir_all(&self.root).map_err(LabError::io(&self.root))?;
        let lock = self.root.join(format!(".{kind}.lock"));
        let _lock = acquire_file_lock(
            &lock,
            FlockOperation::LockExclusive,
            &format!("another mfsctl is building the {kind}"),
            progress,
        )?;
        if is_entry_intact(&path) {
            return Ok(path);
        }
        if path.exists() {
            progress(LabEvent::Note(&format!("{}: incomplete, rebuilding it", path.display())));
            remove_unmounted_tree(&path)?;
        }

        self.remove_partial_builds(kind);
        let build_dir = self.root.join(format!(".building-{kind}-{}", std::process::id()));
        remove_unmounted_tree(&build_dir)?;
        fs::create_dir(&build_dir).map_err(LabError::io(&build_dir))?;
        build(&build_dir)?;

        let manifest = serde_json::to_vec(&build_manifest(&build_dir)?)
            .map_err(|e| LabError::BadFile { path: build_dir.clone(), reason: e.to_string() })?;
        fs::write(build_dir.join(MANIFEST_FILE), manifest).map_err(LabError::io(&build_dir))?;
        rustix::fs::sync();
        fs::rename(&build_dir, &path).map_err(LabError::io(&path))?;
        Ok(path)
    }

    /// Removes the temporary directories of killed builds. Files that a surviving process of such a
    /// build still writes are removed the next time.
    fn remove_partial_builds(&self, kind: &str) {
        let prefix = format!(".building-{kind}-");
        for entry in fs::read_dir(&self.root).into_iter().flatten().flatten() {
            if entry.file_name().to_string_lossy().starts_with(&prefix) {
                let _ = remove_unmounted_tree(&entry.path());
            }
        }
    }
}

/// Hashes the parts of a definition into sixteen hexadecimal digits.
fn definition_digest(definition: &[&str]) -> String {
    let mut hasher = Sha256::new();
    for part in definition {
        hasher.update(part.len().to_le_bytes());
        hasher.update(part.as_bytes());
    }
    hasher.finalize().iter().take(8).map(|b| format!("{b:02x}")).collect()
}

/// Returns whether the entry has a manifest and every file listed there still has its recorded size
/// and modification time.
fn is_entry_intact(path: &Path) -> bool {
    let Ok(text) = fs::read(path.join(MANIFEST_FILE)) else { return false };
    let Ok(manifest) = serde_json::from_slice::<CacheManifest>(&text) else { return false };
    !manifest.is_empty()
        && manifest.iter().all(|(file, expected)| {
            file_fingerprint(&path.join(file)).is_ok_and(|p| p == *expected)
        })
}

/// Reads the size and modification time of a file, without following symbolic links.
fn file_fingerprint(file: &Path) -> std::io::Result<FileFingerprint> {
    let meta = fs::symlink_metadata(file)?;
    Ok(FileFingerprint(
        meta.size(),
        i128::from(meta.mtime()) * 1_000_000_000 + i128::from(meta.mtime_nsec()),
    ))
}

/// Collects the fingerprints of all regular files below `root`.
fn build_manifest(root: &Path) -> Result<CacheManifest> {
    let mut manifest = CacheManifest::new();
    let mut pending_dirs = vec![root.to_owned()];
    while let Some(dir) = pending_dirs.pop() {
        for entry in fs::read_dir(&dir).map_err(LabError::io(&dir))? {
            let path = entry.map_err(LabError::io(&dir))?.path();
            let meta = fs::symlink_metadata(&path).map_err(LabError::io(&path))?;
            if meta.is_dir() {
                pending_dirs.push(path);
            } else if meta.is_file() {
                let relative_path = path.strip_prefix(root).unwrap_or(&path).to_owned();
                manifest
                    .insert(relative_path, file_fingerprint(&path).map_err(LabError::io(&path))?);
            }
        }
    }
    Ok(manifest)
}

/// Removes a directory tree if it exists. Fails while anything is mounted inside it.
fn remove_unmounted_tree(path: &Path) -> Result<()> {
    if !path.exists() {
        return Ok(());
    }
    let mounts = fs::read_to_string("/proc/self/mountinfo").unwrap_or_default();
    if let Some(point) = mounts
        .lines()
        .filter_map(|line| line.split(' ').nth(4))
        .find(|point| Path::new(point).starts_with(path))
    {
        let reason = format!("{point} is mounted inside this directory: unmount it first");
        return Err(LabError::BadFile { path: path.to_owned(), reason });
    }
    fs::remove_dir_all(path).map_err(LabError::io(path))
}

#[cfg(test)]
mod tests {
    use std::sync::atomic::{AtomicUsize, Ordering};

    use super::super::progress::ignore_progress;
    use super::*;

    /// Increments `count` and returns a build function that writes `text` to `sub/file`.
    fn counting_builder(
        text: &'static str,
        count: &AtomicUsize,
    ) -> impl FnOnce(&Path) -> Result<()> {
        count.fetch_add(1, Ordering::SeqCst);
        move |dir| {
            fs::create_dir(dir.join("sub")).map_err(LabError::io(dir))?;
            fs::write(dir.join("sub/file"), text).map_err(LabError::io(dir))
        }
    }

    #[test]
    fn entry_is_built_once_and_rebuilt_when_damaged() {
        let dir = tempfile::tempdir().unwrap();
        let cache = BuildCache::new(dir.path().join("cache"));
        let built = AtomicUsize::new(0);
        let build = |d: &Path| counting_builder("text", &built)(d);
        let path = cache.get_or_build("image", &["a"], &ignore_progress, build).unwrap();
        assert_eq!(cache.get_or_build("image", &["a"], &ignore_progress, build).unwrap(), path);
        assert_eq!(built.load(Ordering::SeqCst), 1);

        fs::write(path.join("sub/file"), "cut").unwrap();
        cache.get_or_build("image", &["a"], &ignore_progress, build).unwrap();
        assert_eq!(built.load(Ordering::SeqCst), 2);
        fs::remove_file(path.join("sub/file")).unwrap();
        cache.get_or_build("image", &["a"], &ignore_progress, build).unwrap();
        fs::remove_file(path.join(MANIFEST_FILE)).unwrap();
        cache.get_or_build("image", &["a"], &ignore_progress, build).unwrap();
        assert_eq!(built.load(Ordering::SeqCst), 4);
        assert_ne!(cache.get_or_build("image", &["b"], &ignore_progress, build).unwrap(), path);
    }

    #[test]
    fn failed_build_leaves_no_entry() {
        let dir = tempfile::tempdir().unwrap();
        let cache = BuildCache::new(dir.path().to_owned());
        let failing = |d: &Path| {
            fs::write(d.join("half"), "").unwrap();
            Err(LabError::NotRoot)
        };
        assert!(cache.get_or_build("image", &["a"], &ignore_progress, failing).is_err());
        let built = AtomicUsize::new(0);
        let left = dir.path().join(".building-image-1");
        fs::create_dir(&left).unwrap();
        let path = cache
            .get_or_build("image", &["a"], &ignore_progress, counting_builder("text", &built))
            .unwrap();
        assert!(!path.join("half").exists() && !left.exists());
    }

    #[test]
    fn digest_depends_on_boundaries_between_parts() {
        assert_ne!(definition_digest(&["ab", "c"]), definition_digest(&["a", "bc"]));
        assert_eq!(definition_digest(&["a"]).len(), 16);
    }
}
