//! Masters and witnesses that stop: who serves then, and whether it may.

use serde::Serialize;

use super::{Answer, Impact, StopRequest, list};
use crate::fact::drbd_status::Disk;
use crate::health::gate::CheckName;
use crate::health::rules::takeover::stopped_voting;
use crate::health::{AgentView, ClusterReport, NodeView};
use crate::inventory::model::{Cluster, Role};

/// Votes of the witnesses.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Default, Serialize)]
pub struct Votes {
    /// Witnesses that stay, can be reached, and run the vote service.
    pub left: usize,
    /// A master without its peer goes on only with so many.
    pub needed: usize,
    /// All witnesses.
    pub total: usize,
}

pub(super) fn judge(cluster: &Cluster, report: &ClusterReport, request: &StopRequest, impact: &mut Impact) -> Vec<Answer> {
    impact.votes = votes(cluster, report, request);
    let (ending, staying): (Vec<&NodeView>, Vec<&NodeView>) = report.with_role(Role::Master).partition(|n| request.ends(n, Role::Master));
    let witness_goes = cluster.ha.witnesses.iter().any(|w| request.machine(w));
    let needs_votes = witness_goes || (!ending.is_empty() && !staying.is_empty());
    let master = (!ending.is_empty()).then(|| who_serves(&ending, &staying).named(CheckName::Master));
    master.into_iter().chain(needs_votes.then(|| quorum(impact.votes, ending.is_empty()).named(CheckName::Witnesses))).collect()
}

fn votes(cluster: &Cluster, report: &ClusterReport, request: &StopRequest) -> Votes {
    let can_vote = |n: &NodeView| n.reachable && !stopped_voting(n);
    let there = |name: &&String| !request.machine(name) && report.node(name).is_some_and(can_vote);
    let total = cluster.ha.witnesses.len();
    Votes { left: cluster.ha.witnesses.iter().filter(there).count(), needed: if total == 0 { 0 } else { total / 2 + 1 }, total }
}

/// The one that serves must stay; the one that stays must have the data.
fn who_serves(ending: &[&NodeView], staying: &[&NodeView]) -> Answer {
    let wanted = "the active master keeps running, with its data up to date";
    let Some(stays) = staying.first() else {
        let names: Vec<&str> = ending.iter().map(|n| n.name.as_str()).collect();
        let fix = "leave one master running, or stop the whole cluster with `mfsctl stop`";
        return Answer::when(false, format!("no master would be left ({})", list(&names)), wanted, fix);
    };
    let serves = |n: &NodeView| n.is_primary() == Some(true) || n.vip_present == Some(true) || n.master_running == Some(true);
    if let Some(active) = ending.iter().find(|n| serves(n)) {
        let ready = stays.agent.as_ref().is_some_and(AgentView::ready);
        let measured = match (stays.reachable, ready) {
            (true, true) => format!("{} serves; {} is ready to take over", active.name, stays.name),
            (true, false) => format!("{} serves, but {} is not ready to take over", active.name, stays.name),
            (false, _) => format!("{} serves, but {} cannot be reached", active.name, stays.name),
        };
        let fix = format!("move the service first: `mfsctl failover --to {}`", stays.name);
        return Answer::when(false, measured, wanted, fix);
    }
    if !stays.reachable {
        let reason = stays.unreachable_reason.as_deref().unwrap_or_default();
        return Answer::unsure(format!("{} cannot be reached: {reason}", stays.name), wanted, "fix the connection to it first");
    }
    let disk = stays.drbd.as_ref().map(|d| &d.disk);
    let safe = serves(stays) && disk == Some(&Disk::UpToDate);
    let disk = disk.map_or_else(|| "its volume is not up".to_owned(), |d| format!("its volume {d}"));
    let measured = match serves(stays) {
        true => format!("{} serves, {disk}; nobody can take over from it meanwhile", stays.name),
        false => format!("{} does not serve, {disk}", stays.name),
    };
    Answer::when(safe, measured, wanted, "see `mfsctl status`: wait for the resync, or bring the volume up there first")
}

/// Without its peer a master goes on only with a majority of the votes; with it, they are what stands between it and a standstill.
fn quorum(votes: Votes, peer_stays: bool) -> Answer {
    let Votes { left, needed, total } = votes;
    let wanted = format!("{needed} of {total}");
    if total == 0 {
        let measured = "no witnesses: an active master continues alone, a standby never takes over alone";
        return Answer::when(true, measured, "3 witnesses", "");
    }
    let measured = match (left >= needed, peer_stays) {
        (true, _) => format!("{left} of {total} reachable ones are left"),
        (false, true) => format!("{left} of {total} are left: a master that loses its peer then would reboot itself"),
        (false, false) => format!("{left} of {total} are left: the remaining master would reboot itself"),
    };
    Answer::when(left >= needed, measured, wanted, "stop fewer at once, or bring other witnesses back first")
}
