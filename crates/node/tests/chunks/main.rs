//! Tests `program chunks` and `program maintenance`, with fakes of the daemons, systemd and its journal. Start with
//! `sandbox::ChunksSandbox`.
#![allow(clippy::unwrap_used, clippy::expect_used, clippy::panic)]

#[path = "../ha/built.rs"]
mod built;
mod copies;
mod joined;
mod maintenance;
mod rejoin;
mod reload_safety;
mod sandbox;
