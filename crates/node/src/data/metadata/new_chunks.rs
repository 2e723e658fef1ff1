//! Finds new chunks that mfsmaster logged but no chunkserver has created. The entry point is
//! [`ChunkCreationTracker`].
//!
//! mfsmaster logs a new chunk, `WRITE(INODE,INDEX,1,…):CHUNK`, before it orders a chunkserver to
//! create it. If it dies in between, the file has a chunk that exists nowhere, and the client's
//! write fails with ENXIO after two minutes. mfsmaster's own answer to a chunk that could not be
//! created is ROLLBACK. The same change is written before a start, but only if the chunk was
//! certainly the first at its position, and certainly no chunkserver has it. Rolling back a chunk
//! that a client has written to would turn its data into zeros.

use std::collections::{BTreeMap, BTreeSet};
use std::fs::File;
use std::io::{Read, Seek, SeekFrom};
use std::net::Ipv4Addr;
use std::path::Path;
use std::time::{SystemTime, UNIX_EPOCH};

use moosefs::metadata::ChangelogReader;

use super::changes::may_reach_change;

/// How much of the end of the changelogs is searched for new chunks. It holds more changes than
/// these few minutes have.
pub const CREATION_SCAN_BYTES: u64 = 2 << 20;
/// Older writes are not considered, because witnesses can answer only for the last three minutes.
const MAX_AGE_SECONDS: u64 = 150;
const MAX_FUTURE_SECONDS: u64 = 30;
/// The operations that cannot put another chunk at a file's position without the tracker noticing.
const UNDERSTOOD_OPERATIONS: [&str; 19] = [
    "ACCESS",
    "ACQUIRE",
    "AMTIME",
    "ATTR",
    "CREATE",
    "EMPTYSUSTAINED",
    "EMPTYTRASH",
    "FLOCK",
    "IDLE",
    "LENGTH",
    "MOVE",
    "POSIXLOCK",
    "RELEASE",
    "ROLLBACK",
    "SESCONNECTED",
    "SESDISCONNECTED",
    "UNLINK",
    "UNLOCK",
    "WRITE",
];

/// A chunk that was the first one at its position (`index`) in a file.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct CreatedChunk {
    pub chunk: u64,
    pub inode: u64,
    pub index: u64,
}

/// A callback that returns those of the given chunks that no chunkserver has, or the reason why
/// that is not certain.
///
/// Its other arguments are the data directory, the name of the metadata file, and the numbers of
/// the changelogs after it.
pub type NonexistentChunkFinder<'a> =
    dyn Fn(&Path, &str, &[u32], &[CreatedChunk]) -> Result<Vec<CreatedChunk>, String> + 'a;

/// Tracks the files that were created within the last changes, and the chunk that each of them has
/// most recently got.
#[derive(Debug, Default)]
pub struct ChunkCreationTracker {
    created_inodes: BTreeSet<u64>,
    inodes_by_name: BTreeMap<(String, String), u64>,
    latest_chunks: BTreeMap<u64, CreatedChunk>,
    written_positions: BTreeSet<(u64, u64)>,
}

impl ChunkCreationTracker {
    /// Forgets all created files and their chunks, after a gap or an operation whose effect is
    /// unknown.
    pub fn forget_all_files(&mut self) {
        self.created_inodes.clear();
        self.latest_chunks.clear();
    }

    fn forget_file(&mut self, inode: u64) {
        self.created_inodes.remove(&inode);
        self.latest_chunks.remove(&inode);
    }

