//! Chunkservers one by one: each is back with its chunks, and every chunk has its copies, before the next one is touched.

use std::collections::BTreeMap;
use std::time::{Duration, Instant};

use super::state::{NOTE, UpgradeState, Work, act, releases_of};
use super::{Job, halted};
use crate::engine::run::HostResult;
use crate::error::Result;
use crate::health::gate::{Answer, CheckName};
use crate::health::upgrade::unsafe_chunks;
use crate::inventory::model::{Node, Role};
use crate::protocol::{ChunkMatrix, Maintenance};
use crate::workflow::daemons;
use crate::workflow::maintenance;
use crate::workflow::master;
use crate::workflow::operation::Operation;
use crate::workflow::switchover::verdict::Stall;

/// A count of chunks that has not risen for this long does not rise any more: what is missing was deleted meanwhile.
const STILL: Duration = Duration::from_secs(15);
/// Longest time the counters get to settle before the gates are asked.
const COUNTED: Duration = Duration::from_secs(120);
/// Time between the two counts that must both be good.
const TWICE: Duration = Duration::from_secs(4);

pub fn run(mut job: Job) -> Result<()> {
    let cluster = job.operation.cluster;
    let (mut state, mut work) = job.look(Some("upgrade chunkservers"))?;
    if work.is_done() {
        return Ok(());
    }
    // The masters may have moved a moment ago: chunks are counted again then. What is wrong for long the gates refuse.
    if state.under_way(cluster).is_none() {
        let _ = healthy(&mut job.operation, job.args.wait.min(COUNTED));
        (state, work) = job.look(None)?;
    }
    job.begin(&state, &work)?;
    let long = "one chunkserver after the other, which may take hours: Ctrl-C ends it at any time, and the same command continues it";
    job.operation.monitor.note(long);
    let mut results = BTreeMap::new();
    loop {
        let under_way = state.under_way(cluster);
        let next = under_way.clone().or_else(|| work.left.first().cloned());
        let Some(node) = next.and_then(|name| cluster.node(&name)) else { break };
        let closed = if under_way.is_some() { closed(&job, &state, &work) } else { wait_for_gates(&mut job, node, &mut state, &mut work) };
        let outcome = if let Some(first) = closed.first() {
            Err(format!("not begun: {first}; {}", first.fix))
        } else {
            one(&mut job, &state, &work, node)
        };
        match outcome {
            Ok(done) => {
                let seconds = job.operation.seconds();
                job.operation
                    .monitor
                    .note(&format!("{}: upgraded to {}, the cluster is healthy ({seconds} s after the start)", node.name, work.version));
                results.insert(node.name.clone(), HostResult::done(done));
            }
            Err(reason) => {
                let message = stands(&mut job, &work, node, &reason);
                results.insert(node.name.clone(), HostResult::failed("chunkserver", reason));
                job.operation.end(&results);
                return Err(halted(message));
            }
        }
        (state, work) = match job.look(None) {
            Ok(seen) => seen,
            Err(error) => {
                job.operation.end_as(job.operation.run_result(false), &results);
                return Err(halted(format!("{} is upgraded, nothing was begun after it", node.name)).with_cause(error));
            }
        };
    }
    job.operation.end(&results);
    Ok(())
}

/// Cut off right after a node came back, chunks are still being copied: that is waited for, as the run that was cut off
/// would have. `true` when there was something to wait for.
pub fn settle(operation: &mut Operation, state: &UpgradeState, work: &Work, within: Duration) -> bool {
    let cluster = operation.cluster;
    let begun = !work.is_done() && work.left.len() < cluster.with_role(Role::Chunkserver).count();
    let waits = begun && state.under_way(cluster).is_none();
    if waits {
        let _ = healthy(operation, within);
    }
    waits
}

fn closed(job: &Job, state: &UpgradeState, work: &Work) -> Vec<Answer> {
    let gates = state.gates(job.operation.cluster, work, false, job.args.accept_goal_1);
    gates.into_iter().filter(|a| !a.passed).collect()
}

