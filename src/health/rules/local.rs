//! Health rules for a node's own files, units and disks. Each public `check_` function is a rule;
//! [`check_settings`] is the largest.

use std::net::Ipv4Addr;

use ::moosefs::metadata::estimate_restart_seconds;

use super::super::catalogue::{ha_agent, moosefs, node, pair};
use super::super::node_view::standby_firewall_obstacle;
use super::super::{CLUSTER, ClusterReport, Findings, NodeView, Severity, drbd};
use super::versions;
use crate::fact::ha_agent::{configured_vip, manages_vip};
use crate::fact::moosefs::MetadataHeader;
use crate::fact::{HostFacts, capability};
use crate::inventory::layout::REBOOT_MARKER;
use crate::inventory::layout::alerts::PATH_UNIT;
use crate::inventory::layout::moosefs as moosefs_layout;
use crate::inventory::layout::storage::HOSTS;
use crate::inventory::model::{Cluster, NodeRole};
use crate::step::lifecycle::doctor;
use crate::step::moosefs::daemon_config::read_setting;
use crate::step::storage::lvm::format_size_setting;

/// With less free space than this on a system disk, packages and logs no longer fit.
const SYSTEM_DISK_LOW_BYTES: u64 = 256 << 20;
/// With less free space than this on a system disk, writes fail.
const SYSTEM_DISK_FULL_BYTES: u64 = 16 << 20;
/// The warning threshold for `/run`, which is in memory and only holds small state files.
const RUN_LOW_BYTES: u64 = 4 << 20;
/// The critical threshold for `/run`. `mfs-ha prove` uses the same value.
const RUN_FULL_BYTES: u64 = 1 << 20;
/// The share of a master's memory that mfsmaster may use. Every hour a forked copy saves the
/// metadata, and pages that change meanwhile need additional memory.
pub const MAX_MASTER_MEMORY_PERCENT: u64 = 85;

/// Reports files in a master's unmounted mount point, the empty metadata template in the
/// `DATA_PATH`, and metadata in the package's own directory.
pub fn check_stray_metadata(report: &ClusterReport, findings: &mut Findings) {
    let mount_point = &report.mount_point;
    for (view, local) in report.master_local_states() {
        let name = &view.name;
        // A mount point in use cannot be renamed, so this command is harmless if the node has
        // become active meanwhile.
        let move_away_fix = format!(
            "run `mv {mount_point} {mount_point}.$(date +%s) && mkdir {mount_point}` on the node; \
             the command fails if the volume is mounted"
        );
        if !local.stale_metadata.is_empty() {
            let message = format!(
                "metadata is in the unmounted {mount_point}: {}",
                local.stale_metadata.join(", ")
            );
            let fix = format!("{move_away_fix}; until then, do not start mfsmaster on the node");
            findings.add_with_fix(
                &pair::STALE_METADATA,
                name,
                message,
                "an empty directory under the volume",
                fix,
            );
        } else if !local.under_mount_point.is_empty() {
            let message = format!(
                "the unmounted {mount_point} is not empty: {}",
                local.under_mount_point.join(", ")
            );
            findings.add_with_fix(
                &pair::MOUNT_POINT_NOT_EMPTY,
                name,
                message,
                "an empty directory under the volume",
                move_away_fix,
            );
        }

        if local.has_metadata_template {
            let fix =
                format!("run `rm {}/metadata.mfs.empty` on the node", report.inventory.data_path());
            findings.add_with_fix(
                &pair::METADATA_TEMPLATE,
                name,
                "metadata.mfs.empty is in the DATA_PATH",
                "no metadata.mfs.empty",
                fix,
            );
        }

        if !local.metadata_in_package_dir.is_empty() {
            let message = format!(
                "saved metadata outside the volume: {}",
                local.metadata_in_package_dir.join(", ")
            );
            findings.add(&pair::METADATA_ELSEWHERE, name, message, "metadata on the volume only");
        }

        findings.add_ok_if_none(
            name,
            format!("nothing is hidden under {mount_point}"),
            "an empty directory under the volume",
        );
    }
}

