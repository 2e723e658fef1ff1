//! `mfsctl file repair`: gives up what of a file cannot come back, so that the rest can be read.

use std::ffi::OsString;
use std::net::Ipv4Addr;
use std::thread;
use std::time::{Duration, Instant};

use serde_json::json;

use crate::context::Context;
use crate::error::{Error, Kind, Result};
use crate::files::access::Need;
use crate::files::path;
use crate::health::repair::{hindrances, unknown_chunkservers, unread_disks};
use crate::inventory::model::{Cluster, Role};
use crate::protocol::MasterReport;
use crate::protocol::files::{CHUNK, ChunkCopies, Files, Repaired};
use crate::report::{self, format};
use crate::workflow::daemons;
use crate::workflow::files::{self, about};
use crate::workflow::operation::Operation;

/// Longest wait for two of the master's loops over all chunks, unless they are known to take longer.
const LOOPS: Duration = Duration::from_secs(3600);

/// Whether a repair has given up any chunk yet.
#[derive(Clone, Copy)]
enum RepairProgress {
    NotStarted,
    Partial,
}

/// A master leaves chunks alone that it has locked, for two minutes after a write, and calls them unchanged.
const LOCKED: Duration = Duration::from_secs(180);

/// Make damaged files readable again, without their missing chunks
///
/// If only an older version of a chunk is left, the file gets that version. A chunk
/// without any copy becomes zeros. This cannot be undone: the rest of the file can
/// be read again, but the missing data never comes back. So it is refused while a
/// chunkserver is away, in maintenance, or not using all its disks. If one is dead
/// for good, name it with --without. If an older version is left, it first waits
/// until the master has checked all chunks once, because that may repair the file.
/// It shows what would be lost, and asks.
///
/// `mfsctl snapshot create PATH` before it keeps a way back from the zeros: if a
/// dead disk or chunkserver returns after all, the snapshot can be read again.
///
/// Exit status: 0 repaired, or nothing is missing, 1 failed, 2 wrong path, 3
/// refused and nothing changed, 4 some chunks are still missing, 130 interrupted.
///
/// Examples:
///   mfsctl file repair /business1/db/data.ibd
///   mfsctl file repair /business1/a /business1/b --dry-run
///   mfsctl file repair /business1/a --without node5
#[derive(Debug, clap::Args)]
#[command(verbatim_doc_comment)]
pub struct RepairArgs {
    /// Files
    #[arg(required = true, value_name = "PATH")]
    pub paths: Vec<OsString>,
    /// What is dead for good: node5, or one disk, node5:/mnt/mfs2 (may be repeated)
    #[arg(long, value_name = "NODE[:DISK]")]
    pub without: Vec<String>,
    /// Print what would be lost, and stop
    #[arg(long)]
    pub dry_run: bool,
    /// Do not ask before acting
    #[arg(short, long)]
    pub yes: bool,
}

pub fn repair(context: &Context, args: &RepairArgs) -> Result<()> {
    let paths = files::paths(&args.paths)?;
    let cluster = context.cluster()?;
    let mut operation = Operation::new(context, &cluster)?;
    let (others, mut damaged) = files::within(&mut operation, Need::Look, |files| {
        let others = refuse(&cluster, files, &args.without, RepairProgress::NotStarted)?;
        Ok((others, look(files, &paths)?))
    })?;
    if !damaged.is_empty() {
        refuse_disks(&mut operation, &others, &args.without, RepairProgress::NotStarted)?;
    }
    if !args.dry_run && damaged.iter().flat_map(|(_, chunks)| chunks).any(ChunkCopies::is_only_old) {
        wait_for_loop(&mut operation)?;
        damaged = files::within(&mut operation, Need::Look, |files| look(files, &paths))?;
    }
    if damaged.is_empty() {
        report::say("nothing is missing: every chunk has a readable copy");
        if context.json() {
            report::json(&json!({ "cluster": cluster.name, "files": [] }));
        }
        return Ok(());
    }
    for (path, chunks) in &damaged {
        report::say(&format!("{}:", path::show(path)));
        chunks.iter().for_each(|chunk| report::say(&format!("  {}", loss(chunk))));
    }
    if damaged.iter().flat_map(|(_, chunks)| chunks).any(|chunk| !chunk.is_only_old()) {
        report::say("`mfsctl snapshot create PATH` before the repair keeps a way back, should a lost copy return some day");
    }
    if args.dry_run {
        if context.json() {
            files::json_list(&cluster.name, "files", damaged.iter().map(|(path, chunks)| (path, json!({ "missing": chunks }))));
        }
        return Ok(());
    }
    let chunks: usize = damaged.iter().map(|(_, chunks)| chunks.len()).sum();
    files::confirm(&mut operation, args.yes, &format!("{chunks} chunks of {} files will be given up for good", damaged.len()))?;
    let result = give_up(&mut operation, damaged.into_iter().map(|(path, _)| path).collect(), &others, &args.without);
    let done = files::finish(&mut operation, result)?;
    show(context, &cluster.name, &done);
    Ok(())
}

