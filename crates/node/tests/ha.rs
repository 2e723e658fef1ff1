//! Tests the node program as it runs on a master. Start with `sandbox::MasterSandbox`.
//!
//! Each test has its own `/run`, `/var` and `/proc`, fake system programs on `PATH`, and real
//! witnesses on loopback addresses.

mod bench;
mod commands;
mod group_commit;
mod ha_agent;
mod memory_commit;
mod monitors;
pub mod real_mfsmaster;
mod sandbox;
mod scheduler;
mod stale_mounts;
mod start;
mod steps;
mod warm;
mod witness_server;
mod witnesses;
