//! `mfsctl split-brain resolve`: keeps one side, discards the other's changes once they are saved.

use std::path::PathBuf;

use serde_json::json;

use super::{backup, look, print};
use crate::context::Context;
use crate::engine::run::{self, Results, StopKind, Stopped};
use crate::error::{Error, Kind, Result};
use crate::fact::side::Side;
use crate::health::split_brain::{State, Verdict, judge};
use crate::inventory::model::{Cluster, Role};
use crate::playbook::plan::{self, Plan, Scope};
use crate::playbook::{self, Playbook};
use crate::report::{self, format, split_brain};
use crate::step::takeover::split_brain::backup_kind;
use crate::step::{ClusterState, Foreign, RunOptions, SideBackup};
use crate::workflow::change::{self, refuse_refused};
use crate::workflow::nodes::master;
use crate::workflow::operation::{self, Operation, RunRecord};
use crate::workflow::outcome::{RunReport, finish_run};
use crate::workflow::saved_copy;

/// What comes before the copy is brought here, after it, and all that is left once the sides are connected.
const BEFORE: &[&str] = &["hold", "let-go", "save"];
const AFTER: &[&str] = &["hold", "part", "discard", "connect", "synchronise", "release", "serving"];
const REST: &[&str] = &["synchronise", "release", "serving"];

/// Repair a split brain: keep one side, discard the changes of the other
///
/// It also works for volumes that never belonged together, because one was
/// recreated or belongs to another cluster: then everything is copied from the side
/// that is kept.
///
/// It shows both sides and asks. Then it pauses the takeover, demotes the discarded
/// side if it serves, and saves its metadata and changelogs on that node and on
/// this machine. Then the discarded side drops its changes and copies the data of
/// the other side. At the end the votes are released and the pause ends. It can be
/// stopped at any time and run again.
///
/// If the discarded side cannot be mounted or shows no metadata, a block image of
/// its volume is saved on its node instead. If it cannot be saved, nothing is
/// discarded.
///
/// If changes will be lost, you must type the name of the discarded node. --yes is
/// not enough for that; in scripts use --discard NODE.
///
/// Exit status: 0 repaired or nothing to do, 1 failed, 2 wrong inventory or flags,
/// 3 refused and nothing changed, 4 not finished (run it again), 5 another operator
/// is at work, 7 the result is not known (run it again), 130 interrupted.
///
/// Examples:
///   mfsctl split-brain resolve --keep node1
///   mfsctl split-brain resolve --keep node1 --dry-run
///   mfsctl split-brain resolve --keep node1 --discard node2 --yes
#[derive(Debug, clap::Args)]
#[command(verbatim_doc_comment)]
pub struct ResolveArgs {
    /// The master whose data is kept
    #[arg(long, value_name = "NODE")]
    pub keep: String,
    /// Accept that the changes of this master are lost
    #[arg(long, value_name = "NODE")]
    pub discard: Option<String>,
    /// Save the discarded side as a block image, even if its files can be listed
    #[arg(long)]
    pub image: bool,
    /// Print what would be done and stop
    #[arg(long)]
    pub dry_run: bool,
    /// Do not ask before acting (never covers the loss of changes)
    #[arg(short, long)]
    pub yes: bool,
}

