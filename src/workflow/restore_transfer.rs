//! Copies a restore source to the node that builds the metadata. The entry point is
//! [`transfer_source`].
//!
//! The source is saved on its own node, downloaded to this machine and uploaded to the target. Each
//! copy is verified.

use std::fs::File;
use std::path::{Path, PathBuf};

use moosefs::metadata::{MetadataFileKind, sha256_hex};
use remote::{CommandRequest, Transport, transfer};

use crate::archive::{self, BackupManifest, CHECKSUMS_FILE};
use crate::engine::history;
use crate::error::{self, Error};
use crate::fact::node_program::metadata_command;
use crate::health::restore::{RestoreSource, RestoreSourceKind};
use crate::inventory::layout::high_availability::HA_SCRIPT;
use crate::report::format;
use crate::step::lifecycle::restore::{RESTORE_STEP_TIMEOUT, restore_work_dir};
use crate::workflow::operation::Operation;
use crate::workflow::saved_copy::{self, SavedMetadataCopy};

/// Returns the local directory that copies are downloaded to:
/// `$XDG_STATE_HOME/mfsctl/restore/CLUSTER/RUN`.
pub fn local_staging_directory(cluster_name: &str, run_id: &str) -> Result<PathBuf, String> {
    Ok(history::state_dir()?.join("restore").join(cluster_name).join(run_id))
}

/// Copies the files of `source` into a subdirectory of the restore's working directory on the node
/// `target`, and returns the name of that subdirectory.
pub fn transfer_source(
    operation: &mut Operation,
    source: &RestoreSource,
    run_id: &str,
    target: &str,
) -> Result<String, String> {
    let Some(node) = &source.node else {
        return upload_local_backup(operation, Path::new(&source.path), run_id, target);
    };

    let saved = save_source_on_node(operation, source, node, run_id)?;
    if node == target {
        return saved
            .dir
            .rsplit('/')
            .next()
            .map(str::to_owned)
            .ok_or_else(|| format!("{node}: the saved copy has no name"));
    }

    let local_dir = local_staging_directory(&operation.cluster.name, run_id)?
        .join(format!("{node}-{}", content_based_name(&saved)));
    operation.monitor.print_note(&format!(
        "{node}: downloading {} of metadata to {}",
        format::format_bytes(saved.total_bytes()),
        local_dir.display()
    ));
    run_interruptible_transfer(operation, node, |transport, check_interrupt| {
        saved_copy::download_saved_copy(transport, &saved, &local_dir, &mut |_| check_interrupt())
    })?;
    upload_copy(operation, &local_dir, &saved, run_id, target)
}

/// Works like [`transfer_source`], for the backup in the local directory `dir`.
pub fn upload_local_backup(
    operation: &mut Operation,
    dir: &Path,
    run_id: &str,
    target: &str,
) -> Result<String, String> {
    let saved = read_local_copy(operation, dir).map_err(|e| e.message())??;
    upload_copy(operation, dir, &saved, run_id, target)
}

/// Makes a verified copy of `source` in the restore's working directory on the source's own node.
fn save_source_on_node(
    operation: &mut Operation,
    source: &RestoreSource,
    node: &str,
    run_id: &str,
) -> Result<SavedMetadataCopy, String> {
    let work_dir = restore_work_dir(run_id);
    let name = match source.kind {
        RestoreSourceKind::Volume => "volume".to_owned(),
        RestoreSourceKind::Metalogger => "metalogger".to_owned(),
        // Derive the name from the path, so that each source has exactly one name, whatever it is
        // called elsewhere.
        _ => format!("metalogger-{}", &sha256_hex(source.path.as_bytes())[..8]),
    };

    let is_volume = source.kind == RestoreSourceKind::Volume;
    let source_path = if is_volume { "@VIEW" } else { source.path.as_str() };
    let mut argv = metadata_command(&["keep", &work_dir, source_path, &name, "live"]);
    if is_volume {
        argv.splice(0..0, [HA_SCRIPT.to_owned(), "view".to_owned()]);
    }

    let output = run_slow_command(operation, node, argv)?;
    saved_copy::parse_saved_copy(&output)
        .ok_or_else(|| format!("{node}: unexpected output: {}", output.trim()))
}

