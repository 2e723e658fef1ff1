//! Inspects how many copies the chunks of files have and where they are, and repairs files with
//! lost chunks. The entry point is [`FileSystemSession::list_chunks`].

use std::collections::BTreeSet;
use std::net::{Ipv4Addr, SocketAddrV4};

use serde::Serialize;

use super::tree::Inode;
use super::{
    FileSystemSession, FilesError, MAX_REQUESTS_IN_FLIGHT, MasterStatus, SessionMessage,
    append_root_credentials,
};
use crate::protocol::wire::PayloadReader;

const READ: SessionMessage = SessionMessage { name: "FUSE_READ_CHUNK", command: 432 };
const WRITE_END: SessionMessage = SessionMessage { name: "FUSE_WRITE_CHUNK_END", command: 436 };
const CHECK: SessionMessage = SessionMessage { name: "FUSE_CHECK", command: 440 };
const REPAIR: SessionMessage = SessionMessage { name: "FUSE_REPAIR", command: 466 };

/// The size of a chunk in bytes.
pub const CHUNK_SIZE: u64 = 64 << 20;
/// The bytes that must be free below a hard size quota before the master allows a write: one chunk
/// and its header.
pub const WRITE_QUOTA_RESERVE: u64 = CHUNK_SIZE + 8192;
/// The longest run of holes that is listed hole by hole. A longer run becomes one entry, because a
/// file of a few bytes can have 16 million holes.
const MAX_SEPARATE_HOLES: u32 = 16;

/// The chunks of a file, counted by their number of readable copies. An erasure-coded chunk counts
/// as one copy plus the number of parts that it can lose.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Default, Serialize)]
pub struct CopyHistogram {
    /// Chunks with 0, 1, … 9, and 10 or more copies.
    pub by_copies: [u32; 11],
    /// The number of positions in the file that have no chunk and read as zeros.
    pub holes: u32,
}

impl CopyHistogram {
    /// Returns the number of chunks without a readable copy.
    pub fn missing(&self) -> u32 {
        self.by_copies[0]
    }

    /// Returns the number of chunks, not counting holes.
    pub fn total_chunks(&self) -> u32 {
        self.by_copies.iter().sum()
    }

    /// Returns the positions of the chunks and holes of `file`, which this histogram counts.
    pub fn positions(self, file: Inode) -> impl Iterator<Item = ChunkPosition> {
        let count = self.total_chunks().saturating_add(self.holes);
        (0..count).map(move |index| ChunkPosition { file, index })
    }

    /// Returns the number of chunks that have fewer than `copies` copies.
    pub fn chunks_with_fewer_copies(&self, copies: usize) -> u32 {
        self.by_copies.iter().take(copies).sum()
    }

    /// Returns the sum of both histograms, saturating on overflow.
    pub fn merged_with(mut self, other: &Self) -> Self {
        self.by_copies.iter_mut().zip(other.by_copies).for_each(|(a, b)| *a = a.saturating_add(b));
        self.holes = self.holes.saturating_add(other.holes);
        self
    }
}

/// The place of a chunk in a file.
#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord)]
pub struct ChunkPosition {
    pub file: Inode,
    /// The position in the file, starting at 0.
    pub index: u32,
}

/// One chunk of a file with its copies, or a run of holes.
#[derive(Debug, Clone, PartialEq, Eq, Serialize)]
pub struct ChunkCopies {
    /// The position in the file, starting at 0.
    pub index: u32,
    /// The number of positions that the entry covers: 1, or more for a long run of holes.
    #[serde(skip_serializing_if = "is_single_position")]
    #[serde(rename = "places")]
    pub span: u32,
    /// The chunk id, or 0 for a hole.
    pub chunk: u64,
    pub version: u32,
    /// Its copies on connected chunkservers.
    pub copies: Vec<ChunkCopy>,
}

/// Returns whether an entry covers exactly one position, in which case serde omits the count.
fn is_single_position(places: &u32) -> bool {
    *places == 1
}

impl ChunkCopies {
    /// Creates an entry for `span` consecutive holes that start at `index`.
    fn hole(index: u32, span: u32) -> Self {
        Self { index, span, chunk: 0, version: 0, copies: Vec::new() }
    }

    /// Returns whether the chunk can be read: it is a hole, or has a full copy or enough
    /// erasure-coded parts.
    pub fn is_readable(&self) -> bool {
        self.chunk == 0 || self.is_recoverable_from(CopyState::is_readable)
    }

