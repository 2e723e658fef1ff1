//! Runs commands, the held command and TCP tunnels over one SSH session. The entry point is
//! [`SshTransport`].

use std::cell::RefCell;
use std::io::{self, Cursor, Read, Write};
use std::rc::Rc;
use std::time::{Duration, Instant};

use ssh2::{Channel, Session};

use super::connect_timeout_error;
use super::direct::DirectRoute;
use super::error_code::{is_channel_refused, ssh_error_message};
use super::link::{CHANNEL_TIMEOUT, LinkFailure, SshLink};
use super::login_shell::{OutputMarkers, OutputReader};
use super::settings::ResolvedSshSettings;
use super::sudo::RootAccess;
use crate::{
    CommandExit, CommandOutput, CommandRequest, OutputSink, PartialStdout, RemoteError,
    STREAM_POLL_INTERVAL, STREAM_STOP_TIMEOUT, StreamOutcome, SudoFailure, Transport, TunnelStream,
    shell,
};

/// How long after the timeout on the node the local timeout ends a command.
const LOCAL_TIMEOUT_GRACE: Duration = Duration::from_secs(10);
/// How long the login shell, including sudo, may take to start a command.
///
/// A host with a dead disk or without free memory starts none, and would otherwise be waited for
/// until the command's own timeout. A command that has not started dies when its output is closed,
/// even if the host recovers later.
const COMMAND_START_TIMEOUT: Duration = Duration::from_secs(30);
/// How long further connections are added to a pool. Each takes a round trip, and a server may
/// close the first ones if they stay idle.
const POOL_OPENING_TIME: Duration = Duration::from_secs(1);
/// Bytes read or written at once.
const BUFFER_SIZE: usize = 32 * 1024;
/// The number of bytes that are retained from the end of a streamed command's standard error.
const STREAM_STDERR_TAIL_LENGTH: usize = 16 * 1024;
/// The exit codes of `timeout -k` after it had to stop a command (timeout(1)).
const TIMEOUT_EXIT_CODES: [i32; 2] = [124, 137];
/// A bash script, run under `timeout`, that connects to a TCP port, prints `open` or the error, and
/// relays bytes until either side ends.
///
/// `timeout` limits only the connecting, because its TERM is ignored afterwards. The script has its
/// own process group, so the end of the input ends all its processes.
const TCP_RELAY_SCRIPT: &str = r#"exec 2>&1 3<>"/dev/tcp/$0/$1" || exit
trap '' TERM
echo open
exec 2>/dev/null
{ cat; kill -KILL 0; } <&0 >&3 &
exec cat <&3"#;

/// The [`Transport`] over an authenticated SSH session.
pub(super) struct SshTransport {
    link: SshLink,
    root_access: RootAccess,
    /// The login user that becomes root.
    user: String,
    markers: OutputMarkers,
    output_limit: usize,
    /// The command that was started in the background, until its result is collected.
    background_command: Option<(CommandRequest, RunningCommand)>,
    /// Whether opening a tunnel has timed out. libssh2 cannot cancel that, so the session cannot
    /// open another channel.
    has_half_open_tunnel: bool,
    /// The settings of the connection, if it uses neither a jump host nor a proxy.
    pub direct_settings: Option<ResolvedSshSettings>,
}

/// A command that has been sent to the node and whose result has not been collected.
struct RunningCommand {
    channel: Channel,
    io: CommandIo,
    started_at: Instant,
    /// When the timeout on the node ends the command. It counts from the start on the server, so a
    /// slow server does not shorten it.
    deadline: Instant,
}

/// Formats `argv` for messages as a quoted command line of at most 120 characters.
fn abbreviate_command(argv: &[String]) -> String {
    let line = shell::shell_join(argv);
    if line.chars().count() <= 120 { line } else { line.chars().take(119).chain(['…']).collect() }
}

