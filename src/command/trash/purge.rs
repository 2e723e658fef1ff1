//! `mfsctl trash purge` and `mfsctl trash empty`: remove deleted files permanently. The entry
//! points are [`run_trash_purge`] and [`run_trash_empty`].

use std::ffi::OsString;

use jiff::ZonedDateTime;
use moosefs::protocol::files::{Inode, MasterStatus};
use serde_json::json;

use super::{
    DeletionWindowArgs, find_in_trash, no_match_error, parse_trash_patterns, total_length,
    window_by_master_clock,
};
use crate::cli::value_args::accept_argument;
use crate::context::CommandContext;
use crate::error::{Error, ErrorKind, Result};
use crate::files::path;
use crate::files::trash::{DeletionTimeRange, SelectedTrashFile, TrashPattern};
use crate::inventory::value::duration::LONG_TERM;
use crate::inventory::value::{ValueError, ValueErrorKind, ValueResult};
use crate::plural::format_count;
use crate::report::{self, format};
use crate::workflow::files;
use crate::workflow::operation::Operation;

/// Number of files that are purged between two checks for an interrupt.
const PURGE_BATCH_SIZE: usize = 5000;

/// Explains why space is freed with a delay: the master deletes unreferenced chunks during its loop
/// over all chunks, a few at a time for each chunkserver.
const SPACE_RECLAIM_NOTE: &str = "the space is freed in the background, starting within minutes; \
                                  millions of files take hours; snapshots and open files keep \
                                  their space (`mfsctl snapshot list`, `mfsctl sustained list`)";

/// Permanently remove deleted files before their trash time expires
///
/// Shows the number of files and their size, and asks for confirmation. This cannot
/// be undone.
///
/// Exit status: 0 removed, 1 nothing matches or the master could not be reached, 2
/// wrong inventory or pattern, 3 refused and nothing changed, 4 not all are
/// removed: run it again, 130 interrupted.
///
/// Examples:
///   mfsctl trash purge /business1/tmp
///   mfsctl trash purge '*.iso' --until 1d --yes
#[derive(Debug, clap::Args)]
#[command(verbatim_doc_comment)]
pub struct TrashPurgeArgs {
    /// Paths, names, patterns, or id:NUMBER, as for `trash list`
    #[arg(required = true)]
    pub patterns: Vec<OsString>,
    #[command(flatten)]
    pub window: DeletionWindowArgs,
    /// Do not ask before acting
    #[arg(short, long)]
    pub yes: bool,
}

/// Remove all files from the trash that were deleted long enough ago
///
/// Shows the number of files and their size, and asks for confirmation. This cannot
/// be undone.
///
/// Exit status: as for `mfsctl trash purge`; 0 also when nothing is that old.
///
/// Examples:
///   mfsctl trash empty --older-than 2h
#[derive(Debug, clap::Args)]
#[command(verbatim_doc_comment)]
pub struct TrashEmptyArgs {
    /// Only files deleted longer ago than this: 36h, 7d; 0 for all
    #[arg(long, value_name = "TIME", required = true)]
    pub older_than: String,
    /// Do not ask before acting
    #[arg(short, long)]
    pub yes: bool,
}

/// Runs `mfsctl trash purge`: permanently removes the matching files from the trash, after
/// confirmation. Fails if nothing matches.
pub fn run_trash_purge(context: &CommandContext, args: &TrashPurgeArgs) -> Result<()> {
    let has_matches = confirm_and_purge(
        context,
        &parse_trash_patterns(&args.patterns)?,
        &|now| args.window.parse_unambiguous_window(now),
        args.yes,
    )?;
    if has_matches { Ok(()) } else { Err(no_match_error(&args.window)) }
}

/// Runs `mfsctl trash empty`: permanently removes all files that were deleted longer ago than
/// `--older-than`, after confirmation. Succeeds if there are none.
pub fn run_trash_empty(context: &CommandContext, args: &TrashEmptyArgs) -> Result<()> {
    let age = accept_argument("--older-than", &args.older_than, parse_age)
        .map_err(Error::nothing_changed_as_hint)?;
    if !confirm_and_purge(context, &[], &|now| Ok(window_older_than(now, age)), args.yes)? {
        report::print_message(if age == 0 {
            "the trash is empty"
        } else {
            "nothing in the trash is that old; --older-than 0 removes everything"
        });
    }
    Ok(())
}

/// Parses the value of `--older-than` in seconds. A number that probably lacks its unit is refused,
/// because the files would be lost.
fn parse_age(text: &str) -> ValueResult<u32> {
    let age = LONG_TERM.parse_seconds(text)?;
    match age.warning {
        Some(warning) if !text.contains(char::is_alphabetic) => {
            Err(ValueError::new(ValueErrorKind::MissingUnit, warning.fix))
        }
        _ => Ok(age),
    }
}

/// Returns the window of files that were deleted at least `age_seconds` before `now`. An age of 0
/// selects all files.
fn window_older_than(now: &ZonedDateTime, age_seconds: u32) -> DeletionTimeRange {
    DeletionTimeRange {
        since: None,
        until: (age_seconds > 0).then(|| now.timestamp().as_second() - i64::from(age_seconds)),
    }
}

