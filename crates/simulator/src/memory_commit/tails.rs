//! The tails that a master has, in memory and on its system disk. The main type is [`MemoryTail`].

use failover_core::TailWindow;

use super::{DesignMutant, SessionId};
use crate::{MACHINE_NAMES, Simulation, log_timeline, probabilities};

/// How many records a tail may have.
pub const TAIL_CAPACITY: u64 = 8;
/// How many tails stay on the system disk.
const SAVED_TAILS: usize = 8;

/// One line of the changelog.
#[derive(Clone, Copy, Debug)]
pub struct ChangelogLine {
    pub record: u32,
    /// The record before it in the changelog, or 0. It stands for the ID of the change.
    pub previous: u32,
}

/// How far a session has got on one master.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub enum SessionPhase {
    /// The volume does not name it yet.
    Preparing,
    Running,
    Sealed,
    /// It is sealed, and its tail is on the system disk or has been flushed.
    Stored,
}

/// The changes of a session that a master keeps in `/run`.
pub struct MemoryTail {
    pub session: SessionId,
    pub phase: SessionPhase,
    /// The position after the last change.
    pub end: u64,
    pub changes: Vec<ChangelogLine>,
}

/// A tail on the system disk.
#[derive(Clone)]
pub struct SavedTail {
    pub(super) session: SessionId,
    pub(super) changes: Vec<ChangelogLine>,
}

impl MemoryTail {
    pub fn window(&self) -> TailWindow {
        TailWindow { start: self.end - self.changes.len() as u64, end: self.end }
    }

    /// Ends the confirmations for good. Returns whether they had not ended before.
    pub fn seal(&mut self) -> bool {
        let is_open = matches!(self.phase, SessionPhase::Preparing | SessionPhase::Running);
        if is_open {
            self.phase = SessionPhase::Sealed;
        }
        is_open
    }
}

impl Simulation {
    /// Seals every session on a master, and withdraws the permission for a new one.
    pub fn seal_all_sessions(&mut self, node: usize) {
        self.seal_sent_tail(node);

        let memory = &mut self.nodes[node].memory;
        memory.may_send_until = 0;
        if !self.memory_commit.has_mutant(DesignMutant::AgentDoesNotSeal) {
            memory.may_confirm_until = 0;
            memory.received_tail.as_mut().map(MemoryTail::seal);
        }
    }

    /// Starts or completes the save of a master's sealed tails. The HA agent does that, and so does
    /// the process that closes a session.
    pub(super) fn save_sealed_tails(&mut self, node: usize) {
        let now = self.uptime(node);
        let master = &mut self.nodes[node];
        let can_save = master.is_agent_working() || master.memory.runner.is_closing();
        if !can_save || self.memory_commit.has_mutant(DesignMutant::DoesNotSaveOnSeal) {
            return;
        }

        let memory = &mut master.memory;
        let has_ended = memory.save_ends_at.take_if(|ends_at| *ends_at <= now).is_some();
        let tails = memory.sent_tail.iter_mut().chain(&mut memory.received_tail);
        let mut sealed = tails.filter(|tail| tail.phase == SessionPhase::Sealed);

        if has_ended {
            let saved = &mut master.system_disk.tails;
            for tail in sealed {
                tail.phase = SessionPhase::Stored;
                saved.push(SavedTail { session: tail.session, changes: tail.changes.clone() });
            }
            saved.drain(..saved.len().saturating_sub(SAVED_TAILS));
            log_timeline!(self, MACHINE_NAMES[node], "has saved its sealed tail");
        } else if memory.save_ends_at.is_none() && sealed.next().is_some() {
            let is_slow = master.system_disk_slowdowns > 0;
            let duration = self.random_duration(if is_slow {
                probabilities::SLOW_STATE_WRITE_TIME
            } else {
                probabilities::STATE_WRITE_TIME
            });
            self.nodes[node].memory.save_ends_at = Some(self.start_timer(node, duration));
        }
    }

    /// Seals `session` on a master, and returns its tail. `None` means that this master has none.
    pub(super) fn find_tail(
        &mut self,
        node: usize,
        session: SessionId,
    ) -> Option<Vec<ChangelogLine>> {
        let master = &mut self.nodes[node];
        let mut tails = master.memory.sent_tail.iter_mut().chain(&mut master.memory.received_tail);
        if let Some(tail) = tails.find(|tail| tail.session == session) {
            if !self.memory_commit.has_mutant(DesignMutant::ReadsWithoutSealing) {
                tail.seal();
            }
            return Some(tail.changes.clone());
        }

        let saved = master.system_disk.tails.iter().find(|tail| tail.session == session);
        saved.map(|tail| tail.changes.clone())
    }
}
