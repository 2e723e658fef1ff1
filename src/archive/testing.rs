//! What tests of backups and bundles begin with, and how they look at the result.

use std::collections::BTreeMap;
use std::fs;
use std::path::{Path, PathBuf};

use tempfile::TempDir;

use super::{BackupStore, ChangeTime, Manifest, Proof, Role};

/// An empty store, and its directory.
pub fn store() -> (TempDir, BackupStore) {
    let dir = tempfile::tempdir().unwrap();
    let store = BackupStore::open(dir.path()).unwrap();
    (dir, store)
}

/// Of a sound backup of `prod`.
pub fn manifest() -> Manifest {
    Manifest {
        format: 1,
        cluster: "prod".to_owned(),
        node: "node1".to_owned(),
        role: Role::Master,
        path: "/data/drbd/mfs".to_owned(),
        id: Some("6b02c020d883eb1c".to_owned()),
        version: 203,
        base: "metadata.mfs.back".to_owned(),
        base_version: 125,
        last_change: Some(ChangeTime { id: 202, time: "2026-11-23T12:00:00Z".to_owned() }),
        master_version: Some(203),
        moosefs: Some("3.0.117".to_owned()),
        degraded: Vec::new(),
        time: "2026-11-23T12:00:00Z".to_owned(),
        mfsctl: "0".to_owned(),
    }
}

pub fn proof() -> Proof {
    Proof { time: "t".into(), node: "n".into(), mfsmaster: "3.0.117".into(), version: 203 }
}

/// Makes a backup with the metadata of a new file system.
pub fn backup(store: &BackupStore, manifest: &Manifest) -> PathBuf {
    let partial = store.begin().unwrap();
    super::write(&partial.path().join("metadata.mfs.back"), "MFSM NEW").unwrap();
    store.finish(partial, manifest).unwrap()
}

/// What is in a directory, sorted.
pub fn names(dir: &Path) -> Vec<String> {
    let mut names: Vec<String> = fs::read_dir(dir).unwrap().map(|e| e.unwrap().file_name().into_string().unwrap()).collect();
    names.sort();
    names
}

/// The files of a bundle, by their paths.
pub fn unpacked(path: &Path) -> BTreeMap<String, String> {
    let mut archive = tar::Archive::new(flate2::read::GzDecoder::new(fs::File::open(path).unwrap()));
    let entries = archive.entries().unwrap().map(Result::unwrap);
    entries.map(|mut entry| (entry.path().unwrap().display().to_string(), std::io::read_to_string(&mut entry).unwrap())).collect()
}
