//! Health rules for the master pair: DRBD's state, and that exactly one master has the Primary
//! role, the mounted volume, the virtual IP and a running mfsmaster. Each public `check_` function
//! is a rule, starting with [`check_vip_holder`].

use super::super::catalogue::{FindingDefinition, pair};
use super::super::{CLUSTER, ClusterReport, Findings, NodeView, Severity, drbd, quorum_wait};
use super::failover::{join_node_names, outage_recovery_fix, reachable_masters};
use super::versions::describe_incompatible_drbd_modules;
use crate::fact::drbd_status::{
    DrbdConnectionState, DrbdDataState, DrbdResource, DrbdResourceRole, IoSuspendReason,
    ResyncPauseReason,
};
use crate::fact::ha_agent::stale_configured_address;
use crate::inventory::model::NodeRole;

/// Returns whether a master could not be surveyed.
fn is_any_master_unreachable(report: &ClusterReport) -> bool {
    report.with_role(NodeRole::Master).any(|n| !n.reachable)
}

/// Returns the virtual IP on this master in the form that `ip address` takes, such as
/// `172.16.0.47/24 dev eth0`, or `None` if the master does not have it.
fn vip_ip_command_args(report: &ClusterReport, node: &NodeView) -> Option<String> {
    let vip = node.facts.network.addresses.iter().find(|a| a.address == report.vip)?;
    Some(format!("{}/{} dev {}", vip.address, vip.prefix, vip.interface))
}

/// Reports if no master or both masters hold the virtual IP.
pub fn check_vip_holder(report: &ClusterReport, findings: &mut Findings) {
    if reachable_masters(report).all(|n| n.vip_present.is_none()) {
        return;
    }
    let holders: Vec<&NodeView> =
        reachable_masters(report).filter(|n| n.vip_present == Some(true)).collect();
    let expected = "exactly one holder";
    if let Some(fix) = report.pending_vip_change_fix() {
        findings.add_with_fix(
            &pair::VIP_NOWHERE,
            CLUSTER,
            format!("no master has the virtual IP {} yet", report.vip),
            expected,
            fix,
        );
        // The master is still reachable at the previous address.
        return findings.cap_last_severity(Severity::Warning);
    }

    match holders.as_slice() {
        [holder] => {
            findings.add_ok(&holder.name, format!("holds the virtual IP {}", report.vip), expected)
        }
        [] if is_any_master_unreachable(report) => findings.add(
            &pair::VIP_UNSEEN,
            CLUSTER,
            format!("no reachable master holds {}", report.vip),
            expected,
        ),
        [] => {
            let fix = outage_recovery_fix(report)
                .unwrap_or_else(|| pair::VIP_NOWHERE.fix_for_node(CLUSTER));
            findings.add_with_fix(
                &pair::VIP_NOWHERE,
                CLUSTER,
                format!("no master holds the virtual IP {}", report.vip),
                expected,
                fix,
            );
        }
        many => {
            let fix = two_vip_holders_fix(report, many);
            findings.add_with_fix(
                &pair::VIP_TWO,
                CLUSTER,
                format!("{} both hold the virtual IP {}", join_node_names(many), report.vip),
                expected,
                fix,
            );
        }
    }
}

/// Returns the advice for two holders of the virtual IP. If only one of them is Primary, it names
/// the command that removes the address from the other.
fn two_vip_holders_fix(report: &ClusterReport, holders: &[&NodeView]) -> String {
    let has_primary = holders.iter().any(|node| node.is_primary() == Some(true));
    let secondary = holders.iter().find(|node| node.is_primary() == Some(false));

    if has_primary
        && let Some(node) = secondary
        && let Some(address_args) = vip_ip_command_args(report, node)
    {
        let name = &node.name;
        return format!(
            "{name} does not serve: run `mfsctl exec {name} -- ip address del {address_args}`"
        );
    }
    "find out which master is serving, and remove the address from the other one".to_owned()
}

/// Returns the advice for two Primaries, depending on how many of them hold the virtual IP.
pub fn two_primaries_fix(vip_holders: usize) -> &'static str {
    if vip_holders == 1 { DEMOTE_WITHOUT_VIP_FIX } else { COMPARE_SIDES_FIRST_FIX }
}

