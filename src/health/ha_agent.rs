//! Finds faults and contradictions in the reports of the two HA agents, which cover keepalived,
//! DRBD, the volume, mfsmaster and the votes. The entry point is [`evaluate_agent_reports`].

use std::collections::{BTreeMap, BTreeSet};
use std::net::Ipv4Addr;

use agent_status::{UnhealthyReason, legacy};

use super::catalogue::node::MASTER_UNREACHABLE;
use super::catalogue::{FindingDefinition, ha_agent, pair};
use super::rules::{failover, volume_space};
use super::{CLUSTER, Finding, Findings, drbd, quorum_wait, rollback};
use crate::fact::drbd_status::DrbdConnectionState;
use crate::fact::ha_report::{AgentQueryError, HaReport, SpaceState, WitnessVoteState};
use crate::plural::format_count;
use crate::step::ha_agent::split_brain::TWO_MASTERS_HOLD_REASON;

/// A master's name and its HA agent's report, or the reason why there is none.
pub type NamedAgentReport = (String, Result<HaReport, AgentQueryError>);

/// Returns the problems in the reports of both masters, the most severe first. Healthy state
/// produces no findings.
pub fn evaluate_agent_reports(agent_reports: &[NamedAgentReport]) -> Vec<Finding> {
    let mut findings = Findings { rule: "takeover", items: Vec::new() };
    let reports: Vec<&HaReport> =
        agent_reports.iter().filter_map(|(_, r)| r.as_ref().ok()).collect();
    for (node, reason) in agent_reports.iter().filter_map(|(n, r)| r.as_ref().err().map(|e| (n, e)))
    {
        let (definition, message, fix) = match reason {
            AgentQueryError::AgentMissing => (
                &ha_agent::TAKEOVER_UNASKED,
                reason.to_string(),
                format!("run `mfsctl provision --limit {node} --only takeover,serving,standby`"),
            ),
            AgentQueryError::Unreachable(_) => (
                &MASTER_UNREACHABLE,
                format!("the node could not be reached: {reason}"),
                "make it reachable, or check at its console whether it runs: its state is not \
                 known"
                    .to_owned(),
            ),
            AgentQueryError::Failed(_) => (
                &ha_agent::TAKEOVER_UNASKED,
                reason.to_string(),
                format!("see `mfsctl logs {node}`; `mfsctl doctor` looks for the cause"),
            ),
        };
        findings.add_with_fix(definition, node, message, "both masters answer", fix);
    }

    for report in &reports {
        if let Some(extent) = report.rolled_back {
            rollback::add_rollback_finding(&mut findings, &report.node, extent);
        }
        if let Some(failure) = report.checkpoint_failure {
            rollback::add_checkpoint_finding(&mut findings, &report.node, failure);
        }

        check_agent_units(report, &mut findings);
        check_node_fitness(report, &mut findings);
        if let Some(ready) = report
            .readiness
            .as_ref()
            .filter(|r| report.role != "Primary" && !r.obstacles.is_empty())
        {
            let lacks_quorum = report.votes.as_ref().is_some_and(|votes| !votes.is_empty())
                && !report.has_majority_where(WitnessVoteState::can_vote);
            let (node, obstacles) = (&report.node, &ready.obstacles);
            failover::add_unready_standby_finding(node, obstacles, lacks_quorum, &mut findings);
        }

        check_role_consistency(report, &mut findings);
        check_witness_votes(report, &mut findings);
    }

    let all_answered = reports.len() == agent_reports.len();
    check_pair_roles(&reports, all_answered, &mut findings);
    check_pauses(&reports, &mut findings);
    check_requested_roles(&reports, &mut findings);

    for report in reports.iter().filter(|report| is_waiting_for_quorum(report)) {
        quorum_wait::add_quorum_wait_finding(&mut findings, &report.node);
        quorum_wait::redirect_remedies_to_quorum_wait(&mut findings.items, &report.node);
    }
    rollback::redirect_remedies_to_rollback(&mut findings.items);
    findings.items.sort_by_key(|f| std::cmp::Reverse(f.severity));
    findings.items
}

/// Returns whether the report is that of a Primary that has given up the virtual IP because it has
/// neither its peer nor a quorum.
fn is_waiting_for_quorum(report: &HaReport) -> bool {
    report.role == "Primary"
        && !report.vip
        && !report.is_replicating()
        && report.unhealthy_reason() == UnhealthyReason::NoQuorum
}

