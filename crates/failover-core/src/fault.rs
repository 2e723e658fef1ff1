//! Faults, which keep a node from serving for a while, and the handling of an mfsmaster that exits
//! or hangs. The entry points are [`FailoverCore::set_fault`] and
//! [`FailoverCore::recover_failed_master`].

use crate::FailoverCore;
use crate::events::{FaultCause, StatusEvent};
use crate::messages::{CoreAction, FailoverStep};
use crate::observation::{DrbdDiskState, DrbdRole};
use crate::timeouts::{
    FAULT_HISTORY_EXPIRY_MS, FAULT_PROPAGATION_MS, FIRST_FAULT_DURATION_MS,
    MASTER_RESTART_GRACE_MS, MIN_RESTART_INTERVAL_ALONE_MS, MIN_RESTART_INTERVAL_MS,
};

/// The category of a fault, which decides whether the fault may end early.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub enum FaultCategory {
    /// The node could not become Primary while its peer was lost.
    PeerLost,
    /// The peer did not demote itself in time.
    PeerStayedPrimary,
    /// The promotion was refused because the peer holds the votes or may have newer data.
    PeerMayHaveNewerData,
    /// Any other cause. Such a fault lasts its full time.
    Other,
}

/// How many times the duration of a fault doubles at most.
const MAX_FAULT_DOUBLINGS: u32 = 4;

impl FailoverCore {
    /// Reports a fault and makes this node unhealthy for 20 seconds. The time doubles with each
    /// further fault, up to 320 seconds, so that two failing nodes do not pass the service back and
    /// forth quickly.
    pub(crate) fn set_fault(&mut self, reason: FaultCategory, cause: FaultCause) {
        let (count, last_fault_at) = self.runtime.fault_history;
        let is_history_recent = self.now < last_fault_at + FAULT_HISTORY_EXPIRY_MS;
        let recent_faults = if is_history_recent { count } else { 0 };
        self.runtime.fault_history = (recent_faults + 1, self.now);

        let duration = FIRST_FAULT_DURATION_MS << recent_faults.min(MAX_FAULT_DOUBLINGS);
        self.runtime.fault = Some((self.now + duration, reason));

        self.emit(CoreAction::Report(StatusEvent::FaultRaised(cause)));
        self.set_healthy(false);
    }

    /// Returns whether a fault is set and has not expired.
    pub(crate) fn has_active_fault(&self) -> bool {
        self.runtime.fault.is_some_and(|(until, _)| self.now < until)
    }

    /// Returns whether a fault is so recent that keepalived may not have noticed it. Each promotion
    /// that failed in this time would double the duration of the fault.
    pub(crate) fn has_unpropagated_fault(&self) -> bool {
        let (_, last_fault_at) = self.runtime.fault_history;
        self.has_active_fault() && self.now < last_fault_at + FAULT_PROPAGATION_MS
    }

    /// Ends a fault early if its cause was the peer. Called while the masters are in sync: a
    /// standby whose promotion was refused must be available again at once, or the next loss of the
    /// active master finds no standby.
    pub(crate) fn clear_peer_related_fault(&mut self) {
        let is_obsolete = match self.runtime.fault {
            Some((_, FaultCategory::PeerLost | FaultCategory::PeerMayHaveNewerData)) => true,
            Some((_, FaultCategory::PeerStayedPrimary)) => {
                self.observed.peer_role == DrbdRole::Secondary
            }
            _ => false,
        };
        if is_obsolete {
            self.runtime.fault = None;
        }
    }

    /// Reacts to an mfsmaster that has exited or hangs on the elected node. Kills it if it hangs,
    /// and restarts it in place if that is allowed. Otherwise sets a fault, so that the peer takes
    /// over.
    pub(crate) fn recover_failed_master(&mut self) {
        let has_exited = self.master_was_running && !self.observed.master_running;
        let is_hung = self.observed.master_running && self.observed.master_hung;
        self.master_was_running = self.observed.master_running;

        let should_be_running =
            self.is_elected() && self.job.is_none() && !self.persistent.stay_down;
        if !should_be_running || self.runtime.is_demotion_forced || self.is_paused() {
            return;
        }

        if has_exited {
            self.restart_master_or_set_fault();
        } else if is_hung && !self.has_active_fault() {
            self.kill_hung_master();
        }
    }

    /// Restarts an mfsmaster that has exited, or sets a fault if that is not allowed.
    fn restart_master_or_set_fault(&mut self) {
        if self.can_restart_master() {
            self.runtime.master_restarted_at = Some(self.now);
            self.emit(CoreAction::Report(StatusEvent::MasterRestarting));
            self.reconcile();
        } else if !self.has_active_fault() {
            self.set_fault(FaultCategory::Other, FaultCause::MasterExited);
        }
    }

    /// Kills mfsmaster. Sets a fault first if it may not be restarted in place.
    fn kill_hung_master(&mut self) {
        if self.can_restart_master() {
            self.emit(CoreAction::Report(StatusEvent::MasterHangs));
        } else {
            self.set_fault(FaultCategory::Other, FaultCause::MasterHung);
        }
        self.emit(CoreAction::RunStep(FailoverStep::KillMaster));
    }

    /// Returns whether mfsmaster may be restarted in place: the disk and the file system are sound,
    /// and the last restart was long enough ago. That interval is shorter if the peer could not
    /// take over.
    pub fn can_restart_master(&self) -> bool {
        let observed = self.observed;
        let min_interval = if observed.has_up_to_date_peer() {
            MIN_RESTART_INTERVAL_MS
        } else {
            MIN_RESTART_INTERVAL_ALONE_MS
        };

        let volume_is_sound = observed.is_primary()
            && observed.disk == DrbdDiskState::UpToDate
            && observed.mounted
            && observed.writable;
        volume_is_sound
            && self.runtime.master_restarted_at.is_none_or(|at| self.now >= at + min_interval)
    }

    /// Returns whether a restart of mfsmaster in place was decided within the last five seconds. A
    /// busy machine needs more than one tick to start it.
    pub(crate) fn is_master_restart_pending(&self) -> bool {
        self.runtime.master_restarted_at.is_some_and(|at| self.now < at + MASTER_RESTART_GRACE_MS)
    }
}
