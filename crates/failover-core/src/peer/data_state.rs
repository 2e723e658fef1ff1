//! Tracks which master has the newest data. The entry point is [`FailoverCore::track_data_state`].

use crate::FailoverCore;
use crate::messages::{CoreAction, PeerReply};
use crate::observation::{DrbdDiskState, DrbdRole};

/// The state of this node's data relative to its peer's, as last observed.
#[derive(Clone, Copy, PartialEq, Eq, Default, Debug)]
pub enum LocalDataState {
    /// There has been no observation since the boot.
    #[default]
    Unknown,
    /// Both masters have all data.
    InSync,
    /// The node has its disk, but is not in sync: the peer is lost, or one of the disks lacks
    /// changes.
    Unreplicated,
    /// The node has no disk.
    Diskless,
}

impl FailoverCore {
    /// Records the state of the local data, and persists whether they are outdated or uncertain.
    /// Both markers are cleared once the masters are in sync.
    ///
    /// The data are outdated if the local disk fails while the peer's disk has all data and may
    /// continue: right after that, no votes show yet whose data are newer. They are also outdated
    /// if DRBD reports so, which DRBD 8 forgets when it connects to a diskless peer.
    pub(crate) fn track_data_state(&mut self) {
        let observed = self.observed;
        let current = match observed.disk {
            DrbdDiskState::Diskless => LocalDataState::Diskless,
            _ if observed.is_in_sync() => LocalDataState::InSync,
            _ => LocalDataState::Unreplicated,
        };
        let previous = core::mem::replace(&mut self.runtime.data_state, current);
        let is_first_observation = !core::mem::replace(&mut self.peer.observed_before, true);

        let is_diskless = current == LocalDataState::Diskless;
        let failed_in_sync = is_diskless && previous == LocalDataState::InSync;
        let failed_unreplicated = is_diskless && previous == LocalDataState::Unreplicated;

        // DRBD connects a diskless Primary only to the data that it had before. A peer that is
        // Primary may still be refused by the witnesses.
        let only_peer_has_data = is_diskless && observed.has_up_to_date_peer();
        let peer_continues_alone = (failed_in_sync && !observed.is_peer_known_stale())
            || (only_peer_has_data && observed.is_primary());
        if peer_continues_alone {
            self.release_held_votes();
        }

        // DRBD outdates a standby that is taken down. If an operator brings it up beside a diskless
        // peer, that state may never be observed.
        let was_standby =
            core::mem::replace(&mut self.peer.was_standby, observed.is_standby_in_sync());
        let was_outdated_unobserved =
            was_standby && self.peer.was_drbd_down && observed.has_diskless_peer();

        let peer_serves_only_copy = only_peer_has_data && observed.peer_role == DrbdRole::Primary;
        let is_behind = peer_continues_alone
            || was_outdated_unobserved
            || peer_serves_only_copy
            || observed.disk == DrbdDiskState::Outdated;
        let may_be_behind = failed_unreplicated && is_first_observation;
        self.persist_data_markers(is_behind, may_be_behind);
    }

    /// Updates the markers for outdated and uncertain data. Each stays set until the masters are in
    /// sync.
    fn persist_data_markers(&mut self, is_behind: bool, may_be_behind: bool) {
        let is_in_sync = self.observed.is_in_sync();
        let outdated = (self.persistent.data_outdated || is_behind) && !is_in_sync;
        let uncertain = (self.persistent.data_uncertain || may_be_behind) && !is_in_sync;

        let has_changed = outdated != self.persistent.data_outdated
            || uncertain != self.persistent.data_uncertain;
        if has_changed {
            self.persistent.data_outdated = outdated;
            self.persistent.data_uncertain = uncertain;
            self.emit(CoreAction::PersistState);
        }
    }

    /// Records that this Primary continued with an outdated peer while no witness knows it, until
    /// both are in sync again. mfsctl needs to know this too, so that it does not create a new
    /// volume here to which the older data would be copied.
    pub(crate) fn track_newest_without_votes(&mut self) {
        let observed = self.observed;
        let serves_with_outdated_peer = observed.is_primary()
            && observed.disk == DrbdDiskState::UpToDate
            && observed.peer_disk == DrbdDiskState::Outdated;
        let becomes_newest =
            serves_with_outdated_peer && !self.holds_votes() && !self.persistent.data_outdated;

        let was_newest = self.persistent.newest_without_votes;
        let is_newest = (was_newest || becomes_newest) && !observed.is_in_sync();
        if is_newest != was_newest {
            self.persistent.newest_without_votes = is_newest;
            self.emit(CoreAction::PersistState);
        }
    }

    /// Records that the local data are outdated if the newest are on the peer's failed disk. DRBD 8
    /// forgets that when it connects to the diskless peer, possibly before it has been observed.
    pub(crate) fn track_peer_reply(&mut self, reply: Option<PeerReply>) {
        // An operator may have chosen this node's data since.
        let is_chosen = self.observed.is_primary() || self.holds_votes();
        let is_peer_newer = reply.is_some_and(|reply| reply.has_newest_data_on_failed_disk);

        if is_peer_newer && !is_chosen && !self.persistent.data_outdated {
            self.persistent.data_outdated = true;
            self.emit(CoreAction::PersistState);
        }
    }

    /// Returns whether this node must not serve its own data now, because its disk was rolled back
    /// or the peer may have newer data. Held votes override the marker for outdated data: they
    /// belong to the newest data, or an operator has granted them.
    pub fn may_lack_changes(&self) -> bool {
        let is_outdated = self.persistent.data_outdated && !self.holds_votes();
        let peer_may_be_newer = self.persistent.data_uncertain || is_outdated;
        let has_drbd_compared_disks = matches!(
            self.observed.peer_disk,
            DrbdDiskState::UpToDate | DrbdDiskState::Inconsistent
        );

        self.is_disk_rolled_back() || (peer_may_be_newer && !has_drbd_compared_disks)
    }

    /// Returns false if the peer is connected without its disk and this node does not hold the
    /// witnesses' votes. The claim is then still in progress, or the peer holds the votes and may
    /// have served meanwhile.
    pub fn is_data_known_newest(&self) -> bool {
        !self.observed.has_diskless_peer() || self.holds_votes() || !self.has_witnesses()
    }

    /// Returns whether the local disk has failed while it alone had the newest data, and no votes
    /// record that.
    pub fn is_newest_data_on_failed_disk(&self) -> bool {
        self.observed.disk == DrbdDiskState::Diskless
            && self.persistent.newest_without_votes
            && !self.persistent.data_outdated
    }

    /// Returns whether the local disk has failed, and the lost peer has every acknowledged change.
    /// Votes would then only block that peer.
    pub(crate) fn is_failed_disk_redundant(&self) -> bool {
        self.observed.disk == DrbdDiskState::Diskless
            && self.peer.was_in_sync
            && !self.holds_votes()
    }
}