/// Finds the matching files in the trash, asks for confirmation, purges them and prints the result.
/// Returns `false` if nothing matched, and an error if some files remain.
///
/// `parse_window` computes the range of deletion times from the current time.
fn confirm_and_purge(
    context: &CommandContext,
    patterns: &[TrashPattern],
    parse_window: &dyn Fn(&ZonedDateTime) -> Result<DeletionTimeRange>,
    yes: bool,
) -> Result<bool> {
    // Report invalid times before any node is contacted.
    let local_window = parse_window(&ZonedDateTime::now())?;
    let cluster = context.load_cluster()?;
    let mut operation = Operation::new(context, &cluster)?;
    let master_window = window_by_master_clock(&mut operation, local_window, parse_window)?;
    let matches = find_in_trash(&mut operation, patterns, master_window)?;
    if matches.is_empty() {
        if context.is_json() {
            report::print_json(
                &json!({ "cluster": cluster.name, "purged": 0, "bytes": 0, "failed": [] }),
            );
        }
        return Ok(false);
    }

    for pick in matches.iter().take(10) {
        report::print_message(&format!("  {}", path::display_path(&pick.file.path)));
    }
    if matches.len() > 10 {
        report::print_message(&format!(
            "  … and {} more",
            format::format_number(matches.len() as u64 - 10)
        ));
    }

    files::confirm_file_change(
        &mut operation,
        yes,
        &format!(
            "{} will be deleted permanently",
            files::format_file_total(matches.len(), total_length(&matches))
        ),
    )?;

    let result = purge_files(&mut operation, &matches);
    let (purged, failed) = files::finish_file_change(&mut operation, result)?;
    if context.is_json() {
        let failed: Vec<_> = failed
            .iter()
            .map(|(path, purge_status)| {
                files::json_with_paths(
                    &[("path", path)],
                    json!({ "reason": purge_status.to_string() }),
                )
            })
            .collect();
        report::print_json(&json!({
            "cluster": cluster.name,
            "purged": purged.0,
            "bytes": purged.1,
            "failed": failed,
        }));
    } else {
        report::print_message(&format!(
            "{} removed permanently",
            files::format_file_total(purged.0, purged.1)
        ));
        if purged.1 > 0 {
            report::print_message(SPACE_RECLAIM_NOTE);
        }
    }

    if failed.is_empty() {
        return Ok(true);
    }
    let examples: Vec<_> = failed
        .iter()
        .take(10)
        .map(|(path, status)| format!("{}: {status}", path::display_path(path)))
        .collect();
    Err(Error::new(
        ErrorKind::Incomplete,
        format!(
            "{} still in the trash:\n{}",
            format_count(failed.len(), "file is"),
            examples.join("\n")
        ),
    )
    .hint("run the same command again"))
}

/// The number and total length of the purged files, and the path and status of each file that could
/// not be purged.
type PurgeResult = ((usize, u64), Vec<(Vec<u8>, MasterStatus)>);

/// Permanently removes the given files from the trash in batches, and shows the progress. Fails if
/// the operator interrupts.
fn purge_files(operation: &mut Operation, matches: &[SelectedTrashFile]) -> Result<PurgeResult> {
    let Operation { cluster, fleet, monitor, interrupt, .. } = operation;
    files::with_trash_session(cluster, fleet, |files| {
        let mut purged = (0, 0);
        let mut failed = Vec::new();
        for batch in matches.chunks(PURGE_BATCH_SIZE) {
            if interrupt.is_requested() {
                let message = format!(
                    "stopped by the operator; {} are removed",
                    files::format_file_total(purged.0, purged.1)
                );
                return Err(Error::new(ErrorKind::Interrupted, message)
                    .hint("the rest is still in the trash"));
            }

            let inodes: Vec<Inode> = batch.iter().map(|p| p.file.inode).collect();
            for (pick, result) in batch.iter().zip(files.purge_from_trash(&inodes)?) {
                match result {
                    Ok(()) => purged = (purged.0 + 1, purged.1 + pick.file.attr.length),
                    // The file was restored or has expired in the meantime.
                    Err(MasterStatus::ENOENT) => {}
                    Err(status) => failed.push((pick.file.path.clone(), status)),
                }
            }

            let so_far = purged.0 + failed.len();
            files::show_file_progress(
                monitor,
                "removing",
                so_far as f64 / matches.len() as f64,
                files::format_file_total(purged.0, purged.1),
            );
        }
        Ok((purged, failed))
    })
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn ages_count_from_the_time_that_is_given() {
        let now: ZonedDateTime = "2026-12-21T12:00:00+00:00[UTC]".parse().unwrap();
        let noon = now.timestamp().as_second();
        assert_eq!(window_older_than(&now, 3600).until, Some(noon - 3600));
        assert_eq!(window_older_than(&now, 0).until, None, "also what is deleted in this second");
        let typed = DeletionWindowArgs { since: None, until: Some("1h".to_owned()) };
        assert_eq!(typed.parse_window(&now).unwrap().until, Some(noon - 3600));
    }
}
