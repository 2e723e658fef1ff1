//! Checksums of a backup's files, as `sha256sum -c` reads them.

use std::collections::BTreeMap;
use std::fs::{self, File};
use std::io;
use std::path::Path;

use super::{ArchiveError, at, damaged, entries, is_metadata_or_changelog};
use crate::metadata::checksum_of;

/// Name of the list in a backup.
pub const SUMS: &str = "SHA256SUMS";

/// SHA-256 of a file, in hex.
pub fn sha256(path: &Path) -> io::Result<String> {
    sha256_while(path, &mut || {})
}

/// The same; `keep_alive` is called before each megabyte.
pub fn sha256_while(path: &Path, keep_alive: &mut dyn FnMut()) -> io::Result<String> {
    checksum_of(File::open(path)?, keep_alive)
}

/// The list for all of a directory's files but itself, by name.
pub(super) fn list(dir: &Path) -> Result<String, ArchiveError> {
    let mut sums = BTreeMap::new();
    for entry in entries(dir)? {
        let (path, name) = (entry.path(), entry.file_name().to_string_lossy().into_owned());
        if name != SUMS {
            sums.insert(name, sha256(&path).map_err(at(&path))?);
        }
    }
    Ok(sums.into_iter().map(|(name, sum)| format!("{sum}  {name}\n")).collect())
}

/// Checks every file of a backup against the list.
pub fn check(dir: &Path) -> Result<(), ArchiveError> {
    let path = dir.join(SUMS);
    let text = fs::read_to_string(&path).map_err(at(&path))?;
    let mut named = BTreeMap::new();
    for line in text.lines() {
        let parts = line.split_once("  ").filter(|(sum, name)| !name.contains('/') && sum.len() == 64);
        let (sum, name) = parts.ok_or_else(|| damaged(&path, format!("not a line of checksums: {line:?}")))?;
        named.insert(name, sum);
    }
    if !named.contains_key(super::MANIFEST) {
        return Err(damaged(&path, "it does not list the manifest"));
    }
    for entry in entries(dir)? {
        let name = entry.file_name().to_string_lossy().into_owned();
        if is_metadata_or_changelog(&name) && !named.contains_key(name.as_str()) {
            return Err(damaged(&dir.join(&name), "it is not part of the backup"));
        }
    }
    for (name, sum) in named {
        let file = dir.join(name);
        if sha256(&file).map_err(at(&file))? != sum {
            return Err(damaged(&file, "its checksum (SHA-256) differs: the file has changed since the backup was made"));
        }
    }
    Ok(())
}