pub fn resolve(context: &Context, args: &ResolveArgs) -> Result<()> {
    let cluster = context.cluster()?;
    let discard = other(&cluster, args)?;
    let playbook = playbook::embedded("split-brain")?;
    let mut operation = Operation::new(context, &cluster)?;
    let state = operation.observe_first("split-brain resolve", args.dry_run, &cluster.names(Role::Master))?;
    let sides = look(&cluster, &mut operation.fleet).map_err(Error::nothing_changed)?;
    let verdict = judge(&sides[0], &sides[1]);
    // They come in the order of the masters.
    let position = usize::from(cluster.masters()[0].name == args.keep);
    let (kept, discarded) = (&sides[1 - position], &sides[position]);
    let options = RunOptions { keep: Some(args.keep.clone()), operator: operation::operator(), ..RunOptions::default() };
    let mut healing = Healing { playbook, options, total: Results::new(), copy: None, image: None };
    match verdict.state {
        State::InSync | State::Resyncing => {
            refuse_overwritten(kept)?;
            return healing.rest(&mut operation, state, args, verdict.state);
        }
        // If neither side has usable metadata, one must still be chosen before it can be repaired or restored.
        State::SplitBrain if !discarded.has_complete_metadata() => {}
        State::SplitBrain | State::Unrelated => holds_metadata(kept)?,
        other => {
            print(context, &cluster, &sides, &verdict);
            return Err(Error::new(Kind::Refused, other.words().0).nothing_changed().hint(other.words().1));
        }
    }
    if !context.json() || args.dry_run {
        print(context, &cluster, &sides, &verdict);
    }
    can_be_kept(kept)?;
    let saved_as = if args.image { SideBackup::Image } else { backup::choose_backup(discarded) };
    // A file system that needs an image may be damaged anywhere, so the blocks that changed since the split are not enough to repair it.
    let needs_full_copy = verdict.state == State::Unrelated || saved_as == SideBackup::Image;
    healing.options.foreign = needs_full_copy.then_some(Foreign { saved_as });
    backup::check_space(&mut operation.fleet, discarded, saved_as)?;
    let whole = healing.plan(&cluster, &state, &[])?;
    refuse_refused(&operation, &[&whole])?;
    let loss = split_brain::loss(verdict.own[position].as_ref(), verdict.common);
    announce(&operation, &whole, kept, discarded, loss.as_deref(), &verdict, saved_as);
    if args.dry_run {
        return Ok(());
    }
    operation.confirm(args.yes, &format!("keep {}, discard {discard}", args.keep))?;
    if let Some(loss) = loss {
        operation.confirm_typed(&discard, args.discard.as_deref(), "--discard", &format!("{discard} loses: {loss}"))?;
    }
    operation.begin()?;
    let outcome = healing.heal(&mut operation, &state, &discard);
    healing.finish_resolution(&mut operation, outcome)
}

/// The master that is not kept.
fn other(cluster: &Cluster, args: &ResolveArgs) -> Result<String> {
    let keep = master(cluster, "--keep", &args.keep)?;
    let other = &cluster.peer(keep).name;
    match &args.discard {
        Some(discard) if discard != other => {
            Err(Error::input(format!("--keep {} --discard {discard}: these contradict each other", args.keep))
                .hint(format!("keeping {} discards {other}", args.keep)))
        }
        _ => Ok(other.clone()),
    }
}

fn can_be_kept(side: &Side) -> Result<()> {
    // Consistent: it was restarted and has not met its peer; meeting it as the source makes it UpToDate.
    if matches!(side.disk.as_str(), "UpToDate" | "Consistent") {
        return Ok(());
    }
    Err(Error::new(Kind::Refused, format!("{} cannot be kept: its disk is {}", side.node, side.disk))
        .nothing_changed()
        .hint("bring its volume up there first (`mfsctl provision --limit masters --only drbd`), or keep the other side"))
}

/// Refuses to keep a side that is not known to have metadata: the other would be overwritten with nothing that can be served.
fn holds_metadata(side: &Side) -> Result<()> {
    if side.has_complete_metadata() {
        return Ok(());
    }
    let why = side.unread.as_deref().unwrap_or("there is no complete metadata on it");
    Err(Error::new(Kind::Refused, format!("{} cannot be kept: {why}", side.node))
        .nothing_changed()
        .hint("keep the side that has this cluster's metadata (`mfsctl split-brain show`)"))
}

/// Once DRBD copies, it is decided which side is kept.
fn refuse_overwritten(kept: &Side) -> Result<()> {
    let targets = ["SyncTarget", "PausedSyncT", "WFBitMapT", "StartingSyncT", "WFSyncUUID", "Behind"];
    if !targets.contains(&kept.connection.as_str()) {
        return Ok(());
    }
    Err(Error::new(Kind::Refused, format!("{} is being overwritten already ({})", kept.node, kept.connection)).hint(
        "the other side was kept: run it again with `--keep` and that one; a copy of what was discarded is in /var/lib/mfs-ha/split-brain",
    ))
}

fn announce(
    operation: &Operation,
    plan: &Plan,
    kept: &Side,
    discarded: &Side,
    loss: Option<&str>,
    verdict: &Verdict,
    saved_as: SideBackup,
) {
    let (keep, discard) = (&kept.node, &discarded.node);
    let mut lines = vec![operation.text(plan, false), format!("{keep} is kept unchanged.")];
    lines.push(match loss {
        Some(loss) => format!("{discard} is discarded: {loss}."),
        None => format!("{discard} is discarded; it has no change of its own."),
    });
    lines.push(match saved_as {
        SideBackup::Files => "Before that, its metadata and changelogs are saved there and here.".to_owned(),
        SideBackup::Image => {
            format!("Before that, a block image of its volume is saved there. It then gets a full copy of {keep}'s volume.")
        }
    });
    if discarded.listening {
        lines.push(format!(
            "{discard} serves now: its clients will hang until {keep}'s data are served. Files created since the split are then gone, and \
             programs that have them open get errors."
        ));
    }
    if verdict.keep.as_ref() == Some(discard) {
        lines.push(format!("WARNING: it is recommended to keep {discard}: {}", verdict.reason));
    }
    report::say(&operation.masker.mask(&lines.join("\n")));
}

