//! Reads a changelog of any length in one pass and in little memory. The entry point is
//! [`ChangelogSummary::read`].

use std::io::{self, BufRead, BufReader, Read};

use serde::Serialize;
use sha2::{Digest, Sha256};

use super::line::{ChangelogLine, LineOffsets, MAX_LINE_LENGTH};
use super::{ChangeRange, finalize_to_hex};

/// The maximum number of gaps whose ranges are recorded for a changelog. Further gaps are only
/// counted.
pub const MAX_RECORDED_GAPS: usize = 16;
/// The maximum number of blocks that are hashed in a changelog.
pub const MAX_HASHED_BLOCKS: usize = 4_000;

/// Returns how many changes one checksum block covers in a changelog of `file_size` bytes. Files of
/// 256 MiB and more get fewer, longer blocks.
pub fn changes_per_block(file_size: u64) -> u64 {
    if file_size < 268_435_456 { 1_000 } else { 64_000 }
}

/// The id and the time of one change.
#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Serialize)]
pub struct ChangeStamp {
    pub id: u64,
    /// The time of the change, in seconds since 1970.
    pub time: u64,
}

/// The state of the end of a changelog.
#[derive(Debug, Clone, Copy, Default, PartialEq, Eq)]
pub enum ChangelogTail {
    /// The file ends with a complete line and its newline.
    #[default]
    Clean,
    /// The file ends with an incomplete line. mfsmaster would silently skip the whole file.
    Torn,
    /// The file ends with NUL bytes, as a power cut leaves them.
    Nul,
}

/// The checksum of one block of changelog lines, which allows comparing copies without transferring
/// their content.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct BlockChecksum {
    /// The first and the last change in the block.
    pub range: ChangeRange,
    pub lines: u64,
    /// The hexadecimal SHA-256 of the lines and their newlines. Only
    /// [`ChangelogLine::comparable_part`] of each line is hashed.
    pub sha256: String,
}

/// The result of scanning a changelog: the changes that it holds, its defects and its block
/// checksums.
#[derive(Debug, Clone, Default, PartialEq, Eq)]
pub struct ChangelogSummary {
    /// The first complete line, or `None` if there is none.
    pub first: Option<ChangeStamp>,
    /// The last complete line, or `None` if there is none.
    pub last: Option<ChangeStamp>,
    /// The number of complete lines.
    pub lines: u64,
    /// The number of damaged lines before the last complete line.
    pub damaged: u64,
    /// The number of lines whose change id is not greater than that of the previous line.
    pub disordered: u64,
    /// The number of gaps in the sequence of change ids.
    pub gaps: u64,
    /// The ranges of the first sixteen gaps.
    pub missing: Vec<ChangeRange>,
    /// The offset in bytes of the end of the last complete line. A torn file must be truncated to
    /// this length.
    pub valid_length: u64,
    /// What follows the last complete line.
    pub tail: ChangelogTail,
    /// The id of the file system, if this changelog contains the change that sets it.
    pub meta_id: Option<u64>,
    /// The block checksums, in file order.
    pub blocks: Vec<BlockChecksum>,
}

impl ChangelogSummary {
    /// Scans a changelog and summarizes it. Reads at most `size` bytes, the size of the file,
    /// because a live changelog may grow meanwhile.
    pub fn read<R: Read>(source: R, size: u64) -> io::Result<Self> {
        let mut lines = ChangelogReader::new(source, size);
        let mut scan = ChangelogScanner {
            block_length: changes_per_block(size),
            ..ChangelogScanner::default()
        };
        while let Some(extent) = lines.read_line()? {
            scan.add_line(&lines.line, extent);
        }
        Ok(scan.finish())
    }

    /// Returns the gapless ranges of changes that the changelog holds: one range, or several if
    /// there are gaps.
    ///
    /// If there are more than sixteen gaps, everything after the sixteenth is ignored.
    pub fn contiguous_ranges(&self) -> Vec<ChangeRange> {
        let (Some(first), Some(last)) = (self.first, self.last) else { return Vec::new() };
        let mut runs = Vec::new();
        let mut from = first.id;
        for gap in &self.missing {
            runs.push(ChangeRange { from, to: gap.from.saturating_sub(1) });
            from = gap.to.saturating_add(1);
        }
        if self.gaps as usize <= self.missing.len() {
            runs.push(ChangeRange { from, to: last.id });
        }
        runs.retain(|run| run.from <= run.to);
        runs
    }

    /// Returns whether no line is damaged or out of order. Gaps and an incomplete last line are not
    /// considered.
    pub fn is_well_formed(&self) -> bool {
        self.damaged == 0 && self.disordered == 0
    }
}

/// Returns the hexadecimal SHA-256 of the complete changelog lines whose change ids are in `range`,
/// or `None` if there are none.
///
/// Reads at most `size` bytes. Only [`ChangelogLine::comparable_part`] of each line is hashed, so
/// that copies of one history have the same hash.
pub fn hash_change_range<R: Read>(
    source: R,
    size: u64,
    range: ChangeRange,
) -> io::Result<Option<String>> {
    let mut lines = ChangelogReader::new(source, size);
    let mut hash = None;
    while let Some(extent) = lines.read_line()? {
        let line = ChangelogLine::parse(&lines.line)
            .filter(|line| extent.has_newline && (range.from..=range.to).contains(&line.id));
        if let Some(line) = line {
            let hash = hash.get_or_insert_with(Sha256::new);
            hash.update(line.comparable_part(&lines.line));
            hash.update(b"\n");
        }
    }
    Ok(hash.map(finalize_to_hex))
}

/// Reads a changelog line by line and reports the size of each line. Only the beginning of an
/// overlong line is retained.
pub struct ChangelogReader<R: Read> {
    source: BufReader<io::Take<R>>,
    /// The line that was read last, without its newline.
    pub line: Vec<u8>,
}

