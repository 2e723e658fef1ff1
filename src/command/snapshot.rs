//! `mfsctl snapshot`: creates, lists, renames and removes MooseFS snapshots, which are copies that
//! share their chunks with the original until either changes. The entry point is [`run_snapshot`].

use std::ffi::OsString;

use moosefs::protocol::files::{
    DirectoryEntry, FileSystemSession, FilesError, Inode, MAX_NAME_LENGTH, MasterStatus,
    PROTECTION_EATTRS, SNAPSHOT_DIRECTORY, SNAPSHOT_EATTR,
};
use serde_json::json;

use crate::context::CommandContext;
use crate::error::{Error, ErrorKind, Result};
use crate::fact::capability;
use crate::files::path;
use crate::plural::format_count;
use crate::report::{self, format, table};
use crate::workflow::files::{self, error_with_path, json_with_paths};
use crate::workflow::operation::Operation;

/// Name of the default directory for snapshots. It is next to the original, and hidden from most
/// programs.
const DEFAULT_SNAPSHOT_DIR: &[u8] = SNAPSHOT_DIRECTORY.as_bytes();
/// Format of the creation time at the end of a snapshot's name, in the operator's local time.
const TIMESTAMP_SUFFIX_FORMAT: &str = "-%Y-%m-%d-%H%M%S";

/// Manage snapshots: copies that need no space until something changes
///
/// Examples:
///   mfsctl snapshot create /business1/db
///   mfsctl snapshot list /business1
///   mfsctl snapshot remove /business1/.snapshots/db-2026-11-24-193000
#[derive(Debug, clap::Args)]
#[command(verbatim_doc_comment)]
pub struct SnapshotArgs {
    #[command(subcommand)]
    command: SnapshotCommand,
}

#[derive(Debug, clap::Subcommand)]
enum SnapshotCommand {
    /// Create a snapshot of a file or directory
    ///
    /// The master creates the snapshot in one step. Processes that are writing at that
    /// moment may have written only a part of their data: stop a database first, or
    /// make it flush. Existing files are never replaced.
    ///
    /// A snapshot in .snapshots is read-only, also for its owner and for root. Anywhere
    /// else, it is a working copy that can be changed.
    ///
    /// A snapshot counts towards the quotas of its parent directories like any copy,
    /// and each of its files uses memory in the master. With more than ten million
    /// files, the step may take long enough to trigger a failover: first pause
    /// automatic failover with `mfsctl ha pause`.
    ///
    /// Exit status: 0 created, 1 failed, 2 wrong path, 3 refused and nothing changed.
    ///
    /// Examples:
    ///   mfsctl snapshot create /business1/db
    ///   mfsctl snapshot create /business1/db --to /business1/db-before-upgrade
    #[command(verbatim_doc_comment)]
    Create {
        /// File or directory
        path: OsString,
        /// Path of the snapshot; default: .snapshots/NAME-DATE-TIME in the same directory
        #[arg(long, value_name = "PATH")]
        to: Option<OsString>,
    },
    /// List the snapshots in a directory, in its .snapshots, and one level below
    ///
    /// A snapshot's creation time is read from its name, if the name ends with the
    /// timestamp that `snapshot create` adds. The timestamp is in the local time of the
    /// control node that created the snapshot.
    ///
    /// Exit status: 0 shown, 1 not found, or the master not reached, 2 wrong path, 3 no
    /// access to the files.
    ///
    /// Examples:
    ///   mfsctl snapshot list
    ///   mfsctl snapshot list /business1
    #[command(verbatim_doc_comment)]
    List {
        /// Directories; default: /
        #[arg(value_name = "DIR")]
        folders: Vec<OsString>,
    },
    /// Give a snapshot another name in its directory
    ///
    /// A scheduled snapshot with another name no longer expires. It stays read-only.
    ///
    /// Exit status: 0 renamed, 1 failed, 2 wrong path or name, 3 refused and nothing
    /// changed.
    ///
    /// Examples:
    ///   mfsctl snapshot rename /.snapshots/db-auto-2026-11-24-192000Z db-last-good
    #[command(verbatim_doc_comment)]
    Rename {
        /// Snapshot
        path: OsString,
        /// New name, without a directory
        name: OsString,
    },
    /// Remove snapshots with everything in them
    ///
    /// Refused for a directory that is not a snapshot, and for a snapshot that contains
    /// other files, or undeletable ones. Asks for confirmation. The files of a snapshot
    /// bypass the trash.
    ///
    /// The master removes each snapshot in one step. With more than ten million files,
    /// this may take long enough to trigger a failover: first pause automatic failover
    /// with `mfsctl ha pause`.
    ///
    /// Exit status: 0 removed, 1 failed, 2 wrong path, 3 refused and nothing changed,
    /// 4 some are removed.
    ///
    /// Examples:
    ///   mfsctl snapshot remove /business1/.snapshots/db-2026-11-24-193000 --yes
    #[command(verbatim_doc_comment)]
    Remove {
        /// Snapshots
        #[arg(required = true, value_name = "PATH")]
        paths: Vec<OsString>,
        /// Do not ask before acting
        #[arg(short, long)]
        yes: bool,
    },
}

