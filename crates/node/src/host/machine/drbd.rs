//! Parses the state of the DRBD resource into a [`DrbdResourceState`]: from `/proc/drbd` for DRBD
//! 8, and from `drbdsetup events2` for DRBD 9.

use drbd_state::{DrbdConnectionState, DrbdDataState, DrbdResourceRole, ProcField};
use failover_core::{DrbdDiskState, DrbdLinkState, DrbdRole};

/// The connection state, roles and disk states of the DRBD resource, in the terms that DRBD 8
/// prints.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct DrbdResourceState {
    pub connection: DrbdConnectionState,
    pub role: DrbdResourceRole,
    pub peer_role: DrbdResourceRole,
    pub disk: DrbdDataState,
    pub peer_disk: DrbdDataState,
}

impl Default for DrbdResourceState {
    /// Returns the state of a resource that is not up.
    fn default() -> Self {
        Self {
            connection: DrbdConnectionState::ABSENT,
            role: DrbdResourceRole::ABSENT,
            peer_role: DrbdResourceRole::Unknown,
            disk: DrbdDataState::ABSENT,
            peer_disk: DrbdDataState::DUnknown,
        }
    }
}

impl DrbdResourceState {
    /// Returns whether the resource is up, with or without its disk.
    pub fn is_up(&self) -> bool {
        self.role != DrbdResourceRole::ABSENT
    }

    pub fn is_primary(&self) -> bool {
        self.role == DrbdResourceRole::Primary
    }

    pub fn is_secondary(&self) -> bool {
        self.role == DrbdResourceRole::Secondary
    }

    /// Returns the name of the peer's role, which is never empty.
    pub fn peer_role_name(&self) -> &str {
        self.peer_role.name_or(const { &DrbdResourceRole::Unknown }.as_str())
    }

    /// Returns the name of the peer's disk state, which is never empty.
    pub fn peer_disk_name(&self) -> &str {
        self.peer_disk.name_or(const { &DrbdDataState::DUnknown }.as_str())
    }

    pub fn role(&self) -> DrbdRole {
        to_core_role(&self.role)
    }

    pub fn peer_role(&self) -> DrbdRole {
        to_core_role(&self.peer_role)
    }

    /// Maps DRBD's connection state to the cases that the failover core distinguishes. An unknown
    /// state counts as `StandAlone`, which permits the least: nothing is assumed to reach the peer,
    /// and a standby is promotable only if it already holds the votes.
    pub fn link(&self) -> DrbdLinkState {
        to_core_link_state(&self.connection).unwrap_or(DrbdLinkState::StandAlone)
    }

    /// Returns whether DRBD is connected to its peer or in an unknown state, so that the peer's
    /// writes may reach the local disk.
    pub fn may_be_connected(&self) -> bool {
        self.is_connected() || to_core_link_state(&self.connection).is_none()
    }

    /// Returns whether DRBD is connected to its peer, with or without a running resync.
    pub fn is_connected(&self) -> bool {
        matches!(self.link(), DrbdLinkState::Connected | DrbdLinkState::Syncing)
    }

    pub fn disk(&self) -> DrbdDiskState {
        to_core_disk_state(&self.disk)
    }

    pub fn peer_disk(&self) -> DrbdDiskState {
        to_core_disk_state(&self.peer_disk)
    }
}

/// Maps a connection state to the failover core's. Returns `None` for an unknown state.
fn to_core_link_state(state: &DrbdConnectionState) -> Option<DrbdLinkState> {
    use DrbdConnectionState::*;

    match state {
        // `Disconnecting` counts too, so that a resource that an operator disconnects is not seen
        // as waiting for its peer.
        StandAlone | Disconnecting => Some(DrbdLinkState::StandAlone),
        // An online verification only reads. Both disks stay up to date, and get every write.
        Connected | VerifyS | VerifyT => Some(DrbdLinkState::Connected),
        Unconnected | Timeout | BrokenPipe | NetworkFailure | ProtocolError | TearDown
        | WFConnection | WFReportParams | Unconfigured => Some(DrbdLinkState::Connecting),
        StartingSyncS | StartingSyncT | WFBitMapS | WFBitMapT | WFSyncUUID | SyncSource
        | SyncTarget | PausedSyncS | PausedSyncT | Ahead | Behind => Some(DrbdLinkState::Syncing),
        Other(_) if *state == DrbdConnectionState::ABSENT || state.is_drbd9_connecting() => {
            Some(DrbdLinkState::Connecting)
        }
        Other(_) => None,
    }
}

