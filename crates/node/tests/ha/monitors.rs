//! Tests the monitors that the HA agent runs besides the failover core.

pub mod alert_inbox;
mod alerts;
mod corruption;
mod cost;
mod drbd_resource;
mod liveness;
mod readiness;
mod space;
pub mod trial;
