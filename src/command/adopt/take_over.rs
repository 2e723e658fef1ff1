//! The takeover of a cluster that was built by hand: the masters are prepared while it serves, the service moves once, the rest follows.

use std::thread;
use std::time::{Duration, Instant};

use serde_json::json;

use super::{Args, back, options, rest};
use crate::context::Context;
use crate::engine::converge::Job;
use crate::engine::run::{self, Results};
use crate::error::{Error, Kind, Result};
use crate::fact::journal::RunResult;
use crate::health::adoption::{self, Left};
use crate::health::gate::{CheckName, Gate};
use crate::health::handmade;
use crate::inventory::layout::takeover::HA_SCRIPT;
use crate::inventory::model::Node;
use crate::playbook::plan::{Plan, Scope};
use crate::playbook::{self, Playbook};
use crate::remote::Request;
use crate::report;
use crate::step::moosefs::master;
use crate::step::{ClusterState, Refusal};
use crate::survey;
use crate::workflow::change;
use crate::workflow::observe::{ClusterSnapshot, look};
use crate::workflow::operation::{Operation, RunRecord};
use crate::workflow::outcome::{RunReport, finish_run, hosts_json, hosts_table, unfinished};
use crate::workflow::switchover::receipt::forecast;
use crate::workflow::switchover::verdict::End;
use crate::workflow::switchover::{self, Direction, Moved};
use crate::workflow::vip_probe::refuse_vip_conflict;

/// Stages before the move.
const PREPARE: [&str; 7] = ["kept", "witnesses", "standby", "serving", "joins", "copies", "retry"];
/// The move.
const MOVE: [&str; 5] = ["elect", "elected", "release", "take-over", "settle"];
/// Longest time the prepared standby gets until it may take over: metaloggers that download everything are waited for too.
const READY_WITHIN: Duration = Duration::from_secs(300);

pub fn run(context: &Context, args: &Args) -> Result<()> {
    let accepted = change::acceptable(&args.accept, &[CheckName::VirtualIp])?;
    let cluster = context.cluster()?;
    let mut operation = Operation::new(context, &cluster)?;
    let state = operation.observe_first("adopt", args.dry_run, &cluster.all_names())?;
    let left = adoption::left(&cluster, &state).map_err(|refusal| refused(&[refusal]))?;
    if args.undo {
        return back::undo(&mut operation, args, left, &state);
    }
    let (mut results, mut receipt) = (Results::new(), None);
    match left {
        Left::Nothing => {
            report::say("nothing to do: no takeover was built by hand; `mfsctl provision` keeps the cluster as the inventory says");
            return Ok(());
        }
        Left::Rest => {
            report::say(
                "the service has moved already; what is left: old scripts, mounts, chunkservers one by one, then `mfsctl provision`",
            );
            if args.dry_run {
                return Ok(());
            }
            operation.confirm(args.yes, "finish the adoption; the master stays where it is")?;
            operation.begin()?;
        }
        Left::All(from, to) => {
            let way = Direction { cluster: &cluster, from, to };
            let Some(moved) = take_over(&mut operation, args, &accepted, way, state, &mut results)? else { return Ok(()) };
            receipt = moved.receipt;
        }
    }
    let stopped = rest::finish(&mut operation, &mut results)?;
    let record = RunRecord { receipt: receipt.as_ref(), ..RunRecord::new(operation.run_result(stopped.is_empty()), &results) };
    finish_run(&mut operation, &record, |operation| Ok(adoption_report(operation, &record, &stopped)))
}

fn refused(reasons: &[Refusal]) -> Error {
    let found: Vec<&str> = reasons.iter().map(|r| r.found.as_str()).collect();
    let error = Error::refused(format!("\n{}", found.join("\n")));
    reasons.iter().fold(error, |error, r| error.hint(r.fix.clone()))
}

