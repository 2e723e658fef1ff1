//! Detects a master that was restored from a snapshot, and repairs it. The entry points are
//! [`FailoverCore::advance_checkpoint`] and [`FailoverCore::bring_drbd_up`].
//!
//! A rolled-back disk looks in sync to DRBD, which resyncs only what has changed since the peer was
//! lost. So each master saves a [`Checkpoint`] twice a minute and at a shutdown, and reports it to
//! its peer and to the witnesses. If one of them knows a checkpoint that the master lacks, its
//! system disk was rolled back. If its DRBD disk is behind the latest checkpoint, that disk was
//! rolled back. Both are checked before DRBD comes up, because a resync would hide the evidence.

use crate::FailoverCore;
use crate::checkpoint::{Checkpoint, DiskPosition, MasterReport};
use crate::events::StatusEvent;
use crate::messages::{CoreAction, FailoverStep, PeerReply, WitnessVerb};
use crate::observation::{DrbdDiskState, DrbdRole, Millis, NodeObservation};
use crate::votes::QueryPurpose;

/// The uptime after which DRBD is brought up even without an answer. After a general power cut, the
/// peer and the witnesses may be the last machines to return.
const BOOT_WAIT_MS: Millis = 120_000;
/// The time from a checkpoint until the disk is read for the next one, which then follows after
/// half a minute.
const READ_INTERVAL_MS: Millis = 27_000;
/// How soon an unanswered report or a failed read of the disk is repeated.
const RETRY_INTERVAL_MS: Millis = 5_000;
/// How soon an unanswered report is repeated while the masters are in sync. A peer of an older
/// release never answers.
const IN_SYNC_RETRY_INTERVAL_MS: Millis = 13_000;
/// DRBD notices a lost peer within this time.
const CANDIDATE_DELAY_MS: Millis = 4_000;
const REPORT_TIMEOUT_MS: Millis = 3_000;
/// How long a shutdown waits for its checkpoint at most.
pub const FINAL_CHECKPOINT_TIMEOUT_MS: Millis = 15_000;
/// How far the sequence is raised after a repair. A node that is unreachable may know later
/// checkpoints than those that revealed the rollback.
const SEQUENCE_GAP_AFTER_REPAIR: u64 = 1_000;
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

/// How far the report of one checkpoint to the peer, or to the witnesses, has got.
#[derive(Clone, Copy, PartialEq, Eq, Default)]
enum ReportProgress {
    Pending,
    #[default]
    Unanswered,
    Answered,
}

/// A position that has been read, and becomes a checkpoint if the connection to the peer stays as
/// it is for a while. A write that was in flight when the peer was lost may be discarded by the
/// next resync, so no checkpoint must promise it.
#[derive(Clone, Copy)]
struct CheckpointCandidate {
    /// `None` if the disk could not be read, or its content may still be discarded.
    position: Option<DiskPosition>,
    was_connected: bool,
    was_in_sync: bool,
    due_at: Millis,
}

/// The timers and the pending work for this node's checkpoints.
#[derive(Default)]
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
    /// Whether a repair has succeeded, and DRBD has not been brought up since.
    is_up_due_after_repair: bool,
    /// While a repair step is running: the offset that both masters will have in common after it.
    pending_repair: Option<u64>,
    /// The highest epoch of the set of witnesses that anybody has stored for this node.
    known_witness_epoch: u64,
    /// The sequence of the first checkpoint whose position is read after the shutdown began.
    final_sequence: Option<u64>,
}

