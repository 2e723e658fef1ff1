//! Runs commands on this machine under the same contract as on a node, for local backups and for
//! tests of the nodes' scripts. The entry point is [`LocalTransport`].

use std::io::{self, BufRead, BufReader, Read, Write};
use std::os::unix::process::{CommandExt, ExitStatusExt};
use std::process::{Child, Command, ExitStatus, Stdio};
use std::sync::mpsc;
use std::thread;
use std::time::{Duration, Instant};

use rustix::process::{Pid, Signal, kill_process_group};

use super::{
    CommandExit, CommandOutput, CommandRequest, OutputSink, RemoteError, STREAM_POLL_INTERVAL,
    STREAM_STOP_TIMEOUT, StreamOutcome, Transport,
};
use crate::threads;

/// A transport that runs commands on this machine as the current user. Each command runs in its own
/// process group, which is killed on a timeout.
#[derive(Debug)]
pub struct LocalTransport {
    node: String,
    held_command: Option<Child>,
}

impl LocalTransport {
    /// Creates a transport that uses `node` as the name of this machine in errors.
    pub fn new(node: &str) -> Self {
        Self { node: node.to_owned(), held_command: None }
    }

    /// Spawns the command in a new process group, with `LC_ALL=C` and with piped standard input and
    /// output.
    fn spawn(&self, request: &CommandRequest, stderr: Stdio) -> Result<Child, RemoteError> {
        let failed = |reason: String| RemoteError::Settings { node: self.node.clone(), reason };
        let (program, arguments) =
            request.argv.split_first().ok_or_else(|| failed("an empty command".to_owned()))?;
        let mut command = Command::new(program);
        command.args(arguments).env("LC_ALL", "C").process_group(0);
        command.stdin(Stdio::piped()).stdout(Stdio::piped()).stderr(stderr);
        command.spawn().map_err(|e| failed(format!("cannot run {program}: {e}")))
    }

    /// Runs a command until it has ended and its outputs are closed.
    ///
    /// With a `sink`, standard output is streamed to it, and the input stays open until the sink
    /// stops the command, in which case the result is `None`. Without a sink, the input is closed
    /// once it is written, and all output is collected.
    fn run_to_completion(
        &self,
        request: &CommandRequest,
        mut sink: Option<OutputSink>,
    ) -> Result<Option<CommandOutput>, RemoteError> {
        let started = Instant::now();
        let mut child = self.spawn(request, Stdio::piped())?;
        let pieces = stream_in_background(child.stdout.take());
        let stderr = read_all_in_background(child.stderr.take());
        let (stdin_guard, close_signal) = mpsc::channel::<()>();
        let mut stdin_guard = sink.is_some().then_some(stdin_guard);
        if let Some(mut stdin) = child.stdin.take() {
            let input = request.stdin.clone();
            threads::spawn(move || {
                // A command that ends without reading its input is no error, so a broken pipe is
                // not either.
                let _ = stdin.write_all(&input);
                let _ = close_signal.recv();
            });
        }

        let mut stdout = Vec::new();
        let mut deadline = started + request.timeout;
        let reached_eof = loop {
            let piece = match pieces.recv_timeout(STREAM_POLL_INTERVAL) {
                Ok(piece) => piece,
                Err(mpsc::RecvTimeoutError::Timeout) => Vec::new(),
                Err(mpsc::RecvTimeoutError::Disconnected) => break true,
            };
            if let Some(sink) = &mut sink {
                if stdin_guard.is_some() && sink(&piece).is_break() {
                    stdin_guard = None;
                    deadline = Instant::now() + STREAM_STOP_TIMEOUT;
                }
            } else {
                stdout.extend(piece);
            }

            if Instant::now() >= deadline {
                break false;
            }
        };

        let is_stopped = sink.is_some() && stdin_guard.is_none();
        drop(stdin_guard);
        let status = wait_for_exit(&mut child, deadline);
        let stderr = stderr.recv_timeout(
            deadline.saturating_duration_since(Instant::now()).max(Duration::from_millis(100)),
        );
        let (true, Some(status), Ok(stderr)) = (reached_eof, status, stderr) else {
            kill_group(&mut child);
            return if is_stopped {
                Ok(None)
            } else {
                Err(request.timeout_error(&self.node, stdout))
            };
        };

        let output = CommandOutput {
            exit: to_command_exit(status),
            stdout,
            stderr,
            elapsed: started.elapsed(),
        };
        Ok((!is_stopped).then_some(output))
    }

    /// Builds a [`RemoteError::Lost`] for this machine.
    fn lost_error(&self, reason: impl ToString) -> RemoteError {
        RemoteError::Lost { node: self.node.clone(), reason: reason.to_string() }
    }
}

impl Transport for LocalTransport {
    fn run(&mut self, request: &CommandRequest) -> Result<CommandOutput, RemoteError> {
        self.run_to_completion(request, None)?
            .ok_or_else(|| request.timeout_error(&self.node, Vec::new()))
    }

