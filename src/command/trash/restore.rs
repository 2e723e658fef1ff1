//! `mfsctl trash restore`: restores deleted files and directories to their old path or to another
//! one. Existing files are never replaced. The entry point is [`run_trash_restore`].

use std::collections::BTreeSet;
use std::ffi::OsString;
use std::io::IsTerminal;

use jiff::ZonedDateTime;
use moosefs::protocol::InodeLocation;
use moosefs::protocol::files::{
    FileSystemSession, FilesError, MAX_TRASH_PATH_LENGTH, MasterStatus, TrashFile,
};
use serde_json::{Value, json};

use super::directories::{
    create_missing_directories, describe_inferred_permissions, find_needed_directories,
};
use super::resume::TrashRestoreState;
use super::{
    DeletionWindowArgs, find_in_trash, no_match_error, parse_trash_patterns, window_by_master_clock,
};
use crate::context::CommandContext;
use crate::error::{Error, ErrorKind, Result};
use crate::files::path;
use crate::files::trash::{self, SelectedTrashFile};
use crate::inventory::model::Tenant;
use crate::plural::format_count;
use crate::report::{self, format};
use crate::workflow::files;
use crate::workflow::operation::Operation;

/// Number of files that are restored between two checks for an interrupt.
const RESTORE_BATCH_SIZE: usize = 2000;
/// Number of alternative names that are tried if the destination exists.
const MAX_ALTERNATIVE_NAMES: u32 = 99;
/// The reason shown for a file that disappeared from the trash before it could be restored.
const VANISHED_REASON: &str = "its trash time expired, or somebody removed it";
/// The hint for a destination path that is too long.
const PATH_TOO_LONG_HINT: &str =
    "name the file or its parent directory, without slashes, and add --to PATH";

/// Restore deleted files, or a directory with all its contents
///
/// Files are restored to their original path, with owner, permissions and times.
/// MooseFS does not keep deleted directories (even empty ones) or links, so missing
/// directories are recreated with mode 0700. Each belongs to the owner of the files
/// below it, or to root if they have several owners. The command lists them.
///
/// An existing file is never replaced: the deleted file is restored beside it as
/// NAME.restored. If a path was deleted several times, the newest file is restored;
/// the older files stay in the trash, and `id:NUMBER` restores one of them.
///
/// Restoring a directory also restores files that users deleted on purpose, if they
/// are still in the trash. If the deletions span more than an hour, mfsctl asks for
/// confirmation on a terminal; --since and --until filter by deletion time.
///
/// You can interrupt the restore at any time. The same command, run again within a
/// day, restores the rest. With `--since 30m`, add the minutes that have passed.
///
/// Exit status: 0 all restored, 1 nothing matches or the master could not be
/// reached, 2 wrong inventory or pattern, 3 refused and nothing changed, 4 some not
/// restored, 130 interrupted.
///
/// Examples:
///   mfsctl trash restore /business1/db
///   mfsctl trash restore /business1 --since 30m
///   mfsctl trash restore /business1/db --to /rescued/db
///   mfsctl trash restore id:48213
#[derive(Debug, clap::Args)]
#[command(verbatim_doc_comment)]
pub struct TrashRestoreArgs {
    /// Paths, names, patterns, or id:NUMBER, as for `trash list`
    #[arg(required = true)]
    pub patterns: Vec<OsString>,
    /// Restore to this path, or into it if it is an existing directory (like `cp -r`)
    #[arg(long, value_name = "PATH")]
    pub to: Option<OsString>,
    #[command(flatten)]
    pub window: DeletionWindowArgs,
    /// Print what would be restored, and where, and stop
    #[arg(long)]
    pub dry_run: bool,
    /// Do not ask before acting
    #[arg(short, long)]
    pub yes: bool,
}

/// The planned restore of one deleted file, and its outcome.
struct FileRestore<'a> {
    file: &'a TrashFile,
    destination: Vec<u8>,
    /// Whether the file was restored under another name, usually because the destination existed.
    is_renamed: bool,
    failure: Option<MasterStatus>,
}

