//! Health rules for automatic failover: which master can serve, what prevents it, and whether
//! failover is paused. Start with [`check_ha_agents`].

use std::collections::BTreeSet;

use agent_status::{FaultKind, UnhealthyReason, VolumeProblem};

use super::super::catalogue::ha_agent;
use super::super::node_view::join_obstacle_reasons;
use super::super::{
    CLUSTER, ClusterReport, Findings, HaAgentView, NodeView, Severity, older_data, rejected_config,
    rollback,
};
use crate::fact::drbd_status::{DrbdResource, DrbdResourceRole};
use crate::fact::ha_report::{
    MetadataVolumeSpace, PromotionObstacle, REJECTED_SETTINGS_KIND, RollbackExtent, SpaceState,
    TimedSuspension,
};
use crate::inventory::layout::high_availability::{KEEPALIVED_UNIT, WITNESS_SOCKET};
use crate::inventory::model::NodeRole;
use crate::step::ha_agent::split_brain;
use crate::step::lifecycle::restore;
use crate::step::rollback::rollback_remedy;

/// Returns the masters that could be surveyed.
pub(super) fn reachable_masters(report: &ClusterReport) -> impl Iterator<Item = &NodeView> {
    report.with_role(NodeRole::Master).filter(|n| n.reachable)
}

/// Joins the names of the nodes with `and`.
pub(super) fn join_node_names(nodes: &[&NodeView]) -> String {
    nodes.iter().map(|n| n.name.as_str()).collect::<Vec<_>>().join(" and ")
}

/// Returns advice on how to get a master serving again when none does. Returns `None` if a Primary
/// runs mfsmaster, or if the HA agents reveal no cause.
pub fn outage_recovery_fix(report: &ClusterReport) -> Option<String> {
    let reachable: Vec<&NodeView> = reachable_masters(report).collect();
    let unreachable: Vec<&NodeView> =
        report.with_role(NodeRole::Master).filter(|n| !n.reachable).collect();

    // A running mfsmaster may still be loading the metadata.
    if reachable.is_empty()
        || reachable.iter().any(|n| n.is_primary() == Some(true) && n.master_running == Some(true))
    {
        return None;
    }
    if reachable.iter().all(|n| n.agent.as_ref().is_some_and(HaAgentView::is_stopped_by_operator)) {
        // `mfsctl start` does not start the whole cluster while a node is unreachable.
        let start = if unreachable.is_empty() {
            "`mfsctl start`".to_owned()
        } else {
            format!("`mfsctl start {}`", reachable[0].name)
        };
        return Some(format!(
            "somebody stopped {} on purpose: run {start}",
            join_node_names(&reachable)
        ));
    }

    let pause = reachable.iter().find_map(|n| Some((&n.name, n.agent.as_ref()?.hold.as_ref()?)));
    // Resolving a split brain requires both masters.
    let needs_both = pause.is_some_and(|(_, hold)| {
        [split_brain::HOLD_REASON, split_brain::TWO_MASTERS_HOLD_REASON]
            .contains(&hold.reason.as_str())
    });
    if let Some((node, hold)) = pause.filter(|_| unreachable.is_empty() || !needs_both) {
        let fix = protective_pause_fix(hold).unwrap_or(
            "`mfsctl ha resume` ends the pause, and first shows any resulting role change",
        );
        return Some(format!(
            "automatic failover is paused on {node}, so no master takes over: {fix}"
        ));
    }

    // One master was stopped on purpose, and the other one has a fault of its own.
    if let Some(stopped) =
        reachable.iter().find(|n| n.agent.as_ref().is_some_and(HaAgentView::is_stopped_by_operator))
    {
        let name = &stopped.name;
        return Some(format!(
            "{name} was stopped on purpose, so it does not take over: if it can serve, run `mfsctl \
             start {name}`"
        ));
    }

    if reachable.iter().all(|n| n.facts.ha_agent.is_disk_rolled_back) {
        let name = &reachable[0].name;
        let prefix = unreachable
            .first()
            .map_or_else(String::new, |peer| format!("bring {} back; ", peer.name));
        return Some(format!(
            "{prefix}the disk of {name} was rolled back; {}",
            rollback_remedy(name)
        ));
    }

    // Both hold the same data: either may serve.
    let is_idle_secondary = |n: &&NodeView| {
        n.drbd.as_ref().is_some_and(|d| {
            d.is_in_sync()
                && [&d.role, &d.peer_role].iter().all(|role| **role == DrbdResourceRole::Secondary)
        })
    };
    if unreachable.is_empty() && reachable.iter().all(is_idle_secondary) {
        return Some(
            "a master takes over automatically within a minute if it can; if neither does, `mfsctl \
             ha status` shows why, and `mfsctl failover --force` forces a promotion"
                .to_owned(),
        );
    }

    let ([standby], [active]) = (&reachable[..], &unreachable[..]) else { return None };
    if standby.is_primary() == Some(true) {
        return None;
    }
    if let Some(fix) = older_data::older_data_fix_for_master(standby) {
        return Some(fix.to_owned());
    }

    let prefix = if pause.is_some() {
        String::new()
    } else {
        format!(
            "{} takes over automatically within a minute if it can; if it does not, ",
            standby.name
        )
    };
    Some(format!(
        "{prefix}bring {} back, or see what `mfsctl failover --force --dry-run` says about a \
         failover to {}",
        active.name, standby.name
    ))
}

