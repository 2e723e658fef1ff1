//! Defines the format of a record and the files in which records are stored. Start with
//! [`encode_record`].

use std::path::{Path, PathBuf};
use std::time::{SystemTime, UNIX_EPOCH};

/// The size of a record, including its newline.
pub const RECORD_BYTES: u64 = 64;
/// The number of records after which a new file is started, so that files and chunks are created
/// all the time.
pub const RECORDS_PER_FILE: u64 = 200;
/// The thread number of the first load writer. These threads create, rename and delete files with
/// almost no pause.
pub const FIRST_LOAD_WRITER: usize = 100;
/// A load writer puts a record into one of this many files. More chunks would overload the lab's
/// chunkservers instead of its master.
const LOAD_FILES_PER_RECORD: u64 = 67;

/// Returns the milliseconds since 1970.
pub fn now_ms() -> u64 {
    SystemTime::now()
        .duration_since(UNIX_EPOCH)
        .map_or(0, |d| u64::try_from(d.as_millis()).unwrap_or(0))
}

/// Computes the 64-bit FNV-1a hash.
fn fnv1a_hash(bytes: &[u8]) -> u64 {
    bytes.iter().fold(0xcbf2_9ce4_8422_2325, |hash, byte| {
        (hash ^ u64::from(*byte)).wrapping_mul(0x0100_0000_01b3)
    })
}

/// Builds the fixed-size, checksummed record with the number `id` of a thread.
pub fn encode_record(thread: usize, id: u64, time: u64) -> Vec<u8> {
    let head = format!("r {thread:03} {id:010} {time:015}");
    let mut line = format!("{head} {:016x}", fnv1a_hash(head.as_bytes())).into_bytes();
    line.resize(usize::try_from(RECORD_BYTES).unwrap_or(64) - 1, b'.');
    line.push(b'\n');
    line
}

/// Returns the thread and the number of a record, or `None` if the record is damaged.
pub fn decode_record(line: &[u8]) -> Option<(usize, u64)> {
    let text = std::str::from_utf8(line).ok()?.strip_suffix('\n')?.trim_end_matches('.');
    let (head, checksum) = text.rsplit_once(' ')?;
    if line.len() as u64 != RECORD_BYTES
        || u64::from_str_radix(checksum, 16).ok()? != fnv1a_hash(head.as_bytes())
    {
        return None;
    }
    let mut fields = head.strip_prefix("r ")?.split(' ');
    Some((fields.next()?.parse().ok()?, fields.next()?.parse().ok()?))
}

/// Returns the file that holds a record and the record's offset in it.
pub fn record_location(dir: &Path, thread: usize, id: u64) -> (PathBuf, u64) {
    (dir.join(format!("t{thread}.{}", id / RECORDS_PER_FILE)), id % RECORDS_PER_FILE * RECORD_BYTES)
}

/// Returns the paths of a file of the metadata workload before and after its rename. Every fourth
/// file is deleted afterwards.
pub fn paths_before_and_after_rename(dir: &Path, thread: usize, id: u64) -> (PathBuf, PathBuf) {
    if thread >= FIRST_LOAD_WRITER {
        let own = load_directory(dir, thread);
        return (own.join(format!("{id}.new")), own.join(format!("{id}.kept")));
    }
    (dir.join(format!("new/{thread}.{id}")), dir.join(format!("kept/{}/{thread}.{id}", id % 8)))
}

/// Returns whether the metadata workload deletes the file with this number in the end.
pub fn is_deleted_after_rename(id: u64) -> bool {
    id.is_multiple_of(4)
}

/// Returns the directory of a load writer. In a shared one, the client's kernel would let only one
/// of them work at a time.
pub fn load_directory(dir: &Path, thread: usize) -> PathBuf {
    dir.join(format!("load.{thread}"))
}

/// Returns whether a file of the metadata workload holds a record. The others are empty.
pub fn has_record(thread: usize, id: u64) -> bool {
    thread < FIRST_LOAD_WRITER || (id + thread as u64).is_multiple_of(LOAD_FILES_PER_RECORD)
}
