//! How the service begins, and goes on where an earlier one ended; and a command in its place.

use std::fs::{self, File};
use std::sync::Arc;
use std::sync::mpsc::channel;
use std::thread::JoinHandle;

use rustix::fs::{FlockOperation, flock};
use takeover::{Core, Input, Memory, Ms, Notes};

use super::line::{self, Answer, Request};
use super::{Duty, Event, Service, asking};
use crate::keep::{self, Files};
use crate::machine::{self, Machine, uptime};
use crate::settings::{Settings, times};
use crate::watch::resource;
use crate::{log, steps, witness};

/// For so long after the loss of the peer the witnesses count as there: the question is under way.
const GRACE: Ms = 15_000;
/// For so long an answer of theirs counts.
const QUORUM: Ms = 25_000;

/// Where others reach the service.
#[derive(Default)]
pub struct Door {
    socket: Option<JoinHandle<()>>,
    pipe: Option<JoinHandle<()>>,
    checked_at: Ms,
}

/// Who holds the core has a lock on the run directory itself, which needs no room. `Err` is one that somebody else has.
pub fn lock(settings: &Settings) -> Result<Option<File>, File> {
    let Ok(dir) = File::open(&settings.run) else { return Ok(None) };
    match flock(&dir, FlockOperation::NonBlockingLockExclusive) {
        Err(rustix::io::Errno::WOULDBLOCK) => Err(dir),
        _ => Ok(Some(dir)),
    }
}

/// A thread that has ended so would leave its step under way for good. systemd starts the service again.
fn end_at_a_panic() {
    std::panic::set_hook(Box::new(|what| {
        log(&format!("mfs-ha: {what}"));
        std::process::exit(70);
    }));
}

pub fn serve(settings: &Settings) -> ! {
    end_at_a_panic();
    let _lock = lock(settings).unwrap_or_else(|dir| {
        log("waits for another mfs-ha that decides on this node");
        let _ = rustix::io::retry_on_intr(|| flock(&dir, FlockOperation::LockExclusive));
        Some(dir)
    });
    machine::tune(settings);
    resource::begin(settings);
    let mut service = Service::new(settings, Duty::Service);
    service.keep_door_open();
    let events = service.events.clone();
    service.machine.watch(settings, move || drop(events.send(Event::Bell)));
    service.end_cut_repair();
    steps::resume(&service.settings);
    log("begins");
    // A promotion or demotion that was cut goes on.
    service.begin_with_wish();
    loop {
        service.turn();
    }
}

/// Decides in this process, until the question has its answer.
pub fn stand_in(settings: &Settings, request: Request) -> Answer {
    end_at_a_panic();
    keep::prepare(settings);
    let role = matches!(request, Request::Reconcile | Request::StopAll | Request::Check);
    let mut service = Service::new(settings, if role { Duty::Role } else { Duty::Votes });
    if request == Request::Reconcile {
        service.begin_with_wish();
    }
    service.asked(request, None);
    let answer = loop {
        match service.requests.own.take() {
            Some(answer) => break answer,
            None => service.turn(),
        }
    };
    // Notes are still written, and votes given back. DRBD waits for the end of this process: not for a witness that it does not need.
    let (began, witnesses) = (uptime(), if answer.0 == line::GO_ON { 300 } else { 2_000 });
    let goes_on = |service: &Service, since: Ms| {
        (since < 5_000 && (!service.files.has_kept() || service.work.is_under_way())) || (since < witnesses && service.asking.open > 0)
    };
    while goes_on(&service, uptime() - began) {
        service.look_at = uptime() + 50;
        service.turn();
    }
    answer
}

impl Service {
    fn new(settings: &Settings, duty: Duty) -> Self {
        let (events, inbox) = channel();
        let (lists, addresses) = witness::witnesses(settings);
        let files = Files::new(settings);
        let wish = files.wish();
        let mut memory = Memory { wish, age_asked: true, age_known: true, ..Memory::default() };
        files.remember(&mut memory);
        let mut core = Core::new(1, std::process::id(), lists, Notes::default(), memory);
        (core.times, core.ageless) = (times(settings), true);
        let mut service = Self {
            settings: Arc::new(settings.clone()),
            duty,
            core,
            lists,
            machine: Machine::new(&settings.proc),
            files,
            tokens: Arc::default(),
            events,
            inbox,
            next: Default::default(),
            look_at: uptime(),
            wish,
            paused: false,
            volume: Default::default(),
            seen: Default::default(),
            health_problem: None,
            why: String::new(),
            door: Door::default(),
            sense: Default::default(),
            asking: asking::Asking::new(addresses),
            work: Default::default(),
            again: Default::default(),
            requests: Default::default(),
            told: Default::default(),
            around: Default::default(),
        };
        service.prepare(Input::Woken);
        service.go_on_in_grace();
        service.take_first_release_votes();
        service
    }

    /// The message that counts now, which may be newer than the one at the start.
    fn begin_with_wish(&mut self) {
        self.prepare(Input::Woken);
        self.wish = self.files.wish();
        self.decide(Input::Wish(self.wish));
        self.step(Input::Woken);
    }

    /// The peer was lost just before this start, or during it. Without the grace that a running service has then, keepalived would hear that this
    /// node does not serve.
    fn go_on_in_grace(&mut self) {
        let memory = &mut self.core.memory;
        if memory.healthy
            && memory.quorum.is_none()
            && !self.seen.connected()
            && (memory.lost.is_some() || memory.data == takeover::Data::InSync)
        {
            memory.quorum = Some(((memory.lost.unwrap_or_else(uptime) + GRACE).saturating_sub(QUORUM), true));
        }
    }

    /// The first release noted votes that a person took without the witnesses only in `alone`, right after them: it means those held now, unless they
    /// are newer.
    fn take_first_release_votes(&mut self) {
        let alone = self.files.said("alone").unwrap_or_default();
        let (Some(until), Some(votes)) = (agent_status::legacy::parse_forced_votes_expiry(&alone), self.files.votes()) else { return };
        let changed = |file| fs::metadata(file).and_then(|file| file.modified()).ok();
        if changed(self.settings.var.join("holding")) <= changed(self.settings.run.join("alone")) {
            self.files.put("forced", &votes);
        }
        self.files.put("alone", &format!("{until} confirmed by hand"));
    }

    /// What found no room, or no thread, is tried each second; so is what somebody has removed.
    pub(super) fn keep_door_open(&mut self) {
        let now = uptime();
        let ended = |listener: &Option<JoinHandle<()>>| listener.as_ref().is_none_or(JoinHandle::is_finished);
        let socket = ended(&self.door.socket) || !self.files.exists("socket");
        let pipe = ended(&self.door.pipe) || !self.files.exists("wake");
        if socket || pipe || now >= self.door.checked_at + 60_000 {
            self.door.checked_at = now;
            let _ = fs::create_dir_all(&self.settings.run);
            keep::prepare(&self.settings);
            if socket {
                self.door.socket = line::listen(&self.settings, self.events.clone());
            }
            if pipe {
                self.door.pipe = line::listen_at_pipe(&self.settings, self.events.clone());
            }
            self.files.watch();
        }
    }
}
