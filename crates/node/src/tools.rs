//! Programs beside the HA agent: alerts, scheduled jobs, restores, and helpers that mfsctl runs.

pub mod alerts;
pub mod arp_probe;
pub mod chunks;
pub mod maintenance;
pub mod protect;
pub mod restore;
pub mod scheduler;
pub mod tenants;
