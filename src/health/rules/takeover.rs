//! Rules about the takeover: who can serve, what keeps the others from it, and whether anybody paused it.

use std::collections::BTreeSet;

use agent_status::{FaultKind, UnhealthyReason, VolumeProblem};

use super::super::catalogue::takeover;
use super::super::view::whys;
use super::super::{AgentView, CLUSTER, ClusterReport, Found, NodeView, older_data, refused};
use crate::fact::drbd_status::{DrbdResource, DrbdRole};
use crate::fact::ha_report::{Lack, Pause, REFUSED, Space, SpaceState};
use crate::inventory::layout::takeover::{KEEPALIVED_UNIT, WITNESS_SOCKET};
use crate::inventory::model::Role;
use crate::step::lifecycle::restore;
use crate::step::takeover::split_brain;

pub(super) fn masters(report: &ClusterReport) -> impl Iterator<Item = &NodeView> {
    report.with_role(Role::Master).filter(|n| n.reachable)
}

pub(super) fn names(nodes: &[&NodeView]) -> String {
    nodes.iter().map(|n| n.name.as_str()).collect::<Vec<_>>().join(" and ")
}

/// What lets a master serve again where none does, as far as the takeover tells what keeps it from that.
pub fn way_back(report: &ClusterReport) -> Option<String> {
    let asked: Vec<&NodeView> = masters(report).collect();
    let lost: Vec<&NodeView> = report.with_role(Role::Master).filter(|n| !n.reachable).collect();
    // It may still load the metadata.
    if asked.is_empty() || asked.iter().any(|n| n.is_primary() == Some(true) && n.master_running == Some(true)) {
        return None;
    }
    if asked.iter().all(|n| n.agent.as_ref().is_some_and(AgentView::is_stopped_by_operator)) {
        // With a node that cannot be reached the whole cluster is not started.
        let start = if lost.is_empty() { "`mfsctl start`".to_owned() } else { format!("`mfsctl start {}`", asked[0].name) };
        return Some(format!("somebody stopped {} on purpose: run {start}", names(&asked)));
    }
    let pause = asked.iter().find_map(|n| Some((&n.name, n.agent.as_ref()?.hold.as_ref()?)));
    // A split brain is repaired with both masters only.
    let needs_both = pause.is_some_and(|(_, hold)| [split_brain::HOLD_REASON, split_brain::ADVISED].contains(&hold.why.as_str()));
    if let Some((node, hold)) = pause.filter(|_| lost.is_empty() || !needs_both) {
        let fix = end_of(hold).unwrap_or("`mfsctl ha release` ends the pause, and says first what moves then");
        return Some(format!("the takeover is paused on {node}, so nobody takes over: {fix}"));
    }
    // Of two that answer, one has a fault of its own.
    if let Some(stopped) = asked.iter().find(|n| n.agent.as_ref().is_some_and(AgentView::is_stopped_by_operator)) {
        let name = &stopped.name;
        return Some(format!("{name} was stopped on purpose, so it does not take over: if it can serve, run `mfsctl start {name}`"));
    }
    // Both hold the same data: either may serve.
    let rests = |n: &&NodeView| {
        n.drbd.as_ref().is_some_and(|d| d.in_sync() && [&d.role, &d.peer_role].iter().all(|role| **role == DrbdRole::Secondary))
    };
    if lost.is_empty() && asked.iter().all(rests) {
        return Some(
            "one of them takes over by itself within a minute if it can; if none does, `mfsctl ha status` shows what keeps them from it, and \
             `mfsctl failover --force` makes one serve"
                .to_owned(),
        );
    }
    let ([standby], [active]) = (&asked[..], &lost[..]) else { return None };
    if standby.is_primary() == Some(true) {
        return None;
    }
    if let Some(fix) = standby.agent.as_ref().and_then(|agent| older_data::fix(agent.unhealthy_reason?)) {
        return Some(fix.to_owned());
    }
    let first = if pause.is_some() {
        String::new()
    } else {
        format!("{} takes over by itself within a minute if it can; if it does not, ", standby.name)
    };
    Some(format!(
        "{first}bring {} back, or see what `mfsctl failover --force --dry-run` says about a takeover by {}",
        active.name, standby.name
    ))
}

