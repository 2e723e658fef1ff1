//! The tests that need real kernels: clusters on virtual machines. They need root.
//!
//! [`groups`] lists the tests, [`runner`] runs them, and [`harness`] controls one lab.
//! `docs/develop/lab-tests.md` describes their use. The same program runs [`hosts`], the test of
//! machines that are not a lab.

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
mod hosts;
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
    if std::env::args_os().nth(1).is_some_and(|mode| mode == hosts::MODE_ARGUMENT) {
        return hosts::run_test_hosts();
    }
    runner::run(groups::GROUPS)
}
