//! Detects a rollback by comparing this node's disks with checkpoints. The entry points are
//! [`FailoverCore::check_first_position`] and [`FailoverCore::compare_with_known_report`].

use super::{DISPUTED_OFFSET, UNKNOWN_OFFSET};
use crate::FailoverCore;
use crate::checkpoint::{Checkpoint, DiskPosition, MasterReport};
use crate::events::StatusEvent;
use crate::messages::CoreAction;
use crate::observation::NodeObservation;

impl FailoverCore {
    /// Records the first position of a boot, and marks the disk as rolled back if it is behind a
    /// checkpoint. `at_start` is the state of the node when the read began.
    pub(super) fn check_first_position(
        &mut self,
        position: DiskPosition,
        at_start: &NodeObservation,
    ) {
        // Without the checkpoint, the comparison is left to the next process of the HA agent.
        if !self.checkpoint_unreadable {
            self.runtime.rollback_check.trusted_position = Some(position);
        }
        self.checkpoints.next_checkpoint_at = self.now;

        if position.is_behind(self.persistent.checkpoint.position) {
            self.mark_disk_rolled_back(position.offset);
        }

        let is_unattached = !at_start.has_attached_disk() && !self.observed.has_attached_disk();
        self.checkpoints.unattached_position = is_unattached.then_some(position);
        self.compare_with_replicated_position();
    }

    /// Compares what a witness or the peer has stored about this node with this node's own state.
    /// If it knows a checkpoint that this node lacks, the system disk was rolled back: this node
    /// takes that checkpoint as its latest, and examines its DRBD disk against it.
    pub(crate) fn compare_with_known_report(&mut self, known: MasterReport) {
        let tracker = &mut self.checkpoints;
        tracker.known_witness_epoch = tracker.known_witness_epoch.max(known.witness_epoch);

        let known = known.checkpoint;
        if self.checkpoint_unreadable {
            if let Some(disk) = tracker.unattached_position
                && disk.is_behind(known.position)
            {
                self.mark_disk_rolled_back(disk.offset);
            }
            return;
        }

        let own = self.persistent.checkpoint;
        if !known.is_missing_from(own) {
            return;
        }
        self.adopt_checkpoint(known);

        let trusted = self.runtime.rollback_check.trusted_position;
        let is_reinstalled = own.sequence == 0;
        let has_other_disk = trusted.is_some_and(|disk| !disk.is_comparable_to(known.position));
        if is_reinstalled && has_other_disk {
            // This is a new machine with a new disk, which has nothing from before.
            return;
        }

        self.mark_system_rolled_back();
        self.compare_with_forgotten_checkpoint(known, is_reinstalled);
    }

    /// Persists a checkpoint that another node knows as this node's latest.
    fn adopt_checkpoint(&mut self, known: Checkpoint) {
        // The sequence is raised if both have the same, because some nodes may have stored one and
        // some the other.
        let sequence = known.sequence.max(self.persistent.checkpoint.sequence + 1);
        let adopted = Checkpoint { sequence, ..known };

        self.persistent.checkpoint = adopted;
        self.checkpoints.saved = Some(adopted);
        self.checkpoints.is_own_checkpoint = false;
        self.repeat_checkpoint_report();
        self.emit(CoreAction::PersistState);
    }

    /// Marks the DRBD disk as rolled back too, if the checkpoint that the system disk lacked shows
    /// that.
    fn compare_with_forgotten_checkpoint(&mut self, known: Checkpoint, is_reinstalled: bool) {
        let Some(disk) = self.runtime.rollback_check.trusted_position else { return };
        let are_file_systems_known = disk.file_system != 0 && known.position.file_system != 0;
        if !are_file_systems_known {
            return;
        }

        if !disk.is_comparable_to(known.position) {
            return self.mark_disk_rolled_back(UNKNOWN_OFFSET);
        }

        // A disk that is exactly at the checkpoint may still lack what followed it, and a full
        // resync costs no data.
        let may_lack_later_changes = !is_reinstalled && disk.offset <= known.replicated_offset;
        if disk.is_behind(known.position) || may_lack_later_changes {
            self.mark_disk_rolled_back(disk.offset);
        }
    }

    /// Compares the DRBD disk, before it is attached, with a position that the peer has seen on
    /// both masters. The peer's checkpoint may be later than this node's own, and DRBD would copy a
    /// former Primary's disk over the changes between them.
    pub(super) fn compare_with_replicated_position(&mut self) {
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
            let offset = if is_peer_trusted { 0 } else { DISPUTED_OFFSET };
            self.mark_disk_rolled_back(offset);
        }
    }

    /// Records that the system disk was rolled back, drops the votes, and reports the rollback
    /// once.
    fn mark_system_rolled_back(&mut self) {
        // The votes and the markers on the system disk describe a past situation.
        self.persistent.held_votes = None;
        self.persistent.votes_forced = false;
        self.persistent.data_uncertain = true;

        if !self.runtime.rollback_check.system_rolled_back {
            self.runtime.rollback_check.system_rolled_back = true;
            self.emit(CoreAction::Report(StatusEvent::SystemRolledBack));
        }
    }

    /// Records and reports that the DRBD disk was rolled back to `offset`, unless that is known
    /// already.
    fn mark_disk_rolled_back(&mut self, offset: u64) {
        if self.is_disk_rolled_back() {
            return;
        }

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

#[cfg(test)]
mod tests {
    use alloc::vec::Vec;

    use super::*;
    use crate::CoreEvent::{self, DiskPositionRead, PeerReplied, Tick};
    use crate::{DrbdDiskState, DrbdRole, PeerReply};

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
    fn the_peers_checkpoint_counts_only_against_a_disk_not_attached_since_it_was_read() {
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
