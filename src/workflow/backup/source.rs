//! Where a backup is taken from, and how far it must reach.

use std::net::Ipv4Addr;
use std::thread;
use std::time::{Duration, Instant};

use super::bring::{self, Wanted};
use crate::archive::Role as Whose;
use crate::error::{Error, Result, word};
use crate::inventory::layout::moosefs as layout;
use crate::inventory::model::{Cluster, Node, Role};
use crate::metadata::{self, Directory};
use crate::protocol::MasterReport;
use crate::remote::Request;
use crate::step::facts_of;
use crate::workflow::daemons::ask_master;
use crate::workflow::operation::Operation;

/// Longest wait for a 4.x master to store its metadata, unless it took long before; without it the changelogs are longer, no more.
const STORE: Duration = Duration::from_secs(600);

/// What was asked for.
#[derive(Clone, Copy)]
pub enum Choice<'a> {
    /// The master that serves.
    Master,
    /// The metalogger of that node.
    Of(&'a Node),
    /// The metalogger that reaches furthest.
    Best,
}

impl<'a> Choice<'a> {
    /// Reads `--from`.
    pub fn read(cluster: &'a Cluster, from: Option<&str>) -> Result<Self> {
        match from {
            None => Ok(Self::Master),
            Some("metalogger") => Ok(Self::Best),
            Some(name) => {
                let hint = "name a node with the role metalogger, or `metalogger` for the best of them";
                let node = cluster.node(name).ok_or_else(|| Error::input(format!("--from: there is no node {}", word(name))).hint(hint))?;
                if !node.is(Role::Metalogger) {
                    return Err(Error::input(format!("--from: {name} has no metalogger")).hint(hint));
                }
                Ok(Self::Of(node))
            }
        }
    }
}

pub struct Source<'a> {
    pub node: &'a Node,
    pub role: Whose,
    pub wanted: Wanted,
    pub moosefs: Option<String>,
    /// What is not known, and makes the backup less than it should be.
    pub doubts: Vec<String>,
}

struct Serving<'a> {
    node: &'a Node,
    address: Ipv4Addr,
    report: Box<MasterReport>,
    id: Option<u64>,
}

pub fn find<'a>(operation: &mut Operation<'a>, choice: Choice<'a>) -> Result<Source<'a>> {
    let mut serving = serving(operation);
    let id = serving.as_ref().ok().and_then(|s| s.id);
    let (node, role) = match choice {
        Choice::Master => {
            let serving = serving.as_mut().map_err(|reason| {
                Error::failed(format!("no master to copy from: {reason}")).hint("`--from metalogger` copies a metalogger's files instead")
            })?;
            if serving.report.version.major >= 4 {
                store(operation, serving);
            }
            (serving.node, Whose::Master)
        }
        Choice::Of(node) => (node, Whose::Metalogger),
        Choice::Best => (furthest(operation, id)?, Whose::Metalogger),
    };
    let dir = if role == Whose::Master { operation.cluster.data_path() } else { layout::metalogger_dir(node).to_owned() };
    let (at_least, moosefs, doubts) = match serving {
        Ok(Serving { report, .. }) => (Some(report.info.metadata_version), Some(report.version_text), Vec::new()),
        Err(reason) => (None, None, vec![format!("no master could report its metadata version: {reason}")]),
    };
    Ok(Source { node, role, wanted: Wanted { dir, id, at_least }, moosefs, doubts })
}

