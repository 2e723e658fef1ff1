//! Determines how much of the adoption of an unmanaged cluster remains
//! ([`remaining_adoption_work`]), and what prevents it from starting ([`find_adoption_blockers`]).

use std::collections::BTreeSet;
use std::net::Ipv4Addr;

use super::preflight::version_differences;
use crate::fact::HostFacts;
use crate::fact::adoption::{
    AdoptionStage, CONVERTED_FILE_SYSTEMS, FailoverManager, ReformatPhase, adoption_stage,
    has_unmanaged_failover, has_unmanaged_keepalived, old_manager, reformat_phase,
};
use crate::fact::drbd_status::DrbdResource;
use crate::fact::mount::MountFacts;
use crate::fact::package::PackageFacts;
use crate::fact::unit::UnitFactsByName;
use crate::fact::unmanaged::ha_config::other_keepalived_duties;
use crate::fact::unmanaged::keepalived_includes::read_keepalived_config;
use crate::inventory::layout::high_availability::{KEEPALIVED_CONF, KEEPALIVED_UNIT};
use crate::inventory::layout::moosefs::{self as moosefs_layout, master_port};
use crate::inventory::model::{Cluster, Node, NodeRole};
use crate::step::{self, ClusterState, StepRefusal, facts_of};

/// The part of an adoption that has not been done yet.
#[derive(Debug, Clone, Copy)]
pub enum RemainingAdoptionWork<'a> {
    /// Both masters must be prepared, and then the service moves from the first node to the second.
    Everything(&'a Node, &'a Node),
    /// The conversion of the volume to XFS, which replaces the switchover, has reached this phase.
    Reformat(ReformatPhase),
    /// The service has moved, and the steps after the switchover remain.
    AfterSwitchover,
    /// The adoption is finished, or the cluster has no hand-built failover to replace.
    Nothing,
}

/// Returns what remains of the adoption, based on the markers that an earlier run left on the
/// masters. Fails if a master could not be surveyed.
pub fn remaining_adoption_work<'a>(
    cluster: &'a Cluster,
    state: &ClusterState,
) -> Result<RemainingAdoptionWork<'a>, StepRefusal> {
    let from = step::active_master(cluster, state);
    let to = cluster.peer(from);
    let progress_of = |node: &Node| match facts_of(state, &node.name) {
        Some(facts) => Ok((adoption_stage(facts), has_unmanaged_failover(facts))),
        None => Err(unreachable_refusal(node, step::survey_failure_reason(state, &node.name))),
    };
    let (from_stage, from_by_hand) = progress_of(from)?;
    let (to_stage, to_by_hand) = progress_of(to)?;
    if (from_stage, to_stage) == (AdoptionStage::Done, AdoptionStage::Done) {
        return Ok(RemainingAdoptionWork::Nothing);
    }
    if let Some(phase) =
        [from, to].iter().find_map(|node| reformat_phase(facts_of(state, &node.name)?))
    {
        return Ok(RemainingAdoptionWork::Reformat(phase));
    }

    Ok(match (from_stage, to_stage) {
        // An unmanaged failover setup does not perform the switchover for mfsctl. Whichever master
        // is active now, both are prepared from their current state.
        _ if from_by_hand || to_by_hand => RemainingAdoptionWork::Everything(from, to),
        (AdoptionStage::NotStarted, AdoptionStage::NotStarted) => RemainingAdoptionWork::Nothing,
        // The master that is active now was the standby when the adoption began.
        (AdoptionStage::BegunStandby | AdoptionStage::Done, _)
        | (_, AdoptionStage::BegunActive | AdoptionStage::Done) => {
            RemainingAdoptionWork::AfterSwitchover
        }
        _ => RemainingAdoptionWork::Everything(from, to),
    })
}

/// Returns the refusal for a node that could not be surveyed.
fn unreachable_refusal(node: &Node, reason: &str) -> StepRefusal {
    StepRefusal {
        found: format!("{} cannot be examined: {reason}", node.name),
        fix: "make it reachable".to_owned(),
    }
}

