//! `mfsctl backup-meta --verify`: checks a backup's checksums and contents, and restores it in a
//! scratch directory. The entry point is [`run_backup_verify`].

use std::collections::BTreeMap;
use std::fs::File;
use std::io;
use std::path::Path;
use std::time::Duration;

use backup::{TEST_RESTORE_TIMEOUT_SECONDS, TestRestoreError};
use remote::local::LocalTransport;
use remote::{CommandRequest, Transport, transfer};

use super::BackupMetaArgs;
use crate::archive::{self, ArchiveError, BackupManifest, LastRehearsal, RestoreProof};
use crate::context::CommandContext;
use crate::engine::fleet::ssh_target;
use crate::engine::program;
use crate::error::{Error, ErrorKind, Result};
use crate::fact::journal::RunResult;
use crate::fact::node_program::metadata_command;
use crate::inventory::model::{Cluster, Node, NodeRole};
use crate::report;
use crate::report::backup::{VerifiedBackup, render_verified_backup};
use crate::step::facts_of;
use crate::workflow::backup::{
    MAX_MEMORY_PER_METADATA_BYTE, convert_archive_error, estimate_master_memory,
    memory_per_metadata_byte, save_rehearsal_record,
};
use crate::workflow::operation::Operation;
use crate::workflow::{master, nodes};

/// Parent of the scratch directories. It is on the node's own disk, not on the metadata volume.
const SCRATCH_PARENT: &str = "/var/tmp";
/// Maximum duration of the remote command that performs the test restore.
const RESTORE_TIMEOUT: Duration = Duration::from_secs(7500);
/// Shell script that creates a scratch directory and removes it when the connection ends.
const SCRATCH_SCRIPT: &str = include_str!("../../../playbooks/files/mfs-metadata/scratch.sh");

/// Verifies the backup in the directory `backup` by restoring it on a master or on this machine,
/// and records the result.
///
/// # Errors
/// Exit status 3 if the backup is damaged or does not restore; 1 if the restore could not be
/// attempted.
pub fn run_backup_verify(
    context: &CommandContext,
    args: &BackupMetaArgs,
    cluster: &Cluster,
    backup: &Path,
) -> Result<()> {
    let manifest = check_backup_integrity(backup)?;
    check_backup_cluster_name(backup, &manifest, &cluster.name)?;
    let mut operation = Operation::new(context, cluster)?;
    operation.journal_start_best_effort()?;

    let outcome = run_test_restore(args, &mut operation, backup, &manifest);
    operation.journal_end_as(
        if outcome.is_ok() { RunResult::Done } else { RunResult::Failed },
        &BTreeMap::new(),
    );

    let proof = outcome?;
    if let Err(error) = proof.write(backup) {
        report::print_message(&format!(
            "warning: the result could not be saved beside the backup: {error}"
        ));
    }

    let source =
        std::path::absolute(backup).unwrap_or_else(|_| backup.to_owned()).display().to_string();
    let RestoreProof { time, node, version, .. } = proof.clone();
    save_rehearsal_record(
        &cluster.name,
        &LastRehearsal { time, node, source, version, took_ms: None },
    );

    let verification =
        VerifiedBackup { backup: backup.to_owned(), manifest: &manifest, restored: &proof };
    if context.is_json() {
        let document = serde_json::to_value(&verification);
        report::print_json(&document.map_err(|e| Error::failed(e.to_string()))?);
    } else if !args.quiet {
        report::print_data(&render_verified_backup(&verification));
    }
    Ok(())
}

/// Fails if the backup belongs to another cluster, because the result of a verification is recorded
/// under the cluster's name.
///
/// For a cluster that was renamed, the hint points to a rehearsal, which also accepts the older
/// backups.
fn check_backup_cluster_name(
    backup: &Path,
    manifest: &BackupManifest,
    cluster_name: &str,
) -> Result<()> {
    if manifest.cluster == cluster_name {
        return Ok(());
    }
    let path = std::path::absolute(backup).unwrap_or_else(|_| backup.to_owned());
    Err(Error::input(format!(
        "{}: a backup of {}, not of {cluster_name}",
        backup.display(),
        manifest.cluster
    ))
    .hint(format!(
        "if the cluster had that name before, `mfsctl restore-meta --rehearse --from {}` runs a \
         test restore",
        path.display()
    )))
}

