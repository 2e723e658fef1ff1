//! Moves this node towards the role that keepalived has requested, one step at a time. The entry
//! point is [`FailoverCore::reconcile`].

use crate::FailoverCore;
use crate::events::{FaultCause, RebootCause, StatusEvent};
use crate::fault::FaultCategory;
use crate::messages::{CoreAction, FailoverStep, RequestedRole};
use crate::observation::{DrbdDiskState, DrbdRole, Millis};
use crate::votes::QueryPurpose;

/// How much longer a promotion waits for a peer that was just seen saving its metadata.
const PEER_SAVE_GRACE_MS: Millis = 20_000;

/// The sequence of steps that is in progress, with its current step.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub(crate) enum RoleJob {
    /// A promotion. The flag is true once the step, or the claim of the votes that precedes it, has
    /// been started.
    Promote(FailoverStep, bool),
    /// A demotion.
    Demote(FailoverStep),
    /// A requested restart of mfsmaster alone.
    Restart(FailoverStep),
}

/// The state of an active master that keepalived no longer elects while its peer is lost. The node
/// that won the election may be unable to serve.
#[derive(Clone, Copy, PartialEq, Eq, Default, Debug)]
pub(crate) enum LostElection {
    /// No such election was lost since keepalived last elected this node.
    #[default]
    NotLost,
    /// The witnesses are being asked whether this node still holds the votes.
    ConfirmingVotes,
    /// This node keeps serving until the given time, because it may be elected again. This grace is
    /// granted only once; winning an election resets it.
    ServingUntil(Millis),
}

impl FailoverCore {
    /// Returns whether a promotion, a demotion or a restart of mfsmaster is in progress.
    pub fn has_job(&self) -> bool {
        self.job.is_some()
    }
    /// Returns whether a promotion or a restart is starting mfsmaster, and has not been aborted.
    pub fn is_starting_master(&self) -> bool {
        matches!(
            self.job,
            Some(
                RoleJob::Promote(FailoverStep::StartMaster, true)
                    | RoleJob::Restart(FailoverStep::StartMaster)
            )
        )
    }
    /// Returns whether this node's promotion is waiting for the connected peer to stop being
    /// Primary.
    pub fn is_waiting_for_peer_demotion(&self) -> bool {
        self.job == Some(RoleJob::Promote(FailoverStep::PromoteDrbd, false))
            && self.observed.is_connected()
            && self.observed.peer_role == DrbdRole::Primary
    }
    /// Returns whether this node keeps serving for a limited time although keepalived no longer
    /// elects it.
    pub fn is_in_reelection_grace(&self) -> bool {
        matches!(self.lost_election, LostElection::ServingUntil(until) if self.now < until)
    }
    /// Makes a promotion that is waiting for the peer's demotion wait for at least another
    /// [`PEER_SAVE_GRACE_MS`].
    pub(crate) fn extend_wait_for_peer(&mut self) {
        if self.is_waiting_for_peer_demotion() {
            self.promotion_started_at = self.promotion_started_at.max(
                (self.now + PEER_SAVE_GRACE_MS)
                    .saturating_sub(self.timeouts.promote + self.timeouts.stop),
            );
        }
    }
    /// Forgets a demotion that is in progress, so that the next tick starts it from its beginning.
    pub(crate) fn abandon_demotion(&mut self) {
        self.job = self.job.filter(|job| !matches!(job, RoleJob::Demote(_)));
    }

    /// Records the role that keepalived has requested, and starts to move towards it.
    pub(crate) fn on_role_requested(&mut self, role: RequestedRole) {
        // keepalived starts in its backup state before any election has taken place.
        let is_startup = role == RequestedRole::Backup
            && matches!(
                self.runtime.requested_role,
                RequestedRole::Unset | RequestedRole::Stop | RequestedRole::Undecided
            );
        self.runtime.requested_role = if is_startup { RequestedRole::Undecided } else { role };
        self.role_requested_at = self.now;
        if role == RequestedRole::Master {
            self.lost_election = LostElection::NotLost;
        }
        self.abort_unwanted_start();
        self.reconcile();
    }
    /// Aborts a promotion that is starting mfsmaster if this node is no longer meant to serve.
    /// Loading the metadata can take minutes, so its end is not awaited.
    pub(crate) fn abort_unwanted_start(&mut self) {
        let is_loading = self.job == Some(RoleJob::Promote(FailoverStep::StartMaster, true));
        if is_loading
            && (self.persistent.stay_down
                || (self.runtime.requested_role != RequestedRole::Master
                    && !self.defer_demotion_after_lost_election()))
        {
            self.job = None;
            self.reconcile();
        }
    }

