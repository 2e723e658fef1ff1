//! Checks that a copy of a running daemon's files can be restored. The entry point is
//! [`validate_and_trim_copy`].

use std::path::Path;

use moosefs::metadata::{
    self, ChangelogTail, FileSummary, MetadataDirectory, MetadataDirectoryEntry, RestoreCandidate,
};

use crate::read::{find_conflicting_changelogs, read_metadata_directory};

/// The directory to download, and the requirements that the copy must meet.
#[derive(Debug, Clone)]
pub struct DownloadSpec {
    pub dir: String,
    /// The file system's id, if it is known.
    pub id: Option<u64>,
    /// The metadata version that the copy must reach, if it is known.
    pub min_version: Option<u64>,
}

/// The result of downloading a metadata directory.
#[derive(Debug, Clone)]
pub struct CopiedMetadata {
    /// The files that a restore would use, and the version that they reach.
    pub best: RestoreCandidate,
    /// Reasons why the copy is degraded; empty if it is sound.
    pub degraded: Vec<String>,
    /// The size of the copied files.
    pub bytes: u64,
}

/// Explains why a directory has no usable metadata: it belongs to another file system, is
/// incomplete, or does not exist.
pub fn explain_missing_metadata(directory: &MetadataDirectory, spec: &DownloadSpec) -> String {
    match directory.best_candidate() {
        Some(other) => format!(
            "{}: it holds metadata of another file system (id {:016x})",
            spec.dir,
            other.id.unwrap_or(0)
        ),
        None if directory.present => format!("{}: it has no complete metadata", spec.dir),
        None => format!("{}: there is no such directory", spec.dir),
    }
}

/// Validates a downloaded copy, and deletes the files that a restore does not need. The inner error
/// means that the copy has no usable metadata.
///
/// An incomplete last line of a changelog is cut off, because mfsmaster would silently skip the
/// whole file.
pub fn validate_and_trim_copy(
    spec: &DownloadSpec,
    copy_dir: &Path,
) -> std::io::Result<Result<CopiedMetadata, String>> {
    let mut local_dir = read_metadata_directory(copy_dir)?;
    for file in &mut local_dir.files {
        if let FileSummary::Changelog(log) = &mut file.content
            && log.tail != ChangelogTail::Clean
        {
            let torn = std::fs::OpenOptions::new().write(true).open(copy_dir.join(&file.name))?;
            torn.set_len(log.valid_length)?;
            torn.sync_all()?;
            file.size = log.valid_length;
            log.tail = ChangelogTail::Clean;
        }
    }

    let Some((_, best)) = metadata::best_restore_source(std::slice::from_ref(&local_dir), spec.id)
    else {
        return Ok(Err(explain_missing_metadata(&local_dir, spec)));
    };

    let (kept, dropped): (Vec<MetadataDirectoryEntry>, Vec<MetadataDirectoryEntry>) = local_dir
        .files
        .into_iter()
        .partition(|f| f.name == best.base || best.changelogs.contains(&f.name));
    local_dir.files = kept;
    for file in dropped {
        std::fs::remove_file(copy_dir.join(&file.name))?;
    }

    let mut degraded = Vec::new();
    if let Some(missing) = best.missing {
        degraded.push(format!(
            "changes {missing} are missing: a restore ends before them, at version {}",
            best.next_version
        ));
    }

    for name in &best.doubtful {
        degraded.push(format!("{name} is damaged inside: a restore may refuse it"));
    }
    for (first, second, range) in find_conflicting_changelogs(&local_dir, best.version)? {
        degraded.push(format!(
            "{first} and {second} disagree about changes {range}: one of them followed another \
             master"
        ));
    }

    if let Some(version) = spec.min_version.filter(|version| best.next_version < *version) {
        degraded.push(format!(
            "it reaches version {}, {} behind the master's {version}",
            best.next_version,
            version - best.next_version
        ));
    }

    Ok(Ok(CopiedMetadata {
        best,
        degraded,
        bytes: local_dir.files.iter().map(|file| file.size).sum(),
    }))
}