impl SshTransport {
    /// Creates a transport that runs commands as the login user until `set_root_access` is called.
    pub fn new(link: SshLink, output_limit: usize) -> Self {
        Self {
            link,
            root_access: RootAccess::RootLogin,
            user: String::new(),
            markers: OutputMarkers::new(),
            output_limit,
            background_command: None,
            has_half_open_tunnel: false,
            direct_settings: None,
        }
    }

    /// Sets how all further commands of the login `user` obtain root privileges.
    pub fn set_root_access(&mut self, root_access: RootAccess, user: &str) {
        self.root_access = root_access;
        self.user = user.to_owned();
    }

    /// Starts `request` as root in a new channel, under the node's `timeout`. With
    /// `keep_stdin_open`, its input stays open after the last byte.
    fn start_command(
        &mut self,
        request: &CommandRequest,
        keep_stdin_open: bool,
    ) -> Result<RunningCommand, RemoteError> {
        check_argv(&self.link.node, &request.argv)?;
        let at = Instant::now();
        self.link.keep_alive()?;
        let (line, input) = self.root_access.wrap_command(
            &self.markers,
            &request.argv,
            Some(whole_seconds(request.timeout)),
            &request.stdin,
        );

        let channel = self.link.start_command(&line)?;
        let deadline = Instant::now() + Duration::from_secs(whole_seconds(request.timeout));
        Ok(RunningCommand {
            channel,
            io: CommandIo::new(&self.markers, input, keep_stdin_open),
            started_at: at,
            deadline,
        })
    }

    /// Exchanges input and output with a started command until it ends. With a `sink`, standard
    /// output is streamed to it, and the result is `None` if the sink stopped the command. Without
    /// one, all output is collected.
    fn run_to_completion(
        &mut self,
        request: &CommandRequest,
        started: RunningCommand,
        mut sink: Option<OutputSink>,
    ) -> Result<Option<CommandOutput>, RemoteError> {
        let RunningCommand { mut channel, io: mut state, started_at: at, deadline } = started;
        // A background command may have ended long ago, but its output still has to be read.
        let local_deadline = deadline.max(Instant::now()) + LOCAL_TIMEOUT_GRACE;
        let limit = self.output_limit;
        let mut stop_deadline: Option<Instant> = None;
        let mut start_deadline = Instant::now() + COMMAND_START_TIMEOUT;
        loop {
            let progress = state.transfer_once(&mut self.link, &mut channel)?;
            if let Some(sink) = &mut sink {
                let over = state.stderr.len().saturating_sub(STREAM_STDERR_TAIL_LENGTH);
                state.stderr.drain(..over);
                let piece = std::mem::take(&mut state.stdout);
                if stop_deadline.is_none() && sink(&piece).is_break() {
                    state.eof_sent = false;
                    stop_deadline = Some(Instant::now() + STREAM_STOP_TIMEOUT);
                }
            } else if state.stdout.len() > limit || state.stderr.len() > limit {
                let _ = self.link.complete_or_mark_lost("closing a channel", |_| channel.close());
                return Err(RemoteError::TooMuchOutput {
                    node: self.link.node.clone(),
                    command: abbreviate_command(&request.argv),
                    limit,
                });
            }

            if channel.eof() {
                break;
            }
            let now = Instant::now();
            if progress || state.stdout_reader.saw_marker || state.stderr_reader.saw_marker {
                start_deadline = now + COMMAND_START_TIMEOUT;
            }

            let stopped = stop_deadline.is_some_and(|deadline| now >= deadline);
            if stopped || now >= local_deadline.min(start_deadline) {
                // If the channel does not even close, the link is marked as lost. The result of
                // this command is the same.
                let _ = self.link.complete_or_mark_lost("closing a channel", |_| channel.close());
                return match now >= start_deadline {
                    _ if stopped => Ok(None),
                    true => Err(self.start_timeout_error(request)),
                    false => Err(self.timeout_error(request, state.stdout)),
                };
            }

            if !progress {
                self.link.wait(if sink.is_some() {
                    now + STREAM_POLL_INTERVAL
                } else {
                    local_deadline
                })?;
            }
        }

        if stop_deadline.is_some() {
            self.link.close_and_read_exit(&mut channel)?;
            return Ok(None);
        }

        let exit = self.read_exit_status(&mut channel, &mut state)?;
        self.detect_remote_timeout(
            request,
            CommandOutput {
                exit,
                stdout: state.stdout,
                stderr: state.stderr,
                elapsed: at.elapsed(),
            },
        )
        .map(Some)
    }

