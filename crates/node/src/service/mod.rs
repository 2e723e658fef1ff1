//! The service: a look a second, and whatever happens in between, goes through the core, and what the core decides is done. Where it does not run, a
//! command stands in for it, for its own question alone.

mod acts;
mod again;
mod asking;
mod commands;
mod life;
mod line;
mod reboot;
mod requests;
mod sense;
mod words;
mod work;

use std::collections::VecDeque;
use std::os::unix::net::UnixStream;
use std::sync::Arc;
use std::sync::mpsc::{Receiver, Sender};
use std::time::Duration;

use takeover::{Core, HealthProblem, Input, Lists, Ms, Person, Seen, Step, Wish};

pub use commands::command;

use crate::keep::Files;
use crate::look::Look;
use crate::machine::drbd::Volume;
use crate::machine::{Machine, uptime};
use crate::settings::Settings;
use crate::steps::StepError;
use crate::watch::Around;
use crate::witness::Tokens;
use crate::{files, readers};
use line::Request;

const LOOK_EVERY: Ms = 1_000;
/// Where DRBD does not tell of its changes.
const GLANCE_EVERY: Ms = 250;
/// While somebody waits for notes to be written.
const HURRY: Ms = 20;

enum Event {
    /// Somebody changed a file.
    Wake,
    /// DRBD's state may be another.
    Bell,
    Asked(Request, UnixStream),
    Input(Input),
    /// The end of a step, and why it failed.
    Ended(Step, Result<(), StepError>),
}

/// What the core is held for.
#[derive(Clone, Copy, PartialEq, Eq)]
enum Duty {
    Service,
    /// A command that promotes or demotes.
    Role,
    /// A command about votes or faults: nothing moves by it but the address.
    Votes,
}

struct Service {
    settings: Arc<Settings>,
    duty: Duty,
    core: Core,
    lists: Lists,
    machine: Machine,
    files: Files,
    tokens: Arc<Tokens>,
    events: Sender<Event>,
    inbox: Receiver<Event>,
    /// What the core is told before anything else.
    next: VecDeque<Input>,
    look_at: Ms,
    /// As in its file.
    wish: Wish,
    paused: bool,
    volume: Volume,
    seen: Seen,
    /// The problem that `why` describes.
    health_problem: Option<HealthProblem>,
    why: String,
    door: life::Door,
    sense: sense::Sense,
    asking: asking::Asking,
    work: work::Work,
    again: again::Again,
    requests: requests::Requests,
    told: words::Told,
    around: Around,
}

impl Service {
    /// Waits for the next thing that happens, and deals with it. No flood of events keeps it from its look.
    fn turn(&mut self) {
        let now = uptime();
        if let Some(input) = self.next.pop_front() {
            self.step(input);
        } else if now >= self.look_at {
            self.look_at = (self.look_at + LOOK_EVERY).max(now + LOOK_EVERY / 2);
            self.second();
        } else {
            let hurry = !self.files.has_kept() && (self.duty != Duty::Service || self.requests.any());
            let most = match () {
                () if hurry => HURRY,
                () if self.machine.hears() => LOOK_EVERY,
                () => GLANCE_EVERY,
            };
            match self.inbox.recv_timeout(Duration::from_millis(most.min(self.look_at - now))) {
                Ok(Event::Wake) => self.woken(),
                Ok(Event::Asked(request, line)) => self.asked(request, Some(line)),
                Ok(Event::Input(input)) => self.step(input),
                Ok(Event::Ended(step, result)) => self.ended(step, result),
                Err(_) if uptime() >= self.look_at => {}
                Ok(Event::Bell) | Err(_) if self.machine.changed(&self.settings) => self.woken(),
                Ok(Event::Bell) | Err(_) if hurry => self.files.read(&mut self.core, &self.tokens),
                Ok(Event::Bell) | Err(_) => {}
            }
        }
        self.answer_who_is_done();
    }

    fn second(&mut self) {
        self.files.refresh();
        self.files.expire(uptime() / 1000);
        self.step(Input::Look);
        self.begin_steps();
        self.requests.beat();
        self.watch_peer_store();
        if self.duty == Duty::Service {
            self.keep_door_open();
            // A command that demotes this node would have to kill the service to unmount the volume.
            if self.core.stands_back {
                readers::interrupt_all();
            }
            self.watch_connection();
            self.beside(|around, at, core, machine| around.second(at, core, machine));
            self.mend();
        }
    }

    fn woken(&mut self) {
        self.step(Input::Changed);
        self.step(Input::Woken);
    }

    /// One input, with the machine and the files as they are now. A new message of keepalived comes before it: nothing is done by an old one.
    fn step(&mut self, input: Input) {
        self.prepare(input);
        let wish = self.files.wish();
        if wish != std::mem::replace(&mut self.wish, wish) {
            self.wished();
            self.decide(Input::Wish(wish));
            self.files.read(&mut self.core, &self.tokens);
        }
        self.decide(input);
        // What was left undone in a pause is done at its end.
        let paused = self.core.paused();
        if std::mem::replace(&mut self.paused, paused) && !paused {
            self.reconcile();
        }
        self.end_election();
    }

    /// Makes this node what is requested, also where only mfsmaster is missing.
    fn reconcile(&mut self) {
        self.prepare(Input::Woken);
        if !self.core.paused() {
            self.decide(Input::Person(Person::Release));
        }
    }

    fn wished(&mut self) {
        if !self.work.is_under_way() {
            self.work.way.give_up();
        }
        // Elected again after a planned move that came to nothing: what it steps down for later has another reason.
        if self.wish == Wish::Master && self.seen.listens && self.files.in_force("yield", uptime() / 1000).is_none() {
            self.files.forget("switchover");
        }
    }

    /// Nobody has confirmed this node in the time of an election. A message that comes just now must not be overwritten.
    fn end_election(&mut self) {
        if self.wish == Wish::Undecided && self.core.memory.wish == Wish::Backup {
            let _lock = files::lock(&self.settings.run.join("wish.lock"), Duration::from_secs(1));
            self.files.refresh();
            if self.files.wish() == Wish::Undecided {
                self.files.put("wish", "backup");
            }
            self.wish = Wish::Backup;
        }
    }

    /// Calls those who do what the core does not know of.
    fn beside<T>(&mut self, what: impl FnOnce(&mut Around, &Look, &Core, &Machine) -> T) -> T {
        let now = uptime();
        let at = Look {
            now: now / 1000,
            settings: &self.settings,
            files: &self.files,
            volume: &self.volume,
            seen: &self.seen,
            wish: self.wish,
            healthy: self.core.memory.healthy,
            why: &self.why,
            votes: self.core.notes.votes.is_some(),
            down: self.core.notes.down,
            lost: self.core.memory.lost.map(|at| now.saturating_sub(at) / 1000),
            busy: self.core.works() || self.core.stands_back,
        };
        what(&mut self.around, &at, &self.core, &self.machine)
    }
}
