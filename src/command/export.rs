//! `mfsctl export`: shows who may mount what, and admits or removes machines outside the inventory.
//! The entry point is [`run_export`].

mod add;
mod list;
mod remove;

use crate::context::CommandContext;
use crate::engine::converge::PlaybookJob;
use crate::error::Result;
use crate::inventory::model::{Cluster, ExportRule, META_PATH};
use crate::inventory::rule::parse_network_range;
use crate::playbook::plan::PlanScope;
use crate::step::{ClusterState, RunOptions};
use crate::workflow::access::{ACCESS_STAGES, nodes_with_ports};
use crate::workflow::change;
use crate::workflow::operation::Operation;
use crate::workflow::vip_probe::ensure_changed_vip_is_free;

/// Show who may mount what, and admit machines outside the inventory
///
/// Examples:
///   mfsctl export list
///   mfsctl export add 10.0.0.77
///   mfsctl export remove 10.0.0.77
#[derive(Debug, clap::Args)]
#[command(verbatim_doc_comment)]
pub struct ExportArgs {
    #[command(subcommand)]
    command: ExportCommand,
}

#[derive(Debug, clap::Subcommand)]
enum ExportCommand {
    /// Show the exports of the inventory, and who has mounted them
    ///
    /// Changes nothing. The master does not say which export has admitted a mount, so
    /// each mount is listed under the most specific one that could have.
    ///
    /// Exit status: 0 the master has these exports, 1 it has others or does not answer,
    /// 2 wrong inventory.
    ///
    /// Examples:
    ///   mfsctl export list
    ///   mfsctl export list --format json | jq '.exports[].mounts'
    #[command(verbatim_doc_comment)]
    List,
    Add(add::ExportAddArgs),
    Remove(remove::ExportRemoveArgs),
}

/// Dispatches the subcommands of `mfsctl export`.
pub fn run_export(context: &CommandContext, args: &ExportArgs) -> Result<()> {
    match &args.command {
        ExportCommand::List => list::run_export_list(context),
        ExportCommand::Add(args) => add::run_export_add(context, args),
        ExportCommand::Remove(args) => remove::run_export_remove(context, args),
    }
}

/// Plans the exports and the ports of `cluster`, and refuses a plan that no consent could permit.
fn plan_access<'a>(
    operation: &mut Operation,
    cluster: &'a Cluster,
    state: ClusterState,
) -> Result<PlaybookJob<'a>> {
    let scope = PlanScope::for_hosts(nodes_with_ports(cluster), &ACCESS_STAGES);
    let job = PlaybookJob::new("provision", cluster, scope, RunOptions::default(), state)?;

    change::ensure_no_downgrade(operation, &job.state, &[&job.plan])?;
    ensure_changed_vip_is_free(operation, &job.state, &[&job.plan])?;
    if let Some(warning) = change::secret_replacement_warning(cluster, &job.plan) {
        operation.monitor.print_note(&warning);
    }
    Ok(job)
}

/// Returns whether the inventory names the addresses of `network` for an export, in any notation.
fn is_for_network(export: &ExportRule, network: &str) -> bool {
    !export.is_implicit && is_same_network(&export.network, network)
}

fn is_same_network(first: &str, second: &str) -> bool {
    parse_network_range(first).is_some_and(|range| Some(range) == parse_network_range(second))
}

/// Returns the path of the file with an export's generated password, relative to the inventory's
/// directory. Different exports get different names.
fn password_file_name(network: &str, path: &str) -> String {
    let directory = match path {
        "/" => String::new(),
        META_PATH => "-trash".to_owned(),
        _ => format!("-{}", &moosefs::metadata::sha256_hex(path.as_bytes())[..8]),
    };
    let network = network
        .replace('*', "all")
        .replace(|c: char| c != '.' && c != '-' && !c.is_ascii_alphanumeric(), "_");
    format!("secrets/export-{network}{directory}")
}
