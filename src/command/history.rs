//! `mfsctl history`: the journal of runs.

use serde_json::json;

use crate::context::Context;
use crate::engine::fleet::target;
use crate::engine::history::{self, Run};
use crate::error::{Error, Result, word};
use crate::fact::journal::RunResult;
use crate::inventory::layout::JOURNAL_FILE;
use crate::remote::Request;
use crate::report;
use crate::report::format::{clean, duration, seconds, talk};
use crate::report::table::{self, Cell, Tone, plain};
use crate::workflow::nodes::master;

/// Show what mfsctl did, on this machine or on a master
///
/// The begin and the end of every run that changes something are recorded on this
/// machine and on the masters. A run without an end was interrupted or is still
/// running. The list shows the result, how long it took, and for a switchover how
/// long clients waited (the gap). In JSON, `outcome`, `seconds` and `gap_ms` are
/// added to each entry.
///
/// Examples:
///   mfsctl history
///   mfsctl history --format json | jq '.[] | select(.gap_ms > 15000)'
///   mfsctl history --from node1
///   mfsctl history 20261122T131000-1a2b
#[derive(Debug, clap::Args)]
#[command(verbatim_doc_comment)]
pub struct Args {
    /// Show all details of this run
    pub run: Option<String>,
    /// Number of runs, the latest ones
    #[arg(short = 'n', long, default_value_t = 20, value_name = "N")]
    pub last: usize,
    /// Read the journal kept on this master
    #[arg(long, value_name = "NODE")]
    pub from: Option<String>,
}

pub fn run(context: &Context, args: &Args) -> Result<()> {
    let (runs, unreadable) = match &args.from {
        Some(node) => from_master(context, node)?,
        None => {
            let path = history::path().map_err(Error::failed)?;
            history::read(&path).map_err(|e| Error::failed(format!("{}: {e}", path.display())))?
        }
    };
    if unreadable > 0 {
        report::say(&format!("warning: {unreadable} lines of the journal are damaged and left out"));
    }
    if let Some(id) = &args.run {
        let found = runs.iter().find(|r| r.begin.run == *id);
        let found = found.ok_or_else(|| Error::input(format!("there is no run {}", word(id))).hint("`mfsctl history` lists all runs"))?;
        report::data(&if context.json() { format!("{:#}", document(found)) } else { whole(found, context.color) });
        return Ok(());
    }
    let shown = &runs[runs.len().saturating_sub(args.last)..];
    if context.json() {
        report::json(&json!(shown.iter().map(document).collect::<Vec<_>>()));
        return Ok(());
    }
    let rows: Vec<Vec<Cell>> = shown.iter().map(row).collect();
    let headers = ["run", "operator", "cluster", "command", "outcome", "took", "gap"];
    report::data(&table::render(&title(args.from.as_deref()), &headers, &rows, context.color));
    Ok(())
}

/// Whose runs are listed: who takes over from somebody looks for theirs.
fn title(from: Option<&str>) -> String {
    from.map_or_else(
        || "Runs from this computer; those of others are on the masters: `mfsctl history --from NODE`".to_owned(),
        |node| format!("Runs noted on {node}, from all computers"),
    )
}

fn from_master(context: &Context, name: &str) -> Result<(Vec<Run>, usize)> {
    let cluster = context.cluster()?;
    let node = master(&cluster, "--from", name)?;
    let mut transport = context.connector().connect(&target(node))?;
    let script = format!("[ ! -e {JOURNAL_FILE} ] || cat {JOURNAL_FILE}");
    let output = transport.run(&Request::new(["sh", "-c", &script]))?;
    if !output.success() {
        return Err(Error::failed(format!("{name}: {}", output.error_text())));
    }
    history::parse(output.stdout.as_slice()).map_err(|e| Error::failed(format!("{name}: {e}")))
}

/// A run with what a program would have to look for.
fn document(run: &Run) -> serde_json::Value {
    json!({
        "begin": run.begin,
        "end": run.end,
        "outcome": run.end.as_ref().map_or("cut off or running", |end| end.result.as_str()),
        "seconds": run.end.as_ref().map(|e| e.seconds),
        "gap_ms": gap(run),
    })
}