    fn stream(
        &mut self,
        request: &CommandRequest,
        sink: OutputSink,
    ) -> Result<StreamOutcome, RemoteError> {
        Ok(self
            .run_to_completion(request, Some(sink))?
            .map_or(StreamOutcome::Stopped, StreamOutcome::Ended))
    }

    fn start_held_command(&mut self, request: &CommandRequest) -> Result<String, RemoteError> {
        let mut child = self.spawn(request, Stdio::null())?;
        if let Some(stdin) = &mut child.stdin {
            stdin
                .write_all(&request.stdin)
                .and_then(|()| stdin.flush())
                .map_err(|e| self.lost_error(e))?;
        }

        let (send, receive) = mpsc::channel();
        if let Some(stdout) = child.stdout.take() {
            threads::spawn(move || {
                let mut lines = BufReader::new(stdout);
                let mut line = String::new();
                let first = lines.read_line(&mut line).map(|_| line);
                let _ = send.send(first);
                io::copy(&mut lines, &mut io::sink())
            });
        }

        let error = match receive.recv_timeout(request.timeout) {
            Ok(Ok(line)) if !line.is_empty() => {
                self.held_command = Some(child);
                return Ok(line.trim_end_matches('\n').to_owned());
            }
            Err(mpsc::RecvTimeoutError::Timeout) => request.timeout_error(&self.node, Vec::new()),
            _ => self.lost_error("the background command ended without printing a line"),
        };
        kill_group(&mut child);
        Err(error)
    }

    fn send_line(&mut self, line: &str) -> Result<(), RemoteError> {
        self.keep_alive()?;
        let gone = self.lost_error("no background command");
        let stdin =
            self.held_command.as_mut().and_then(|child| child.stdin.as_mut()).ok_or(gone)?;
        let sent = writeln!(stdin, "{line}").and_then(|()| stdin.flush());
        sent.map_err(|e| self.lost_error(format!("the background command is gone: {e}")))
    }

    fn keep_alive(&mut self) -> Result<(), RemoteError> {
        let ended = self.held_command.as_mut().and_then(|child| child.try_wait().ok().flatten());
        match ended {
            Some(status) => {
                Err(self.lost_error(format!("the background command ended ({status})")))
            }
            None => Ok(()),
        }
    }
}

impl Drop for LocalTransport {
    fn drop(&mut self) {
        if let Some(mut child) = self.held_command.take() {
            drop(child.stdin.take());
            if wait_for_exit(&mut child, Instant::now() + Duration::from_secs(1)).is_none() {
                kill_group(&mut child);
            }
        }
    }
}

/// Reads `source` to its end in a new thread, and delivers all bytes as one message.
fn read_all_in_background(source: Option<impl Read + Send + 'static>) -> mpsc::Receiver<Vec<u8>> {
    let (send, receive) = mpsc::channel();
    threads::spawn(move || {
        let mut bytes = Vec::new();
        if let Some(mut source) = source {
            let _ = source.read_to_end(&mut bytes);
        }
        let _ = send.send(bytes);
    });
    receive
}

