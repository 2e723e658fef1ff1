//! DRBD's status in one representation for versions 8.4 and 9. The entry point is
//! [`parse_drbd_status`].
//!
//! DRBD 8.4 reports its status in `/proc/drbd`. DRBD 9 keeps only its version there and reports the
//! rest through `drbdsetup status --json`. The state names are those of 8.4: DRBD 9's `Connecting`
//! becomes [`DrbdConnectionState::WFConnection`], and its replication state (such as `SyncSource`)
//! replaces `Connected`, as in 8.4.

mod json;
mod proc;

pub use drbd_state::{DrbdConnectionState, DrbdDataState, DrbdResourceRole};
use serde::Serialize;

use super::FactError;

/// All resources known to the kernel of one node.
#[derive(Debug, Clone, Default, PartialEq, Serialize)]
pub struct DrbdStatus {
    /// Kernel module's version, `8.4.11`; `None` when the module is not loaded.
    pub version: Option<String>,
    /// Resources (one entry a volume), in the order shown. Empty when none is up.
    pub resources: Vec<DrbdResource>,
}

/// One volume of one resource, seen from one node.
#[derive(Debug, Clone, Default, PartialEq, Serialize)]
pub struct DrbdResource {
    /// Resource name. `/proc/drbd` does not contain it.
    pub name: Option<String>,
    /// Minor number of `/dev/drbdN`.
    pub minor: Option<u32>,
    /// Volume number in the resource, 0 for the first.
    pub volume: u32,
    /// Connection, replication included.
    pub connection: DrbdConnectionState,
    pub role: DrbdResourceRole,
    pub peer_role: DrbdResourceRole,
    /// This node's data.
    pub disk: DrbdDataState,
    /// The peer's data.
    pub peer_disk: DrbdDataState,
    /// Replication protocol `A`, `B` or `C`. Only 8.4 reports it, while it is connected or waiting.
    pub protocol: Option<char>,
    /// I/O state flags of `/proc/drbd` (`r-----`), empty for DRBD 9.
    pub flags: String,
    /// Whether I/O is frozen (fencing under way, or no quorum on DRBD 9).
    pub suspended: bool,
    /// Why I/O is suspended or fails, if the cause is not the loss of the peer. Only DRBD 9 reports
    /// it.
    #[serde(skip)]
    pub frozen_by: Option<IoSuspendReason>,
    /// What pauses the current or the next resync.
    #[serde(skip)]
    pub paused_by: Option<ResyncPauseReason>,
    /// Whether the volume has quorum. Only DRBD 9 reports it.
    pub quorum: Option<bool>,
    /// A resync or verification under way.
    pub sync: Option<SyncProgress>,
    /// KiB known to differ from the peer's.
    pub out_of_sync_kib: u64,
    /// The peer's name. Only DRBD 9 reports it.
    pub peer_name: Option<String>,
    /// Other connections of a DRBD 9 resource, e.g. to a diskless tiebreaker.
    pub other_peers: Vec<DrbdPeer>,
}

/// A reason other than fencing for which DRBD suspends or fails I/O.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum IoSuspendReason {
    /// `drbdadm suspend-io`.
    User,
    /// No side has data that can be used.
    NoData,
    /// DRBD's own quorum is lost.
    Quorum,
    /// `drbdadm secondary --force`: requests fail, and it cannot become Primary, until nobody has
    /// the device open.
    Forced,
}

/// The reason why a resync is paused. If several apply, the first variant counts, because ending
/// the others does not resume the resync.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum ResyncPauseReason {
    /// `drbdadm pause-sync` on this side.
    User,
    /// Another resync comes first, or the source has no usable data.
    Dependency,
    /// One of these on the other side.
    Peer,
}

/// A peer of a DRBD 9 resource and the connection to it.
#[derive(Debug, Clone, PartialEq, Serialize)]
pub struct DrbdPeer {
    pub name: String,
    pub connection: DrbdConnectionState,
    pub role: DrbdResourceRole,
    /// Its data; `Diskless` for a tiebreaker.
    pub disk: DrbdDataState,
}

/// The kind of operation that a [`SyncProgress`] describes.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Serialize)]
#[serde(rename_all = "lowercase")]
pub enum SyncKind {
    /// Bringing one side up to date.
    Resync,
    /// Comparing both sides online.
    Verify,
}

/// Progress of a resync or an online verification.
#[derive(Debug, Clone, PartialEq, Serialize)]
pub struct SyncProgress {
    pub kind: SyncKind,
    /// 0.0–100.0.
    pub percent: f64,
    /// KiB still to do.
    pub left_kib: Option<u64>,
    /// KiB at the start of it.
    pub total_kib: Option<u64>,
    /// Estimated seconds to the end.
    pub finish_seconds: Option<u64>,
    /// Present speed in KiB a second.
    pub speed_kib_s: Option<u64>,
}

