//! Promotes this node, one step at a time. The entry point is [`FailoverCore::begin_promotion`].

use super::{RoleJob, next_step};
use crate::FailoverCore;
use crate::events::{FaultCause, HealthProblem, StatusEvent};
use crate::fault::FaultCategory;
use crate::messages::{CoreAction, FailoverStep};
use crate::observation::{DrbdDiskState, DrbdRole, Millis, NodeObservation};
use crate::timeouts::PEER_SAVE_GRACE_MS;
use crate::votes::{AT_ONCE, QueryPurpose};

impl FailoverCore {
    /// Starts a promotion, unless the node is active already or has only just had a fault.
    pub(super) fn begin_promotion(&mut self) {
        let observed = self.observed;
        let is_active = observed.is_primary() && observed.mounted && observed.master_listening;
        if is_active || self.has_unpropagated_fault() {
            return;
        }

        self.promotion_started_at = self.now;
        self.promotion_authorised = false;
        self.job = Some(RoleJob::Promote { step: FailoverStep::PromoteDrbd, started: false });
        self.advance_promotion();
    }

    /// Starts the next step of a promotion, unless a step is running or the peer is still Primary.
    ///
    /// Cancels the promotion if it is no longer requested, and fails it if the local data may be
    /// stale. Claims the votes first in the cases in which DRBD would send no fence request.
    pub(crate) fn advance_promotion(&mut self) {
        let Some(RoleJob::Promote { step, started: false }) = self.job else { return };
        if !self.is_elected() || self.persistent.stay_down {
            self.job = None;
            return self.reconcile();
        }

        if self.is_waiting_for_peer_demotion() {
            // The peer is demoting itself, and gets the time that this may take.
            let deadline = self.promotion_started_at + self.timeouts.peer_demotion_timeout();
            if self.now >= deadline {
                self.fail_promotion(FaultCategory::PeerStayedPrimary, FaultCause::PeerStaysPrimary);
            }
            return;
        }

        let uses_data = matches!(
            step,
            FailoverStep::PromoteDrbd | FailoverStep::MountVolume | FailoverStep::StartMaster
        );
        if uses_data && self.promotion_risks_stale_data() {
            self.fail_promotion(FaultCategory::PeerMayHaveNewerData, FaultCause::LocalDataStale);
        } else if uses_data && self.must_claim_before_promotion() {
            self.job = Some(RoleJob::Promote { step, started: true });
            let token = self.token_for_claim();
            self.claim_votes(QueryPurpose::Promotion, token, AT_ONCE, self.timeouts.witness);
        } else {
            self.run_promotion_step(step);
        }
    }

    /// Returns whether a promotion could serve data that are not the newest.
    fn promotion_risks_stale_data(&self) -> bool {
        let observed = self.observed;
        // A diskless node could serve through the peer's disk, but that disk may have the older
        // data.
        let is_diskless = observed.disk == DrbdDiskState::Diskless;
        // DRBD also promotes the target of a resync, which may have begun after the election.
        let is_behind = observed.is_connected()
            && matches!(observed.disk, DrbdDiskState::Inconsistent | DrbdDiskState::Outdated);

        // With witnesses, the claim of their votes decides.
        let is_unconfirmed = self.may_be_rolled_back() && !self.has_witnesses();

        self.may_lack_changes() || is_diskless || is_behind || is_unconfirmed
    }

    /// Applies the rules of a promotion to one whose steps an operator's command runs. It changes
    /// nothing, so the caller must have claimed any votes.
    ///
    /// # Errors
    /// Why this node's data may not be the newest.
    pub fn check_manual_promotion(
        &self,
        now: Millis,
        observed: &NodeObservation,
    ) -> Result<(), HealthProblem> {
        let mut judged = self.clone();
        judged.set_observation(now, observed);
        judged.track_data_state();

        if judged.may_be_rolled_back() {
            Err(HealthProblem::RollbackCheckPending)
        } else if judged.promotion_risks_stale_data() || !judged.is_data_known_newest() {
            Err(HealthProblem::PeerHasNewerData)
        } else {
            Ok(())
        }
    }

