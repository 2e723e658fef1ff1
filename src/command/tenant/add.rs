//! `mfsctl tenant add`: into the inventory, and made.

use super::concerned;
use super::draft::{self, quoted};
use crate::cli::Change;
use crate::context::Context;
use crate::engine::converge::Job;
use crate::engine::run;
use crate::error::{Error, Kind, Result};
use crate::fact::moosefs::TenantDir;
use crate::files::access::Need;
use crate::health::gate::classes::GATE;
use crate::health::{clients, tenants};
use crate::inventory::model::{Cluster, Tenant};
use crate::playbook::plan::Scope;
use crate::protocol::files::{Attr, Entry, Files, FilesError, NEXT_CHUNK, Policy, QuotaState, Status};
use crate::report::{self, format};
use crate::step::RunOptions;
use crate::step::moosefs::tenant::{distrust_stamp, is_so, wanted_mode};
use crate::workflow::copies::refuse_fewer;
use crate::workflow::files;
use crate::workflow::mounts::{refuse_renamed, until};
use crate::workflow::observe::{self, ClusterSnapshot};
use crate::workflow::vip_probe::refuse_conflict_of_changed_vip;
use crate::workflow::{change, outcome};

/// Stages of `provision` that a tenant needs.
const STAGES: [&str; 4] = ["master-config", "serving", "tenants", "clients"];

/// Add a tenant to the inventory and create it, or finish an existing one
///
/// The new tenant is written behind the others in the inventory; nothing else there
/// changes. mfsctl creates a password and stores it beside the inventory in
/// secrets/tenant-NAME (mode 0600); it is never printed. Then it writes the export
/// on both masters, creates the folder with owner, mode, goal, trash time and
/// quota, and mounts it on the clients.
///
/// If the tenant is in the inventory already, give only its name: then mfsctl
/// creates what is missing. This also finishes an interrupted run.
///
/// Refused while clients are connected to the folder by an export that ends with
/// this: they would be cut off with input/output errors.
///
/// Exit status: 0 done or nothing to do, 1 failed, 2 wrong inventory or flags, 3
/// refused and nothing changed, 4 not finished (run it again), 5 another operator
/// is at work, 130 interrupted.
///
/// Examples:
///   mfsctl tenant add business1 --client node7 --client node8
///   mfsctl tenant add business1 --client node7 --goal 2 --quota 500GiB
///   mfsctl tenant add business1     # in the inventory already: make its folder
#[derive(Debug, clap::Args)]
#[command(verbatim_doc_comment)]
pub struct AddArgs {
    /// Name of the tenant
    pub name: String,
    /// A client that mounts it (may be repeated)
    #[arg(long, value_name = "NODE")]
    pub client: Vec<String>,
    /// Folder in the file system; default /NAME
    #[arg(long, value_name = "FOLDER")]
    pub folder: Option<String>,
    /// Mount point on the clients; default /mnt/NAME
    #[arg(long, value_name = "PATH")]
    pub mount: Option<String>,
    /// Who may mount it: an address, a network, from-to, or *; default: its only client, otherwise *
    #[arg(long, value_name = "NETWORK")]
    pub network: Option<String>,
    /// Owner of the folder, user:group or uid:gid
    #[arg(long, value_name = "OWNER")]
    pub owner: Option<String>,
    /// Permissions of the folder, octal; default 0770, or those of a folder that exists
    #[arg(long, value_name = "MODE")]
    pub mode: Option<String>,
    /// Copies of each chunk of new files
    #[arg(long, value_name = "N")]
    pub goal: Option<u16>,
    /// Storage class of new files, instead of a goal: EC4+1
    #[arg(long, value_name = "NAME", conflicts_with = "goal")]
    pub class: Option<String>,
    /// How long deleted files stay in the trash: seconds, or 36h, 7d
    #[arg(long, value_name = "TIME")]
    pub trashtime: Option<String>,
    /// Hard limit of its size: 500GiB
    #[arg(long, value_name = "SIZE")]
    pub quota: Option<String>,
    /// Options of its export; default rw,alldirs,maproot=0
    #[arg(long, value_name = "OPTIONS")]
    pub options: Option<String>,
    /// No password: everybody in its network may mount it
    #[arg(long)]
    pub no_password: bool,
    /// A pre-check that may fail: storage-classes, where no chunkserver has the labels of the class (may be repeated)
    #[arg(long, value_name = "CHECK")]
    accept: Vec<String>,
    #[command(flatten)]
    change: Change,
}

