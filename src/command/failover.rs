//! `mfsctl switchover`, `mfsctl failback` and `mfsctl failover`: a planned switchover to the other
//! master, or a forced failover with `--force`. The entry points are [`run_switchover_command`],
//! [`run_failback`] and [`run_failover`].

mod force;

use crate::cli::ChangeOptions;
use crate::context::CommandContext;
use crate::error::Result;
use crate::workflow::switchover::{SwitchoverRequest, WarmWaitOptions, run_switchover};

/// Make the standby the active master, in a planned switchover
///
/// Runs the preflight checks, shows how long clients will wait, and asks for
/// confirmation. Then it demotes the active master, promotes the standby, and
/// verifies that chunkservers and clients have reconnected.
///
/// Until the standby is Primary, any failure is rolled back and the old master
/// keeps serving. After that, the nodes finish the switchover even without mfsctl.
/// To resume an interrupted switchover, run the command again within three hours.
///
/// Exit status: 0 done or nothing to do, 1 failed before anything was changed, 2
/// wrong inventory or flags, 3 refused and nothing changed, 4 switched but a final
/// check failed, 5 another operator is at work, 6 failed and rolled back, 7 the
/// result is not known, 130 interrupted.
///
/// Examples:
///   mfsctl switchover --dry-run
///   mfsctl switchover --promote node2 --yes
///   mfsctl switchover --accept chunkservers-connected
#[derive(Debug, clap::Args)]
#[command(verbatim_doc_comment)]
pub struct SwitchoverArgs {
    /// The master to promote [default: the standby]
    #[arg(long = "promote", alias = "to", value_name = "NODE")]
    to: Option<String>,
    #[arg(long, value_name = "CHECK", help = ACCEPT_HELP)]
    accept: Vec<String>,
    #[command(flatten)]
    warm_wait: WarmWaitOptions,
    #[command(flatten)]
    change: ChangeOptions,
}

const ACCEPT_HELP: &str = "Continue if this preflight check fails: chunkservers-connected, \
                           metaloggers-current, configuration-tried, same-versions (may be \
                           repeated)";

/// Promote the standby; with --force, even if the active master is dead
///
/// Without --force, this is the same as `mfsctl switchover`, which shows how long
/// clients will wait.
///
/// With --force, the standby is promoted although the active master is unreachable.
/// The command first shows what is known, what is not known, and what may be lost.
/// If the witnesses cannot fence the active master, you must type its name, or give
/// it with --dead. Outdated data is used only with --use-outdated-data. So is a
/// master that waits for the last changes of memory commit (`awaiting-tail`).
///
/// If changes may be lost, the metaloggers' copies are saved first, and every
/// client must mount again. Those of the inventory do that by themselves.
///
/// --force also lets a master that waits for a quorum continue without its standby.
///
/// Exit status: as for `mfsctl switchover`.
///
/// Examples:
///   mfsctl failover --force --dry-run
///   mfsctl failover --force --dead node1
#[derive(Debug, clap::Args)]
#[command(verbatim_doc_comment)]
pub struct FailoverArgs {
    /// The master to promote [default: the standby]
    #[arg(long = "promote", alias = "to", value_name = "NODE")]
    pub to: Option<String>,
    #[arg(long, value_name = "CHECK", help = ACCEPT_HELP, conflicts_with = "force")]
    accept: Vec<String>,
    #[command(flatten)]
    warm_wait: WarmWaitOptions,
    #[command(flatten)]
    change: ChangeOptions,
    /// Promote the standby although the active master is unreachable
    #[arg(long)]
    pub force: bool,
    /// With --force: confirm that this node is off and stays off (two active masters destroy data)
    #[arg(long, value_name = "NODE", requires = "force")]
    pub dead: Option<String>,
    /// With --force: promote a master that is not up to date, and lose the changes that it lacks,
    /// including those that only its peer had in memory
    #[arg(long, alias = "accept-loss", requires = "force")]
    pub use_outdated_data: bool,
    /// With --force, if too few witnesses answer: you know that the other master has served
    /// nothing alone, so the clients need not mount again
    #[arg(long, requires = "force", conflicts_with = "use_outdated_data")]
    pub keep_mounts: bool,
}

/// Switch back to the preferred master
///
/// This is a switchover to the master with the highest keepalived priority.
/// It is refused until replication is in sync, unless you add --wait.
///
/// Exit status: as for `mfsctl switchover`.
///
/// Examples:
///   mfsctl failback --dry-run
///   mfsctl failback --wait --yes
#[derive(Debug, clap::Args)]
#[command(verbatim_doc_comment)]
pub struct FailbackArgs {
    /// Wait until a running resync has ended
    #[arg(long)]
    pub wait: bool,
    #[arg(long, value_name = "CHECK", help = ACCEPT_HELP)]
    accept: Vec<String>,
    #[command(flatten)]
    warm_wait: WarmWaitOptions,
    #[command(flatten)]
    change: ChangeOptions,
}

/// Runs `mfsctl failover`: a planned switchover to the other master or, with `--force`, a failover
/// without the active master.
pub fn run_failover(context: &CommandContext, args: &FailoverArgs) -> Result<()> {
    if args.force {
        return force::run_forced_failover(context, args);
    }

    let switchover = SwitchoverArgs {
        to: args.to.clone(),
        accept: args.accept.clone(),
        warm_wait: args.warm_wait,
        change: args.change,
    };
    run_switchover_command(context, &switchover)
}

/// Runs `mfsctl switchover`.
pub fn run_switchover_command(context: &CommandContext, args: &SwitchoverArgs) -> Result<()> {
    let request = SwitchoverRequest {
        command_name: "switchover",
        to: args.to.clone(),
        accept: args.accept.clone(),
        warm_wait: args.warm_wait,
        change: args.change,
        ..SwitchoverRequest::default()
    };
    run_switchover(context, &request)
}

/// Runs `mfsctl failback`: a planned switchover to the preferred master.
pub fn run_failback(context: &CommandContext, args: &FailbackArgs) -> Result<()> {
    let cluster = context.load_cluster()?;
    let preferred = cluster.masters()[0].name.clone();

    let request = SwitchoverRequest {
        command_name: "failback",
        to: Some(preferred),
        wait_for_resync: args.wait,
        accept: args.accept.clone(),
        warm_wait: args.warm_wait,
        change: args.change,
        ..SwitchoverRequest::default()
    };
    run_switchover(context, &request)
}