pub fn agent(report: &ClusterReport, found: &mut Found) {
    for node in masters(report) {
        let Some(agent) = &node.agent else { continue };
        let wanted = "no fault";
        if let Some(error) = &node.facts.takeover.state_error {
            found.say(&takeover::STATE_UNREADABLE, &node.name, error, "every state file can be read");
        }
        let stopped = node.local.as_ref().map(|l| l.stopped_units.as_slice()).unwrap_or_default();
        // What the standby's own look found is told below; that it looks no more has its reason here.
        if agent.lacks.iter().all(|lack| lack.kind == "look") && !stopped.is_empty() {
            // A keepalived that ends requests that its node steps down, which a pause only puts off.
            let then = match stopped.iter().all(|unit| unit == KEEPALIVED_UNIT) {
                true => "unless the takeover is paused, this node neither serves nor takes over",
                false => "this node neither takes over nor steps down",
            };
            let message = format!("not running: {}; {then}", stopped.join(", "));
            let fix = format!("`systemctl start {}` there, and find out why it stopped", stopped.join(" "));
            found.tell(&takeover::TAKEOVER_UNIT_DOWN, &node.name, message, "active", fix);
        }
        let message = format!("takeover agent reports: {}", agent.note);
        // What mfsmaster refuses is told by its own rule.
        let (refused, lacks): (Vec<Lack>, Vec<Lack>) = agent.lacks.iter().cloned().partition(|lack| lack.kind == REFUSED);
        if !lacks.is_empty() {
            unready(&node.name, &lacks, found);
        } else if !refused.is_empty() {
            continue;
        } else if agent.healthy {
            found.ok(&node.name, format!("takeover agent: {}", agent.note), wanted);
        } else if agent.is_stopped_by_operator() {
            found.say(&takeover::STOPPED_ON_PURPOSE, &node.name, message, wanted);
        } else if agent.unhealthy_reason == Some(UnhealthyReason::Switchover) {
            found.say(&takeover::TAKEOVER_BUSY, &node.name, "a planned switchover is in progress", "none");
        } else {
            found.tell(&takeover::AGENT_UNFIT, &node.name, message, wanted, made_healthy(&node.name, agent.unhealthy_reason));
        }
    }
}

/// What to do about a master that its agent calls unhealthy, by the reason it gives; `None` if the agent does not run.
pub fn made_healthy(node: &str, reason: Option<UnhealthyReason>) -> String {
    match reason {
        // In touch by replication, and elected all the same.
        Some(UnhealthyReason::Fault(FaultKind::PeerStaysPrimary)) => {
            format!("keepalived elects both masters: {}", takeover::TWO_WISHES.fix_on(node))
        }
        Some(UnhealthyReason::NoQuorum) => {
            format!("check its network, and the witnesses: {}", takeover::WITNESS_MAJORITY_LOST.fix_on(node))
        }
        _ => reason.and_then(older_data::fix).map_or_else(|| takeover::AGENT_UNFIT.fix_on(node), str::to_owned),
    }
}

/// What a healthy standby would lack at a promotion.
pub fn unready(node: &str, lacks: &[Lack], found: &mut Found) {
    let message = format!("it could not take over: {}", whys(lacks));
    found.tell(&takeover::STANDBY_UNREADY, node, message, "everything that a promotion needs", made_ready(node, lacks));
}

