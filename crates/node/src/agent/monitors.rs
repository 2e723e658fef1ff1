//! The monitors that the HA agent runs in addition to the failover core: alerts, the standby's
//! readiness, and repairs that change no role. The entry point is [`AgentMonitors`].

mod dispatch;
pub mod drbd_resource;
mod election;
mod group_commit;
mod memory_commit;
pub mod readiness;
mod rewind_marker;
pub mod transitions;
mod vip_command;
pub mod vote_counts;

pub use dispatch::AgentMonitors;
