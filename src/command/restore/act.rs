//! The restore itself: question, the playbook in two parts with the choice made again between them, checks.

use std::thread;
use std::time::Duration;

use serde_json::json;

use super::carry::{self, carry};
use super::look::{self, RestoreSnapshot, Unfinished};
use super::repair;
use super::target::{gate_context, plan_on_reachable_nodes, target};
use super::{Args, choose, see, up_to};
use crate::engine::run::{self, HostResult, Results, StopKind, Stopped};
use crate::error::{Error, Kind, Result};
use crate::fact::journal::RunResult;
use crate::fact::program::command;
use crate::health::ClusterReport;
use crate::health::gate::{self, Answer, GateContext};
use crate::health::restore::{Choice, Judgement, Place, Source};
use crate::inventory::layout::moosefs as layout;
use crate::inventory::model::{Cluster, Node, Role};
use crate::playbook::plan::Plan;
use crate::playbook::{self, Playbook};
use crate::remote::Request;
use crate::report;
use crate::step;
use crate::step::lifecycle::restore::{Build, Restoring, archive, takes_part, work};
use crate::workflow::change::{self, refuse_closed, refuse_refused};
use crate::workflow::observe;
use crate::workflow::operation::{Operation, RunRecord};
use crate::workflow::outcome::{AGAIN, RunReport, finish_run};
use crate::workflow::switchover::verdict::Stall;

/// What comes before the choice is made for good, and after it; and all that is left once it is put in place.
const BEFORE: &[&str] = &["hold", "keep", "let-go", "open"];
const AFTER: &[&str] = &["build", "install", "release", "serving", "metaloggers", "finish"];
const REST: &[&str] = &["release", "serving", "metaloggers", "finish"];
/// Longest look at what lies on the volume: a checksum of the whole metadata.
const UNTOUCHED_WITHIN: Duration = Duration::from_secs(1800);
/// Longest time in which no more chunks come back after the master did.
const BACK_WITHIN: Duration = Duration::from_secs(150);

pub fn restore(operation: &mut Operation, args: &Args, backups: &[Source]) -> Result<()> {
    let cluster = operation.cluster;
    let seen = if args.dry_run {
        see(operation, backups)?
    } else {
        operation.locked("restore-meta", |fleet, locks, sink| look::look(cluster, fleet, backups.to_vec(), Some(locks), sink))??
    };
    if !args.repair_volume || !repair::is_needed(&seen) {
        if args.repair_volume {
            report::say("no master has recorded corruption of the volume: it needs no repair");
        }
        return restore_metadata(operation, args, backups, &seen, None);
    }
    let Some(repaired) = repair::repair_volume(operation, args, &seen)? else { return Ok(()) };
    operation.fleet.leave_unknown(&seen.state, |node| !takes_part(node));
    let restored = see(operation, backups).and_then(|seen| restore_metadata(operation, args, backups, &seen, Some(&repaired)));
    restored.map_err(|error| {
        if operation.has_ended() {
            return error;
        }
        operation.end_as(RunResult::Incomplete, &repaired);
        repair::stopped_after_repair(error)
    })
}