/// Dispatches the subcommands of `mfsctl snapshot`.
pub fn run_snapshot(context: &CommandContext, args: &SnapshotArgs) -> Result<()> {
    match &args.command {
        SnapshotCommand::Create { path, to } => run_snapshot_create(context, path, to.as_ref()),
        SnapshotCommand::List { folders } => run_snapshot_list(context, folders),
        SnapshotCommand::Rename { path, name } => run_snapshot_rename(context, path, name),
        SnapshotCommand::Remove { paths, yes } => run_snapshot_remove(context, paths, *yes),
    }
}

/// Runs `mfsctl snapshot create`: makes a snapshot of `path_arg` at `to`, or by default under a
/// timestamped name in `.snapshots` next to it. Never replaces an existing file.
fn run_snapshot_create(
    context: &CommandContext,
    path_arg: &OsString,
    to: Option<&OsString>,
) -> Result<()> {
    let source = files::parse_path(path_arg)?;
    let Some((directory, name)) = path::split_parent(&source) else {
        return Err(Error::input("/: a snapshot of everything would contain itself")
            .hint("create a snapshot of each top-level directory instead"));
    };

    let (target_dir, names) = match to {
        Some(to) => {
            let to = files::parse_path(to)?;
            let (target_dir, name) = path::split_parent(&to)
                .ok_or_else(|| Error::input("--to /: the path already exists"))?;
            (target_dir.to_vec(), vec![name.to_vec()])
        }
        None => (
            path::join_path(directory, DEFAULT_SNAPSHOT_DIR),
            candidate_snapshot_names(name, &jiff::ZonedDateTime::now()),
        ),
    };

    let cluster = context.load_cluster()?;
    let (target, quota_dirs) = files::change_in_session(context, &cluster, |files| {
        let source_entry = files::lookup_paths(files, std::slice::from_ref(&source))?.remove(0);
        let (target_inode, is_protected) = open_target_directory(files, &target_dir)?;

        let mut target = target_dir.clone();
        let mut created = Err(FilesError::Status(MasterStatus::EEXIST));
        for name in &names {
            target = path::join_path(&target_dir, name);
            created = if is_protected {
                files.create_protected_snapshot(source_entry.inode, target_inode, name, false)
            } else {
                files.create_snapshot(source_entry.inode, target_inode, name)
            };
            if !created.as_ref().is_err_and(|error| error.status() == Some(MasterStatus::EEXIST)) {
                break;
            }
        }

        created.map_err(|error| match error.status() {
            Some(MasterStatus::EEXIST) => exists_already_error(&target),
            Some(MasterStatus::EINVAL) => Error::input(format!(
                "{} is inside the directory that is copied",
                path::display_path(&target)
            )),
            _ => error_with_path(&target, error),
        })?;

        if !is_protected {
            let copy = files.lookup_path(&target);
            copy.and_then(|copy| files.make_copy_writable(&copy)).map_err(|error| {
                error_with_path(&target, error).with_kind(ErrorKind::Incomplete).hint(format!(
                    "the copy exists: `mfsctl eattr delete immutable {} --recursive` makes it \
                     writable",
                    path::quote_path(&target)
                ))
            })?;
        }

        // The snapshot already exists, so a failure of this query is ignored.
        let quota_dirs = find_ancestors_with_quota(files, &target).unwrap_or_default();
        Ok((target, quota_dirs))
    })?;

    if context.is_json() {
        report::print_json(&json_with_paths(
            &[("path", &source), ("snapshot", &target)],
            json!({}),
        ));
    } else {
        report::print_message(&format!("created {}", path::display_path(&target)));
    }

    for directory in quota_dirs {
        report::print_message(&format!(
            "a snapshot counts towards quotas like any copy: `mfsctl quota get {}` shows the \
             remaining quota",
            path::quote_path(&directory)
        ));
    }
    Ok(())
}