    /// Updates the tracker with the next change. `result` is the text after the change's arguments,
    /// such as an inode or a chunk ID.
    pub fn record_change(&mut self, time: u64, operation: &str, arguments: &str, result: &str) {
        if !UNDERSTOOD_OPERATIONS.contains(&operation) {
            return self.forget_all_files();
        }
        let fields: Vec<&str> = arguments.split(',').collect();
        let field = |at: usize| fields.get(at).copied().unwrap_or_default();
        let number = |text: &str| text.parse::<u64>().ok();
        let name = |at: usize| (field(at).to_owned(), field(at + 1).to_owned());
        match operation {
            "CREATE" => {
                if let Some(inode) = number(result) {
                    self.created_inodes.insert(inode);
                    self.inodes_by_name.insert(name(0), inode);
                }
            }
            "UNLINK" => {
                number(result).into_iter().for_each(|inode| self.forget_file(inode));
            }
            // Go by names: a file that has the new name is replaced, and MooseFS 4 logs no inode
            // when two files exchange their names.
            "MOVE" => {
                let both = [name(0), name(2)].map(|name| self.inodes_by_name.get(&name).copied());
                both.into_iter().flatten().for_each(|inode| self.forget_file(inode));
            }
            "LENGTH" => {
                number(field(0)).map(|inode| self.latest_chunks.remove(&inode));
            }
            "WRITE" => {
                let (Some(inode), Some(index)) = (number(field(0)), number(field(1))) else {
                    return;
                };
                self.latest_chunks.remove(&inode);
                let now =
                    SystemTime::now().duration_since(UNIX_EPOCH).map_or(0, |now| now.as_secs());
                let recent = time + MAX_AGE_SECONDS >= now && time <= now + MAX_FUTURE_SECONDS;
                if recent
                    && self.created_inodes.contains(&inode)
                    && !self.written_positions.contains(&(inode, index))
                    && let Some(chunk) = number(result)
                {
                    self.latest_chunks.insert(inode, CreatedChunk { chunk, inode, index });
                }
                self.written_positions.insert((inode, index));
            }
            _ => {}
        }
    }

    /// Returns the newly created chunks that are among the `locked` ones.
    pub fn still_locked_chunks(&self, locked: &BTreeMap<u64, u64>) -> Vec<CreatedChunk> {
        self.latest_chunks.values().filter(|new| locked.contains_key(&new.chunk)).cloned().collect()
    }
}

/// Returns the addresses of all chunkservers that mfsmaster knows: those in the metadata file
/// `base`, and those in the changelogs after it.
///
/// Fails if a file cannot be read, if no chunkserver is known, or if two share an address.
pub fn known_chunkserver_addresses(
    data: &Path,
    base: &str,
    changelog_numbers: &[u32],
) -> Result<BTreeSet<Ipv4Addr>, String> {
    let read_error = || format!("the chunkservers in {base} cannot be read");
    let version = super::base::read_base(data, base).ok_or_else(read_error)?.version;
    let mut servers = read_chunkservers_from_metadata(&data.join(base)).ok_or_else(read_error)?;
    for path in changelog_numbers
        .iter()
        .map(|number| data.join(format!("changelog.{number}.mfs")))
        .filter(|path| may_reach_change(path, version))
    {
        let mut lines =
            ChangelogReader::new(File::open(path).map_err(|e| e.to_string())?, u64::MAX);
        while let Some(line) = lines.next_change().map_err(|e| e.to_string())? {
            // CSDBOP(OPERATION,IP,PORT,ID)
            if line.operation == "CSDBOP" {
                let text = String::from_utf8_lossy(line.arguments);
                let mut fields =
                    text.split(',').skip(1).map(|field| field.parse::<u32>().unwrap_or(0));
                let ip = fields.next().unwrap_or(0);
                let port = fields.next().unwrap_or(0);
                servers.insert((Ipv4Addr::from(ip), u16::try_from(port).unwrap_or(0)));
            }
        }
    }

    let mut addresses = BTreeSet::new();
    if let Some((duplicate, _)) =
        servers.into_iter().find(|(address, _)| !addresses.insert(*address))
    {
        return Err(format!("there are two chunkservers at {duplicate}"));
    }
    if addresses.is_empty() { Err("no chunkserver is known".to_owned()) } else { Ok(addresses) }
}

/// Returns the address and port of each chunkserver in a metadata file, or `None` if it has no
/// readable section `CSDB 1.3`. That section has 4 bytes, and then 13 for each chunkserver.
fn read_chunkservers_from_metadata(path: &Path) -> Option<BTreeSet<(Ipv4Addr, u16)>> {
    let mut file = File::open(path).ok()?;
    let section = super::base::find_section(&file, b"CSDB")
        .ok()?
        .filter(|section| section.version == *b"1.3")?;
    let mut content = Vec::new();
    file.seek(SeekFrom::Start(section.offset)).ok()?;
    file.take(section.length.min(1 << 20)).read_to_end(&mut content).ok()?;

    let (records, _) = content.get(4..)?.as_chunks::<13>();
    let chunkservers = records.iter().map(|&[a, b, c, d, high, low, ..]| {
        (Ipv4Addr::new(a, b, c, d), u16::from_be_bytes([high, low]))
    });
    Some(chunkservers.collect())
}