/// Gives up what is missing, until every chunk can be read.
fn give_up(
    operation: &mut Operation,
    paths: Vec<Vec<u8>>,
    others: &[(Ipv4Addr, u16)],
    without: &[String],
) -> Result<Vec<(Vec<u8>, Repaired)>> {
    let (cluster, began) = (operation.cluster, Instant::now());
    let mut done = vec![Repaired::default(); paths.len()];
    loop {
        // A chunkserver or disk may have gone while the question was open, or between two tries.
        let untouched = done.iter().all(|sum| *sum == Repaired::default());
        let progress = if untouched { RepairProgress::NotStarted } else { RepairProgress::Partial };
        refuse_disks(operation, others, without, progress)?;
        let left = files::within(operation, Need::Change, |files| {
            refuse(cluster, files, without, progress)?;
            for (path, sum) in paths.iter().zip(&mut done) {
                let entry = files.find(path).map_err(|e| about(path, e))?;
                sum.add(files.repair(entry.inode).map_err(|e| about(path, e))?);
            }
            look(files, &paths)
        })?;
        let chunks: usize = left.iter().map(|(_, chunks)| chunks.len()).sum();
        if chunks == 0 {
            return Ok(paths.into_iter().zip(done).collect());
        }
        if operation.interrupt.requested() || began.elapsed() > LOCKED {
            let kind = if operation.interrupt.requested() { Kind::Interrupted } else { Kind::Incomplete };
            return Err(Error::new(kind, format!("{chunks} chunks are still missing: the master did not give them up yet"))
                .hint("run the same command again in some minutes"));
        }
        let note = format!("{chunks} chunks, {} s", began.elapsed().as_secs());
        files::progress(&operation.monitor, "waiting for chunks that the master has locked", 0.0, note);
        thread::sleep(Duration::from_secs(2));
    }
}

/// Waits until the master has been round all its chunks once more. Where writes were cut off it expects other versions
/// than the chunkservers have, and repairs that by itself on its way.
fn wait_for_loop(operation: &mut Operation) -> Result<()> {
    report::say(
        "of some chunks there is only an older version; the master may repair that itself: waiting until it has checked all chunks once",
    );
    let (first, within) = last_loop(operation)?;
    let (mut ends, began) = (vec![first], Instant::now());
    // The first end may be of a loop that was under way.
    while ends.len() < 3 {
        if operation.interrupt.requested() {
            return Err(Error::interrupted_before_change());
        }
        if began.elapsed() > within {
            let message = format!("the master did not finish its check of all chunks within {} minutes", within.as_secs() / 60);
            return Err(Error::new(Kind::Refused, message)
                .nothing_changed()
                .hint("`mfsctl status -v` shows its work on chunks; run this again later"));
        }
        thread::sleep(Duration::from_secs(2));
        let (end, _) = last_loop(operation)?;
        if ends.last() != Some(&end) {
            ends.push(end);
        }
        let note = format!("{} s", began.elapsed().as_secs());
        files::progress(&operation.monitor, "waiting for the master's check of all chunks", (ends.len() - 1) as f64 / 2.0, note);
    }
    Ok(())
}

