//! Lists a master's changelogs, and finds the changes that follow a version of the metadata without
//! a gap. Start with [`try_list_changelogs`] and [`read_change_sequence`].

use std::fs::{self, File};
use std::io::{self, Read, Seek, SeekFrom};
use std::path::{Path, PathBuf};

use moosefs::metadata::{
    ChangeRange, ChangelogLine, ChangelogReader, MAX_LINE_LENGTH, MetadataFileKind,
};

use crate::host::readers::InterruptibleFile;

/// The search for a change begins this far before the end of a changelog.
const INITIAL_TAIL_BYTES: u64 = 32 << 10;

/// A master's changelog with its rotation number. Number 0 is being written, and becomes number 1
/// at each full hour.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct ChangelogFile {
    pub number: u32,
    pub path: PathBuf,
}

impl ChangelogFile {
    /// Returns the changelog that mfsmaster appends to. It need not exist.
    pub fn current(data: &Path) -> Self {
        Self { number: 0, path: data.join("changelog.0.mfs") }
    }

    pub fn file_name(&self) -> String {
        format!("changelog.{}.mfs", self.number)
    }
}

/// A sequence of changes without a gap, which follows a metadata file.
#[derive(Debug, Clone, Default, PartialEq, Eq)]
pub struct ChangeSequence {
    /// The ID of the next change, which is the version after the whole sequence.
    pub next_id: u64,
    /// The numbers of the changelogs that contain the sequence, oldest first.
    pub changelog_numbers: Vec<u32>,
}

impl ChangeSequence {
    /// Adds `changelog.0.mfs` to the list, for changes that are appended to it.
    pub fn include_current_log(&mut self) {
        if !self.changelog_numbers.contains(&0) {
            self.changelog_numbers.push(0);
        }
    }
}

/// A range of changes that is missing from the changelogs.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct ChangelogGap {
    pub missing: ChangeRange,
    /// The number of the changelog that continues after the gap.
    pub following_changelog: u32,
}

/// Like [`try_list_changelogs`], but returns none if the directory cannot be read. It is only for
/// callers to which that is the cautious answer.
pub fn list_changelogs(data: &Path) -> Vec<ChangelogFile> {
    try_list_changelogs(data).unwrap_or_default()
}

/// Lists the changelogs that are not known to be empty, newest first.
pub fn try_list_changelogs(data: &Path) -> io::Result<Vec<ChangelogFile>> {
    let mut logs = Vec::new();
    for entry in fs::read_dir(data)? {
        let entry = entry?;
        if let MetadataFileKind::Changelog(number) =
            MetadataFileKind::from_name(&entry.file_name().to_string_lossy())
            && !entry.metadata().is_ok_and(|meta| meta.is_file() && meta.len() == 0)
        {
            logs.push(ChangelogFile { number, path: entry.path() });
        }
    }
    logs.sort_by_key(|log| log.number);
    Ok(logs)
}

/// Reverses the rotation with which mfsmaster has begun a save that it did not finish.
///
/// Metaloggers and the warm standby can download only the last two changelogs, so those must reach
/// back to the last complete save. An interruption leaves a gap in the numbers, and the changelogs
/// in their order.
pub fn undo_rotation(data: &Path) -> io::Result<()> {
    let logs = try_list_changelogs(data)?;
    if logs.first().is_none_or(|newest| newest.number == 0) {
        return Ok(());
    }
    logs.iter().try_for_each(|log| {
        fs::rename(&log.path, data.join(format!("changelog.{}.mfs", log.number - 1)))
    })
}

/// Returns the offset and the content of the last line of a file, including its newline if it has
/// one.
pub fn read_last_line(path: &Path) -> io::Result<(u64, Vec<u8>)> {
    read_line_before(path, fs::metadata(path)?.len())
}

/// Returns the ID and the time of the change in a changelog's last line. Returns `None` if that
/// line is incomplete, damaged or unreadable.
pub fn read_last_change(path: &Path) -> Option<(u64, u64)> {
    parse_change_stamp(&read_last_line(path).ok()?.1)
}

/// Returns the ID and the time of a changelog line, or `None` if it is invalid or lacks its
/// newline.
fn parse_change_stamp(line: &[u8]) -> Option<(u64, u64)> {
    ChangelogLine::parse(line.strip_suffix(b"\n")?).map(|line| (line.id, line.time))
}

/// Returns the offset and the content of the line that ends at `end_offset`. Of a line that is far
/// longer than any valid one, only the end is returned.
fn read_line_before(path: &Path, end_offset: u64) -> io::Result<(u64, Vec<u8>)> {
    let mut file = File::open(path)?;
    let mut window = 4096;
    loop {
        let from = end_offset.saturating_sub(window);
        file.seek(SeekFrom::Start(from))?;
        let mut end = Vec::new();
        (&mut file).take(end_offset - from).read_to_end(&mut end)?;
        let text = end.strip_suffix(b"\n").unwrap_or(&end);
        if let Some(newline) = text.iter().rposition(|byte| *byte == b'\n') {
            let line = end.split_off(newline + 1);
            return Ok((end_offset - line.len() as u64, line));
        }
        if from == 0 || window > MAX_LINE_LENGTH as u64 * 2 {
            return Ok((from, end));
        }
        window *= 4;
    }
}

