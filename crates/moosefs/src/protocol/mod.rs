//! A client for MooseFS's own protocol: the status of a master and its chunkservers, chunkserver commands, and file system sessions
//! ([`files`]). The entry point is [`MasterClient::query_report`].
//!
//! One TCP connection to the client port (9421) answers in under a millisecond what the `mfscli` program needs a tenth of a second for, and
//! it distinguishes failures, which `mfscli` does not. No registration is needed. A request of the wrong size makes the master close the
//! connection, so its version is queried first. Queries are read-only; only [`MasterClient::send_chunkserver_command`] and sessions can
//! change something.
//!
//! The message layouts come from the comments of `mfscommon/MFSCommunication.h` in the MooseFS sources. Each field is tested against what
//! `mfscli` decoded from the same cluster at the same time (3.0.117 and 4.59.2).
//!
//! The module is pure except for [`MasterClient`], [`ChunkserverClient`] and sessions, which use a stream that the caller supplies.

mod activity;
mod charts;
mod chunkserver_command;
mod chunkservers;
mod classes;
mod disks;
mod exports;
pub mod files;
mod frame;
mod info;
mod labels;
mod loops;
mod matrix;
mod metaloggers;
mod missing;
mod quotas;
mod resolve;
mod sessions;
#[cfg(test)]
mod testing;
mod version;
mod wire;

use std::collections::{BTreeMap, BTreeSet};
use std::io::{Read, Write};
use std::time::Duration;

pub use activity::{MasterActivity, OperationCounters};
pub use chunkserver_command::{ChunkserverCommand, ChunkserverCommandStatus};
pub use chunkservers::{ChunkserverInfo, ChunkserverLoad, DiskRemovalState, MaintenanceMode};
pub use classes::{ArchiveRule, ClassFulfillment, StorageClass, StoragePhase};
pub use disks::{ChunkserverDisk, DiskError, DiskIoStats, DiskReadStats, LatencyStats};
pub use exports::{ExportEntry, SessionRights};
pub use info::{MasterInfo, MetadataSaveStatus};
pub use labels::{ChunkPlacement, ErasureCode, LabelExpressionError, LabelMode, LabelWord, ParsePlacementError, PlacementFit};
pub use loops::{ChunkLoop, FileCheckLoop};
pub use matrix::{ChunkHealthSummary, ChunkMatrix, RecountProgress};
pub use metaloggers::MetaloggerInfo;
pub use missing::{MissingChunk, MissingChunks};
pub use quotas::{DirectoryQuota, QuotaState, QuotaUsage};
pub use resolve::InodeLocation;
use serde::Serialize;
pub use sessions::{ClientSession, ExportAccessOptions};
pub use version::ReleaseVersion;

/// A connection to the client port of a MooseFS daemon, over any kind of transport.
pub trait ProtocolStream: Read + Write {}
impl<T: Read + Write + ?Sized> ProtocolStream for T {}

/// The maximum number of missing chunks whose files are resolved to paths.
const MAX_RESOLVED_MISSING_CHUNKS: usize = 10;

