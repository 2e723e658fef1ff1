//! `mfsctl reboot`: reboots nodes one at a time while clients work. The entry point is
//! [`run_reboot`].

mod node_access;
mod plan;
mod progress;
mod rolling;

use std::collections::BTreeSet;
use std::time::Duration;

use plan::RebootPlan;
use progress::{FORGET_HINT, RebootProgress};
use rolling::RollingReboot;
use serde_json::json;

use crate::cli::ChangeOptions;
use crate::cli::value_args::parse_duration_arg;
use crate::context::CommandContext;
use crate::engine::run::HostResults;
use crate::error::{Error, ErrorKind, Result};
use crate::fact::journal::RunResult;
use crate::health::preflight::{CheckName, CheckResult};
use crate::health::reboot::is_only_client;
use crate::inventory::layout::REBOOT_MARKER;
use crate::inventory::model::NodeRole;
use crate::plural::format_count;
use crate::report;
use crate::report::format::format_local_time;
use crate::workflow::change::parse_accepted_checks;
use crate::workflow::nodes::select_nodes;
use crate::workflow::observe::{ClusterSnapshot, start_operation_with_snapshot};
use crate::workflow::open_files::mark_idle_clients;
use crate::workflow::operation::{Operation, RunRecord};
use crate::workflow::outcome::{
    RERUN_HINT, RunReport, finish_run, hosts_json, hosts_table, interrupted_error,
};
use crate::workflow::shared_chunks::count_shared_chunks;
use crate::workflow::switchover::WarmWaitOptions;

const COMMAND_NAME: &str = "reboot";
/// The checks that `--accept` can skip. They concern only what is unavailable during one node's
/// reboot.
const ACCEPTABLE_CHECKS: &[CheckName] =
    &[CheckName::Clients, CheckName::ChunksLost, CheckName::ChunkserversLeft];

/// Reboot or update nodes one at a time, while clients work
///
/// Each node reboots when `mfsctl ok-to-stop` allows it and the masters are in
/// sync. A chunkserver is put into maintenance mode. The active master is switched
/// over first, so all clients wait once. The next node follows when the cluster has
/// recovered. A master is not rebooted into a kernel without DRBD.
///
/// The run stops at the first failure. The masters record its progress, so the same
/// command continues it.
///
/// Exit status: 0 done or nothing to do, 1 failed, 2 wrong inventory or flags, 3
/// refused and nothing changed, 4 not finished (run it again), 5 another operator
/// is at work, 130 interrupted.
///
/// Examples:
///   mfsctl reboot --dry-run
///   mfsctl reboot node3
///   mfsctl reboot --if-needed --before "dnf -y upgrade --exclude='moosefs*'"
#[derive(Debug, clap::Args)]
#[command(verbatim_doc_comment)]
pub struct RebootArgs {
    /// Nodes, roles or patterns [default: all nodes that are not just clients]
    #[arg(value_name = "NODE")]
    nodes: Vec<String>,
    #[command(flatten)]
    warm_wait: WarmWaitOptions,
    #[command(flatten)]
    change: ChangeOptions,
    /// Shell command to run as root on each node before its reboot
    #[arg(long, value_name = "CMD")]
    before: Option<String>,
    /// Shell command to run as root on each node when its services are back
    #[arg(long, value_name = "CMD")]
    after: Option<String>,
    /// Reboot only the nodes that need it; this is decided after --before
    #[arg(long)]
    if_needed: bool,
    /// How long to wait without progress for a node or for the cluster
    #[arg(
        long,
        alias = "wait",
        default_value = "15m",
        value_name = "TIME",
        value_parser = parse_duration_arg
    )]
    wait_timeout: Duration,
    /// How long to wait for the --before or --after command on one node
    #[arg(long, default_value = "1h", value_name = "TIME", value_parser = parse_duration_arg)]
    timeout: Duration,
    /// A preflight check that may fail: clients (open files), chunks-lost (files with one replica),
    /// chunkservers-left
    #[arg(long, value_name = "CHECK")]
    accept: Vec<String>,
    /// Discard the progress of an unfinished run, and reboot nothing
    #[arg(
        long,
        conflicts_with_all = ["nodes", "before", "after", "if_needed", "accept", "dry_run"]
    )]
    forget: bool,
}

