//! Computes what keepalived reads: whether this node is healthy enough to be or become the active
//! master, and whether it serves. The entry point is [`FailoverCore::health_problem`].

use crate::FailoverCore;
use crate::events::{HealthProblem, StatusEvent};
use crate::fault::FaultCategory;
use crate::messages::{CoreAction, FailoverStep, RequestedRole};
use crate::observation::{DrbdDiskState, DrbdLinkState, DrbdRole};
use crate::timeouts::{
    KEEPALIVED_RESTART_INTERVAL_MS, KEEPALIVED_STUCK_TIMEOUT_MS, UNRESPONSIVE_TIMEOUT_ALONE_MS,
    UNRESPONSIVE_TIMEOUT_MS,
};

/// The number of consecutive ticks with the same result that change the node's health.
const CHECKS_TO_CHANGE_HEALTH: u32 = 2;
/// The number of ticks after which a standby is healthy again after a network outage. A Primary
/// that has waited for the same network is elected first, so that the service does not move.
const CHECKS_AFTER_LOST_QUORUM: u32 = 8;

/// Returns the first problem whose condition is true.
fn first_problem(checks: &[(bool, HealthProblem)]) -> Option<HealthProblem> {
    checks.iter().find(|(failed, _)| *failed).map(|(_, problem)| *problem)
}

impl FailoverCore {
    /// Updates the health that keepalived reads. Two consecutive ticks with a problem make the node
    /// unhealthy, and normally two without one make it healthy again.
    pub(crate) fn update_health(&mut self) {
        // The health is frozen during a pause, so that keepalived neither elects nor drops a node
        // for a condition that exists only then.
        if self.is_paused() {
            self.failed_checks = 0;
            self.passed_checks = 0;
            return self.leave_election_during_hold();
        }
        self.had_active_peer_in_hold = false;

        self.end_head_start_of_connected_peer();

        if let Some(problem) = self.health_problem() {
            self.failed_checks = self.failed_checks.saturating_add(1);
            self.passed_checks = 0;

            if self.failed_checks >= CHECKS_TO_CHANGE_HEALTH && self.runtime.healthy {
                self.emit(CoreAction::Report(StatusEvent::BecameUnhealthy(problem)));
                self.has_standby_lost_quorum =
                    problem == HealthProblem::NoQuorum && !self.observed.is_primary();
                self.set_healthy(false);
            }
        } else {
            self.failed_checks = 0;
            self.passed_checks = self.passed_checks.saturating_add(1);

            let gives_way = self.has_standby_lost_quorum && !self.holds_votes();
            let required_checks =
                if gives_way { CHECKS_AFTER_LOST_QUORUM } else { CHECKS_TO_CHANGE_HEALTH };
            if self.passed_checks >= required_checks {
                self.has_standby_lost_quorum = false;
                self.set_healthy(true);
            }
        }
    }

    /// Takes a paused standby out of the election when it loses the active master. It would win the
    /// election without serving, and keep it when that master returns.
    fn leave_election_during_hold(&mut self) {
        let observed = self.observed;
        if self.now >= self.runtime.hold_until || observed.role != DrbdRole::Secondary {
            self.had_active_peer_in_hold = false;
        } else if observed.is_connected() {
            self.had_active_peer_in_hold |= observed.peer_role == DrbdRole::Primary;
        } else if core::mem::take(&mut self.had_active_peer_in_hold) {
            self.set_healthy(false);
        }
    }

    /// Stops waiting for a peer that has been connected for the whole of its head start. Otherwise
    /// that wait would begin only after the resync, and prolong the time without a standby.
    fn end_head_start_of_connected_peer(&mut self) {
        self.connected_checks =
            if self.observed.is_connected() { self.connected_checks.saturating_add(1) } else { 0 };

        if self.connected_checks >= CHECKS_AFTER_LOST_QUORUM {
            self.has_standby_lost_quorum = false;
        }
    }

