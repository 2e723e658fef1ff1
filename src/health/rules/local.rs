//! Rules about a node's own files, units and disks.

use std::net::Ipv4Addr;

use super::super::catalogue::{moosefs, node, pair, takeover};
use super::super::view::shut_in;
use super::super::{CLUSTER, ClusterReport, Found, NodeView, Severity, drbd};
use super::versions;
use crate::fact::moosefs::Header;
use crate::fact::takeover::{brings, known_vip};
use crate::fact::{HostFacts, capability};
use crate::inventory::layout::alerts::PATH_UNIT;
use crate::inventory::layout::moosefs as mfs;
use crate::inventory::layout::storage::HOSTS;
use crate::inventory::model::{Cluster, Role};
use crate::metadata::restart_seconds;
use crate::step::lifecycle::doctor;
use crate::step::moosefs::mfs_keys::setting;
use crate::step::storage::lvm::size_word;

/// Below that much free space of a system disk packages and logs no longer fit, bytes.
const NODE_LOW: u64 = 256 << 20;
/// Below that much nothing is written any more, bytes.
const NODE_FULL: u64 = 16 << 20;
/// The same two of /run, a part of the memory that holds small notes only; `mfs-ha prove` has the second one too.
const RUN_LOW: u64 = 4 << 20;
const RUN_FULL: u64 = 1 << 20;
/// Percent of a master's memory that mfsmaster may need. Each hour a copy of it stores the metadata, and what changes meanwhile takes more.
pub const MOST_MEMORY: u64 = 85;

pub fn under_the_volume(report: &ClusterReport, found: &mut Found) {
    let place = &report.mount_point;
    for (view, local) in report.master_locals() {
        let name = &view.name;
        // A mount point cannot be renamed: typed a moment too late, on the active master, it moves nothing.
        let aside = format!("run `mv {place} {place}.$(date +%s) && mkdir {place}` there; it fails where the volume is mounted");
        if !local.stale_metadata.is_empty() {
            let message = format!("metadata is in the unmounted {place}: {}", local.stale_metadata.join(", "));
            let fix = format!("{aside}; do not start a master there before that");
            found.tell(&pair::STALE_METADATA, name, message, "an empty directory under the volume", fix);
        } else if !local.under_mount_point.is_empty() {
            let message = format!("the unmounted {place} is not empty: {}", local.under_mount_point.join(", "));
            found.tell(&pair::MOUNT_POINT_NOT_EMPTY, name, message, "an empty directory under the volume", aside);
        }
        if local.template {
            let fix = format!("run `rm {}/metadata.mfs.empty` there", report.inventory.data_path());
            found.tell(&pair::METADATA_TEMPLATE, name, "metadata.mfs.empty is in the DATA_PATH", "no metadata.mfs.empty", fix);
        }
        if !local.elsewhere.is_empty() {
            let message = format!("saved metadata in another place: {}", local.elsewhere.join(", "));
            found.say(&pair::METADATA_ELSEWHERE, name, message, "metadata on the volume only");
        }
        found.else_ok(name, format!("nothing is hidden under {place}"), "an empty directory under the volume");
    }
}

pub fn volume_sizes(report: &ClusterReport, found: &mut Found) {
    let sizes: Vec<(&str, u64)> = report.master_locals().filter_map(|(n, l)| Some((n.name.as_str(), l.volume_bytes?))).collect();
    let [(one, a), (two, b)] = sizes[..] else { return };
    let wanted = "the same size on both";
    if a == b {
        found.ok(CLUSTER, format!("both logical volumes have {a} bytes"), wanted);
    } else {
        let together = report.master_locals().all(|(n, _)| n.drbd.as_ref().is_some_and(|d| d.connection.is_connected()));
        let fix = if together {
            format!("run `mfsctl grow --size {}`: both then have the size of the larger one", size_word(a.max(b)))
        } else {
            "see `mfsctl docs volumes differ`: `mfsctl grow` makes them equal only while the masters are connected".to_owned()
        };
        found.tell(&pair::VOLUME_SIZES_DIFFER, CLUSTER, format!("{one} has {a} bytes, {two} {b} bytes"), wanted, fix);
    }
}