/// The master that answers, the one with the virtual address first.
fn serving<'a>(operation: &mut Operation<'a>) -> std::result::Result<Serving<'a>, String> {
    let cluster = operation.cluster;
    let masters = cluster.names(Role::Master);
    let state = operation.observe(&masters);
    let mut running: Vec<&Node> = Vec::new();
    let mut reasons = Vec::new();
    for node in cluster.with_role(Role::Master) {
        match state.get(&node.name) {
            Some(Ok(facts)) if facts.moosefs.runs("mfsmaster") => running.push(node),
            Some(Ok(_)) => reasons.push(format!("{}: mfsmaster does not run", node.name)),
            Some(Err(reason)) => reasons.push(reason.clone()),
            None => {}
        }
    }
    let facts = |node: &Node| facts_of(&state, &node.name);
    running.sort_by_key(|node| !facts(node).is_some_and(|f| f.network.has(cluster.vip.address)));
    for node in running {
        let Some(transport) = operation.fleet.slot(&node.name).open() else {
            reasons.push(format!("{}: the connection is lost", node.name));
            continue;
        };
        match ask_master(cluster, &[node.address, cluster.vip.address], transport) {
            Ok((address, report)) => {
                let id = report.info.metadata_id.filter(|id| *id != 0).or_else(|| facts(node)?.moosefs.data.id());
                return Ok(Serving { node, address, report, id });
            }
            Err(reason) => reasons.push(format!("{}: {reason}", node.name)),
        }
    }
    Err(reasons.join("; "))
}

/// Has a 4.x master store its metadata now, and waits for it. A master that does not is copied as it is: the
/// changelogs carry the rest.
fn store(operation: &mut Operation, serving: &mut Serving) {
    let cluster = operation.cluster;
    let before = stored(&serving.report);
    let Some(transport) = operation.fleet.slot(&serving.node.name).open() else { return };
    let request = Request::new(["mfssupervisor", "-H", &serving.address.to_string(), "-s"]).within(Duration::from_secs(30));
    let asked = transport.run(&request).is_ok_and(|output| output.success());
    let until = Instant::now() + stored_within(&serving.report);
    let mut done = false;
    while asked && !done && Instant::now() < until && !operation.interrupt.requested() {
        thread::sleep(Duration::from_secs(1));
        let Some(transport) = operation.fleet.slot(&serving.node.name).open() else { break };
        let Ok((_, report)) = ask_master(cluster, &[serving.address], transport) else { break };
        done = stored(&report) != before;
        serving.report = report;
    }
    if !done {
        operation
            .monitor
            .note("warning: the master did not store its metadata when asked; the last stored metadata and all changes since are copied");
    }
}

/// With hundreds of millions of files it takes a quarter of an hour and more.
fn stored_within(report: &MasterReport) -> Duration {
    STORE.max(2 * Duration::from_millis(report.info.last_store_duration_ms.into()))
}

fn stored(report: &MasterReport) -> (Option<u32>, Option<u64>) {
    (report.info.last_store_time, report.info.last_store_metadata_version)
}

/// The node whose metalogger reaches furthest.
fn furthest<'a>(operation: &mut Operation<'a>, id: Option<u64>) -> Result<&'a Node> {
    let seen = operation.fleet.ask(&operation.cluster.names(Role::Metalogger), |node, transport| {
        bring::look(transport, layout::metalogger_dir(node)).map_err(|e| format!("{}: {e}", node.name))
    });
    let mut reasons = Vec::new();
    let mut directories: Vec<Directory> = Vec::new();
    for (node, looked) in seen {
        match looked {
            // The host stands in for the path, by which the best one is known again.
            Ok(directory) => directories.push(Directory { path: node, ..directory }),
            Err(reason) => reasons.push(reason),
        }
    }
    let best = metadata::best(&directories, id).and_then(|(directory, _)| operation.cluster.node(&directory.path));
    best.ok_or_else(|| {
        reasons.extend(directories.iter().map(|d| format!("{}: no complete metadata of this file system", d.path)));
        Error::failed(format!("no metalogger to copy from: {}", reasons.join("; ")))
            .hint("in a new cluster a metalogger gets its first copy after the master was restarted once, and then the metalogger")
    })
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_master_with_many_files_gets_the_time_to_store_them() {
        let mut told = crate::health::testing::master_report();
        assert_eq!(stored_within(&told), STORE);
        told.info.last_store_duration_ms = 900_000;
        assert_eq!(stored_within(&told), Duration::from_secs(1800));
    }
}