const COMPARE_SIDES_FIRST_FIX: &str = "the virtual IP does not indicate which master to stop: run \
                                       `mfsctl split-brain show` first to see which side to keep; \
                                       then immediately, on the other master: `mfs-ha hold 3600 \
                                       two-masters`, then `mfs-ha demote`";
const DEMOTE_WITHOUT_VIP_FIX: &str = "immediately, on the master without the virtual IP: `mfs-ha \
                                      hold 3600 two-masters`, then `mfs-ha demote` (without the \
                                      pause, the HA agent restarts mfsmaster); then run `mfsctl \
                                      split-brain show`";

/// Reports if no master or both masters are DRBD Primary.
pub fn check_single_primary(report: &ClusterReport, findings: &mut Findings) {
    if reachable_masters(report).all(|n| n.drbd.is_none()) {
        return;
    }

    let primaries: Vec<&NodeView> =
        reachable_masters(report).filter(|n| n.is_primary() == Some(true)).collect();
    let sees_primary_peer = |node: &NodeView| {
        node.drbd.as_ref().is_some_and(|drbd| drbd.peer_role == DrbdResourceRole::Primary)
    };
    let may_have_unseen_primary =
        is_any_master_unreachable(report) || reachable_masters(report).any(sees_primary_peer);

    let expected = "exactly one Primary";
    match primaries.as_slice() {
        [primary] => findings.add_ok(
            &primary.name,
            format!("is the only Primary of {}", report.resource),
            expected,
        ),
        [] if may_have_unseen_primary => findings.add(
            &pair::DRBD_PRIMARY_UNSEEN,
            CLUSTER,
            format!("no reachable master is Primary of {}", report.resource),
            expected,
        ),
        [] => {
            let message = format!(
                "neither master is Primary of {}: nothing serves metadata",
                report.resource
            );
            let fix = outage_recovery_fix(report)
                .unwrap_or_else(|| pair::DRBD_NO_PRIMARY.fix_for_node(CLUSTER));
            findings.add_with_fix(&pair::DRBD_NO_PRIMARY, CLUSTER, message, expected, fix);
        }
        many => findings.add_with_fix(
            &pair::DRBD_TWO_PRIMARIES,
            CLUSTER,
            format!("{} are both Primary of {}", join_node_names(many), report.resource),
            expected,
            two_primaries_fix(many.iter().filter(|n| n.vip_present == Some(true)).count()),
        ),
    }
}

/// Reports masters on which DRBD is down or not fully connected, with the cause if the kernel log
/// or the facts reveal it.
pub fn check_drbd_connection(report: &ClusterReport, findings: &mut Findings) {
    for node in reachable_masters(report) {
        match &node.drbd {
            Some(drbd) => add_connection_finding(report, node, drbd, findings),
            None => check_missing_drbd_state(report, node, findings),
        }
    }
}

/// Reports a master for which DRBD shows no state, unless its other facts are unknown too.
fn check_missing_drbd_state(report: &ClusterReport, node: &NodeView, findings: &mut Findings) {
    if node.volume_mounted == Some(true) {
        let message = "the volume is mounted, but DRBD does not report its state";
        findings.add(&pair::DRBD_CHANGING, &node.name, message, "Connected");
    } else if node.vip_present.is_some() || node.volume_mounted.is_some() {
        let fix = drbd::drbd_finding_fix(&pair::DRBD_DOWN, report, node);
        findings.add_with_fix(
            &pair::DRBD_DOWN,
            &node.name,
            format!("DRBD resource {} is not up", report.resource),
            "Connected",
            fix,
        );
    }
}

/// Returns whether a master's DRBD has stopped trying to connect.
fn is_standalone(node: &NodeView) -> bool {
    node.drbd.as_ref().is_some_and(|drbd| drbd.connection == DrbdConnectionState::StandAlone)
}

