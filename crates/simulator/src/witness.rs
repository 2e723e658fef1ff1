//! The simulated witnesses, and the network between them and the masters. The entry point is [`Simulation::handle_witness_request`].

use failover_core::{CoreEvent, Millis, VoteToken, WitnessReply, WitnessVerb};

use crate::probabilities;
use crate::{MACHINE_NAMES, MASTER_COUNT, MasterEvent, SimulatedWitnessRequest, Simulation, SimulationEvent, log_timeline};

/// The state of one witness.
#[derive(Default)]
pub struct SimulatedWitness {
    pub powered_on: bool,
    pub boot_count: u32,
    /// The master that holds this witness's vote, and the token of its claim.
    pub vote: Option<(usize, VoteToken)>,
    /// The highest epoch that each master has reported.
    pub epochs: [u64; MASTER_COUNT],
    /// Until when the witness is writing to its disk. It writes one change at a time.
    busy_until: Millis,
    /// How many faults currently slow its writes down.
    pub slowdowns: u8,
    /// Whether the witness has lost its disk, on which it may have had a vote. It grants no new claim until a master has told it who holds
    /// the votes, or that nobody does.
    pub lost_state: bool,
}

impl SimulatedWitness {
    /// Erases the vote and the epochs, as the loss of the witness's disk does.
    pub fn lose_disk(&mut self) {
        (self.vote, self.epochs, self.lost_state) = (None, [0; MASTER_COUNT], true);
    }
}

impl Simulation {
    /// Returns the witnesses of the current list.
    pub fn current_witnesses(&self) -> impl Iterator<Item = &SimulatedWitness> {
        let current = self.witness_set.current;
        self.witnesses.iter().enumerate().filter(move |(number, _)| current >> number & 1 == 1).map(|(_, witness)| witness)
    }
    /// Returns whether a majority of the current witnesses is running and able to vote. One that has lost its disk is not, until a master
    /// has informed it.
    pub fn can_majority_vote(&self) -> bool {
        self.current_witnesses().filter(|witness| witness.powered_on && !witness.lost_state).count() * 2 > self.current_witnesses().count()
    }
    /// Returns whether packets from the machine `from` get to the machine `to`.
    pub fn can_reach(&self, from: usize, to: usize) -> bool {
        self.link_cuts[from][to] == 0
    }
    /// Draws the time that one packet takes, including the retransmissions after any loss.
    pub fn random_latency(&mut self) -> Millis {
        let mut total = 1 + self.random.below(3) + self.extra_latency;
        let mut retransmit_delay = 200;
        while self.packet_loss_one_in > 0 && self.random.one_in(self.packet_loss_one_in) && retransmit_delay < 5_000 {
            total += retransmit_delay;
            retransmit_delay *= 2;
        }
        total
    }

    /// Opens a master's connection to a witness, and schedules the request if that succeeds within its timeout.
    pub fn connect_to_witness(&mut self, node: usize, request: SimulatedWitnessRequest) {
        // The connection takes one round trip, and the witness's greeting another.
        let duration = 4 * self.random_latency();
        let machine = MASTER_COUNT + usize::from(request.witness);
        if duration < request.timeout && self.can_reach(node, machine) && self.can_reach(machine, node) {
            self.schedule_on_master(node, duration, MasterEvent::SendToWitness(request));
        }
    }
    /// Sends a request over an open connection, unless it was meant only for a lost peer that is back by now.
    pub fn send_witness_request(&mut self, node: usize, request: SimulatedWitnessRequest) {
        if !request.only_if_peer_lost || self.nodes[node].core.runtime.peer_lost_at.is_some() {
            let (latency, boot) = (self.random_latency(), self.nodes[node].boot_count);
            self.schedule_at(self.now + latency, SimulationEvent::WitnessRequestArrives { from: node, boot, request });
        }
    }

