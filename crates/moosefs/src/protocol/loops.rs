//! Decodes `FSTEST_INFO` and `CHUNKSTEST_INFO`, the results of the master's last complete loops
//! over all files and over all chunks. The entry points are [`decode_file_check_loop`] and
//! [`decode_chunk_loop`].

use serde::Serialize;

use super::ProtocolError;
use super::frame::ProtocolRequest;
use super::wire::PayloadReader;

pub(super) const FILE_CHECK_REQUEST: ProtocolRequest =
    ProtocolRequest { name: "FSTEST_INFO", command: 512, payload: &[] };
pub(super) const CHUNK_LOOP_REQUEST: ProtocolRequest =
    ProtocolRequest { name: "CHUNKSTEST_INFO", command: 514, payload: &[] };

/// The maximum number of lines that are retained of the check's messages.
const MAX_MESSAGE_LINES: usize = 20;

/// The results of the master's last complete check of all files.
#[derive(Debug, Clone, PartialEq, Eq, Serialize)]
pub struct FileCheckLoop {
    /// When it began, seconds since 1970; `None` when none has ended since the master's start.
    pub started: Option<u32>,
    pub ended: Option<u32>,
    /// The number of files checked.
    pub files: u32,
    pub undergoal_files: u32,
    pub missing_files: u32,
    /// The number of chunks checked.
    pub chunks: u32,
    pub undergoal_chunks: u32,
    pub missing_chunks: u32,
    /// The first twenty lines of the master's messages about what it found.
    #[serde(rename = "words")]
    pub messages: Vec<String>,
}

/// The work that the master did in its last complete loop over all chunks to bring them to their
/// goals.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Serialize)]
pub struct ChunkLoop {
    /// When it began, seconds since 1970; `None` when none has ended since the master's start.
    pub started: Option<u32>,
    pub ended: Option<u32>,
    /// Copies and parts that were created because there were too few, or because they were on the
    /// wrong chunkservers.
    pub copied: u64,
    /// Copies moved for balance.
    pub moved: u64,
    /// Copies and parts deleted: invalid, superfluous, or on disks marked for removal.
    pub deleted: u64,
    /// Operations that could not be done in the loop. 4.x does not report them.
    pub left_undone: Option<u64>,
}

/// Returns the timestamp, or `None` for 0, which the master sends for "never".
fn nonzero_timestamp(seconds: u32) -> Option<u32> {
    (seconds > 0).then_some(seconds)
}

/// Decodes an `FSTEST_INFO` response.
pub(super) fn decode_file_check_loop(payload: &[u8]) -> Result<FileCheckLoop, ProtocolError> {
    let mut reader = PayloadReader::new(FILE_CHECK_REQUEST.name, payload);
    let check = FileCheckLoop {
        started: nonzero_timestamp(reader.read_u32()?),
        ended: nonzero_timestamp(reader.read_u32()?),
        files: reader.read_u32()?,
        undergoal_files: reader.read_u32()?,
        missing_files: reader.read_u32()?,
        chunks: reader.read_u32()?,
        undergoal_chunks: reader.read_u32()?,
        missing_chunks: reader.read_u32()?,
        messages: reader
            .read_string()?
            .lines()
            .take(MAX_MESSAGE_LINES)
            .map(str::to_owned)
            .collect(),
    };
    reader.expect_end()?;
    Ok(check)
}

/// Decodes a `CHUNKSTEST_INFO` response, whose length identifies the layout.
///
/// 60 bytes (2.0) hold pairs of done and undone operations. 72 bytes (3.0) add the copies on wrong
/// labels. 96 bytes (4.x) distinguish copies from erasure-coded parts.
pub(super) fn decode_chunk_loop(payload: &[u8]) -> Result<ChunkLoop, ProtocolError> {
    let mut reader = PayloadReader::new(CHUNK_LOOP_REQUEST.name, payload);
    // The indices of the counters for copied, moved and deleted chunks, and for undone operations.
    let (copied, moved, deleted, undone): (&[usize], usize, &[usize], &[usize]) =
        match payload.len() {
            60 => (&[10], 12, &[2, 4, 6, 8], &[3, 5, 7, 9, 11]),
            72 => (&[10, 12], 14, &[2, 4, 6, 8], &[3, 5, 7, 9, 11, 13]),
            96 => (&[12, 13, 14, 15, 16, 17, 18, 19, 20], 23, &[4, 5, 6, 7, 8, 9, 10, 11], &[]),
            _ => return Err(reader.malformed_error("60, 72 or 96 bytes expected")),
        };

    let mut counters = [0; 24];
    for number in counters.iter_mut().take(payload.len() / 4) {
        *number = reader.read_u32()?;
    }

    let sum = |fields: &[usize]| fields.iter().map(|at| u64::from(counters[*at])).sum::<u64>();
    Ok(ChunkLoop {
        started: nonzero_timestamp(counters[0]),
        ended: nonzero_timestamp(counters[1]),
        copied: sum(copied),
        moved: sum(&[moved]),
        deleted: sum(deleted),
        left_undone: (!undone.is_empty()).then(|| sum(undone)),
    })
}
