//! A client for MooseFS's own protocol: the status of a master and its chunkservers, chunkserver
//! commands, and file system sessions ([`files`]). The entry point is
//! [`MasterClient::query_report`].
//!
//! One TCP connection to the client port (9421) answers in under a millisecond what the `mfscli`
//! program needs a tenth of a second for, and it distinguishes failures, which `mfscli` does not.
//! No registration is needed. A request of the wrong size makes the master close the connection, so
//! its version is queried first. Queries are read-only; only
//! [`MasterClient::send_chunkserver_command`] and sessions can change something.
//!
//! The message layouts come from the comments of `mfscommon/MFSCommunication.h` in the MooseFS
//! sources. Each field is tested against what `mfscli` decoded from the same cluster at the same
//! time (3.0.117 and 4.59.2).
//!
//! The module is pure except for [`MasterClient`], [`ChunkserverClient`] and sessions, which use a
//! stream that the caller supplies.

mod activity;
mod charts;
mod checksums;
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
pub mod replication;
mod resolve;
mod sessions;
#[cfg(test)]
mod testing;
mod version;
mod wire;

use std::collections::BTreeSet;
use std::io::{Read, Write};
use std::time::Duration;

pub use activity::{MasterActivity, OperationCounters};
pub use checksums::{BLOCK_SIZE, BlockChecksums, ReplicaAnswer, ReplicaDigest, ReplicaId};
pub use chunkserver_command::{ChunkserverCommand, ChunkserverCommandStatus};
pub use chunkservers::{ChunkserverInfo, ChunkserverLoad, DiskRemovalState, MaintenanceMode};
pub use classes::{ArchiveRule, ClassFulfillment, StorageClass, StoragePhase};
pub use disks::{ChunkserverDisk, DiskError, DiskIoStats, DiskReadStats, LatencyStats};
pub use exports::{ExportEntry, SessionRights};
pub use info::{MasterInfo, MetadataSaveStatus};
pub use labels::{
    ChunkPlacement, ErasureCode, LabelExpressionError, LabelMode, LabelWord, ParsePlacementError,
    PlacementFit,
};
pub use loops::{ChunkLoop, FileCheckLoop};
pub use matrix::{ChunkHealthSummary, ChunkMatrix, RecountProgress};
pub use metaloggers::MetaloggerInfo;
pub use missing::{MissingChunk, MissingChunks};
pub use quotas::{DirectoryQuota, QuotaPressure, QuotaResource, QuotaState, QuotaUsage};
pub use resolve::InodeLocation;
use serde::Serialize;
pub use sessions::{ClientSession, ExportAccessOptions};
pub use version::ReleaseVersion;

/// A connection to the client port of a MooseFS daemon, over any kind of transport.
pub trait ProtocolStream: Read + Write {}
impl<T: Read + Write + ?Sized> ProtocolStream for T {}

/// The maximum number of missing chunks whose files are resolved to paths.
const MAX_RESOLVED_MISSING_CHUNKS: usize = 10;

/// The reason why an exchange with a daemon failed. Each `message` field holds MooseFS's name for
/// the message.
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
    #[error("{message}: answer {actual} instead of {expected}")]
    Unexpected { message: &'static str, expected: u32, actual: u32 },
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
    /// Returns how long the master's loop over all chunks takes, which is an hour with hundreds of
    /// millions of chunks.
    ///
    /// Until the first loop has ended after a start, such as after a failover, the duration is
    /// estimated from the number of chunks.
    pub fn chunk_loop_duration(&self) -> Duration {
        let last = self
            .optional_stats
            .chunk_loop
            .and_then(|l| l.ended?.checked_sub(l.started?))
            .map(u64::from);
        Duration::from_secs(
            last.unwrap_or(self.chunks.all.live_chunks() / CHUNKS_CHECKED_PER_SECOND),
        )
    }

    /// Returns whether chunks may still depend on the disks of this chunkserver that are marked for
    /// removal.
    ///
    /// The master's own removal state is unreliable for two loops over all chunks after any
    /// chunkserver has disconnected (mfsmaster/chunks.c, `mfr_state`). Its chunk counters are
    /// correct at once, so they are consulted as well.
    pub fn is_draining(&self, server: &ChunkserverInfo) -> bool {
        let is_replicated_elsewhere =
            self.chunks.progress.is_settled() && self.chunks.regular.below_goal() == 0;
        server.connected && server.removal.is_pending() && !is_replicated_elsewhere
    }
}

/// Supplementary data from a master. None of it is needed to evaluate the cluster, so a response
/// that cannot be decoded is recorded and is not fatal.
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
    /// The paths of some files with missing chunks, for display. Bytes that are not printable text
    /// are replaced, and a file whose path is unknown is `inode N`.
    #[serde(skip_serializing_if = "Vec::is_empty")]
    pub missing_files: Vec<String>,
    /// The error messages for the responses that could not be decoded.
    #[serde(rename = "unread")]
    pub decode_errors: Vec<String>,
}

impl OptionalStats {
    /// Returns the storage classes, or the reason why they are unknown. A master that is too old
    /// for classes has none.
    pub fn known_classes(&self) -> Result<&[StorageClass], &str> {
        self.list_or_error(&self.classes, "SCLASS_INFO")
    }

    /// Returns the quotas, or the reason why they are unknown.
    pub fn known_quotas(&self) -> Result<&[DirectoryQuota], &str> {
        self.list_or_error(&self.quotas, "QUOTA_INFO")
    }

    fn list_or_error<'a, T>(
        &'a self,
        list: &'a Option<Vec<T>>,
        message_name: &str,
    ) -> Result<&'a [T], &'a str> {
        match self.decode_errors.iter().find(|error| error.starts_with(message_name)) {
            Some(error) => Err(error),
            None => Ok(list.as_deref().unwrap_or_default()),
        }
    }

    /// Returns the decoded value, or records the error in `decode_errors` and returns `None`.
    fn ok_or_record<T>(&mut self, decoded: Result<T, ProtocolError>) -> Option<T> {
        decoded.map_err(|e| self.decode_errors.push(e.to_string())).ok()
    }
}

/// The queries and commands that a master accepts without a session. Each function takes a stream
/// to the master's client port.
pub struct MasterClient;

