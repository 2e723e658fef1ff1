//! Rules about the two masters: one of them, and only one, may have each thing.

use super::super::catalogue::{Entry, pair};
use super::super::{CLUSTER, ClusterReport, Found, NodeView, Severity, drbd};
use super::takeover::{masters, names, way_back};
use super::versions::modules_apart;
use crate::fact::drbd_status::{Connection, Disk, DrbdResource, DrbdRole, Freeze, Pause};
use crate::fact::takeover::lost_address;
use crate::inventory::model::Role;

fn unseen(report: &ClusterReport) -> bool {
    report.with_role(Role::Master).any(|n| !n.reachable)
}

/// The virtual address as `ip address` names it on a master: `172.16.0.47/24 dev eth0`.
fn vip_at(report: &ClusterReport, node: &NodeView) -> Option<String> {
    let vip = node.facts.network.addresses.iter().find(|a| a.address == report.vip)?;
    Some(format!("{}/{} dev {}", vip.address, vip.prefix, vip.interface))
}

pub fn vip_holder(report: &ClusterReport, found: &mut Found) {
    if masters(report).all(|n| n.vip_present.is_none()) {
        return;
    }
    let holders: Vec<&NodeView> = masters(report).filter(|n| n.vip_present == Some(true)).collect();
    let wanted = "exactly one holder";
    if let Some(fix) = report.vip_to_move() {
        found.tell(&pair::VIP_NOWHERE, CLUSTER, format!("no master has the virtual address {} yet", report.vip), wanted, fix);
        // Everybody finds the master at the other one.
        return found.milder(Severity::Warning);
    }
    match holders.as_slice() {
        [one] => found.ok(&one.name, format!("holds the virtual address {}", report.vip), wanted),
        [] if unseen(report) => found.say(&pair::VIP_UNSEEN, CLUSTER, format!("no reachable master holds {}", report.vip), wanted),
        [] => {
            let fix = way_back(report).unwrap_or_else(|| pair::VIP_NOWHERE.fix_on(CLUSTER));
            found.tell(&pair::VIP_NOWHERE, CLUSTER, format!("nobody holds the virtual address {}", report.vip), wanted, fix);
        }
        many => {
            let spare = many.iter().find(|n| n.is_primary() == Some(false)).filter(|_| many.iter().any(|n| n.is_primary() == Some(true)));
            let fix = match spare.and_then(|n| Some((&n.name, vip_at(report, n)?))) {
                Some((name, place)) => format!("{name} does not serve: run `mfsctl exec {name} -- ip address del {place}`"),
                None => "find out which one serves, and remove the address from the other one".to_owned(),
            };
            found.tell(&pair::VIP_TWO, CLUSTER, format!("{} both hold the virtual address {}", names(many), report.vip), wanted, fix);
        }
    }
}

/// What to do about two primaries, of which so many hold the virtual address.
pub fn step_down(holders: usize) -> &'static str {
    if holders == 1 { STEP_DOWN } else { CHOOSE_FIRST }
}

const CHOOSE_FIRST: &str = "the virtual address does not tell which one to stop: run `mfsctl split-brain show` first, it says which side \
                            to keep; then at once, on the other one: `mfs-ha hold 3600 two-masters`, then `mfs-ha demote`";
const STEP_DOWN: &str = "at once, on the one without the virtual address: `mfs-ha hold 3600 two-masters`, then `mfs-ha demote` \
                         (without the pause the takeover starts its mfsmaster again); then run `mfsctl split-brain show`";