    /// Returns the chunkservers from which clients may read a full copy.
    pub fn readable_replicas(&self) -> impl Iterator<Item = SocketAddrV4> {
        let full_copies = self.copies.iter().filter(|copy| copy.erasure_part().is_none());
        full_copies
            .filter(|copy| copy.state.is_readable())
            .map(|copy| SocketAddrV4::new(copy.address, copy.port))
    }

    pub fn has_erasure_parts(&self) -> bool {
        self.copies.iter().any(|copy| copy.erasure_part().is_some())
    }

    /// Returns whether the chunk is unreadable, and a repair by the master would give it another
    /// version. It may have damaged copies too, which may be newer.
    ///
    /// A master counts the parts of all versions together, and replaces the chunk with zeros if
    /// there are too few.
    pub fn has_fallback_version(&self) -> bool {
        !self.is_readable() && self.is_recoverable_from(|state| state != CopyState::Invalid)
    }

    pub fn has_damaged_copy(&self) -> bool {
        self.copies.iter().any(|copy| copy.state == CopyState::Invalid)
    }

    /// Returns whether the chunkserver at `endpoint` has a copy or a part that is not known to be
    /// damaged, of whichever version.
    pub fn has_undamaged_copy_at(&self, endpoint: SocketAddrV4) -> bool {
        self.copies.iter().any(|copy| {
            SocketAddrV4::new(copy.address, copy.port) == endpoint
                && copy.state != CopyState::Invalid
        })
    }

    /// Returns whether the copies whose state satisfies `is_usable` include a full copy or enough
    /// erasure-coded parts.
    fn is_recoverable_from(&self, is_usable: fn(CopyState) -> bool) -> bool {
        let good = || self.copies.iter().filter(move |c| is_usable(c.state));
        let enough = |data_parts: usize| {
            good()
                .filter_map(ChunkCopy::erasure_part)
                .filter(|p| p.1 == data_parts)
                .collect::<BTreeSet<_>>()
                .len()
                >= data_parts
        };
        good().any(|c| c.erasure_part().is_none()) || enough(4) || enough(8)
    }
}

/// A full copy or an erasure-coded part of a chunk on one chunkserver.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Serialize)]
pub struct ChunkCopy {
    /// The chunkserver.
    pub address: Ipv4Addr,
    pub port: u16,
    pub state: CopyState,
    /// 0 for a whole copy; else MooseFS' number of the part of an erasure-coded chunk.
    pub part: u8,
}

impl ChunkCopy {
    /// Returns the 1-based number of this erasure-coded part and how many parts are needed to read
    /// the chunk, or `None` for a full copy.
    pub fn erasure_part(&self) -> Option<(u8, usize)> {
        match self.part {
            0 => None,
            four @ 0x10..=0x1F => Some((four - 0x0F, 4)),
            eight => Some((eight.saturating_sub(0x1F), 8)),
        }
    }
}

/// The condition of a copy of a chunk.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Serialize)]
#[serde(rename_all = "kebab-case")]
pub enum CopyState {
    /// Readable.
    Valid,
    /// Readable, on a disk marked for removal.
    #[serde(rename = "leaving")]
    MarkedForRemoval,
    /// Has an older version, because a write did not reach it.
    #[serde(rename = "old")]
    Outdated,
    /// Has an older version and is on a disk marked for removal.
    #[serde(rename = "old-leaving")]
    OutdatedMarkedForRemoval,
    /// Damaged.
    Invalid,
}

impl CopyState {
    fn is_readable(self) -> bool {
        matches!(self, Self::Valid | Self::MarkedForRemoval)
    }
}

/// The numbers of a file's chunks by the outcome of a repair.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Default, Serialize)]
pub struct RepairCounts {
    /// Chunks that were readable.
    pub unchanged: u32,
    /// Chunks that are zeros now.
    pub erased: u32,
    /// Chunks that went back to an older version.
    pub older: u32,
}

impl RepairCounts {
    /// Merges the result of another repair attempt on the same file. Each attempt reports on all
    /// chunks of the file.
    pub fn add_attempt(&mut self, attempt: Self) {
        let all = attempt.unchanged + attempt.erased + attempt.older;
        self.erased += attempt.erased;
        self.older += attempt.older;
        self.unchanged = all.saturating_sub(self.erased + self.older);
    }
}

