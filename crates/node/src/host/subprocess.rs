//! Runs external programs and background work with time limits. The entry point is
//! [`run_with_timeout`].
//!
//! No caller waits much longer than its limit, not even for a program that is stuck in the kernel.

use std::io::{self, PipeReader, Read};
use std::os::unix::process::CommandExt;
use std::process::{Child, Command, ExitStatus, Stdio};
use std::sync::mpsc::{RecvTimeoutError, channel};
use std::thread;
use std::time::{Duration, Instant};

use rustix::event::{PollFd, PollFlags, Timespec, poll};
use rustix::fs::{OFlags, fcntl_setfl};
use rustix::process::{Pid, Signal, kill_process_group};

use crate::host::memory_protection::unprotect_child;

/// The environment variable with systemd's socket for notifications. Only the process that systemd
/// has started may use it.
pub const NOTIFY_SOCKET_VARIABLE: &str = "NOTIFY_SOCKET";
/// How long a program may take to exit after SIGTERM, before it gets SIGKILL.
const TERMINATION_GRACE: Duration = Duration::from_secs(1);
/// How often a silent program is checked for its exit. Usually the exit closes its output and is
/// noticed at once, but a child of the program may keep that open.
const EXIT_POLL_INTERVAL: Timespec = Timespec { tv_sec: 0, tv_nsec: 50_000_000 };
/// How often the caller's limit is checked while a program is being started.
const SPAWN_POLL_INTERVAL: Duration = Duration::from_millis(200);

/// The exit status and the output of a program.
pub struct ProgramOutcome {
    /// The exit status, or `None` if the caller gave up on the program.
    pub status: Option<ExitStatus>,
    /// Standard output and standard error, interleaved and trimmed.
    pub output: String,
}

/// Why a program has not succeeded.
#[derive(Debug, thiserror::Error)]
pub enum ProgramError {
    /// It could not be started.
    #[error("{program}: {source}")]
    NotStarted { program: String, source: io::Error },
    /// It failed, and printed this.
    #[error("{output}")]
    Failed { output: String },
    /// It failed without printing anything.
    #[error("{program}: {status}")]
    FailedSilently { program: String, status: ExitStatus },
    /// It was ended because it exceeded its time limit or was cancelled.
    #[error("{program} did not end within {} s", limit.as_secs())]
    TimedOut { program: String, limit: Duration },
}

/// Runs a program and returns its standard output and standard error as one trimmed text. After
/// `timeout` its process group is terminated.
///
/// # Errors
/// The program's output if it failed, or a message that it could not start or did not end in time.
pub fn run_with_timeout(timeout: Duration, command: &mut Command) -> Result<String, String> {
    run_with_typed_error(timeout, command).map_err(|error| error.to_string())
}

/// Like [`run_with_timeout`], for callers that act on the kind of failure.
///
/// # Errors
/// The program could not be started, failed, or did not end in time.
pub fn run_with_typed_error(
    timeout: Duration,
    command: &mut Command,
) -> Result<String, ProgramError> {
    run_cancellable(timeout, command, || false)
}

/// Like [`run_with_timeout`], but also ends the program as soon as `cancelled` returns true, and
/// returns a typed error.
///
/// # Errors
/// The program could not be started, failed, or did not end.
pub fn run_cancellable(
    timeout: Duration,
    command: &mut Command,
    cancelled: impl Fn() -> bool,
) -> Result<String, ProgramError> {
    let program = command.get_program().to_string_lossy().into_owned();
    let begin = Instant::now();
    match run_while(command, || begin.elapsed() < timeout && !cancelled()) {
        Ok(ProgramOutcome { status: Some(status), output }) if status.success() => Ok(output),
        Ok(ProgramOutcome { status: Some(status), output }) if output.is_empty() => {
            Err(ProgramError::FailedSilently { program, status })
        }
        Ok(ProgramOutcome { status: Some(_), output }) => Err(ProgramError::Failed { output }),
        Ok(ProgramOutcome { status: None, .. }) => {
            Err(ProgramError::TimedOut { program, limit: timeout })
        }
        Err(source) => Err(ProgramError::NotStarted { program, source }),
    }
}

