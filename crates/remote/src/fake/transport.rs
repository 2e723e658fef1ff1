//! Connections to fake nodes.

use std::collections::{BTreeMap, VecDeque};
use std::io::{self, Read, Write};
use std::sync::{Arc, Mutex};
use std::thread;
use std::time::{Duration, Instant};

use super::host::Service;
use super::reply::{Reply, ReplyKind};
use super::{Call, FakeHost, output};
use crate::{BEAT, Connect, Exit, Output, RemoteError, Request, Stream, Streamed, Take, Target, Transport, lock};

/// Connects to fake nodes. Clones share the nodes.
#[derive(Clone, Default)]
pub struct FakeConnector {
    hosts: Arc<Mutex<BTreeMap<String, FakeHost>>>,
}

impl FakeConnector {
    /// Without nodes; each comes to be when first named.
    pub fn new() -> Self {
        Self::default()
    }

    /// The node of this name ([`Target::name`]).
    pub fn host(&self, name: &str) -> FakeHost {
        let new = || FakeHost { name: name.to_owned(), state: Arc::default() };
        lock(&self.hosts).entry(name.to_owned()).or_insert_with(new).clone()
    }
}

impl Connect for FakeConnector {
    fn connect(&self, target: &Target) -> Result<Box<dyn Transport>, RemoteError> {
        let host = self.host(&target.name);
        host.record(Call::Connect);
        if let Some(error) = lock(&host.state).down.clone() {
            return Err(error);
        }
        Ok(Box::new(FakeTransport { host, lost: None, held: false }))
    }
}

struct FakeTransport {
    host: FakeHost,
    lost: Option<String>,
    held: bool,
}

impl FakeTransport {
    fn alive(&mut self) -> Result<(), RemoteError> {
        if lock(&self.host.state).down.is_some() {
            self.lost.get_or_insert_with(|| "the node is down".to_owned());
        }
        match &self.lost {
            Some(reason) => Err(RemoteError::Lost { node: self.host.name.clone(), reason: reason.clone() }),
            None => Ok(()),
        }
    }

    fn held_alive(&self) -> Result<(), RemoteError> {
        if !self.held || lock(&self.host.state).holder_dead {
            return Err(RemoteError::Lost { node: self.host.name.clone(), reason: "the held command ended".to_owned() });
        }
        Ok(())
    }

    /// Runs a command as the host's script says.
    fn reply(&mut self, request: &Request, reply: Reply) -> Result<Output, RemoteError> {
        let started = Instant::now();
        thread::sleep(reply.delay);
        let mut output = match reply.what {
            ReplyKind::Output(output) => output,
            ReplyKind::Dynamic(answer) => answer(request),
            // A command that goes on for ever has no end to run to.
            ReplyKind::Flow(_) => {
                thread::sleep(request.deadline.saturating_sub(started.elapsed()));
                return Err(request.late(&self.host.name, Vec::new()));
            }
            ReplyKind::Lose => {
                self.lost = Some("connection reset by peer".to_owned());
                return self.alive().map(|()| output(Exit::Code(0), Vec::new(), Vec::new()));
            }
        };
        output.elapsed = started.elapsed();
        Ok(output)
    }
}

impl Transport for FakeTransport {
    fn run(&mut self, request: &Request) -> Result<Output, RemoteError> {
        self.host.record(Call::Run(request.clone()));
        self.alive()?;
        let reply = self.host.next_reply(request);
        self.reply(request, reply)
    }

    fn stream(&mut self, request: &Request, take: Take) -> Result<Streamed, RemoteError> {
        self.host.record(Call::Stream(request.clone()));
        self.alive()?;
        let reply = self.host.next_reply(request);
        let ReplyKind::Flow(pieces) = reply.what else {
            let mut output = self.reply(request, reply)?;
            let stdout = std::mem::take(&mut output.stdout);
            return Ok(if take(&stdout).is_break() { Streamed::Stopped } else { Streamed::Ended(output) });
        };
        let until = Instant::now() + request.deadline;
        let mut pieces = VecDeque::from(pieces);
        let mut next = Instant::now() + pieces.front().map_or(Duration::ZERO, |(pause, _)| *pause);
        loop {
            self.alive()?;
            let now = Instant::now();
            let mut piece = Vec::new();
            if now >= next
                && let Some((_, ready)) = pieces.pop_front()
            {
                piece = ready;
                next = now + pieces.front().map_or(Duration::ZERO, |(pause, _)| *pause);
            }
            if take(&piece).is_break() {
                return Ok(Streamed::Stopped);
            }
            if now >= until {
                return Err(request.late(&self.host.name, Vec::new()));
            }
            thread::sleep(BEAT / 50);
        }
    }

    fn hold(&mut self, request: &Request) -> Result<String, RemoteError> {
        self.host.record(Call::Hold(request.clone()));
        self.alive()?;
        let mut state = lock(&self.host.state);
        let line = state.hold.clone().unwrap_or_else(|| Ok("locked".to_owned()))?;
        state.holder_dead = false;
        drop(state);
        self.held = true;
        Ok(line)
    }

    fn send_line(&mut self, line: &str) -> Result<(), RemoteError> {
        self.host.record(Call::Tell(line.to_owned()));
        self.alive()?;
        self.held_alive()?;
        // The operator lock's last word.
        lock(&self.host.state).holder_dead |= matches!(line, "end" | "unchanged");
        Ok(())
    }

    fn keep_alive(&mut self) -> Result<(), RemoteError> {
        lock(&self.host.state).breaths += 1;
        self.alive()?;
        if self.held { self.held_alive() } else { Ok(()) }
    }

    fn tcp<'a>(&'a mut self, host: &str, port: u16, _deadline: Duration) -> Result<Box<dyn Stream + 'a>, RemoteError> {
        self.host.record(Call::Tcp(host.to_owned(), port));
        self.alive()?;
        if lock(&self.host.state).forbids_forwarding {
            return Err(RemoteError::ForwardingForbidden { node: self.host.name.clone(), reason: "bash: not found".to_owned() });
        }
        let service = lock(&self.host.state).services.get(&port).cloned();
        let address = format!("{host}:{port}");
        let answer = service.ok_or_else(|| RemoteError::Refused { node: self.host.name.clone(), address })?;
        Ok(Box::new(FakeStream { answer, asked: Vec::new(), ready: VecDeque::new() }))
    }
}

impl Drop for FakeTransport {
    fn drop(&mut self) {
        self.host.record(Call::Close);
    }
}

struct FakeStream {
    answer: Service,
    asked: Vec<u8>,
    ready: VecDeque<u8>,
}

impl Read for FakeStream {
    fn read(&mut self, buffer: &mut [u8]) -> io::Result<usize> {
        if self.ready.is_empty() {
            self.ready.extend((self.answer)(&std::mem::take(&mut self.asked)));
        }
        self.ready.read(buffer)
    }
}

impl Write for FakeStream {
    fn write(&mut self, bytes: &[u8]) -> io::Result<usize> {
        self.asked.extend_from_slice(bytes);
        Ok(bytes.len())
    }

    fn flush(&mut self) -> io::Result<()> {
        Ok(())
    }
}