impl AddArgs {
    /// The lines of its entry, but for the password; the first is the name.
    fn fields(&self, cluster: &Cluster) -> Vec<String> {
        let only = match self.client.as_slice() {
            [one] => cluster.node(one).map(|n| n.address.to_string()),
            _ => None,
        };
        let network = self.network.clone().or(only);
        let mut lines = vec![format!("name: {}", quoted(&self.name))];
        let text = [
            ("folder", &self.folder),
            ("network", &network),
            ("owner", &self.owner),
            ("mode", &self.mode),
            ("class", &self.class),
            ("trashtime", &self.trashtime),
            ("quota", &self.quota),
            ("options", &self.options),
            ("mount", &self.mount),
        ];
        lines.extend(text.iter().filter_map(|(key, value)| value.as_ref().map(|v| format!("{key}: {}", quoted(v)))));
        lines.extend(self.goal.map(|g| format!("goal: {g}")));
        if !self.client.is_empty() {
            let names: Vec<String> = self.client.iter().map(|c| quoted(c)).collect();
            lines.push(format!("clients: [{}]", names.join(", ")));
        }
        lines
    }
}

pub fn add(context: &Context, args: &AddArgs) -> Result<()> {
    let accepted = change::acceptable(&args.accept, &[GATE])?;
    let old = context.cluster()?;
    let fields = args.fields(&old);
    let has_flags = fields.len() > 1 || args.no_password;
    let mut draft = match old.tenant(&args.name) {
        // The very same flags are those of a run that was cut off. It may have found the folder, with other permissions than usual.
        Some(tenant) if has_flags => {
            let mode = args.mode.is_none().then(|| draft::mode_line(tenant.mode));
            let fields: Vec<String> = fields.into_iter().chain(mode).collect();
            if !draft::is_there(context, &old, &args.name, &fields, args.no_password)? {
                return Err(Error::input(format!("{} is in the inventory already", args.name))
                    .nothing_changed()
                    .hint("change it there, then run the command with the name only"));
            }
            None
        }
        Some(_) => None,
        None => Some(draft::with(context, &old, &args.name, &fields, args.no_password)?),
    };
    let first = draft.as_ref().map_or(&old, |d| &d.cluster).clone();
    let tenant = first.tenant(&args.name).ok_or_else(|| Error::input(format!("the inventory has no tenant {}", args.name)))?;
    let (mut operation, mut seen) = observe::begin(context, &first, "tenant add", args.change.dry_run)?;
    observe::answered(&seen.report)?;
    let rows = clients::rows(&first, &seen.report, &seen.state);
    refuse_disconnects(&first, tenant, &seen, &rows)?;
    // Programs may work in a folder that is there already, and not as root: with other permissions they would get errors at once.
    if let Some(draft) = draft.as_mut().filter(|_| args.mode.is_none())
        && let Ok(found) = files::within(&mut operation, Need::Look, |files| mode_of(files, tenant))
    {
        draft.set_mode(&args.name, found.unwrap_or(tenant.mode))?;
    }
    let cluster = draft.as_ref().map_or(&old, |d| &d.cluster);
    let tenant = cluster.tenant(&args.name).unwrap_or(tenant);
    let is_shown = seen.state.values().flatten().any(|facts| facts.moosefs.tenants.is_some());
    let mode = wanted_mode(cluster, &seen.state, tenant);
    // Who may not ask the master could not make the folder either.
    if !is_shown && let Ok(false) = files::within(&mut operation, Need::Look, |files| is_made(files, tenant, mode)) {
        distrust_stamp(&mut seen.state, tenant);
    }
    let job = Job::new("provision", cluster, Scope::of(concerned(cluster, tenant), &STAGES), RunOptions::default(), seen.state)?;
    let plan = &job.plan;
    refuse_renamed(&mut operation, &job.state, plan)?;
    change::refuse_older(&operation, &job.state, &[plan])?;
    refuse_fewer(&mut operation, &job.state, &[plan], &accepted)?;
    refuse_conflict_of_changed_vip(&mut operation, &job.state, &[plan])?;
    change::other_secrets(cluster, plan).iter().for_each(|note| operation.monitor.note(note));
    if let Some(draft) = &draft {
        report::say(&format!("into the inventory, under tenants:\n  - {}\n", draft.lines.join("\n    ")));
    }
    if tenant.quota.is_some()
        && let Ok(found) = files::within(&mut operation, Need::Look, |files| quota_of(files, tenant))
        && let Some(warning) = filled(tenant, &found)
    {
        report::say(&warning);
    }
    if args.change.dry_run {
        return change::dry_run(&operation, plan, true);
    }
    change::refuse_any(&operation, plan)?;
    let acted = draft.is_some() || !plan.is_empty();
    if acted {
        change::confirm_plan(&mut operation, plan, false, args.change.yes, &change::size(plan))?;
    }
    if let Some(draft) = &draft {
        draft.write()?;
    }
    let results = operation.converge(job)?;
    let ill = |rows: &[clients::Row]| -> Vec<String> {
        let own = rows.iter().filter(|r| r.wanted && tenants::is_its_own(tenant, r));
        own.filter(|r| r.state.is_unhealthy()).map(|r| format!("{}: {}", r.who(), r.why())).collect()
    };
    let done = run::well(&results);
    let rows = if acted && done { until(&mut operation, |rows| ill(rows).is_empty()) } else { rows };
    outcome::finish_convergence(&mut operation, &results, "as the inventory says")?;
    match ill(&rows).as_slice() {
        [] => Ok(()),
        ill => Err(Error::new(Kind::Incomplete, format!("{}: some mounts are still not right:\n{}", tenant.name, ill.join("\n")))
            .hint("`mfsctl client list` shows them; then run this command again, with the name only")),
    }
}