/// Runs `mfsctl trash restore`: restores the newest deleted version of each matching path, and
/// recreates missing directories. Resumes an interrupted run of the same command.
pub fn run_trash_restore(context: &CommandContext, args: &TrashRestoreArgs) -> Result<()> {
    let patterns = parse_trash_patterns(&args.patterns)?;
    let local_window = args.window.parse_local_window()?;
    let to = args.to.as_ref().map(files::parse_path).transpose()?;
    let cluster = context.load_cluster()?;
    let mut operation = Operation::new(context, &cluster)?;

    // `--since` is not part of the key: it is relative to now, so the operator extends it when
    // repeating the command.
    let command = format!("{:?}", (&cluster.name, &args.patterns, &args.to, &args.window.until));
    let state_file = TrashRestoreState::path_for_command(&command)?;
    let interrupted = TrashRestoreState::load(&state_file);
    let window =
        window_by_master_clock(&mut operation, local_window, &|now| args.window.parse_window(now))?;
    let found = find_in_trash(&mut operation, &patterns, window)?;
    let (matches, older) = trash::partition_newest(found, |file| {
        interrupted.as_ref().is_some_and(|b| b.is_older_version(file))
    });

    if matches.is_empty() && older.is_empty() {
        return Err(no_match_error(&args.window));
    }
    let into =
        match (&to, interrupted.filter(|b| matches.iter().any(|p| p.file.attr.changed <= b.until)))
        {
            (None, _) => false,
            (Some(_), Some(interrupted)) => interrupted.into,
            (Some(to), None) => files::with_operation_session(&mut operation, |files| {
                should_restore_into_directory(files, to, &matches)
            })?,
        };

    let mut restores = plan_file_restores(&matches, to.as_deref(), into);
    let spread_warning = if local_window.since.is_none() {
        deletion_spread_warning(&matches, &ZonedDateTime::now())
    } else {
        None
    };
    if to.is_some() {
        report::print_message(
            "note: the directories of --to may make the files readable by more users than their \
             old ones did",
        );
    }

    if args.dry_run {
        if restores.is_empty() {
            context.record_nothing_to_do();
        }
        print_restore_dry_run(context, &cluster.name, &restores, older.len());
        spread_warning
            .iter()
            .for_each(|warning| report::print_message(&format!("note: {warning}")));
        return Ok(());
    }

    if let Some(warning) = spread_warning {
        if args.yes || context.is_json() || !std::io::stdin().is_terminal() {
            report::print_message(&format!("note: {warning}"));
        } else {
            operation.confirm(false, &warning)?;
        }
    }

    operation.journal_start()?;
    let result = TrashRestoreState::new(into, &matches, &older)
        .save(&state_file)
        .and_then(|()| restore_files(&mut operation, &mut restores));

    // Keep the state file while any file is not restored. Otherwise a rerun would take the older
    // versions of the restored files for the newest.
    if result.is_ok() && restores.iter().all(|item| item.failure.is_none()) {
        // A failure is harmless: a leftover file affects only the same command, and only for a day.
        let _ = std::fs::remove_file(&state_file);
    }

    let created_dirs = files::finish_file_change(&mut operation, result)?;
    let reported =
        report_restored_files(context, &cluster.name, &restores, created_dirs.len(), older.len());
    recreated_tenant_notes(&cluster.tenants, &created_dirs)
        .iter()
        .for_each(|note| report::print_message(note));
    reported
}

/// Returns a warning if the files that were selected through their directory were deleted more than
/// an hour apart.
///
/// After the restore, nobody could tell which of them were deleted on purpose. Those may be the
/// earliest ones, or the latest ones from before the accident was noticed.
fn deletion_spread_warning(matches: &[SelectedTrashFile], now: &ZonedDateTime) -> Option<String> {
    const MAX_SINGLE_DELETION_SECONDS: u32 = 3600;
    let deleted = || {
        matches
            .iter()
            .filter(|pick| pick.matched_len < pick.file.path.len())
            .map(|pick| pick.file.attr.changed)
    };
    let first = deleted().min()?;
    let last = deleted().max()?;
    let [from, to] = [first, last].map(|at| report::files::format_master_time(at, now));
    let message =
        format!("these files were deleted between {from} and {to}, some perhaps on purpose");
    (last - first > MAX_SINGLE_DELETION_SECONDS).then(|| {
        format!(
            "{message}; --since and --until filter by deletion time, which `mfsctl trash list` \
             shows"
        )
    })
}