    /// Closes the channel and returns how its command ended, from the end marker or else from the
    /// server's report. Fails if the command never ran, or if the channel was closed before its
    /// end.
    fn read_exit_status(
        &mut self,
        channel: &mut Channel,
        state: &mut CommandIo,
    ) -> Result<CommandExit, RemoteError> {
        let reported_exit = self.link.close_and_read_exit(channel)?;
        if !state.stdout_reader.saw_marker && !state.stderr_reader.saw_marker {
            return Err(self.shell_failure_error(state, &reported_exit));
        }
        match (self.markers.take_exit_status(&mut state.stderr), reported_exit) {
            (Some(exit), _) => Ok(exit),
            // The wrapping shell was killed together with the command.
            (None, reported_exit) if reported_exit != CommandExit::Code(0) => Ok(reported_exit),
            (None, _) => {
                let reason = "sshd closed the channel before the command finished (ChannelTimeout \
                              in its sshd_config?)"
                    .to_owned();
                Err(RemoteError::Lost { node: self.link.node.clone(), reason })
            }
        }
    }

    /// Builds the error for a channel that ended before the begin marker, from the last lines that
    /// the login shell or sudo printed instead.
    fn shell_failure_error(&self, state: &CommandIo, reported_exit: &CommandExit) -> RemoteError {
        let text =
            |reader: &OutputReader| String::from_utf8_lossy(&reader.greeting).trim().to_owned();
        let output = [text(&state.stderr_reader), text(&state.stdout_reader)]
            .into_iter()
            .find(|output| !output.is_empty());
        let output = output.unwrap_or_else(|| format!("the shell ended with {reported_exit:?}"));
        let lines: Vec<&str> = output.lines().collect();
        let output = lines[lines.len().saturating_sub(3)..].join("; ");
        let node = self.link.node.clone();

        match self.root_access {
            RootAccess::RootLogin => RemoteError::Shell { node, output },
            // The shell works, because it has run the sudo probe. The result of that probe may have
            // been valid only temporarily.
            RootAccess::PasswordlessSudo | RootAccess::SudoWithPassword(_) => RemoteError::Sudo {
                node,
                user: self.user.clone(),
                reason: SudoFailure::Denied(output),
            },
        }
    }

    /// Starts a long-running command and waits for its first line. `wrapped` holds its command line
    /// and input. Returns the channel, that line, and the I/O state with any further output.
    fn start_and_read_first_line(
        &mut self,
        request: &CommandRequest,
        wrapped: (String, Vec<u8>),
    ) -> Result<(Channel, String, CommandIo), RemoteError> {
        check_argv(&self.link.node, &request.argv)?;
        self.link.keep_alive()?;
        let (line, input) = wrapped;
        let mut channel = self.link.start_command(&line)?;
        let deadline = Instant::now() + request.timeout;
        let mut command_io = CommandIo::new(&self.markers, input, true);
        loop {
            let progress = command_io.transfer_once(&mut self.link, &mut channel)?;
            let newline = command_io.stdout.iter().position(|b| *b == b'\n');
            if let (Some(end), true) = (
                newline,
                command_io.sent == command_io.input.len() && command_io.stderr_reader.saw_marker,
            ) {
                let line =
                    String::from_utf8_lossy(command_io.stdout.get(..end).unwrap_or_default())
                        .into_owned();
                command_io.stdout.drain(..=end);
                return Ok((channel, line, command_io));
            }

            if channel.eof() {
                let exit = self.link.close_and_read_exit(&mut channel)?;
                if !command_io.stdout_reader.saw_marker {
                    return Err(self.shell_failure_error(&command_io, &exit));
                }
                let stderr = String::from_utf8_lossy(&command_io.stderr).trim().to_owned();
                let reason =
                    format!("the background command ended immediately ({exit:?}): {stderr}");
                return Err(RemoteError::Lost { node: self.link.node.clone(), reason });
            }

            if Instant::now() >= deadline {
                let _ = self.link.complete_or_mark_lost("closing a channel", |_| channel.close());
                return Err(self.timeout_error(request, Vec::new()));
            }
            if !progress {
                self.link.wait(deadline)?;
            }
        }
    }

