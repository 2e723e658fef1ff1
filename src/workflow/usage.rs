//! Samples the load of the cluster, and identifies the programs on its busiest clients. Start with
//! [`measure_usage`] and [`UsageSampler`].

use std::collections::{BTreeMap, BTreeSet};
use std::thread;
use std::time::{Duration, Instant};

use moosefs::protocol::InodeLocation;

use crate::context::CommandContext;
use crate::engine::fleet::{Fleet, strip_node_prefix};
use crate::error::{Error, Result};
use crate::fact::{chunk_commit, drbd, load, oplog};
use crate::health::usage::{
    ClusterUsage, ProgramUsage, UsageSample, busiest_programs, common_directory, compute_usage,
};
use crate::inventory::model::{Cluster, NodeRole};
use crate::survey;
use crate::workflow::daemons::query_chunkserver_disks;
use crate::workflow::master;

/// Timeout for probing one node.
const PROBE_TIMEOUT: Duration = Duration::from_secs(15);
/// Maximum number of mounts whose programs are inspected.
const MAX_INSPECTED_MOUNTS: usize = 3;
/// How long [`measure_usage`] waits for a client's program to appear. A writing program shows no
/// operations while its data is being flushed.
const PROGRAM_DETECTION_TIMEOUT: Duration = Duration::from_secs(15);
/// Operations and bytes per second, one of which a client must exceed for its programs to be
/// inspected.
const IDLE_THRESHOLD: (f64, f64) = (5.0, 100_000.0);

/// Measures the cluster's load from two samples `interval` apart, and adds the client programs and
/// MooseFS snapshots that explain it.
///
/// # Errors
/// Fails if neither a node nor the master can be queried.
pub fn measure_usage(
    context: &CommandContext,
    cluster: &Cluster,
    interval: Duration,
) -> Result<ClusterUsage> {
    let mut sampler = UsageSampler::new(cluster, context.fleet(cluster));
    sampler.next_usage();
    thread::sleep(interval);
    let mut usage = sampler.next_usage().unwrap_or_default();
    if usage.nodes.is_empty() && usage.master.is_none() {
        let reasons: Vec<String> =
            usage.unknown.iter().map(|(node, reason)| format!("{node}: {reason}")).collect();
        return Err(Error::failed(format!(
            "{}: no node can be asked\n{}",
            cluster.name,
            reasons.join("\n")
        )));
    }

    sampler.add_client_programs(&mut usage, PROGRAM_DETECTION_TIMEOUT);
    sampler.add_snapshot_activity(&mut usage);
    Ok(usage)
}

/// Samples a cluster repeatedly. Each sample yields the usage since the previous one.
pub struct UsageSampler<'a> {
    cluster: &'a Cluster,
    fleet: Fleet<'a>,
    started: Instant,
    last: Option<UsageSample>,
}

impl<'a> UsageSampler<'a> {
    pub fn new(cluster: &'a Cluster, fleet: Fleet<'a>) -> Self {
        Self { cluster, fleet, started: Instant::now(), last: None }
    }

    /// Takes a sample and returns the usage since the previous one, or `None` on the first call.
    pub fn next_usage(&mut self) -> Option<ClusterUsage> {
        let now = self.take_sample();
        let result = self.last.as_ref().map(|before| compute_usage(self.cluster, before, &now));
        self.last = Some(now);
        result
    }

    /// Reads the counters of all nodes (load, DRBD and disks) and the master's activity. Failures
    /// are recorded in the sample.
    fn take_sample(&mut self) -> UsageSample {
        let cluster = self.cluster;
        let results = self.fleet.query_hosts(&cluster.all_names(), |node, transport| {
            let mut probes = vec![load::load_probe()];
            probes.extend(drbd::drbd_probe(cluster, node));
            probes.extend(chunk_commit::chunk_commit_probe(node));
            let outputs = survey::run_probes(node, transport, &probes, PROBE_TIMEOUT)?;
            let text = |name: &str| {
                outputs.get(name).map(|output| output.text.as_str()).unwrap_or_default()
            };
            let load = load::parse_load(text(load::NAME)).map_err(|e| e.to_string())?;
            let drbd = drbd::parse_drbd_facts(text("drbd"))
                .ok()
                .and_then(|drbd| drbd.resource(cluster).cloned());
            let disks = if node.has_role(NodeRole::Chunkserver) {
                query_chunkserver_disks(node, transport).unwrap_or_default()
            } else {
                Vec::new()
            };
            let states = chunk_commit::parse_chunk_commit_states(text(chunk_commit::NAME));
            Ok((load, drbd, disks, states))
        });

        let mut sample = UsageSample::default();
        for (name, output) in results {
            match output {
                Ok((load, drbd, disks, states)) => {
                    sample.chunk_commit.insert(name.clone(), states);
                    sample.drbd.extend(drbd.map(|drbd| (name.clone(), drbd)));
                    sample.disks.insert(name.clone(), disks);
                    sample.loads.insert(name, load);
                }
                Err(reason) => {
                    let node = cluster.node(&name);
                    sample.unknown.insert(
                        name,
                        node.map_or(reason.clone(), |node| strip_node_prefix(node, &reason)),
                    );
                }
            }
        }

        match master::query_master_activity(cluster, &mut self.fleet) {
            Ok(activity) => sample.master = Some((self.started.elapsed().as_secs_f64(), activity)),
            Err(reason) => drop(sample.unknown.insert("master".to_owned(), reason)),
        }
        sample
    }

