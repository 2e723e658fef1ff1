//! `mfsctl failover --force`: the active master cannot be asked, and the other one takes over without it.

use std::time::{Duration, Instant};

use serde_json::json;

use super::Args;
use crate::context::Context;
use crate::engine::run::well;
use crate::error::{Error, Kind, Result};
use crate::fact::drbd_status::DrbdRole;
use crate::fact::journal::RunResult;
use crate::health::forced::{self, Forced};
use crate::health::gate::Answer;
use crate::inventory::model::{Cluster, Node, Role};
use crate::playbook::plan::{HostPlan, HostStage, Plan, PlannedStep};
use crate::playbook::{Selector, Stage};
use crate::report;
use crate::step::takeover::switchover::Means;
use crate::step::{self, ClusterState, Outcome};
use crate::workflow::newest::votes;
use crate::workflow::nodes::{master, the_masters};
use crate::workflow::observe::{ClusterSnapshot, begin, look};
use crate::workflow::operation::{Operation, RunRecord};
use crate::workflow::outcome::{RunReport, finish_run};
use crate::workflow::switchover::Direction;
use crate::workflow::switchover::verdict::{End, serves};

/// Longest time the taker gets to be seen as the active master after it said that it serves.
const SEEN_WITHIN: Duration = Duration::from_secs(60);

pub fn force(context: &Context, args: &Args) -> Result<()> {
    let cluster = context.cluster()?;
    let named = named(&cluster, args)?;
    let (mut operation, seen) = begin(context, &cluster, "failover --force", args.change.dry_run)?;
    let node = taker(&cluster, args, named, &seen.state)?;
    let peer = cluster.peer(node);
    let way = Direction { cluster: &cluster, from: peer, to: node };
    refuse_reachable(&cluster, peer, &seen)?;
    let facts = step::facts_of(&seen.state, &node.name);
    let drbd = facts.and_then(|f| f.drbd.resource(&cluster));
    if step::is_primary(&cluster, &seen.state, &node.name) && facts.is_some_and(|f| f.network.has(cluster.vip.address)) {
        return active(way, &seen);
    }
    let votes = votes(&mut operation, node)?;
    let went_on = facts.is_some_and(|f| f.takeover.has_older_data());
    let mut judged = forced::judge(&node.name, &peer.name, drbd, went_on, &votes)
        .map_err(|(why, fix)| Error::new(Kind::Refused, why).nothing_changed().hint(fix))?;
    let hold = facts.and_then(|f| f.takeover.hold.as_ref());
    judged.known.extend(hold.map(|hold| format!("{} is {}; this ends it", node.name, hold.describe())));
    let plan = plan(&cluster, node, &judged);
    show(&operation, args, node, peer, &judged, &plan);
    if args.change.dry_run {
        return Ok(());
    }
    consent(&mut operation, args, node, peer, &judged)?;
    operation.begin()?;
    operation.fleet.leave_unknown(&seen.state, |node| !node.is(Role::Master));
    act(&mut operation, way, &plan)
}

/// The node is Primary and has the address: nothing is to be taken over.
fn active(way: Direction, seen: &ClusterSnapshot) -> Result<()> {
    let (node, answers) = (way.to, serves(way, seen));
    if answers.iter().all(|a| a.passed) {
        report::say(&format!("nothing to do: {} is active", node.name));
        return Ok(());
    }
    let what = format!("{} is already Primary and has the virtual address, but does not serve", node.name);
    Err(Error::new(Kind::Refused, what)
        .nothing_changed()
        .with_details(&report::gate::failed(&answers))
        .hint(format!("it may still be loading the metadata: `mfsctl logs {} --unit ha --unit master`", node.name)))
}

/// The master that is to take over by the flags, where they say it: the one named, or the one beside the dead.
fn named<'a>(cluster: &'a Cluster, args: &Args) -> Result<Option<&'a Node>> {
    let of = |flag: &str, name: &Option<String>| name.as_deref().map(|name| master(cluster, flag, name)).transpose();
    let (to, dead) = (of("--to", &args.to)?, of("--dead", &args.dead)?);
    if let (Some(to), true) = (to, args.to == args.dead) {
        let what = format!("--to {0} --dead {0}: a node that is dead cannot take over", to.name);
        return Err(Error::input(what).hint(the_masters(cluster)));
    }
    Ok(to.or(dead.map(|dead| cluster.peer(dead))))
}

