//! `mfsctl eattr`: shows and changes MooseFS's extra attributes of files and directories. The entry
//! point is [`run_eattr`].

use moosefs::protocol::files::{EATTR_NAMES, SetMode};

use crate::context::CommandContext;
use crate::error::{Error, Result, quote_if_needed};
use crate::workflow::file_settings::{self, PathTargetArgs};

/// Show or set extra attributes of files and directories
///
/// The attributes are noowner (every user appears to own the file), and
/// noattrcache, noentrycache and nodatacache (disable client caches). MooseFS
/// 3.0.113 adds undeletable, appendonly and immutable. `snapshot` marks files
/// that belong to a snapshot.
///
/// Examples:
///   mfsctl eattr get /business1
///   mfsctl eattr set noowner /business1/shared --recursive
#[derive(Debug, clap::Args)]
#[command(verbatim_doc_comment)]
pub struct EattrArgs {
    #[command(subcommand)]
    command: EattrCommand,
}

#[derive(Debug, clap::Subcommand)]
enum EattrCommand {
    /// Show the extra attributes of files and directories
    ///
    /// Changes nothing.
    ///
    /// Exit status: 0 shown, 1 not found, or the master not reached, 2 wrong path, 3 no
    /// access to the files.
    ///
    /// Examples:
    ///   mfsctl eattr get /business1 --recursive
    #[command(verbatim_doc_comment)]
    Get(PathTargetArgs),
    /// Add extra attributes to files and directories
    ///
    /// Existing attributes are kept.
    ///
    /// Exit status: 0 done, 1 failed, 2 wrong path or attribute, 3 refused and nothing
    /// changed, 4 refused for some files.
    ///
    /// Examples:
    ///   mfsctl eattr set noowner,nodatacache /business1/shared
    #[command(verbatim_doc_comment)]
    Set(EattrChangeArgs),
    /// Remove extra attributes from files and directories
    ///
    /// Other attributes are kept.
    ///
    /// Exit status: as for `mfsctl eattr set`.
    ///
    /// Examples:
    ///   mfsctl eattr delete noowner /business1/shared --recursive
    #[command(verbatim_doc_comment)]
    Delete(EattrChangeArgs),
}

#[derive(Debug, clap::Args)]
struct EattrChangeArgs {
    /// Comma-separated attributes
    #[arg(value_name = "ATTRIBUTES")]
    attributes: String,
    #[command(flatten)]
    targets: PathTargetArgs,
}

/// Dispatches the subcommands of `mfsctl eattr`.
pub fn run_eattr(context: &CommandContext, args: &EattrArgs) -> Result<()> {
    match &args.command {
        EattrCommand::Get(targets) => file_settings::print_settings(
            context,
            targets,
            "eattr",
            |files, inode, recursive| files.query_eattrs(inode, recursive),
            format_eattrs,
        ),
        EattrCommand::Set(args) => change_eattrs(context, args, SetMode::Raise),
        EattrCommand::Delete(args) => change_eattrs(context, args, SetMode::Lower),
    }
}

/// Returns the names of the extra attributes in `bits`, as a JSON array and as text for the
/// terminal.
fn format_eattrs(bits: &u8) -> (serde_json::Value, String) {
    let names: Vec<&str> =
        (0..8).filter(|bit| bits & 1 << bit != 0).map(|bit| EATTR_NAMES[bit]).collect();
    (names.clone().into(), if names.is_empty() { "-".to_owned() } else { names.join(", ") })
}

/// Sets or clears, depending on `mode`, the extra attributes named in `args` on its paths.
/// Attributes that protect a file require an export with the `admin` option.
fn change_eattrs(context: &CommandContext, args: &EattrChangeArgs, mode: SetMode) -> Result<()> {
    let mut bits = 0;
    for name in args.attributes.split(',').map(str::trim) {
        let bit = EATTR_NAMES.iter().position(|known| *known == name);
        let unknown = || {
            Error::input(format!("{}: not an extra attribute", quote_if_needed(name)))
                .hint(format!("valid attributes: {}", EATTR_NAMES.join(", ")))
        };
        bits |= 1 << bit.ok_or_else(unknown)?;
    }
    file_settings::change_settings(context, &args.targets, |files, inode, recursive| {
        files.set_eattrs(inode, bits, mode, recursive)
    })
}
