//! The planned switchover: from where to where, gates, question, and what came of it. The move itself is in `moved.rs`.

mod moved;
mod probe;
pub mod receipt;
pub mod verdict;

use std::thread;
use std::time::{Duration, Instant};

use serde_json::{Value, json};

use crate::cli::Change;
use crate::context::Context;
use crate::engine::act::act;
use crate::engine::error::ActError;
use crate::engine::event::{Event, EventKind};
use crate::error::{Error, Kind, Result};
use crate::fact::ha_report::Tried;
use crate::fact::journal::RunResult;
use crate::health::gate::{self, Answer, Check, CheckName, Gate, GateContext};
use crate::inventory::layout::takeover::HA_SCRIPT;
use crate::inventory::model::{Cluster, Node, Role};
use crate::playbook::plan::{self, Plan, Scope};
use crate::playbook::{self, Playbook};
use crate::remote::{Exit, Output, Request as Command};
use crate::report;
use crate::step::{self, ClusterState, RunOptions};
use crate::workflow::change::{acceptable, preview, refuse_closed, show_gates};
use crate::workflow::nodes::master;
use crate::workflow::observe::{ClusterSnapshot, first_look, look};
use crate::workflow::operation::{Operation, RunRecord};
use crate::workflow::outcome::{RunReport, finish_run};
pub use moved::{Moved, StopOnDrop, measured, perform_switchover};
use verdict::{BACK_WITHIN, End, until_passed};

/// Pre-checks that may fail when the operator says so: a node that is dead for good must not hold the service on a master that fails, nor
/// one whose system offers no newer MooseFS.
pub const MAY_FAIL: &[CheckName] =
    &[CheckName::ChunkserversConnected, CheckName::MetaloggersCurrent, CheckName::ConfigurationTried, SAME_VERSIONS];
/// The other way round nobody can accept it: an older master does not start with the metadata of a newer one.
pub const SAME_VERSIONS: CheckName = CheckName::SameVersions;

/// From which node to which the service moves.
#[derive(Clone, Copy)]
pub struct Direction<'a> {
    pub cluster: &'a Cluster,
    pub from: &'a Node,
    pub to: &'a Node,
}

impl<'a> Direction<'a> {
    /// From the master that serves to the other one.
    pub fn away(cluster: &'a Cluster, state: &ClusterState) -> Self {
        let from = step::active_master(cluster, state);
        Self { cluster, from, to: cluster.peer(from) }
    }

    pub fn back(self) -> Self {
        Self { from: self.to, to: self.from, ..self }
    }

