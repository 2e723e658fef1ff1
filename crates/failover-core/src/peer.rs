//! Tracks the connection to the peer, which master has the newest data, and whether this node has
//! the right to serve. The entry point is [`FailoverCore::monitor_peer`].

use crate::FailoverCore;
use crate::messages::{CoreAction, FailoverStep, PeerReply, WitnessVerb};
use crate::observation::{
    DrbdDiskState, DrbdLinkState, DrbdRole, Millis, NodeObservation, StandAloneCause,
};
use crate::votes::QueryPurpose;

/// For how long after its request the cause of `StandAlone` is used. An older one may no longer be
/// true.
const STANDALONE_CAUSE_TIMEOUT_MS: Millis = 12_000;
/// The reports of checkpoints normally show the witnesses' votes more often than this, but they
/// stop while a disk hangs.
const MAX_TIME_WITHOUT_QUERY_MS: Millis = 40_000;
/// How long a quorum is assumed after the loss of the peer, while the first query is in progress.
const QUORUM_GRACE_MS: Millis = 15_000;
/// How long an answer from a majority of the witnesses stays valid.
const QUORUM_VALIDITY_MS: Millis = 25_000;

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

/// The core's request for the cause of `StandAlone`, and its answer.
#[derive(Clone, Copy)]
struct StandAloneQuery {
    expires_at: Millis,
    /// `None` before the answer, and if the cause is unknown.
    cause: Option<StandAloneCause>,
}

/// The flags and timers with which the core follows the connection to its peer.
#[derive(Default)]
pub(crate) struct PeerTracker {
    /// Whether this process has observed DRBD's state before.
    observed_before: bool,
    was_connected: bool,
    /// Whether DRBD has been down since the masters were last seen connected.
    pub was_drbd_down: bool,
    /// Whether the masters were in sync when they were last seen connected.
    was_in_sync: bool,
    /// Whether this node was in sync with a Primary when DRBD was last seen up.
    was_standby: bool,
    /// Until when a quorum is assumed after the loss of the peer, because the first query is still
    /// in progress.
    quorum_grace_until: Millis,
    next_quorum_check_at: Millis,
    next_vote_refresh_at: Millis,
    /// The number of consecutive queries in which the held votes were not confirmed and a witness
    /// voted for the peer.
    contested_checks: u32,
    next_newest_data_claim_at: Millis,
    next_reconnect_at: Option<Millis>,
    /// The number of reconnects since DRBD was first seen waiting for its lost peer. `None` before
    /// that.
    reconnect_attempts: Option<u32>,
    standalone_query: Option<StandAloneQuery>,
}

