//! Drives one authenticated, nonblocking SSH session: waiting for its socket, keepalives, and the
//! held command. The entry point is [`SshLink`].
//!
//! All waiting happens in [`SshLink::wait`], which also does the periodic work: it sends the
//! `alive` lines and the keepalives, and detects a dead peer. libssh2 continues a partly sent
//! packet only when the same call is repeated, so after EAGAIN a call must either be repeated until
//! it completes or the link must be abandoned.

use std::collections::VecDeque;
use std::io::{self, Read, Write};
use std::os::fd::{AsFd, OwnedFd};
use std::sync::Arc;
use std::thread;
use std::time::{Duration, Instant};

use rustix::event::{PollFd, PollFlags, Timespec, poll};
use ssh2::{BlockDirections, Channel, Session};

use super::SshOptions;
use super::error_code::{is_channel_refused, is_disconnected, is_would_block, ssh_error_message};
use crate::{CommandExit, RemoteError};

/// How long a peer may take to open or close a channel.
pub(super) const CHANNEL_TIMEOUT: Duration = Duration::from_secs(15);
/// How long the first response after a login may take.
///
/// sshd opens the PAM session before it reads again, and pam_systemd waits 25 s for a hanging
/// systemd-logind. Newer versions wait two minutes, which is too long here: all hosts wait for a
/// hanging one, and they should wait no longer than for a host that hangs before the login (three
/// times `connect_timeout`).
const FIRST_RESPONSE_TIMEOUT: Duration = Duration::from_secs(30);
/// How often opening a channel is attempted while the server refuses it. The attempts take just
/// over a second in total.
const MAX_CHANNEL_OPEN_ATTEMPTS: u32 = 8;
/// The longest sleep between two checks of the clock.
const MAX_POLL_TIME: Duration = Duration::from_secs(1);
/// The keepalive interval that libssh2 itself enforces, in seconds. This is its smallest possible
/// value.
const LIBSSH2_KEEPALIVE_SECONDS: u32 = 2;
/// The number of bytes that are retained of the held command's output, to explain why it ended.
const HELD_OUTPUT_TAIL_LENGTH: usize = 2048;

/// The reason why an operation on an [`SshLink`] failed.
pub(super) enum LinkFailure {
    /// The deadline passed, and the operation may be half done.
    TimedOut,
    /// libssh2 reported an error other than a disconnection, such as a refusal by the peer.
    Ssh(ssh2::Error),
    Lost(RemoteError),
}

/// An authenticated, nonblocking SSH session with its socket and its keepalive state.
pub(super) struct SshLink {
    pub node: String,
    session: Session,
    socket: Arc<OwnedFd>,
    /// See [`SshOptions::keepalive_interval`].
    keepalive_interval: Duration,
    /// See [`SshOptions::silence_timeout`].
    silence_timeout: Duration,
    last_keepalive: Instant,
    unanswered_since: Option<Instant>,
    /// Whether the peer has sent anything since the login.
    has_answered: bool,
    held_command: Option<HeldCommand>,
    lost_reason: Option<String>,
}

/// A command that runs for the lifetime of the link and receives periodic `alive` lines.
struct HeldCommand {
    channel: Channel,
    outgoing: VecDeque<u8>,
    last_heartbeat: Instant,
    output_tail: VecDeque<u8>,
    end_reason: Option<String>,
}

impl SshLink {
    /// Returns the address to which the socket is connected, if it is a TCP socket.
    pub fn peer_address(&self) -> Option<std::net::SocketAddr> {
        std::net::TcpStream::from(self.socket.try_clone().ok()?).peer_addr().ok()
    }

    /// Takes over an authenticated session and makes it nonblocking. `socket` is the socket that
    /// the session uses.
    pub fn new(node: &str, session: Session, socket: Arc<OwnedFd>, options: &SshOptions) -> Self {
        session.set_blocking(false);
        // libssh2 is called only when a keepalive is due by this link's own interval.
        session.set_keepalive(true, LIBSSH2_KEEPALIVE_SECONDS);
        let last_keepalive = Instant::now();
        let node = node.to_owned();
        let interval = options.keepalive_interval;
        let silence = options.silence_timeout;
        Self {
            node,
            session,
            socket,
            keepalive_interval: interval,
            silence_timeout: silence,
            last_keepalive,
            unanswered_since: None,
            has_answered: false,
            held_command: None,
            lost_reason: None,
        }
    }

    /// Returns the session and its socket, for a relay thread that continues with them on its own.
    pub fn into_parts(self) -> (Session, Arc<OwnedFd>) {
        (self.session, self.socket)
    }

    /// Returns the session's socket, for callers that poll it together with other descriptors.
    pub fn socket(&self) -> Arc<OwnedFd> {
        Arc::clone(&self.socket)
    }

