//! Demotes this node, or defers that while nobody else could serve. The entry point is
//! [`FailoverCore::begin_demotion`].

use super::{LostElection, RoleJob, next_step};
use crate::FailoverCore;
use crate::events::{ForcedDemotionCause, HealthProblem, StatusEvent};
use crate::messages::{CoreAction, FailoverStep, RequestedRole};
use crate::observation::DrbdDiskState;
use crate::timeouts::LOST_ELECTION_CLAIM_TIMEOUT_MS;
use crate::votes::{AT_ONCE, QueryPurpose};

impl FailoverCore {
    /// Starts a demotion, unless the node is passive already. It is forced if the node's writes
    /// wait for the answer to a fence request.
    pub(super) fn begin_demotion(&mut self) {
        let observed = self.observed;
        let is_passive = !observed.is_primary() && !observed.mounted && !observed.master_running;
        if is_passive {
            return;
        }

        if self.pending_fence.is_some() && observed.is_primary() && !observed.is_connected() {
            return self.force_demotion(ForcedDemotionCause::DemotionBlocked);
        }

        self.job = Some(RoleJob::Demote(FailoverStep::StopMaster));
        self.emit(CoreAction::RunStep(FailoverStep::StopMaster));
    }

    /// Continues or completes a demotion after one of its steps, or self-fences if the step failed.
    /// A node that is left without a disk may take DRBD down.
    pub(super) fn advance_demotion_or_self_fence(&mut self, step: FailoverStep, succeeded: bool) {
        if !succeeded && self.observed.are_writes_suspended() {
            return self.force_demotion(ForcedDemotionCause::DemotionBlocked);
        }
        if !succeeded {
            // This node must not block the promotion of its peer.
            return self.emit(CoreAction::SelfFence);
        }

        if step != FailoverStep::DemoteDrbd {
            let next = next_step(step);
            self.job = Some(RoleJob::Demote(next));
            return self.emit(CoreAction::RunStep(next));
        }

        self.job = None;
        self.emit(CoreAction::Report(StatusEvent::Demoted));
        if self.observed.disk == DrbdDiskState::Diskless {
            // From now on the peer can connect, which may have to be prevented before the next
            // tick.
            self.monitor_peer_and_take_drbd_down_if_unsafe();
        }
        self.reconcile();
    }

    /// Forgets a demotion that is in progress, so that the next tick starts it from its beginning.
    pub(crate) fn abandon_demotion(&mut self) {
        if self.is_demoting() {
            self.job = None;
        }
    }

    pub(crate) fn is_demoting(&self) -> bool {
        matches!(self.job, Some(RoleJob::Demote(_) | RoleJob::ForcedDemotion))
    }

    /// Demotes a node that keepalived does not elect, unless it keeps serving for a switchover or
    /// because its peer is lost.
    pub(super) fn begin_or_defer_demotion(&mut self) {
        let serves_during_switchover =
            self.observed.is_primary() && self.now < self.runtime.keep_serving_until;
        if serves_during_switchover {
            return;
        }

        self.try_to_defer_demotion();
        if !self.is_demotion_deferred() {
            self.begin_demotion();
        }
    }

    /// Starts the grace of a master that keepalived no longer elects, or the query that confirms
    /// its votes first.
    ///
    /// Without its peer, a master that has the right to serve does not demote itself at once:
    /// nobody else could serve, and large metadata take minutes to load.
    pub(super) fn try_to_defer_demotion(&mut self) {
        let observed = self.observed;
        if observed.are_writes_suspended() {
            return self.defer_demotion_while_suspended();
        }

        // An mfsmaster that was started by hand is visible only by its listening port.
        let has_master = observed.master_running || observed.master_listening;
        let serves_alone = observed.is_primary() && !observed.is_connected() && has_master;
        if self.lost_election != LostElection::NotLost || !serves_alone {
            return;
        }

        if self.runtime.requested_role == RequestedRole::Fault {
            // The fault may be visible to keepalived alone, for example when a cable is unplugged
            // for a moment.
            let may_serve =
                self.runtime.healthy && self.has_right_to_serve() && self.are_votes_confirmed();
            self.start_reelection_grace(may_serve);
        } else if let Some(token) = self.persistent.held_votes
            && self.has_witnesses()
        {
            self.lost_election = LostElection::ConfirmingVotes;
            self.claim_votes(
                QueryPurpose::LostElection,
                token,
                AT_ONCE,
                LOST_ELECTION_CLAIM_TIMEOUT_MS,
            );
        }
    }

    /// Renews the grace of a Primary that lacks nothing but a quorum, and ends that of any other.
    /// It cannot write meanwhile, so the votes decide and not the election.
    fn defer_demotion_while_suspended(&mut self) {
        // An HA agent that has just started has not received DRBD's fence request yet.
        let expects_decision =
            self.pending_fence.is_some() || self.lost_election == LostElection::NotLost;
        let is_sound = matches!(self.health_problem(), None | Some(HealthProblem::NoQuorum));

        // Any other mfsmaster is stopping, in a demotion that a previous HA agent has begun.
        let can_master_continue = self.observed.master_listening || self.is_starting_master();

        if expects_decision {
            self.start_reelection_grace(can_master_continue && is_sound);
        }
    }

    /// Returns whether a master that keepalived no longer elects keeps serving for the moment.
    pub(super) fn is_demotion_deferred(&self) -> bool {
        self.lost_election == LostElection::ConfirmingVotes || self.is_in_reelection_grace()
    }

    /// Returns whether this node keeps serving for a limited time although keepalived no longer
    /// elects it.
    pub fn is_in_reelection_grace(&self) -> bool {
        matches!(self.lost_election, LostElection::ServingUntil(until) if self.now < until)
    }

    /// Lets this node keep serving until keepalived can have elected it again. Without the right to
    /// serve, the grace ends at once.
    fn start_reelection_grace(&mut self, has_right_to_serve: bool) {
        let grace = if has_right_to_serve { self.timeouts.reelection_timeout() } else { 0 };
        self.lost_election = LostElection::ServingUntil(self.now + grace);
    }

    /// Handles the witnesses' answer after a lost election: this node keeps serving for a while if
    /// they confirmed its votes, and demotes itself otherwise.
    pub(crate) fn on_lost_election_claim_finished(&mut self, granted: bool) {
        // In any other state this node was elected again meanwhile.
        if self.lost_election == LostElection::ConfirmingVotes {
            self.start_reelection_grace(granted);
        }
        self.abort_unwanted_start();
        self.reconcile();
    }
}
