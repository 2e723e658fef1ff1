//! `mfsctl file repair`: recovers the unreadable chunks of files from their remaining replicas, or
//! gives them up. The entry point is [`run_file_repair`].

use std::collections::{BTreeMap, BTreeSet};
use std::ffi::OsString;
use std::net::Ipv4Addr;
use std::thread;
use std::time::{Duration, Instant};

use moosefs::protocol::files::{FileSystemSession, RepairCounts};
use serde_json::json;

use super::chunk_loop::wait_for_full_chunk_loop;
use super::disk_errors::dismiss_errors_of_sound_disks;
use super::repair_plan::{AcceptedLoss, RepairPlan};
use super::repair_preflight::{
    RepairProgress, check_chunkservers_available, check_disks_available,
};
use super::repair_targets::{
    DamagedFile, RepairTarget, find_all_damaged_files, find_named_files, find_unreadable_chunks,
};
use super::replicas::{RemainingReplicas, ReplicaFile, recover_on_node};
use crate::context::CommandContext;
use crate::error::{Error, ErrorKind, Result};
use crate::files::path;
use crate::plural::format_count;
use crate::report;
use crate::workflow::files::{self, error_with_path};
use crate::workflow::operation::Operation;

/// Maximum wait until a restarted chunkserver offers its recovered replicas.
pub const REGISTRATION_TIMEOUT: Duration = Duration::from_secs(1800);

/// Maximum wait for locked chunks. The master keeps a chunk locked for two minutes after a write; a
/// repair skips it and reports it as unchanged.
const LOCKED_CHUNK_TIMEOUT: Duration = Duration::from_secs(180);

/// Make damaged files readable again
///
/// Each unreadable chunk gets the data of its newest replica. If that one is
/// damaged, it is recovered, which restarts its chunkserver. Recovered data is
/// unverified, so check the file. Every remaining replica is first saved in
/// mfsctl-saved on its disk. If the newest cannot be recovered, the repair is
/// refused without --older or --zeros.
///
/// If only an older version of a chunk remains, the file gets that version. A chunk
/// without any replica is replaced with zeros. This cannot be undone: the rest of
/// the file becomes readable, but the missing data is lost permanently. The repair
/// is therefore refused while a chunkserver is offline, in maintenance, or not
/// using all its disks. Name a permanently failed chunkserver or disk with
/// --without. If only an older version remains, mfsctl first waits until the master
/// has checked all chunks once, which may repair the file. It then shows the
/// version and the length of each replica, and asks for confirmation.
///
/// Run `mfsctl snapshot create PATH` first to keep zeroed chunks recoverable: if
/// the failed disk or chunkserver returns, the snapshot becomes readable again.
///
/// With --keep, it instead repairs files whose replicas differ, which `mfsctl file
/// check --compare` lists. The replica on that node is kept. Those that differ from
/// it are moved to mfsctl-saved on their disks, which restarts their chunkservers
/// one at a time. The master then replaces them.
///
/// Exit status: 0 repaired, or nothing to repair, 1 failed, 2 wrong path, 3
/// refused and nothing changed, 4 some chunks are not repaired, 5 locked, 130
/// interrupted.
///
/// Examples:
///   mfsctl file repair /business1/db/data.ibd
///   mfsctl file repair /business1/a /business1/b --dry-run
///   mfsctl file repair --all
///   mfsctl file repair /business1/a --without node5
///   mfsctl file repair /business1/a --keep node3
#[derive(Debug, clap::Args)]
#[command(verbatim_doc_comment)]
pub struct FileRepairArgs {
    /// Files
    #[arg(required_unless_present = "all", value_name = "PATH")]
    pub paths: Vec<OsString>,
    /// Repair every file that has a missing chunk, deleted ones too, and dismiss the disk errors
    /// that a power cut has caused; with --keep, every file whose replicas differ
    #[arg(long, conflicts_with = "paths")]
    pub all: bool,
    /// Of replicas that differ, keep the one on this chunkserver (may be repeated: the first that
    /// has a replica counts)
    #[arg(long, value_name = "NODE", conflicts_with_all = ["older", "zeros"])]
    pub keep: Vec<String>,
    /// A permanently failed node or disk: node5, node5:/mnt/mfs2 (may be repeated)
    #[arg(long, value_name = "NODE[:DISK]")]
    pub without: Vec<String>,
    /// Go back to an older replica instead of a newer one that is damaged
    #[arg(long)]
    pub older: bool,
    /// Give up damaged replicas, even if they cannot be saved: each chunk gets an older version if
    /// one remains, and zeros otherwise
    #[arg(long)]
    pub zeros: bool,
    /// Print what would be lost, and stop
    #[arg(long)]
    pub dry_run: bool,
    /// Do not ask before acting
    #[arg(short, long)]
    pub yes: bool,
}