/// Returns the directory for a new snapshot, and whether it is a `.snapshots`, which protects it.
/// Only such a directory is created if it is missing.
fn open_target_directory(files: &mut FileSystemSession, directory: &[u8]) -> Result<(Inode, bool)> {
    let with_path = |error| error_with_path(directory, error);
    let is_nested = directory.ends_with(format!("/{SNAPSHOT_DIRECTORY}").repeat(2).as_bytes());
    if is_nested || files.is_in_protected_snapshot(directory).map_err(with_path)? {
        let message =
            format!("{} would be among read-only snapshots", path::display_path(directory));
        return Err(Error::refused(message).hint("name another place with --to PATH"));
    }

    match path::split_parent(directory) {
        Some((parent, DEFAULT_SNAPSHOT_DIR)) => {
            let parent = files.lookup_path(parent).map_err(|e| error_with_path(parent, e))?;
            Ok((files.open_snapshot_directory(&parent).map_err(with_path)?, true))
        }
        _ => Ok((files.lookup_path(directory).map_err(with_path)?.inode, false)),
    }
}

fn exists_already_error(path: &[u8]) -> Error {
    Error::new(ErrorKind::Refused, format!("{} exists already", path::display_path(path)))
        .nothing_changed()
}

/// Returns the timestamped names to try, in order, for a snapshot of `name` that is made at `now`.
///
/// There is only one, except during the second pass of the hour that repeats when clocks are set
/// back. The other seconds of the same minute then follow as alternatives.
fn candidate_snapshot_names(name: &[u8], now: &jiff::ZonedDateTime) -> Vec<Vec<u8>> {
    let time = now.datetime();
    let is_repeated_hour = time
        .to_zoned_datetime(now.time_zone().clone())
        .is_ok_and(|first| first.timestamp() != now.timestamp());
    let seconds =
        (0..if is_repeated_hour { 60 } else { 1 }).map(|later| (time.second() + later) % 60);
    let stamps = seconds.filter_map(|second| {
        Some(time.with().second(second).build().ok()?.strftime(TIMESTAMP_SUFFIX_FORMAT).to_string())
    });
    let append_stamp = |stamp: String| {
        [path::truncate_name(name, MAX_NAME_LENGTH - stamp.len()), stamp.as_bytes()].concat()
    };
    stamps.map(append_stamp).collect()
}

/// Returns the ancestor directories of `path` that have a quota.
fn find_ancestors_with_quota(
    files: &mut FileSystemSession,
    path: &[u8],
) -> std::result::Result<Vec<Vec<u8>>, FilesError> {
    let mut quota_dirs = Vec::new();
    for directory in path::parent_directories(path) {
        let inode = files.lookup_path(directory)?.inode;
        if files.query_quota(inode)?.has_limits() {
            quota_dirs.push(directory.to_vec());
        }
    }
    Ok(quota_dirs)
}