    /// Has sshd connect to `host:port`. Returns `None` if it forbids port forwarding.
    fn open_forwarded_channel(
        &mut self,
        host: &str,
        port: u16,
        timeout: Duration,
    ) -> Result<Option<Channel>, RemoteError> {
        self.link.keep_alive()?;
        let deadline = Instant::now() + timeout;
        let node = self.link.node.clone();
        let address = format!("{host}:{port}");
        let opened = self.link.retry_until(deadline, |session: &Session| {
            session.channel_direct_tcpip(host, port, None)
        });
        match opened {
            Ok(channel) => Ok(Some(channel)),
            Err(LinkFailure::Lost(error)) => Err(error),
            Err(LinkFailure::TimedOut) => {
                // A half-open channel would be handed to the next caller that opens one.
                self.link.mark_lost(format!("no answer while connecting to {address}"));
                self.has_half_open_tunnel = true;
                Err(connect_timeout_error(&node, &address, timeout))
            }
            // This means `AllowTcpForwarding no`. sshd 7.4 also reports it when there is no route.
            Err(LinkFailure::Ssh(e)) if ssh_error_message(&e).contains("prohibited") => Ok(None),
            Err(LinkFailure::Ssh(e)) if is_channel_refused(&e) => {
                Err(RemoteError::Refused { node, address })
            }
            Err(LinkFailure::Ssh(e)) => Err(RemoteError::Unreachable {
                node,
                reason: format!("{address}: {}", ssh_error_message(&e)),
            }),
        }
    }

    /// Opens a TCP connection from the node with a bash relay that runs as the login user, for
    /// servers that forbid port forwarding.
    fn open_tcp_via_bash<'a>(
        &'a mut self,
        host: &str,
        port: u16,
        timeout: Duration,
    ) -> Result<Box<dyn TunnelStream + 'a>, RemoteError> {
        let node = self.link.node.clone();
        let address = format!("{host}:{port}");
        let started = Instant::now();
        let limit = whole_seconds(timeout).to_string();
        let port = port.to_string();
        let request =
            CommandRequest::new(["timeout", &limit, "bash", "-c", TCP_RELAY_SCRIPT, host, &port])
                .with_timeout(timeout + LOCAL_TIMEOUT_GRACE);
        let wrapped = RootAccess::RootLogin.wrap_command(&self.markers, &request.argv, None, &[]);
        let (channel, line, rest) = match self.start_and_read_first_line(&request, wrapped) {
            Err(RemoteError::Lost { .. })
                if self.link.check_not_lost().is_ok() && started.elapsed() >= timeout =>
            {
                return Err(connect_timeout_error(&node, &address, timeout));
            }
            Err(RemoteError::Lost { reason, .. }) if self.link.check_not_lost().is_ok() => {
                return Err(RemoteError::ForwardingForbidden { node, reason });
            }
            outcome => outcome?,
        };

        let stream = TcpChannel {
            link: Rc::new(RefCell::new(&mut self.link)),
            channel,
            timeout,
            buffered: Cursor::new(rest.stdout),
        };
        match line.rsplit(": ").next().unwrap_or_default() {
            "open" => Ok(Box::new(stream)),
            "Connection refused" => Err(RemoteError::Refused { node, address }),
            detail => {
                Err(RemoteError::Unreachable { node, reason: format!("{address}: {detail}") })
            }
        }
    }

    /// Builds the [`RemoteError::Timeout`] for a command that ran too long, with the standard
    /// output that was received so far.
    fn timeout_error(&self, request: &CommandRequest, partial_stdout: Vec<u8>) -> RemoteError {
        let node = self.link.node.clone();
        let command = abbreviate_command(&request.argv);
        RemoteError::Timeout {
            node,
            command,
            timeout: request.timeout,
            partial_stdout: PartialStdout(partial_stdout),
        }
    }

    /// Builds the [`RemoteError::Timeout`] for a command that the node did not start within
    /// [`COMMAND_START_TIMEOUT`].
    fn start_timeout_error(&self, request: &CommandRequest) -> RemoteError {
        let command = format!(
            "{} (not even started: the node's disk, memory or logins hang)",
            abbreviate_command(&request.argv)
        );
        RemoteError::Timeout {
            node: self.link.node.clone(),
            command,
            timeout: COMMAND_START_TIMEOUT,
            partial_stdout: PartialStdout::default(),
        }
    }

    /// Returns a timeout error if the node's `timeout` ended the command, and otherwise the
    /// unchanged output.
    fn detect_remote_timeout(
        &self,
        request: &CommandRequest,
        output: CommandOutput,
    ) -> Result<CommandOutput, RemoteError> {
        let stopped = match &output.exit {
            CommandExit::Code(status) => TIMEOUT_EXIT_CODES.contains(status),
            CommandExit::Signal(name) => name == "KILL" || name == "TERM",
        };
        // A command may exit with 124 by itself, which is certain if its timeout had not expired.
        if stopped && output.elapsed >= Duration::from_secs(whole_seconds(request.timeout)) {
            return Err(self.timeout_error(request, output.stdout));
        }
        Ok(output)
    }
}

