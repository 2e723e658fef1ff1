//! Explains DRBD's states to the operator: what each means and what to do about it. Start with
//! [`explain_connection_state`] and [`explain_disk_state`].

use super::catalogue::{FindingDefinition, pair};
use super::{ClusterReport, NodeView, Severity, older_data};
use crate::fact::drbd_status::{
    DrbdConnectionState, DrbdDataState, DrbdResource, ResyncPauseReason, SyncProgress,
};
use crate::step::storage::drbd::MISSING_DISK_REMEDY;

/// The meaning and severity of a DRBD connection state or disk state.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct DrbdStateExplanation {
    /// The finding that the state causes, or `None` if the state is healthy.
    pub definition: Option<&'static FindingDefinition>,
    pub severity: Severity,
    pub meaning: &'static str,
}

/// Builds the explanation of a state that causes this finding.
const fn problem_state(
    definition: &'static FindingDefinition,
    meaning: &'static str,
) -> DrbdStateExplanation {
    DrbdStateExplanation { definition: Some(definition), severity: definition.severity, meaning }
}

/// Builds the explanation of a state that needs no attention.
const fn healthy_state(meaning: &'static str) -> DrbdStateExplanation {
    DrbdStateExplanation { definition: None, severity: Severity::Ok, meaning }
}

/// Returns the meaning and severity of a DRBD connection or replication state.
pub fn explain_connection_state(state: &DrbdConnectionState) -> DrbdStateExplanation {
    match state {
        DrbdConnectionState::Connected => healthy_state("every write goes to both masters"),
        DrbdConnectionState::VerifyS | DrbdConnectionState::VerifyT => {
            healthy_state("every write goes to both masters; their data is being compared")
        }
        DrbdConnectionState::SyncSource => problem_state(
            &pair::DRBD_SYNCING,
            "this node sends missing data to the peer; until that ends, the peer cannot take over",
        ),
        DrbdConnectionState::SyncTarget => problem_state(
            &pair::DRBD_SYNCING,
            "this node receives missing data; until that ends, it cannot take over",
        ),
        DrbdConnectionState::PausedSyncS | DrbdConnectionState::PausedSyncT => problem_state(
            &pair::DRBD_SYNC_PAUSED,
            "a resync is paused; the side that receives data cannot take over",
        ),
        DrbdConnectionState::StartingSyncS
        | DrbdConnectionState::StartingSyncT
        | DrbdConnectionState::WFBitMapS
        | DrbdConnectionState::WFBitMapT
        | DrbdConnectionState::WFSyncUUID => {
            problem_state(&pair::DRBD_SYNCING, "a resync is about to start")
        }
        DrbdConnectionState::Ahead | DrbdConnectionState::Behind => problem_state(
            &pair::DRBD_CONGESTED,
            "the network is congested: the Primary continues alone and the peer falls behind",
        ),
        DrbdConnectionState::StandAlone => problem_state(
            &pair::DRBD_STANDALONE,
            "not connected, and not trying to connect: somebody disconnected it, the peer was \
             refused (secret, size), or the data diverged (split brain)",
        ),
        DrbdConnectionState::WFConnection => problem_state(
            &pair::DRBD_WAITING,
            "waiting for the peer, which cannot be reached on the replication port",
        ),
        DrbdConnectionState::Unconfigured => problem_state(
            &pair::DRBD_UNCONFIGURED,
            "the device exists, but nothing is attached or connected",
        ),
        DrbdConnectionState::Disconnecting
        | DrbdConnectionState::Unconnected
        | DrbdConnectionState::Timeout
        | DrbdConnectionState::BrokenPipe
        | DrbdConnectionState::NetworkFailure
        | DrbdConnectionState::ProtocolError
        | DrbdConnectionState::TearDown
        | DrbdConnectionState::WFReportParams => problem_state(
            &pair::DRBD_CHANGING,
            "the connection is being closed or opened right now",
        ),
        DrbdConnectionState::Other(_) => {
            problem_state(&pair::DRBD_STATE_UNKNOWN, "a state that mfsctl does not know")
        }
    }
}