/// Reports the problems of each master's HA agent: unreadable state, stopped units, an unhealthy
/// node, and a standby that could not take over.
pub fn check_ha_agents(report: &ClusterReport, findings: &mut Findings) {
    for node in reachable_masters(report) {
        if node.facts.ha_agent.is_disk_rolled_back {
            rollback::add_rollback_finding(findings, &node.name, RollbackExtent::Disk);
        }
        let Some(agent) = &node.agent else { continue };
        let expected = "no fault";
        if let Some(error) = &node.facts.ha_agent.state_error {
            findings.add(
                &ha_agent::STATE_UNREADABLE,
                &node.name,
                error,
                "every state file can be read",
            );
        }

        if let Some(event) = node
            .facts
            .ha_agent
            .failed_vip_event
            .as_ref()
            .filter(|_| report.inventory.vip.command.is_some())
        {
            findings.add(
                &ha_agent::VIP_COMMAND_FAILED,
                &node.name,
                format!("vip.command fails for the event {event}"),
                "it succeeds",
            );
            if node.is_primary() == Some(false) {
                findings.cap_last_severity(Severity::Warning);
            }
        }

        let stopped = node.local.as_ref().map(|l| l.stopped_units.as_slice()).unwrap_or_default();
        // The results of the standby's readiness check are reported below. If that check no longer
        // runs, a stopped unit is the reason.
        if agent.obstacles.iter().all(|obstacle| obstacle.kind == "look") && !stopped.is_empty() {
            // A keepalived that exits requests the demotion of its node, which a pause only
            // postpones.
            let consequence = match stopped.iter().all(|unit| unit == KEEPALIVED_UNIT) {
                true => {
                    "unless automatic failover is paused, this node neither serves nor takes over"
                }
                false => "this node neither takes over nor steps down",
            };
            let message = format!("not running: {}; {consequence}", stopped.join(", "));
            let fix = format!(
                "`systemctl start {}` on the node, and find out why it stopped",
                stopped.join(" ")
            );
            findings.add_with_fix(
                &ha_agent::TAKEOVER_UNIT_DOWN,
                &node.name,
                message,
                "active",
                fix,
            );
        }

        let message = format!("HA agent reports: {}", agent.note);
        // Settings that mfsmaster rejects have a rule of their own.
        let (rejections, obstacles): (Vec<PromotionObstacle>, Vec<PromotionObstacle>) = agent
            .obstacles
            .iter()
            .cloned()
            .partition(|obstacle| obstacle.kind == REJECTED_SETTINGS_KIND);
        if !obstacles.is_empty() {
            add_unready_standby_finding(&node.name, &obstacles, findings);
        } else if !rejections.is_empty() {
            continue;
        } else if agent.healthy {
            findings.add_ok(&node.name, format!("HA agent: {}", agent.note), expected);
        } else if agent.is_stopped_by_operator() {
            findings.add(&ha_agent::STOPPED_ON_PURPOSE, &node.name, message, expected);
        } else if agent.unhealthy_reason == Some(UnhealthyReason::Switchover) {
            findings.add(
                &ha_agent::TAKEOVER_BUSY,
                &node.name,
                "a planned switchover is in progress",
                "none",
            );
        } else {
            findings.add_with_fix(
                &ha_agent::AGENT_UNFIT,
                &node.name,
                message,
                expected,
                unhealthy_agent_fix(&node.name, agent.unhealthy_reason),
            );
        }
    }
}

