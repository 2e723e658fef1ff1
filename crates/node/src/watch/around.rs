//! All that the service looks after beside the core's decisions, each second and after each step.

use takeover::{Action, Core, Input, Lists, Ms, Verb};

use super::ballots::{self, Ballots, Count};
use super::elected::Elected;
use super::ready::Ready;
use super::resource::Resource;
use super::transitions::{self, Master, Moves, Replication, StateFileErrors};
use crate::connections::Connections;
use crate::corruption::CorruptionWatch;
use crate::look::Look;
use crate::machine::Machine;
use crate::neighbours::Neighbours;
use crate::space::Space;
use crate::start::trial::Trial;

#[derive(Default)]
pub struct Around {
    replication: Replication,
    moves: Moves,
    master: Master,
    ballots: Ballots,
    elected: Elected,
    neighbours: Neighbours,
    connections: Connections,
    resource: Resource,
    space: Space,
    corruption: CorruptionWatch,
    ready: Ready,
    trial: Trial,
    state_files: StateFileErrors,
}

impl Around {
    pub fn second(&mut self, at: &Look, core: &Core, machine: &Machine) {
        self.elected.look(at, core.paused(), |address| machine.has_address(address));
        self.neighbours.look(at);
        self.connections.look(at);
        self.resource.look(at, core.paused());
        self.space.look(at);
        self.corruption.look(at);
        self.ready.look(at);
        self.trial.look(at);
        self.state_files.look(at);
    }

    pub fn step(&mut self, at: &Look, core: &Core, lists: Lists, silent: Ms) {
        self.replication.look(at, lists.all() != 0);
        self.moves.look(at, core.paused());
        self.master.look(at, core.memory.restarted, silent);
    }

    /// Gives what a question has come to, when all have answered it.
    pub fn hears(&mut self, at: &Look, input: Input, lists: Lists) -> Option<(Verb, Count)> {
        if input == Input::Fence {
            self.ballots.forget_claim();
        }
        let Input::Answer { question, witness, reply } = input else { return None };
        let (verb, count) = self.ballots.answered(question, witness, reply, lists, at.seen.primary())?;
        if verb == Verb::Settled {
            ballots::tell_majority(at, &count);
        }
        Some((verb, count))
    }

    /// What the last claim came to for a node that does not serve.
    pub fn claimed(&self, lists: Lists) -> Option<Count> {
        self.ballots.claimed(lists, false)
    }

    pub fn acts(&mut self, at: &Look, action: Action, lists: Lists) {
        match action {
            Action::Ask { question, verb, .. } => self.ballots.asked(question, verb),
            Action::Fenced(goes_on) => {
                let back = at.seen.connected();
                let count = self.ballots.claimed(lists, at.seen.primary()).filter(|_| !back);
                transitions::fenced(at, goes_on, count.as_ref());
            }
            Action::Healthy(_) => transitions::health(at),
            _ => {}
        }
    }
}
