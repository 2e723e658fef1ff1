//! `mfsctl tenant remove`: removes a tenant's mounts and export, and then its inventory entry. The
//! data stays unless its deletion is explicitly confirmed. The entry point is
//! [`run_tenant_remove`].

use std::collections::BTreeSet;

use moosefs::protocol::files::{MasterStatus, SNAPSHOT_DIRECTORY};
use remote::shell::shell_quote;

use super::{draft, nodes_affected_by_tenant};
use crate::context::CommandContext;
use crate::engine::converge::PlaybookJob;
use crate::engine::run::{self, HostResults};
use crate::error::{Error, ErrorKind, Result, quote_if_needed};
use crate::health::{clients, tenants};
use crate::inventory::model::{Cluster, Tenant};
use crate::playbook;
use crate::playbook::plan::{self, PlanScope};
use crate::plural::format_count;
use crate::report;
use crate::step::RunOptions;
use crate::step::moosefs::unmount::UnmountRequest;
use crate::workflow::access::{AccessConsent, ensure_nobody_is_locked_out};
use crate::workflow::inventory_copy::store_edited_inventory_copy;
use crate::workflow::mounts::wait_for_mounts;
use crate::workflow::observe::{self, ClusterSnapshot};
use crate::workflow::operation::Operation;
use crate::workflow::{change, files, outcome};

/// Remove a tenant: its mounts, its export, its entry in the inventory
///
/// The directory and its contents are kept, with goal, trash time and quota. Only
/// --delete-data deletes the contents. To confirm that, type the name of the
/// tenant, or in scripts pass it with the flag (--yes is not enough). Deleted files
/// stay in the trash for their trash time, and in snapshots until you remove those.
///
/// The entry is removed from the inventory at the end, so the same command finishes
/// an interrupted run. The removal is refused, before anything changes, if a mount
/// is in use or other clients would lose the directory.
///
/// Exit status: 0 done, 1 failed, 2 wrong inventory or no such tenant, 3 refused
/// and nothing changed, 4 not finished (run it again), 5 another operator is at
/// work, 130 interrupted.
///
/// Examples:
///   mfsctl tenant remove business1
///   mfsctl tenant remove business1 --delete-data
///   mfsctl tenant remove business1 --delete-data business1 --yes
#[derive(Debug, clap::Args)]
#[command(verbatim_doc_comment)]
pub struct TenantRemoveArgs {
    /// Name of the tenant
    pub name: String,
    /// Delete its directory and everything in it; in scripts pass the name
    #[arg(long, value_name = "NAME", num_args = 0..=1, default_missing_value = "")]
    pub delete_data: Option<String>,
    /// Print the plan and stop
    #[arg(long)]
    pub dry_run: bool,
    /// Do not ask before acting (never covers --delete-data)
    #[arg(short, long)]
    pub yes: bool,
}