    /// Marks the link as permanently lost and returns the error for that. The first reason is
    /// retained.
    pub fn mark_lost(&mut self, reason: impl Into<String>) -> RemoteError {
        let reason = self.lost_reason.get_or_insert_with(|| reason.into()).clone();
        RemoteError::Lost { node: self.node.clone(), reason }
    }

    /// Fails if the link has been marked as lost.
    pub fn check_not_lost(&self) -> Result<(), RemoteError> {
        match &self.lost_reason {
            Some(reason) => {
                Err(RemoteError::Lost { node: self.node.clone(), reason: reason.clone() })
            }
            None => Ok(()),
        }
    }

    /// Repeats a nonblocking libssh2 operation, waiting for the socket in between, until it
    /// succeeds, fails, or `deadline` has passed.
    pub fn retry_until<T>(
        &mut self,
        deadline: Instant,
        mut operation: impl FnMut(&Session) -> Result<T, ssh2::Error>,
    ) -> Result<T, LinkFailure> {
        loop {
            self.check_not_lost().map_err(LinkFailure::Lost)?;
            match operation(&self.session) {
                Ok(value) => return Ok(value),
                Err(e) if is_would_block(&e) => {}
                Err(e) if is_disconnected(&e) => {
                    return Err(LinkFailure::Lost(self.mark_lost(ssh_error_message(&e))));
                }
                Err(e) => return Err(LinkFailure::Ssh(e)),
            }
            if Instant::now() >= deadline {
                return Err(LinkFailure::TimedOut);
            }
            self.wait(deadline).map_err(LinkFailure::Lost)?;
        }
    }

    /// Completes a channel operation, such as opening or closing, within the channel timeout. A
    /// timeout or a refusal means a broken peer, and marks the link as lost with `description` in
    /// the reason.
    pub fn complete_or_mark_lost<T>(
        &mut self,
        description: &str,
        operation: impl FnMut(&Session) -> Result<T, ssh2::Error>,
    ) -> Result<T, RemoteError> {
        let timeout = self.effective_timeout(CHANNEL_TIMEOUT);
        match self.retry_until(Instant::now() + timeout, operation) {
            Ok(value) => Ok(value),
            Err(LinkFailure::Lost(error)) => Err(error),
            Err(LinkFailure::TimedOut) => {
                Err(self
                    .mark_lost(format!("{description}: no answer within {} s", timeout.as_secs())))
            }
            Err(LinkFailure::Ssh(e)) => {
                Err(self.mark_lost(format!("{description}: {}", ssh_error_message(&e))))
            }
        }
    }

    /// Opens a channel for a command or a shell.
    ///
    /// sshd still counts a command whose end it has read together with this request (`MaxSessions`,
    /// sshd_config(5)), so a refusal is final only when it repeats. The link stays usable after
    /// that error.
    pub fn open_channel(&mut self) -> Result<Channel, RemoteError> {
        for pause in (0..MAX_CHANNEL_OPEN_ATTEMPTS).map(|tries| Duration::from_millis(5 << tries)) {
            let opened =
                self.complete_or_mark_lost("opening a channel", |session| {
                    match session.channel_session() {
                        Err(e) if is_channel_refused(&e) => Ok(None),
                        opened => opened.map(Some),
                    }
                })?;
            if let Some(channel) = opened {
                return Ok(channel);
            }
            thread::sleep(pause);
        }

        let reason = "sshd refuses another session on this connection; mfsctl needs two at once \
                      (MaxSessions in its sshd_config)";
        Err(RemoteError::Settings { node: self.node.clone(), reason: reason.to_owned() })
    }

    /// Opens a channel and starts `command_line` in it.
    pub fn start_command(&mut self, command_line: &str) -> Result<Channel, RemoteError> {
        let mut channel = self.open_channel()?;
        self.complete_or_mark_lost("starting a command", |_| channel.exec(command_line))?;
        Ok(channel)
    }

    /// Converts the result of a nonblocking read or write. Returns `None` if the call would block,
    /// and marks the link as lost on any other error.
    pub fn check_io_result(
        &mut self,
        outcome: io::Result<usize>,
    ) -> Result<Option<usize>, RemoteError> {
        match outcome {
            Ok(n) => Ok(Some(n)),
            Err(e) if e.kind() == io::ErrorKind::WouldBlock => Ok(None),
            Err(e) => Err(self.mark_lost(e.to_string())),
        }
    }

    /// Closes a channel and returns how its command ended. The channel's output must have reached
    /// its end.
    pub fn close_and_read_exit(
        &mut self,
        channel: &mut Channel,
    ) -> Result<CommandExit, RemoteError> {
        self.complete_or_mark_lost("closing a channel", |_| channel.close())?;
        self.complete_or_mark_lost("waiting for an exit status", |_| channel.wait_close())?;
        // The exit status of a killed command reads as 0, so the signal is checked first.
        let signal = channel.exit_signal().ok().and_then(|s| s.exit_signal);
        let status = channel.exit_status().map_err(|e| self.mark_lost(ssh_error_message(&e)))?;
        Ok(signal.map_or(CommandExit::Code(status), CommandExit::Signal))
    }

