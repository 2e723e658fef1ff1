//! Joining: the node's own stages of `provision`, what the masters must know of it, and until the master sees it.

use std::time::Duration;

use serde_json::json;

use super::{Request, print_result, wanted};
use crate::context::Context;
use crate::engine::converge::Job;
use crate::engine::run::{self, Results};
use crate::error::{Error, Result};
use crate::health::ClusterReport;
use crate::inventory::model::{Cluster, Node, Role};
use crate::playbook;
use crate::playbook::plan::{self, Plan, Scope};
use crate::report;
use crate::step::config::fstab::same_path;
use crate::step::moosefs::chunk_mounts;
use crate::step::moosefs::leaving::{self, LeaveRequest};
use crate::step::{self, ClusterState, RunOptions};
use crate::workflow::change::{other_secrets, refuse_older, refuse_refused};
use crate::workflow::copies::refuse_fewer;
use crate::workflow::observe::{begin, look_again};
use crate::workflow::operation::Operation;
use crate::workflow::outcome::unfinished;
use crate::workflow::vip_probe::refuse_conflict_of_changed_vip;

/// Longest time the master may take to see what joined.
const SEEN_WITHIN: Duration = Duration::from_secs(150);
/// What masters do before the node: it may mount and has a name.
const BEFORE: &[&str] = &["names", "master-config", "election", "serving"];
/// What they do after it: it may be asked for its vote.
const AFTER: &[&str] = &["takeover", "election", "serving", "standby"];
/// What a data directory needs.
const DISK: &[&str] = &["packages", "chunkservers"];

/// One part of the way: these hosts, these stages.
fn parts(cluster: &Cluster, request: &Request) -> Vec<Scope> {
    let node = [request.node.to_owned()];
    if request.disk.is_some() {
        return vec![Scope::of(node, DISK)];
    }
    let masters = || cluster.names(Role::Master);
    vec![Scope::of(masters(), BEFORE), Scope::of(node, &[]), Scope::of(masters(), AFTER)]
}

pub fn join(context: &Context, request: &Request) -> Result<()> {
    let cluster = context.cluster()?;
    let node = wanted(&cluster, request)?;
    let provision = playbook::embedded("provision")?;
    let (mut operation, mut seen) = begin(context, &cluster, request.what, request.change.dry_run)?;
    let leave = LeaveRequest { node: node.name.clone(), disk: request.disk.map(str::to_owned), to: None };
    let departure = step::facts_of(&seen.state, &node.name).map(leaving::noted).unwrap_or_default();
    let leaves = departure.stage(request.disk).is_some();
    if request.disk.is_some() && departure.stage(None).is_some() {
        return Err(Error::refused(format!("{} is being removed, or was, with all its disks", node.name))
            .hint(format!("to keep it: `mfsctl node add {}`", node.name)));
    }
    let mut options = RunOptions::default();
    if let (true, Some(Ok(facts))) = (leaves, seen.state.get_mut(&node.name)) {
        let has_left = |path: &str| {
            request.disk.is_none_or(|disk| same_path(disk, path)) && departure.stage(request.disk) == Some(leaving::Stage::Left)
        };
        options.overwrite = chunk_mounts::emptied_by_removal(node, facts, has_left);
        leaving::foresee(facts, &leave);
    }
    let scopes = parts(&cluster, request);
    let planned = |scope: &Scope| plan::plan(&provision, &cluster, &seen.state, scope, &options);
    let plans = scopes.iter().map(planned).collect::<Result<Vec<Plan>>>()?;
    let all: Vec<&Plan> = plans.iter().collect();
    refuse_older(&operation, &seen.state, &all)?;
    refuse_fewer(&mut operation, &seen.state, &all, request.accept)?;
    let refused = refuse_refused(&operation, &all);
    refused.map_err(|error| without_master(&cluster, &plans, &node.name).into_iter().fold(error, Error::hint))?;
    refuse_conflict_of_changed_vip(&mut operation, &seen.state, &all)?;
    plans.iter().find_map(|plan| other_secrets(&cluster, plan)).iter().for_each(|note| operation.monitor.note(note));
    let open = missing(&seen.report, node, request.disk);
    let count = plans.iter().map(Plan::len).sum::<usize>() + usize::from(leaves);
    let joined = match request.disk {
        Some(path) => format!("{} uses {path}", node.name),
        None => format!("{} is part of the cluster, and seen by the master", node.name),
    };
    if count == 0 && open.is_empty() {
        return print_result(&operation, request, "nothing to do", &joined, None);
    }
    for plan in plans.iter().filter(|p| !p.is_empty()) {
        report::say(operation.text(plan, false).trim_end());
    }
    if leaves {
        report::say(&format!("{}: cancel its removal", node.name));
    }
    if request.change.dry_run {
        let plans: Vec<_> = plans.iter().map(|p| report::plan::json(p, false, &operation.masker)).collect();
        if context.json() {
            report::json(&json!({ "node": node.name, "disk": request.disk, "taken_back": leaves, "plans": plans }));
        }
        return Ok(());
    }
    if count > 0 {
        operation.confirm(request.change.yes, &report::format::count(count, "action"))?;
        operation.begin()?;
    }
    let mut total = Results::new();
    let ended = act(&mut operation, scopes, leaves.then_some(leave), &options, seen.state, &mut total);
    operation.end(&total);
    let lines = run::stopped(&total);
    if !lines.is_empty() || operation.interrupt.requested() {
        return Err(unfinished(&operation, &lines.join("\n")));
    }
    ended?;
    let seen = operation.wait(&joined, SEEN_WITHIN, |operation, _| {
        let open = missing(&look_again(operation).report, node, request.disk);
        if open.is_empty() { Ok(()) } else { Err(open.join("; ")) }
    });
    seen.map_err(|why| unfinished(&operation, &why))?;
    print_result(&operation, request, "done", &joined, None)
}

