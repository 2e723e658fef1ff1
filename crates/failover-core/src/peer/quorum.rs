//! Tracks whether a node without its peer has a quorum and the right to serve. The entry point is
//! [`FailoverCore::check_quorum_or_refresh_votes`].

use super::data_state::LocalDataState;
use crate::FailoverCore;
use crate::observation::{Millis, NodeObservation};
use crate::timeouts::{
    FIRST_QUORUM_CHECK_DELAY_MS, FIRST_VOTE_REFRESH_DELAY_MS, QUORUM_CHECK_INTERVAL_MS,
    QUORUM_GRACE_MS, QUORUM_VALIDITY_MS, VOTE_REFRESH_INTERVAL_MS,
};
use crate::votes::{AT_ONCE, QueryPurpose};

/// The number of consecutive contested queries after which a node stops relying on its votes.
const CONTESTED_CHECKS_LIMIT: u32 = 2;

impl FailoverCore {
    /// Returns whether this node may serve as Primary: its peer is connected or known to be stale,
    /// it holds the votes, or the cluster has no witnesses.
    pub fn has_right_to_serve(&self) -> bool {
        self.observed.is_connected()
            || self.holds_votes()
            || !self.has_witnesses()
            || self.observed.is_peer_known_stale()
    }

    /// Returns whether a majority of the witnesses answered within the last 25 seconds, or the peer
    /// was lost too recently to know. Always false without witnesses.
    pub fn has_recent_quorum(&self) -> bool {
        if !self.has_witnesses() {
            return false;
        }

        let is_in_grace = self.now <= self.peer.quorum_grace_until;
        let is_recent_success = |(at, quorate)| quorate && self.now <= at + QUORUM_VALIDITY_MS;
        is_in_grace || self.runtime.last_quorum_check.is_some_and(is_recent_success)
    }

    /// Returns false if this node relies on its votes but has recently reached neither its peer nor
    /// a quorum. A node that was cut off cannot know who has got the votes meanwhile.
    pub fn are_votes_confirmed(&self) -> bool {
        let relies_on_votes =
            self.holds_votes() && self.has_witnesses() && !self.persistent.votes_forced;
        let has_seen_peer = self.observed.is_connected() || self.peer.was_connected;

        !relies_on_votes || has_seen_peer || self.has_recent_quorum()
    }

    /// Returns whether this node must stop relying on its votes: twice in a row it could not
    /// confirm them while a witness voted for the peer. A witness that has forgotten its vote may
    /// have given the peer a majority. A single query may just have lost a packet.
    pub(crate) fn are_votes_contested(&self) -> bool {
        let relies_on_votes = self.observed.is_primary() || self.holds_votes();
        relies_on_votes && self.peer.contested_checks >= CONTESTED_CHECKS_LIMIT
    }

    /// Assumes a quorum for a while after the loss of the peer. Routine queries are postponed,
    /// because the claim for DRBD's fence request matters most and does not wait for them.
    pub(super) fn start_quorum_grace(&mut self) {
        self.peer.quorum_grace_until = self.now + QUORUM_GRACE_MS;
        self.peer.next_quorum_check_at = self.now + FIRST_QUORUM_CHECK_DELAY_MS;
        self.peer.next_vote_refresh_at = self.now + FIRST_VOTE_REFRESH_DELAY_MS;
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
            // The grace is recorded as a successful check that expires at the same time.
            let checked_at = grace_ends_at.saturating_sub(QUORUM_VALIDITY_MS);
            runtime.last_quorum_check = Some((checked_at, true));
        }
    }

    /// Sends the periodic query of a node without its peer, if it is due.
    pub(super) fn check_quorum_or_refresh_votes(&mut self) {
        let is_busy = self.has_pending_query() || self.is_waiting_for_quorum();
        if self.now < self.peer.next_quorum_check_at || is_busy {
            return;
        }
        self.peer.next_quorum_check_at = self.now + QUORUM_CHECK_INTERVAL_MS;

        match self.persistent.held_votes {
            Some(token) if self.observed.is_primary() && self.is_vote_refresh_due() => {
                self.peer.next_vote_refresh_at = self.now + VOTE_REFRESH_INTERVAL_MS;
                self.claim_votes(QueryPurpose::RefreshVotes, token, AT_ONCE, self.timeouts.witness);
            }
            _ => self.read_votes(QueryPurpose::QuorumCheck, self.timeouts.witness),
        }
    }

    fn is_vote_refresh_due(&self) -> bool {
        self.now >= self.peer.next_vote_refresh_at || !self.has_recent_quorum()
    }

    /// Makes a Primary that holds the votes claim them again at its next check.
    pub(crate) fn schedule_vote_refresh(&mut self) {
        self.peer.next_vote_refresh_at = self.now;
    }

    /// Records whether a query has confirmed the held votes, and whether a witness voted for the
    /// peer in it.
    pub(crate) fn on_held_votes_checked(&mut self, confirmed: bool, names_peer: bool) {
        let is_contested = names_peer && !confirmed;
        self.peer.contested_checks =
            if is_contested { self.peer.contested_checks.saturating_add(1) } else { 0 };

        if !confirmed {
            self.schedule_vote_refresh();
        }
    }
}
