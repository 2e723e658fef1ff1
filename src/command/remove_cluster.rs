//! `mfsctl remove-cluster`: removes what mfsctl installed on the nodes. Data is deleted only if the
//! operator types the cluster's name. The entry point is [`run_remove_cluster`].

use std::collections::BTreeSet;

use serde_json::{Value, json};

use crate::archive;
use crate::context::CommandContext;
use crate::engine::converge::PlaybookJob;
use crate::engine::history;
use crate::error::{Error, ErrorKind, Result, quote_if_needed};
use crate::health::unknown_users::find_unknown_users;
use crate::inventory::layout::high_availability::CLUSTER_REMOVAL_REASON;
use crate::inventory::model::{Cluster, Node, NodeRole};
use crate::playbook::plan::{ClusterPlan, PlanScope};
use crate::report;
use crate::step::lifecycle::removal::{self, ClusterDataLocation, ClusterRemovalOptions};
use crate::step::lifecycle::start_stop::StopOptions;
use crate::step::moosefs::unmount::UnmountRequest;
use crate::step::{ClusterState, RunOptions, facts_of, non_master_with_vip, survey_failure_reason};
use crate::workflow::observe::{ClusterSnapshot, start_operation_with_snapshot};
use crate::workflow::operation::{self, Operation};
use crate::workflow::{change, outcome};

/// Remove a cluster: undo what mfsctl set up on its nodes
///
/// First clients unmount, then chunkservers, metaloggers and masters stop. Then
/// mfsctl removes its configuration, scripts, units, package repositories, firewall
/// rules, and its lines in /etc/hosts and /etc/fstab.
///
/// The data is kept, and mfsctl prints its locations at the end: `mfsctl provision`
/// with the same inventory restores the cluster with all files. Only --delete-data
/// deletes all files in the cluster. It asks you to type the name of the cluster;
/// in scripts, give the name with the flag (--yes is not enough). The disks are not
/// overwritten.
///
/// Packages stay installed, because other programs may need them; none of their
/// daemons starts at boot. The inventory and backups on the control node are kept,
/// too.
///
/// The removal is refused before any change if a mount is in use, if clients or
/// chunkservers outside the inventory are connected (or no master is available to
/// check this), or if a machine belongs to a cluster with another name. You can
/// interrupt the command at any time and run it again.
///
/// Exit status: 0 done or nothing to do, 1 failed, 2 wrong inventory or flags, 3
/// refused and nothing changed, 4 not finished (run it again), 5 another operator
/// is at work, 130 interrupted.
///
/// Examples:
///   mfsctl remove-cluster --dry-run
///   mfsctl remove-cluster
///   mfsctl remove-cluster --delete-data
///   mfsctl remove-cluster --delete-data reference --yes
#[derive(Debug, clap::Args)]
#[command(verbatim_doc_comment)]
pub struct RemoveClusterArgs {
    /// Also delete all files in the cluster; in scripts, pass the cluster's name
    #[arg(long, value_name = "CLUSTER", num_args = 0..=1, default_missing_value = "")]
    pub delete_data: Option<String>,
    /// Print the plan and the data locations, and stop
    #[arg(long)]
    pub dry_run: bool,
    /// Do not ask before acting (never covers --delete-data)
    #[arg(short, long)]
    pub yes: bool,
    /// Detach mounts that are in use: processes keep their open files until they exit
    #[arg(long)]
    pub lazy: bool,
    /// Skip unreachable nodes (masters only with --unsafe)
    #[arg(long)]
    pub skip_unreachable: bool,
    /// Remove the cluster even if others may use it: repeat its name
    #[arg(long = "unsafe", value_name = "CLUSTER")]
    pub accept: Option<String>,
}

/// Descriptions of the machines that use the cluster but are not in the inventory, or the reason
/// why they cannot be determined.
type UnknownUsers = std::result::Result<Vec<String>, String>;