/// Returns whether `dir` contains none of the files of a backup, which means that the wrong
/// directory was given. A backup that has only lost its checksums counts as damaged instead.
fn has_no_backup_files(dir: &Path) -> bool {
    let is_backup_file = |name: &str| {
        name == archive::CHECKSUMS_FILE
            || name == archive::MANIFEST_FILE
            || archive::is_metadata_or_changelog(name)
    };
    std::fs::read_dir(dir).is_ok_and(|entries| {
        entries.flatten().all(|e| !is_backup_file(&e.file_name().to_string_lossy()))
    })
}

/// Converts a failed checksum check into a command error that distinguishes a damaged backup from a
/// wrong directory. A backup that this user may not read does not count as damaged.
fn classify_checksum_error(backup: &Path, error: ArchiveError) -> Error {
    match error {
        ArchiveError::Io { ref source, .. } if source.kind() == io::ErrorKind::PermissionDenied => {
            Error::failed(error.to_string()).hint(
                "a backup is private to the user who created it: verify it as that user, or as \
                 root",
            )
        }
        ArchiveError::Io { .. } if !backup.is_dir() || has_no_backup_files(backup) => {
            Error::input(error.to_string()).hint("--verify takes the directory of one backup")
        }
        ArchiveError::Io { .. } => Error::new(ErrorKind::Refused, error.to_string()),
        other => convert_archive_error(other),
    }
}

/// Verifies the backup's checksums, checks that its files reach the metadata version in the
/// manifest, and returns the manifest.
///
/// If the checksums show damage, the record of an earlier verification is removed.
fn check_backup_integrity(backup: &Path) -> Result<BackupManifest> {
    archive::verify_checksums(backup)
        .map_err(|error| classify_checksum_error(backup, error))
        .inspect_err(|error| {
            // Otherwise `--keep-last` would treat this as the newest verified backup, and remove
            // the one that really is.
            if error.kind == ErrorKind::Refused {
                RestoreProof::remove(backup);
            }
        })?;

    let manifest = BackupManifest::read(backup).map_err(convert_archive_error)?;
    let contents = archive::read_metadata_directory(backup)
        .map_err(|e| Error::failed(format!("{}: {e}", backup.display())))?;
    let mismatch = match contents.best_candidate() {
        Some(best) if best.next_version == manifest.version && best.base == manifest.base => {
            return Ok(manifest);
        }
        Some(best) if best.next_version == manifest.version => {
            format!("its metadata file is {}, but its manifest says {:?}", best.base, manifest.base)
        }
        Some(best) => format!(
            "the backup contains version {}, but its manifest says version {}",
            best.next_version, manifest.version
        ),
        None => format!(
            "the backup contains no usable metadata, but its manifest says version {}",
            manifest.version
        ),
    };
    Err(Error::new(ErrorKind::Refused, format!("{}: {mismatch}", backup.display())))
}

/// Restores the backup on a master, or on this machine with `--local`, while showing progress.
/// Returns the record of the successful verification.
fn run_test_restore(
    args: &BackupMetaArgs,
    operation: &mut Operation,
    backup: &Path,
    manifest: &BackupManifest,
) -> Result<RestoreProof> {
    let (node, mut transport): (String, Box<dyn Transport>) = if args.local {
        ("this machine".to_owned(), Box::new(LocalTransport::new("this machine")))
    } else {
        let node = choose_test_master(args, operation)?;
        let transport = operation.fleet.connector().connect(&ssh_target(node))?;
        (node.name.clone(), transport)
    };
    let memory_per_byte =
        if args.local { MAX_MEMORY_PER_METADATA_BYTE } else { measure_memory_per_byte(operation) };
    let interrupt = operation.interrupt.clone();
    let monitor = &operation.monitor;
    let mut progress = |title: &str, fraction: f64| {
        if interrupt.is_requested() {
            return Err("stopped by the operator".to_owned());
        }
        if !args.quiet {
            monitor.show_progress(&node, title, fraction, format!("{:.0} %", fraction * 100.0));
        }
        Ok(())
    };

    let restored = restore_in_scratch_directory(
        transport.as_mut(),
        backup,
        manifest,
        memory_per_byte,
        &mut progress,
    );
    let mfsmaster = restored.map_err(|error| match (error.kind, error.message()) {
        _ if interrupt.is_requested() => {
            Error::new(ErrorKind::Interrupted, "stopped by the operator; the backup is unchanged")
        }
        (ErrorKind::Refused, reason) => Error::new(
            ErrorKind::Refused,
            format!("{}: the backup cannot be restored: {reason}", backup.display()),
        )
        .hint("keep it, but do not rely on it; use an older backup"),
        (_, reason) => Error::failed(format!("{node}: the backup could not be verified: {reason}"))
            .hint("use --on to verify on another master, or --local to verify on the control node"),
    })?;
    let time = jiff::Timestamp::now().strftime("%Y-%m-%dT%H:%M:%SZ").to_string();
    Ok(RestoreProof { time, node, mfsmaster, version: manifest.version })
}

