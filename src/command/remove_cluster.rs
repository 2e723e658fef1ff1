//! `mfsctl remove-cluster`: what mfsctl made on the nodes goes; the data only when the cluster's name was typed.

use std::collections::BTreeSet;

use serde_json::{Value, json};

use crate::archive;
use crate::context::Context;
use crate::engine::converge::Job;
use crate::engine::history;
use crate::error::{Error, Kind, Result, word};
use crate::health::unknown_users::unknown_users;
use crate::inventory::layout::takeover::BEING_REMOVED;
use crate::inventory::model::{Cluster, Node, Role};
use crate::playbook::plan::{Plan, Scope};
use crate::report;
use crate::step::lifecycle::removal::{self, Data, Removal};
use crate::step::lifecycle::start_stop::Stopping;
use crate::step::moosefs::unmount::UnmountRequest;
use crate::step::{ClusterState, RunOptions, facts_of, vip_elsewhere, why_unknown};
use crate::workflow::observe::{ClusterSnapshot, begin};
use crate::workflow::operation::{self, Operation};
use crate::workflow::{change, outcome};

/// Remove a cluster: take away what mfsctl made on its nodes
///
/// First clients unmount, then chunkservers, metaloggers and masters stop. Then
/// mfsctl removes its configuration, scripts, units, package repositories, firewall
/// openings, and its lines in /etc/hosts and /etc/fstab.
///
/// The data stay, and the end shows where: `mfsctl provision` with the same
/// inventory brings the cluster back with all files. Only --delete-data deletes all
/// files in the cluster. It asks you to type the name of the cluster; in scripts,
/// give the name with the flag (--yes is not enough). The disks are not overwritten.
///
/// Packages stay installed, because other programs may need them; none of their
/// daemons starts at boot. The inventory and backups on this computer stay, too.
///
/// It is refused, before anything changes, if a mount is in use, if clients or
/// chunkservers are connected that are not in the inventory, if no master answers
/// that could tell, and if a machine belongs to a cluster of another name. It can
/// be stopped at any time and run again.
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
pub struct Args {
    /// Delete all files in the cluster, too; in scripts repeat its name
    #[arg(long, value_name = "CLUSTER", num_args = 0..=1, default_missing_value = "")]
    pub delete_data: Option<String>,
    /// Print the plan and the places of the data, and stop
    #[arg(long)]
    pub dry_run: bool,
    /// Do not ask before acting (never covers --delete-data)
    #[arg(short, long)]
    pub yes: bool,
    /// Detach mounts that are in use: their programs keep open files until they end
    #[arg(long)]
    pub lazy: bool,
    /// Leave out nodes that cannot be reached (masters only with --unsafe)
    #[arg(long)]
    pub skip_unreachable: bool,
    /// Remove it although others may use it: repeat the name of the cluster
    #[arg(long = "unsafe", value_name = "CLUSTER")]
    pub accept: Option<String>,
}

/// Who uses the cluster that the inventory does not know, or why that cannot be seen.
type Users = std::result::Result<Vec<String>, String>;