/// Runs a program for as long as `should_continue` returns true, and then terminates its process
/// group. The callback is called many times a second, from before the program has started.
///
/// # Errors
/// The program cannot be started.
pub fn run_while(
    command: &mut Command,
    should_continue: impl FnMut() -> bool,
) -> io::Result<ProgramOutcome> {
    let mut captured = Vec::new();
    let status = stream_while(command, |output| captured.extend(output), should_continue)?;
    Ok(ProgramOutcome { status, output: String::from_utf8_lossy(&captured).trim().to_owned() })
}

/// Like [`run_while`], but passes the output to `on_output` as it arrives. Returns the exit status,
/// or `None` if the caller gave up on the program.
///
/// # Errors
/// The program cannot be started.
pub fn stream_while(
    command: &mut Command,
    mut on_output: impl FnMut(&[u8]),
    mut should_continue: impl FnMut() -> bool,
) -> io::Result<Option<ExitStatus>> {
    let (mut reader, writer) = io::pipe()?;
    fcntl_setfl(&reader, OFlags::NONBLOCK)?;
    command
        .stdin(Stdio::null())
        .stdout(writer.try_clone()?)
        .stderr(writer)
        .process_group(0)
        .env_remove(NOTIFY_SOCKET_VARIABLE);

    // Consume the command, because the ends of the pipe that it holds would hide the program's
    // exit.
    let command = std::mem::replace(command, Command::new(command.get_program()));
    let Some(mut child) = spawn_while(command, &mut should_continue)? else {
        return Ok(None);
    };

    let mut terminated_at = None::<Instant>;
    let mut delay = Duration::from_micros(250);
    let status = loop {
        let status = child.try_wait()?;
        let mut output = Vec::new();
        let closed = read_available_output(&mut reader, &mut output);
        on_output(&output);
        if status.is_some() {
            break status.filter(|status| terminated_at.is_none() || status.success());
        }
        match terminated_at {
            Some(terminated_at) if terminated_at.elapsed() >= TERMINATION_GRACE => {
                signal_process_group(&child, Signal::KILL);
                spawn_detached(move || drop(child.wait()));
                break None;
            }
            None if !should_continue() => {
                signal_process_group(&child, Signal::TERM);
                terminated_at = Some(Instant::now());
            }
            _ => {}
        }

        if closed {
            thread::sleep(delay);
            delay = (delay * 2).min(Duration::from_millis(20));
        } else {
            let _ = poll(&mut [PollFd::new(&reader, PollFlags::IN)], Some(&EXIT_POLL_INTERVAL));
        }
    };
    Ok(status)
}

/// Starts a program in another thread, because that blocks while the disk with the program hangs.
/// Returns `None` if `should_continue` returns false first. A program that starts after that is
/// killed at once.
fn spawn_while(
    mut command: Command,
    should_continue: &mut impl FnMut() -> bool,
) -> io::Result<Option<Child>> {
    let (sender, spawned) = channel();
    let spawn = move || {
        let child =
            command.spawn().inspect(unprotect_child).map(|child| UnclaimedChild(Some(child)));
        drop(command);
        let _ = sender.send(child);
    };
    if let Err(unstarted) = try_spawn_thread(spawn) {
        unstarted();
    }
    loop {
        match spawned.recv_timeout(SPAWN_POLL_INTERVAL) {
            Ok(child) => return Ok(child?.0.take()),
            Err(RecvTimeoutError::Timeout) if should_continue() => {}
            Err(_) => return Ok(None),
        }
    }
}

/// A program that has started. It is killed on drop, unless the caller has taken it.
struct UnclaimedChild(Option<Child>);

impl Drop for UnclaimedChild {
    fn drop(&mut self) {
        if let Some(mut child) = self.0.take() {
            signal_process_group(&child, Signal::KILL);
            spawn_detached(move || drop(child.wait()));
        }
    }
}

/// Appends the output that is available now to `captured`, at most 1 MiB so that endless output
/// cannot block the caller. Returns whether the pipe has reached its end.
fn read_available_output(reader: &mut PipeReader, captured: &mut Vec<u8>) -> bool {
    const MAX_BYTES_PER_CALL: u64 = 1 << 20;
    reader
        .take(MAX_BYTES_PER_CALL)
        .read_to_end(captured)
        .is_ok_and(|count| (count as u64) < MAX_BYTES_PER_CALL)
}

