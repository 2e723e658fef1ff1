//! Lists, restores and purges deleted files: those in the trash, and those that are still open on a
//! client. The trash operations require a session of [`super::SessionKind::Meta`]. The entry point
//! is [`FileSystemSession::list_trash`].

use std::collections::BTreeMap;

use super::settings::{GET_TRASH_TIME, decode_trash_time, encode_inode_and_flags};
use super::tree::{Inode, InodeAttributes, MAX_TRASH_PATH_LENGTH};
use super::{FileSystemSession, FilesError, MasterStatus, SessionMessage, append_with_u32_length};
use crate::protocol::frame::ProtocolRequest;
use crate::protocol::wire::PayloadReader;
use crate::protocol::{
    ClientSession, InodeLocation, MasterClient, MissingChunk, missing, resolve, sessions,
};

const LIST_TRASH: SessionMessage = SessionMessage { name: "FUSE_GETTRASH", command: 450 };
const GET_DETACHED_ATTR: SessionMessage =
    SessionMessage { name: "FUSE_GETDETACHEDATTR", command: 452 };
const SET_PATH: SessionMessage = SessionMessage { name: "FUSE_SETTRASHPATH", command: 456 };
const UNDELETE: SessionMessage = SessionMessage { name: "FUSE_UNDEL", command: 458 };
const PURGE: SessionMessage = SessionMessage { name: "FUSE_PURGE", command: 460 };
const LIST_SUSTAINED: SessionMessage = SessionMessage { name: "FUSE_GETSUSTAINED", command: 470 };
const LIST_PATHS: SessionMessage = SessionMessage { name: "FUSE_PATHS", command: 486 };

/// The number of buckets in the trash. A file's bucket is given by the low bits of its inode.
const TRASH_BUCKETS: u32 = 4096;
/// The number of buckets that are requested in one batch.
const BUCKETS_PER_BATCH: u32 = 1024;

/// The inode and the path of a file in the trash.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct TrashEntry {
    pub inode: Inode,
    /// The original path, to which the file is restored.
    pub path: Vec<u8>,
}

impl TrashEntry {
    /// Returns whether the path is complete. The master keeps only the end of an overlong path.
    pub fn has_complete_path(&self) -> bool {
        self.path.len() <= MAX_TRASH_PATH_LENGTH
    }
}

/// A file in the trash, with its attributes and its trash time.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct TrashFile {
    pub inode: Inode,
    /// The original path, to which the file is restored.
    pub path: Vec<u8>,
    /// The file's attributes, in which `changed` is the time of the deletion.
    pub attr: InodeAttributes,
    /// The seconds for which the file stays in the trash.
    pub trash_time: u32,
}

impl TrashFile {
    /// Returns when the file is purged, in seconds since 1970. The trash time counts from the
    /// latest of its access, modification and change times.
    pub fn expires_at(&self) -> u64 {
        let latest = self.attr.changed.max(self.attr.modified).max(self.attr.accessed);
        u64::from(latest) + u64::from(self.trash_time)
    }
}

