//! Fixtures and inspection helpers for tests of backups. Start with [`empty_store`] and
//! [`create_sample_backup`].
#![allow(clippy::unwrap_used)]

use std::fs;
use std::path::{Path, PathBuf};

use tempfile::TempDir;

use super::{BackupManifest, BackupSourceRole, BackupStore, ChangeTime, RestoreProof};

/// Returns a temporary directory and an empty store in it.
pub fn empty_store() -> (TempDir, BackupStore) {
    let dir = tempfile::tempdir().unwrap();
    let store = BackupStore::open(dir.path()).unwrap();
    (dir, store)
}

/// Returns the manifest of a sound backup of the cluster `prod`.
pub fn sample_manifest() -> BackupManifest {
    BackupManifest {
        format: 1,
        scheduled: false,
        pinned: false,
        cluster: "prod".to_owned(),
        node: "node1".to_owned(),
        role: BackupSourceRole::Master,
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

pub fn sample_proof() -> RestoreProof {
    RestoreProof { time: "t".into(), node: "n".into(), mfsmaster: "3.0.117".into(), version: 203 }
}

/// Creates a backup that holds the metadata of a new file system, and returns its directory.
pub fn create_sample_backup(store: &BackupStore, manifest: &BackupManifest) -> PathBuf {
    let partial = store.begin_backup().unwrap();
    crate::files::write_private_file(&partial.path().join("metadata.mfs.back"), "MFSM NEW")
        .unwrap();
    store.finish_backup(partial, manifest).unwrap()
}

/// Returns the names of the entries of `dir`, sorted.
pub fn sorted_file_names(dir: &Path) -> Vec<String> {
    let mut names: Vec<String> =
        fs::read_dir(dir).unwrap().map(|e| e.unwrap().file_name().into_string().unwrap()).collect();
    names.sort();
    names
}
