//! A client session with the master, which sends the requests of `mfsmount` and the `mfs…` tools
//! directly. The entry point is [`FileSystemSession::open`].
//!
//! A master registers any connection from an address that an export allows. Paths, trash, goals,
//! quotas and the like are therefore reached over the SSH connection that is already open, and
//! nothing is mounted. If mfsctl or a node dies, it leaves no mount behind, only a session without
//! open files, which the master forgets. Names are handled as bytes throughout, and no tool's
//! output is parsed. The trash needs a session of the meta file system, and everything else a
//! session of `/`.
//!
//! The message layouts come from the comments of `mfscommon/MFSCommunication.h` and the checks in
//! `mfsmaster/matoclserv.c`, from 3.0.97 to 4.59.2. The session registers with the master's own
//! version, so responses have the layout of that version.

mod chunks;
mod directory;
mod protection;
mod settings;
mod status;
mod trash;
mod tree;

use std::io::{self, BufReader, Read, Write};
use std::time::{Duration, Instant};

pub use chunks::{
    CHUNK_SIZE, ChunkCopies, ChunkCopy, ChunkPosition, CopyHistogram, CopyState, RepairCounts,
    WRITE_QUOTA_RESERVE,
};
pub use directory::{DirectorySettings, DirectoryState};
use md5::{Digest, Md5};
pub use protection::SNAPSHOT_DIRECTORY;
pub use settings::{
    EATTR_NAMES, NewStorageClass, PROTECTION_EATTRS, QuotaLimits, SNAPSHOT_EATTR, SetMode,
    SetOutcome, SettingCount, StoragePolicy,
};
pub use status::MasterStatus;
pub use trash::{TrashEntry, TrashFile};
pub use tree::{
    DirStats, DirectoryEntry, Inode, InodeAttributes, InodeKind, MAX_NAME_LENGTH,
    MAX_TRASH_PATH_LENGTH, ROOT_INODE, TreeWalk,
};

pub use super::QuotaState;
use super::sessions::ExportAccessOptions;
use super::wire::PayloadReader;
use super::{
    MasterClient, MasterReport, ProtocolError, ProtocolStream, ReleaseVersion, SessionRights,
    frame, version,
};
use crate::password::ExportPassword;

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
/// The maximum number of pipelined requests. It is large enough to make the network latency
/// irrelevant.
const MAX_REQUESTS_IN_FLIGHT: usize = 16 << 10;
/// The maximum total size of pipelined requests, in bytes.
const MAX_BYTES_IN_FLIGHT: usize = 512 << 10;

/// The idle time after which a NOP is sent. A master disconnects a client that has sent nothing for
/// ten seconds (matoclserv.c, `timeout`).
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
    /// The name is not valid for a file.
    #[error("{:?} is not a valid file name", String::from_utf8_lossy(.0))]
    InvalidName(Vec<u8>),
    /// The operation is not possible with this version of MooseFS, in the master's current state,
    /// or with these arguments. Holds the explanation.
    #[error("{0}")]
    Impossible(String),
    /// The master is older than the oldest supported version.
    #[error("MooseFS {0} is older than {OLDEST_SUPPORTED_VERSION}")]
    TooOld(ReleaseVersion),
}

