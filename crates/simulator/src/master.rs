//! One simulated master: what its failover core observes, and how the core's actions take effect. The entry point is
//! [`Simulation::send_to_core`].

use failover_core::{
    CoreAction, CoreEvent, DrbdDiskState, DrbdLinkState, DrbdRole, FailoverCore, FailoverStep, LocalDataState, Millis, NodeObservation,
    PersistentState, RequestedRole, RuntimeState, WitnessReply, WitnessSet,
};

use crate::action_checks::ActionHistory;
use crate::drbd::SimulatedDisk;
use crate::keepalived::VrrpState;
use crate::legacy;
use crate::liveness_checks::LivenessTimers;
use crate::probabilities;
use crate::rate_checks::ActionRates;
use crate::violations::ViolationKind;
use crate::{MACHINE_NAMES, MasterEvent, SimulatedWitnessRequest, Simulation, SimulationEvent, log_timeline};

/// A client's write that has not been acknowledged yet.
pub struct PendingWrite {
    pub record: u32,
    pub written_locally: bool,
    pub acknowledged_by_peer: bool,
}

/// The complete state of one master: the machine, the HA agent, DRBD, mfsmaster and keepalived.
#[derive(Default)]
pub struct SimulatedMaster {
    pub powered_on: bool,
    pub booted_at: Millis,
    pub boot_count: u32,
    /// Whether the whole machine is suspended. Its events wait in `deferred_events` meanwhile.
    pub suspended: bool,
    pub deferred_events: Vec<MasterEvent>,

    pub core: FailoverCore,
    pub history: ActionHistory,
    pub rates: ActionRates,
    pub liveness_timers: LivenessTimers,
    pub last_tick_at: Millis,
    /// How often the HA agent has started.
    agent_start_count: u32,
    pub agent_running: bool,
    unread_role_request: Option<RequestedRole>,
    /// The core's persistent state as the system disk has it.
    saved_state: PersistentState,
    /// The copy of both disks to which a rollback returns.
    snapshot: Option<(SimulatedDisk, PersistentState)>,

    // DRBD.
    pub backing_disk: SimulatedDisk,
    pub drbd_up: bool,
    /// Whether an operator has taken DRBD down or disconnected it.
    pub taken_down: bool,
    pub role: DrbdRole,
    pub link: DrbdLinkState,
    pub disk: DrbdDiskState,
    pub peer_role: DrbdRole,
    pub peer_disk: DrbdDiskState,
    /// Identifies the DRBD connection. Both ends have the same number, and 0 means disconnected.
    pub session: u64,
    pub peer_last_heard_at: Millis,
    /// Whether DRBD holds back all writes.
    pub io_frozen: bool,
    /// How many DRBD connections there have been in this boot.
    pub connection_count: u32,
    /// The number of connections at the time of the last fence request.
    pub connection_count_at_fence: u32,
    /// Whether DRBD is waiting for the answer to a fence request.
    pub fence_pending: bool,
    /// Whether `drbdadm primary` is waiting for that answer too.
    pub promoting: bool,
    pub drbd_polling: bool,
    /// How often the HA agent has made DRBD reconnect since it saw DRBD waiting for the peer. `None` if it has not seen that.
    pub reconnect_attempts: Option<u32>,
    /// Whether the backing disk has stopped answering.
    pub disk_hangs: bool,

    // mfsmaster and its volume.
    pub has_vip: bool,
    pub mounted: bool,
    pub writable: bool,
    pub master_running: bool,
    pub master_listening: bool,
    pub hangs_since: Option<Millis>,
    pub master_sleeps: bool,
    /// How many faults currently keep mfsmaster from starting.
    pub start_blockers: u8,
    pub extra_start_time: Millis,
    pub pending_write: Option<PendingWrite>,
    /// How many acknowledged records its data lacked when mfsmaster loaded them. Cleared when the first client is served.
    pub missing_at_load: Option<u32>,
    /// Counts the steps that were started, because only the newest one takes effect.
    step_generation: u32,

