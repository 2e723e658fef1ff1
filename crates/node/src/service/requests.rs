//! What commands ask of the service, and when they have their answer.

use std::os::unix::net::UnixStream;

use takeover::{Input, Ms, News, Person, Role, Wish};

use super::line::{self, Answer, GO_ON, Request};
use super::{Duty, Service};
use crate::log;
use crate::machine::uptime;
use crate::watch::ballots::Count;

/// Seconds in which a person's word lets a standby become Primary without the witnesses.
const ALONE_FOR: u64 = 600;
/// DRBD asks four times for one promotion. A refusal holds for all of them, or drbdadm would be given up before its end.
const REFUSED_FOR: Ms = 3_000;
/// The system's disk may be stuck, and an address may not go.
const PATIENCE: Ms = 5_000;

#[derive(Clone, PartialEq, Eq)]
enum Until {
    Now(Answer),
    Fenced,
    /// The notes are written.
    Kept(Answer),
    /// The witnesses have answered this question; what is told where a majority agreed, and where not.
    Seized(u64, Answer, Answer),
    Released,
    AsRequested,
}

struct Waiting {
    /// None is the command that stands in for the service.
    line: Option<UnixStream>,
    until: Until,
    since: Ms,
}

#[derive(Default)]
pub struct Requests {
    waiting: Vec<Waiting>,
    /// The answer to the command that stands in.
    pub own: Option<Answer>,
    /// DRBD's question is open.
    fencing: bool,
}

impl Requests {
    pub fn any(&self) -> bool {
        !self.waiting.is_empty()
    }

    /// Who waits hears that the service lives.
    pub fn beat(&mut self) {
        self.waiting.retain(|waiting| waiting.line.as_ref().is_none_or(|line| line::tell(line, "\n")));
    }

    fn go_on(&mut self, from: impl Fn(&Until) -> Option<Until>) {
        for waiting in &mut self.waiting {
            if let Some(until) = from(&waiting.until) {
                (waiting.until, waiting.since) = (until, uptime());
            }
        }
    }

    /// Nothing more can be done for them.
    pub fn give_up_role(&mut self) {
        self.go_on(|until| (*until == Until::AsRequested).then(|| Until::Now(done(""))));
    }
}

fn done(words: &str) -> Answer {
    (0, words.to_owned())
}

fn refused(words: &str) -> Until {
    Until::Now((1, words.to_owned()))
}

impl Service {
    pub(super) fn asked(&mut self, request: Request, line: Option<UnixStream>) {
        // One that has waited too long has decided by itself.
        if line.as_ref().is_some_and(|line| !line::tell(line, "\n")) {
            return;
        }
        self.prepare(Input::Woken);
        let fence = request == Request::Fence;
        let until = self.take(request);
        let asks = fence && until == Until::Fenced && !std::mem::replace(&mut self.requests.fencing, true);
        self.requests.waiting.push(Waiting { line, until, since: uptime() });
        if asks {
            self.hurry(self.seen.primary());
            self.told.fence_asked = true;
            self.step(Input::Fence);
        }
        self.answer_who_is_done();
    }

    fn take(&mut self, request: Request) -> Until {
        let (seen, now) = (self.seen, uptime());
        match request {
            Request::Fence => {
                let refusal = self.files.said("refusal").and_then(|centis| centis.parse::<Ms>().ok());
                if !seen.primary() && refusal.is_some_and(|centis| now / 10 < centis + REFUSED_FOR / 10) {
                    refused("")
                } else {
                    Until::Fenced
                }
            }
            // One without a disk can serve nobody, and may still have the votes.
            Request::Seize | Request::Alone if seen.connected() && (seen.peer_role == Role::Primary || !seen.beside_missing_disk()) => {
                refused("seize: refused: the peer is connected")
            }
            Request::Seize => {
                let failed = (1, "seize: no majority of the witnesses answered".to_owned());
                self.seize(Person::Seize, done("this node has the votes"), failed)
            }
            Request::Alone => self.go_on_alone(),
            Request::AcceptLoss => {
                self.step(Input::Person(Person::AcceptLoss));
                Until::Kept(done(""))
            }
            Request::Release if !seen.in_sync() => {
                log(&format!("votes kept: {} {}/{}", self.volume.connection, self.volume.disk, self.volume.peer_disk));
                refused("")
            }
            Request::Release => {
                self.step(Input::Person(Person::GiveBack));
                Until::Released
            }
            Request::ClearFault | Request::Restored => {
                self.files.forget("fault");
                self.files.forget("faults");
                if request == Request::Restored { self.seize(Person::Restored, done(""), done("")) } else { Until::Now(done("")) }
            }
            Request::Decline(_) if seen.primary() => refused("decline: refused: this node is Primary"),
            Request::Decline(why) => {
                self.told.declined = why;
                self.step(Input::Person(Person::Decline));
                Until::Now(done(""))
            }
            Request::Check => self.check(),
            Request::Reconcile | Request::StopAll => {
                if request == Request::StopAll {
                    // A full /run may have taken no wish from the command.
                    self.files.set("wish", Some("stop"));
                }
                self.step(Input::Woken);
                self.reconcile();
                Until::AsRequested
            }
            Request::Exited(how) => {
                self.told.ended = Some(how);
                self.sense.knows_end();
                let asked = self.files.in_force("stopping", now / 1000).is_some();
                self.step(Input::Learnt(if asked { News::Stopped } else { News::Ended }));
                Until::Now(done(""))
            }
        }
    }

