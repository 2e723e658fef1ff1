//! DRBD's connection states, roles and disk states, as named in its `drbd_strings.c`, and their
//! parser. mfsctl and the node program share them.
//!
//! Unknown and missing states are preserved, so that each caller decides what it tolerates.

use serde::{Serialize, Serializer};

/// Defines an enum of state names that DRBD prints, with a variant that preserves unknown names.
macro_rules! drbd_state_enum {
    ($(#[$meta:meta])* $name:ident { $($(#[$vmeta:meta])* $variant:ident),+ $(,)? }) => {
        $(#[$meta])*
        #[derive(Debug, Clone, Default, PartialEq, Eq, PartialOrd)]
        pub enum $name {
            $($(#[$vmeta])* $variant,)+
            /// A state without a variant of its own, exactly as DRBD printed it.
            Other(String),
        }

        impl $name {
            /// The state with an empty name: DRBD printed none, as for a resource that is not up.
            pub const ABSENT: Self = Self::Other(String::new());

            /// Parses a state name as DRBD prints it.
            pub fn from_drbd_name(word: &str) -> Self {
                match word {
                    $(stringify!($variant) => Self::$variant,)+
                    other => Self::Other(other.to_owned()),
                }
            }

            /// Returns the state name as DRBD prints it.
            pub fn as_str(&self) -> &str {
                match self {
                    $(Self::$variant => stringify!($variant),)+
                    Self::Other(word) => word,
                }
            }

            /// Returns the state name, or `fallback` if the state is absent.
            pub fn name_or<'a>(&'a self, fallback: &'a str) -> &'a str {
                if *self == Self::ABSENT { fallback } else { self.as_str() }
            }
        }

        impl std::fmt::Display for $name {
            fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
                f.pad(self.as_str())
            }
        }

        impl Serialize for $name {
            fn serialize<S: Serializer>(&self, serializer: S) -> Result<S::Ok, S::Error> {
                serializer.serialize_str(self.as_str())
            }
        }
    };
}

drbd_state_enum! {
    /// State of the connection to the peer, replication included (`cs:` of `/proc/drbd`).
    DrbdConnectionState {
        /// The minor exists but nothing is attached or connected.
        #[default]
        Unconfigured,
        /// No connection, and none is tried: after `disconnect`, a refused handshake, or a split
        /// brain.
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
        /// The peer violated the protocol.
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

drbd_state_enum! {
    /// Role of a node for a resource.
    DrbdResourceRole {
        /// May write; at most one node.
        Primary,
        /// Receives only.
        Secondary,
        /// Not known: no connection.
        #[default]
        Unknown,
    }
}

drbd_state_enum! {
    /// State of the data on one side.
    DrbdDataState {
        /// No backing device, or it was detached after an error.
        Diskless,
        /// Reading the metadata.
        Attaching,
        /// Releasing the backing device.
        Detaching,
        /// The backing device failed.
        Failed,
        /// Negotiating which side has the newer data.
        Negotiating,
        /// Not usable: never synced, or in the middle of a sync.
        Inconsistent,
        /// Usable but old.
        Outdated,
        /// The peer's state while there is no connection.
        #[default]
        DUnknown,
        /// Usable, not known whether newest.
        Consistent,
        /// Usable and newest.
        UpToDate,
    }
}

impl DrbdConnectionState {
    /// Returns whether the peers are connected. In 8.4's order that is `Connected` and every later
    /// state.
    pub fn is_connected(&self) -> bool {
        *self >= Self::Connected && !matches!(self, Self::Other(_))
    }

    /// Returns whether this is DRBD 9's counterpart of `WFConnection`, which includes the
    /// handshake.
    pub fn is_drbd9_connecting(&self) -> bool {
        self.as_str() == "Connecting"
    }

    /// Combines this connection state of DRBD 9 and a volume's replication state into the single
    /// state that 8.4 would report. No write is replicated until the volumes have completed their
    /// handshake too.
    pub fn with_replication(self, replication: Option<&str>) -> Self {
        match (self, replication) {
            (state, _) if state.is_drbd9_connecting() => Self::WFConnection,
            (Self::Connected, Some("Established")) => Self::Connected,
            (Self::Connected, None | Some("Off")) => Self::WFReportParams,
            (Self::Connected, Some(replication)) => Self::from_drbd_name(replication),
            (other, _) => other,
        }
    }
}

/// A field with states in a device's line of `/proc/drbd`, such as
/// `0: cs:Connected ro:Primary/Secondary ds:UpToDate/UpToDate C r-----`. `peer` is `None` in a
/// malformed field that has no slash.
#[derive(Debug, PartialEq, Eq)]
pub enum ProcField {
    Connection(DrbdConnectionState),
    Roles { own: DrbdResourceRole, peer: Option<DrbdResourceRole> },
    Disks { own: DrbdDataState, peer: Option<DrbdDataState> },
}

impl ProcField {
    /// Parses one word of a device's line. Returns `None` if it holds no state.
    pub fn parse(word: &str) -> Option<Self> {
        let (key, value) = word.split_once(':')?;
        let (own, peer) = match value.split_once('/') {
            Some((own, peer)) => (own, Some(peer)),
            None => (value, None),
        };

        match key {
            "cs" => Some(Self::Connection(DrbdConnectionState::from_drbd_name(value))),
            "ro" => Some(Self::Roles {
                own: DrbdResourceRole::from_drbd_name(own),
                peer: peer.map(DrbdResourceRole::from_drbd_name),
            }),
            "ds" => Some(Self::Disks {
                own: DrbdDataState::from_drbd_name(own),
                peer: peer.map(DrbdDataState::from_drbd_name),
            }),
            _ => None,
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn unknown_and_missing_states_keep_their_names_and_are_not_connected() {
        for name in ["", "TOO_LARGE", "?"] {
            let state = DrbdConnectionState::from_drbd_name(name);
            assert_eq!(state.to_string(), name);
            assert!(!state.is_connected(), "{name}");
        }
    }

    #[test]
    fn a_missing_slash_differs_from_an_empty_state() {
        let roles = |peer| Some(ProcField::Roles { own: DrbdResourceRole::Primary, peer });
        assert_eq!(ProcField::parse("ro:Primary"), roles(None));
        assert_eq!(ProcField::parse("ro:Primary/"), roles(Some(DrbdResourceRole::ABSENT)));
        assert_eq!(ProcField::parse("oos:0"), None);
    }
}
