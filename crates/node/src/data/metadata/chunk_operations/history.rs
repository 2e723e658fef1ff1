//! Follows some chunks and their files through the changelogs. The main type is [`ChunkHistory`].
//!
//! A WRITE or TRUNC names its chunk, but neither its version nor the chunk that it replaces. Both
//! follow from the earlier changes and the saved metadata. Whatever does not follow stays unknown.

use std::collections::{BTreeMap, BTreeSet};
use std::fs::File;
use std::io;
use std::net::{Ipv4Addr, SocketAddrV4};
use std::path::Path;

use moosefs::metadata::{ChangeStamp, ChangelogLine};

use super::saved::{EntryName, SavedFile, SavedMetadata, VERSION_MASK};
use super::{ChunkOperation, Position, Replica, WritesInProgress};
use crate::data::metadata::changes::{first_change_id, for_each_change_from, try_list_changelogs};

const CHUNK_BYTES: u64 = 1 << 26;
/// The seconds after which a free inode is used again, in releases that do not log them.
const DEFAULT_INODE_REUSE_DELAY: u64 = 86_400;
/// The flags with which a SNAPSHOT removes files: it overwrites them, or deletes a snapshot.
const SNAPSHOT_REMOVES: u64 = 0x01 | 0x80;

/// The version of a chunk, as far as the changes determine it.
#[derive(Debug, Clone, Copy, Default, PartialEq, Eq)]
pub enum Version {
    #[default]
    Unknown,
    /// This much above its version in the saved metadata.
    AboveSaved(u32),
    Known(u32),
}

impl Version {
    /// Returns the version, given the chunk's version in the saved metadata.
    pub fn resolve(self, saved: Option<&u32>) -> Option<u32> {
        match self {
            Self::Unknown => None,
            Self::AboveSaved(raises) => Some(saved? + raises),
            Self::Known(version) => Some(version),
        }
    }

    fn raised(self) -> Self {
        match self {
            Self::Unknown => Self::Unknown,
            Self::AboveSaved(raises) => Self::AboveSaved(raises + 1),
            Self::Known(version) => Self::Known(version + 1),
        }
    }
}

/// A change after which mfsmaster sends an order to the chunkservers.
#[derive(Debug, Clone, Copy)]
pub struct LoggedOperation {
    pub change: ChangeStamp,
    pub chunk: u64,
    /// The chunk's version before the change, which is 0 for a new chunk.
    pub before: Version,
    pub after: Version,
    /// Where it put a new chunk. `None` if it only set a version.
    pub position: Option<Position>,
    /// The chunk that was at that position, or 0 for none. `None` if it is unknown.
    replaced: Option<u64>,
}

impl LoggedOperation {
    pub(super) fn with_replicas(
        &self,
        result: Replica,
        predecessor: Option<Replica>,
    ) -> ChunkOperation {
        ChunkOperation { change: self.change, result, predecessor, position: self.position }
    }
}

#[derive(Debug, Default)]
struct ChunkState {
    version: Version,
    last_change: Option<ChangeStamp>,
    /// The last change, if it was an operation.
    operation: Option<LoggedOperation>,
}

#[derive(Debug, Default)]
struct FileState {
    /// The chunk at each index that is followed: 0 for none, or `None` if it is unknown.
    chunks: BTreeMap<u64, Option<u64>>,
    /// Every name that it may have. `None` if they are unknown.
    names: Option<BTreeSet<EntryName>>,
    /// Whether it is certainly neither in the trash nor merely kept open.
    is_linked: bool,
    /// The time since which it may be gone. mfsmaster does not start after a ROLLBACK in a file
    /// that is gone.
    doubted_since: Option<u64>,
    /// Whether its inode may be free, so that a SNAPSHOT can use it without naming it.
    may_be_free: bool,
    /// Whether the changes include its creation, and it has kept that name.
    is_new: bool,
    /// The ID of its last LENGTH.
    resized_by: u64,
}

impl FileState {
    /// Returns the state of a file of which nothing is known, with the same indices.
    fn unknown(&self) -> Self {
        let chunks = self.chunks.keys().map(|index| (*index, None)).collect();
        Self { chunks, doubted_since: Some(0), ..Self::default() }
    }

    /// Sets the chunk at all indices from `first_index` on.
    fn set_chunks_from(&mut self, first_index: u64, chunk: Option<u64>) {
        self.chunks.range_mut(first_index..).for_each(|(_, slot)| *slot = chunk);
    }

