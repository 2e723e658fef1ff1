//! Commands, the held command and TCP connections over one session.

use std::io::{self, Cursor, Read, Write};
use std::time::{Duration, Instant};

use ssh2::{Channel, Session};

use super::answer::{Marks, OutputReader};
use super::code::{channel_refused, words};
use super::link::{CHANNEL_TIME, Fault, Link};
use super::no_answer;
use super::sudo::Root;
use crate::{BEAT, Exit, Output, Printed, RemoteError, Request, STOP_TIME, Stream, Streamed, SudoFailure, Take, Transport, shell};

/// How long after the node's own deadline ours ends a command.
const GRACE: Duration = Duration::from_secs(10);
/// Longest time until the login shell begins with a command; sudo may take as long. Who has a dead disk or no memory begins with none, and
/// would be waited for until the command's own time is over. What has not begun dies with its output, also when that machine wakes up.
const BEGINS_WITHIN: Duration = Duration::from_secs(30);
/// Bytes read or written at once.
const CHUNK: usize = 32 * 1024;
/// Bytes of a streamed command's standard error that are kept, the last ones.
const STREAM_TAIL: usize = 16 * 1024;
/// Statuses with which `timeout -k` ends after it had to stop a command (timeout(1)).
const TIMED_OUT: [i32; 2] = [124, 137];
/// For bash under `timeout`: connects, prints `open` or why not, and carries bytes until either side ends. `timeout` limits only the
/// connecting: its TERM is ignored after that. The process group is its own, so the end of the input ends all that runs here.
const RELAY: &str = r#"exec 2>&1 3<>"/dev/tcp/$0/$1" || exit
trap '' TERM
echo open
exec 2>/dev/null
{ cat; kill -KILL 0; } <&0 >&3 &
exec cat <&3"#;

pub(super) struct SshTransport {
    link: Link,
    root: Root,
    /// The login that becomes root.
    user: String,
    marks: Marks,
    output_limit: usize,
    /// A command that was sent ahead.
    begun: Option<(Request, Started)>,
}

struct Started {
    channel: Channel,
    state: Exchange,
    at: Instant,
    /// When the node has ended it. A server that was slow to start it takes nothing from its time.
    until: Instant,
}

/// Argv for messages: quoted, at most 120 characters.
fn shorten(argv: &[String]) -> String {
    let line = shell::join(argv);
    if line.chars().count() <= 120 { line } else { line.chars().take(119).chain(['…']).collect() }
}

impl SshTransport {
    pub fn new(link: Link, output_limit: usize) -> Self {
        Self { link, root: Root::Login, user: String::new(), marks: Marks::new(), output_limit, begun: None }
    }

    /// Commands of this login become root's this way from now on.
    pub fn become_root(&mut self, root: Root, user: &str) {
        (self.root, self.user) = (root, user.to_owned());
    }

    /// Sends a command; `open` as in [`Exchange::new`].
    fn start(&mut self, request: &Request, open: bool) -> Result<Started, RemoteError> {
        check_argv(&self.link.node, &request.argv)?;
        let at = Instant::now();
        self.link.keep_alive()?;
        let (line, input) = self.root.carry(&self.marks, &request.argv, Some(seconds(request.deadline)), &request.stdin);
        let channel = self.link.start(&line)?;
        let until = Instant::now() + Duration::from_secs(seconds(request.deadline));
        Ok(Started { channel, state: Exchange::new(&self.marks, input, open), at, until })
    }

