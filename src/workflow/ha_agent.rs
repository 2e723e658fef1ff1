//! Queries the HA agent on both masters by running `mfs-ha`. The entry point is
//! [`query_ha_reports`].

use std::collections::BTreeMap;
use std::net::Ipv4Addr;
use std::time::Duration;

use remote::{CommandExit, CommandOutput, CommandRequest, LogDetail, RemoteError};

use crate::engine::fleet::{Fleet, strip_node_prefix};
use crate::error::Error;
use crate::fact::FactError;
use crate::fact::ha_report::{self, AgentQueryError, HaReport, WitnessVoteState};
use crate::health::ha_agent::NamedAgentReport;
use crate::inventory::layout::high_availability::HA_SCRIPT;
use crate::inventory::model::{Cluster, Node};
use crate::step::rollback;
use crate::step::{ClusterState, facts_of};

/// Timeout for a master's report. The master queries the witnesses for at most four seconds.
const REPORT_TIMEOUT: Duration = Duration::from_secs(30);
/// Timeout for querying only the votes, which may have to wait for another query of the witnesses.
const VOTES_TIMEOUT: Duration = Duration::from_secs(60);

/// Fetches the HA report of both masters in parallel. The preferred master comes first.
pub fn query_ha_reports(cluster: &Cluster, fleet: &mut Fleet) -> Vec<NamedAgentReport> {
    run_ha_query(&cluster.masters(), fleet, "report", REPORT_TIMEOUT, ha_report::parse_ha_report)
}

/// Fetches the HA reports for health checks. A master that reports a silent witness queries them
/// again, with the timeout that applies in a real failover.
///
/// On a busy machine the witnesses' responses may come too late for the first report. That report
/// also shows a witness that abstains as silent.
pub fn query_ha_reports_rechecking_quorum(
    cluster: &Cluster,
    fleet: &mut Fleet,
) -> Vec<NamedAgentReport> {
    let mut reports = query_ha_reports(cluster, fleet);
    let in_doubt = reports
        .iter()
        .filter(|(_, report)| report.as_ref().is_ok_and(HaReport::has_silent_witness));
    let in_doubt: Vec<&Node> = in_doubt.filter_map(|(name, _)| cluster.node(name)).collect();
    if in_doubt.is_empty() {
        return reports;
    }

    let mut second_votes: BTreeMap<_, _> = query_votes(&in_doubt, fleet).into_iter().collect();
    for (node, report) in &mut reports {
        // A witness that responded either time counts as reachable. Without a second response the
        // first one stands.
        if let (Ok(HaReport { votes: Some(votes), .. }), Some(Ok(second_votes))) =
            (report, second_votes.remove(node.as_str()))
        {
            votes.extend(
                second_votes.into_iter().filter(|(_, vote)| *vote != WitnessVoteState::Silent),
            );
        }
    }
    reports
}

/// The state of each witness's vote, by the witness's address.
type WitnessVotes = BTreeMap<Ipv4Addr, WitnessVoteState>;

/// Fetches the votes as each of `masters` sees them.
pub fn query_votes(
    masters: &[&Node],
    fleet: &mut Fleet,
) -> Vec<(String, Result<WitnessVotes, AgentQueryError>)> {
    run_ha_query(masters, fleet, "votes", VOTES_TIMEOUT, ha_report::parse_votes)
}

/// Refuses a command if the HA agent of `master` has found that its DRBD disk was rolled back.
pub fn ensure_not_rolled_back(state: &ClusterState, master: &Node) -> Result<(), Error> {
    let result = facts_of(state, &master.name)
        .map_or(Ok(()), |facts| rollback::refuse_if_rolled_back(&master.name, facts));
    result.map_err(|refusal| Error::refused(refusal.found).hint(refusal.fix))
}

