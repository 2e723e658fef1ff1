//! `mfsctl stop`, `start` and `restart`: control the whole cluster, a role or single nodes, in the
//! order that keeps data safe. The entry points are [`run_stop`], [`run_start`] and
//! [`run_restart`].

mod busy;
mod common;
mod selection;

mod restart;
mod start;
mod stop;

pub use restart::run_restart;
pub use start::run_start;

use crate::cli::ChangeOptions;
use crate::context::CommandContext;
use crate::error::Result;

/// Stop the cluster, a role or nodes, in the safe order
///
/// First clients unmount; if a mount is in use, mfsctl lists the processes and
/// stops nothing. Then it stops chunkservers, metaloggers and finally the master,
/// and checks that its metadata is saved completely. A master that was stopped
/// stays stopped until `mfsctl start`, even after a reboot; `mfsctl status` shows
/// who stopped it and when. Chunkservers, metaloggers and mounts start again at
/// boot and wait for the master.
///
/// Single roles or nodes are stopped only if `mfsctl ok-to-stop` reports that it is
/// safe. To stop them anyway, repeat their name with --unsafe.
///
/// Exit status: 0 stopped or nothing to do, 1 failed, 2 wrong inventory or flags, 3
/// refused and nothing changed, 4 not everything is stopped (run it again), 5
/// another operator is at work, 130 interrupted.
///
/// Examples:
///   mfsctl stop --dry-run
///   mfsctl stop --yes --reason "power works in hall 2"
///   mfsctl stop clients --lazy
///   mfsctl stop node3
#[derive(Debug, clap::Args)]
#[command(verbatim_doc_comment)]
pub struct StopArgs {
    /// Nodes, or roles: masters, metaloggers, chunkservers, clients [default: the whole cluster]
    pub what: Vec<String>,
    #[command(flatten)]
    change: ChangeOptions,
    /// Detach mounts that are in use: processes keep their open files until they exit
    #[arg(long)]
    pub lazy: bool,
    /// Reason, shown in the status
    #[arg(
        long,
        value_name = "TEXT",
        default_value = "planned stop",
        value_parser = crate::cli::ReasonParser
    )]
    pub reason: String,
    /// Stop even if it is unsafe: repeat the name of the target
    #[arg(long = "unsafe", value_name = "NAME")]
    pub accept: Option<String>,
    /// Skip unreachable nodes (except masters)
    #[arg(long)]
    pub skip_unreachable: bool,
}

/// Start the cluster, a role or nodes, in the safe order
///
/// First the master starts. Then the chunkservers start, until all are connected
/// and no chunk is missing. Then metaloggers start and clients mount. mfsctl waits
/// for each step, and lists what did not start in time. If everything is already
/// running, there is nothing to do.
///
/// Exit status: 0 started or nothing to do, 1 failed, 2 wrong inventory or flags, 3
/// refused and nothing changed, 4 not everything is running (run it again), 5
/// another operator is at work, 130 interrupted.
///
/// Examples:
///   mfsctl start
///   mfsctl start --yes --skip-unreachable
///   mfsctl start node3 --dry-run
#[derive(Debug, clap::Args)]
#[command(verbatim_doc_comment)]
pub struct StartArgs {
    /// Nodes, or roles: masters, metaloggers, chunkservers, clients [default: the whole cluster]
    pub what: Vec<String>,
    #[command(flatten)]
    change: ChangeOptions,
    /// Skip unreachable nodes
    #[arg(long)]
    pub skip_unreachable: bool,
    /// A preflight check that may fail: same-versions (starts a newer MooseFS irreversibly)
    #[arg(long, value_name = "CHECK")]
    pub accept: Vec<String>,
}

/// Restart the cluster, a role or nodes
///
/// For the whole cluster, this runs `stop` and then `start`. For a role or nodes,
/// services restart one at a time, and the next chunkserver waits until every chunk
/// is fully replicated. mfsmaster restarts in place, without a failover: all
/// clients wait until it has loaded its metadata, which can take most of an hour
/// with very many files.
///
/// Exit status: 0 restarted, 1 failed, 2 wrong inventory or flags, 3 refused and
/// nothing changed, 4 not everything is restarted (the last line says how to
/// restart only the rest), 5 another operator is at work, 130 interrupted.
///
/// Examples:
///   mfsctl restart chunkservers
///   mfsctl restart node3 --dry-run
///   mfsctl restart masters --yes
#[derive(Debug, clap::Args)]
#[command(verbatim_doc_comment)]
pub struct RestartArgs {
    /// Nodes, or roles: masters, metaloggers, chunkservers, clients [default: the whole cluster]
    pub what: Vec<String>,
    #[command(flatten)]
    change: ChangeOptions,
    /// Restart even if it is unsafe: repeat the name of the target
    #[arg(long = "unsafe", value_name = "NAME")]
    pub accept: Option<String>,
}

/// Runs `mfsctl stop`: stops the selected services in the safe order.
pub fn run_stop(context: &CommandContext, args: &StopArgs) -> Result<()> {
    stop::stop_services(context, args, common::ServiceCommand::Stop)
}
