//! `mfsctl stop`.

use serde_json::{Value, json};

use super::StopArgs;
use super::busy::busy;
use super::run::{self, Command, finish_service_command};
use super::selection::Selection;
use crate::context::Context;
use crate::engine::converge::Job;
use crate::engine::run::well;
use crate::error::{Error, Result};
use crate::health::gate::{Answer, CheckName};
use crate::health::ok_to_stop::{self, Judgement, StopRequest, Verdict};
use crate::inventory::model::{Cluster, Role};
use crate::playbook::plan::{HostPlan, Plan};
use crate::playbook::{self, Playbook};
use crate::report;
use crate::step::lifecycle::start_stop::Stopping;
use crate::step::{self, RunOptions};
use crate::workflow::change;
use crate::workflow::observe::{ClusterSnapshot, begin, look};
use crate::workflow::operation::{self, Operation};
use crate::workflow::switchover::Direction;

#[derive(Default)]
pub struct Blockers {
    gates: Vec<Answer>,
    judgement: Option<Judgement>,
    busy: Vec<String>,
    /// The node that serves, where it alone would be stopped.
    serves: Option<String>,
}

pub fn stages(role: Role) -> &'static [&'static str] {
    match role {
        Role::Master => &["standby", "master"],
        Role::Metalogger => &["metaloggers"],
        Role::Chunkserver => &["chunkservers"],
        Role::Client => &["clients"],
    }
}

pub fn options(seen: &ClusterSnapshot, lazy: bool, why: &str) -> RunOptions {
    let version = seen.report.master_report().map_or(0, |t| t.info.metadata_version);
    let stopping = Stopping { lazy, why: why.to_owned(), version, restarts: false };
    RunOptions { stopping: Some(stopping), operator: operation::operator(), ..RunOptions::default() }
}

/// Runs `stop`, or the first half of a restart.
pub fn stop(context: &Context, args: &StopArgs, asked: Command) -> Result<()> {
    let cluster = context.cluster()?;
    let what = Selection::parse(&cluster, &args.what)?;
    run::accepted(&what, args.accept.as_deref())?;
    let playbook = playbook::embedded("stop")?;
    let (mut operation, seen) = begin(context, &cluster, "stop", args.change.dry_run)?;
    let without = run::left_out(asked, &what, &cluster, &seen.state, args.skip_unreachable)?;
    if asked == Command::Restart {
        run::same_release(&operation, &what, &seen)?;
    }
    let options = options(&seen, args.lazy, &args.reason);
    let job = Job::new("stop", &cluster, what.scope(stages, &without), options, seen.state.clone())?;
    let blockers = blockers(&mut operation, &playbook, &what, &seen, &job.plan, args.lazy);
    if args.change.dry_run {
        let Blockers { gates, judgement, busy, .. } = &blockers;
        let safe = judgement.as_ref().is_none_or(|j| j.verdict == Verdict::Safe);
        let document = |plan: Value| json!({ "gates": gates, "safe": safe, "ok_to_stop": judgement, "busy": busy, "plan": plan });
        change::preview(&operation, gates, &job.plan, false, document);
    }
    refuse(context, asked, args.accept.as_deref(), &what, &blockers)?;
    if args.change.dry_run {
        return Ok(());
    }
    let served = stops_master(&cluster, &seen, &job.plan);
    let question = format!("stop {}: {} actions", what.name, job.plan.len());
    let results = change::confirm_and_apply(&mut operation, job, false, args.change.yes, &question)?;
    let mut checks = Vec::new();
    if let Some(way) = served.filter(|_| well(&results)) {
        checks = way.verify(&playbook.verify, &seen, &look(&mut operation));
    }
    finish_service_command(&mut operation, ("stop", &what.name), &results, &checks, None)
}

/// From the node whose mfsmaster a plan ends to the other one.
fn stops_master<'a>(cluster: &'a Cluster, seen: &ClusterSnapshot, plan: &Plan) -> Option<Direction<'a>> {
    let way = Direction::away(cluster, &seen.state);
    let acts = |host: &HostPlan| host.stages.iter().any(|s| s.id == "master" && host.actions().next().is_some());
    let stops = step::is_primary(cluster, &seen.state, &way.from.name) && plan.host(&way.from.name).is_some_and(acts);
    stops.then_some(way)
}

/// Asks everything that may speak against it; nothing when nothing is to be done.
pub fn blockers(
    operation: &mut Operation,
    playbook: &Playbook,
    what: &Selection,
    seen: &ClusterSnapshot,
    plan: &Plan,
    lazy: bool,
) -> Blockers {
    let cluster = operation.cluster;
    let mut blockers = Blockers::default();
    if plan.is_empty() {
        return blockers;
    }
    let served = stops_master(cluster, seen, plan);
    if let Some(way) = served {
        blockers.gates = way.ask(&playbook.gates, seen);
    }
    if !what.whole {
        let alone = cluster.with_role(Role::Master).any(|n| !what.nodes.contains(&n.name));
        blockers.serves = served.filter(|_| alone).map(|way| way.from.name.clone());
        let judgement = ok_to_stop::judge(cluster, &seen.report, &StopRequest::services(&what.nodes, what.roles.iter().copied()));
        // Who uses a mount is asked on the client itself.
        blockers.judgement = Some(judgement.without(CheckName::Clients));
    }
    if what.roles.contains(&Role::Client) && !lazy {
        blockers.busy = busy(operation, &what.nodes, &seen.state);
    }
    blockers
}

/// Refuses, with all that speaks against it.
pub fn refuse(context: &Context, asked: Command, accept: Option<&str>, what: &Selection, blockers: &Blockers) -> Result<()> {
    if let Some(active) = &blockers.serves {
        let error = Error::refused(format!("{active} serves, and the other master would take over"));
        return Err(error.hint(format!("first move the service with `mfsctl failover`; then stop {active}")));
    }
    if !blockers.busy.is_empty() {
        let message = format!("mounts are in use\n{}", blockers.busy.join("\n"));
        return Err(Error::refused(message).hint(match asked {
            Command::Restart => {
                "end these programs, or detach the mounts under them: `mfsctl client umount NODE --lazy`; then run this again"
            }
            _ => "end these programs, or detach the mounts under them with --lazy",
        }));
    }
    let closed = blockers.gates.iter().filter(|g| !g.passed);
    let against: Vec<&Answer> = closed.chain(blockers.judgement.iter().flat_map(Judgement::against)).collect();
    if against.is_empty() {
        return Ok(());
    }
    let lines: String = against.iter().map(|answer| format!("\n{answer}")).collect();
    if accept.is_some() {
        report::say(&format!("continuing although it is not safe:{lines}"));
        return Ok(());
    }
    if let Some(judgement) = blockers.judgement.as_ref().filter(|_| !context.json()) {
        report::say(report::ok_to_stop::render(judgement, context.color).trim_end());
    }
    let error = against.iter().fold(Error::refused(lines), |error, a| error.hint(format!("{}: {}", a.name, a.fix)));
    Err(error.hint(format!("to do it anyway: --unsafe {}", what.name)))
}
