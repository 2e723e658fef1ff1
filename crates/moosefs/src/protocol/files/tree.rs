//! Looks up, lists, creates and snapshots files and directories. The entry point is
//! [`FileSystemSession::lookup_path`].

use std::collections::VecDeque;
use std::ops::Range;

use serde::Serialize;

use super::{
    FileSystemSession, FilesError, MasterStatus, SessionMessage, SetMode, append_name,
    append_root_credentials,
};
use crate::protocol::wire::PayloadReader;
use crate::protocol::{ProtocolError, ReleaseVersion};

const LOOKUP: SessionMessage = SessionMessage { name: "FUSE_LOOKUP", command: 406 };
const GETATTR: SessionMessage = SessionMessage { name: "FUSE_GETATTR", command: 408 };
const SETATTR: SessionMessage = SessionMessage { name: "FUSE_SETATTR", command: 410 };
const MKDIR: SessionMessage = SessionMessage { name: "FUSE_MKDIR", command: 418 };
const UNLINK: SessionMessage = SessionMessage { name: "FUSE_UNLINK", command: 420 };
const RMDIR: SessionMessage = SessionMessage { name: "FUSE_RMDIR", command: 422 };
const RENAME: SessionMessage = SessionMessage { name: "FUSE_RENAME", command: 424 };
const READDIR: SessionMessage = SessionMessage { name: "FUSE_READDIR", command: 428 };
const APPEND: SessionMessage = SessionMessage { name: "FUSE_APPEND_SLICE", command: 438 };
const DIRSTATS: SessionMessage = SessionMessage { name: "FUSE_GETDIRSTATS", command: 462 };
const SNAPSHOT: SessionMessage = SessionMessage { name: "FUSE_SNAPSHOT", command: 468 };

/// The inode of the root directory.
pub const ROOT_INODE: Inode = Inode(1);
/// The maximum length of a file or directory name, in bytes.
pub const MAX_NAME_LENGTH: usize = 255;
/// The maximum length, in bytes, of the path that a master stores for a deleted file. Of a longer
/// path it keeps only the end.
pub const MAX_TRASH_PATH_LENGTH: usize = 1023;
/// The number of directories that are processed together while a tree is walked.
const DIRECTORIES_PER_WALK_STEP: usize = 256;
/// The maximum number of entries that are listed in one batch. A master holds whole listings in
/// memory until they are fetched, which takes a gigabyte for seven directories of two million
/// entries.
const MAX_ENTRIES_PER_BATCH: u32 = 500_000;
/// The versions that do not set the `snapshot` attribute on the directories of a snapshot, and
/// therefore refuse to remove it.
const VERSIONS_WITHOUT_SNAPSHOT_EATTR: Range<ReleaseVersion> =
    ReleaseVersion::new(3, 0, 101)..ReleaseVersion::new(3, 0, 103);

/// The inode number of a file or directory.
#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Hash, Serialize)]
pub struct Inode(pub u32);

/// The file type of an inode.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Serialize)]
#[serde(rename_all = "lowercase")]
pub enum InodeKind {
    File,
    #[serde(rename = "folder")]
    Directory,
    Symlink,
    /// A device, pipe or socket.
    Special,
}

/// The attributes of an inode, as in `stat`.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Serialize)]
pub struct InodeAttributes {
    pub kind: InodeKind,
    pub mode: u16,
    pub uid: u32,
    pub gid: u32,
    /// Last read, seconds since 1970.
    pub accessed: u32,
    /// Last change of the content.
    pub modified: u32,
    /// The time of the last change of any kind. For a file in the trash, it is the time of the
    /// deletion.
    pub changed: u32,
    /// The number of hard links.
    pub links: u32,
    /// The length of a regular file in bytes, and 0 for other types.
    pub length: u64,
}

impl InodeAttributes {
    pub fn is_directory(&self) -> bool {
        self.kind == InodeKind::Directory
    }

