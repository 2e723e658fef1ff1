//! Figures for `scripts/bench-takeover`.

use std::process::Command;

/// For how long it measures; none in a test.
pub fn seconds() -> Option<u64> {
    std::env::var("COST_SECONDS").ok().map(|seconds| seconds.parse().unwrap())
}

/// Prints a row of the table; whether the figure is within its limit.
pub fn row(what: &str, figure: f64, unit: &str, limit: f64) -> bool {
    let mut row = Command::new(concat!(env!("CARGO_MANIFEST_DIR"), "/../../scripts/bench-row"));
    row.args([what, &format!("{figure:.2}"), unit, "-", "-", &limit.to_string(), "1"]).status().unwrap().success()
}