    /// Returns whether DRBD's role and the mount match the requested role. mfsmaster is not
    /// considered, because `monitor_master` handles its exit.
    pub fn has_requested_role(&self) -> bool {
        let holds_volume = self.observed.is_primary() || self.observed.mounted;
        match self.runtime.requested_role {
            _ if self.persistent.stay_down => !holds_volume,
            RequestedRole::Unset => true,
            RequestedRole::Master => self.observed.is_primary() && self.observed.mounted,
            RequestedRole::Undecided => !self.observed.is_primary(),
            RequestedRole::Backup | RequestedRole::Fault | RequestedRole::Stop => !holds_volume,
        }
    }

    /// Starts the promotion or demotion that the requested role calls for. Does nothing while a job
    /// is in progress or failover is paused.
    pub(crate) fn reconcile(&mut self) {
        if self.job.is_some() || self.is_paused() {
            return;
        }
        match self.runtime.requested_role {
            _ if self.persistent.stay_down => self.begin_demotion(),
            RequestedRole::Unset => {}
            RequestedRole::Master => {
                let is_active = self.observed.is_primary()
                    && self.observed.mounted
                    && self.observed.master_listening;
                if !is_active && !self.has_unpropagated_fault() {
                    self.promotion_started_at = self.now;
                    self.promotion_authorised = false;
                    self.job = Some(RoleJob::Promote(FailoverStep::PromoteDrbd, false));
                    self.advance_promotion();
                }
            }
            // A node that is Primary gets the time of one election to be confirmed.
            RequestedRole::Undecided
                if self.observed.is_primary()
                    && self.now < self.role_requested_at + self.timeouts.election => {}
            RequestedRole::Undecided => {
                self.runtime.requested_role = RequestedRole::Backup;
                self.reconcile();
            }
            RequestedRole::Backup | RequestedRole::Fault => {
                let keeps_serving =
                    self.observed.is_primary() && self.now < self.runtime.keep_serving_until;
                if !keeps_serving && !self.defer_demotion_after_lost_election() {
                    self.begin_demotion();
                }
            }
            RequestedRole::Stop => self.begin_demotion(),
        }
    }

