//! `mfsctl client umount`: unmounts MooseFS temporarily, and reports the processes that keep a
//! mount busy. The entry point is [`run_client_umount`].

use std::collections::BTreeSet;

use super::select_clients;
use crate::cli::ChangeOptions;
use crate::context::CommandContext;
use crate::engine::converge::PlaybookJob;
use crate::engine::run;
use crate::error::{Error, ErrorKind, Result};
use crate::health::clients;
use crate::playbook::plan::{ClusterPlan, PlanScope};
use crate::report;
use crate::step::moosefs::unmount::UnmountRequest;
use crate::step::{ClusterState, RunOptions, facts_of};
use crate::workflow::mounts::wait_for_mounts;
use crate::workflow::observe;
use crate::workflow::operation::Operation;
use crate::workflow::{change, outcome};

/// Temporarily unmount MooseFS from clients
///
/// If any mount is in use, nothing is unmounted, and the error lists the process,
/// user and path. --lazy detaches such mounts: new processes cannot use them, but
/// current users keep their open files and their connection.
///
/// The entries in /etc/fstab remain, so the next boot, `mfsctl client mount` or
/// `mfsctl provision` mounts them again. To remove a mount permanently, set
/// `present: false` in the inventory (or delete the mount from it) and run
/// `mfsctl provision`, or use `mfsctl tenant remove`.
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
pub struct ClientUmountArgs {
    /// Only these clients: names, globs, groups, !exceptions
    pub nodes: Vec<String>,
    /// Only this mount point (may be repeated); default: all mounts of MooseFS
    #[arg(long, value_name = "PATH")]
    pub path: Vec<String>,
    /// Detach mounts that are in use: processes keep their open files until they exit
    #[arg(long)]
    pub lazy: bool,
    #[command(flatten)]
    change: ChangeOptions,
}

/// Runs `mfsctl client umount`: unmounts MooseFS on the selected clients, and waits until the
/// master has closed their sessions. `/etc/fstab` is not changed.
pub fn run_client_umount(context: &CommandContext, args: &ClientUmountArgs) -> Result<()> {
    let cluster = context.load_cluster()?;
    let hosts = select_clients(&cluster, &args.nodes)?;
    let paths: BTreeSet<String> = args
        .path
        .iter()
        .map(|p| if p.len() > 1 { p.trim_end_matches('/') } else { p }.to_owned())
        .collect();
    let (mut operation, snapshot) = observe::start_operation_with_snapshot(
        context,
        &cluster,
        "client umount",
        args.change.dry_run,
    )?;

    let mut state = snapshot.state;
    check_mount_paths(&operation, &hosts, &paths, &state)?;
    operation.fleet.observe_mount_holders(&hosts, &mut state);
    let unmount =
        UnmountRequest { paths: paths.clone(), lazy: args.lazy, ..UnmountRequest::default() };
    let options = RunOptions { unmount, ..RunOptions::default() };
    let job = PlaybookJob::new(
        "client-umount",
        &cluster,
        PlanScope::for_hosts(hosts.clone(), &[]),
        options,
        state,
    )?;

    if args.change.dry_run {
        return change::report_dry_run(&operation, &job.plan, false);
    }
    change::ensure_no_refusal(&operation, &job.plan)?;

    let has_changes = !job.plan.is_empty();
    let size = change::format_plan_size(&job.plan);
    let busy_mounts = list_mount_holders(&job.plan, &job.state, &paths);
    let results = change::confirm_and_apply(&mut operation, job, false, args.change.yes, &size)?;
    let is_selected =
        |node: &str, path: &str| hosts.contains(node) && (paths.is_empty() || paths.contains(path));
    let succeeded = run::all_succeeded(&results);

    // The master drops a session within a second of the unmount. The session of a mount that is
    // still in use stays, and is reported.
    let sessions_closed = |rows: &[clients::ClientMountStatus]| {
        clients::describe_connected_sessions(rows, is_selected).next().is_none()
    };
    let rows = if has_changes && succeeded && busy_mounts.is_empty() {
        wait_for_mounts(&mut operation, sessions_closed)
    } else {
        Vec::new()
    };
    outcome::finish_convergence(&mut operation, &results, "without these mounts")?;
    for line in busy_mounts {
        report::print_message(&format!("detached, but still in use: {line}"));
    }

    let open_sessions: Vec<String> =
        clients::describe_connected_sessions(&rows, is_selected).collect();
    if open_sessions.is_empty() {
        return Ok(());
    }

    Err(Error::new(
        ErrorKind::Incomplete,
        format!("unmounted, but the master still sees:\n{}", open_sessions.join("\n")),
    )
    .hint(
        "`mfsctl client list` shows the progress; if an mfsmount process hangs, kill it on its \
         node",
    ))
}

