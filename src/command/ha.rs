//! `mfsctl ha`: shows the state of the HA agents, and suspends automatic failover during work on
//! the masters. The entry point is [`run_ha`].

mod hold;

use crate::context::CommandContext;
use crate::error::{Error, Result};
use crate::health::ha_agent::evaluate_agent_reports;
use crate::health::is_healthy;
use crate::report::status::health_headline;
use crate::report::{self, table};
use crate::workflow::ha_agent::query_ha_reports_rechecking_quorum;

/// Show the state of automatic failover, pause it, or resume it
///
/// Examples:
///   mfsctl ha status
///   mfsctl ha pause --for 45m --reason "new switch in rack 2"
///   mfsctl ha resume
#[derive(Debug, clap::Args)]
#[command(verbatim_doc_comment)]
pub struct HaArgs {
    #[command(subcommand)]
    command: HaCommand,
}

#[derive(Debug, clap::Subcommand)]
enum HaCommand {
    #[command(visible_alias = "hold")]
    Pause(hold::HaHoldArgs),
    #[command(visible_alias = "release")]
    Resume(hold::HaReleaseArgs),
    /// Show the state of automatic failover on both masters, side by side
    ///
    /// Shows keepalived, DRBD, the metadata volume, mfsmaster, the virtual IP, the HA
    /// agent, faults, pauses and the quorum. Inconsistencies are listed as findings.
    ///
    /// Exit status: 0 healthy, 1 not healthy or not known, 2 wrong inventory.
    ///
    /// Examples:
    ///   mfsctl ha status
    ///   mfsctl ha status --format json | jq .findings
    #[command(verbatim_doc_comment)]
    Status,
}

/// Dispatches the subcommands of `mfsctl ha`.
pub fn run_ha(context: &CommandContext, args: &HaArgs) -> Result<()> {
    match &args.command {
        HaCommand::Pause(args) => hold::run_ha_hold(context, args),
        HaCommand::Resume(args) => hold::run_ha_release(context, args),
        HaCommand::Status => run_ha_status(context),
    }
}

/// Runs `mfsctl ha status`: prints the HA state of both masters side by side, with the findings.
/// Fails if it is not healthy.
fn run_ha_status(context: &CommandContext) -> Result<()> {
    let cluster = context.load_cluster()?;
    let mut fleet = context.fleet(&cluster);
    let agent_reports = query_ha_reports_rechecking_quorum(&cluster, &mut fleet);
    let findings = evaluate_agent_reports(&agent_reports);
    if context.is_json() {
        report::print_json(&report::ha::ha_status_json(&cluster, &agent_reports, &findings));
    } else {
        let width = table::terminal_width().unwrap_or(100);
        report::print_data(&report::ha::render_ha_status(
            &cluster,
            &agent_reports,
            &findings,
            context.color,
            Some(width),
        ));
    }

    if is_healthy(&findings) {
        return Ok(());
    }
    Err(Error::failed(format!(
        "{}: automatic failover is {}",
        cluster.name,
        health_headline(&findings)
    )))
}
