//! `mfsctl eattr`: MooseFS' extra attributes.

use crate::context::Context;
use crate::error::{Error, Result, word};
use crate::files::access::Need;
use crate::protocol::files::{EATTRS, How, PROTECTION};
use crate::workflow::file_settings::{self, Targets};

/// Show or set extra attributes of files and folders
///
/// noowner (every user sees himself as the owner), noattrcache, noentrycache,
/// nodatacache (clients do not cache it); since MooseFS 3.0.113: undeletable,
/// appendonly, immutable, which need an export with the option admin. `snapshot`
/// marks what belongs to a snapshot.
///
/// Examples:
///   mfsctl eattr get /business1
///   mfsctl eattr set noowner /business1/shared --recursive
#[derive(Debug, clap::Args)]
#[command(verbatim_doc_comment)]
pub struct Args {
    #[command(subcommand)]
    command: Sub,
}

#[derive(Debug, clap::Subcommand)]
enum Sub {
    /// Show the extra attributes of files and folders
    ///
    /// Changes nothing.
    ///
    /// Exit status: 0 shown, 1 not found, or the master not reached, 2 wrong path, 3 no
    /// export allows it.
    ///
    /// Examples:
    ///   mfsctl eattr get /business1 --recursive
    #[command(verbatim_doc_comment)]
    Get(Targets),
    /// Add extra attributes to files and folders
    ///
    /// Attributes that are already set stay.
    ///
    /// Exit status: 0 done, 1 failed, 2 wrong path or attribute, 3 refused and nothing
    /// changed, 4 refused for some files.
    ///
    /// Examples:
    ///   mfsctl eattr set noowner,nodatacache /business1/shared
    #[command(verbatim_doc_comment)]
    Set(ChangeArgs),
    /// Remove extra attributes from files and folders
    ///
    /// All others stay.
    ///
    /// Exit status: as for `mfsctl eattr set`.
    ///
    /// Examples:
    ///   mfsctl eattr delete noowner /business1/shared --recursive
    #[command(verbatim_doc_comment)]
    Delete(ChangeArgs),
}

#[derive(Debug, clap::Args)]
struct ChangeArgs {
    /// One or more, with commas between them
    #[arg(value_name = "ATTRIBUTES")]
    attributes: String,
    #[command(flatten)]
    targets: Targets,
}

pub fn run(context: &Context, args: &Args) -> Result<()> {
    match &args.command {
        Sub::Get(targets) => file_settings::get(context, targets, "eattr", |files, inode, all| files.eattrs(inode, all), shown),
        Sub::Set(args) => change(context, args, How::Raise),
        Sub::Delete(args) => change(context, args, How::Lower),
    }
}

fn shown(bits: &u8) -> (serde_json::Value, String) {
    let names: Vec<&str> = (0..8).filter(|bit| bits & 1 << bit != 0).map(|bit| EATTRS[bit]).collect();
    (names.clone().into(), if names.is_empty() { "-".to_owned() } else { names.join(", ") })
}

fn change(context: &Context, args: &ChangeArgs, how: How) -> Result<()> {
    let mut bits = 0;
    for name in args.attributes.split(',').map(str::trim) {
        let bit = EATTRS.iter().position(|known| *known == name);
        let unknown = || Error::input(format!("{}: not an extra attribute", word(name))).hint(format!("they are: {}", EATTRS.join(", ")));
        bits |= 1 << bit.ok_or_else(unknown)?;
    }
    let need = if bits & PROTECTION == 0 { Need::Change } else { Need::Admin };
    file_settings::change(context, &args.targets, need, |files, inode, recursive| files.set_eattrs(inode, bits, how, recursive))
}