/// What only the comparison of both masters shows: whether the standby would serve as the active one does.
fn would_serve_alike(report: &ClusterReport, found: &mut Found) {
    let both: Vec<&NodeView> = report.master_locals().map(|(view, _)| view).collect();
    let (from, to) = match both[..] {
        [a, b] if a.is_primary() == Some(true) => (a, b),
        [a, b] if b.is_primary() == Some(true) => (b, a),
        _ => return,
    };
    let (active, standby) = (&*from.facts, &*to.facts);
    let (mut wrong, mut fixes) = (Vec::new(), Vec::new());
    let differs = |path: &&str| active.files.content(path).is_some_and(|text| standby.files.content(path) != Some(text));
    let files: Vec<&str> = [mfs::EXPORTS_CFG, mfs::MASTER_CFG, mfs::TOPOLOGY_CFG].into_iter().filter(differs).collect();
    if !files.is_empty() {
        wrong.push(format!("{} differs from that of {}", files.join(", "), from.name));
        fixes.push("run `mfsctl provision --limit masters --only master-config,serving`".to_owned());
    }
    let other_vip = |facts: &HostFacts| known_vip(facts).filter(|_| !brings(facts, report.vip));
    // It was away when that changed, or the run was cut off. Where both masters have another one, the inventory is behind.
    if let (Some(other), None) = (other_vip(standby), other_vip(active))
        && from.vip_present == Some(true)
    {
        wrong.push(format!("it would bring the virtual address {other}, not {}", report.vip));
        fixes.push("run `mfsctl provision`".to_owned());
    }
    let (memory, used) = (standby.system.memory, report.master_report().map_or(0, |told| told.info.memory));
    if memory > 0 && memory < used {
        wrong.push(format!("it has {} MiB of memory, mfsmaster uses {} MiB", memory >> 20, used >> 20));
        fixes.push("give it as much memory as the active master has".to_owned());
    }
    if let Some(id) = active.mounts.at(&report.mount_point).and(active.moosefs.data.id())
        && let Some(kept) = standby.moosefs.metalogger.headers.get("metadata_ml.mfs.back").and_then(Header::id)
        && id != kept
    {
        wrong.push(format!("its metalogger keeps another file system ({kept:016X})"));
        // In an emergency that copy may be the last one of the right file system, and a restart replaces it.
        fixes.push(format!(
            "`mfsctl restore-meta --list` shows which file system is yours; if it is the one that {} serves, run `systemctl restart \
             moosefs-metalogger` there",
            from.name
        ));
    }
    if let Some(lack) = shut_in(report, from, to) {
        fixes.push(format!("run `mfsctl provision --limit {} --only firewall`", to.name));
        wrong.push(lack.why);
    }
    if !wrong.is_empty() {
        let message = format!("it could not take over as it should: {}", wrong.join("; "));
        let wanted = "files, memory and metadata as on the active master";
        found.tell(&takeover::STANDBY_UNREADY, &to.name, message, wanted, fixes.join("; "));
    }
}

