//! Handles operator commands: holds, switchovers, planned stops and forced failovers. The entry
//! point is [`FailoverCore::on_operator_command`].

use crate::FailoverCore;
use crate::events::{FaultCause, RefusalReason, StatusEvent};
use crate::fault::FaultCategory;
use crate::messages::{CoreAction, FailoverStep, OperatorCommand, WitnessVerb};
use crate::observation::{DrbdDiskState, DrbdRole, Millis, NodeObservation};
use crate::reconcile::RoleJob;
use crate::timeouts::{FORCED_VOTES_VALIDITY_MS, RESTART_PAUSE_MS};
use crate::votes::{AT_ONCE, QueryPurpose};

impl FailoverCore {
    /// Returns whether automatic failover is paused: by a hold, by a requested restart of
    /// mfsmaster, or because the node is controlled externally.
    pub fn is_paused(&self) -> bool {
        self.externally_controlled || self.has_pause_timer(self.now)
    }

    /// Returns whether a hold or a requested restart of mfsmaster is in force at the uptime `now`.
    fn has_pause_timer(&self, now: Millis) -> bool {
        now < self.runtime.hold_until || now < self.runtime.restarting_until
    }

    /// Checks whether the node's state allows an operator's command, and changes nothing. A caller
    /// that has to write to a disk before the command may take effect asks this first.
    ///
    /// # Errors
    /// The first reason for which the core would refuse the command.
    pub fn check_operator_command(
        &self,
        now: Millis,
        observed: &NodeObservation,
        command: OperatorCommand,
    ) -> Result<(), RefusalReason> {
        let require =
            |condition: bool, reason: RefusalReason| if condition { Ok(()) } else { Err(reason) };
        let primary = require(observed.is_primary(), RefusalReason::NotPrimary);
        let in_sync = require(observed.is_in_sync(), RefusalReason::NotInSync);
        let not_paused = require(!self.has_pause_timer(now), RefusalReason::Paused);

        match command {
            OperatorCommand::SeizeVotes
            | OperatorCommand::ForceWithoutWitnesses
            | OperatorCommand::AcceptDataLoss
            | OperatorCommand::RestartMaster
                if self.runtime.is_demotion_forced =>
            {
                Err(RefusalReason::Busy)
            }
            OperatorCommand::BeginSwitchover(_) => {
                primary.and(in_sync).and(not_paused)?;
                require(self.job.is_none() && !self.externally_controlled, RefusalReason::Busy)?;
                require(!self.persistent.stay_down, RefusalReason::StoppedByOperator)
            }
            // A short network outage since the switchover began leaves the peer behind.
            OperatorCommand::CommitSwitchover => {
                require(observed.has_up_to_date_peer(), RefusalReason::PeerNotUpToDate)?;
                require(now < self.runtime.yield_until, RefusalReason::NoSwitchover)
            }
            OperatorCommand::DeclineElection => {
                require(!observed.is_primary(), RefusalReason::IsPrimary)
            }
            OperatorCommand::RestartMaster => {
                primary.and(require(self.job.is_none(), RefusalReason::Busy))
            }
            OperatorCommand::StayDown => not_paused,
            // The state that cannot be read may be the record of the stop.
            OperatorCommand::ClearStayDown => require(
                self.persistent.stay_down || self.state_unreadable,
                RefusalReason::NotStopped,
            ),
            // A connected peer without a disk cannot serve, but may still hold the votes.
            OperatorCommand::SeizeVotes | OperatorCommand::ForceWithoutWitnesses => {
                let is_peer_diskless_standby =
                    observed.peer_role != DrbdRole::Primary && observed.has_diskless_peer();
                let peer_cannot_serve = !observed.is_connected() || is_peer_diskless_standby;
                require(peer_cannot_serve, RefusalReason::PeerConnected)?;

                // The votes of an earlier list would not keep the peer from winning those of the
                // current one when it returns.
                let is_pointless =
                    command == OperatorCommand::SeizeVotes && self.is_witness_list_outdated();
                require(!is_pointless, RefusalReason::WitnessListOutdated)
            }
            OperatorCommand::AcceptDataLoss => {
                require(!observed.is_connected(), RefusalReason::PeerConnected)
            }
            OperatorCommand::MetadataRestored => {
                require(observed.disk == DrbdDiskState::UpToDate, RefusalReason::DiskNotUpToDate)
            }
            OperatorCommand::ReleaseVotes => in_sync,
            OperatorCommand::DiscardRolledBackDisk | OperatorCommand::KeepRolledBackDisk => {
                require(self.is_disk_rolled_back(), RefusalReason::NotRolledBack)?;
                require(self.can_repair_rollback(observed), RefusalReason::Busy)
            }
            // A pause freezes the health, so the node could not be elected after its wait.
            OperatorCommand::Hold(_) => require(
                self.runtime.healthy || !observed.are_writes_suspended(),
                RefusalReason::WaitingForQuorum,
            ),
            OperatorCommand::EndSwitchover
            | OperatorCommand::ReleaseHold
            | OperatorCommand::ClearFault => Ok(()),
        }
    }

