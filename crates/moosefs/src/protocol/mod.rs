//! MooseFS's own protocol: how a master and its chunkservers are, orders about chunkservers, and a client's session ([`files`]).
//!
//! One TCP connection to the client port (9421) answers in under a millisecond what the `mfscli`
//! program takes a tenth of a second for, and tells failures apart, which `mfscli` does not.
//! No registration is needed; a request of the wrong size makes the master close the connection,
//! so its version is asked first. Questions only read; [`Master::order`] and a session may change something.
//!
//! Layouts: comments of `mfscommon/MFSCommunication.h` in the MooseFS sources; each field is
//! checked against what `mfscli` decoded from the same cluster at the same time (3.0.117, 4.59.2).
//!
//! Pure but for [`Master::ask`], [`Master::order`], [`Disks::ask`] and sessions, which exchange over a stream they are given.

mod activity;
mod charts;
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
mod orders;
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

use serde::Serialize;

pub use activity::{Activity, Operations};
pub use chunkservers::{Chunkserver, Load, Maintenance, Removal};
pub use classes::{Archive, Fulfilled, Part, StorageClass};
pub use disks::{Disk, DiskError, DiskWork, Reads, Timed};
pub use exports::{ExportEntry, Rights};
pub use info::{MasterInfo, StoreStatus};
pub use labels::{ErasureCode, Fit, LabelExpressionError, Mode, ParsePlacementError, Places, Word};
pub use loops::{CheckLoop, ChunkLoop};
pub use matrix::{ChunkMatrix, Progress, Summary};
pub use metaloggers::Metalogger;
pub use missing::{MissingChunk, MissingChunks};
pub use orders::{ServerAnswer, ServerOrder};
pub use quotas::{Bound, Quota, QuotaState};
pub use resolve::Place;
pub use sessions::{Allowed, Session};
pub use version::Version;

/// A connection to a daemon's port for clients, however it came about.
pub trait Stream: Read + Write {}
impl<T: Read + Write + ?Sized> Stream for T {}

/// Missing chunks whose files are named.
const NAMED: usize = 10;

