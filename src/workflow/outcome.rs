//! The end of a run that changes nodes: its record in the history, its output, and its exit status.
//!
//! The entry point is [`finish_run`]. A command passes it a [`RunRecord`] and a function that verifies the result and returns a
//! [`RunReport`]. [`finish_convergence`] does that for commands that only apply a plan.

use serde_json::{Value, json};

use crate::context::Context;
use crate::engine::run::{self, HostResult, Results, StopKind};
use crate::error::{Error, Kind, Result};
use crate::inventory::model::{Cluster, Node, Role};
use crate::report;
use crate::report::format::count;
use crate::workflow::operation::{Operation, RunRecord};

/// What to do about a run that halted, where nothing of it is done twice.
pub const AGAIN: &str = "fix what is shown above, then run the same command again: what is done stays done";

/// What a command reports at the end of a run.
#[must_use]
pub struct RunReport {
    /// Standard output with `--format json`. `None` if the run is part of another command, which prints the only document.
    pub document: Option<Value>,
    /// Standard output otherwise: blocks of text, in order.
    pub text: Vec<String>,
    /// The closing lines for standard error, or the error with which the command ends.
    pub verdict: Result<Vec<String>>,
}

impl RunReport {
    /// Prints the document or the text, also if the run has failed. Then prints the closing lines, or returns the error.
    pub fn print(self, context: &Context) -> Result<()> {
        if context.json() {
            self.document.iter().for_each(report::json);
        } else {
            self.text.iter().for_each(|block| report::data(block));
        }
        self.verdict?.iter().for_each(|line| report::say(line));
        Ok(())
    }
}

/// Ends a run: records it in the history, calls `verify`, prints its report, and returns its verdict.
///
/// The record is written first, so the history has the run even if the verification fails or is killed. If `verify` returns an error,
/// no report is printed.
pub fn finish_run(operation: &mut Operation, record: &RunRecord, verify: impl FnOnce(&mut Operation) -> Result<RunReport>) -> Result<()> {
    operation.record_end(record);
    verify(operation)?.print(operation.context)
}

/// Ends a run that has applied a plan, and reports the result of each host.
///
/// `idle` completes the line "all N hosts are …", which is printed if there was nothing to do.
pub fn finish_convergence(operation: &mut Operation, results: &Results, idle: &str) -> Result<()> {
    let record = RunRecord::new(operation.run_result(run::well(results)), results);
    finish_run(operation, &record, |operation| {
        let document = json!({ "run": operation.run_id, "seconds": operation.seconds(), "hosts": hosts_json(operation, results) });
        Ok(RunReport { document: Some(document), text: vec![hosts_table(operation, results)], verdict: verdict(results, operation, idle) })
    })
}

/// Returns the result of each host as JSON, with secrets masked.
pub fn hosts_json(operation: &Operation, results: &Results) -> Vec<Value> {
    report::plan::hosts(&rows(operation.cluster, results), &operation.masker)
}

/// Renders the result of each host as a table, with secrets masked.
pub fn hosts_table(operation: &Operation, results: &Results) -> String {
    report::plan::summary(&rows(operation.cluster, results), operation.context.color, &operation.masker)
}

/// Name, roles and result of each host, in the inventory's order.
fn rows(cluster: &Cluster, results: &Results) -> Vec<(String, String, HostResult)> {
    let row = |n: &Node| results.get(&n.name).map(|r| (n.name.clone(), Role::words(&n.roles), r.clone()));
    cluster.nodes.iter().filter_map(row).collect()
}

fn verdict(results: &Results, operation: &Operation, idle: &str) -> Result<Vec<String>> {
    let stopped: Vec<(&str, StopKind)> = results.iter().filter_map(|(node, r)| Some((node.as_str(), r.stopped.as_ref()?.kind))).collect();
    if operation.interrupt.requested() {
        return Err(interrupted());
    }
    let seconds = operation.seconds();
    if stopped.is_empty() {
        let done: usize = results.values().map(|r| r.done.len()).sum();
        return Ok(vec![match done {
            0 => format!("nothing to do: all {} hosts are {idle} ({seconds} s)", results.len()),
            n => {
                let busy = results.values().filter(|r| !r.done.is_empty()).count();
                format!("done: {} on {} in {seconds} s", count(n, "action"), count(busy, "host"))
            }
        }]);
    }
    let refused = stopped.iter().all(|(_, kind)| *kind == StopKind::Refused) && results.values().all(|r| r.done.is_empty());
    let kind = if refused { Kind::Refused } else { Kind::Incomplete };
    let all: Vec<&str> = stopped.iter().map(|(node, _)| *node).collect();
    let message = format!("not finished on {}\n{}", all.join(", "), run::stopped(results).join("\n"));
    let advice = operation.monitor.advice(stopped.iter().filter(|(_, kind)| *kind == StopKind::Unknown).map(|(node, _)| *node));
    let error = advice.into_iter().fold(Error::new(kind, operation.masker.mask(message.trim_end())), Error::hint);
    Err(error.hint(AGAIN))
}

pub fn interrupted() -> Error {
    Error::new(Kind::Interrupted, "stopped by the operator").hint("run the same command again: it continues where it stopped")
}

pub fn unfinished(operation: &Operation, why: &str) -> Error {
    if operation.interrupt.requested() {
        return interrupted();
    }
    Error::new(Kind::Incomplete, operation.masker.mask(&format!("not finished\n{why}")))
        .hint("fix what is shown above, then run the same command again: it continues where it stopped")
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::fact::journal::RunResult;
    use crate::remote::fake::FakeConnector;
    use crate::workflow::testing::operation;

    #[test]
    fn a_run_is_recorded_before_it_is_verified() {
        let dir = tempfile::tempdir().unwrap();
        let mut operation = operation(&FakeConnector::new());
        operation.use_journal(dir.path().join("history.jsonl"));
        operation.begin().unwrap();
        let finished = finish_run(&mut operation, &RunRecord::new(RunResult::RolledBack, &Results::new()), |_| {
            let (runs, _) = crate::engine::history::read(&dir.path().join("history.jsonl")).unwrap();
            assert_eq!(runs[0].end.as_ref().unwrap().result, "rolled back");
            Err(Error::new(Kind::Unknown, "no master answers"))
        });
        assert_eq!(finished.unwrap_err().kind, Kind::Unknown);
    }

    #[test]
    fn the_verdict_of_the_report_ends_the_command() {
        let finish = |verdict| {
            let report = RunReport { document: None, text: Vec::new(), verdict };
            let finished =
                finish_run(&mut operation(&FakeConnector::new()), &RunRecord::new(RunResult::Done, &Results::new()), |_| Ok(report));
            finished.map_err(|error| error.exit_code())
        };
        assert_eq!((finish(Ok(Vec::new())), finish(Err(interrupted()))), (Ok(()), Err(130)));
    }
}