impl FileSystemSession<'_> {
    /// Releases the write locks of `chunks`, whichever session has taken them.
    pub fn unlock_chunks(&mut self, chunks: &[u64]) -> Result<(), FilesError> {
        // With a length of zero, the master ignores the inode and changes no file.
        let no_inode_or_length = [0; 12];
        let requests = chunks
            .iter()
            .map(|chunk| (WRITE_END, [&chunk.to_be_bytes()[..], &no_inode_or_length].concat()));

        self.send_batch(requests.collect())?
            .into_iter()
            .try_for_each(|response| response.map(drop).map_err(FilesError::Status))
    }

    /// Waits until no client writes to the chunks at `positions`, and returns for each whether such
    /// a moment came. The master waits for up to 30 seconds. Changes nothing.
    pub fn wait_until_unlocked(
        &mut self,
        positions: &[ChunkPosition],
    ) -> Result<Vec<bool>, FilesError> {
        const KEEP_ACCESS_TIME: &[u8] = &[0];
        let request = |position: &ChunkPosition| {
            [&position.file.0.to_be_bytes(), &position.index.to_be_bytes(), KEEP_ACCESS_TIME]
                .concat()
        };

        let requests = Vec::from_iter(positions.iter().map(request));
        let responses = self.send_unordered_batch(READ, &requests)?;
        let is_unlocked =
            |response| !matches!(response, Err(MasterStatus::LOCKED | MasterStatus::CHUNKBUSY));
        Ok(responses.into_iter().map(is_unlocked).collect())
    }

    /// Makes all clients drop what they have cached of these chunks, each given by its position and
    /// its id. The files and their times stay as they are.
    ///
    /// It announces the end of a write, which also releases the chunk's lock. So no client may be
    /// writing to the chunk.
    pub fn invalidate_client_caches(
        &mut self,
        chunks: &[(ChunkPosition, u64)],
    ) -> Result<(), FilesError> {
        const NO_LENGTH_OR_FLAGS: &[u8] = &[0; 9];
        let request = |(position, chunk): &(ChunkPosition, u64)| {
            let file = position.file.0.to_be_bytes();
            let index = position.index.to_be_bytes();
            (WRITE_END, [&chunk.to_be_bytes()[..], &file, &index, NO_LENGTH_OR_FLAGS].concat())
        };

        self.send_batch(chunks.iter().map(request).collect())?
            .into_iter()
            .try_for_each(|response| response.map(drop).map_err(FilesError::Status))
    }

    /// Returns the chunk at each of `positions`, in order. An entry is `None` for a hole, and if the
    /// file no longer exists.
    pub fn query_chunks(
        &mut self,
        positions: &[ChunkPosition],
    ) -> Result<Vec<Option<ChunkCopies>>, FilesError> {
        let with_parts = self.lists_erasure_parts();
        let requests = positions.iter().map(|position| chunk_request(*position, with_parts));
        let responses = self.send_batch(requests.collect())?;

        let decode = |(position, response): (&ChunkPosition, _)| match response {
            Err(MasterStatus::ENOENT | MasterStatus::EPERM) => Ok(None),
            response => {
                let chunk = decode_chunk_copies(position.index, response, with_parts)?;
                Ok((chunk.chunk != 0).then_some(chunk))
            }
        };
        positions.iter().zip(responses).map(decode).collect()
    }

    /// Returns whether the master lists the parts of erasure-coded chunks on request.
    fn lists_erasure_parts(&self) -> bool {
        self.version().major >= 4
    }

    /// Returns a histogram of chunk copies for each of `files`, in order. An entry is `None` if the
    /// inode is not a file or no longer exists.
    pub fn count_copies(
        &mut self,
        files: &[Inode],
    ) -> Result<Vec<Option<CopyHistogram>>, FilesError> {
        let responses =
            self.send_batch(files.iter().map(|f| (CHECK, f.0.to_be_bytes().to_vec())).collect())?;
        responses
            .into_iter()
            .map(|response| {
                response.ok().map(|payload| decode_copy_histogram(&payload)).transpose()
            })
            .collect()
    }

    /// Lists the chunks of a file of `length` bytes with their copies, including its holes.
    pub fn list_chunks(
        &mut self,
        file: Inode,
        length: u64,
    ) -> Result<Vec<ChunkCopies>, FilesError> {
        let count = u32::try_from(length.div_ceil(CHUNK_SIZE)).unwrap_or(u32::MAX);
        // The unwritten end of a file has no entries in the master's chunk table. For such a
        // position, 4.x answers as it does for a lost chunk.
        let known = decode_copy_histogram(&self.send_request(CHECK, &file.0.to_be_bytes())?)?;
        let known = count.min(known.total_chunks().saturating_add(known.holes));

        let with_parts = self.lists_erasure_parts();
        let request = |index: u32| chunk_request(ChunkPosition { file, index }, with_parts);
        let mut chunks = Vec::new();
        let mut holes = 0;
        for first in (0..known).step_by(MAX_REQUESTS_IN_FLIGHT) {
            let part = first..known.min(first.saturating_add(MAX_REQUESTS_IN_FLIGHT as u32));
            let responses = self.send_batch(part.clone().map(request).collect())?;
            for (index, response) in part.zip(responses) {
                let chunk = decode_chunk_copies(index, response, with_parts)?;
                if chunk.chunk == 0 {
                    holes += 1;
                    continue;
                }
                append_holes(&mut chunks, index, holes);
                holes = 0;
                chunks.push(chunk);
            }
        }

        append_holes(&mut chunks, count, holes + (count - known));
        Ok(chunks)
    }

    /// Makes a file readable again, irreversibly. Each chunk without a readable copy reverts to its
    /// newest older version, or is replaced with zeros. A file in a protected snapshot stays
    /// protected.
    pub fn repair_file(&mut self, file: Inode) -> Result<RepairCounts, FilesError> {
        let mut request = file.0.to_be_bytes().to_vec();
        append_root_credentials(&mut request);
        if self.version().major >= 4 {
            // Without this flag, 4.x lets clients read zeros but counts the chunk as missing
            // forever.
            const GIVE_UP: u8 = 1;
            request.push(GIVE_UP);
        }

        let response = match self.send_request(REPAIR, &request) {
            Err(FilesError::Status(MasterStatus::EPERM)) if self.is_protected_copy(file)? => {
                self.send_unlocked(&[file], (REPAIR, request))?.map_err(FilesError::Status)?
            }
            response => response?,
        };
        let mut reader = PayloadReader::new(REPAIR.name, &response);
        let repaired = RepairCounts {
            unchanged: reader.read_u32()?,
            erased: reader.read_u32()?,
            older: reader.read_u32()?,
        };
        reader.expect_end()?;
        Ok(repaired)
    }
}