/// The way on while a master is off, which may take days.
fn without_master(cluster: &Cluster, plans: &[Plan], name: &str) -> Option<String> {
    let is_master = |name: &str| cluster.node(name).is_some_and(|node| node.is(Role::Master));
    let off = plans.iter().flat_map(|plan| &plan.hosts).find(|host| host.unknown.is_some() && is_master(&host.node))?;
    Some(format!(
        "if {} stays off for now: `mfsctl provision --limit {name}` sets up {name} alone; run `mfsctl provision` when that is back",
        off.node
    ))
}

/// Takes the note back, then each part in turn, until one stops.
fn act(
    operation: &mut Operation,
    scopes: Vec<Scope>,
    leave: Option<LeaveRequest>,
    options: &RunOptions,
    mut state: ClusterState,
    total: &mut Results,
) -> Result<()> {
    let cluster = operation.cluster;
    if let Some(leave) = leave {
        let scope = Scope::of([leave.node.clone()], &["back"]);
        let options = RunOptions { leaving: Some(leave), ..RunOptions::default() };
        let job = Job::new("leave", cluster, scope, options, look_again(operation).state)?;
        run::add(total, operation.run(&job.plan));
        if !run::well(total) {
            return Ok(());
        }
        state = look_again(operation).state;
    }
    for scope in scopes {
        state.extend(operation.observe(&scope.observed(cluster)));
        run::add(total, operation.converge(Job::new("provision", cluster, scope, options.clone(), state.clone())?)?);
        if !run::well(total) {
            return Ok(());
        }
    }
    Ok(())
}

/// What the cluster does not see of it yet, in words.
fn missing(report: &ClusterReport, node: &Node, disk: Option<&str>) -> Vec<String> {
    if report.master_report().is_none() {
        return vec!["the master does not answer".to_owned()];
    }
    let Some(view) = report.node(&node.name) else { return Vec::new() };
    let mut open = Vec::new();
    if node.is(Role::Chunkserver) {
        if !report.serves_chunks(view) {
            open.push("the chunkserver is not connected".to_owned());
        }
        let used = |path: &str| {
            let found = view.disks.as_ref().and_then(|disks| disks.iter().find(|d| d.is_at(path)));
            found.is_some_and(|d| !d.marked_for_removal && !d.invalid && !d.damaged)
        };
        let wanted = node.disks.iter().filter(|d| d.mark.is_none()).map(|d| d.path.as_str());
        let unused = wanted.filter(|p| disk.is_none_or(|one| one == p.trim_end_matches('/'))).filter(|p| !used(p));
        open.extend(unused.map(|path| format!("the chunkserver does not use {path}")));
    }
    if disk.is_some() {
        return open;
    }
    if node.is(Role::Metalogger) && report.metalogger(view).is_none() {
        open.push("the metalogger is not connected".to_owned());
    }
    open.extend(view.mounts.iter().filter(|m| m.mounted != Some(true)).map(|m| format!("{} is not mounted", m.path)));
    open
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::health::testing::healthy;
    use crate::step::testing::World;

    #[test]
    fn a_chunkserver_need_not_wait_for_a_master_that_is_off() {
        let (mut world, provision) = (World::new(), playbook::embedded("provision").unwrap());
        let way = |world: &World| {
            let scope = Scope::of(world.cluster.names(Role::Master), BEFORE);
            let plan = plan::plan(&provision, &world.cluster, &world.state, &scope, &RunOptions::default()).unwrap();
            without_master(&world.cluster, &[plan], "node3")
        };
        assert_eq!(way(&world), None);
        world.state.insert("node2".to_owned(), Err("no route".to_owned()));
        assert!(way(&world).unwrap().starts_with("if node2 stays off for now: `mfsctl provision --limit node3`"));
    }

    #[test]
    fn a_damaged_disk_is_not_in_use() {
        let (cluster, mut report) = (crate::step::testing::cluster(), healthy());
        let node = cluster.node("node3").unwrap();
        assert!(missing(&report, node, Some("/mnt/mfs1")).is_empty());
        report.node_mut("node3").disks.as_mut().unwrap()[0].damaged = true;
        assert_eq!(missing(&report, node, Some("/mnt/mfs1")), ["the chunkserver does not use /mnt/mfs1"]);
    }
}