pub fn primary(report: &ClusterReport, found: &mut Found) {
    if masters(report).all(|n| n.drbd.is_none()) {
        return;
    }
    let primaries: Vec<&NodeView> = masters(report).filter(|n| n.is_primary() == Some(true)).collect();
    let wanted = "exactly one Primary";
    match primaries.as_slice() {
        [one] => found.ok(&one.name, format!("is the only Primary of {}", report.resource), wanted),
        [] if unseen(report) || masters(report).any(|n| n.drbd.as_ref().is_some_and(|d| d.peer_role == DrbdRole::Primary)) => {
            found.say(&pair::DRBD_PRIMARY_UNSEEN, CLUSTER, format!("no reachable master is Primary of {}", report.resource), wanted)
        }
        [] => {
            let message = format!("neither master is Primary of {}: nothing serves metadata", report.resource);
            let fix = way_back(report).unwrap_or_else(|| pair::DRBD_NO_PRIMARY.fix_on(CLUSTER));
            found.tell(&pair::DRBD_NO_PRIMARY, CLUSTER, message, wanted, fix);
        }
        many => found.tell(
            &pair::DRBD_TWO_PRIMARIES,
            CLUSTER,
            format!("{} are both Primary of {}", names(many), report.resource),
            wanted,
            step_down(many.iter().filter(|n| n.vip_present == Some(true)).count()),
        ),
    }
}

pub fn connection(report: &ClusterReport, found: &mut Found) {
    let alone = masters(report).filter(|n| n.drbd.as_ref().is_some_and(|d| d.connection == Connection::StandAlone)).count();
    for node in masters(report) {
        let Some(drbd) = &node.drbd else {
            if node.volume_mounted == Some(true) {
                let message = "the volume is mounted, but DRBD does not report its state";
                found.say(&pair::DRBD_CHANGING, &node.name, message, "Connected");
            } else if node.vip_present.is_some() || node.volume_mounted.is_some() {
                let fix = drbd::fix(&pair::DRBD_DOWN, report, node);
                found.tell(&pair::DRBD_DOWN, &node.name, format!("DRBD resource {} is not up", report.resource), "Connected", fix);
            }
            continue;
        };
        let told = drbd::connection(&drbd.connection);
        let mut message = format!("DRBD is {}: {}", drbd::state(drbd), told.meaning);
        let lost = report.wanted(node).and_then(|wanted| lost_address(wanted, &node.facts));
        if let Some(lost) = lost.filter(|_| drbd.connection == Connection::StandAlone) {
            message += &format!("; it still uses the address {lost}, which this machine no longer has");
            let fix = "run `mfsctl provision`: it gives replication and takeover the new addresses";
            found.tell(&pair::DRBD_STANDALONE, &node.name, message, "Connected", fix);
            continue;
        }
        // The side that refuses knows why, and the other one may give up without a word.
        let theirs = masters(report).find_map(|n| n.drbd_log.as_deref()).filter(|_| alone > 1);
        let refused = refused(drbd, node.drbd_log.as_deref().or(theirs), alone > 1, modules_apart(report, false).is_some());
        let waits_for = |peer: &&NodeView| peer.drbd.as_ref().is_some_and(|d| d.connection == Connection::StandAlone);
        if drbd.connection == Connection::WFConnection
            && refused.is_none()
            && let Some(peer) = masters(report).find(waits_for)
        {
            // DRBD 9 leaves one side waiting where the other one refuses it.
            let message = format!("DRBD is {}: {} does not connect to it", drbd::state(drbd), peer.name);
            found.tell(&pair::DRBD_WAITING, &node.name, message, "Connected", format!("see the finding about {}", peer.name));
            continue;
        }
        let entry = refused.or(told.entry);
        if alone > 1 && entry == Some(&pair::SPLIT_BRAIN) {
            message += "; both masters are StandAlone: this may be a split brain";
        }
        if drbd.out_of_sync_kib > 0 && told.severity > Severity::Ok {
            message += &format!("; {} KiB differ", drbd.out_of_sync_kib);
        }
        if let (false, Some(log)) = (drbd.connection.is_connected(), &node.drbd_log) {
            message += &format!("; last kernel message: {log}");
        }
        match entry {
            None if drbd.paused_by == Some(Pause::User) => {
                let fix = drbd::fix(&pair::DRBD_SYNC_PAUSED, report, node);
                found.tell(&pair::DRBD_SYNC_PAUSED, &node.name, message + "; but the next resync would be paused", "Connected", fix);
                found.milder(Severity::Notice);
            }
            None => found.ok(&node.name, message, "Connected"),
            Some(entry) => found.tell(entry, &node.name, message, "Connected", drbd::fix(entry, report, node)),
        }
    }
}

