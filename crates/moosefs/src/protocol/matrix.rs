//! Decodes `CHUNKS_MATRIX`, which counts chunks by goal (row) and by existing copies (column), each
//! from 0 to 10. The entry point is [`decode_chunk_matrix`].
//!
//! 3.0 sends two tables: one of all copies, and one without the disks marked for removal. 4.x sends
//! six or eight. Its first two cover chunks of any format and count the redundancy level plus one.
//! Two tables each follow for full copies, for eight data parts and for four data parts.

use serde::Serialize;

use super::ProtocolError;
use super::frame::ProtocolRequest;
use super::wire::PayloadReader;

pub(super) const REQUEST: ProtocolRequest =
    ProtocolRequest { name: "CHUNKS_MATRIX", command: 516, payload: &[] };

/// The number of rows and of columns in a table.
const TABLE_SIDE: usize = 11;

/// The chunks of a cluster, counted by their goal and by their existing copies.
#[derive(Debug, Clone, PartialEq, Eq, Serialize)]
pub struct ChunkMatrix {
    /// The recounts in progress, during which the counters are unreliable.
    pub progress: RecountProgress,
    /// All copies counted.
    pub all: ChunkHealthSummary,
    /// Copies on disks marked for removal left out.
    pub regular: ChunkHealthSummary,
    /// The counts as `[goal][copies]`, with all copies included.
    #[serde(rename = "matrix", serialize_with = "serialize_nonzero_cells")]
    pub table: [[u32; TABLE_SIDE]; TABLE_SIDE],
    /// The number of distinct chunkservers that the parts of an erasure-coded chunk need, or 0
    /// without such chunks.
    #[serde(skip)]
    pub max_erasure_parts: usize,
    /// Whether chunks would lack copies, or lack more of them, without the disks that are marked
    /// for removal.
    #[serde(skip)]
    pub needs_marked_disks: bool,
}

/// The recounts that the master is still performing, which make its chunk counters unreliable.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Serialize)]
pub struct RecountProgress {
    /// A chunkserver's disconnection is still being counted.
    pub disconnecting: bool,
    /// A chunkserver's connection is still being counted.
    pub connecting: bool,
}

/// The numbers of chunks in each state of redundancy.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Default, Serialize)]
pub struct ChunkHealthSummary {
    /// No copy left.
    pub missing: u64,
    /// One copy left where more are wanted.
    pub endangered: u64,
    /// Fewer copies than wanted, but more than one.
    pub undergoal: u64,
    /// As wanted.
    pub stable: u64,
    /// More than wanted.
    pub overgoal: u64,
    /// Deleted, copies still there.
    pub pending_deletion: u64,
    /// Deleted, about to be forgotten.
    pub ready_to_be_removed: u64,
    /// Of `stable`: only one copy is wanted, so its chunkserver cannot stop without loss of access.
    pub single_copy: u64,
}

impl ChunkMatrix {
    /// Returns the highest goal that any chunk has, or 0 if there are no chunks.
    pub fn highest_goal(&self) -> usize {
        self.table.iter().rposition(|row| row.iter().any(|n| *n > 0)).unwrap_or(0)
    }
}

impl RecountProgress {
    /// Returns whether no recount is in progress, so that the counters are reliable.
    pub fn is_settled(self) -> bool {
        !self.disconnecting && !self.connecting
    }
}

impl ChunkHealthSummary {
    /// Returns the number of chunks that are not deleted.
    pub fn live_chunks(&self) -> u64 {
        self.below_goal() + self.stable + self.overgoal
    }

    /// Returns the number of chunks with fewer copies than their goal, including those without any
    /// copy.
    pub fn below_goal(&self) -> u64 {
        self.missing + self.endangered + self.undergoal
    }
}