/// Reports if the logical volumes under DRBD differ in size between the masters.
pub fn check_volume_sizes(report: &ClusterReport, findings: &mut Findings) {
    let sizes: Vec<(&str, u64)> = report
        .master_local_states()
        .filter_map(|(n, l)| Some((n.name.as_str(), l.volume_bytes?)))
        .collect();
    let [(first, a), (second, b)] = sizes[..] else { return };
    let expected = "the same size on both";
    if a == b {
        findings.add_ok(CLUSTER, format!("both logical volumes have {a} bytes"), expected);
    } else {
        let connected = report
            .master_local_states()
            .all(|(n, _)| n.drbd.as_ref().is_some_and(|d| d.connection.is_connected()));
        let fix = if connected {
            format!(
                "run `mfsctl grow --size {}`: both volumes then have the larger size",
                format_size_setting(a.max(b))
            )
        } else {
            "see `mfsctl docs volumes differ`: `mfsctl grow` makes them equal only while the \
             masters are connected"
                .to_owned()
        };

        findings.add_with_fix(
            &pair::VOLUME_SIZES_DIFFER,
            CLUSTER,
            format!("{first} has {a} bytes, {second} {b} bytes"),
            expected,
            fix,
        );
    }
}

/// Reports a standby that would not serve like the active master because of different configuration
/// files, another virtual IP, too little memory, a foreign metalogger copy or a stricter firewall.
fn check_standby_matches_active(report: &ClusterReport, findings: &mut Findings) {
    let both: Vec<&NodeView> = report.master_local_states().map(|(view, _)| view).collect();
    let (from, to) = match both[..] {
        [a, b] if a.is_primary() == Some(true) => (a, b),
        [a, b] if b.is_primary() == Some(true) => (b, a),
        _ => return,
    };
    let active = &*from.facts;
    let standby = &*to.facts;
    let mut problems = Vec::new();
    let mut fixes = Vec::new();
    let differs = |path: &&str| {
        active.files.content(path).is_some_and(|text| standby.files.content(path) != Some(text))
    };
    let files: Vec<&str> =
        [moosefs_layout::EXPORTS_CFG, moosefs_layout::MASTER_CFG, moosefs_layout::TOPOLOGY_CFG]
            .into_iter()
            .filter(differs)
            .collect();

    if !files.is_empty() {
        problems.push(format!("{} differs from that of {}", files.join(", "), from.name));
        fixes
            .push("run `mfsctl provision --limit masters --only master-config,serving`".to_owned());
    }

    let other_vip =
        |facts: &HostFacts| configured_vip(facts).filter(|_| !manages_vip(facts, report.vip));
    // The standby was offline when the address changed, or that run was interrupted. If both
    // masters have another address, the inventory is out of date.
    if let (Some(other), None) = (other_vip(standby), other_vip(active))
        && from.vip_present == Some(true)
    {
        problems.push(format!("it would assign the virtual IP {other}, not {}", report.vip));
        fixes.push("run `mfsctl provision`".to_owned());
    }

    let memory = standby.system.memory;
    let used = report.master_report().map_or(0, |master_report| master_report.info.memory);
    if memory > 0 && memory < used {
        problems.push(format!(
            "it has {} MiB of memory, mfsmaster uses {} MiB",
            memory >> 20,
            used >> 20
        ));
        fixes.push("give the standby as much memory as the active master has".to_owned());
    }

    if let Some(id) =
        active.mounts.mounted_at(&report.mount_point).and(active.moosefs.data.filesystem_id())
        && let Some(copy_id) = standby
            .moosefs
            .metalogger
            .headers
            .get("metadata_ml.mfs.back")
            .and_then(MetadataHeader::file_system_id)
        && id != copy_id
    {
        problems.push(format!("its metalogger has a copy of another file system ({copy_id:016X})"));
        // In an emergency that copy may be the last one of the right file system, and a restart
        // replaces it.
        fixes.push(format!(
            "`mfsctl restore-meta --list` shows which file system is yours; if it is the one that \
             {} serves, run `systemctl restart moosefs-metalogger` on the node",
            from.name
        ));
    }

    if let Some(obstacle) = standby_firewall_obstacle(report, from, to) {
        fixes.push(format!("run `mfsctl provision --limit {} --only firewall`", to.name));
        problems.push(obstacle.reason);
    }
    if !problems.is_empty() {
        let message = format!("not fully ready to take over: {}", problems.join("; "));
        let expected = "files, memory and metadata as on the active master";
        findings.add_with_fix(
            &ha_agent::STANDBY_UNREADY,
            &to.name,
            message,
            expected,
            fixes.join("; "),
        );
    }
}

