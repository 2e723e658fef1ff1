//! Determines whether the standby would start warm or cold, why, and how long clients would wait.
//! The entry point is [`WarmStandbyView::of_standby`].

use std::fmt;
use std::time::Duration;

use agent_status::{WARM_STATUS_MAX_AGE_SECONDS, WarmStandbyState};
use moosefs::metadata::estimate_load_ms;
use serde::{Serialize, Serializer};

use super::{ClusterReport, NodeView};
use crate::fact::HostFacts;
use crate::inventory::layout::high_availability::WARM_UNIT;
use crate::inventory::model::{NodeRole, WarmStandbyMode};

/// The duration of a move of the service, apart from the time that depends on the size of the
/// metadata.
pub const BASE_PAUSE_MS: u64 = 6_000;
/// How long a warm standby may need after a boot or a demotion until it begins to load.
const WARM_START_DELAY: Duration = Duration::from_secs(15);
/// A cold start that adds less than this is not worth a wait for that beginning.
const FAST_LOAD_MS: u64 = 2_000;

/// The state of a warm standby as mfsctl observes it. Only a reported [`WarmStandbyState::Warm`]
/// counts as warm.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum ObservedWarmState {
    /// The state in a current status file.
    Reported(WarmStandbyState),
    /// The status file is too old.
    Stale,
    /// The unit is installed, but is stopped or keeps failing.
    NotRunning,
    /// The node does not have the unit.
    NotInstalled,
    /// The unit runs, but has not written a status that this version understands.
    Unknown,
}

impl ObservedWarmState {
    /// Returns the keyword of this state in JSON and in metrics.
    pub fn as_str(self) -> &'static str {
        match self {
            Self::Reported(state) => state.as_str(),
            Self::Stale => "stale",
            Self::NotRunning => "not-running",
            Self::NotInstalled => "not-installed",
            Self::Unknown => "unknown",
        }
    }

    /// Returns the state of the warm standby on a master, and its explanation.
    fn from_facts(facts: &HostFacts) -> (Self, String) {
        let unit = facts.units.get(WARM_UNIT);
        let agent = &facts.ha_agent;
        let not_running = || (Self::NotRunning, format!("{WARM_UNIT} does not run"));
        match &agent.warm_standby {
            _ if facts.system.uses_cgroup_v1 => (
                Self::Reported(WarmStandbyState::Unsupported),
                "a warm standby needs cgroup v2".to_owned(),
            ),
            // The warm mfsmaster ends with the unit, even while its last status is still recent.
            _ if unit.exists() && matches!(unit.active.as_str(), "inactive" | "failed") => {
                not_running()
            }
            Some(_) if agent.is_warm_status_stale => (
                Self::Stale,
                format!(
                    "{WARM_UNIT} has not updated its status for more than \
                     {WARM_STATUS_MAX_AGE_SECONDS} s"
                ),
            ),
            Some(status) if status.reason.is_empty() => {
                (Self::Reported(status.state), status.state.as_str().replace('-', " "))
            }
            Some(status) => (Self::Reported(status.state), status.reason.clone()),
            None if !unit.exists() => (Self::NotInstalled, format!("{WARM_UNIT} is not installed")),
            None if unit.is_active() => {
                (Self::Unknown, format!("{WARM_UNIT} has not reported its state"))
            }
            None => not_running(),
        }
    }
}

impl Serialize for ObservedWarmState {
    fn serialize<S: Serializer>(&self, serializer: S) -> Result<S::Ok, S::Error> {
        serializer.serialize_str(self.as_str())
    }
}

/// How the standby would start if it were promoted now. Its serialised form is `warm_standby` in
/// the JSON of `status` and `failover`.
#[derive(Debug, Clone, PartialEq, Eq, Serialize)]
pub struct WarmStandbyView {
    pub node: String,
    /// Whether the standby has the metadata in memory.
    #[serde(rename = "warm")]
    pub is_warm: bool,
    pub state: ObservedWarmState,
    pub reason: String,
    /// How long mfsmaster took to load the metadata on this node, if that was measured.
    pub load_ms: Option<u64>,
    /// How long clients would wait. `None` for a cold standby if neither the load time nor the
    /// number of files is known.
    pub expected_downtime_ms: Option<u64>,
    /// Whether that is the gap of the last switchover, which was longer than the estimate.
    #[serde(skip)]
    pub is_downtime_measured: bool,
    /// The part of the estimate that the standby needs for loading.
    #[serde(skip)]
    loading_ms: Option<u64>,
}