/// Runs [`checksum_and_verify_directory`] on a background thread, because reading gigabytes takes
/// longer than the operator lock's keep-alive timeout.
///
/// The outer error is a failure of the operation, such as an interrupt. The inner error means that
/// the directory is unusable.
fn read_local_copy(
    operation: &mut Operation,
    dir: &Path,
) -> error::Result<Result<SavedMetadataCopy, String>> {
    let owned_dir = dir.to_owned();
    operation.run_with_keepalive(move || checksum_and_verify_directory(&owned_dir))
}

/// Lists the metadata files and changelogs of a local directory with their sizes and SHA-256
/// checksums. Fails if it is a backup that is modified or incomplete.
fn checksum_and_verify_directory(dir: &Path) -> Result<SavedMetadataCopy, String> {
    let format_error = |e: std::io::Error| format!("{}: {e}", dir.display());
    let mut files = Vec::new();
    for entry in std::fs::read_dir(dir).map_err(format_error)? {
        let entry = entry.map_err(format_error)?;
        let name = entry.file_name().to_string_lossy().into_owned();
        let kind = MetadataFileKind::from_name(&name);
        if kind.is_restore_base() || kind.is_changelog() {
            let size = entry.metadata().map_err(format_error)?.len();
            let checksum = archive::file_sha256(&entry.path()).map_err(format_error)?;
            files.push((name, size, checksum));
        }
    }

    files.sort();
    verify_backup_integrity(dir, &files)?;
    Ok(SavedMetadataCopy { dir: dir.display().to_string(), files })
}

/// Verifies that the `files` (name, size, checksum) of a local backup match its `SHA256SUMS`.
///
/// If that list is missing or truncated, the backup must reach the version in its manifest: copying
/// it may have been interrupted, and `cp` leaves empty files on a full disk. A directory with
/// neither file is accepted as it is.
fn verify_backup_integrity(dir: &Path, files: &[(String, u64, String)]) -> Result<(), String> {
    let checksum_list = read_if_present(&dir.join(CHECKSUMS_FILE))?.unwrap_or_default();
    let needed = |name: &str| {
        MetadataFileKind::from_name(name).is_restore_base()
            || MetadataFileKind::from_name(name).is_changelog()
    };
    let mut listed = checksum_list
        .lines()
        .filter_map(|line| line.split_once("  "))
        .filter(|(_, name)| needed(name));

    let is_intact = |name: &str, sum: &str| {
        files.iter().any(|(file, _, actual_sum)| file == name && actual_sum == sum)
    };
    match listed.find(|(sum, name)| !is_intact(name, sum)) {
        Some((_, name)) => Err(format!(
            "{} has changed since the backup was created: its checksum (SHA-256) differs",
            dir.join(name).display()
        )),
        None if !checksum_list.ends_with('\n') => verify_manifest_version(dir),
        None => Ok(()),
    }
}

/// Returns the text of a file, or `None` if it does not exist. Any other failure is an error, so
/// that a backup is never used unverified because its checksums are unreadable.
fn read_if_present(path: &Path) -> Result<Option<String>, String> {
    match std::fs::read(path) {
        Ok(bytes) => Ok(Some(String::from_utf8_lossy(&bytes).into_owned())),
        Err(error) if error.kind() == std::io::ErrorKind::NotFound => Ok(None),
        Err(error) => Err(format!("{} cannot be read: {error}", path.display())),
    }
}