/// Reports settings that differ from the inventory or are unsafe: secrets, changelog mode, exports,
/// the master's name and address, alerts, and differences between the masters.
pub fn check_settings(report: &ClusterReport, findings: &mut Findings) {
    check_standby_matches_active(report, findings);
    let vip_moves = report.pending_vip_change_fix().is_some();
    for (view, local) in report.local_states() {
        let name = &view.name;
        if local.drbd_secret_matches == Some(false) {
            let mut fix = drbd::drbd_finding_fix(&pair::DRBD_SECRET_DIFFERS, report, view);
            if report
                .master_local_states()
                .all(|(_, master)| master.drbd_secret_matches == Some(false))
            {
                fix += "; if somebody else changed the secrets, get the inventory with the new \
                        ones instead";
            }

            let expected = "the inventory's drbd.secret on both masters";
            findings.add_with_fix(
                &pair::DRBD_SECRET_DIFFERS,
                name,
                "its DRBD secret differs from the inventory",
                expected,
                fix,
            );
        }

        for address in local.previous_vips.iter().filter(|_| !vip_moves) {
            findings.add(
                &pair::VIP_EARLIER,
                name,
                format!("still has the previous virtual IP {address}"),
                "only the current virtual IP",
            );
        }

        if let Some(mode) = local.changelog_mode.as_ref().filter(|m| *m != "2") {
            let mode_text = if mode.is_empty() { "not set (0)" } else { mode };
            findings.add(
                &pair::CHANGELOG_MODE,
                name,
                format!("CHANGELOG_SAVE_MODE is {mode_text}"),
                "2",
            );
        } else if let Some(reason) = &local.unsynced_changes_reason {
            let fix = format!(
                "run `{}`; until then a power cut can lose the last changes",
                capability::upgrade_command(report.version_line)
            );
            findings.add_with_fix(
                &pair::CHANGELOG_MODE,
                name,
                reason.clone(),
                "3.0.104 or later, with CHANGELOG_SAVE_MODE = 2",
                fix,
            );
            // The setting is right. A warning that lasts as long as the version would hide the
            // others.
            findings.cap_last_severity(Severity::Notice);
        }

        if let Some(version) = &local.non_rotating_version {
            let message = format!("with MooseFS {version} changelogs are not rotated");
            findings.add(&pair::CHANGELOG_ENDLESS, name, message, "4.57.5 or later");
        }
        if local.exports_missing {
            findings.add(
                &pair::EXPORTS_MISSING,
                name,
                "mfsexports.cfg is missing",
                "mfsexports.cfg beside mfsmaster.cfg",
            );
        }

        if view.has_role(NodeRole::Master)
            && view
                .facts
                .files
                .content(moosefs_layout::MASTER_CFG)
                .is_some_and(|text| read_setting(text, "AUTH_CODE").is_none())
        {
            let message = "its mfsmaster.cfg has no AUTH_CODE: any chunkserver can connect";
            findings.add(
                &moosefs::AUTH_CODE_NOT_ASKED,
                name,
                message,
                "the inventory's moosefs.auth in mfsmaster.cfg",
            );
        }

        if local.auth_matches == Some(false) {
            let expected = "the inventory's moosefs.auth in mfschunkserver.cfg";
            let master = report.master_report();
            let (definition, message) = if master.is_some_and(|mode_text| {
                !capability::AUTH_CODE_CHECK.is_supported_by(mode_text.version)
            }) {
                (
                    &moosefs::AUTH_CODE_UNREAD,
                    "its configuration has the wrong AUTH_CODE, which MooseFS 3.0.65 and later \
                     reject",
                )
            } else if report.is_chunkserver_connected(view) || master.is_none() {
                (
                    &moosefs::AUTH_CODE_UNREAD,
                    "its configuration has the wrong AUTH_CODE, which the daemon has not read yet",
                )
            } else {
                (
                    &moosefs::AUTH_CODE_DIFFERS,
                    "its AUTH_CODE differs from the cluster's, and it is not connected to the \
                     master",
                )
            };
            findings.add(definition, name, message, expected);
        }

        if let Some(addresses) = wrong_vip_addresses_in_hosts(&report.inventory, &view.facts) {
            let expected = format!("{} for the master's name", report.vip);
            if let Some(other) = addresses.first() {
                let message = format!("/etc/hosts says that the master is {other}");
                if let Some(fix) = report.unfinished_vip_change_fix(*other) {
                    findings.add_with_fix(&node::VIP_NAME_WRONG, name, message, expected, fix);
                    findings.cap_last_severity(Severity::Warning);
                } else {
                    findings.add(&node::VIP_NAME_WRONG, name, message, expected);
                }
            } else {
                let message = "/etc/hosts does not name the master: without DNS, the daemons \
                               cannot find the master after the next failover";
                findings.add(&node::VIP_NAME_WRONG, name, message, expected);
                // DNS may know it.
                findings.cap_last_severity(Severity::Notice);
            }
        }

        for (path, host) in &local.wrong_master_hosts {
            let expected = format!("the virtual IP {} by its name", report.vip);
            findings.add(
                &node::MASTER_HOST_DIFFERS,
                name,
                format!("{path}: MASTER_HOST is {host}"),
                expected,
            );
        }

        if view.has_role(NodeRole::Master) {
            check_alert_delivery(&report.inventory, view, findings);
        }
        findings.add_ok_if_none(
            name,
            "its settings match the cluster's",
            "secrets, masters and modes of the inventory",
        );
    }
}