/// Chooses the master for the test restore: the one given with `--on`, otherwise a reachable one
/// that does not run mfsmaster, otherwise the active one.
fn choose_test_master<'a>(
    args: &BackupMetaArgs,
    operation: &mut Operation<'a>,
) -> Result<&'a Node> {
    let cluster = operation.cluster;
    if let Some(name) = &args.on {
        return nodes::require_master(cluster, "--on", name);
    }

    let masters = cluster.names_with_role(NodeRole::Master);
    let state = operation.observe_hosts(&masters);
    let reachable = cluster
        .nodes_with_role(NodeRole::Master)
        .filter_map(|n| Some((n, facts_of(&state, &n.name)?.moosefs.is_running("mfsmaster"))));
    reachable.min_by_key(|(_, serves)| *serves).map(|(node, _)| node).ok_or_else(|| {
        let reasons: Vec<String> =
            state.values().filter_map(|f| f.as_ref().err().cloned()).collect();
        Error::failed(format!("no master can be reached: {}", reasons.join("; "))).hint(
            "--local verifies the backup on the control node, where mfsmaster must be installed",
        )
    })
}

/// Returns how much memory the active master uses per byte of metadata (see
/// [`memory_per_metadata_byte`]). Only the masters are queried.
fn measure_memory_per_byte(operation: &mut Operation) -> f64 {
    let cluster = operation.cluster;
    let state = operation.fleet.observe(&cluster.names_with_role(NodeRole::Master), &|_| {});
    memory_per_metadata_byte(
        &state,
        master::fetch_master_report(cluster, &mut operation.fleet).ok().as_deref(),
    )
}

/// Copies the backup into a scratch directory on the node, restores it there, and compares the
/// result with the manifest. Returns the version of mfsmaster.
///
/// `memory_per_byte` is the factor that [`estimate_master_memory`] takes.
///
/// # Errors
/// A refusal if the backup does not restore to what its manifest states. Every other error means
/// that the restore could not be attempted.
pub fn restore_in_scratch_directory(
    transport: &mut dyn Transport,
    backup: &Path,
    manifest: &BackupManifest,
    memory_per_byte: f64,
    progress: &mut dyn FnMut(&str, f64) -> std::result::Result<(), String>,
) -> Result<String> {
    let contents = archive::read_metadata_directory(backup).map_err(attempt_failed)?;
    let total: u64 = contents.files.iter().map(|f| f.size).sum();
    let base = contents.file(&manifest.base).map_or(0, |f| f.size);
    program::ensure_node_program(transport).map_err(attempt_failed)?;

    let hold_scratch =
        CommandRequest::new(["sh", "-c", SCRATCH_SCRIPT, "mfsctl-scratch", SCRATCH_PARENT]);
    let line = transport.start_held_command(&hold_scratch).map_err(attempt_failed)?;
    let fields: Vec<&str> = line.split(' ').collect();
    let [scratch, free_bytes, free_memory] = fields[..] else {
        return Err(Error::failed(format!("no scratch directory: {line}")));
    };
    ensure_space_and_memory(free_bytes, free_memory, total, base, memory_per_byte)?;

    let mut bytes_sent = 0;
    for file in &contents.files {
        let mut source = File::open(backup.join(&file.name)).map_err(attempt_failed)?;
        transfer::upload_file(
            transport,
            &mut source,
            &format!("{scratch}/data/{}", file.name),
            &mut |sent| {
                bytes_sent += sent;
                progress("copying the backup", bytes_sent as f64 / total.max(1) as f64)
            },
        )
        .map_err(attempt_failed)?;
    }
    verify_uploaded_files(transport, backup, scratch, |name| contents.file(name).is_some())?;

    progress("restoring", 1.0).map_err(Error::failed)?;
    let timeout = TEST_RESTORE_TIMEOUT_SECONDS.to_string();
    let restore = CommandRequest::new(metadata_command(&["verify", scratch, &timeout]))
        .with_timeout(RESTORE_TIMEOUT);
    let output = transport.run(&restore).map_err(attempt_failed)?;

    // The scratch script also removes the directory when the connection ends, but this frees the
    // space sooner.
    let _ = transport.run(&CommandRequest::new(["rm", "-rf", "--", scratch]));
    if !output.success() {
        return Err(Error::failed(output.stderr_text().trim().to_owned()));
    }
    check_restore_output(&output.stdout_text(), manifest)
}

