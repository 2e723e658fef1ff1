//! `mfsctl file` and `mfsctl dir`: show what the master knows about files and directories, find
//! missing chunks and differing replicas, and repair files. The entry points are [`run_file`] and
//! [`run_dir`].

mod check;
mod check_compare;
mod chunk_loop;
mod chunk_users;
mod compare;
mod differences;
mod disk_errors;
mod keep;
mod keep_plan;
mod repair;
mod repair_plan;
mod repair_preflight;
mod repair_targets;
mod replicas;

use std::ffi::OsString;

use serde_json::json;

use crate::context::CommandContext;
use crate::error::{Error, Result};
use crate::files::path;
use crate::report::{self, table};
use crate::workflow::files::{self, error_with_path};

/// Show the chunks of files, find missing ones, repair files
///
/// Examples:
///   mfsctl file info /business1/db/data.ibd
///   mfsctl file check
///   mfsctl file check /business1
///   mfsctl file check --compare
///   mfsctl file repair /business1/db/data.ibd
#[derive(Debug, clap::Args)]
#[command(verbatim_doc_comment)]
pub struct FileArgs {
    #[command(subcommand)]
    command: FileCommand,
}

#[derive(Debug, clap::Subcommand)]
enum FileCommand {
    /// Show files with their chunks and the chunkservers that have them
    ///
    /// Changes nothing.
    ///
    /// Exit status: 0 shown, 1 not found, or the master not reached, 2 wrong path, 3 no
    /// access to the files.
    ///
    /// Examples:
    ///   mfsctl file info /business1/db/data.ibd
    ///   mfsctl file info /business1/a /business1/b --format json
    #[command(verbatim_doc_comment)]
    Info {
        /// Files
        #[arg(required = true, value_name = "PATH")]
        paths: Vec<OsString>,
    },
    Check(check::FileCheckArgs),
    Repair(repair::FileRepairArgs),
}

/// Count the contents of directories
///
/// Examples:
///   mfsctl dir info /business1
#[derive(Debug, clap::Args)]
#[command(verbatim_doc_comment)]
pub struct DirArgs {
    #[command(subcommand)]
    command: DirCommand,
}

#[derive(Debug, clap::Subcommand)]
enum DirCommand {
    /// Count files, directories, chunks and bytes in directories
    ///
    /// Changes nothing. The master maintains these totals, so this is fast at any size.
    ///
    /// Exit status: 0 shown, 1 not found, or the master not reached, 2 wrong path, 3 no
    /// access to the files.
    ///
    /// Examples:
    ///   mfsctl dir info /business1 /business2
    #[command(verbatim_doc_comment)]
    Info {
        /// Directories
        #[arg(required = true, value_name = "PATH")]
        paths: Vec<OsString>,
    },
}

/// Dispatches the subcommands of `mfsctl file`.
pub fn run_file(context: &CommandContext, args: &FileArgs) -> Result<()> {
    match &args.command {
        FileCommand::Info { paths } => run_file_info(context, paths),
        FileCommand::Check(args) if args.compare => check_compare::run_comparison(context, args),
        FileCommand::Check(args) => check::run_file_check(context, args),
        FileCommand::Repair(args) if !args.keep.is_empty() => {
            keep::run_repair_with_keep(context, args)
        }
        FileCommand::Repair(args) => repair::run_file_repair(context, args),
    }
}

/// Runs `mfsctl dir info`: prints the numbers of files, directories, chunks and bytes below each
/// path.
pub fn run_dir(context: &CommandContext, args: &DirArgs) -> Result<()> {
    let DirCommand::Info { paths } = &args.command;
    let paths = files::parse_paths(paths)?;
    let cluster = context.load_cluster()?;
    let totals = files::read_in_session(context, &cluster, |files| {
        let entries = files::lookup_paths(files, &paths)?;
        let stats = paths
            .iter()
            .zip(&entries)
            .map(|(path, e)| files.query_stats(e.inode).map_err(|e| error_with_path(path, e)));
        stats.collect::<Result<Vec<_>>>()
    })?;

    if context.is_json() {
        files::print_path_list_json(
            &cluster.name,
            "paths",
            paths.iter().zip(&totals).map(|(path, stats)| (path, json!({ "sums": stats }))),
        );
    } else {
        report::print_data(&report::files::render_directory_stats(
            &paths,
            &totals,
            context.color,
            table::terminal_width(),
        ));
    }
    Ok(())
}

/// Runs `mfsctl file info`: prints each file's attributes, goal and chunks, and the chunkservers
/// that hold them.
fn run_file_info(context: &CommandContext, path_args: &[OsString]) -> Result<()> {
    let paths = files::parse_paths(path_args)?;
    let cluster = context.load_cluster()?;
    let file_infos = files::read_in_session(context, &cluster, |files| {
        let entries = files::lookup_paths(files, &paths)?;
        if let Some((path, _)) = paths.iter().zip(&entries).find(|(_, e)| !e.attr.is_file()) {
            return Err(Error::input(format!("{}: not a file", path::display_path(path)))
                .hint("for directories use `mfsctl dir info PATH`"));
        }

        let mut file_infos = Vec::new();
        for (path, entry) in paths.iter().zip(entries) {
            let chunks = files
                .list_chunks(entry.inode, entry.attr.length)
                .map_err(|e| error_with_path(path, e))?;
            let policy =
                files.query_policies(entry.inode, false).map_err(|e| error_with_path(path, e))?;
            file_infos.push((
                path.clone(),
                entry,
                policy.into_iter().next().map(|p| p.value),
                chunks,
            ));
        }
        Ok(file_infos)
    })?;

    if context.is_json() {
        let list = file_infos.iter().map(|(path, entry, policy, chunks)| {
            (
                path,
                json!({
                    "inode": entry.inode,
                    "attributes": entry.attr,
                    "goal": policy,
                    "chunks": chunks,
                }),
            )
        });
        files::print_path_list_json(&cluster.name, "files", list);
        return Ok(());
    }

    let now = jiff::ZonedDateTime::now();
    for (path, entry, policy, chunks) in &file_infos {
        let node_name = |address| cluster.node_at(address).map(|n| n.name.clone());
        report::print_data(&report::files::render_file_chunks(
            path,
            entry,
            policy.as_ref(),
            chunks,
            &node_name,
            &now,
            context.color,
        ));
    }
    Ok(())
}
