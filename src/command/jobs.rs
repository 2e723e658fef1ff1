//! `mfsctl jobs`: lists and runs the scheduled jobs, and pauses their expiry. The entry point is
//! [`run_jobs`].

mod pause;
mod run;

use std::collections::BTreeMap;

use jobs::JobRunner;
use remote::{CommandExit, CommandOutput};
use serde_json::json;

use crate::context::CommandContext;
use crate::error::{Error, ErrorKind, Result};
use crate::health::job_status::JobStatus;
use crate::report::{self, format, table};
use crate::workflow::job_states::ClusterJobs;
use crate::workflow::operation::Operation;

/// List or run scheduled jobs, or pause the expiry of backups and snapshots
///
/// The jobs are in the inventory under `jobs` (see `mfsctl docs jobs`).
///
/// Examples:
///   mfsctl jobs list
///   mfsctl jobs run backup
///   mfsctl jobs pause --reason ransomware
#[derive(Debug, clap::Args)]
#[command(verbatim_doc_comment)]
pub struct JobsArgs {
    #[command(subcommand)]
    command: JobsCommand,
}

#[derive(Debug, clap::Subcommand)]
enum JobsCommand {
    /// List the jobs with their schedules and last results
    ///
    /// Changes nothing.
    ///
    /// Exit status: 0 shown, 2 the inventory has no jobs, 4 a node could not be
    /// reached.
    ///
    /// Examples:
    ///   mfsctl jobs list
    #[command(verbatim_doc_comment)]
    List,
    Run(run::JobsRunArgs),
    Pause(pause::JobsPauseArgs),
    Resume(pause::JobsResumeArgs),
}

impl JobsArgs {
    pub fn is_list(&self) -> bool {
        matches!(self.command, JobsCommand::List)
    }
}

/// Dispatches the subcommands of `mfsctl jobs`. None takes the operator lock: jobs give way to it,
/// and a pause must never wait for it.
pub fn run_jobs(context: &CommandContext, args: &JobsArgs) -> Result<()> {
    let cluster = context.load_cluster()?;
    if cluster.scheduled_jobs().is_empty() {
        return Err(Error::input("the inventory schedules no jobs")
            .hint("add `jobs: {backup: hourly}`, and run `mfsctl provision`"));
    }

    let mut operation = Operation::new(context, &cluster)?;
    let state = ClusterJobs::read(&mut operation);
    if operation.interrupt.is_requested() {
        return Err(Error::interrupted_before_change());
    }

    match &args.command {
        JobsCommand::List => print_jobs(&operation, state),
        JobsCommand::Run(args) => run::run_job_now(&mut operation, args),
        JobsCommand::Pause(args) => pause::pause_expiry(&mut operation, &state, args),
        JobsCommand::Resume(args) => pause::resume_expiry(&mut operation, &state, args),
    }
}

fn print_jobs(operation: &Operation, mut state: ClusterJobs) -> Result<()> {
    let jobs = operation.cluster.scheduled_jobs().into_iter();
    let statuses: Vec<JobStatus> = jobs
        .map(|job| JobStatus { record: state.merged.records.remove(&job.key()), job })
        .collect();
    let is_known = !state.answered.is_empty();

    if operation.context.is_json() {
        let is_paused = is_known.then(|| state.merged.pause.is_paused());
        report::print_json(&json!({
            "cluster": operation.cluster.name,
            "jobs": statuses,
            "expiry_paused": is_paused,
            "failed": state.failures,
        }));
    } else {
        let headers = ["name", "task", "node", "schedule", "last success", "last error"];
        let rows: Vec<_> = statuses.iter().map(job_row).collect();
        report::print_data(&table::render_table_within(
            "jobs",
            &headers,
            &rows,
            operation.context.color,
            table::terminal_width(),
        ));
        if let Some(problem) = jobs::problems::check_pause(&state.merged.pause) {
            report::print_data(&format::sanitize_line(&problem.message));
        }
    }
    ensure_no_failures("the list may be outdated", &state.failures)
}

fn job_row(status: &JobStatus) -> Vec<table::TableCell> {
    let job = &status.job;
    let node = match &job.runner {
        JobRunner::Node(node) => node,
        JobRunner::ActiveMaster => "active master",
        JobRunner::Standby => "standby",
    };
    let last_success = match status.last_success() {
        Some(result) => format::format_local_time(result.time.unsigned_abs()),
        None if status.record.is_some() => "none yet".to_owned(),
        None => "unknown".to_owned(),
    };

    let cells: [&str; 6] = [
        &job.name,
        &job.description(),
        node,
        &job.schedule.to_string(),
        &last_success,
        status.error().unwrap_or("-"),
    ];
    cells.map(|text| table::plain_cell(format::sanitize_line(text))).to_vec()
}

/// Explains why `mfs-jobs` has not succeeded.
fn describe_failure(output: &CommandOutput) -> String {
    match output.exit {
        // The command is unknown, or the program cannot be run.
        CommandExit::Code(64 | 126 | 127) => {
            "mfs-jobs is missing or too old: run `mfsctl provision`".to_owned()
        }
        _ => format::sanitize_line(
            output.stderr_text().lines().last().unwrap_or("mfs-jobs has failed without a message"),
        ),
    }
}

/// Fails with `consequence` and the reason of each node, if there is any.
fn ensure_no_failures(consequence: &str, failures: &BTreeMap<String, String>) -> Result<()> {
    if failures.is_empty() {
        return Ok(());
    }
    let lines: Vec<String> =
        failures.iter().map(|(node, reason)| format!("  {node}: {reason}")).collect();
    Err(Error::new(ErrorKind::Incomplete, format!("{consequence}:\n{}", lines.join("\n"))))
}
