//! Reads and changes settings of files and directories for the commands `goal`, `trashtime`,
//! `eattr` and `class`. See [`print_settings`] and [`change_settings`].

use std::ffi::OsString;

use moosefs::protocol::files::{
    DirectoryEntry, FileSystemSession, FilesError, Inode, MasterStatus, SetOutcome, SettingCount,
};
use serde_json::{Value, json};

use crate::context::CommandContext;
use crate::error::{Error, ErrorKind, Result};
use crate::files::path;
use crate::plural::format_count;
use crate::report::{self, format, table};
use crate::workflow::files::{self, error_with_entry};
use crate::workflow::operation::Operation;

const ADMIN_ONLY_CLASS_HINT: &str = "a storage class with admin_only (see `mfsctl class list \
                                     --json`) needs mfsctl's own export: run `mfsctl provision`";

/// Paths, and whether all below them is meant.
#[derive(Debug, clap::Args)]
pub struct PathTargetArgs {
    /// Paths in the file system, from its root: /business1/db
    #[arg(required = true, value_name = "PATH")]
    pub paths: Vec<OsString>,
    /// Include everything below the directories
    #[arg(short, long)]
    pub recursive: bool,
}

/// The flags of the commands that can lower the protection of files.
#[derive(Debug, clap::Args)]
pub struct ProtectionChangeArgs {
    /// Print what would change, and stop
    #[arg(long)]
    pub dry_run: bool,
    /// Do not ask before lowering the protection
    #[arg(short, long)]
    pub yes: bool,
}

/// The change of a setting for all entries below one path that have the same value now.
pub struct SettingChange {
    description: String,
    lowers_protection: bool,
}

impl SettingChange {
    /// `values` are the old and the new value, as they are shown.
    pub fn new<T>(
        path: &[u8],
        entries: &SettingCount<T>,
        values: [String; 2],
        lowers_protection: bool,
    ) -> Self {
        let [old, new] = values.map(|value| format::sanitize_line(&value));
        let description = format!(
            "{}: {old} → {new} for {} and {}",
            path::display_path(path),
            format_count(entries.files, "file"),
            format_count(entries.directories, "directory")
        );
        Self { description, lowers_protection }
    }
}

/// Prints `changes`, and returns whether they are to be applied, which they are not in a dry run.
///
/// If one lowers the protection, the operator has to confirm the `consequence`.
pub fn confirm_setting_changes(
    operation: &mut Operation,
    args: &ProtectionChangeArgs,
    changes: &[SettingChange],
    consequence: &str,
) -> Result<bool> {
    let lines = changes.iter().map(|change| change.description.as_str());
    let lowers_protection = changes.iter().any(|change| change.lowers_protection);
    if args.dry_run {
        lines.chain(lowers_protection.then_some(consequence)).for_each(report::print_planned_steps);
        if changes.is_empty() {
            operation.context.record_nothing_to_do();
            report::print_message("nothing to do: the setting is in effect already");
        }
        return Ok(false);
    }

    lines.for_each(report::print_message);
    if lowers_protection {
        operation.confirm(args.yes, consequence)?;
    }
    Ok(true)
}

/// Queries one setting for the target paths and prints, as a table or as JSON, how many files and
/// directories have each value.
///
/// `query` gets an inode and whether to recurse. `format_value` returns a value's JSON and text
/// forms.
pub fn print_settings<T>(
    context: &CommandContext,
    targets: &PathTargetArgs,
    setting_name: &str,
    query: impl Fn(
        &mut FileSystemSession,
        Inode,
        bool,
    ) -> std::result::Result<Vec<SettingCount<T>>, FilesError>,
    format_value: impl Fn(&T) -> (Value, String),
) -> Result<()> {
    let paths = files::parse_paths(&targets.paths)?;
    let cluster = context.load_cluster()?;
    let all = files::read_in_session(context, &cluster, |files| {
        let entries = files::lookup_paths(files, &paths)?;
        let responses = paths.iter().zip(&entries).map(|(path, e)| {
            query(files, e.inode, targets.recursive)
                .map_err(|error| error_with_entry(path, e, error))
        });
        responses.collect::<Result<Vec<_>>>()
    })?;

    if context.is_json() {
        let entry_json = |s: &SettingCount<T>| {
            json!({
                setting_name: format_value(&s.value).0,
                "files": s.files,
                "folders": s.directories,
            })
        };
        let settings_json = |settings: &Vec<SettingCount<T>>| {
            json!({
                "settings": settings.iter().map(entry_json).collect::<Vec<_>>(),
            })
        };
        files::print_path_list_json(
            &cluster.name,
            "paths",
            paths.iter().zip(&all).map(|(path, settings)| (path, settings_json(settings))),
        );
        return Ok(());
    }

    let count = |n: u32| format::format_number(u64::from(n));
    let row = |path: &[u8], s: &SettingCount<T>| {
        [path::display_path(path), format_value(&s.value).1, count(s.files), count(s.directories)]
            .map(table::plain_cell)
            .to_vec()
    };
    let rows: Vec<_> = paths
        .iter()
        .zip(&all)
        .flat_map(|(path, settings)| settings.iter().map(|s| row(path, s)))
        .collect();
    report::print_data(&table::render_table(
        &format!("{setting_name} of paths"),
        &["path", setting_name, "files", "folders"],
        &rows,
        context.color,
    ));
    Ok(())
}