/// Adds the finding for the connection state of one master's DRBD resource.
fn add_connection_finding(
    report: &ClusterReport,
    node: &NodeView,
    drbd: &DrbdResource,
    findings: &mut Findings,
) {
    let state = drbd::format_connection_state(drbd);
    let explanation = drbd::explain_connection_state(&drbd.connection);
    let mut message = format!("DRBD is {state}: {}", explanation.meaning);

    if is_standalone(node)
        && let Some(inventory_node) = report.inventory_node(node)
        && let Some(lost) = stale_configured_address(inventory_node, &node.facts)
    {
        message += &format!("; it still uses the address {lost}, which this machine no longer has");
        let fix = "run `mfsctl provision`: it configures DRBD and the HA agent with the new \
                   addresses";
        findings.add_with_fix(&pair::DRBD_STANDALONE, &node.name, message, "Connected", fix);
        return;
    }

    // Only the side that refuses logs the reason. The other side may give up without a message.
    let any_kernel_message = reachable_masters(report)
        .find_map(|n| n.drbd_log.as_deref())
        .filter(|_| is_standalone(node));
    let both_standalone = reachable_masters(report).filter(|node| is_standalone(node)).count() > 1;
    let refusal = diagnose_refused_connection(
        drbd,
        node.drbd_log.as_deref().or(any_kernel_message),
        both_standalone,
        describe_incompatible_drbd_modules(report, false).is_some(),
    );

    if drbd.connection == DrbdConnectionState::WFConnection
        && refusal.is_none()
        && let Some(peer) = reachable_masters(report).find(|peer| is_standalone(peer))
    {
        // DRBD 9 leaves one side waiting where the other one refuses it.
        let message = format!("DRBD is {state}: {} does not connect to it", peer.name);
        let fix = format!("see the finding about {}", peer.name);
        findings.add_with_fix(&pair::DRBD_WAITING, &node.name, message, "Connected", fix);
        return;
    }

    let definition = refusal.or(explanation.definition);
    if both_standalone && definition == Some(&pair::SPLIT_BRAIN) {
        message += "; both masters are StandAlone: this may be a split brain";
    }
    if drbd.out_of_sync_kib > 0 && explanation.severity > Severity::Ok {
        message += &format!("; {} KiB differ", drbd.out_of_sync_kib);
    }
    if !drbd.connection.is_connected()
        && let Some(log) = &node.drbd_log
    {
        message += &format!("; last kernel message: {log}");
    }

    match definition {
        None if drbd.paused_by == Some(ResyncPauseReason::User) => {
            let fix = drbd::drbd_finding_fix(&pair::DRBD_SYNC_PAUSED, report, node);
            message += "; but the next resync would be paused";
            findings.add_with_fix(&pair::DRBD_SYNC_PAUSED, &node.name, message, "Connected", fix);
            findings.cap_last_severity(Severity::Notice);
        }
        None => findings.add_ok(&node.name, message, "Connected"),
        Some(definition) => {
            let fix = drbd::drbd_finding_fix(definition, report, node);
            findings.add_with_fix(definition, &node.name, message, "Connected", fix);
        }
    }
}

/// Returns the finding that explains a refused DRBD connection, based on the kernel's last message.
/// Returns `None` if DRBD is connected or the cause is unknown.
///
/// The message also counts while DRBD waits for its peer, because the HA agent reconnects after a
/// refusal. If both sides are StandAlone and there is no message, it assumes a split brain.
fn diagnose_refused_connection(
    drbd: &DrbdResource,
    log: Option<&str>,
    both_standalone: bool,
    modules_incompatible: bool,
) -> Option<&'static FindingDefinition> {
    if drbd.connection.is_connected() {
        return None;
    }
    let log_contains =
        |patterns: &[&str]| log.is_some_and(|log| patterns.iter().any(|w| log.contains(w)));
    if log_contains(&["Authentication of peer failed", "cram-hmac", "expected AuthChallenge"]) {
        Some(&pair::DRBD_SECRET_DIFFERS)
    } else if modules_incompatible || log_contains(&["incompatible DRBD"]) {
        Some(&pair::DRBD_VERSIONS_REFUSE)
    } else if log_contains(&["size is too small"]) {
        Some(&pair::DRBD_PEER_TOO_SMALL)
    } else if log_contains(&["nrelated data"]) {
        Some(&pair::DRBD_UNRELATED)
    } else if (both_standalone && log.is_none()) || log_contains(&["Split-Brain detected"]) {
        Some(&pair::SPLIT_BRAIN)
    } else {
        None
    }
}