/// Runs `mfsctl tenant remove`: after confirmation, unmounts the tenant's mounts, removes its
/// export, and deletes its inventory entry. With `--delete-data` it also deletes its directory.
pub fn run_tenant_remove(context: &CommandContext, args: &TenantRemoveArgs) -> Result<()> {
    let old = context.load_cluster()?;
    let tenant = old.tenant(&args.name).ok_or_else(|| unknown_tenant_error(&old, &args.name))?;
    ensure_no_scheduled_snapshots(&old, tenant)?;
    // Fail now if the entry could not be removed from the inventory at the end.
    let exports = draft::inventory_without_tenant(context, &old, tenant)?.cluster.exports;

    let cluster = Cluster { exports, ..old.without_tenant(tenant, true) };
    let (mut operation, snapshot) =
        observe::start_operation_with_snapshot(context, &cluster, "tenant remove", args.dry_run)?;
    observe::require_master_report(&snapshot.report)?;
    ensure_no_other_users(args, &old, &cluster, tenant, &snapshot)?;

    let nodes: BTreeSet<String> = tenant.clients.iter().cloned().collect();
    let mut state = snapshot.state;
    operation.fleet.observe_mount_holders(&nodes, &mut state);

    let scope = PlanScope::for_hosts(nodes_affected_by_tenant(&old, tenant), &[]);
    let request =
        UnmountRequest { paths: BTreeSet::from([tenant.mount.clone()]), nodes, lazy: false };
    let unmount = RunOptions { unmount: request, ..RunOptions::default() };
    let options = RunOptions {
        tenant_directory_to_delete: args.delete_data.as_ref().map(|_| tenant.folder.clone()),
        ..unmount.clone()
    };
    let playbook = playbook::load_embedded_playbook("tenant-remove")?;
    let plan = plan::build_plan(&playbook, &cluster, &state, &scope, &options)?;

    // The plan unmounts the tenant's clients first.
    let clients = tenant.clients.iter().filter_map(|name| old.node(name));
    let consent = AccessConsent {
        narrows_exports: false,
        removed: old.exports.clone(),
        disconnected: clients.flat_map(|node| old.source_addresses(node)).collect(),
    };
    ensure_nobody_is_locked_out(&mut operation, &cluster, &state, &[&plan], &consent)?;

    if args.dry_run {
        return change::report_partial_dry_run(&operation, &plan, false);
    }
    change::ensure_no_refusal(&operation, &plan)?;
    report::print_message(&operation.render_plan(&plan, false));
    let snapshots_note = match args.delete_data {
        Some(_) => describe_remaining_snapshots(&mut operation, tenant)?,
        None => None,
    };
    snapshots_note.iter().for_each(|note| report::print_message(note));
    confirm_tenant_removal(&mut operation, args, tenant)?;
    operation.journal_start()?;

    let mut results = operation.run_plan(&plan);
    if run::all_succeeded(&results) && !operation.interrupt.is_requested() {
        // Verify the result without the deletion step, whose effect cannot be observed.
        let new_state = operation.observe_hosts(&scope.hosts_to_observe(&cluster));
        let job = PlaybookJob::new("tenant-remove", &cluster, scope, unmount, new_state)?;
        run::merge_results(&mut results, operation.converge(job)?);
    }
    finish_tenant_removal(&mut operation, args, tenant, &results)?;

    snapshots_note.iter().for_each(|note| report::print_message(note));
    Ok(())
}

/// Describes the snapshots beside the tenant's directory, which keep its files after a deletion.
/// Returns `None` if there are none.
fn describe_remaining_snapshots(
    operation: &mut Operation,
    tenant: &Tenant,
) -> Result<Option<String>> {
    let (parent, name) = tenant.folder.rsplit_once('/').unwrap_or_default();
    let directory = format!("{parent}/{SNAPSHOT_DIRECTORY}");
    let entries = files::with_operation_session(operation, |files| {
        match files.lookup_path(directory.as_bytes()) {
            Ok(entry) => Ok(files.list_directories(&[entry.inode])?.concat()),
            Err(error) if error.status() == Some(MasterStatus::ENOENT) => Ok(Vec::new()),
            Err(error) => Err(error.into()),
        }
    })?;

    let count = entries.iter().filter(|entry| is_snapshot_of(&entry.name, name)).count();
    Ok((count > 0).then(|| {
        format!(
            "the tenant's files stay in {}, without expiry: see `mfsctl snapshot list {}`, and \
             delete each with `mfsctl snapshot remove PATH`",
            format_count(count, "snapshot"),
            shell_quote(&directory)
        )
    }))
}

/// Returns whether mfsctl would give this name to a snapshot of the directory `source`.
fn is_snapshot_of(snapshot: &[u8], source: &str) -> bool {
    let Some(rest) = snapshot.strip_prefix(format!("{source}-").as_bytes()) else { return false };
    let time = rest.strip_prefix(b"auto-").or(rest.strip_prefix(b"kept-")).unwrap_or(rest);
    time.get(..4).is_some_and(|year| year.iter().all(u8::is_ascii_digit))
}

/// Builds the error for a name that is not a tenant, with the known names as its hint.
fn unknown_tenant_error(cluster: &Cluster, name: &str) -> Error {
    let known: Vec<&str> = cluster.tenants.iter().map(|t| t.name.as_str()).collect();
    let known = if known.is_empty() {
        "it has none".to_owned()
    } else {
        format!("its tenants are {}", known.join(", "))
    };
    Error::input(format!("the inventory has no tenant {}", quote_if_needed(name)))
        .nothing_changed()
        .hint(known)
}

