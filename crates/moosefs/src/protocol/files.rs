//! A client session with the master, which sends the requests of `mfsmount` and the `mfs…` tools directly. The entry point is
//! [`FileSystemSession::open`].
//!
//! A master registers any connection from an address that an export allows. Paths, trash, goals, quotas and the like are therefore reached
//! over the SSH connection that is already open, and nothing is mounted. If mfsctl or a node dies, it leaves no mount behind, only a
//! session without open files, which the master forgets. Names are handled as bytes throughout, and no tool's output is parsed. The trash
//! needs a session of the meta file system, and everything else a session of `/`.
//!
//! The message layouts come from the comments of `mfscommon/MFSCommunication.h` and the checks in `mfsmaster/matoclserv.c`, from 3.0.97 to
//! 4.59.2. The session registers with the master's own version, so responses have the layout of that version.

mod chunks;
mod settings;
mod status;
mod trash;
mod tree;

use std::io::{self, BufReader, Read, Write};
use std::time::{Duration, Instant};

pub use chunks::{CHUNK_SIZE, ChunkCopies, ChunkCopy, CopyHistogram, CopyState, RepairCounts, WRITE_QUOTA_RESERVE};
use md5::{Digest, Md5};
pub use settings::{
    EATTR_NAMES, NewStorageClass, PROTECTION_EATTRS, QuotaLimits, SNAPSHOT_EATTR, SetMode, SetOutcome, SettingCount, StoragePolicy,
};
pub use status::MasterStatus;
pub use trash::{TrashEntry, TrashFile};
pub use tree::{DirStats, DirectoryEntry, Inode, InodeAttributes, InodeKind, MAX_NAME_LENGTH, MAX_TRASH_PATH_LENGTH, ROOT_INODE};

pub use super::QuotaState;
use super::sessions::ExportAccessOptions;
use super::wire::PayloadReader;
use super::{MasterClient, MasterReport, ProtocolError, ProtocolStream, ReleaseVersion, SessionRights, frame, version};

const REGISTER: SessionMessage = SessionMessage { name: "FUSE_REGISTER", command: 400 };
/// The fixed string that starts every registration request.
const REGISTER_BLOB: &[u8] = b"DjI1GAQDULI5d2YjA26ypc3ovkhjvhciTQVx3CS4nYgtBoUcsljiVpsErJENHaw0";
const GET_RANDOM: u8 = 1;
const NEW_SESSION: u8 = 2;
const NEW_META_SESSION: u8 = 5;
const CLOSE_SESSION: u8 = 6;

/// The oldest master whose layouts of classes, sessions and directories this module supports.
const OLDEST_SUPPORTED_VERSION: ReleaseVersion = ReleaseVersion::new(3, 0, 75);
/// The first version of the master that accepts clients immediately after its start.
const ACCEPTS_CLIENTS_AT_START_SINCE: ReleaseVersion = ReleaseVersion::new(3, 0, 112);
/// The maximum number of pipelined requests. It is large enough to make the network latency irrelevant.
const MAX_REQUESTS_IN_FLIGHT: usize = 16 << 10;
/// The maximum total size of pipelined requests, in bytes.
const MAX_BYTES_IN_FLIGHT: usize = 512 << 10;

/// The idle time after which a NOP is sent. A master disconnects a client that has sent nothing for ten seconds (matoclserv.c, `timeout`).
const KEEPALIVE_INTERVAL: Duration = Duration::from_secs(2);

