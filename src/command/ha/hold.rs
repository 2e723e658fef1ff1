//! `mfsctl ha hold` and `release`: the takeover suspended on both masters, for a while, by somebody.

use std::collections::{BTreeMap, BTreeSet};
use std::time::{Duration, Instant};

use serde_json::json;

use crate::cli::when;
use crate::context::Context;
use crate::engine::run::{self, HostResult, StopKind, Stopped};
use crate::error::{Error, Kind, Result};
use crate::fact::ha_report::{HaReport, Pause};
use crate::health::takeover::{Layers, after_release};
use crate::inventory::layout::takeover::HA_SCRIPT;
use crate::inventory::model::{Cluster, Role};
use crate::remote::Request;
use crate::report;
use crate::workflow::nodes;
use crate::workflow::operation::{self, Operation, RunRecord};
use crate::workflow::outcome::{RunReport, finish_run};
use crate::workflow::takeover::layers;

/// Longest hold, as the program on the nodes has it.
const LONGEST: Duration = Duration::from_secs(3600);
/// Shortest hold worth the name.
const SHORTEST: Duration = Duration::from_secs(60);
/// A takeover that began before the hold ends within this time.
const SETTLES: Duration = Duration::from_secs(60);

/// Pause the takeover on both masters for a while
///
/// During the pause (the hold) no master promotes or demotes itself: you can stop
/// mfsmaster, restart keepalived or work on a machine. If the active master fails
/// meanwhile, clients wait until the pause ends. It ends by itself; on a node that
/// restarts, it ends at once. Run it again to set a new end. You cannot shorten the
/// hold of another person. Fencing stays active: a Primary that loses its peer and
/// the votes still reboots itself.
///
/// If one master cannot be reached, it is refused: the other one could still take
/// over. If you want that, use --limit.
///
/// Exit status: 0 paused, 1 paused nowhere, 2 wrong inventory or flags, 3 refused
/// and nothing changed, 4 paused on one side only, 5 another operator is at work,
/// 130 interrupted.
///
/// Examples:
///   mfsctl ha hold --for 45m --reason "new switch in rack 2"
///   mfsctl ha hold --for 10m --limit node1
#[derive(Debug, clap::Args)]
#[command(verbatim_doc_comment)]
pub struct HoldArgs {
    /// How long: 90s, 30m, 1h; from one minute to one hour
    #[arg(long = "for", default_value = "30m", value_name = "TIME", value_parser = duration)]
    pub time: Duration,
    /// Reason, shown in the status
    #[arg(long, default_value = "maintenance", value_name = "TEXT")]
    pub reason: String,
    /// Only this master; the other one may still take over
    #[arg(long, value_name = "NODE")]
    pub limit: Option<String>,
}

/// End the pause of the takeover before its time
///
/// First it shows what the takeover will do then: keepalived may have elected the
/// other master meanwhile, which then becomes active at once. It asks before that,
/// and before it ends the hold of another person.
///
/// Exit status: 0 no hold is left, 1 failed, 2 wrong inventory, 3 refused and
/// nothing changed, 4 a hold may still be set, 5 another operator is at work, 130
/// interrupted.
///
/// Examples:
///   mfsctl ha release
///   mfsctl ha release --yes
#[derive(Debug, clap::Args)]
#[command(verbatim_doc_comment)]
pub struct ReleaseArgs {
    /// Do not ask before the service moves, or the hold of another person ends
    #[arg(short, long)]
    pub yes: bool,
}

fn duration(text: &str) -> std::result::Result<Duration, String> {
    when::span(text, SHORTEST, LONGEST)
}