/// The master that takes over: the one named, else the only one that answers, else one of two that hold the same data.
fn taker<'a>(cluster: &'a Cluster, args: &Args, named: Option<&'a Node>, state: &ClusterState) -> Result<&'a Node> {
    let answers = |node: &Node| step::facts_of(state, &node.name).is_some();
    if let Some(node) = named {
        let (name, peer) = (&node.name, cluster.peer(node));
        if answers(node) {
            return Ok(node);
        }
        let why = step::why_unknown(state, name);
        if args.to.is_some() {
            return Err(Error::new(Kind::Refused, format!("{name}: {why}"))
                .nothing_changed()
                .hint("only a node that can be reached can take over"));
        }
        if answers(peer) {
            let what = format!("--dead {0}: {0} answers, and {name} does not: {why}", peer.name);
            return Err(Error::input(what).nothing_changed().hint(format!("the node that must be dead is {name}")));
        }
    }
    let able: Vec<&Node> = cluster.with_role(Role::Master).filter(|node| answers(node)).collect();
    match able[..] {
        [one] => Ok(one),
        [] => Err(Error::new(Kind::Refused, "no master can be reached")
            .nothing_changed()
            .hint("bring one of them back; `mfsctl status` shows why they cannot be reached")),
        _ => one_of_equals(cluster, state).ok_or_else(|| {
            let serves = able.iter().any(|node| step::is_primary(cluster, state, &node.name));
            let way = match serves {
                true => "`mfsctl failover` does a planned switchover; to force one of them to take over, name it with --to NODE",
                false => {
                    "neither serves, and they are not in sync: `mfsctl split-brain show` compares their data; then name one with --to NODE"
                }
            };
            Error::new(Kind::Refused, "both masters can be reached").nothing_changed().hint(way)
        }),
    }
}

/// Where neither master is Primary and both hold the same data, either may serve: a healthy one, if there is one, else the preferred one.
fn one_of_equals<'a>(cluster: &'a Cluster, state: &ClusterState) -> Option<&'a Node> {
    let facts = |node: &Node| step::facts_of(state, &node.name);
    let rests = |node: &&Node| {
        let drbd = facts(node).and_then(|facts| facts.drbd.resource(cluster));
        drbd.is_some_and(|drbd| drbd.in_sync() && [&drbd.role, &drbd.peer_role].iter().all(|role| **role == DrbdRole::Secondary))
    };
    let masters = cluster.masters();
    let is_unfit = |node: &&Node| facts(node).is_some_and(|facts| facts.takeover.down.is_some() || facts.takeover.healthy == Some(false));
    if masters.iter().all(rests) { masters.into_iter().min_by_key(is_unfit) } else { None }
}

/// A peer that can be asked and still has the volume is asked to step down, never forced.
fn refuse_reachable(cluster: &Cluster, peer: &Node, seen: &ClusterSnapshot) -> Result<()> {
    if !step::is_primary(cluster, &seen.state, &peer.name) {
        return Ok(());
    }
    Err(Error::new(Kind::Refused, format!("{} can be reached and is Primary: it is not dead", peer.name))
        .nothing_changed()
        .hint("`mfsctl failover` does a planned switchover")
        .hint(format!(
            "if its mfsmaster hangs: on {}, run `mfs-ha demote`, then `mfs-ha decline`; or power it off; then run this again",
            peer.name
        )))
}