impl FailoverCore {
    /// Returns the report that accompanies this node's requests, or `None` if its checkpoint cannot
    /// be read.
    pub fn own_report(&self) -> Option<MasterReport> {
        let checkpoint = self.checkpoints.saved.unwrap_or(self.persistent.checkpoint);
        (!self.checkpoint_unreadable)
            .then_some(MasterReport { witness_epoch: self.witnesses.epoch, checkpoint })
    }
    /// Returns whether this node serves data that are known not to be rolled back, so that its peer
    /// may be overwritten with them.
    pub fn is_safe_resync_source(&self) -> bool {
        self.is_serving()
            && self.observed.disk == DrbdDiskState::UpToDate
            && self.runtime.rollback_check.confirmed
            && !self.may_lack_changes()
    }
    /// Returns whether this node has used a later set of witnesses than its settings name. A
    /// majority of the old set proves nothing.
    pub fn is_witness_list_outdated(&self) -> bool {
        self.checkpoints.known_witness_epoch > self.witnesses.epoch
    }
    /// Returns whether the disk has been compared with the checkpoints that others know, and is not
    /// rolled back.
    pub fn has_passed_rollback_check(&self) -> bool {
        let check = self.runtime.rollback_check;
        check.confirmed
            && check.trusted_position.is_some()
            && self.persistent.rolled_back_offset.is_none()
    }
    /// Returns whether the first attempt to compare this node's checkpoint with those that others
    /// know is still in progress.
    pub fn is_rollback_check_pending(&self) -> bool {
        !self.runtime.rollback_check.confirmed && !self.checkpoints.has_finished_report
    }

    /// Returns whether another node knows a checkpoint that is later than every snapshot from
    /// before the shutdown.
    pub fn has_final_checkpoint(&self) -> bool {
        let tracker = &self.checkpoints;
        tracker.is_confirmed
            && tracker
                .saved
                .zip(tracker.final_sequence)
                .is_some_and(|(saved, needed)| saved.sequence >= needed)
    }

    /// Makes the next checkpoint due at once. A position that was requested earlier may be older
    /// than a snapshot, and does not count.
    pub(crate) fn begin_final_checkpoint(&mut self) {
        let tracker = &mut self.checkpoints;
        tracker.final_sequence = Some(
            self.persistent.checkpoint.sequence + 1 + u64::from(tracker.pending_read.is_some()),
        );
        tracker.candidate = None;
        tracker.next_checkpoint_at = self.now;
    }

    /// Returns whether the disk is being read, and its position since the boot is not known yet.
    fn is_reading_disk_first_time(&self) -> bool {
        self.checkpoints.pending_read.is_some()
            && self.runtime.rollback_check.trusted_position.is_none()
    }

    /// Brings DRBD up after a boot, once the rollback check has passed or the wait for it is over.
    /// A rolled-back disk stays down.
    ///
    /// Does nothing if the resource has been up since the boot, because somebody then took it down
    /// on purpose. During a pause, it acts only to complete a repair.
    pub(crate) fn bring_drbd_up(&mut self) {
        if self.is_paused() && !self.checkpoints.is_up_due_after_repair {
            return;
        }

        // An agent that starts late makes one attempt at the check too.
        let has_waited = self.now >= BOOT_WAIT_MS
            && !self.is_reading_disk_first_time()
            && !self.is_rollback_check_pending();
        let may_come_up = self.has_passed_rollback_check()
            || (has_waited && self.persistent.rolled_back_offset.is_none());
        if may_come_up
            && !self.runtime.drbd_was_up
            && self.now >= self.checkpoints.next_up_attempt_at
        {
            self.checkpoints.next_up_attempt_at = self.now + 30_000;
            self.checkpoints.is_up_due_after_repair = false;
            self.emit(CoreAction::RunStep(FailoverStep::DrbdUp));
        }
    }