impl WarmStandbyView {
    /// Describes the standby. Returns `None` unless exactly one master is known not to be DRBD
    /// Primary.
    pub fn of_standby(report: &ClusterReport) -> Option<Self> {
        let standbys: Vec<&NodeView> = report
            .with_role(NodeRole::Master)
            .filter(|node| node.is_primary() == Some(false))
            .collect();
        let [standby] = standbys[..] else { return None };
        let (state, reason) = ObservedWarmState::from_facts(&standby.facts);
        let is_warm = state == ObservedWarmState::Reported(WarmStandbyState::Warm);
        let agent = &standby.facts.ha_agent;
        let load_ms = agent
            .warm_standby
            .as_ref()
            .filter(|_| !agent.is_warm_status_stale)
            .and_then(|status| status.load_ms);
        let estimated_load_ms =
            report.master_report().map(|master| estimate_load_ms(master.info.inodes.into()));
        let loading_ms = if is_warm { Some(0) } else { load_ms.or(estimated_load_ms) };
        let estimate_ms = loading_ms.map(|loading_ms| BASE_PAUSE_MS.saturating_add(loading_ms));

        // A cold start says nothing about a warm one.
        let last = report.records.as_ref().and_then(|records| records.switchover.as_ref());
        let measured_ms =
            last.filter(|last| last.was_warm || !is_warm).and_then(|last| last.gap_ms);
        Some(Self {
            node: standby.name.clone(),
            is_warm,
            state,
            reason,
            load_ms,
            expected_downtime_ms: estimate_ms.max(measured_ms),
            is_downtime_measured: measured_ms > estimate_ms,
            loading_ms,
        })
    }

    /// Returns whether a planned move that has `waited` this long should wait on, because the
    /// standby is loading or is about to begin.
    pub fn is_worth_waiting_for(&self, mode: WarmStandbyMode, waited: Duration) -> bool {
        use ObservedWarmState::{Reported, Unknown};
        use WarmStandbyState::{Loading, NotStandby, WaitingForMaster};

        match self.state {
            Reported(Loading) => true,
            Reported(NotStandby | WaitingForMaster) | Unknown => {
                self.is_wanted(mode) && waited < WARM_START_DELAY
            }
            _ => false,
        }
    }

    /// Returns whether the inventory's `mode` calls for a warm standby at this load time.
    pub fn is_wanted(&self, mode: WarmStandbyMode) -> bool {
        let is_load_slow = self.loading_ms >= Some(FAST_LOAD_MS);
        mode == WarmStandbyMode::Yes || (mode == WarmStandbyMode::Auto && is_load_slow)
    }

    /// Returns whether there is anything to tell the operator, which is not so before the service
    /// has first reported.
    pub fn is_worth_showing(&self) -> bool {
        !matches!(self.state, ObservedWarmState::NotInstalled | ObservedWarmState::Unknown)
    }
}