/// Why an exchange failed. Names of messages are MooseFS's.
#[derive(Debug, thiserror::Error)]
#[non_exhaustive]
pub enum ProtocolError {
    /// Sending or receiving failed, or nothing came within the stream's deadline.
    #[error("{message}: {source}")]
    Io {
        message: &'static str,
        #[source]
        source: std::io::Error,
    },
    /// The other side closed the connection: it does not know the request, or it is not MooseFS.
    #[error("{message}: connection closed before the answer was complete")]
    Closed { message: &'static str },
    /// An answer claims more bytes than it can have.
    #[error("{message}: answer of {length} bytes is over the limit of {limit}")]
    TooLarge { message: &'static str, length: u32, limit: u32 },
    /// Another message came than the answer.
    #[error("{message}: answer {got} instead of {wanted}")]
    Unexpected { message: &'static str, wanted: u32, got: u32 },
    /// The answer has another form than this version of MooseFS gives.
    #[error("{message}: cannot read the answer of {length} bytes: {reason}")]
    Malformed { message: &'static str, length: usize, reason: String },
}

/// Everything a running master tells of its cluster.
#[derive(Debug, Clone, PartialEq, Serialize)]
pub struct MasterReport {
    pub version: Version,
    /// Version and build as the master writes it, `3.0.117-1`.
    pub version_text: String,
    pub info: MasterInfo,
    /// Chunkservers, connected or known from before, ordered by address.
    pub chunkservers: Vec<Chunkserver>,
    pub chunks: ChunkMatrix,
    /// Sessions of clients, the ones without a connection included.
    pub sessions: Vec<Session>,
    /// Connected metaloggers, ordered by address.
    pub metaloggers: Vec<Metalogger>,
    /// Exports in force; `None` from masters 4.0 to 4.20.
    pub exports: Option<Vec<ExportEntry>>,
    /// What is good to know, and a master may tell in a form this program does not know.
    pub further: OptionalStats,
}

/// Chunks that a master looks at in a second (`CHUNKS_LOOP_MAX_CPS`).
const LOOKED_AT: u64 = 100_000;

impl MasterReport {
    /// How long a loop over all chunks takes: an hour with hundreds of millions. Until the first has ended after a start, as after a
    /// failover, it is reckoned.
    pub fn chunk_loop_lasts(&self) -> Duration {
        let last = self.further.chunk_loop.and_then(|l| l.ended?.checked_sub(l.started?)).map(u64::from);
        Duration::from_secs(last.unwrap_or(self.chunks.all.chunks() / LOOKED_AT))
    }

    /// Whether chunks may still need disks of this chunkserver that are marked for removal. The master's own word is worth nothing for two
    /// loops over all chunks after any chunkserver has left it (mfsmaster/chunks.c, `mfr_state`); its counters know it at once.
    pub fn is_being_emptied(&self, server: &Chunkserver) -> bool {
        let elsewhere = self.chunks.progress.is_settled() && self.chunks.regular.lacking() == 0;
        server.connected && server.removal.is_under_way() && !elsewhere
    }
}

/// What a master tells beside. Nothing of it is needed to judge the cluster: an answer that cannot be read is named, not fatal.
#[derive(Debug, Clone, PartialEq, Eq, Default, Serialize)]
pub struct OptionalStats {
    /// Quotas by directory; `None` from masters before 3.0.10.
    pub quotas: Option<Vec<Quota>>,
    /// Storage classes; `None` from masters before 3.0.75.
    pub classes: Option<Vec<StorageClass>>,
    pub check_loop: Option<CheckLoop>,
    pub chunk_loop: Option<ChunkLoop>,
    /// Missing chunks by name; asked only when the matrix has some.
    pub missing: Option<MissingChunks>,
    /// Some of the files they are missing in, for people: what is no text is replaced.
    #[serde(skip_serializing_if = "Vec::is_empty")]
    pub missing_files: Vec<String>,
    /// Answers that could not be read, and why.
    pub unread: Vec<String>,
}

impl OptionalStats {
    /// Keeps what was read, or why it was not.
    fn read<T>(&mut self, decoded: Result<T, ProtocolError>) -> Option<T> {
        decoded.map_err(|e| self.unread.push(e.to_string())).ok()
    }
}

/// The master's side of the protocol.
pub struct Master;

impl Master {
    /// Asks everything over one connection to its port for clients: the version, then the rest at once.
    pub fn ask<S: Stream + ?Sized>(stream: &mut S) -> Result<MasterReport, ProtocolError> {
        let (version, version_text) = version::ask(stream)?;
        let list = chunkservers::request(version);
        let (lines, quota, class) = (exports::request(version), quotas::request(version), classes::request(version));
        let always = [info::ASK, list, matrix::ASK, sessions::ASK, metaloggers::ASK];
        let mut batch = Vec::new();
        for ask in always.into_iter().chain(lines).chain(quota).chain(class).chain([loops::FILES, loops::CHUNKS]) {
            ask.encode(&mut batch);
        }
        frame::send(stream, info::ASK.name, &batch)?;
        let mut report = MasterReport {
            version,
            version_text,
            info: info::decode(&info::ASK.answer(stream)?)?,
            chunkservers: chunkservers::decode(version, &list.answer(stream)?)?,
            chunks: matrix::decode(&matrix::ASK.answer(stream)?)?,
            sessions: sessions::decode(&sessions::ASK.answer(stream)?)?,
            metaloggers: metaloggers::decode(&metaloggers::ASK.answer(stream)?)?,
            exports: lines.map(|ask| exports::decode(version, &ask.answer(stream)?)).transpose()?,
            further: OptionalStats::default(),
        };
        chunkservers::judge_removal(version, &report.chunks, &mut report.chunkservers);
        let now = report.info.clock_us.and_then(|us| u32::try_from(us / 1_000_000).ok());
        let told = &mut report.further;
        if let Some(ask) = quota {
            told.quotas = told.read(quotas::decode(&ask.answer(stream)?, now));
        }
        if let Some(ask) = class {
            told.classes = told.read(classes::decode(version, &ask.answer(stream)?));
        }
        told.check_loop = told.read(loops::files(&loops::FILES.answer(stream)?));
        told.chunk_loop = told.read(loops::chunks(&loops::CHUNKS.answer(stream)?));
        if report.chunks.all.missing > 0 && missing::known_to(version) {
            let told = &mut report.further;
            told.missing = told.read(missing::decode(&missing::ASK.exchange(stream)?));
            let inodes: BTreeSet<u32> = told.missing.iter().flat_map(|m| &m.first).map(|m| m.inode).take(NAMED).collect();
            if !inodes.is_empty() {
                let places = Master::places(stream, &inodes.into_iter().collect::<Vec<_>>());
                let paths =
                    report.further.read(places).into_iter().flat_map(BTreeMap::into_values).flatten().filter_map(|place| match place {
                        Place::At(path) => Some(String::from_utf8_lossy(&path).replace(char::is_control, "?")),
                        _ => None,
                    });
                report.further.missing_files = paths.collect();
            }
        }
        Ok(report)
    }

    /// Asks only for the master itself.
    pub fn info<S: Stream + ?Sized>(stream: &mut S) -> Result<MasterInfo, ProtocolError> {
        info::decode(&info::ASK.exchange(stream)?)
    }

    /// Asks only for its chunkservers.
    pub fn chunkservers<S: Stream + ?Sized>(stream: &mut S) -> Result<Vec<Chunkserver>, ProtocolError> {
        let (version, _) = version::ask(stream)?;
        chunkservers::decode(version, &chunkservers::request(version).exchange(stream)?)
    }

    /// Asks only for the counters of chunks.
    pub fn chunks<S: Stream + ?Sized>(stream: &mut S) -> Result<ChunkMatrix, ProtocolError> {
        matrix::decode(&matrix::ASK.exchange(stream)?)
    }
}

impl Master {
    /// By how many bytes a day the master's memory grew in the last three months; `None` where it has noted too few days.
    pub fn memory_growth<S: Stream + ?Sized>(stream: &mut S) -> Result<Option<u64>, ProtocolError> {
        charts::growth(&charts::MEMORY.exchange(stream)?)
    }
}

/// The chunkserver's side of the protocol.
pub struct Disks;

impl Disks {
    /// Asks a chunkserver for its disks over one connection to its port for clients.
    pub fn ask<S: Stream + ?Sized>(stream: &mut S) -> Result<Vec<Disk>, ProtocolError> {
        disks::decode(&disks::ASK.exchange(stream)?)
    }
}

#[cfg(test)]
mod tests;