/// Chooses the source, asks, and restores. After a repair of the volume the run has begun, and only a loss needs the operator's consent.
fn restore_metadata(
    operation: &mut Operation,
    args: &Args,
    backups: &[Source],
    seen: &RestoreSnapshot,
    repaired: Option<&Results>,
) -> Result<()> {
    let cluster = operation.cluster;
    let playbook = playbook::embedded("restore-meta")?;
    let live = seen.live();
    // Of an old one only the last steps are still wanted, where a master serves.
    let continued = |unfinished: &Unfinished| {
        (!args.start_over || repaired.is_some()) && (!unfinished.is_old || (live.is_some() && args.from.is_none()))
    };
    let cut_off = look::unfinished(&seen.sites);
    let continues = cut_off.is_some();
    let unfinished = cut_off.filter(continued);
    let begun = unfinished.as_ref().map(|unfinished| unfinished.run.clone());
    let target = target(cluster, seen)?;
    let run = begun.clone().unwrap_or_else(|| operation.run_id.clone());
    let served_before_repair = repair::served_before_repair(seen, &run);
    let mut work = Work {
        follows_repair: served_before_repair.is_some(),
        playbook,
        restoring: Restoring { run, target: target.name.clone(), continues, ..Restoring::default() },
        total: repaired.cloned().unwrap_or_default(),
        begun: Vec::new(),
        unsaved: Vec::new(),
        away: away(cluster, &seen.unreachable),
    };
    // Or it was not needed: the takeover went on by itself when the hold of a run that was cut off had expired.
    if unfinished.is_some_and(|unfinished| unfinished.installed || (live.is_some() && args.from.is_none())) {
        return work.rest(operation, args, seen);
    }
    if let (Some(version), None) = (live, &args.from) {
        report::say(&format!("nothing to do: mfsmaster serves at version {version}"));
        report::say("to go back to another state of the metadata, choose it with --from; --list shows all");
        return Ok(());
    }
    let judgement = seen.judge(args.from.as_deref())?;
    let mut choice = up_to(args, choose(operation, seen, &judgement)?)?;
    if let Some(served_version) = served_before_repair {
        repair::add_lost_changes(&mut choice, served_version);
    }
    work.restoring.build = supposed(seen, &choice, &target.name);
    let used = [Some(choice.base), choice.extension].into_iter().flatten().map(|n| &seen.sources[n]);
    work.restoring.copies = used.filter(|source| source.place == Place::Metalogger).filter_map(|source| source.node.clone()).collect();
    let gates = gate::ask(&work.playbook.gates, &gate_context(cluster, seen, target));
    let whole = work.plan(cluster, seen, &[])?;
    announce(operation, args, seen, &judgement, &choice, &gates, &whole, begun.as_deref().filter(|_| repaired.is_none()));
    // No refusal: one that goes on has some of the copies, and somebody may have mounted a disk there.
    let room = choice.room(&seen.sources, &target.name);
    if let Some(free) = step::facts_of(&seen.state, &target.name).map(|facts| facts.system.free_var).filter(|free| *free < room) {
        let (node, dir, [free, room]) = (&target.name, layout::RESTORE_DIR, [free, room].map(report::format::bytes));
        report::say(&format!("warning: {node}: the restore needs about {room} in {dir}, and /var has {free} free: make room first"));
    }
    look::refuse_unread(&seen.state, &seen.unreachable)?;
    refuse_closed(operation, &gates, &[])?;
    refuse_refused(operation, &[&whole])?;
    if args.dry_run {
        return Ok(());
    }
    carry::check(operation, &seen.sources[choice.base])?;
    if repaired.is_none() || choice.loss.is_known() {
        ask(operation, args, seen, &choice)?;
    }
    if repaired.is_none() {
        operation.begin()?;
    }
    // Nobody serves while all are looked at again. What could give a copy is asked again, too.
    operation.fleet.leave_unknown(&seen.state, |node| !takes_part(node));
    let outcome = work.go(operation, args, backups, seen, &choice);
    work.finish_restore(operation, outcome)
}

/// What is to be done for each metalogger that cannot start over with the others: it would write changes of the restored metadata behind
/// those that were given up, under the same numbers, and its copy would be no help after the next crash.
fn away(cluster: &Cluster, unreachable: &[(String, String)]) -> Vec<String> {
    let nodes = unreachable.iter().filter_map(|(name, _)| cluster.node(name)).filter(|node| node.is(Role::Metalogger));
    let left = |node: &Node| {
        let (unit, dir) = (layout::METALOGGER_UNIT.trim_end_matches(".service"), layout::metalogger_dir(node));
        format!(
            "{} was away, and its metalogger still has the old changes. When it is back, run there: systemctl stop {unit} && \
             mkdir -p {dir}/old && mv {dir}/*_ml* {dir}/old && systemctl start {unit}",
            node.name
        )
    };
    nodes.map(left).collect()
}

/// What is to be built, as far as it can be told before the copies are made.
fn supposed(seen: &RestoreSnapshot, choice: &Choice, target: &str) -> Build {
    let name = |n: usize| {
        let source = &seen.sources[n];
        match (&source.place, source.node.as_deref()) {
            (Place::Volume, _) => "volume".to_owned(),
            (Place::Metalogger, Some(node)) if node == target => "metalogger".to_owned(),
            _ => format!("a copy of the {}", source.place()),
        }
    };
    Build {
        metadata: choice.metadata.clone(),
        base: name(choice.base),
        extension: choice.extension.map(name),
        id: choice.id,
        version: choice.next,
        until: false,
    }
}

