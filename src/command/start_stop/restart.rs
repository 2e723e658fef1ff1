//! `mfsctl restart`: one service after the other, each waited for.

use std::collections::{BTreeMap, BTreeSet};
use std::thread;
use std::time::Duration;

use super::run::{self, Command, finish_service_command};
use super::selection::Selection;
use super::{RestartArgs, StartArgs, StopArgs, start, stop};
use crate::cli::Change;
use crate::context::Context;
use crate::engine::act;
use crate::engine::converge::Job;
use crate::engine::run::HostResult;
use crate::error::{Error, Kind, Result};
use crate::health::ClusterReport;
use crate::health::gate::{Answer, CheckName};
use crate::health::ok_to_stop::{self, Judgement, StopRequest, Verdict};
use crate::inventory::daemon::Daemon;
use crate::inventory::layout::takeover::HA_SCRIPT;
use crate::inventory::model::{Cluster, Role};
use crate::playbook;
use crate::playbook::plan;
use crate::protocol::Maintenance;
use crate::report;
use crate::step::takeover::RESTARTED_WITHIN;
use crate::step::{self, Action, RunOptions};
use crate::workflow::observe::{ClusterSnapshot, begin, look};
use crate::workflow::operation::Operation;
use crate::workflow::switchover::verdict::Stall;

/// Longest time in which no more chunks get their copies again after a chunkserver came back.
const HEALTHY_WITHIN: Duration = Duration::from_secs(900);
/// What the restart of mfsmaster means to others.
const WAIT: &str = "clients wait until it has loaded its metadata, with very many files most of an hour";
/// The order: nothing is restarted while what it needs may still be restarted under it.
const ORDER: [Role; 4] = [Role::Master, Role::Metalogger, Role::Chunkserver, Role::Client];

pub fn restart(context: &Context, args: &RestartArgs) -> Result<()> {
    if args.what.is_empty() {
        return whole(context, args);
    }
    let cluster = context.cluster()?;
    let what = Selection::parse(&cluster, &args.what)?;
    run::accepted(&what, args.accept.as_deref())?;
    let (mut operation, seen) = begin(context, &cluster, "restart", args.change.dry_run)?;
    run::left_out(Command::Restart, &what, &cluster, &seen.state, false)?;
    run::same_release(&operation, &what, &seen)?;
    let services = stopped_first(services(&cluster, &what, &seen), &seen.report);
    if !context.json() {
        let note = |node: &str, role| match role {
            Role::Master => format!(" ({WAIT})"),
            _ if is_down(&seen.report, node, role) => " (does not run)".to_owned(),
            _ => String::new(),
        };
        let lines: String = services.iter().map(|(node, role)| format!("\n{node}: {}{}", role.word(), note(node, *role))).collect();
        report::say(&format!("one after the other:{lines}"));
    }
    judge(&mut operation, args, &what, &services, &seen)?;
    if args.change.dry_run {
        return Ok(());
    }
    operation.confirm(args.change.yes, &format!("restart {}: {} services, one after the other", what.name, services.len()))?;
    operation.begin()?;
    let (mut results, mut checks) = (BTreeMap::<String, HostResult>::new(), Vec::new());
    let (mut before, mut finished) = (BTreeMap::new(), 0);
    for (node, role) in &services {
        let one = one(&mut operation, args, node, *role, &mut before);
        let (done, seen) = one.unwrap_or_else(|error| (failed(error.message()), Vec::new()));
        let good = done.stopped.is_none() && seen.iter().all(|c| c.passed);
        let sum = results.entry(node.clone()).or_default();
        sum.done.extend(done.done);
        sum.stopped = done.stopped;
        checks = seen;
        finished += usize::from(good);
        // The others stay as they are: one that does not come back is enough.
        if !good || operation.interrupt.requested() {
            break;
        }
    }
    let rest = (services.len() > 1).then(|| rest(&cluster, &what, &services, finished));
    finish_service_command(&mut operation, ("restart", &what.name), &results, &checks, rest)
}