/// Rounds a timeout up to whole seconds, and to at least one, because `timeout` accepts no
/// fractions on some nodes.
fn whole_seconds(timeout: Duration) -> u64 {
    timeout.as_secs() + u64::from(timeout.subsec_nanos() > 0 || timeout.is_zero())
}

/// Rejects a command that a shell or libssh2 could not transmit: one that is empty, has no valid
/// program name, or contains a NUL byte.
fn check_argv(node: &str, argv: &[String]) -> Result<(), RemoteError> {
    let settings = |reason: &str| {
        Err(RemoteError::Settings { node: node.to_owned(), reason: reason.to_owned() })
    };
    match argv.first() {
        None => settings("an empty command"),
        // Such a name could be mistaken for an option or a variable assignment.
        Some(program)
            if program.is_empty() || program.starts_with('-') || program.contains('=') =>
        {
            settings("a command without a program")
        }
        _ if argv.iter().any(|word| word.contains('\0')) => settings("a command with a NUL byte"),
        _ => Ok(()),
    }
}

impl Transport for SshTransport {
    fn start_in_background(&mut self, request: &CommandRequest) -> Result<(), RemoteError> {
        let mut started = self.start_command(request, false)?;
        let deadline = Instant::now() + CHANNEL_TIMEOUT;
        // libssh2 does nothing else while a packet is half sent.
        while !started.io.has_sent_all() {
            if !started.io.transfer_once(&mut self.link, &mut started.channel)? {
                self.link.wait(deadline)?;
            }
            if Instant::now() >= deadline {
                return Err(self.link.mark_lost("the command does not accept input"));
            }
        }
        self.background_command = Some((request.clone(), started));
        Ok(())
    }

    fn run(&mut self, request: &CommandRequest) -> Result<CommandOutput, RemoteError> {
        let started = match self.background_command.take_if(|begun| begun.0 == *request) {
            Some((_, started)) => started,
            None => self.start_command(request, false)?,
        };
        self.run_to_completion(request, started, None)?
            .ok_or_else(|| self.timeout_error(request, Vec::new()))
    }

    fn stream(
        &mut self,
        request: &CommandRequest,
        sink: OutputSink,
    ) -> Result<StreamOutcome, RemoteError> {
        // Closing its input is what ends the command.
        let started = self.start_command(request, true)?;
        Ok(self
            .run_to_completion(request, started, Some(sink))?
            .map_or(StreamOutcome::Stopped, StreamOutcome::Ended))
    }