/// Runs `mfsctl remove-cluster`: after safety checks and confirmation, stops all services, removes
/// mfsctl's files from the nodes, and prints what remains.
pub fn run_remove_cluster(context: &CommandContext, args: &RemoveClusterArgs) -> Result<()> {
    let cluster = context.load_cluster()?;
    validate_cluster_name_flags(&cluster, args)?;
    let (mut operation, ClusterSnapshot { report, mut state }) =
        start_operation_with_snapshot(context, &cluster, "remove-cluster", args.dry_run)?;
    ensure_nodes_match_inventory(&cluster, &state)?;

    let hosts = select_reachable_hosts(&cluster, &state, args)?;
    operation.fleet.observe_mount_holders(&hosts, &mut state);
    let users = find_unknown_users(&cluster, &report, &state, args.lazy);
    let options = RunOptions {
        removal: Some(ClusterRemovalOptions { delete_data: args.delete_data.is_some() }),
        stop: Some(StopOptions {
            lazy: args.lazy,
            reason: CLUSTER_REMOVAL_REASON.to_owned(),
            metadata_version: report
                .master_report()
                .map_or(0, |master_report| master_report.info.metadata_version),
            is_restart: false,
        }),
        unmount: UnmountRequest { lazy: args.lazy, ..UnmountRequest::default() },
        operator: operation::operator_identity(),
        ..RunOptions::default()
    };

    let job = PlaybookJob::new(
        "remove-cluster",
        &cluster,
        PlanScope::for_hosts(hosts, &[]),
        options,
        state,
    )?;
    let plan = &job.plan;
    let data = removal::find_data_locations(&cluster, &job.state);

    if args.dry_run {
        print_removal_dry_run(&operation, args, plan, &users, &data);
    }
    if !plan.is_empty() && args.accept.is_none() {
        ensure_no_unknown_users(&operation, &users)?;
    }

    change::ensure_no_refused_or_unknown_hosts(&operation, &[plan])?;
    if args.dry_run {
        if plan.is_empty() {
            context.record_nothing_to_do();
        }
        return Ok(());
    }
    if !plan.is_empty() {
        report::print_message(&operation.render_plan(plan, false));
        report::print_message(&format_data_locations(&data, args.delete_data.is_some()));
        confirm_cluster_removal(&mut operation, args, plan)?;
        operation.journal_start()?;
    }

    let results = operation.converge(job)?;
    outcome::finish_convergence(&mut operation, &results, "already cleaned up")?;
    print_leftovers(&mut operation, args)
}

/// Returns an input error if `--unsafe` or `--delete-data` names a cluster other than the
/// inventory's, so that a wrong `--inventory` cannot remove the wrong cluster.
fn validate_cluster_name_flags(cluster: &Cluster, args: &RemoveClusterArgs) -> Result<()> {
    for (flag, given) in [("--unsafe", &args.accept), ("--delete-data", &args.delete_data)] {
        // `--delete-data` without a value prompts for the name later.
        let prompts_for_name = |name: &String| flag == "--delete-data" && name.is_empty();
        if let Some(other) =
            given.as_ref().filter(|name| !prompts_for_name(name) && **name != cluster.name)
        {
            return Err(Error::input(format!(
                "{flag} {}: the cluster of this inventory is {}",
                quote_if_needed(other),
                cluster.name
            ))
            .nothing_changed_as_hint()
            .hint("check which inventory you use (--inventory)"));
        }
    }
    Ok(())
}

/// Refuses if a node belongs to another cluster, or if a node that is not a master in the inventory
/// has the virtual IP.
///
/// In the first case, the inventory is a copy that still has the original's addresses, or an old
/// one whose machines were reused. In the second, the real masters would keep serving.
fn ensure_nodes_match_inventory(cluster: &Cluster, state: &ClusterState) -> Result<()> {
    if let Some(Node { name, .. }) = non_master_with_vip(cluster, state) {
        let message = format!(
            "{name} has the virtual IP {}, but is not a master in the inventory",
            cluster.vip.address
        );
        return Err(Error::refused(message).hint(
            "list the cluster's original masters as masters in the inventory, then run this again",
        ));
    }

    let others = removal::nodes_of_other_clusters(cluster, state);
    if others.is_empty() {
        return Ok(());
    }

    let lines: Vec<String> =
        others.iter().map(|(node, name)| format!("{node} belongs to the cluster {name}")).collect();
    Err(Error::refused(format!(
        "the cluster of this inventory is {}\n{}",
        cluster.name,
        lines.join("\n")
    ))
    .hint("check which inventory you use (--inventory), and the addresses in it")
    .hint(
        "if you only renamed the cluster: restore the previous `name` in the inventory until the \
         cluster is removed",
    ))
}

/// Returns the nodes to change: all of them, or the reachable ones with `--skip-unreachable`.
///
/// Refuses if an unreachable node may not be skipped. Skipping a master also needs `--unsafe`,
/// because it may still be serving.
fn select_reachable_hosts(
    cluster: &Cluster,
    state: &ClusterState,
    args: &RemoveClusterArgs,
) -> Result<BTreeSet<String>> {
    let mut hosts = BTreeSet::new();
    let mut unreachable = Vec::new();
    for node in &cluster.nodes {
        if facts_of(state, &node.name).is_some() {
            hosts.insert(node.name.clone());
        } else if !args.skip_unreachable
            || (node.has_role(NodeRole::Master) && args.accept.is_none())
        {
            unreachable.push(format!(
                "{}: {}",
                node.name,
                survey_failure_reason(state, &node.name)
            ));
        }
    }

    if unreachable.is_empty() {
        return Ok(hosts);
    }
    let message = format!("not all nodes can be reached\n{}", unreachable.join("\n"));
    Err(Error::refused(message)
        .hint("bring them back online, or skip them with --skip-unreachable")
        .hint(format!(
            "an unreachable master may still be active: if it is permanently offline, add --unsafe \
             {}",
            cluster.name
        )))
}

