//! `mfsctl client`: lists, mounts and temporarily unmounts MooseFS on the clients. The entry point
//! is [`run_client`].

pub mod umount;

use std::collections::BTreeSet;

use crate::cli::ChangeOptions;
use crate::context::CommandContext;
use crate::engine::converge::PlaybookJob;
use crate::error::{Error, ErrorKind, Result};
use crate::fact::unmanaged::config::parse_exports_config;
use crate::health::MasterQueryResult;
use crate::health::clients::{self, ClientMountStatus};
use crate::inventory::layout::SIGNATURE;
use crate::inventory::layout::moosefs::{EXPORTS_CFG, MOUNTS_DIR};
use crate::inventory::model::{Cluster, ExportRule, NodeRole};
use crate::inventory::password::is_same_password;
use crate::inventory::secret::Secret;
use crate::playbook::plan::{ClusterPlan, HostPlan, PlanScope};
use crate::plural::format_count;
use crate::report::{self, table};
use crate::step::moosefs::departure;
use crate::step::{ClusterState, RunOptions, active_master, facts_of};
use crate::workflow::mounts::wait_for_mounts;
use crate::workflow::observe;
use crate::workflow::{change, nodes, outcome};

/// List, mount and unmount the clients' mounts
///
/// Examples:
///   mfsctl client list
///   mfsctl client umount node7
///   mfsctl client mount node7
#[derive(Debug, clap::Args)]
#[command(verbatim_doc_comment)]
pub struct ClientArgs {
    #[command(subcommand)]
    command: ClientCommand,
}

#[derive(Debug, clap::Subcommand)]
enum ClientCommand {
    /// Show every mount of the inventory, and every session of the master
    ///
    /// Changes nothing. Also lists mounts and machines that are not in the inventory.
    ///
    /// Exit status: 0 every mount of the inventory is mounted, answers, and is served
    /// by the master; 1 anything else; 2 wrong inventory.
    ///
    /// Examples:
    ///   mfsctl client list
    ///   mfsctl client list --format json | jq '.clients[] | select(.state != "well")'
    #[command(verbatim_doc_comment)]
    List,
    Mount(ClientMountArgs),
    Umount(umount::ClientUmountArgs),
}

/// Mount the inventory's mounts that are missing on clients
///
/// Writes /etc/fstab and the mount option files as `provision` does, mounts, and
/// checks that the master serves each mount. A hung mount is detached and
/// remounted. A working mount with up-to-date options is not touched. The command
/// is refused while no master answers, because the mounts would hang.
///
/// Exit status: 0 done or nothing to do, 1 failed, 2 wrong inventory or names, 3
/// refused and nothing changed, 4 some are not mounted, 5 another operator is at
/// work, 130 interrupted.
///
/// Examples:
///   mfsctl client mount
///   mfsctl client mount node6 node7 --yes
#[derive(Debug, clap::Args)]
#[command(verbatim_doc_comment)]
pub struct ClientMountArgs {
    /// Only these clients: names, globs, groups, !exceptions
    pub nodes: Vec<String>,
    #[command(flatten)]
    change: ChangeOptions,
}

/// Dispatches the subcommands of `mfsctl client`.
pub fn run_client(context: &CommandContext, args: &ClientArgs) -> Result<()> {
    match &args.command {
        ClientCommand::List => run_client_list(context),
        ClientCommand::Mount(args) => run_client_mount(context, args),
        ClientCommand::Umount(args) => umount::run_client_umount(context, args),
    }
}

/// Runs `mfsctl client list`: prints all mounts and master sessions. Fails if a mount of the
/// inventory is unhealthy.
fn run_client_list(context: &CommandContext) -> Result<()> {
    let cluster = context.load_cluster()?;
    let mut fleet = context.fleet(&cluster);
    let (report, state) =
        observe::observe_cluster(&cluster, &mut fleet, &observe::survey_node, None, &|_| {});
    let rows = clients::compare_client_mounts(&cluster, &report, &state);
    if context.is_json() {
        report::print_json(&report::clients::client_list_json(&cluster.name, &rows));
    } else {
        report::print_data(&report::clients::render_client_list(
            &rows,
            context.color,
            table::terminal_width(),
        ));
    }

    if let MasterQueryResult::Silent { reason } = &report.master {
        report::print_message(&format!(
            "the master does not answer, so its sessions are unknown: {reason}"
        ));
    }
    for node in report.with_role(NodeRole::Client).filter(|n| !n.reachable) {
        report::print_message(&format!(
            "{}: {}",
            node.name,
            node.unreachable_reason.as_deref().unwrap_or_default()
        ));
    }

    let unhealthy = rows.iter().filter(|r| r.expected && r.state.is_unhealthy()).count();
    match unhealthy {
        0 => observe::all_nodes_unreachable_error(&report).map_or(Ok(()), Err),
        n => Err(Error::failed(format!(
            "{n} of {} not healthy",
            format_count(rows.iter().filter(|r| r.expected).count(), "mount is")
        ))
        .hint("`mfsctl client mount` mounts missing mounts and remounts hung ones")),
    }
}

