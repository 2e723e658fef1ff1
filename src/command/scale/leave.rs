//! Leaving: gates, marks, the data moved elsewhere, the end of the daemons, and the master forgets.
//!
//! Data may move for days, in which nobody is to be kept from other work, a failover least of all: the operator lock is held only before
//! that and after it.

mod drain;
mod gone;

use serde_json::json;

use super::{Request, forget, print_result, wanted};
use crate::context::Context;
use crate::engine::converge::Job;
use crate::engine::run::{self, Results};
use crate::error::{Kind, Result};
use crate::health::gate::Answer;
use crate::health::gate::leave::{self, Drain, LeaveContext};
use crate::inventory::model::{Cluster, Node, Role};
use crate::playbook::plan::{self, Plan, Scope};
use crate::playbook::{self, Playbook};
use crate::report::{self, format};
use crate::step::moosefs::leaving::{self, LeaveRequest, Stage};
use crate::step::takeover::ha::witness;
use crate::step::{self, ClusterState, RunOptions};
use crate::workflow::change::{refuse_closed, refuse_older, refuse_refused, show_gates};
use crate::workflow::observe::{ClusterSnapshot, begin, look_again};
use crate::workflow::operation::Operation;
use crate::workflow::outcome::unfinished;
use crate::workflow::vip_probe::refuse_conflict_of_changed_vip;

/// What changes who votes.
const VOTE: &[&str] = &["witnesses", "takeover", "election", "serving", "standby"];

struct Removal<'a> {
    cluster: &'a Cluster,
    node: &'a Node,
    request: &'a Request<'a>,
    playbook: Playbook,
    /// Its chunkserver does not run, and may be unable to, with a dead disk: there is nothing to mark and to wait for.
    away: bool,
    total: Results,
}

pub fn leave(context: &Context, request: &Request) -> Result<()> {
    let (mut cluster, mut moved) = (context.cluster()?, false);
    loop {
        if let Some(address) = forget::unknown_address(&cluster, request) {
            return forget::forget(context, &cluster, address, request);
        }
        let mut removal = Removal::new(&cluster, request)?;
        let busy = match removal.part(context, moved) {
            Ok(true) => return Ok(()),
            Ok(false) => None,
            Err(error) if moved && error.kind == Kind::Locked => Some(error.reason()),
            Err(error) => return Err(error),
        };
        removal.until_drained(context, busy.as_deref())?;
        moved = true;
        // Others may have changed the inventory. One from a pipe can be read only once, and one without the node does not end its removal.
        if let Some(now) = context.cluster().ok().filter(|now| wanted(now, request).is_ok()) {
            cluster = now;
        }
    }
}

impl<'a> Removal<'a> {
    fn new(cluster: &'a Cluster, request: &'a Request<'a>) -> Result<Self> {
        let (node, playbook) = (wanted(cluster, request)?, playbook::embedded("leave")?);
        Ok(Self { cluster, node, request, playbook, away: false, total: Results::new() })
    }

