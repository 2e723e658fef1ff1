//! Renders the timings of a switchover. The entry point is [`render_switchover_timings`].

use super::format::format_ms_as_seconds;
use super::table::{self, TableCell, plain_cell};
use crate::fact::journal::SwitchoverTimings;

/// Renders a table of the steps of a switchover with their times, followed by the total duration
/// and the measured service gap.
pub fn render_switchover_timings(timings: &SwitchoverTimings, color: bool) -> String {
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

    let mut out = table::render_table("Timings", &["node", "step", "at", "took"], &rows, color);
    let gap = timings.gap_ms.map_or_else(|| "not measured".to_owned(), format_ms_as_seconds);
    out.push_str(&format!(
        "{} serves instead of {} after {}; gap seen by a probe: {gap}\n",
        timings.to,
        timings.from,
        format_ms_as_seconds(timings.total_ms)
    ));
    out
}