/// Reports masters whose DRBD disk is not UpToDate, and blocks that a verification found to differ.
pub fn check_drbd_disk(report: &ClusterReport, findings: &mut Findings) {
    for node in reachable_masters(report) {
        let Some(drbd) = &node.drbd else { continue };
        let mut explanation = drbd::explain_disk_state(&drbd.disk);
        let is_behind = matches!(drbd.disk, DrbdDataState::Inconsistent | DrbdDataState::Outdated);
        let is_syncing = drbd::explain_connection_state(&drbd.connection).definition
            == Some(&pair::DRBD_SYNCING);
        if is_behind && is_syncing {
            explanation.severity = Severity::Warning;
        }

        let message = format!("its copy is {}: {}", drbd.disk, explanation.meaning);
        match explanation.definition {
            None => findings.add_ok(&node.name, message, "UpToDate"),
            Some(definition) => {
                let fix = drbd::drbd_finding_fix(definition, report, node);
                findings.add_with_fix(definition, &node.name, message, "UpToDate", fix);
                findings.cap_last_severity(explanation.severity);
            }
        }

        // The remedy drops the connection, which would abort a verification that is still running.
        if drbd.connection == DrbdConnectionState::Connected
            && drbd.is_in_sync()
            && let Some(problem) = jobs::problems::check_volume_copies(drbd.out_of_sync_kib)
        {
            findings.add_with_fix(
                &pair::DRBD_VERIFY_DIFFERS,
                &node.name,
                problem.message,
                "0 KiB",
                drbd::drbd_finding_fix(&pair::DRBD_VERIFY_DIFFERS, report, node),
            );
        }
    }
}

/// Reports masters on which I/O on the metadata volume is suspended or fails, or DRBD has no
/// quorum.
pub fn check_drbd_io(report: &ClusterReport, findings: &mut Findings) {
    for node in reachable_masters(report) {
        let Some(drbd) = &node.drbd else { continue };
        if drbd.is_waiting_for_quorum() {
            quorum_wait::add_quorum_wait_finding(findings, &node.name);
            continue;
        }

        let expected = "I/O running, quorum held";
        let (problem, fix) = match (drbd.frozen_by, drbd.suspended, drbd.quorum) {
            (Some(IoSuspendReason::Forced), ..) => (
                "fails: this node was made Secondary by force while the volume was in use",
                "run `mfs-ha demote` on the node: DRBD works again when nothing has the volume \
                 open"
                    .to_owned(),
            ),
            (Some(IoSuspendReason::User), ..) => (
                "is frozen: somebody suspended it",
                format!("run `drbdadm resume-io {}` on the node", report.resource),
            ),
            (Some(IoSuspendReason::NoData), ..) => (
                "is frozen: neither side has data that can be used",
                drbd::drbd_finding_fix(&pair::DRBD_DISKLESS, report, node),
            ),
            (Some(IoSuspendReason::Quorum), ..) => {
                ("is frozen: DRBD has no quorum here", pair::DRBD_NO_QUORUM.fix.to_owned())
            }
            (None, true, _) => (
                "is frozen: the peer is lost and this node is not allowed to continue alone",
                pair::DRBD_FROZEN.fix.to_owned(),
            ),
            (None, false, Some(false)) => {
                findings.add(
                    &pair::DRBD_NO_QUORUM,
                    &node.name,
                    "DRBD has no quorum here",
                    expected,
                );
                continue;
            }
            (None, false, _) => {
                findings.add_ok(&node.name, "I/O runs", expected);
                continue;
            }
        };

        findings.add_with_fix(
            &pair::DRBD_FROZEN,
            &node.name,
            format!("I/O on the metadata volume {problem}"),
            expected,
            fix,
        );
    }
}

/// Reports a Primary that has not mounted the metadata volume, and a mount on a master that is not
/// Primary.
pub fn check_volume_mounted_on_primary(report: &ClusterReport, findings: &mut Findings) {
    for node in reachable_masters(report) {
        let (Some(mounted), Some(primary)) = (node.volume_mounted, node.is_primary()) else {
            continue;
        };
        let mount_point = &report.mount_point;
        let expected = "mounted on the Primary, and only there";
        match (mounted, primary) {
            (true, true) => {
                findings.add_ok(&node.name, format!("{mount_point} is mounted"), expected)
            }
            (false, false) => {
                findings.add_ok(&node.name, format!("{mount_point} is not mounted"), expected)
            }
            (true, false) => findings.add_with_fix(
                &pair::MOUNTED_NOT_PRIMARY,
                &node.name,
                format!("{mount_point} is mounted, but this node is not Primary"),
                expected,
                format!(
                    "the mounted file system is not the replicated volume: check it (`findmnt \
                     {mount_point}`), then run `umount {mount_point}` on the node"
                ),
            ),
            (false, true) => {
                let message = format!("this node is Primary, but {mount_point} is not mounted");
                findings.add(&pair::PRIMARY_NOT_MOUNTED, &node.name, message, expected)
            }
        }
    }
}