    /// Executes an operator's command if the node's state allows it. Otherwise reports a refusal
    /// and changes nothing.
    pub(crate) fn on_operator_command(&mut self, command: OperatorCommand) {
        if let Err(reason) = self.check_operator_command(self.now, &self.observed, command) {
            return self.emit(CoreAction::Report(StatusEvent::CommandRefused(reason)));
        }

        match command {
            OperatorCommand::BeginSwitchover(duration) => self.begin_switchover(duration),
            OperatorCommand::CommitSwitchover => {
                self.runtime.keep_serving_until = 0;
                self.reconcile();
            }
            OperatorCommand::EndSwitchover => self.end_switchover(),
            OperatorCommand::DeclineElection => {
                self.set_fault(FaultCategory::Other, FaultCause::Declined)
            }
            OperatorCommand::ClearFault => self.clear_faults(),
            OperatorCommand::Hold(duration) => self.runtime.hold_until = self.now + duration,
            OperatorCommand::ReleaseHold => {
                self.runtime.hold_until = 0;
                self.reconcile();
            }
            OperatorCommand::RestartMaster => self.begin_master_restart(),
            OperatorCommand::StayDown => {
                self.persist_stay_down(true);
                self.set_healthy(false);
                self.reconcile();
            }
            OperatorCommand::ClearStayDown => {
                self.persist_stay_down(false);
                self.clear_faults();
                self.reconcile();
            }
            OperatorCommand::SeizeVotes => self.seize_votes(),
            OperatorCommand::ReleaseVotes => self.release_held_votes(),
            OperatorCommand::DiscardRolledBackDisk => {
                self.start_rollback_repair(FailoverStep::FullResync, 0)
            }
            OperatorCommand::KeepRolledBackDisk => {
                self.start_rollback_repair(FailoverStep::KeepRolledBackDisk, 0)
            }
            OperatorCommand::ForceWithoutWitnesses => self.force_votes(),
            OperatorCommand::AcceptDataLoss | OperatorCommand::MetadataRestored => {
                self.accept_local_data()
            }
        }
    }

    /// Makes this node unhealthy for `duration`, so that the peer is elected. It keeps serving.
    fn begin_switchover(&mut self, duration: Millis) {
        let yield_until = self.now + duration;
        self.runtime.yield_until = yield_until;
        self.runtime.keep_serving_until = yield_until + self.timeouts.reelection_timeout();
        self.set_healthy(false);
    }

    /// Stops yielding. If the peer was not elected, this node keeps serving until keepalived has
    /// elected it again.
    fn end_switchover(&mut self) {
        self.runtime.yield_until = 0;

        let is_still_serving = self.now < self.runtime.keep_serving_until;
        self.runtime.keep_serving_until =
            if is_still_serving { self.now + self.timeouts.reelection_timeout() } else { 0 };
    }

    /// Pauses failover, and stops mfsmaster in order to start it again.
    fn begin_master_restart(&mut self) {
        self.runtime.restarting_until = self.now + self.timeouts.stop + RESTART_PAUSE_MS;
        self.job = Some(RoleJob::Restart(FailoverStep::StopMaster));
        self.emit(CoreAction::RunStep(FailoverStep::StopMaster));
    }

    fn persist_stay_down(&mut self, stay_down: bool) {
        if self.persistent.stay_down != stay_down {
            self.persistent.stay_down = stay_down;
            self.emit(CoreAction::PersistState);
        }
    }

    /// Records the votes as held without asking the witnesses, and grants a pending fence request.
    fn force_votes(&mut self) {
        self.fence_refused_until = 0;
        self.runtime.fault = None;
        self.persistent.data_uncertain = false;

        self.persistent.votes_forced = true;
        self.runtime.forced_votes_until = self.now + FORCED_VOTES_VALIDITY_MS;
        let token = self.token_for_claim();
        self.record_votes(token);

        if self.pending_fence.is_some() {
            self.answer_fence(true);
        }
    }

    /// Clears the markers for outdated and uncertain data, and seizes the votes from a diskless
    /// peer.
    fn accept_local_data(&mut self) {
        self.persistent.data_outdated = false;
        self.persistent.data_uncertain = false;
        self.emit(CoreAction::PersistState);

        if self.observed.has_diskless_peer() {
            self.seize_votes();
        }
    }