/// The number of bytes that a line occupies in the file, and whether it ends with a newline.
pub struct LineExtent {
    pub bytes: u64,
    pub has_newline: bool,
}

impl<R: Read> ChangelogReader<R> {
    /// Creates a reader that reads at most `size` bytes, because a live changelog may grow
    /// meanwhile.
    pub fn new(source: R, size: u64) -> Self {
        Self {
            source: BufReader::with_capacity(MAX_LINE_LENGTH + 1, source.take(size)),
            line: Vec::new(),
        }
    }

    /// Returns the next complete, well-formed change and skips all other lines. Returns `None` at
    /// the end of the input.
    pub fn next_change(&mut self) -> io::Result<Option<ChangelogLine<'_>>> {
        while let Some(extent) = self.read_line()? {
            if let Some(offsets) = LineOffsets::parse(&self.line).filter(|_| extent.has_newline) {
                return Ok(offsets.into_line(&self.line));
            }
        }
        Ok(None)
    }

    /// Reads the next raw line into `self.line` and returns its extent in the file, or `None` at
    /// the end of the input.
    pub fn read_line(&mut self) -> io::Result<Option<LineExtent>> {
        self.line.clear();
        let mut extent = LineExtent { bytes: 0, has_newline: false };
        loop {
            let buffered = self.source.fill_buf()?;
            if buffered.is_empty() {
                return Ok((extent.bytes > 0).then_some(extent));
            }
            let newline = memchr::memchr(b'\n', buffered);
            let part = buffered.get(..newline.unwrap_or(buffered.len())).unwrap_or_default();
            let free_capacity = (MAX_LINE_LENGTH + 1).saturating_sub(self.line.len());
            self.line.extend_from_slice(part.get(..free_capacity).unwrap_or(part));
            let used = part.len() + usize::from(newline.is_some());
            extent.bytes += used as u64;
            self.source.consume(used);
            if newline.is_some() {
                extent.has_newline = true;
                return Ok(Some(extent));
            }
        }
    }
}

/// A block whose checksum is still being computed.
struct OpenBlock {
    range: ChangeRange,
    number: u64,
    lines: u64,
    hash: Sha256,
}

/// The state of a scan that builds a [`ChangelogSummary`] line by line.
#[derive(Default)]
struct ChangelogScanner {
    summary: ChangelogSummary,
    /// The number of changes per block.
    block_length: u64,
    offset: u64,
    /// The number of damaged lines since the last complete line.
    pending_damaged: u64,
    /// Whether one of the pending lines contains the byte 0 or 1.
    saw_nul: bool,
    open_block: Option<OpenBlock>,
}

impl ChangelogScanner {
    /// Accounts for one raw line: counts it as damaged, or records its change, any gap before it
    /// and its hash.
    fn add_line(&mut self, text: &[u8], extent: LineExtent) {
        self.offset += extent.bytes;
        let Some(line) = ChangelogLine::parse(text).filter(|_| extent.has_newline) else {
            self.pending_damaged += 1;
            self.saw_nul |= memchr::memchr2(0, 1, text).is_some();
            return;
        };

        let summary = &mut self.summary;
        summary.damaged += self.pending_damaged;
        self.pending_damaged = 0;
        self.saw_nul = false;
        summary.valid_length = self.offset;

        let last = summary.last.map(|l| l.id);
        if last.is_some_and(|last| line.id <= last) {
            summary.disordered += 1;
        } else if let Some(last) = last.filter(|last| line.id > last + 1) {
            summary.gaps += 1;
            if summary.missing.len() < MAX_RECORDED_GAPS {
                summary.missing.push(ChangeRange { from: last + 1, to: line.id - 1 });
            }
        }

        let stamp = ChangeStamp { id: line.id, time: line.time };
        summary.first.get_or_insert(stamp);
        summary.last = Some(stamp);
        summary.lines += 1;
        if line.operation == "SETMETAID" {
            summary.meta_id =
                std::str::from_utf8(line.arguments).ok().and_then(|id| id.parse().ok());
        }
        self.hash_line(line.id, last, line.comparable_part(text));
    }

    /// Adds a line to the checksum of its block. A new block starts at a block boundary and
    /// wherever the change ids do not increase.
    fn hash_line(&mut self, id: u64, previous_id: Option<u64>, text: &[u8]) {
        let number = id / self.block_length;
        if self.open_block.as_ref().is_some_and(|open| {
            open.number != number || previous_id.is_some_and(|previous_id| id <= previous_id)
        }) {
            self.close_block();
        }
        if self.open_block.is_none() && self.summary.blocks.len() >= MAX_HASHED_BLOCKS {
            return;
        }

        let open = self.open_block.get_or_insert_with(|| OpenBlock {
            range: ChangeRange { from: id, to: id },
            number,
            lines: 0,
            hash: Sha256::new(),
        });
        open.range.to = id;
        open.lines += 1;
        open.hash.update(text);
        open.hash.update(b"\n");
    }

    /// Finalizes the checksum of the open block, if there is one, and adds it to the summary.
    fn close_block(&mut self) {
        if let Some(open) = self.open_block.take() {
            self.summary.blocks.push(BlockChecksum {
                range: open.range,
                lines: open.lines,
                sha256: finalize_to_hex(open.hash),
            });
        }
    }

    /// Closes the last block, classifies the tail of the file and returns the summary.
    fn finish(mut self) -> ChangelogSummary {
        self.close_block();
        self.summary.tail = match (self.pending_damaged, self.saw_nul) {
            (0, _) => ChangelogTail::Clean,
            (_, true) => ChangelogTail::Nul,
            _ => ChangelogTail::Torn,
        };
        self.summary
    }
}
