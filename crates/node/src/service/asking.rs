//! The core's questions to the witnesses: each in a thread, all at once.

use std::net::SocketAddr;
use std::sync::Arc;
use std::sync::atomic::{AtomicBool, Ordering};
use std::thread;
use std::time::Duration;

use takeover::{Action, Input, Ms, Reply, Token, Verb};

use super::{Duty, Event, Service};
use crate::machine::uptime;
use crate::program::in_thread;
use crate::settings::Settings;
use crate::witness::{self, Question};

/// Without a thread the service itself waits for a witness.
const IN_TURN: Ms = 1_000;

#[derive(Default)]
pub struct Asking {
    addresses: Vec<SocketAddr>,
    /// For who waits before it asks: the peer may be back by then, and will need the votes.
    connected: Arc<AtomicBool>,
    /// Answers that have yet to come.
    pub open: usize,
    /// The last question that takes the votes by force.
    pub seizure: Option<u64>,
    /// The votes that this node has, or had last; and the last question that gives those back.
    pub held: Option<Token>,
    pub release: Option<u64>,
    /// How nice the service was before it hurried.
    nice: Option<i32>,
}

impl Asking {
    pub fn new(addresses: Vec<SocketAddr>) -> Self {
        Self { addresses, ..Self::default() }
    }

    pub fn sees_peer(&self, connected: bool) {
        self.connected.store(connected, Ordering::Relaxed);
    }
}

impl Service {
    pub(super) fn ask(&mut self, action: Action) {
        let Action::Ask { question, witness, verb, token, after, patience } = action else { return };
        self.asking.open += 1;
        let lists = self.lists;
        self.beside(|around, at, _, _| around.acts(at, action, lists));
        let Some(address) = self.asking.addresses.get(usize::from(witness)).copied() else {
            return self.next.push_back(Input::Answer { question, witness, reply: Reply::Silent });
        };
        match verb {
            Verb::Claim | Verb::Seize => {
                // It gets its word now: the words tell which claim is the newer.
                let word = self.tokens.word(token);
                // The agent of earlier scripts may still run, and would release these votes as left over.
                if self.duty != Duty::Service {
                    self.files.put("claiming", &format!("{} {word}", uptime() / 1000));
                }
            }
            Verb::Release if self.asking.held == Some(token) => self.asking.release = Some(question),
            _ => {}
        }
        if verb == Verb::Seize {
            self.asking.seizure = Some(question);
        }
        let (settings, tokens, events) = (Arc::clone(&self.settings), Arc::clone(&self.tokens), self.events.clone());
        let connected = Arc::clone(&self.asking.connected);
        let ask = move |patience: Ms| {
            // A line made ahead would use up the head start of the other one, which has to make its own.
            thread::sleep(Duration::from_millis(after.saturating_sub(uptime())));
            let Settings { resource, node, witness_secret: secret, .. } = &*settings;
            let (asked, patience) = (Question { resource, node, secret, verb, token }, Duration::from_millis(patience));
            // What a standby began while the network was away may get through when its peer is back, which serves and will need the votes.
            let wanted = || after == 0 || !connected.load(Ordering::Relaxed);
            let reply = witness::ask_while(wanted, address, patience, &asked, &tokens);
            let _ = events.send(Event::Input(Input::Answer { question, witness, reply }));
            if verb == Verb::Settled && matches!(reply, Reply::Says { other: true, .. }) {
                witness::forget_strangers(address, patience, &asked, &settings.peer);
            }
        };
        let in_turn = ask.clone();
        if in_thread(move || ask(patience)).is_err() {
            in_turn(patience.min(IN_TURN));
        }
    }

    /// While the writes of a Primary are frozen, the threads that ask go before other work of a busy machine.
    pub(super) fn hurry(&mut self, hurry: bool) {
        let usual = self.asking.nice.take().or_else(|| rustix::process::getpriority_process(None).ok());
        if let Some(usual) = usual {
            let _ = rustix::process::setpriority_process(None, if hurry { usual.min(-15) } else { usual });
        }
        self.asking.nice = usual.filter(|_| hurry);
    }
}