/// Permissions of the tenant's folder, where there is one.
fn mode_of(files: &mut Files, tenant: &Tenant) -> Result<Option<u32>> {
    match files.find(tenant.folder.as_bytes()) {
        Err(FilesError::Status(Status::ENOENT)) => Ok(None),
        found => Ok(Some(found?.attr.mode.into())),
    }
}

/// What the tenant's folder has, and may have.
fn quota_of(files: &mut Files, tenant: &Tenant) -> Result<QuotaState> {
    let folder = files.find(tenant.folder.as_bytes())?;
    Ok(files.quota(folder.inode)?)
}

/// A warning where the folder has as much as its new quota allows: whoever writes there gets errors from then on.
fn filled(tenant: &Tenant, found: &QuotaState) -> Option<String> {
    let limit = tenant.quota.filter(|limit| found.size.hard != Some(*limit) && found.size.used.saturating_add(NEXT_CHUNK) > *limit)?;
    let (folder, used, limit) = (&tenant.folder, format::bytes(found.size.used), format::bytes(limit));
    Some(format!("WARNING: {folder} has {used} already: with a quota of {limit}, programs that write there get errors\n"))
}

/// Whether the master has the tenant's folder as the inventory wants it. It may have been deleted, or be back from the trash without its
/// owner, permissions and quota.
fn is_made(files: &mut Files, tenant: &Tenant, mode: Option<u32>) -> Result<bool> {
    let Entry { inode, attr, .. } = match files.find(tenant.folder.as_bytes()) {
        Err(FilesError::Status(Status::ENOENT)) => return Ok(false),
        found => found?,
    };
    let policy = files.policies(inode, false)?.into_iter().next().map(|one| one.value);
    let trashtime = files.trash_times(inode, false)?.first().map(|one| one.value);
    let quota = files.quota(inode)?.size.hard;
    Ok(is_so(tenant, mode, &TenantDir { trashtime, quota: Some(quota.unwrap_or_default()), ..seen_by_master(tenant, &attr, policy) }))
}

