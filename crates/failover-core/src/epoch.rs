//! Detects a disk that was rolled back to a snapshot. The entry points are [`FailoverCore::bring_drbd_up`] and
//! [`FailoverCore::advance_epoch`].
//!
//! Such a disk looks in sync to DRBD, which resyncs only what has changed since the peer was lost. So each master counts its minutes as an
//! epoch, stores it on DRBD's backing disk and with the witnesses, and queries them before DRBD comes up. If they know a higher epoch than
//! the disk has, the disk was rolled back. A rollback to a snapshot of the last minute is not detected.

use crate::FailoverCore;
use crate::events::StatusEvent;
use crate::messages::{CoreAction, FailoverStep, WitnessVerb};
use crate::observation::{DrbdDiskState, DrbdRole, Millis};
use crate::votes::QueryPurpose;

/// The uptime after which DRBD is brought up even without an answer from the witnesses. After a general power cut they may be the last
/// machines to return.
const WITNESS_BOOT_WAIT_MS: Millis = 120_000;
const EPOCH_INTERVAL_MS: Millis = 60_000;

/// The timers for this node's epoch, and what the witnesses have reported about the peer's.
#[derive(Default)]
pub(crate) struct EpochTracker {
    next_increment_at: Millis,
    /// Whether the epoch was incremented and has not been reported to the witnesses yet.
    report_due: bool,
    /// When to try again to bring DRBD up or, after a rollback, to query the witnesses for the holder of the votes.
    next_up_attempt_at: Millis,
    /// The peer's epoch as each witness last reported it.
    peer_epochs: [Option<u64>; 16],
    /// When a witness last reported a higher epoch of the peer than before.
    peer_advanced_at: Option<Millis>,
}

impl EpochTracker {
    /// Records the peer's epoch as one witness reports it, and notes the time if it has increased.
    pub(crate) fn record_peer_epoch(&mut self, now: Millis, witness: u8, epoch: u64) {
        let previous = self.peer_epochs.get_mut(usize::from(witness)).and_then(|previous| previous.replace(epoch));
        if previous.is_some_and(|before| epoch > before) {
            self.peer_advanced_at = Some(now);
        }
    }
}

impl FailoverCore {
    /// Brings DRBD up after a boot, once the witnesses have confirmed the epoch or the wait for them is over. If the disk was rolled back,
    /// checks instead whether a full resync from the peer is safe.
    ///
    /// Does nothing if the resource has been up since the boot, because somebody then took it down on purpose.
    pub(crate) fn bring_drbd_up(&mut self) {
        if self.runtime.drbd_was_up || self.has_pending_query() || self.now < self.epochs.next_up_attempt_at {
            return;
        }
        if !self.runtime.epoch_confirmed && self.witnesses.members() != 0 && self.now < WITNESS_BOOT_WAIT_MS {
            self.query_witnesses(QueryPurpose::EpochReport, WitnessVerb::ReportEpoch, self.persistent.epoch, 0, 3_000);
        } else if self.persistent.rolled_back {
            // Once connected, the rolled-back disk would be taken for up to date.
            self.epochs.next_up_attempt_at = self.now + 5_000;
            self.query_witnesses(QueryPurpose::ResyncSourceCheck, WitnessVerb::Get, 0, 0, self.timeouts.witness);
        } else {
            self.epochs.next_up_attempt_at = self.now + 30_000;
            self.emit(CoreAction::RunStep(FailoverStep::DrbdUp));
        }
    }

    /// Increments and persists the epoch once a minute, and reports it to the witnesses on a later call. Takes DRBD down on a standby whose
    /// disk turns out to be rolled back.
    pub(crate) fn advance_epoch(&mut self) {
        if self.persistent.rolled_back {
            // The rollback was detected late, because the witnesses were unreachable at the boot. Once connected, the disk would be taken
            // for up to date.
            if self.observed.role == DrbdRole::Secondary && self.job.is_none() {
                self.runtime.drbd_was_up = false;
                self.emit(CoreAction::RunStep(FailoverStep::DrbdDown));
            }
        } else if self.epochs_disabled || self.observed.disk == DrbdDiskState::Diskless {
            // The witnesses or the disk cannot store an epoch.
        } else if self.epochs.report_due || !self.runtime.epoch_confirmed {
            // The epoch is on the disk by now, so the witnesses never know a higher one than a disk that was not rolled back.
            if !self.has_pending_query() {
                self.epochs.report_due = false;
                self.query_witnesses(QueryPurpose::EpochReport, WitnessVerb::ReportEpoch, self.persistent.epoch, 0, self.timeouts.witness);
            }
        } else if self.now >= self.epochs.next_increment_at && self.observed.disk >= DrbdDiskState::Consistent {
            (self.epochs.next_increment_at, self.epochs.report_due) = (self.now + EPOCH_INTERVAL_MS, true);
            self.persistent.epoch += 1;
            self.emit(CoreAction::PersistState);
        }
    }
    /// Handles the end of an epoch report, and marks the disk as rolled back if a witness knows a higher epoch than was reported. Without a
    /// quorum, the report is repeated before the epoch is incremented.
    pub(crate) fn on_epoch_reported(&mut self, reported_epoch: u64, known_epoch: u64, quorate: bool) {
        self.runtime.epoch_queried = true;
        self.runtime.epoch_confirmed = quorate;
        if known_epoch > reported_epoch && !self.persistent.rolled_back {
            (self.persistent.rolled_back, self.persistent.epoch, self.epochs.next_up_attempt_at) = (true, known_epoch, 0);
            self.emit(CoreAction::PersistState);
            self.emit(CoreAction::Report(StatusEvent::DiskRolledBack));
        }
    }
    /// Starts a full resync of a rolled-back disk if the peer is a safe source.
    ///
    /// The resync destroys this node's data. So the peer must hold the votes and its epoch must be advancing, which happens only on a node
    /// with sound data. If both disks were rolled back, an operator has to choose one.
    pub(crate) fn on_resync_source_checked(&mut self, peer_holds_votes: bool) {
        let peer_is_advancing = self.epochs.peer_advanced_at.is_some_and(|at| self.now < at + EPOCH_INTERVAL_MS);
        if peer_holds_votes && peer_is_advancing && self.job.is_none() && !self.full_resync_requested {
            self.full_resync_requested = true;
            self.emit(CoreAction::RunStep(FailoverStep::FullResync));
        }
    }
    /// Handles the end of the step `FullResync`, and clears the rollback marker if it succeeded.
    pub(crate) fn on_full_resync_finished(&mut self, succeeded: bool) {
        self.full_resync_requested = false;
        if succeeded {
            self.persistent.rolled_back = false;
            self.emit(CoreAction::PersistState);
        }
    }
}
