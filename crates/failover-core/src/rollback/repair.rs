//! Repairs a rolled-back disk by a full resync, or keeps it for an operator. The entry point is
//! [`FailoverCore::start_rollback_repair`].

use super::DISPUTED_OFFSET;
use crate::FailoverCore;
use crate::checkpoint::{Checkpoint, DiskPosition};
use crate::messages::{CoreAction, FailoverStep, PeerReply};
use crate::observation::{DrbdDiskState, DrbdRole, NodeObservation};

/// How far the sequence is raised after a repair. A node that is unreachable may know later
/// checkpoints than those that revealed the rollback.
const SEQUENCE_GAP_AFTER_REPAIR: u64 = 1_000;

impl FailoverCore {
    /// Returns whether this node serves data that are known not to be rolled back, so that its peer
    /// may be overwritten with them.
    pub fn is_safe_resync_source(&self) -> bool {
        self.is_serving()
            && self.observed.disk == DrbdDiskState::UpToDate
            && self.runtime.rollback_check.confirmed
            && !self.may_lack_changes()
    }

    /// Overwrites a rolled-back disk with the data that the peer serves, if that loses no change.
    pub(super) fn start_full_resync_if_safe(&mut self, reply: PeerReply) {
        let may_repair = self.can_repair_rollback(&self.observed)
            && !self.is_paused()
            && !self.checkpoint_unreadable;

        if may_repair && self.is_disk_provably_older(reply) {
            let replicated_offset = self.persistent.checkpoint.replicated_offset;
            self.start_rollback_repair(FailoverStep::FullResync, replicated_offset);
        }
    }

    /// Returns whether the peer's reply proves that it serves every change on the rolled-back disk.
    fn is_disk_provably_older(&self, reply: PeerReply) -> bool {
        let Some(offset) = self.persistent.rolled_back_offset else { return false };
        let Some(source) = reply.serving_checkpoint else { return false };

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
        let is_in_peer_journal = reply.has_last_journal_record && offset != DISPUTED_OFFSET;
        was_replicated || is_in_peer_journal
    }

    /// Returns whether the disk is rolled back, DRBD is down, and no repair is running.
    pub(crate) fn can_repair_rollback(&self, observed: &NodeObservation) -> bool {
        self.is_disk_rolled_back()
            && observed.role == DrbdRole::Unknown
            && self.checkpoints.pending_repair.is_none()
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
        let Some(offset) = self.checkpoints.pending_repair.take() else { return };
        if !succeeded {
            return;
        }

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

        self.schedule_drbd_up();
        self.emit(CoreAction::PersistState);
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
}
