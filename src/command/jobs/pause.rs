//! `mfsctl jobs pause` and `resume`. The entry points are [`pause_expiry`] and [`resume_expiry`].

use std::collections::BTreeMap;

use jobs::ExpiryPause;
use remote::CommandRequest;
use serde_json::json;

use super::{describe_failure, ensure_no_failures};
use crate::error::Result;
use crate::inventory::layout::scheduler::SCRIPT;
use crate::report;
use crate::workflow::job_states::ClusterJobs;
use crate::workflow::operation::Operation;

const MAX_REASON_CHARS: usize = 200;

/// Stop the expiry of all backups and snapshots, as after an accident
///
/// New backups and snapshots are still made, but none is removed, even on a full
/// disk. The pause survives failovers and reboots, and lasts until
/// `mfsctl jobs resume`. A node that is down learns of it before it removes
/// anything. Deleted files still expire from the trash.
///
/// Exit status: 0 paused, 2 the inventory has no jobs, 4 a node has not confirmed
/// the pause.
///
/// Examples:
///   mfsctl jobs pause --reason ransomware
#[derive(Debug, clap::Args)]
#[command(verbatim_doc_comment)]
pub struct JobsPauseArgs {
    /// Why; `mfsctl status` shows it
    #[arg(long, value_name = "TEXT", value_parser = parse_reason)]
    reason: Option<String>,
}

/// Let backups and snapshots expire again
///
/// The next run of each job removes everything that its retention does not keep,
/// which may include the copies from before the pause. First move the backups that
/// you still need to another directory, and rename such snapshots.
///
/// Exit status: 0 resumed, 2 the inventory has no jobs, 3 not confirmed, 4 a node
/// could not be told.
///
/// Examples:
///   mfsctl jobs resume
#[derive(Debug, clap::Args)]
#[command(verbatim_doc_comment)]
pub struct JobsResumeArgs {
    /// Do not ask before acting
    #[arg(short, long)]
    yes: bool,
}

fn parse_reason(text: &str) -> std::result::Result<String, String> {
    if text.chars().count() > MAX_REASON_CHARS || text.contains(char::is_control) {
        return Err(format!("write one line of at most {MAX_REASON_CHARS} characters"));
    }
    Ok(text.to_owned())
}

/// Pauses expiry on all nodes with jobs. A repeated pause keeps its beginning, and its reason
/// unless a new one is given.
pub fn pause_expiry(
    operation: &mut Operation,
    state: &ClusterJobs,
    args: &JobsPauseArgs,
) -> Result<()> {
    let current = &state.merged.pause;
    let pause = ExpiryPause {
        revision: next_revision(current),
        since: current.since.or(Some(jiff::Timestamp::now().as_second())),
        reason: args.reason.clone().unwrap_or_else(|| current.reason.clone()),
    };

    let advice = "a node with an older mfsctl release ignores the pause: run `systemctl stop \
                  mfs-jobs.timer` there";
    ensure_no_failures(
        "some nodes have not confirmed the pause",
        &store_on_nodes(operation, state, &pause)?,
    )
    .map_err(|error| {
        error
            .hint("a node that is down learns of the pause from the nodes that have confirmed it")
            .hint(advice)
    })
}

/// Ends the pause on all nodes with jobs, after confirmation.
pub fn resume_expiry(
    operation: &mut Operation,
    state: &ClusterJobs,
    args: &JobsResumeArgs,
) -> Result<()> {
    if state.merged.pause.is_paused() || !state.failures.is_empty() {
        operation.confirm(
            args.yes,
            "the next runs remove all backups and snapshots beyond the retention, also from before \
             the pause",
        )?;
    }

    let resumed =
        ExpiryPause { revision: next_revision(&state.merged.pause), ..ExpiryPause::default() };
    ensure_no_failures(
        "expiry may still be paused on some nodes",
        &store_on_nodes(operation, state, &resumed)?,
    )
}

fn next_revision(current: &ExpiryPause) -> i64 {
    jiff::Timestamp::now().as_second().max(current.revision.saturating_add(1))
}

/// Sends `pause` to all nodes with jobs, and prints the result. Returns the reason of each node
/// that has not stored it.
fn store_on_nodes(
    operation: &mut Operation,
    state: &ClusterJobs,
    pause: &ExpiryPause,
) -> Result<BTreeMap<String, String>> {
    operation.journal_start_best_effort()?;
    let nodes = state.answered.iter().chain(state.failures.keys()).cloned().collect();
    let request = CommandRequest::new([SCRIPT, "set-pause", &json!(pause).to_string()]);
    let results = operation.fleet.query_hosts(&nodes, |_, transport| {
        let output = transport.run(&request).map_err(|error| error.to_string())?;
        if output.success() { Ok(()) } else { Err(describe_failure(&output)) }
    });

    let failures: BTreeMap<String, String> =
        results.into_iter().filter_map(|(node, result)| Some((node, result.err()?))).collect();
    let confirmed: Vec<&str> =
        nodes.iter().filter(|node| !failures.contains_key(*node)).map(String::as_str).collect();
    operation.journal_end_as(operation.run_result(failures.is_empty()), &BTreeMap::new());

    if operation.context.is_json() {
        let is_paused = (!confirmed.is_empty()).then(|| pause.is_paused());
        report::print_json(&json!({
            "cluster": operation.cluster.name,
            "expiry_paused": is_paused,
            "nodes": confirmed,
            "failed": failures,
        }));
    } else if !confirmed.is_empty() {
        let effect = if pause.is_paused() {
            "no backup or snapshot expires"
        } else {
            "backups and snapshots expire as scheduled"
        };
        report::print_data(&format!("{}: {effect}", confirmed.join(", ")));
    }
    Ok(failures)
}