fn plan(cluster: &Cluster, node: &Node, judged: &Forced) -> Plan {
    let (actions, undo) = step::takeover::switchover::forced(cluster, judged.means, judged.older_data);
    let planned = |actions| vec![PlannedStep { name: "forced-takeover", outcome: Outcome::Do(actions) }];
    let stage = Stage {
        id: "force".to_owned(),
        title: format!("{} takes over alone", node.name),
        on: Selector::Masters,
        undo: vec!["forced-takeover".to_owned()],
        ..Stage::default()
    };
    let host = HostStage { id: stage.id.clone(), steps: planned(actions), undo: planned(undo) };
    let hosts = vec![HostPlan { node: node.name.clone(), unknown: None, stages: vec![host] }];
    Plan { playbook: "failover --force".to_owned(), stages: vec![stage], hosts, notes: Vec::new() }
}

fn show(operation: &Operation, args: &Args, node: &Node, peer: &Node, judged: &Forced, plan: &Plan) {
    if operation.context.json() {
        if args.change.dry_run {
            let plan = report::plan::json(plan, false, &operation.masker);
            report::json(&json!({ "to": node.name, "without": peer.name, "judgement": judged, "plan": plan }));
        }
        return;
    }
    let mut text = format!("{} takes over without {}\n", node.name, peer.name);
    judged.known.iter().for_each(|line| text.push_str(&format!("  known:      {line}\n")));
    judged.unknown.iter().for_each(|line| text.push_str(&format!("  not known:  {line}\n")));
    text.push_str(&format!("  may be lost: {}\n", judged.loss));
    text.push_str(&operation.text(plan, false));
    if args.change.dry_run { report::data(&text) } else { report::say(text.trim_end()) }
}

fn consent(operation: &mut Operation, args: &Args, node: &Node, peer: &Node, judged: &Forced) -> Result<()> {
    if judged.older_data && !args.accept_loss {
        return Err(Error::new(Kind::Refused, format!("{}'s data is not up to date", node.name))
            .nothing_changed()
            .hint(format!("what would be lost: {}", judged.loss))
            .hint("to accept this loss, add --accept-loss; if you can bring the other node back, nothing is lost"));
    }
    if judged.means == Means::Claim && !judged.older_data {
        return operation.confirm(args.change.yes, &format!("{} takes over from {}. Lost: {}", node.name, peer.name, judged.loss));
    }
    let what = format!("{} must be off and stay off: two masters at once destroy data. May be lost: {}", peer.name, judged.loss);
    operation.confirm_typed(&peer.name, args.dead.as_deref(), "--dead", &what)
}

fn act(operation: &mut Operation, way: Direction, plan: &Plan) -> Result<()> {
    let Direction { cluster, from: peer, to: node } = way;
    let results = operation.run(plan);
    let stopped = results.values().find_map(|r| r.stopped.clone());
    let mut undone = false;
    if stopped.is_some() {
        operation.monitor.note("not finished; undoing what can be undone");
        undone = well(&operation.undo(plan, &results));
    }
    // A peer without a connection could not be asked at the beginning: each look would wait for it as long as then.
    let slot = operation.fleet.slot(&peer.name);
    let is_away = slot.open().is_none();
    if is_away {
        slot.leave_alone("it could not be reached at the beginning, and is not tried again");
    }
    let begin = Instant::now();
    let (end, answers) = loop {
        let now = look(operation);
        let answers = serves(way, &now);
        let facts = step::facts_of(&now.state, &node.name);
        let primary = facts.map(|_| step::is_primary(cluster, &now.state, &node.name));
        let end = end(primary, facts.is_some_and(|f| f.takeover.holding), &answers, undone);
        // One that is Primary goes on by itself, whatever was seen to stop.
        if matches!(end, End::Done | End::RolledBack) || begin.elapsed() > SEEN_WITHIN {
            break (end, answers);
        }
        std::thread::sleep(Duration::from_secs(1));
    };
    let why = stopped.map(|s| format!("\n{}: {}", s.action.unwrap_or(s.stage), s.reason)).unwrap_or_default();
    let failed = report::gate::failed(&answers);
    let journal = format!("see `mfsctl logs {} --unit ha`; fix what it reports, then run the same command again", node.name);
    let error = |kind, message: String| Error::new(kind, operation.masker.mask(&message));
    let verdict = match end {
        End::Done => {
            let later = if is_away { format!("; when {} comes back, it becomes the standby by itself", peer.name) } else { String::new() };
            Ok(vec![format!("done: {} serves{later}", node.name)])
        }
        End::RolledBack => Err(error(Kind::RolledBack, format!("{} has not taken over and is not Primary{why}", node.name)).hint(journal)),
        End::Incomplete => Err(error(Kind::Incomplete, format!("{} does not serve{why}{failed}", node.name))
            .hint(journal)
            .hint(format!("{} may still take over by itself: until it serves, leave {} as it is", node.name, peer.name))),
        End::Unknown => Err(error(Kind::Unknown, format!("the result is not known: {} cannot be reached{why}", node.name)).hint(format!(
            "{} continues by itself; check with `mfsctl status`, or run the same command again: it continues from there",
            node.name
        ))),
    };
    let result = RunResult::from(end);
    finish_run(operation, &RunRecord::new(result, &results), |operation| {
        let document = json!({
            "run": operation.run_id, "result": result, "to": node.name, "without": peer.name, "seconds": operation.seconds(), "checks": answers,
        });
        Ok(RunReport { document: Some(document), text: Vec::new(), verdict })
    })
}