#[allow(clippy::too_many_arguments)]
fn announce(
    operation: &Operation,
    args: &Args,
    seen: &RestoreSnapshot,
    judgement: &Judgement,
    choice: &Choice,
    gates: &[Answer],
    plan: &Plan,
    begun: Option<&str>,
) {
    let context = operation.context;
    if context.json() {
        if args.dry_run {
            let choice = report::restore::choice_document(judgement, choice);
            let plan = report::plan::json(plan, false, &operation.masker);
            report::json(&json!({ "choice": choice, "gates": gates, "goes_on": begun, "plan": plan }));
        }
        return;
    }
    let mut text = report::restore::render(operation.cluster, judgement, context.color, report::table::terminal_width());
    text.push_str(&report::gate::answers("Pre-checks", gates, context.color));
    text.push_str(&operation.text(plan, false));
    if let Some(run) = begun {
        text.push_str(&format!("The restore {run} was not finished: this one continues it.\n"));
    }
    for (node, reason) in &seen.unreachable {
        text.push_str(&format!("{node} could not be reached ({reason}): its copies are not used, and not saved.\n"));
    }
    if args.dry_run { report::data(&text) } else { report::say(text.trim_end()) }
}

fn ask(operation: &mut Operation, args: &Args, seen: &RestoreSnapshot, choice: &Choice) -> Result<()> {
    let loss = report::restore::loss(&choice.loss);
    let serves = if seen.live().is_some() { "; mfsmaster serves now, and its clients will hang until it is done" } else { "" };
    let what = format!("restore the metadata to version {}{serves}. Lost: {loss}", choice.next);
    if !choice.loss.is_known() {
        return operation.confirm(args.yes, &what);
    }
    let accepted = args.accept_loss.map(|version| version.to_string());
    operation.confirm_typed(&choice.next.to_string(), accepted.as_deref(), "--accept-loss", &what)
}

/// What was asked for and has no effect where an earlier restore has only its last steps left.
fn unused(args: &Args) -> Option<String> {
    if let Some(from) = &args.from {
        return Some(format!("{from} is not restored once more; for that, add --start-over"));
    }
    let backups = args.backups.iter().map(|dir| format!("--backups {}", dir.display()));
    let unused: Vec<String> = backups.chain(args.before_change.map(|change| format!("--before-change {change}"))).collect();
    (!unused.is_empty()).then(|| {
        format!("not used for these steps: {}; to restore another copy, name it with --from and add --start-over", unused.join(" "))
    })
}

/// Whether the old metadata may have been replaced there: a node goes on with what it was told when its connection is lost.
fn may_have_installed(result: &HostResult) -> bool {
    let stopped = result.stopped.as_ref().filter(|stopped| stopped.stage == "install" && stopped.action.is_some());
    result.committed || stopped.is_some_and(|stopped| stopped.kind != StopKind::Interrupted)
}

/// Whether waiting is of no use any more. Chunkservers take minutes to tell a new master of hundreds of millions of chunks.
fn is_stuck(stall: &mut Stall, report: &ClusterReport) -> bool {
    stall.lasts(report.master_report().map(|told| told.chunks.all.missing)) > BACK_WITHIN
}

enum Outcome {
    /// It serves, and all checks hold, or which do not.
    Serves(Vec<Answer>),
    /// Nothing was put in place, and everything was undone, or what of that failed.
    Undone(Vec<String>),
    /// Nothing was put in place, and the takeover stays paused: after a repair the volume's metadata must not be served unverified.
    Paused,
    /// It is in place, and something after that failed.
    Stopped,
}

struct Work {
    /// Whether the volume was repaired for this restore.
    follows_repair: bool,
    playbook: Playbook,
    restoring: Restoring,
    total: Results,
    begun: Vec<(Plan, Results)>,
    /// Nodes whose metalogger's copy was passed over.
    unsaved: Vec<String>,
    /// What is left to do for metaloggers that could not be reached.
    away: Vec<String>,
}

impl Work {
    fn plan(&self, cluster: &Cluster, seen: &RestoreSnapshot, only: &[&str]) -> Result<Plan> {
        plan_on_reachable_nodes(&self.playbook, cluster, seen, &self.restoring, only)
    }

