//! The steps that the core wants: each in a thread, which ends with an event.

use std::sync::Arc;

use takeover::{Input, Ms, News, Person, Step, Wish};

use super::{Duty, Event, Service};
use crate::log;
use crate::machine::uptime;
use crate::program::in_thread;
use crate::space::after_full;
use crate::steps::{StepError, Way};

pub const REPAIRS: &str = "restart of mfsmaster after the volume was full";
/// Who did nothing for so long is killed, not asked to stop.
const MUTE: Ms = 45_000;
/// A step that gets no thread for so long has failed.
const NO_THREAD: Ms = 20_000;

pub type Take = Box<dyn FnOnce() -> Result<(), StepError> + Send>;
type Run = Box<dyn FnOnce() + Send>;

#[derive(Default)]
pub struct Work {
    pub way: Way,
    under_way: Vec<Step>,
    /// Those of them that have no thread yet, and since when.
    waiting: Vec<(Step, Ms, Run)>,
    /// mfsmaster is restarted so that it stores its whole metadata.
    mends: bool,
    /// The address was put aside while nobody answered.
    withdrawn: bool,
}

fn is_of_role(step: Step) -> bool {
    matches!(step, Step::Primary | Step::Address | Step::Mount | Step::Start | Step::Stop | Step::Unmount | Step::Secondary)
}

impl Work {
    pub fn is_under_way(&self) -> bool {
        !self.under_way.is_empty()
    }

    /// Not so a restart of keepalived, which waits for this node to be passive.
    pub fn changes_role(&self) -> bool {
        self.under_way.iter().copied().any(is_of_role)
    }
}

impl Service {
    pub(super) fn begin(&mut self, step: Step) {
        let of_address = matches!(step, Step::Address | Step::DropAddress);
        // The core asks for some at each look. The end of the one under way counts for all.
        let again = (of_address || !is_of_role(step)) && self.work.under_way.contains(&step);
        let allowed = match self.duty {
            Duty::Service => self.is_due(step),
            Duty::Role => of_address || is_of_role(step) || step == Step::Kill,
            Duty::Votes => of_address,
        };
        if again || !allowed {
            return;
        }
        // Asked to stop it would go on like this.
        if step == Step::Kill || (step == Step::Stop && (self.seen.sleeps || self.sense.idle >= MUTE)) {
            self.files.put("hung", &(uptime().saturating_sub(self.sense.idle) / 1000).to_string());
        }
        self.work.withdrawn = (self.work.withdrawn || step == Step::DropAddress) && self.seen.primary() && step != Step::Address;
        // An address that was lost is no way to another role, either.
        let in_place = self.work.mends || (step == Step::Address && !self.core.works());
        let take = Box::new(self.work.way.begins(step, in_place, &self.settings));
        let (take, events) = (self.only_if_wanted(step, take), self.events.clone());
        self.work.under_way.push(step);
        self.work.waiting.push((step, uptime(), Box::new(move || drop(events.send(Event::Ended(step, take()))))));
        self.begin_steps();
    }

    /// A machine without memory, or with too many processes, may give a thread later.
    pub(super) fn begin_steps(&mut self) {
        for (step, since, run) in std::mem::take(&mut self.work.waiting) {
            match in_thread(run) {
                Ok(()) => {}
                Err(run) if uptime() < since + NO_THREAD => self.work.waiting.push((step, since, run)),
                Err(_) => drop(self.events.send(Event::Ended(step, Err(StepError::NoThread)))),
            }
        }
    }

    pub(super) fn ended(&mut self, step: Step, result: Result<(), StepError>) {
        if let Some(at) = self.work.under_way.iter().position(|known| *known == step) {
            self.work.under_way.remove(at);
        }
        let ok = result.is_ok();
        self.work.way.ended(step, ok, &self.settings);
        if self.work.mends && (step == Step::Start || (step == Step::Stop && !ok)) {
            self.work.mends = false;
            self.files.forget("mending");
            let settings = Arc::clone(&self.settings);
            let _ = ok && in_thread(move || after_full::end(&settings)).is_ok();
        }
        self.told.failed = result.err();
        // Others tell of a step of the role: a fault, or the reboot.
        if let Some(error) = &self.told.failed
            && !matches!(error, StepError::Skipped)
            && (!is_of_role(step) || !self.core.works() || (step == Step::Start && !self.core.starts()))
        {
            log(&error.to_string());
        }
        if step == Step::Stop {
            self.sense.knows_end();
            self.step(Input::Learnt(News::Stopped));
        }
        self.step(Input::Done { step, ok });
    }

    /// At once when DRBD has its answer, or the peer is back. In a pause nobody else would add it.
    pub(super) fn restore_address(&mut self) {
        let (core, seen) = (&self.core, self.seen);
        let serves = self.work.withdrawn && self.wish == Wish::Master && seen.primary() && seen.listens && !core.works() && !core.asks();
        if serves && !seen.address && core.by_right() && core.surely_newest() && !self.work.under_way.contains(&Step::DropAddress) {
            self.begin(Step::Address);
        }
    }

    /// Changes that are missing on the volume are in mfsmaster's memory: it stores them when it is restarted.
    pub(super) fn mend(&mut self) {
        let serves = self.wish == Wish::Master && self.seen.primary() && self.seen.mounted && self.seen.listens;
        let free = !self.core.works() && !self.work.is_under_way() && !self.core.paused();
        if serves && free && self.files.exists("mend") && after_full::begin(&self.settings).is_some() {
            self.work.mends = true;
            self.files.put("mending", "");
            self.decide(Input::Person(Person::Restart));
        }
    }

    /// Its pause would keep mfsmaster from being started for minutes.
    pub(super) fn end_cut_repair(&self) {
        if self.files.exists("mending") {
            self.files.forget("restarting");
            self.files.forget("mending");
        }
    }
}