    /// Reconciles the node at the first tick after a hold, so that one that expires has the same
    /// effect as one that is released.
    pub(crate) fn reconcile_after_hold(&mut self) {
        let is_on_hold = self.now < self.runtime.hold_until;
        let has_hold_ended = self.was_on_hold && !is_on_hold;
        self.was_on_hold = is_on_hold;

        if has_hold_ended {
            self.reconcile();
        }
    }

    /// Withdraws an operator's confirmation from a standby after a reboot, or after its time. The
    /// witnesses may vote for the peer by then.
    pub(crate) fn expire_forced_votes(&mut self) {
        let has_expired = self.now >= self.runtime.forced_votes_until;
        if self.persistent.votes_forced && has_expired && !self.observed.is_primary() {
            self.persistent.votes_forced = false;
            self.emit(CoreAction::PersistState);
        }
    }

    /// Ends the current fault, and lets the backoff of faults start from its beginning.
    fn clear_faults(&mut self) {
        self.runtime.fault = None;
        self.runtime.fault_history = (0, 0);
    }

    /// Clears any fault or cached refusal, and takes the witnesses' votes even if the peer holds
    /// them.
    fn seize_votes(&mut self) {
        self.fence_refused_until = 0;
        self.runtime.fault = None;

        let token = self.token_for_claim();
        self.schedule_vote_cleanup();
        self.query_witnesses(
            QueryPurpose::Seize,
            WitnessVerb::Seize,
            token,
            AT_ONCE,
            self.timeouts.witness,
        );
    }

    /// Handles the witnesses' answer to a seizure. With votes that an operator has granted, this
    /// node serves the data that it has.
    pub(crate) fn on_seize_finished(&mut self, granted: bool) {
        if !granted {
            return;
        }
        self.persistent.data_uncertain = false;
        self.emit(CoreAction::PersistState);
        if self.pending_fence.is_some() {
            self.answer_fence(true);
        }
    }

    /// Returns whether this node still reports itself unhealthy for a switchover. Once the peer is
    /// Primary, lost or behind, this node must be healthy again: it is the standby, or the only
    /// node that can serve.
    pub(crate) fn is_yielding(&self) -> bool {
        let peer_can_take_over =
            self.observed.has_up_to_date_peer() && self.observed.peer_role != DrbdRole::Primary;
        self.now < self.runtime.yield_until && peer_can_take_over
    }

    /// Clears the switchover's timer once this node no longer yields, so that it cannot take effect
    /// again.
    pub(crate) fn expire_yield(&mut self) {
        if !self.is_yielding() {
            self.runtime.yield_until = 0;
        }
    }
}

#[cfg(test)]
mod tests {
    use alloc::vec::Vec;

    use super::*;
    use crate::{
        CoreEvent, DrbdLinkState, PersistentState, RuntimeState, WitnessReply, WitnessSet,
    };

    const NOW: Millis = 100_000;
    const BEGIN_SWITCHOVER: OperatorCommand = OperatorCommand::BeginSwitchover(60_000);

    /// Returns the observation of a node in `role` that is in sync with its peer.
    fn in_sync(role: DrbdRole) -> NodeObservation {
        let disk = DrbdDiskState::UpToDate;
        NodeObservation {
            role,
            link: DrbdLinkState::Connected,
            disk,
            peer_disk: disk,
            ..NodeObservation::default()
        }
    }

    /// Returns the observation of a node in `role` that has lost its peer.
    fn without_peer(role: DrbdRole) -> NodeObservation {
        NodeObservation { role, disk: DrbdDiskState::UpToDate, ..NodeObservation::default() }
    }

    /// Passes `event` to `core`, and returns the actions.
    fn send(
        core: &mut FailoverCore,
        observed: NodeObservation,
        event: CoreEvent,
    ) -> Vec<CoreAction> {
        let mut actions = Vec::new();
        core.handle_event(NOW, &observed, event, &mut actions);
        actions
    }

    /// Asserts that `command` is refused for `reason`, and has no other effect.
    #[track_caller]
    fn assert_refused(
        core: &mut FailoverCore,
        observed: NodeObservation,
        command: OperatorCommand,
        reason: RefusalReason,
    ) {
        let state =
            |core: &FailoverCore| alloc::format!("{:?} {:?}", core.persistent, core.runtime);
        let before = state(core);
        assert_eq!(
            send(core, observed, CoreEvent::Operator(command)),
            [CoreAction::Report(StatusEvent::CommandRefused(reason))]
        );
        assert_eq!(state(core), before);
    }

