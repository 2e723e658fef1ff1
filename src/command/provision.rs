//! `mfsctl provision`: bare servers become the cluster of the inventory.

use std::collections::BTreeSet;

use crate::context::Context;
use crate::engine::converge::Job;
use crate::error::{Error, Result};
use crate::health::gate::CheckName;
use crate::health::gate::classes::GATE;
use crate::inventory::layout::takeover::{KEEPALIVED_CONF, drbd_resource};
use crate::inventory::model::{ChunkDisk, Cluster, Node, Role};
use crate::playbook::plan::{Plan, Scope};
use crate::step::moosefs::exports;
use crate::step::storage::drbd;
use crate::step::takeover::ha;
use crate::step::{ClusterState, RunOptions, facts_of};
use crate::workflow::change::{self, other_secrets};
use crate::workflow::copies::refuse_fewer;
use crate::workflow::mounts::refuse_renamed;
use crate::workflow::newest;
use crate::workflow::nodes;
use crate::workflow::operation::{Operation, operator};
use crate::workflow::outcome::finish_convergence;
use crate::workflow::vip_probe::refuse_conflict_of_unassigned_vip;

/// Turn bare servers into the cluster that the inventory describes
///
/// It checks every node, prints what it would do, asks, does it, and checks again
/// until nothing is left to do. It can be stopped at any time and run again: what
/// is done stays done, and on a finished cluster it prints "nothing to do".
///
/// It refuses a disk with data that mfsctl did not create. To ERASE such a disk,
/// name it with --overwrite. It refuses labels by which files would have fewer
/// copies, unless you add --accept storage-classes. It refuses to copy a master's
/// metadata to a new machine or disk if the lost one had newer ones; if nothing
/// shows that, it asks. It also refuses when a newer mfsctl provisioned the
/// cluster: use that one.
///
/// Before the masters get a virtual IP, it probes that address with ARP and refuses
/// it if another host answers, unless you add --accept virtual-ip.
///
/// Exit status: 0 done or nothing to do, 1 failed, 2 wrong inventory or flags, 3
/// refused and nothing changed, 4 some hosts are not done, 5 another operator is at
/// work, 130 interrupted.
///
/// Examples:
///   mfsctl provision --dry-run --diff
///   mfsctl provision --yes
///   mfsctl provision --limit node4,node5 --only chunkservers
///   mfsctl provision --overwrite node1:/dev/sdb
#[derive(Debug, clap::Args)]
#[command(verbatim_doc_comment)]
pub struct Args {
    /// Print the plan and stop
    #[arg(long)]
    pub dry_run: bool,
    /// Show how files change (secrets masked)
    #[arg(long)]
    pub diff: bool,
    /// Only these hosts: names, globs, roles (chunkservers), !exceptions
    #[arg(long, value_name = "HOSTS")]
    pub limit: Option<String>,
    /// Only these stages: `mfsctl playbook show provision` lists them
    #[arg(long, value_name = "STAGES", value_delimiter = ',')]
    pub only: Vec<String>,
    /// All stages but these
    #[arg(long, value_name = "STAGES", value_delimiter = ',')]
    pub skip: Vec<String>,
    /// Do not ask before acting: a disk that --overwrite names is ERASED at once
    #[arg(short, long)]
    pub yes: bool,
    /// ERASE this disk, although it has data; or reuse this data directory without its file system (may be repeated)
    #[arg(long, value_name = "NODE:DISK")]
    pub overwrite: Vec<String>,
    /// Bring back the OLDER files of this mfsctl, although a newer one provisioned the cluster
    #[arg(long)]
    pub accept_older: bool,
    /// A pre-check that may fail: storage-classes, where files get fewer copies by other labels; virtual-ip, on a network with
    /// proxy ARP (may be repeated)
    #[arg(long, value_name = "CHECK")]
    pub accept: Vec<String>,
    /// The metadata of this master count, although the lost ones of the other may have been newer
    #[arg(long, value_name = "NODE")]
    pub accept_loss: Option<String>,
}