    /// Notes that the file may have lost its last name at `time`.
    fn doubt(&mut self, time: u64) {
        self.is_linked = false;
        self.is_new = false;
        self.doubted_since.get_or_insert(time);
    }
}

/// The arguments and the result of a change.
struct Fields<'a> {
    arguments: &'a [u8],
    /// The whole line.
    text: &'a [u8],
}

impl Fields<'_> {
    fn bytes(&self, at: usize) -> &[u8] {
        self.arguments.split(|byte| *byte == b',').nth(at).unwrap_or_default()
    }

    fn number(&self, at: usize) -> Option<u64> {
        parse_number(self.bytes(at))
    }

    fn name(&self, at: usize) -> Option<EntryName> {
        Some((self.number(at)?, self.bytes(at + 1).to_vec()))
    }

    fn result(&self) -> Option<u64> {
        parse_number(self.text.rsplit(|byte| *byte == b')').next()?.strip_prefix(b":")?)
    }
}

fn parse_number(digits: &[u8]) -> Option<u64> {
    std::str::from_utf8(digits).ok()?.parse().ok()
}

/// What the saved metadata add to the history, once it reaches their version.
#[derive(Debug)]
struct SavedState {
    version: u64,
    next_chunk: u64,
    chunkservers: BTreeMap<SocketAddrV4, u64>,
    files: BTreeMap<u64, SavedFile>,
}

/// What is certain about some chunks and positions in files, and which chunkservers are known.
#[derive(Debug, Default)]
pub struct ChunkHistory {
    chunks: BTreeMap<u64, ChunkState>,
    files: BTreeMap<u64, FileState>,
    /// The ID that the next new chunk gets.
    next_chunk: Option<u64>,
    /// The ID of each chunkserver.
    chunkservers: BTreeMap<SocketAddrV4, u64>,
    saved: Option<SavedState>,
}

impl ChunkHistory {
    /// Creates a history of `chunks` and `positions`, of which nothing is known yet.
    pub fn new(
        chunks: impl IntoIterator<Item = u64>,
        positions: impl IntoIterator<Item = Position>,
    ) -> Self {
        let mut files = BTreeMap::<u64, FileState>::new();
        for Position { inode, index } in positions {
            let file = files.entry(inode).or_insert_with(|| FileState::default().unknown());
            file.chunks.insert(index, None);
        }

        let chunks = chunks.into_iter().map(|chunk| (chunk, ChunkState::default())).collect();
        Self { chunks, files, ..Self::default() }
    }

    /// Creates a history of the chunks and positions on which `writes` have begun an operation.
    pub fn of_writes(writes: &WritesInProgress) -> Self {
        let operations = &writes.operations;
        Self::new(operations.keys().copied(), operations.values().flatten().copied())
    }

    /// Makes the history continue from `saved` when it reaches that version.
    pub(super) fn after(self, saved: &SavedMetadata) -> Result<Self, String> {
        let saved = SavedState {
            version: saved.version,
            next_chunk: saved.read_next_chunk()?,
            chunkservers: saved.read_chunkservers()?,
            files: BTreeMap::new(),
        };
        Ok(Self { saved: Some(saved), ..self })
    }

    /// Adds the files of the saved metadata, by their inode.
    pub(super) fn set_saved_files(&mut self, files: BTreeMap<u64, SavedFile>) {
        if let Some(saved) = &mut self.saved {
            saved.files = files;
        }
    }

    /// Applies the changes from `first_id` up to, but not including, `next_id`.
    ///
    /// # Errors
    /// The changelogs in `data` cannot be read, or lack one of these changes.
    pub fn follow(&mut self, data: &Path, first_id: u64, next_id: u64) -> Result<(), String> {
        let reached = self
            .apply_consecutive_changes(data, first_id)
            .map_err(|e| format!("the changelogs cannot be read: {e}"))?;
        if reached != next_id {
            return Err(format!("the changelogs lack change {reached}"));
        }

        self.apply_saved_state(next_id);
        Ok(())
    }

