//! Looks up chunks, files and chunkservers in a metadata file. The main type is [`SavedMetadata`].
//!
//! The file has no index, so a lookup reads a section up to the last record that it needs. A
//! section in an unknown format is an error.

use std::collections::{BTreeMap, BTreeSet};
use std::fs::File;
use std::io::{self, BufReader, Read, Seek, SeekFrom};
use std::net::{Ipv4Addr, SocketAddrV4};
use std::path::Path;

use super::Position;
use crate::data::metadata::base::{BaseMetadata, MetadataSection, find_section};

/// A directory's inode, and a name in it as the changelog spells it.
pub type EntryName = (u64, Vec<u8>);

/// MooseFS 4 keeps flags in the highest bits of a chunk's version.
pub const VERSION_MASK: u32 = 0x3FFF_FFFF;
const BUFFER_BYTES: usize = 256 << 10;

/// A file, also one in the trash or one that is merely kept open.
#[derive(Debug, Default)]
pub struct SavedFile {
    /// The chunk at each index that was asked for, or 0 for none.
    pub chunks: BTreeMap<u64, u64>,
    pub names: BTreeSet<EntryName>,
}

/// An open metadata file.
pub struct SavedMetadata {
    file: File,
    name: String,
    pub version: u64,
    /// Whether it is that of a new file system, which has no sections.
    is_fresh: bool,
}

/// Reads the big-endian numbers of a section.
struct SectionReader<'a> {
    source: BufReader<&'a File>,
    section: MetadataSection,
}

impl SectionReader<'_> {
    /// Reads a number of `BYTES` bytes.
    fn number<const BYTES: usize>(&mut self) -> io::Result<u64> {
        let mut bytes = [0; 8];
        self.source.read_exact(&mut bytes[8 - BYTES..])?;
        Ok(u64::from_be_bytes(bytes))
    }

    fn skip(&mut self, bytes: u64) -> io::Result<()> {
        self.source.seek_relative(bytes.cast_signed())
    }
}

impl SavedMetadata {
    pub fn open(data: &Path, base: &BaseMetadata) -> Result<Self, String> {
        let BaseMetadata { name, version, is_fresh, .. } = base.clone();
        let file = File::open(data.join(&name)).map_err(|e| format!("cannot read {name}: {e}"))?;
        Ok(Self { file, name, version, is_fresh })
    }

    /// Calls `read` with the section `name`, which must have one of the `formats`. `subject` names
    /// its content in an error. A new file system gives the default.
    fn read_section<T: Default>(
        &self,
        subject: &str,
        name: &[u8; 4],
        formats: &[&[u8; 3]],
        read: impl FnOnce(&mut SectionReader) -> io::Result<T>,
    ) -> Result<T, String> {
        if self.is_fresh {
            return Ok(T::default());
        }

        let result = find_section(&self.file, name).and_then(|section| {
            let section = section
                .filter(|section| formats.contains(&&section.version))
                .ok_or_else(|| io::Error::other("their format is unknown"))?;
            let mut source = BufReader::with_capacity(BUFFER_BYTES, &self.file);
            source.seek(SeekFrom::Start(section.offset))?;
            read(&mut SectionReader { source, section })
        });
        result.map_err(|e| format!("the {subject} in {} cannot be read: {e}", self.name))
    }

    fn read_chunk_table<T: Default>(
        &self,
        read: impl FnOnce(&mut SectionReader) -> io::Result<T>,
    ) -> Result<T, String> {
        self.read_section("chunks", b"CHNK", &[b"1.1", b"1.2"], read)
    }

    pub fn chunk_table_bytes(&self) -> Result<u64, String> {
        self.read_chunk_table(|table| Ok(table.section.length))
    }

    /// Returns the ID that the next new chunk gets.
    pub fn read_next_chunk(&self) -> Result<u64, String> {
        self.read_chunk_table(|table| table.number::<8>())
    }

    /// Returns the version of each of `chunks` that exists.
    pub fn read_versions(&self, chunks: &BTreeSet<u64>) -> Result<BTreeMap<u64, u32>, String> {
        self.read_chunk_table(|table| {
            let mut versions = BTreeMap::new();
            table.skip(8)?;
            while versions.len() < chunks.len() {
                let chunk = table.number::<8>()?;
                if chunk == 0 {
                    break;
                }
                let version = table.number::<4>()? as u32;
                if chunks.contains(&chunk) {
                    versions.insert(chunk, version & VERSION_MASK);
                }

                // The time of its lock and its flags follow. MooseFS 4 adds its reference count for
                // each storage class, and keeps the ninth bit of their number among the flags.
                table.skip(4)?;
                let flags = table.number::<1>()?;
                if table.section.version == *b"1.2" {
                    let classes = (flags & 0x80) << 1 | table.number::<1>()?;
                    table.skip(4 * classes + u64::from(classes > 1))?;
                }
            }
            Ok(versions)
        })
    }

