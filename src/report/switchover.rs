//! Renders the timings of a switchover. The entry point is [`render_switchover_timings`].

use super::format::format_ms_as_seconds;
use super::table::{self, TableCell, plain_cell};
use crate::fact::journal::SwitchoverTimings;

/// Renders one line with the duration of a switchover and the measured service gap. If `verbose` is
/// set, a table of its steps comes first.
pub fn render_switchover_timings(
    timings: &SwitchoverTimings,
    verbose: bool,
    color: bool,
) -> String {
    let steps = if verbose { render_steps(timings, color) } else { String::new() };
    let gap = timings.gap_ms.map_or_else(|| "not measured".to_owned(), format_ms_as_seconds);
    format!(
        "{steps}{} serves instead of {} after {}; gap seen by a probe: {gap}\n",
        timings.to,
        timings.from,
        format_ms_as_seconds(timings.total_ms)
    )
}

/// Renders a table of the steps of a switchover with their times.
fn render_steps(timings: &SwitchoverTimings, color: bool) -> String {
    let mut before = 0;
    let rows: Vec<Vec<TableCell>> = timings
        .phases
        .iter()
        .map(|p| {
            let took = p.at_ms.saturating_sub(before);
            before = p.at_ms;
            vec![
                plain_cell(&p.node),
                plain_cell(&p.step),
                plain_cell(format_ms_as_seconds(p.at_ms)),
                plain_cell(format!("+{}", format_ms_as_seconds(took))),
            ]
        })
        .collect();

    table::render_table("Timings", &["node", "step", "at", "took"], &rows, color)
}
