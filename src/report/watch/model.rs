//! The state of the dashboard: what is known about the cluster, and the operator's selection. Start
//! with [`DashboardModel`].

use std::collections::{BTreeMap, VecDeque};
use std::sync::Arc;

use crate::health::{self, ClusterReport, Finding, MasterQueryResult, MasterReply, NodeView};
use crate::inventory::model::Cluster;
use crate::report::status::pair;

/// The operation counts of the current and the previous hour, by session id.
pub type SessionCounters = BTreeMap<u32, (u64, u64)>;

/// The result of polling one node once.
#[derive(Debug, Clone)]
pub struct NodePollResult {
    pub node: String,
    /// When the poll ended, by the operator's clock, in seconds since the Unix epoch.
    pub at: f64,
    pub view: Result<NodeView, String>,
    /// The master's reply, if it was queried through this node.
    pub master_reply: Option<MasterReply>,
}

/// The state of polling one node.
#[derive(Debug, Clone, Default)]
pub struct NodePollState {
    /// The last successful observation and its time.
    pub last_good: Option<(NodeView, f64)>,
    pub last_error: Option<String>,
    /// When the poll in progress began.
    pub polling_since: Option<f64>,
    /// The master's reply through this node in the last poll.
    pub master_reply: Option<MasterReply>,
    pub has_completed_poll: bool,
}

/// A pane of the dashboard. The variants are in the order in which Tab visits them.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum DashboardPane {
    Pair,
    Replication,
    Chunks,
    /// The metaloggers, and the master that they follow.
    Metaloggers,
    Chunkservers,
    Clients,
    Findings,
}

impl DashboardPane {
    /// All panes, in the order of [`DashboardPane::index`].
    pub const ALL: [DashboardPane; 7] = [
        DashboardPane::Pair,
        DashboardPane::Replication,
        DashboardPane::Chunks,
        DashboardPane::Metaloggers,
        DashboardPane::Chunkservers,
        DashboardPane::Clients,
        DashboardPane::Findings,
    ];

    /// Returns the pane's position in [`DashboardPane::ALL`] and in the model's per-pane arrays.
    pub fn index(self) -> usize {
        self as usize
    }

    /// Returns the names of the pane's sort orders. The first is the original order.
    pub fn sort_orders(self) -> &'static [&'static str] {
        match self {
            DashboardPane::Metaloggers => &["inventory", "behind", "age"],
            DashboardPane::Clients => &["inventory", "operations", "seen"],
            DashboardPane::Chunkservers => &["inventory", "used", "state", "chunks"],
            DashboardPane::Findings => &["severity", "node", "rule"],
            DashboardPane::Pair | DashboardPane::Replication | DashboardPane::Chunks => &[],
        }
    }
}

/// The detail view that is open: its node (or `cluster`) and its scroll position.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct OpenDetail {
    pub node: String,
    pub scroll: usize,
}

/// The complete state of the dashboard.
#[derive(Debug, Clone)]
pub struct DashboardModel {
    pub cluster: Arc<Cluster>,
    /// Seconds between two polls.
    pub interval: u16,
    pub size: (u16, u16),
    /// The operator's clock, in seconds since the Unix epoch.
    pub now: f64,
    pub started_at: f64,
    pub poll_states: BTreeMap<String, NodePollState>,
    /// The current state, in which nodes that do not respond are unreachable.
    pub report: ClusterReport,
    /// The state that is displayed. It keeps the last known values of nodes, and of a master, that
    /// do not respond.
    pub displayed: ClusterReport,
    /// The findings about `report`. Empty until every node has responded or the startup grace
    /// period is over.
    pub findings: Vec<Finding>,
    pub evaluated: bool,
    pub focus: DashboardPane,
    pub cursor: [usize; 7],
    /// The sort order of each pane, as an index into [`DashboardPane::sort_orders`].
    pub sort: [usize; 7],
    pub detail: Option<OpenDetail>,
    pub help_open: bool,
    pub paused: bool,
    /// Client operations per second, one sample per interval; `None` where the rate was not known.
    pub operation_samples: VecDeque<Option<u64>>,
    /// Resync speed in KiB per second, one sample per interval.
    pub resync_samples: VecDeque<Option<u64>>,
    /// Operations per second of each session, from the master's last two reports.
    pub session_rates: BTreeMap<u32, f64>,
    /// When a clock message last rebuilt the reports.
    pub last_tick: f64,
    pub last_sampled: f64,
    /// The time of the master's last report, and the session counters in it.
    pub counters: Option<(f64, SessionCounters)>,
}

