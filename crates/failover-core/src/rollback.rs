//! Detects a master that was restored from a snapshot, and repairs it. The entry points are
//! [`FailoverCore::advance_checkpoint`] and [`FailoverCore::bring_drbd_up`].
//!
//! A rolled-back disk looks in sync to DRBD, which resyncs only what has changed since the peer was
//! lost. So each master saves a [`Checkpoint`] twice a minute and at a shutdown, and reports it to
//! its peer and to the witnesses. If one of them knows a checkpoint that the master lacks, its
//! system disk was rolled back. If its DRBD disk is behind the latest checkpoint, that disk was
//! rolled back. Both are checked before DRBD comes up, because a resync would hide the evidence.

mod detection;
mod recording;
mod repair;
mod reporting;

use crate::FailoverCore;
use crate::checkpoint::{Checkpoint, DiskPosition};
use crate::messages::{CoreAction, FailoverStep};
use crate::observation::{DrbdRole, Millis, NodeObservation};
use crate::timeouts::{BOOT_WAIT_MS, DRBD_UP_RETRY_INTERVAL_MS};
use recording::CheckpointCandidate;
use reporting::ReportProgress;

/// The offset of a rolled-back disk that may have changes which the peer lacks. Such a disk is
/// never overwritten automatically.
const UNKNOWN_OFFSET: u64 = u64::MAX;
/// The offset of a disk that differs from the peer's, if either may be the wrong one. Not even
/// equal journals prove anything then.
const DISPUTED_OFFSET: u64 = u64::MAX - 1;

/// What a master has established about rollbacks since its boot.
#[derive(Clone, Copy, PartialEq, Eq, Default, Debug)]
pub struct RollbackCheck {
    /// The position up to which the DRBD disk has every change: where it was at the boot, or at the
    /// last confirmed checkpoint. It is `None` until the disk has been read.
    pub trusted_position: Option<DiskPosition>,
    /// The peer or a majority of the witnesses has compared this node's checkpoint with its own
    /// record.
    pub confirmed: bool,
    /// This node was Primary before that, so its disk may have changed since it was read.
    pub was_primary_unconfirmed: bool,
    /// The system disk was rolled back, and the masters have not been in sync since.
    pub system_rolled_back: bool,
}

/// The timers and the pending work for this node's checkpoints.
#[derive(Clone, Default)]
pub(crate) struct CheckpointTracker {
    /// The latest checkpoint that is known to be on the system disk. Only this one is reported, so
    /// nobody else knows a later checkpoint than a node that was not rolled back. It is `None`
    /// until the first event.
    saved: Option<Checkpoint>,
    /// Whether this process has made the latest checkpoint, instead of loading it or learning it
    /// from another node.
    is_own_checkpoint: bool,
    /// The sequence of the checkpoint in the last report, unless another report has become due
    /// since that one was sent.
    reported_sequence: Option<u64>,
    peer_progress: ReportProgress,
    witness_progress: ReportProgress,
    is_confirmed: bool,
    /// Whether a report has ended since the HA agent started, with or without an answer.
    has_finished_report: bool,
    next_report_at: Millis,
    next_checkpoint_at: Millis,
    /// While the disk is being read: the state of the node when that began.
    pending_read: Option<NodeObservation>,
    /// The position that was read from the disk, for as long as DRBD has not attached it and it
    /// cannot have advanced.
    pub unattached_position: Option<DiskPosition>,
    /// The last position that both masters had, according to the peer's latest reply.
    peer_replicated_position: DiskPosition,
    candidate: Option<CheckpointCandidate>,
    next_up_attempt_at: Millis,
    /// Whether a repair or a forced demotion has left DRBD down, and it is to come up again.
    is_up_scheduled: bool,
    /// While a repair step is running: the offset that both masters will have in common after it.
    pending_repair: Option<u64>,
    /// The highest epoch of the set of witnesses that anybody has stored for this node.
    known_witness_epoch: u64,
    /// The sequence of the first checkpoint whose position is read after the shutdown began.
    final_sequence: Option<u64>,
}

