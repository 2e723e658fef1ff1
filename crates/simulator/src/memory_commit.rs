//! Memory commit, with which mfsmaster acknowledges a record as soon as the standby has it in
//! memory. `docs/develop/memory-commit.md` describes the design. Start with
//! [`Simulation::advance_memory_commit`].
//!
//! This file has the state and the events. Each module models one part of the node program, and
//! leaves the decisions to the failover core.

mod checks;
mod combinations;
mod monitor;
mod mutants;
mod receiver;
mod recovery;
mod sender;
mod session;
mod tails;
mod volume;

use failover_core::{MemoryCommitRole, Millis, TailBatch, TailChoice};

pub use combinations::MemoryRisk;
pub use mutants::DesignMutant;
pub use tails::SavedTail;
use tails::{ChangelogLine, MemoryTail};

use crate::combinations::FaultCombination;
use crate::random::SeededRng;
use crate::{MasterEvent, SessionId, Simulation, probabilities};

/// How long TCP waits before it sends a message again.
const RETRANSMIT_INTERVAL_MS: Millis = 200;
/// How long a message is sent again while the link is cut.
const MESSAGE_LIFETIME_MS: Millis = 4_000;

/// Whether a cluster has `ha.durability: memory`, how it behaves, and what has become of its tails.
#[derive(Default)]
pub struct MemoryCommitModel {
    pub is_enabled: bool,
    /// The range of the time that the disks take for a background flush.
    pub flush_time: (Millis, Millis),
    /// Whether an operator gives up the tail as soon as a start has been refused for it.
    pub gives_up_tails: bool,
    /// Whether a batch sometimes claims a later position, so that the standby sees a gap. A sound
    /// mfsmaster never sends one.
    pub skips_positions: bool,
    /// The deliberate mistakes in the design.
    pub mutants: Vec<DesignMutant>,
    /// The result of each search for a tail, with the number of records that it has appended.
    pub recoveries: Vec<(TailChoice, usize)>,
    last_session: SessionId,
    risks: checks::RecordsAtRisk,
}

impl MemoryCommitModel {
    /// Returns a generator of its own, so that memory commit changes no other cluster's run.
    fn generator_for(seed: u64) -> SeededRng {
        SeededRng(seed.rotate_left(32) ^ u64::from_be_bytes(*b"memory  "))
    }

    /// Returns whether the cluster of `seed` uses memory commit.
    pub fn is_drawn_for(seed: u64) -> bool {
        Self::generator_for(!seed).one_in(probabilities::MEMORY_COMMIT_ONE_IN)
    }

    /// Draws the disks and the operator of a cluster with memory commit, and any prepared
    /// combination that replaces its random faults.
    pub fn draw(seed: u64) -> (Self, Option<FaultCombination>) {
        let mut random = Self::generator_for(seed);
        let model = Self {
            is_enabled: true,
            flush_time: random.pick_weighted(probabilities::BACKGROUND_FLUSH_TIME_WEIGHTS),
            gives_up_tails: random.one_in(probabilities::TAIL_GIVEN_UP_ONE_IN),
            skips_positions: random.one_in(probabilities::SKIPPING_SENDER_ONE_IN),
            ..Self::default()
        };

        let is_prepared = random.one_in(probabilities::MEMORY_COMBINATION_ONE_IN);
        (model, is_prepared.then(|| random.pick(&MemoryRisk::ALL).faults()))
    }

    fn has_mutant(&self, mutant: DesignMutant) -> bool {
        self.mutants.contains(&mutant)
    }
}

/// The state of memory commit on one master. None of it survives a reboot.
#[derive(Default)]
pub struct MemoryCommitNode {
    /// The role that the core last allowed. The outer `None` means that this HA agent has not asked
    /// yet.
    decision: Option<Option<MemoryCommitRole>>,
    /// The uptime until which this master may send, or confirm.
    may_send_until: Millis,
    may_confirm_until: Millis,
    /// Whether this HA agent has been told that the machine is shutting down.
    is_shutting_down: bool,