impl MasterClient {
    /// Queries the complete status of the cluster over one connection: first the version, then
    /// everything else in one batch.
    pub fn query_report<S: ProtocolStream + ?Sized>(
        stream: &mut S,
    ) -> Result<MasterReport, ProtocolError> {
        let (version, version_text) = version::query_version(stream)?;
        let chunkservers_request = chunkservers::chunkservers_request_for(version);
        let exports_request = exports::exports_request_for(version);
        let quotas_request = quotas::quotas_request_for(version);
        let classes_request = classes::classes_request_for(version);
        let always = [
            info::REQUEST,
            chunkservers_request,
            matrix::REQUEST,
            sessions::REQUEST,
            metaloggers::REQUEST,
        ];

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
            chunkservers: chunkservers::decode_chunkservers(
                version,
                &chunkservers_request.receive_response(stream)?,
            )?,
            chunks: matrix::decode_chunk_matrix(&matrix::REQUEST.receive_response(stream)?)?,
            sessions: sessions::decode_sessions(&sessions::REQUEST.receive_response(stream)?)?,
            metaloggers: metaloggers::decode_metaloggers(
                &metaloggers::REQUEST.receive_response(stream)?,
            )?,
            exports: exports_request
                .map(|request| exports::decode_exports(version, &request.receive_response(stream)?))
                .transpose()?,
            optional_stats: OptionalStats::default(),
        };

        chunkservers::infer_removal_state(version, &report.chunks, &mut report.chunkservers);
        let now = report.info.clock_us.and_then(|us| u32::try_from(us / 1_000_000).ok());
        let stats = &mut report.optional_stats;
        if let Some(request) = quotas_request {
            stats.quotas =
                stats.ok_or_record(quotas::decode_quotas(&request.receive_response(stream)?, now));
        }
        if let Some(request) = classes_request {
            stats.classes = stats
                .ok_or_record(classes::decode_classes(version, &request.receive_response(stream)?));
        }

        stats.check_loop = stats.ok_or_record(loops::decode_file_check_loop(
            &loops::FILE_CHECK_REQUEST.receive_response(stream)?,
        ));
        stats.chunk_loop = stats.ok_or_record(loops::decode_chunk_loop(
            &loops::CHUNK_LOOP_REQUEST.receive_response(stream)?,
        ));

        if report.chunks.all.missing > 0 && missing::is_supported_by(version) {
            Self::query_missing_files(stream, stats)?;
        }
        Ok(report)
    }

    /// Adds the summary of the missing chunks to `stats`, with the paths of the first affected
    /// files.
    fn query_missing_files<S: ProtocolStream + ?Sized>(
        stream: &mut S,
        stats: &mut OptionalStats,
    ) -> Result<(), ProtocolError> {
        stats.missing = stats
            .ok_or_record(missing::decode_missing_summary(&missing::REQUEST.exchange(stream)?));
        let inodes: BTreeSet<u32> = stats
            .missing
            .iter()
            .flat_map(|m| &m.first)
            .map(|m| m.inode)
            .take(MAX_RESOLVED_MISSING_CHUNKS)
            .collect();
        if inodes.is_empty() {
            return Ok(());
        }

        let inodes = Vec::from_iter(inodes);
        let mut places =
            stats.ok_or_record(Self::resolve_paths(stream, &inodes)).unwrap_or_default();
        for inode in inodes {
            let Some(places) = places.remove(&inode) else {
                stats.missing_files.push(format!("inode {inode}"));
                continue;
            };
            stats.missing_files.extend(places.into_iter().filter_map(|place| match place {
                InodeLocation::Live(path) => {
                    Some(String::from_utf8_lossy(&path).replace(char::is_control, "?"))
                }
                _ => None,
            }));
        }
        Ok(())
    }

    /// Queries only the master's own status and the totals of the file system.
    pub fn query_info<S: ProtocolStream + ?Sized>(
        stream: &mut S,
    ) -> Result<MasterInfo, ProtocolError> {
        info::decode_master_info(&info::REQUEST.exchange(stream)?)
    }

    /// Queries only the master's list of chunkservers.
    pub fn query_chunkservers<S: ProtocolStream + ?Sized>(
        stream: &mut S,
    ) -> Result<Vec<ChunkserverInfo>, ProtocolError> {
        let (version, _) = version::query_version(stream)?;
        chunkservers::decode_chunkservers(
            version,
            &chunkservers::chunkservers_request_for(version).exchange(stream)?,
        )
    }

    /// Queries only the counts of chunks by goal and by number of copies.
    pub fn query_chunk_matrix<S: ProtocolStream + ?Sized>(
        stream: &mut S,
    ) -> Result<ChunkMatrix, ProtocolError> {
        matrix::decode_chunk_matrix(&matrix::REQUEST.exchange(stream)?)
    }
}

impl MasterClient {
    /// Queries by how many bytes per day the master's memory use grew in the last three months.
    /// Returns `None` if the master has recorded too few days.
    pub fn query_memory_growth<S: ProtocolStream + ?Sized>(
        stream: &mut S,
    ) -> Result<Option<u64>, ProtocolError> {
        charts::decode_memory_growth(&charts::MEMORY_REQUEST.exchange(stream)?)
    }
}

/// The queries that a chunkserver answers on its client port.
pub struct ChunkserverClient;

impl ChunkserverClient {
    /// Queries the list of a chunkserver's disks over a connection to its client port.
    pub fn query_disks<S: ProtocolStream + ?Sized>(
        stream: &mut S,
    ) -> Result<Vec<ChunkserverDisk>, ProtocolError> {
        disks::decode_disks(&disks::REQUEST.exchange(stream)?)
    }
}

#[cfg(test)]
mod tests {
    //! Tests the decoders against captured responses and against what `mfscli` printed for the same
    //! clusters, and with malformed input.

    use std::collections::VecDeque;
    use std::io::{self, Read, Write};

    use proptest::prelude::*;

    use super::testing::ScriptedPeer;
    use super::*;

    const VERSIONS: [&str; 2] = ["3.0.117", "4.59.2"];
    const STATES: [&str; 4] =
        ["healthy", "one-in-maintenance", "one-stopped-gracefully", "one-stopped-one-killed"];

    fn read_fixture(version: &str, name: &str) -> String {
        std::fs::read_to_string(format!(
            "{}/../../tests/fixtures/wire/{version}/{name}",
            env!("CARGO_MANIFEST_DIR")
        ))
        .unwrap()
    }

    fn decode_hex(text: &str) -> Vec<u8> {
        text.as_bytes()
            .chunks(2)
            .map(|pair| u8::from_str_radix(std::str::from_utf8(pair).unwrap(), 16).unwrap())
            .collect()
    }

    /// A peer that responds with captured messages, a few bytes at a time and with NOPs between
    /// them.
    struct ReplayPeer {
        messages: Vec<serde_json::Value>,
        input: Vec<u8>,
        output: VecDeque<u8>,
        step: usize,
    }

    impl ReplayPeer {
        /// Loads the capture of a cluster of this version in this state.
        fn new(version: &str, state: &str) -> Self {
            let capture: serde_json::Value =
                serde_json::from_str(&read_fixture(version, &format!("{state}.json"))).unwrap();
            Self {
                messages: capture["messages"].as_array().unwrap().clone(),
                input: Vec::new(),
                output: VecDeque::new(),
                step: 3,
            }
        }

