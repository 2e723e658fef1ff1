//! Decodes `SCLASS_INFO`, the list of storage classes. The entry point is [`decode_classes`].
//!
//! An empty request returns format 0 in every version, but 3.0 (since 3.0.75) and 4.x fill it
//! differently. Since 4.57.0, format 0 ends with as many bytes of stale memory as the classes have
//! descriptions. Those masters are asked for format 5, whose length is exact.

use serde::Serialize;

use super::frame::ProtocolRequest;
use super::labels::{ChunkPlacement, ErasureCode, LabelMode, PlacementFit};
use super::wire::PayloadReader;
use super::{ChunkserverInfo, ProtocolError, ReleaseVersion};

const REQUEST: ProtocolRequest =
    ProtocolRequest { name: "SCLASS_INFO", command: 542, payload: &[] };
const DESCRIBED_REQUEST: ProtocolRequest = ProtocolRequest { payload: &[5], ..REQUEST };

/// The bit of a class's archive mode with which the master ignores the delay
/// (`SCLASS_ARCH_MODE_FAST`).
const ARCHIVE_AT_ONCE: u8 = 0x10;

/// One storage class. In 3.0 the first nine are the goals 1–9.
#[derive(Debug, Clone, PartialEq, Eq, Serialize)]
pub struct StorageClass {
    pub id: u8,
    pub name: String,
    pub admin_only: bool,
    /// The label mode for each [`StoragePhase`], which decides what happens when chunkservers with
    /// the required labels are missing.
    #[serde(skip)]
    pub modes: [LabelMode; 4],
    pub files: u32,
    pub directories: u32,
    pub copies: u8,
    pub keep_on: ChunkPlacement,
    /// Whether the current chunkservers can satisfy `keep_on`.
    #[serde(rename = "keep")]
    pub keep_fulfillment: ClassFulfillment,
    /// Where new chunks are written first, if that differs from `keep_on`.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub create_on: Option<ChunkPlacement>,
    /// The rule for files that have not changed for some time.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub archive: Option<ArchiveRule>,
    #[serde(skip_serializing_if = "Option::is_none")]
    pub archive_ec: Option<ErasureCode>,
    /// Where the chunks of deleted files are stored, if that differs from `keep_on` (since 4.0).
    #[serde(skip)]
    pub trash_on: Option<ChunkPlacement>,
    /// The number of chunks with fewer copies than the goal, over all phases.
    pub under: u64,
    /// The number of chunks that meet the goal exactly.
    pub exact: u64,
    /// The number of chunks with more copies than the goal.
    pub over: u64,
}

/// A phase in the life of a file for which a storage class defines the placement of copies.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum StoragePhase {
    Keep,
    Create,
    Archive,
    Trash,
}

impl StorageClass {
    /// Creates an unused class that has only a keep placement.
    pub fn new(name: impl Into<String>, keep_on: ChunkPlacement) -> Self {
        Self {
            id: 0,
            name: name.into(),
            admin_only: false,
            modes: [LabelMode::Standard; 4],
            files: 0,
            directories: 0,
            copies: keep_on.copies(),
            keep_on,
            keep_fulfillment: ClassFulfillment::Yes,
            create_on: None,
            archive: None,
            archive_ec: None,
            trash_on: None,
            under: 0,
            exact: 0,
            over: 0,
        }
    }

    /// Returns whether any file or chunk uses this class.
    pub fn is_used(&self) -> bool {
        self.files > 0 || self.under + self.exact + self.over > 0
    }

    /// Returns the placement and the label mode of each phase that this class defines.
    pub fn phases(&self) -> impl Iterator<Item = (StoragePhase, &ChunkPlacement, LabelMode)> {
        let all = [
            (StoragePhase::Keep, Some(&self.keep_on)),
            (StoragePhase::Create, self.create_on.as_ref()),
            (StoragePhase::Archive, self.archive.as_ref().map(|a| &a.placement)),
            (StoragePhase::Trash, self.trash_on.as_ref()),
        ];
        all.into_iter().zip(self.modes).filter_map(|((part, on), mode)| Some((part, on?, mode)))
    }