/// Prepares both masters and moves the service; `None` for a dry run.
fn take_over(
    operation: &mut Operation,
    args: &Args,
    accepted: &[CheckName],
    way: Direction,
    state: ClusterState,
    results: &mut Results,
) -> Result<Option<Moved>> {
    let mut against = adoption::against(way.cluster, &state, way.from);
    against.extend(beside(operation, way)?);
    if !against.is_empty() {
        return Err(refused(&against));
    }
    let moves_metadata = master::in_mount_point(way.cluster, &state).is_some();
    let job = Job::new("adopt", way.cluster, Scope::only(&PREPARE), options(), state)?;
    let forecast = forecast(&operation.receipts(), None);
    show(operation, args, way, &job.plan, &forecast);
    change::refuse_refused(operation, &[&job.plan])?;
    refuse_vip_conflict(operation, &job.state, "adopt", accepted)?;
    if args.dry_run {
        return Ok(None);
    }
    operation.confirm(args.yes, &format!("{} takes over from {}: {forecast}", way.to.name, way.from.name))?;
    operation.begin()?;
    prepare(operation, job, way, results)?;
    let moved = move_service(operation, way, moves_metadata, results)?;
    run::add(results, moved.results.clone());
    if let Err(error) = moved.judged(way) {
        operation.record_end(&RunRecord { receipt: moved.receipt.as_ref(), ..RunRecord::new(moved.end.into(), results) });
        return Err(match moved.end {
            End::RolledBack => error.hint("`mfsctl adopt --undo` puts the old takeover back"),
            _ => error.hint("then `mfsctl adopt` does the rest"),
        });
    }
    Ok(Some(moved))
}

/// What the first `mfsctl adopt` lists of both masters' files, as they are now.
fn beside(operation: &mut Operation, way: Direction) -> Result<Vec<Refusal>> {
    let mut wrong = Vec::new();
    for node in way.cluster.masters() {
        let machine = operation.fleet.on(&node.name, |transport| survey::handmade::look(node, transport)).map_err(Error::failed)?;
        let here = handmade::beside(&machine, &way.cluster.drbd.device, &way.cluster.mount_point);
        wrong.extend(here.into_iter().map(|why| Refusal { found: format!("{}: {}", node.name, why.found), ..why }));
    }
    Ok(wrong)
}

fn show(operation: &Operation, args: &Args, way: Direction, plan: &Plan, forecast: &str) {
    if operation.context.json() {
        if args.dry_run {
            let plan = report::plan::json(plan, args.diff, &operation.masker);
            let all = json!({ "from": way.from.name, "to": way.to.name, "forecast": forecast, "plan": plan });
            report::json(&all);
        }
        return;
    }
    let text = format!(
        "1. Prepare both masters; clients notice nothing, and everything can be undone. Nobody takes over by itself for about a minute:\n\n\
         {}\n2. Move the master from {} to {}: THE ONLY GAP; {forecast}\n\
         3. Then the rest, as `mfsctl provision` does it: {} as standby, chunkservers one by one, mounts without unmounting",
        operation.text(plan, args.diff),
        way.from.name,
        way.to.name,
        way.from.name,
    );
    if args.dry_run { report::data(&text) } else { report::say(&text) }
}

/// Prepares both masters; what cannot be finished is undone.
fn prepare(operation: &mut Operation, job: Job, way: Direction, results: &mut Results) -> Result<()> {
    let first = job.plan.clone();
    let done = operation.converge(job)?;
    let stopped = run::stopped(&done);
    run::add(results, done);
    if stopped.is_empty() && !operation.interrupt.requested() {
        return Ok(());
    }
    operation.monitor.note("not finished; undoing it");
    let undone = back::put_back(operation, &first, way.from, way.to);
    let still = run::stopped(&undone);
    run::add(results, undone);
    operation.end_as(if still.is_empty() { RunResult::RolledBack } else { RunResult::Incomplete }, results);
    let why = if stopped.is_empty() { "stopped by the operator".to_owned() } else { operation.masker.mask(&stopped.join("\n")) };
    if !still.is_empty() {
        let message = format!("{why}\nnot everything could be undone:\n{}", operation.masker.mask(&still.join("\n")));
        return Err(Error::new(Kind::Incomplete, message).hint("`mfsctl adopt --undo` tries it again"));
    }
    Err(Error::new(Kind::RolledBack, format!("{why}\nthe old takeover is back, and clients noticed nothing"))
        .hint("fix what is shown above, then run the same command again"))
}

