//! Queries the witnesses, and manages the votes that decide which master may continue without its
//! peer. The entry points are [`FailoverCore::query_witnesses`] and
//! [`FailoverCore::on_witness_reply`].

use alloc::vec::Vec;

use crate::FailoverCore;
use crate::messages::{CoreAction, WitnessReply, WitnessVerb};
use crate::observation::Millis;
use crate::witness_set::{VoteTally, VoteToken, WitnessMask, WitnessSet};

/// How long after a claim a slow witness may still record its vote.
const LATE_VOTE_WINDOW_MS: Millis = 30_000;
/// How often the witnesses are searched for leftover votes once none is expected. A witness that is
/// restored from a snapshot can bring one back at any time.
const SETTLED_CLEANUP_INTERVAL_MS: Millis = 25_000;
/// The shortest pause after a search for leftover votes. Routine queries run one at a time, and a
/// silent witness makes each search last longer than its interval, so the others would never get
/// their turn.
const CLEANUP_PAUSE_MS: Millis = 3_000;

/// The reason for a query to the witnesses. It decides when the query is complete and how its
/// result is handled.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub(crate) enum QueryPurpose {
    /// Claims the votes to answer DRBD's fence request.
    Fence,
    /// Claims the votes because only this node has the newest data: the peer is diskless or stale,
    /// or the newest data are on the failed local disk.
    NewestData,
    /// Claims the votes for a promotion that DRBD would allow without a fence request.
    Promotion,
    /// Confirms the held votes after keepalived has given way to a node that may be unable to
    /// serve.
    LostElection,
    /// Checks whether a majority answers.
    QuorumCheck,
    /// Repeats the claim of the held votes, so that a witness that was unreachable learns of them
    /// too.
    RefreshVotes,
    /// Checks whether the peer still holds votes that it no longer needs.
    PeerVotesCheck,
    /// Looks for votes that are left over from earlier claims.
    Cleanup,
    /// Gives the votes of one token back.
    Release,
    /// Takes the votes by force, for an operator.
    Seize,
    /// Reports this node's checkpoint, and learns the latest one that the witnesses know.
    CheckpointReport,
}

/// A query that was sent to all witnesses, with the replies received so far.
pub(crate) struct PendingQuery {
    id: u64,
    purpose: QueryPurpose,
    pub token: VoteToken,
    /// The set of witnesses at the time when the query was sent.
    witnesses: WitnessSet,
    granted_by: WitnessMask,
    refused_by: WitnessMask,
    silent: WitnessMask,
    /// The witnesses whose vote another node holds.
    held_by_other: WitnessMask,
    /// The token of a vote for this node that some witness has reported.
    own_token: Option<VoteToken>,
    /// The witnesses whose vote this node holds.
    held_by_self: WitnessMask,
    /// Whether the same claim has been sent again while this one was pending.
    is_repeated: bool,
}

/// The pending queries to the witnesses, and the state of the cleanup of leftover votes.
#[derive(Default)]
pub(crate) struct VoteTracker {
    /// The last number that was used as a token or as the id of a query.
    serial: u64,
    queries: Vec<PendingQuery>,
    /// Whether the last cleanup reached all witnesses and found no leftover vote of this node, and
    /// no claim was made since.
    is_clean: bool,
    next_cleanup_at: Millis,
    pub last_claim_at: Millis,
    pub last_query_at: Millis,
    /// The id of the last query with the verb `Seize`.
    last_seizure_id: u64,
}

impl VoteTracker {
    /// Creates a tracker whose tokens are derived from `node_id` and `start_count`, so that they
    /// differ between the masters and between starts of the HA agent.
    pub(crate) fn new(node_id: u8, start_count: u32) -> Self {
        VoteTracker {
            serial: (u64::from(node_id) << 56) | (u64::from(start_count) << 24),
            ..Self::default()
        }
    }
}