/// Runs `mfsctl snapshot list`: prints the snapshots in the given directories (`/` by default), in
/// their immediate subdirectories, and in the `.snapshots` of both.
fn run_snapshot_list(context: &CommandContext, directory_args: &[OsString]) -> Result<()> {
    let directories = if directory_args.is_empty() {
        vec![b"/".to_vec()]
    } else {
        files::parse_paths(directory_args)?
    };
    let cluster = context.load_cluster()?;
    let now = jiff::ZonedDateTime::now();
    let mut snapshots = files::read_in_session(context, &cluster, |files| {
        let entries = files::lookup_paths(files, &directories)?;
        let mut current_level: Vec<(Vec<u8>, Inode)> =
            directories.iter().cloned().zip(entries.iter().map(|e| e.inode)).collect();
        let mut snapshots = Vec::new();

        // Three levels: the directories, their subdirectories, and the `.snapshots` of those.
        for descends_into_all in [true, false, false] {
            let (marked, plain): (Vec<_>, Vec<_>) =
                list_subdirectories_and_snapshots(files, &current_level)?
                    .into_iter()
                    .partition(|(_, _, marked)| *marked);
            snapshots.extend(marked.into_iter().map(|(path, entry, _)| (path, entry)));
            let next = plain.into_iter().filter(|(_, e, _)| {
                e.attr.is_directory() && (descends_into_all || e.name == DEFAULT_SNAPSHOT_DIR)
            });
            current_level = next.map(|(path, entry, _)| (path, entry.inode)).collect();
        }

        let has_own_ctime = !capability::SNAPSHOT_TIMES.is_supported_by(files.version());
        let inodes: Vec<Inode> = snapshots.iter().map(|(_, entry)| entry.inode).collect();
        let sums = files.query_stats_of_each(&inodes)?;

        // Another command may have removed some meanwhile.
        let existing =
            snapshots.into_iter().zip(sums).filter(|(_, sums)| *sums != Err(MasterStatus::ENOENT));
        let listed = existing.map(|((path, entry), sums)| {
            let created_at = parse_snapshot_time(&entry.name, &now)
                .or(has_own_ctime.then_some(entry.attr.changed));
            (path, created_at, sums.unwrap_or_default())
        });
        Ok(listed.collect::<Vec<_>>())
    })?;

    snapshots.sort_by(|a, b| a.0.cmp(&b.0));
    if context.is_json() {
        let list = snapshots
            .iter()
            .map(|(path, created_at, stats)| (path, json!({ "made": created_at, "sums": stats })));
        files::print_path_list_json(&cluster.name, "snapshots", list);
        return Ok(());
    }

    let rows: Vec<_> = snapshots
        .iter()
        .map(|(path, created_at, stats)| {
            let created_at = created_at.map_or_else(
                || "-".to_owned(),
                |created_at| report::files::format_master_time(created_at, &now),
            );
            [
                path::display_path(path),
                created_at,
                format::format_number(u64::from(stats.files)),
                format::format_bytes(stats.length),
            ]
            .map(table::plain_cell)
            .to_vec()
        })
        .collect();

    report::print_data(&table::render_table(
        "Snapshots",
        &["path", "created", "files", "length"],
        &rows,
        context.color,
    ));
    Ok(())
}

/// Parses the timestamp at the end of a snapshot's name, and returns it in Unix seconds. It is in
/// UTC if it ends with `Z`, and otherwise in the time zone of `now`. Returns `None` if the name has
/// no valid timestamp.
fn parse_snapshot_time(name: &[u8], now: &jiff::ZonedDateTime) -> Option<u32> {
    let zone = if name.ends_with(b"Z") { jiff::tz::TimeZone::UTC } else { now.time_zone().clone() };
    let name = name.strip_suffix(b"Z").unwrap_or(name);

    let stamp = name
        .len()
        .checked_sub("-2026-11-24-193000".len())
        .and_then(|at| std::str::from_utf8(&name[at..]).ok())?;
    let time = jiff::civil::DateTime::strptime(TIMESTAMP_SUFFIX_FORMAT, stamp)
        .ok()?
        .to_zoned_datetime(zone)
        .ok()?;
    time.timestamp().as_second().try_into().ok()
}

