//! The check before each start of mfsmaster, which gets back the tail of the session that the
//! volume names. The entry point is [`Simulation::try_begin_recovery`].

use failover_core::{Millis, TailChoice, TailSearch, choose_tail, first_missing_change};

use super::tails::ChangelogLine;
use super::volume::WriteContent;
use super::{DesignMutant, SessionId};
use crate::{MACHINE_NAMES, Simulation, log_timeline};

/// How long a start waits for a peer that does not answer.
const PEER_WAIT_MS: Millis = 20_000;
const REQUEST_TIMEOUT_MS: Millis = 4_000;
const RETRY_INTERVAL_MS: Millis = 250;

/// What the check before a start is doing. All times are uptimes.
#[derive(Clone, Copy)]
pub enum RecoveryStage {
    /// It looks for the tail again at `next_at`, and refuses the start at `deadline`.
    Searching { next_at: Millis, deadline: Millis },
    /// It flushes the changelog, and removes the marker no earlier than at `until`.
    Closing { until: Millis },
}

impl Simulation {
    /// Begins the recovery if a master's volume names a session, or has not been flushed. Returns
    /// whether mfsmaster has to wait for that.
    pub fn try_begin_recovery(&mut self, node: usize) -> bool {
        let is_needed =
            self.named_session(node).is_some() || !self.nodes[node].memory.volume.is_idle();
        if !is_needed || self.memory_commit.has_mutant(DesignMutant::StartsWithoutTail) {
            return false;
        }

        let now = self.start_timer(node, 0);
        self.nodes[node].memory.recovery =
            Some(RecoveryStage::Searching { next_at: now, deadline: now + PEER_WAIT_MS });
        true
    }

    pub fn is_recovering_tail(&self, node: usize) -> bool {
        self.nodes[node].memory.recovery.is_some()
    }

    fn named_session(&self, node: usize) -> Option<SessionId> {
        self.volume_disk(node).memory_session
    }

    /// Lets the check before a start take its next step. Each one waits for the volume.
    pub(super) fn advance_recovery(&mut self, node: usize) {
        let now = self.uptime(node);
        let master = &self.nodes[node];
        let Some(stage) = master.memory.recovery else { return };
        if !master.mounted || !master.writable {
            return self.end_mfsmaster(node);
        }
        if !master.memory.volume.is_idle() {
            return;
        }

        match (stage, self.named_session(node)) {
            (_, None) => {
                self.nodes[node].memory.recovery = None;
                self.note_flushed_records(&self.volume_records(node).clone());
                self.begin_metadata_load(node);
            }
            (RecoveryStage::Searching { next_at, deadline }, Some(session)) if now >= next_at => {
                self.search_both_masters(node, session, deadline)
            }
            (RecoveryStage::Closing { until }, _) if now >= until => {
                self.try_start_volume_write(node, WriteContent::Marker(None))
            }
            _ => {}
        }
    }

    /// Looks for the tail once, and acts on the core's choice.
    fn search_both_masters(&mut self, node: usize, session: SessionId, deadline: Millis) {
        let classify = |tail: &Option<_>| match tail {
            Some(_) => TailSearch::Found,
            None => TailSearch::Lost,
        };
        let is_loss_accepted = self.nodes[node].memory.given_up == Some(session);
        let own = self.find_tail(node, session);

        let mut peers = None;
        let ask_peer = || {
            if self.does_peer_answer_in_time(node) {
                peers = self.find_tail(1 - node, session);
                classify(&peers)
            } else if self.memory_commit.has_mutant(DesignMutant::StartsWithoutPeer) {
                TailSearch::Lost
            } else {
                TailSearch::Unknown
            }
        };

        let choice = choose_tail(classify(&own), ask_peer, is_loss_accepted);
        log_timeline!(self, MACHINE_NAMES[node], "the tail of session {session}: {choice:?}");
        self.check_tail_choice(node, choice, own.is_some() || peers.is_some());

        match choice {
            TailChoice::UseOwn => self.complete_changelog(node, choice, own),
            TailChoice::UsePeers => self.complete_changelog(node, choice, peers),
            TailChoice::GiveUp => self.complete_changelog(node, choice, None),
            TailChoice::Wait if self.uptime(node) >= deadline => self.refuse_start(node, session),
            TailChoice::Wait => {
                let next_at = self.start_timer(node, RETRY_INTERVAL_MS);
                self.nodes[node].memory.recovery =
                    Some(RecoveryStage::Searching { next_at, deadline });
            }
        }
    }

    /// Draws whether the peer's HA agent answers one request for a tail.
    fn does_peer_answer_in_time(&mut self, node: usize) -> bool {
        let peer = &self.nodes[1 - node];
        peer.is_agent_working()
            && !peer.suspended
            && self.can_reach(node, 1 - node)
            && self.can_reach(1 - node, node)
            && 5 * self.random_latency() < REQUEST_TIMEOUT_MS
    }

    /// Fails the start. An operator may then give up the tail, which the next start finds.
    fn refuse_start(&mut self, node: usize, session: SessionId) {
        self.memory_commit.recoveries.push((TailChoice::Wait, 0));
        self.end_mfsmaster(node);

        if self.memory_commit.gives_up_tails {
            log_timeline!(self, "person", "gives up the tail of session {session}");
            self.nodes[node].memory.given_up = Some(session);
            self.record_given_up_tail(node);
        }
    }

    /// Appends the changes of `tail` that the volume lacks. If the tail is lost or does not
    /// continue the volume, one new record stands for the reserved IDs, which cost a load of the
    /// metadata.
    fn complete_changelog(
        &mut self,
        node: usize,
        choice: TailChoice,
        tail: Option<Vec<ChangelogLine>>,
    ) {
        let missing = tail.and_then(|tail| self.find_missing_changes(node, tail));
        self.memory_commit.recoveries.push((choice, missing.as_ref().map_or(0, Vec::len)));

        let duration = if let Some(changes) = missing {
            self.check_appended_changes(node, &changes);
            changes.iter().for_each(|change| self.append_to_page_cache(node, change.record));
            0
        } else {
            log_timeline!(self, MACHINE_NAMES[node], "reserves the IDs of the lost tail");
            let reservation = self.client.next_record();
            self.append_to_page_cache(node, reservation);
            self.metadata_load_time
        };

        let until = self.start_timer(node, duration);
        self.nodes[node].memory.recovery = Some(RecoveryStage::Closing { until });
    }

    /// Returns the end of `tail` that the volume lacks, or `None` if the core refuses the tail.
    fn find_missing_changes(
        &self,
        node: usize,
        mut tail: Vec<ChangelogLine>,
    ) -> Option<Vec<ChangelogLine>> {
        // The ID of a change is its index in the changelog. The tail begins after its predecessor,
        // and so beyond the end of a changelog that lacks that.
        let changelog = self.volume_records(node).to_vec();
        let next_id = changelog.len();
        let first_id = match tail.first().map_or(0, |change| change.previous) {
            0 => 0,
            previous => changelog.binary_search(&previous).unwrap_or(next_id) + 1,
        };

        let differs =
            |id: u64, change: &ChangelogLine| changelog.get(id as usize) != Some(&change.record);
        let first_missing = first_missing_change(&tail, first_id as u64, next_id as u64, differs);
        let ignores_history = self.memory_commit.has_mutant(DesignMutant::AppliesDivergedTail);
        Some(tail.split_off(first_missing.or(ignores_history.then_some(0))?))
    }
}
