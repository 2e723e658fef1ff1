//! Releases the chunk locks of writes that were in progress when mfsmaster died. The entry point is
//! [`release_write_locks`].
//!
//! mfsmaster locks a chunk for 120 s (`LOCKTIMEOUT`) when a client begins to write, and keeps that
//! lock in its metadata. If it dies before it has answered, the client does not know of the lock
//! and is refused until it expires, so writes hang for two minutes. A client that held a lock asks
//! again anyway, because after a start every chunk gets a new version with its next write. So the
//! locks are released before the start, with the changes that mfsmaster itself would have written.

use std::collections::{BTreeMap, BTreeSet};
use std::fs::{self, File};
use std::io::{self, Seek, SeekFrom};
use std::path::{Path, PathBuf};

use moosefs::metadata::{ChangeStamp, ChangelogLine, ChangelogReader};

use super::append_changes;
use super::base::BaseMetadata;
use super::changes::{ChangeSequence, ChangelogFile, list_changelogs, read_last_change};
use super::chunk_operations::postponed::{read_postponed, store_postponed};
use super::chunk_operations::{
    self, OperationCheck, OperationVerdict, Position, ReplicaFinder, WritesInProgress,
};
use crate::log_message;

const LOCK_TIMEOUT_SECONDS: u64 = 120;
/// The least that is read from one changelog.
const MIN_READ_BYTES: u64 = 2 << 20;
/// The most that is read from one changelog. It holds more changes than two minutes can produce.
const MAX_READ_BYTES: u64 = 64 << 20;

/// Reads the ends of the newest changelogs, and returns the writes that were in progress before
/// change `next`.
///
/// No chunk counts as locked unless the changelogs end directly before `next`.
///
/// # Errors
/// Which changelog cannot be read.
pub fn find_writes_in_progress(data: &Path, next: u64) -> Result<WritesInProgress, String> {
    let mut writes = scan_changelogs(data)?;
    match writes.last_change.filter(|last| last.id + 1 == next) {
        Some(last) => writes
            .locked_chunks
            .retain(|chunk, since| *chunk > 0 && *since + LOCK_TIMEOUT_SECONDS >= last.time),
        None => writes.locked_chunks.clear(),
    }

    writes.operations.retain(|chunk, _| writes.locked_chunks.contains_key(chunk));
    Ok(writes)
}

/// Returns the chunks whose locks last beyond the Unix time `at`, each with the time of its lock,
/// according to the changelogs of a running mfsmaster.
///
/// # Errors
/// Which changelog cannot be read.
pub fn list_chunks_locked_at(data: &Path, at: u64) -> Result<BTreeMap<u64, u64>, String> {
    let mut writes = scan_changelogs(data)?;
    writes.locked_chunks.retain(|chunk, since| *chunk > 0 && *since + LOCK_TIMEOUT_SECONDS > at);
    Ok(writes.locked_chunks)
}

/// Collects the writes at the ends of the newest changelogs.
fn scan_changelogs(data: &Path) -> Result<WritesInProgress, String> {
    let mut writes = WritesInProgress::default();
    for (path, bytes) in select_changelog_tails(data)?.iter().rev() {
        scan_changelog_tail(path, *bytes, &mut writes)
            .map_err(|e| format!("{}: {e}", path.display()))?;
    }
    Ok(writes)
}

/// Appends the changes that undo the operations which no chunkserver has performed, and an UNLOCK
/// for each other write that was in progress. `postponed_file` keeps the operations for which a
/// chunkserver's answer is missing.
///
/// If a power cut interrupts the append, the next start cuts off the torn line and writes the rest
/// again.
///
/// # Errors
/// Which changelog cannot be read or written. The locks then expire by themselves.
pub fn release_write_locks(
    data: &Path,
    base: &BaseMetadata,
    postponed_file: &Path,
    finder: &dyn ReplicaFinder,
    changes: &mut ChangeSequence,
) -> Result<(), String> {
    let writes = find_writes_in_progress(data, changes.next_id)?;
    let time = writes.last_change.map_or(0, |last| last.time);

    let check = OperationCheck { data, base, next_id: changes.next_id, writes: &writes, finder };
    let verdict = read_postponed(postponed_file, data)
        .map_err(|e| format!("cannot read {}: {e}", postponed_file.display()))
        .and_then(|mut postponed| {
            // A chunk that was locked again has had another operation.
            postponed.retain(|earlier| !writes.locked_chunks.contains_key(&earlier.result.0));
            check.run(&postponed)
        })
        .inspect_err(|reason| chunk_operations::log_uncertainty(reason));
    let has_verdict = verdict.is_ok();
    let OperationVerdict { to_undo, mut undecided } = verdict.unwrap_or_default();

    let mut lines = Vec::from_iter(to_undo.iter().map(|undone| (time, undone.undoing_change())));
    let rolled_back = to_undo.iter().filter(|undone| undone.position.is_some());
    let rolled_back = BTreeSet::from_iter(rolled_back.map(|undone| undone.result.0));
    for chunk in writes.locked_chunks.keys().filter(|chunk| !rolled_back.contains(chunk)) {
        // A later start tells this UNLOCK from the end of the write by its ID and time.
        let unlock = ChangeStamp { id: changes.next_id + lines.len() as u64, time };
        let own = undecided.iter_mut().filter(|operation| operation.result.0 == *chunk);
        own.for_each(|operation| operation.change = unlock);
        lines.push((time, format!("UNLOCK({chunk})")));
    }
    if !lines.is_empty() {
        append_changes(data, &base.name, changes, &lines)?;
    }

    if !writes.locked_chunks.is_empty() {
        log_message(&format!(
            "metadata: {} writes were in progress: their locks are released",
            writes.locked_chunks.len()
        ));
    }
    if !to_undo.is_empty() {
        log_message(&format!(
            "metadata: {} chunk operations had reached no chunkserver: undone",
            to_undo.len()
        ));
    }
    if has_verdict && let Err(error) = store_postponed(postponed_file, &undecided) {
        log_message(&format!("metadata: cannot update {}: {error}", postponed_file.display()));
    }
    Ok(())
}

