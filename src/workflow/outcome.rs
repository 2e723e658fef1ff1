//! The end of a run that changes nodes: its record in the history, its output, and its exit status.
//!
//! The entry point is [`finish_run`]. A command passes it a [`RunRecord`] and a function that
//! verifies the result and returns a [`RunReport`]. [`finish_convergence`] does that for commands
//! that only apply a plan.

use serde_json::{Value, json};

use crate::context::CommandContext;
use crate::engine::run::{self, HostResult, HostResults, StopKind};
use crate::error::{Error, ErrorKind, Result};
use crate::inventory::model::{Cluster, Node, NodeRole};
use crate::plural::{format_all, format_count};
use crate::report;
use crate::workflow::operation::{Operation, RunRecord};

/// The hint for a run that stopped and can be repeated without doing anything twice.
pub const RERUN_HINT: &str = "fix what is shown above, then run the same command again: completed \
                              steps are kept";

/// What a command reports at the end of a run.
#[must_use]
pub struct RunReport {
    /// Standard output with `--format json`. `None` if the run is part of another command, which
    /// prints the only document.
    pub document: Option<Value>,
    /// Standard output otherwise: blocks of text, in order.
    pub text: Vec<String>,
    /// The closing lines for standard error, or the error with which the command ends.
    pub verdict: Result<Vec<String>>,
}

impl RunReport {
    /// Prints the document or the text, also if the run has failed. Then prints the closing lines,
    /// or returns the error.
    pub fn print(self, context: &CommandContext) -> Result<()> {
        if context.is_json() {
            self.document.iter().for_each(report::print_json);
        } else {
            self.text.iter().for_each(|block| report::print_data(block));
        }

        for line in self.verdict? {
            report::print_message(&line);
        }
        Ok(())
    }
}

/// Ends a run: records it in the history, calls `verify`, prints its report, and returns its
/// verdict.
///
/// The record is written first, so the history has the run even if the verification fails or is
/// killed. If `verify` returns an error, no report is printed.
pub fn finish_run(
    operation: &mut Operation,
    record: &RunRecord,
    verify: impl FnOnce(&mut Operation) -> Result<RunReport>,
) -> Result<()> {
    operation.record_end(record);
    verify(operation)?.print(operation.context)
}

/// Ends a run that has applied a plan, and reports the result of each host.
///
/// `idle_state` completes the line "all N hosts are …", which is printed if there was nothing to
/// do.
pub fn finish_convergence(
    operation: &mut Operation,
    results: &HostResults,
    idle_state: &str,
) -> Result<()> {
    let result = operation.run_result(run::all_succeeded(results));
    let record = RunRecord::new(result, results);

    finish_run(operation, &record, |operation| {
        let document = json!({
            "run": operation.run_id,
            "seconds": operation.elapsed_seconds(),
            "hosts": hosts_json(operation, results),
        });
        Ok(RunReport {
            document: Some(document),
            text: vec![hosts_table(operation, results)],
            verdict: evaluate_results(results, operation, idle_state),
        })
    })
}

/// Returns the result of each host as JSON, with secrets masked.
pub fn hosts_json(operation: &Operation, results: &HostResults) -> Vec<Value> {
    let rows = host_result_rows(operation.cluster, results);
    report::plan::host_results_json(&rows, &operation.masker)
}

/// Renders the result of each host as a table, with secrets masked.
pub fn hosts_table(operation: &Operation, results: &HostResults) -> String {
    let rows = host_result_rows(operation.cluster, results);
    report::plan::render_run_summary(&rows, operation.context.color, &operation.masker)
}

/// Returns the name, the roles and the result of each host, in inventory order.
fn host_result_rows(cluster: &Cluster, results: &HostResults) -> Vec<(String, String, HostResult)> {
    let row = |node: &Node| {
        let result = results.get(&node.name)?;
        Some((node.name.clone(), NodeRole::format_list(&node.roles), result.clone()))
    };
    cluster.nodes.iter().filter_map(row).collect()
}

/// Returns the closing message if all hosts finished, and otherwise the error for an interrupted,
/// refused or incomplete run, with hints.
///
/// `idle_state` completes the message "all N hosts are …", which is used if there was nothing to
/// do.
fn evaluate_results(
    results: &HostResults,
    operation: &Operation,
    idle_state: &str,
) -> Result<Vec<String>> {
    if operation.interrupt.is_requested() {
        return Err(interrupted_error());
    }
    if results.values().any(|result| result.stopped.is_some()) {
        return Err(stopped_hosts_error(operation, results));
    }
    Ok(vec![format_success(results, idle_state, operation.elapsed_seconds())])
}

