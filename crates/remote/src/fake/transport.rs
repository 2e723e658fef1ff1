//! Implements connections to fake nodes. The entry point is [`FakeConnector`].

use std::collections::{BTreeMap, VecDeque};
use std::io::{self, Read, Write};
use std::sync::{Arc, Mutex};
use std::thread;
use std::time::{Duration, Instant};

use super::host::FakeTcpService;
use super::reply::{FakeReply, FakeReplyKind};
use super::{FakeHost, RecordedCall, fake_output};
use crate::{
    CommandExit, CommandOutput, CommandRequest, ConnectionTarget, Connector, OutputSink,
    RemoteError, STREAM_POLL_INTERVAL, StreamOutcome, Transport, TunnelStream,
    lock_ignoring_poison,
};

const TUNNEL_TIMED_OUT: &str = "no answer while opening a tunnel";

/// Connects to fake nodes. Clones share the nodes.
#[derive(Clone, Default)]
pub struct FakeConnector {
    hosts: Arc<Mutex<BTreeMap<String, FakeHost>>>,
}

impl FakeConnector {
    /// Creates a connector without nodes. Each node is created when its name is first used.
    pub fn new() -> Self {
        Self::default()
    }

    /// Returns the node with this name ([`ConnectionTarget::name`]), and creates it if necessary.
    pub fn host(&self, name: &str) -> FakeHost {
        let new = || FakeHost { name: name.to_owned(), state: Arc::default() };
        lock_ignoring_poison(&self.hosts).entry(name.to_owned()).or_insert_with(new).clone()
    }
}

impl Connector for FakeConnector {
    fn connect(&self, target: &ConnectionTarget) -> Result<Box<dyn Transport>, RemoteError> {
        let host = self.host(&target.name);
        host.record(RecordedCall::Connect);
        if let Some(error) = lock_ignoring_poison(&host.state).down.clone() {
            return Err(error);
        }
        Ok(Box::new(FakeTransport { host, lost_reason: None, has_held_command: false }))
    }
}

/// A connection to a fake node.
struct FakeTransport {
    host: FakeHost,
    lost_reason: Option<String>,
    has_held_command: bool,
}

impl FakeTransport {
    /// Fails with [`RemoteError::Lost`] if the node is down or this connection was lost earlier.
    fn check_connected(&mut self) -> Result<(), RemoteError> {
        if lock_ignoring_poison(&self.host.state).down.is_some() {
            self.lost_reason.get_or_insert_with(|| "the node is down".to_owned());
        }
        match &self.lost_reason {
            Some(reason) => {
                Err(RemoteError::Lost { node: self.host.name.clone(), reason: reason.clone() })
            }
            None => Ok(()),
        }
    }

    /// Fails with [`RemoteError::Lost`] unless a held command is running.
    fn check_held_command(&self) -> Result<(), RemoteError> {
        if !self.has_held_command || lock_ignoring_poison(&self.host.state).held_command_ended {
            return Err(RemoteError::Lost {
                node: self.host.name.clone(),
                reason: "the background command ended".to_owned(),
            });
        }
        Ok(())
    }

    /// Simulates a command by waiting for the reply's delay and producing its output or error.
    fn execute_reply(
        &mut self,
        request: &CommandRequest,
        reply: FakeReply,
    ) -> Result<CommandOutput, RemoteError> {
        let started = Instant::now();
        thread::sleep(reply.delay);
        let mut output = match reply.kind {
            FakeReplyKind::Output(output) => output,
            FakeReplyKind::Dynamic(answer) => answer(request),
            // An endless command can only end by timing out.
            FakeReplyKind::EndlessStream(_) => {
                thread::sleep(request.timeout.saturating_sub(started.elapsed()));
                return Err(request.timeout_error(&self.host.name, Vec::new()));
            }
            FakeReplyKind::LoseConnection => {
                self.lost_reason = Some("connection reset by peer".to_owned());
                return self
                    .check_connected()
                    .map(|()| fake_output(CommandExit::Code(0), Vec::new(), Vec::new()));
            }
        };
        output.elapsed = started.elapsed();
        Ok(output)
    }
}

impl Transport for FakeTransport {
    fn run(&mut self, request: &CommandRequest) -> Result<CommandOutput, RemoteError> {
        self.host.record(RecordedCall::Run(request.clone()));
        self.check_connected()?;
        let reply = self.host.next_reply(request);
        self.execute_reply(request, reply)
    }

