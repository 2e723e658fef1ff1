//! Rules about what only `doctor` asks.

use std::collections::BTreeMap;

use super::super::catalogue::{moosefs, node as on_node, pair};
use super::super::{CLUSTER, Found, Severity};
use super::DoctorContext;
use crate::fact::checkup::{self, Checkup};
use crate::inventory::layout::takeover::{MASTER_DROP_IN, MASTER_UNIT};
use crate::inventory::model::{Node, Role, VersionLine};
use crate::step::facts_of;

pub fn node(seen: &DoctorContext, node: &Node, checkup: &Checkup, found: &mut Found) {
    names(seen, node, checkup, found);
    for path in &checkup.readable {
        let fix = format!("`chmod o-rwx {path}` there; the secret in it is, or was, in use");
        found.tell(
            &on_node::SECRET_READABLE,
            &node.name,
            format!("everybody can read {path}"),
            "readable by its owner and group only",
            fix,
        );
    }
    if let Some(first) = checkup.torn.first() {
        let message = format!("{} finished changelogs end with an incomplete line, the first is {first}", checkup.torn.len());
        found.say(&pair::CHANGELOG_TORN, &node.name, message, "every finished changelog ends with a complete line");
    }
    let saved = seen.report.node(&node.name).and_then(|view| view.metalogger_copy.as_ref()?.saved_version);
    if let Some((id, path)) = checkup.gaps.iter().filter(|(id, _)| Some(*id) > saved).min() {
        let message = format!("{path} is damaged: changes before {id} are missing, and no later one can be restored from this copy");
        found.say(&moosefs::METALOGGER_BEHIND, &node.name, message, "every change since its full copy");
    }
    if node.is(Role::Master) {
        master(seen, node, checkup, found);
    }
}

fn names(seen: &DoctorContext, node: &Node, checkup: &Checkup, found: &mut Found) {
    let vip = &seen.cluster.vip;
    let wanted = format!("{} for the name {}", vip.address, vip.name);
    match checkup.vip_name {
        Some(address) if address == vip.address => found.ok(&node.name, format!("{} is {address}", vip.name), wanted),
        Some(address) => {
            let fix = seen.report.vip_half_moved(address).unwrap_or_else(|| on_node::VIP_NAME_WRONG.fix_on(&node.name));
            found.tell(&on_node::VIP_NAME_WRONG, &node.name, format!("{} is {address} there", vip.name), wanted, fix);
        }
        None => found.say(&on_node::VIP_NAME_WRONG, &node.name, format!("{} has no address there", vip.name), wanted),
    }
}

fn master(seen: &DoctorContext, node: &Node, checkup: &Checkup, found: &mut Found) {
    let name = &node.name;
    let Some(facts) = facts_of(seen.state, name) else { return };
    let unit = facts.units.get(MASTER_UNIT);
    for starter in &checkup.starters {
        let (kind, path) = starter.split_once(' ').unwrap_or(("", starter));
        // systemd passes over a SysV script whose name a unit of its own has (man systemd-sysv-generator).
        if kind == "rc" && path.ends_with("moosefs-master") && unit.exists() {
            continue;
        }
        let fix = match kind {
            "rc" => format!("`rm {path}` there"),
            _ => format!("remove the line with mfsmaster from {path}"),
        };
        found.tell(&pair::MASTER_AT_BOOT_OTHERWISE, name, format!("{path} starts mfsmaster"), "only the takeover starts mfsmaster", fix);
    }
    if unit.exists() {
        let guarded = facts.files.content(MASTER_DROP_IN).is_some_and(|text| text.contains("AssertPathIsMountPoint="));
        let fix = format!("run `mfsctl provision --limit {name} --only takeover`");
        if guarded {
            found.ok(name, "moosefs-master starts only where the volume is mounted", "an assertion in its unit");
        } else {
            let message = format!("moosefs-master has no assertion that {} is mounted", seen.cluster.mount_point);
            found.tell(&pair::MASTER_UNGUARDED, name, message, "AssertPathIsMountPoint in its drop-in", fix.clone());
        }
        // Where provision has nothing to write, a file of somebody else's counts more.
        let written = seen.drift.iter().any(|d| d.node == *name && d.stages.iter().any(|(stage, _)| stage == "takeover"));
        let other = "`systemctl cat moosefs-master` there shows which file overrides the takeover's: remove it, then run `systemctl \
                     daemon-reload`";
        in_force(name, checkup, if written || !guarded { &fix } else { other }, found);
    }
}

/// The unit of mfsmaster as systemd has it, all drop-ins read.
fn in_force(name: &str, checkup: &Checkup, fix: &str, found: &mut Found) {
    let value = |key: &str| checkup.master_unit.get(key).map_or("", String::as_str);
    if checkup.master_unit.is_empty() {
        return;
    }
    // With another type the PIDFile means nothing; systemd 219 (EL7) keeps the package's though a drop-in empties it.
    if value("Type") == "forking" {
        let message = format!("moosefs-master has Type=forking PIDFile={}", value("PIDFile"));
        found.tell(&pair::UNIT_PACKAGED, name, message, "Type=simple", fix);
        return;
    }
    // A value this program cannot read is none it can judge.
    let limit = |key: &str| checkup::span(value(key)).ok();
    let mut wrong = Vec::new();
    for (what, key) in [("start", "TimeoutStartUSec"), ("stop", "TimeoutStopUSec")] {
        if let Some(Some(seconds)) = limit(key) {
            wrong.push(format!("a {what} may take only {seconds:.0} s"));
        }
    }
    if !matches!(value("Restart"), "" | "no") {
        wrong.push(format!("Restart={}", value("Restart")));
    }
    let wanted = "no limit for a start or a stop, Restart=no";
    if wrong.is_empty() {
        found.ok(name, "moosefs-master's time limits match the takeover", wanted);
    } else {
        found.tell(&pair::UNIT_TIMEOUTS, name, format!("moosefs-master: {}", wrong.join(", ")), wanted, fix);
    }
}