/// Returns whether a changelog may contain change `id` or a later one. The result is true if that
/// cannot be determined.
///
/// IDs ascend, so only the last line is read, or the line before an incomplete one. That matters
/// because fifty hours of changes are kept, gigabytes of them, and only the last are needed.
pub fn may_reach_change(path: &Path, id: u64) -> bool {
    let last = read_last_line(path).ok().and_then(|(at, line)| {
        parse_change_stamp(&line)
            .or_else(|| parse_change_stamp(&read_line_before(path, at).ok()?.1))
    });
    last.is_none_or(|(last, _)| last >= id)
}

/// Returns the ID with which a changelog begins, or `None` if the file is unreadable or begins with
/// anything else.
pub fn first_change_id(path: &Path) -> Option<u64> {
    let mut begin = Vec::new();
    File::open(path).ok()?.take(40).read_to_end(&mut begin).ok()?;
    std::str::from_utf8(begin.split(|byte| *byte == b':').next()?).ok()?.parse().ok()
}

/// Reads the changelogs in `data` and returns the sequence of changes that follows metadata of
/// `version`. Damaged lines are ignored.
///
/// # Errors
/// The first range of changes that is missing.
pub fn read_change_sequence(data: &Path, version: u64) -> Result<ChangeSequence, ChangelogGap> {
    // Go back to the first changelog that begins at that version or earlier. The metadata contain
    // the changes of older ones.
    let mut needed = Vec::new();
    for log in list_changelogs(data) {
        let begins = first_change_id(&log.path);
        needed.push(log);
        if begins.is_some_and(|first| first <= version) {
            break;
        }
    }

    needed.reverse();
    let mut next = version;
    for log in needed.iter().filter(|log| may_reach_change(&log.path, version)) {
        match follow_consecutive_changes(&log.path, next) {
            Ok(reached) => next = reached,
            Err(missing) => return Err(ChangelogGap { missing, following_changelog: log.number }),
        }
    }

    Ok(ChangeSequence {
        next_id: next,
        changelog_numbers: needed.into_iter().map(|log| log.number).collect(),
    })
}

/// Follows the consecutive changes in one changelog from ID `next` on, and returns the ID after the
/// last of them. The error is the first missing range. A read error counts as the end of the file.
fn follow_consecutive_changes(path: &Path, mut next: u64) -> Result<u64, ChangeRange> {
    let Ok(file) = InterruptibleFile::open(path) else { return Ok(next) };
    let mut lines = ChangelogReader::new(file, u64::MAX);
    // IDs ascend. So a line that is followed by a lower ID is no gap: the first digits of another
    // ID were left in front of its own.
    let mut ahead: Option<u64> = None;
    while let Ok(Some(line)) = lines.next_change() {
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
        Some(ahead) => Err(ChangeRange { from: next, to: ahead - 1 }),
        None => Ok(next),
    }
}

/// Calls `visit` for each complete line of a changelog from change `first_id` on. The time that it
/// takes depends on the number of those lines, and not on the size of the changelog.
pub fn for_each_change_from<E: From<io::Error>>(
    changelog: &mut (impl Read + Seek),
    first_id: u64,
    mut visit: impl FnMut(&ChangelogLine, &[u8]) -> Result<(), E>,
) -> Result<(), E> {
    let size = changelog.seek(SeekFrom::End(0))?;
    let mut tail = INITIAL_TAIL_BYTES;
    while tail < size {
        let mut lines = read_tail(changelog, size, tail)?;
        let reaches_back = lines.next_change()?.is_some_and(|line| line.id <= first_id);
        if reaches_back {
            break;
        }
        tail *= 2;
    }

    let mut lines = read_tail(changelog, size, tail.min(size))?;
    while let Some(extent) = lines.read_line()? {
        if let Some(line) = ChangelogLine::parse(&lines.line)
            && extent.has_newline
            && line.id >= first_id
        {
            visit(&line, &lines.line)?;
        }
    }
    Ok(())
}

/// Returns a reader for the lines that begin in the last `tail` bytes of a changelog of `size`
/// bytes.
fn read_tail<F: Read + Seek>(
    changelog: &mut F,
    size: u64,
    tail: u64,
) -> io::Result<ChangelogReader<&mut F>> {
    changelog.seek(SeekFrom::Start(size - tail))?;
    let mut lines = ChangelogReader::new(changelog, tail);
    if tail < size {
        // The rest of a line may look like a whole one with a lower ID.
        lines.read_line()?;
    }
    Ok(lines)
}

#[cfg(test)]
mod tests {
    use std::io::Cursor;

    use super::*;

    #[test]
    fn a_changelog_is_read_from_any_change_on() {
        let text: String = (1..20_000)
            .map(|id| format!("{id}: {}|ACCESS({id})\n", 1_800_000_000 + id))
            .chain(["20000: 1|ACCESS(1)".to_owned()])
            .collect();
        for first in (0..21_000).step_by(617) {
            let mut ids = Vec::new();
            let collect = |line: &ChangelogLine, _: &[u8]| -> io::Result<()> {
                ids.push(line.id);
                Ok(())
            };
            for_each_change_from(&mut Cursor::new(&text), first, collect).unwrap();
            assert_eq!(ids, Vec::from_iter(first.max(1)..20_000));
        }
    }
}
