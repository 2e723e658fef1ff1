//! Computes what keepalived reads: whether this node is healthy enough to be or become the active
//! master, and whether it serves. The entry point is [`FailoverCore::health_problem`].

use crate::FailoverCore;
use crate::events::{HealthProblem, StatusEvent};
use crate::fault::FaultCategory;
use crate::messages::{CoreAction, FailoverStep, RequestedRole};
use crate::observation::{DrbdDiskState, DrbdLinkState, DrbdRole, Millis};

impl FailoverCore {
    /// Updates the health that keepalived reads. Two consecutive ticks with a problem make the node
    /// unhealthy, and two without one make it healthy again.
    pub(crate) fn update_health(&mut self) {
        // The health is frozen during a pause, so that keepalived neither elects nor drops a node
        // for a condition that exists only then.
        if self.is_paused() {
            self.failed_checks = 0;
            self.passed_checks = 0;
            return;
        }

        let wrong = self.health_problem();
        (self.failed_checks, self.passed_checks) = if wrong.is_some() {
            (self.failed_checks.saturating_add(1), 0)
        } else {
            (0, self.passed_checks.saturating_add(1))
        };
        if let Some(problem) = wrong.filter(|_| self.failed_checks >= 2 && self.runtime.healthy) {
            self.emit(CoreAction::Report(StatusEvent::BecameUnhealthy(problem)));
            self.set_healthy(false);
        } else if self.passed_checks >= 2 {
            self.set_healthy(true);
        }
    }
    /// Sets the node's health, and passes it on to keepalived if it has changed.
    pub(crate) fn set_healthy(&mut self, healthy: bool) {
        if self.runtime.healthy != healthy {
            self.runtime.healthy = healthy;
            self.emit(CoreAction::SetHealthy(healthy));
        }
    }

    /// Returns the first reason why this node cannot be or become the active master. Returns `None`
    /// if there is none, or if failover is paused.
    pub fn health_problem(&self) -> Option<HealthProblem> {
        let observed = self.observed;
        let fault =
            self.runtime.fault.filter(|(until, _)| self.now < *until).map(|(_, reason)| reason);

        // This fault does not count once the peer is lost. It arises when only keepalived's adverts
        // are lost, so that this node is elected next to an active peer.
        let fault = fault.filter(|reason| {
            observed.is_connected() || *reason != FaultCategory::PeerStayedPrimary
        });
        let checks = [
            (self.persistent.stay_down, HealthProblem::StoppedByOperator),
            (fault.is_some(), HealthProblem::FaultActive),
            (self.is_yielding(), HealthProblem::Switchover),
            (self.persistent.rolled_back_offset.is_some(), HealthProblem::DiskRolledBack),
            (observed.role == DrbdRole::Unknown, HealthProblem::DrbdDown),
            (
                !observed.is_connected()
                    && self.runtime.votes_lost_to_peer
                    && self.persistent.held_votes.is_some(),
                HealthProblem::VotesSeized,
            ),
            (self.are_votes_contested(), HealthProblem::VotesContested),
        ];

        if self.is_paused() {
            return None;
        }

        // mfsmaster does not listen yet during a promotion.
        let master_expected =
            self.runtime.requested_role == RequestedRole::Master && self.job.is_none();
        let first_failure = |checks: &[(bool, HealthProblem)]| {
            checks.iter().find(|(failed, _)| *failed).map(|(_, message)| *message)
        };
        first_failure(&checks).or_else(|| match observed.role {
            DrbdRole::Primary => first_failure(&[
                (observed.disk == DrbdDiskState::Diskless, HealthProblem::DiskMissing),
                (self.may_lack_changes(), HealthProblem::PeerHasNewerData),
                (observed.mounted && !observed.writable, HealthProblem::FileSystemShutDown),
                (
                    master_expected
                        && !observed.master_listening
                        && !self.is_master_restart_pending(),
                    HealthProblem::MasterNotListening,
                ),
                (
                    master_expected && self.is_master_unresponsive(),
                    HealthProblem::MasterUnresponsive,
                ),
                (!self.has_right_to_serve() && !self.has_recent_quorum(), HealthProblem::NoQuorum),
            ]),
            _ => {
                let holds_votes = self.persistent.held_votes.is_some();
                let can_take_over = match (observed.disk, observed.link) {
                    // The node that holds the votes served last, and no other node may serve. A
                    // kept disk is `StandAlone` because DRBD refuses a peer that still has its own
                    // copy. Its promotion claims the votes.
                    (
                        DrbdDiskState::UpToDate | DrbdDiskState::Consistent,
                        DrbdLinkState::StandAlone,
                    ) => holds_votes || self.is_disk_newly_kept(),
                    (DrbdDiskState::UpToDate, _)
                    | (DrbdDiskState::Consistent, DrbdLinkState::Connecting) => true,
                    _ => false,
                };

                first_failure(&[
                    (self.state_unreadable, HealthProblem::StateUnreadable),
                    (self.may_lack_changes(), HealthProblem::PeerHasNewerData),
                    (!can_take_over, HealthProblem::ReplicaNotPromotable),
                    // An elected node needs no votes while its peer is connected. Making it
                    // unhealthy would only interrupt its promotion.
                    (
                        observed.is_in_sync()
                            && self.runtime.peer_may_hold_votes
                            && self.runtime.requested_role != RequestedRole::Master,
                        HealthProblem::PeerReleasingVotes,
                    ),
                    // A node that was healthy before an upgrade of the HA agent stays so.
                    (
                        self.is_rollback_check_pending() && !self.runtime.healthy,
                        HealthProblem::RollbackCheckPending,
                    ),
                    (
                        self.is_witness_list_outdated() && !holds_votes,
                        HealthProblem::WitnessListOutdated,
                    ),
                    (
                        !observed.is_connected() && !holds_votes && !self.has_recent_quorum(),
                        HealthProblem::NoQuorum,
                    ),
                ])
            }
        })
    }