    /// Sleeps until the socket is ready, periodic work is due, or `deadline` has passed, and then
    /// does the periodic work. Fails if the link is lost.
    pub fn wait(&mut self, deadline: Instant) -> Result<(), RemoteError> {
        self.send_keepalive_if_due()?;
        let mut flags = PollFlags::IN;
        if self.is_outbound_blocked() {
            flags |= PollFlags::OUT;
        }
        let time = deadline
            .saturating_duration_since(Instant::now())
            .min(MAX_POLL_TIME)
            .min(self.keepalive_interval);
        if self.poll_socket(flags, time)?.contains(PollFlags::OUT) {
            // The peer accepted data, however slowly, so the silence timeout starts again.
            self.unanswered_since = self.unanswered_since.map(|_| Instant::now());
        }
        self.run_periodic_checks()
    }

    /// Does the periodic work without waiting, and fails if the peer is gone.
    pub fn keep_alive(&mut self) -> Result<(), RemoteError> {
        self.check_not_lost()?;
        self.send_keepalive_if_due()?;
        let events = self.poll_socket(PollFlags::IN, Duration::ZERO)?;
        self.run_periodic_checks()?;
        // Nothing is reading from the socket here, so a closed connection would otherwise go
        // unnoticed.
        if events.intersects(PollFlags::RDHUP | PollFlags::HUP) {
            Err(self.mark_lost("the server closed the connection"))
        } else {
            Ok(())
        }
    }

    /// Returns the timeout for a response: `usual`, or a longer one until the peer's first response
    /// after the login.
    fn effective_timeout(&self, usual: Duration) -> Duration {
        if self.has_answered {
            usual
        } else {
            usual.max(FIRST_RESPONSE_TIMEOUT).max(self.silence_timeout)
        }
    }

    /// Returns whether libssh2 is waiting for the socket to become writable.
    fn is_outbound_blocked(&self) -> bool {
        matches!(self.session.block_directions(), BlockDirections::Outbound | BlockDirections::Both)
    }

    /// Polls the socket for `flags` for at most `timeout`, and returns the events. Incoming data
    /// counts as a sign of life, and a socket error marks the link as lost.
    fn poll_socket(
        &mut self,
        flags: PollFlags,
        timeout: Duration,
    ) -> Result<PollFlags, RemoteError> {
        let socket = Arc::clone(&self.socket);
        let mut fds = [PollFd::from_borrowed_fd(socket.as_fd(), flags | PollFlags::RDHUP)];
        let timeout = Timespec::try_from(timeout).ok();
        match poll(&mut fds, timeout.as_ref()) {
            Ok(_) | Err(rustix::io::Errno::INTR) => {}
            Err(e) => return Err(self.mark_lost(format!("poll: {e}"))),
        }

        let events = fds.first().map_or(PollFlags::empty(), PollFd::revents);
        if events.contains(PollFlags::IN) {
            self.unanswered_since = None;
            self.has_answered = true;
        }

        // Data that arrived before the error must be read first. Without a running command, nothing
        // would read it.
        let end = PollFlags::ERR | PollFlags::NVAL;
        if events.intersects(end) && !events.contains(PollFlags::IN) {
            let socket_error =
                rustix::net::sockopt::socket_error(&*socket).ok().and_then(Result::err);
            return Err(self
                .mark_lost(socket_error.map_or("the connection broke".to_owned(), |e| {
                    io::Error::from(e).to_string()
                })));
        }
        Ok(events)
    }

    /// Sends a keepalive if one is due, and starts the silence timeout.
    ///
    /// `poll_socket` must be called before the next read, because libssh2 consumes the reply
    /// without reporting it.
    fn send_keepalive_if_due(&mut self) -> Result<(), RemoteError> {
        let now = Instant::now();
        if now.duration_since(self.last_keepalive) >= self.keepalive_interval
            && !self.is_outbound_blocked()
        {
            // The keepalive is sent only if the socket is writable, because libssh2 never completes
            // a partly sent one.
            if self.poll_socket(PollFlags::OUT, Duration::ZERO)?.contains(PollFlags::OUT) {
                match self.session.keepalive_send() {
                    // Right after sending, the whole interval remains. A smaller value means that
                    // libssh2 considered it too early.
                    Ok(left) if left >= LIBSSH2_KEEPALIVE_SECONDS => {
                        self.last_keepalive = now;
                        self.unanswered_since.get_or_insert(now);
                    }
                    Ok(_) => {}
                    Err(e) if is_would_block(&e) => {}
                    Err(e) => return Err(self.mark_lost(ssh_error_message(&e))),
                }
            }
        } else if self.is_outbound_blocked() {
            // Nothing can be sent, not even a keepalive, so the silence timeout starts now.
            self.unanswered_since.get_or_insert(now);
        }
        Ok(())
    }

