//! Health rules for the facts that only `mfsctl doctor` collects. [`check_node`] covers a single
//! node, and the other public functions cover the cluster.

use std::collections::BTreeMap;

use super::super::catalogue::{moosefs, node as node_findings, pair};
use super::super::{CLUSTER, Findings, Severity};
use super::DoctorContext;
use crate::fact::checkup::{self, CheckupFacts};
use crate::inventory::layout::high_availability::{MASTER_DROP_IN, MASTER_UNIT};
use crate::inventory::model::{Node, NodeRole};
use crate::plural::{format_all, format_count};
use crate::step::facts_of;

/// Checks one node's checkup: world-readable secrets, damaged changelogs, the virtual IP's name
/// and, on a master, how mfsmaster is started.
pub fn check_node(
    context: &DoctorContext,
    node: &Node,
    checkup: &CheckupFacts,
    findings: &mut Findings,
) {
    check_vip_name(context, node, checkup, findings);
    for path in &checkup.world_readable_secrets {
        let fix = format!("`chmod o-rwx {path}` on the node; the secret in it is, or was, in use");
        findings.add_with_fix(
            &node_findings::SECRET_READABLE,
            &node.name,
            format!("{path} is world-readable"),
            "readable by its owner and group only",
            fix,
        );
    }

    if let Some(first) = checkup.torn_changelogs.first() {
        let message = format!(
            "{} with an incomplete line, the first is {first}",
            format_count(checkup.torn_changelogs.len(), "finished changelog ends")
        );
        let expected = "every finished changelog ends with a complete line";
        if checkup.torn_changelogs.iter().all(|path| path.contains("/changelog_ml.")) {
            let fix = "check the free space on the node, then run `systemctl restart \
                       moosefs-metalogger`, which removes the incomplete line and downloads the \
                       metadata again";
            findings.add_with_fix(&pair::CHANGELOG_TORN, &node.name, message, expected, fix);
        } else {
            findings.add(&pair::CHANGELOG_TORN, &node.name, message, expected);
        }
    }

    let saved = context
        .report
        .node(&node.name)
        .and_then(|view| view.metalogger_copy.as_ref()?.saved_version);
    if let Some((id, path)) = checkup.gaps.iter().filter(|(id, _)| Some(*id) > saved).min() {
        let message = format!(
            "{path} is damaged: changes before {id} are missing, and no later one can be restored \
             from this copy"
        );
        findings.add(
            &moosefs::METALOGGER_BEHIND,
            &node.name,
            message,
            "every change since its full copy",
        );
    }

    if node.has_role(NodeRole::Master) {
        check_master_startup(context, node, checkup, findings);
    }
}

/// Checks that the node resolves the virtual IP's name to the inventory's address.
fn check_vip_name(
    context: &DoctorContext,
    node: &Node,
    checkup: &CheckupFacts,
    findings: &mut Findings,
) {
    let vip = &context.cluster.vip;
    let expected = format!("{} for the name {}", vip.address, vip.name);
    match checkup.resolved_vip {
        Some(address) if address == vip.address => {
            findings.add_ok(&node.name, format!("{} is {address}", vip.name), expected)
        }
        Some(address) => {
            let fix = context
                .report
                .unfinished_vip_change_fix(address)
                .unwrap_or_else(|| node_findings::VIP_NAME_WRONG.fix_for_node(&node.name));
            findings.add_with_fix(
                &node_findings::VIP_NAME_WRONG,
                &node.name,
                format!("{} resolves to {address}", vip.name),
                expected,
                fix,
            );
        }
        None => findings.add(
            &node_findings::VIP_NAME_WRONG,
            &node.name,
            format!("{} does not resolve", vip.name),
            expected,
        ),
    }
}

