//! Calls all monitors of the HA agent, each second and after each event of the core. The main type
//! is [`AgentMonitors`].

use failover_core::{CoreAction, CoreEvent, FailoverCore, Millis, WitnessSet, WitnessVerb};

use super::drbd_resource::DrbdResourceMonitor;
use super::election::ElectionMonitor;
use super::group_commit::GroupCommitMonitor;
use super::memory_commit::MemoryCommitMonitor;
use super::readiness::ReadinessMonitor;
use super::rewind_marker::RewindMarkerMonitor;
use super::transitions::{
    self, MasterFailureReporter, ReplicationReporter, RoleChangeReporter, StateFileErrorReporter,
};
use super::vip_command::VipCommandMonitor;
use super::vote_counts::{self, VoteCount, VoteCounter};
use crate::data::corruption::CorruptionWatch;
use crate::data::space::SpaceMonitor;
use crate::data::start::trial::ConfigTrialScheduler;
use crate::host::machine::LocalMachine;
use crate::state::tick::TickContext;
use crate::vip::connections::ConnectionTracker;
use crate::vip::neighbours::ArpAnnouncer;

/// The state of all monitors that run in addition to the failover core.
#[derive(Default)]
pub struct AgentMonitors {
    replication: ReplicationReporter,
    role_changes: RoleChangeReporter,
    master: MasterFailureReporter,
    vote_counter: VoteCounter,
    election: ElectionMonitor,
    neighbours: ArpAnnouncer,
    vip_command: VipCommandMonitor,
    connections: ConnectionTracker,
    resource: DrbdResourceMonitor,
    space: SpaceMonitor,
    corruption: CorruptionWatch,
    readiness: ReadinessMonitor,
    trial: ConfigTrialScheduler,
    group_commit: GroupCommitMonitor,
    pub memory_commit: MemoryCommitMonitor,
    state_files: StateFileErrorReporter,
    rewind: RewindMarkerMonitor,
}

impl AgentMonitors {
    /// Runs the periodic monitors. Called once a second.
    pub fn on_tick(&mut self, tick: &TickContext, core: &FailoverCore, machine: &LocalMachine) {
        self.election.on_tick(tick, core.is_paused(), |address| machine.has_address(address));
        self.neighbours.on_tick(tick);
        self.vip_command.advance(tick);
        self.connections.on_tick(tick);
        if !core.runtime().is_demotion_forced {
            self.resource.on_tick(tick, core.is_paused());
            self.space.on_tick(tick);
            self.corruption.on_tick(tick);
        }
        self.readiness.on_tick(tick);
        self.trial.on_tick(tick);
        self.group_commit.on_tick(tick, machine.observed_master_pid());
        self.memory_commit.on_tick(tick, machine.observed_master_pid());
        self.state_files.on_tick(tick);
        self.rewind.on_tick(tick);
        transitions::report_end_of_refusals(tick);
    }

    /// Starts the operator's command for the virtual IP if it is due, and raises alerts for changes
    /// of the replication, of the node's role and of mfsmaster. Called after the core has handled
    /// an event.
    pub fn after_core_event(
        &mut self,
        tick: &TickContext,
        core: &FailoverCore,
        witnesses: WitnessSet,
        master_unanswered_for: Millis,
    ) {
        self.vip_command.advance(tick);
        self.replication.report_changes(tick, witnesses.members() != 0);
        self.role_changes.report_changes(tick, core.is_paused());
        self.master.report_changes(tick, core.runtime().master_restarted_at, master_unanswered_for);
    }

    /// Counts a witness's reply before the core handles it, and raises an alert if the replies to
    /// an in-sync report show that the quorum is lost or back. A fence request discards the count
    /// of the last claim.
    ///
    /// Returns the verb and the count of the query once all witnesses have replied, and `None` for
    /// any other event.
    pub fn count_reply_and_alert(
        &mut self,
        tick: &TickContext,
        event: CoreEvent,
        witnesses: WitnessSet,
    ) -> Option<(WitnessVerb, VoteCount)> {
        if event == CoreEvent::FenceRequested {
            self.vote_counter.clear_last_claim();
        }

        let CoreEvent::WitnessReplied { query_id, witness, reply } = event else { return None };
        let (verb, count) = self.vote_counter.record_reply(
            query_id,
            witness,
            reply,
            witnesses,
            tick.observation.is_primary(),
        )?;

        if verb == WitnessVerb::ReportInSync {
            vote_counts::report_witness_quorum(tick, &count);
        }
        Some((verb, count))
    }

    /// Returns the replies to the last claim so far, counted for a node that is not Primary.
    pub fn last_claim_count(&self, witnesses: WitnessSet) -> Option<VoteCount> {
        self.vote_counter.last_claim_count(witnesses, false)
    }

    /// Registers a query that the core has started, or raises the alert for its answer to a fence
    /// request or a change of health.
    pub fn on_core_action(
        &mut self,
        tick: &TickContext,
        action: CoreAction,
        witnesses: WitnessSet,
    ) {
        match action {
            CoreAction::QueryWitness { query_id, verb, .. } => {
                self.vote_counter.register_query(query_id, verb)
            }
            CoreAction::AnswerFence(may_continue) => {
                let count = if tick.observation.is_connected() {
                    None
                } else {
                    self.vote_counter.last_claim_count(witnesses, tick.observation.is_primary())
                };
                transitions::report_fence_result(tick, may_continue, count.as_ref());
            }
            CoreAction::SetHealthy(_) => transitions::report_health_change(tick),
            _ => {}
        }
    }
}