/// Describes the promotions and demotions that ending the pause of failover would trigger. It is
/// empty if nothing would change.
pub fn describe_moves_after_release(agent_reports: &[NamedAgentReport]) -> Vec<String> {
    agent_reports
        .iter()
        .filter_map(|(_, r)| r.as_ref().ok())
        .filter_map(describe_pending_transition)
        .collect()
}

/// Describes what the node would do to reach the role that keepalived requests, or returns `None`
/// if it needs to do nothing.
fn describe_pending_transition(report: &HaReport) -> Option<String> {
    let primary = report.role == "Primary";
    let name = &report.node;
    match report.requested_role.as_str() {
        "backup" | "fault" if is_waiting_for_quorum(report) => None,
        "master" if !primary => {
            Some(format!("{name} becomes active: keepalived has elected it meanwhile"))
        }
        "master" if !report.listening => {
            Some(format!("{name} restarts mfsmaster, which is not running"))
        }
        "master" if matches!(report.disk.as_str(), "Diskless" | "Failed" | "Detaching") => {
            Some(format!(
                "{name} stops mfsmaster and releases the volume: it has no disk; if the other \
                 master cannot take over, no master is active"
            ))
        }
        "backup" | "fault" | "stop" if primary || report.mounted => Some(format!(
            "{name} stops mfsmaster and releases the volume: keepalived requests the role {}",
            report.requested_role
        )),
        "undecided" if primary => Some(format!(
            "{name} releases the volume, unless keepalived elects it again within seconds: \
             keepalived was restarted"
        )),
        _ => None,
    }
}

/// Reports if keepalived, the worker or the HA agent is not active.
fn check_agent_units(report: &HaReport, findings: &mut Findings) {
    for (unit, state) in [
        ("keepalived", &report.keepalived),
        ("mfs-ha", &report.worker),
        ("mfs-ha-agent", &report.agent),
    ] {
        if state != "active" {
            let fix = ha_agent::TAKEOVER_UNIT_DOWN.fix_for_node(&report.node).replace("UNIT", unit);
            findings.add_with_fix(
                &ha_agent::TAKEOVER_UNIT_DOWN,
                &report.node,
                format!("{unit} is {state}"),
                "active",
                fix,
            );
        }
    }
}

/// Reports a master that is unhealthy or locked out after a fault, or whose DRBD connection is
/// impaired.
fn check_node_fitness(report: &HaReport, findings: &mut Findings) {
    if report.healthy != Some(true) {
        let why = if report.unhealthy_reason.is_empty() {
            "the agent has not reported yet"
        } else {
            &report.unhealthy_reason
        };
        let message = format!("not healthy: {why}");
        let reason = report.unhealthy_reason();
        if reason == UnhealthyReason::StoppedByOperator {
            findings.add(&ha_agent::STOPPED_ON_PURPOSE, &report.node, message, "healthy");
        } else if reason == UnhealthyReason::Switchover {
            findings.add(
                &ha_agent::TAKEOVER_BUSY,
                &report.node,
                "a planned switchover is in progress",
                "none",
            );
        } else {
            let fix = failover::unhealthy_agent_fix(&report.node, Some(reason));
            findings.add_with_fix(&ha_agent::AGENT_UNFIT, &report.node, message, "healthy", fix);
        }
    }

    if let Some(fault) = &report.fault {
        let message = format!(
            "locked out by a fault for another {}: {}",
            fault.format_remaining(),
            fault.reason
        );
        findings.add(&ha_agent::TAKEOVER_FAULT, &report.node, message, "no fault");
    }

    if let Some(definition) =
        drbd::explain_connection_state(&DrbdConnectionState::from_drbd_name(&report.connection))
            .definition
    {
        let lost_for = report.lost_seconds.map_or_else(String::new, |s| format!(" for {s} s"));
        let message = format!(
            "replication is {}{lost_for}, {}/{}",
            report.connection, report.disk, report.peer_disk
        );
        let fix = "if a side is StandAlone, run `mfsctl split-brain show`; otherwise check the \
                   peer and the network";
        findings.add_with_fix(
            definition,
            &report.node,
            message,
            "Connected, UpToDate/UpToDate",
            fix,
        );
    }
}