/// Returns a note for each tenant whose own directory is among `created_dirs`. Such a directory is
/// private and has the settings of its parent, and the tenant's mounts still refer to the deleted one.
fn recreated_tenant_notes(tenants: &[Tenant], created_dirs: &[Vec<u8>]) -> Vec<String> {
    let recreated = tenants.iter().filter(|tenant| {
        created_dirs.iter().any(|directory| directory.as_slice() == tenant.folder.as_bytes())
    });
    let note = |tenant: &Tenant| {
        let Tenant { name, folder: directory, .. } = tenant;
        format!(
            "{directory} was recreated: `mfsctl tenant add {name}` gives it the owner, mode and \
             quota of the inventory, and mounts it again"
        )
    };
    recreated.map(note).collect()
}

/// Returns whether the files are restored into `to` rather than as `to`. That is the case if it is
/// an existing directory, or if several items were selected, which need one.
fn should_restore_into_directory(
    files: &mut FileSystemSession,
    to: &[u8],
    matches: &[SelectedTrashFile],
) -> Result<bool> {
    match files.lookup_path(to) {
        Ok(entry) => Ok(entry.attr.is_directory() || !trash::is_single_item(matches)),
        Err(FilesError::Status(MasterStatus::ENOENT)) => Ok(!trash::is_single_item(matches)),
        Err(error) => Err(files::error_with_path(to, error)),
    }
}

/// Computes the destination of each file: its original path, or a path derived from `to`. A file
/// whose destination is too long is marked as failed.
fn plan_file_restores<'a>(
    matches: &'a [SelectedTrashFile],
    to: Option<&[u8]>,
    into_directory: bool,
) -> Vec<FileRestore<'a>> {
    let plan_one = |pick: &'a SelectedTrashFile| {
        let to = to.map_or_else(
            || pick.file.path.clone(),
            |to| trash::restore_destination(pick, to, into_directory),
        );
        FileRestore {
            file: &pick.file,
            is_renamed: false,
            failure: (to.len() > MAX_TRASH_PATH_LENGTH).then_some(MasterStatus::ENAMETOOLONG),
            destination: to,
        }
    };
    matches.iter().map(plan_one).collect()
}

/// Creates the missing directories, restores the files in batches, and records each outcome in
/// `restores`. Returns the paths of the created directories.
fn restore_files(operation: &mut Operation, restores: &mut [FileRestore]) -> Result<Vec<Vec<u8>>> {
    let Operation { cluster, fleet, monitor, interrupt, .. } = operation;
    let restorable = restores.iter().filter(|m| m.failure.is_none());
    let directories =
        find_needed_directories(restorable.map(|m| (m.destination.as_slice(), m.file.attr)));
    let (created_dirs, refused_dirs) = files::with_session(cluster, fleet, |files| {
        create_missing_directories(files, &directories)
    })?;
    describe_inferred_permissions(&created_dirs)
        .iter()
        .for_each(|warning| report::print_message(warning));

    for item in restores.iter_mut().filter(|item| item.failure.is_none()) {
        let refusal = path::parent_directories(&item.destination)
            .find_map(|directory| refused_dirs.get(directory).copied());
        item.failure = refusal;
    }

    // Restore the files that expire soonest first, because millions of files take minutes.
    restores.sort_by_key(|item| item.file.expires_at());
    files::with_trash_session(cluster, fleet, |files| {
        let total = restores.len();
        let mut done = 0;
        for batch in restores.chunks_mut(RESTORE_BATCH_SIZE) {
            if interrupt.is_requested() {
                let message = format!(
                    "stopped by the operator; {} of {} restored",
                    format::format_number(done),
                    format_count(total, "file was")
                );
                return Err(Error::new(ErrorKind::Interrupted, message)
                    .hint("run the same command again: the rest is still in the trash"));
            }

            undelete_batch(files, batch)?;
            detect_concurrent_restores(files, batch)?;
            done += batch.iter().filter(|m| m.failure.is_none()).count() as u64;
            files::show_file_progress(
                monitor,
                "restoring",
                done as f64 / total as f64,
                format_count(format::format_number(done), "file"),
            );
        }
        Ok(())
    })?;
    restores.sort_by(|a, b| a.file.path.cmp(&b.file.path));
    Ok(created_dirs.into_keys().collect())
}