        /// Loads only the captured disk list of the chunkserver at `ip`.
        fn for_chunkserver(version: &str, state: &str, ip: &str) -> Self {
            let mut replay = Self::new(version, state);
            replay.messages.retain(|m| m["name"] == format!("HDD_LIST {ip}"));
            replay
        }

        fn queue_frame(&mut self, command: u32, payload: &[u8]) {
            self.output.extend(command.to_be_bytes());
            self.output.extend(u32::try_from(payload.len()).unwrap().to_be_bytes());
            self.output.extend(payload);
        }

        /// Queues a NOP and the captured response for each request received so far.
        fn answer_requests(&mut self) {
            while self.input.len() >= 8 {
                let command = u32::from_be_bytes(self.input[..4].try_into().unwrap());
                let length = u32::from_be_bytes(self.input[4..8].try_into().unwrap()) as usize;
                let frame: Vec<u8> = self.input.drain(..8 + length).collect();
                let payload: String = frame[8..].iter().map(|b| format!("{b:02x}")).collect();
                let capture = self
                    .messages
                    .iter()
                    .find(|m| m["command"] == command && m["payload"] == payload);
                let capture =
                    capture.unwrap_or_else(|| panic!("no capture of {command} {payload:?}"));
                let data =
                    decode_hex(capture["data"].as_str().expect("the master closed the connection"));
                self.queue_frame(0, b"");
                self.queue_frame(command + 1, &data);
            }
        }
    }

    impl Read for ReplayPeer {
        fn read(&mut self, buffer: &mut [u8]) -> io::Result<usize> {
            self.step = self.step % 7 + 1;
            let count = self.step.min(buffer.len()).min(self.output.len());
            for (slot, byte) in buffer.iter_mut().zip(self.output.drain(..count)) {
                *slot = byte;
            }
            Ok(count)
        }
    }

    impl Write for ReplayPeer {
        fn write(&mut self, bytes: &[u8]) -> io::Result<usize> {
            self.input.extend(bytes);
            self.answer_requests();
            Ok(bytes.len())
        }

        fn flush(&mut self) -> io::Result<()> {
            Ok(())
        }
    }

    /// Reads a fixture of `mfscli` output as rows of `|`-separated fields, of which the first is
    /// the label. Other lines are omitted.
    fn read_mfscli_rows(version: &str, name: &str) -> Vec<Vec<String>> {
        read_fixture(version, name)
            .lines()
            .filter(|l| l.contains('|'))
            .map(|l| l.split('|').map(str::to_owned).collect())
            .collect()
    }

