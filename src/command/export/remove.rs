//! `mfsctl export remove`: withdraws a network's exports from the cluster, and then from the
//! inventory. The entry point is [`run_export_remove`].

use std::net::Ipv4Addr;

use super::{is_for_network, is_same_network, password_file_name, plan_access};
use crate::cli::ChangeOptions;
use crate::context::CommandContext;
use crate::engine::run;
use crate::error::{Error, Result, quote_if_needed};
use crate::inventory::edit;
use crate::inventory::model::{Cluster, ExportRule};
use crate::report;
use crate::workflow::access::{AccessConsent, ensure_nobody_is_locked_out, nodes_with_ports};
use crate::workflow::inventory_copy::store_edited_inventory_copy;
use crate::workflow::inventory_entry::remove_password_file;
use crate::workflow::inventory_file::{
    ensure_not_edited, load_draft, read_inventory_for_edit, replace_inventory,
};
use crate::workflow::operation::Operation;
use crate::workflow::{change, outcome};

/// Remove the exports of a machine or a network
///
/// The masters lose the exports, the ports are closed to the network, and the
/// entries are removed from the inventory at the end. So the same command finishes
/// an interrupted run.
///
/// A machine that you name is cut off even while it has MooseFS mounted, and its
/// programs hang. The removal of a network is refused while a machine in it is
/// connected, unless --disconnect names that machine.
///
/// Exit status: 0 done, 1 failed, 2 wrong inventory or no such export, 3 refused
/// and nothing changed, 4 not finished (run it again), 5 another operator is at
/// work, 130 interrupted.
///
/// Examples:
///   mfsctl export remove 10.0.0.77
///   mfsctl export remove 10.1.0.0/24 --path /projects --disconnect 10.1.0.5
#[derive(Debug, clap::Args)]
#[command(verbatim_doc_comment)]
pub struct ExportRemoveArgs {
    /// The network, as `mfsctl export list` shows it
    network: String,
    /// Only the export of this directory
    #[arg(long, value_name = "PATH")]
    path: Option<String>,
    /// Cut this machine off, although it is connected (may be repeated)
    #[arg(long, value_name = "ADDRESS")]
    disconnect: Vec<Ipv4Addr>,
    #[command(flatten)]
    change: ChangeOptions,
}

impl ExportRemoveArgs {
    fn selects_path(&self, path: &str) -> bool {
        self.path.as_ref().is_none_or(|selected| selected == path)
    }
}

/// Runs `mfsctl export remove`: after confirmation, applies the inventory without the exports, and
/// then writes it.
pub fn run_export_remove(context: &CommandContext, args: &ExportRemoveArgs) -> Result<()> {
    let (path, old_text) = read_inventory_for_edit(context)?;
    let old = context.load_cluster()?;
    let mut removed = select_exports(args, &old)?;

    let text = remove_from_text(args, &old_text)?;
    let cluster = load_draft(context, &path, text.clone())?.cluster;
    removed.retain(|export| !cluster.exports.contains(export));
    if removed.is_empty() {
        return Err(manual_edit_error("the export is not written in this file"));
    }

    let mut operation = Operation::new(context, &cluster)?;
    let hosts = nodes_with_ports(&cluster);
    let state = operation.lock_and_observe("export remove", args.change.dry_run, &hosts)?;
    let job = plan_access(&mut operation, &cluster, state)?;

    let disconnected = args.disconnect.iter().copied().chain(args.network.parse().ok()).collect();
    let consent = AccessConsent { narrows_exports: false, removed, disconnected };
    ensure_nobody_is_locked_out(&mut operation, &cluster, &job.state, &[&job.plan], &consent)
        .map_err(|error| error.hint("`mfsctl export remove` takes --disconnect too"))?;

    for export in &consent.removed {
        let ExportRule { path, network, .. } = export;
        report::print_message(&format!("remove from the inventory: {path} for {network}"));
    }
    if args.change.dry_run {
        return change::report_partial_dry_run(&operation, &job.plan, true);
    }
    change::ensure_no_refusal(&operation, &job.plan)?;
    let prompt = format!("{} loses its access, even while it is mounted", args.network);
    change::confirm_plan(&mut operation, &job.plan, false, args.change.yes, &prompt)?;

    let results = operation.converge(job)?;
    if run::all_succeeded(&results) && !operation.interrupt.is_requested() {
        ensure_not_edited(&path, &old_text)?;
        replace_inventory(&path, &text)?;
        for export in &consent.removed {
            remove_password_file(&path, &text, &password_file_name(&export.network, &export.path));
        }
        store_edited_inventory_copy(&mut operation);
    }
    outcome::finish_convergence(&mut operation, &results, "already cleaned up")
}

/// Returns the exports that `args` name. Fails if there are none.
fn select_exports(args: &ExportRemoveArgs, cluster: &Cluster) -> Result<Vec<ExportRule>> {
    let mut selected = cluster.exports.clone();
    selected.retain(|e| is_for_network(e, &args.network) && args.selects_path(&e.path));
    if selected.is_empty() {
        let network = quote_if_needed(&args.network);
        return Err(Error::input(format!("the inventory has no such export for {network}"))
            .nothing_changed()
            .hint("`mfsctl export list` shows the exports"));
    }
    Ok(selected)
}

fn remove_from_text(args: &ExportRemoveArgs, text: &str) -> Result<String> {
    let is_selected = |entry: &serde_yaml::Value| {
        entry["network"].as_str().is_some_and(|network| is_same_network(network, &args.network))
            && entry["path"].as_str().is_some_and(|path| args.selects_path(path))
    };
    edit::remove_items(text, "exports", is_selected)
        .map_err(|_| manual_edit_error("`exports` has no such `- …` item on lines of its own"))
}

fn manual_edit_error(reason: &str) -> Error {
    Error::input(format!("the inventory cannot be edited: {reason}"))
        .nothing_changed()
        .hint("remove the export yourself, and run `mfsctl provision --accept narrower-exports`")
        .hint("`mfsctl tenant remove` removes a tenant's export")
}
