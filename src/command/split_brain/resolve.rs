//! `mfsctl split-brain resolve`: keeps one side of the volume, and discards the other side's
//! changes after saving them. The entry point is [`run_split_brain_resolve`].

use std::path::PathBuf;

use serde_json::json;

use super::{backup, print_sides, probe_both_sides};
use crate::context::CommandContext;
use crate::engine::run::{self, HostResults, HostStop, StopKind};
use crate::error::{Error, ErrorKind, Result};
use crate::fact::volume_side::VolumeSide;
use crate::health::split_brain::{ReplicationDiagnosis, SplitBrainReport, diagnose_split_brain};
use crate::inventory::model::{Cluster, NodeRole};
use crate::playbook::plan::{self, ClusterPlan, PlanScope};
use crate::playbook::{self, Playbook};
use crate::report::{self, format, split_brain};
use crate::step::ha_agent::split_brain::side_backup_kind;
use crate::step::{ClusterState, RunOptions, SideBackup, SideRebuild};
use crate::workflow::change::{self, ensure_no_refused_or_unknown_hosts};
use crate::workflow::ha_agent::ensure_not_rolled_back;
use crate::workflow::nodes::require_master;
use crate::workflow::operation::{self, Operation, RunRecord};
use crate::workflow::outcome::{RunReport, finish_run};
use crate::workflow::saved_copy;

/// Stages that demote and save the discarded side. They run before its copy is downloaded.
const SAVE_STAGES: &[&str] = &["hold", "let-go", "save"];
/// Stages that run once the backup is secured: they discard the changes, resync and resume the
/// service.
const DISCARD_STAGES: &[&str] =
    &["hold", "part", "discard", "connect", "synchronise", "release", "serving"];
/// Stages that remain once the two sides are connected.
const POST_CONNECT_STAGES: &[&str] = &["synchronise", "release", "serving"];

