//! The witnesses, and the network to them.

use takeover::{Input, Ms, Reply, Token, Verb};

use crate::odds;
use crate::{Ask, Event, Here, MASTERS, NAMES, World, tell};

#[derive(Default)]
pub struct Witness {
    pub on: bool,
    pub boot: u32,
    pub vote: Option<(usize, Token)>,
    /// The highest age that each master told.
    pub ages: [u64; MASTERS],
    /// Its disk is written to until then; one change at a time.
    busy_until: Ms,
    pub slow: u8,
    /// It lost its disk, and may have named somebody: until it is told it votes for nobody new.
    pub new: bool,
}

impl Witness {
    pub fn forget(&mut self) {
        (self.vote, self.ages, self.new) = (None, [0; MASTERS], true);
    }
}

impl World {
    pub fn asked_witnesses(&self) -> impl Iterator<Item = &Witness> {
        let asked = self.lists.now;
        self.witnesses.iter().enumerate().filter(move |(number, _)| asked >> number & 1 == 1).map(|(_, witness)| witness)
    }
    /// One that lost its disk does not vote before it was told who may.
    pub fn majority_votes(&self) -> bool {
        self.asked_witnesses().filter(|witness| witness.on && !witness.new).count() * 2 > self.asked_witnesses().count()
    }
    pub fn reaches(&self, from: usize, to: usize) -> bool {
        self.cut[from][to] == 0
    }
    /// How long a packet takes; a lost one is sent again.
    pub fn way(&mut self) -> Ms {
        let mut time = 1 + self.random.below(3) + self.delay;
        let mut again = 200;
        while self.lost_packets > 0 && self.random.one_in(self.lost_packets) && again < 5_000 {
            time += again;
            again *= 2;
        }
        time
    }

    pub fn connects(&mut self, node: usize, ask: Ask) {
        // A packet there and back for the connection, and another for the witness's first word.
        let time = 4 * self.way();
        let machine = MASTERS + usize::from(ask.witness);
        if time < ask.patience && self.reaches(node, machine) && self.reaches(machine, node) {
            self.after(node, time, Here::Asks(ask));
        }
    }
    pub fn asks(&mut self, node: usize, ask: Ask) {
        if !ask.if_lost || self.nodes[node].core.memory.lost.is_some() {
            let (way, boot) = (self.way(), self.nodes[node].boot);
            self.at(self.now + way, Event::Asked { from: node, boot, ask });
        }
    }

    pub fn asked(&mut self, from: usize, boot: u32, ask: Ask) {
        let witness = usize::from(ask.witness);
        if !self.witnesses[witness].on || !self.reaches(from, MASTERS + witness) {
            return;
        }
        // Who would wait longer than 3 s for another change gets no answer.
        let free = self.witnesses[witness].busy_until;
        if !matches!(ask.verb, Verb::Get | Verb::Settled | Verb::Age) && free > self.now {
            if free <= self.now + 3_000 {
                self.at(free, Event::Asked { from, boot, ask });
            }
            return;
        }
        let writes = if self.witnesses[witness].slow > 0 { odds::SLOW_WITNESS_WRITES } else { odds::WITNESS_WRITES };
        let time = self.between(writes);
        let this = &mut self.witnesses[witness];
        match ask.verb {
            Verb::Hold | Verb::Settled | Verb::Seize => this.new = false,
            Verb::Claim if this.new => return,
            _ => {}
        }
        let own = Some((from, ask.token));
        let vote = match (ask.verb, this.vote) {
            (Verb::Get, _) => return self.reply(from, boot, ask, true),
            (Verb::Age | Verb::Settled, _) => {
                let known = this.ages[from];
                this.ages[from] = known.max(ask.token);
                return self.reply(from, boot, ask, known <= ask.token);
            }
            (Verb::Claim | Verb::Hold, Some((holder, _))) if holder != from => return self.reply(from, boot, ask, false),
            // It comes late: the newer one counts.
            (Verb::Claim | Verb::Hold, Some((_, held))) if held > ask.token => return self.reply(from, boot, ask, true),
            (Verb::Claim | Verb::Hold | Verb::Seize, _) => own,
            (Verb::Release, vote) if vote == own => None,
            // Nothing to release.
            (Verb::Release, _) => return self.reply(from, boot, ask, true),
        };
        this.busy_until = self.now + time;
        let (until, witness_boot) = (this.busy_until, this.boot);
        if this.slow > 0 {
            self.disturbed = self.disturbed.max(until);
        }
        self.at(until, Event::Written { from, boot, witness_boot, ask, vote });
    }
    pub fn written(&mut self, from: usize, boot: u32, witness_boot: u32, ask: Ask, vote: Option<(usize, Token)>) {
        let witness = usize::from(ask.witness);
        let this = &mut self.witnesses[witness];
        if this.on && this.boot == witness_boot {
            if this.vote.map(|(node, _)| node) != vote.map(|(node, _)| node) {
                tell!(self, NAMES[MASTERS + witness], "its vote: {}", vote.map_or("nobody", |(node, _)| NAMES[node]));
            }
            self.witnesses[witness].vote = vote;
            if vote.is_some() && self.seen(from).in_sync() {
                let runs = self.nodes[from].on && !self.nodes[from].frozen_machine;
                self.verdict.voted_late(self.now, from, runs);
            }
            self.reply(from, boot, ask, true);
        }
    }
    fn reply(&mut self, to: usize, boot: u32, ask: Ask, yes: bool) {
        let witness = usize::from(ask.witness);
        if self.reaches(MASTERS + witness, to) {
            let this = &self.witnesses[witness];
            let own = this.vote.filter(|(holder, _)| *holder == to).map(|(_, token)| token);
            let other = this.vote.is_some() && own.is_none();
            let age = if ask.verb == Verb::Get { this.vote.map_or(0, |(holder, _)| this.ages[holder]) } else { this.ages[to] };
            let reply = Reply::Says { yes, own, other, age };
            let way = self.way();
            let answer = Input::Answer { question: ask.question, witness: ask.witness, reply };
            self.at(self.now + way, Event::Here(to, boot, Here::Input(answer)));
        }
    }
}
