//! `mfsctl client umount`: gone for now, with who holds what is in use.

use std::collections::BTreeSet;

use super::named;
use crate::cli::Change;
use crate::context::Context;
use crate::engine::converge::Job;
use crate::engine::run;
use crate::error::{Error, Kind, Result};
use crate::health::clients;
use crate::playbook::plan::{Plan, Scope};
use crate::report;
use crate::step::moosefs::unmount::UnmountRequest;
use crate::step::{ClusterState, RunOptions, facts_of};
use crate::workflow::mounts::until;
use crate::workflow::observe;
use crate::workflow::operation::Operation;
use crate::workflow::{change, outcome};

/// Unmount MooseFS from clients, for now
///
/// Refused when a mount is in use; the message lists process, user and path. Then
/// nothing at all is unmounted. --lazy detaches such mounts: no new program can use
/// them, but programs that use them keep their open files and their connection.
///
/// The lines in /etc/fstab stay: the next boot, `mfsctl client mount` and `mfsctl
/// provision` mount again. To remove a mount for good, write `present: false` into
/// the inventory (or delete the mount there) and run `mfsctl provision`, or use
/// `mfsctl tenant remove`.
///
/// Exit status: 0 done or nothing to do, 1 failed, 2 wrong inventory or names, 3
/// refused and nothing changed, 4 some are not unmounted, 5 another operator is at
/// work, 130 interrupted.
///
/// Examples:
///   mfsctl client umount node7
///   mfsctl client umount --path /mnt/business1
///   mfsctl client umount node7 --lazy --yes
#[derive(Debug, clap::Args)]
#[command(verbatim_doc_comment)]
pub struct UmountArgs {
    /// Only these clients: names, globs, groups, !exceptions
    pub nodes: Vec<String>,
    /// Only this mount point (may be repeated); default: all mounts of MooseFS
    #[arg(long, value_name = "PATH")]
    pub path: Vec<String>,
    /// Detach mounts that are in use: their programs keep open files until they end
    #[arg(long)]
    pub lazy: bool,
    #[command(flatten)]
    change: Change,
}

pub fn umount(context: &Context, args: &UmountArgs) -> Result<()> {
    let cluster = context.cluster()?;
    let hosts = named(&cluster, &args.nodes)?;
    let paths: BTreeSet<String> = args.path.iter().map(|p| if p.len() > 1 { p.trim_end_matches('/') } else { p }.to_owned()).collect();
    let (mut operation, seen) = observe::begin(context, &cluster, "client umount", args.change.dry_run)?;
    let mut state = seen.state;
    known(&operation, &hosts, &paths, &state)?;
    operation.fleet.see_holders(&hosts, &mut state);
    let unmount = UnmountRequest { paths: paths.clone(), lazy: args.lazy, ..UnmountRequest::default() };
    let options = RunOptions { unmount, ..RunOptions::default() };
    let job = Job::new("client-umount", &cluster, Scope::of(hosts.clone(), &[]), options, state)?;
    if args.change.dry_run {
        return change::dry_run(&operation, &job.plan, false);
    }
    change::refuse_any(&operation, &job.plan)?;
    let (acted, size) = (!job.plan.is_empty(), change::size(&job.plan));
    let held = holders(&job.plan, &job.state, &paths);
    let results = change::confirm_and_apply(&mut operation, job, false, args.change.yes, &size)?;
    let concerned = |node: &str, path: &str| hosts.contains(node) && (paths.is_empty() || paths.contains(path));
    let done = run::well(&results);
    // The master forgets a session within a second of its unmounting; one that is held on to lives on, and is told.
    let gone = |rows: &[clients::Row]| clients::connected(rows, concerned).next().is_none();
    let rows = if acted && done && held.is_empty() { until(&mut operation, gone) } else { Vec::new() };
    outcome::finish_convergence(&mut operation, &results, "without these mounts")?;
    for line in held {
        report::say(&format!("detached, but still in use: {line}"));
    }
    let left: Vec<String> = clients::connected(&rows, concerned).collect();
    if left.is_empty() {
        return Ok(());
    }
    Err(Error::new(Kind::Incomplete, format!("unmounted, but the master still sees:\n{}", left.join("\n")))
        .hint("`mfsctl client list` shows the progress; if an mfsmount process hangs, kill it on its node"))
}

/// A path must be a mount of one of these clients, wanted or found.
fn known(operation: &Operation, hosts: &BTreeSet<String>, paths: &BTreeSet<String>, state: &ClusterState) -> Result<()> {
    for path in paths {
        let wanted = operation.cluster.nodes.iter().any(|n| hosts.contains(&n.name) && n.mounts.iter().any(|m| m.path == *path));
        let found = hosts.iter().filter_map(|n| facts_of(state, n)).any(|f| f.mounts.of_moosefs().contains(&path.as_str()));
        if !wanted && !found {
            return Err(no_such_mount(path, hosts, state));
        }
    }
    Ok(())
}

/// A mount that the inventory does not have may be on a node that did not answer.
fn no_such_mount(path: &str, hosts: &BTreeSet<String>, state: &ClusterState) -> Error {
    let lost: String = hosts.iter().filter_map(|n| Some(format!("\n{n}: {}", state.get(n)?.as_ref().err()?))).collect();
    if lost.is_empty() {
        return Error::input(format!("--path {path}: MooseFS is not mounted there on any of these clients"))
            .nothing_changed_as_hint()
            .hint("`mfsctl client list` shows all mounts");
    }
    Error::refused(format!("--path {path}: not in the inventory, and not all clients could be reached{lost}"))
        .hint("fix the connection to them first, or name other clients")
}

/// Who held what is detached all the same.
fn holders(plan: &Plan, state: &ClusterState, paths: &BTreeSet<String>) -> Vec<String> {
    let mut held = Vec::new();
    for host in plan.hosts.iter().filter(|h| h.actions().next().is_some()) {
        let mounts = facts_of(state, &host.node).into_iter().flat_map(|facts| &facts.holders);
        let holders = mounts.filter(|(path, _)| paths.is_empty() || paths.contains(*path)).flat_map(|(_, all)| all);
        held.extend(holders.map(|holder| format!("{}: {holder}", host.node)));
    }
    held
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_mount_may_be_where_nobody_could_look() {
        let hosts = BTreeSet::from(["node7".to_owned(), "node8".to_owned()]);
        let mut state = ClusterState::new();
        assert_eq!(no_such_mount("/x", &hosts, &state).kind, Kind::Input);
        state.insert("node8".to_owned(), Err("no route".to_owned()));
        let error = no_such_mount("/x", &hosts, &state);
        assert!(error.kind == Kind::Refused && error.message().contains("not all clients could be reached\nnode8: no route"), "{error}");
    }
}
