//! Finds and reads metadata files, each of which holds a complete state of the file system. The
//! entry point is [`try_find_newest_base`].

use std::fs::{self, File};
use std::io;
use std::os::unix::fs::FileExt;
use std::path::Path;

use moosefs::metadata::{MetadataFileKind, MetadataHeader, MetadataSummary};

use super::MetadataError;

/// A valid metadata file, on top of which changelogs can be replayed.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct BaseMetadata {
    pub name: String,
    /// The version of the metadata, which is the ID of the next change.
    pub version: u64,
    /// The ID of the file system, or 0 for a new one.
    pub id: u64,
    /// Whether this is a new file system without any change.
    pub is_fresh: bool,
}

/// Returns the names of the metadata files that a master has saved in `data`, in order of
/// precedence: of two with the same version, the first counts.
pub fn list_metadata_files(data: &Path) -> io::Result<Vec<String>> {
    let mut files = Vec::new();
    for entry in fs::read_dir(data)? {
        let name = entry?.file_name().to_string_lossy().into_owned();
        files.push((MetadataFileKind::from_name(&name), name));
    }
    files.retain(|(kind, _)| matches!(kind, MetadataFileKind::Current | MetadataFileKind::Back(_)));
    files.sort();
    Ok(files.into_iter().map(|(_, name)| name).collect())
}

/// Reads the header of a metadata file. Returns `None` if the file could be read but is incomplete
/// or damaged.
pub fn try_read_base(data: &Path, name: &str) -> io::Result<Option<BaseMetadata>> {
    let metadata = MetadataSummary::read(File::open(data.join(name))?)?;
    Ok(metadata.version().map(|version| BaseMetadata {
        name: name.to_owned(),
        version,
        id: if let MetadataHeader::Saved { id, .. } = metadata.header { id } else { 0 },
        is_fresh: metadata.header == MetadataHeader::Fresh,
    }))
}

/// Reads the header of a metadata file, and returns `None` for an unreadable file as well as for an
/// invalid one. So only [`try_read_base`] can justify deleting a file.
pub fn read_base(data: &Path, name: &str) -> Option<BaseMetadata> {
    try_read_base(data, name).ok().flatten()
}

/// Returns the newest valid metadata file, and `metadata.mfs` if that is valid. With `below`, the
/// first is the newest one before that version.
///
/// # Errors
/// A file that may be the newest one cannot be read.
pub fn try_find_newest_base(
    data: &Path,
    below: Option<u64>,
) -> Result<(Option<BaseMetadata>, Option<BaseMetadata>), MetadataError> {
    let mut bases: Vec<BaseMetadata> = Vec::new();
    for name in
        list_metadata_files(data).map_err(|e| format!("cannot read {}: {e}", data.display()))?
    {
        match try_read_base(data, &name) {
            Ok(base) => bases.extend(base),
            // This file was saved before one that is valid, so it is not needed.
            Err(_) if !bases.is_empty() => {}
            Err(e) => {
                let path = data.join(name);
                return Err(MetadataError::needs_restore(format!(
                    "cannot read {}: {e}: mfsctl restore-meta can use another copy of the metadata",
                    path.display()
                )));
            }
        }
    }

    let clean_metadata = bases.iter().find(|base| base.name == "metadata.mfs").cloned();
    let candidates =
        bases.into_iter().filter(|base| below.is_none_or(|below| base.version < below));
    Ok((
        candidates.reduce(|best, base| if base.version > best.version { base } else { best }),
        clean_metadata,
    ))
}

/// Like [`try_find_newest_base`], but finds nothing after an error. It is only for callers to which
/// that is the cautious answer.
pub fn find_newest_base(
    data: &Path,
    below: Option<u64>,
) -> (Option<BaseMetadata>, Option<BaseMetadata>) {
    try_find_newest_base(data, below).unwrap_or_default()
}

/// The position of a section's content in a metadata file.
pub struct MetadataSection {
    /// The version of its format, such as `1.3`.
    pub version: [u8; 3],
    pub offset: u64,
    pub length: u64,
}

/// Finds a section of a metadata file by its name. Sections follow the file's header, each with a
/// name, a version and a length in front of its content.
pub fn find_section(file: &File, name: &[u8; 4]) -> io::Result<Option<MetadataSection>> {
    let size = file.metadata()?.len();
    let mut offset = 24_u64;
    while offset.saturating_add(16) < size {
        let mut title = [0; 8];
        let mut length = [0; 8];
        file.read_exact_at(&mut title, offset)?;
        file.read_exact_at(&mut length, offset + 8)?;
        let [.., major, dot, minor] = title;
        let length = u64::from_be_bytes(length);
        if title.starts_with(name) {
            return Ok(Some(MetadataSection {
                version: [major, dot, minor],
                offset: offset + 16,
                length,
            }));
        }
        offset = (offset + 16).saturating_add(length);
    }
    Ok(None)
}