    /// Does the periodic work: reads the disk for a new checkpoint, reports the saved one until it
    /// is confirmed, and takes DRBD down on a standby whose disk has turned out to be rolled back.
    pub(crate) fn advance_checkpoint(&mut self) {
        self.advance_candidate();
        let now = self.now;
        let observed = self.observed;
        let check = &mut self.runtime.rollback_check;
        check.was_primary_unconfirmed |= observed.is_primary() && !check.confirmed;
        check.system_rolled_back &= self.persistent.data_uncertain;

        let latest = self.persistent.checkpoint;
        let is_rolled_back = self.persistent.rolled_back_offset.is_some();
        let tracker = &mut self.checkpoints;

        // The next checkpoint waits for the confirmation. Otherwise a rolled-back node that reaches
        // nobody would catch up with its old sequence, and the evidence would be lost.
        let may_advance = tracker.is_confirmed
            && tracker.saved == Some(latest)
            && !is_rolled_back
            && self.pending_fence.is_none();
        let is_read_due = match check.trusted_position {
            None if self.checkpoint_unreadable => {
                observed.role == DrbdRole::Unknown
                    && tracker.unattached_position.is_none()
                    && now >= tracker.next_checkpoint_at
            }
            None => now >= tracker.next_checkpoint_at,
            Some(_) => {
                may_advance
                    && observed.role != DrbdRole::Unknown
                    && now >= tracker.next_checkpoint_at
            }
        };

        if is_read_due && tracker.pending_read.is_none() && tracker.candidate.is_none() {
            tracker.pending_read = Some(observed);
            tracker.next_checkpoint_at = now + RETRY_INTERVAL_MS;
            self.emit(CoreAction::ReadDiskPosition);
        }

        self.report_checkpoint();
        if is_rolled_back
            && observed.role == DrbdRole::Secondary
            && self.job.is_none()
            && self.checkpoints.pending_repair.is_none()
        {
            // Nobody could be reached at the boot, or the snapshot included the machine's memory.
            self.emit(CoreAction::RunStep(FailoverStep::DrbdDown));
        }
    }