/// Checks that nothing but the HA agent starts mfsmaster, and that its unit asserts the mounted
/// volume and has the right settings.
fn check_master_startup(
    context: &DoctorContext,
    node: &Node,
    checkup: &CheckupFacts,
    findings: &mut Findings,
) {
    let name = &node.name;
    let Some(facts) = facts_of(context.state, name) else { return };
    let unit = facts.units.get(MASTER_UNIT);
    for starter in &checkup.other_starters {
        let (kind, path) = starter.split_once(' ').unwrap_or(("", starter));
        // systemd ignores a SysV script if a native unit has the same name (man
        // systemd-sysv-generator).
        if kind == "rc" && path.ends_with("moosefs-master") && unit.exists() {
            continue;
        }

        let fix = match kind {
            "rc" => format!("`rm {path}` on the node"),
            _ => format!("remove the line with mfsmaster from {path}"),
        };
        findings.add_with_fix(
            &pair::MASTER_AT_BOOT_OTHERWISE,
            name,
            format!("{path} starts mfsmaster"),
            "only the HA agent starts mfsmaster",
            fix,
        );
    }

    if unit.exists() {
        let guarded = facts
            .files
            .content(MASTER_DROP_IN)
            .is_some_and(|text| text.contains("AssertPathIsMountPoint="));
        let fix = format!("run `mfsctl provision --limit {name} --only takeover`");
        if guarded {
            findings.add_ok(
                name,
                "moosefs-master starts only where the volume is mounted",
                "an assertion in its unit",
            );
        } else {
            let message = format!(
                "moosefs-master has no assertion that {} is mounted",
                context.cluster.mount_point
            );
            findings.add_with_fix(
                &pair::MASTER_UNGUARDED,
                name,
                message,
                "AssertPathIsMountPoint in its drop-in",
                fix.clone(),
            );
        }

        // If `provision` has nothing to write, a third-party file must be overriding the drop-in.
        let provision_rewrites = context
            .drift
            .iter()
            .any(|d| d.node == *name && d.stages.iter().any(|(stage, _)| stage == "takeover"));
        let override_fix = "`systemctl cat moosefs-master` on the node shows which file overrides \
                            mfsctl's drop-in: remove that file, then run `systemctl daemon-reload`";
        check_effective_master_unit(
            name,
            checkup,
            if provision_rewrites || !guarded { &fix } else { override_fix },
            findings,
        );
    }
}

/// Checks the type, timeouts and restart policy of mfsmaster's unit as systemd has loaded it, with
/// all drop-ins applied.
fn check_effective_master_unit(
    name: &str,
    checkup: &CheckupFacts,
    fix: &str,
    findings: &mut Findings,
) {
    let value = |key: &str| checkup.master_unit.get(key).map_or("", String::as_str);
    if checkup.master_unit.is_empty() {
        return;
    }

    // PIDFile has no effect with any other type. systemd 219 (EL7) keeps the package's value even
    // though a drop-in clears it.
    if value("Type") == "forking" {
        let message = format!("moosefs-master has Type=forking PIDFile={}", value("PIDFile"));
        findings.add_with_fix(&pair::UNIT_PACKAGED, name, message, "Type=simple", fix);
        return;
    }

    // A value that cannot be parsed is not reported.
    let limit = |key: &str| checkup::parse_systemd_timespan(value(key)).ok();
    let mut problems = Vec::new();
    for (what, key) in [("start", "TimeoutStartUSec"), ("stop", "TimeoutStopUSec")] {
        if let Some(Some(seconds)) = limit(key) {
            problems.push(format!("the {what} timeout is {seconds:.0} s"));
        }
    }
    if !matches!(value("Restart"), "" | "no") {
        problems.push(format!("Restart={}", value("Restart")));
    }

    let expected = "no start or stop timeout, Restart=no";
    if problems.is_empty() {
        findings.add_ok(
            name,
            "moosefs-master's timeouts are suitable for automatic failover",
            expected,
        );
    } else {
        findings.add_with_fix(
            &pair::UNIT_TIMEOUTS,
            name,
            format!("moosefs-master: {}", problems.join(", ")),
            expected,
            fix,
        );
    }
}

