//! One step of the core: what it has changed is written, and what it wants is done.

use agent_status::code_line;
use takeover::{Action, Input, StatusEvent, Verb};

use super::work::REPAIRS;
use super::{Duty, Service};
use crate::keep::codes::HEALTH_CODES;
use crate::machine::uptime;
use crate::watch::transitions;

impl Service {
    pub(super) fn decide(&mut self, input: Input) {
        let lists = self.lists;
        if matches!(input, Input::Answer { .. }) {
            self.asking.open = self.asking.open.saturating_sub(1);
        }
        let counted = self.beside(|around, at, _, _| around.hears(at, input, lists));
        self.excuse_end(input);
        let (had, outlasted, mut actions) = (self.core.notes.votes, self.core.outlasts(), Vec::new());
        self.core.step(uptime(), &self.seen, input, &mut actions);
        self.asking.held = self.core.notes.votes.or(had).or(self.asking.held);
        self.files.keep(&self.core.notes, &self.tokens);
        // Clients wait for these.
        for action in &actions {
            self.ask(*action);
        }
        // The reason is there before keepalived hears of it, and the mark before a step begins.
        let fault = actions.iter().rev().find_map(|action| match action {
            Action::Tell(StatusEvent::FaultRaised(cause)) => Some(self.describe_fault(*cause)),
            _ => None,
        });
        self.files.publish(&self.core.memory, fault.as_ref(), REPAIRS);
        if !self.core.paused() {
            (self.health_problem, self.why) = self.what_is_wrong();
            self.files.set("why", Some(&self.why));
            let code = self.health_problem.map(|problem| code_line(self.classify_health_problem(problem), &self.why));
            self.files.set(HEALTH_CODES, code.as_deref());
        }
        if !self.core.stands_back {
            self.files.set("busy", self.core.works().then_some(""));
        }
        self.tell_changes(had.is_none(), !outlasted);
        if let Some((_, why)) = &fault {
            self.tell_fault(why);
        }
        for action in actions {
            self.act(action, fault.is_some());
        }
        match (counted, input) {
            (Some((Verb::Seize, count)), Input::Answer { question, .. }) => self.seized(question, &count),
            (Some((Verb::Release, count)), Input::Answer { question, .. }) => self.tell_release(question, &count),
            _ => {}
        }
        self.restore_address();
        if self.duty != Duty::Votes {
            let silent = self.sense.pulse.silent();
            self.beside(|around, at, core, _| around.step(at, core, lists, silent));
        }
    }

    /// mfsmaster's end is no fault of it where somebody has asked for it.
    fn excuse_end(&mut self, input: Input) {
        let now = uptime();
        if input == Input::Look && !self.seen.runs && self.files.in_force("stopping", now / 1000).is_some() {
            self.core.step(now, &self.seen, Input::Learnt(takeover::News::Stopped), &mut Vec::new());
        }
    }

    fn tell_fault(&mut self, why: &str) {
        self.work.way.give_up();
        let ((count, since), until) = (self.core.memory.faults, self.core.memory.fault.map_or(0, |(until, _)| until));
        self.beside(|_, at, _, _| transitions::fault(at, count, until.saturating_sub(since) / 1000, why));
    }

    fn act(&mut self, action: Action, faulty: bool) {
        let lists = self.lists;
        // A fault is told as such, and questions are under way already.
        let known = matches!(action, Action::Ask { .. }) || (faulty && action == Action::Healthy(false));
        if !known {
            self.beside(|around, at, _, _| around.acts(at, action, lists));
        }
        match action {
            Action::Fenced(go_on) => {
                self.tell_fenced(go_on);
                self.fenced(go_on);
            }
            Action::Do(step) => self.begin(step),
            Action::Reboot(cause) => self.reboot(cause),
            Action::Healthy(healthy) => self.files.put("health", if healthy { "0" } else { "1" }),
            Action::Serving(serving) => self.files.put("serving", if serving { "1" } else { "0" }),
            Action::Tell(event) => self.tell(event),
            Action::Ask { .. } | Action::Keep => {}
        }
    }
}
