//! `mfsctl tenant remove`: mounts and export gone, then the entry; the data stay unless they are given up in so many words.

use std::collections::BTreeSet;

use super::{concerned, draft};
use crate::context::Context;
use crate::engine::converge::Job;
use crate::engine::run;
use crate::error::{Error, Kind, Result, word};
use crate::health::{clients, tenants};
use crate::inventory::model::Tenant;
use crate::playbook;
use crate::playbook::plan::{self, Scope};
use crate::report;
use crate::step::RunOptions;
use crate::step::moosefs::unmount::UnmountRequest;
use crate::workflow::mounts::until;
use crate::workflow::observe;
use crate::workflow::operation::Operation;
use crate::workflow::{change, outcome};

/// Remove a tenant: its mounts, its export, its entry in the inventory
///
/// The folder and everything in it stay, with goal, trash time and quota. Only with
/// --delete-data everything in the folder is deleted; then you must type the name
/// of the tenant, or in scripts give it with the flag (--yes is not enough).
/// Deleted files stay in the trash for their trash time.
///
/// The entry is removed from the inventory at the end, so the same command finishes
/// an interrupted run. It is refused, before anything changes, if a mount is in use
/// or other clients would lose the folder.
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
pub struct RemoveArgs {
    /// Name of the tenant
    pub name: String,
    /// Delete its folder and everything in it; in scripts repeat the name
    #[arg(long, value_name = "NAME", num_args = 0..=1, default_missing_value = "")]
    pub delete_data: Option<String>,
    /// Print the plan and stop
    #[arg(long)]
    pub dry_run: bool,
    /// Do not ask before acting (never covers --delete-data)
    #[arg(short, long)]
    pub yes: bool,
}

pub fn remove(context: &Context, args: &RemoveArgs) -> Result<()> {
    let old = context.cluster()?;
    let Some(tenant) = old.tenant(&args.name).cloned() else {
        let known: Vec<&str> = old.tenants.iter().map(|t| t.name.as_str()).collect();
        let known = if known.is_empty() { "it has none".to_owned() } else { format!("its tenants are {}", known.join(", ")) };
        return Err(Error::input(format!("the inventory has no tenant {}", word(&args.name))).nothing_changed().hint(known));
    };
    // What cannot be written at the end is refused at the beginning.
    draft::without(context, &old, &args.name)?;
    let cluster = old.without(&tenant, true);
    let (mut operation, seen) = observe::begin(context, &cluster, "tenant remove", args.dry_run)?;
    observe::answered(&seen.report)?;
    let nodes: BTreeSet<String> = tenant.clients.iter().cloned().collect();
    let rows = clients::rows(&old, &seen.report, &seen.state);
    // Whom another export lets in keeps the folder, as long as it is there.
    let others = match args.delete_data {
        Some(_) => tenants::users(&tenant, &rows, false),
        None => tenants::cut_off(&cluster, &seen.state, &tenant, &rows, false),
    };
    if !others.is_empty() {
        let message = format!("{} is also in use by {}", tenant.folder, others.join(", "));
        return Err(Error::refused(message).hint("first unmount them (`mfsctl client umount NODE --path PATH`)"));
    }
    let mut state = seen.state;
    operation.fleet.see_holders(&nodes, &mut state);
    let scope = Scope::of(concerned(&cluster, &tenant), &[]);
    let request = UnmountRequest { paths: BTreeSet::from([tenant.mount.clone()]), nodes, lazy: false };
    let unmount = RunOptions { unmount: request, ..RunOptions::default() };
    let options = RunOptions { delete_folder: args.delete_data.as_ref().map(|_| tenant.folder.clone()), ..unmount.clone() };
    let plan = plan::plan(&playbook::embedded("tenant-remove")?, &cluster, &state, &scope, &options)?;
    if args.dry_run {
        return change::dry_run(&operation, &plan, false);
    }
    change::refuse_any(&operation, &plan)?;
    report::say(&operation.text(&plan, false));
    ask(&mut operation, args, &tenant)?;
    operation.begin()?;
    let mut results = operation.run(&plan);
    if run::well(&results) && !operation.interrupt.requested() {
        // Whether all is so now is seen without the deletion, which cannot be seen.
        let again = operation.observe(&scope.observed(&cluster));
        run::add(&mut results, operation.converge(Job::new("tenant-remove", &cluster, scope, unmount, again)?)?);
    }
    let done = run::well(&results) && !operation.interrupt.requested();
    let is_its = |node: &str, path: &str| path == tenant.mount && tenant.clients.iter().any(|client| client == node);
    let rows = if done { until(&mut operation, |rows| clients::connected(rows, is_its).next().is_none()) } else { Vec::new() };
    if done {
        // All this may take an hour, in which somebody else writes into the inventory.
        draft::forget(context, &args.name)?;
    }
    outcome::finish_convergence(&mut operation, &results, "without it")?;
    report::say(&match options.delete_folder {
        Some(folder) => format!("{folder} is deleted; its files stay in the trash for their trash time"),
        None => format!("{} stays in the file system with everything in it", tenant.folder),
    });
    match clients::connected(&rows, is_its).collect::<Vec<_>>().as_slice() {
        [] => Ok(()),
        left => Err(Error::new(Kind::Incomplete, format!("removed, but the master still sees {}", left.join(", ")))
            .hint("`mfsctl client list` shows the progress")),
    }
}

fn ask(operation: &mut Operation, args: &RemoveArgs, tenant: &Tenant) -> Result<()> {
    match &args.delete_data {
        None => operation.confirm(args.yes, &format!("remove tenant {}; its data stay in {}", tenant.name, tenant.folder)),
        Some(given) => {
            let what = format!("remove tenant {} and DELETE EVERYTHING in {}", tenant.name, tenant.folder);
            operation.confirm_typed(&tenant.name, Some(given), "--delete-data", &what)
        }
    }
}
