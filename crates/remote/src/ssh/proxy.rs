//! `ProxyCommand`: a program whose input and output are the connection.

use std::io::{self, Read};
use std::os::fd::OwnedFd;
use std::os::unix::net::UnixStream;
use std::os::unix::process::CommandExt;
use std::path::Path;
use std::process::{Command, Stdio};
use std::sync::mpsc;
use std::thread;
use std::time::Duration;

use super::settings::Settings;
use super::wrong;
use crate::RemoteError;

/// What a program that failed gets to say why.
const LAST_WORDS: Duration = Duration::from_millis(500);

/// The program's standard error, once it has ended.
pub(super) struct Proxy(mpsc::Receiver<String>);

impl Proxy {
    /// Starts it, and gives this machine's end of the connection. It ends when that closes.
    pub fn start(settings: &Settings, line: &str) -> Result<(Self, OwnedFd), RemoteError> {
        let failed = |e: io::Error| wrong(settings, format!("ProxyCommand {line}: {e}"));
        let (near, far) = UnixStream::pair().map_err(failed)?;
        let shell = std::env::var_os("SHELL").filter(|shell| !shell.is_empty()).unwrap_or_else(|| "/bin/sh".into());
        // Apart from our group, Ctrl-C reaches only us: what was begun is brought to its end. Apart from our session too, a program
        // that wants to ask on the terminal fails with words; else it would be stopped there in silence.
        let mut command = Command::new(which::which("setsid").as_deref().unwrap_or(Path::new("env")));
        command.arg(shell).arg("-c").arg(format!("exec {line}")).process_group(0);
        command.stdin(OwnedFd::from(far.try_clone().map_err(failed)?)).stdout(OwnedFd::from(far)).stderr(Stdio::piped());
        let mut child = command.spawn().map_err(failed)?;
        // It holds the far end; the connection ends only when nobody does.
        drop(command);
        let (send, receive) = mpsc::channel();
        let watch = move || {
            let mut said = Vec::new();
            if let Some(mut stderr) = child.stderr.take() {
                let _ = stderr.by_ref().take(16 * 1024).read_to_end(&mut said);
                let _ = io::copy(&mut stderr, &mut io::sink());
            }
            let _ = child.wait();
            let _ = send.send(String::from_utf8_lossy(&said).trim().to_owned());
        };
        thread::Builder::new().name("proxy".to_owned()).spawn(watch).map_err(failed)?;
        Ok((Self(receive), near.into()))
    }

    /// The last line it printed, if it has ended.
    pub fn said(&self) -> Option<String> {
        let said = self.0.recv_timeout(LAST_WORDS).ok()?;
        said.lines().last().map(str::to_owned)
    }
}
