//! One fake node: its script and its history.

use std::collections::BTreeMap;
use std::sync::{Arc, Mutex};

use super::Reply;
use crate::{RemoteError, Request, lock, shell};

type Predicate = Arc<dyn Fn(&Request) -> bool + Send + Sync>;
pub(super) type Service = Arc<dyn Fn(&[u8]) -> Vec<u8> + Send + Sync>;

/// One thing that was done to a fake node.
#[derive(Debug, Clone)]
pub enum Call {
    /// A connection was asked for (also when it was refused).
    Connect,
    Run(Request),
    /// A command was run whose output is taken as it comes.
    Stream(Request),
    /// A command was started to be held.
    Hold(Request),
    /// A line was sent to the held command.
    Tell(String),
    Tcp(String, u16),
    Close,
}

struct Rule {
    matches: Predicate,
    reply: Reply,
    left: usize,
}

#[derive(Default)]
pub(super) struct State {
    rules: Vec<Rule>,
    otherwise: Option<Reply>,
    pub(super) down: Option<RemoteError>,
    pub(super) forbids_forwarding: bool,
    pub(super) hold: Option<Result<String, RemoteError>>,
    pub(super) holder_dead: bool,
    pub(super) services: BTreeMap<u16, Service>,
    pub(super) breaths: usize,
    history: Vec<Call>,
}

/// A handle on one fake node; says what it answers and what was done to it.
#[derive(Clone)]
pub struct FakeHost {
    pub(super) name: String,
    pub(super) state: Arc<Mutex<State>>,
}

impl FakeHost {
    /// Answers every command that `matches`; the rule added last is asked first, so that a test can
    /// override a general script with a special case.
    pub fn on(&self, matches: impl Fn(&Request) -> bool + Send + Sync + 'static, reply: Reply) -> &Self {
        self.on_times(usize::MAX, matches, reply)
    }

    /// Like [`FakeHost::on`], for the next `times` matching commands only.
    pub fn on_times(&self, times: usize, matches: impl Fn(&Request) -> bool + Send + Sync + 'static, reply: Reply) -> &Self {
        lock(&self.state).rules.push(Rule { matches: Arc::new(matches), reply, left: times });
        self
    }

    /// Answers commands whose argv, joined as a shell would read it, contains `part`.
    pub fn on_command(&self, part: &str, reply: Reply) -> &Self {
        let part = part.to_owned();
        self.on(move |r| shell::join(&r.argv).contains(&part), reply)
    }

    /// What a command gets that no rule matches; at first exit 0 and no output.
    pub fn otherwise(&self, reply: Reply) -> &Self {
        lock(&self.state).otherwise = Some(reply);
        self
    }

    /// Takes the node down: connections are refused with this error, and open ones are lost; `None` brings it back.
    pub fn down(&self, error: Option<RemoteError>) -> &Self {
        lock(&self.state).down = error;
        self
    }

    /// Makes every TCP connection through this node fail with [`RemoteError::ForwardingForbidden`].
    pub fn forbid_forwarding(&self) -> &Self {
        lock(&self.state).forbids_forwarding = true;
        self
    }

    /// The first line a held command prints (at first `locked`), or why it could not be started.
    pub fn hold_answers(&self, answer: Result<String, RemoteError>) -> &Self {
        lock(&self.state).hold = Some(answer);
        self
    }

    /// Serves a TCP port: each read is answered with what `answer` makes of the bytes written since the last one.
    /// An empty answer reads as end of stream.
    pub fn serve(&self, port: u16, answer: impl Fn(&[u8]) -> Vec<u8> + Send + Sync + 'static) -> &Self {
        lock(&self.state).services.insert(port, Arc::new(answer));
        self
    }

    /// Everything done to this node, in order.
    pub fn history(&self) -> Vec<Call> {
        lock(&self.state).history.clone()
    }

    /// The commands run on this node, in order, each joined as a shell would read it.
    pub fn commands(&self) -> Vec<String> {
        self.requests().iter().map(|request| shell::join(&request.argv)).collect()
    }

    /// The requests run on this node, in order, with their input and deadline.
    pub fn requests(&self) -> Vec<Request> {
        let run = |call: &Call| if let Call::Run(request) = call { Some(request.clone()) } else { None };
        lock(&self.state).history.iter().filter_map(run).collect()
    }

    /// How often an idle connection to it was kept alive.
    pub fn breaths(&self) -> usize {
        lock(&self.state).breaths
    }

    /// How many connections were asked for.
    pub fn connections(&self) -> usize {
        lock(&self.state).history.iter().filter(|c| matches!(c, Call::Connect)).count()
    }

    pub(super) fn record(&self, call: Call) {
        lock(&self.state).history.push(call);
    }

    pub(super) fn next_reply(&self, request: &Request) -> Reply {
        let mut state = lock(&self.state);
        let found = state.rules.iter_mut().rfind(|rule| rule.left > 0 && (rule.matches)(request));
        let Some(rule) = found else { return state.otherwise.clone().unwrap_or_else(|| Reply::ok("")) };
        rule.left -= 1;
        rule.reply.clone()
    }
}