    /// Applies the changes from `first_id` to the first gap, and returns the ID after them.
    fn apply_consecutive_changes(&mut self, data: &Path, first_id: u64) -> io::Result<u64> {
        let mut needed = Vec::new();
        for log in try_list_changelogs(data)? {
            let reaches_back = first_change_id(&log.path).is_some_and(|id| id <= first_id);
            needed.push(log.path);
            if reaches_back {
                break;
            }
        }

        let mut next_id = first_id;
        for path in needed.iter().rev() {
            for_each_change_from(&mut File::open(path)?, next_id, |line, text| {
                if line.id == next_id {
                    self.apply_saved_state(line.id);
                    self.apply_change(line, text);
                    next_id += 1;
                }
                Ok::<_, io::Error>(())
            })?;
        }
        Ok(next_id)
    }

    /// Takes over what the saved metadata say, if they have this `version`.
    fn apply_saved_state(&mut self, version: u64) {
        let Some(saved) = self.saved.take_if(|saved| saved.version == version) else { return };
        self.next_chunk = Some(saved.next_chunk);
        self.chunkservers = saved.chunkservers;

        for chunk in self.chunks.values_mut().filter(|chunk| chunk.version == Version::Unknown) {
            chunk.version = Version::AboveSaved(0);
        }
        for (inode, SavedFile { chunks, names }) in saved.files {
            let file = FileState {
                chunks: chunks.into_iter().map(|(index, chunk)| (index, Some(chunk))).collect(),
                is_linked: !names.is_empty(),
                names: Some(names),
                ..FileState::default()
            };
            self.files.insert(inode, file);
        }
    }

    /// Applies one change. After one whose effect is unknown, nothing is known any more.
    fn apply_change(&mut self, line: &ChangelogLine, text: &[u8]) {
        let change = ChangeStamp { id: line.id, time: line.time };
        let fields = Fields { arguments: line.arguments, text };
        let applied = match line.operation {
            "ACCESS" | "ACQUIRE" | "ADDATTR" | "AMTIME" | "ARCHCHG" | "ATTR" | "AUTOARCH"
            | "CHUNKFLAGSCLR" | "FLOCK" | "IDLE" | "PATADD" | "PATDEL" | "POSIXLOCK" | "QUOTA"
            | "RELEASE" | "RENUMERATEEDGES" | "SCDEL" | "SCDUP" | "SCECVERSION" | "SCREN"
            | "SCSET" | "SESADD" | "SESCHANGED" | "SESCONNECTED" | "SESDEL" | "SESDISCONNECTED"
            | "SETACL" | "SETEATTR" | "SETMETAID" | "SETPATH" | "SETSCLASS" | "SETTRASHTIME"
            | "SETXATTR" | "SYMLINK" => Some(()),
            "WRITE" => self.apply_write(change, &fields, fields.number(2) != Some(0)),
            "TRUNC" => self.apply_write(change, &fields, true),
            "CSDBOP" => self.apply_chunkserver_change(&fields),
            operation @ ("CHUNKADD" | "CHUNKDEL" | "INCVERSION" | "NEXTCHUNKID" | "ROLLBACK"
            | "SETVERSION" | "UNLOCK") => self.apply_chunk_change(change, operation, &fields),
            operation => self.apply_file_change(change, operation, &fields),
        };

        if applied.is_none() {
            self.next_chunk = None;
            self.files.values_mut().for_each(|file| *file = file.unknown());
            for chunk in self.chunks.values_mut() {
                *chunk = ChunkState { last_change: Some(change), ..ChunkState::default() };
            }
        }
    }

    /// Applies `WRITE(INODE,INDEX,…):CHUNK` or `TRUNC(INODE,INDEX):CHUNK`.
    fn apply_write(&mut self, change: ChangeStamp, fields: &Fields, has_order: bool) -> Option<()> {
        let position = Position { inode: fields.number(0)?, index: fields.number(1)? };
        let chunk = fields.result()?;

        let replaced = self.set_chunk(position, chunk);
        let is_new = match self.next_chunk {
            Some(next) => Some(chunk >= next),
            None => replaced.map(|replaced| replaced != chunk),
        };
        self.next_chunk = self.next_chunk.map(|next| next.max(chunk + 1));

        let Some(state) = self.chunks.get_mut(&chunk) else { return Some(()) };
        let (before, after) = match is_new {
            Some(true) => (Version::Known(0), Version::Known(1)),
            Some(false) if has_order => (state.version, state.version.raised()),
            Some(false) => (state.version, state.version),
            None => (Version::Unknown, Version::Unknown),
        };
        let position = (is_new == Some(true)).then_some(position);
        let operation = LoggedOperation { change, chunk, before, after, position, replaced };
        *state = ChunkState {
            version: after,
            last_change: Some(change),
            operation: has_order.then_some(operation),
        };
        Some(())
    }

