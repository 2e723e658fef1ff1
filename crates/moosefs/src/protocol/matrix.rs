//! CHUNKS_MATRIX: chunks counted by wanted (row) and present (column) copies, 0–10 each.
//!
//! 3.0 sends two tables, all copies and those not marked for removal; 4.x six or eight, where the first two are over chunks of
//! any format and count redundancy levels + 1. Two each follow of whole copies, of eight parts with data, and of four.

use serde::Serialize;

use super::ProtocolError;
use super::frame::Ask;
use super::wire::Wire;

pub(super) const ASK: Ask = Ask { name: "CHUNKS_MATRIX", command: 516, payload: &[] };

/// Rows and columns of a table.
const SIDE: usize = 11;

/// Chunks by wanted and present copies.
#[derive(Debug, Clone, PartialEq, Eq, Serialize)]
pub struct ChunkMatrix {
    /// Whether the counters can be trusted now.
    pub progress: Progress,
    /// All copies counted.
    pub all: Summary,
    /// Copies on disks marked for removal left out.
    pub regular: Summary,
    /// `[wanted][present]`, all copies counted.
    #[serde(rename = "matrix", serialize_with = "cells")]
    pub table: [[u32; SIDE]; SIDE],
    /// Chunkservers that the parts of an erasure-coded chunk need, each its own; 0 without such chunks.
    #[serde(skip)]
    pub parts: usize,
    /// Whether chunks would lack copies, or lack more of them, without the disks that are marked for removal.
    #[serde(skip)]
    pub needs_marked: bool,
}

/// What makes the counters doubtful.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Serialize)]
pub struct Progress {
    /// A chunkserver's disconnection is still being counted.
    pub disconnecting: bool,
    /// A chunkserver's connection is still being counted.
    pub connecting: bool,
}

/// Chunks by how safe they are.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Default, Serialize)]
pub struct Summary {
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
    /// The highest goal that chunks have; 0 when there are none.
    pub fn highest_goal(&self) -> usize {
        self.table.iter().rposition(|row| row.iter().any(|n| *n > 0)).unwrap_or(0)
    }
}

impl Progress {
    /// Whether the counters can be trusted.
    pub fn is_settled(self) -> bool {
        !self.disconnecting && !self.connecting
    }
}

impl Summary {
    /// Chunks that are not deleted.
    pub fn chunks(&self) -> u64 {
        self.lacking() + self.stable + self.overgoal
    }

    /// Chunks with fewer copies than wanted, or none.
    pub fn lacking(&self) -> u64 {
        self.missing + self.endangered + self.undergoal
    }
}

pub(super) fn decode(payload: &[u8]) -> Result<ChunkMatrix, ProtocolError> {
    let mut wire = Wire::new(ASK.name, payload);
    let size = 4 * SIDE * SIDE;
    if ![2, 6, 8].iter().any(|tables| payload.len() == 1 + tables * size) {
        return Err(wire.malformed(format!("2, 6 or 8 tables of {size} bytes expected")));
    }
    let progress = wire.u8()?;
    let table = read(&mut wire)?;
    let regular = read(&mut wire)?;
    let formats = wire.records(read)?;
    let coded = [(2, 8), (4, 4)].into_iter().filter_map(|(at, data)| Some(parts(formats.get(at)?, data)));
    Ok(ChunkMatrix {
        progress: Progress { disconnecting: progress & 1 != 0, connecting: progress & 2 != 0 },
        all: summary(&table),
        regular: summary(&regular),
        table,
        parts: coded.max().unwrap_or(0),
        needs_marked: (1..SIDE).any(|wanted| table[wanted][..wanted] != regular[wanted][..wanted]),
    })
}

/// The most parts that a chunk has and is to have, of which `data` are needed to read it.
fn parts(table: &[[u32; SIDE]; SIDE], data: usize) -> usize {
    let cells = table.iter().enumerate().flat_map(|(wanted, row)| row.iter().enumerate().map(move |(level, n)| (wanted.min(level), *n)));
    cells.filter(|(level, n)| *level > 0 && *n > 0).map(|(level, _)| data - 1 + level).max().unwrap_or(0)
}

/// Only cells that count something: `{ "goal": 2, "copies": 1, "chunks": 7 }`.
fn cells<S: serde::Serializer>(table: &[[u32; SIDE]; SIDE], serializer: S) -> Result<S::Ok, S::Error> {
    #[derive(Serialize)]
    struct Cell {
        goal: usize,
        copies: usize,
        chunks: u32,
    }
    let all = table.iter().enumerate().flat_map(|(goal, row)| row.iter().enumerate().map(move |(copies, n)| (goal, copies, *n)));
    serializer.collect_seq(all.filter(|(_, _, n)| *n > 0).map(|(goal, copies, chunks)| Cell { goal, copies, chunks }))
}

fn read(wire: &mut Wire) -> Result<[[u32; SIDE]; SIDE], ProtocolError> {
    let mut table = [[0; SIDE]; SIDE];
    for cell in table.iter_mut().flatten() {
        *cell = wire.u32()?;
    }
    Ok(table)
}

fn summary(table: &[[u32; SIDE]; SIDE]) -> Summary {
    let mut sum = Summary::default();
    for (wanted, row) in table.iter().enumerate() {
        for (present, count) in row.iter().enumerate() {
            let counter = match (wanted, present) {
                (0, 0) => &mut sum.ready_to_be_removed,
                (0, _) => &mut sum.pending_deletion,
                (_, 0) => &mut sum.missing,
                _ if present > wanted => &mut sum.overgoal,
                _ if present == wanted => &mut sum.stable,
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
            let mut payload = vec![0_u8; 1 + 8 * 4 * SIDE * SIDE];
            for (table, wanted, level) in cells {
                payload[1 + 4 * ((table * SIDE + wanted) * SIDE + level) + 3] = 7;
            }
            decode(&payload).unwrap().parts
        };
        assert_eq!(parts(&[(0, 3, 3), (1, 3, 3), (2, 3, 3)]), 0, "whole copies");
        assert_eq!(parts(&[(0, 2, 2), (6, 2, 2)]), 5, "4+1");
        assert_eq!(parts(&[(4, 2, 2), (6, 2, 2)]), 9, "8+1");
        assert_eq!(parts(&[(4, 3, 1), (4, 0, 2)]), 8, "the others are gone, or it was deleted");
    }
}
