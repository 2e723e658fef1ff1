//! Parses the header (the first 24 bytes) and the end marker (the last 16 bytes) of a metadata
//! file. The entry point is [`MetadataSummary::read`].

use std::io::{self, Read, Seek, SeekFrom};

use serde::Serialize;

pub const HEADER_LENGTH: usize = 24;
/// The last bytes of a completely written metadata file (`matoclserv.c` and `metadata.c` of 3.0 and
/// 4.x).
pub const END_MARKER: &[u8; 16] = b"[MFS EOF MARKER]";

/// The first 24 bytes of a metadata file: 8 bytes of format, then version and id as big-endian
/// 64-bit numbers.
#[derive(Debug, Clone, PartialEq, Eq, Serialize)]
#[serde(rename_all = "kebab-case")]
pub enum MetadataHeader {
    /// `MFSM NEW`: an empty file system that has not been saved yet.
    Fresh,
    Saved {
        /// `MFSM 2.0`
        format: String,
        /// Id of the next change.
        version: u64,
        /// Id of the file system.
        id: u64,
    },
    /// An unrecognized header. Holds its first eight bytes as text, as far as they are readable.
    Foreign(String),
}

impl MetadataHeader {
    /// Parses the first bytes of a metadata file. Anything beyond 24 bytes is ignored.
    pub fn parse(bytes: &[u8]) -> Self {
        let number =
            |from: usize| bytes.get(from..from + 8)?.try_into().ok().map(u64::from_be_bytes);
        let format = String::from_utf8_lossy(bytes.get(..8).unwrap_or(bytes)).into_owned();
        match (format.as_str(), number(8), number(16)) {
            ("MFSM NEW", ..) => Self::Fresh,
            (text, Some(version), Some(id)) if text.starts_with("MFSM ") => {
                Self::Saved { format, version, id }
            }
            _ => Self::Foreign(format),
        }
    }

    /// Returns the id of the file system, or `None` for a file system that was never saved or an
    /// unrecognized header.
    pub fn file_system_id(&self) -> Option<u64> {
        match self {
            Self::Saved { id, .. } => Some(*id),
            _ => None,
        }
    }
}

/// The header of a metadata file, and whether the file is complete.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct MetadataSummary {
    pub header: MetadataHeader,
    /// Whether the file ends with the end marker, which shows that it was written completely.
    pub has_end_marker: bool,
}

impl MetadataSummary {
    /// Reads the header and the end marker of a metadata file of any size, and nothing in between.
    pub fn read<F: Read + Seek>(mut file: F) -> io::Result<Self> {
        let mut head = Vec::new();
        file.by_ref().take(HEADER_LENGTH as u64).read_to_end(&mut head)?;
        let mut tail = Vec::new();
        let size = file.seek(SeekFrom::End(0))?;
        file.seek(SeekFrom::Start(size.saturating_sub(END_MARKER.len() as u64)))?;
        file.take(END_MARKER.len() as u64).read_to_end(&mut tail)?;
        Ok(Self { header: MetadataHeader::parse(&head), has_end_marker: tail == END_MARKER })
    }

    /// Parses the node program's report on a metadata file: its first bytes in hexadecimal, and
    /// `sealed` or `open` for the presence of the end marker. Returns `None` if either field is
    /// malformed.
    pub fn from_probe_fields(header_hex: &str, seal_state: &str) -> Option<Self> {
        let bytes = header_hex
            .as_bytes()
            .chunks(2)
            .map(|two| u8::from_str_radix(std::str::from_utf8(two).ok()?, 16).ok());
        let header = MetadataHeader::parse(&bytes.collect::<Option<Vec<u8>>>()?);
        match seal_state {
            "sealed" => Some(Self { header, has_end_marker: true }),
            "open" => Some(Self { header, has_end_marker: false }),
            _ => None,
        }
    }

    /// Returns the metadata version, which is the id of the next change, or `None` if the file is
    /// not usable.
    ///
    /// A file is usable if it is a new, empty file system, or if it has its end marker and format
    /// 2.0 or later. Older formats have other fields at that position.
    pub fn version(&self) -> Option<u64> {
        match &self.header {
            MetadataHeader::Fresh => Some(1),
            MetadataHeader::Saved { format, version, .. }
                if self.has_end_marker && !format.starts_with("MFSM 1") =>
            {
                Some(*version)
            }
            _ => None,
        }
    }

    /// Returns the id of the file system, or `None` if the header has none.
    pub fn file_system_id(&self) -> Option<u64> {
        self.header.file_system_id()
    }
}

#[cfg(test)]
mod tests {
    use std::io::Cursor;

    use super::*;

    /// Builds a metadata file of version 125 and id 7 with the given signature and last bytes, and
    /// reads it.
    fn read_saved_metadata(format: &[u8], tail: &[u8]) -> MetadataSummary {
        let bytes = [format, &125_u64.to_be_bytes(), &7_u64.to_be_bytes(), b"...", tail].concat();
        MetadataSummary::read(Cursor::new(bytes)).unwrap()
    }

    #[test]
    fn only_complete_or_new_metadata_has_a_version() {
        let whole = read_saved_metadata(b"MFSM 2.0", END_MARKER);
        assert_eq!(
            (whole.version(), whole.file_system_id(), whole.has_end_marker),
            (Some(125), Some(7), true)
        );
        assert_eq!(read_saved_metadata(b"MFSM 2.0", b"[MFS EOF MARKER").version(), None);
        assert_eq!(read_saved_metadata(b"MFSM 1.7", END_MARKER).version(), None);
        assert_eq!(read_saved_metadata(b"GIF89a..", END_MARKER).version(), None);
        let fresh = MetadataSummary::read(Cursor::new(b"MFSM NEW")).unwrap();
        assert_eq!((fresh.version(), fresh.file_system_id()), (Some(1), None));
        assert_eq!(
            MetadataSummary::read(Cursor::new(b"")).unwrap().header,
            MetadataHeader::Foreign(String::new())
        );
    }

    proptest::proptest! {
        #[test]
        fn any_bytes_can_be_read(
            bytes in proptest::collection::vec(proptest::num::u8::ANY, 0..64),
        ) {
            let read = MetadataSummary::read(Cursor::new(&bytes)).unwrap();
            proptest::prop_assert_eq!(read.has_end_marker, bytes.ends_with(END_MARKER));
        }
    }
}