    /// Moves input and output until the command ends; nothing is given for one that `take` ended. Without `take` all output is kept.
    fn follow(&mut self, request: &Request, started: Started, mut take: Option<Take>) -> Result<Option<Output>, RemoteError> {
        let Started { mut channel, mut state, at, until } = started;
        // What was sent ahead may have ended long ago: its answer still has to be read.
        let ours = until.max(Instant::now()) + GRACE;
        let limit = self.output_limit;
        let mut stopping: Option<Instant> = None;
        let mut begins = Instant::now() + BEGINS_WITHIN;
        loop {
            let progress = state.step(&mut self.link, &mut channel)?;
            if let Some(take) = &mut take {
                let over = state.stderr.len().saturating_sub(STREAM_TAIL);
                state.stderr.drain(..over);
                let piece = std::mem::take(&mut state.stdout);
                if stopping.is_none() && take(&piece).is_break() {
                    state.eof_sent = false;
                    stopping = Some(Instant::now() + STOP_TIME);
                }
            } else if state.stdout.len() > limit || state.stderr.len() > limit {
                let _ = self.link.must("closing a channel", |_| channel.close());
                return Err(RemoteError::TooMuchOutput { node: self.link.node.clone(), command: shorten(&request.argv), limit });
            }
            if channel.eof() {
                break;
            }
            let now = Instant::now();
            if progress || state.out.begun || state.err.begun {
                begins = now + BEGINS_WITHIN;
            }
            let stopped = stopping.is_some_and(|until| now >= until);
            if stopped || now >= ours.min(begins) {
                // A channel that does not even close shows in `lose`; the verdict on this command is the same.
                let _ = self.link.must("closing a channel", |_| channel.close());
                return match now >= begins {
                    _ if stopped => Ok(None),
                    true => Err(self.never_started(request)),
                    false => Err(self.timeout(request, state.stdout)),
                };
            }
            if !progress {
                self.link.wait(if take.is_some() { now + BEAT } else { ours })?;
            }
        }
        if stopping.is_some() {
            self.link.finish(&mut channel)?;
            return Ok(None);
        }
        let exit = self.ended(&mut channel, &mut state)?;
        self.judge(request, Output { exit, stdout: state.stdout, stderr: state.stderr, elapsed: at.elapsed() }).map(Some)
    }

    /// How a command ended: by its own mark, else by what the server says.
    fn ended(&mut self, channel: &mut Channel, state: &mut Exchange) -> Result<Exit, RemoteError> {
        let told = self.link.finish(channel)?;
        if !state.out.begun && !state.err.begun {
            return Err(self.never_began(state, &told));
        }
        match (self.marks.take_end(&mut state.stderr), told) {
            (Some(exit), _) => Ok(exit),
            // Whoever ran it was killed together with it.
            (None, told) if told != Exit::Code(0) => Ok(told),
            (None, _) => {
                let reason = "sshd there closed the command's channel before its end (ChannelTimeout in its sshd_config?)".to_owned();
                Err(RemoteError::Lost { node: self.link.node.clone(), reason })
            }
        }
    }

    /// What was printed instead of a mark says why.
    fn never_began(&self, state: &Exchange, told: &Exit) -> RemoteError {
        let text = |reader: &OutputReader| String::from_utf8_lossy(&reader.greeting).trim().to_owned();
        let said = [text(&state.err), text(&state.out)].into_iter().find(|said| !said.is_empty());
        let said = said.unwrap_or_else(|| format!("it ended with {told:?}"));
        let lines: Vec<&str> = said.lines().collect();
        let said = lines[lines.len().saturating_sub(3)..].join("; ");
        let node = self.link.node.clone();
        match self.root {
            Root::Login => RemoteError::Shell { node, said },
            // The shell works: it has run the question for sudo, whose answer may hold for a while only.
            Root::Free | Root::Password(_) => RemoteError::Sudo { node, user: self.user.clone(), reason: SudoFailure::Denied(said) },
        }
    }