    fn start_held_command(&mut self, request: &CommandRequest) -> Result<String, RemoteError> {
        let wrapped =
            self.root_access.wrap_command(&self.markers, &request.argv, None, &request.stdin);
        let (channel, line, rest) = self.start_and_read_first_line(request, wrapped)?;
        self.link.set_held_command(channel, &[rest.stdout, rest.stderr].concat());
        Ok(line)
    }

    fn send_line(&mut self, line: &str) -> Result<(), RemoteError> {
        self.link.check_held_command(true)?;
        self.link.send_line(line)
    }

    fn keep_alive(&mut self) -> Result<(), RemoteError> {
        self.link.keep_alive()?;
        self.link.check_held_command(false)
    }

    fn attach_terminal(&mut self, command: Option<&str>) -> Result<CommandExit, RemoteError> {
        super::terminal::run_interactive_session(&mut self.link, command)
    }

    fn direct_route(&mut self) -> Option<DirectRoute> {
        let settings = self.direct_settings.clone()?;
        let peer = self.link.peer_address()?;

        // sudo removes the variable, so this command runs as the login user.
        let root_access = std::mem::replace(&mut self.root_access, RootAccess::RootLogin);
        let request = CommandRequest::new(["printenv", "SSH_CONNECTION"]);
        let output = self.run(&request.with_timeout(COMMAND_START_TIMEOUT));
        self.root_access = root_access;

        DirectRoute::new(&settings, peer, &output.ok()?.stdout_text())
    }

    fn needs_reconnect(&self) -> bool {
        self.has_half_open_tunnel
    }

    fn open_tcp<'a>(
        &'a mut self,
        host: &str,
        port: u16,
        timeout: Duration,
    ) -> Result<Box<dyn TunnelStream + 'a>, RemoteError> {
        match self.open_forwarded_channel(host, port, timeout)? {
            Some(channel) => {
                let link = Rc::new(RefCell::new(&mut self.link));
                Ok(Box::new(TcpChannel { link, channel, timeout, buffered: Cursor::default() }))
            }
            None => self.open_tcp_via_bash(host, port, timeout),
        }
    }

    fn open_tcp_pool<'a>(
        &'a mut self,
        host: &str,
        port: u16,
        timeout: Duration,
        count: usize,
    ) -> Result<Vec<Box<dyn TunnelStream + 'a>>, RemoteError> {
        // Each relay takes one of sshd's few sessions, so only one is started.
        let Some(first) = self.open_forwarded_channel(host, port, timeout)? else {
            return Ok(vec![self.open_tcp_via_bash(host, port, timeout)?]);
        };

        let started = Instant::now();
        let mut channels = vec![first];
        while channels.len() < count && started.elapsed() < POOL_OPENING_TIME {
            let Ok(Some(channel)) = self.open_forwarded_channel(host, port, timeout) else { break };
            channels.push(channel);
        }
        self.link.check_not_lost()?;

        let link = Rc::new(RefCell::new(&mut self.link));
        let into_stream = |channel| -> Box<dyn TunnelStream + 'a> {
            let link = Rc::clone(&link);
            Box::new(TcpChannel { link, channel, timeout, buffered: Cursor::default() })
        };
        Ok(channels.into_iter().map(into_stream).collect())
    }
}

/// The input that remains to be sent to a command, and the output received from it so far.
struct CommandIo {
    input: Vec<u8>,
    sent: usize,
    eof_sent: bool,
    stdout_reader: OutputReader,
    stderr_reader: OutputReader,
    stdout: Vec<u8>,
    stderr: Vec<u8>,
}

impl CommandIo {
    /// Creates the state for a command with this input. With `keep_stdin_open`, no EOF is sent
    /// after the last byte.
    fn new(markers: &OutputMarkers, input: Vec<u8>, keep_stdin_open: bool) -> Self {
        let out = OutputReader::new(markers);
        let err = OutputReader::new(markers);
        Self {
            input,
            sent: 0,
            eof_sent: keep_stdin_open,
            stdout_reader: out,
            stderr_reader: err,
            stdout: Vec::new(),
            stderr: Vec::new(),
        }
    }