/// Sends `signal` to the process group of `child`, and ignores errors.
fn signal_process_group(child: &Child, signal: Signal) {
    let _ = kill_process_group(Pid::from_child(child), signal);
}

/// Runs `work` in a thread that nobody waits for. If there is no memory for a thread, the work is
/// not done.
pub fn spawn_detached(work: impl FnOnce() + Send + 'static) {
    let _ = thread::Builder::new().spawn(work);
}

/// Runs `work` in a new thread. If the machine cannot start one, `work` is returned as the error.
pub fn try_spawn_thread<F: FnOnce() + Send + 'static>(work: F) -> Result<(), F> {
    let (sender, receiver) = std::sync::mpsc::sync_channel::<F>(1);
    let _ = thread::Builder::new().spawn(move || receiver.recv().map(|work| work()));
    sender.send(work).map_err(|unsent| unsent.0)
}

/// Runs `work` in a new thread and returns its result, for work on a disk that may never answer.
///
/// Returns `None` if the thread cannot start or has not finished within `timeout`. In the latter
/// case it keeps running.
pub fn run_in_thread_with_timeout<T: Send + 'static>(
    timeout: Duration,
    work: impl FnOnce() -> T + Send + 'static,
) -> Option<T> {
    let (sender, receiver) = channel();
    spawn_detached(move || drop(sender.send(work())));
    receiver.recv_timeout(timeout).ok()
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn each_kind_of_failure_has_its_own_variant() {
        let fail = |millis, program: &str, line: &str| {
            run_cancellable(
                Duration::from_millis(millis),
                Command::new(program).args(["-c", line]),
                || false,
            )
            .unwrap_err()
        };
        assert!(
            matches!(fail(30_000, "sh", "echo why; exit 3"), ProgramError::Failed { output } if output == "why")
        );
        assert!(
            matches!(fail(30_000, "sh", "exit 3"), ProgramError::FailedSilently { status, .. } if status.code() == Some(3))
        );
        assert!(matches!(fail(100, "sh", "sleep 30"), ProgramError::TimedOut { .. }));

        let missing = fail(30_000, "/no/such/program", "");
        assert!(
            matches!(missing, ProgramError::NotStarted { source, .. } if source.kind() == io::ErrorKind::NotFound)
        );
    }

    fn run_shell(seconds: u64, script: &str) -> Result<String, String> {
        run_with_timeout(Duration::from_secs(seconds), Command::new("sh").args(["-c", script]))
    }

    #[test]
    fn returns_combined_output_or_failure() {
        assert_eq!(run_shell(5, "echo one; echo two >&2"), Ok("one\ntwo".to_owned()));
        assert_eq!(run_shell(5, "echo why; exit 3"), Err("why".to_owned()));
        assert_eq!(run_shell(5, "exit 3"), Err("sh: exit status: 3".to_owned()));
        assert!(
            run_with_timeout(Duration::from_secs(1), &mut Command::new("/no/such/program"))
                .is_err()
        );
        assert_eq!(run_shell(5, "head -c 200000 /dev/zero | tr '\\0' x").unwrap().len(), 200_000);
    }

    #[test]
    fn never_waits_much_longer_than_allowed() {
        let begin = Instant::now();
        assert_eq!(
            run_shell(1, "trap '' TERM; sleep 30; sleep 30"),
            Err("sh did not end within 1 s".to_owned())
        );
        // A process that has left the group keeps the output open.
        assert_eq!(run_shell(5, "setsid sleep 20 & echo done"), Ok("done".to_owned()));
        assert!(begin.elapsed() < Duration::from_secs(10), "{:?}", begin.elapsed());
    }

    #[test]
    fn hanging_work_is_abandoned_after_timeout() {
        assert_eq!(run_in_thread_with_timeout(Duration::from_secs(30), || 7), Some(7));
        assert_eq!(
            run_in_thread_with_timeout(Duration::from_millis(50), || thread::sleep(
                Duration::from_secs(30)
            )),
            None
        );
    }
}