/// What the kernel's last word makes of a connection that is refused: both sides alone is how a split brain looks
/// where nothing else is said.
fn refused(drbd: &DrbdResource, log: Option<&str>, both_alone: bool, modules_apart: bool) -> Option<&'static Entry> {
    if drbd.connection.is_connected() {
        return None;
    }
    let says = |words: &[&str]| log.is_some_and(|log| words.iter().any(|w| log.contains(w)));
    let alone = drbd.connection == Connection::StandAlone;
    if says(&["Authentication of peer failed", "cram-hmac", "expected AuthChallenge"]) {
        Some(&pair::DRBD_SECRET_DIFFERS)
    } else if modules_apart || says(&["incompatible DRBD"]) {
        Some(&pair::DRBD_VERSIONS_REFUSE)
    } else if says(&["size is too small"]) {
        Some(&pair::DRBD_PEER_TOO_SMALL)
    } else if alone && says(&["nrelated data"]) {
        Some(&pair::DRBD_UNRELATED)
    } else if alone && ((both_alone && log.is_none()) || says(&["Split-Brain detected"])) {
        Some(&pair::SPLIT_BRAIN)
    } else {
        None
    }
}

pub fn disk(report: &ClusterReport, found: &mut Found) {
    for node in masters(report) {
        let Some(drbd) = &node.drbd else { continue };
        let mut told = drbd::disk(&drbd.disk);
        if matches!(drbd.disk, Disk::Inconsistent | Disk::Outdated) && drbd::connection(&drbd.connection).entry == Some(&pair::DRBD_SYNCING)
        {
            told.severity = Severity::Warning;
        }
        let message = format!("its copy is {}: {}", drbd.disk, told.meaning);
        match told.entry {
            None => found.ok(&node.name, message, "UpToDate"),
            Some(entry) => {
                found.tell(entry, &node.name, message, "UpToDate", drbd::fix(entry, report, node));
                found.milder(told.severity);
            }
        }
        // The cure ends the connection, and with it a verification that still runs.
        if drbd.connection == Connection::Connected && drbd.in_sync() && drbd.out_of_sync_kib > 0 {
            found.tell(
                &pair::DRBD_VERIFY_DIFFERS,
                &node.name,
                format!("both copies are marked UpToDate, but {} KiB differ (found by `drbdadm verify`)", drbd.out_of_sync_kib),
                "0 KiB",
                drbd::fix(&pair::DRBD_VERIFY_DIFFERS, report, node),
            );
        }
    }
}

pub fn io(report: &ClusterReport, found: &mut Found) {
    for node in masters(report) {
        let Some(drbd) = &node.drbd else { continue };
        let wanted = "I/O running, quorum held";
        let (what, fix) = match (drbd.frozen_by, drbd.suspended, drbd.quorum) {
            (Some(Freeze::Forced), ..) => (
                "fails: this node was made Secondary by force while the volume was in use",
                "run `mfs-ha demote` there: DRBD works again when nothing has the volume open".to_owned(),
            ),
            (Some(Freeze::User), ..) => ("is frozen: somebody suspended it", format!("run `drbdadm resume-io {}` there", report.resource)),
            (Some(Freeze::NoData), ..) => {
                ("is frozen: neither side has data that can be used", drbd::fix(&pair::DRBD_DISKLESS, report, node))
            }
            (Some(Freeze::Quorum), ..) => ("is frozen: DRBD has no quorum here", pair::DRBD_NO_QUORUM.fix.to_owned()),
            (None, true, _) => {
                ("is frozen: the peer is lost and this node is not allowed to continue alone", pair::DRBD_FROZEN.fix.to_owned())
            }
            (None, false, Some(false)) => {
                found.say(&pair::DRBD_NO_QUORUM, &node.name, "DRBD has no quorum here", wanted);
                continue;
            }
            (None, false, _) => {
                found.ok(&node.name, "I/O runs", wanted);
                continue;
            }
        };
        found.tell(&pair::DRBD_FROZEN, &node.name, format!("I/O on the metadata volume {what}"), wanted, fix);
    }
}