    /// Returns whether the promotion itself has to claim the votes.
    ///
    /// DRBD sends no fence request if it considers the peer stale, or if the peer is connected
    /// without a disk. Such a peer may have connected while this node became Primary.
    fn must_claim_before_promotion(&self) -> bool {
        let observed = self.observed;
        let has_lost_stale_peer = !observed.is_connected() && observed.is_peer_known_stale();
        let bypasses_fencing = observed.has_diskless_peer() || has_lost_stale_peer;
        let is_authorised = self.promotion_authorised && self.is_data_known_newest();

        bypasses_fencing && !is_authorised && self.has_witnesses()
    }

    /// Runs a step of the promotion, or skips it if its work is done already.
    fn run_promotion_step(&mut self, mut step: FailoverStep) {
        let observed = self.observed;
        if step == FailoverStep::PromoteDrbd && observed.is_primary() {
            step = FailoverStep::AddVip;
        }

        // The previous process of the HA agent may have started mfsmaster. A listener outside its
        // unit is replaced by the step.
        let is_master_started = observed.master_running && observed.master_listening;
        let is_done = match step {
            FailoverStep::StartMaster => is_master_started,
            FailoverStep::AddVip => is_master_started && observed.has_vip,
            _ => false,
        };
        if is_done {
            return self.on_promotion_step_finished(step, true);
        }

        self.job = Some(RoleJob::Promote { step, started: true });
        self.emit(CoreAction::RunStep(step));
    }

    /// Continues, completes or fails a promotion after one of its steps. A failure to become
    /// Primary is retried until the promotion's timeout.
    pub(super) fn on_promotion_step_finished(&mut self, step: FailoverStep, succeeded: bool) {
        if succeeded && step == FailoverStep::StartMaster {
            self.job = None;
            self.emit(CoreAction::Report(StatusEvent::Promoted));
            self.reconcile();
        } else if succeeded {
            self.job = Some(RoleJob::Promote { step: next_step(step), started: false });
            self.advance_promotion();
        } else {
            self.retry_or_fail_promotion(step);
        }
    }

    fn retry_or_fail_promotion(&mut self, step: FailoverStep) {
        let is_drbd_step = step == FailoverStep::PromoteDrbd;
        let may_retry =
            is_drbd_step && self.now < self.promotion_started_at + self.timeouts.promote;
        if may_retry {
            // The step is retried at the next tick.
            self.job = Some(RoleJob::Promote { step, started: false });
            return;
        }

        let is_due_to_lost_peer = is_drbd_step && !self.observed.is_connected();
        let category =
            if is_due_to_lost_peer { FaultCategory::PeerLost } else { FaultCategory::Other };
        self.fail_promotion(category, FaultCause::PromotionStepFailed);
    }

    /// Ends the promotion with a fault, and demotes the node.
    fn fail_promotion(&mut self, reason: FaultCategory, cause: FaultCause) {
        self.job = None;
        self.set_fault(reason, cause);
        self.begin_demotion();
    }

    /// Continues or fails a promotion after its claim of the votes. It continues with a majority,
    /// or if no majority refused and the disconnected peer knows that it is stale.
    pub(crate) fn on_promotion_claim_finished(&mut self, granted: bool, refused: bool) {
        let Some(RoleJob::Promote { step, started: true }) = self.job else { return };

        // If the standby was shut down cleanly, no witnesses are needed. With a diskless peer, only
        // they know whose data are newer. The peer of a kept disk does not know that it counts as
        // outdated, and may be serving.
        let is_peer_unaware = self.is_disk_newly_kept() && !self.holds_votes();
        let needs_no_votes =
            !self.observed.is_connected() && !is_peer_unaware && !self.may_be_rolled_back();

        if granted || (needs_no_votes && !refused) {
            self.promotion_authorised = true;
            self.job = Some(RoleJob::Promote { step, started: false });
            self.advance_promotion();
        } else {
            self.fail_promotion(FaultCategory::PeerMayHaveNewerData, FaultCause::VotesDenied);
        }
    }

    /// Lets a promotion that is waiting for its claim make a new one at the next tick.
    pub(crate) fn repeat_promotion_claim(&mut self) {
        if let Some(RoleJob::Promote { step, started: true }) = self.job {
            self.job = Some(RoleJob::Promote { step, started: false });
        }
    }