    /// Returns, for each phase of this class, how many copies of a chunk can be placed on
    /// `servers`.
    pub fn fit_by_phase(&self, servers: &[ChunkserverInfo]) -> Vec<(StoragePhase, PlacementFit)> {
        let keep = self.keep_on.fit(self.modes[0], servers);
        // With too few chunkservers for erasure coding, the full copies remain.
        let fit = |on: &ChunkPlacement, mode| {
            if on.erasure_code.is_some() {
                Some(on.fit(mode, servers)).filter(|f| f.placed > 0).unwrap_or(keep)
            } else {
                on.fit(mode, servers)
            }
        };
        self.phases().map(|(part, on, mode)| (part, fit(on, mode))).collect()
    }
}

/// Where and when a storage class archives files that no longer change.
#[derive(Debug, Clone, PartialEq, Eq, Serialize)]
pub struct ArchiveRule {
    /// The placement of the archived copies or erasure-coded parts.
    #[serde(rename = "on")]
    pub placement: ChunkPlacement,
    /// Hours after the last change; 0 if files are archived at once.
    pub after_hours: u32,
}

/// The layout of the `SCLASS_INFO` response, which depends on the master's version.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
enum ClassInfoFormat {
    /// Format 0 of 3.0.
    V3,
    /// Format 0 of 4.x.
    V4,
    /// Format 5, which includes descriptions.
    Described,
}

impl ClassInfoFormat {
    /// Returns the layout that is requested from a master of this version.
    fn for_version(master_version: ReleaseVersion) -> Self {
        match master_version {
            _ if master_version.major < 4 => Self::V3,
            _ if master_version < ReleaseVersion::new(4, 57, 0) => Self::V4,
            _ => Self::Described,
        }
    }
}

/// Whether the chunkservers can satisfy the placement of a storage class.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Serialize)]
#[serde(rename_all = "snake_case")]
pub enum ClassFulfillment {
    /// Too few chunkservers match.
    No,
    /// The matching chunkservers have no space.
    NoSpace,
    /// The matching chunkservers are overloaded.
    Overloaded,
    Yes,
}

/// Returns the `SCLASS_INFO` request for a master of this version, or `None` before 3.0.75.
pub(super) fn classes_request_for(
    master_version: ReleaseVersion,
) -> Option<ProtocolRequest<'static>> {
    let request = if ClassInfoFormat::for_version(master_version) == ClassInfoFormat::Described {
        DESCRIBED_REQUEST
    } else {
        REQUEST
    };
    (master_version >= ReleaseVersion::new(3, 0, 75)).then_some(request)
}

/// Decodes the `SCLASS_INFO` response of a master of this version.
pub(super) fn decode_classes(
    master_version: ReleaseVersion,
    payload: &[u8],
) -> Result<Vec<StorageClass>, ProtocolError> {
    let format = ClassInfoFormat::for_version(master_version);
    let mut reader = PayloadReader::new(REQUEST.name, payload);
    reader.read_u16()?; // servers connected
    reader.read_records(|reader| read_class(format, reader))
}

/// The fields of one phase that precede its label expressions in the response.
struct PhaseHeader {
    fulfilled: u8,
    count: u8,
    code: Option<ErasureCode>,
    distinct_mask: u32,
    mode: LabelMode,
}

impl PhaseHeader {
    /// Reads the header of one phase. `class_mode` applies if it has no label mode of its own.
    ///
    /// Erasure coding is sent for the archive and the trash only, for which `has_code` is true.
    /// Every phase has a mask of labels that must differ, and a label mode.
    fn read(
        reader: &mut PayloadReader,
        format: ClassInfoFormat,
        class_mode: u8,
        has_code: bool,
    ) -> Result<Self, ProtocolError> {
        let is_v4 = format != ClassInfoFormat::V3;
        let fulfilled = reader.read_u8()?;
        let count = reader.read_u8()?;
        let code = if is_v4 && has_code { ErasureCode::from_wire(reader.read_u8()?) } else { None };
        let distinct_mask = if is_v4 { reader.read_u32()? } else { 0 };

        let mode_bytes = reader.read_bytes(usize::from(format == ClassInfoFormat::Described))?;
        let own_mode = mode_bytes.first().copied().and_then(LabelMode::from_wire);
        let mode = own_mode.or(LabelMode::from_wire(class_mode)).unwrap_or(LabelMode::Standard);
        Ok(Self { fulfilled, count, code, distinct_mask, mode })
    }

