//! Metadata backups, as both `mfsctl backup-meta` and the scheduled job on the nodes write them.
//! Start with [`BackupStore`], which creates and prunes backups.
//!
//! Each backup has a [`BackupManifest`] that describes it and, after a successful test restore, a
//! [`RestoreProof`].

mod checksums;
pub mod files;
mod manifest;
mod read;
mod store;
mod test_restore;
#[cfg(any(test, feature = "testing"))]
pub mod testing;
mod validate;

pub use checksums::{CHECKSUMS_FILE, file_sha256, file_sha256_with_keepalive, verify_checksums};
pub use files::{ArchiveError, available_space, open_regular_file, parent_directory, read_record};
pub use manifest::{BackupManifest, BackupSourceRole, ChangeTime, MANIFEST_FILE, RestoreProof};
pub use read::{
    find_conflicting_changelogs, is_metadata_or_changelog, is_safe_file_name,
    read_metadata_directory,
};
pub use store::{BackupStore, PartialBackup, StoredBackup, list_backups};
pub use test_restore::{
    MAX_MEMORY_PER_METADATA_BYTE, TEST_RESTORE_TIMEOUT_SECONDS, TestRestoreError,
    check_restore_output, estimate_master_memory,
};
pub use validate::{
    CopiedMetadata, DownloadSpec, explain_missing_metadata, validate_and_trim_copy,
};