/// Returns the problems that must be corrected before an adoption changes anything. `from` is the
/// active master; the result is empty if its facts are missing.
pub fn find_adoption_blockers(
    cluster: &Cluster,
    state: &ClusterState,
    from: &Node,
) -> Vec<StepRefusal> {
    let Some(facts) = facts_of(state, &from.name) else { return Vec::new() };
    let mut blockers = find_active_master_blockers(cluster, state, from, facts);

    let on_node = |node: &Node, refusal: StepRefusal| StepRefusal {
        found: format!("{}: {}", node.name, refusal.found),
        ..refusal
    };
    let manager = old_manager(facts).map(|(manager, _)| manager);
    for node in cluster.masters() {
        let unmanaged_config = facts_of(state, &node.name)
            .filter(|facts| manager.is_none() && has_unmanaged_keepalived(facts))
            .and_then(|facts| read_keepalived_config(&facts.files, KEEPALIVED_CONF));
        blockers.extend(
            unmanaged_config
                .and_then(|text| check_keepalived_only_holds_vip(&text, cluster.vip.address))
                .map(|refusal| on_node(node, refusal)),
        );
    }

    blockers.extend(
        facts_of(state, &cluster.peer(from).name)
            .and_then(|other| check_same_versions(&facts.packages, &other.packages, manager)),
    );
    for node in &cluster.nodes {
        let Some(facts) = facts_of(state, &node.name) else { continue };
        let node_blockers = [
            check_daemons_packaged(&node.roles, &facts.packages),
            check_units_not_masked(&node.roles, &facts.units),
        ];
        blockers.extend(node_blockers.into_iter().flatten().map(|refusal| on_node(node, refusal)));
    }

    blockers.extend(find_chunkserver_blockers(cluster, state, from, facts));
    blockers
}

/// Returns the blockers on the active master `from`: its role, its volume and its metadata.
fn find_active_master_blockers(
    cluster: &Cluster,
    state: &ClusterState,
    from: &Node,
    facts: &HostFacts,
) -> Vec<StepRefusal> {
    let mut blockers = Vec::new();
    if !step::is_primary(cluster, state, &from.name)
        || !facts.moosefs.is_running("mfsmaster")
        || !facts.network.has_address(cluster.vip.address)
    {
        let mut fix =
            "the volume, mfsmaster and the virtual IP must first be on the same master".to_owned();
        if adoption_stage(facts) != AdoptionStage::NotStarted {
            fix += "; `mfsctl adopt --undo` starts the old failover setup again";
        }
        blockers.push(StepRefusal {
            found: format!(
                "{} is not Primary, is not running mfsmaster, or does not hold {}",
                from.name, cluster.vip.address
            ),
            fix,
        });
    }

    blockers.extend(check_drbd_in_sync(&facts.drbd.resource(cluster).cloned().unwrap_or_default()));
    blockers.extend(check_volume_is_xfs(&facts.mounts, &cluster.mount_point));

    // Metadata that lies directly in the mount point is moved to the directory that the inventory
    // names.
    if !facts.moosefs.has_metadata_in_mount_point()
        && facts.moosefs.data.master_file_names().next().is_none()
    {
        blockers.push(StepRefusal {
            found: format!("{} has no metadata on {}", cluster.data_path(), from.name),
            fix: "correct masters.mount_point and moosefs.data_dir: together they are the \
                  DATA_PATH in that node's mfsmaster.cfg"
                .to_owned(),
        });
    }
    blockers
}

/// Returns blockers for chunkservers that are unknown, disconnected or unreachable. `facts` are
/// those of the active master `from`.
fn find_chunkserver_blockers(
    cluster: &Cluster,
    state: &ClusterState,
    from: &Node,
    facts: &HostFacts,
) -> Vec<StepRefusal> {
    let mut blockers = Vec::new();

    // A chunkserver on the active master's machine connects from the virtual IP.
    let belongs_to = |node: &Node, address: Ipv4Addr| {
        node.address == address || (node.name == from.name && address == cluster.vip.address)
    };
    let is_known = |address: Ipv4Addr| {
        cluster.nodes_with_role(NodeRole::Chunkserver).any(|node| belongs_to(node, address))
    };
    let peers = facts.moosefs.peers.get(&master_port(cluster, "MATOCS_LISTEN_PORT", 9420));
    let unknown: Vec<String> =
        peers.into_iter().flatten().filter(|a| !is_known(**a)).map(ToString::to_string).collect();

    if !unknown.is_empty() {
        blockers.push(StepRefusal {
            found: format!(
                "chunkservers that are not in the inventory are connected: {}",
                unknown.join(", ")
            ),
            fix: "add them to the inventory, or run `mfsctl adopt` again with all machines and a \
                  new file"
                .to_owned(),
        });
    }

    let connected =
        |node: &Node| peers.into_iter().flatten().any(|address| belongs_to(node, *address));
    let disconnected: Vec<&str> = cluster
        .nodes_with_role(NodeRole::Chunkserver)
        .filter(|node| !connected(node))
        .map(|node| node.name.as_str())
        .collect();

    // After an interrupted run the chunkservers may still be reconnecting, and the adoption waits
    // for them.
    if !disconnected.is_empty() && adoption_stage(facts) == AdoptionStage::NotStarted {
        blockers.push(StepRefusal {
            found: format!(
                "chunkservers that are not connected to the master: {}",
                disconnected.join(", ")
            ),
            fix: "start them, and wait until they are connected".to_owned(),
        });
    }

    for node in cluster.nodes_with_role(NodeRole::Chunkserver) {
        if let Some(Err(reason)) = state.get(&node.name) {
            blockers.push(unreachable_refusal(node, reason));
        }
    }
    blockers
}