/// Repair a split brain: keep one side, discard the changes of the other
///
/// This also works for unrelated volumes, where one was recreated or belongs to
/// another cluster: then everything is copied from the side that is kept.
///
/// mfsctl shows both sides and asks for confirmation. It pauses automatic failover,
/// demotes the discarded side if it is active, and saves that side's metadata and
/// changelogs on its node and on the control node. The discarded side then drops
/// its changes and resyncs from the other side. Finally, the votes are released and
/// automatic failover resumes. You can interrupt the command at any time and run it
/// again.
///
/// If the discarded side cannot be mounted or shows no metadata, a block image of
/// its volume is saved on its node instead. If the image cannot be saved, nothing
/// is discarded.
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
pub struct SplitBrainResolveArgs {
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

/// Runs `mfsctl split-brain resolve`: after confirmation, saves the discarded side and resyncs it
/// from the kept one. If DRBD is already connected, only the remaining stages of an earlier run are
/// applied.
pub fn run_split_brain_resolve(
    context: &CommandContext,
    args: &SplitBrainResolveArgs,
) -> Result<()> {
    let cluster = context.load_cluster()?;
    let discard = discarded_master_name(&cluster, args)?;
    let playbook = playbook::load_embedded_playbook("split-brain")?;
    let mut operation = Operation::new(context, &cluster)?;
    let state = operation.lock_and_observe(
        "split-brain resolve",
        args.dry_run,
        &cluster.names_with_role(NodeRole::Master),
    )?;
    cluster.masters().into_iter().try_for_each(|master| ensure_not_rolled_back(&state, master))?;

    let sides = probe_both_sides(&cluster, &mut operation.fleet).map_err(Error::nothing_changed)?;
    let diagnosis = diagnose_split_brain(&sides[0], &sides[1]);
    // `sides` has the same order as the masters.
    let discarded_index = usize::from(cluster.masters()[0].name == args.keep);
    let kept = &sides[1 - discarded_index];
    let discarded = &sides[discarded_index];
    let options = RunOptions {
        surviving_master: Some(args.keep.clone()),
        operator: operation::operator_identity(),
        ..RunOptions::default()
    };
    let mut resolution = SplitBrainResolution {
        playbook,
        options,
        results: HostResults::new(),
        copy: None,
        image: None,
    };

    match diagnosis.state {
        ReplicationDiagnosis::InSync | ReplicationDiagnosis::Resyncing => {
            ensure_not_sync_target(kept)?;
            return resolution.finish_earlier_run(&mut operation, state, args, diagnosis.state);
        }
        // If neither side has usable metadata, one must still be chosen before it can be repaired
        // or restored.
        ReplicationDiagnosis::SplitBrain if !discarded.has_complete_metadata() => {}
        ReplicationDiagnosis::SplitBrain | ReplicationDiagnosis::Unrelated => {
            ensure_side_has_metadata(kept)?
        }
        other => {
            print_sides(context, &cluster, &sides, &diagnosis);
            return Err(Error::new(ErrorKind::Refused, other.description_and_fix().0)
                .nothing_changed()
                .hint(other.description_and_fix().1));
        }
    }

    if !context.is_json() || args.dry_run {
        print_sides(context, &cluster, &sides, &diagnosis);
    }
    ensure_disk_can_be_kept(kept)?;

    let saved_as = if args.image { SideBackup::Image } else { backup::choose_backup(discarded) };
    // A file system that needs an image may be damaged anywhere, so the blocks that changed since
    // the split are not enough to repair it.
    let needs_full_copy =
        diagnosis.state == ReplicationDiagnosis::Unrelated || saved_as == SideBackup::Image;
    resolution.options.side_rebuild = needs_full_copy.then_some(SideRebuild { backup: saved_as });
    backup::ensure_backup_space(&mut operation.fleet, discarded, saved_as)?;

    let full_plan = resolution.plan_stages(&cluster, &state, &[])?;
    ensure_no_refused_or_unknown_hosts(&operation, &[&full_plan])?;
    let loss = split_brain::describe_discarded_changes(
        diagnosis.exclusive_changes[discarded_index].as_ref(),
        diagnosis.common_version,
    );
    print_resolution_plan(
        &operation,
        &full_plan,
        kept,
        discarded,
        loss.as_deref(),
        &diagnosis,
        saved_as,
    );
    if args.dry_run {
        report::record_planned_steps(&operation.render_plan(&full_plan, false));
        return Ok(());
    }

    operation.confirm(args.yes, &format!("keep {}, discard {discard}", args.keep))?;
    if let Some(loss) = loss {
        operation.confirm_by_typing(
            &discard,
            args.discard.as_deref(),
            "--discard",
            &format!("{discard} loses: {loss}"),
        )?;
    }

    operation.journal_start()?;
    let outcome = resolution.save_and_discard(&mut operation, &state, &discard);
    resolution.finish_resolution(&mut operation, outcome)
}

/// Returns the name of the master that `--keep` does not name. Returns an input error if `--keep`
/// is not a master or `--discard` contradicts it.
fn discarded_master_name(cluster: &Cluster, args: &SplitBrainResolveArgs) -> Result<String> {
    let keep = require_master(cluster, "--keep", &args.keep)?;
    let other = &cluster.peer(keep).name;
    match &args.discard {
        Some(discard) if discard != other => Err(Error::input(format!(
            "--keep {} --discard {discard}: these contradict each other",
            args.keep
        ))
        .hint(format!("keeping {} discards {other}", args.keep))),
        _ => Ok(other.clone()),
    }
}

/// Refuses to keep a side whose DRBD disk state is neither UpToDate nor Consistent.
fn ensure_disk_can_be_kept(side: &VolumeSide) -> Result<()> {
    // A Consistent node was restarted and has not yet connected to its peer. It becomes UpToDate
    // when it connects as the sync source.
    if matches!(side.disk.as_str(), "UpToDate" | "Consistent") {
        return Ok(());
    }
    Err(Error::new(
        ErrorKind::Refused,
        format!("{} cannot be kept: its disk is {}", side.node, side.disk),
    )
    .nothing_changed()
    .hint(
        "bring up its volume first (`mfsctl provision --limit masters --only drbd`), or keep the \
         other side",
    ))
}

/// Refuses to keep a side that is not known to have complete metadata, because the other side would
/// be overwritten with data that cannot be served.
fn ensure_side_has_metadata(side: &VolumeSide) -> Result<()> {
    if side.has_complete_metadata() {
        return Ok(());
    }
    let reason = side.read_error.as_deref().unwrap_or("it has no complete metadata");
    Err(Error::new(ErrorKind::Refused, format!("{} cannot be kept: {reason}", side.node))
        .nothing_changed()
        .hint("keep the side that has this cluster's metadata (`mfsctl split-brain show`)"))
}

/// Refuses if the side to keep is already the target of a DRBD resync. Once a resync has started,
/// the surviving side cannot be changed.
fn ensure_not_sync_target(kept: &VolumeSide) -> Result<()> {
    let targets =
        ["SyncTarget", "PausedSyncT", "WFBitMapT", "StartingSyncT", "WFSyncUUID", "Behind"];
    if !targets.contains(&kept.connection.as_str()) {
        return Ok(());
    }
    Err(Error::new(
        ErrorKind::Refused,
        format!("{} is being overwritten already ({})", kept.node, kept.connection),
    )
    .hint(
        "an earlier run kept the other side: run this again with `--keep` for that side; a copy of \
         the discarded data is in /var/lib/mfs-ha/split-brain",
    ))
}

/// Prints the plan, what the discarded side loses and how it is saved, the effect on clients, and a
/// warning if the diagnosis recommends keeping the other side.
fn print_resolution_plan(
    operation: &Operation,
    plan: &ClusterPlan,
    kept: &VolumeSide,
    discarded: &VolumeSide,
    loss: Option<&str>,
    diagnosis: &SplitBrainReport,
    saved_as: SideBackup,
) {
    let keep = &kept.node;
    let discard = &discarded.node;
    let mut lines = vec![operation.render_plan(plan, false), format!("{keep} is kept unchanged.")];
    lines.push(match loss {
        Some(loss) => format!("{discard} is discarded: {loss}."),
        None => format!("{discard} is discarded; it has no change of its own."),
    });
    lines.push(match saved_as {
        SideBackup::Files => "Before that, its metadata and changelogs are saved on that node and \
                              on the control node."
            .to_owned(),
        SideBackup::Image => {
            format!(
                "Before that, a block image of its volume is saved on that node. The node then \
                 gets a full copy of {keep}'s volume."
            )
        }
    });
    if discarded.listening {
        lines.push(format!(
            "{discard} is active: its clients will hang until {keep}'s data is served. Files \
             created since the split are then lost, and processes that have them open get errors."
        ));
    }

    if diagnosis.keep.as_ref() == Some(discard) {
        lines.push(format!("WARNING: it is recommended to keep {discard}: {}", diagnosis.reason));
    }
    report::print_message(&operation.masker.mask(&lines.join("\n")));
}

/// The state of a split-brain resolution while it runs.
struct SplitBrainResolution {
    playbook: Playbook,
    options: RunOptions,
    results: HostResults,
    /// The saved files of the discarded side: `NODE:DIRECTORY`, the local directory, and their size
    /// in bytes.
    copy: Option<(String, PathBuf, u64)>,
    /// The block image that was saved instead of a copy: `NODE:DIRECTORY`, and its size in bytes.
    image: Option<(String, u64)>,
}

impl SplitBrainResolution {
    /// Plans the given stages of the `split-brain` playbook, or all if `stages` is empty, for both
    /// masters.
    fn plan_stages(
        &self,
        cluster: &Cluster,
        state: &ClusterState,
        stages: &[&str],
    ) -> Result<ClusterPlan> {
        plan::build_plan(
            &self.playbook,
            cluster,
            state,
            &PlanScope::for_hosts(cluster.names_with_role(NodeRole::Master), stages),
            &self.options,
        )
    }