impl DrbdStatus {
    /// Returns the resource called `name`, or else the one with this `minor` among those whose name
    /// DRBD does not report.
    pub fn resource(&self, name: &str, minor: u32) -> Option<&DrbdResource> {
        let named = self.resources.iter().find(|r| r.name.as_deref() == Some(name));
        named.or_else(|| self.resources.iter().find(|r| r.name.is_none() && r.minor == Some(minor)))
    }
}

impl DrbdResource {
    /// Returns whether this is a Primary that has lost its peer, and whose I/O stays suspended
    /// until it has a quorum of the witnesses.
    pub fn is_waiting_for_quorum(&self) -> bool {
        self.role == DrbdResourceRole::Primary
            && self.suspended
            && self.frozen_by.is_none()
            && !self.connection.is_connected()
    }

    /// Returns whether the peers are connected and both disks are UpToDate, which is the only
    /// healthy state. An online verification may be running.
    pub fn is_in_sync(&self) -> bool {
        is_replicating(&self.connection)
            && self.disk == DrbdDataState::UpToDate
            && self.peer_disk == DrbdDataState::UpToDate
    }
}

/// Returns whether the peers are connected without a resync. A verification changes no data, and a
/// standby runs one after each crash.
pub fn is_replicating(connection: &DrbdConnectionState) -> bool {
    use DrbdConnectionState::{Connected, VerifyS, VerifyT};
    matches!(connection, Connected | VerifyS | VerifyT)
}

/// Parses the DRBD status of one node.
///
/// `proc_drbd` is the content of `/proc/drbd`, which is empty without the module. `status_json` is
/// the output of `drbdsetup status --json` on DRBD 9; it is empty on 8.4 or if the command failed.
pub fn parse_drbd_status(proc_drbd: &str, status_json: &str) -> Result<DrbdStatus, FactError> {
    let mut status = proc::parse_proc_drbd(proc_drbd)?;
    // drbdsetup prints a comment if there is no resource. In `/proc/drbd`, 9.3 shows only the
    // resources that were created with the 8.4 utilities.
    if !status_json.is_empty() && !status_json.starts_with('#') {
        status.resources = json::parse_status_json(status_json)?;
    }
    Ok(status)
}

#[cfg(test)]
mod tests {
    //! Tests the parsers of DRBD's status against captures from 8.4 and 9.

    use super::*;

    const FIXTURES: &str = concat!(env!("CARGO_MANIFEST_DIR"), "/tests/fixtures/drbd");

    fn read_fixture(path: &str) -> String {
        std::fs::read_to_string(format!("{FIXTURES}/{path}")).unwrap()
    }

    fn fixture_names(dir: &str) -> Vec<String> {
        let mut names: Vec<String> = std::fs::read_dir(format!("{FIXTURES}/{dir}"))
            .unwrap()
            .map(|e| e.unwrap().file_name().into_string().unwrap())
            .collect();
        names.sort();
        names
    }

    /// Formats a resource as one line of the snapshot.
    fn format_resource(r: &DrbdResource) -> String {
        let sync = r.sync.as_ref().map_or(String::new(), |s| {
            format!(
                " {:?} {}% left={} of={} finish={} speed={}",
                s.kind,
                s.percent,
                s.left_kib.unwrap(),
                s.total_kib.unwrap(),
                s.finish_seconds.unwrap(),
                s.speed_kib_s.unwrap()
            )
        });

        format!(
            "{} {}/{} {}/{} {} {:?} oos={}{sync}",
            r.connection,
            r.role,
            r.peer_role,
            r.disk,
            r.peer_disk,
            r.protocol.unwrap_or('-'),
            r.flags,
            r.out_of_sync_kib,
        )
    }

    #[test]
    fn every_captured_state_of_8_4() {
        let mut table = String::new();
        for name in fixture_names("proc") {
            let status = parse_drbd_status(&read_fixture(&format!("proc/{name}")), "").unwrap();
            assert_eq!(status.version.as_deref(), Some("8.4.11"), "{name}");
            let lines: Vec<String> = status.resources.iter().map(format_resource).collect();
            table += &format!("{}: {}\n", name.trim_end_matches(".txt"), lines.join(" + "));
        }
        insta::assert_snapshot!(table);
    }

