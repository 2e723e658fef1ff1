//! Reads a metadata directory on this machine, as `fact::metadata_dir` reads one on a node.

use std::fs;
use std::io;
use std::os::unix::fs::MetadataExt;
use std::path::Path;

use crate::metadata::{Changelog, Content, Directory, File, Kind, Metadata, Range, digest};

/// Whether mfsmaster may take a file of that name for one of its own.
pub fn is_metadata_or_changelog(name: &str) -> bool {
    name.starts_with("metadata") || name.starts_with("changelog")
}

pub fn is_plain_name(name: &str) -> bool {
    name.bytes().all(|b| b.is_ascii_alphanumeric() || b"._-".contains(&b))
}

/// Reads all metadata and changelogs of a directory to their ends.
///
/// # Errors
/// When the directory cannot be listed. A file that cannot be read is [`Content::Unread`].
pub fn read_directory(path: &Path) -> io::Result<Directory> {
    let mut directory = Directory { path: path.display().to_string(), ..Directory::default() };
    let entries = match fs::read_dir(path) {
        Err(e) if e.kind() == io::ErrorKind::NotFound => return Ok(directory),
        entries => entries?,
    };
    directory.present = true;
    for entry in entries {
        let entry = entry?;
        let name = entry.file_name().to_string_lossy().into_owned();
        if !is_metadata_or_changelog(&name) || !is_plain_name(&name) {
            continue;
        }
        // A link is followed, as mfsmaster follows it.
        let Some(about) = fs::metadata(entry.path()).ok().filter(fs::Metadata::is_file) else { continue };
        let kind = Kind::of(&name);
        let content = content(&entry.path(), kind, &about).unwrap_or_else(|e| Content::Unread(e.to_string()));
        directory.files.push(File { name, kind, size: about.len(), modified: about.mtime(), content });
    }
    directory.files.sort_by(|a, b| a.name.cmp(&b.name));
    Ok(directory)
}

/// Changes that two changelogs of a directory both have, but not alike, from `from` on; mfsmaster would take either
/// without a word. Names the two files and the range both have.
pub fn differing(directory: &Directory, from: u64) -> io::Result<Vec<(String, String, Range)>> {
    let whole = |log: &Changelog| Some(Range { from: log.first?.id.max(from), to: log.last?.id }).filter(|r| r.from <= r.to);
    let logs: Vec<(&File, Range)> = directory.changelogs().filter_map(|(file, log)| Some((file, whole(log)?))).collect();
    let hash = |file: &File, range| digest(fs::File::open(Path::new(&directory.path).join(&file.name))?, file.size, range);
    let mut found = Vec::new();
    for (n, (first, range)) in logs.iter().enumerate() {
        for (second, other) in logs.iter().skip(n + 1) {
            if let Some(both) = range.common(*other)
                && hash(first, both)? != hash(second, both)?
            {
                found.push((first.name.clone(), second.name.clone(), both));
            }
        }
    }
    Ok(found)
}

/// A longer changelog of which most is in no disk block is not read: terabytes of holes take hours. Blocks say nothing of a shorter one: ZFS
/// compresses, and tells hardly any for seconds after a write.
const SPARSE_FROM: u64 = 8 << 30;

fn content(path: &Path, kind: Kind, about: &fs::Metadata) -> io::Result<Content> {
    if kind.is_changelog() {
        if about.len() > SPARSE_FROM && about.blocks() * 512 < about.len() / 2 {
            return Ok(Content::Unread("sparse: most of it is not on the disk".to_owned()));
        }
        return Ok(Content::Changelog(Box::new(Changelog::read(fs::File::open(path)?, about.len())?)));
    }
    match kind {
        Kind::Checksums | Kind::Other => Ok(Content::Other),
        _ => Ok(Content::Metadata(Metadata::read(fs::File::open(path)?)?)),
    }
}
