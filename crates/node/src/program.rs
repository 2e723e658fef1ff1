//! Runs a program, and never waits much longer than it may take: not even for one that is stuck in the kernel.

use std::io::{self, PipeReader, Read};
use std::os::unix::process::CommandExt;
use std::process::{Child, Command, ExitStatus, Stdio};
use std::sync::mpsc::{RecvTimeoutError, channel};
use std::thread;
use std::time::{Duration, Instant};

use rustix::event::{PollFd, PollFlags, Timespec, poll};
use rustix::fs::{OFlags, fcntl_setfl};
use rustix::process::{Pid, Signal, kill_process_group};

/// How long the end of a program is waited for after it was asked to end.
const GRACE: Duration = Duration::from_secs(1);
/// A program's end closes its output, which is noticed at once; unless a process of its own keeps that open.
const LOOK_EVERY: Timespec = Timespec { tv_sec: 0, tv_nsec: 50_000_000 };
/// How often the caller's limit is checked while a program is being started.
const SPAWN_POLL: Duration = Duration::from_millis(200);

/// How a program ended.
pub struct Ran {
    /// None: it was given up.
    pub status: Option<ExitStatus>,
    pub said: String,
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

/// Gives what it said.
///
/// # Errors
/// What it said, where it failed or did not end within that time.
pub fn run(limit: Duration, command: &mut Command) -> Result<String, String> {
    run_unless(limit, command, || false).map_err(|error| error.to_string())
}

/// Like [`run`], but also ends the program as soon as `cancelled` returns true, and returns a typed error.
///
/// # Errors
/// The program could not be started, failed, or did not end.
pub fn run_unless(limit: Duration, command: &mut Command, cancelled: impl Fn() -> bool) -> Result<String, ProgramError> {
    let (program, begin) = (command.get_program().to_string_lossy().into_owned(), Instant::now());
    match run_while(command, || begin.elapsed() < limit && !cancelled()) {
        Ok(Ran { status: Some(status), said }) if status.success() => Ok(said),
        Ok(Ran { status: Some(status), said }) if said.is_empty() => Err(ProgramError::FailedSilently { program, status }),
        Ok(Ran { status: Some(_), said }) => Err(ProgramError::Failed { output: said }),
        Ok(Ran { status: None, .. }) => Err(ProgramError::TimedOut { program, limit }),
        Err(source) => Err(ProgramError::NotStarted { program, source }),
    }
}

/// Runs a program for as long as `goes_on` returns true. That is called many times a second, from before the program has started.
///
/// # Errors
/// The program cannot be started.
pub fn run_while(command: &mut Command, mut goes_on: impl FnMut() -> bool) -> io::Result<Ran> {
    let (mut output, writer) = io::pipe()?;
    fcntl_setfl(&output, OFlags::NONBLOCK)?;
    command.stdin(Stdio::null()).stdout(writer.try_clone()?).stderr(writer).process_group(0);
    // The command is used up: the ends of the pipe that it keeps would hide the program's exit.
    let command = std::mem::replace(command, Command::new(command.get_program()));
    let Some(mut child) = spawn_while(command, &mut goes_on)? else { return Ok(Ran { status: None, said: String::new() }) };
    let (mut said, mut asked, mut nap) = (Vec::new(), None::<Instant>, Duration::from_micros(250));
    let status = loop {
        let status = child.try_wait()?;
        let closed = hear(&mut output, &mut said);
        if status.is_some() {
            break status.filter(|status| asked.is_none() || status.success());
        }
        match asked {
            Some(asked) if asked.elapsed() >= GRACE => {
                end(&child, Signal::KILL);
                background(move || drop(child.wait()));
                break None;
            }
            None if !goes_on() => {
                end(&child, Signal::TERM);
                asked = Some(Instant::now());
            }
            _ => {}
        }
        if closed {
            thread::sleep(nap);
            nap = (nap * 2).min(Duration::from_millis(20));
        } else {
            let _ = poll(&mut [PollFd::new(&output, PollFlags::IN)], Some(&LOOK_EVERY));
        }
    };
    Ok(Ran { status, said: String::from_utf8_lossy(&said).trim().to_owned() })
}

/// Starts a program in another thread, because that blocks while the disk with the program hangs. Returns `None` when `goes_on` gives up
/// first; a program that starts after that is killed at once.
fn spawn_while(mut command: Command, goes_on: &mut impl FnMut() -> bool) -> io::Result<Option<Child>> {
    let (sender, spawned) = channel();
    let spawn = move || {
        let child = command.spawn().map(|child| UnclaimedChild(Some(child)));
        drop(command);
        let _ = sender.send(child);
    };
    if let Err(unstarted) = in_thread(spawn) {
        unstarted();
    }
    loop {
        match spawned.recv_timeout(SPAWN_POLL) {
            Ok(child) => return Ok(child?.0.take()),
            Err(RecvTimeoutError::Timeout) if goes_on() => {}
            Err(_) => return Ok(None),
        }
    }
}

/// A program that has started. It is killed on drop, unless the caller has taken it.
struct UnclaimedChild(Option<Child>);

impl Drop for UnclaimedChild {
    fn drop(&mut self) {
        if let Some(mut child) = self.0.take() {
            end(&child, Signal::KILL);
            background(move || drop(child.wait()));
        }
    }
}

/// Takes what is there, but not for ever from one that never stops talking. Gives whether no more can come.
fn hear(output: &mut PipeReader, said: &mut Vec<u8>) -> bool {
    const AT_ONCE: u64 = 1 << 20;
    output.take(AT_ONCE).read_to_end(said).is_ok_and(|count| (count as u64) < AT_ONCE)
}

fn end(child: &Child, signal: Signal) {
    let _ = kill_process_group(Pid::from_child(child), signal);
}

/// For what nobody waits for. Without memory for a thread it is left undone.
pub fn background(work: impl FnOnce() + Send + 'static) {
    let _ = thread::Builder::new().spawn(work);
}

/// Runs `work` in a new thread, or returns it when the machine cannot start one.
pub fn in_thread<F: FnOnce() + Send + 'static>(work: F) -> Result<(), F> {
    let (give, take) = std::sync::mpsc::sync_channel::<F>(1);
    let _ = thread::Builder::new().spawn(move || take.recv().map(|work| work()));
    give.send(work).map_err(|unsent| unsent.0)
}

