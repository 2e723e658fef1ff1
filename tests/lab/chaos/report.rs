//! Renders the outcomes of chaos runs as text and as a Markdown report. See
//! [`write_report_section`].

use std::fmt::Write as _;
use std::fs;
use std::path::Path;

use super::runner::{FaultOutcome, FaultScenario};

/// Returns the median, or `None` without values. For an even count it is the mean of the two middle
/// values.
pub fn median(values: impl Iterator<Item = f64>) -> Option<f64> {
    let mut values: Vec<f64> = values.collect();
    values.sort_by(f64::total_cmp);
    Some(values.get(values.len().checked_sub(1)? / 2)?.midpoint(values[values.len() / 2]))
}

/// Formats the measurements and the verdict of a run on one line.
pub fn format_outcome(outcome: &FaultOutcome) -> String {
    let verdict = if outcome.violations.is_empty() {
        "ok".to_owned()
    } else {
        format!("WRONG: {}", outcome.violations.join("; "))
    };
    format!(
        "{}: gap {:.1} s, longest operation {:.1} s, healthy after {:.0} s, {} acknowledged, {} \
         lost, two primaries {:.1} s (and {:.1} s with one frozen): {verdict}",
        outcome.scenario,
        outcome.outage_secs,
        outcome.longest_operation_secs,
        outcome.recovery_secs,
        outcome.records,
        outcome.lost,
        outcome.overlaps.two_primaries,
        outcome.overlaps.frozen_primary
    )
}

/// Flattens a text to one line of at most 200 characters plus an ellipsis. The full text is in the
/// `.jsonl` file.
fn shorten_for_table(text: &str) -> String {
    let line = text.replace(['\n', '|'], " ");
    line.char_indices().nth(200).map_or_else(|| line.clone(), |(at, _)| format!("{}…", &line[..at]))
}

/// Renders a Markdown table with a row for each scenario that has runs, followed by the totals.
pub fn render_scenario_table(scenarios: &[FaultScenario], outcomes: &[FaultOutcome]) -> String {
    let mut text = String::from(
        "| scenario | runs | lost | two Primaries, s | one of them frozen, s | gap: least, median, \
         most s | longest operation, s | healthy again, median s | wrong |\n\
         |---|---|---|---|---|---|---|---|---|\n",
    );
    for scenario in scenarios {
        let runs: Vec<&FaultOutcome> =
            outcomes.iter().filter(|o| o.scenario == scenario.name).collect();
        if runs.is_empty() {
            continue;
        }

        let max_of =
            |value: fn(&FaultOutcome) -> f64| runs.iter().map(|o| value(o)).fold(0.0, f64::max);
        let least_gap = runs.iter().map(|o| o.outage_secs).fold(f64::INFINITY, f64::min);
        let _ = writeln!(
            text,
            "| {}: {} | {} | {} | {:.1} | {:.1} | {least_gap:.1}, {:.1}, {:.1} | {:.1} | {:.0} | \
             {} |",
            scenario.name,
            scenario.description,
            runs.len(),
            runs.iter().map(|o| o.lost).sum::<u64>(),
            max_of(|o| o.overlaps.two_primaries),
            max_of(|o| o.overlaps.frozen_primary),
            median(runs.iter().map(|o| o.outage_secs)).unwrap_or_default(),
            max_of(|o| o.outage_secs),
            max_of(|o| o.longest_operation_secs),
            median(runs.iter().map(|o| o.recovery_secs)).unwrap_or_default(),
            runs.iter().filter(|o| !o.violations.is_empty()).count(),
        );
    }

    text.push_str(&render_totals(outcomes));
    text
}

/// Renders a Markdown table with a row for each run, followed by the totals.
pub fn render_fault_table(outcomes: &[FaultOutcome]) -> String {
    let mut text = String::from(
        "| # | fault | gap, s | longest operation, s | healthy again, s | lost | verdict |\n\
         |---|---|---|---|---|---|---|\n",
    );
    for (number, o) in outcomes.iter().enumerate() {
        // Records are counted only at the end of a load, which spans several faults.
        let lost =
            if o.records == 0 { "-".to_owned() } else { format!("{} of {}", o.lost, o.records) };
        let verdict = if o.violations.is_empty() {
            "ok".to_owned()
        } else {
            shorten_for_table(&o.violations.join("; "))
        };
        let _ = writeln!(
            text,
            "| {} | {} | {:.1} | {:.1} | {:.0} | {lost} | {verdict} |",
            number + 1,
            o.scenario,
            o.outage_secs,
            o.longest_operation_secs,
            o.recovery_secs
        );
    }

    text.push_str(&render_totals(outcomes));
    text
}

/// Renders the totals of all runs and a list of the failed ones.
fn render_totals(outcomes: &[FaultOutcome]) -> String {
    let failures: Vec<String> = outcomes
        .iter()
        .filter(|o| !o.violations.is_empty())
        .map(|o| format!("- {}\n", shorten_for_table(&format_outcome(o))))
        .collect();
    format!(
        "\n\
         {} faults, {} acknowledged records and files, {} lost; median gap {:.1} s; {} runs with \
         something wrong.\n\
         {}{}",
        outcomes.len(),
        outcomes.iter().map(|o| o.records).sum::<u64>(),
        outcomes.iter().map(|o| o.lost).sum::<u64>(),
        median(outcomes.iter().map(|o| o.outage_secs)).unwrap_or_default(),
        failures.len(),
        if failures.is_empty() { "" } else { "\n" },
        failures.concat(),
    )
}

/// Replaces or appends the section `title` in the report, and keeps the other sections.
pub fn write_report_section(report_path: &Path, title: &str, body: &str) {
    let head = "# Chaos\n\n\
                Written by `make chaos`: faults made on purpose on the lab while a client writes \
                numbered records. A record counts as\n\
                acknowledged when its fsync has returned; all are read back on another client. \
                docs/develop/takeover.md explains the words.\n";
    let old = fs::read_to_string(report_path).unwrap_or_else(|_| head.to_owned());
    let mut sections: Vec<String> = old.split("\n## ").map(str::to_owned).collect();
    let section = format!("{title}\n\n{body}");
    match sections.iter_mut().skip(1).find(|s| s.lines().next() == Some(title)) {
        Some(existing) => *existing = section,
        None => sections.push(section),
    }
    fs::write(report_path, sections.join("\n## ")).unwrap();
}
