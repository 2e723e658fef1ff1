//! Renders the results of the preflight checks and the verification of a change. The entry point is
//! [`render_check_results`].

use super::format::sanitize_line;
use super::table::{self, CellTone, TableCell, plain_cell};
use crate::health::preflight::CheckResult;

/// Renders check results. If `verbose` is set, all of them are in a table.
///
/// Otherwise the passed checks share one line, and only the failed ones are in the table. A check
/// that passed with a caveat gets a line of its own.
pub fn render_check_results(
    title: &str,
    results: &[CheckResult],
    verbose: bool,
    color: bool,
) -> String {
    if verbose {
        return render_results_table(title, "check", results, color);
    }

    let (passed, failed): (Vec<_>, Vec<_>) =
        results.iter().cloned().partition(|result| result.passed);
    let mut out =
        format!("{title}: {} of {} passed (-v lists them)\n", passed.len(), results.len());
    for result in passed.iter().filter(|result| result.has_caveat) {
        out += &format!("  {}: {}\n", result.name, sanitize_line(&result.measured));
    }

    if !failed.is_empty() {
        out += &render_results_table("", "check", &failed, color);
    }
    out
}

/// Renders check results as a table, followed by the remedy for each check that did not pass.
/// `name_header` is the heading of the first column.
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
        let text = render_check_results(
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

    #[test]
    fn only_a_failure_or_verbose_output_has_a_table() {
        let result = |measured: &str, passed| CheckResult {
            passed,
            measured: measured.to_owned(),
            ..CheckResult::default()
        };
        let passed = [result("in sync", true)];
        let mixed = [result("in sync", true), result("offline", false)];

        let summary = render_check_results("Checks", &passed, false, false);
        assert_eq!(summary, "Checks: 1 of 1 passed (-v lists them)\n");
        assert!(render_check_results("Checks", &passed, true, false).contains("┆ in sync"));

        let failure = render_check_results("Checks", &mixed, false, false);
        assert!(failure.contains("┆ offline") && !failure.contains("in sync"), "{failure}");
    }
}