/// Wraps an error that kept the test restore from running.
fn attempt_failed(error: impl ToString) -> Error {
    Error::failed(error.to_string())
}

/// Fails unless the free space and memory, as the scratch script printed them, are enough for a
/// backup of `total` bytes whose metadata file has `base` bytes.
fn ensure_space_and_memory(
    free_bytes: &str,
    free_memory: &str,
    total: u64,
    base: u64,
    memory_per_byte: f64,
) -> Result<()> {
    let number = |text: &str| text.parse::<u64>().map_err(attempt_failed);
    // The restored metadata is another file about as large as the first, and a little more.
    let needed = total.saturating_add(base.saturating_mul(2)).saturating_add(64 << 20);
    if number(free_bytes)? < needed {
        return Err(Error::failed(format!(
            "{SCRATCH_PARENT} has {free_bytes} bytes free, {needed} are needed"
        )));
    }

    let needed_memory = estimate_master_memory(base, memory_per_byte);
    if number(free_memory)? < needed_memory {
        return Err(Error::failed(format!(
            "{free_memory} bytes of memory are free, {needed_memory} are needed"
        )));
    }
    Ok(())
}

/// Makes sure that the files on the node are the ones that were checked here.
fn verify_uploaded_files(
    transport: &mut dyn Transport,
    backup: &Path,
    scratch: &str,
    is_uploaded: impl Fn(&str) -> bool,
) -> Result<()> {
    let checksums =
        std::fs::read_to_string(backup.join(archive::CHECKSUMS_FILE)).map_err(attempt_failed)?;
    let is_copied = |line: &&str| line.split_once("  ").is_some_and(|(_, name)| is_uploaded(name));
    let check = CommandRequest {
        stdin: checksums
            .lines()
            .filter(is_copied)
            .flat_map(|line| [line, "\n"])
            .collect::<String>()
            .into_bytes(),
        ..CommandRequest::new([
            "sh",
            "-c",
            r#"cd "$1" && sha256sum --quiet -c -"#,
            "mfsctl-check",
            &format!("{scratch}/data"),
        ])
        .with_timeout(RESTORE_TIMEOUT)
    };

    let checked = transport.run(&check).map_err(attempt_failed)?;
    if !checked.success() {
        return Err(Error::failed(format!(
            "the copy is incomplete or damaged: {}",
            checked.stderr_text().trim()
        )));
    }
    Ok(())
}

/// Evaluates the output of a test restore, and returns the version of mfsmaster. The error is a
/// refusal only if the backup is at fault.
fn check_restore_output(output: &str, manifest: &BackupManifest) -> Result<String> {
    backup::check_restore_output(output, manifest).map_err(|error| match error {
        TestRestoreError::BadBackup(reason) => Error::new(ErrorKind::Refused, reason),
        TestRestoreError::Inconclusive(reason) => Error::failed(reason),
    })
}

#[cfg(test)]
mod tests {
    //! Tests how backup verification classifies damaged backups, wrong directories and the results
    //! of a test restore.

    use super::*;
    use crate::archive::testing::{
        create_sample_backup, empty_store, sample_manifest, sample_proof,
    };