    // keepalived.
    pub vrrp: VrrpState,
    pub vrrp_timer_at: Millis,
    /// When the queued event of the VRRP timer is due, which may be before the timer expires.
    pub vrrp_event_at: Option<Millis>,
    pub vrrp_timer_generation: u32,
    /// When keepalived's last notification reaches the core.
    pub last_notification_at: Millis,
    pub keepalived_stuck: bool,
    pub healthy: bool,
    pub serving: bool,
}

impl SimulatedMaster {
    /// Returns the epoch in the snapshot of this master's disk, or 0 without a snapshot.
    fn snapshot_epoch(&self) -> u64 {
        self.snapshot.as_ref().map_or(0, |(disk, _)| disk.epoch)
    }
    /// Creates a master that is powered off and has a blank disk.
    pub fn new(node: usize, witness_set: WitnessSet) -> SimulatedMaster {
        let core = FailoverCore::new(node as u8, 0, witness_set, PersistentState::default(), RuntimeState::default());
        SimulatedMaster { core, backing_disk: SimulatedDisk::blank(), ..SimulatedMaster::default() }
    }
}

impl Simulation {
    /// Returns a master's uptime.
    pub fn uptime(&self, node: usize) -> Millis {
        self.now.saturating_sub(self.nodes[node].booted_at)
    }
    /// Passes an event to a master's failover core, and checks and executes the resulting actions. While the HA agent is down the event is
    /// lost, except for keepalived's latest request.
    pub fn send_to_core(&mut self, node: usize, event: CoreEvent) {
        if !self.nodes[node].agent_running {
            // keepalived's latest request is read when the agent starts.
            if let CoreEvent::RoleRequested(requested_role) = event {
                self.nodes[node].unread_role_request = Some(requested_role);
            }
            return;
        }
        if self.legacy_master == Some(node) {
            legacy::strip_to_legacy_state(&mut self.nodes[node].core);
        }
        let (now, call) = (self.uptime(node), self.record_core_call(node, event));
        let observed = call.observed;
        self.nodes[node].rates.note_event(&event);
        if matches!(event, CoreEvent::Tick | CoreEvent::DrbdChanged)
            && observed.role != DrbdRole::Unknown
            && observed.link != DrbdLinkState::StandAlone
        {
            let attempts = &mut self.nodes[node].reconnect_attempts;
            *attempts = (observed.link == DrbdLinkState::Connecting).then(|| attempts.unwrap_or(0));
        }
        let mut actions = Vec::new();
        self.nodes[node].core.handle_event(now, &observed, event, &mut actions);
        for action in &actions {
            self.check_action(node, &call, action);
            self.execute_action(node, *action);
            if !self.nodes[node].powered_on {
                return;
            }
        }
        self.check_required_actions(node, &call, &actions);
    }

    /// Returns what the HA agent would observe on a master now.
    pub fn observe(&self, node: usize) -> NodeObservation {
        let master = &self.nodes[node];
        NodeObservation {
            role: if master.drbd_up { master.role } else { DrbdRole::Unknown },
            peer_role: master.peer_role,
            link: master.link,
            disk: master.disk,
            peer_disk: master.peer_disk,
            has_vip: master.has_vip,
            mounted: master.mounted,
            writable: master.writable,
            master_running: master.master_running,
            master_listening: master.master_listening,
            master_unresponsive_for: master.hangs_since.map_or(0, |since| self.now - since),
            master_hung: master.master_sleeps && master.hangs_since.is_some_and(|since| self.now > since + 2_000),
        }
    }

