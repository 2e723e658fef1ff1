//! Decodes `MLOG_LIST`, the addresses and versions of the connected metaloggers, which is all that the master knows about them. The entry
//! point is [`decode_metaloggers`].

use std::net::Ipv4Addr;

use serde::Serialize;

use super::frame::ProtocolRequest;
use super::wire::PayloadReader;
use super::{ProtocolError, ReleaseVersion};

pub(super) const REQUEST: ProtocolRequest = ProtocolRequest { name: "MLOG_LIST", command: 522, payload: &[] };

/// One connected metalogger. Its lag can be determined only from its own files.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Serialize)]
pub struct MetaloggerInfo {
    /// The address from which it connected.
    pub address: Ipv4Addr,
    pub version: ReleaseVersion,
}

/// Decodes an `MLOG_LIST` response and sorts the metaloggers by address.
pub(super) fn decode_metaloggers(payload: &[u8]) -> Result<Vec<MetaloggerInfo>, ProtocolError> {
    let mut metaloggers = PayloadReader::new(REQUEST.name, payload)
        .read_records(|reader| Ok(MetaloggerInfo { version: reader.read_version()?, address: reader.read_ipv4()? }))?;
    metaloggers.sort_by_key(|m| m.address);
    Ok(metaloggers)
}
