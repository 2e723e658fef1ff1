//! Handles operator commands: holds, switchovers, planned stops and forced failovers. The entry point is
//! [`FailoverCore::on_operator_command`].

use crate::FailoverCore;
use crate::events::{FaultCause, StatusEvent};
use crate::fault::FaultCategory;
use crate::messages::{CoreAction, FailoverStep, OperatorCommand, WitnessVerb};
use crate::observation::{DrbdDiskState, DrbdRole};
use crate::reconcile::RoleJob;
use crate::votes::QueryPurpose;

impl FailoverCore {
    /// Returns whether automatic failover is paused: by a hold, by a requested restart of mfsmaster, or because the node is controlled
    /// externally.
    pub fn is_paused(&self) -> bool {
        self.externally_controlled || self.now < self.runtime.hold_until || self.now < self.runtime.restarting_until
    }

    /// Executes an operator's command if the node's state allows it. Otherwise reports a refusal and changes nothing.
    pub(crate) fn on_operator_command(&mut self, command: OperatorCommand) {
        let (now, observed) = (self.now, self.observed);
        let can_switch_over =
            observed.is_primary() && observed.is_in_sync() && !self.is_paused() && self.job.is_none() && !self.persistent.stay_down;
        let allowed = match command {
            OperatorCommand::BeginSwitchover(_) => can_switch_over,
            OperatorCommand::CommitSwitchover => now < self.runtime.yield_until && observed.has_up_to_date_peer(),
            OperatorCommand::DeclineElection => !observed.is_primary(),
            OperatorCommand::RestartMaster => observed.is_primary() && self.job.is_none(),
            OperatorCommand::StayDown => !self.is_paused(),
            // A connected peer without a disk cannot serve, but may still hold the votes.
            OperatorCommand::SeizeVotes | OperatorCommand::ForceWithoutWitnesses => {
                !observed.is_connected() || (observed.peer_role != DrbdRole::Primary && observed.has_diskless_peer())
            }
            OperatorCommand::AcceptDataLoss => !observed.is_connected(),
            OperatorCommand::MetadataRestored => observed.disk == DrbdDiskState::UpToDate,
            OperatorCommand::ReleaseVotes => observed.is_in_sync(),
            OperatorCommand::DiscardRolledBackDisk | OperatorCommand::KeepRolledBackDisk => self.can_repair_rollback(),
            OperatorCommand::EndSwitchover | OperatorCommand::Hold(_) | OperatorCommand::ReleaseHold | OperatorCommand::ClearStayDown => {
                true
            }
        };
        if !allowed {
            return self.emit(CoreAction::Report(StatusEvent::CommandRefused));
        }
        match command {
            OperatorCommand::BeginSwitchover(duration) => {
                (self.runtime.yield_until, self.runtime.keep_serving_until) =
                    (now + duration, now + duration + self.timeouts.reelection_timeout());
                self.set_healthy(false);
            }
            OperatorCommand::CommitSwitchover => {
                self.runtime.keep_serving_until = 0;
                self.reconcile();
            }
            OperatorCommand::EndSwitchover => {
                self.runtime.yield_until = 0;
                // If the peer was not elected, this node keeps serving until keepalived has elected it again.
                self.runtime.keep_serving_until =
                    if now < self.runtime.keep_serving_until { now + self.timeouts.reelection_timeout() } else { 0 };
            }
            OperatorCommand::DeclineElection => self.set_fault(FaultCategory::Other, FaultCause::Declined),
            OperatorCommand::Hold(duration) => self.runtime.hold_until = now + duration,
            OperatorCommand::ReleaseHold => {
                self.runtime.hold_until = 0;
                self.reconcile();
            }
            OperatorCommand::RestartMaster => {
                self.runtime.restarting_until = now + self.timeouts.stop + 330_000;
                self.job = Some(RoleJob::Restart(FailoverStep::StopMaster));
                self.emit(CoreAction::RunStep(FailoverStep::StopMaster));
            }
            OperatorCommand::StayDown | OperatorCommand::ClearStayDown => {
                self.persistent.stay_down = command == OperatorCommand::StayDown;
                self.emit(CoreAction::PersistState);
                if self.persistent.stay_down {
                    self.set_healthy(false);
                } else {
                    self.runtime.fault = None;
                }
                self.reconcile();
            }
            OperatorCommand::SeizeVotes => self.seize_votes(),
            OperatorCommand::ReleaseVotes => self.release_held_votes(),
            OperatorCommand::DiscardRolledBackDisk => self.start_rollback_repair(FailoverStep::FullResync, 0),
            OperatorCommand::KeepRolledBackDisk => self.start_rollback_repair(FailoverStep::KeepRolledBackDisk, 0),
            OperatorCommand::ForceWithoutWitnesses => {
                (self.fence_refused_until, self.runtime.fault, self.persistent.votes_forced) = (0, None, true);
                let token = self.token_for_claim();
                self.record_votes(token);
                if self.pending_fence.is_some() {
                    self.answer_fence(true);
                }
            }
            OperatorCommand::AcceptDataLoss | OperatorCommand::MetadataRestored => {
                (self.persistent.data_outdated, self.persistent.data_uncertain) = (false, false);
                self.emit(CoreAction::PersistState);
                if observed.has_diskless_peer() {
                    self.seize_votes();
                }
            }
        }
    }
    /// Clears any fault or cached refusal, and takes the witnesses' votes even if the peer holds them.
    fn seize_votes(&mut self) {
        (self.fence_refused_until, self.runtime.fault) = (0, None);
        let token = self.token_for_claim();
        self.schedule_vote_cleanup();
        self.query_witnesses(QueryPurpose::Seize, WitnessVerb::Seize, token, 0, self.timeouts.witness);
    }

    /// Returns whether this node still reports itself unhealthy for a switchover. Once the peer is Primary, lost or behind, this node must
    /// be healthy again: it is the standby, or the only node that can serve.
    pub(crate) fn is_yielding(&self) -> bool {
        let peer_can_take_over = self.observed.has_up_to_date_peer() && self.observed.peer_role != DrbdRole::Primary;
        self.now < self.runtime.yield_until && peer_can_take_over
    }
    /// Clears the switchover's timer once this node no longer yields, so that it cannot take effect again.
    pub(crate) fn expire_yield(&mut self) {
        if !self.is_yielding() {
            self.runtime.yield_until = 0;
        }
    }
}