/// How to restart only what is left of one that halted: the next one knows nothing of it. A node's name stands for all that runs there.
fn rest(cluster: &Cluster, what: &Selection, services: &[(String, Role)], finished: usize) -> String {
    let (done, left) = services.split_at(finished);
    let mut names: Vec<&str> = Vec::new();
    for (node, _) in left {
        if !names.contains(&node.as_str()) {
            names.push(node);
        }
    }
    let more = |name: &&str| {
        done.iter().any(|(node, _)| node == name) || cluster.node(name).is_some_and(|node| !node.roles.is_subset(&what.roles))
    };
    if names.is_empty() {
        return "all were restarted".to_owned();
    }
    if names.iter().any(more) {
        return format!("not restarted yet: {}; the same command would restart all of them again", names.join(", "));
    }
    format!("to restart only the rest: `mfsctl restart {}`; the same command would restart all of them again", names.join(" "))
}

fn whole(context: &Context, args: &RestartArgs) -> Result<()> {
    let down = StopArgs {
        what: Vec::new(),
        change: args.change,
        lazy: false,
        reason: "restart of the whole cluster".to_owned(),
        accept: args.accept.clone(),
        skip_unreachable: false,
    };
    stop::stop(context, &down, Command::Restart)?;
    if args.change.dry_run {
        report::say("then: mfsctl start");
        return Ok(());
    }
    let change = Change { dry_run: false, yes: true };
    start::start(context, &StartArgs { what: Vec::new(), change, skip_unreachable: false, accept: Vec::new() })
}

/// What is restarted, in this order: nodes with their roles. A standby runs no mfsmaster.
fn services(cluster: &Cluster, what: &Selection, seen: &ClusterSnapshot) -> Vec<(String, Role)> {
    let runs = |name: &str, role: Role| role != Role::Master || step::is_primary(cluster, &seen.state, name);
    let of = |role: Role| {
        let mine = cluster.with_role(role).filter(move |n| what.nodes.contains(&n.name) && runs(&n.name, role));
        mine.map(move |n| (n.name.clone(), role))
    };
    ORDER.into_iter().filter(|role| what.roles.contains(role)).flat_map(of).collect()
}

/// Whether a restart that was cut off left it stopped, as its mark there tells, and nobody is at work there since. What people stopped
/// themselves has no mark: the others are not restarted while it is away.
fn was_left_stopped(report: &ClusterReport, node: &str, role: Role) -> bool {
    let Some(view) = report.with_role(role).find(|view| view.name == node) else { return false };
    let (daemon, at_work) = match role {
        Role::Chunkserver => (Daemon::Chunkserver, report.chunkserver(view).is_none_or(|server| server.maintenance == Maintenance::On)),
        Role::Metalogger => (Daemon::Metalogger, false),
        Role::Master | Role::Client => return false,
    };
    let marked = view.local.as_ref().is_some_and(|local| local.pending.contains(&daemon.restart_mark()));
    marked && !at_work && is_down(report, node, role)
}

/// Of each role first those that were left stopped: none of the others may stop until they are back.
fn stopped_first(mut services: Vec<(String, Role)>, report: &ClusterReport) -> Vec<(String, Role)> {
    services.sort_by_key(|(node, role)| (ORDER.iter().position(|other| other == role), !was_left_stopped(report, node, *role)));
    services
}

/// What must be safe to stop before anything begins. Where one was left stopped, the others of its role are judged when it is back.
fn judged<'a>(services: &'a [(String, Role)], report: &ClusterReport) -> Vec<&'a (String, Role)> {
    let stopped: BTreeSet<Role> =
        services.iter().filter(|(node, role)| was_left_stopped(report, node, *role)).map(|(_, role)| *role).collect();
    services.iter().filter(|(_, role)| *role != Role::Master && !stopped.contains(role)).collect()
}

/// Each of them alone must be safe to stop, as things are now.
fn judge(
    operation: &mut Operation,
    args: &RestartArgs,
    what: &Selection,
    services: &[(String, Role)],
    seen: &ClusterSnapshot,
) -> Result<()> {
    let playbook = playbook::embedded("stop")?;
    for (node, role) in judged(services, &seen.report) {
        let one = Selection { name: what.name.clone(), ..Selection::one(node, *role) };
        let (scope, options) = (one.scope(stop::stages, &BTreeSet::new()), stop::options(seen, false, "restart"));
        let plan = plan::plan(&playbook, operation.cluster, &seen.state, &scope, &options)?;
        let blockers = stop::blockers(operation, &playbook, &one, seen, &plan, false);
        stop::refuse(operation.context, Command::Restart, args.accept.as_deref(), &one, &blockers)?;
    }
    Ok(())
}