    /// Plans the given stages for `state` and runs them. Returns `false` if a host has stopped.
    fn apply_stages(
        &mut self,
        operation: &mut Operation,
        state: &ClusterState,
        stages: &[&str],
    ) -> Result<bool> {
        let plan = self.plan_stages(operation.cluster, state, stages)?;
        run::merge_results(&mut self.results, operation.run_plan(&plan));
        Ok(run::all_succeeded(&self.results))
    }

    /// Saves the discarded side, secures that backup, and then discards its changes and resyncs it.
    /// Rolls back if the backup fails. Returns whether every step succeeded.
    fn save_and_discard(
        &mut self,
        operation: &mut Operation,
        state: &ClusterState,
        discarded_node: &str,
    ) -> Result<bool> {
        let mut succeeded = self.apply_stages(operation, state, SAVE_STAGES)?;
        let (action, secured) = match side_backup_kind(&self.options) {
            SideBackup::Files => (
                "download the copy",
                succeeded.then(|| self.download_copy(operation, discarded_node)),
            ),
            SideBackup::Image => (
                "verify the image",
                succeeded.then(|| self.locate_image(operation, discarded_node)),
            ),
        };

        if let Some(Err(reason)) = secured {
            let stopped = HostStop {
                action: Some(action.to_owned()),
                ..HostStop::in_stage("save", StopKind::Failed, reason)
            };
            self.results.entry(discarded_node.to_owned()).or_default().stopped = Some(stopped);
            succeeded = false;
        }

        if !succeeded {
            // Nothing is discarded yet, so the master that was serving can serve again.
            self.roll_back(operation, state)?;
            return Ok(false);
        }

        let state = operation.observe_hosts(&operation.cluster.names_with_role(NodeRole::Master));
        self.apply_stages(operation, &state, DISCARD_STAGES)
    }

