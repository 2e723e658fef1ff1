//! The standby's part in memory commit: a thread of its HA agent stores and confirms each batch.
//! The entry point is [`Simulation::receive_batch`].

use failover_core::{TailBatch, TailWindow};

use super::tails::{ChangelogLine, MemoryTail, SessionPhase, TAIL_CAPACITY};
use super::{DesignMutant, SessionId, SessionMessage};
use crate::Simulation;

impl Simulation {
    /// Returns whether a master would confirm a batch of the session that it has accepted last.
    pub(super) fn is_confirming(&self, node: usize) -> bool {
        let memory = &self.nodes[node].memory;
        memory.received_tail.as_ref().is_some_and(|tail| tail.phase == SessionPhase::Running)
            && self.uptime(node) < memory.may_confirm_until
    }

    /// Replaces the received tail with an empty one for `session`, if the HA agent allows that.
    pub(super) fn answer_open_request(&mut self, node: usize, session: SessionId) {
        let now = self.uptime(node);
        let master = &mut self.nodes[node];
        // The listener takes one connection at a time, so no request overtakes an earlier one.
        let is_late = master.memory.received_tail.as_ref().is_some_and(|t| t.session > session);
        if is_late || !master.is_agent_working() {
            return;
        }

        let is_accepted = now < master.memory.may_confirm_until;
        if is_accepted {
            master.memory.received_tail = Some(MemoryTail {
                session,
                phase: SessionPhase::Running,
                end: 0,
                changes: Vec::new(),
            });
        }
        self.send_session_message(node, session, SessionMessage::OpenAnswered { is_accepted });
    }

    /// Stores and confirms a batch, or seals the session if the core refuses the batch.
    pub(super) fn receive_batch(
        &mut self,
        node: usize,
        session: SessionId,
        batch: TailBatch,
        change: ChangelogLine,
    ) {
        if !self.nodes[node].is_agent_working() || !self.is_confirming(node) {
            return;
        }
        let received = self.nodes[node].memory.received_tail.as_mut();
        let Some(tail) = received.filter(|tail| tail.session == session) else { return };

        let unchecked = TailWindow { start: batch.flushed, end: batch.position + batch.length };
        let ignores_gap = self.memory_commit.has_mutant(DesignMutant::ConfirmsWithGap);
        let extended = tail.window().extend(batch, TAIL_CAPACITY);
        let Some(window) = extended.or(ignores_gap.then_some(unchecked)) else {
            tail.seal();
            return self.check_refusal(node, session, batch);
        };

        tail.changes.push(change);
        let flushed = tail.changes.len().saturating_sub((window.end - window.start) as usize);
        tail.changes.drain(..flushed);
        tail.end = window.end;

        self.check_confirmation(node, session, batch);
        let confirmation = SessionMessage::Confirmed { record: change.record };
        self.send_session_message(node, session, confirmation);
    }

    /// Seals a session whose connection the active master has closed.
    pub(super) fn on_sender_disconnected(&mut self, node: usize, session: SessionId) {
        let master = &mut self.nodes[node];
        if master.is_agent_working()
            && let Some(tail) = &mut master.memory.received_tail
            && tail.session == session
        {
            tail.seal();
        }
    }

    /// Seals the received session once the permission to confirm has expired.
    pub(super) fn end_expired_reception(&mut self, node: usize) {
        if self.nodes[node].is_agent_working() && !self.is_confirming(node) {
            self.nodes[node].memory.received_tail.as_mut().map(MemoryTail::seal);
        }
    }
}
