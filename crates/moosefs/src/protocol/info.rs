//! Decodes `INFO`, the status of the master itself. The entry point is [`decode_master_info`].
//!
//! The length identifies the layout, which grew over the versions: 121 (2.0), 129 (exports
//! checksum), 137 (free space), 149 (clock, 3.0.117), 173 (EC and metadata id), 181, 193, and 205
//! (EC 4+n, 4.59).

use serde::Serialize;

use super::frame::ProtocolRequest;
use super::wire::PayloadReader;
use super::{ProtocolError, ReleaseVersion};

pub(super) const REQUEST: ProtocolRequest =
    ProtocolRequest { name: "INFO", command: 510, payload: &[] };

/// The status of the master and the totals of the file system. Sizes are in bytes.
#[derive(Debug, Clone, PartialEq, Serialize)]
pub struct MasterInfo {
    pub version: ReleaseVersion,
    pub memory: u64,
    /// System time of its process, percent of one CPU.
    pub cpu_system_percent: f64,
    /// User time of its process, percent of one CPU.
    pub cpu_user_percent: f64,
    /// Space of all connected chunkservers.
    pub total_space: u64,
    /// Space clients may still fill.
    pub available_space: u64,
    /// Space not used on the disks.
    pub free_space: Option<u64>,
    /// Length of the files in the trash.
    pub trash_space: u64,
    pub trash_files: u32,
    /// Length of the files deleted while open.
    pub sustained_space: u64,
    /// Files deleted while open.
    pub sustained_files: u32,
    pub inodes: u32,
    pub directories: u32,
    pub files: u32,
    pub chunks: u32,
    /// Whole copies of chunks, the ones on disks marked for removal included.
    pub chunk_copies: u64,
    /// The end of the last metadata save, in seconds since 1970. `None` if there was none since the
    /// start.
    #[serde(rename = "last_store_time")]
    pub last_save_time: Option<u32>,
    /// The duration of the last save, in milliseconds.
    #[serde(rename = "last_store_duration_ms")]
    pub last_save_duration_ms: u32,
    #[serde(rename = "last_store_status")]
    pub last_save_status: MetadataSaveStatus,
    /// The metadata version of the last save (4.x).
    #[serde(rename = "last_store_metadata_version")]
    pub last_save_metadata_version: Option<u64>,
    /// `true` when the process is a serving master; the editions without built-in failover know no
    /// other state.
    pub serving: bool,
    /// The id of the next change, which must never decrease.
    pub metadata_version: u64,
    /// Id of the file system, as in the header of metadata.mfs (4.x).
    pub metadata_id: Option<u64>,
    /// Checksum over mfsexports.cfg as loaded.
    pub exports_checksum: Option<u64>,
    /// The master's clock, microseconds since 1970.
    pub clock_us: Option<u64>,
}

impl MasterInfo {
    /// Returns the unused space on the disks, or the space available to clients if the master does
    /// not report the former.
    pub fn free_bytes(&self) -> u64 {
        self.free_space.unwrap_or(self.available_space)
    }
}

/// How the metadata was last saved.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Serialize)]
#[serde(rename_all = "snake_case")]
pub enum MetadataSaveStatus {
    /// By a background process. This is also the value before the first save.
    Background,
    /// Downloaded from another master.
    Downloaded,
    /// By the master process itself.
    Foreground,
    /// Only a checksum was written, in the background, because an earlier save failed.
    Checksum,
    /// A number this program does not know.
    Other(u8),
}

/// The state number of the editions without built-in failover.
const MASTER_CE: u8 = 0xFF;

/// Decodes an `INFO` response. Fails if its length matches no known layout.
pub(super) fn decode_master_info(payload: &[u8]) -> Result<MasterInfo, ProtocolError> {
    let mut reader = PayloadReader::new(REQUEST.name, payload);
    let length = payload.len();
    if !matches!(length, 121 | 129 | 137 | 149 | 173 | 181 | 193 | 205) {
        return Err(reader.malformed_error("unknown form"));
    }

    let with_ec = length >= 173;
    let mut info = MasterInfo {
        version: reader.read_version()?,
        memory: reader.read_u64()?,
        cpu_system_percent: reader.read_u64()? as f64 / 1e7,
        cpu_user_percent: reader.read_u64()? as f64 / 1e7,
        total_space: reader.read_u64()?,
        available_space: reader.read_u64()?,
        free_space: if length >= 137 && length != 173 { Some(reader.read_u64()?) } else { None },
        trash_space: reader.read_u64()?,
        trash_files: reader.read_u32()?,
        sustained_space: reader.read_u64()?,
        sustained_files: reader.read_u32()?,
        inodes: reader.read_u32()?,
        directories: reader.read_u32()?,
        files: reader.read_u32()?,
        chunks: reader.read_u32()?,
        chunk_copies: if with_ec {
            // chunks kept as copies, as EC 8+n, and (205) as EC 4+n
            reader.read_bytes(if length == 205 { 12 } else { 8 })?;
            0
        } else {
            let copies = reader.read_u32()?;
            reader.read_u32()?; // copies on disks not marked for removal
            copies.into()
        },
        last_save_time: Some(reader.read_u32()?).filter(|time| *time > 0),
        last_save_duration_ms: reader.read_u32()?,
        last_save_status: match reader.read_u8()? {
            0 => MetadataSaveStatus::Background,
            1 => MetadataSaveStatus::Downloaded,
            2 => MetadataSaveStatus::Foreground,
            3 => MetadataSaveStatus::Checksum,
            other => MetadataSaveStatus::Other(other),
        },
        serving: matches!(reader.read_u8()?, MASTER_CE | 1),
        metadata_version: {
            // Fields of the built-in failover: next state, stable, in sync, the leader's address,
            // and the time of the state change.
            reader.read_bytes(11)?;
            reader.read_u64()?
        },
        exports_checksum: if length >= 129 { Some(reader.read_u64()?) } else { None },
        metadata_id: None,
        last_save_metadata_version: None,
        clock_us: None,
    };

    if with_ec {
        info.metadata_id = Some(reader.read_u64()?);
        info.last_save_metadata_version = Some(reader.read_u64()?);
        reader.read_u32()?; // its checksum
        info.chunk_copies = reader.read_u64()?;
        // EC parts, and copies there would be without EC
        reader.read_bytes(if length == 205 { 24 } else { 16 })?;
    }

    if matches!(length, 149 | 193 | 205) {
        info.clock_us = Some(reader.read_u64()?);
        reader.read_u32()?; // delay of a follower
    }

    reader.expect_end()?;
    Ok(info)
}
