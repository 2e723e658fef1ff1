//! Decodes `MISSING_CHUNKS`, the chunks that the master's check of all files found missing. The
//! entry point is [`decode_missing_summary`].
//!
//! The list is as old as that check, so it can be empty while the chunk matrix already counts
//! missing chunks.

use serde::Serialize;

use super::frame::ProtocolRequest;
use super::wire::PayloadReader;
use super::{ProtocolError, ReleaseVersion};

pub(super) const REQUEST: ProtocolRequest =
    ProtocolRequest { name: "MISSING_CHUNKS", command: 544, payload: &[] };

/// The maximum number of chunks in a summary. A master lists up to a million.
const MAX_RETAINED_CHUNKS: usize = 100;
/// The length of an entry in bytes.
const ENTRY_LENGTH: usize = 16;

/// The number of chunks without any copy, and a sample of them.
#[derive(Debug, Clone, PartialEq, Eq, Default, Serialize)]
pub struct MissingChunks {
    pub listed: usize,
    /// The first hundred of them.
    pub first: Vec<MissingChunk>,
}

/// A chunk without any copy, and the file that it belongs to.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Serialize)]
pub struct MissingChunk {
    pub chunk: u64,
    pub inode: u32,
    /// The chunk's position in the file, starting at 0.
    pub index: u32,
}

/// Returns whether a master of this version sends the list of missing chunks in the supported
/// layout.
pub(super) fn is_supported_by(version: ReleaseVersion) -> bool {
    version >= ReleaseVersion::new(3, 0, 25)
}

/// Decodes a `MISSING_CHUNKS` response into the number of missing chunks and the first hundred of
/// them.
pub(super) fn decode_missing_summary(payload: &[u8]) -> Result<MissingChunks, ProtocolError> {
    Ok(MissingChunks {
        listed: payload.len() / ENTRY_LENGTH,
        first: decode_missing_entries(payload, MAX_RETAINED_CHUNKS)?,
    })
}

/// Decodes every entry of a `MISSING_CHUNKS` response.
pub(super) fn decode_all_missing(payload: &[u8]) -> Result<Vec<MissingChunk>, ProtocolError> {
    decode_missing_entries(payload, usize::MAX)
}

/// Decodes at most `limit` entries of a `MISSING_CHUNKS` response.
fn decode_missing_entries(
    payload: &[u8],
    limit: usize,
) -> Result<Vec<MissingChunk>, ProtocolError> {
    let mut reader = PayloadReader::new(REQUEST.name, payload);
    if !payload.len().is_multiple_of(ENTRY_LENGTH) {
        return Err(reader.malformed_error(format!("entries of {ENTRY_LENGTH} bytes expected")));
    }
    let mut chunks = Vec::new();
    for _ in 0..(payload.len() / ENTRY_LENGTH).min(limit) {
        chunks.push(MissingChunk {
            chunk: reader.read_u64()?,
            inode: reader.read_u32()?,
            index: reader.read_u32()?,
        });
    }
    Ok(chunks)
}
