//! Decodes `EXPORTS_INFO`, the lines of mfsexports.cfg that are in effect. The entry point is
//! [`decode_exports`].
//!
//! Format 1 is the base. Format 2 (since 3.0.72) adds the umask, and format 3 (since 3.0.112 and
//! 4.21) adds the disabled operations.

use std::net::Ipv4Addr;

use serde::Serialize;

use super::frame::ProtocolRequest;
use super::sessions::ExportAccessOptions;
use super::wire::PayloadReader;
use super::{ProtocolError, ReleaseVersion};

const REQUEST: ProtocolRequest =
    ProtocolRequest { name: "EXPORTS_INFO", command: 520, payload: &[3] };
const UMASK_REQUEST: ProtocolRequest = ProtocolRequest { payload: &[2], ..REQUEST };
const PLAIN_REQUEST: ProtocolRequest = ProtocolRequest { payload: &[1], ..REQUEST };

/// The first version of the master with format 2.
const UMASK_SINCE: ReleaseVersion = ReleaseVersion::new(3, 0, 72);
/// The first version of the master with format 3.
const DISABLE_OPTION_SINCE: ReleaseVersion = ReleaseVersion::new(3, 0, 112);

/// One line of mfsexports.cfg, as the master loaded it. The master reports only whether there is a
/// password, never the password.
#[derive(Debug, Clone, PartialEq, Eq, Serialize)]
pub struct ExportEntry {
    pub from: Ipv4Addr,
    pub to: Ipv4Addr,
    /// The exported directory, or `.` for the meta file system.
    pub path: String,
    /// Whether subdirectories may be mounted too.
    pub all_dirs: bool,
    pub password: bool,
    #[serde(flatten)]
    pub options: ExportAccessOptions,
    /// The encoded restrictions, for comparisons: the lowest client version, the umask, the bounds
    /// of goals and trash times, and the disabled operations. Those that an older master lacks are 0.
    #[serde(skip)]
    pub restrictions: Vec<u8>,
}

impl ExportEntry {
    /// Returns the export without the options that have no effect on it. An export of the meta file
    /// system inherits users, rights and disabled operations from a `DEFAULTS` line, although they
    /// apply only to directories.
    pub fn without_ineffective_options(&self) -> Self {
        let mut export = self.clone();
        if self.path == "." {
            let ExportAccessOptions { read_only, any_address, .. } = self.options;
            export.options = ExportAccessOptions { read_only, any_address, ..Default::default() };
            export.all_dirs = false;
            export.restrictions.truncate(self.restrictions.len().saturating_sub(size_of::<u32>()));
        }
        export
    }
}

/// What the options of an export permit a session to do.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub struct SessionRights {
    /// Whether the session may change anything.
    pub write: bool,
    /// Whether root keeps its identity and is not mapped to another user.
    pub root: bool,
    /// Whether the session may set quotas and create storage classes.
    pub admin: bool,
}

/// Returns the `EXPORTS_INFO` request for a master of this version, or `None` for 4.0 to 4.20,
/// which support none of these formats.
pub(super) fn exports_request_for(
    master_version: ReleaseVersion,
) -> Option<ProtocolRequest<'static>> {
    match master_version {
        _ if (ReleaseVersion::new(4, 0, 0)..ReleaseVersion::new(4, 21, 0))
            .contains(&master_version) =>
        {
            None
        }
        _ if master_version >= DISABLE_OPTION_SINCE => Some(REQUEST),
        _ if master_version >= UMASK_SINCE => Some(UMASK_REQUEST),
        _ => Some(PLAIN_REQUEST),
    }
}

/// Decodes the `EXPORTS_INFO` response of a master of this version.
pub(super) fn decode_exports(
    master_version: ReleaseVersion,
    payload: &[u8],
) -> Result<Vec<ExportEntry>, ProtocolError> {
    PayloadReader::new(REQUEST.name, payload).read_records(|reader| {
        let from = reader.read_ipv4()?;
        let to = reader.read_ipv4()?;
        let path = reader.read_string()?;
        let lowest_version = reader.read_u32()?.to_be_bytes();
        let export = reader.read_u8()?;
        let allowed = ExportAccessOptions::read_flags(reader)?;
        let umask = if master_version >= UMASK_SINCE { reader.read_bytes(2)? } else { &[0; 2] };
        let allowed = allowed.read_user_mappings(reader)?;
        let bounds = reader.read_bytes(10)?;
        let disabled = if master_version >= DISABLE_OPTION_SINCE { reader.read_u32()? } else { 0 };
        Ok(ExportEntry {
            from,
            to,
            path,
            all_dirs: export & 1 != 0,
            password: export & 2 != 0,
            options: allowed,
            restrictions: [&lowest_version, umask, bounds, &disabled.to_be_bytes()].concat(),
        })
    })
}