struct Healing {
    playbook: Playbook,
    options: RunOptions,
    total: Results,
    copy: Option<(String, PathBuf, u64)>,
    /// The block image that was saved instead of a copy: `NODE:DIRECTORY`, and its size in bytes.
    image: Option<(String, u64)>,
}

impl Healing {
    fn plan(&self, cluster: &Cluster, state: &ClusterState, only: &[&str]) -> Result<Plan> {
        plan::plan(&self.playbook, cluster, state, &Scope::of(cluster.names(Role::Master), only), &self.options)
    }

    /// Runs the named stages for a state; false when a host stopped.
    fn act(&mut self, operation: &mut Operation, state: &ClusterState, only: &[&str]) -> Result<bool> {
        let plan = self.plan(operation.cluster, state, only)?;
        run::add(&mut self.total, operation.run(&plan));
        Ok(run::well(&self.total))
    }

    /// All of it; true when every step went well.
    fn heal(&mut self, operation: &mut Operation, state: &ClusterState, discard: &str) -> Result<bool> {
        let mut well = self.act(operation, state, BEFORE)?;
        let (action, secured) = match backup_kind(&self.options) {
            SideBackup::Files => ("bring the copy here", well.then(|| self.fetch(operation, discard))),
            SideBackup::Image => ("verify the image", well.then(|| self.locate_image(operation, discard))),
        };
        if let Some(Err(reason)) = secured {
            let stopped = Stopped { action: Some(action.to_owned()), ..Stopped::at("save", StopKind::Failed, reason) };
            self.total.entry(discard.to_owned()).or_default().stopped = Some(stopped);
            well = false;
        }
        if !well {
            // Nothing is discarded yet: whoever served is to serve again.
            self.go_back(operation, state)?;
            return Ok(false);
        }
        let state = operation.observe(&operation.cluster.names(Role::Master));
        self.act(operation, &state, AFTER)
    }

    /// Ends the hold that this run set, so that the pair goes on as before.
    fn go_back(&mut self, operation: &mut Operation, state: &ClusterState) -> Result<()> {
        let plan = self.plan(operation.cluster, state, BEFORE)?;
        operation.monitor.note("nothing is discarded yet: undoing it");
        for (node, back) in operation.undo(&plan, &self.total) {
            self.total.entry(node).or_default().done.extend(back.done);
        }
        Ok(())
    }

    /// Brings the copy of the discarded side's metadata to this machine.
    fn fetch(&mut self, operation: &mut Operation, node: &str) -> std::result::Result<(), String> {
        let (interrupt, monitor, cluster) = (&operation.interrupt, &operation.monitor, &operation.cluster.name);
        let brought = operation.fleet.one(node, |slot| {
            let transport = slot.open().ok_or_else(|| format!("{node}: the connection is lost"))?;
            let saved = saved_copy::find(transport)?;
            let place = saved_copy::place(cluster, node, &saved)?;
            monitor.note(&format!("{node}: bringing {} of its metadata to {}", format::bytes(saved.bytes()), place.display()));
            let stop = |_| if interrupt.requested() { Err("stopped by the operator".to_owned()) } else { Ok(()) };
            saved_copy::bring(transport, &saved, &place, &mut { stop })?;
            Ok((format!("{node}:{}", saved.dir), place, saved.bytes()))
        });
        self.copy = Some(brought.unwrap_or_else(|| Err(format!("{node}: it is not in the inventory")))?);
        Ok(())
    }

    /// Records where the image is. It stays on its node: it may be as large as a disk.
    fn locate_image(&mut self, operation: &mut Operation, node: &str) -> std::result::Result<(), String> {
        let found =
            operation.fleet.one(node, |slot| backup::find_image(slot.open().ok_or_else(|| format!("{node}: the connection is lost"))?));
        let saved = found.unwrap_or_else(|| Err(format!("{node}: it is not in the inventory")))?;
        self.image = Some((format!("{node}:{}", saved.dir), saved.bytes()));
        Ok(())
    }