    /// Releases the hold that this run set, so that the master pair continues as before.
    fn roll_back(&mut self, operation: &mut Operation, state: &ClusterState) -> Result<()> {
        let plan = self.plan_stages(operation.cluster, state, SAVE_STAGES)?;
        operation.monitor.print_note("nothing is discarded yet: rolling back");
        for (node, undo_result) in operation.undo_plan(&plan, &self.results) {
            self.results.entry(node).or_default().done.extend(undo_result.done);
        }
        Ok(())
    }

    /// Downloads the saved metadata of the discarded side from `node` to this machine, and records
    /// both locations.
    fn download_copy(
        &mut self,
        operation: &mut Operation,
        node: &str,
    ) -> std::result::Result<(), String> {
        let interrupt = &operation.interrupt;
        let monitor = &operation.monitor;
        let cluster = &operation.cluster.name;
        let downloaded = operation.fleet.with_slot(node, |slot| {
            let transport =
                slot.transport().ok_or_else(|| format!("{node}: the connection is lost"))?;
            let saved = saved_copy::find_saved_copy(transport)?;
            let local_dir = saved_copy::local_copy_directory(cluster, node, &saved)?;
            monitor.print_note(&format!(
                "{node}: downloading {} of its metadata to {}",
                format::format_bytes(saved.total_bytes()),
                local_dir.display()
            ));

            let check_interrupt = |_| {
                if interrupt.is_requested() {
                    Err("stopped by the operator".to_owned())
                } else {
                    Ok(())
                }
            };
            saved_copy::download_saved_copy(transport, &saved, &local_dir, &mut {
                check_interrupt
            })?;
            Ok((format!("{node}:{}", saved.dir), local_dir, saved.total_bytes()))
        });
        self.copy =
            Some(downloaded.unwrap_or_else(|| Err(format!("{node}: it is not in the inventory")))?);
        Ok(())
    }

    /// Has `node` verify the block image that it saved, and records its location. The image stays
    /// on the node, because it may be as large as a disk.
    fn locate_image(
        &mut self,
        operation: &mut Operation,
        node: &str,
    ) -> std::result::Result<(), String> {
        let found = operation.fleet.with_slot(node, |slot| {
            backup::find_saved_image(
                slot.transport().ok_or_else(|| format!("{node}: the connection is lost"))?,
            )
        });
        let saved = found.unwrap_or_else(|| Err(format!("{node}: it is not in the inventory")))?;
        self.image = Some((format!("{node}:{}", saved.dir), saved.total_bytes()));
        Ok(())
    }

    /// Runs the stages that an earlier run left unfinished after the sides were connected, and
    /// reports the result. Does nothing if none remain.
    fn finish_earlier_run(
        &mut self,
        operation: &mut Operation,
        state: ClusterState,
        args: &SplitBrainResolveArgs,
        sync_state: ReplicationDiagnosis,
    ) -> Result<()> {
        let plan = self.plan_stages(operation.cluster, &state, POST_CONNECT_STAGES)?;
        if plan.is_empty() {
            report::print_message(
                "nothing to do: there is no split brain, both sides are connected and in sync",
            );
            return Ok(());
        }

        report::print_message(&format!(
            "{}; doing the remaining steps of an earlier run",
            sync_state.description_and_fix().0
        ));
        if args.dry_run {
            return change::report_dry_run(operation, &plan, false);
        }

        operation.journal_start()?;
        let outcome = self.apply_stages(operation, &state, POST_CONNECT_STAGES);
        self.finish_resolution(operation, outcome)
    }

    /// Records the end of the run, then verifies and reports it. `outcome` is whether every step
    /// succeeded.
    fn finish_resolution(&self, operation: &mut Operation, outcome: Result<bool>) -> Result<()> {
        let record =
            RunRecord::new(operation.run_result(run::all_succeeded(&self.results)), &self.results);
        finish_run(operation, &record, |operation| self.verify_resolution(operation, outcome))
    }

