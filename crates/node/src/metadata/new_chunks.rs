//! New chunks that are nowhere. mfsmaster writes down a new chunk, WRITE(INODE,INDEX,1,…):CHUNK, before it tells a chunkserver to create it. When it
//! dies in between, the file has a chunk that is nowhere, and the client's write ends with ENXIO after two minutes. mfsmaster's own answer to a
//! chunk that could not be created is ROLLBACK. It is written here too, but only where the chunk was surely the first at its place, and surely no
//! chunkserver has it: taken back after a client wrote to it, its data would be zeros.

use std::collections::{BTreeMap, BTreeSet};
use std::fs::File;
use std::io::{Read, Seek, SeekFrom};
use std::net::Ipv4Addr;
use std::path::Path;
use std::time::{SystemTime, UNIX_EPOCH};

use moosefs::metadata::Lines;

use super::changes::reaches;

/// Of the end of the changelogs: more changes than these minutes have.
pub const READ: u64 = 2 << 20;
/// Witnesses answer for the last three minutes.
const RECENT: u64 = 150;
const AHEAD: u64 = 30;
/// Changes that cannot give a file's place another chunk.
const KNOWN: [&str; 19] = [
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

/// A chunk that was the first at its place.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct New {
    pub chunk: u64,
    pub inode: u64,
    pub index: u64,
}

/// Which of these no chunkserver has; else why that is not certain. It gets the metadata's directory, its base, and the changelogs after it.
pub type Ask<'a> = dyn Fn(&Path, &str, &[u32], &[New]) -> Result<Vec<New>, String> + 'a;

/// Files that were created within the last changes, and their chunks.
#[derive(Debug, Default)]
pub struct Creations {
    created: BTreeSet<u64>,
    named: BTreeMap<(String, String), u64>,
    first: BTreeMap<u64, New>,
    written: BTreeSet<(u64, u64)>,
}

impl Creations {
    pub fn forget(&mut self) {
        self.created.clear();
        self.first.clear();
    }

    fn forget_file(&mut self, inode: u64) {
        self.created.remove(&inode);
        self.first.remove(&inode);
    }

    pub fn hear(&mut self, time: u64, operation: &str, arguments: &str, result: &str) {
        if !KNOWN.contains(&operation) {
            return self.forget();
        }
        let words: Vec<&str> = arguments.split(',').collect();
        let word = |at: usize| words.get(at).copied().unwrap_or_default();
        let number = |text: &str| text.parse::<u64>().ok();
        let name = |at: usize| (word(at).to_owned(), word(at + 1).to_owned());
        match operation {
            "CREATE" => {
                if let Some(inode) = number(result) {
                    self.created.insert(inode);
                    self.named.insert(name(0), inode);
                }
            }
            "UNLINK" => {
                number(result).into_iter().for_each(|inode| self.forget_file(inode));
            }
            // By names: what has the new one is replaced, and where both exchange theirs MooseFS 4 tells no inode.
            "MOVE" => {
                let both = [name(0), name(2)].map(|name| self.named.get(&name).copied());
                both.into_iter().flatten().for_each(|inode| self.forget_file(inode));
            }
            "LENGTH" => {
                number(word(0)).map(|inode| self.first.remove(&inode));
            }
            "WRITE" => {
                let (Some(inode), Some(index)) = (number(word(0)), number(word(1))) else { return };
                self.first.remove(&inode);
                let now = SystemTime::now().duration_since(UNIX_EPOCH).map_or(0, |now| now.as_secs());
                let recent = time + RECENT >= now && time <= now + AHEAD;
                if let Some(chunk) =
                    number(result).filter(|_| recent && self.created.contains(&inode) && !self.written.contains(&(inode, index)))
                {
                    self.first.insert(inode, New { chunk, inode, index });
                }
                self.written.insert((inode, index));
            }
            _ => {}
        }
    }

    /// Those that are locked still.
    pub fn first(&self, locked: &BTreeMap<u64, u64>) -> Vec<New> {
        self.first.values().filter(|new| locked.contains_key(&new.chunk)).cloned().collect()
    }
}

/// The addresses of all chunkservers that mfsmaster knows: those in the metadata it starts from, and those that came since.
pub fn chunkservers(data: &Path, base: &str, logs: &[u32]) -> Result<BTreeSet<Ipv4Addr>, String> {
    let unread = || format!("the chunkservers in {base} cannot be read");
    let version = super::base::read(data, base).ok_or_else(unread)?.version;
    let mut servers = in_metadata(&data.join(base)).ok_or_else(unread)?;
    for path in logs.iter().map(|number| data.join(format!("changelog.{number}.mfs"))).filter(|path| reaches(path, version)) {
        let mut lines = Lines::new(File::open(path).map_err(|e| e.to_string())?, u64::MAX);
        while let Some(line) = lines.change().map_err(|e| e.to_string())? {
            // CSDBOP(OPERATION,IP,PORT,ID)
            if line.operation == "CSDBOP" {
                let text = String::from_utf8_lossy(line.arguments);
                let mut words = text.split(',').skip(1).map(|word| word.parse::<u32>().unwrap_or(0));
                let (ip, port) = (words.next().unwrap_or(0), words.next().unwrap_or(0));
                servers.insert((Ipv4Addr::from(ip), u16::try_from(port).unwrap_or(0)));
            }
        }
    }
    let mut addresses = BTreeSet::new();
    if let Some((twice, _)) = servers.into_iter().find(|(address, _)| !addresses.insert(*address)) {
        return Err(format!("there are two chunkservers at {twice}"));
    }
    if addresses.is_empty() { Err("no chunkserver is known".to_owned()) } else { Ok(addresses) }
}

/// The section `CSDB 1.3` has 4 bytes, and 13 for each chunkserver.
fn in_metadata(path: &Path) -> Option<BTreeSet<(Ipv4Addr, u16)>> {
    let mut file = File::open(path).ok()?;
    let section = super::base::find_section(&file, b"CSDB").ok()?.filter(|section| section.version == *b"1.3")?;
    let mut content = Vec::new();
    file.seek(SeekFrom::Start(section.at)).ok()?;
    file.take(section.length.min(1 << 20)).read_to_end(&mut content).ok()?;
    content
        .get(4..)?
        .chunks_exact(13)
        .map(|one| match *one {
            [a, b, c, d, high, low, ..] => Some((Ipv4Addr::new(a, b, c, d), u16::from_be_bytes([high, low]))),
            _ => None,
        })
        .collect()
}