/// Reports a mount, virtual IP or mfsmaster that does not match the node's DRBD role, and a nearly
/// full volume. During a promotion or demotion it only adds a notice.
fn check_role_consistency(report: &HaReport, findings: &mut Findings) {
    if report.busy {
        findings.add(
            &ha_agent::TAKEOVER_BUSY,
            &report.node,
            "a promotion or demotion is in progress",
            "none",
        );
        return;
    }

    let primary = report.role == "Primary";
    if let Some(space) = report.space.as_ref().filter(|s| primary && s.state != SpaceState::Ok) {
        let in_sync =
            report.is_replicating() && report.disk == "UpToDate" && report.peer_disk == "UpToDate";
        volume_space::add_volume_space_finding(findings, &report.node, space, in_sync);
    }
    if !primary && report.mounted {
        let message = "something is mounted at the mount point, but the node is not Primary";
        // Unless failover is paused, the HA agent does that by itself.
        let fix = "check what is mounted (`findmnt`), then run `mfs-ha demote` on that node to \
                   unmount it";
        findings.add_with_fix(
            &pair::MOUNTED_NOT_PRIMARY,
            &report.node,
            message,
            "mounted on the Primary only",
            fix,
        );
    }

    let mut add_if =
        |condition: bool, definition: &FindingDefinition, message: &str, expected: &str| {
            if condition {
                findings.add(definition, &report.node, message, expected);
            }
        };
    if primary {
        add_if(
            !report.mounted,
            &pair::PRIMARY_NOT_MOUNTED,
            "the node is Primary, but the volume is not mounted",
            "mounted on the Primary",
        );
        add_if(
            !report.vip,
            &pair::MASTER_WITHOUT_VIP,
            "the node is Primary, but does not have the virtual IP",
            "the virtual IP on the Primary",
        );
        add_if(
            !report.listening,
            &pair::MASTER_NOT_RUNNING,
            "the node is Primary, but mfsmaster does not listen",
            "mfsmaster listens on the Primary",
        );
    } else {
        add_if(
            report.vip,
            &pair::VIP_NOT_ON_PRIMARY,
            "the node has the virtual IP, but is not Primary",
            "the virtual IP on the Primary",
        );
        add_if(
            report.listening,
            &pair::MASTER_ON_STANDBY,
            "mfsmaster listens, but the node is not Primary",
            "mfsmaster on the Primary only",
        );
    }
}

/// Reports witnesses that do not answer or abstain, an unfinished or missed change of the
/// witnesses, and votes that the node holds without need or only believes that it holds.
fn check_witness_votes(report: &HaReport, findings: &mut Findings) {
    if report.witness_change_pending {
        let message = "a quorum of the old witnesses is needed too";
        findings.add(
            &ha_agent::WITNESSES_CHANGE,
            &report.node,
            message,
            "both masters use the same witnesses",
        );
    }

    if report.witness_list_outdated {
        findings.add(
            &ha_agent::WITNESS_LIST_OUTDATED,
            &report.node,
            "its list of the witnesses is outdated",
            "the current list",
        );
    }

    let Some(votes) = &report.votes else {
        findings.add(
            &ha_agent::VOTES_ASKED,
            &report.node,
            "another query to the witnesses is running",
            "an answer",
        );
        return;
    };

    check_witnesses_can_vote(report, votes, findings);
    check_new_chunks_known(report, votes, findings);
    check_held_votes(report, votes, findings);
}