impl FileRepairArgs {
    fn accepted_loss(&self) -> AcceptedLoss {
        if self.zeros {
            AcceptedLoss::DamagedData
        } else if self.older {
            AcceptedLoss::OlderData
        } else {
            AcceptedLoss::None
        }
    }
}

/// Runs `mfsctl file repair`: after confirmation, recovers each unreadable chunk of the given
/// files, or replaces it with an older version or with zeros.
///
/// Refuses while a chunkserver or disk that may still hold the chunks is unavailable.
pub fn run_file_repair(context: &CommandContext, args: &FileRepairArgs) -> Result<()> {
    let paths = files::parse_paths(&args.paths)?;
    let cluster = context.load_cluster()?;
    let mut operation = Operation::new(context, &cluster)?;
    let (unknown_servers, named) = files::with_operation_session(&mut operation, |files| {
        let unknown_servers = check_chunkservers_available(
            &cluster,
            files,
            &args.without,
            RepairProgress::NotStarted,
        )?;
        Ok((unknown_servers, find_named_files(files, &paths)?))
    })?;
    let targets = if args.all { find_all_damaged_files(&mut operation)? } else { named };

    let damaged = find_lasting_damage(&mut operation, args, &targets, &unknown_servers)?;
    if damaged.is_empty() {
        context.record_nothing_to_do();
        report::print_message(
            "nothing is missing: every chunk has a readable replica; for replicas that differ, add \
             --keep NODE",
        );
        if context.is_json() {
            report::print_json(&json!({ "cluster": cluster.name, "files": [] }));
        }
        if args.all && !args.dry_run {
            dismiss_errors_of_sound_disks(&mut operation, &args.without);
        }
        return Ok(());
    }

    let unreadable = || damaged.iter().flat_map(|(_, chunks)| chunks);
    let replicas = RemainingReplicas::find(&mut operation, unreadable(), &args.without);
    if operation.interrupt.is_requested() {
        return Err(Error::interrupted_before_change());
    }

    let plan = RepairPlan::new(unreadable(), &replicas, args.accepted_loss());
    print_plan(&plan, &damaged);
    plan.ensure_newest_data_is_kept()?;
    if args.dry_run {
        if context.is_json() {
            let list =
                damaged.iter().map(|(target, chunks)| (&target.path, json!({ "missing": chunks })));
            files::print_path_list_json(&cluster.name, "files", list);
        }
        return Ok(());
    }

    // Another operator may be stopping the chunkserver with the other replicas.
    if !plan.recoveries_by_chunkserver().is_empty() {
        operation.lock_and_observe("file repair", false, &BTreeSet::new())?;
    }
    files::confirm_file_change(&mut operation, args.yes, &describe_consequences(&plan, &damaged))?;

    let targets: Vec<RepairTarget> = damaged.iter().map(|(target, _)| target.clone()).collect();
    let result = save_and_recover(&mut operation, &plan, &targets, &unknown_servers, &args.without)
        .and_then(|()| {
            repair_until_readable(&mut operation, &plan, &targets, &unknown_servers, &args.without)
        });
    if args.all && result.is_ok() {
        dismiss_errors_of_sound_disks(&mut operation, &args.without);
    }
    let repaired_files = files::finish_file_change(&mut operation, result)?;

    let recovered = damaged
        .iter()
        .map(|(_, chunks)| chunks.iter().filter(|chunk| plan.is_recovered(chunk)).count());
    print_repair_results(context, &cluster.name, repaired_files.iter().zip(recovered));
    Ok(())
}

/// Returns the files with unreadable chunks. Except in a dry run, it first lets the master repair
/// what it can.
fn find_lasting_damage(
    operation: &mut Operation,
    args: &FileRepairArgs,
    targets: &[RepairTarget],
    unknown_servers: &[(Ipv4Addr, u16)],
) -> Result<Vec<DamagedFile>> {
    let find_damage = |operation: &mut Operation| {
        files::with_operation_session(operation, |files| find_unreadable_chunks(files, targets))
    };

    let damaged = find_damage(operation)?;
    if damaged.is_empty() {
        return Ok(damaged);
    }
    check_disks_available(operation, unknown_servers, &args.without, RepairProgress::NotStarted)?;

    // If the master falls back by itself, it deletes the damaged replicas, which may be newer.
    let chunks = damaged.iter().flat_map(|(_, chunks)| chunks);
    let revertible = Vec::from_iter(chunks.filter(|chunk| chunk.has_fallback_version()));
    let may_lose_newer_data = revertible.iter().any(|chunk| chunk.has_damaged_copy());
    if args.dry_run || revertible.is_empty() || may_lose_newer_data {
        return Ok(damaged);
    }

    wait_for_full_chunk_loop(operation)?;
    find_damage(operation)
}

