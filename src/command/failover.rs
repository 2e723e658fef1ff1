//! `mfsctl failover` and `mfsctl failback`: a planned switchover of the service to the other master, or a forced failover with `--force`.
//! The entry points are [`run_failover`] and [`run_failback`].

mod force;

use crate::cli::ChangeOptions;
use crate::context::CommandContext;
use crate::error::Result;
use crate::workflow::switchover::{SwitchoverRequest, run_switchover};

/// Move the metadata master to the standby
///
/// First it runs all pre-checks (replication in sync, standby ready, same versions
/// and configuration, space, chunkservers and metaloggers), shows how long clients
/// will wait, and asks. Then the active master steps down and the standby takes
/// over. At the end it checks that everything is back as before.
///
/// Until the standby is Primary, any failure is undone and the old master keeps
/// serving. After that the nodes finish by themselves, even without mfsctl. If it
/// was interrupted, run it again within three hours: it continues to the same node.
///
/// With --force the standby takes over although the active master cannot be
/// reached. First it shows what is known, what is not known, and what may be lost.
/// If the witnesses cannot prove that the active master is out, you must type its
/// name (or give it with --dead). Data that is not up to date is used only with
/// --accept-loss.
///
/// Exit status: 0 done or nothing to do, 1 failed before anything was changed, 2
/// wrong inventory or flags, 3 refused and nothing changed, 4 moved but not
/// everything is back, 5 another operator is at work, 6 failed and everything is as
/// before, 7 the result is not known, 130 interrupted.
///
/// Examples:
///   mfsctl failover --dry-run
///   mfsctl failover --yes
///   mfsctl failover --to node2
///   mfsctl failover --accept chunkservers-connected
///   mfsctl failover --force --dry-run
///   mfsctl failover --force --dead node1
#[derive(Debug, clap::Args)]
#[command(verbatim_doc_comment)]
pub struct FailoverArgs {
    /// The master to move to [default: the one that does not serve]
    #[arg(long, value_name = "NODE")]
    pub to: Option<String>,
    /// A pre-check that may fail: chunkservers-connected, metaloggers-current, configuration-tried, same-versions (may be
    /// repeated)
    #[arg(long, value_name = "CHECK", conflicts_with = "force")]
    accept: Vec<String>,
    #[command(flatten)]
    change: ChangeOptions,
    /// The active master is dead: let the other one take over without it
    #[arg(long)]
    pub force: bool,
    /// With --force: this node is off and stays off (two masters at once destroy data)
    #[arg(long, value_name = "NODE", requires = "force")]
    pub dead: Option<String>,
    /// With --force: use data that is not up to date, and accept the loss
    #[arg(long, requires = "force")]
    pub accept_loss: bool,
}

/// Move the metadata master back to the preferred node
///
/// The same as `failover --to` the master with the highest keepalived priority.
/// Refused until replication is in sync; with --wait it waits for that first.
///
/// Exit status: as for `mfsctl failover`.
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
    /// A pre-check that may fail: chunkservers-connected, metaloggers-current, configuration-tried, same-versions (may be
    /// repeated)
    #[arg(long, value_name = "CHECK")]
    accept: Vec<String>,
    #[command(flatten)]
    change: ChangeOptions,
}

/// Runs `mfsctl failover`: a planned switchover to the other master or, with `--force`, a failover without the active master.
pub fn run_failover(context: &CommandContext, args: &FailoverArgs) -> Result<()> {
    if args.force {
        return force::run_forced_failover(context, args);
    }
    let request = SwitchoverRequest {
        command_name: "failover",
        to: args.to.clone(),
        accept: args.accept.clone(),
        change: args.change,
        ..SwitchoverRequest::default()
    };
    run_switchover(context, &request)
}

/// Runs `mfsctl failback`: a planned switchover to the preferred master.
pub fn run_failback(context: &CommandContext, args: &FailbackArgs) -> Result<()> {
    let cluster = context.load_cluster()?;
    let preferred = cluster.masters()[0].name.clone();
    let accept = args.accept.clone();
    run_switchover(
        context,
        &SwitchoverRequest {
            command_name: "failback",
            to: Some(preferred),
            wait_for_resync: args.wait,
            accept,
            change: args.change,
            ..SwitchoverRequest::default()
        },
    )
}
