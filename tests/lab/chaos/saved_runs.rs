//! Saves the outcome of every run in a `.jsonl` file next to the report, so that hours of faults
//! can be spread over several invocations. See [`load_outcomes`] and [`save_outcomes`].

use std::fs;
use std::path::Path;

use serde_json::{Value, json};

use super::runner::FaultOutcome;
use super::scenarios;
use super::timeline::RoleOverlaps;

/// The extension of the file with the runs of selected scenarios.
pub const SELECTED_RUNS_EXTENSION: &str = "jsonl";
/// The extension of the file with the runs of the random sequence, in order.
pub const RANDOM_RUNS_EXTENSION: &str = "random.jsonl";

/// Reads the outcomes that are saved next to the report, skipping those of scenarios that no longer
/// exist.
pub fn load_outcomes(report_path: &Path, extension: &str) -> Vec<FaultOutcome> {
    let text = fs::read_to_string(report_path.with_extension(extension)).unwrap_or_default();
    text.lines()
        .filter_map(|line| outcome_from_json(&serde_json::from_str(line).unwrap()))
        .collect()
}

/// Replaces the saved outcomes next to the report with `outcomes`.
pub fn save_outcomes(report_path: &Path, extension: &str, outcomes: &[FaultOutcome]) {
    let lines: String =
        outcomes.iter().map(|outcome| format!("{}\n", outcome_to_json(outcome))).collect();
    fs::write(report_path.with_extension(extension), lines).unwrap();
}

fn round_to_tenths(seconds: f64) -> f64 {
    (seconds * 10.0).round() / 10.0
}

/// Converts an outcome to its saved form, which omits the diagnostics and logs.
fn outcome_to_json(outcome: &FaultOutcome) -> Value {
    json!({
        "scenario": outcome.scenario,
        "gap": round_to_tenths(outcome.outage_secs),
        "longest": round_to_tenths(outcome.longest_operation_secs),
        "healthy": round_to_tenths(outcome.recovery_secs),
        "records": outcome.records,
        "lost": outcome.lost,
        "errors": outcome.errors,
        "wrong": outcome.violations,
        "two_primaries": round_to_tenths(outcome.overlaps.two_primaries),
        "frozen_primary": round_to_tenths(outcome.overlaps.frozen_primary),
        "two_masters": round_to_tenths(outcome.overlaps.two_masters),
        "two_addresses": round_to_tenths(outcome.overlaps.two_addresses),
    })
}

/// Converts a saved outcome back. Returns `None` if its scenario no longer exists.
fn outcome_from_json(value: &Value) -> Option<FaultOutcome> {
    let number = |key: &str| value[key].as_f64().unwrap();
    let violations =
        value["wrong"].as_array().unwrap().iter().map(|w| w.as_str().unwrap().to_owned()).collect();
    Some(FaultOutcome {
        scenario: scenarios::catalogue(true)
            .iter()
            .find(|s| Some(s.name) == value["scenario"].as_str())?
            .name,
        outage_secs: number("gap"),
        longest_operation_secs: number("longest"),
        lost: value["lost"].as_u64().unwrap(),
        records: value["records"].as_u64().unwrap(),
        errors: value["errors"].as_str().unwrap().to_owned(),
        overlaps: RoleOverlaps {
            two_primaries: number("two_primaries"),
            frozen_primary: number("frozen_primary"),
            two_masters: number("two_masters"),
            two_addresses: number("two_addresses"),
        },
        recovery_secs: number("healthy"),
        violations,
        diagnostics: String::new(),
        metadata_log: String::new(),
    })
}