    fn stream(
        &mut self,
        request: &CommandRequest,
        take: OutputSink,
    ) -> Result<StreamOutcome, RemoteError> {
        self.host.record(RecordedCall::Stream(request.clone()));
        self.check_connected()?;
        let reply = self.host.next_reply(request);
        let FakeReplyKind::EndlessStream(pieces) = reply.kind else {
            let mut output = self.execute_reply(request, reply)?;
            let stdout = std::mem::take(&mut output.stdout);
            return Ok(if take(&stdout).is_break() {
                StreamOutcome::Stopped
            } else {
                StreamOutcome::Ended(output)
            });
        };

        let until = Instant::now() + request.timeout;
        let mut pieces = VecDeque::from(pieces);
        let mut next = Instant::now() + pieces.front().map_or(Duration::ZERO, |(pause, _)| *pause);
        loop {
            self.check_connected()?;
            let now = Instant::now();
            let mut piece = Vec::new();
            if now >= next
                && let Some((_, ready)) = pieces.pop_front()
            {
                piece = ready;
                next = now + pieces.front().map_or(Duration::ZERO, |(pause, _)| *pause);
            }

            if take(&piece).is_break() {
                return Ok(StreamOutcome::Stopped);
            }
            if now >= until {
                return Err(request.timeout_error(&self.host.name, Vec::new()));
            }
            thread::sleep(STREAM_POLL_INTERVAL / 50);
        }
    }

    fn start_held_command(&mut self, request: &CommandRequest) -> Result<String, RemoteError> {
        self.host.record(RecordedCall::Hold(request.clone()));
        self.check_connected()?;
        let mut state = lock_ignoring_poison(&self.host.state);
        let line = state.hold_result.clone().unwrap_or_else(|| Ok("locked".to_owned()))?;
        state.held_command_ended = false;
        drop(state);
        self.has_held_command = true;
        Ok(line)
    }

    fn send_line(&mut self, line: &str) -> Result<(), RemoteError> {
        self.host.record(RecordedCall::SendLine(line.to_owned()));
        self.check_connected()?;
        self.check_held_command()?;
        // Either of these lines ends the command that holds the operator lock.
        lock_ignoring_poison(&self.host.state).held_command_ended |=
            matches!(line, "end" | "unchanged");
        Ok(())
    }

    fn keep_alive(&mut self) -> Result<(), RemoteError> {
        lock_ignoring_poison(&self.host.state).keepalive_count += 1;
        self.check_connected()?;
        if self.has_held_command { self.check_held_command() } else { Ok(()) }
    }

    fn needs_reconnect(&self) -> bool {
        self.lost_reason.as_deref() == Some(TUNNEL_TIMED_OUT)
    }

    fn open_tcp<'a>(
        &'a mut self,
        host: &str,
        port: u16,
        _deadline: Duration,
    ) -> Result<Box<dyn TunnelStream + 'a>, RemoteError> {
        self.host.record(RecordedCall::Tcp(host.to_owned(), port));
        self.check_connected()?;
        if lock_ignoring_poison(&self.host.state).forbids_forwarding {
            return Err(RemoteError::ForwardingForbidden {
                node: self.host.name.clone(),
                reason: "bash: not found".to_owned(),
            });
        }

        if std::mem::take(&mut lock_ignoring_poison(&self.host.state).next_tunnel_times_out) {
            self.lost_reason = Some(TUNNEL_TIMED_OUT.to_owned());
            return Err(RemoteError::Unreachable {
                node: self.host.name.clone(),
                reason: TUNNEL_TIMED_OUT.to_owned(),
            });
        }

        let service = lock_ignoring_poison(&self.host.state).services.get(&port).cloned();
        let address = format!("{host}:{port}");
        let answer = service
            .ok_or_else(|| RemoteError::Refused { node: self.host.name.clone(), address })?;
        Ok(Box::new(FakeStream { service: answer, request: Vec::new(), response: VecDeque::new() }))
    }
}

impl Drop for FakeTransport {
    fn drop(&mut self) {
        self.host.record(RecordedCall::Close);
    }
}

/// A TCP connection to a service of a fake node.
struct FakeStream {
    service: FakeTcpService,
    request: Vec<u8>,
    response: VecDeque<u8>,
}

impl Read for FakeStream {
    fn read(&mut self, buffer: &mut [u8]) -> io::Result<usize> {
        if self.response.is_empty() {
            self.response.extend((self.service)(&std::mem::take(&mut self.request)));
        }
        self.response.read(buffer)
    }
}

impl Write for FakeStream {
    fn write(&mut self, bytes: &[u8]) -> io::Result<usize> {
        self.request.extend_from_slice(bytes);
        Ok(bytes.len())
    }

    fn flush(&mut self) -> io::Result<()> {
        Ok(())
    }
}
