//! Checksums of a backup's files, in the format that `sha256sum -c` reads. The entry point is
//! [`verify_checksums`].

use std::collections::BTreeMap;
use std::fs::File;
use std::io;
use std::path::Path;

use moosefs::metadata::sha256_hex_of_reader;

use crate::files::{
    ArchiveError, damaged_error, io_error_at, list_directory, open_regular_file, read_record,
};
use crate::read::is_metadata_or_changelog;

/// Name of the checksum list in a backup.
pub const CHECKSUMS_FILE: &str = "SHA256SUMS";

/// Returns the SHA-256 of a file, in hex.
pub fn file_sha256(path: &Path) -> io::Result<String> {
    file_sha256_with_keepalive(path, &mut || {})
}

/// Returns the SHA-256 of a file, in hex, and calls `keep_alive` before each megabyte that it
/// reads.
pub fn file_sha256_with_keepalive(path: &Path, keep_alive: &mut dyn FnMut()) -> io::Result<String> {
    sha256_hex_of_reader(File::open(path)?, keep_alive)
}

/// Hashes all files in `dir` except the checksum list itself, and returns the text of that list,
/// sorted by name.
pub(super) fn build_checksum_list(dir: &Path) -> Result<String, ArchiveError> {
    let mut sums = BTreeMap::new();
    for entry in list_directory(dir)? {
        let path = entry.path();
        let name = entry.file_name().to_string_lossy().into_owned();
        if name != CHECKSUMS_FILE {
            sums.insert(name, file_sha256(&path).map_err(io_error_at(&path))?);
        }
    }
    Ok(sums.into_iter().map(|(name, sum)| format!("{sum}  {name}\n")).collect())
}

/// Verifies the files of the backup in `dir` against its checksum list.
///
/// # Errors
/// Fails if a listed file is missing or has changed, if the list is malformed or lacks the
/// manifest, or if the directory has an unlisted metadata file or changelog.
pub fn verify_checksums(dir: &Path) -> Result<(), ArchiveError> {
    let path = dir.join(CHECKSUMS_FILE);
    let text =
        String::from_utf8_lossy(&read_record(&path).map_err(io_error_at(&path))?).into_owned();
    let mut listed = BTreeMap::new();
    for line in text.lines() {
        let parts =
            line.split_once("  ").filter(|(sum, name)| !name.contains('/') && sum.len() == 64);
        let (sum, name) = parts.ok_or_else(|| {
            damaged_error(&path, format!("invalid checksum line: {:?}", format!("{line:.100}")))
        })?;
        listed.insert(name, sum);
    }

    if !listed.contains_key(super::MANIFEST_FILE) {
        return Err(damaged_error(&path, "it does not list the manifest"));
    }
    for entry in list_directory(dir)? {
        let name = entry.file_name().to_string_lossy().into_owned();
        if is_metadata_or_changelog(&name) && !listed.contains_key(name.as_str()) {
            return Err(damaged_error(&dir.join(&name), "it is not part of the backup"));
        }
    }

    // A manifest past the limit is refused before it is hashed.
    let manifest = dir.join(super::MANIFEST_FILE);
    read_record(&manifest).map_err(io_error_at(&manifest))?;
    for (name, sum) in listed {
        let file = dir.join(name);
        if open_regular_file(&file)
            .and_then(|opened| sha256_hex_of_reader(opened, &mut || {}))
            .map_err(io_error_at(&file))?
            != sum
        {
            return Err(damaged_error(
                &file,
                "its checksum (SHA-256) differs: the file has changed since the backup was made",
            ));
        }
    }
    Ok(())
}