    sent_tail: Option<MemoryTail>,
    received_tail: Option<MemoryTail>,
    /// The uptime at which the system disk completes the current save of the tails.
    save_ends_at: Option<Millis>,

    volume: volume::MountedVolume,
    runner: session::SessionRunner,
    uncommitted: Option<sender::UncommittedRecord>,
    recovery: Option<recovery::RecoveryStage>,
    /// The session whose tail an operator has given up.
    given_up: Option<SessionId>,
}

/// What the masters tell each other about a session.
#[derive(Clone, Copy, Debug)]
pub enum SessionMessage {
    Open,
    OpenAnswered { is_accepted: bool },
    Batch(TailBatch, ChangelogLine),
    Confirmed { record: u32 },
    Disconnected,
}

/// An event of memory commit on one master.
#[derive(Clone, Copy, Debug)]
pub enum MemoryCommitEvent {
    /// A timer expires.
    Wakeup,
    /// A message of the peer arrives, if the link works.
    Message {
        session: SessionId,
        message: SessionMessage,
        sent_at: Millis,
    },
    /// The peer's write with this number arrives over this DRBD connection.
    WriteArrives {
        connection: u64,
        number: u64,
    },
    WriteAcknowledged {
        connection: u64,
        number: u64,
    },
}

impl Simulation {
    /// Lets every part of memory commit on a master do what has become due.
    pub fn advance_memory_commit(&mut self, node: usize) {
        let master = &self.nodes[node];
        if !self.memory_commit.is_enabled || !master.powered_on || master.suspended {
            return;
        }

        self.advance_volume_write(node);
        self.advance_sender(node);
        self.advance_session(node);
        self.advance_recovery(node);
        self.start_due_flush(node);
        self.end_expired_reception(node);
        self.save_sealed_tails(node);
    }

    /// Calls the handler of `event`, and then does what that has made due.
    pub fn dispatch_memory_commit_event(&mut self, node: usize, event: MemoryCommitEvent) {
        match event {
            MemoryCommitEvent::Wakeup => {}
            MemoryCommitEvent::Message { session, message, sent_at } => {
                if self.can_reach(1 - node, node) {
                    self.handle_session_message(node, session, message);
                } else if self.now < sent_at + MESSAGE_LIFETIME_MS {
                    self.schedule_memory_commit_event(node, RETRANSMIT_INTERVAL_MS, event);
                }
            }
            MemoryCommitEvent::WriteArrives { connection, number } => {
                self.receive_volume_write(node, connection, number)
            }
            MemoryCommitEvent::WriteAcknowledged { connection, number } => {
                self.on_volume_write_acknowledged(node, connection, number)
            }
        }
        self.advance_memory_commit(node);
    }

    fn handle_session_message(&mut self, node: usize, session: SessionId, message: SessionMessage) {
        match message {
            SessionMessage::Open => self.answer_open_request(node, session),
            SessionMessage::OpenAnswered { is_accepted } => {
                self.on_open_answered(node, session, is_accepted)
            }
            SessionMessage::Batch(batch, change) => {
                self.receive_batch(node, session, batch, change)
            }
            SessionMessage::Confirmed { record } => self.on_confirmed(node, session, record),
            SessionMessage::Disconnected => self.on_sender_disconnected(node, session),
        }
    }

    /// Sends a message from the master `node` to its peer.
    fn send_session_message(&mut self, node: usize, session: SessionId, message: SessionMessage) {
        let latency = self.random_latency();
        let event = MemoryCommitEvent::Message { session, message, sent_at: self.now };
        self.schedule_memory_commit_event(1 - node, latency, event);
    }

    fn schedule_memory_commit_event(
        &mut self,
        node: usize,
        delay: Millis,
        event: MemoryCommitEvent,
    ) {
        self.schedule_on_master(node, delay, MasterEvent::MemoryCommit(event));
    }

    /// Starts a timer on a master, and returns the uptime at which it expires.
    fn start_timer(&mut self, node: usize, delay: Millis) -> Millis {
        self.schedule_memory_commit_event(node, delay, MemoryCommitEvent::Wakeup);
        self.uptime(node) + delay
    }
}
