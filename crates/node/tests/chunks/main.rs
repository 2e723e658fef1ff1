//! `program chunks` and `program maintenance`, with stand-ins for the daemons, systemd and its journal.
#![allow(clippy::unwrap_used, clippy::expect_used, clippy::panic)]

#[path = "../ha/built.rs"]
mod built;
mod copies;
mod joined;
mod maintenance;
mod rejoin;
mod sandbox;
mod spared;