/// Refuses if machines outside the inventory use the cluster, or if that cannot be determined
/// because no master responds.
fn ensure_no_unknown_users(operation: &Operation, users: &UnknownUsers) -> Result<()> {
    let name = &operation.cluster.name;
    match users {
        Ok(users) if users.is_empty() => Ok(()),
        Ok(users) => {
            let message = format!(
                "machines that are not in the inventory use the cluster\n{}",
                users.join("\n")
            );
            Err(Error::refused(message)
                .hint("unmount the file system on these machines, or add them to the inventory")
                .hint(format!("to remove the cluster anyway: --unsafe {name}")))
        }
        Err(reason) => {
            let message = format!(
                "no master answers, so mfsctl cannot check who else uses the cluster: {reason}"
            );
            Err(Error::refused(operation.masker.mask(&message))
                .hint("start the cluster first (`mfsctl start`)")
                .hint(format!(
                    "if you are sure that nobody else uses the cluster: --unsafe {name}"
                )))
        }
    }
}

/// Asks the operator to confirm the removal. With `--delete-data`, the cluster's name must be typed
/// or given as the flag's value.
fn confirm_cluster_removal(
    operation: &mut Operation,
    args: &RemoveClusterArgs,
    plan: &ClusterPlan,
) -> Result<()> {
    let name = operation.cluster.name.clone();
    let size = change::format_plan_size(plan);
    let Some(given) = &args.delete_data else {
        return operation
            .confirm(args.yes, &format!("remove cluster {name}, and keep its data: {size}"));
    };
    operation.confirm_by_typing(
        &name,
        Some(given),
        "--delete-data",
        &format!("remove cluster {name} and DELETE ALL FILES in it: {size}"),
    )
}

/// Prints the plan and the locations of the cluster's data for `--dry-run`.
fn print_removal_dry_run(
    operation: &Operation,
    args: &RemoveClusterArgs,
    plan: &ClusterPlan,
    users: &UnknownUsers,
    data: &[ClusterDataLocation],
) {
    let deletes = args.delete_data.is_some();
    let document = |plan: Value| {
        json!({
            "plan": plan,
            "data": data,
            "data_deleted": deletes,
            "other_users": users.as_ref().ok(),
        })
    };
    change::print_preview(operation, &[], plan, false, document);
    if !operation.context.is_json() {
        report::print_data(&format_data_locations(data, deletes));
    }
}

/// Formats the locations of the cluster's data, one per line, under a heading that states whether
/// they are deleted or kept.
fn format_data_locations(data: &[ClusterDataLocation], deletes_data: bool) -> String {
    let head = match (data.is_empty(), deletes_data) {
        (true, _) => return "no cluster data was found".to_owned(),
        (false, true) => "data to be DELETED:",
        (false, false) => "data that is kept:",
    };
    let lines = data.iter().map(|d| format!("  {}: {} on {}", d.node, d.kind, d.location));
    std::iter::once(head.to_owned()).chain(lines).collect::<Vec<_>>().join("\n")
}

/// Observes the nodes again, and prints what remains after the removal and how to reuse or delete
/// it. Fails if `--delete-data` left data behind.
fn print_leftovers(operation: &mut Operation, args: &RemoveClusterArgs) -> Result<()> {
    let cluster = operation.cluster;
    let state = operation.observe_hosts(&cluster.all_names());
    let data = removal::find_data_locations(cluster, &state);
    let unreachable: Vec<&str> =
        state.iter().filter(|(_, facts)| facts.is_err()).map(|(node, _)| node.as_str()).collect();
    if !unreachable.is_empty() {
        let names = unreachable.join(", ");
        report::print_message(&format!(
            "unreachable and left unchanged: {names}; run this again when they are online, before \
             you reuse them"
        ));
    }

    if args.delete_data.is_some() && !data.is_empty() {
        return Err(Error::new(
            ErrorKind::Incomplete,
            format!("not all data was deleted\n{}", format_data_locations(&data, false)),
        )
        .hint(
            "if a disk is not mounted, mount it at its path in the inventory; then run the same \
             command again",
        ));
    }

    report::print_message(&format_data_locations(&data, false));
    if !data.is_empty() {
        report::print_message(
            "`mfsctl provision` with this inventory restores the cluster; `mfsctl remove-cluster \
             --delete-data` deletes the data",
        );
    }

    let backup = history::state_dir()
        .ok()
        .and_then(|state| archive::read_last_backup(&state, &cluster.name));
    if let Some(last) = backup {
        report::print_message(&format!(
            "metadata backups on the control node are kept; the latest is {}",
            last.path.display()
        ));
    }

    report::print_message(
        "packages stay installed: remove those that you do not need (moosefs-*, drbd-utils, \
         keepalived)",
    );
    Ok(())
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::step::testing::StepFixture;

    #[test]
    fn removal_is_refused_if_a_non_master_has_the_virtual_ip() {
        let mut world = StepFixture::new();
        assert!(ensure_nodes_match_inventory(&world.cluster, &world.state).is_ok());
        world.facts_mut("node3").moosefs.has_vip = true;
        let refused = ensure_nodes_match_inventory(&world.cluster, &world.state).unwrap_err();
        assert!(
            refused.message().contains("node3 has the virtual IP 172.16.0.47"),
            "{}",
            refused.message()
        );
    }
}
