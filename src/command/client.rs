//! `mfsctl client`: mounts of MooseFS on the clients: seen, made, and taken away for now.

pub mod umount;

use std::collections::BTreeSet;

use crate::cli::Change;
use crate::context::Context;
use crate::engine::converge::Job;
use crate::error::{Error, Kind, Result};
use crate::health::MasterAnswer;
use crate::health::clients::{self, Row};
use crate::inventory::layout::SIGNATURE;
use crate::inventory::layout::moosefs::{EXPORTS_CFG, MOUNTS_DIR};
use crate::inventory::model::{Cluster, Role};
use crate::inventory::secret::Secret;
use crate::playbook::plan::{HostPlan, Plan, Scope};
use crate::report::{self, table};
use crate::step::moosefs::leaving;
use crate::step::{ClusterState, RunOptions, active_master, facts_of};
use crate::workflow::mounts::until;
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
pub struct Args {
    #[command(subcommand)]
    command: Sub,
}

#[derive(Debug, clap::Subcommand)]
enum Sub {
    /// Show every mount of the inventory, and every session of the master
    ///
    /// Changes nothing. It also lists mounts that the inventory does not have, and
    /// machines that it does not know.
    ///
    /// Exit status: 0 every mount of the inventory is mounted, answers, and is served
    /// by the master; 1 anything else; 2 wrong inventory.
    ///
    /// Examples:
    ///   mfsctl client list
    ///   mfsctl client list --format json | jq '.clients[] | select(.state != "well")'
    #[command(verbatim_doc_comment)]
    List,
    Mount(MountArgs),
    Umount(umount::UmountArgs),
}

/// Mount what is missing on clients, as the inventory says
///
/// Writes /etc/fstab and the files with mount options like `provision`, mounts, and
/// checks that the master serves each mount. A mount that hangs is detached and
/// mounted again. One that works and has its present options is not touched.
/// Refused while no master answers, because mounts would only hang.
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
pub struct MountArgs {
    /// Only these clients: names, globs, groups, !exceptions
    pub nodes: Vec<String>,
    #[command(flatten)]
    change: Change,
}

pub fn run(context: &Context, args: &Args) -> Result<()> {
    match &args.command {
        Sub::List => list(context),
        Sub::Mount(args) => mount(context, args),
        Sub::Umount(args) => umount::umount(context, args),
    }
}

fn list(context: &Context) -> Result<()> {
    let cluster = context.cluster()?;
    let mut fleet = context.fleet(&cluster);
    let (report, state) = observe::observe_cluster(&cluster, &mut fleet, &observe::survey, None, &|_| {});
    let rows = clients::rows(&cluster, &report, &state);
    if context.json() {
        report::json(&report::clients::document(&cluster.name, &rows));
    } else {
        report::data(&report::clients::render(&rows, context.color, table::terminal_width()));
    }
    if let MasterAnswer::Silent { reason } = &report.master {
        report::say(&format!("the master does not answer, so no session is known: {reason}"));
    }
    for node in report.with_role(Role::Client).filter(|n| !n.reachable) {
        report::say(&format!("{}: {}", node.name, node.unreachable_reason.as_deref().unwrap_or_default()));
    }
    let unhealthy = rows.iter().filter(|r| r.wanted && r.state.is_unhealthy()).count();
    match unhealthy {
        0 => Ok(()),
        n => Err(Error::failed(format!("{n} of {} mounts are not as they should be", rows.iter().filter(|r| r.wanted).count()))
            .hint("`mfsctl client mount` mounts what is missing and remounts what hangs")),
    }
}

/// The clients named, all when none is.
fn named(cluster: &Cluster, nodes: &[String]) -> Result<BTreeSet<String>> {
    let clients = cluster.names(Role::Client);
    if nodes.is_empty() {
        return Ok(clients);
    }
    let chosen = nodes::named(cluster, &nodes.join(","))?;
    if let Some(other) = nodes.iter().find(|n| chosen.contains(*n) && !clients.contains(*n)) {
        let known: Vec<&str> = clients.iter().map(String::as_str).collect();
        return Err(Error::input(format!("{other} is not a client")).hint(format!("the clients are {}", known.join(", "))));
    }
    let chosen: BTreeSet<String> = chosen.intersection(&clients).cloned().collect();
    if chosen.is_empty() { Err(Error::input(format!("{} matches no client", nodes.join(", ")))) } else { Ok(chosen) }
}

