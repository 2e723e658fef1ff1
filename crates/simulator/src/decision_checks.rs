//! Checks that each decision about votes, markers and DRBD has a cause in what the master has seen,
//! and that each such cause leads to its decision. The entry points are
//! [`Simulation::note_decision_input`] and [`Simulation::check_decisions`].

use failover_core::{
    CoreAction, CoreEvent, DrbdDiskState, DrbdRole, FailoverStep, FaultCause, HealthProblem,
    Millis, Notification, OperatorCommand, RequestedRole, StatusEvent, WitnessMask, WitnessReply,
    WitnessVerb,
};

use crate::action_checks::CoreCall;
use crate::violations::ViolationKind;
use crate::witness::members_of;
use crate::{MACHINE_NAMES, Simulation};

/// How long after the loss of its peer a master assumes that it has a quorum.
const QUORUM_GRACE_MS: Millis = 14_000;
/// The shortest time between two routine claims of votes that the master holds. Each of them makes
/// every witness write to its disk.
const VOTE_REFRESH_INTERVAL_MS: Millis = 25_000;

/// A claim of the votes, and the witnesses that have granted it so far.
#[derive(Clone, Copy)]
struct ObservedClaim {
    query_id: u64,
    verb: WitnessVerb,
    is_for_fence: bool,
    granted_by: WitnessMask,
    replied_by: WitnessMask,
}

/// What a master has seen and decided since its HA agent started. Times are uptimes.
#[derive(Default)]
pub struct DecisionHistory {
    last_claim: Option<ObservedClaim>,
    last_claim_at: Option<Millis>,
    /// When the master last repeated its claim, if nothing has disturbed the witnesses since.
    pub last_refresh_at: Option<Millis>,
    /// When a tick last saw the peer connected.
    connected_at: Option<Millis>,
    /// When the master last heard that its peer is saving its metadata.
    peer_saving_at: Option<Millis>,
    /// Whether a hold was in force at the last tick.
    was_on_hold: bool,
    /// Whether the master has neither run a step nor claimed votes since it started mfsmaster.
    is_settled_since_start: bool,
    /// Whether an operator has told the master to seize the votes.
    pub has_seized: bool,
    /// Whether the last fault arose only because the peer was lost or had newer data, so that it
    /// must end when both are in sync.
    pub is_fault_peer_related: bool,
}

impl Simulation {
    /// Updates a master's history with the event that its core is about to receive.
    pub fn note_decision_input(&mut self, node: usize, call: &CoreCall) {
        let now = self.uptime(node);
        let can_all_witnesses_answer = self.can_all_witnesses_answer(node);
        let has_secure_votes = self.holds_majority(node)
            && !members_of(self.witness_set.current).any(|number| self.must_abstain(number));
        let history = &mut self.nodes[node].decisions;
        history.last_refresh_at =
            history.last_refresh_at.filter(|_| can_all_witnesses_answer && has_secure_votes);
        match call.event {
            CoreEvent::Tick if call.observed.is_connected() => history.connected_at = Some(now),
            CoreEvent::StepFinished { step: FailoverStep::StartMaster, succeeded } => {
                history.is_settled_since_start = succeeded
            }
            CoreEvent::Operator(OperatorCommand::SeizeVotes) => history.has_seized = true,
            CoreEvent::Notified(Notification::PeerSavingMetadata) => {
                history.peer_saving_at = Some(now)
            }
            CoreEvent::WitnessReplied { query_id, witness, reply } => {
                let Some(claim) =
                    history.last_claim.as_mut().filter(|claim| claim.query_id == query_id)
                else {
                    return;
                };
                // Only the first reply counts, which may be the timeout.
                if claim.replied_by >> witness & 1 == 0
                    && matches!(reply, WitnessReply::Answered { granted: true, .. })
                {
                    claim.granted_by |= 1 << witness;
                }
                claim.replied_by |= 1 << witness;
            }
            _ => {}
        }
    }