    /// Makes a Primary healthy at once when its wait for a quorum is over, so that it is elected
    /// before its standby.
    pub(crate) fn restore_health_after_wait(&mut self) {
        if self.observed.is_primary() && !self.is_paused() && self.health_problem().is_none() {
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
        if self.is_paused() {
            return None;
        }

        self.problem_in_any_role().or_else(|| match self.observed.role {
            DrbdRole::Primary => self.problem_as_primary(),
            _ => self.problem_as_standby(),
        })
    }

    /// Returns the health problem that an explicit request gets. Unlike [`Self::health_problem`], it
    /// judges a node on which an operator is running a step. While the role is changing, mfsmaster
    /// is not expected to listen yet.
    pub fn health_problem_on_request(&self, is_changing_role: bool) -> Option<HealthProblem> {
        let mut judged = Self { externally_controlled: false, ..self.clone() };
        if is_changing_role && self.is_elected() {
            judged.runtime.requested_role = RequestedRole::Unset;
        }
        judged.health_problem()
    }

    /// Returns whether this standby could be promoted, even if failover is paused now.
    pub(crate) fn could_take_over(&self) -> bool {
        self.problem_in_any_role().or_else(|| self.problem_as_standby()).is_none()
    }

    fn problem_in_any_role(&self) -> Option<HealthProblem> {
        let observed = self.observed;
        let are_votes_seized =
            !observed.is_connected() && self.runtime.votes_lost_to_peer && self.holds_votes();

        // This fault does not count once the peer is lost. It arises when only keepalived's adverts
        // are lost, so that this node is elected next to an active peer.
        let is_fault_obsolete = !observed.is_connected()
            && matches!(self.runtime.fault, Some((_, FaultCategory::PeerStayedPrimary)));
        let has_fault = self.has_active_fault() && !is_fault_obsolete;

        first_problem(&[
            (self.persistent.stay_down, HealthProblem::StoppedByOperator),
            (self.runtime.is_demotion_forced, HealthProblem::DemotionForced),
            (has_fault, HealthProblem::FaultActive),
            (self.is_yielding(), HealthProblem::Switchover),
            (self.is_disk_rolled_back(), HealthProblem::DiskRolledBack),
            (observed.role == DrbdRole::Unknown, HealthProblem::DrbdDown),
            (are_votes_seized, HealthProblem::VotesSeized),
            (self.are_votes_contested(), HealthProblem::VotesContested),
        ])
    }

    fn problem_as_primary(&self) -> Option<HealthProblem> {
        let observed = self.observed;
        let lacks_quorum = !self.has_right_to_serve() && !self.has_recent_quorum();

        // mfsmaster does not listen yet during a promotion.
        let is_master_expected = self.is_elected() && self.job.is_none();
        let is_port_closed =
            is_master_expected && !observed.master_listening && !self.is_master_restart_pending();
        let is_unresponsive = is_master_expected && self.is_master_unresponsive();

        first_problem(&[
            (observed.disk == DrbdDiskState::Diskless, HealthProblem::DiskMissing),
            (self.may_lack_changes(), HealthProblem::PeerHasNewerData),
            (observed.mounted && !observed.writable, HealthProblem::FileSystemShutDown),
            (is_port_closed, HealthProblem::MasterNotListening),
            (is_unresponsive, HealthProblem::MasterUnresponsive),
            (lacks_quorum, HealthProblem::NoQuorum),
        ])
    }

    fn problem_as_standby(&self) -> Option<HealthProblem> {
        let observed = self.observed;
        let needs_new_witness_list = self.is_witness_list_outdated() && !self.holds_votes();
        let lacks_quorum =
            !observed.is_connected() && !self.holds_votes() && !self.has_recent_quorum();

        // An elected node needs no votes while its peer is connected. Making it unhealthy would
        // only interrupt its promotion.
        let awaits_vote_release =
            observed.is_in_sync() && self.runtime.peer_may_hold_votes && !self.may_be_elected();

        // A node that was healthy before an upgrade of the HA agent stays so.
        let awaits_rollback_check = self.is_rollback_check_pending() && !self.runtime.healthy;

        first_problem(&[
            (self.state_unreadable, HealthProblem::StateUnreadable),
            (self.may_lack_changes(), HealthProblem::PeerHasNewerData),
            (!self.is_replica_promotable(), HealthProblem::ReplicaNotPromotable),
            (awaits_vote_release, HealthProblem::PeerReleasingVotes),
            (awaits_rollback_check, HealthProblem::RollbackCheckPending),
            (needs_new_witness_list, HealthProblem::WitnessListOutdated),
            (lacks_quorum, HealthProblem::NoQuorum),
            (
                self.may_be_rolled_back() && !self.has_witnesses(),
                HealthProblem::RollbackCheckPending,
            ),
        ])
    }

    /// Returns whether keepalived has elected this standby, or may be doing so now. It elects a
    /// healthy node when no master is Primary, and the core learns of that a moment later.
    fn may_be_elected(&self) -> bool {
        let is_candidate = self.runtime.healthy && self.observed.peer_role != DrbdRole::Primary;

        self.is_elected() || is_candidate
    }

    /// Returns whether the states of the standby's disk and link allow a promotion.
    fn is_replica_promotable(&self) -> bool {
        match (self.observed.disk, self.observed.link) {
            // The node that holds the votes served last, and no other node may serve. A kept disk
            // is `StandAlone` because DRBD refuses a peer that still has its own copy. Its
            // promotion claims the votes.
            (DrbdDiskState::UpToDate | DrbdDiskState::Consistent, DrbdLinkState::StandAlone) => {
                self.holds_votes() || self.is_disk_newly_kept()
            }
            (DrbdDiskState::UpToDate, _) => true,
            (DrbdDiskState::Consistent, DrbdLinkState::Connecting) => true,
            _ => false,
        }
    }

    /// Returns whether this node is the elected Primary and has a confirmed right to serve.
    /// keepalived raises the priority of such a node, so that it stays active after a partition in
    /// which both nodes were elected.
    pub fn is_serving(&self) -> bool {
        let serves_through_pause = self.runtime.serving && self.is_paused();
        let counts_as_elected = self.is_elected() || serves_through_pause;

        self.observed.is_primary()
            && self.has_right_to_serve()
            && self.are_votes_confirmed()
            && counts_as_elected
            && !self.runtime.is_demotion_forced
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
    pub(crate) fn restart_keepalived_if_stuck(&mut self) {
        let not_in_election = matches!(
            self.runtime.requested_role,
            RequestedRole::Unset | RequestedRole::Fault | RequestedRole::Stop
        );
        let is_healthy_standby = self.observed.role == DrbdRole::Secondary && self.runtime.healthy;
        let is_stuck = not_in_election && is_healthy_standby && self.job.is_none();
        if !is_stuck || self.is_paused() {
            self.keepalived_stuck_since = None;
            return;
        }

        let stuck_since = *self.keepalived_stuck_since.get_or_insert(self.now);
        let has_timed_out = self.now >= stuck_since + KEEPALIVED_STUCK_TIMEOUT_MS;
        if has_timed_out && self.now >= self.next_keepalived_restart_at {
            self.next_keepalived_restart_at = self.now + KEEPALIVED_RESTART_INTERVAL_MS;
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
        let peer_could_serve = !self.has_right_to_serve() || self.observed.has_up_to_date_peer();
        let timeout =
            if peer_could_serve { UNRESPONSIVE_TIMEOUT_MS } else { UNRESPONSIVE_TIMEOUT_ALONE_MS };

        self.observed.master_unresponsive_for >= timeout
    }
}

#[cfg(test)]
mod tests {
    use alloc::vec::Vec;

    use super::*;
    use crate::{CoreEvent, NodeObservation};

    /// Returns what a Secondary observes while it is in sync with its peer.
    fn in_sync_with(peer_role: DrbdRole) -> NodeObservation {
        NodeObservation {
            role: DrbdRole::Secondary,
            peer_role,
            link: DrbdLinkState::Connected,
            disk: DrbdDiskState::UpToDate,
            peer_disk: DrbdDiskState::UpToDate,
            ..NodeObservation::default()
        }
    }

    /// Returns whether a Secondary is healthy three ticks after the end of a resync, during which
    /// no witness has answered.
    fn is_healthy_after_resync(was_healthy: bool, peer_role: DrbdRole) -> bool {
        let mut core = FailoverCore::default();
        core.witnesses.current = 1;
        core.runtime.requested_role = RequestedRole::Backup;
        core.runtime.healthy = was_healthy;
        core.runtime.peer_may_hold_votes = true;
        let in_sync = in_sync_with(peer_role);

        for now in [1_000, 2_000, 3_000] {
            core.handle_event(now, &in_sync, CoreEvent::Tick, &mut Vec::new());
        }
        core.runtime.healthy
    }

    #[test]
    fn a_paused_standby_leaves_the_election_when_it_loses_the_active_master() {
        let mut core = FailoverCore::default();
        core.runtime.healthy = true;
        core.runtime.hold_until = 600_000;
        let mut is_healthy_with = |observed| {
            core.observed = observed;
            core.update_health();
            core.runtime.healthy
        };
        let alone =
            NodeObservation { link: DrbdLinkState::Connecting, ..in_sync_with(DrbdRole::Unknown) };

        assert!(is_healthy_with(in_sync_with(DrbdRole::Primary)));
        assert!(!is_healthy_with(alone));
        assert!(!is_healthy_with(in_sync_with(DrbdRole::Secondary)));
    }

    #[test]
    fn a_request_judges_a_node_during_a_manual_step() {
        let mut core = FailoverCore::default();
        core.set_externally_controlled(true);

        assert_eq!(core.health_problem(), None);
        assert_eq!(core.health_problem_on_request(true), Some(HealthProblem::DrbdDown));
    }

    #[test]
    fn a_request_expects_mfsmaster_only_after_the_role_has_changed() {
        let mut core = FailoverCore::default();
        core.runtime.requested_role = RequestedRole::Master;
        core.observed.role = DrbdRole::Primary;
        core.observed.link = DrbdLinkState::Connected;
        core.observed.disk = DrbdDiskState::UpToDate;
        core.observed.peer_disk = DrbdDiskState::UpToDate;

        assert!(core.health_problem_on_request(false).is_some());
        assert_eq!(core.health_problem_on_request(true), None);
    }

    #[test]
    fn slow_witnesses_do_not_take_a_healthy_node_out_of_the_election() {
        assert!(is_healthy_after_resync(true, DrbdRole::Secondary));
    }

    #[test]
    fn any_other_standby_waits_until_its_peer_has_released_the_votes() {
        assert!(!is_healthy_after_resync(true, DrbdRole::Primary));
        assert!(!is_healthy_after_resync(false, DrbdRole::Primary));
        assert!(!is_healthy_after_resync(false, DrbdRole::Secondary));
    }

    /// Returns how many ticks after the end of its resync a standby that had lost its quorum is
    /// healthy again.
    fn ticks_until_healthy_after(resync_ticks: u32) -> u32 {
        let mut core = FailoverCore { has_standby_lost_quorum: true, ..FailoverCore::default() };
        core.runtime.rollback_check.confirmed = true;

        core.observed = NodeObservation {
            disk: DrbdDiskState::Inconsistent,
            ..in_sync_with(DrbdRole::Primary)
        };
        for _ in 0..resync_ticks {
            core.update_health();
        }

        core.observed = in_sync_with(DrbdRole::Primary);
        let is_healthy_after_tick = |_: &u32| {
            core.update_health();
            core.runtime.healthy
        };
        (1..60).find(is_healthy_after_tick).expect("the standby becomes healthy")
    }

    #[test]
    fn the_resync_counts_towards_the_peers_head_start_after_an_outage() {
        assert_eq!(ticks_until_healthy_after(0), 8);
        assert_eq!(ticks_until_healthy_after(3), 5);
        assert_eq!(ticks_until_healthy_after(20), 2);
    }
}
