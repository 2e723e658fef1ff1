//! Reads the state of the scheduled jobs from the nodes, without a full survey. The entry point is
//! [`ClusterJobs::read`].

use std::collections::{BTreeMap, BTreeSet};

use jobs::JobsState;
use remote::CommandRequest;

use crate::engine::fleet::strip_node_prefix;
use crate::fact::ProbeOutput;
use crate::fact::scheduler::{jobs_probe, parse_jobs_state};
use crate::workflow::operation::Operation;

/// What the nodes with jobs know.
#[derive(Default)]
pub struct ClusterJobs {
    /// The newest records of all nodes that have answered.
    pub merged: JobsState,
    pub answered: BTreeSet<String>,
    /// Why the state of each other node is unknown.
    pub failures: BTreeMap<String, String>,
}

impl ClusterJobs {
    /// Queries all nodes with jobs in parallel.
    pub fn read(operation: &mut Operation) -> Self {
        let cluster = operation.cluster;
        let nodes = cluster.nodes.iter().filter(|node| cluster.runs_jobs(node));
        let request = CommandRequest::script(&jobs_probe().script);

        let states = operation.fleet.query_hosts(
            &nodes.clone().map(|node| node.name.clone()).collect(),
            |_, transport| {
                let output = transport.run(&request).map_err(|error| error.to_string())?;
                parse_jobs_state(&ProbeOutput {
                    text: output.stdout_text(),
                    status: (!output.success()).into(),
                })
            },
        );

        let mut jobs = Self::default();
        for (node, state) in nodes.filter_map(|node| Some((node, states.get(&node.name)?))) {
            match state {
                Ok(state) => {
                    jobs.merged.merge(state.clone());
                    jobs.answered.insert(node.name.clone());
                }
                Err(reason) => {
                    drop(jobs.failures.insert(node.name.clone(), strip_node_prefix(node, reason)))
                }
            }
        }
        jobs
    }
}