/// Verifies that the metadata and changelogs in `dir` reach the version in its manifest. Succeeds
/// if there is no manifest, and fails if there is one that cannot be read or parsed.
fn verify_manifest_version(dir: &Path) -> Result<(), String> {
    let Some(text) = read_if_present(&dir.join(archive::MANIFEST_FILE))? else { return Ok(()) };
    if text.is_empty() {
        return Err(format!("{} is incomplete: its manifest.json is empty", dir.display()));
    }

    let manifest = BackupManifest::read(dir)
        .map_err(|error| format!("{} cannot be verified: {error}", dir.display()))?;
    let contents =
        archive::read_metadata_directory(dir).map_err(|e| format!("{}: {e}", dir.display()))?;
    let reached = contents
        .restore_candidates()
        .iter()
        .map(|candidate| candidate.next_version)
        .max()
        .unwrap_or(0);

    if reached >= manifest.version {
        return Ok(());
    }
    Err(format!(
        "{} is incomplete: it reaches version {reached}, and its manifest.json says {}",
        dir.display(),
        manifest.version
    ))
}

/// Refuses a local backup that is modified or incomplete, before any service is stopped for it.
/// Does nothing for a source on a node, because nodes verify their own copies.
pub fn ensure_local_backup_intact(
    operation: &mut Operation,
    source: &RestoreSource,
) -> error::Result<()> {
    if source.node.is_some() {
        return Ok(());
    }
    read_local_copy(operation, Path::new(&source.path))?.map(drop).map_err(|reason| {
        Error::new(error::ErrorKind::Refused, reason)
            .nothing_changed()
            .hint(
                "choose another copy with --from, or pass only another backup with --backups, \
                 which also applies a metalogger's later changes",
            )
            .hint("if this backup was copied from elsewhere, copy it again")
            .hint("to use this backup anyway, remove SHA256SUMS and manifest.json from it")
    })
}

/// Formats the checksums of a copy's files as `sha256sum` does.
fn format_checksum_list(saved: &SavedMetadataCopy) -> String {
    saved.files.iter().map(|(name, _, sum)| format!("{sum}  {name}\n")).collect()
}

/// Returns a directory name derived from the checksums of a copy, so that identical content is not
/// uploaded twice.
fn content_based_name(saved: &SavedMetadataCopy) -> String {
    format!("brought-{}", &sha256_hex(format_checksum_list(saved).as_bytes())[..12])
}

/// Uploads the files of `saved` from the local directory `dir` to the restore's working directory
/// on `target`, unless they are already there. Returns the name of the uploaded directory.
fn upload_copy(
    operation: &mut Operation,
    dir: &Path,
    saved: &SavedMetadataCopy,
    run_id: &str,
    target: &str,
) -> Result<String, String> {
    let work_dir = restore_work_dir(run_id);
    let name = content_based_name(saved);
    let checksum_list = format_checksum_list(saved);
    operation.monitor.print_note(&format!(
        "{target}: sending {} of metadata",
        format::format_bytes(saved.total_bytes())
    ));

    let bytes = saved.total_bytes().to_string();
    let receive = metadata_command(&["receive", &work_dir, &name, &bytes]);
    let is_already_there = run_slow_command(operation, target, receive)?.contains("file=");
    if is_already_there {
        return Ok(name);
    }

    let partial_dir = format!("{work_dir}/{name}.new");
    run_interruptible_transfer(operation, target, |transport, check_interrupt| {
        for (file, ..) in &saved.files {
            let mut from = File::open(dir.join(file))
                .map_err(|e| format!("{}: {e}", dir.join(file).display()))?;
            transfer::upload_file(
                transport,
                &mut from,
                &format!("{partial_dir}/{file}"),
                &mut |_| check_interrupt(),
            )
            .map_err(|e| e.to_string())?;
        }

        transfer::upload_file(
            transport,
            &mut checksum_list.as_bytes(),
            &format!("{partial_dir}/SHA256SUMS"),
            &mut |_| Ok(()),
        )
        .map_err(|e| e.to_string())
    })
    .map_err(|e| format!("{target}: {e}"))?;

    run_slow_command(operation, target, metadata_command(&["arrived", &work_dir, &name]))?;
    Ok(name)
}

