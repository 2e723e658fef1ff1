//! Queries a master's current activity: the operations of each client, and the replications and
//! deletions that it orders. The entry point is [`MasterClient::query_activity`], which costs a
//! fraction of a full report and can be called every second.

use super::frame::{self, ProtocolRequest};
use super::wire::PayloadReader;
use super::{
    ClientSession, MasterClient, MasterInfo, ProtocolError, ProtocolStream, info, sessions, version,
};

/// The kinds of operations, in the order of the counters (mfsmaster/sessions.h). Masters before
/// version 4 have only the first sixteen.
pub const OPERATION_KINDS: [&str; 28] = [
    "statfs",
    "getattr",
    "setattr",
    "lookup",
    "mkdir",
    "rmdir",
    "symlink",
    "readlink",
    "mknod",
    "unlink",
    "rename",
    "link",
    "readdir",
    "open",
    "readchunk",
    "writechunk",
    "read",
    "write",
    "fsync",
    "snapshot",
    "truncate",
    "getxattr",
    "setxattr",
    "getfacl",
    "setfacl",
    "create",
    "lock",
    "meta",
];
/// The operations that clients perform with chunkservers and only report to the master.
const CHUNKSERVER_OPERATIONS: [&str; 3] = ["read", "write", "fsync"];

/// Builds a `CHART_DATA` request for one of the master's own statistics. The payload is ten times
/// the chart's number, followed by the number of minutes to return, newest first.
const fn chart_request(payload: &'static [u8; 8]) -> ProtocolRequest<'static> {
    ProtocolRequest { name: "CHART_DATA", command: 506, payload }
}
const DELETIONS_REQUEST: ProtocolRequest = chart_request(&[0, 0, 0, 20, 0, 0, 0, 1]);
const REPLICATIONS_REQUEST: ProtocolRequest = chart_request(&[0, 0, 0, 30, 0, 0, 0, 1]);

/// The numbers of operations that one session requested from the master, by kind.
#[derive(Debug, Clone, Default, PartialEq, Eq)]
pub struct OperationCounters {
    pub this_hour: Vec<u32>,
    pub last_hour: Vec<u32>,
}

impl OperationCounters {
    /// Returns the number of operations of each kind since the snapshot `before`. Kinds without
    /// operations, and those that clients only report, are omitted.
    ///
    /// At the turn of an hour, the counters of this hour become those of the last hour. Returns
    /// `None` if the counters fit neither case, as after a restart of the master.
    pub fn counts_since(&self, before: &Self) -> Option<Vec<(&'static str, u64)>> {
        let same_hour = self.last_hour == before.last_hour;
        let grown = |(at, kind): (usize, &&'static str)| {
            let count = |counters: &[u32]| counters.get(at).copied().unwrap_or(0);
            let earlier = count(&before.this_hour);
            let now = count(&self.this_hour);
            let rest = if same_hour { 0 } else { now };
            let end = if same_hour { now } else { count(&self.last_hour) };
            Some((*kind, u64::from(end.checked_sub(earlier)?) + u64::from(rest)))
        };
        let counted = OPERATION_KINDS
            .iter()
            .enumerate()
            .filter(|(_, kind)| !CHUNKSERVER_OPERATIONS.contains(kind));
        let grown: Vec<(&str, u64)> = counted.map(grown).collect::<Option<_>>()?;
        Some(grown.into_iter().filter(|(_, count)| *count > 0).collect())
    }
}

/// A snapshot of a master's current workload.
#[derive(Debug, Clone, PartialEq)]
pub struct MasterActivity {
    pub info: MasterInfo,
    pub sessions: Vec<(ClientSession, OperationCounters)>,
    /// The number of chunks replicated in the last full minute. `None` during the master's first
    /// minute.
    pub copied: Option<u64>,
    /// The number of chunks deleted in the last full minute. `None` during the master's first
    /// minute.
    pub deleted: Option<u64>,
}

impl MasterClient {
    /// Queries the master's status, its sessions with their operation counters, and the
    /// replications and deletions of the last minute.
    pub fn query_activity<S: ProtocolStream + ?Sized>(
        stream: &mut S,
    ) -> Result<MasterActivity, ProtocolError> {
        // A peer that is not MooseFS fails here.
        version::query_version(stream)?;
        let mut batch = Vec::new();
        for request in [info::REQUEST, sessions::REQUEST, REPLICATIONS_REQUEST, DELETIONS_REQUEST] {
            request.encode(&mut batch);
        }
        frame::send_frames(stream, info::REQUEST.name, &batch)?;
        Ok(MasterActivity {
            info: info::decode_master_info(&info::REQUEST.receive_response(stream)?)?,
            sessions: sessions::decode_sessions_with_counters(
                &sessions::REQUEST.receive_response(stream)?,
            )?,
            copied: decode_last_minute(&REPLICATIONS_REQUEST.receive_response(stream)?)?,
            deleted: decode_last_minute(&DELETIONS_REQUEST.receive_response(stream)?)?,
        })
    }
}

/// Decodes a chart response with a single value, or returns `None` if the value is unknown (all
/// bits set). The layout is `time:32 entries:32 entries*[ data:64 ]`.
fn decode_last_minute(payload: &[u8]) -> Result<Option<u64>, ProtocolError> {
    let mut reader = PayloadReader::new(REPLICATIONS_REQUEST.name, payload);
    reader.read_bytes(8)?;
    let count = reader.read_u64()?;
    reader.expect_end()?;
    Ok((count != u64::MAX).then_some(count))
}

#[cfg(test)]
mod tests {
    use super::super::testing::ScriptedPeer;
    use super::*;

    fn read_hex_fixture(name: &str) -> Vec<u8> {
        let path = format!("{}/../../tests/fixtures/activity/{name}", env!("CARGO_MANIFEST_DIR"));
        let text = std::fs::read_to_string(path).unwrap();
        text.trim()
            .as_bytes()
            .chunks(2)
            .map(|pair| u8::from_str_radix(std::str::from_utf8(pair).unwrap(), 16).unwrap())
            .collect()
    }

    /// In the captured session, a client created and removed some files and directories, and made a
    /// snapshot.
    #[test]
    fn operations_are_counted_per_session() {
        for (version, line, snapshots) in
            [([0, 3, 0, 234], "3.0.117", 0), ([0, 4, 57, 10], "4.57.5", 1)]
        {
            let info = read_hex_fixture(&format!("{line}-info"));
            let sessions = read_hex_fixture(&format!("{line}-sessions"));
            let chart = |count: u64| [&[0; 4][..], &[0, 0, 0, 1], &count.to_be_bytes()].concat();
            let copied = chart(7);
            let deleted = chart(u64::MAX);
            let mut peer = ScriptedPeer::from_frames(&[
                (11, &version),
                (511, &info),
                (509, &sessions),
                (507, &copied),
                (507, &deleted),
            ]);

            let activity = MasterClient::query_activity(peer.as_mut()).unwrap();
            assert_eq!(
                (activity.info.version.to_string().as_str(), activity.copied, activity.deleted),
                (line, Some(7), None)
            );

            let (session, operations) = &activity.sessions[1];
            assert_eq!(session.mount_point, "/mnt/mfs");
            let counted = operations.counts_since(&OperationCounters::default()).unwrap();
            let count = |kind: &str| {
                counted.iter().find(|(name, _)| *name == kind).map_or(0, |(_, count)| *count)
            };
            assert_eq!(
                ["mkdir", "rmdir", "rename", "symlink", "snapshot"].map(count),
                [4, 1, 1, 1, snapshots],
                "{line}: {counted:?}"
            );
            assert!(
                !counted.iter().any(|(kind, _)| CHUNKSERVER_OPERATIONS.contains(kind)),
                "the master has no work with them"
            );
            assert_eq!(operations.counts_since(operations), Some(Vec::new()));
        }
    }

    #[test]
    fn operations_across_the_turn_of_an_hour() {
        let at = |this_hour: &[u32], last_hour: &[u32]| OperationCounters {
            this_hour: this_hour.to_vec(),
            last_hour: last_hour.to_vec(),
        };
        let before = at(&[10, 3], &[5, 5]);
        assert_eq!(at(&[17, 3], &[5, 5]).counts_since(&before), Some(vec![("statfs", 7)]));
        assert_eq!(
            at(&[3, 1], &[12, 3]).counts_since(&before),
            Some(vec![("statfs", 5), ("getattr", 1)])
        );
        assert_eq!(at(&[0, 0], &[0, 0]).counts_since(&before), None, "the master was restarted");
    }
}