/// The reason why an operation of a [`FileSystemSession`] failed.
#[derive(Debug, thiserror::Error)]
pub enum FilesError {
    /// The exchange failed; whether the master acted is unknown.
    #[error(transparent)]
    Protocol(#[from] ProtocolError),
    /// The master rejected the request with this status.
    #[error("{0}")]
    Status(MasterStatus),
    /// The export disables the operation. Holds the operation's name in the `disable=` option.
    #[error("not permitted: the export has disable={0}")]
    DisabledByExport(&'static str),
    /// The name is not valid for a file.
    #[error("{:?} is not a valid file name", String::from_utf8_lossy(.0))]
    InvalidName(Vec<u8>),
    /// The operation is not possible with this version of MooseFS, in the master's current state, or with these arguments. Holds the
    /// explanation.
    #[error("{0}")]
    Impossible(String),
    /// The master is older than the oldest supported version.
    #[error("MooseFS {0} is older than {OLDEST_SUPPORTED_VERSION}")]
    TooOld(ReleaseVersion),
}

impl FilesError {
    /// Returns the master's status code, or `None` for other kinds of errors. A disabled operation counts as `EPERM`.
    pub fn status(&self) -> Option<MasterStatus> {
        match self {
            Self::Status(status) => Some(*status),
            Self::DisabledByExport(_) => Some(MasterStatus::EPERM),
            _ => None,
        }
    }
}

/// The file system that a session opens.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum SessionKind {
    /// The regular file system, from its root.
    Root,
    /// The meta file system, which holds the trash and the files that are deleted but still open.
    Meta,
}

/// The name and the command number of a session request. The response has the next command number.
#[derive(Debug, Clone, Copy)]
struct SessionMessage {
    name: &'static str,
    command: u32,
}

/// An operation that an export can disable: its bit, and its name in the `disable=` option. The master itself only answers "not permitted"
/// for a disabled operation.
#[derive(Debug, Clone, Copy)]
struct DisableFlag(u32, &'static str);

impl DisableFlag {
    const UNLINK: Self = Self(7, "unlink");
    const RMDIR: Self = Self(8, "rmdir");
    const READDIR: Self = Self(13, "readdir");
    const APPENDCHUNKS: Self = Self(18, "appendchunks");
    const SNAPSHOT: Self = Self(19, "snapshot");
    const SETTRASH: Self = Self(20, "settrash");
    const SETSCLASS: Self = Self(21, "setsclass");
    const SETEATTR: Self = Self(22, "seteattr");
}

/// The master's response to one request: the payload, or an error status.
type SessionResponse = Result<Vec<u8>, MasterStatus>;

/// A connection that buffers reads and sends keepalives. Buffering matters because responses are small and every read from an SSH channel
/// is expensive.
struct KeepaliveStream<'a> {
    stream: BufReader<Box<dyn ProtocolStream + 'a>>,
    /// The time of the last write.
    last_write: Instant,
}

impl<'a> KeepaliveStream<'a> {
    fn new(stream: Box<dyn ProtocolStream + 'a>) -> Self {
        Self { stream: BufReader::with_capacity(64 << 10, stream), last_write: Instant::now() }
    }
}

impl Read for KeepaliveStream<'_> {
    /// Reads from the buffer, and first sends a NOP if one is due. Waiting for many responses can take long, because the master writes each
    /// change to its disk first.
    fn read(&mut self, buffer: &mut [u8]) -> io::Result<usize> {
        if self.stream.buffer().is_empty() && self.last_write.elapsed() > KEEPALIVE_INTERVAL {
            self.write_all(frame::NOP_FRAME)?;
            self.flush()?;
        }
        self.stream.read(buffer)
    }
}

impl Write for KeepaliveStream<'_> {
    fn write(&mut self, bytes: &[u8]) -> io::Result<usize> {
        self.last_write = Instant::now();
        self.stream.get_mut().write(bytes)
    }

    fn flush(&mut self) -> io::Result<()> {
        self.stream.get_mut().flush()
    }
}

/// A registered client session with a master, through which files, directories and the trash are inspected and changed.
pub struct FileSystemSession<'a> {
    stream: KeepaliveStream<'a>,
    version: ReleaseVersion,
    id: u32,
    meta_id: u64,
    export_options: ExportAccessOptions,
    /// The operations that the export disables, as a bit mask in MooseFS's numbering.
    disabled: u32,
    next_request_id: u32,
}