    /// Puts `chunk` at `position`, whose file evidently exists. Returns the chunk that was there,
    /// if that is known.
    fn set_chunk(&mut self, position: Position, chunk: u64) -> Option<u64> {
        let file = self.files.get_mut(&position.inode)?;
        file.doubted_since = None;
        file.may_be_free = false;
        file.chunks.get_mut(&position.index)?.replace(chunk)
    }

    /// Applies a change that names a chunk, other than WRITE and TRUNC.
    fn apply_chunk_change(
        &mut self,
        change: ChangeStamp,
        operation: &str,
        fields: &Fields,
    ) -> Option<()> {
        let chunk = fields.number(if operation == "ROLLBACK" { 3 } else { 0 })?;
        let logged_version = || Some(u32::try_from(fields.number(1)?).ok()? & VERSION_MASK);
        let before = self.version(chunk);

        let after = match operation {
            "NEXTCHUNKID" => {
                self.next_chunk = self.next_chunk.map(|next| next.max(chunk));
                return Some(());
            }
            "CHUNKADD" => {
                self.next_chunk = self.next_chunk.map(|next| next.max(chunk + 1));
                Version::Known(logged_version()?)
            }
            "SETVERSION" => Version::Known(logged_version()?),
            "INCVERSION" => before.raised(),
            "CHUNKDEL" => Version::Unknown,
            // ROLLBACK(INODE,INDEX,PREVIOUS,CHUNK)
            "ROLLBACK" if fields.number(2)? != chunk => {
                let position = Position { inode: fields.number(0)?, index: fields.number(1)? };
                self.set_chunk(position, fields.number(2)?);
                before
            }
            _ => before,
        };

        if let Some(state) = self.chunks.get_mut(&chunk) {
            let logged =
                LoggedOperation { change, chunk, before, after, position: None, replaced: None };
            *state = ChunkState {
                version: after,
                last_change: Some(change),
                operation: matches!(operation, "SETVERSION" | "INCVERSION").then_some(logged),
            };
        }
        Some(())
    }

    /// Applies a change of files. Returns `None` if its effect is unknown.
    fn apply_file_change(
        &mut self,
        change: ChangeStamp,
        operation: &str,
        fields: &Fields,
    ) -> Option<()> {
        match operation {
            "MOVE" => return self.apply_move(change.time, fields),
            "EMPTYTRASH" | "EMPTYSUSTAINED" => {
                let unlinked = self.files.values_mut().filter(|file| !file.is_linked);
                unlinked.for_each(|file| file.doubt(change.time));
            }
            "FREEINODES" => {
                let delay = fields.number(0).unwrap_or(DEFAULT_INODE_REUSE_DELAY);
                for file in self.files.values_mut() {
                    file.may_be_free |=
                        file.doubted_since.is_some_and(|at| at + delay < change.time);
                }
            }
            "SNAPSHOT" => {
                let removes_files = fields.number(3)? & SNAPSHOT_REMOVES != 0;
                for file in self.files.values_mut() {
                    if file.may_be_free {
                        *file = file.unknown();
                    } else if removes_files {
                        file.doubt(change.time);
                    }
                }
            }
            _ => return self.apply_change_of_one_file(change, operation, fields),
        }
        Some(())
    }

    /// Applies a change that names the only file that it affects. Returns `None` for any other.
    fn apply_change_of_one_file(
        &mut self,
        change: ChangeStamp,
        operation: &str,
        fields: &Fields,
    ) -> Option<()> {
        let inode = match operation {
            "CREATE" | "UNLINK" => fields.result()?,
            "APPEND" | "LENGTH" | "LINK" | "PURGE" | "SETFILECHUNK" | "TRASH_RECOVER"
            | "TRASH_REMOVE" | "UNDEL" => fields.number(0)?,
            // Any other REPAIR sets the version of a chunk that it does not name.
            "REPAIR" if fields.result()? == 0 => fields.number(0)?,
            _ => return None,
        };
        let Some(file) = self.files.get_mut(&inode) else { return Some(()) };

        match operation {
            "CREATE" => {
                let chunks = file.chunks.keys().map(|index| (*index, Some(0))).collect();
                let names = Some([fields.name(0)?].into());
                *file = FileState {
                    chunks,
                    names,
                    is_linked: true,
                    is_new: true,
                    ..Default::default()
                };
            }
            "LENGTH" => {
                file.set_chunks_from(fields.number(1)?.div_ceil(CHUNK_BYTES), Some(0));
                file.resized_by = change.id;
            }
            "LINK" => {
                let name = fields.name(1)?;
                file.names.as_mut().map(|names| names.insert(name));
            }
            "UNDEL" | "TRASH_RECOVER" => file.names = None,
            "UNLINK" | "PURGE" | "TRASH_REMOVE" => file.doubt(change.time),
            _ => file.set_chunks_from(0, None),
        }
        Some(())
    }

