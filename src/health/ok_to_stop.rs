//! Decides whether a set of nodes may stop together, and what would be affected meanwhile. The
//! entry point is [`assess_stop`].
//!
//! The master reports how many chunks have how many copies, and how many copies each chunkserver
//! has, but not which chunk is stored where. Neither 3.0 nor 4.x reports that, and a chunkserver
//! does not know how many copies a chunk has elsewhere. So the effect on chunks is given as bounds,
//! and the worst case decides.

mod chunks;
mod members;
mod pair;

use std::collections::BTreeSet;

pub use chunks::{ChunksAtRisk, CountBounds};
pub use pair::RemainingVotes;
use serde::{Serialize, Serializer};
use serde_json::json;

use super::preflight::{CheckName, CheckResult, join_or_none};
use super::{ClusterReport, NodeView};
use crate::inventory::model::{Cluster, NodeRole};

/// What is to be stopped: whole machines, or only some MooseFS services on them.
#[derive(Debug, Clone)]
pub struct StopRequest<'a> {
    nodes: &'a BTreeSet<String>,
    roles: Option<BTreeSet<NodeRole>>,
}

impl<'a> StopRequest<'a> {
    /// Creates a request to stop whole machines, including the vote service of any witness among
    /// them.
    pub fn machines(nodes: &'a BTreeSet<String>) -> Self {
        Self { nodes, roles: None }
    }

    /// Creates a request to stop only the MooseFS services of these roles. The machines keep
    /// running and keep their votes.
    pub fn services(
        nodes: &'a BTreeSet<String>,
        roles: impl IntoIterator<Item = NodeRole>,
    ) -> Self {
        Self { nodes, roles: Some(roles.into_iter().collect()) }
    }

    /// Returns whether the request stops this node's service for `role`.
    pub fn stops_role(&self, node: &NodeView, role: NodeRole) -> bool {
        node.has_role(role)
            && self.nodes.contains(&node.name)
            && self.roles.as_ref().is_none_or(|r| r.contains(&role))
    }

    /// Returns whether the request stops the whole machine with this name.
    fn stops_machine(&self, name: &str) -> bool {
        self.roles.is_none() && self.nodes.contains(name)
    }
}

/// Whether a stop is safe, in ascending order of risk.
#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Serialize)]
#[serde(rename_all = "lowercase")]
pub enum StopSafety {
    /// No check objects to the stop.
    Safe,
    /// The relevant state could not be determined.
    Unknown,
    /// The stop must not happen now.
    Unsafe,
}

impl StopSafety {
    /// Classifies the result of one check.
    pub fn from_result(result: &CheckResult) -> Self {
        match (result.passed, result.inconclusive) {
            (true, _) => Self::Safe,
            (false, true) => Self::Unknown,
            (false, false) => Self::Unsafe,
        }
    }
}

/// What would be affected while the nodes are stopped.
#[derive(Debug, Clone, Default, PartialEq, Eq, Serialize)]
pub struct StopImpact {
    /// Whether chunks are at risk because several of their replicas may be on one machine.
    #[serde(skip)]
    pub has_replicas_on_one_machine: bool,
    /// The effect on chunks. `None` if no chunkserver stops, or the master did not answer.
    pub chunks: Option<ChunksAtRisk>,
    /// The number of connected chunkservers that keep running.
    pub chunkservers_left: usize,
    /// For how many seconds the master does not replace the copies of the stopped chunkservers.
    /// `None` if it starts at once, or if that is unknown.
    pub replication_held_seconds: Option<u32>,
    /// Whether all chunkservers that stop are in maintenance mode. No copies are made until that
    /// mode ends, regardless of how they stop.
    pub in_maintenance: bool,
    /// The witness votes that remain available.
    pub votes: RemainingVotes,
    /// The number of connected metaloggers that keep running.
    pub metaloggers_left: usize,
    /// The mounts that disappear, as `NODE:PATH`.
    pub mounts: Vec<String>,
    pub open_files: u32,
}