/// What gives a standby what it lacks: the stages of provision that bring it, where there are some.
pub fn made_ready(node: &str, lacks: &[Lack]) -> String {
    let is_unreadable = |lack: &Lack| lack.volume_problem == Some(VolumeProblem::DiskUnreadable);
    let stages = |lack: &Lack| -> &[&str] {
        match lack.kind.as_str() {
            // No stage repairs a disk.
            "volume" if is_unreadable(lack) => &[],
            // Where nobody serves, one of two standbys is the active master to `provision`.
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
    let all: BTreeSet<&str> = lacks.iter().flat_map(stages).copied().collect();
    let check = format!("`mfs-ha prove` on {node} checks again at once");
    if lacks.iter().any(|lack| lack.volume_problem == Some(VolumeProblem::MountPointInUse)) {
        return format!("run `mfs-ha demote` on {node}: it unmounts what is not the volume; {check}");
    }
    // One look by hand would hide for some minutes that nobody looks.
    if all.is_empty() && lacks.iter().any(|lack| lack.kind == "look") {
        return format!("run `systemctl restart mfs-ha mfs-ha-agent` on {node}: it checks every minute");
    }
    let mut ways = Vec::new();
    if !all.is_empty() {
        ways.push(format!("run `mfsctl provision --limit {node} --only {}`", all.into_iter().collect::<Vec<_>>().join(",")));
    }
    if lacks.iter().any(is_unreadable) {
        ways.push(format!("if `dmesg` on {node} shows errors of its disk, replace that (`mfsctl docs replace master disk`)"));
    }
    if lacks.iter().any(|lack| lack.kind == "votes") {
        ways.push(format!("for the witnesses, {}", takeover::WITNESS_MAJORITY_LOST.fix_on(node)));
    }
    ways.extend(lacks.iter().filter(|lack| lack.kind == REFUSED).map(|lack| refused::fix(&lack.why, node, None)));
    if ways.is_empty() {
        ways.push("fix that".to_owned());
    }
    ways.push(check);
    ways.join("; ")
}

pub fn volume_space(report: &ClusterReport, found: &mut Found) {
    for node in masters(report) {
        if let Some(space) = node.agent.as_ref().and_then(|a| a.space.as_ref()) {
            judge_space(found, &node.name, space, node.drbd.as_ref().is_some_and(DrbdResource::in_sync));
        }
    }
}

/// What the active node's agent says of the room on the metadata volume. It grows only while both masters are in sync.
pub fn judge_space(found: &mut Found, node: &str, space: &Space, in_sync: bool) {
    let wanted = "free space, and a reserve";
    let words = space.words();
    let (entry, message) = match (space.state, space.needed_mib) {
        (SpaceState::Ok, _) => return found.ok(node, format!("metadata volume: {words}"), wanted),
        (SpaceState::Low, Some(needed)) => {
            let end = format!("mfsmaster needs {needed} MiB to store its metadata at the next full hour, and ends without them");
            (&takeover::VOLUME_FULL, format!("the metadata volume has too little room: {words}; {end}"))
        }
        (SpaceState::Low, None) => (&takeover::VOLUME_LOW, format!("the metadata volume is nearly full: {words}")),
        (SpaceState::Full, _) => {
            (&takeover::VOLUME_FULL, format!("the metadata volume is FULL: {words}; soon changes are no longer written"))
        }
    };
    if in_sync {
        return found.say(entry, node, message, wanted);
    }
    let fix = "do not stop or kill mfsmaster; delete old directories under .mfsctl-restore and .mfs-ha on the volume, and backups that are \
               stored there; it can grow only when both masters are in sync again";
    found.tell(entry, node, message, wanted, fix);
}

pub fn hold(report: &ClusterReport, found: &mut Found) {
    for node in masters(report) {
        let Some(agent) = &node.agent else { continue };
        let wanted = "no hold";
        match &agent.hold {
            None => found.ok(&node.name, "the takeover is not paused", wanted),
            Some(hold) => {
                let by = if hold.by.is_empty() { String::new() } else { format!(" by {}", hold.by) };
                let message = format!("the takeover is paused for another {}{by}: {}", hold.remaining(), hold.why);
                judge_hold(found, &node.name, message, hold);
            }
        }
    }
}

/// A pause in force.
pub fn judge_hold(found: &mut Found, node: &str, message: String, hold: &Pause) {
    let fix = end_of(hold).map_or_else(|| takeover::TAKEOVER_HOLD.fix_on(node), str::to_owned);
    found.tell(&takeover::TAKEOVER_HOLD, node, message, "no hold", fix);
}

/// What ends a pause that is not over with somebody's word: the metadata may be half-way, or a second master would serve again.
fn end_of(hold: &Pause) -> Option<&'static str> {
    match hold.why.as_str() {
        restore::HOLD_REASON => {
            Some("the restore ends the pause; if it was interrupted, run `mfsctl restore-meta` again: it continues there")
        }
        split_brain::HOLD_REASON => Some(
            "the repair ends the pause; if it was interrupted, run `mfsctl split-brain resolve --keep MASTER` again, with the same master",
        ),
        split_brain::ADVISED => Some(
            "it keeps a second mfsmaster from starting: do not end it yourself; `mfsctl split-brain resolve --keep MASTER` does, when both \
             sides are equal",
        ),
        _ => None,
    }
}

/// Whether a witness's vote service is installed and does not run.
pub fn stopped_voting(witness: &NodeView) -> bool {
    let socket = witness.facts.units.get(WITNESS_SOCKET);
    socket.exists() && !socket.is_active()
}

pub fn witnesses(report: &ClusterReport, found: &mut Found) {
    for node in report.nodes.iter().filter(|n| report.inventory.ha.witnesses.contains(&n.name) && stopped_voting(n)) {
        let message = "its vote service (mfs-witness.socket) does not run";
        let fix = format!("run `mfsctl provision --limit {} --only witnesses`", node.name);
        found.tell(&takeover::WITNESS_SILENT, &node.name, message, "it runs on every witness", fix);
    }
    // What a standby does not reach is among what it lacks.
    for node in masters(report).filter(|n| n.is_primary() == Some(true)) {
        let Some((answering, all)) = node.facts.takeover.witnesses else { continue };
        if answering * 2 <= all && node.facts.takeover.majority_in_doubt {
            let message = format!("{answering} of {all} witnesses answered it in time");
            let fix = "look again in two minutes: it asks them again by then";
            found.tell(&takeover::WITNESS_SILENT, &node.name, message, "all answer", fix);
        } else if answering * 2 <= all {
            let message =
                format!("{answering} of {all} witnesses answer it, no majority: if it loses its peer now, it freezes and then reboots");
            found.say(&takeover::WITNESS_MAJORITY_LOST, &node.name, message, "a majority answers");
        }
    }
    let wanted = "3 or more";
    let message = format!("there are {} witnesses", report.witnesses);
    if report.witnesses >= 3 {
        found.ok(CLUSTER, message, wanted);
    } else {
        found.say(&takeover::WITNESSES_FEW, CLUSTER, message, wanted);
    }
}