pub fn run(context: &Context, args: &Args) -> Result<()> {
    let cluster = context.cluster()?;
    check_names(&cluster, args)?;
    let (mut operation, ClusterSnapshot { report, mut state }) = begin(context, &cluster, "remove-cluster", args.dry_run)?;
    refuse_others(&cluster, &state)?;
    let hosts = reached(&cluster, &state, args)?;
    operation.fleet.see_holders(&hosts, &mut state);
    let users = unknown_users(&cluster, &report, &state, args.lazy);
    let options = RunOptions {
        removal: Some(Removal { delete_data: args.delete_data.is_some() }),
        stopping: Some(Stopping {
            lazy: args.lazy,
            why: BEING_REMOVED.to_owned(),
            version: report.master_report().map_or(0, |told| told.info.metadata_version),
            restarts: false,
        }),
        unmount: UnmountRequest { lazy: args.lazy, ..UnmountRequest::default() },
        operator: operation::operator(),
        ..RunOptions::default()
    };
    let job = Job::new("remove-cluster", &cluster, Scope::of(hosts, &[]), options, state)?;
    let (plan, data) = (&job.plan, removal::data(&cluster, &job.state));
    if args.dry_run {
        show(&operation, args, plan, &users, &data);
    }
    if !plan.is_empty() && args.accept.is_none() {
        refuse_users(&operation, &users)?;
    }
    change::refuse_refused(&operation, &[plan])?;
    if args.dry_run {
        return Ok(());
    }
    if !plan.is_empty() {
        report::say(&operation.text(plan, false));
        report::say(&places(&data, args.delete_data.is_some()));
        ask(&mut operation, args, plan)?;
        operation.begin()?;
    }
    let results = operation.converge(job)?;
    outcome::finish_convergence(&mut operation, &results, "without it")?;
    print_leftovers(&mut operation, args)
}

/// A cluster named by a flag must be the inventory's: another one is not to be removed by a wrong `--inventory`.
fn check_names(cluster: &Cluster, args: &Args) -> Result<()> {
    for (flag, given) in [("--unsafe", &args.accept), ("--delete-data", &args.delete_data)] {
        // `--delete-data` without a name asks for it.
        let asks = |name: &String| flag == "--delete-data" && name.is_empty();
        if let Some(other) = given.as_ref().filter(|name| !asks(name) && **name != cluster.name) {
            return Err(Error::input(format!("{flag} {}: the cluster of this inventory is {}", word(other), cluster.name))
                .nothing_changed_as_hint()
                .hint("check which inventory you use (--inventory)"));
        }
    }
    Ok(())
}

/// Refuses machines that serve another cluster: the inventory is a copy with their addresses, or an old one of machines used again. So it
/// refuses an inventory with other masters than those that serve: they would go on.
fn refuse_others(cluster: &Cluster, state: &ClusterState) -> Result<()> {
    if let Some(Node { name, .. }) = vip_elsewhere(cluster, state) {
        let message = format!("{name} has the virtual address {}, but is no master in the inventory", cluster.vip.address);
        return Err(Error::refused(message)
            .hint("make those machines masters again in the inventory that were masters when the cluster was built, then run this again"));
    }
    let others = removal::of_others(cluster, state);
    if others.is_empty() {
        return Ok(());
    }
    let lines: Vec<String> = others.iter().map(|(node, name)| format!("{node} belongs to the cluster {name}")).collect();
    Err(Error::refused(format!("the cluster of this inventory is {}\n{}", cluster.name, lines.join("\n")))
        .hint("check which inventory you use (--inventory), and the addresses in it")
        .hint("if only the name was changed in it: write the earlier `name` there until the cluster is removed"))
}

/// The nodes that are to be changed: all, or those that can be reached. A master that cannot be reached may still serve.
fn reached(cluster: &Cluster, state: &ClusterState, args: &Args) -> Result<BTreeSet<String>> {
    let (mut hosts, mut against) = (BTreeSet::new(), Vec::new());
    for node in &cluster.nodes {
        if facts_of(state, &node.name).is_some() {
            hosts.insert(node.name.clone());
        } else if !args.skip_unreachable || (node.is(Role::Master) && args.accept.is_none()) {
            against.push(format!("{}: {}", node.name, why_unknown(state, &node.name)));
        }
    }
    if against.is_empty() {
        return Ok(hosts);
    }
    let message = format!("not all nodes can be reached\n{}", against.join("\n"));
    Err(Error::refused(message)
        .hint("bring them back, or leave them as they are with --skip-unreachable")
        .hint(format!("a master that cannot be reached may still serve: if it is off for good, add --unsafe {}", cluster.name)))
}

