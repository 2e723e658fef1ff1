//! Parses `drbdsetup status --json` of DRBD 9. The field names come from drbdsetup(8) and its
//! source in drbd-utils. The entry point is [`parse_status_json`].

use serde::Deserialize;

use super::{
    DrbdConnectionState, DrbdDataState, DrbdPeer, DrbdResource, DrbdResourceRole, FactError,
    IoSuspendReason, ResyncPauseReason, SyncKind, SyncProgress,
};

/// A resource in drbdsetup's JSON.
#[derive(Deserialize)]
#[serde(rename_all = "kebab-case")]
struct JsonResource {
    name: String,
    role: String,
    #[serde(default)]
    suspended: bool,
    #[serde(default)]
    suspended_user: bool,
    #[serde(default)]
    suspended_no_data: bool,
    #[serde(default)]
    suspended_quorum: bool,
    #[serde(default)]
    force_io_failures: bool,
    #[serde(default)]
    devices: Vec<JsonDevice>,
    #[serde(default)]
    connections: Vec<JsonConnection>,
}

/// The local device of one volume in drbdsetup's JSON.
#[derive(Deserialize)]
#[serde(rename_all = "kebab-case")]
struct JsonDevice {
    volume: u32,
    minor: Option<u32>,
    disk_state: String,
    quorum: Option<bool>,
}

/// A connection to one peer in drbdsetup's JSON.
#[derive(Deserialize)]
struct JsonConnection {
    #[serde(default)]
    name: String,
    #[serde(rename = "connection-state")]
    state: String,
    #[serde(rename = "peer-role")]
    role: Option<String>,
    #[serde(default)]
    peer_devices: Vec<JsonPeerDevice>,
}

/// A peer's device for one volume in drbdsetup's JSON.
#[derive(Deserialize)]
#[serde(rename_all = "kebab-case")]
struct JsonPeerDevice {
    volume: u32,
    replication_state: Option<String>,
    peer_disk_state: Option<String>,
    #[serde(default)]
    peer_client: bool,
    /// `no`, or reasons with commas between them.
    #[serde(default)]
    resync_suspended: String,
    /// KiB.
    #[serde(default)]
    out_of_sync: u64,
    percent_in_sync: Option<f64>,
    percent_resync_done: Option<f64>,
    done: Option<f64>,
    /// Sectors of 512 bytes, unlike `out-of-sync`.
    rs_total: Option<u64>,
    estimated_seconds_to_finish: Option<f64>,
    #[serde(rename = "db/dt [MiB/s]")]
    speed_mib_s: Option<f64>,
}

/// The estimate that drbdsetup prints when it cannot predict the end of a resync.
const UNKNOWN_ETA_SECS: f64 = 987_654_321.0;

/// Parses the output of `drbdsetup status --json` into one entry per volume of each resource.
pub(super) fn parse_status_json(text: &str) -> Result<Vec<DrbdResource>, FactError> {
    // For a device whose size is not known yet, drbdsetup prints percentages that are not valid
    // JSON.
    let text = &[": nan", ": -nan", ": inf", ": -inf"]
        .iter()
        .fold(text.to_owned(), |text, word| text.replace(word, ": 0"));
    let parsed: Result<Vec<JsonResource>, _> = serde_json::from_str(text);
    let resources =
        parsed.map_err(|e| FactError::new("drbd", &format!("drbdsetup's JSON ({e})"), text))?;
    Ok(resources.iter().flat_map(|r| r.devices.iter().map(|d| volume_status(r, d))).collect())
}