/// For work on a disk that may never answer: none where it has not ended within that time, or could not begin.
pub fn aside<T: Send + 'static>(limit: Duration, work: impl FnOnce() -> T + Send + 'static) -> Option<T> {
    let (done, result) = channel();
    background(move || drop(done.send(work())));
    result.recv_timeout(limit).ok()
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn each_kind_of_failure_has_its_own_variant() {
        let fail = |millis, program: &str, line: &str| {
            run_unless(Duration::from_millis(millis), Command::new(program).args(["-c", line]), || false).unwrap_err()
        };
        assert!(matches!(fail(30_000, "sh", "echo why; exit 3"), ProgramError::Failed { output } if output == "why"));
        assert!(matches!(fail(30_000, "sh", "exit 3"), ProgramError::FailedSilently { status, .. } if status.code() == Some(3)));
        assert!(matches!(fail(100, "sh", "sleep 30"), ProgramError::TimedOut { .. }));
        let missing = fail(30_000, "/no/such/program", "");
        assert!(matches!(missing, ProgramError::NotStarted { source, .. } if source.kind() == io::ErrorKind::NotFound));
    }

    fn sh(seconds: u64, line: &str) -> Result<String, String> {
        run(Duration::from_secs(seconds), Command::new("sh").args(["-c", line]))
    }

    #[test]
    fn gives_what_was_said() {
        assert_eq!(sh(5, "echo one; echo two >&2"), Ok("one\ntwo".to_owned()));
        assert_eq!(sh(5, "echo why; exit 3"), Err("why".to_owned()));
        assert_eq!(sh(5, "exit 3"), Err("sh: exit status: 3".to_owned()));
        assert!(run(Duration::from_secs(1), &mut Command::new("/no/such/program")).is_err());
        assert_eq!(sh(5, "head -c 200000 /dev/zero | tr '\\0' x").unwrap().len(), 200_000);
    }

    #[test]
    fn never_waits_much_longer_than_allowed() {
        let begin = Instant::now();
        assert_eq!(sh(1, "trap '' TERM; sleep 30; sleep 30"), Err("sh did not end within 1 s".to_owned()));
        // One that left the group keeps the output.
        assert_eq!(sh(5, "setsid sleep 20 & echo done"), Ok("done".to_owned()));
        assert!(begin.elapsed() < Duration::from_secs(10), "{:?}", begin.elapsed());
    }

    #[test]
    fn work_that_hangs_is_left_behind() {
        assert_eq!(aside(Duration::from_secs(30), || 7), Some(7));
        assert_eq!(aside(Duration::from_millis(50), || thread::sleep(Duration::from_secs(30))), None);
    }
}
