use super::*;
use crate::archive::testing::{backup, manifest, proof, store};

const HEAD: &str = "4d46534d20322e3000000000000000cb6b02c020d883eb1c";

#[test]
fn only_what_the_manifest_says_is_proof() {
    let good = format!("rc|0\nmfsmaster|3.0.117-1\nhead|{HEAD}|sealed\n@log\nmetadata have been cleaned\n");
    assert_eq!(judge(&good, &manifest()).unwrap(), "3.0.117-1");
    let refused = |text: &str, part: &str| {
        let failure = judge(text, &manifest()).unwrap_err();
        assert!(failure.kind == Kind::Refused && failure.message().contains(part), "{failure}");
    };
    refused("rc|134\n@log\nabort\n", "ended with 134: abort");
    refused("rc|0\nmfsmaster|3\n@log\n\nnothing done\n", "wrote no metadata: nothing done");
    refused(&good.replace("sealed", "open"), "not complete");
    refused(&good.replace("cb6b", "ca6b"), "restores to version 202, its manifest says 203");
    refused(&good.replace("eb1c", "eb1d"), "its manifest says 6b02c020d883eb1c");
    // As 3.0.97 ends.
    let why = "hole in change files; error applying changelogs; init: metadata manager failed !!!";
    let leaves = ["error occurred during initialization - exiting", "exititng ...", "process exited successfully (status:1)"];
    let log: String = why.split("; ").chain(leaves).map(|line| format!("mfsmaster-restore[7]: {line}\n{line}\n\n")).collect();
    refused(&format!("rc|1\n@log\n{log}"), &format!("ended with 1: {why}"));
    // What the node did to it says nothing of the backup.
    for killed in ["rc|137\n@log\nKilled\n", "rc|143\n@log\n", "rc|124\n@log\n", ""] {
        assert_eq!(judge(killed, &manifest()).unwrap_err().kind, Kind::Failed, "{killed}");
    }
}

/// Hundreds of millions of files are loaded and stored for an hour.
#[test]
fn a_test_gets_the_time_of_a_restore() {
    let restore = include_str!("../../../crates/node/src/restore/rebuild.rs");
    assert!(restore.contains(&format!("const SECONDS: u64 = {WITHIN};")) && DEADLINE.as_secs() > WITHIN.parse::<u64>().unwrap());
}

#[test]
fn a_directory_that_is_no_backup_is_named() {
    assert_eq!(intact(Path::new("/no/such")).unwrap_err().kind, Kind::Input);
    let dir = tempfile::tempdir().unwrap();
    let error = intact(dir.path()).unwrap_err();
    assert!(error.kind == Kind::Input && error.hints[0].contains("directory of one backup"), "{error}");
    // What lost its checksums is a backup, and damaged.
    std::fs::write(dir.path().join("metadata.mfs.back"), "").unwrap();
    assert_eq!(intact(dir.path()).unwrap_err().kind, Kind::Refused);
}

#[test]
fn a_backup_that_was_damaged_since_is_not_proved_any_more() {
    let (_dir, store) = store();
    let backup = backup(&store, &manifest());
    proof().write(&backup).unwrap();
    // Refused for another reason: the files are still those that were proved.
    assert!(intact(&backup).is_err() && Proof::read(&backup).is_some());
    std::fs::write(backup.join("metadata.mfs.back"), "MFSM OLD").unwrap();
    assert_eq!((intact(&backup).unwrap_err().kind, Proof::read(&backup)), (Kind::Refused, None));
}

#[test]
fn a_backup_from_under_another_name_can_be_rehearsed() {
    of_cluster(Path::new("/b/c-1"), &manifest(), "prod").unwrap();
    let error = of_cluster(Path::new("/b/c-1"), &manifest(), "new").unwrap_err();
    assert!(error.kind == Kind::Input && error.hints[0].contains("--rehearse --from /b/c-1`"), "{error}");
}

#[test]
fn a_backup_of_another_user_is_not_called_damaged() {
    let denied = ArchiveError::Io { path: "b/SHA256SUMS".into(), source: ErrorKind::PermissionDenied.into() };
    let error = unsound(Path::new("b"), denied);
    assert!(error.kind == Kind::Failed && error.hints[0].contains("the user who made it"), "{error}");
}
