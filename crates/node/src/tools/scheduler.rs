//! `mfs-jobs`: scheduled jobs, and alerts about the health of the data. The entry point is
//! [`run_jobs_command`]. See docs/develop/jobs.md.
//!
//! A systemd timer runs `tick` every 15 seconds. It starts each job that is due as a unit of its
//! own, which runs `run NAME`.

mod backup_disk;
mod backup_expiry;
mod backups;
mod command_log;
mod context;
mod copy;
mod credentials;
mod data_health;
mod exchange;
mod snapshot_view;
mod snapshots;
mod test_restore;
mod verify;

use std::path::Path;
use std::process::{Command, ExitCode};
use std::time::{Duration, Instant};

use context::{JobContext, JobError, unit_of, utc_offset};
use jobs::{ExpiryPause, Job, JobRecord, JobResult, JobTask, JobsState};
use rustix::fs::Mode;

use crate::command_line::split_subcommand;
use crate::host::files;
use crate::host::machine::unix_time;
use crate::host::subprocess::run_with_timeout;
use crate::log_message;

const USAGE: &str = "\
usage: mfs-jobs COMMAND
  list         the jobs that this node runs in its current role
  run NAME     run one of them now; its backup or snapshot removes no older one, and never expires
  for mfsctl: run --json NAME, set-pause JSON
  for systemd: tick send-state";
/// The exit status of a job that cannot run now, and is tried again by the timer.
const POSTPONED_STATUS: u8 = 75;

/// A subcommand of `mfs-jobs`.
#[derive(Clone, Copy)]
enum JobsCommand {
    Tick,
    SendState,
    Run,
    SetPause,
    List,
}

/// Every subcommand with its name.
const SUBCOMMANDS: &[(&str, JobsCommand)] = &[
    ("tick", JobsCommand::Tick),
    ("send-state", JobsCommand::SendState),
    ("run", JobsCommand::Run),
    ("set-pause", JobsCommand::SetPause),
    ("list", JobsCommand::List),
];

/// Runs the `mfs-jobs` command that `args` name. The exit status is 64 for wrong usage, 75 for a
/// postponed job, and 1 for a failure.
pub fn run_jobs_command(args: &[String]) -> ExitCode {
    rustix::process::umask(Mode::from_raw_mode(0o077));
    let print_usage = || crate::print_with_status((USAGE.to_owned(), 64));
    let argv: Vec<&str> = args.iter().map(String::as_str).collect();
    let Some(invocation) = split_subcommand(SUBCOMMANDS, &argv) else { return print_usage() };

    let with_context =
        |command: &dyn Fn(&JobContext) -> Result<(), JobError>| command(&JobContext::load()?);
    let result = match invocation {
        (JobsCommand::Tick, &[]) => with_context(&run_tick),
        (JobsCommand::SendState, &[]) => with_context(&exchange::send_state),
        (JobsCommand::Run, &[name]) => with_context(&|context| run_job(context, name).map(drop)),
        (JobsCommand::Run, &["--json", name]) => with_context(&|context| {
            let result = context
                .own_jobs()
                .any(|job| job.name == name)
                .then(|| run_job(context, name))
                .transpose()?;
            crate::print_output(&serde_json::to_string(&result)?);
            Ok(())
        }),
        (JobsCommand::SetPause, &[pause]) => {
            with_context(&|context| set_pause(context, &serde_json::from_str(pause)?))
        }
        (JobsCommand::List, &[]) => with_context(&|context| {
            let lines = context
                .own_jobs()
                .map(|job| format!("{:18} {}, {}\n", job.name, job.description(), job.schedule));
            crate::print_output(&lines.collect::<String>());
            Ok(())
        }),
        _ => return print_usage(),
    };

    match result {
        Ok(()) => ExitCode::SUCCESS,
        Err(JobError::Postponed(reason)) => crate::log_failure(
            &format!("{}: postponed: {reason}", args.join(" ")),
            POSTPONED_STATUS,
        ),
        Err(JobError::Failed(reason)) => {
            crate::log_failure(&format!("{}: {reason}", args.join(" ")), 1)
        }
    }
}

/// Copies the state of the other nodes, starts the jobs that are due, and checks the health of the
/// data on the active master.
fn run_tick(context: &JobContext) -> Result<(), JobError> {
    let other_states = if context.config.is_master() {
        exchange::fetch_states(&context.config)
    } else {
        Vec::new()
    };
    let now = unix_time();
    let state = context.update_state(|state| {
        other_states.into_iter().for_each(|other| state.merge(other));
        state.register_jobs(&context.config.jobs, now);
        state.clone()
    })?;
    let units = find_due_units(context, state.clone(), now);

    // Starting a unit that is already running has no effect.
    if !units.is_empty()
        && let Err(output) = run_with_timeout(
            Duration::from_secs(10),
            Command::new("systemctl").args(["start", "--no-block"]).args(&units),
        )
    {
        log_message(&format!("{} cannot be started: {output}", units.join(", ")));
    }

    if context.config.sends_alerts && context.is_active_master() {
        data_health::check_and_alert(context, &state)?;
    }
    Ok(())
}