/// Reads `source` in a new thread and delivers each piece as it arrives, until the source ends or
/// the receiver is dropped.
fn stream_in_background(source: Option<impl Read + Send + 'static>) -> mpsc::Receiver<Vec<u8>> {
    let (send, receive) = mpsc::sync_channel(16);
    threads::spawn(move || {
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

/// Waits for `child` to exit and returns its status. Returns `None` if it is still running at
/// `deadline` or cannot be waited for.
pub fn wait_for_exit(child: &mut Child, deadline: Instant) -> Option<ExitStatus> {
    loop {
        match child.try_wait() {
            Ok(None) if Instant::now() < deadline => thread::sleep(Duration::from_millis(2)),
            status => return status.ok().flatten(),
        }
    }
}

/// Kills the process group of `child` with SIGKILL and reaps the child.
fn kill_group(child: &mut Child) {
    if let Some(pid) = i32::try_from(child.id()).ok().and_then(Pid::from_raw) {
        let _ = kill_process_group(pid, Signal::KILL);
    }
    let _ = child.wait();
}

/// Converts a process status to an exit code or a signal name. An unknown signal is named by its
/// number.
fn to_command_exit(status: ExitStatus) -> CommandExit {
    let signal = status.signal().unwrap_or(0);
    let name = || signal_name(signal).map_or_else(|| signal.to_string(), str::to_owned);
    status.code().map_or_else(|| CommandExit::Signal(name()), CommandExit::Code)
}

/// Returns the name, without `SIG`, of a Linux signal that commonly terminates programs
/// (signal(7)), or `None` for other numbers.
pub(super) fn signal_name(number: i32) -> Option<&'static str> {
    let names = [
        (1, "HUP"),
        (2, "INT"),
        (3, "QUIT"),
        (4, "ILL"),
        (6, "ABRT"),
        (7, "BUS"),
        (8, "FPE"),
        (9, "KILL"),
    ];
    let more = [(10, "USR1"), (11, "SEGV"), (12, "USR2"), (13, "PIPE"), (14, "ALRM"), (15, "TERM")];
    names.iter().chain(&more).find(|(n, _)| *n == number).map(|(_, name)| *name)
}

#[cfg(test)]
mod tests {
    use std::ops::ControlFlow;

    use super::*;

    #[test]
    fn a_script_gives_both_outputs_and_its_status() {
        let mut transport = LocalTransport::new("here");
        let output =
            transport.run(&CommandRequest::script("echo out; echo err >&2; exit 7")).unwrap();
        assert_eq!(
            (output.stdout_text().as_str(), output.stderr_text().as_str(), output.exit),
            ("out\n", "err\n", CommandExit::Code(7))
        );
        let killed = transport.run(&CommandRequest::new(["sh", "-c", "kill -KILL $$"])).unwrap();
        assert_eq!(killed.exit, CommandExit::Signal("KILL".into()));
        assert!(matches!(
            transport.run(&CommandRequest::new(["/no/such/program"])),
            Err(RemoteError::Settings { .. })
        ));
    }

    #[test]
    fn big_input_and_output_do_not_block_each_other() {
        let input: Vec<u8> = (0..3_000_000_u32).map(|n| n.to_le_bytes()[0]).collect();
        let request = CommandRequest { stdin: input.clone(), ..CommandRequest::new(["cat"]) };
        assert_eq!(LocalTransport::new("here").run(&request).unwrap().stdout, input);
        assert!(
            LocalTransport::new("here")
                .run(&CommandRequest { stdin: input, ..CommandRequest::new(["true"]) })
                .unwrap()
                .success()
        );
    }

    #[test]
    fn timeout_kills_the_whole_process_group() {
        let request =
            CommandRequest::script("sleep 30 & wait").with_timeout(Duration::from_millis(100));
        let started = Instant::now();
        assert!(matches!(
            LocalTransport::new("here").run(&request),
            Err(RemoteError::Timeout { .. })
        ));
        assert!(started.elapsed() < Duration::from_secs(15));
    }

    #[test]
    fn stream_is_delivered_incrementally_and_ends_when_input_closes() {
        let mut transport = LocalTransport::new("here");
        // The script prints forever, but watches its input and ends when that closes.
        let watch = "exec 3<&0; (while echo tick; do sleep 0.05; done) & p=$!; while read -r _; do \
                     :; done <&3; kill $p; : >\"$0\"";
        let mut received = Vec::new();
        let mut calls = 0;
        let dir = tempfile::tempdir().unwrap();
        let over = dir.path().join("over").display().to_string();
        let end =
            transport.stream(&CommandRequest::new(["sh", "-c", watch, &over]), &mut |piece| {
                calls += 1;
                received.extend_from_slice(piece);
                if received.len() >= 15 {
                    ControlFlow::Break(())
                } else {
                    ControlFlow::Continue(())
                }
            });

        assert!(
            matches!(end, Ok(StreamOutcome::Stopped))
                && calls >= 2
                && received.starts_with(b"tick\n"),
            "{end:?} {calls} {received:?}"
        );
        assert!(std::path::Path::new(&over).exists(), "it ended by itself, it was not killed");

        let ended = transport.stream(
            &CommandRequest::new(["sh", "-c", "echo x; echo why >&2; exit 3"]),
            &mut |_| ControlFlow::Continue(()),
        );
        let Ok(StreamOutcome::Ended(output)) = ended else { unreachable!("{ended:?}") };
        assert_eq!(
            (output.exit.clone(), output.stderr_text().as_str()),
            (CommandExit::Code(3), "why\n")
        );

        let endless = CommandRequest::new(["sleep", "30"]).with_timeout(Duration::from_millis(300));
        assert!(matches!(
            transport.stream(&endless, &mut |_| ControlFlow::Continue(())),
            Err(RemoteError::Timeout { .. })
        ));

        // A command that ignores the end of its input is killed.
        let deaf = transport
            .stream(&CommandRequest::new(["sleep", "30"]), &mut |_| ControlFlow::Break(()));
        assert!(matches!(deaf, Ok(StreamOutcome::Stopped)));
    }

    #[test]
    fn held_command_receives_lines_and_its_exit_is_detected() {
        let mut transport = LocalTransport::new("here");
        let request =
            CommandRequest::new(["sh", "-c", "echo ready; read line; echo \"$line\" >&2"]);
        assert_eq!(transport.start_held_command(&request).unwrap(), "ready");
        assert!(transport.keep_alive().is_ok() && transport.send_line("bye").is_ok());
        let deadline = Instant::now() + Duration::from_secs(30);
        while transport.keep_alive().is_ok() {
            assert!(Instant::now() < deadline, "the end of the held command was not noticed");
            thread::sleep(Duration::from_millis(5));
        }
        assert!(transport.send_line("again").is_err());
    }
}