/// Whether all of these gates may open by themselves.
fn may_open(closed: &[Answer]) -> bool {
    let passing = [
        CheckName::NodesReachable,
        CheckName::MasterAnswers,
        CheckName::ChunkserversConnected,
        CheckName::ChunksSafe,
        CheckName::NoRemoval,
    ];
    !closed.is_empty() && closed.iter().all(|gate| passing.contains(&gate.name))
}

/// The gates that stay closed: a machine that boots, or a goal that somebody raised, is not to end the work of a whole night.
fn wait_for_gates(job: &mut Job, node: &Node, state: &mut UpgradeState, work: &mut Work) -> Vec<Answer> {
    let end = Instant::now() + job.args.wait;
    let mut now = closed(job, state, work);
    if let Some(first) = now.first().filter(|_| may_open(&now)) {
        job.operation.monitor.note(&format!("{} waits: {}: {}", node.name, first.name, first.measured));
    }
    while may_open(&now) && Instant::now() < end && !job.operation.interrupt.requested() {
        let _ = healthy(&mut job.operation, end.saturating_duration_since(Instant::now()));
        // The nodes may be out of reach for a moment, too.
        if let Ok(seen) = job.look(None) {
            (*state, *work) = seen;
            now = closed(job, state, work);
        }
    }
    now
}

/// One chunkserver, from its package to a healthy cluster. What an earlier run did is not done again.
fn one(job: &mut Job, state: &UpgradeState, work: &Work, node: &Node) -> std::result::Result<Vec<(String, String)>, String> {
    let cluster = job.operation.cluster;
    if job.operation.interrupt.requested() {
        return Err("stopped by the operator before it was changed".to_owned());
    }
    let told = state.seen.report.master_report().ok_or("the master does not answer")?;
    let server = master::of_node(told, node, cluster).cloned().ok_or("the master does not know it")?;
    let kept = state.seen.report.limit_of(&server).and_then(|l| l.note.rsplit_once(" chunks=")?.1.parse::<u32>().ok());
    let before = if state.under_way(cluster).as_deref() == Some(&node.name) { kept.unwrap_or(server.chunks) } else { server.chunks };
    let mine = [node.name.clone()];
    let plan = |wanted: &dyn Fn(&crate::playbook::Stage) -> bool| {
        work.plan_of(job.playbook, cluster, &state.seen.state, &mine, wanted).map_err(|e| e.to_string())
    };
    let (packages, replace, site) =
        (plan(&|s| s.id == "chunkserver-packages")?, plan(&|s| s.id == "chunkserver")?, plan(&|s| s.steps.is_empty())?);
    let operation = &mut job.operation;
    let mut done = act(operation, &packages, &node.name)?;
    maintenance::prepare(operation, &state.seen)?;
    maintenance::on(operation, &server, job.args.time, &format!("{NOTE}{} chunks={before}", work.version))?;
    done.extend(act(operation, &replace, &node.name)?);
    back(operation, node, before, job.args.wait)?;
    maintenance::off(operation, &server)?;
    healthy(operation, job.args.wait)?;
    done.extend(act(operation, &site, &node.name)?);
    Ok(done)
}

/// Connected, the new program, its disks usable and read through, its chunks as before. The time counts only while no more of its disks
/// is read.
fn back(operation: &mut Operation, node: &Node, before: u32, within: Duration) -> std::result::Result<(), String> {
    let cluster = operation.cluster;
    let mut highest = (0, Instant::now());
    let mut being_read: Vec<(String, Option<u8>, u32)> = Vec::new();
    operation.wait(&format!("{} is back", node.name), within, |operation, since| {
        let told = master::report(cluster, &mut operation.fleet)?;
        let server = master::of_node(&told, node, cluster).ok_or("the master does not know it")?;
        if !server.connected {
            return Err("it is not connected to the master".to_owned());
        }
        match releases_of(operation, node)?.current("mfschunkserver") {
            Some(true) => {}
            Some(false) => return Err("the old program still runs".to_owned()),
            None => return Err("its daemon does not run".to_owned()),
        }
        let disks = operation.fleet.on(&node.name, |transport| daemons::ask_disks(node, transport))?;
        let now: Vec<_> = disks.iter().filter(|d| d.scanning).map(|d| (d.path.clone(), d.scanned_percent, d.chunks)).collect();
        if now != being_read {
            (being_read, *since) = (now, Instant::now());
        }
        if let Some(bad) = disks.iter().find(|d| d.damaged || d.invalid || d.scanning) {
            let percent = bad.scanned_percent.filter(|_| bad.scanning).map(|percent| format!(", {percent} %")).unwrap_or_default();
            return Err(format!("disk {} is {}{percent}", bad.path, bad.state()));
        }
        if server.chunks > highest.0 {
            highest = (server.chunks, Instant::now());
        }
        if server.chunks >= before || (highest.1.elapsed() > STILL && highest.0 > before / 2) {
            return Ok(());
        }
        Err(format!("{} of its {before} chunks are there", server.chunks))
    })
}