    fn yes_or_no(value: bool) -> &'static str {
        if value { "yes" } else { "no" }
    }

    /// Calls `check` with the version, the state and the decoded report of every capture.
    fn for_each_report(mut check: impl FnMut(&str, &str, MasterReport)) {
        for version in VERSIONS {
            for state in STATES {
                check(
                    version,
                    state,
                    MasterClient::query_report(&mut ReplayPeer::new(version, state)).unwrap(),
                );
            }
        }
    }

    #[test]
    fn chunkservers_match_mfscli() {
        for_each_report(|version, state, report| {
            let mut lines = Vec::new();
            for s in report.chunkservers.iter().filter(|s| s.connected) {
                let maintenance = match s.maintenance {
                    MaintenanceMode::Off => "maintenance_off",
                    MaintenanceMode::On => "maintenance_on",
                    MaintenanceMode::Temporary(_) => "maintenance_tmp_on",
                };
                let mut line = format!(
                    "{}|{}|{}|{}|{}|{}",
                    s.address,
                    s.port,
                    s.id,
                    s.labels,
                    s.version.unwrap(),
                    s.queue
                );

                if version.starts_with('4') {
                    assert_eq!(s.load, ChunkserverLoad::Normal);
                    line += "|Normal";
                }

                assert_eq!(s.removal, DiskRemovalState::None);
                line += &format!(
                    "|{maintenance}|{}|{}|{}|-|{}|{}|{}",
                    s.chunks, s.used, s.total, s.removal_chunks, s.removal_used, s.removal_total
                );
                lines.push(line);
            }

            for s in report.chunkservers.iter().filter(|s| !s.connected) {
                assert_eq!(s.version, None);
                let maintenance = match (s.maintenance, version.starts_with('4')) {
                    (MaintenanceMode::Off, false) => "maintenance_off".to_owned(),
                    (MaintenanceMode::Off, true) => "maintenance off".to_owned(),
                    (MaintenanceMode::Temporary(None), false) => "maintenance_temp_on".to_owned(),
                    (MaintenanceMode::Temporary(Some(left)), true) => {
                        format!("maintenance on (temp ; {left} seconds left)")
                    }
                    other => format!("{other:?}"),
                };
                lines.push(format!("{}|{}|{}|{maintenance}", s.address, s.port, s.id));
            }

            let expected: Vec<String> = read_mfscli_rows(version, &format!("{state}.CS.txt"))
                .iter()
                .map(|l| l[1..].join("|"))
                .collect();

            // mfscli ran a moment earlier or later, so the countdown may differ slightly.
            if let (Some(actual), Some(theirs)) = (lines.last_mut(), expected.last())
                && let (Some(a), Some(b)) = (parse_seconds_left(actual), parse_seconds_left(theirs))
            {
                assert!(a.abs_diff(b) <= 10, "{actual} / {theirs}");
                actual.clone_from(theirs);
            }
            assert_eq!(lines, expected, "{version} {state}");
        });
    }

    #[test]
    fn old_masters_show_the_end_of_a_removal_in_their_counters() {
        let mut report =
            MasterClient::query_report(&mut ReplayPeer::new("3.0.117", "healthy")).unwrap();
        let mut removal = |master: ReleaseVersion, change: &dyn Fn(&mut ChunkMatrix)| {
            let mut chunks = report.chunks.clone();
            change(&mut chunks);
            report.chunkservers[0].removal = DiskRemovalState::Validating;
            chunkservers::infer_removal_state(master, &chunks, &mut report.chunkservers);
            assert_eq!(report.chunkservers[1].removal, DiskRemovalState::None);
            report.chunkservers[0].removal
        };

        let old = ReleaseVersion::new(2, 0, 91);
        assert_eq!(removal(old, &|_| {}), DiskRemovalState::Ready);
        assert_eq!(
            removal(old, &|chunks| chunks.regular.undergoal = 3),
            DiskRemovalState::InProgress
        );
        assert_eq!(
            removal(old, &|chunks| chunks.progress.connecting = true),
            DiskRemovalState::Validating
        );
        assert_eq!(
            removal(ReleaseVersion::new(3, 0, 97), &|_| {}),
            DiskRemovalState::Validating,
            "it tells that itself"
        );
    }

    fn parse_seconds_left(line: &str) -> Option<u32> {
        line.split_once("temp ; ")?.1.split_whitespace().next()?.parse().ok()
    }

    #[test]
    fn master_info_matches_mfscli() {
        for_each_report(|version, state, report| {
            let info = &report.info;
            assert!(info.serving);
            assert_eq!(info.version.to_string(), version);
            assert_eq!(report.version_text, format!("{version}-1"));
            let im = read_mfscli_rows(version, &format!("{state}.IM.txt")).remove(0);
            let v4 = version.starts_with('4');
            assert_eq!(im[5].replace(' ', ""), info.metadata_version.to_string());
            assert_eq!(im.last().unwrap(), &format!("{:016X}", info.exports_checksum.unwrap()));
            assert_eq!(info.metadata_id.map(|id| format!("{id:016X}")), v4.then(|| im[6].clone()));
            assert_eq!(
                (info.last_save_time, info.last_save_duration_ms, info.last_save_status),
                (None, 0, MetadataSaveStatus::Background)
            );
            let clock: f64 = im[4].parse().unwrap();
            assert!(
                (info.clock_us.unwrap() as f64 / 1e6 - clock).abs() < 20.0,
                "{version} {state}"
            );

            let mut lines = vec![
                ("master version", info.version.to_string()),
                ("RAM used", info.memory.to_string()),
                ("CPU used (system)", format!("{:.9}", info.cpu_system_percent / 100.0)),
                ("CPU used (user)", format!("{:.9}", info.cpu_user_percent / 100.0)),
                ("total space", info.total_space.to_string()),
                ("avail space", info.available_space.to_string()),
                ("free space", info.free_space.unwrap().to_string()),
                ("trash space", info.trash_space.to_string()),
                ("trash files", info.trash_files.to_string()),
                ("sustained space", info.sustained_space.to_string()),
                ("sustained files", info.sustained_files.to_string()),
                ("all fs objects", info.inodes.to_string()),
                ("directories", info.directories.to_string()),
                ("files", info.files.to_string()),
                ("chunks", info.chunks.to_string()),
            ];
            lines.push((
                if v4 { "all full chunk copies" } else { "all chunk copies" },
                info.chunk_copies.to_string(),
            ));
            let rows = read_mfscli_rows(version, &format!("{state}.IN.txt"));
            for (key, value) in lines {
                let line = rows.iter().find(|l| l[1] == key).unwrap_or_else(|| panic!("{key}"));
                assert_eq!(line[2], value, "{version} {state}: {key}");
            }
        });
    }

    #[test]
    fn chunk_health_matches_mfscli() {
        for_each_report(|version, state, report| {
            let chunks = &report.chunks;
            assert!(chunks.progress.is_settled());
            assert_eq!(chunks.all, chunks.regular);
            assert_eq!(chunks.all.single_copy, 0);
            assert_eq!(chunks.all.live_chunks(), 7);

            let rows = read_mfscli_rows(version, &format!("{state}.IC.txt"));
            for (class, count) in [
                ("missing", chunks.all.missing),
                ("endangered", chunks.all.endangered),
                ("undergoal", chunks.all.undergoal),
                ("stable", chunks.all.stable),
                ("overgoal", chunks.all.overgoal),
                ("pending deletion", chunks.all.pending_deletion),
                ("to be removed", chunks.all.ready_to_be_removed),
            ] {
                let line = rows.iter().find(|l| l[1] == format!("chunkclass {class}:")).unwrap();
                assert_eq!(line[2], count.to_string(), "{version} {state}: {class}");
            }

            for line in rows.iter().filter(|l| l.len() == 5) {
                // 4.x counts redundancy levels: one less than copies
                let shift = usize::from(version.starts_with('4'));
                let number = |word: &str| {
                    if word == "missing" { 0 } else { word.parse::<usize>().unwrap() + shift }
                };
                assert_eq!(
                    chunks.table[number(&line[2])][number(&line[3])].to_string(),
                    line[4],
                    "{version} {state}"
                );
            }
        });
    }

    #[test]
    fn sessions_match_mfscli() {
        for_each_report(|version, state, report| {
            let expected: Vec<Vec<String>> = read_mfscli_rows(version, &format!("{state}.MS.txt"));
            assert_eq!(report.sessions.len(), expected.len());
            for (s, line) in report.sessions.iter().zip(expected) {
                let actual = format!(
                    "{}|{}|{}|{}|{}|{}|{}|{}|{}|{}|{}|{}|{}",
                    s.id,
                    s.address,
                    s.mount_point,
                    s.open_files,
                    s.connections,
                    s.version,
                    s.directory,
                    if s.options.read_only { "ro" } else { "rw" },
                    yes_or_no(!s.options.any_address),
                    yes_or_no(s.options.ignore_gid),
                    yes_or_no(s.options.admin),
                    s.options.root.0,
                    s.options.root.1
                );
                assert_eq!(actual, line[1..14].join("|"), "{version} {state}");
                assert_eq!((s.options.map_all, line[14].as_str()), (false, "-"));
            }
        });
    }

    #[test]
    fn metaloggers_match_mfscli() {
        for_each_report(|version, state, report| {
            let actual: Vec<String> =
                report.metaloggers.iter().map(|m| format!("{}|{}", m.address, m.version)).collect();
            let expected: Vec<String> = read_mfscli_rows(version, &format!("{state}.MB.txt"))
                .iter()
                .map(|l| l[1..].join("|"))
                .collect();
            assert_eq!(actual, expected);
        });
    }

    #[test]
    fn exports_match_mfscli() {
        for version in VERSIONS {
            let report =
                MasterClient::query_report(&mut ReplayPeer::new(version, "healthy")).unwrap();
            let mut actual: Vec<String> =
                report.exports.unwrap().iter().map(format_export_like_mfscli).collect();
            let mut expected: Vec<String> = read_mfscli_rows(version, "healthy.EX.txt")
                .iter()
                .map(|l| {
                    let mut words = l[1..=14].to_vec();
                    words.remove(3); // the lowest client version is not kept
                    words.join("|")
                })
                .collect();
            actual.sort();
            expected.sort();
            assert_eq!(actual, expected, "{version}");
        }
    }

    /// The older formats are built from the newest one by removing the fields that were added
    /// later.
    #[test]
    fn exports_of_older_masters() {
        let newest = captured_response("3.0.117", "EXPORTS", "03");
        let expected = exports::decode_exports(ReleaseVersion::new(3, 0, 117), &newest).unwrap();
        assert!(!expected.is_empty());
        for (version, form, umask) in [
            (ReleaseVersion::new(3, 0, 97), 2, 2),
            (ReleaseVersion::new(3, 0, 71), 1, 0),
            (ReleaseVersion::new(2, 0, 91), 1, 0),
        ] {
            let mut old = Vec::<u8>::new();
            let mut rest = newest.as_slice();
            while !rest.is_empty() {
                let path = 12 + u32::from_be_bytes(rest[8..12].try_into().unwrap()) as usize;
                old.extend(&rest[..path + 6 + umask]);
                old.extend(&rest[path + 8..path + 34]);
                rest = &rest[path + 38..];
            }
            assert_eq!(exports::exports_request_for(version).unwrap().payload, [form]);
            assert_eq!(exports::decode_exports(version, &old).unwrap(), expected, "{version}");
        }
    }

    fn format_export_like_mfscli(e: &ExportEntry) -> String {
        let meta = e.path == ".";
        let may = e.options;
        let dash = |word: String| if meta { "-".to_owned() } else { word };
        [
            e.from.to_string(),
            e.to.to_string(),
            if meta { ". (META)".to_owned() } else { e.path.clone() },
            dash(yes_or_no(e.all_dirs).to_owned()),
            yes_or_no(e.password).to_owned(),
            if may.read_only { "ro" } else { "rw" }.to_owned(),
            yes_or_no(!may.any_address).to_owned(),
            dash(yes_or_no(may.ignore_gid).to_owned()),
            dash(yes_or_no(may.admin).to_owned()),
            dash(may.root.0.to_string()),
            dash(may.root.1.to_string()),
            if may.map_all { may.all.0.to_string() } else { "-".to_owned() },
            if may.map_all { may.all.1.to_string() } else { "-".to_owned() },
        ]
        .join("|")
    }

    #[test]
    fn disks_match_mfscli() {
        let mut checked = 0;
        for version in VERSIONS {
            for state in STATES {
                for line in read_mfscli_rows(version, &format!("{state}.HD.txt")) {
                    let mut place = line[1].splitn(3, ':');
                    let ip = place.next().unwrap();
                    let _ = place.next().unwrap();
                    let path = place.next().unwrap();
                    let mut replay = ReplayPeer::for_chunkserver(version, state, ip);
                    if replay.messages.is_empty() {
                        continue; // not every chunkserver's answer was kept in every state
                    }

                    let disks = ChunkserverClient::query_disks(&mut replay).unwrap();
                    assert_eq!(disks.len(), 1);
                    let disk = &disks[0];
                    assert_eq!(disk.path, path);
                    assert_eq!(
                        (disk.chunks.to_string(), disk.used.to_string(), disk.total.to_string()),
                        (line[2].clone(), line[13].clone(), line[14].clone())
                    );
                    assert_eq!((line[3].as_str(), disk.last_error), ("no errors", None));
                    assert_eq!(line[4], disk.state_label());
                    assert!(disk.is_ok());
                    checked += 1;
                }
            }
        }
        assert!(checked >= 8, "{checked}");
    }

    /// With `MULTILAN_*` settings, the master lists a chunkserver at an address that it does not
    /// accept in commands.
    #[test]
    fn mapped_chunkserver_keeps_its_registered_address() {
        let mut list = captured_response("4.59.2", "CSERV_LIST", "01");
        let version = ReleaseVersion::new(4, 59, 2);
        let before = chunkservers::decode_chunkservers(version, &list).unwrap();
        assert!(before.iter().all(|s| s.registered_address == s.address));
        list[4..8].copy_from_slice(&[10, 9, 8, 7]);
        let after = chunkservers::decode_chunkservers(version, &list).unwrap();
        let mapped: Vec<_> = after.iter().filter(|s| s.registered_address != s.address).collect();
        assert_eq!(mapped.len(), 1);
        assert_eq!(mapped[0].registered_address, std::net::Ipv4Addr::new(10, 9, 8, 7));
        assert!(before.iter().any(|s| s.address == mapped[0].address));
    }

    fn decode_disk_entry(entry: &[u8]) -> ChunkserverDisk {
        let size = u16::try_from(entry.len()).unwrap().to_be_bytes();
        disks::decode_disks(&[&size[..], entry].concat()).unwrap().remove(0)
    }

    #[test]
    fn disk_being_scanned_has_no_known_space() {
        let mut entry = vec![1, b'd', 0b100];
        entry.extend([0; 12]);
        entry.extend(37_u64.to_be_bytes());
        entry.extend([0; 12]);
        let disk = decode_disk_entry(&entry);
        assert!(disk.scanning && !disk.has_known_space());
        assert_eq!((disk.scanned_percent, disk.used, disk.total), (Some(37), 0, 0));
    }

    #[test]
    fn disk_flags_are_decoded() {
        let mut entry = vec![1, b'd', 0b1001];
        entry.extend(5_u64.to_be_bytes());
        entry.extend(1_700_000_000_u32.to_be_bytes());
        entry.extend([0; 20]);
        let disk = decode_disk_entry(&entry);
        assert!(
            disk.marked_for_removal
                && disk.invalid
                && !disk.damaged
                && !disk.scanning
                && !disk.is_ok()
        );
        assert_eq!(disk.last_error, Some(DiskError { chunk: 5, time: 1_700_000_000 }));
    }

    #[test]
    fn disk_io_statistics_are_decoded() {
        let mut entry = vec![1, b'd', 0];
        entry.extend([0; 32]);
        for (micros, count) in [(3_000_000_u64, 2_u32), (9_000_000, 5), (9_000_000, 5)] {
            entry.extend([64_000_u64, 4096, micros, 700, 80_000].map(u64::to_be_bytes).concat());
            entry.extend([count, 1, 4, 2_000_000, 700, 50_000].map(u32::to_be_bytes).concat());
        }

        let disk = decode_disk_entry(&entry);
        let DiskIoStats { bytes_read, bytes_written, read, write, fsync } = disk.last_minute_io;
        assert_eq!(
            (bytes_read, bytes_written, write),
            (64_000, 4096, LatencyStats { count: 1, sum: 700, longest: 700 })
        );
        assert_eq!(
            (read.average_micros(), fsync.average_micros(), fsync.longest),
            (Some(1_500_000), Some(20_000), 50_000)
        );
        assert_eq!(LatencyStats::default().average_micros(), None);
        assert_eq!((disk.last_minute_reads.count, disk.last_minute_reads.average_ms()), (2, 1500));
        assert_eq!((disk.earlier_reads.count, disk.earlier_reads.average_ms()), (3, 2000));
    }

    #[test]
    fn versions_on_the_wire() {
        for ((major, minor, last), text) in [
            ((3, 0, 234), "3.0.117"),
            ((4, 59, 4), "4.59.2"),
            ((4, 5, 3), "4.5.3"),
            ((2, 0, 179), "2.0.89"),
            ((1, 6, 27), "1.6.27"),
        ] {
            assert_eq!(ReleaseVersion::from_wire(major, minor, last).to_string(), text);
        }
        assert!(ReleaseVersion::new(3, 0, 117) < ReleaseVersion::new(4, 0, 0));
    }

    #[test]
    fn wrong_answers_are_errors_that_name_the_message() {
        let version: &[u8] = &[0, 3, 0, 0xea];
        let cases: [(&str, Box<ScriptedPeer>, &str); 7] = [
            (
                "silence",
                ScriptedPeer::from_frames(&[]),
                "GET_VERSION: connection closed before the answer was complete",
            ),
            (
                "ssh",
                Box::new(ScriptedPeer::from_bytes(*b"SSH-2.0-OpenSSH_9.2p1\r\n")),
                "GET_VERSION: answer of 841887789 bytes is over the limit of 536870911",
            ),
            (
                "another answer",
                ScriptedPeer::from_frames(&[(501, b"")]),
                "GET_VERSION: answer 501 instead of 11",
            ),
            (
                "a short version",
                ScriptedPeer::from_frames(&[(11, b"\0")]),
                "GET_VERSION: cannot read the answer of 1 bytes: 2 more bytes expected at byte 0, \
                 1 left",
            ),
            (
                "an old master",
                ScriptedPeer::from_frames(&[(11, &[0, 1, 6, 27])]),
                "GET_VERSION: cannot read the answer of 4 bytes: version 1.6.27 is not supported",
            ),
            (
                "only NOPs",
                ScriptedPeer::from_frames(&vec![(0, &b""[..]); 1100]),
                "GET_VERSION: answer 0 instead of 11",
            ),
            (
                "a new form",
                ScriptedPeer::from_frames(&[(11, version), (511, &[0; 150])]),
                "INFO: cannot read the answer of 150 bytes: unknown form",
            ),
        ];

        for (name, mut peer, expected) in cases {
            assert_eq!(
                MasterClient::query_report(&mut peer).unwrap_err().to_string(),
                expected,
                "{name}"
            );
        }
    }

    #[test]
    fn io_errors_keep_the_system_message() {
        struct TimingOutStream;
        impl Read for TimingOutStream {
            fn read(&mut self, _: &mut [u8]) -> io::Result<usize> {
                Err(io::Error::new(io::ErrorKind::TimedOut, "timed out"))
            }
        }
        impl Write for TimingOutStream {
            fn write(&mut self, bytes: &[u8]) -> io::Result<usize> {
                Ok(bytes.len())
            }
            fn flush(&mut self) -> io::Result<()> {
                Ok(())
            }
        }
        assert_eq!(
            ChunkserverClient::query_disks(&mut TimingOutStream).unwrap_err().to_string(),
            "HDD_LIST: timed out"
        );
    }

    /// Returns the captured response to the message `name` whose request had this hexadecimal
    /// payload.
    fn captured_response(version: &str, name: &str, payload: &str) -> Vec<u8> {
        let replay = ReplayPeer::new(version, "one-stopped-gracefully");
        let found = replay
            .messages
            .iter()
            .find(|m| m["name"].as_str().unwrap().starts_with(name) && m["payload"] == payload)
            .unwrap();
        decode_hex(found["data"].as_str().unwrap())
    }

    fn run_all_decoders(bytes: &[u8]) {
        let _ = info::decode_master_info(bytes);
        let _ = matrix::decode_chunk_matrix(bytes);
        let _ = sessions::decode_sessions(bytes);
        let _ = metaloggers::decode_metaloggers(bytes);
        let _ = disks::decode_disks(bytes);
        let _ = version::decode_version(bytes);
        let _ = quotas::decode_quotas(bytes, None);
        let _ = loops::decode_file_check_loop(bytes);
        let _ = loops::decode_chunk_loop(bytes);
        let _ = missing::decode_missing_summary(bytes);

        for v in [
            ReleaseVersion::new(2, 0, 89),
            ReleaseVersion::new(3, 0, 30),
            ReleaseVersion::new(3, 0, 117),
            ReleaseVersion::new(4, 30, 0),
            ReleaseVersion::new(4, 59, 2),
        ] {
            let _ = chunkservers::decode_chunkservers(v, bytes);
            let _ = exports::decode_exports(v, bytes);
            let _ = classes::decode_classes(v, bytes);
        }
    }

    proptest! {
        #[test]
        fn arbitrary_payloads_never_panic(bytes in prop::collection::vec(any::<u8>(), 0..600)) {
            run_all_decoders(&bytes);
        }

        #[test]
        fn arbitrary_bytes_from_a_peer_never_panic(
            bytes in prop::collection::vec(any::<u8>(), 0..200),
        ) {
            let _ = MasterClient::query_report(&mut ScriptedPeer::from_bytes(bytes.clone()));
            let _ = ChunkserverClient::query_disks(&mut ScriptedPeer::from_bytes(bytes));
        }

        #[test]
        fn cut_and_damaged_answers_never_panic(
            v in 0_usize..2,
            which in 0_usize..9,
            cut in any::<prop::sample::Index>(),
            byte in any::<u8>(),
        ) {
            let names = [
                ("INFO", ""), ("CSERV_LIST", ""), ("CHUNKS_MATRIX", ""), ("SESSION_LIST", "02"),
                ("EXPORTS", "03"), ("HDD_LIST", ""),
                ("SCLASS", ""), ("FSLOOP", ""), ("CHUNKLOOP", ""),
            ];
            let (name, request) = names[which];
            let mut bytes = captured_response(VERSIONS[v], name, request);
            let at = cut.index(bytes.len());
            run_all_decoders(&bytes[..at]);
            bytes[at] = byte;
            run_all_decoders(&bytes);
        }

        #[test]
        fn a_connection_cut_anywhere_is_an_error(at in any::<prop::sample::Index>()) {
            let mut replay = ReplayPeer::new("4.59.2", "healthy");
            // all answers one after the other, as the master would send them
            let mut all = Vec::new();
            for (command, request) in [
                (10, ""), (510, ""), (500, "01"), (516, ""), (508, "02"),
                (522, ""), (520, "03"), (518, "01"), (542, ""), (512, ""), (514, ""),
            ] {
                let message = replay.messages.iter()
                    .find(|m| m["command"] == command && m["payload"] == request);
                let data = message.unwrap()["data"].as_str().unwrap();
                let data = decode_hex(data);
                replay.queue_frame(command + 1, &data);
            }
            all.extend(replay.output.iter());
            let complete = MasterClient::query_report(&mut ScriptedPeer::from_bytes(all.clone()));
            prop_assert!(complete.is_ok());
            all.truncate(at.index(all.len()));
            prop_assert!(MasterClient::query_report(&mut ScriptedPeer::from_bytes(all)).is_err());
        }
    }

    mod optional_stats {
        //! Tests the decoders of a master's supplementary data: storage classes, quotas, loops and
        //! missing chunks.

        use super::super::{classes, loops, missing, quotas};
        use super::*;

        /// Returns the captured response to a request with this command and an empty payload.
        fn captured_response_to(version: &str, state: &str, command: u64) -> Vec<u8> {
            let replay = ReplayPeer::new(version, state);
            let found = replay
                .messages
                .iter()
                .find(|m| m["command"] == command && m["payload"] == "")
                .unwrap();
            decode_hex(found["data"].as_str().unwrap())
        }

        #[test]
        fn every_capture_is_decoded() {
            for_each_report(|version, state, report| {
                let stats = &report.optional_stats;
                assert_eq!(stats.decode_errors, [] as [&str; 0], "{version} {state}");
                assert_eq!(stats.quotas, Some(vec![]), "{version} {state}");
                assert!(
                    stats.check_loop.is_some() && stats.chunk_loop.is_some(),
                    "{version} {state}"
                );
                // The list is queried only if the matrix counts missing chunks. In the captures,
                // the check of all files had not listed them yet.
                let missing = (report.chunks.all.missing > 0).then(MissingChunks::default);
                assert_eq!(stats.missing, missing, "{version} {state}");
            });
        }

        #[test]
        fn storage_classes_match_mfscli() {
            for_each_report(|version, state, report| {
                let classes = report.optional_stats.classes.unwrap();
                let lines = read_mfscli_rows(version, &format!("{state}.SC.txt"));
                let word =
                    |fulfilled| if fulfilled == ClassFulfillment::Yes { "YES" } else { "NO" };
                if version.starts_with('3') {
                    assert_eq!(classes.len(), lines.len(), "{version} {state}");
                    for (class, line) in classes.iter().zip(&lines) {
                        let mine = format!(
                            "{}|{}|{}|STD|{}|{}",
                            class.id,
                            class.name,
                            format_admin_only(class.admin_only),
                            class.files,
                            class.directories
                        );
                        assert_eq!(mine, line[1..7].join("|"), "{state}");

                        let number = |at: usize| line[at].parse::<u64>().unwrap_or(0);
                        assert_eq!(
                            (class.under, class.exact + class.over),
                            (number(7), number(8) + number(9) + number(10)),
                            "{state} {line:?}"
                        );

                        // three sets of labels: to create, to keep, to archive
                        assert_eq!(
                            [word(class.keep_fulfillment), &class.copies.to_string()],
                            [line[16].as_str(), line[17].as_str()],
                            "{state} {line:?}"
                        );
                        assert_eq!(
                            (class.keep_on.to_string(), &class.archive),
                            (class.copies.to_string(), &None),
                            "{state}"
                        );
                    }
                    return;
                }

                let common: Vec<&Vec<String>> = lines.iter().filter(|l| l[1] == "COMMON").collect();
                assert_eq!(classes.len(), common.len(), "{version} {state}");
                for (class, line) in classes.iter().zip(common) {
                    let mine = format!(
                        "{}|{}|{}|{}",
                        class.id, class.name, class.files, class.directories
                    );
                    assert_eq!(
                        mine,
                        [&line[2], &line[3], &line[12], &line[13]].map(String::as_str).join("|"),
                        "{state}"
                    );

                    let keep = lines
                        .iter()
                        .find(|l| l[1] == "KEEP" && l[2] == class.id.to_string())
                        .unwrap();
                    let sum = |from: usize| {
                        keep[from].parse::<u64>().unwrap() + keep[from + 1].parse::<u64>().unwrap()
                    };
                    assert_eq!(
                        (class.under, class.exact, class.over),
                        (sum(3), sum(5), sum(7)),
                        "{state} {keep:?}"
                    );
                    assert_eq!(word(class.keep_fulfillment), keep[9], "{state} {keep:?}");
                    assert!(
                        keep[11].starts_with(&format!("COPIES: {}", class.copies)),
                        "{state} {keep:?}"
                    );
                    assert_eq!(
                        class.keep_on,
                        ChunkPlacement::parse(&keep[12]).unwrap(),
                        "{state} {keep:?}"
                    );

                    let archive =
                        lines.iter().find(|l| l[1] == "ARCH" && l[2] == class.id.to_string());
                    let archive = archive.map(|l| (l[11].replace("EC ", "EC"), line[9].clone()));
                    assert_eq!(
                        class
                            .archive
                            .as_ref()
                            .map(|a| (a.placement.to_string(), format!("{}h", a.after_hours))),
                        archive,
                        "{state}"
                    );

                    let named = class.name.strip_prefix("EC").map(str::to_owned);
                    assert_eq!(class.archive_ec.map(|ec| ec.to_string()), named, "{state}");
                }
            });
        }

        /// Since 4.53 copies that are created, kept or archived may have a label mode of their own.
        #[test]
        fn label_mode_of_a_phase_overrides_that_of_the_class() {
            let bytes = captured_response("4.59.2", "SCLASS", "05");
            let description = 4 + usize::from(bytes[3]);
            let counters = description + 1 + usize::from(bytes[description]);
            let modes = |class: u8, keep: u8| {
                let mut bytes = bytes.clone();
                bytes[counters + 158] = class;
                bytes[counters + 185] = keep;
                classes::decode_classes(ReleaseVersion::new(4, 59, 2), &bytes).unwrap()[0].modes
            };

            let standard = LabelMode::Standard;
            let strict = LabelMode::Strict;
            let keep =
                [modes(1, 0xFF), modes(2, 0xFF), modes(1, 2), modes(2, 0)].map(|modes| modes[0]);
            assert_eq!(keep, [standard, strict, strict, LabelMode::Loose]);
            assert_eq!(
                modes(2, 0)[1..],
                [strict; 3],
                "what is created, archived and deleted has that of the class"
            );
        }

        fn format_admin_only(only: bool) -> &'static str {
            if only { "YES" } else { "NO" }
        }

        #[test]
        fn loops_of_all_versions_are_decoded() {
            let idle =
                loops::decode_chunk_loop(&captured_response_to("3.0.117", "healthy", 514)).unwrap();
            assert_eq!(
                idle,
                ChunkLoop {
                    started: None,
                    ended: None,
                    copied: 0,
                    moved: 0,
                    deleted: 0,
                    left_undone: Some(0)
                }
            );
            let busy = loops::decode_chunk_loop(&captured_response_to(
                "3.0.117",
                "one-stopped-one-killed",
                514,
            ))
            .unwrap();
            assert_eq!(
                (busy.ended, busy.deleted, busy.moved, busy.left_undone),
                (Some(1_795_346_838), 2, 2, Some(9))
            );
            // fields in the order of MooseFS's own ChunkTestInfo96, each with its place as value
            let numbered: Vec<u8> = (0..24_u32).flat_map(u32::to_be_bytes).collect();
            let four = loops::decode_chunk_loop(&numbered).unwrap();
            assert_eq!(
                (four.ended, four.deleted, four.copied, four.moved),
                (Some(1), (4..=11).sum(), (12..=20).sum(), 23)
            );
            assert!(loops::decode_chunk_loop(&numbered[..92]).is_err());
            let two = loops::decode_chunk_loop(&numbered[..60]).unwrap();
            assert_eq!(
                (two.copied, two.moved, two.deleted, two.left_undone),
                (10, 12, 2 + 4 + 6 + 8, Some(3 + 5 + 7 + 9 + 11))
            );

            let check =
                loops::decode_file_check_loop(&captured_response_to("4.59.2", "healthy", 512))
                    .unwrap();
            assert_eq!(
                (check.started, check.ended, check.files, check.messages.len()),
                (None, Some(1_795_346_853), 0, 0)
            );
            let mut payload: Vec<u8> = (1..=8_u32).flat_map(u32::to_be_bytes).collect();
            let words = "currently unavailable chunk\n".repeat(30);
            payload.extend(u32::try_from(words.len()).unwrap().to_be_bytes());
            payload.extend(words.as_bytes());
            let check = loops::decode_file_check_loop(&payload).unwrap();
            assert_eq!(
                (
                    check.files,
                    check.missing_files,
                    check.chunks,
                    check.missing_chunks,
                    check.messages.len()
                ),
                (3, 5, 6, 8, 20)
            );
        }

        /// Uses the layout that the length and the start of a capture prove: two quotas, on `/proj`
        /// and `/ec`, take 212 bytes. The first is in its grace period.
        #[test]
        fn soft_and_hard_quotas_are_decoded() {
            let mut payload = Vec::new();
            for (path, grace, flags, over, left) in [
                ("/proj", 604_800_u32, 0b0101_0001_u8, 0, 604_793_u32),
                ("/ec", 0, 0, 0, u32::MAX),
                ("/full", 60, 1, 3, 0),
            ] {
                payload.extend(2_u32.to_be_bytes());
                payload.extend(u32::try_from(path.len()).unwrap().to_be_bytes());
                payload.extend(path.as_bytes());
                payload.extend(grace.to_be_bytes());
                payload.extend([over, flags]);
                payload.extend(left.to_be_bytes());
                for base in [10_u32, 20, 15] {
                    payload.extend(base.to_be_bytes());
                    payload
                        .extend((1..=3_u64).flat_map(|n| (u64::from(base) * 10 + n).to_be_bytes()));
                }
            }

            assert_eq!(payload.len(), 212 + 107);
            let quotas = quotas::decode_quotas(&payload, Some(1_000_000)).unwrap();
            assert_eq!(
                quotas.iter().map(|q| q.path.as_str()).collect::<Vec<_>>(),
                ["/ec", "/full", "/proj"]
            );
            assert_eq!(
                (
                    quotas[0].state.grace,
                    quotas[0].since,
                    quotas[0].exceeded,
                    quotas[0].state.max_used_fraction()
                ),
                (None, None, false, None)
            );
            assert_eq!(
                (quotas[1].blocked_in, quotas[1].since, quotas[1].exceeded),
                (Some(0), None, true)
            );
            assert_eq!(quotas[1].state.grace, None, "that is the master's own");

            let proj = &quotas[2];
            assert_eq!(
                (proj.state.grace, proj.since, proj.exceeded, proj.blocked_in),
                (Some(604_800), Some(999_993), true, Some(604_793))
            );
            assert_eq!(proj.state.inodes, QuotaUsage { used: 15, soft: Some(10), hard: Some(20) });
            assert_eq!(proj.state.length, QuotaUsage { used: 151, soft: None, hard: None });
            assert_eq!(proj.state.size, QuotaUsage { used: 152, soft: None, hard: Some(202) });
            assert_eq!(proj.state.max_used_fraction(), Some(1.5));
        }

        #[test]
        fn only_the_first_missing_chunks_are_retained() {
            let entry: Vec<u8> =
                [7_u64.to_be_bytes().as_slice(), &8_u32.to_be_bytes(), &9_u32.to_be_bytes()]
                    .concat();
            let many = missing::decode_missing_summary(&entry.repeat(250)).unwrap();
            assert_eq!((many.listed, many.first.len()), (250, 100));
            assert_eq!(many.first[99], MissingChunk { chunk: 7, inode: 8, index: 9 });
            assert!(missing::decode_missing_summary(&entry[..15]).is_err());
        }

        #[test]
        fn missing_chunks_name_their_files() {
            for version in VERSIONS {
                let mut replay = ReplayPeer::new(version, "one-stopped-one-killed");
                let entry = |chunk: u64, inode: u32| {
                    [chunk.to_be_bytes().as_slice(), &inode.to_be_bytes(), &[0; 4]].concat()
                };
                let place = |inode: u32, path: &[u8]| {
                    let sizes = [inode, path.len() as u32 + 4, path.len() as u32];
                    [sizes.map(u32::to_be_bytes).concat(), path.to_vec()].concat()
                };
                let hex =
                    |bytes: Vec<u8>| bytes.iter().map(|b| format!("{b:02x}")).collect::<String>();
                replay.messages.retain(|m| m["command"] != 544);
                for (command, request, response) in [
                    (544, String::new(), [entry(7, 5), entry(8, 5), entry(9, 6)].concat()),
                    (
                        536,
                        "0000000500000006".to_owned(),
                        [place(5, b"db/two\nlines"), place(6, b"./TRASH (db/old)")].concat(),
                    ),
                ] {
                    replay.messages.push(serde_json::json!({
                        "command": command,
                        "payload": request,
                        "data": hex(response),
                    }));
                }

                let stats = MasterClient::query_report(&mut replay).unwrap().optional_stats;
                assert_eq!(stats.missing.unwrap().listed, 3, "{version}");
                assert_eq!(
                    stats.missing_files,
                    ["/db/two?lines"],
                    "each once, without what is deleted: {version}"
                );
            }
        }

        #[test]
        fn unknown_layout_is_recorded_and_the_rest_is_reported() {
            let mut replay = ReplayPeer::new("3.0.117", "healthy");
            for m in replay.messages.iter_mut().filter(|m| m["command"] == 514) {
                m["data"] = "0102".into();
            }
            let report = MasterClient::query_report(&mut replay).unwrap();
            assert_eq!(
                report.optional_stats.decode_errors,
                ["CHUNKSTEST_INFO: cannot read the answer of 2 bytes: 60, 72 or 96 bytes expected"]
            );
            assert!(
                report.optional_stats.chunk_loop.is_none()
                    && report.optional_stats.classes.is_some()
            );
        }
    }
}