pub fn settings(report: &ClusterReport, found: &mut Found) {
    would_serve_alike(report, found);
    let vip_moves = report.vip_to_move().is_some();
    for (view, local) in report.locals() {
        let name = &view.name;
        if local.drbd_secret_matches == Some(false) {
            let mut fix = drbd::fix(&pair::DRBD_SECRET_DIFFERS, report, view);
            if report.master_locals().all(|(_, master)| master.drbd_secret_matches == Some(false)) {
                fix += "; if somebody else changed the secrets, get the inventory with the new ones instead";
            }
            let wanted = "the inventory's drbd.secret on both masters";
            found.tell(&pair::DRBD_SECRET_DIFFERS, name, "its DRBD secret is not the inventory's", wanted, fix);
        }
        for address in local.earlier_addresses.iter().filter(|_| !vip_moves) {
            found.say(&pair::VIP_EARLIER, name, format!("it still has the earlier virtual address {address}"), "only the present one");
        }
        if let Some(mode) = local.changelog_mode.as_ref().filter(|m| *m != "2") {
            let told = if mode.is_empty() { "not set (0)" } else { mode };
            found.say(&pair::CHANGELOG_MODE, name, format!("CHANGELOG_SAVE_MODE is {told}"), "2");
        } else if let Some(lack) = &local.unsynced {
            let fix = format!("run `{}`; until then a power cut can lose the last changes", capability::upgrade(report.version_line));
            found.tell(&pair::CHANGELOG_MODE, name, lack.clone(), "3.0.104 or later, with CHANGELOG_SAVE_MODE = 2", fix);
            // The setting is right. A warning that lasts as long as the version would hide the others.
            found.milder(Severity::Notice);
        }
        if let Some(version) = &local.never_rotates {
            let message = format!("with MooseFS {version} changelogs grow without end");
            found.say(&pair::CHANGELOG_ENDLESS, name, message, "4.57.5 or later");
        }
        if local.exports_missing {
            found.say(&pair::EXPORTS_MISSING, name, "mfsexports.cfg is missing", "mfsexports.cfg beside mfsmaster.cfg");
        }
        if view.is(Role::Master) && view.facts.files.content(mfs::MASTER_CFG).is_some_and(|text| setting(text, "AUTH_CODE").is_none()) {
            let message = "its mfsmaster.cfg has no AUTH_CODE: any chunkserver can connect";
            found.say(&moosefs::AUTH_CODE_NOT_ASKED, name, message, "the inventory's moosefs.auth in mfsmaster.cfg");
        }
        if local.auth_matches == Some(false) {
            let wanted = "the inventory's moosefs.auth in mfschunkserver.cfg";
            let master = report.master_report();
            let (entry, message) = if master.is_some_and(|told| !capability::ASKED_CODE.is_in(told.version)) {
                (&moosefs::AUTH_CODE_UNREAD, "its file has another AUTH_CODE, for which the master asks from MooseFS 3.0.65 on")
            } else if report.serves_chunks(view) || master.is_none() {
                (&moosefs::AUTH_CODE_UNREAD, "its file has another AUTH_CODE, which the daemon has not read yet")
            } else {
                (&moosefs::AUTH_CODE_DIFFERS, "its AUTH_CODE is not the cluster's, and it is not connected to the master")
            };
            found.say(entry, name, message, wanted);
        }
        if let Some(addresses) = misnamed(&report.inventory, &view.facts) {
            let wanted = format!("{} for the master's name", report.vip);
            if let Some(other) = addresses.first() {
                let message = format!("/etc/hosts says that the master is {other}");
                if let Some(fix) = report.vip_half_moved(*other) {
                    found.tell(&node::VIP_NAME_WRONG, name, message, wanted, fix);
                    found.milder(Severity::Warning);
                } else {
                    found.say(&node::VIP_NAME_WRONG, name, message, wanted);
                }
            } else {
                let message = "/etc/hosts does not name the master: without DNS its daemons do not find it after the next takeover";
                found.say(&node::VIP_NAME_WRONG, name, message, wanted);
                // DNS may know it.
                found.milder(Severity::Notice);
            }
        }
        for (path, host) in &local.master_hosts {
            let wanted = format!("the virtual address {} by its name", report.vip);
            found.say(&node::MASTER_HOST_DIFFERS, name, format!("{path}: MASTER_HOST is {host}"), wanted);
        }
        if view.is(Role::Master) {
            alerts(&report.inventory, view, found);
        }
        found.else_ok(name, "its settings match the cluster's", "secrets, masters and modes of the inventory");
    }
}