    /// Reports the saved checkpoint to the peer and the witnesses, unless it is confirmed. A
    /// rolled-back node keeps asking its peer, because it needs a source for its resync.
    fn report_checkpoint(&mut self) {
        // A silent witness keeps queries pending for seconds. The report to a peer in sync does not
        // wait for that, and the witnesses get the checkpoint with the next request.
        let is_peer_enough = self.observed.is_in_sync()
            && self.checkpoints.is_own_checkpoint
            && self.checkpoints.reported_sequence.is_none();
        let can_query =
            (is_peer_enough || !self.has_pending_query()) && self.pending_fence.is_none();
        let can_ask_witnesses = self.witnesses.members() != 0 && !self.has_pending_query();
        let is_reading_first_time = self.is_reading_disk_first_time();
        let report = self.own_report();
        let tracker = &mut self.checkpoints;
        let is_needed = !tracker.is_confirmed || self.persistent.rolled_back_offset.is_some();
        let is_pending = tracker.peer_progress == ReportProgress::Pending
            || tracker.witness_progress == ReportProgress::Pending;
        if !is_needed
            || is_pending
            || !can_query
            || self.now < tracker.next_report_at
            || is_reading_first_time
        {
            return;
        }

        let report = match report {
            Some(report) => report,
            // An empty report replaces nothing, and the replies can reveal a rollback before DRBD
            // comes up.
            None if self.observed.role == DrbdRole::Unknown => MasterReport::default(),
            None => return tracker.has_finished_report = true,
        };

        let asks_witnesses = can_ask_witnesses && !tracker.is_confirmed;
        tracker.peer_progress = ReportProgress::Pending;
        tracker.reported_sequence = Some(report.checkpoint.sequence);
        tracker.witness_progress =
            if asks_witnesses { ReportProgress::Pending } else { ReportProgress::Unanswered };
        let compares_journals = self.can_repair_rollback(&self.observed);
        self.emit(CoreAction::QueryPeer { report, compares_journals, timeout: REPORT_TIMEOUT_MS });
        if asks_witnesses {
            self.query_witnesses(
                QueryPurpose::CheckpointReport,
                WitnessVerb::Get,
                0,
                0,
                REPORT_TIMEOUT_MS,
            );
        }
    }
    /// Makes the saved checkpoint due for another report. Called when the peer reconnects, because
    /// that is how a machine returns that was restored with its memory.
    pub(crate) fn repeat_checkpoint_report(&mut self) {
        let tracker = &mut self.checkpoints;
        tracker.is_confirmed = false;
        tracker.reported_sequence = None;
        tracker.next_report_at = 0;
    }
    /// Takes the checkpoint that the HA agent started with as saved, and returns whether this is
    /// the first event since that start.
    pub(crate) fn initialise_checkpoints(&mut self) -> bool {
        let is_first_event = self.checkpoints.saved.is_none();
        self.checkpoints.saved.get_or_insert(self.persistent.checkpoint);
        is_first_event
    }
    /// Starts to report the latest checkpoint if `sequence`, which is on the system disk now,
    /// belongs to it.
    pub(crate) fn on_checkpoint_saved(&mut self, sequence: u64) {
        let latest = self.persistent.checkpoint;
        if sequence == latest.sequence && self.checkpoints.saved.replace(latest) != Some(latest) {
            self.repeat_checkpoint_report();
        }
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
        let (
            Some(offset),
            Some(PeerReply { serving_checkpoint: Some(source), has_last_journal_record, .. }),
        ) = (self.persistent.rolled_back_offset, reply)
        else {
            return;
        };

        // The peer still has everything that both masters had, unless an operator has made it keep
        // a rolled-back disk of its own.
        let own = self.persistent.checkpoint;
        let replicated_offset = own.replicated_offset.max(source.replicated_offset);

        // The marker outlasts a reboot, at which somebody may have put another disk in.
        let disk = self.runtime.rollback_check.trusted_position.unwrap_or_default();
        let is_same_file_system = source.position.is_comparable_to(own.position)
            && source.position.is_comparable_to(disk);
        let was_replicated = is_same_file_system
            && source.replicated_offset != 0
            && offset.max(disk.offset) <= replicated_offset;

        // The checkpoints prove nothing about the last seconds before the masters lost each other,
        // and the journal, which is a ring, nothing about an old snapshot.
        let is_provably_older =
            was_replicated || (has_last_journal_record && offset != DISPUTED_OFFSET);
        if is_provably_older
            && self.can_repair_rollback(&self.observed)
            && !self.is_paused()
            && !self.checkpoint_unreadable
        {
            self.start_rollback_repair(FailoverStep::FullResync, own.replicated_offset);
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

        let Some(saved) =
            tracker.saved.filter(|saved| Some(saved.sequence) == tracker.reported_sequence)
        else {
            return;
        };

        let retry_interval =
            if self.observed.is_in_sync() { IN_SYNC_RETRY_INTERVAL_MS } else { RETRY_INTERVAL_MS };
        tracker.has_finished_report = true;
        tracker.next_report_at = self.now + retry_interval;
        if progress.contains(&ReportProgress::Answered) && !self.checkpoint_unreadable {
            let check = &mut self.runtime.rollback_check;
            tracker.is_confirmed = true;
            check.confirmed = true;
            // A checkpoint keeps the position of its predecessor if the disk could not be read, and
            // that may come from a snapshot.
            let is_behind_disk =
                check.trusted_position.is_some_and(|trusted| saved.position.is_behind(trusted));
            if tracker.is_own_checkpoint && !is_behind_disk {
                check.trusted_position = Some(saved.position);
                check.was_primary_unconfirmed = false;
            }
        }
    }

    /// Handles the result of [`CoreAction::ReadDiskPosition`]. The first position of a boot is
    /// compared with the latest checkpoint, and each later one is a candidate for the next
    /// checkpoint.
    pub(crate) fn on_disk_position_read(&mut self, position: Option<DiskPosition>) {
        let Some(at_start) = self.checkpoints.pending_read.take() else { return };
        let observed = self.observed;
        let latest = self.persistent.checkpoint;

        // The target of a resync holds a mixture of old and new blocks, which has no position.
        let is_resync_target = at_start.is_resync_target() || observed.is_resync_target();
        if self.runtime.rollback_check.trusted_position.is_none() {
            let Some(position) = position
                .map(|position| if is_resync_target { DiskPosition::default() } else { position })
            else {
                return;
            };
            // Without the checkpoint, the comparison is left to the next process of the HA agent.
            self.runtime.rollback_check.trusted_position =
                (!self.checkpoint_unreadable).then_some(position);
            self.checkpoints.next_checkpoint_at = self.now;

            if position.is_behind(latest.position) {
                self.mark_disk_rolled_back(position.offset);
            }
            self.checkpoints.unattached_position = Some(position)
                .filter(|_| !at_start.has_attached_disk() && !observed.has_attached_disk());
            self.compare_with_replicated_position();
            return self.report_checkpoint();
        }

        // Any other disk may hold changes that were never acknowledged, and that the next resync
        // discards.
        let is_authoritative =
            observed.is_primary() && self.has_right_to_serve() && self.is_data_known_newest();
        let position = position.filter(|_| {
            !is_resync_target
                && observed.disk == DrbdDiskState::UpToDate
                && (observed.is_in_sync() || is_authoritative)
        });
        let was_connected = at_start.is_connected();
        let was_in_sync = observed.is_in_sync();
        let due_at = self.now + CANDIDATE_DELAY_MS;
        self.checkpoints.candidate =
            Some(CheckpointCandidate { position, was_connected, was_in_sync, due_at });
    }
    /// Drops the candidate for the next checkpoint if the peer was lost or has returned, and
    /// otherwise saves it when its time is over.
    fn advance_candidate(&mut self) {
        let now = self.now;
        let observed = self.observed;
        let latest = self.persistent.checkpoint;
        let is_disturbed = self.persistent.rolled_back_offset.is_some()
            || self.pending_fence.is_some()
            || self.checkpoints.saved != Some(latest);
        self.checkpoints.candidate.take_if(|candidate| {
            is_disturbed || candidate.was_connected != observed.is_connected()
        });

        let Some(CheckpointCandidate { position, was_in_sync, .. }) =
            self.checkpoints.candidate.take_if(|candidate| now >= candidate.due_at)
        else {
            return;
        };

        let mut next = Checkpoint { sequence: latest.sequence + 1, ..latest };
        if let Some(position) = position {
            let earlier_offset = if position.is_comparable_to(latest.position) {
                latest.replicated_offset.min(position.offset)
            } else {
                0
            };
            next.position = position;
            next.replicated_offset =
                if was_in_sync && observed.is_in_sync() { position.offset } else { earlier_offset };
        }

        self.persistent.checkpoint = next;
        self.checkpoints.is_own_checkpoint = true;
        let is_shutdown_waiting = self.checkpoints.final_sequence > Some(next.sequence);
        self.checkpoints.next_checkpoint_at =
            if is_shutdown_waiting { now } else { now + READ_INTERVAL_MS };
        self.emit(CoreAction::PersistState);
    }

    /// Compares what a witness or the peer has stored about this node with this node's own state.
    /// If it knows a checkpoint that this node lacks, the system disk was rolled back: this node
    /// takes that checkpoint as its latest, and examines its DRBD disk against it.
    pub(crate) fn compare_with_known_report(&mut self, known: MasterReport) {
        self.checkpoints.known_witness_epoch =
            self.checkpoints.known_witness_epoch.max(known.witness_epoch);
        let own = self.persistent.checkpoint;
        let known = known.checkpoint;
        if self.checkpoint_unreadable {
            if let Some(disk) =
                self.checkpoints.unattached_position.filter(|disk| disk.is_behind(known.position))
            {
                self.mark_disk_rolled_back(disk.offset);
            }
            return;
        }

        if !known.is_missing_from(own) {
            return;
        }

        // The sequence is raised if both have the same, because some nodes may have stored one and
        // some the other.
        let adopted = Checkpoint { sequence: known.sequence.max(own.sequence + 1), ..known };
        self.persistent.checkpoint = adopted;
        self.checkpoints.saved = Some(adopted);
        self.checkpoints.is_own_checkpoint = false;
        self.repeat_checkpoint_report();
        self.emit(CoreAction::PersistState);

        let trusted = self.runtime.rollback_check.trusted_position;
        let is_reinstalled = own.sequence == 0;
        if is_reinstalled
            && trusted.is_some_and(|trusted| !trusted.is_comparable_to(known.position))
        {
            // This is a new machine with a new disk, which has nothing from before.
            return;
        }

        // The votes and the markers on the system disk describe a past situation.
        self.persistent.held_votes = None;
        self.persistent.votes_forced = false;
        self.persistent.data_uncertain = true;
        if !core::mem::replace(&mut self.runtime.rollback_check.system_rolled_back, true) {
            self.emit(CoreAction::Report(StatusEvent::SystemRolledBack));
        }
        match trusted.filter(|trusted| trusted.file_system != 0 && known.position.file_system != 0)
        {
            Some(trusted) if !trusted.is_comparable_to(known.position) => {
                self.mark_disk_rolled_back(UNKNOWN_OFFSET)
            }
            // A disk that is exactly at the checkpoint may still lack what followed it, and a full
            // resync costs no data.
            Some(trusted)
                if trusted.is_behind(known.position)
                    || (!is_reinstalled && trusted.offset <= known.replicated_offset) =>
            {
                self.mark_disk_rolled_back(trusted.offset)
            }
            _ => {}
        }
    }
    /// Compares the DRBD disk, before it is attached, with a position that the peer has seen on
    /// both masters. The peer's checkpoint may be later than this node's own, and DRBD would copy a
    /// former Primary's disk over the changes between them.
    fn compare_with_replicated_position(&mut self) {
        // A disk that an operator has kept is behind on purpose, and has nothing in common with the
        // peer.
        let has_common_history = self.persistent.checkpoint.replicated_offset != 0;
        let disk = self.checkpoints.unattached_position.unwrap_or_default();
        if has_common_history && disk.is_behind(self.checkpoints.peer_replicated_position) {
            self.mark_disk_rolled_back(disk.offset);
        }
    }
    /// Treats the disk of a standby as rolled back. It is in sync with the Primary, so it has no
    /// change that a trusted peer lacks.
    pub(crate) fn on_copies_differ(&mut self, is_peer_trusted: bool) {
        if self.observed.is_standby_in_sync() {
            self.mark_disk_rolled_back(if is_peer_trusted { 0 } else { DISPUTED_OFFSET });
        }
    }
    /// Records and reports that the DRBD disk was rolled back to `offset`, unless that is known
    /// already.
    fn mark_disk_rolled_back(&mut self, offset: u64) {
        if self.persistent.rolled_back_offset.is_none() {
            let may_have_changed =
                self.runtime.rollback_check.was_primary_unconfirmed && offset != DISPUTED_OFFSET;
            let offset = if may_have_changed { UNKNOWN_OFFSET } else { offset };
            self.persistent.rolled_back_offset = Some(offset);
            self.persistent.held_votes = None;
            self.persistent.votes_forced = false;
            self.emit(CoreAction::PersistState);
            self.emit(CoreAction::Report(StatusEvent::DiskRolledBack));
        }
    }

    /// Returns whether the disk is rolled back, DRBD is down, and no repair is running.
    pub(crate) fn can_repair_rollback(&self, observed: &NodeObservation) -> bool {
        self.persistent.rolled_back_offset.is_some()
            && observed.role == DrbdRole::Unknown
            && self.checkpoints.pending_repair.is_none()
    }
    /// Returns whether an operator has kept the rolled-back disk, and it has not served since.
    /// Keeping it makes DRBD consider the peer outdated, and resets the checkpoint's offset, which
    /// advances again only on a master that serves or is in sync.
    pub(crate) fn is_disk_newly_kept(&self) -> bool {
        let position = self.persistent.checkpoint.position;
        position.file_system != 0
            && position.offset == 0
            && self.observed.peer_disk == DrbdDiskState::Outdated
    }
    /// Starts the step `FullResync` or `KeepRolledBackDisk`. `replicated_offset` is what both
    /// masters will have in common afterwards.
    pub(crate) fn start_rollback_repair(&mut self, step: FailoverStep, replicated_offset: u64) {
        self.checkpoints.pending_repair = Some(replicated_offset);
        self.emit(CoreAction::RunStep(step));
    }
    /// Handles the end of a repair step. If it succeeded, this node begins a new series of
    /// checkpoints, and DRBD may come up.
    pub(crate) fn on_rollback_repair_finished(&mut self, step: FailoverStep, succeeded: bool) {
        let Some(offset) = self.checkpoints.pending_repair.take().filter(|_| succeeded) else {
            return;
        };
        let Checkpoint { sequence, position, .. } = self.persistent.checkpoint;
        let position = DiskPosition { offset, ..position };
        self.persistent.checkpoint = Checkpoint {
            sequence: sequence + SEQUENCE_GAP_AFTER_REPAIR,
            position,
            replicated_offset: offset,
        };
        self.persistent.rolled_back_offset = None;
        self.checkpoints.unattached_position = None;
        if step == FailoverStep::KeepRolledBackDisk {
            self.persistent.data_outdated = false;
            self.persistent.data_uncertain = false;
        }

        let check = &mut self.runtime.rollback_check;
        check.trusted_position = Some(DiskPosition::default());
        check.was_primary_unconfirmed = false;
        self.runtime.drbd_was_up = false;
        self.checkpoints.next_up_attempt_at = 0;
        self.checkpoints.is_up_due_after_repair = true;
        self.emit(CoreAction::PersistState);
    }
}

#[cfg(test)]
mod tests {
    use alloc::vec::Vec;

