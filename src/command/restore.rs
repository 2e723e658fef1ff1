//! `mfsctl restore-meta`: restores damaged or lost metadata from the best remaining copy. The entry
//! point is [`run_restore_meta`].

mod apply;
mod confirm;
mod execute;
mod node_backups;
mod outcome;
mod rebuild;
mod rehearse;
mod repair;
mod sources;
mod target;
mod volume_failure;

use std::path::PathBuf;

use sources::RestoreSnapshot;

use crate::context::CommandContext;
use crate::error::{Error, ErrorKind, Result};
use crate::health::restore::{RestoreAssessment, RestoreChoice, RestoreSource};
use crate::report::{self, table};
use crate::workflow::operation::Operation;

/// Restore the metadata from the best available copy
///
/// Checks the volume, every metalogger, copies of earlier restores, the newest
/// scheduled backups on the nodes, and backups on the control node. For each source
/// it shows the newest change, damage, and why it is used or not. --list prints
/// only this list; nothing is changed.
///
/// --rehearse runs a test restore: it builds the metadata with mfsmaster in a
/// scratch directory on a node, shows the result and the duration, and removes the
/// directory. The cluster is not changed.
///
/// Without these flags, mfsctl shows what will be lost and asks for confirmation.
/// It then pauses automatic failover, stops masters and metaloggers, saves copies
/// of everything on the nodes, builds the metadata in a scratch directory, and
/// verifies its version and id. Only then does it replace the old metadata, let the
/// HA agent start the master, check the master from the clients, and start the
/// metaloggers. Any failure before the replacement is rolled back. You can
/// interrupt the command at any time and run it again.
///
/// --repair-volume first repairs the file system on the volume, if a master has
/// recorded corruption or the volume cannot be read. It stops the service, saves
/// the metadata (as a block image if the files cannot be read), runs xfs_repair,
/// and checks the file system. The restore then verifies the metadata and serves
/// it.
///
/// If neither master has a usable volume, mfsctl saves what is readable on both,
/// erases them, and provisions the masters before the restore. It also offers that
/// if xfs_repair fails, or if the volume is too full. Confirm the erasure by typing
/// the cluster's name; in scripts use --erase CLUSTER.
///
/// If changes will be lost, confirm by typing the target version. --yes is not
/// enough for that; in scripts use --accept-rollback-to VERSION.
///
/// Exit status: 0 done or nothing to do, 1 there is nothing to restore from, or a
/// test restore failed, 2 wrong flags or inventory, 3 refused and nothing changed,
/// 4 not finished (run it again), 5 another operator is at work, 6 failed and
/// everything is as before, 7 the result is not known, 130 interrupted.
///
/// Examples:
///   mfsctl restore-meta --list
///   mfsctl restore-meta --rehearse
///   mfsctl restore-meta --dry-run
///   mfsctl restore-meta
///   mfsctl restore-meta --from node2
///   mfsctl restore-meta --repair-volume
///   mfsctl restore-meta --from /srv/backup --accept-rollback-to 120034 --yes
#[derive(Debug, Clone, clap::Args)]
#[command(verbatim_doc_comment)]
pub struct RestoreMetaArgs {
    /// List everything that can be restored, the best copy first, and stop
    #[arg(long, conflicts_with_all = ["rehearse", "from", "dry_run", "accept_rollback_to"])]
    pub list: bool,
    /// Test the restore in a scratch directory, show the result, and clean up
    #[arg(long, conflicts_with = "accept_rollback_to")]
    pub rehearse: bool,
    /// With --rehearse: the node to test on [default: one that has mfsmaster and is not active]
    #[arg(long, value_name = "NODE", requires = "rehearse")]
    pub on: Option<String>,
    /// Use this copy: `volume`, the node of a metalogger, NODE:PATH of a saved copy or a backup, or
    /// a local directory
    #[arg(long, value_name = "SOURCE")]
    pub from: Option<String>,
    /// A directory of backups on the control node (may be repeated)
    #[arg(long, value_name = "DIR")]
    pub backups: Vec<PathBuf>,
    /// Skip this change and all later ones, if mfsmaster cannot read it
    #[arg(long, value_name = "CHANGE", conflicts_with = "list")]
    pub before_change: Option<u64>,
    /// Start a new restore instead of resuming an unfinished one
    #[arg(long, conflicts_with_all = ["list", "rehearse"])]
    pub start_over: bool,
    /// Repair a corrupt file system on the volume first
    #[arg(long, conflicts_with_all = ["list", "rehearse"])]
    pub repair_volume: bool,
    /// Restore onto new volumes, even if an old one looks usable
    #[arg(long, conflicts_with_all = ["list", "rehearse", "repair_volume"])]
    pub rebuild_volumes: bool,
    /// Confirm that volumes of this cluster are ERASED, if they must be rebuilt
    #[arg(long, value_name = "CLUSTER", conflicts_with_all = ["list", "rehearse"])]
    pub erase: Option<String>,
    /// Do not save a block image: erase the volume even if its files cannot be saved
    #[arg(long, conflicts_with_all = ["list", "rehearse"])]
    pub no_image: bool,
    /// Print what would be done and stop
    #[arg(long)]
    pub dry_run: bool,
    /// Do not ask before acting (never covers the loss of changes)
    #[arg(short, long)]
    pub yes: bool,
    /// Accept the loss of the changes after this version, which the plan names
    #[arg(long, alias = "accept-loss", value_name = "VERSION")]
    pub accept_rollback_to: Option<u64>,
}