    /// Does under the operator lock what can be done now; `moved`: its data were seen elsewhere. `false` when they are to move first.
    fn part(&mut self, context: &Context, moved: bool) -> Result<bool> {
        let (node, request) = (self.node, self.request);
        let (mut operation, seen) = begin(context, self.cluster, request.what, request.change.dry_run)?;
        if moved && self.drain(&seen)? != Drain::Done {
            return Ok(false);
        }
        self.away = node.is(Role::Chunkserver) && self.leaver(&seen).is_away();
        let noted = match step::facts_of(&seen.state, &node.name) {
            Some(facts) => leaving::noted(facts).stage(request.disk),
            None => return self.forget_dead(&mut operation, &seen).map(|()| true),
        };
        // An earlier run was cut there, or somebody started it again: other copies of its chunks may be gone since.
        let noted = noted.filter(|stage| *stage != Stage::Left || !self.leaver(&seen).is_served());
        let gates = if moved || noted == Some(Stage::Left) { Vec::new() } else { leave::ask(&self.leaver(&seen)) };
        let mark = self.plan(&seen.state, self.first(), Stage::Leaving)?;
        let end = self.plan(&seen.state, self.last(), Stage::Left)?;
        let vote = self.vote(&seen.state)?;
        let whole = !node.is(Role::Chunkserver) || seen.report.master_report().is_some_and(|told| told.chunks.all.missing == 0);
        if noted == Some(Stage::Left) && end.is_empty() && whole && self.is_gone(&seen) && !self.votes(&seen.state) {
            return self.print_result(&operation, "nothing to do").map(|()| true);
        }
        if moved && noted == Some(Stage::Leaving) {
            self.refuse_more(&operation, &mark)?;
        }
        vote.iter().try_for_each(|job| refuse_older(&operation, &seen.state, &[&job.plan]))?;
        vote.iter().try_for_each(|job| refuse_conflict_of_changed_vip(&mut operation, &seen.state, &[&job.plan]))?;
        let first = if noted == Some(Stage::Left) { &end } else { &mark };
        show_gates(&operation, &gates);
        if request.change.dry_run {
            let plans: Vec<&Plan> = [&mark, &end].into_iter().chain(vote.iter().map(|job| &job.plan)).collect();
            self.show(&operation, &seen, &gates, &plans);
        }
        refuse_closed(&operation, &gates, request.accept)?;
        refuse_refused(&operation, &[first])?;
        if request.change.dry_run {
            return Ok(true);
        }
        if !first.is_empty() {
            report::say(operation.text(first, false).trim_end());
        }
        if !moved {
            self.what_follows(&seen).iter().for_each(|line| report::say(line));
            operation.confirm(request.change.yes, &format!("{} leaves the cluster", self.name()))?;
        }
        operation.begin()?;
        let outcome = self.go(&mut operation, seen.state, noted, moved);
        operation.end_as(operation.run_result(matches!(outcome, Ok(true))), &self.total);
        let lines = run::stopped(&self.total);
        if !lines.is_empty() || operation.interrupt.requested() {
            return Err(unfinished(&operation, &lines.join("\n")).hint(self.way_back()));
        }
        if !outcome? {
            return Ok(false);
        }
        self.print_result(&operation, "done").map(|()| true)
    }

    /// Once the data have moved, the files there are as the marks have left them. Where others are planned, somebody has changed the node or
    /// the inventory since: nobody was asked about that, and an older inventory takes away what was added.
    fn refuse_more(&self, operation: &Operation, mark: &Plan) -> Result<()> {
        if mark.hosts.iter().all(|host| host.writes().next().is_none()) {
            return Ok(());
        }
        report::say(operation.text(mark, false).trim_end());
        let why = format!("its data are elsewhere, but {} is not as this inventory says", self.node.name);
        Err(unfinished(operation, &format!("{}: {why}", self.name()))
            .hint("if somebody else has changed it, get the latest inventory first"))
    }

    fn leaver<'b>(&'b self, seen: &'b ClusterSnapshot) -> LeaveContext<'b> {
        LeaveContext { cluster: self.cluster, report: &seen.report, state: &seen.state, node: self.node, disk: self.request.disk }
    }

    fn name(&self) -> String {
        match self.request.disk {
            Some(path) => format!("{}:{path}", self.node.name),
            None => self.node.name.clone(),
        }
    }