/// Reports a master that holds the virtual IP but is not Primary.
pub fn check_vip_on_primary(report: &ClusterReport, findings: &mut Findings) {
    for node in reachable_masters(report).filter(|n| n.vip_present == Some(true)) {
        let expected = "the virtual IP on the Primary";
        match node.is_primary() {
            Some(true) => findings.add_ok(
                &node.name,
                "virtual IP and metadata are on the same node",
                expected,
            ),
            Some(false) => {
                let message = format!(
                    "holds {}, but is not Primary: clients connect to the wrong node",
                    report.vip
                );
                let fix = match vip_ip_command_args(report, node) {
                    Some(address_args) => {
                        format!(
                            "if no failover is in progress (`mfsctl ha status`), run `ip address \
                             del {address_args}` on the node"
                        )
                    }
                    None => {
                        "see `mfsctl logs masters --unit ha`: a failover is in progress or has \
                         failed"
                            .to_owned()
                    }
                };
                findings.add_with_fix(
                    &pair::VIP_NOT_ON_PRIMARY,
                    &node.name,
                    message,
                    expected,
                    fix,
                );
            }
            None => {}
        }
    }
}

/// Reports a holder of the virtual IP without mfsmaster, and a Primary with mfsmaster but without
/// the virtual IP.
pub fn check_vip_with_running_master(report: &ClusterReport, findings: &mut Findings) {
    for node in reachable_masters(report) {
        let (Some(vip), Some(running), Some(primary)) =
            (node.vip_present, node.master_running, node.is_primary())
        else {
            continue;
        };

        let expected = "the virtual IP where the master runs";
        match (vip, running) {
            (true, false) => {
                let message = format!("holds {}, but no MooseFS master runs here", report.vip);
                findings.add(&pair::VIP_WITHOUT_MASTER, &node.name, message, expected);
            }
            (false, true) if primary => {
                let message = format!(
                    "the MooseFS master runs here on the Primary, but {} is not here",
                    report.vip
                );
                match report.pending_vip_change_fix() {
                    Some(fix) => {
                        findings.add_with_fix(
                            &pair::MASTER_WITHOUT_VIP,
                            &node.name,
                            message,
                            expected,
                            fix,
                        );
                        findings.cap_last_severity(Severity::Warning);
                    }
                    None => findings.add(&pair::MASTER_WITHOUT_VIP, &node.name, message, expected),
                }
            }
            _ => {
                findings.add_ok(&node.name, "virtual IP and master are on the same node", expected)
            }
        }
    }
}

/// Reports a Primary without mfsmaster, and an mfsmaster on a master that is not Primary.
pub fn check_master_runs_on_primary(report: &ClusterReport, findings: &mut Findings) {
    for node in reachable_masters(report) {
        let (Some(running), Some(primary)) = (node.master_running, node.is_primary()) else {
            continue;
        };
        let expected = "running on the Primary, and only there";
        match (running, primary) {
            (true, true) => findings.add_ok(&node.name, "the MooseFS master runs", expected),
            (false, false) => {
                findings.add_ok(&node.name, "the MooseFS master does not run", expected)
            }
            (true, false) => {
                let message = "a MooseFS master runs here, but the metadata volume is not mounted: \
                               it serves the wrong metadata, and metaloggers that connect to it \
                               delete their copies";
                findings.add(&pair::MASTER_ON_STANDBY, &node.name, message, expected)
            }
            (false, true) => findings.add(
                &pair::MASTER_NOT_RUNNING,
                &node.name,
                "this node is Primary, but the MooseFS master does not run",
                expected,
            ),
        }
    }
}

/// Reports masters whose moosefs-master unit is enabled at boot. Only the HA agent may start it.
pub fn check_master_not_enabled_at_boot(report: &ClusterReport, findings: &mut Findings) {
    for node in reachable_masters(report) {
        let expected = "not enabled at boot";
        match node.master_enabled {
            Some(true) => {
                let message = "moosefs-master starts automatically at boot, even if the metadata \
                               volume is not mounted";
                findings.add(&pair::MASTER_AT_BOOT, &node.name, message, expected)
            }
            Some(false) => findings.add_ok(&node.name, "moosefs-master is not enabled", expected),
            None => {}
        }
    }
}