/// Builds the status of one volume. The connection to a node that holds data becomes the peer, and
/// the remaining connections become `other_peers`.
fn volume_status(resource: &JsonResource, device: &JsonDevice) -> DrbdResource {
    let mut links: Vec<(&JsonConnection, Option<&JsonPeerDevice>)> = resource
        .connections
        .iter()
        .map(|l| (l, l.peer_devices.iter().find(|p| p.volume == device.volume)))
        .collect();
    // The peer that holds data comes first: a tiebreaker is a client, or at least diskless.
    links.sort_by_key(|(_, peer)| {
        peer.map_or(1, |p| {
            if p.peer_client {
                2
            } else {
                u8::from(p.peer_disk_state.as_deref() == Some("Diskless"))
            }
        })
    });

    let suspend_reasons = [
        (resource.force_io_failures, IoSuspendReason::Forced),
        (resource.suspended_user, IoSuspendReason::User),
        (resource.suspended_no_data, IoSuspendReason::NoData),
        (resource.suspended_quorum, IoSuspendReason::Quorum),
    ];
    let mut status = DrbdResource {
        name: Some(resource.name.clone()),
        minor: device.minor,
        volume: device.volume,
        connection: DrbdConnectionState::StandAlone,
        role: DrbdResourceRole::from_drbd_name(&resource.role),
        disk: DrbdDataState::from_drbd_name(&device.disk_state),
        suspended: resource.suspended,
        frozen_by: suspend_reasons.into_iter().find_map(|(is, freeze)| is.then_some(freeze)),
        quorum: device.quorum,
        ..DrbdResource::default()
    };
    let mut links = links.into_iter();
    if let Some((link, peer)) = links.next() {
        let data_peer = peer_status(link, peer);
        status.connection = data_peer.connection;
        status.peer_role = data_peer.role;
        status.peer_disk = data_peer.disk;
        status.peer_name = Some(data_peer.name).filter(|n| !n.is_empty());
        status.out_of_sync_kib = peer.map_or(0, |p| p.out_of_sync);
        status.paused_by = peer.and_then(|p| match p.resync_suspended.as_str() {
            "" | "no" => None,
            "peer" => Some(ResyncPauseReason::Peer),
            reasons => Some(if reasons.contains("user") {
                ResyncPauseReason::User
            } else {
                ResyncPauseReason::Dependency
            }),
        });
        status.sync = peer.and_then(|p| sync_progress(p, &status.connection));
    }
    status.other_peers = links.map(|(link, peer)| peer_status(link, peer)).collect();
    status
}

/// Builds the status of one peer from its connection and its device for the volume, if it has one.
fn peer_status(connection: &JsonConnection, peer: Option<&JsonPeerDevice>) -> DrbdPeer {
    DrbdPeer {
        name: connection.name.clone(),
        connection: DrbdConnectionState::from_drbd_name(&connection.state)
            .with_replication(peer.and_then(|p| p.replication_state.as_deref())),
        role: connection
            .role
            .as_deref()
            .map_or(DrbdResourceRole::Unknown, DrbdResourceRole::from_drbd_name),
        disk: peer
            .and_then(|p| p.peer_disk_state.as_deref())
            .map_or(DrbdDataState::DUnknown, DrbdDataState::from_drbd_name),
    }
}

/// Returns the progress of the running resync or online verification, or `None` if none is running
/// or no percentage is reported.
fn sync_progress(peer: &JsonPeerDevice, connection: &DrbdConnectionState) -> Option<SyncProgress> {
    let kind = match connection {
        DrbdConnectionState::SyncSource | DrbdConnectionState::SyncTarget => SyncKind::Resync,
        DrbdConnectionState::VerifyS | DrbdConnectionState::VerifyT => SyncKind::Verify,
        _ => return None,
    };
    let percent = peer.percent_resync_done.or(peer.done).or(peer.percent_in_sync)?;

    // If writes have left more to do than there was at the start, drbdsetup's unsigned subtraction
    // wraps around.
    let is_progressing = (0.0..=100.0).contains(&percent);

    // `as` saturates, and a negative or absent estimate becomes none
    let to_integer = |value: f64| (value.is_finite() && value >= 0.0).then_some(value as u64);
    Some(SyncProgress {
        kind,
        percent: if is_progressing { percent } else { 0.0 },
        left_kib: (kind == SyncKind::Resync).then_some(peer.out_of_sync),
        total_kib: peer.rs_total.map(|sectors| sectors / 2),
        finish_seconds: peer
            .estimated_seconds_to_finish
            .filter(|s| *s < UNKNOWN_ETA_SECS)
            .and_then(to_integer),
        speed_kib_s: peer
            .speed_mib_s
            .filter(|_| is_progressing)
            .and_then(|s| to_integer(s * 1024.0)),
    })
}
