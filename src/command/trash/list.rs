//! `mfsctl trash list` and `mfsctl sustained list`. The entry points are [`run_trash_list`] and
//! [`run_sustained_list`].

use std::collections::BTreeMap;
use std::ffi::OsString;
use std::ops::ControlFlow;
use std::sync::mpsc;

use moosefs::protocol::InodeLocation;
use remote::threads;
use serde_json::json;

use super::{
    DeletionWindowArgs, find_in_trash, parse_trash_patterns, scan_trash, total_length,
    window_by_master_clock,
};
use crate::context::CommandContext;
use crate::error::Result;
use crate::files::trash::SelectedTrashFile;
use crate::report::{self, table};
use crate::workflow::files;
use crate::workflow::operation::Operation;

/// List deleted files with their path, size and expiry time
///
/// Changes nothing. MooseFS does not record who deleted a file. If a path was
/// deleted several times, the newest file comes first. Paths with line breaks or
/// other special bytes are printed as $'…', which a shell can read.
///
/// Exit status: 0 shown (also when nothing matches), 1 the master could not be
/// reached, 2 wrong inventory or pattern, 3 no access to the files.
///
/// Examples:
///   mfsctl trash list
///   mfsctl trash list /business1/db --since 2h
///   mfsctl trash list '*.xlsx' --format json | jq '.files[].path'
#[derive(Debug, clap::Args)]
#[command(verbatim_doc_comment)]
pub struct TrashListArgs {
    /// Paths, names, patterns, or id:NUMBER; default: all
    pub patterns: Vec<OsString>,
    #[command(flatten)]
    pub window: DeletionWindowArgs,
}

/// Runs `mfsctl trash list`: prints the matching deleted files. Text output is streamed in batches.
pub fn run_trash_list(context: &CommandContext, args: &TrashListArgs) -> Result<()> {
    let patterns = parse_trash_patterns(&args.patterns)?;
    let local_window = args.window.parse_local_window()?;
    let cluster = context.load_cluster()?;
    let mut operation = Operation::new(context, &cluster)?;
    let window =
        window_by_master_clock(&mut operation, local_window, &|now| args.window.parse_window(now))?;
    if context.is_json() {
        let matches = find_in_trash(&mut operation, &patterns, window)?;
        let list = matches.iter().map(|SelectedTrashFile { file, .. }| {
            let attr = &file.attr;
            let details = json!({
                "id": file.inode,
                "length": attr.length,
                "deleted": attr.changed,
                "expires": file.expires_at(),
                "uid": attr.uid,
                "gid": attr.gid,
                "mode": format!("{:04o}", attr.mode),
            });
            (&file.path, details)
        });
        files::print_path_list_json(&cluster.name, "files", list);
        return Ok(());
    }

    // Print on a separate thread: a pager blocks the output, and the master disconnects clients
    // that are idle meanwhile.
    let (row_sender, row_receiver) = mpsc::channel::<String>();
    let printer =
        threads::spawn(move || row_receiver.iter().all(|part| report::stream_text(&part)));
    let now = jiff::ZonedDateTime::now();
    let mut totals = (0, 0);
    let result = scan_trash(&mut operation, &patterns, window, &mut |_, matches, _| {
        totals = (totals.0 + matches.len(), totals.1 + total_length(&matches));
        match row_sender.send(report::files::render_trash_list(&matches, &now)) {
            Ok(()) => ControlFlow::Continue(()),
            Err(_) => ControlFlow::Break(()),
        }
    });

    drop(row_sender);
    // A reader that stops early, such as `head`, is not a failure.
    let printed_all = printer.join().unwrap_or(false);
    result?;
    if printed_all {
        report::print_message(&format!(
            "{} in the trash",
            files::format_file_total(totals.0, totals.1)
        ));
    }
    Ok(())
}

/// Runs `mfsctl sustained list`: prints the deleted files that are still open, and the clients that
/// hold them.
pub fn run_sustained_list(context: &CommandContext) -> Result<()> {
    let cluster = context.load_cluster()?;
    let (sustained_files, places, open_files, sessions) =
        files::with_trash_session(&cluster, &mut context.fleet(&cluster), |files| {
            let sustained_files = files.list_sustained()?;
            let inodes: Vec<u32> = sustained_files.iter().map(|(inode, _)| inode.0).collect();
            Ok((
                sustained_files,
                files.resolve_paths(&inodes)?,
                files.list_open_files()?,
                files.list_sessions()?,
            ))
        })?;

    let clients: BTreeMap<u32, String> =
        sessions.iter().map(|s| (s.id, format!("{}:{}", s.address, s.mount_point))).collect();
    let mut rows: Vec<(Vec<u8>, u64, u32, Vec<String>)> = Vec::new();
    for (file, attr) in sustained_files {
        let path = places.get(&file.0).into_iter().flatten().find_map(|place| match place {
            InodeLocation::Sustained(path) => Some(path.clone()),
            _ => None,
        });
        // A file without a path was closed in the meantime, and no longer exists.
        let Some(path) = path else { continue };
        let holders = open_files.iter().filter(|(_, inode)| *inode == file);
        let holders = holders
            .map(|(session, _)| {
                clients.get(session).cloned().unwrap_or_else(|| format!("session {session}"))
            })
            .collect();
        rows.push((path, attr.length, file.0, holders));
    }

    rows.sort();
    if context.is_json() {
        let list = rows.iter().map(|(path, length, inode, holders)| {
            (path, json!({ "inode": inode, "length": length, "open_by": holders }))
        });
        files::print_path_list_json(&cluster.name, "files", list);
    } else {
        report::print_data(&report::files::render_sustained_files(
            &rows,
            context.color,
            table::terminal_width(),
        ));
    }
    Ok(())
}