    const METADATA_HEADER_HEX: &str = "4d46534d20322e3000000000000000cb6b02c020d883eb1c";

    #[test]
    fn restore_result_must_match_the_manifest() {
        let good = format!(
            "rc|0\n\
             mfsmaster|3.0.117-1\n\
             head|{METADATA_HEADER_HEX}|sealed\n\
             @log\n\
             metadata have been cleaned\n"
        );
        assert_eq!(check_restore_output(&good, &sample_manifest()).unwrap(), "3.0.117-1");

        let refused = |text: &str, part: &str| {
            let failure = check_restore_output(text, &sample_manifest()).unwrap_err();
            assert!(
                failure.kind == ErrorKind::Refused && failure.message().contains(part),
                "{failure}"
            );
        };
        refused("rc|134\n@log\nabort\n", "ended with 134: abort");
        refused("rc|0\nmfsmaster|3\n@log\n\nnothing done\n", "wrote no metadata: nothing done");
        refused(&good.replace("sealed", "open"), "not complete");
        refused(&good.replace("cb6b", "ca6b"), "restores to version 202, its manifest says 203");
        refused(&good.replace("eb1c", "eb1d"), "its manifest says 6b02c020d883eb1c");

        // The last log lines of MooseFS 3.0.97.
        let why = "hole in change files; error applying changelogs; init: metadata manager failed \
                   !!!";
        let leaves = [
            "error occurred during initialization - exiting",
            "exititng ...",
            "process exited successfully (status:1)",
        ];
        let log: String = why
            .split("; ")
            .chain(leaves)
            .map(|line| format!("mfsmaster-restore[7]: {line}\n{line}\n\n"))
            .collect();
        refused(&format!("rc|1\n@log\n{log}"), &format!("ended with 1: {why}"));

        // A restore that was killed or timed out is no evidence against the backup.
        for killed in ["rc|137\n@log\nKilled\n", "rc|143\n@log\n", "rc|124\n@log\n", ""] {
            assert_eq!(
                check_restore_output(killed, &sample_manifest()).unwrap_err().kind,
                ErrorKind::Failed,
                "{killed}"
            );
        }
    }

    /// Loading and saving the metadata of hundreds of millions of files takes an hour.
    #[test]
    fn test_restore_has_the_timeout_of_a_real_restore() {
        let restore = include_str!("../../../crates/node/src/tools/restore/rebuild.rs");
        assert!(
            restore.contains(&format!(
                "const MAX_REBUILD_SECONDS: u64 = {TEST_RESTORE_TIMEOUT_SECONDS};"
            )) && RESTORE_TIMEOUT.as_secs() > TEST_RESTORE_TIMEOUT_SECONDS
        );
    }

    #[test]
    fn directory_without_a_backup_is_an_input_error() {
        assert_eq!(
            check_backup_integrity(Path::new("/no/such")).unwrap_err().kind,
            ErrorKind::Input
        );
        let dir = tempfile::tempdir().unwrap();
        let error = check_backup_integrity(dir.path()).unwrap_err();
        assert!(
            error.kind == ErrorKind::Input && error.hints[0].contains("directory of one backup"),
            "{error}"
        );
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
        assert_eq!(
            (check_backup_integrity(&backup).unwrap_err().kind, RestoreProof::read(&backup)),
            (ErrorKind::Refused, None)
        );
    }

    #[test]
    fn backup_with_another_cluster_name_suggests_a_rehearsal() {
        check_backup_cluster_name(Path::new("/b/c-1"), &sample_manifest(), "prod").unwrap();
        let error =
            check_backup_cluster_name(Path::new("/b/c-1"), &sample_manifest(), "new").unwrap_err();
        assert!(
            error.kind == ErrorKind::Input && error.hints[0].contains("--rehearse --from /b/c-1`"),
            "{error}"
        );
    }

    #[test]
    fn unreadable_backup_is_not_reported_as_damaged() {
        let denied = ArchiveError::Io {
            path: "b/SHA256SUMS".into(),
            source: io::ErrorKind::PermissionDenied.into(),
        };
        let error = classify_checksum_error(Path::new("b"), denied);
        assert!(
            error.kind == ErrorKind::Failed && error.hints[0].contains("the user who created it"),
            "{error}"
        );
    }
}
