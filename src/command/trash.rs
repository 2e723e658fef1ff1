//! `mfsctl trash` and `mfsctl sustained`: list, restore and purge deleted files. The entry points
//! are [`run_trash`] and [`run_sustained`].

mod directories;
mod list;
mod purge;
mod restore;
mod resume;

use std::ffi::OsString;
use std::ops::ControlFlow;
use std::os::unix::ffi::OsStrExt;

use jiff::ZonedDateTime;

use crate::cli::time_args;
use crate::context::CommandContext;
use crate::error::{Error, Result};
use crate::files::trash::{self, DeletionTimeRange, SelectedTrashFile, TrashPattern};
use crate::inventory::suggest::format_word_list;
use crate::plural::format_count;
use crate::report::format;
use crate::report::monitor::ProgressMonitor;
use crate::workflow::files;
use crate::workflow::operation::Operation;

/// List, restore or permanently remove deleted files
///
/// Deleted files stay in the trash with their path until their trash time expires
/// (`mfsctl trashtime get`). A PATTERN is a path (a directory means everything that
/// was in it), a name without a slash (all files and directories with this name),
/// one of these with `*`, `?` or `[a-z]`, or `id:1234` from the list.
///
/// Examples:
///   mfsctl trash list /business1
///   mfsctl trash restore /business1/db
///   mfsctl trash restore '*.xlsx' --since 2h --to /rescued
#[derive(Debug, clap::Args)]
#[command(verbatim_doc_comment)]
pub struct TrashArgs {
    #[command(subcommand)]
    command: TrashCommand,
}

#[derive(Debug, clap::Subcommand)]
enum TrashCommand {
    List(list::TrashListArgs),
    Restore(restore::TrashRestoreArgs),
    Purge(purge::TrashPurgeArgs),
    Empty(purge::TrashEmptyArgs),
}

/// List deleted files that are still open on a client
///
/// They use space until the last process closes them.
///
/// Examples:
///   mfsctl sustained list
#[derive(Debug, clap::Args)]
#[command(verbatim_doc_comment)]
pub struct SustainedArgs {
    #[command(subcommand)]
    command: SustainedCommand,
}

#[derive(Debug, clap::Subcommand)]
enum SustainedCommand {
    /// List deleted files that are still open, and the clients that use them
    ///
    /// Changes nothing. A file is deleted permanently when the last client closes it.
    ///
    /// Exit status: 0 shown, 1 the master could not be reached, 2 wrong inventory, 3 no
    /// access to the files.
    ///
    /// Examples:
    ///   mfsctl sustained list
    ///   mfsctl sustained list --format json | jq '.files[].path'
    #[command(verbatim_doc_comment)]
    List,
}

/// When files were deleted.
#[derive(Debug, clap::Args)]
pub struct DeletionWindowArgs {
    /// Only files deleted after this time: 2h (two hours ago), yesterday, 19:30, 2026-11-24
    #[arg(long, value_name = "WHEN")]
    since: Option<String>,
    /// Only files deleted before this time: 1d (more than a day ago)
    #[arg(long, value_name = "WHEN")]
    until: Option<String>,
}

impl DeletionWindowArgs {
    /// Parses `--since` and `--until` into a range of deletion times, with relative times counted
    /// from `now`.
    fn parse_window(&self, now: &ZonedDateTime) -> Result<DeletionTimeRange> {
        let at = |flag: &str, text: &Option<String>| {
            text.as_ref()
                .map(|t| time_args::parse_timestamp(flag, t, now).map(|t| t.as_second()))
                .transpose()
        };
        Ok(DeletionTimeRange {
            since: at("--since", &self.since)?,
            until: at("--until", &self.until)?,
        })
    }

    fn given_times(&self) -> impl Iterator<Item = (&str, &str)> {
        [("--since", &self.since), ("--until", &self.until)]
            .into_iter()
            .filter_map(|(flag, text)| Some((flag, text.as_deref()?)))
    }

    /// Parses the range by this machine's clock, and warns about a time of day that is still to
    /// come.
    fn parse_local_window(&self) -> Result<DeletionTimeRange> {
        let now = ZonedDateTime::now();
        for (flag, text) in self.given_times() {
            time_args::parse_timestamp_with_warning(flag, text, &now)?;
        }
        self.parse_window(&now)
    }

    /// Parses the range for a permanent deletion, which refuses a time of day that is still to
    /// come.
    fn parse_unambiguous_window(&self, now: &ZonedDateTime) -> Result<DeletionTimeRange> {
        match self
            .given_times()
            .find_map(|(flag, text)| time_args::describe_future_clock_time(flag, text, now))
        {
            Some(message) => Err(Error::refused(message)),
            None => self.parse_window(now),
        }
    }
}

