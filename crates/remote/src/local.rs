//! This machine as a node: the same contract without a network, for backups that are here and for tests of the scripts nodes run.

use std::io::{self, BufRead, BufReader, Read, Write};
use std::os::unix::process::{CommandExt, ExitStatusExt};
use std::process::{Child, Command, ExitStatus, Stdio};
use std::sync::mpsc;
use std::thread;
use std::time::{Duration, Instant};

use rustix::process::{Pid, Signal, kill_process_group};

use super::{BEAT, Exit, Output, RemoteError, Request, STOP_TIME, Streamed, Take, Transport};

/// Runs commands on this machine as the current user. Each runs in a process group of its own,
/// which is killed when its deadline passes.
#[derive(Debug)]
pub struct LocalTransport {
    node: String,
    held: Option<Child>,
}

impl LocalTransport {
    /// A transport that calls this machine `node`.
    pub fn new(node: &str) -> Self {
        Self { node: node.to_owned(), held: None }
    }

    fn spawn(&self, request: &Request, stderr: Stdio) -> Result<Child, RemoteError> {
        let failed = |reason: String| RemoteError::Settings { node: self.node.clone(), reason };
        let (program, arguments) = request.argv.split_first().ok_or_else(|| failed("an empty command".to_owned()))?;
        let mut command = Command::new(program);
        command.args(arguments).env("LC_ALL", "C").process_group(0);
        command.stdin(Stdio::piped()).stdout(Stdio::piped()).stderr(stderr);
        command.spawn().map_err(|e| failed(format!("cannot run {program}: {e}")))
    }

    /// Runs a command until it has ended and nobody holds its outputs. `take` gets what it prints as it comes; its input stays open until
    /// `take` wants no more, and nothing is given then. Without `take` its input is closed at once, and all it prints is kept.
    fn follow(&self, request: &Request, mut take: Option<Take>) -> Result<Option<Output>, RemoteError> {
        let started = Instant::now();
        let mut child = self.spawn(request, Stdio::piped())?;
        let (pieces, stderr) = (piecewise(child.stdout.take()), reader(child.stderr.take()));
        let (open, closed) = mpsc::channel::<()>();
        let mut open = take.is_some().then_some(open);
        if let Some(mut stdin) = child.stdin.take() {
            let input = request.stdin.clone();
            thread::spawn(move || {
                // A command that ends without reading its input is no error, so a broken pipe is not either.
                let _ = stdin.write_all(&input);
                let _ = closed.recv();
            });
        }
        let mut stdout = Vec::new();
        let mut until = started + request.deadline;
        let is_whole = loop {
            let piece = match pieces.recv_timeout(BEAT) {
                Ok(piece) => piece,
                Err(mpsc::RecvTimeoutError::Timeout) => Vec::new(),
                Err(mpsc::RecvTimeoutError::Disconnected) => break true,
            };
            if let Some(take) = &mut take {
                if open.is_some() && take(&piece).is_break() {
                    open = None;
                    until = Instant::now() + STOP_TIME;
                }
            } else {
                stdout.extend(piece);
            }
            if Instant::now() >= until {
                break false;
            }
        };
        let is_stopped = take.is_some() && open.is_none();
        drop(open);
        let status = ended(&mut child, until);
        let stderr = stderr.recv_timeout(until.saturating_duration_since(Instant::now()).max(Duration::from_millis(100)));
        let (true, Some(status), Ok(stderr)) = (is_whole, status, stderr) else {
            kill_group(&mut child);
            return if is_stopped { Ok(None) } else { Err(request.late(&self.node, stdout)) };
        };
        let output = Output { exit: exit_of(status), stdout, stderr, elapsed: started.elapsed() };
        Ok((!is_stopped).then_some(output))
    }

    fn lost(&self, reason: impl ToString) -> RemoteError {
        RemoteError::Lost { node: self.node.clone(), reason: reason.to_string() }
    }
}

impl Transport for LocalTransport {
    fn run(&mut self, request: &Request) -> Result<Output, RemoteError> {
        self.follow(request, None)?.ok_or_else(|| request.late(&self.node, Vec::new()))
    }

    fn stream(&mut self, request: &Request, take: Take) -> Result<Streamed, RemoteError> {
        Ok(self.follow(request, Some(take))?.map_or(Streamed::Stopped, Streamed::Ended))
    }

