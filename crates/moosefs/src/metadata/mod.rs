//! MooseFS metadata as files: headers, changelogs, what a directory can be restored to, whether copies agree.
//!
//! Pure: readers are given, and each reads a file of any size in little memory. The same is told of a node's
//! directory by the program there (`crates/node/src/restore/gather.rs`), without copying it here; both give a [`Directory`].

#![cfg_attr(not(test), deny(clippy::disallowed_methods, clippy::disallowed_types))]

mod changelog;
mod directory;
mod header;
mod line;
mod name;

use std::fmt;
use std::io::{self, Read};

use serde::Serialize;
use sha2::{Digest, Sha256};

pub use changelog::{Block, Changelog, Lines, Stamp, Tail, digest};
pub use directory::{Candidate, Content, Directory, File, best};
pub use header::{Header, Metadata};
pub use line::{LINE_LIMIT, Line};
pub use name::Kind;

/// Milliseconds in which mfsmaster loads the metadata of so many inodes: two for each thousand.
pub const fn loading_ms(inodes: u64) -> u64 {
    inodes / 500
}

/// Seconds that clients wait for a restart of mfsmaster in place: it also stores the metadata, in half that time.
pub const fn restart_seconds(inodes: u64) -> u64 {
    5 + loading_ms(inodes) * 3 / 2 / 1000
}

/// SHA-256, in hex.
pub fn checksum(content: &[u8]) -> String {
    hex(Sha256::new_with_prefix(content))
}

/// The same of a reader; `keep_alive` is called before each megabyte, because gigabytes take longer than a connection may be silent.
///
/// # Errors
/// Those of the reader.
pub fn checksum_of(mut source: impl Read, keep_alive: &mut dyn FnMut()) -> io::Result<String> {
    let mut hash = Sha256::new();
    let mut buffer = vec![0; 1 << 20];
    loop {
        keep_alive();
        match source.read(&mut buffer)? {
            0 => return Ok(hex(hash)),
            n => hash.update(buffer.get(..n).unwrap_or_default()),
        }
    }
}

fn hex(hash: Sha256) -> String {
    hash.finalize().iter().map(|byte| format!("{byte:02x}")).collect()
}

/// Changes that follow each other, both ends included.
#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Serialize)]
pub struct Range {
    pub from: u64,
    pub to: u64,
}

impl Range {
    /// What both have.
    pub fn common(self, other: Self) -> Option<Self> {
        let both = Self { from: self.from.max(other.from), to: self.to.min(other.to) };
        (both.from <= both.to).then_some(both)
    }
}

impl fmt::Display for Range {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "{}-{}", self.from, self.to)
    }
}

/// Sorted, and those that touch or overlap made one.
fn joined(mut ranges: Vec<Range>) -> Vec<Range> {
    ranges.sort_unstable();
    let mut joined: Vec<Range> = Vec::new();
    for range in ranges {
        match joined.last_mut() {
            Some(last) if range.from <= last.to.saturating_add(1) => last.to = last.to.max(range.to),
            _ => joined.push(range),
        }
    }
    joined
}