/// Dispatches the subcommands of `mfsctl trash`.
pub fn run_trash(context: &CommandContext, args: &TrashArgs) -> Result<()> {
    match &args.command {
        TrashCommand::List(args) => list::run_trash_list(context, args),
        TrashCommand::Restore(args) => restore::run_trash_restore(context, args),
        TrashCommand::Purge(args) => purge::run_trash_purge(context, args),
        TrashCommand::Empty(args) => purge::run_trash_empty(context, args),
    }
}

/// Dispatches `mfsctl sustained`, whose only subcommand is `list`.
pub fn run_sustained(context: &CommandContext, args: &SustainedArgs) -> Result<()> {
    let SustainedCommand::List = args.command;
    list::run_sustained_list(context)
}

/// Parses the command-line patterns that select deleted files. Rejects an argument that looks like
/// an option with a typographic dash.
fn parse_trash_patterns(args: &[OsString]) -> Result<Vec<TrashPattern>> {
    if let Some(arg) = args.iter().filter_map(|arg| arg.to_str()).find(|arg| is_pasted_option(arg))
    {
        return Err(Error::input(format!("{arg} begins with a long dash, so it is not an option"))
            .hint(
                "type two hyphens: chat programs and Word turn them into a long dash; for a file \
                 with that name, give its path",
            ));
    }
    args.iter().map(|p| TrashPattern::parse(p.as_bytes()).map_err(Error::input)).collect()
}

/// Returns whether `arg` looks like an option whose hyphens a chat program or word processor
/// replaced with a long dash.
///
/// Any argument is a valid name of deleted files, so `—until 1d` would otherwise leave a purge
/// without its time limit.
fn is_pasted_option(arg: &str) -> bool {
    let name = arg.trim_start_matches(|c: char| matches!(c, '-' | '‐'..='―' | '−'));
    let has_long_dash = !arg[..arg.len() - name.len()].is_ascii();
    let name = name.split('=').next().unwrap_or_default();
    has_long_dash && !name.is_empty() && name.chars().all(|c| c.is_ascii_lowercase() || c == '-')
}

/// Prints and returns the deletion time window according to the master's clock, which timestamps
/// deletions.
///
/// `local_window` was computed with this machine's clock, which may be ahead or behind. If it has a
/// bound, `parse_window` computes it again from the master's current time.
fn window_by_master_clock(
    operation: &mut Operation,
    local_window: DeletionTimeRange,
    parse_window: &dyn Fn(&ZonedDateTime) -> Result<DeletionTimeRange>,
) -> Result<DeletionTimeRange> {
    if local_window.since.is_none() && local_window.until.is_none() {
        return Ok(local_window);
    }
    let window = parse_window(&files::query_master_time(operation)?)?;

    let describe = |(word, time): (&str, Option<i64>)| {
        Some(format!("{word} {}", format::format_local_time(time?.max(0).unsigned_abs())))
    };
    let bounds: Vec<String> = [("after", window.since), ("before", window.until)]
        .into_iter()
        .filter_map(describe)
        .collect();
    operation.monitor.print_note(&format!("only files deleted {}", bounds.join(" and ")));
    Ok(window)
}

/// Number of files whose attributes are queried at once. Output starts after the first batch.
const ATTRIBUTE_BATCH_SIZE: usize = 8000;

/// A callback that receives each batch of matching files and the completed fraction, and returns
/// whether to continue.
type BatchCallback<'a> =
    dyn FnMut(&ProgressMonitor, Vec<SelectedTrashFile>, f64) -> ControlFlow<()> + 'a;

/// Reads the trash with a progress bar, and passes the files that match `patterns` and `window` to
/// `on_batch`, in batches sorted by path. No patterns match all files.
fn scan_trash(
    operation: &mut Operation,
    patterns: &[TrashPattern],
    window: DeletionTimeRange,
    on_batch: &mut BatchCallback,
) -> Result<()> {
    let Operation { cluster, fleet, monitor, interrupt, .. } = operation;
    let stopped = || Error::interrupted_before_change();
    let check_interrupt = || if interrupt.is_requested() { Err(stopped()) } else { Ok(()) };
    let entries = files::with_trash_session(cluster, fleet, |files| {
        files.list_trash(&mut |count, fraction| {
            files::show_file_progress(
                monitor,
                "searching the trash",
                fraction,
                format_count(format::format_number(count as u64), "file"),
            );
            check_interrupt()
        })
    })?;

    // Match between two sessions: for millions of files this takes longer than the master tolerates
    // an idle client.
    let selected = trash::select_deleted_files(entries, patterns);
    if selected.truncated_paths > 0 {
        let count = format::format_number(selected.truncated_paths as u64);
        monitor.print_note(&format!(
            "note: MooseFS kept only the end of the path for {}, because \
             it was too long: name the file or its parent directory, without slashes; `restore` \
             needs --to for these files",
            format_count(count, "other deleted file")
        ));
    }

    if selected.files.is_empty() {
        return Ok(());
    }
    if !selected.unmatched.is_empty() {
        let missed: Vec<&str> = selected.unmatched.iter().map(String::as_str).collect();
        monitor.print_note(&format!(
            "note: nothing in the trash matches {}",
            format_word_list(&missed)
        ));
    }

    files::with_trash_session(cluster, fleet, |files| {
        let mut done = 0;
        while done < selected.files.len() {
            check_interrupt()?;
            let batch = selected.batch(done, ATTRIBUTE_BATCH_SIZE);
            let matches = selected.resolve_batch(done, files.query_trash_details(batch)?, window);
            done += batch.len();
            if on_batch(monitor, matches, done as f64 / selected.files.len() as f64).is_break() {
                break;
            }
        }
        Ok(())
    })
}