/// The answer to whether some nodes may stop, with the reasons and the expected impact.
#[derive(Debug, Clone, PartialEq, Eq, Serialize)]
pub struct StopAssessment {
    /// The nodes of the request, in inventory order.
    pub nodes: Vec<String>,
    /// The worst rating among the checks.
    #[serde(rename = "verdict")]
    pub safety: StopSafety,
    /// The results of all checks, including those that passed.
    #[serde(serialize_with = "serialize_with_verdicts")]
    #[serde(rename = "reasons")]
    pub checks: Vec<CheckResult>,
    #[serde(rename = "suffers")]
    pub impact: StopImpact,
}

impl StopAssessment {
    /// Removes the result of one check and recomputes the rating. Callers use it when they examine
    /// that matter more closely themselves.
    pub fn without_check(mut self, name: CheckName) -> Self {
        self.checks.retain(|r| r.name != name);
        self.safety = worst_safety(&self.checks);
        self
    }

    /// Returns the results of the checks that object to the stop.
    pub fn failed_checks(&self) -> impl Iterator<Item = &CheckResult> {
        self.checks.iter().filter(|r| !r.passed)
    }
}

/// Serializes the results with a `verdict` field instead of the `passed` field that preflight
/// checks have.
fn serialize_with_verdicts<S: Serializer>(
    results: &[CheckResult],
    serializer: S,
) -> Result<S::Ok, S::Error> {
    serializer.collect_seq(results.iter().map(|a| {
        json!({
            "name": a.name,
            "verdict": StopSafety::from_result(a),
            "measured": a.measured,
            "wanted": a.expected,
            "fix": a.fix,
        })
    }))
}

/// Decides whether everything in `request` may stop now and at the same time.
pub fn assess_stop(
    cluster: &Cluster,
    report: &ClusterReport,
    request: &StopRequest,
) -> StopAssessment {
    let mut impact = StopImpact::default();
    let mut results = chunks::check_chunkserver_stop(report, request, &mut impact);
    results.extend(pair::check_master_and_witness_stop(cluster, report, request, &mut impact));
    results.extend(
        members::check_metalogger_stop(report, request, &mut impact)
            .map(|result| result.with_name(CheckName::MetaloggersLeft)),
    );
    results.extend(
        members::check_client_stop(report, request, &mut impact)
            .map(|result| result.with_name(CheckName::Clients)),
    );

    let safety = worst_safety(&results);
    let nodes = report
        .nodes
        .iter()
        .filter(|n| request.nodes.contains(&n.name))
        .map(|n| n.name.clone())
        .collect();
    StopAssessment { nodes, safety, checks: results, impact }
}

/// Returns the worst rating among the results, or `Safe` if there are none.
fn worst_safety(results: &[CheckResult]) -> StopSafety {
    results.iter().map(StopSafety::from_result).max().unwrap_or(StopSafety::Safe)
}

#[cfg(test)]
mod tests {
    //! Tests the decision whether nodes or services may stop.

    use moosefs::protocol::{DiskRemovalState, MaintenanceMode, ReleaseVersion};

    use super::*;
    use crate::fact::maintenance::MaintenanceExpiry;
    use crate::health::testing::{healthy_report, report_with_instance};
    use crate::inventory::layout::high_availability::WITNESS_SOCKET;
    use crate::step::testing;

    fn name_set(nodes: &[&str]) -> BTreeSet<String> {
        nodes.iter().map(|n| (*n).to_owned()).collect()
    }

    /// Returns the reference cluster with `chunks` given as (goal, copies present, count), and with
    /// that many `copies` on each chunkserver.
    fn report_with_chunks(chunks: &[(usize, usize, u32)], copies: [u32; 3]) -> ClusterReport {
        let mut report = healthy_report();
        let master_report = report.master_report_mut();
        for (goal, present, count) in chunks {
            master_report.chunks.table[*goal][*present] = *count;
        }
        master_report.chunks.all.single_copy = u64::from(master_report.chunks.table[1][1]);
        for (server, copies) in master_report.chunkservers.iter_mut().zip(copies) {
            server.chunks = copies;
        }
        for session in &mut master_report.sessions {
            session.open_files = 0;
        }
        report
    }

