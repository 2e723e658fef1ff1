//! The process that opens and closes a session on the active master. The entry point is
//! [`Simulation::start_session_process`].

use failover_core::Millis;

use super::tails::{MemoryTail, SessionPhase};
use super::volume::WriteContent;
use super::{DesignMutant, SessionId, SessionMessage};
use crate::{MACHINE_NAMES, Simulation, log_timeline};

const OPEN_TIMEOUT_MS: Millis = 3_000;
const MIN_RETRY_MS: Millis = 1_000;
/// The longest pause between two sessions. A session that lasts longer resets the backoff.
const MAX_RETRY_MS: Millis = 30_000;

/// What the process of a session is doing.
#[derive(Clone, Copy, Default, PartialEq, Eq, Debug)]
pub enum SessionStage {
    /// There is no process.
    #[default]
    Idle,
    /// It waits until this uptime for the standby to accept the session.
    Requesting(SessionId, Millis),
    /// It writes the marker.
    Marking(SessionId),
    Flushing,
    /// It flushes the sealed tail, and then removes the marker.
    Closing,
}

/// The process of a session, and the backoff between two of them. All times are uptimes.
#[derive(Default)]
pub struct SessionRunner {
    pub stage: SessionStage,
    /// Whether a session of the current mount still has to be closed.
    has_open_session: bool,
    started_at: Millis,
    retry_interval: Millis,
    next_attempt_at: Millis,
}

impl SessionRunner {
    pub fn is_closing(&self) -> bool {
        self.stage == SessionStage::Closing
    }

    /// Ends the process because its mount is gone. No later one closes that session.
    pub fn abandon_session(&mut self) {
        self.stage = SessionStage::Idle;
        self.has_open_session = false;
    }

    pub fn reset_backoff(&mut self) {
        self.retry_interval = 0;
        self.next_attempt_at = 0;
    }

    /// Ends the process, and schedules the next attempt.
    fn exit(&mut self, now: Millis) {
        let is_repeated = now < self.started_at + MAX_RETRY_MS;
        let doubled = if is_repeated { 2 * self.retry_interval } else { 0 };

        self.retry_interval = doubled.clamp(MIN_RETRY_MS, MAX_RETRY_MS);
        self.next_attempt_at = now + self.retry_interval;
        self.stage = SessionStage::Idle;
    }
}

impl Simulation {
    /// Starts a process that closes the session which an interrupted one has left, or else that
    /// opens a new session if the HA agent allows that.
    pub(super) fn start_session_process(&mut self, node: usize) {
        let now = self.uptime(node);
        let master = &mut self.nodes[node];
        let runner = &mut master.memory.runner;
        let is_due = runner.stage == SessionStage::Idle && now >= runner.next_attempt_at;
        if !is_due || !master.master_listening {
            return;
        }

        runner.started_at = now;
        if runner.has_open_session {
            runner.stage = SessionStage::Closing;
            self.seal_sent_tail(node);
        } else if now < master.memory.may_send_until {
            self.memory_commit.last_session += 1;
            let session = self.memory_commit.last_session;
            runner.stage = SessionStage::Requesting(session, now + OPEN_TIMEOUT_MS);
            self.send_session_message(node, session, SessionMessage::Open);
        }
    }

    /// Begins the session that the standby has accepted, unless the request has timed out.
    pub(super) fn on_open_answered(&mut self, node: usize, session: SessionId, is_accepted: bool) {
        let now = self.uptime(node);
        let memory = &mut self.nodes[node].memory;
        if !matches!(memory.runner.stage, SessionStage::Requesting(id, _) if id == session) {
            return;
        }
        if !is_accepted {
            return memory.runner.exit(now);
        }

        let phase = if self.memory_commit.has_mutant(DesignMutant::JoinsBeforeMarker) {
            SessionPhase::Running
        } else {
            SessionPhase::Preparing
        };
        let end = memory.sent_tail.as_ref().map_or(0, |tail| tail.end);
        memory.sent_tail = Some(MemoryTail { session, phase, end, changes: Vec::new() });
        memory.runner.has_open_session = true;
        memory.runner.stage = SessionStage::Marking(session);
    }

    /// Lets the process of a session take its next step, if it can.
    pub(super) fn advance_session(&mut self, node: usize) {
        let now = self.uptime(node);
        if self.nodes[node].memory.runner.stage == SessionStage::Flushing && !self.is_sending(node)
        {
            self.seal_sent_tail(node);
            self.nodes[node].memory.runner.stage = SessionStage::Closing;
        }

        let master = &mut self.nodes[node];
        let may_close = master.memory.volume.is_flushed()
            || self.memory_commit.has_mutant(DesignMutant::ClosesBeforeFlush);
        match master.memory.runner.stage {
            SessionStage::Requesting(_, deadline) if now >= deadline || !master.master_running => {
                master.memory.runner.exit(now)
            }
            SessionStage::Marking(session) => {
                self.try_start_volume_write(node, WriteContent::Marker(Some(session)))
            }
            SessionStage::Closing if may_close => {
                self.try_start_volume_write(node, WriteContent::Marker(None))
            }
            _ => {}
        }
    }

    /// Lets mfsmaster join the session that the volume now names, or ends the process that has
    /// closed one.
    pub(super) fn on_marker_written(&mut self, node: usize, marker: Option<SessionId>) {
        let now = self.uptime(node);
        let memory = &mut self.nodes[node].memory;
        let Some(tail) = &mut memory.sent_tail else { return };
        let session = tail.session;

        match (memory.runner.stage, marker) {
            (SessionStage::Marking(_), Some(named)) if named == session => {
                if tail.phase == SessionPhase::Preparing {
                    tail.phase = SessionPhase::Running;
                }
                memory.runner.stage = SessionStage::Flushing;
                log_timeline!(self, MACHINE_NAMES[node], "has opened session {session}");
            }
            (SessionStage::Closing, None) => {
                tail.phase = SessionPhase::Stored;
                memory.runner.has_open_session = false;
                memory.runner.exit(now);
                log_timeline!(self, MACHINE_NAMES[node], "has closed session {session}");
            }
            _ => {}
        }
    }
}
