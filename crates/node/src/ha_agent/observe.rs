//! Gathers what the failover core sees before each event: the machine's state, mfsmaster's liveness and the state files. The entry point is
//! [`HaAgent::refresh_observation`].

use std::net::{IpAddr, SocketAddr};

use failover_core::{CoreEvent, DrbdLinkState, Millis, Notification, RequestedRole};

use super::{AgentMode, HaAgent};
use crate::machine::liveness::LivenessMonitor;
use crate::machine::uptime_ms;
use crate::{preload, steps};

/// How long to wait for systemd's report of an exit of mfsmaster. It is shorter than the interval between two ticks.
const EXIT_REPORT_WAIT_MS: Millis = 900;

/// The state that the agent keeps between two observations.
#[derive(Default)]
pub struct ObservationState {
    pub liveness: LivenessMonitor,
    /// How long mfsmaster has neither answered nor worked. It is also measured during a hold, when the core is not shown it.
    pub master_idle_for: Millis,
    on_hold: bool,
    /// Whether the node's own address was missing when DRBD became `StandAlone`. `None` while DRBD is in another state.
    lacked_address: Option<bool>,
    master_was_running: bool,
    exit_report_deadline: Option<Millis>,
}

impl ObservationState {
    /// Notes that the cause of mfsmaster's exit is known, so that the exit is no longer hidden from the core.
    pub fn mark_master_exit_reported(&mut self) {
        self.master_was_running = false;
    }
}

impl HaAgent {
    /// Observes the machine and loads the state files into the core, before `event` is passed to it. Cached data are used for routine
    /// events while no step is running.
    pub(super) fn refresh_observation(&mut self, event: CoreEvent) {
        self.supervision.ping_systemd();
        // With DRBD 9, an uncached observation starts a process.
        let is_about_checkpoint = matches!(
            event,
            CoreEvent::PeerReplied(_) | CoreEvent::DiskPositionRead(_) | CoreEvent::Notified(Notification::CheckpointSaved(_))
        );
        let is_routine =
            is_about_checkpoint || matches!(event, CoreEvent::Tick | CoreEvent::DrbdChanged | CoreEvent::WitnessReplied { .. });
        let may_use_cache = is_routine && !self.steps.has_running_step();
        self.drbd_state =
            if may_use_cache { self.machine.cached_drbd_state(&self.settings) } else { self.machine.read_drbd_state(&self.settings) };
        self.supervision.ping_systemd();
        // A repair makes the disk Primary for a moment, which is no change of role to react to.
        if self.steps.is_repairing_rollback() {
            self.drbd_state = Default::default();
        }
        if !may_use_cache {
            self.machine.invalidate_tables();
        }
        self.observed = self.machine.observe(&self.settings, &self.drbd_state);
        // A failed flush ends mfsmaster. The core then demotes this node instead of restarting it, as after a shutdown of XFS.
        if self.observed.writable && !self.observed.master_running {
            self.observed.writable = preload::find_flush_error(&self.settings).is_none();
        }
        // The files are read after the machine, because a process that changes the machine writes its reason first.
        self.files.load_core_state(&mut self.core, &self.tokens);
        self.follow_checkpoint_of_agent();
        // An agent that runs beside a `StateCommand` does not hold the lock between its steps.
        let manual_step_running = !self.steps.is_changing_role()
            && self.files.exists("busy")
            && (self.mode == AgentMode::StateCommand || steps::is_manual_step_running(&self.settings));
        self.core.externally_controlled = manual_step_running || self.mode == AgentMode::VotesCommand;
        self.queries.set_peer_connected(self.observed.is_connected());
        self.mask_standalone_without_address();
        self.mask_unreported_master_exit();
        if self.mode == AgentMode::Daemon {
            self.poll_master_liveness();
        }
    }

    /// Polls mfsmaster's liveness while it should be serving, and adds the result to the observation unless a hold is active.
    fn poll_master_liveness(&mut self) {
        let (now, runtime) = (uptime_ms(), &self.core.runtime);
        // The measurement starts over when a hold begins or ends.
        let was_on_hold = std::mem::replace(&mut self.observation_state.on_hold, now < runtime.hold_until);
        let busy = self.core.has_job() || self.core.externally_controlled || now < runtime.restarting_until;
        let should_probe = runtime.requested_role == RequestedRole::Master
            && self.observed.master_listening
            && !busy
            && was_on_hold == self.observation_state.on_hold;
        if let Ok(vip) = self.settings.vip.parse::<IpAddr>() {
            let (idle, hung) =
                self.observation_state.liveness.poll(&mut self.machine, SocketAddr::new(vip, self.settings.master_port), should_probe);
            self.observation_state.master_idle_for = idle;
            if !self.observation_state.on_hold {
                (self.observed.master_unresponsive_for, self.observed.master_hung) = (idle, hung);
            }
        }
    }

    /// Shows a `StandAlone` resource to the core as `Connecting` for as long as the node's own address has been missing since it entered
    /// that state.
    ///
    /// DRBD 8 gives up at once without that address, which a switch that is off may take away. That is neither a refusal nor an operator's
    /// decision, so the node keeps waiting for its peer and reconnects when the address is back.
    fn mask_standalone_without_address(&mut self) {
        if self.observed.link != DrbdLinkState::StandAlone {
            self.observation_state.lacked_address = None;
        } else if !self.machine.has_address(&self.settings.address) && *self.observation_state.lacked_address.get_or_insert(true) {
            self.observed.link = DrbdLinkState::Connecting;
        } else {
            self.observation_state.lacked_address.get_or_insert(false);
        }
    }

    /// Shows an mfsmaster that has just exited to the core as still running, for at most [`EXIT_REPORT_WAIT_MS`]. systemd reports only a
    /// moment after the exit how it ended and whether the system is shutting down.
    fn mask_unreported_master_exit(&mut self) {
        let (now, state) = (uptime_ms(), &mut self.observation_state);
        let master_expected = self.requested_role == RequestedRole::Master && !self.core.has_job() && !self.core.externally_controlled;
        if self.observed.master_running || !state.master_was_running || !master_expected {
            state.exit_report_deadline = None;
        } else {
            self.observed.master_running = now < *state.exit_report_deadline.get_or_insert(now + EXIT_REPORT_WAIT_MS);
        }
        state.master_was_running = self.observed.master_running;
    }
}