/// Reports witnesses that do not answer or abstain, and whether the others still form a quorum.
fn check_witnesses_can_vote(
    report: &HaReport,
    votes: &BTreeMap<Ipv4Addr, WitnessVoteState>,
    findings: &mut Findings,
) {
    let majority_answered = report.has_majority_where(WitnessVoteState::can_vote);
    let witnesses_in = |state: WitnessVoteState| -> Vec<String> {
        let matching = votes.iter().filter(|(_, vote)| **vote == state);
        matching.map(|(address, _)| address.to_string()).collect()
    };

    let silent = witnesses_in(WitnessVoteState::Silent);
    if !silent.is_empty() {
        let message = format!(
            "{} of {} not answer: {}",
            silent.len(),
            format_count(votes.len(), "witness does"),
            silent.join(", ")
        );
        if majority_answered {
            findings.add(&ha_agent::WITNESS_SILENT, &report.node, message, "all answer");
        } else {
            let message = format!("{message}; without quorum this master cannot continue alone");
            findings.add(
                &ha_agent::WITNESS_MAJORITY_LOST,
                &report.node,
                message,
                "a quorum answers",
            );
        }
    }

    let abstaining = witnesses_in(WitnessVoteState::Abstains);
    if !abstaining.is_empty() {
        let message = format!(
            "{} of {} lost the saved state and cannot vote: {}",
            abstaining.len(),
            format_count(votes.len(), "witness has"),
            abstaining.join(", ")
        );
        findings.add(&ha_agent::WITNESS_ABSTAINS, &report.node, message, "all can vote");
        if !majority_answered && silent.is_empty() {
            let message = "too few witnesses can vote: without quorum this master cannot continue \
                           alone";
            let fix = ha_agent::WITNESS_ABSTAINS.fix_for_node(&report.node);
            findings.add_with_fix(
                &ha_agent::WITNESS_MAJORITY_LOST,
                &report.node,
                message,
                "a quorum can vote",
                fix,
            );
        }
    }
}

/// Reports a master that could not determine after a crash which new chunks exist.
fn check_new_chunks_known(
    report: &HaReport,
    votes: &BTreeMap<Ipv4Addr, WitnessVoteState>,
    findings: &mut Findings,
) {
    // Only the HA script of an earlier mfsctl reports this. A witness that does not answer at all
    // is reported by `check_witnesses_can_vote`.
    let is_about_silent = |reason: &str| {
        votes.iter().any(|(witness, vote)| {
            *vote == WitnessVoteState::Silent && legacy::mentions_chunkserver(reason, *witness)
        })
    };
    if let Some(reason) =
        report.new_chunks_unknown_reason.as_ref().filter(|reason| !is_about_silent(reason))
    {
        let message =
            format!("after a crash the node could not determine which new chunks exist: {reason}");
        findings.add(
            &ha_agent::NEW_CHUNKS_UNTOLD,
            &report.node,
            message,
            "all chunkservers answer",
        );
    }
}

/// Reports votes that the node holds without need, or only believes that it holds.
fn check_held_votes(
    report: &HaReport,
    votes: &BTreeMap<Ipv4Addr, WitnessVoteState>,
    findings: &mut Findings,
) {
    let majority_answered = report.has_majority_where(WitnessVoteState::can_vote);
    let has_majority = report.has_majority_where(
        |v| matches!(v, WitnessVoteState::Held(holder) if *holder == report.node),
    );

    if report.holds_votes && !has_majority && majority_answered {
        let others = votes.values().filter_map(|v| match v {
            WitnessVoteState::Held(holder) if *holder != report.node => Some(holder.clone()),
            _ => None,
        });
        let others: BTreeSet<String> = others.collect();
        let others = if others.is_empty() {
            "nobody".to_owned()
        } else {
            others.into_iter().collect::<Vec<_>>().join(" and ")
        };
        let message =
            format!("the node believes that it has quorum, but the witnesses vote for {others}");
        findings.add(&ha_agent::VOTES_TAKEN, &report.node, message, "the same holder everywhere");
    } else if report.holds_votes && report.is_replicating() {
        findings.add(
            &ha_agent::VOTES_KEPT,
            &report.node,
            "the node holds the votes although the peer is connected",
            "released",
        );
    }
}

/// Reports two Primaries or none, two holders of the virtual IP, and masters that disagree about
/// each other's DRBD role.
fn check_pair_roles(reports: &[&HaReport], all_answered: bool, findings: &mut Findings) {
    let nodes_where = |test: &dyn Fn(&HaReport) -> bool| {
        reports.iter().filter(|r| test(r)).map(|r| r.node.as_str()).collect::<Vec<_>>()
    };
    let primaries = nodes_where(&|r| r.role == "Primary");
    let holders = nodes_where(&|r| r.vip);
    if primaries.len() > 1 {
        let message = format!("{} are both Primary", primaries.join(" and "));
        findings.add_with_fix(
            &pair::DRBD_TWO_PRIMARIES,
            CLUSTER,
            message,
            "one Primary",
            super::rules::pair::two_primaries_fix(holders.len()),
        );
    }

    if holders.len() > 1 {
        findings.add(
            &pair::VIP_TWO,
            CLUSTER,
            format!("{} both have the virtual IP", holders.join(" and ")),
            "one holder",
        );
    }

    if primaries.is_empty() && all_answered && !reports.iter().any(|r| r.busy) {
        findings.add(
            &pair::DRBD_NO_PRIMARY,
            CLUSTER,
            "neither master is Primary: clients are not served",
            "one Primary",
        );
    }

    if let [a, b] = reports
        && reports.iter().all(|r| r.is_replicating() && !r.busy)
    {
        for (here, there) in
            [(a, b), (b, a)].into_iter().filter(|(here, there)| here.peer_role != there.role)
        {
            let message = format!(
                "this node sees {} as {}, but that node reports {}",
                there.node, here.peer_role, there.role
            );
            findings.add(&ha_agent::PEER_VIEW_DIFFERS, &here.node, message, "the same on both");
        }
    }
}

