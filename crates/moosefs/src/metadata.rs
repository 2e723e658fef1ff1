//! Parses MooseFS's metadata files and changelogs, and determines what a directory can be restored
//! to and whether two copies agree. The entry point is [`MetadataDirectory`].
//!
//! The module is pure: the caller supplies the readers, and a file of any size is read in little
//! memory. The node program reports the same information about a directory on a node, so that the
//! files need not be downloaded. Both paths produce a [`MetadataDirectory`].

#![cfg_attr(not(test), deny(clippy::disallowed_methods, clippy::disallowed_types))]

mod changelog;
mod directory;
mod file_kind;
mod header;
mod line;

use std::fmt;
use std::io::{self, Read};

pub use changelog::{
    BlockChecksum, ChangeStamp, ChangelogReader, ChangelogSummary, ChangelogTail, hash_change_range,
};
pub use directory::{
    FileSummary, MetadataDirectory, MetadataDirectoryEntry, RestoreCandidate, best_restore_source,
};
pub use file_kind::MetadataFileKind;
pub use header::{MetadataHeader, MetadataSummary};
pub use line::{ChangelogLine, MAX_LINE_LENGTH};
use serde::Serialize;
use sha2::{Digest, Sha256};

/// Estimates the milliseconds that mfsmaster needs to load metadata with this many inodes, at two
/// per thousand inodes.
pub const fn estimate_load_ms(inodes: u64) -> u64 {
    inodes / 500
}

/// Estimates the seconds that clients wait while mfsmaster restarts on the same node. Besides
/// loading the metadata, mfsmaster first saves it, which takes half of the load time.
pub const fn estimate_restart_seconds(inodes: u64) -> u64 {
    5 + estimate_load_ms(inodes) * 3 / 2 / 1000
}

/// Returns the SHA-256 of `content` in hexadecimal.
pub fn sha256_hex(content: &[u8]) -> String {
    finalize_to_hex(Sha256::new_with_prefix(content))
}

/// Reads `source` to its end and returns its SHA-256 in hexadecimal.
///
/// `keep_alive` is called before each megabyte, because hashing gigabytes takes longer than a
/// connection may stay idle.
///
/// # Errors
/// Passes on the errors of the reader.
pub fn sha256_hex_of_reader(
    mut source: impl Read,
    keep_alive: &mut dyn FnMut(),
) -> io::Result<String> {
    let mut hash = Sha256::new();
    let mut buffer = vec![0; 1 << 20];
    loop {
        keep_alive();
        match source.read(&mut buffer)? {
            0 => return Ok(finalize_to_hex(hash)),
            n => hash.update(buffer.get(..n).unwrap_or_default()),
        }
    }
}

/// Finalizes the hash and formats the digest in lowercase hexadecimal.
fn finalize_to_hex(hash: Sha256) -> String {
    hash.finalize().iter().map(|byte| format!("{byte:02x}")).collect()
}

/// An inclusive range of consecutive change ids.
#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Serialize)]
pub struct ChangeRange {
    pub from: u64,
    pub to: u64,
}

impl ChangeRange {
    /// Returns the changes that both ranges contain, or `None` if the ranges are disjoint.
    pub fn intersection(self, other: Self) -> Option<Self> {
        let both = Self { from: self.from.max(other.from), to: self.to.min(other.to) };
        (both.from <= both.to).then_some(both)
    }
}

impl fmt::Display for ChangeRange {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "{}-{}", self.from, self.to)
    }
}

/// Sorts the ranges and merges those that overlap or are adjacent.
fn merge_ranges(mut ranges: Vec<ChangeRange>) -> Vec<ChangeRange> {
    ranges.sort_unstable();
    let mut merged: Vec<ChangeRange> = Vec::new();
    for range in ranges {
        match merged.last_mut() {
            Some(last) if range.from <= last.to.saturating_add(1) => {
                last.to = last.to.max(range.to)
            }
            _ => merged.push(range),
        }
    }
    merged
}