    pub fn is_file(&self) -> bool {
        self.kind == InodeKind::File
    }

    /// Reads the 35 bytes of an attribute record. The additional byte that masters send since
    /// 3.0.93 is left unread.
    pub(super) fn read(reader: &mut PayloadReader) -> Result<Self, ProtocolError> {
        reader.read_u8()?; // flags for a client's caches
        let mode = reader.read_u16()?;
        let kind = match mode >> 12 {
            1 => InodeKind::File,
            2 => InodeKind::Directory,
            3 => InodeKind::Symlink,
            4..=7 => InodeKind::Special,
            other => return Err(reader.malformed_error(format!("unknown file type {other}"))),
        };

        let uid = reader.read_u32()?;
        let gid = reader.read_u32()?;
        let accessed = reader.read_u32()?;
        let modified = reader.read_u32()?;
        let changed = reader.read_u32()?;
        let links = reader.read_u32()?;
        let length = reader.read_u64()?;
        let length = if kind == InodeKind::File { length } else { 0 };
        Ok(Self { kind, mode: mode & 0o7777, uid, gid, accessed, modified, changed, links, length })
    }
}

/// A name in a directory, with its inode and attributes.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct DirectoryEntry {
    /// The bytes of the name, which are empty for the root.
    pub name: Vec<u8>,
    pub inode: Inode,
    pub attr: InodeAttributes,
}

/// A batch of entries from a tree walk, each with its path relative to the starting directory.
pub type WalkBatch = Vec<(Vec<u8>, DirectoryEntry)>;

/// The progress of a walk through directory trees. Another session can continue it.
pub struct TreeWalk {
    /// The directories that have been found, with their paths.
    pending: Vec<(Vec<u8>, Inode)>,
    /// The directories that are listed next, in groups that fit into one batch.
    planned: VecDeque<Vec<(Vec<u8>, Inode)>>,
}

impl TreeWalk {
    /// Starts a walk below `directories`. Each comes with the prefix for the paths of its entries.
    pub fn new(directories: Vec<(Vec<u8>, Inode)>) -> Self {
        Self { pending: directories, planned: VecDeque::new() }
    }
}

/// The totals of a directory and everything below it.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Default, Serialize)]
pub struct DirStats {
    /// The number of inodes of all types.
    pub inodes: u32,
    #[serde(rename = "folders")]
    pub directories: u32,
    pub files: u32,
    pub chunks: u32,
    /// Sum of the files' lengths, bytes.
    pub length: u64,
    /// Sum of their chunks, bytes.
    pub size: u64,
    /// The size of their chunks multiplied by the goals, in bytes.
    pub real_size: u64,
}

/// Returns whether `name` is valid in a directory: 1 to 255 bytes, without `/` or NUL, and neither
/// `.` nor `..`.
pub(super) fn is_valid_name(name: &[u8]) -> bool {
    (1..=MAX_NAME_LENGTH).contains(&name.len())
        && name != b"."
        && name != b".."
        && !name.contains(&b'/')
        && !name.contains(&0)
}

