//! `mfsctl restore-meta`: metadata that is damaged or gone, from the best of what is left.

mod act;
mod carry;
mod look;
mod rehearse;
mod repair;
mod target;

use std::path::PathBuf;

use crate::context::Context;
use crate::error::{Error, Kind, Result};
use crate::health::restore::{Choice, Judgement, Source};
use crate::report::{self, table};
use crate::workflow::operation::Operation;

use look::RestoreSnapshot;

/// Restore the metadata from the best copy there is
///
/// Checks the volume, every metalogger, copies of earlier restores, and backups on
/// this machine. For each it shows the newest change, damage, and why it is used or
/// not. --list prints only that; nothing is changed.
///
/// --rehearse builds the metadata with mfsmaster in a scratch directory of a node,
/// shows the result and how long it took, and removes it again. The cluster is not
/// touched.
///
/// Without these flags it restores. It shows what will be lost, and asks. Then it
/// pauses the takeover, stops masters and metaloggers, saves copies of everything
/// on the nodes, builds the metadata in a scratch directory, and checks version and
/// id. Only then it replaces the old metadata, lets the takeover start the master,
/// checks it from the clients' side, and starts the metaloggers. Any failure before
/// the replacement is undone. It can be stopped at any time and run again.
///
/// --repair-volume first repairs the file system on the volume, if a master has
/// recorded corruption or the volume cannot be read. It stops the service, saves
/// the metadata (as a block image if the files cannot be read), runs xfs_repair,
/// and checks the file system. The restore then verifies the metadata and serves
/// it.
///
/// If changes will be lost, you must type the version that it goes back to. --yes
/// is not enough for that; in scripts use --accept-loss VERSION.
///
/// Exit status: 0 done or nothing to do, 1 there is nothing to restore from, or a
/// rehearsal failed, 2 wrong flags or inventory, 3 refused and nothing changed, 4
/// not finished (run it again), 5 another operator is at work, 6 failed and
/// everything is as before, 7 the result is not known, 130 interrupted.
///
/// Examples:
///   mfsctl restore-meta --list
///   mfsctl restore-meta --rehearse
///   mfsctl restore-meta --dry-run
///   mfsctl restore-meta
///   mfsctl restore-meta --from node2
///   mfsctl restore-meta --repair-volume
///   mfsctl restore-meta --from /srv/mfs/2026-01-01 --accept-loss 120034 --yes
#[derive(Debug, clap::Args)]
#[command(verbatim_doc_comment)]
pub struct Args {
    /// List everything that can be restored, the best copy first, and stop
    #[arg(long, conflicts_with_all = ["rehearse", "from", "dry_run", "accept_loss"])]
    pub list: bool,
    /// Test the restore in a scratch directory, show the result, and clean up
    #[arg(long, conflicts_with = "accept_loss")]
    pub rehearse: bool,
    /// With --rehearse: the node to do it on [default: one with mfsmaster that does not serve]
    #[arg(long, value_name = "NODE", requires = "rehearse")]
    pub on: Option<String>,
    /// Use this copy: `volume`, the node of a metalogger, NODE:PATH of a saved copy, or a directory here
    #[arg(long, value_name = "SOURCE")]
    pub from: Option<String>,
    /// A directory of backups on this machine (may be repeated)
    #[arg(long, value_name = "DIR")]
    pub backups: Vec<PathBuf>,
    /// Leave out this change and all later ones: when mfsmaster cannot read it
    #[arg(long, value_name = "CHANGE", conflicts_with = "list")]
    pub before_change: Option<u64>,
    /// Do not continue a restore that was not finished: begin a new one
    #[arg(long, conflicts_with_all = ["list", "rehearse"])]
    pub start_over: bool,
    /// Repair a corrupt file system on the volume first
    #[arg(long, conflicts_with_all = ["list", "rehearse"])]
    pub repair_volume: bool,
    /// Print what would be done and stop
    #[arg(long)]
    pub dry_run: bool,
    /// Do not ask before acting (never covers the loss of changes)
    #[arg(short, long)]
    pub yes: bool,
    /// Accept that changes are lost: the version that it goes back to
    #[arg(long, value_name = "VERSION")]
    pub accept_loss: Option<u64>,
}

pub fn run(context: &Context, args: &Args) -> Result<()> {
    let cluster = context.cluster()?;
    let mut operation = Operation::new(context, &cluster)?;
    let backups = read(&mut operation, backups(args))?;
    if !args.list && !args.rehearse {
        return act::restore(&mut operation, args, &backups);
    }
    let seen = see(&mut operation, &backups)?;
    if args.rehearse {
        return rehearse::rehearse(&mut operation, args, &seen);
    }
    let judgement = seen.judge(None)?;
    choose(&operation, &seen, &judgement)?;
    print(&operation, &seen, &judgement);
    Ok(())
}

/// The directories named, and the one `--from` names, if it is one.
fn backups(args: &Args) -> Vec<PathBuf> {
    let from = args.from.as_ref().filter(|from| from.contains('/') && !from.contains(':')).map(PathBuf::from);
    args.backups.iter().cloned().chain(from).collect()
}

/// Reads the backups here, once and before anything else: many large ones take longer than the operator lock waits for a sign of life, and
/// than clients should wait.
fn read(operation: &mut Operation, dirs: Vec<PathBuf>) -> Result<Vec<Source>> {
    operation.meanwhile(move || look::of_backups(&dirs))?
}

/// Looks at everything, without the operator lock.
fn see(operation: &mut Operation, backups: &[Source]) -> Result<RestoreSnapshot> {
    let monitor = &operation.monitor;
    look::look(operation.cluster, &mut operation.fleet, backups.to_vec(), None, &|e| monitor.show(&e))
}

/// The choice, or everything there is and that nothing of it can be used.
fn choose(operation: &Operation, seen: &RestoreSnapshot, judgement: &Judgement) -> Result<Choice> {
    if let Some(choice) = &judgement.choice {
        return Ok(choice.clone());
    }
    print(operation, seen, judgement);
    if judgement.id.is_none() && judgement.sources.iter().any(|source| source.reach.is_some()) {
        return Err(Error::new(Kind::Failed, judgement.id_from.clone())
            .nothing_changed()
            .hint("a chunkserver that can be reached shows it; `--backups` with one backup leaves out the others"));
    }
    Err(Error::new(Kind::Failed, "there is nothing to restore from")
        .nothing_changed()
        .hint("bring back the nodes that could not be reached, or name backups with --backups DIR"))
}

/// The choice, without what `--before-change` leaves out.
fn up_to(args: &Args, choice: Choice) -> Result<Choice> {
    let Some(change) = args.before_change else { return Ok(choice) };
    choice.until(change).map_err(|why| Error::input(format!("--before-change {change}: {why}")))
}

fn print(operation: &Operation, seen: &RestoreSnapshot, judgement: &Judgement) {
    if operation.context.json() {
        report::json(&report::restore::document(operation.cluster, judgement, &seen.unreachable));
    } else {
        let width = table::terminal_width().unwrap_or(140);
        report::data(&report::restore::render(operation.cluster, judgement, operation.context.color, Some(width)));
    }
    for (node, reason) in &seen.unreachable {
        report::say(&format!("{node} could not be reached: {reason}"));
    }
}
