//! How a run ends: what became of each host, the journal, and the verdict.

use serde_json::{Value, json};

use crate::engine::run::{self, HostResult, Results, StopKind};
use crate::error::{Error, Kind, Result};
use crate::inventory::model::{Cluster, Node, Role};
use crate::report;
use crate::report::format::count;
use crate::workflow::operation::Operation;

/// What to do about a run that halted, where nothing of it is done twice.
pub const AGAIN: &str = "fix what is shown above, then run the same command again: what is done stays done";

/// Ends a run: the journal, what became of each host, and the verdict. `idle` is how hosts are where nothing was to be done.
pub fn conclude(operation: &mut Operation, results: Results, idle: &str) -> Result<()> {
    operation.end(&results);
    print_hosts(operation, &results, |hosts| json!({ "run": operation.run_id, "seconds": operation.seconds(), "hosts": hosts }));
    verdict(&results, operation, idle)
}

/// Prints what became of each host: a table, or the document for programs that has these hosts in it.
pub fn print_hosts(operation: &Operation, results: &Results, document: impl FnOnce(Vec<Value>) -> Value) {
    let rows = rows(operation.cluster, results);
    if operation.context.json() {
        report::json(&document(report::plan::hosts(&rows, &operation.masker)));
    } else {
        report::data(&report::plan::summary(&rows, operation.context.color, &operation.masker));
    }
}

/// Name, roles and result of each host, in the inventory's order.
fn rows(cluster: &Cluster, results: &Results) -> Vec<(String, String, HostResult)> {
    let row = |n: &Node| results.get(&n.name).map(|r| (n.name.clone(), Role::words(&n.roles), r.clone()));
    cluster.nodes.iter().filter_map(row).collect()
}

fn verdict(results: &Results, operation: &Operation, idle: &str) -> Result<()> {
    let stopped: Vec<(&str, StopKind)> = results.iter().filter_map(|(node, r)| Some((node.as_str(), r.stopped.as_ref()?.kind))).collect();
    if operation.interrupt.requested() {
        return Err(interrupted());
    }
    let seconds = operation.seconds();
    if stopped.is_empty() {
        let done: usize = results.values().map(|r| r.done.len()).sum();
        report::say(&match done {
            0 => format!("nothing to do: all {} hosts are {idle} ({seconds} s)", results.len()),
            n => {
                let busy = results.values().filter(|r| !r.done.is_empty()).count();
                format!("done: {} on {} in {seconds} s", count(n, "action"), count(busy, "host"))
            }
        });
        return Ok(());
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