/// Prints what will happen to each unreadable chunk.
fn print_plan(plan: &RepairPlan, damaged: &[DamagedFile]) {
    for (target, chunks) in damaged {
        report::print_message(&format!("{}:", path::display_path(&target.path)));
        for line in chunks.iter().flat_map(|chunk| plan.describe(chunk)) {
            report::print_message(&format!("  {line}"));
        }
    }

    let mut unreadable = damaged.iter().flat_map(|(_, chunks)| chunks);
    if unreadable.any(|chunk| plan.becomes_zeros(chunk.chunk)) {
        report::print_message(
            "run `mfsctl snapshot create PATH` before the repair, so that you can recover the data \
             if a lost replica returns",
        );
    }
}

/// Returns what the operator has to confirm.
fn describe_consequences(plan: &RepairPlan, damaged: &[DamagedFile]) -> String {
    let mut parts = Vec::new();
    for ((node, _), replicas) in plan.recoveries_by_chunkserver() {
        parts.push(format!(
            "{} will be recovered on {node}, whose chunkserver will be restarted",
            format_count(replicas.len(), "chunk")
        ));
    }

    let count_discarded =
        |(_, chunks): &DamagedFile| chunks.iter().filter(|chunk| !plan.is_recovered(chunk)).count();
    let discarded: Vec<usize> =
        damaged.iter().map(count_discarded).filter(|count| *count > 0).collect();
    if !discarded.is_empty() {
        parts.push(format!(
            "{} of {} will be discarded permanently",
            format_count(discarded.iter().sum::<usize>(), "chunk"),
            format_count(discarded.len(), "file")
        ));
    }
    parts.join("; ")
}

/// Saves all remaining replicas, and then recovers the planned ones, one chunkserver at a time.
fn save_and_recover(
    operation: &mut Operation,
    plan: &RepairPlan,
    targets: &[RepairTarget],
    unknown_servers: &[(Ipv4Addr, u16)],
    dead: &[String],
) -> Result<()> {
    let failures = plan.replicas.save_all(operation);
    if operation.interrupt.is_requested() {
        return Err(Error::new(
            ErrorKind::Interrupted,
            "stopped by the operator before any file was repaired",
        ));
    }
    plan.ensure_no_failures("no file was repaired, because a replica cannot be saved", &failures)?;

    let cluster = operation.cluster;
    let observe = |operation: &mut Operation| {
        check_disks_available(operation, unknown_servers, dead, RepairProgress::Partial)?;
        files::with_operation_session(operation, |files| {
            check_chunkservers_available(cluster, files, dead, RepairProgress::Partial)?;
            let unreadable =
                find_unreadable_chunks(files, targets)?.into_iter().flat_map(|(_, chunks)| chunks);
            Ok(BTreeMap::from_iter(unreadable.map(|chunk| (chunk.chunk, chunk))))
        })
    };

    for (server @ (node, _), replicas) in plan.recoveries_by_chunkserver() {
        // A good replica that has appeared since the plan must not get an unverified twin.
        let unreadable = observe(operation)?;
        if !replicas.iter().all(|replica| unreadable.contains_key(&replica.chunk)) {
            return Err(changed_meanwhile_error());
        }

        recover_on_node(operation, server, &replicas, &plan.superseded_on(server))?;
        let waited = operation.wait_until(
            &format!("{node} offers the recovered chunks"),
            REGISTRATION_TIMEOUT,
            |operation, _| {
                let unreadable = observe(operation).map_err(|_| "its chunkserver is starting")?;
                let is_missing = |replica: &&ReplicaFile| {
                    let chunk = unreadable.get(&replica.chunk);
                    chunk.is_some_and(|chunk| !chunk.has_undamaged_copy_at(replica.endpoint))
                };
                if replicas.iter().any(is_missing) {
                    Err("some are still missing".to_owned())
                } else {
                    Ok(())
                }
            },
        );
        let kind = if operation.interrupt.is_requested() {
            ErrorKind::Interrupted
        } else {
            ErrorKind::Incomplete
        };
        waited.map_err(|reason| {
            Error::new(kind, reason).hint("check `mfsctl status`, and run the same command again")
        })?;
    }
    Ok(())
}