#[cfg(test)]
mod tests {
    //! Tests the findings of `mfsctl status` for DRBD 9: in every state that 9.1 to 9.3 can report,
    //! and in the states recorded in the lab.

    use serde_json::{Value, json};

    use super::*;
    use crate::fact::drbd_status::{self, DrbdResource};
    use crate::health::testing::{drbd_resource, healthy_report};
    use crate::health::{Finding, evaluate_health};

    const DRBD_RULES: [&str; 3] = ["drbd-connection", "drbd-disk", "drbd-io"];

    /// Returns the problems that the DRBD rules find on a node.
    fn drbd_problems(report: &ClusterReport, node: &str) -> Vec<Finding> {
        evaluate_health(report)
            .into_iter()
            .filter(|f| f.subject == node && DRBD_RULES.contains(&f.rule) && f.id.is_some())
            .collect()
    }

    /// Returns the status of a healthy DRBD 9 Primary with some values changed. `changes` is a list
    /// of `key=value` with the keys of `drbdsetup status --json`.
    fn drbd9_resource(changes: &str) -> DrbdResource {
        let mut text = json!([{
            "name": "mfs",
            "role": "Primary",
            "suspended": false,
            "suspended-user": false,
            "suspended-no-data": false,
            "suspended-fencing": false,
            "suspended-quorum": false,
            "force-io-failures": false,
            "devices": [{ "volume": 0, "minor": 0, "disk-state": "UpToDate", "quorum": true }],
            "connections": [{
                "name": "node2",
                "connection-state": "Connected",
                "peer-role": "Secondary",
                "peer_devices": [{
                    "volume": 0,
                    "replication-state": "Established",
                    "peer-disk-state": "UpToDate",
                    "resync-suspended": "no",
                    "out-of-sync": 0,
                    "percent-resync-done": 50.0,
                }],
            }],
        }]);

        for (key, value) in changes.split_whitespace().map(|change| change.split_once('=').unwrap())
        {
            let places = ["", "/devices/0", "/connections/0", "/connections/0/peer_devices/0"]
                .map(|place| format!("/0{place}/{key}"));
            let place = places.iter().find(|place| text.pointer(place).is_some()).unwrap();
            *text.pointer_mut(place).unwrap() =
                serde_json::from_str::<Value>(value).unwrap_or_else(|_| json!(value));
        }

        let text = format!("{text:#}").replace("\"-inf\"", "-inf").replace("\"-nan\"", "-nan");
        drbd_status::parse_drbd_status("version: 9.3.3 (api:2/proto:118-124)\n", &text)
            .unwrap()
            .resources
            .remove(0)
    }

