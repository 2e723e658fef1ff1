//! Moves this node towards the role that keepalived has requested, one step at a time. The entry
//! point is [`FailoverCore::reconcile`].

mod demotion;
mod forced_demotion;
mod promotion;

use crate::FailoverCore;
use crate::events::FaultCause;
use crate::fault::FaultCategory;
use crate::messages::{CoreAction, FailoverStep, RequestedRole};
use crate::observation::Millis;

/// The sequence of steps that is in progress, with its current step.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub(crate) enum RoleJob {
    /// A promotion. `started` is true once the step, or the claim of the votes that precedes it,
    /// has been started.
    Promote { step: FailoverStep, started: bool },
    /// A demotion.
    Demote(FailoverStep),
    /// The demotion of a Primary whose writes are suspended.
    ForcedDemotion,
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
    /// granted only once, but does not run out while the node waits for a quorum. Winning an
    /// election resets it.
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
                RoleJob::Promote { step: FailoverStep::StartMaster, started: true }
                    | RoleJob::Restart(FailoverStep::StartMaster)
            )
        )
    }

    /// Records the role that keepalived has requested, and starts to move towards it.
    pub(crate) fn on_role_requested(&mut self, role: RequestedRole) {
        // keepalived starts in its backup state before any election has taken place.
        let was_before_election = matches!(
            self.runtime.requested_role,
            RequestedRole::Unset | RequestedRole::Stop | RequestedRole::Undecided
        );
        let is_startup = role == RequestedRole::Backup && was_before_election;

        self.runtime.requested_role = if is_startup { RequestedRole::Undecided } else { role };
        self.role_requested_at = self.now;
        if role == RequestedRole::Master {
            self.lost_election = LostElection::NotLost;
        }

        self.abort_unwanted_start();
        self.reconcile();
    }

    /// Returns whether DRBD's role and the mount match the requested role. mfsmaster is not
    /// considered, because `recover_failed_master` handles its exit.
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
        if self.job.is_some() || self.runtime.is_demotion_forced || self.is_paused() {
            return;
        }
        if self.persistent.stay_down {
            return self.begin_demotion();
        }

        match self.runtime.requested_role {
            RequestedRole::Unset => {}
            RequestedRole::Master => self.begin_promotion(),
            RequestedRole::Undecided if self.is_primary_awaiting_election() => {}
            RequestedRole::Undecided => {
                self.runtime.requested_role = RequestedRole::Backup;
                self.reconcile();
            }
            RequestedRole::Backup | RequestedRole::Fault => self.begin_or_defer_demotion(),
            RequestedRole::Stop => self.begin_demotion(),
        }
    }

    /// Returns whether this node is Primary, and still has the time of one election to be
    /// confirmed.
    fn is_primary_awaiting_election(&self) -> bool {
        self.observed.is_primary() && self.now < self.role_requested_at + self.timeouts.election
    }

    /// Advances the current job after one of its steps has finished. A failed step of a demotion
    /// makes the node self-fence. The end of a step that no job is waiting for is ignored.
    pub(crate) fn on_step_finished(&mut self, step: FailoverStep, succeeded: bool) {
        if matches!(step, FailoverStep::FullResync | FailoverStep::KeepRolledBackDisk) {
            return self.on_rollback_repair_finished(step, succeeded);
        }

        match self.job {
            Some(RoleJob::Promote { step: current, started: true }) if current == step => {
                self.on_promotion_step_finished(step, succeeded)
            }
            Some(RoleJob::Demote(current)) if current == step => {
                self.advance_demotion_or_self_fence(step, succeeded)
            }
            Some(RoleJob::ForcedDemotion) if step == FailoverStep::ForceDemote => {
                self.finish_forced_demotion_or_self_fence(succeeded)
            }
            Some(RoleJob::Restart(current)) if current == step => {
                self.on_restart_step_finished(step, succeeded)
            }
            _ => {}
        }
    }

    /// Continues, completes or fails a requested restart of mfsmaster after one of its steps.
    fn on_restart_step_finished(&mut self, step: FailoverStep, succeeded: bool) {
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