/// Duration of a poll after which the node counts as unresponsive.
const POLL_TIMEOUT_SECONDS: f64 = 10.0;
/// Time after the start from which nodes that have never responded count as unresponsive.
const STARTUP_GRACE_SECONDS: f64 = 3.0;
const MAX_SAMPLES: usize = 200;

impl DashboardModel {
    pub fn new(cluster: Arc<Cluster>, interval: u16, now: f64) -> Self {
        let silent = || MasterQueryResult::silent("not queried yet");
        let report = ClusterReport::new(
            &cluster,
            cluster.nodes.iter().map(NodeView::new).collect(),
            silent(),
        );
        let poll_states =
            cluster.nodes.iter().map(|n| (n.name.clone(), NodePollState::default())).collect();
        let mut model = Self {
            interval,
            size: (80, 24),
            now,
            started_at: now,
            poll_states,
            displayed: report.clone(),
            report,
            findings: Vec::new(),
            evaluated: false,
            focus: DashboardPane::Pair,
            cursor: [0; 7],
            sort: [0; 7],
            detail: None,
            help_open: false,
            paused: false,
            operation_samples: VecDeque::new(),
            resync_samples: VecDeque::new(),
            session_rates: BTreeMap::new(),
            last_tick: now,
            last_sampled: now,
            counters: None,
            cluster,
        };
        model.rebuild_reports();
        model
    }

    /// Returns why a node counts as unresponsive, or `None` if it does not.
    pub fn unresponsive_reason(&self, node: &str) -> Option<String> {
        let poll_state = self.poll_states.get(node)?;
        if let Some(reason) = &poll_state.last_error {
            return Some(reason.clone());
        }
        let waited = poll_state.polling_since.map_or(0.0, |since| self.now - since);
        let is_late = waited > POLL_TIMEOUT_SECONDS
            || (!poll_state.has_completed_poll
                && self.now - self.started_at > STARTUP_GRACE_SECONDS);
        is_late.then(|| format!("no answer for {waited:.0} s"))
    }

    /// Returns the age in seconds of the displayed view of an unresponsive node. Returns `None` if
    /// the node responds or has never responded.
    pub fn stale_view_age(&self, node: &str) -> Option<u64> {
        self.unresponsive_reason(node)?;
        let at = self.poll_states.get(node)?.last_good.as_ref()?.1;
        // `as` saturates
        Some((self.now - at).max(0.0) as u64)
    }

    /// Returns the age in seconds of the master's displayed report. Returns `None` if the master
    /// responds or has never responded.
    pub fn stale_master_age(&self) -> Option<u64> {
        if self.report.master_report().is_some() {
            return None;
        }
        Some((self.now - self.counters.as_ref()?.0).max(0.0) as u64)
    }

    /// Returns whether the terminal is tall enough for a row for each disk.
    pub fn is_tall(&self) -> bool {
        self.size.1 >= 36
    }