    /// Applies one action of a master's core to the simulation.
    fn execute_action(&mut self, node: usize, action: CoreAction) {
        match action {
            CoreAction::QueryWitness { query_id, witness, verb, token, not_before, timeout } => {
                let delay = not_before.saturating_sub(self.uptime(node));
                let verb = if self.legacy_master == Some(node) { legacy::to_legacy_verb(verb) } else { verb };
                self.schedule_on_master(
                    node,
                    delay,
                    MasterEvent::ConnectToWitness(SimulatedWitnessRequest {
                        query_id,
                        witness,
                        verb,
                        token,
                        only_if_peer_lost: not_before > 0,
                        timeout,
                    }),
                );
                self.schedule_on_master(
                    node,
                    delay + timeout,
                    MasterEvent::ForCore(CoreEvent::WitnessReplied { query_id, witness, reply: WitnessReply::Silent }),
                );
            }
            CoreAction::AnswerFence(may_continue) => self.on_fence_answered(node, may_continue),
            CoreAction::RunStep(step) => self.start_step(node, step),
            CoreAction::SelfFence(cause) => {
                log_timeline!(self, MACHINE_NAMES[node], "reboots itself: {}", cause.message());
                self.expect_peer_to_serve(node, self.active_faults);
                self.power_off(node);
                let boot = self.nodes[node].boot_count;
                self.schedule_at(self.now + 1, SimulationEvent::PowerOn(node, boot));
            }
            CoreAction::SetHealthy(healthy) => {
                log_timeline!(self, MACHINE_NAMES[node], "{}", if healthy { "healthy" } else { "not healthy" });
                self.nodes[node].healthy = healthy;
                self.apply_health_check(node);
            }
            CoreAction::SetServing(serving) => self.nodes[node].serving = serving,
            CoreAction::PersistState => {
                let duration = self.random_duration(probabilities::STATE_WRITE_TIME);
                self.schedule_on_master(node, duration, MasterEvent::StatePersisted);
            }
            CoreAction::Report(event) => log_timeline!(self, MACHINE_NAMES[node], "{}", event.message()),
        }
    }
    /// Completes a write of the core's persistent state: to the system disk and, for the epoch, to the backing disk.
    pub fn on_state_persisted(&mut self, node: usize) {
        let master = &mut self.nodes[node];
        master.saved_state = master.core.persistent.clone();
        if master.disk != DrbdDiskState::Diskless {
            master.backing_disk.epoch = master.saved_state.epoch;
        }
    }

    /// Starts a step on a master. The steps of a promotion or demotion end after a simulated duration; most others take effect at once.
    fn start_step(&mut self, node: usize, step: FailoverStep) {
        match step {
            FailoverStep::ReconnectDrbd => {
                log_timeline!(self, MACHINE_NAMES[node], "DRBD tries to connect again");
                let master = &mut self.nodes[node];
                (master.link, master.reconnect_attempts) =
                    (DrbdLinkState::Connecting, master.reconnect_attempts.map(|attempts| attempts + 1));
                return self.start_drbd_polling();
            }
            FailoverStep::KillMaster => {
                log_timeline!(self, MACHINE_NAMES[node], "mfsmaster is killed");
                return self.end_mfsmaster(node);
            }
            FailoverStep::RestartKeepalived => {
                log_timeline!(self, MACHINE_NAMES[node], "keepalived is started again");
                self.nodes[node].keepalived_stuck = false;
                return self.start_keepalived(node);
            }
            FailoverStep::FullResync => return self.invalidate_disk(node),
            FailoverStep::DrbdDown => return self.stop_drbd(node),
            FailoverStep::DrbdUp => {
                let duration = self.random_duration(probabilities::DRBD_UP_TIME);
                return self.schedule_on_master(node, duration, MasterEvent::DrbdStarts);
            }
            _ => {}
        }
        // The virtual IP is added and removed concurrently with any other step.
        self.nodes[node].step_generation += u32::from(!matches!(step, FailoverStep::AddVip | FailoverStep::RemoveVip));
        let generation = self.nodes[node].step_generation;
        log_timeline!(self, MACHINE_NAMES[node], "{}", describe_step(step));
        let duration = match step {
            FailoverStep::StartMaster => {
                self.nodes[node].master_running = true;
                self.metadata_load_time + self.nodes[node].extra_start_time
            }
            FailoverStep::StopMaster => {
                self.nodes[node].master_listening = false;
                // mfsmaster saves its metadata, for at most the permitted time.
                self.random_duration(probabilities::MASTER_STOP_TIME) + (self.metadata_load_time / 4).min(45_000)
            }
            _ => self.random_duration(probabilities::STEP_TIME),
        };
        self.schedule_on_master(node, duration, MasterEvent::StepEnds { step, generation, waited: 0 });
    }