fn mount(context: &Context, args: &MountArgs) -> Result<()> {
    let cluster = context.cluster()?;
    let hosts = named(&cluster, &args.nodes)?;
    let (mut operation, seen) = observe::begin(context, &cluster, "client mount", args.change.dry_run)?;
    if let MasterAnswer::Silent { reason } = &seen.report.master {
        return Err(Error::refused(format!("no master answers, mounts would hang: {reason}"))
            .hint("`mfsctl status` shows what to do about the master"));
    }
    let hosts = staying(&hosts, &seen.state)?;
    let before = clients::rows(&cluster, &seen.report, &seen.state);
    let job = Job::new("client-mount", &cluster, Scope::of(hosts.clone(), &[]), RunOptions::default(), seen.state)?;
    let shut_out = shut_out(&cluster, &job.state, &job.plan);
    if !shut_out.is_empty() {
        let message = format!("the master does not know the password that the inventory has for mounts of {}", shut_out.join(", "));
        return Err(Error::refused(message).hint(
            "if it was changed in the inventory, run `mfsctl provision`, which tells the master first; if somebody else changed it, get the \
             inventory with the new one",
        ));
    }
    if args.change.dry_run {
        return change::dry_run(&operation, &job.plan, false);
    }
    let (acted, size) = (!job.plan.is_empty(), change::size(&job.plan));
    let results = change::confirm_and_apply(&mut operation, job, false, args.change.yes, &size)?;
    let unhealthy = |rows: &[Row]| -> Vec<String> {
        rows.iter()
            .filter(|r| r.node.as_ref().is_some_and(|n| hosts.contains(n)) && r.wanted && r.state.is_unhealthy())
            .map(words)
            .collect()
    };
    let rows = if acted { until(&mut operation, |rows| unhealthy(rows).is_empty()) } else { before };
    outcome::finish_convergence(&mut operation, &results, "mounted as the inventory says")?;
    match unhealthy(&rows).as_slice() {
        [] => Ok(()),
        unhealthy => Err(Error::new(Kind::Incomplete, format!("some mounts are still not right:\n{}", unhealthy.join("\n"))).hint(
            "`mfsctl client list` shows them; the node must reach the virtual address on the master's port, and an export of \
                 `mfsexports.cfg` must allow it",
        )),
    }
}

/// Without clients that were removed, or are being removed: nothing is mounted there. Refused where no other one is meant.
fn staying(hosts: &BTreeSet<String>, state: &ClusterState) -> Result<BTreeSet<String>> {
    let leaves = |name: &str| facts_of(state, name).is_some_and(|facts| leaving::noted(facts).stage(None).is_some());
    let staying: BTreeSet<String> = hosts.iter().filter(|name| !leaves(name)).cloned().collect();
    match hosts.first() {
        Some(name) if staying.is_empty() => Err(Error::refused(format!("{name} was removed from the cluster, or is being removed"))
            .hint(format!("`mfsctl node add {name}` takes it back"))),
        _ => Ok(staying),
    }
}

/// Clients that would get another password than the master takes from them: a mount that works would be lost for it.
fn shut_out<'a>(cluster: &Cluster, state: &ClusterState, plan: &'a Plan) -> Vec<&'a str> {
    let exports = facts_of(state, &active_master(cluster, state).name).and_then(|facts| facts.files.content(EXPORTS_CFG));
    // Others may write digests of passwords.
    let Some(exports) = exports.filter(|text| text.contains(SIGNATURE)) else { return Vec::new() };
    let is_needed = |password: &Secret| cluster.exports.iter().any(|export| export.password.as_ref() == Some(password));
    let is_unknown = |password: &Secret| is_needed(password) && !exports.contains(&format!("password={}", password.expose()));
    let loses = |host: &&HostPlan| host.writes().any(|file| file.path.starts_with(MOUNTS_DIR) && file.secrets.iter().any(is_unknown));
    plan.hosts.iter().filter(loses).map(|host| host.node.as_str()).collect()
}

fn words(row: &Row) -> String {
    format!("{}: {}: {}", row.who(), row.path, row.why())
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::inventory::layout::moosefs::LEAVING_FILE;
    use crate::step::testing::{World, step};

    #[test]
    fn a_removed_client_is_not_said_to_be_mounted() {
        let mut world = World::new();
        world.file("node6", LEAVING_FILE, "left node\n", 0o644);
        let names = |names: &[&str]| names.iter().map(|name| (*name).to_owned()).collect::<BTreeSet<String>>();
        assert_eq!(staying(&names(&["node6", "node7"]), &world.state).unwrap(), names(&["node7"]));
        assert!(staying(&names(&["node6"]), &world.state).unwrap_err().hints[0].contains("`mfsctl node add node6`"));
    }

    /// The inventory is older than the last `rotate-secrets`, or newer than the last `provision`.
    #[test]
    fn no_mount_gets_a_password_that_the_master_does_not_know() {
        let mut world = World::new();
        let lost = |world: &World| {
            let job = Job::new("client-mount", &world.cluster, Scope::default(), RunOptions::default(), world.state.clone()).unwrap();
            shut_out(&world.cluster, &world.state, &job.plan).join(" ")
        };
        for node in ["node6", "node7", "node8"] {
            world.file(node, "/etc/fstab", "LABEL=root / ext4 defaults 0 1\n", 0o644);
        }
        assert_eq!(lost(&world), "", "there are no exports yet");
        world.act("node1", step("exports"));
        assert_eq!(lost(&world), "");
        let other = Secret::new("another-password");
        world.cluster.exports.iter_mut().for_each(|export| export.password = Some(other.clone()));
        world.cluster.nodes.iter_mut().flat_map(|node| &mut node.mounts).for_each(|mount| mount.password = Some(other.clone()));
        assert_eq!(lost(&world), "node6 node7 node8");
    }
}
