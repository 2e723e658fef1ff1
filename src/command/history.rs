//! `mfsctl history`: prints the journal of past runs. The entry point is [`run_history`].

use remote::CommandRequest;
use serde_json::json;

use crate::context::CommandContext;
use crate::engine::fleet::ssh_target;
use crate::engine::history::{self, RecordedRun};
use crate::error::{Error, Result, quote_if_needed};
use crate::fact::journal::RunResult;
use crate::inventory::layout::JOURNAL_FILE;
use crate::plural::format_count;
use crate::report;
use crate::report::format::{
    format_duration, format_ms_as_seconds, sanitize_keeping_colors, sanitize_line,
};
use crate::report::table::{self, CellTone, TableCell, plain_cell};
use crate::workflow::nodes::require_master;

/// Show the runs of mfsctl recorded on the control node or a master
///
/// The start and end of every run that changes something are recorded on the
/// control node and on the masters. A run without an end was interrupted or is
/// still running. The list shows the result, the duration and, for a switchover,
/// the downtime for clients. In JSON, `outcome`, `seconds` and `gap_ms` (the
/// downtime) are added to each entry.
///
/// Examples:
///   mfsctl history
///   mfsctl history --format json | jq '.[] | select(.gap_ms > 15000)'
///   mfsctl history --from node1
///   mfsctl history 20261122T131000-1a2b
#[derive(Debug, clap::Args)]
#[command(verbatim_doc_comment)]
pub struct HistoryArgs {
    /// Show all details of this run
    pub run: Option<String>,
    /// Number of most recent runs to show
    #[arg(short = 'n', long, default_value_t = 20, value_name = "N")]
    pub last: usize,
    /// Read the journal kept on this master
    #[arg(long, value_name = "NODE")]
    pub from: Option<String>,
}

/// Runs `mfsctl history`: lists the latest runs, or prints one run in detail, from the journal of
/// this machine or of a master.
pub fn run_history(context: &CommandContext, args: &HistoryArgs) -> Result<()> {
    let (runs, damaged_lines) = match &args.from {
        Some(node) => read_master_journal(context, node)?,
        None => {
            let path = history::history_path().map_err(Error::failed)?;
            history::read_runs(&path)
                .map_err(|e| Error::failed(format!("{}: {e}", path.display())))?
        }
    };
    if damaged_lines > 0 {
        report::print_message(&format!(
            "warning: {} skipped in the journal",
            format_count(damaged_lines, "damaged line was")
        ));
    }
    if let Some(id) = &args.run {
        let selected = runs.iter().find(|r| r.begin.run == *id);
        let selected = selected.ok_or_else(|| {
            Error::input(format!("there is no run {}", quote_if_needed(id)))
                .hint("`mfsctl history` lists all runs")
        })?;
        if context.is_json() {
            report::print_json(&history_entry_to_json(selected));
        } else {
            report::print_data(&render_run_details(selected, context.color));
        }
        return Ok(());
    }

    let latest = &runs[runs.len().saturating_sub(args.last)..];
    if context.is_json() {
        report::print_json(&json!(latest.iter().map(history_entry_to_json).collect::<Vec<_>>()));
        return Ok(());
    }

    let rows: Vec<Vec<TableCell>> = latest.iter().map(history_table_row).collect();
    let headers = ["run", "operator", "cluster", "command", "outcome", "took", "gap"];
    report::print_data(&table::render_table(
        &history_table_title(args.from.as_deref()),
        &headers,
        &rows,
        context.color,
    ));
    Ok(())
}

/// Returns the title of the list, which states whose runs it contains. An operator who takes over
/// from a colleague needs to know where to find that colleague's runs.
fn history_table_title(from: Option<&str>) -> String {
    from.map_or_else(
        || {
            "Runs from this control node; the masters record all runs: `mfsctl history --from NODE`"
                .to_owned()
        },
        |node| format!("Runs recorded on {node}, from all control nodes"),
    )
}

/// Reads the journal of the master `name` over SSH. Returns its runs and the number of damaged
/// lines.
fn read_master_journal(context: &CommandContext, name: &str) -> Result<(Vec<RecordedRun>, usize)> {
    let cluster = context.load_cluster()?;
    let node = require_master(&cluster, "--from", name)?;
    let mut transport = context.connector().connect(&ssh_target(node))?;
    let script = format!("[ ! -e {JOURNAL_FILE} ] || cat {JOURNAL_FILE}");
    let output = transport.run(&CommandRequest::new(["sh", "-c", &script]))?;
    if !output.success() {
        return Err(Error::failed(format!("{name}: {}", output.stderr_text())));
    }
    history::parse_runs(output.stdout.as_slice()).map_err(|e| Error::failed(format!("{name}: {e}")))
}

/// Returns a run as JSON, with its outcome, duration and client pause as top-level keys for the
/// convenience of scripts.
fn history_entry_to_json(run: &RecordedRun) -> serde_json::Value {
    json!({
        "begin": run.begin,
        "end": run.end,
        "outcome": run.end.as_ref().map_or("cut off or running", |end| end.result.as_str()),
        "seconds": run.end.as_ref().map(|e| e.seconds),
        "gap_ms": client_pause_ms(run),
    })
}

