//! The sender of alerts, as it runs on a master: its queue in a directory of its own, curl against real little servers for mail and
//! webhooks on loopback.
#![allow(clippy::unwrap_used, clippy::expect_used, clippy::panic)]

#[path = "../ha/built.rs"]
mod built;
mod harm;
mod mail;
mod people;
mod queue;
mod sandbox;
mod server;
mod webhook;