    /// Handles a request at a witness. Replies at once to a read, a refusal or a request that changes nothing, and otherwise schedules the
    /// write of the new vote.
    pub fn handle_witness_request(&mut self, from: usize, boot: u32, request: SimulatedWitnessRequest) {
        let witness = usize::from(request.witness);
        if !self.witnesses[witness].powered_on || !self.can_reach(from, MASTER_COUNT + witness) {
            return;
        }
        // A request that would wait more than 3 s for another write gets no answer.
        let free_at = self.witnesses[witness].busy_until;
        if !matches!(request.verb, WitnessVerb::Get | WitnessVerb::ReportInSync | WitnessVerb::ReportEpoch) && free_at > self.now {
            if free_at <= self.now + 3_000 {
                self.schedule_at(free_at, SimulationEvent::WitnessRequestArrives { from, boot, request });
            }
            return;
        }
        let write_time =
            if self.witnesses[witness].slowdowns > 0 { probabilities::SLOW_WITNESS_WRITE_TIME } else { probabilities::WITNESS_WRITE_TIME };
        let duration = self.random_duration(write_time);
        let state = &mut self.witnesses[witness];
        match request.verb {
            WitnessVerb::Hold | WitnessVerb::ReportInSync | WitnessVerb::Seize => state.lost_state = false,
            WitnessVerb::Claim if state.lost_state => return,
            _ => {}
        }
        let claimed_vote = Some((from, request.token));
        let vote = match (request.verb, state.vote) {
            (WitnessVerb::Get, _) => return self.send_witness_reply(from, boot, request, true),
            (WitnessVerb::ReportEpoch | WitnessVerb::ReportInSync, _) => {
                let known_epoch = state.epochs[from];
                state.epochs[from] = known_epoch.max(request.token);
                return self.send_witness_reply(from, boot, request, known_epoch <= request.token);
            }
            (WitnessVerb::Claim | WitnessVerb::Hold, Some((holder, _))) if holder != from => {
                return self.send_witness_reply(from, boot, request, false);
            }
            // This claim arrives late, and the newer one stays in effect.
            (WitnessVerb::Claim | WitnessVerb::Hold, Some((_, held))) if held > request.token => {
                return self.send_witness_reply(from, boot, request, true);
            }
            (WitnessVerb::Claim | WitnessVerb::Hold | WitnessVerb::Seize, _) => claimed_vote,
            (WitnessVerb::Release, vote) if vote == claimed_vote => None,
            // Nothing to release.
            (WitnessVerb::Release, _) => return self.send_witness_reply(from, boot, request, true),
        };
        state.busy_until = self.now + duration;
        let (written_at, witness_boot) = (state.busy_until, state.boot_count);
        if state.slowdowns > 0 {
            self.last_disturbed_at = self.last_disturbed_at.max(written_at);
        }
        self.schedule_at(written_at, SimulationEvent::VoteWritten { from, boot, witness_boot, request, vote });
    }
    /// Makes a witness's new vote take effect and replies to the master, unless the witness has gone down during the write.
    pub fn on_vote_written(
        &mut self,
        from: usize,
        boot: u32,
        witness_boot: u32,
        request: SimulatedWitnessRequest,
        vote: Option<(usize, VoteToken)>,
    ) {
        let witness = usize::from(request.witness);
        let state = &mut self.witnesses[witness];
        if state.powered_on && state.boot_count == witness_boot {
            if state.vote.map(|(node, _)| node) != vote.map(|(node, _)| node) {
                log_timeline!(
                    self,
                    MACHINE_NAMES[MASTER_COUNT + witness],
                    "its vote: {}",
                    vote.map_or("nobody", |(node, _)| MACHINE_NAMES[node])
                );
            }
            self.witnesses[witness].vote = vote;
            if vote.is_some() && self.observe(from).is_in_sync() {
                let is_running = self.nodes[from].powered_on && !self.nodes[from].suspended;
                self.outcome.record_late_vote(self.now, from, is_running);
            }
            self.send_witness_reply(from, boot, request, true);
        }
    }
    /// Sends a witness's reply, with its current vote, to the master `to` if that link works.
    fn send_witness_reply(&mut self, to: usize, boot: u32, request: SimulatedWitnessRequest, granted: bool) {
        let witness = usize::from(request.witness);
        if self.can_reach(MASTER_COUNT + witness, to) {
            let state = &self.witnesses[witness];
            let own_token = state.vote.filter(|(holder, _)| *holder == to).map(|(_, token)| token);
            let held_by_other = state.vote.is_some() && own_token.is_none();
            let epoch =
                if request.verb == WitnessVerb::Get { state.vote.map_or(0, |(holder, _)| state.epochs[holder]) } else { state.epochs[to] };
            let reply = WitnessReply::Answered { granted, own_token, held_by_other, epoch };
            let latency = self.random_latency();
            let event = CoreEvent::WitnessReplied { query_id: request.query_id, witness: request.witness, reply };
            self.schedule_at(self.now + latency, SimulationEvent::OnMaster(to, boot, MasterEvent::ForCore(event)));
        }
    }
}
