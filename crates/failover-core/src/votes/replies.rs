//! Counts the witnesses' replies, and applies the result of each query. The entry point is
//! [`FailoverCore::on_witness_reply`].

use super::{PendingQuery, QueryPurpose};
use crate::FailoverCore;
use crate::messages::{CoreAction, WitnessReply};
use crate::timeouts::CLEANUP_PAUSE_MS;
use crate::witness_set::{VoteTally, VoteToken, WitnessMask};

impl FailoverCore {
    /// Records one witness's reply, and finishes the query once enough witnesses have replied.
    /// Releases a leftover vote as soon as a cleanup finds it. Duplicate replies are ignored.
    pub(crate) fn on_witness_reply(&mut self, query_id: u64, witness: u8, reply: WitnessReply) {
        self.note_witness_reply(witness, reply);

        // A reply that arrives after its query has finished is not counted.
        let Some(index) = self.votes.queries.iter().position(|query| query.id == query_id) else {
            return;
        };
        let Some(query) = self.votes.queries.get_mut(index) else { return };

        let witness_bit = WitnessMask::checked_shl(1, witness.into()).unwrap_or(0);
        let is_duplicate = query.replied() & witness_bit != 0;
        if is_duplicate {
            return;
        }

        let earlier_token = query.own_token;
        query.record_reply(witness_bit, reply);
        let has_found_leftover =
            query.purpose == QueryPurpose::Cleanup && query.own_token != earlier_token;
        let leftover_token = if has_found_leftover { query.own_token } else { None };

        self.finish_query_if_complete(index);

        // A leftover vote is released at once, because a silent witness may delay the end of the
        // query.
        if let Some(token) = leftover_token {
            self.release_leftover_vote(token);
        }
    }

    /// Finishes the pending query at `index` if it has enough replies. A claim for permission ends
    /// with the first majority for or against it, a read with a quorum, and any other query with
    /// the last reply.
    fn finish_query_if_complete(&mut self, index: usize) {
        let Some(query) = self.votes.queries.get(index) else { return };
        let witnesses = query.witnesses;

        // While the first witnesses are being added, their votes count only for the master that
        // could continue without any.
        let counts_as_primary = self.observed.is_primary()
            || self.holds_votes()
            || query.purpose == QueryPurpose::Seize;
        let tally = witnesses.tally(query.granted_by, query.refused_by, counts_as_primary);

        let is_decided = match query.purpose {
            QueryPurpose::Fence
            | QueryPurpose::NewestData
            | QueryPurpose::Promotion
            | QueryPurpose::QuorumPoll
            | QueryPurpose::LostElection => tally.granted || tally.refused,
            // A node that holds the votes needs a majority that still votes for it.
            QueryPurpose::QuorumCheck if self.holds_votes() => {
                witnesses.tally(query.held_by_self, 0, counts_as_primary).granted
            }
            QueryPurpose::QuorumCheck | QueryPurpose::PeerVotesCheck => tally.quorate,
            // Its majority also answers the fence request, for which the clients are waiting.
            QueryPurpose::RefreshVotes => tally.granted && self.pending_fence.is_some(),
            // After a boot, any single witness may be the one that knows of a rollback.
            QueryPurpose::CheckpointReport => {
                tally.quorate && self.runtime.rollback_check.confirmed
            }
            QueryPurpose::Cleanup | QueryPurpose::Release | QueryPurpose::Seize => false,
        };

        let have_all_replied = query.replied() == witnesses.members();
        if is_decided || have_all_replied {
            let query = self.votes.queries.swap_remove(index);
            self.on_query_finished(&query, tally);
        }
    }

    /// Applies the result of a finished query according to its purpose.
    fn on_query_finished(&mut self, query: &PendingQuery, tally: VoteTally) {
        let is_discredited = query.is_claim_without_fence() && self.is_claim_discredited();
        let granted = tally.granted && !is_discredited;
        let refused = tally.refused || is_discredited;
        let quorate = tally.quorate;

        if matches!(query.purpose, QueryPurpose::QuorumCheck | QueryPurpose::RefreshVotes) {
            let is_confirmed = query.witnesses.tally(query.held_by_self, 0, true).granted;
            let names_peer = query.held_by_other != 0;
            self.on_held_votes_checked(is_confirmed, names_peer);
        }
        if granted {
            self.on_query_granted(query);
        }

        match query.purpose {
            QueryPurpose::Fence => self.on_fence_claim_finished(query.token, granted, refused),
            QueryPurpose::Promotion => self.on_promotion_claim_finished(granted, refused),
            QueryPurpose::LostElection => self.on_lost_election_claim_finished(granted),
            QueryPurpose::QuorumCheck => self.runtime.last_quorum_check = Some((self.now, quorate)),
            QueryPurpose::QuorumPoll => self.on_quorum_polled(tally, query.own_token),
            QueryPurpose::PeerVotesCheck => {
                self.runtime.peer_may_hold_votes =
                    query.witnesses.tally(query.held_by_other, 0, false).granted
            }
            QueryPurpose::RefreshVotes => {
                self.runtime.last_quorum_check = Some((self.now, quorate && !refused));
                self.runtime.votes_lost_to_peer |= refused;
            }
            QueryPurpose::Cleanup => {
                self.votes.is_clean = query.own_token.is_none() && query.silent == 0;
                self.votes.next_cleanup_at =
                    self.votes.next_cleanup_at.max(self.now + CLEANUP_PAUSE_MS);
            }
            QueryPurpose::CheckpointReport => self.on_checkpoint_reported(quorate),
            QueryPurpose::Seize => self.on_seize_finished(granted),
            QueryPurpose::NewestData | QueryPurpose::Release => {}
        }
    }

    /// Records the votes that a query has won or confirmed, and uses them for a pending fence
    /// request.
    fn on_query_granted(&mut self, query: &PendingQuery) {
        let wins_votes = query.is_claim_without_fence() || query.purpose == QueryPurpose::Seize;
        if wins_votes {
            self.record_votes(query.token);
        }

        // An earlier query for the same token may have been answered before the operator's
        // decision.
        let confirms_seizure = query.id == self.votes.last_seizure_id;
        let is_token_forced =
            self.persistent.votes_forced && self.persistent.held_votes == Some(query.token);
        if confirms_seizure && is_token_forced {
            self.persistent.votes_forced = false;
            self.emit(CoreAction::PersistState);
        }

        let confirms_votes =
            matches!(query.purpose, QueryPurpose::LostElection | QueryPurpose::RefreshVotes);
        if wins_votes || confirms_votes {
            self.on_other_claim_granted(query.token);
        }
    }

    /// Records and persists that this node holds the votes for `token`.
    pub(crate) fn record_votes(&mut self, token: VoteToken) {
        self.persistent.held_votes = Some(token);
        self.runtime.votes_lost_to_peer = false;
        self.on_held_votes_checked(true, false);
        self.copy_revisions_to_persistent_state();
        self.emit(CoreAction::PersistState);
    }

    /// Returns whether votes that a claim has won must not be used, because this node has turned
    /// out to be rolled back. A majority may have granted them while only a minority knew that.
    pub(crate) fn is_claim_discredited(&self) -> bool {
        let is_system_rolled_back =
            self.runtime.rollback_check.system_rolled_back && self.may_lack_changes();
        let is_rolled_back =
            self.is_disk_rolled_back() || is_system_rolled_back || self.is_witness_list_outdated();

        is_rolled_back && !self.holds_votes()
    }
}