    fn first(&self) -> &'static [&'static str] {
        match (self.request.disk, self.away) {
            (Some(_), _) => &["mark"],
            (None, false) => &["unmount", "mark"],
            (None, true) => &["unmount"],
        }
    }

    fn last(&self) -> &'static [&'static str] {
        if self.request.disk.is_some() { &["detach"] } else { &["stop"] }
    }

    fn way_back(&self) -> String {
        match self.request.disk {
            Some(path) => format!("to keep it after all: mfsctl disk add {} {path}", self.node.name),
            None => format!("to keep it after all: mfsctl node add {}", self.node.name),
        }
    }

    fn plan(&self, state: &ClusterState, only: &[&str], to: Stage) -> Result<Plan> {
        let scope = Scope::of([self.node.name.clone()], only);
        let leave = LeaveRequest { node: self.node.name.clone(), disk: self.request.disk.map(str::to_owned), to: Some(to) };
        let options = RunOptions { leaving: Some(leave), ..RunOptions::default() };
        plan::plan(&self.playbook, self.cluster, state, &scope, &options)
    }

    fn what_follows(&self, seen: &ClusterSnapshot) -> Vec<String> {
        let data = self.node.is(Role::Chunkserver).then(|| self.what_moves(seen));
        let vote = || "at the end the masters do without its vote, and its vote service is deleted, with their secret".to_owned();
        data.into_iter().chain(self.votes(&seen.state).then(vote)).collect()
    }

    fn what_moves(&self, seen: &ClusterSnapshot) -> String {
        if self.away {
            return "its chunkserver does not run, and every chunk has its copies elsewhere: the master forgets it".to_owned();
        }
        let bytes = self.leaver(seen).bytes().map_or_else(|| "its data".to_owned(), format::bytes);
        match self.request.disk {
            None => format!("first {bytes} move to other chunkservers, then it is stopped and removed from the master's list"),
            Some(_) => format!("first {bytes} move to other disks or chunkservers, then the chunkserver stops using it"),
        }
    }

    fn show(&self, operation: &Operation, seen: &ClusterSnapshot, gates: &[Answer], plans: &[&Plan]) {
        if operation.context.json() {
            let plans: Vec<_> = plans.iter().map(|p| report::plan::json(p, false, &operation.masker)).collect();
            let value = json!({ "node": self.node.name, "disk": self.request.disk, "gates": gates, "plans": plans });
            return report::json(&value);
        }
        report::data(&operation.text(plans[0], false));
        self.what_follows(seen).iter().for_each(|line| report::data(line));
    }

    /// Runs stages; false when the host stopped.
    fn act(&mut self, operation: &mut Operation, state: &ClusterState, only: &[&str], to: Stage) -> Result<bool> {
        let plan = self.plan(state, only, to)?;
        run::add(&mut self.total, operation.run(&plan));
        Ok(run::well(&self.total))
    }

    /// All of it, from where an earlier run stopped. `false` when its data are to move first, or the host stopped.
    fn go(&mut self, operation: &mut Operation, state: ClusterState, noted: Option<Stage>, moved: bool) -> Result<bool> {
        if noted != Some(Stage::Left) {
            if !self.act(operation, &state, self.first(), Stage::Leaving)? {
                return Ok(false);
            }
            if self.away {
                // Since it is back the master may have deleted other copies of its chunks.
                if self.leaver(&look_again(operation)).server().is_some_and(|server| server.connected) {
                    let why = format!("the chunkserver of {} is connected again: its data must move elsewhere first", self.node.name);
                    return Err(unfinished(operation, &why));
                }
            } else if self.node.is(Role::Chunkserver) && !moved {
                return Ok(false);
            }
        }
        let state = look_again(operation).state;
        if !self.act(operation, &state, self.last(), Stage::Left)? {
            return Ok(false);
        }
        self.until_gone(operation)?;
        self.forget_vote(operation)
    }

    /// Whether the node still has the vote service, with the masters' secret.
    fn votes(&self, state: &ClusterState) -> bool {
        self.request.disk.is_none() && step::facts_of(state, &self.node.name).is_some_and(witness::is_installed)
    }

    /// What makes the masters do without the vote of a node that was removed, and deletes its vote service after that.
    fn vote(&self, state: &ClusterState) -> Result<Option<Job<'a>>> {
        if !self.votes(state) {
            return Ok(None);
        }
        let mut state = state.clone();
        if let Some(Ok(facts)) = state.get_mut(&self.node.name) {
            leaving::foresee(facts, &LeaveRequest { node: self.node.name.clone(), disk: None, to: Some(Stage::Left) });
        }
        let nodes = self.cluster.names(Role::Master).into_iter().chain([self.node.name.clone()]);
        Job::new("provision", self.cluster, Scope::of(nodes, VOTE), RunOptions::default(), state).map(Some)
    }

    /// `false` when a host stopped.
    fn forget_vote(&mut self, operation: &mut Operation) -> Result<bool> {
        let Some(job) = self.vote(&look_again(operation).state)? else { return Ok(true) };
        report::say(operation.text(&job.plan, false).trim_end());
        run::add(&mut self.total, operation.converge(job)?);
        if run::well(&self.total) && self.votes(&look_again(operation).state) {
            let why =
                format!("{} has left, but keeps its vote service, with the masters' secret: they may still need its vote", self.node.name);
            return Err(unfinished(operation, &why).hint("`mfsctl ha status` shows whether both masters are up to date"));
        }
        Ok(run::well(&self.total))
    }

    /// The result, and what the inventory must lose.
    fn print_result(&self, operation: &Operation, result: &str) -> Result<()> {
        let name = &self.node.name;
        let left = match self.request.disk {
            Some(path) => format!("delete {path} from the disks of {name} in the inventory: until then `mfsctl provision` refuses {name}"),
            None => format!("delete {name} from the inventory, then run `mfsctl provision`: the other nodes then forget its name"),
        };
        print_result(operation, self.request, result, &format!("{} has left the cluster", self.name()), Some(&left))
    }
}