/// Where daemons know the master by its name: the addresses that /etc/hosts gives it, if the virtual one is not among them.
fn misnamed(cluster: &Cluster, facts: &HostFacts) -> Option<Vec<Ipv4Addr>> {
    let vip = &cluster.vip;
    let by_name = |path| facts.files.content(path).is_some_and(|text| setting(text, "MASTER_HOST").unwrap_or("mfsmaster") == vip.name);
    if ![mfs::CHUNKSERVER_CFG, mfs::METALOGGER_CFG].into_iter().any(by_name) {
        return None;
    }
    let address = |line: &str| {
        let mut words = line.split('#').next()?.split_whitespace();
        let address: Ipv4Addr = words.next()?.parse().ok()?;
        words.any(|name| name.eq_ignore_ascii_case(&vip.name)).then_some(address)
    };
    let found: Vec<Ipv4Addr> = facts.files.content(HOSTS)?.lines().filter_map(address).collect();
    (!found.contains(&vip.address)).then_some(found)
}

fn alerts(cluster: &Cluster, master: &NodeView, found: &mut Found) {
    let (notify, sender, wanted) = (&cluster.notify, master.facts.units.get(PATH_UNIT), "alerts reach everybody in `notify`");
    // What is noted of earlier receivers stays until the next boot.
    let is_wanted = |way: &&String| notify.to.contains(*way) || (*way == "webhook" && notify.webhook.is_some());
    let unsent: Vec<String> = master.facts.takeover.unsent.iter().filter(is_wanted).cloned().collect();
    if !notify.is_empty() && sender.exists() && !sender.is_active() {
        let fix = format!("`systemctl start {PATH_UNIT}` there, and find out why it stopped");
        found.tell(&takeover::ALERTS_UNSENT, &master.name, format!("it sends no alerts: {PATH_UNIT} does not run"), wanted, fix);
    } else if !unsent.is_empty() {
        found.say(&takeover::ALERTS_UNSENT, &master.name, format!("it cannot send alerts to {}", unsent.join(", ")), wanted);
    }
}

pub fn chunk_disks(report: &ClusterReport, found: &mut Found) {
    for (view, local) in report.locals().filter(|(n, _)| n.is(Role::Chunkserver)) {
        let name = &view.name;
        if local.directories == Some(0) {
            found.say(&moosefs::NO_DISKS, name, "mfshdd.cfg names no directory", "every directory of the inventory");
        }
        for path in &local.unmounted_disks {
            let mut fix = moosefs::DISK_NOT_MOUNTED.fix_on(name);
            if super::moosefs::needs_all_disks(report, view) {
                fix += &format!(
                    "; if the disk is dead, this version does not start: `mfsctl doctor --fix` puts a # before {path} in mfshdd.cfg and \
                     starts it with the others"
                );
            }
            found.tell(&moosefs::DISK_NOT_MOUNTED, name, format!("{path} is not mounted"), "its own device mounted there", fix);
        }
        found.else_ok(name, "its chunk directories are mounted", "every disk mounted and named");
    }
}

pub fn node_space(report: &ClusterReport, found: &mut Found) {
    let needed = report.master_report().map_or(0, |told| told.info.memory);
    for (view, local) in report.locals() {
        let (name, memory) = (&view.name, view.facts.system.memory);
        // A standby with less than that is told by `would_serve_alike`.
        if view.is(Role::Master) && needed <= memory && needed * 100 > memory * MOST_MEMORY {
            let message = format!("it has {} MiB of memory, mfsmaster needs {} MiB", memory >> 20, needed >> 20);
            found.say(&node::MEMORY_LOW, name, message, format!("at most {MOST_MEMORY} % of it"));
        }
        for path in &local.read_only {
            let first = if view.is_primary() == Some(true) { "run `mfsctl failover`, then " } else { "" };
            let fix = format!("{first}reboot it: the boot checks and repairs the file system; `dmesg` there tells why it became so");
            found.tell(&node::NODE_FULL, name, format!("{path} is read-only"), "writable", fix);
        }
        if let Some(free) = local.free.get("/run").filter(|free| **free < RUN_LOW) {
            let entry = if *free < RUN_FULL { &node::NODE_FULL } else { &node::NODE_LOW };
            let fix = "delete what fills /run there: `du -ax /run | sort -n | tail` shows it";
            found.tell(entry, name, format!("/run has {} KiB free", free >> 10), format!("{} MiB or more", RUN_LOW >> 20), fix);
        }
        let disks = local.free.iter().filter(|(path, _)| *path != "/run");
        let Some((path, free)) = disks.min_by_key(|(_, free)| **free) else { continue };
        let mib = free >> 20;
        let (message, wanted) = (format!("{path} has {mib} MiB free"), format!("{} MiB or more", NODE_LOW >> 20));
        let fix = format!("free space under {path} there (`du -x --max-depth=3 {path} | sort -n`, `journalctl --vacuum-size=100M`)");
        match *free {
            free if free < NODE_FULL => found.tell(&node::NODE_FULL, name, message, wanted, fix),
            free if free < NODE_LOW => found.tell(&node::NODE_LOW, name, message, wanted, fix),
            _ => found.else_ok(name, message, wanted),
        }
    }
}

