//! Runs the operator's command on the newest snapshot of a directory. The entry points are
//! [`copy_newest_snapshot`] and [`run_in_unit`].

use std::fs::File;
use std::path::Path;
use std::process::Command;
use std::sync::mpsc::{Receiver, RecvTimeoutError, channel};
use std::thread;
use std::time::{Duration, Instant};

use jobs::{CopyTask, Job, JobResult, JobsState, RunningCopy};

use super::command_log::CommandLog;
use super::context::{JobContext, JobError, unit_of};
use super::exchange::{fetch_master_states, query_is_expiry_paused};
use super::snapshot_view::{SnapshotView, ViewHealth};
use super::snapshots::SnapshotOrigin;
use crate::host::machine::unix_time;
use crate::host::{files, subprocess, wait};

/// Each copy has an mfsmount and a backup program, and the node usually has other work too.
const MAX_PARALLEL_COPIES: usize = 4;
const SLOT_TIMEOUT: Duration = Duration::from_secs(600);
/// The masters fetch the records every 15 seconds.
const ACKNOWLEDGEMENT_TIMEOUT: Duration = Duration::from_secs(50);
const POLL_INTERVAL: Duration = Duration::from_secs(2);
/// How often a running copy is checked, and how long its mount may take to answer a check.
const CHECK_INTERVAL: Duration = Duration::from_secs(10);
/// A mount hangs if it does not answer for this long, although the master serves.
const HANG_TIMEOUT: Duration = Duration::from_secs(120);
const SYSTEMCTL_TIMEOUT: Duration = Duration::from_secs(60);

/// Mounts the newest snapshot, and runs the command on it without a time limit.
pub fn copy_newest_snapshot(
    context: &JobContext,
    job: &Job,
    task: &CopyTask,
) -> Result<JobResult, JobError> {
    let command = context.config.copy_commands.iter().find(|command| command.job == job.name);
    let command = command.ok_or_else(|| {
        JobError::Failed("the job has no command: run `mfsctl provision`".to_owned())
    })?;
    let _slot = acquire_slot(context)?;
    context.query_serving_master()?;

    let (snapshot, origin) = find_newest_snapshot(context, task)?;
    hold_snapshot(context, job, &snapshot)?;
    let view = SnapshotView::mount(context, Path::new(&snapshot), Path::new(&task.path))?;

    // After the loss of a site, the empty directory of the new cluster must not replace the copy.
    let was_empty = view.is_empty;
    if !was_empty {
        let may_expire = origin == SnapshotOrigin::Schedule && !query_is_expiry_paused(context)?;
        let name = Path::new(&snapshot).file_name().unwrap_or_default();

        let mut shell = shell_for(&command.command_secret);
        shell.current_dir(&view.root).env("MFS_SNAPSHOT", &view.path);
        shell.env("MFS_PATH", &task.path).env("MFS_SNAPSHOT_NAME", name);
        shell.env("MFS_EXPIRE", if may_expire { "yes" } else { "no" });
        run_supervised(context, job, &view, &mut shell, &command.command_secret)?;
    }
    Ok(JobResult { path: Some(snapshot), was_empty, ..JobResult::default() })
}

/// Starts a copy for an operator, and waits for its result. It runs in its unit, so that it
/// outlives the login session, and so that systemd ends all of its processes together.
pub fn run_in_unit(context: &JobContext, job: &Job) -> Result<JobResult, JobError> {
    let unit = unit_of(job);
    let systemctl = |args: &[&str]| {
        let mut command = Command::new("systemctl");
        subprocess::run_with_timeout(SYSTEMCTL_TIMEOUT, command.args(args).arg(&unit))
            .map_err(JobError::Failed)
    };
    let main_process = || systemctl(&["show", "--property=MainPID"]);
    let no_process = "MainPID=0";

    if main_process()? != no_process {
        return Err(JobError::Postponed("it is already running".to_owned()));
    }
    let before = context.read_record(job);
    systemctl(&["start"])?;

    // The timer may start the next run at once.
    let process = main_process()?;
    while process != no_process && main_process()? == process {
        thread::sleep(POLL_INTERVAL);
    }

    let after = context.read_record(job);
    match (after.last_success, after.error) {
        (Some(result), _) if Some(&result) != before.last_success.as_ref() => Ok(result),
        (_, Some(error)) if after.failures > before.failures => Err(JobError::Failed(error)),
        _ => Err(JobError::Postponed(format!("`journalctl -u {unit}` shows why"))),
    }
}