/// Returns the names of the clients that `selectors` match, or of all clients if it is empty. Fails
/// if a selector names a node that is not a client, or if no client matches.
fn select_clients(cluster: &Cluster, selectors: &[String]) -> Result<BTreeSet<String>> {
    let clients = cluster.names_with_role(NodeRole::Client);
    if selectors.is_empty() {
        return Ok(clients);
    }

    let chosen = nodes::select_nodes(cluster, &selectors.join(","))?;
    if let Some(other) = selectors.iter().find(|n| chosen.contains(*n) && !clients.contains(*n)) {
        let known: Vec<&str> = clients.iter().map(String::as_str).collect();
        return Err(Error::input(format!("{other} is not a client"))
            .hint(format!("the clients are {}", known.join(", "))));
    }

    let chosen: BTreeSet<String> = chosen.intersection(&clients).cloned().collect();
    if chosen.is_empty() {
        Err(Error::input(format!("{} matches no client", selectors.join(", "))))
    } else {
        Ok(chosen)
    }
}

/// Runs `mfsctl client mount`: mounts what is missing on the selected clients, and waits until the
/// master serves each mount.
///
/// Refuses if no master responds, or if a mount would get a password that the master does not
/// accept.
fn run_client_mount(context: &CommandContext, args: &ClientMountArgs) -> Result<()> {
    let cluster = context.load_cluster()?;
    let hosts = select_clients(&cluster, &args.nodes)?;
    let (mut operation, snapshot) = observe::start_operation_with_snapshot(
        context,
        &cluster,
        "client mount",
        args.change.dry_run,
    )?;
    if let MasterQueryResult::Silent { reason } = &snapshot.report.master {
        return Err(Error::refused(format!("no master answers, mounts would hang: {reason}"))
            .hint("`mfsctl status` shows what to do about the master"));
    }

    let hosts = exclude_removed_clients(&hosts, &snapshot.state)?;
    let before = clients::compare_client_mounts(&cluster, &snapshot.report, &snapshot.state);
    let job = PlaybookJob::new(
        "client-mount",
        &cluster,
        PlanScope::for_hosts(hosts.clone(), &[]),
        RunOptions::default(),
        snapshot.state,
    )?;

    let shut_out = clients_with_rejected_password(&cluster, &job.state, &job.plan);
    if !shut_out.is_empty() {
        let message = format!(
            "the master does not know the inventory's password for mounts of {}",
            shut_out.join(", ")
        );
        return Err(Error::refused(message).hint(
            "if you changed the password in the inventory, run `mfsctl provision`, which updates \
             the master first; if somebody else changed it, get the updated inventory",
        ));
    }

    if args.change.dry_run {
        return change::report_dry_run(&operation, &job.plan, false);
    }
    let has_changes = !job.plan.is_empty();
    let size = change::format_plan_size(&job.plan);
    let results = change::confirm_and_apply(&mut operation, job, false, args.change.yes, &size)?;
    let unhealthy = |rows: &[ClientMountStatus]| -> Vec<String> {
        rows.iter()
            .filter(|r| {
                r.node.as_ref().is_some_and(|n| hosts.contains(n))
                    && r.expected
                    && r.state.is_unhealthy()
            })
            .map(format_mount_problem)
            .collect()
    };

    let rows = if has_changes {
        wait_for_mounts(&mut operation, |rows| unhealthy(rows).is_empty())
    } else {
        before
    };
    outcome::finish_convergence(&mut operation, &results, "mounted as the inventory says")?;
    match unhealthy(&rows).as_slice() {
        [] => Ok(()),
        unhealthy => Err(Error::new(
            ErrorKind::Incomplete,
            format!("some mounts are still not healthy:\n{}", unhealthy.join("\n")),
        )
        .hint(
            "`mfsctl client list` shows them; the node must reach the virtual IP on the master's \
             port, and an export of `mfsexports.cfg` must allow it",
        )),
    }
}