impl FileSystemSession<'_> {
    /// Returns the entry at an absolute path. Repeated slashes are allowed.
    ///
    /// # Errors
    /// [`MasterStatus::ENOENT`] or [`MasterStatus::ENOTDIR`] if the path does not exist, and
    /// [`FilesError::Impossible`] if it leads through a symbolic link.
    pub fn lookup_path(&mut self, path: &[u8]) -> Result<DirectoryEntry, FilesError> {
        let mut request = ROOT_INODE.0.to_be_bytes().to_vec();
        request.extend([0; 9]); // not open, user root
        let response = self.send_request(GETATTR, &request)?;
        let attr = InodeAttributes::read(&mut PayloadReader::new(GETATTR.name, &response))?;
        let mut current = DirectoryEntry { name: Vec::new(), inode: ROOT_INODE, attr };
        for name in path.split(|b| *b == b'/').filter(|n| !n.is_empty()) {
            match current.attr.kind {
                InodeKind::Directory => {}
                // The target of a link depends on where a client has mounted the file system.
                InodeKind::Symlink => {
                    let link = String::from_utf8_lossy(&current.name);
                    return Err(FilesError::Impossible(format!(
                        "{link:?} is a symbolic link: write the path that it points to"
                    )));
                }
                InodeKind::File | InodeKind::Special => {
                    return Err(FilesError::Status(MasterStatus::ENOTDIR));
                }
            }
            current = self.lookup_child(current.inode, name)?;
        }
        Ok(current)
    }

    /// Returns the entry with this name in a directory.
    ///
    /// # Errors
    /// [`MasterStatus::ENOENT`] if there is none.
    pub fn lookup_child(
        &mut self,
        directory: Inode,
        name: &[u8],
    ) -> Result<DirectoryEntry, FilesError> {
        self.lookup_children(&[(directory, name)])?.remove(0).map_err(FilesError::Status)
    }

    /// Returns the entry at `path`, and the inode of its directory.
    pub(super) fn lookup_with_parent(
        &mut self,
        path: &[u8],
    ) -> Result<(Inode, DirectoryEntry), FilesError> {
        let name_at = path.iter().rposition(|byte| *byte == b'/').map_or(0, |slash| slash + 1);
        let parent = self.lookup_path(&path[..name_at])?.inode;
        Ok((parent, self.lookup_child(parent, &path[name_at..])?))
    }

    /// Like [`Self::lookup_child`], but returns `None` if there is no such entry.
    pub(super) fn find_child(
        &mut self,
        directory: Inode,
        name: &[u8],
    ) -> Result<Option<DirectoryEntry>, FilesError> {
        match self.lookup_child(directory, name) {
            Err(FilesError::Status(MasterStatus::ENOENT)) => Ok(None),
            found => found.map(Some),
        }
    }

    /// Looks up several pairs of directory and name in one batch, and returns the entry or the
    /// error status for each. Fails as a whole if any name is invalid.
    pub fn lookup_children(
        &mut self,
        names: &[(Inode, &[u8])],
    ) -> Result<Vec<Result<DirectoryEntry, MasterStatus>>, FilesError> {
        const ENOENT_NOCACHE: MasterStatus = MasterStatus(48);
        let request = |(directory, name): &(Inode, &[u8])| (LOOKUP, encode_entry(*directory, name));
        if let Some((_, name)) = names.iter().find(|(_, name)| !is_valid_name(name)) {
            return Err(FilesError::InvalidName(name.to_vec()));
        }

        let responses = self.send_batch(names.iter().map(request).collect())?;
        let read = |((_, name), response): (&(Inode, &[u8]), super::SessionResponse)| match response
        {
            Ok(payload) => {
                let mut reader = PayloadReader::new(LOOKUP.name, &payload);
                let inode = Inode(reader.read_u32()?);
                Ok(Ok(DirectoryEntry {
                    name: name.to_vec(),
                    inode,
                    attr: InodeAttributes::read(&mut reader)?,
                }))
            }
            Err(ENOENT_NOCACHE) => Ok(Err(MasterStatus::ENOENT)),
            Err(status) => Ok(Err(status)),
        };
        names.iter().zip(responses).map(read).collect()
    }

    /// Creates directories in one batch, and returns the entry or the error status for each. Each
    /// item holds the parent, the name, and the attributes from which owner, group and mode are
    /// copied.
    pub fn create_directories(
        &mut self,
        directories: &[(Inode, &[u8], InodeAttributes)],
    ) -> Result<Vec<Result<DirectoryEntry, MasterStatus>>, FilesError> {
        if let Some((_, name, _)) = directories.iter().find(|(_, name, _)| !is_valid_name(name)) {
            return Err(FilesError::InvalidName(name.to_vec()));
        }
        let request = |(parent, name, template): &(Inode, &[u8], InodeAttributes)| {
            encode_mkdir(*parent, name, template.mode)
        };

        let responses = self.send_batch(directories.iter().map(request).collect())?;
        let mut created = Vec::with_capacity(directories.len());
        for ((_, name, template), response) in directories.iter().zip(responses) {
            created.push(match response {
                Ok(payload) => Ok(DirectoryEntry {
                    name: name.to_vec(),
                    inode: Inode(PayloadReader::new(MKDIR.name, &payload).read_u32()?),
                    attr: *template,
                }),
                Err(status) => Err(status),
            });
        }

        let ownership_requests = created
            .iter()
            .flatten()
            .map(|e| (SETATTR, self.encode_set_ownership(e.inode, &e.attr)))
            .collect();
        for response in self.send_batch(ownership_requests)? {
            response.map_err(FilesError::Status)?;
        }
        Ok(created)
    }

    /// Creates the directory `name` in `parent`, with the owner, group and mode of `template`.
    pub fn create_directory(
        &mut self,
        parent: Inode,
        name: &[u8],
        template: InodeAttributes,
    ) -> Result<DirectoryEntry, FilesError> {
        self.create_directories(&[(parent, name, template)])?.remove(0).map_err(FilesError::Status)
    }

    /// Gives `inode` the owner, group and mode of `template`.
    pub fn set_ownership(
        &mut self,
        inode: Inode,
        template: &InodeAttributes,
    ) -> Result<(), FilesError> {
        self.send_request(SETATTR, &self.encode_set_ownership(inode, template)).map(drop)
    }

    /// Encodes a `FUSE_SETATTR` payload that gives `inode` the owner, group and mode of `template`.
    fn encode_set_ownership(&self, inode: Inode, template: &InodeAttributes) -> Vec<u8> {
        const MODE_UID_GID: u8 = 0x0E;
        let mut request = inode.0.to_be_bytes().to_vec();
        request.push(0); // not open
        append_root_credentials(&mut request);
        request.push(MODE_UID_GID);
        request.extend(template.mode.to_be_bytes());
        request.extend(template.uid.to_be_bytes());
        request.extend(template.gid.to_be_bytes());
        request.extend([0; 8]); // times, not set
        if self.uses_long_attributes() {
            request.push(0);
        }
        request.push(0); // leave the set-id bits
        request
    }

    /// Returns the entries of each directory, in order, without `.` and `..`. A directory that no
    /// longer exists is reported as empty.
    pub fn list_directories(
        &mut self,
        directories: &[Inode],
    ) -> Result<Vec<Vec<DirectoryEntry>>, FilesError> {
        let request = |directory: &Inode| {
            let mut request = directory.0.to_be_bytes().to_vec();
            append_root_credentials(&mut request);
            request.push(1); // with attributes
            request.extend([0xFF; 4]); // all entries: masters before 4.58 cannot continue a listing
            request.extend([0; 8]);
            (READDIR, request)
        };

        let has_long_attributes = self.uses_long_attributes();
        let responses = self.send_batch(directories.iter().map(request).collect())?;
        let read = |response: super::SessionResponse| match response {
            Ok(payload) => decode_directory_entries(&payload, has_long_attributes),
            Err(MasterStatus::ENOENT | MasterStatus::ENOTDIR) => Ok(Vec::new()),
            Err(status) => Err(FilesError::Status(status)),
        };
        responses.into_iter().map(read).collect()
    }

    /// Splits `directories` into consecutive index ranges, each of which is small enough to be
    /// listed in one batch.
    pub fn plan_listing_batches(
        &mut self,
        directories: &[Inode],
    ) -> Result<Vec<Range<usize>>, FilesError> {
        let stats = self.query_stats_of_each(directories)?;
        Ok(group_into_batches(stats.into_iter().map(|stats| stats.map_or(0, |stats| stats.inodes))))
    }

    /// Walks everything below a directory, and passes the entries to `visit` in batches, with their
    /// paths relative to that directory. A directory is visited before its contents.
    pub fn walk_tree<E: From<FilesError>>(
        &mut self,
        directory: Inode,
        visit: &mut dyn FnMut(&mut Self, WalkBatch) -> Result<(), E>,
    ) -> Result<(), E> {
        let mut walk = TreeWalk::new(vec![(Vec::new(), directory)]);
        while let Some(batch) = self.continue_walk(&mut walk)? {
            visit(self, batch)?;
        }
        Ok(())
    }

    /// Returns the next entries of a walk, or `None` at its end.
    pub fn continue_walk(&mut self, walk: &mut TreeWalk) -> Result<Option<WalkBatch>, FilesError> {
        let inodes_of = |directories: &[(Vec<u8>, Inode)]| {
            Vec::from_iter(directories.iter().map(|(_, inode)| *inode))
        };

        if walk.planned.is_empty() && !walk.pending.is_empty() {
            let first = walk.pending.len().saturating_sub(DIRECTORIES_PER_WALK_STEP);
            let step = walk.pending.split_off(first);
            let ranges = self.plan_listing_batches(&inodes_of(&step))?;
            walk.planned.extend(ranges.into_iter().map(|range| step[range].to_vec()));
        }
        let Some(directories) = walk.planned.pop_front() else { return Ok(None) };

        let lists = self.list_directories(&inodes_of(&directories))?;
        let mut batch = Vec::new();
        for ((path, _), list) in directories.iter().zip(lists) {
            for entry in list {
                let path = [path.as_slice(), b"/", entry.name.as_slice()].concat();
                if entry.attr.kind == InodeKind::Directory {
                    walk.pending.push((path.clone(), entry.inode));
                }
                batch.push((path, entry));
            }
        }
        Ok(Some(batch))
    }

    /// Returns the totals of a directory tree, or those of a single file.
    pub fn query_stats(&mut self, inode: Inode) -> Result<DirStats, FilesError> {
        self.query_stats_of_each(&[inode])?.remove(0).map_err(FilesError::Status)
    }

    /// Returns the totals of each directory tree or file, or its error status. A symbolic link has
    /// no totals and yields [`MasterStatus::EPERM`].
    pub fn query_stats_of_each(
        &mut self,
        inodes: &[Inode],
    ) -> Result<Vec<Result<DirStats, MasterStatus>>, FilesError> {
        let responses = self.send_batch(
            inodes.iter().map(|inode| (DIRSTATS, inode.0.to_be_bytes().to_vec())).collect(),
        )?;
        let read = |response: super::SessionResponse| match response {
            Ok(payload) => Ok(Ok(decode_dir_stats(&payload)?)),
            Err(status) => Ok(Err(status)),
        };
        responses.into_iter().map(read).collect()
    }

    /// Creates a snapshot of `source` as `name` in `directory`. A snapshot shares all chunks with
    /// the original until either of them changes. Nothing is ever overwritten.
    ///
    /// # Errors
    /// [`MasterStatus::EEXIST`] if the name exists, and [`MasterStatus::EINVAL`] for a snapshot
    /// inside its own source.
    pub fn create_snapshot(
        &mut self,
        source: Inode,
        directory: Inode,
        name: &[u8],
    ) -> Result<(), FilesError> {
        self.create_snapshot_in_mode(source, directory, name, 0)
    }

    /// Works like [`Self::create_snapshot`], which makes a separate file of each hard link, but
    /// keeps the links. Needs MooseFS 3.0.90.
    pub(super) fn create_snapshot_with_hard_links(
        &mut self,
        source: Inode,
        directory: Inode,
        name: &[u8],
    ) -> Result<(), FilesError> {
        const PRESERVE_HARD_LINKS: u8 = 0x08;
        self.create_snapshot_in_mode(source, directory, name, PRESERVE_HARD_LINKS)
    }

    fn create_snapshot_in_mode(
        &mut self,
        source: Inode,
        directory: Inode,
        name: &[u8],
        mode: u8,
    ) -> Result<(), FilesError> {
        if self.lookup_child(directory, name).is_ok() {
            return Err(FilesError::Status(MasterStatus::EEXIST));
        }
        self.send_snapshot_request(source.0, directory, name, mode)?;
        if VERSIONS_WITHOUT_SNAPSHOT_EATTR.contains(&self.version()) {
            let created = self.lookup_child(directory, name)?.inode;
            // Clearing and setting the attribute gives the whole tree one change time, so that any
            // other time reveals a later modification.
            self.set_snapshot_eattr(created, SetMode::Lower)?;
            self.set_snapshot_eattr(created, SetMode::Raise)?;
        }
        Ok(())
    }

    /// Removes the snapshot `name` from `directory` immediately.
    ///
    /// # Errors
    /// [`MasterStatus::EPERM`] if the entry is not a snapshot or contains other files.
    pub(super) fn remove_writable_snapshot(
        &mut self,
        directory: Inode,
        name: &[u8],
    ) -> Result<(), FilesError> {
        const DELETE: u8 = 0x80;
        self.send_snapshot_request(0, directory, name, DELETE)
    }

    /// Sends a `FUSE_SNAPSHOT` request, which creates or removes the snapshot `name` in
    /// `directory`, depending on `mode`.
    fn send_snapshot_request(
        &mut self,
        source: u32,
        directory: Inode,
        name: &[u8],
        mode: u8,
    ) -> Result<(), FilesError> {
        if !is_valid_name(name) {
            return Err(FilesError::Status(MasterStatus::EINVAL));
        }
        let mut request = source.to_be_bytes().to_vec();
        request.extend(directory.0.to_be_bytes());
        append_name(&mut request, name);
        append_root_credentials(&mut request);
        request.push(mode);
        request.extend([0; 2]); // umask
        self.send_request(SNAPSHOT, &request).map(drop)
    }

    /// Appends the chunks of `source` to `target`. The chunks are shared and not copied.
    pub fn append_chunks(&mut self, target: Inode, source: Inode) -> Result<(), FilesError> {
        let mut request = vec![0];
        request.extend(target.0.to_be_bytes());
        request.extend(source.0.to_be_bytes());
        request.extend(0_u32.to_be_bytes()); // from the first chunk
        request.extend(0x8000_0000_u32.to_be_bytes()); // to the last
        append_root_credentials(&mut request);
        self.send_request(APPEND, &request).map(drop)
    }

    /// Returns whether this master's attribute records have one more byte. They do since 3.0.93,
    /// except in 4.0.0 and 4.0.1.
    pub(super) fn uses_long_attributes(&self) -> bool {
        let version = self.version();
        version >= ReleaseVersion::new(3, 0, 93)
            && !(version.major == 4 && version.minor == 0 && version.patch < 2)
    }
}