/// Waits until fewer than [`MAX_PARALLEL_COPIES`] run on this node.
fn acquire_slot(context: &JobContext) -> Result<File, JobError> {
    let try_slot = |number| {
        let file = context.run_dir.join(format!("copy-slot-{number}.lock"));
        files::acquire_lock_file(&file, Duration::ZERO)
    };
    wait::for_value(SLOT_TIMEOUT, POLL_INTERVAL, || (0..MAX_PARALLEL_COPIES).find_map(try_slot))
        .ok_or_else(|| JobError::Postponed(format!("{MAX_PARALLEL_COPIES} other copies run")))
}

/// Asks the masters for the path of the snapshot to copy.
fn find_newest_snapshot(
    context: &JobContext,
    task: &CopyTask,
) -> Result<(String, SnapshotOrigin), JobError> {
    let states = fetch_master_states(context);
    if states.is_empty() {
        let port = context.config.state_port;
        return Err(JobError::Failed(format!("no master answers on port {port}")));
    }

    let mut merged = JobsState::default();
    states.into_iter().for_each(|state| merged.merge(state));
    let snapshot = merged
        .snapshot_to_copy(task)
        .ok_or_else(|| JobError::Postponed("there is no snapshot yet".to_owned()))?;

    // The exchange is not authenticated, so the path may be any.
    let origin = SnapshotOrigin::of(Path::new(snapshot), Path::new(&task.path));
    let origin = origin.ok_or_else(|| {
        JobError::Failed(format!("{snapshot} is not a snapshot of {}", task.path))
    })?;
    Ok((snapshot.to_owned(), origin))
}

/// Records that `snapshot` is being copied, and waits until the masters know it.
fn hold_snapshot(context: &JobContext, job: &Job, snapshot: &str) -> Result<(), JobError> {
    let started_at = unix_time();
    let copy = RunningCopy { snapshot: snapshot.to_owned(), started_at, confirmed_at: started_at };
    context.update_record(job, |record| record.running_copy = Some(copy.clone()))?;

    let knows_copy = |state: &JobsState| {
        let record = state.records.get(&job.key());
        record.is_some_and(|record| record.running_copy.as_ref() == Some(&copy))
    };
    let states = wait::retry(
        ACKNOWLEDGEMENT_TIMEOUT,
        POLL_INTERVAL,
        |states: &Vec<JobsState>| !states.is_empty() && states.iter().all(knows_copy),
        || fetch_master_states(context),
    );

    // One is enough after the wait, because a master asks its peer before it removes a snapshot.
    if states.iter().any(knows_copy) {
        return Ok(());
    }
    Err(JobError::Failed(format!(
        "no master has confirmed that it keeps the snapshot: check that the masters reach port {} \
         of this node, and run `mfsctl provision`",
        context.config.state_port
    )))
}