impl FilesError {
    /// Returns the master's status code, or `None` for other kinds of errors.
    pub fn status(&self) -> Option<MasterStatus> {
        match self {
            Self::Status(status) => Some(*status),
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

/// The master's response to one request: the payload, or an error status.
type SessionResponse = Result<Vec<u8>, MasterStatus>;

/// A connection that buffers reads and sends keepalives. Buffering matters because responses are
/// small and every read from an SSH channel is expensive.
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
    /// Reads from the buffer, and first sends a NOP if one is due. Waiting for many responses can
    /// take long, because the master writes each change to its disk first.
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

/// A registered client session with a master, through which files, directories and the trash are
/// inspected and changed.
pub struct FileSystemSession<'a> {
    stream: KeepaliveStream<'a>,
    version: ReleaseVersion,
    id: u32,
    meta_id: u64,
    export_options: ExportAccessOptions,
    next_request_id: u32,
}

impl<'a> FileSystemSession<'a> {
    /// Registers a session on a new connection to the master's client port. `mount_point` is only a
    /// label, which the master shows in its list of sessions. `password` has the notation of
    /// [`ExportPassword::parse`].
    ///
    /// # Errors
    /// A [`MasterStatus`] names the missing permission: there is no export for this address, or a
    /// password is required or wrong.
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

        let mut session = Self {
            stream,
            version,
            id: 0,
            meta_id: 0,
            export_options: ExportAccessOptions::default(),
            next_request_id: 0,
        };

        let proof = match password {
            None => Vec::new(),
            Some(password) => {
                let random = session.send_register_request(&[GET_RANDOM])?;
                compute_password_proof(&random, password)
            }
        };
        let mut request =
            vec![if kind == SessionKind::Root { NEW_SESSION } else { NEW_META_SESSION }];
        request.extend(version.to_wire());
        append_with_u32_length(&mut request, format!("{mount_point}\0").as_bytes());
        if kind == SessionKind::Root {
            append_with_u32_length(&mut request, b"/\0");
        }

        // The id of a previous session is sent as zero. Otherwise a master may mistake this for a
        // reconnecting client from the same address.
        request.extend([0; 12]);
        request.extend(proof);

        let refuses_at_start = version < ACCEPTS_CLIENTS_AT_START_SINCE;
        let response = session.send_register_request(&request).map_err(|error| match error {
            FilesError::Protocol(ProtocolError::Closed { .. }) if refuses_at_start => {
                FilesError::Impossible(
                    "the master closed the connection: it refuses clients for a few seconds after \
                     it starts, and for two minutes if 100 or more chunks are missing"
                        .to_owned(),
                )
            }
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
        }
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

    /// Sends a `FUSE_REGISTER` subcommand and returns the payload of the response, which is empty
    /// for a plain success status.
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

    /// Receives the payload of the next response to `message`. Other frames are skipped: a master
    /// also notifies clients of changed files, which this session does not cache.
    fn receive_payload(&mut self, message: SessionMessage) -> Result<Vec<u8>, ProtocolError> {
        loop {
            let (command, payload) = frame::receive_frame(&mut self.stream, message.name)?;
            if command == message.command + 1 {
                return Ok(payload);
            }
        }
    }

    /// Sends one request and returns the payload of its response. An error status becomes
    /// [`FilesError::Status`].
    fn send_request(
        &mut self,
        message: SessionMessage,
        payload: &[u8],
    ) -> Result<Vec<u8>, FilesError> {
        self.send_batch(vec![(message, payload.to_vec())])?.remove(0).map_err(FilesError::Status)
    }

    /// Sends many requests, pipelined in windows of bounded size, and returns the responses in the
    /// order of the requests.
    fn send_batch(
        &mut self,
        requests: Vec<(SessionMessage, Vec<u8>)>,
    ) -> Result<Vec<SessionResponse>, FilesError> {
        let mut responses = Vec::with_capacity(requests.len());
        let mut rest = requests.as_slice();
        while !rest.is_empty() {
            let mut count = 0;
            let mut batch = Vec::new();
            let first = self.next_request_id;
            for (message, payload) in rest.iter().take(MAX_REQUESTS_IN_FLIGHT) {
                if count > 0 && batch.len() + payload.len() + 12 > MAX_BYTES_IN_FLIGHT {
                    break;
                }
                let number = first.wrapping_add(count as u32);
                batch
                    .extend(encode_frame(*message, &[&number.to_be_bytes()[..], payload].concat()));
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

    /// Sends short requests that the master may answer in any order, and returns the responses in
    /// the order of the requests.
    fn send_unordered_batch(
        &mut self,
        message: SessionMessage,
        payloads: &[Vec<u8>],
    ) -> Result<Vec<SessionResponse>, FilesError> {
        let mut responses = Vec::with_capacity(payloads.len());
        for window in payloads.chunks(MAX_REQUESTS_IN_FLIGHT) {
            let first = self.next_request_id;
            let mut batch = Vec::new();
            for payload in window {
                let id = self.next_request_id.to_be_bytes();
                batch.extend(encode_frame(message, &[&id[..], payload].concat()));
                self.next_request_id = self.next_request_id.wrapping_add(1);
            }
            frame::send_frames(&mut self.stream, message.name, &batch)?;

            let mut received = vec![None; window.len()];
            for _ in window {
                let payload = self.receive_payload(message)?;
                let mut reader = PayloadReader::new(message.name, &payload);
                let id = reader.read_u32()?;
                let Some(slot @ None) = received.get_mut(id.wrapping_sub(first) as usize) else {
                    let reason = format!("unexpected answer to request {id}");
                    return Err(reader.malformed_error(reason).into());
                };
                *slot = Some(decode_response(payload));
            }
            responses.extend(received.into_iter().flatten());
        }
        Ok(responses)
    }

    /// Receives the response to the request `request_id`.
    fn receive_response(
        &mut self,
        message: SessionMessage,
        request_id: u32,
    ) -> Result<SessionResponse, ProtocolError> {
        let payload = self.receive_payload(message)?;
        let mut reader = PayloadReader::new(message.name, &payload);
        let received_id = reader.read_u32()?;
        if received_id != request_id {
            return Err(reader.malformed_error(format!(
                "unexpected answer to request {received_id} instead of {request_id}"
            )));
        }
        Ok(decode_response(payload))
    }
}

/// Decodes what follows the request's id in a response: either a payload or a single status byte,
/// where 0 means success.
fn decode_response(mut payload: Vec<u8>) -> SessionResponse {
    match payload.as_slice() {
        [_, _, _, _, 0] => Ok(Vec::new()),
        [_, _, _, _, status] => Err(MasterStatus(*status)),
        _ => Ok(payload.split_off(4)),
    }
}

/// Builds the frame for a request: the command number, the length and the payload.
fn encode_frame(message: SessionMessage, payload: &[u8]) -> Vec<u8> {
    let mut frame = Vec::with_capacity(payload.len() + 8);
    frame::ProtocolRequest { name: message.name, command: message.command, payload }
        .encode(&mut frame);
    frame
}

/// Appends `text` to `out`, preceded by its length as a big-endian 32-bit number.
fn append_with_u32_length(out: &mut Vec<u8>, text: &[u8]) {
    out.extend(u32::try_from(text.len()).unwrap_or(u32::MAX).to_be_bytes());
    out.extend(text);
}

/// Appends `name` to `out`, preceded by its length in one byte. The caller must have checked that
/// the name has at most 255 bytes.
fn append_name(out: &mut Vec<u8>, name: &[u8]) {
    out.push(u8::try_from(name.len()).unwrap_or(u8::MAX));
    out.extend(name);
}

/// Appends the credentials of root to a request: user 0 with the single group 0.
fn append_root_credentials(out: &mut Vec<u8>) {
    out.extend([0, 0, 0, 0, 0, 0, 0, 1, 0, 0, 0, 0]);
}

/// Computes the response to the master's password challenge: the MD5 of the challenge's first half,
/// the password's MD5 and the second half.
fn compute_password_proof(challenge: &[u8], password: &str) -> Vec<u8> {
    let (before, after) = challenge.split_at(challenge.len() / 2);
    let secret = ExportPassword::parse(password).digest();
    Md5::new().chain_update(before).chain_update(secret).chain_update(after).finalize().to_vec()
}

#[cfg(test)]
mod tests {
    //! Tests of [`FileSystemSession`] against a peer that replays prepared responses.

    use std::rc::Rc;

    use super::*;
    use crate::protocol::testing::ScriptedPeer;
    use crate::protocol::{ArchiveRule, ChunkPlacement, InodeLocation};

    const VERSION: (u32, &[u8]) = (11, &[0, 3, 0, 234, b'3', 0]);

    /// Builds the response to a successful registration with these session flags and this mapping
    /// of root.
    fn registration_response(flags: u8, root_uid: u8) -> Vec<u8> {
        let mut answer =
            vec![0, 3, 0, 234, 0, 0, 0, 7, 0, 0, 0, 0, 0, 0, 0, 9, flags, 0, 0, 0, 0, 0, root_uid];
        answer.resize(35, 0);
        answer.extend([1, 9, 0, 0, 0, 0, 255, 255, 255, 255]); // any goal and any trash time
        answer
    }

    /// Opens a session with a master that then sends these response frames.
    fn session_with_responses(responses: &[(u32, &[u8])]) -> FileSystemSession<'static> {
        let registered = registration_response(0, 0);
        let frames = [&[VERSION, (401, registered.as_slice())][..], responses].concat();
        FileSystemSession::open(ScriptedPeer::from_frames(&frames), SessionKind::Root, "/x", None)
            .unwrap()
    }

    #[test]
    fn new_class_is_encoded_for_each_master_version() {
        let places = |text: &str| ChunkPlacement::parse(text).unwrap();
        let mut class = NewStorageClass {
            name: "x".into(),
            create_on: None,
            keep_on: places("A"),
            archive: None,
            archive_min_bytes: 0,
        };
        let three = ReleaseVersion::new(3, 0, 97);
        let four = ReleaseVersion::new(4, 57, 5);
        let a = [0, 0, 0, 1, 0, 0, 0, 0, 0, 0, 0, 0, 0, 0, 0, 0];
        assert_eq!(
            class.encode_request(three).unwrap(),
            [&[1, b'x', 0, 0, 1, 0, 0, 1, 1, 1][..], &a, &a, &a].concat()
        );

        class.archive = Some(ArchiveRule { placement: places("EC4+1"), after_hours: 48 });
        assert!(class.encode_request(three).unwrap_err().contains("needs MooseFS 4"));
        let request = class.encode_request(four).unwrap();
        let (head, expressions) = request.split_at(request.len() - 2 * 128);
        assert_eq!(
            head,
            [&[1, b'x', 1, 0, 1, 0, 48, 0, 0, 0x41, 0][..], &[0; 16], &[0, 1, 1, 0]].concat()
        );
        assert_eq!((expressions[0], expressions[1..].iter().all(|b| *b == 0)), (0xC0, true));

        class.archive = Some(ArchiveRule { placement: places("B"), after_hours: 36 });
        assert!(class.encode_request(three).unwrap_err().contains("whole days"));
        class.archive = Some(ArchiveRule { placement: places("B"), after_hours: 70_000 });
        assert!(class.encode_request(four).is_err());
    }

    #[test]
    fn repair_attempts_are_merged() {
        let mut sum = RepairCounts::default();
        for (unchanged, erased, older) in [(3, 1, 0), (3, 0, 1), (4, 0, 0)] {
            sum.add_attempt(RepairCounts { unchanged, erased, older });
        }
        assert_eq!(sum, RepairCounts { unchanged: 2, erased: 1, older: 1 });
    }

    #[test]
    fn parts_and_outdated_copies_are_not_replicas() {
        let copy =
            |port, state, part| ChunkCopy { address: [10, 0, 0, 1].into(), port, state, part };
        let copies = vec![
            copy(1, CopyState::Valid, 0),
            copy(2, CopyState::MarkedForRemoval, 0),
            copy(3, CopyState::Outdated, 0),
            copy(4, CopyState::Invalid, 0),
            copy(5, CopyState::Valid, 0x10),
        ];
        let chunk = ChunkCopies { index: 0, span: 1, chunk: 1, version: 1, copies };

        assert_eq!(Vec::from_iter(chunk.readable_replicas().map(|server| server.port())), [1, 2]);
    }

    #[test]
    fn a_locked_chunk_is_answered_after_later_ones() {
        let mut files = session_with_responses(&[
            (433, &[0, 0, 0, 1, 2, 0, 0]),
            (433, &[0, 0, 0, 2, MasterStatus::ENOENT.0]),
            (433, &[0, 0, 0, 0, MasterStatus::LOCKED.0]),
        ]);
        let positions = [0, 1, 2].map(|index| ChunkPosition { file: Inode(5), index });

        assert_eq!(files.wait_until_unlocked(&positions).unwrap(), [false, true, true]);
    }

    #[test]
    fn a_password_is_proved_without_sending_it() {
        let random: Vec<u8> = (0..32).collect();
        let hex: String =
            compute_password_proof(&random, "secret").iter().map(|b| format!("{b:02x}")).collect();
        assert_eq!(hex, "52e26806aa4187d43d08d5bc6b284a96");
    }

    #[test]
    fn keepalive_is_sent_while_waiting_for_responses() {
        let peer = ScriptedPeer::from_bytes([1_u8; 3]);
        let received = Rc::clone(&peer.received);
        let mut stream = KeepaliveStream::new(Box::new(peer));
        let mut byte = [0];
        stream.read_exact(&mut byte).unwrap();
        assert!(received.borrow().is_empty(), "it spoke a moment ago");
        stream.last_write = Instant::now().checked_sub(2 * KEEPALIVE_INTERVAL).unwrap();
        stream.read_exact(&mut byte).unwrap();
        stream.read_exact(&mut byte).unwrap();
        assert_eq!(*received.borrow(), frame::NOP_FRAME, "once");
    }

    #[test]
    fn rights_are_read_from_the_registration() {
        let rights = |flags, root| {
            FileSystemSession::open(
                ScriptedPeer::from_frames(&[VERSION, (401, &registration_response(flags, root))]),
                SessionKind::Root,
                "/x",
                None,
            )
            .unwrap()
            .rights()
        };

        assert_eq!(rights(8, 0), SessionRights { write: true, root: true, admin: true });
        assert_eq!(rights(1, 99), SessionRights { write: false, root: false, admin: false });

        let refused = FileSystemSession::open(
            ScriptedPeer::from_frames(&[VERSION, (401, &[36])]),
            SessionKind::Meta,
            "/x",
            None,
        )
        .err()
        .unwrap();
        assert_eq!(refused.to_string(), "a password is needed");

        let old = FileSystemSession::open(
            ScriptedPeer::from_frames(&[(11, &[0, 2, 0, 20])]),
            SessionKind::Root,
            "/x",
            None,
        )
        .err()
        .unwrap();
        assert!(matches!(old, FilesError::TooOld(_)));
    }

    #[test]
    fn disconnect_by_starting_old_master_is_explained() {
        let error_message = |last: u8| {
            FileSystemSession::open(
                ScriptedPeer::from_frames(&[(11, &[0, 3, 0, last])]),
                SessionKind::Root,
                "/x",
                None,
            )
            .err()
            .unwrap()
            .to_string()
        };
        assert!(
            error_message(194).contains("after it starts")
                && error_message(234).contains("before the answer was complete")
        );
    }

    #[test]
    fn snapshot_attribute_is_set_where_the_master_omits_it() {
        let folder = [&[0_u8, 0, 0, 2, 0, 0, 0, 9, 0, 0x21, 0xC0][..], &[0; 33]].concat();
        let changed = |number: u8| [&[0, 0, 0, number][..], &[0; 12]].concat();
        let lowered = changed(3);
        let raised = changed(4);
        let registered = registration_response(0, 0);
        for (last, marks) in [(194, false), (202, true), (206, false)] {
            let version = [0, 3, 0, last];
            let peer = ScriptedPeer::from_frames(&[
                (11, &version),
                (401, &registered),
                (407, &[0, 0, 0, 0, 3]),
                (469, &[0, 0, 0, 1, 0]),
                (407, &folder),
                (475, &lowered),
                (475, &raised),
            ]);
            let received = Rc::clone(&peer.received);
            let mut files = FileSystemSession::open(peer, SessionKind::Root, "/x", None).unwrap();
            files.create_snapshot(Inode(5), ROOT_INODE, b"b").unwrap();
            let mark = [0, 0, 1, 0xDA, 0, 0, 0, 14, 0, 0, 0, 4, 0, 0, 0, 9, 0, 0, 0, 0, 0x10, 5];
            assert_eq!(received.borrow().ends_with(&mark), marks, "{last}");
        }
    }

    /// Builds the statistics response for a directory that contains `entries` times 65,536 inodes.
    fn dir_stats_response(request_id: u8, entries: u8) -> Vec<u8> {
        [&[0, 0, 0, request_id, 0, entries, 0, 0][..], &[0; 36]].concat()
    }

    /// Builds one entry of a directory listing. `kind` is MooseFS's number for the file type.
    fn encode_directory_entry(inode: u8, kind: u8) -> Vec<u8> {
        [&[1, b'a' + inode, 0, 0, 0, inode, 0, kind << 4, 0][..], &[0; 33]].concat()
    }

    #[test]
    fn large_tree_is_queried_in_several_requests() {
        let list = [
            vec![0, 0, 0, 1],
            vec![0; 8],
            encode_directory_entry(5, 2),
            encode_directory_entry(6, 1),
            encode_directory_entry(7, 3),
        ]
        .concat();
        let encode =
            |numbers: &[u32]| numbers.iter().flat_map(|n| n.to_be_bytes()).collect::<Vec<u8>>();
        let mut files = session_with_responses(&[
            (463, &dir_stats_response(0, 0x20)), // two million
            (429, &list),
            (463, &dir_stats_response(2, 0)),
            (443, &encode(&[3, 0, 1, 3600, 1])),
            (443, &encode(&[4, 1, 1, 3600, 10, 3600, 2])),
            (443, &encode(&[5, 1, 0, 7200, 1])),
            (443, &[0, 0, 0, 6, 1]), // a link
        ]);

        let settings = |value, files, folders| SettingCount { value, files, directories: folders };
        assert_eq!(
            files.query_trash_times(ROOT_INODE, true).unwrap(),
            [settings(3600, 10, 3), settings(7200, 1, 0)]
        );
    }

    #[test]
    fn large_tree_is_changed_in_several_requests() {
        let changed =
            |number: u8, changed: u8| [&[0, 0, 0, number, 0, 0, 0, changed][..], &[0; 8]].concat();
        let list = [
            vec![0, 0, 0, 2],
            vec![0; 8],
            encode_directory_entry(5, 2),
            encode_directory_entry(6, 1),
            encode_directory_entry(7, 3),
        ]
        .concat();

        let mut files = session_with_responses(&[
            (463, &dir_stats_response(0, 0x20)), // two million
            (445, &changed(1, 1)),
            (429, &list),
            (463, &dir_stats_response(3, 0)),
            (445, &changed(4, 10)),
            (445, &changed(5, 1)),
            (445, &[0, 0, 0, 6, 1]), // a link
        ]);

        let sum = files.set_trash_time(ROOT_INODE, 3600, SetMode::Set, true).unwrap();
        assert_eq!(sum, SetOutcome { changed: 12, unchanged: 0, refused: 0 });
        // The export allows no such trash time.
        let mut files = session_with_responses(&[
            (463, &dir_stats_response(0, 0x20)),
            (445, &[0, 0, 0, 1, 1]),
            (429, &list),
            (463, &dir_stats_response(3, 0)),
            (445, &[0, 0, 0, 4, 1]),
            (445, &[0, 0, 0, 5, 1]),
            (445, &[0, 0, 0, 6, 1]),
        ]);
        assert!(matches!(
            files.set_trash_time(ROOT_INODE, 3600, SetMode::Set, true),
            Err(FilesError::Status(MasterStatus::EPERM))
        ));
    }

    #[test]
    fn huge_directories_are_listed_one_at_a_time() {
        let list = |number: u8, entries: &[Vec<u8>]| {
            [&[0, 0, 0, number][..], &[0; 8], entries.concat().as_slice()].concat()
        };
        let mut files = session_with_responses(&[
            (463, &dir_stats_response(0, 0x40)),
            (
                429,
                &list(
                    1,
                    &[
                        encode_directory_entry(5, 2),
                        encode_directory_entry(6, 2),
                        encode_directory_entry(7, 2),
                        encode_directory_entry(8, 2),
                    ],
                ),
            ),
            (463, &dir_stats_response(2, 0x20)), // two million
            (463, &dir_stats_response(3, 0x20)),
            (463, &dir_stats_response(4, 1)),
            (463, &dir_stats_response(5, 1)),
            (429, &list(6, &[encode_directory_entry(9, 1)])),
            (429, &list(7, &[encode_directory_entry(10, 1)])),
            (429, &list(8, &[encode_directory_entry(11, 1)])),
            (429, &list(9, &[encode_directory_entry(12, 1)])),
        ]);

        let mut parts = Vec::new();
        let walked = files.walk_tree::<FilesError>(ROOT_INODE, &mut |_, found| {
            parts.push(found.len());
            Ok(())
        });
        walked.unwrap();
        assert_eq!(parts, [4, 1, 1, 2]);
    }

    #[test]
    fn responses_are_matched_to_requests_and_other_frames_are_skipped() {
        let mut files = session_with_responses(&[
            (0, &[0; 4]),
            (461, &[0, 0, 0, 0, 0]),
            (461, &[0, 0, 0, 1, 3]),
        ]);
        assert_eq!(
            files.purge_from_trash(&[Inode(5), Inode(6)]).unwrap(),
            [Ok(()), Err(MasterStatus::ENOENT)]
        );
        let mut files = session_with_responses(&[(461, &[0, 0, 0, 9, 0])]);
        assert!(files.purge_from_trash(&[Inode(5)]).is_err(), "an answer to another request");
    }

    #[test]
    fn file_with_truncated_path_is_not_undeleted() {
        let path = b"/folder".repeat(150);
        assert_eq!(
            session_with_responses(&[]).undelete(&[(Inode(5), &path, &path)]).unwrap(),
            [Err(MasterStatus::ENAMETOOLONG)]
        );
    }

    #[test]
    fn chunkserver_notification_does_not_disturb_a_query_without_request_id() {
        let place = [[5_u32, 7, 3].map(u32::to_be_bytes).concat(), b"a/b".to_vec()].concat();
        let mut files = session_with_responses(&[(706, &[0; 4]), (537, &place)]);
        assert_eq!(files.resolve_paths(&[5]).unwrap()[&5], [InodeLocation::Live(b"/a/b".to_vec())]);
    }

    #[test]
    fn frame_limit_accepts_long_responses_and_rejects_other_services() {
        let end = |head: [u8; 8]| {
            frame::receive_frame(&mut ScriptedPeer::from_bytes(head), "x").unwrap_err()
        };
        let [a, b, c, d] = (200_u32 << 20).to_be_bytes();
        assert!(
            matches!(end([0, 0, 1, 173, a, b, c, d]), ProtocolError::Closed { .. }),
            "a folder of three million files"
        );
        for greeting in [b"HTTP/1.1", b"220 mail"] {
            assert!(matches!(end(*greeting), ProtocolError::TooLarge { .. }));
        }
    }

    #[test]
    fn forbidden_listing_is_an_error_and_not_an_empty_directory() {
        let folders = |status: u8| {
            let mut files = session_with_responses(&[(429, &[0, 0, 0, 0, status])]);
            files
                .list_directories(&[ROOT_INODE])
                .map(|lists| lists.len())
                .map_err(|error| error.status())
        };
        assert_eq!([3, 2, 1].map(folders), [Ok(1), Ok(1), Err(Some(MasterStatus::EPERM))]);
    }

    #[test]
    fn too_few_parts_of_an_older_version_become_zeros() {
        let is_only_old = |copies: &[(u8, CopyState)]| {
            let copy = |&(part, state): &(u8, CopyState)| ChunkCopy {
                address: std::net::Ipv4Addr::LOCALHOST,
                port: 9422,
                state,
                part,
            };
            ChunkCopies {
                index: 0,
                span: 1,
                chunk: 7,
                version: 2,
                copies: copies.iter().map(copy).collect(),
            }
            .has_fallback_version()
        };

        let old = CopyState::Outdated;
        let valid = CopyState::Valid;
        assert!(
            is_only_old(&[(0, old)])
                && is_only_old(&[(0x10, valid), (0x11, old), (0x12, old), (0x13, old)])
        );
        assert!(
            !is_only_old(&[(0x10, old), (0x11, old), (0x12, old)])
                && !is_only_old(&[(0, valid), (0x10, old)])
        );
    }

    #[test]
    fn unwritten_end_of_a_file_is_not_a_lost_chunk() {
        let session = registration_response(0, 0);
        let number = |n: u32| n.to_be_bytes();
        let counts = [vec![number(0), number(1), number(1)], vec![number(0); 9], vec![number(1)]]
            .concat()
            .concat();
        let answer =
            |at: u32, chunk: u64| [&number(at)[..], &chunk.to_be_bytes(), &number(1)].concat();
        let first = answer(1, 7);
        let hole = answer(2, 0);
        let lost = [&number(3)[..], &[13]].concat();
        let four: (u32, &[u8]) = (11, &[0, 4, 57, 10, b'4', 0]);
        let frames =
            [four, (401, &session), (441, &counts), (441, &first), (441, &hole), (441, &lost)];
        let mut files = FileSystemSession::open(
            ScriptedPeer::from_frames(&frames),
            SessionKind::Root,
            "/x",
            None,
        )
        .unwrap();

        let chunks = files.list_chunks(Inode(5), 5 * CHUNK_SIZE).unwrap();
        assert_eq!(
            chunks.iter().map(|c| (c.index, c.chunk)).collect::<Vec<_>>(),
            [(0, 7), (1, 0), (2, u64::MAX), (3, 0), (4, 0)]
        );
    }

    #[test]
    fn long_run_of_holes_is_one_entry() {
        let number = |n: u32| n.to_be_bytes();
        let counts = [vec![number(0), number(0), number(2)], vec![number(0); 9], vec![number(18)]]
            .concat()
            .concat();
        let answer = |at: u32| {
            [&number(at)[..], &u64::from(at == 1 || at == 20).to_be_bytes(), &number(1)].concat()
        };
        let answers: Vec<Vec<u8>> = (1..=20).map(answer).collect();
        let frames: Vec<(u32, &[u8])> = std::iter::once(&counts)
            .chain(&answers)
            .map(|answer| (441, answer.as_slice()))
            .collect();
        let chunks = session_with_responses(&frames).list_chunks(Inode(5), 1 << 50).unwrap();
        let entries: Vec<_> = chunks.iter().map(|c| (c.index, c.span, c.chunk)).collect();
        assert_eq!(entries, [(0, 1, 1), (1, 18, 0), (19, 1, 1), (20, (1 << 24) - 20, 0)]);

        let json = serde_json::to_value(&chunks[..2]).unwrap();
        assert_eq!((json[0].get("places"), json[1]["places"].as_u64()), (None, Some(18)));
    }

    #[test]
    fn default_grace_period_is_not_attributed_to_the_directory() {
        let week = 604_800_u32.to_be_bytes();
        let grace = |is_default: &[u8]| {
            let answer = [&[0, 0, 0, 0, 1], is_default, &week, &[0; 84]].concat();
            session_with_responses(&[(477, &answer)]).query_quota(ROOT_INODE).unwrap().grace
        };
        assert_eq!(
            [grace(&[]), grace(&[0]), grace(&[1])],
            [Some(604_800), Some(604_800), None],
            "set again, it would stay for good"
        );
    }

    #[test]
    fn grace_period_defaults_to_a_week_in_version_3_too() {
        let session = registration_response(8, 0);
        let first = vec![0_u8; 93];
        let mut second = first.clone();
        second[3] = 1;

        let sent_grace = |version: &[u8], grace: Option<u32>| {
            let peer = ScriptedPeer::from_frames(&[
                (11, version),
                (401, &session),
                (477, &first),
                (477, &second),
            ]);
            let received = Rc::clone(&peer.received);
            let mut files = FileSystemSession::open(peer, SessionKind::Root, "/x", None).unwrap();
            files
                .set_quota(
                    ROOT_INODE,
                    QuotaLimits { size: Some(1 << 40), ..QuotaLimits::default() },
                    QuotaLimits::default(),
                    grace,
                )
                .unwrap();

            let received = received.borrow();
            let order = &received[received.len() - 69..];
            u32::from_be_bytes([order[9], order[10], order[11], order[12]])
        };

        let three = [0, 3, 0, 194];
        let four = [0, 4, 59, 4];
        assert_eq!(
            [sent_grace(&three, None), sent_grace(&three, Some(60)), sent_grace(&four, None)],
            [604_800, 60, 0]
        );
        assert_eq!(
            [sent_grace(&three, Some(0)), sent_grace(&four, Some(0))],
            [604_800, 0],
            "3.x would keep the old period"
        );
    }

    #[test]
    fn protection_attributes_are_refused_for_old_masters() {
        let session = registration_response(8, 0);
        let mut files = FileSystemSession::open(
            ScriptedPeer::from_frames(&[(11, &[0, 3, 0, 194, b'3', 0]), (401, &session)]),
            SessionKind::Root,
            "/x",
            None,
        )
        .unwrap();
        assert!(matches!(
            files.set_eattrs(ROOT_INODE, PROTECTION_EATTRS, SetMode::Raise, false),
            Err(FilesError::Impossible(_))
        ));
    }

    #[test]
    fn invalid_file_names_are_not_sent() {
        let mut files = session_with_responses(&[]);
        for name in [&b""[..], b".", b"..", b"a/b", b"a\0", &[b'a'; 256]] {
            assert!(matches!(
                files.lookup_child(ROOT_INODE, name),
                Err(FilesError::InvalidName(_))
            ));
        }
    }
}
