//! Renders the result of creating or verifying a backup. See [`render_backup_summary`] and
//! [`render_verified_backup`].

use std::path::PathBuf;

use serde::Serialize;

use super::format;
use crate::archive::{BackupManifest, RestoreProof};

/// The result of a backup, as it is printed and serialized.
#[derive(Debug, Serialize)]
pub struct BackupSummary<'a> {
    /// The backup's local directory. The manifest's `path` is the source directory on the node.
    pub backup: PathBuf,
    #[serde(flatten)]
    pub manifest: &'a BackupManifest,
    /// Total size of the backup's files, in bytes.
    pub bytes: u64,
    /// Duration of the backup, in seconds.
    pub seconds: u64,
    /// Older backups that were pruned.
    pub removed: Vec<PathBuf>,
    /// Why the disk of the backups seems to be missing.
    pub missing_disk: Option<String>,
}

/// Renders the result of a backup: its directory, version, source and size, why it is degraded, and
/// which older backups were removed.
pub fn render_backup_summary(summary: &BackupSummary) -> String {
    let m = summary.manifest;
    let mut text = format!(
        "{}\n  version {} of {}, from {} ({})",
        summary.backup.display(),
        format::format_number(m.version),
        m.cluster,
        m.node,
        m.path
    );

    if let Some(last) = &m.last_change {
        text += &format!("\n  last change {} at {}", format::format_number(last.id), last.time);
    }
    text += &format!("\n  {} in {} s", format::format_bytes(summary.bytes), summary.seconds);
    if m.degraded.is_empty() {
        text += &format!(
            ", with every change since version {} of {}",
            format::format_number(m.base_version),
            m.base
        );
    }

    for reason in &m.degraded {
        text += &format!("\n  degraded: {reason}");
    }
    for path in &summary.removed {
        text += &format!("\n  removed {}", path.display());
    }
    text
}

/// The result of a successful test restore of a backup, as it is printed and serialized.
#[derive(Debug, Serialize)]
pub struct VerifiedBackup<'a> {
    /// The backup's local directory. The manifest's `path` is the source directory on the node.
    pub backup: PathBuf,
    #[serde(flatten)]
    pub manifest: &'a BackupManifest,
    pub restored: &'a RestoreProof,
}

/// Renders where and with which mfsmaster a backup was restored, and the version that was reached.
pub fn render_verified_backup(verified: &VerifiedBackup) -> String {
    let m = verified.manifest;
    let proof = verified.restored;
    format!(
        "{}\n  restored on {} with mfsmaster {}: version {} of file system {}, matching the \
         manifest; temporary files removed",
        verified.backup.display(),
        proof.node,
        proof.mfsmaster,
        format::format_number(proof.version),
        m.id.as_deref().unwrap_or("without an id")
    )
}

#[cfg(test)]
mod tests {
    use super::*;

    fn sample_manifest() -> BackupManifest {
        let text = r#"{"format": 1, "cluster": "prod", "node": "node1", "role": "master", "path": "/data/drbd/mfs", "id": "6b02c020d883eb1c",
            "version": 10203, "base": "metadata.mfs.back", "base_version": 9000, "last_change": {"id": 10202, "time": "2026-11-23T22:15:07Z"},
            "master_version": 10203, "moosefs": "3.0.117", "degraded": [], "time": "2026-11-23T22:15:08Z", "mfsctl": "0.1.0"}"#;
        serde_json::from_str(text).unwrap()
    }

    #[test]
    fn json_has_unique_keys_and_both_directories() {
        let manifest = sample_manifest();
        let proof = RestoreProof {
            time: "t".into(),
            node: "node2".into(),
            mfsmaster: "3.0.117-1".into(),
            version: 10203,
        };
        let backup = PathBuf::from("/backup/prod-1");
        let removed = vec![PathBuf::from("/backup/prod-0")];
        let made = serde_json::to_string(&BackupSummary {
            backup: backup.clone(),
            manifest: &manifest,
            bytes: 5,
            seconds: 2,
            removed,
            missing_disk: None,
        })
        .unwrap();

        let verified = serde_json::to_string(&VerifiedBackup {
            backup,
            manifest: &manifest,
            restored: &proof,
        })
        .unwrap();
        for text in [made, verified] {
            assert_eq!(text.matches("\"path\":").count(), 1, "{text}");
            let document: serde_json::Value = serde_json::from_str(&text).unwrap();
            assert_eq!(
                (document["backup"].as_str(), document["path"].as_str()),
                (Some("/backup/prod-1"), Some("/data/drbd/mfs"))
            );
        }
    }

    #[test]
    fn summary_distinguishes_sound_and_degraded_backups() {
        let mut manifest = sample_manifest();
        let render = |manifest: &BackupManifest| {
            render_backup_summary(&BackupSummary {
                backup: "/backup/prod-1".into(),
                manifest,
                bytes: 61_885,
                seconds: 2,
                removed: vec!["/backup/prod-0".into()],
                missing_disk: None,
            })
        };

        let sound = render(&manifest);
        assert!(
            sound.contains("with every change since version")
                && sound.contains("removed /backup/prod-0"),
            "{sound}"
        );

        manifest.degraded = vec!["behind".into()];
        let degraded = render(&manifest);
        assert!(
            !degraded.contains("with every change") && degraded.contains("degraded: behind"),
            "{degraded}"
        );
    }
}