/// Fails unless each of `paths` is a MooseFS mount point of one of `hosts`, either in the inventory
/// or on the node.
fn check_mount_paths(
    operation: &Operation,
    hosts: &BTreeSet<String>,
    paths: &BTreeSet<String>,
    state: &ClusterState,
) -> Result<()> {
    for path in paths {
        let in_inventory = operation
            .cluster
            .nodes
            .iter()
            .any(|n| hosts.contains(&n.name) && n.mounts.iter().any(|m| m.path == *path));
        let is_mounted = hosts
            .iter()
            .filter_map(|n| facts_of(state, n))
            .any(|f| f.mounts.moosefs_mount_points().contains(&path.as_str()));
        if !in_inventory && !is_mounted {
            return Err(unknown_mount_error(path, hosts, state));
        }
    }
    Ok(())
}

/// Builds the error for a `--path` that is not a known mount point. It is a refusal instead of an
/// input error if a client was unreachable, because that client may have the mount.
fn unknown_mount_error(path: &str, hosts: &BTreeSet<String>, state: &ClusterState) -> Error {
    let unreachable: String = hosts
        .iter()
        .filter_map(|n| Some(format!("\n{n}: {}", state.get(n)?.as_ref().err()?)))
        .collect();
    if unreachable.is_empty() {
        return Error::input(format!(
            "--path {path}: MooseFS is not mounted there on any of these clients"
        ))
        .nothing_changed_as_hint()
        .hint("`mfsctl client list` shows all mounts");
    }
    Error::refused(format!(
        "--path {path}: not in the inventory, and not all clients could be reached{unreachable}"
    ))
    .hint("fix the connection to them first, or name other clients")
}

/// Returns one line for each process that is using a mount which `plan` detaches anyway.
fn list_mount_holders(
    plan: &ClusterPlan,
    state: &ClusterState,
    paths: &BTreeSet<String>,
) -> Vec<String> {
    let mut lines = Vec::new();
    for host in plan.hosts.iter().filter(|h| h.actions().next().is_some()) {
        let mounts = facts_of(state, &host.node).into_iter().flat_map(|facts| &facts.holders);
        let holders = mounts
            .filter(|(path, _)| paths.is_empty() || paths.contains(*path))
            .flat_map(|(_, all)| all);
        lines.extend(holders.map(|holder| format!("{}: {holder}", host.node)));
    }
    lines
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn unknown_path_is_a_refusal_if_a_client_is_unreachable() {
        let hosts = BTreeSet::from(["node7".to_owned(), "node8".to_owned()]);
        let mut state = ClusterState::new();
        assert_eq!(unknown_mount_error("/x", &hosts, &state).kind, ErrorKind::Input);
        state.insert("node8".to_owned(), Err("no route".to_owned()));
        let error = unknown_mount_error("/x", &hosts, &state);
        assert!(
            error.kind == ErrorKind::Refused
                && error.message().contains("not all clients could be reached\nnode8: no route"),
            "{error}"
        );
    }
}