/// Undeletes a batch of files and records each outcome. A file whose destination exists gets an
/// alternative name next to it. A file that cannot be restored keeps its path in the trash.
fn undelete_batch(files: &mut FileSystemSession, restores: &mut [FileRestore]) -> Result<()> {
    let mut pending: Vec<(Vec<u8>, &mut FileRestore)> = restores
        .iter_mut()
        .filter(|item| item.failure.is_none())
        .map(|item| (item.destination.clone(), item))
        .collect();
    for attempt in 0..=MAX_ALTERNATIVE_NAMES {
        if attempt > 0 {
            pending.iter_mut().for_each(|(planned_path, item)| {
                item.destination = trash::alternative_restore_path(planned_path, attempt)
            });
        }

        let requests: Vec<_> = pending
            .iter()
            .map(|(_, item)| {
                (item.file.inode, item.file.path.as_slice(), item.destination.as_slice())
            })
            .collect();
        let results = files.undelete(&requests)?;
        for ((_, item), result) in pending.iter_mut().zip(results) {
            item.is_renamed = attempt > 0 && result.is_ok();
            item.failure = result.err();
        }

        pending.retain(|(_, item)| item.failure == Some(MasterStatus::EEXIST));
        if pending.is_empty() {
            break;
        }
    }
    Ok(())
}

/// Looks up the files that vanished from the trash, and marks those that another operator restored
/// as successful, with their actual path. The others are permanently gone.
fn detect_concurrent_restores(
    files: &mut FileSystemSession,
    restores: &mut [FileRestore],
) -> Result<()> {
    let vanished: Vec<&mut FileRestore> =
        restores.iter_mut().filter(|item| item.failure == Some(MasterStatus::ENOENT)).collect();
    let places =
        files.resolve_paths(&vanished.iter().map(|item| item.file.inode.0).collect::<Vec<_>>())?;
    for item in vanished {
        if let Some(InodeLocation::Live(path)) =
            places.get(&item.file.inode.0).and_then(|places| places.first())
        {
            item.is_renamed = *path != item.destination;
            item.destination.clone_from(path);
            item.failure = None;
        }
    }
    Ok(())
}

/// Prints which files would be restored and where, for `--dry-run`. `older_count` is the number of
/// older versions that would stay in the trash.
fn print_restore_dry_run(
    context: &CommandContext,
    cluster_name: &str,
    restores: &[FileRestore],
    older_count: usize,
) {
    if context.is_json() {
        report::print_json(&json!({
            "cluster": cluster_name,
            "files": restores.iter().map(restore_to_json).collect::<Vec<_>>(),
            "older_left": older_count,
        }));
        return;
    }

    let (restorable, too_long): (Vec<&FileRestore>, Vec<&FileRestore>) =
        restores.iter().partition(|m| m.failure.is_none());
    if !files::stream_lines(&restorable, |item| format_restore_line(item)) {
        return;
    }

    let amount = |some: &[&FileRestore]| {
        files::format_file_total(some.len(), some.iter().map(|m| m.file.attr.length).sum())
    };
    report::print_message(&format!(
        "{} would be restored; nothing was changed",
        amount(&restorable)
    ));
    if !too_long.is_empty() {
        report::print_message(&format!(
            "{} would stay in the trash, because the path is too long: {PATH_TOO_LONG_HINT}",
            amount(&too_long)
        ));
    }
}

/// Formats the original path of a file, followed by its destination if that differs.
fn format_restore_line(item: &FileRestore) -> String {
    let from = path::display_path(&item.file.path);
    if item.destination == item.file.path {
        from
    } else {
        format!("{from} -> {}", path::display_path(&item.destination))
    }
}

/// Returns the JSON object for one file: its original path, destination, length and any failure.
fn restore_to_json(item: &FileRestore) -> Value {
    let mut file = files::json_with_paths(
        &[("path", &item.file.path), ("restored_to", &item.destination)],
        json!({ "length": item.file.attr.length }),
    );
    if let Some(status) = item.failure {
        file["failed"] = status.to_string().into();
    }
    file
}

