//! A model of keepalived's VRRP election, with `nopreempt` and the default advert interval. The
//! entry points are [`Simulation::start_keepalived`] and [`Simulation::on_vrrp_timer`].

use failover_core::{CoreEvent, DEFAULT_ADVERT_INTERVAL_MS, Millis, RequestedRole};

use crate::{MACHINE_NAMES, MasterEvent, Simulation, log_timeline};

/// The state of keepalived on one master.
#[derive(Clone, Copy, PartialEq, Eq, Default, Debug)]
pub enum VrrpState {
    #[default]
    Off,
    Fault,
    Backup,
    Master,
}

impl Simulation {
    /// Starts keepalived in its fault state, which it leaves at once if the node is healthy.
    pub fn start_keepalived(&mut self, node: usize) {
        self.nodes[node].vrrp = VrrpState::Fault;
        self.apply_health_check(node);
    }
    /// Stops keepalived cleanly. If it was elected, it resigns with an advert of priority 0.
    pub fn stop_keepalived(&mut self, node: usize) {
        if self.nodes[node].vrrp == VrrpState::Master {
            self.send_advert(node, 0);
        }
        self.set_vrrp_state(node, VrrpState::Off, RequestedRole::Stop);
    }
    /// Kills keepalived, which sends no last advert. systemd still runs the command that follows
    /// its exit.
    pub fn kill_keepalived(&mut self, node: usize) {
        self.set_vrrp_state(node, VrrpState::Off, RequestedRole::Stop);
    }
    /// Moves keepalived into or out of its fault state after the result of its health check has
    /// changed.
    pub fn apply_health_check(&mut self, node: usize) {
        let master = &self.nodes[node];
        match (master.vrrp, master.healthy && !master.keepalived_stuck) {
            (VrrpState::Backup | VrrpState::Master, false) => {
                if master.vrrp == VrrpState::Master {
                    self.send_advert(node, 0);
                }
                self.set_vrrp_state(node, VrrpState::Fault, RequestedRole::Fault);
            }
            (VrrpState::Fault, true) => {
                self.set_vrrp_state(node, VrrpState::Backup, RequestedRole::Backup);
                self.set_vrrp_timer(node, self.master_down_interval(node));
            }
            _ => {}
        }
    }
    /// Changes keepalived's state, and schedules its notification of the core.
    fn set_vrrp_state(&mut self, node: usize, state: VrrpState, requested_role: RequestedRole) {
        log_timeline!(self, MACHINE_NAMES[node], "keepalived: {state:?}");
        self.nodes[node].vrrp = state;
        // The node program puts keepalived's notifications in order.
        let at =
            (self.now + self.random.range(10, 80)).max(self.nodes[node].last_notification_at + 1);
        self.nodes[node].last_notification_at = at;
        self.schedule_on_master(
            node,
            at - self.now,
            MasterEvent::ForCore(CoreEvent::RoleRequested(requested_role)),
        );
    }

    /// Returns a master's VRRP priority, which is raised while it serves.
    fn vrrp_priority(&self, node: usize) -> u32 {
        if self.nodes[node].serving { 254 } else { [150, 100][node] }
    }
    /// Returns VRRP's skew time, which is longer for a lower priority.
    fn vrrp_skew(&self, node: usize) -> Millis {
        Millis::from(256 - self.vrrp_priority(node)) * DEFAULT_ADVERT_INTERVAL_MS / 256
    }
    /// Returns how long a backup waits without an advert before it takes over: three advert
    /// intervals and the skew time.
    fn master_down_interval(&self, node: usize) -> Millis {
        3 * DEFAULT_ADVERT_INTERVAL_MS + self.vrrp_skew(node)
    }
    /// Makes keepalived's timer expire after `delay`. If that only postpones the timer, no new
    /// event is queued.
    fn set_vrrp_timer(&mut self, node: usize, delay: Millis) {
        let at = self.now + delay;
        let master = &mut self.nodes[node];
        master.vrrp_timer_at = at;
        if master.vrrp_event_at.is_none_or(|due| at < due) {
            master.vrrp_event_at = Some(at);
            master.vrrp_timer_generation += 1;
            let generation = master.vrrp_timer_generation;
            self.schedule_on_master(node, delay, MasterEvent::VrrpTimer(generation));
        }
    }
    /// Handles keepalived's timer, unless a newer one has replaced it: a backup takes over, and the
    /// elected node sends its next advert.
    pub fn on_vrrp_timer(&mut self, node: usize, generation: u32) {
        let master = &mut self.nodes[node];
        if master.vrrp_timer_generation != generation {
            return;
        }

        master.vrrp_event_at = None;
        let state = master.vrrp;
        let at = master.vrrp_timer_at;
        if !matches!(state, VrrpState::Backup | VrrpState::Master) {
            return;
        }
        if self.now < at {
            return self.set_vrrp_timer(node, at - self.now);
        }
        if state == VrrpState::Backup {
            self.set_vrrp_state(node, VrrpState::Master, RequestedRole::Master);
        }

        self.send_advert(node, self.vrrp_priority(node));
        self.set_vrrp_timer(node, DEFAULT_ADVERT_INTERVAL_MS);
    }
    /// Sends a VRRP advert to the peer, unless a fault drops it.
    fn send_advert(&mut self, node: usize, priority: u32) {
        let lost = self.packet_loss_one_in > 0 && self.random.one_in(self.packet_loss_one_in);
        if self.can_reach(node, 1 - node) && self.adverts_cut[node] == 0 && !lost {
            self.schedule_on_master(
                1 - node,
                1 + self.extra_latency,
                MasterEvent::AdvertReceived { priority },
            );
        }
    }
    /// Handles a VRRP advert: a backup restarts its timer, and an elected node gives way to a
    /// higher priority.
    pub fn on_advert_received(&mut self, node: usize, priority: u32) {
        let own_priority = self.vrrp_priority(node);
        match self.nodes[node].vrrp {
            VrrpState::Backup if priority == 0 => self.set_vrrp_timer(node, self.vrrp_skew(node)),
            VrrpState::Backup => self.set_vrrp_timer(node, self.master_down_interval(node)),
            // With equal priorities, the node with the higher address stays elected.
            VrrpState::Master
                if priority > own_priority || (priority == own_priority && node == 0) =>
            {
                self.set_vrrp_state(node, VrrpState::Backup, RequestedRole::Backup);
                self.set_vrrp_timer(node, self.master_down_interval(node));
            }
            _ => {}
        }
    }
}