/// Returns a refusal if the DRBD resource is not in sync. The service only moves to a master that
/// has all data.
pub fn check_drbd_in_sync(drbd: &DrbdResource) -> Option<StepRefusal> {
    (!drbd.is_in_sync()).then(|| StepRefusal {
        found: format!(
            "the masters are not in sync: {}, {}/{}",
            drbd.connection, drbd.disk, drbd.peer_disk
        ),
        fix: "`mfsctl docs not in sync` explains what to do in each state: wait, reconnect, or \
              resolve an old split brain"
            .to_owned(),
    })
}

/// Returns a refusal if the two masters have different versions of MooseFS, the DRBD tools or
/// keepalived. An adoption does not move the service between such masters.
///
/// Beside another `manager`, keepalived may be missing, because the adoption installs it.
pub fn check_same_versions(
    first: &PackageFacts,
    second: &PackageFacts,
    manager: Option<FailoverManager>,
) -> Option<StepRefusal> {
    let mut packages = [first.clone(), second.clone()];
    if manager.is_some() && !packages.iter().all(|facts| facts.is_installed("keepalived")) {
        packages.iter_mut().for_each(|facts| drop(facts.installed.remove("keepalived")));
    }

    let differences = version_differences(&packages[0], &packages[1]);
    (!differences.is_empty()).then(|| StepRefusal {
        found: format!("the masters have different versions: {}", differences.join("; ")),
        fix: "install the same versions on both, on the standby first".to_owned(),
    })
}

/// Returns a refusal if a node is a metalogger or chunkserver but lacks the package of that daemon.
///
/// An adoption restarts these daemons through the units of their packages before `mfsctl provision`
/// installs anything. A daemon without its package, as in a container, would be stopped, and nothing
/// would replace it.
pub fn check_daemons_packaged(
    roles: &BTreeSet<NodeRole>,
    packages: &PackageFacts,
) -> Option<StepRefusal> {
    let required = [
        (NodeRole::Metalogger, "moosefs-metalogger"),
        (NodeRole::Chunkserver, "moosefs-chunkserver"),
    ];
    let missing: Vec<&str> = required
        .into_iter()
        .filter(|(role, name)| roles.contains(role) && !packages.is_installed(name))
        .map(|(_, name)| name)
        .collect();
    (!missing.is_empty()).then(|| StepRefusal {
        found: format!("the package {} is not installed", missing.join(" or ")),
        fix:
            "install the package in the same version as moosefs-master, with its configuration in \
             /etc/mfs, and start it through its systemd unit"
                .to_owned(),
    })
}

/// Returns a refusal if a systemd unit that the roles need is masked. An adoption stops daemons
/// that were started by hand, and their units must be able to start afterwards.
pub fn check_units_not_masked(
    roles: &BTreeSet<NodeRole>,
    units: &UnitFactsByName,
) -> Option<StepRefusal> {
    let required = [
        (NodeRole::Master, moosefs_layout::MASTER_UNIT),
        (NodeRole::Master, KEEPALIVED_UNIT),
        (NodeRole::Metalogger, moosefs_layout::METALOGGER_UNIT),
        (NodeRole::Chunkserver, moosefs_layout::CHUNKSERVER_UNIT),
    ];
    let is_masked =
        |(role, unit): &(NodeRole, &str)| roles.contains(role) && units.get(unit).load == "masked";
    let masked: Vec<&str> = required
        .into_iter()
        .filter(is_masked)
        .map(|(_, unit)| unit.trim_end_matches(".service"))
        .collect();
    let hint = if masked.contains(&"moosefs-master") {
        ": mfsctl keeps moosefs-master from starting at boot"
    } else {
        ""
    };
    (!masked.is_empty()).then(|| StepRefusal {
        found: format!("nothing can start {}: it is masked", masked.join(" or ")),
        fix: format!("run `systemctl unmask {}` on that node{hint}", masked.join(" ")),
    })
}

