//! The first 24 and the last 16 bytes of a metadata file.

use std::io::{self, Read, Seek, SeekFrom};

use serde::Serialize;

pub const HEADER_LENGTH: usize = 24;
/// The last bytes of a metadata file written to its end (`matoclserv.c`, `metadata.c` of 3.0 and 4.x).
pub const END_MARKER: &[u8; 16] = b"[MFS EOF MARKER]";

/// The first 24 bytes of a metadata file: 8 bytes of format, then version and id as big-endian 64-bit numbers.
#[derive(Debug, Clone, PartialEq, Eq, Serialize)]
#[serde(rename_all = "kebab-case")]
pub enum Header {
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
    /// Anything else, as far as it is readable.
    Foreign(String),
}

impl Header {
    /// Reads the first bytes of a file; more than 24 are not looked at.
    pub fn read(bytes: &[u8]) -> Self {
        let number = |from: usize| bytes.get(from..from + 8)?.try_into().ok().map(u64::from_be_bytes);
        let format = String::from_utf8_lossy(bytes.get(..8).unwrap_or(bytes)).into_owned();
        match (format.as_str(), number(8), number(16)) {
            ("MFSM NEW", ..) => Self::Fresh,
            (text, Some(version), Some(id)) if text.starts_with("MFSM ") => Self::Saved { format, version, id },
            _ => Self::Foreign(format),
        }
    }

    /// The file system's id; a new one has none yet.
    pub fn id(&self) -> Option<u64> {
        match self {
            Self::Saved { id, .. } => Some(*id),
            _ => None,
        }
    }
}

/// Beginning and end of a metadata file.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct Metadata {
    pub header: Header,
    /// Whether the end marker is there: it was written to its end.
    pub sealed: bool,
}

impl Metadata {
    /// Reads both ends of a file, whatever its size.
    pub fn read<F: Read + Seek>(mut file: F) -> io::Result<Self> {
        let mut head = Vec::new();
        file.by_ref().take(HEADER_LENGTH as u64).read_to_end(&mut head)?;
        let mut tail = Vec::new();
        let size = file.seek(SeekFrom::End(0))?;
        file.seek(SeekFrom::Start(size.saturating_sub(END_MARKER.len() as u64)))?;
        file.take(END_MARKER.len() as u64).read_to_end(&mut tail)?;
        Ok(Self { header: Header::read(&head), sealed: tail == END_MARKER })
    }

    /// Reads what the program on a node tells of a file: its first bytes in hex, and `sealed` or `open`.
    pub fn from_script(head: &str, seal: &str) -> Option<Self> {
        let bytes = head.as_bytes().chunks(2).map(|two| u8::from_str_radix(std::str::from_utf8(two).ok()?, 16).ok());
        let header = Header::read(&bytes.collect::<Option<Vec<u8>>>()?);
        match seal {
            "sealed" => Some(Self { header, sealed: true }),
            "open" => Some(Self { header, sealed: false }),
            _ => None,
        }
    }

    /// The id of the next change, of a file that is whole: a new one, or one with its end marker in the format
    /// of 2.0 and later (before, other fields stood there).
    pub fn version(&self) -> Option<u64> {
        match &self.header {
            Header::Fresh => Some(1),
            Header::Saved { format, version, .. } if self.sealed && !format.starts_with("MFSM 1") => Some(*version),
            _ => None,
        }
    }

    pub fn id(&self) -> Option<u64> {
        self.header.id()
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use std::io::Cursor;

    fn saved(format: &[u8], tail: &[u8]) -> Metadata {
        let bytes = [format, &125_u64.to_be_bytes(), &7_u64.to_be_bytes(), b"...", tail].concat();
        Metadata::read(Cursor::new(bytes)).unwrap()
    }

    #[test]
    fn whole_new_torn_old_and_foreign() {
        let whole = saved(b"MFSM 2.0", END_MARKER);
        assert_eq!((whole.version(), whole.id(), whole.sealed), (Some(125), Some(7), true));
        assert_eq!(saved(b"MFSM 2.0", b"[MFS EOF MARKER").version(), None);
        assert_eq!(saved(b"MFSM 1.7", END_MARKER).version(), None);
        assert_eq!(saved(b"GIF89a..", END_MARKER).version(), None);
        let fresh = Metadata::read(Cursor::new(b"MFSM NEW")).unwrap();
        assert_eq!((fresh.version(), fresh.id()), (Some(1), None));
        assert_eq!(Metadata::read(Cursor::new(b"")).unwrap().header, Header::Foreign(String::new()));
    }

    proptest::proptest! {
        #[test]
        fn any_bytes_can_be_read(bytes in proptest::collection::vec(proptest::num::u8::ANY, 0..64)) {
            let read = Metadata::read(Cursor::new(&bytes)).unwrap();
            proptest::prop_assert_eq!(read.sealed, bytes.ends_with(END_MARKER));
        }
    }
}
