//! Health rules for a node's configuration files: their settings ([`check_settings`]) and the
//! protection of their secrets ([`check_secret_files`]).

use std::net::Ipv4Addr;

use ::moosefs::config::read_setting;

use super::super::catalogue::{ha_agent, moosefs, node, pair};
use super::super::local::NodeLocalState;
use super::super::node_view::standby_firewall_obstacle;
use super::super::{ClusterReport, Findings, NodeView, Severity, drbd};
use crate::fact::ha_agent::{configured_vip, manages_vip};
use crate::fact::hosts::resolve_in_hosts_file;
use crate::fact::{HostFacts, capability};
use crate::inventory::layout::alerts::PATH_UNIT;
use crate::inventory::layout::moosefs as moosefs_layout;
use crate::inventory::layout::storage::HOSTS;
use crate::inventory::model::Node;
use crate::inventory::model::{Cluster, NodeRole};
use crate::step::lifecycle::doctor;

/// Reports settings that differ from the inventory or are unsafe: secrets, changelog mode, exports,
/// the master's name and address, alerts, and differences between the masters.
pub fn check_settings(report: &ClusterReport, findings: &mut Findings) {
    check_standby_matches_active(report, findings);

    let is_vip_changing = report.pending_vip_change_fix().is_some();
    for (view, local) in report.local_states() {
        check_drbd_secret(report, view, local, findings);
        if !is_vip_changing {
            check_previous_vips(view, local, findings);
        }
        check_changelog_settings(report, view, local, findings);
        check_exports_exist(view, local, findings);
        check_master_requires_auth_code(report, view, findings);
        check_chunkserver_auth_code(report, view, local, findings);
        check_vip_in_hosts_file(report, view, findings);
        check_master_host_settings(report, view, local, findings);
        if view.has_role(NodeRole::Master) {
            check_alert_delivery(&report.inventory, view, findings);
        }

        findings.add_ok_if_none(
            &view.name,
            "its settings match the cluster's",
            "secrets, masters and modes of the inventory",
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

    if let Some(copy_id) = find_foreign_metalogger_copy(report, active, standby) {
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

/// Returns the file system id of the standby's metalogger copy, if it differs from the id on the
/// active master's mounted volume.
fn find_foreign_metalogger_copy(
    report: &ClusterReport,
    active: &HostFacts,
    standby: &HostFacts,
) -> Option<u64> {
    let volume = active.mounts.mounted_at(&report.mount_point);
    let served_id = volume.and(active.moosefs.data.filesystem_id())?;
    let copy_id =
        standby.moosefs.metalogger.headers.get("metadata_ml.mfs.back")?.file_system_id()?;
    (copy_id != served_id).then_some(copy_id)
}

/// Reports a master whose DRBD secret differs from the inventory.
fn check_drbd_secret(
    report: &ClusterReport,
    view: &NodeView,
    local: &NodeLocalState,
    findings: &mut Findings,
) {
    let differs = |local: &NodeLocalState| local.drbd_secret_matches == Some(false);
    if !differs(local) {
        return;
    }

    let mut fix = drbd::drbd_finding_fix(&pair::DRBD_SECRET_DIFFERS, report, view);
    if report.master_local_states().all(|(_, master)| differs(master)) {
        fix += "; if somebody else changed the secrets, get the inventory with the new ones \
                instead";
    }

    let expected = "the inventory's drbd.secret on both masters";
    findings.add_with_fix(
        &pair::DRBD_SECRET_DIFFERS,
        &view.name,
        "its DRBD secret differs from the inventory",
        expected,
        fix,
    );
}

/// Reports previous virtual IPs that the node still has.
fn check_previous_vips(view: &NodeView, local: &NodeLocalState, findings: &mut Findings) {
    for address in &local.previous_vips {
        findings.add(
            &pair::VIP_EARLIER,
            &view.name,
            format!("still has the previous virtual IP {address}"),
            "only the current virtual IP",
        );
    }
}

/// Reports a master that does not flush or does not rotate its changelogs.
fn check_changelog_settings(
    report: &ClusterReport,
    view: &NodeView,
    local: &NodeLocalState,
    findings: &mut Findings,
) {
    let name = &view.name;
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
}

/// Reports a master without mfsexports.cfg.
fn check_exports_exist(view: &NodeView, local: &NodeLocalState, findings: &mut Findings) {
    if local.exports_missing {
        findings.add(
            &pair::EXPORTS_MISSING,
            &view.name,
            "mfsexports.cfg is missing",
            "mfsexports.cfg beside mfsmaster.cfg",
        );
    }
}

/// Reports a master that accepts chunkservers without an `AUTH_CODE`.
fn check_master_requires_auth_code(
    report: &ClusterReport,
    view: &NodeView,
    findings: &mut Findings,
) {
    if !view.has_role(NodeRole::Master) {
        return;
    }

    let config = view.facts.files.content(moosefs_layout::MASTER_CFG);
    if config.is_some_and(|text| read_setting(text, "AUTH_CODE").is_none()) {
        let message = "its mfsmaster.cfg has no AUTH_CODE: any chunkserver can connect";
        let definition = if report.inventory.moosefs.require_auth {
            &moosefs::AUTH_CODE_NOT_ASKED
        } else {
            &moosefs::AUTH_CODE_OFF
        };
        findings.add(
            definition,
            &view.name,
            message,
            "the inventory's moosefs.auth in mfsmaster.cfg",
        );
    }
}

/// Reports a chunkserver whose `AUTH_CODE` differs from the inventory.
fn check_chunkserver_auth_code(
    report: &ClusterReport,
    view: &NodeView,
    local: &NodeLocalState,
    findings: &mut Findings,
) {
    if local.auth_matches != Some(false) {
        return;
    }

    let master = report.master_report();
    let master_ignores_code =
        master.is_some_and(|master| !capability::AUTH_CODE_CHECK.is_supported_by(master.version));
    let (definition, message) = if master_ignores_code {
        (
            &moosefs::AUTH_CODE_UNREAD,
            "its configuration has the wrong AUTH_CODE, which MooseFS 3.0.65 and later reject",
        )
    } else if report.is_chunkserver_connected(view) || master.is_none() {
        (
            &moosefs::AUTH_CODE_UNREAD,
            "its configuration has the wrong AUTH_CODE, which the daemon has not read yet",
        )
    } else {
        (
            &moosefs::AUTH_CODE_DIFFERS,
            "its AUTH_CODE differs from the cluster's, and it is not connected to the master",
        )
    };

    let expected = "the inventory's moosefs.auth in mfschunkserver.cfg";
    findings.add(definition, &view.name, message, expected);
}

/// Reports a node whose /etc/hosts does not resolve the master's name to the virtual IP.
fn check_vip_in_hosts_file(report: &ClusterReport, view: &NodeView, findings: &mut Findings) {
    let Some(node) = report.inventory_node(view) else { return };
    let Some(addresses) = wrong_vip_addresses_in_hosts(&report.inventory, node, &view.facts) else {
        return;
    };

    let name = &view.name;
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
        let message = "/etc/hosts does not name the master: without DNS, the daemons cannot find \
                       the master after the next failover";
        findings.add(&node::VIP_NAME_WRONG, name, message, expected);
        // DNS may know it.
        findings.cap_last_severity(Severity::Notice);
    }
}

/// Reports configuration files whose `MASTER_HOST` is neither the virtual IP, its name, nor the
/// value in the inventory.
fn check_master_host_settings(
    report: &ClusterReport,
    view: &NodeView,
    local: &NodeLocalState,
    findings: &mut Findings,
) {
    for (path, host) in &local.wrong_master_hosts {
        let expected = format!("the virtual IP {} by its name", report.vip);
        findings.add(
            &node::MASTER_HOST_DIFFERS,
            &view.name,
            format!("{path}: MASTER_HOST is {host}"),
            expected,
        );
    }
}

/// Returns the addresses that /etc/hosts gives the master's name, if a daemon on the node uses that
/// name and the virtual IP is not among them. The list is empty if the name is not in the file.
fn wrong_vip_addresses_in_hosts(
    cluster: &Cluster,
    node: &Node,
    facts: &HostFacts,
) -> Option<Vec<Ipv4Addr>> {
    let vip = &cluster.vip;
    let by_name = |path: String| {
        facts.files.content(&path).is_some_and(|text| {
            read_setting(text, "MASTER_HOST").unwrap_or("mfsmaster") == vip.name
        })
    };
    let configs = node.chunkservers().map(|server| server.files().config());
    if !configs.chain([moosefs_layout::METALOGGER_CFG.to_owned()]).any(by_name) {
        return None;
    }

    let addresses = resolve_in_hosts_file(facts.files.content(HOSTS)?, &vip.name);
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
    let failing_recipients = &master.facts.ha_agent.failing_alert_recipients;
    let unsent: Vec<String> = failing_recipients.iter().filter(is_configured).cloned().collect();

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

/// Reports world-readable files with secrets, and passwords in /etc/fstab.
pub fn check_secret_files(report: &ClusterReport, findings: &mut Findings) {
    for (view, local) in report.local_states() {
        let name = &view.name;
        let Some(definition) = report.inventory_node(view) else { continue };
        for path in &local.readable_secrets {
            let fix = format!(
                "`{}` on the node (`mfsctl doctor --fix` does it)",
                doctor::protect_file_command(definition, path)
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
