//! The state of a node at one moment, as the failover core receives it. The main type is
//! [`NodeObservation`].

/// A duration or an uptime in milliseconds. Uptime never jumps, and cannot be compared between
/// nodes.
pub type Millis = u64;

/// The role of a DRBD resource on one node.
#[derive(Clone, Copy, PartialEq, Eq, Default, Debug)]
pub enum DrbdRole {
    Primary,
    Secondary,
    /// The resource is not up or, for the peer, its role is not known.
    #[default]
    Unknown,
}

/// The state of a DRBD disk. The variants are ordered as in DRBD, from worst to best.
#[derive(Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Default, Debug)]
pub enum DrbdDiskState {
    /// Stands for DRBD's states `Diskless`, `Failed` and `Detaching`.
    Diskless,
    Inconsistent,
    Outdated,
    #[default]
    Unknown,
    Consistent,
    UpToDate,
}

/// The state of the replication link, reduced to the cases that the failover core distinguishes.
#[derive(Clone, Copy, PartialEq, Eq, Default, Debug)]
pub enum DrbdLinkState {
    /// DRBD does not try to connect: it has given up, or was disconnected on purpose.
    StandAlone,
    /// DRBD is not connected, and waits for its peer.
    #[default]
    Connecting,
    /// DRBD is connected, and no resync is running.
    Connected,
    /// DRBD is connected, and a resync is running or about to start.
    Syncing,
}

/// Why a DRBD resource is `StandAlone`.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub enum StandAloneCause {
    /// One of the masters refused the connection, for example because both were Primary or after a
    /// split brain.
    Refused,
    /// DRBD could not bind to the node's address.
    BindFailed,
    /// Nothing shows that DRBD gave up by itself, so an operator is assumed to have disconnected
    /// it.
    Disconnected,
}

/// A snapshot of DRBD, the virtual IP, the metadata volume and mfsmaster on this node.
#[derive(Clone, Copy, Default, Debug)]
pub struct NodeObservation {
    pub role: DrbdRole,
    pub peer_role: DrbdRole,
    pub link: DrbdLinkState,
    pub disk: DrbdDiskState,
    pub peer_disk: DrbdDiskState,
    /// Whether the virtual IP is configured on this node.
    pub has_vip: bool,
    /// Whether the metadata volume is mounted.
    pub mounted: bool,
    /// Whether the file system on the volume accepts writes.
    pub writable: bool,
    /// Whether an mfsmaster process exists.
    pub master_running: bool,
    /// Whether clients can connect to mfsmaster's port.
    pub master_listening: bool,
    /// How long mfsmaster has neither answered nor done any work.
    pub master_unresponsive_for: Millis,
    /// Whether mfsmaster was not even scheduled while a request was waiting, which means that it
    /// hangs.
    pub master_hung: bool,
}

impl NodeObservation {
    pub fn is_primary(&self) -> bool {
        self.role == DrbdRole::Primary
    }

    /// Returns whether DRBD is connected to its peer, with or without a running resync.
    pub fn is_connected(&self) -> bool {
        matches!(self.link, DrbdLinkState::Connected | DrbdLinkState::Syncing)
    }

    /// Returns whether DRBD is connected and both disks are `UpToDate`.
    pub fn is_in_sync(&self) -> bool {
        self.link == DrbdLinkState::Connected
            && self.disk == DrbdDiskState::UpToDate
            && self.peer_disk == DrbdDiskState::UpToDate
    }

    /// Returns whether this node is in sync with a peer that is Primary.
    pub fn is_standby_in_sync(&self) -> bool {
        self.is_in_sync() && self.peer_role == DrbdRole::Primary
    }

    /// Returns whether DRBD holds back all writes, because this Primary has lost a peer that may be
    /// up to date.
    pub fn are_writes_suspended(&self) -> bool {
        self.is_primary()
            && !self.is_connected()
            && self.disk == DrbdDiskState::UpToDate
            && self.peer_disk == DrbdDiskState::Unknown
    }

    /// Returns whether DRBD is up and has its disk.
    pub fn has_attached_disk(&self) -> bool {
        self.role != DrbdRole::Unknown && self.disk != DrbdDiskState::Diskless
    }

    /// Returns whether DRBD is up with a disk that a resync has not completed yet.
    pub fn is_resync_target(&self) -> bool {
        self.role != DrbdRole::Unknown && self.disk == DrbdDiskState::Inconsistent
    }

    /// Returns whether DRBD knows that the peer's disk is `Inconsistent` or `Outdated`. If such a
    /// peer is lost, DRBD does not call its fence-peer handler.
    pub fn is_peer_known_stale(&self) -> bool {
        matches!(self.peer_disk, DrbdDiskState::Inconsistent | DrbdDiskState::Outdated)
    }

    /// Returns whether the peer is connected and its disk is `UpToDate`.
    pub fn has_up_to_date_peer(&self) -> bool {
        self.is_connected() && self.peer_disk == DrbdDiskState::UpToDate
    }

    /// Returns whether the peer is connected but has no disk, while the local disk is `UpToDate`.
    /// Changes then reach the local disk only.
    pub fn has_diskless_peer(&self) -> bool {
        self.is_connected()
            && self.disk == DrbdDiskState::UpToDate
            && self.peer_disk == DrbdDiskState::Diskless
    }
}
