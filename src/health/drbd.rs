//! DRBD's states in words: what each means, and what to do about it.

use super::catalogue::{Entry, pair};
use super::{ClusterReport, NodeView, Severity, older_data};
use crate::fact::drbd_status::{Connection, Disk, DrbdResource, Pause, Sync};
use crate::step::storage::drbd::FIND_DISK;

#[derive(Debug, Clone, PartialEq, Eq)]
pub struct Explained {
    /// What it is as a finding; `None` when it is as it should be.
    pub entry: Option<&'static Entry>,
    pub severity: Severity,
    pub meaning: &'static str,
}

const fn explained(entry: &'static Entry, meaning: &'static str) -> Explained {
    Explained { entry: Some(entry), severity: entry.severity, meaning }
}

const fn well(meaning: &'static str) -> Explained {
    Explained { entry: None, severity: Severity::Ok, meaning }
}

pub fn connection(state: &Connection) -> Explained {
    match state {
        Connection::Connected => well("every write goes to both masters"),
        Connection::VerifyS | Connection::VerifyT => well("every write goes to both masters; their data is being compared"),
        Connection::SyncSource => {
            explained(&pair::DRBD_SYNCING, "this node sends missing data to the peer; until that ends, the peer cannot take over")
        }
        Connection::SyncTarget => explained(&pair::DRBD_SYNCING, "this node receives missing data; until that ends, it cannot take over"),
        Connection::PausedSyncS | Connection::PausedSyncT => {
            explained(&pair::DRBD_SYNC_PAUSED, "a resync is paused; the side that receives data cannot take over")
        }
        Connection::StartingSyncS | Connection::StartingSyncT | Connection::WFBitMapS | Connection::WFBitMapT | Connection::WFSyncUUID => {
            explained(&pair::DRBD_SYNCING, "a resync is about to start")
        }
        Connection::Ahead | Connection::Behind => {
            explained(&pair::DRBD_CONGESTED, "the network is congested: the Primary continues alone and the peer falls behind")
        }
        Connection::StandAlone => explained(
            &pair::DRBD_STANDALONE,
            "not connected, and it does not try to connect: somebody disconnected it, the peer was refused (secret, size), or the data \
             diverged (split brain)",
        ),
        Connection::WFConnection => {
            explained(&pair::DRBD_WAITING, "it waits for the peer, which cannot be reached on the replication port")
        }
        Connection::Unconfigured => explained(&pair::DRBD_UNCONFIGURED, "the device exists, but nothing is attached or connected"),
        Connection::Disconnecting
        | Connection::Unconnected
        | Connection::Timeout
        | Connection::BrokenPipe
        | Connection::NetworkFailure
        | Connection::ProtocolError
        | Connection::TearDown
        | Connection::WFReportParams => explained(&pair::DRBD_CHANGING, "the connection is being closed or opened right now"),
        Connection::Other(_) => explained(&pair::DRBD_STATE_UNKNOWN, "a state that mfsctl does not know"),
    }
}

/// Explains the state of a node's own data.
pub fn disk(state: &Disk) -> Explained {
    match state {
        Disk::UpToDate => well("the newest data"),
        Disk::Diskless => explained(&pair::DRBD_DISKLESS, "no backing device: it was detached after an I/O error, or never attached"),
        Disk::Failed => explained(&pair::DRBD_DISK_FAILED, "the backing device failed"),
        Disk::Inconsistent => explained(&pair::DRBD_INCONSISTENT, "not usable: it was never synchronised, or a resync is not finished"),
        Disk::Outdated => explained(&pair::DRBD_OUTDATED, "usable, but older than the peer's"),
        Disk::Consistent => explained(&pair::DRBD_UNSURE, "usable, but only with the peer connected it is known whether it is the newest"),
        Disk::Attaching | Disk::Detaching | Disk::Negotiating => {
            explained(&pair::DRBD_CHANGING, "the device is being attached or detached right now")
        }
        Disk::DUnknown => explained(&pair::DRBD_UNSURE, "not known without a connection"),
        Disk::Other(_) => explained(&pair::DRBD_STATE_UNKNOWN, "a state that mfsctl does not know"),
    }
}

/// What to do on that node about one of these findings: with names and resource where it is a command, else as the catalogue says.
pub fn fix(entry: &Entry, report: &ClusterReport, node: &NodeView) -> String {
    let resource = &report.resource;
    if older_data::would_count(entry, report, node) {
        return FIND_DISK.to_owned();
    }
    match *entry {
        pair::DRBD_STANDALONE => {
            format!("`mfsctl split-brain show` shows the reason; if it is not a split brain, run `drbdadm connect {resource}` there")
        }
        pair::DRBD_SYNC_PAUSED => match node.drbd.as_ref().and_then(|d| d.paused_by) {
            Some(Pause::Peer) => "the other master paused it: see the finding there".to_owned(),
            Some(Pause::Turn) => "it goes on by itself when another resync has ended, or its source has usable data".to_owned(),
            Some(Pause::User) | None => format!("run `drbdadm resume-sync {resource}` there"),
        },
        pair::DRBD_VERIFY_DIFFERS if node.is_primary() == Some(true) => "see the finding about the other master".to_owned(),
        pair::DRBD_VERIFY_DIFFERS => format!(
            "run `drbdadm disconnect {resource} && drbdadm connect {resource}` there: the different blocks are copied again; check the \
             disks"
        ),
        pair::DRBD_DISKLESS if node.is_primary() == Some(true) => format!(
            "it steps down by itself unless the takeover is paused, even if the other master cannot take over (`mfsctl ha status`); after \
             that, if its disk is good or new, run `mfsctl provision --limit {} --only storage,drbd`",
            node.name
        ),
        pair::DRBD_DOWN | pair::DRBD_UNCONFIGURED | pair::DRBD_DISK_FAILED | pair::DRBD_DISKLESS | pair::DRBD_SECRET_DIFFERS => {
            entry.fix_on(&node.name)
        }
        _ => entry.fix.to_owned(),
    }
}

/// How far a resync is, for people: `46.9 % done, 0:47 left`.
pub fn progress(sync: &Sync) -> String {
    match sync.finish_seconds {
        Some(seconds) if seconds >= 3600 => {
            format!("{:.1} % done, {}:{:02}:{:02} left", sync.percent, seconds / 3600, seconds / 60 % 60, seconds % 60)
        }
        Some(seconds) => format!("{:.1} % done, {}:{:02} left", sync.percent, seconds / 60, seconds % 60),
        None => format!("{:.1} % done", sync.percent),
    }
}

/// The state of the connection with its progress, for people: `SyncTarget, 46.9 % done, 0:47 left`.
pub fn state(drbd: &DrbdResource) -> String {
    match &drbd.sync {
        Some(sync) => format!("{}, {}", drbd.connection, progress(sync)),
        None => drbd.connection.to_string(),
    }
}