    /// Records a violation if an action of this call lacks its cause, or a cause has not had its
    /// effect.
    pub fn check_decisions(&mut self, node: usize, call: &CoreCall, actions: &[CoreAction]) {
        if let Some(action) = actions.iter().find(|action| self.lacks_cause(node, call, action)) {
            let description = if let CoreAction::QueryWitness { verb, .. } = action {
                format!("{verb:?}")
            } else {
                format!("{action:?}")
            };
            self.record_violation(
                ViolationKind::ForbiddenAction,
                &format!("{} has no cause for {description}", MACHINE_NAMES[node]),
            );
        }

        // The shell scripts have no markers.
        if !(self.is_legacy_shell && self.is_legacy_master[node]) {
            self.check_markers(node, call, actions);
        }

        self.check_due_decisions(node, call, actions);
        let now = self.uptime(node);
        let mut is_for_fence = self.nodes[node].history.pending_fence.is_some()
            && !matches!(call.event, CoreEvent::Operator(_));
        let history = &mut self.nodes[node].decisions;
        for action in actions {
            match *action {
                CoreAction::QueryWitness {
                    query_id,
                    verb: verb @ (WitnessVerb::Claim | WitnessVerb::Hold | WitnessVerb::Seize),
                    ..
                } => {
                    history.last_claim = Some(ObservedClaim {
                        query_id,
                        verb,
                        is_for_fence,
                        granted_by: 0,
                        replied_by: 0,
                    });
                    history.last_claim_at = Some(now);
                    history.is_settled_since_start = false;
                    history.last_refresh_at =
                        is_routine_refresh(call, verb, is_for_fence).then_some(now);
                }
                CoreAction::QueryWitness { verb: WitnessVerb::Release, .. } => {
                    history.last_claim = None
                }
                CoreAction::AnswerFence(_) => {
                    history.last_claim = None;
                    // A later claim of the same call does not belong to the request that has just
                    // been answered.
                    is_for_fence = false;
                }
                CoreAction::RunStep(_) => history.is_settled_since_start = false,
                CoreAction::Report(StatusEvent::FaultRaised(cause)) => {
                    let has_failed_alone = call.event
                        == CoreEvent::StepFinished {
                            step: FailoverStep::PromoteDrbd,
                            succeeded: false,
                        }
                        && !call.observed.is_connected();
                    history.is_fault_peer_related = has_failed_alone
                        || matches!(cause, FaultCause::LocalDataStale | FaultCause::VotesDenied);
                }
                _ => {}
            }
        }
    }