fn outcome(run: &Run) -> Cell {
    match &run.end {
        None => ("interrupted or still running".to_owned(), Tone::Warn),
        Some(end) => {
            let tone = match RunResult::parse(&end.result) {
                Some(RunResult::Done) => Tone::Good,
                Some(RunResult::NothingToDo) => Tone::Dim,
                Some(RunResult::Refused | RunResult::Interrupted | RunResult::RolledBack) => Tone::Warn,
                _ => Tone::Bad,
            };
            (end.result.clone(), tone)
        }
    }
}

fn row(run: &Run) -> Vec<Cell> {
    let took = run.end.as_ref().map_or_else(|| "-".to_owned(), |e| duration(e.seconds));
    let begin = &run.begin;
    let words = [&begin.run, &begin.operator, &begin.cluster, &begin.command].map(|text| plain(clean(text)));
    words.into_iter().chain([outcome(run), plain(took), plain(gap(run).map_or_else(|| "-".to_owned(), seconds))]).collect()
}

/// How long clients waited, milliseconds; of a switchover where that was measured.
fn gap(run: &Run) -> Option<u64> {
    run.end.as_ref()?.receipt.as_ref()?.gap_ms
}

/// Commands name files, and failures have the words of nodes: neither may steer the terminal.
fn whole(run: &Run, color: bool) -> String {
    let begin = &run.begin;
    let mut out = format!("{}  {}  {}\n  {}\n  {}", begin.run, begin.time, begin.operator, begin.command, outcome(run).0);
    let Some(end) = &run.end else { return talk(&out) };
    out.push_str(&format!(" after {}\n", duration(end.seconds)));
    out.extend(end.receipt.as_ref().map(|receipt| report::switchover::receipt(receipt, color)));
    for (node, host) in &end.hosts {
        out.push_str(&format!("{node}:\n"));
        out.extend(host.done.iter().map(|d| format!("  + {d}\n")));
        out.extend(host.stopped.iter().map(|s| format!("  ! {s}\n")));
    }
    talk(&out)
}

#[cfg(test)]
mod tests {
    use super::*;

    const JOURNAL: &str = r#"{"event":"begin","run":"20261122T131000-1a2b","time":"2026-11-22T13:10:00Z","operator":"anna@ops","cluster":"c","command":"mfsctl failover","version":"0.1.0"}
{"event":"end","run":"20261122T131000-1a2b","time":"2026-11-22T13:11:12Z","result":"done","seconds":72,"hosts":{"node1":{"done":["yield: ask"]}},"receipt":{"from":"node1","to":"node2","total_ms":21000,"gap_ms":17240,"phases":[{"node":"node2","step":"promote: begin","at_ms":4100}]}}
{"event":"begin","run":"20261122T141000-1a2c","time":"2026-11-22T14:10:00Z","operator":"anna@ops","cluster":"c","command":"mfsctl provision","version":"0.1.0"}
"#;

    #[test]
    fn outcome_duration_and_gap_are_told() {
        let (runs, _) = history::parse(JOURNAL.as_bytes()).unwrap();
        let words = |run: &Run| row(run).into_iter().map(|(text, _)| text).collect::<Vec<_>>()[4..].to_vec();
        assert_eq!(words(&runs[0]), ["done", "1:12", "17.2 s"]);
        assert_eq!(words(&runs[1]), ["interrupted or still running", "-", "-"]);
        let first = document(&runs[0]);
        assert_eq!(
            (first["outcome"].as_str(), first["seconds"].as_u64(), first["gap_ms"].as_u64()),
            (Some("done"), Some(72), Some(17_240))
        );
        assert_eq!(first["begin"]["run"], "20261122T131000-1a2b", "the journal's own entry stays as it was");
        assert_eq!(document(&runs[1])["outcome"], "cut off or running", "programs compare this word: it stays");
        assert!(document(&runs[1])["gap_ms"].is_null() && document(&runs[1])["end"].is_null());
        let text = whole(&runs[0], false);
        assert!(text.contains("done after 1:12") && text.contains("probe: 17.2 s") && text.contains("promote: begin"), "{text}");
        let (runs, _) = history::parse(JOURNAL.replace("mfsctl provision", r"mfsctl file info '/\u001b[2J'").as_bytes()).unwrap();
        assert!(whole(&runs[1], true).contains("mfsctl file info '/?[2J'"));
    }
}