    /// Returns whether the class defines this phase. Erasure coding may be set without any labels.
    fn is_set(&self) -> bool {
        self.count > 0 || self.code.is_some()
    }
}

/// Reads one storage class in the given layout.
fn read_class(
    format: ClassInfoFormat,
    reader: &mut PayloadReader,
) -> Result<StorageClass, ProtocolError> {
    let id = reader.read_u8()?;
    let name = reader.read_short_string()?;
    let described = format == ClassInfoFormat::Described;
    if described {
        reader.read_short_bytes()?;
    }

    let files = reader.read_u32()?;
    let directories = reader.read_u32()?;
    // counters of keep and archive, of the trash in 4.x, and of all three in erasure coding
    let states = match format {
        ClassInfoFormat::V3 => 2,
        ClassInfoFormat::V4 => 3,
        ClassInfoFormat::Described => 6,
    };
    let sum = |reader: &mut PayloadReader| {
        (0..states).try_fold(0_u64, |sum, _| reader.read_u64().map(|n| sum.saturating_add(n)))
    };
    let under = sum(reader)?;
    let exact = sum(reader)?;
    let over = sum(reader)?;

    if described {
        reader.read_bytes(5)?; // priority, export group
    }
    let admin_only = reader.read_u8()? != 0;
    let is_v4 = format != ClassInfoFormat::V3;
    let mode = reader.read_u8()?;
    let archive_mode = if described { reader.read_u8()? } else { 0 };
    let delay = u32::from(reader.read_u16()?);
    let delay = if archive_mode & ARCHIVE_AT_ONCE == 0 { delay } else { 0 };

    // least size of archived files; time in the trash
    reader.read_bytes(match format {
        ClassInfoFormat::V3 => 0,
        ClassInfoFormat::V4 => 2,
        ClassInfoFormat::Described => 10,
    })?;

    let create = PhaseHeader::read(reader, format, mode, false)?;
    let keep = PhaseHeader::read(reader, format, mode, false)?;
    let archive = PhaseHeader::read(reader, format, mode, true)?;
    let none = PhaseHeader {
        fulfilled: 0,
        count: 0,
        code: None,
        distinct_mask: 0,
        mode: LabelMode::Standard,
    };
    let trash = if is_v4 { PhaseHeader::read(reader, format, mode, true)? } else { none };

    let places = |reader: &mut PayloadReader, state: &PhaseHeader| {
        ChunkPlacement::read(reader, state.count, state.code, state.distinct_mask, !is_v4)
    };
    let create_on = places(reader, &create)?;
    let keep_on = places(reader, &keep)?;
    let archive_on = places(reader, &archive)?;
    let trash_on = places(reader, &trash)?;

    // In 3.0 every class has an archive placement. Without archiving, it equals the keep placement.
    let archived = if is_v4 { archive.is_set() } else { delay > 0 && archive_on != keep_on };
    let hours = if is_v4 { 1 } else { 24 };
    Ok(StorageClass {
        id,
        name,
        admin_only,
        modes: [&keep, &create, &archive, &trash].map(|state| state.mode),
        files,
        directories,
        copies: keep.count,
        create_on: (create.count > 0 && create_on != keep_on).then_some(create_on),
        keep_on,
        keep_fulfillment: match keep.fulfilled {
            0 => ClassFulfillment::No,
            1 => ClassFulfillment::NoSpace,
            2 => ClassFulfillment::Overloaded,
            _ => ClassFulfillment::Yes,
        },
        archive: archived
            .then_some(ArchiveRule { placement: archive_on, after_hours: delay * hours }),
        archive_ec: archive.code,
        trash_on: trash.is_set().then_some(trash_on),
        under,
        exact,
        over,
    })
}