/// Every chunk has its copies, counted twice. The time counts only while no more of them get theirs: what was written while a chunkserver
/// was away may take hours to copy.
fn healthy(operation: &mut Operation, within: Duration) -> std::result::Result<(), String> {
    let cluster = operation.cluster;
    let (mut first, mut stall) = (None::<(ChunkMatrix, Instant)>, Stall::default());
    operation.wait("every chunk has its copies again", within, |operation, since| {
        let chunks = master::report(cluster, &mut operation.fleet)?.chunks;
        stall.lasts(Some(chunks.all.lacking()));
        *since = stall.since;
        let wrong = unsafe_chunks(None, &chunks);
        if !wrong.is_empty() {
            first = None;
            return Err(wrong.join(", "));
        }
        let (_, counted) = first.get_or_insert((chunks, Instant::now()));
        if counted.elapsed() >= TWICE { Ok(()) } else { Err("counted once".to_owned()) }
    })
}

/// What stands after a halt.
fn stands(job: &mut Job, work: &Work, node: &Node, reason: &str) -> String {
    let cluster = job.operation.cluster;
    let mut lines = vec![format!("{}: {reason}", node.name)];
    match UpgradeState::look(&mut job.operation, None, false) {
        Err(error) => lines.push(format!("its state is not known: {error}")),
        Ok(state) => {
            if let Some(Ok(releases)) = state.releases.get(&node.name) {
                let package = releases.installed.get("moosefs-chunkserver").map_or("not installed", String::as_str);
                let runs = match releases.current("mfschunkserver") {
                    Some(true) => "the installed program runs",
                    Some(false) => "the old program still runs",
                    None => "its daemon does not run",
                };
                lines.push(format!("  {}: package {package}; {runs}", node.name));
            }
            let report = &state.seen.report;
            match report.master_report().and_then(|t| master::of_node(t, node, cluster)) {
                None => lines.push("  the master does not list it".to_owned()),
                Some(server) => {
                    let link = if server.connected { "connected" } else { "away" };
                    let maintenance = match (server.maintenance, report.limit_of(server)) {
                        (Maintenance::On, Some(limit)) => {
                            format!("in maintenance, which ends {} by itself: until then its chunks are not copied", limit.remaining())
                        }
                        (Maintenance::On, None) => format!("in maintenance without an end: `mfsctl maintenance off {}` ends it", node.name),
                        (Maintenance::Off, _) => "not in maintenance".to_owned(),
                        (Maintenance::Temporary(_), _) => {
                            "in the temporary maintenance after its clean stop, which ends by itself".to_owned()
                        }
                    };
                    lines.push(format!("  the master sees it {link}, {maintenance}"));
                }
            }
        }
    }
    let others: Vec<&str> = work.left.iter().filter(|n| **n != node.name).map(String::as_str).collect();
    lines.push(if others.is_empty() { "  all others are done".to_owned() } else { format!("  not upgraded: {}", others.join(", ")) });
    lines.join("\n")
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn what_may_pass_by_itself_is_waited_for() {
        let gate = |name| Answer { name, ..Answer::default() };
        assert!(may_open(&[gate(CheckName::ChunkserversConnected), gate(CheckName::ChunksSafe), gate(CheckName::NoRemoval)]));
        assert!(!may_open(&[gate(CheckName::ChunksSafe), gate(CheckName::NoMaintenance)]), "a person has to end that");
        assert!(!may_open(&[]));
    }
}
