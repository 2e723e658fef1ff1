//! Decodes `HDD_LIST`, the disks of one chunkserver, which is queried on that chunkserver's own
//! port. The entry point is [`decode_disks`].

use serde::Serialize;

use super::ProtocolError;
use super::frame::ProtocolRequest;
use super::wire::PayloadReader;

pub(super) const REQUEST: ProtocolRequest =
    ProtocolRequest { name: "HDD_LIST", command: 600, payload: &[] };

/// One data directory of a chunkserver. Sizes are in bytes.
#[derive(Debug, Clone, PartialEq, Eq, Serialize)]
pub struct ChunkserverDisk {
    /// Directory, with a slash at its end.
    pub path: String,
    /// Marked for removal in mfshdd.cfg.
    pub marked_for_removal: bool,
    /// Taken out of use after errors.
    pub damaged: bool,
    /// Whether the chunkserver is scanning the disk after a start.
    pub scanning: bool,
    /// The progress of the scan in percent. The disk's space is unknown until the scan ends.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub scanned_percent: Option<u8>,
    /// Not usable as configured.
    pub invalid: bool,
    pub last_error: Option<DiskError>,
    /// Space used by chunks; 0 while it is not known.
    pub used: u64,
    /// Space; 0 while it is not known.
    pub total: u64,
    pub chunks: u32,
    /// Blocks read in the last full minute.
    #[serde(skip)]
    pub last_minute_reads: DiskReadStats,
    /// All I/O of the last full minute.
    #[serde(skip)]
    pub last_minute_io: DiskIoStats,
    /// Blocks read in the 59 minutes before the last full minute.
    #[serde(skip)]
    pub earlier_reads: DiskReadStats,
}

/// The number and duration of reads of 64 KiB blocks from a disk, or from the cache of its file
/// system.
#[derive(Debug, Clone, Copy, Default, PartialEq, Eq)]
pub struct DiskReadStats {
    pub count: u32,
    /// The total duration of the reads in microseconds.
    pub micros: u64,
}

impl DiskReadStats {
    /// Subtracts the reads in `other`, stopping at zero.
    fn saturating_sub(self, other: Self) -> Self {
        Self {
            count: self.count.saturating_sub(other.count),
            micros: self.micros.saturating_sub(other.micros),
        }
    }

    /// Returns the average duration of a read in milliseconds, or 0 if there were no reads.
    pub fn average_ms(self) -> u64 {
        self.micros / 1000 / u64::from(self.count.max(1))
    }
}

/// The I/O statistics of a disk for one period.
#[derive(Debug, Clone, Copy, Default, PartialEq, Eq)]
pub struct DiskIoStats {
    pub bytes_read: u64,
    pub bytes_written: u64,
    pub read: LatencyStats,
    pub write: LatencyStats,
    pub fsync: LatencyStats,
}

/// The number of operations of one kind, and their total and longest duration in microseconds.
#[derive(Debug, Clone, Copy, Default, PartialEq, Eq)]
pub struct LatencyStats {
    pub count: u32,
    pub sum: u64,
    pub longest: u32,
}

impl LatencyStats {
    /// Returns the average duration in microseconds, or `None` if there were no operations.
    pub fn average_micros(self) -> Option<u64> {
        self.sum.checked_div(u64::from(self.count))
    }
}

impl DiskIoStats {
    /// Reads the statistics of one period, or returns zeros if the payload is exhausted.
    ///
    /// The layout is the bytes read and written, followed by the total microseconds, the counts and
    /// the longest durations, each for reads, writes and syncs.
    fn decode(reader: &mut PayloadReader) -> Result<Self, ProtocolError> {
        if reader.is_empty() {
            return Ok(Self::default());
        }
        let bytes_read = reader.read_u64()?;
        let bytes_written = reader.read_u64()?;
        let sums = [reader.read_u64()?, reader.read_u64()?, reader.read_u64()?];
        let counts = [reader.read_u32()?, reader.read_u32()?, reader.read_u32()?];
        let longest = [reader.read_u32()?, reader.read_u32()?, reader.read_u32()?];
        let [read, write, fsync] = [0, 1, 2].map(|at| LatencyStats {
            count: counts[at],
            sum: sums[at],
            longest: longest[at],
        });
        Ok(Self { bytes_read, bytes_written, read, write, fsync })
    }

    /// Returns the number and the total duration of the reads.
    fn read_stats(self) -> DiskReadStats {
        DiskReadStats { count: self.read.count, micros: self.read.sum }
    }
}

/// The last I/O error on a disk.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Serialize)]
pub struct DiskError {
    /// Chunk it happened on, 0 when on none.
    pub chunk: u64,
    /// Seconds since 1970.
    pub time: u32,
}

impl ChunkserverDisk {
    /// Returns whether this disk is the directory `path`. A trailing slash is ignored.
    pub fn is_at(&self, path: &str) -> bool {
        self.path.trim_end_matches('/') == path.trim_end_matches('/')
    }

    /// Returns whether the disk is neither damaged nor invalid, and has reported no I/O error.
    pub fn is_ok(&self) -> bool {
        !self.damaged && !self.invalid && self.last_error.is_none()
    }

    /// Returns whether the disk's space is known. A chunkserver reports it only after scanning the
    /// disk.
    pub fn has_known_space(&self) -> bool {
        self.scanned_percent.is_none()
    }

    /// Returns the disk's most significant condition as a short text for display, such as `damaged`
    /// or `ok`.
    pub fn state_label(&self) -> &'static str {
        match self {
            ChunkserverDisk { invalid: true, .. } => "invalid",
            ChunkserverDisk { scanning: true, .. } => "scanning",
            ChunkserverDisk { damaged: true, .. } => "damaged",
            ChunkserverDisk { marked_for_removal: true, .. } => "marked for removal",
            ChunkserverDisk { last_error: Some(_), .. } => "had errors",
            _ => "ok",
        }
    }
}

/// Decodes an `HDD_LIST` response.
///
/// Each entry is preceded by its size, and ends with the I/O statistics of a minute, an hour and a
/// day. While a disk is being scanned, the field for used space holds the progress.
pub(super) fn decode_disks(payload: &[u8]) -> Result<Vec<ChunkserverDisk>, ProtocolError> {
    PayloadReader::new(REQUEST.name, payload).read_records(|reader| {
        let size = usize::from(reader.read_u16()?);
        let mut entry = PayloadReader::new(REQUEST.name, reader.read_bytes(size)?);
        let path = entry.read_short_string()?;
        let flags = entry.read_u8()?;
        let chunk = entry.read_u64()?;
        let time = entry.read_u32()?;
        let used = entry.read_u64()?;
        let total = entry.read_u64()?;
        let chunks = entry.read_u32()?;
        let work = DiskIoStats::decode(&mut entry)?;
        let last_hour = DiskIoStats::decode(&mut entry)?.read_stats();
        let scanning = flags & 4 != 0;
        Ok(ChunkserverDisk {
            path,
            marked_for_removal: flags & 1 != 0,
            damaged: flags & 2 != 0,
            scanning,
            scanned_percent: scanning.then(|| u8::try_from(used).unwrap_or(100).min(100)),
            invalid: flags & 8 != 0,
            last_error: (chunk != 0 || time != 0).then_some(DiskError { chunk, time }),
            used: if scanning { 0 } else { used },
            total: if scanning { 0 } else { total },
            chunks,
            last_minute_reads: work.read_stats(),
            last_minute_io: work,
            earlier_reads: last_hour.saturating_sub(work.read_stats()),
        })
    })
}