/// Returns the remedy for a master that its HA agent reports as unhealthy. `reason` is `None` if
/// the agent does not run.
pub fn unhealthy_agent_fix(node: &str, reason: Option<UnhealthyReason>) -> String {
    match reason {
        // The masters are connected through DRBD, but keepalived has elected this one too.
        Some(UnhealthyReason::Fault(FaultKind::PeerStaysPrimary)) => {
            format!("keepalived elects both masters: {}", ha_agent::TWO_WISHES.fix_for_node(node))
        }
        Some(UnhealthyReason::NoQuorum) => {
            format!(
                "check its network, and the witnesses: {}",
                ha_agent::WITNESS_MAJORITY_LOST.fix_for_node(node)
            )
        }
        _ => reason
            .and_then(older_data::older_data_fix)
            .map_or_else(|| ha_agent::AGENT_UNFIT.fix_for_node(node), str::to_owned),
    }
}

/// Adds the finding that a healthy standby could not be promoted because of these obstacles.
pub fn add_unready_standby_finding(
    node: &str,
    obstacles: &[PromotionObstacle],
    findings: &mut Findings,
) {
    let message = format!("not ready to take over: {}", join_obstacle_reasons(obstacles));
    findings.add_with_fix(
        &ha_agent::STANDBY_UNREADY,
        node,
        message,
        "everything that a promotion needs",
        unready_standby_fix(node, obstacles),
    );
}

/// Returns advice on how to remove the obstacles to a standby's promotion, naming the stages of
/// `provision` that fix them where possible.
pub fn unready_standby_fix(node: &str, obstacles: &[PromotionObstacle]) -> String {
    let is_unreadable = |obstacle: &PromotionObstacle| {
        obstacle.volume_problem == Some(VolumeProblem::DiskUnreadable)
    };
    let stages = |obstacle: &PromotionObstacle| -> &[&str] {
        match obstacle.kind.as_str() {
            // No stage repairs a disk.
            "volume" if is_unreadable(obstacle) => &[],
            // If no master serves, `provision` treats one of the two standbys as the active master.
            "worker" => &["takeover", "serving", "standby"],
            "keepalived" => &["takeover", "election", "serving", "standby"],
            "configuration" => &["master-config"],
            "account" => &["packages", "master-config"],
            "program" => &["packages", "takeover"],
            "volume" => &["drbd", "filesystem"],
            "firewall" => &["firewall"],
            _ => &[],
        }
    };

    let all_stages: BTreeSet<&str> = obstacles.iter().flat_map(stages).copied().collect();
    let recheck = format!("`mfs-ha prove` on {node} repeats the check immediately");
    if obstacles
        .iter()
        .any(|obstacle| obstacle.volume_problem == Some(VolumeProblem::MountPointInUse))
    {
        return format!(
            "run `mfs-ha demote` on {node} to unmount the foreign file system; {recheck}"
        );
    }

    // A single manual check would hide for some minutes that the periodic check is not running.
    if all_stages.is_empty() && obstacles.iter().any(|obstacle| obstacle.kind == "look") {
        return format!(
            "run `systemctl restart mfs-ha mfs-ha-agent` on {node}: the HA agent then checks every \
             minute"
        );
    }

    let mut steps = Vec::new();
    if !all_stages.is_empty() {
        steps.push(format!(
            "run `mfsctl provision --limit {node} --only {}`",
            all_stages.into_iter().collect::<Vec<_>>().join(",")
        ));
    }

    if obstacles.iter().any(is_unreadable) {
        steps.push(format!(
            "if `dmesg` on {node} shows disk errors, replace the disk (`mfsctl docs replace master \
             disk`)"
        ));
    }

    if obstacles.iter().any(|obstacle| obstacle.kind == "fence") {
        steps.push(format!(
            "run `mfsctl provision --limit {node} --only packages,drbd,takeover`; if \
             usermode_helper is wrong, remove it from /etc/modprobe.d and reboot {node}"
        ));
    }

    if obstacles.iter().any(|obstacle| obstacle.kind == "votes") {
        steps.push(format!(
            "for the witnesses, {}",
            ha_agent::WITNESS_MAJORITY_LOST.fix_for_node(node)
        ));
    }

    steps.extend(
        obstacles
            .iter()
            .filter(|obstacle| obstacle.kind == REJECTED_SETTINGS_KIND)
            .map(|obstacle| rejected_config::rejected_config_fix(&obstacle.reason, node, None)),
    );
    if steps.is_empty() {
        steps.push("fix the reported cause".to_owned());
    }

    steps.push(recheck);
    steps.join("; ")
}