#[cfg(test)]
mod tests {
    use std::time::Instant;

    use super::*;
    use crate::cli::Change;
    use crate::inventory::layout::moosefs::{FSTAB, HDD_CFG, LEAVING_FILE};
    use crate::remote::fake::FakeConnector;
    use crate::step::testing::{World, cluster, in_order, step};
    use crate::workflow::testing::operation;

    /// That of a node of the reference cluster.
    pub(super) fn removal(node: &'static str) -> Removal<'static> {
        let request = Request { what: "node remove", node, disk: None, accept: &[], change: Change::default(), began: Instant::now() };
        Removal::new(Box::leak(Box::new(cluster())), Box::leak(Box::new(request))).unwrap()
    }

    /// The part ends with the marks, and the operator lock with it.
    #[test]
    fn nobody_has_the_operator_lock_while_data_move() {
        let (fake, mut removal) = (FakeConnector::new(), removal("node3"));
        let left = removal.go(&mut operation(&fake), World::new().state, None, false).unwrap();
        assert!(!left && run::well(&removal.total), "{:?}", removal.total);
        let stops = |command: &String| command.contains("systemctl disable");
        assert!(!fake.host("node3").commands().iter().any(stops), "its chunks are still needed");
    }

    /// It may be given up there. With a note the next `provision` would unmount, and empty the disks of a chunkserver.
    #[test]
    fn no_removal_is_noted_before_the_mounts_are_gone() {
        let mut world = World::new();
        world.file("node6", FSTAB, "UUID=1f4c / ext4 errors=remount-ro 0 1\n", 0o644);
        world.mounted("node6", "mfs#mfsmaster:9421", "/mnt/mfs", "fuse");
        let removal = removal("node6");
        let plan = removal.plan(&world.state, removal.first(), Stage::Leaving).unwrap();
        let titles: Vec<&str> = plan.hosts[0].actions().map(|action| action.title.as_str()).collect();
        in_order(&titles, &["unmount /mnt/mfs", LEAVING_FILE]);
    }

    /// Somebody gave the chunkserver a second disk meanwhile, which this inventory does not have.
    #[test]
    fn the_end_of_a_removal_changes_nothing_else() {
        let (mut world, operation, removal) = (World::new(), operation(&FakeConnector::new()), removal("node3"));
        world.options.leaving = Some(LeaveRequest { node: "node3".to_owned(), disk: None, to: Some(Stage::Leaving) });
        for name in ["leaving-noted", "chunkserver-config"] {
            world.act("node3", step(name));
        }
        let may_end = |world: &World| {
            let mark = removal.plan(&world.state, removal.first(), Stage::Leaving).unwrap();
            removal.refuse_more(&operation, &mark).is_ok()
        };
        assert!(may_end(&world), "it is as the marks have left it");
        world.file("node3", HDD_CFG, "*/mnt/mfs1\n/mnt/mfs2\n", 0o640);
        assert!(!may_end(&world));
    }
}
