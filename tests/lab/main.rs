//! The tests that need real kernels: clusters on virtual machines. They need root.
//!
//! [`groups`] lists the tests, [`runner`] runs them, and [`harness`] controls one lab.
//! `docs/develop/lab-tests.md` describes their use.

#![allow(
    clippy::unwrap_used,
    clippy::expect_used,
    clippy::panic,
    clippy::print_stdout,
    clippy::print_stderr
)]

mod chaos;
mod failover;
mod groups;
mod harness;
mod monitoring;
mod operations;
mod platforms;
mod provisioning;
mod recovery;
mod runner;
#[path = "../../crates/node/tests/alert/server.rs"]
mod server;
mod versions;

use std::process::ExitCode;

/// One step of a test: its name and the function that runs it.
pub type LabScenario = (&'static str, fn(&mut harness::LabWorld));

fn main() -> ExitCode {
    runner::run(groups::GROUPS)
}