/// Refuses if a scheduled job takes snapshots within the tenant's directory.
fn ensure_no_scheduled_snapshots(cluster: &Cluster, tenant: &Tenant) -> Result<()> {
    let mut snapshots = cluster.snapshot_schedules();
    if let Some(snapshot) = snapshots.find(|snapshot| tenant.contains_directory(&snapshot.path)) {
        return Err(Error::refused(format!("snapshots of {} are scheduled", snapshot.path)).hint(
            "remove that entry from `jobs.snapshots` in the inventory, and run `mfsctl provision`",
        ));
    }
    Ok(())
}

/// Refuses if clients other than the tenant's own would lose access to its directory. `old` is the
/// cluster with the tenant, and `cluster` the one without it.
fn ensure_no_other_users(
    args: &TenantRemoveArgs,
    old: &Cluster,
    cluster: &Cluster,
    tenant: &Tenant,
    snapshot: &ClusterSnapshot,
) -> Result<()> {
    let rows = clients::compare_client_mounts(old, &snapshot.report, &snapshot.state);
    // Clients that another export admits keep their access, unless the directory is deleted.
    let other_users = match args.delete_data {
        Some(_) => tenants::connected_clients(tenant, &rows, false),
        None => tenants::clients_losing_access(cluster, &snapshot.state, tenant, &rows, false),
    };

    if !other_users.is_empty() {
        let message = format!("{} is also in use by {}", tenant.folder, other_users.join(", "));
        return Err(Error::refused(message)
            .hint("first unmount them (`mfsctl client umount NODE --path PATH`)"));
    }
    Ok(())
}

/// Reports the result. After a success, it first waits for the tenant's sessions to end, and
/// removes the tenant from the inventory.
fn finish_tenant_removal(
    operation: &mut Operation,
    args: &TenantRemoveArgs,
    tenant: &Tenant,
    results: &HostResults,
) -> Result<()> {
    let succeeded = run::all_succeeded(results) && !operation.interrupt.is_requested();
    let is_tenant_mount = |node: &str, path: &str| {
        path == tenant.mount && tenant.clients.iter().any(|client| client == node)
    };
    let rows = if succeeded {
        wait_for_mounts(operation, |rows| {
            clients::describe_connected_sessions(rows, is_tenant_mount).next().is_none()
        })
    } else {
        Vec::new()
    };

    if succeeded {
        // This rereads the inventory: the removal may take an hour, during which others may edit
        // it.
        draft::remove_tenant_from_inventory(operation.context, &args.name)?;
        store_edited_inventory_copy(operation);
    }

    outcome::finish_convergence(operation, results, "already cleaned up")?;
    let folder = &tenant.folder;
    report::print_message(&if args.delete_data.is_some() {
        format!("{folder} is deleted; its files stay in the trash for their trash time")
    } else {
        format!("{folder} stays in the file system with everything in it")
    });

    let still_connected: Vec<_> =
        clients::describe_connected_sessions(&rows, is_tenant_mount).collect();
    if still_connected.is_empty() {
        return Ok(());
    }
    let message = format!("removed, but the master still sees {}", still_connected.join(", "));
    Err(Error::new(ErrorKind::Incomplete, message).hint("`mfsctl client list` shows the progress"))
}

/// Asks the operator to confirm the removal. With `--delete-data`, the tenant's name must be typed
/// or given as the flag's value.
fn confirm_tenant_removal(
    operation: &mut Operation,
    args: &TenantRemoveArgs,
    tenant: &Tenant,
) -> Result<()> {
    match &args.delete_data {
        None => operation.confirm(
            args.yes,
            &format!("remove tenant {}; its data stays in {}", tenant.name, tenant.folder),
        ),
        Some(given) => {
            let prompt =
                format!("remove tenant {} and DELETE EVERYTHING in {}", tenant.name, tenant.folder);
            operation.confirm_by_typing(&tenant.name, Some(given), "--delete-data", &prompt)
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn the_snapshots_of_a_tenant_are_recognised_by_their_names() {
        for name in ["web-auto-2026-11-24-192000Z", "web-kept-2026-11-24-192000Z", "web-2026-11-24"]
        {
            assert!(is_snapshot_of(name.as_bytes(), "web"), "{name}");
        }
        assert!(!is_snapshot_of(b"web-shop-auto-2026-11-24-192000Z", "web"));
    }
}
