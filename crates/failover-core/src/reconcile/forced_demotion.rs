//! Demotes a Primary whose writes DRBD has suspended, without a reboot. The entry point is
//! [`FailoverCore::force_demotion`].
//!
//! Such a Primary can neither stop mfsmaster nor unmount its volume. So it drops the suspended
//! writes, which no client has seen acknowledged, and takes DRBD down. That leaves the disk as a
//! power cut would, and the node rejoins as it does after a boot.

use super::{LostElection, RoleJob};
use crate::events::{ForcedDemotionCause, StatusEvent};
use crate::messages::{CoreAction, FailoverStep};
use crate::{FailoverCore, LocalDataState};

impl FailoverCore {
    /// Begins a forced demotion, in place of any other job and even while failover is paused.
    pub(crate) fn force_demotion(&mut self, cause: ForcedDemotionCause) {
        self.runtime.is_demotion_forced = true;
        self.runtime.restarting_until = 0;
        self.emit(CoreAction::Report(StatusEvent::DemotionForced(cause)));
        self.advance_forced_demotion();
    }

    /// Withdraws this node from the vote and from the election, and starts the forced demotion
    /// unless it is running. Another process may have begun it.
    pub(crate) fn advance_forced_demotion(&mut self) {
        // The demotion disconnects before it detaches, so until then a missing disk has failed.
        if self.observed.is_connected() {
            self.track_data_state();
        }

        self.refuse_pending_fence();
        self.set_healthy(false);
        self.publish_serving();

        if self.job != Some(RoleJob::ForcedDemotion) {
            self.job = Some(RoleJob::ForcedDemotion);
            self.emit(CoreAction::RunStep(FailoverStep::ForceDemote));
        }
    }

    /// Brings DRBD up again after a forced demotion, or self-fences if that has failed.
    pub(super) fn finish_forced_demotion_or_self_fence(&mut self, succeeded: bool) {
        if !succeeded {
            return self.emit(CoreAction::SelfFence);
        }

        self.job = None;
        self.lost_election = LostElection::NotLost;
        self.master_was_running = false;
        self.passed_checks = 0;
        self.runtime.is_demotion_forced = false;
        self.emit(CoreAction::Report(StatusEvent::Demoted));

        // DRBD has no disk for a moment while it comes up, which must not count as a failure.
        self.runtime.data_state = LocalDataState::Unknown;
        self.runtime.last_quorum_check = None;
        self.peer = Default::default();
        self.peer.was_drbd_down = true;

        self.schedule_drbd_up();
        self.bring_drbd_up();
    }
}
