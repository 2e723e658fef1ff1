//! `mfsctl file check`: lists the files that have missing chunks. The entry point is
//! [`run_file_check`].

use std::collections::BTreeSet;
use std::ffi::OsString;

use moosefs::protocol::files::{CopyHistogram, FileSystemSession, Inode};
use moosefs::protocol::{InodeLocation, MasterReport};
use serde_json::json;

use crate::context::CommandContext;
use crate::error::{Error, ErrorKind, Result};
use crate::files::path;
use crate::inventory::model::Cluster;
use crate::plural::format_count;
use crate::report::{self, format};
use crate::workflow::files::{self, json_with_paths};
use crate::workflow::operation::Operation;

/// List the files that have missing chunks or differing replicas
///
/// Changes nothing. Without a path, shows the master's own list, which dates from
/// its last check of all files (an hour ago, or several in a large cluster). With
/// paths, checks every file below them now and counts chunks by number of replicas.
///
/// Chunks on an offline chunkserver are missing but not lost: bring it back first.
///
/// --compare also compares the checksums of all replicas, without reading their
/// data. It lists the files whose replicas differ, with each replica's node and
/// time. Without a path, it checks the whole file system.
///
/// Exit status: 0 all can be read, 1 some cannot, replicas differ, or the master
/// could not be reached, 2 wrong path, 3 no access to the files, 4 not all replicas
/// were compared, 130 interrupted.
///
/// Examples:
///   mfsctl file check
///   mfsctl file check /business1 /business2
///   mfsctl file check --compare
///   mfsctl file check / --format json | jq -r '.files[].path'
#[derive(Debug, clap::Args)]
#[command(verbatim_doc_comment)]
pub struct FileCheckArgs {
    /// Files and directories; default: the master's list
    #[arg(value_name = "PATH")]
    pub paths: Vec<OsString>,
    /// Also find the files whose replicas differ
    #[arg(long)]
    pub compare: bool,
}

/// A file that cannot be read completely, because chunks are missing.
#[derive(Debug, PartialEq, Eq, PartialOrd, Ord)]
struct DamagedFile {
    path: Vec<u8>,
    /// The number of missing chunks.
    missing_chunks: u32,
    /// Whether the file is in the trash, or deleted but still open.
    deleted: bool,
}

/// Runs `mfsctl file check`: prints the files with missing chunks, and fails if there are any.
/// Without paths it uses the master's list; otherwise it checks every file below the paths.
pub fn run_file_check(context: &CommandContext, args: &FileCheckArgs) -> Result<()> {
    let paths = files::parse_paths(&args.paths)?;
    let cluster = context.load_cluster()?;
    let mut operation = Operation::new(context, &cluster)?;
    let mut unlisted = 0;
    let Operation { fleet, monitor, interrupt, .. } = &mut operation;
    let (mut damaged, counts, master_report) = files::with_session(&cluster, fleet, |files| {
        if paths.is_empty() {
            let (damaged, chunks) = query_damaged_files(files)?;
            let master_report = files.query_master_report()?;
            let missing = master_report.chunks.all.missing;
            unlisted = if damaged.is_empty() { missing } else { missing.saturating_sub(chunks) };
            return Ok((damaged, None, master_report));
        }

        let entries = files::lookup_paths(files, &paths)?;
        let mut damaged = Vec::new();
        let mut sum = CopyHistogram::default();
        let mut files_checked = 0_u64;
        let mut total_files = 0_u64;
        for directory in entries.iter().filter(|entry| entry.attr.is_directory()) {
            total_files += u64::from(files.query_stats(directory.inode)?.files);
        }
        for (path, entry) in paths.iter().zip(entries) {
            if !entry.attr.is_directory() {
                tally_chunk_copies(
                    files,
                    vec![(path.clone(), entry.inode)],
                    &mut damaged,
                    &mut sum,
                )?;
                continue;
            }

            files.walk_tree(entry.inode, &mut |files, batch| {
                let batch: Vec<_> = batch
                    .into_iter()
                    .filter(|(_, e)| e.attr.is_file())
                    .map(|(relative_path, e)| (path::join_path(path, &relative_path), e.inode))
                    .collect();
                files_checked += batch.len() as u64;
                tally_chunk_copies(files, batch, &mut damaged, &mut sum)?;
                files::show_file_progress(
                    monitor,
                    "checking",
                    files_checked as f64 / total_files.max(1) as f64,
                    format_count(format::format_number(files_checked), "file"),
                );
                if interrupt.is_requested() {
                    Err(Error::new(ErrorKind::Interrupted, "stopped by the operator"))
                } else {
                    Ok(())
                }
            })?;
        }

        Ok((damaged, Some(sum), files.query_master_report()?))
    })?;

    damaged.sort();
    print_damaged_files(context, &cluster.name, &damaged, counts.as_ref());
    if unlisted > 0 {
        let message = format!(
            "{} in files that are not yet in the master's list",
            format_count(format::format_number(unlisted), "missing chunk is")
        );
        return Err(Error::failed(message)
            .hint("`mfsctl file check /` checks every file now, and lists the affected ones")
            .hint(describe_chunkservers(&cluster, &master_report)));
    }

    if damaged.is_empty() {
        if counts.is_none() {
            let result = describe_last_check(&master_report);
            report::print_message(&format!(
                "{result}; `mfsctl file check /` checks every file now"
            ));
        }

        let missing_in_deleted = master_report.chunks.all.missing;
        if missing_in_deleted > 0 && paths.iter().any(|path| path == b"/") {
            report::print_message(&format!(
                "{} in deleted files: `mfsctl trash list`",
                format_count(format::format_number(missing_in_deleted), "missing chunk is")
            ));
        }
        return Ok(());
    }

    Err(missing_chunks_error(damaged.len()).hint(describe_chunkservers(&cluster, &master_report)))
}

