//! The judge's rules for memory commit, and the records that its two limitations excuse. The main
//! type is [`RecordsAtRisk`].

use failover_core::{
    CoreAction, DrbdDiskState, DrbdLinkState, DrbdRole, FailoverStep, MemoryCommitRole, Millis,
    NodeObservation, TailBatch, TailChoice,
};

use super::tails::ChangelogLine;
use super::{SavedTail, SessionId};
use crate::limitations::Limitation;
use crate::records::RecordSet;
use crate::violations::ViolationKind;
use crate::{MACHINE_NAMES, MASTER_COUNT, Simulation};

/// How many seconds a master may take to notice the loss of its peer, and to begin to save the
/// tail.
const SAVE_LIMIT_SECONDS: u32 = 5;
/// How long a healthy cluster may be without a session. The longest backoff is 30 seconds.
const SESSION_LIMIT_MS: Millis = 40_000;
/// How long a healthy cluster may leave a record unflushed.
const FLUSH_LIMIT_MS: Millis = 10_000;

/// The records that depend on the masters' memory, and what has happened to that memory.
#[derive(Default)]
pub struct RecordsAtRisk {
    /// The records that were sent for a confirmation, and whose flush has not ended.
    unflushed: RecordSet,
    /// For each master, the last record that existed when it last lost its memory.
    forgotten_up_to: [u32; MASTER_COUNT],
    /// For each master, for how many seconds in a row it could have begun to save its tail since
    /// its peer lost its memory.
    seconds_to_save: [u32; MASTER_COUNT],
    /// When a session last ran, or the cluster last had a reason to run none.
    session_excused_at: Millis,
}

impl RecordsAtRisk {
    pub fn add(&mut self, record: u32) {
        self.unflushed.insert(record);
    }

    /// Notes that a session ran until `now`, when the model ended it with a fault of its own. A tick
    /// does not see one that it ends within a second.
    pub fn note_injected_session_end(&mut self, now: Millis) {
        self.session_excused_at = now;
    }

    /// Returns the unflushed records that neither master has in memory.
    fn forgotten_by_both(&self) -> RecordSet {
        let last = self.forgotten_up_to[0].min(self.forgotten_up_to[1]);
        self.unflushed.to_vec().into_iter().filter(|record| *record <= last).collect()
    }
}

fn records_of(tails: &[SavedTail]) -> RecordSet {
    tails.iter().flat_map(|tail| &tail.changes).map(|change| change.record).collect()
}

impl Simulation {
    /// Records that a master has lost its memory, and the limitation if that had the last copy of a
    /// record. There is no excuse if this master has had the time to save it.
    pub fn record_memory_loss(&mut self, node: usize) {
        let risks = &mut self.memory_commit.risks;
        let forgotten_before = risks.forgotten_by_both();
        risks.forgotten_up_to[node] = self.client.last_record;
        risks.seconds_to_save[1 - node] = 0;

        if risks.seconds_to_save[node] <= SAVE_LIMIT_SECONDS {
            let forgotten = risks.forgotten_by_both().difference(&forgotten_before);
            self.excuse_unsaved_records(node, &forgotten);
        }
    }

    /// Records the limitation if the `replaced` tails of a master's former system disk had the last
    /// copy of a record.
    pub fn record_saved_tails_loss(&mut self, node: usize, replaced: &[SavedTail]) {
        let forgotten = self.memory_commit.risks.forgotten_by_both();
        self.excuse_unsaved_records(node, &forgotten.intersection(&records_of(replaced)));
    }

    fn excuse_unsaved_records(&mut self, node: usize, records: &RecordSet) {
        let [first, second] = self.nodes.each_ref().map(|m| records_of(&m.system_disk.tails));
        let unsaved = records.difference(&first.union(&second));
        self.excuse_records(Limitation::BothMemoriesLost, node, unsaved);
    }

    /// Records that an operator has accepted the loss of the unflushed records.
    pub(super) fn record_given_up_tail(&mut self, node: usize) {
        let unflushed = self.memory_commit.risks.unflushed.clone();
        self.excuse_records(Limitation::TailGivenUp, node, unflushed);
    }

    /// Notes that `records` are on the volume, so that memory commit no longer excuses their loss.
    pub(super) fn note_flushed_records(&mut self, records: &RecordSet) {
        let risks = &mut self.memory_commit.risks;
        risks.unflushed = risks.unflushed.difference(records);
        self.withdraw_excuses(&[Limitation::BothMemoriesLost, Limitation::TailGivenUp], records);
    }

    /// Checks that what a master observes justifies its part in a session.
    pub(super) fn check_memory_commit_role(
        &mut self,
        node: usize,
        role: Option<MemoryCommitRole>,
        observed: &NodeObservation,
    ) {
        let Some(role) = role else { return };
        let master = &self.nodes[node];
        let is_in_sync = observed.link == DrbdLinkState::Connected
            && [observed.disk, observed.peer_disk] == [DrbdDiskState::UpToDate; 2];
        let is_stopping = master.core.persistent().stay_down
            || master.core.runtime().is_demotion_forced
            || master.memory.is_shutting_down;
        let is_fit = match role {
            MemoryCommitRole::Send => {
                observed.role == DrbdRole::Primary && observed.master_listening && observed.writable
            }
            MemoryCommitRole::Confirm => {
                observed.peer_role == DrbdRole::Primary && !master.has_unreadable_state()
            }
        };

        self.forbid(node, !is_in_sync, "allows a session although it is not in sync");
        self.forbid(node, is_stopping, "allows a session although it is being stopped");
        self.forbid(node, !is_fit, "allows a session although it is unfit for its part");
    }

