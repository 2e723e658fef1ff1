//! Reads a metadata directory on this machine. The entry point is [`read_metadata_directory`].

use std::fs;
use std::io;
use std::os::unix::fs::MetadataExt;
use std::path::Path;

use moosefs::metadata::{
    ChangeRange, ChangelogSummary, FileSummary, MetadataDirectory, MetadataDirectoryEntry,
    MetadataFileKind, MetadataSummary, hash_change_range,
};

/// Returns whether mfsmaster could take a file with this name for a metadata file or a changelog.
pub fn is_metadata_or_changelog(name: &str) -> bool {
    name.starts_with("metadata") || name.starts_with("changelog")
}

/// Returns whether `name` consists only of ASCII letters, digits, `.`, `_` and `-`.
pub fn is_safe_file_name(name: &str) -> bool {
    name.bytes().all(|b| b.is_ascii_alphanumeric() || b"._-".contains(&b))
}

/// Reads all metadata files and changelogs of a local directory completely. A directory that does
/// not exist is returned as not present.
///
/// # Errors
/// Fails if the directory cannot be listed. A file that cannot be read is returned as
/// [`FileSummary::Unread`].
pub fn read_metadata_directory(path: &Path) -> io::Result<MetadataDirectory> {
    let mut directory =
        MetadataDirectory { path: path.display().to_string(), ..MetadataDirectory::default() };
    let entries = match fs::read_dir(path) {
        Err(e) if e.kind() == io::ErrorKind::NotFound => return Ok(directory),
        entries => entries?,
    };
    directory.present = true;
    for entry in entries {
        let entry = entry?;
        let name = entry.file_name().to_string_lossy().into_owned();
        if !is_metadata_or_changelog(&name) || !is_safe_file_name(&name) {
            continue;
        }

        // Symbolic links are followed, as mfsmaster follows them.
        let Some(stat) = fs::metadata(entry.path()).ok().filter(fs::Metadata::is_file) else {
            continue;
        };

        let kind = MetadataFileKind::from_name(&name);
        let content = read_file_content(&entry.path(), kind, &stat)
            .unwrap_or_else(|e| FileSummary::Unread(e.to_string()));
        directory.files.push(MetadataDirectoryEntry {
            name,
            kind,
            size: stat.len(),
            modified: stat.mtime(),
            content,
        });
    }

    directory.files.sort_by(|a, b| a.name.cmp(&b.name));
    Ok(directory)
}

/// Finds pairs of changelogs in a directory that disagree about changes they both contain, from the
/// change id `first_change` on. Returns the two file names and their common range for each pair.
///
/// mfsmaster would silently use either of them.
pub fn find_conflicting_changelogs(
    directory: &MetadataDirectory,
    first_change: u64,
) -> io::Result<Vec<(String, String, ChangeRange)>> {
    let range_of = |log: &ChangelogSummary| {
        Some(ChangeRange { from: log.first?.id.max(first_change), to: log.last?.id })
            .filter(|r| r.from <= r.to)
    };
    let logs: Vec<(&MetadataDirectoryEntry, ChangeRange)> = directory
        .scanned_changelogs()
        .filter_map(|(file, log)| Some((file, range_of(log)?)))
        .collect();
    let hash = |file: &MetadataDirectoryEntry, range| {
        hash_change_range(
            fs::File::open(Path::new(&directory.path).join(&file.name))?,
            file.size,
            range,
        )
    };

    let mut conflicts = Vec::new();
    for (n, (first, range)) in logs.iter().enumerate() {
        for (second, other) in logs.iter().skip(n + 1) {
            if let Some(overlap) = range.intersection(*other)
                && hash(first, overlap)? != hash(second, overlap)?
            {
                conflicts.push((first.name.clone(), second.name.clone(), overlap));
            }
        }
    }
    Ok(conflicts)
}

/// Size above which a changelog is skipped if most of it is not allocated on disk, because reading
/// terabytes of holes takes hours.
///
/// The block count of a smaller file proves nothing: ZFS compresses, and reports hardly any blocks
/// for some seconds after a write.
const SPARSE_CHECK_MIN_SIZE: u64 = 8 << 30;

/// Parses one file as a changelog or as metadata, according to `kind`. Huge sparse changelogs and
/// other kinds of files are not read.
fn read_file_content(
    path: &Path,
    kind: MetadataFileKind,
    stat: &fs::Metadata,
) -> io::Result<FileSummary> {
    if kind.is_changelog() {
        if stat.len() > SPARSE_CHECK_MIN_SIZE && stat.blocks() * 512 < stat.len() / 2 {
            return Ok(FileSummary::Unread("sparse: most of it is not on the disk".to_owned()));
        }
        return Ok(FileSummary::Changelog(Box::new(ChangelogSummary::read(
            fs::File::open(path)?,
            stat.len(),
        )?)));
    }
    match kind {
        MetadataFileKind::Checksums | MetadataFileKind::Other => Ok(FileSummary::Other),
        _ => Ok(FileSummary::Metadata(MetadataSummary::read(fs::File::open(path)?)?)),
    }
}
