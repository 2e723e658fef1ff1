//! Releases the votes that this node no longer needs. The entry point is
//! [`FailoverCore::clean_up_votes`].

use super::{AT_ONCE, NO_TOKEN, QueryPurpose};
use crate::FailoverCore;
use crate::messages::{CoreAction, WitnessVerb};
use crate::timeouts::{CLEANUP_INTERVAL_MS, LATE_VOTE_WINDOW_MS, SETTLED_CLEANUP_INTERVAL_MS};
use crate::witness_set::VoteToken;

impl FailoverCore {
    /// Drops the held votes and looks for leftover ones at the witnesses. Called while the masters
    /// are in sync, when nobody needs votes.
    ///
    /// A vote from an earlier claim would keep the peer from taking over. A slow witness may have
    /// recorded it after its release, or it was acquired just before a crash. So the witnesses are
    /// queried every five seconds until none reports such a vote, and then less often.
    pub(crate) fn clean_up_votes(&mut self) {
        if self.has_pending_query() || self.pending_fence.is_some() {
            return;
        }

        let forgotten_votes = self.forget_held_votes();
        if forgotten_votes.is_some() {
            self.votes.next_cleanup_at = self.now;
        }
        if self.now < self.votes.next_cleanup_at {
            return;
        }

        let is_settled =
            self.votes.is_clean && self.now >= self.votes.last_claim_at + LATE_VOTE_WINDOW_MS;
        let interval = if is_settled { SETTLED_CLEANUP_INTERVAL_MS } else { CLEANUP_INTERVAL_MS };
        self.votes.next_cleanup_at = self.now + interval;

        self.query_witnesses(
            QueryPurpose::Cleanup,
            WitnessVerb::ReportInSync,
            NO_TOKEN,
            AT_ONCE,
            self.timeouts.witness,
        );
    }

    /// Notes that leftover votes may exist, and makes the next cleanup due within five seconds.
    pub(crate) fn schedule_vote_cleanup(&mut self) {
        self.votes.is_clean = false;
        self.votes.next_cleanup_at = self.votes.next_cleanup_at.min(self.now + CLEANUP_INTERVAL_MS);
    }

    /// Releases a vote that a cleanup has found, unless this node may need it.
    pub(super) fn release_leftover_vote(&mut self, token: VoteToken) {
        let may_need_votes =
            self.holds_votes() || self.pending_fence.is_some() || !self.observed.is_in_sync();
        if !may_need_votes {
            self.release_token(token);
        }
    }

    /// Releases the votes that an unsuccessful claim has collected from some witnesses. Does
    /// nothing if this node holds the votes, or an operator is seizing them.
    ///
    /// Another pending claim for the same token would count votes that are gone. It is dropped, and
    /// later made again with a new token.
    pub(crate) fn abandon_claim(&mut self, token: VoteToken) {
        if self.holds_votes() || self.is_query_pending(QueryPurpose::Seize, token) {
            return;
        }

        if self.is_query_pending(QueryPurpose::Promotion, token) {
            self.repeat_promotion_claim();
        }
        self.votes.queries.retain(|query| query.token != token || !query.is_claim_without_fence());

        self.release_token(token);
    }

    /// Drops the held votes, if there are any, and releases them at the witnesses. Called when the
    /// peer has all data.
    pub(crate) fn release_held_votes(&mut self) {
        if let Some(token) = self.forget_held_votes() {
            self.release_token(token);
        }
    }

    /// Removes the held votes from the persistent state without contacting the witnesses. Returns
    /// their token, or `None` if none were held.
    fn forget_held_votes(&mut self) -> Option<VoteToken> {
        let votes = self.persistent.held_votes.take()?;
        self.persistent.votes_forced = false;
        self.emit(CoreAction::PersistState);
        Some(votes)
    }

    /// Asks all witnesses to drop the vote that they granted for `token`.
    fn release_token(&mut self, token: VoteToken) {
        self.query_witnesses(
            QueryPurpose::Release,
            WitnessVerb::Release,
            token,
            AT_ONCE,
            self.timeouts.witness,
        );
    }
}