/// The one planned move, as soon as every pre-check passes.
fn move_service(operation: &mut Operation, way: Direction, moves_metadata: bool, results: &Results) -> Result<Moved> {
    let mut part = playbook::embedded("adopt")?;
    part.stages.retain(|stage| MOVE.contains(&stage.id.as_str()));
    // Where the metadata are moved, the old master keeps its old configuration until then.
    if moves_metadata {
        part.gates.retain(|gate| *gate != Gate::SameConfiguration);
    }
    let seen = ready(operation, &part, way, results)?;
    switchover::perform_switchover(operation, &part, way, &seen)
}

/// Waits until the standby may take over.
fn ready(operation: &mut Operation, playbook: &Playbook, way: Direction, results: &Results) -> Result<ClusterSnapshot> {
    let end = Instant::now() + READY_WITHIN;
    let mut said = String::new();
    loop {
        let seen = look(operation);
        let gates = way.ask(&playbook.gates, &seen);
        let closed = gates.iter().find(|g| !g.passed).map(|g| (format!("{}: {}", g.name, g.measured), g.fix.clone()));
        let Some((why, fix)) = closed.or_else(|| unproven(operation, way.to)) else { return Ok(seen) };
        if operation.interrupt.requested() || Instant::now() > end {
            let kind = if operation.interrupt.requested() { Kind::Interrupted } else { Kind::Incomplete };
            operation.end_as(kind.into(), results);
            return Err(Error::new(kind, format!("{} is prepared and serves; {} cannot take over yet: {why}", way.from.name, way.to.name))
                .hint(fix)
                .hint("then run the same command again; `mfsctl adopt --undo` puts the old takeover back"));
        }
        if why != said {
            operation.monitor.note(&format!("waiting for {}: {why}", way.to.name));
            said = why;
        }
        thread::sleep(Duration::from_secs(1));
    }
}

/// What the standby itself finds lacking; it looks now, not within the next minute.
fn unproven(operation: &mut Operation, standby: &Node) -> Option<(String, String)> {
    let prove = Request::new([HA_SCRIPT, "prove"]).within(Duration::from_secs(60));
    let why = match operation.fleet.run(&standby.name, &prove) {
        Some(Ok(output)) if output.success() => return None,
        Some(Ok(output)) => output.text().trim().to_owned(),
        Some(Err(error)) => error.to_string(),
        None => "the connection is lost".to_owned(),
    };
    Some((why, "correct that on the standby first".to_owned()))
}

/// Builds the report of an adoption whose master has moved. `stopped` says where the remaining work has stopped.
fn adoption_report(operation: &Operation, record: &RunRecord, stopped: &[String]) -> RunReport {
    let (RunRecord { result, hosts, receipt, .. }, seconds) = (*record, operation.seconds());
    let document = json!({
        "run": operation.run_id, "result": result, "seconds": seconds, "receipt": receipt, "hosts": hosts_json(operation, hosts),
    });
    let timings = receipt.map(|receipt| report::switchover::receipt(receipt, operation.context.color));
    let verdict = if result == RunResult::Done {
        Ok(vec![format!("done in {seconds} s: mfsctl runs this cluster now; `mfsctl status` shows it")])
    } else {
        let why = format!("the master is taken over; the rest is left\n{}", stopped.join("\n"));
        Err(unfinished(operation, why.trim_end()))
    };
    RunReport { document: Some(document), text: timings.into_iter().chain([hosts_table(operation, hosts)]).collect(), verdict }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::remote::fake::{FakeConnector, Reply};

    #[test]
    fn a_master_that_cannot_be_examined_does_not_count_as_free_of_obstacles() {
        let fake = FakeConnector::new();
        fake.host("node1").otherwise(Reply::lose());
        let mut operation = crate::workflow::testing::operation(&fake);
        let direction = Direction::away(operation.cluster, &ClusterState::new());
        assert!(beside(&mut operation, direction).is_err());
        assert_eq!(fake.host("node1").connections(), 1);
    }
}
