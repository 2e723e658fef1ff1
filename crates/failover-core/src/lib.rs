#![doc = include_str!("../README.md")]
#![no_std]
#![forbid(unsafe_code)]
#![deny(
    clippy::indexing_slicing,
    clippy::unwrap_used,
    clippy::expect_used,
    clippy::panic,
    clippy::unreachable
)]

extern crate alloc;

mod applied_changes;
mod checkpoint;
mod events;
mod fault;
mod fence;
mod health;
mod masks;
mod memory_commit;
mod messages;
mod observation;
mod operator;
mod peer;
mod reconcile;
mod rollback;
mod state;
mod timeouts;
mod votes;
mod witness;
mod witness_memory;
mod witness_set;

use alloc::vec::Vec;

use timeouts::{STALL_THRESHOLD_MS, VIP_WITHDRAWAL_DELAY_MS};

pub use applied_changes::{AppliedChanges, HistoryMismatch};
pub use checkpoint::{Checkpoint, DiskPosition, MasterReport};
pub use events::{FaultCause, ForcedDemotionCause, HealthProblem, RefusalReason, StatusEvent};
pub use fault::FaultCategory;
pub use masks::ObservationMasks;
pub use memory_commit::{
    MemoryCommitObstacle, MemoryCommitRole, TailBatch, TailChoice, TailSearch, TailWindow,
    choose_tail, first_missing_change,
};
pub use messages::{
    CoreAction, CoreEvent, FailoverStep, Notification, OperatorCommand, PeerReply, RequestContext,
    RequestedRole, WitnessReply, WitnessVerb,
};
pub use observation::{
    DrbdDiskState, DrbdLinkState, DrbdRole, Millis, NodeObservation, StandAloneCause,
};
pub use peer::LocalDataState;
pub use rollback::RollbackCheck;
pub use state::{PersistentState, RuntimeState, SharedState};
pub use timeouts::{DEFAULT_ADVERT_INTERVAL_MS, FailoverTimeouts};
pub use witness::{VoteRequest, WitnessDecision, WitnessRecord, WitnessVerdict, decide_vote};
pub use witness_set::{VoteTally, VoteToken, WitnessMask, WitnessSet};

/// The state machine that decides whether this master serves. It does no I/O and reads no clock.
/// The entry point is [`Self::handle_event`]. Its caller can read the state, but changes it only
/// through events, and by loading the state files with [`Self::load_shared_state`].
#[derive(Clone, Default)]
pub struct FailoverCore {
    persistent: PersistentState,
    runtime: RuntimeState,
    timeouts: FailoverTimeouts,
    /// See [`Self::is_externally_controlled`].
    externally_controlled: bool,
    /// A state file cannot be read, so the state may lack a reason not to serve. A standby is then
    /// unhealthy, and claims no votes.
    state_unreadable: bool,
    /// The checkpoint could not be read when the HA agent started, so the disk is compared only
    /// with those that others know.
    checkpoint_unreadable: bool,
    witnesses: WitnessSet,
    // The inputs and outputs of the current call.
    now: Millis,
    observed: NodeObservation,
    pending_actions: Vec<CoreAction>,
    // The peer and the witnesses.
    peer: peer::PeerTracker,
    votes: votes::VoteTracker,
    pending_fence: Option<fence::PendingFence>,
    /// Until when a standby refuses fence requests without querying the witnesses again.
    fence_refused_until: Millis,
    witness_memory: witness_memory::WitnessMemory,
    checkpoints: rollback::CheckpointTracker,
    // Promotion, demotion and health.
    job: Option<reconcile::RoleJob>,
    lost_election: reconcile::LostElection,
    role_requested_at: Millis,
    promotion_started_at: Millis,
    /// Whether the witnesses have been consulted for the current promotion, and it may proceed.
    promotion_authorised: bool,
    /// Whether a hold was in force at the last tick.
    was_on_hold: bool,
    /// Whether mfsmaster was running at the last tick.
    master_was_running: bool,
    /// The number of consecutive ticks with a health problem.
    failed_checks: u32,
    /// The number of consecutive ticks without a health problem.
    passed_checks: u32,
    /// The number of consecutive ticks during which DRBD was connected.
    connected_checks: u32,
    /// Whether this node lost its quorum as the standby, and has yet to let its peer recover first.
    has_standby_lost_quorum: bool,
    /// Whether this standby has seen its peer serve during the current hold, and not lost it since.
    had_active_peer_in_hold: bool,
    /// Since when keepalived has taken no part in elections although this standby is healthy.
    keepalived_stuck_since: Option<Millis>,
    next_keepalived_restart_at: Millis,
}

