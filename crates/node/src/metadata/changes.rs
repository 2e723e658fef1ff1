//! The changelogs of a master: which changes follow each other after a version of the metadata.

use std::fs::{self, File};
use std::io::{self, Read, Seek, SeekFrom};
use std::path::{Path, PathBuf};

use moosefs::metadata::{Kind, LINE_LIMIT, Line, Lines, Range};

use crate::readers::InterruptibleFile;

/// A changelog by its number: 0 is written now, each full hour makes it 1.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct Log {
    pub number: u32,
    pub path: PathBuf,
}

impl Log {
    /// The changelog that mfsmaster appends to. It need not exist.
    pub fn current(data: &Path) -> Self {
        Self { number: 0, path: data.join("changelog.0.mfs") }
    }

    pub fn name(&self) -> String {
        format!("changelog.{}.mfs", self.number)
    }
}

/// Changes without a gap.
#[derive(Debug, Clone, Default, PartialEq, Eq)]
pub struct Changes {
    /// The version after all of them.
    pub next: u64,
    /// The numbers of the changelogs with them, oldest first.
    pub with_changes: Vec<u32>,
}

impl Changes {
    /// Adds `changelog.0.mfs` to the list, for changes that are appended to it.
    pub fn include_current_log(&mut self) {
        if !self.with_changes.contains(&0) {
            self.with_changes.push(0);
        }
    }
}

#[derive(Debug, Clone, PartialEq, Eq)]
pub struct Gap {
    pub missing: Range,
    /// The changelog that goes on after them.
    pub before: u32,
}

/// Like [`try_logs`], but empty if the directory cannot be read. Only for callers to which no changelog is the cautious answer.
pub fn logs(data: &Path) -> Vec<Log> {
    try_logs(data).unwrap_or_default()
}

/// Lists the changelogs that are not known to be empty, newest first.
pub fn try_logs(data: &Path) -> io::Result<Vec<Log>> {
    let mut logs = Vec::new();
    for entry in fs::read_dir(data)? {
        let entry = entry?;
        if let Kind::Changelog(number) = Kind::of(&entry.file_name().to_string_lossy())
            && !entry.metadata().is_ok_and(|meta| meta.is_file() && meta.len() == 0)
        {
            logs.push(Log { number, path: entry.path() });
        }
    }
    logs.sort_by_key(|log| log.number);
    Ok(logs)
}

/// The last line of a file, with its newline if it has one, and where it begins.
pub fn last_line(path: &Path) -> io::Result<(u64, Vec<u8>)> {
    line_before(path, fs::metadata(path)?.len())
}

/// The number and the time of the change in the last line, if that is whole.
pub fn last_change(path: &Path) -> Option<(u64, u64)> {
    change(&last_line(path).ok()?.1)
}

fn change(line: &[u8]) -> Option<(u64, u64)> {
    Line::read(line.strip_suffix(b"\n")?).map(|line| (line.id, line.time))
}

fn line_before(path: &Path, size: u64) -> io::Result<(u64, Vec<u8>)> {
    let mut file = File::open(path)?;
    let mut reach = 4096;
    loop {
        let from = size.saturating_sub(reach);
        file.seek(SeekFrom::Start(from))?;
        let mut end = Vec::new();
        (&mut file).take(size - from).read_to_end(&mut end)?;
        let text = end.strip_suffix(b"\n").unwrap_or(&end);
        if let Some(newline) = text.iter().rposition(|byte| *byte == b'\n') {
            let line = end.split_off(newline + 1);
            return Ok((size - line.len() as u64, line));
        }
        if from == 0 || reach > LINE_LIMIT as u64 * 2 {
            return Ok((from, end));
        }
        reach *= 4;
    }
}

/// Whether a changelog may have that change or a later one. Numbers rise, so the last line shows it, or the one before an incomplete one: fifty
/// hours of changes are kept, gigabytes of them, and only the last are needed.
pub fn reaches(path: &Path, wanted: u64) -> bool {
    let last = last_line(path).ok().and_then(|(at, line)| change(&line).or_else(|| change(&line_before(path, at).ok()?.1)));
    last.is_none_or(|(last, _)| last >= wanted)
}

/// The number with which a changelog begins.
pub fn first_change_id(path: &Path) -> Option<u64> {
    let mut begin = Vec::new();
    File::open(path).ok()?.take(40).read_to_end(&mut begin).ok()?;
    std::str::from_utf8(begin.split(|byte| *byte == b':').next()?).ok()?.parse().ok()
}

/// What follows `version`. A damaged line counts as none.
///
/// # Errors
/// The first changes that are missing.
pub fn read(data: &Path, version: u64) -> Result<Changes, Gap> {
    // Until one begins at that version or before: what is in older ones is in the metadata.
    let mut needed = Vec::new();
    for log in logs(data) {
        let begins = first_change_id(&log.path);
        needed.push(log);
        if begins.is_some_and(|first| first <= version) {
            break;
        }
    }
    needed.reverse();
    let mut next = version;
    for log in needed.iter().filter(|log| reaches(&log.path, version)) {
        match follow(&log.path, next) {
            Ok(reached) => next = reached,
            Err(missing) => return Err(Gap { missing, before: log.number }),
        }
    }
    Ok(Changes { next, with_changes: needed.into_iter().map(|log| log.number).collect() })
}

fn follow(path: &Path, mut next: u64) -> Result<u64, Range> {
    let Ok(file) = InterruptibleFile::open(path) else { return Ok(next) };
    let mut lines = Lines::new(file, u64::MAX);
    // Numbers rise: one before a lower one has the beginning of another number in front.
    let mut ahead: Option<u64> = None;
    while let Ok(Some(line)) = lines.change() {
        if ahead.is_some_and(|ahead| line.id >= ahead) {
            break;
        }
        ahead = None;
        if line.id > next {
            ahead = Some(line.id);
        } else if line.id == next {
            next += 1;
        }
    }
    match ahead {
        Some(ahead) => Err(Range { from: next, to: ahead - 1 }),
        None => Ok(next),
    }
}