/// The reason why an exchange with a daemon failed. Each `message` field holds MooseFS's name for the message.
#[derive(Debug, thiserror::Error)]
#[non_exhaustive]
pub enum ProtocolError {
    /// Sending or receiving failed, or nothing arrived within the stream's timeout.
    #[error("{message}: {source}")]
    Io {
        message: &'static str,
        #[source]
        source: std::io::Error,
    },
    /// The peer closed the connection: it does not know the request, or it is not MooseFS.
    #[error("{message}: connection closed before the answer was complete")]
    Closed { message: &'static str },
    /// A response announces more bytes than the limit allows.
    #[error("{message}: answer of {length} bytes is over the limit of {limit}")]
    TooLarge { message: &'static str, length: u32, limit: u32 },
    /// A message other than the expected response arrived.
    #[error("{message}: answer {got} instead of {wanted}")]
    Unexpected { message: &'static str, wanted: u32, got: u32 },
    /// The response does not have the layout expected from this version of MooseFS.
    #[error("{message}: cannot read the answer of {length} bytes: {reason}")]
    Malformed { message: &'static str, length: usize, reason: String },
}

/// Everything that a running master reports about its cluster.
#[derive(Debug, Clone, PartialEq, Serialize)]
pub struct MasterReport {
    pub version: ReleaseVersion,
    /// Version and build as the master writes it, `3.0.117-1`.
    pub version_text: String,
    pub info: MasterInfo,
    /// The connected and the previously known chunkservers, ordered by address.
    pub chunkservers: Vec<ChunkserverInfo>,
    pub chunks: ChunkMatrix,
    /// The client sessions, including those without a connection.
    pub sessions: Vec<ClientSession>,
    /// Connected metaloggers, ordered by address.
    pub metaloggers: Vec<MetaloggerInfo>,
    /// The exports in effect. `None` for masters 4.0 to 4.20.
    pub exports: Option<Vec<ExportEntry>>,
    /// Supplementary data, which a master may send in a format that this program does not know.
    #[serde(rename = "further")]
    pub optional_stats: OptionalStats,
}

/// The number of chunks that a master checks per second (`CHUNKS_LOOP_MAX_CPS`).
const CHUNKS_CHECKED_PER_SECOND: u64 = 100_000;

impl MasterReport {
    /// Returns how long the master's loop over all chunks takes, which is an hour with hundreds of millions of chunks.
    ///
    /// Until the first loop has ended after a start, such as after a failover, the duration is estimated from the number of chunks.
    pub fn chunk_loop_duration(&self) -> Duration {
        let last = self.optional_stats.chunk_loop.and_then(|l| l.ended?.checked_sub(l.started?)).map(u64::from);
        Duration::from_secs(last.unwrap_or(self.chunks.all.live_chunks() / CHUNKS_CHECKED_PER_SECOND))
    }

    /// Returns whether chunks may still depend on the disks of this chunkserver that are marked for removal.
    ///
    /// The master's own removal state is unreliable for two loops over all chunks after any chunkserver has disconnected
    /// (mfsmaster/chunks.c, `mfr_state`). Its chunk counters are correct at once, so they are consulted as well.
    pub fn is_draining(&self, server: &ChunkserverInfo) -> bool {
        let is_replicated_elsewhere = self.chunks.progress.is_settled() && self.chunks.regular.below_goal() == 0;
        server.connected && server.removal.is_pending() && !is_replicated_elsewhere
    }
}

/// Supplementary data from a master. None of it is needed to evaluate the cluster, so a response that cannot be decoded is recorded and is
/// not fatal.
#[derive(Debug, Clone, PartialEq, Eq, Default, Serialize)]
pub struct OptionalStats {
    /// Quotas by directory; `None` from masters before 3.0.10.
    pub quotas: Option<Vec<DirectoryQuota>>,
    /// Storage classes; `None` from masters before 3.0.75.
    pub classes: Option<Vec<StorageClass>>,
    pub check_loop: Option<FileCheckLoop>,
    pub chunk_loop: Option<ChunkLoop>,
    /// The list of missing chunks. It is queried only if the chunk matrix counts some.
    pub missing: Option<MissingChunks>,
    /// The paths of some files with missing chunks, for display. Bytes that are not printable text are replaced.
    #[serde(skip_serializing_if = "Vec::is_empty")]
    pub missing_files: Vec<String>,
    /// The error messages for the responses that could not be decoded.
    #[serde(rename = "unread")]
    pub decode_errors: Vec<String>,
}

impl OptionalStats {
    /// Returns the decoded value, or records the error in `decode_errors` and returns `None`.
    fn ok_or_record<T>(&mut self, decoded: Result<T, ProtocolError>) -> Option<T> {
        decoded.map_err(|e| self.decode_errors.push(e.to_string())).ok()
    }
}

/// The queries and commands that a master accepts without a session. Each function takes a stream to the master's client port.
pub struct MasterClient;

impl MasterClient {
    /// Queries the complete status of the cluster over one connection: first the version, then everything else in one batch.
    pub fn query_report<S: ProtocolStream + ?Sized>(stream: &mut S) -> Result<MasterReport, ProtocolError> {
        let (version, version_text) = version::query_version(stream)?;
        let chunkservers_request = chunkservers::chunkservers_request_for(version);
        let (exports_request, quotas_request, classes_request) =
            (exports::exports_request_for(version), quotas::quotas_request_for(version), classes::classes_request_for(version));
        let always = [info::REQUEST, chunkservers_request, matrix::REQUEST, sessions::REQUEST, metaloggers::REQUEST];
        let mut batch = Vec::new();
        for request in always
            .into_iter()
            .chain(exports_request)
            .chain(quotas_request)
            .chain(classes_request)
            .chain([loops::FILE_CHECK_REQUEST, loops::CHUNK_LOOP_REQUEST])
        {
            request.encode(&mut batch);
        }
        frame::send_frames(stream, info::REQUEST.name, &batch)?;
        let mut report = MasterReport {
            version,
            version_text,
            info: info::decode_master_info(&info::REQUEST.receive_response(stream)?)?,
            chunkservers: chunkservers::decode_chunkservers(version, &chunkservers_request.receive_response(stream)?)?,
            chunks: matrix::decode_chunk_matrix(&matrix::REQUEST.receive_response(stream)?)?,
            sessions: sessions::decode_sessions(&sessions::REQUEST.receive_response(stream)?)?,
            metaloggers: metaloggers::decode_metaloggers(&metaloggers::REQUEST.receive_response(stream)?)?,
            exports: exports_request.map(|request| exports::decode_exports(version, &request.receive_response(stream)?)).transpose()?,
            optional_stats: OptionalStats::default(),
        };
        chunkservers::infer_removal_state(version, &report.chunks, &mut report.chunkservers);
        let now = report.info.clock_us.and_then(|us| u32::try_from(us / 1_000_000).ok());
        let stats = &mut report.optional_stats;
        if let Some(request) = quotas_request {
            stats.quotas = stats.ok_or_record(quotas::decode_quotas(&request.receive_response(stream)?, now));
        }
        if let Some(request) = classes_request {
            stats.classes = stats.ok_or_record(classes::decode_classes(version, &request.receive_response(stream)?));
        }
        stats.check_loop = stats.ok_or_record(loops::decode_file_check_loop(&loops::FILE_CHECK_REQUEST.receive_response(stream)?));
        stats.chunk_loop = stats.ok_or_record(loops::decode_chunk_loop(&loops::CHUNK_LOOP_REQUEST.receive_response(stream)?));
        if report.chunks.all.missing > 0 && missing::is_supported_by(version) {
            let stats = &mut report.optional_stats;
            stats.missing = stats.ok_or_record(missing::decode_missing_summary(&missing::REQUEST.exchange(stream)?));
            let inodes: BTreeSet<u32> =
                stats.missing.iter().flat_map(|m| &m.first).map(|m| m.inode).take(MAX_RESOLVED_MISSING_CHUNKS).collect();
            if !inodes.is_empty() {
                let places = MasterClient::resolve_paths(stream, &inodes.into_iter().collect::<Vec<_>>());
                let paths =
                    report.optional_stats.ok_or_record(places).into_iter().flat_map(BTreeMap::into_values).flatten().filter_map(|place| {
                        match place {
                            InodeLocation::Live(path) => Some(String::from_utf8_lossy(&path).replace(char::is_control, "?")),
                            _ => None,
                        }
                    });
                report.optional_stats.missing_files = paths.collect();
            }
        }
        Ok(report)
    }

    /// Queries only the master's own status and the totals of the file system.
    pub fn query_info<S: ProtocolStream + ?Sized>(stream: &mut S) -> Result<MasterInfo, ProtocolError> {
        info::decode_master_info(&info::REQUEST.exchange(stream)?)
    }

    /// Queries only the master's list of chunkservers.
    pub fn query_chunkservers<S: ProtocolStream + ?Sized>(stream: &mut S) -> Result<Vec<ChunkserverInfo>, ProtocolError> {
        let (version, _) = version::query_version(stream)?;
        chunkservers::decode_chunkservers(version, &chunkservers::chunkservers_request_for(version).exchange(stream)?)
    }

    /// Queries only the counts of chunks by goal and by number of copies.
    pub fn query_chunk_matrix<S: ProtocolStream + ?Sized>(stream: &mut S) -> Result<ChunkMatrix, ProtocolError> {
        matrix::decode_chunk_matrix(&matrix::REQUEST.exchange(stream)?)
    }
}

impl MasterClient {
    /// Queries by how many bytes per day the master's memory use grew in the last three months. Returns `None` if the master has recorded
    /// too few days.
    pub fn query_memory_growth<S: ProtocolStream + ?Sized>(stream: &mut S) -> Result<Option<u64>, ProtocolError> {
        charts::decode_memory_growth(&charts::MEMORY_REQUEST.exchange(stream)?)
    }
}

/// The queries that a chunkserver answers on its client port.
pub struct ChunkserverClient;

impl ChunkserverClient {
    /// Queries the list of a chunkserver's disks over a connection to its client port.
    pub fn query_disks<S: ProtocolStream + ?Sized>(stream: &mut S) -> Result<Vec<ChunkserverDisk>, ProtocolError> {
        disks::decode_disks(&disks::REQUEST.exchange(stream)?)
    }
}

#[cfg(test)]
mod tests;
