//! Reports the saved checkpoint to the peer and the witnesses. The entry point is
//! [`FailoverCore::report_checkpoint`].

use crate::FailoverCore;
use crate::checkpoint::{Checkpoint, MasterReport};
use crate::messages::{CoreAction, PeerReply};
use crate::observation::DrbdRole;
use crate::timeouts::{
    CHECKPOINT_RETRY_INTERVAL_MS, IN_SYNC_REPORT_INTERVAL_MS, REPORT_TIMEOUT_MS,
};
use crate::votes::QueryPurpose;

/// How far the report of one checkpoint to the peer, or to the witnesses, has got.
#[derive(Clone, Copy, PartialEq, Eq, Default)]
pub(super) enum ReportProgress {
    Pending,
    #[default]
    Unanswered,
    Answered,
}

impl FailoverCore {
    /// Returns the report that accompanies this node's requests, or `None` if its checkpoint cannot
    /// be read.
    pub fn own_report(&self) -> Option<MasterReport> {
        let checkpoint = self.checkpoints.saved.unwrap_or(self.persistent.checkpoint);
        (!self.checkpoint_unreadable)
            .then_some(MasterReport { witness_epoch: self.witnesses.epoch, checkpoint })
    }

    /// Reports the saved checkpoint to the peer and the witnesses, unless it is confirmed. A
    /// rolled-back node keeps asking its peer, because it needs a source for its resync.
    pub(super) fn report_checkpoint(&mut self) {
        if !self.is_report_due() || !self.can_send_report() {
            return;
        }

        let report = match self.own_report() {
            Some(report) => report,
            // An empty report replaces nothing, and the replies can reveal a rollback before DRBD
            // comes up.
            None if self.observed.role == DrbdRole::Unknown => MasterReport::default(),
            None => {
                self.checkpoints.has_finished_report = true;
                return;
            }
        };
        self.checkpoints.reported_sequence = Some(report.checkpoint.sequence);

        let compares_journals = self.can_repair_rollback(&self.observed);
        self.checkpoints.peer_progress = ReportProgress::Pending;
        self.emit(CoreAction::QueryPeer { report, compares_journals, timeout: REPORT_TIMEOUT_MS });

        let can_ask_witnesses = self.has_witnesses() && !self.has_pending_query();
        if can_ask_witnesses && !self.checkpoints.is_confirmed {
            self.checkpoints.witness_progress = ReportProgress::Pending;
            self.read_votes(QueryPurpose::CheckpointReport, REPORT_TIMEOUT_MS);
        } else {
            self.checkpoints.witness_progress = ReportProgress::Unanswered;
        }
    }

    fn is_report_due(&self) -> bool {
        let tracker = &self.checkpoints;
        let is_needed = !tracker.is_confirmed || self.is_disk_rolled_back();
        let is_pending = tracker.peer_progress == ReportProgress::Pending
            || tracker.witness_progress == ReportProgress::Pending;

        is_needed && !is_pending && self.now >= tracker.next_report_at
    }

    /// Returns whether no query, fence request or read of the disk has to precede a report.
    fn can_send_report(&self) -> bool {
        // A silent witness keeps queries pending for seconds. The report to a peer in sync does not
        // wait for that, and the witnesses get the checkpoint with the next request.
        let is_peer_enough = self.observed.is_in_sync()
            && self.checkpoints.is_own_checkpoint
            && self.checkpoints.reported_sequence.is_none();
        let awaits_query = self.has_pending_query() && !is_peer_enough;

        !awaits_query && self.pending_fence.is_none() && !self.is_reading_disk_first_time()
    }

    /// Makes the saved checkpoint due for another report. Called when the peer reconnects, because
    /// that is how a machine returns that was restored with its memory.
    pub(crate) fn repeat_checkpoint_report(&mut self) {
        let tracker = &mut self.checkpoints;
        tracker.is_confirmed = false;
        tracker.reported_sequence = None;
        tracker.next_report_at = 0;
    }

    /// Handles the end of a report to the witnesses.
    pub(crate) fn on_checkpoint_reported(&mut self, quorate: bool) {
        self.checkpoints.witness_progress =
            if quorate { ReportProgress::Answered } else { ReportProgress::Unanswered };
        self.finish_report();
    }

    /// Handles the peer's reply to a report, or its absence. Starts the full resync of a
    /// rolled-back disk that is provably older than the data that the peer serves.
    pub(crate) fn on_peer_reply(&mut self, reply: Option<PeerReply>) {
        if self.checkpoints.peer_progress != ReportProgress::Pending {
            return;
        }
        self.checkpoints.peer_progress =
            if reply.is_some() { ReportProgress::Answered } else { ReportProgress::Unanswered };

        self.track_peer_reply(reply);
        if let Some(reply) = reply {
            self.compare_with_known_report(reply.known_report);
            self.checkpoints.peer_replicated_position = reply.replicated_position;
            self.compare_with_replicated_position();
        }

        self.finish_report();

        if let Some(reply) = reply {
            self.start_full_resync_if_safe(reply);
        }
    }

    /// Confirms the saved checkpoint once the peer and the witnesses have had their time, if either
    /// has answered.
    fn finish_report(&mut self) {
        let tracker = &mut self.checkpoints;
        let progress = [tracker.peer_progress, tracker.witness_progress];
        if progress.contains(&ReportProgress::Pending) {
            return;
        }

        let Some(saved) = tracker.saved else { return };
        if tracker.reported_sequence != Some(saved.sequence) {
            return;
        }

        let retry_interval = if self.observed.is_in_sync() {
            IN_SYNC_REPORT_INTERVAL_MS
        } else {
            CHECKPOINT_RETRY_INTERVAL_MS
        };
        tracker.has_finished_report = true;
        tracker.next_report_at = self.now + retry_interval;

        if progress.contains(&ReportProgress::Answered) && !self.checkpoint_unreadable {
            self.confirm_checkpoint(saved);
        }
    }

    /// Records that another node knows the `saved` checkpoint, and trusts the disk up to it.
    fn confirm_checkpoint(&mut self, saved: Checkpoint) {
        let check = &mut self.runtime.rollback_check;
        check.confirmed = true;
        self.checkpoints.is_confirmed = true;

        // A checkpoint keeps the position of its predecessor if the disk could not be read, and
        // that may come from a snapshot.
        let is_behind_disk =
            check.trusted_position.is_some_and(|trusted| saved.position.is_behind(trusted));
        if self.checkpoints.is_own_checkpoint && !is_behind_disk {
            check.trusted_position = Some(saved.position);
            check.was_primary_unconfirmed = false;
        }
    }
}