/// Returns the units of this node's jobs that should start now.
fn find_due_units(context: &JobContext, mut state: JobsState, now: i64) -> Vec<String> {
    // Only the masters have the records of the snapshot jobs.
    if !context.config.is_master() && !context.config.copy_commands.is_empty() {
        exchange::fetch_master_states(context).into_iter().for_each(|other| state.merge(other));
    }

    let is_due = |job: &&Job| match &job.task {
        JobTask::Copy(task) => state.is_copy_due(job, task, now),
        _ => {
            let scheduled_at = job.schedule.latest_due_time(now, utc_offset(now));
            state.records[&job.key()].is_due(scheduled_at, now)
        }
    };
    context.own_jobs().filter(is_due).map(unit_of).collect()
}

/// Stores the operator's pause or its end. Fails if a later change contradicts it.
fn set_pause(context: &JobContext, pause: &ExpiryPause) -> Result<(), JobError> {
    let is_paused = context.update_state(|state| {
        state.pause.merge(pause.clone());
        state.pause.is_paused()
    })?;
    if is_paused != pause.is_paused() {
        return Err(JobError::Failed(
            "somebody has changed the pause meanwhile: run the command again".to_owned(),
        ));
    }
    Ok(())
}

/// Runs one job, and records its start and its result.
fn run_job(context: &JobContext, name: &str) -> Result<JobResult, JobError> {
    let job = context.own_jobs().find(|job| job.name == name);
    let job = job.ok_or_else(|| {
        JobError::Failed(
            "this node does not run such a job in its current role: see `mfs-jobs list`".to_owned(),
        )
    })?;
    if matches!(job.task, JobTask::Copy(_)) && !context.is_scheduled_run()? {
        return copy::run_in_unit(context, job);
    }

    let lock =
        files::acquire_lock_file(&context.run_dir.join(format!("job-{name}.lock")), Duration::ZERO);
    let _lock = lock.ok_or_else(|| JobError::Postponed("it is already running".to_owned()))?;
    context.update_record(job, |record| {
        record.attempts = record.attempts.saturating_add(1);
        record.last_attempt_at = unix_time();
    })?;

    let started_at = Instant::now();
    let outcome = run_task(context, job).map(|result| {
        let duration_ms = started_at.elapsed().as_millis().try_into().unwrap_or(u64::MAX);
        JobResult { time: unix_time(), node: context.config.node.clone(), duration_ms, ..result }
    });

    context.update_record(job, |record| record_outcome(record, &outcome))?;

    let result = outcome?;
    let path = result.path.as_ref().map(|path| format!(": {path}")).unwrap_or_default();
    if job.task != JobTask::Heartbeat {
        log_message(&format!("the {} has succeeded{path}", job.description()));
    }
    Ok(result)
}

fn record_outcome(record: &mut JobRecord, outcome: &Result<JobResult, JobError>) {
    record.running_copy = None;
    match outcome {
        Ok(result) => {
            record.last_success = Some(result.clone());
            record.attempts = 0;
            record.failures = 0;
            record.error = None;
            record.resume_at = 0;
        }
        Err(JobError::Postponed(_)) => record.attempts = record.attempts.saturating_sub(1),
        Err(JobError::Failed(reason)) => {
            record.error = Some(files::to_single_line(reason).chars().take(500).collect());
            record.failures = record.failures.saturating_add(1);
            record.last_attempt_at = unix_time();
        }
    }
}

fn run_task(context: &JobContext, job: &Job) -> Result<JobResult, JobError> {
    match &job.task {
        JobTask::Backup(task) => backups::make_backup(context, job, task),
        JobTask::BackupCheck(directory) => backups::check_stored_backups(context, directory),
        JobTask::TestRestore(directory) => test_restore::run_test_restore(context, directory),
        JobTask::Verify { rate, resync_rate } => {
            verify::verify_volume(context, job, *rate, *resync_rate)
        }
        JobTask::Snapshot { path, keep } => {
            snapshots::make_snapshot(context, job, Path::new(path), *keep)
        }
        JobTask::Copy(task) => copy::copy_newest_snapshot(context, job, task),
        JobTask::Heartbeat => {
            context.query_serving_master()?;
            crate::tools::alerts::send_heartbeat(&context.run_dir.join("heartbeat"))
                .map_err(JobError::Failed)?;
            Ok(JobResult::default())
        }
    }
}
