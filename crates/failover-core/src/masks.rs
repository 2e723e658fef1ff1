//! Hides the parts of an observation to which the core must not react. The entry point is
//! [`ObservationMasks::apply`].

use crate::FailoverCore;
use crate::observation::{DrbdLinkState, Millis, NodeObservation};
use crate::timeouts::EXIT_REPORT_WAIT_MS;

/// The filter through which the HA agent and the simulator pass each observation before the core
/// receives it.
#[derive(Default)]
pub struct ObservationMasks {
    /// Whether the node's own address was missing when DRBD became `StandAlone`. `None` while DRBD
    /// is in another state.
    lacked_address: Option<bool>,
    master_was_running: bool,
    exit_report_deadline: Option<Millis>,
}

impl ObservationMasks {
    /// Changes `observed` into what `core` may see. `has_own_address` is called only while DRBD is
    /// `StandAlone`.
    pub fn apply(
        &mut self,
        now: Millis,
        core: &FailoverCore,
        observed: &mut NodeObservation,
        has_own_address: impl FnOnce() -> bool,
    ) {
        self.mask_standalone_without_address(observed, has_own_address);
        self.mask_unreported_master_exit(now, core, observed);

        // An operator may suspend mfsmaster during a hold.
        if now < core.runtime.hold_until {
            observed.master_unresponsive_for = 0;
            observed.master_hung = false;
        }
    }

    /// Notes that the cause of mfsmaster's exit is known, so that the exit is no longer hidden from
    /// the core.
    pub fn mark_master_exit_reported(&mut self) {
        self.master_was_running = false;
    }

    /// Shows a `StandAlone` resource as `Connecting` for as long as the node's own address has been
    /// missing since it entered that state.
    ///
    /// DRBD 8 gives up at once without that address, which a switch that is off may take away. That
    /// is neither a refusal nor an operator's decision, so the node keeps waiting for its peer and
    /// reconnects when the address is back.
    fn mask_standalone_without_address(
        &mut self,
        observed: &mut NodeObservation,
        has_own_address: impl FnOnce() -> bool,
    ) {
        if observed.link != DrbdLinkState::StandAlone {
            self.lacked_address = None;
            return;
        }

        let lacks_address = !has_own_address();
        let lacked_address_at_first = *self.lacked_address.get_or_insert(lacks_address);
        if lacks_address && lacked_address_at_first {
            observed.link = DrbdLinkState::Connecting;
        }
    }

    /// Shows an mfsmaster that has just exited as still running, for at most
    /// [`EXIT_REPORT_WAIT_MS`]. systemd reports only a moment after the exit how it ended and
    /// whether the system is shutting down.
    fn mask_unreported_master_exit(
        &mut self,
        now: Millis,
        core: &FailoverCore,
        observed: &mut NodeObservation,
    ) {
        let master_expected = core.is_elected() && !core.has_job() && !core.externally_controlled;
        let has_exited = self.master_was_running && !observed.master_running;

        if has_exited && master_expected {
            let deadline = *self.exit_report_deadline.get_or_insert(now + EXIT_REPORT_WAIT_MS);
            observed.master_running = now < deadline;
        } else {
            self.exit_report_deadline = None;
        }
        self.master_was_running = observed.master_running;
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::RequestedRole;

    #[test]
    fn standalone_is_hidden_only_if_it_began_without_the_address() {
        let is_hidden = |addresses: [bool; 2]| {
            let mut masks = ObservationMasks::default();
            addresses.map(|has_address| {
                let mut observed = NodeObservation {
                    link: DrbdLinkState::StandAlone,
                    ..NodeObservation::default()
                };
                masks.apply(0, &FailoverCore::default(), &mut observed, || has_address);
                observed.link == DrbdLinkState::Connecting
            })
        };

        assert_eq!(is_hidden([false, true]), [true, false]);
        assert_eq!(is_hidden([true, false]), [false, false]);
    }

    #[test]
    fn an_exit_is_hidden_until_it_is_reported_or_the_wait_is_over() {
        let mut core = FailoverCore::default();
        core.runtime.requested_role = RequestedRole::Master;
        let seems_running = |masks: &mut ObservationMasks, now, master_running| {
            let mut observed = NodeObservation { master_running, ..NodeObservation::default() };
            masks.apply(now, &core, &mut observed, || true);
            observed.master_running
        };

        let mut masks = ObservationMasks::default();
        assert!(seems_running(&mut masks, 0, true));
        assert!(seems_running(&mut masks, 100, false));
        assert!(!seems_running(&mut masks, 100 + EXIT_REPORT_WAIT_MS, false));

        assert!(seems_running(&mut masks, 2_000, true));
        masks.mark_master_exit_reported();
        assert!(!seems_running(&mut masks, 2_100, false));
    }
}