    /// Applies `MOVE(PARENT,NAME,PARENT,NAME,…)`. It goes by names, because the change does not name
    /// a file that it replaces, and MooseFS 4 logs no inode when two files exchange their names.
    fn apply_move(&mut self, time: u64, fields: &Fields) -> Option<()> {
        let (source, target) = (fields.name(0)?, fields.name(2)?);
        for file in self.files.values_mut() {
            let may_be_replaced = file.names.as_ref().is_none_or(|names| names.contains(&target));
            if let Some(names) = &mut file.names
                && (may_be_replaced || names.contains(&source))
            {
                names.extend([source.clone(), target.clone()]);
                file.is_new = false;
            }
            if may_be_replaced {
                file.doubt(time);
            }
        }
        Some(())
    }

    /// Applies `CSDBOP(OPERATION,IP,PORT,ID)`.
    fn apply_chunkserver_change(&mut self, fields: &Fields) -> Option<()> {
        const ADD: u64 = 0;
        const REMOVE: u64 = 1;
        const NEW_ADDRESS: u64 = 2;
        const NEW_ID: u64 = 3;

        let ip = Ipv4Addr::from(u32::try_from(fields.number(1)?).ok()?);
        let address = SocketAddrV4::new(ip, u16::try_from(fields.number(2)?).ok()?);
        let id = fields.number(3)?;
        match fields.number(0)? {
            ADD | NEW_ID => self.chunkservers.insert(address, id),
            REMOVE => self.chunkservers.remove(&address),
            NEW_ADDRESS => {
                self.chunkservers.retain(|_, other| *other != id);
                self.chunkservers.insert(address, id)
            }
            _ => None,
        };
        Some(())
    }

    pub fn chunkservers(&self) -> BTreeSet<SocketAddrV4> {
        self.chunkservers.keys().copied().collect()
    }

    /// Returns the operations that are the last change of their chunk.
    pub fn open_operations(&self) -> Vec<LoggedOperation> {
        self.chunks.values().filter_map(|chunk| chunk.operation).collect()
    }

    pub fn version(&self, chunk: u64) -> Version {
        self.chunks.get(&chunk).map_or(Version::Unknown, |chunk| chunk.version)
    }

    /// Returns the last change that names `chunk` or may have affected it.
    pub fn last_change(&self, chunk: u64) -> Option<ChangeStamp> {
        self.chunks.get(&chunk)?.last_change
    }

    pub fn is_unchanged_since(&self, chunk: u64, change: ChangeStamp) -> bool {
        self.last_change(chunk).is_none_or(|last| last.id <= change.id)
    }

    /// Returns whether the file certainly exists, and has `chunk` at `position`.
    pub fn has_chunk(&self, position: Position, chunk: u64) -> bool {
        self.files.get(&position.inode).is_some_and(|file| {
            file.doubted_since.is_none() && file.chunks.get(&position.index) == Some(&Some(chunk))
        })
    }

    /// Returns the chunk that the new chunk of `operation` has replaced, or 0 for none. Returns
    /// `None` if that is unknown, or if the file may no longer have the new chunk.
    pub fn replaced_chunk(&self, operation: &LoggedOperation) -> Option<u64> {
        let own = self.chunks.get(&operation.chunk)?.operation?;
        if self.has_chunk(own.position?, own.chunk) { own.replaced } else { None }
    }

    /// Returns whether `operation` put a chunk at an empty position of a file that the changes have
    /// created, and whose length has not been set since.
    pub fn fills_new_file(&self, operation: &LoggedOperation) -> bool {
        let file = operation.position.and_then(|position| self.files.get(&position.inode));
        self.replaced_chunk(operation) == Some(0)
            && file.is_some_and(|file| file.is_new && file.resized_by < operation.change.id)
    }
}
