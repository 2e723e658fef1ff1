//! Checks that a master neither queries the witnesses nor writes its persistent state too often.
//! The entry point is [`Simulation::check_action_rate`].

use failover_core::{CoreAction, CoreEvent, Millis, WitnessReply, WitnessVerb};

use crate::violations::ViolationKind;
use crate::{MACHINE_NAMES, Simulation};

/// The limit at any time, and the limit once the cluster has been healthy for two minutes.
const MAX_QUERIES_PER_MINUTE: (u32, u32) = (70, 5);
/// The limit at any time, and the limit once the cluster has been healthy for two minutes.
const MAX_STATE_WRITES_PER_MINUTE: (u32, u32) = (15, 2);

/// Counts one master's queries and writes of its persistent state.
#[derive(Default)]
pub struct ActionRates {
    /// When the current minute began, and how many queries and writes it has had.
    minute: (Millis, u32, u32),
    peer_queries: u32,
    pub last_unhealthy_at: Millis,
    last_query_id: u64,
    /// The id of a pending query that requests no vote, and whether a witness has answered it yet.
    pending_read: Option<(u64, bool)>,
    /// When the master last claimed votes while it was serving, without a fence request.
    last_background_claim_at: Option<Millis>,
}

impl ActionRates {
    /// Marks the pending read as finished when `event` is its second reply or a timeout.
    pub fn note_event(&mut self, event: &CoreEvent, witness_count: u32) {
        // A majority needs at least two witnesses, unless there is only one.
        if let (CoreEvent::WitnessReplied { query_id, reply, .. }, Some((pending_id, answered))) =
            (event, &mut self.pending_read)
            && query_id == pending_id
            && (std::mem::replace(answered, true)
                || witness_count <= 1
                || *reply == WitnessReply::Silent)
        {
            self.pending_read = None;
        }
    }
}

impl Simulation {
    /// Counts a query or a write of the persistent state, and records a violation if it exceeds the
    /// rate limit or follows the previous query too soon.
    pub fn check_action_rate(&mut self, node: usize, action: &CoreAction) {
        let now = self.now;
        let uptime = self.uptime(node);
        let master = &mut self.nodes[node];
        let rates = &mut master.rates;
        if now > rates.minute.0 + 60_000 {
            rates.minute = (now, 0, 0);
            rates.peer_queries = 0;
        }

        let mut too_soon = false;
        match *action {
            CoreAction::QueryWitness { query_id, verb, .. }
                if std::mem::replace(&mut rates.last_query_id, query_id) != query_id =>
            {
                rates.minute.1 += 1;
                let has_pending_read = rates.pending_read.is_some();
                if matches!(verb, WitnessVerb::Get | WitnessVerb::ReportInSync) {
                    too_soon = has_pending_read;
                    rates.pending_read = Some((query_id, false));
                } else if verb == WitnessVerb::Claim
                    && master.master_listening
                    && master.history.pending_fence.is_none()
                {
                    too_soon = has_pending_read
                        || rates
                            .last_background_claim_at
                            .replace(uptime)
                            .is_some_and(|at| uptime < at + 4_000);
                }
            }
            CoreAction::QueryPeer { .. } => rates.peer_queries += 1,
            CoreAction::PersistState => rates.minute.2 += 1,
            _ => return,
        }

        let (minute_began, queries, writes) = rates.minute;
        let calm = self.active_faults == 0
            && minute_began > rates.last_unhealthy_at.max(self.last_fault_change_at) + 60_000;
        let limit = |(always, when_calm)| if calm { when_calm } else { always };
        if too_soon || queries.max(rates.peer_queries) > limit(MAX_QUERIES_PER_MINUTE) {
            self.record_violation(
                ViolationKind::ExcessiveActivity,
                &format!("{} asks the witnesses too often", MACHINE_NAMES[node]),
            );
        } else if writes > limit(MAX_STATE_WRITES_PER_MINUTE) {
            self.record_violation(
                ViolationKind::ExcessiveActivity,
                &format!("{} writes its notes too often", MACHINE_NAMES[node]),
            );
        }
    }
}