/// Decodes a `CHUNKS_MATRIX` response with two, six or eight tables.
pub(super) fn decode_chunk_matrix(payload: &[u8]) -> Result<ChunkMatrix, ProtocolError> {
    let mut reader = PayloadReader::new(REQUEST.name, payload);
    let size = 4 * TABLE_SIDE * TABLE_SIDE;
    if ![2, 6, 8].iter().any(|tables| payload.len() == 1 + tables * size) {
        return Err(reader.malformed_error(format!("2, 6 or 8 tables of {size} bytes expected")));
    }

    let progress = reader.read_u8()?;
    let table = read_table(&mut reader)?;
    let regular = read_table(&mut reader)?;
    let formats = reader.read_records(read_table)?;
    let coded = [(2, 8), (4, 4)]
        .into_iter()
        .filter_map(|(at, data)| Some(count_max_erasure_parts(formats.get(at)?, data)));
    Ok(ChunkMatrix {
        progress: RecountProgress {
            disconnecting: progress & 1 != 0,
            connecting: progress & 2 != 0,
        },
        all: summarize_table(&table),
        regular: summarize_table(&regular),
        table,
        max_erasure_parts: coded.max().unwrap_or(0),
        needs_marked_disks: (1..TABLE_SIDE)
            .any(|goal| table[goal][..goal] != regular[goal][..goal]),
    })
}

/// Returns the largest number of parts that a chunk in `table` both has and should have, or 0 if
/// there is none. `data_parts` of them are needed to read the chunk.
fn count_max_erasure_parts(table: &[[u32; TABLE_SIDE]; TABLE_SIDE], data_parts: usize) -> usize {
    let cells = table.iter().enumerate().flat_map(|(goal, row)| {
        row.iter().enumerate().map(move |(level, n)| (goal.min(level), *n))
    });
    cells
        .filter(|(level, n)| *level > 0 && *n > 0)
        .map(|(level, _)| data_parts - 1 + level)
        .max()
        .unwrap_or(0)
}

/// Serializes the nonzero cells of a table, each as `{ "goal": 2, "copies": 1, "chunks": 7 }`.
fn serialize_nonzero_cells<S: serde::Serializer>(
    table: &[[u32; TABLE_SIDE]; TABLE_SIDE],
    serializer: S,
) -> Result<S::Ok, S::Error> {
    #[derive(Serialize)]
    struct MatrixCell {
        goal: usize,
        copies: usize,
        chunks: u32,
    }

    let all = table
        .iter()
        .enumerate()
        .flat_map(|(goal, row)| row.iter().enumerate().map(move |(copies, n)| (goal, copies, *n)));
    serializer.collect_seq(
        all.filter(|(_, _, n)| *n > 0).map(|(goal, copies, chunks)| MatrixCell {
            goal,
            copies,
            chunks,
        }),
    )
}

/// Reads one table of 11 by 11 counters.
fn read_table(
    reader: &mut PayloadReader,
) -> Result<[[u32; TABLE_SIDE]; TABLE_SIDE], ProtocolError> {
    let mut table = [[0; TABLE_SIDE]; TABLE_SIDE];
    for cell in table.iter_mut().flatten() {
        *cell = reader.read_u32()?;
    }
    Ok(table)
}

/// Adds up the cells of a table by state of redundancy.
fn summarize_table(table: &[[u32; TABLE_SIDE]; TABLE_SIDE]) -> ChunkHealthSummary {
    let mut sum = ChunkHealthSummary::default();
    for (goal, row) in table.iter().enumerate() {
        for (present, count) in row.iter().enumerate() {
            let counter = match (goal, present) {
                (0, 0) => &mut sum.ready_to_be_removed,
                (0, _) => &mut sum.pending_deletion,
                (_, 0) => &mut sum.missing,
                _ if present > goal => &mut sum.overgoal,
                _ if present == goal => &mut sum.stable,
                (_, 1) => &mut sum.endangered,
                _ => &mut sum.undergoal,
            };
            *counter += u64::from(*count);
        }
    }

    sum.single_copy = u64::from(table[1][1]);
    sum
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn parts_of_erasure_coding_need_a_chunkserver_each() {
        let parts = |cells: &[(usize, usize, usize)]| {
            let mut payload = vec![0_u8; 1 + 8 * 4 * TABLE_SIDE * TABLE_SIDE];
            for (table, goal, level) in cells {
                payload[1 + 4 * ((table * TABLE_SIDE + goal) * TABLE_SIDE + level) + 3] = 7;
            }
            decode_chunk_matrix(&payload).unwrap().max_erasure_parts
        };
        assert_eq!(parts(&[(0, 3, 3), (1, 3, 3), (2, 3, 3)]), 0, "whole copies");
        assert_eq!(parts(&[(0, 2, 2), (6, 2, 2)]), 5, "4+1");
        assert_eq!(parts(&[(4, 2, 2), (6, 2, 2)]), 9, "8+1");
        assert_eq!(parts(&[(4, 3, 1), (4, 0, 2)]), 8, "the others are gone, or it was deleted");
    }
}