    /// Runs the named stages; false when a host stopped.
    fn act(&mut self, operation: &mut Operation, seen: &RestoreSnapshot, only: &[&str]) -> Result<bool> {
        let plan = self.plan(operation.cluster, seen, only)?;
        let results = operation.run(&plan);
        run::add(&mut self.total, results.clone());
        self.begun.push((plan, results));
        Ok(run::well(&self.total))
    }

    fn go(
        &mut self,
        operation: &mut Operation,
        args: &Args,
        backups: &[Source],
        seen: &RestoreSnapshot,
        choice: &Choice,
    ) -> Result<Outcome> {
        if !self.act(operation, seen, BEFORE)? {
            return Ok(self.undo(operation));
        }
        let now = match self.choose_again(operation, args, backups, seen, choice) {
            Ok(now) => now,
            Err(error) => {
                let (stage, action) = ("build".to_owned(), Some("choose what to build from".to_owned()));
                let stopped = Stopped { stage, action, reason: error.message(), kind: StopKind::Failed };
                self.total.entry(self.restoring.target.clone()).or_default().stopped = Some(stopped);
                return Ok(self.undo(operation));
            }
        };
        let well = self.act(operation, &now, AFTER)?;
        if !well && (!self.total.values().any(may_have_installed) || self.untouched(operation)) {
            return Ok(self.undo(operation));
        }
        if !well {
            return Ok(Outcome::Stopped);
        }
        Ok(Outcome::Serves(self.check(operation, seen)))
    }

    /// Nothing changes any more: what is there now must reach at least as far as what was agreed to.
    fn choose_again(
        &mut self,
        operation: &mut Operation,
        args: &Args,
        backups: &[Source],
        seen: &RestoreSnapshot,
        agreed: &Choice,
    ) -> Result<RestoreSnapshot> {
        let mut now = see(operation, backups)?;
        look::keep_current(&mut now.sources, &seen.sources);
        for (node, why) in now.sites.iter().filter_map(|(node, site)| Some((node, site.state.passed.as_ref()?))) {
            operation.monitor.note(&format!("warning: {node}: the metalogger's copy is not saved, and not needed: {why}"));
            self.unsaved.push(node.clone());
        }
        let judgement = now.judge(args.from.as_deref())?;
        let choice = judgement.choice.clone().ok_or_else(|| Error::failed("there is nothing left to restore from"))?;
        let choice = up_to(args, choice)?;
        if choice.next < agreed.next || choice.id != agreed.id {
            let best = report::restore::best(&judgement, &choice);
            return Err(Error::failed(format!("the best source is no longer the one you agreed to. Now it is: {best}")));
        }
        let Restoring { run, target, .. } = &self.restoring;
        let mut carried = |n: usize| carry(operation, &now.sources[n], run, target).map_err(Error::failed);
        let (base, extension) = (carried(choice.base)?, choice.extension.map(carried).transpose()?);
        let until = args.before_change.is_some();
        self.restoring.build = Build { metadata: choice.metadata, base, extension, id: choice.id, version: choice.next, until };
        Ok(now)
    }

    /// Whether the volume surely is as it was, though the step that puts the metadata in its place was begun.
    fn untouched(&self, operation: &mut Operation) -> bool {
        let Restoring { run, target, .. } = &self.restoring;
        let (work, data, archive) = (work(run), operation.cluster.data_path(), archive(operation.cluster, run));
        let asked = Request::new(command(&["untouched", &work, &data, &archive])).within(UNTOUCHED_WITHIN);
        let said = operation.fleet.one(target, |slot| slot.open().is_some_and(|node| node.run(&asked).is_ok_and(|said| said.success())));
        said == Some(true)
    }

    /// Back to how it was; the copies stay.
    fn undo(&mut self, operation: &mut Operation) -> Outcome {
        if self.follows_repair {
            return Outcome::Paused;
        }
        operation.monitor.note("not finished; undoing it");
        let mut left = Vec::new();
        for (plan, results) in std::mem::take(&mut self.begun).iter().rev() {
            let back = operation.undo(plan, results);
            left.extend(back.iter().filter_map(|(node, r)| Some(format!("{node}: {}", r.stopped.as_ref()?.reason))));
        }
        Outcome::Undone(left)
    }