/// Reports each pause of failover, and a pause that is set on only one master.
fn check_pauses(reports: &[&HaReport], findings: &mut Findings) {
    for report in reports {
        if let Some(hold) = &report.hold {
            failover::add_pause_finding(findings, &report.node, hold.describe(), hold);
        }
    }
    if let [a, b] = reports
        && a.hold.is_some() != b.hold.is_some()
    {
        let (paused, unpaused) = if a.hold.is_some() { (a, b) } else { (b, a) };
        // After both masters served, one of them is paused on purpose to keep it from serving
        // again.
        if paused.hold.as_ref().is_some_and(|hold| hold.reason == TWO_MASTERS_HOLD_REASON) {
            return;
        }
        let message = format!(
            "automatic failover is paused on {} only: {} was restarted, or was not reached; it may \
             still take over",
            paused.node, unpaused.node
        );
        findings.add(&ha_agent::HOLD_ON_ONE, CLUSTER, message, "on both or on none");
    }
}

/// Reports if keepalived has elected both masters, or if a master does not have the role that
/// keepalived requests.
fn check_requested_roles(reports: &[&HaReport], findings: &mut Findings) {
    let nodes_requesting = |role: &str| {
        reports
            .iter()
            .filter(|r| r.requested_role == role)
            .map(|r| r.node.as_str())
            .collect::<Vec<_>>()
    };
    let masters = nodes_requesting("master");
    if masters.len() > 1 {
        let message = format!("keepalived has elected {} at the same time", masters.join(" and "));
        findings.add(&ha_agent::TWO_WISHES, CLUSTER, message, "one elected master");
    }
    for report in
        reports.iter().filter(|r| !r.busy && r.unhealthy_reason() != UnhealthyReason::Switchover)
    {
        let Some(transition) = describe_pending_transition(report) else { continue };
        if report.hold.is_some() {
            findings.add(
                &ha_agent::WISH_AFTER_HOLD,
                &report.node,
                format!("when the pause ends: {transition}"),
                "the requested role",
            );
        } else if report.role != "Primary" || report.requested_role != "master" {
            let message = format!("the node does not have the requested role: {transition}");
            findings.add(&ha_agent::WISH_DISAGREES, &report.node, message, "the requested role");
        }
    }
}

#[cfg(test)]
mod tests {
    //! Tests the findings that are derived from the reports of the HA agents.

    use super::*;
    use crate::fact::ha_report::{MetadataVolumeSpace, TimedSuspension};
    use crate::health::is_healthy;
    use crate::health::testing::healthy_agent_reports;

    /// Sets up a change from one witness to three, of which the one named `silent` does not answer.
    fn set_witness_change(report: &mut HaReport, silent: &str) {
        let address = |n: &str| format!("10.0.0.{n}").parse().unwrap();
        let vote = |n: &str| {
            (
                address(n),
                if n == silent { WitnessVoteState::Silent } else { WitnessVoteState::Free },
            )
        };
        report.votes = Some(["1", "2", "3"].map(vote).into());
        report.witness_lists = vec![["1", "2", "3"].map(address).into(), vec![address("1")]];
    }

    /// Returns the reports of a healthy pair with m1 active, after `change` has modified them.
    fn agent_reports_with(change: impl Fn(&mut HaReport, &mut HaReport)) -> [NamedAgentReport; 2] {
        let (mut active, mut standby) = healthy_agent_reports("m1", "m2");
        change(&mut active, &mut standby);
        [("m1".to_owned(), Ok(active)), ("m2".to_owned(), Ok(standby))]
    }