impl FailoverCore {
    /// Creates a core from its saved state. `node_id` and `start_count` make its vote tokens
    /// unique: `node_id` differs between the masters, and `start_count` grows with each start of
    /// the HA agent, at least within one boot.
    pub fn new(
        node_id: u8,
        start_count: u32,
        witnesses: WitnessSet,
        persistent: PersistentState,
        runtime: RuntimeState,
    ) -> FailoverCore {
        FailoverCore {
            persistent,
            runtime,
            witnesses,
            votes: votes::VoteTracker::new(node_id, start_count),
            ..FailoverCore::default()
        }
    }

    /// Replaces the default timeouts of a new core.
    #[must_use]
    pub fn with_timeouts(self, timeouts: FailoverTimeouts) -> Self {
        Self { timeouts, ..self }
    }

    /// Sets the time and the observation to which queries such as [`Self::health_problem`],
    /// [`Self::is_serving`] and [`Self::has_right_to_serve`] refer. Decides nothing.
    pub fn set_observation(&mut self, now: Millis, observed: &NodeObservation) {
        self.now = now;
        self.observed = *observed;
    }

    /// Processes one event, given the current uptime and observation of the node, and appends the
    /// resulting actions to `actions`.
    pub fn handle_event(
        &mut self,
        now: Millis,
        observed: &NodeObservation,
        event: CoreEvent,
        actions: &mut Vec<CoreAction>,
    ) {
        let stalled_for = now.saturating_sub(self.now + STALL_THRESHOLD_MS);
        self.extend_fence_deadline(stalled_for);
        self.set_observation(now, observed);

        self.track_time_in_sync(stalled_for);
        let is_first_event = self.initialise_checkpoints();
        if is_first_event {
            // A slow witness may still be writing a claim of the previous process.
            self.votes.last_claim_at = now;
        }

        if observed.has_attached_disk() {
            self.checkpoints.unattached_position = None;
        }
        self.track_newest_without_votes();
        self.expire_forced_votes();

        match event {
            CoreEvent::Tick | CoreEvent::DrbdChanged if self.runtime.is_demotion_forced => {
                self.advance_forced_demotion()
            }
            CoreEvent::Tick => self.on_tick(),
            CoreEvent::DrbdChanged if observed.role != DrbdRole::Unknown => {
                self.monitor_peer_and_take_drbd_down_if_unsafe()
            }
            CoreEvent::DrbdChanged => {}
            CoreEvent::Wakeup => self.on_wakeup(),
            CoreEvent::Notified(notification) => self.on_notification(notification),
            CoreEvent::RoleRequested(role) => self.on_role_requested(role),
            CoreEvent::FenceRequested => self.on_fence_requested(),
            CoreEvent::WitnessReplied { query_id, witness, reply } => {
                self.on_witness_reply(query_id, witness, reply)
            }
            CoreEvent::PeerReplied(reply) => self.on_peer_reply(reply),
            CoreEvent::DiskPositionRead(position) => self.on_disk_position_read(position),
            CoreEvent::StandAloneCauseRead(cause) => self.on_standalone_cause_read(cause),
            CoreEvent::StepFinished { step, succeeded } => self.on_step_finished(step, succeeded),
            CoreEvent::Operator(command) => self.on_operator_command(command),
        }

        self.add_revisions_to_pending_write();
        actions.append(&mut self.pending_actions);
    }

    /// Runs all periodic checks: of the checkpoint, the peer, a pending fence request, mfsmaster,
    /// the virtual IP, the role, the node's health and keepalived.
    fn on_tick(&mut self) {
        self.expire_yield();
        self.publish_serving();

        // This comes before the checks of the peer, some of which query the witnesses at every tick
        // and would never let it have its turn.
        self.advance_checkpoint();
        self.take_drbd_down_if_rolled_back();

        if self.observed.role == DrbdRole::Unknown {
            self.peer.was_drbd_down = true;
            self.bring_drbd_up();
        } else {
            self.monitor_peer_and_take_drbd_down_if_unsafe();
        }

        self.advance_fence();
        if self.runtime.is_demotion_forced {
            return;
        }
        self.save_witness_revisions();

        self.recover_failed_master();
        self.correct_vip_placement();
        self.reconcile_after_hold();
        self.on_wakeup();

        self.update_health();
        self.restart_keepalived_if_stuck();
    }