/// Lists the entries of `directories` that are subdirectories or are marked as snapshots. Returns
/// the path and entry of each, and whether it is a snapshot.
fn list_subdirectories_and_snapshots(
    files: &mut FileSystemSession,
    directories: &[(Vec<u8>, Inode)],
) -> Result<Vec<(Vec<u8>, DirectoryEntry, bool)>> {
    let inodes: Vec<Inode> = directories.iter().map(|(_, inode)| *inode).collect();
    let mut found = Vec::new();
    for batch in files.plan_listing_batches(&inodes)? {
        let mut entries = Vec::new();
        for ((directory, _), list) in
            directories[batch.clone()].iter().zip(files.list_directories(&inodes[batch])?)
        {
            entries.extend(list.into_iter().map(|entry| (directory, entry)));
        }

        let marks = files.query_eattrs_of_each(
            &entries.iter().map(|(_, entry)| entry.inode).collect::<Vec<_>>(),
        )?;
        let all = entries
            .into_iter()
            .zip(marks)
            .map(|((directory, entry), bits)| (directory, entry, bits & SNAPSHOT_EATTR != 0));
        let relevant = all.filter(|(_, entry, marked)| *marked || entry.attr.is_directory());
        found.extend(relevant.map(|(directory, entry, marked)| {
            (path::join_path(directory, &entry.name), entry, marked)
        }));
    }
    Ok(found)
}

/// Runs `mfsctl snapshot rename`: gives a snapshot another name in its directory.
fn run_snapshot_rename(
    context: &CommandContext,
    path_arg: &OsString,
    name: &OsString,
) -> Result<()> {
    let old = files::parse_path(path_arg)?;
    let (directory, _) =
        path::split_parent(&old).ok_or_else(|| Error::input("/: not a snapshot"))?;
    let name = name.as_encoded_bytes();
    let new = path::join_path(directory, name);

    let cluster = context.load_cluster()?;
    files::change_in_session(context, &cluster, |files| {
        let entry = files::lookup_paths(files, std::slice::from_ref(&old))?.remove(0);
        let is_marked = files.query_eattrs_of_each(&[entry.inode])?[0] & SNAPSHOT_EATTR != 0;
        if !is_marked && !files.is_in_protected_snapshot(&old)? {
            return Err(not_a_snapshot_error(&old));
        }

        files.rename_snapshot(&old, name).map_err(|error| match error {
            FilesError::Status(MasterStatus::EEXIST) => exists_already_error(&new),
            FilesError::InvalidName(_) => {
                Error::input(error.to_string()).hint("write the new name without a directory")
            }
            _ => error_with_path(&old, error),
        })
    })?;

    if context.is_json() {
        report::print_json(&json_with_paths(&[("path", &old), ("snapshot", &new)], json!({})));
    } else {
        report::print_message(&format!("renamed to {}", path::display_path(&new)));
    }
    Ok(())
}

fn not_a_snapshot_error(path: &[u8]) -> Error {
    Error::new(ErrorKind::Refused, format!("{} is not a snapshot", path::display_path(path)))
        .nothing_changed()
}

/// Brings back those of the snapshots at `paths` that an interrupted removal has hidden.
fn recover_hidden_snapshots(files: &mut FileSystemSession, paths: &[Vec<u8>]) -> Result<()> {
    for path in paths {
        let Some((directory, _)) = path::split_parent(path) else { continue };
        let is_default_place =
            matches!(path::split_parent(directory), Some((_, DEFAULT_SNAPSHOT_DIR)));
        if is_default_place && files.lookup_path(path).is_err() {
            files.finish_snapshot_changes(directory).map_err(|e| error_with_path(directory, e))?;
        }
    }
    Ok(())
}

/// Returns the refusal to remove a snapshot in which something was added or changed.
fn modified_snapshot_error(path: &[u8]) -> Error {
    let message = format!(
        "{}: files were added or changed since the snapshot was created; it was not removed",
        path::display_path(path)
    );
    Error::new(ErrorKind::Refused, message)
}

/// Refuses to remove a directory snapshot whose content was changed, on masters that do not detect
/// this themselves.
///
/// Older masters mark files that are added to a snapshot as part of it, and would delete them
/// permanently. A snapshot is created in one instant, so an entry with a different change time was
/// modified later.
fn ensure_snapshot_unmodified(
    files: &mut FileSystemSession,
    path: &[u8],
    entry: &DirectoryEntry,
) -> Result<()> {
    if capability::SNAPSHOT_MARKS.is_supported_by(files.version()) || !entry.attr.is_directory() {
        return Ok(());
    }
    let mut is_unmodified = true;
    files.walk_tree::<Error>(entry.inode, &mut |_, found| {
        is_unmodified &= found.iter().all(|(_, below)| below.attr.changed == entry.attr.changed);
        Ok(())
    })?;
    if is_unmodified { Ok(()) } else { Err(modified_snapshot_error(path)) }
}

