//! Checks a stop of masters and witnesses: which master serves afterwards, and whether it keeps a
//! quorum. The entry point is [`check_master_and_witness_stop`].

use serde::Serialize;

use super::{CheckResult, StopImpact, StopRequest, join_or_none};
use crate::fact::drbd_status::{DrbdDataState, DrbdResource};
use crate::health::preflight::CheckName;
use crate::health::rules::witnesses::is_vote_service_stopped;
use crate::health::{ClusterReport, HaAgentView, NodeView};
use crate::inventory::model::{Cluster, NodeRole};
use crate::plural::format_count;

/// The witness votes that remain after a stop, compared with the quorum.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Default, Serialize)]
pub struct RemainingVotes {
    /// The witnesses that keep running, are reachable and run the vote service.
    #[serde(rename = "left")]
    pub remaining: usize,
    /// The quorum: the votes that a master needs to continue without its peer.
    pub needed: usize,
    /// All witnesses.
    pub total: usize,
}

/// Evaluates the checks for the masters and witnesses that `request` stops, and records the
/// remaining votes in `impact`.
pub(super) fn check_master_and_witness_stop(
    cluster: &Cluster,
    report: &ClusterReport,
    request: &StopRequest,
    impact: &mut StopImpact,
) -> Vec<CheckResult> {
    impact.votes = count_remaining_votes(cluster, report, request);
    let (stopping, staying): (Vec<&NodeView>, Vec<&NodeView>) =
        report.with_role(NodeRole::Master).partition(|n| request.stops_role(n, NodeRole::Master));
    let witness_stops = cluster.ha.witnesses.iter().any(|w| request.stops_machine(w));
    let needs_votes = witness_stops || (!stopping.is_empty() && !staying.is_empty());
    let master = (!stopping.is_empty())
        .then(|| check_active_master_remains(&stopping, &staying).with_name(CheckName::Master));
    let quorum = needs_votes.then(|| {
        let is_redundant_pair =
            stopping.is_empty() && staying.iter().all(|master| needs_no_votes(master));
        let is_only_absent_witness =
            request.nodes.iter().filter(|name| cluster.ha.witnesses.contains(name)).count() == 1
                && impact.votes.remaining + 1 == impact.votes.total;
        check_quorum_remains(
            impact.votes,
            stopping.is_empty(),
            is_redundant_pair && is_only_absent_witness,
        )
        .with_name(CheckName::Witnesses)
    });
    master.into_iter().chain(quorum).collect()
}

/// Returns whether a master is known to be in sync with its peer and to hold no votes.
fn needs_no_votes(master: &NodeView) -> bool {
    master.reachable
        && master.drbd.as_ref().is_some_and(DrbdResource::is_in_sync)
        && !master.facts.ha_agent.holds_votes
}

/// Counts the witnesses that can still vote after the stop.
fn count_remaining_votes(
    cluster: &Cluster,
    report: &ClusterReport,
    request: &StopRequest,
) -> RemainingVotes {
    let can_vote = |n: &NodeView| n.reachable && !is_vote_service_stopped(n);
    let remains =
        |name: &&String| !request.stops_machine(name) && report.node(name).is_some_and(can_vote);
    let total = cluster.ha.witnesses.len();
    RemainingVotes {
        remaining: cluster.ha.witnesses.iter().filter(remains).count(),
        needed: if total == 0 { 0 } else { total / 2 + 1 },
        total,
    }
}

/// Checks that the active master keeps running and that its DRBD disk is UpToDate.
fn check_active_master_remains(stopping: &[&NodeView], staying: &[&NodeView]) -> CheckResult {
    let expected = "the active master keeps running, with its data up to date";
    let Some(remaining) = staying.first() else {
        let names: Vec<&str> = stopping.iter().map(|n| n.name.as_str()).collect();
        let fix = "leave one master running, or stop the whole cluster with `mfsctl stop`";
        return CheckResult::new(
            false,
            format!("no master would be left ({})", join_or_none(&names)),
            expected,
            fix,
        );
    };

    let serves = |n: &NodeView| {
        n.is_primary() == Some(true)
            || n.vip_present == Some(true)
            || n.master_running == Some(true)
    };
    if let Some(active) = stopping.iter().find(|n| serves(n)) {
        let ready = remaining.agent.as_ref().is_some_and(HaAgentView::is_ready);
        let measured = match (remaining.reachable, ready) {
            (true, true) => {
                format!("{} is active; {} is ready to take over", active.name, remaining.name)
            }
            (true, false) => format!(
                "{} is active, but {} is not ready to take over",
                active.name, remaining.name
            ),
            (false, _) => {
                format!("{} is active, but {} cannot be reached", active.name, remaining.name)
            }
        };
        let fix = format!("switch over first: `mfsctl switchover --promote {}`", remaining.name);
        return CheckResult::new(false, measured, expected, fix);
    }

    if !remaining.reachable {
        let reason = remaining.unreachable_reason.as_deref().unwrap_or_default();
        return CheckResult::inconclusive(
            format!("{} cannot be reached: {reason}", remaining.name),
            expected,
            "fix the connection to it first",
        );
    }

    let disk = remaining.drbd.as_ref().map(|d| &d.disk);
    let safe = serves(remaining) && disk == Some(&DrbdDataState::UpToDate);
    let disk =
        disk.map_or_else(|| "its volume is not up".to_owned(), |d| format!("its volume is {d}"));
    let measured = match serves(remaining) {
        true => format!("{} is active, {disk}; no standby can take over meanwhile", remaining.name),
        false => format!("{} is not active, {disk}", remaining.name),
    };
    CheckResult::new(
        safe,
        measured,
        expected,
        "see `mfsctl status`: wait for the resync, or bring the volume up on that node first",
    )
}

/// Checks that a majority of the witnesses remains. It passes if the cluster has no witnesses.
///
/// A master continues without its peer only with a majority of the votes. So even if the peer keeps
/// running, losing it later would stop the service. With one or two witnesses, no majority remains
/// without any one of them. Such a stop passes if `is_single_failure` is set, which means that the
/// masters stay in sync and no other witness is away.
fn check_quorum_remains(
    votes: RemainingVotes,
    peer_stays: bool,
    is_single_failure: bool,
) -> CheckResult {
    let RemainingVotes { remaining, needed, total } = votes;
    let expected = format!("{needed} of {total}");
    if total == 0 {
        let measured = "no witnesses: an active master continues alone, a standby never takes over \
                        alone";
        return CheckResult::new(true, measured, "1 or more witnesses", "");
    }
    if remaining < needed && is_single_failure {
        let measured = format!(
            "{remaining} of {total} are left: the masters are in sync, but if one fails meanwhile, \
             the other may stop too"
        );
        return CheckResult::new(
            true,
            measured,
            "both masters in sync, and no other witness offline",
            "",
        );
    }

    let measured = match (remaining >= needed, peer_stays) {
        (true, _) => format!("{remaining} of {} left", format_count(total, "reachable witness is")),
        (false, true) => format!(
            "{remaining} of {total} are left: a master that loses its peer then would stop serving"
        ),
        (false, false) => {
            format!("{remaining} of {total} are left: the remaining master would stop serving")
        }
    };

    let fix = match total {
        1 | 2 => {
            "stop one machine at a time, while both masters are in sync and the other machines run"
        }
        _ => "stop fewer at once, or bring other witnesses back first",
    };
    CheckResult::new(remaining >= needed, measured, expected, fix)
}