    /// Adds to `usage` how many files were snapshotted in the last minute, according to the active
    /// master's changelog.
    fn add_snapshot_activity(&mut self, usage: &mut ClusterUsage) {
        let Some((master, node)) =
            usage.master.as_mut().and_then(|master| master.node.clone().map(|node| (master, node)))
        else {
            return;
        };
        let probe = load::snapshot_activity_probe(&self.cluster.data_path());
        let outputs = self.fleet.query_hosts(&[node].into(), |node, transport| {
            survey::run_probes(node, transport, std::slice::from_ref(&probe), PROBE_TIMEOUT)
        });
        let output =
            outputs.into_values().flatten().find_map(|mut outputs| outputs.remove(&probe.name));
        master.snapshot_files_last_minute =
            output.map(|output| load::count_snapshot_inodes(&output.text, 60));
    }

    /// Adds to `usage` the programs on the busiest clients, by watching each mount's operation log
    /// for a second. This is repeated until a process is identified by name or `retry_timeout`
    /// expires.
    pub fn add_client_programs(&mut self, usage: &mut ClusterUsage, retry_timeout: Duration) {
        let cluster = self.cluster;
        let bytes = |at: &usize| usage.clients[*at].bytes_per_second.unwrap_or(0.0);
        // The list begins with the clients that load the master most. Add the one that transfers
        // the most bytes, the first in case of a tie.
        let most = (0..usage.clients.len()).min_by(|a, b| bytes(b).total_cmp(&bytes(a)));
        let chosen: BTreeSet<usize> =
            (0..usage.clients.len().min(MAX_INSPECTED_MOUNTS - 1)).chain(most).collect();
        let is_busy = |at: &usize| {
            usage.clients[*at].operations_per_second > IDLE_THRESHOLD.0
                || bytes(at) > IDLE_THRESHOLD.1
        };
        let mut mounts: BTreeMap<String, Vec<(usize, String)>> = BTreeMap::new();

        for at in chosen.into_iter().filter(is_busy) {
            let client = &usage.clients[at];
            if cluster.node(&client.client).is_some() {
                mounts.entry(client.client.clone()).or_default().push((at, client.mount.clone()));
            }
        }

        let results =
            self.fleet.query_hosts(&mounts.keys().cloned().collect(), |node, transport| {
                let mut found = Vec::new();
                for (at, mount) in mounts.get(&node.name).into_iter().flatten() {
                    let probe = oplog::oplog_probe(mount);
                    let deadline = Instant::now() + retry_timeout;
                    loop {
                        let outputs = survey::run_probes(
                            node,
                            transport,
                            std::slice::from_ref(&probe),
                            PROBE_TIMEOUT,
                        )?;
                        let Some(Ok(rows)) =
                            outputs.get(&probe.name).map(|output| oplog::parse_oplog(&output.text))
                        else {
                            break;
                        };

                        found.extend((!rows.is_empty()).then(|| (*at, busiest_programs(&rows))));
                        if rows.iter().any(|row| !row.process.is_empty())
                            || Instant::now() >= deadline
                        {
                            break;
                        }
                    }
                }
                Ok(found)
            });

        for (at, programs) in results.into_values().flatten().flatten() {
            usage.clients[at].programs = programs;
        }
        self.resolve_program_directories(
            usage.clients.iter_mut().flat_map(|client| &mut client.programs).collect(),
        );
    }

    /// Sets each program's directory to the one that contains all inodes it used, whose paths are
    /// queried from the master.
    fn resolve_program_directories(&mut self, programs: Vec<&mut ProgramUsage>) {
        let inodes: BTreeSet<u32> =
            programs.iter().flat_map(|program| &program.inodes).map(|(inode, _)| *inode).collect();
        if inodes.is_empty() {
            return;
        }

        let Ok(places) = master::resolve_inode_paths(
            self.cluster,
            &mut self.fleet,
            &inodes.into_iter().collect::<Vec<_>>(),
        ) else {
            return;
        };

        for program in programs {
            let paths = program.inodes.iter().filter_map(|(inode, is_directory)| {
                match places.get(inode)?.first()? {
                    InodeLocation::Live(path) => {
                        Some((String::from_utf8_lossy(path), *is_directory))
                    }
                    _ => None,
                }
            });
            let paths: Vec<_> = paths.collect();
            program.directory = common_directory(
                paths.iter().map(|(path, is_directory)| (path.as_ref(), *is_directory)),
            );
        }
    }
}