/// Restarts one service and waits for it.
fn one(operation: &mut Operation, args: &RestartArgs, node: &str, role: Role, before: &mut Before) -> Result<(HostResult, Vec<Answer>)> {
    if role == Role::Master {
        return Ok((master(operation, node), Vec::new()));
    }
    let what = Selection::one(node, role);
    let seen = ready(operation, args, node, role, before)?;
    let none = BTreeSet::new();
    let mut options = stop::options(&seen, false, "restart");
    if let Some(stopping) = &mut options.stopping {
        stopping.restarts = true;
    }
    let job = Job::new("stop", operation.cluster, what.scope(stop::stages, &none), options, seen.state)?;
    let mut result = operation.converge(job)?.remove(node).unwrap_or_default();
    // What could not be stopped is still to be up at the end, and what was stopped is started although the operator wants to stop.
    let asked = std::mem::take(&mut operation.interrupt);
    let now = look(operation);
    let job = Job::new("start", operation.cluster, what.scope(start::stages, &none), RunOptions::default(), now.state);
    let started = job.and_then(|job| operation.converge(job));
    operation.interrupt = asked;
    let started = started?.remove(node).unwrap_or_default();
    result.done.extend(started.done);
    result.stopped = result.stopped.or(started.stopped);
    let checks = if result.stopped.is_none() { start::until_up(operation, &what)? } else { Vec::new() };
    Ok((result, checks))
}

/// What spoke against the first restart of each role, of what may pass.
type Before = BTreeMap<Role, BTreeSet<(CheckName, String)>>;

/// What speaks against it and passes when what was restarted before is back. How many chunks are under goal is left out: where a goal is
/// higher than the number of chunkservers, each write changes that, and two copies of each are there.
fn passing(judgement: &Judgement) -> BTreeSet<(CheckName, String)> {
    let passing = [CheckName::Chunks, CheckName::OtherChunkservers, CheckName::MetaloggersLeft];
    judgement
        .against()
        .filter(|r| passing.contains(&r.name))
        .map(|r| (r.name, r.stable_measurement.as_ref().unwrap_or(&r.measured).clone()))
        .collect()
}

/// What is accepted with the first of a role. The chunks that lack copies while it does not run are not: its start brings them back.
fn known(judgement: &Judgement, down: bool) -> BTreeSet<(CheckName, String)> {
    passing(judgement).into_iter().filter(|reason| !(down && reason.0 == CheckName::Chunks)).collect()
}

/// Whether waiting may help. Copies on disks marked for removal are needed again until one that has missed changes has got them.
fn may_pass(judgement: &Judgement) -> bool {
    !passing(judgement).is_empty() || judgement.against().any(|r| r.name == CheckName::Removal)
}

/// What was so before the first was restarted is accepted with it, and may never pass: another chunkserver is dead.
fn may_go(judgement: &Judgement, accepted: bool, before: &BTreeSet<(CheckName, String)>) -> bool {
    judgement.verdict == Verdict::Safe || (accepted && passing(judgement).is_subset(before))
}

/// Whether it does not run, as a run that was cut off leaves it. It lacks only its start, and chunks lack copies until then.
fn is_down(report: &ClusterReport, node: &str, role: Role) -> bool {
    report.node(node).is_some_and(|node| match role {
        Role::Chunkserver => node.chunkserver_running == Some(false),
        Role::Metalogger => node.metalogger_running == Some(false),
        Role::Master | Role::Client => false,
    })
}