    fn hold(&mut self, request: &Request) -> Result<String, RemoteError> {
        let mut child = self.spawn(request, Stdio::null())?;
        if let Some(stdin) = &mut child.stdin {
            stdin.write_all(&request.stdin).and_then(|()| stdin.flush()).map_err(|e| self.lost(e))?;
        }
        let (send, receive) = mpsc::channel();
        if let Some(stdout) = child.stdout.take() {
            thread::spawn(move || {
                let mut lines = BufReader::new(stdout);
                let mut line = String::new();
                let first = lines.read_line(&mut line).map(|_| line);
                let _ = send.send(first);
                io::copy(&mut lines, &mut io::sink())
            });
        }
        let error = match receive.recv_timeout(request.deadline) {
            Ok(Ok(line)) if !line.is_empty() => {
                self.held = Some(child);
                return Ok(line.trim_end_matches('\n').to_owned());
            }
            Err(mpsc::RecvTimeoutError::Timeout) => request.late(&self.node, Vec::new()),
            _ => self.lost("the held command ended without a line"),
        };
        kill_group(&mut child);
        Err(error)
    }

    fn send_line(&mut self, line: &str) -> Result<(), RemoteError> {
        self.keep_alive()?;
        let gone = self.lost("no held command");
        let stdin = self.held.as_mut().and_then(|child| child.stdin.as_mut()).ok_or(gone)?;
        let sent = writeln!(stdin, "{line}").and_then(|()| stdin.flush());
        sent.map_err(|e| self.lost(format!("the held command is gone: {e}")))
    }

    fn keep_alive(&mut self) -> Result<(), RemoteError> {
        let ended = self.held.as_mut().and_then(|child| child.try_wait().ok().flatten());
        match ended {
            Some(status) => Err(self.lost(format!("the held command ended ({status})"))),
            None => Ok(()),
        }
    }
}

impl Drop for LocalTransport {
    fn drop(&mut self) {
        if let Some(mut child) = self.held.take() {
            drop(child.stdin.take());
            if ended(&mut child, Instant::now() + Duration::from_secs(1)).is_none() {
                kill_group(&mut child);
            }
        }
    }
}

fn reader(source: Option<impl Read + Send + 'static>) -> mpsc::Receiver<Vec<u8>> {
    let (send, receive) = mpsc::channel();
    thread::spawn(move || {
        let mut bytes = Vec::new();
        if let Some(mut source) = source {
            let _ = source.read_to_end(&mut bytes);
        }
        let _ = send.send(bytes);
    });
    receive
}

/// Hands over what can be read, piece by piece, until there is no more or nobody listens.
fn piecewise(source: Option<impl Read + Send + 'static>) -> mpsc::Receiver<Vec<u8>> {
    let (send, receive) = mpsc::sync_channel(16);
    thread::spawn(move || {
        let Some(mut source) = source else { return };
        let mut buffer = [0; 32 * 1024];
        while let Ok(n @ 1..) = source.read(&mut buffer) {
            if send.send(buffer.get(..n).unwrap_or_default().to_vec()).is_err() {
                return;
            }
        }
    });
    receive
}

/// How a program ended, if it does until then.
pub fn ended(child: &mut Child, until: Instant) -> Option<ExitStatus> {
    loop {
        match child.try_wait() {
            Ok(None) if Instant::now() < until => thread::sleep(Duration::from_millis(2)),
            status => return status.ok().flatten(),
        }
    }
}

fn kill_group(child: &mut Child) {
    if let Some(pid) = i32::try_from(child.id()).ok().and_then(Pid::from_raw) {
        let _ = kill_process_group(pid, Signal::KILL);
    }
    let _ = child.wait();
}

fn exit_of(status: ExitStatus) -> Exit {
    let signal = status.signal().unwrap_or(0);
    let name = || known_signal(signal).map_or_else(|| signal.to_string(), str::to_owned);
    status.code().map_or_else(|| Exit::Signal(name()), Exit::Code)
}

/// Name of a Linux signal without `SIG` (signal(7)), if it is one that ends programs.
pub(super) fn known_signal(number: i32) -> Option<&'static str> {
    let names = [(1, "HUP"), (2, "INT"), (3, "QUIT"), (4, "ILL"), (6, "ABRT"), (7, "BUS"), (8, "FPE"), (9, "KILL")];
    let more = [(10, "USR1"), (11, "SEGV"), (12, "USR2"), (13, "PIPE"), (14, "ALRM"), (15, "TERM")];
    names.iter().chain(&more).find(|(n, _)| *n == number).map(|(_, name)| *name)
}