    /// Returns whether nothing that the master has seen justifies `action`.
    fn lacks_cause(&self, node: usize, call: &CoreCall, action: &CoreAction) -> bool {
        let master = &self.nodes[node];
        let observed = call.observed;
        let now = self.uptime(node);
        let history = &master.decisions;
        let persistent = master.core.persistent();
        let is_within =
            |at: Option<Millis>, duration: Millis| at.is_some_and(|at| now < at + duration);
        let is_fence_pending = master.history.pending_fence.is_some();
        let rollback_check = master.core.runtime().rollback_check;
        let is_unconfirmed = persistent.checkpoint.position.file_system != 0
            && !(rollback_check.confirmed || rollback_check.was_primary_unconfirmed)
            && !persistent.votes_forced
            && !observed.is_primary();

        match *action {
            CoreAction::AnswerFence(_) => !is_fence_pending,
            CoreAction::Report(StatusEvent::VotesWon) => observed.is_connected(),
            // A promotion beside a diskless peer must fail without a majority, instead of asking
            // for ever.
            CoreAction::QueryWitness { verb: WitnessVerb::Claim, .. }
                if matches!(call.event, CoreEvent::WitnessReplied { .. })
                    && observed.has_diskless_peer() =>
            {
                history.last_claim.is_some_and(|claim| claim.granted_by == 0)
            }
            // A peer that knows itself to be outdated cannot serve, so silent witnesses are no
            // reason to give up, once somebody has confirmed that this master was not rolled back.
            CoreAction::Report(StatusEvent::FaultRaised(FaultCause::VotesDenied)) => {
                let has_own_history =
                    self.rollback_counts[node] == 0 && persistent.checkpoint.position.offset != 0;
                !observed.is_connected()
                    && !master.history.witness_refused
                    && has_own_history
                    && rollback_check.confirmed
            }
            // A snapshot of this master has its peer outdated too.
            CoreAction::RunStep(FailoverStep::PromoteDrbd)
                if is_unconfirmed && !observed.is_connected() && observed.is_peer_known_stale() =>
            {
                master.agent_witness_set.members() == 0 || self.lacks_votes(node)
            }
            // DRBD will send a fence request, and an earlier claim would take the active master's
            // head start away.
            CoreAction::QueryWitness { verb: WitnessVerb::Claim, .. } => {
                !is_fence_pending
                    && observed.role == DrbdRole::Secondary
                    && observed.peer_disk == DrbdDiskState::Unknown
                    && observed.disk != DrbdDiskState::Diskless
            }
            CoreAction::QueryWitness { verb: WitnessVerb::Seize, .. }
                if call.event == CoreEvent::Operator(OperatorCommand::SeizeVotes) =>
            {
                master.knowledge.known_witness_epoch > master.agent_witness_set.epoch
            }
            CoreAction::QueryWitness { verb, .. } => {
                is_routine_refresh(call, verb, is_fence_pending)
                    && is_within(history.last_refresh_at, VOTE_REFRESH_INTERVAL_MS)
            }
            // DRBD sends no fence request in these cases, so the master must have asked for the
            // votes by itself.
            CoreAction::RunStep(FailoverStep::PromoteDrbd) if self.lacks_votes(node) => {
                observed.has_diskless_peer()
                    || (!observed.is_connected()
                        && observed.is_peer_known_stale()
                        && history.last_claim_at.is_none())
            }
            CoreAction::RunStep(FailoverStep::DrbdDown) => {
                persistent.rolled_back_offset.is_none() && !self.must_hide_failed_disk(node)
            }
            CoreAction::Report(StatusEvent::BecameUnhealthy(HealthProblem::NoQuorum)) => {
                master.agent_witness_set.members() != 0
                    && is_within(history.connected_at, QUORUM_GRACE_MS)
            }
            // A switchover makes the node unhealthy at once, and must not do so a second time.
            CoreAction::Report(StatusEvent::BecameUnhealthy(HealthProblem::Switchover)) => true,
            CoreAction::Report(StatusEvent::FaultRaised(FaultCause::PeerStaysPrimary)) => {
                is_within(history.peer_saving_at, 10_000)
            }
            CoreAction::PersistState => {
                call.event == CoreEvent::Tick && *persistent == call.persistent
            }
            _ => false,
        }
    }

    /// Returns whether a master's failed disk may have the newest data, and a connected peer would
    /// serve its own.
    fn must_hide_failed_disk(&self, node: usize) -> bool {
        let master = &self.nodes[node];
        let observed = self.observe(node);
        let persistent = master.core.persistent();
        let is_newest_without_witnesses = master.agent_witness_set.members() == 0
            && persistent.newest_without_votes
            && !persistent.data_outdated;
        observed.disk == DrbdDiskState::Diskless
            && (is_newest_without_witnesses
                || (persistent.held_votes.is_some() && !observed.is_connected()))
    }