impl<'a> FileSystemSession<'a> {
    /// Registers a session on a new connection to the master's client port. `mount_point` is only a label, which the master shows in its
    /// list of sessions.
    ///
    /// # Errors
    /// A [`MasterStatus`] names the missing permission: there is no export for this address, or a password is required or wrong.
    pub fn open(
        stream: impl ProtocolStream + 'a,
        kind: SessionKind,
        mount_point: &str,
        password: Option<&str>,
    ) -> Result<Self, FilesError> {
        let mut stream = KeepaliveStream::new(Box::new(stream));
        let (version, _) = version::query_version(&mut stream)?;
        if version < OLDEST_SUPPORTED_VERSION {
            return Err(FilesError::TooOld(version));
        }
        let mut session =
            Self { stream, version, id: 0, meta_id: 0, export_options: ExportAccessOptions::default(), disabled: 0, next_request_id: 0 };
        let proof = match password {
            None => Vec::new(),
            Some(password) => {
                let random = session.send_register_request(&[GET_RANDOM])?;
                compute_password_proof(&random, password)
            }
        };
        let mut request = vec![if kind == SessionKind::Root { NEW_SESSION } else { NEW_META_SESSION }];
        request.extend(version.to_wire());
        append_with_u32_length(&mut request, format!("{mount_point}\0").as_bytes());
        if kind == SessionKind::Root {
            append_with_u32_length(&mut request, b"/\0");
        }
        // The id of a previous session is sent as zero. Otherwise a master may mistake this for a reconnecting client from the same
        // address.
        request.extend([0; 12]);
        request.extend(proof);
        let response = session.send_register_request(&request).map_err(|error| match error {
            FilesError::Protocol(ProtocolError::Closed { .. }) if version < ACCEPTS_CLIENTS_AT_START_SINCE => FilesError::Impossible(
                "the master closed the connection: for some seconds after its start it takes no clients, and for two minutes while 100 \
                 chunks or more are missing"
                    .to_owned(),
            ),
            other => other,
        })?;
        let mut reader = PayloadReader::new(REGISTER.name, &response);
        reader.read_u32()?; // version
        session.id = reader.read_u32()?;
        session.meta_id = reader.read_u64()?;
        session.export_options = ExportAccessOptions::read_flags(&mut reader)?;
        if kind == SessionKind::Root {
            reader.read_u16()?; // umask
            session.export_options = session.export_options.read_user_mappings(&mut reader)?;
            // The mask is sent since 3.0.112 and 4.21, which introduced the option.
            session.disabled = response.get(45..49).and_then(|four| four.try_into().ok()).map_or(0, u32::from_be_bytes);
        }
        Ok(session)
    }

    /// Returns the master's version.
    pub fn version(&self) -> ReleaseVersion {
        self.version
    }

    /// Returns what the export permits this session to do.
    pub fn rights(&self) -> SessionRights {
        SessionRights {
            write: !self.export_options.read_only,
            root: self.export_options.root.0 == 0,
            admin: self.export_options.admin,
            // A master requires both to remove a snapshot.
            delete: self.ensure_enabled(DisableFlag::UNLINK).and(self.ensure_enabled(DisableFlag::RMDIR)).is_ok(),
        }
    }

    /// Fails with [`FilesError::DisabledByExport`] if the export disables this operation.
    fn ensure_enabled(&self, DisableFlag(bit, option_name): DisableFlag) -> Result<(), FilesError> {
        if self.disabled >> bit & 1 == 0 { Ok(()) } else { Err(FilesError::DisabledByExport(option_name)) }
    }

    /// Queries the master's complete report on its cluster over this session's connection.
    pub fn query_master_report(&mut self) -> Result<MasterReport, FilesError> {
        Ok(MasterClient::query_report(&mut self.stream)?)
    }

    /// Closes the session, so that the master does not list it for another day. Errors are ignored.
    pub fn close(mut self) {
        let mut request = vec![CLOSE_SESSION];
        request.extend(self.id.to_be_bytes());
        request.extend(self.meta_id.to_be_bytes());
        // Nothing depends on the result.
        let _ = self.send_register_request(&request);
    }

    /// Sends a `FUSE_REGISTER` subcommand and returns the payload of the response, which is empty for a plain success status.
    fn send_register_request(&mut self, request: &[u8]) -> Result<Vec<u8>, FilesError> {
        let payload = [REGISTER_BLOB, request].concat();
        frame::send_frames(&mut self.stream, REGISTER.name, &encode_frame(REGISTER, &payload))?;
        let response = self.receive_payload(REGISTER)?;
        match response.as_slice() {
            [0] => Ok(Vec::new()),
            [status] => Err(FilesError::Status(MasterStatus(*status))),
            _ => Ok(response),
        }
    }