    /// What an earlier run left to do once its metadata was in place.
    fn rest(&mut self, operation: &mut Operation, args: &Args, seen: &RestoreSnapshot) -> Result<()> {
        let plan = self.plan(operation.cluster, seen, REST)?;
        let how = if seen.live().is_some() { "mfsmaster serves again" } else { "its metadata is in place" };
        report::say(&format!("the restore {} was not finished, but {how}: doing the remaining steps", self.restoring.run));
        if let Some(unused) = unused(args) {
            report::say(&unused);
        }
        if args.dry_run {
            return change::dry_run(operation, &plan, false);
        }
        operation.begin()?;
        let outcome = self.act(operation, seen, REST);
        let outcome = outcome.map(|well| if well { Outcome::Serves(self.check(operation, seen)) } else { Outcome::Stopped });
        self.finish_restore(operation, outcome)
    }

    /// From the clients' side: asked until it is well, or long enough.
    fn check(&self, operation: &mut Operation, before: &RestoreSnapshot) -> Vec<Answer> {
        let mut stall = Stall::default();
        loop {
            let cluster = operation.cluster;
            let Some(target) = cluster.node(&self.restoring.target) else { return Vec::new() };
            let observe::ClusterSnapshot { report, state } = observe::look_again(operation);
            let from = cluster.peer(target);
            let now = GateContext { cluster, report: &report, state: &state, from, to: target };
            let answers = gate::verify(&self.playbook.verify, &gate_context(cluster, before, target), &now);
            if answers.iter().all(|a| a.passed) || is_stuck(&mut stall, &report) || operation.interrupt.requested() {
                return answers;
            }
            thread::sleep(Duration::from_secs(2));
        }
    }

    /// Records and reports the end of the restore. An error in `outcome` is recorded as incomplete, and returned without a report.
    fn finish_restore(&self, operation: &mut Operation, outcome: Result<Outcome>) -> Result<()> {
        let result = match &outcome {
            Ok(Outcome::Serves(answers)) if answers.iter().all(|a| a.passed) => RunResult::Done,
            Ok(Outcome::Undone(left)) if left.is_empty() => RunResult::RolledBack,
            _ => RunResult::Incomplete,
        };
        finish_run(operation, &RunRecord::new(result, &self.total), |operation| {
            let (outcome, restoring) = (outcome?, &self.restoring);
            let (copies, stopped) = (work(&restoring.run), run::stopped(&self.total).join("\n"));
            let checks = if let Outcome::Serves(answers) = &outcome { answers.as_slice() } else { &[] };
            let document = json!({
                "run": operation.run_id, "result": result, "seconds": operation.seconds(), "restore": restoring.run, "on": restoring.target,
                "version": restoring.build.version, "checks": checks, "stopped": stopped, "copies": copies,
            });
            Ok(RunReport {
                document: Some(document),
                text: Vec::new(),
                verdict: self.restore_verdict(operation, outcome, &copies, &stopped),
            })
        })
    }

