//! Runs a `ProxyCommand`, a program whose standard input and output are the connection. The entry
//! point is [`ProxyProcess::start`].

use std::io::{self, Read};
use std::os::fd::OwnedFd;
use std::os::unix::net::UnixStream;
use std::os::unix::process::CommandExt;
use std::path::Path;
use std::process::{Command, Stdio};
use std::sync::mpsc;
use std::thread;
use std::time::Duration;

use super::settings::ResolvedSshSettings;
use super::settings_error;
use crate::RemoteError;

/// How long to wait for a failed program to exit and deliver its error message.
const EXIT_TIMEOUT: Duration = Duration::from_millis(500);

/// A running `ProxyCommand`. It delivers the program's standard error once the program has ended.
pub(super) struct ProxyProcess(mpsc::Receiver<String>);

impl ProxyProcess {
    /// Starts `command_line` in the user's shell, and returns the process and the local end of the
    /// connection. The program ends when that socket closes.
    pub fn start(
        settings: &ResolvedSshSettings,
        command_line: &str,
    ) -> Result<(Self, OwnedFd), RemoteError> {
        let failed =
            |e: io::Error| settings_error(settings, format!("ProxyCommand {command_line}: {e}"));
        let (near, far) = UnixStream::pair().map_err(failed)?;
        let shell = std::env::var_os("SHELL")
            .filter(|shell| !shell.is_empty())
            .unwrap_or_else(|| "/bin/sh".into());

        // In its own process group, the program does not receive Ctrl-C, so mfsctl can finish what
        // it has started. In its own session too, a program that prompts on the terminal fails with
        // a message instead of being stopped silently.
        let mut command =
            Command::new(which::which("setsid").as_deref().unwrap_or(Path::new("env")));
        command.arg(shell).arg("-c").arg(format!("exec {command_line}")).process_group(0);
        command
            .stdin(OwnedFd::from(far.try_clone().map_err(failed)?))
            .stdout(OwnedFd::from(far))
            .stderr(Stdio::piped());

        let mut child = command.spawn().map_err(failed)?;
        // The command holds the far end of the socket pair, and the connection ends only when all
        // copies of it are closed.
        drop(command);

        let (send, receive) = mpsc::channel();
        let watch = move || {
            let mut captured = Vec::new();
            if let Some(mut stderr) = child.stderr.take() {
                let _ = stderr.by_ref().take(16 * 1024).read_to_end(&mut captured);
                let _ = io::copy(&mut stderr, &mut io::sink());
            }
            let _ = child.wait();
            let _ = send.send(String::from_utf8_lossy(&captured).trim().to_owned());
        };
        thread::Builder::new().name("proxy".to_owned()).spawn(watch).map_err(failed)?;
        Ok((Self(receive), near.into()))
    }

    /// Returns the last line of the program's standard error. Returns `None` if it printed nothing
    /// or does not end within [`EXIT_TIMEOUT`].
    pub fn last_error_line(&self) -> Option<String> {
        let stderr = self.0.recv_timeout(EXIT_TIMEOUT).ok()?;
        stderr.lines().last().map(str::to_owned)
    }
}
