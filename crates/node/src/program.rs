//! Runs a program, and never waits much longer than it may take: not even for one that is stuck in the kernel.

use std::io::{self, PipeReader, Read};
use std::os::unix::process::CommandExt;
use std::process::{Child, Command, ExitStatus, Stdio};
use std::sync::mpsc::channel;
use std::thread;
use std::time::{Duration, Instant};

use rustix::event::{PollFd, PollFlags, Timespec, poll};
use rustix::fs::{OFlags, fcntl_setfl};
use rustix::process::{Pid, Signal, kill_process_group};

/// How long the end of a program is waited for after it was asked to end.
const GRACE: Duration = Duration::from_secs(1);
/// A program's end closes its output, which is noticed at once; unless a process of its own keeps that open.
const LOOK_EVERY: Timespec = Timespec { tv_sec: 0, tv_nsec: 50_000_000 };

/// How a program ended.
pub struct Ran {
    /// None: it was given up.
    pub status: Option<ExitStatus>,
    pub said: String,
}

/// Gives what it said.
///
/// # Errors
/// What it said, where it failed or did not end within that time.
pub fn run(limit: Duration, command: &mut Command) -> Result<String, String> {
    let (program, begin) = (command.get_program().to_string_lossy().into_owned(), Instant::now());
    let Ran { status, said } = run_while(command, || begin.elapsed() < limit).map_err(|e| format!("{program}: {e}"))?;
    match status {
        Some(status) if status.success() => Ok(said),
        Some(_) if !said.is_empty() => Err(said),
        Some(status) => Err(format!("{program}: {status}")),
        None => Err(format!("{program} did not end within {} s", limit.as_secs())),
    }
}

/// Lets it run as long as `goes_on` says so, which is asked many times a second.
///
/// # Errors
/// It cannot be started.
pub fn run_while(command: &mut Command, mut goes_on: impl FnMut() -> bool) -> io::Result<Ran> {
    let (mut output, writer) = io::pipe()?;
    fcntl_setfl(&output, OFlags::NONBLOCK)?;
    let spawned = command.stdin(Stdio::null()).stdout(writer.try_clone()?).stderr(writer).process_group(0).spawn();
    // What it keeps of the pipe would hide the end.
    command.stdout(Stdio::null()).stderr(Stdio::null());
    let mut child = spawned?;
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

/// For work on a disk that may never answer: none where it has not ended within that time, or could not begin.
pub fn aside<T: Send + 'static>(limit: Duration, work: impl FnOnce() -> T + Send + 'static) -> Option<T> {
    let (done, result) = channel();
    background(move || drop(done.send(work())));
    result.recv_timeout(limit).ok()
}

#[cfg(test)]
mod tests {
    use super::*;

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
