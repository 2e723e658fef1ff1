//! `restore-meta --rehearse`: a restore in a scratch directory of a node, to its end but for the last step.

use std::time::{Duration, Instant};

use serde_json::json;

use super::carry::{self, carry, on_node};
use super::look::RestoreSnapshot;
use super::{Args, choose, up_to};
use crate::archive::LastRehearsal;
use crate::engine::history;
use crate::engine::program;
use crate::error::{Error, Kind, Result};
use crate::fact::program::command;
use crate::fact::restore::Built;
use crate::health::restore::{Choice, Judgement};
use crate::inventory::layout::moosefs as layout;
use crate::inventory::model::{Node, Role};
use crate::report::{self, format};
use crate::step;
use crate::step::lifecycle::restore::{Build, build_command};
use crate::workflow::operation::Operation;
use crate::workflow::{backup, master, nodes};

struct Rehearsed {
    built: Built,
    copying: Duration,
    building: Duration,
    live: (Option<u64>, Option<u64>),
}

pub fn rehearse(operation: &mut Operation, args: &Args, seen: &RestoreSnapshot) -> Result<()> {
    let judgement = seen.judge(args.from.as_deref())?;
    let choice = up_to(args, choose(operation, seen, &judgement)?)?;
    let node = node(operation, args, seen, &choice)?;
    let said = format!("rehearsing on {node}: {}", report::restore::best(&judgement, &choice));
    if args.dry_run {
        if operation.context.json() {
            report::json(&json!({ "on": node, "choice": report::restore::choice_document(&judgement, &choice) }));
        } else {
            report::data(&said);
        }
        return Ok(());
    }
    report::say(&said);
    let run = format!("rehearsal-{}-{}", history::new_id(&jiff::Zoned::now()).replace([':', '.', '_'], "-"), std::process::id());
    let result = work(operation, seen, &choice, args.before_change.is_some(), &run, &node);
    clean(operation, seen, &choice, &run, &node);
    let rehearsed = result.map_err(|reason| {
        let error = Error::failed(format!("the rehearsal failed; the cluster was not changed\n{reason}"));
        judgement.sources.iter().filter(|j| j.reach.is_some() && j.source != choice.base).fold(error, |error, other| {
            error.hint(format!("--from {} reaches version {}", other.name, other.reach.as_ref().map_or(0, |r| r.next)))
        })
    })?;
    note(operation, &node, &judgement, &choice, &rehearsed);
    print_result(operation, &node, &judgement, &choice, &rehearsed);
    Ok(())
}

/// Where it is done: not on the node that serves, if another one can.
fn node(operation: &Operation, args: &Args, seen: &RestoreSnapshot, choice: &Choice) -> Result<String> {
    let cluster = operation.cluster;
    let able = |n: &&Node| seen.sites.get(&n.name).is_some_and(|s| s.state.mfsmaster.is_some());
    let serves = |n: &Node| step::facts_of(&seen.state, &n.name).is_some_and(|f| f.moosefs.runs("mfsmaster"));
    let bytes = size(seen, choice);
    let need = backup::memory_needed(bytes, backup::memory_for_each(&seen.state, seen.report.master_report()));
    let chosen = match &args.on {
        Some(name) => {
            let node = nodes::one(cluster, name)?;
            if let Some((_, why)) = seen.unreachable.iter().find(|(n, _)| n == name) {
                return Err(Error::new(Kind::Refused, format!("--on {name}: {why}")));
            }
            Some(node).filter(able).ok_or_else(|| {
                Error::new(Kind::Refused, format!("--on {name}: mfsmaster is not installed there, and it is needed to read metadata"))
                    .hint("choose a master")
            })?
        }
        None => {
            let mut nodes: Vec<&Node> = cluster.nodes.iter().filter(able).collect();
            nodes.sort_by_key(|n| (serves(n), !n.is(Role::Metalogger)));
            nodes.first().copied().ok_or_else(|| {
                Error::new(Kind::Refused, "no reachable node has mfsmaster, and it is needed to read metadata")
                    .hint("bring a master back, or install the package moosefs-master on another node and name it with --on")
            })?
        }
    };
    let memory = seen.sites.get(&chosen.name).map_or(0, |s| s.state.memory);
    if memory < need {
        let (left, need) = (format::bytes(memory), format::bytes(need));
        let message = format!("{} has {left} of memory left, {need} may be needed to load the metadata", chosen.name);
        return Err(Error::new(Kind::Refused, message).hint("choose another node with --on"));
    }
    Ok(chosen.name.clone())
}

fn size(seen: &RestoreSnapshot, choice: &Choice) -> u64 {
    let directory = seen.sources.get(choice.base).and_then(|s| s.found.as_ref().ok());
    let file = directory.zip(choice.metadata.first()).and_then(|(d, name)| d.file(name));
    file.map_or(0, |f| f.size)
}

