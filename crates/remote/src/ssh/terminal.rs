//! Attaches this process's terminal to a shell on a node. The entry point is
//! [`run_interactive_session`].

use std::io::{self, Read, Write};
use std::os::fd::AsFd;
use std::time::{Duration, Instant};

use rustix::event::{PollFd, PollFlags, Timespec, poll};
use rustix::termios::{OptionalActions, Termios, isatty, tcgetattr, tcgetwinsize, tcsetattr};
use ssh2::Channel;

use super::error_code::{is_would_block, ssh_error_message};
use super::link::SshLink;
use crate::{CommandExit, RemoteError};

/// The longest time until a change of the window size is noticed and the connection's periodic work
/// is done.
const POLL_INTERVAL: Duration = Duration::from_millis(500);
const BUFFER_SIZE: usize = 16 * 1024;

/// Keeps the terminal in raw mode, in which every key is passed on, and restores its settings on
/// drop.
struct RawModeGuard(Termios);

impl RawModeGuard {
    /// Switches the terminal on standard input to raw mode.
    fn enable() -> io::Result<Self> {
        let before = tcgetattr(io::stdin())?;
        let mut raw = before.clone();
        raw.make_raw();
        tcsetattr(io::stdin(), OptionalActions::Now, &raw)?;
        Ok(Self(before))
    }
}

impl Drop for RawModeGuard {
    fn drop(&mut self) {
        let _ = tcsetattr(io::stdin(), OptionalActions::Now, &self.0);
    }
}

/// Returns the columns and rows of this terminal, or 80 by 24 if they are unknown.
fn terminal_size() -> (u32, u32) {
    tcgetwinsize(io::stdin())
        .map_or((80, 24), |size| (u32::from(size.ws_col.max(1)), u32::from(size.ws_row.max(1))))
}

/// Runs the login shell, or `command`, with this process's input and outputs until it ends. A
/// pseudo-terminal is requested if the input is a terminal.
pub(super) fn run_interactive_session(
    link: &mut SshLink,
    command: Option<&str>,
) -> Result<CommandExit, RemoteError> {
    let node = link.node.clone();
    let terminal_error = |error: io::Error| RemoteError::Settings {
        node,
        reason: format!("this terminal: {error}"),
    };
    let interactive = isatty(io::stdin());
    let mut channel = link.open_channel()?;
    let mut reported_size = terminal_size();
    if interactive {
        let term = std::env::var("TERM").unwrap_or_else(|_| "vt100".to_owned());
        link.complete_or_mark_lost("asking for a terminal", |_| {
            channel.request_pty(&term, None, Some((reported_size.0, reported_size.1, 0, 0)))
        })?;
    }

    link.complete_or_mark_lost("starting a shell", |_| match command {
        None => channel.shell(),
        Some(line) => channel.exec(line),
    })?;

    let raw =
        if interactive { Some(RawModeGuard::enable().map_err(terminal_error)?) } else { None };
    let mut input = InputForwarder { pending: Vec::new(), is_stdin_open: true, eof_sent: false };
    loop {
        let moved = forward_output(link, &mut channel)? | input.send_pending(link, &mut channel)?;
        if channel.eof() {
            break;
        }
        if interactive && terminal_size() != reported_size {
            reported_size = terminal_size();
            link.complete_or_mark_lost("sending the window size", |_| {
                channel.request_pty_size(reported_size.0, reported_size.1, None, None)
            })?;
        }
        // Input is also read during endless output, because it may contain Ctrl-C.
        input.wait_and_read(link, if moved { Duration::ZERO } else { POLL_INTERVAL })?;
    }

    drop(raw);
    link.close_and_read_exit(&mut channel)
}

/// Copies available output of the channel to this process's standard output and standard error.
/// Returns whether there was any.
fn forward_output(link: &mut SshLink, channel: &mut Channel) -> Result<bool, RemoteError> {
    let mut buffer = [0; BUFFER_SIZE];
    let mut moved = false;
    for stream in [0, 1] {
        if let Some(n) =
            link.check_io_result(channel.stream(stream).read(&mut buffer))?.filter(|n| *n > 0)
        {
            let bytes = buffer.get(..n).unwrap_or_default();
            // If the local output is closed, the session still waits for the shell to end.
            let _ = if stream == 0 {
                write_and_flush(io::stdout(), bytes)
            } else {
                write_and_flush(io::stderr(), bytes)
            };
            moved = true;
        }
    }
    Ok(moved)
}

fn write_and_flush(mut writer: impl Write, bytes: &[u8]) -> io::Result<()> {
    writer.write_all(bytes)?;
    writer.flush()
}

/// Forwards this process's standard input to a channel.
struct InputForwarder {
    pending: Vec<u8>,
    is_stdin_open: bool,
    eof_sent: bool,
}

impl InputForwarder {
    /// Writes pending input to the channel, or sends EOF once standard input has ended. Returns
    /// whether any bytes were written.
    fn send_pending(
        &mut self,
        link: &mut SshLink,
        channel: &mut Channel,
    ) -> Result<bool, RemoteError> {
        if !self.pending.is_empty() {
            let sent = link.check_io_result(channel.write(&self.pending))?.unwrap_or_default();
            self.pending.drain(..sent);
            return Ok(sent > 0);
        }
        if !self.is_stdin_open && !self.eof_sent {
            match channel.send_eof() {
                Err(e) if is_would_block(&e) => {}
                Err(e) if !channel.eof() => return Err(link.mark_lost(ssh_error_message(&e))),
                _ => self.eof_sent = true,
            }
        }
        Ok(false)
    }

    /// Waits for at most `timeout` until the node or standard input has data, reads any new input,
    /// and does the link's periodic work.
    fn wait_and_read(&mut self, link: &mut SshLink, timeout: Duration) -> Result<(), RemoteError> {
        let socket = link.socket();
        let stdin = io::stdin();
        let mut fds = vec![PollFd::from_borrowed_fd(socket.as_fd(), PollFlags::IN)];

        // More input is read only after the node has accepted the pending input.
        let wants_input = self.is_stdin_open && self.pending.is_empty();
        if wants_input {
            fds.push(PollFd::from_borrowed_fd(stdin.as_fd(), PollFlags::IN));
        }

        let _ = poll(&mut fds, Timespec::try_from(timeout).ok().as_ref());
        if wants_input && fds.get(1).is_some_and(|fd| !fd.revents().is_empty()) {
            // This bypasses the buffer of std, whose content a later poll would not see.
            let mut buffer = [0; BUFFER_SIZE];
            if let Ok(read) = rustix::io::read(&stdin, &mut buffer[..]) {
                self.is_stdin_open = read > 0;
                self.pending.extend(buffer.get(..read).unwrap_or_default());
            }
        }
        link.wait(Instant::now())
    }
}