    /// What gates are asked about.
    pub fn gate_context(self, seen: &'a ClusterSnapshot) -> GateContext<'a> {
        GateContext { cluster: self.cluster, report: &seen.report, state: &seen.state, from: self.from, to: self.to }
    }

    /// Asks the named pre-checks.
    pub fn ask(self, gates: &[Gate], seen: &ClusterSnapshot) -> Vec<Answer> {
        gate::ask(gates, &self.gate_context(seen))
    }

    /// Asks the named checks: how it was before, and is now.
    pub fn verify(self, checks: &[Check], before: &ClusterSnapshot, now: &ClusterSnapshot) -> Vec<Answer> {
        gate::verify(checks, &self.gate_context(before), &self.gate_context(now))
    }
}

#[derive(Default)]
pub struct Request {
    /// The command's name.
    pub what: &'static str,
    /// The node to move to; the other one when not named.
    pub to: Option<String>,
    /// Wait for a resync that is under way.
    pub wait: bool,
    /// Gates that are not asked: what they look at is what this switchover is a part of.
    pub besides: &'static [Gate],
    /// Gates that may fail.
    pub accept: Vec<String>,
    /// It is a part of another command, whose result is the only document in JSON.
    pub part: bool,
    /// Only tell, or do not ask.
    pub change: Change,
}

/// The switchover in the middle of another command, which has asked already. It takes the operator lock for itself.
pub fn part_of(context: &Context, what: &'static str, to: &Node, besides: &'static [Gate]) -> Result<()> {
    let (to, change) = (Some(to.name.clone()), Change { dry_run: false, yes: true });
    switchover(context, &Request { what, to, wait: true, besides, accept: Vec::new(), part: true, change })
}

pub fn switchover(context: &Context, request: &Request) -> Result<()> {
    let accepted = acceptable(&request.accept, MAY_FAIL)?;
    let cluster = context.cluster()?;
    let mut playbook = playbook::embedded("failover")?;
    playbook.gates.retain(|gate| !request.besides.contains(gate));
    let mut operation = Operation::new(context, &cluster)?;
    request.to.as_deref().map_or(Ok(()), |name| master(&cluster, "--to", name).map(drop))?;
    let mut seen = first_look(&mut operation, request.what, request.change.dry_run)?;
    let way = way(&cluster, request, &seen.state);
    if !request.change.dry_run {
        seen = until_it_rests(&mut operation, way, seen);
        try_configuration(&mut operation, way, &mut seen);
    }
    if step::is_primary(&cluster, &seen.state, &way.to.name) {
        return already(&mut operation, request, way, &seen);
    }
    let accept: Vec<CheckName> = accepted.into_iter().filter(|name| may_fail(*name, way, &seen)).collect();
    let mut gates = asked(&playbook, request, way, &seen);
    if request.wait && only_resync(&gates, &accept) {
        wait_for_sync(&mut operation, way)?;
        seen = look(&mut operation);
        gates = asked(&playbook, request, way, &seen);
    }
    let forecast = receipt::forecast(&operation.receipts(), seen.report.master_report());
    if request.change.dry_run {
        let document =
            |plan: Value| json!({ "from": way.from.name, "to": way.to.name, "gates": gates, "forecast": forecast, "plan": plan });
        preview(&operation, &gates, &plan(&playbook, way, &seen)?, false, document);
        if !context.json() {
            report::data(&forecast);
        }
        return refuse_closed(&operation, &gates, &accept);
    }
    show_gates(&operation, &gates);
    refuse_closed(&operation, &gates, &accept)?;
    let question = format!("{} takes over from {}: {forecast}", way.to.name, way.from.name);
    operation.confirm(request.change.yes, &question)?;
    operation.begin()?;
    operation.fleet.leave_unknown(&seen.state, |node| !node.is(Role::Master));
    let moved = perform_switchover(&mut operation, &playbook, way, &seen)?;
    let record = RunRecord { receipt: moved.receipt.as_ref(), ..RunRecord::new(moved.end.into(), &moved.results) };
    finish_run(&mut operation, &record, |operation| Ok(switchover_report(operation, request, way, &moved)))
}

/// Whether a pre-check that is not passed may be accepted.
fn may_fail(name: CheckName, way: Direction, seen: &ClusterSnapshot) -> bool {
    MAY_FAIL.contains(&name) && (name != SAME_VERSIONS || gate::can_take_over(&way.gate_context(seen)))
}

/// The pre-checks; the advice of one that may fail names the way past it.
fn asked(playbook: &Playbook, request: &Request, way: Direction, seen: &ClusterSnapshot) -> Vec<Answer> {
    let mut gates = way.ask(&playbook.gates, seen);
    for gate in gates.iter_mut().filter(|g| !g.passed && !request.part && may_fail(g.name, way, seen)) {
        gate.fix += &format!("; if that cannot be done now, add `--accept {}`", gate.name);
    }
    gates
}

/// From where to where: a switchover that was not seen to its end goes on towards its own target.
fn way<'a>(cluster: &'a Cluster, request: &Request, state: &ClusterState) -> Direction<'a> {
    let masters: Vec<&Node> = cluster.with_role(Role::Master).collect();
    let left = |n: &&Node| step::facts_of(state, &n.name).and_then(|f| f.takeover.switchover.clone());
    let begun = masters.iter().find_map(left).filter(|name| masters.iter().any(|n| n.name == *name));
    if let (Some(begun), None) = (&begun, &request.to) {
        report::say(&format!("an earlier switchover to {begun} was not finished: continuing it"));
    }
    let way = Direction::away(cluster, state);
    let stays = request.to.clone().or(begun).is_some_and(|to| to == way.from.name);
    if stays { way.back() } else { way }
}

/// Has the next master's mfsmaster try its configuration now: names and accounts may come from a server, whose changes no node notices.
fn try_configuration(operation: &mut Operation, way: Direction, seen: &mut ClusterSnapshot) {
    let Some(Ok(facts)) = seen.state.get_mut(&way.to.name) else { return };
    // An earlier script cannot.
    if facts.takeover.tried.is_none() {
        return;
    }
    let trial = Command::new([HA_SCRIPT, "trial"]).within(Duration::from_secs(300));
    if let Ok(Output { exit: Exit::Code(status), stdout, .. }) =
        operation.fleet.on(&way.to.name, |transport| transport.run(&trial).map_err(|error| error.to_string()))
    {
        facts.takeover.tried = Tried::of_command(status, &String::from_utf8_lossy(&stdout)).or(facts.takeover.tried.take());
    }
}

/// A switchover that was begun goes on by itself: while it is between the two nodes nothing can be judged.
fn until_it_rests(operation: &mut Operation, way: Direction, mut seen: ClusterSnapshot) -> ClusterSnapshot {
    let end = Instant::now() + way.cluster.ha.stop_wait + way.cluster.ha.promote_wait + BACK_WITHIN;
    let serves = [Gate::OneActive, Gate::MasterAnswers];
    let mut told = false;
    while begun(&seen, way.from) || begun(&seen, way.to) {
        let rests = step::is_primary(way.cluster, &seen.state, &way.to.name) || way.ask(&serves, &seen).iter().all(|g| g.passed);
        if rests || operation.interrupt.requested() || Instant::now() > end {
            break;
        }
        if !told {
            operation.monitor.note(&format!("{} is taking over: waiting until it has finished", way.to.name));
            told = true;
        }
        thread::sleep(Duration::from_secs(1));
        seen = look(operation);
    }
    seen
}

