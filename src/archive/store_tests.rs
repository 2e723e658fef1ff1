//! Tests of creating, locking and pruning backups in a [`BackupStore`].

use std::os::unix::fs::PermissionsExt;

use super::*;
use crate::archive::testing::{create_sample_backup, empty_store, sample_manifest, sample_proof, sorted_file_names};
use crate::archive::verify_checksums;

/// Creates a backup with the given timestamp in its name, so that no test has to wait for the next second.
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
    for (file, mode) in [("", 0o700), ("metadata.mfs.back", 0o600), (MANIFEST_FILE, 0o600), (CHECKSUMS_FILE, 0o600)] {
        assert_eq!(fs::metadata(path.join(file)).unwrap().permissions().mode() & 0o777, mode, "{file}");
    }
    let checked = std::process::Command::new("sha256sum").args(["--quiet", "-c", CHECKSUMS_FILE]).current_dir(&path).status().unwrap();
    assert!(checked.success());
    verify_checksums(&path).unwrap();
    assert_eq!(BackupManifest::read(&path).unwrap(), sample_manifest());

    // The restore proof is not part of the backup, but a foreign changelog would be taken for a part of it.
    sample_proof().write(&path).unwrap();
    verify_checksums(&path).unwrap();
    assert_eq!(list_backups(&store.dir, "prod").unwrap()[0].proof, Some(sample_proof()));
    fs::write(path.join("changelog.9.mfs"), b"").unwrap();
    assert!(verify_checksums(&path).unwrap_err().to_string().contains("not part of the backup"));
    fs::remove_file(path.join("changelog.9.mfs")).unwrap();

    for file in ["metadata.mfs.back", MANIFEST_FILE] {
        let mut bytes = fs::read(path.join(file)).unwrap();
        bytes[5] ^= 1;
        fs::write(path.join(file), &bytes).unwrap();
        assert!(verify_checksums(&path).unwrap_err().to_string().contains("has changed since"), "{file}");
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
    assert_eq!(sorted_file_names(dir.path()), [LOCK_FILE, "prod-20261123T120000Z"], "cut off without a chance, then removed by the next");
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
    create_backup_at(&store, &day(1), BackupManifest { cluster: "prod-2".into(), ..sample_manifest() });
    create_backup_at(&store, &day(1), BackupManifest { cluster: "test".into(), ..sample_manifest() });
    fs::create_dir(dir.path().join(format!("prod-{}", day(6)))).unwrap();
    fs::create_dir(dir.path().join("prod-by-hand")).unwrap();
    fs::write(dir.path().join(format!("prod-{}", day(7))), b"a file").unwrap();
    std::os::unix::fs::symlink(&old, dir.path().join(format!("prod-{}", day(8)))).unwrap();

    let [first, _, made] = behind;
    assert_eq!(store.prune_backups("prod", 2, &made).unwrap(), [old, first]);
    assert!(sound.is_dir());
    assert_eq!(list_backups(dir.path(), "prod").unwrap().len(), 3);
    assert_eq!(sorted_file_names(dir.path()).len(), 3 + 6 + 1, "with the others and the lock");
    assert!(store.prune_backups("prod", 2, &made).unwrap().is_empty() && store.prune_backups("prod", 0, &made).unwrap().len() == 1);
    assert!(sound.is_dir(), "0 keeps the newest and the newest sound one");
    // The others were named by a clock that was ahead.
    let now = create_backup_at(&store, &day(1), sample_manifest());
    store.prune_backups("prod", 1, &now).unwrap();
    assert!(now.is_dir());
}

#[test]
fn pruning_keeps_newest_restored_backup() {
    let (_dir, store) = empty_store();
    let all: Vec<PathBuf> = (1..=5).map(|day| create_backup_at(&store, &format!("2026110{day}T120000Z"), sample_manifest())).collect();
    sample_proof().write(&all[0]).unwrap();
    sample_proof().write(&all[1]).unwrap();
    assert_eq!(store.prune_backups("prod", 2, &all[4]).unwrap(), [all[0].clone(), all[2].clone()]);
    assert!(all[1].is_dir());
}

#[test]
fn backups_with_future_timestamps_are_pruned_first() {
    let (_dir, store) = empty_store();
    let ahead: Vec<PathBuf> = (1..=3).map(|day| create_backup_at(&store, &format!("2027010{day}T120000Z"), sample_manifest())).collect();
    let sound = create_backup_at(&store, "20261123T120000Z", sample_manifest());
    let made = create_backup_at(&store, "20261123T130000Z", degraded_manifest());
    assert_eq!(store.prune_backups("prod", 2, &made).unwrap(), ahead);
    assert!(sound.is_dir() && made.is_dir());
}

#[test]
fn new_file_system_does_not_displace_backups_of_the_old_one() {
    let (_dir, store) = empty_store();
    let old = create_backup_at(&store, "20261123T120000Z", sample_manifest());
    let place_new = |time: &str, id: Option<&str>| {
        create_backup_at(&store, time, BackupManifest { id: id.map(str::to_owned), version: 1, ..sample_manifest() })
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
    let all: Vec<PathBuf> = (1..=4).map(|day| create_backup_at(&store, &format!("2026110{day}T120000Z"), sample_manifest())).collect();
    sample_proof().write(&all[0]).unwrap();
    fs::create_dir(all[1].join(crate::archive::manifest::PROOF_FILE)).unwrap();
    assert_eq!(store.prune_backups("prod", 1, &all[3]).unwrap(), [all[2].clone()]);
}