    /// Starts a command that stays, and waits for its first line. What else it has printed is in the exchange.
    fn stay(&mut self, request: &Request, carried: (String, Vec<u8>)) -> Result<(Channel, String, Exchange), RemoteError> {
        check_argv(&self.link.node, &request.argv)?;
        self.link.keep_alive()?;
        let (line, input) = carried;
        let mut channel = self.link.start(&line)?;
        let until = Instant::now() + request.deadline;
        let mut session = Exchange::new(&self.marks, input, true);
        loop {
            let progress = session.step(&mut self.link, &mut channel)?;
            let newline = session.stdout.iter().position(|b| *b == b'\n');
            if let (Some(end), true) = (newline, session.sent == session.input.len() && session.err.begun) {
                let line = String::from_utf8_lossy(session.stdout.get(..end).unwrap_or_default()).into_owned();
                session.stdout.drain(..=end);
                return Ok((channel, line, session));
            }
            if channel.eof() {
                let exit = self.link.finish(&mut channel)?;
                if !session.out.begun {
                    return Err(self.never_began(&session, &exit));
                }
                let said = String::from_utf8_lossy(&session.stderr).trim().to_owned();
                let reason = format!("the command to be held ended at once ({exit:?}): {said}");
                return Err(RemoteError::Lost { node: self.link.node.clone(), reason });
            }
            if Instant::now() >= until {
                let _ = self.link.must("closing a channel", |_| channel.close());
                return Err(self.timeout(request, Vec::new()));
            }
            if !progress {
                self.link.wait(until)?;
            }
        }
    }

    /// A TCP connection made by a command of the login, where sshd makes none.
    fn relay<'a>(&'a mut self, host: &str, port: u16, deadline: Duration) -> Result<Box<dyn Stream + 'a>, RemoteError> {
        let (node, address, begin) = (self.link.node.clone(), format!("{host}:{port}"), Instant::now());
        let (limit, port) = (seconds(deadline).to_string(), port.to_string());
        let request = Request::new(["timeout", &limit, "bash", "-c", RELAY, host, &port]).within(deadline + GRACE);
        let carried = Root::Login.carry(&self.marks, &request.argv, None, &[]);
        let (channel, line, rest) = match self.stay(&request, carried) {
            Err(RemoteError::Lost { .. }) if self.link.check().is_ok() && begin.elapsed() >= deadline => {
                return Err(no_answer(&node, &address, deadline));
            }
            Err(RemoteError::Lost { reason, .. }) if self.link.check().is_ok() => {
                return Err(RemoteError::ForwardingForbidden { node, reason });
            }
            outcome => outcome?,
        };
        let stream = TcpChannel { link: &mut self.link, channel, deadline, early: Cursor::new(rest.stdout) };
        match line.rsplit(": ").next().unwrap_or_default() {
            "open" => Ok(Box::new(stream)),
            "Connection refused" => Err(RemoteError::Refused { node, address }),
            why => Err(RemoteError::Unreachable { node, reason: format!("{address}: {why}") }),
        }
    }

    fn timeout(&self, request: &Request, printed: Vec<u8>) -> RemoteError {
        let (node, command) = (self.link.node.clone(), shorten(&request.argv));
        RemoteError::Timeout { node, command, deadline: request.deadline, printed: Printed(printed) }
    }

    fn never_started(&self, request: &Request) -> RemoteError {
        let command = format!("{} (not even started: its disk, memory or logins hang)", shorten(&request.argv));
        RemoteError::Timeout { node: self.link.node.clone(), command, deadline: BEGINS_WITHIN, printed: Printed::default() }
    }

    /// Tells an end that the node's `timeout` made from one of the command's own.
    fn judge(&self, request: &Request, output: Output) -> Result<Output, RemoteError> {
        let stopped = match &output.exit {
            Exit::Code(status) => TIMED_OUT.contains(status),
            Exit::Signal(name) => name == "KILL" || name == "TERM",
        };
        // A command may end with 124 by itself; before its time was over it did.
        if stopped && output.elapsed >= Duration::from_secs(seconds(request.deadline)) {
            return Err(self.timeout(request, output.stdout));
        }
        Ok(output)
    }
}

/// Whole seconds for `timeout`, which on some nodes takes no fractions.
fn seconds(deadline: Duration) -> u64 {
    deadline.as_secs() + u64::from(deadline.subsec_nanos() > 0 || deadline.is_zero())
}