pub fn hold(context: &Context, args: &HoldArgs) -> Result<()> {
    let cluster = context.cluster()?;
    let wanted = wanted(&cluster, args.limit.as_deref())?;
    let reason: String = args.reason.chars().map(|c| if c.is_control() { ' ' } else { c }).collect();
    let mut operation = Operation::new(context, &cluster)?;
    operation.observe_first("ha hold", false, &wanted)?;
    let before = layers(&cluster, &mut operation.fleet);
    refuse_one_sided(&before, &wanted)?;
    let by = operation::operator();
    refuse_shorter(&before, &wanted, &by, args.time)?;
    operation.begin()?;
    let (seconds, begin) = (args.time.as_secs().to_string(), Instant::now());
    // Both count whole seconds, and the answer takes some time.
    let set = |left: u64| Duration::from_secs(left + 5) + begin.elapsed() >= args.time;
    let holds = |r: &HaReport| r.hold.as_ref().is_some_and(|h| h.by == by && set(h.left));
    let argv = [HA_SCRIPT, "hold", &seconds, &reason, &by];
    let (after, failed) = apply_hold_command(&mut operation, &before, &wanted, &argv, "hold the takeover", holds)?;
    if let Some((node, _)) = after.iter().find(|(_, r)| r.as_ref().is_ok_and(|r| r.busy)) {
        report::say(&format!("warning: a takeover that began earlier is still running on {node}; see `mfsctl ha status`"));
    }
    if failed.is_empty() {
        if args.limit.is_some() && after.len() > wanted.len() {
            report::say("paused on one side only: the other master may still take over");
        }
        return Ok(());
    }
    let kind = if failed.len() < wanted.len() { Kind::Incomplete } else { Kind::Failed };
    Err(Error::new(kind, format!("the takeover is not paused everywhere\n{}", failed.join("\n")))
        .hint("run it again, or `mfsctl ha release`; a hold also ends by itself"))
}

pub fn release(context: &Context, args: &ReleaseArgs) -> Result<()> {
    let cluster = context.cluster()?;
    let masters = cluster.names(Role::Master);
    let mut operation = Operation::new(context, &cluster)?;
    operation.observe_first("ha release", false, &masters)?;
    let before = layers(&cluster, &mut operation.fleet);
    let held = |r: &HaReport| r.hold.is_some();
    let holding: BTreeSet<String> = before.iter().filter(|(_, r)| r.as_ref().is_ok_and(held)).map(|(n, _)| n.clone()).collect();
    let unknown = not_asked(&before, &masters);
    if holding.is_empty() {
        if let Some(unknown) = unknown {
            return Err(Error::new(Kind::Incomplete, format!("no hold where a master answered; {unknown}"))
                .hint("a hold there ends by itself within an hour, or when that node restarts"));
        }
        let verdict = Ok(vec!["nothing to do: there is no hold".to_owned()]);
        return RunReport { verdict, ..hold_report(&operation, &before, &before) }.print(context);
    }
    let mut moves = ended_early(&before, &operation::operator());
    moves.extend(after_release(&before));
    if !moves.is_empty() {
        operation.confirm(args.yes, &format!("when the hold ends:\n  {}\nRelease it", moves.join("\n  ")))?;
    }
    operation.begin()?;
    let (_, mut failed) = apply_hold_command(&mut operation, &before, &holding, &[HA_SCRIPT, "unhold"], "end the hold", |r| !held(r))?;
    failed.extend(unknown);
    if failed.is_empty() {
        return Ok(());
    }
    Err(Error::new(Kind::Incomplete, format!("a hold may still be set\n{}", failed.join("\n")))
        .hint("run it again; until the hold ends, that master neither takes over nor steps down; it ends by itself"))
}

fn wanted(cluster: &Cluster, limit: Option<&str>) -> Result<BTreeSet<String>> {
    let masters = cluster.names(Role::Master);
    let Some(limit) = limit else { return Ok(masters) };
    let chosen = nodes::limited(cluster, limit)?;
    match chosen.iter().find(|n| !masters.contains(*n)) {
        Some(other) => Err(Error::input(format!("--limit: {other} is not a master: the takeover runs on masters only"))),
        None => Ok(chosen),
    }
}

/// Those of these masters that gave no answer, in words.
fn not_asked(seen: &[Layers], masters: &BTreeSet<String>) -> Option<String> {
    let asked = seen.iter().filter(|(node, _)| masters.contains(node));
    let each: Vec<String> = asked.filter_map(|(node, r)| Some(format!("{node} could not be reached: {}", r.as_ref().err()?))).collect();
    (!each.is_empty()).then(|| each.join("; "))
}

