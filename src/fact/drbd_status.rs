//! How DRBD is doing, in one shape for both generations.
//!
//! 8.4 tells it in `/proc/drbd`; 9 keeps only its version there and tells the rest through `drbdsetup status --json`.
//! The words are 8.4's: 9's `Connecting` is [`Connection::WFConnection`], and a replication
//! state of 9 (`SyncSource`) takes the place of its `Connected`, as 8.4 shows it.

mod json;
mod proc;

use serde::{Serialize, Serializer};

use super::FactError;

/// An enum of words that DRBD prints, keeping unknown ones as they are.
macro_rules! words {
    ($(#[$meta:meta])* $name:ident { $($(#[$vmeta:meta])* $variant:ident),+ $(,)? }) => {
        $(#[$meta])*
        #[derive(Debug, Clone, Default, PartialEq, Eq, PartialOrd)]
        pub enum $name {
            $($(#[$vmeta])* $variant,)+
            /// A word this program does not know, kept as printed.
            Other(String),
        }

        impl $name {
            /// Reads DRBD's word.
            pub fn from_word(word: &str) -> Self {
                match word {
                    $(stringify!($variant) => Self::$variant,)+
                    other => Self::Other(other.to_owned()),
                }
            }

            /// DRBD's word.
            pub fn word(&self) -> &str {
                match self {
                    $(Self::$variant => stringify!($variant),)+
                    Self::Other(word) => word,
                }
            }
        }

        impl std::fmt::Display for $name {
            fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
                f.pad(self.word())
            }
        }

        impl Serialize for $name {
            fn serialize<S: Serializer>(&self, serializer: S) -> Result<S::Ok, S::Error> {
                serializer.serialize_str(self.word())
            }
        }
    };
}

words! {
    /// State of the connection to the peer, replication included (`cs:` of `/proc/drbd`).
    Connection {
        /// The minor exists but nothing is attached or connected.
        #[default]
        Unconfigured,
        /// No connection, and none is tried: after `disconnect`, a refused handshake, or a split brain.
        StandAlone,
        /// Leaving the connection on purpose.
        Disconnecting,
        /// About to try again.
        Unconnected,
        /// The peer stopped answering in time.
        Timeout,
        /// The connection broke.
        BrokenPipe,
        /// The connection broke.
        NetworkFailure,
        /// The peer spoke nonsense.
        ProtocolError,
        /// The peer is closing the connection.
        TearDown,
        /// Waiting until the peer can be reached.
        WFConnection,
        /// Handshake under way.
        WFReportParams,
        /// Connected, writes are replicated.
        Connected,
        /// A full sync towards the peer begins.
        StartingSyncS,
        /// A full sync from the peer begins.
        StartingSyncT,
        /// Exchanging what differs, towards the peer.
        WFBitMapS,
        /// Exchanging what differs, from the peer.
        WFBitMapT,
        /// A sync is about to begin.
        WFSyncUUID,
        /// Sending what the peer lacks.
        SyncSource,
        /// Receiving what this node lacks.
        SyncTarget,
        /// Online verification, this side started it.
        VerifyS,
        /// Online verification, the peer started it.
        VerifyT,
        /// Sync towards the peer, paused.
        PausedSyncS,
        /// Sync from the peer, paused.
        PausedSyncT,
        /// Congested: this side writes on alone, the peer falls behind.
        Ahead,
        /// Congested: this side falls behind.
        Behind,
    }
}

words! {
    /// Role of a node for a resource.
    DrbdRole {
        /// May write; at most one node.
        Primary,
        /// Receives only.
        Secondary,
        /// Not known: no connection.
        #[default]
        Unknown,
    }
}

words! {
    /// State of the data on one side.
    Disk {
        /// No backing device, or it was detached after an error.
        Diskless,
        /// Reading the metadata.
        Attaching,
        /// Letting the backing device go.
        Detaching,
        /// The backing device failed.
        Failed,
        /// Talking about which side has the newer data.
        Negotiating,
        /// Not usable: never synced, or in the middle of a sync.
        Inconsistent,
        /// Usable but old.
        Outdated,
        /// The peer's, while there is no connection.
        #[default]
        DUnknown,
        /// Usable, not known whether newest.
        Consistent,
        /// Usable and newest.
        UpToDate,
    }
}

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
    /// Resource name; `/proc/drbd` alone does not tell it.
    pub name: Option<String>,
    /// Minor number of `/dev/drbdN`.
    pub minor: Option<u32>,
    /// Volume number in the resource, 0 for the first.
    pub volume: u32,
    /// Connection, replication included.
    pub connection: Connection,
    pub role: DrbdRole,
    pub peer_role: DrbdRole,
    /// This node's data.
    pub disk: Disk,
    /// The peer's data.
    pub peer_disk: Disk,
    /// Replication protocol `A`, `B` or `C`; told only while 8.4 is connected or waiting.
    pub protocol: Option<char>,
    /// I/O state flags of `/proc/drbd` (`r-----`), empty for DRBD 9.
    pub flags: String,
    /// Whether I/O is frozen (fencing under way, or no quorum on DRBD 9).
    pub suspended: bool,
    /// Why it is frozen or fails, where that is not the loss of the peer; DRBD 9 alone tells it.
    #[serde(skip)]
    pub frozen_by: Option<Freeze>,
    /// What holds up a resync, the present one or the next.
    #[serde(skip)]
    pub paused_by: Option<Pause>,
    /// Quorum, where DRBD 9 tells it.
    pub quorum: Option<bool>,
    /// A resync or verification under way.
    pub sync: Option<Sync>,
    /// KiB known to differ from the peer's.
    pub out_of_sync_kib: u64,
    /// The peer's name, where DRBD 9 tells it.
    pub peer_name: Option<String>,
    /// Other connections of a DRBD 9 resource, e.g. to a diskless tiebreaker.
    pub other_peers: Vec<OtherPeer>,
}

/// What stops I/O although nothing is asked of the witnesses.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum Freeze {
    /// `drbdadm suspend-io`.
    User,
    /// No side has data that can be used.
    NoData,
    /// DRBD's own quorum is lost.
    Quorum,
    /// `drbdadm secondary --force`: requests fail, and it cannot become Primary, until nobody has the device open.
    Forced,
}

/// What holds up a resync. Of several, the first counts: nothing else ends it.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum Pause {
    /// `drbdadm pause-sync` on this side.
    User,
    /// Another resync comes first, or the source has no usable data.
    Turn,
    /// One of these on the other side.
    Peer,
}

