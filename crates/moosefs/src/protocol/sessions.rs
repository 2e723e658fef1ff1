//! Decodes `SESSION_LIST`, the client sessions, in format 2, which is the same in every version
//! since 1.7.8. The entry point is [`decode_sessions`].

use std::net::Ipv4Addr;

use serde::Serialize;

use super::frame::ProtocolRequest;
use super::wire::PayloadReader;
use super::{OperationCounters, ProtocolError, ReleaseVersion};

pub(super) const REQUEST: ProtocolRequest =
    ProtocolRequest { name: "SESSION_LIST", command: 508, payload: &[2] };

/// The session of one client mount, as the master lists it.
#[derive(Debug, Clone, PartialEq, Eq, Serialize)]
pub struct ClientSession {
    pub id: u32,
    /// The address from which the client connected.
    pub address: Ipv4Addr,
    pub version: ReleaseVersion,
    pub mount_point: String,
    /// The mounted directory of the file system, or `.` for the meta file system.
    #[serde(rename = "folder")]
    pub directory: String,
    pub open_files: u32,
    /// The number of connections, which is 0 while the client is disconnected.
    pub connections: u8,
    /// Seconds until an absent client is forgotten.
    pub expires: u32,
    #[serde(flatten)]
    pub options: ExportAccessOptions,
    /// The total numbers of operations requested from the master in this hour and in the last hour.
    pub operations: (u64, u64),
}

impl ClientSession {
    /// Returns whether the directory that the session mounted has been deleted.
    pub fn is_directory_deleted(&self) -> bool {
        self.directory.starts_with("(not ")
    }
}

/// The permissions and the user mapping that an export gives its sessions.
#[derive(Debug, Clone, Copy, Default, PartialEq, Eq, Serialize)]
pub struct ExportAccessOptions {
    pub read_only: bool,
    /// Whether a client may reconnect from another address.
    pub any_address: bool,
    /// Whether group lists are ignored in permission checks.
    pub ignore_gid: bool,
    /// Whether a client may administer quotas and the like.
    pub admin: bool,
    /// All users are mapped to one.
    pub map_all: bool,
    /// User and group root is mapped to.
    pub root: (u32, u32),
    /// User and group everybody is mapped to, when `map_all`.
    pub all: (u32, u32),
}

impl ExportAccessOptions {
    /// Reads the flag byte that the master sends for exports, for sessions and at registration. The
    /// user mappings are left at zero.
    pub(super) fn read_flags(reader: &mut PayloadReader) -> Result<Self, ProtocolError> {
        let flags = reader.read_u8()?;
        let has = |bit: u8| flags & bit != 0;
        let read_only = has(1);
        let any_address = has(2);
        let ignore_gid = has(4);
        let admin = has(8);
        let map_all = has(16);
        Ok(Self { read_only, any_address, ignore_gid, admin, map_all, ..Self::default() })
    }

    /// Reads the mappings of root and of all users, which come some bytes after the flags, and
    /// returns the completed options.
    pub(super) fn read_user_mappings(
        self,
        reader: &mut PayloadReader,
    ) -> Result<Self, ProtocolError> {
        Ok(Self {
            root: (reader.read_u32()?, reader.read_u32()?),
            all: (reader.read_u32()?, reader.read_u32()?),
            ..self
        })
    }
}

/// Decodes a `SESSION_LIST` response and sorts the sessions by address and id.
pub(super) fn decode_sessions(payload: &[u8]) -> Result<Vec<ClientSession>, ProtocolError> {
    Ok(decode_sessions_with_counters(payload)?.into_iter().map(|(session, _)| session).collect())
}

/// Decodes a `SESSION_LIST` response into the sessions, sorted by address and id, each with its
/// operation counters.
pub(super) fn decode_sessions_with_counters(
    payload: &[u8],
) -> Result<Vec<(ClientSession, OperationCounters)>, ProtocolError> {
    let mut reader = PayloadReader::new(REQUEST.name, payload);
    let counter_count = usize::from(reader.read_u16()?);
    let mut sessions = reader.read_records(|reader| read_session(counter_count, reader))?;
    sessions.sort_by_key(|(s, _)| (s.address, s.id));
    Ok(sessions)
}

/// Reads one session and its operation counters, of which there are `counter_count` for each hour.
fn read_session(
    counter_count: usize,
    reader: &mut PayloadReader,
) -> Result<(ClientSession, OperationCounters), ProtocolError> {
    let session = ClientSession {
        id: reader.read_u32()?,
        address: reader.read_ipv4()?,
        version: reader.read_version()?,
        open_files: reader.read_u32()?,
        connections: reader.read_u8()?,
        expires: reader.read_u32()?,
        mount_point: reader.read_string()?,
        directory: reader.read_string()?,
        options: ExportAccessOptions::read_flags(reader)?.read_user_mappings(reader)?,
        operations: (0, 0),
    };

    reader.read_bytes(10)?; // bounds of goals and trash times
    let mut hour =
        || (0..counter_count).map(|_| reader.read_u32()).collect::<Result<Vec<u32>, _>>();
    let operations = OperationCounters { this_hour: hour()?, last_hour: hour()? };
    let sum = |hour: &[u32]| hour.iter().copied().map(u64::from).sum();
    Ok((
        ClientSession {
            operations: (sum(&operations.this_hour), sum(&operations.last_hour)),
            ..session
        },
        operations,
    ))
}