/// Checks what a shell or libssh2 could not carry.
fn check_argv(node: &str, argv: &[String]) -> Result<(), RemoteError> {
    let settings = |reason: &str| Err(RemoteError::Settings { node: node.to_owned(), reason: reason.to_owned() });
    match argv.first() {
        None => settings("an empty command"),
        // `env` would take it for a variable.
        Some(program) if program.is_empty() || program.starts_with('-') || program.contains('=') => settings("a command without a program"),
        _ if argv.iter().any(|word| word.contains('\0')) => settings("a command with a NUL byte"),
        _ => Ok(()),
    }
}

impl Transport for SshTransport {
    fn begin(&mut self, request: &Request) -> Result<(), RemoteError> {
        let mut started = self.start(request, false)?;
        let until = Instant::now() + CHANNEL_TIME;
        // libssh2 does nothing else while a packet is half sent.
        while !started.state.has_sent_all() {
            if !started.state.step(&mut self.link, &mut started.channel)? {
                self.link.wait(until)?;
            }
            if Instant::now() >= until {
                return Err(self.link.lose("a command takes no input"));
            }
        }
        self.begun = Some((request.clone(), started));
        Ok(())
    }

    fn run(&mut self, request: &Request) -> Result<Output, RemoteError> {
        let started = match self.begun.take_if(|begun| begun.0 == *request) {
            Some((_, started)) => started,
            None => self.start(request, false)?,
        };
        self.follow(request, started, None)?.ok_or_else(|| self.timeout(request, Vec::new()))
    }

    fn stream(&mut self, request: &Request, take: Take) -> Result<Streamed, RemoteError> {
        // The end of its input is what ends the command.
        let started = self.start(request, true)?;
        Ok(self.follow(request, started, Some(take))?.map_or(Streamed::Stopped, Streamed::Ended))
    }

    fn hold(&mut self, request: &Request) -> Result<String, RemoteError> {
        let carried = self.root.carry(&self.marks, &request.argv, None, &request.stdin);
        let (channel, line, rest) = self.stay(request, carried)?;
        self.link.hold(channel, &[rest.stdout, rest.stderr].concat());
        Ok(line)
    }

    fn send_line(&mut self, line: &str) -> Result<(), RemoteError> {
        self.link.check_held(true)?;
        self.link.send_line(line)
    }

    fn keep_alive(&mut self) -> Result<(), RemoteError> {
        self.link.keep_alive()?;
        self.link.check_held(false)
    }

    fn terminal(&mut self, command: Option<&str>) -> Result<Exit, RemoteError> {
        super::terminal::attach(&mut self.link, command)
    }

    fn tcp<'a>(&'a mut self, host: &str, port: u16, deadline: Duration) -> Result<Box<dyn Stream + 'a>, RemoteError> {
        self.link.keep_alive()?;
        let until = Instant::now() + deadline;
        let node = self.link.node.clone();
        let address = format!("{host}:{port}");
        let opened = self.link.drive(until, |session: &Session| session.channel_direct_tcpip(host, port, None));
        match opened {
            Ok(channel) => Ok(Box::new(TcpChannel { link: &mut self.link, channel, deadline, early: Cursor::default() })),
            Err(Fault::Lost(error)) => Err(error),
            Err(Fault::Late) => {
                // A channel left half open would be handed to the next one who asks.
                self.link.lose(format!("no answer while connecting to {address}"));
                Err(no_answer(&node, &address, deadline))
            }
            // `AllowTcpForwarding no`. sshd 7.4 says it also where there is no route.
            Err(Fault::Ssh(e)) if words(&e).contains("prohibited") => self.relay(host, port, deadline),
            Err(Fault::Ssh(e)) if channel_refused(&e) => Err(RemoteError::Refused { node, address }),
            Err(Fault::Ssh(e)) => Err(RemoteError::Unreachable { node, reason: format!("{address}: {}", words(&e)) }),
        }
    }
}