    /// Prints where the discarded side is saved, also after an error. Then observes both sides
    /// again and builds the report.
    fn verify_resolution(
        &self,
        operation: &mut Operation,
        outcome: Result<bool>,
    ) -> Result<RunReport> {
        let copy = self.copy.as_ref().map(|(there, here, bytes)| {
            json!({
                "node": there,
                "here": here.display().to_string(),
                "bytes": bytes,
            })
        });
        if let Some((there, here, bytes)) = &self.copy {
            report::print_message(&format!(
                "the discarded side's metadata ({}) is saved:\n  {there}\n  {}",
                format::format_bytes(*bytes),
                here.display()
            ));
        }

        let image =
            self.image.as_ref().map(|(there, bytes)| json!({ "node": there, "bytes": bytes }));
        if let Some((there, bytes)) = &self.image {
            report::print_message(&format!(
                "a block image of the discarded side's volume ({}) is saved:\n  {there}\n\
                 `mfsctl docs block image` says how to get the metadata out of it",
                format::format_bytes(*bytes)
            ));
        }

        let went_well = outcome?;
        let looked = probe_both_sides(operation.cluster, &mut operation.fleet);
        let state = looked.as_ref().map_or(ReplicationDiagnosis::Unknown, |sides| {
            diagnose_split_brain(&sides[0], &sides[1]).state
        });
        let stopped: Vec<String> = run::format_stop_reasons(&self.results)
            .iter()
            .map(|line| operation.masker.mask(line))
            .collect();
        let document = json!({
            "run": operation.run_id,
            "seconds": operation.elapsed_seconds(),
            "state": state,
            "copy": copy,
            "image": image,
            "stopped": stopped,
        });
        let diagnosis = self.resolution_verdict(operation, looked, state, went_well, &stopped);
        Ok(RunReport { document: Some(document), text: Vec::new(), verdict: diagnosis })
    }

    /// Returns the closing line if every step succeeded and both sides are in sync, and otherwise
    /// the error that says how to continue.
    fn resolution_verdict(
        &self,
        operation: &Operation,
        observed: Result<[VolumeSide; 2]>,
        state: ReplicationDiagnosis,
        steps_succeeded: bool,
        stopped: &[String],
    ) -> Result<Vec<String>> {
        let with_stop_reasons = |text: String| {
            operation.masker.mask(format!("{text}\n{}", stopped.join("\n")).trim_end())
        };
        let again = "run the same command again: completed steps are kept";
        let sides = match observed {
            Ok(sides) => sides,
            Err(error) => {
                return Err(Error::new(
                    ErrorKind::Unknown,
                    with_stop_reasons(format!("the result is not known: {}", error.message())),
                )
                .hint(format!("once both masters can be reached, {again}")));
            }
        };

        if steps_succeeded && state == ReplicationDiagnosis::InSync {
            let kept = self.options.surviving_master.as_deref().unwrap_or_default();
            return Ok(vec![format!(
                "healed: {kept} is kept, both sides are connected and in sync ({} s)",
                operation.elapsed_seconds()
            )]);
        }

        let error = match operation.interrupt.is_requested() {
            true => Error::new(ErrorKind::Interrupted, "stopped by the operator").hint(again),
            false => Error::new(
                ErrorKind::Incomplete,
                with_stop_reasons(format!("not finished: {}", state.description_and_fix().0)),
            )
            .hint(format!("fix what is shown above, then {again}")),
        };
        let files_not_saved = side_backup_kind(&self.options) == SideBackup::Files
            && self.copy.is_none()
            && state != ReplicationDiagnosis::InSync;
        let error = match files_not_saved && !operation.interrupt.is_requested() {
            true => error.hint(
                "if files of the discarded side cannot be read, add `--image` to save its volume \
                 as a block image",
            ),
            false => error,
        };

        match (
            sides.iter().any(|s| s.listening && s.vip),
            sides.iter().find(|s| !s.hold.is_empty()),
        ) {
            (false, Some(held)) => Err(error.hint(format!(
                "no master is active, and automatic failover on {} is paused for up to an hour: \
                 `mfsctl ha resume` lets the masters serve as before",
                held.node
            ))),
            _ => Err(error),
        }
    }
}