/// Returns the addresses that /etc/hosts gives the master's name, if a daemon on the node uses that
/// name and the virtual IP is not among them. The list is empty if the name is not in the file.
fn wrong_vip_addresses_in_hosts(cluster: &Cluster, facts: &HostFacts) -> Option<Vec<Ipv4Addr>> {
    let vip = &cluster.vip;
    let by_name = |path| {
        facts.files.content(path).is_some_and(|text| {
            read_setting(text, "MASTER_HOST").unwrap_or("mfsmaster") == vip.name
        })
    };
    if ![moosefs_layout::CHUNKSERVER_CFG, moosefs_layout::METALOGGER_CFG].into_iter().any(by_name) {
        return None;
    }

    let address = |line: &str| {
        let mut words = line.split('#').next()?.split_whitespace();
        let address: Ipv4Addr = words.next()?.parse().ok()?;
        words.any(|name| name.eq_ignore_ascii_case(&vip.name)).then_some(address)
    };
    let addresses: Vec<Ipv4Addr> =
        facts.files.content(HOSTS)?.lines().filter_map(address).collect();
    (!addresses.contains(&vip.address)).then_some(addresses)
}

/// Reports a master whose alert unit is not running, or that could not deliver alerts to a
/// configured recipient.
fn check_alert_delivery(cluster: &Cluster, master: &NodeView, findings: &mut Findings) {
    let notify = &cluster.notify;
    let sender = master.facts.units.get(PATH_UNIT);
    let expected = "alerts reach everybody in `notify`";

    // Failures for recipients that are no longer configured stay recorded until the next boot.
    let is_configured = |recipient: &&String| {
        notify.to.contains(*recipient) || (*recipient == "webhook" && notify.webhook.is_some())
    };
    let unsent: Vec<String> = master
        .facts
        .ha_agent
        .failing_alert_recipients
        .iter()
        .filter(is_configured)
        .cloned()
        .collect();

    if !notify.is_empty() && sender.exists() && !sender.is_active() {
        let fix = format!("`systemctl start {PATH_UNIT}` on the node, and find out why it stopped");
        findings.add_with_fix(
            &ha_agent::ALERTS_UNSENT,
            &master.name,
            format!("sends no alerts: {PATH_UNIT} is not running"),
            expected,
            fix,
        );
    } else if !unsent.is_empty() {
        findings.add(
            &ha_agent::ALERTS_UNSENT,
            &master.name,
            format!("cannot send alerts to {}", unsent.join(", ")),
            expected,
        );
    }
}