impl FileSystemSession<'_> {
    /// Lists every file in the trash.
    ///
    /// After each batch, `on_progress` receives the number of files found so far and the fraction
    /// of the trash that was searched. Its error aborts the listing.
    pub fn list_trash<E: From<FilesError>>(
        &mut self,
        on_progress: &mut dyn FnMut(usize, f64) -> Result<(), E>,
    ) -> Result<Vec<TrashEntry>, E> {
        let mut entries = Vec::new();
        for first in (0..TRASH_BUCKETS).step_by(BUCKETS_PER_BATCH as usize) {
            let requests = (first..first + BUCKETS_PER_BATCH)
                .map(|part| (LIST_TRASH, part.to_be_bytes().to_vec()))
                .collect();
            let mut inodes = Vec::new();
            for response in self.send_batch(requests)? {
                inodes.extend(decode_listed_inodes(&response.map_err(FilesError::Status)?)?);
            }

            // The paths are resolved in bulk, because the names in the listing are shortened.
            let places = self.resolve_paths(&inodes.iter().map(|i| i.0).collect::<Vec<_>>())?;
            entries.extend(places.into_iter().filter_map(
                |(inode, mut places)| match places.pop() {
                    Some(InodeLocation::Trash(path)) => {
                        Some(TrashEntry { inode: Inode(inode), path })
                    }
                    _ => None,
                },
            ));
            on_progress(
                entries.len(),
                f64::from(first + BUCKETS_PER_BATCH) / f64::from(TRASH_BUCKETS),
            )?;
        }
        Ok(entries)
    }

    /// Queries the attributes and the trash time of each of `files`, in order. An entry is `None`
    /// if the file has left the trash meanwhile.
    pub fn query_trash_details(
        &mut self,
        files: &[TrashEntry],
    ) -> Result<Vec<Option<TrashFile>>, FilesError> {
        const IN_TRASH: u8 = 1;
        let pair = |file: &TrashEntry| {
            [
                (GET_DETACHED_ATTR, encode_inode_and_flags(file.inode, IN_TRASH)),
                (GET_TRASH_TIME, encode_inode_and_flags(file.inode, 0)),
            ]
        };
        let responses = self.send_batch(files.iter().flat_map(pair).collect())?;
        let decode = |(file, pair): (&TrashEntry, &[super::SessionResponse])| {
            let [Ok(attr), Ok(time)] = pair else { return Ok(None) };
            let attr =
                InodeAttributes::read(&mut PayloadReader::new(GET_DETACHED_ATTR.name, attr))?;
            Ok(Some(TrashFile {
                inode: file.inode,
                path: file.path.clone(),
                attr,
                trash_time: decode_trash_time(time)?,
            }))
        };
        files.iter().zip(responses.chunks(2)).map(decode).collect()
    }

    /// Restores files from the trash. Each item holds the inode, the old path and the new path,
    /// which may be the same. Missing directories are created, and nothing is overwritten.
    ///
    /// The result for a file is an error status if its path exists ([`MasterStatus::EEXIST`]),
    /// leads through a file, or is too long. An overlong path is truncated, so restoring to it
    /// would put the file into unexpected directories under the root.
    ///
    /// # Errors
    /// Fails as a whole only if the exchange with the master fails.
    pub fn undelete(
        &mut self,
        files: &[(Inode, &[u8], &[u8])],
    ) -> Result<Vec<Result<(), MasterStatus>>, FilesError> {
        let fits = |to: &[u8]| to.len() <= MAX_TRASH_PATH_LENGTH;
        // A file that cannot be restored to its new path gets its old path back at once. Wherever
        // the batch is interrupted, at most one file has a wrong path.
        let mut requests = Vec::new();
        for (inode, from, to) in files.iter().filter(|(_, _, to)| fits(to)) {
            let undelete = (UNDELETE, inode.0.to_be_bytes().to_vec());
            if from == to {
                requests.push(undelete);
            } else {
                requests.extend([
                    set_trash_path_request(*inode, to),
                    undelete,
                    set_trash_path_request(*inode, from),
                ]);
            }
        }

        let mut responses = self.send_batch(requests)?.into_iter();
        let mut results = Vec::with_capacity(files.len());
        for (_, from, to) in files {
            if !fits(to) {
                results.push(Err(MasterStatus::ENAMETOOLONG));
                continue;
            }
            if from != to {
                responses.next();
            }
            results.extend(responses.next().map(|a| a.map(drop)));
            if from != to {
                responses.next();
            }
        }
        Ok(results)
    }

    /// Permanently removes files from the trash, and returns the result for each.
    pub fn purge_from_trash(
        &mut self,
        inodes: &[Inode],
    ) -> Result<Vec<Result<(), MasterStatus>>, FilesError> {
        let requests = inodes.iter().map(|i| (PURGE, i.0.to_be_bytes().to_vec())).collect();
        Ok(self.send_batch(requests)?.into_iter().map(|a| a.map(drop)).collect())
    }

    /// Lists the files that are deleted but still open on a client.
    pub fn list_sustained(&mut self) -> Result<Vec<(Inode, InodeAttributes)>, FilesError> {
        const SUSTAINED_ONLY: u8 = 2;
        let list = self.send_request(LIST_SUSTAINED, &[])?;
        let inodes = decode_listed_inodes(&list)?;
        let requests = inodes
            .iter()
            .map(|i| (GET_DETACHED_ATTR, encode_inode_and_flags(*i, SUSTAINED_ONLY)))
            .collect();
        let responses = self.send_batch(requests)?;
        let mut files = Vec::new();

        for (inode, response) in inodes.into_iter().zip(responses) {
            if let Ok(attr) = response {
                files.push((
                    inode,
                    InodeAttributes::read(&mut PayloadReader::new(GET_DETACHED_ATTR.name, &attr))?,
                ));
            }
        }
        Ok(files)
    }

    /// Resolves inodes to their full paths, which the names in the meta file system do not provide.
    /// The result has every inode, and no path for one that no longer exists.
    pub fn resolve_paths(
        &mut self,
        inodes: &[u32],
    ) -> Result<BTreeMap<u32, Vec<InodeLocation>>, FilesError> {
        let mut locations = MasterClient::resolve_paths(&mut self.stream, inodes)?;

        let omitted = Vec::from_iter(inodes.iter().filter(|inode| !locations.contains_key(inode)));
        let requests = omitted.iter().map(|inode| (LIST_PATHS, inode.to_be_bytes().to_vec()));
        for (&&inode, response) in omitted.iter().zip(self.send_batch(requests.collect())?) {
            let places = match response {
                Ok(paths) => resolve::decode_paths(&paths)?,
                Err(MasterStatus::ENOENT) => Vec::new(),
                Err(status) => return Err(FilesError::Status(status)),
            };
            locations.insert(inode, places);
        }
        Ok(locations)
    }

    /// Lists all open files of the cluster as pairs of session id and inode.
    pub fn list_open_files(&mut self) -> Result<Vec<(u32, Inode)>, FilesError> {
        const ALL_SESSIONS: &[u8] = &[0; 4];
        const REQUEST: ProtocolRequest =
            ProtocolRequest { name: "LIST_OPEN_FILES", command: 532, payload: ALL_SESSIONS };
        let response = REQUEST.exchange(&mut self.stream)?;
        Ok(PayloadReader::new(REQUEST.name, &response)
            .read_records(|reader| Ok((reader.read_u32()?, Inode(reader.read_u32()?))))?)
    }

    /// Lists all client sessions that the master knows.
    pub fn list_sessions(&mut self) -> Result<Vec<ClientSession>, FilesError> {
        let response = sessions::REQUEST.exchange(&mut self.stream)?;
        Ok(sessions::decode_sessions(&response)?)
    }

    /// Lists every chunk that the master's last check of all files found missing.
    pub fn list_missing_chunks(&mut self) -> Result<Vec<MissingChunk>, FilesError> {
        let response = missing::REQUEST.exchange(&mut self.stream)?;
        Ok(missing::decode_all_missing(&response)?)
    }
}

/// Builds the request that changes the path to which a file in the trash is restored.
fn set_trash_path_request(inode: Inode, path: &[u8]) -> (SessionMessage, Vec<u8>) {
    let mut request = inode.0.to_be_bytes().to_vec();
    append_with_u32_length(&mut request, path.strip_prefix(b"/").unwrap_or(path));
    (SET_PATH, request)
}

/// Decodes the inodes from a listing of deleted files. The names in it are skipped, because they
/// are shortened and have bars in place of slashes.
fn decode_listed_inodes(payload: &[u8]) -> Result<Vec<Inode>, FilesError> {
    let inodes = PayloadReader::new(LIST_TRASH.name, payload).read_records(|reader| {
        reader.read_short_bytes()?;
        Ok(Inode(reader.read_u32()?))
    });
    Ok(inodes?)
}