impl FailoverCore {
    /// Reacts to DRBD's current state, at each tick and each change while the resource is up.
    ///
    /// In sync, it releases the votes. If only this node has the newest data, it claims them.
    /// Without the peer, it also reconnects a `StandAlone` resource, and periodically checks the
    /// quorum or refreshes the held votes.
    pub(crate) fn monitor_peer(&mut self) {
        let now = self.now;
        let observed = self.observed;
        self.track_data_state();
        self.runtime.drbd_was_up = true;

        // Once DRBD has left `StandAlone`, the answer would be about an earlier disconnection.
        self.peer
            .standalone_query
            .take_if(|query| observed.link != DrbdLinkState::StandAlone || now > query.expires_at);

        // The newest data may be on the failed disk. A peer whose I/O was frozen would continue
        // with its older data as soon as it connected to this node. Without witnesses, nothing
        // would keep a connected peer from being promoted either.
        let holds_votes_alone = self.persistent.held_votes.is_some() && !observed.is_connected();
        let must_hide = holds_votes_alone
            || (self.witnesses.members() == 0 && self.is_newest_data_on_failed_disk());
        let is_idle = self.job.is_none() || self.is_claiming_for_promotion();
        let goes_down = must_hide
            && is_idle
            && observed.disk == DrbdDiskState::Diskless
            && observed.role == DrbdRole::Secondary;

        if goes_down {
            self.emit(CoreAction::RunStep(FailoverStep::DrbdDown));
        }
        if observed.is_connected() {
            if core::mem::take(&mut self.peer.was_drbd_down) || self.runtime.peer_lost_at.is_some()
            {
                self.repeat_checkpoint_report();
            }

            self.peer.contested_checks = 0;
            self.peer.was_in_sync = observed.is_in_sync();
            self.peer.reconnect_attempts = None;
            self.peer.was_connected = true;
            self.runtime.peer_lost_at = None;
            self.runtime.last_quorum_check = None;
            if core::mem::take(&mut self.persistent.votes_forced) {
                // The operator declared the peer dead, which is no longer true.
                self.emit(CoreAction::PersistState);
            }
            if observed.is_in_sync() {
                self.clear_peer_related_fault();
                self.clean_up_votes();
                if self.runtime.peer_may_hold_votes
                    && observed.role == DrbdRole::Secondary
                    && self.can_check_peer_votes()
                {
                    self.query_witnesses(
                        QueryPurpose::PeerVotesCheck,
                        WitnessVerb::Get,
                        0,
                        0,
                        2_000,
                    );
                }
            } else {
                self.schedule_vote_cleanup();
                self.runtime.peer_may_hold_votes = self.witnesses.members() != 0;
                // DRBD 8 shows an outdated peer as `UpToDate` beside a failed disk. The votes keep
                // that peer from serving.
                if (observed.has_diskless_peer() && !self.may_lack_changes())
                    || self.is_newest_data_on_failed_disk()
                {
                    self.claim_votes_for_newest_data();
                    self.claim_missing_votes();
                }
            }
            return;
        }

        self.schedule_vote_cleanup();
        if observed.link == DrbdLinkState::StandAlone {
            self.retry_connection();
        } else {
            self.peer.reconnect_attempts.get_or_insert(0);
        }

        self.runtime.peer_lost_at.get_or_insert(now);
        if goes_down {
            return;
        }
        if self.peer.was_connected {
            // These queries are postponed, because the claim for DRBD's fence request matters most
            // and does not wait for them.
            self.peer.quorum_grace_until = now + QUORUM_GRACE_MS;
            self.peer.next_quorum_check_at = now + 12_000;
            self.peer.next_vote_refresh_at = now + 15_000;
        }

        self.peer.was_connected = false;
        if (observed.is_peer_known_stale()
            && (observed.is_primary() || observed.disk == DrbdDiskState::Diskless))
            || self.is_newest_data_on_failed_disk()
        {
            // DRBD sends no fence request in these cases, but the node with the newest data must
            // hold the votes all the same.
            self.claim_votes_for_newest_data();
        }

        if now < self.peer.next_quorum_check_at || self.has_pending_query() {
            return;
        }
        self.peer.next_quorum_check_at = now + 5_000;
        match self.persistent.held_votes {
            Some(token)
                if observed.is_primary()
                    && (now >= self.peer.next_vote_refresh_at || !self.has_recent_quorum()) =>
            {
                self.peer.next_vote_refresh_at = now + 30_000;
                self.claim_votes(QueryPurpose::RefreshVotes, token, 0, self.timeouts.witness);
            }
            _ => self.query_witnesses(
                QueryPurpose::QuorumCheck,
                WitnessVerb::Get,
                0,
                0,
                self.timeouts.witness,
            ),
        }
    }

    /// Makes a Primary that holds the votes claim them again at its next check.
    pub(crate) fn schedule_vote_refresh(&mut self) {
        self.peer.next_vote_refresh_at = self.now;
    }
    /// Records whether a query has confirmed the held votes, and whether a witness voted for the
    /// peer in it.
    pub(crate) fn on_held_votes_checked(&mut self, confirmed: bool, names_peer: bool) {
        self.peer.contested_checks =
            if names_peer && !confirmed { self.peer.contested_checks.saturating_add(1) } else { 0 };
        if !confirmed {
            self.schedule_vote_refresh();
        }
    }
    /// Returns whether this node must stop relying on its votes: twice in a row it could not
    /// confirm them while a witness voted for the peer. A witness that has forgotten its vote may
    /// have given the peer a majority. A single query may just have lost a packet.
    pub(crate) fn are_votes_contested(&self) -> bool {
        self.peer.contested_checks >= 2
            && (self.observed.is_primary() || self.persistent.held_votes.is_some())
    }

