//! Runs host programs with a timeout, so that none of them can hang the lab. See [`HostCommand`].

use std::ffi::OsStr;
use std::io::{Read, Write};
use std::os::unix::process::{CommandExt, ExitStatusExt};
use std::path::Path;
use std::process::{Child, Command, ExitStatus, Stdio};
use std::sync::mpsc;
use std::time::{Duration, Instant};

use rustix::process::{Pid, Signal, kill_process_group};

use super::error::{LabError, Result};

/// A builder for one run of a host program, in its own process group and with a timeout.
#[must_use]
pub struct HostCommand {
    command: Command,
    command_line: String,
    input: Vec<u8>,
    timeout: Duration,
}

/// The exit status and the captured output of a host program.
#[derive(Debug, Clone)]
pub struct HostCommandOutput {
    /// The exit code, or `None` if a signal killed the program.
    pub code: Option<i32>,
    pub signal: Option<i32>,
    pub stdout: Vec<u8>,
    pub stderr: Vec<u8>,
}

impl HostCommandOutput {
    /// Returns whether the program exited with code 0.
    pub fn success(&self) -> bool {
        self.code == Some(0)
    }

    /// Returns stdout as text, replacing invalid UTF-8.
    pub fn stdout_text(&self) -> String {
        String::from_utf8_lossy(&self.stdout).into_owned()
    }

    /// Returns stderr as text, replacing invalid UTF-8.
    pub fn stderr_text(&self) -> String {
        String::from_utf8_lossy(&self.stderr).into_owned()
    }
}

impl HostCommand {
    /// Prepares a run of `program` in the `C.UTF-8` locale, with the default timeout of 30 s.
    pub fn new(program: &str) -> Self {
        let mut command = Command::new(program);
        command.env("LC_ALL", "C.UTF-8").process_group(0);
        Self {
            command,
            command_line: program.to_owned(),
            input: Vec::new(),
            timeout: Duration::from_secs(30),
        }
    }

    pub fn arg(mut self, arg: impl AsRef<OsStr>) -> Self {
        self.command_line.push(' ');
        self.command_line.push_str(&arg.as_ref().to_string_lossy());
        self.command.arg(arg);
        self
    }

    pub fn args<S: AsRef<OsStr>>(self, args: impl IntoIterator<Item = S>) -> Self {
        args.into_iter().fold(self, Self::arg)
    }

    pub fn env(mut self, name: &str, value: impl AsRef<OsStr>) -> Self {
        self.command.env(name, value);
        self
    }

    pub fn current_dir(mut self, dir: &Path) -> Self {
        self.command.current_dir(dir);
        self
    }

    /// Sets the bytes for standard input, which is otherwise empty.
    pub fn stdin(mut self, bytes: impl Into<Vec<u8>>) -> Self {
        self.input = bytes.into();
        self
    }

    /// Sets the time after which the program's process group is killed.
    pub fn timeout(mut self, timeout: Duration) -> Self {
        self.timeout = timeout;
        self
    }

    /// Runs the program and returns its output. Any exit other than with code 0 is an error.
    pub fn run(self) -> Result<HostCommandOutput> {
        let command_line = self.command_line.clone();
        let output = self.output()?;
        if output.success() {
            return Ok(output);
        }
        let status = match (output.code, output.signal) {
            (Some(code), _) => format!("exit {code}"),
            (None, signal) => format!("killed by signal {}", signal.unwrap_or_default()),
        };
        Err(LabError::CommandFailed { command: command_line, status, stderr: output.stderr_text() })
    }