    use super::*;
    use crate::CoreEvent::{self, DiskPositionRead, PeerReplied, Tick};

    /// Returns whether a master whose own checkpoint is at offset 10 takes its disk for rolled back
    /// after `events`, which are five seconds apart.
    fn detects_rollback(events: &[(NodeObservation, CoreEvent)]) -> bool {
        let mut core = FailoverCore::default();
        core.persistent.checkpoint =
            Checkpoint { sequence: 1, position: position(10), replicated_offset: 10 };
        for (now, (observed, event)) in (0..).step_by(5_000).zip(events) {
            // The HA agent resets this to bring a failed resource up again.
            core.runtime.drbd_was_up = false;
            core.handle_event(now, observed, *event, &mut Vec::new());
        }
        core.persistent.rolled_back_offset.is_some()
    }

    fn position(offset: u64) -> DiskPosition {
        DiskPosition { file_system: 7, offset }
    }

    #[test]
    fn the_checkpoint_of_the_peer_counts_only_against_a_disk_that_was_not_attached_since_it_was_read()
     {
        let down = NodeObservation::default();
        let [diskless, attached] = [DrbdDiskState::Diskless, DrbdDiskState::UpToDate]
            .map(|disk| NodeObservation { role: DrbdRole::Secondary, disk, ..down });
        let read = |offset| DiskPositionRead(Some(position(offset)));
        let reply = PeerReplied(Some(PeerReply {
            replicated_position: position(30),
            ..PeerReply::default()
        }));
        assert!(detects_rollback(&[Tick, read(20), reply].map(|event| (down, event))));
        assert!(!detects_rollback(&[Tick, read(30), reply].map(|event| (down, event))));

        let late_disk = [Tick, DiskPositionRead(None), Tick, read(20), reply];
        assert!(detects_rollback(&late_disk.map(|event| (diskless, event))));
        assert!(!detects_rollback(&[
            (down, Tick),
            (down, read(20)),
            (attached, Tick),
            (down, reply)
        ]));
    }

