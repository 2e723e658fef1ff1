//! Decodes `CSERV_LIST`, the master's list of connected and previously known chunkservers. The
//! entry point is [`decode_chunkservers`].

use std::net::Ipv4Addr;

use serde::Serialize;

use super::frame::ProtocolRequest;
use super::wire::PayloadReader;
use super::{ChunkMatrix, ProtocolError, ReleaseVersion};

const PLAIN_REQUEST: ProtocolRequest =
    ProtocolRequest { name: "CSERV_LIST", command: 500, payload: &[] };
const MAINTENANCE_REQUEST: ProtocolRequest = ProtocolRequest { payload: &[1], ..PLAIN_REQUEST };

/// The first version of the master that reports the progress of a disk removal.
const REMOVAL_STATE_SINCE: ReleaseVersion = ReleaseVersion::new(3, 0, 38);

/// One chunkserver as the master sees it. Sizes are in bytes.
#[derive(Debug, Clone, PartialEq, Eq, Serialize)]
pub struct ChunkserverInfo {
    /// Address it is reached at.
    pub address: Ipv4Addr,
    /// The address that it registered with, which `MULTILAN_*` settings may map to another one.
    /// Chunkserver commands must use this address (since 4.26).
    #[serde(skip)]
    pub registered_address: Ipv4Addr,
    /// Its port for clients.
    pub port: u16,
    /// Number the master gave it.
    pub id: u16,
    /// The id that the master assigned to it.
    pub labels: String,
    /// Version, while connected.
    pub version: Option<ReleaseVersion>,
    pub connected: bool,
    /// Space used by chunks.
    pub used: u64,
    /// Space of its disks.
    pub total: u64,
    pub chunks: u32,
    /// Space used on disks marked for removal.
    pub removal_used: u64,
    /// Space of disks marked for removal.
    pub removal_total: u64,
    /// Chunks on disks marked for removal.
    pub removal_chunks: u32,
    pub removal: DiskRemovalState,
    /// I/O errors its disks reported.
    pub errors: u32,
    /// Length of its queue of operations.
    pub queue: u32,
    pub load: ChunkserverLoad,
    pub maintenance: MaintenanceMode,
}

impl ChunkserverInfo {
    /// Returns whether mfsmaster can place new copies on this chunkserver: it is connected and less
    /// than 99 % full (matocsserv.c).
    pub fn accepts_copies(&self) -> bool {
        self.connected
            && self.total > 0
            && self.total - self.used.min(self.total) > self.total / 100
    }

    /// Returns a copy that describes this chunkserver as if it were connected and empty.
    pub fn as_connected_and_empty(&self) -> Self {
        Self { connected: true, used: 0, total: self.total.max(1), ..self.clone() }
    }
}

/// The progress of draining the disks that are marked for removal.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Serialize)]
#[serde(rename_all = "snake_case")]
pub enum DiskRemovalState {
    /// No marked disk holds chunks.
    None,
    /// The master has not checked the chunks yet.
    Validating,
    /// Some chunks still depend on the marked disks.
    InProgress,
    /// The marked disks can be removed.
    Ready,
}

impl DiskRemovalState {
    /// Returns whether chunks may still depend on the marked disks.
    pub fn is_pending(self) -> bool {
        matches!(self, Self::Validating | Self::InProgress)
    }
}

/// The load state that the master assigns to a chunkserver.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Serialize)]
#[serde(rename_all = "snake_case", tag = "state", content = "seconds")]
pub enum ChunkserverLoad {
    Normal,
    /// The master spares the chunkserver for this many more seconds, after a period of trouble.
    Grace(u32),
    /// The chunkserver moves chunks between its own disks at high speed.
    FastRebalance,
    /// The chunkserver moves chunks between its own disks.
    Rebalance,
    /// The chunkserver is overloaded and receives no new work.
    Overloaded,
}

/// The maintenance mode of a chunkserver. While it is on, the absence of the chunkserver starts no
/// replication.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Serialize)]
#[serde(rename_all = "snake_case", tag = "mode", content = "seconds")]
pub enum MaintenanceMode {
    Off,
    /// Switched on by an operator.
    On,
    /// Switched on automatically after a clean stop. It expires after this many seconds, which
    /// masters report since 4.35.
    Temporary(Option<u32>),
}

/// Returns the `CSERV_LIST` request that a master of this version accepts.
pub(super) fn chunkservers_request_for(version: ReleaseVersion) -> ProtocolRequest<'static> {
    if version >= ReleaseVersion::new(4, 35, 0) { MAINTENANCE_REQUEST } else { PLAIN_REQUEST }
}