    /// Applies the effect of a step and reports its result to the core, unless a newer step has replaced it. `waited` is how long it has
    /// been blocked on the volume so far.
    pub fn finish_step(&mut self, node: usize, step: FailoverStep, generation: u32, waited: Millis) {
        let master = &mut self.nodes[node];
        if master.step_generation != generation && step != FailoverStep::RemoveVip {
            return;
        }
        // Whatever touches the volume waits while DRBD holds back writes or the disk hangs.
        if (master.io_frozen || master.disk_hangs)
            && master.mounted
            && matches!(step, FailoverStep::StartMaster | FailoverStep::StopMaster | FailoverStep::UnmountVolume)
        {
            // A process that waits for a hanging disk survives being killed.
            if waited < if master.disk_hangs { 12_000 } else { 55_000 } {
                return self.schedule_on_master(node, 500, MasterEvent::StepEnds { step, generation, waited: waited + 500 });
            }
            return self.send_to_core(node, CoreEvent::StepFinished { step, succeeded: false });
        }
        let succeeded = match step {
            FailoverStep::PromoteDrbd => match self.try_promote_drbd(node) {
                Some(succeeded) => succeeded,
                None => return,
            },
            FailoverStep::AddVip | FailoverStep::RemoveVip => {
                master.has_vip = step == FailoverStep::AddVip;
                true
            }
            FailoverStep::MountVolume => {
                master.mounted = master.role == DrbdRole::Primary && (master.disk != DrbdDiskState::Diskless || master.session != 0);
                master.writable = master.mounted;
                master.mounted
            }
            FailoverStep::StartMaster => {
                // mfsmaster may have been killed while it was loading.
                let started = master.writable && master.master_running && master.start_blockers == 0;
                (master.master_listening, master.master_running) = (started, started);
                (master.hangs_since, master.master_sleeps) = (None, false);
                self.nodes[node].missing_at_load = Some(self.count_missing_records(node));
                started
            }
            FailoverStep::StopMaster => {
                self.end_mfsmaster(node);
                true
            }
            FailoverStep::UnmountVolume => {
                master.mounted = false;
                true
            }
            FailoverStep::DemoteDrbd => {
                (master.role, master.io_frozen) = (DrbdRole::Secondary, false);
                self.send_state_to_peer(node);
                true
            }
            FailoverStep::KillMaster
            | FailoverStep::ReconnectDrbd
            | FailoverStep::DrbdUp
            | FailoverStep::DrbdDown
            | FailoverStep::FullResync
            | FailoverStep::RestartKeepalived => true,
        };
        self.send_to_core(node, CoreEvent::StepFinished { step, succeeded });
    }
    /// Ends the mfsmaster process on a master, and drops its pending write.
    pub fn end_mfsmaster(&mut self, node: usize) {
        let master = &mut self.nodes[node];
        (master.master_running, master.master_listening, master.pending_write) = (false, false, None);
        (master.hangs_since, master.master_sleeps) = (None, false);
    }

    // ---- power ----

