//! `mfsctl split-brain resolve`: keeps one side of the volume, and discards the other side's
//! changes after saving them. The entry point is [`run_split_brain_resolve`].

use super::outcome::finish_resolution;
use super::resolution::{POST_CONNECT_STAGES, SplitBrainResolution};
use super::{backup, print_sides, probe_both_sides};
use crate::context::CommandContext;
use crate::error::{Error, ErrorKind, Result};
use crate::fact::volume_side::VolumeSide;
use crate::health::discard::{assess_discard, may_share_mounts};
use crate::health::split_brain::{ReplicationDiagnosis, SplitBrainReport, diagnose_split_brain};
use crate::inventory::model::{Cluster, NodeRole};
use crate::playbook;
use crate::playbook::plan::ClusterPlan;
use crate::report::{self, split_brain};
use crate::step::{ClusterState, SideBackup, SideRebuild};
use crate::workflow::change::{self, ensure_no_refused_or_unknown_hosts};
use crate::workflow::ha_agent::ensure_not_rolled_back;
use crate::workflow::nodes::require_master;
use crate::workflow::operation::Operation;
use crate::workflow::rewind::REMOUNT_NOTICE;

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
/// Unless the kept side has every change of the other, you must type the name of
/// the discarded node. --yes is not enough for that; in scripts use --discard NODE.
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

    let masters = cluster.names_with_role(NodeRole::Master);
    let state = operation.lock_and_observe("split-brain resolve", args.dry_run, &masters)?;
    for master in cluster.masters() {
        ensure_not_rolled_back(&state, master)?;
    }

    let sides = probe_both_sides(&cluster, &mut operation.fleet).map_err(Error::nothing_changed)?;
    let diagnosis = diagnose_split_brain(&sides[0], &sides[1]);
    // `sides` has the same order as the masters.
    let discarded_index = usize::from(cluster.masters()[0].name == args.keep);
    let kept = &sides[1 - discarded_index];
    let discarded = &sides[discarded_index];
    let mut resolution = SplitBrainResolution::new(playbook, &args.keep);

    match diagnosis.state {
        ReplicationDiagnosis::InSync | ReplicationDiagnosis::Resyncing => {
            ensure_not_sync_target(kept)?;
            return finish_earlier_run(
                &mut operation,
                &mut resolution,
                state,
                args,
                diagnosis.state,
            );
        }
        // If neither side has usable metadata, one must still be chosen before it can be repaired
        // or restored.
        ReplicationDiagnosis::SplitBrain if !discarded.has_complete_metadata() => {}
        ReplicationDiagnosis::SplitBrain | ReplicationDiagnosis::Unrelated => {
            ensure_side_has_metadata(kept)?
        }
        other => {
            print_sides(context, &cluster, &sides, &diagnosis);
            let (description, fix) = other.description_and_fix();
            return Err(Error::new(ErrorKind::Refused, description).nothing_changed().hint(fix));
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

    let plan = resolution.plan_stages(&cluster, &state, &[])?;
    ensure_no_refused_or_unknown_hosts(&operation, &[&plan])?;
    let loss = split_brain::describe_discarded_changes(
        diagnosis.exclusive_changes[discarded_index].as_ref(),
        diagnosis.common_version,
    )
    .or_else(|| Some(format!("its changes, because {}", assess_discard(kept, discarded).doubt()?)));
    print_resolution_plan(
        &operation,
        &plan,
        kept,
        discarded,
        loss.as_deref(),
        &diagnosis,
        saved_as,
    );
    resolution.is_rewind = loss.is_some() && may_share_mounts(kept, discarded);
    if resolution.is_rewind {
        report::print_message(&format!("{} restarts its mfsmaster; {REMOUNT_NOTICE}", args.keep));
    }
    if args.dry_run {
        report::record_planned_steps(&operation.render_plan(&plan, false));
        return Ok(());
    }

    confirm_discard(&mut operation, args, &discard, loss.as_deref())?;
    operation.journal_start()?;
    let is_loss_accepted = loss.is_some() || args.discard.is_some();
    let outcome = resolution.save_and_discard(&mut operation, &state, &discard, is_loss_accepted);
    finish_resolution(&mut operation, &resolution, outcome)
}

/// Asks for confirmation. If changes are lost, the name of the discarded node must be typed too.
fn confirm_discard(
    operation: &mut Operation,
    args: &SplitBrainResolveArgs,
    discard: &str,
    loss: Option<&str>,
) -> Result<()> {
    operation.confirm(args.yes, &format!("keep {}, discard {discard}", args.keep))?;
    if let Some(loss) = loss {
        operation.confirm_by_typing(
            discard,
            args.discard.as_deref(),
            "--discard",
            &format!("{discard} loses: {loss}"),
        )?;
    }
    Ok(())
}

/// Runs the stages that an earlier run left unfinished after the sides were connected, and
/// reports the result. Does nothing if none remain.
fn finish_earlier_run(
    operation: &mut Operation,
    resolution: &mut SplitBrainResolution,
    state: ClusterState,
    args: &SplitBrainResolveArgs,
    sync_state: ReplicationDiagnosis,
) -> Result<()> {
    let plan = resolution.plan_stages(operation.cluster, &state, POST_CONNECT_STAGES)?;
    if plan.is_empty() {
        operation.context.record_nothing_to_do();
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
    let outcome = resolution.apply_stages(operation, &state, POST_CONNECT_STAGES);
    finish_resolution(operation, resolution, outcome)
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