    /// Receives the payload of the next response to `message`. Other frames are skipped: a master also notifies clients of changed files,
    /// which this session does not cache.
    fn receive_payload(&mut self, message: SessionMessage) -> Result<Vec<u8>, ProtocolError> {
        loop {
            let (command, payload) = frame::receive_frame(&mut self.stream, message.name)?;
            if command == message.command + 1 {
                return Ok(payload);
            }
        }
    }

    /// Sends one request and returns the payload of its response. An error status becomes [`FilesError::Status`].
    fn send_request(&mut self, message: SessionMessage, payload: &[u8]) -> Result<Vec<u8>, FilesError> {
        self.send_batch(vec![(message, payload.to_vec())])?.remove(0).map_err(FilesError::Status)
    }

    /// Sends many requests, pipelined in windows of bounded size, and returns the responses in the order of the requests.
    fn send_batch(&mut self, requests: Vec<(SessionMessage, Vec<u8>)>) -> Result<Vec<SessionResponse>, FilesError> {
        let mut responses = Vec::with_capacity(requests.len());
        let mut rest = requests.as_slice();
        while !rest.is_empty() {
            let (mut count, mut batch) = (0, Vec::new());
            let first = self.next_request_id;
            for (message, payload) in rest.iter().take(MAX_REQUESTS_IN_FLIGHT) {
                if count > 0 && batch.len() + payload.len() + 12 > MAX_BYTES_IN_FLIGHT {
                    break;
                }
                let number = first.wrapping_add(count as u32);
                batch.extend(encode_frame(*message, &[&number.to_be_bytes()[..], payload].concat()));
                count += 1;
            }
            let (window, remaining) = rest.split_at(count);
            self.next_request_id = first.wrapping_add(count as u32);
            frame::send_frames(&mut self.stream, window[0].0.name, &batch)?;
            for (at, (message, _)) in window.iter().enumerate() {
                responses.push(self.receive_response(*message, first.wrapping_add(at as u32))?);
            }
            rest = remaining;
        }
        Ok(responses)
    }

    /// Receives the response to the request `request_id`. It holds either a payload or a single status byte, where 0 means success.
    fn receive_response(&mut self, message: SessionMessage, request_id: u32) -> Result<SessionResponse, ProtocolError> {
        let mut payload = self.receive_payload(message)?;
        let mut reader = PayloadReader::new(message.name, &payload);
        let received_id = reader.read_u32()?;
        if received_id != request_id {
            return Err(reader.malformed_error(format!("unexpected answer to request {received_id} instead of {request_id}")));
        }
        Ok(match payload.as_slice() {
            [_, _, _, _, 0] => Ok(Vec::new()),
            [_, _, _, _, status] => Err(MasterStatus(*status)),
            _ => Ok(payload.split_off(4)),
        })
    }
}

/// Builds the frame for a request: the command number, the length and the payload.
fn encode_frame(message: SessionMessage, payload: &[u8]) -> Vec<u8> {
    let mut frame = Vec::with_capacity(payload.len() + 8);
    frame::ProtocolRequest { name: message.name, command: message.command, payload }.encode(&mut frame);
    frame
}

/// Appends `text` to `out`, preceded by its length as a big-endian 32-bit number.
fn append_with_u32_length(out: &mut Vec<u8>, text: &[u8]) {
    out.extend(u32::try_from(text.len()).unwrap_or(u32::MAX).to_be_bytes());
    out.extend(text);
}

/// Appends `name` to `out`, preceded by its length in one byte. The caller must have checked that the name has at most 255 bytes.
fn append_name(out: &mut Vec<u8>, name: &[u8]) {
    out.push(u8::try_from(name.len()).unwrap_or(u8::MAX));
    out.extend(name);
}

/// Appends the credentials of root to a request: user 0 with the single group 0.
fn append_root_credentials(out: &mut Vec<u8>) {
    out.extend([0, 0, 0, 0, 0, 0, 0, 1, 0, 0, 0, 0]);
}

/// Computes the response to the master's password challenge: the MD5 of the challenge's first half, the password's MD5 and the second half.
fn compute_password_proof(challenge: &[u8], password: &str) -> Vec<u8> {
    let (before, after) = challenge.split_at(challenge.len() / 2);
    let secret = Md5::digest(password.as_bytes());
    Md5::new().chain_update(before).chain_update(secret).chain_update(after).finalize().to_vec()
}

#[cfg(test)]
#[path = "files/tests.rs"]
mod tests;