/// Prints which files were restored, and returns an error that lists those that were not.
fn report_restored_files(
    context: &CommandContext,
    cluster: &str,
    restores: &[FileRestore],
    folders: usize,
    older: usize,
) -> Result<()> {
    let (back, failed): (Vec<&FileRestore>, Vec<&FileRestore>) =
        restores.iter().partition(|m| m.failure.is_none());
    let bytes: u64 = back.iter().map(|m| m.file.attr.length).sum();
    if context.is_json() {
        report::print_json(&json!({
            "cluster": cluster,
            "restored": back.len(),
            "bytes": bytes,
            "folders_made": folders,
            "older_left": older,
            "files": restores.iter().map(restore_to_json).collect::<Vec<_>>(),
        }));
    } else {
        report::print_message(&format!(
            "{} restored, {} created",
            files::format_file_total(back.len(), bytes),
            format_count(folders, "directory")
        ));

        let beside: Vec<&FileRestore> = restores.iter().filter(|m| m.is_renamed).collect();
        beside
            .iter()
            .take(20)
            .for_each(|m| report::print_message(&format!("  {}", format_restore_line(m))));
        if beside.len() > 20 {
            let more = format::format_number(beside.len() as u64 - 20);
            report::print_message(&format!(
                "  … and {more} more: on a client, `find -name '*.restored*'` lists them"
            ));
        }

        if older > 0 {
            report::print_message(&format!(
                "{} still in the trash under the same path: `mfsctl trash list` shows the ids",
                format_count(older, "older file is")
            ));
        }
    }

    if failed.is_empty() {
        return Ok(());
    }
    let why = |status: MasterStatus| {
        if status == MasterStatus::ENOENT { VANISHED_REASON.to_owned() } else { status.to_string() }
    };
    let some: Vec<String> = failed
        .iter()
        .take(20)
        .filter_map(|m| {
            m.failure.map(|s| format!("  {}: {}", path::display_path(&m.file.path), why(s)))
        })
        .collect();

    let message = format!(
        "{} not restored:\n{}",
        format_count(format::format_number(failed.len() as u64), "file was"),
        some.join("\n")
    );
    let mut error = Error::new(ErrorKind::Incomplete, message);
    let gone = failed.iter().filter(|m| m.failure == Some(MasterStatus::ENOENT)).count();
    if gone < failed.len() {
        error = error
            .hint("for files still in the trash: fix the cause and run the same command again")
            .hint("or restore them to another place with --to PATH");
    }
    if failed.iter().any(|m| m.failure == Some(MasterStatus::ENAMETOOLONG)) {
        error = error.hint(format!("if the path is too long: {PATH_TOO_LONG_HINT}"));
    }
    let statuses: BTreeSet<MasterStatus> = failed.iter().filter_map(|m| m.failure).collect();
    error = statuses.into_iter().filter_map(files::hint_for_status).fold(error, Error::hint);
    if gone > 0 {
        let gone = format::format_number(gone as u64);
        error = error.hint(format!(
            "{} not in the trash any more, but may be in a snapshot: `mfsctl \
             snapshot list`",
            format_count(gone, "file is")
        ));
    }
    Err(error)
}

#[cfg(test)]
mod tests {
    use std::collections::VecDeque;
    use std::io::{self, Read, Write};

    use moosefs::protocol::files::{Inode, InodeAttributes, InodeKind, SessionKind};

    use super::*;

    /// A fake master connection that returns prepared replies, regardless of the requests.
    struct ScriptedMaster(VecDeque<u8>);

    impl Read for ScriptedMaster {
        fn read(&mut self, buffer: &mut [u8]) -> io::Result<usize> {
            self.0.read(buffer)
        }
    }

    impl Write for ScriptedMaster {
        fn write(&mut self, bytes: &[u8]) -> io::Result<usize> {
            Ok(bytes.len())
        }

        fn flush(&mut self) -> io::Result<()> {
            Ok(())
        }
    }

