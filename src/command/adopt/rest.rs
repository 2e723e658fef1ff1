//! What follows the move: nothing of it concerns the master, and clients notice nothing.

use std::time::Duration;

use super::options;
use crate::engine::converge::Job;
use crate::engine::run::{self, Results};
use crate::error::Result;
use crate::health::gate::Check;
use crate::inventory::model::Role;
use crate::playbook::plan::Scope;
use crate::workflow::observe::{ClusterSnapshot, look, look_until};
use crate::workflow::operation::Operation;
use crate::workflow::switchover::Direction;

/// Longest time until a restarted chunkserver has told the master of its chunks.
const BACK_WITHIN: Duration = Duration::from_secs(600);

/// Does it; gives why hosts stopped.
pub fn finish(operation: &mut Operation, results: &mut Results) -> Result<Vec<String>> {
    let mut stopped = part(operation, "adopt", Scope::only(&["old-takeover", "mounts"]), results)?;
    stopped.extend(chunkservers(operation, results)?);
    if !stopped.is_empty() || operation.interrupt.requested() {
        return Ok(stopped);
    }
    stopped = part(operation, "provision", Scope::default(), results)?;
    if stopped.is_empty() && !operation.interrupt.requested() {
        stopped = part(operation, "adopt", Scope::only(&["finished"]), results)?;
    }
    Ok(stopped)
}

/// One by one, so that their chunks are never away together; none after one that failed.
fn chunkservers(operation: &mut Operation, results: &mut Results) -> Result<Vec<String>> {
    let (cluster, before) = (operation.cluster, look(operation));
    for node in cluster.with_role(Role::Chunkserver) {
        let scope = Scope::of([node.name.clone()], &["names", "chunkservers"]);
        let mut stopped = part(operation, "provision", scope, results)?;
        if stopped.is_empty() && !operation.interrupt.requested() {
            stopped.extend(until_whole(operation, &before).map(|why| format!("{}: {why}", node.name)));
        }
        if !stopped.is_empty() || operation.interrupt.requested() {
            return Ok(stopped);
        }
    }
    Ok(Vec::new())
}

/// Waits until all chunkservers of before are connected and no more chunks are missing; gives what is not so.
fn until_whole(operation: &mut Operation, before: &ClusterSnapshot) -> Option<String> {
    let way = Direction::away(operation.cluster, &before.state);
    let checks = [Check::ChunkserversBack, Check::ChunksNotWorse];
    look_until(operation, BACK_WITHIN, |now| {
        let answers = way.verify(&checks, before, now);
        let open = answers.iter().find(|answer| !answer.passed);
        (open.is_none(), open.map(ToString::to_string))
    })
}

/// Carries out some stages; gives why hosts stopped.
fn part(operation: &mut Operation, playbook: &str, scope: Scope, results: &mut Results) -> Result<Vec<String>> {
    let state = operation.observe(&scope.observed(operation.cluster));
    let done = operation.converge(Job::new(playbook, operation.cluster, scope, options(), state)?)?;
    let stopped = run::stopped(&done).iter().map(|line| operation.masker.mask(line)).collect();
    run::add(results, done);
    Ok(stopped)
}