    /// A pause passes for health, a person's step does not.
    fn check(&mut self) -> Until {
        let by_hand = std::mem::take(&mut self.core.stands_back);
        let wish = self.core.memory.wish;
        // While it is promoted mfsmaster does not listen yet.
        if self.files.exists("busy") && wish == Wish::Master {
            self.core.memory.wish = Wish::Nothing;
        }
        self.core.see(uptime(), &self.seen);
        let (problem, why) = self.what_is_wrong();
        (self.core.stands_back, self.core.memory.wish) = (by_hand, wish);
        Until::Now((u8::from(problem.is_some()), why))
    }

    fn seize(&mut self, person: Person, agreed: Answer, failed: Answer) -> Until {
        self.files.forget("refusal");
        self.asking.seizure = None;
        self.step(Input::Person(person));
        match self.asking.seizure {
            Some(question) => Until::Seized(question, agreed, failed),
            None => Until::Kept(failed),
        }
    }

    fn go_on_alone(&mut self) -> Until {
        self.files.forget("refusal");
        self.files.put("alone", &format!("{} confirmed by hand", uptime() / 1000 + ALONE_FOR));
        self.step(Input::Person(Person::Alone));
        self.trust_own_data();
        log("votes taken without the witnesses, by hand");
        Until::Kept(done("this node continues alone"))
    }

    /// With votes that a person gave it serves what it has.
    fn trust_own_data(&mut self) {
        self.core.notes.unsure = false;
        self.files.keep(&self.core.notes, &self.tokens);
    }

    /// Every witness has answered a seizure, and the core knows.
    pub(super) fn seized(&mut self, question: u64, count: &Count) {
        let agreed = count.verdict.agreed;
        if agreed && self.requests.waiting.iter().any(|waiting| matches!(waiting.until, Until::Seized(asked, ..) if asked == question)) {
            log(&format!("votes forced by hand ({} of {})", count.agreed, count.total));
            self.trust_own_data();
        }
        self.requests.go_on(|until| match until {
            Until::Seized(asked, yes, no) if *asked == question => Some(Until::Kept(if agreed { yes } else { no }.clone())),
            _ => None,
        });
    }

    /// The core's answer to DRBD.
    pub(super) fn fenced(&mut self, go_on: bool) {
        self.requests.fencing = false;
        self.hurry(false);
        if !go_on && !self.seen.primary() && !self.seen.connected() && self.lists.all() != 0 {
            self.files.put("refusal", &(uptime() / 10).to_string());
        }
        self.requests.go_on(|until| (*until == Until::Fenced).then(|| Until::Now((if go_on { GO_ON } else { 1 }, String::new()))));
    }

    pub(super) fn answer_who_is_done(&mut self) {
        for waiting in std::mem::take(&mut self.requests.waiting) {
            match (self.answer(&waiting), &waiting.line) {
                (None, _) => self.requests.waiting.push(waiting),
                (Some((status, words)), Some(line)) => drop(line::tell(line, &format!("{status} {}\n", crate::files::one_line(&words)))),
                (answer, None) => self.requests.own = answer,
            }
        }
    }

    fn answer(&self, waiting: &Waiting) -> Option<Answer> {
        let waited = uptime().saturating_sub(waiting.since);
        let unanswered = waited > 2 * self.core.times.witness + PATIENCE;
        match &waiting.until {
            Until::Now(answer) => Some(answer.clone()),
            Until::Fenced => None,
            Until::Kept(_) if !self.files.has_kept() && waited < PATIENCE => None,
            // Only the service remembers what no file has taken.
            Until::Kept(_) if self.duty != Duty::Service && self.core.notes.votes.is_some() && self.files.votes().is_none() => {
                Some((1, "seize: neither the disk nor /run takes a note".to_owned()))
            }
            Until::Kept(answer) => Some(answer.clone()),
            Until::Seized(_, _, failed) => unanswered.then(|| failed.clone()),
            Until::Released => ((self.asking.open == 0 && self.files.has_kept()) || unanswered).then(|| done("")),
            Until::AsRequested => self.is_settled(waited).then(|| done("")),
        }
    }

    /// Whether the service has done what it can about the request.
    fn is_settled(&self, waited: Ms) -> bool {
        let (core, now) = (&self.core, uptime() / 1000);
        if core.works() || self.work.changes_role() {
            return false;
        }
        let why = |name| self.files.in_force(name, now).map(|(_, why)| why);
        if let Some((_, why)) = self.files.paused(now) {
            log(&format!("reconcile: the takeover is paused ({why})"));
            return true;
        }
        if let Some(why) =
            why("serve-on").filter(|_| self.seen.primary() && matches!(self.wish, Wish::Backup | Wish::Fault) && !core.notes.down)
        {
            log(&format!("reconcile: keeps serving ({why})"));
            return true;
        }
        let astray = self.seen.address != self.seen.primary() && self.wish != Wish::Nothing && waited < PATIENCE;
        !core.stands_back && !astray && (core.is_as_requested() || (self.wish == Wish::Master && why("fault").is_some()))
    }
}