    /// Services the held command, and marks the link as lost if the peer has been silent for too
    /// long.
    fn run_periodic_checks(&mut self) -> Result<(), RemoteError> {
        self.service_held_command()?;
        let silence = self.effective_timeout(self.silence_timeout);
        match self.unanswered_since {
            Some(since) if since.elapsed() >= silence => {
                Err(self.mark_lost(format!("no answer for {} s", silence.as_secs())))
            }
            _ => Ok(()),
        }
    }

    /// Makes the command in `channel` the held command for the lifetime of the link.
    /// `initial_output` is what it printed after its first line, which is retained to explain its
    /// end.
    pub fn set_held_command(&mut self, channel: Channel, initial_output: &[u8]) {
        let mut held = HeldCommand {
            channel,
            outgoing: VecDeque::new(),
            last_heartbeat: Instant::now(),
            output_tail: VecDeque::new(),
            end_reason: None,
        };
        held.append_output(initial_output);
        self.held_command = Some(held);
    }

    /// Fails if the held command has ended, or if there is none although `is_required` is set.
    pub fn check_held_command(&self, is_required: bool) -> Result<(), RemoteError> {
        let reason = match &self.held_command {
            Some(HeldCommand { end_reason: Some(reason), .. }) => reason.clone(),
            None if is_required => "no background command is running".to_owned(),
            _ => return Ok(()),
        };
        Err(RemoteError::Lost { node: self.node.clone(), reason })
    }

    /// Sends one line to the held command and waits until it is written. Fails if there is no held
    /// command, or if it accepts no input in time.
    pub fn send_line(&mut self, line: &str) -> Result<(), RemoteError> {
        if let Some(held) = &mut self.held_command {
            held.outgoing.extend(line.bytes().chain(*b"\n"));
        }
        let deadline = Instant::now() + CHANNEL_TIMEOUT;
        loop {
            self.keep_alive()?;
            self.check_held_command(true)?;
            if self.held_command.as_ref().is_some_and(|held| held.outgoing.is_empty()) {
                return Ok(());
            }
            if Instant::now() >= deadline {
                return Err(self.mark_lost("the background command does not accept input"));
            }
            self.wait(deadline)?;
        }
    }

    /// Exchanges pending input and output with the held command, if there is one. An I/O error
    /// marks the link as lost.
    fn service_held_command(&mut self) -> Result<(), RemoteError> {
        let Some(held) = &mut self.held_command else { return Ok(()) };
        held.exchange_io(self.keepalive_interval).map_err(|e| self.mark_lost(e.to_string()))
    }
}

impl HeldCommand {
    /// Drains the command's output, detects its end, queues an `alive` line once per `interval`,
    /// and writes pending input, all without blocking.
    fn exchange_io(&mut self, interval: Duration) -> io::Result<()> {
        if self.end_reason.is_some() {
            return Ok(());
        }
        let mut buffer = [0; 4096];
        for stream in [0, 1] {
            loop {
                match self.channel.stream(stream).read(&mut buffer) {
                    Ok(0) => break,
                    Ok(n) => self.append_output(buffer.get(..n).unwrap_or_default()),
                    Err(e) if e.kind() == io::ErrorKind::WouldBlock => break,
                    Err(e) => return Err(e),
                }
            }
        }

        if self.channel.eof() {
            let output =
                String::from_utf8_lossy(self.output_tail.make_contiguous()).trim().to_owned();
            let output = if output.is_empty() { output } else { format!(": {output}") };
            self.end_reason = Some(format!("the background command ended{output}"));
            return Ok(());
        }

        if self.last_heartbeat.elapsed() >= interval {
            self.last_heartbeat = Instant::now();
            if self.outgoing.is_empty() {
                self.outgoing.extend(b"alive\n");
            }
        }

        while !self.outgoing.is_empty() {
            match self.channel.write(self.outgoing.make_contiguous()) {
                Ok(n) => drop(self.outgoing.drain(..n)),
                Err(e) if e.kind() == io::ErrorKind::WouldBlock => break,
                Err(e) => return Err(e),
            }
        }
        Ok(())
    }

    /// Appends `bytes` to the retained output, and discards all but the last
    /// [`HELD_OUTPUT_TAIL_LENGTH`] bytes.
    fn append_output(&mut self, bytes: &[u8]) {
        self.output_tail.extend(bytes);
        let over = self.output_tail.len().saturating_sub(HELD_OUTPUT_TAIL_LENGTH);
        self.output_tail.drain(..over);
    }
}