    #[test]
    fn a_master_that_has_left_the_election_to_wait_cannot_be_paused() {
        assert_refused(
            &mut FailoverCore::default(),
            without_peer(DrbdRole::Primary),
            OperatorCommand::Hold(60_000),
            RefusalReason::WaitingForQuorum,
        );
    }

    #[test]
    fn a_refusal_names_its_reason_and_changes_nothing() {
        let active = in_sync(DrbdRole::Primary);
        let standby = in_sync(DrbdRole::Secondary);
        let alone = without_peer(DrbdRole::Primary);
        for (observed, command, reason) in [
            (standby, BEGIN_SWITCHOVER, RefusalReason::NotPrimary),
            (alone, BEGIN_SWITCHOVER, RefusalReason::NotInSync),
            (alone, OperatorCommand::CommitSwitchover, RefusalReason::PeerNotUpToDate),
            (active, OperatorCommand::CommitSwitchover, RefusalReason::NoSwitchover),
            (active, OperatorCommand::DeclineElection, RefusalReason::IsPrimary),
            (standby, OperatorCommand::ClearStayDown, RefusalReason::NotStopped),
            (standby, OperatorCommand::SeizeVotes, RefusalReason::PeerConnected),
            (standby, OperatorCommand::ForceWithoutWitnesses, RefusalReason::PeerConnected),
            (alone, OperatorCommand::ReleaseVotes, RefusalReason::NotInSync),
            (
                NodeObservation::default(),
                OperatorCommand::MetadataRestored,
                RefusalReason::DiskNotUpToDate,
            ),
        ] {
            assert_refused(&mut FailoverCore::default(), observed, command, reason);
        }
    }

    #[test]
    fn a_hold_forbids_a_stop_but_a_manual_step_does_not() {
        let mut core = FailoverCore::default();
        let active = in_sync(DrbdRole::Primary);
        core.runtime.hold_until = NOW + 1;
        assert_refused(&mut core, active, BEGIN_SWITCHOVER, RefusalReason::Paused);
        assert_refused(&mut core, active, OperatorCommand::StayDown, RefusalReason::Paused);
        core.runtime.hold_until = NOW;
        core.externally_controlled = true;
        assert_refused(&mut core, active, BEGIN_SWITCHOVER, RefusalReason::Busy);
        assert_eq!(
            send(&mut core, active, CoreEvent::Operator(OperatorCommand::StayDown)),
            [CoreAction::PersistState]
        );
        core.externally_controlled = false;
        assert_refused(&mut core, active, BEGIN_SWITCHOVER, RefusalReason::StoppedByOperator);
    }

    #[test]
    fn clearing_a_fault_or_a_stop_resets_the_backoff() {
        for command in [OperatorCommand::ClearFault, OperatorCommand::ClearStayDown] {
            let mut core = FailoverCore::default();
            core.persistent.stay_down = true;
            core.runtime.fault = Some((NOW + 1, FaultCategory::Other));
            core.runtime.fault_history = (3, NOW);
            send(&mut core, in_sync(DrbdRole::Secondary), CoreEvent::Operator(command));
            assert_eq!((core.runtime.fault, core.runtime.fault_history), (None, (0, 0)));
        }
    }

    #[test]
    fn uncertain_data_are_accepted_only_with_forced_votes() {
        let standby = without_peer(DrbdRole::Secondary);
        let uncertain_core = || {
            let persistent = PersistentState { data_uncertain: true, ..PersistentState::default() };
            FailoverCore::new(
                1,
                1,
                WitnessSet { current: 1, ..WitnessSet::default() },
                persistent,
                RuntimeState::default(),
            )
        };

        for granted in [false, true] {
            let mut core = uncertain_core();
            for action in send(&mut core, standby, CoreEvent::Operator(OperatorCommand::SeizeVotes))
            {
                if let CoreAction::QueryWitness { query_id, witness, .. } = action {
                    assert!(core.persistent.data_uncertain);
                    let answer = WitnessReply::Answered {
                        granted,
                        own_token: None,
                        held_by_other: !granted,
                        revision: 1,
                        known_report: Default::default(),
                    };
                    send(
                        &mut core,
                        standby,
                        CoreEvent::WitnessReplied { query_id, witness, reply: answer },
                    );
                }
            }
            assert_eq!(core.persistent.data_uncertain, !granted);
        }

        let mut core = uncertain_core();
        send(&mut core, standby, CoreEvent::Operator(OperatorCommand::ForceWithoutWitnesses));
        assert!(!core.persistent.data_uncertain);
    }
}