    /// Returns whether this node's promotion is waiting for the connected peer to stop being
    /// Primary.
    pub fn is_waiting_for_peer_demotion(&self) -> bool {
        self.job == Some(RoleJob::Promote { step: FailoverStep::PromoteDrbd, started: false })
            && self.observed.is_connected()
            && self.observed.peer_role == DrbdRole::Primary
    }

    /// Makes a promotion that is waiting for the peer's demotion wait for at least another
    /// [`PEER_SAVE_GRACE_MS`].
    pub(crate) fn extend_wait_for_peer(&mut self) {
        if !self.is_waiting_for_peer_demotion() {
            return;
        }

        // The deadline is derived from the start of the promotion, so that start is moved.
        let earliest_deadline = self.now + PEER_SAVE_GRACE_MS;
        let earliest_start =
            earliest_deadline.saturating_sub(self.timeouts.peer_demotion_timeout());
        self.promotion_started_at = self.promotion_started_at.max(earliest_start);
    }

    /// Aborts a promotion that is starting mfsmaster if this node is no longer meant to serve.
    /// Loading the metadata can take minutes, so its end is not awaited.
    pub(crate) fn abort_unwanted_start(&mut self) {
        let is_loading =
            self.job == Some(RoleJob::Promote { step: FailoverStep::StartMaster, started: true });
        if !is_loading {
            return;
        }

        if !self.persistent.stay_down {
            if self.is_elected() {
                return;
            }
            self.try_to_defer_demotion();
            if self.is_demotion_deferred() {
                return;
            }
        }

        self.job = None;
        self.reconcile();
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::DrbdLinkState;

    fn standby_beside(peer_disk: DrbdDiskState) -> NodeObservation {
        NodeObservation {
            role: DrbdRole::Secondary,
            peer_role: DrbdRole::Secondary,
            link: DrbdLinkState::Connected,
            disk: DrbdDiskState::UpToDate,
            peer_disk,
            ..NodeObservation::default()
        }
    }

    #[test]
    fn a_manual_promotion_needs_the_newest_data() {
        let refusal = Err(HealthProblem::PeerHasNewerData);
        let diskless = standby_beside(DrbdDiskState::Diskless);
        let mut core = FailoverCore::default();
        assert_eq!(core.check_manual_promotion(1, &diskless), Ok(()));

        core.persistent.data_outdated = true;
        assert_eq!(core.check_manual_promotion(1, &diskless), refusal);
        assert_eq!(
            core.check_manual_promotion(1, &standby_beside(DrbdDiskState::UpToDate)),
            Ok(())
        );

        core.persistent.data_outdated = false;
        core.persistent.data_uncertain = true;
        assert_eq!(core.check_manual_promotion(1, &diskless), refusal);

        core.persistent.data_uncertain = false;
        core.witnesses.current = 1;
        assert_eq!(core.check_manual_promotion(1, &diskless), refusal);
    }

    #[test]
    fn an_outdated_peer_replaces_the_votes_only_after_the_rollback_check() {
        for is_confirmed in [false, true] {
            let mut core = FailoverCore::default();
            core.witnesses.current = 1;
            core.persistent.checkpoint.position.file_system = 1;
            core.persistent.checkpoint.position.offset = 1;
            core.runtime.rollback_check.confirmed = is_confirmed;
            core.observed = NodeObservation {
                link: DrbdLinkState::Connecting,
                ..standby_beside(DrbdDiskState::Outdated)
            };
            core.job = Some(RoleJob::Promote { step: FailoverStep::PromoteDrbd, started: true });

            core.on_promotion_claim_finished(false, false);
            assert_eq!(core.runtime.fault.is_none(), is_confirmed);
        }
    }

    #[test]
    fn a_master_whose_rollback_check_has_no_answer_serves_only_if_forced() {
        let alone = NodeObservation {
            link: DrbdLinkState::Connecting,
            peer_role: DrbdRole::Unknown,
            ..standby_beside(DrbdDiskState::Outdated)
        };
        let mut core = FailoverCore::default();
        core.persistent.checkpoint.position.file_system = 1;
        assert_eq!(
            core.check_manual_promotion(1, &alone),
            Err(HealthProblem::RollbackCheckPending)
        );

        core.persistent.votes_forced = true;
        assert_eq!(core.check_manual_promotion(1, &alone), Ok(()));
    }
}