/// Reports chunkservers whose mfshdd.cfg lists no directory, or whose chunk directories are not
/// mounted.
pub fn check_chunk_directories(report: &ClusterReport, findings: &mut Findings) {
    for (view, local) in report.local_states().filter(|(n, _)| n.has_role(NodeRole::Chunkserver)) {
        let name = &view.name;
        if local.directory_count == Some(0) {
            findings.add(
                &moosefs::NO_DISKS,
                name,
                "mfshdd.cfg lists no directory",
                "every directory of the inventory",
            );
        }

        for path in &local.unmounted_disks {
            let mut fix = moosefs::DISK_NOT_MOUNTED.fix_for_node(name);
            if super::moosefs::needs_all_disks(report, view) {
                fix += &format!(
                    "; if the disk is dead, this version does not start: `mfsctl doctor --fix` \
                     comments out {path} in mfshdd.cfg and starts the chunkserver with the other \
                     disks"
                );
            }
            findings.add_with_fix(
                &moosefs::DISK_NOT_MOUNTED,
                name,
                format!("{path} is not mounted"),
                "its own device mounted there",
                fix,
            );
        }

        findings.add_ok_if_none(
            name,
            "its chunk directories are mounted",
            "every disk mounted and configured",
        );
    }
}

/// Reports system disks that are read-only or nearly full, a nearly full `/run`, and masters on
/// which mfsmaster needs almost all memory.
pub fn check_node_resources(report: &ClusterReport, findings: &mut Findings) {
    let needed = report.master_report().map_or(0, |master_report| master_report.info.memory);
    for (view, local) in report.local_states() {
        let name = &view.name;
        let memory = view.facts.system.memory;
        // A standby with less memory than mfsmaster needs is reported by
        // `check_standby_matches_active`.
        if view.has_role(NodeRole::Master)
            && needed <= memory
            && needed * 100 > memory * MAX_MASTER_MEMORY_PERCENT
        {
            let message = format!(
                "the node has {} MiB of memory, mfsmaster needs {} MiB",
                memory >> 20,
                needed >> 20
            );
            findings.add(
                &node::MEMORY_LOW,
                name,
                message,
                format!("at most {MAX_MASTER_MEMORY_PERCENT} % of the memory"),
            );
        }

        for path in &local.read_only {
            let first =
                if view.is_primary() == Some(true) { "run `mfsctl switchover`, then " } else { "" };
            let fix = format!(
                "{first}reboot the node to check and repair the file system; `dmesg` on the node \
                 shows why it became read-only"
            );
            findings.add_with_fix(
                &node::NODE_FULL,
                name,
                format!("{path} is read-only"),
                "writable",
                fix,
            );
        }

        if let Some(free) = local.free_bytes.get("/run").filter(|free| **free < RUN_LOW_BYTES) {
            let definition =
                if *free < RUN_FULL_BYTES { &node::NODE_FULL } else { &node::NODE_LOW };
            let fix = "free up space in /run on the node: `du -ax /run | sort -n | tail` shows the \
                       largest files";
            findings.add_with_fix(
                definition,
                name,
                format!("/run has {} KiB free", free >> 10),
                format!("{} MiB or more", RUN_LOW_BYTES >> 20),
                fix,
            );
        }

        let disks = local.free_bytes.iter().filter(|(path, _)| *path != "/run");
        let Some((path, free)) = disks.min_by_key(|(_, free)| **free) else { continue };
        let mib = free >> 20;
        let message = format!("{path} has {mib} MiB free");
        let expected = format!("{} MiB or more", SYSTEM_DISK_LOW_BYTES >> 20);
        let fix = format!(
            "free up space under {path} on the node (`du -x --max-depth=3 {path} | sort -n`, \
             `journalctl --vacuum-size=100M`)"
        );

        match *free {
            free if free < SYSTEM_DISK_FULL_BYTES => {
                findings.add_with_fix(&node::NODE_FULL, name, message, expected, fix)
            }
            free if free < SYSTEM_DISK_LOW_BYTES => {
                findings.add_with_fix(&node::NODE_LOW, name, message, expected, fix)
            }
            _ => findings.add_ok_if_none(name, message, expected),
        }
    }
}