pub fn secrets(report: &ClusterReport, found: &mut Found) {
    for (view, local) in report.locals() {
        let name = &view.name;
        for path in &local.readable_secrets {
            let fix = format!("`{}` there (`mfsctl doctor --fix` does it)", doctor::protect(path));
            found.tell(&node::SECRET_READABLE, name, format!("everybody can read {path}"), "readable by its owner and group only", fix);
        }
        for line in &local.fstab_passwords {
            found.say(&node::PASSWORD_IN_FSTAB, name, format!("/etc/fstab line {line} has a password"), "no password there");
        }
        found.else_ok(name, "files with secrets are protected", "readable by its owner and group only");
    }
}

pub fn boot(report: &ClusterReport, found: &mut Found) {
    for (view, local) in report.locals() {
        let name = &view.name;
        for unit in &local.not_at_boot {
            let fix = format!("`systemctl enable {unit}` there (`mfsctl doctor --fix` does it)");
            found.tell(&node::NOT_AT_BOOT, name, format!("{unit} runs and is not enabled at boot"), "enabled", fix);
        }
        for stray in &local.strays {
            let message = format!("{} was started by hand (process {}), not by {}", stray.process, stray.pid, stray.unit);
            found.tell(&node::DAEMON_OUTSIDE_UNIT, name, message, "started by its unit", into_unit(report, view, &stray.process));
        }
        if !local.stale_units.is_empty() {
            let message = format!("changed, but not read by systemd: {}", local.stale_units.join(", "));
            found.say(&node::UNITS_STALE, name, message, "systemd uses the files on disk");
        }
        versions::at_next_boot(view, local, found);
        if !local.pending.is_empty() {
            let marks: Vec<&str> = local.pending.iter().map(String::as_str).collect();
            found.say(&node::WORK_UNFINISHED, name, format!("started, but not finished: {}", marks.join(", ")), "nothing unfinished");
        }
        for path in &local.leftovers {
            let fix = format!("`rm {path}` there (`mfsctl doctor --fix` does it)");
            found.tell(&node::LEFTOVERS, name, format!("{path} was left by an interrupted run"), "no such file", fix);
        }
        found.else_ok(name, "everything that runs starts at boot, nothing is unfinished", "enabled, nothing unfinished");
    }
}

/// The command that has a daemon's unit take over from one that was started by hand.
fn into_unit(report: &ClusterReport, view: &NodeView, process: &str) -> String {
    let serves = view.is_primary() == Some(true) && view.master_running == Some(true);
    let provision = |stage: &str| format!("`mfsctl provision --limit {} --only {stage}` stops it and starts the unit", view.name);
    match process {
        "keepalived" if serves => format!("`mfsctl failover`, because the service moves when it ends; then {}", provision("standby")),
        "mfsmaster" if serves => {
            let gap = restart_seconds(report.master_report().map_or(0, |told| told.info.inodes.into()));
            format!("{}: clients wait about {gap} s; the next `mfsctl failover` does it too", provision("serving"))
        }
        "mfsmaster" | "keepalived" => provision("standby"),
        "mfschunkserver" => provision("chunkservers"),
        "mfsmetalogger" => provision("metaloggers"),
        _ => provision("cgi"),
    }
}