/// Formats the closing line of a run in which all hosts finished.
fn format_success(results: &HostResults, idle_state: &str, seconds: u64) -> String {
    let action_count: usize = results.values().map(|result| result.done.len()).sum();
    if action_count == 0 {
        return format!(
            "nothing to do: {} {idle_state} ({seconds} s)",
            format_all(results.len(), "host is")
        );
    }

    let changed_host_count = results.values().filter(|result| !result.done.is_empty()).count();
    let actions = format_count(action_count, "action");
    let hosts = format_count(changed_host_count, "host");
    format!("done: {actions} on {hosts} in {seconds} s")
}

/// Builds the error for a run in which at least one host has stopped.
fn stopped_hosts_error(operation: &Operation, results: &HostResults) -> Error {
    let stopped: Vec<(&str, StopKind)> = results
        .iter()
        .filter_map(|(node, result)| Some((node.as_str(), result.stopped.as_ref()?.kind)))
        .collect();

    let all_refused = stopped.iter().all(|(_, kind)| *kind == StopKind::Refused);
    let nothing_done = results.values().all(|result| result.done.is_empty());
    let kind = if all_refused && nothing_done { ErrorKind::Refused } else { ErrorKind::Incomplete };

    let names: Vec<&str> = stopped.iter().map(|(node, _)| *node).collect();
    let reasons = run::format_stop_reasons(results).join("\n");
    let message = format!("not finished on {}\n{reasons}", names.join(", "));

    let unreachable = stopped.iter().filter(|(_, kind)| *kind == StopKind::Unknown);
    let hints = operation.monitor.hints_for(unreachable.map(|(node, _)| *node));
    Error::new(kind, operation.masker.mask(message.trim_end())).with_hints(hints).hint(RERUN_HINT)
}

/// Returns the error for a run that the operator interrupted and that can be resumed.
pub fn interrupted_error() -> Error {
    Error::new(ErrorKind::Interrupted, "stopped by the operator")
        .hint("run the same command again: it continues where it stopped")
}

/// Returns the error for a run that stopped early: "interrupted" if the operator stopped it, and
/// otherwise "incomplete" with the masked `reason`.
pub fn unfinished_error(operation: &Operation, reason: &str) -> Error {
    if operation.interrupt.is_requested() {
        return interrupted_error();
    }
    Error::new(ErrorKind::Incomplete, operation.masker.mask(&format!("not finished\n{reason}")))
        .hint(
            "fix what is shown above, then run the same command again: it continues where it \
             stopped",
        )
}

#[cfg(test)]
mod tests {
    use remote::fake::FakeConnector;

    use super::*;
    use crate::fact::journal::RunResult;
    use crate::workflow::testing::fake_operation;

    #[test]
    fn a_run_is_recorded_before_it_is_verified() {
        let dir = tempfile::tempdir().unwrap();
        let mut operation = fake_operation(&FakeConnector::new());
        operation.use_journal(dir.path().join("history.jsonl"));
        operation.journal_start().unwrap();
        let finished = finish_run(
            &mut operation,
            &RunRecord::new(RunResult::RolledBack, &HostResults::new()),
            |_| {
                let (runs, _) =
                    crate::engine::history::read_runs(&dir.path().join("history.jsonl")).unwrap();
                assert_eq!(runs[0].end.as_ref().unwrap().result, "rolled back");
                Err(Error::new(ErrorKind::Unknown, "no master answers"))
            },
        );
        assert_eq!(finished.unwrap_err().kind, ErrorKind::Unknown);
    }

    #[test]
    fn the_verdict_of_the_report_ends_the_command() {
        let finish = |verdict| {
            let report = RunReport { document: None, text: Vec::new(), verdict };
            let finished = finish_run(
                &mut fake_operation(&FakeConnector::new()),
                &RunRecord::new(RunResult::Done, &HostResults::new()),
                |_| Ok(report),
            );
            finished.map_err(|error| error.exit_code())
        };
        assert_eq!((finish(Ok(Vec::new())), finish(Err(interrupted_error()))), (Ok(()), Err(130)));
    }
}
