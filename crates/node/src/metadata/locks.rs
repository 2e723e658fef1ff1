//! Locks of writes that were under way. mfsmaster locks a chunk for 120 s (LOCKTIMEOUT) when a client begins to write, and keeps that in its
//! metadata. When it dies before its answer, the client does not know of the lock and is refused until it ends: writes hang for two minutes.
//! Whoever held a lock asks again anyway, because after a start every chunk gets a new version with its next write. So the locks are released
//! before the start, with the changes that mfsmaster itself would have written.

use std::collections::BTreeMap;
use std::fs::{self, File};
use std::io::{self, Seek, SeekFrom};
use std::path::{Path, PathBuf};

use moosefs::metadata::{Line, Lines, Stamp};

use super::append_changes;
use super::changes::{Changes, Log, last_change, logs};
use super::new_chunks::{self, New};
use crate::log;

const LOCKED_FOR: u64 = 120;
/// Most that is read of a changelog: more changes than two minutes have.
const READ: u64 = 64 << 20;

/// What was under way at the end of the changes.
#[derive(Debug, Default)]
pub struct Under {
    pub last: Option<Stamp>,
    /// Chunks that were locked and not unlocked, with the time of that.
    pub locked: BTreeMap<u64, u64>,
}

/// Writes that were under way before the change `next`, by the newest changelogs: the last change, and those of the chunks that were the first at
/// their place.
///
/// # Errors
/// Which changelog cannot be read.
pub fn find(data: &Path, next: u64) -> Result<(Under, Vec<New>), String> {
    let (mut under, mut creations) = (Under::default(), new_chunks::Creations::default());
    let ends = ends(data)?;
    let mut left = ends.iter().map(|(_, bytes)| bytes).sum();
    for (path, bytes) in ends.iter().rev() {
        read(path, *bytes, &mut left, &mut under, &mut creations).map_err(|e| format!("{}: {e}", path.display()))?;
    }
    match under.last.filter(|last| last.id + 1 == next) {
        Some(last) => under.locked.retain(|chunk, since| *chunk > 0 && *since + LOCKED_FOR >= last.time),
        None => under.locked.clear(),
    }
    let first = creations.first(&under.locked);
    Ok((under, first))
}

/// Appends the unlocks, and for chunks that are nowhere the rollbacks. Cut short by a power cut, they are cut off and written again.
///
/// # Errors
/// Which changelog cannot be read or written. The locks then expire by themselves.
pub fn release(data: &Path, base: &str, ask: &new_chunks::Ask, changes: &mut Changes) -> Result<(), String> {
    let (under, first) = find(data, changes.next)?;
    let Some(last) = under.last.filter(|_| !under.locked.is_empty()) else { return Ok(()) };
    let nowhere = if first.is_empty() {
        Vec::new()
    } else {
        ask(data, base, &changes.with_changes, &first).unwrap_or_else(|why| {
            log(&format!("metadata: writes were creating chunks, and it is not certain that no chunkserver has them ({why}): they stay"));
            Vec::new()
        })
    };
    let mut lines = Vec::new();
    for chunk in under.locked.keys() {
        let place = nowhere.iter().find(|new| new.chunk == *chunk);
        let change = place.map_or_else(|| format!("UNLOCK({chunk})"), |new| format!("ROLLBACK({},{},0,{chunk})", new.inode, new.index));
        lines.push((last.time, change));
    }
    append_changes(data, base, changes, &lines)?;
    log(&format!("metadata: {} writes were in progress: their locks are released", under.locked.len()));
    if !nowhere.is_empty() {
        log(&format!("metadata: {} of them had created a chunk that no chunkserver has: rolled back", nowhere.len()));
    }
    Ok(())
}

/// The newest changelogs, each with so many of its last bytes that they reach further back than a lock lasts. Newest first, and without a gap.
fn ends(data: &Path) -> Result<Vec<(PathBuf, u64)>, String> {
    let (logs, mut ends) = (logs(data), Vec::new());
    let last = logs.first().and_then(|log| last_change(&log.path)).map_or(0, |(_, time)| time);
    for Log { path, .. } in logs.into_iter().take(2) {
        let size = fs::metadata(&path).map_err(|e| format!("{}: {e}", path.display()))?.len();
        let begins = |bytes| Some(end_of(&path, bytes).ok()?.change().ok()??.time);
        let mut bytes = new_chunks::READ;
        while bytes < size.min(READ) && begins(bytes).is_none_or(|time| time + LOCKED_FOR >= last) {
            bytes *= 2;
        }
        ends.push((path, bytes.min(size)));
        if bytes < size {
            break;
        }
    }
    Ok(ends)
}

fn end_of(path: &Path, bytes: u64) -> io::Result<Lines<File>> {
    let mut file = File::open(path)?;
    file.seek(SeekFrom::End(-bytes.cast_signed()))?;
    Ok(Lines::new(file, bytes))
}

/// `left` counts the bytes of all changelogs that are still to be read: `creations` must miss no change behind the first that it hears.
fn read(path: &Path, bytes: u64, left: &mut u64, under: &mut Under, creations: &mut new_chunks::Creations) -> io::Result<()> {
    let mut lines = end_of(path, bytes)?;
    while let Some(taken) = lines.take()? {
        *left = left.saturating_sub(taken.bytes);
        let Some(line) = Line::read(&lines.line).filter(|_| taken.ended) else { continue };
        // Where changes are missing the chunk may be gone, and nothing starts after an UNLOCK of such a one.
        if under.last.is_none_or(|last| line.id != last.id + 1) {
            under.locked.clear();
            creations.forget();
        }
        under.last = Some(Stamp { id: line.id, time: line.time });
        let number = |text: Option<&[u8]>| std::str::from_utf8(text?).ok()?.parse::<u64>().ok();
        let mut words = line.arguments.split(|byte| *byte == b',');
        let result = || lines.line.rsplit(|byte| *byte == b')').next().and_then(|rest| rest.strip_prefix(b":"));
        let ends = match line.operation {
            "WRITE" | "TRUNC" => {
                under.locked.extend(number(result()).map(|chunk| (chunk, line.time)));
                None
            }
            "UNLOCK" | "CHUNKDEL" => number(words.next()),
            "ROLLBACK" => number(words.next_back()),
            _ => None,
        };
        ends.map(|chunk| under.locked.remove(&chunk));
        if *left < new_chunks::READ {
            let arguments = String::from_utf8_lossy(line.arguments);
            creations.hear(line.time, line.operation, &arguments, &String::from_utf8_lossy(result().unwrap_or_default()));
        }
    }
    Ok(())
}