/// Maps a role to the failover core's.
fn to_core_role(state: &DrbdResourceRole) -> DrbdRole {
    match state {
        DrbdResourceRole::Primary => DrbdRole::Primary,
        DrbdResourceRole::Secondary => DrbdRole::Secondary,
        _ => DrbdRole::Unknown,
    }
}

/// Maps a disk state to the failover core's. Transient and unknown states yield `Unknown`.
fn to_core_disk_state(state: &DrbdDataState) -> DrbdDiskState {
    match state {
        DrbdDataState::Diskless | DrbdDataState::Failed | DrbdDataState::Detaching => {
            DrbdDiskState::Diskless
        }
        DrbdDataState::Inconsistent => DrbdDiskState::Inconsistent,
        DrbdDataState::Outdated => DrbdDiskState::Outdated,
        DrbdDataState::Consistent => DrbdDiskState::Consistent,
        DrbdDataState::UpToDate => DrbdDiskState::UpToDate,
        _ => DrbdDiskState::Unknown,
    }
}

/// Returns whether this text of `/proc/drbd` comes from DRBD 9, which lists no resources there.
pub fn is_drbd9(proc_drbd: &str) -> bool {
    proc_drbd
        .lines()
        .find_map(|line| line.strip_prefix("version: "))
        .is_some_and(|version| !version.starts_with("8."))
}

/// Parses the state of the device `minor` from DRBD 8's `/proc/drbd`, whose lines look like ` 0:
/// cs:Connected ro:Primary/Secondary ds:UpToDate/UpToDate C r-----`. Without such a line, the
/// resource is not up.
pub fn parse_drbd8_state(proc_drbd: &str, minor: &str) -> DrbdResourceState {
    let mut state = DrbdResourceState::default();
    let line =
        proc_drbd.lines().find_map(|line| line.trim_start().strip_prefix(minor)?.strip_prefix(':'));

    for field in line.unwrap_or_default().split_whitespace().filter_map(ProcField::parse) {
        match field {
            ProcField::Connection(connection) => state.connection = connection,
            ProcField::Roles { own, peer } => {
                state.role = own;
                state.peer_role = peer.unwrap_or(DrbdResourceRole::ABSENT);
            }
            ProcField::Disks { own, peer } => {
                state.disk = own;
                state.peer_disk = peer.unwrap_or(DrbdDataState::ABSENT);
            }
        }
    }
    state
}