    fn describe_findings(change: impl Fn(&mut HaReport, &mut HaReport)) -> String {
        evaluate_agent_reports(&agent_reports_with(change))
            .iter()
            .map(|f| format!("{} {}: {}\n", f.severity.as_str(), f.subject, f.message))
            .collect()
    }

    #[test]
    fn every_contradiction_is_named() {
        type InjectFault = fn(&mut HaReport, &mut HaReport);
        fn sample_pause() -> Option<TimedSuspension> {
            Some(TimedSuspension {
                seconds_left: 90,
                reason: "new switch".into(),
                set_by: "ann@desk".into(),
            })
        }

        let cases: &[(&str, InjectFault)] = &[
            ("critical cluster: m1 and m2 are both Primary", |_, b| b.role = "Primary".into()),
            ("critical m2: the node has the virtual IP, but is not Primary", |_, b| b.vip = true),
            ("neither master is Primary", |a, _| a.role = "Secondary".into()),
            ("critical m1: the node is Primary, but the volume is not mounted", |a, _| {
                a.mounted = false
            }),
            ("critical m1: the node is Primary, but mfsmaster does not listen", |a, _| {
                a.listening = false
            }),
            ("critical m2: mfsmaster listens, but the node is not Primary", |_, b| {
                b.listening = true
            }),
            ("critical cluster: keepalived has elected m1 and m2 at the same time", |_, b| {
                b.requested_role = "master".into()
            }),
            (
                "warning m1: the node does not have the requested role: m1 stops mfsmaster",
                |a, _| a.requested_role = "backup".into(),
            ),
            ("warning cluster: automatic failover is paused on m1 only", |a, _| {
                a.hold = sample_pause()
            }),
            ("warning m2: paused for another 90 s, by ann@desk: new switch", |a, b| {
                a.hold = sample_pause();
                b.hold = sample_pause();
            }),
            ("warning m1: when the pause ends: m1 stops mfsmaster", |a, _| {
                a.hold = sample_pause();
                a.requested_role = "stop".into();
            }),
            ("warning m1: keepalived is failed", |a, _| a.keepalived = "failed".into()),
            ("warning m2: mfs-ha-agent is inactive", |_, b| b.agent = "inactive".into()),
            ("critical m2: replication is StandAlone", |_, b| b.connection = "StandAlone".into()),
            (
                "critical m1: the node believes that it has quorum, but the witnesses vote for m2",
                |a, _| {
                    a.holds_votes = true;
                    a.votes = Some(
                        [("10.0.0.1".parse().unwrap(), WitnessVoteState::Held("m2".into()))].into(),
                    );
                },
            ),
            ("without quorum this master cannot continue alone", |a, _| {
                a.votes = Some([("10.0.0.1".parse().unwrap(), WitnessVoteState::Silent)].into())
            }),
            ("without quorum this master cannot continue alone", |_, b| set_witness_change(b, "1")),
            ("1 of 3 witnesses do not answer: 10.0.0.2", |_, b| set_witness_change(b, "2")),
            (
                "warning m2: after a crash the node could not determine which new chunks exist: \
                 chunkserver 10.0.0.12 cannot tell",
                |_, b| {
                    b.new_chunks_unknown_reason =
                        Some("chunkserver 10.0.0.12 cannot tell: see its journal".into())
                },
            ),
            ("warning m2: its list of the witnesses is outdated", |_, b| {
                b.witness_list_outdated = true
            }),
            (
                "warning m1: 1 of 1 witness has lost the saved state and cannot vote: 10.0.0.1",
                |a, _| {
                    a.votes =
                        Some([("10.0.0.1".parse().unwrap(), WitnessVoteState::Abstains)].into())
                },
            ),
            ("warning m2: a quorum of the old witnesses is needed too", |_, b| {
                b.witness_change_pending = true
            }),
            (
                "warning m1: this node sees m2 as Primary, but that node reports Secondary",
                |a, _| a.peer_role = "Primary".into(),
            ),
            (
                "warning m1: the metadata volume is nearly full: 20 of 505 MiB free, 25 MiB in \
                 reserve",
                |a, _| a.space = MetadataVolumeSpace::parse("low 20 505 25"),
            ),
            ("critical m1: the metadata volume is FULL: 3 of 505 MiB free, no reserve", |a, _| {
                a.space = MetadataVolumeSpace::parse("full 3 505 0")
            }),
            ("warning m2: not healthy: the disk is Diskless", |_, b| {
                b.healthy = Some(false);
                b.unhealthy_reason = "the disk is Diskless".into();
            }),
        ];

        for (expected, inject_fault) in cases {
            let text = describe_findings(inject_fault);
            assert!(text.contains(expected), "{expected:?} is not in:\n{text}");
        }

        let lost = evaluate_agent_reports(&[
            ("m1".into(), Ok(healthy_agent_reports("m1", "m2").0)),
            ("m2".into(), Err(AgentQueryError::Unreachable("unreachable".into()))),
        ]);
        assert!(
            lost[0].message.contains("could not be reached: unreachable") && !is_healthy(&lost)
        );
        assert!(
            lost[0].fix.contains("at its console") && !lost[0].fix.contains("provision"),
            "{}",
            lost[0].fix
        );

        let old = evaluate_agent_reports(&[
            ("m1".into(), Ok(healthy_agent_reports("m1", "m2").0)),
            ("m2".into(), Err(AgentQueryError::AgentMissing)),
        ]);
        assert_eq!(old[0].fix, "run `mfsctl provision --limit m2 --only takeover,serving,standby`");
        assert!(!describe_findings(|_, b| set_witness_change(b, "2")).contains("without quorum"));
    }

