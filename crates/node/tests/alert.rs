//! Tests `mfs-alert`, the sender of alerts, as it runs on a master. Start with
//! `sandbox::AlertSandbox`.
//!
//! Its queue is in a temporary directory, and the real curl talks to small mail and webhook servers
//! on the loopback interface.

mod cli;
mod durability;
mod mail;
mod queue;
mod sandbox;
mod server;
mod webhook;