/// Reports world-readable files with secrets, and passwords in /etc/fstab.
pub fn check_secret_files(report: &ClusterReport, findings: &mut Findings) {
    for (view, local) in report.local_states() {
        let name = &view.name;
        for path in &local.readable_secrets {
            let fix = format!(
                "`{}` on the node (`mfsctl doctor --fix` does it)",
                doctor::protect_file_command(path)
            );
            findings.add_with_fix(
                &node::SECRET_READABLE,
                name,
                format!("{path} is world-readable"),
                "readable by its owner and group only",
                fix,
            );
        }

        for line in &local.fstab_passwords {
            findings.add(
                &node::PASSWORD_IN_FSTAB,
                name,
                format!("/etc/fstab line {line} has a password"),
                "no password in /etc/fstab",
            );
        }

        findings.add_ok_if_none(
            name,
            "files with secrets are protected",
            "readable by its owner and group only",
        );
    }
}

/// Reports what would not survive a reboot or was left unfinished: units that are not enabled or
/// not reloaded, daemons started by hand, DRBD module problems, pending markers and temporary
/// files.
pub fn check_boot_readiness(report: &ClusterReport, findings: &mut Findings) {
    for (view, local) in report.local_states() {
        let name = &view.name;
        for unit in &local.not_at_boot {
            let fix =
                format!("`systemctl enable {unit}` on the node (`mfsctl doctor --fix` does it)");
            findings.add_with_fix(
                &node::NOT_AT_BOOT,
                name,
                format!("{unit} is running but is not enabled at boot"),
                "enabled",
                fix,
            );
        }

        for stray in &local.stray_daemons {
            let message = format!(
                "{} was started by hand (process {}), not by {}",
                stray.process, stray.pid, stray.unit
            );
            findings.add_with_fix(
                &node::DAEMON_OUTSIDE_UNIT,
                name,
                message,
                "started by its unit",
                stray_daemon_fix(report, view, &stray.process),
            );
        }

        if !local.stale_units.is_empty() {
            let message =
                format!("changed, but not read by systemd: {}", local.stale_units.join(", "));
            findings.add(&node::UNITS_STALE, name, message, "systemd uses the files on disk");
        }

        versions::check_drbd_module_at_next_boot(view, local, findings);
        if !local.pending_markers.is_empty() {
            let markers: Vec<&str> = local.pending_markers.iter().map(String::as_str).collect();
            findings.add(
                &node::WORK_UNFINISHED,
                name,
                format!("started, but not finished: {}", markers.join(", ")),
                "nothing unfinished",
            );
        }

        if view.facts.pending.contains(crate::inventory::layout::FAILOVER_TEST_MARKER) {
            findings.add(
                &node::FAILOVER_UNTESTED,
                name,
                "the failover test of the new cluster has not passed",
                "it has passed",
            );
        }

        if view.facts.pending.contains(REBOOT_MARKER) {
            findings.add(
                &node::REBOOT_UNFINISHED,
                name,
                "a rolling reboot is running, or has stopped before finishing",
                "nothing unfinished",
            );
        }

        for path in &local.leftovers {
            let fix = format!("`rm {path}` on the node (`mfsctl doctor --fix` does it)");
            findings.add_with_fix(
                &node::LEFTOVERS,
                name,
                format!("{path} was left by an interrupted run"),
                "no such file",
                fix,
            );
        }

        findings.add_ok_if_none(
            name,
            "everything that runs starts at boot, nothing is unfinished",
            "enabled, nothing unfinished",
        );
    }
}

/// Returns advice on how to replace a daemon that was started by hand with its systemd unit.
fn stray_daemon_fix(report: &ClusterReport, view: &NodeView, process: &str) -> String {
    let serves = view.is_primary() == Some(true) && view.master_running == Some(true);
    let provision = |stage: &str| {
        format!(
            "`mfsctl provision --limit {} --only {stage}` stops it and starts the unit",
            view.name
        )
    };
    match process {
        "keepalived" if serves => {
            format!(
                "`mfsctl switchover`, because the service moves when keepalived stops; then {}",
                provision("standby")
            )
        }
        "mfsmaster" if serves => {
            let downtime_secs = estimate_restart_seconds(
                report.master_report().map_or(0, |master_report| master_report.info.inodes.into()),
            );
            format!(
                "{}: clients wait about {downtime_secs} s; the next `mfsctl switchover` does it \
                 too",
                provision("serving")
            )
        }
        "mfsmaster" | "keepalived" => provision("standby"),
        "mfschunkserver" => provision("chunkservers"),
        "mfsmetalogger" => provision("metaloggers"),
        _ => provision("cgi"),
    }
}