    /// Runs the program and returns its output regardless of the exit status. Fails if the program
    /// cannot be started or times out.
    pub fn output(mut self) -> Result<HostCommandOutput> {
        self.command.stdin(if self.input.is_empty() { Stdio::null() } else { Stdio::piped() });
        self.command.stdout(Stdio::piped()).stderr(Stdio::piped());
        let mut child =
            self.command.spawn().map_err(LabError::io_context(self.command_line.clone()))?;
        if let Some(mut stdin) = child.stdin.take() {
            let input = std::mem::take(&mut self.input);
            std::thread::spawn(move || stdin.write_all(&input));
        }

        let stdout = read_in_background(child.stdout.take());
        let stderr = read_in_background(child.stderr.take());
        let status = wait_with_timeout(&mut child, self.timeout)
            .map_err(LabError::io_context(self.command_line.clone()))?;

        // A process that it left behind may keep the pipes open, so the wait for the output is
        // limited.
        let take = |from: mpsc::Receiver<Vec<u8>>| {
            from.recv_timeout(Duration::from_secs(2)).unwrap_or_default()
        };
        let stdout = take(stdout);
        let stderr = take(stderr);
        let Some(status) = status else {
            let detail = String::from_utf8_lossy(&stderr).into_owned();
            return Err(LabError::Timeout {
                what: self.command_line,
                seconds: self.timeout.as_secs(),
                detail,
            });
        };
        Ok(HostCommandOutput { code: status.code(), signal: status.signal(), stdout, stderr })
    }
}

/// Reads a pipe to its end on a new thread, and returns the channel that delivers the content.
fn read_in_background<R: Read + Send + 'static>(pipe: Option<R>) -> mpsc::Receiver<Vec<u8>> {
    let (send, receive) = mpsc::channel();
    std::thread::spawn(move || {
        let mut all = Vec::new();
        if let Some(mut pipe) = pipe {
            let _ = pipe.read_to_end(&mut all);
        }
        send.send(all)
    });
    receive
}

/// Waits for a child to exit. After the timeout, kills its whole process group and returns `None`.
fn wait_with_timeout(child: &mut Child, timeout: Duration) -> std::io::Result<Option<ExitStatus>> {
    let deadline_at = Instant::now() + timeout;
    let mut pause = Duration::from_millis(1);
    loop {
        if let Some(status) = child.try_wait()? {
            return Ok(Some(status));
        }
        if Instant::now() >= deadline_at {
            if let Some(group) = i32::try_from(child.id()).ok().and_then(Pid::from_raw) {
                let _ = kill_process_group(group, Signal::KILL);
            }
            child.wait()?;
            return Ok(None);
        }
        std::thread::sleep(pause);
        pause = (pause * 2).min(Duration::from_millis(40));
    }
}

/// Runs a command inside the image tree at `root`, with a timeout of two minutes.
pub(super) fn run_in_chroot(root: &Path, argv: &[&str]) -> Result<()> {
    HostCommand::new("chroot")
        .arg(root)
        .args(argv)
        .timeout(Duration::from_secs(120))
        .run()
        .map(drop)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn output_larger_than_a_pipe_is_drained() {
        let output = HostCommand::new("head").args(["-c", "3000000", "/dev/zero"]).run().unwrap();
        assert_eq!(output.stdout.len(), 3_000_000);
    }

    #[test]
    fn stdin_reaches_the_program() {
        assert_eq!(HostCommand::new("cat").stdin("words").run().unwrap().stdout_text(), "words");
    }

    #[test]
    fn error_contains_exit_code_and_stderr() {
        let error = HostCommand::new("sh").args(["-c", "echo why >&2; exit 3"]).run().unwrap_err();
        assert!(error.to_string().contains("exit 3\n  why"), "{error}");
    }

    #[test]
    fn timeout_kills_the_program_and_its_children() {
        let begun = Instant::now();
        let error = HostCommand::new("sh")
            .args(["-c", "sleep 60 & sleep 60"])
            .timeout(Duration::from_millis(200))
            .run()
            .unwrap_err();
        assert!(matches!(error, LabError::Timeout { .. }), "{error}");
        assert!(begun.elapsed() < Duration::from_secs(30));
    }
}