#[cfg(test)]
mod tests {
    use std::ops::ControlFlow;

    use super::*;

    #[test]
    fn a_script_gives_both_outputs_and_its_status() {
        let mut here = LocalTransport::new("here");
        let output = here.run(&Request::script("echo out; echo err >&2; exit 7")).unwrap();
        assert_eq!((output.text().as_str(), output.error_text().as_str(), output.exit), ("out\n", "err\n", Exit::Code(7)));
        let killed = here.run(&Request::new(["sh", "-c", "kill -KILL $$"])).unwrap();
        assert_eq!(killed.exit, Exit::Signal("KILL".into()));
        assert!(matches!(here.run(&Request::new(["/no/such/program"])), Err(RemoteError::Settings { .. })));
    }

    #[test]
    fn big_input_and_output_do_not_block_each_other() {
        let input: Vec<u8> = (0..3_000_000_u32).map(|n| n.to_le_bytes()[0]).collect();
        let request = Request { stdin: input.clone(), ..Request::new(["cat"]) };
        assert_eq!(LocalTransport::new("here").run(&request).unwrap().stdout, input);
        assert!(LocalTransport::new("here").run(&Request { stdin: input, ..Request::new(["true"]) }).unwrap().success());
    }

    #[test]
    fn a_deadline_kills_the_whole_group() {
        let request = Request::script("sleep 30 & wait").within(Duration::from_millis(100));
        let started = Instant::now();
        assert!(matches!(LocalTransport::new("here").run(&request), Err(RemoteError::Timeout { .. })));
        assert!(started.elapsed() < Duration::from_secs(15));
    }

    #[test]
    fn a_stream_comes_piece_by_piece_and_ends_with_its_input() {
        let mut here = LocalTransport::new("here");
        // Prints for ever, as one that watches its input and ends with it.
        let watch = "exec 3<&0; (while echo tick; do sleep 0.05; done) & p=$!; while read -r _; do :; done <&3; kill $p; : >\"$0\"";
        let (mut seen, mut calls) = (Vec::new(), 0);
        let dir = tempfile::tempdir().unwrap();
        let over = dir.path().join("over").display().to_string();
        let end = here.stream(&Request::new(["sh", "-c", watch, &over]), &mut |piece| {
            calls += 1;
            seen.extend_from_slice(piece);
            if seen.len() >= 15 { ControlFlow::Break(()) } else { ControlFlow::Continue(()) }
        });
        assert!(matches!(end, Ok(Streamed::Stopped)) && calls >= 2 && seen.starts_with(b"tick\n"), "{end:?} {calls} {seen:?}");
        assert!(std::path::Path::new(&over).exists(), "it ended by itself, it was not killed");
        let ended = here.stream(&Request::new(["sh", "-c", "echo x; echo why >&2; exit 3"]), &mut |_| ControlFlow::Continue(()));
        let Ok(Streamed::Ended(output)) = ended else { unreachable!("{ended:?}") };
        assert_eq!((output.exit.clone(), output.error_text().as_str()), (Exit::Code(3), "why\n"));
        let endless = Request::new(["sleep", "30"]).within(Duration::from_millis(300));
        assert!(matches!(here.stream(&endless, &mut |_| ControlFlow::Continue(())), Err(RemoteError::Timeout { .. })));
        // One that is deaf is killed.
        let deaf = here.stream(&Request::new(["sleep", "30"]), &mut |_| ControlFlow::Break(()));
        assert!(matches!(deaf, Ok(Streamed::Stopped)));
    }

    #[test]
    fn a_held_command_hears_lines_and_its_death_is_noticed() {
        let mut here = LocalTransport::new("here");
        let request = Request::new(["sh", "-c", "echo ready; read line; echo \"$line\" >&2"]);
        assert_eq!(here.hold(&request).unwrap(), "ready");
        assert!(here.keep_alive().is_ok() && here.send_line("bye").is_ok());
        let patience = Instant::now() + Duration::from_secs(30);
        while here.keep_alive().is_ok() {
            assert!(Instant::now() < patience, "the end of the held command was not noticed");
            thread::sleep(Duration::from_millis(5));
        }
        assert!(here.send_line("again").is_err());
    }
}