/// Runs `mfsctl snapshot remove`: checks that every path is an unmodified snapshot, asks for
/// confirmation, and deletes them permanently.
fn run_snapshot_remove(context: &CommandContext, path_args: &[OsString], yes: bool) -> Result<()> {
    let paths = files::parse_paths(path_args)?;
    let cluster = context.load_cluster()?;
    let mut operation = Operation::new(context, &cluster)?;
    let count = files::with_operation_session(&mut operation, |files| {
        recover_hidden_snapshots(files, &paths)?;
        let entries = files::lookup_paths(files, &paths)?;
        let inodes: Vec<Inode> = entries.iter().map(|e| e.inode).collect();
        let marks = files.query_eattrs_of_each(&inodes)?;
        if let Some((path, _)) =
            paths.iter().zip(marks).find(|(_, bits)| bits & SNAPSHOT_EATTR == 0)
        {
            return Err(not_a_snapshot_error(path));
        }

        for (path, entry) in paths.iter().zip(&entries) {
            ensure_snapshot_unmodified(files, path, entry)?;
        }
        Ok(files
            .query_stats_of_each(&inodes)?
            .iter()
            .flatten()
            .map(|sums| u64::from(sums.files))
            .sum::<u64>())
    })?;

    let prompt = format!(
        "{} with {} will be deleted permanently",
        format_count(paths.len(), "snapshot"),
        format_count(format::format_number(count), "file")
    );
    files::confirm_file_change(&mut operation, yes, &prompt)?;

    let mut removed = 0;
    let result = files::with_operation_session(&mut operation, |files| {
        for path in &paths {
            remove_single_snapshot(files, path)?;
            removed += 1;
        }
        Ok(())
    });
    let result = result.map_err(|error| {
        if removed == 0 {
            error
        } else {
            add_partial_removal_details(error, paths.split_at(removed))
        }
    });

    files::finish_file_change(&mut operation, result)?;
    if context.is_json() {
        files::print_path_list_json(
            &cluster.name,
            "removed",
            paths.iter().map(|path| (path, json!({}))),
        );
    } else {
        report::print_message(&format!("{} removed", format_count(paths.len(), "snapshot")));
    }
    Ok(())
}

/// Deletes the snapshot at `path` permanently. If the master does not permit that, the error
/// explains the cause.
fn remove_single_snapshot(files: &mut FileSystemSession, path: &[u8]) -> Result<()> {
    let (parent_path, name) =
        path::split_parent(path).ok_or_else(|| Error::input("/: not a snapshot"))?;
    let parent = files.lookup_path(parent_path).map_err(|e| error_with_path(parent_path, e))?;
    let entry = files.lookup_child(parent.inode, name).map_err(|e| error_with_path(path, e))?;
    ensure_snapshot_unmodified(files, path, &entry)?;
    match files.remove_snapshot(path) {
        Err(FilesError::Status(MasterStatus::EPERM)) => {
            let content_eattrs: Vec<u8> =
                files.query_eattrs(entry.inode, true)?.iter().map(|found| found.value).collect();
            let parent_eattrs = files.query_eattrs_of_each(&[parent.inode])?.remove(0);
            Err(explain_denied_removal(path, parent_path, &content_eattrs, parent_eattrs))
        }
        result => result.map_err(|e| error_with_path(path, e)),
    }
}

/// Builds the error for a removal that the master denied, from the extra attributes of the
/// snapshot's content and of its parent directory. A snapshot of protected files inherits their
/// protection.
fn explain_denied_removal(
    path: &[u8],
    parent_path: &[u8],
    content_eattrs: &[u8],
    parent_eattrs: u8,
) -> Error {
    const APPENDONLY_OR_IMMUTABLE: u8 = 0xC0;
    if content_eattrs.iter().any(|bits| bits & SNAPSHOT_EATTR == 0) {
        return modified_snapshot_error(path);
    }

    let (cause, command) = if content_eattrs.iter().any(|bits| bits & PROTECTION_EATTRS != 0) {
        let command = format!(
            "`mfsctl eattr delete undeletable,appendonly,immutable {} --recursive`",
            path::quote_path(path)
        );
        ("something in it is undeletable, appendonly or immutable", command)
    } else if parent_eattrs & APPENDONLY_OR_IMMUTABLE != 0 {
        (
            "its directory is appendonly or immutable",
            format!("`mfsctl eattr delete appendonly,immutable {}`", path::quote_path(parent_path)),
        )
    } else {
        return error_with_path(path, FilesError::Status(MasterStatus::EPERM));
    };

    Error::new(
        ErrorKind::Refused,
        format!("{}: {cause}; it was not removed", path::display_path(path)),
    )
    .hint(format!("{command} removes the protection"))
}