/// Builds the `FUSE_CHECK` request for one chunk.
fn chunk_request(position: ChunkPosition, with_parts: bool) -> (SessionMessage, Vec<u8>) {
    let mode: &[u8] = if with_parts { &[1] } else { &[] };
    (CHECK, [mode, &position.file.0.to_be_bytes(), &position.index.to_be_bytes()].concat())
}

/// Appends entries for a run of `holes` holes that ends just before the position `end`. A long run
/// becomes a single entry.
fn append_holes(chunks: &mut Vec<ChunkCopies>, end: u32, holes: u32) {
    let first = end - holes;
    if holes > MAX_SEPARATE_HOLES {
        chunks.push(ChunkCopies::hole(first, holes));
    } else {
        chunks.extend((first..end).map(|index| ChunkCopies::hole(index, 1)));
    }
}

/// Decodes the `FUSE_CHECK` response for a whole file.
fn decode_copy_histogram(payload: &[u8]) -> Result<CopyHistogram, FilesError> {
    let mut reader = PayloadReader::new(CHECK.name, payload);
    let mut counts = CopyHistogram::default();
    for count in &mut counts.by_copies {
        *count = reader.read_u32()?;
    }
    counts.holes = reader.read_u32()?;
    reader.expect_end()?;
    Ok(counts)
}

/// Decodes the `FUSE_CHECK` response for the chunk at `index`. A chunk that the master does not
/// know gets the id `u64::MAX` and no copies.
fn decode_chunk_copies(
    index: u32,
    response: Result<Vec<u8>, MasterStatus>,
    with_parts: bool,
) -> Result<ChunkCopies, FilesError> {
    const NO_CHUNK: MasterStatus = MasterStatus(13);
    let payload = match response {
        Ok(payload) => payload,
        // The master has no record of it at all.
        Err(NO_CHUNK) => {
            return Ok(ChunkCopies {
                index,
                span: 1,
                chunk: u64::MAX,
                version: 0,
                copies: Vec::new(),
            });
        }
        Err(status) => return Err(FilesError::Status(status)),
    };

    let mut reader = PayloadReader::new(CHECK.name, &payload);
    // The highest bit of the version means that the chunk may be read as zeros.
    let chunk = reader.read_u64()?;
    let version = reader.read_u32()? & 0x7FFF_FFFF;
    let copies = reader.read_records(|reader| {
        let address = reader.read_ipv4()?;
        let port = reader.read_u16()?;
        let state = match reader.read_u8()? {
            0 => CopyState::Valid,
            1 => CopyState::MarkedForRemoval,
            2 => CopyState::Outdated,
            3 => CopyState::OutdatedMarkedForRemoval,
            _ => CopyState::Invalid,
        };
        let part = if with_parts { reader.read_u8()? } else { 0 };
        Ok(ChunkCopy { address, port, state, part })
    })?;
    Ok(ChunkCopies { index, span: 1, chunk, version, copies })
}