/// Groups consecutive directories, given by their recursive entry counts, into index ranges with at
/// most [`MAX_ENTRIES_PER_BATCH`] entries. A larger directory gets a range of its own.
fn group_into_batches(sizes: impl Iterator<Item = u32>) -> Vec<Range<usize>> {
    let mut batches: Vec<Range<usize>> = Vec::new();
    let mut sum: u32 = 0;
    for (at, size) in sizes.enumerate() {
        sum = sum.saturating_add(size);
        match batches.last_mut() {
            Some(batch) if sum <= MAX_ENTRIES_PER_BATCH => batch.end = at + 1,
            _ => {
                batches.push(at..at + 1);
                sum = size;
            }
        }
    }
    batches
}

/// Decodes a `FUSE_GETDIRSTATS` response in the layout of 3.0 or 4.x.
fn decode_dir_stats(payload: &[u8]) -> Result<DirStats, ProtocolError> {
    const SHORT_LAYOUT_LENGTH: usize = 40;
    let mut reader = PayloadReader::new(DIRSTATS.name, payload);
    let inodes = reader.read_u32()?;
    let directories = reader.read_u32()?;
    let files = reader.read_u32()?;

    // 3.0 has counts of damaged files and chunks in between, always zero; 4.x has not.
    let long = payload.len() > SHORT_LAYOUT_LENGTH;
    reader.read_bytes(if long { 8 } else { 0 })?;
    let chunks = reader.read_u32()?;
    reader.read_bytes(if long { 8 } else { 0 })?;

    let stats = DirStats {
        inodes,
        directories,
        files,
        chunks,
        length: reader.read_u64()?,
        size: reader.read_u64()?,
        real_size: reader.read_u64()?,
    };
    reader.expect_end()?;
    Ok(stats)
}

