//! Renders the results of the preflight checks and the verification of a change. The entry points
//! are [`render_preflight_results`] and [`render_check_results`].

use super::table::{self, CellTone, TableCell, plain_cell};
use crate::health::preflight::CheckResult;

/// Renders the results of preflight checks. Unless `verbose` is set, all checks that passed without
/// a caveat share one line.
pub fn render_preflight_results(
    title: &str,
    results: &[CheckResult],
    verbose: bool,
    color: bool,
) -> String {
    let listed: Vec<CheckResult> =
        results.iter().filter(|result| !result.passed || result.has_caveat).cloned().collect();
    let counts = format!(
        "{title}: {} of {} passed (-v lists them)",
        results.iter().filter(|result| result.passed).count(),
        results.len()
    );
    if verbose {
        render_check_results(title, results, color)
    } else if listed.is_empty() {
        counts + "\n"
    } else {
        render_check_results(&counts, &listed, color)
    }
}

/// Renders check results as a table, followed by the remedy for each check that did not pass.
pub fn render_check_results(title: &str, results: &[CheckResult], color: bool) -> String {
    render_results_table(title, "check", results, color)
}

/// Renders results like [`render_check_results`], with `name_header` as the heading of the first
/// column.
pub(super) fn render_results_table(
    title: &str,
    name_header: &str,
    results: &[CheckResult],
    color: bool,
) -> String {
    let row = |a: &CheckResult| -> Vec<TableCell> {
        let (label, tone) = match (a.passed, a.inconclusive) {
            (true, _) => ("ok", CellTone::Good),
            (false, true) => ("not known", CellTone::Warn),
            (false, false) => ("NO", CellTone::Bad),
        };
        vec![
            plain_cell(a.name.as_str()),
            (label.to_owned(), tone),
            plain_cell(&a.measured),
            plain_cell(&a.expected),
        ]
    };

    let rows: Vec<_> = results.iter().map(row).collect();
    let mut out =
        table::render_table(title, &[name_header, "", "measured", "wanted"], &rows, color);
    for result in results.iter().filter(|a| !a.passed) {
        out.push_str(&format!("{}: {}\n", result.name, result.fix));
    }
    out
}

/// Lists the checks that did not pass, each preceded by a newline so that the list can be appended
/// to a message.
pub fn format_failed_checks(results: &[CheckResult]) -> String {
    let line = |result: &CheckResult| format!("\n{result}");
    results.iter().filter(|a| !a.passed).map(line).collect()
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_passed_check_is_listed_only_if_it_has_a_caveat() {
        let passed = |measured: &str, has_caveat| CheckResult {
            passed: true,
            has_caveat,
            measured: measured.to_owned(),
            ..CheckResult::default()
        };
        let text = render_preflight_results(
            "Preflight checks",
            &[passed("in sync", false), passed("not tested", true)],
            false,
            false,
        );

        assert!(
            text.contains("2 of 2 passed")
                && text.contains("not tested")
                && !text.contains("in sync"),
            "{text}"
        );
    }
}