/// Owner, permissions and storage class. Names of owners are known to the clients alone, and taken as they should be.
fn seen_by_master(tenant: &Tenant, attr: &Attr, policy: Option<Policy>) -> TenantDir {
    let class = policy.map(|policy| match policy {
        Policy::Goal(goal) => goal.to_string(),
        Policy::Class(name) => name,
    });
    let names = tenant.owner.clone().filter(|owner| owner.contains(char::is_alphabetic)).unwrap_or_default();
    TenantDir { mode: attr.mode.into(), ids: format!("{}:{}", attr.uid, attr.gid), names, class, ..TenantDir::default() }
}

/// A password that comes upon a folder in use cuts its users off with input/output errors.
fn refuse_disconnects(cluster: &Cluster, tenant: &Tenant, seen: &ClusterSnapshot, rows: &[clients::Row]) -> Result<()> {
    if !tenants::is_locked(cluster, tenant) || tenants::is_protected(cluster, &seen.state, tenant) {
        return Ok(());
    }
    let users = tenants::cut_off(cluster, &seen.state, tenant, rows, true);
    if users.is_empty() {
        return Ok(());
    }
    let message = format!("{} is in use without a password by {}", tenant.folder, users.join(", "));
    Err(Error::refused(message)
        .hint("a password would cut them off with input/output errors: first unmount them (`mfsctl client umount NODE --path PATH`)"))
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::protocol::Bound;
    use crate::protocol::files::Kind as FileKind;

    #[test]
    fn a_quota_below_what_the_folder_has_is_warned_of() {
        let tenant = Tenant { folder: "/pro1".into(), quota: Some(400 << 30), ..Tenant::default() };
        let warned = |used, hard| {
            let (free, size) = (Bound::default(), Bound { used, soft: None, hard });
            filled(&tenant, &QuotaState { grace: None, inodes: free, length: free, size, real_size: free })
        };
        assert!(warned(450 << 30, None).is_some_and(|warning| warning.contains("/pro1 has 450 GiB already: with a quota of 400 GiB")));
        assert!(warned(400 << 30, Some(500 << 30)).is_some());
        assert_eq!(warned(300 << 30, None), None);
        assert_eq!(warned(450 << 30, Some(400 << 30)), None, "it has that quota already");
    }

    /// Else it would be made again by each run.
    #[test]
    fn a_folder_is_known_by_what_the_master_tells() {
        let attr =
            Attr { kind: FileKind::Folder, mode: 0o770, uid: 1000, gid: 100, accessed: 0, modified: 0, changed: 0, links: 2, length: 0 };
        let is_so = |owner: &str, policy: Policy| {
            let tenant = Tenant { owner: Some(owner.into()), mode: 0o770, goal: Some(2), ..Tenant::default() };
            is_so(&tenant, Some(0o770), &seen_by_master(&tenant, &attr, Some(policy)))
        };
        assert!(is_so("1000:100", Policy::Goal(2)) && is_so("1000", Policy::Class("2CP".into())) && is_so("joe:users", Policy::Goal(2)));
        assert!(!is_so("1001:100", Policy::Goal(2)) && !is_so("1000:100", Policy::Goal(3)));
    }
}
