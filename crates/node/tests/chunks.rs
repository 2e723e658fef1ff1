//! Tests `program chunks` and `program maintenance`, with fakes of the daemons, systemd and its
//! journal. Start with `sandbox::ChunksSandbox`.

mod copies;
mod joined;
mod maintenance;
mod rejoin;
mod reload_safety;
pub mod sandbox;
