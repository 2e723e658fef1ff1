//! Fetches the existing log lines of each node once. The entry point is [`fetch_logs`].

use std::collections::BTreeSet;
use std::time::Duration;

use remote::Transport;

use super::{GREP_SEARCH_LINES, LogSelection};
use crate::engine::fleet::{Fleet, strip_node_prefix};
use crate::fact::log::{self, ClockOffset, HostLog, LogQuery};
use crate::inventory::model::{Cluster, Node};
use crate::survey;
use crate::workflow::observe::unix_time_now;

/// Maximum time for fetching one node's log, which may mean reading through a journal of several
/// gigabytes.
const FETCH_TIMEOUT: Duration = Duration::from_secs(90);

/// One node's log, or the reason why it could not be fetched, and the measured offset of the node's
/// clock.
pub struct FetchedLog {
    pub node: String,
    pub log: Result<HostLog, String>,
    pub clock: ClockOffset,
}

/// Fetches the logs of the selected nodes in parallel, with one round trip each, and returns them
/// in inventory order.
pub fn fetch_logs(
    cluster: &Cluster,
    selection: &LogSelection,
    fleet: &mut Fleet,
) -> Vec<FetchedLog> {
    let names: BTreeSet<String> = selection.nodes.iter().cloned().collect();
    let connector = fleet.connector();
    let mut logs_by_node = fleet.for_each_host(&names, |node, slot, semaphore| {
        semaphore.with_permit(|| match slot.connect(connector, node) {
            Ok(transport) => fetch_node_log(cluster, selection, node, transport),
            Err(error) => FetchedLog {
                node: node.name.clone(),
                log: Err(strip_node_prefix(node, &error.to_string())),
                clock: ClockOffset::default(),
            },
        })
    });
    selection.nodes.iter().filter_map(|n| logs_by_node.remove(n)).collect()
}

/// Fetches the selected log lines of one node, and measures its clock offset in the same round
/// trip.
fn fetch_node_log(
    cluster: &Cluster,
    selection: &LogSelection,
    node: &Node,
    transport: &mut dyn Transport,
) -> FetchedLog {
    let sources = selection.sources_for_node(cluster, node);
    let lines = if selection.grep.is_some() {
        selection.lines.max(GREP_SEARCH_LINES)
    } else {
        selection.lines
    };
    let query =
        LogQuery { sources: &sources, since: selection.since, until: selection.until, lines };
    let probe = log::log_probe(&query);
    let sent = unix_time_now();
    let output = survey::run_probes(node, transport, std::slice::from_ref(&probe), FETCH_TIMEOUT);
    let received = unix_time_now();
    let log = output
        .map_err(|e| strip_node_prefix(node, &e))
        .and_then(|mut outputs| outputs.remove(&probe.name).ok_or_else(|| "no answer".to_owned()))
        .and_then(|output| log::parse_host_log(&query, &output.text).map_err(|e| e.to_string()));
    let clock = log
        .as_ref()
        .map(|l| ClockOffset::from_round_trip(sent, l.clock.0, l.clock.1, received))
        .unwrap_or_default();
    FetchedLog { node: node.name.clone(), log, clock }
}
