//! `mfsctl tenant add`: adds a tenant to the inventory and provisions it. The entry point is
//! [`run_tenant_add`].

use moosefs::protocol::files::{FileSystemSession, QuotaState, WRITE_QUOTA_RESERVE};

use super::draft;
use super::nodes_affected_by_tenant;
use crate::cli::ChangeOptions;
use crate::context::CommandContext;
use crate::engine::converge::PlaybookJob;
use crate::engine::run;
use crate::error::{Error, ErrorKind, Result};
use crate::health::preflight::classes::STORAGE_CLASSES_CHECK;
use crate::health::{clients, tenants};
use crate::inventory::edit::format_yaml_scalar;
use crate::inventory::model::{Cluster, Tenant};
use crate::playbook::plan::PlanScope;
use crate::report::{self, format};
use crate::step::RunOptions;
use crate::workflow::access::{ACCESS_STAGES, AccessConsent, ensure_nobody_is_locked_out};
use crate::workflow::copies::ensure_no_copy_loss;
use crate::workflow::files;
use crate::workflow::inventory_copy::store_inventory_copy;
use crate::workflow::inventory_entry::EntryDraft;
use crate::workflow::mounts::{ensure_no_renamed_tenant_directory, wait_for_mounts};
use crate::workflow::observe::{self, ClusterSnapshot};
use crate::workflow::operation::Operation;
use crate::workflow::vip_probe::ensure_changed_vip_is_free;
use crate::workflow::{change, outcome};

/// The stages of `provision` that a tenant needs besides those for its export.
const TENANT_STAGES: [&str; 2] = ["tenants", "clients"];

/// Add a tenant to the inventory and create it, or finish an existing one
///
/// The new tenant is appended to the inventory's tenants; nothing else in the file
/// changes. mfsctl creates a password and stores it beside the inventory in
/// secrets/tenant-NAME (mode 0600); it is never printed. Then it writes the export
/// on both masters, creates the directory with owner, mode, goal, trash time and
/// quota, and mounts it on the clients.
///
/// If the tenant is in the inventory already, give only its name: then mfsctl
/// creates what is missing. This also finishes an interrupted run.
///
/// A client of a tenant does not mount the whole file system, unless its `mounts`
/// say so. The command is refused while a mount would be cut off, such as that
/// client's /mnt/mfs: unmount it first with `mfsctl client umount NODE`.
///
/// Exit status: 0 done or nothing to do, 1 failed, 2 wrong inventory or flags, 3
/// refused and nothing changed, 4 not finished (run it again), 5 another operator
/// is at work, 130 interrupted.
///
/// Examples:
///   mfsctl tenant add business1 --client node7 --client node8
///   mfsctl tenant add business1 --client node7 --goal 2 --quota 500GiB
///   mfsctl tenant add business1     # already in the inventory: create it
#[derive(Debug, clap::Args)]
#[command(verbatim_doc_comment)]
pub struct TenantAddArgs {
    /// Name of the tenant
    pub name: String,
    /// A client that mounts it (may be repeated)
    #[arg(long, value_name = "NODE")]
    pub client: Vec<String>,
    /// Directory in the file system; default /NAME
    #[arg(long, value_name = "DIR")]
    pub folder: Option<String>,
    /// Mount point on the clients; default /mnt/NAME
    #[arg(long, value_name = "PATH")]
    pub mount: Option<String>,
    /// Who may mount it: an address, a network, from-to, or *; default: its clients
    #[arg(long, value_name = "NETWORK")]
    pub network: Option<String>,
    /// Owner of the directory, user:group or uid:gid
    #[arg(long, value_name = "OWNER")]
    pub owner: Option<String>,
    /// Permissions of the directory, octal; default 0770, or those of an existing directory
    #[arg(long, value_name = "MODE")]
    pub mode: Option<String>,
    /// Replicas of each chunk of new files
    #[arg(long, value_name = "N")]
    pub goal: Option<u16>,
    /// Storage class of new files, instead of a goal: EC4+1
    #[arg(long, value_name = "NAME", conflicts_with = "goal")]
    pub class: Option<String>,
    /// How long deleted files stay in the trash: 36h, 7d
    #[arg(long, value_name = "TIME")]
    pub trashtime: Option<String>,
    /// Hard limit of its size: 500GiB
    #[arg(long, value_name = "SIZE")]
    pub quota: Option<String>,
    /// Options of its export; default rw,alldirs,maproot=0,disable=seteattr
    #[arg(long, value_name = "OPTIONS")]
    pub options: Option<String>,
    /// No password: everybody in its network may mount it
    #[arg(long)]
    pub no_password: bool,
    /// A preflight check that may fail: storage-classes, if no chunkserver has the labels of the
    /// class (may be repeated)
    #[arg(long, value_name = "CHECK")]
    accept: Vec<String>,
    #[command(flatten)]
    change: ChangeOptions,
}