impl FailoverCore {
    /// Returns whether this node has used a later set of witnesses than its settings name. A
    /// majority of the old set proves nothing.
    pub fn is_witness_list_outdated(&self) -> bool {
        self.checkpoints.known_witness_epoch > self.witnesses.epoch
    }

    /// Returns whether the disk has been compared with the checkpoints that others know, and is not
    /// rolled back.
    pub fn has_passed_rollback_check(&self) -> bool {
        let check = self.runtime.rollback_check;
        check.confirmed && check.trusted_position.is_some() && !self.is_disk_rolled_back()
    }

    /// Returns whether the first attempt to compare this node's checkpoint with those that others
    /// know is still in progress.
    pub fn is_rollback_check_pending(&self) -> bool {
        !self.runtime.rollback_check.confirmed && !self.checkpoints.has_finished_report
    }

    /// Returns whether DRBD would promote this standby without any votes, although nobody has confirmed
    /// its checkpoint since the boot. An outdated peer proves nothing, because a snapshot has that too.
    pub(crate) fn may_be_rolled_back(&self) -> bool {
        let check = self.runtime.rollback_check;
        let has_checkpoint = self.persistent.checkpoint.position.file_system != 0;
        let is_alone = !self.observed.is_connected() && !self.observed.is_primary();

        has_checkpoint
            && is_alone
            && self.observed.is_peer_known_stale()
            && !check.confirmed
            && !check.was_primary_unconfirmed
            && !self.persistent.votes_forced
    }

    /// Returns whether the disk is being read, and its position since the boot is not known yet.
    fn is_reading_disk_first_time(&self) -> bool {
        self.checkpoints.pending_read.is_some()
            && self.runtime.rollback_check.trusted_position.is_none()
    }

    /// Lets DRBD come up again after the core itself has needed it down.
    pub(crate) fn schedule_drbd_up(&mut self) {
        self.runtime.drbd_was_up = false;
        self.checkpoints.candidate = None;
        self.checkpoints.next_up_attempt_at = 0;
        self.checkpoints.is_up_scheduled = true;
    }

    /// Brings DRBD up after a boot, once the rollback check has passed or the wait for it is over.
    /// A rolled-back disk stays down.
    ///
    /// Does nothing if the resource has been up since the boot, because somebody then took it down
    /// on purpose. During a pause, it acts only after [`Self::schedule_drbd_up`].
    pub(crate) fn bring_drbd_up(&mut self) {
        if self.is_paused() && !self.checkpoints.is_up_scheduled {
            return;
        }

        // An agent that starts late makes one attempt at the check too.
        let has_waited = self.now >= BOOT_WAIT_MS
            && !self.is_reading_disk_first_time()
            && !self.is_rollback_check_pending();
        let may_come_up =
            self.has_passed_rollback_check() || (has_waited && !self.is_disk_rolled_back());
        let is_due = !self.runtime.drbd_was_up && self.now >= self.checkpoints.next_up_attempt_at;

        if may_come_up && is_due {
            self.checkpoints.next_up_attempt_at = self.now + DRBD_UP_RETRY_INTERVAL_MS;
            self.checkpoints.is_up_scheduled = false;
            self.emit(CoreAction::RunStep(FailoverStep::DrbdUp));
        }
    }

    /// Takes DRBD down on a standby whose disk has turned out to be rolled back. It is up if nobody
    /// could be reached at the boot, or if the snapshot included the machine's memory.
    pub(crate) fn take_drbd_down_if_rolled_back(&mut self) {
        let is_idle = self.job.is_none() && self.checkpoints.pending_repair.is_none();
        if self.is_disk_rolled_back() && self.observed.role == DrbdRole::Secondary && is_idle {
            self.emit(CoreAction::RunStep(FailoverStep::DrbdDown));
        }
    }
}