/// Decodes the `CSERV_LIST` response of a master of this version, and sorts the chunkservers by
/// address and port.
pub(super) fn decode_chunkservers(
    version: ReleaseVersion,
    payload: &[u8],
) -> Result<Vec<ChunkserverInfo>, ProtocolError> {
    let mut servers = PayloadReader::new(PLAIN_REQUEST.name, payload)
        .read_records(|reader| read_chunkserver(version, reader))?;
    servers.sort_by_key(|s| (s.address, s.port));
    Ok(servers)
}

/// Derives the removal state of `servers` from the chunk counters, if the master is too old to
/// report it.
///
/// A removal is complete when every chunk has all its copies on disks that are not marked for
/// removal.
pub(super) fn infer_removal_state(
    master_version: ReleaseVersion,
    chunks: &ChunkMatrix,
    servers: &mut [ChunkserverInfo],
) {
    let state = match chunks.regular.below_goal() {
        _ if !chunks.progress.is_settled() => DiskRemovalState::Validating,
        0 => DiskRemovalState::Ready,
        _ => DiskRemovalState::InProgress,
    };
    for server in servers
        .iter_mut()
        .filter(|s| master_version < REMOVAL_STATE_SINCE && s.removal != DiskRemovalState::None)
    {
        server.removal = state;
    }
}

/// Reads one entry of the list. It has 64 bytes, plus the labels since 2.1, the removal state since
/// 3.0.38, the registered address since 4.26, and the end of maintenance since 4.35.
fn read_chunkserver(
    master_version: ReleaseVersion,
    reader: &mut PayloadReader,
) -> Result<ChunkserverInfo, ProtocolError> {
    let flags = reader.read_u8()?;
    let version = ReleaseVersion::from_wire(
        u16::from(reader.read_u8()?),
        reader.read_u8()?,
        reader.read_u8()?,
    );
    let registered = if master_version >= ReleaseVersion::new(4, 26, 0) {
        Some(reader.read_ipv4()?)
    } else {
        None
    };
    let address = reader.read_ipv4()?;
    let port = reader.read_u16()?;
    let id = reader.read_u16()?;
    let used = reader.read_u64()?;
    let total = reader.read_u64()?;
    let chunks = reader.read_u32()?;
    let removal_used = reader.read_u64()?;
    let removal_total = reader.read_u64()?;
    let removal_chunks = reader.read_u32()?;
    let errors = reader.read_u32()?;
    let queue = reader.read_u32()?;
    let grace = reader.read_u32()?;
    let mask = if master_version >= ReleaseVersion::new(2, 1, 0) { reader.read_u32()? } else { 0 };
    let removal = if master_version >= REMOVAL_STATE_SINCE { reader.read_u8()? } else { 0 };
    let maintenance_seconds_left =
        if master_version >= ReleaseVersion::new(4, 35, 0) { reader.read_u32()? } else { u32::MAX };
    let connected = flags & 1 == 0;
    Ok(ChunkserverInfo {
        address,
        registered_address: registered.unwrap_or(address),
        port,
        id,
        labels: if mask == u32::MAX {
            String::new()
        } else {
            (0..26_u8)
                .filter(|bit| mask & (1 << bit) != 0)
                .map(|bit| char::from(b'A' + bit))
                .collect()
        },
        version: connected.then_some(version),
        connected,
        used,
        total,
        chunks,
        removal_used,
        removal_total,
        removal_chunks,
        removal: match (removal_chunks, removal) {
            (0, _) => DiskRemovalState::None,
            (_, 1) => DiskRemovalState::InProgress,
            (_, 2) => DiskRemovalState::Ready,
            _ => DiskRemovalState::Validating,
        },
        errors,
        queue,
        load: match grace {
            0xC000_0000.. => ChunkserverLoad::Overloaded,
            0x8000_0000.. => ChunkserverLoad::Rebalance,
            0x4000_0000.. => ChunkserverLoad::FastRebalance,
            1.. => ChunkserverLoad::Grace(grace),
            0 => ChunkserverLoad::Normal,
        },
        maintenance: match flags & 6 {
            0 => MaintenanceMode::Off,
            2 => MaintenanceMode::On,
            _ => MaintenanceMode::Temporary(
                (maintenance_seconds_left != u32::MAX).then_some(maintenance_seconds_left),
            ),
        },
    })
}
