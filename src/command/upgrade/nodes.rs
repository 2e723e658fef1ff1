//! Metaloggers and clients, one by one: nothing of the cluster's data depends on a single one of them.

use std::collections::BTreeMap;
use std::time::Duration;

use super::state::{act, releases_of};
use super::{Job, halted};
use crate::engine::run::HostResult;
use crate::error::Result;
use crate::fact::release::Releases;
use crate::health::upgrade::Part;
use crate::inventory::model::Node;
use crate::remote::Request;
use crate::step::moosefs::client::SERVED;
use crate::step::moosefs::daemon::script;
use crate::workflow::master;
use crate::workflow::operation::Operation;

/// Upgrades all that are not done. A client whose mount is in use does not keep the others from it; one that has lost its mount does.
pub fn run(mut job: Job) -> Result<()> {
    let (cluster, part) = (job.operation.cluster, job.part);
    let (state, work) = job.look(Some(&format!("upgrade {}", part.word())))?;
    if work.is_done() {
        return Ok(());
    }
    job.begin(&state, &work)?;
    let mut results = BTreeMap::new();
    let mut failed = Vec::new();
    for node in work.left.iter().filter_map(|name| cluster.node(name)) {
        let plan = work.plan_of(job.playbook, cluster, &state.seen.state, std::slice::from_ref(&node.name), |_| true)?;
        let outcome = if job.operation.interrupt.requested() {
            Err("stopped by the operator before it was changed".to_owned())
        } else {
            act(&mut job.operation, &plan, &node.name).and_then(|done| runs(&mut job.operation, node, part, job.args.wait).map(|()| done))
        };
        match outcome {
            Ok(done) => {
                job.operation.monitor.note(&format!("{}: upgraded to {}", node.name, work.version));
                results.insert(node.name.clone(), HostResult::done(done));
            }
            Err(reason) => {
                failed.push(format!("{}: {reason}", node.name));
                results.insert(node.name.clone(), HostResult::failed(part.word(), reason));
                if part == Part::Metaloggers || job.operation.interrupt.requested() {
                    break;
                }
                let had = state.releases.get(&node.name).and_then(|releases| releases.as_ref().ok());
                if had.is_some_and(|had| has_lost_a_mount(&mut job.operation, node, had, &state.lost_mounts(node))) {
                    failed.push(format!("  {} has lost a mount: correct its options; {}", node.name, mounts_again(&node.name)));
                    break;
                }
            }
        }
    }
    job.operation.end(&results);
    let untouched: Vec<&str> = work.left.iter().filter(|n| !results.contains_key(*n)).map(String::as_str).collect();
    if failed.is_empty() {
        return Ok(());
    }
    failed.push(others(part, &work.version, &untouched));
    Err(halted(failed.join("\n")))
}

/// How those are of which nothing else is told. Clients that are switched off may stay so for weeks.
fn others(part: Part, version: &str, untouched: &[&str]) -> String {
    match untouched {
        [] => format!("all other {} have {version}", part.word()),
        names => format!("not upgraded: {}", names.join(", ")),
    }
}

/// Its own stage alone: while an upgrade to another line of versions is not finished, `provision` refuses all that comes after packages.
fn mounts_again(name: &str) -> String {
    format!("`mfsctl provision --limit {name} --only clients` mounts it again")
}

/// Whether a mount that the client had, or lost in an earlier run, is gone or does not answer: with the same options the next client
/// would lose it too.
fn has_lost_a_mount(operation: &mut Operation, node: &Node, had: &Releases, lost: &[&str]) -> bool {
    let had = |path: &&str| lost.contains(path) || had.mounts_current(&[*path]).is_some();
    let mut places = node.mounts.iter().map(|m| m.path.as_str()).filter(had);
    places.any(|path| {
        let request = Request::new(script(SERVED, &[path])).within(Duration::from_secs(60));
        operation.fleet.on(&node.name, |transport| transport.run(&request).map_err(|e| e.to_string())).is_ok_and(|output| !output.success())
    })
}

/// The new program runs, and the master sees it where it sees such nodes.
fn runs(operation: &mut Operation, node: &Node, part: Part, within: Duration) -> std::result::Result<(), String> {
    let cluster = operation.cluster;
    operation.wait(&format!("{} runs the new program", node.name), within, |operation, _| {
        match part.is_current(node, &releases_of(operation, node)?) {
            Some(true) => {}
            Some(false) => return Err(format!("the old {} still runs", part.program())),
            None if part == Part::Clients => {}
            None => return Err(format!("{} does not run", part.program())),
        }
        if part == Part::Metaloggers {
            let told = master::report(cluster, &mut operation.fleet)?;
            if !told.metaloggers.iter().any(|m| cluster.seen_at(node).any(|address| address == m.address)) {
                return Err("the master does not see it".to_owned());
            }
        }
        Ok(())
    })
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::fact::release::Process;
    use crate::playbook::plan::{HostPlan, Plan};
    use crate::remote::fake::{FakeConnector, Reply};
    use crate::workflow::testing::operation;

    /// Clients may be switched off.
    #[test]
    fn a_node_that_is_off_is_named_once_and_the_others_are_told_of() {
        let mut operation = operation(&FakeConnector::new());
        let off = HostPlan { node: "node6".to_owned(), unknown: Some("node6: unreachable: no route".to_owned()), stages: Vec::new() };
        let plan = Plan { playbook: "upgrade".to_owned(), stages: Vec::new(), hosts: vec![off], notes: Vec::new() };
        assert_eq!(act(&mut operation, &plan, "node6"), Err("unreachable: no route".to_owned()));
        assert_eq!(others(Part::Clients, "3.0.118-1", &[]), "all other clients have 3.0.118-1");
        assert_eq!(others(Part::Clients, "3.0.118-1", &["node7", "node8"]), "not upgraded: node7, node8");
    }

    #[test]
    fn a_client_whose_mount_is_gone_is_told_from_one_that_uses_it() {
        let fake = FakeConnector::new();
        let mut operation = operation(&fake);
        let node = operation.cluster.node("node6").unwrap();
        let mount = Process { name: "mfsmount".to_owned(), pid: 7, current: false, paths: vec![node.mounts[0].path.clone()] };
        let had = Releases { processes: vec![mount], ..Releases::default() };
        assert!(!has_lost_a_mount(&mut operation, node, &had, &[]), "the old program still serves it");
        fake.host("node6").on(|_| true, Reply::exit(1, ""));
        assert!(has_lost_a_mount(&mut operation, node, &had, &[]));
        assert!(!has_lost_a_mount(&mut operation, node, &Releases::default(), &[]), "it had none");
        assert!(has_lost_a_mount(&mut operation, node, &Releases::default(), &["/mnt/mfs"]), "it lost it in an earlier run");
    }
}