/// Returns the newest changelogs, each with the number of its last bytes to read so that they reach
/// back further than a lock lasts. They are ordered newest first, and have no gap between them.
fn select_changelog_tails(data: &Path) -> Result<Vec<(PathBuf, u64)>, String> {
    let logs = list_changelogs(data);
    let mut tails = Vec::new();
    let last = logs.first().and_then(|log| read_last_change(&log.path)).map_or(0, |(_, time)| time);
    for ChangelogFile { path, .. } in logs.into_iter().take(2) {
        let size = fs::metadata(&path).map_err(|e| format!("{}: {e}", path.display()))?.len();
        let first_time =
            |bytes| Some(open_changelog_tail(&path, bytes).ok()?.next_change().ok()??.time);
        let mut bytes = MIN_READ_BYTES;
        while bytes < size.min(MAX_READ_BYTES)
            && first_time(bytes).is_none_or(|time| time + LOCK_TIMEOUT_SECONDS >= last)
        {
            bytes *= 2;
        }
        tails.push((path, bytes.min(size)));
        if bytes < size {
            break;
        }
    }
    Ok(tails)
}

/// Opens the last `bytes` bytes of a changelog for reading line by line.
fn open_changelog_tail(path: &Path, bytes: u64) -> io::Result<ChangelogReader<File>> {
    let mut file = File::open(path)?;
    file.seek(SeekFrom::End(-bytes.cast_signed()))?;
    Ok(ChangelogReader::new(file, bytes))
}

/// Reads the last `bytes` bytes of a changelog, and updates `writes` with its changes.
fn scan_changelog_tail(path: &Path, bytes: u64, writes: &mut WritesInProgress) -> io::Result<()> {
    let mut lines = open_changelog_tail(path, bytes)?;
    while let Some(taken) = lines.read_line()? {
        if !taken.has_newline {
            continue;
        }
        let Some(line) = ChangelogLine::parse(&lines.line) else { continue };

        // After a gap a locked chunk may be gone, and mfsmaster does not start after an UNLOCK of a
        // chunk that is gone.
        if writes.last_change.is_none_or(|last| line.id != last.id + 1) {
            *writes = WritesInProgress { first_id: line.id, ..WritesInProgress::default() };
        }
        writes.last_change = Some(ChangeStamp { id: line.id, time: line.time });

        let number = |text: Option<&[u8]>| std::str::from_utf8(text?).ok()?.parse::<u64>().ok();
        let field = |at: usize| number(line.arguments.split(|byte| *byte == b',').nth(at));
        match line.operation {
            "WRITE" | "TRUNC" => {
                let result = lines.line.rsplit(|byte| *byte == b')').next();
                let chunk = number(result.and_then(|rest| rest.strip_prefix(b":")));
                let Some(chunk) = chunk else { continue };
                writes.locked_chunks.insert(chunk, line.time);

                // The third argument of a WRITE says whether the chunkservers get an order.
                if field(2) != Some(0) {
                    let position = field(0).zip(field(1));
                    let position = position.map(|(inode, index)| Position { inode, index });
                    writes.operations.insert(chunk, position);
                }
            }
            "SETVERSION" | "INCVERSION" => {
                if let Some(chunk) = field(0).filter(|id| writes.locked_chunks.contains_key(id)) {
                    writes.operations.entry(chunk).or_default();
                }
            }
            "UNLOCK" | "CHUNKDEL" | "ROLLBACK" => {
                if let Some(chunk) = field(if line.operation == "ROLLBACK" { 3 } else { 0 }) {
                    writes.locked_chunks.remove(&chunk);
                    writes.operations.remove(&chunk);
                }
            }
            _ => {}
        }
    }
    Ok(())
}