pub fn mounted(report: &ClusterReport, found: &mut Found) {
    for node in masters(report) {
        let (Some(mounted), Some(primary)) = (node.volume_mounted, node.is_primary()) else { continue };
        let (place, wanted) = (&report.mount_point, "mounted on the Primary, and only there");
        match (mounted, primary) {
            (true, true) => found.ok(&node.name, format!("{place} is mounted"), wanted),
            (false, false) => found.ok(&node.name, format!("{place} is not mounted"), wanted),
            (true, false) => found.tell(
                &pair::MOUNTED_NOT_PRIMARY,
                &node.name,
                format!("{place} is mounted, but this node is not Primary"),
                wanted,
                format!("it is not the replicated volume: look at it (`findmnt {place}`), then run `umount {place}` there"),
            ),
            (false, true) => {
                let message = format!("this node is Primary, but {place} is not mounted");
                found.say(&pair::PRIMARY_NOT_MOUNTED, &node.name, message, wanted)
            }
        }
    }
}

pub fn vip_on_primary(report: &ClusterReport, found: &mut Found) {
    for node in masters(report).filter(|n| n.vip_present == Some(true)) {
        let wanted = "the virtual address on the Primary";
        match node.is_primary() {
            Some(true) => found.ok(&node.name, "virtual address and metadata are on the same node", wanted),
            Some(false) => found.tell(
                &pair::VIP_NOT_ON_PRIMARY,
                &node.name,
                format!("holds {}, but is not Primary: clients connect to the wrong node", report.vip),
                wanted,
                match vip_at(report, node) {
                    Some(place) => format!("if no takeover is in progress (`mfsctl ha status`), run `ip address del {place}` there"),
                    None => "see `mfsctl logs masters --unit ha`: a takeover is in progress or has failed".to_owned(),
                },
            ),
            None => {}
        }
    }
}

pub fn vip_and_master(report: &ClusterReport, found: &mut Found) {
    for node in masters(report) {
        let (Some(vip), Some(running), Some(primary)) = (node.vip_present, node.master_running, node.is_primary()) else { continue };
        let wanted = "the virtual address where the master runs";
        match (vip, running) {
            (true, false) => {
                let message = format!("holds {}, but no MooseFS master runs here", report.vip);
                found.say(&pair::VIP_WITHOUT_MASTER, &node.name, message, wanted);
            }
            (false, true) if primary => {
                let message = format!("the MooseFS master runs here on the Primary, but {} is not here", report.vip);
                match report.vip_to_move() {
                    Some(fix) => {
                        found.tell(&pair::MASTER_WITHOUT_VIP, &node.name, message, wanted, fix);
                        found.milder(Severity::Warning);
                    }
                    None => found.say(&pair::MASTER_WITHOUT_VIP, &node.name, message, wanted),
                }
            }
            _ => found.ok(&node.name, "virtual address and master are on the same node", wanted),
        }
    }
}

pub fn master_running(report: &ClusterReport, found: &mut Found) {
    for node in masters(report) {
        let (Some(running), Some(primary)) = (node.master_running, node.is_primary()) else { continue };
        let wanted = "running on the Primary, and only there";
        match (running, primary) {
            (true, true) => found.ok(&node.name, "the MooseFS master runs", wanted),
            (false, false) => found.ok(&node.name, "the MooseFS master does not run", wanted),
            (true, false) => {
                let message = "a MooseFS master runs here, but the metadata volume is not mounted: it serves other metadata, and \
                               metaloggers that connect to it delete their copies";
                found.say(&pair::MASTER_ON_STANDBY, &node.name, message, wanted)
            }
            (false, true) => {
                found.say(&pair::MASTER_NOT_RUNNING, &node.name, "this node is Primary, but the MooseFS master does not run", wanted)
            }
        }
    }
}

pub fn master_at_boot(report: &ClusterReport, found: &mut Found) {
    for node in masters(report) {
        let wanted = "not enabled at boot";
        match node.master_enabled {
            Some(true) => {
                let message = "moosefs-master starts at boot by itself, even if the metadata volume is not mounted";
                found.say(&pair::MASTER_AT_BOOT, &node.name, message, wanted)
            }
            Some(false) => found.ok(&node.name, "moosefs-master is not enabled", wanted),
            None => {}
        }
    }
}