/// Whether a switchover from this node was begun and its end not seen.
fn begun(seen: &ClusterSnapshot, node: &Node) -> bool {
    step::facts_of(&seen.state, &node.name).is_some_and(|f| f.takeover.switchover.is_some())
}

/// The target is Primary: nothing is to be moved, but an earlier switchover may want to be seen to its end.
fn already(operation: &mut Operation, request: &Request, way: Direction, seen: &ClusterSnapshot) -> Result<()> {
    let checks =
        [Check::OneMasterAnswers, Check::TargetIsActive, Check::OldMasterInactive, Check::ChunkserversBack, Check::ReplicationInSyncAgain];
    let mut answers = way.verify(&checks, seen, seen);
    let unfinished = begun(seen, way.from) || begun(seen, way.to);
    if unfinished && !request.change.dry_run {
        if answers.iter().any(|a| !a.passed) {
            answers = until_passed(operation, way, seen, &checks, BACK_WITHIN);
        }
        operation.changed = true;
        for node in [way.from, way.to].into_iter().filter(|n| begun(seen, n)) {
            moved::mark_finished(operation, node);
        }
    }
    let (context, passed) = (operation.context, answers.iter().all(|a| a.passed));
    let result = match (passed, unfinished) {
        (false, _) => RunResult::Incomplete,
        (true, true) => RunResult::Done,
        (true, false) => RunResult::NothingToDo,
    };
    if context.json() && !request.part {
        report::json(&json!({ "result": result, "active": way.to.name, "checks": answers }));
    } else if !context.json() && !passed {
        report::data(&report::gate::answers("Checks", &answers, context.color));
    }
    if !passed {
        let message = format!("{} is active already, but there are problems{}", way.to.name, report::gate::failed(&answers));
        return Err(Error::new(Kind::Incomplete, message).hint("`mfsctl status` shows what to do"));
    }
    report::say(&match unfinished {
        true => format!("done: {} is active; the earlier switchover is finished", way.to.name),
        false => format!("nothing to do: {} is active", way.to.name),
    });
    Ok(())
}

fn only_resync(gates: &[Answer], accept: &[CheckName]) -> bool {
    let waits = [CheckName::ReplicationInSync, CheckName::StandbyReady];
    let may_fail = |g: &Answer| waits.contains(&g.name) || accept.contains(&g.name);
    gates.iter().any(|g| !g.passed && g.name == waits[0]) && gates.iter().all(|g| g.passed || may_fail(g))
}

fn wait_for_sync(operation: &mut Operation, way: Direction) -> Result<()> {
    let action = step::storage::drbd::wait_in_sync(way.cluster, "synchronise");
    let (monitor, interrupt) = (&operation.monitor, &operation.interrupt);
    let node = &way.from.name;
    let progress =
        |progress| monitor.show(&Event { node: node.clone(), what: EventKind::Progress { title: action.title.clone(), progress } });
    let waited = operation.fleet.one(node, |slot| {
        let transport = slot.open().ok_or_else(|| Error::failed(format!("{node}: no connection")))?;
        act(&action, transport, interrupt, &progress).map(drop).map_err(|error| match error {
            ActError::Interrupted => Error::interrupted_before_change(),
            error => Error::new(Kind::Refused, format!("{node}: {}: {error}", action.title)).nothing_changed(),
        })
    });
    waited.unwrap_or(Ok(()))
}

fn plan(playbook: &Playbook, way: Direction, seen: &ClusterSnapshot) -> Result<Plan> {
    let scope = Scope::of([way.from.name.clone(), way.to.name.clone()], &[]);
    plan::plan(playbook, way.cluster, &seen.state, &scope, &RunOptions::default())
}

/// Builds the report of a switchover: its checks and timings.
fn switchover_report(operation: &Operation, request: &Request, way: Direction, moved: &Moved) -> RunReport {
    let (color, Moved { end, checks, receipt, .. }) = (operation.context.color, moved);
    let document = json!({
        "run": operation.run_id, "result": RunResult::from(*end), "from": way.from.name, "to": way.to.name, "seconds": operation.seconds(),
        "checks": checks, "receipt": receipt,
    });
    let checks = (*end != End::RolledBack).then(|| report::gate::answers("Checks", checks, color));
    let timings = receipt.as_ref().map(|receipt| report::switchover::receipt(receipt, color));
    RunReport {
        document: (!request.part).then_some(document),
        text: checks.into_iter().chain(timings).collect(),
        verdict: moved.judged(way).map(|()| Vec::new()),
    }
}
