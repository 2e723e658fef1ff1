//! Tests how backup verification classifies damaged backups, wrong directories and the results of a test restore.

use super::*;
use crate::archive::testing::{create_sample_backup, empty_store, sample_manifest, sample_proof};

const METADATA_HEADER_HEX: &str = "4d46534d20322e3000000000000000cb6b02c020d883eb1c";

#[test]
fn restore_result_must_match_the_manifest() {
    let good = format!("rc|0\nmfsmaster|3.0.117-1\nhead|{METADATA_HEADER_HEX}|sealed\n@log\nmetadata have been cleaned\n");
    assert_eq!(check_restore_output(&good, &sample_manifest()).unwrap(), "3.0.117-1");
    let refused = |text: &str, part: &str| {
        let failure = check_restore_output(text, &sample_manifest()).unwrap_err();
        assert!(failure.kind == ErrorKind::Refused && failure.message().contains(part), "{failure}");
    };
    refused("rc|134\n@log\nabort\n", "ended with 134: abort");
    refused("rc|0\nmfsmaster|3\n@log\n\nnothing done\n", "wrote no metadata: nothing done");
    refused(&good.replace("sealed", "open"), "not complete");
    refused(&good.replace("cb6b", "ca6b"), "restores to version 202, its manifest says 203");
    refused(&good.replace("eb1c", "eb1d"), "its manifest says 6b02c020d883eb1c");
    // The last log lines of MooseFS 3.0.97.
    let why = "hole in change files; error applying changelogs; init: metadata manager failed !!!";
    let leaves = ["error occurred during initialization - exiting", "exititng ...", "process exited successfully (status:1)"];
    let log: String = why.split("; ").chain(leaves).map(|line| format!("mfsmaster-restore[7]: {line}\n{line}\n\n")).collect();
    refused(&format!("rc|1\n@log\n{log}"), &format!("ended with 1: {why}"));
    // A restore that was killed or timed out is no evidence against the backup.
    for killed in ["rc|137\n@log\nKilled\n", "rc|143\n@log\n", "rc|124\n@log\n", ""] {
        assert_eq!(check_restore_output(killed, &sample_manifest()).unwrap_err().kind, ErrorKind::Failed, "{killed}");
    }
}

/// Loading and saving the metadata of hundreds of millions of files takes an hour.
#[test]
fn test_restore_has_the_timeout_of_a_real_restore() {
    let restore = include_str!("../../../crates/node/src/restore/rebuild.rs");
    assert!(
        restore.contains(&format!("const MAX_REBUILD_SECONDS: u64 = {MFSMASTER_TIMEOUT_SECONDS};"))
            && RESTORE_TIMEOUT.as_secs() > MFSMASTER_TIMEOUT_SECONDS.parse::<u64>().unwrap()
    );
}

#[test]
fn directory_without_a_backup_is_an_input_error() {
    assert_eq!(check_backup_integrity(Path::new("/no/such")).unwrap_err().kind, ErrorKind::Input);
    let dir = tempfile::tempdir().unwrap();
    let error = check_backup_integrity(dir.path()).unwrap_err();
    assert!(error.kind == ErrorKind::Input && error.hints[0].contains("directory of one backup"), "{error}");
    // A backup that has lost its checksums is still a backup, but a damaged one.
    std::fs::write(dir.path().join("metadata.mfs.back"), "").unwrap();
    assert_eq!(check_backup_integrity(dir.path()).unwrap_err().kind, ErrorKind::Refused);
}

#[test]
fn damaged_backup_loses_its_verification_record() {
    let (_dir, store) = empty_store();
    let backup = create_sample_backup(&store, &sample_manifest());
    sample_proof().write(&backup).unwrap();
    // Refused for another reason: the files are still the ones that were verified.
    assert!(check_backup_integrity(&backup).is_err() && RestoreProof::read(&backup).is_some());
    std::fs::write(backup.join("metadata.mfs.back"), "MFSM OLD").unwrap();
    assert_eq!((check_backup_integrity(&backup).unwrap_err().kind, RestoreProof::read(&backup)), (ErrorKind::Refused, None));
}

#[test]
fn backup_with_another_cluster_name_suggests_a_rehearsal() {
    check_backup_cluster_name(Path::new("/b/c-1"), &sample_manifest(), "prod").unwrap();
    let error = check_backup_cluster_name(Path::new("/b/c-1"), &sample_manifest(), "new").unwrap_err();
    assert!(error.kind == ErrorKind::Input && error.hints[0].contains("--rehearse --from /b/c-1`"), "{error}");
}

#[test]
fn unreadable_backup_is_not_reported_as_damaged() {
    let denied = ArchiveError::Io { path: "b/SHA256SUMS".into(), source: io::ErrorKind::PermissionDenied.into() };
    let error = classify_checksum_error(Path::new("b"), denied);
    assert!(error.kind == ErrorKind::Failed && error.hints[0].contains("the user who made it"), "{error}");
}
