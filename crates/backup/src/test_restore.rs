//! The resources that the test restore of a backup needs, and the evaluation of its result. The
//! entry point is [`check_restore_output`].

use moosefs::metadata::MetadataSummary;

use crate::manifest::BackupManifest;

/// Seconds that mfsmaster gets for a test restore: as many as in a real restore.
pub const TEST_RESTORE_TIMEOUT_SECONDS: u64 = 7200;

/// Upper bound for the bytes of memory that mfsmaster needs for each byte of its metadata file.
pub const MAX_MEMORY_PER_METADATA_BYTE: f64 = 3.0;

/// Estimates the bytes of memory that mfsmaster needs to load a metadata file of this size. It
/// includes 512 MiB for mfsmaster itself (3.0.117 takes 465 MB).
pub fn estimate_master_memory(metadata_bytes: u64, memory_per_byte: f64) -> u64 {
    ((metadata_bytes as f64 * memory_per_byte) as u64).saturating_add(512 << 20)
}

/// The reason why a test restore has not succeeded.
#[derive(Debug, thiserror::Error)]
pub enum TestRestoreError {
    /// The backup does not restore to what its manifest states.
    #[error("{0}")]
    BadBackup(String),
    /// The restore was killed, timed out or gave no result, which says nothing about the backup.
    #[error("{0}")]
    Inconclusive(String),
}

/// Parses the output of a test restore and compares the version and file system id of the restored
/// metadata with the manifest. Returns the version of mfsmaster.
pub fn check_restore_output(
    output: &str,
    manifest: &BackupManifest,
) -> Result<String, TestRestoreError> {
    use TestRestoreError::{BadBackup, Inconclusive};
    let (head, log) = output.split_once("@log\n").unwrap_or((output, ""));
    let field = |key: &str| head.lines().find_map(|l| l.strip_prefix(key)?.strip_prefix('|'));
    let log_tail = last_log_messages(log);
    match field("rc") {
        Some("0") => {}
        // Killed from outside (128 + SIGKILL or SIGTERM), which is no evidence against the backup.
        Some(status @ ("137" | "143")) => {
            return Err(Inconclusive(format!(
                "mfsmaster restore was killed ({status}): was memory short? See the node's kernel \
                 log"
            )));
        }
        Some("124") => {
            return Err(Inconclusive(format!(
                "mfsmaster restore did not end within {TEST_RESTORE_TIMEOUT_SECONDS} s"
            )));
        }
        Some(status) => {
            return Err(BadBackup(format!("mfsmaster restore ended with {status}: {log_tail}")));
        }
        None => return Err(Inconclusive(format!("the restore gave no result: {log_tail}"))),
    }

    let restored = field("head")
        .and_then(|value| value.split_once('|'))
        .and_then(|(head, seal)| MetadataSummary::from_probe_fields(head, seal));
    let restored = restored
        .ok_or_else(|| BadBackup(format!("mfsmaster restore wrote no metadata: {log_tail}")))?;
    let Some(version) = restored.version() else {
        return Err(BadBackup("the restored metadata is not complete".to_owned()));
    };
    if version != manifest.version {
        return Err(BadBackup(format!(
            "it restores to version {version}, its manifest says {}",
            manifest.version
        )));
    }

    let id = restored.file_system_id().map(|id| format!("{id:016x}"));
    if let Some(expected_id) = manifest.id.as_ref().filter(|_| id != manifest.id) {
        return Err(BadBackup(format!(
            "it restores file system {}, its manifest says {expected_id}",
            id.unwrap_or_default()
        )));
    }
    Ok(field("mfsmaster").unwrap_or("?").to_owned())
}

/// Returns the last three messages of mfsmaster's log, joined by semicolons, without duplicates and
/// exit notices.
///
/// An mfsmaster without the `restore` command logs each message twice, first with its name in
/// front, and then logs that it exits.
fn last_log_messages(log: &str) -> String {
    let is_exit_notice = |line: &str| {
        ["during initialization", "exititng ...", "exiting ...", "process exited"]
            .iter()
            .any(|w| line.contains(w))
    };
    let mut messages: Vec<&str> = Vec::new();
    for line in log.lines().map(str::trim).filter(|line| !line.is_empty() && !is_exit_notice(line))
    {
        if messages.last().is_some_and(|before| before.ends_with(line)) {
            messages.pop();
        }
        messages.push(line);
    }
    messages.get(messages.len().saturating_sub(3)..).unwrap_or_default().join("; ")
}