/// Checks that all nodes use the same MTU, and that packets of that size pass between the masters.
pub fn check_mtu(context: &DoctorContext, findings: &mut Findings) {
    let checkups =
        context.checkups.iter().filter_map(|(name, e)| e.as_ref().ok().map(|c| (name.as_str(), c)));
    let mut by_mtu: BTreeMap<u32, Vec<&str>> = BTreeMap::new();
    for (name, checkup) in checkups.clone() {
        if let Some((_, mtu)) = &checkup.mtu {
            by_mtu.entry(*mtu).or_default().push(name);
        }
    }

    let expected = "one MTU on the whole network";
    match by_mtu.len() {
        0 => {}
        1 => by_mtu.keys().for_each(|mtu| {
            findings.add_ok(CLUSTER, format!("every interface has an MTU of {mtu}"), expected)
        }),
        _ => {
            let groups: Vec<String> =
                by_mtu.iter().map(|(mtu, names)| format!("{mtu}: {}", names.join(", "))).collect();
            let fix = "give all interfaces the same MTU (`ip link set dev INTERFACE mtu N`, and in \
                       the network configuration)";
            findings.add_with_fix(
                &node_findings::MTU_DIFFERS,
                CLUSTER,
                groups.join("; "),
                expected,
                fix,
            );

            // TCP negotiates the segment size, and clients behind a tunnel or in another network
            // permanently have another MTU. So it is only a warning if the masters differ.
            let is_master = |name: &&str| {
                context.cluster.node(name).is_some_and(|node| node.has_role(NodeRole::Master))
            };
            if by_mtu.values().filter(|names| names.iter().any(is_master)).count() < 2 {
                findings.cap_last_severity(Severity::Notice);
            }
        }
    }

    for (name, checkup) in checkups {
        if let (Some((true, false)), Some((interface, mtu))) = (checkup.pings, &checkup.mtu) {
            let message =
                format!("small packets reach the other master, packets of {mtu} bytes do not");
            let fix = format!(
                "`ping -M do -s {} PEER` on the node; lower the MTU of {interface}, or configure \
                 the switch to allow that size",
                mtu.saturating_sub(28)
            );
            findings.add_with_fix(
                &node_findings::MTU_PATH,
                name,
                message,
                format!("packets of {mtu} bytes arrive unfragmented"),
                fix,
            );
        }
    }
}

/// Reports the nodes that `mfsctl provision` would change or refuse.
pub fn check_inventory_drift(context: &DoctorContext, findings: &mut Findings) {
    for drift in context.drift {
        let name = &drift.node;
        if let Some(refusal) = &drift.refusal {
            let expected = "`mfsctl provision` accepts the node";
            findings.add_with_fix(
                &node_findings::PROVISION_REFUSES,
                name,
                &refusal.found,
                expected,
                &refusal.fix,
            );
        }

        if !drift.stages.is_empty() {
            let changes: Vec<String> = drift
                .stages
                .iter()
                .map(|(stage, actions)| format!("{stage}: {}", actions.join(", ")))
                .collect();
            let stages: Vec<&str> = drift.stages.iter().map(|(stage, _)| stage.as_str()).collect();
            let command = format!("mfsctl provision --limit {name} --only {}", stages.join(","));
            let fix = format!(
                "`{command} --dry-run --diff` shows the differences, `{command}` corrects them"
            );
            findings.add_with_fix(
                &node_findings::DRIFT,
                name,
                format!("differs from the inventory ({})", changes.join("; ")),
                "nothing left to do",
                fix,
            );
        }
    }

    if !context.drift.is_empty()
        && context.drift.iter().all(|drift| drift.stages.is_empty() && drift.refusal.is_none())
    {
        findings.add_ok(
            CLUSTER,
            format!("{} the inventory", format_all(context.drift.len(), "node matches")),
            "nothing left to do",
        );
    }
}