fn work(
    operation: &mut Operation,
    seen: &RestoreSnapshot,
    choice: &Choice,
    until: bool,
    run: &str,
    node: &str,
) -> std::result::Result<Rehearsed, String> {
    // One that is neither master nor metalogger has not got it yet.
    operation.fleet.on(node, |transport| program::provide(transport).map_err(|e| e.to_string())).map_err(|why| format!("{node}: {why}"))?;
    let before = live(operation, seen);
    let began = Instant::now();
    let base = carry(operation, &seen.sources[choice.base], run, node)?;
    let extension = choice.extension.map(|n| carry(operation, &seen.sources[n], run, node)).transpose()?;
    let after = live(operation, seen);
    let copying = began.elapsed();
    let build = Build { metadata: choice.metadata.clone(), base, extension, id: choice.id, version: choice.next, until };
    operation.monitor.note(&format!("{node}: mfsmaster builds the metadata"));
    let began = Instant::now();
    let answer = on_node(operation, node, build_command(run, &build))?;
    let built = Built::parse(&answer).ok_or_else(|| format!("{node}: unexpected answer: {answer}"))?;
    Ok(Rehearsed { built, copying, building: began.elapsed(), live: (before, after) })
}

/// The version the serving master tells now.
fn live(operation: &mut Operation, seen: &RestoreSnapshot) -> Option<u64> {
    seen.live()?;
    master::report(operation.cluster, &mut operation.fleet).ok().map(|told| told.info.metadata_version)
}

/// Takes away everything it made, also after a failure.
fn clean(operation: &mut Operation, seen: &RestoreSnapshot, choice: &Choice, run: &str, node: &str) {
    let mut nodes = vec![node.to_owned()];
    nodes.extend([Some(choice.base), choice.extension].into_iter().flatten().filter_map(|n| seen.sources[n].node.clone()));
    nodes.sort();
    nodes.dedup();
    for node in nodes {
        if let Err(reason) = on_node(operation, &node, command(&["forget", layout::RESTORE_DIR, run])) {
            operation.monitor.note(&format!("warning: {}/{run} could not be removed: {reason}", layout::RESTORE_DIR));
        }
    }
    if let Ok(place) = carry::here(&operation.cluster.name, run) {
        let _ = std::fs::remove_dir_all(place);
    }
}

/// Notes it for `status`.
fn note(operation: &Operation, node: &str, judgement: &Judgement, choice: &Choice, rehearsed: &Rehearsed) {
    let source = judgement.sources.iter().find(|j| j.source == choice.base).map(|j| j.name.clone());
    let last = LastRehearsal {
        time: jiff::Timestamp::now().strftime("%Y-%m-%dT%H:%M:%SZ").to_string(),
        node: node.to_owned(),
        source: source.unwrap_or_default(),
        version: rehearsed.built.version,
        took_ms: u64::try_from((rehearsed.copying + rehearsed.building).as_millis()).ok(),
    };
    backup::note_rehearsal(&operation.cluster.name, &last);
}

fn print_result(operation: &Operation, node: &str, judgement: &Judgement, choice: &Choice, rehearsed: &Rehearsed) {
    let built = &rehearsed.built;
    let (before, after) = rehearsed.live;
    let same = before.zip(after).map(|(before, after)| before <= built.version && built.version <= after);
    if operation.context.json() {
        let value = json!({
            "on": node, "choice": report::restore::choice_document(judgement, choice), "version": built.version,
            "id": built.id, "last_change": built.last_time, "changes": built.changes, "bytes": built.bytes,
            "copy_seconds": rehearsed.copying.as_secs_f64(), "build_seconds": rehearsed.building.as_secs_f64(),
            "live_before": before, "live_after": after, "as_live": same,
        });
        return report::json(&value);
    }
    let last = built.last_time.map_or_else(|| "not known".to_owned(), report::format::time);
    let mut text = format!(
        "can be restored to version {} (file system {}), last change {last}\n  from {} and {} changes, {}\n  in {:.1} s: {:.1} s copying, {:.1} s building\n",
        format::grouped(built.version),
        built.id,
        built.metadata,
        format::grouped(built.changes),
        format::bytes(built.bytes),
        (rehearsed.copying + rehearsed.building).as_secs_f64(),
        rehearsed.copying.as_secs_f64(),
        rehearsed.building.as_secs_f64(),
    );
    let live = before.zip(after).map(|(before, after)| (format::grouped(before), format::grouped(after)));
    match (same, live) {
        (Some(true), _) => text.push_str("  the same as the serving master had while it was copied\n"),
        (_, Some((before, after))) => text.push_str(&format!("  the serving master was at {before} before and {after} after the copy\n")),
        _ => {}
    }
    report::data(text.trim_end());
}
