//! Resolves inodes to paths with `MASS_RESOLVE_PATHS`, which every master since 3.0.75 answers
//! without registration. The entry point is [`MasterClient::resolve_paths`].

use std::collections::BTreeMap;

use super::frame::{self, ProtocolRequest};
use super::wire::PayloadReader;
use super::{MasterClient, ProtocolError, ProtocolStream};

const REQUEST: ProtocolRequest =
    ProtocolRequest { name: "MASS_RESOLVE_PATHS", command: 536, payload: &[] };
/// The number of inodes in one request.
const INODES_PER_REQUEST: usize = 2000;
/// The number of requests that are pipelined.
const REQUESTS_PER_BATCH: usize = 16;

/// A path of an inode, as bytes, and whether the file is live or deleted.
#[derive(Debug, Clone, PartialEq, Eq, PartialOrd, Ord)]
pub enum InodeLocation {
    /// A path in the file system. There is one for each hard link.
    Live(Vec<u8>),
    /// Deleted, in the trash.
    Trash(Vec<u8>),
    /// Deleted, and still open somewhere.
    Sustained(Vec<u8>),
}

impl InodeLocation {
    /// Parses a path as the master reports it. Returns `None` for `(deleted)`, an inode that no
    /// longer exists.
    fn parse(text: &[u8]) -> Option<Self> {
        let deleted = |mark: &[u8]| {
            text.strip_prefix(mark).and_then(|t| t.strip_suffix(b")")).map(to_absolute_path)
        };
        if text == b"(deleted)" {
            return None;
        }
        // No live path begins with a dot and a slash.
        let trash = deleted(b"./TRASH (").map(Self::Trash);
        trash
            .or_else(|| deleted(b"./SUSTAINED (").map(Self::Sustained))
            .or_else(|| Some(Self::Live(to_absolute_path(text))))
    }
}

/// Returns the path with exactly one leading slash.
fn to_absolute_path(path: &[u8]) -> Vec<u8> {
    let start = path.iter().position(|b| *b != b'/').unwrap_or(path.len());
    [b"/", &path[start..]].concat()
}

impl MasterClient {
    /// Resolves inodes to their paths over a connection to the master's client port. An inode that
    /// no longer exists has no path.
    ///
    /// MooseFS 4.59.3 omits an inode whose paths are longer than 1,024 bytes together. It is then
    /// absent from the result. A session's `resolve_paths` has no such limit.
    pub fn resolve_paths<S: ProtocolStream + ?Sized>(
        stream: &mut S,
        inodes: &[u32],
    ) -> Result<BTreeMap<u32, Vec<InodeLocation>>, ProtocolError> {
        let mut locations = BTreeMap::new();
        // Requests are pipelined, because each wait for a response costs about 40 ms behind an SSH
        // server.
        for batch in inodes.chunks(INODES_PER_REQUEST * REQUESTS_PER_BATCH) {
            let mut frames = Vec::new();
            for part in batch.chunks(INODES_PER_REQUEST) {
                let payload: Vec<u8> = part.iter().flat_map(|inode| inode.to_be_bytes()).collect();
                ProtocolRequest { payload: &payload, ..REQUEST }.encode(&mut frames);
            }
            frame::send_frames(stream, REQUEST.name, &frames)?;
            for _ in batch.chunks(INODES_PER_REQUEST) {
                decode_locations(&REQUEST.receive_response(stream)?, &mut locations)?;
            }
        }
        Ok(locations)
    }
}

/// Decodes one `MASS_RESOLVE_PATHS` response and adds its paths to `locations`.
fn decode_locations(
    payload: &[u8],
    locations: &mut BTreeMap<u32, Vec<InodeLocation>>,
) -> Result<(), ProtocolError> {
    let mut reader = PayloadReader::new(REQUEST.name, payload);
    while !reader.is_empty() {
        let inode = reader.read_u32()?;
        let size = reader.read_u32()? as usize;
        locations.insert(inode, decode_paths(reader.read_bytes(size)?)?);
    }
    Ok(())
}

/// Decodes the paths of one inode.
pub(super) fn decode_paths(payload: &[u8]) -> Result<Vec<InodeLocation>, ProtocolError> {
    let paths = PayloadReader::new(REQUEST.name, payload).read_records(|reader| {
        let length = reader.read_u32()? as usize;
        Ok(InodeLocation::parse(reader.read_bytes(length)?))
    })?;
    Ok(paths.into_iter().flatten().collect())
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn live_deleted_and_purged_files_are_distinguished() {
        let mut payload = Vec::new();
        let mut add = |inode: u32, paths: &[&[u8]]| {
            payload.extend(inode.to_be_bytes());
            payload.extend((paths.iter().map(|p| p.len() + 4).sum::<usize>() as u32).to_be_bytes());
            for path in paths {
                payload.extend((path.len() as u32).to_be_bytes());
                payload.extend(*path);
            }
        };

        add(2, &[b"a/b \xC4\xE3", b"TRASH (x)"]);
        add(3, &[b"./TRASH (a/(1))"]);
        add(4, &[b"./SUSTAINED (/a)"]);
        add(5, &[b"(deleted)"]);

        let mut locations = BTreeMap::new();
        decode_locations(&payload, &mut locations).unwrap();
        assert_eq!(
            locations[&2],
            [
                InodeLocation::Live(b"/a/b \xC4\xE3".to_vec()),
                InodeLocation::Live(b"/TRASH (x)".to_vec())
            ]
        );
        assert_eq!(locations[&3], [InodeLocation::Trash(b"/a/(1)".to_vec())]);
        assert_eq!(locations[&4], [InodeLocation::Sustained(b"/a".to_vec())]);
        assert!(locations[&5].is_empty());
        assert!(decode_locations(&payload[..payload.len() - 1], &mut locations).is_err());
    }
}
