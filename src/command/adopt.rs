//! `mfsctl adopt`: brings an unmanaged (hand-built) cluster under the control of mfsctl. The entry
//! point is [`run_adopt`].

mod discover;
mod finish;
mod migrate;
mod undo;

use std::path::PathBuf;

use crate::context::CommandContext;
use crate::error::Result;
use crate::step::RunOptions;

/// Write the inventory of a cluster that was built by hand, and adopt the cluster
///
/// With host names, mfsctl logs in to these machines and writes their roles,
/// addresses, volumes, settings, exports, mounts and secrets to a new inventory. It
/// also lists the current risks. Nothing on the machines is changed.
///
/// Without host names, mfsctl adopts the cluster in the inventory. It prepares both
/// masters while the active master keeps serving; everything can be undone until
/// the switchover. Clients wait once, as for `mfsctl switchover`. The other nodes
/// follow, chunkservers one at a time. You can interrupt the command at any time
/// and run it again to resume.
///
/// Exit status: 0 done or nothing to do, 1 failed, 2 no such cluster or wrong
/// flags, 3 refused and nothing changed, 4 not finished (run it again), 5 another
/// operator is at work, 6 failed and everything is as before, 7 the result is not
/// known, 130 interrupted.
///
/// Examples:
///   mfsctl adopt node1 node2 node3 node4 node5 node6 --output inventory.yaml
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
    /// Print the plan and stop
    #[arg(long, conflicts_with = "hosts")]
    pub dry_run: bool,
    /// Show how files change (secrets masked)
    #[arg(long, conflicts_with = "hosts")]
    pub diff: bool,
    /// Restore the old failover setup; possible until the switchover
    #[arg(long, conflicts_with = "hosts")]
    pub undo: bool,
    /// A preflight check that may fail: virtual-ip, on a network with proxy ARP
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

/// Runs `mfsctl adopt`. With `--output` it only writes an inventory for the given hosts; otherwise
/// it adopts the cluster of the inventory.
pub fn run_adopt(context: &CommandContext, args: &AdoptArgs) -> Result<()> {
    match &args.output {
        Some(output) => {
            discover::write_discovered_inventory(context, &args.hosts, &args.name, output)
        }
        None => migrate::adopt_cluster(context, args),
    }
}