    /// Rebuilds the current and the displayed report from the state of each node, and evaluates the
    /// health checks.
    pub fn rebuild_reports(&mut self) {
        let mut nodes = Vec::new();
        let mut displayed = Vec::new();
        let mut master_replies = Vec::new();
        for node in &self.cluster.nodes {
            let Some(poll_state) = self.poll_states.get(&node.name) else { continue };
            let last = poll_state.last_good.as_ref().map(|(view, _)| view.clone());
            match self.unresponsive_reason(&node.name) {
                Some(reason) => {
                    nodes.push(NodeView::unreachable(node, &reason));
                    displayed.push(match last {
                        Some(view) => {
                            NodeView { reachable: false, unreachable_reason: Some(reason), ..view }
                        }
                        None => NodeView::unreachable(node, reason),
                    });
                }
                None => {
                    let view = last.unwrap_or_else(|| NodeView::new(node));
                    master_replies.extend(
                        poll_state
                            .master_reply
                            .clone()
                            .map(|w| (node.name.clone(), view.vip_present, w)),
                    );
                    nodes.push(view.clone());
                    displayed.push(view);
                }
            }
        }

        let master = MasterQueryResult::from_replies(master_replies)
            .unwrap_or(MasterQueryResult::silent("no node could reach it"));
        if let MasterQueryResult::Answered { .. } = &master {
            self.displayed.master = master.clone();
        }

        self.report.nodes = nodes;
        self.report.master = master;
        self.displayed.nodes = displayed;

        // `as` saturates
        self.report.observed_at = self.now as i64;
        self.displayed.observed_at = self.now as i64;
        self.evaluated = self.poll_states.values().all(|s| s.has_completed_poll)
            || self.now - self.started_at > STARTUP_GRACE_SECONDS;
        self.findings =
            if self.evaluated { health::evaluate_health(&self.report) } else { Vec::new() };
        self.findings.retain(|f| f.severity > health::Severity::Ok);
    }

    /// Stores the session counters of a report that arrived at the time `at`, and derives operation
    /// rates from the previous ones. A report within half a second of the last is ignored.
    pub fn update_session_rates(&mut self, counters: SessionCounters, at: f64) {
        if let Some((before, last)) = &self.counters {
            let seconds = at - before;
            if (0.0..0.5).contains(&seconds) {
                return;
            }
            // No rate can be computed across a backward jump of the clock. Measuring resumes from
            // this report.
            if seconds > 0.0 {
                let rate = |(id, now): (&u32, &(u64, u64))| {
                    Some((*id, operations_between(*last.get(id)?, *now)? as f64 / seconds))
                };
                self.session_rates = counters.iter().filter_map(rate).collect();
            }
        }
        self.counters = Some((at, counters));
    }

    /// Appends a sample to each sparkline, at most once per interval and not while paused.
    pub fn record_samples(&mut self) {
        if self.paused || self.now - self.last_sampled < f64::from(self.interval) {
            return;
        }
        self.last_sampled = self.now;
        let operations = (self.report.master_report().is_some() && self.counters.is_some())
            .then(|| self.total_operation_rate());
        push_sample(&mut self.operation_samples, operations);
        let syncing =
            pair::find_running_sync(&self.report).map(|(_, _, sync)| sync.speed_kib_s.unwrap_or(0));
        let known = self.report.nodes.iter().any(|n| n.drbd.is_some());
        push_sample(
            &mut self.resync_samples,
            if known { Some(syncing.unwrap_or(0)) } else { None },
        );
    }

    /// Returns the operations per second of all client sessions together.
    pub fn total_operation_rate(&self) -> u64 {
        // `as` saturates
        self.session_rates.values().sum::<f64>().round() as u64
    }
}

/// Appends a sample, and drops the oldest beyond [`MAX_SAMPLES`].
fn push_sample(samples: &mut VecDeque<Option<u64>>, sample: Option<u64>) {
    samples.push_back(sample);
    while samples.len() > MAX_SAMPLES {
        samples.pop_front();
    }
}

/// Returns the number of operations between two readings of a session's counters (current hour,
/// previous hour).
///
/// At the turn of the hour the first counter becomes the second. Returns `None` if the readings fit
/// neither case, as after a restart of the master.
fn operations_between(before: (u64, u64), now: (u64, u64)) -> Option<u64> {
    if now.1 == before.1 && now.0 >= before.0 {
        return Some(now.0 - before.0);
    }
    Some(now.1.checked_sub(before.0)? + now.0)
}

#[cfg(test)]
mod tests {
    use super::operations_between;

    #[test]
    fn operations_across_the_turn_of_an_hour() {
        assert_eq!(operations_between((10, 5), (17, 5)), Some(7));
        assert_eq!(operations_between((10, 5), (3, 12)), Some(5));
        assert_eq!(operations_between((10, 5), (0, 0)), None);
        assert_eq!(operations_between((0, 0), (0, 0)), Some(0));
    }
}