    /// Returns whether all input has been sent, including the EOF if one is due.
    fn has_sent_all(&self) -> bool {
        self.sent == self.input.len() && self.eof_sent
    }

    /// Writes pending input and reads available output without blocking. Returns whether there was
    /// any progress.
    fn transfer_once(
        &mut self,
        link: &mut SshLink,
        channel: &mut Channel,
    ) -> Result<bool, RemoteError> {
        let mut progress = false;
        if let Some(rest) = self.input.get(self.sent..).filter(|rest| !rest.is_empty()) {
            let piece = rest.get(..BUFFER_SIZE).unwrap_or(rest);
            if channel.eof() {
                // The command ended without reading it all.
                self.sent = self.input.len();
            } else if let Some(n) = link.check_io_result(channel.write(piece))? {
                self.sent += n;
                progress |= n > 0;
            }
        } else if !self.eof_sent {
            match channel.send_eof() {
                Ok(()) => {
                    self.eof_sent = true;
                    progress = true;
                }
                Err(e) if super::error_code::is_would_block(&e) => {}
                Err(_) if channel.eof() => self.eof_sent = true,
                Err(e) => return Err(link.mark_lost(ssh_error_message(&e))),
            }
        }

        let mut buffer = [0; BUFFER_SIZE];
        for (stream, reader, into) in [
            (0, &mut self.stdout_reader, &mut self.stdout),
            (1, &mut self.stderr_reader, &mut self.stderr),
        ] {
            if let Some(n) = link.check_io_result(channel.stream(stream).read(&mut buffer))? {
                reader.feed(buffer.get(..n).unwrap_or_default(), into);
                progress |= n > 0;
            }
        }
        Ok(progress)
    }
}

/// A TCP connection made by the node.
struct TcpChannel<'a> {
    /// The session, which the connections of a pool share.
    link: Rc<RefCell<&'a mut SshLink>>,
    channel: Channel,
    /// The timeout of one read or write.
    timeout: Duration,
    /// The data that arrived while the connection was being opened.
    buffered: Cursor<Vec<u8>>,
}

impl TcpChannel<'_> {
    /// Repeats a nonblocking read or write on the channel until it transfers data, reaches the end,
    /// fails or times out.
    fn retry_until_ready(
        &mut self,
        mut operation: impl FnMut(&mut Channel) -> io::Result<usize>,
    ) -> io::Result<usize> {
        let deadline = Instant::now() + self.timeout;
        loop {
            match operation(&mut self.channel) {
                Ok(0) if !self.channel.eof() => {}
                Err(e) if e.kind() == io::ErrorKind::WouldBlock => {}
                outcome => return outcome,
            }
            if Instant::now() >= deadline {
                return Err(io::ErrorKind::TimedOut.into());
            }
            self.link.borrow_mut().wait(deadline).map_err(io::Error::other)?;
        }
    }
}

impl Read for TcpChannel<'_> {
    fn read(&mut self, buffer: &mut [u8]) -> io::Result<usize> {
        let early = self.buffered.read(buffer)?;
        if early > 0 || buffer.is_empty() {
            Ok(early)
        } else {
            self.retry_until_ready(|channel| channel.read(buffer))
        }
    }
}

impl Write for TcpChannel<'_> {
    fn write(&mut self, bytes: &[u8]) -> io::Result<usize> {
        let piece = bytes.get(..BUFFER_SIZE).unwrap_or(bytes);
        if piece.is_empty() {
            Ok(0)
        } else {
            self.retry_until_ready(|channel| channel.write(piece))
        }
    }

    fn flush(&mut self) -> io::Result<()> {
        Ok(())
    }
}

impl Drop for TcpChannel<'_> {
    fn drop(&mut self) {
        let mut link = self.link.borrow_mut();
        let _ = link.complete_or_mark_lost("closing a channel", |_| self.channel.close());
    }
}
