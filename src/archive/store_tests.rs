use super::*;
use crate::archive::check;
use crate::archive::testing::{backup, manifest, names, proof, store};
use std::os::unix::fs::PermissionsExt;

/// A backup named by hand, so that no test waits for the next second.
fn place(store: &BackupStore, time: &str, manifest: Manifest) -> PathBuf {
    let path = store.dir.join(format!("{}-{time}", manifest.cluster));
    fs::rename(backup(store, &manifest), &path).unwrap();
    path
}

fn degraded() -> Manifest {
    Manifest { degraded: vec!["behind".to_owned()], ..manifest() }
}

#[test]
fn a_backup_is_whole_private_and_checked_by_sha256sum() {
    let dir = tempfile::tempdir().unwrap();
    let store = BackupStore::open(&dir.path().join("a/b")).unwrap();
    let path = backup(&store, &manifest());
    assert!(is_time(name(&path).strip_prefix("prod-").unwrap()));
    for (file, mode) in [("", 0o700), ("metadata.mfs.back", 0o600), (MANIFEST, 0o600), (SUMS, 0o600)] {
        assert_eq!(fs::metadata(path.join(file)).unwrap().permissions().mode() & 0o777, mode, "{file}");
    }
    let checked = std::process::Command::new("sha256sum").args(["--quiet", "-c", SUMS]).current_dir(&path).status().unwrap();
    assert!(checked.success());
    check(&path).unwrap();
    assert_eq!(Manifest::read(&path).unwrap(), manifest());

    // The proof of a restore is no part of it; a stranger's metadata would be.
    proof().write(&path).unwrap();
    check(&path).unwrap();
    assert_eq!(backups(&store.dir, "prod").unwrap()[0].proof, Some(proof()));
    fs::write(path.join("changelog.9.mfs"), b"").unwrap();
    assert!(check(&path).unwrap_err().to_string().contains("not part of the backup"));
    fs::remove_file(path.join("changelog.9.mfs")).unwrap();

    for file in ["metadata.mfs.back", MANIFEST] {
        let mut bytes = fs::read(path.join(file)).unwrap();
        bytes[5] ^= 1;
        fs::write(path.join(file), &bytes).unwrap();
        assert!(check(&path).unwrap_err().to_string().contains("has changed since"), "{file}");
        bytes[5] ^= 1;
        fs::write(path.join(file), &bytes).unwrap();
    }
    fs::remove_file(path.join("metadata.mfs.back")).unwrap();
    assert!(check(&path).is_err());
}

#[test]
fn one_writer_and_nothing_left_of_a_cut_one() {
    let (dir, store) = store();
    assert!(matches!(BackupStore::open(dir.path()), Err(ArchiveError::Busy(_))));
    let partial = store.begin().unwrap();
    partial.create("x").unwrap();
    assert_eq!(names(dir.path()).len(), 2, "beside the lock");
    drop(partial);
    assert_eq!(names(dir.path()), [LOCK], "given up in order");
    let cut = store.begin().unwrap();
    cut.create("x").unwrap();
    std::mem::forget(cut);
    drop(store);
    fs::create_dir(dir.path().join("prod-20261123T120000Z")).unwrap();
    BackupStore::open(dir.path()).unwrap();
    assert_eq!(names(dir.path()), [LOCK, "prod-20261123T120000Z"], "cut off without a chance, then removed by the next");
    // Not a directory: it cannot be removed as one.
    fs::write(dir.path().join(format!("{HIDDEN}busy")), b"").unwrap();
    BackupStore::open(dir.path()).expect("what cannot be removed now stops no backup");
}

#[test]
fn the_oldest_go_and_the_newest_sound_one_stays() {
    let (dir, store) = store();
    let day = |day: u32| format!("202611{day:02}T120000Z");
    let old = place(&store, &day(1), manifest());
    let sound = place(&store, &day(2), manifest());
    let behind = [3, 4, 5].map(|n| place(&store, &day(n), degraded()));
    // None of these is a backup of that cluster made by mfsctl.
    place(&store, &day(1), Manifest { cluster: "prod-2".into(), ..manifest() });
    place(&store, &day(1), Manifest { cluster: "test".into(), ..manifest() });
    fs::create_dir(dir.path().join(format!("prod-{}", day(6)))).unwrap();
    fs::create_dir(dir.path().join("prod-by-hand")).unwrap();
    fs::write(dir.path().join(format!("prod-{}", day(7))), b"a file").unwrap();
    std::os::unix::fs::symlink(&old, dir.path().join(format!("prod-{}", day(8)))).unwrap();

    let [first, _, made] = behind;
    assert_eq!(store.keep("prod", 2, &made).unwrap(), [old, first]);
    assert!(sound.is_dir());
    assert_eq!(backups(dir.path(), "prod").unwrap().len(), 3);
    assert_eq!(names(dir.path()).len(), 3 + 6 + 1, "with the others and the lock");
    assert!(store.keep("prod", 2, &made).unwrap().is_empty() && store.keep("prod", 0, &made).unwrap().len() == 1);
    assert!(sound.is_dir(), "0 keeps the newest and the newest sound one");
    // The others were named by a clock that was ahead.
    let now = place(&store, &day(1), manifest());
    store.keep("prod", 1, &now).unwrap();
    assert!(now.is_dir());
}

#[test]
fn the_newest_that_was_restored_stays() {
    let (_dir, store) = store();
    let all: Vec<PathBuf> = (1..=5).map(|day| place(&store, &format!("2026110{day}T120000Z"), manifest())).collect();
    proof().write(&all[0]).unwrap();
    proof().write(&all[1]).unwrap();
    assert_eq!(store.keep("prod", 2, &all[4]).unwrap(), [all[0].clone(), all[2].clone()]);
    assert!(all[1].is_dir());
}

#[test]
fn what_a_clock_that_was_ahead_has_named_goes_first() {
    let (_dir, store) = store();
    let ahead: Vec<PathBuf> = (1..=3).map(|day| place(&store, &format!("2027010{day}T120000Z"), manifest())).collect();
    let sound = place(&store, "20261123T120000Z", manifest());
    let made = place(&store, "20261123T130000Z", degraded());
    assert_eq!(store.keep("prod", 2, &made).unwrap(), ahead);
    assert!(sound.is_dir() && made.is_dir());
}

#[test]
fn a_new_file_system_does_not_use_up_the_backups_of_the_old_one() {
    let (_dir, store) = store();
    let old = place(&store, "20261123T120000Z", manifest());
    let place_new = |time: &str, id: Option<&str>| place(&store, time, Manifest { id: id.map(str::to_owned), version: 1, ..manifest() });
    let first = place_new("20261123T130000Z", None);
    assert!(store.keep("prod", 1, &first).unwrap().is_empty());
    let second = place_new("20261123T140000Z", Some("445091340b495209"));
    assert_eq!(store.keep("prod", 1, &second).unwrap(), [first]);
    assert!(old.is_dir() && second.is_dir());
}

#[test]
fn a_backup_whose_proof_cannot_be_read_is_not_pruned() {
    let (_dir, store) = store();
    let all: Vec<PathBuf> = (1..=4).map(|day| place(&store, &format!("2026110{day}T120000Z"), manifest())).collect();
    proof().write(&all[0]).unwrap();
    fs::create_dir(all[1].join(crate::archive::manifest::PROOF)).unwrap();
    assert_eq!(store.keep("prod", 1, &all[3]).unwrap(), [all[2].clone()]);
}