    /// Returns a core that has booted with an unreadable checkpoint, and has found its disk at
    /// `offset`.
    fn boot_without_checkpoint(offset: u64) -> FailoverCore {
        let mut core = FailoverCore { checkpoint_unreadable: true, ..FailoverCore::default() };
        read_disk(&mut core, offset);
        core
    }

    fn read_disk(core: &mut FailoverCore, offset: u64) {
        for event in [Tick, DiskPositionRead(Some(position(offset)))] {
            core.handle_event(0, &NodeObservation::default(), event, &mut Vec::new());
        }
    }

    #[test]
    fn a_rollback_is_detected_after_an_unreadable_checkpoint_is_repaired() {
        let mut restarted =
            FailoverCore { runtime: boot_without_checkpoint(5).runtime, ..FailoverCore::default() };
        restarted.persistent.checkpoint =
            Checkpoint { sequence: 1, position: position(10), replicated_offset: 10 };

        read_disk(&mut restarted, 5);

        assert_eq!(restarted.persistent.rolled_back_offset, Some(5));
    }

    #[test]
    fn the_peer_reveals_a_rollback_while_the_checkpoint_is_unreadable() {
        let mut reply = PeerReply::default();
        reply.known_report.checkpoint =
            Checkpoint { sequence: 1, position: position(10), replicated_offset: 10 };

        for (offset, expected) in [(5, Some(5)), (10, None)] {
            let mut core = boot_without_checkpoint(offset);
            core.handle_event(
                0,
                &NodeObservation::default(),
                PeerReplied(Some(reply)),
                &mut Vec::new(),
            );

            assert_eq!(core.persistent.rolled_back_offset, expected);
            assert!(!core.runtime.rollback_check.confirmed);
        }
    }
}
