//! Remembers what the witnesses have promised, and brings those that have lost their state up to
//! date. The entry points are [`FailoverCore::note_witness_reply`] and
//! [`FailoverCore::request_context`].

use alloc::vec::Vec;

use crate::FailoverCore;
use crate::messages::{CoreAction, RequestContext, WitnessReply};
use crate::observation::Millis;
use crate::votes::QueryPurpose;

/// How long the masters must stay in sync after a witness was seen abstaining. DRBD notices a lost
/// peer sooner, so they really were in sync after the witness lost its state, and any vote that it
/// has forgotten is not needed.
const IN_SYNC_PROOF_MS: Millis = 5_000;
/// The shortest time between two writes of the persistent state for new revisions alone.
const REVISION_SAVE_INTERVAL_MS: Millis = 10_000;

/// What the core has learnt about the witnesses since the HA agent started.
#[derive(Default)]
pub(crate) struct WitnessMemory {
    /// For each witness, the highest revision at which it was seen with a vote.
    revisions: Vec<u64>,
    has_unsaved_revisions: bool,
    next_save_at: Millis,
    /// Each witness that abstains, with its revision and the time at which that was first seen.
    abstentions: Vec<(u8, u64, Millis)>,
    /// Whether a witness was seen without any vote while this node held the votes.
    pub is_held_vote_missing: bool,
    /// Since when the masters have been in sync without interruption.
    pub in_sync_since: Option<Millis>,
}

/// Raises the entry `index` of `revisions` to at least `revision`.
fn raise_revision(revisions: &mut Vec<u64>, index: usize, revision: u64) {
    revisions.resize(revisions.len().max(index + 1), 0);
    if let Some(known) = revisions.get_mut(index) {
        *known = revision.max(*known);
    }
}

impl FailoverCore {
    /// Returns the highest revision at which this node has seen a witness with a vote.
    fn known_revision(&self, witness: u8) -> u64 {
        let lookup = |revisions: &[u64]| revisions.get(usize::from(witness)).copied().unwrap_or(0);
        lookup(&self.witness_memory.revisions).max(lookup(&self.persistent.witness_revisions))
    }

    /// Returns what accompanies a request to one witness.
    ///
    /// Only a master that knows who is entitled to the votes may end an abstention: one that is in
    /// sync with its peer, or one that serves with the votes and has proved that it was not rolled
    /// back.
    pub(crate) fn request_context(&self, purpose: QueryPurpose, witness: u8) -> RequestContext {
        let memory = &self.witness_memory;
        let may_recover = |abstains_since: Millis| match purpose {
            QueryPurpose::Cleanup => memory
                .in_sync_since
                .is_some_and(|since| self.now >= since.max(abstains_since) + IN_SYNC_PROOF_MS),
            QueryPurpose::RefreshVotes => {
                self.runtime.rollback_check.confirmed
                    && self.pending_fence.is_none()
                    && !self.runtime.votes_lost_to_peer
            }
            _ => false,
        };

        let recovered = memory
            .abstentions
            .iter()
            .find(|(abstaining, _, since)| *abstaining == witness && may_recover(*since));
        RequestContext {
            known_revision: self.known_revision(witness),
            recovers_revision: recovered.map(|(_, revision, _)| *revision),
            report: self.own_report(),
        }
    }

    /// Learns from a witness's reply, whether or not its query is still pending.
    pub(crate) fn note_witness_reply(&mut self, witness: u8, reply: WitnessReply) {
        let has_no_vote = matches!(
            reply,
            WitnessReply::Abstained { .. }
                | WitnessReply::Answered { own_token: None, held_by_other: false, .. }
        );
        let memory = &mut self.witness_memory;
        memory.is_held_vote_missing =
            self.persistent.held_votes.is_some() && (memory.is_held_vote_missing || has_no_vote);
        match reply {
            WitnessReply::Silent => {}
            WitnessReply::Abstained { revision } => {
                let abstentions = &mut self.witness_memory.abstentions;
                if !abstentions
                    .iter()
                    .any(|(abstaining, known, _)| (*abstaining, *known) == (witness, revision))
                {
                    abstentions.retain(|(abstaining, ..)| *abstaining != witness);
                    abstentions.push((witness, revision, self.now));
                }
                self.schedule_vote_cleanup();
                self.schedule_vote_refresh();
            }
            WitnessReply::Answered { own_token, held_by_other, revision, known_report, .. } => {
                self.witness_memory.abstentions.retain(|(abstaining, ..)| *abstaining != witness);
                // A witness that forgets a release only keeps a vote too long, which its holder
                // cleans up.
                if (own_token.is_some() || held_by_other) && revision > self.known_revision(witness)
                {
                    raise_revision(
                        &mut self.witness_memory.revisions,
                        usize::from(witness),
                        revision,
                    );
                    self.witness_memory.has_unsaved_revisions = true;
                }
                self.compare_with_known_report(known_report);
            }
        }
    }

    /// Persists new revisions, so that they survive a reboot. Called at each tick.
    pub(crate) fn save_witness_revisions(&mut self) {
        if self.witness_memory.has_unsaved_revisions && self.now >= self.witness_memory.next_save_at
        {
            self.copy_revisions_to_persistent_state();
            self.emit(CoreAction::PersistState);
        }
    }
    /// Puts the remembered revisions into the persistent state. The caller persists it.
    pub(crate) fn copy_revisions_to_persistent_state(&mut self) {
        let memory = &mut self.witness_memory;
        memory.has_unsaved_revisions = false;
        memory.next_save_at = self.now + REVISION_SAVE_INTERVAL_MS;
        for (index, revision) in memory.revisions.iter().enumerate() {
            raise_revision(&mut self.persistent.witness_revisions, index, *revision);
        }
    }
}