/// Starts an operation, changes a setting on each target path with `apply`, and prints how many
/// entries changed. `apply` gets an inode and whether to recurse.
pub fn change_settings(
    context: &CommandContext,
    targets: &PathTargetArgs,
    apply: impl Fn(&mut FileSystemSession, Inode, bool) -> std::result::Result<SetOutcome, FilesError>,
) -> Result<()> {
    let paths = files::parse_paths(&targets.paths)?;
    let cluster = context.load_cluster()?;
    let mut operation = Operation::new(context, &cluster)?;
    apply_to_paths(&mut operation, &paths, |files, _, entry| {
        apply(files, entry.inode, targets.recursive)
    })
}

/// Calls `apply` for each path in one session of an existing operation, records the run in the
/// journal, and prints how many entries changed.
///
/// Nothing is changed if a path does not exist. Entries that the master refused make the result an
/// "incomplete" error.
pub fn apply_to_paths(
    operation: &mut Operation,
    paths: &[Vec<u8>],
    apply: impl Fn(
        &mut FileSystemSession,
        &[u8],
        &DirectoryEntry,
    ) -> std::result::Result<SetOutcome, FilesError>,
) -> Result<()> {
    operation.journal_start()?;
    let result = files::with_operation_session(operation, |files| {
        let entries = files::lookup_paths(files, paths)?;
        let changed = paths.iter().zip(&entries).map(|(path, entry)| {
            apply(files, path, entry)
                .map_err(|error| explain_failed_change(files, path, entry, error))
        });
        changed.collect::<Result<Vec<_>>>()
    });

    let changed = files::finish_file_change(operation, result)?;
    if operation.context.is_json() {
        let list = paths.iter().zip(&changed).map(|(path, changed)| (path, json!(changed)));
        files::print_path_list_json(&operation.cluster.name, "paths", list);
    } else {
        for (path, changed) in paths.iter().zip(&changed) {
            let unchanged_note = match changed.unchanged {
                0 => String::new(),
                count => format!(", {} already set", format::format_number(u64::from(count))),
            };
            report::print_message(&format!(
                "{}: {} changed{unchanged_note}",
                path::display_path(path),
                format::format_number(u64::from(changed.changed))
            ));
        }
    }

    match changed.iter().map(|c| u64::from(c.refused)).sum::<u64>() {
        0 => Ok(()),
        refused => Err(Error::new(
            ErrorKind::Incomplete,
            format!("the master refused the change for {refused} of the files and directories"),
        )
        .hint("`mfsctl eattr get PATH --recursive` shows whether they are immutable")
        .hint(ADMIN_ONLY_CLASS_HINT)),
    }
}

/// Converts the failure to change a setting of `entry`. Root is refused only for an entry that is
/// immutable, or for a storage class that is reserved for administrators.
fn explain_failed_change(
    files: &mut FileSystemSession,
    path: &[u8],
    entry: &DirectoryEntry,
    error: FilesError,
) -> Error {
    let has_settings = entry.attr.is_file() || entry.attr.is_directory();
    if !has_settings || !matches!(error, FilesError::Status(MasterStatus::EPERM)) {
        return error_with_entry(path, entry, error);
    }

    let refusal = format!("{}: {error}", path::display_path(path));
    match files.is_immutable(entry.inode) {
        Ok(true) => Error::failed(format!("{refusal}: it is immutable")).hint(format!(
            "`mfsctl eattr delete immutable {}` removes the protection",
            path::quote_path(path)
        )),
        Ok(false) => Error::failed(refusal).hint(ADMIN_ONLY_CLASS_HINT),
        Err(_) => error_with_entry(path, entry, error),
    }
}