    /// Test cases: the changed values, the words that replace `*` in them one at a time, the
    /// expected finding, and a part of its message or fix.
    const STATES: &[(&str, &str, &str, &str)] = &[
        ("connection-state=*", "Connected", "", ""),
        (
            "connection-state=* replication-state=Off",
            "StandAlone",
            "critical drbd-standalone",
            "not trying to connect",
        ),
        (
            "connection-state=* replication-state=Off",
            "Connecting",
            "warning drbd-waiting",
            "waiting for the peer",
        ),
        (
            "connection-state=* replication-state=Off",
            "Disconnecting Unconnected Timeout BrokenPipe NetworkFailure ProtocolError TearDown \
             Connected",
            "warning drbd-changing",
            "being closed or opened",
        ),
        ("replication-state=*", "Established VerifyS VerifyT", "", ""),
        (
            "replication-state=*",
            "StartingSyncS StartingSyncT WFBitMapS WFBitMapT WFSyncUUID",
            "warning drbd-syncing",
            "about to start",
        ),
        (
            "replication-state=*",
            "SyncSource",
            "warning drbd-syncing",
            "50.0 % done: this node sends",
        ),
        (
            "replication-state=*",
            "SyncTarget",
            "warning drbd-syncing",
            "50.0 % done: this node receives",
        ),
        (
            "replication-state=SyncSource percent-resync-done=*",
            "1.7e15 -inf -nan",
            "warning drbd-syncing",
            ", 0.0 % done",
        ),
        ("replication-state=*", "Ahead Behind", "warning drbd-congested", "falls behind"),
        (
            "replication-state=*",
            "PausedSyncS PausedSyncT",
            "warning drbd-sync-paused",
            "a resync is paused",
        ),
        (
            "replication-state=PausedSyncS resync-suspended=*",
            "user user,peer user,dependency user,max-parallel user,peer,dependency,max-parallel",
            "warning drbd-sync-paused",
            "`drbdadm resume-sync mfs`",
        ),
        (
            "replication-state=PausedSyncS resync-suspended=*",
            "peer",
            "warning drbd-sync-paused",
            "the other master paused the resync",
        ),
        (
            "replication-state=PausedSyncS resync-suspended=*",
            "dependency max-parallel peer,dependency peer,max-parallel dependency,max-parallel",
            "warning drbd-sync-paused",
            "resumes automatically",
        ),
        (
            "resync-suspended=*",
            "user",
            "notice drbd-sync-paused",
            "the next resync would be paused",
        ),
        ("resync-suspended=*", "no peer dependency max-parallel", "", ""),
        (
            "disk-state=*",
            "Attaching Detaching Negotiating",
            "warning drbd-changing",
            "attached or detached",
        ),
        ("disk-state=*", "Diskless", "critical drbd-diskless", "no backing device"),
        ("disk-state=*", "Failed", "critical drbd-disk-failed", "failed"),
        ("disk-state=*", "Inconsistent", "critical drbd-inconsistent", "not usable"),
        ("disk-state=*", "Outdated", "critical drbd-outdated", "older than the peer's"),
        ("disk-state=*", "Consistent DUnknown", "warning drbd-unsure", "known"),
        ("out-of-sync=*", "8", "warning drbd-verify-differs", "8 KiB differ"),
        (
            "suspended=true suspended-*=true",
            "user",
            "critical drbd-frozen",
            "`drbdadm resume-io mfs`",
        ),
        (
            "suspended=true suspended-*=true",
            "no-data",
            "critical drbd-frozen",
            "neither side has data",
        ),
        ("suspended=true suspended-*=true", "fencing", "critical drbd-frozen", "witnesses"),
        (
            "suspended=true suspended-*=true quorum=false",
            "quorum",
            "critical drbd-frozen",
            "has no quorum",
        ),
        ("quorum=*", "false", "critical drbd-no-quorum", "has no quorum"),
        (
            "role=Secondary force-io-failures=*",
            "true",
            "critical drbd-frozen",
            "made Secondary by force",
        ),
        (
            "*=Later",
            "connection-state replication-state disk-state",
            "notice drbd-state-unknown",
            "does not know",
        ),
    ];

    #[test]
    fn every_drbd9_state_is_rated_and_explained() {
        for (values, words, expected, part) in STATES {
            for changes in words.split(' ').map(|word| values.replace('*', word)) {
                let mut report = healthy_report();
                report.node_mut("node1").drbd = Some(drbd9_resource(&changes));
                let findings = drbd_problems(&report, "node1");
                let ids: Vec<String> = findings
                    .iter()
                    .map(|f| format!("{} {}", f.severity.as_str(), f.id.unwrap()))
                    .collect();
                assert_eq!(ids.join(", "), *expected, "{changes}");
                assert!(
                    findings.iter().all(|f| f.message.contains(part) || f.fix.contains(part)),
                    "{changes}: {findings:?}"
                );
            }
        }
    }

    #[test]
    fn drbd9_roles_determine_the_primary_finding() {
        for (own, peer, expected) in [
            ("Primary", "Secondary", None),
            ("Secondary", "Secondary", Some("drbd-no-primary")),
            ("Secondary", "Unknown", Some("drbd-no-primary")),
            ("Secondary", "Primary", Some("drbd-primary-unseen")),
        ] {
            let mut report = healthy_report();
            report.node_mut("node1").drbd =
                Some(drbd9_resource(&format!("role={own} peer-role={peer}")));
            report.node_mut("node2").drbd =
                Some(drbd9_resource("role=Secondary peer-role=Unknown"));
            assert_eq!(
                evaluate_health(&report).iter().find(|f| f.rule == "drbd-primary").unwrap().id,
                expected,
                "{own}/{peer}"
            );
        }
    }