/// A hold on one side only is no hold, unless somebody says that it is meant.
fn refuse_one_sided(before: &[Layers], wanted: &BTreeSet<String>) -> Result<()> {
    let Some(lost) = not_asked(before, wanted) else { return Ok(()) };
    let error = Error::new(Kind::Refused, lost).nothing_changed();
    Err(match before.iter().find(|(_, r)| r.is_ok()) {
        None => error,
        Some((node, _)) => error.hint(format!(
            "make the other master reachable; or add `--limit {node}`: then {node} neither takes over nor steps down, whatever the other one \
             does"
        )),
    })
}

/// Whoever set a hold counts on it to its end.
fn refuse_shorter(before: &[Layers], wanted: &BTreeSet<String>, by: &str, time: Duration) -> Result<()> {
    let longer = of_others(before, by).find(|(node, hold)| wanted.contains(*node) && Duration::from_secs(hold.left) > time);
    let Some((node, hold)) = longer else { return Ok(()) };
    Err(Error::new(Kind::Refused, format!("{node}: the takeover is {}; your hold would end earlier", hold.describe()))
        .nothing_changed()
        .hint("hold for at least as long; or ask that person, then end the other hold with `mfsctl ha release`"))
}

/// Holds of somebody else, each with its node.
fn of_others<'a>(before: &'a [Layers], by: &'a str) -> impl Iterator<Item = (&'a String, &'a Pause)> {
    let holds = before.iter().filter_map(|(node, report)| Some((node, report.as_ref().ok()?.hold.as_ref()?)));
    holds.filter(move |(_, hold)| hold.by != by)
}

/// What a release does to them, in words.
fn ended_early(before: &[Layers], by: &str) -> Vec<String> {
    of_others(before, by).map(|(node, hold)| format!("{node}: the takeover is no longer {}", hold.describe())).collect()
}

/// Runs the command that sets or ends a hold on each of `nodes`, queries the masters again, and ends the run.
///
/// Returns the masters' new reports, and a line for each node on which it failed. The report decides, not the command's exit status: a
/// node has succeeded if `holds` is true of its report.
fn apply_hold_command(
    operation: &mut Operation,
    before: &[Layers],
    nodes: &BTreeSet<String>,
    argv: &[&str],
    title: &str,
    holds: impl Fn(&HaReport) -> bool,
) -> Result<(Vec<Layers>, Vec<String>)> {
    let request = Request::new(argv.iter().copied()).within(Duration::from_secs(20));
    let mut told = operation.fleet.ask(nodes, |_, transport| {
        let output = transport.run(&request).map_err(|e| e.to_string())?;
        if output.success() { Ok(()) } else { Err(output.error_text().trim().to_owned()) }
    });
    let after = settled(operation, before);
    let (mut results, mut failed) = (BTreeMap::new(), Vec::new());
    for (node, seen) in &after {
        let Some(told) = told.remove(node) else { continue };
        let ended = match seen {
            Ok(report) if holds(report) => Ok(()),
            Ok(_) => told.and(Err("it did not take effect there".to_owned())),
            Err(reason) => told.and(Err(reason.to_string())),
        };
        let mut result = HostResult::default();
        match ended {
            Ok(()) => result.done.push(("ha".to_owned(), title.to_owned())),
            Err(reason) => {
                failed.push(format!("{node}: {reason}"));
                result.stopped = Some(Stopped { stage: "ha".to_owned(), action: Some(title.to_owned()), reason, kind: StopKind::Failed });
            }
        }
        results.insert(node.clone(), result);
    }
    let record = RunRecord::new(operation.run_result(run::well(&results)), &results);
    finish_run(operation, &record, |operation| Ok(hold_report(operation, before, &after)))?;
    Ok((after, failed))
}

/// Looks again once no promotion or demotion is under way and who answered before answers again (an mfsmaster that loads takes a small
/// node's processor), or after a minute.
fn settled(operation: &mut Operation, before: &[Layers]) -> Vec<Layers> {
    let end = Instant::now() + SETTLES;
    let answered: BTreeSet<&str> = before.iter().filter(|(_, r)| r.is_ok()).map(|(n, _)| n.as_str()).collect();
    loop {
        let seen = layers(operation.cluster, &mut operation.fleet);
        let busy = seen.iter().any(|(node, r)| r.as_ref().map_or(answered.contains(node.as_str()), |r| r.busy));
        if !busy || Instant::now() >= end || operation.interrupt.requested() {
            return seen;
        }
        std::thread::sleep(Duration::from_secs(1));
    }
}

