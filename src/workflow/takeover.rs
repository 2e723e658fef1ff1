//! What the takeover's scripts on both masters say.

use std::collections::BTreeMap;
use std::time::Duration;

use crate::engine::fleet::{Fleet, without_name};
use crate::fact::FactError;
use crate::fact::ha_report::{self, AgentQueryError, HaReport, Vote};
use crate::health::takeover::Layers;
use crate::inventory::layout::takeover::HA_SCRIPT;
use crate::inventory::model::{Cluster, Node};
use crate::remote::{Exit, LogDetail, Output, RemoteError, Request};

/// Longest wait for a node's report; it asks the witnesses for four seconds at most.
const DEADLINE: Duration = Duration::from_secs(30);
/// Longest wait for the votes alone: another question to the witnesses may come first.
const VOTES: Duration = Duration::from_secs(60);

/// Asks both masters at once for their layers; the preferred one comes first.
pub fn layers(cluster: &Cluster, fleet: &mut Fleet) -> Vec<Layers> {
    ask(&cluster.masters(), fleet, "report", DEADLINE, ha_report::parse)
}

/// The layers to judge: a master that heard no majority of its witnesses asks them once more, with the time they have when it counts. On a
/// busy machine the answers to a report may come too late.
pub fn confirmed_layers(cluster: &Cluster, fleet: &mut Fleet) -> Vec<Layers> {
    let mut layers = layers(cluster, fleet);
    let in_doubt = layers.iter().filter(|(_, report)| report.as_ref().is_ok_and(HaReport::lacks_majority));
    let in_doubt: Vec<&Node> = in_doubt.filter_map(|(name, _)| cluster.node(name)).collect();
    if in_doubt.is_empty() {
        return layers;
    }
    let mut again: BTreeMap<_, _> = ask(&in_doubt, fleet, "votes", VOTES, ha_report::parse_votes).into_iter().collect();
    for (node, report) in &mut layers {
        // Who answered either time is there. Without a second answer the first one counts.
        if let (Ok(HaReport { votes: Some(votes), .. }), Some(Ok(again))) = (report, again.remove(node.as_str())) {
            votes.extend(again.into_iter().filter(|(_, vote)| *vote != Vote::Silent));
        }
    }
    layers
}

/// Asks the takeover's scripts on these masters at once, in one round trip each; the answers come in their order.
pub fn ask<T: Send>(
    masters: &[&Node],
    fleet: &mut Fleet,
    question: &str,
    within: Duration,
    parse: fn(&str) -> Result<T, FactError>,
) -> Vec<(String, Result<T, AgentQueryError>)> {
    let connector = fleet.connector();
    let mut seen = fleet.each(&masters.iter().map(|n| n.name.clone()).collect(), |node, slot, gate| {
        gate.pass(|| {
            let ran = slot
                .connect(connector, node)
                .and_then(|t| t.run(&Request::new([HA_SCRIPT, question]).within(within).with_log_detail(LogDetail::Full)));
            // The next look makes a new one.
            if matches!(ran, Err(RemoteError::Lost { .. })) {
                slot.close();
            }
            let output = ran.map_err(|e| AgentQueryError::Failed(without_name(node, &e.to_string())))?;
            read_answer(question, &output, parse)
        })
    });
    masters.iter().filter_map(|n| seen.remove_entry(&n.name)).collect()
}

fn read_answer<T>(question: &str, output: &Output, parse: fn(&str) -> Result<T, FactError>) -> Result<T, AgentQueryError> {
    match output.exit {
        Exit::Code(0) => parse(&output.text()).map_err(|e| AgentQueryError::Failed(e.to_string())),
        Exit::Code(64 | 126 | 127) => Err(AgentQueryError::AgentMissing),
        _ => Err(AgentQueryError::Failed(format!("mfs-ha {question} failed: {}", output.error_text().trim()))),
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::health::takeover::judge;
    use crate::remote::fake::{FakeConnector, Reply};

    /// One witness, and one late answer of it.
    #[test]
    fn a_majority_is_lost_only_when_a_second_question_finds_none_either() {
        let cluster = crate::step::testing::cluster();
        let report = include_str!("../../tests/fixtures/ha/report-active.txt").replace("vote=172.16.1.43 -", "vote=172.16.1.43 ?");
        let is_lost = |again: Reply| {
            let fake = FakeConnector::new();
            for master in ["node1", "node2"] {
                fake.host(master).on_command("mfs-ha report", Reply::ok(report.clone())).on_command("mfs-ha votes", again.clone());
            }
            let layers = confirmed_layers(&cluster, &mut Fleet::new(&cluster, &fake, 4));
            judge(&layers).iter().any(|finding| finding.id == Some("witness-majority-lost"))
        };
        assert!(!is_lost(Reply::ok("172.16.1.43: nobody\n")));
        assert!(is_lost(Reply::ok("172.16.1.43: no answer\n")));
        assert!(is_lost(Reply::exit(75, "")), "nobody could ask again");
    }
}