    /// Returns the closing lines of a restore that succeeded, or the error that says in which state it has left the metadata.
    ///
    /// `copies` is the directory with the old metadata, and `stopped` says where hosts have stopped.
    fn restore_verdict(&self, operation: &Operation, outcome: Outcome, copies: &str, stopped: &str) -> Result<Vec<String>> {
        let without = if self.unsaved.is_empty() { String::new() } else { format!(" (not on {})", self.unsaved.join(", ")) };
        let copies = format!("the old metadata is saved in {copies} on masters and metaloggers{without}, and on the volume");
        match outcome {
            Outcome::Serves(answers) if answers.iter().all(|a| a.passed) => {
                let summary = format!("done: the metadata is restored and served ({} s); {copies}", operation.seconds());
                Ok([summary].into_iter().chain(self.away.clone()).collect())
            }
            Outcome::Serves(answers) => {
                let message =
                    format!("the metadata is restored and served, but there are problems{}; {copies}", report::gate::failed(&answers));
                let failed = answers.into_iter().filter(|a| !a.passed).map(|a| format!("{}: {}", a.name, a.fix));
                Err(failed.chain(self.away.clone()).fold(Error::new(Kind::Incomplete, message), Error::hint))
            }
            Outcome::Undone(left) if left.is_empty() => {
                let kind = if operation.interrupt.requested() { Kind::Interrupted } else { Kind::RolledBack };
                let message =
                    operation.masker.mask(&format!("{stopped}\nthe metadata was not replaced, everything is as before; {copies}"));
                Err(Error::new(kind, message.trim().to_owned()).hint(AGAIN).hint("to use another source, name it with --from"))
            }
            Outcome::Undone(left) => {
                let message = format!("{stopped}\nthe metadata was not replaced, but not everything could be undone:\n{}", left.join("\n"));
                Err(Error::new(Kind::Incomplete, operation.masker.mask(message.trim()))
                    .hint(AGAIN)
                    .hint("the hold ends by itself within an hour"))
            }
            Outcome::Paused => {
                let kind = if operation.interrupt.requested() { Kind::Interrupted } else { Kind::Incomplete };
                let state =
                    "the metadata on the repaired volume is not verified yet: nobody serves, and the takeover is paused for up to an hour";
                let error = Error::new(kind, operation.masker.mask(format!("{stopped}\n{state}").trim()));
                Err(error.hint(AGAIN).hint("to use another source, name it with --from"))
            }
            Outcome::Stopped => {
                let unseen = self.total.values().filter_map(|r| r.stopped.as_ref()).any(|s| s.kind == StopKind::Unclear);
                let kind = if unseen { Kind::Unknown } else { Kind::Incomplete };
                let place =
                    if unseen { "it is not known whether the restored metadata is in place" } else { "the restored metadata is in place" };
                let message = format!("{stopped}\n{place}, and the restore is not finished");
                let error = Error::new(kind, operation.masker.mask(message.trim())).hint(AGAIN);
                let instead = "to restore from the copies once more instead, add --start-over";
                Err(if self.restoring.continues { error.hint(instead) } else { error })
            }
        }
    }
}

#[cfg(test)]
mod tests {
    use std::time::Instant;

    use super::*;

    #[test]
    fn metaloggers_that_were_away_are_told_with_what_is_left_to_do() {
        let unreachable = ["node2", "node3"].map(|name| (name.to_owned(), "no route".to_owned()));
        let left = away(&crate::step::testing::cluster(), &unreachable);
        assert_eq!(left.len(), 1, "node3 has no metalogger: {left:?}");
        assert!(left[0].starts_with("node2 was away") && left[0].contains("mv /var/lib/mfs/*_ml* /var/lib/mfs/old &&"), "{left:?}");
    }

    #[test]
    fn what_the_last_steps_of_an_earlier_restore_do_not_use_is_told() {
        use clap::Parser;
        #[derive(Parser)]
        struct Line {
            #[command(flatten)]
            args: Args,
        }
        let told = |words: &str| unused(&Line::parse_from(["restore-meta"].into_iter().chain(words.split_whitespace())).args);
        assert_eq!(told("--yes"), None);
        assert!(told("--from node2 --backups /b").unwrap().starts_with("node2 is not restored once more"));
        let other = told("--backups /b/1 --backups /b/2 --before-change 7").unwrap();
        assert!(
            other.contains("--backups /b/1 --backups /b/2 --before-change 7;") && other.ends_with("--from and add --start-over"),
            "{other}"
        );
    }

    #[test]
    fn as_long_as_chunks_come_back_the_others_have_time() {
        let mut report = crate::health::testing::healthy();
        let mut stall = Stall { since: Instant::now().checked_sub(BACK_WITHIN * 2).unwrap(), missing: 900 };
        let mut stuck = |missing: u64| {
            report.master_report_mut().chunks.all.missing = missing;
            is_stuck(&mut stall, &report)
        };
        assert_eq!([900, 400, 400].map(&mut stuck), [true, false, false]);
    }

    #[test]
    fn an_install_whose_end_was_not_seen_may_have_replaced_the_metadata() {
        let result = |stage: &str, kind, action: Option<&str>| HostResult {
            stopped: Some(Stopped { stage: stage.to_owned(), action: action.map(str::to_owned), reason: String::new(), kind }),
            ..HostResult::default()
        };
        assert!(may_have_installed(&result("install", StopKind::Unclear, Some("replace"))));
        assert!(may_have_installed(&result("install", StopKind::Failed, Some("replace"))));
        assert!(may_have_installed(&HostResult { committed: true, ..HostResult::default() }));
        assert!(!may_have_installed(&result("build", StopKind::Unclear, Some("build"))));
        assert!(!may_have_installed(&result("install", StopKind::Blocked, None)));
    }
}