/// Runs a long-running command on one node and returns its standard output. If the command fails,
/// the error holds its standard error.
pub fn run_slow_command(
    operation: &mut Operation,
    node: &str,
    argv: Vec<String>,
) -> Result<String, String> {
    let request = CommandRequest::new(argv).with_timeout(RESTORE_STEP_TIMEOUT);
    let output = operation
        .fleet
        .with_connection(node, |transport| transport.run(&request).map_err(|e| e.to_string()))?;
    if output.success() {
        Ok(output.stdout_text())
    } else {
        Err(format!("{node}: {}", output.stderr_text().trim()))
    }
}

/// A callback that runs between the pieces of a transfer. It aborts the transfer by returning the
/// reason as an error.
type InterruptCheck<'a> = &'a dyn Fn() -> Result<(), String>;

/// Runs `transfer` on the connection to `node`, and passes it a callback that reports an operator's
/// interrupt.
///
/// The other connections are kept alive concurrently, not just between two pieces: on a slow link,
/// a single piece takes longer than the operator lock's keep-alive timeout.
fn run_interruptible_transfer(
    operation: &mut Operation,
    node: &str,
    transfer: impl Fn(&mut dyn Transport, InterruptCheck) -> Result<(), String> + Sync,
) -> Result<(), String> {
    let interrupt = &operation.interrupt;
    let check_interrupt = || {
        if interrupt.is_requested() { Err("stopped by the operator".to_owned()) } else { Ok(()) }
    };
    operation.fleet.with_connection(node, |transport| transfer(transport, &check_interrupt))?;
    operation.keep_alive().map_err(|e| e.message())
}

#[cfg(test)]
mod tests {
    use std::thread;
    use std::time::Duration;

    use remote::fake::FakeConnector;

    use super::*;
    use crate::workflow::testing::fake_context;

    #[test]
    fn the_operator_lock_is_kept_while_a_backup_is_read() {
        let cluster = crate::step::testing::reference_cluster();
        let fake = FakeConnector::new();
        let dir = tempfile::tempdir().unwrap();
        let context = fake_context(&fake);
        let mut operation = Operation::new(&context, &cluster).unwrap();
        operation
            .fleet
            .slot("node1")
            .connect(context.connector(), cluster.node("node1").unwrap())
            .unwrap();

        // Reading a FIFO blocks until it is written to.
        let pipe = dir.path().join("metadata.mfs");
        let host = fake.host("node1");
        assert!(std::process::Command::new("mkfifo").arg(&pipe).status().unwrap().success());

        let writer = thread::spawn(move || {
            // Wait at most 30 s for a keep-alive.
            for _ in 0..6000 {
                if host.keepalive_count() > 0 {
                    break;
                }
                thread::sleep(Duration::from_millis(5));
            }
            std::fs::write(&pipe, "one")
        });
        assert_eq!(read_local_copy(&mut operation, dir.path()).unwrap().unwrap().files.len(), 1);

        writer.join().unwrap().unwrap();
        assert!(fake.host("node1").keepalive_count() > 0);
    }

    #[test]
    fn a_backup_is_named_by_its_content() {
        let dir = tempfile::tempdir().unwrap();
        std::fs::write(dir.path().join("metadata.mfs"), "one").unwrap();
        std::fs::write(dir.path().join("changelog.0.mfs"), "two").unwrap();
        std::fs::write(dir.path().join("README"), "no").unwrap();
        let saved = checksum_and_verify_directory(dir.path()).unwrap();
        let names: Vec<&str> = saved.files.iter().map(|(name, ..)| name.as_str()).collect();
        assert_eq!((names, saved.total_bytes()), (vec!["changelog.0.mfs", "metadata.mfs"], 6));
        let before = content_based_name(&saved);
        std::fs::write(dir.path().join("changelog.0.mfs"), "too").unwrap();
        assert_ne!(content_based_name(&checksum_and_verify_directory(dir.path()).unwrap()), before);
        assert!(before.starts_with("brought-") && before.len() == 20);
    }