/// Waits until this one may stop: what was restarted before it may still be on its way back.
fn ready(operation: &mut Operation, args: &RestartArgs, node: &str, role: Role, before: &mut Before) -> Result<ClusterSnapshot> {
    let (mut stall, nodes) = (Stall::default(), BTreeSet::from([node.to_owned()]));
    loop {
        let seen = look(operation);
        let judgement =
            ok_to_stop::judge(operation.cluster, &seen.report, &StopRequest::services(&nodes, [role])).without(CheckName::Clients);
        let down = is_down(&seen.report, node, role);
        let known = before.entry(role).or_insert_with(|| known(&judgement, down));
        if down || may_go(&judgement, args.accept.is_some(), known) {
            return Ok(seen);
        }
        let lines: Vec<String> = judgement.against().map(ToString::to_string).collect();
        if !may_pass(&judgement) || is_stuck(&mut stall, &seen.report) || operation.interrupt.requested() {
            let message = format!("{node} cannot be stopped safely now; it and the rest were not restarted\n{}", lines.join("\n"));
            return Err(Error::new(Kind::Incomplete, message));
        }
        operation.monitor.waits(&format!("{node} can be stopped safely"), &lines.join("; "));
        thread::sleep(Duration::from_secs(2));
    }
}

/// Whether waiting is of no use any more. What was written while a chunkserver was away may take hours to copy.
fn is_stuck(stall: &mut Stall, report: &ClusterReport) -> bool {
    stall.lasts(report.master_report().map(|told| told.chunks.all.lacking())) > HEALTHY_WITHIN
}

fn master(operation: &mut Operation, node: &str) -> HostResult {
    operation.monitor.note(&format!("{node}: mfsmaster restarts; {WAIT}"));
    let action = Action::run("restart mfsmaster in place, without a takeover", [HA_SCRIPT, "restart-master"]).within(RESTARTED_WITHIN);
    let interrupt = &operation.interrupt;
    let result = operation.fleet.one(node, |slot| {
        let Some(transport) = slot.open() else { return failed(format!("{node}: the connection is lost")) };
        match act::act(&action, transport, interrupt, &|_| {}) {
            Ok(_) => HostResult::done(vec![("master".to_owned(), action.title.clone())]),
            Err(error) => failed(format!("{}: {error}", action.title)),
        }
    });
    result.unwrap_or_else(|| failed(format!("{node}: no such node")))
}

fn failed(reason: String) -> HostResult {
    HostResult::failed("restart", reason)
}

#[cfg(test)]
mod tests {
    use std::time::Instant;

    use super::*;
    use crate::health::ok_to_stop::Impact;
    use crate::health::testing::healthy;

    #[test]
    fn what_an_earlier_run_left_stopped_need_not_be_safe_to_stop() {
        let mut report = healthy();
        assert!(!is_down(&report, "node3", Role::Chunkserver) && !is_down(&report, "node2", Role::Metalogger));
        report.node_mut("node3").chunkserver_running = Some(false);
        report.node_mut("node2").metalogger_running = Some(false);
        assert!(is_down(&report, "node3", Role::Chunkserver) && is_down(&report, "node2", Role::Metalogger));
        assert!(!is_down(&report, "node4", Role::Chunkserver), "another one runs");
        report.node_mut("node3").chunkserver_running = None;
        assert!(!is_down(&report, "node3", Role::Chunkserver), "it is not known");
    }

    /// Killed while the second of three was stopped.
    #[test]
    fn what_an_earlier_run_left_stopped_comes_first_and_does_not_keep_the_others_from_it() {
        let mut report = healthy();
        let all = ["node3", "node4", "node5"].map(|node| (node.to_owned(), Role::Chunkserver)).to_vec();
        let order =
            |report: &ClusterReport| -> Vec<String> { stopped_first(all.clone(), report).into_iter().map(|(node, _)| node).collect() };
        assert_eq!((order(&report), judged(&all, &report).len()), (vec!["node3".to_owned(), "node4".to_owned(), "node5".to_owned()], 3));
        report.node_mut("node4").chunkserver_running = Some(false);
        report.master_report_mut().chunkservers[1].connected = false;
        report.master_report_mut().chunkservers[1].maintenance = Maintenance::Temporary(None);
        assert_eq!((order(&report)[0].as_str(), judged(&all, &report).len()), ("node3", 3), "`mfsctl stop` leaves no mark");
        report.node_mut("node4").local.as_mut().unwrap().pending.insert("moosefs-chunkserver:restart".to_owned());
        assert_eq!((order(&report), judged(&all, &report).len()), (vec!["node4".to_owned(), "node3".to_owned(), "node5".to_owned()], 0));
        report.master_report_mut().chunkservers[1].maintenance = Maintenance::On;
        assert_eq!((order(&report)[0].as_str(), judged(&all, &report).len()), ("node3", 3), "somebody works there");
    }