/// Runs `mfsctl reboot`: begins a rolling reboot, or continues an unfinished one of the same nodes.
pub fn run_reboot(context: &CommandContext, args: &RebootArgs) -> Result<()> {
    let accepted = parse_accepted_checks(&args.accept, ACCEPTABLE_CHECKS)?;
    let cluster = context.load_cluster()?;
    let nodes = match args.nodes.as_slice() {
        [] => cluster
            .nodes
            .iter()
            .filter(|node| !is_only_client(node))
            .map(|node| node.name.clone())
            .collect(),
        words => select_nodes(&cluster, &words.join(","))?,
    };

    let (mut operation, mut snapshot) =
        start_operation_with_snapshot(context, &cluster, COMMAND_NAME, args.change.dry_run)?;
    if args.forget {
        return forget_progress(&mut operation, args, &snapshot);
    }

    mark_idle_clients(&mut operation.fleet, &mut snapshot.report, &nodes);
    count_shared_chunks(&mut operation.fleet, &mut snapshot.report, &nodes);
    let progress = begin_or_continue(&mut operation, args, nodes, &snapshot)?;
    let plan = RebootPlan::new(&mut operation, args, &progress, &snapshot)?;
    match (args.change.dry_run, context.is_json()) {
        (true, true) => report::print_json(&json!(plan)),
        (true, false) => report::print_data(&plan.render()),
        (false, _) => report::print_message(&plan.render()),
    }

    ensure_no_blockers(&plan, &accepted)?;
    let is_idle = plan.affected_node_count() == 0 && !progress.has_begun();
    if is_idle {
        context.record_nothing_to_do();
    }
    if args.change.dry_run {
        return Ok(());
    }
    if is_idle {
        return print_result(
            context,
            RunResult::NothingToDo,
            "nothing to do: no node needs a reboot",
        );
    }

    operation.confirm(
        args.change.yes,
        &format!("rolling reboot of {}", format_count(plan.affected_node_count(), "node")),
    )?;
    operation.journal_start()?;

    let mut reboot = RollingReboot {
        operation,
        args,
        accepted,
        progress,
        snapshot,
        results: HostResults::new(),
    };
    let outcome = reboot.run();
    finish_reboot(reboot, outcome)
}

/// Returns the progress of an unfinished run, or that of a new one. Refuses if an unfinished run
/// has other nodes or hooks.
fn begin_or_continue(
    operation: &mut Operation,
    args: &RebootArgs,
    nodes: BTreeSet<String>,
    snapshot: &ClusterSnapshot,
) -> Result<RebootProgress> {
    let hooks = [("--before", &args.before), ("--after", &args.after)];
    let hook_flags = hooks
        .into_iter()
        .filter(|(_, command)| command.is_some())
        .map(|(flag, _)| flag.to_owned())
        .collect();
    let Some(progress) = RebootProgress::load(operation, &snapshot.state)? else {
        return Ok(RebootProgress::new(nodes, hook_flags, snapshot));
    };

    let description =
        format!("the rolling reboot that began at {}", format_local_time(progress.started_at));
    // A node that did not return may have been removed from the inventory since.
    let recorded: Vec<&str> = progress
        .nodes
        .iter()
        .map(String::as_str)
        .filter(|name| operation.cluster.node(name).is_some())
        .collect();

    if !nodes.iter().eq(&recorded) {
        return Err(Error::refused(format!(
            "{description} is not finished, and covers different nodes"
        ))
        .hint(format!(
            "to continue it, run `mfsctl reboot {}` with the options that `mfsctl history` shows",
            recorded.join(" ")
        ))
        .hint(FORGET_HINT));
    }

    // A command may be corrected, but a forgotten or added flag would update only some of the
    // nodes.
    if let Some(flag) = progress.hook_flags.symmetric_difference(&hook_flags).next() {
        let with = if hook_flags.contains(flag) { "without" } else { "with" };
        return Err(Error::refused(format!(
            "{description} is not finished, and was started {with} {flag}"
        ))
        .hint(format!("to continue it, run this command {with} {flag}"))
        .hint(FORGET_HINT));
    }

    report::print_message(&format!(
        "continuing {description}: {} of {} finished",
        progress.finished.len(),
        format_count(nodes.len(), "node")
    ));
    Ok(progress)
}