    /// Records a violation if a marker on the master's system disk is set or cleared without a
    /// cause, or is not when it has to be.
    fn check_markers(&mut self, node: usize, call: &CoreCall, actions: &[CoreAction]) {
        let master = &self.nodes[node];
        let observed = call.observed;
        let before = &call.persistent;
        let after = master.core.persistent();
        let is_observation = matches!(call.event, CoreEvent::Tick | CoreEvent::DrbdChanged)
            && observed.role != DrbdRole::Unknown;
        let is_kept = call.event
            == CoreEvent::StepFinished { step: FailoverStep::KeepRolledBackDisk, succeeded: true };
        let is_seized = master.decisions.has_seized && after.held_votes.is_some();
        let may_clear =
            observed.is_in_sync() || is_kept || matches!(call.event, CoreEvent::Operator(_));
        let continues_unrecorded = observed.is_primary()
            && !observed.is_connected()
            && master.agent_witness_set.members() == 0
            && actions.contains(&CoreAction::AnswerFence(true));
        let has_outdated_peer = observed.is_primary()
            && (observed.disk, observed.peer_disk)
                == (DrbdDiskState::UpToDate, DrbdDiskState::Outdated);
        let is_newest_unrecorded = continues_unrecorded
            || (has_outdated_peer && before.held_votes.is_none() && !before.data_outdated);
        let depends_on_peer = is_observation
            && observed.disk == DrbdDiskState::Diskless
            && observed.has_up_to_date_peer();
        let has_force_expired = !observed.is_primary()
            && master.forced_at.is_none_or(|at| self.uptime(node) >= at + 600_000);

        let hears_of_newer_data = matches!(
            call.event,
            CoreEvent::PeerReplied(Some(reply)) if reply.has_newest_data_on_failed_disk
        );
        let has_been_chosen = observed.is_primary() || before.held_votes.is_some();
        let rules = [
            (
                hears_of_newer_data && !has_been_chosen && !after.data_outdated,
                "ignores that the newest data are on its peer's failed disk",
            ),
            (
                hears_of_newer_data
                    && has_been_chosen
                    && after.data_outdated
                    && !before.data_outdated,
                "distrusts data that were chosen",
            ),
            (
                is_newest_unrecorded && !after.newest_without_votes,
                "does not record that it has the newest data",
            ),
            (
                after.newest_without_votes && !before.newest_without_votes && !is_newest_unrecorded,
                "takes its data for the newest",
            ),
            (
                after.newest_without_votes && observed.is_in_sync(),
                "takes its data for newer than those of a peer that is in sync",
            ),
            (
                before.data_outdated && !after.data_outdated && !may_clear,
                "forgets that its data are outdated",
            ),
            (
                before.data_uncertain && !after.data_uncertain && !may_clear && !is_seized,
                "forgets that its data are uncertain",
            ),
            (
                is_kept && (after.data_outdated || after.data_uncertain),
                "distrusts the disk that an operator has chosen",
            ),
            (
                depends_on_peer
                    && (observed.is_primary() || observed.peer_role == DrbdRole::Primary)
                    && !after.data_outdated,
                "does not record that only its peer gets the changes",
            ),
            (
                depends_on_peer && observed.is_primary() && after.held_votes.is_some(),
                "keeps the votes, although only its peer has the data",
            ),
            (
                before.votes_forced
                    && after.votes_forced
                    && has_force_expired
                    && !matches!(call.event, CoreEvent::Operator(_)),
                "relies on a forced failover that has expired",
            ),
            (
                before.votes_forced
                    && !after.votes_forced
                    && observed.is_primary()
                    && !observed.is_connected()
                    && after.held_votes.is_some()
                    && !self.has_granted_claim(node),
                "takes a forced failover for recorded",
            ),
        ];
        self.record_first_broken_rule(node, &rules);
    }

    /// Returns whether a majority of each list of witnesses that is not empty has granted a
    /// master's last claim.
    fn has_granted_claim(&self, node: usize) -> bool {
        let master = &self.nodes[node];
        let mut lists = [master.agent_witness_set.current]
            .into_iter()
            .chain(master.agent_witness_set.previous)
            .filter(|list| *list != 0);
        master.decisions.last_claim.is_some_and(|claim| {
            lists.all(|list| (list & claim.granted_by).count_ones() > list.count_ones() / 2)
        })
    }