    /// Returns the address and the ID of each chunkserver.
    pub fn read_chunkservers(&self) -> Result<BTreeMap<SocketAddrV4, u64>, String> {
        self.read_section("chunkservers", b"CSDB", &[b"1.3"], |table| {
            let mut servers = BTreeMap::new();
            for _ in 0..table.number::<4>()? {
                let ip = Ipv4Addr::from(table.number::<4>()? as u32);
                let address = SocketAddrV4::new(ip, table.number::<2>()? as u16);
                servers.insert(address, table.number::<2>()?);
                // Its maintenance mode, and the end of that.
                table.skip(5)?;
            }
            Ok(servers)
        })
    }

    /// Returns the files of `positions` that exist, by their inode.
    pub fn read_files(
        &self,
        positions: &BTreeSet<Position>,
    ) -> Result<BTreeMap<u64, SavedFile>, String> {
        let mut wanted = BTreeMap::<u64, Vec<u64>>::new();
        for Position { inode, index } in positions {
            wanted.entry(*inode).or_default().push(*index);
        }

        let mut files =
            self.read_section("files", b"NODE", &[b"1.4"], |table| read_nodes(table, wanted))?;
        if !files.is_empty() {
            self.read_section("names", b"EDGE", &[b"1.1"], |table| read_names(table, &mut files))?;
        }
        Ok(files)
    }
}

/// Reads the table of inodes, and returns the `wanted` files with the chunks at their indices, which
/// must ascend.
fn read_nodes(
    table: &mut SectionReader,
    mut wanted: BTreeMap<u64, Vec<u64>>,
) -> io::Result<BTreeMap<u64, SavedFile>> {
    const END: u64 = 0;
    const FILE: u64 = 1;
    const DIRECTORY: u64 = 2;
    const SYMLINK: u64 = 3;
    const FIFO: u64 = 4;
    const BLOCK_DEVICE: u64 = 5;
    const CHARACTER_DEVICE: u64 = 6;
    const SOCKET: u64 = 7;
    const TRASHED: u64 = 8;
    const SUSTAINED: u64 = 9;
    /// The storage class, flags, mode, owners and times.
    const ATTRIBUTE_BYTES: u64 = 27;

    let mut files = BTreeMap::new();
    table.skip(8)?;
    while !wanted.is_empty() {
        let kind = table.number::<1>()?;
        if kind == END {
            break;
        }
        let inode = table.number::<4>()?;
        table.skip(ATTRIBUTE_BYTES)?;

        let rest = match kind {
            DIRECTORY | FIFO | SOCKET => 0,
            BLOCK_DEVICE | CHARACTER_DEVICE => 4,
            SYMLINK => table.number::<4>()?,
            FILE | TRASHED | SUSTAINED => {
                // The length precedes the number of chunks.
                table.skip(8)?;
                let count = table.number::<4>()?;
                let mut passed = 0;
                for index in wanted.remove(&inode).unwrap_or_default() {
                    let mut chunk = 0;
                    if index < count {
                        table.skip(8 * (index - passed))?;
                        chunk = table.number::<8>()?;
                        passed = index + 1;
                    }
                    let file: &mut SavedFile = files.entry(inode).or_default();
                    file.chunks.insert(index, chunk);
                }
                8 * (count - passed)
            }
            _ => return Err(io::Error::other(format!("inode {inode} has the type {kind}"))),
        };
        table.skip(rest)?;
    }
    Ok(files)
}

/// Reads the table of directory entries, and adds their names to `files`.
fn read_names(table: &mut SectionReader, files: &mut BTreeMap<u64, SavedFile>) -> io::Result<()> {
    table.skip(8)?;
    loop {
        let (parent, inode) = (table.number::<4>()?, table.number::<4>()?);
        if inode == 0 {
            return Ok(());
        }
        // The entry's ID precedes the length of its name.
        table.skip(8)?;
        let length = table.number::<2>()?;

        // An entry without a parent is in the trash, or kept open.
        match files.get_mut(&inode) {
            Some(file) if parent != 0 => {
                let mut name = vec![0; length as usize];
                table.source.read_exact(&mut name)?;
                file.names.insert((parent, escape_name(&name)));
            }
            _ => table.skip(length)?,
        }
    }
}

/// Returns `name` as a changelog spells it.
fn escape_name(name: &[u8]) -> Vec<u8> {
    let escape = |byte: &u8| match byte {
        ..32 | 127.. | b',' | b'%' | b'(' | b')' => format!("%{byte:02X}").into_bytes(),
        _ => vec![*byte],
    };
    name.iter().flat_map(escape).collect()
}
