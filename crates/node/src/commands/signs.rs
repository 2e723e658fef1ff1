//! What the node shows beside DRBD, without a process.

use crate::keep::requested_role;
use crate::machine::{self, Machine};
use crate::settings::Settings;

#[derive(PartialEq, Eq)]
pub struct Signs {
    /// The role that keepalived requests.
    pub wish: String,
    /// Anything, at the volume's place.
    pub mounted: bool,
    pub listens: bool,
    pub address: bool,
    /// A promotion or demotion is under way.
    pub busy: bool,
}

impl Signs {
    pub fn read(settings: &Settings) -> Self {
        let machine = Machine::new(&settings.proc);
        Self {
            wish: requested_role(settings),
            mounted: machine::mounted(&machine.mounts(), &settings.mount_point).is_some(),
            listens: machine::listens(&settings.proc, settings.master_port),
            address: machine.has_address(&settings.vip),
            busy: settings.run.join("busy").exists(),
        }
    }
}

/// Whether this node is stopped on purpose, or an error hides whether it is.
pub fn is_down(settings: &Settings) -> bool {
    crate::files::may_exist(&settings.var.join("down"))
}
