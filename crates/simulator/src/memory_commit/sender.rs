//! mfsmaster's part in memory commit: it lets the standby confirm a record, or else waits for the
//! flush. The entry point is [`Simulation::try_write_to_memory`].

use failover_core::{Millis, TailBatch};

use super::tails::{ChangelogLine, MemoryTail, SessionPhase, TAIL_CAPACITY};
use super::{SessionId, SessionMessage};
use crate::{MACHINE_NAMES, Simulation, log_timeline, probabilities};

/// How long mfsmaster waits for the standby.
const CONFIRMATION_TIMEOUT_MS: Millis = 500;
/// How long a record may stay unflushed before mfsmaster waits for the disks.
const MAX_TAIL_AGE_MS: Millis = 2_000;

/// A record in the page cache that mfsmaster has not acknowledged yet.
#[derive(Clone, Copy)]
pub struct UncommittedRecord {
    record: u32,
    /// The uptime until which it waits for the standby. `None` means that it waits for the flush.
    confirmation_deadline: Option<Millis>,
}

impl Simulation {
    /// Returns whether mfsmaster waits for a confirmation, or for the flush of its tail.
    pub fn has_uncommitted_record(&self, node: usize) -> bool {
        self.nodes[node].memory.uncommitted.is_some()
    }

    /// Returns whether a master's session runs, and its permission to send has not expired.
    pub(super) fn is_sending(&self, node: usize) -> bool {
        let memory = &self.nodes[node].memory;
        memory.sent_tail.as_ref().is_some_and(|tail| tail.phase == SessionPhase::Running)
            && self.uptime(node) < memory.may_send_until
    }

    /// Appends `record` to the page cache, and sends it to the standby if the session allows that.
    /// Returns false if it is an ordinary write, which is flushed alone.
    pub fn try_write_to_memory(&mut self, node: usize, record: u32) -> bool {
        let may_confirm = self.may_extend_tail(node)
            && !self.random.one_in(probabilities::FLUSHED_OPERATION_ONE_IN);
        if !may_confirm && self.nodes[node].memory.volume.is_flushed() {
            return false;
        }

        let confirmation_deadline = may_confirm.then(|| {
            self.send_batch(node, record);
            self.start_timer(node, CONFIRMATION_TIMEOUT_MS)
        });
        self.nodes[node].memory.uncommitted =
            Some(UncommittedRecord { record, confirmation_deadline });

        self.append_to_page_cache(node, record);
        self.advance_memory_commit(node);
        true
    }

    fn may_extend_tail(&self, node: usize) -> bool {
        let memory = &self.nodes[node].memory;
        let has_space = |tail: &MemoryTail| (tail.changes.len() as u64) < TAIL_CAPACITY;

        self.is_sending(node)
            && memory.sent_tail.as_ref().is_some_and(has_space)
            && memory.volume.unflushed_age(self.uptime(node)) <= MAX_TAIL_AGE_MS
    }

    /// Appends `record` to the master's own tail, and sends it to the standby.
    fn send_batch(&mut self, node: usize, record: u32) {
        let skips_position = self.memory_commit.skips_positions
            && self.random.one_in(probabilities::SKIPPED_POSITION_ONE_IN);
        let master = &mut self.nodes[node];
        let Some(tail) = &mut master.memory.sent_tail else { return };

        let position = tail.end + u64::from(skips_position);
        let change =
            ChangelogLine { record, previous: master.run.records.last().copied().unwrap_or(0) };
        let batch = TailBatch { flushed: tail.window().start, position, length: 1 };

        tail.changes.push(change);
        tail.end += 1;

        let session = tail.session;
        self.memory_commit.risks.add(record);
        if skips_position {
            self.memory_commit.risks.note_injected_session_end(self.now);
        }
        self.send_session_message(node, session, SessionMessage::Batch(batch, change));
    }

    /// Acknowledges a confirmed record, unless it is too late or the session has ended meanwhile.
    pub(super) fn on_confirmed(&mut self, node: usize, session: SessionId, record: u32) {
        let now = self.uptime(node);
        let is_sending = self.is_sending(node);
        let Some(uncommitted) = &mut self.nodes[node].memory.uncommitted else { return };
        let is_in_time = uncommitted.confirmation_deadline.is_some_and(|deadline| now <= deadline);
        if uncommitted.record != record || !is_in_time {
            return;
        }

        uncommitted.confirmation_deadline = None;
        if is_sending {
            self.check_commit_to_memory(node, session, record);
            self.commit_record(node, record);
        }
    }

    /// Seals the session after a timeout, and acknowledges a record that has waited for the flush.
    pub(super) fn advance_sender(&mut self, node: usize) {
        let now = self.uptime(node);
        let Some(uncommitted) = &mut self.nodes[node].memory.uncommitted else { return };
        let has_timed_out = uncommitted.confirmation_deadline.take_if(|at| *at <= now).is_some();
        let UncommittedRecord { record, confirmation_deadline } = *uncommitted;

        if has_timed_out {
            log_timeline!(self, MACHINE_NAMES[node], "gets no confirmation in time");
            self.seal_sent_tail(node);
        }
        if confirmation_deadline.is_none() && self.nodes[node].memory.volume.is_flushed() {
            self.commit_record(node, record);
        }
    }

    fn commit_record(&mut self, node: usize, record: u32) {
        self.nodes[node].memory.uncommitted = None;
        self.nodes[node].run.records.push(record);
        self.acknowledge_to_client(node, record);
    }

    /// Seals the session of a master's own mfsmaster, which closes its connection to the standby.
    pub(super) fn seal_sent_tail(&mut self, node: usize) {
        let master = &mut self.nodes[node];
        let Some(tail) = &mut master.memory.sent_tail else { return };
        let session = tail.session;

        if tail.seal() && master.powered_on {
            log_timeline!(self, MACHINE_NAMES[node], "seals session {session}");
            self.send_session_message(node, session, SessionMessage::Disconnected);
        }
    }

    /// Ends the session and any recovery of an mfsmaster that has ended. Its tail stays in `/run`.
    pub fn end_sender(&mut self, node: usize) {
        self.nodes[node].memory.uncommitted = None;
        self.nodes[node].memory.recovery = None;
        self.seal_sent_tail(node);
    }
}