impl TenantAddArgs {
    /// Returns the YAML lines of the tenant's inventory entry, without the password. The first line
    /// holds the name.
    fn inventory_lines(&self) -> Vec<String> {
        let mut lines = vec![format!("name: {}", format_yaml_scalar(&self.name))];
        let text = [
            ("folder", &self.folder),
            ("network", &self.network),
            ("owner", &self.owner),
            ("mode", &self.mode),
            ("class", &self.class),
            ("trashtime", &self.trashtime),
            ("quota", &self.quota),
            ("options", &self.options),
            ("mount", &self.mount),
        ];

        lines.extend(text.iter().filter_map(|(key, value)| {
            value.as_ref().map(|v| format!("{key}: {}", format_yaml_scalar(v)))
        }));
        lines.extend(self.goal.map(|g| format!("goal: {g}")));
        if !self.client.is_empty() {
            let names: Vec<String> = self.client.iter().map(|c| format_yaml_scalar(c)).collect();
            lines.push(format!("clients: [{}]", names.join(", ")));
        }
        lines
    }
}

/// Runs `mfsctl tenant add`: after confirmation, writes a new tenant to the inventory and
/// provisions its export, directory and mounts. For an existing tenant, it creates only what is
/// missing.
pub fn run_tenant_add(context: &CommandContext, args: &TenantAddArgs) -> Result<()> {
    let accepted = change::parse_accepted_checks(&args.accept, &[STORAGE_CLASSES_CHECK])?;
    let old = context.load_cluster()?;
    let mut draft = draft_if_new(context, args, &old)?;

    let initial_cluster = draft.as_ref().map_or(&old, |d| &d.cluster).clone();
    let tenant = initial_cluster
        .tenant(&args.name)
        .ok_or_else(|| Error::input(format!("the inventory has no tenant {}", args.name)))?;
    let (mut operation, snapshot) = observe::start_operation_with_snapshot(
        context,
        &initial_cluster,
        "tenant add",
        args.change.dry_run,
    )?;

    observe::require_master_report(&snapshot.report)?;
    let rows = clients::compare_client_mounts(&initial_cluster, &snapshot.report, &snapshot.state);
    ensure_password_cuts_off_no_client(&initial_cluster, tenant, &snapshot, &rows)?;

    // Keep the permissions of an existing directory: programs that use it as non-root users would
    // get errors at once if they changed.
    if let Some(draft) = draft.as_mut().filter(|_| args.mode.is_none()) {
        let found = files::with_operation_session(&mut operation, |files| {
            Ok(files.query_directory(&tenant.folder)?)
        })?;
        draft::set_mode(draft, &args.name, found.map_or(tenant.mode, |found| found.mode.into()));
    }

    let cluster = draft.as_ref().map_or(&old, |d| &d.cluster);
    let tenant = cluster.tenant(&args.name).unwrap_or(tenant);

    let stages = [&ACCESS_STAGES[..], &TENANT_STAGES].concat();
    let scope = PlanScope::for_hosts(nodes_affected_by_tenant(cluster, tenant), &stages);
    let job = PlaybookJob::new("provision", cluster, scope, RunOptions::default(), snapshot.state)?;
    let plan = &job.plan;
    ensure_no_renamed_tenant_directory(&mut operation, &job.state, plan)?;
    change::ensure_no_downgrade(&operation, &job.state, &[plan])?;
    ensure_no_copy_loss(&mut operation, &job.state, &[plan], &accepted)?;
    ensure_changed_vip_is_free(&mut operation, &job.state, &[plan])?;
    let consent = AccessConsent::default();
    ensure_nobody_is_locked_out(&mut operation, cluster, &job.state, &[plan], &consent)?;

    if let Some(warning) = change::secret_replacement_warning(cluster, plan) {
        operation.monitor.print_note(&warning);
    }
    if let Some(draft) = &draft {
        draft.print_entry();
    }
    warn_if_quota_is_exhausted(&mut operation, tenant);

    let has_changes = draft.is_some() || !plan.is_empty();
    if !has_changes {
        context.record_nothing_to_do();
    }
    if args.change.dry_run {
        return change::report_partial_dry_run(&operation, plan, true);
    }
    change::ensure_no_refusal(&operation, plan)?;

    if has_changes {
        let prompt = change::format_plan_size(plan);
        change::confirm_plan(&mut operation, plan, false, args.change.yes, &prompt)?;
    }

    if let Some(draft) = &draft {
        draft.write_files()?;
    }
    let results = operation.converge(job)?;
    store_inventory_copy(&mut operation);

    let rows = if has_changes && run::all_succeeded(&results) {
        wait_for_mounts(&mut operation, |rows| describe_unhealthy_mounts(tenant, rows).is_empty())
    } else {
        rows
    };
    outcome::finish_convergence(&mut operation, &results, "up to date")?;
    ensure_mounts_healthy(tenant, &rows)
}