    /// Records that this Primary continued with an outdated peer while no witness knows it, until
    /// both are in sync again. mfsctl needs to know this too, so that it does not create a new
    /// volume here to which the older data would be copied.
    pub(crate) fn track_newest_without_votes(&mut self) {
        let observed = self.observed;
        let persistent = &mut self.persistent;
        let is_peer_outdated = observed.is_primary()
            && (observed.disk, observed.peer_disk)
                == (DrbdDiskState::UpToDate, DrbdDiskState::Outdated);
        let is_newest = persistent.newest_without_votes
            || (is_peer_outdated && persistent.held_votes.is_none() && !persistent.data_outdated);
        let is_newest = is_newest && !observed.is_in_sync();
        if core::mem::replace(&mut persistent.newest_without_votes, is_newest) != is_newest {
            self.emit(CoreAction::PersistState);
        }
    }
    /// Returns whether the local disk has failed while it alone had the newest data, and no votes
    /// record that.
    pub fn is_newest_data_on_failed_disk(&self) -> bool {
        self.observed.disk == DrbdDiskState::Diskless
            && self.persistent.newest_without_votes
            && !self.persistent.data_outdated
    }
    /// Records that the local data are outdated if the newest are on the peer's failed disk. DRBD 8
    /// forgets that when it connects to the diskless peer, possibly before it has been observed.
    pub(crate) fn track_peer_reply(&mut self, reply: Option<PeerReply>) {
        // An operator may have chosen this node's data since.
        let is_chosen = self.observed.is_primary() || self.persistent.held_votes.is_some();
        if reply.is_some_and(|reply| reply.has_newest_data_on_failed_disk)
            && !is_chosen
            && !self.persistent.data_outdated
        {
            self.persistent.data_outdated = true;
            self.emit(CoreAction::PersistState);
        }
    }
    /// Returns whether the local disk has failed, and the lost peer has every acknowledged change.
    /// Votes would then only block that peer.
    pub(crate) fn is_failed_disk_redundant(&self) -> bool {
        self.observed.disk == DrbdDiskState::Diskless
            && self.peer.was_in_sync
            && self.persistent.held_votes.is_none()
    }
    /// Claims the votes without a fence request, at most every five seconds, because only this node
    /// has the newest data. DRBD sends no such request while the masters are connected. Does
    /// nothing if the node holds the votes or a query is pending.
    fn claim_votes_for_newest_data(&mut self) {
        if self.persistent.held_votes.is_none() && self.can_claim_for_newest_data() {
            self.peer.next_newest_data_claim_at = self.now + 5_000;
            let token = self.token_for_claim();
            self.claim_votes(QueryPurpose::NewestData, token, 0, self.timeouts.witness);
        }
    }
    /// Claims the votes again, at most every five seconds, if a witness has turned out to lack the
    /// vote that this Primary holds. A peer can stay connected without its disk for days, and its
    /// loss would then find this node without a quorum.
    fn claim_missing_votes(&mut self) {
        let Some(token) = self
            .persistent
            .held_votes
            .filter(|_| self.observed.is_primary() && self.observed.has_diskless_peer())
        else {
            return;
        };

        if !self.can_claim_for_newest_data() {
            return;
        }
        if core::mem::take(&mut self.witness_memory.is_held_vote_missing) {
            self.peer.next_newest_data_claim_at = self.now + 5_000;
            self.send_claim(
                QueryPurpose::RefreshVotes,
                WitnessVerb::Claim,
                token,
                0,
                self.timeouts.witness,
            );
        } else if self.now >= self.votes.last_query_at + MAX_TIME_WITHOUT_QUERY_MS {
            self.query_witnesses(
                QueryPurpose::QuorumCheck,
                WitnessVerb::Get,
                0,
                0,
                self.timeouts.witness,
            );
        }
    }
    fn can_claim_for_newest_data(&self) -> bool {
        self.pending_fence.is_none()
            && !self.has_pending_query()
            && self.now >= self.peer.next_newest_data_claim_at
    }