/// Reports if the metadata volume on the active master is nearly or completely full.
pub fn check_metadata_volume_space(report: &ClusterReport, findings: &mut Findings) {
    for node in reachable_masters(report) {
        if let Some(space) = node.agent.as_ref().and_then(|a| a.space.as_ref()) {
            add_volume_space_finding(
                findings,
                &node.name,
                space,
                node.drbd.as_ref().is_some_and(DrbdResource::is_in_sync),
            );
        }
    }
}

/// Adds the finding for the free space that the active master's HA agent reports. The advice
/// depends on `in_sync`, because the volume can only grow while both masters are in sync.
pub fn add_volume_space_finding(
    findings: &mut Findings,
    node: &str,
    space: &MetadataVolumeSpace,
    in_sync: bool,
) {
    let expected = "free space, and a reserve";
    let usage = space.describe();
    let (definition, message) = match (space.state, space.needed_mib) {
        (SpaceState::Ok, _) => {
            return findings.add_ok(node, format!("metadata volume: {usage}"), expected);
        }
        (SpaceState::Low, Some(needed)) => {
            let consequence = format!(
                "mfsmaster needs {needed} MiB to save its metadata at the top of the next hour, \
                 and exits if it cannot"
            );
            (
                &ha_agent::VOLUME_FULL,
                format!("the metadata volume has too little free space: {usage}; {consequence}"),
            )
        }
        (SpaceState::Low, None) => {
            (&ha_agent::VOLUME_LOW, format!("the metadata volume is nearly full: {usage}"))
        }
        (SpaceState::Full, _) => (
            &ha_agent::VOLUME_FULL,
            format!("the metadata volume is FULL: {usage}; writing changes will soon fail"),
        ),
    };

    if in_sync {
        return findings.add(definition, node, message, expected);
    }
    let fix = "do not stop or kill mfsmaster; delete old directories under .mfsctl-restore and \
               .mfs-ha and any backups on the volume; the volume can grow only when both masters \
               are in sync again";
    findings.add_with_fix(definition, node, message, expected, fix);
}

/// Reports masters on which failover is paused.
pub fn check_failover_not_paused(report: &ClusterReport, findings: &mut Findings) {
    for node in reachable_masters(report) {
        let Some(agent) = &node.agent else { continue };
        let expected = "not paused";
        match &agent.hold {
            None => findings.add_ok(&node.name, "automatic failover is not paused", expected),
            Some(hold) => {
                let by = if hold.set_by.is_empty() {
                    String::new()
                } else {
                    format!(" by {}", hold.set_by)
                };
                let message = format!(
                    "automatic failover is paused for another {}{by}: {}",
                    hold.format_remaining(),
                    hold.reason
                );
                add_pause_finding(findings, &node.name, message, hold);
            }
        }
    }
}

/// Adds the finding for an active pause of failover, with advice that depends on the pause's
/// reason.
pub fn add_pause_finding(
    findings: &mut Findings,
    node: &str,
    message: String,
    hold: &TimedSuspension,
) {
    let fix = protective_pause_fix(hold)
        .map_or_else(|| ha_agent::TAKEOVER_HOLD.fix_for_node(node), str::to_owned);
    findings.add_with_fix(&ha_agent::TAKEOVER_HOLD, node, message, "not paused", fix);
}

