//! `mfsctl adopt`: brings an unmanaged (hand-built) cluster under the control of mfsctl. The entry
//! point is [`run_adopt`].

mod convert;
mod discover;
mod examine;
mod finish;
mod migrate;
mod new_pair;
mod reformat;
mod source_builds;
mod undo;
mod verify;

use std::path::PathBuf;

use crate::cli::value_args::{AddressArg, parse_address_arg};
use crate::context::CommandContext;
use crate::error::{Error, Result};
use crate::step::{RunOptions, StepRefusal};

/// Write the inventory of a cluster that was built by hand, and adopt the cluster
///
/// With host names, mfsctl logs in to these machines and writes their roles,
/// addresses, volumes, settings, exports, mounts and secrets to a new inventory. It
/// also lists the current risks. Nothing on the machines is changed.
///
/// A cluster with a single master needs a second master, a place for the metadata
/// on both, and a virtual IP. On a terminal, mfsctl asks for missing flags.
///
/// Without host names, mfsctl adopts the cluster in the inventory. It refuses while
/// the inventory differs from the running cluster, unless you accept each
/// difference by name. It prepares both masters while the current one keeps
/// serving; everything can be undone until the service moves. Clients wait once,
/// and stay mounted. The other nodes follow. Finally, mfsctl verifies that
/// everything works as before. You can interrupt the command at any time and run it
/// again to resume.
///
/// Programs that were built from source first move to packages. The dry run names
/// each change of version.
///
/// Exit status: 0 done or nothing to do, 1 failed, 2 no such cluster or wrong
/// flags, 3 refused and nothing changed, 4 not finished (run it again), 5 another
/// operator is at work, 6 failed and everything is as before, 7 the result is not
/// known, 130 interrupted.
///
/// Examples:
///   mfsctl adopt node1 node2 node3 node4 node5 node6 --output inventory.yaml
///   mfsctl adopt old new cs1 cs2 --masters new --vip 10.0.0.50 -o inventory.yaml
///   mfsctl -i inventory.yaml adopt --dry-run --diff
///   mfsctl -i inventory.yaml adopt
///   mfsctl -i inventory.yaml adopt --undo
#[derive(Debug, clap::Args)]
#[command(verbatim_doc_comment)]
#[allow(rustdoc::broken_intra_doc_links, reason = "help text, not Markdown")]
pub struct AdoptArgs {
    /// Every machine of the cluster: [user@]host[:port], as for ssh
    #[arg(value_name = "HOST", requires = "output")]
    pub hosts: Vec<String>,
    /// Write the inventory to this new file, and change nothing
    #[arg(short, long, value_name = "FILE", requires = "hosts")]
    pub output: Option<PathBuf>,
    /// Name of the cluster, for the new inventory
    #[arg(long, default_value = "mfs")]
    pub name: String,
    /// Single master: the second master, or two machines that replace the old one
    #[arg(long, value_name = "HOSTS", value_delimiter = ',', requires = "hosts")]
    pub masters: Vec<String>,
    /// Single master: the virtual IP; a free address, or the old master's address if that machine
    /// has another one
    #[arg(long, value_name = "ADDRESS", requires = "hosts", value_parser = parse_address_arg)]
    pub vip: Option<AddressArg>,
    /// Single master: an empty disk, or a volume group with free space, for the metadata; for one
    /// master as HOST:PLACE (may be repeated)
    #[arg(long, value_name = "PLACE", requires = "hosts")]
    pub disk: Vec<String>,
    /// Single master: remount the inventory's mounts that cannot follow it to the virtual IP
    #[arg(long, conflicts_with = "hosts")]
    pub remount: bool,
    /// Single master: directory for its backup [default: ~/.local/state/mfsctl/backups]
    #[arg(long, value_name = "DIR", conflicts_with = "hosts")]
    pub backup_to: Option<PathBuf>,
    /// Print the plan and stop
    #[arg(long, conflicts_with = "hosts")]
    pub dry_run: bool,
    /// Show how files change (secrets masked)
    #[arg(long, conflicts_with = "hosts")]
    pub diff: bool,
    /// Restore the old setup; possible until the service has moved
    #[arg(long, conflicts_with = "hosts")]
    pub undo: bool,
    /// A difference that adopt has listed, such as export:/data or setting:mfsmaster:BACK_LOGS.
    /// Or a preflight check that may fail: virtual-ip (for proxy ARP); for a single master also
    /// outside-clients, or a requirement from the preflight report (may be repeated)
    #[arg(long, value_name = "CHECK", conflicts_with = "hosts")]
    pub accept: Vec<String>,
    /// Do not ask before acting
    #[arg(short, long, conflicts_with = "hosts")]
    pub yes: bool,
}

/// Returns the run options that tell the steps that an adoption is in progress.
fn adoption_run_options() -> RunOptions {
    RunOptions { adopting: true, ..RunOptions::default() }
}

/// Combines refusals into one error that lists each problem and has each fix as a hint.
fn refusal_error(reasons: &[StepRefusal]) -> Error {
    let problems: Vec<&str> = reasons.iter().map(|r| r.found.as_str()).collect();
    let error = Error::refused(format!("\n{}", problems.join("\n")));
    reasons.iter().fold(error, |error, r| error.hint(r.fix.clone()))
}

/// Runs `mfsctl adopt`. With `--output` it only writes an inventory for the given hosts; otherwise
/// it adopts the cluster of the inventory.
pub fn run_adopt(context: &CommandContext, args: &AdoptArgs) -> Result<()> {
    match &args.output {
        Some(output) => discover::write_discovered_inventory(context, args, output),
        None => migrate::adopt_cluster(context, args),
    }
}