    /// What an earlier run left to do once the sides are connected.
    fn rest(&mut self, operation: &mut Operation, state: ClusterState, args: &ResolveArgs, found: State) -> Result<()> {
        let plan = self.plan(operation.cluster, &state, REST)?;
        if plan.is_empty() {
            report::say("nothing to do: there is no split brain, both sides are connected and equal");
            return Ok(());
        }
        report::say(&format!("{}; doing the remaining steps of an earlier run", found.words().0));
        if args.dry_run {
            return change::dry_run(operation, &plan, false);
        }
        operation.begin()?;
        let outcome = self.act(operation, &state, REST);
        self.finish_resolution(operation, outcome)
    }

    /// Records the end of the run, then verifies and reports it. `outcome` is whether every step succeeded.
    fn finish_resolution(&self, operation: &mut Operation, outcome: Result<bool>) -> Result<()> {
        let record = RunRecord::new(operation.run_result(run::well(&self.total)), &self.total);
        finish_run(operation, &record, |operation| self.verify_resolution(operation, outcome))
    }

    /// Prints where the discarded side is saved, also after an error. Then observes both sides again and builds the report.
    fn verify_resolution(&self, operation: &mut Operation, outcome: Result<bool>) -> Result<RunReport> {
        let copy =
            self.copy.as_ref().map(|(there, here, bytes)| json!({ "node": there, "here": here.display().to_string(), "bytes": bytes }));
        if let Some((there, here, bytes)) = &self.copy {
            report::say(&format!("the discarded side's metadata ({}) is saved:\n  {there}\n  {}", format::bytes(*bytes), here.display()));
        }
        let image = self.image.as_ref().map(|(there, bytes)| json!({ "node": there, "bytes": bytes }));
        if let Some((there, bytes)) = &self.image {
            report::say(&format!(
                "a block image of the discarded side's volume ({}) is saved:\n  {there}\n`mfsctl docs block image` says how to get the metadata out of it",
                format::bytes(*bytes)
            ));
        }
        let went_well = outcome?;
        let looked = look(operation.cluster, &mut operation.fleet);
        let state = looked.as_ref().map_or(State::Unknown, |sides| judge(&sides[0], &sides[1]).state);
        let stopped: Vec<String> = run::stopped(&self.total).iter().map(|line| operation.masker.mask(line)).collect();
        let document = json!({
            "run": operation.run_id, "seconds": operation.seconds(), "state": state, "copy": copy, "image": image, "stopped": stopped,
        });
        let verdict = self.resolution_verdict(operation, looked, state, went_well, &stopped);
        Ok(RunReport { document: Some(document), text: Vec::new(), verdict })
    }

    /// Returns the closing line if every step succeeded and both sides are in sync, and otherwise the error that says how to continue.
    fn resolution_verdict(
        &self,
        operation: &Operation,
        observed: Result<[Side; 2]>,
        state: State,
        steps_succeeded: bool,
        stopped: &[String],
    ) -> Result<Vec<String>> {
        let told = |text: String| operation.masker.mask(format!("{text}\n{}", stopped.join("\n")).trim_end());
        let again = "run the same command again: what is done stays done";
        let sides = match observed {
            Ok(sides) => sides,
            Err(error) => {
                return Err(Error::new(Kind::Unknown, told(format!("the result is not known: {}", error.message())))
                    .hint(format!("once both masters can be reached, {again}")));
            }
        };
        if steps_succeeded && state == State::InSync {
            let kept = self.options.keep.as_deref().unwrap_or_default();
            return Ok(vec![format!("healed: {kept} is kept, both sides are connected and equal ({} s)", operation.seconds())]);
        }
        let error = match operation.interrupt.requested() {
            true => Error::new(Kind::Interrupted, "stopped by the operator").hint(again),
            false => Error::new(Kind::Incomplete, told(format!("not finished: {}", state.words().0)))
                .hint(format!("fix what is shown above, then {again}")),
        };
        let files_not_saved = backup_kind(&self.options) == SideBackup::Files && self.copy.is_none() && state != State::InSync;
        let error = match files_not_saved && !operation.interrupt.requested() {
            true => error.hint("if files of the discarded side cannot be read, add `--image` to save its volume as a block image"),
            false => error,
        };
        match (sides.iter().any(|s| s.listening && s.vip), sides.iter().find(|s| !s.hold.is_empty())) {
            (false, Some(held)) => Err(error.hint(format!(
                "no master serves now, and the takeover on {} is paused for up to an hour: `mfsctl ha release` lets the masters serve as \
                 before",
                held.node
            ))),
            _ => Err(error),
        }
    }
}