    /// Continues a waiting promotion, aborts an unwanted start of mfsmaster, and reconciles the
    /// node if it lacks its requested role.
    fn on_wakeup(&mut self) {
        self.advance_promotion();
        self.abort_unwanted_start();
        // A pause may have kept an undecided standby from settling on its role.
        if !self.has_requested_role() || self.runtime.requested_role == RequestedRole::Undecided {
            self.reconcile();
        }
    }

    /// Updates the state with a fact that no observation shows, and reacts to an unexpected exit of
    /// mfsmaster.
    fn on_notification(&mut self, notification: Notification) {
        match notification {
            Notification::MasterExited => {
                // A tick may have seen the exit first. If that set a fault, the exit is not handled
                // again.
                self.master_was_running |= !self.has_active_fault();
                self.recover_failed_master();
            }
            Notification::MasterStopped => self.master_was_running = false,
            Notification::PeerSavingMetadata => self.extend_wait_for_peer(),
            Notification::SelfFenceSkipped => self.abandon_demotion(),
            Notification::CheckpointSaved(sequence) => self.on_checkpoint_saved(sequence),
            Notification::ShuttingDown => self.begin_final_checkpoint(),
            Notification::CopiesDiffer { is_peer_trusted } => {
                self.on_copies_differ(is_peer_trusted)
            }
        }
    }

    /// Corrects the placement of the virtual IP, which somebody may have removed from the active
    /// master or added to the standby. Also removes it from a node that has lost its peer and has
    /// no right to serve.
    fn correct_vip_placement(&mut self) {
        // This node is cut off from its peer and the witnesses. When the network returns, clients
        // must not find two masters with the virtual IP.
        let is_withdrawal_due = |lost_at| self.now >= lost_at + VIP_WITHDRAWAL_DELAY_MS;
        let lacks_quorum = !self.has_right_to_serve() || self.is_waiting_for_quorum();
        let is_cut_off = lacks_quorum && self.runtime.peer_lost_at.is_some_and(is_withdrawal_due);
        if is_cut_off && self.observed.has_vip {
            return self.emit(CoreAction::RunStep(FailoverStep::RemoveVip));
        }
        if self.is_paused() {
            return;
        }

        match self.observed.role {
            DrbdRole::Primary if self.should_have_vip() && !self.observed.has_vip => {
                self.emit(CoreAction::RunStep(FailoverStep::AddVip))
            }
            // A node with the volume mounted is Primary, even if DRBD's state could not be read.
            DrbdRole::Unknown if self.observed.mounted => {}
            DrbdRole::Secondary | DrbdRole::Unknown if self.observed.has_vip => {
                self.emit(CoreAction::RunStep(FailoverStep::RemoveVip))
            }
            _ => {}
        }
    }

    /// Returns whether this Primary serves, or would serve if it had the virtual IP.
    pub fn should_have_vip(&self) -> bool {
        let is_idle = self.job.is_none() && self.pending_fence.is_none();

        is_idle
            && !self.runtime.is_demotion_forced
            && (self.is_elected() || self.is_in_reelection_grace())
            && self.observed.is_primary()
            && self.observed.master_listening
            && self.has_right_to_serve()
            && self.is_data_known_newest()
    }

    /// Returns whether keepalived has elected this node.
    fn is_elected(&self) -> bool {
        self.runtime.requested_role == RequestedRole::Master
    }

    fn has_witnesses(&self) -> bool {
        self.witnesses.members() != 0
    }

    fn holds_votes(&self) -> bool {
        self.persistent.held_votes.is_some()
    }

    /// Returns whether the DRBD disk is known to be rolled back, and has not been repaired.
    fn is_disk_rolled_back(&self) -> bool {
        self.persistent.rolled_back_offset.is_some()
    }

    /// Queues an action for the caller of [`Self::handle_event`].
    fn emit(&mut self, action: CoreAction) {
        self.pending_actions.push(action);
    }
}