    /// Records a violation if this call lacks a decision that was due in it.
    fn check_due_decisions(&mut self, node: usize, call: &CoreCall, actions: &[CoreAction]) {
        let master = &self.nodes[node];
        let observed = call.observed;
        let event = call.event;
        let persistent = master.core.persistent();
        let is_fence_pending = master.history.pending_fence.is_some();
        let runs_step = |step| actions.contains(&CoreAction::RunStep(step));
        let is_accepted = |command| {
            event == CoreEvent::Operator(command)
                && !actions.iter().any(|action| {
                    matches!(action, CoreAction::Report(StatusEvent::CommandRefused(_)))
                })
        };

        let answers_fence =
            actions.iter().any(|action| matches!(action, CoreAction::AnswerFence(_)));
        let raises_fault = actions
            .iter()
            .any(|action| matches!(action, CoreAction::Report(StatusEvent::FaultRaised(_))));
        let granted_claim = master.decisions.last_claim.filter(|_| self.has_granted_claim(node));

        // While the first witnesses are being added, their votes do not count for a standby.
        let do_votes_count = observed.is_primary()
            || persistent.held_votes.is_some()
            || master.agent_witness_set.previous != Some(0);
        let has_won_fence = granted_claim.is_some_and(|claim| claim.is_for_fence)
            && is_fence_pending
            && do_votes_count
            && observed.disk != DrbdDiskState::Diskless;
        let has_seized = granted_claim.is_some_and(|claim| {
            claim.verb == WitnessVerb::Seize
                && claim.replied_by == master.agent_witness_set.members()
        });
        let is_demoted =
            event == CoreEvent::StepFinished { step: FailoverStep::DemoteDrbd, succeeded: true };
        let is_unreadable_standby = !observed.is_primary() && master.has_unreadable_state();
        let has_hold_ended =
            event == CoreEvent::Tick && master.decisions.was_on_hold && !call.paused;
        let lacks_only_mfsmaster = master.decisions.is_settled_since_start
            && call.requested_role == RequestedRole::Master
            && master.healthy
            && observed.is_in_sync()
            && !observed.master_running
            && !is_fence_pending;

        let runs_any_step = actions.iter().any(|action| matches!(action, CoreAction::RunStep(_)));
        let rules = [
            (
                has_hold_ended && lacks_only_mfsmaster && !runs_any_step && !raises_fault,
                "does not start mfsmaster after a hold",
            ),
            (
                has_seized && call.persistent.votes_forced && persistent.votes_forced,
                "does not record that the witnesses have confirmed a forced failover",
            ),
            (
                is_fence_pending
                    && call.persistent.held_votes.is_none()
                    && persistent.held_votes.is_some()
                    && !answers_fence,
                "lets DRBD wait although another claim has won the votes",
            ),
            (
                is_accepted(OperatorCommand::SeizeVotes) && observed.has_up_to_date_peer(),
                "seizes the votes of a peer that can serve",
            ),
            (has_won_fence && !answers_fence, "lets DRBD wait although it has a majority"),
            (
                has_seized
                    && (persistent.held_votes.is_none()
                        || (persistent.data_uncertain && !call.persistent.votes_forced)),
                "does not use the votes that an operator has seized",
            ),
            (
                is_fence_pending
                    && event == CoreEvent::Tick
                    && observed.is_connected()
                    && !answers_fence,
                "lets DRBD wait although its peer is back",
            ),
            (
                is_fence_pending
                    && is_accepted(OperatorCommand::ForceWithoutWitnesses)
                    && !answers_fence,
                "lets DRBD wait after a forced failover",
            ),
            (
                event == CoreEvent::FenceRequested && is_unreadable_standby && !answers_fence,
                "claims the votes, and cannot read its state",
            ),
            (
                is_demoted
                    && self.must_hide_failed_disk(node)
                    && !runs_step(FailoverStep::DrbdDown),
                "lets its peer connect to a failed disk",
            ),
            (
                is_accepted(OperatorCommand::ClearStayDown)
                    && master.core.runtime().fault.is_some()
                    && !raises_fault,
                "keeps its fault after a start",
            ),
            (
                is_accepted(OperatorCommand::StayDown)
                    && observed.master_listening
                    && call.was_idle
                    && !runs_step(FailoverStep::StopMaster)
                    && !runs_step(FailoverStep::ForceDemote),
                "keeps serving after a stop",
            ),
        ];

        self.record_first_broken_rule(node, &rules);
        let master = &mut self.nodes[node];
        master.decisions.last_claim.take_if(|_| has_seized);
        if event == CoreEvent::Tick {
            master.decisions.was_on_hold =
                self.now - master.booted_at < master.core.runtime().hold_until;
        }
        if is_accepted(OperatorCommand::ForceWithoutWitnesses) {
            master.forced_at = Some(self.now - master.booted_at);
        }
    }
}

/// Returns whether a request with `verb` is the periodic repetition of the claim of a master that
/// serves.
fn is_routine_refresh(call: &CoreCall, verb: WitnessVerb, is_fence_pending: bool) -> bool {
    let serves = call.observed.master_listening && call.requested_role == RequestedRole::Master;
    verb == WitnessVerb::Hold && call.event == CoreEvent::Tick && serves && !is_fence_pending
}