/// Parses the state of the resource and of its connection to `peer` from the output of
/// `drbdsetup events2 --now RESOURCE`. If no connection has that name, any connection is used,
/// because a renamed peer keeps its old name for a while.
pub fn parse_drbd9_state(events: &str, peer: &str) -> DrbdResourceState {
    let renamed = !events.contains(&format!(" conn-name:{peer} "));
    let mut state = DrbdResourceState::default();
    let mut replication = None;
    for line in events.lines() {
        let mut fields = line.split_whitespace();
        let (Some("exists"), Some(kind)) = (fields.next(), fields.next()) else { continue };
        let values: Vec<(&str, &str)> = fields.filter_map(|field| field.split_once(':')).collect();
        let get = |name: &str| values.iter().find(|(key, _)| *key == name).map(|(_, value)| *value);
        let is_our_peer = renamed || get("conn-name") == Some(peer);

        match kind {
            "resource" => {
                state.role = get("role").map_or(state.role, DrbdResourceRole::from_drbd_name)
            }
            "device" => state.disk = get("disk").map_or(state.disk, DrbdDataState::from_drbd_name),
            "connection" if is_our_peer => {
                state.connection =
                    get("connection").map_or(state.connection, DrbdConnectionState::from_drbd_name);
                state.peer_role =
                    get("role").map_or(state.peer_role, DrbdResourceRole::from_drbd_name);
            }
            "peer-device" if is_our_peer => {
                replication = get("replication").or(replication);
                state.peer_disk =
                    get("peer-disk").map_or(state.peer_disk, DrbdDataState::from_drbd_name);
            }
            _ => {}
        }
    }

    // While it comes up, the resource has neither a disk nor a connection, which DRBD 8 calls
    // `Unconfigured`. No disk has failed.
    let has_no_disk = [DrbdDataState::ABSENT, DrbdDataState::Diskless].contains(&state.disk);
    let has_no_connection =
        [DrbdConnectionState::ABSENT, DrbdConnectionState::StandAlone].contains(&state.connection);
    if state.is_secondary() && has_no_disk && has_no_connection {
        return DrbdResourceState::default();
    }

    // Operators and mfsctl expect the terms of DRBD 8.
    state.connection = state.connection.with_replication(replication);
    state
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn parses_the_state_of_drbd_8() {
        let text = "version: 8.4.11 (api:1/proto:86-101)\n\
                    srcversion: DA6B55A41DED5E58CDBAB30\n 0: cs:Connected ro:Primary/Secondary \
                    ds:UpToDate/Outdated C r-----\n    ns:0 nr:0\n";
        assert!(!is_drbd9(text));

        let state = parse_drbd8_state(text, "0");
        assert_eq!(
            (state.role(), state.peer_role(), state.link()),
            (DrbdRole::Primary, DrbdRole::Secondary, DrbdLinkState::Connected)
        );
        assert_eq!(
            (state.disk(), state.peer_disk()),
            (DrbdDiskState::UpToDate, DrbdDiskState::Outdated)
        );
        assert_eq!(parse_drbd8_state(text, "1"), DrbdResourceState::default());
        assert_eq!(
            parse_drbd8_state("version: 8.4.11\n 0: cs:Unconfigured\n", "0").role(),
            DrbdRole::Unknown
        );
    }

    #[test]
    fn only_a_known_state_counts_as_connected() {
        let state = |name: &str| {
            parse_drbd8_state(
                &format!(" 0: cs:{name} ro:Secondary/Primary ds:UpToDate/UpToDate C r-----"),
                "0",
            )
        };
        let syncing = "StartingSyncS StartingSyncT WFBitMapS WFBitMapT WFSyncUUID SyncSource \
                       SyncTarget PausedSyncS PausedSyncT Ahead Behind";
        assert_eq!(
            ["VerifyS", "VerifyT"].map(|name| state(name).link()),
            [DrbdLinkState::Connected; 2]
        );

        syncing
            .split(' ')
            .for_each(|name| assert_eq!(state(name).link(), DrbdLinkState::Syncing, "{name}"));

        // DRBD itself prints the first two for a value that it has no name for.
        for unknown in ["TOO_LARGE", "?", "Conn"].map(state) {
            assert_eq!(
                (unknown.link(), unknown.is_connected(), unknown.may_be_connected()),
                (DrbdLinkState::StandAlone, false, true)
            );
        }

        assert!(!state("StandAlone").may_be_connected());
        assert!(!state("WFConnection").may_be_connected());
    }

    #[test]
    fn parses_the_state_of_drbd_9() {
        let text = "exists resource name:mfs role:Secondary suspended:no\n\
                    exists connection name:mfs peer-node-id:1 conn-name:m2 connection:Connected \
                    role:Primary\n\
                    exists device name:mfs volume:0 minor:0 disk:Inconsistent client:no \
                    quorum:yes\n\
                    exists peer-device name:mfs peer-node-id:1 conn-name:m2 volume:0 \
                    replication:SyncTarget peer-disk:UpToDate\n\
                    exists -\n";
        assert!(is_drbd9("version: 9.2.8 (api:2/proto:86-122)\n"));

        let state = parse_drbd9_state(text, "m2");
        assert_eq!(
            (state.role(), state.peer_role(), state.link()),
            (DrbdRole::Secondary, DrbdRole::Primary, DrbdLinkState::Syncing)
        );
        assert_eq!(
            (state.disk(), state.peer_disk()),
            (DrbdDiskState::Inconsistent, DrbdDiskState::UpToDate)
        );
        assert_eq!(parse_drbd9_state(text, "another"), state);
        assert_eq!(
            parse_drbd9_state(&text.replace("connection:Connected", "connection:Connecting"), "m2")
                .connection,
            DrbdConnectionState::WFConnection
        );
    }

    #[test]
    fn drbd_9_is_not_up_until_it_has_a_disk_or_a_connection() {
        let resource = "exists resource name:mfs role:Secondary suspended:no\n";
        let shown = |disk: &str, connection: &str| {
            let peer = format!(
                "exists connection name:mfs peer-node-id:1 conn-name:m2 connection:{connection} \
                 role:Unknown\n"
            );
            parse_drbd9_state(
                &format!("{resource}{peer}exists device name:mfs volume:0 minor:0 disk:{disk}\n"),
                "m2",
            )
        };

        assert_eq!(
            [parse_drbd9_state(resource, "m2"), shown("Diskless", "StandAlone")],
            [DrbdResourceState::default(), DrbdResourceState::default()]
        );

        for up in [shown("UpToDate", "StandAlone"), shown("Diskless", "Connecting")] {
            assert_eq!(
                [up.role.as_str(), up.peer_role.as_str(), up.peer_disk.as_str()],
                ["Secondary", "Unknown", "DUnknown"]
            );
        }
    }

    #[test]
    fn a_connection_does_not_count_before_the_volumes_replicate() {
        let state = DrbdConnectionState::Connected.with_replication(Some("Off"));

        assert_eq!(state, DrbdConnectionState::WFReportParams);
        assert!(!state.is_connected());
    }
}