/// Runs `mfsctl restore-meta`: lists the restore sources (`--list`), rehearses a restore
/// (`--rehearse`), or restores the metadata.
pub fn run_restore_meta(context: &CommandContext, args: &RestoreMetaArgs) -> Result<()> {
    let cluster = context.load_cluster()?;
    let mut operation = Operation::new(context, &cluster)?;
    let mut backups = load_backups(&mut operation, backup_directories(args))?;
    backups.extend(node_backups::find_node_backups(&mut operation, args.from.as_deref()));
    if !args.list && !args.rehearse {
        return apply::repair_and_restore(&mut operation, args, &backups);
    }

    let snapshot = observe_without_lock(&mut operation, &backups)?;
    if args.rehearse {
        return rehearse::rehearse_restore(&mut operation, args, &snapshot);
    }

    let assessment = snapshot.assess_sources(None)?;
    require_restore_choice(&operation, &snapshot, &assessment)?;
    print_restore_sources(&operation, &snapshot, &assessment);
    Ok(())
}

/// Returns the local directories to search for backups: those of `--backups`, and the value of
/// `--from` if it is a local path.
fn backup_directories(args: &RestoreMetaArgs) -> Vec<PathBuf> {
    let from = args
        .from
        .as_ref()
        .filter(|from| from.contains('/') && !from.contains(':'))
        .map(PathBuf::from);
    args.backups.iter().cloned().chain(from).collect()
}

/// Reads the local backups in `dirs` on a background thread, and returns them as restore sources.
///
/// This is done once, before anything else: reading many large backups takes longer than the
/// operator lock's keep-alive timeout, and longer than clients should wait.
fn load_backups(operation: &mut Operation, dirs: Vec<PathBuf>) -> Result<Vec<RestoreSource>> {
    operation.run_with_keepalive(move || sources::read_backup_sources(&dirs))?
}

/// Observes the cluster and the restore sources on its nodes without taking the operator lock.
/// `backups` are added to the sources.
fn observe_without_lock(
    operation: &mut Operation,
    backups: &[RestoreSource],
) -> Result<RestoreSnapshot> {
    let monitor = &operation.monitor;
    sources::observe_restore_sources(
        operation.cluster,
        &mut operation.fleet,
        backups.to_vec(),
        None,
        &|e| monitor.show_event(&e),
    )
}

/// Returns the source selection that the assessment recommends. If there is none, prints all
/// sources and returns an error.
fn require_restore_choice(
    operation: &Operation,
    snapshot: &RestoreSnapshot,
    assessment: &RestoreAssessment,
) -> Result<RestoreChoice> {
    if let Some(choice) = &assessment.choice {
        return Ok(choice.clone());
    }

    print_restore_sources(operation, snapshot, assessment);
    let has_usable_source = assessment.sources.iter().any(|source| source.reach.is_some());
    if assessment.id.is_none() && has_usable_source {
        return Err(Error::new(ErrorKind::Failed, assessment.id_origin.clone())
            .nothing_changed()
            .hint(
                "a reachable chunkserver identifies the file system; or pass a single backup with \
                 `--backups` to exclude the others",
            ));
    }
    Err(Error::new(ErrorKind::Failed, "there is nothing to restore from")
        .nothing_changed()
        .hint("bring the unreachable nodes back online, or name backups with --backups DIR"))
}

/// Limits `choice` to the changes before `--before-change`, if that flag is given. Returns an input
/// error if the source does not cover that change.
fn apply_before_change(args: &RestoreMetaArgs, choice: RestoreChoice) -> Result<RestoreChoice> {
    let Some(change) = args.before_change else { return Ok(choice) };
    choice
        .truncate_before(change)
        .map_err(|reason| Error::input(format!("--before-change {change}: {reason}")))
}

/// Prints the assessed restore sources as a table or as JSON, followed by the unreachable nodes.
fn print_restore_sources(
    operation: &Operation,
    snapshot: &RestoreSnapshot,
    assessment: &RestoreAssessment,
) {
    if operation.context.is_json() {
        report::print_json(&report::restore::restore_sources_json(
            operation.cluster,
            assessment,
            &snapshot.unreachable,
        ));
    } else {
        let width = table::terminal_width().unwrap_or(140);
        report::print_data(&report::restore::render_restore_sources(
            operation.cluster,
            assessment,
            operation.context.color,
            Some(width),
        ));
    }

    for (node, reason) in &snapshot.unreachable {
        report::print_message(&format!("{node} could not be reached: {reason}"));
    }
}