    fn assess_machines(report: &ClusterReport, nodes: &[&str]) -> StopAssessment {
        assess_stop(&testing::reference_cluster(), report, &StopRequest::machines(&name_set(nodes)))
    }

    /// Assesses the stop of one service on these nodes.
    fn assess_service(report: &ClusterReport, nodes: &[&str], role: NodeRole) -> StopAssessment {
        assess_stop(
            &testing::reference_cluster(),
            report,
            &StopRequest::services(&name_set(nodes), [role]),
        )
    }

    fn failed_check_names(assessment: &StopAssessment) -> Vec<&'static str> {
        assessment.failed_checks().map(|r| r.name.as_str()).collect()
    }

    #[test]
    fn one_of_three_chunkservers_with_goal_two_is_safe() {
        let report = report_with_chunks(&[(2, 2, 30)], [20, 20, 20]);
        let assessment = assess_machines(&report, &["node3"]);
        assert_eq!(
            (assessment.safety, failed_check_names(&assessment)),
            (StopSafety::Safe, vec![]),
            "{assessment:#?}"
        );

        let chunks = assessment.impact.chunks.unwrap_or_default();
        assert_eq!(
            (chunks.missing, chunks.max_endangered, chunks.max_undergoal),
            (CountBounds::default(), 20, 20)
        );
        assert_eq!(
            (assessment.impact.chunkservers_left, assessment.impact.replication_held_seconds),
            (2, Some(1800))
        );
        assert_eq!(assessment.impact.votes, RemainingVotes { remaining: 2, needed: 2, total: 3 });
    }

    #[test]
    fn the_stable_measurement_of_chunks_leaves_out_those_under_goal() {
        let mut report = report_with_chunks(&[(2, 2, 30)], [20, 20, 20]);
        report.master_report_mut().chunks.all.undergoal = 9;
        let assessment = assess_machines(&report, &["node3"]);
        let chunks =
            assessment.failed_checks().find(|reason| reason.name == CheckName::Chunks).unwrap();
        assert_eq!(chunks.measured, "0 missing, 0 endangered, 9 under goal");
        assert_eq!(chunks.stable_measurement.as_deref(), Some("0 missing, 0 endangered"));
    }

    #[test]
    fn replication_is_not_delayed_before_3_0_75() {
        let mut report = report_with_chunks(&[(2, 2, 30)], [20, 20, 20]);
        for (version, held) in
            [(ReleaseVersion::new(2, 0, 91), None), (ReleaseVersion::new(3, 0, 97), Some(1800))]
        {
            report.master_report_mut().version = version;
            assert_eq!(
                assess_machines(&report, &["node3"]).impact.replication_held_seconds,
                held,
                "{version}"
            );
        }
    }

    #[test]
    fn stopping_two_of_three_loses_chunks_and_quorum() {
        let assessment =
            assess_machines(&report_with_chunks(&[(2, 2, 30)], [20, 20, 20]), &["node3", "node4"]);
        assert_eq!(failed_check_names(&assessment), ["chunks-lost", "witnesses"]);
        let chunks = assessment.impact.chunks.unwrap_or_default();
        assert_eq!(
            (chunks.missing.min, chunks.missing.max),
            (0, 20),
            "40 copies make 20 chunks of two"
        );

        let services = assess_service(
            &report_with_chunks(&[(3, 3, 7)], [7, 7, 7]),
            &["node3", "node4"],
            NodeRole::Chunkserver,
        );
        assert_eq!(
            failed_check_names(&services),
            Vec::<&str>::new(),
            "a service that stops leaves the machine its vote"
        );
    }

    #[test]
    fn stop_is_refused_if_server_may_hold_goal_one_chunks() {
        let report = report_with_chunks(&[(2, 2, 30), (1, 1, 6)], [22, 22, 22]);
        let assessment = assess_machines(&report, &["node3"]);
        assert_eq!(failed_check_names(&assessment), ["chunks-lost"]);
        assert_eq!(
            assessment.impact.chunks.map(|c| c.single_copy),
            Some(CountBounds { min: 0, max: 6 })
        );

        // 25 copies, of which 20 at most can be copies of the 20 chunks with two
        let assessment = assess_machines(
            &report_with_chunks(&[(2, 2, 20), (1, 1, 6)], [25, 11, 10]),
            &["node3"],
        );
        assert_eq!(
            assessment.impact.chunks.map(|c| c.single_copy),
            Some(CountBounds { min: 5, max: 6 })
        );

        // no copy at all there
        let assessment = assess_machines(&report_with_chunks(&[(1, 1, 6)], [0, 3, 3]), &["node3"]);
        assert_eq!(assessment.safety, StopSafety::Safe, "{assessment:#?}");
    }

    #[test]
    fn chunk_count_of_just_connected_server_is_not_trusted() {
        let assessment = assess_machines(&report_with_chunks(&[(1, 1, 6)], [0, 2, 2]), &["node3"]);
        assert_eq!(
            assessment.impact.chunks.map(|c| c.single_copy),
            Some(CountBounds { min: 0, max: 6 })
        );
        let mut report = report_with_chunks(&[(2, 2, 3)], [2, 2, 2]);
        report.master_report_mut().chunks.progress.connecting = true;
        assert_eq!(assess_machines(&report, &["node3"]).safety, StopSafety::Unknown);
    }

    #[test]
    fn chunks_above_and_below_goal_are_counted_correctly() {
        // one copy too many each: losing one is no loss, losing two is
        let over = report_with_chunks(&[(2, 3, 10)], [10, 10, 10]);
        let one = assess_machines(&over, &["node3"]).impact.chunks.unwrap_or_default();
        assert_eq!((one.missing.max, one.max_endangered, one.max_undergoal), (0, 0, 0));
        let two = assess_machines(&over, &["node3", "node4"]).impact.chunks.unwrap_or_default();
        assert_eq!((two.missing.max, two.max_endangered, two.max_undergoal), (0, 10, 10));
        let mut report = report_with_chunks(&[(2, 1, 4), (2, 2, 6)], [6, 5, 5]);
        report.master_report_mut().chunks.all.endangered = 4;
        let assessment = assess_machines(&report, &["node3"]);
        assert_eq!(failed_check_names(&assessment), ["chunks", "chunks-lost"]);
        assert_eq!(
            assessment.impact.chunks.map(|c| (c.missing.max, c.single_copy.max)),
            Some((4, 0))
        );
    }

    #[test]
    fn stop_is_refused_while_another_chunkserver_is_disconnected_or_draining() {
        let mut report = report_with_chunks(&[(3, 3, 5)], [5, 5, 5]);
        report.master_report_mut().chunkservers[1].connected = false;
        let assessment = assess_machines(&report, &["node3"]);
        assert!(failed_check_names(&assessment).contains(&"other-chunkservers"), "{assessment:#?}");
        assert_eq!(
            assessment.impact.replication_held_seconds, None,
            "it is away without maintenance"
        );

        report.master_report_mut().chunkservers[1].maintenance = MaintenanceMode::Temporary(None);
        assert_eq!(
            assess_machines(&report, &["node3"]).impact.replication_held_seconds,
            Some(1800)
        );

        let mut report = report_with_chunks(&[(3, 3, 5)], [5, 5, 5]);
        report.master_report_mut().chunkservers[2].removal = DiskRemovalState::InProgress;
        report.master_report_mut().chunks.regular.undergoal = 2;
        assert_eq!(failed_check_names(&assess_machines(&report, &["node3"])), ["removal"]);

        report.master_report_mut().chunks.regular.undergoal = 0;
        assert_eq!(
            assess_machines(&report, &["node3"]).safety,
            StopSafety::Safe,
            "nobody needs what is left there"
        );

        let mut report = report_with_chunks(&[(3, 3, 5)], [5, 5, 5]);
        let mut stranger = report.master_report_mut().chunkservers[0].clone();
        stranger.address = std::net::Ipv4Addr::new(10, 9, 9, 9);
        stranger.connected = false;
        report.master_report_mut().chunkservers.push(stranger);
        assert_eq!(
            failed_check_names(&assess_machines(&report, &["node3"])),
            ["other-chunkservers"]
        );
    }

    /// With two chunkservers and goal 2, no copies can be made elsewhere, but the machine must be
    /// repairable.
    #[test]
    fn node_with_stopped_chunkserver_may_stop() {
        let mut report = report_with_chunks(&[(2, 1, 30)], [0, 15, 15]);
        report.master_report_mut().chunkservers[0].connected = false;
        report.master_report_mut().chunks.all.endangered = 30;
        assert_eq!(
            failed_check_names(&assess_machines(&report, &["node3"])),
            ["chunks"],
            "it runs, and is on its way back"
        );

        report.node_mut("node3").chunkserver_running = Some(false);
        assert_eq!(assess_machines(&report, &["node3"]).safety, StopSafety::Safe);
        assert!(
            failed_check_names(&assess_machines(&report, &["node3", "node4"])).contains(&"chunks")
        );

        report.master_report_mut().chunks.all.missing = 1;
        assert_eq!(
            failed_check_names(&assess_machines(&report, &["node3"])),
            ["chunks"],
            "only its disks may have that one"
        );
    }

    /// Otherwise two operators who both check before their work could take both copies offline.
    #[test]
    fn stop_is_refused_while_another_chunkserver_is_in_maintenance() {
        let mut report = report_with_chunks(&[(2, 2, 30)], [20, 20, 20]);
        report.master_report_mut().chunkservers[1].maintenance = MaintenanceMode::On;
        let key = std::net::SocketAddrV4::new(std::net::Ipv4Addr::new(172, 16, 0, 44), 9422);
        let limit = MaintenanceExpiry {
            seconds_left: 3000,
            started_by: "ann@desk".to_owned(),
            note: "new memory".to_owned(),
        };
        report.node_mut("node1").maintenance_expiries.insert(key, limit);

        let assessment = assess_machines(&report, &["node3"]);
        assert_eq!(failed_check_names(&assessment), ["maintenance"]);
        assert!(
            assessment
                .checks
                .iter()
                .any(|r| r.measured == "node4 (by ann@desk: new memory; ends in 50 min)"),
            "{assessment:#?}"
        );
        assert_eq!(
            assess_machines(&report, &["node4"]).safety,
            StopSafety::Safe,
            "its own is what it is for"
        );
    }

    #[test]
    fn active_master_needs_switchover_and_standby_needs_up_to_date_peer() {
        let report = report_with_chunks(&[], [0, 0, 0]);
        let assessment = assess_machines(&report, &["node1"]);
        assert_eq!(failed_check_names(&assessment), ["master"]);
        assert!(assessment.checks.iter().any(|r| r.fix.contains("switchover --promote node2")));
        assert_eq!(assess_machines(&report, &["node2"]).safety, StopSafety::Safe);
        assert!(
            failed_check_names(&assess_machines(&report, &["node1", "node2"])).contains(&"master")
        );

        let mut syncing = report.clone();
        syncing.set_drbd_state(
            "node1",
            "cs:SyncTarget ro:Primary/Secondary ds:Inconsistent/UpToDate C r-----",
        );
        assert_eq!(failed_check_names(&assess_machines(&syncing, &["node2"])), ["master"]);

        let mut lost = report.clone();
        lost.make_unreachable("node1");
        assert_eq!(assess_machines(&lost, &["node2"]).safety, StopSafety::Unknown);
        let mut alone = report;
        alone.make_unreachable("node3");
        alone.make_unreachable("node4");
        assert_eq!(
            failed_check_names(&assess_machines(&alone, &["node2"])),
            ["witnesses"],
            "the one that stays would stop serving"
        );
    }

    #[test]
    fn with_one_or_two_witnesses_any_one_machine_may_stop() {
        for count in [1, 2] {
            let mut cluster = testing::reference_cluster();
            cluster.ha.witnesses.truncate(count);
            let failed = |report: &ClusterReport, nodes: &[&str]| {
                failed_check_names(&assess_stop(
                    &cluster,
                    report,
                    &StopRequest::machines(&name_set(nodes)),
                ))
                .contains(&"witnesses")
            };

            let healthy = || report_with_chunks(&[(2, 2, 30)], [20, 20, 20]);
            assert!(!failed(&healthy(), &["node3"]) && !failed(&healthy(), &["node2"]));
            assert!(failed(&healthy(), &["node2", "node3"]));
            assert_eq!(failed(&healthy(), &["node3", "node4"]), count == 2);

            let second_failures: [fn(&mut ClusterReport); 3] = [
                |report| report.make_unreachable("node2"),
                |report| {
                    report.set_drbd_state(
                        "node1",
                        "cs:WFConnection ro:Primary/Unknown ds:UpToDate/DUnknown C r-----",
                    )
                },
                |report| report.facts_mut("node1").ha_agent.holds_votes = true,
            ];

            for inject in second_failures {
                let mut report = healthy();
                inject(&mut report);
                assert!(failed(&report, &["node3"]));
            }

            let mut report = healthy();
            report.make_unreachable("node3");
            assert!(failed(&report, &["node2"]));
            assert_eq!(failed(&report, &["node4"]), count == 2);
        }
    }

    #[test]
    fn a_witness_whose_vote_service_does_not_run_is_no_vote() {
        let mut report = report_with_chunks(&[(2, 2, 30)], [20, 20, 20]);
        report.set_unit("node4", WITNESS_SOCKET, "failed");
        let assessment = assess_machines(&report, &["node3"]);
        assert_eq!(
            (failed_check_names(&assessment), assessment.impact.votes.remaining),
            (vec!["witnesses"], 1)
        );
    }

    #[test]
    fn last_metalogger_and_open_files_block_a_stop() {
        let mut report = report_with_chunks(&[], [0, 0, 0]);
        assert_eq!(
            failed_check_names(&assess_service(&report, &["node1", "node2"], NodeRole::Metalogger)),
            ["metaloggers-left"]
        );

        let one = assess_service(&report, &["node2"], NodeRole::Metalogger);
        assert_eq!((one.safety, one.impact.metaloggers_left), (StopSafety::Safe, 1));
        assert_eq!(assess_machines(&report, &["node6"]).impact.mounts, ["node6:/mnt/mfs"]);
        report.master_report_mut().sessions[0].open_files = 2;
        assert_eq!(failed_check_names(&assess_machines(&report, &["node6"])), ["clients"]);

        std::sync::Arc::make_mut(&mut report.node_mut("node6").facts).mounts_idle = true;
        assert_eq!(
            assess_machines(&report, &["node6"]).safety,
            StopSafety::Safe,
            "the master counts closed files for minutes"
        );
    }

    #[test]
    fn silent_master_makes_the_result_unknown() {
        let mut report = report_with_chunks(&[], [0, 0, 0]);
        report.master = crate::health::MasterQueryResult::silent("refused");
        assert_eq!(assess_machines(&report, &["node3"]).safety, StopSafety::Unknown);
        assert_eq!(assess_machines(&report, &["node6"]).safety, StopSafety::Unknown);
    }

    #[test]
    fn a_machine_with_two_chunkservers_may_stop_if_they_are_known_to_share_no_chunk() {
        let mut report = report_with_instance();
        let master_report = report.master_report_mut();
        master_report.chunks.table[2][2] = 10;
        master_report.sessions.clear();

        for (shared, expected) in [
            (Some(0), None),
            (Some(3), Some("3 chunks are on several chunkservers of node3")),
            (None, Some("could not be compared")),
        ] {
            report.node_mut("node3").shared_chunks = shared;
            let nodes = name_set(&["node3"]);
            let assessment =
                assess_stop(&report.inventory, &report, &StopRequest::machines(&nodes));

            let failed = Vec::from_iter(assessment.failed_checks().map(|check| &check.measured));
            assert_eq!(failed.len(), usize::from(expected.is_some()), "{failed:?}");
            assert!(expected.is_none_or(|text| failed[0].contains(text)), "{failed:?}");
        }
    }
}