/// Describes the master's last check of all files, if no chunk is missing now.
fn describe_last_check(master_report: &MasterReport) -> &'static str {
    match &master_report.optional_stats.check_loop {
        Some(check) if check.ended.is_some() && check.files > 0 => {
            "no file from the master's last check of all files has missing chunks"
        }
        _ => {
            "the master counts no missing chunks, but has not finished a check of all files since \
             its start"
        }
    }
}

/// Says whether the missing chunks may be on chunkservers that are offline.
fn describe_chunkservers(cluster: &Cluster, master_report: &MasterReport) -> String {
    let offline = master_report.chunkservers.iter().filter(|server| !server.connected);
    let names = Vec::from_iter(offline.map(|server| cluster.name_at(server.address)));

    if names.is_empty() {
        "all chunkservers are connected; `mfsctl status` shows whether a disk is out of use"
            .to_owned()
    } else {
        format!(
            "first bring back {}: chunks on an offline chunkserver are not lost",
            names.join(", ")
        )
    }
}

/// Returns the error for `file_count` files with missing chunks.
pub fn missing_chunks_error(file_count: usize) -> Error {
    let message =
        format_count(format::format_number(file_count as u64), "file has") + " missing chunks";
    Error::failed(message).hint(
        "`mfsctl file info PATH` shows the chunks of a file; `mfsctl file repair PATH` recovers \
         damaged chunks, and discards lost ones",
    )
}

/// Queries the chunk counts of the files in `batch`, adds them to `sum`, and appends the files with
/// missing chunks to `damaged`.
fn tally_chunk_copies(
    files: &mut FileSystemSession,
    batch: Vec<(Vec<u8>, Inode)>,
    damaged: &mut Vec<DamagedFile>,
    sum: &mut CopyHistogram,
) -> Result<()> {
    let inodes: Vec<Inode> = batch.iter().map(|(_, inode)| *inode).collect();
    for ((path, _), counts) in batch.into_iter().zip(files.count_copies(&inodes)?) {
        let Some(counts) = counts else { continue };
        *sum = sum.merged_with(&counts);
        if counts.missing() > 0 {
            damaged.push(DamagedFile { path, missing_chunks: counts.missing(), deleted: false });
        }
    }
    Ok(())
}

/// Returns the files on the master's list of missing chunks, without those that have become
/// readable again, and the number of chunks on that list.
fn query_damaged_files(files: &mut FileSystemSession) -> Result<(Vec<DamagedFile>, u64)> {
    let list = files.list_missing_chunks()?;
    let chunks: BTreeSet<u64> = list.iter().map(|c| c.chunk).collect();
    let inodes: Vec<u32> =
        list.iter().map(|c| c.inode).collect::<BTreeSet<_>>().into_iter().collect();
    let numbers: Vec<Inode> = inodes.iter().map(|i| Inode(*i)).collect();
    let current_counts = files.count_copies(&numbers)?;
    let locations = files.resolve_paths(&inodes)?;
    let mut damaged = Vec::new();
    for (inode, counts) in inodes.iter().zip(current_counts) {
        let Some(missing) = counts.map(|c| c.missing()).filter(|missing| *missing > 0) else {
            continue;
        };
        for location in locations.get(inode).into_iter().flatten() {
            let (InodeLocation::Live(path)
            | InodeLocation::Trash(path)
            | InodeLocation::Sustained(path)) = location;
            damaged.push(DamagedFile {
                path: path.clone(),
                missing_chunks: missing,
                deleted: !matches!(location, InodeLocation::Live(_)),
            });
        }
    }
    Ok((damaged, chunks.len() as u64))
}

/// Prints the damaged files and, if given, the numbers of chunks by their number of copies.
fn print_damaged_files(
    context: &CommandContext,
    cluster_name: &str,
    damaged: &[DamagedFile],
    counts: Option<&CopyHistogram>,
) {
    if context.is_json() {
        let list = damaged.iter().map(|file| {
            let mut entry = json_with_paths(
                &[("path", &file.path)],
                json!({ "missing_chunks": file.missing_chunks }),
            );
            if file.deleted {
                entry["deleted"] = true.into();
            }
            entry
        });

        report::print_json(&json!({
            "cluster": cluster_name,
            "counts": counts,
            "files": list.collect::<Vec<_>>(),
        }));
        return;
    }

    let suffix = |file: &DamagedFile| if file.deleted { " (deleted file)" } else { "" };
    let printed_all = files::stream_lines(damaged, |f| {
        format!(
            "{} missing{}  {}",
            format_count(f.missing_chunks, "chunk"),
            suffix(f),
            path::display_path(&f.path)
        )
    });
    if printed_all && let Some(counts) = counts {
        report::print_data(&report::files::render_copy_counts(counts, context.color));
    }
}