impl fmt::Display for WarmStandbyView {
    /// Writes `node2 is warm`, or `node2 is cold (REASON)`.
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match self.state {
            ObservedWarmState::Reported(WarmStandbyState::Warm) => {
                write!(f, "{} is warm", self.node)
            }
            ObservedWarmState::Reported(WarmStandbyState::NotNeeded) => {
                write!(f, "{} is cold (loading is fast enough)", self.node)
            }
            _ => write!(f, "{} is cold ({})", self.node, self.reason),
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::health::MasterQueryResult;
    use crate::health::testing::healthy_report;

    /// Returns the standby's state keyword, whether it is warm, and the expected downtime.
    fn summarize(report: &ClusterReport) -> (&'static str, bool, Option<u64>) {
        let view = WarmStandbyView::of_standby(report).unwrap();
        (view.state.as_str(), view.is_warm, view.expected_downtime_ms)
    }

    #[test]
    fn a_move_waits_for_a_load_and_briefly_for_the_beginning_of_a_slow_one() {
        use WarmStandbyState::{Failed, Loading, NotStandby, Warm};
        for (state, load_ms, expected) in [
            (Loading, 100, [true, true]),
            (NotStandby, 9000, [true, false]),
            (NotStandby, 100, [false, false]),
            (Failed, 9000, [false, false]),
            (Warm, 9000, [false, false]),
        ] {
            let mut report = healthy_report();
            report.set_warm_status("node2", state, Some(load_ms));
            let standby = WarmStandbyView::of_standby(&report).unwrap();
            assert_eq!(
                [Duration::ZERO, WARM_START_DELAY]
                    .map(|waited| standby.is_worth_waiting_for(WarmStandbyMode::Auto, waited)),
                expected
            );
        }
    }

    #[test]
    fn only_a_cold_standby_adds_the_load_time_and_a_measurement_replaces_the_estimate() {
        let mut report = healthy_report();
        report.master_report_mut().info.inodes = 10_000_000;
        assert_eq!(summarize(&report), ("not-installed", false, Some(26_000)));
        report.set_warm_status("node2", WarmStandbyState::Loading, Some(13_000));
        assert_eq!(summarize(&report), ("loading", false, Some(19_000)));
        report.set_warm_status("node2", WarmStandbyState::Warm, Some(13_000));
        assert_eq!(summarize(&report), ("warm", true, Some(6_000)));
        report.set_warm_status("node2", WarmStandbyState::WaitingForMaster, None);
        report.master = MasterQueryResult::silent("connection refused");
        assert_eq!(summarize(&report), ("waiting-for-master", false, None));
    }

    #[test]
    fn a_warm_status_does_not_count_if_it_is_stale_or_its_unit_has_stopped() {
        let mut report = healthy_report();
        report.master_report_mut().info.inodes = 10_000_000;
        report.set_warm_status("node2", WarmStandbyState::Warm, Some(13_000));
        report.set_unit("node2", WARM_UNIT, "inactive");
        assert_eq!(summarize(&report), ("not-running", false, Some(19_000)));
        report.set_unit("node2", WARM_UNIT, "active");
        report.facts_mut("node2").ha_agent.is_warm_status_stale = true;
        assert_eq!(summarize(&report), ("stale", false, Some(26_000)));
    }

    #[test]
    fn without_a_status_the_unit_decides() {
        let mut report = healthy_report();
        for (active, state) in
            [("active", "unknown"), ("activating", "not-running"), ("failed", "not-running")]
        {
            report.set_unit("node2", WARM_UNIT, active);
            assert_eq!(summarize(&report).0, state, "{active}");
        }
    }

    #[test]
    fn there_is_no_standby_if_it_is_unreachable_or_nobody_is_primary() {
        let mut report = healthy_report();
        report.make_unreachable("node2");
        assert_eq!(WarmStandbyView::of_standby(&report), None);
        let mut report = healthy_report();
        report.set_drbd_state(
            "node1",
            "cs:Connected ro:Secondary/Secondary ds:UpToDate/UpToDate C r-----",
        );
        assert_eq!(WarmStandbyView::of_standby(&report), None);
    }

    #[test]
    fn a_slower_switchover_replaces_the_estimate() {
        let mut report = crate::health::testing::healthy_report();
        let switchover = Some(crate::fact::journal::LastSwitchover {
            time: String::new(),
            run: String::new(),
            result: "done".to_owned(),
            from: "node2".to_owned(),
            to: "node1".to_owned(),
            gap_ms: Some(27_000),
            total_ms: 40_000,
            was_warm: false,
        });
        report.records = Some(crate::health::OperationRecords { switchover, ..Default::default() });

        let standby = WarmStandbyView::of_standby(&report).unwrap();

        assert_eq!(standby.expected_downtime_ms, Some(27_000));
        assert!(!standby.is_wanted(WarmStandbyMode::Auto), "loading is not the reason");
    }
}