/// Marks `error` as incomplete, and adds the snapshots that were already removed and the command
/// that removes the remaining ones.
fn add_partial_removal_details(
    error: Error,
    (removed, remaining): (&[Vec<u8>], &[Vec<u8>]),
) -> Error {
    let removed: Vec<String> = removed.iter().map(|path| path::display_path(path)).collect();
    error
        .with_kind(ErrorKind::Incomplete)
        .with_details(&format!("\nalready removed: {}", removed.join(", ")))
        .hint(format!("for the rest: `mfsctl snapshot remove {}`", path::quote_paths(remaining)))
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn creation_time_is_parsed_from_the_name_or_unknown() {
        let here: jiff::ZonedDateTime = "2026-12-24T00:00:00+01:00[Europe/Berlin]".parse().unwrap();
        assert_eq!(parse_snapshot_time(b"db-2026-11-24-193000", &here), Some(1_795_545_000));
        assert_eq!(parse_snapshot_time(b"\xC4\xE3-2026-11-24-193000", &here), Some(1_795_545_000));
        for name in [
            &b"db"[..],
            b"-2026-11-24",
            b"db-2026-13-24-193000",
            b"2026-11-24-193000",
            "\u{fc}2026-11-24-193000".as_bytes(),
        ] {
            assert_eq!(parse_snapshot_time(name, &here), None);
        }
    }

    #[test]
    fn repeated_daylight_saving_hour_has_alternative_names() {
        let names = |time: &str| {
            let names =
                candidate_snapshot_names(b"db", &format!("{time}[Europe/Berlin]").parse().unwrap());
            names.into_iter().map(|name| String::from_utf8(name).unwrap()).collect::<Vec<_>>()
        };
        assert_eq!(names("2026-10-25T02:00:59.5+02:00"), ["db-2026-10-25-020059"]);
        let second = names("2026-10-25T02:00:59.5+01:00");
        assert_eq!(
            (second.len(), &second[..2]),
            (60, &["db-2026-10-25-020059".to_owned(), "db-2026-10-25-020000".to_owned()][..])
        );
        assert_eq!(names("2026-10-25T03:00:00+01:00"), ["db-2026-10-25-030000"]);
    }

    #[test]
    fn long_name_is_truncated_at_a_character_boundary() {
        assert_eq!(
            candidate_snapshot_names(&[b'x'; 255], &jiff::ZonedDateTime::now())[0].len(),
            MAX_NAME_LENGTH
        );
        let name = candidate_snapshot_names(
            format!("a{}", "文".repeat(84)).as_bytes(),
            &jiff::ZonedDateTime::now(),
        )
        .remove(0);
        assert!(
            name.len() <= MAX_NAME_LENGTH && std::str::from_utf8(&name).is_ok(),
            "{}",
            path::display_path(&name)
        );
    }

    #[test]
    fn denied_removal_reports_its_cause() {
        let explain = |content_eattrs: &[u8], parent_eattrs| {
            let error = explain_denied_removal(b"/s/a b", b"/s", content_eattrs, parent_eattrs);
            format!("{} {}", error.message(), error.hints.join(" "))
        };
        assert!(explain(&[0x10, 0x90, 0], 0).contains("added or changed"));
        assert!(
            explain(&[0x10, 0x90], 0)
                .contains("undeletable,appendonly,immutable '/s/a b' --recursive`")
        );
        assert!(explain(&[0x10], 0x40).contains("its directory is appendonly or immutable"));
        assert!(explain(&[0x10], 0x20).contains("not permitted"));
    }
}