struct Exchange {
    input: Vec<u8>,
    sent: usize,
    eof_sent: bool,
    out: OutputReader,
    err: OutputReader,
    stdout: Vec<u8>,
    stderr: Vec<u8>,
}

impl Exchange {
    /// `open`: the input stays open after its last byte.
    fn new(marks: &Marks, input: Vec<u8>, open: bool) -> Self {
        let (out, err) = (OutputReader::new(marks), OutputReader::new(marks));
        Self { input, sent: 0, eof_sent: open, out, err, stdout: Vec::new(), stderr: Vec::new() }
    }

    fn has_sent_all(&self) -> bool {
        self.sent == self.input.len() && self.eof_sent
    }

    /// Moves what can be moved now; says whether anything was.
    fn step(&mut self, link: &mut Link, channel: &mut Channel) -> Result<bool, RemoteError> {
        let mut progress = false;
        if let Some(rest) = self.input.get(self.sent..).filter(|rest| !rest.is_empty()) {
            let piece = rest.get(..CHUNK).unwrap_or(rest);
            if channel.eof() {
                // The command ended without reading it all.
                self.sent = self.input.len();
            } else if let Some(n) = link.step(channel.write(piece))? {
                self.sent += n;
                progress |= n > 0;
            }
        } else if !self.eof_sent {
            match channel.send_eof() {
                Ok(()) => {
                    self.eof_sent = true;
                    progress = true;
                }
                Err(e) if super::code::again(&e) => {}
                Err(_) if channel.eof() => self.eof_sent = true,
                Err(e) => return Err(link.lose(words(&e))),
            }
        }
        let mut buffer = [0; CHUNK];
        for (stream, reader, into) in [(0, &mut self.out, &mut self.stdout), (1, &mut self.err, &mut self.stderr)] {
            if let Some(n) = link.step(channel.stream(stream).read(&mut buffer))? {
                reader.feed(buffer.get(..n).unwrap_or_default(), into);
                progress |= n > 0;
            }
        }
        Ok(progress)
    }
}

/// A TCP connection made by the node.
struct TcpChannel<'a> {
    link: &'a mut Link,
    channel: Channel,
    /// Longest time of one read or write.
    deadline: Duration,
    /// What came while it was opened.
    early: Cursor<Vec<u8>>,
}

impl TcpChannel<'_> {
    fn repeat(&mut self, mut operation: impl FnMut(&mut Channel) -> io::Result<usize>) -> io::Result<usize> {
        let until = Instant::now() + self.deadline;
        loop {
            match operation(&mut self.channel) {
                Ok(0) if !self.channel.eof() => {}
                Err(e) if e.kind() == io::ErrorKind::WouldBlock => {}
                outcome => return outcome,
            }
            if Instant::now() >= until {
                return Err(io::ErrorKind::TimedOut.into());
            }
            self.link.wait(until).map_err(io::Error::other)?;
        }
    }
}

impl Read for TcpChannel<'_> {
    fn read(&mut self, buffer: &mut [u8]) -> io::Result<usize> {
        let early = self.early.read(buffer)?;
        if early > 0 || buffer.is_empty() { Ok(early) } else { self.repeat(|channel| channel.read(buffer)) }
    }
}

impl Write for TcpChannel<'_> {
    fn write(&mut self, bytes: &[u8]) -> io::Result<usize> {
        let piece = bytes.get(..CHUNK).unwrap_or(bytes);
        if piece.is_empty() { Ok(0) } else { self.repeat(|channel| channel.write(piece)) }
    }

    fn flush(&mut self) -> io::Result<()> {
        Ok(())
    }
}

impl Drop for TcpChannel<'_> {
    fn drop(&mut self) {
        let _ = self.link.must("closing a channel", |_| self.channel.close());
    }
}