/// Drafts the inventory with the new tenant, or returns `None` if `old` already has it. Fails if
/// the flags contradict the existing entry.
fn draft_if_new(
    context: &CommandContext,
    args: &TenantAddArgs,
    old: &Cluster,
) -> Result<Option<EntryDraft>> {
    let fields = args.inventory_lines();
    let Some(tenant) = old.tenant(&args.name) else {
        return draft::draft_with_tenant(context, old, &args.name, &fields, args.no_password)
            .map(Some);
    };
    let has_flags = fields.len() > 1 || args.no_password;
    if !has_flags {
        return Ok(None);
    }

    // Identical flags mean that an interrupted run is being repeated. That run may have
    // recorded the permissions of the directory.
    let mode = args.mode.is_none().then(|| draft::format_mode_line(tenant.mode));
    let fields: Vec<String> = fields.into_iter().chain(mode).collect();
    if !draft::has_identical_tenant(context, old, &args.name, &fields, args.no_password)? {
        return Err(Error::input(format!("{} is in the inventory already", args.name))
            .nothing_changed()
            .hint("edit the tenant in the inventory, then run the command with the name only"));
    }
    Ok(None)
}

/// Warns if the directory already uses up the tenant's quota. A failed query is ignored.
fn warn_if_quota_is_exhausted(operation: &mut Operation, tenant: &Tenant) {
    if tenant.quota.is_some()
        && let Ok(found) =
            files::with_operation_session(operation, |files| query_directory_quota(files, tenant))
        && let Some(warning) = quota_exhausted_warning(tenant, &found)
    {
        report::print_message(&warning);
    }
}

/// Returns one line for each expected mount of the tenant that is unhealthy.
fn describe_unhealthy_mounts(tenant: &Tenant, rows: &[clients::ClientMountStatus]) -> Vec<String> {
    let tenant_mounts = rows.iter().filter(|r| r.expected && tenants::is_tenant_mount(tenant, r));
    tenant_mounts
        .filter(|r| r.state.is_unhealthy())
        .map(|r| format!("{}: {}", r.host_label(), r.failure_reason()))
        .collect()
}

/// Fails if an expected mount of the tenant is unhealthy.
fn ensure_mounts_healthy(tenant: &Tenant, rows: &[clients::ClientMountStatus]) -> Result<()> {
    let unhealthy_mounts = describe_unhealthy_mounts(tenant, rows);
    if unhealthy_mounts.is_empty() {
        return Ok(());
    }

    let message = format!(
        "{}: some mounts still have problems:\n{}",
        tenant.name,
        unhealthy_mounts.join("\n")
    );
    Err(Error::new(ErrorKind::Incomplete, message)
        .hint("`mfsctl client list` shows them; then run this command again, with the name only"))
}

/// Returns the usage and the quota limits of the tenant's directory.
fn query_directory_quota(files: &mut FileSystemSession, tenant: &Tenant) -> Result<QuotaState> {
    let directory = files.lookup_path(tenant.folder.as_bytes())?;
    Ok(files.query_quota(directory.inode)?)
}

/// Returns a warning if the tenant's directory already uses all that its new quota allows, because
/// writes there would fail from then on.
fn quota_exhausted_warning(tenant: &Tenant, current: &QuotaState) -> Option<String> {
    let limit = tenant.quota.filter(|limit| {
        current.size.hard != Some(*limit)
            && current.size.used.saturating_add(WRITE_QUOTA_RESERVE) > *limit
    })?;
    let folder = &tenant.folder;
    let used = format::format_bytes(current.size.used);
    let limit = format::format_bytes(limit);
    Some(format!(
        "WARNING: {folder} already uses {used}: with a quota of {limit}, writes to it will fail\n"
    ))
}

/// Refuses to add a password to a directory that clients use without one, because they would be cut
/// off with input/output errors.
fn ensure_password_cuts_off_no_client(
    cluster: &Cluster,
    tenant: &Tenant,
    snapshot: &ClusterSnapshot,
    rows: &[clients::ClientMountStatus],
) -> Result<()> {
    if !tenants::inventory_has_password(cluster, tenant)
        || tenants::active_export_has_password(cluster, &snapshot.state, tenant)
    {
        return Ok(());
    }
    let users = tenants::clients_losing_access(cluster, &snapshot.state, tenant, rows, true);
    if users.is_empty() {
        return Ok(());
    }
    let message = format!("{} is in use without a password by {}", tenant.folder, users.join(", "));
    Err(Error::refused(message).hint(
        "a password would cut them off with input/output errors: first unmount them (`mfsctl \
         client umount NODE --path PATH`)",
    ))
}

#[cfg(test)]
mod tests {
    use moosefs::protocol::QuotaUsage;

    use super::*;

    #[test]
    fn quota_below_current_usage_causes_a_warning() {
        let tenant = Tenant { folder: "/pro1".into(), quota: Some(400 << 30), ..Tenant::default() };
        let warned = |used, hard| {
            let free = QuotaUsage::default();
            let size = QuotaUsage { used, soft: None, hard };
            quota_exhausted_warning(
                &tenant,
                &QuotaState { grace: None, inodes: free, length: free, size, real_size: free },
            )
        };
        assert!(warned(450 << 30, None).is_some_and(|warning| {
            warning.contains("/pro1 already uses 450 GiB: with a quota of 400 GiB")
        }));
        assert!(warned(400 << 30, Some(500 << 30)).is_some());
        assert_eq!(warned(300 << 30, None), None);
        assert_eq!(warned(450 << 30, Some(400 << 30)), None, "it has that quota already");
    }
}