    #[test]
    fn parses_drbd9_json_with_a_tiebreaker() {
        let status = parse_drbd_status(
            "version: 9.1.16 (api:2/proto:110-121)\nTransports (api:18): tcp (1.0.0)\n",
            &read_fixture("json/sync-with-tiebreaker.json"),
        )
        .unwrap();
        assert_eq!(status.version.as_deref(), Some("9.1.16"));

        let r = status.resource("mfs", 0).unwrap();
        assert_eq!(r.peer_name.as_deref(), Some("node2"));
        assert_eq!(
            (&r.connection, &r.peer_disk, r.quorum),
            (&DrbdConnectionState::SyncSource, &DrbdDataState::Inconsistent, Some(true))
        );
        assert_eq!(r.other_peers.len(), 1);
        assert_eq!(
            (r.other_peers[0].name.as_str(), &r.other_peers[0].disk),
            ("node3", &DrbdDataState::Diskless)
        );

        let sync = r.sync.clone().unwrap();
        assert_eq!(
            sync,
            SyncProgress {
                kind: SyncKind::Resync,
                percent: 3.35,
                left_kib: Some(20_267_580),
                total_kib: Some(20_970_204),
                finish_seconds: Some(213),
                speed_kib_s: Some(88_965)
            }
        );
        assert!(!r.is_in_sync());
    }

    #[test]
    fn parses_drbd9_json_without_peer_or_statistics() {
        let waiting = parse_drbd_status("", &read_fixture("json/connecting.json")).unwrap();
        let r = &waiting.resources[0];
        assert_eq!(
            (&r.connection, r.suspended, r.quorum, r.out_of_sync_kib),
            (&DrbdConnectionState::WFConnection, true, Some(false), 40)
        );
        assert_eq!(r.sync, None);

        let healthy = parse_drbd_status("", &read_fixture("json/connected.json")).unwrap();
        assert!(healthy.resources[0].is_in_sync());
    }

    #[test]
    fn drbd9_resource_in_proc_does_not_hide_those_in_json() {
        let proc = "version: 9.3.3 (api:2/proto:118-124) (compat 8.4)\n\n 7: cs:StandAlone \
                    ro:Primary/Unknown ds:UpToDate/DUnknown C r-----\n";
        assert!(
            parse_drbd_status(proc, &read_fixture("json/connected.json"))
                .unwrap()
                .resource("mfs", 0)
                .unwrap()
                .is_in_sync()
        );
        assert_eq!(
            parse_drbd_status(proc, "").unwrap().resource("mfs", 7).unwrap().connection,
            DrbdConnectionState::StandAlone
        );
    }

    #[test]
    fn parses_progress_in_mib_for_large_volumes() {
        let text = "version: 8.4.11\n 0: cs:SyncTarget ro:Secondary/Primary \
                    ds:Inconsistent/UpToDate C s-----\n    oos:25165824\n\t[=>..] sync'ed: 12.5% \
                    (24576/28086)M\n\tfinish: 1:02:03 speed: 1,234,567 (9) want: 0 K/sec \
                    (stalled)\n";
        let r = parse_drbd_status(text, "").unwrap().resources.remove(0);
        let sync = r.sync.unwrap();
        assert!(r.suspended);
        assert_eq!((sync.left_kib, sync.total_kib), (Some(25_165_824), Some(28_760_064)));
        assert_eq!((sync.finish_seconds, sync.speed_kib_s), (Some(3723), Some(1_234_567)));
    }

    #[test]
    fn nothing_loaded_is_an_empty_status() {
        assert_eq!(parse_drbd_status("", "").unwrap(), DrbdStatus::default());
        assert!(
            parse_drbd_status(
                "version: 8.4.11 (api:1/proto:86-101)\n",
                "# No currently configured DRBD found.\n"
            )
            .unwrap()
            .resources
            .is_empty()
        );
    }

    #[test]
    fn malformed_output_is_quoted_in_the_error() {
        for (proc, setup) in
            [("", "[{]"), ("", "drbdsetup: not found"), (" 0: cs:X ro:Primary", "")]
        {
            let error = parse_drbd_status(proc, setup).unwrap_err();
            assert!(!error.found.is_empty(), "{error}");
        }
    }

    proptest::proptest! {
        #[test]
        fn arbitrary_text_never_panics(proc in "(.{0,40}\n){0,6}", setup in "(.{0,40}\n){0,6}") {
            let _ = parse_drbd_status(&proc, &setup);
        }

        #[test]
        fn damaged_captures_never_panic(cut in 0_usize..400, byte in proptest::prelude::any::<u8>()) {
            let mut text = read_fixture("proc/initial-sync.node2.txt").into_bytes();
            let at = cut % text.len();
            text[at] = byte;
            let _ = parse_drbd_status(&String::from_utf8_lossy(&text), "");
            let mut json = read_fixture("json/sync-with-tiebreaker.json").into_bytes();
            let at = (cut * 7) % json.len();
            json[at] = byte;
            let _ = parse_drbd_status("", &String::from_utf8_lossy(&json));
        }
    }
}