/// What is about several nodes: MTU.
pub fn network(seen: &DoctorContext, found: &mut Found) {
    let well = seen.examined.iter().filter_map(|(name, e)| e.as_ref().ok().map(|c| (name.as_str(), c)));
    let mut by_mtu: BTreeMap<u32, Vec<&str>> = BTreeMap::new();
    for (name, checkup) in well.clone() {
        if let Some((_, mtu)) = &checkup.mtu {
            by_mtu.entry(*mtu).or_default().push(name);
        }
    }
    let wanted = "one MTU on the whole network";
    match by_mtu.len() {
        0 => {}
        1 => by_mtu.keys().for_each(|mtu| found.ok(CLUSTER, format!("every interface has an MTU of {mtu}"), wanted)),
        _ => {
            let told: Vec<String> = by_mtu.iter().map(|(mtu, names)| format!("{mtu}: {}", names.join(", "))).collect();
            let fix = "give all interfaces the same MTU (`ip link set dev INTERFACE mtu N`, and in the network configuration)";
            found.tell(&on_node::MTU_DIFFERS, CLUSTER, told.join("; "), wanted, fix);
            // TCP agrees on a size. Clients behind a tunnel, or in another network, have one of their own for good.
            let is_master = |name: &&str| seen.cluster.node(name).is_some_and(|node| node.is(Role::Master));
            if by_mtu.values().filter(|names| names.iter().any(is_master)).count() < 2 {
                found.milder(Severity::Notice);
            }
        }
    }
    for (name, checkup) in well {
        if let (Some((true, false)), Some((interface, mtu))) = (checkup.pings, &checkup.mtu) {
            let message = format!("small packets reach the other master, packets of {mtu} bytes do not");
            let fix = format!(
                "`ping -M do -s {} PEER` there; lower the MTU of {interface}, or configure the switch to allow that size",
                mtu.saturating_sub(28)
            );
            found.tell(&on_node::MTU_PATH, name, message, format!("packets of {mtu} bytes arrive unsplit"), fix);
        }
    }
}

/// What anybody who reaches a port can do: by MooseFS's design, and by the inventory.
pub fn exposed(seen: &DoctorContext, found: &mut Found) {
    let cluster = seen.cluster;
    let port = crate::fact::takeover::master_port(cluster);
    let wanted = "reached from the cluster's network only";
    let message = format!("port {port} of the master needs no password: everybody who reaches it can read and change the cluster");
    let fix = format!("allow port {port} only from the nodes of the inventory (firewall of both masters)");
    found.tell(&moosefs::PROTOCOL_OPEN, CLUSTER, message, wanted, fix);
    if cluster.moosefs.version == VersionLine::V4 {
        let port = cluster.moosefs.cgi_port;
        let message = format!("the web monitor on port {port} can change the cluster without a password");
        found.tell(&moosefs::GUI_OPEN, CLUSTER, message, wanted, format!("allow port {port} only from trusted addresses"));
    }
    if cluster.exports.iter().any(|e| e.path == "." && e.network == "*" && e.password.is_none()) {
        let message = "the trash (export `.`) is open to everybody without a password";
        found.say(&moosefs::META_EXPORT_OPEN, CLUSTER, message, "a network, and a password");
    }
}

/// What provision would still do.
pub fn drift(seen: &DoctorContext, found: &mut Found) {
    for drift in seen.drift {
        let name = &drift.node;
        if let Some(refusal) = &drift.refused {
            let wanted = "`mfsctl provision` accepts the node";
            found.tell(&on_node::PROVISION_REFUSES, name, &refusal.found, wanted, &refusal.fix);
        }
        if !drift.stages.is_empty() {
            let told: Vec<String> = drift.stages.iter().map(|(stage, actions)| format!("{stage}: {}", actions.join(", "))).collect();
            let stages: Vec<&str> = drift.stages.iter().map(|(stage, _)| stage.as_str()).collect();
            let command = format!("mfsctl provision --limit {name} --only {}", stages.join(","));
            let fix = format!("`{command} --dry-run --diff` shows the differences, `{command}` corrects them");
            found.tell(&on_node::DRIFT, name, format!("it differs from the inventory ({})", told.join("; ")), "nothing left to do", fix);
        }
    }
    if !seen.drift.is_empty() && seen.drift.iter().all(|drift| drift.stages.is_empty() && drift.refused.is_none()) {
        found.ok(CLUSTER, format!("all {} nodes are as the inventory says", seen.drift.len()), "nothing left to do");
    }
}