fn ensure_no_blockers(plan: &RebootPlan, accepted: &[CheckName]) -> Result<()> {
    let blockers: Vec<CheckResult> =
        plan.blockers.iter().filter(|check| !accepted.contains(&check.name)).cloned().collect();
    if blockers.is_empty() {
        return Ok(());
    }
    let hints = blockers.iter().map(|check| format!("{}: {}", check.name, check.fix));
    Err(Error::refused(report::preflight::format_failed_checks(&blockers)).with_hints(hints))
}

/// Runs `mfsctl reboot --forget`. The record is not read, because it may be damaged.
fn forget_progress(
    operation: &mut Operation,
    args: &RebootArgs,
    snapshot: &ClusterSnapshot,
) -> Result<()> {
    let masters = || snapshot.report.with_role(NodeRole::Master);
    if let Some(master) = masters().find(|master| !master.reachable) {
        return Err(Error::refused(format!(
            "{} cannot be reached, and may have a copy of the progress",
            master.name
        )));
    }

    if !masters().any(|master| master.facts.pending.contains(REBOOT_MARKER)) {
        return print_result(
            operation.context,
            RunResult::NothingToDo,
            "nothing to do: there is no unfinished rolling reboot",
        );
    }

    operation.confirm(args.change.yes, "discard the progress of the unfinished rolling reboot")?;
    operation.journal_start()?;
    let removed = RebootProgress::remove(operation);
    operation.journal_end_as(operation.run_result(removed.is_ok()), &HostResults::new());
    removed?;
    print_result(
        operation.context,
        RunResult::Done,
        "done: the progress is discarded; `mfsctl status` shows whether a node is still in \
         maintenance",
    )
}

fn print_result(context: &CommandContext, result: RunResult, message: &str) -> Result<()> {
    RunReport {
        document: Some(json!({ "result": result })),
        text: Vec::new(),
        verdict: Ok(vec![message.to_owned()]),
    }
    .print(context)
}

/// Records and reports the end of a run.
fn finish_reboot(reboot: RollingReboot, outcome: Result<()>) -> Result<()> {
    let RollingReboot { mut operation, progress, snapshot, results, .. } = reboot;
    let remaining: Vec<&str> = progress
        .remaining(operation.cluster, &snapshot.state)
        .iter()
        .map(|node| node.name.as_str())
        .collect();
    let result = if outcome.is_ok() { RunResult::Done } else { operation.run_result(false) };
    let seconds = operation.elapsed_seconds();
    let verdict = match outcome {
        Ok(()) => Ok(vec![format!(
            "done: the rolling reboot of {} is finished ({seconds} s)",
            format_count(progress.nodes.len(), "node")
        )]),
        Err(_) if result == RunResult::Interrupted => Err(interrupted_error()),
        Err(error) if !progress.has_begun() => {
            Err(Error::refused(error.message()).with_hints(error.hints))
        }
        Err(error) => {
            let error = error.after_changes("the progress so far is recorded");
            let rest = if remaining.is_empty() {
                String::new()
            } else {
                format!("\nnot finished: {}", remaining.join(", "))
            };
            let message = error.message() + &rest;
            Err(Error::new(ErrorKind::Incomplete, message)
                .with_hints(error.hints)
                .hint(RERUN_HINT)
                .hint(FORGET_HINT))
        }
    };

    finish_run(&mut operation, &RunRecord::new(result, &results), |operation| {
        let hosts = hosts_json(operation, &results);
        let document = json!({
            "run": operation.run_id,
            "result": result,
            "seconds": seconds,
            "hosts": hosts,
            "remaining": remaining,
        });
        Ok(RunReport {
            document: Some(document),
            text: vec![hosts_table(operation, &results)],
            verdict,
        })
    })
}
