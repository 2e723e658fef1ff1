//! `mfsctl tenant`: lists, adds and removes tenants, each with its own directory, export and
//! mounts. The entry point is [`run_tenant`].

mod add;
mod draft;
mod remove;

use std::collections::BTreeSet;

use crate::context::CommandContext;
use crate::error::{Error, Result};
use crate::health::tenants::{self, TenantStatus};
use crate::health::{MasterQueryResult, clients};
use crate::inventory::model::{Cluster, NodeRole, Tenant};
use crate::report::{self, table};
use crate::workflow::{access, observe};

/// Manage tenants: directories with an export, password and mounts
///
/// Examples:
///   mfsctl tenant list
///   mfsctl tenant add business1 --client node7 --quota 500GiB --trashtime 7d
///   mfsctl tenant remove business1
#[derive(Debug, clap::Args)]
#[command(verbatim_doc_comment)]
pub struct TenantArgs {
    #[command(subcommand)]
    command: TenantCommand,
}

#[derive(Debug, clap::Subcommand)]
enum TenantCommand {
    /// Show the tenants of the inventory: directory, settings, export, mounts
    ///
    /// Changes nothing.
    ///
    /// Exit status: 0 no problem found, 1 something is wrong or unknown, 2 wrong
    /// inventory.
    ///
    /// Examples:
    ///   mfsctl tenant list
    ///   mfsctl tenant list --format json | jq '.tenants[].tenant.name'
    #[command(verbatim_doc_comment)]
    List,
    Add(Box<add::TenantAddArgs>),
    Remove(remove::TenantRemoveArgs),
}

/// Dispatches the subcommands of `mfsctl tenant`.
pub fn run_tenant(context: &CommandContext, args: &TenantArgs) -> Result<()> {
    match &args.command {
        TenantCommand::List => run_tenant_list(context),
        TenantCommand::Add(args) => add::run_tenant_add(context, args),
        TenantCommand::Remove(args) => remove::run_tenant_remove(context, args),
    }
}

/// Runs `mfsctl tenant list`: prints the state of each tenant's directory, export and mounts. Fails
/// if one is unhealthy or unknown.
fn run_tenant_list(context: &CommandContext) -> Result<()> {
    let cluster = context.load_cluster()?;
    let mut fleet = context.fleet(&cluster);
    let (report, state) =
        observe::observe_cluster(&cluster, &mut fleet, &observe::survey_node, None, &|_| {});
    let rows = clients::compare_client_mounts(&cluster, &report, &state);
    let statuses = tenants::tenant_statuses(&cluster, &report, &state, &rows);
    if context.is_json() {
        report::print_json(&report::tenants::tenant_list_json(&cluster.name, &statuses));
    } else {
        report::print_data(&report::tenants::render_tenant_list(
            &statuses,
            context.color,
            table::terminal_width(),
        ));
    }
    ensure_tenants_healthy(&statuses, &report.master)?;
    observe::all_nodes_unreachable_error(&report).map_or(Ok(()), Err)
}

/// Returns an error if a tenant differs from the inventory, cannot store its files, or is in an
/// unknown state. The cases have different hints.
fn ensure_tenants_healthy(statuses: &[TenantStatus], master: &MasterQueryResult) -> Result<()> {
    let names_where = |test: &dyn Fn(&TenantStatus) -> bool| -> Vec<&str> {
        statuses.iter().filter(|t| test(t)).map(|t| t.tenant.name.as_str()).collect()
    };
    let unhealthy = names_where(&|t| t.is_unhealthy());
    if !unhealthy.is_empty() {
        return Err(Error::failed(format!("tenants with problems: {}", unhealthy.join(", ")))
            .hint(
                "`mfsctl tenant add NAME` creates and configures a tenant according to the \
                 inventory",
            ));
    }

    let describe = |status: &TenantStatus| {
        let obstacles = status.obstacles.join("; ");
        (!obstacles.is_empty()).then(|| format!("{}: {obstacles}", status.tenant.name))
    };
    let obstructed = Vec::from_iter(statuses.iter().filter_map(describe));
    if !obstructed.is_empty() {
        return Err(Error::failed(obstructed.join("\n")).hint("`mfsctl status` has the remedies"));
    }

    let unknown = names_where(&|t| t.has_unknown_mount() || t.directory_exists.is_none());
    if unknown.is_empty() {
        return Ok(());
    }

    let detail = match master {
        MasterQueryResult::Silent { reason } => format!("\nthe master does not answer: {reason}"),
        MasterQueryResult::Answered { .. } => String::new(),
    };
    Err(Error::failed(format!("not known: {}{detail}", unknown.join(", ")))
        .hint("`mfsctl status` shows what cannot be reached, and what to do about it"))
}

/// Returns the nodes that a change of `tenant` involves: the masters, the tenant's clients, and the
/// chunkservers if its export names a network, which their ports must admit.
fn nodes_affected_by_tenant(cluster: &Cluster, tenant: &Tenant) -> BTreeSet<String> {
    let export = cluster.exports.iter().rfind(|export| export.path == tenant.folder);
    let mut nodes = if export.is_some_and(|export| export.is_implicit) {
        cluster.names_with_role(NodeRole::Master)
    } else {
        access::nodes_with_ports(cluster)
    };
    nodes.extend(tenant.clients.iter().cloned());
    nodes
}
