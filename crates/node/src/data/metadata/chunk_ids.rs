//! Skips the chunk IDs that lost changes may have used. The entry point is [`skip_chunk_ids`].
//!
//! A chunkserver may have such a chunk, and a client may still be writing to it. If another file
//! got the same ID, that chunk would count as a replica of it.

use std::fs::File;
use std::io;
use std::os::unix::fs::FileExt;
use std::path::Path;

use moosefs::metadata::ChangelogReader;

use super::changes::{ChangeSequence, may_reach_change};
use super::{append_changes, base};
use crate::host::machine::unix_time;

/// More chunks than any cluster creates in a second.
const IDS_PER_SECOND: u64 = 1 << 20;
/// Covers a history that began with an earlier rewind, under a clock that was ahead.
const MIN_SKIPPED_IDS: u64 = 1 << 32;

/// Appends the change with which mfsmaster continues above every chunk ID that was ever used. The new
/// ID follows the clock, because the same backup may be restored twice.
pub fn skip_chunk_ids(
    data: &Path,
    base: &base::BaseMetadata,
    changes: &mut ChangeSequence,
) -> Result<(), String> {
    let highest = find_highest_chunk_id(data, base, changes)
        .map_err(|e| format!("cannot read the chunk IDs in {}: {e}", data.display()))?;
    let now = unix_time().cast_unsigned();

    let next = (highest + MIN_SKIPPED_IDS).max(now * IDS_PER_SECOND);
    append_changes(data, &base.name, changes, &[(now, format!("NEXTCHUNKID({next})"))])
}

/// Returns an ID that is at least that of the last chunk, after `base` and its changes.
fn find_highest_chunk_id(
    data: &Path,
    base: &base::BaseMetadata,
    changes: &ChangeSequence,
) -> io::Result<u64> {
    // The section of the chunks begins with the next ID.
    let metadata = File::open(data.join(&base.name))?;
    let mut next_saved = [0; 8];
    if let Some(section) = base::find_section(&metadata, b"CHNK")? {
        metadata.read_exact_at(&mut next_saved, section.offset)?;
    }
    let mut highest = u64::from_be_bytes(next_saved);

    let paths = changes.changelog_numbers.iter().map(|n| data.join(format!("changelog.{n}.mfs")));
    for path in paths.filter(|path| may_reach_change(path, base.version)) {
        let mut lines = ChangelogReader::new(File::open(path)?, u64::MAX);
        while let Some(line) = lines.next_change()? {
            let digits = match line.operation {
                "CHUNKADD" | "NEXTCHUNKID" => line.arguments.split(|byte| *byte == b',').next(),
                "WRITE" | "TRUNC" => lines.line.rsplit(|byte| *byte == b':').next(),
                _ => None,
            };
            let id = digits.and_then(|digits| std::str::from_utf8(digits).ok()?.parse().ok());
            highest = highest.max(id.unwrap_or(0));
        }
    }
    Ok(highest)
}
