//! The test program behind `make chaos`, which injects faults for hours. Its quick subset is the
//! group `main-faults` of the test `lab`. With `BENCH` set, it measures outages for `make bench`
//! instead.

#![allow(
    clippy::unwrap_used,
    clippy::expect_used,
    clippy::panic,
    clippy::print_stdout,
    clippy::print_stderr,
    dead_code
)]

mod chaos;
mod harness;

use std::process::ExitCode;

/// A named step of a group of the test `lab`. It is declared here too because both programs share
/// the module `chaos`.
pub type LabScenario = (&'static str, fn(&mut harness::LabWorld));

fn main() -> ExitCode {
    let has_passed = match std::env::var("BENCH").unwrap_or_default().as_str() {
        "" => chaos::run_chaos(),
        "throughput" => chaos::throughput_bench::run_throughput_benchmark(),
        "warm" => chaos::warm_bench::run_warm_benchmark(),
        _ => chaos::bench::run_benchmark(),
    };
    ExitCode::from(u8::from(!has_passed))
}