/// Decodes a `FUSE_READDIR` response and omits `.` and `..`.
fn decode_directory_entries(
    payload: &[u8],
    has_long_attributes: bool,
) -> Result<Vec<DirectoryEntry>, FilesError> {
    let mut reader = PayloadReader::new(READDIR.name, payload);
    reader.read_u64()?; // the cursor for continuing the listing
    let mut entries = reader.read_records(|reader| {
        let name = reader.read_short_bytes()?.to_vec();
        let entry = DirectoryEntry {
            name,
            inode: Inode(reader.read_u32()?),
            attr: InodeAttributes::read(reader)?,
        };
        reader.read_bytes(usize::from(has_long_attributes))?;
        Ok(entry)
    })?;
    entries.retain(|entry| entry.name != b"." && entry.name != b"..");
    Ok(entries)
}

/// Builds the request that creates a directory for root.
pub(super) fn encode_mkdir(parent: Inode, name: &[u8], mode: u16) -> (SessionMessage, Vec<u8>) {
    let mut request = parent.0.to_be_bytes().to_vec();
    append_name(&mut request, name);
    request.extend(mode.to_be_bytes());
    request.extend([0; 2]); // umask
    append_root_credentials(&mut request);
    request.push(1); // subdirectories inherit the set-group-id bit
    (MKDIR, request)
}