impl FailoverCore {
    /// Returns a new unique number, for use as a vote token or as the id of a query.
    fn next_serial(&mut self) -> VoteToken {
        self.votes.serial += 1;
        self.votes.serial
    }
    /// Starts a query by emitting one request for each witness. Does nothing if the cluster has no
    /// witnesses. `not_before` is the uptime before which the requests must not be sent, or 0.
    pub(crate) fn query_witnesses(
        &mut self,
        purpose: QueryPurpose,
        verb: WitnessVerb,
        token: VoteToken,
        not_before: Millis,
        timeout: Millis,
    ) {
        let query_id = self.next_serial();
        let witnesses = self.witnesses;
        let members = witnesses.members();
        if members == 0 {
            return;
        }

        self.votes.last_query_at = self.now;
        if verb == WitnessVerb::Seize {
            self.votes.last_seizure_id = query_id;
        }

        self.votes.queries.push(PendingQuery {
            id: query_id,
            purpose,
            token,
            witnesses,
            granted_by: 0,
            refused_by: 0,
            silent: 0,
            held_by_other: 0,
            own_token: None,
            held_by_self: 0,
            is_repeated: false,
        });
        for witness in (0..128)
            .take_while(|witness| members >> witness != 0)
            .filter(|witness| members >> witness & 1 == 1)
        {
            let context = self.request_context(purpose, witness);
            self.emit(CoreAction::QueryWitness {
                query_id,
                witness,
                verb,
                token,
                context,
                not_before,
                timeout,
            });
        }
    }
    /// Returns the token of the held votes or of a pending claim, and otherwise a new one. Reusing
    /// the token ensures that votes which this node relies on are never released as the remains of
    /// another claim.
    pub(crate) fn token_for_claim(&mut self) -> VoteToken {
        match self.persistent.held_votes.or_else(|| self.pending_claim_token()) {
            Some(token) => token,
            None => self.next_serial(),
        }
    }
    /// Returns the token of a pending claim whose votes will be recorded if a majority grants them,
    /// whatever becomes of a fence request.
    fn pending_claim_token(&self) -> Option<VoteToken> {
        let is_claim = |purpose| {
            matches!(
                purpose,
                QueryPurpose::NewestData | QueryPurpose::Promotion | QueryPurpose::Seize
            )
        };
        self.votes.queries.iter().find(|query| is_claim(query.purpose)).map(|query| query.token)
    }
    /// Starts a query that claims the votes for `token`. It uses `Hold` for votes that this node
    /// already holds, and `Seize` for those that an operator has forced.
    pub(crate) fn claim_votes(
        &mut self,
        purpose: QueryPurpose,
        token: VoteToken,
        not_before: Millis,
        timeout: Millis,
    ) {
        let verb = match self.persistent.held_votes == Some(token) {
            true if self.persistent.votes_forced => WitnessVerb::Seize,
            true => WitnessVerb::Hold,
            false => WitnessVerb::Claim,
        };
        self.send_claim(purpose, verb, token, not_before, timeout);
    }
    /// Starts a query that asks for votes with `verb`, and schedules the search for those that it
    /// may leave over.
    pub(crate) fn send_claim(
        &mut self,
        purpose: QueryPurpose,
        verb: WitnessVerb,
        token: VoteToken,
        not_before: Millis,
        timeout: Millis,
    ) {
        self.schedule_vote_cleanup();
        self.votes.last_claim_at = self.now;
        self.query_witnesses(purpose, verb, token, not_before, timeout);
    }
    /// Asks all witnesses to drop the vote that they granted for `token`.
    fn release_token(&mut self, token: VoteToken) {
        self.query_witnesses(
            QueryPurpose::Release,
            WitnessVerb::Release,
            token,
            0,
            self.timeouts.witness,
        );
    }
    /// Releases the votes that an unsuccessful claim has collected from some witnesses. Does
    /// nothing if this node holds the votes, or an operator is seizing them.
    ///
    /// Another pending claim for the same token would count votes that are gone. It is dropped, and
    /// later made again with a new token.
    pub(crate) fn abandon_claim(&mut self, token: VoteToken) {
        if self.persistent.held_votes.is_some() || self.is_query_pending(QueryPurpose::Seize, token)
        {
            return;
        }
        if self.is_query_pending(QueryPurpose::Promotion, token) {
            self.repeat_promotion_claim();
        }
        self.votes.queries.retain(|query| {
            query.token != token
                || !matches!(query.purpose, QueryPurpose::NewestData | QueryPurpose::Promotion)
        });
        self.release_token(token);
    }
    /// Returns whether a query with this purpose and token is pending.
    pub(crate) fn is_query_pending(&self, purpose: QueryPurpose, token: VoteToken) -> bool {
        self.votes.queries.iter().any(|query| (query.purpose, query.token) == (purpose, token))
    }
    /// Returns whether a query other than the claim for a fence request is pending. Routine queries
    /// run one at a time, but that claim waits for none of them.
    pub(crate) fn has_pending_query(&self) -> bool {
        self.votes.queries.iter().any(|query| query.purpose != QueryPurpose::Fence)
    }
    /// Returns whether no pending query has to precede the check of the peer's votes. A standby is
    /// unhealthy until that check, so it does not wait for a silent witness to confirm the release
    /// of its own votes.
    pub(crate) fn can_check_peer_votes(&self) -> bool {
        self.votes
            .queries
            .iter()
            .all(|query| matches!(query.purpose, QueryPurpose::Fence | QueryPurpose::Release))
    }

