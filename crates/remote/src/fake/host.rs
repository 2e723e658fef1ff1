//! The scripted behaviour and the recorded history of one fake node. See [`FakeHost`].

use std::collections::BTreeMap;
use std::sync::{Arc, Mutex};

use super::FakeReply;
use crate::{CommandRequest, RemoteError, lock_ignoring_poison, shell};

/// Decides whether a rule applies to a command.
type RequestMatcher = Arc<dyn Fn(&CommandRequest) -> bool + Send + Sync>;
/// Computes a fake TCP server's response from the bytes that it received.
pub(super) type FakeTcpService = Arc<dyn Fn(&[u8]) -> Vec<u8> + Send + Sync>;

/// One operation that was performed on a fake node.
#[derive(Debug, Clone)]
pub enum RecordedCall {
    /// A connection was attempted, whether or not it was refused.
    Connect,
    Run(CommandRequest),
    /// A command was run with streamed output.
    Stream(CommandRequest),
    /// A held command was started.
    Hold(CommandRequest),
    /// A line was sent to the held command.
    SendLine(String),
    Tcp(String, u16),
    Close,
}

/// A scripted reply for matching commands, which applies a limited number of times.
struct ReplyRule {
    matches: RequestMatcher,
    reply: FakeReply,
    remaining_uses: usize,
}

/// The script and the history that all handles of one fake node share.
#[derive(Default)]
pub(super) struct FakeHostState {
    rules: Vec<ReplyRule>,
    default_reply: Option<FakeReply>,
    pub(super) down: Option<RemoteError>,
    pub(super) forbids_forwarding: bool,
    pub(super) next_tunnel_times_out: bool,
    pub(super) hold_result: Option<Result<String, RemoteError>>,
    pub(super) held_command_ended: bool,
    pub(super) services: BTreeMap<u16, FakeTcpService>,
    pub(super) keepalive_count: usize,
    history: Vec<RecordedCall>,
}

/// A handle to one fake node, which scripts its replies and exposes its history.
#[derive(Clone)]
pub struct FakeHost {
    pub(super) name: String,
    pub(super) state: Arc<Mutex<FakeHostState>>,
}

impl FakeHost {
    /// Replies with `reply` to every command that `matches`. The rule that was added last is tried
    /// first, so that a test can override a general script with a special case.
    pub fn on(
        &self,
        matches: impl Fn(&CommandRequest) -> bool + Send + Sync + 'static,
        reply: FakeReply,
    ) -> &Self {
        self.on_times(usize::MAX, matches, reply)
    }

    /// Like [`FakeHost::on`], for the next `times` matching commands only.
    pub fn on_times(
        &self,
        times: usize,
        matches: impl Fn(&CommandRequest) -> bool + Send + Sync + 'static,
        reply: FakeReply,
    ) -> &Self {
        lock_ignoring_poison(&self.state).rules.push(ReplyRule {
            matches: Arc::new(matches),
            reply,
            remaining_uses: times,
        });
        self
    }

    /// Replies with `reply` to every command whose shell-quoted command line contains `part`.
    pub fn on_command(&self, part: &str, reply: FakeReply) -> &Self {
        let part = part.to_owned();
        self.on(move |r| shell::shell_join(&r.argv).contains(&part), reply)
    }

    /// Sets the reply to commands that match no rule. Initially that is exit code 0 without output.
    pub fn set_default_reply(&self, reply: FakeReply) -> &Self {
        lock_ignoring_poison(&self.state).default_reply = Some(reply);
        self
    }

    /// Takes the node down: new connections fail with `error`, and open ones are lost. `None`
    /// brings the node back up.
    pub fn set_down(&self, error: Option<RemoteError>) -> &Self {
        lock_ignoring_poison(&self.state).down = error;
        self
    }

    /// Makes the next TCP connection through this node time out, which leaves its transport
    /// unusable.
    pub fn time_out_next_tunnel(&self) -> &Self {
        lock_ignoring_poison(&self.state).next_tunnel_times_out = true;
        self
    }

    /// Makes every TCP connection through this node fail with [`RemoteError::ForwardingForbidden`].
    pub fn forbid_forwarding(&self) -> &Self {
        lock_ignoring_poison(&self.state).forbids_forwarding = true;
        self
    }

    /// Sets the first line that a held command prints (initially `locked`), or the error with which
    /// it fails to start.
    pub fn set_hold_result(&self, result: Result<String, RemoteError>) -> &Self {
        lock_ignoring_poison(&self.state).hold_result = Some(result);
        self
    }

    /// Serves a TCP port. Each read returns what `respond` computes from the bytes written since
    /// the previous read, and an empty response reads as the end of the stream.
    pub fn serve_tcp(
        &self,
        port: u16,
        respond: impl Fn(&[u8]) -> Vec<u8> + Send + Sync + 'static,
    ) -> &Self {
        lock_ignoring_poison(&self.state).services.insert(port, Arc::new(respond));
        self
    }

    /// Returns every operation performed on this node, in order.
    pub fn history(&self) -> Vec<RecordedCall> {
        lock_ignoring_poison(&self.state).history.clone()
    }

    /// Returns the commands run on this node, in order, as shell-quoted command lines.
    pub fn commands(&self) -> Vec<String> {
        self.requests().iter().map(|request| shell::shell_join(&request.argv)).collect()
    }

    /// Returns the requests run on this node, in order, including their input and timeout.
    pub fn requests(&self) -> Vec<CommandRequest> {
        let run = |call: &RecordedCall| {
            if let RecordedCall::Run(request) = call { Some(request.clone()) } else { None }
        };
        lock_ignoring_poison(&self.state).history.iter().filter_map(run).collect()
    }

    /// Returns how often a connection to this node was kept alive.
    pub fn keepalive_count(&self) -> usize {
        lock_ignoring_poison(&self.state).keepalive_count
    }

    /// Returns how many connections to this node were attempted.
    pub fn connection_count(&self) -> usize {
        lock_ignoring_poison(&self.state)
            .history
            .iter()
            .filter(|c| matches!(c, RecordedCall::Connect))
            .count()
    }

    /// Appends an operation to the node's history.
    pub(super) fn record(&self, call: RecordedCall) {
        lock_ignoring_poison(&self.state).history.push(call);
    }

    /// Returns the reply of the newest rule that matches `request` and consumes one of its uses.
    /// Falls back to the default reply.
    pub(super) fn next_reply(&self, request: &CommandRequest) -> FakeReply {
        let mut state = lock_ignoring_poison(&self.state);
        let matching_rule =
            state.rules.iter_mut().rfind(|rule| rule.remaining_uses > 0 && (rule.matches)(request));
        let Some(rule) = matching_rule else {
            return state.default_reply.clone().unwrap_or_else(|| FakeReply::ok(""));
        };
        rule.remaining_uses -= 1;
        rule.reply.clone()
    }
}