/// Refuses to take the cluster from those who use it and are not in the inventory.
fn refuse_users(operation: &Operation, users: &Users) -> Result<()> {
    let name = &operation.cluster.name;
    match users {
        Ok(users) if users.is_empty() => Ok(()),
        Ok(users) => {
            let message = format!("others use the cluster who are not in the inventory\n{}", users.join("\n"));
            Err(Error::refused(message)
                .hint("unmount it there, or add these machines to the inventory")
                .hint(format!("to remove the cluster although they use it: --unsafe {name}")))
        }
        Err(reason) => {
            let message = format!("no master answers, so nobody knows who else uses the cluster: {reason}");
            Err(Error::refused(operation.masker.mask(&message))
                .hint("start it first (`mfsctl start`)")
                .hint(format!("if you are sure that nobody else uses it: --unsafe {name}")))
        }
    }
}

fn ask(operation: &mut Operation, args: &Args, plan: &Plan) -> Result<()> {
    let (name, size) = (operation.cluster.name.clone(), change::size(plan));
    let Some(given) = &args.delete_data else {
        return operation.confirm(args.yes, &format!("remove cluster {name}, and keep its data: {size}"));
    };
    operation.confirm_typed(&name, Some(given), "--delete-data", &format!("remove cluster {name} and DELETE ALL FILES in it: {size}"))
}

fn show(operation: &Operation, args: &Args, plan: &Plan, users: &Users, data: &[Data]) {
    let deletes = args.delete_data.is_some();
    let document = |plan: Value| json!({ "plan": plan, "data": data, "data_deleted": deletes, "other_users": users.as_ref().ok() });
    change::preview(operation, &[], plan, false, document);
    if !operation.context.json() {
        report::data(&places(data, deletes));
    }
}

/// Where data lie, a line each.
fn places(data: &[Data], deletes: bool) -> String {
    let head = match (data.is_empty(), deletes) {
        (true, _) => return "no data of the cluster were found".to_owned(),
        (false, true) => "data that are DELETED:",
        (false, false) => "data that stay:",
    };
    let lines = data.iter().map(|d| format!("  {}: {} on {}", d.node, d.what, d.place));
    std::iter::once(head.to_owned()).chain(lines).collect::<Vec<_>>().join("\n")
}

/// Looks at the nodes again: what is left there, and how it is used or removed.
fn print_leftovers(operation: &mut Operation, args: &Args) -> Result<()> {
    let cluster = operation.cluster;
    let state = operation.observe(&cluster.all_names());
    let data = removal::data(cluster, &state);
    let unseen: Vec<&str> = state.iter().filter(|(_, facts)| facts.is_err()).map(|(node, _)| node.as_str()).collect();
    if !unseen.is_empty() {
        let names = unseen.join(", ");
        report::say(&format!(
            "not reached, and left as they are: {names}; run this again when they are back, before you use them elsewhere"
        ));
    }
    if args.delete_data.is_some() && !data.is_empty() {
        return Err(Error::new(Kind::Incomplete, format!("not all data are deleted\n{}", places(&data, false)))
            .hint("if a disk is not mounted, mount it where the inventory says; then run the same command again"));
    }
    report::say(&places(&data, false));
    if !data.is_empty() {
        report::say("`mfsctl provision` with this inventory brings the cluster back; `mfsctl remove-cluster --delete-data` deletes them");
    }
    let backup = history::state_dir().ok().and_then(|state| archive::last_backup(&state, &cluster.name));
    if let Some(last) = backup {
        report::say(&format!("backups of the metadata on this computer stay; the last one is {}", last.path.display()));
    }
    report::say("packages stay installed: remove those that you do not need (moosefs-*, drbd-utils, keepalived)");
    Ok(())
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::step::testing::World;

    #[test]
    fn a_cluster_is_not_removed_with_other_masters_in_the_inventory() {
        let mut world = World::new();
        assert!(refuse_others(&world.cluster, &world.state).is_ok());
        world.facts("node3").moosefs.has_vip = true;
        let refused = refuse_others(&world.cluster, &world.state).unwrap_err();
        assert!(refused.message().contains("node3 has the virtual address 172.16.0.47"), "{}", refused.message());
    }
}
