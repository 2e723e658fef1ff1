//! What keepalived hears: whether this node can be, or become, the active one, and whether it serves.

use crate::Core;
use crate::events::{HealthProblem, StatusEvent};
use crate::fault::Reason;
use crate::seen::{Disk, Link, Ms, Role};
use crate::words::{Action, Step, Wish};

impl Core {
    /// Two bad looks in a row make the node unhealthy, two good ones healthy again.
    pub(crate) fn judge_health(&mut self) {
        // While paused keepalived hears of no change: nobody is elected, or dropped, for what it would see only then.
        if self.paused() {
            (self.bad, self.good) = (0, 0);
            return;
        }
        let wrong = self.what_is_wrong();
        (self.bad, self.good) = if wrong.is_some() { (self.bad.saturating_add(1), 0) } else { (0, self.good.saturating_add(1)) };
        if let Some(problem) = wrong.filter(|_| self.bad >= 2 && self.memory.healthy) {
            self.act(Action::Tell(StatusEvent::BecameUnhealthy(problem)));
            self.set_healthy(false);
        } else if self.good >= 2 {
            self.set_healthy(true);
        }
    }
    pub(crate) fn set_healthy(&mut self, healthy: bool) {
        if self.memory.healthy != healthy {
            self.memory.healthy = healthy;
            self.act(Action::Healthy(healthy));
        }
    }

    pub fn what_is_wrong(&self) -> Option<HealthProblem> {
        let seen = self.seen;
        let fault = self.memory.fault.filter(|(until, _)| self.now < *until).map(|(_, reason)| reason);
        // With the peer the reason of that one is gone: where only keepalived's adverts are lost, this node was elected beside it.
        let fault = fault.filter(|reason| seen.connected() || *reason != Reason::PeerStays);
        let checks = [
            (self.notes.down, HealthProblem::StoppedByOperator),
            (fault.is_some(), HealthProblem::FaultActive),
            (self.yields(), HealthProblem::Switchover),
            (seen.role == Role::Unknown, HealthProblem::DrbdDown),
            (!seen.connected() && self.memory.taken && self.notes.votes.is_some(), HealthProblem::VotesSeized),
        ];
        if self.paused() {
            return None;
        }
        // While it is promoted mfsmaster does not listen yet.
        let watched = self.memory.wish == Wish::Master && self.job.is_none();
        let first = |checks: &[(bool, HealthProblem)]| checks.iter().find(|(wrong, _)| *wrong).map(|(_, why)| *why);
        first(&checks).or_else(|| match seen.role {
            Role::Primary => first(&[
                (seen.disk == Disk::Missing, HealthProblem::DiskMissing),
                (self.lacks_changes(), HealthProblem::PeerHasNewerData),
                (seen.mounted && !seen.writable, HealthProblem::FileSystemShutDown),
                (watched && !seen.listens && !self.starts_again(), HealthProblem::MasterNotListening),
                (watched && self.mute(), HealthProblem::MasterUnresponsive),
                (!self.by_right() && !self.quorum_seen(), HealthProblem::NoQuorum),
            ]),
            _ => {
                let votes = self.notes.votes.is_some();
                let fit = match (seen.disk, seen.link) {
                    // The one with the votes served last, and nobody else may.
                    (Disk::UpToDate | Disk::Consistent, Link::StandAlone) => votes,
                    (Disk::UpToDate, _) | (Disk::Consistent, Link::Connecting) => true,
                    _ => false,
                };
                first(&[
                    (self.state_unreadable, HealthProblem::StateUnreadable),
                    (self.lacks_changes(), HealthProblem::PeerHasNewerData),
                    (!fit, HealthProblem::ReplicaNotPromotable),
                    // One that is elected needs none beside its peer: it would only be sent away in the middle of its promotion.
                    (seen.in_sync() && self.memory.peer_named && self.memory.wish != Wish::Master, HealthProblem::PeerReleasingVotes),
                    (!self.memory.age_asked && self.lists.all() != 0, HealthProblem::RollbackCheckPending),
                    (!seen.connected() && !votes && !self.quorum_seen(), HealthProblem::NoQuorum),
                ])
            }
        })
    }

    /// The one that serves by right stays where both called themselves master while they did not hear each other.
    pub fn serves(&self) -> bool {
        let wanted = self.memory.wish == Wish::Master || (self.memory.serving && self.paused());
        self.seen.primary() && self.by_right() && self.confirmed() && wanted
    }
    pub(crate) fn publish_serving(&mut self) {
        let serving = self.serves();
        if serving != self.memory.serving {
            self.memory.serving = serving;
            self.act(Action::Serving(serving));
        }
    }

    /// keepalived binds to the node's address once, when it begins. Where that was not there yet it elects nobody for good.
    pub(crate) fn watch_election(&mut self) {
        let deaf = matches!(self.memory.wish, Wish::Nothing | Wish::Fault | Wish::Stop);
        if !deaf || self.seen.role != Role::Secondary || !self.memory.healthy || self.job.is_some() || self.paused() {
            self.deaf_since = None;
        } else if self.now >= *self.deaf_since.get_or_insert(self.now) + 15_000 && self.now >= self.elect_at {
            self.elect_at = self.now + 60_000;
            self.act(Action::Do(Step::Elect));
        }
    }

    /// For how long mfsmaster may be silent. Without the right to go on this node's disk is frozen, and the peer may serve already. Where nobody
    /// could take over, a controller that stalls for a minute answers sooner than a node that reboots for it.
    fn mute(&self) -> bool {
        let patience: Ms = if !self.by_right() || self.seen.beside_good_peer() { 45_000 } else { 180_000 };
        self.seen.silent >= patience
    }
}