    /// Opens a file session with a fake master that sends `replies` (command and payload) after the
    /// handshake.
    fn open_scripted_session(replies: &[(u32, Vec<u8>)]) -> FileSystemSession<'static> {
        let handshake: [(u32, Vec<u8>); 2] = [(11, vec![0, 3, 0, 234]), (401, vec![0; 43])];
        let mut stream: VecDeque<u8> = VecDeque::new();
        for (command, payload) in handshake.iter().chain(replies) {
            stream.extend(command.to_be_bytes());
            stream.extend((payload.len() as u32).to_be_bytes());
            stream.extend(payload);
        }
        FileSystemSession::open(Box::new(ScriptedMaster(stream)), SessionKind::Root, "/x", None)
            .unwrap()
    }

    #[test]
    fn directory_created_by_a_concurrent_restore_is_used() {
        let directory = [&[0_u8, 0x21, 0xE8][..], &[0; 32]].concat();
        let answer = |number: u8, rest: &[u8]| [&[0, 0, 0, number][..], rest].concat();
        let entry = |inode: u8| [&[0, 0, 0, inode][..], &directory[..]].concat();
        let mut files = open_scripted_session(&[
            (409, answer(0, &directory)),
            // /a is missing at the lookup, exists at the mkdir, and is looked up again.
            (407, answer(1, &[3])),
            (419, answer(2, &[5])),
            (407, answer(3, &entry(8))),
            // /a/b is created and gets its owner.
            (407, answer(4, &[3])),
            (419, answer(5, &entry(9))),
            (411, answer(6, &directory)),
        ]);

        let directories = find_needed_directories(
            [(&b"/a/b/file"[..], deleted_file(b"", 0).file.attr)].into_iter(),
        );
        assert_eq!(
            create_missing_directories(&mut files, &directories)
                .unwrap()
                .0
                .into_keys()
                .collect::<Vec<_>>(),
            [b"/a/b".to_vec()]
        );
    }

    /// Returns a file in the trash that was selected by the first two bytes of its path, such as
    /// `/a`.
    fn deleted_file(path: &[u8], deleted_at: u32) -> SelectedTrashFile {
        let attr = InodeAttributes {
            kind: InodeKind::File,
            mode: 0,
            uid: 0,
            gid: 0,
            accessed: 0,
            modified: 0,
            changed: deleted_at,
            links: 0,
            length: 0,
        };
        SelectedTrashFile {
            file: TrashFile { inode: Inode(5), path: path.to_vec(), attr, trash_time: 0 },
            matched_len: 2,
        }
    }

    #[test]
    fn plan_marks_destinations_that_are_too_long() {
        let path = b"/folder".repeat(150);
        let matches = [
            deleted_file(b"/a/1", 0),
            SelectedTrashFile { matched_len: path.len(), ..deleted_file(&path, 0) },
        ];
        let failures = |to| {
            plan_file_restores(&matches, to, true)
                .iter()
                .map(|item| item.failure)
                .collect::<Vec<_>>()
        };
        assert_eq!(failures(None), [None, Some(MasterStatus::ENAMETOOLONG)]);
        assert_eq!(failures(Some(&b"/b"[..])), [None, None]);
    }

    #[test]
    fn deletions_over_an_hour_apart_cause_a_warning() {
        let now: ZonedDateTime = "2026-12-21T12:00:00+00:00[UTC]".parse().unwrap();
        let last = u32::try_from(now.timestamp().as_second()).unwrap();
        let warning_for = |age: u32| {
            deletion_spread_warning(
                &[
                    deleted_file(b"/a/1", last),
                    deleted_file(b"/a/2", last - age),
                    deleted_file(b"/a", 0),
                ],
                &now,
            )
        };
        assert_eq!(warning_for(3600), None, "the third was named itself");
        assert!(warning_for(3601).is_some_and(|what| {
            what.contains("between 2026-12-21 10:59:59 and 2026-12-21 12:00:00")
        }));
    }

    #[test]
    fn recreated_tenant_directory_gets_a_note() {
        let tenant = |name: &str| Tenant {
            name: name.to_owned(),
            folder: format!("/{name}"),
            ..Tenant::default()
        };
        let notes = recreated_tenant_notes(
            &[tenant("a"), tenant("b")],
            &[b"/b".to_vec(), b"/b/a".to_vec()],
        );
        assert!(notes.len() == 1 && notes[0].contains("`mfsctl tenant add b`"), "{notes:?}");
    }

    #[test]
    fn file_restored_by_another_operator_counts_as_restored() {
        let restored = [&[0_u8, 0, 0, 8, 0, 0, 0, 7, 0, 0, 0, 3][..], b"a/b"].concat();
        let purged = [&[0_u8, 0, 0, 9, 0, 0, 0, 13, 0, 0, 0, 9][..], b"(deleted)"].concat();
        let mut files = open_scripted_session(&[(537, [restored, purged].concat())]);
        let [a, b, c] = [7, 8, 9]
            .map(|inode| TrashFile { inode: Inode(inode), ..deleted_file(b"/a/b", 0).file });
        let item = |(file, failed)| FileRestore {
            file,
            destination: b"/c/b".to_vec(),
            is_renamed: false,
            failure: Some(failed),
        };

        let mut restores =
            [(&a, MasterStatus::EEXIST), (&b, MasterStatus::ENOENT), (&c, MasterStatus::ENOENT)]
                .map(item);
        detect_concurrent_restores(&mut files, &mut restores).unwrap();
        assert_eq!(
            (restores[1].destination.as_slice(), restores[1].is_renamed),
            (&b"/a/b"[..], true)
        );
        assert_eq!(
            restores.map(|item| item.failure),
            [Some(MasterStatus::EEXIST), None, Some(MasterStatus::ENOENT)]
        );
    }
}
