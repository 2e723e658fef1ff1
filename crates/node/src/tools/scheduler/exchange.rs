//! Copies the state of the jobs between nodes: [`fetch_states`] connects, and [`send_state`]
//! answers. The answering side reads no input.

use std::io::{self, BufReader, Read, Write};
use std::net::TcpStream;
use std::os::fd::AsFd;
use std::time::Duration;

use jobs::{ClusterMember, ExpiryPause, JobsConfig, JobsState};

use super::context::{JobContext, JobError, connect};
use crate::host::parallel::map_in_parallel;

const TIMEOUT: Duration = Duration::from_secs(5);
/// Enough for a problem on each of 50,000 disks.
const MAX_STATE_BYTES: u64 = 16 << 20;

/// Sends this node's state over the connection that systemd has passed as standard input, if it
/// comes from a node with jobs.
pub fn send_state(context: &JobContext) -> Result<(), JobError> {
    let mut stream = TcpStream::from(io::stdin().as_fd().try_clone_to_owned()?);
    let peer = stream.peer_addr()?.ip();
    let config = &context.config;
    if peer != config.vip
        && !config.members.iter().any(|member| has_jobs(config, member) && member.address == peer)
    {
        return Err(JobError::Failed(format!("{peer} is not a node with jobs")));
    }
    stream.set_write_timeout(Some(TIMEOUT))?;
    Ok(stream.write_all(&serde_json::to_vec(&context.read_state())?)?)
}

fn has_jobs(config: &JobsConfig, member: &ClusterMember) -> bool {
    member.is_master || config.jobs.iter().any(|job| job.fixed_node() == Some(&member.name))
}

/// Returns the states of the other members with jobs that answer. The jobs of a node that stays
/// silent become overdue.
pub fn fetch_states(config: &JobsConfig) -> Vec<JobsState> {
    fetch_states_of(config, |member| has_jobs(config, member))
}

/// Returns the states of the masters that answer, including that of this node if it is one.
pub fn fetch_master_states(context: &JobContext) -> Vec<JobsState> {
    let mut states = fetch_states_of(&context.config, |member| member.is_master);
    states.extend(context.config.is_master().then(|| context.read_state()));
    states
}

fn fetch_states_of(
    config: &JobsConfig,
    is_wanted: impl Fn(&ClusterMember) -> bool,
) -> Vec<JobsState> {
    let others: Vec<&ClusterMember> = config
        .members
        .iter()
        .filter(|member| member.name != config.node && is_wanted(member))
        .collect();
    let states = map_in_parallel(&others, |member| {
        let stream = connect(member.address, config.state_port, TIMEOUT).ok()?;
        let mut state: JobsState =
            serde_json::from_reader(BufReader::new(stream.take(MAX_STATE_BYTES))).ok()?;

        // A backup node may be a client that ransomware controls, so it cannot end a pause.
        if !member.is_master && !state.pause.is_paused() {
            state.pause = ExpiryPause::default();
        }
        Some(state)
    });
    states.into_iter().flatten().collect()
}

/// Returns whether expiry is paused. It asks the other nodes, because this one may have been down
/// when the pause began.
///
/// # Errors
/// This node is not a master, and no master answers.
pub fn query_is_expiry_paused(context: &JobContext) -> Result<bool, JobError> {
    let others = fetch_states(&context.config);
    if others.is_empty() && !context.config.is_master() {
        let port = context.config.state_port;
        return Err(JobError::Failed(format!(
            "old backups are kept, because no master says on port {port} whether expiry is paused"
        )));
    }

    context.update_state(|state| {
        others.into_iter().for_each(|other| state.pause.merge(other.pause));
        state.pause.is_paused()
    })
}