/// The end as it is seen now; `primary` is not known where the node cannot be asked. One where nothing could be undone, because the
/// connection was lost, takes over by itself when its pause ends. So does one that has the votes: no undoing gives them back.
fn end(primary: Option<bool>, votes: bool, answers: &[Answer], undone: bool) -> End {
    match primary {
        _ if answers.iter().all(|a| a.passed) => End::Done,
        None => End::Unknown,
        Some(false) if undone && !votes => End::RolledBack,
        Some(_) => End::Incomplete,
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::cli::Change;
    use crate::fact::HostFacts;

    #[test]
    fn only_a_wrong_name_is_wrong_input() {
        let cluster = crate::step::testing::cluster();
        let taker = |to: Option<&str>, dead: Option<&str>, answering: &[&str]| {
            let (to, dead) = (to.map(str::to_owned), dead.map(str::to_owned));
            let args = Args { to, accept: Vec::new(), change: Change::default(), force: true, dead, accept_loss: false };
            let facts = |name: &str| if answering.contains(&name) { Ok(HostFacts::default()) } else { Err("no route".to_owned()) };
            let state: ClusterState = ["node1", "node2"].map(|name| (name.to_owned(), facts(name))).into();
            let taken = taker(&cluster, &args, named(&cluster, &args)?, &state);
            taken.map(|node| node.name.clone())
        };
        let kind = |taken: Result<String>| taken.unwrap_err().kind;
        for (to, dead, answering) in [
            (None, None, &["node1"][..]),
            (None, Some("node2"), &["node1"]),
            (None, Some("node2"), &["node1", "node2"]),
            (Some("node1"), None, &["node1", "node2"]),
        ] {
            assert_eq!(taker(to, dead, answering).unwrap(), "node1", "{to:?} {dead:?}");
        }
        assert_eq!(kind(taker(None, Some("node2"), &["node2"])), Kind::Input);
        // A script that tries again until a master is back must not take this for a mistake of its own.
        assert_eq!(kind(taker(None, Some("node2"), &[])), Kind::Refused);
        assert_eq!(kind(taker(Some("node1"), None, &["node2"])), Kind::Refused);
        assert_eq!(kind(taker(None, None, &["node1", "node2"])), Kind::Refused);
    }

    #[test]
    fn the_end_is_what_is_seen_not_what_stopped() {
        let answers = |passed| vec![Answer { name: crate::health::gate::CheckName::TargetIsActive, passed, ..Answer::default() }];
        for (primary, votes, passed, undone, wanted) in [
            (Some(true), true, true, true, End::Done),
            (Some(true), true, false, true, End::Incomplete),
            (Some(false), false, false, true, End::RolledBack),
            (Some(false), true, false, true, End::Incomplete),
            (Some(false), false, false, false, End::Incomplete),
            (None, false, false, true, End::Unknown),
        ] {
            assert!(end(primary, votes, &answers(passed), undone) == wanted, "{primary:?} {votes} {passed} {undone}");
        }
    }
}
