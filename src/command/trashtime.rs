//! `mfsctl trashtime`: how long deleted files stay in the trash.

use crate::context::Context;
use crate::error::{Error, Result, word};
use crate::files::access::Need;
use crate::inventory::unit;
use crate::protocol::files::How;
use crate::report;
use crate::report::files::span;
use crate::workflow::file_settings::{self, Targets};

/// Show or set how long deleted files stay in the trash
///
/// Examples:
///   mfsctl trashtime get /business1
///   mfsctl trashtime set 7d /business1 --recursive
#[derive(Debug, clap::Args)]
#[command(verbatim_doc_comment)]
pub struct Args {
    #[command(subcommand)]
    command: Sub,
}

#[derive(Debug, clap::Subcommand)]
enum Sub {
    /// Show the trash time of files and folders
    ///
    /// Changes nothing. New files get the trash time of their folder.
    ///
    /// Exit status: 0 shown, 1 not found, or the master not reached, 2 wrong path, 3 no
    /// export allows it.
    ///
    /// Examples:
    ///   mfsctl trashtime get /business1 --recursive
    #[command(verbatim_doc_comment)]
    Get(Targets),
    Set(SetArgs),
}

/// Set the trash time of files and folders
///
/// Without --recursive it changes only the path itself; for a folder, new files in
/// it get this trash time. MooseFS counts whole hours. 0 means that files are
/// deleted at once.
///
/// Exit status: 0 done, 1 failed, 2 wrong path or time, 3 refused and nothing
/// changed, 4 refused for some files.
///
/// Examples:
///   mfsctl trashtime set 36h /business1/tmp
///   mfsctl trashtime set 30d /business1 --recursive --only-raise
#[derive(Debug, clap::Args)]
#[command(verbatim_doc_comment)]
struct SetArgs {
    /// 0, 3600, 36h, 7d, 2w
    #[arg(value_name = "TIME")]
    time: String,
    #[command(flatten)]
    targets: Targets,
    /// Only where it is shorter now
    #[arg(long)]
    only_raise: bool,
}

pub fn run(context: &Context, args: &Args) -> Result<()> {
    match &args.command {
        Sub::Get(targets) => file_settings::get(context, targets, "trashtime", |files, inode, all| files.trash_times(inode, all), shown),
        Sub::Set(args) => set(context, args),
    }
}

fn shown(seconds: &u32) -> (serde_json::Value, String) {
    ((*seconds).into(), if *seconds == 0 { "0 (deleted at once)".to_owned() } else { span(u64::from(*seconds)) })
}

fn set(context: &Context, args: &SetArgs) -> Result<()> {
    let seconds = unit::trashtime(&args.time)
        .ok_or_else(|| Error::input(format!("{}: not a trash time", word(&args.time))).hint("write 36h, 7d or 2w"))?;
    if seconds > unit::LONGEST_TRASHTIME {
        return Err(Error::input(format!("{}: the longest trash time is 2730d", word(&args.time))));
    }
    if unit::lacks_unit(&args.time) {
        let time = &args.time;
        report::say(&format!(
            "warning: {time} has no unit: it is {time} seconds, and deleted files stay for an hour; for days run this again with {time}d"
        ));
    }
    let how = if args.only_raise { How::Raise } else { How::Set };
    file_settings::change(context, &args.targets, Need::Change, |files, inode, recursive| {
        files.set_trash_time(inode, seconds, how, recursive)
    })
}