/// Has the master repair a file, unless that would discard data that the operator has not given up.
fn repair_as_planned(
    files: &mut FileSystemSession,
    plan: &RepairPlan,
    target: &RepairTarget,
) -> Result<RepairCounts> {
    let mut unreadable = find_unreadable_chunks(files, std::slice::from_ref(target))?
        .into_iter()
        .flat_map(|(_, chunks)| chunks);
    if !unreadable.all(|chunk| plan.allows_repair_by_master(&chunk)) {
        return Err(changed_meanwhile_error());
    }

    files.repair_file(target.inode).map_err(|error| error_with_path(&target.path, error))
}

pub fn changed_meanwhile_error() -> Error {
    Error::new(ErrorKind::Incomplete, "the state of the chunks has changed during the repair")
        .hint("run the same command again")
}

/// Asks the master to repair the files, which gives up their missing chunks, and repeats that until
/// every chunk is readable or [`LOCKED_CHUNK_TIMEOUT`] has passed. Returns the repair counts for
/// each path.
fn repair_until_readable(
    operation: &mut Operation,
    plan: &RepairPlan,
    targets: &[RepairTarget],
    unknown_servers: &[(Ipv4Addr, u16)],
    dead: &[String],
) -> Result<Vec<(Vec<u8>, RepairCounts)>> {
    let cluster = operation.cluster;
    let started_at = Instant::now();
    let mut repaired_files = vec![RepairCounts::default(); targets.len()];
    loop {
        // A chunkserver or disk may have gone away during the confirmation prompt, or between two
        // attempts.
        let untouched = repaired_files.iter().all(|sum| *sum == RepairCounts::default());
        let progress = if untouched { RepairProgress::NotStarted } else { RepairProgress::Partial };
        check_disks_available(operation, unknown_servers, dead, progress)?;

        let still_damaged = files::with_operation_session(operation, |files| {
            check_chunkservers_available(cluster, files, dead, progress)?;
            for (target, sum) in targets.iter().zip(&mut repaired_files) {
                sum.add_attempt(repair_as_planned(files, plan, target)?);
            }
            find_unreadable_chunks(files, targets)
        })?;
        let chunks: usize = still_damaged.iter().map(|(_, chunks)| chunks.len()).sum();

        if chunks == 0 {
            return Ok(targets
                .iter()
                .map(|target| target.path.clone())
                .zip(repaired_files)
                .collect());
        }

        if operation.interrupt.is_requested() || started_at.elapsed() > LOCKED_CHUNK_TIMEOUT {
            let kind = if operation.interrupt.is_requested() {
                ErrorKind::Interrupted
            } else {
                ErrorKind::Incomplete
            };
            return Err(Error::new(
                kind,
                format!(
                    "{} still missing: the master has not finished discarding",
                    format_count(chunks, "chunk is")
                ),
            )
            .hint("run the same command again in a few minutes"));
        }

        let note =
            format!("{}, {} s", format_count(chunks, "chunk"), started_at.elapsed().as_secs());
        files::show_file_progress(
            &operation.monitor,
            "waiting for chunks that the master has locked",
            0.0,
            note,
        );
        thread::sleep(Duration::from_secs(2));
    }
}

/// Prints, for each file, the master's counts and how many chunks were recovered before.
fn print_repair_results<'a>(
    context: &CommandContext,
    cluster_name: &str,
    results: impl Iterator<Item = (&'a (Vec<u8>, RepairCounts), usize)>,
) {
    if context.is_json() {
        let list = results.map(|((path, repaired), recovered)| {
            (path, json!({ "chunks": repaired, "recovered": recovered }))
        });
        return files::print_path_list_json(cluster_name, "files", list);
    }

    for ((path, RepairCounts { unchanged, erased, older }), recovered) in results {
        let path = path::display_path(path);
        let readable = (*unchanged as usize).saturating_sub(recovered);
        report::print_message(&format!(
            "{path}: {} zeroed, {older} reverted to an older version, {} readable",
            format_count(erased, "chunk was"),
            format_count(readable, "was")
        ));
        if recovered > 0 {
            report::print_message(&format!(
                "{path}: {} recovered; the data is unverified, so check the \
                 file",
                format_count(recovered, "chunk was")
            ));
        }
    }
}
