//! The files that describe a backup: its [`BackupManifest`] and its [`RestoreProof`].

use std::fs;
use std::path::Path;

use serde::{Deserialize, Serialize};

use crate::files::{ArchiveError, damaged_error, io_error_at, read_record, write_json_atomically};
use crate::validate::{CopiedMetadata, DownloadSpec};

/// Name of the manifest in a backup.
pub const MANIFEST_FILE: &str = "manifest.json";
/// Name of the file next to the manifest that is written after a successful test restore.
pub(super) const PROOF_FILE: &str = "restored.json";

/// The daemon whose files a backup was copied from.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "lowercase")]
pub enum BackupSourceRole {
    /// The files of the active master.
    Master,
    /// A metalogger's copy.
    Metalogger,
}

/// The id and time of one changelog entry.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub struct ChangeTime {
    pub id: u64,
    /// In RFC 3339 format.
    pub time: String,
}

/// The description of a backup: where it was copied from and which metadata version it restores to.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub struct BackupManifest {
    /// Format version of this file, currently 1.
    pub format: u32,
    pub cluster: String,
    /// The node from which the files were copied.
    pub node: String,
    /// The daemon on that node to which the files belong.
    pub role: BackupSourceRole,
    /// The source directory on that node.
    pub path: String,
    /// The file system's id as 16 hex digits; `None` in a cluster that has never saved its
    /// metadata.
    pub id: Option<String>,
    /// The metadata version that a restore reaches, which is the id of the next change.
    pub version: u64,
    /// The metadata file from which a restore starts.
    pub base: String,
    /// Version of that file.
    pub base_version: u64,
    /// The last change, if a changelog contains it.
    pub last_change: Option<ChangeTime>,
    /// The metadata version that the master reported before the copy began.
    pub master_version: Option<u64>,
    /// The master's MooseFS version, as the master reports it.
    pub moosefs: Option<String>,
    /// Reasons why the backup is degraded; empty if it is sound.
    pub degraded: Vec<String>,
    /// When the backup was finished, in RFC 3339 format.
    pub time: String,
    /// Version of mfsctl.
    pub mfsctl: String,
    /// Whether the scheduled job has made it. Scheduled and manual backups never prune each other.
    #[serde(default, skip_serializing_if = "std::ops::Not::not")]
    pub scheduled: bool,
    /// Whether an operator has started the job that made it. Nothing prunes such a backup.
    #[serde(default, skip_serializing_if = "std::ops::Not::not")]
    pub pinned: bool,
}

impl BackupManifest {
    /// Describes a copy that has just been made from the daemon `role` on `node`. `moosefs` is the
    /// master's version, if it is known.
    pub fn new(
        cluster: &str,
        node: &str,
        role: BackupSourceRole,
        spec: DownloadSpec,
        copy: CopiedMetadata,
        moosefs: Option<String>,
    ) -> Self {
        let CopiedMetadata { best, degraded, .. } = copy;
        let time_of = |seconds: u64| {
            i64::try_from(seconds)
                .ok()
                .and_then(|s| jiff::Timestamp::from_second(s).ok())
                .map(|t| t.to_string())
        };
        Self {
            format: 1,
            scheduled: false,
            pinned: false,
            cluster: cluster.to_owned(),
            node: node.to_owned(),
            role,
            path: spec.dir,
            id: best.id.map(|id| format!("{id:016x}")),
            version: best.next_version,
            base: best.base,
            base_version: best.version,
            last_change: best
                .last
                .and_then(|last| Some(ChangeTime { id: last.id, time: time_of(last.time)? })),
            master_version: spec.min_version,
            moosefs,
            degraded,
            time: jiff::Timestamp::now().strftime("%Y-%m-%dT%H:%M:%SZ").to_string(),
            mfsctl: env!("CARGO_PKG_VERSION").to_owned(),
        }
    }

    /// Returns when the backup was finished, in seconds since 1970.
    pub fn unix_time(&self) -> Option<i64> {
        Some(self.time.parse::<jiff::Timestamp>().ok()?.as_second())
    }

    /// Returns [`Self::unix_time`] if the backup had all of the master's changes at that time. A
    /// backup of a metalogger may lag behind.
    pub fn up_to_date_time(&self) -> Option<u64> {
        self.master_version.filter(|master_version| self.version >= *master_version)?;
        self.unix_time()?.try_into().ok()
    }

    /// Reads the manifest of a backup. Fails if it is unreadable, is not a manifest, or has an
    /// unknown format version.
    pub fn read(backup_dir: &Path) -> Result<Self, ArchiveError> {
        let path = backup_dir.join(MANIFEST_FILE);
        let text = read_record(&path).map_err(io_error_at(&path))?;
        let manifest: Self = serde_json::from_slice(&text).map_err(|e| {
            damaged_error(&path, format!("not a backup manifest: {:.300}", e.to_string()))
        })?;
        match manifest.format {
            1 => Ok(manifest),
            other => Err(damaged_error(
                &path,
                format!("format {other} is unknown to this version of mfsctl"),
            )),
        }
    }
}

/// The record that a backup was restored successfully in a test.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub struct RestoreProof {
    /// When the test ran, in RFC 3339 format.
    pub time: String,
    pub node: String,
    /// The version of the mfsmaster that restored it, as that program reports it.
    pub mfsmaster: String,
    /// The metadata version that was reached.
    pub version: u64,
}

impl RestoreProof {
    /// Reads the proof in a backup's directory. Returns `None` if it is absent or unreadable.
    pub fn read(backup_dir: &Path) -> Option<Self> {
        serde_json::from_slice(&read_record(&backup_dir.join(PROOF_FILE)).ok()?).ok()
    }

    /// Returns whether a backup has a proof file, readable or not. Only "not found" counts as
    /// having none.
    pub fn may_exist(backup_dir: &Path) -> bool {
        !fs::symlink_metadata(backup_dir.join(PROOF_FILE))
            .is_err_and(|error| error.kind() == std::io::ErrorKind::NotFound)
    }

    /// Writes the proof into the backup's directory. The backup's checksums do not cover it.
    pub fn write(&self, backup_dir: &Path) -> Result<(), ArchiveError> {
        write_json_atomically(&backup_dir.join(PROOF_FILE), self)
    }

    /// Removes the proof of a backup that has been damaged since its test. Errors are ignored, so
    /// the proof remains on read-only storage.
    pub fn remove(backup_dir: &Path) {
        let _ = fs::remove_file(backup_dir.join(PROOF_FILE));
    }
}