/// A further connection of a DRBD 9 resource.
#[derive(Debug, Clone, PartialEq, Serialize)]
pub struct OtherPeer {
    pub name: String,
    pub connection: Connection,
    pub role: DrbdRole,
    /// Its data; `Diskless` for a tiebreaker.
    pub disk: Disk,
}

/// What a progress belongs to.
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
pub struct Sync {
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
    /// The resource of that name; where names are not told, the one of that minor.
    pub fn resource(&self, name: &str, minor: u32) -> Option<&DrbdResource> {
        let named = self.resources.iter().find(|r| r.name.as_deref() == Some(name));
        named.or_else(|| self.resources.iter().find(|r| r.name.is_none() && r.minor == Some(minor)))
    }
}

impl DrbdResource {
    /// Connected with both sides' data newest: the only state without a fault.
    pub fn in_sync(&self) -> bool {
        matches!(self.connection, Connection::Connected | Connection::VerifyS | Connection::VerifyT)
            && self.disk == Disk::UpToDate
            && self.peer_disk == Disk::UpToDate
    }
}

impl Connection {
    /// Whether the peers speak to each other (8.4: `Connected` and every state after it).
    pub fn is_connected(&self) -> bool {
        *self >= Self::Connected && !matches!(self, Self::Other(_))
    }

    /// Joins DRBD 9's two words into 8.4's one.
    fn joined(connection: &str, replication: Option<&str>) -> Self {
        match (connection, replication) {
            ("Connecting", _) => Self::WFConnection,
            ("Connected", Some("Established")) => Self::Connected,
            // The machines have agreed, their volumes not yet: no write is replicated.
            ("Connected", None | Some("Off")) => Self::WFReportParams,
            ("Connected", Some(replication)) => Self::from_word(replication),
            (other, _) => Self::from_word(other),
        }
    }
}

/// Reads the status of one node.
///
/// `proc` is the text of `/proc/drbd` (empty without the module), `setup` what `drbdsetup status --json` printed of DRBD 9 (empty when it
/// failed, or of 8.4).
pub fn parse(proc: &str, setup: &str) -> Result<DrbdStatus, FactError> {
    let mut status = proc::parse(proc)?;
    // A comment says that there is no resource. In `proc`, 9.3 shows those alone that were made with the utilities of 8.4.
    if !setup.is_empty() && !setup.starts_with('#') {
        status.resources = json::parse(setup)?;
    }
    Ok(status)
}

#[cfg(test)]
#[path = "drbd_status/tests.rs"]
mod tests;
