//! Reconnects a DRBD resource that has given up on its peer. The entry point is
//! [`FailoverCore::reconnect_drbd_if_standalone`].

use crate::FailoverCore;
use crate::events::ForcedDemotionCause;
use crate::messages::{CoreAction, FailoverStep};
use crate::observation::{DrbdLinkState, Millis, StandAloneCause};
use crate::timeouts::{
    FIRST_RECONNECT_DELAY_MS, RECONNECT_INTERVAL_MS, SLOW_RECONNECT_BACKOFF_MS,
    STANDALONE_CAUSE_TIMEOUT_MS,
};

/// The number of attempts to reconnect before the slow backoff applies.
const QUICK_RECONNECTS: u32 = 5;

/// The core's request for the cause of `StandAlone`, and its answer.
#[derive(Clone, Copy)]
pub(super) struct StandAloneQuery {
    expires_at: Millis,
    /// `None` before the answer, and if the cause is unknown.
    cause: Option<StandAloneCause>,
}

impl FailoverCore {
    /// Reconnects a `StandAlone` resource if DRBD gave up by itself, for example while both nodes
    /// were Primary: five times at intervals of about 30 seconds, then every ten minutes. This is
    /// safe because DRBD's handshake decides, and discards no changes of either master.
    ///
    /// The cause is requested anew before each attempt, because an operator may have disconnected
    /// the resource since the last one. A Primary that was refused while it waits for a quorum
    /// steps down instead.
    pub(super) fn reconnect_drbd_if_standalone(&mut self) {
        if self.observed.link != DrbdLinkState::StandAlone {
            self.peer.reconnect_attempts.get_or_insert(0);
            return;
        }

        let due_at =
            *self.peer.next_reconnect_at.get_or_insert(self.now + FIRST_RECONNECT_DELAY_MS);
        if self.is_paused() && !self.is_waiting_for_quorum() {
            self.peer.standalone_query = None;
            return;
        }

        if let Some(cause) = self.peer.standalone_query.and_then(|query| query.cause) {
            self.peer.standalone_query = None;
            if cause == StandAloneCause::Refused && self.is_waiting_for_quorum() {
                self.force_demotion(ForcedDemotionCause::ConnectionRefused);
            } else if !self.is_paused() && self.should_reconnect(cause) {
                self.reconnect_drbd();
            }
            return;
        }

        let backoff = if self.has_used_quick_reconnects() { SLOW_RECONNECT_BACKOFF_MS } else { 0 };
        if self.now >= due_at + backoff {
            self.request_standalone_cause();
        }
    }

    /// Returns whether a resource that is `StandAlone` for this cause should be reconnected. A node
    /// whose votes are contested stops after five refusals, because both masters have served and
    /// only an operator can choose between them.
    fn should_reconnect(&self, cause: StandAloneCause) -> bool {
        match cause {
            StandAloneCause::Refused => {
                !self.has_used_quick_reconnects() || !self.are_votes_contested()
            }
            StandAloneCause::BindFailed => true,
            StandAloneCause::Disconnected => false,
        }
    }

    fn has_used_quick_reconnects(&self) -> bool {
        self.peer.reconnect_attempts.is_some_and(|attempts| attempts >= QUICK_RECONNECTS)
    }

    fn reconnect_drbd(&mut self) {
        self.peer.next_reconnect_at = Some(self.now + RECONNECT_INTERVAL_MS);
        self.peer.reconnect_attempts = self.peer.reconnect_attempts.map(|attempts| attempts + 1);
        self.emit(CoreAction::RunStep(FailoverStep::ReconnectDrbd));
    }

    fn request_standalone_cause(&mut self) {
        self.peer.next_reconnect_at = Some(self.now + RECONNECT_INTERVAL_MS);

        let expires_at = self.now + STANDALONE_CAUSE_TIMEOUT_MS;
        self.peer.standalone_query = Some(StandAloneQuery { expires_at, cause: None });
        self.emit(CoreAction::ReadStandAloneCause);
    }

    /// Records the result of [`CoreAction::ReadStandAloneCause`] for the next check of the peer,
    /// unless the request is obsolete.
    pub(crate) fn on_standalone_cause_read(&mut self, cause: Option<StandAloneCause>) {
        if let Some(query) = &mut self.peer.standalone_query {
            query.cause = cause;
        }
    }

    /// Forgets the request for the cause once it has expired or DRBD has left `StandAlone`. The
    /// answer would be about an earlier disconnection.
    pub(super) fn drop_obsolete_standalone_query(&mut self) {
        let has_expired =
            self.peer.standalone_query.is_some_and(|query| self.now > query.expires_at);
        if has_expired || self.observed.link != DrbdLinkState::StandAlone {
            self.peer.standalone_query = None;
        }
    }
}

#[cfg(test)]
mod tests {
    use alloc::vec::Vec;

    use super::*;
    use crate::{CoreEvent, DrbdDiskState, DrbdRole, NodeObservation};
    use StandAloneCause::{BindFailed, Disconnected, Refused};

    /// Runs a standby without votes for 15 minutes, and returns the seconds at which it reconnects.
    /// DRBD is `StandAlone` except at the second `connecting_at`. A request for the cause is
    /// answered after `delay` seconds, with `cause_at` the second of the request.
    fn reconnect_times(
        delay: u64,
        connecting_at: Option<u64>,
        cause_at: impl Fn(u64) -> Option<StandAloneCause>,
    ) -> Vec<u64> {
        let mut core = FailoverCore::default();
        let mut requested_at = None;
        let mut times = Vec::new();
        for second in 0..900 {
            let link = if connecting_at == Some(second) {
                DrbdLinkState::Connecting
            } else {
                DrbdLinkState::StandAlone
            };
            let observed = NodeObservation {
                role: DrbdRole::Secondary,
                disk: DrbdDiskState::UpToDate,
                link,
                ..NodeObservation::default()
            };

            let mut actions = Vec::new();
            if let Some(at) = requested_at.take_if(|at| second == *at + delay) {
                core.handle_event(
                    second * 1_000,
                    &observed,
                    CoreEvent::StandAloneCauseRead(cause_at(at)),
                    &mut actions,
                );
            }

            core.handle_event(second * 1_000, &observed, CoreEvent::Tick, &mut actions);
            requested_at = actions
                .contains(&CoreAction::ReadStandAloneCause)
                .then_some(second)
                .or(requested_at);
            times.extend(
                actions
                    .contains(&CoreAction::RunStep(FailoverStep::ReconnectDrbd))
                    .then_some(second),
            );
        }
        times
    }

    #[test]
    fn drbd_is_reconnected_only_if_it_gave_up_by_itself() {
        for cause in [Refused, BindFailed] {
            assert_eq!(reconnect_times(1, Some(0), |_| Some(cause)), [22, 53, 84, 115, 146, 747]);
        }
        for cause in [Some(Disconnected), None] {
            assert_eq!(reconnect_times(1, Some(0), |_| cause), []);
        }
    }

    #[test]
    fn a_disconnect_between_two_attempts_ends_them() {
        assert_eq!(
            reconnect_times(1, None, |second| Some(if second < 60 {
                Refused
            } else {
                Disconnected
            })),
            [21, 52]
        );
    }

    #[test]
    fn an_obsolete_cause_is_ignored() {
        let refused_at_first = |second| Some(if second == 20 { Refused } else { Disconnected });
        assert_eq!(reconnect_times(5, None, refused_at_first), [25]);
        assert_eq!(reconnect_times(5, Some(22), refused_at_first), []);
        assert_eq!(reconnect_times(20, None, refused_at_first), []);
    }
}
