//! `mfs-ha explain`: describes what this node observes, what it would do if its peer died now, and
//! why. The entry point is [`render_explanation`].
//!
//! The prediction comes from the failover core itself, which runs in a simulation that changes
//! nothing.

use std::time::Duration;

use failover_core::{
    CoreAction, CoreEvent, DrbdDiskState, DrbdLinkState, DrbdRole, FailoverCore, FailoverStep,
    HealthProblem, Millis, NodeObservation, RebootCause, RequestedRole, RuntimeState, WitnessReply,
    WitnessVerb,
};

use super::report::query_unit_state;
use crate::machine::drbd::DrbdResourceState;
use crate::machine::{LocalMachine, uptime_ms};
use crate::monitors::transitions;
use crate::monitors::vote_counts::{count_answering_witnesses, query_vote_holders};
use crate::settings::{HaSettings, core_timeouts};
use crate::state_files::StateFiles;
use crate::witness_client::{TokenRegistry, VoteStatus, configured_witnesses};

/// The length of the simulation. No failover takes longer unless it is refused.
const MAX_SIMULATED_SECONDS: u64 = 60;
/// The time until keepalived notices that the peer is gone.
const ELECTION_DELAY_SECONDS: u64 = 4;

/// What this node does after the simulated loss of its peer.
#[derive(Debug, Clone, PartialEq, Eq)]
enum PeerLossOutcome {
    /// The node is active after this many seconds.
    Serves(u64),
    /// The node is not active, for the reason that the failover core gives.
    Refuses(&'static str),
    Reboots(RebootCause),
}

/// Returns the text of `mfs-ha explain`: this node's state and health, the vote of each witness,
/// and what the node would do if its peer died now.
pub fn render_explanation(settings: &HaSettings) -> String {
    let HaSettings { node, peer, .. } = settings;
    let holders = query_vote_holders(settings, Duration::from_secs(3));
    let mut machine = LocalMachine::new(&settings.proc);
    let mut files = StateFiles::new(settings);
    let now = uptime_ms();
    let mut memory =
        RuntimeState { requested_role: files.requested_role(), ..RuntimeState::default() };
    files.restore_runtime_state(&mut memory);
    // The agent waits only seconds for the first round of the rollback check, so that is no
    // obstacle to report.
    memory.rollback_check.confirmed = true;
    let mut core = FailoverCore::new(
        1,
        1,
        configured_witnesses(settings).0,
        files.checkpoints.restore(false),
        memory,
    );
    core.timeouts = core_timeouts(settings);
    files.load_core_state(&mut core, &TokenRegistry::default());
    let volume = machine.read_drbd_state(settings);
    let observation = machine.observe(settings, &volume);
    core.set_observation(now, &observation);
    let problem = transitions::explain_health_problem(&core, settings, &files, &volume, now / 1000);
    let paused = files.active_pause(now / 1000).map(|(left, reason)| {
        format!("automatic failover is paused for another {left} s ({reason})")
    });
    let stopped = ["mfs-ha", "keepalived"]
        .into_iter()
        .find(|name| matches!(query_unit_state(name).as_str(), "inactive" | "failed"));
    let stopped = stopped.map(|name| format!("{name}.service does not run here"));
    let missing_prerequisites =
        if observation.is_primary() { Vec::new() } else { read_missing_prerequisites(settings) };
    let has_votes = core.persistent.held_votes.is_some();

    let vote = |status: &VoteStatus| {
        let other = matches!(status, VoteStatus::HeldBy(holder) if holder != node);
        let answer = WitnessReply::Answered {
            granted: !other,
            own_token: None,
            held_by_other: other,
            revision: 0,
            known_report: Default::default(),
        };
        if status.is_voting() { answer } else { WitnessReply::Silent }
    };
    let votes: Vec<WitnessReply> = holders.iter().map(|(_, status)| vote(status)).collect();
    let agree = votes
        .iter()
        .filter(|vote| matches!(vote, WitnessReply::Answered { granted: true, .. }))
        .count();
    let count = count_answering_witnesses(settings, &holders);
    let total = votes.len();
    let outcome = simulate_peer_loss(core, observation, now, &|witness| {
        votes.get(usize::from(witness)).copied().unwrap_or(WitnessReply::Silent)
    });

    let quorum_obstacle = if total == 0 {
        Some(
            "there are no witnesses, so only a person can say that the other one is dead (mfsctl \
             failover --force)"
                .to_owned(),
        )
    } else if !count.tally.quorate {
        Some(format!("{} of {total} witnesses answer, no majority", count.answered))
    } else {
        (agree * 2 <= total)
            .then(|| format!("the witnesses name {peer}, which may have newer data"))
    };
    let justification = match () {
        () if has_votes => "it has the votes".to_owned(),
        () if observation.is_peer_known_stale() => {
            format!("the data of {peer} are known to be older")
        }
        () if total == 0 => "without witnesses the one that serves goes on".to_owned(),
        () => "it has all data, and a majority of the witnesses would agree".to_owned(),
    };
    let verb = if observation.is_primary() { "go on serving" } else { "take over" };
    let obstacle =
        paused.clone().or_else(|| Some(problem.clone()).filter(|problem| !problem.is_empty()));
    let prediction = match (outcome, &stopped) {
        (_, Some(stopped)) if !observation.is_primary() => format!("NOT {verb}: {stopped}"),
        (PeerLossOutcome::Reboots(cause), _) => {
            format!(
                "NOT {verb}, and would reboot: {}",
                quorum_obstacle.as_deref().unwrap_or(cause.message())
            )
        }
        (PeerLossOutcome::Refuses(reason), _) => {
            format!("NOT {verb}: {}", obstacle.or(quorum_obstacle).as_deref().unwrap_or(reason))
        }
        (PeerLossOutcome::Serves(_), Some(stopped)) => {
            format!("try to {verb}, and may fail: {stopped}")
        }
        (PeerLossOutcome::Serves(_), _) if !missing_prerequisites.is_empty() => {
            format!("try to {verb}, and may fail: {}", missing_prerequisites.join("; "))
        }
        (PeerLossOutcome::Serves(seconds), _) => match obstacle {
            Some(obstacle) if seconds > 2 * ELECTION_DELAY_SECONDS => {
                format!("{verb} only after about {seconds} s: {obstacle}")
            }
            _ => format!("{verb}: {justification}"),
        },
    };

    let mut lines = vec![describe_node_state(settings, &volume, &observation)];
    let health =
        if problem.is_empty() { "healthy".to_owned() } else { format!("not healthy: {problem}") };
    let requested_role = files.read_value("wish").map_or_else(
        || "no role".to_owned(),
        |requested_role| format!("the role {requested_role}"),
    );
    lines.push(format!(
        "keepalived requests {requested_role}; {}",
        paused.unwrap_or_else(|| format!("this node is {health}"))
    ));
    lines.extend(stopped);
    lines.extend(files.unreadable_state_error().filter(|error| *error != problem));
    lines.push(format!("witnesses that would agree: {agree} of {total}"));
    lines.extend(holders.iter().map(|(witness, holder)| match holder {
        VoteStatus::Abstains => {
            format!("  {} abstains: it is new or has lost its state", witness.ip())
        }
        VoteStatus::Silent => format!("  {} does not answer", witness.ip()),
        VoteStatus::Free => format!("  {} names nobody", witness.ip()),
        VoteStatus::HeldBy(holder) => format!("  {} names {holder}", witness.ip()),
    }));
    lines.push(format!("if {peer} died now, it would {prediction}\n"));
    lines.join("\n")
}

/// Returns one line with whether this node is serving, its DRBD role, the connection state, and
/// both disk states.
fn describe_node_state(
    settings: &HaSettings,
    volume: &DrbdResourceState,
    observation: &NodeObservation,
) -> String {
    let HaSettings { node, peer, resource, .. } = settings;
    if observation.role == DrbdRole::Unknown {
        return format!("{node} does not serve: resource {resource} is not up");
    }

    let DrbdResourceState { role, connection, disk, .. } = volume;
    let serves = if observation.is_primary()
        && observation.mounted
        && observation.has_vip
        && observation.master_listening
    {
        "serves"
    } else {
        "does not serve"
    };

    format!(
        "{node} {serves}: it is {role} in DRBD, {connection}; its disk is {disk}, that of {peer} \
         {}",
        volume.peer_disk_name()
    )
}

/// Returns what the standby's last readiness check found missing for a promotion. Findings about
/// witnesses and units are omitted, because the caller has just queried those.
fn read_missing_prerequisites(settings: &HaSettings) -> Vec<String> {
    let ready = std::fs::read_to_string(settings.run_dir.join("ready")).unwrap_or_default();
    let lacks = ready.lines().skip(1).filter_map(|line| line.split_once(' '));
    lacks
        .filter(|(kind, _)| !matches!(*kind, "votes" | "worker" | "keepalived"))
        .map(|(_, reason)| reason.to_owned())
        .collect()
}

/// Runs the failover core through a simulated loss of the peer, and returns the outcome.
///
/// This function stands in for DRBD, keepalived and the steps. `votes` returns each witness's reply
/// to a claim.
fn simulate_peer_loss(
    mut core: FailoverCore,
    mut observation: NodeObservation,
    now: Millis,
    votes: &dyn Fn(u8) -> WitnessReply,
) -> PeerLossOutcome {
    let mut inputs = Vec::new();
    let mut last_message = "";
    let mut frozen = false;
    for second in 0..MAX_SIMULATED_SECONDS {
        // The peer is still present at the first tick, because the core must observe its
        // disappearance.
        if second == 1 && observation.is_connected() {
            observation.link = DrbdLinkState::Connecting;
            observation.peer_role = DrbdRole::Unknown;
            if !observation.is_peer_known_stale() {
                observation.peer_disk = DrbdDiskState::Unknown;
                frozen = observation.is_primary();
                inputs.extend(frozen.then_some(CoreEvent::FenceRequested));
            }
        }

        let requested_role =
            if core.runtime.healthy { RequestedRole::Master } else { RequestedRole::Fault };
        if second >= ELECTION_DELAY_SECONDS && requested_role != core.runtime.requested_role {
            inputs.push(CoreEvent::RoleRequested(requested_role));
        }

        inputs.push(CoreEvent::Tick);
        while let Some(input) = inputs.pop() {
            let mut actions = Vec::new();
            core.handle_event(now + second * 1000, &observation, input, &mut actions);
            for action in actions {
                match action {
                    CoreAction::QueryWitness { query_id: question, witness, verb, .. } => {
                        let reply = if matches!(verb, WitnessVerb::Release) {
                            WitnessReply::Silent
                        } else {
                            votes(witness)
                        };
                        inputs.push(CoreEvent::WitnessReplied {
                            query_id: question,
                            witness,
                            reply,
                        });
                    }
                    CoreAction::QueryPeer { .. } => inputs.push(CoreEvent::PeerReplied(None)),
                    // DRBD calls the fence handler before a node becomes Primary, unless it knows
                    // that the peer's data are older.
                    CoreAction::RunStep(FailoverStep::PromoteDrbd)
                        if !observation.is_connected() && !observation.is_peer_known_stale() =>
                    {
                        inputs.push(CoreEvent::FenceRequested)
                    }
                    CoreAction::RunStep(FailoverStep::PromoteDrbd) | CoreAction::AnswerFence(_)
                        if !observation.is_primary() =>
                    {
                        let ok = action != CoreAction::AnswerFence(false)
                            && observation.disk >= DrbdDiskState::Consistent;
                        if ok {
                            observation.role = DrbdRole::Primary;
                            observation.disk = DrbdDiskState::UpToDate;
                        }
                        inputs.push(CoreEvent::StepFinished {
                            step: FailoverStep::PromoteDrbd,
                            succeeded: ok,
                        });
                    }
                    CoreAction::AnswerFence(true) => frozen = false,
                    // DRBD suspends all writes until the fence handler has answered.
                    CoreAction::RunStep(step @ FailoverStep::UnmountVolume) if frozen => {
                        inputs.push(CoreEvent::StepFinished { step, succeeded: false })
                    }
                    CoreAction::RunStep(step) => {
                        apply_simulated_step(step, &mut observation);
                        inputs.push(CoreEvent::StepFinished { step, succeeded: true });
                    }
                    CoreAction::SelfFence(cause) => return PeerLossOutcome::Reboots(cause),
                    CoreAction::Report(event) => last_message = event.message(),
                    _ => {}
                }
            }
        }

        if second > ELECTION_DELAY_SECONDS
            && observation.is_primary()
            && observation.master_listening
            && core.has_right_to_serve()
            && core.health_problem().is_none()
        {
            return PeerLossOutcome::Serves(second);
        }
    }
    PeerLossOutcome::Refuses(core.health_problem().map_or(last_message, HealthProblem::message))
}

/// Updates `observation` as if `step` had succeeded.
fn apply_simulated_step(step: FailoverStep, observation: &mut NodeObservation) {
    match step {
        FailoverStep::AddVip => observation.has_vip = true,
        FailoverStep::MountVolume => {
            observation.mounted = true;
            observation.writable = true;
        }
        FailoverStep::StartMaster => {
            observation.master_running = true;
            observation.master_listening = true;
        }
        FailoverStep::StopMaster => {
            observation.master_running = false;
            observation.master_listening = false;
        }
        FailoverStep::RemoveVip => observation.has_vip = false,
        FailoverStep::UnmountVolume => observation.mounted = false,
        FailoverStep::DemoteDrbd => observation.role = DrbdRole::Secondary,
        _ => {}
    }
}