    /// Boots a master with the content of its disks, and schedules the start of its services. Does nothing if it is running, is without
    /// power, or has booted again since `boot`.
    pub fn power_on(&mut self, node: usize, boot: u32) {
        let master = &self.nodes[node];
        if master.powered_on || master.boot_count != boot || self.power_cuts[node] > 0 {
            return;
        }
        log_timeline!(self, MACHINE_NAMES[node], "boots");
        // The first boot is the installation of the cluster, and takes almost no time.
        let wait = if boot == 0 { 500 * node as Millis } else { self.random_duration(probabilities::BOOT_TIME) };
        let previous = std::mem::take(&mut self.nodes[node]);
        let persistent = PersistentState { epoch: previous.backing_disk.epoch, ..previous.saved_state.clone() };
        self.nodes[node] = SimulatedMaster {
            powered_on: true,
            booted_at: self.now,
            boot_count: boot + 1,
            agent_start_count: previous.agent_start_count,
            saved_state: persistent.clone(),
            core: FailoverCore::new(node as u8, previous.agent_start_count, self.witness_set, persistent, RuntimeState::default()),
            backing_disk: previous.backing_disk,
            snapshot: previous.snapshot,
            start_blockers: previous.start_blockers,
            extra_start_time: previous.extra_start_time,
            ..SimulatedMaster::default()
        };
        self.schedule_on_master(node, wait, MasterEvent::AgentStarts);
        self.schedule_on_master(node, wait, MasterEvent::Tick);
        self.schedule_on_master(node, wait + 500, MasterEvent::KeepalivedStarts);
    }
    /// Powers a master off at once. Only its disks keep their state.
    pub fn power_off(&mut self, node: usize) {
        self.save_drbd_metadata(node);
        let master = &mut self.nodes[node];
        // If the agent was down since the disk failed, it could record nothing. So both failures count as simultaneous.
        if master.drbd_up
            && !master.agent_running
            && master.disk == DrbdDiskState::Diskless
            && master.core.runtime.data_state != LocalDataState::Diskless
        {
            self.outcome.record_disk_failure(self.now, node);
            self.outcome.record_contact_loss(self.now, node);
        }
        (master.powered_on, master.drbd_up, master.agent_running, master.session) = (false, false, false, 0);
        (master.role, master.vrrp, master.has_vip) = (DrbdRole::Unknown, VrrpState::Off, false);
        (master.suspended, master.deferred_events) = (false, Vec::new());
        self.end_mfsmaster(node);
        self.start_drbd_polling();
    }

    /// Starts a master's HA agent with its persistent state and, unless the machine has just booted, its runtime state. Delivers
    /// keepalived's latest request and any pending fence request.
    pub fn start_agent(&mut self, node: usize) {
        let witness_set = self.witness_set;
        let master = &mut self.nodes[node];
        master.agent_start_count += 1;
        let core = std::mem::take(&mut master.core);
        master.core = FailoverCore::new(node as u8, master.agent_start_count, witness_set, core.persistent, core.runtime);
        (master.agent_running, master.reconnect_attempts) = (true, None);
        (master.history, master.rates, master.liveness_timers) = Default::default();
        let fence_pending = master.fence_pending;
        if let Some(requested_role) = master.unread_role_request.take() {
            self.send_to_core(node, CoreEvent::RoleRequested(requested_role));
        }
        if fence_pending {
            self.schedule_on_master(node, 10, MasterEvent::ForCore(CoreEvent::FenceRequested));
        }
    }
    /// Kills a master's HA agent, so that its core receives no events.
    pub fn kill_agent(&mut self, node: usize) {
        self.nodes[node].agent_running = false;
    }