    /// Decides whether a master that keepalived no longer elects keeps serving for now, and returns
    /// true if so. May start a query that confirms its votes.
    ///
    /// Without its peer, a master that has the right to serve does not demote itself at once:
    /// nobody else could serve, and large metadata take minutes to load.
    fn defer_demotion_after_lost_election(&mut self) -> bool {
        // An mfsmaster that was started by hand is visible only by its listening port.
        let serves_alone = self.observed.is_primary()
            && !self.observed.is_connected()
            && (self.observed.master_running || self.observed.master_listening);
        if self.lost_election == LostElection::NotLost && serves_alone {
            if self.runtime.requested_role == RequestedRole::Fault {
                // The fault may be visible to keepalived alone, for example when a cable is
                // unplugged for a moment.
                self.start_reelection_grace(
                    self.runtime.healthy && self.has_right_to_serve() && self.are_votes_confirmed(),
                );
            } else if let Some(token) =
                self.persistent.held_votes.filter(|_| self.witnesses.members() != 0)
            {
                self.lost_election = LostElection::ConfirmingVotes;
                self.claim_votes(QueryPurpose::LostElection, token, 0, 2_000);
            }
        }

        match self.lost_election {
            LostElection::NotLost => false,
            LostElection::ConfirmingVotes => true,
            LostElection::ServingUntil(until) => self.now < until,
        }
    }
    /// Lets this node keep serving until keepalived can have elected it again. Without the right to
    /// serve, the grace ends at once.
    fn start_reelection_grace(&mut self, has_right_to_serve: bool) {
        self.lost_election = LostElection::ServingUntil(if has_right_to_serve {
            self.now + self.timeouts.reelection_timeout()
        } else {
            self.now
        });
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

    /// Starts the next step of a promotion, unless a step is running or the peer is still Primary.
    ///
    /// Cancels the promotion if it is no longer requested, and fails it if the local data may be
    /// stale. Claims the votes first in the cases in which DRBD would send no fence request.
    pub(crate) fn advance_promotion(&mut self) {
        let Some(RoleJob::Promote(step, false)) = self.job else { return };
        if self.runtime.requested_role != RequestedRole::Master || self.persistent.stay_down {
            self.job = None;
            return self.reconcile();
        }

        let observed = self.observed;
        if self.is_waiting_for_peer_demotion() {
            // The peer is demoting itself, and gets the time that this may take.
            if self.now >= self.promotion_started_at + self.timeouts.promote + self.timeouts.stop {
                self.fail_promotion(FaultCategory::PeerStayedPrimary, FaultCause::PeerStaysPrimary);
            }
            return;
        }
        if matches!(
            step,
            FailoverStep::PromoteDrbd | FailoverStep::MountVolume | FailoverStep::StartMaster
        ) {
            // A diskless node could serve through the peer's disk, but that disk may have the older
            // data. DRBD also promotes the target of a resync, which may have begun after the
            // election.
            let is_behind = observed.is_connected()
                && matches!(observed.disk, DrbdDiskState::Inconsistent | DrbdDiskState::Outdated);
            if self.may_lack_changes() || observed.disk == DrbdDiskState::Diskless || is_behind {
                return self.fail_promotion(
                    FaultCategory::PeerMayHaveNewerData,
                    FaultCause::LocalDataStale,
                );
            }

            // DRBD sends no fence request if it considers the peer stale, or if the peer is
            // connected without a disk. Such a peer may have connected while this node became
            // Primary.
            let bypasses_fencing = observed.has_diskless_peer()
                || (!observed.is_connected() && observed.is_peer_known_stale());
            if bypasses_fencing
                && !(self.promotion_authorised && self.is_data_known_newest())
                && self.witnesses.members() != 0
            {
                self.job = Some(RoleJob::Promote(step, true));
                let token = self.token_for_claim();
                return self.claim_votes(QueryPurpose::Promotion, token, 0, self.timeouts.witness);
            }
        }
        let step = if step == FailoverStep::PromoteDrbd && observed.is_primary() {
            FailoverStep::AddVip
        } else {
            step
        };
        // The previous process of the HA agent may have started mfsmaster. A listener outside its
        // unit is replaced by the step.
        let is_started = observed.master_running && observed.master_listening;
        if is_started
            && (step == FailoverStep::StartMaster
                || (step == FailoverStep::AddVip && observed.has_vip))
        {
            return self.on_promotion_step_finished(step, true);
        }
        self.job = Some(RoleJob::Promote(step, true));
        self.emit(CoreAction::RunStep(step));
    }
    /// Lets a promotion that is waiting for its claim make a new one at the next tick.
    pub(crate) fn repeat_promotion_claim(&mut self) {
        if let Some(RoleJob::Promote(step, true)) = self.job {
            self.job = Some(RoleJob::Promote(step, false));
        }
    }
    /// Continues or fails a promotion after its claim of the votes. It continues with a majority,
    /// or if no majority refused and the disconnected peer knows that it is stale.
    pub(crate) fn on_promotion_claim_finished(&mut self, granted: bool, refused: bool) {
        let Some(RoleJob::Promote(step, true)) = self.job else { return };
        // If the standby was shut down cleanly, no witnesses are needed. With a diskless peer, only
        // they know whose data are newer. The peer of a kept disk does not know that it counts as
        // outdated, and may be serving.
        let is_peer_unaware = self.is_disk_newly_kept() && self.persistent.held_votes.is_none();
        if granted || (!refused && !self.observed.is_connected() && !is_peer_unaware) {
            self.promotion_authorised = true;
            self.job = Some(RoleJob::Promote(step, false));
            self.advance_promotion();
        } else {
            self.fail_promotion(FaultCategory::PeerMayHaveNewerData, FaultCause::VotesDenied);
        }
    }
    fn fail_promotion(&mut self, reason: FaultCategory, cause: FaultCause) {
        self.job = None;
        self.set_fault(reason, cause);
        self.begin_demotion();
    }

    /// Starts a demotion, unless the node is passive already. Kills mfsmaster first if a fence
    /// request is pending.
    fn begin_demotion(&mut self) {
        if self.observed.is_primary() || self.observed.mounted || self.observed.master_running {
            if self.pending_fence.is_some() {
                // The writes that DRBD holds back must not be acknowledged when the peer
                // reconnects, because the peer may have served meanwhile.
                self.emit(CoreAction::RunStep(FailoverStep::KillMaster));
            }
            self.job = Some(RoleJob::Demote(FailoverStep::StopMaster));
            self.emit(CoreAction::RunStep(FailoverStep::StopMaster));
        }
    }

    /// Advances the current job after one of its steps has finished. A failed step of a demotion
    /// makes the node self-fence. The end of a step that no job is waiting for is ignored.
    pub(crate) fn on_step_finished(&mut self, step: FailoverStep, succeeded: bool) {
        match self.job {
            _ if matches!(step, FailoverStep::FullResync | FailoverStep::KeepRolledBackDisk) => {
                self.on_rollback_repair_finished(step, succeeded)
            }
            Some(RoleJob::Promote(current, true)) if current == step => {
                self.on_promotion_step_finished(step, succeeded)
            }
            Some(RoleJob::Demote(current)) if current == step => {
                if !succeeded {
                    // This node must not block the promotion of its peer.
                    self.emit(CoreAction::SelfFence(RebootCause::DemotionFailed));
                } else if step == FailoverStep::DemoteDrbd {
                    self.job = None;
                    self.emit(CoreAction::Report(StatusEvent::Demoted));
                    if self.observed.disk == DrbdDiskState::Diskless {
                        // From now on the peer can connect, which may have to be prevented before
                        // the next tick.
                        self.monitor_peer();
                    }
                    self.reconcile();
                } else {
                    let next = next_step(step);
                    self.job = Some(RoleJob::Demote(next));
                    self.emit(CoreAction::RunStep(next));
                }
            }
            Some(RoleJob::Restart(current)) if current == step => {
                if succeeded && step == FailoverStep::StopMaster {
                    self.job = Some(RoleJob::Restart(FailoverStep::StartMaster));
                    return self.emit(CoreAction::RunStep(FailoverStep::StartMaster));
                }
                self.job = None;
                self.runtime.restarting_until = 0;
                self.master_was_running = succeeded;
                if !succeeded {
                    self.set_fault(FaultCategory::Other, FaultCause::RestartFailed);
                }
                self.reconcile();
            }
            _ => {}
        }
    }
    /// Continues, completes or fails a promotion after one of its steps. A failure to become
    /// Primary is retried until the promotion's timeout.
    fn on_promotion_step_finished(&mut self, step: FailoverStep, succeeded: bool) {
        if succeeded && step == FailoverStep::StartMaster {
            self.job = None;
            self.emit(CoreAction::Report(StatusEvent::Promoted));
            self.reconcile();
        } else if succeeded {
            self.job = Some(RoleJob::Promote(next_step(step), false));
            self.advance_promotion();
        } else if step == FailoverStep::PromoteDrbd
            && self.now < self.promotion_started_at + self.timeouts.promote
        {
            // The step is retried at the next tick.
            self.job = Some(RoleJob::Promote(step, false));
        } else {
            let peer_lost = step == FailoverStep::PromoteDrbd && !self.observed.is_connected();
            self.fail_promotion(
                if peer_lost { FaultCategory::PeerLost } else { FaultCategory::Other },
                FaultCause::PromotionStepFailed,
            );
        }
    }
}

/// Returns the step that follows `step` in a promotion or a demotion. The virtual IP is removed
/// after mfsmaster has stopped, because traffic in flight to the chunkservers still needs it.
fn next_step(step: FailoverStep) -> FailoverStep {
    match step {
        FailoverStep::PromoteDrbd => FailoverStep::AddVip,
        FailoverStep::AddVip => FailoverStep::MountVolume,
        FailoverStep::MountVolume => FailoverStep::StartMaster,
        FailoverStep::StopMaster => FailoverStep::RemoveVip,
        FailoverStep::RemoveVip => FailoverStep::UnmountVolume,
        _ => FailoverStep::DemoteDrbd,
    }
}
