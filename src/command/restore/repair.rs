//! `restore-meta --repair-volume`: repairs the file system on the metadata volume before the restore. The entry point is [`repair_volume`].
//!
//! `xfs_repair` knows nothing about the content of files. So the repair is the first part of a restore, which then has mfsmaster load the
//! metadata, and takes from the metaloggers what the volume has lost.

use serde_json::json;

use super::look::{self, RestoreSnapshot};
use super::target::{gate_context, plan_on_reachable_nodes, target};
use super::{Args, up_to};
use crate::engine::run::{self, Results};
use crate::error::{Error, Kind, Result};
use crate::fact::journal::RunResult;
use crate::health::gate;
use crate::health::restore::{Choice, Place};
use crate::inventory::model::Role;
use crate::metadata::Range;
use crate::playbook::{self, plan::Plan};
use crate::report;
use crate::step::facts_of;
use crate::step::lifecycle::restore::Restoring;
use crate::workflow::change::{self, refuse_closed, refuse_refused};
use crate::workflow::operation::Operation;
use crate::workflow::outcome::AGAIN;

/// If the restore `run` began with a repair of the volume: the version that was served before that, or 0 if that is not known.
pub fn served_before_repair(seen: &RestoreSnapshot, run: &str) -> Option<u64> {
    let states = seen.sites.values().map(|site| &site.state).filter(|state| state.run.as_deref() == Some(run));
    states.filter_map(|state| state.served_before_repair).max()
}

/// Adds to the loss of a choice the changes that were served before the repair and that no source has any more.
pub fn add_lost_changes(choice: &mut Choice, served_version: u64) {
    if served_version > choice.next {
        let last = choice.loss.changes.map_or(0, |lost| lost.to).max(served_version - 1);
        choice.loss.changes = Some(Range { from: choice.next, to: last });
    }
}

/// Whether a master has recorded corruption, or the volume cannot be read on any of them.
pub fn is_needed(seen: &RestoreSnapshot) -> bool {
    let recorded = seen.sites.keys().filter_map(|node| facts_of(&seen.state, node)).any(|facts| facts.takeover.corruption.is_some());
    let readable = seen.sources.iter().any(|source| source.place == Place::Volume && source.found.is_ok());
    recorded || (seen.live().is_none() && !readable)
}

/// Shows the plan, asks, stops the service and repairs the file system. The takeover stays paused for the restore. Returns what
/// was done, or `None` after a dry run.
pub fn repair_volume(operation: &mut Operation, args: &Args, seen: &RestoreSnapshot) -> Result<Option<Results>> {
    let (cluster, playbook) = (operation.cluster, playbook::embedded("repair-volume")?);
    // Wrong flags must show before the service stops.
    seen.judge(args.from.as_deref())?.choice.map(|choice| up_to(args, choice)).transpose()?;
    let target = target(cluster, seen)?;
    let unfinished = look::unfinished(&seen.sites);
    let continues = unfinished.is_some();
    let continued = unfinished.filter(|run| !run.installed && !run.is_old && !args.start_over && seen.live().is_none());
    let run = continued.map_or_else(|| operation.run_id.clone(), |unfinished| unfinished.run);
    let was_begun = served_before_repair(seen, &run).is_some();
    let restoring = Restoring { run, target: target.name.clone(), continues, served_version: seen.live(), ..Restoring::default() };
    let plan = plan_on_reachable_nodes(&playbook, cluster, seen, &restoring, &[])?;
    let gates = gate::ask(&playbook.gates, &gate_context(cluster, seen, target));
    if args.dry_run {
        change::preview(operation, &gates, &plan, false, |plan| json!({ "gates": gates, "plan": plan }));
    } else {
        change::show_gates(operation, &gates);
    }
    look::refuse_unread(&seen.state, &seen.unreachable)?;
    refuse_closed(operation, &gates, &[])?;
    refuse_refused(operation, &[&plan])?;
    for master in cluster.with_role(Role::Master).filter(|master| !seen.sites.contains_key(&master.name)) {
        report::say(&format!("warning: {} cannot be reached: if it has recorded the corruption, it reports it again later", master.name));
    }
    if args.dry_run {
        report::say("after the repair, the metadata is restored from the best copy");
        return Ok(None);
    }
    let question = "repair the file system on the metadata volume, then restore the metadata from the best copy; clients wait meanwhile";
    change::agree(operation, &plan, false, args.yes, question)?;
    let results = operation.run(&plan);
    if run::well(&results) {
        return Ok(Some(results));
    }
    Err(undo_or_explain(operation, &plan, &results, was_begun))
}

/// Ends a repair that failed. The service comes back if `xfs_repair` was never started, which is not certain when an earlier run
/// `was_begun`; otherwise the takeover stays paused.
fn undo_or_explain(operation: &mut Operation, plan: &Plan, results: &Results, was_begun: bool) -> Error {
    let stopped = operation.masker.mask(&run::stopped(results).join("\n"));
    let began_repair = |result: &run::HostResult| {
        result.committed || result.stopped.as_ref().is_some_and(|stopped| stopped.stage == "repair" && stopped.action.is_some())
    };
    let undone = !was_begun && !results.values().any(began_repair) && run::well(&operation.undo(plan, results));
    operation.end_as(if undone { RunResult::RolledBack } else { RunResult::Incomplete }, results);
    let kind = match (operation.interrupt.requested(), undone) {
        (true, _) => Kind::Interrupted,
        (false, true) => Kind::RolledBack,
        (false, false) => Kind::Incomplete,
    };
    if undone {
        return Error::new(kind, format!("{stopped}\nthe file system was not repaired, and everything is as before")).hint(AGAIN);
    }
    Error::new(kind, format!("{stopped}\nthe repair is not finished: nobody serves, and the takeover is paused for up to an hour"))
        .hint(AGAIN)
        .hint("if xfs_repair cannot repair it, make a new file system: see `mfsctl docs disasters`")
}

/// Rewords an error with which the restore ended before it began to act: after a repair that is no refusal without consequences.
pub fn stopped_after_repair(error: Error) -> Error {
    let kind = if error.kind == Kind::Interrupted { Kind::Interrupted } else { Kind::Incomplete };
    let message = format!("the file system is repaired, but nobody serves yet, because the restore did not begin:\n{}", error.message());
    error.with_kind(kind).with_message(message).hint("`mfsctl restore-meta` continues; the takeover is paused for up to an hour")
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::health::restore::Loss;

    #[test]
    fn changes_that_were_served_and_that_no_source_has_are_a_loss() {
        let lost = |served_version| {
            let mut choice = Choice {
                base: 0,
                extension: None,
                metadata: Vec::new(),
                versions: Vec::new(),
                id: None,
                version: 1,
                next: 100,
                last: None,
                loss: Loss::default(),
            };
            add_lost_changes(&mut choice, served_version);
            choice.loss.changes
        };
        assert_eq!([0, 100, 103].map(lost), [None, None, Some(Range { from: 100, to: 102 })]);
    }

    #[test]
    fn metaloggers_receive_every_change_before_they_are_stopped() {
        let playbook = playbook::embedded("repair-volume").unwrap();
        assert_eq!(playbook.stages.iter().find(|stage| stage.id == "keep").unwrap().after, ["let-go"]);
    }
}