pub fn run(context: &Context, args: &Args) -> Result<()> {
    let cluster = context.cluster()?;
    let hosts = args.limit.as_deref().map(|limit| nodes::limited(&cluster, limit)).transpose()?;
    let scope = Scope { hosts, only: args.only.clone(), skip: args.skip.clone() };
    let accepted = change::acceptable(&args.accept, &[GATE, CheckName::VirtualIp])?;
    let options = RunOptions { overwrite: args.overwrite.iter().cloned().collect(), ..RunOptions::default() };
    check_overwrites(&cluster, &options)?;
    let observed = scope.observed(&cluster);
    // Names a stage that there is not, before anybody is asked.
    let mut job = Job::new("provision", &cluster, scope, options, ClusterState::new())?;
    let mut operation = Operation::new(context, &cluster)?;
    job.see(operation.observe_first("provision", args.dry_run, &observed)?)?;
    let unseen = unseen_chunks(&cluster, &job.state, &job.plan);
    if !unseen.is_empty() {
        job.see(operation.observe(&unseen))?;
    }
    let (state, plan) = (&job.state, &job.plan);
    refuse_half_a_pair(&cluster, state, plan)?;
    refuse_renamed(&mut operation, state, plan)?;
    let others = [change::others_inventory(&cluster, state, &operator()), change::other_name(&cluster, state)];
    let notes = [exports::old_passwords(&cluster, state), other_secrets(&cluster, plan)];
    let notes = notes.into_iter().chain(others.into_iter().filter(|_| !plan.is_empty()));
    notes.flatten().for_each(|note| operation.monitor.note(&note));
    let older = if args.accept_older { Ok(()) } else { change::refuse_older(&operation, state, &[plan]) };
    let fewer = refuse_fewer(&mut operation, state, &[plan], &accepted);
    let unsure = newest::check(&mut operation, state, plan);
    if args.dry_run {
        let told = unsure.map(|unsure| unsure.iter().for_each(|unsure| operation.monitor.note(&unsure.what)));
        let shown = change::dry_run(&operation, plan, args.diff);
        // A master that refuses its plan says more exactly what is wrong with its network than a probe that fails there.
        if change::refuse_before_harm(&operation, plan).is_ok() {
            refuse_conflict_of_unassigned_vip(&mut operation, state, plan, &accepted)?;
        }
        return shown.and(older).and(fewer).and(told);
    }
    older.and(fewer)?;
    change::refuse_before_harm(&operation, plan)?;
    refuse_conflict_of_unassigned_vip(&mut operation, state, plan, &accepted)?;
    if let Some(unsure) = unsure? {
        operation.confirm_typed(&unsure.kept, args.accept_loss.as_deref(), "--accept-loss", &unsure.what)?;
    }
    let size = change::size(plan);
    let results = change::confirm_and_apply(&mut operation, job, args.diff, args.yes, &size)?;
    finish_convergence(&mut operation, &results, "as the inventory says")
}

/// Chunkservers that `--limit` leaves out, where metadata would be made: chunks on their disks tell of a file system that is lost.
fn unseen_chunks(cluster: &Cluster, state: &ClusterState, plan: &Plan) -> BTreeSet<String> {
    if !plan.hosts.iter().any(|host| host.does("first-metadata")) {
        return BTreeSet::new();
    }
    cluster.names(Role::Chunkserver).into_iter().filter(|name| !state.contains_key(name)).collect()
}

/// `--overwrite` must name a node and a disk of that node's in full.
fn check_overwrites(cluster: &Cluster, options: &RunOptions) -> Result<()> {
    // A logical volume is refused by its own path.
    let volume = |d: &ChunkDisk| d.lvm.as_ref().map(|(vg, lv)| format!("/dev/{vg}/{lv}"));
    for item in &options.overwrite {
        let known = item.split_once(':').is_some_and(|(node, disk)| {
            // A data directory without a device is named by its path.
            let is_on = |d: &ChunkDisk| d.device.as_deref().unwrap_or(&d.path) == disk || volume(d).as_deref() == Some(disk);
            cluster
                .node(node)
                .is_some_and(|n| n.storage.as_ref().is_some_and(|s| s.disk == disk || s.lv_path() == disk) || n.disks.iter().any(is_on))
        });
        if !known {
            return Err(
                Error::input(format!("--overwrite {item}: the inventory has no such disk")).hint("write NODE:DISK as in node1:/dev/sdb")
            );
        }
    }
    Ok(())
}

/// Whether two masters with these files would not hear each other.
type Apart = fn(&str, &str) -> bool;

