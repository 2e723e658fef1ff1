//! Files of metadata, each a whole state of the file system.

use std::fs::{self, File};
use std::io;
use std::os::unix::fs::FileExt;
use std::path::Path;

use moosefs::metadata::{Header, Kind, Metadata};

#[derive(Debug, Clone, PartialEq, Eq)]
pub struct Base {
    pub name: String,
    /// The id of the next change.
    pub version: u64,
    /// A new file system, without any change.
    pub fresh: bool,
}

/// Lists the files that a master stores. Of two with the same version the first counts.
pub fn names(data: &Path) -> io::Result<Vec<String>> {
    let mut found = Vec::new();
    for entry in fs::read_dir(data)? {
        let name = entry?.file_name().to_string_lossy().into_owned();
        found.push((Kind::of(&name), name));
    }
    found.retain(|(kind, _)| matches!(kind, Kind::Current | Kind::Back(_)));
    found.sort();
    Ok(found.into_iter().map(|(_, name)| name).collect())
}

/// Reads the header of a metadata file. `None` is a file that was read and is incomplete or damaged.
pub fn try_read(data: &Path, name: &str) -> io::Result<Option<Base>> {
    let metadata = Metadata::read(File::open(data.join(name))?)?;
    Ok(metadata.version().map(|version| Base { name: name.to_owned(), version, fresh: metadata.header == Header::Fresh }))
}

/// The header of a file that is known to be valid. Before anything is deleted, [`try_read`] must say that it is not.
pub fn read(data: &Path, name: &str) -> Option<Base> {
    try_read(data, name).ok().flatten()
}

/// The newest valid one, or the newest before that version; and `metadata.mfs` itself, where it is valid.
///
/// # Errors
/// A file that cannot be read and may be the newest one.
pub fn try_best(data: &Path, below: Option<u64>) -> Result<(Option<Base>, Option<Base>), String> {
    let mut bases: Vec<Base> = Vec::new();
    for name in names(data).map_err(|e| format!("cannot read {}: {e}", data.display()))? {
        match try_read(data, &name) {
            Ok(base) => bases.extend(base),
            // It was stored before one that is valid.
            Err(_) if !bases.is_empty() => {}
            Err(e) => {
                let path = data.join(name);
                return Err(format!("cannot read {}: {e}: mfsctl restore-meta can use another copy of the metadata", path.display()));
            }
        }
    }
    let plain = bases.iter().find(|base| base.name == "metadata.mfs").cloned();
    let counted = bases.into_iter().filter(|base| below.is_none_or(|below| base.version < below));
    Ok((counted.reduce(|best, base| if base.version > best.version { base } else { best }), plain))
}

/// Like [`try_best`], but finds nothing after an error. Only for callers to which that is the cautious answer.
pub fn best(data: &Path, below: Option<u64>) -> (Option<Base>, Option<Base>) {
    try_best(data, below).unwrap_or_default()
}

/// The position of a section's content in a metadata file.
pub struct MetadataSection {
    /// The version of its format, such as `1.3`.
    pub version: [u8; 3],
    pub at: u64,
    pub length: u64,
}

/// Finds a section by its name. Sections follow the file's header, each with a name, a version and a length in front of its content.
pub fn find_section(file: &File, name: &[u8; 4]) -> io::Result<Option<MetadataSection>> {
    let (size, mut at) = (file.metadata()?.len(), 24_u64);
    while at.saturating_add(16) < size {
        let (mut title, mut length) = ([0; 8], [0; 8]);
        file.read_exact_at(&mut title, at)?;
        file.read_exact_at(&mut length, at + 8)?;
        let ([.., major, dot, minor], length) = (title, u64::from_be_bytes(length));
        if title.starts_with(name) {
            return Ok(Some(MetadataSection { version: [major, dot, minor], at: at + 16, length }));
        }
        at = (at + 16).saturating_add(length);
    }
    Ok(None)
}
