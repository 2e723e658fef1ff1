//! Metadata backups and support bundles on the operator's machine. Start with [`BackupStore`] and
//! [`SupportBundle`].
//!
//! The format of backups is in the crate `backup`, because the nodes write it too.

mod bundle;
mod records;
#[cfg(test)]
pub mod testing;

pub use backup::{
    ArchiveError, BackupManifest, BackupSourceRole, BackupStore, CHECKSUMS_FILE, ChangeTime,
    MANIFEST_FILE, PartialBackup, RestoreProof, available_space, file_sha256,
    file_sha256_with_keepalive, is_metadata_or_changelog, is_safe_file_name, parent_directory,
    read_metadata_directory, verify_checksums,
};
pub use bundle::{BundleManifest, SupportBundle};
pub use records::{
    BackupLocation, LastBackup, LastRehearsal, read_backup_location, read_last_backup,
    read_last_rehearsal, record_backup_location, record_last_backup, record_last_rehearsal,
};