    /// Saves a copy of a master's disks for a later rollback.
    pub fn take_snapshot(&mut self, node: usize) {
        self.save_drbd_metadata(node);
        let master = &mut self.nodes[node];
        master.snapshot = Some((master.backing_disk.clone(), master.saved_state.clone()));
    }
    /// Restores the backing disk of a powered-off master from its snapshot, and the system disk too if `with_system_disk`. Skips rollbacks
    /// that the core is not designed to survive.
    pub fn roll_back(&mut self, node: usize, with_system_disk: bool) {
        // See the core's module `epoch`: a rollback to a snapshot of the last minute is not detected.
        let witnesses_ahead = self.witnesses.iter().filter(|witness| witness.epochs[node] > self.nodes[node].snapshot_epoch()).count();
        let peer_has_data = self.nodes[1 - node].backing_disk.state != DrbdDiskState::Inconsistent
            && self.nodes[1 - node].disk != DrbdDiskState::Inconsistent;
        let master = &mut self.nodes[node];
        // Two disks that both hold half a resync can only be restored from a backup.
        if witnesses_ahead < 3
            || master.snapshot.as_ref().is_some_and(|(disk, _)| disk.state == DrbdDiskState::Inconsistent && !peer_has_data)
        {
            master.snapshot = None;
        }
        if let Some((disk, persistent)) = master.snapshot.take() {
            let removed = master.backing_disk.records.difference(&disk.records);
            // The records that only this disk had are lost for good.
            let lost_for_good = removed.difference(&self.nodes[1 - node].backing_disk.records);
            self.client.acknowledged = self.client.acknowledged.difference(&lost_for_good);
            self.schedule_at(self.now + 60_000, SimulationEvent::RollbackRecoveryPoll);
            let master = &mut self.nodes[node];
            master.backing_disk = SimulatedDisk { untracked_missing: removed, ..disk };
            if with_system_disk {
                master.saved_state = persistent;
            }
        }
    }

    /// Schedules a check that the peer of the lost master `node` serves within a minute plus the loading time. This applies only if both
    /// were healthy and nothing else is wrong.
    pub fn expect_peer_to_serve(&mut self, node: usize, other_faults: u32) {
        let other = 1 - node;
        let served = self.accepts_writes(node) || self.accepts_writes(other);
        if self.is_green(node) && self.is_green(other) && served && other_faults == 0 && self.can_majority_vote() {
            let kind = if self.accepts_writes(node) { ViolationKind::StandbyDidNotTakeOver } else { ViolationKind::ActiveStopped };
            log_timeline!(self, MACHINE_NAMES[node], "is lost while both were green");
            self.schedule_at(
                self.now + 60_000 + self.metadata_load_time,
                SimulationEvent::ServiceDeadline { node: other, fault_count: self.fault_count, kind },
            );
        }
    }
    /// Returns whether `mfsctl status` would show a master as green: running, healthy, in sync, not on hold, and in the keepalived state
    /// that matches its role.
    pub fn is_green(&self, node: usize) -> bool {
        let master = &self.nodes[node];
        let (expected_vrrp, requested_role) = if master.role == DrbdRole::Primary {
            (VrrpState::Master, RequestedRole::Master)
        } else {
            (VrrpState::Backup, RequestedRole::Backup)
        };
        let runtime = &master.core.runtime;
        // `mfsctl status` warns of a pause.
        let is_operational = master.powered_on && !master.suspended && runtime.healthy && self.uptime(node) >= runtime.hold_until;
        is_operational && master.vrrp == expected_vrrp && runtime.requested_role == requested_role && self.observe(node).is_in_sync()
    }
}

/// Returns the timeline's text for a step of a promotion or demotion, and an empty string for any other step.
fn describe_step(step: FailoverStep) -> &'static str {
    match step {
        FailoverStep::PromoteDrbd => "becomes Primary",
        FailoverStep::AddVip => "takes the address",
        FailoverStep::MountVolume => "mounts the volume",
        FailoverStep::StartMaster => "starts mfsmaster",
        FailoverStep::StopMaster => "stops mfsmaster",
        FailoverStep::RemoveVip => "gives up the address",
        FailoverStep::UnmountVolume => "unmounts the volume",
        FailoverStep::DemoteDrbd => "becomes Secondary",
        FailoverStep::KillMaster
        | FailoverStep::ReconnectDrbd
        | FailoverStep::DrbdUp
        | FailoverStep::DrbdDown
        | FailoverStep::FullResync
        | FailoverStep::RestartKeepalived => "",
    }
}