    #[test]
    fn what_is_left_of_a_restart_is_named() {
        let cluster = crate::step::testing::cluster();
        let hint = |words: &[&str], nodes: &[&str], role: Role, finished: usize| {
            let what = Selection::parse(&cluster, &words.iter().map(|w| (*w).to_owned()).collect::<Vec<_>>()).unwrap();
            rest(&cluster, &what, &nodes.iter().map(|node| ((*node).to_owned(), role)).collect::<Vec<_>>(), finished)
        };
        let servers = ["node3", "node4", "node5"];
        assert!(hint(&["chunkservers"], &servers, Role::Chunkserver, 1).contains("`mfsctl restart node4 node5`"));
        assert_eq!(hint(&["chunkservers"], &servers, Role::Chunkserver, 3), "all were restarted");
        // By its name, mfsmaster there would be restarted too.
        let loggers = hint(&["metaloggers"], &["node1", "node2"], Role::Metalogger, 1);
        assert!(loggers.starts_with("not restarted yet: node2;") && !loggers.contains('`'), "{loggers}");
        // Of each node two services, the first of which have restarted.
        let services = [("node1", Role::Metalogger), ("node2", Role::Metalogger), ("node1", Role::Client), ("node2", Role::Client)];
        let services = services.map(|(node, role)| (node.to_owned(), role));
        let what = Selection::parse(&cluster, &["node1".to_owned(), "node2".to_owned()]).unwrap();
        assert!(rest(&cluster, &what, &services, 2).starts_with("not restarted yet: node1, node2;"));
        assert!(rest(&cluster, &what, &services, 0).contains("`mfsctl restart node1 node2`"));
    }

    #[test]
    fn a_cluster_that_heals_has_time() {
        let mut report = healthy();
        let mut stall = Stall { since: Instant::now().checked_sub(HEALTHY_WITHIN * 2).unwrap(), missing: 900 };
        let mut stuck = |undergoal: u64| {
            report.master_report_mut().chunks.all.undergoal = undergoal;
            is_stuck(&mut stall, &report)
        };
        assert_eq!([900, 400, 900].map(&mut stuck), [true, false, false]);
    }

    #[test]
    fn what_was_accepted_is_not_waited_for_but_the_one_just_restarted_is() {
        let against = |name, measured: &str| {
            let reason = Answer { name, measured: measured.to_owned(), ..Answer::default() };
            Judgement { nodes: Vec::new(), verdict: Verdict::Unsafe, reasons: vec![reason], suffers: Impact::default() }
        };
        let (dead, more) =
            (against(CheckName::OtherChunkservers, "not connected: d"), against(CheckName::OtherChunkservers, "not connected: a, d"));
        let before = passing(&dead);
        assert!(may_go(&dead, true, &before) && !may_go(&more, true, &before) && !may_go(&dead, false, &before));
        let chunks = |endangered: u32, under_goal: u32| {
            let at_risk = format!("0 missing, {endangered} endangered");
            let mut judgement = against(CheckName::Chunks, &format!("{at_risk}, {under_goal} under goal"));
            judgement.reasons[0].stable_measurement = Some(at_risk);
            judgement
        };
        let lacking = chunks(0, 9);
        assert!(may_go(&lacking, true, &known(&lacking, false)) && !may_go(&lacking, true, &known(&lacking, true)), "its start heals them");
        let goes_on = |judgement| may_go(&judgement, true, &known(&lacking, false));
        assert!(goes_on(chunks(0, 12)), "clients go on writing");
        assert!(!goes_on(chunks(1, 9)) && !goes_on(against(CheckName::Chunks, "the master is still counting chunks")));
        let single = against(CheckName::ChunksLost, "1 to 3 chunks");
        assert!(may_go(&single, true, &before) && !may_go(&single, false, &before));
        assert!(may_pass(&dead) && may_pass(&against(CheckName::Removal, "being emptied: c (9 chunks)")) && !may_pass(&single));
    }
}