    /// Assumes a quorum for a while if the peer was lost just before or during the start of the HA
    /// agent, as a running agent would. Otherwise keepalived would learn that this node does not
    /// serve. Call it once, before the first event.
    pub fn restore_quorum_grace(&mut self, now: Millis, observed: &NodeObservation) {
        let runtime = &mut self.runtime;
        let has_lost_peer = !observed.is_connected()
            && (runtime.peer_lost_at.is_some() || runtime.data_state == LocalDataState::InSync);
        if has_lost_peer && runtime.healthy && runtime.last_quorum_check.is_none() {
            let grace_ends_at = runtime.peer_lost_at.unwrap_or(now) + QUORUM_GRACE_MS;
            runtime.last_quorum_check =
                Some((grace_ends_at.saturating_sub(QUORUM_VALIDITY_MS), true));
        }
    }

    /// Returns whether a majority of the witnesses answered within the last 25 seconds, or the peer
    /// was lost too recently to know. Always false without witnesses.
    pub fn has_recent_quorum(&self) -> bool {
        self.witnesses.members() != 0
            && (self.now <= self.peer.quorum_grace_until
                || self
                    .runtime
                    .last_quorum_check
                    .is_some_and(|(at, quorate)| quorate && self.now <= at + QUORUM_VALIDITY_MS))
    }
    /// Returns whether this node may serve as Primary: its peer is connected or known to be stale,
    /// it holds the votes, or the cluster has no witnesses.
    pub fn has_right_to_serve(&self) -> bool {
        self.observed.is_connected()
            || self.persistent.held_votes.is_some()
            || self.witnesses.members() == 0
            || self.observed.is_peer_known_stale()
    }
    /// Returns false if the peer is connected without its disk and this node does not hold the
    /// witnesses' votes. The claim is then still in progress, or the peer holds the votes and may
    /// have served meanwhile.
    pub fn is_data_known_newest(&self) -> bool {
        !self.observed.has_diskless_peer()
            || self.persistent.held_votes.is_some()
            || self.witnesses.members() == 0
    }
    /// Returns false if this node relies on its votes but has recently reached neither its peer nor
    /// a quorum. A node that was cut off cannot know who has got the votes meanwhile.
    pub fn are_votes_confirmed(&self) -> bool {
        let relies_on_votes = self.persistent.held_votes.is_some()
            && self.witnesses.members() != 0
            && !self.persistent.votes_forced;
        !relies_on_votes
            || self.observed.is_connected()
            || self.peer.was_connected
            || self.has_recent_quorum()
    }