/// Fails if a request has failed for another reason than that its subject no longer exists.
pub(super) fn ensure_done_or_gone(
    responses: impl IntoIterator<Item = super::SessionResponse>,
) -> Result<(), FilesError> {
    let mut failures = responses.into_iter().filter_map(Result::err);
    match failures.find(|status| *status != MasterStatus::ENOENT) {
        Some(status) => Err(FilesError::Status(status)),
        None => Ok(()),
    }
}

/// Builds the request that removes an empty directory.
pub(super) fn encode_rmdir(parent: Inode, name: &[u8]) -> (SessionMessage, Vec<u8>) {
    (RMDIR, encode_entry(parent, name))
}

/// Builds the request that deletes anything but a directory.
pub(super) fn encode_unlink(parent: Inode, name: &[u8]) -> (SessionMessage, Vec<u8>) {
    (UNLINK, encode_entry(parent, name))
}

/// Builds the payload of a request about one entry of a directory.
fn encode_entry(parent: Inode, name: &[u8]) -> Vec<u8> {
    let mut request = parent.0.to_be_bytes().to_vec();
    append_name(&mut request, name);
    append_root_credentials(&mut request);
    request
}

/// Builds the request that moves an entry. Both places are a directory and a name in it.
pub(super) fn encode_rename(from: (Inode, &[u8]), to: (Inode, &[u8])) -> (SessionMessage, Vec<u8>) {
    let mut request = Vec::new();
    for (directory, name) in [from, to] {
        request.extend(directory.0.to_be_bytes());
        append_name(&mut request, name);
    }
    append_root_credentials(&mut request);
    (RENAME, request)
}