    /// Returns true once for each pending claim for a fence request that a witness has refused. The
    /// peer may have given that vote back since, so the claim is worth repeating before a silent
    /// witness lets it end.
    pub(crate) fn take_refused_fence_claim(&mut self) -> bool {
        let is_refused = |query: &&mut PendingQuery| {
            query.purpose == QueryPurpose::Fence && query.refused_by != 0 && !query.is_repeated
        };
        self.votes
            .queries
            .iter_mut()
            .find(is_refused)
            .map(|query| query.is_repeated = true)
            .is_some()
    }

    /// Returns whether a promotion is waiting for its claim, so that none of its steps is running.
    pub(crate) fn is_claiming_for_promotion(&self) -> bool {
        self.votes.queries.iter().any(|query| query.purpose == QueryPurpose::Promotion)
    }

    /// Records one witness's reply, and finishes the query once enough witnesses have replied.
    /// Releases a leftover vote as soon as a cleanup finds it. Duplicate replies are ignored.
    pub(crate) fn on_witness_reply(&mut self, query_id: u64, witness: u8, reply: WitnessReply) {
        let bit = WitnessMask::checked_shl(1, witness.into()).unwrap_or(0);
        let is_primary = self.observed.is_primary();
        self.note_witness_reply(witness, reply);
        let holds_votes = self.persistent.held_votes.is_some();

        // A reply that arrives after its query has finished is not counted.
        let Some(index) = self.votes.queries.iter().position(|query| query.id == query_id) else {
            return;
        };

        let Some(query) = self.votes.queries.get_mut(index) else { return };
        if (query.granted_by | query.refused_by | query.silent) & bit != 0 {
            return;
        }

        let mut leftover_token = None;
        match reply {
            WitnessReply::Silent | WitnessReply::Abstained { .. } => query.silent |= bit,
            WitnessReply::Answered { granted, own_token, held_by_other, .. } => {
                if granted {
                    query.granted_by |= bit;
                } else {
                    query.refused_by |= bit;
                }

                // A leftover vote is released at once, because a silent witness may delay the end
                // of the query.
                leftover_token = own_token.filter(|_| {
                    query.purpose == QueryPurpose::Cleanup && query.own_token != own_token
                });
                query.own_token = own_token.or(query.own_token);
                if held_by_other {
                    query.held_by_other |= bit;
                }
                if own_token.is_some() {
                    query.held_by_self |= bit;
                }
            }
        }

        let witnesses = query.witnesses;
        // While the first witnesses are being added, their votes count only for the master that
        // could continue without any.
        let is_primary = is_primary || holds_votes || query.purpose == QueryPurpose::Seize;
        let tally = witnesses.tally(query.granted_by, query.refused_by, is_primary);
        let all_replied = query.granted_by | query.refused_by | query.silent == witnesses.members();

        // A claim for permission ends with the first majority for or against it, a read with a
        // quorum, and any other query with the last reply.
        let is_decided = matches!(
            query.purpose,
            QueryPurpose::Fence
                | QueryPurpose::NewestData
                | QueryPurpose::Promotion
                | QueryPurpose::LostElection
        ) && (tally.granted || tally.refused);

        let has_quorum = match query.purpose {
            // A node that holds the votes needs a majority that still votes for it.
            QueryPurpose::QuorumCheck if holds_votes => {
                witnesses.tally(query.held_by_self, 0, is_primary).granted
            }
            QueryPurpose::QuorumCheck | QueryPurpose::PeerVotesCheck => tally.quorate,
            // Its majority also answers the fence request, for which the clients are waiting.
            QueryPurpose::RefreshVotes => tally.granted && self.pending_fence.is_some(),
            // After a boot, any single witness may be the one that knows of a rollback.
            QueryPurpose::CheckpointReport => {
                tally.quorate && self.runtime.rollback_check.confirmed
            }
            _ => false,
        };

        if all_replied || is_decided || has_quorum {
            let query = self.votes.queries.swap_remove(index);
            self.on_query_finished(&query, tally);
        }
        if let Some(token) = leftover_token
            && self.persistent.held_votes.is_none()
            && self.pending_fence.is_none()
            && self.observed.is_in_sync()
        {
            self.release_token(token);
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
        self.persistent.held_votes.is_none()
            && (self.persistent.rolled_back_offset.is_some()
                || is_system_rolled_back
                || self.is_witness_list_outdated())
    }
    /// Applies the result of a finished query according to its purpose.
    fn on_query_finished(&mut self, query: &PendingQuery, tally: VoteTally) {
        let VoteTally { granted, refused, quorate } = tally;
        let is_claim = matches!(query.purpose, QueryPurpose::NewestData | QueryPurpose::Promotion);
        let (granted, refused) = if is_claim && self.is_claim_discredited() {
            (false, true)
        } else {
            (granted, refused)
        };
        if granted && (is_claim || query.purpose == QueryPurpose::Seize) {
            self.record_votes(query.token);
        }
        if matches!(query.purpose, QueryPurpose::QuorumCheck | QueryPurpose::RefreshVotes) {
            let is_confirmed = query.witnesses.tally(query.held_by_self, 0, true).granted;
            self.on_held_votes_checked(is_confirmed, query.held_by_other != 0);
        }

        // An earlier query for the same token may have been answered before the operator's
        // decision.
        let confirms_seizure = granted && query.id == self.votes.last_seizure_id;
        if confirms_seizure
            && self.persistent.votes_forced
            && self.persistent.held_votes == Some(query.token)
        {
            self.persistent.votes_forced = false;
            self.emit(CoreAction::PersistState);
        }

        if granted
            && (is_claim
                || matches!(
                    query.purpose,
                    QueryPurpose::LostElection | QueryPurpose::RefreshVotes | QueryPurpose::Seize
                ))
        {
            self.on_other_claim_granted(query.token);
        }

        match query.purpose {
            QueryPurpose::Fence => self.on_fence_claim_finished(query.token, granted, refused),
            QueryPurpose::Promotion => self.on_promotion_claim_finished(granted, refused),
            QueryPurpose::LostElection => self.on_lost_election_claim_finished(granted),
            QueryPurpose::QuorumCheck => self.runtime.last_quorum_check = Some((self.now, quorate)),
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
        if self.forget_held_votes().is_some() {
            self.votes.next_cleanup_at = self.now;
        }
        if self.now >= self.votes.next_cleanup_at {
            let is_settled =
                self.votes.is_clean && self.now >= self.votes.last_claim_at + LATE_VOTE_WINDOW_MS;
            self.votes.next_cleanup_at =
                self.now + if is_settled { SETTLED_CLEANUP_INTERVAL_MS } else { 5_000 };
            self.query_witnesses(
                QueryPurpose::Cleanup,
                WitnessVerb::ReportInSync,
                0,
                0,
                self.timeouts.witness,
            );
        }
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
    /// Notes that leftover votes may exist, and makes the next cleanup due within five seconds.
    pub(crate) fn schedule_vote_cleanup(&mut self) {
        self.votes.is_clean = false;
        self.votes.next_cleanup_at = self.votes.next_cleanup_at.min(self.now + 5_000);
    }
}
