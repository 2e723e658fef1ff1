//! Collects the data for a support bundle in two round trips per node over one connection: the
//! survey, and then the configuration and logs. The entry point is [`collect_support_data`].

use std::collections::BTreeMap;
use std::sync::{Mutex, PoisonError};
use std::time::Duration;

use remote::Transport;

use crate::engine::fleet::Fleet;
use crate::fact::log::{self, HostLog};
use crate::fact::{HostFacts, ProbeOutputs, support};
use crate::health::ClusterReport;
use crate::inventory::layout::logs::log_sources;
use crate::inventory::model::{Cluster, Node};
use crate::survey;
use crate::workflow::observe;

/// Maximum duration of the second round trip, which may read through gigabytes of journal.
const DETAILS_TIMEOUT: Duration = Duration::from_secs(150);
const SURVEY_TIMEOUT: Duration = Duration::from_secs(60);

/// The data that was collected from one node.
#[derive(Default)]
pub struct NodeSupportData {
    /// The raw outputs of the survey's probes.
    pub survey: ProbeOutputs,
    /// The facts parsed from the survey, if it could be parsed.
    pub facts: Option<HostFacts>,
    /// The raw outputs of the additional probes, such as the configuration files.
    pub details: ProbeOutputs,
    pub log: Option<HostLog>,
    /// The items that could not be collected, each with the reason.
    pub missing: Vec<(String, String)>,
}

/// All data that was collected from the cluster for a support bundle.
pub struct ClusterSupportData {
    pub report: ClusterReport,
    /// The data by node name. An unreachable node has no entry.
    pub nodes: BTreeMap<String, NodeSupportData>,
}

/// Collects support data from all nodes in parallel, including the last `max_log_lines` of each
/// node's log since the Unix time `since`.
pub fn collect_support_data(
    cluster: &Cluster,
    mut fleet: Fleet,
    since: i64,
    max_log_lines: usize,
) -> ClusterSupportData {
    let nodes = Mutex::new(BTreeMap::new());
    let observe = |cluster: &Cluster, node: &Node, transport: &mut dyn Transport| {
        let (node_data, facts) = collect_from_node(cluster, node, transport, since, max_log_lines);
        nodes.lock().unwrap_or_else(PoisonError::into_inner).insert(node.name.clone(), node_data);
        facts
    };
    let (report, _) = observe::observe_cluster(cluster, &mut fleet, &observe, None, &|_| {});
    ClusterSupportData { report, nodes: nodes.into_inner().unwrap_or_else(PoisonError::into_inner) }
}

/// Collects the survey, the configuration and the logs of one node, and records any failure as a
/// missing item. Also returns the parsed facts for the cluster report.
fn collect_from_node(
    cluster: &Cluster,
    node: &Node,
    transport: &mut dyn Transport,
    since: i64,
    max_log_lines: usize,
) -> (NodeSupportData, Result<HostFacts, String>) {
    let mut node_data = NodeSupportData::default();
    let surveyed =
        survey::run_probes(node, transport, &survey::node_probes(cluster, node), SURVEY_TIMEOUT);
    let facts = surveyed.and_then(|outputs| {
        let facts = survey::parse_host_facts(cluster, node, &outputs).map_err(|e| e.to_string());
        node_data.survey = outputs;
        facts
    });
    match &facts {
        Ok(facts) => node_data.facts = Some(facts.clone()),
        Err(reason) => node_data.missing.push(("facts".to_owned(), reason.clone())),
    }

    let log_sources = log_sources(cluster, node);
    let log_query = log::LogQuery {
        sources: &log_sources,
        since: Some(since),
        until: None,
        lines: max_log_lines,
    };
    let log_probe = log::log_probe(&log_query);
    let mut probes = support::support_probes(cluster, node);
    probes.push(log_probe.clone());
    match survey::run_probes(node, transport, &probes, DETAILS_TIMEOUT) {
        Err(reason) => node_data.missing.push(("configuration and logs".to_owned(), reason)),
        Ok(mut outputs) => {
            let log_output = outputs.remove(&log_probe.name).unwrap_or_default();
            match log::parse_host_log(&log_query, &log_output.text) {
                Ok(log) => {
                    if log.truncated {
                        node_data.missing.push((
                            "older log lines".to_owned(),
                            format!("only the last {max_log_lines} are included"),
                        ));
                    }
                    node_data.log = Some(log);
                }
                Err(error) => node_data.missing.push(("logs".to_owned(), error.to_string())),
            }
            node_data.details = outputs;
        }
    }
    (node_data, facts)
}
