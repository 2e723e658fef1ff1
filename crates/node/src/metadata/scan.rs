//! Reads the changelogs that a start needs, and reports gaps and damage. It changes nothing.
//!
//! mfsmaster silently skips a changelog whose first or last line is damaged, and stops reading one at a damaged line (merger.c,
//! `merger_nextentry`). So every damaged byte in a needed changelog has to be found before it starts.

use std::fs::File;
use std::io;
use std::path::Path;

use moosefs::metadata::{Line, Lines, Range};

use super::changes::{Log, first_change_id, last_change, try_logs};
use super::sessions::SessionLog;

/// mfsmaster takes a line whose number is this far ahead of the previous one for garbage (`MAXIDHOLE`).
const MAX_ID_JUMP: u64 = 10_000;

/// The changelogs that follow one version of the metadata.
pub struct ChangelogScan {
    /// Oldest first.
    pub logs: Vec<ScannedLog>,
    /// The version after the last readable change.
    pub next: u64,
    pub sessions: SessionLog,
}

/// What one changelog contains.
pub struct ScannedLog {
    pub log: Log,
    /// The number of the last readable change.
    pub last_id: Option<u64>,
    /// Bytes at the beginning that mfsmaster cannot get past. They hold only changes that the metadata already contain.
    pub unusable_prefix: u64,
    pub breaks: Vec<SequenceBreak>,
    pub tail: DamagedTail,
}

/// Damaged bytes, missing changes, or both, in front of a change that the start needs.
pub struct SequenceBreak {
    pub at: u64,
    pub length: u64,
    pub missing: Option<Range>,
}

/// Everything behind the last readable change of a changelog. It is empty in an intact one.
#[derive(Default)]
pub struct DamagedTail {
    pub at: u64,
    pub length: u64,
    pub lines: u64,
    pub longest_line: u64,
    /// The beginning of the first damaged line, without its newline.
    pub first_line: Vec<u8>,
}

/// A readable line and its position.
#[derive(Clone, Copy)]
struct LineSpan {
    id: u64,
    begin: u64,
    end: u64,
}

/// Scans the changelogs from the one that contains change `version` on. Older ones are not opened.
pub fn scan_changelogs(data: &Path, version: u64) -> Result<ChangelogScan, String> {
    let mut needed = Vec::new();
    for log in try_logs(data).map_err(|e| format!("cannot read {}: {e}", data.display()))? {
        let is_oldest = first_change_id(&log.path).is_some_and(|first| first <= version);
        needed.push(log);
        if is_oldest {
            break;
        }
    }
    let mut scan = ChangelogScan { logs: Vec::new(), next: version, sessions: SessionLog::default() };
    for log in needed.into_iter().rev() {
        let mut scanned = ScannedLog { log, last_id: None, unusable_prefix: 0, breaks: Vec::new(), tail: DamagedTail::default() };
        let Log { number, path } = scanned.log.clone();
        match last_change(&path) {
            // A rotated changelog that ends before the metadata may have gigabytes, and nothing is replayed from it.
            Some((last, _)) if last < version && number > 0 => scanned.last_id = Some(last),
            _ => scan
                .read_log(&mut scanned, version)
                .map_err(|e| format!("cannot read {}: {e}: mfsctl restore-meta can take its changes from a metalogger", path.display()))?,
        }
        scan.logs.push(scanned);
    }
    Ok(scan)
}

impl ChangelogScan {
    fn read_log(&mut self, log: &mut ScannedLog, version: u64) -> io::Result<()> {
        let mut lines = Lines::new(File::open(&log.log.path)?, u64::MAX);
        let (mut end, mut tail) = (0, DamagedTail::default());
        // A line behind a gap counts only if the next one has a higher number. Otherwise a full volume has left the first digits of another
        // change in front of it.
        let mut unconfirmed: Option<LineSpan> = None;
        while let Some(taken) = lines.take()? {
            let begin = end;
            end += taken.bytes;
            let Some(line) = Line::read(&lines.line).filter(|_| taken.ended) else {
                if tail.lines == 0 {
                    tail.first_line.clone_from(&lines.line);
                }
                tail.lines += 1;
                tail.longest_line = tail.longest_line.max(taken.bytes);
                continue;
            };
            (tail.lines, tail.longest_line) = (0, 0);
            if let Some(earlier) = unconfirmed.take().filter(|earlier| earlier.id < line.id) {
                self.accept_line(log, earlier, version)?;
            }
            if line.id >= version {
                self.sessions.record(&line, &lines.line);
            }
            let span = LineSpan { id: line.id, begin, end };
            if line.id > self.next {
                unconfirmed = Some(span);
            } else {
                self.accept_line(log, span, version)?;
            }
        }
        if let Some(last) = unconfirmed {
            self.accept_line(log, last, version)?;
        }
        log.tail = DamagedTail { at: log.tail.at, length: end - log.tail.at, ..tail };
        Ok(())
    }

    /// Takes the next readable line. `log.tail.at` is the end of the previous one.
    fn accept_line(&mut self, log: &mut ScannedLog, line: LineSpan, version: u64) -> io::Result<()> {
        let (previous, previous_end) = (log.last_id.replace(line.id), std::mem::replace(&mut log.tail.at, line.end));
        if let Some(previous) = previous.filter(|previous| *previous >= version.max(line.id)) {
            return Err(io::Error::other(format!("change {} follows change {previous}", line.id)));
        }
        if line.id < version {
            let in_sequence = previous.is_none_or(|previous| previous < line.id && line.id - previous < MAX_ID_JUMP);
            if line.begin > previous_end || !in_sequence {
                log.unusable_prefix = line.begin;
            }
            return Ok(());
        }
        // mfsmaster refuses a gap in front of its first change, although the metadata contain what is missing.
        if previous.is_some_and(|previous| previous + 1 < version) {
            log.unusable_prefix = previous_end;
        }
        let missing = (line.id > self.next).then(|| Range { from: self.next, to: line.id - 1 });
        if missing.is_some() || line.begin > previous_end {
            log.breaks.push(SequenceBreak { at: previous_end, length: line.begin - previous_end, missing });
        }
        self.next = self.next.max(line.id + 1);
        Ok(())
    }
}