/// Returns the meaning and severity of the DRBD state of a node's own disk.
pub fn explain_disk_state(state: &DrbdDataState) -> DrbdStateExplanation {
    match state {
        DrbdDataState::UpToDate => healthy_state("the newest data"),
        DrbdDataState::Diskless => problem_state(
            &pair::DRBD_DISKLESS,
            "no backing device: it was detached after an I/O error, or never attached",
        ),
        DrbdDataState::Failed => {
            problem_state(&pair::DRBD_DISK_FAILED, "the backing device failed")
        }
        DrbdDataState::Inconsistent => problem_state(
            &pair::DRBD_INCONSISTENT,
            "not usable: it was never synchronised, or a resync is not finished",
        ),
        DrbdDataState::Outdated => {
            problem_state(&pair::DRBD_OUTDATED, "usable, but older than the peer's")
        }
        DrbdDataState::Consistent => problem_state(
            &pair::DRBD_UNSURE,
            "usable, but whether it is the newest data is unknown until the peer connects",
        ),
        DrbdDataState::Attaching | DrbdDataState::Detaching | DrbdDataState::Negotiating => {
            problem_state(
                &pair::DRBD_CHANGING,
                "the device is being attached or detached right now",
            )
        }
        DrbdDataState::DUnknown => {
            problem_state(&pair::DRBD_UNSURE, "not known without a connection")
        }
        DrbdDataState::Other(_) => {
            problem_state(&pair::DRBD_STATE_UNKNOWN, "a state that mfsctl does not know")
        }
    }
}

/// Returns the advice for a DRBD finding on `node`. Commands in it contain the actual node and
/// resource names; other advice comes from the catalogue unchanged.
pub fn drbd_finding_fix(
    definition: &FindingDefinition,
    report: &ClusterReport,
    node: &NodeView,
) -> String {
    let resource = &report.resource;
    if older_data::new_disk_would_lose_newest_data(definition, report, node) {
        return MISSING_DISK_REMEDY.to_owned();
    }
    match *definition {
        pair::DRBD_STANDALONE => {
            format!(
                "`mfsctl split-brain show` shows the reason; if it is not a split brain, run \
                 `drbdadm connect {resource}` on that node"
            )
        }
        pair::DRBD_SYNC_PAUSED => match node.drbd.as_ref().and_then(|d| d.paused_by) {
            Some(ResyncPauseReason::Peer) => {
                "the other master paused the resync: see the finding about that node".to_owned()
            }
            Some(ResyncPauseReason::Dependency) => {
                "the resync resumes automatically when another resync has ended, or its source has \
                 usable data"
                    .to_owned()
            }
            Some(ResyncPauseReason::User) | None => {
                format!("run `drbdadm resume-sync {resource}` on that node")
            }
        },
        pair::DRBD_VERIFY_DIFFERS if node.is_primary() == Some(true) => {
            "see the finding about the other master".to_owned()
        }
        pair::DRBD_VERIFY_DIFFERS => format!(
            "run `drbdadm disconnect {resource} && drbdadm connect {resource}` on that node: the \
             different blocks are copied again; check the disks"
        ),
        pair::DRBD_DISKLESS if node.is_primary() == Some(true) => format!(
            "the node demotes itself unless automatic failover is paused, even if the other master \
             cannot take over (`mfsctl ha status`); after that, if its disk is good or new, run \
             `mfsctl provision --limit {} --only storage,drbd`",
            node.name
        ),
        pair::DRBD_DOWN
        | pair::DRBD_UNCONFIGURED
        | pair::DRBD_DISK_FAILED
        | pair::DRBD_DISKLESS
        | pair::DRBD_SECRET_DIFFERS => definition.fix_for_node(&node.name),
        _ => definition.fix.to_owned(),
    }
}

/// Formats the progress of a resync, for example `46.9 % done, 47 s left`.
pub fn format_resync_progress(sync: &SyncProgress) -> String {
    match sync.finish_seconds {
        Some(seconds) => {
            format!("{:.1} % done, {} left", sync.percent, crate::fact::format_duration(seconds))
        }
        None => format!("{:.1} % done", sync.percent),
    }
}

/// Formats the connection state with the progress of any resync, for example
/// `SyncTarget, 46.9 % done, 47 s left`.
pub fn format_connection_state(drbd: &DrbdResource) -> String {
    match &drbd.sync {
        Some(sync) => format!("{}, {}", drbd.connection, format_resync_progress(sync)),
        None => drbd.connection.to_string(),
    }
}
