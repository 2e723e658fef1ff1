//! Removes the marker of a rewind that never took place. The main type is [`RewindMarkerMonitor`].

use std::sync::Arc;

use failover_core::DrbdRole;

use crate::data::rewind;
use crate::state::tick::{BackgroundTask, TickContext};

/// Watches for this node to become the standby of a peer whose data it then has, as after a forced
/// failover that has failed. Its marker would otherwise make a later switchover refuse all mounts.
#[derive(Default)]
pub struct RewindMarkerMonitor {
    was_standby: bool,
    removal: BackgroundTask,
}

impl RewindMarkerMonitor {
    pub fn on_tick(&mut self, tick: &TickContext) {
        let observed = tick.observation;
        let is_standby = observed.is_in_sync() && observed.peer_role == DrbdRole::Primary;

        if is_standby && !self.was_standby {
            let settings = Arc::clone(tick.settings);
            self.removal.spawn_if_idle(move || rewind::unmark_node(&settings));
        }
        self.was_standby = is_standby;
    }
}