/// Returns `hosts` without the clients that were removed or are being removed, because nothing may
/// be mounted there. Refuses if no other client remains.
fn exclude_removed_clients(
    hosts: &BTreeSet<String>,
    state: &ClusterState,
) -> Result<BTreeSet<String>> {
    let is_leaving = |name: &str| {
        facts_of(state, name)
            .is_some_and(|facts| departure::recorded_departures(facts).stage(None).is_some())
    };
    let staying: BTreeSet<String> =
        hosts.iter().filter(|name| !is_leaving(name)).cloned().collect();
    match hosts.first() {
        Some(name) if staying.is_empty() => {
            Err(Error::refused(format!("{name} was removed from the cluster, or is being removed"))
                .hint(format!("`mfsctl node add {name}` adds it again")))
        }
        _ => Ok(staying),
    }
}

/// Returns the clients for which `plan` writes a mount password that the master's exports do not
/// contain. Applying the plan would cost them a working mount.
fn clients_with_rejected_password<'a>(
    cluster: &Cluster,
    state: &ClusterState,
    plan: &'a ClusterPlan,
) -> Vec<&'a str> {
    let exports = facts_of(state, &active_master(cluster, state).name)
        .and_then(|facts| facts.files.content(EXPORTS_CFG));
    // A file that mfsctl did not write may have lines that it cannot read.
    let Some(exports) = exports.filter(|text| text.contains(SIGNATURE)) else { return Vec::new() };
    let (current, _) = parse_exports_config(exports);

    let is_among = |exports: &[ExportRule], password: &Secret| {
        exports.iter().any(|export| is_same_password(export.password.as_ref(), Some(password)))
    };
    let is_unknown =
        |password: &Secret| is_among(&cluster.exports, password) && !is_among(&current, password);
    let would_lose_mount = |host: &&HostPlan| {
        host.files_to_write()
            .any(|file| file.path.starts_with(MOUNTS_DIR) && file.secrets.iter().any(is_unknown))
    };
    plan.hosts.iter().filter(would_lose_mount).map(|host| host.node.as_str()).collect()
}

/// Formats a mount as `client: path: problem`.
fn format_mount_problem(row: &ClientMountStatus) -> String {
    format!("{}: {}: {}", row.host_label(), row.path, row.failure_reason())
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::inventory::layout::moosefs::LEAVING_FILE;
    use crate::step::testing::{StepFixture, step_planner};

    #[test]
    fn removed_clients_are_excluded_from_mounting() {
        let mut world = StepFixture::new();
        world.set_file("node6", LEAVING_FILE, "left node\n", 0o644);
        let names = |names: &[&str]| {
            names.iter().map(|name| (*name).to_owned()).collect::<BTreeSet<String>>()
        };
        assert_eq!(
            exclude_removed_clients(&names(&["node6", "node7"]), &world.state).unwrap(),
            names(&["node7"])
        );
        assert!(
            exclude_removed_clients(&names(&["node6"]), &world.state).unwrap_err().hints[0]
                .contains("`mfsctl node add node6`")
        );
    }

    /// The inventory is older than the last `rotate-secrets`, or newer than the last `provision`.
    #[test]
    fn no_mount_gets_a_password_that_the_master_does_not_know() {
        let mut world = StepFixture::new();
        let lost = |world: &StepFixture| {
            let job = PlaybookJob::new(
                "client-mount",
                &world.cluster,
                PlanScope::default(),
                RunOptions::default(),
                world.state.clone(),
            )
            .unwrap();
            clients_with_rejected_password(&world.cluster, &world.state, &job.plan).join(" ")
        };

        for node in ["node6", "node7", "node8"] {
            world.set_file(node, "/etc/fstab", "LABEL=root / ext4 defaults 0 1\n", 0o644);
        }
        assert_eq!(lost(&world), "", "there are no exports yet");

        world.plan_and_apply("node1", step_planner("exports"));
        assert_eq!(lost(&world), "");
        let other = Secret::new("another-password");
        world.cluster.exports.iter_mut().for_each(|export| export.password = Some(other.clone()));
        world
            .cluster
            .nodes
            .iter_mut()
            .flat_map(|node| &mut node.mounts)
            .for_each(|mount| mount.password = Some(other.clone()));
        assert_eq!(lost(&world), "node6 node7 node8");
    }
}