/// Returns a shell that runs `script`. The script may hold secrets, so it is neither an argument
/// nor in the environment of the programs that it starts.
fn shell_for(script: &str) -> Command {
    let mut shell = Command::new("sh");
    shell.args(["-ec", r#"eval "unset MFS_COMMAND; $MFS_COMMAND""#]).env("MFS_COMMAND", script);
    shell
}

/// Runs `shell` until it ends, or until [`supervise`] finds a reason to end it.
fn run_supervised(
    context: &JobContext,
    job: &Job,
    view: &SnapshotView,
    shell: &mut Command,
    script: &str,
) -> Result<(), JobError> {
    let mut log = CommandLog::create(context.var_dir.join(format!("{}.log", job.name)));
    let (has_ended, end) = channel();

    let status = thread::scope(|scope| {
        let supervisor = thread::Builder::new()
            .spawn_scoped(scope, move || supervise(context, job, view, &end))?;
        let status = subprocess::stream_while(
            shell,
            |output| log.append(output),
            || !supervisor.is_finished(),
        );

        drop(has_ended);
        supervisor.join().unwrap_or_else(|panic| std::panic::resume_unwind(panic))?;
        Ok::<_, JobError>(status?)
    })?;

    // A snapshot that was removed may look like a tree whose files were deleted.
    let health = view.check(HANG_TIMEOUT);
    ensure_not_removed(health)?;
    match status {
        Some(status) if status.success() => ensure_answers(health),
        _ => Err(JobError::Failed(format!(
            "the `after` command ended with {} (see {}){}",
            status.map_or_else(|| "a signal".to_owned(), |status| status.to_string()),
            log.path.display(),
            log.excerpt(script).map(|text| format!(": {text}")).unwrap_or_default()
        ))),
    }
}

/// Confirms that the copy runs, until `end` is closed. Returns early with the reason why the
/// command must be ended.
fn supervise(
    context: &JobContext,
    job: &Job,
    view: &SnapshotView,
    end: &Receiver<()>,
) -> Result<(), JobError> {
    let mut answered_at = Instant::now();
    while end.recv_timeout(CHECK_INTERVAL) == Err(RecvTimeoutError::Timeout) {
        // `provision` may have changed the jobs or the addresses.
        let reloaded = JobContext::load();
        let context = reloaded.as_ref().unwrap_or(context);
        ensure_still_scheduled(context, job)?;
        confirm_copy(context, job);

        // Every mount waits while no master serves.
        let is_served = context.query_serving_master().is_ok();
        let health = if is_served { view.check(CHECK_INTERVAL) } else { ViewHealth::Answers };
        ensure_not_removed(health)?;

        if health == ViewHealth::Answers {
            answered_at = Instant::now();
        } else if answered_at.elapsed() > HANG_TIMEOUT {
            return ensure_answers(health);
        }
    }
    Ok(())
}

fn ensure_not_removed(health: ViewHealth) -> Result<(), JobError> {
    if health == ViewHealth::Removed {
        return Err(JobError::Failed("the snapshot was removed during the copy".to_owned()));
    }
    Ok(())
}

fn ensure_answers(health: ViewHealth) -> Result<(), JobError> {
    if health == ViewHealth::Silent {
        return Err(JobError::Failed("the mount of the snapshot does not answer".to_owned()));
    }
    Ok(())
}

/// Fails if `provision` has taken the job from this node, here or on the masters. Another node may
/// then start to write to the same destination.
fn ensure_still_scheduled(context: &JobContext, job: &Job) -> Result<(), JobError> {
    let is_dropped_here = context.own_jobs().all(|own| own.name != job.name);

    // A master that has just been installed has no records yet.
    let mut states = fetch_master_states(context);
    states.retain(|state| !state.records.is_empty());
    let is_dropped_by_masters =
        !states.is_empty() && states.iter().all(|state| !state.records.contains_key(&job.key()));

    if is_dropped_here || is_dropped_by_masters {
        return Err(JobError::Postponed("this node no longer has the job".to_owned()));
    }
    Ok(())
}

/// Renews the time at which the copy was known to run. A failure is no reason to end the copy.
fn confirm_copy(context: &JobContext, job: &Job) {
    let now = unix_time();
    let is_recent = |copy: RunningCopy| {
        (0..RunningCopy::CONFIRMATION_SECONDS).contains(&now.saturating_sub(copy.confirmed_at))
    };

    if !context.read_record(job).running_copy.is_some_and(is_recent) {
        let _ = context.update_record(job, |record| {
            record.running_copy.iter_mut().for_each(|copy| copy.confirmed_at = now)
        });
    }
}
