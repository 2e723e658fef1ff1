//! What the library and the node program share: the names of replicas, their write intents, and the
//! greeting on the chunkserver's port. Start with [`WriteIntent`].
//!
//! A later release recovers what this one has left on a disk, so these formats never change.

use alloc::format;
use alloc::string::String;

/// The directory of a disk that holds the write intents.
pub const INTENTS_DIRECTORY: &str = ".write-intents";
/// The list of chunks that mfschunkserver saves at its exit, and trusts at its next start.
pub const CHUNK_LIST: &str = ".chunkdb";
/// The beginning of the name of a copy that mfschunkserver moves to a disk.
pub const MOVED_COPY_PREFIX: &str = "reptmp";

/// The size of a block, each of which has one checksum.
pub const BLOCK_BYTES: u64 = 65_536;
/// The size of the checksums, which follow a replica's header.
pub const CHECKSUMS_BYTES: u64 = 4096;
const SHORT_HEADER_BYTES: u64 = 1024;
const LONG_HEADER_BYTES: u64 = 4096;

/// What another node sends to the chunkserver's port to reach the node program, and what the library
/// answers. Without the library, mfschunkserver closes the connection.
pub const GREETING: [u8; 8] = *b"mfsctl01";

/// The file of a replica on its disk.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct ReplicaName {
    /// One of the disk's 256 subdirectories.
    pub directory: u8,
    pub chunk: u64,
    pub version: u32,
}

impl ReplicaName {
    /// The length of [`Self::path`] and of [`Self::intent_name`].
    pub const LENGTH: usize = 38;

    /// Returns the path relative to the disk.
    pub fn path(self) -> String {
        self.join('/')
    }

    /// Returns the name of its file in the [`INTENTS_DIRECTORY`].
    pub fn intent_name(self) -> String {
        self.join('.')
    }

    fn join(self, separator: char) -> String {
        let Self { directory, chunk, version } = self;
        format!("{directory:02X}{separator}chunk_{chunk:016X}_{version:08X}.mfs")
    }

    /// Parses a [`Self::path`] or a [`Self::intent_name`].
    pub fn parse(name: &[u8]) -> Option<Self> {
        let name = str::from_utf8(name).ok().filter(|name| name.len() == Self::LENGTH)?;
        let (directory, rest) = name.split_at_checked(2)?;
        let numbers =
            rest.strip_prefix(['/', '.'])?.strip_prefix("chunk_")?.strip_suffix(".mfs")?;
        let (chunk, version) = numbers.split_once('_')?;

        Some(Self {
            directory: u8::from_str_radix(directory, 16).ok()?,
            chunk: u64::from_str_radix(chunk, 16).ok()?,
            version: u32::from_str_radix(version, 16).ok()?,
        })
    }
}

/// What a crash may have done to a replica. It is stored as the length of an otherwise empty file,
/// which changes atomically.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum WriteIntent {
    /// The replica is intact, but another one may differ in a write that was never acknowledged.
    Unsettled,
    /// The replica may be incomplete, and the master has not been told about it.
    Creating,
    /// The replica is unsettled, and its header, checksums and padding may be outdated.
    Writing { header_bytes: u64 },
}

impl WriteIntent {
    /// Returns the length of the intent's file.
    pub fn length(self) -> u64 {
        match self {
            Self::Unsettled => 0,
            Self::Creating => 1,
            Self::Writing { header_bytes } => header_bytes,
        }
    }

    /// Returns the intent that a file of this length stands for. An unknown one permits no change.
    pub fn from_length(length: u64) -> Self {
        match length {
            1 => Self::Creating,
            SHORT_HEADER_BYTES | LONG_HEADER_BYTES => Self::Writing { header_bytes: length },
            _ => Self::Unsettled,
        }
    }
}

/// Returns the size of the header of an intact replica. mfschunkserver too derives it from the length.
pub fn header_bytes_for(file_length: u64) -> u64 {
    let is_short = file_length % BLOCK_BYTES == SHORT_HEADER_BYTES + CHECKSUMS_BYTES;
    if is_short { SHORT_HEADER_BYTES } else { LONG_HEADER_BYTES }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn both_names_of_a_replica_parse_and_others_do_not() {
        let name = ReplicaName { directory: 0x0A, chunk: 0x2000_0000_0000_00FF, version: 3 };
        assert_eq!(name.path(), "0A/chunk_20000000000000FF_00000003.mfs");
        assert_eq!(name.intent_name(), "0A.chunk_20000000000000FF_00000003.mfs");

        assert_eq!(ReplicaName::parse(name.path().as_bytes()), Some(name));
        assert_eq!(ReplicaName::parse(name.intent_name().as_bytes()), Some(name));
        for other in ["", "0A/chunk_FF_3.mfs", "0A/chunk_20000000000000FF_00000003.bak"] {
            assert_eq!(ReplicaName::parse(other.as_bytes()), None, "{other}");
        }
    }

    #[test]
    fn the_stored_lengths_keep_their_meaning() {
        let intents = [0, 1, 1024, 4096, 7].map(WriteIntent::from_length);

        assert_eq!(
            intents,
            [
                WriteIntent::Unsettled,
                WriteIntent::Creating,
                WriteIntent::Writing { header_bytes: 1024 },
                WriteIntent::Writing { header_bytes: 4096 },
                WriteIntent::Unsettled,
            ]
        );
        assert_eq!(intents.map(WriteIntent::length), [0, 1, 1024, 4096, 0]);
    }
}