    /// Checks that a master has sealed its sessions before it changes its role.
    pub fn check_sealed_before(&mut self, node: usize, action: &CoreAction) {
        use FailoverStep::{ForceDemote, PromoteDrbd, StopMaster};

        if matches!(action, CoreAction::RunStep(PromoteDrbd | StopMaster | ForceDemote)) {
            let has_session = self.is_confirming(node) || self.is_sending(node);
            self.forbid(node, has_session, "changes its role during a session");
        }
    }

    /// Checks that a master which confirms `batch` has every unflushed record, without a gap.
    pub(super) fn check_confirmation(&mut self, node: usize, session: SessionId, batch: TailBatch) {
        let Some(sent_end) = self.end_of_running_session(1 - node, session) else { return };
        let has_gap = batch.position + batch.length != sent_end;
        let lacks_record = self.count_records_missing_from_tail(node) > 0;

        self.forbid(node, has_gap, "confirms a batch after a gap");
        self.forbid(node, lacks_record, "confirms a batch, and lacks an unflushed record");
    }

    /// Checks that a master refuses `batch` only after a gap, or if it lacks an earlier record.
    pub(super) fn check_refusal(&mut self, node: usize, session: SessionId, batch: TailBatch) {
        let sent_end = self.end_of_running_session(1 - node, session);
        let is_valid = sent_end == Some(batch.position + batch.length)
            && self.count_records_missing_from_tail(node) <= 1;

        self.record_first_broken_rule(node, &[(is_valid, "refuses a batch without a cause")]);
    }

    /// Returns the end of a master's own tail, if it is still sending in `session`.
    fn end_of_running_session(&self, node: usize, session: SessionId) -> Option<u64> {
        let tail = self.nodes[node].memory.sent_tail.as_ref()?;
        (tail.session == session && self.is_sending(node)).then_some(tail.end)
    }

    /// Counts the peer's unflushed records that the received tail of a master lacks.
    fn count_records_missing_from_tail(&self, node: usize) -> u32 {
        let tail = self.nodes[node].memory.received_tail.iter().flat_map(|tail| &tail.changes);
        let kept: RecordSet = tail.map(|change| change.record).collect();
        self.unflushed_records(1 - node).difference(&kept).count()
    }

    /// Checks that a record which is acknowledged from memory can be recovered: the volume names
    /// its session, and the peer has not started without it.
    pub(super) fn check_commit_to_memory(&mut self, node: usize, session: SessionId, record: u32) {
        let is_named = self.nodes.iter().any(|m| m.backing_disk.memory_session == Some(session));
        self.forbid(node, !is_named, "commits to a session that no volume names");

        let peer = &self.nodes[1 - node];
        if self.nodes[node].has_vip && peer.master_listening && !peer.run.records.contains(&record)
        {
            self.record_violation(ViolationKind::TwoWriters, "both masters take writes");
        }
    }

    /// Checks that a master has removed the marker only after the flush of the tail.
    pub(super) fn check_marker(&mut self, node: usize, marker: Option<SessionId>) {
        let is_early = marker.is_none() && !self.nodes[node].memory.volume.is_flushed();
        self.forbid(node, is_early, "closes a session before its tail is flushed");
    }

    /// Checks that a start neither waits for a tail that it has found, nor gives it up.
    pub(super) fn check_tail_choice(&mut self, node: usize, choice: TailChoice, is_found: bool) {
        let is_unused = is_found && matches!(choice, TailChoice::Wait | TailChoice::GiveUp);
        self.record_first_broken_rule(
            node,
            &[(is_unused, "does not use the tail that it has found")],
        );
    }

    /// Checks that the changes which a start appends continue the changelog on the volume.
    pub(super) fn check_appended_changes(&mut self, node: usize, changes: &[ChangelogLine]) {
        let last = self.volume_records(node).last();
        let has_diverged = changes.first().is_some_and(|first| u64::from(first.previous) != last);
        self.forbid(node, has_diverged, "appends a tail that does not continue the changelog");
    }

    /// Counts a master's time to save its tail, and checks that a healthy cluster runs a session
    /// and flushes. Called at each tick.
    pub(super) fn check_memory_commit_progress(&mut self, node: usize) {
        let master = &self.nodes[node];
        let could_begin_save = master.is_agent_working() && master.memory.save_ends_at.is_none();
        let is_flush_late = master.memory.volume.unflushed_age(self.uptime(node)) > FLUSH_LIMIT_MS;
        let is_calm =
            self.active_faults == 0 && self.is_network_settled() && self.is_cluster_healthy();
        let has_session = (0..MASTER_COUNT).any(|node| self.is_sending(node));

        let risks = &mut self.memory_commit.risks;
        risks.seconds_to_save[node] =
            if could_begin_save { risks.seconds_to_save[node] + 1 } else { 0 };
        if has_session || !is_calm {
            risks.session_excused_at = self.now;
        }

        let is_session_late = self.now > risks.session_excused_at + SESSION_LIMIT_MS;
        self.record_first_broken_rule(
            node,
            &[
                (is_session_late, "takes part in no session, although the cluster is healthy"),
                (is_calm && is_flush_late, "does not flush its tail"),
            ],
        );
    }

    fn forbid(&mut self, node: usize, is_broken: bool, description: &str) {
        if is_broken {
            let message = format!("{} {description}", MACHINE_NAMES[node]);
            self.record_violation(ViolationKind::ForbiddenAction, &message);
        }
    }
}
