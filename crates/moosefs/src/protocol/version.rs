//! MooseFS version numbers, their wire encoding, and the `GET_VERSION` query. See
//! [`ReleaseVersion`].

use std::fmt;

use serde::{Serialize, Serializer};

use super::frame::ProtocolRequest;
use super::wire::PayloadReader;
use super::{ProtocolError, ProtocolStream};

const REQUEST: ProtocolRequest = ProtocolRequest { name: "GET_VERSION", command: 10, payload: &[] };

/// The version number of a MooseFS release, without the licence edition.
#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Hash)]
pub struct ReleaseVersion {
    pub major: u16,
    pub minor: u8,
    pub patch: u8,
}

impl ReleaseVersion {
    pub const fn new(major: u16, minor: u8, patch: u8) -> Self {
        Self { major, minor, patch }
    }

    /// Converts the three numbers of the wire format. Since 2.0, except in 4.0 to 4.10, the last
    /// number is the doubled patch level, plus one for the PRO edition.
    pub(super) fn from_wire(major: u16, minor: u8, last: u8) -> Self {
        Self {
            major,
            minor,
            patch: if Self::doubles_patch_level(major, minor) { last / 2 } else { last },
        }
    }

    /// Returns whether releases of this series double the patch level on the wire.
    fn doubles_patch_level(major: u16, minor: u8) -> bool {
        (major, minor) >= (2, 0) && !((4, 0)..(4, 11)).contains(&(major, minor))
    }

    /// Encodes the version as the four bytes that [`ReleaseVersion::from_wire`] converts.
    pub(super) fn to_wire(self) -> [u8; 4] {
        let [high, low] = self.major.to_be_bytes();
        let factor = if Self::doubles_patch_level(self.major, self.minor) { 2 } else { 1 };
        [high, low, self.minor, self.patch.saturating_mul(factor)]
    }
}

impl fmt::Display for ReleaseVersion {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.pad(&format!("{}.{}.{}", self.major, self.minor, self.patch))
    }
}

impl Serialize for ReleaseVersion {
    fn serialize<S: Serializer>(&self, serializer: S) -> Result<S::Ok, S::Error> {
        serializer.collect_str(self)
    }
}

/// Queries a daemon's version, and returns it as numbers and as text.
pub(super) fn query_version<S: ProtocolStream + ?Sized>(
    stream: &mut S,
) -> Result<(ReleaseVersion, String), ProtocolError> {
    decode_version(&REQUEST.exchange(stream)?)
}

/// Decodes a `GET_VERSION` response: `version:32`, followed by the version as text. Versions before
/// 2.0 are rejected.
pub(super) fn decode_version(payload: &[u8]) -> Result<(ReleaseVersion, String), ProtocolError> {
    let mut reader = PayloadReader::new(REQUEST.name, payload);
    let version = reader.read_version()?;
    if version.major < 2 {
        return Err(reader.malformed_error(format!("version {version} is not supported")));
    }
    let text = String::from_utf8_lossy(payload.get(4..).unwrap_or_default())
        .trim_end_matches('\0')
        .to_owned();
    Ok((version, text))
}
