//! Decodes `MLOG_LIST`, the addresses and versions of the connected metaloggers, which is all that
//! the master knows about them. The entry point is [`decode_metaloggers`].

use std::net::Ipv4Addr;

use agent_status::WARM_STANDBY_PROTOCOL_VERSION;
use serde::Serialize;

use super::frame::ProtocolRequest;
use super::wire::PayloadReader;
use super::{ProtocolError, ReleaseVersion};

pub(super) const REQUEST: ProtocolRequest =
    ProtocolRequest { name: "MLOG_LIST", command: 522, payload: &[] };

/// One connected metalogger. Its lag can be determined only from its own files.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Serialize)]
pub struct MetaloggerInfo {
    /// The address from which it connected.
    pub address: Ipv4Addr,
    pub version: ReleaseVersion,
}

/// Decodes an `MLOG_LIST` response and sorts the metaloggers by address. Warm standbys use the same
/// port but keep no copy on disk, so they are left out.
pub(super) fn decode_metaloggers(payload: &[u8]) -> Result<Vec<MetaloggerInfo>, ProtocolError> {
    let mut metaloggers = PayloadReader::new(REQUEST.name, payload).read_records(|reader| {
        Ok(MetaloggerInfo { version: reader.read_version()?, address: reader.read_ipv4()? })
    })?;
    metaloggers.retain(|m| {
        (m.version.major, m.version.minor, m.version.patch) != WARM_STANDBY_PROTOCOL_VERSION
    });
    metaloggers.sort_by_key(|m| m.address);
    Ok(metaloggers)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_warm_standby_is_not_a_metalogger() {
        let (major, minor, patch) = WARM_STANDBY_PROTOCOL_VERSION;
        let warm = ReleaseVersion::new(major, minor, patch);
        let real = ReleaseVersion::new(3, 0, 117);
        let payload = [
            warm.to_wire(),
            [10, 0, 0, 1],
            real.to_wire(),
            [10, 0, 0, 2],
            warm.to_wire(),
            [10, 0, 0, 2],
        ]
        .concat();
        assert_eq!(
            decode_metaloggers(&payload).unwrap(),
            [MetaloggerInfo { address: Ipv4Addr::new(10, 0, 0, 2), version: real }]
        );
    }
}