    /// Records the state of the local data, and persists whether they are outdated or uncertain.
    /// Both markers are cleared once the masters are in sync.
    ///
    /// The data are outdated if the local disk fails while the peer's disk has all data and may
    /// continue: right after that, no votes show yet whose data are newer. They are also outdated
    /// if DRBD reports so, which DRBD 8 forgets when it connects to a diskless peer.
    fn track_data_state(&mut self) {
        let observed = self.observed;
        let current = match observed.disk {
            DrbdDiskState::Diskless => LocalDataState::Diskless,
            _ if observed.is_in_sync() => LocalDataState::InSync,
            _ => LocalDataState::Unreplicated,
        };
        let previous = core::mem::replace(&mut self.runtime.data_state, current);
        let is_first_observation = !core::mem::replace(&mut self.peer.observed_before, true);
        let failed_from =
            |from: LocalDataState| current == LocalDataState::Diskless && previous == from;

        // DRBD connects a diskless Primary only to the data that it had before. A peer that is
        // Primary may still be refused by the witnesses.
        let only_peer_has_data =
            current == LocalDataState::Diskless && observed.has_up_to_date_peer();
        let peer_continues_alone = (failed_from(LocalDataState::InSync)
            && !observed.is_peer_known_stale())
            || (only_peer_has_data && observed.is_primary());
        if peer_continues_alone {
            self.release_held_votes();
        }

        // DRBD outdates a standby that is taken down. If an operator brings it up beside a diskless
        // peer, that state may never be observed.
        let was_standby =
            core::mem::replace(&mut self.peer.was_standby, observed.is_standby_in_sync());
        let is_behind = peer_continues_alone
            || (was_standby && self.peer.was_drbd_down && observed.has_diskless_peer())
            || (only_peer_has_data && observed.peer_role == DrbdRole::Primary)
            || observed.disk == DrbdDiskState::Outdated;
        let outdated = (self.persistent.data_outdated || is_behind) && !observed.is_in_sync();
        let uncertain = (self.persistent.data_uncertain
            || (failed_from(LocalDataState::Unreplicated) && is_first_observation))
            && !observed.is_in_sync();

        if (outdated, uncertain) != (self.persistent.data_outdated, self.persistent.data_uncertain)
        {
            self.persistent.data_outdated = outdated;
            self.persistent.data_uncertain = uncertain;
            self.emit(CoreAction::PersistState);
        }
    }
    /// Returns whether this node must not serve its own data now, because its disk was rolled back
    /// or the peer may have newer data. Held votes override the marker for outdated data: they
    /// belong to the newest data, or an operator has granted them.
    pub fn may_lack_changes(&self) -> bool {
        let newer_elsewhere = self.persistent.data_uncertain
            || (self.persistent.data_outdated && self.persistent.held_votes.is_none());
        self.persistent.rolled_back_offset.is_some()
            || (newer_elsewhere
                && !matches!(
                    self.observed.peer_disk,
                    DrbdDiskState::UpToDate | DrbdDiskState::Inconsistent
                ))
    }

    /// Reconnects a `StandAlone` resource if DRBD gave up by itself, for example while both nodes
    /// were Primary: five times at intervals of about 30 seconds, then every ten minutes. This is
    /// safe because DRBD's handshake decides, and discards no changes of either master.
    ///
    /// The cause is requested anew before each attempt, because an operator may have disconnected
    /// the resource since the last one.
    fn retry_connection(&mut self) {
        let due_at = *self.peer.next_reconnect_at.get_or_insert(self.now + 20_000);
        if self.is_paused() {
            self.peer.standalone_query = None;
        } else if let Some(cause) = self.peer.standalone_query.and_then(|query| query.cause) {
            self.peer.standalone_query = None;
            if self.should_reconnect(cause) {
                self.peer.next_reconnect_at = Some(self.now + 30_000);
                self.peer.reconnect_attempts =
                    self.peer.reconnect_attempts.map(|attempts| attempts + 1);
                self.emit(CoreAction::RunStep(FailoverStep::ReconnectDrbd));
            }
        } else if self.now
            >= due_at + if self.peer.reconnect_attempts >= Some(5) { 570_000 } else { 0 }
        {
            self.peer.next_reconnect_at = Some(self.now + 30_000);
            self.peer.standalone_query = Some(StandAloneQuery {
                expires_at: self.now + STANDALONE_CAUSE_TIMEOUT_MS,
                cause: None,
            });
            self.emit(CoreAction::ReadStandAloneCause);
        }
    }
    /// Returns whether a resource that is `StandAlone` for this cause should be reconnected. A node
    /// whose votes are contested stops after five refusals, because both masters have served and
    /// only an operator can choose between them.
    fn should_reconnect(&self, cause: StandAloneCause) -> bool {
        match cause {
            StandAloneCause::Refused => {
                self.peer.reconnect_attempts < Some(5) || !self.are_votes_contested()
            }
            StandAloneCause::BindFailed => true,
            StandAloneCause::Disconnected => false,
        }
    }
    /// Records the result of [`CoreAction::ReadStandAloneCause`] for the next check of the peer,
    /// unless the request is obsolete.
    pub(crate) fn on_standalone_cause_read(&mut self, cause: Option<StandAloneCause>) {
        if let Some(query) = &mut self.peer.standalone_query {
            query.cause = cause;
        }
    }
}