/// Refuses a change on one master that would keep the two from hearing each other: the other one is left out, or cannot be seen.
fn refuse_half_a_pair(cluster: &Cluster, state: &ClusterState, plan: &Plan) -> Result<()> {
    let resource = drbd_resource(cluster);
    let pairs: [(&str, &str, Apart); 2] = [("keepalived", KEEPALIVED_CONF, ha::are_apart), ("DRBD", &resource, drbd::are_apart)];
    for host in &plan.hosts {
        let takes_part = |peer: &&Node| plan.host(&peer.name).is_some_and(|host| host.unknown.is_none());
        let Some(peer) = cluster.node(&host.node).map(|node| cluster.peer(node)).filter(|peer| !takes_part(peer)) else { continue };
        for (what, path, are_apart) in pairs {
            let written = host.writes().find(|write| write.path == path);
            let seen = facts_of(state, &peer.name).and_then(|facts| facts.files.content(path));
            // What cannot be seen is what both had.
            let theirs = seen.or(written.and_then(|write| write.before.as_deref()));
            if written.zip(theirs).is_some_and(|(ours, theirs)| are_apart(&ours.content, theirs)) {
                let message = format!("{what} on {} and {} would not hear each other", host.node, peer.name);
                let why = "its secret, or another setting that both must have, changes";
                let hint = match plan.host(&peer.name) {
                    Some(_) => format!(
                        "{why}, and {} cannot be reached: run this again when it is back or replaced; until then \
                         `mfsctl provision --skip drbd,master-config,takeover` does the rest",
                        peer.name
                    ),
                    None => format!("{why}: provision both masters in one run, without --limit"),
                };
                return Err(Error::refused(message).hint(hint));
            }
        }
    }
    Ok(())
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::fact::journal::Begin;
    use crate::inventory::layout::moosefs::MASTER_CFG;
    use crate::step::testing::{World, step};

    #[test]
    fn every_disk_that_can_be_refused_can_be_named() {
        let mut cluster = crate::step::testing::cluster();
        let node = cluster.nodes.iter_mut().find(|n| n.name == "node3").unwrap();
        node.disks[0].lvm = Some(("vg-chunks".into(), "c1".into()));
        let known = |item: &str| {
            let options = RunOptions { overwrite: [item.to_owned()].into(), ..RunOptions::default() };
            check_overwrites(&cluster, &options).is_ok()
        };
        assert!(known("node1:/dev/ubdb") && known("node3:/dev/ubdb") && known("node3:/dev/vg-chunks/c1"));
        assert!(!known("node4:/dev/vg-chunks/c1") && !known("node3:/dev/sda") && !known("/dev/ubdb"));
    }

    #[test]
    fn the_plan_says_where_secrets_are_replaced() {
        let mut world = World::new();
        let scope = Scope::only(&["drbd", "master-config"]);
        let plan =
            |world: &World| Job::new("provision", &world.cluster, scope.clone(), RunOptions::default(), world.state.clone()).unwrap().plan;
        assert_eq!(other_secrets(&world.cluster, &plan(&world)), None, "there are none yet");
        for node in ["node1", "node2"] {
            let written = world.plan(node, step("drbd-config"));
            world.apply_writes(node, &written);
        }
        assert_eq!(other_secrets(&world.cluster, &plan(&world)), None);
        let written = world.plan("node1", step("master-config"));
        world.apply_writes("node1", &written);
        let lines = world.facts("node1").files.content(MASTER_CFG).unwrap().lines();
        let text = lines.filter(|line| !line.starts_with("AUTH_CODE")).collect::<Vec<_>>().join("\n");
        world.file("node1", MASTER_CFG, &text, 0o640);
        assert_eq!(other_secrets(&world.cluster, &plan(&world)), None, "a change of moosefs.auth is finished");
        world.cluster.drbd.secret = crate::inventory::secret::Secret::new("another-secret");
        let note = other_secrets(&world.cluster, &plan(&world)).unwrap();
        assert!(note.starts_with("node1, node2 have other secrets"), "{note}");
        assert!(refuse_half_a_pair(&world.cluster, &world.state, &plan(&world)).is_ok());
        // A rotation that was cut off, and the other master is gone.
        world.state.insert("node1".to_owned(), Err("no route".to_owned()));
        let refused = refuse_half_a_pair(&world.cluster, &world.state, &plan(&world)).unwrap_err();
        assert!(refused.hints[0].contains("node1 cannot be reached"), "{:?}", refused.hints);
    }

    #[test]
    fn the_plan_says_when_the_masters_are_those_of_another_cluster() {
        let mut world = World::new();
        for (node, name) in [("node1", "master-config"), ("node3", "chunkserver-config")] {
            world.act(node, step(name));
        }
        assert_eq!(change::other_name(&world.cluster, &world.state), None);
        world.cluster.name = "staging".to_owned();
        let note = change::other_name(&world.cluster, &world.state).unwrap();
        assert!(note.starts_with("node1 belongs to the cluster reference, but this is the inventory of staging"), "{note}");
        world.state.remove("node1");
        assert_eq!(change::other_name(&world.cluster, &world.state), None, "a chunkserver may have been away when the name changed");
    }

    #[test]
    fn the_plan_says_who_else_changed_the_cluster_last() {
        let mut world = World::new();
        let mut ran = |node: &str, operator: &str, time: &str| {
            let text = |s: &str| s.to_owned();
            let (run, cluster, command, version) = (text("r"), text("c"), text("mfsctl provision"), text("0"));
            world.facts(node).applied = Some(Begin { run, time: text(time), operator: text(operator), cluster, command, version });
            change::others_inventory(&world.cluster, &world.state, "ann@desk")
        };
        assert_eq!(ran("node1", "ann@desk", "2026-11-20T14:00:00Z"), None);
        assert!(ran("node2", "ben@desk", "2026-11-20T14:00:00.5Z").unwrap().starts_with("ben@desk was the last"));
        assert_eq!(ran("node1", "ann@desk", "2026-11-20T14:00:01Z"), None, "ben's was before it");
    }

    #[test]
    fn new_metadata_wants_a_look_at_all_chunkservers() {
        let mut world = World::new();
        let masters = ["node1".to_owned(), "node2".to_owned()];
        world.state.retain(|name, _| masters.contains(name));
        let unseen = |stage: &str| {
            let scope = Scope::of(masters.clone(), &[stage]);
            let job = Job::new("provision", &world.cluster, scope, RunOptions::default(), world.state.clone()).unwrap();
            unseen_chunks(&world.cluster, &world.state, &job.plan)
        };
        assert_eq!(unseen("metadata"), ["node3", "node4", "node5"].map(str::to_owned).into());
        assert!(unseen("packages").is_empty(), "no time is spent on them");
    }
}