/// Builds the report of each master's hold before and after the run. The caller adds the verdict.
fn hold_report(operation: &Operation, before: &[Layers], after: &[Layers]) -> RunReport {
    let was = |node: &str| before.iter().find(|(n, _)| n == node).and_then(|(_, r)| r.as_ref().ok()?.hold.clone());
    let nodes: Vec<_> = after
        .iter()
        .map(|(node, r)| json!({ "node": node, "before": was(node), "hold": r.as_ref().ok().and_then(|r| r.hold.clone()) }))
        .collect();
    let mut text = Vec::new();
    for (node, seen) in after {
        let line = match (seen, was(node)) {
            (Err(reason), _) => format!("{node}: not known: {reason}"),
            (Ok(HaReport { hold: Some(hold), .. }), old) => {
                let new = match old {
                    Some(old) if old.by != hold.by => format!("replaces the hold by {}: {}: ", old.by, old.why),
                    Some(_) => "the hold has a new end: ".to_owned(),
                    None => String::new(),
                };
                format!("{node}: {new}paused for {}, by {}: {}", hold.remaining(), hold.by, hold.why)
            }
            (Ok(_), Some(_)) => format!("{node}: released"),
            (Ok(_), None) => format!("{node}: no hold"),
        };
        text.push(operation.masker.mask(&line));
    }
    RunReport { document: Some(json!({ "run": operation.run_id, "nodes": nodes })), text, verdict: Ok(Vec::new()) }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::fact::ha_report::AgentQueryError::Failed;

    #[test]
    fn a_hold_has_limits() {
        assert_eq!(duration("1h").unwrap(), LONGEST);
        assert!(duration("59s").is_err() && duration("61m").is_err());
    }

    #[test]
    fn a_hold_of_one_side_is_refused_and_says_what_it_would_mean() {
        let active = crate::fact::ha_report::parse(include_str!("../../../tests/fixtures/ha/report-active.txt")).unwrap();
        let seen = [("m1".to_owned(), Ok(active)), ("m2".to_owned(), Err(Failed("unreachable".to_owned())))];
        let both = BTreeSet::from(["m1".to_owned(), "m2".to_owned()]);
        let error = refuse_one_sided(&seen, &both).unwrap_err();
        assert_eq!(error.kind, Kind::Refused);
        assert!(error.to_string().contains("add `--limit m1`: then m1 neither takes over"), "{error}");
        assert!(refuse_one_sided(&seen, &BTreeSet::from(["m1".to_owned()])).is_ok());
        let none = [("m1".to_owned(), Err(Failed("x".to_owned()))), ("m2".to_owned(), Err(Failed("y".to_owned())))];
        assert!(!refuse_one_sided(&none, &both).unwrap_err().to_string().contains("--limit"));
    }

    #[test]
    fn a_hold_of_somebody_else_is_neither_shortened_nor_ended_without_a_word() {
        let mut report = crate::fact::ha_report::parse(include_str!("../../../tests/fixtures/ha/report-active.txt")).unwrap();
        report.hold = Some(Pause { left: 3000, why: "new disks".into(), by: "ann@desk".into() });
        let seen = [("m1".to_owned(), Ok(report)), ("m2".to_owned(), Err(Failed("unreachable".to_owned())))];
        let both = BTreeSet::from(["m1".to_owned(), "m2".to_owned()]);
        let minutes = |n: u64| Duration::from_secs(60 * n);
        let error = refuse_shorter(&seen, &both, "bob@desk", minutes(5)).unwrap_err();
        assert_eq!(error.kind, Kind::Refused);
        assert!(error.to_string().contains("m1: the takeover is paused for another 50 min, by ann@desk: new disks"), "{error}");
        assert!(refuse_shorter(&seen, &both, "bob@desk", minutes(60)).is_ok());
        assert!(refuse_shorter(&seen, &both, "ann@desk", minutes(5)).is_ok(), "one's own may end earlier");
        assert!(refuse_shorter(&seen, &BTreeSet::from(["m2".to_owned()]), "bob@desk", minutes(5)).is_ok());
        assert_eq!(ended_early(&seen, "bob@desk"), ["m1: the takeover is no longer paused for another 50 min, by ann@desk: new disks"]);
        assert!(ended_early(&seen, "ann@desk").is_empty());
    }
}