    #[test]
    fn two_primaries_advice_depends_on_vip_holders() {
        let fix = |vip: bool| {
            let findings = evaluate_agent_reports(&agent_reports_with(|_, b| {
                b.role = "Primary".into();
                b.vip = vip;
            }));
            findings.into_iter().find(|f| f.id == Some("drbd-two-primaries")).unwrap().fix
        };
        assert_eq!(
            [fix(false), fix(true)],
            [1, 2].map(crate::health::rules::pair::two_primaries_fix)
        );
    }

    /// That pause belongs on one master only.
    #[test]
    fn pause_after_two_primaries_is_not_to_be_released() {
        let advice = |why: &str| {
            let findings = evaluate_agent_reports(&agent_reports_with(|_, b| {
                b.hold = Some(TimedSuspension {
                    seconds_left: 90,
                    reason: why.into(),
                    set_by: "root@m2".into(),
                })
            }));
            findings.into_iter().map(|f| f.fix).collect::<Vec<_>>().join("; ")
        };
        assert!(advice("new switch").contains("`mfsctl ha resume`"));
        assert!(!advice("two-masters").contains("ha resume"), "{}", advice("two-masters"));
    }

    #[test]
    fn healthy_pair_verification_and_running_transition_are_not_faults() {
        assert_eq!(describe_findings(|_, _| ()), "");
        assert_eq!(
            describe_findings(
                |a, b| (a.connection, b.connection) = ("VerifyS".into(), "VerifyT".into())
            ),
            ""
        );

        let text = describe_findings(|a, _| {
            a.busy = true;
            a.mounted = false;
            a.listening = false;
        });
        assert_eq!(text, "notice m1: a promotion or demotion is in progress\n");

        let text = describe_findings(|a, _| {
            a.healthy = Some(false);
            a.unhealthy_reason = "planned switchover to m2 (mfsctl)".into();
            a.requested_role = "fault".into();
        });
        assert_eq!(text, "notice m1: a planned switchover is in progress\n");
    }

    #[test]
    fn transitions_after_release_are_described() {
        assert!(describe_moves_after_release(&agent_reports_with(|_, _| ())).is_empty());
        let transitions = describe_moves_after_release(&agent_reports_with(|a, b| {
            a.requested_role = "undecided".into();
            b.requested_role = "master".into();
        }));
        assert!(
            transitions[0].contains("keepalived was restarted")
                && transitions[1].contains("m2 becomes active"),
            "{transitions:?}"
        );

        let transitions =
            describe_moves_after_release(&agent_reports_with(|a, _| a.disk = "Diskless".into()));
        assert!(
            transitions.len() == 1
                && transitions[0]
                    .contains("m1 stops mfsmaster and releases the volume: it has no disk"),
            "{transitions:?}"
        );
    }
}