/// Returns a refusal if the file system at `mount_point` is not XFS, and is not converted to it. The
/// HA agent mounts the volume as XFS.
pub fn check_volume_is_xfs(mounts: &MountFacts, mount_point: &str) -> Option<StepRefusal> {
    let fs_type = mounts.mounted_at(mount_point)?.fs.as_str();
    if fs_type == "xfs" || CONVERTED_FILE_SYSTEMS.contains(&fs_type) {
        return None;
    }

    let fix = "stop the failover on both masters, the standby first, then mfsmaster; copy the \
               metadata to another disk, unmount the volume, run mkfs.xfs -f on DRBD's device, \
               mount it, copy the metadata back with cp -a, and start everything again";
    Some(StepRefusal {
        found: format!("the file system at {mount_point} is {fs_type}; mfsctl needs XFS"),
        fix: fix.to_owned(),
    })
}

/// Returns a refusal if the keepalived configuration does more than hold `vip`. An adoption
/// replaces that configuration permanently, which ends its other duties too.
pub fn check_keepalived_only_holds_vip(
    keepalived_conf: &str,
    vip: Ipv4Addr,
) -> Option<StepRefusal> {
    let other_duties = other_keepalived_duties(keepalived_conf, vip);
    let fix = "adoption would drop these functions: move them to keepalived on other machines, \
               remove them from /etc/keepalived/keepalived.conf, and reload keepalived";
    let found = format!("keepalived does more than hold {vip}: {}", other_duties.join(", "));
    (!other_duties.is_empty()).then(|| StepRefusal { found, fix: fix.to_owned() })
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::inventory::layout::high_availability as ha_layout;
    use crate::step::testing::StepFixture;

    /// Returns whether an adoption with node1 as the active master has a blocker whose message
    /// contains `text`.
    fn is_refused_with(world: &StepFixture, text: &str) -> bool {
        find_adoption_blockers(&world.cluster, &world.state, world.cluster.node("node1").unwrap())
            .iter()
            .any(|r| r.found.contains(text))
    }

    /// Describes the remaining work when node1 is active. For node1 and node2, `markers` gives the
    /// adoption marker and `by_hand` whether keepalived still has its unmanaged configuration.
    fn describe_remaining_work(markers: [&str; 2], by_hand: [bool; 2]) -> String {
        let mut world = StepFixture::new();
        for ((node, marker), is_unmanaged) in
            ["node1", "node2"].into_iter().zip(markers).zip(by_hand)
        {
            world.set_file(node, ha_layout::ADOPTION_STATE_FILE, &format!("{marker}\n"), 0o600);
            world.set_file(
                node,
                ha_layout::KEEPALIVED_CONF,
                if is_unmanaged { "vrrp_instance mfs-ha {\n" } else { "# Written by mfsctl.\n" },
                0o644,
            );
        }

        match remaining_adoption_work(&world.cluster, &world.state).unwrap() {
            RemainingAdoptionWork::Everything(from, to) => format!("{} to {}", from.name, to.name),
            RemainingAdoptionWork::Reformat(_) => "reformat".to_owned(),
            RemainingAdoptionWork::AfterSwitchover => "rest".to_owned(),
            RemainingAdoptionWork::Nothing => "nothing".to_owned(),
        }
    }

    #[test]
    fn adoption_resumes_where_it_stopped() {
        assert_eq!(describe_remaining_work(["", ""], [true, true]), "node1 to node2");
        assert_eq!(describe_remaining_work(["", ""], [false, false]), "nothing", "mfsctl made it");
        assert_eq!(describe_remaining_work(["active", "standby"], [true, false]), "node1 to node2");
        assert_eq!(
            describe_remaining_work(["active", "standby"], [false, false]),
            "node1 to node2",
            "prepared, and not moved"
        );
        assert_eq!(describe_remaining_work(["standby", "active"], [false, false]), "rest");
        assert_eq!(
            describe_remaining_work(["standby", "active"], [true, true]),
            "node1 to node2",
            "the old takeover moved it meanwhile"
        );
        assert_eq!(describe_remaining_work(["done", "active"], [false, false]), "rest");
        assert_eq!(describe_remaining_work(["done", "done"], [false, false]), "nothing");

        let mut world = StepFixture::new();
        world.state.insert("node2".into(), Err("no route".into()));
        assert!(remaining_adoption_work(&world.cluster, &world.state).is_err());
    }

    #[test]
    fn a_manager_that_is_not_retired_leaves_everything_to_do() {
        let is_all_left = |world: &StepFixture| {
            let remaining = remaining_adoption_work(&world.cluster, &world.state).unwrap();
            matches!(remaining, RemainingAdoptionWork::Everything(..))
        };
        let mut world = StepFixture::new();
        world.add_process("node1", "pacemakerd");
        assert!(is_all_left(&world));

        world.set_file("node1", ha_layout::HA_CONF, "NODE=node1\n", 0o600);
        assert!(!is_all_left(&world), "it has other work on a provisioned master");

        world.set_file("node1", ha_layout::ADOPTION_STATE_FILE, "standby\n", 0o600);
        world.set_file("node1", ha_layout::ADOPTION_MANAGER_FILE, "pacemaker barred\n", 0o644);
        assert!(is_all_left(&world), "it has moved the service itself");

        world.set_file("node1", ha_layout::ADOPTION_MANAGER_FILE, "pacemaker ended\n", 0o644);
        assert!(!is_all_left(&world));
    }

    #[test]
    fn another_file_system_is_refused_before_anything_is_touched() {
        for (fs, other) in [("btrfs", true), ("xfs", false), ("ext4", false)] {
            let mut world = StepFixture::new();
            world.add_mount("node1", "/dev/drbd0", "/data/drbd", fs);
            assert_eq!(is_refused_with(&world, "needs XFS"), other, "{fs}");
        }
    }

    #[test]
    fn chunkserver_on_active_master_is_recognized_by_virtual_ip() {
        let mut world = StepFixture::new();
        world.facts_mut("node1").moosefs.peers.insert(9420, [Ipv4Addr::new(172, 16, 0, 47)].into());
        assert!(is_refused_with(&world, "not in the inventory are connected: 172.16.0.47"));
        world.node_mut("node1").roles.insert(NodeRole::Chunkserver);
        assert!(!is_refused_with(&world, "not in the inventory are connected: 172.16.0.47"));
    }

    #[test]
    fn conditions_that_would_stall_the_switchover_are_refused() {
        let mut world = StepFixture::new();
        let peers = [43, 44].map(|last| Ipv4Addr::new(172, 16, 0, last));
        world.facts_mut("node1").moosefs.peers.insert(9420, peers.into());
        assert!(is_refused_with(&world, "not connected to the master: node5"));

        world.set_file("node1", ha_layout::ADOPTION_STATE_FILE, "active\n", 0o600);
        assert!(!is_refused_with(&world, "not connected to the master"), "it may be coming back");
        assert!(!is_refused_with(&world, "different versions"));
        world.install_package("node2", "keepalived", "1.3.5-1.el7");
        assert!(is_refused_with(&world, "different versions: keepalived"));
        assert!(
            is_refused_with(&world, "node5: the package moosefs-chunkserver is not installed"),
            "it was built from source"
        );

        world.install_package("node5", "moosefs-chunkserver", "3.0.117-1");
        assert!(!is_refused_with(&world, "node5: the package"));
        world.set_unit("node5", moosefs_layout::CHUNKSERVER_UNIT, "inactive", "masked");
        assert!(is_refused_with(&world, "node5: nothing can start moosefs-chunkserver"));
    }

    #[test]
    fn keepalived_with_other_duties_is_refused() {
        let refused = |node: &str, more: &str| {
            let mut world = StepFixture::new();
            let text = format!(
                "vrrp_instance VI_MFS {{\n virtual_ipaddress {{\n 172.16.0.47\n }}\n\
                 }}\n\
                 {more}"
            );
            world.set_file(node, ha_layout::KEEPALIVED_CONF, &text, 0o644);
            let all = find_adoption_blockers(
                &world.cluster,
                &world.state,
                world.cluster.node("node1").unwrap(),
            );
            all.iter()
                .find_map(|r| r.found.split_once("172.16.0.47: ").map(|(_, more)| more.to_owned()))
        };

        let web = "vrrp_instance VI_WEB {\n virtual_ipaddress {\n 172.16.0.50/24 dev eth0\n }\n}\n";
        assert_eq!(refused("node1", ""), None);
        assert_eq!(refused("node1", web).as_deref(), Some("vrrp_instance VI_WEB"));
        assert_eq!(
            refused("node2", "virtual_server 172.16.0.47 80 {\n}\n").as_deref(),
            Some("virtual_server 172.16.0.47 80")
        );
        assert_eq!(
            refused("node2", &format!("# Written by mfsctl.\n{web}")),
            None,
            "it is mfsctl's"
        );
    }
}