/// Returns advice for a pause that must not simply be released, because the metadata may be half
/// restored or a second master would serve again. Returns `None` for an ordinary pause.
fn protective_pause_fix(hold: &TimedSuspension) -> Option<&'static str> {
    match hold.reason.as_str() {
        restore::HOLD_REASON => Some(
            "the restore ends the pause; if it was interrupted, run `mfsctl restore-meta` again to \
             resume it",
        ),
        split_brain::HOLD_REASON => Some(
            "the repair ends the pause; if it was interrupted, run `mfsctl split-brain resolve \
             --keep MASTER` again, with the same master",
        ),
        split_brain::TWO_MASTERS_HOLD_REASON => Some(
            "the pause keeps a second mfsmaster from starting: do not end it yourself; `mfsctl \
             split-brain resolve --keep MASTER` ends it when both sides are in sync",
        ),
        _ => None,
    }
}

/// Returns whether a witness's vote service is installed but not running.
pub fn is_vote_service_stopped(witness: &NodeView) -> bool {
    let socket = witness.facts.units.get(WITNESS_SOCKET);
    socket.exists() && !socket.is_active()
}

/// Reports stopped vote services, an active master that reaches no majority of the witnesses, and
/// fewer than three witnesses.
pub fn check_witnesses(report: &ClusterReport, findings: &mut Findings) {
    for node in report
        .nodes
        .iter()
        .filter(|n| report.inventory.ha.witnesses.contains(&n.name) && is_vote_service_stopped(n))
    {
        let message = "its witness service (mfs-witness.socket) is not running";
        let fix = format!("run `mfsctl provision --limit {} --only witnesses`", node.name);
        findings.add_with_fix(
            &ha_agent::WITNESS_SILENT,
            &node.name,
            message,
            "running on every witness",
            fix,
        );
    }

    // Witnesses that a standby cannot reach appear among the obstacles to its promotion.
    for node in reachable_masters(report).filter(|n| n.is_primary() == Some(true)) {
        let Some((answering, total)) = node.facts.ha_agent.witnesses else { continue };
        if answering * 2 <= total && node.facts.ha_agent.majority_in_doubt {
            let message = format!("{answering} of {total} witnesses answered this master in time");
            let fix = "check again in two minutes, after the master has queried the witnesses \
                       again";
            findings.add_with_fix(
                &ha_agent::WITNESS_SILENT,
                &node.name,
                message,
                "all answer",
                fix,
            );
        } else if answering * 2 <= total {
            let message = format!(
                "{answering} of {total} witnesses answer, no quorum: if this master loses its peer \
                 now, it freezes and then reboots"
            );
            findings.add(
                &ha_agent::WITNESS_MAJORITY_LOST,
                &node.name,
                message,
                "enough witnesses for quorum",
            );
        }
    }
    check_witness_count(report, findings);
}

/// Reports a cluster without witnesses as a warning. One or two witnesses are enough for the loss
/// of any one machine, so they only get a notice that says what a second failure would do.
fn check_witness_count(report: &ClusterReport, findings: &mut Findings) {
    let (count, witness) = match report.witnesses {
        0 => {
            let message = "there are no witnesses: if the active master fails, the standby does \
                           not take over automatically";
            return findings.add(&ha_agent::WITNESSES_FEW, CLUSTER, message, "1 or more");
        }
        1 => ("there is 1 witness", "the witness"),
        2 => ("there are 2 witnesses", "a witness"),
        count => {
            return findings.add_ok(CLUSTER, format!("there are {count} witnesses"), "3 or more");
        }
    };

    let message = format!(
        "{count}: a master keeps serving if any one machine fails; if a master and {witness} are \
         down together, the other master may stop until one of them is back"
    );
    findings.add(&ha_agent::WITNESSES_FEW, CLUSTER, message, "3 or more, to survive that too");
    findings.cap_last_severity(Severity::Notice);
}