#[cfg(test)]
mod tests {
    use alloc::vec::Vec;

    use super::*;
    use crate::CoreEvent;
    use StandAloneCause::{BindFailed, Disconnected, Refused};

    /// Runs a standby without votes for 15 minutes, and returns the seconds at which it reconnects.
    /// DRBD is `StandAlone` except at the second `connecting_at`. A request for the cause is
    /// answered after `delay` seconds, with `cause_at` the second of the request.
    fn reconnect_times(
        delay: u64,
        connecting_at: Option<u64>,
        cause_at: impl Fn(u64) -> Option<StandAloneCause>,
    ) -> Vec<u64> {
        let mut core = FailoverCore::default();
        let mut requested_at = None;
        let mut times = Vec::new();
        for second in 0..900 {
            let link = if connecting_at == Some(second) {
                DrbdLinkState::Connecting
            } else {
                DrbdLinkState::StandAlone
            };
            let observed = NodeObservation {
                role: DrbdRole::Secondary,
                disk: DrbdDiskState::UpToDate,
                link,
                ..NodeObservation::default()
            };

            let mut actions = Vec::new();
            if let Some(at) = requested_at.take_if(|at| second == *at + delay) {
                core.handle_event(
                    second * 1_000,
                    &observed,
                    CoreEvent::StandAloneCauseRead(cause_at(at)),
                    &mut actions,
                );
            }

            core.handle_event(second * 1_000, &observed, CoreEvent::Tick, &mut actions);
            requested_at = actions
                .contains(&CoreAction::ReadStandAloneCause)
                .then_some(second)
                .or(requested_at);
            times.extend(
                actions
                    .contains(&CoreAction::RunStep(FailoverStep::ReconnectDrbd))
                    .then_some(second),
            );
        }
        times
    }

    #[test]
    fn drbd_is_reconnected_only_if_it_gave_up_by_itself() {
        for cause in [Refused, BindFailed] {
            assert_eq!(reconnect_times(1, Some(0), |_| Some(cause)), [22, 53, 84, 115, 146, 747]);
        }
        for cause in [Some(Disconnected), None] {
            assert_eq!(reconnect_times(1, Some(0), |_| cause), []);
        }
    }

    #[test]
    fn a_disconnect_between_two_attempts_ends_them() {
        assert_eq!(
            reconnect_times(1, None, |second| Some(if second < 60 {
                Refused
            } else {
                Disconnected
            })),
            [21, 52]
        );
    }

    #[test]
    fn an_obsolete_cause_is_ignored() {
        let refused_at_first = |second| Some(if second == 20 { Refused } else { Disconnected });
        assert_eq!(reconnect_times(5, None, refused_at_first), [25]);
        assert_eq!(reconnect_times(5, Some(22), refused_at_first), []);
        assert_eq!(reconnect_times(20, None, refused_at_first), []);
    }

    #[test]
    fn a_failed_disk_with_the_newest_data_claims_the_votes_beside_a_peer_that_looks_up_to_date() {
        let mut core = FailoverCore::default();
        core.witnesses.current = 1;
        core.persistent.newest_without_votes = true;
        let observed = NodeObservation {
            role: DrbdRole::Secondary,
            link: DrbdLinkState::Connected,
            disk: DrbdDiskState::Diskless,
            peer_disk: DrbdDiskState::UpToDate,
            ..NodeObservation::default()
        };

        let mut actions = Vec::new();
        core.handle_event(1_000, &observed, CoreEvent::DrbdChanged, &mut actions);

        assert!(
            matches!(actions[..], [CoreAction::QueryWitness { verb: WitnessVerb::Claim, .. }]),
            "{actions:?}"
        );
    }
}