/// When the last one ended, and how long to wait for two more.
fn last_loop(operation: &mut Operation) -> Result<(Option<u32>, Duration)> {
    files::within(operation, Need::Look, |files| {
        let told = files.cluster()?;
        Ok((told.further.chunk_loop.and_then(|l| l.ended), patience(&told)))
    })
}

fn patience(told: &MasterReport) -> Duration {
    LOOPS.max(3 * told.chunk_loop_lasts())
}

/// Gives the chunkservers that the inventory does not have.
fn refuse(cluster: &Cluster, files: &mut Files, without: &[String], progress: RepairProgress) -> Result<Vec<(Ipv4Addr, u16)>> {
    let told = files.cluster()?;
    judge(&hindrances(cluster, &told, without), progress)?;
    Ok(unknown_chunkservers(cluster, &told))
}

/// Asks every chunkserver for its disks, and the others that the inventory does not have.
fn refuse_disks(operation: &mut Operation, others: &[(Ipv4Addr, u16)], without: &[String], progress: RepairProgress) -> Result<()> {
    let mut servers = operation.cluster.names(Role::Chunkserver);
    servers.retain(|name| !without.contains(name));
    let mut told = operation.fleet.ask(&servers, daemons::ask_disks);
    for (address, port) in others {
        told.insert(address.to_string(), daemons::ask_unknown_disks(&mut operation.fleet, operation.cluster, *address, *port));
    }
    judge(&unread_disks(operation.cluster, &told, without), progress)
}

fn judge(reasons: &[String], progress: RepairProgress) -> Result<()> {
    if reasons.is_empty() {
        return Ok(());
    }
    let reason = format!("chunks may be missing only temporarily:\n  {}", reasons.join("\n  "));
    let error = match progress {
        RepairProgress::NotStarted => Error::refused(reason),
        RepairProgress::Partial => Error::new(Kind::Refused, format!("stopped, not all is repaired: {reason}")),
    };
    Err(error
        .hint("bring chunkservers and disks back (`mfsctl status`) and end maintenance (`mfsctl maintenance off NODE`)")
        .hint("if one is dead for good, add --without NODE, or --without NODE:DISK"))
}

/// The files that lack something, with the chunks that cannot be read.
fn look(files: &mut Files, paths: &[Vec<u8>]) -> Result<Vec<(Vec<u8>, Vec<ChunkCopies>)>> {
    let entries = files::find_all(files, paths)?;
    let mut damaged = Vec::new();
    for (path, entry) in paths.iter().zip(entries) {
        if !entry.attr.is_file() {
            return Err(Error::input(format!("{}: not a file", path::show(path)))
                .nothing_changed()
                .hint("`mfsctl file check PATH` lists the damaged files of a folder"));
        }
        let mut chunks = files.chunks(entry.inode, entry.attr.length).map_err(|e| about(path, e))?;
        chunks.retain(|chunk| !chunk.is_readable());
        if !chunks.is_empty() {
            damaged.push((path.clone(), chunks));
        }
    }
    Ok(damaged)
}

fn loss(chunk: &ChunkCopies) -> String {
    let from = u64::from(chunk.index) * CHUNK;
    let place = format!("chunk {} (bytes from {} on)", chunk.index, format::grouped(from));
    if chunk.is_only_old() { format!("{place}: falls back to an older version") } else { format!("{place}: becomes zeros") }
}

fn show(context: &Context, cluster: &str, done: &[(Vec<u8>, Repaired)]) {
    if context.json() {
        files::json_list(cluster, "files", done.iter().map(|(path, repaired)| (path, json!({ "chunks": repaired }))));
        return;
    }
    for (path, Repaired { unchanged, erased, older }) in done {
        report::say(&format!("{}: {erased} chunks are zeros now, {older} an older version, {unchanged} were readable", path::show(path)));
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_master_with_many_chunks_gets_the_time_to_check_them() {
        let mut told = crate::health::testing::master_report();
        assert_eq!(patience(&told), LOOPS);
        (told.further.chunk_loop, told.chunks.all.stable) = (None, 600_000_000);
        assert_eq!(patience(&told), Duration::from_secs(18_000));
    }
}
