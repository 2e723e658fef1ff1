//! Health rules for automatic failover: which master can serve, what prevents it, and whether
//! failover is paused. Start with [`check_ha_agents`].

use std::collections::BTreeSet;

use agent_status::{FaultKind, RestoreAdvice, UnhealthyReason, VolumeProblem};

use super::super::catalogue::ha_agent;
use super::super::node_view::join_obstacle_reasons;
use super::super::quorum_wait::QUORUM_WAIT_FIX;
use super::super::{
    ClusterReport, Findings, HaAgentView, NodeView, Severity, older_data, rejected_config, rollback,
};
use super::witnesses::{lost_quorum_fix, witness_minority};
use crate::fact::drbd_status::DrbdResourceRole;
use crate::fact::ha_report::{
    PromotionObstacle, REJECTED_SETTINGS_KIND, RollbackExtent, TimedSuspension,
};
use crate::inventory::layout::high_availability::KEEPALIVED_UNIT;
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
/// runs mfsmaster without waiting for a quorum, or if the HA agents reveal no cause.
pub fn outage_recovery_fix(report: &ClusterReport) -> Option<String> {
    let reachable: Vec<&NodeView> = reachable_masters(report).collect();
    let unreachable: Vec<&NodeView> =
        report.with_role(NodeRole::Master).filter(|n| !n.reachable).collect();

    if let Some(waiting) = reachable.iter().find(|node| node.is_waiting_for_quorum()) {
        return Some(format!("{} waits for a quorum: {QUORUM_WAIT_FIX}", waiting.name));
    }

    // A running mfsmaster may still be loading the metadata.
    let runs_master =
        |node: &&NodeView| node.is_primary() == Some(true) && node.master_running == Some(true);
    if reachable.is_empty() || reachable.iter().any(runs_master) {
        return None;
    }

    if reachable.iter().all(|node| is_stopped_by_operator(node)) {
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
    if let Some(stopped) = reachable.iter().find(|node| is_stopped_by_operator(node)) {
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
    if unreachable.is_empty() && reachable.iter().all(|node| sees_two_synced_secondaries(node)) {
        return Some(
            "a master takes over automatically within a minute if it can; if neither does, `mfsctl \
             ha status` shows why, and `mfsctl failover --force` forces a promotion"
                .to_owned(),
        );
    }

    let ([standby], [active]) = (&reachable[..], &unreachable[..]) else { return None };
    unreachable_active_master_fix(standby, active, pause.is_some())
}

/// Returns whether a master's HA agent reports that it was stopped on purpose.
fn is_stopped_by_operator(node: &NodeView) -> bool {
    node.agent.as_ref().is_some_and(HaAgentView::is_stopped_by_operator)
}

/// Returns whether a master's DRBD reports that both sides are Secondary and in sync.
fn sees_two_synced_secondaries(node: &NodeView) -> bool {
    node.drbd.as_ref().is_some_and(|drbd| {
        drbd.is_in_sync()
            && drbd.role == DrbdResourceRole::Secondary
            && drbd.peer_role == DrbdResourceRole::Secondary
    })
}

/// Returns advice for an outage in which only the standby is reachable, or `None` if it is Primary
/// already.
fn unreachable_active_master_fix(
    standby: &NodeView,
    active: &NodeView,
    is_paused: bool,
) -> Option<String> {
    if standby.is_primary() == Some(true) {
        return None;
    }
    if let Some(fix) = older_data::older_data_fix_for_master(standby) {
        return Some(fix.to_owned());
    }

    let reason = standby.agent.as_ref().and_then(|agent| agent.unhealthy_reason);
    let prefix = if is_paused {
        String::new()
    } else if reason == Some(UnhealthyReason::NoQuorum) {
        format!("{} cannot take over without the witnesses: let it reach them, ", standby.name)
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
        if let Some(error) = &node.facts.ha_agent.state_error {
            findings.add(
                &ha_agent::STATE_UNREADABLE,
                &node.name,
                error,
                "every state file can be read",
            );
        }

        check_vip_command(report, node, findings);
        check_failover_units(node, agent, findings);
        check_agent_health(report, node, agent, findings);
    }
}

/// Reports a master on which the inventory's `vip.command` fails.
fn check_vip_command(report: &ClusterReport, node: &NodeView, findings: &mut Findings) {
    if report.inventory.vip.command.is_none() {
        return;
    }
    let Some(event) = &node.facts.ha_agent.failed_vip_event else { return };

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

/// Reports stopped units that a master needs for failover.
fn check_failover_units(node: &NodeView, agent: &HaAgentView, findings: &mut Findings) {
    let stopped = node.local.as_ref().map(|l| l.stopped_units.as_slice()).unwrap_or_default();
    // `check_agent_health` reports the results of the standby's readiness check. If that check no
    // longer runs (`look`), a stopped unit is the reason.
    let has_other_obstacles = agent.obstacles.iter().any(|obstacle| obstacle.kind != "look");
    if has_other_obstacles || stopped.is_empty() {
        return;
    }

    // A keepalived that exits requests the demotion of its node, which a pause only
    // postpones.
    let consequence = match stopped.iter().all(|unit| unit == KEEPALIVED_UNIT) {
        true => "unless automatic failover is paused, this node neither serves nor takes over",
        false => "this node neither takes over nor steps down",
    };
    let message = format!("not running: {}; {consequence}", stopped.join(", "));
    let fix =
        format!("`systemctl start {}` on the node, and find out why it stopped", stopped.join(" "));
    findings.add_with_fix(&ha_agent::TAKEOVER_UNIT_DOWN, &node.name, message, "active", fix);
}

/// Reports the obstacles to a master's promotion, or else the health that its HA agent reports.
fn check_agent_health(
    report: &ClusterReport,
    node: &NodeView,
    agent: &HaAgentView,
    findings: &mut Findings,
) {
    let (rejections, obstacles): (Vec<PromotionObstacle>, Vec<PromotionObstacle>) = agent
        .obstacles
        .iter()
        .cloned()
        .partition(|obstacle| obstacle.kind == REJECTED_SETTINGS_KIND);
    let lacks_quorum = witness_minority(node).is_some();
    add_unready_standby_finding(&node.name, &obstacles, lacks_quorum, findings);
    // Settings that mfsmaster rejects have a rule of their own.
    if !obstacles.is_empty() || !rejections.is_empty() {
        return;
    }

    let expected = "no fault";
    let message = format!("HA agent reports: {}", agent.summary);
    if agent.healthy {
        findings.add_ok(&node.name, format!("HA agent: {}", agent.summary), expected);
    } else if agent.is_stopped_by_operator() {
        findings.add(&ha_agent::STOPPED_ON_PURPOSE, &node.name, message, expected);
    } else if agent.unhealthy_reason == Some(UnhealthyReason::Switchover) {
        findings.add(
            &ha_agent::TAKEOVER_BUSY,
            &node.name,
            "a planned switchover is in progress",
            "none",
        );
    } else if agent.unhealthy_reason == Some(UnhealthyReason::NoQuorum) {
        let fix = lost_quorum_fix(report, &node.name);
        findings.add_with_fix(&ha_agent::AGENT_UNFIT, &node.name, message, expected, fix);
    } else {
        findings.add_with_fix(
            &ha_agent::AGENT_UNFIT,
            &node.name,
            message,
            expected,
            restore_fix(agent.restore_advice).map_or_else(
                || unhealthy_agent_fix(&node.name, agent.unhealthy_reason),
                str::to_owned,
            ),
        );
    }
}

/// Returns the remedy for a master that cannot load the metadata on the volume.
fn restore_fix(advice: RestoreAdvice) -> Option<&'static str> {
    match advice {
        RestoreAdvice::None => None,
        RestoreAdvice::RepairVolume => {
            Some("if no master serves, `mfsctl restore-meta --repair-volume` repairs the volume")
        }
        RestoreAdvice::RestoreMetadata => Some(
            "if no master serves, `mfsctl restore-meta` restores the best copy of the metadata",
        ),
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
/// `is_quorum_reported` omits the lack of votes, which then has a finding of its own.
pub fn add_unready_standby_finding(
    node: &str,
    obstacles: &[PromotionObstacle],
    is_quorum_reported: bool,
    findings: &mut Findings,
) {
    let unreported = obstacles.iter().filter(|o| !(is_quorum_reported && o.kind == "votes"));
    let obstacles = &Vec::from_iter(unreported.cloned());
    if obstacles.is_empty() {
        return;
    }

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
    let has_kind = |kind: &str| obstacles.iter().any(|obstacle| obstacle.kind == kind);
    let has_volume_problem =
        |problem| obstacles.iter().any(|obstacle| obstacle.volume_problem == Some(problem));
    let all_stages: BTreeSet<&str> = obstacles.iter().flat_map(stages_that_fix).copied().collect();
    let recheck = format!("`mfs-ha prove` on {node} repeats the check immediately");

    if has_volume_problem(VolumeProblem::MountPointInUse) {
        return format!(
            "run `mfs-ha demote` on {node} to unmount the foreign file system; {recheck}"
        );
    }

    // A single manual check would hide for some minutes that the periodic check is not running.
    if all_stages.is_empty() && has_kind("look") {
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

    if has_volume_problem(VolumeProblem::DiskUnreadable) {
        steps.push(format!(
            "if `dmesg` on {node} shows disk errors, replace the disk (`mfsctl docs replace master \
             disk`)"
        ));
    }

    if has_kind("fence") {
        steps.push(format!(
            "run `mfsctl provision --limit {node} --only packages,drbd,takeover`; if \
             usermode_helper is wrong, remove it from /etc/modprobe.d and reboot {node}"
        ));
    }

    if has_kind("votes") {
        steps.push(format!(
            "for the witnesses, {}",
            ha_agent::WITNESS_MAJORITY_LOST.fix_for_node(node)
        ));
    }

    for obstacle in obstacles.iter().filter(|obstacle| obstacle.kind == REJECTED_SETTINGS_KIND) {
        steps.push(rejected_config::rejected_config_fix(&obstacle.reason, node, None));
    }

    if steps.is_empty() {
        steps.push("fix the reported cause".to_owned());
    }
    steps.push(recheck);
    steps.join("; ")
}

/// Returns the stages of `provision` that remove an obstacle to a promotion.
fn stages_that_fix(obstacle: &PromotionObstacle) -> &'static [&'static str] {
    match obstacle.kind.as_str() {
        // No stage repairs a disk.
        "volume" if obstacle.volume_problem == Some(VolumeProblem::DiskUnreadable) => &[],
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
