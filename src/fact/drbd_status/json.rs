//! `drbdsetup status --json` of DRBD 9 (field names: drbdsetup(8) and its source in drbd-utils), and what it means.

use serde::Deserialize;

use super::{Connection, Disk, DrbdResource, DrbdRole, FactError, Freeze, OtherPeer, Pause, Sync, SyncKind};

#[derive(Deserialize)]
#[serde(rename_all = "kebab-case")]
struct Resource {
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
    devices: Vec<Device>,
    #[serde(default)]
    connections: Vec<Link>,
}

#[derive(Deserialize)]
#[serde(rename_all = "kebab-case")]
struct Device {
    volume: u32,
    minor: Option<u32>,
    disk_state: String,
    quorum: Option<bool>,
}

#[derive(Deserialize)]
struct Link {
    #[serde(default)]
    name: String,
    #[serde(rename = "connection-state")]
    state: String,
    #[serde(rename = "peer-role")]
    role: Option<String>,
    #[serde(default)]
    peer_devices: Vec<PeerDevice>,
}

#[derive(Deserialize)]
#[serde(rename_all = "kebab-case")]
struct PeerDevice {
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

/// drbdsetup's stand-in for "no end in sight".
const NEVER: f64 = 987_654_321.0;

/// All volumes of all resources.
pub(super) fn parse(text: &str) -> Result<Vec<DrbdResource>, FactError> {
    // A percentage of a device whose size is not known yet.
    let text = &[": nan", ": -nan", ": inf", ": -inf"].iter().fold(text.to_owned(), |text, word| text.replace(word, ": 0"));
    let told: Result<Vec<Resource>, _> = serde_json::from_str(text);
    let resources = told.map_err(|e| FactError::new("drbd", &format!("drbdsetup's JSON ({e})"), text))?;
    Ok(resources.iter().flat_map(|r| r.devices.iter().map(|d| volume(r, d))).collect())
}

fn volume(resource: &Resource, device: &Device) -> DrbdResource {
    let mut links: Vec<(&Link, Option<&PeerDevice>)> =
        resource.connections.iter().map(|l| (l, l.peer_devices.iter().find(|p| p.volume == device.volume))).collect();
    // The peer that holds data comes first: a tiebreaker is a client, or at least diskless.
    links.sort_by_key(|(_, peer)| {
        peer.map_or(1, |p| if p.peer_client { 2 } else { u8::from(p.peer_disk_state.as_deref() == Some("Diskless")) })
    });

    let freezes = [
        (resource.force_io_failures, Freeze::Forced),
        (resource.suspended_user, Freeze::User),
        (resource.suspended_no_data, Freeze::NoData),
        (resource.suspended_quorum, Freeze::Quorum),
    ];
    let mut out = DrbdResource {
        name: Some(resource.name.clone()),
        minor: device.minor,
        volume: device.volume,
        connection: Connection::StandAlone,
        role: DrbdRole::from_word(&resource.role),
        disk: Disk::from_word(&device.disk_state),
        suspended: resource.suspended,
        frozen_by: freezes.into_iter().find_map(|(is, freeze)| is.then_some(freeze)),
        quorum: device.quorum,
        ..DrbdResource::default()
    };
    let mut links = links.into_iter();
    if let Some((link, peer)) = links.next() {
        let other = peer_of(link, peer);
        (out.connection, out.peer_role, out.peer_disk) = (other.connection, other.role, other.disk);
        out.peer_name = Some(other.name).filter(|n| !n.is_empty());
        out.out_of_sync_kib = peer.map_or(0, |p| p.out_of_sync);
        out.paused_by = peer.and_then(|p| match p.resync_suspended.as_str() {
            "" | "no" => None,
            "peer" => Some(Pause::Peer),
            reasons => Some(if reasons.contains("user") { Pause::User } else { Pause::Turn }),
        });
        out.sync = peer.and_then(|p| progress(p, &out.connection));
    }
    out.other_peers = links.map(|(link, peer)| peer_of(link, peer)).collect();
    out
}

fn peer_of(link: &Link, peer: Option<&PeerDevice>) -> OtherPeer {
    OtherPeer {
        name: link.name.clone(),
        connection: Connection::joined(&link.state, peer.and_then(|p| p.replication_state.as_deref())),
        role: link.role.as_deref().map_or(DrbdRole::Unknown, DrbdRole::from_word),
        disk: peer.and_then(|p| p.peer_disk_state.as_deref()).map_or(Disk::DUnknown, Disk::from_word),
    }
}

fn progress(peer: &PeerDevice, connection: &Connection) -> Option<Sync> {
    let kind = match connection {
        Connection::SyncSource | Connection::SyncTarget => SyncKind::Resync,
        Connection::VerifyS | Connection::VerifyT => SyncKind::Verify,
        _ => return None,
    };
    let percent = peer.percent_resync_done.or(peer.done).or(peer.percent_in_sync)?;
    // Where writes have left more to do than there was at the start, drbdsetup subtracts below zero without a sign.
    let gains = (0.0..=100.0).contains(&percent);
    // `as` saturates, and a negative or absent estimate becomes none
    let whole = |value: f64| (value.is_finite() && value >= 0.0).then_some(value as u64);
    Some(Sync {
        kind,
        percent: if gains { percent } else { 0.0 },
        left_kib: (kind == SyncKind::Resync).then_some(peer.out_of_sync),
        total_kib: peer.rs_total.map(|sectors| sectors / 2),
        finish_seconds: peer.estimated_seconds_to_finish.filter(|s| *s < NEVER).and_then(whole),
        speed_kib_s: peer.speed_mib_s.filter(|_| gains).and_then(|s| whole(s * 1024.0)),
    })
}