/// Returns all files in the trash that match `patterns` and `window`, sorted by path.
fn find_in_trash(
    operation: &mut Operation,
    patterns: &[TrashPattern],
    window: DeletionTimeRange,
) -> Result<Vec<SelectedTrashFile>> {
    let mut all = Vec::new();
    scan_trash(operation, patterns, window, &mut |monitor, matches, fraction| {
        all.extend(matches);
        files::show_file_progress(
            monitor,
            "reading the trash",
            fraction,
            format_count(format::format_number(all.len() as u64), "file"),
        );
        ControlFlow::Continue(())
    })?;
    Ok(all)
}

/// Returns the sum of the files' lengths in bytes.
fn total_length(matches: &[SelectedTrashFile]) -> u64 {
    matches.iter().map(|p| p.file.attr.length).sum()
}

/// Returns the error for a search of the trash that matched nothing, with hints on how to widen it.
fn no_match_error(window: &DeletionWindowArgs) -> Error {
    let error = Error::failed("nothing in the trash matches");
    let error = if window.since.is_some() || window.until.is_some() {
        error.hint("try without --since and --until")
    } else {
        error
    };
    error
        .hint("`mfsctl trash list` shows all files; patterns are case-sensitive")
        .hint("files that are no longer in the trash may be in a snapshot: `mfsctl snapshot list`")
}

#[cfg(test)]
mod tests {
    use remote::fake::{FakeConnector, RecordedCall};

    use super::*;
    use crate::step::testing::reference_cluster;
    use crate::workflow::testing::{fake_context, registration_reply, respond_to_frames};

    /// Returns the reply of a fake master that has one file in its trash.
    fn fake_master_reply(command: u32, payload: &[u8]) -> Vec<u8> {
        let answer = |rest: &[u8]| [&payload[..4], rest].concat();
        match command {
            450 if payload[4..] == [0, 0, 0, 5] => answer(&[1, b'x', 0, 0, 0, 5]),
            450 => answer(&[]),
            536 => [&[0, 0, 0, 5, 0, 0, 0, 17, 0, 0, 0, 13][..], b"./TRASH (a/x)"].concat(),
            452 => answer(&[&[0, 0x11, 0xA4][..], &[0; 32]].concat()),
            442 => answer(&[[0, 0, 0, 1], [0; 4], [0, 0, 14, 16], [0, 0, 0, 1]].concat()),
            _ => registration_reply(command, payload),
        }
    }

    /// The master disconnects a client that has been idle for ten seconds.
    #[test]
    fn no_session_is_open_while_patterns_are_matched() {
        let cluster = reference_cluster();
        let fake = FakeConnector::new();
        for node in &cluster.nodes {
            fake.host(&node.name)
                .serve_tcp(9421, |request| respond_to_frames(request, fake_master_reply));
        }

        let context = fake_context(&fake);
        let mut operation = Operation::new(&context, &cluster).unwrap();
        let found = find_in_trash(&mut operation, &[], DeletionTimeRange::default()).unwrap();
        assert_eq!(
            found.iter().map(|pick| pick.file.path.as_slice()).collect::<Vec<_>>(),
            [b"/a/x"]
        );

        let sessions = |name: &str| {
            fake.host(name)
                .history()
                .iter()
                .filter(|call| matches!(call, RecordedCall::Tcp(..)))
                .count()
        };
        assert_eq!(cluster.nodes.iter().map(|node| sessions(&node.name)).sum::<usize>(), 2);
    }

    #[test]
    fn options_with_a_long_dash_are_distinguished_from_file_names() {
        for option in ["—since", "–-until=1d", "–dry-run", "−y"] {
            assert!(is_pasted_option(option), "{option}");
        }
        for name in ["——报告.docx", "–Draft", "—", "--since", "-r", "a—b", ""] {
            assert!(!is_pasted_option(name), "{name}");
        }
    }
}