    #[test]
    fn drbd8_and_drbd9_report_the_same_pause_reasons() {
        for (flags, reasons) in [
            ("r-----", "no"),
            ("r---a-", "no"),
            ("rapu--", "user"),
            ("r-p---", "peer"),
            ("rap---", "dependency"),
        ] {
            let eight = drbd_resource(&format!(
                "cs:PausedSyncS ro:Primary/Secondary ds:UpToDate/Inconsistent C {flags}"
            ));
            assert_eq!(
                eight.paused_by,
                drbd9_resource(&format!("resync-suspended={reasons}")).paused_by,
                "{flags}"
            );
        }
    }

    #[test]
    fn refusal_with_known_cause_is_not_reported_as_split_brain() {
        for (log, module, expected) in [
            (
                "incompatible DRBD dialects: I support 110-121, peer supports 86-101",
                "8.4.11",
                "drbd-versions-refuse",
            ),
            ("", "9.1.7", "drbd-versions-refuse"),
            (
                "The peer's device size is too small! (8 < 16 sectors); demote me first!",
                "8.4.11",
                "drbd-peer-too-small",
            ),
            ("incompatible protocol settings", "8.4.11", "drbd-standalone"),
            (
                "Split-Brain detected during attach but unresolved, dropping connection!",
                "8.4.11",
                "split-brain",
            ),
            ("", "8.4.11", "split-brain"),
        ] {
            let mut report = healthy_report();
            for node in ["node1", "node2"] {
                report.node_mut(node).drbd =
                    Some(drbd9_resource("connection-state=StandAlone replication-state=Off"));
            }

            let node = report.node_mut("node2");
            node.drbd_log = (!log.is_empty()).then(|| log.to_owned());
            node.local.as_mut().unwrap().drbd_version = Some(module.to_owned());
            for findings in [drbd_problems(&report, "node1"), drbd_problems(&report, "node2")] {
                assert_eq!(findings[0].id, Some(expected), "{log}");
                assert_eq!(
                    findings[0].message.contains("may be a split brain"),
                    expected == "split-brain",
                    "{findings:?}"
                );
            }
        }
    }

    #[test]
    fn a_refusal_is_reported_while_the_masters_reconnect() {
        for (log, expected) in [
            ("Split-Brain detected but unresolved", "split-brain"),
            ("Unrelated data, aborting!", "drbd-unrelated"),
        ] {
            for peer_state in ["StandAlone", "Connecting"] {
                let mut report = healthy_report();
                for (node, state) in [("node1", "Connecting"), ("node2", peer_state)] {
                    report.node_mut(node).drbd = Some(drbd9_resource(&format!(
                        "connection-state={state} replication-state=Off"
                    )));
                }
                report.node_mut("node1").drbd_log = Some(log.to_owned());
                assert_eq!(drbd_problems(&report, "node1")[0].id, Some(expected), "{peer_state}");
                let peer_finding =
                    if peer_state == "StandAlone" { expected } else { "drbd-waiting" };
                assert_eq!(drbd_problems(&report, "node2")[0].id, Some(peer_finding));
            }
        }
    }

    /// Each file holds the output of `drbdsetup status --json` on a master with DRBD 9.3.3. The
    /// other master is assumed to be healthy.
    #[test]
    fn every_recorded_state_of_nine() {
        let dir =
            std::fs::read_dir(concat!(env!("CARGO_MANIFEST_DIR"), "/tests/fixtures/drbd/9.3.3"))
                .unwrap();
        let mut table = String::new();
        for path in
            dir.map(|entry| entry.unwrap().path()).collect::<std::collections::BTreeSet<_>>()
        {
            let resource =
                drbd_status::parse_drbd_status("", &std::fs::read_to_string(&path).unwrap())
                    .unwrap()
                    .resources
                    .pop();
            let node = if resource
                .as_ref()
                .is_some_and(|r| r.role == drbd_status::DrbdResourceRole::Primary)
            {
                "node1"
            } else {
                "node2"
            };

            table += &format!(
                "{}: in sync: {}\n",
                path.file_stem().unwrap().display(),
                resource.as_ref().is_some_and(DrbdResource::is_in_sync)
            );

            let mut report = healthy_report();
            report.node_mut(node).drbd = resource;
            for finding in drbd_problems(&report, node) {
                table += &format!(
                    "  {} {}: {}\n",
                    finding.severity.as_str(),
                    finding.id.unwrap(),
                    finding.message
                );
            }
        }
        insta::assert_snapshot!(table);
    }
}