/// Runs `mfs-ha SUBCOMMAND` on `masters` in parallel, in one round trip each, and parses the
/// output. Returns each master's name and result, in the order of `masters`.
pub fn run_ha_query<T: Send>(
    masters: &[&Node],
    fleet: &mut Fleet,
    subcommand: &str,
    timeout: Duration,
    parse: fn(&str) -> Result<T, FactError>,
) -> Vec<(String, Result<T, AgentQueryError>)> {
    let connector = fleet.connector();
    let mut results = fleet.for_each_host(
        &masters.iter().map(|n| n.name.clone()).collect(),
        |node, slot, semaphore| {
            semaphore.with_permit(|| {
                let result = slot.connect(connector, node).and_then(|t| {
                    t.run(
                        &CommandRequest::new([HA_SCRIPT, subcommand])
                            .with_timeout(timeout)
                            .with_log_detail(LogDetail::Full),
                    )
                });
                // Close a lost connection, so that the next query opens a new one.
                if matches!(result, Err(RemoteError::Lost { .. })) {
                    slot.close();
                }
                let output = result.map_err(|e| {
                    let reason = strip_node_prefix(node, &e.to_string());
                    match e {
                        RemoteError::Timeout { .. } => AgentQueryError::Failed(reason),
                        _ => AgentQueryError::Unreachable(reason),
                    }
                })?;
                parse_ha_output(subcommand, &output, parse)
            })
        },
    );
    masters.iter().filter_map(|n| results.remove_entry(&n.name)).collect()
}

fn parse_ha_output<T>(
    subcommand: &str,
    output: &CommandOutput,
    parse: fn(&str) -> Result<T, FactError>,
) -> Result<T, AgentQueryError> {
    match output.exit {
        CommandExit::Code(0) => {
            parse(&output.stdout_text()).map_err(|e| AgentQueryError::Failed(e.to_string()))
        }
        CommandExit::Code(64 | 126 | 127) => Err(AgentQueryError::AgentMissing),
        _ => Err(AgentQueryError::Failed(format!(
            "mfs-ha {subcommand} failed: {}",
            output.stderr_text().trim()
        ))),
    }
}

#[cfg(test)]
mod tests {
    use remote::fake::{FakeConnector, FakeReply};

    use super::*;
    use crate::health::ha_agent::evaluate_agent_reports;

    /// The cluster has one witness, whose response to the first query is late.
    #[test]
    fn quorum_counts_as_lost_only_if_the_second_query_fails_too() {
        let cluster = crate::step::testing::reference_cluster();
        let report = include_str!("../../tests/fixtures/ha/report-active.txt")
            .replace("vote=172.16.1.43 -", "vote=172.16.1.43 ?");
        let is_lost = |again: FakeReply| {
            let fake = FakeConnector::new();
            for master in ["node1", "node2"] {
                fake.host(master)
                    .on_command("mfs-ha report", FakeReply::ok(report.clone()))
                    .on_command("mfs-ha votes", again.clone());
            }
            let layers =
                query_ha_reports_rechecking_quorum(&cluster, &mut Fleet::new(&cluster, &fake, 4));
            evaluate_agent_reports(&layers)
                .iter()
                .any(|finding| finding.id == Some("witness-majority-lost"))
        };
        assert!(!is_lost(FakeReply::ok("172.16.1.43: nobody\n")));
        assert!(is_lost(FakeReply::ok("172.16.1.43: no answer\n")));
        assert!(is_lost(FakeReply::ok("172.16.1.43: ?\n")), "it abstains");
        assert!(is_lost(FakeReply::exit(75, "")), "nobody could ask again");
    }

    #[test]
    fn a_command_is_refused_only_for_the_rolled_back_master() {
        let mut world = crate::step::testing::StepFixture::new();
        world.facts_mut("node2").ha_agent.is_disk_rolled_back = true;
        let check = |name| ensure_not_rolled_back(&world.state, world.cluster.node(name).unwrap());
        assert!(check("node1").is_ok());
        assert_eq!(check("node2").unwrap_err().hints, [rollback::rollback_remedy("node2")]);
    }
}
