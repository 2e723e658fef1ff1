//! Models the data of a file as the writes that it consists of. See [`Contents`].

use std::fmt;

/// The number of a write, which is part of each word that it writes.
pub type WriteNumber = u32;

/// Stands for zeros: a hole, or the space after the end of the data.
const NO_WRITE: WriteNumber = 0;

/// An operation on a file. Its offsets are multiples of eight.
#[derive(Debug, Clone, Copy)]
pub enum Change {
    Write { number: WriteNumber, start: u64, end: u64 },
    Truncate { length: u64 },
}

impl fmt::Display for Change {
    /// Formats the change as a command of `recorder change`.
    fn fmt(&self, f: &mut fmt::Formatter) -> fmt::Result {
        match self {
            Self::Write { number, start, end } => write!(f, "write {number} {start} {end}"),
            Self::Truncate { length } => write!(f, "truncate {length}"),
        }
    }
}

/// A range that one write has produced. It begins where the previous extent ends.
#[derive(Debug, Clone, Copy)]
struct Extent {
    end: u64,
    write: WriteNumber,
}

/// The data of a file or a replica, followed by endless zeros.
#[derive(Debug, Clone, Default)]
pub struct Contents(Vec<Extent>);

impl Contents {
    /// Parses the extents that the recorder prints.
    pub fn parse(text: &str) -> Self {
        let parse_extent = |extent: &str| {
            let (end, write) = extent.split_once(':').unwrap();
            Extent { end: end.parse().unwrap(), write: write.parse().unwrap() }
        };
        Self(text.split_terminator(',').map(parse_extent).collect())
    }

    /// Returns the number of bytes that were parsed.
    pub fn length(&self) -> u64 {
        self.0.last().map_or(0, |extent| extent.end)
    }

    /// Returns the contents after a change.
    pub fn after(&self, change: Change) -> Self {
        match change {
            Change::Truncate { length } => self.prefix(length),
            Change::Write { number, start, end } => {
                let mut changed = self.prefix(start);
                changed.0.push(Extent { end, write: number });
                changed.0.extend(self.0.iter().filter(|extent| extent.end > end));
                changed
            }
        }
    }

    /// Returns the first `length` bytes.
    pub fn prefix(&self, length: u64) -> Self {
        let mut extents: Vec<Extent> =
            self.0.iter().copied().take_while(|extent| extent.end < length).collect();
        if let Some(last_byte) = length.checked_sub(1) {
            extents.push(Extent { end: length, write: self.write_at(last_byte) });
        }
        Self(extents)
    }

    /// Describes the first byte that matches none of the `allowed` contents, if there is one.
    pub fn find_mismatch(&self, allowed: &[&Self]) -> Option<String> {
        let extents = allowed.iter().flat_map(|contents| &contents.0).chain(&self.0);
        let mut boundaries: Vec<u64> = extents.map(|extent| extent.end).chain([0]).collect();
        boundaries.sort_unstable();

        boundaries.into_iter().find_map(|offset| {
            let found = self.write_at(offset);
            let expected: Vec<WriteNumber> =
                allowed.iter().map(|contents| contents.write_at(offset)).collect();
            (!expected.contains(&found))
                .then(|| format!("byte {offset} is from write {found}, not from {expected:?}"))
        })
    }

    fn write_at(&self, offset: u64) -> WriteNumber {
        let index = self.0.partition_point(|extent| extent.end <= offset);
        self.0.get(index).map_or(NO_WRITE, |extent| extent.write)
    }
}
