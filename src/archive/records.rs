//! Records of a cluster's last backups and last restore rehearsal, kept in the local state
//! directory. Start with [`record_last_backup`] and [`read_last_backup`].

use std::path::{Path, PathBuf};

use backup::files::{ArchiveError, write_json_atomically};
use remote::local::LocalTransport;
use remote::{CommandExit, CommandRequest, Transport, shell};
use serde::de::DeserializeOwned;
use serde::{Deserialize, Serialize};

use crate::fact::mount::BOUNDED_FUNCTION;

/// The number of backup directories that are remembered for each cluster.
const MAX_BACKUP_LOCATIONS: usize = 100;

/// The last backup made from this machine.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub struct LastBackup {
    /// The backup's directory.
    pub path: PathBuf,
    /// When the backup was finished, in RFC 3339 format.
    pub time: String,
    /// The node from which it was copied.
    pub node: String,
    /// The metadata version that a restore reaches.
    pub version: u64,
    /// Reasons why the backup is degraded; empty if it is sound.
    pub degraded: Vec<String>,
}

/// The last backup that was written to one directory.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub struct BackupLocation {
    /// The absolute path of that backup.
    pub newest: PathBuf,
    /// The mount point of the file system that had the directory, if it is known.
    pub mount_point: Option<PathBuf>,
}

/// The last rehearsal: a test restore of metadata that does not touch the cluster.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub struct LastRehearsal {
    /// When the rehearsal ran, in RFC 3339 format.
    pub time: String,
    /// The node on which the metadata was restored.
    pub node: String,
    /// What was restored: a source in the cluster, or a backup's directory.
    pub source: String,
    /// The metadata version that was reached.
    pub version: u64,
    /// Time for copying and rebuilding the metadata, in milliseconds, if it was measured.
    pub took_ms: Option<u64>,
}

/// Returns the path of a cluster's record, `STATE_DIR/KIND/CLUSTER.json`.
fn record_path(state_dir: &Path, kind: &str, cluster: &str) -> PathBuf {
    state_dir.join(kind).join(format!("{cluster}.json"))
}

/// Reads a cluster's record of this kind, or returns `None` if there is no readable one.
fn read_record<T: DeserializeOwned>(state_dir: &Path, kind: &str, cluster: &str) -> Option<T> {
    serde_json::from_slice(&backup::read_record(&record_path(state_dir, kind, cluster)).ok()?).ok()
}

/// Saves the record of a cluster's last backup in the state directory.
pub fn record_last_backup(
    state_dir: &Path,
    cluster: &str,
    last: &LastBackup,
) -> Result<(), ArchiveError> {
    write_json_atomically(&record_path(state_dir, "backups", cluster), last)
}

/// Reads the record of a cluster's last backup, or returns `None` if there is no readable record. A
/// backup whose directory is inaccessible now is marked as degraded.
pub fn read_last_backup(state_dir: &Path, cluster: &str) -> Option<LastBackup> {
    let mut last: LastBackup = read_record(state_dir, "backups", cluster)?;
    last.degraded.extend(inaccessibility_reason(&last.path).map(str::to_owned));
    Some(last)
}

/// Records the last backup in a directory, and keeps the records of the cluster's other
/// directories.
pub fn record_backup_location(
    state_dir: &Path,
    cluster: &str,
    location: BackupLocation,
) -> Result<(), ArchiveError> {
    let mut locations: Vec<BackupLocation> =
        read_record(state_dir, "backup-locations", cluster).unwrap_or_default();
    locations.retain(|other| other.newest.parent() != location.newest.parent());
    locations.insert(0, location);
    locations.truncate(MAX_BACKUP_LOCATIONS);
    write_json_atomically(&record_path(state_dir, "backup-locations", cluster), &locations)
}

/// Returns the record of the cluster's last backup in `directory`, which is an absolute path.
pub fn read_backup_location(
    state_dir: &Path,
    cluster: &str,
    directory: &Path,
) -> Option<BackupLocation> {
    let mut locations: Vec<BackupLocation> =
        read_record(state_dir, "backup-locations", cluster).unwrap_or_default();

    // Version 1.0.0 recorded only the last backup.
    let last: Option<LastBackup> = read_record(state_dir, "backups", cluster);
    locations.extend(last.map(|last| BackupLocation { newest: last.path, mount_point: None }));
    locations.into_iter().find(|location| location.newest.parent() == Some(directory))
}

/// Returns why the backup at `path` cannot be accessed now, or `None` if no problem was detected.
///
/// The check runs in a child process that can be abandoned. A network share hangs when its server
/// is gone, and so does a mount of this very MooseFS while it has no master, which is exactly when
/// an operator runs `status`.
fn inaccessibility_reason(path: &Path) -> Option<&'static str> {
    let script = format!(
        "{BOUNDED_FUNCTION}bounded 2 ls -d -- {}",
        shell::shell_quote(&path.display().to_string())
    );
    match LocalTransport::new("this machine").run(&CommandRequest::script(&script)).ok()?.exit {
        CommandExit::Code(2) => Some("the backup is missing now"),
        // `timeout` ended the command (124), or was killed together with it (137).
        CommandExit::Code(124 | 137) => Some("its disk or share does not answer now"),
        _ => None,
    }
}

/// Saves the record of a cluster's last rehearsal in the state directory.
pub fn record_last_rehearsal(
    state_dir: &Path,
    cluster: &str,
    last: &LastRehearsal,
) -> Result<(), ArchiveError> {
    write_json_atomically(&record_path(state_dir, "rehearsals", cluster), last)
}

/// Reads the record of a cluster's last rehearsal, or returns `None` if there is no readable
/// record.
pub fn read_last_rehearsal(state_dir: &Path, cluster: &str) -> Option<LastRehearsal> {
    read_record(state_dir, "rehearsals", cluster)
}

#[cfg(test)]
mod tests {
    use std::fs;

    use super::*;

    #[test]
    fn records_are_read_back() {
        let dir = tempfile::tempdir().unwrap();
        let state_dir = dir.path();
        assert_eq!(
            (read_last_rehearsal(state_dir, "c"), read_last_backup(state_dir, "c")),
            (None, None)
        );
        let rehearsal = LastRehearsal {
            time: "2026-11-22T10:00:00Z".into(),
            node: "node2".into(),
            source: "volume".into(),
            version: 7,
            took_ms: Some(900),
        };
        record_last_rehearsal(state_dir, "c", &rehearsal).unwrap();
        assert_eq!(read_last_rehearsal(state_dir, "c"), Some(rehearsal));
        assert_eq!(read_last_rehearsal(state_dir, "other"), None);

        let path = state_dir.join("it's b1");
        fs::create_dir(&path).unwrap();
        let backup = LastBackup {
            path: path.clone(),
            time: "2026-11-22T09:00:00Z".into(),
            node: "node1".into(),
            version: 5,
            degraded: vec![],
        };
        record_last_backup(state_dir, "c", &backup).unwrap();
        assert_eq!(read_last_backup(state_dir, "c"), Some(backup));
        fs::remove_dir_all(&path).unwrap();
        assert_eq!(
            read_last_backup(state_dir, "c").unwrap().degraded,
            ["the backup is missing now"]
        );
    }
}