/// Returns the table cell for a run's outcome, coloured by severity.
fn outcome_cell(run: &RecordedRun) -> TableCell {
    match &run.end {
        None => ("interrupted or still running".to_owned(), CellTone::Warn),
        Some(end) => {
            let tone = match RunResult::parse(&end.result) {
                Some(RunResult::Done) => CellTone::Good,
                Some(RunResult::NothingToDo) => CellTone::Dim,
                Some(RunResult::Refused | RunResult::Interrupted | RunResult::RolledBack) => {
                    CellTone::Warn
                }
                _ => CellTone::Bad,
            };
            (end.result.clone(), tone)
        }
    }
}

/// Returns the cells of a run's row in the history table.
fn history_table_row(run: &RecordedRun) -> Vec<TableCell> {
    let took = run.end.as_ref().map_or_else(|| "-".to_owned(), |e| format_duration(e.seconds));
    let begin = &run.begin;
    let cells = [&begin.run, &begin.operator, &begin.cluster, &begin.command]
        .map(|text| plain_cell(sanitize_line(text)));
    cells
        .into_iter()
        .chain([
            outcome_cell(run),
            plain_cell(took),
            plain_cell(client_pause_ms(run).map_or_else(|| "-".to_owned(), format_ms_as_seconds)),
        ])
        .collect()
}

/// Returns how many milliseconds clients had to wait, if the run was a switchover in which that was
/// measured.
fn client_pause_ms(run: &RecordedRun) -> Option<u64> {
    run.end.as_ref()?.timings.as_ref()?.gap_ms
}

/// Renders one run in full: its command, outcome, switchover timings and the actions on each host.
///
/// Control characters are replaced, because commands contain file names and failures contain the
/// output of nodes, and neither may control the terminal.
fn render_run_details(run: &RecordedRun, color: bool) -> String {
    let begin = &run.begin;
    let mut out = format!(
        "{}  {}  {}\n  {}\n  {}",
        begin.run,
        begin.time,
        begin.operator,
        begin.command,
        outcome_cell(run).0
    );

    let Some(end) = &run.end else { return sanitize_keeping_colors(&out) };
    out.push_str(&format!(" after {}\n", format_duration(end.seconds)));
    out.extend(
        end.timings
            .as_ref()
            .map(|timings| report::switchover::render_switchover_timings(timings, true, color)),
    );
    for (node, host) in &end.hosts {
        out.push_str(&format!("{node}:\n"));
        out.extend(host.done.iter().map(|d| format!("  + {d}\n")));
        out.extend(host.stopped.iter().map(|s| format!("  ! {s}\n")));
    }
    sanitize_keeping_colors(&out)
}

#[cfg(test)]
mod tests {
    use super::*;

    const JOURNAL: &str = r#"{"event":"begin","run":"20261122T131000-1a2b","time":"2026-11-22T13:10:00Z","operator":"anna@ops","cluster":"c","command":"mfsctl switchover","version":"0.1.0"}
{"event":"end","run":"20261122T131000-1a2b","time":"2026-11-22T13:11:12Z","result":"done","seconds":72,"hosts":{"node1":{"done":["yield: ask"]}},"receipt":{"from":"node1","to":"node2","total_ms":21000,"gap_ms":17240,"phases":[{"node":"node2","step":"promote: begin","at_ms":4100}]}}
{"event":"begin","run":"20261122T141000-1a2c","time":"2026-11-22T14:10:00Z","operator":"anna@ops","cluster":"c","command":"mfsctl provision","version":"0.1.0"}
"#;

    #[test]
    fn outcome_duration_and_client_pause_are_shown() {
        let (runs, _) = history::parse_runs(JOURNAL.as_bytes()).unwrap();
        let words = |run: &RecordedRun| {
            history_table_row(run).into_iter().map(|(text, _)| text).collect::<Vec<_>>()[4..]
                .to_vec()
        };
        assert_eq!(words(&runs[0]), ["done", "1 min 12 s", "17.2 s"]);
        assert_eq!(words(&runs[1]), ["interrupted or still running", "-", "-"]);

        let first = history_entry_to_json(&runs[0]);
        assert_eq!(
            (first["outcome"].as_str(), first["seconds"].as_u64(), first["gap_ms"].as_u64()),
            (Some("done"), Some(72), Some(17_240))
        );
        assert_eq!(
            first["begin"]["run"], "20261122T131000-1a2b",
            "the journal's own entry stays as it was"
        );
        assert_eq!(
            history_entry_to_json(&runs[1])["outcome"],
            "cut off or running",
            "programs compare this word: it stays"
        );
        assert!(
            history_entry_to_json(&runs[1])["gap_ms"].is_null()
                && history_entry_to_json(&runs[1])["end"].is_null()
        );

        let text = render_run_details(&runs[0], false);
        assert!(
            text.contains("done after 1 min 12 s")
                && text.contains("probe: 17.2 s")
                && text.contains("promote: begin"),
            "{text}"
        );

        let (runs, _) = history::parse_runs(
            JOURNAL.replace("mfsctl provision", r"mfsctl file info '/\u001b[2J'").as_bytes(),
        )
        .unwrap();
        assert!(render_run_details(&runs[1], true).contains("mfsctl file info '/?[2J'"));
    }
}
