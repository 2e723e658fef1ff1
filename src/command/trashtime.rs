//! `mfsctl trashtime`: shows and sets how long deleted files stay in the trash. The entry point is
//! [`run_trashtime`].

use moosefs::protocol::files::{FileSystemSession, SetMode};

use crate::cli::value_args::accept_argument;
use crate::context::CommandContext;
use crate::error::Result;
use crate::inventory::value::duration::{LONG_TERM, MAX_TRASHTIME};
use crate::workflow::file_settings::{self, PathTargetArgs, ProtectionChangeArgs, SettingChange};
use crate::workflow::files;
use crate::workflow::operation::Operation;

/// Show or set how long deleted files stay in the trash
///
/// Examples:
///   mfsctl trashtime get /business1
///   mfsctl trashtime set 7d /business1 --recursive
#[derive(Debug, clap::Args)]
#[command(verbatim_doc_comment)]
pub struct TrashtimeArgs {
    #[command(subcommand)]
    command: TrashtimeCommand,
}

#[derive(Debug, clap::Subcommand)]
enum TrashtimeCommand {
    /// Show the trash time of files and directories
    ///
    /// Changes nothing. New files get the trash time of their directory.
    ///
    /// Exit status: 0 shown, 1 not found, or the master not reached, 2 wrong path, 3 no
    /// access to the files.
    ///
    /// Examples:
    ///   mfsctl trashtime get /business1 --recursive
    #[command(verbatim_doc_comment)]
    Get(PathTargetArgs),
    Set(TrashtimeSetArgs),
}

/// Set the trash time of files and directories
///
/// Without --recursive it changes only the path itself; for a directory, new files
/// in it get this trash time. MooseFS counts whole hours. 0 means that files are
/// deleted at once. The old and the new values are shown. mfsctl asks before it
/// shortens a trash time.
///
/// Exit status: 0 done, 1 failed, 2 wrong path or time, 3 refused and nothing
/// changed, 4 refused for some files.
///
/// Examples:
///   mfsctl trashtime set 36h /business1/tmp
///   mfsctl trashtime set 30d /business1 --recursive --only-raise
#[derive(Debug, clap::Args)]
#[command(verbatim_doc_comment)]
struct TrashtimeSetArgs {
    /// A duration such as 36h or 7d, or a number of seconds
    #[arg(value_name = "TIME")]
    time: String,
    #[command(flatten)]
    targets: PathTargetArgs,
    /// Only raise the trash time, never lower it
    #[arg(long)]
    only_raise: bool,
    #[command(flatten)]
    change: ProtectionChangeArgs,
}

/// Runs `mfsctl trashtime get` or `set`.
pub fn run_trashtime(context: &CommandContext, args: &TrashtimeArgs) -> Result<()> {
    match &args.command {
        TrashtimeCommand::Get(targets) => file_settings::print_settings(
            context,
            targets,
            "trashtime",
            |files, inode, recursive| files.query_trash_times(inode, recursive),
            format_trash_time,
        ),
        TrashtimeCommand::Set(args) => run_trashtime_set(context, args),
    }
}

/// Returns a trash time as a JSON value and as text for the table.
fn format_trash_time(seconds: &u32) -> (serde_json::Value, String) {
    ((*seconds).into(), format_exact_hours(*seconds))
}

/// Runs `mfsctl trashtime set`: validates the time and sets it on the given paths, or only raises
/// it with `--only-raise`.
fn run_trashtime_set(context: &CommandContext, args: &TrashtimeSetArgs) -> Result<()> {
    let rule = LONG_TERM.at_most(MAX_TRASHTIME);
    let seconds = accept_argument("trash time", &args.time, |text| rule.parse_seconds(text))?;

    let paths = files::parse_paths(&args.targets.paths)?;
    let cluster = context.load_cluster()?;
    let mut operation = Operation::new(context, &cluster)?;
    let mode = if args.only_raise { SetMode::Raise } else { SetMode::Set };
    let changes = files::with_operation_session(&mut operation, |session| {
        list_changes(session, &paths, args, seconds)
    })?;
    let consequence = "files that are deleted from now on can be restored for a shorter time";
    if !file_settings::confirm_setting_changes(&mut operation, &args.change, &changes, consequence)?
    {
        return Ok(());
    }

    file_settings::apply_to_paths(&mut operation, &paths, |session, path, entry| {
        let recursive = args.targets.recursive;
        session.change_including_snapshots(path, entry, recursive, &|session, inode, recursive| {
            session.set_trash_time(inode, seconds, mode, recursive)
        })
    })
}

/// Returns an entry for each path and each trash time there that will change.
fn list_changes(
    session: &mut FileSystemSession,
    paths: &[Vec<u8>],
    args: &TrashtimeSetArgs,
    seconds: u32,
) -> Result<Vec<SettingChange>> {
    let new = seconds.next_multiple_of(3600);

    let mut changes = Vec::new();
    for (path, entry) in paths.iter().zip(files::lookup_paths(session, paths)?) {
        let counts = session
            .query_trash_times(entry.inode, args.targets.recursive)
            .map_err(|error| files::error_with_entry(path, &entry, error))?;
        for old in
            counts.iter().filter(|old| old.value < new || (old.value > new && !args.only_raise))
        {
            let values = [old.value, new].map(format_exact_hours);
            changes.push(SettingChange::new(path, old, values, old.value > new));
        }
    }
    Ok(changes)
}

fn format_exact_hours(seconds: u32) -> String {
    match seconds.div_ceil(3600) {
        0 => "0 (deleted at once)".to_owned(),
        hours if hours > 24 && hours % 24 == 0 => format!("{}d", hours / 24),
        hours => format!("{hours}h"),
    }
}