    /// Returns whether this node is the elected Primary and has a confirmed right to serve.
    /// keepalived raises the priority of such a node, so that it stays active after a partition in
    /// which both nodes were elected.
    pub fn is_serving(&self) -> bool {
        let is_elected = self.runtime.requested_role == RequestedRole::Master
            || (self.runtime.serving && self.is_paused());
        self.observed.is_primary()
            && self.has_right_to_serve()
            && self.are_votes_confirmed()
            && is_elected
    }
    /// Passes the result of [`Self::is_serving`] on to keepalived if it has changed.
    pub(crate) fn publish_serving(&mut self) {
        let serving = self.is_serving();
        if serving != self.runtime.serving {
            self.runtime.serving = serving;
            self.emit(CoreAction::SetServing(serving));
        }
    }

    /// Restarts keepalived, at most once a minute, if it has taken no part in elections for 15
    /// seconds on a healthy standby. keepalived binds to the node's address only once, at its
    /// start. If the address was missing then, it never elects this node.
    pub(crate) fn monitor_keepalived(&mut self) {
        let not_in_election = matches!(
            self.runtime.requested_role,
            RequestedRole::Unset | RequestedRole::Fault | RequestedRole::Stop
        );
        if !not_in_election
            || self.observed.role != DrbdRole::Secondary
            || !self.runtime.healthy
            || self.job.is_some()
            || self.is_paused()
        {
            self.keepalived_stuck_since = None;
        } else if self.now >= *self.keepalived_stuck_since.get_or_insert(self.now) + 15_000
            && self.now >= self.next_keepalived_restart_at
        {
            self.next_keepalived_restart_at = self.now + 60_000;
            self.emit(CoreAction::RunStep(FailoverStep::RestartKeepalived));
        }
    }

    /// Returns whether mfsmaster has been unresponsive for too long.
    ///
    /// The limit is 45 seconds if the peer could take over, or if this node has no right to serve:
    /// its disk is then frozen, and the peer may be serving already. Otherwise it is three minutes,
    /// because a disk controller that stalls for a minute recovers sooner than a node that reboots
    /// for it.
    fn is_master_unresponsive(&self) -> bool {
        let timeout: Millis = if !self.has_right_to_serve() || self.observed.has_up_to_date_peer() {
            45_000
        } else {
            180_000
        };
        self.observed.master_unresponsive_for >= timeout
    }
}