    #[test]
    fn a_backup_that_has_changed_is_not_used() {
        let dir = tempfile::tempdir().unwrap();
        let write = |name: &str, text: &str| std::fs::write(dir.path().join(name), text).unwrap();
        write("metadata.mfs", "one");
        write("changelog.0.mfs", "two");

        let list = format_checksum_list(&checksum_and_verify_directory(dir.path()).unwrap());
        write("manifest.json", "{}");
        write(CHECKSUMS_FILE, &format!("{list}{}  manifest.json\n", "0".repeat(64)));
        checksum_and_verify_directory(dir.path()).unwrap();
        write("changelog.0.mfs", "too");
        assert!(
            checksum_and_verify_directory(dir.path())
                .unwrap_err()
                .contains("changelog.0.mfs has changed since the backup was created")
        );

        std::fs::remove_file(dir.path().join("changelog.0.mfs")).unwrap();
        assert!(checksum_and_verify_directory(dir.path()).unwrap_err().contains("changelog.0.mfs"));
    }

    #[test]
    fn a_backup_whose_checksums_or_manifest_cannot_be_read_is_not_used() {
        for name in [CHECKSUMS_FILE, archive::MANIFEST_FILE] {
            let dir = tempfile::tempdir().unwrap();
            std::fs::write(dir.path().join("metadata.mfs"), "one").unwrap();
            std::fs::create_dir(dir.path().join(name)).unwrap();
            assert!(
                checksum_and_verify_directory(dir.path())
                    .unwrap_err()
                    .contains(&format!("{name} cannot be read"))
            );
        }
    }

    #[test]
    fn a_backup_that_was_copied_in_part_is_not_used() {
        let dir = tempfile::tempdir().unwrap();
        let whole =
            Path::new(env!("CARGO_MANIFEST_DIR")).join("tests/fixtures/metadata-dirs/m1.crash2");
        let copy = |name: &str| {
            std::fs::write(dir.path().join(name), std::fs::read(whole.join(name)).unwrap()).unwrap()
        };
        let manifest = serde_json::json!({
            "format": 1,
            "cluster": "prod",
            "node": "node1",
            "role": "master",
            "path": "/d",
            "version": 203,
            "base": "metadata.mfs.back",
            "base_version": 125,
            "degraded": [],
            "time": "t",
            "mfsctl": "0",
        });

        std::fs::write(dir.path().join(archive::MANIFEST_FILE), manifest.to_string()).unwrap();
        copy("metadata.mfs.back");
        let error = checksum_and_verify_directory(dir.path()).unwrap_err();
        assert!(
            error.contains("is incomplete: it reaches version 125, and its manifest.json says 203"),
            "{error}"
        );

        std::fs::write(dir.path().join(CHECKSUMS_FILE), "").unwrap();
        assert_eq!(
            checksum_and_verify_directory(dir.path()).unwrap_err(),
            error,
            "an empty list is none"
        );

        copy("changelog.0.mfs");
        checksum_and_verify_directory(dir.path()).unwrap();
        let text = manifest.to_string();
        for damaged in
            [&text[..text.len() / 2], "\0\0\0\0", &text.replace(r#""format":1"#, r#""format":2"#)]
        {
            std::fs::write(dir.path().join(archive::MANIFEST_FILE), damaged).unwrap();
            assert!(
                checksum_and_verify_directory(dir.path())
                    .unwrap_err()
                    .contains("cannot be verified"),
                "{damaged}"
            );
        }

        std::fs::write(dir.path().join(archive::MANIFEST_FILE), "").unwrap();
        assert!(
            checksum_and_verify_directory(dir.path())
                .unwrap_err()
                .contains("manifest.json is empty")
        );

        std::fs::remove_file(dir.path().join("changelog.0.mfs")).unwrap();
        std::fs::remove_file(dir.path().join(archive::MANIFEST_FILE)).unwrap();
        checksum_and_verify_directory(dir.path()).expect("any other directory is taken as it is");
    }
}
